//! Tests that an erased customer leaves the archives of a three-node in-process cluster.

use cluster::archive::CellArchive;
use customers::v1::{EraseCustomerRequest, GetCustomerRequest};
use platform::memory;
use types::ids::ConversationId;

use crate::archives::archiving::{SEAL_WAIT, archives, evicted, is_in_state};
use crate::archives::repair::record;
use crate::engine::conversations::{
    client_of, formed_with, open_conversation_as, resolve, slow_heartbeat_options,
};
use crate::help_desk::channel_failover::until;
use crate::time::fast_forward;

async fn until_purged(archive: &CellArchive, erased: &[ConversationId]) {
    let is_purged = async || {
        archive.purge_erased().await.ok()?;
        for id in erased {
            if is_in_state(archive, *id) || record(archive, *id).await.is_some() {
                return None;
            }
        }
        Some(())
    };
    until("the replica is purged", is_purged).await;
}

#[tokio::test(start_paused = true)]
async fn erased_conversations_leave_every_archive_and_repair_does_not_bring_them_back() {
    let env = memory::env(63);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let client = client_of(&env, &dev.api_addresses());
    let ann = open_conversation_as(&client, "ann").await;
    let bob = open_conversation_as(&client, "bob").await;
    resolve(&client, &ann).await;
    resolve(&client, &bob).await;
    fast_forward(&env, SEAL_WAIT).await;
    let ann = evicted(&dev, &ann).await;
    let bob = evicted(&dev, &bob).await;
    let all = archives(&dev);
    let old_copy = record(&all[0], ann).await.unwrap();
    let kept = record(&all[0], bob).await.unwrap();

    let open = open_conversation_as(&client, "ann").await;
    let get = GetCustomerRequest { conversation_id: open.clone(), ..Default::default() };
    let customer_id = client.call(get).await.unwrap().customer.unwrap().customer_id;
    let reason = "requested".to_owned();
    client.call(EraseCustomerRequest { customer_id, reason, ..Default::default() }).await.unwrap();
    let erased = [ann, open.parse().unwrap()];
    for archive in &all {
        until_purged(archive, &erased).await;
    }

    // One replica has the day as it was before the rewrite, and another needs a repair.
    all[0].shared.node_archive.store.append(vec![old_copy]).await.unwrap();
    all[1].discard(kept.seal_position(), kept.seal_position()).await.unwrap();
    all.iter().for_each(CellArchive::invalidate);
    for archive in &all {
        until("the archive is repaired", async || archive.is_current().then_some(())).await;
        assert_eq!(record(archive, ann).await, None);
        assert_eq!(record(archive, bob).await.as_ref(), Some(&kept));
    }
    dev.shutdown().await;
}
