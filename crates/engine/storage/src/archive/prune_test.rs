//! Tests of pruning: expired files are deleted first, then files are evicted to meet the size
//! limit.

use platform::memory::MemoryDisk;

use super::archive_test::{
    CELL, DAY, DAY_MS, SMALL, START_MS, chain, open_report, record, records,
};
use super::*;

#[tokio::test]
async fn prune_deletes_expired_files_then_evicts_to_size_limit() {
    let disk = MemoryDisk::default();
    let options = SMALL;
    let archive = open_report(&disk, options).await.0;
    let on_day = |day: u64, n: u64| ArchiveRecord {
        closed_wall_ms: START_MS + day * DAY_MS + n,
        conversation: 100 * day + n,
        sealed: 100 * day + n,
        ..record(n)
    };
    for day in 0..5 {
        for batch in 0..6 {
            let records = (0..3).map(|n| on_day(day, batch * 3 + n + 1));
            archive.append(records.collect()).await.unwrap();
        }
    }
    let before = archive.status().await;
    let policy = |expired_upto, protected_after| {
        vec![CellRetention {
            cell: CELL,
            expired_upto,
            protected_after,
            range_ends: Vec::new(),
            replicated_after: None,
        }]
    };
    let pruned = archive.prune(policy(200, 400)).await.unwrap();
    assert_eq!(pruned.days, [DAY, DAY + 1]);
    assert_eq!(pruned.records, 36);
    let after = archive.status().await;
    assert_eq!(after.segment_bytes, before.segment_bytes - pruned.bytes);
    assert_eq!(after.files, before.files - pruned.files);
    assert_eq!((after.records, after.oldest_day), (54, Some(DAY + 2)));
    assert_eq!(archive.get(CELL, 101).await.unwrap(), None);
    let again = archive.prune(policy(200, 400)).await.unwrap();
    assert_eq!(again, PruneReport::default());
    assert_eq!(archive.evicted_upto(CELL), 0, "nothing should have been evicted");
    archive.close().await;

    let options = ArchiveOptions { archive_max_bytes: 1, ..options };
    let (archive, report) = open_report(&disk, options).await;
    assert_eq!((report.files, report.notices), (after.files, Vec::new()));
    let pruned = archive.prune(policy(200, 400)).await.unwrap();
    assert_eq!(pruned.days, [DAY + 2, DAY + 3]);
    assert_eq!(archive.evicted_upto(CELL), 318);
    assert_eq!(archive.get(CELL, 401).await.unwrap(), Some(on_day(4, 1)));
    // The name of a deleted file can be reused.
    archive.append(vec![on_day(3, 1)]).await.unwrap();
    assert_eq!(archive.get(CELL, 301).await.unwrap(), Some(on_day(3, 1)));
    archive.close().await;
    let (archive, _) = open_report(&disk, options).await;
    assert_eq!(archive.evicted_upto(CELL), 318, "the watermark should survive a restart");
}

#[tokio::test]
async fn eviction_removes_whole_ranges_and_keeps_the_newest() {
    let disk = MemoryDisk::default();
    // Each file takes two batches, so the ranges end with a file.
    let (archive, _) = open_report(&disk, ArchiveOptions { segment_bytes: 450, ..SMALL }).await;
    for batch in 0..10 {
        let first = 1 + batch * 3;
        archive.append(records(first..first + 3)).await.unwrap();
    }
    let before = archive.status().await;
    assert!(before.files > 3, "{before:?}");
    archive.close().await;
    // The archive is one byte over the limit, so deleting a single file would be enough.
    let options = ArchiveOptions { archive_max_bytes: before.segment_bytes - 1, ..SMALL };
    let (archive, _) = open_report(&disk, options).await;
    let sealed = |n: u64| record(n).sealed;
    let policy = CellRetention {
        cell: CELL,
        expired_upto: 0,
        protected_after: sealed(24),
        range_ends: vec![sealed(18), sealed(24)],
        replicated_after: None,
    };
    archive.prune(vec![policy.clone()]).await.unwrap();
    assert_eq!(archive.evicted_upto(CELL), sealed(18));
    let rest = chain(&archive).await.unwrap();
    assert!(rest.count >= 12, "the other ranges should be intact: {rest:?}");
    for n in 19..=30 {
        let stored = archive.get(CELL, record(n).conversation).await.unwrap();
        assert_eq!(stored, Some(record(n)));
    }
    assert_eq!(archive.get(CELL, record(1).conversation).await, Ok(None));
    assert_eq!(archive.bytes_over_limit(&[policy]), 0);
    archive.close().await;

    let options = ArchiveOptions { archive_max_bytes: 1, ..SMALL };
    let (archive, _) = open_report(&disk, options).await;
    let policy = CellRetention {
        cell: CELL,
        expired_upto: 0,
        protected_after: sealed(24),
        range_ends: vec![sealed(18), sealed(24)],
        replicated_after: None,
    };
    let over = archive.bytes_over_limit(std::slice::from_ref(&policy));
    archive.prune(vec![policy.clone()]).await.unwrap();
    assert_eq!(archive.evicted_upto(CELL), sealed(24));
    let left = archive.status().await.segment_bytes;
    assert!(left > 1, "the newest range should be protected");
    assert_eq!(over, left - 1, "the excess should match the prediction made before pruning");
    assert_eq!(archive.bytes_over_limit(&[policy]), left - 1);
}

