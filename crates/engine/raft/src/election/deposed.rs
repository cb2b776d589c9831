//! Makes a leader step down that has been replaced, but that no other node can call.
//!
//! A leader normally hears of a later term from its successor, or in the answers to its heartbeats.
//! openraft sends no heartbeats after it has begun a transfer. A leader behind a firewall would
//! therefore consider itself the leader forever, and never forward its own clients' calls.

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::network::RPCOption;
use openraft::raft::VoteRequest;
use openraft::{Instant as _, RaftNetworkV2};
use storage::GroupLog;

use crate::host::Host;
use crate::log::to_log_id;
use crate::transport::PeerClientFactory;
use crate::transport::serve::RaftInstance;
use crate::types::Vote;

/// Asks the voters for their terms whenever the replica leads without a quorum's answer. Runs until
/// openraft stops.
pub(crate) async fn run(raft: RaftInstance, peers: PeerClientFactory, log: GroupLog, host: Host) {
    let mut server = raft.server_metrics();
    loop {
        if !server.borrow_watched().state.is_leader() {
            if server.changed().await.is_err() {
                return;
            }
            continue;
        }
        let lease = host.profile().election_max();
        host.tick_schedule.next_multiple_of(lease).await;

        let (own_vote, others) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            let is_answered = metrics.last_quorum_acked.is_some_and(|at| at.elapsed() <= lease);
            if is_answered || !metrics.state.is_leader() {
                continue;
            }
            let voters = metrics.membership_config.membership().voter_ids();
            (metrics.vote, Vec::from_iter(voters.filter(|voter| *voter != metrics.id)))
        };

        // A pre-vote changes no state, and its answer has the voter's own vote.
        let last_log_id = log.last().map(to_log_id);
        let request = |vote: Vote| {
            VoteRequest::new(Vote::new(vote.leader_id.term, vote.leader_id.node_id), last_log_id)
        };
        let asking = others.into_iter().map(async |voter| {
            let answer =
                peers.signals(voter).pre_vote(request(own_vote), RPCOption::new(lease)).await;
            Some(answer.ok()?.vote)
        });
        let votes = join_all(asking).await.into_iter().flatten();
        let latest = votes.max_by_key(|vote| vote.leader_id.term);

        // This adopts the vote, as a heartbeat's answer would. No candidate receives it.
        if let Some(later) = latest.filter(|vote| vote.leader_id.term > own_vote.leader_id.term)
            && raft.vote(request(later)).await.is_err()
        {
            return;
        }
    }
}
