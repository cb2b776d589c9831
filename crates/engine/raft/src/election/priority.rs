//! Election priority: determines which voter campaigns first after the leader fails.
//!
//! Voters at the failed leader's site come first, so that leadership stays at a site that loses one
//! of its two nodes. Otherwise voters follow the leader in node ID order. Each voter has its own
//! time slot, which avoids split votes and the extra timeout that they cost. Pre-vote ensures that
//! a live leader is never disrupted.
//!
//! There is one exception. If a candidate cannot win without a voter that has a longer log, that
//! voter campaigns as soon as it receives the pre-vote. After the loss of a site with two of five
//! votes, all remaining voters must agree, and the first candidate may lack the end of the log. If
//! two such voters have equal logs, the higher vote wins without another round.
//!
//! High-priority voters connect to the other voters in advance, because a slot allows for two round
//! trips and connecting takes two more. openraft runs the election itself and falls back to its own
//! timeouts if no prioritized candidate wins.

use std::sync::Arc;

use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use storage::GroupLog;
use tokio::time::{Instant, sleep, sleep_until};

use crate::election::profile::Profile;
use crate::host::Host;
use crate::log::to_log_id;
use crate::replica::ReplicaShared;
use crate::transport::serve::RaftInstance;
use crate::transport::{PeerChannel, Transport};
use crate::types::Types;

/// Number of voters that get their own time slot to campaign after the leader fails, before
/// openraft's earliest election timeout. There are two because, with five voters, one may fail
/// together with the leader.
const PRIORITY_SLOTS: usize = 2;

/// Returns false until a node that has cleared its log has caught up again. An old membership may
/// name it as the only voter, and it would then elect itself without asking any other node.
pub(crate) fn may_campaign(shared: &ReplicaShared, log: &GroupLog) -> bool {
    !shared.is_behind_cleared_log(log.last().map(to_log_id))
}

/// After each leader failure, starts one election in this node's time slot, which its election
/// priority determines. Runs until the node stops.
pub(crate) async fn run(raft: RaftInstance, shared: Arc<ReplicaShared>, log: GroupLog, host: Host) {
    let transport = host.transport.clone();
    let stop = transport.stop.clone();
    let campaigning = async move {
        while !may_campaign(&shared, &log) {
            sleep(transport.profile().heartbeat()).await;
        }
        raft.runtime_config().elect(true);
        campaign_loop(raft, shared, transport).await;
    };
    stop.run_until_cancelled(campaigning).await;
}

async fn campaign_loop(raft: RaftInstance, shared: Arc<ReplicaShared>, transport: Transport) {
    let mut rejected_candidate = shared.rejected_candidate.subscribe();
    let mut campaigned_after = None;
    loop {
        let profile = transport.profile();
        let lease = profile.election_max();
        let mut last_contact = *shared.last_leader_contact.lock();
        let Some(last) = last_contact.filter(|_| last_contact != campaigned_after) else {
            sleep(lease).await;
            continue;
        };
        let ranking = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            if metrics.running_state.is_err() {
                return;
            }
            CampaignOrder::from_metrics(&metrics)
        };
        let Some(ranking) = ranking else {
            sleep(lease).await;
            continue;
        };
        let campaign_at =
            (ranking.rank < PRIORITY_SLOTS).then(|| last + profile.campaign_delay(ranking.rank));
        if campaign_at.is_some() {
            let peers = ranking.others();
            peers.for_each(|voter| transport.link(voter, PeerChannel::Signal).preconnect());
        }
        if campaign_at.is_none_or(|campaign_at| campaign_at > Instant::now()) {
            let until = campaign_at.unwrap_or_else(|| Instant::now() + lease);
            let was_notified = tokio::select! {
                biased;
                () = platform::changed(&mut rejected_candidate) => true,
                () = sleep_until(until) => false,
            };
            if until.elapsed() > profile.heartbeat() {
                // This node did not run for a while, and the leader may not have either.
                sleep(2 * profile.heartbeat()).await;
            }
            let candidate = *rejected_candidate.borrow_and_update();
            let is_needed = candidate.is_some_and(|candidate| ranking.is_needed_by(candidate));
            // The leader may have made contact during the wait.
            last_contact = *shared.last_leader_contact.lock();
            let lease_expired =
                last_contact.is_some_and(|last| last.elapsed() >= profile.lease_expiry());
            if !(was_notified && is_needed && lease_expired) {
                continue;
            }
        }
        campaigned_after = last_contact;
        end_lease(&raft, profile).await;
        // tidy: allow(dropped-error) openraft has stopped, so no election is needed
        let _ = raft.trigger().elect(true).await;
    }
}

/// Ends openraft's leader lease if the profile's, which has expired, is shorter.
///
/// The only way to do so is to announce a transfer, here from the leader to itself. openraft then
/// keeps no lease for the rest of the term, so `serve` checks the profile's before each pre-vote.
pub(crate) async fn end_lease(raft: &RaftInstance, profile: Profile) {
    let (local_id, vote) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.id, metrics.vote)
    };
    let leader = vote.leader_id.node_id;
    if profile.has_short_lease() && leader != local_id {
        let transfer = TransferLeaderRequest::new(vote, leader, None);
        // tidy: allow(dropped-error) openraft has stopped, which the next call reports
        let _ = raft.handle_transfer_leader(transfer).await;
    }
}

