//! Decommissioning: permanently takes a node out of service and moves its votes to other nodes.
//!
//! Invariant: no group ends up with voters at fewer sites, or at a site that its residency forbids.
//! `placement` chooses the replacement voters, and `decide` handles the final removal.

use super::command::RetireNode;
use super::decide::{Decided, Request, living_node};
use super::placement::{
    VOTING_SITES_MIN, cells_of_node, control_voters, may_follow, wanted_members,
};
use super::reply::{ControlDone, ControlEvent, ControlRefusal, RequestPlace};
use super::requests::Fingerprint;
use super::residency::check_sites;
use super::state::{Cell, ControlParts, Leaving};
use crate::ids::{CellId, NodeId};

pub(super) fn decide(parts: &ControlParts, retire: &RetireNode) -> Decided {
    let fingerprint = Fingerprint::default()
        .number(retire.node.0)
        .number(retire.successor.map_or(0, |node| node.0))
        .finish();
    let request = Request {
        place: RequestPlace::Nodes,
        by: &retire.by,
        id: &retire.request_id,
        fingerprint,
    };
    if let Some(done) = request.earlier(parts)? {
        return Ok((done, Vec::new()));
    }
    if living_node(parts, retire.node)?.leaving.is_some() {
        return Ok(request.answered(parts, ControlDone::Nothing, None));
    }
    let leaving = Leaving {
        wall_ms: parts.wall_ms,
        by: retire.by.clone(),
        successor: retire.successor,
    };
    check_successor(parts, retire)?;
    check_without(parts, retire.node, &leaving)?;
    let left = ControlEvent::NodeLeaving {
        node: retire.node,
        leaving,
    };
    Ok(request.answered(parts, ControlDone::Nothing, Some(left)))
}

/// Checks that a named successor can vote wherever the node does and is not being decommissioned
/// itself. Two nodes that succeed each other would make `placement` loop forever.
fn check_successor(parts: &ControlParts, retire: &RetireNode) -> Result<(), ControlRefusal> {
    let Some(successor) = retire.successor else {
        return Ok(());
    };
    let heir = living_node(parts, successor)?;
    let there = &heir.site;
    let site = &living_node(parts, retire.node)?.site;
    let follows_in = |cell: &Cell| match cell.members.get(site) == Some(&retire.node) {
        true => may_follow(parts, &cell.members, site, successor),
        // A secondary vote must stay at its site.
        false => there == site && !cell.has_vote(successor),
    };
    let mut cells = cells_of_node(parts, retire.node).filter_map(|id| parts.cells.get(&id));
    let follows = heir.stays() && cells.all(follows_in);
    for id in cells_of_node(parts, retire.node) {
        check_sites(parts, id, [there])?;
    }
    match follows && successor != retire.node {
        true => Ok(()),
        false => Err(ControlRefusal::NotASuccessor {
            node: retire.node,
            successor,
        }),
    }
}

/// Checks that every group still has voters at enough sites without the node.
pub(super) fn check_without(
    parts: &ControlParts,
    node: NodeId,
    leaving: &Leaving,
) -> Result<(), ControlRefusal> {
    let mut after = parts.clone();
    if let Some(found) = after.nodes.get_mut(&node) {
        found.leaving = Some(leaving.clone());
    }
    // The oldest node is the only voter until there are three sites.
    let oldest = parts.living_nodes().map(|(id, _)| id).next();
    let keeps = match control_voters(parts).len() {
        ..VOTING_SITES_MIN => Some(node) != oldest,
        _ => control_voters(&after).len() >= VOTING_SITES_MIN,
    };
    let lacks = |(id, _): &(&CellId, &Cell)| {
        let mut members = wanted_members(&after, **id).into_values();
        members.any(|member| after.nodes.get(&member).is_none_or(|found| !found.stays()))
    };
    if !keeps {
        let group = "control".to_owned();
        return Err(ControlRefusal::NoSuccessor { node, group });
    }
    let Some((id, cell)) = after.cells.iter().find(lacks) else {
        return Ok(());
    };
    let (group, residency) = (cell.name.clone(), parts.residency_of(*id));
    Err(match residency.is_anywhere() {
        true => ControlRefusal::NoSuccessor { node, group },
        false => ControlRefusal::NoSuccessorWithin {
            node,
            cell: group,
            residency,
        },
    })
}
