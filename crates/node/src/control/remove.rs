//! Handles an operator's request to decommission a node.
//!
//! The response names the nodes that take over its votes. The request is idempotent, even after the
//! node has been removed. The `topology` crate validates it, and the `reconcile` and `members`
//! modules move the voters.

use std::collections::BTreeSet;

use api::errors::RefusalWith as _;
use domain::control::command::RetireNode;
use domain::control::placement::{control_voters, wanted_voters};
use domain::control::{ControlCommand, ControlParts};
use domain::ids::{NodeId, RequestId, StaffId};
use pb::api::v1::{ErrorReason, Refusal, RemoveNodeRequest, RemoveNodeResponse, VotePassedOn};

use super::owner::{ControlOwner, staff};
use super::{CONTROL_NAME, convert};
use crate::refuse::refusal;

impl ControlOwner {
    pub(super) async fn remove_node(
        &self,
        request: &RemoveNodeRequest,
    ) -> Result<RemoveNodeResponse, Refusal> {
        self.barrier().await?;
        let before = self.proposer.state().latest();
        let node = named(&before, &request.node)?;
        let successor = match request.successor.as_str() {
            "" => None,
            name => Some(named(&before, name)?),
        };
        let command = ControlCommand::RetireNode(RetireNode {
            request_id: RequestId::new(&request.request_id).map_err(convert::bad("request_id"))?,
            by: StaffId::new(staff(&request.staff)).map_err(convert::bad("staff"))?,
            node,
            successor,
        });
        let done = self.proposer.propose(command).await;
        done.map_err(|error| convert::control_error(&error))?;
        let after = self.proposer.state().latest();
        Ok(RemoveNodeResponse {
            votes: passed_on(&before, &after),
        })
    }
}

/// Looks up a node by name. Prefers a current member and falls back to the last removed node with
/// that name, because a retry may arrive after the removal.
pub(super) fn named(parts: &ControlParts, name: &str) -> Result<NodeId, Refusal> {
    let of_name = || {
        let nodes = parts.nodes.iter();
        nodes.filter(|(_, node)| node.name.as_str() == name)
    };
    let living = of_name().find(|(_, node)| node.removed_wall_ms.is_none());
    let found = living.or_else(|| of_name().next_back()).map(|(id, _)| *id);
    found.ok_or_else(|| {
        let message = format!("node {name} does not exist; run `antiphon status` to list the nodes");
        refusal(ErrorReason::NodeNotFound, message, 0).with("node", name)
    })
}

/// Lists the nodes that will become voters in each group as a result of the change from `before` to
/// `after`.
pub(super) fn passed_on(before: &ControlParts, after: &ControlParts) -> Vec<VotePassedOn> {
    let voters = |parts| control_voters(parts).into_values().collect::<BTreeSet<_>>();
    let of_control = voters(after).difference(&voters(before)).copied().collect();
    let mut votes = vec![(CONTROL_NAME, of_control)];
    for (id, cell) in &after.cells {
        let members: BTreeSet<NodeId> = cell.voters().collect();
        let wanted = wanted_voters(after, *id);
        votes.push((&cell.name, wanted.difference(&members).copied().collect()));
    }
    let to_replacements = |(group, nodes): (&str, Vec<NodeId>)| {
        let nodes = nodes.into_iter().filter_map(|id| after.nodes.get(&id));
        let passed = nodes.map(|node| VotePassedOn {
            group: group.to_owned(),
            node: node.name.to_string(),
        });
        passed.collect::<Vec<_>>()
    };
    votes.into_iter().flat_map(to_replacements).collect()
}
