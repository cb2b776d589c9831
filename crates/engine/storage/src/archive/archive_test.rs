//! Tests of archive appends, lookups, digests and input validation.

use std::path::PathBuf;

use bytes::Bytes;
use platform::Env;
use platform::memory::{self, Faults, MemoryDisk, MemoryIndexes, SyncFault, Unsynced};

use super::*;

pub const CELL: u32 = 1;
/// The first day of the tests, 2026-01-01, in days since 1970-01-01.
pub const DAY: u32 = 20_454;
pub const DAY_MS: u64 = 86_400_000;
pub const START_MS: u64 = DAY as u64 * DAY_MS;
/// Options with segments so small that one batch of a few records fills one.
pub const SMALL: ArchiveOptions = ArchiveOptions { segment_bytes: 600, archive_max_bytes: 1 << 30 };

pub fn dir() -> &'static Path {
    Path::new("/archive")
}

pub fn env(disk: &MemoryDisk, seed: u64) -> Env {
    Env { disk: Arc::new(disk.clone()), ..memory::env(seed) }
}

pub async fn open_report(
    disk: &MemoryDisk,
    options: ArchiveOptions,
) -> (Archive, ArchiveOpenReport) {
    let env = env(disk, 1);
    let opened = Archive::open(&env, dir(), Arc::new(MemoryIndexes), options).await;
    opened.unwrap()
}

pub async fn open(disk: &MemoryDisk) -> Archive {
    open_report(disk, SMALL).await.0
}

/// Returns test conversation `n`, sealed at log index `10 * n` and closed `n` minutes into the
/// first day.
pub fn record(n: u64) -> ArchiveRecord {
    let text = format!("conversation {n}: ").repeat(10 + n as usize % 7);
    ArchiveRecord {
        cell: CELL,
        sealed: 10 * n,
        conversation: n,
        customer: Bytes::from(format!("web/customer-{}", n % 5)),
        agents: vec![format!("agent-{}", n % 3)],
        opened_wall_ms: START_MS,
        closed_wall_ms: START_MS + n * 60_000,
        blob: text.into(),
    }
}

pub fn records(range: std::ops::Range<u64>) -> Vec<ArchiveRecord> {
    range.map(record).collect()
}

pub fn expected_digest(records: &[ArchiveRecord]) -> RangeDigest {
    let fold = |digest, record: &ArchiveRecord| chain_step(digest, record.blob_hash());
    RangeDigest { digest: records.iter().fold([0; 16], fold), count: records.len() as u64 }
}

pub fn segment(n: u64) -> PathBuf {
    dir().join(format!("{CELL}/2026-01-01-{n}.seg"))
}

pub async fn chain(archive: &Archive) -> Result<RangeDigest, ChainError> {
    archive.chain(CELL, 0, u64::MAX, [0; 16]).await
}

fn ids(found: &SearchResults) -> Vec<u64> {
    found.records.iter().map(|record| record.conversation).collect()
}

#[tokio::test]
async fn appended_records_are_found_by_every_query_before_and_after_a_crash() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    let all = records(1..41);
    for batch in all.chunks(3) {
        archive.append(batch.to_vec()).await.unwrap();
    }
    let status = archive.status().await;
    assert!(status.files > 4, "{status:?}");
    assert_found_by_every_query(&archive, &all).await;
    let disk = disk.crash(&Unsynced::Lost);
    let (archive, report) = open_report(&disk, SMALL).await;
    assert_eq!((report.rebuilding, report.notices), (false, Vec::new()));
    assert_found_by_every_query(&archive, &all).await;
}

#[tokio::test]
async fn interleaved_cells_use_one_file_each() {
    let archive = open_report(&MemoryDisk::default(), ArchiveOptions::default()).await;
    let archive = archive.0;
    for n in 1..5 {
        for cell in 1..=16 {
            let of_cell = ArchiveRecord { cell, ..record(n) };
            archive.append(vec![of_cell]).await.unwrap();
        }
    }
    let status = archive.status().await;
    assert_eq!((status.files, status.records), (16, 64));
}

