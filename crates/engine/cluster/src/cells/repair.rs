//! Finds the leaders that can repair this node's damaged replicas.

use ports::Group as _;
use types::ids::NodeId;

use crate::cells::leader_balancer::transfer_to_successor;
use crate::cells::{CellHost, LocalCell};

impl CellHost {
    /// Returns the name of the node to ask for a repair of `cell`, or `None` if the replica is intact
    /// or no other node leads the cell. A damaged leader begins to transfer its leadership.
    pub async fn find_repairer(&self, cell: &LocalCell) -> Option<String> {
        if !cell.group.needs_repair() {
            return None;
        }
        let deps = &self.shared.deps;
        let control = deps.control.latest();
        let leader = cell.group.leadership().borrow().leader?;
        if leader != deps.node {
            return Some(control.node_name(NodeId(leader)));
        }
        // Raft alone does not know which replicas are intact, so two damaged ones could keep handing
        // the leadership to each other.
        if let Err(error) =
            transfer_to_successor(&deps.forwarder, cell.name.as_str(), &cell.group, &control, None)
                .await
        {
            tracing::debug!(cell = cell.name, %error, "a damaged leader has no successor yet");
        }
        None
    }
}
