//! Tests for commands that some nodes do not support yet.

use super::ControlCommand;
use super::command::{FIRST_CELL, ReplaceSite};
use super::state::{ControlState, DecommissionRecord};
use super::state_test::{ControlFixture, request, site, staff};
use super::version::UpgradeRequired;
use types::ids::{MachineVersion, NodeId, NodeName};
use types::version::{FIRST_VERSION, LAST_AGENT_SINCE, NEWEST_VERSION};

const FRA: NodeId = NodeId(1);
const IAD: NodeId = NodeId(3);
/// The last version without `ReplaceSite`.
const OLDER: MachineVersion = MachineVersion(LAST_AGENT_SINCE.0 - 1);

/// Returns a state with three nodes, of which node `id` runs an older version.
fn with_older(id: NodeId, known: MachineVersion) -> ControlState {
    let mut topology = ControlFixture::with_three_sites().control.state().clone();
    for (node, found) in &mut topology.nodes {
        found.machine_version = if *node == id { known } else { NEWEST_VERSION };
    }
    topology
}

/// Returns a command that permanently replaces site `fra`.
fn replace() -> ControlCommand {
    ControlCommand::ReplaceSite(ReplaceSite {
        request_id: request("r1"),
        by: staff(),
        site: site("fra"),
        nodes: [FRA].into(),
        successor: site("sha"),
    })
}

fn outdated(name: &str) -> Result<(), UpgradeRequired> {
    let node = NodeName::new(name).expect("well formed");
    Err(UpgradeRequired { node })
}

#[test]
fn command_is_blocked_until_all_nodes_support_it() {
    let topology = with_older(IAD, OLDER);
    assert_eq!(topology.check_version(&replace()), outdated("iad-n1"));
    let upgraded = with_older(IAD, LAST_AGENT_SINCE);
    assert_eq!(upgraded.check_version(&replace()), Ok(()));
}

#[test]
fn first_version_commands_are_never_blocked() {
    let running = ControlCommand::CellRunning { cell: FIRST_CELL };
    let topology = with_older(IAD, FIRST_VERSION);
    assert_eq!(topology.check_version(&running), Ok(()));
}

#[test]
fn outdated_node_can_be_decommissioned_and_then_blocks_nothing() {
    let mut topology = with_older(FRA, OLDER);
    assert_eq!(topology.check_version(&replace()), Ok(()));
    let other = ControlCommand::SetNodeAbsent {
        node: IAD,
        absent: true,
    };
    assert_eq!(topology.check_version(&other), outdated("fra-n1"));
    let decommissioning = DecommissionRecord {
        wall_ms: 1,
        by: staff(),
        successor: None,
    };
    topology
        .nodes
        .get_mut(&FRA)
        .expect("the node exists")
        .decommissioning = Some(decommissioning);
    assert_eq!(topology.check_version(&other), Ok(()));
}
