//! Tests of the audit journal, which keeps old log segments after no Raft group needs them.

use std::path::PathBuf;
use std::sync::Arc;

use ::types::time_units::DAY_MS;
use bytes::Bytes;
use platform::memory::{self, ManualClock, MemoryDisk, Unsynced};
use platform::{CreateMode, Disk, DiskQueue, Env, OpenFileOptions};

use super::wal_test::*;
use super::*;

const OTHER: GroupId = GroupId(2);
/// Journal limits large enough to retain every segment in these tests.
const RETAIN_ALL: JournalOptions =
    JournalOptions { days: 30, max_bytes: u64::MAX, free_bytes_min: 0 };

async fn open_with_journal(disk: &MemoryDisk, clock: &ManualClock, limits: JournalOptions) -> Wal {
    let env =
        Env { disk: Arc::new(disk.clone()), clock: Arc::new(clock.clone()), ..memory::env(1) };
    let options = WalOptions { journal: Some(limits), ..OPTIONS };
    Wal::open(&env, dir(), options).await.unwrap().0
}

/// Writes enough entries to span several segments, then purges all but the last entry.
async fn fill(wal: &Wal, from: u64, to: u64) {
    append_many(&wal.group(GROUP), from..to + 1).await;
    wal.group(GROUP).purge(id(to - 1), None).await.unwrap();
    run_pending_tasks().await;
}

fn files(disk: &MemoryDisk) -> Vec<PathBuf> {
    let journal = journal_dir(dir());
    let mut paths = disk.paths();
    paths.retain(|path| path.starts_with(&journal));
    paths
}

async fn read(disk: &MemoryDisk) -> JournalContent {
    read_journal(Arc::new(disk.clone()), dir()).await.unwrap()
}

#[tokio::test]
async fn unneeded_segment_is_moved_unchanged_and_survives_a_restart() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    append_many(&wal.group(GROUP), 1..21).await;
    let before = disk.content(&segment(1)).unwrap();
    wal.group(GROUP).purge(id(19), None).await.unwrap();
    run_pending_tasks().await;
    assert!(disk.content(&segment(1)).is_none());
    let first = files(&disk)[0].clone();
    assert_eq!(first, Path::new("/data/journal/2026-01-01-0000000001.wal"));
    assert!(disk.content(&first).unwrap() == before);
    let status = wal.journal().unwrap().status();
    assert_eq!(status.segments, files(&disk).len() as u64);
    assert!(status.segments >= 2 && status.bytes >= status.segments * 4_096);
    assert_eq!(status.oldest_day, Some(20_454));
    let disk = disk.crash(&Unsynced::Lost);
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    assert_eq!(wal.journal().unwrap().status(), status);
    assert_eq!(indexes(&wal.group(GROUP)).await, [20]);
}

#[tokio::test(start_paused = true)]
async fn erasing_deletes_old_segments_and_the_journal_only_once_no_group_needs_them() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let env = Env { disk: Arc::new(disk.clone()), ..memory::env(1) };
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    fill(&wal, 1, 20).await;
    let first = wal.roll().await.unwrap();
    append_many(&wal.group(GROUP), 21..22).await;
    assert!(wal.erase_before(&env, first).await.is_err());

    wal.group(GROUP).purge(id(20), None).await.unwrap();
    wal.erase_before(&env, first).await.unwrap();
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(files(&disk), [] as [PathBuf; 0]);
    assert!(disk.content(&segment(first - 1)).is_none());
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    assert_eq!(indexes(&wal.group(GROUP)).await, [21]);
}

#[tokio::test(start_paused = true)]
async fn cleared_log_keeps_only_its_vote_and_can_start_again() {
    let disk = MemoryDisk::default();
    let wal = open(&disk).await;
    fill(&wal, 1, 20).await;
    wal.group(GROUP).save_vote(Bytes::from_static(b"vote")).await.unwrap();
    wal.group(GROUP).save_committed(Bytes::from_static(b"committed"));
    wal.group(GROUP).clear().await.unwrap();

    let disk = disk.crash(&Unsynced::Lost);
    let log = open(&disk).await.group(GROUP);
    assert_eq!((log.last(), log.purged(), log.committed()), (None, None, None));
    assert_eq!(log.vote().as_deref(), Some(&b"vote"[..]));
    append_many(&log, 1..3).await;
    let disk = disk.crash(&Unsynced::Lost);
    assert_eq!(indexes(&open(&disk).await.group(GROUP)).await, [1, 2]);
}

