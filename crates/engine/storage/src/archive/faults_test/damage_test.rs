//! Tests of corruption handling: damaged segment data is reported and never served, and a damaged
//! index is set aside and rebuilt.

use bytes::Bytes;
use parking_lot::Mutex;
use platform::disk::index::{Index, IndexChange, IndexEntry, IndexError, IndexFactory};
use platform::memory::{MemoryDisk, MemoryIndexes, Unsynced};
use platform::{Compute, Random};

use crate::archive::archive_test::*;
use crate::archive::*;

/// Returns a record with an incompressible blob, so that the blob appears verbatim in the segment
/// file.
fn incompressible_record(n: u64) -> ArchiveRecord {
    let bytes: Vec<u8> = (0..20_u64)
        .flat_map(|part| crate::archive::types::hash16(&[&n.to_le_bytes(), &part.to_le_bytes()]))
        .collect();
    ArchiveRecord { blob: bytes.into(), ..record(n) }
}

fn find_blob(disk: &MemoryDisk, record: &ArchiveRecord) -> u64 {
    let content = disk.content(&segment(0)).unwrap();
    let mut windows = content.windows(64);
    windows.position(|window| window == &record.blob[..64]).unwrap() as u64
}

async fn readable_records(archive: &Archive, upto: u64) -> Vec<ArchiveRecord> {
    let mut found = Vec::new();
    for n in 1..upto {
        found.extend(archive.get(CELL, n).await.unwrap());
    }
    found
}

#[tokio::test]
async fn flipped_byte_damages_at_most_one_block_and_is_repairable() {
    let whole = MemoryDisk::default();
    let archive = open_report(&whole, ArchiveOptions::default()).await.0;
    // Two full blocks, then five small ones.
    archive.append((1..33).map(incompressible_record).collect()).await.unwrap();
    for n in 33..38 {
        archive.append(vec![incompressible_record(n)]).await.unwrap();
    }
    drop(archive);
    let all: Vec<ArchiveRecord> = (1..38).map(incompressible_record).collect();
    let whole = whole.crash(&Unsynced::Kept);
    let content = whole.content(&segment(0)).unwrap();
    let step = if cfg!(debug_assertions) { 13 } else { 1 };
    for offset in (0..content.len()).step_by(step) {
        let disk = MemoryDisk::default();
        copy(&content, &disk).await;
        disk.corrupt(&segment(0), offset as u64, &[0x40]);
        let (archive, report) = open_report(&disk, ArchiveOptions::default()).await;
        let found = readable_records(&archive, 38).await;
        assert!(found.len() >= 38 - 1 - 16, "byte {offset}: {} of 37", found.len());
        assert!(found.iter().all(|record| all.contains(record)), "byte {offset}");
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&found));
        // Damage may go unreported only if it loses no record: in one of the two header copies, or
        // in a sync marker.
        assert!(found.len() == 37 || !report.notices.is_empty(), "byte {offset}");
        archive.append(all[..20].to_vec()).await.unwrap();
        archive.append(all[20..].to_vec()).await.unwrap();
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&all), "byte {offset}");
        assert_eq!(archive.status().await.records, 37, "byte {offset}");
    }
}

async fn copy(content: &[u8], disk: &MemoryDisk) {
    let env = env(disk, 1);
    let open = platform::OpenFileOptions {
        create: platform::CreateMode::New,
        queue: platform::DiskQueue::Bulk,
    };
    let file = env.disk.open(&segment(0), open).await.unwrap();
    file.write_at(0, Bytes::copy_from_slice(content)).await.unwrap();
    file.sync().await.unwrap();
}

