//! Discards: tombstones for ranges of archived records that must be replaced. They are stored
//! together with each cell's eviction watermark, the log index up to which its records were deleted
//! for lack of space.
//!
//! Invariant: a discarded record is never served again, but a record archived after the discard is.
//! To tell them apart, a discard stores the length that each file had at the time. The caller of
//! `Archive::discard` decides when to discard a range.
//!
//! A cell's discards are stored in `CELL/discards`. The file is rewritten for each new discard,
//! which is cheap because discards only happen during repairs.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use platform::{CreateMode, Disk, DiskQueue, OpenFileOptions};

use super::block::{get_varint, put_varint};
use super::core::{ArchiveCore, read_with_retries};
use super::segment::{
    ARCHIVE_FORMAT, BatchEncoder, KIND_DISCARD, KIND_WATERMARK, SEGMENT_HEADER_BYTES, SegmentId,
    head, read_header,
};
use super::types::SealPosition;
use crate::frame::FileHeader;

/// A tombstone for a range of one cell's records. It applies only to data that was written before
/// the discard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discard {
    pub cell: u32,
    /// The first record of the range. Both `from` and `to` are inclusive.
    pub from: SealPosition,
    pub to: SealPosition,
    /// The length in bytes of each of the cell's files at the time of the discard.
    pub file_lengths: BTreeMap<SegmentId, u64>,
}

impl Discard {
    /// Returns true if this discard applies to the record at position `at` in the block at `offset`
    /// of `file`.
    pub fn covers(&self, file: SegmentId, offset: u64, at: SealPosition) -> bool {
        (self.from..=self.to).contains(&at)
            && self.file_lengths.get(&file).is_some_and(|cut| offset < *cut)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for number in [
            self.from.sealed,
            self.from.conversation,
            self.to.sealed,
            self.to.conversation,
            self.file_lengths.len() as u64,
        ] {
            put_varint(&mut out, number);
        }
        for (file, cut) in &self.file_lengths {
            put_varint(&mut out, file.packed());
            put_varint(&mut out, *cut);
        }
        out
    }

    fn decode(cell: u32, mut from: Bytes) -> Option<Self> {
        let mut sealing = || {
            Some(SealPosition {
                sealed: get_varint(&mut from)?,
                conversation: get_varint(&mut from)?,
            })
        };
        let (first, last) = (sealing()?, sealing()?);
        let file_lengths = (0..get_varint(&mut from)?)
            .map(|_| Some((SegmentId::from_packed(get_varint(&mut from)?), get_varint(&mut from)?)))
            .collect::<Option<_>>()?;
        Some(Self { cell, from: first, to: last, file_lengths })
    }
}

/// The result of reading the file that holds a cell's discards (tombstones for archived records).
pub enum DiscardsFile {
    Discards {
        discards: Vec<Discard>,
        /// The eviction watermark: conversations sealed (made immutable) up to this log index were
        /// deleted for lack of space.
        watermark: u64,
    },
    /// The file is unreadable. Discarded records may be served until they are discarded again.
    Damaged(PathBuf),
    Newer(PathBuf, u8),
}

/// Returns the ID to put in the header of a cell's tombstone (discards) file. Its day is out of
/// range, so it never matches a segment.
fn id(cell: u32) -> SegmentId {
    SegmentId { cell, day: u16::MAX, number: u16::MAX }
}

fn path(dir: &Path, cell: u32) -> PathBuf {
    dir.join(cell.to_string()).join("discards")
}

