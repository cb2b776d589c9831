//! Voter placement: computes which nodes should vote in the control group and in each cell.
//!
//! Placement is deterministic, and it lets a group keep its quorum when any one site is lost. The
//! `control-plane` and `raft` crates perform the membership changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::command::PlaceCell;
use super::distance::is_much_shorter;
use super::sites::SiteState;
use super::state::{Cell, ControlParts, Node};
use crate::ids::{CellId, NodeId, SiteId};
use crate::plan::Residency;

/// Minimum number of voter sites that a group needs to survive the loss of one site.
pub const VOTING_SITES_MIN: usize = 3;
/// The number of sites that get a secondary voter in a three-site cell. Each of them can then lose
/// a node, and no site has a majority of the five votes.
const DEPUTIES: usize = 2;
/// Maximum number of voters in the control group. A third and a fifth site improve fault tolerance;
/// more would only add overhead.
pub const CONTROL_VOTERS_MAX: usize = 5;

/// Returns the desired voters of the control group, at most one per site.
///
/// A site's voter is its oldest active node, or the named successor of a decommissioned voter.
/// While that node is absent, another node of the site substitutes, since every node replicates
/// this log.
///
/// The number of sites is odd. The oldest sites are preferred, and sites that should not vote come
/// last. As an exception, two sites give two voters, because with a single voter the loss of its
/// site would lose everything.
pub fn control_voters(parts: &ControlParts) -> BTreeMap<SiteId, NodeId> {
    let mut oldest: Vec<(bool, NodeId, &SiteId)> = oldest_of_each_site(parts)
        .into_iter()
        .map(|(site, node)| (!parts.is_to_vote(site), node, site))
        .collect();
    oldest.sort();
    let keep = match oldest.len() {
        0..=3 => oldest.len(),
        4 => 3,
        _ => CONTROL_VOTERS_MAX,
    };
    oldest
        .into_iter()
        .take(keep)
        .map(|(_, node, site)| {
            let voter = heir(parts, site).unwrap_or(node);
            (site.clone(), stand_in(parts, site, voter).unwrap_or(voter))
        })
        .collect()
}

/// Returns the substitute for an absent node: the oldest available node of its site. Returns `None`
/// if the node is not absent.
fn stand_in(parts: &ControlParts, site: &SiteId, absent: NodeId) -> Option<NodeId> {
    parts.nodes.get(&absent).filter(|node| node.absent)?;
    let mut nodes = parts.living_nodes();
    let found = nodes.find(|(_, node)| node.site == *site && node.is_there());
    found.map(|(id, _)| id)
}

/// Returns the node that holds a site's control group vote, following the chain of named
/// successors. A named successor keeps the vote after its predecessor is removed, because an older
/// node of the site may have failed as well.
fn heir(parts: &ControlParts, site: &SiteId) -> Option<NodeId> {
    let of_site = |id: &NodeId| parts.nodes.get(id).filter(|node| node.site == *site);
    let follow = |first: &NodeId| {
        // A successor must be active when it is named, so the chain has no cycles.
        let mut at = *first;
        loop {
            let node = of_site(&at)?;
            if node.stays() {
                return Some(at);
            }
            at = node.leaving.as_ref()?.successor?;
        }
    };
    parts.nodes.keys().find_map(follow)
}

/// Returns each site's candidate for a new cell: its oldest active node, preferring one that is not
/// absent.
pub fn cell_members(parts: &ControlParts) -> BTreeMap<SiteId, NodeId> {
    let oldest = oldest_of_each_site(parts).into_iter();
    let members = oldest.map(|(site, node)| {
        let member = stand_in(parts, site, node).unwrap_or(node);
        (site.clone(), member)
    });
    members.collect()
}

/// Returns the candidate node of each site that `residency` allows.
fn allowed(parts: &ControlParts, residency: &Residency) -> BTreeMap<SiteId, NodeId> {
    let mut there = cell_members(parts);
    there.retain(|site, _| residency.allows(site));
    there
}

