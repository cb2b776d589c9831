//! Corrects a leader's view of its members with what each replica reports about itself.
//!
//! A leader knows only what a member acknowledged in the past. Lag and fault tolerance must reflect
//! what the member has now.

use proto_api::v1::{GroupView, NodeView};
use proto_internal::raft::v1::NodeStatusResponse;

use crate::identity_conflicts::has_refused_data;

/// The lag, in entries, above which a member does not count toward fault tolerance. By default, such
/// a member needs a snapshot before it can acknowledge a new write.
const AVAILABLE_LAG_MAX: u64 = 10_000;

/// Updates the members that run on the node that sent `report`.
pub(crate) fn merge(groups: &mut [GroupView], report: &NodeStatusResponse) {
    let Some(node) = &report.node else { return };
    for group in groups {
        let Some(member) = group.members.iter_mut().find(|it| it.node == node.node) else {
            continue;
        };
        let replica = report.groups.iter().find(|it| it.group == group.group);
        let missing = replica.map(|replica| group.committed.saturating_sub(replica.last_log));
        // An unknown lag stays unknown, because it shows that the leader has not reached the member.
        member.lag = member.lag.map(|lag| lag.max(missing.unwrap_or(0)));
        member.unavailable =
            report.log_failed || missing.is_none_or(|missing| missing > AVAILABLE_LAG_MAX);
    }
}

/// Returns one message for each voter whose node responds but that cannot help to commit writes.
/// A rolled-back node is reported separately.
pub(crate) fn problems(group: &GroupView, nodes: &[NodeView]) -> impl Iterator<Item = String> {
    let is_reported = |name: &str| nodes.iter().any(|it| it.node == name && has_refused_data(it));
    let unavailable = group.members.iter().filter(|it| it.voter && it.unavailable);
    let unavailable = unavailable.filter(move |member| !is_reported(&member.node));
    unavailable.map(|member| {
        format!(
            "the replica of {} on node {} is not running, far behind or unable to write, so it \
             does not count toward fault tolerance",
            group.group, member.node
        )
    })
}

#[cfg(test)]
mod tests {
    use proto_api::v1::MemberView;

    use super::*;

    /// Returns the lag and availability of a member that the leader believes to be up to date.
    fn merged(committed: u64, last_log: Option<u64>, log_failed: bool) -> (Option<u64>, bool) {
        let view = |committed, last_log| GroupView {
            group: "main".to_owned(),
            committed,
            last_log,
            members: vec![MemberView {
                node: "fra-n1".to_owned(),
                voter: true,
                lag: Some(0),
                ..MemberView::default()
            }],
            ..GroupView::default()
        };
        let report = NodeStatusResponse {
            node: Some(NodeView { node: "fra-n1".to_owned(), ..NodeView::default() }),
            groups: last_log.map(|last| view(last, last)).into_iter().collect(),
            log_failed,
            ..NodeStatusResponse::default()
        };
        let mut groups = [view(committed, committed)];
        merge(&mut groups, &report);
        let is_available = problems(&groups[0], &[]).next().is_none();
        (groups[0].members[0].lag, is_available)
    }

    #[test]
    fn lag_and_availability_come_from_the_replica() {
        assert_eq!(merged(247, Some(247), false), (Some(0), true));
        assert_eq!(merged(247, Some(57), false), (Some(190), true));
        assert_eq!(merged(20_057, Some(57), false), (Some(20_000), false));
        assert_eq!(merged(247, None, false), (Some(0), false));
        assert_eq!(merged(247, Some(247), true), (Some(0), false));
    }
}
