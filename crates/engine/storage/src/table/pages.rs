//! The file below a table. It adds a checksum to every page, because redb verifies none when it
//! reads, and a damaged index page would make a row look absent.
//!
//! The file is a sequence of 4 KiB blocks. Every 1,025th block holds the CRC-32C of each of the
//! 1,024 pages after it. redb never overwrites a page that a commit refers to, and syncs before it
//! commits, so a crash can only separate unused pages from their checksums.
//!
//! The exception is redb's header, which is overwritten in place. It shares one sector with its
//! checksum, so that the two change atomically.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use platform::BlockingFile;
use redb::{BackendError, StorageBackend};

const PAGE_BYTES: u64 = 4_096;
const CHECKSUM_BYTES: u64 = 4;
const PAGES_PER_GROUP: u64 = PAGE_BYTES / CHECKSUM_BYTES;
/// The space for redb's header: one sector without the checksum.
const HEADER_BYTES: usize = 508;
/// Number of pages written between intermediate syncs, so that one large final sync does not delay
/// the write-ahead log's syncs.
const SYNC_EVERY_PAGES: u64 = 4_096;
/// How often a read is tried. After a failure, redb must be opened again.
const READ_ATTEMPTS: u32 = 3;

tokio::task_local! {
    /// Set while the thread reads a table and must not block.
    static IS_CACHE_ONLY: ();
}

/// Runs a read of a table, and [abandons](records::abandon_read) it at the first page that is not in
/// redb's cache.
///
/// redb has no such read of its own, and closes the database after any error from its file. Unwinding
/// is safe, because a reader holds no exclusive lock and has changed nothing when it asks for a page.
pub(super) fn cache_only<T>(read: impl FnOnce() -> T) -> T {
    IS_CACHE_ONLY.sync_scope((), read)
}

/// What a table's owner shares with the file.
#[derive(Default)]
pub(super) struct FileHealth {
    /// Set after a failure, or by the owner. The file then refuses every operation.
    pub(super) is_closed: AtomicBool,
    /// The offset of a page that does not match its checksum.
    pub(super) damaged_at: OnceLock<u64>,
}

/// The writes to a file that must not change. redb writes even to open a database.
struct Scratch {
    pages: BTreeMap<u64, Vec<u8>>,
    len: Option<u64>,
}

pub(super) struct PageFile {
    file: Arc<dyn BlockingFile>,
    health: Arc<FileHealth>,
    scratch: Option<Mutex<Scratch>>,
    unsynced_pages: AtomicU64,
}

/// Returns the offsets in the file of a page and of its checksum.
fn locate(page: u64) -> (u64, u64) {
    let group_start = page / PAGES_PER_GROUP * (PAGES_PER_GROUP + 1) * PAGE_BYTES;
    let position = page % PAGES_PER_GROUP;
    (group_start + (position + 1) * PAGE_BYTES, group_start + position * CHECKSUM_BYTES)
}

/// Includes the page number, so that a page in the wrong place is detected.
fn checksum(page: u64, content: &[u8]) -> [u8; CHECKSUM_BYTES as usize] {
    crc32c::crc32c_append(page as u32, content).to_le_bytes()
}

impl PageFile {
    pub(super) fn new(
        file: Arc<dyn BlockingFile>,
        health: Arc<FileHealth>,
        is_read_only: bool,
    ) -> Self {
        let scratch =
            is_read_only.then(|| Mutex::new(Scratch { pages: BTreeMap::new(), len: None }));
        Self { file, health, scratch, unsynced_pages: AtomicU64::new(0) }
    }

    fn run<T>(&self, operation: impl FnOnce() -> io::Result<T>) -> Result<T, BackendError> {
        let check_open = || {
            if self.health.is_closed.load(Relaxed) {
                Err(io::Error::other("the table is closed after a failure"))
            } else {
                Ok(())
            }
        };
        check_open()?;
        let result = operation().inspect_err(|_| self.health.is_closed.store(true, Relaxed))?;
        // During a slow read, the table may have been opened again and have reused the page.
        check_open()?;
        Ok(result)
    }

