//! Maps customers and agents to cells, and exposes the control state to the cells, based on the
//! local control replica.
//!
//! Every call reads the latest state that this node has applied, and nothing is cached. The
//! `topology` crate defines the shard map, and the `acd` crate enforces each cell's own record of
//! what it owns.

use std::time::Duration;

use conversation::{Edge, Faults, Registry};
use domain::cell::homes::HeldBuckets;
use domain::control::PlanFault;
use domain::control::command::FIRST_CELL;
use domain::control::home::{NoHome, Seat};
use domain::control::sites::SiteState;
use domain::ids::{
    AccountId, AgentId, CellId, CustomerKey, LogIndex, MachineVersion, NodeId, SiteId,
};
use domain::plan::FloorPlan;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use pb::api::v1::{ErrorReason, Refusal};
use ports::ReadError;
use raft::GroupHandle;
use runtime::{Env, Stop};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::control::{CONTROL_NAME, ControlMachine, StateWatch};
use crate::doors::presence::Presence;
use crate::refuse::{self, field_invalid, refusal};

/// Retry hint, in milliseconds, for when the shard map refers to a cell whose control group entry
/// has not reached this node yet.
const RETRY_CELL_MS: u64 = 250;

/// Maximum time that a cross-cell listing waits for the control replica to catch up. Without a
/// quorum it may never learn the full set of cells.
const SETTLED_WAIT: Duration = Duration::from_secs(1);
/// Timeout for one check of whether the control replica has caught up.
const LOOK_WAIT: Duration = Duration::from_secs(1);

/// Tracks whether the local control replica has caught up since the node started, and therefore
/// knows all cells.
#[derive(Clone)]
pub(crate) struct Known(watch::Receiver<bool>);

impl Known {
    /// Spawns a task that waits for the control replica to catch up, until `stop` is canceled.
    pub(crate) fn follow(env: &Env, group: GroupHandle<ControlMachine>, stop: Stop) -> Self {
        let (says, known) = watch::channel(false);
        let finding = async move {
            while let Err(ReadError::QuorumLost) = group.recovered(LOOK_WAIT).await {}
            says.send_replace(true);
        };
        let finding = async move {
            stop.unless(finding).await;
        };
        env.edge.spawn("control catch-up", finding).detach();
        Self(known)
    }

    /// Waits up to `within` for the control replica to catch up. Returns true if it has.
    pub(crate) async fn soon(&self, within: Duration) -> bool {
        let mut known = self.0.clone();
        let found = timeout(within, known.wait_for(|known| *known)).await;
        found.is_ok_and(|found| found.is_ok())
    }

    /// Returns the control group's name if the local replica has not caught up yet, in which case
    /// the set of cells may be incomplete.
    pub(crate) fn untold(&self) -> Option<String> {
        (!*self.0.borrow()).then(|| CONTROL_NAME.to_owned())
    }
}

/// Resolves the home cell of customers and agents for this node's edge.
pub(crate) struct ControlHomes {
    control: StateWatch,
    known: Option<Known>,
}

impl ControlHomes {
    pub(crate) fn new(control: StateWatch) -> Self {
        Self {
            control,
            known: None,
        }
    }

    /// Makes cross-cell listings wait for the control replica to catch up, and report if it has
    /// not.
    pub(crate) fn for_lists(self, known: Known) -> Self {
        let known = Some(known);
        Self { known, ..self }
    }

    fn first(&self) -> CellId {
        self.control.latest().buckets.first.unwrap_or(FIRST_CELL)
    }
}

impl api::Homes for ControlHomes {
    fn of_customer(&self, account: &str, customer: &str) -> Result<CellId, Refusal> {
        let account = AccountId::new(account).map_err(|error| field_invalid("account", error))?;
        let customer =
            CustomerKey::new(customer).map_err(|error| field_invalid("customer", error))?;
        let home = self.control.latest().home_of(&account, &customer);
        home.map_err(|nobody| match nobody {
            NoHome::Forming => refuse::forming("the first cell"),
            NoHome::Outside => refusal(
                ErrorReason::ClusterForming,
                nobody.to_string(),
                RETRY_CELL_MS,
            ),
            NoHome::UnknownCell { .. } => refusal(
                ErrorReason::BucketElsewhere,
                nobody.to_string(),
                RETRY_CELL_MS,
            ),
        })
    }

    fn misplaced(&self, plan: &FloorPlan) -> Vec<PlanFault> {
        self.control.latest().misplaced(plan)
    }

    fn of_agent(&self, agent: &str) -> CellId {
        self.seat_of(agent).cell
    }

    fn seat_of(&self, agent: &str) -> Seat {
        let agent = AgentId::new(agent).ok();
        let parts = self.control.latest();
        let seat = agent.and_then(|agent| parts.seat_of(&agent));
        // Send unknown agents to the first cell, which refuses them.
        seat.unwrap_or(Seat {
            cell: parts.buckets.first.unwrap_or(FIRST_CELL),
            since: LogIndex(0),
        })
    }

    fn of_floor(&self) -> CellId {
        self.first()
    }

