//! Handles an operator's request to decommission a node.
//!
//! The response names the nodes that take over its votes. The request is idempotent, even after the
//! node has been removed. The `topology` crate validates it, and the `reconcile` and `members`
//! modules move the voters.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::control_state::CONTROL_NAME;
use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::{
    ErrorReason, Refusal, RemoveNodeRequest, RemoveNodeResponse, VoterReplacement,
};
use topology::command::DecommissionNode;
use topology::placement::{control_voters, desired_voters};
use topology::{ControlCommand, ControlState};
use types::ids::{NodeId, RequestId, StaffId};

use crate::convert;
use crate::handler::{ControlHandler, author_or_default};
use crate::handover::accept_loss;

impl ControlHandler {
    pub(crate) async fn remove_node(
        &self,
        request: &RemoveNodeRequest,
    ) -> Result<RemoveNodeResponse, Refusal> {
        let before = self.proposer.state_for_command().await?;
        let node = find_node(&before, &request.node)?;
        let successor = match request.successor.as_str() {
            "" => None,
            name => Some(find_node(&before, name)?),
        };
        let command = ControlCommand::RetireNode(DecommissionNode {
            request_id: RequestId::new(&request.request_id)
                .map_err(convert::invalid_field("request_id"))?,
            by: StaffId::new(author_or_default(&request.requested_by))
                .map_err(convert::invalid_field("requested_by"))?,
            node,
            successor,
        });
        self.submit(command).await?;
        if request.accept_data_loss {
            self.submit(ControlCommand::Txn(Arc::new(accept_loss(node)))).await?;
        }

        let after = self.proposer.state().latest();
        Ok(RemoveNodeResponse { replacements: voter_replacements(&before, &after) })
    }
}

/// Looks up a node by name. Prefers a current member and falls back to the last removed node with
/// that name, because a retry may arrive after the removal.
pub(crate) fn find_node(state: &ControlState, name: &str) -> Result<NodeId, Refusal> {
    let with_name = || {
        let nodes = state.nodes.iter();
        nodes.filter(|(_, node)| node.name.as_str() == name)
    };
    let member = with_name().find(|(_, node)| node.removed_wall_ms.is_none());
    let found = member.or_else(|| with_name().next_back()).map(|(id, _)| *id);
    found.ok_or_else(|| {
        let message =
            format!("node {name} does not exist; run `antiphon status` to list the nodes");
        refusal(ErrorReason::NodeNotFound, message).with("node", name)
    })
}

/// Lists the nodes that will become voters in each Raft group as a result of the control state
/// changing from `before` to `after`.
pub(crate) fn voter_replacements(
    before: &ControlState,
    after: &ControlState,
) -> Vec<VoterReplacement> {
    let of_control = control_voters(after).difference(&control_voters(before)).copied().collect();
    let mut votes = vec![(CONTROL_NAME, of_control)];
    for (id, cell) in &after.cells {
        let members: BTreeSet<NodeId> = cell.voters().collect();
        let wanted = desired_voters(after, *id);
        votes.push((&cell.name, wanted.difference(&members).copied().collect()));
    }
    let to_replacements = |(group, nodes): (&str, Vec<NodeId>)| {
        let nodes = nodes.into_iter().filter_map(|id| after.nodes.get(&id));
        let passed = nodes
            .map(|node| VoterReplacement { group: group.to_owned(), node: node.name.to_string() });
        passed.collect::<Vec<_>>()
    };
    votes.into_iter().flat_map(to_replacements).collect()
}
