//! Tests of the lists of erasures.

use kit::recovery::endings::{Ending, RestoredEndings};
use kit::recovery::erasures::{RestoredErasures, Tombstone, Unlisted};

use super::*;
use crate::backup::stored::Mark;

/// Changes the destination and erases a customer. Returns the erasures in the first destination.
async fn erase_after_a_move(node: &Fixture) -> Vec<Tombstone> {
    let destination = Some(directory("/elsewhere"));
    node.configure(v1::BackupSettings { destination, keep_last: 1, ..settings() }).await.unwrap();
    node.back_up().await;
    let tombstone = Tombstone { erased_wall_ms: node.context.now_ms(), id: "ann".to_owned() };
    let mut writes = kit::Transaction::default();
    writes.put(&tombstone).put(&Unlisted { due_wall_ms: 1 });
    node.context.store.commit(1, writes).await.unwrap();
    node.list().await;
    // The sources do not include the new destination.
    node.read(node.key()).await.unwrap().ended_later().await.unwrap().tombstones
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
        let mut writes = kit::Transaction::default();
        writes.put(&Mark { cluster_id: "original".to_owned(), ..marks[0].value.clone() });
        store.commit(kit::CONTROL_GROUP, writes).await.unwrap();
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

#[tokio::test(start_paused = true)]
async fn restored_cell_repeats_the_latest_ending_of_each_record_before_it_is_resumed() {
    // A tombstone stands for any record that an ending writes, such as an opt-out.
    let record = |id: &str| Tombstone { erased_wall_ms: 1, id: id.to_owned() };
    let node = Fixture::with(settings()).await;
    node.back_up().await;
    let now_ms = node.context.now_ms();
    for ending in [
        Ending::with(&record("stopped"), now_ms),
        Ending::with(&record("started"), now_ms),
        Ending::without::<Tombstone>("started", now_ms + 1),
    ] {
        let mut writes = Transaction::default();
        writes.outlast_restores(&ending);
        node.context.store.commit(2, writes).await.unwrap();
    }
    node.list().await;
    let endings = node.read(node.key()).await.unwrap().ended_later().await.unwrap().endings;

    let restored = Fixture::new();
    let store = &restored.context.store;
    let (mut in_cell, mut in_control) = (Transaction::default(), Transaction::default());
    in_cell.put(&record("started"));
    in_control.put(&RestoredEndings { id: "cells/0".to_owned(), endings });
    store.commit(2, in_cell).await.unwrap();
    store.commit(CONTROL_GROUP, in_control).await.unwrap();
    let resume = || restored.call(v1::ResumeOutboundRequest { request_id: restored.id() });
    assert_eq!(resume().await.err(), Some(ErrorReason::Conflict));

    restored.lead();
    restored.list().await;
    resume().await.unwrap();
    assert!(store.get::<Tombstone>(2, "stopped").await.unwrap().is_some());
    assert!(store.get::<Tombstone>(2, "started").await.unwrap().is_none());
}
