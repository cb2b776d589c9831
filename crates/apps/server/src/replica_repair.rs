//! Asks a cell's leader to repair this node's damaged replica, and serves the same request of other
//! nodes. The `raft` crate carries out the repair.

use std::sync::Arc;

use bytes::Bytes;
use cells::LocalCell;
use cells::leader_balancer::transfer_to_successor;
use futures::future::join_all;
use platform::Env;
use ports::Group as _;
use prost::Message as _;
use proto_api::v1::Refusal;
use raft::REPAIR_REQUEST_INTERVAL;
use requests::errors::{message_malformed, not_leader};
use service_kit::PeerHandler;
use types::ids::{CellId, NodeId};

use crate::start::RunningNode;

const METHOD: &str = "replica.repair";

/// The arguments of [`raft::RunningGroup::repair_member`], and the cell.
#[derive(Clone, PartialEq, prost::Message)]
struct RepairRequest {
    #[prost(uint32, tag = "1")]
    cell: u32,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint64, tag = "3")]
    reached: u64,
}

struct ReplicaRepair(Arc<RunningNode>);

/// Serves and sends requests for repairs until the node stops.
pub(crate) fn spawn(env: &Env, node: &Arc<RunningNode>) {
    let repair = Arc::new(ReplicaRepair(node.clone()));
    node.services.peers.serve(METHOD, &(repair.clone() as Arc<dyn PeerHandler>));
    let task = node.stop.token().clone().run_until_cancelled_owned(repair.run());
    env.edge.spawn("replica repair", task).detach();
}

impl ReplicaRepair {
    async fn run(self: Arc<Self>) {
        loop {
            tokio::time::sleep(REPAIR_REQUEST_INTERVAL).await;
            let mut damaged = self.0.cells.all();
            damaged.retain(|cell| cell.group.needs_repair());
            let results = join_all(damaged.iter().map(|cell| self.request(cell))).await;
            for (cell, result) in damaged.iter().zip(results) {
                if let Err(reason) = result {
                    tracing::debug!(cell = cell.name, reason, "cannot request a repair yet");
                }
            }
        }
    }

    async fn request(&self, cell: &LocalCell) -> Result<(), String> {
        let node = self.0.identity.node_id;
        let control = self.0.cluster.watch_control().latest();
        let leader = cell.group.leadership().borrow().leader.ok_or("the cell has no leader")?;
        if leader == node {
            // Raft alone does not know which replicas are intact, so two damaged ones could keep
            // handing the leadership to each other.
            let group = (&self.0.forwarder, cell.name.as_str());
            let transferred = transfer_to_successor(group, &cell.group, &control, None).await;
            return transferred.map_err(|error| error.to_string());
        }
        let request = RepairRequest { cell: cell.id.0, node, reached: cell.group.reached() };
        let request = request.encode_to_vec().into();
        let leader = control.node_name(NodeId(leader));
        let call = self.0.services.peers.call(&leader, METHOD, request, REPAIR_REQUEST_INTERVAL);
        call.await.map(drop).map_err(|refused| refused.message)
    }
}

#[async_trait::async_trait]
impl PeerHandler for ReplicaRepair {
    async fn handle(&self, request: Bytes) -> Result<Bytes, Refusal> {
        let request = RepairRequest::decode(request).map_err(|_| message_malformed())?;
        match self.0.cells.get(CellId(request.cell)) {
            Some(cell) if cell.group.repair_member(request.node, request.reached) => {
                Ok(Bytes::new())
            }
            _ => Err(not_leader(None)),
        }
    }
}