#[tokio::test]
async fn record_with_wrong_timestamp_is_pruned_by_seal_order() {
    let disk = MemoryDisk::default();
    let options = ArchiveOptions { archive_max_bytes: 1, ..SMALL };
    let archive = open_report(&disk, options).await.0;
    let of_1970 = ArchiveRecord { closed_wall_ms: 5, ..record(50) };
    archive.append(records(1..10)).await.unwrap();
    archive.append(vec![of_1970.clone()]).await.unwrap();
    let policy = CellRetention {
        cell: CELL,
        expired_upto: 0,
        protected_after: 400,
        range_ends: Vec::new(),
        replicated_after: None,
    };
    let pruned = archive.prune(vec![policy]).await.unwrap();
    assert_eq!(pruned.records, 9);
    assert_eq!(archive.evicted_upto(CELL), 90);
    assert_eq!(archive.get(CELL, 50).await.unwrap(), Some(of_1970));
}

#[tokio::test]
async fn nothing_is_evicted_until_every_cell_has_a_policy() {
    let options = ArchiveOptions { archive_max_bytes: 1, ..SMALL };
    let archive = open_report(&MemoryDisk::default(), options).await.0;
    let of = |cell: u32, day: u64| ArchiveRecord {
        cell,
        closed_wall_ms: START_MS + day * DAY_MS,
        ..record(1)
    };
    // The other cell's record is older.
    archive.append(vec![of(CELL, 1)]).await.unwrap();
    archive.append(vec![of(CELL + 1, 0)]).await.unwrap();
    let policy = |cell| CellRetention {
        cell,
        expired_upto: 0,
        protected_after: 10,
        range_ends: Vec::new(),
        replicated_after: None,
    };
    let first = [policy(CELL)];
    let pruned = archive.prune(first.to_vec()).await.unwrap();
    assert_eq!((pruned.files, archive.bytes_over_limit(&first)), (0, 0));
    let pruned = archive.prune(vec![policy(CELL), policy(CELL + 1)]).await;
    assert_eq!(pruned.unwrap().files, 2);
}

#[tokio::test]
async fn replicated_files_are_deleted_while_older_files_remain() {
    let disk = MemoryDisk::default();
    let (archive, _) = open_report(&disk, SMALL).await;
    for batch in 0..10 {
        let first = 1 + batch * 3;
        archive.append(records(first..first + 3)).await.unwrap();
    }
    let newest = record(30).sealed;
    assert_eq!(archive.max_sealed(CELL), Some(newest));
    let policy = CellRetention {
        cell: CELL,
        replicated_after: Some(record(12).sealed),
        ..CellRetention::default()
    };
    assert!(archive.prune(vec![policy]).await.unwrap().files > 0);
    for n in 1..=12 {
        let stored = archive.get(CELL, record(n).conversation).await.unwrap();
        assert_eq!(stored, Some(record(n)));
    }
    assert_eq!(archive.get(CELL, record(30).conversation).await, Ok(None));
    assert!(archive.max_sealed(CELL).unwrap() < newest);
    assert_eq!(archive.evicted_upto(CELL), 0, "nothing should have been evicted");
}
