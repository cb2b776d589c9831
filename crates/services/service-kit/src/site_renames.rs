//! Keeps the settings that name a site in step with a change of its ID.
//!
//! A service declares each kind of record in the control group that has a site's ID. All of them are
//! rewritten in the log entry that renames the site. Records in cells are history, and are read
//! through `RoutingConfig::current_site` instead.

use proto_api::v1::Refusal;

use crate::{Entity, ServiceContext, Snapshot, Transaction};

/// A change of a site's ID.
#[derive(Debug, Clone, Copy)]
pub struct SiteRename<'a> {
    /// The former ID.
    pub from: &'a str,
    /// The new ID.
    pub to: &'a str,
}

impl SiteRename<'_> {
    /// Replaces the former ID among `sites`.
    pub fn apply<'s>(self, sites: impl IntoIterator<Item = &'s mut String>) {
        for site in sites.into_iter().filter(|site| site.as_str() == self.from) {
            self.to.clone_into(site);
        }
    }
}

/// Adds the writes for a rename to a transaction, given the records of the control group.
pub type SiteRenameHook =
    Box<dyn Fn(SiteRename<'_>, &Snapshot, &mut Transaction) -> Result<(), Refusal> + Send + Sync>;

impl ServiceContext {
    /// Declares that records of the kind `E` name sites, and how `edit` renames one in a record.
    pub fn names_sites<E: Entity + PartialEq>(&self, edit: fn(&mut E, SiteRename<'_>)) {
        self.links.site_renames.lock().push(Box::new(move |rename, records, writes| {
            for stored in records.all::<E>()? {
                let mut edited = stored.value.clone();
                edit(&mut edited, rename);
                if edited.id() != stored.value.id() {
                    writes.delete::<E>(&stored.value.id()).put(&edited);
                } else if edited != stored.value {
                    writes.update(&stored, &edited);
                }
            }
            Ok(())
        }));
    }

    /// Returns the writes that rename a site in every service's settings, as the local replica has them.
    ///
    /// # Errors
    /// Returns `INTERNAL` if a record is corrupt.
    pub fn site_rename_writes(&self, rename: SiteRename<'_>) -> Result<Transaction, Refusal> {
        let records = self.store.local_control();
        let mut writes = Transaction::default();
        for hook in self.links.site_renames.lock().iter() {
            hook(rename, &records, &mut writes)?;
        }
        Ok(writes)
    }
}
