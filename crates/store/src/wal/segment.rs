//! Log segment files: naming, headers and preallocation.
//!
//! Invariant: a segment has its final name only once it is fully zero-filled and durable, so writes
//! to it never allocate disk space. `writer` produces the content.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use runtime::{Create, Disk, DiskFile, DiskLane, Open};

use super::frame::LOG;
use crate::frame::{FILE_HEAD_BYTES, FileHead};

/// Size of the file header that precedes the first frame, in bytes.
pub const SEGMENT_HEAD_BYTES: usize = FILE_HEAD_BYTES;
/// Number of zero bytes per write. It also bounds how long other bulk I/O has to wait.
const FILL_BYTES: usize = 1 << 20;
/// Number of zero bytes written between syncs, so that one large sync does not delay the log's
/// commits.
const FILL_SYNC_BYTES: u64 = 8 << 20;

/// An open log segment file.
pub struct Segment {
    /// The segment number. Numbers are consecutive.
    pub number: u32,
    /// The seed for the checksums of this segment's frames.
    pub salt: u32,
    pub path: PathBuf,
    /// The length of the file in bytes when it was opened.
    pub bytes: u64,
    /// The preallocated size recorded in the file header, in bytes.
    pub made: u64,
    /// The file handle used for commits.
    pub file: Arc<dyn DiskFile>,
    /// The file handle used for reads, which stays off the commit path.
    pub reader: Arc<dyn DiskFile>,
}

impl Segment {
    /// Extends the file of an empty segment to `bytes` bytes. `LogSegment::bytes` is not updated,
    /// so later batches that exceed it are written to the next segment.
    pub async fn lengthen(&self, bytes: u64) -> io::Result<()> {
        let filled = put_zeros(&*self.reader, self.bytes, bytes).await;
        if filled.is_err() {
            // Free the space. If this fails, the extra zeros at the end of the file are harmless.
            drop(self.reader.truncate(self.bytes).await);
        }
        filled
    }
}

/// Returns the path of segment `number` in `dir`.
pub fn path_of(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{number:010}.wal"))
}

/// Parses the segment number from a file name.
pub fn number_of(name: &str) -> Option<u32> {
    name.strip_suffix(".wal")?.parse().ok()
}

/// Returns true if `name` is the temporary file of an incomplete preallocation.
pub fn is_unfinished(name: &str) -> bool {
    name.ends_with(".wal.new")
}

/// Creates a zero-filled segment of `bytes` bytes and opens it.
pub async fn prepare(
    disk: &dyn Disk,
    dir: &Path,
    number: u32,
    salt: u32,
    bytes: u64,
) -> io::Result<Segment> {
    let path = path_of(dir, number);
    let unfinished = path.with_extension("wal.new");
    let filled = fill(disk, &unfinished, number, salt, bytes).await;
    if filled.is_err() {
        // Free the space. If this fails, the file is removed at the next startup.
        drop(disk.remove(&unfinished).await);
    }
    filled?;
    disk.rename(&unfinished, &path).await?;
    disk.sync_dir(dir).await?;
    open(disk, path, (number, salt), bytes).await
}

async fn fill(disk: &dyn Disk, path: &Path, number: u32, salt: u32, bytes: u64) -> io::Result<()> {
    let file = disk
        .open(
            path,
            Open {
                create: Create::IfMissing,
                lane: DiskLane::Bulk,
            },
        )
        .await?;
    file.truncate(0).await?;
    file.write_at(0, LOG.head_of_made(salt, u64::from(number), bytes))
        .await?;
    put_zeros(&*file, SEGMENT_HEAD_BYTES as u64, bytes).await
}

/// Durably writes zeros from offset `at` to `end`.
async fn put_zeros(file: &dyn DiskFile, mut at: u64, end: u64) -> io::Result<()> {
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
    (number, salt): (u32, u32),
    made: u64,
) -> io::Result<Segment> {
    let file = disk
        .open(
            &path,
            Open {
                create: Create::Never,
                lane: DiskLane::Commit,
            },
        )
        .await?;
    let reader = disk
        .open(
            &path,
            Open {
                create: Create::Never,
                lane: DiskLane::Bulk,
            },
        )
        .await?;
    let bytes = reader.len().await?;
    Ok(Segment {
        number,
        salt,
        path,
        bytes,
        made,
        file,
        reader,
    })
}

/// Parses and validates the header of segment `number`.
pub fn read_head(content: &Bytes, number: u32) -> FileHead {
    LOG.read_file_head(content, u64::from(number))
}
