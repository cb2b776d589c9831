//! Tests of the lists of erasures.

use service_kit::erasures::{RestoredErasures, Tombstone, Unlisted};

use super::*;
use crate::stored::Mark;

/// Changes the destination and erases a customer. Returns the erasures in the first destination.
async fn erase_after_a_move(node: &Fixture) -> Vec<Tombstone> {
    let destination = Some(directory("/elsewhere"));
    node.configure(v1::BackupSettings { destination, keep_last: 1, ..settings() }).await.unwrap();
    node.back_up().await;
    let tombstone = Tombstone { erased_wall_ms: node.context.now_ms(), id: "ann".to_owned() };
    let mut writes = service_kit::Transaction::default();
    writes.put(&tombstone).put(&Unlisted { due_wall_ms: 1 });
    node.context.store.commit(1, writes).await.unwrap();
    node.list().await;
    // The sources do not include the new destination.
    node.read(node.key()).await.unwrap().later_erasures().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn backup_in_a_former_destination_learns_of_later_erasures() {
    let node = Fixture::with(settings()).await;
    node.back_up().await;
    assert_eq!(erase_after_a_move(&node).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn restored_copy_lists_erasures_at_its_originals_destination_only_after_using_it() {
    for has_used_it in [false, true] {
        let node = Fixture::with(settings()).await;
        node.back_up().await;
        let store = &node.context.store;
        let marks = store.local_control().all::<Mark>().unwrap();
        let mut writes = service_kit::Transaction::default();
        writes.put(&Mark { cluster_id: "original".to_owned(), ..marks[0].value.clone() });
        store.commit(service_kit::CONTROL_GROUP, writes).await.unwrap();
        if has_used_it {
            node.back_up().await;
        }
        assert_eq!(erase_after_a_move(&node).await.len(), usize::from(has_used_it));
    }
}

#[tokio::test(start_paused = true)]
async fn restored_cluster_is_not_resumed_before_its_erasures_are_applied() {
    let node = Fixture::new();
    let resume = async || node.call(v1::ResumeOutboundRequest { request_id: node.id() }).await;
    let mut restored = Transaction::default();
    restored.put(&RestoredErasures { id: "backup/0".to_owned(), ..RestoredErasures::default() });
    node.context.store.commit(CONTROL_GROUP, restored).await.unwrap();
    assert_eq!(resume().await.err(), Some(ErrorReason::Conflict));

    let mut applied = Transaction::default();
    applied.delete::<RestoredErasures>("backup/0");
    node.context.store.commit(CONTROL_GROUP, applied).await.unwrap();
    resume().await.unwrap();
}
