//! Tests of a recovery from a node that lacks some of the files, and of removing their only holder.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use files::v1::{AcceptFileLossRequest, ListLostFilesRequest};
use kit::Address;
use platform::Env;
use platform::memory::{self, MemoryDisk};
use proto_api::v1::{ErrorReason, GetStatusResponse, RemoveNodeRequest};
use server::dev::DevOptions;
use server::offline::MissingFiles;
use server::{InitOptions, Node};
use tokio::time::sleep;

use crate::engine::conversations::{WAIT, client_of, formed_with};
use crate::help_desk::channel_failover::until;
use crate::operations::dev_cluster::{status, status_within};
use crate::operations::membership::voters;
use crate::recovery::backups::{back_up, back_up_again, newest_backup, node_config};
use crate::recovery::recover::{options, start_and_wait_ready};

fn owner() -> Address {
    Address { account: "web-us".to_owned(), customer: "ann".to_owned() }
}

/// Stores a file for each number, and returns their IDs.
async fn store_files(node: &Node, numbers: std::ops::Range<u32>) -> Vec<String> {
    let files = node.files();
    let mut ids = Vec::new();
    for number in numbers {
        let content = format!("receipt {number}").into();
        ids.push(files.put(&owner(), "receipt.txt", content).await.unwrap().id);
    }
    ids
}

/// Reads files, and returns the reason of each failure.
async fn failures(node: &Node, ids: &[String]) -> Vec<ErrorReason> {
    let files = node.files();
    let mut reasons = Vec::new();
    for id in ids {
        reasons.extend(files.get(&owner(), id).await.err().map(|refused| refused.reason()));
    }
    reasons
}

#[tokio::test(start_paused = true)]
async fn missing_files_are_counted_supplied_by_a_backup_and_accepted_as_lost() {
    let disk = MemoryDisk::default();
    let env = Env { disk: Arc::new(disk.clone()), ..memory::env(641) };
    let dev = formed_with(&env, DevOptions { one_cell: true, ..options() }).await;
    let admin = client_of(&env, &dev.api_addresses());
    let fra = &dev.nodes()[1];
    let mut ids = store_files(fra, 0..18).await;
    back_up(&admin).await;
    let earlier_backup = newest_backup(&env, fra).await;
    ids.extend(store_files(fra, 18..36).await);
    back_up_again(&admin).await;
    let later_backup = newest_backup(&env, fra).await;
    dev.shutdown().await;

    let config = node_config(0, "sha");
    let data_dir = Path::new("/cluster/sha");
    // A damaged file counts like an absent one.
    let mut files = disk.paths();
    files.retain(|path| path.starts_with(data_dir.join("attachments")));
    disk.corrupt(&files[0], 0, &[1]);
    let survivor = server::plan_recovery(&config, &env, &[]).await.unwrap();
    let missing = MissingFiles::of_survivor(&env, data_dir, &survivor).await.unwrap();
    let supplied = missing.count_in(&earlier_backup).await.unwrap();
    let lost = missing.count() - supplied;
    assert!(supplied > 0 && lost > 0, "{supplied} supplied and {lost} lost");
    assert_eq!(missing.restore(&earlier_backup, data_dir).await.unwrap(), supplied);
    server::recover(&config, &env, &[]).await.unwrap();
    let node = start_and_wait_ready(&env, config).await.unwrap();
    assert_eq!(failures(&node, &ids).await.len(), lost);
    let reports = |text: &str| node.service_context().problems.list().concat().contains(text);
    until("the loss is reported", async || reports("attachment lost").then_some(())).await;

    let admin = client_of(&env, &[node.addresses().api.to_string()]);
    let listed = admin.call(ListLostFilesRequest::default()).await.unwrap().files;
    let file_ids = listed.iter().map(|file| file.file_id.clone()).collect();
    let accept = AcceptFileLossRequest { cell: 1, file_ids, ..Default::default() };
    assert_eq!(admin.call(accept).await.unwrap().accepted as usize, lost);
    until("the report ends", async || (!reports("copies")).then_some(())).await;
    assert_eq!(failures(&node, &ids).await, vec![ErrorReason::NotFound; lost]);
    back_up_again(&admin).await;

    MissingFiles::of_cluster(listed).restore(&later_backup, data_dir).await.unwrap();
    assert_eq!(failures(&node, &ids).await, []);
    node.kill().await;
}