#[tokio::test]
async fn bit_rot_at_runtime_is_reported_and_repairable() {
    for complete in [false, true] {
        let disk = MemoryDisk::default();
        let options = if complete { SMALL } else { ArchiveOptions::default() };
        let archive = open_report(&disk, options).await.0;
        for batch in 0..8 {
            let from = batch * 4 + 1;
            archive.append((from..from + 4).map(incompressible_record).collect()).await.unwrap();
        }
        let all: Vec<ArchiveRecord> = (1..33).map(incompressible_record).collect();
        disk.corrupt(&segment(0), find_blob(&disk, &incompressible_record(3)), &[1]);
        match archive.get(CELL, 3).await.unwrap_err() {
            ArchiveError::Damaged { conversation: 3, damage, .. } => {
                assert_eq!(damage.file, segment(0));
                assert!(damage.offset < 100, "{damage}");
            }
            other => panic!("{other}"),
        }
        // The whole block is lost, and its first record is also the first of the range.
        match chain(&archive).await.unwrap_err() {
            ChainError::Missing { at, .. } => {
                assert_eq!(at, incompressible_record(1).seal_position())
            }
            other => panic!("{other}"),
        }
        let page = PageRequest { after: None, records_max: 100 };
        let found = archive.by_time(SearchScope::default(), page).await.unwrap();
        let lost: Vec<(u64, usize)> =
            found.damaged.iter().map(|lost| (lost.conversation, lost.preceding_records)).collect();
        assert_eq!(found.records.len(), 28);
        let oldest: Vec<u64> =
            (1..5).rev().map(|n| incompressible_record(n).conversation).collect();
        assert_eq!(lost, oldest.iter().map(|id| (*id, 28)).collect::<Vec<_>>());
        let copied = archive.in_seal_order(CELL, SealPosition::default(), u64::MAX).await.unwrap();
        assert_eq!((copied.records.len(), copied.damaged), (28, 4));
        assert_eq!(archive.status().await.damages, 1);
        archive.append(all.clone()).await.unwrap();
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&all));
        let status = archive.status().await;
        assert_eq!((status.records, status.index_resets), (32, 0));
        let archive = open(&disk.crash(&Unsynced::Lost)).await;
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&all));
    }
}

#[tokio::test]
async fn torn_tail_is_truncated_once_and_damage_before_a_marker_is_reported() {
    let disk = MemoryDisk::default();
    let archive = open_report(&disk, ArchiveOptions::default()).await.0;
    archive.append(vec![incompressible_record(1)]).await.unwrap();
    archive.append(vec![incompressible_record(2)]).await.unwrap();
    // The sync marker of the last batch was not itself synced.
    let disk = disk.crash(&Unsynced::Lost);
    let at = find_blob(&disk, &incompressible_record(2));
    disk.corrupt(&segment(0), at, &[1]);
    let (archive, report) = open_report(&disk, ArchiveOptions::default()).await;
    assert!(
        matches!(&report.notices[..], [ArchiveNotice::TornTailTruncated { file, offset }] if *file == segment(0) && *offset < at),
        "{report:?}"
    );
    assert_eq!(readable_records(&archive, 4).await, [incompressible_record(1)]);
    let disk = disk.crash(&Unsynced::Lost);
    let (archive, report) = open_report(&disk, ArchiveOptions::default()).await;
    assert_eq!(report.notices, []);
    archive.append(vec![incompressible_record(3)]).await.unwrap();
    let disk = disk.crash(&Unsynced::Kept);
    let content = disk.content(&segment(1)).unwrap();
    disk.corrupt(&segment(1), content.len() as u64 - 40, &[1]);
    let (archive, report) = open_report(&disk, ArchiveOptions::default()).await;
    assert!(
        matches!(&report.notices[..], [ArchiveNotice::Damaged(damage)] if damage.file == segment(1)),
        "{report:?}"
    );
    assert_eq!(readable_records(&archive, 4).await, [incompressible_record(1)]);
}

#[tokio::test]
async fn scrub_finds_bit_rot_in_every_file_within_one_pass() {
    let disk = MemoryDisk::default();
    let archive = open(&disk).await;
    for n in 1..33 {
        archive.append(vec![incompressible_record(n)]).await.unwrap();
    }
    let round = scrub_pass(&archive).await;
    assert_eq!((round.records, round.damages), (32, 0));
    disk.corrupt(&segment(0), find_blob(&disk, &incompressible_record(2)), &[1]);
    let last = archive.status().await.files - 1;
    disk.corrupt(&segment(last), 100, &[1]);
    let round = scrub_pass(&archive).await;
    assert_eq!((round.records, round.damages), (30, 2));
    // Damage that was already reported is not reported again.
    assert_eq!(scrub_pass(&archive).await.damages, 0);
}