/// Returns the voters for a new cell of `home`: one at `home` and one at each of the two nearest
/// sites.
///
/// A cell needs all of its voters to start. Once any cell is running, this therefore returns `None`
/// unless there are three sites, including `home`, whose nodes are all reachable.
pub fn new_cell_members(parts: &ControlParts, home: &SiteId) -> Option<BTreeMap<SiteId, NodeId>> {
    let forms = parts.cells.values().all(|cell| !cell.running);
    let is_whole = |site: &SiteId| {
        let mut known = parts.sites.get(site).into_iter();
        known.any(|known| known.state == SiteState::Up) && parts.is_to_vote(site)
    };
    let mut there = allowed(parts, &parts.residency_at(home));
    there.retain(|site, _| forms || is_whole(site));
    let members = near(parts, &there, home);
    (members.len() == VOTING_SITES_MIN && members.contains_key(home)).then_some(members)
}

/// Returns the member that initializes a new cell's Raft membership: the one at the home site, or
/// another if that one fails first. All members would write the same membership, so it is safe if
/// two do.
pub fn first_member(parts: &ControlParts, cell: &Cell) -> Option<NodeId> {
    let home = cell.members.get(&cell.home).into_iter();
    let mut members = home.chain(cell.members.values()).copied();
    members.find(|id| {
        let node = parts.nodes.get(id);
        node.is_some_and(Node::is_there) && !parts.is_down_at(*id)
    })
}

/// Returns `home` and the two nearest sites in `all`. Without measured RTTs, the sites that follow
/// `home` in ID order count as nearest, which spreads cells evenly across sites.
fn near(
    parts: &ControlParts,
    all: &BTreeMap<SiteId, NodeId>,
    home: &SiteId,
) -> BTreeMap<SiteId, NodeId> {
    let behind = all.range::<SiteId, _>((Bound::Excluded(home), Bound::Unbounded));
    let before = all.range::<SiteId, _>((Bound::Unbounded, Bound::Excluded(home)));
    let mut others: Vec<_> = behind.chain(before).collect();
    others.sort_by_key(|(site, _)| parts.away_ms(home, site).unwrap_or(u32::MAX));
    let own = all.get_key_value(home).into_iter();
    let near = own.chain(others).take(VOTING_SITES_MIN);
    near.map(|(site, node)| (site.clone(), *node)).collect()
}

/// Returns true if the node should host a replica of the cell, because it is a voter or is to
/// become one.
pub fn takes_part(parts: &ControlParts, id: CellId, node: NodeId) -> bool {
    let Some(cell) = parts.cells.get(&id) else {
        return false;
    };
    cell.has_vote(node) || (cell.running && wanted_voters(parts, id).contains(&node))
}

/// Returns all desired voters of a cell.
pub fn wanted_voters(parts: &ControlParts, id: CellId) -> BTreeSet<NodeId> {
    wanted_place(parts, id).voters().collect()
}

/// Returns the desired placement of a cell: its primary voters, plus a secondary voter at two of
/// three sites.
pub fn wanted_place(parts: &ControlParts, id: CellId) -> PlaceCell {
    let members = wanted_members(parts, id);
    let deputies = match parts.cells.get(&id) {
        Some(cell) => wanted_deputies(parts, cell, &members),
        None => BTreeMap::new(),
    };
    PlaceCell {
        cell: id,
        members,
        deputies,
    }
}

/// Returns the desired secondary voters of a three-site cell. Among the sites with a second node,
/// the home site and the site nearest to it are preferred.
///
/// There are two secondary voters or none, because a fourth vote adds no fault tolerance. An absent
/// node is never a secondary voter: with one of five voters dead, losing the other two-voter site
/// would stop the cell, whereas a three-voter cell would continue.
fn wanted_deputies(
    parts: &ControlParts,
    cell: &Cell,
    members: &BTreeMap<SiteId, NodeId>,
) -> BTreeMap<SiteId, NodeId> {
    if members.len() != VOTING_SITES_MIN {
        return BTreeMap::new();
    }
    let found = members.iter().filter_map(|(site, member)| {
        let deputy = deputy_at(parts, cell, (site, *member))?;
        Some((site.clone(), deputy))
    });
    let mut deputies: BTreeMap<SiteId, NodeId> = found.collect();
    if deputies.len() > DEPUTIES
        && let Some(site) = without_deputy(parts, cell, &deputies)
    {
        deputies.remove(&site);
    }
    match deputies.len() {
        DEPUTIES => deputies,
        _ => BTreeMap::new(),
    }
}

