//! Decides the reply and the events for each control command.
//!
//! Decisions only read the state, and every refusal states its cause. `state` applies the events,
//! and `validate` checks the content of a routing configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use mutants::{Mutant, planted};

use super::command::{
    Addresses, ApplyPlan, ControlCommand, CreateCell, FIRST_NODE, Found, Join, NodeAddress,
    PlaceCell, Profile, RemoveNode, SiteProfile,
};
use super::placement::cells_of_node;
use super::reply::{ADDRESS_BYTES_MAX, ControlDone, ControlEvent, ControlRefusal, RequestPlace};
use super::requests::{Fingerprint, RequestRow};
use super::residency::{check_sites, check_within};
use super::sites::SiteState;
use super::state::{CELLS_MAX, Cell, Cluster, ControlParts, NODES_MAX, Node, StoredPlan};
use crate::ids::{
    AgentId, CellId, LogIndex, NAME_BYTES_MAX, NodeId, NodeName, PlanVersion, RequestId, SiteId,
    StaffId,
};

/// Maximum length of a time zone name or software version, in bytes.
const WORD_BYTES_MAX: usize = 64;

pub(super) type Decided = Result<(ControlDone, Vec<ControlEvent>), ControlRefusal>;

pub(super) fn decide(parts: &ControlParts, command: &ControlCommand) -> Decided {
    if let ControlCommand::Found(found) = command {
        return decide_found(parts, found);
    }
    let cluster = parts.cluster.as_ref().ok_or(ControlRefusal::NotFounded)?;
    match command {
        ControlCommand::Found(found) => decide_found(parts, found),
        ControlCommand::Join(join) => decide_join(parts, cluster, join),
        ControlCommand::NodeAddress(moved) => decide_address(parts, cluster, moved),
        ControlCommand::RetireNode(retire) => super::retire::decide(parts, retire),
        ControlCommand::ReplaceSite(replace) => super::replace::decide(parts, replace),
        ControlCommand::RemoveNode(remove) => decide_remove(parts, remove),
        ControlCommand::CreateCell(create) => decide_create_cell(parts, create),
        ControlCommand::PlaceCell(place) => decide_place_cell(parts, place),
        ControlCommand::CellRunning { cell } => decide_running(parts, *cell),
        ControlCommand::ApplyPlan(apply) => decide_apply_plan(parts, apply),
        ControlCommand::Drain(drain) => super::drain::drain(parts, drain),
        ControlCommand::Resume(resume) => super::drain::resume(parts, resume),
        ControlCommand::Refound(refound) => {
            living_node(parts, refound.node)?;
            let refounded = ControlEvent::Refounded(refound.clone());
            Ok((ControlDone::Nothing, vec![refounded]))
        }
        ControlCommand::StageLayout(stage) => super::layout::stage(parts, stage),
        ControlCommand::ApplyLayout(apply) => super::layout::apply(parts, apply),
        ControlCommand::GiveUpCell(asked) => super::given_up::decide(parts, asked),
        ControlCommand::MoveRegion { region, cell } => Ok(decide_move_region(parts, region, *cell)),
        ControlCommand::MoveAgents(agents) => Ok(decide_move_agents(parts, agents)),
        ControlCommand::DeclareSite { site, state } => decide_declare(parts, site, *state),
        ControlCommand::DeclareNode { node, absent } => {
            super::absent::declare(parts, *node, *absent)
        }
        ControlCommand::MeasureSite { site, away_ms } => {
            super::distance::decide_measured(parts, site, away_ms)
        }
    }
}

/// Records a region move only if it is pending and `cell` is its destination. Any other move, such
/// as a delayed duplicate, is ignored without an error.
fn decide_move_region(
    parts: &ControlParts,
    region: &SiteId,
    cell: CellId,
) -> (ControlDone, Vec<ControlEvent>) {
    let mut due = parts.regions_to_move();
    let is_due = due.any(|(of, _, to)| of == *region && to == cell);
    let moved = is_due.then(|| ControlEvent::RegionMoved {
        region: region.clone(),
        cell,
    });
    (ControlDone::Nothing, moved.into_iter().collect())
}

