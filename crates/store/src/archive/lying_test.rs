//! Tests with a disk that silently corrupts writes or fails to read a range of bytes.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use runtime::memory::{self, MemoryDisk, MemoryIndexes};
use runtime::{Commit, Disk, DiskFile, DiskLock, Env, Open};

use super::archive_test::{CELL, SMALL, chain, dir, folded, records, segment};
use super::*;

struct LyingDisk {
    inner: MemoryDisk,
    lies: Arc<AtomicBool>,
    bad: Bad,
}

/// The byte range of the first segment that fails to read.
type Bad = Arc<Mutex<Range<u64>>>;

struct LyingFile {
    inner: Arc<dyn DiskFile>,
    lies: Arc<AtomicBool>,
    bad: Bad,
}

#[async_trait]
impl Disk for LyingDisk {
    async fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.create_dir_all(dir).await
    }

    async fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(LyingFile {
            inner: self.inner.open(path, open).await?,
            lies: self.lies.clone(),
            bad: match path == segment(0) {
                true => self.bad.clone(),
                false => Bad::default(),
            },
        }))
    }

    async fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to).await
    }

    async fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path).await
    }

    async fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir).await
    }

    async fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list_dirs(dir).await
    }

    async fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.inner.sync_dir(dir).await
    }

    async fn free_space(&self, dir: &Path) -> io::Result<u64> {
        self.inner.free_space(dir).await
    }

    async fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        self.inner.lock(path).await
    }
}

#[async_trait]
impl DiskFile for LyingFile {
    async fn write_at(&self, offset: u64, bytes: Bytes) -> io::Result<()> {
        self.inner.write_at(offset, bytes).await
    }

    async fn commit(&self, mut commit: Commit) -> io::Result<()> {
        if self.lies.swap(false, Ordering::Relaxed) {
            let mut bytes = commit.bytes.to_vec();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            commit.bytes = bytes.into();
        }
        self.inner.commit(commit).await
    }

    async fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let bad = self.bad.lock().clone();
        if offset < bad.end && bad.start < offset + len as u64 {
            return Err(io::Error::other("input/output error (injected)"));
        }
        self.inner.read_at(offset, len).await
    }

    async fn truncate(&self, len: u64) -> io::Result<()> {
        self.inner.truncate(len).await
    }

    async fn sync(&self) -> io::Result<()> {
        self.inner.sync().await
    }

    async fn len(&self) -> io::Result<u64> {
        self.inner.len().await
    }
}

#[tokio::test]
async fn append_fails_if_read_back_differs() {
    let disk = MemoryDisk::default();
    let lies = Arc::new(AtomicBool::new(false));
    let lying = LyingDisk {
        inner: disk.clone(),
        lies: lies.clone(),
        bad: Bad::default(),
    };
    let env = Env {
        disk: Arc::new(lying),
        ..memory::env(1)
    };
    let opened = Archive::open(&env, dir(), Arc::new(MemoryIndexes), SMALL).await;
    let archive = opened.unwrap().0;
    archive.append(records(1..3)).await.unwrap();
    lies.store(true, Ordering::Relaxed);
    let refused = archive.append(records(3..6)).await.unwrap_err();
    assert!(matches!(refused, ArchiveError::Io { .. }), "{refused}");
    assert!(!lies.load(Ordering::Relaxed));
    assert_eq!(archive.get(CELL, 3).await.unwrap(), None);
    let status = archive.status().await;
    let damage = status.last_damage.unwrap();
    assert_eq!((status.damages, damage.file), (1, segment(0)));
    archive.append(records(3..6)).await.unwrap();
    assert_eq!(chain(&archive).await.unwrap(), folded(&records(1..6)));
}

#[tokio::test(start_paused = true)]
async fn persistently_unreadable_data_is_reported_as_damaged_and_repairable() {
    let bad = Bad::default();
    let env = Env {
        disk: Arc::new(LyingDisk {
            inner: MemoryDisk::default(),
            lies: Arc::default(),
            bad: bad.clone(),
        }),
        ..memory::env(1)
    };
    let options = ArchiveOptions::default();
    let open = async || Archive::open(&env, dir(), Arc::new(MemoryIndexes), options).await;
    let archive = open().await.unwrap().0;
    let all = records(1..40);
    for record in &all {
        archive.append(vec![record.clone()]).await.unwrap();
    }
    // Fail a byte inside the first block, after its frame header.
    *bad.lock() = 100..101;
    let found = archive.get(CELL, 1).await;
    assert!(matches!(found, Err(ArchiveError::Damaged { .. })));
    let second = archive.get(CELL, 2).await.unwrap();
    assert_eq!(second.as_ref(), Some(&all[1]), "the next record should be intact");
    let missing = chain(&archive).await.unwrap_err();
    assert!(matches!(missing, ChainError::Missing { at, .. } if at == all[0].sealing()));
    archive.append(all.clone()).await.unwrap();
    archive.append(all.clone()).await.unwrap();
    assert_eq!(chain(&archive).await.unwrap(), folded(&all));
    archive.close().await;
    // Fail a byte in the segment header.
    *bad.lock() = 0..1;
    let (archive, report) = open().await.unwrap();
    let said = |notice: &ArchiveNotice| matches!(notice, ArchiveNotice::Damaged(_));
    assert!(report.notices.iter().any(said), "{report:?}");
    *bad.lock() = 0..0;
    archive.append(all.clone()).await.unwrap();
    assert_eq!(chain(&archive).await.unwrap(), folded(&all));
}