#[tokio::test]
async fn segments_are_deleted_without_a_journal_or_with_zero_retention() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let wal = open(&disk).await;
    fill(&wal, 1, 20).await;
    assert_eq!(files(&disk), [] as [PathBuf; 0]);
    wal.close().await;
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    fill(&wal, 21, 40).await;
    assert!(!files(&disk).is_empty());
    wal.close().await;
    let none = JournalOptions { days: 0, ..RETAIN_ALL };
    let wal = open_with_journal(&disk, &clock, none).await;
    assert_eq!(files(&disk), [] as [PathBuf; 0]);
    fill(&wal, 41, 60).await;
    assert_eq!(files(&disk), [] as [PathBuf; 0]);
    assert!(disk.content(&segment(1)).is_none());
}

#[tokio::test]
async fn expired_segments_are_deleted_on_sweep_startup_and_purge() {
    let limits = JournalOptions { days: 2, ..RETAIN_ALL };
    for trigger in 0..3 {
        let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
        let wal = open_with_journal(&disk, &clock, limits).await;
        fill(&wal, 1, 20).await;
        let old = files(&disk);
        clock.advance_ms(2 * DAY_MS);
        let pruned = wal.journal().unwrap().sweep().await.unwrap();
        assert_eq!((pruned.segments, files(&disk)), (0, old.clone()));
        clock.advance_ms(DAY_MS);
        let wal = match trigger {
            0 => {
                let pruned = wal.journal().unwrap().sweep().await.unwrap();
                assert_eq!(pruned.segments, old.len() as u64);
                wal
            }
            1 => {
                wal.close().await;
                open_with_journal(&disk, &clock, limits).await
            }
            _ => {
                fill(&wal, 21, 40).await;
                wal
            }
        };
        assert!(old.iter().all(|path| disk.content(path).is_none()));
        let left = wal.journal().unwrap().status();
        assert_eq!(left.segments > 0, trigger == 2, "{left:?}");
    }
}

#[tokio::test]
async fn size_limit_deletes_oldest_segments_first() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let max_bytes = 3 * 4_096;
    let limits = JournalOptions { max_bytes, ..RETAIN_ALL };
    let wal = open_with_journal(&disk, &clock, limits).await;
    fill(&wal, 1, 60).await;
    let status = wal.journal().unwrap().status();
    assert_eq!((status.segments, status.bytes), (3, max_bytes));
    // There is no gap between the end of the journal and the start of the log.
    let content = read(&disk).await;
    assert_eq!(content.problems, []);
    let [group] = &content.groups[..] else { panic!("{content:?}") };
    assert_eq!((group.group, group.gap.clone()), (GROUP, None));
    assert!(*group.indexes.start() > 20 && *group.indexes.end() < 60);
    wal.close().await;
    let less = JournalOptions { max_bytes: 4_096, ..RETAIN_ALL };
    let wal = open_with_journal(&disk, &clock, less).await;
    assert_eq!(
        wal.journal().unwrap().status().segments,
        1,
        "the limit should be enforced at startup"
    );
}

#[tokio::test(start_paused = true)]
async fn full_disk_shrinks_the_journal_before_blocking_the_log() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    disk.faults(|faults| faults.capacity_bytes = Some(20 * 4_096));
    let health = wal.health();
    // Write far more than the disk holds, while the log itself never needs more than a few
    // segments.
    for turn in 0..20 {
        fill(&wal, turn * 20 + 1, turn * 20 + 20).await;
        assert_eq!(*health.borrow(), WalHealth::Healthy, "iteration {turn}");
    }
    assert!(!health.has_changed().unwrap());
    let status = wal.journal().unwrap().status();
    assert!(status.segments > 0 && status.bytes <= 20 * 4_096, "{status:?}");
    assert_eq!(status.fault, None);
    assert_eq!(read(&disk).await.problems, []);
    let disk = disk.crash(&Unsynced::Lost);
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    assert_eq!(indexes(&wal.group(GROUP)).await, [400]);
}

