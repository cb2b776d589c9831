//! In-memory record stores and a service context, for the unit tests of services.
//!
//! The report benchmark needs this file in an optimized build. The server never refers to it, so the
//! linker omits it. Everything else belongs in the submodules, which a release build excludes. This
//! matters most for entities, which register themselves in every binary.

#[cfg(any(test, debug_assertions))]
mod hooks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use platform::config::Config;
use platform::keyring::Keyring;
use platform::{Env, WallClock};
use ports::requests::errors::quorum_lost;
use ports::{RecordReplica, RecordStore};
use proto_api::rpc::Rpc;
use proto_api::v1::{Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use records::{Event, Query, QueryResult, Records, Time, Txn, TxnResult};
use tokio::sync::watch;
use types::ids::MachineVersion;
use types::routing_config::{Residency, RoutingConfig};
use types::version::NEWEST_VERSION;

use crate::{
    ApiClient, ClusterView, Registry, ServiceContext, StaffDirectory, StaffUser, Store, Vault,
};

#[cfg(any(test, debug_assertions))]
pub use hooks::{
    MemoryAuditLog, WithoutAccount, fill, leave_room_for_staff_only, put_with_former_period,
    second_node, set_retention,
};

/// Registers a service that the service under test depends on, and returns what `register` returns.
///
/// The neighbor serves its RPCs and its handle, but does nothing by itself: it has no routes, workers,
/// jobs or background tasks. It also stays out of the node's extensions and problems.
pub fn as_neighbor<T>(
    context: &ServiceContext,
    registry: &mut Registry,
    register: impl FnOnce(&ServiceContext, &mut Registry) -> T,
) -> T {
    let context = ServiceContext {
        extensions: crate::Extensions::default(),
        problems: ports::Problems::default(),
        stop: tokio_util::sync::CancellationToken::new(),
        ..context.clone()
    };
    context.stop.cancel();

    let mut own = Registry::default();
    let neighbor = register(&context, &mut own);
    registry.methods.extend(&own.methods);
    neighbor
}

/// The record store of one group, without replication.
pub struct MemoryGroup {
    records: Mutex<Records>,
    revision: watch::Sender<u64>,
    has_quorum: AtomicBool,
    quorum_reads: AtomicUsize,
}

impl MemoryGroup {
    /// Appends an event to the feed, as the ACD does.
    pub fn append_event(&self, event: Event, wall_ms: u64) {
        let mut records = self.records.lock();
        records.append_event(event, wall_ms);
        self.revision.send_replace(records.revision());
    }
}

impl RecordReplica for MemoryGroup {
    fn records(&self) -> Records {
        self.records.lock().clone()
    }

    fn revisions(&self) -> watch::Receiver<u64> {
        self.revision.subscribe()
    }

    fn leader_term(&self) -> Option<u64> {
        self.has_quorum.load(Ordering::Relaxed).then_some(1)
    }
}

/// A cell as a service sees it, which fails a test that reads it on the wrong thread.
struct CellReplica(Arc<MemoryGroup>);

impl RecordReplica for CellReplica {
    fn records(&self) -> Records {
        let mut records = self.0.records();
        records.set_nonblocking();
        records
    }

    fn revisions(&self) -> watch::Receiver<u64> {
        self.0.revisions()
    }

    fn leader_term(&self) -> Option<u64> {
        self.0.leader_term()
    }
}

/// The stores of the control group and of the cells 1 and 2.
pub struct MemoryStore {
    /// The groups, by number.
    pub groups: [Arc<MemoryGroup>; 3],
    /// The groups that are listed as running. The others serve all the same, as a new cell does.
    pub running: Mutex<Vec<u32>>,
    clock: Arc<dyn WallClock>,
    has_cell_replicas: bool,
    /// The transactions that were attached to calls. A call carries a position in this list.
    attached: Mutex<Vec<Txn>>,
}

impl MemoryStore {
    fn leader(&self, group: u32) -> Result<&MemoryGroup, Refusal> {
        let group = self.groups.get(group as usize).map(Arc::as_ref);
        group.filter(|group| group.is_leader()).ok_or_else(quorum_lost)
    }
}

#[dyn_async::dyn_async]
impl RecordStore for MemoryStore {
    fn groups(&self) -> Vec<u32> {
        self.running.lock().clone()
    }

    async fn query(
        &self,
        group: u32,
        query: Query,
        newer_than: Option<u64>,
    ) -> Result<QueryResult, Refusal> {
        let group = self.leader(group)?;
        group.quorum_reads.fetch_add(1, Ordering::Relaxed);
        let mut revisions = group.revisions();
        let newer = revisions.wait_for(|revision| newer_than.is_none_or(|known| *revision > known));
        drop(tokio::time::timeout(std::time::Duration::from_secs(3), newer).await);
        Ok(group.records().query(&query))
    }

    async fn commit(&self, group: u32, txn: Txn, _may_wait: bool) -> Result<TxnResult, Refusal> {
        let group = self.leader(group)?;
        let now_ms = self.clock.now_ms();
        let mut records = group.records.lock();
        let result = records.apply(&txn, Time { wall_ms: now_ms });
        group.revision.send_replace(records.revision());
        Ok(result)
    }

    async fn confirm_reads(&self) -> Result<(), Refusal> {
        Ok(())
    }

    fn replica(&self, group: u32) -> Option<Arc<dyn RecordReplica>> {
        let replica = self.groups.get(group as usize)?.clone();
        match group {
            0 => Some(replica),
            _ if self.has_cell_replicas => Some(Arc::new(CellReplica(replica))),
            _ => None,
        }
    }

    fn encode_txn(&self, txn: &Txn) -> Vec<u8> {
        let mut attached = self.attached.lock();
        attached.push(txn.clone());
        (attached.len() - 1).to_le_bytes().to_vec()
    }

    fn decode_txn(&self, bytes: &[u8]) -> Result<Txn, Refusal> {
        let position = bytes.try_into().ok().map(usize::from_le_bytes);
        let txn = position.and_then(|position| self.attached.lock().get(position).cloned());
        txn.ok_or_else(|| ports::requests::errors::internal("the attached transaction is unknown"))
    }
}

/// A view of the cluster that a test can change. By default, it has no routing configuration, one
/// node `fra-n1`, and every customer in cell 1.
pub struct MemoryCluster {
    /// The active routing configuration.
    pub routing: Mutex<Option<Arc<RoutingConfig>>>,
    /// The cluster's nodes.
    pub nodes: Mutex<Vec<crate::ClusterNode>>,
    /// The cells that count as abandoned.
    pub abandoned_cells: Mutex<Vec<u32>>,
    /// The data format that is finalized. By default, it is the newest.
    pub version: Mutex<MachineVersion>,
    /// The number of the control group's voters.
    pub voters: Mutex<usize>,
    cells_by_suffix: Mutex<BTreeMap<&'static str, Vec<u32>>>,
}

impl Default for MemoryCluster {
    fn default() -> Self {
        let node = reachable_node("fra-n1", "fra");
        Self {
            routing: Mutex::default(),
            nodes: Mutex::new(vec![node]),
            abandoned_cells: Mutex::default(),
            version: Mutex::new(NEWEST_VERSION),
            voters: Mutex::new(1),
            cells_by_suffix: Mutex::default(),
        }
    }
}

/// Returns a healthy node that advertises `https://SITE.example.com`.
pub fn reachable_node(name: &str, site: &str) -> crate::ClusterNode {
    crate::ClusterNode {
        name: name.to_owned(),
        site: site.to_owned(),
        advertised: format!("https://{site}.example.com").into(),
        is_reachable: true,
        ..crate::ClusterNode::default()
    }
}

impl ClusterView for MemoryCluster {
    fn routing_config(&self) -> Option<Arc<RoutingConfig>> {
        self.routing.lock().clone()
    }

    fn first_cell(&self) -> Option<u32> {
        Some(1)
    }

    fn is_abandoned(&self, cell: u32) -> bool {
        self.abandoned_cells.lock().contains(&cell)
    }

    fn presumed_leader(&self, _cell: u32) -> Option<String> {
        self.nodes.lock().first().map(|node| node.name.clone())
    }

    fn cell_for_customer(&self, account: &str, _customer: &str) -> Result<u32, Refusal> {
        Ok(self.account_cells(account)?[0])
    }

    fn account_cells(&self, account: &str) -> Result<Vec<u32>, Refusal> {
        let placed = self.cells_by_suffix.lock();
        let found = placed.iter().find(|(suffix, _)| account.ends_with(**suffix));
        Ok(found.map_or_else(|| vec![1], |(_, cells)| cells.clone()))
    }

    fn cell_residency(&self, cell: u32) -> Residency {
        let mut residencies = self.residencies();
        residencies.retain(|account, _| {
            self.account_cells(account.as_str()).is_ok_and(|cells| cells.contains(&cell))
        });
        residencies.values().fold(Residency::default(), |all, one| all.intersect(one))
    }

    fn voter_count(&self) -> usize {
        *self.voters.lock()
    }

    fn cluster_version(&self) -> MachineVersion {
        *self.version.lock()
    }

    fn nodes(&self) -> Vec<crate::ClusterNode> {
        self.nodes.lock().clone()
    }
}

/// Runs every peer call on this node, regardless of the node that it names.
#[derive(Default)]
pub struct LoopbackPeers(crate::PeerHandlers);

#[dyn_async::dyn_async]
impl crate::Peers for LoopbackPeers {
    fn serve(&self, method: &'static str, handler: &Arc<dyn crate::PeerHandler>) {
        self.0.insert(method, handler);
    }

    async fn call(
        &self,
        _node: &str,
        method: &'static str,
        request: bytes::Bytes,
        _timeout: std::time::Duration,
    ) -> Result<bytes::Bytes, Refusal> {
        self.0.handle(method, request).await
    }
}

/// A directory of users with these names and roles. An agent works under their user name.
pub struct FixedStaff(pub &'static [(&'static str, Role)]);

