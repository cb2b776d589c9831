//! Tests of the archive's retention, and that repair does not restore data that an archive dropped
//! to stay within its size cap. They run three nodes in one process.

use std::sync::Arc;
use std::time::Duration;

use archive::CellArchive;
use archive::peer_repair::RepairOutcome;
use config::Config;
use platform::{Env, memory};
use retention::v1::{RetentionSettings, SetRetentionSettingsRequest};
use server::archive_options;
use server::dev::{DevCluster, DevOptions, dev_with};
use storage::archive::ArchiveOptions;
use tokio::time::sleep;
use types::ids::ConversationId;

use crate::archiving::{SEAL_WAIT, archives, evicted, message, send_and_close, until_complete};
use crate::conversations::{client_of, open_conversation, slow_heartbeat_options, wait_ready};

/// Time to wait until the next pruning pass has run.
pub(crate) const PRUNE_WAIT: Duration = Duration::from_secs(601);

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
    let dev = dev_with(env.clone(), options, archive).await.unwrap();
    wait_ready(&dev).await;
    let client = client_of(&env, &dev.api_addresses());
    let mut ids = Vec::new();
    for text in ["old", "new"] {
        let id = open_conversation(&client).await;
        send_and_close(&client, &message(&id, text, text)).await;
        sleep(SEAL_WAIT).await;
        ids.push(evicted(&dev, &id).await);
        clock.advance_ms(86_400_000);
    }
    (env, dev, [ids[0], ids[1]])
}

#[tokio::test(start_paused = true)]
async fn range_dropped_during_repair_is_not_fetched_again() {
    let (_, dev, ids) = two_days(62).await;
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
    sleep(PRUNE_WAIT).await;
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
    sleep(PRUNE_WAIT).await;
    assert_eq!(get(ours).await, None);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn shorter_retention_deletes_the_older_days() {
    let (env, dev, [old, new]) = two_days_with(63, archive_options).await;
    let archives = archives(&dev);
    let store = &archives[0].shared.node_archive.store;
    let is_stored = async |id: ConversationId| store.get(1, id.index.0).await.unwrap().is_some();
    assert!(is_stored(old).await);
    let client = client_of(&env, &dev.api_addresses());
    let settings = Some(RetentionSettings { transcript_days: 1, ..Default::default() });
    client.call(SetRetentionSettingsRequest { settings, ..Default::default() }).await.unwrap();
    // A day can expire only once the cell's log has advanced.
    open_conversation(&client).await;
    sleep(PRUNE_WAIT).await;
    assert!(!is_stored(old).await && is_stored(new).await);
    dev.shutdown().await;
}
