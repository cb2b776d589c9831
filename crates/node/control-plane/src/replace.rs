//! Handles an operator's request to permanently replace a lost site.
//!
//! If new nodes at the same site take over, only nodes that no peer can reach are decommissioned.
//! Repeating the request changes nothing further. The `topology` crate validates it, and the
//! `reconcile` module and the `cells` crate move the voters.

use std::collections::BTreeSet;

use proto_api::v1::{Refusal, ReplaceSiteRequest, ReplaceSiteResponse};
use topology::command::ReplaceSite;
use topology::{ControlCommand, ControlState};
use types::ids::{NodeId, RequestId, SiteId, StaffId};

use super::convert;
use super::drain_requests::site;
use super::handler::{ControlHandler, author_or_default};
use super::remove::voter_replacements;

impl ControlHandler {
    pub(super) async fn replace_site(
        &self,
        request: &ReplaceSiteRequest,
    ) -> Result<ReplaceSiteResponse, Refusal> {
        self.read_barrier().await?;
        let before = self.proposer.state().latest();
        let lost = site(&before, &request.site)?;
        let successor = match request.successor.as_str() {
            "" => lost.clone(),
            name => site(&before, name)?,
        };
        let mut nodes: BTreeSet<NodeId> = site_nodes(&before, &lost).map(|(id, _)| id).collect();
        if successor == lost {
            let reachable = self.cells.reachable_nodes().await;
            nodes.retain(|node| !reachable.contains(node));
        }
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
