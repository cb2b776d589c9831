//! Maps customers and agents to cells, and exposes the control state to the cells, based on the
//! local control replica.
//!
//! Every call reads the latest state that this node has applied, and nothing is cached. The
//! `topology` crate defines the shard map, and the `acd` crate enforces each cell's own record of
//! what it owns.

use std::collections::BTreeMap;
use std::time::Duration;

use cell::actors::{CellRegistry, ClientEdge, FaultAttribution};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use platform::Env;
use ports::ReadError;
use ports::requests::errors::{self, RefusalExt as _, field_invalid, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use raft::GroupHandle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use topology::RoutingValidationError;
use topology::command::FIRST_CELL;
use topology::customers::accounts::AccountHistory;
use topology::customers::home::{AgentPlacement, HomeCellError};
use topology::sites::SiteState;
use types::buckets::OwnedBuckets;
use types::ids::{
    AccountId, AgentId, CellId, CustomerKey, LogIndex, MachineVersion, NodeId, SiteId,
};
use types::routing_config::{Residency, RoutingConfig};

use crate::control_state::{CONTROL_NAME, ControlMachine, ControlStateWatch};
use crate::forward::connected_edges::ConnectedEdges;

/// Retry hint, in milliseconds, for when the shard map refers to a cell whose control group entry
/// has not reached this node yet.
const RETRY_CELL_MS: u64 = 250;

/// Maximum time that a cross-cell listing waits for the control replica to catch up. Without a
/// quorum it may never learn the full set of cells.
const LISTING_SYNC_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for one check of whether the control replica has caught up.
const SYNC_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which a new router waits for the control replica to catch up. After that, it follows
/// the replica as it is, because the control group may have no quorum.
const ROUTER_SYNC_TIMEOUT: Duration = Duration::from_secs(15);

/// Tracks whether the local control replica has caught up since the node started, and therefore
/// knows all cells.
#[derive(Clone)]
pub struct ControlSync(watch::Receiver<bool>);

impl ControlSync {
    /// Spawns a task that waits for the control replica to catch up, until `stop` is canceled.
    pub fn spawn(env: &Env, group: GroupHandle<ControlMachine>, stop: CancellationToken) -> Self {
        let (sender, known) = watch::channel(false);
        let catch_up = async move {
            while let Err(ReadError::QuorumLost) = group.wait_for_recovery(SYNC_CHECK_TIMEOUT).await
            {
            }
            sender.send_replace(true);
        };
        let catch_up = async move {
            // Check `stop` first, because a replica that has shut down also ends the wait.
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = catch_up => {}
            }
        };
        env.edge.spawn("control catch-up", catch_up).detach();
        Self(known)
    }

    /// Waits up to `within` for the control replica to catch up. Returns true if it has.
    pub async fn wait(&self, within: Duration) -> bool {
        let mut known = self.0.clone();
        let found = timeout(within, known.wait_for(|known| *known)).await;
        found.is_ok_and(|found| found.is_ok())
    }

    /// Returns the control group's name if the local replica has not caught up yet, in which case
    /// the set of cells may be incomplete.
    pub fn pending_group(&self) -> Option<String> {
        (!*self.0.borrow()).then(|| CONTROL_NAME.to_owned())
    }
}

/// Tells this node's edge which cell serves a given customer or agent.
pub struct ControlShardMap {
    control: ControlStateWatch,
    control_sync: Option<ControlSync>,
}

impl ControlShardMap {
    /// Creates a shard map that follows the local control state.
    pub fn new(control: ControlStateWatch) -> Self {
        Self { control, control_sync: None }
    }

    /// Makes cross-cell listings wait for the control replica to catch up, and report if it has
    /// not.
    pub fn with_control_sync(self, control_sync: ControlSync) -> Self {
        let control_sync = Some(control_sync);
        Self { control_sync, ..self }
    }

    fn first(&self) -> CellId {
        self.control.latest().buckets.default_cell.unwrap_or(FIRST_CELL)
    }
}

