//! Tests of nodes whose files are damaged or missing.

use std::collections::BTreeMap;

use ports::Group as _;

use super::*;

const SITES: [&str; 3] = ["sha", "fra", "iad"];

/// Returns the path of a group's snapshot or table at a site.
fn file_of(disk: &MemoryDisk, site: &str, group: u32, extension: &str) -> PathBuf {
    let prefix = format!("/cluster/{site}/snapshots/{group:010}-");
    let matches = |name: &str| name.starts_with(&prefix) && name.ends_with(extension);
    disk.paths().into_iter().find(|path| path.to_str().is_some_and(matches)).unwrap()
}

/// Flips a bit in one parcel of a cell's table.
fn flip_bit(disk: &MemoryDisk, site: &str, cell: u32) {
    let path = file_of(disk, site, cell, ".records");
    let stored = parcel(BATCH / 2).content;
    for (at, window) in disk.content(&path).unwrap().windows(16).enumerate() {
        if stored.starts_with(window) {
            disk.corrupt(&path, at as u64, &[1]);
        }
    }
}

/// Starts a stopped node of a three-site cluster at its former address.
async fn restart(env: &Env, dev: &DevCluster, at: usize) -> Node {
    let mut config = node_config(at, SITES[at]);
    config.listen.peer = dev.nodes()[at].addresses().peer;
    let env = Env { random: env.random.fork(), ..env.clone() };
    server::run(config, env).await.unwrap()
}

/// Waits until a node's own replica can read a parcel.
async fn wait_for_parcel(node: &Node, cell: u32, number: u32) {
    let read = async || {
        let id = parcel(number).id();
        node.store().read_local(cell, move |records| records.get::<Parcel>(&id)).await.ok()?
    };
    assert!(until("the replica has the parcel", read).await.value == parcel(number));
}

async fn commit_parcel(node: &Node, cell: u32, number: u32) {
    let commit = async || node.store().commit(cell, writes(number..number + 1)).await.ok();
    until("the cell commits", commit).await;
}