    fn read_page(&self, page: u64, content: &mut [u8]) -> io::Result<()> {
        if let Some(scratch) = &self.scratch
            && let Some(written) = scratch.lock().pages.get(&page)
        {
            content.copy_from_slice(written);
            return Ok(());
        }
        let mut result = Ok(false);
        for _ in 0..READ_ATTEMPTS {
            result = self.read_and_verify(page, content);
            if let Ok(true) = result {
                return Ok(());
            }
        }
        result?;
        self.health.damaged_at.get_or_init(|| locate(page).0);
        Err(io::Error::new(io::ErrorKind::InvalidData, "a page does not match its checksum"))
    }

    /// Returns false if the page is truncated or does not match its checksum.
    fn read_and_verify(&self, page: u64, content: &mut [u8]) -> io::Result<bool> {
        let (offset, checksum_offset) = locate(page);
        let checksum_offset =
            if page == 0 { offset + HEADER_BYTES as u64 } else { checksum_offset };
        let mut stored = [0; CHECKSUM_BYTES as usize];
        Ok(self.file.read_at(offset, content)? == content.len()
            && self.file.read_at(checksum_offset, &mut stored)? == stored.len()
            && stored == checksum(page, content))
    }

    fn write_page(&self, page: u64, content: &[u8]) -> io::Result<()> {
        if let Some(scratch) = &self.scratch {
            scratch.lock().pages.insert(page, content.to_vec());
            return Ok(());
        }
        let (offset, checksum_offset) = locate(page);
        let checksum = checksum(page, content);
        if page == 0 {
            return self.file.write_at(offset, &[content, &checksum].concat());
        }
        self.file.write_at(offset, content)?;
        self.file.write_at(checksum_offset, &checksum)?;
        if self.unsynced_pages.fetch_add(1, Relaxed) >= SYNC_EVERY_PAGES {
            self.sync()?;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.unsynced_pages.store(0, Relaxed);
        if self.scratch.is_some() { Ok(()) } else { self.file.sync() }
    }
}

/// Returns the first page of a range that must consist of whole pages other than the header.
fn first_page(offset: u64, len: usize) -> io::Result<u64> {
    if offset > 0 && offset.is_multiple_of(PAGE_BYTES) && len.is_multiple_of(PAGE_BYTES as usize) {
        Ok(offset / PAGE_BYTES)
    } else {
        Err(io::Error::other(format!("{len} bytes at {offset} are not whole pages")))
    }
}

impl StorageBackend for PageFile {
    fn len(&self) -> Result<u64, BackendError> {
        if let Some(len) = self.scratch.as_ref().and_then(|scratch| scratch.lock().len) {
            return Ok(len);
        }
        let blocks = self.run(|| self.file.len())? / PAGE_BYTES;
        Ok((blocks - blocks.div_ceil(PAGES_PER_GROUP + 1)) * PAGE_BYTES)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        if IS_CACHE_ONLY.try_get().is_ok() {
            records::abandon_read();
        }

        self.run(|| {
            if offset == 0 && out.len() <= HEADER_BYTES {
                let mut header = [0; HEADER_BYTES];
                self.read_page(0, &mut header)?;
                out.copy_from_slice(&header[..out.len()]);
                return Ok(());
            }
            let numbers = first_page(offset, out.len())?..;
            let mut pages = numbers.zip(out.chunks_mut(PAGE_BYTES as usize));
            pages.try_for_each(|(page, content)| self.read_page(page, content))
        })
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        if let Some(scratch) = &self.scratch {
            scratch.lock().len = Some(len);
            return Ok(());
        }
        let pages = len.div_ceil(PAGE_BYTES);
        self.run(|| self.file.set_len((pages + pages.div_ceil(PAGES_PER_GROUP)) * PAGE_BYTES))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.run(|| self.sync())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.run(|| {
            if offset == 0 && data.len() <= HEADER_BYTES {
                let mut header = [0; HEADER_BYTES];
                header[..data.len()].copy_from_slice(data);
                return self.write_page(0, &header);
            }
            let numbers = first_page(offset, data.len())?..;
            let mut pages = numbers.zip(data.chunks(PAGE_BYTES as usize));
            pages.try_for_each(|(page, content)| self.write_page(page, content))
        })
    }
}

impl std::fmt::Debug for PageFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PageFile")
    }
}
