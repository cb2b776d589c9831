//! Tests of cells whose records are only on disk.

mod damage;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kit::{Entity, Transaction};
use platform::Env;
use platform::config::Config;
use platform::memory::{self, MemoryDisk};
use proto_api::v1::ErrorReason;
use proto_api::v1::replica_verification::State;
use server::dev::{DevCluster, DevOptions};
use server::{InitOptions, Node};
use tokio::time::timeout;
use types::ids::CellId;

use crate::access::visitors;
use crate::engine::conversations::{WAIT, client_of, formed_with, open_conversation_as};
use crate::faults::divergence::wait_for_hash_chain;
use crate::help_desk::channel_failover::until;
use crate::operations::dev_cluster::status_until;
use crate::operations::verification::poll_verification;
use crate::recovery::backups::{back_up, back_up_again, join, newest_backup, node_config};
use crate::recovery::recover::{is_fully_replicated, options, start_and_wait_ready};

const CELL: u32 = 1;
/// The number of parcels in one transaction, which is all that most tests store.
const BATCH: u32 = 100;
const CONTENT_BYTES: usize = 2_048;

#[derive(Clone, PartialEq, prost::Message)]
struct Parcel {
    #[prost(uint32, tag = "1")]
    number: u32,
    #[prost(bytes = "vec", tag = "2")]
    content: Vec<u8>,
}

impl Entity for Parcel {
    const KIND: &'static str = "parcel";

    fn id(&self) -> String {
        format!("{:06}", self.number)
    }
}

kit::record_kind!(Parcel);

/// Returns a parcel whose content depends on its number and cannot be compressed.
fn parcel(number: u32) -> Parcel {
    let random = platform::Random::from_seed(number.into());
    let words = std::iter::repeat_with(|| random.next_u64().to_le_bytes());
    Parcel { number, content: words.flatten().take(CONTENT_BYTES).collect() }
}

fn writes(numbers: std::ops::Range<u32>) -> Transaction {
    let mut writes = Transaction::default();
    for number in numbers {
        writes.put(&parcel(number));
    }
    writes
}

/// Stores batches of parcels, and moves them out of the memory and the snapshots of `nodes`.
pub(crate) async fn store_on_disk(nodes: &[Node], batches: u32) {
    for first in (0..batches).map(|batch| batch * BATCH) {
        nodes[0].store().commit(CELL, writes(first..first + BATCH)).await.unwrap();
    }
    for node in nodes {
        let has_all = async || {
            let has_all = node.inspector().with_cell(CellId(CELL), |cell, _| {
                let stored = cell.state().records().usage_of(Parcel::KIND).records;
                stored == u64::from(batches * BATCH)
            });
            has_all?.then_some(())
        };
        until("the replica has every parcel", has_all).await;
        // The first snapshot still contains the rows that it moves to the table.
        let cell = node.cells().all().remove(0);
        for _ in 0..2 {
            cell.group.snapshot().await.unwrap();
        }
        assert_on_disk(node);
    }
}

#[track_caller]
fn assert_on_disk(node: &Node) {
    let records = node.store().replica(CELL).unwrap().records();
    assert!(records.has_table());
    assert!(records.unmerged_bytes() < records.usage_of(Parcel::KIND).bytes / 2);
}

/// Reads the first batch of parcels through the cell's leader.
async fn assert_readable(node: &Node) {
    for number in [0, BATCH / 2, BATCH - 1] {
        let wanted = parcel(number);
        let read = async || node.store().get::<Parcel>(CELL, &wanted.id()).await.ok();
        let found = until("the cell has a leader", read).await;
        assert!(found.is_some_and(|found| found.value == wanted), "parcel {number}");
    }
}

fn env_with_disk(seed: u64) -> (Env, MemoryDisk) {
    let disk = MemoryDisk::default();
    (Env { disk: Arc::new(disk.clone()), ..memory::env(seed) }, disk)
}

/// Returns the configuration of a node that keeps no log behind its snapshots.
fn single_config() -> Config {
    let mut config = node_config(0, "sha");
    config.raft.trailing_entries = 0;
    config.limits.log_segment_mib = 1;
    config
}

async fn single_node(env: &Env, batches: u32) -> Node {
    let options = InitOptions {
        single_node: true,
        one_cell: true,
        routing_config: Some(codec::routing_toml::SAMPLE.to_owned()),
        ..InitOptions::default()
    };
    server::init(&single_config(), env, options).await.unwrap();
    let node = start_and_wait_ready(env, single_config()).await.unwrap();
    store_on_disk(std::slice::from_ref(&node), batches).await;
    node
}

async fn three_nodes(env: &Env) -> DevCluster {
    let dev = formed_with(env, DevOptions { one_cell: true, ..options() }).await;
    wait_for_hash_chain(&dev).await;
    store_on_disk(dev.nodes(), 1).await;
    dev
}

