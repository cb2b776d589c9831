//! Helpers with which a test injects faults, arranges records and observes a service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use ports::requests::disk_room::DiskRoom;
use ports::{AuditEvent, AuditLog};
use proto_api::v1::Refusal;
use records::{Time, Txn};
use types::ids::{AccountId, MachineVersion};
use types::routing_config::{Residency, RoutingConfig};

use super::{MemoryCluster, MemoryGroup, MemoryStore};
use crate::{ClusterView, ServiceContext, Store, Transaction};

impl MemoryGroup {
    /// Takes the quorum away or restores it. Without one, only local reads work.
    pub fn set_quorum(&self, has_quorum: bool) {
        self.has_quorum.store(has_quorum, Ordering::Relaxed);
    }

    /// Returns the number of queries that the leader has answered.
    pub fn quorum_reads(&self) -> usize {
        self.quorum_reads.load(Ordering::Relaxed)
    }

    /// Applies a transaction, for a test that writes the records of another service.
    pub fn apply(&self, txn: &Txn) {
        let mut records = self.records.lock();
        assert!(records.apply(txn, Time::default()).is_ok());
        self.revision.send_replace(records.revision());
    }

    /// Commits a transaction at once, whatever the quota, for a test that arranges records.
    pub fn commit(&self, writes: Transaction) {
        self.apply(&Txn { quota_bytes: u64::MAX, ..writes.txn });
    }

    /// Returns the group's state, as a backup captures it.
    pub fn capture(&self) -> records::Records {
        self.records.lock().clone()
    }

    /// Returns to a captured state, without waking those who watch the group.
    pub fn roll_back(&self, captured: records::Records) {
        *self.records.lock() = captured;
    }

    /// Begins an era, as a restore does that has kept every group's writes until `until_ms`.
    pub fn begin_era(&self, era: crate::Era, until_ms: u64) {
        let mut records = self.records.lock();
        records.begin_era(era, "cluster", 0, until_ms);
        self.revision.send_replace(records.revision());
    }

    /// Drops the events up to a sequence number, as a leader does when the feed is full.
    pub fn drop_events(&self, through: u64) {
        let mut records = self.records.lock();
        records.write(&Txn { trim_feed_through: through, ..Txn::default() }, Time::default(), None);
        self.revision.send_replace(records.revision());
    }
}

impl MemoryCluster {
    /// Sets the cells, starting with the latest, of the accounts whose names end with `suffix`.
    pub fn place_accounts(&self, suffix: &'static str, cells: &[u32]) {
        self.cells_by_suffix.lock().insert(suffix, cells.to_vec());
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

    fn is_abandoned(&self, cell: u32) -> bool {
        self.0.is_abandoned(cell)
    }

    fn presumed_leader(&self, cell: u32) -> Option<String> {
        self.0.presumed_leader(cell)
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

    fn cell_residency(&self, cell: u32) -> Residency {
        self.0.cell_residency(cell)
    }

    fn voter_count(&self) -> usize {
        self.0.voter_count()
    }

    fn cluster_version(&self) -> MachineVersion {
        self.0.cluster_version()
    }

    fn nodes(&self) -> Vec<crate::ClusterNode> {
        self.0.nodes()
    }
}

/// Sends peer calls to another node, and receives none.
struct OutgoingPeers(Arc<dyn crate::Peers>);

#[dyn_async::dyn_async]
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
        running: Mutex::new(memory.running.lock().clone()),
        clock: memory.clock.clone(),
        has_cell_replicas: false,
        attached: Mutex::default(),
    });
    ServiceContext {
        store: Store::new(memory, first.keyring.clone(), first.config.clone(), &first.env),
        extensions: crate::Extensions::default(),
        privacy: crate::LateBound::default(),
        peers: Arc::new(OutgoingPeers(first.peers.clone())),
        node_name: "iad-n1".to_owned(),
        site: "iad".to_owned(),
        sends: crate::SendsInFlight::default(),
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
            let mut writes = Transaction::default();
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
    let mut writes = Transaction::default();
    writes.put(&DiskRoom {
        cell,
        capacity_bytes: 1 << 30,
        staff_bytes: 1 << 30,
        // The report must not expire.
        wall_ms: u64::MAX / 2,
        ..Default::default()
    });
    store
        .commit(ports::requests::CONTROL_GROUP, writes)
        .await
        .expect("the control group has a quorum");
}

/// Stores an entity whose record `edit` gives the times and the keys that release 0.3.0 did.
///
/// # Panics
/// Panics if the group has no quorum.
pub async fn put_with_former_period<E: crate::Entity>(
    store: &Store,
    group: u32,
    entity: &E,
    edit: impl FnOnce(&mut records::Record),
) {
    let mut writes = Transaction::default();
    writes.put(entity);
    edit(&mut writes.txn.puts[0]);
    assert!(store.commit(group, writes).await.is_ok());
}

/// Replaces the retention periods.
///
/// # Panics
/// Panics if the control group has no quorum.
pub async fn set_retention(store: &Store, periods: &crate::Retention) {
    let mut writes = Transaction::default();
    writes.put(periods);
    assert!(store.commit(crate::CONTROL_GROUP, writes).await.is_ok());
}

/// An audit log that collects its events.
#[derive(Default)]
pub struct MemoryAuditLog(pub Mutex<Vec<AuditEvent>>);

#[dyn_async::dyn_async]
impl AuditLog for MemoryAuditLog {
    async fn record(&self, event: AuditEvent) {
        self.0.lock().push(event);
    }
}
