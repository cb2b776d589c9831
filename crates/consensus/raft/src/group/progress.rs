//! A cheap summary of a replica's log progress and leadership, for frequent polling.
//!
//! It reports the same values as `Group::status` and `Group::leadership` without allocating. Use
//! `RunningGroup::status` for membership and follower details.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, RaftMetrics};
use ports::Leadership;

use super::{RunningGroup, is_sole_voter};
use crate::types::Types;

/// A replica's log progress and leadership at one point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// This node's view of the group's leadership.
    pub leadership: Leadership,
    /// The highest index in this replica's log.
    pub last_log: u64,
    /// The highest index known to be committed.
    pub committed: u64,
    /// The highest index that this replica has applied.
    pub applied: u64,
    /// Whether the state machine has panicked, so that the replica serves no requests.
    pub is_halted: bool,
}

/// Returns true if this replica is the leader and either a quorum responded during the last
/// `within` or it is the only voter.
pub(super) fn is_quorum_confirmed(metrics: &RaftMetrics<Types>, within: Duration) -> bool {
    let acked = metrics.last_quorum_acked;
    metrics.state.is_leader()
        && (acked.is_some_and(|at| at.elapsed() <= within) || is_sole_voter(metrics))
}

impl RunningGroup {
    /// Calls `read` on openraft's metrics without cloning them. `read` blocks openraft's core task,
    /// so it must be fast and must not access the metrics again.
    pub(super) fn with_metrics<T>(&self, read: impl FnOnce(&RaftMetrics<Types>) -> T) -> T {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        read(&metrics)
    }

    /// Returns true if applying entries is blocked by failing disk reads. Such a replica still
    /// votes, but could not serve requests as leader.
    #[must_use]
    pub fn is_blocked_on_disk(&self) -> bool {
        self.shared.is_blocked_on_disk()
    }

    /// Returns the replica's current log progress and leadership.
    #[must_use]
    pub fn progress(&self) -> ReplicaProgress {
        let (last_log, committed) = self.with_metrics(|metrics| {
            let committed = metrics.local_committed.as_ref().map_or(0, |id| id.index);
            (metrics.last_log_index.unwrap_or(0), committed)
        });
        ReplicaProgress {
            leadership: *self.leadership.borrow(),
            last_log,
            committed,
            applied: *self.shared.applied.borrow(),
            is_halted: self.shared.halted.borrow().is_some(),
        }
    }
}