impl cell::handlers::CellLocator for ControlShardMap {
    fn cell_for_customer(&self, account: &str, customer: &str) -> Result<CellId, Refusal> {
        let account = AccountId::new(account).map_err(|error| field_invalid("account", error))?;
        let customer =
            CustomerKey::new(customer).map_err(|error| field_invalid("customer", error))?;
        let home = self.control.latest().home_cell(&account, &customer);
        home.map_err(|no_home| match no_home {
            HomeCellError::Forming => errors::forming("the first cell"),
            HomeCellError::OutsideResidency => {
                refusal(ErrorReason::ClusterForming, no_home.to_string()).retry(RETRY_CELL_MS)
            }
            HomeCellError::UnknownCell { .. } => {
                refusal(ErrorReason::MigrationInProgress, no_home.to_string()).retry(RETRY_CELL_MS)
            }
        })
    }

    fn account_history(&self, account: &AccountId) -> Option<AccountHistory> {
        self.control.latest().accounts.get(account).cloned()
    }

    fn residencies(&self) -> BTreeMap<AccountId, Residency> {
        self.control.latest().residencies()
    }

    fn placement_errors(&self, config: &RoutingConfig) -> Vec<RoutingValidationError> {
        self.control.latest().proposal_errors(config)
    }

    fn has_node_at(&self, site: &SiteId) -> bool {
        self.control.latest().member_nodes().any(|(_, node)| node.site == *site)
    }

    fn cell_for_agent(&self, agent: &str) -> CellId {
        self.agent_placement(agent).cell
    }

    fn agent_placement(&self, agent: &str) -> AgentPlacement {
        let agent = AgentId::new(agent).ok();
        let state = self.control.latest();
        let seat = agent.and_then(|agent| state.agent_placement(&agent));
        // Send unknown agents to the first cell, which refuses them.
        seat.unwrap_or(AgentPlacement {
            cell: state.buckets.default_cell.unwrap_or(FIRST_CELL),
            since: LogIndex(0),
        })
    }

    fn is_agent_placement_provisional(&self, agent: &AgentId) -> bool {
        self.control.latest().is_agent_placement_provisional(agent)
    }

    fn default_cell(&self) -> CellId {
        self.first()
    }

    fn cells(&self) -> Vec<CellId> {
        running(&self.control)
    }

    fn all_cells(&self) -> Vec<CellId> {
        self.control.latest().cells.keys().copied().collect()
    }

    fn cell_name(&self, cell: CellId) -> String {
        self.control.latest().cell_name(cell)
    }

    fn wait_until_synced(&self) -> BoxFuture<'_, ()> {
        let settled = async {
            if let Some(known) = &self.control_sync {
                known.wait(LISTING_SYNC_TIMEOUT).await;
            }
        };
        settled.boxed()
    }

    fn unsynced_source(&self) -> Option<String> {
        self.control_sync.as_ref().and_then(ControlSync::pending_group)
    }
}

fn running(control: &ControlStateWatch) -> Vec<CellId> {
    let state = control.latest();
    let running = state.cells.iter().filter(|(_, cell)| cell.running);
    running.map(|(id, _)| *id).collect()
}

/// Supplies local cell leaders with facts from the control group: each node's state machine
/// version, and the customer hash buckets (partitions of the customers) that each cell serves.
pub(crate) struct ControlRegistry {
    control: ControlStateWatch,
}

impl ControlRegistry {
    pub(crate) fn new(control: ControlStateWatch) -> Self {
        Self { control }
    }
}

impl CellRegistry for ControlRegistry {
    fn machine_version(&self, node: u64) -> Option<MachineVersion> {
        let state = self.control.latest();
        state.nodes.get(&NodeId(node)).map(|node| state.usable_version(node))
    }

    fn buckets(&self, cell: CellId) -> Option<OwnedBuckets> {
        let state = self.control.latest();
        // Until some cell is running, regions may still be assigned to cells that are being created
        // for them.
        if !state.cells.values().any(|cell| cell.running) {
            return None;
        }
        Some(state.buckets.held_by(cell))
    }
}

/// Decides whether a client's silence may be caused by a server outage, based on this node's
/// connections and the recorded health of sites.
pub(crate) struct OutageDetector {
    connected_edges: ConnectedEdges,
    control: ControlStateWatch,
}

impl OutageDetector {
    pub(crate) fn new(connected_edges: &ConnectedEdges, control: &ControlStateWatch) -> Self {
        Self { connected_edges: connected_edges.clone(), control: control.clone() }
    }
}

impl FaultAttribution for OutageDetector {
    fn is_edge_unreachable(&self, edge: &ClientEdge) -> bool {
        self.connected_edges.is_server_fault(edge)
    }

