//! What services need to remove a redacted secret from their records.
//!
//! `tickets::redaction` runs each redaction, and calls
//! [`PersonalData::redact`](crate::PersonalData::redact) of every service.

use std::collections::{BTreeMap, BTreeSet};

pub use ports::requests::redaction::{MARK, Secrets};
use proto_api::v1::Refusal;

use crate::{Entity, Store, Transaction, retry_on_conflict};

/// The kind of the record that exists until a redaction has reached every copy.
pub const REDACTION_JOB: &str = "ticket_redaction";

/// What staff have removed from a ticket.
#[derive(Clone, Default)]
pub struct Redaction {
    /// The texts.
    pub secrets: Secrets,
    /// The names of the files, by their IDs.
    pub removed_files: BTreeMap<String, String>,
    /// The IDs of the mail bodies that had a secret, each with the ID of the body without it.
    pub replaced_files: BTreeMap<String, String>,
    /// The ticket, and those that were merged with it or split from it.
    pub ticket_ids: BTreeSet<String>,
}

impl Redaction {
    /// Replaces the secrets in a text.
    pub fn mask(&self, text: &mut String) {
        self.secrets.mask(text);
    }

    /// Replaces the secrets in a subject or a preview. That can be cut off, or be a file's name.
    pub fn mask_excerpt(&self, text: &mut String) {
        if !text.is_empty() && self.removed_files.values().any(|name| name == text) {
            MARK.clone_into(text);
        }
        self.secrets.mask_excerpt(text);
    }

    /// Points the ID of a mail's body at the latest body without the secrets.
    pub fn replace_file(&self, id: &mut String) {
        for _ in 0..self.replaced_files.len() {
            let Some(replacement) = self.replaced_files.get(id) else { break };
            id.clone_from(replacement);
        }
    }
}

impl Store {
    /// Changes a record if it exists, even in a full store. Writes nothing if it stays the same.
    ///
    /// # Errors
    /// Returns a failure to reach the group, or `CONFLICT` if the record keeps changing.
    pub async fn amend<E: Entity + PartialEq>(
        &self,
        group: u32,
        id: &str,
        change: impl Fn(&mut E) + Send + Sync,
    ) -> Result<(), Refusal> {
        retry_on_conflict!({
            let Some(read) = self.get::<E>(group, id).await? else {
                return Ok(());
            };
            let mut changed = read.value.clone();
            change(&mut changed);
            if changed == read.value {
                return Ok(());
            }
            let mut writes = Transaction::default();
            writes.update(&read, &changed).use_reserve();
            if self.commit(group, writes).await?.is_some() {
                return Ok(());
            }
        })
    }
}