/// Joins a node at the site with index `at`, whose disk accepts no attachment.
async fn join_without_room_for_files(env: &Env, member: &Node, at: usize, name: &str) -> Node {
    let disk = MemoryDisk::default();
    disk.faults(|faults| faults.read_only_dir = Some("attachments"));
    let env = Env { disk: Arc::new(disk), random: env.random.fork(), ..env.clone() };

    let mut config = node_config(at, name);
    config.node.name = name.to_owned();
    config.listen.api.set_port(0);
    config.listen.peer.set_port(0);
    config.listen.admin = "127.0.0.1:0".to_owned();
    config.cluster.join = vec![member.addresses().peer.to_string()];
    config.cluster.join_token = member.join_token(&config.site.name);
    start_and_wait_ready(&env, config).await.unwrap()
}

/// Returns `sha-n1`, which has the only copy of a file, and three further nodes.
async fn holder_and_others(env: &Env) -> (Node, Vec<Node>) {
    let single = InitOptions {
        single_node: true,
        one_cell: true,
        routing_config: Some(codec::routing_toml::SAMPLE.to_owned()),
        ..crate::operations::startup::lan_options()
    };
    server::init(&node_config(0, "sha"), env, single).await.unwrap();
    let holder = start_and_wait_ready(env, node_config(0, "sha")).await.unwrap();
    store_files(&holder, 0..1).await;

    let mut others = Vec::new();
    for (at, name) in [(1, "fra-n1"), (2, "iad-n1"), (0, "sha-n2")] {
        others.push(join_without_room_for_files(env, &holder, at, name).await);
    }
    let has_three_voters = |status: &GetStatusResponse| {
        ["control", "c1"].iter().all(|id| voters(status, id).len() == 3)
    };
    status_within(env, &others[0], WAIT, has_three_voters).await;
    (holder, others)
}

#[tokio::test(start_paused = true)]
async fn accepted_loss_outlasts_the_leader_that_received_it() {
    let env = memory::env(643);
    let (holder, others) = holder_and_others(&env).await;
    let fra = &others[0];
    let control = status(&env, fra).await.groups.into_iter().find(|it| it.group == "control");
    assert_eq!(control.unwrap().leader, "sha-n1");

    // The holder cannot hand its file over, so the removal waits for as long as it runs.
    let admin = client_of(&env, &[fra.addresses().api.to_string()]);
    let node = "sha-n1".to_owned();
    let remove = RemoveNodeRequest { node, accept_data_loss: true, ..Default::default() };
    admin.call(remove).await.unwrap();
    holder.kill().await;

    status_within(&env, fra, WAIT, |status| status.nodes.len() == 3).await;
    for node in others {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn node_with_the_only_copy_of_a_file_is_removed_only_once_the_loss_is_accepted() {
    let env = memory::env(642);
    let (holder, others) = holder_and_others(&env).await;
    let fra = &others[0];
    holder.kill().await;

    let admin = client_of(&env, &[fra.addresses().api.to_string()]);
    let remove = RemoveNodeRequest { node: "sha-n1".to_owned(), ..Default::default() };
    admin.call(remove.clone()).await.unwrap();
    let waits_only_for_the_file = |status: &GetStatusResponse| {
        ["control", "c1"].iter().all(|id| !voters(status, id).contains("sha-n1"))
            && status.problems.concat().contains("node remove sha-n1 --accept-data-loss")
    };
    status_within(&env, fra, WAIT, waits_only_for_the_file).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(status(&env, fra).await.nodes.len(), 4);

    admin.call(RemoveNodeRequest { accept_data_loss: true, ..remove }).await.unwrap();
    status_within(&env, fra, WAIT, |status| status.nodes.len() == 3).await;
    for node in others {
        node.kill().await;
    }
}