    fn cells(&self) -> Vec<CellId> {
        running(&self.control)
    }

    fn all_cells(&self) -> Vec<CellId> {
        self.control.latest().cells.keys().copied().collect()
    }

    fn name_of(&self, cell: CellId) -> String {
        self.control.latest().cell_name(cell)
    }

    fn settled(&self) -> BoxFuture<'_, ()> {
        let settled = async {
            if let Some(known) = &self.known {
                known.soon(SETTLED_WAIT).await;
            }
        };
        settled.boxed()
    }

    fn untold(&self) -> Option<String> {
        self.known.as_ref().and_then(Known::untold)
    }
}

fn running(control: &StateWatch) -> Vec<CellId> {
    let parts = control.latest();
    let running = parts.cells.iter().filter(|(_, cell)| cell.running);
    running.map(|(id, _)| *id).collect()
}

/// Supplies the control state that local cell leaders copy into their cells.
pub(crate) struct ControlRegistry {
    control: StateWatch,
}

impl ControlRegistry {
    pub(crate) fn new(control: StateWatch) -> Self {
        Self { control }
    }
}

impl Registry for ControlRegistry {
    fn machine_version(&self, node: u64) -> Option<MachineVersion> {
        let parts = self.control.latest();
        parts.nodes.get(&NodeId(node)).map(|node| node.machine)
    }

    fn buckets(&self, cell: CellId) -> Option<HeldBuckets> {
        let parts = self.control.latest();
        // Until some cell is running, regions may still be assigned to cells that are being created
        // for them.
        if !parts.cells.values().any(|cell| cell.running) {
            return None;
        }
        Some(parts.buckets.held_by(cell))
    }
}

/// Detects outages on the server side, based on this node's connections and the recorded health of
/// sites.
pub(crate) struct Outages {
    presence: Presence,
    control: StateWatch,
}

impl Outages {
    pub(crate) fn new(presence: &Presence, control: &StateWatch) -> Self {
        Self {
            presence: presence.clone(),
            control: control.clone(),
        }
    }
}

impl Faults for Outages {
    fn our_fault(&self, edge: &Edge) -> bool {
        self.presence.our_fault(edge)
    }

    fn is_degraded(&self, site: &SiteId) -> bool {
        let parts = self.control.latest();
        let site = parts.sites.get(site);
        site.is_some_and(|site| site.state != SiteState::Up)
    }
}

/// Gives one cell's router information about the other cells.
pub(crate) struct ControlNeighbours {
    control: StateWatch,
    cell: CellId,
}

impl ControlNeighbours {
    pub(crate) fn new(control: StateWatch, cell: CellId) -> Self {
        Self { control, cell }
    }
}

impl router::Neighbours for ControlNeighbours {
    fn cells(&self) -> Vec<CellId> {
        let mut cells = running(&self.control);
        cells.retain(|id| *id != self.cell);
        cells
    }

    fn cell_of(&self, agent: &AgentId) -> Option<CellId> {
        let seat = self.control.latest().seat_of(agent)?;
        (seat.cell != self.cell).then_some(seat.cell)
    }

    fn given_up(&self) -> Vec<CellId> {
        self.control.latest().given_up.keys().copied().collect()
    }

    fn site_of(&self, cell: CellId) -> Option<SiteId> {
        let parts = self.control.latest();
        parts.cells.get(&cell).map(|cell| cell.home.clone())
    }