#[tokio::test]
async fn sweep_restores_the_minimum_free_space() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let limits = JournalOptions { free_bytes_min: 2 * 4_096, ..RETAIN_ALL };
    let wal = open_with_journal(&disk, &clock, limits).await;
    fill(&wal, 1, 60).await;
    let before = wal.journal().unwrap().status();
    let used: usize = disk.paths().iter().map(|path| disk.content(path).unwrap().len()).sum();
    disk.faults(|faults| faults.capacity_bytes = Some(used as u64 + 100));
    let pruned = wal.journal().unwrap().sweep().await.unwrap();
    assert_eq!(pruned.segments, 2, "{before:?}");
    assert!(disk.free_space(dir()).await.unwrap() >= limits.free_bytes_min);
    // If the disk is full even without the journal, unneeded segments are kept in neither the
    // journal nor the log.
    disk.faults(|faults| faults.capacity_bytes = Some(0));
    // Each sweep calculates the space that it freed instead of querying the disk, so several sweeps
    // are needed here.
    while wal.journal().unwrap().sweep().await.unwrap().segments > 0 {}
    assert_eq!(files(&disk), [] as [PathBuf; 0]);
    fill(&wal, 61, 62).await;
    assert_eq!(files(&disk), [] as [PathBuf; 0]);
    assert!(wal.segments() <= 2);
}

#[tokio::test]
async fn unusable_directory_is_reported_and_does_not_block_the_log() {
    let parent = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(platform::real::RealDisk::start().unwrap());
    let env = Env { disk: disk.clone(), ..memory::env(1) };
    let log = parent.path().join("log");
    let options = WalOptions { journal: Some(RETAIN_ALL), ..OPTIONS };
    std::fs::write(journal_dir(&log), "a file where the folder should be").unwrap();
    let (wal, _) = Wal::open(&env, &log, options).await.unwrap();
    let journal = wal.journal().unwrap();
    assert!(journal.status().fault.is_some());
    append_many(&wal.group(GROUP), 1..21).await;
    wal.group(GROUP).purge(id(19), None).await.unwrap();
    wal.close().await;
    let oldest = disk.list(&log).await.unwrap()[0].clone();
    assert_ne!(oldest, "0000000001.wal", "the segment should have left the log anyway");
    // Once the directory is usable, the journal recovers and clears its fault.
    std::fs::remove_file(journal_dir(&log)).unwrap();
    journal.sweep().await.unwrap();
    assert_eq!(journal.status().fault, None);
    let (wal, _) = Wal::open(&env, &log, options).await.unwrap();
    append_many(&wal.group(GROUP), 21..41).await;
    // A directory that is deleted while the log is running is recreated.
    std::fs::remove_dir_all(journal_dir(&log)).unwrap();
    wal.group(GROUP).purge(id(39), None).await.unwrap();
    wal.close().await;
    let status = wal.journal().unwrap().status();
    assert!(status.segments > 0 && status.fault.is_none(), "{status:?}");
    let content = read_journal(disk, &log).await.unwrap();
    assert_eq!(content.segments, status.segments);
}

#[tokio::test]
async fn group_ranges_match_a_full_read_of_the_journal() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    let journal = wal.journal().unwrap();
    append_many(&wal.group(GROUP), 1..10).await;
    // A second group starts later, from a snapshot sent by its leader.
    let chain = Some(ChainHash([7; 16]));
    wal.group(OTHER).purge(id(500), chain).await.unwrap();
    append_durably(&wal.group(OTHER), vec![entry(501, "late")]).await.unwrap();
    append_many(&wal.group(GROUP), 10..30).await;
    wal.group(OTHER).purge(id(501), None).await.unwrap();
    wal.group(GROUP).purge(id(28), None).await.unwrap();
    run_pending_tasks().await;
    journal.refresh_ranges().await.unwrap();
    let whole = read(&disk).await;
    assert_eq!(whole.problems, []);
    let read_ranges = |content: &JournalContent| -> Vec<JournalRange> {
        let range = |group: &JournalGroup| JournalRange {
            group: group.group,
            first: *group.indexes.start(),
            last: *group.indexes.end(),
        };
        content.groups.iter().map(range).collect()
    };
    let ranges = journal.status().ranges;
    assert_eq!(ranges, read_ranges(&whole));
    assert_eq!((ranges[0].first, ranges[1].first), (1, 501));
    // After the oldest segments are deleted, the first group's range starts later and the second
    // group has no entries.
    let limits = JournalOptions { max_bytes: 4_096, ..RETAIN_ALL };
    wal.close().await;
    let wal = open_with_journal(&disk, &clock, limits).await;
    let journal = wal.journal().unwrap();
    journal.refresh_ranges().await.unwrap();
    let ranges = journal.status().ranges;
    assert_eq!(ranges, read_ranges(&read(&disk).await));
    assert!(ranges.len() == 1 && ranges[0].first > 10, "{ranges:?}");
}

