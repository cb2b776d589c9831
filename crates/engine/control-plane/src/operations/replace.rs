//! Handles an operator's request to permanently replace a lost site.
//!
//! If new nodes at the same site take over, only nodes that no peer can reach are decommissioned.
//! Repeating the request changes nothing further. The `topology` crate validates it, and the
//! `reconcile` module and `cluster::cells` move the voters.

use std::collections::BTreeSet;
use std::time::Duration;

use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::{ErrorReason, Refusal, ReplaceSiteRequest, ReplaceSiteResponse};
use topology::command::ReplaceSite;
use topology::{ControlCommand, ControlState};
use types::ids::{NodeId, RequestId, SiteId, StaffId};

use super::drain::site;
use super::remove::voter_replacements;
use crate::convert;
use crate::handler::{ControlHandler, author_or_default};

/// How long a node that has never answered counts as starting, and not as lost.
const START_GRACE: Duration = Duration::from_secs(60);

impl ControlHandler {
    pub(crate) async fn replace_site(
        &self,
        request: &ReplaceSiteRequest,
    ) -> Result<ReplaceSiteResponse, Refusal> {
        let before = self.proposer.state_for_command().await?;
        let lost = site(&before, &request.site)?;
        let successor = match request.successor.as_str() {
            "" => lost.clone(),
            name => site(&before, name)?,
        };
        let nodes = if successor == lost {
            self.lost_nodes(&before, &lost).await?
        } else {
            site_nodes(&before, &lost).map(|(id, _)| id).collect()
        };
        self.submit(ControlCommand::ReplaceSite(ReplaceSite {
            request_id: RequestId::new(&request.request_id)
                .map_err(convert::invalid_field("request_id"))?,
            by: StaffId::new(author_or_default(&request.requested_by))
                .map_err(convert::invalid_field("requested_by"))?,
            site: lost.clone(),
            nodes,
            successor,
        }))
        .await?;
        let after = self.proposer.state().latest();
        let leaving = site_nodes(&after, &lost).filter(|(_, is_leaving)| *is_leaving);
        let moved = before.cells.iter().filter(|(id, cell)| {
            let now = after.cells.get(*id);
            cell.home == lost && now.is_some_and(|now| now.home != lost)
        });
        Ok(ReplaceSiteResponse {
            nodes: leaving
                .filter_map(|(id, _)| Some(after.nodes.get(&id)?.name.to_string()))
                .collect(),
            replacements: voter_replacements(&before, &after),
            cells: moved.map(|(_, cell)| cell.name.clone()).collect(),
        })
    }

    /// Returns the nodes of a site that no peer can reach. Asks the caller to retry while one of them
    /// may still be starting, because a node is unreachable for a few seconds after it has joined.
    async fn lost_nodes(
        &self,
        state: &ControlState,
        site: &SiteId,
    ) -> Result<BTreeSet<NodeId>, Refusal> {
        let mut nodes: BTreeSet<NodeId> = site_nodes(state, site).map(|(id, _)| id).collect();
        // This comes first, so that a node that connects in the meantime is in one of the two sets.
        let mut starting = nodes.clone();
        starting.retain(|node| self.forwarder.awaits_first_contact(node.0, START_GRACE));
        let reachable = self.cells.reachable_nodes().await;
        // A new node can be too busy to report its status, before any other peer has connected to it.
        nodes.retain(|node| !reachable.contains(node) && !self.forwarder.is_connected(node.0));
        let Some(node) = nodes.intersection(&starting).next() else {
            return Ok(nodes);
        };
        let name = state.node_name(*node);
        let message = format!("node {name} has not answered yet, and may still be starting");
        let refused = refusal(ErrorReason::NodeUnreachable, message);
        Err(refused.with("node", &name).with("site", site).retry(1_000))
    }
}

/// Returns the nodes of a site, each with a flag that is true if it is being decommissioned.
fn site_nodes<'p>(
    state: &'p ControlState,
    site: &'p SiteId,
) -> impl Iterator<Item = (NodeId, bool)> + 'p {
    let nodes = state.member_nodes();
    let nodes = nodes.filter(move |(_, node)| node.site == *site);
    nodes.map(|(id, node)| (id, !node.is_active()))
}