fn decide_move_agents(
    parts: &ControlParts,
    agents: &[(AgentId, LogIndex)],
) -> (ControlDone, Vec<ControlEvent>) {
    let sat = |(agent, since): &&(AgentId, LogIndex)| {
        parts
            .seats
            .get(agent)
            .is_some_and(|seat| seat.since == *since)
    };
    let moved = agents.iter().filter(sat).map(|(agent, _)| agent.clone());
    let moved: Vec<AgentId> = moved.collect();
    let moved = (!moved.is_empty()).then_some(ControlEvent::AgentsMoved(moved));
    (ControlDone::Nothing, moved.into_iter().collect())
}

fn decide_found(parts: &ControlParts, found: &Found) -> Decided {
    if let Some(cluster) = &parts.cluster {
        if cluster.id == found.cluster {
            return Ok((ControlDone::Joined { node: FIRST_NODE }, Vec::new()));
        }
        return Err(ControlRefusal::AlreadyFounded {
            cluster: cluster.id.clone(),
        });
    }
    check_text("cluster name", &found.cluster_name, NAME_BYTES_MAX)?;
    check_node(&found.site, &found.addresses, &found.program)?;
    let founded = ControlEvent::Founded {
        cluster: found.cluster.clone(),
        name: found.cluster_name.clone(),
        profile: found.profile,
        one_cell: found.one_cell,
    };
    let node = Node {
        name: found.node.clone(),
        site: found.site.site.clone(),
        addresses: found.addresses.clone(),
        program: found.program.clone(),
        machine: found.machine,
        request_id: None,
        fingerprint: 0,
        joined_wall_ms: parts.wall_ms,
        leaving: None,
        drained: None,
        absent: false,
        removed_wall_ms: None,
    };
    let joined = ControlEvent::NodeJoined {
        id: FIRST_NODE,
        node: Box::new(node),
        site: found.site.clone(),
    };
    Ok((
        ControlDone::Joined { node: FIRST_NODE },
        vec![founded, joined],
    ))
}

fn decide_join(parts: &ControlParts, cluster: &Cluster, join: &Join) -> Decided {
    let fingerprint = Fingerprint::default()
        .text(join.node.as_str())
        .text(join.site.site.as_str())
        .finish();
    let earlier = parts
        .nodes
        .iter()
        .find(|(_, node)| node.request_id.as_ref() == Some(&join.request_id));
    if let Some((id, node)) = earlier {
        return repeat_join(*id, node, (join, fingerprint));
    }
    check_profile(cluster, join.profile)?;
    check_node(&join.site, &join.addresses, &join.program)?;
    if let Some((node, _)) = living_by_name(parts, &join.node) {
        if planted(Mutant::ReuseIdWithEmptyDisk) {
            return Ok((ControlDone::Joined { node }, Vec::new()));
        }
        return Err(ControlRefusal::NodeNameInUse {
            name: join.node.clone(),
            node,
        });
    }
    if parts.living_nodes().count() >= NODES_MAX {
        return Err(ControlRefusal::TooManyNodes { limit: NODES_MAX });
    }
    let node = Node {
        name: join.node.clone(),
        site: join.site.site.clone(),
        addresses: join.addresses.clone(),
        program: join.program.clone(),
        machine: join.machine,
        request_id: Some(join.request_id.clone()),
        fingerprint,
        joined_wall_ms: parts.wall_ms,
        leaving: None,
        drained: None,
        absent: false,
        removed_wall_ms: None,
    };
    let id = parts.next_node;
    let joined = ControlEvent::NodeJoined {
        id,
        node: Box::new(node),
        site: join.site.clone(),
    };
    Ok((ControlDone::Joined { node: id }, vec![joined]))
}

