//! Chooses the control group leader's next reconciliation action.
//!
//! The choice is a pure function of the control state and the observed membership. Actions are
//! idempotent and run one at a time. The `reconcile` module runs them, and the `topology` crate
//! decides voter placement.

use std::collections::{BTreeMap, BTreeSet};

use domain::control::ControlParts;
use domain::control::command::PlaceCell;
use domain::control::placement::{
    VOTING_SITES_MIN, cell_members, cells_of_node, control_voters, new_cell_members, wanted_place,
};
use domain::ids::{AgentId, CellId, LogIndex, NodeId, SiteId};

/// The name of the cell in a single-cell cluster.
const ONLY_CELL: &str = "main";

/// What the control group's leader currently observes, apart from the control state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Seen {
    /// The voters of the control group.
    pub(crate) voters: BTreeSet<u64>,
    /// True if a membership change is in progress (joint consensus).
    pub(crate) is_joint: bool,
    /// The learners of the control group.
    pub(crate) learners: BTreeSet<u64>,
    /// Nodes that are in backoff after a failed action. Other nodes are handled first.
    pub(crate) resting: BTreeSet<u64>,
    /// Learners that are unresponsive or lag too far behind to be promoted.
    pub(crate) silent: BTreeSet<u64>,
    /// True if this node bootstrapped the cluster and has not yet applied the initial routing
    /// configuration.
    pub(crate) founding: bool,
    /// Cells whose leader has replicated to every member.
    pub(crate) complete: BTreeSet<CellId>,
    /// The current voters of each cell that has a pending membership change.
    pub(crate) cell_voters: BTreeMap<CellId, BTreeSet<u64>>,
    /// Agents that their previous cell has released, each with the log index of the placement that
    /// ended.
    pub(crate) let_go: Vec<(AgentId, LogIndex)>,
    /// True if a region move was attempted recently, so the next one must wait.
    pub(crate) regions_rest: bool,
}

/// A reconciliation action for the control group's leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Propose the command that bootstraps the cluster.
    Found,
    /// Apply the initial routing configuration.
    FirstPlan,
    /// Add a node to the control group as a learner and let it catch up.
    AddLearner(NodeId),
    /// Remove a decommissioned node from the control group's learners.
    RemoveLearner(NodeId),
    /// Set the control group's voters to exactly these nodes.
    SetVoters(BTreeSet<u64>),
    /// Create a cell.
    CreateCell(NewCell),
    /// Record that a cell has elected its first leader and that all of its members are replicating.
    CellRunning(CellId),
    /// Record a cell's new set of voters.
    PlaceCell(PlaceCell),
    /// Route a region's new conversations to another cell.
    MoveRegion {
        /// The region to move, identified by its site.
        region: SiteId,
        /// The cell that currently serves the region.
        from: CellId,
        /// The cell that is homed at the region's site.
        to: CellId,
    },
    /// Record that these agents now belong to the cell of their own site.
    MoveAgents(Vec<(AgentId, LogIndex)>),
    /// Remove a node that is being decommissioned and is no longer a voter in any group.
    RemoveNode(NodeId),
}

/// The specification of a cell to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NewCell {
    /// The cell's display name.
    pub(crate) name: String,
    /// The site at which the cell's leader should run.
    pub(crate) home: SiteId,
    /// The initial voters, one per site.
    pub(crate) members: BTreeMap<SiteId, NodeId>,
}

/// Returns the next action, or `None` if there is nothing to do.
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

/// Gives the control group one voter per site once there are three sites. Until then the bootstrap
/// node is the only voter, because a second voter without a third would only add a way to lose the
/// quorum.
fn voters(parts: &ControlParts, seen: &Seen) -> Option<Action> {
    let wanted: BTreeSet<u64> = control_voters(parts).values().map(|node| node.0).collect();
    if wanted.len() < VOTING_SITES_MIN || (wanted == seen.voters && !seen.is_joint) {
        return None;
    }
    let ready = |id: &u64| seen.voters.contains(id) || seen.learners.contains(id);
    let waits = |id: &u64| seen.resting.contains(id) || seen.silent.contains(id);
    (!wanted.iter().any(waits) && wanted.iter().all(ready)).then_some(Action::SetVoters(wanted))
}

/// Creates a cell for each site, starting with the sites that have a control group voter, or one
/// shared cell in a single-cell cluster.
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

/// Returns the desired placement of each running cell whose voters need to change.
pub(crate) fn changing(parts: &ControlParts) -> impl Iterator<Item = PlaceCell> + '_ {
    let running_cells = parts.cells.iter().filter(|(_, cell)| cell.running);
    running_cells.filter_map(|(id, cell)| {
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

/// Moves a region to its own cell when a site that joined later has a cell but its customers are
/// still routed to another one.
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
