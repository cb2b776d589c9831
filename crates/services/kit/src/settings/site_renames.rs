//! Keeps the settings that name a site in step with its rename or retirement.
//!
//! A service declares each kind of record in the control group that has a site's ID. All of them are
//! rewritten in the log entry that renames the site, and checked before the site is retired. Records
//! in cells are history, and are read through `RoutingConfig::current_site` instead.

use std::sync::Arc;

use parking_lot::Mutex;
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

/// Describes the records of one kind that keep a site from being retired.
type SiteUseHook = Box<dyn Fn(&Snapshot, &str) -> Result<Vec<String>, Refusal> + Send + Sync>;

/// Finds the settings that keep a site from being retired. Cheap to clone.
#[derive(Clone, Default)]
pub struct SiteUses(Arc<Mutex<Vec<SiteUseHook>>>);

impl SiteUses {
    /// Returns a message for each setting among the control group's `records` that names `site`.
    ///
    /// # Errors
    /// Returns `INTERNAL` if a record is corrupt.
    pub fn of(&self, records: &Snapshot, site: &str) -> Result<Vec<String>, Refusal> {
        let mut uses = Vec::new();
        for hook in self.0.lock().iter() {
            uses.extend(hook(records, site)?);
        }
        Ok(uses)
    }
}

impl ServiceContext {
    /// Declares that records of the kind `E` name sites, and how `edit` renames one in a record.
    ///
    /// Before a site is retired, `obstacle` gets the site and each record that `edit` would change.
    /// It returns what the operator must change first, or `None` if the record may keep the name.
    pub fn names_sites<E: Entity + PartialEq>(
        &self,
        edit: fn(&mut E, SiteRename<'_>),
        obstacle: fn(&E, &str) -> Option<String>,
    ) {
        self.extensions.site_uses.0.lock().push(Box::new(move |records, site| {
            let mut uses = Vec::new();
            for stored in records.all::<E>()? {
                let mut edited = stored.value.clone();
                edit(&mut edited, SiteRename { from: site, to: "" });
                if edited != stored.value {
                    uses.extend(obstacle(&stored.value, site));
                }
            }
            Ok(uses)
        }));
        self.extensions.site_renames.lock().push(Box::new(move |rename, records, writes| {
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
        for hook in self.extensions.site_renames.lock().iter() {
            hook(rename, &records, &mut writes)?;
        }
        Ok(writes)
    }
}