/// Handles a retried join whose first reply was lost. The node's addresses may have changed since
/// then.
fn repeat_join(id: NodeId, node: &Node, (join, fingerprint): (&Join, u64)) -> Decided {
    if node.fingerprint != fingerprint {
        return Err(ControlRefusal::RequestIdReused {
            request_id: join.request_id.clone(),
        });
    }
    if node.removed_wall_ms.is_some() {
        return Err(ControlRefusal::NodeRemoved { node: id });
    }
    Ok((ControlDone::Joined { node: id }, Vec::new()))
}

fn decide_address(parts: &ControlParts, cluster: &Cluster, moved: &NodeAddress) -> Decided {
    let node = living_node(parts, moved.node)?;
    check_profile(cluster, moved.profile)?;
    check_addresses(&moved.addresses)?;
    check_text("software version", &moved.program, WORD_BYTES_MAX)?;
    let same_program = node.program == moved.program && node.machine == moved.machine;
    if same_program && node.addresses == moved.addresses {
        return Ok((ControlDone::Nothing, Vec::new()));
    }
    Ok((
        ControlDone::Nothing,
        vec![ControlEvent::NodeMoved(moved.clone())],
    ))
}

fn decide_remove(parts: &ControlParts, remove: &RemoveNode) -> Decided {
    let fingerprint = Fingerprint::default().number(remove.node.0).finish();
    let request = Request {
        place: RequestPlace::Nodes,
        by: &remove.by,
        id: &remove.request_id,
        fingerprint,
    };
    if let Some(done) = request.earlier(parts)? {
        return Ok((done, Vec::new()));
    }
    living_node(parts, remove.node)?;
    if let Some(cell) = cells_of_node(parts, remove.node).next() {
        return Err(ControlRefusal::NodeInCell {
            node: remove.node,
            cell,
        });
    }
    if parts.living_nodes().count() == 1 {
        return Err(ControlRefusal::LastNode { node: remove.node });
    }
    let removed = ControlEvent::NodeRemoved { node: remove.node };
    Ok(request.answered(parts, ControlDone::Nothing, Some(removed)))
}

fn decide_create_cell(parts: &ControlParts, create: &CreateCell) -> Decided {
    let fingerprint = create
        .members
        .iter()
        .fold(
            Fingerprint::default()
                .text(&create.name)
                .text(create.home.as_str()),
            |hash, (site, node)| hash.text(site.as_str()).number(node.0),
        )
        .finish();
    let request = Request {
        place: RequestPlace::Cells,
        by: &create.by,
        id: &create.request_id,
        fingerprint,
    };
    if let Some(done) = request.earlier(parts)? {
        return Ok((done, Vec::new()));
    }
    check_text("cell name", &create.name, NAME_BYTES_MAX)?;
    let mut cells = parts.cells.keys().chain(parts.given_up.keys());
    if let Some(id) = cells.find(|id| parts.cell_name(**id) == create.name) {
        return Err(ControlRefusal::CellNameInUse {
            name: create.name.clone(),
            cell: *id,
        });
    }
    if parts.cells.len() + parts.given_up.len() >= CELLS_MAX {
        return Err(ControlRefusal::TooManyCells { limit: CELLS_MAX });
    }
    check_members(parts, &create.members)?;
    if !create.members.contains_key(&create.home) {
        return Err(ControlRefusal::HomeWithoutMember {
            site: create.home.clone(),
        });
    }
    // A shared cell is exempt: it only accepts customers whose residency allows its sites.
    let cluster = parts.cluster.as_ref();
    if cluster.is_none_or(|cluster| !cluster.one_cell) {
        let residency = parts.residency_at(&create.home);
        check_within(&create.name, &residency, create.members.keys())?;
    }
    let cell = Cell {
        name: create.name.clone(),
        home: create.home.clone(),
        members: create.members.clone(),
        deputies: BTreeMap::new(),
        running: false,
    };
    let id = parts.next_cell;
    let created = ControlEvent::CellCreated {
        id,
        cell: Box::new(cell),
    };
    Ok(request.answered(parts, ControlDone::CellCreated { cell: id }, Some(created)))
}

