//! Tests of the archive's retention, and that repair does not restore data that an archive dropped
//! to stay within its size cap. They run three nodes in one process.

use std::sync::Arc;
use std::time::Duration;

use admin::retention::v1::{RetentionSettings, SetRetentionSettingsRequest};
use client::Client;
use client::api::{ErrorReason, SearchArchiveRequest};
use cluster::archive::CellArchive;
use cluster::archive::peer_repair::RepairOutcome;
use platform::config::Config;
use platform::{Env, memory};
use server::archive_options;
use server::dev::{DevCluster, DevOptions, dev_with};
use storage::archive::ArchiveOptions;
use tokio::time::sleep;
use types::ids::ConversationId;

use crate::archives::archiving::{
    SEAL_WAIT, archives, evicted, message, send_and_close, until_complete,
};
use crate::engine::conversations::{
    client_of, open_conversation, slow_heartbeat_options, wait_ready,
};
use crate::time::fast_forward;

/// Time to wait until the next pruning pass has run.
pub(crate) const PRUNE_WAIT: Duration = Duration::from_secs(601);
/// The time within which every node deletes a day whose retention period has ended.
const EXPIRY_WAIT: Duration = Duration::from_secs(15);
/// The time within which the nodes follow a jump of all their clocks.
const CLOCK_WAIT: Duration = Duration::from_secs(30);

/// Starts three nodes whose archives have space for only the newest day, and evicts two
/// conversations on two different days. The older conversation is returned first.
pub(crate) async fn two_days(seed: u64) -> (Env, DevCluster, [ConversationId; 2]) {
    two_days_with(seed, tiny_archive_options).await
}

/// Returns options for an archive that has space for only the newest day.
pub(crate) fn tiny_archive_options(config: &Config) -> ArchiveOptions {
    ArchiveOptions { archive_max_bytes: 1, ..archive_options(config) }
}

/// Like `two_days`, but with custom archive options for each node.
pub(crate) async fn two_days_with(
    seed: u64,
    archive: fn(&Config) -> ArchiveOptions,
) -> (Env, DevCluster, [ConversationId; 2]) {
    let clock = Arc::new(memory::ManualClock::default());
    let env = Env { clock: clock.clone(), ..memory::env(seed) };
    let options = DevOptions { port: 0, ..slow_heartbeat_options() };
    let dev = dev_with(env.clone(), options, archive, None).await.unwrap();
    wait_ready(&dev).await;
    let client = client_of(&env, &dev.api_addresses());
    // Puts the second eviction midway between two pruning passes, so that nothing is pruned yet.
    fast_forward(&env, PRUNE_WAIT / 2).await;
    let mut ids = Vec::new();
    for text in ["old", "new"] {
        let id = open_conversation(&client).await;
        send_and_close(&client, &message(&id, text, text)).await;
        fast_forward(&env, SEAL_WAIT).await;
        ids.push(evicted(&dev, &id).await);
        clock.advance_ms(86_400_000);
        fast_forward(&env, CLOCK_WAIT).await;
    }
    (env, dev, [ids[0], ids[1]])
}

/// Returns the conversations that a search of the archive finds, newest first.
async fn found(client: &Client) -> Vec<ConversationId> {
    let found = client.call(SearchArchiveRequest::default()).await.unwrap().conversations;
    found.iter().map(|summary| summary.conversation_id.parse().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn range_dropped_during_repair_is_not_fetched_again() {
    let (env, dev, ids) = two_days(62).await;
    let archives = archives(&dev);
    let (ours, peer) = (&archives[0], &archives[1]);
    let get = async |archive: &CellArchive| {
        let store = &archive.shared.node_archive.store;
        store.get(1, ids[0].index.0).await.unwrap()
    };
    let range = ours.archive_record().ranges[0];
    assert!(range.upto < ours.archive_record().upto, "a newer range should exist");
    let lost = peer.shared.node_archive.store.get(1, ids[0].index.0).await.unwrap();
    let lost = lost.expect("the record should not be dropped yet");
    fast_forward(&env, PRUNE_WAIT).await;
    for archive in &archives {
        assert_eq!(get(archive).await, None);
        assert!(!archive.retains(&range), "the whole range should be dropped");
        until_complete(archive).await;
    }
    // Simulate a peer that has more space and still stores the record.
    let store = &peer.shared.node_archive.store;
    store.append(vec![lost.clone()]).await.unwrap();
    assert_eq!(
        ours.repair_from_peer(&range, peer.shared.node_archive.node).await,
        Ok(RepairOutcome::Dropped)
    );
    ours.append(vec![lost]).await.unwrap();
    assert_eq!(get(ours).await, None);
    ours.invalidate();
    until_complete(ours).await;
    fast_forward(&env, PRUNE_WAIT).await;
    assert_eq!(get(ours).await, None);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn shorter_retention_promptly_deletes_the_older_days_of_an_idle_cell() {
    let (env, dev, [old, new]) = two_days_with(63, archive_options).await;
    let archives = archives(&dev);
    let client = client_of(&env, &dev.api_addresses());
    assert_eq!(found(&client).await, [new, old]);
    let settings = Some(RetentionSettings { ticket_days: 1, ..Default::default() });
    client.call(SetRetentionSettingsRequest { settings, ..Default::default() }).await.unwrap();
    sleep(EXPIRY_WAIT).await;
    for archive in &archives {
        let store = &archive.shared.node_archive.store;
        assert_eq!(store.get(1, old.index.0).await.unwrap(), None);
        assert!(store.get(1, new.index.0).await.unwrap().is_some());
    }
    assert_eq!(found(&client).await, [new]);
    let refused = client.customer().transcript(&old.to_string()).await.err();
    assert_eq!(refused.unwrap().reason, ErrorReason::ConversationNotFound);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn transcript_that_is_archived_late_expires_by_the_day_of_its_end() {
    let clock = Arc::new(memory::ManualClock::default());
    let env = Env { clock: clock.clone(), ..memory::env(64) };
    let options = DevOptions { port: 0, ..slow_heartbeat_options() };
    let dev = dev_with(env.clone(), options, archive_options, None).await.unwrap();
    wait_ready(&dev).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation(&client).await;
    send_and_close(&client, &message(&id, "1", "late")).await;
    clock.advance_ms(3 * 86_400_000);
    fast_forward(&env, SEAL_WAIT).await;
    let id = evicted(&dev, &id).await;
    assert_eq!(found(&client).await, [id]);
    let settings = Some(RetentionSettings { ticket_days: 1, ..Default::default() });
    client.call(SetRetentionSettingsRequest { settings, ..Default::default() }).await.unwrap();
    sleep(EXPIRY_WAIT).await;
    for archive in archives(&dev) {
        assert_eq!(archive.shared.node_archive.store.get(1, id.index.0).await.unwrap(), None);
    }
    assert_eq!(found(&client).await, []);
    dev.shutdown().await;
}
