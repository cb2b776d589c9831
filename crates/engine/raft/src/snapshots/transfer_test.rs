//! Tests of snapshot transfers that are much larger than the window: slow receivers, broken
//! connections and full disks.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ports::{Group, TransferStatus};
use records::{Key, Record, Records, Time, Txn};
use storage::{SnapshotStore, Table};
use tokio::time::Instant;

use crate::GroupOptions;
use crate::testing::{Cluster, GROUP, TEST_TIMEOUT, member};
use crate::transport::CHUNKS_IN_FLIGHT_MAX;

const LEADER: u64 = 1;
const LEARNER: u64 = 2;
const RECORD_BYTES: usize = 64 << 10;
/// Enough records for about six windows.
const RECORDS: u32 = 400;

/// Starts a leader that has purged `commands` entries, and a node that is no member yet.
async fn leader_with_purged_log(commands: usize) -> Cluster {
    let options = GroupOptions { trailing_entries: 0, ..GroupOptions::default() };
    let mut cluster = Cluster::with_voters(1, options).await;
    let (_, term) = cluster.leader().await;
    let group = &cluster.nodes[&LEADER].group;
    for number in 0..commands {
        group.propose(term, Bytes::from(format!("{number:1000}"))).await.unwrap();
    }
    group.purge_log().await.unwrap();
    cluster.start(LEARNER).await;
    cluster
}

/// The records that the leader's snapshot names. The recording state machine ignores them.
struct LeaderRecords {
    records: Records,
    table: Table,
}

impl LeaderRecords {
    async fn attach(cluster: &Cluster) -> Self {
        let store = &cluster.nodes[&LEADER].snapshots;
        let table = store.create_table(GROUP).await.unwrap();
        table.initialize().await.unwrap();
        let current = store.current(GROUP).await.unwrap().unwrap();
        let writer = store.begin(GROUP, current.meta().clone()).await.unwrap();
        writer.with_table(Some(table.clone())).finish().await.unwrap();
        let mut records = Records::default();
        records.set_table(Arc::new(table.view().await.unwrap())).unwrap();
        let mut attached = Self { records, table };
        attached.change(0..RECORDS, 0..0).await;
        attached
    }

    async fn change(&mut self, written: Range<u32>, deleted: Range<u32>) {
        let key = |id: u32| Key::new("ticket", &format!("{id:06}"));
        let deletion = Txn { deletes: deleted.map(key).collect(), ..Txn::default() };
        let writes = written.map(|id| {
            let puts = vec![Record::new(key(id), vec![1; RECORD_BYTES])];
            Txn { puts, ..Txn::default() }
        });
        for txn in writes.chain([deletion]) {
            self.records.apply(&Txn { quota_bytes: u64::MAX, ..txn }, Time::default()).unwrap();
        }
        self.table.merge(self.records.seal()).await.unwrap();
        self.records.set_table(Arc::new(self.table.view().await.unwrap())).unwrap();
    }
}

async fn rows(store: &SnapshotStore) -> Vec<Vec<u8>> {
    let view = store.current(GROUP).await.unwrap().unwrap().rows().await.unwrap();
    view.iter().flat_map(|view| view.chunks(Vec::new())).map(Result::unwrap).collect()
}

fn transfer(cluster: &Cluster) -> Option<TransferStatus> {
    cluster.nodes[&LEADER].group.status().followers.pop()?.transfer
}

/// Waits for a state of the transfer. Time advances in small steps, because a transfer in memory
/// would complete during any sleep.
async fn wait_for_transfer(
    cluster: &Cluster,
    condition: impl Fn(&TransferStatus) -> bool,
) -> TransferStatus {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        if let Some(status) = transfer(cluster).filter(&condition) {
            return status;
        }
        assert!(Instant::now() < deadline, "the transfer is {:?}", transfer(cluster));
        tokio::time::advance(Duration::from_micros(100)).await;
    }
}

/// Adds the learner while `meanwhile` runs, and checks that it gets everything that the leader has.
async fn add_learner<T>(cluster: &Cluster, meanwhile: impl Future<Output = T>) -> T {
    let leader = &cluster.nodes[&LEADER];
    let adding = leader.group.add_learner(LEARNER, member(LEARNER));
    let (added, result) = tokio::join!(adding, meanwhile);
    added.unwrap();
    cluster.wait_for_applied(LEARNER, cluster.commit(b"last").await).await;
    assert_eq!(cluster.commands(LEARNER), cluster.commands(LEADER));
    assert!(rows(&cluster.nodes[&LEARNER].snapshots).await == rows(&leader.snapshots).await);
    assert_eq!(transfer(cluster), None);
    result
}

