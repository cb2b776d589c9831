//! The file that holds a node's audit entries until cells have committed them.
//!
//! The file is a sequence of frames: a length and a CRC-32C, both little-endian `u32`, and then a
//! `StoredEntry`. Reading stops at the first invalid frame, which is what a torn write leaves behind.
//! The file may still contain entries that are already committed. Committing them again is harmless.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use platform::{CreateMode, Disk, DiskFile, DiskQueue, OpenFileOptions};
use prost::Message as _;

use crate::audit::stored::StoredEntry;

/// The name of the file in the data directory.
pub(crate) const FILE: &str = "audit.buffer";
const TEMPORARY_FILE: &str = "audit.buffer.tmp";
/// Maximum size of the entries that wait for a commit, which is about 80,000 entries.
pub(crate) const PENDING_BYTES_MAX: u64 = 16 << 20;
/// The file is rewritten when it exceeds twice the size of the pending entries by this much.
const SLACK_BYTES: u64 = 1 << 20;
const HEADER_BYTES: usize = 8;

/// Returns the size of an entry in the file.
pub(crate) fn frame_bytes(entry: &StoredEntry) -> u64 {
    (HEADER_BYTES + entry.encoded_len()) as u64
}

/// Encodes entries as frames.
pub(crate) fn encode<'a>(entries: impl Iterator<Item = &'a StoredEntry>) -> Vec<u8> {
    let mut frames = Vec::new();
    for entry in entries {
        let body = entry.encode_to_vec();
        frames.extend(u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes());
        frames.extend(crc32c::crc32c(&body).to_le_bytes());
        frames.extend(body);
    }
    frames
}

/// Returns the first entry and the bytes after it, or `None` if the frame is incomplete or corrupt.
fn decode(bytes: &[u8]) -> Option<(StoredEntry, &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (checksum, rest) = rest.split_first_chunk::<4>()?;
    let (body, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    // Zeros, which a crash can leave at the end of a file, have a valid checksum.
    if body.is_empty() || crc32c::crc32c(body) != u32::from_le_bytes(*checksum) {
        return None;
    }
    Some((StoredEntry::decode(body).ok()?, rest))
}

/// The writer of the file.
pub(crate) struct BufferFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The open file. `None` if it does not exist or if its end may be invalid.
    file: Option<Arc<dyn DiskFile>>,
    length: u64,
}

impl BufferFile {
    /// Reads the file in the directory `dir`, if there is one.
    pub(crate) async fn load(
        disk: Arc<dyn Disk>,
        dir: &Path,
    ) -> io::Result<(Self, Vec<StoredEntry>)> {
        let mut buffer = Self { disk, dir: dir.to_owned(), file: None, length: 0 };
        let file = match buffer.open(FILE, CreateMode::Never).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok((buffer, Vec::new()));
            }
            opened => opened?,
        };
        buffer.length = file.len().await?;
        let readable = buffer.length.min(4 * PENDING_BYTES_MAX);
        let readable = usize::try_from(readable).map_err(io::Error::other)?;
        let bytes = file.read_at(0, readable).await?;
        let mut entries = Vec::new();
        let mut rest = &bytes[..];
        while let Some((entry, after)) = decode(rest) {
            entries.push(entry);
            rest = after;
        }
        match buffer.length - (bytes.len() - rest.len()) as u64 {
            0 => buffer.file = Some(file),
            ignored_bytes => {
                tracing::warn!(ignored_bytes, "the audit buffer has an invalid end");
            }
        }
        Ok((buffer, entries))
    }

    /// Returns true if the next write must be a [`Self::rewrite`].
    pub(crate) fn needs_rewrite(&self, pending_bytes: u64) -> bool {
        self.file.is_none() || self.length > 2 * pending_bytes + SLACK_BYTES
    }

    /// Durably appends frames.
    pub(crate) async fn append(&mut self, frames: Vec<u8>) -> io::Result<()> {
        if frames.is_empty() {
            return Ok(());
        }
        let file = self.file.take().ok_or(io::ErrorKind::NotFound)?;
        let offset = self.length;
        self.length += frames.len() as u64;
        file.write_at(offset, frames.into()).await?;
        file.sync().await?;
        self.file = Some(file);
        Ok(())
    }

    /// Atomically and durably replaces the content with `frames`.
    pub(crate) async fn rewrite(&mut self, frames: Vec<u8>) -> io::Result<()> {
        self.file = None;
        let length = frames.len() as u64;
        let file = self.open(TEMPORARY_FILE, CreateMode::IfMissing).await?;
        file.truncate(0).await?;
        file.write_at(0, frames.into()).await?;
        file.sync().await?;
        let from = self.dir.join(TEMPORARY_FILE);
        let to = self.dir.join(FILE);
        self.disk.rename(&from, &to).await?;
        self.disk.sync_dir(&self.dir).await?;
        (self.file, self.length) = (Some(file), length);
        Ok(())
    }

    /// Discards the content, all of which must be committed.
    pub(crate) async fn clear(&mut self) -> io::Result<()> {
        if self.length == 0 {
            return Ok(());
        }
        let Some(file) = self.file.take() else {
            return self.rewrite(Vec::new()).await;
        };
        file.truncate(0).await?;
        (self.file, self.length) = (Some(file), 0);
        Ok(())
    }

    async fn open(&self, name: &str, create: CreateMode) -> io::Result<Arc<dyn DiskFile>> {
        let options = OpenFileOptions { create, queue: DiskQueue::Bulk };
        self.disk.open(&self.dir.join(name), options).await
    }
}