fn decide_place_cell(parts: &ControlParts, place: &PlaceCell) -> Decided {
    let cell = parts
        .cells
        .get(&place.cell)
        .ok_or(ControlRefusal::CellNotFound { cell: place.cell })?;
    check_members(parts, &place.members)?;
    check_deputies(parts, place)?;
    check_sites(parts, place.cell, place.members.keys())?;
    if cell.members == place.members && cell.deputies == place.deputies {
        return Ok((ControlDone::Nothing, Vec::new()));
    }
    Ok((
        ControlDone::Nothing,
        vec![ControlEvent::CellPlaced(place.clone())],
    ))
}

fn decide_running(parts: &ControlParts, id: CellId) -> Decided {
    let cell = parts
        .cells
        .get(&id)
        .ok_or(ControlRefusal::CellNotFound { cell: id })?;
    let changed = if cell.running {
        Vec::new()
    } else {
        vec![ControlEvent::CellStarted { cell: id }]
    };
    Ok((ControlDone::Nothing, changed))
}

fn decide_declare(parts: &ControlParts, id: &SiteId, state: SiteState) -> Decided {
    let site = parts.sites.get(id);
    let site = site.ok_or_else(|| ControlRefusal::SiteNotFound { site: id.clone() })?;
    let declared = ControlEvent::SiteDeclared {
        site: id.clone(),
        state,
    };
    let changed = (site.state != state).then_some(declared);
    Ok((ControlDone::Nothing, changed.into_iter().collect()))
}

fn decide_apply_plan(parts: &ControlParts, apply: &ApplyPlan) -> Decided {
    let fingerprint = Fingerprint::default().number(apply.expected.0).finish();
    let request = Request {
        place: RequestPlace::Plan,
        by: &apply.by,
        id: &apply.request_id,
        fingerprint,
    };
    if let Some(done) = request.earlier(parts)? {
        return repeat_apply(parts, apply, done);
    }
    let current = parts.plan_version();
    if apply.expected != current {
        return Err(ControlRefusal::PlanVersionDiffers {
            expected: apply.expected,
            current,
        });
    }
    if parts
        .plans
        .last()
        .is_some_and(|stored| stored.plan == apply.plan)
    {
        let done = ControlDone::PlanApplied {
            version: current,
            unchanged: true,
        };
        return Ok(request.answered(parts, done, None));
    }
    if let Some(fault) = parts.misplaced(&apply.plan).first() {
        let fault = fault.to_string();
        return Err(ControlRefusal::PlanMisplaced { fault });
    }
    let version = PlanVersion(current.0.saturating_add(1));
    let stored = StoredPlan {
        version,
        wall_ms: parts.wall_ms,
        by: apply.by.clone(),
        plan: apply.plan.clone(),
    };
    let applied = ControlEvent::PlanApplied(Arc::new(stored));
    Ok(request.answered(
        parts,
        ControlDone::PlanApplied {
            version,
            unchanged: false,
        },
        Some(applied),
    ))
}

/// Handles a retried apply. The configuration is compared with the version that the first request
/// stored, so that the state never has to contain a hash of a configuration.
fn repeat_apply(parts: &ControlParts, apply: &ApplyPlan, done: ControlDone) -> Decided {
    let ControlDone::PlanApplied { version, .. } = done else {
        return Ok((done, Vec::new()));
    };
    let differs = parts
        .plans
        .iter()
        .any(|stored| stored.version == version && stored.plan != apply.plan);
    if differs {
        return Err(ControlRefusal::RequestIdReused {
            request_id: apply.request_id.clone(),
        });
    }
    Ok((done, Vec::new()))
}

/// An idempotent request, whose outcome is recorded in the table of its scope.
pub(super) struct Request<'a> {
    pub(super) place: RequestPlace,
    pub(super) by: &'a StaffId,
    pub(super) id: &'a RequestId,
    pub(super) fingerprint: u64,
}

