//! Finds the voters that could take over leadership now.
//!
//! Voters are evaluated by how quickly they catch up, not by how many entries they lack, because
//! the number of entries in flight reflects load rather than slowness. The caller picks a target
//! and passes it to `RunningGroup::transfer_leadership_to`.

use std::cmp::Reverse;

use openraft::RaftMetrics;

use super::RunningGroup;
use crate::maintenance::{self, TransferTarget};
use crate::types::Types;

impl RunningGroup {
    /// Returns the other voters that could take over leadership now, most up-to-date first.
    ///
    /// A voter qualifies if it responded within an election timeout and replicates every entry that
    /// was in the leader's log at the time of the call. During a real transfer, writes pause while
    /// the target waits for the end of the log, for at most the minimum election timeout, so this
    /// method allows the same time. It takes one round trip if all voters are healthy, and returns
    /// immediately if no entries are in flight.
    pub async fn transfer_targets(&self) -> Vec<u64> {
        let profile = self.host.transport.identity.profile;
        let responsive = |metrics: &RaftMetrics<Types>| {
            let mut transfer_targets = maintenance::transfer_targets(metrics, &self.shared);
            transfer_targets.retain(|target| target.unavailable_for <= profile.election_max());
            transfer_targets
        };
        let last_index = self.raft_metrics().last_log_index.unwrap_or(0);
        let all_caught_up = |metrics: &RaftMetrics<Types>| {
            let transfer_targets = responsive(metrics);
            transfer_targets
                .iter()
                .all(|target| target.matched >= last_index)
        };
        // A timeout is not an error: voters that are still behind are filtered out below.
        let wait = self.raft.wait(Some(profile.election_min()));
        let _ = wait.metrics(all_caught_up, "voters have caught up").await;
        caught_up_nodes(responsive(&self.raft_metrics()), last_index)
    }
}

fn caught_up_nodes(mut transfer_targets: Vec<TransferTarget>, last_index: u64) -> Vec<u64> {
    transfer_targets.retain(|target| target.matched >= last_index);
    transfer_targets.sort_by_key(|target| Reverse(target.matched));
    transfer_targets
        .into_iter()
        .map(|target| target.node)
        .collect()
}
