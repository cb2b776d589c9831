//! Tests for the audit journal of a running node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use grpc::api::v1::cluster_service_client::ClusterServiceClient;
use node::bootstrap::init;
use platform::Env;
use platform::config::Config;
use platform::memory::{self, ManualClock, MemoryDisk};
use proto_api::v1::{GetStatusRequest, JournalView};
use server::{Node, run};
use storage::{GroupId, GroupLog, LogRecord};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use types::time_units::DAY_MS;

use crate::credentials::admin_channel;

const MIB: u64 = 1 << 20;
/// An extra group, unknown to the node, that the tests use to fill the shared log.
const FILLER: GroupId = GroupId(77);

fn config(site: &str) -> Config {
    let mut config = Config::default();
    config.site.name = site.to_owned();
    config.node.data_dir = format!("/{site}");
    config.listen.api.set_port(0);
    config.listen.peer.set_port(0);
    config.listen.admin = "127.0.0.1:0".to_owned();
    config.limits.log_segment_mib = 1;
    config
}

/// Starts a three-site cluster. The tests inspect the first node.
async fn formed(env: &Env) -> [Node; 3] {
    init(&config("sha"), env, crate::operations::startup::lan_options()).await.unwrap();
    let first = run(config("sha"), env.clone()).await.unwrap();
    let join = |site| {
        let mut joining = config(site);
        joining.cluster.join = vec![first.addresses().peer.to_string()];
        joining.cluster.join_token = first.join_token(&joining.site.name);
        run(joining, env.clone())
    };
    let nodes = [first.clone(), join("fra").await.unwrap(), join("iad").await.unwrap()];
    for node in &nodes {
        is_ready(node).await;
    }
    // A node is ready as soon as one cell is serving, so wait for the remaining cells too.
    let has_started = |cell| first.wal().group(GroupId(cell)).last().is_some();
    let all_started = async {
        while !(1..=3).all(has_started) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(60), all_started).await.expect("each site gets its cell");
    nodes
}

async fn is_ready(node: &Node) {
    let mut ready = node.ready();
    let wait = ready.wait_for(|ready| *ready);
    drop(timeout(Duration::from_secs(60), wait).await.expect("the node becomes ready"));
}

/// Restarts the first node and waits until it is ready.
async fn started(env: &Env) -> Node {
    let node = run(config("sha"), env.clone()).await.unwrap();
    is_ready(&node).await;
    node
}

/// Appends one record to the filler group's log. Each record is its own batch, so that no segment
/// exceeds its size limit.
async fn append(log: &GroupLog, bytes: usize) {
    let record = LogRecord {
        term: 1,
        leader_node: 1,
        index: log.last().map_or(1, |last| last.index + 1),
        payload: Bytes::from(vec![0x5a; bytes]),
    };
    let (reply, answer) = oneshot::channel();
    log.append(vec![record], |outcome| drop(reply.send(outcome))).await.unwrap();
    answer.await.unwrap().unwrap();
}

/// Fills about 24 log segments and purges them, then waits until the node's own groups have
/// released them too.
async fn fill(node: &Node) {
    let log = node.wal().group(FILLER);
    for _ in 0..24 {
        append(&log, 900 << 10).await;
    }
    let moved_on = async {
        while node.wal().segments() > 3 {
            sleep(Duration::from_secs(1)).await;
            // Each purge releases the segments that no group needs.
            append(&log, 1).await;
            log.purge(log.last().unwrap(), None).await.unwrap();
        }
    };
    timeout(Duration::from_secs(300), moved_on).await.expect("the lagging groups purge their logs");
    // Wait for one maintenance sweep.
    sleep(Duration::from_secs(11)).await;
}

async fn journal_status(env: &Env, node: &Node) -> JournalView {
    let channel = admin_channel(env, node).await;
    let answer = ClusterServiceClient::new(channel).get_status(GetStatusRequest {}).await.unwrap();
    let nodes = answer.into_inner().nodes;
    let view = nodes.into_iter().find(|view| view.node == "sha-n1");
    let view = view.expect("the node is listed in the status");
    assert_eq!(view.problems, [] as [String; 0]);
    view.journal.expect("the node reports its journal")
}

#[tokio::test(start_paused = true)]
async fn status_shows_the_journal_and_retention_limits_hold_across_a_restart() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let env =
        Env { disk: Arc::new(disk.clone()), clock: Arc::new(clock.clone()), ..memory::env(1) };
    let [node, fra, iad] = formed(&env).await;
    assert_eq!(journal_status(&env, &node).await.segments, 0);
    fill(&node).await;
    let view = journal_status(&env, &node).await;
    assert!(view.segments >= 16 && view.bytes >= 16 * MIB, "{view:?}");
    assert_eq!((view.retention_days, view.max_gib), (30, 16));
    assert_eq!(view.oldest_day, 20_454);
    let names: Vec<&str> = view.ranges.iter().map(|range| &*range.group).collect();
    assert_eq!(names, ["control", "c1", "c2", "c3", "c77"]);
    assert!(view.ranges.iter().all(|range| range.first <= range.last));
    // When disk space runs low, the journal shrinks to leave at least 64 segments free.
    let used: u64 = disk.paths().iter().map(|path| disk.content(path).unwrap().len() as u64).sum();
    disk.faults(|faults| faults.capacity_bytes = Some(used + 60 * MIB));
    sleep(Duration::from_secs(11)).await;
    let short = journal_status(&env, &node).await;
    assert!(short.segments < view.segments && short.segments > 0, "{short:?}");
    assert!(env.disk.free_space("/sha".as_ref()).await.unwrap() >= 64 * MIB);
    disk.faults(|faults| faults.capacity_bytes = None);
    // The journal survives a restart, and old segments expire based on the clock alone.
    node.kill().await;
    let node = started(&env).await;
    assert_eq!(journal_status(&env, &node).await.segments, short.segments);
    clock.advance_ms(31 * DAY_MS);
    sleep(Duration::from_secs(11)).await;
    assert_eq!(journal_status(&env, &node).await.segments, 0);
    for node in [node, fra, iad] {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn node_starts_with_a_corrupt_or_missing_journal() {
    let env = memory::env(2);
    let [node, fra, iad] = formed(&env).await;
    fill(&node).await;
    node.kill().await;
    let dir = std::path::Path::new("/sha/journal");
    let names = env.disk.list(dir).await.unwrap();
    assert!(names.len() >= 16, "{names:?}");
    let open = platform::OpenFileOptions {
        create: platform::CreateMode::Never,
        queue: platform::DiskQueue::Bulk,
    };
    for (at, name) in names.iter().enumerate() {
        let path = dir.join(name);
        let file = env.disk.open(&path, open).await.unwrap();
        match at % 4 {
            0 => env.disk.remove(&path).await.unwrap(),
            1 => file.truncate(at as u64 * 1_000).await.unwrap(),
            2 => file.write_at(at as u64 * 2_000, Bytes::from(vec![0xa5; 512])).await.unwrap(),
            _ => file.truncate(0).await.unwrap(),
        }
    }
    let node = started(&env).await;
    fill(&node).await;
    assert!(journal_status(&env, &node).await.segments >= 16);
    node.kill().await;
    for name in env.disk.list(dir).await.unwrap() {
        env.disk.remove(&dir.join(name)).await.unwrap();
    }
    let node = started(&env).await;
    assert_eq!(journal_status(&env, &node).await.segments, 0);
    for node in [node, fra, iad] {
        node.kill().await;
    }
}
