//! Tests that erasure removes a record's bytes from the files, and nothing else.

use std::collections::BTreeSet;

use platform::memory::{MemoryDisk, Unsynced};
use platform::{CreateMode, Disk as _, DiskQueue, OpenFileOptions};

use super::archive_test::{CELL, chain, expected_digest, open, record, records, segment};
use super::*;

/// The text of conversation 2. It has no repetition, so compression leaves it readable.
const SECRET: &[u8] = b"Qz7#kV0!pX3&wJ9";

fn secret_record() -> ArchiveRecord {
    ArchiveRecord { blob: SECRET.into(), ..record(2) }
}

fn has_secret(disk: &MemoryDisk) -> bool {
    let mut files = (0..8).filter_map(|number| disk.content(&segment(number)));
    files.any(|content| content.windows(SECRET.len()).any(|window| window == SECRET))
}

#[tokio::test]
async fn erased_record_leaves_the_growing_file_and_stays_gone_after_a_crash() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    archive.append(vec![record(1), secret_record(), record(3)]).await.unwrap();
    assert!(has_secret(&disk));
    archive.erase(CELL, BTreeSet::from([2])).await.unwrap();
    archive.append(records(4..6)).await.unwrap();
    let expected = Ok(expected_digest(&[1, 3, 4, 5].map(record)));
    assert_eq!(chain(&archive).await, expected);
    assert_eq!(archive.take_notices(), []);
    let disk = disk.crash(&Unsynced::Lost);
    assert!(!has_secret(&disk));
    assert_eq!(chain(&open(&disk).await).await, expected);
}

#[tokio::test]
async fn discarded_copies_are_removed_and_their_replacements_stay() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    archive.append(vec![record(1), secret_record()]).await.unwrap();
    let at = record(2).seal_position();
    archive.discard(CELL, at, at).await.unwrap();
    archive.append(records(2..4)).await.unwrap();
    assert!(has_secret(&disk));
    archive.erase(CELL, BTreeSet::new()).await.unwrap();
    assert!(!has_secret(&disk));
    assert_eq!(chain(&archive).await, Ok(expected_digest(&records(1..4))));
}

#[tokio::test]
async fn file_with_only_erased_records_is_deleted() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    archive.append(vec![secret_record()]).await.unwrap();
    archive.erase(CELL, BTreeSet::from([2])).await.unwrap();
    assert_eq!(archive.status().await.files, 0);
    assert!(!has_secret(&disk));
}

#[tokio::test]
async fn crash_before_the_rename_keeps_every_record_and_the_erasure_can_be_repeated() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    let all = vec![record(1), secret_record(), record(3)];
    archive.append(all.clone()).await.unwrap();
    let replacement = segment(0).with_file_name(super::erase::REPLACEMENT_NAME);
    let create = OpenFileOptions { create: CreateMode::New, queue: DiskQueue::Bulk };
    let torn = disk.open(&replacement, create).await.unwrap();
    torn.write_at(0, SECRET.into()).await.unwrap();
    torn.sync().await.unwrap();
    disk.sync_dir(replacement.parent().unwrap()).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    let archive = open(&disk).await;
    assert_eq!(disk.content(&replacement), None);
    assert_eq!(chain(&archive).await, Ok(expected_digest(&all)));
    archive.erase(CELL, BTreeSet::from([2])).await.unwrap();
    assert!(!has_secret(&disk));
    assert_eq!(chain(&archive).await, Ok(expected_digest(&[1, 3].map(record))));
}

#[tokio::test]
async fn file_whose_header_was_unreadable_at_the_start_keeps_its_records() {
    let disk = MemoryDisk::default();
    open(&disk).await.append(records(1..4)).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    disk.corrupt(&segment(0), 0, &[1]);
    let archive = open(&disk).await;
    disk.corrupt(&segment(0), 0, &[1]);
    archive.erase(CELL, BTreeSet::new()).await.unwrap();
    assert_eq!(chain(&archive).await, Ok(expected_digest(&records(1..4))));
}
