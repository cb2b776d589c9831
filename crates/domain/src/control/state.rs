//! The control group's state, and how log entries change it.
//!
//! Invariants: `evolve` never fails, a refusal or a panic changes nothing, and IDs are never
//! reused. The decisions are in `decide`, and the serialized form is in the `codec` crate.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::buckets::{Bucket, BucketMap};
use super::command::{
    Addresses, ClusterId, ControlEntry, FIRST_CELL, FIRST_NODE, NodeAddress, Place, Profile,
    Refound, SiteProfile,
};
use super::distance::Away;
use super::given_up::GivenUp;
use super::heirs::Descent;
use super::home::Seat;
use super::layout::Layouts;
use super::reply::{ControlApplied, ControlEvent, ControlRefusal, RequestPlace};
use super::requests::Requests;
use super::sites::{Lost, SiteState};
use crate::ids::{
    AccountId, AgentId, CellId, CellTime, LogIndex, MachineVersion, NodeId, NodeName, PlanVersion,
    RequestId, SiteId, StaffId,
};
use crate::plan::{FloorPlan, VersionedPlan};

/// The number of routing configuration versions that are retained: enough to compare with last
/// week's version and roll back to it. Versions share no data, and each is at most 1 MiB of text,
/// so together they take at most a few tens of MiB.
pub const PLANS_KEPT: usize = 16;
/// Maximum number of nodes in a cluster: enough for five sites with twelve nodes each.
pub const NODES_MAX: usize = 64;
/// The number of records of removed nodes that are retained, so that messages can explain what
/// happened to a node.
pub const REMOVED_NODES_KEPT: usize = 256;
/// Maximum number of cells ever created, including abandoned ones. It keeps the number of Raft
/// groups per node in the tens.
pub const CELLS_MAX: usize = 64;

/// The identity and settings of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// The ID of the cluster.
    pub id: ClusterId,
    /// The cluster's display name.
    pub name: String,
    /// The cluster's timing profile.
    pub profile: Profile,
    /// If true, all sites share one cell. Otherwise each site has its own.
    pub one_cell: bool,
}

/// The control group's record of a site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Site {
    /// The site's IANA time zone.
    pub time_zone: String,
    /// The site's last recorded health.
    pub state: SiteState,
    /// When the site entered this state, in Unix milliseconds, for display.
    pub since_wall_ms: u64,
    /// When the site entered this state, in control time. An extended outage counts from when the
    /// site went down.
    pub since: CellTime,
    /// The roles that have moved to other sites because of an outage.
    pub lost: Lost,
    /// The details of the drain, if the site is drained.
    pub drained: Option<Drained>,
    /// The measured round-trip times to other sites, in milliseconds.
    pub away_ms: Away,
}

/// The details of a drain. A drained node or site leads no groups and serves no clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drained {
    /// When the drain started, in Unix milliseconds, for display.
    pub wall_ms: u64,
    /// The operator who requested the drain.
    pub by: StaffId,
    /// The reason, for display.
    pub reason: String,
    /// The period over which clients are moved to other nodes, in milliseconds.
    pub spread_ms: u64,
}

/// The control group's record of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The name of the node.
    pub name: NodeName,
    /// The node's site.
    pub site: SiteId,
    /// The node's listen addresses.
    pub addresses: Addresses,
    /// The node's software version.
    pub program: String,
    /// The newest state machine version that the node supports.
    pub machine: MachineVersion,
    /// The ID of the node's join request, or `None` for the node that bootstrapped the cluster.
    pub request_id: Option<RequestId>,
    /// A hash of the join request. It excludes the addresses and the software version, which can
    /// change on restart.
    pub fingerprint: u64,
    /// When the node joined, in Unix milliseconds, for display.
    pub joined_wall_ms: u64,
    /// The details of the decommissioning, once it has started.
    pub leaving: Option<Leaving>,
    /// The details of the drain, if the node is drained.
    pub drained: Option<Drained>,
    /// Whether the node has been unavailable for so long that other nodes of its site vote instead.
    pub absent: bool,
    /// When the node was removed, in Unix milliseconds, for display. `None` for a current member.
    pub removed_wall_ms: Option<u64>,
}