/// Returns a site's secondary voter: the current one, its named successor, or else the site's
/// oldest available node.
///
/// A site gains a secondary voter only while all of its nodes are reachable or known to be absent.
/// Otherwise the membership change could wait for a dead node.
fn deputy_at(
    parts: &ControlParts,
    cell: &Cell,
    (site, member): (&SiteId, NodeId),
) -> Option<NodeId> {
    if !parts.is_to_vote(site) {
        return None;
    }
    let fits = |id: &NodeId| {
        let node = parts.nodes.get(id);
        *id != member && node.is_some_and(|node| node.is_there() && node.site == *site)
    };
    let present = cell.deputies.get(site).copied();
    let leaving = present.and_then(|id| parts.nodes.get(&id)?.leaving.as_ref());
    let named = leaving.and_then(|leaving| leaving.successor);
    let is_heard = || {
        let state = parts.sites.get(site).map(|known| known.state);
        let mut nodes = parts.living_nodes();
        state == Some(SiteState::Up)
            || (state == Some(SiteState::Degraded)
                && nodes.any(|(_, node)| node.site == *site && node.absent))
    };
    let mut follow = present.into_iter().chain(named);
    follow.find(fits).or_else(|| {
        let mut all = parts.living_nodes().map(|(id, _)| id);
        all.find(fits).filter(|_| present.is_some() || is_heard())
    })
}

/// Returns which of three sites gets no secondary voter: the one farthest from the home site. The
/// current choice is kept unless that site is much closer, because moving a vote copies a whole
/// replica.
fn without_deputy(
    parts: &ControlParts,
    cell: &Cell,
    sites: &BTreeMap<SiteId, NodeId>,
) -> Option<SiteId> {
    let away = |site: &SiteId| parts.away_ms(&cell.home, site).unwrap_or(u32::MAX);
    let others = || sites.keys().filter(|site| **site != cell.home);
    let farthest = others().max_by_key(|site| away(site))?;
    let has_one = |site: &&SiteId| !cell.deputies.contains_key(*site);
    let present = others().find(has_one).filter(|_| !cell.deputies.is_empty());
    let stays = present.filter(|site| !is_much_shorter(away(site), away(farthest)));
    Some(stays.unwrap_or(farthest).clone())
}

/// Returns the desired primary voters of a cell.
///
/// It starts from the current voters, or from the sites in the layout, and replaces voters that
/// need a successor. A home site that may vote again regains its vote. If nothing else changes and
/// the layout does not list the cell, the farthest voter is replaced by one at a much closer site.
/// No vote is placed at a site that the residency of the cell's customers forbids.
pub fn wanted_members(parts: &ControlParts, id: CellId) -> BTreeMap<SiteId, NodeId> {
    let Some(cell) = parts.cells.get(&id) else {
        return BTreeMap::new();
    };
    let residency = parts.residency_of(id);
    let arranged = match parts.layouts.votes().get(&id) {
        Some(sites) => members_at(parts, cell, (sites, &residency)),
        None => cell.members.clone(),
    };
    let mut wanted = arranged.clone();
    for (site, member) in &arranged {
        let next = follower(parts, cell, (&wanted, &residency), (site, *member));
        if let Some((next, node)) = next.and_then(|id| Some((id, parts.nodes.get(&id)?))) {
            wanted.remove(site);
            wanted.insert(node.site.clone(), next);
        }
    }
    match wanted.len() {
        ..VOTING_SITES_MIN => complete(parts, (&cell.home, &residency), &mut wanted),
        _ => bring_home(parts, (&cell.home, &residency), &mut wanted),
    }
    if wanted == cell.members && !parts.layouts.votes().contains_key(&id) {
        come_near(parts, (&cell.home, &residency), &mut wanted);
    }
    wanted
}

