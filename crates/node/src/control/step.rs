//! What the control group's leader has to do next so that the cluster is as it should be.
//! Promise: decided from state and members alone; done twice it harms nobody; one thing at a time.
//! Not here: doing it (`reconcile`), where voters stand (`domain::control::placement`).

use std::collections::{BTreeMap, BTreeSet};

use domain::control::ControlParts;
use domain::control::command::PlaceCell;
use domain::control::placement::{
    VOTING_SITES_MIN, cell_members, cells_of_node, control_voters, new_cell_members, wanted_place,
};
use domain::ids::{AgentId, CellId, LogIndex, NodeId, SiteId};

/// The name of the only cell, where all sites share one.
const ONLY_CELL: &str = "main";

/// What the leader sees of its group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Seen {
    /// Voters of the control group.
    pub(crate) voters: BTreeSet<u64>,
    /// Their last change is half done.
    pub(crate) is_joint: bool,
    /// Its learners.
    pub(crate) learners: BTreeSet<u64>,
    /// Nodes that were tried in vain a moment ago: others come first.
    pub(crate) resting: BTreeSet<u64>,
    /// Learners that have not answered of late or are far behind: they get no vote.
    pub(crate) silent: BTreeSet<u64>,
    /// Whether this node founded the cluster and has not yet brought its first plan in.
    pub(crate) founding: bool,
    /// Cells whose members have all been heard by their leader.
    pub(crate) complete: BTreeSet<CellId>,
    /// Who votes in the cells whose members are to change.
    pub(crate) cell_voters: BTreeMap<CellId, BTreeSet<u64>>,
    /// Agents whom the cell that they belonged to has let go, with the seats that have ended.
    pub(crate) let_go: Vec<(AgentId, LogIndex)>,
    /// A region has moved, or was to move in vain, a moment ago.
    pub(crate) regions_rest: bool,
}

/// The next thing to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Propose `Found`.
    Found,
    /// Bring the first floor plan in.
    FirstPlan,
    /// Make a node a learner of the control group and let it catch up.
    AddLearner(NodeId),
    /// Take a removed node out of the control group.
    RemoveLearner(NodeId),
    /// Make exactly these nodes voters of the control group.
    SetVoters(BTreeSet<u64>),
    /// Create a cell.
    CreateCell(NewCell),
    /// Record that a cell has had its first election and that every member takes part.
    CellRunning(CellId),
    /// Record that a cell has other voters.
    PlaceCell(PlaceCell),
    /// Have the customers of a region begin in another cell.
    MoveRegion {
        /// The region.
        region: SiteId,
        /// The cell that has them.
        from: CellId,
        /// The region's own.
        to: CellId,
    },
    /// Record that agents belong where their sites say.
    MoveAgents(Vec<(AgentId, LogIndex)>),
    /// Take a node out that was to go and votes nowhere any more.
    RemoveNode(NodeId),
}

/// A cell that is to be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NewCell {
    /// What people call it.
    pub(crate) name: String,
    /// Where its leader is preferred.
    pub(crate) home: SiteId,
    /// One node per site.
    pub(crate) members: BTreeMap<SiteId, NodeId>,
}

/// The next action, or `None` when all is done.
pub(crate) fn next(parts: &ControlParts, seen: &Seen) -> Option<Action> {
    if parts.cluster.is_none() {
        return seen.founding.then_some(Action::Found);
    }
    if parts.plans.is_empty() && seen.founding {
        return Some(Action::FirstPlan);
    }
    learner(parts, seen)
        .or_else(|| voters(parts, seen))
        .or_else(|| cell(parts, seen))
        .or_else(|| running(parts, seen))
        .or_else(|| placed(parts, seen))
        .or_else(|| gone(parts, seen))
        .or_else(|| agents(seen))
        .or_else(|| region(parts, seen))
}

fn learner(parts: &ControlParts, seen: &Seen) -> Option<Action> {
    let member = |id: u64| seen.voters.contains(&id) || seen.learners.contains(&id);
    let missing = parts
        .living_nodes()
        .map(|(id, _)| id)
        .find(|id| !member(id.0) && !seen.resting.contains(&id.0));
    if let Some(node) = missing {
        return Some(Action::AddLearner(node));
    }
    let living = |id: u64| parts.living_nodes().any(|(node, _)| node.0 == id);
    let gone = seen
        .learners
        .iter()
        .find(|id| !living(**id) && !seen.resting.contains(*id))?;
    Some(Action::RemoveLearner(NodeId(*gone)))
}