async fn assert_found_by_every_query(archive: &Archive, all: &[ArchiveRecord]) {
    for record in all {
        let got = archive.get(CELL, record.conversation).await.unwrap();
        assert_eq!(got.as_ref(), Some(record));
    }
    assert_eq!(archive.get(CELL, 41).await.unwrap(), None);
    assert_eq!(archive.get(CELL + 1, 1).await.unwrap(), None);
    let page = PageRequest { after: None, records_max: 100 };
    let newest = |wanted: &dyn Fn(&ArchiveRecord) -> bool| -> Vec<u64> {
        let ids = all.iter().filter(|record| wanted(record)).map(|record| record.conversation);
        ids.rev().collect()
    };
    let found = archive.by_customer(b"web/customer-2", SearchScope::default(), page).await.unwrap();
    assert_eq!(ids(&found), newest(&|record| record.conversation % 5 == 2));
    assert_eq!(
        archive.by_customer(b"web/nobody", SearchScope::default(), page).await.unwrap(),
        SearchResults::default()
    );
    let hour = START_MS + 10 * 60_000..=START_MS + 20 * 60_000;
    let within = |cell| SearchScope { cell, closed_ms: hour.clone() };
    let found = archive.by_time(within(None), page).await.unwrap();
    assert_eq!(ids(&found), newest(&|record| (10..=20).contains(&record.conversation)));
    assert_eq!(archive.by_time(within(Some(9)), page).await.unwrap(), SearchResults::default());
    let found = archive.by_agent("agent-1", within(Some(CELL)), page).await.unwrap();
    assert_eq!(ids(&found), [19, 16, 13, 10]);
    assert_order(archive, all).await;
}

async fn assert_order(archive: &Archive, all: &[ArchiveRecord]) {
    assert_eq!(chain(archive).await.unwrap(), expected_digest(all));
    let part = archive.chain(CELL, 100, 200, [0; 16]).await.unwrap();
    assert_eq!(part, expected_digest(&all[10..20]));
    let copied = archive.in_seal_order(CELL, SealPosition::last_of(100), 200).await.unwrap();
    assert_eq!((&copied.records[..], copied.next), (&all[10..20], None));
}

#[tokio::test]
async fn pagination_has_no_gaps_or_duplicates() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    // Two cells repeatedly close a conversation at the same timestamp.
    for n in 1..30 {
        let duplicate =
            ArchiveRecord { cell: 2, closed_wall_ms: record(n).closed_wall_ms, ..record(n) };
        archive.append(vec![record(n), duplicate]).await.unwrap();
    }
    for records_max in [1, 2, 3, 7, 58, 1_000] {
        let mut page = PageRequest { after: None, records_max };
        let mut seen = Vec::new();
        loop {
            let found = archive.by_time(SearchScope::default(), page).await.unwrap();
            assert!(found.records.len() <= records_max);
            seen.extend(found.records.iter().map(|record| (record.conversation, record.cell)));
            let Some(next) = found.next else { break };
            page.after = PageToken::from_bytes(&next.to_bytes());
            assert_eq!(page.after, Some(next));
        }
        let all: Vec<(u64, u32)> = (1..30).rev().flat_map(|n| [(n, 2), (n, 1)]).collect();
        assert_eq!(seen, all, "{records_max} records per page");
    }
    assert_eq!(PageToken::from_bytes(b"short"), None);
}

#[tokio::test]
async fn page_ends_at_byte_limit_and_next_page_resumes_after_it() {
    let disk = MemoryDisk::default();
    let archive = open_report(&disk, ArchiveOptions::default()).await.0;
    let large =
        |n| ArchiveRecord { blob: vec![n as u8; PAGE_BYTES_MAX / 2 - 1].into(), ..record(n) };
    archive.append((1..6).map(large).collect()).await.unwrap();
    let page = PageRequest { after: None, records_max: 10 };
    let found = archive.by_time(SearchScope::default(), page).await.unwrap();
    assert_eq!(ids(&found), [5, 4]);
    let mut after = SealPosition::default();
    let mut copied = Vec::new();
    loop {
        let part = archive.in_seal_order(CELL, after, u64::MAX).await.unwrap();
        assert!(part.records.len() <= 2);
        copied.extend(part.records);
        let Some(next) = part.next else { break };
        after = next;
    }
    assert_eq!(copied, (1..6).map(large).collect::<Vec<_>>());
}

