//! Decides which members count toward fault tolerance, from the leader's view of them and from what
//! each replica reports about itself.
//!
//! Invariant: a member counts only if it could help to commit a write now, and could lead after a
//! failure. A node that responds proves neither.

use std::cmp::Reverse;

use cluster::cells::group_view::replica_fault;
use mutants::mutant;
use proto_api::v1::{GroupView, MemberView, NodeView, SnapshotTransfer};
use proto_internal::raft::v1::NodeStatusResponse;

use crate::status::identity_conflicts::has_refused_data;

/// Sets the lag, the availability and the problem of each member whose node sent one of `reports`.
pub(crate) fn merge(group: &mut GroupView, reports: &[&NodeStatusResponse]) {
    if mutant!(StuckVoterCounts) {
        return;
    }
    let report_of = |name: &str| {
        reports.iter().find_map(|report| {
            let node = report.node.as_ref().filter(|node| node.node == name)?;
            Some(Reporter { node, report })
        })
    };
    // Only a leader's view has any lag, because it has at least the leader's own.
    let is_leaders_view = group.members.iter().any(|member| member.lag.is_some());
    let mut members = std::mem::take(&mut group.members);
    let mut followers = Vec::new();
    for member in &mut members {
        let Some(reporter) = report_of(&member.node) else { continue };
        let is_silent = is_leaders_view && !member.reachable;
        assess(member, group, reporter.report, is_silent);
        if member.voter && member.problem.is_empty() && member.node != group.leader {
            followers.push((member, reporter));
        }
    }
    // A splice ends with its third node, so only direct links count. Without the leader, the
    // followers need each other. Of two that have no link, only the better connected one counts.
    followers.sort_by_key(|(_, reporter)| Reverse(reporter.report.connected_nodes.len()));
    let mut linked = Vec::from_iter(report_of(&group.leader));
    for (member, reporter) in followers {
        match linked.iter().find(|other| !other.has_link_to(&reporter)) {
            Some(other) => {
                member.problem = format!("has no direct link to node {}", other.node.node)
            }
            None => linked.push(reporter),
        }
    }
    group.members = members;
}

/// A node that has responded.
struct Reporter<'a> {
    node: &'a NodeView,
    report: &'a NodeStatusResponse,
}

impl Reporter<'_> {
    fn has_link_to(&self, other: &Self) -> bool {
        self.report.connected_nodes.contains(&other.node.node_id)
            && other.report.connected_nodes.contains(&self.node.node_id)
    }
}

fn assess(
    member: &mut MemberView,
    group: &GroupView,
    report: &NodeStatusResponse,
    is_silent: bool,
) {
    let fault = replica_fault(report, &group.group);
    let Some(replica) = report.groups.iter().find(|replica| replica.group == group.group) else {
        member.unavailable = true;
        member.problem = fault.map(str::to_owned).unwrap_or_default();
        return;
    };
    // A leader knows only what a member acknowledged in the past, which it may have lost since.
    let acknowledged = group.last_log.saturating_sub(member.lag());
    let is_behind = replica.last_log < group.committed_earlier
        || (member.lag.is_some() && acknowledged < group.committed_earlier);
    // An unknown lag stays unknown, because it shows that the leader has not reached the member.
    member.lag = member.lag.map(|lag| lag.max(group.committed.saturating_sub(replica.last_log)));
    // A new leader hears from no member for one round trip, which is not a lost quorum.
    let has_fallen_silent = is_silent && member.lag.is_some();
    member.unavailable = report.log_failed || has_fallen_silent || is_behind;
    member.problem = if let Some(transfer) = &member.transfer {
        describe_transfer(transfer)
    } else if let Some(fault) = fault {
        fault.to_owned()
    } else if is_silent {
        "does not answer its leader".to_owned()
    } else if is_behind || replica.applied < group.committed_earlier {
        "has not caught up".to_owned()
    } else {
        String::new()
    };
}

fn describe_transfer(transfer: &SnapshotTransfer) -> String {
    let SnapshotTransfer { received_bytes, total_bytes, failures, last_error } = transfer;
    let mut details = match received_bytes.saturating_mul(100).checked_div(*total_bytes) {
        Some(percent) => format!("{}% of {} MiB", percent.min(100), total_bytes.div_ceil(1 << 20)),
        None => format!("{} MiB so far", received_bytes >> 20),
    };
    if *failures > 0 {
        details += &format!("; failed attempts: {failures}");
    }
    if last_error.is_empty() {
        format!("is receiving a snapshot ({details})")
    } else {
        format!("cannot receive a snapshot ({details}; {last_error})")
    }
}

/// Returns true for a learner whose transfer makes progress, as is normal after a node has joined.
fn is_joining(member: &MemberView) -> bool {
    !member.voter && member.transfer.as_ref().is_some_and(|transfer| transfer.last_error.is_empty())
}