/// Returns the journal file and offset at which `text` is stored.
fn locate(disk: &MemoryDisk, text: &str) -> (PathBuf, usize) {
    let found = files(disk).into_iter().find_map(|path| {
        let content = disk.content(&path)?;
        let at = content.windows(text.len()).position(|window| window == text.as_bytes())?;
        Some((path, at))
    });
    found.expect("the text should be in the journal")
}

/// Writes interleaved entries of two Raft groups across several segments and purges them, which
/// moves the segments to the audit journal.
async fn write_two_groups(disk: &MemoryDisk, clock: &ManualClock) {
    let wal = open_with_journal(disk, clock, RETAIN_ALL).await;
    for index in 1..41 {
        for group in [GROUP, OTHER] {
            let text = format!("g{} e{index} {}", group.0, "x".repeat(200));
            append_durably(&wal.group(group), vec![entry(index, &text)]).await.unwrap();
        }
    }
    for group in [GROUP, OTHER] {
        wal.group(group).purge(id(39), None).await.unwrap();
    }
    run_pending_tasks().await;
    wal.close().await;
    assert_eq!(read(disk).await.problems, []);
}

#[tokio::test]
async fn damaged_record_is_reported_with_its_location_and_reading_continues() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    write_two_groups(&disk, &clock).await;
    let (file, at) = locate(&disk, "g2 e7 ");
    disk.corrupt(&file, at as u64 + 20, &[4]);
    let content = read(&disk).await;
    let [problem] = &content.problems[..] else { panic!("{:?}", content.problems) };
    assert_eq!(problem.fault, JournalFault::Checksum);
    assert_eq!(problem.entries, Some((OTHER, 7..=7)));
    assert_eq!(problem.location.file, file);
    assert!((at as u64 - 200..=at as u64).contains(&problem.location.offset));
    let [one, two] = &content.groups[..] else { panic!("{content:?}") };
    assert_eq!(one.indexes.clone().count() as u64, one.entries);
    assert_eq!(two.indexes.clone().count() as u64, two.entries + 1);
}

#[tokio::test]
async fn altered_record_with_valid_checksum_is_reported_once() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    write_two_groups(&disk, &clock).await;
    let (file, at) = locate(&disk, "g1 e9 ");
    let content = disk.content(&file).unwrap();
    let salt = u32::from_le_bytes(content[12..16].try_into().unwrap());
    let start = at - frame::ENTRY_OVERHEAD_BYTES;
    let length = u32::from_le_bytes(content[start + 4..start + 8].try_into().unwrap()) as usize;
    let mut altered = content[start..start + length].to_vec();
    altered[frame::ENTRY_OVERHEAD_BYTES] ^= 1;
    let crc = crc32c::crc32c_append(salt, &altered[4..]).to_le_bytes();
    let mask: Vec<u8> = (0..4).map(|at| crc[at] ^ content[start + at]).collect();
    disk.corrupt(&file, start as u64, &mask);
    disk.corrupt(&file, at as u64, &[1]);
    let found = read(&disk).await.problems;
    let [problem] = &found[..] else { panic!("{found:?}") };
    assert_eq!(problem.fault, JournalFault::Chain);
    assert_eq!(problem.entries, Some((GROUP, 9..=9)));
    assert_eq!(problem.location.offset, start as u64);
}

#[tokio::test]
async fn missing_segments_and_gap_to_the_log_are_reported() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    write_two_groups(&disk, &clock).await;
    let all = files(&disk);
    assert!(all.len() >= 5, "{all:?}");
    let whole = read(&disk).await;
    disk.remove(&all[2]).await.unwrap();
    let content = read(&disk).await;
    let both: Vec<_> = content
        .problems
        .iter()
        .map(|problem| (problem.fault, problem.location.file.clone()))
        .collect();
    assert_eq!(both, vec![(JournalFault::Missing, all[2].clone()); 2]);
    let lost: u64 = content
        .problems
        .iter()
        .map(|problem| problem.entries.clone().unwrap().1.count() as u64)
        .sum();
    let entries = |content: &JournalContent| -> u64 {
        content.groups.iter().map(|group| group.entries).sum()
    };
    assert_eq!(entries(&content) + lost, entries(&whole));
    // Removing the newest segment leaves a gap between the journal and the log.
    disk.remove(all.last().unwrap()).await.unwrap();
    let content = read(&disk).await;
    assert_eq!(content.problems.len(), 2);
    for (group, before) in content.groups.iter().zip(&whole.groups) {
        let gap = group.gap.clone().expect("there should be a gap");
        assert_eq!(*gap.start(), group.indexes.end() + 1);
        assert_eq!(gap.end(), before.indexes.end());
    }
    // Damage a segment header so that the whole segment is unreadable.
    disk.corrupt(&all[0], 0, &[0xff]);
    let content = read(&disk).await;
    assert_eq!(content.problems[0].fault, JournalFault::Unreadable);
}

