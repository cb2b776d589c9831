//! Fuzzes archive files, the archive index and archive queries.
//!
//! Whatever its files and index contain, an archive must only return records that were archived.
//! The contents of a record are fuzzed in `state_machines`.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use platform::Compute;
use platform::disk::index::{Index, IndexChange, IndexEntry, IndexError, IndexFactory};
use platform::memory::{MemoryDisk, MemoryIndexes};
use storage::archive::{
    Archive, ArchiveOptions, ArchiveRecord, PageRequest, PageToken, SealPosition, SearchScope,
};

use crate::fixtures;
use crate::sandbox::{block_on, env, run_pending_tasks, write_file};
use crate::storage::checksums;

const CELL: u32 = 1;
/// Midnight on 2026-01-01, in Unix milliseconds.
const DAY_MS: u64 = 20_454 * 86_400_000;
/// Number of records in the archive fixture that all targets use.
const RECORDS: u64 = 12;
const OPTIONS: ArchiveOptions =
    ArchiveOptions { segment_bytes: 64 << 10, archive_max_bytes: 1 << 30 };

fn dir() -> &'static Path {
    Path::new("/archive")
}

fn segment() -> PathBuf {
    dir().join("1/2026-01-01-0.seg")
}

fn discards() -> PathBuf {
    dir().join("1/discards")
}

fn record(number: u64) -> ArchiveRecord {
    ArchiveRecord {
        cell: CELL,
        sealed: 10 * number,
        conversation: number,
        customer: format!("web/customer-{}", number % 3).into(),
        agents: vec![format!("agent-{}", number % 2)],
        opened_wall_ms: DAY_MS,
        closed_wall_ms: DAY_MS + number * 60_000,
        blob: fixtures::blob(20 + number as usize),
    }
}

/// An in-memory index whose key-value pairs can be inspected.
#[derive(Clone, Default)]
struct InspectableIndex(Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>);

