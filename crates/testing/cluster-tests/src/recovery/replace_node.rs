//! Tests of nodes that find their data corrupt at startup.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cluster::cells::group_markers::ReplicaStartError;
use control_plane::watcher::AdvertisedAddresses;
use node::bootstrap::replace::is_corruption;
use node::bootstrap::{NodeError, join};
use platform::Env;
use platform::config::Config;
use platform::memory::{self, MemoryDisk};
use proto_api::v1::{GetStatusResponse, Health};
use server::dev::{DevCluster, DevOptions, config};
use tokio::time::sleep;

use crate::engine::conversations::{client_of, formed_with, open_conversation, texts};
use crate::operations::dev_cluster::status_until;
use crate::operations::membership::voters;
use crate::recovery::recover::start_and_wait_ready;

fn options() -> DevOptions {
    DevOptions { port: 0, data: Some(PathBuf::from("/cluster")), ..DevOptions::default() }
}

/// Starts three nodes that share one in-memory disk, which tests can corrupt.
async fn formed(seed: u64) -> (Env, MemoryDisk, DevCluster) {
    let disk = MemoryDisk::default();
    let env = Env { disk: Arc::new(disk.clone()), ..memory::env(seed) };
    let dev = formed_with(&env, options()).await;
    (env, disk, dev)
}

/// Returns the configuration of the second node, with its original name.
fn second(replace_damaged: bool) -> Config {
    let mut config = config(&options(), 1);
    config.node.name = "fra-n1".to_owned();
    config.node.replace_damaged = replace_damaged;
    config
}

/// Overwrites bytes in the middle of the file in `folder` that has the most written data.
fn damage(disk: &MemoryDisk, folder: &str) {
    let written = |path: &PathBuf| {
        let content = disk.content(path).unwrap_or_default();
        platform::written_len(&content).saturating_sub(1)
    };
    let paths = disk.paths().into_iter();
    let paths = paths.filter(|path| path.starts_with(folder));
    let path = paths.max_by_key(written).expect("the directory contains a file");
    // Overwrite more bytes than the padding between two records can hold.
    disk.corrupt(&path, written(&path) as u64 / 2, &[0x55; 64]);
}