async fn scrub_pass(archive: &Archive) -> ScrubReport {
    let mut sum = ScrubReport::default();
    for _ in 0..1_000 {
        let step = archive.scrub_step(1).await.unwrap();
        sum.records += step.records;
        sum.damages += step.damages;
        if step.pass_finished {
            return sum;
        }
    }
    panic!("the scrub pass did not finish");
}

/// Opens indexes that fail according to a shared `FaultPlan`.
#[derive(Clone, Default)]
struct FaultyIndexOpener {
    plan: Arc<Mutex<FaultPlan>>,
}

#[derive(Default)]
struct FaultPlan {
    /// Number of calls that succeed before one fails.
    calls: Option<u64>,
    panics: bool,
    /// If set, calls block until this lock is released.
    hangs: Option<Arc<Mutex<()>>>,
    /// If true, calls run on a separate thread, like those of a real index.
    threaded: bool,
    /// The next write silently drops the last key with this prefix.
    drop_key_prefix: Option<Vec<u8>>,
    set_aside: u64,
}

struct FaultyIndex {
    inner: Box<dyn Index>,
    plan: Arc<Mutex<FaultPlan>>,
}

impl FaultyIndex {
    fn inject_fault(&self) -> Result<(), IndexError> {
        let hangs = self.plan.lock().hangs.clone();
        if let Some(hangs) = hangs {
            drop(hangs.lock());
        }
        let mut plan = self.plan.lock();
        match plan.calls {
            Some(0) => {
                plan.calls = None;
                assert!(!plan.panics, "injected index panic");
                Err(IndexError::Failed("injected fault".to_owned()))
            }
            Some(calls) => {
                plan.calls = Some(calls - 1);
                Ok(())
            }
            None => Ok(()),
        }
    }
}

impl IndexFactory for FaultyIndexOpener {
    fn open(&self, dir: &Path) -> Result<Box<dyn Index>, IndexError> {
        Ok(Box::new(FaultyIndex { inner: MemoryIndexes.open(dir)?, plan: self.plan.clone() }))
    }

    fn set_aside(&self, _: &Path) -> Result<(), IndexError> {
        self.plan.lock().set_aside += 1;
        Ok(())
    }

    fn compute(&self) -> std::io::Result<Compute> {
        if self.plan.lock().threaded { Compute::threads(1) } else { Ok(Compute::inline()) }
    }
}

impl Index for FaultyIndex {
    fn last_within(&self, low: &[u8], high: &[u8]) -> Result<Option<IndexEntry>, IndexError> {
        self.inject_fault()?;
        self.inner.last_within(low, high)
    }

    fn scan_prefix(
        &self,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), IndexError> {
        self.inject_fault()?;
        self.inner.scan_prefix(prefix, visit)
    }

    fn write(&mut self, mut changes: Vec<IndexChange>) -> Result<(), IndexError> {
        self.inject_fault()?;
        let mut plan = self.plan.lock();
        if let Some(prefix) = &plan.drop_key_prefix {
            let last = changes.iter().rposition(|(key, _)| key.starts_with(prefix));
            if let Some(last) = last {
                changes.remove(last);
                plan.drop_key_prefix = None;
            }
        }
        self.inner.write(changes)
    }

    fn flush(&mut self) -> Result<(), IndexError> {
        self.inject_fault()?;
        self.inner.flush()
    }

    fn check(&self) -> Result<(), IndexError> {
        self.inject_fault()
    }

    fn bytes(&self) -> u64 {
        0
    }
}

#[tokio::test]
async fn index_error_or_panic_at_any_call_triggers_rebuild_without_wrong_results() {
    for (calls, panics) in (0..25).flat_map(|calls| [(calls, false), (calls, true)]) {
        let disk = MemoryDisk::default();
        let faulty = FaultyIndexOpener::default();
        let opened = Archive::open(&env(&disk, 1), dir(), Arc::new(faulty.clone()), SMALL).await;
        let archive = opened.unwrap().0;
        *faulty.plan.lock() = FaultPlan { calls: Some(calls), panics, ..FaultPlan::default() };
        let all = records(1..25);
        for batch in all.chunks(4) {
            archive.append(batch.to_vec()).await.unwrap();
            assert_eq!(
                archive.get(CELL, batch[0].conversation).await.unwrap().as_ref(),
                Some(&batch[0])
            );
        }
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&all), "after {calls} calls");
        assert_eq!(readable_records(&archive, 25).await, all, "after {calls} calls");
        assert_eq!(faulty.plan.lock().set_aside, 1, "after {calls} calls");
        assert_eq!(archive.status().await.index_resets, 1);
    }
}

