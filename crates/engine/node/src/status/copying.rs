//! Reports how much of its data each node has copied, as long as it lacks some.
//!
//! Invariant: a group counts as copied only when the node has the role that it is to have there. A
//! replica that has caught up but does not vote yet protects against nothing.

use cluster::control_state::CONTROL_NAME;
use proto_api::v1::{CopyProgress, GetStatusResponse, GroupView, MemberView};
use topology::ControlState;
use topology::placement::{
    control_voters, desired_placement, new_cell_members, should_host_replica, sole_voter,
};
use types::ids::NodeId;

/// Sets `copying` on the nodes of a status whose groups are complete.
pub(super) fn describe(control: &ControlState, status: &mut GetStatusResponse) {
    for node in status.nodes.iter_mut().filter(|node| !node.decommissioning) {
        let id = NodeId(node.node_id);
        let mut progress = CopyProgress {
            groups: u32::from(awaits_cell(control, id)),
            archive_copied: node.archive.as_ref().is_none_or(|archive| archive.complete),
            archived_conversations: node
                .archive
                .as_ref()
                .map_or(0, |archive| archive.conversations),
            ..CopyProgress::default()
        };
        for (name, should_vote) in wanted_groups(control, id) {
            let group = status.groups.iter().find(|group| group.group == name);
            count(&mut progress, group, &node.node, should_vote);
        }
        let is_done = progress.groups_copied == progress.groups && progress.archive_copied;
        node.copying = (!is_done).then_some(progress);
    }
}

/// Returns the groups that a node should replicate, and whether it should vote in each.
fn wanted_groups(control: &ControlState, id: NodeId) -> Vec<(&str, bool)> {
    let votes_in_control = control_voters(control).values().any(|voter| *voter == id);
    let mut wanted = vec![(CONTROL_NAME, votes_in_control)];
    for (cell_id, cell) in &control.cells {
        if should_host_replica(control, *cell_id, id) {
            let should_vote =
                desired_placement(control, *cell_id).voters().any(|voter| voter == id);
            wanted.push((&cell.name, should_vote));
        }
    }
    wanted
}

/// Returns true if the node's site is about to get a cell of its own.
fn awaits_cell(control: &ControlState, id: NodeId) -> bool {
    let Some(node) = control.nodes.get(&id) else {
        return false;
    };
    control.cluster.as_ref().is_some_and(|cluster| !cluster.one_cell)
        && sole_voter(control).is_none()
        && !control.cells.values().any(|cell| cell.home == node.site && cell.running)
        && new_cell_members(control, &node.site).is_some()
}

fn count(progress: &mut CopyProgress, group: Option<&GroupView>, node: &str, should_vote: bool) {
    progress.groups += 1;
    let is_node = |member: &&MemberView| member.node == node;
    let Some(member) = group.and_then(|group| group.members.iter().find(is_node)) else {
        return;
    };
    if let Some(transfer) = &member.transfer {
        progress.received_bytes += transfer.received_bytes;
        progress.total_bytes += transfer.total_bytes.max(transfer.received_bytes);
        if progress.error.is_empty() {
            progress.error.clone_from(&transfer.last_error);
        }
        return;
    }
    let follows = member.lag.is_some() && !member.unavailable && member.problem.is_empty();
    progress.groups_copied += u32::from(member.voter || (follows && !should_vote));
}

#[cfg(test)]
mod tests {
    use proto_api::v1::SnapshotTransfer;

    use super::*;

    fn counted(member: MemberView, should_vote: bool) -> CopyProgress {
        let group = GroupView { members: vec![member], ..GroupView::default() };
        let mut progress = CopyProgress::default();
        count(&mut progress, Some(&group), "", should_vote);
        progress
    }

    #[test]
    fn replica_counts_once_it_has_its_role() {
        let learner = MemberView { lag: Some(0), ..MemberView::default() };
        assert_eq!(counted(learner.clone(), false).groups_copied, 1);
        assert_eq!(counted(learner.clone(), true).groups_copied, 0);
        assert_eq!(counted(MemberView { voter: true, ..learner }, true).groups_copied, 1);
        assert_eq!(counted(MemberView::default(), false).groups_copied, 0);
    }

    #[test]
    fn transfer_shows_its_bytes() {
        let transfer =
            SnapshotTransfer { received_bytes: 10, total_bytes: 40, ..SnapshotTransfer::default() };
        let member = MemberView { lag: Some(9), transfer: Some(transfer), ..MemberView::default() };
        let progress = counted(member, false);
        assert_eq!(
            (progress.groups_copied, progress.received_bytes, progress.total_bytes),
            (0, 10, 40)
        );
    }
}