fn describe(group: &GroupView, member: &MemberView) -> String {
    format!("the replica of {} on node {} {}", group.group, member.node, member.problem)
}

/// Returns one message for each voter that does not count although its node responds, and for each
/// learner whose transfer is failing. A rolled-back node is reported separately.
pub(crate) fn problems(group: &GroupView, nodes: &[NodeView]) -> impl Iterator<Item = String> {
    let is_affected = move |member: &&MemberView| {
        !member.problem.is_empty()
            && (member.voter || member.transfer.is_some())
            && !is_joining(member)
            && !nodes.iter().any(|node| node.node == member.node && has_refused_data(node))
    };
    group.members.iter().filter(is_affected).map(|member| {
        format!("{}, so it does not count toward fault tolerance", describe(group, member))
    })
}

/// Returns the progress of each learner that is receiving a snapshot.
pub(crate) fn notes(group: &GroupView) -> impl Iterator<Item = String> {
    let members = group.members.iter();
    let joining = members.filter(|member| is_joining(member) && !member.problem.is_empty());
    joining.map(|member| describe(group, member))
}

#[cfg(test)]
mod tests {
    use proto_api::v1::HaltView;

    use super::*;

    /// Returns a sound group of three, after `change` to the leader's view of the last member and to
    /// that member's own report.
    fn merged(change: fn(&mut MemberView, &mut NodeStatusResponse)) -> GroupView {
        let member = |id: u64| MemberView {
            node: format!("n{id}"),
            voter: true,
            reachable: true,
            lag: Some(0),
            ..MemberView::default()
        };
        let mut group = GroupView {
            group: "c1".to_owned(),
            leader: "n1".to_owned(),
            committed_earlier: 100,
            committed: 50_000,
            applied: 50_000,
            last_log: 50_000,
            members: [1, 2, 3].map(member).into(),
            ..GroupView::default()
        };
        let mut reports = [1, 2, 3].map(|node_id| NodeStatusResponse {
            node: Some(NodeView { node_id, node: format!("n{node_id}"), ..NodeView::default() }),
            groups: vec![group.clone()],
            connected_nodes: vec![1, 2, 3],
            ..NodeStatusResponse::default()
        });
        change(&mut group.members[2], &mut reports[2]);
        merge(&mut group, &reports.each_ref());
        group
    }

    #[test]
    fn replica_of_a_busy_group_counts_while_it_lacks_only_recent_entries() {
        let group = merged(|_, report| report.groups[0].last_log = 100);
        assert_eq!(group.members[2].lag, Some(49_900));
        assert_eq!(problems(&group, &[]).count(), 0);
    }

    #[test]
    fn replica_that_cannot_store_entries_is_unavailable() {
        for group in [
            merged(|_, report| report.groups.clear()),
            merged(|_, report| report.log_failed = true),
            merged(|_, report| report.groups[0].last_log = 99),
            merged(|member, _| member.lag = Some(49_901)),
            merged(|member, _| member.reachable = false),
        ] {
            assert!(group.members[2].unavailable, "{group:?}");
            assert_eq!(problems(&group, &[]).count(), 1, "{group:?}");
        }
    }

    #[test]
    fn replica_that_could_not_take_over_is_available_but_does_not_count() {
        for group in [
            merged(|member, _| member.transfer = Some(SnapshotTransfer::default())),
            merged(|member, _| (member.reachable, member.lag) = (false, None)),
            merged(|_, report| report.disk_full = true),
            merged(|_, report| report.stalled = vec!["c1".to_owned()]),
            merged(|_, report| report.groups[0].applied = 99),
            merged(|_, report| report.groups[0].members[2].halted = Some(HaltView::default())),
            merged(|_, report| report.connected_nodes = vec![1]),
            merged(|_, report| report.connected_nodes = vec![2]),
        ] {
            assert!(!group.members[2].unavailable, "{group:?}");
            assert_eq!(problems(&group, &[]).count(), 1, "{group:?}");
        }
    }

    #[test]
    fn transfer_to_a_learner_is_a_problem_only_while_it_fails() {
        let progressing = merged(|member, _| {
            member.voter = false;
            let transfer = member.transfer.insert(SnapshotTransfer::default());
            transfer.received_bytes = 10 << 20;
            transfer.total_bytes = 40 << 20;
        });
        assert_eq!(problems(&progressing, &[]).count(), 0);
        assert!(notes(&progressing).any(|note| note.ends_with("a snapshot (25% of 40 MiB)")));
        let failing = merged(|member, _| {
            member.voter = false;
            member.transfer.get_or_insert_default().last_error = "the disk is full".to_owned();
        });
        assert!(problems(&failing, &[]).any(|problem| problem.contains("the disk is full")));
    }
}