#[tokio::test]
async fn lost_index_page_is_detected_by_the_lookup_that_needs_it() {
    for table in 1..=5 {
        let disk = MemoryDisk::default();
        let faulty = FaultyIndexOpener::default();
        let opened = Archive::open(&env(&disk, 1), dir(), Arc::new(faulty.clone()), SMALL).await;
        let archive = opened.unwrap().0;
        faulty.plan.lock().drop_key_prefix = Some(vec![table]);
        for n in 1..33 {
            archive.append(vec![incompressible_record(n)]).await.unwrap();
        }
        let page = PageRequest { after: None, records_max: 100 };
        let all: Vec<ArchiveRecord> = (1..33).map(incompressible_record).collect();
        assert_eq!(readable_records(&archive, 33).await, all);
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&all));
        let found = archive.by_time(SearchScope::default(), page).await.unwrap();
        assert_eq!(found.records.len(), 32);
        let found =
            archive.by_customer(b"web/customer-1", SearchScope::default(), page).await.unwrap();
        assert_eq!(found.records.len(), 7);
        let found = archive.by_agent("agent-1", SearchScope::default(), page).await.unwrap();
        assert_eq!(found.records.len(), 11);
        assert_eq!(faulty.plan.lock().set_aside, 1, "table {table}");
    }
}

#[tokio::test]
async fn loss_of_the_last_of_several_index_pages_is_detected() {
    for table in 1..=5 {
        let disk = MemoryDisk::default();
        let faulty = FaultyIndexOpener::default();
        let options = ArchiveOptions::default();
        let env = env(&disk, 1);
        let opened = Archive::open(&env, dir(), Arc::new(faulty.clone()), options).await;
        let archive = opened.unwrap().0;
        // Enough records for more than one page in every table. The ID table has the shortest
        // entries, 307 per page.
        let all = records(1..400);
        archive.append(all.clone()).await.unwrap();
        faulty.plan.lock().drop_key_prefix = Some(vec![table]);
        // Discarding an empty range forces the active file to be finished and indexed.
        let nothing = SealPosition::last_of(u64::MAX);
        archive.discard(CELL, nothing, nothing).await.unwrap();
        assert_eq!(faulty.plan.lock().drop_key_prefix, None);
        assert_eq!(archive.get(CELL, 399).await.unwrap(), Some(record(399)));
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&all));
        let page = PageRequest { after: None, records_max: 1 };
        let newest = archive.by_time(SearchScope::default(), page).await.unwrap();
        assert_eq!(newest.records, [record(399)]);
        for n in 0..5 {
            let customer = format!("web/customer-{n}");
            let found = archive
                .by_customer(customer.as_bytes(), SearchScope::default(), page)
                .await
                .unwrap();
            assert_eq!(found.records, [record(395 + n)]);
        }
        for (n, last) in [(0, 399), (1, 397), (2, 398)] {
            let agent = format!("agent-{n}");
            let found = archive.by_agent(&agent, SearchScope::default(), page).await.unwrap();
            assert_eq!(found.records, [record(last)]);
        }
        assert_eq!(faulty.plan.lock().set_aside, 1, "table {table}");
    }
}

#[tokio::test]
async fn scrub_verifies_the_index_against_the_segments() {
    let disk = MemoryDisk::default();
    let faulty = FaultyIndexOpener::default();
    let opened = Archive::open(&env(&disk, 1), dir(), Arc::new(faulty.clone()), SMALL).await;
    let archive = opened.unwrap().0;
    // Drop the page of the seal-order table.
    faulty.plan.lock().drop_key_prefix = Some(vec![2]);
    for n in 1..33 {
        archive.append(vec![incompressible_record(n)]).await.unwrap();
    }
    assert_eq!(faulty.plan.lock().set_aside, 0);
    scrub_pass(&archive).await;
    assert_eq!(archive.status().await.index_resets, 1);
    assert_eq!(scrub_pass(&archive).await.records, 32);
}