#[tokio::test]
async fn append_is_idempotent_and_rejects_conflicting_content() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    archive.append(records(1..10)).await.unwrap();
    let before = archive.status().await;
    archive.append(records(1..10)).await.unwrap();
    archive.append(vec![record(3), record(3)]).await.unwrap();
    assert_eq!(archive.status().await, before);
    let other = ArchiveRecord { blob: Bytes::from_static(b"other"), ..record(3) };
    let conflict = ArchiveError::Conflict { cell: CELL, conversation: 3 };
    assert_eq!(archive.append(vec![record(20), other.clone()]).await, Err(conflict.clone()));
    assert_eq!(archive.get(CELL, 20).await.unwrap(), None);
    let duplicates = vec![record(20), ArchiveRecord { conversation: 20, ..other }];
    let conflict = ArchiveError::Conflict { cell: CELL, conversation: 20 };
    assert_eq!(archive.append(duplicates).await, Err(conflict));
}

#[tokio::test]
async fn record_over_limits_is_rejected_and_nothing_is_written() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    let wrong = [
        ArchiveRecord { blob: vec![0; BLOB_BYTES_MAX + 1].into(), ..record(2) },
        ArchiveRecord { customer: vec![0; CUSTOMER_BYTES_MAX + 1].into(), ..record(2) },
        ArchiveRecord { agents: vec![String::new(); AGENTS_MAX + 1], ..record(2) },
        ArchiveRecord { agents: vec!["a".repeat(NAME_BYTES_MAX + 1)], ..record(2) },
        ArchiveRecord { closed_wall_ms: u64::MAX, ..record(2) },
    ];
    for record in wrong {
        let refused = archive.append(vec![self::record(1), record]).await.unwrap_err();
        assert!(
            matches!(refused, ArchiveError::LimitExceeded { conversation: 2, .. }),
            "{refused}"
        );
    }
    let many = vec![record(1); APPEND_RECORDS_MAX + 1];
    assert!(matches!(archive.append(many).await, Err(ArchiveError::LimitExceeded { .. })));
    assert_eq!(archive.status().await.files, 0);
}

#[tokio::test]
async fn largest_allowed_record_is_stored() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    let mut noise = vec![0_u8; BLOB_BYTES_MAX];
    platform::Random::from_seed(1).fill(&mut noise);
    let largest = ArchiveRecord {
        blob: noise.into(),
        customer: vec![1; CUSTOMER_BYTES_MAX].into(),
        agents: (0..AGENTS_MAX).map(|n| format!("{n:0>NAME_BYTES_MAX$}")).collect(),
        ..record(1)
    };
    archive.append(vec![largest.clone()]).await.unwrap();
    archive.append(records(2..20)).await.unwrap();
    let archive = open(&disk.crash(&Unsynced::Lost)).await;
    assert_eq!(archive.get(CELL, 1).await.unwrap(), Some(largest));
    assert_eq!(archive.get(CELL, 19).await.unwrap(), Some(record(19)));
}

#[tokio::test]
async fn full_disk_is_reported_and_appends_resume_when_space_is_freed() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    archive.append(records(1..5)).await.unwrap();
    let used: usize = disk.paths().iter().map(|path| disk.content(path).unwrap().len()).sum();
    disk.faults(|faults| faults.capacity_bytes = Some(used as u64 + 100));
    for _ in 0..3 {
        let full = archive.append(records(5..9)).await.unwrap_err();
        assert!(matches!(full, ArchiveError::NoSpace { .. }), "{full}");
    }
    assert_eq!(archive.get(CELL, 5).await.unwrap(), None);
    assert_eq!(chain(&archive).await.unwrap(), expected_digest(&records(1..5)));
    disk.faults(|faults| *faults = Faults::default());
    archive.append(records(5..9)).await.unwrap();
    let archive = open(&disk.crash(&Unsynced::Lost)).await;
    assert_eq!(chain(&archive).await.unwrap(), expected_digest(&records(1..9)));
}

