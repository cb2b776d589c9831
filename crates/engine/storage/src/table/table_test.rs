//! Tests of tables on a disk that fails.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::memory::{MemoryDisk, Unsynced};
use platform::{Env, Random};
use records::{Key, Record, Records, Table as _, Time, Txn};

use crate::files::CheckDepth;
use crate::{GroupId, SnapshotError, SnapshotStore, Table};

const GROUP: GroupId = GroupId(1);
const DIR: &str = "/snapshots";

async fn open(disk: &MemoryDisk) -> Result<SnapshotStore, SnapshotError> {
    let env = Env { disk: Arc::new(disk.clone()), ..platform::memory::env(1) };
    SnapshotStore::open(&env, Path::new(DIR)).await
}

/// Opens the table of the current snapshot, as a node does when it starts.
async fn reopen(disk: &MemoryDisk) -> Result<Table, SnapshotError> {
    let store = open(disk).await?;
    let snapshot = store.current(GROUP).await?.unwrap();
    Ok(snapshot.table().await?.unwrap())
}

fn put(records: &mut Records, ids: std::ops::Range<u32>, fill: u8) {
    for id in ids {
        let record = Record::new(Key::new("ticket", &format!("{id:06}")), vec![fill; 1_000]);
        let txn = Txn { puts: vec![record], quota_bytes: u64::MAX, ..Txn::default() };
        records.apply(&txn, Time::default()).unwrap();
    }
}

/// Returns a store whose records are all in a table, which the current snapshot names.
async fn filled(disk: &MemoryDisk, count: u32) -> (Records, Table) {
    let store = open(disk).await.unwrap();
    let table = store.create_table(GROUP).await.unwrap();
    table.initialize().await.unwrap();
    let writer = store.begin(GROUP, Bytes::new()).await.unwrap();
    writer.with_table(Some(table.clone())).finish().await.unwrap();
    let mut records = Records::default();
    records.set_table(Arc::new(table.view().await.unwrap())).unwrap();
    put(&mut records, 0..count, 1);
    table.merge(records.seal()).await.unwrap();
    records.set_table(Arc::new(table.view().await.unwrap())).unwrap();
    (records, table)
}

async fn chunks(table: &Table) -> Result<Vec<Vec<u8>>, records::ReadError> {
    table.view().await.unwrap().chunks(Vec::new()).collect()
}

fn table_path(disk: &MemoryDisk) -> std::path::PathBuf {
    let is_table = |path: &std::path::PathBuf| path.extension().is_some_and(|end| end == "records");
    disk.paths().into_iter().find(is_table).unwrap()
}

#[tokio::test]
async fn read_at_once_never_reaches_the_disk_and_leaves_the_table_usable() {
    let disk = MemoryDisk::default();
    let (mut records, _) = filled(&disk, 200).await;
    let table = reopen(&disk).await.unwrap();
    records.set_table(Arc::new(table.view().await.unwrap())).unwrap();
    let has_ticket = |records: Records| records.get(&Key::new("ticket", "000007")).is_some();

    // A read of the disk would close the table.
    disk.faults(|faults| faults.fail_every_nth_read = 1);
    assert_eq!(records.read_at_once(has_ticket), None);
    assert!(!table.has_failed());

    disk.faults(|faults| faults.fail_every_nth_read = 0);
    assert_eq!(records.clone().read(has_ticket), Ok(true));
    assert_eq!(records.read_at_once(has_ticket), Some(true));
}

#[tokio::test]
async fn read_at_once_gives_up_a_long_scan_of_cached_rows() {
    let (records, _table) = filled(&MemoryDisk::default(), 200).await;
    let count = |limit| move |records: Records| records.of_kind("ticket").take(limit).count();
    assert_eq!(records.clone().read(count(200)), Ok(200));

    assert_eq!(records.read_at_once(count(50)), Some(50));
    assert_eq!(records.read_at_once(count(200)), None);
}

