//! Recognizes the staff, canned replies and articles that were renamed since an earlier import.
//!
//! Their services know them by address, shortcut and slug, all of which can change at the source. An
//! import therefore keeps the name that each of the source's IDs has here.

use interchange::{Item, Staff, source_key};
use kit::{CONTROL_GROUP, Transaction, contended};
use proto_api::v1::Refusal;
use url::Url;

use crate::Service;
use crate::apply::named_staff;
use crate::sources::authority;
use crate::stored::ImportedName;
use crate::v1::{Import, ItemKind};

const NAMES_PER_COMMIT: usize = 500;

kit::entity!(|imported| ImportedName { kind: "import_name", id: imported.key.clone() });

/// The place of an item's name here, and what the source knows the item by.
struct Slot<'a> {
    kind: ItemKind,
    id: &'a str,
    name: &'a mut String,
}

impl<'a> Slot<'a> {
    fn of(item: &'a mut Item) -> Option<Self> {
        match item {
            Item::Staff(staff) => Self::of_staff(staff),
            Item::CannedReply(reply) => {
                Some(Self { kind: ItemKind::CannedReply, id: &reply.id, name: &mut reply.shortcut })
            }
            Item::Article(article) => {
                Some(Self { kind: ItemKind::Article, id: &article.id, name: &mut article.slug })
            }
            _ => None,
        }
    }

    /// Returns `None` without an address, because Chatwoot's bots can have the IDs of its agents.
    fn of_staff(staff: &'a mut Staff) -> Option<Self> {
        let slot = Self { kind: ItemKind::Staff, id: &staff.id, name: &mut staff.user };
        (!staff.email.is_empty()).then_some(slot)
    }

    /// Returns the key of its [`ImportedName`], or `None` for an item of a file or without an ID.
    fn key(&self, import: &Import) -> Option<String> {
        let url = Url::parse(&import.source.as_ref()?.url).ok()?;
        let path = format!("{}/{}/{}", authority(&url), self.kind.as_str_name(), self.id);
        (!self.id.is_empty()).then(|| source_key(&path))
    }
}

impl Service {
    fn imported_name(&self, key: &str) -> Result<Option<String>, Refusal> {
        let found = self.context.store.local_control().get::<ImportedName>(key)?;
        Ok(found.map(|found| found.value.name))
    }

    fn restore_name(&self, import: &Import, slot: Option<Slot<'_>>) -> Result<(), Refusal> {
        if let Some(slot) = slot
            && let Some(key) = slot.key(import)
            && let Some(name) = self.imported_name(&key)?
        {
            *slot.name = name;
        }
        Ok(())
    }

    /// Gives the items, and the staff that they name, the names that they have had here.
    pub(crate) fn restore_names(&self, import: &Import, items: &mut [Item]) -> Result<(), Refusal> {
        for item in items {
            self.restore_name(import, Slot::of(item))?;
            for staff in named_staff(item) {
                self.restore_name(import, Slot::of_staff(staff))?;
            }
        }
        Ok(())
    }

    /// Stores the names of items that are in the cluster.
    pub(crate) async fn keep_names(
        &self,
        import: &Import,
        mut items: Vec<Item>,
    ) -> Result<(), Refusal> {
        let mut changed = Vec::new();
        for slot in items.iter_mut().filter_map(Slot::of) {
            if let Some(key) = slot.key(import)
                && self.imported_name(&key)?.unwrap_or_default() != *slot.name
            {
                changed.push(ImportedName { key, name: slot.name.clone() });
            }
        }
        for chunk in changed.chunks(NAMES_PER_COMMIT) {
            let mut writes = Transaction::default();
            for record in chunk {
                writes.put(record);
            }
            self.context.store.commit(CONTROL_GROUP, writes).await?.ok_or_else(contended)?;
        }
        Ok(())
    }
}