/// Reads the discards (tombstones for archived records) of `cell`. A missing file means that there
/// are none.
pub async fn load(disk: &dyn Disk, dir: &Path, cell: u32) -> io::Result<DiscardsFile> {
    let path = path(dir, cell);
    let open = OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };
    let file = match disk.open(&path, open).await {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(DiscardsFile::Discards { discards: Vec::new(), watermark: 0 });
        }
        Err(error) => return Err(error),
    };
    let bytes = file.len().await? as usize;
    let Ok(content) = read_with_retries(|| file.read_at(0, bytes)).await else {
        return Ok(DiscardsFile::Damaged(path));
    };
    let salt = match read_header(&content, id(cell)) {
        FileHeader::Valid { salt } => salt,
        FileHeader::Newer(found) => return Ok(DiscardsFile::Newer(path, found)),
        FileHeader::Invalid => return Ok(DiscardsFile::Damaged(path)),
    };
    let (mut discards, mut watermark) = (Vec::new(), 0);
    let mut at = SEGMENT_HEADER_BYTES as usize;
    // Frames are contiguous, so any unparsable byte means that the file is damaged.
    while at < content.len() {
        let Ok(frame) = ARCHIVE_FORMAT.parse(salt, &content, at) else {
            return Ok(DiscardsFile::Damaged(path));
        };
        let mut body = frame.body;
        let read = match frame.header.kind {
            KIND_DISCARD => Discard::decode(cell, body).map(|discard| discards.push(discard)),
            KIND_WATERMARK => get_varint(&mut body).map(|read| watermark = read),
            _ => None,
        };
        if read.is_none() {
            return Ok(DiscardsFile::Damaged(path));
        }
        at += frame.bytes;
    }
    Ok(DiscardsFile::Discards { discards, watermark })
}

/// Atomically and durably replaces the file of discards (tombstones for archived records) of
/// `cell`.
async fn store(
    disk: &dyn Disk,
    dir: &Path,
    cell: u32,
    salt: u32,
    discards: &[Discard],
    watermark: u64,
) -> io::Result<()> {
    let path = path(dir, cell);
    let temp_path = path.with_extension("new");
    let open = OpenFileOptions { create: CreateMode::IfMissing, queue: DiskQueue::Bulk };
    let mut content = head(id(cell), salt).to_vec();
    let batch = 0;
    let mut dropped = Vec::new();
    put_varint(&mut dropped, watermark);
    content.extend_from_slice(&BatchEncoder { cell, salt, batch }.watermark_frame(&dropped));
    for (batch, discard) in (1..).zip(discards) {
        let stamp = BatchEncoder { cell, salt, batch };
        content.extend_from_slice(&stamp.discard_frame(&discard.encode()));
    }
    let file = disk.open(&temp_path, open).await?;
    file.truncate(0).await?;
    file.write_at(0, content.into()).await?;
    file.sync().await?;
    disk.rename(&temp_path, &path).await?;
    disk.sync_dir(&dir.join(cell.to_string())).await
}

impl ArchiveCore {
    /// Replaces the discards (tombstones for archived records) of `cell`, dropping references to
    /// files that no longer exist.
    pub async fn store_discards(&self, cell: u32, discards: Vec<Discard>) -> io::Result<()> {
        let watermark = self.state.lock().eviction_watermarks.get(&cell).copied();
        self.store_discards_and_watermark(cell, discards, watermark.unwrap_or_default()).await
    }

    /// Durably raises the eviction watermark of `cell`: conversations sealed (made immutable) up to
    /// that log index count as deleted for lack of space.
    pub async fn store_eviction_watermark(&self, cell: u32, watermark: u64) -> io::Result<()> {
        let (discards, before) = {
            let state = self.state.lock();
            let all = state.discards.iter().filter(|discard| discard.cell == cell);
            let discards: Vec<Discard> = all.cloned().collect();
            (discards, state.eviction_watermarks.get(&cell).copied())
        };
        let watermark = before.map_or(watermark, |before| before.max(watermark));
        self.store_discards_and_watermark(cell, discards, watermark).await
    }

    async fn store_discards_and_watermark(
        &self,
        cell: u32,
        mut discards: Vec<Discard>,
        watermark: u64,
    ) -> io::Result<()> {
        {
            let state = self.state.lock();
            for discard in &mut discards {
                discard.file_lengths.retain(|file, _| state.files.contains_key(file));
            }
        }
        discards.retain(|discard| !discard.file_lengths.is_empty());
        let dir = self.dir.join(cell.to_string());
        self.disk.create_dir_all(&dir).await?;
        let salt = self.random.next_u64() as u32;
        store(&*self.disk, &self.dir, cell, salt, &discards, watermark).await?;
        let mut state = self.state.lock();
        state.eviction_watermarks.insert(cell, watermark);
        state.discards.retain(|discard| discard.cell != cell);
        state.discards.append(&mut discards);
        Ok(())
    }
}
