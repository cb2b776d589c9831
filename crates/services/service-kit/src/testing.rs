//! In-memory record stores and a service context, for the unit tests of services.

mod links;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use config::Config;
use keyring::Keyring;
use parking_lot::Mutex;
use platform::{Env, WallClock};
use ports::{AuditEvent, AuditLog, RecordReplica, RecordStore};
use proto_api::rpc::Rpc;
use proto_api::v1::{Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use records::{Event, Query, QueryResult, Records, Time, Txn, TxnResult};
use requests::errors::quorum_lost;
use tokio::sync::watch;
use types::ids::AccountId;
use types::routing_config::{Residency, RoutingConfig};

use crate::{ApiClient, ClusterView, ServiceContext, StaffDirectory, StaffUser, Store, Vault};

pub use links::{Enqueued, MemoryChannels, MemoryTickets, TicketState};

/// The record store of one group, without replication.
pub struct MemoryGroup {
    records: Mutex<Records>,
    revision: watch::Sender<u64>,
    has_quorum: AtomicBool,
    quorum_reads: AtomicUsize,
}

impl MemoryGroup {
    /// Takes the quorum away or restores it. Without one, only local reads work.
    pub fn set_quorum(&self, has_quorum: bool) {
        self.has_quorum.store(has_quorum, Ordering::Relaxed);
    }

    /// Returns the number of queries that the leader has answered.
    pub fn quorum_reads(&self) -> usize {
        self.quorum_reads.load(Ordering::Relaxed)
    }

    /// Appends an event to the feed, as the ACD does.
    pub fn append_event(&self, event: Event, wall_ms: u64) {
        let mut records = self.records.lock();
        records.append_event(event, wall_ms);
        self.revision.send_replace(records.revision());
    }

    /// Applies a transaction, for a test that writes the records of another service.
    pub fn apply(&self, txn: &Txn) {
        let mut records = self.records.lock();
        assert!(records.apply(txn, Time::default()).is_ok());
        self.revision.send_replace(records.revision());
    }

    /// Drops the events up to a sequence number, as a leader does when the feed is full.
    pub fn drop_events(&self, through: u64) {
        let mut records = self.records.lock();
        records.write(&Txn { trim_feed_through: through, ..Txn::default() }, Time::default(), None);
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

    fn is_leader(&self) -> bool {
        self.has_quorum.load(Ordering::Relaxed)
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

    fn is_leader(&self) -> bool {
        self.0.is_leader()
    }
}

/// The stores of the control group and of the cells 1 and 2.
pub struct MemoryStore {
    /// The groups, by number.
    pub groups: [Arc<MemoryGroup>; 3],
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

#[async_trait::async_trait]
impl RecordStore for MemoryStore {
    fn groups(&self) -> Vec<u32> {
        vec![0, 1, 2]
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

    async fn commit(&self, group: u32, txn: Txn) -> Result<TxnResult, Refusal> {
        let group = self.leader(group)?;
        let now_ms = self.clock.now_ms();
        let mut records = group.records.lock();
        let result = records.apply(&txn, Time { at_ms: now_ms, wall_ms: now_ms });
        group.revision.send_replace(records.revision());
        Ok(result)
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
        txn.ok_or_else(|| requests::errors::internal("the attached transaction is unknown"))
    }
}

/// A view of the cluster that a test can change. By default, it has no routing configuration, one
/// node `fra-n1`, and every customer in cell 1.
pub struct MemoryCluster {
    /// The active routing configuration.
    pub routing: Mutex<Option<Arc<RoutingConfig>>>,
    /// The cluster's nodes.
    pub nodes: Mutex<Vec<crate::ClusterNode>>,
    cells_by_suffix: Mutex<BTreeMap<&'static str, Vec<u32>>>,
}

impl Default for MemoryCluster {
    fn default() -> Self {
        let node = reachable_node("fra-n1", "fra");
        Self {
            routing: Mutex::default(),
            nodes: Mutex::new(vec![node]),
            cells_by_suffix: Mutex::default(),
        }
    }
}

impl MemoryCluster {
    /// Sets the cells, starting with the latest, of the accounts whose names end with `suffix`.
    pub fn place_accounts(&self, suffix: &'static str, cells: &[u32]) {
        self.cells_by_suffix.lock().insert(suffix, cells.to_vec());
    }
}

/// Returns a healthy node whose public URL is `https://SITE.example.com`.
pub fn reachable_node(name: &str, site: &str) -> crate::ClusterNode {
    crate::ClusterNode {
        name: name.to_owned(),
        site: site.to_owned(),
        public_url: format!("https://{site}.example.com"),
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

    fn cell_for_customer(&self, account: &str, _customer: &str) -> Result<u32, Refusal> {
        Ok(self.account_cells(account)?[0])
    }

    fn account_cells(&self, account: &str) -> Result<Vec<u32>, Refusal> {
        let placed = self.cells_by_suffix.lock();
        let found = placed.iter().find(|(suffix, _)| account.ends_with(**suffix));
        Ok(found.map_or_else(|| vec![1], |(_, cells)| cells.clone()))
    }

    fn nodes(&self) -> Vec<crate::ClusterNode> {
        self.nodes.lock().clone()
    }
}

/// A cluster after a channel account was removed from its routing configuration.
pub struct WithoutAccount(pub Arc<dyn ClusterView>, pub &'static str);

impl ClusterView for WithoutAccount {
    fn routing_config(&self) -> Option<Arc<RoutingConfig>> {
        let mut config = Arc::unwrap_or_clone(self.0.routing_config()?);
        config.channel_accounts.retain(|id, _| id.as_str() != self.1);
        Some(Arc::new(config))
    }

    fn first_cell(&self) -> Option<u32> {
        self.0.first_cell()
    }

    fn cell_for_customer(&self, account: &str, customer: &str) -> Result<u32, Refusal> {
        self.0.cell_for_customer(account, customer)
    }

    fn account_cells(&self, account: &str) -> Result<Vec<u32>, Refusal> {
        self.0.account_cells(account)
    }

    fn residencies(&self) -> BTreeMap<AccountId, Residency> {
        self.0.residencies()
    }

    fn nodes(&self) -> Vec<crate::ClusterNode> {
        self.0.nodes()
    }
}

/// Runs every peer call on this node, regardless of the node that it names.
#[derive(Default)]
pub struct LoopbackPeers(crate::PeerHandlers);

#[async_trait::async_trait]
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
        clock: env.clock.clone(),
        has_cell_replicas: true,
        attached: Mutex::default(),
    });
    let keyring = Keyring::generate(&env.random);
    let config = watch::channel(config).1;
    let store = Store::new(memory.clone(), keyring.clone(), config.clone(), env.disk_reads.clone());
    let context = ServiceContext {
        vault: Vault::new(env.clone(), store.clone(), keyring.clone()),
        api: ApiClient::default(),
        cluster_id: env.random.uuid(),
        cluster: Arc::new(MemoryCluster::default()),
        node_name: "fra-n1".to_owned(),
        site: "fra".to_owned(),
        links: crate::Links::default(),
        peers: Arc::new(LoopbackPeers::default()),
        problems: ports::Problems::default(),
        data_dir: "/data".into(),
        stop: tokio_util::sync::CancellationToken::new(),
        env,
        store,
        keyring,
        config,
    };
    (context, memory)
}

/// Sends peer calls to another node, and receives none.
struct OutgoingPeers(Arc<dyn crate::Peers>);

#[async_trait::async_trait]
impl crate::Peers for OutgoingPeers {
    fn serve(&self, _method: &'static str, _handler: &Arc<dyn crate::PeerHandler>) {}

    async fn call(
        &self,
        node: &str,
        method: &'static str,
        request: bytes::Bytes,
        timeout: std::time::Duration,
    ) -> Result<bytes::Bytes, Refusal> {
        self.0.call(node, method, request, timeout).await
    }
}

/// Creates the context of the node `iad-n1`, which has no replica of any cell. Its peer calls run on
/// the node of `first`.
pub fn second_node(first: &ServiceContext, memory: &MemoryStore) -> ServiceContext {
    let memory = Arc::new(MemoryStore {
        groups: memory.groups.clone(),
        clock: memory.clock.clone(),
        has_cell_replicas: false,
        attached: Mutex::default(),
    });
    let disk_reads = first.env.disk_reads.clone();
    ServiceContext {
        store: Store::new(memory, first.keyring.clone(), first.config.clone(), disk_reads),
        links: crate::Links::default(),
        peers: Arc::new(OutgoingPeers(first.peers.clone())),
        node_name: "iad-n1".to_owned(),
        site: "iad".to_owned(),
        stop: tokio_util::sync::CancellationToken::new(),
        ..first.clone()
    }
}

/// A record that only takes space.
#[derive(Clone, PartialEq, prost::Message)]
struct Filler {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(bytes = "vec", tag = "2")]
    padding: Vec<u8>,
}

crate::entity!(|filler| Filler { kind: "filler", id: filler.number.to_string() });

/// Adds records to a group until not even a small one fits within `headroom`.
pub async fn fill(store: &Store, group: u32, headroom: crate::Headroom) {
    for padding_bytes in [64 * 1024, 1024, 0] {
        loop {
            let replica = store.replica(group);
            let mut writes = crate::Transaction::default();
            writes.use_headroom(headroom).put(&Filler {
                number: replica.map_or(0, |replica| replica.records().revision()),
                padding: vec![0; padding_bytes],
            });
            if store.commit(group, writes).await.is_err() {
                break;
            }
        }
    }
}

/// Reports disks on which a cell has room for staff, but not for anonymous visitors.
///
/// # Panics
/// Panics if the control group has no quorum.
pub async fn leave_room_for_staff_only(store: &Store, cell: u32) {
    let mut writes = crate::Transaction::default();
    writes.put(&requests::disk_room::DiskRoom {
        cell,
        capacity_bytes: 1 << 30,
        staff_bytes: 1 << 30,
        // The report must not expire.
        wall_ms: u64::MAX / 2,
        ..Default::default()
    });
    store.commit(requests::CONTROL_GROUP, writes).await.expect("the control group has a quorum");
}

/// Replaces the retention periods.
///
/// # Panics
/// Panics if the control group has no quorum.
pub async fn set_retention(store: &Store, periods: &crate::Retention) {
    let mut writes = crate::Transaction::default();
    writes.put(periods);
    assert!(store.commit(crate::CONTROL_GROUP, writes).await.is_ok());
}

/// Returns a call with `request` by the admin user `root`.
pub fn admin_call(request: &impl Rpc) -> ForwardCall {
    let principal =
        Principal { role: Role::Admin.into(), name: "root".to_owned(), ..Principal::default() };
    ForwardCall { principal: Some(Box::new(principal)), ..ForwardCall::new(request) }
}

/// An audit log that collects its events.
#[derive(Default)]
pub struct MemoryAuditLog(pub Mutex<Vec<AuditEvent>>);

#[async_trait::async_trait]
impl AuditLog for MemoryAuditLog {
    async fn record(&self, event: AuditEvent) {
        self.0.lock().push(event);
    }
}