fn table_path(disk: &MemoryDisk, data_dir: &str) -> PathBuf {
    let mut paths = disk.paths().into_iter().filter(|path| path.starts_with(data_dir));
    paths.find(|path| path.extension().is_some_and(|end| end == "records")).unwrap()
}

/// Flips a bit in the content of one parcel, in the table of a stopped node.
fn damage_table(disk: &MemoryDisk, data_dir: &str) {
    let path = table_path(disk, data_dir);
    let content = disk.content(&path).unwrap();
    let stored = parcel(BATCH / 2).content;
    for at in (0..content.len()).filter(|at| content[*at..].starts_with(&stored[..16])) {
        disk.corrupt(&path, at as u64, &[1]);
    }
}

/// Requests a purge and starts it. Returns when every node has completed it.
pub(crate) async fn purge(env: &Env, dev: &DevCluster) {
    use admin::retention::v1::{GetPurgeStatusRequest, StartPurgeRequest};
    dev.nodes()[0].store().request_purge(env.clock.now_ms()).await.unwrap();
    let client = client_of(env, &dev.api_addresses());
    let number = client.call(StartPurgeRequest::default()).await.unwrap().purge;
    let is_complete = async || {
        let status = client.call(GetPurgeStatusRequest {}).await.ok()?;
        (status.completed >= number).then_some(())
    };
    until("every node has purged", is_complete).await;
}

