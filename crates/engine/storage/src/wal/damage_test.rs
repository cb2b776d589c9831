//! Tests of log corruption handling: torn tails are truncated, other damage is reported with its
//! location, and damaged data is never served.

use bytes::Bytes;
use platform::memory::{self, MemoryDisk, Unsynced};

use super::wal_test::*;
use super::*;

/// Returns the offset of `payload` in segment `number`.
fn find(disk: &MemoryDisk, number: u32, payload: &str) -> u64 {
    let content = disk.content(&segment(number)).unwrap();
    content.windows(payload.len()).position(|window| window == payload.as_bytes()).unwrap() as u64
}

#[tokio::test]
async fn damage_in_a_synced_batch_is_reported_with_its_location() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(1, "first")]).await.unwrap();
    append_durably(&log, vec![entry(2, "second")]).await.unwrap();
    run_pending_tasks().await;
    let disk = disk.crash(&Unsynced::Kept);
    disk.corrupt(&segment(1), find(&disk, 1, "second"), &[1]);
    match try_open(&disk, OPTIONS).await.err().unwrap() {
        WalOpenError::Damaged { file, group, index, .. } => {
            assert_eq!((file, group, index), (segment(1), Some(GROUP), Some(2)));
        }
        other => panic!("{other}"),
    }
}

#[tokio::test]
async fn damage_before_a_later_batch_is_fatal_even_without_its_marker() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(1, "first")]).await.unwrap();
    append_durably(&log, vec![entry(2, "second")]).await.unwrap();
    let disk = disk.crash(&Unsynced::Kept);
    let at = find(&disk, 1, "first");
    disk.corrupt(&segment(1), at, &[1]);
    // Also destroy the sync marker, which follows the padded record.
    disk.corrupt(&segment(1), at + 8, &[0xff; 24]);
    let error = try_open(&disk, OPTIONS).await.err().unwrap();
    assert!(matches!(error, WalOpenError::Damaged { .. }), "{error}");
    assert!(error.to_string().contains("0000000001.wal"), "{error}");
}

#[tokio::test]
async fn damaged_last_batch_without_marker_is_truncated_and_reported() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(1, "first")]).await.unwrap();
    append_durably(&log, vec![entry(2, "second")]).await.unwrap();
    // The sync marker of the last batch was not itself synced.
    let disk = disk.crash(&Unsynced::Lost);
    disk.corrupt(&segment(1), find(&disk, 1, "second"), &[1]);
    let (wal, notices) = try_open(&disk, OPTIONS).await.unwrap();
    assert!(
        matches!(&notices[..], [WalNotice::TornTailTruncated { file, batch: 2, .. }] if *file == segment(1))
    );
    assert_eq!(indexes(&wal.group(GROUP)).await, [1]);
    append_durably(&wal.group(GROUP), vec![entry(2, "again")]).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    let log = open(&disk).await.group(GROUP);
    assert_eq!(log.read(1..9, 100).await.unwrap(), [entry(1, "first"), entry(2, "again")]);
}

#[tokio::test]
async fn recovery_syncs_unsynced_entries_before_exposing_them() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    run_pending_tasks().await;
    // The write succeeds, but the sync does not.
    disk.faults(|faults| faults.power_lost_after = Some(1));
    assert!(append_durably(&log, vec![entry(1, "a")]).await.is_err());
    let disk = disk.crash(&Unsynced::Kept);
    assert_eq!(indexes(&open(&disk).await.group(GROUP)).await, [1]);
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(indexes(&open(&disk).await.group(GROUP)).await, [1]);
}

#[tokio::test]
async fn power_loss_during_recovery_never_persists_a_marker_before_its_batch() {
    // The payload spans several sectors, so that it can be partially lost.
    let text = "a".repeat(2_000);
    for (operations, seed) in (0..40).flat_map(|at| (0..8).map(move |seed| (at, seed))) {
        let disk = MemoryDisk::default();
        let log = open(&disk).await.group(GROUP);
        run_pending_tasks().await;
        // Simulate a killed process: the entry is in the file but has not been synced.
        disk.faults(|faults| faults.power_lost_after = Some(1));
        assert!(append_durably(&log, vec![entry(1, &text)]).await.is_err());
        let disk = disk.crash(&Unsynced::Kept);
        // The next process loses power during recovery. Each unsynced sector is randomly kept or
        // lost.
        disk.faults(|faults| faults.power_lost_after = Some(operations));
        if let Ok((wal, _)) = try_open(&disk, OPTIONS).await {
            run_pending_tasks().await;
            drop(wal);
        }
        let disk = disk.crash(&Unsynced::Torn(platform::Random::from_seed(seed)));
        let opened = try_open(&disk, OPTIONS).await;
        let (wal, _) = opened
            .unwrap_or_else(|error| panic!("after {operations} operations, seed {seed}: {error}"));
        let found = indexes(&wal.group(GROUP)).await;
        assert!(found.is_empty() || found == [1], "{found:?}");
    }
}

