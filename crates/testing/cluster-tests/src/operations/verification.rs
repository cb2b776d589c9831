//! Tests for verification of intact and altered data directories and of running replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use acd::command::Entry;
use acd::event::Event;
use acd::{Applied, Cell};
use cluster::control_state::CONTROL_GROUP;
use cluster::verify::{DataDirectory, VerifyReport, rules, verify_directory};
use codec::snapshot::ControlChunks;
use grpc::api::v1::cluster_service_client::ClusterServiceClient;
use platform::memory::{self, MemoryDisk};
use platform::{Disk, Env};
use prost::Message as _;
use proto_api::v1::replica_verification::State;
use proto_api::v1::{ReplicaVerification, VerifyCellRequest};
use proto_internal::raft::v1::{LogId, SnapshotMeta};
use server::dev::{DevCluster, DevOptions, dev};
use storage::{GroupId, SnapshotStore};
use tokio::time::timeout;
use topology::ControlStateMachine;
use types::ids::CellId;

use crate::credentials::{admin_channel, use_cluster_of};
use crate::engine::conversations::{WAIT, client_of, open_conversation};
use crate::faults::divergence::{cell, message, wait_for_hash_chain};
use crate::time::fast_forward;

/// A message text that occurs exactly once in the log.
const MARKED: &str = "the parcel is in Leipzig";

/// Starts three sites on one disk and runs a conversation for more than a minute.
async fn cluster_with_traffic(env: &Env) -> (DevCluster, String) {
    let options =
        DevOptions { port: 0, data: Some(PathBuf::from("/data")), ..DevOptions::default() };
    let dev = dev(env.clone(), options).await.unwrap();
    use_cluster_of(&dev.nodes()[0]);
    timeout(WAIT, dev.ready()).await.expect("the cluster should form");
    wait_for_hash_chain(&dev).await;
    let client = client_of(env, &dev.api_addresses());
    let id = open_conversation(&client).await;
    message(&client, &id, MARKED).await;
    for turn in 0..20 {
        message(&client, &id, &format!("turn {turn}")).await;
        if turn % 5 == 4 {
            fast_forward(env, Duration::from_secs(20)).await;
        }
    }
    (dev, id)
}

fn env_on(disk: &Arc<MemoryDisk>, seed: u64) -> Env {
    Env { disk: disk.clone(), ..memory::env(seed) }
}

fn contents(disk: &MemoryDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = disk.paths().into_iter();
    paths.filter_map(|path| Some((path.clone(), disk.content(&path)?))).collect()
}

async fn verify_site(disk: &Arc<MemoryDisk>, site: &str) -> Vec<VerifyReport> {
    let disk: Arc<dyn Disk> = disk.clone();
    let dir = Path::new("/data").join(site);
    verify_directory(disk, &dir).await.unwrap().groups
}

/// Replays a site's data directory and returns the number of messages that are passed to the
/// replay's per-entry callback.
async fn observed_messages(disk: &Arc<MemoryDisk>, site: &str) -> usize {
    let disk: Arc<dyn Disk> = disk.clone();
    let dir = Path::new("/data").join(site);
    let mut messages = 0;
    let mut observer = |_: &Cell, _: &Entry, applied: &Applied| {
        let items = applied.events.iter().filter(|event| match event {
            Event::ItemAdded { item, .. } => item.message().is_some(),
            _ => false,
        });
        messages += items.count();
    };
    let directory = DataDirectory::open(disk, &dir).await.unwrap();
    let cells = directory.cells().into_keys().collect();
    let env = memory::env(1);
    let replayed =
        directory.replay(&cells, &env, Path::new("/scratch"), &mut observer).await.unwrap();
    let control = replayed.control.expect("every node should have the control state");
    let node = replayed.node.expect("the directory should have a node identity");
    assert_eq!(control.state().nodes[&node].site.as_str(), site);
    assert_eq!(control.state().cells.len() + 1, replayed.groups.len());
    messages
}

#[tokio::test(start_paused = true)]
async fn intact_directory_passes_and_is_not_modified() {
    let disk = Arc::new(MemoryDisk::default());
    let env = env_on(&disk, 41);
    let (dev, _) = cluster_with_traffic(&env).await;
    dev.shutdown().await;
    let before = contents(&disk);
    let mut hashes = Vec::new();
    for site in ["sha", "fra", "iad"] {
        let reports = verify_site(&disk, site).await;
        assert_eq!(reports.len(), 2, "expected the control group and one cell");
        for proof in &reports {
            assert_eq!(proof.violation, None);
            assert!(proof.entries > 0 && proof.from_snapshot.is_none(), "{proof:?}");
        }
        let main = &reports[1];
        assert_eq!((main.conversations, main.messages), (1, 22));
        assert!(main.checkpoints >= 1, "{main:?}");
        assert!(main.last_wall_ms >= main.first_wall_ms);
        hashes.push((main.last, main.state_hash.clone()));
        assert_eq!(observed_messages(&disk, site).await, 22);
        let mut survivor = platform::config::Config::default();
        survivor.node.data_dir = format!("/data/{site}");
        server::plan_recovery(&survivor, &env, &[]).await.unwrap();
    }
    let same = |(last, hash): &(u64, String)| {
        hashes.iter().all(|(other, theirs)| last != other || hash == theirs)
    };
    assert!(hashes.iter().all(same), "{hashes:?}");
    assert!(contents(&disk) == before, "verification modified the directory");
}