fn is_half_done(status: &TransferStatus) -> bool {
    status.received_bytes > status.total_bytes / 2
}

/// Checks that one attempt failed, and that the next one repeated little.
fn assert_resumed(cluster: &Cluster, total_bytes: u64) {
    let metrics = cluster.nodes[&LEADER].group.replica_metrics();
    assert_eq!(metrics.transfer_failures.get(), 1);
    let sent_bytes = metrics.transfer_sent_bytes.get();
    assert!(sent_bytes < total_bytes * 4 / 3, "sent {sent_bytes} bytes for {total_bytes}");
}

#[tokio::test(start_paused = true)]
async fn slow_receiver_gets_every_chunk_once() {
    let cluster = leader_with_purged_log(0).await;
    let _records = LeaderRecords::attach(&cluster).await;
    cluster.disk(LEARNER).faults(|faults| faults.sync_delay = Duration::from_millis(50));
    let status = add_learner(&cluster, wait_for_transfer(&cluster, is_half_done)).await;

    assert!(rows(&cluster.nodes[&LEADER].snapshots).await.len() > 4 * CHUNKS_IN_FLIGHT_MAX);
    let sender = cluster.nodes[&LEADER].group.replica_metrics();
    let receiver = cluster.nodes[&LEARNER].group.replica_metrics();
    assert_eq!(sender.transfer_failures.get(), 0);
    assert_eq!(sender.transfer_sent_bytes.get(), status.total_bytes);
    assert_eq!(receiver.transfer_received_bytes.get(), status.total_bytes);
}

#[tokio::test(start_paused = true)]
async fn table_resumes_after_a_broken_connection_although_it_has_changed() {
    let cluster = leader_with_purged_log(0).await;
    let mut records = LeaderRecords::attach(&cluster).await;
    let interrupt = async {
        wait_for_transfer(&cluster, is_half_done).await;
        cluster.break_snapshot_connection(LEADER, LEARNER);
        // The deletion removes whole chunks that the learner already has.
        records.change(3..5, 20..45).await;
        wait_for_transfer(&cluster, |status| status.failures == 1).await
    };
    let status = add_learner(&cluster, interrupt).await;
    assert_eq!(status.last_error.as_deref(), Some("the connection closed"));
    assert_resumed(&cluster, status.total_bytes);
}

#[tokio::test(start_paused = true)]
async fn snapshot_file_resumes_after_a_broken_connection() {
    let cluster = leader_with_purged_log(80 * CHUNKS_IN_FLIGHT_MAX).await;
    let interrupt = async {
        let status = wait_for_transfer(&cluster, is_half_done).await;
        cluster.break_snapshot_connection(LEADER, LEARNER);
        status
    };
    let status = add_learner(&cluster, interrupt).await;
    assert_resumed(&cluster, status.total_bytes);
}

#[tokio::test(start_paused = true)]
async fn snapshot_is_not_repeated_if_the_connection_breaks_during_its_installation() {
    let cluster = leader_with_purged_log(2 * CHUNKS_IN_FLIGHT_MAX).await;
    let leader = &cluster.nodes[&LEADER].group;
    let sync_delay = Duration::from_millis(50);
    cluster.disk(LEARNER).faults(|faults| faults.sync_delay = sync_delay);
    let interrupt = async {
        let is_done = |status: &TransferStatus| status.received_bytes >= status.total_bytes.max(1);
        let status = wait_for_transfer(&cluster, is_done).await;
        tokio::time::sleep(sync_delay / 2).await;
        cluster.commit(b"later").await;
        leader.snapshot().await.unwrap();
        assert!(transfer(&cluster).is_some());
        cluster.break_snapshot_connection(LEADER, LEARNER);
        status
    };
    let status = add_learner(&cluster, interrupt).await;
    assert_eq!(leader.replica_metrics().transfer_sent_bytes.get(), status.total_bytes);
}

#[tokio::test(start_paused = true)]
async fn table_that_would_fill_the_disk_waits_for_space_and_says_so() {
    let cluster = leader_with_purged_log(0).await;
    let _records = LeaderRecords::attach(&cluster).await;
    cluster.disk(LEARNER).faults(|faults| faults.capacity_bytes = Some(10 << 20));
    let enlarge = async {
        let status = wait_for_transfer(&cluster, |status| status.failures > 1).await;
        cluster.disk(LEARNER).faults(|faults| faults.capacity_bytes = None);
        status
    };
    let status = add_learner(&cluster, enlarge).await;
    assert_eq!(status.received_bytes, 0);
    assert!(status.last_error.unwrap().contains("enlarge the disk"));
}