#[tokio::test]
async fn failed_sync_acknowledges_nothing_and_its_file_is_not_reused() {
    let disk = MemoryDisk::default();
    let archive = open_report(&disk, ArchiveOptions::default()).await.0;
    archive.append(records(1..5)).await.unwrap();
    let before = disk.content(&segment(0)).unwrap();
    disk.faults(|faults| faults.sync = Some(SyncFault::Once));
    let failed = archive.append(records(5..9)).await.unwrap_err();
    assert!(matches!(failed, ArchiveError::Io { .. }), "{failed}");
    assert_eq!(archive.get(CELL, 5).await.unwrap(), None);
    // As on Linux, the next sync of that file would falsely report success, so the retry must use a
    // different file.
    archive.append(records(5..9)).await.unwrap();
    assert_eq!(disk.content(&segment(0)).unwrap(), before);
    let archive = open(&disk.crash(&Unsynced::Lost)).await;
    assert_eq!(chain(&archive).await.unwrap(), expected_digest(&records(1..9)));
}

#[tokio::test]
async fn discarded_range_stays_discarded_and_can_be_archived_again() {
    let mut disk = MemoryDisk::default();
    let mut archive = open(&disk).await;
    archive.append(records(1..20)).await.unwrap();
    archive.append(records(20..40)).await.unwrap();
    let at = |n| record(n).seal_position();
    archive.discard(CELL, at(5), at(24)).await.unwrap();
    let rest: Vec<ArchiveRecord> = records(1..5).into_iter().chain(records(25..40)).collect();
    for _ in 0..2 {
        assert_eq!(archive.get(CELL, 5).await.unwrap(), None);
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&rest));
        assert_eq!(archive.status().await.records, 19);
        disk = disk.crash(&Unsynced::Lost);
        archive = open(&disk).await;
    }
    let other = |n| ArchiveRecord { blob: Bytes::from_static(b"the agreed one"), ..record(n) };
    archive.append((5..25).map(other).collect()).await.unwrap();
    let now: Vec<ArchiveRecord> =
        (1..40).map(|n| if (5..25).contains(&n) { other(n) } else { record(n) }).collect();
    for _ in 0..2 {
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&now));
        assert_eq!(archive.get(CELL, 24).await.unwrap(), Some(other(24)));
        disk = disk.crash(&Unsynced::Lost);
        archive = open(&disk).await;
    }
}

#[tokio::test]
async fn file_with_newer_format_is_left_unchanged() {
    let disk = MemoryDisk::default();
    open(&disk).await.append(records(1..3)).await.unwrap();
    let path = segment(0);
    let env = env(&disk, 1);
    let file = env.disk.open(&path, super::core::BULK).await.unwrap();
    let mut head = Vec::new();
    head.extend_from_slice(b"antiarch\x02\0\0\0abcd");
    let id = super::segment::SegmentId { cell: CELL, day: DAY as u16, number: 0 };
    head.extend_from_slice(&id.packed().to_le_bytes());
    let crc = crc32c::crc32c(&head);
    head.extend_from_slice(&crc.to_le_bytes());
    file.write_at(0, head.into()).await.unwrap();
    let before = disk.content(&path);
    let opened = Archive::open(&env, dir(), Arc::new(MemoryIndexes), SMALL).await;
    assert!(matches!(opened, Err(ArchiveOpenError::NewerFormat { found: 2, .. })));
    assert_eq!(disk.content(&path), before);
}

#[tokio::test]
async fn closed_archive_rejects_appends_and_reopens_intact() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    archive.append(records(1..9)).await.unwrap();
    archive.close().await;
    assert_eq!(archive.append(records(9..10)).await, Err(ArchiveError::Closed));
    let archive = open(&disk).await;
    assert_eq!(chain(&archive).await.unwrap(), expected_digest(&records(1..9)));
}
