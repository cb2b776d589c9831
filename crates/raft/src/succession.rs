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
use tokio::time::{Instant, sleep, sleep_until};

use crate::replica::Shared;
use crate::serve::RaftOf;
use crate::transport::{Lane, Transport};
use crate::types::Types;

/// Number of voters that get a slot before openraft's earliest timeout. With five voters, one may
/// fail together with the leader.
const FIRST: usize = 2;

/// Starts one election in this node's slot after each leader failure. Runs until the node stops.
pub(crate) async fn stand(raft: RaftOf, shared: Arc<Shared>, transport: Transport) {
    let stop = transport.stop.clone();
    stop.unless(succeed(raft, shared, transport)).await;
}

async fn succeed(raft: RaftOf, shared: Arc<Shared>, transport: Transport) {
    let profile = transport.identity.profile;
    let lease = profile.election_max();
    let mut outdone = shared.outdone.subscribe();
    let mut stood = None;
    loop {
        let mut heard = *shared.heard.lock();
        let Some(last) = heard.filter(|_| heard != stood) else {
            sleep(lease).await;
            continue;
        };
        let line = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            if metrics.running_state.is_err() {
                return;
            }
            Line::of(&metrics)
        };
        let Some(line) = line else {
            sleep(lease).await;
            continue;
        };
        let turn = (line.place < FIRST).then(|| last + profile.turn(line.place));
        if turn.is_some() {
            let asked = line.others();
            asked.for_each(|voter| transport.link(voter, Lane::Signal).make_ready());
        }
        if turn.is_none_or(|turn| turn > Instant::now()) {
            let until = turn.unwrap_or_else(|| Instant::now() + lease);
            let is_called = tokio::select! {
                biased;
                () = runtime::changed(&mut outdone) => true,
                () = sleep_until(until) => false,
            };
            let candidate = *outdone.borrow_and_update();
            let is_needed = candidate.is_some_and(|candidate| line.is_needed_by(candidate));
            // The leader may have made contact during the wait.
            heard = *shared.heard.lock();
            let is_lost = heard.is_some_and(|last| last.elapsed() >= profile.lease_over());
            if !(is_called && is_needed && is_lost) {
                continue;
            }
        }
        stood = heard;
        // An error means that openraft has stopped, so no election is needed.
        let _ = raft.trigger().elect(true).await;
    }
}

/// The voters other than the leader, in the order in which they campaign if it fails.
#[derive(Debug)]
struct Line {
    order: Vec<u64>,
    /// This node's position in `order`, where 0 campaigns first.
    place: usize,
}

impl Line {
    /// Computes the order from openraft's metrics. Returns `None` unless another node is the leader
    /// and this node is a voter.
    fn of(metrics: &RaftMetrics<Types>) -> Option<Self> {
        let membership = metrics.membership_config.membership();
        let site = |id: u64| {
            membership
                .get_node(&id)
                .map_or("", |node| node.site.as_str())
        };
        let voters = membership.voter_ids().map(|id| (id, site(id)));
        let voters: Vec<(u64, &str)> = voters.collect();
        let leader = metrics.current_leader?;
        let other = (leader != metrics.id).then_some(leader)?;
        Self::after(other, &voters, metrics.id)
    }

    /// Computes the order that follows `leader`, and the rank of `local_id` in it. `voters` pairs
    /// each node ID with its site.
    fn after(leader: u64, voters: &[(u64, &str)], us: u64) -> Option<Self> {
        let lost = voters.iter().find(|(id, _)| *id == leader);
        let is_beside = |site: &str| lost.is_some_and(|(_, of_leader)| *of_leader == site);
        let mut line = voters.to_vec();
        line.retain(|(id, _)| *id != leader);
        line.sort_by_key(|(id, site)| (!is_beside(site), *id < leader, *id));
        let order: Vec<u64> = line.into_iter().map(|(id, _)| id).collect();
        let place = order.iter().position(|id| *id == us)?;
        Some(Self { order, place })
    }

    /// Returns the voters that this node would request votes from.
    fn others(&self) -> impl Iterator<Item = u64> {
        let line = self.order.iter().enumerate();
        let others = line.filter(move |(place, _)| *place != self.place);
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
        let cluster = Cluster::of_three().await;
        cluster.commit(b"one").await;
        let (leader, _) = cluster.leader().await;
        sleep(4 * crate::Profile::Lan.election_max()).await;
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
        let place = |leader, us| Line::after(leader, &voters, us).map(|line| line.place);
        let line = |leader| [1, 2, 3].map(|us| place(leader, us));
        assert_eq!(line(1), [None, Some(0), Some(1)]);
        assert_eq!(line(2), [Some(1), None, Some(0)]);
        assert_eq!(line(3), [Some(0), Some(1), None]);
        assert_eq!(place(1, 4), None, "a learner has no rank");
        assert_eq!(place(9, 2), Some(1), "the leader was removed from the voters");
    }

    #[test]
    fn voter_at_the_failed_leaders_site_campaigns_first() {
        let voters = [(1, "fra"), (2, "sha"), (3, "iad"), (4, "fra"), (5, "sha")];
        let place = |leader, us| Line::after(leader, &voters, us).map(|line| line.place);
        let line = |leader| [1, 2, 3, 4, 5].map(|us| place(leader, us));
        assert_eq!(line(1), [None, Some(1), Some(2), Some(0), Some(3)]);
        assert_eq!(line(4), [Some(0), Some(2), Some(3), None, Some(1)]);
        assert_eq!(line(3), [Some(2), Some(3), None, Some(0), Some(1)]);
    }

    #[test]
    fn candidate_needs_every_voter_when_only_a_bare_majority_remains() {
        let three = [(1, "fra"), (2, "sha"), (3, "iad")];
        let line = Line::after(1, &three, 3).unwrap();
        assert!(line.is_needed_by(2));
        let five = [(1, "fra"), (2, "sha"), (3, "iad"), (4, "fra"), (5, "sha")];
        let line = Line::after(1, &five, 3).unwrap();
        assert!(!line.is_needed_by(4), "three other voters remain");
        assert!(line.is_needed_by(2), "the leader's site lost both of its voters");
        assert!(!line.is_needed_by(9), "the candidate is not a voter");
    }
}