impl Node {
    /// Returns true if the node is a member and is not being decommissioned.
    pub fn stays(&self) -> bool {
        self.removed_wall_ms.is_none() && self.leaving.is_none()
    }
}

/// The details of a node's decommissioning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaving {
    /// When the decommissioning started, in Unix milliseconds, for display.
    pub wall_ms: u64,
    /// The operator who requested the decommissioning.
    pub by: StaffId,
    /// The node that takes over the votes, if the operator named one.
    pub successor: Option<NodeId>,
}

/// The control group's record of a cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cell {
    /// The name of the cell.
    pub name: String,
    /// The cell's home site, where its leader should run.
    pub home: SiteId,
    /// The primary voter at each site.
    pub members: BTreeMap<SiteId, NodeId>,
    /// The secondary voter at each site that has two voters. It lets leadership stay at the home
    /// site when one node there fails.
    pub deputies: BTreeMap<SiteId, NodeId>,
    /// Whether the cell has held its first election. A node with an empty log for a running cell
    /// must not bootstrap it again, because the node could vote twice.
    pub running: bool,
}

impl Cell {
    /// Returns all voters, primary and secondary.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.values().chain(self.deputies.values()).copied()
    }

    /// Returns true if the node is a voter in this cell.
    pub fn has_vote(&self, node: NodeId) -> bool {
        self.voters().any(|voter| voter == node)
    }
}

/// A version of the routing configuration, with its author and time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredPlan {
    /// The version number.
    pub version: PlanVersion,
    /// When this version was applied, in Unix milliseconds, for display.
    pub wall_ms: u64,
    /// The operator who applied this version.
    pub by: StaffId,
    /// The routing configuration.
    pub plan: Arc<FloorPlan>,
}

/// The complete state of the control state machine, as stored in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlParts {
    /// The index of the last applied log entry.
    pub applied: LogIndex,
    /// Control time: a monotonic clock in milliseconds that advances only with log entries.
    pub now: CellTime,
    /// The wall clock of the last applied entry, in Unix milliseconds.
    pub wall_ms: u64,
    /// The cluster's identity and settings, or `None` before it is bootstrapped.
    pub cluster: Option<Cluster>,
    /// The ID to assign to the next node.
    pub next_node: NodeId,
    /// The ID to assign to the next cell.
    pub next_cell: CellId,
    /// All sites, by ID.
    pub sites: BTreeMap<SiteId, Site>,
    /// All nodes by ID, including the retained records of removed nodes.
    pub nodes: BTreeMap<NodeId, Node>,
    /// All cells by ID, excluding abandoned ones.
    pub cells: BTreeMap<CellId, Cell>,
    /// The cells that were permanently abandoned.
    pub given_up: BTreeMap<CellId, GivenUp>,
    /// The operator-defined layouts, which specify where cells have voters.
    pub layouts: Layouts,
    /// The map from customer buckets to cells.
    pub buckets: BucketMap,
    /// The previous owners and the assigned successor of each region that has any.
    pub descents: BTreeMap<SiteId, Descent>,
    /// For each cell, the restricted channel accounts that have moved to another cell but whose
    /// data it still stores.
    pub left_behind: BTreeMap<CellId, BTreeSet<AccountId>>,
    /// The explicit placements of agents who belong, or once belonged, to a cell other than their
    /// site's.
    pub seats: BTreeMap<AgentId, Seat>,
    /// The retained versions of the routing configuration, oldest first. The last one is active.
    pub plans: Vec<Arc<StoredPlan>>,
    /// The idempotency tables, one per scope.
    pub requests: BTreeMap<RequestPlace, Requests>,
}