#[tokio::test]
async fn check_finds_a_table_that_was_truncated_while_open() {
    let disk = MemoryDisk::default();
    let (_records, table) = filled(&disk, 20).await;
    let store = open(&disk).await.unwrap();
    let before = disk.content(table.path());
    store.check_files(GROUP, CheckDepth::Content).await.unwrap();
    assert!(disk.content(table.path()) == before);

    disk.truncate_file(table.path(), 0);
    let checked = store.check_files(GROUP, CheckDepth::Content).await;
    assert!(matches!(checked, Err(SnapshotError::Damaged { .. })), "{checked:?}");
}

#[tokio::test]
async fn power_loss_during_a_merge_leaves_the_old_or_the_new_rows() {
    for operations in 0.. {
        let disk = MemoryDisk::default();
        let (mut records, table) = filled(&disk, 20).await;
        let before = chunks(&table).await.unwrap();
        put(&mut records, 10..30, 2);
        let sealed = records.seal();
        disk.faults(|faults| faults.power_lost_after = Some(operations));
        let is_merged = table.merge(sealed.clone()).await.is_ok();

        let disk = disk.crash(&Unsynced::Torn(Random::from_seed(operations)));
        let table = reopen(&disk).await.unwrap();
        let found = chunks(&table).await.unwrap();
        table.merge(sealed).await.unwrap();
        let after = chunks(&table).await.unwrap();
        assert!(found == after || (!is_merged && found == before), "after {operations} operations");
        if is_merged {
            assert!(operations > 10);
            break;
        }
    }
}

#[tokio::test]
async fn flipped_bit_is_reported_or_is_in_an_unused_page() {
    let original = MemoryDisk::default();
    let expected = chunks(&filled(&original, 20).await.1).await.unwrap();
    let path = table_path(&original);
    let content = original.content(&path).unwrap();
    let used = (0..content.len()).filter(|offset| content[*offset] != 0);
    let mut reported = 0;
    for offset in used.enumerate().filter(|(nth, _)| *nth < 150 || nth % 499 == 0) {
        let disk = original.snapshot();
        disk.corrupt(&path, offset.1 as u64, &[4]);
        let damage = match reopen(&disk).await {
            Err(error) => Some(error),
            Ok(table) => match chunks(&table).await {
                Ok(found) => {
                    assert!(found == expected, "at {offset:?}");
                    continue;
                }
                Err(_) => table.damage(),
            },
        };
        assert!(matches!(damage, Some(SnapshotError::Damaged { .. })), "at {offset:?}: {damage:?}");
        reported += 1;
    }
    assert!(reported > 50);
}

#[tokio::test]
async fn recorded_damage_and_a_missing_or_truncated_file_prevent_a_restart() {
    let original = MemoryDisk::default();
    filled(&original, 200).await;
    let path = table_path(&original);
    let is_damaged = |opened| matches!(opened, Err(SnapshotError::Damaged { .. }));

    let disk = original.snapshot();
    let content = disk.content(&path).unwrap();
    let offset = content.windows(13).position(|key| key == b"ticket\x00000100").unwrap();
    disk.corrupt(&path, offset as u64, &[1]);
    let table = reopen(&disk).await.unwrap();
    assert!(chunks(&table).await.is_err());
    table.record_damage().await.unwrap();
    assert!(is_damaged(reopen(&disk.crash(&Unsynced::Lost)).await));

    for len in [0, 10_000] {
        let disk = original.snapshot();
        disk.truncate_file(&path, len);
        assert!(is_damaged(reopen(&disk).await), "{len} bytes");
    }
    platform::Disk::remove(&original, &path).await.unwrap();
    assert!(is_damaged(reopen(&original).await));
}

