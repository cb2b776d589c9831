//! Handles an operator's request to permanently replace a lost site.
//!
//! If new nodes at the same site take over, only nodes that no peer can reach are decommissioned.
//! Repeating the request changes nothing further. The `topology` crate validates it, and the
//! `reconcile` module and the `cells` crate move the voters.

use std::collections::BTreeSet;

use proto_api::v1::{ErrorReason, Refusal, ReplaceSiteRequest, ReplaceSiteResponse};
use requests::errors::{RefusalExt as _, refusal};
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
            let active = site_nodes(&before, &lost).filter(|(_, is_leaving)| !is_leaving);
            check_successor_answers(&lost, &active.map(|(id, _)| id).collect(), &reachable)?;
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

/// Asks the caller to retry if the site has a node that could take over, but none answers. A node
/// that has just joined is unreachable for a few seconds, and would be mistaken for a lost one.
fn check_successor_answers(
    site: &SiteId,
    active: &BTreeSet<NodeId>,
    reachable: &BTreeSet<NodeId>,
) -> Result<(), Refusal> {
    if active.len() < 2 || !active.is_disjoint(reachable) {
        return Ok(());
    }
    let message = format!(
        "no node of site {site} is reachable; join a new node there, or wait until it has started"
    );
    Err(refusal(ErrorReason::NodeUnreachable, message).with("site", site).retry(1_000))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacement_is_retried_until_new_node_answers() {
        let site = SiteId::new("fra").unwrap();
        let check = |active: &[u64], reachable: &[u64]| {
            let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
            check_successor_answers(&site, &nodes(active), &nodes(reachable))
        };
        let starting = check(&[1, 4], &[2, 3]).unwrap_err();
        assert_eq!(starting.reason(), ErrorReason::NodeUnreachable);
        assert!(starting.retry_after_ms > 0);
        assert!(check(&[1, 4], &[2, 3, 4]).is_ok());
        // No node has joined, so the control group refuses the request for good.
        assert!(check(&[1], &[2, 3]).is_ok());
    }
}