impl ControlParts {
    /// Returns the nodes that have not been removed, in ID order.
    pub fn living_nodes(&self) -> impl Iterator<Item = (NodeId, &Node)> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.removed_wall_ms.is_none())
            .map(|(id, node)| (*id, node))
    }

    /// Returns the sites that have at least one member node, in ID order.
    pub fn living_sites(&self) -> impl Iterator<Item = (&SiteId, &Site)> {
        let has_nodes = |id: &SiteId| self.living_nodes().any(|(_, node)| node.site == *id);
        self.sites.iter().filter(move |(id, _)| has_nodes(id))
    }

    /// Returns the name of a cell, even an abandoned one. Falls back to the cell's ID if this
    /// replica does not know the cell yet.
    pub fn cell_name(&self, id: CellId) -> String {
        let known = self.cells.get(&id).map(|cell| &cell.name);
        let known = known.or_else(|| self.given_up.get(&id).map(|gone| &gone.name));
        known.cloned().unwrap_or_else(|| id.to_string())
    }

    /// Returns the version of the active routing configuration, or 0 if there is none.
    pub fn plan_version(&self) -> PlanVersion {
        self.plans
            .last()
            .map_or(PlanVersion(0), |stored| stored.version)
    }
}

impl Default for ControlParts {
    fn default() -> Self {
        Self {
            applied: LogIndex(0),
            now: CellTime(0),
            wall_ms: 0,
            cluster: None,
            next_node: FIRST_NODE,
            next_cell: FIRST_CELL,
            sites: BTreeMap::new(),
            nodes: BTreeMap::new(),
            cells: BTreeMap::new(),
            given_up: BTreeMap::new(),
            layouts: Layouts::default(),
            buckets: BucketMap::default(),
            descents: BTreeMap::new(),
            left_behind: BTreeMap::new(),
            seats: BTreeMap::new(),
            plans: Vec::new(),
            requests: BTreeMap::new(),
        }
    }
}

/// The control group's replicated state machine.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Control {
    parts: ControlParts,
}

impl Control {
    /// Creates an empty state machine for a cluster that is not bootstrapped yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Restores a state machine from a snapshot's state.
    pub fn from_parts(parts: ControlParts) -> Self {
        Self { parts }
    }

    /// Returns the current state. A clone of it serves as a snapshot and shares the routing
    /// configurations.
    pub fn parts(&self) -> &ControlParts {
        &self.parts
    }

    /// Returns the active routing configuration with its version.
    pub fn plan(&self) -> Option<VersionedPlan> {
        let stored = self.parts.plans.last()?;
        Some(VersionedPlan {
            version: stored.version,
            plan: stored.plan.clone(),
        })
    }

    /// Returns the cell in which this bucket's conversations are created, or `None` if no cell
    /// exists yet.
    pub fn cell_of(&self, region: &SiteId, bucket: Bucket) -> Option<CellId> {
        self.parts.buckets.cell_of(region, bucket)
    }

    /// Applies one committed entry. A panic during the decision is returned as a refusal, and then
    /// only the time and the applied index advance.
    pub fn apply(&mut self, index: LogIndex, entry: &ControlEntry) -> ControlApplied {
        self.parts.applied = index;
        self.parts.now = self.parts.now.max(entry.at);
        self.parts.wall_ms = entry.wall_ms;
        let decided = catch_unwind(AssertUnwindSafe(|| {
            super::decide::decide(&self.parts, &entry.command)
        }));
        match decided.unwrap_or(Err(ControlRefusal::MachineDefect { index })) {
            Ok((done, changed)) => {
                for event in &changed {
                    self.evolve(event);
                }
                ControlApplied {
                    reply: Ok(done),
                    changed,
                }
            }
            Err(refusal) => ControlApplied {
                reply: Err(refusal),
                changed: Vec::new(),
            },
        }
    }