#[tokio::test]
async fn power_loss_at_any_operation_keeps_acknowledged_records() {
    for (operations, seed) in (0..40).flat_map(|at| (0..6).map(move |seed| (at, seed))) {
        let disk = MemoryDisk::default();
        let archive = open(&disk).await;
        archive.append(records(1..5)).await.unwrap();
        disk.faults(|faults| faults.power_lost_after = Some(operations));
        let mut acknowledged = records(1..5);
        for n in (5..30).step_by(3) {
            match archive.append(records(n..n + 3)).await {
                Ok(()) => acknowledged.extend(records(n..n + 3)),
                Err(_) => break,
            }
        }
        let disk = disk.crash(&Unsynced::Torn(Random::from_seed(seed)));
        let archive = open(&disk).await;
        let found = readable_records(&archive, 33).await;
        assert!(found.starts_with(&acknowledged), "{operations} operations, seed {seed}");
        assert!(found.len() <= acknowledged.len() + 3);
        archive.append(records(1..33)).await.unwrap();
        assert_eq!(chain(&archive).await.unwrap(), expected_digest(&records(1..33)));
    }
}

#[tokio::test]
#[allow(clippy::await_holding_lock, reason = "holding the lock simulates the hang")]
async fn hung_index_is_abandoned_and_replaced() {
    let disk = MemoryDisk::default();
    let faulty = FaultyIndexOpener::default();
    faulty.plan.lock().threaded = true;
    let opened = Archive::open(&env(&disk, 1), dir(), Arc::new(faulty.clone()), SMALL).await;
    let archive = opened.unwrap().0;
    for n in 1..10 {
        archive.append(vec![incompressible_record(n)]).await.unwrap();
    }
    let hang = Arc::new(Mutex::new(()));
    let held = hang.lock();
    faulty.plan.lock().hangs = Some(hang.clone());
    // No other task can make progress, so the paused clock advances to the timeout.
    tokio::time::pause();
    let asked = archive.get(CELL, 1).await;
    assert!(matches!(asked, Err(ArchiveError::Rebuilding { .. })), "{asked:?}");
    tokio::time::resume();
    faulty.plan.lock().hangs = None;
    let mut asked = archive.get(CELL, 1).await;
    while let Err(ArchiveError::Rebuilding { .. }) = asked {
        asked = archive.get(CELL, 1).await;
    }
    assert_eq!(asked, Ok(Some(incompressible_record(1))));
    assert_eq!(archive.status().await.index_resets, 1);
    drop(held);
}

#[tokio::test]
async fn file_truncated_at_runtime_does_not_stall_scrub_or_rebuild() {
    // Cut off only the last marker, then part of the last block, then everything but the header.
    for (cut, left) in [(24, 16), (40, 12), (1 << 20, 12)] {
        let disk = MemoryDisk::default();
        let faulty = FaultyIndexOpener::default();
        let env = env(&disk, 1);
        let opened = Archive::open(&env, dir(), Arc::new(faulty.clone()), SMALL).await;
        let archive = opened.unwrap().0;
        for n in (1..17).step_by(4) {
            let batch = (n..n + 4).map(incompressible_record).collect();
            archive.append(batch).await.unwrap();
        }
        let last = archive.status().await.files - 1;
        let path = segment(last);
        let file = env.disk.open(&path, crate::archive::core::BULK).await.unwrap();
        let bytes = file.len().await.unwrap();
        file.truncate(bytes.saturating_sub(cut).max(64)).await.unwrap();
        scrub_pass(&archive).await;
        // Discarding an empty range forces the active file to be finished and indexed.
        let nothing = SealPosition::last_of(u64::MAX);
        archive.discard(CELL, nothing, nothing).await.unwrap();
        faulty.plan.lock().calls = Some(0);
        drop(archive.get(CELL, 1).await);
        let found = readable_records(&archive, 17).await.len();
        match cut {
            24 => assert_eq!((found, archive.status().await.damages), (left, 0)),
            _ => assert!(
                found == left && archive.status().await.damages > 0,
                "{found} records found after truncating {cut} bytes"
            ),
        }
    }
}