#[tokio::test]
async fn segment_from_an_interrupted_move_stays_in_the_log() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    append_many(&wal.group(GROUP), 1..21).await;
    wal.close().await;
    // Create one segment that is in both directories, and one unrelated file that only shares a
    // segment's number.
    let duplicate = journal_dir(dir()).join("2026-01-01-0000000001.wal");
    let other = journal_dir(dir()).join("2025-12-31-0000000002.wal");
    let content = disk.content(&segment(1)).unwrap();
    for (path, content) in [(&duplicate, content), (&other, b"of another log".to_vec())] {
        let open = platform::OpenFileOptions {
            create: platform::CreateMode::New,
            queue: platform::DiskQueue::Bulk,
        };
        let file = disk.open(path, open).await.unwrap();
        file.write_at(0, Bytes::from(content)).await.unwrap();
    }
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    assert_eq!(files(&disk), [other]);
    assert_eq!(indexes(&wal.group(GROUP)).await.len(), 20);
}

#[tokio::test]
async fn truncation_at_an_unknown_entry_does_not_hide_a_gap() {
    let disk = MemoryDisk::default();
    let base = |index, chain| frame::ChainedEntryId { id: id(index), chain };
    let encoder = frame::BatchEncoder { salt: 7, batch: 1 };
    let first = base(1, ChainHash::default().next(1, 1, b"one"));
    let never = base(900, ChainHash::default());
    let mut file = frame::LOG_FORMAT.file_header(7, 1).to_vec();
    encoder.put_entry(&mut file, GROUP, &first, b"one");
    let keep = Some(never);
    encoder.put(&mut file, GROUP, &frame::FrameBody::Truncate { keep });
    let next = base(901, never.chain.next(1, 901, b"next"));
    encoder.put_entry(&mut file, GROUP, &next, b"next");
    let path = journal_dir(dir()).join("2026-01-01-0000000001.wal");
    disk.create_dir_all(&journal_dir(dir())).await.unwrap();
    let open = OpenFileOptions { create: CreateMode::New, queue: DiskQueue::Bulk };
    let written = disk.open(&path, open).await.unwrap();
    written.write_at(0, file.into()).await.unwrap();
    let content = read(&disk).await;
    let [problem] = &content.problems[..] else { panic!("{content:?}") };
    assert_eq!(problem.fault, JournalFault::Missing);
    assert_eq!(problem.entries, Some((GROUP, 2..=900)));
    assert_eq!((&content.groups[0].indexes, content.groups[0].entries), (&(1..=901), 2));
}

/// Returns the indexes of all entries found by scanning the journal and the log together.
async fn replayed(disk: &MemoryDisk) -> Vec<u64> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut scan = LogScan::with_journal(disk, dir()).await.unwrap();
    let mut entries = Vec::new();
    while scan
        .next_segment(&mut |_, found, _| {
            if let ScannedRecord::Entry { record, .. } = found {
                entries.push(record.index);
            }
        })
        .await
        .unwrap()
    {}
    entries
}

#[tokio::test]
async fn scan_with_journal_starts_after_the_last_missing_segment() {
    let (disk, clock) = (MemoryDisk::default(), ManualClock::default());
    let wal = open_with_journal(&disk, &clock, RETAIN_ALL).await;
    fill(&wal, 1, 40).await;
    wal.close().await;
    let all: Vec<u64> = (1..41).collect();
    assert_eq!(replayed(&disk).await, all);
    let journal = files(&disk);
    assert!(journal.len() >= 3, "{journal:?}");
    disk.remove(&journal[1]).await.unwrap();
    let rest = replayed(&disk).await;
    assert!(rest.len() < 40 && all.ends_with(&rest), "{rest:?}");
}
