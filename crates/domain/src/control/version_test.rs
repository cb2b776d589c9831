//! Tests for commands that some nodes do not support yet.

use super::ControlCommand;
use super::command::{FIRST_CELL, ReplaceSite};
use super::state::{ControlParts, Leaving};
use super::state_test::{Bench, request, site, staff};
use super::version::Outdated;
use crate::cell::version::{FIRST_VERSION, NEWEST_VERSION, RETURNS_SINCE};
use crate::ids::{MachineVersion, NodeId, NodeName};

const FRA: NodeId = NodeId(1);
const IAD: NodeId = NodeId(3);
/// The last version without `ReplaceSite`.
const OLDER: MachineVersion = MachineVersion(RETURNS_SINCE.0 - 1);

/// Returns a state with three nodes, of which node `id` runs an older version.
fn with_older(id: NodeId, known: MachineVersion) -> ControlParts {
    let mut parts = Bench::with_three_sites().control.parts().clone();
    for (node, found) in &mut parts.nodes {
        found.machine = if *node == id { known } else { NEWEST_VERSION };
    }
    parts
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

fn outdated(name: &str) -> Result<(), Outdated> {
    let node = NodeName::new(name).expect("well formed");
    Err(Outdated { node })
}

#[test]
fn command_is_blocked_until_all_nodes_support_it() {
    let parts = with_older(IAD, OLDER);
    assert_eq!(parts.check_version(&replace()), outdated("iad-n1"));
    let upgraded = with_older(IAD, RETURNS_SINCE);
    assert_eq!(upgraded.check_version(&replace()), Ok(()));
}

#[test]
fn first_version_commands_are_never_blocked() {
    let running = ControlCommand::CellRunning { cell: FIRST_CELL };
    let parts = with_older(IAD, FIRST_VERSION);
    assert_eq!(parts.check_version(&running), Ok(()));
}

#[test]
fn outdated_node_can_be_decommissioned_and_then_blocks_nothing() {
    let mut parts = with_older(FRA, OLDER);
    assert_eq!(parts.check_version(&replace()), Ok(()));
    let other = ControlCommand::DeclareNode {
        node: IAD,
        absent: true,
    };
    assert_eq!(parts.check_version(&other), outdated("fra-n1"));
    let leaving = Leaving {
        wall_ms: 1,
        by: staff(),
        successor: None,
    };
    parts.nodes.get_mut(&FRA).expect("the node exists").leaving = Some(leaving);
    assert_eq!(parts.check_version(&other), Ok(()));
}
