//! Which cell is whose home, and what a cell is told of it, as this node's control replica says.
//! Promise: every call reads the newest state that has reached this node; nothing is remembered.
//! Not here: the map itself (`domain::control`), the cell's own word on it (`domain::cell`).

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

/// Retry hint where the map names a cell that has not reached this node, in milliseconds: the control
/// group's entry is on its way.
const RETRY_CELL_MS: u64 = 250;

/// A list over all cells waits no longer for the control group: without a quorum it may never say which there are.
const SETTLED_WAIT: Duration = Duration::from_secs(1);
/// One look at whether the control replica has caught up.
const LOOK_WAIT: Duration = Duration::from_secs(1);

/// Whether this node knows all cells: its control replica has caught up with the group since the node started.
#[derive(Clone)]
pub(crate) struct Known(watch::Receiver<bool>);

impl Known {
    /// Finds out, until `stop`.
    pub(crate) fn follow(env: &Env, group: GroupHandle<ControlMachine>, stop: Stop) -> Self {
        let (says, known) = watch::channel(false);
        let finding = async move {
            while let Err(ReadError::QuorumLost) = group.recovered(LOOK_WAIT).await {}
            says.send_replace(true);
        };
        let finding = async move {
            stop.unless(finding).await;
        };
        env.edge.spawn("known cells", finding).detach();
        Self(known)
    }

    /// Waits until it does, no longer than `within`; whether it does.
    pub(crate) async fn soon(&self, within: Duration) -> bool {
        let mut known = self.0.clone();
        let found = timeout(within, known.wait_for(|known| *known)).await;
        found.is_ok_and(|found| found.is_ok())
    }

    /// Who has not said yet which cells there are.
    pub(crate) fn untold(&self) -> Option<String> {
        (!*self.0.borrow()).then(|| CONTROL_NAME.to_owned())
    }
}

/// Finds homes for the edge of this node.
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

    /// The same for whoever lists what all cells have.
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
        // Whom nobody knows is refused there.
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

/// What the leaders of this node's cells copy from the control group.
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
        // While none runs, regions still go to cells that are made for them.
        if !parts.cells.values().any(|cell| cell.running) {
            return None;
        }
        Some(parts.buckets.held_by(cell))
    }
}

/// What is wrong on our side: by this node's own connections, and by what is declared of sites.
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

/// The cells beside one.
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

    /// The sample plan; cell 2 holds the upper half of the buckets of the account's region.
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
    fn customers_of_one_account_are_sent_to_the_cells_of_their_buckets() {
        let (_says, homes) = homes(two_cells(&account()));
        assert_eq!(cells_of(&homes), [FIRST_CELL, TWO]);
    }

    #[test]
    fn an_agent_stays_in_one_cell_when_the_site_gets_its_own_later() {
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
    fn what_holds_everywhere_reaches_a_cell_that_is_about_to_run() {
        let mut parts = two_cells(&account());
        parts.cells.get_mut(&TWO).unwrap().running = false;
        let (_says, homes) = homes(parts);
        assert_eq!(
            cells_of(&homes),
            [FIRST_CELL, TWO],
            "customers are sent there"
        );
        assert_eq!(homes.all_cells(), [FIRST_CELL, TWO]);
        assert_eq!(homes.cells(), [FIRST_CELL]);
    }

    #[test]
    fn with_one_cell_everybody_goes_to_it() {
        let mut parts = two_cells(&account());
        parts.cells.remove(&TWO);
        for cells in parts.buckets.regions.values_mut() {
            cells.fill(FIRST_CELL);
        }
        let (_says, homes) = homes(parts);
        assert_eq!(cells_of(&homes), [FIRST_CELL]);
    }

    #[test]
    fn a_cell_that_has_not_reached_this_node_and_none_at_all_are_refused_with_a_retry_hint() {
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
    fn neighbours_are_the_cells_that_run_beside_ours() {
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
    fn a_cells_leader_learns_versions_and_buckets_from_the_control_group() {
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
            "before the first cell nobody knows"
        );
    }
}