    fn evolve(&mut self, event: &ControlEvent) {
        let parts = &mut self.parts;
        match event {
            ControlEvent::Founded {
                cluster,
                name,
                profile,
                one_cell,
            } => {
                parts.cluster = Some(Cluster {
                    id: cluster.clone(),
                    name: name.clone(),
                    profile: *profile,
                    one_cell: *one_cell,
                });
            }
            ControlEvent::NodeJoined { id, node, site } => self.join_node(*id, node, site),
            ControlEvent::NodeMoved(moved) => self.move_node(moved),
            ControlEvent::NodeLeaving { node, leaving } => {
                if let Some(node) = parts.nodes.get_mut(node) {
                    node.leaving = Some(leaving.clone());
                }
            }
            ControlEvent::HomeMoved { from, to } => parts.move_home(from, to),
            ControlEvent::NodeRemoved { node } => self.remove_node(*node),
            ControlEvent::CellCreated { id, cell } => self.create_cell(*id, cell),
            ControlEvent::CellPlaced(placed) => {
                if let Some(cell) = parts.cells.get_mut(&placed.cell) {
                    cell.members.clone_from(&placed.members);
                    cell.deputies.clone_from(&placed.deputies);
                }
            }
            ControlEvent::CellStarted { cell } => {
                if let Some(cell) = parts.cells.get_mut(cell) {
                    cell.running = true;
                }
                parts.name_heirs();
            }
            ControlEvent::CellGivenUp { cell, by } => parts.give_up(&[*cell].into(), Some(by)),
            ControlEvent::Refounded(refound) => self.refound(refound),
            ControlEvent::LayoutStaged(staged) => parts.layouts.stage(staged.as_ref()),
            ControlEvent::LayoutApplied(layout) => {
                let sites = |cell: &Cell| cell.members.keys().cloned().collect();
                let present = parts.cells.iter().map(|(id, cell)| (*id, sites(cell)));
                parts.layouts.apply(layout, || present.collect());
            }
            ControlEvent::PlanApplied(stored) => self.apply_plan(stored),
            ControlEvent::RegionMoved { region, cell } => parts.move_region(region, *cell),
            ControlEvent::AgentsMoved(agents) => parts.move_agents(agents),
            ControlEvent::SiteDeclared { site, state } => self.declare_site(site, *state),
            ControlEvent::NodeDeclared { node, absent } => self.declare_node(*node, *absent),
            ControlEvent::SiteMeasured { site, away_ms } => {
                if let Some(site) = parts.sites.get_mut(site) {
                    site.away_ms.clone_from(away_ms);
                }
            }
            ControlEvent::Drained { place, drained } => self.drain(place, drained.as_ref()),
            ControlEvent::RequestRemembered { place, row } => {
                parts
                    .requests
                    .entry(*place)
                    .or_default()
                    .remember(row.clone());
            }
        }
    }

    fn join_node(&mut self, id: NodeId, node: &Node, site: &SiteProfile) {
        let parts = &mut self.parts;
        let record = Site {
            time_zone: site.time_zone.clone(),
            state: SiteState::Up,
            since_wall_ms: parts.wall_ms,
            since: parts.now,
            lost: Lost::Nothing,
            drained: None,
            away_ms: Away::new(),
        };
        parts.sites.entry(site.site.clone()).or_insert(record);
        parts.buckets.add_region(&site.site);
        parts.nodes.insert(id, node.clone());
        parts.next_node = NodeId(id.0.saturating_add(1));
    }

    fn apply_plan(&mut self, stored: &Arc<StoredPlan>) {
        let parts = &mut self.parts;
        let before = parts.clone();
        parts.plans.push(stored.clone());
        let surplus = parts.plans.len().saturating_sub(PLANS_KEPT);
        parts.plans.drain(..surplus);
        parts.keep_seats(&before);
        parts.keep_left_behind(&before);
    }

