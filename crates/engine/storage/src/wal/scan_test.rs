//! Tests of the read-only log scan.

use std::sync::Arc;

use platform::memory::{MemoryDisk, Unsynced};

use super::wal_test::*;
use super::*;

/// Scans the log and returns the entry indexes and the number of truncations and purges.
async fn scanned(disk: &MemoryDisk) -> Result<(Vec<u64>, usize), WalOpenError> {
    let dir = segment(1).parent().unwrap().to_owned();
    let disk: Arc<dyn platform::Disk> = Arc::new(disk.crash(&Unsynced::Kept));
    let mut scan = LogScan::open(disk, &dir).await?;
    let (mut entries, mut others) = (Vec::new(), 0);
    while scan
        .next_segment(&mut |_, found, _| match found {
            ScannedRecord::Entry { record, .. } => entries.push(record.index),
            ScannedRecord::Truncated { .. } | ScannedRecord::Purged { .. } => others += 1,
            ScannedRecord::Committed(_) | ScannedRecord::Summary { .. } => {}
        })
        .await?
    {}
    Ok((entries, others))
}

#[tokio::test]
async fn scan_returns_all_records_in_order_without_modifying_the_log() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(1, "a"), entry(2, "b")]).await.unwrap();
    log.truncate_after(Some(1)).await.unwrap();
    append_durably(&log, vec![entry(2, "c"), entry(3, "d")]).await.unwrap();
    let before = disk.content(&segment(1));
    assert_eq!(scanned(&disk).await.unwrap(), (vec![1, 2, 2, 3], 1));
    assert_eq!(disk.content(&segment(1)), before);
}

#[tokio::test]
async fn scan_fails_on_damage_to_synced_data() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(1, "first")]).await.unwrap();
    append_durably(&log, vec![entry(2, "second")]).await.unwrap();
    run_pending_tasks().await;
    let content = disk.content(&segment(1)).unwrap();
    let at = content.windows(5).position(|window| window == b"first");
    disk.corrupt(&segment(1), at.unwrap() as u64, &[1]);
    let error = scanned(&disk).await.unwrap_err();
    assert!(matches!(error, WalOpenError::Damaged { .. }), "{error}");
}