#[tokio::test(start_paused = true)]
async fn node_with_corrupt_log_rejoins_under_new_id_and_regains_its_votes() {
    let (env, disk, dev) = formed(78).await;
    let [sha, fra, iad] = dev.nodes() else {
        panic!("expected three nodes");
    };
    let id = open_conversation(&client_of(&env, &dev.api_addresses())).await;
    fra.kill().await;
    damage(&disk, "/cluster/fra/log");
    let refused = start_and_wait_ready(&env, second(false)).await.map(drop).unwrap_err();
    assert!(is_corruption(&refused), "{refused}");

    let restarted = start_and_wait_ready(&env, second(true)).await.unwrap();
    let (was, is) = (fra.identity().node_id, restarted.identity());
    assert!(is.node_id > 3, "node IDs must not be reused");
    assert_eq!(is.node_name, format!("fra-n1-r{was}"));
    let wanted = BTreeSet::from(["sha-n1", is.node_name.as_str(), "iad-n1"].map(str::to_owned));
    let is_replaced = |status: &GetStatusResponse| {
        let votes = |group| voters(status, group) == wanted;
        votes("control") && votes("c1") && status.health() == Health::Ok
    };
    status_until(&env, sha, is_replaced).await;
    let aside = format!("/cluster/fra/damaged-{was}/log");
    let is_kept = disk.paths().iter().any(|path| path.starts_with(&aside));
    assert!(is_kept, "the corrupt data must be preserved");

    // The replacement has all data, forms a quorum with one other node, and keeps its identity
    // across restarts.
    sha.kill().await;
    restarted.kill().await;
    let again = start_and_wait_ready(&env, second(false)).await.unwrap();
    assert_eq!(again.identity(), restarted.identity());
    let near = client_of(&env, &[again.addresses().api.to_string()]);
    assert_eq!(texts(&near, &id).await, ["hello"]);
    for node in [iad, &again] {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn corrupt_snapshot_replaces_node_once_and_repeat_corruption_needs_operator() {
    let (env, disk, dev) = formed(79).await;
    let fra = &dev.nodes()[1];
    sleep(Duration::from_secs(1)).await;
    let cells = fra.cells().all();
    cells[0].group.snapshot().await.unwrap();
    drop(cells);
    fra.kill().await;
    // A replica repairs itself unless both copies of its snapshot's metadata are gone.
    for path in disk.paths().iter().filter(|path| path.starts_with("/cluster/fra/snapshots")) {
        disk.truncate_file(path, 0);
    }
    let restarted = start_and_wait_ready(&env, second(true)).await.unwrap();
    assert_ne!(restarted.identity().node_id, fra.identity().node_id);

    restarted.kill().await;
    damage(&disk, "/cluster/fra/log");
    let refused = start_and_wait_ready(&env, second(true)).await.map(drop).unwrap_err();
    let named = match refused {
        NodeError::RepeatedCorruption { folder, .. } => folder,
        other => panic!("{other}"),
    };
    let was = fra.identity().node_id;
    assert_eq!(named, format!("/cluster/fra/damaged-{was}"));
    for at in [0, 2] {
        dev.nodes()[at].kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn preserved_corrupt_directory_cannot_start_without_its_log() {
    let (env, disk, dev) = formed(80).await;
    let was = dev.nodes()[1].identity().node_id;
    for node in dev.nodes() {
        node.kill().await;
    }
    damage(&disk, "/cluster/fra/log");
    let alone = start_and_wait_ready(&env, second(true)).await.map(drop).unwrap_err();
    assert!(matches!(alone, NodeError::JoinTimedOut { .. }), "{alone}");

    let mut kept = second(false);
    kept.node.data_dir = format!("/cluster/fra/damaged-{was}");
    // The keys stay in the data directory, so an operator would have to copy them.
    for name in ["cluster.key", "ca.pem", "ca.key", "node.key", "members"] {
        let key = storage::files::read(&env, &Path::new("/cluster/fra").join(name)).await;
        let (aside, key) = (Path::new(&kept.node.data_dir), key.unwrap().unwrap());
        storage::files::write(&env, aside, name, key).await.unwrap();
    }
    let refused = start_and_wait_ready(&env, kept).await.map(drop).unwrap_err();
    assert!(matches!(refused, NodeError::Replica(ReplicaStartError::LogLost { .. })), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn unused_replacement_is_removed_when_original_node_returns() {
    let (env, _, dev) = formed(81).await;
    let [sha, fra, iad] = dev.nodes() else {
        panic!("expected three nodes");
    };
    fra.kill().await;
    // Simulate a node that requested a new identity after corruption but never received the
    // response.
    let was = fra.identity().node_id;
    let aside = Path::new("/cluster/fra").join(format!("damaged-{was}"));
    env.disk.create_dir_all(&aside).await.unwrap();
    let mut replacement_config = second(true);
    replacement_config.node.name = format!("fra-n1-r{was}");
    replacement_config.cluster.join = vec![sha.addresses().peer.to_string()];
    replacement_config.cluster.join_token = sha.join_token("fra");
    let nowhere =
        AdvertisedAddresses { api: "127.0.0.1:9".to_owned(), peer: "127.0.0.1:9".to_owned() };
    let joined = join::join(&replacement_config, &env, &aside, &nowhere).await;
    let (unused, _) = joined.unwrap();
    let is_member = |status: &GetStatusResponse| {
        let mut nodes = status.nodes.iter();
        nodes.any(|node| node.node == unused.node_name)
    };
    status_until(&env, sha, is_member).await;

    let restarted = start_and_wait_ready(&env, second(false)).await.unwrap();
    assert_eq!(restarted.identity(), fra.identity());
    let is_gone = |status: &GetStatusResponse| !is_member(status) && status.health() == Health::Ok;
    status_until(&env, sha, is_gone).await;
    for node in [sha, iad, &restarted] {
        node.kill().await;
    }
}
