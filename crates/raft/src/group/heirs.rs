//! Finds the voters that could take over leadership now.
//!
//! Voters are evaluated by how quickly they catch up, not by how many entries they lack, because
//! the number of entries in flight reflects load rather than slowness. The caller picks a target
//! and passes it to `RunningGroup::transfer_leadership_to`.

use std::cmp::Reverse;

use openraft::RaftMetrics;

use super::RunningGroup;
use crate::types::Types;
use crate::upkeep::{self, Heir};

impl RunningGroup {
    /// Returns the other voters that could take over leadership now, most up-to-date first.
    ///
    /// A voter qualifies if it responded within an election timeout and replicates every entry that
    /// was in the leader's log at the time of the call. During a real transfer, writes pause while
    /// the target waits for the end of the log, for at most the minimum election timeout, so this
    /// method allows the same time. It takes one round trip if all voters are healthy, and returns
    /// immediately if no entries are in flight.
    pub async fn heirs(&self) -> Vec<u64> {
        let profile = self.host.transport.identity.profile;
        let there = |metrics: &RaftMetrics<Types>| {
            let mut heirs = upkeep::heirs(metrics, &self.shared);
            heirs.retain(|heir| heir.silent_for <= profile.election_max());
            heirs
        };
        let had = self.metrics().last_log_index.unwrap_or(0);
        let all_have = |metrics: &RaftMetrics<Types>| {
            let heirs = there(metrics);
            heirs.iter().all(|heir| heir.matched >= had)
        };
        // A timeout is not an error: voters that are still behind are filtered out below.
        let wait = self.raft.wait(Some(profile.election_min()));
        let _ = wait.metrics(all_have, "voters have caught up").await;
        near(there(&self.metrics()), had)
    }
}

fn near(mut heirs: Vec<Heir>, had: u64) -> Vec<u64> {
    heirs.retain(|heir| heir.matched >= had);
    heirs.sort_by_key(|heir| Reverse(heir.matched));
    heirs.into_iter().map(|heir| heir.node).collect()
}