#[tokio::test(start_paused = true)]
async fn entry_ranges_are_known_before_replay_and_only_selected_cells_are_replayed() {
    let disk = Arc::new(MemoryDisk::default());
    let env = env_on(&disk, 43);
    let (dev, _) = cluster_with_traffic(&env).await;
    dev.shutdown().await;
    let main = verify_site(&disk, "fra").await.remove(1);
    let directory = DataDirectory::open(disk.clone(), Path::new("/data/fra"));
    let directory = directory.await.unwrap();
    let cells = directory.cells().into_iter().collect::<Vec<_>>();
    assert_eq!(cells, [(CellId(main.group), main.first..=main.last)]);
    assert!(directory.newest_wall_ms() >= main.last_wall_ms);
    let mut observed_messages = 0;
    let mut observer = |_: &Cell, _: &Entry, _: &Applied| observed_messages += 1;
    let replayed =
        directory.replay(&BTreeSet::new(), &env, Path::new("/scratch"), &mut observer).await;
    let replayed = replayed.unwrap();
    assert_eq!(observed_messages, 0);
    assert!(replayed.control.is_some());
    assert_eq!(replayed.groups.len(), 1, "expected only the control group");
}

/// Returns the first log segment that contains `text`, and the byte offset of the text in it.
fn find(disk: &MemoryDisk, site: &str, text: &str) -> (PathBuf, usize) {
    let log = Path::new("/data").join(site).join("log");
    let mut files = disk.paths();
    files.retain(|path| path.starts_with(&log));
    files.sort();
    let found = files.into_iter().find_map(|path| {
        let content = disk.content(&path)?;
        let at = content.windows(text.len()).position(|window| window == text.as_bytes())?;
        Some((path, at))
    });
    found.expect("the text should be in the log")
}

/// Flips one bit of a record and updates its checksum to match. Returns the record's log index.
fn rewrite(disk: &MemoryDisk, path: &Path, at: usize) -> u64 {
    let content = disk.content(path).unwrap();
    let word = |at: usize| u32::from_le_bytes(content[at..at + 4].try_into().unwrap());
    let salt = word(12);
    // Find the record header before the text by its kind (3) and the frame magic bytes.
    let is_head = |start: &usize| content[start + 9..start + 12] == [3, 0x7f, 0xa4];
    let start = (0..at).step_by(8).rev().find(is_head).unwrap();
    let length = word(start + 4) as usize;
    let mut frame = content[start..start + length].to_vec();
    frame[at - start] ^= 1;
    let crc = crc32c::crc32c_append(salt, &frame[4..]);
    let mask = (crc ^ word(start)).to_le_bytes();
    disk.corrupt(path, at as u64, &[1]);
    disk.corrupt(path, start as u64, &mask);
    u64::from_le_bytes(content[start + 24..start + 32].try_into().unwrap())
}

#[tokio::test(start_paused = true)]
async fn altered_entry_with_a_valid_checksum_is_reported() {
    let disk = Arc::new(MemoryDisk::default());
    let env = env_on(&disk, 42);
    let (dev, _) = cluster_with_traffic(&env).await;
    dev.shutdown().await;
    let (path, at) = find(&disk, "fra", MARKED);
    let index = rewrite(&disk, &path, at);
    let reports = verify_site(&disk, "fra").await;
    let violation = reports[1].violation.clone().expect("the altered entry should be detected");
    assert_eq!((violation.index, violation.rule.as_str()), (index, rules::LOG_CHAIN));
    let file = format!("file {}", path.display());
    assert!(violation.location.as_ref().unwrap().starts_with(&file), "{violation}");
    assert_eq!(reports[0].violation, None, "the control group should be unaffected");
    assert_eq!(verify_site(&disk, "sha").await[1].violation, None);
}