/// One voter per site as soon as there are three sites; with fewer, the founder alone: a second
/// voter without a third would only add a way to lose the majority.
fn voters(parts: &ControlParts, seen: &Seen) -> Option<Action> {
    let wanted: BTreeSet<u64> = control_voters(parts).values().map(|node| node.0).collect();
    if wanted.len() < VOTING_SITES_MIN || (wanted == seen.voters && !seen.is_joint) {
        return None;
    }
    let ready = |id: &u64| seen.voters.contains(id) || seen.learners.contains(id);
    let waits = |id: &u64| seen.resting.contains(id) || seen.silent.contains(id);
    (!wanted.iter().any(waits) && wanted.iter().all(ready)).then_some(Action::SetVoters(wanted))
}

/// Every site gets its own cell, at first those that vote, or all share one.
fn cell(parts: &ControlParts, seen: &Seen) -> Option<Action> {
    let voters = control_voters(parts);
    let wanted: BTreeSet<u64> = voters.values().map(|node| node.0).collect();
    if voters.len() < VOTING_SITES_MIN || wanted != seen.voters {
        return None;
    }
    let (oldest, _) = voters.iter().min_by_key(|(_, node)| **node)?;
    let cluster = parts.cluster.as_ref()?;
    if cluster.one_cell {
        return parts.cells.is_empty().then(|| {
            Action::CreateCell(NewCell {
                name: ONLY_CELL.to_owned(),
                home: oldest.clone(),
                members: voters.clone(),
            })
        });
    }
    let mut sites: Vec<(NodeId, SiteId)> = cell_members(parts)
        .into_iter()
        .map(|(site, node)| (node, site))
        .collect();
    sites.sort_by_key(|(node, site)| (!voters.contains_key(site), *node));
    let at_home = |site: &SiteId| parts.cells.values().any(|cell| cell.home == *site);
    let mut without = sites.into_iter().filter(|(_, site)| !at_home(site));
    let (home, members) = without.find_map(|(_, home)| {
        let members = new_cell_members(parts, &home)?;
        Some((home, members))
    })?;
    Some(Action::CreateCell(NewCell {
        name: parts.next_cell_name(&home),
        members,
        home,
    }))
}

fn running(parts: &ControlParts, seen: &Seen) -> Option<Action> {
    let found = parts
        .cells
        .iter()
        .find(|(id, cell)| !cell.running && seen.complete.contains(id));
    found.map(|(id, _)| Action::CellRunning(*id))
}

/// Cells whose voters are to change, with those that they are to have.
pub(crate) fn changing(parts: &ControlParts) -> impl Iterator<Item = PlaceCell> + '_ {
    let running = parts.cells.iter().filter(|(_, cell)| cell.running);
    running.filter_map(|(id, cell)| {
        let wanted = wanted_place(parts, *id);
        let is_so = wanted.members == cell.members && wanted.deputies == cell.deputies;
        (!is_so).then_some(wanted)
    })
}

fn placed(parts: &ControlParts, seen: &Seen) -> Option<Action> {
    let votes = |wanted: &PlaceCell| {
        let voters: BTreeSet<u64> = wanted.voters().map(|node| node.0).collect();
        seen.cell_voters.get(&wanted.cell) == Some(&voters)
    };
    changing(parts).find(votes).map(Action::PlaceCell)
}

fn agents(seen: &Seen) -> Option<Action> {
    (!seen.let_go.is_empty()).then(|| Action::MoveAgents(seen.let_go.clone()))
}

/// A site that has joined later has a cell by now, and its customers begin in another one.
fn region(parts: &ControlParts, seen: &Seen) -> Option<Action> {
    let (region, from, to) = parts.region_to_move().filter(|_| !seen.regions_rest)?;
    Some(Action::MoveRegion { region, from, to })
}

fn gone(parts: &ControlParts, seen: &Seen) -> Option<Action> {
    let votes =
        |id: NodeId| seen.voters.contains(&id.0) || cells_of_node(parts, id).next().is_some();
    let mut leaving = parts.living_nodes().filter(|(_, node)| !node.stays());
    let (id, _) = leaving.find(|(id, _)| !votes(*id))?;
    Some(Action::RemoveNode(id))
}
