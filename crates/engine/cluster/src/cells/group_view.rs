//! Builds the API view of a Raft group from the status of its local replica.

use std::sync::Arc;

use ports::{Group as _, Halt, HaltRemedy, StateMachine, TransferStatus};
use proto_api::v1::{GroupView, HaltView, MemberView, SkippedEntry, SnapshotTransfer, VoterSet};
use proto_internal::raft::v1::NodeStatusResponse;
use raft::{GroupHandle, RunningGroup};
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
/// lag. A follower marks its leader as reachable while it hears from a leader that has a quorum.
pub fn group_view(
    name: &str,
    group: &RunningGroup,
    local_node: u64,
    control: &ControlState,
) -> GroupView {
    let status = group.status();
    let working_leader = status.leader.filter(|_| group.has_quorum_contact(group.leader_lease()));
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
            reachable: id == local_node || acked || working_leader == Some(id),
            transfer: follower.and_then(|one| one.transfer.as_ref()).map(transfer_view),
            ..MemberView::default()
        }
    };
    let voters = status.voters.iter().map(|id| (*id, true));
    let learners = status.learners.iter().map(|id| (*id, false));
    GroupView {
        group: name.to_owned(),
        term: status.term,
        leader: status.leader.map(node_name).unwrap_or_default(),
        committed: status.committed,
        committed_earlier: status.committed_earlier,
        applied: status.applied,
        last_log: status.last_log,
        snapshot: status.snapshot,
        members: voters.chain(learners).map(member).collect(),
        joint_voters: if status.is_joint {
            status.voter_sets.iter().map(named).collect()
        } else {
            Vec::new()
        },
        ..GroupView::default()
    }
}

fn transfer_view(transfer: &TransferStatus) -> SnapshotTransfer {
    SnapshotTransfer {
        received_bytes: transfer.received_bytes,
        total_bytes: transfer.total_bytes,
        failures: transfer.failures,
        last_error: transfer.last_error.clone().unwrap_or_default(),
    }
}

/// Returns why a node's replica of a group cannot store or apply entries, according to that node.
///
/// Such a replica is not made a leader or a voter, and does not count toward fault tolerance.
pub fn replica_fault(report: &NodeStatusResponse, group: &str) -> Option<&'static str> {
    let Some(replica) = report.groups.iter().find(|replica| replica.group == group) else {
        return Some("is not running");
    };
    if report.log_failed {
        Some("cannot write its log")
    } else if report.disk_full {
        Some("is on a full disk")
    } else if report.stalled.iter().any(|stalled| stalled == group) {
        Some("cannot use its files")
    } else {
        // A node reports only its own replica as halted.
        replica.members.iter().any(|member| member.halted.is_some()).then_some("is halted")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halted_stalled_or_full_replica_has_a_fault() {
        let halted = MemberView { halted: Some(HaltView::default()), ..MemberView::default() };
        let group = |group: &str, members: Vec<MemberView>| GroupView {
            group: group.to_owned(),
            members,
            ..GroupView::default()
        };
        let node_status = NodeStatusResponse {
            groups: vec![
                group("fra-c1", vec![MemberView::default()]),
                group("sha-c1", vec![halted]),
                group("iad-c1", Vec::new()),
            ],
            stalled: vec!["iad-c1".to_owned()],
            ..NodeStatusResponse::default()
        };
        let found =
            ["fra-c1", "sha-c1", "iad-c1"].map(|name| replica_fault(&node_status, name).is_none());
        assert_eq!(found, [true, false, false]);
        let full = NodeStatusResponse { disk_full: true, ..node_status };
        assert!(
            replica_fault(&full, "fra-c1").is_some(),
            "a leader with a full disk could not write its first entry"
        );
    }
}