impl InspectableIndex {
    fn with<T>(&self, access: impl FnOnce(&mut BTreeMap<Vec<u8>, Vec<u8>>) -> T) -> T {
        access(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl IndexFactory for InspectableIndex {
    fn open(&self, _: &Path) -> Result<Box<dyn Index>, IndexError> {
        Ok(Box::new(self.clone()))
    }

    fn set_aside(&self, _: &Path) -> Result<(), IndexError> {
        self.with(BTreeMap::clear);
        Ok(())
    }

    fn compute(&self) -> std::io::Result<Compute> {
        Ok(Compute::inline())
    }
}

impl Index for InspectableIndex {
    fn last_within(&self, low: &[u8], high: &[u8]) -> Result<Option<IndexEntry>, IndexError> {
        let found = self.with(|pairs| {
            let mut range = (low <= high).then(|| pairs.range(low.to_vec()..=high.to_vec()));
            let last = range.as_mut().and_then(DoubleEndedIterator::next_back);
            last.map(|(key, value)| (key.clone(), value.clone()))
        });
        Ok(found)
    }

    fn scan_prefix(
        &self,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), IndexError> {
        let pairs = self.with(|pairs| pairs.clone());
        pairs
            .range(prefix.to_vec()..)
            .take_while(|(key, _)| key.starts_with(prefix))
            .for_each(|(key, value)| visit(key, value));
        Ok(())
    }

    fn write(&mut self, changes: Vec<IndexChange>) -> Result<(), IndexError> {
        self.with(|pairs| {
            for (key, value) in changes {
                match value {
                    Some(value) => drop(pairs.insert(key, value)),
                    None => drop(pairs.remove(&key)),
                }
            }
        });
        Ok(())
    }

    fn flush(&mut self) -> Result<(), IndexError> {
        Ok(())
    }

    fn check(&self) -> Result<(), IndexError> {
        Ok(())
    }

    fn bytes(&self) -> u64 {
        self.with(|pairs| pairs.len() as u64)
    }
}

/// The files and index of a valid archive, as written by `storage`.
struct ArchiveFixture {
    disk: MemoryDisk,
    pairs: Vec<IndexEntry>,
}

fn fixture() -> ArchiveFixture {
    let made = block_on(async {
        let (disk, index) = (MemoryDisk::default(), InspectableIndex::default());
        let opened = Archive::open(&env(&disk), dir(), Arc::new(index.clone()), OPTIONS).await;
        let (archive, _) = opened.ok()?;
        archive.append((1..=RECORDS / 2).map(record).collect()).await.ok()?;
        archive.append((RECORDS / 2 + 1..=RECORDS).map(record).collect()).await.ok()?;
        let at = |number: u64| SealPosition { sealed: 10 * number, conversation: number };
        archive.discard(CELL, at(3), at(4)).await.ok()?;
        archive.close().await;
        run_pending_tasks().await;
        let pairs = index.with(|pairs| pairs.clone().into_iter().collect());
        Some(ArchiveFixture { disk, pairs })
    });
    made.expect("writing an archive to an in-memory disk cannot fail")
}

thread_local! {
    static FIXTURE: OnceCell<ArchiveFixture> = const { OnceCell::new() };
    static SEARCH_ARCHIVE: OnceCell<Archive> = const { OnceCell::new() };
}

fn with_fixture<T>(access: impl FnOnce(&ArchiveFixture) -> T) -> T {
    FIXTURE.with(|cell| access(cell.get_or_init(fixture)))
}

fn content(path: &Path) -> Vec<u8> {
    with_fixture(|fixture| fixture.disk.content(path)).unwrap_or_default()
}

/// Runs every kind of query and asserts that each returned record was archived.
async fn run_all_queries(archive: &Archive) {
    let page = || PageRequest { after: None, records_max: 5 };
    let mut served = Vec::new();
    let mut next = Some(page());
    // Fetch the maximum possible number of pages, plus one.
    for _ in 0..=RECORDS {
        let Some(page) = next.take() else { break };
        if let Ok(found) = archive.by_time(SearchScope::default(), page).await {
            next = found.next.map(|after| PageRequest { after: Some(after), ..page });
            served.extend(found.records);
        }
    }
    assert!(next.is_none(), "pagination must terminate");
    for found in [
        archive.by_customer(b"web/customer-1", SearchScope::default(), page()).await,
        archive.by_agent("agent-1", SearchScope::default(), page()).await,
    ] {
        served.extend(found.map(|found| found.records).unwrap_or_default());
    }
    for number in [0, 1, RECORDS, u64::MAX] {
        served.extend(archive.get(CELL, number).await.ok().flatten());
    }
    let sealed = archive.in_seal_order(CELL, SealPosition::default(), u64::MAX).await;
    served.extend(sealed.map(|sealed| sealed.records).unwrap_or_default());
    drop(archive.hashes(CELL, SealPosition::default(), u64::MAX).await);
    drop(archive.chain(CELL, 0, u64::MAX, [0; 16]).await);
    drop(archive.scrub_step(1).await);
    for found in served {
        let number = found.conversation;
        assert!((1..=RECORDS).contains(&number), "record {number} was never archived");
        assert_eq!(
            found.blob,
            record(number).blob,
            "a record must be returned with its original bytes"
        );
    }
}

/// Fuzzes an archive file. In the first byte, bit 0 enables checksum repair, and bit 1 selects the
/// file of discarded ranges instead of a segment.
pub fn archive_files(data: &[u8]) {
    let Some((mode, file)) = data.split_first() else {
        return;
    };
    let mut file = file.to_vec();
    if mode & 1 != 0 {
        checksums::frames(&mut file, 2);
    }
    let (path, other) = match mode & 2 {
        0 => (segment(), None),
        _ => (discards(), Some(content(&segment()))),
    };
    block_on(async {
        let disk = MemoryDisk::default();
        write_file(&disk, &path, &file).await;
        if let Some(other) = &other {
            write_file(&disk, &segment(), other).await;
        }
        let opened = Archive::open(&env(&disk), dir(), Arc::new(MemoryIndexes), OPTIONS).await;
        if let Ok((archive, _)) = opened {
            read_through(&archive, file.len()).await;
            archive.close().await;
            run_pending_tasks().await;
        }
    });
}

/// Queries an archive with a fuzzed segment file. The fuzzer can produce new records whose content
/// hash is valid, so this only checks that the results are bounded and readable.
async fn read_through(archive: &Archive, bytes: usize) {
    let page = PageRequest { after: None, records_max: 64 };
    if let Ok(found) = archive.by_time(SearchScope::default(), page).await {
        assert!(found.records.len() <= 64);
        for record in &found.records {
            let again = archive.get(record.cell, record.conversation).await;
            assert!(again.is_ok(), "a record in a result page must be readable");
        }
    }
    drop(archive.in_seal_order(CELL, SealPosition::default(), u64::MAX).await);
    drop(archive.hashes(CELL, SealPosition::default(), u64::MAX).await);
    drop(archive.chain(CELL, 0, u64::MAX, [0; 16]).await);
    let scrubbed = archive.scrub_step(1).await;
    assert!(scrubbed.is_err() || bytes < 1 << 20);
}

/// Fuzzes the index of an intact segment. The input is a list of keys and values, each prefixed
/// with a two-byte length. Checksums are repaired if the first byte is odd.
pub fn archive_index(data: &[u8]) {
    let Some((mode, rest)) = data.split_first() else {
        return;
    };
    let pairs = pairs(rest, mode % 2 == 1);
    let (file, ranges) = (content(&segment()), content(&discards()));
    block_on(async {
        let (disk, index) = (MemoryDisk::default(), InspectableIndex::default());
        write_file(&disk, &segment(), &file).await;
        write_file(&disk, &discards(), &ranges).await;
        index.with(|known| known.extend(pairs));
        let opened = Archive::open(&env(&disk), dir(), Arc::new(index), OPTIONS).await;
        if let Ok((archive, _)) = opened {
            run_all_queries(&archive).await;
            archive.close().await;
            run_pending_tasks().await;
        }
    });
}

fn pairs(mut rest: &[u8], sealed: bool) -> Vec<IndexEntry> {
    let mut part = || {
        let (len, tail) = rest.split_first_chunk()?;
        let len = usize::from(u16::from_le_bytes(*len)).min(tail.len());
        let (part, tail) = tail.split_at(len);
        rest = tail;
        Some(part.to_vec())
    };
    let mut pairs = Vec::new();
    while let (Some(key), Some(mut value)) = (part(), part()) {
        if sealed {
            checksums::value(&key, &mut value);
        }
        pairs.push((key, value));
    }
    pairs
}

/// Fuzzes a search: a client-supplied page token, the cell, the time range and names.
pub fn archive_search(data: &[u8]) {
    let Some((head, name)) = data.split_first_chunk::<40>() else {
        return;
    };
    let number = |at: usize| {
        let eight = head[at..].first_chunk().expect("the header is long enough");
        u64::from_be_bytes(*eight)
    };
    let within = SearchScope {
        cell: (head[36] & 1 != 0).then_some(CELL),
        closed_ms: number(20)..=number(28),
    };
    let page = PageRequest {
        after: (head[36] & 2 != 0).then(|| PageToken::from_bytes(&head[..20])).flatten(),
        records_max: usize::from(head[37]),
    };
    let archive = SEARCH_ARCHIVE.with(|cached| cached.get_or_init(open_search_archive).clone());
    let found = block_on(async {
        match head[38] % 4 {
            0 => archive.by_time(within.clone(), page).await,
            1 => archive.by_customer(name, within.clone(), page).await,
            2 => archive.by_agent(&String::from_utf8_lossy(name), within.clone(), page).await,
            _ => {
                let after = SealPosition { sealed: number(0), conversation: number(8) };
                let sealed = archive.in_seal_order(CELL, after, number(20)).await;
                drop(archive.hashes(CELL, after, number(20)).await);
                drop(archive.chain(CELL, number(20), number(28), [0; 16]).await);
                let fits = |record: &ArchiveRecord| {
                    let at = (record.sealed, record.conversation);
                    (after.sealed, after.conversation) < at && record.sealed <= number(20)
                };
                assert!(sealed.is_ok_and(|sealed| sealed.records.iter().all(fits)));
                return None;
            }
        }
        .ok()
    });
    let Some(found) = found else { return };
    let times: Vec<u64> = found.records.iter().map(|record| record.closed_wall_ms).collect();
    assert!(times.is_sorted_by(|later, earlier| later >= earlier), "newest first");
    assert!(times.iter().all(|time| within.closed_ms.contains(time)));
    assert!(times.len() <= page.records_max.max(1));
}

fn open_search_archive() -> Archive {
    let (file, ranges) = (content(&segment()), content(&discards()));
    block_on(async {
        let disk = MemoryDisk::default();
        write_file(&disk, &segment(), &file).await;
        write_file(&disk, &discards(), &ranges).await;
        let opened = Archive::open(&env(&disk), dir(), Arc::new(MemoryIndexes), OPTIONS).await;
        opened.expect("a closed archive must reopen").0
    })
}

/// Returns a valid segment and a valid file of discarded ranges.
pub fn file_seeds() -> Vec<Vec<u8>> {
    vec![[&[1], &content(&segment())[..]].concat(), [&[3], &content(&discards())[..]].concat()]
}

/// Returns the valid index of a segment.
pub fn index_seeds() -> Vec<Vec<u8>> {
    let mut seed = vec![1];
    with_fixture(|fixture| {
        for part in fixture.pairs.iter().flat_map(|(key, value)| [key, value]) {
            seed.extend_from_slice(&(part.len() as u16).to_le_bytes());
            seed.extend_from_slice(part);
        }
    });
    vec![seed]
}

/// Returns one search of each kind.
pub fn search_seeds() -> Vec<Vec<u8>> {
    let seed = |kind: u8, name: &str| {
        let mut seed = [DAY_MS + 360_000, 6].map(u64::to_be_bytes).concat();
        seed.extend_from_slice(&CELL.to_be_bytes());
        seed.extend_from_slice(&0_u64.to_be_bytes());
        seed.extend_from_slice(&u64::MAX.to_be_bytes());
        seed.extend_from_slice(&[3, 4, kind, 0]);
        seed.extend_from_slice(name.as_bytes());
        seed
    };
    vec![seed(0, ""), seed(1, "web/customer-1"), seed(2, "agent-1"), seed(3, "")]
}