/// Writes a control group snapshot at log index `index` into a site's data directory.
async fn snapshot_of_control(env: &Env, site: &str, index: u64, control: &ControlStateMachine) {
    let dir = Path::new("/data").join(site).join("snapshots");
    let snapshots = SnapshotStore::open(env, &dir).await.unwrap();
    let last = LogId { index, ..LogId::default() };
    let meta = SnapshotMeta { last_log_id: Some(last), ..SnapshotMeta::default() };
    let meta = meta.encode_to_vec().into();
    let mut writer = snapshots.begin(GroupId(CONTROL_GROUP), meta).await.unwrap();
    for chunk in ControlChunks::new(control) {
        writer.write(chunk.into()).await.unwrap();
    }
    writer.finish().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn control_snapshot_that_differs_from_the_log_is_reported() {
    let disk = Arc::new(MemoryDisk::default());
    let env = env_on(&disk, 45);
    let options =
        DevOptions { port: 0, data: Some(PathBuf::from("/data")), ..DevOptions::default() };
    let dev = dev(env.clone(), options).await.unwrap();
    use_cluster_of(&dev.nodes()[0]);
    timeout(WAIT, dev.ready()).await.expect("the cluster should form");
    dev.shutdown().await;
    let whole = verify_directory(disk.clone(), Path::new("/data/fra")).await;
    let whole = whole.unwrap();
    let (index, control) = (whole.groups[0].last, whole.control.unwrap());
    snapshot_of_control(&env, "fra", index, &control).await;
    assert_eq!(verify_site(&disk, "fra").await[0].violation, None);
    let mut state = control.state().clone();
    state.cluster.as_mut().unwrap().name.push_str(" of others");
    snapshot_of_control(&env, "fra", index, &ControlStateMachine::from_state(state)).await;
    let reports = verify_site(&disk, "fra").await;
    let violation = reports[0].violation.clone().expect("the altered snapshot should be detected");
    assert_eq!((violation.index, violation.rule.as_str()), (index, rules::SNAPSHOT));
}

#[tokio::test(start_paused = true)]
async fn directory_in_use_or_without_a_log_is_refused() {
    let disk = Arc::new(MemoryDisk::default());
    let env = env_on(&disk, 43);
    let options =
        DevOptions { port: 0, data: Some(PathBuf::from("/data")), ..DevOptions::default() };
    let dev = dev(env.clone(), options).await.unwrap();
    use_cluster_of(&dev.nodes()[0]);
    timeout(WAIT, dev.ready()).await.expect("the cluster should form");
    let refused = verify_directory(disk.clone(), Path::new("/data/sha")).await;
    assert!(refused.unwrap_err().to_string().contains("in use"));
    dev.shutdown().await;
    let refused = verify_directory(disk.clone(), Path::new("/nothing")).await;
    assert!(refused.is_err());
}

/// Polls a verification until it has finished on every replica.
pub(crate) async fn poll_verification(
    env: &Env,
    dev: &DevCluster,
    proof: &str,
) -> Vec<ReplicaVerification> {
    let channel = admin_channel(env, &dev.nodes()[0]).await;
    let mut client = ClusterServiceClient::new(channel);
    let mut request =
        VerifyCellRequest { cell: "c1".to_owned(), verification_id: proof.to_owned(), index: 0 };
    loop {
        let answer = client.verify_cell(request.clone()).await.unwrap().into_inner();
        request.index = answer.index;
        let runs = |one: &ReplicaVerification| matches!(one.state(), State::Running | State::Busy);
        if !answer.replicas.iter().any(runs) {
            return answer.replicas;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn live_verification_compares_replicas_and_reports_the_diverged_one() {
    let disk = Arc::new(MemoryDisk::default());
    let env = env_on(&disk, 44);
    let (dev, _) = cluster_with_traffic(&env).await;
    let reports = timeout(WAIT, poll_verification(&env, &dev, "one")).await.unwrap();
    assert_eq!(reports.len(), 3);
    for proof in &reports {
        assert_eq!(proof.state(), State::Passed, "{proof:?}");
        assert_eq!(proof.state_hash, reports[0].state_hash);
        assert_eq!(proof.machine_chain, reports[0].machine_chain);
        assert_eq!(proof.log_chain, reports[0].log_chain);
        assert!(!proof.state_hash.is_empty() && proof.messages == 22, "{proof:?}");
    }
    cell(&dev, 1).view.corrupt_state_hash(1);
    let reports = timeout(WAIT, poll_verification(&env, &dev, "two")).await.unwrap();
    let diverged = dev.nodes()[1].identity().node_name.clone();
    for proof in &reports {
        let wanted = if proof.node == diverged { State::Violation } else { State::Passed };
        assert_eq!(proof.state(), wanted, "{proof:?}");
    }
    // Verify from a snapshot, after the log before it has been compacted.
    for at in [0, 2] {
        cell(&dev, at).group.snapshot().await.unwrap();
    }
    let reports = timeout(WAIT, poll_verification(&env, &dev, "three")).await.unwrap();
    let whole: Vec<_> = reports.iter().filter(|proof| proof.node != diverged).collect();
    assert!(whole.iter().all(|proof| proof.state() == State::Passed), "{whole:?}");
    dev.nodes()[2].kill().await;
    let reports = timeout(WAIT, poll_verification(&env, &dev, "four")).await.unwrap();
    let gone = reports.iter().find(|proof| proof.node == "iad-n1").unwrap();
    assert_eq!(gone.state(), State::Unreachable);
    dev.nodes()[0].kill().await;
    dev.nodes()[1].kill().await;
}