#[tokio::test(start_paused = true)]
async fn purge_removes_a_deleted_record_from_every_file_and_keeps_the_others() {
    let (env, disk) = env_with_disk(619);
    let dev = three_nodes(&env).await;
    let deleted = parcel(7);
    let mut deletion = Transaction::default();
    deletion.delete::<Parcel>(&deleted.id());
    dev.nodes()[0].store().commit(CELL, deletion).await.unwrap();
    let files_with_it = || {
        let has_it = |content: &[u8]| {
            let written = &content[..platform::written_len(content)];
            written.windows(16).any(|at| at == &deleted.content[..16])
        };
        let mut paths = disk.paths();
        paths.retain(|path| disk.content(path).is_some_and(|content| has_it(&content)));
        paths
    };
    assert!(!files_with_it().is_empty());

    purge(&env, &dev).await;
    assert_eq!(files_with_it(), [] as [PathBuf; 0]);
    assert_readable(&dev.nodes()[0]).await;
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn table_survives_a_restart_a_failover_to_new_replicas_and_a_recovery() {
    let env = memory::env(611);
    // A recovery starts from the snapshot only if the log has lost its first segment. The control
    // group gives that up once there are more than 16.
    let node = single_node(&env, 100).await;
    let is_compacted = async || {
        let journal = env.disk.list(Path::new("/cluster/sha/journal")).await.ok()?;
        journal.iter().any(|name| name.contains(".wal")).then_some(())
    };
    until("the first segment leaves the log", is_compacted).await;
    node.kill().await;
    let first = start_and_wait_ready(&env, single_config()).await.unwrap();
    assert_readable(&first).await;
    assert_on_disk(&first);

    let others =
        [join(&env, &first, 1, "fra").await.unwrap(), join(&env, &first, 2, "iad").await.unwrap()];
    status_until(&env, &first, is_fully_replicated).await;
    for other in &others {
        // A node learns from the control group that it has become a voter.
        let has_all = async || {
            let parcels = other.store().replica(CELL)?.records().usage_of(Parcel::KIND);
            (parcels.records == u64::from(100 * BATCH)).then_some(())
        };
        until("the new voter has every parcel", has_all).await;
        assert_on_disk(other);
    }
    first.kill().await;
    assert_readable(&others[0]).await;
    for other in &others {
        other.kill().await;
    }

    server::recover(&node_config(0, "sha"), &env, &[]).await.unwrap();
    let node = start_and_wait_ready(&env, node_config(0, "sha")).await.unwrap();
    assert_readable(&node).await;
    assert_on_disk(&node);
    node.kill().await;
}

#[tokio::test(start_paused = true)]
async fn nodes_with_slow_disks_get_the_records_before_they_vote() {
    const BATCHES: u32 = 50;
    let (env, disk) = env_with_disk(632);
    let first = single_node(&env, BATCHES).await;
    disk.faults(|faults| faults.sync_delay = std::time::Duration::from_millis(40));
    let others =
        [join(&env, &first, 1, "fra").await.unwrap(), join(&env, &first, 2, "iad").await.unwrap()];
    let cell = first.cells().all().remove(0);
    let have_votes = async || (ports::Group::status(&cell.group).voters.len() == 3).then_some(());
    until("the new nodes vote", have_votes).await;
    for other in &others {
        // The node may not have learned yet that it votes, so its store does not offer the replica.
        let parcels = other.cells().all()[0].view.records().usage_of(Parcel::KIND);
        assert_eq!(parcels.records, u64::from(BATCHES * BATCH));
    }
    for node in others.iter().chain([&first]) {
        node.kill().await;
    }
}

fn uploaded_bytes(backup: admin::backup::v1::Backup) -> u64 {
    backup.parts.iter().map(|part| part.uploaded_bytes).sum()
}

#[tokio::test(start_paused = true)]
async fn idle_backup_skips_the_records_that_are_still_in_memory() {
    let env = memory::env(631);
    let node = single_node(&env, 1).await;
    for first in (1..50).map(|batch| batch * BATCH) {
        node.store().commit(CELL, writes(first..first + BATCH)).await.unwrap();
    }
    let admin = client_of(&env, &[node.addresses().api.to_string()]);
    let first = uploaded_bytes(back_up(&admin).await);
    let second = uploaded_bytes(back_up_again(&admin).await);
    assert!(second < first / 3, "{second} after {first} bytes");
    node.kill().await;
}

#[tokio::test(start_paused = true)]
async fn second_backup_skips_unchanged_records_and_restores_all_of_them() {
    let env = memory::env(612);
    let node = single_node(&env, 20).await;
    let admin = client_of(&env, &[node.addresses().api.to_string()]);
    let first = uploaded_bytes(back_up(&admin).await);
    let late = parcel(9_999);
    node.store().commit(CELL, writes(late.number..late.number + 1)).await.unwrap();
    node.cells().all().remove(0).group.snapshot().await.unwrap();
    let second = uploaded_bytes(back_up_again(&admin).await);
    assert!(second < first / 2, "{second} after {first} bytes");
    let backup = newest_backup(&env, &node).await;
    node.kill().await;

    let config = node_config(0, "sha-new");
    server::offline::restore(&config, &env, &backup, &[CELL]).await.unwrap();
    let restored = start_and_wait_ready(&env, config).await.unwrap();
    assert_readable(&restored).await;
    assert_on_disk(&restored);
    assert!(restored.store().get::<Parcel>(CELL, &late.id()).await.unwrap().is_some());
    restored.kill().await;
}

#[tokio::test(start_paused = true)]
async fn live_and_offline_verification_read_the_table() {
    let (env, disk) = env_with_disk(613);
    let dev = three_nodes(&env).await;
    let reports = timeout(WAIT, poll_verification(&env, &dev, "live")).await.unwrap();
    assert!(reports.iter().all(|report| report.state() == State::Passed), "{reports:?}");
    dev.shutdown().await;
    let passes = async || {
        let verified =
            cluster::verify::verify_directory(env.disk.clone(), Path::new("/cluster/fra")).await;
        verified.is_ok_and(|found| found.groups.iter().all(|group| group.violation.is_none()))
    };
    assert!(passes().await);
    damage_table(&disk, "/cluster/fra");
    assert!(!passes().await);
}

#[tokio::test(start_paused = true)]
async fn replay_of_the_journal_moves_records_out_of_memory() {
    let env = memory::env(619);
    single_node(&env, 30).await.kill().await;
    let directory =
        cluster::verify::DataDirectory::open(env.disk.clone(), Path::new("/cluster/sha"));
    let directory = directory.await.unwrap();
    let cells = directory.cells().into_keys().collect();
    let replayed =
        directory.replay(&cells, &env, Path::new("/scratch"), &mut |_, _, _| {}).await.unwrap();
    for report in &replayed.groups {
        assert!(report.from_snapshot.is_none() && report.violation.is_none(), "{report:?}");
    }
    let records = replayed.cells[0].state().records();
    assert!(records.unmerged_bytes() < records.usage_of(Parcel::KIND).bytes / 2);
}

#[tokio::test(start_paused = true)]
async fn full_disk_refuses_records_and_anonymous_visitors_until_space_is_freed() {
    let (env, disk) = env_with_disk(616);
    let node = single_node(&env, 1).await;
    let addresses = [node.addresses().api.to_string()];
    let visitor = visitors::visitor(&env, &addresses).await;
    // Only a part of the space that is reserved for the log remains.
    let used_bytes: u64 = disk.sizes().iter().map(|(_, bytes)| bytes).sum();
    disk.faults(|faults| faults.capacity_bytes = Some(used_bytes + used_bytes / 25));
    let store = node.store();
    let stored_bytes = store.replica(CELL).unwrap().records().usage().bytes;
    let is_full = async || (store.quota_bytes(CELL) < stored_bytes).then_some(());
    until("the quota follows the disk", is_full).await;

    let refused = store.commit(CELL, writes(BATCH..BATCH + 1)).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::RecordQuotaExceeded);
    assert_readable(&node).await;
    assert!(visitors::open(&visitor).await.is_err());
    open_conversation_as(&client_of(&env, &addresses), "ann").await;

    disk.faults(|faults| faults.capacity_bytes = None);
    let commit = async || store.commit(CELL, writes(BATCH..BATCH + 1)).await.ok();
    until("writes are accepted again", commit).await;
    visitors::open(&visitor).await.unwrap();
    node.kill().await;
}
