//! Drops the messages that a customer had sent before they were erased.
//!
//! The cell's leader is asked for the tombstone, because a node that returns has stale replicas.
//!
//! Invariant: a message that may be later than the erasure is kept. An isolated site can order the two
//! only by the clocks of different nodes.

use std::sync::Arc;

use platform::CLOCK_SKEW_MS_MAX;
use ports::requests::errors::{internal, is_permanent};
use ports::requests::shared_records::customer_records::{TOMBSTONE, Tombstone, identity_id};
use prost::Message as _;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::SpoolRecord;

use super::{Spool, store};

impl Spool {
    /// Deletes the messages of erased customers, and the files that hold no deliverable message.
    ///
    /// # Errors
    /// Fails if the disk does, if a cell has no leader, or if a message cannot be dated yet.
    pub async fn purge(&self) -> Result<(), Refusal> {
        self.0.store.remove_unreadable().await.map_err(|error| internal(error.to_string()))?;
        for messages in self.0.store.by_customer() {
            self.drop_erased(&messages).await?;
        }
        Ok(())
    }

    /// Deletes those of one customer's messages that were spooled before the customer's erasure.
    pub(super) async fn drop_erased(
        &self,
        messages: &[(u64, Arc<SpoolRecord>)],
    ) -> Result<(), Refusal> {
        let Some((_, first)) = messages.first() else {
            return Ok(());
        };
        let Some(tombstone) = self.tombstone(first).await? else {
            return Ok(());
        };
        for (number, spooled) in messages {
            let unchecked = || internal("the node has yet to check its clock against its peers");
            let spooled_wall_ms =
                self.0.store.spooled_wall_ms(*number, spooled).ok_or_else(unchecked)?;
            if precedes(spooled_wall_ms, &tombstone) {
                self.0.store.remove(*number).await.map_err(|error| internal(error.to_string()))?;
            }
        }
        Ok(())
    }

    /// Returns the latest tombstone of a message's customer in the cells of their account.
    async fn tombstone(&self, spooled: &SpoolRecord) -> Result<Option<Tombstone>, Refusal> {
        let (account, customer) = store::customer_of(spooled);
        let id = identity_id(account, customer);
        let cells = self.0.control.latest().cells_to_search(account);
        let mut tombstones = Vec::new();
        for cell in cells {
            match self.0.cells.read_record(cell, TOMBSTONE, &id).await {
                Ok(found) => {
                    tombstones.extend(found.and_then(|value| Tombstone::decode(&*value).ok()))
                }
                Err(refused) if !is_permanent(&refused) => return Err(refused),
                Err(_) => {}
            }
        }
        Ok(tombstones.into_iter().max_by_key(|tombstone| tombstone.erased_wall_ms))
    }
}

/// Returns true if a message was certainly spooled before an erasure.
fn precedes(spooled_wall_ms: u64, tombstone: &Tombstone) -> bool {
    spooled_wall_ms.saturating_add(CLOCK_SKEW_MS_MAX) <= tombstone.erased_wall_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_within_the_clock_skew_of_an_erasure_is_kept() {
        let tombstone = Tombstone { erased_wall_ms: 60_000 };
        assert!(precedes(50_000, &tombstone));
        assert!(!precedes(58_000, &tombstone));
        assert!(!precedes(61_000, &tombstone));
    }
}