    fn is_degraded(&self, site: &SiteId) -> bool {
        let state = self.control.latest();
        let site = state.sites.get(site);
        site.is_some_and(|site| site.state != SiteState::Up)
    }
}

/// Gives one cell's router, which requests agents from other cells, information about those cells.
pub(crate) struct ControlPeerCells {
    control: ControlStateWatch,
    control_sync: ControlSync,
    started: Instant,
    cell: CellId,
}

impl ControlPeerCells {
    pub(crate) fn new(control: ControlStateWatch, control_sync: ControlSync, cell: CellId) -> Self {
        let started = Instant::now();
        Self { control, control_sync, started, cell }
    }
}

impl cell::router_task::CellDirectory for ControlPeerCells {
    fn cells(&self) -> Vec<CellId> {
        let mut cells = running(&self.control);
        cells.retain(|id| *id != self.cell);
        cells
    }

    fn cell_of(&self, agent: &AgentId) -> Option<CellId> {
        let seat = self.control.latest().agent_placement(agent)?;
        (seat.cell != self.cell).then_some(seat.cell)
    }

    fn abandoned_cells(&self) -> Vec<CellId> {
        self.control.latest().abandoned_cells.keys().copied().collect()
    }

    fn site_of(&self, cell: CellId) -> Option<SiteId> {
        let state = self.control.latest();
        state.cells.get(&cell).map(|cell| cell.home.clone())
    }

    fn is_site_unhealthy(&self) -> bool {
        let state = self.control.latest();
        let home = state.cells.get(&self.cell).map(|cell| &cell.home);
        let site = home.and_then(|home| state.sites.get(home));
        site.is_some_and(|site| site.state != SiteState::Up || site.drained.is_some())
    }