async fn take_snapshot(node: &Node, cell: u32) {
    node.cells().get(CellId(cell)).unwrap().group.snapshot().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn damaged_tables_of_two_cells_on_two_nodes_are_fetched_again_during_writes() {
    let (env, disk) = env_with_disk(614);
    let dev = formed_with(&env, options()).await;
    let sha = &dev.nodes()[0];
    status_until(&env, sha, is_fully_replicated).await;
    for cell in [1, 2] {
        sha.store().commit(cell, writes(0..BATCH)).await.unwrap();
        let node = &dev.nodes()[cell as usize];
        wait_for_parcel(node, cell, 0).await;
        take_snapshot(node, cell).await;
        take_snapshot(node, cell).await;
    }
    let mut restarted = Vec::new();
    for at in [1, 2] {
        dev.nodes()[at].kill().await;
        flip_bit(&disk, SITES[at], at as u32);
        restarted.push(restart(&env, &dev, at).await);
    }
    let mut next = BATCH;
    let writing = async {
        let mut pace = tokio::time::interval(std::time::Duration::from_millis(200));
        loop {
            pace.tick().await;
            commit_parcel(sha, 1, next).await;
            next += 1;
        }
    };
    let repaired = async {
        wait_for_parcel(&restarted[0], 1, BATCH / 2).await;
        wait_for_parcel(&restarted[1], 2, BATCH / 2).await;
    };
    tokio::select! {
        biased;
        failure = restarted[0].failure() => panic!("{failure}"),
        failure = restarted[1].failure() => panic!("{failure}"),
        () = repaired => {}
        () = writing => {}
    }
    for number in BATCH..next {
        wait_for_parcel(&restarted[0], 1, number).await;
    }
    status_until(&env, sha, is_fully_replicated).await;
    for node in restarted.iter().chain([sha]) {
        node.kill().await;
    }
    let verified =
        cluster::verify::verify_directory(env.disk.clone(), Path::new("/cluster/fra")).await;
    assert!(verified.unwrap().groups.iter().all(|group| group.violation.is_none()));
}

#[tokio::test(start_paused = true)]
async fn last_intact_replica_repairs_both_others() {
    let (env, disk) = env_with_disk(620);
    let dev = three_nodes(&env).await;
    // The intact replica lacks an entry, so a damaged one must lead first.
    dev.nodes()[0].kill().await;
    commit_parcel(&dev.nodes()[1], CELL, BATCH).await;
    for node in &dev.nodes()[1..] {
        node.kill().await;
    }
    flip_bit(&disk, "fra", CELL);
    env.disk.remove(&file_of(&disk, "iad", CELL, ".records")).await.unwrap();
    let mut nodes = Vec::new();
    for at in 0..SITES.len() {
        nodes.push(restart(&env, &dev, at).await);
    }
    for node in &nodes {
        wait_for_parcel(node, CELL, BATCH / 2).await;
        wait_for_parcel(node, CELL, BATCH).await;
    }
    for node in &nodes {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn outdated_table_and_damaged_snapshot_are_fetched_again_while_a_site_is_down() {
    let (env, disk) = env_with_disk(617);
    let dev = three_nodes(&env).await;
    let [sha, fra, iad] = dev.nodes() else {
        panic!("expected three nodes");
    };
    let path = file_of(&disk, "fra", CELL, ".records");
    let outdated = disk.content(&path).unwrap();
    for number in [BATCH, BATCH + 1] {
        commit_parcel(sha, CELL, number).await;
        wait_for_parcel(fra, CELL, number).await;
        take_snapshot(fra, CELL).await;
    }
    iad.kill().await;
    fra.kill().await;
    let name = path.file_name().unwrap().to_str().unwrap();
    storage::files::write(&env, path.parent().unwrap(), name, outdated.into()).await.unwrap();
    let mut fra = restart(&env, &dev, 1).await;
    wait_for_parcel(&fra, CELL, BATCH).await;

    // These are in the header, a chunk and the footer.
    for percent in [0, 50, 100] {
        fra.kill().await;
        let path = file_of(&disk, "fra", CELL, ".snap");
        let footer = disk.content(&path).unwrap().len() as u64 - 10;
        disk.corrupt(&path, footer * percent / 100, &[1]);
        fra = restart(&env, &dev, 1).await;
        wait_for_parcel(&fra, CELL, BATCH).await;
    }
    for node in [sha, &fra] {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn single_node_keeps_a_damaged_table_and_names_it() {
    let (env, disk) = env_with_disk(615);
    single_node(&env, 1).await.kill().await;
    flip_bit(&disk, "sha", CELL);
    let path = file_of(&disk, "sha", CELL, ".records");
    // The first run finds the damage in a scrub, and the second one when it starts.
    for _ in 0..2 {
        let env = Env { random: env.random.fork(), ..env.clone() };
        let node = server::run(single_config(), env).await.unwrap();
        let halted = async || node.inspector().halted(CellId(CELL));
        let halt = until("the replica halts", halted).await;
        assert!(halt.reason.contains(".records is damaged"), "{halt:?}");
        assert!(node.store().replica(CELL).is_none());
        assert!(node.cells().all()[0].group.linearize().await.is_err());
        node.kill().await;
        assert!(disk.content(&path).is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn leader_replaces_a_removed_snapshot_that_a_new_replica_needs() {
    let (env, disk) = env_with_disk(621);
    let sha = single_node(&env, 1).await;
    sha.cells().all()[0].group.purge_log().await.unwrap();
    env.disk.remove(&file_of(&disk, "sha", CELL, ".snap")).await.unwrap();
    let fra = join(&env, &sha, 1, "fra").await.unwrap();
    let iad = join(&env, &sha, 2, "iad").await.unwrap();
    for node in [&fra, &iad] {
        wait_for_parcel(node, CELL, 0).await;
    }
    for node in [sha, fra, iad] {
        node.kill().await;
    }
}

fn all_files(disk: &MemoryDisk) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    disk.paths().into_iter().map(|path| (path.clone(), disk.content(&path))).collect()
}

#[tokio::test(start_paused = true)]
async fn failed_start_changes_no_file() {
    let (env, disk) = env_with_disk(618);
    let node = single_node(&env, 1).await;
    node.cells().all()[0].group.purge_log().await.unwrap();
    node.kill().await;
    let snapshot = file_of(&disk, "sha", CELL, ".snap");
    let aside = |path: &Path| Path::new("/cluster").join(path.file_name().unwrap());
    for missing in [snapshot, "/cluster/sha/log".into(), "/cluster/sha/cluster.key".into()] {
        let mut moved = disk.paths();
        moved.retain(|path| path.starts_with(&missing));
        for path in &moved {
            env.disk.rename(path, &aside(path)).await.unwrap();
        }
        let before = all_files(&disk);
        let started = server::run(single_config(), env.clone()).await;
        let after = all_files(&disk);
        assert!(before == after, "{missing:?}: {:?} became {:?}", before.keys(), after.keys());
        assert!(started.is_err(), "{missing:?}");
        for path in &moved {
            env.disk.rename(&aside(path), path).await.unwrap();
        }
    }
    let node = start_and_wait_ready(&env, single_config()).await.unwrap();
    assert_readable(&node).await;
    node.kill().await;
}

#[tokio::test(start_paused = true)]
async fn last_survivor_recovers_its_intact_cells_once_the_damaged_one_is_abandoned() {
    let (env, disk) = env_with_disk(622);
    let dev = formed_with(&env, options()).await;
    let sha = &dev.nodes()[0];
    status_until(&env, sha, is_fully_replicated).await;
    for cell in [1, 2] {
        sha.store().commit(cell, writes(0..BATCH)).await.unwrap();
        wait_for_parcel(sha, cell, 0).await;
        take_snapshot(sha, cell).await;
        take_snapshot(sha, cell).await;
    }
    dev.shutdown().await;
    flip_bit(&disk, "sha", 2);

    let config = node_config(0, "sha");
    assert!(server::recover(&config, &env, &[]).await.is_err());
    assert!(server::recover(&config, &env, &[1]).await.is_err());
    let recovered = server::recover(&config, &env, &[2]).await.unwrap();
    assert_eq!(recovered.plan.lost_cells, ["c2"]);
    let node = start_and_wait_ready(&env, config).await.unwrap();
    assert_readable(&node).await;
    node.kill().await;
}