impl FixedStaff {
    /// Returns the principal of the user with this name. Its role is unspecified if there is none.
    pub fn principal(&self, name: &str) -> Principal {
        let user = self.0.iter().find(|user| user.0 == name);
        let role = user.map_or(Role::Unspecified, |user| user.1);
        Principal {
            role: role.into(),
            name: name.to_owned(),
            agent: if role == Role::Agent { name } else { "" }.to_owned(),
            ..Principal::default()
        }
    }
}

impl StaffDirectory for FixedStaff {
    fn list(&self) -> Result<Vec<StaffUser>, Refusal> {
        let user = |&(name, role): &(&str, Role)| StaffUser {
            name: name.to_owned(),
            display_name: name.to_uppercase(),
            role,
            agent: self.principal(name).agent,
            email: format!("{name}@acme.example"),
        };
        Ok(self.0.iter().map(user).collect())
    }

    fn get(&self, name: &str) -> Result<Option<StaffUser>, Refusal> {
        Ok(self.list()?.into_iter().find(|user| user.name == name))
    }
}

/// Creates a context on `env`, normally `platform::memory::env`, and returns its stores too.
pub fn context(env: Env, config: Config) -> (ServiceContext, Arc<MemoryStore>) {
    let group = |_| {
        Arc::new(MemoryGroup {
            records: Mutex::default(),
            revision: watch::Sender::new(0),
            has_quorum: AtomicBool::new(true),
            quorum_reads: AtomicUsize::new(0),
        })
    };
    let memory = Arc::new(MemoryStore {
        groups: std::array::from_fn(group),
        running: Mutex::new(vec![0, 1, 2]),
        clock: env.clock.clone(),
        has_cell_replicas: true,
        attached: Mutex::default(),
    });
    let keyring = Keyring::generate(&env.random);
    let config = watch::channel(config).1;
    let store = Store::new(memory.clone(), keyring.clone(), config.clone(), &env);
    let context = ServiceContext {
        vault: Vault::new(env.clone(), store.clone(), keyring.clone()),
        api: ApiClient::default(),
        cluster_id: env.random.uuid(),
        cluster: Arc::new(MemoryCluster::default()),
        node_name: "fra-n1".to_owned(),
        site: "fra".to_owned(),
        extensions: crate::Extensions::default(),
        privacy: crate::LateBound::default(),
        peers: Arc::new(LoopbackPeers::default()),
        problems: ports::Problems::default(),
        data_dir: "/data".into(),
        sends: crate::SendsInFlight::default(),
        stop: tokio_util::sync::CancellationToken::new(),
        env,
        store,
        keyring,
        config,
    };
    (context, memory)
}

/// Returns a call with `request` by the admin user `root`.
pub fn admin_call(request: &impl Rpc) -> ForwardCall {
    let principal =
        Principal { role: Role::Admin.into(), name: "root".to_owned(), ..Principal::default() };
    ForwardCall { principal: Some(Box::new(principal)), ..ForwardCall::new(request) }
}
