//! A cache of the messages that a cell's state requires to be sent to other cells.

use acd::cross_cell::CrossCellMessage;
use types::ids::LogIndex;

/// A cache of the messages that are due to other cells, valid until the next entry is applied.
#[derive(Debug, Default)]
pub struct OutboxCache {
    read_at: Option<LogIndex>,
    due: Vec<CrossCellMessage>,
}

impl OutboxCache {
    /// Returns the messages that are due at index `applied`, calling `read` if the cache is stale.
    /// Agent absence messages depend on the current time, so the cache is bypassed while there are
    /// any.
    pub fn due_at(
        &mut self,
        applied: LogIndex,
        read: impl FnOnce() -> Vec<CrossCellMessage>,
    ) -> &[CrossCellMessage] {
        let mut due = self.due.iter();
        if self.read_at != Some(applied)
            || due.any(|due| matches!(due, CrossCellMessage::PresenceReport(..)))
        {
            self.due = read();
            self.read_at = Some(applied);
        }
        &self.due
    }
}