    fn control_records(&self) -> Option<records::Records> {
        let is_current = self.control_sync.pending_group().is_none();
        (is_current || self.started.elapsed() >= ROUTER_SYNC_TIMEOUT)
            .then(|| self.control.records())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use cell::handlers::CellLocator;
    use topology::state::{CellRecord, ControlState, NodeRecord, StoredRoutingConfig};
    use types::buckets::BUCKETS;
    use types::ids::{RoutingConfigVersion, StaffId};

    use super::*;

    const TWO: CellId = CellId(2);

    /// Builds a control state with the sample routing configuration, in which cell 2 serves half of
    /// the account's customers: the upper half of the hash buckets that partition the customers of
    /// the account's site.
    fn two_cells(account: &str) -> ControlState {
        let config = codec::routing_toml::parse(codec::routing_toml::SAMPLE).unwrap();
        let region = config.channel_accounts[&AccountId::new(account).unwrap()].site.clone();
        let half = usize::from(BUCKETS / 2);
        let cell = |name: &str| CellRecord {
            name: name.to_owned(),
            home: region.clone(),
            voters: Default::default(),
            copies: BTreeMap::new(),
            running: true,
        };
        let mut state = ControlState {
            cells: BTreeMap::from([(FIRST_CELL, cell("main")), (TWO, cell("second"))]),
            routing_configs: vec![Arc::new(StoredRoutingConfig {
                version: RoutingConfigVersion(1),
                wall_ms: 0,
                by: StaffId::new("op").unwrap(),
                config: Arc::new(config),
                source: "".into(),
            })],
            ..ControlState::default()
        };
        let cells = [vec![FIRST_CELL; half], vec![TWO; half]].concat();
        state.buckets.default_cell = Some(FIRST_CELL);
        state.buckets.regions.insert(region, cells);
        state
    }

    fn account() -> String {
        let config = codec::routing_toml::parse(codec::routing_toml::SAMPLE).unwrap();
        config.channel_accounts.keys().next().unwrap().to_string()
    }

    fn shard_map(state: ControlState) -> (watch::Sender<Arc<ControlState>>, ControlShardMap) {
        let (sender, control) = watch::channel(Arc::new(state));
        (sender, ControlShardMap::new(control.into()))
    }

    fn cells_of(shard_map: &ControlShardMap) -> Vec<CellId> {
        let found =
            (0..64).map(|n| shard_map.cell_for_customer(&account(), &format!("c{n}")).unwrap());
        let mut found: Vec<_> = found.collect();
        found.sort();
        found.dedup();
        found
    }

    #[test]
    fn customers_are_routed_to_the_cell_that_owns_their_bucket() {
        let (_sender, homes) = shard_map(two_cells(&account()));
        assert_eq!(cells_of(&homes), [FIRST_CELL, TWO]);
    }

    #[test]
    fn agent_maps_to_one_cell_before_and_after_its_site_gets_a_cell() {
        let mut state = two_cells(&account());
        let config = Arc::clone(&state.routing_configs[0].config);
        let region = state.buckets.regions.keys().next().unwrap().clone();
        let mut agents = config.agents.iter();
        let (agent, _) = agents.find(|(_, agent)| agent.site == region).unwrap();
        state.buckets.regions.insert(region.clone(), vec![FIRST_CELL; usize::from(BUCKETS)]);
        let (sender, homes) = shard_map(state.clone());
        assert_eq!(homes.cell_for_agent(agent.as_str()), FIRST_CELL);
        state.buckets.regions.insert(region, vec![TWO; usize::from(BUCKETS)]);
        sender.send_replace(Arc::new(state));
        assert_eq!(homes.cell_for_agent(agent.as_str()), TWO);
    }

    #[test]
    fn all_cells_includes_a_cell_that_is_not_running_yet() {
        let mut state = two_cells(&account());
        state.cells.get_mut(&TWO).unwrap().running = false;
        let (_sender, homes) = shard_map(state);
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
        let mut state = two_cells(&account());
        state.cells.remove(&TWO);
        for cells in state.buckets.regions.values_mut() {
            cells.fill(FIRST_CELL);
        }
        let (_sender, homes) = shard_map(state);
        assert_eq!(cells_of(&homes), [FIRST_CELL]);
    }

    #[test]
    fn unknown_or_missing_cell_is_refused_with_a_retry_hint() {
        let mut state = two_cells(&account());
        state.cells.remove(&FIRST_CELL);
        state.cells.remove(&TWO);
        let (sender, homes) = shard_map(state);
        let refused = homes.cell_for_customer(&account(), "ming").unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::MigrationInProgress);
        assert!(refused.retry_after_ms > 0);
        sender.send_replace(Arc::default());
        let refused = homes.cell_for_customer(&account(), "ming").unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::ClusterForming);
        assert!(refused.retry_after_ms > 0);
    }

    #[test]
    fn peer_cells_are_the_other_running_cells() {
        use cell::router_task::CellDirectory as _;
        let mut state = two_cells(&account());
        let (sender, control) = watch::channel(Arc::new(state.clone()));
        let control_sync = ControlSync(watch::channel(true).1);
        let neighbours = ControlPeerCells::new(control.into(), control_sync, FIRST_CELL);
        assert_eq!(neighbours.cells(), [TWO]);
        state.cells.get_mut(&TWO).unwrap().running = false;
        sender.send_replace(Arc::new(state));
        assert_eq!(neighbours.cells(), []);
    }

    #[test]
    fn registry_reports_versions_and_buckets_from_the_control_state() {
        let mut state = two_cells(&account());
        let node = NodeRecord {
            credential: topology::command::NodeCredential::default(),
            name: "sha-n1".parse().unwrap(),
            site: SiteId::new("sha").unwrap(),
            addresses: topology::command::NodeAddresses {
                peer: "127.0.0.1:1".to_owned(),
                api: "127.0.0.1:2".to_owned(),
            },
            software_version: "1".to_owned(),
            machine_version: MachineVersion(99),
            request_id: None,
            fingerprint: 0,
            decommissioning: None,
            drained: None,
            absent: false,
            removed_wall_ms: None,
        };
        state.nodes.insert(NodeId(3), node);
        let held = state.buckets.held_by(TWO);
        let (sender, control) = watch::channel(Arc::new(state.clone()));
        let registry = ControlRegistry::new(control.into());
        // The node's version counts only once the upgrade is finalized.
        assert_eq!(registry.machine_version(3), Some(types::version::FIRST_VERSION));
        state.cluster_version = MachineVersion(99);
        sender.send_replace(Arc::new(state));
        assert_eq!(registry.machine_version(3), Some(MachineVersion(99)));
        assert_eq!(registry.machine_version(4), None);
        assert_eq!(registry.buckets(TWO), Some(held));
        sender.send_replace(Arc::default());
        assert_eq!(registry.buckets(TWO), None, "buckets are unknown until a cell is running");
    }
}
