//! Tests that repair does not restore data that an archive dropped to stay within its size cap.
//! They run three nodes in one process.

use std::sync::Arc;
use std::time::Duration;

use domain::ids::ConversationId;
use runtime::{Env, memory};
use store::archive::ArchiveOptions;
use tokio::time::sleep;

use super::CellArchive;
use super::mend::Mended;
use crate::config::Config;
use crate::dev::archive_test::{RESTED, archives, ended, left, message, whole};
use crate::dev::talk_test::{client_of, is_formed, opened, patient};
use crate::dev::{Dev, DevOptions, dev_with};
use crate::start::archive_options;

/// Time to wait until the next pruning pass has run.
pub(crate) const PRUNED: Duration = Duration::from_secs(601);

/// Starts three nodes whose archives have space for only the newest day, and evicts two
/// conversations on two different days. The older conversation is returned first.
pub(crate) async fn two_days(seed: u64) -> (Env, Dev, [ConversationId; 2]) {
    two_days_with(seed, without_room).await
}

/// Returns options for an archive that has space for only the newest day.
pub(crate) fn without_room(config: &Config) -> ArchiveOptions {
    ArchiveOptions {
        archive_max_bytes: 1,
        ..archive_options(config)
    }
}

/// Like `two_days`, but with custom archive options for each node.
pub(crate) async fn two_days_with(
    seed: u64,
    archive: fn(&Config) -> ArchiveOptions,
) -> (Env, Dev, [ConversationId; 2]) {
    let clock = Arc::new(memory::ManualClock::default());
    let env = Env {
        clock: clock.clone(),
        ..memory::env(seed)
    };
    let options = DevOptions {
        port: 0,
        ..patient()
    };
    let dev = dev_with(env.clone(), options, archive).await.unwrap();
    is_formed(&dev).await;
    let client = client_of(&env, &dev.api_addresses());
    let mut ids = Vec::new();
    for text in ["old", "new"] {
        let id = opened(&client).await;
        ended(&client, &message(&id, text, text)).await;
        sleep(RESTED).await;
        ids.push(left(&dev, &id).await);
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
        let store = &archive.shared.of.store;
        store.get(1, ids[0].index.0).await.unwrap()
    };
    let range = ours.record().ranges[0];
    assert!(range.upto < ours.record().upto, "a newer range should exist");
    let lost = peer.shared.of.store.get(1, ids[0].index.0).await.unwrap();
    let lost = lost.expect("the record should not be dropped yet");
    sleep(PRUNED).await;
    for archive in &archives {
        assert_eq!(get(archive).await, None);
        assert!(!archive.keeps(&range), "the whole range should be dropped");
        whole(archive).await;
    }
    // Simulate a peer that has more space and still stores the record.
    let store = &peer.shared.of.store;
    store.append(vec![lost.clone()]).await.unwrap();
    assert_eq!(
        ours.mend(&range, peer.shared.of.node).await,
        Ok(Mended::NotKept)
    );
    ours.append(vec![lost]).await.unwrap();
    assert_eq!(get(ours).await, None);
    ours.doubt();
    whole(ours).await;
    sleep(PRUNED).await;
    assert_eq!(get(ours).await, None);
    dev.shutdown().await;
}