impl Request<'_> {
    pub(super) fn earlier(
        &self,
        parts: &ControlParts,
    ) -> Result<Option<ControlDone>, ControlRefusal> {
        let Some(requests) = parts.requests.get(&self.place) else {
            return Ok(None);
        };
        requests.find(parts.now, (self.by.as_str(), self.id), self.fingerprint)
    }

    pub(super) fn answered(
        &self,
        parts: &ControlParts,
        done: ControlDone,
        event: Option<ControlEvent>,
    ) -> (ControlDone, Vec<ControlEvent>) {
        let row = RequestRow {
            principal: self.by.as_str().to_owned(),
            request_id: self.id.clone(),
            fingerprint: self.fingerprint,
            at: parts.now,
            done: done.clone(),
        };
        let remembered = ControlEvent::RequestRemembered {
            place: self.place,
            row,
        };
        (done, event.into_iter().chain([remembered]).collect())
    }
}

fn living_by_name<'a>(parts: &'a ControlParts, name: &NodeName) -> Option<(NodeId, &'a Node)> {
    parts.living_nodes().find(|(_, node)| node.name == *name)
}

pub(super) fn living_node(parts: &ControlParts, id: NodeId) -> Result<&Node, ControlRefusal> {
    match parts.nodes.get(&id) {
        Some(node) if node.removed_wall_ms.is_none() => Ok(node),
        Some(_) => Err(ControlRefusal::NodeRemoved { node: id }),
        // IDs below the counter were assigned once, so this is a removed node whose record was
        // pruned.
        None if id < parts.next_node && id >= FIRST_NODE => {
            Err(ControlRefusal::NodeRemoved { node: id })
        }
        None => Err(ControlRefusal::NodeNotFound { node: id }),
    }
}

fn check_members(
    parts: &ControlParts,
    members: &BTreeMap<SiteId, NodeId>,
) -> Result<(), ControlRefusal> {
    if members.is_empty() {
        return Err(ControlRefusal::NoMembers);
    }
    check_standing(parts, members)
}

/// Checks that each secondary voter shares a site with a different primary voter, and that the cell
/// has a quorum without that site.
fn check_deputies(parts: &ControlParts, place: &PlaceCell) -> Result<(), ControlRefusal> {
    check_standing(parts, &place.deputies)?;
    let votes = place.voters().count();
    let fits = |site: &SiteId, node: &NodeId| {
        let first = place.members.get(site);
        first.is_some_and(|first| first != node) && votes.saturating_sub(2) > votes / 2
    };
    let mut deputies = place.deputies.iter();
    match deputies.find(|(site, node)| !fits(site, node)) {
        None => Ok(()),
        Some((site, _)) => Err(ControlRefusal::NoDeputyAt { site: site.clone() }),
    }
}

/// Checks that each node is a current member of the site that it is listed under.
fn check_standing(
    parts: &ControlParts,
    nodes: &BTreeMap<SiteId, NodeId>,
) -> Result<(), ControlRefusal> {
    for (site, id) in nodes {
        if living_node(parts, *id)?.site != *site {
            return Err(ControlRefusal::MemberOfOtherSite {
                node: *id,
                site: site.clone(),
            });
        }
    }
    Ok(())
}

fn check_profile(cluster: &Cluster, node: Profile) -> Result<(), ControlRefusal> {
    if cluster.profile == node {
        return Ok(());
    }
    Err(ControlRefusal::ProfileDiffers {
        cluster: cluster.profile,
        node,
    })
}

fn check_node(
    site: &SiteProfile,
    addresses: &Addresses,
    program: &str,
) -> Result<(), ControlRefusal> {
    check_text("time zone", &site.time_zone, WORD_BYTES_MAX)?;
    check_text("software version", program, WORD_BYTES_MAX)?;
    check_addresses(addresses)
}

fn check_addresses(addresses: &Addresses) -> Result<(), ControlRefusal> {
    check_text("peer address", &addresses.peer, ADDRESS_BYTES_MAX)?;
    check_text("API address", &addresses.api, ADDRESS_BYTES_MAX)
}

pub(super) fn check_text(
    field: &'static str,
    text: &str,
    limit: usize,
) -> Result<(), ControlRefusal> {
    if text.is_empty() || text.len() > limit {
        return Err(ControlRefusal::BadText { field, limit });
    }
    Ok(())
}