/// Returns the node that should take over a member's vote, or `None` if the member keeps it or has
/// no replacement.
///
/// - A decommissioning member is replaced by its named successor, then by another node of its site,
///   then by a node at a site without a voter. Absent nodes come last even if named, because the
///   change would wait indefinitely for a dead node.
/// - An absent member is replaced by an available node of its site, preferably the secondary voter,
///   which already has the data.
/// - A member at a site that should not vote is replaced by a node at another healthy site.
fn follower(
    parts: &ControlParts,
    cell: &Cell,
    (wanted, residency): (&BTreeMap<SiteId, NodeId>, &Residency),
    (site, member): (&SiteId, NodeId),
) -> Option<NodeId> {
    let known = parts.nodes.get(&member);
    let leaving = known.and_then(|node| node.leaving.as_ref());
    let is_absent = known.is_some_and(|node| node.absent);
    if leaving.is_none() && parts.is_to_vote(site) && !is_absent {
        return None;
    }
    let follows = |node: &NodeId| {
        let known = parts.nodes.get(node);
        known.is_some_and(|known| residency.allows(&known.site))
            && may_follow(parts, wanted, site, *node)
    };
    let is_there = |node: &NodeId| parts.nodes.get(node).is_some_and(Node::is_there);
    let all = || parts.living_nodes();
    let named = leaving
        .and_then(|leaving| leaving.successor)
        .filter(follows);
    let of_site = || {
        let near = all().filter(|(_, node)| node.site == *site);
        let near = near.map(|(id, _)| id).filter(follows);
        near.min_by_key(|id| (!is_there(id), !cell.has_vote(*id)))
    };
    let elsewhere = || {
        // A node that already substitutes keeps the vote, and has the same grace period as any
        // other voter if it fails.
        let present = cell.members.iter().filter(|(at, _)| parts.is_to_vote(at));
        let mut present = present.filter(|(at, _)| *at != site).map(|(_, id)| *id);
        let well = all().filter(|(_, node)| node.site != *site && is_well(parts, &node.site));
        let well = well.filter(|(id, _)| follows(id));
        let away = |site| parts.away_ms(&cell.home, site).unwrap_or(u32::MAX);
        let nearest = || well.min_by_key(|(id, node)| (!is_there(id), away(&node.site)));
        present
            .find(follows)
            .or_else(|| nearest().map(|(id, _)| id))
    };
    match leaving {
        Some(_) => named
            .filter(is_there)
            .or_else(|| of_site().filter(is_there))
            .or_else(|| elsewhere().filter(is_there))
            .or(named)
            .or_else(of_site)
            .or_else(elsewhere),
        // The nodes of a down site are declared absent one by one. Do not move the vote from one to
        // the next in the meantime.
        None if parts.is_to_vote(site) => {
            of_site().filter(|node| is_there(node) && !parts.is_down_at(*node))
        }
        None => elsewhere(),
    }
}

/// Returns one voter for each of `sites`, keeping the current voter where there is one. While a
/// site has no node, a current voter at another site substitutes for it.
fn members_at(
    parts: &ControlParts,
    cell: &Cell,
    (sites, residency): (&BTreeSet<SiteId>, &Residency),
) -> BTreeMap<SiteId, NodeId> {
    let oldest = allowed(parts, residency);
    let at = |site: &SiteId| {
        let node = cell.members.get(site).or_else(|| oldest.get(site))?;
        Some((site.clone(), *node))
    };
    let mut members: BTreeMap<SiteId, NodeId> = sites.iter().filter_map(at).collect();
    let mut others = cell
        .members
        .iter()
        .filter(|(site, _)| !sites.contains(*site));
    while members.len() < sites.len()
        && let Some((site, node)) = others.next()
    {
        members.insert(site.clone(), *node);
    }
    members
}