    /// Removes all nodes except the survivor, and clears all drains, failovers and layouts.
    fn refound(&mut self, refound: &Refound) {
        let others: Vec<NodeId> = self.parts.living_nodes().map(|(id, _)| id).collect();
        for id in others.into_iter().filter(|id| *id != refound.node) {
            self.remove_node(id);
        }
        let parts = &mut self.parts;
        if let Some(cluster) = &mut parts.cluster {
            cluster.id = refound.cluster.clone();
        }
        let Some(node) = parts.nodes.get_mut(&refound.node) else {
            return;
        };
        (node.leaving, node.drained, node.absent) = (None, None, false);
        let alone = BTreeMap::from([(node.site.clone(), refound.node)]);
        for cell in parts.cells.values_mut() {
            cell.members.clone_from(&alone);
            cell.deputies.clear();
        }
        for site in parts.sites.values_mut() {
            (site.lost, site.drained) = (Lost::Nothing, None);
        }
        parts.layouts = Layouts {
            last: parts.layouts.last,
            ..Layouts::default()
        };
        let mut lost: BTreeSet<CellId> = parts.cells.keys().copied().collect();
        lost.retain(|cell| !refound.kept.contains(cell));
        parts.give_up(&lost, None);
    }

    fn create_cell(&mut self, id: CellId, cell: &Cell) {
        let parts = &mut self.parts;
        if parts.buckets.first.is_none() {
            parts.buckets.begin(id, parts.sites.keys());
        } else if parts.is_forming() {
            // No customer of this region has been served yet (see `home_cell`), so no handover is
            // needed.
            parts.buckets.give_region(&cell.home, id);
        }
        parts.cells.insert(id, cell.clone());
        parts.next_cell = CellId(id.0.saturating_add(1));
    }

    fn declare_site(&mut self, id: &SiteId, state: SiteState) {
        let is_empty = self.parts.is_empty_at(id);
        let (now, wall_ms) = (self.parts.now, self.parts.wall_ms);
        let Some(site) = self.parts.sites.get_mut(id) else {
            return;
        };
        let lost = match state {
            // A site that was drained before it went down led nothing, so it does not fail over
            // however long it is down.
            SiteState::GivenUp if site.lost != Lost::Nothing => Lost::Votes,
            SiteState::Down if !is_empty => Lost::Lead,
            _ => Lost::Nothing,
        };
        site.lost = site.lost.max(lost);
        if state != SiteState::GivenUp {
            (site.since, site.since_wall_ms) = (now, wall_ms);
        }
        site.state = state;
    }

    fn declare_node(&mut self, id: NodeId, absent: bool) {
        if let Some(node) = self.parts.nodes.get_mut(&id) {
            node.absent = absent;
        }
    }

    fn drain(&mut self, place: &Place, drained: Option<&Drained>) {
        match place {
            Place::Node(node) => {
                if let Some(node) = self.parts.nodes.get_mut(node) {
                    node.drained = drained.cloned();
                }
            }
            Place::Site(site) => {
                if let Some(site) = self.parts.sites.get_mut(site) {
                    site.drained = drained.cloned();
                    site.lost = Lost::Nothing;
                }
            }
        }
    }

    fn move_node(&mut self, moved: &NodeAddress) {
        if let Some(node) = self.parts.nodes.get_mut(&moved.node) {
            node.addresses = moved.addresses.clone();
            node.program.clone_from(&moved.program);
            node.machine = moved.machine;
        }
    }

    fn remove_node(&mut self, id: NodeId) {
        let wall_ms = self.parts.wall_ms;
        if let Some(node) = self.parts.nodes.get_mut(&id) {
            node.removed_wall_ms = Some(wall_ms);
        }
        let removed = || {
            self.parts
                .nodes
                .iter()
                .filter(|(_, node)| node.removed_wall_ms.is_some())
        };
        if removed().count() > REMOVED_NODES_KEPT
            && let Some(oldest) = removed().map(|(id, _)| *id).next()
        {
            self.parts.nodes.remove(&oldest);
        }
    }
}