    fn site_ails(&self) -> bool {
        let parts = self.control.latest();
        let home = parts.cells.get(&self.cell).map(|cell| &cell.home);
        let site = home.and_then(|home| parts.sites.get(home));
        site.is_some_and(|site| site.state != SiteState::Up || site.drained.is_some())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use api::Homes;
    use domain::control::buckets::BUCKETS;
    use domain::control::state::{Cell, ControlParts, Node, StoredPlan};
    use domain::ids::{PlanVersion, StaffId};

    use super::*;

    const TWO: CellId = CellId(2);

    /// Builds a control state with the sample routing configuration, in which cell 2 owns the upper
    /// half of the buckets of the account's region.
    fn two_cells(account: &str) -> ControlParts {
        let plan = wire::floor::parse(wire::floor::SAMPLE).unwrap();
        let region = plan.accounts[&AccountId::new(account).unwrap()]
            .site
            .clone();
        let half = usize::from(BUCKETS / 2);
        let cell = |name: &str| Cell {
            name: name.to_owned(),
            home: region.clone(),
            members: BTreeMap::new(),
            deputies: BTreeMap::new(),
            running: true,
        };
        let mut parts = ControlParts {
            cells: BTreeMap::from([(FIRST_CELL, cell("main")), (TWO, cell("second"))]),
            plans: vec![Arc::new(StoredPlan {
                version: PlanVersion(1),
                wall_ms: 0,
                by: StaffId::new("op").unwrap(),
                plan: Arc::new(plan),
            })],
            ..ControlParts::default()
        };
        let cells = [vec![FIRST_CELL; half], vec![TWO; half]].concat();
        parts.buckets.first = Some(FIRST_CELL);
        parts.buckets.regions.insert(region, cells);
        parts
    }

    fn account() -> String {
        let plan = wire::floor::parse(wire::floor::SAMPLE).unwrap();
        plan.accounts.keys().next().unwrap().to_string()
    }

    fn homes(parts: ControlParts) -> (watch::Sender<Arc<ControlParts>>, ControlHomes) {
        let (says, control) = watch::channel(Arc::new(parts));
        (says, ControlHomes::new(control.into()))
    }

    fn cells_of(homes: &ControlHomes) -> Vec<CellId> {
        let found = (0..64).map(|n| homes.of_customer(&account(), &format!("c{n}")).unwrap());
        let mut found: Vec<_> = found.collect();
        found.sort();
        found.dedup();
        found
    }

    #[test]
    fn customers_are_routed_to_the_cell_that_owns_their_bucket() {
        let (_says, homes) = homes(two_cells(&account()));
        assert_eq!(cells_of(&homes), [FIRST_CELL, TWO]);
    }

    #[test]
    fn agent_maps_to_one_cell_before_and_after_its_site_gets_a_cell() {
        let mut parts = two_cells(&account());
        let plan = Arc::clone(&parts.plans[0].plan);
        let region = parts.buckets.regions.keys().next().unwrap().clone();
        let mut agents = plan.agents.iter();
        let (agent, _) = agents.find(|(_, agent)| agent.site == region).unwrap();
        parts
            .buckets
            .regions
            .insert(region.clone(), vec![FIRST_CELL; usize::from(BUCKETS)]);
        let (says, homes) = homes(parts.clone());
        assert_eq!(homes.of_agent(agent.as_str()), FIRST_CELL);
        parts
            .buckets
            .regions
            .insert(region, vec![TWO; usize::from(BUCKETS)]);
        says.send_replace(Arc::new(parts));
        assert_eq!(homes.of_agent(agent.as_str()), TWO);
    }

    #[test]
    fn all_cells_includes_a_cell_that_is_not_running_yet() {
        let mut parts = two_cells(&account());
        parts.cells.get_mut(&TWO).unwrap().running = false;
        let (_says, homes) = homes(parts);
        assert_eq!(
            cells_of(&homes),
            [FIRST_CELL, TWO],
            "customers are already routed to the new cell"
        );
        assert_eq!(homes.all_cells(), [FIRST_CELL, TWO]);
        assert_eq!(homes.cells(), [FIRST_CELL]);
    }

    #[test]
    fn single_cell_receives_all_customers() {
        let mut parts = two_cells(&account());
        parts.cells.remove(&TWO);
        for cells in parts.buckets.regions.values_mut() {
            cells.fill(FIRST_CELL);
        }
        let (_says, homes) = homes(parts);
        assert_eq!(cells_of(&homes), [FIRST_CELL]);
    }

    #[test]
    fn unknown_or_missing_cell_is_refused_with_a_retry_hint() {
        let mut parts = two_cells(&account());
        parts.cells.remove(&FIRST_CELL);
        parts.cells.remove(&TWO);
        let (says, homes) = homes(parts);
        let refused = homes.of_customer(&account(), "ming").unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::BucketElsewhere);
        assert!(refused.retry_after_ms > 0);
        says.send_replace(Arc::default());
        let refused = homes.of_customer(&account(), "ming").unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::ClusterForming);
        assert!(refused.retry_after_ms > 0);
    }

    #[test]
    fn peer_cells_are_the_other_running_cells() {
        use router::Neighbours as _;
        let mut parts = two_cells(&account());
        let (says, control) = watch::channel(Arc::new(parts.clone()));
        let neighbours = ControlNeighbours::new(control.into(), FIRST_CELL);
        assert_eq!(neighbours.cells(), [TWO]);
        parts.cells.get_mut(&TWO).unwrap().running = false;
        says.send_replace(Arc::new(parts));
        assert_eq!(neighbours.cells(), []);
    }

    #[test]
    fn registry_reports_versions_and_buckets_from_the_control_state() {
        let mut parts = two_cells(&account());
        let node = Node {
            name: "sha-n1".parse().unwrap(),
            site: SiteId::new("sha").unwrap(),
            addresses: domain::control::command::Addresses {
                peer: "127.0.0.1:1".to_owned(),
                api: "127.0.0.1:2".to_owned(),
            },
            program: "1".to_owned(),
            machine: MachineVersion(2),
            request_id: None,
            fingerprint: 0,
            joined_wall_ms: 0,
            leaving: None,
            drained: None,
            absent: false,
            removed_wall_ms: None,
        };
        parts.nodes.insert(NodeId(3), node);
        let held = parts.buckets.held_by(TWO);
        let (says, control) = watch::channel(Arc::new(parts));
        let registry = ControlRegistry::new(control.into());
        assert_eq!(registry.machine_version(3), Some(MachineVersion(2)));
        assert_eq!(registry.machine_version(4), None);
        assert_eq!(registry.buckets(TWO), Some(held));
        says.send_replace(Arc::default());
        assert_eq!(
            registry.buckets(TWO),
            None,
            "buckets are unknown until a cell is running"
        );
    }
}
