//! Builds the API view of a Raft group from the status of its local replica.

use std::sync::Arc;

use ports::{GroupStatus, Halt, HaltRemedy, StateMachine};
use proto_api::v1::{GroupView, HaltView, MemberView, SkippedEntry, VoterSet};
use raft::GroupHandle;
use tokio::sync::watch;
use topology::ControlState;
use types::ids::NodeId;

/// Maximum number of skipped entries listed in a group's status.
const MAX_SKIPPED_ENTRIES: usize = 16;

/// A member counts as reachable if it acknowledged its leader within this many milliseconds.
pub const REACHABLE_MS: u64 = 2_000;

/// Marks the member named `local_node` as halted in a Raft group's status, if its replica has
/// stopped applying entries.
pub fn add_halt(
    view: &mut GroupView,
    local_node: &str,
    halted: &watch::Receiver<Option<Arc<Halt>>>,
) {
    let member = view.members.iter_mut().find(|member| member.node == local_node);
    if let (Some(halt), Some(member)) = (halted.borrow().as_deref(), member) {
        member.halted = Some(HaltView {
            index: halt.index,
            reason: halt.reason.to_string(),
            skippable: halt.remedy == HaltRemedy::Skip,
        });
    }
}

/// Adds the entries that the replica knows were skipped to a group view.
pub(crate) fn add_skipped_entries<M: StateMachine>(view: &mut GroupView, group: &GroupHandle<M>) {
    let skipped = group.skipped_entries(MAX_SKIPPED_ENTRIES).into_iter();
    view.skipped_entries = skipped
        .map(|(marker_index, marker)| SkippedEntry {
            index: marker.index,
            marker_index,
            requested_by: marker.by,
            reason: marker.reason,
        })
        .collect();
}

/// Builds the view of a Raft group from one replica's status. Only the leader knows each member's
/// lag (`trails`).
pub fn group_view(
    name: &str,
    status: &GroupStatus,
    local_node: u64,
    control: &ControlState,
) -> GroupView {
    let node_name = |id: u64| {
        control.nodes.get(&NodeId(id)).map_or_else(|| format!("node {id}"), |n| n.name.to_string())
    };
    let named =
        |voters: &Vec<u64>| VoterSet { nodes: voters.iter().copied().map(node_name).collect() };
    let leads = status.leader == Some(local_node);
    let member = |(id, voter): (u64, bool)| {
        let follower = status.followers.iter().find(|one| one.node == id);
        let lag = match follower {
            Some(one) if one.matched > 0 => Some(status.last_log.saturating_sub(one.matched)),
            _ if leads && id == local_node => Some(0),
            _ => None,
        };
        let acked = follower.and_then(|one| one.last_ack_ms).is_some_and(|ms| ms <= REACHABLE_MS);
        MemberView {
            node: node_name(id),
            voter,
            lag,
            reachable: id == local_node || acked,
            halted: None,
            unavailable: false,
        }
    };
    let voters = status.voters.iter().map(|id| (*id, true));
    let learners = status.learners.iter().map(|id| (*id, false));
    GroupView {
        group: name.to_owned(),
        term: status.term,
        leader: status.leader.map(node_name).unwrap_or_default(),
        committed: status.committed,
        applied: status.applied,
        last_log: status.last_log,
        snapshot: status.snapshot,
        members: voters.chain(learners).map(member).collect(),
        joint_voters: match status.is_joint {
            true => status.voter_sets.iter().map(named).collect(),
            false => Vec::new(),
        },
        ..GroupView::default()
    }
}
