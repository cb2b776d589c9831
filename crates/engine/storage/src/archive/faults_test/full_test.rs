//! Tests of the archive on a full disk, using an index that fails if it is written while the disk
//! is full.

use std::io;

use platform::Compute;
use platform::disk::index::{Index, IndexChange, IndexEntry, IndexError, IndexFactory};
use platform::memory::{MemoryDisk, MemoryIndexes};

use crate::archive::archive_test::{CELL, SMALL, chain, dir, env, expected_digest, records};
use crate::archive::*;

const CAPACITY_BYTES: u64 = 16 << 10;
/// The free space that the test index requires, in bytes.
const REQUIRED_FREE_BYTES: u64 = 2 << 10;

/// Opens in-memory indexes that fail on a full disk, as sled does.
struct SpaceLimitedOpener(MemoryDisk);

struct SpaceLimitedIndex {
    inner: Box<dyn Index>,
    disk: MemoryDisk,
}

fn check(disk: &MemoryDisk) -> Result<(), IndexError> {
    let used: u64 = disk.sizes().iter().map(|(_, bytes)| bytes).sum();
    if used + REQUIRED_FREE_BYTES / 2 > CAPACITY_BYTES {
        Err(IndexError::Failed("the disk is full".to_owned()))
    } else {
        Ok(())
    }
}

impl IndexFactory for SpaceLimitedOpener {
    fn open(&self, dir: &Path) -> Result<Box<dyn Index>, IndexError> {
        check(&self.0)?;
        Ok(Box::new(SpaceLimitedIndex { inner: MemoryIndexes.open(dir)?, disk: self.0.clone() }))
    }

    fn set_aside(&self, _: &Path) -> Result<(), IndexError> {
        Ok(())
    }

    fn min_free_bytes(&self) -> u64 {
        REQUIRED_FREE_BYTES
    }

    fn compute(&self) -> io::Result<Compute> {
        Ok(Compute::inline())
    }
}

impl Index for SpaceLimitedIndex {
    fn last_within(&self, low: &[u8], high: &[u8]) -> Result<Option<IndexEntry>, IndexError> {
        self.inner.last_within(low, high)
    }

    fn scan_prefix(
        &self,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), IndexError> {
        self.inner.scan_prefix(prefix, visit)
    }

    fn write(&mut self, changes: Vec<IndexChange>) -> Result<(), IndexError> {
        check(&self.disk)?;
        self.inner.write(changes)
    }

    fn flush(&mut self) -> Result<(), IndexError> {
        self.inner.flush()
    }

    fn check(&self) -> Result<(), IndexError> {
        self.inner.check()
    }

    fn bytes(&self) -> u64 {
        0
    }
}

async fn open(disk: &MemoryDisk, archive_max_bytes: u64) -> Archive {
    let options = ArchiveOptions { archive_max_bytes, ..SMALL };
    let opener = Arc::new(SpaceLimitedOpener(disk.clone()));
    let opened = Archive::open(&env(disk, 1), dir(), opener, options).await;
    opened.unwrap().0
}

/// Appends records until the disk is full and returns how many were stored.
async fn fill(archive: &Archive) -> u64 {
    for n in (1..).step_by(2) {
        match archive.append(records(n..n + 2)).await {
            Ok(()) => {}
            Err(ArchiveError::NoSpace { .. }) => return n - 1,
            Err(other) => panic!("{other}"),
        }
    }
    0
}

/// Returns a retention policy that protects only the four newest records from being deleted for
/// lack of space.
fn retention(count: u64) -> Vec<CellRetention> {
    vec![CellRetention {
        cell: CELL,
        expired_upto: 0,
        protected_after: 10 * (count - 4),
        range_ends: Vec::new(),
        replicated_after: None,
    }]
}

#[tokio::test(start_paused = true)]
async fn full_disk_does_not_break_the_index_and_pruning_frees_space() {
    let disk = MemoryDisk::default();
    disk.faults(|faults| faults.capacity_bytes = Some(CAPACITY_BYTES));
    let archive = open(&disk, CAPACITY_BYTES / 2).await;
    let count = fill(&archive).await;
    assert!(count > 20, "{count}");
    let all = expected_digest(&records(1..count + 1));
    assert_eq!(chain(&archive).await.unwrap(), all, "all records should be found");
    assert_eq!(archive.status().await.index_resets, 0);
    let pruned = archive.prune(retention(count)).await.unwrap();
    assert!(pruned.files > 0);
    assert!(archive.evicted_upto(CELL) > 0);
    let next = records(count + 1..count + 3);
    archive.append(next.clone()).await.unwrap();
    let found = archive.get(CELL, count + 1).await.unwrap();
    assert_eq!(found.as_ref(), Some(&next[0]));
    assert_eq!(archive.status().await.index_resets, 0);
}

#[tokio::test(start_paused = true)]
async fn files_are_pruned_when_the_disk_is_too_full_for_an_index() {
    let disk = MemoryDisk::default();
    disk.faults(|faults| faults.capacity_bytes = Some(CAPACITY_BYTES));
    let archive = open(&disk, u64::MAX).await;
    let count = fill(&archive).await;
    archive.close().await;
    // The index was in memory, so it must be rebuilt, but the disk has no space for that.
    let archive = open(&disk, CAPACITY_BYTES / 2).await;
    assert_ne!(archive.status().await.index, IndexState::Ready);
    let pruned = archive.prune(retention(count)).await.unwrap();
    assert!(pruned.files > 0);
    let dropped = archive.evicted_upto(CELL);
    let mut whole = archive.core.index_ready.subscribe();
    whole.wait_for(|whole| *whole).await.unwrap();
    let rest = records(dropped / 10 + 1..count + 1);
    assert_eq!(chain(&archive).await.unwrap(), expected_digest(&rest));
}
