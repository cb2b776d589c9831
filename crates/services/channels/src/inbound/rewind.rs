//! Polls the messages again that a restore or a recovery may have lost.
//!
//! A message can be stored in another cell than its account's cursor, and that cell can come back from
//! an earlier moment. The cursor therefore leaves a checkpoint in each period in which it moves, and
//! returns to one in a new era. The messages that the cells still have are dropped as duplicates.

use kit::{Entity as _, Era, MINUTE_MS, Order, Scan, Transaction};
use proto_api::v1::Refusal;

use crate::service::Channels;
use crate::stored::{Account, DedupMarker, Incoming, PollCheckpoint};

const PERIOD_MS: u64 = 10 * MINUTE_MS;
/// The checkpoints of one account, which replace each other in turn. They cover six hours.
const CHECKPOINTS_MAX: u64 = 36;

kit::entity!(|checkpoint| PollCheckpoint {
    kind: "channel_checkpoint",
    reserved: true,
    id: {
        let position = checkpoint.position.clone().unwrap_or_default();
        format!("{}/{}", position.account, position.period % CHECKPOINTS_MAX)
    },
});

/// Returns the number of the period that contains a time in Unix milliseconds.
pub(crate) fn period_of(wall_ms: u64) -> u64 {
    wall_ms / PERIOD_MS
}

impl Channels {
    /// Returns an account's cursor from before the restored cells differ, if it has moved since.
    pub(crate) async fn cursor_before_restore(
        &self,
        account: &Account,
        cell: u32,
    ) -> Result<Option<String>, Refusal> {
        let store = &self.context.store;
        let first = period_of(store.local_control().cells_differ_since_ms());
        let scan = Scan::prefix(PollCheckpoint::KIND, Order::Id, &format!("{}/", account.name));
        let checkpoints = store.scan_values::<PollCheckpoint>(cell, scan).await?;
        let positions = checkpoints.into_iter().filter_map(|checkpoint| checkpoint.position);
        let later = positions.filter(|position| {
            position.period >= first && position.connected_wall_ms == account.connected_wall_ms
        });
        Ok(later.min_by_key(|position| position.period).map(|position| position.cursor))
    }

    /// Deletes a marker and returns true, if its message was in a cell that came back without it.
    pub(crate) async fn drop_if_lost(
        &self,
        incoming: &Incoming,
        marker: &DedupMarker,
    ) -> Result<bool, Refusal> {
        let store = &self.context.store;
        let is_restored = store.era().within_created_at(marker.wall_ms) != Era::default();
        if !is_restored
            || !store.cells().contains(&marker.message_cell)
            || store.get::<DedupMarker>(marker.message_cell, &marker.id).await?.is_some()
        {
            return Ok(false);
        }
        let mut writes = Transaction::default();
        writes.delete::<DedupMarker>(&marker.id);
        self.commit(self.cell_of(&incoming.identity())?, writes).await?;
        Ok(true)
    }
}
