//! Tests of a recovery from a node that lacks some of the files.

use std::path::Path;
use std::sync::Arc;

use attachments::v1::{AcceptFileLossRequest, ListLostFilesRequest};
use offline::MissingFiles;
use platform::Env;
use platform::memory::{self, MemoryDisk};
use proto_api::v1::ErrorReason;
use server::Node;
use server::dev::DevOptions;
use service_kit::Address;

use crate::backups::{back_up, back_up_again, newest_backup, node_config};
use crate::channel_failover::until;
use crate::conversations::{client_of, formed_with};
use crate::recover::{options, start_and_wait_ready};

fn owner() -> Address {
    Address { account: "web-us".to_owned(), customer: "ann".to_owned() }
}

/// Stores a file for each number, and returns their IDs.
async fn store_files(node: &Node, numbers: std::ops::Range<u32>) -> Vec<String> {
    let files = node.service_context().links.files.get().unwrap();
    let mut ids = Vec::new();
    for number in numbers {
        let content = format!("receipt {number}").into();
        ids.push(files.put(&owner(), "receipt.txt", content).await.unwrap().id);
    }
    ids
}

/// Reads files, and returns the reason of each failure.
async fn failures(node: &Node, ids: &[String]) -> Vec<ErrorReason> {
    let files = node.service_context().links.files.get().unwrap();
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