#[tokio::test]
async fn full_disk_keeps_the_rows_readable_until_a_merge_succeeds() {
    let disk = MemoryDisk::default();
    let (mut records, table) = filled(&disk, 100).await;
    put(&mut records, 100..5_000, 1);
    disk.faults(|faults| faults.capacity_bytes = Some(0));
    assert!(matches!(table.merge(records.seal()).await, Err(SnapshotError::Io(_))));
    assert!(table.has_failed());

    records.set_table(Arc::new(table.view().await.unwrap())).unwrap();
    assert_eq!(records.clone().read(|records| records.of_kind("ticket").count()), Ok(5_000));

    disk.faults(|faults| faults.capacity_bytes = None);
    table.merge(records.seal()).await.unwrap();
    assert_eq!(table.view().await.unwrap().revision(), 5_000);
}

#[tokio::test]
async fn copy_is_usable_only_when_complete_and_few_changes_alter_few_chunks() {
    let disk = MemoryDisk::default();
    let (mut records, table) = filled(&disk, 5_000).await;
    let before = chunks(&table).await.unwrap();
    let store = open(&MemoryDisk::default()).await.unwrap();
    for (count, is_complete) in [(before.len() - 1, false), (before.len(), true)] {
        let copy = store.create_table(GROUP).await.unwrap();
        for chunk in &before[..count] {
            copy.import(chunk.clone().into()).await.unwrap();
        }
        assert_eq!(copy.view().await.is_ok(), is_complete);
        assert!(!is_complete || chunks(&copy).await.unwrap() == before);
    }

    let first = Key::new("ticket", "000000");
    records.apply(&Txn { deletes: vec![first], ..Txn::default() }, Time::default()).unwrap();
    table.merge(records.seal()).await.unwrap();
    let after = chunks(&table).await.unwrap();
    let changed = after.iter().filter(|chunk| !before.contains(chunk)).count();
    assert!(before.len() >= 10 && changed <= 3, "{changed} of {}", before.len());
}

#[tokio::test]
async fn only_the_table_of_the_current_snapshot_is_kept() {
    let disk = MemoryDisk::default();
    filled(&disk, 1).await;
    let replaced = table_path(&disk);
    let store = open(&disk).await.unwrap();
    drop(store.create_table(GROUP).await.unwrap());
    let table = store.create_table(GROUP).await.unwrap();
    let writer = store.begin(GROUP, Bytes::new()).await.unwrap();
    writer.with_table(Some(table)).finish().await.unwrap();
    assert_eq!(disk.paths().len(), 2);
    assert_ne!(table_path(&disk), replaced);

    store.remove_group(GROUP).await.unwrap();
    assert_eq!(disk.paths().len(), 0);
}

#[tokio::test]
async fn read_only_store_changes_no_byte() {
    let disk = MemoryDisk::default();
    filled(&disk, 10).await;
    let before = disk.content(&table_path(&disk));
    let store = SnapshotStore::open_read_only(Arc::new(disk.clone()), Path::new(DIR));
    let view = store.current(GROUP).await.unwrap().unwrap().rows().await.unwrap();
    assert_eq!(view.unwrap().revision(), 10);
    assert!(disk.content(&table_path(&disk)) == before);
}

#[tokio::test]
async fn failed_attempts_to_create_a_table_leave_at_most_one_file() {
    let disk = MemoryDisk::default();
    let store = open(&disk).await.unwrap();
    disk.faults(|faults| faults.capacity_bytes = Some(0));
    for _ in 0..3 {
        assert!(store.create_table(GROUP).await.is_err());
    }
    assert_eq!(disk.paths().len(), 1);
}

#[tokio::test]
async fn table_whose_snapshot_is_missing_stays_until_its_group_has_a_new_snapshot() {
    let disk = MemoryDisk::default();
    filled(&disk, 1).await;
    let table = table_path(&disk);
    let snapshot = disk.paths().into_iter().find(|path| *path != table).unwrap();
    platform::Disk::remove(&disk, &snapshot).await.unwrap();
    let store = open(&disk).await.unwrap();
    store.begin(GroupId(2), Bytes::new()).await.unwrap().finish().await.unwrap();
    assert!(store.remove_unused().await.is_err());
    assert!(disk.paths().contains(&table));

    store.begin(GROUP, Bytes::new()).await.unwrap().finish().await.unwrap();
    assert!(!disk.paths().contains(&table));
}