#[tokio::test]
async fn segment_preallocated_by_a_killed_process_is_synced_before_use() {
    let mut disk = MemoryDisk::default();
    // Kill the process after every possible number of operations, including between the rename and
    // the sync.
    for operations in 0..60 {
        disk.faults(|faults| faults.power_lost_after = Some(operations));
        drop(try_open(&disk, OPTIONS).await);
        run_pending_tasks().await;
        disk = disk.crash(&Unsynced::Kept);
        let wal = open(&disk).await;
        let next = wal.group(GROUP).last().map_or(1, |last| last.index + 1);
        append_many(&wal.group(GROUP), next..next + 9).await;
        disk = disk.crash(&Unsynced::Lost);
        assert_eq!(open(&disk).await.group(GROUP).last(), Some(id(next + 8)));
    }
}

#[tokio::test]
async fn truncated_segment_is_reported_as_damage_not_as_a_torn_tail() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    append_durably(&log, vec![entry(1, "first")]).await.unwrap();
    append_durably(&log, vec![entry(2, "second")]).await.unwrap();
    run_pending_tasks().await;
    let disk = disk.crash(&Unsynced::Kept);
    // Truncate inside acknowledged data, then just after the header, then to zero length.
    for bytes in [find(&disk, 1, "second"), 40, 0] {
        disk.truncate_file(&segment(1), bytes);
        let error = try_open(&disk, OPTIONS).await.err().unwrap();
        assert!(matches!(error, WalOpenError::Damaged { .. }), "{error}");
    }
}

#[tokio::test]
async fn missing_segment_prevents_opening() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    append_many(&wal.group(GROUP), 1..41).await;
    wal.close().await;
    let env = Env { disk: Arc::new(disk.clone()), ..memory::env(1) };
    // First leave a gap between segments. Then remove the segments before the gap, so that only the
    // oldest entries are missing.
    for gone in [&[3][..], &[1, 2]] {
        for number in gone {
            env.disk.remove(&segment(*number)).await.unwrap();
        }
        let error = try_open(&disk, OPTIONS).await.err().unwrap();
        assert!(matches!(error, WalOpenError::Damaged { .. }), "{error}");
    }
}

#[tokio::test]
async fn running_log_does_not_serve_a_corrupt_entry() {
    let disk = MemoryDisk::default();
    let (wal, _) = try_open(&disk, NO_CACHE).await.unwrap();
    let log = wal.group(GROUP);
    append_durably(&log, vec![entry(1, "first"), entry(2, "second")]).await.unwrap();
    disk.corrupt(&segment(1), find(&disk, 1, "second"), &[1]);
    assert_eq!(log.read(1..2, 100).await.unwrap(), [entry(1, "first")]);
    assert!(matches!(
        log.read(2..3, 100).await,
        Err(WalError::Damaged { index: 2, group: GROUP, .. })
    ));
}

#[tokio::test]
async fn payload_that_resembles_a_frame_does_not_make_a_torn_tail_fatal() {
    let disk = MemoryDisk::default();
    let log = open(&disk).await.group(GROUP);
    let mut forged = Vec::new();
    frame::BatchEncoder { salt: 0, batch: 1_000 }.put(
        &mut forged,
        GROUP,
        &frame::FrameBody::Marker,
    );
    forged.extend_from_slice(b"torn");
    let payload = Bytes::from(forged);
    append_durably(&log, vec![LogRecord { payload, ..entry(1, "") }]).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    disk.corrupt(&segment(1), find(&disk, 1, "torn"), &[1]);
    let (wal, notices) = try_open(&disk, OPTIONS).await.unwrap();
    assert_eq!((notices.len(), wal.group(GROUP).last()), (1, None));
}
