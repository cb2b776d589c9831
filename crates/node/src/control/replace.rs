//! Handles an operator's request to permanently replace a lost site.
//!
//! If new nodes at the same site take over, only nodes that no peer can reach are decommissioned.
//! Repeating the request changes nothing further. The `topology` crate validates it, and the
//! `reconcile` and `members` modules move the voters.

use std::collections::BTreeSet;

use domain::control::command::ReplaceSite;
use domain::control::{ControlCommand, ControlParts};
use domain::ids::{NodeId, RequestId, SiteId, StaffId};
use pb::api::v1::{Refusal, ReplaceSiteRequest, ReplaceSiteResponse};

use super::convert;
use super::order::site;
use super::owner::{ControlOwner, staff};
use super::remove::passed_on;

impl ControlOwner {
    pub(super) async fn replace_site(
        &self,
        request: &ReplaceSiteRequest,
    ) -> Result<ReplaceSiteResponse, Refusal> {
        self.barrier().await?;
        let before = self.proposer.state().latest();
        let lost = site(&before, &request.site)?;
        let successor = match request.successor.as_str() {
            "" => lost.clone(),
            name => site(&before, name)?,
        };
        let mut nodes: BTreeSet<NodeId> = nodes_of(&before, &lost).map(|(id, _)| id).collect();
        if successor == lost {
            let heard = self.cells.heard().await;
            nodes.retain(|node| !heard.contains(node));
        }
        self.order(ControlCommand::ReplaceSite(ReplaceSite {
            request_id: RequestId::new(&request.request_id).map_err(convert::bad("request_id"))?,
            by: StaffId::new(staff(&request.staff)).map_err(convert::bad("staff"))?,
            site: lost.clone(),
            nodes,
            successor,
        }))
        .await?;
        let after = self.proposer.state().latest();
        let leaving = nodes_of(&after, &lost).filter(|(_, leaves)| *leaves);
        let moved = before.cells.iter().filter(|(id, cell)| {
            let now = after.cells.get(*id);
            cell.home == lost && now.is_some_and(|now| now.home != lost)
        });
        Ok(ReplaceSiteResponse {
            nodes: leaving
                .filter_map(|(id, _)| Some(after.nodes.get(&id)?.name.to_string()))
                .collect(),
            votes: passed_on(&before, &after),
            cells: moved.map(|(_, cell)| cell.name.clone()).collect(),
        })
    }
}

/// Returns the nodes of a site, each with a flag that is true if it is being decommissioned.
fn nodes_of<'p>(
    parts: &'p ControlParts,
    site: &'p SiteId,
) -> impl Iterator<Item = (NodeId, bool)> + 'p {
    let nodes = parts.living_nodes();
    let nodes = nodes.filter(move |(_, node)| node.site == *site);
    nodes.map(|(id, node)| (id, !node.stays()))
}
