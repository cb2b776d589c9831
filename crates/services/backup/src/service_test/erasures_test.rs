//! Tests of the lists of erasures.

use service_kit::erasures::{Tombstone, Unlisted};

use super::*;

#[tokio::test(start_paused = true)]
async fn backup_in_a_former_destination_learns_of_later_erasures() {
    let node = Fixture::with(settings()).await;
    node.back_up().await;
    let destination = Some(directory("/elsewhere"));
    node.configure(v1::BackupSettings { destination, keep_last: 1, ..settings() }).await.unwrap();
    node.back_up().await;
    let tombstone = Tombstone { erased_wall_ms: node.context.now_ms(), id: "ann".to_owned() };
    let mut writes = service_kit::Transaction::default();
    writes.put(&tombstone).put(&Unlisted { due_wall_ms: 1 });
    node.context.store.commit(1, writes).await.unwrap();
    node.list().await;
    // The sources do not include the new destination.
    let listed = node.read(node.key()).await.unwrap().later_erasures().await.unwrap();
    assert_eq!(listed, [tombstone]);
}
