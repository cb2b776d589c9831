//! Version gating for control commands during rolling upgrades.
//!
//! Invariant: a command is proposed only if every active node can decode it. A dead node on an old
//! version does not block its own decommissioning. The state machine versions are defined in the
//! ACD's `version` module, and the serialized form is in the `codec` crate.
//!
//! Only a cell's voters read its log, but every node reads the control log. The control group
//! therefore has no active version of its own: the state records the version that each node
//! supports.

use super::command::ControlCommand;
use super::state::ControlState;
use types::ids::{MachineVersion, NodeId, NodeName};
use types::version::{FIRST_VERSION, NO_VERSION};

/// A node does not support a command. The command must not be proposed until the node is upgraded,
/// because the node's replica would halt at that entry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("node {node} must be upgraded first: its software version does not support this command")]
pub struct UpgradeRequired {
    /// The name of the node that needs an upgrade.
    pub node: NodeName,
}

impl ControlCommand {
    /// Returns the minimum state machine version that can decode this command.
    pub fn min_version(&self) -> MachineVersion {
        match self {
            // A node reports its upgrade with this command.
            Self::NodeAddress(_) => NO_VERSION,
            Self::Txn(_) => FIRST_VERSION,
            Self::WithTxn(command, _) => command.min_version().max(FIRST_VERSION),
            Self::Bootstrap(_)
            | Self::Join(_)
            | Self::RemoveNode(_)
            | Self::CreateCell(_)
            | Self::PlaceCell(_)
            | Self::CellRunning { .. }
            | Self::ApplyRoutingConfig(_)
            | Self::RetireNode(_)
            | Self::Drain(_)
            | Self::Resume(_)
            | Self::ForceNewCluster(_)
            | Self::StageLayout(_)
            | Self::ApplyLayout(_)
            | Self::MoveRegion { .. }
            | Self::MoveAgents(_)
            | Self::SetSiteState { .. }
            | Self::ReplaceSite(_)
            | Self::GiveUpCell(_)
            | Self::SetNodeAbsent { .. }
            | Self::RecordSiteRtts { .. } => FIRST_VERSION,
        }
    }

    /// Returns true if this command decommissions `node`. Such a node is exempt from the check,
    /// because a dead node cannot be upgraded.
    fn decommissions(&self, node: NodeId) -> bool {
        match self {
            Self::RetireNode(command) => command.node == node,
            Self::WithTxn(command, _) => command.decommissions(node),
            Self::ReplaceSite(command) => command.nodes.contains(&node),
            _ => false,
        }
    }
}

impl ControlState {
    /// Checks that every active node can decode `command`.
    ///
    /// # Errors
    /// Returns the first node that cannot.
    pub fn check_version(&self, command: &ControlCommand) -> Result<(), UpgradeRequired> {
        let needs = command.min_version();
        let mut nodes = self.member_nodes();
        let outdated = nodes.find(|(id, node)| {
            node.machine_version < needs && node.is_active() && !command.decommissions(*id)
        });
        match outdated {
            None => Ok(()),
            Some((_, node)) => Err(UpgradeRequired {
                node: node.name.clone(),
            }),
        }
    }
}
