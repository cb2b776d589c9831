//! Remembers how far a group had committed a few seconds ago, which tells whether a replica keeps up.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// How long after its commit a replica may still lack an entry. It covers a reconnection between
/// continents.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

/// The samples of a group's commit index during the last [`CATCH_UP_TIME`].
#[derive(Debug, Default)]
pub(crate) struct CommitHistory(VecDeque<(Instant, u64)>);

impl CommitHistory {
    /// Adds a sample. Removes those that have reached [`CATCH_UP_TIME`], and returns the newest of
    /// them, or 0.
    pub(crate) fn advance(&mut self, now: Instant, committed: u64) -> u64 {
        self.0.push_back((now, committed));
        let expired = self.0.partition_point(|(at, _)| now - *at >= CATCH_UP_TIME);
        self.0.drain(..expired).next_back().map_or(0, |(_, index)| index)
    }
}
