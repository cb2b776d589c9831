//! Begins barriers, by asking every connected node for its votes in all groups.
//!
//! This takes one round trip. `raft::confirmed_read_index` says why it is safe. A group whose leader the
//! votes do not confirm, as during an election, gets no read index, and its reader asks the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use ports::Barrier;
use proto_api::session::Positions;
use proto_internal::raft::v1::{ReplicaVote, VotesRequest, VotesResponse};
use raft::{GroupHandle, RunningGroup, confirmed_read_index};
use tokio::sync::watch;
use types::version::VERSION_11;

use crate::cells::CellHost;
use crate::control_state::{CONTROL_GROUP, ControlMachine};

/// How long a node may take to answer. A connection that is silent for this long has been closed.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

impl CellHost {
    /// Returns this node's vote in the control group and in each cell.
    pub async fn report_votes(&self, control: &RunningGroup) -> VotesResponse {
        let cells = self.all();
        let cell_groups = cells.iter().map(|cell| (cell.id.0, &*cell.group));
        let groups = Vec::from_iter(cell_groups.chain([(CONTROL_GROUP, control)]));

        let votes = join_all(groups.iter().map(|(_, group)| group.report_vote())).await;
        let reported = groups.iter().zip(votes).filter_map(|((id, _), vote)| Some((*id, vote?)));
        VotesResponse { groups: reported.collect() }
    }

    /// Begins a barrier of all groups.
    pub(super) fn begin_barrier(&self, control: &GroupHandle<ControlMachine>) -> Barrier {
        let deps = &self.shared.deps;
        let mut revisions = Positions::default();
        revisions.advance(CONTROL_GROUP, deps.control.records().revision());
        for cell in self.all() {
            revisions.advance(cell.id.0, cell.view.records().revision());
        }

        let (confirmed, read_indexes) = watch::channel(BTreeMap::new());
        // A node of 0.3.0 does not report its votes.
        if deps.control.latest().cluster_version >= VERSION_11 {
            let counting = self.clone().count_votes(control.clone(), confirmed);
            deps.env.edge.spawn("barrier", counting).detach();
        }
        Barrier::new(revisions, read_indexes)
    }

    /// Publishes each group's read index as soon as the answers so far confirm it.
    async fn count_votes(
        self,
        control: GroupHandle<ControlMachine>,
        confirmed: watch::Sender<BTreeMap<u32, u64>>,
    ) {
        let deps = &self.shared.deps;
        let nodes = deps.forwarder.paths().into_keys().chain([deps.node]);
        let mut answers: FuturesUnordered<_> =
            nodes.map(|node| self.votes_of(node, &control)).collect();

        let mut votes: BTreeMap<u32, BTreeMap<u64, ReplicaVote>> = BTreeMap::new();
        while let Some((node, answer)) = answers.next().await {
            for (group, vote) in answer.groups {
                let group_votes = votes.entry(group).or_default();
                group_votes.insert(node, vote);
                if let Some(index) = confirmed_read_index(group_votes) {
                    confirmed.send_modify(|indexes| {
                        indexes.entry(group).or_insert(index);
                    });
                }
            }
        }
    }

    /// Returns a node with its votes, of which it has none if it does not answer.
    async fn votes_of(&self, node: u64, control: &RunningGroup) -> (u64, VotesResponse) {
        let deps = &self.shared.deps;
        if node == deps.node {
            return (node, self.report_votes(control).await);
        }
        let answer = deps.forwarder.call_node(node, CONTROL_GROUP, VotesRequest {}, ANSWER_WAIT);
        (node, answer.await.unwrap_or_default())
    }
}
