//! Fuzzes the segment files of the write-ahead log and the journal.
//!
//! A log that opens successfully must have the same content after it is closed and reopened. The
//! contents of entries are fuzzed in `state_machines`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use platform::memory::{MemoryDisk, Unsynced};
use storage::{EntryId, GroupId, LogRecord, LogScan, Wal, WalOptions, journal_dir, read_journal};

use crate::fixtures;
use crate::sandbox::{block_on, env, run_pending_tasks, write_file};
use crate::storage::checksums;

/// The segment size for these targets, enough for the few frames of a seed.
const SEGMENT_BYTES: u64 = 4_096;
/// Maximum number of bytes read from a Raft group's log in one call.
const READ_BYTES_MAX: usize = 1 << 20;

fn dir() -> &'static Path {
    Path::new("/node/log")
}

fn segment() -> PathBuf {
    dir().join("0000000001.wal")
}

fn options() -> WalOptions {
    WalOptions { segment_bytes: SEGMENT_BYTES, ..WalOptions::small() }
}

/// Builds a segment file from an input. In the first byte, bit 0 enables checksum repair, and bit 1
/// pads the file with zeros like a partly filled segment.
fn file(data: &[u8]) -> Vec<u8> {
    let Some((mode, file)) = data.split_first() else {
        return Vec::new();
    };
    let mut file = file.to_vec();
    if mode & 1 != 0 {
        checksums::frames(&mut file, 1);
    }
    if mode & 2 != 0 {
        file.resize(file.len().next_multiple_of(SEGMENT_BYTES as usize), 0);
    }
    file
}

/// Fuzzes a read-only scan of a segment.
pub fn wal_scan(data: &[u8]) {
    let file = file(data);
    block_on(async {
        let disk = MemoryDisk::default();
        write_file(&disk, &segment(), &file).await;
        let Ok(mut scan) = LogScan::open(Arc::new(disk.clone()), dir()).await else {
            return;
        };
        let mut found = 0;
        while let Ok(true) = scan.next_segment(&mut |_, _, _| found += 1).await {}
        assert!(found * 24 <= file.len(), "each scanned item must have its own frame");
        assert_eq!(disk.content(&segment()), Some(file), "a scan must not modify the disk");
    });
}

/// The complete log state of one Raft group.
#[derive(Debug, PartialEq)]
struct GroupLogState {
    group: GroupId,
    purged: Option<EntryId>,
    vote: Option<Bytes>,
    records: Vec<LogRecord>,
}

/// Fuzzes opening a log from a segment, as a node does at startup.
pub fn wal_open(data: &[u8]) {
    let file = file(data);
    block_on(async {
        let disk = MemoryDisk::default();
        write_file(&disk, &segment(), &file).await;
        let Some(first) = read_log_state(&disk).await else {
            return;
        };
        let disk = disk.crash(&Unsynced::Kept);
        let second = read_log_state(&disk).await.expect("a log that opened once must reopen");
        assert_eq!(first, second, "reopening must not change the log's content");
    });
}

async fn read_log_state(disk: &MemoryDisk) -> Option<Vec<GroupLogState>> {
    let (wal, _) = Wal::open(&env(disk), dir(), options()).await.ok()?;
    let mut all = Vec::new();
    for group in wal.groups() {
        let log = wal.group(group);
        let purged = log.purged();
        let first = purged.map_or(Some(0), |purged| purged.index.checked_add(1));
        let end = log.last().and_then(|last| last.index.checked_add(1));
        let mut records = Vec::new();
        let mut next = first;
        while let (Some(from), Some(end)) = (next, end)
            && from < end
        {
            let read = log.read(from..end, READ_BYTES_MAX).await;
            let Some(last) = read.as_ref().ok().and_then(|read| read.last()) else {
                break;
            };
            next = last.index.checked_add(1);
            records.extend(read.unwrap_or_default());
        }
        all.push(GroupLogState { group, purged, vote: log.vote(), records });
    }
    wal.close().await;
    run_pending_tasks().await;
    Some(all)
}

/// Fuzzes a segment of the journal, which keeps compacted log segments for auditing.
pub fn wal_journal(data: &[u8]) {
    let file = file(data);
    block_on(async {
        let disk = MemoryDisk::default();
        let path = journal_dir(dir()).join("2026-01-01-0000000001.wal");
        write_file(&disk, &path, &file).await;
        let read = read_journal(Arc::new(disk), dir()).await;
        let content = read.expect("corruption must not abort reading the journal");
        assert_eq!((content.segments, content.bytes), (1, file.len() as u64));
        for group in content.groups {
            assert!(group.indexes.start() <= group.indexes.end());
            assert!(group.entries * 64 <= file.len() as u64, "each entry must have its own frame");
        }
    });
}

/// Returns a segment with every kind of frame, written by `storage`.
pub fn seeds() -> Vec<Vec<u8>> {
    let entry = |index: u64, payload: Bytes| LogRecord {
        term: 1 + index / 3,
        leader_node: 1,
        index,
        payload,
    };
    let whole = block_on(async {
        let disk = MemoryDisk::default();
        let (wal, _) = Wal::open(&env(&disk), dir(), options()).await.ok()?;
        let (log, other) = (wal.group(GroupId(1)), wal.group(GroupId(7)));
        let first = (0..4).map(|index| entry(index, fixtures::blob(9 + index as usize)));
        log.append(first.collect(), |_| {}).await.ok()?;
        log.save_vote(Bytes::from_static(b"vote")).await.ok()?;
        log.save_committed(Bytes::from_static(b"mark"));
        log.truncate_after(Some(2)).await.ok()?;
        other.append(vec![entry(0, fixtures::blob(3))], |_| {}).await.ok()?;
        let upto = log.entry_id(1)?;
        log.purge(upto, log.chain(1)).await.ok()?;
        log.append(vec![entry(3, fixtures::blob(70))], |_| {}).await.ok()?;
        wal.close().await;
        run_pending_tasks().await;
        disk.content(&segment())
    });
    let mut file = whole.expect("writing a log to an in-memory disk cannot fail");
    let used = file.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    file.truncate(used.next_multiple_of(8));
    vec![[&[3], &file[..]].concat()]
}