/// Grows a cell with a single voter to three voters once there are enough sites. It never stops at
/// two, because losing either site would then lose the quorum.
fn complete(
    parts: &ControlParts,
    (home, residency): (&SiteId, &Residency),
    members: &mut BTreeMap<SiteId, NodeId>,
) {
    let all = allowed(parts, residency);
    let others = near(parts, &all, home).into_iter().chain(all);
    let others: BTreeMap<SiteId, NodeId> = others
        .filter(|(site, _)| !members.contains_key(site) && is_well(parts, site))
        .take(VOTING_SITES_MIN - members.len())
        .collect();
    if others.len() + members.len() >= VOTING_SITES_MIN {
        members.extend(others);
    }
}

/// Gives a vote to a healthy home site that has none, taking it from a site that is not among the
/// nearest.
fn bring_home(
    parts: &ControlParts,
    (home, residency): (&SiteId, &Residency),
    members: &mut BTreeMap<SiteId, NodeId>,
) {
    if members.contains_key(home) || !is_well(parts, home) {
        return;
    }
    let near = near(parts, &allowed(parts, residency), home);
    let Some(node) = near.get(home) else {
        return;
    };
    let stranger = members.keys().rev().find(|site| !near.contains_key(*site));
    let last = || members.keys().next_back();
    if let Some(gives) = stranger.or_else(last).cloned() {
        members.remove(&gives);
        members.insert(home.clone(), *node);
    }
}

/// Moves the vote of the site farthest from the home site to a much closer site, if there is one.
fn come_near(
    parts: &ControlParts,
    (home, residency): (&SiteId, &Residency),
    members: &mut BTreeMap<SiteId, NodeId>,
) {
    let away = |site: &SiteId| Some((parts.away_ms(home, site)?, site.clone()));
    let farthest = members.keys().filter(|site| *site != home).filter_map(away);
    let all = allowed(parts, residency);
    let others = all
        .keys()
        .filter(|site| !members.contains_key(*site) && is_well(parts, site));
    let nearest = others.filter_map(away).min();
    let (Some((far_ms, gives)), Some((near_ms, takes))) = (farthest.max(), nearest) else {
        return;
    };
    if let Some(node) = all.get(&takes).filter(|_| is_much_shorter(near_ms, far_ms)) {
        members.remove(&gives);
        members.insert(takes, *node);
    }
}

/// Returns true if the site is not down and may have voters.
fn is_well(parts: &ControlParts, id: &SiteId) -> bool {
    let known = parts.sites.get(id);
    known.is_some_and(|site| site.state <= SiteState::Degraded) && parts.is_to_vote(id)
}

/// Returns true if `node` can replace the voter at `site`: it is active, is not a primary voter
/// yet, and would not give its site a second primary voter.
pub(super) fn may_follow(
    parts: &ControlParts,
    members: &BTreeMap<SiteId, NodeId>,
    site: &SiteId,
    node: NodeId,
) -> bool {
    let votes = members.values().any(|member| *member == node);
    parts.nodes.get(&node).is_some_and(|found| {
        found.stays() && !votes && (found.site == *site || !members.contains_key(&found.site))
    })
}

/// Returns the cells in which the node is a voter.
pub fn cells_of_node(parts: &ControlParts, node: NodeId) -> impl Iterator<Item = CellId> + '_ {
    let cells = parts.cells.iter();
    let cells = cells.filter(move |(_, cell)| cell.has_vote(node));
    cells.map(|(id, _)| *id)
}

fn oldest_of_each_site(parts: &ControlParts) -> BTreeMap<&SiteId, NodeId> {
    let mut oldest = BTreeMap::new();
    for (id, node) in parts.living_nodes().filter(|(_, node)| node.stays()) {
        oldest.entry(&node.site).or_insert(id);
    }
    oldest
}