/// The voters other than the leader, in the order in which they campaign if it fails.
#[derive(Debug)]
struct CampaignOrder {
    order: Vec<u64>,
    /// This node's position in `order`, where 0 campaigns first.
    rank: usize,
}

impl CampaignOrder {
    /// Computes the order from openraft's metrics. Returns `None` unless another node is the leader
    /// and this node is a voter.
    fn from_metrics(metrics: &RaftMetrics<Types>) -> Option<Self> {
        let membership = metrics.membership_config.membership();
        let site = |id: u64| membership.get_node(&id).map_or("", |node| node.site.as_str());
        let voters = membership.voter_ids().map(|id| (id, site(id)));
        let voters: Vec<(u64, &str)> = voters.collect();
        let leader = metrics.current_leader?;
        let other = (leader != metrics.id).then_some(leader)?;
        Self::after(other, &voters, metrics.id)
    }

    /// Computes the order that follows `leader`, and the rank of `local_id` in it. `voters` pairs
    /// each node ID with its site.
    fn after(leader: u64, voters: &[(u64, &str)], local_id: u64) -> Option<Self> {
        let lost = voters.iter().find(|(id, _)| *id == leader);
        let is_leader_site = |site: &str| lost.is_some_and(|(_, leader_site)| *leader_site == site);
        let mut ranking = voters.to_vec();
        ranking.retain(|(id, _)| *id != leader);
        ranking.sort_by_key(|(id, site)| (!is_leader_site(site), *id < leader, *id));
        let order: Vec<u64> = ranking.into_iter().map(|(id, _)| id).collect();
        let rank = order.iter().position(|id| *id == local_id)?;
        Some(Self { order, rank })
    }

    /// Returns the voters that this node would request votes from.
    fn others(&self) -> impl Iterator<Item = u64> {
        let ranking = self.order.iter().enumerate();
        let others = ranking.filter(move |(rank, _)| *rank != self.rank);
        others.map(|(_, id)| *id)
    }

    /// Returns true if `candidate` cannot win a majority without this voter. Voters ranked above
    /// the candidate did not campaign, so they are assumed to be down.
    fn is_needed_by(&self, candidate: u64) -> bool {
        let before = self.order.iter().position(|id| *id == candidate);
        before.is_some_and(|before| {
            let votes = self.order.len() + 1;
            let without_us = self.order.len().saturating_sub(before + 1);
            without_us <= votes / 2
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Cluster;

    #[tokio::test(start_paused = true)]
    async fn prioritized_voters_connect_to_each_other_before_leader_failure() {
        let cluster = Cluster::three_voters().await;
        cluster.commit(b"one").await;
        let (leader, _) = cluster.leader().await;
        sleep(4 * Profile::Dedicated.election_max()).await;
        let followers = [1, 2, 3].into_iter().filter(|id| *id != leader);
        let followers: Vec<u64> = followers.collect();
        for (from, to) in [(0, 1), (1, 0)] {
            let (from, to) = (followers[from], followers[to]);
            assert!(cluster.is_connected(from, to).await, "{from} to {to}");
        }
    }

    #[test]
    fn voters_succeed_the_leader_in_id_order() {
        let voters = [(1, "fra"), (2, "sha"), (3, "iad")];
        let rank = |leader, local_id| {
            CampaignOrder::after(leader, &voters, local_id).map(|ranking| ranking.rank)
        };
        let ranking = |leader| [1, 2, 3].map(|local_id| rank(leader, local_id));
        assert_eq!(ranking(1), [None, Some(0), Some(1)]);
        assert_eq!(ranking(2), [Some(1), None, Some(0)]);
        assert_eq!(ranking(3), [Some(0), Some(1), None]);
        assert_eq!(rank(1, 4), None, "a learner has no rank");
        assert_eq!(rank(9, 2), Some(1), "the leader was removed from the voters");
    }

    #[test]
    fn voter_at_the_failed_leaders_site_campaigns_first() {
        let voters = [(1, "fra"), (2, "sha"), (3, "iad"), (4, "fra"), (5, "sha")];
        let rank = |leader, local_id| {
            CampaignOrder::after(leader, &voters, local_id).map(|ranking| ranking.rank)
        };
        let ranking = |leader| [1, 2, 3, 4, 5].map(|local_id| rank(leader, local_id));
        assert_eq!(ranking(1), [None, Some(1), Some(2), Some(0), Some(3)]);
        assert_eq!(ranking(4), [Some(0), Some(2), Some(3), None, Some(1)]);
        assert_eq!(ranking(3), [Some(2), Some(3), None, Some(0), Some(1)]);
    }

    #[test]
    fn candidate_needs_every_voter_when_only_a_bare_majority_remains() {
        let three = [(1, "fra"), (2, "sha"), (3, "iad")];
        let ranking = CampaignOrder::after(1, &three, 3).unwrap();
        assert!(ranking.is_needed_by(2));
        let five = [(1, "fra"), (2, "sha"), (3, "iad"), (4, "fra"), (5, "sha")];
        let ranking = CampaignOrder::after(1, &five, 3).unwrap();
        assert!(!ranking.is_needed_by(4), "three other voters remain");
        assert!(ranking.is_needed_by(2), "the leader's site lost both of its voters");
        assert!(!ranking.is_needed_by(9), "the candidate is not a voter");
    }
}
