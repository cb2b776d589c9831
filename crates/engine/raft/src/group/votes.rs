//! Finds a group's read index in one round trip, from any node.
//!
//! With Raft's ReadIndex, a reader asks the leader, which then asks a quorum whether it still leads.
//! Here the reader asks all of them at once, and compares their votes itself.
//!
//! Invariant: every vote is reported after the read began. A quorum that still has the leader's vote
//! cannot have elected a successor before then, so the leader's commit index covers every write that
//! was acknowledged earlier. No clock is involved.

use std::collections::BTreeMap;
use std::time::Duration;

use mutants::mutant;
use openraft::RaftState;
use proto_internal::raft::v1::{LeaderCommit, ReplicaVote, VoterSet};

use super::RunningGroup;
use crate::log::stored_vote;
use crate::types::{Types, Vote};

/// How long a leader waits for openraft's task, which a stalled disk can block. One response has the
/// votes of all groups, so this is how long one group can delay the others.
const STATE_WAIT: Duration = Duration::from_millis(250);

impl RunningGroup {
    /// Returns this replica's current vote, or `None` if it cannot vouch for one.
    pub async fn report_vote(&self) -> Option<ReplicaVote> {
        if self.leadership.borrow().is_self {
            let node = self.node;
            let reading = self.raft.with_raft_state(move |state| leader_vote(node, state));
            return tokio::time::timeout(STATE_WAIT, reading).await.ok()?.ok();
        }

        // Only a leader's handshake shows that the data, and so the vote, was not rolled back.
        if self.shared.last_leader_contact.lock().is_none() {
            return None;
        }
        // A vote is stored before any other node learns of it.
        stored_vote(&self.log).ok()?.map(|vote| replica_vote(&vote))
    }
}

fn replica_vote(vote: &Vote) -> ReplicaVote {
    ReplicaVote { term: vote.leader_id.term, node: vote.leader_id.node_id, commit: None }
}

/// Adds the commit index if `node` leads. It is complete once an entry of the leader's own is committed.
fn leader_vote(node: u64, state: &RaftState<Types>) -> ReplicaVote {
    let vote = state.vote_ref();
    let committed = state.cluster_committed().max(state.local_committed());
    let commit = match committed {
        Some(last) if vote.leader_id.node_id == node && last.leader_id == vote.leader_id => {
            let sets = state.membership_state.effective().get_joint_config().iter();
            let voter_sets = sets.map(|set| VoterSet { nodes: set.iter().copied().collect() });
            Some(LeaderCommit { index: last.index, voter_sets: voter_sets.collect() })
        }
        _ => None,
    };
    ReplicaVote { commit, ..replica_vote(vote) }
}

/// Returns a log index that covers every acknowledged write, if `votes` confirm a leader. They are
/// those of one group, by the node that reported each.
#[must_use]
pub fn confirmed_read_index(votes: &BTreeMap<u64, ReplicaVote>) -> Option<u64> {
    votes.values().find_map(|leader| {
        let commit = leader.commit.as_ref()?;
        let follows = |node: &&u64| {
            votes
                .get(*node)
                .is_some_and(|vote| vote.term == leader.term && vote.node == leader.node)
        };
        let has_majority =
            |set: &VoterSet| set.nodes.iter().filter(follows).count() > set.nodes.len() / 2;

        let is_confirmed = commit.voter_sets.iter().all(has_majority) || mutant!(ReadWithoutQuorum);
        is_confirmed.then_some(commit.index)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Cluster;

    fn follower(term: u64, node: u64) -> ReplicaVote {
        ReplicaVote { term, node, commit: None }
    }

    fn leader(term: u64, node: u64, index: u64, sets: &[&[u64]]) -> ReplicaVote {
        let voter_sets = sets.iter().map(|set| VoterSet { nodes: set.to_vec() }).collect();
        ReplicaVote { term, node, commit: Some(LeaderCommit { index, voter_sets }) }
    }

    #[test]
    fn leader_needs_a_majority_with_its_own_vote() {
        let with = |others: &[(u64, ReplicaVote)]| {
            let mut votes = BTreeMap::from_iter(others.iter().cloned());
            votes.insert(1, leader(5, 1, 70, &[&[1, 2, 3]]));
            confirmed_read_index(&votes)
        };
        assert_eq!(with(&[(2, follower(5, 1))]), Some(70));
        assert_eq!(with(&[]), None);
        assert_eq!(with(&[(4, follower(5, 1))]), None, "a learner");
        assert_eq!(with(&[(2, follower(6, 3))]), None, "a later term");
        assert_eq!(with(&[(2, follower(5, 3))]), None, "another leader of the term");

        let successor = leader(6, 3, 90, &[&[1, 2, 3]]);
        assert_eq!(with(&[(2, follower(6, 3)), (3, successor)]), Some(90));
    }

    #[test]
    fn joint_consensus_needs_both_majorities() {
        let joint = leader(5, 1, 70, &[&[1, 2, 3], &[1, 4, 5]]);
        let mut votes = BTreeMap::from([(1, joint), (2, follower(5, 1)), (3, follower(5, 1))]);
        assert_eq!(confirmed_read_index(&votes), None);
        votes.insert(4, follower(5, 1));
        assert_eq!(confirmed_read_index(&votes), Some(70));
    }

    #[tokio::test(start_paused = true)]
    async fn votes_of_a_running_group_give_its_commit_index() {
        let cluster = Cluster::three_voters().await;
        let index = cluster.commit(b"written").await;
        let mut votes = BTreeMap::new();
        for (id, node) in &cluster.nodes {
            cluster.wait_for_applied(*id, index).await;
            votes.extend(node.group.report_vote().await.map(|vote| (*id, vote)));
        }
        assert_eq!(confirmed_read_index(&votes), Some(index));

        votes.retain(|_, vote| vote.commit.is_none());
        assert_eq!(confirmed_read_index(&votes), None);
    }
}
