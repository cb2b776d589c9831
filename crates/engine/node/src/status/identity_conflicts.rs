//! Reports the nodes whose data was rolled back or that run twice.
//!
//! Such a node cannot be trusted to describe itself, so the reports come from its peers. The `raft`
//! crate detects the conflicts.

use proto_api::v1::{GetStatusResponse, GroupView, IdentityConflict, NodeView};
use proto_internal::raft::v1::{NodeStatusResponse, PeerIdentityConflict};
use raft::RollbackGuard;

/// Returns the conflicts that this node has detected, for its status report.
pub(crate) fn to_wire(guard: &RollbackGuard) -> Vec<PeerIdentityConflict> {
    let convert = |(node, conflict)| {
        let conflict = match conflict {
            raft::IdentityConflict::RolledBack => IdentityConflict::RolledBack,
            raft::IdentityConflict::DuplicateProcess => IdentityConflict::DuplicateProcess,
            raft::IdentityConflict::Diverged => IdentityConflict::Diverged,
        };
        PeerIdentityConflict { node, conflict: conflict.into() }
    };
    guard.peer_conflicts().into_iter().map(convert).collect()
}

/// Marks the nodes that one node's `report` names. A conflict of the data takes precedence.
pub(crate) fn merge(nodes: &mut [NodeView], report: &NodeStatusResponse) {
    for reported in &report.identity_conflicts {
        let node = nodes.iter_mut().find(|node| node.node_id == reported.node);
        if let Some(node) = node.filter(|node| !has_refused_data(node)) {
            node.identity_conflict = reported.conflict;
        }
    }
}

/// Returns true if a peer reports that the node's data was rolled back or has diverged.
pub(crate) fn has_refused_data(node: &NodeView) -> bool {
    is_rolled_back(node) || has_diverged(node)
}

fn is_rolled_back(node: &NodeView) -> bool {
    node.identity_conflict() == IdentityConflict::RolledBack
}

fn has_diverged(node: &NodeView) -> bool {
    node.identity_conflict() == IdentityConflict::Diverged
}

/// Returns one message for each conflict, preceded by one for the groups that may have lost data.
pub(crate) fn problems(status: &GetStatusResponse) -> Vec<String> {
    let lost = groups_with_rolled_back_majority(status);
    let data_loss = (!lost.is_empty()).then(|| {
        format!(
            "DATA LOSS: a majority of the voters of {} were rolled back; acknowledged writes that \
             only those voters held are lost",
            lost.join(", ")
        )
    });
    let each = status.nodes.iter().filter_map(|node| {
        let name = &node.node;
        match node.identity_conflict() {
            IdentityConflict::Unspecified => None,
            IdentityConflict::RolledBack => Some(format!(
                "node {name} was rolled back: its data lacks writes that it had acknowledged, so \
                 it does not vote"
            )),
            IdentityConflict::Diverged => Some(format!(
                "DATA LOSS: node {name} has acknowledged writes that the other nodes lack; it has \
                 stopped to keep them"
            )),
            IdentityConflict::DuplicateProcess => Some(format!(
                "node {name} was started a second time, from a copy of its data directory; the \
                 cluster refuses one of the two processes"
            )),
        }
    });
    data_loss.into_iter().chain(each).collect()
}

/// Returns the commands that repair a rollback. Rebuilding a node needs a quorum.
pub(crate) fn next_steps(status: &GetStatusResponse) -> Vec<String> {
    if status.nodes.iter().any(has_diverged) || !groups_with_rolled_back_majority(status).is_empty()
    {
        let recover = "antiphon recover --config FILE    stop all nodes, compare what each one has, and \
                       rebuild the cluster from one of them";
        return vec![recover.to_owned()];
    }
    let rebuild = |node: &NodeView| {
        format!(
            "antiphon serve --config FILE --set node.replace_damaged=true    run on {} to rebuild it from its peers",
            node.node
        )
    };
    let rolled_back = status.nodes.iter().filter(|node| is_rolled_back(node));
    rolled_back.map(rebuild).collect()
}

fn groups_with_rolled_back_majority(status: &GetStatusResponse) -> Vec<&str> {
    let is_affected = |name: &str| {
        let mut nodes = status.nodes.iter();
        nodes.any(|node| node.node == name && is_rolled_back(node))
    };
    let has_majority = |group: &&GroupView| {
        let voters = group.members.iter().filter(|member| member.voter);
        let affected = voters.clone().filter(|voter| is_affected(&voter.node));
        2 * affected.count() > voters.count()
    };
    let groups = status.groups.iter().filter(has_majority);
    groups.map(|group| group.group.as_str()).collect()
}
