//! Log segment files: naming, headers and preallocation.
//!
//! Invariant: a segment has its final name only once it is fully zero-filled and durable, so writes
//! to it never allocate disk space. `writer` produces the content.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use platform::{CreateMode, Disk, DiskFile, DiskQueue, OpenFileOptions};

use super::frame::LOG_FORMAT;
use crate::frame::{FILE_HEADER_BYTES, FileHeader};

/// Size of the file header that precedes the first frame, in bytes.
pub const SEGMENT_HEADER_BYTES: usize = FILE_HEADER_BYTES;
/// Number of zero bytes per write. It also bounds how long other bulk I/O has to wait.
const FILL_BYTES: usize = 1 << 20;
/// Number of zero bytes written between syncs, so that one large sync does not delay the log's
/// commits.
const FILL_SYNC_BYTES: u64 = 8 << 20;

/// An open log segment file.
pub struct LogSegment {
    /// The segment number. Numbers are consecutive.
    pub number: u32,
    /// The seed for the checksums of this segment's frames.
    pub salt: u32,
    pub path: PathBuf,
    /// The length of the file in bytes when it was opened.
    pub bytes: u64,
    /// The preallocated size recorded in the file header, in bytes.
    pub preallocated_bytes: u64,
    /// The file handle used to write and sync batches of log records.
    pub file: Arc<dyn DiskFile>,
    /// A separate file handle for reads, which keeps them off the path that writes and syncs
    /// batches.
    pub reader: Arc<dyn DiskFile>,
}

impl LogSegment {
    /// Extends the file of an empty segment to `bytes` bytes. `LogSegment::bytes` is not updated,
    /// so later batches that exceed it are written to the next segment.
    pub async fn extend(&self, bytes: u64) -> io::Result<()> {
        let filled = write_zeros(&*self.reader, self.bytes, bytes).await;
        if filled.is_err() {
            // tidy: allow(dropped-error) this only frees space, and extra zeros are harmless
            drop(self.reader.truncate(self.bytes).await);
        }
        filled
    }
}

/// Returns the path of segment `number` in `dir`.
pub fn segment_path(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{number:010}.wal"))
}

/// Parses the segment number from a file name.
pub fn parse_segment_number(name: &str) -> Option<u32> {
    name.strip_suffix(".wal")?.parse().ok()
}

/// Returns true if `name` is the temporary file of an incomplete preallocation.
pub fn is_unfinished(name: &str) -> bool {
    name.ends_with(".wal.new")
}

/// Creates a zero-filled segment of `bytes` bytes and opens it.
pub async fn preallocate(
    disk: &dyn Disk,
    dir: &Path,
    number: u32,
    salt: u32,
    bytes: u64,
) -> io::Result<LogSegment> {
    let path = segment_path(dir, number);
    let temp_path = path.with_extension("wal.new");
    let filled = fill(disk, &temp_path, number, salt, bytes).await;
    if filled.is_err() {
        // tidy: allow(dropped-error) the next startup removes the file
        drop(disk.remove(&temp_path).await);
    }
    filled?;
    disk.rename(&temp_path, &path).await?;
    disk.sync_dir(dir).await?;
    open(disk, path, number, salt, bytes).await
}

async fn fill(disk: &dyn Disk, path: &Path, number: u32, salt: u32, bytes: u64) -> io::Result<()> {
    let file = disk
        .open(path, OpenFileOptions { create: CreateMode::IfMissing, queue: DiskQueue::Bulk })
        .await?;
    file.truncate(0).await?;
    file.write_at(0, LOG_FORMAT.preallocated_file_header(salt, u64::from(number), bytes)).await?;
    write_zeros(&*file, SEGMENT_HEADER_BYTES as u64, bytes).await
}

/// Durably writes zeros from offset `at` to `end`.
async fn write_zeros(file: &dyn DiskFile, mut at: u64, end: u64) -> io::Result<()> {
    let zeros = Bytes::from(vec![0; FILL_BYTES]);
    while at < end {
        let part = (end - at).min(FILL_BYTES as u64);
        file.write_at(at, zeros.slice(..part as usize)).await?;
        let before = at / FILL_SYNC_BYTES;
        at += part;
        if at / FILL_SYNC_BYTES > before {
            file.sync().await?;
        }
    }
    file.sync().await
}

/// Opens the file handles of a segment, given its number, salt and preallocated size. The file is
/// not read, so the log can roll to a new segment even when disk reads fail.
pub async fn open(
    disk: &dyn Disk,
    path: PathBuf,
    number: u32,
    salt: u32,
    preallocated_bytes: u64,
) -> io::Result<LogSegment> {
    let file = disk
        .open(&path, OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Commit })
        .await?;
    let reader = disk
        .open(&path, OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk })
        .await?;
    let bytes = reader.len().await?;
    Ok(LogSegment { number, salt, path, bytes, preallocated_bytes, file, reader })
}

/// Parses and validates the header of segment `number`.
pub fn read_header(content: &Bytes, number: u32) -> FileHeader {
    LOG_FORMAT.read_file_header(content, u64::from(number))
}
