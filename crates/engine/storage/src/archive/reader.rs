//! Reads records from segment files.
//!
//! A record is returned only if it matches the hash that it was archived with. Data that the disk
//! repeatedly fails to read is treated as damaged. `lookup` finds the record locations.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use platform::DiskFile;
use platform::disk::index::IndexError;

use super::block::HashedRecord;
use super::core::{ArchiveCore, read_with_retries};
use super::index::entries::IndexHit;
use super::segment::{SegmentId, block_at, frame_bytes};
use super::types::{ArchiveError, DamagedRegion};
use crate::frame::FRAME_HEADER_BYTES;

/// Size of the first read of a frame. It covers most blocks completely: 16 conversations of ten
/// short messages take 18 KB.
const FIRST_READ_BYTES: usize = 24 << 10;
/// Largest frame that is decompressed on the calling task, which takes about 100 µs. Larger frames
/// are sent to `Compute`, where a lookup may queue behind other work.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Reads records and caches the last block, so that adjacent records need only one disk read.
pub struct RecordReader {
    core: Arc<ArchiveCore>,
    block: Option<(SegmentId, u32, Vec<HashedRecord>)>,
}

/// The result of reading one record.
pub enum ReadOutcome {
    Intact(HashedRecord),
    Damaged(DamagedRegion),
    /// The file was deleted after the lookup.
    Absent,
}

impl RecordReader {
    pub fn new(core: Arc<ArchiveCore>) -> Self {
        Self { core, block: None }
    }

    /// Returns the first intact copy among `hits`, which must all refer to the same record.
    pub async fn read_any_copy(&mut self, hits: &[IndexHit]) -> Result<ReadOutcome, ArchiveError> {
        let mut outcome = ReadOutcome::Absent;
        for hit in hits {
            match self.read_copy(hit).await? {
                ReadOutcome::Absent => {}
                ReadOutcome::Damaged(damage) => outcome = ReadOutcome::Damaged(damage),
                stored => return Ok(stored),
            }
        }
        Ok(outcome)
    }

    async fn read_copy(&mut self, hit: &IndexHit) -> Result<ReadOutcome, ArchiveError> {
        let at = (hit.file, hit.location.offset);
        if self.block.as_ref().is_none_or(|(file, offset, _)| (*file, *offset) != at) {
            self.block = None;
            match self.read_block(hit).await? {
                Some(Some(block)) => self.block = Some((at.0, at.1, block)),
                Some(None) => {
                    let offset = u64::from(hit.location.offset);
                    let damage =
                        self.core.report_damage(hit.file, offset, "record checksum mismatch");
                    return Ok(ReadOutcome::Damaged(damage));
                }
                None => return Ok(ReadOutcome::Absent),
            }
        }
        let block = self.block.as_ref().map_or(&[][..], |(_, _, block)| block);
        match block.get(usize::from(hit.location.number)) {
            Some(stored) if stored.record.conversation == hit.conversation => {
                Ok(ReadOutcome::Intact(stored.clone()))
            }
            _ => {
                self.report_wrong_index_entry(hit);
                Err(self.core.rebuilding_error())
            }
        }
    }

    /// Reads the block that contains `hit`. Returns `None` if the file was deleted and `Some(None)`
    /// if the block is damaged.
    async fn read_block(
        &self,
        hit: &IndexHit,
    ) -> Result<Option<Option<Vec<HashedRecord>>>, ArchiveError> {
        let Some(salt) = self.salt(hit.file) else {
            return Ok(None);
        };
        let (cell, offset) = (hit.file.cell, u64::from(hit.location.offset));
        let handle = match self.core.handle(hit.file).await {
            Ok(handle) => handle,
            // The file was deleted between the lookup and this read.
            Err(_) if self.salt(hit.file).is_none() => return Ok(None),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Some(None)),
            Err(error) => return Err(error.into()),
        };
        let bytes = match read_with_retries(|| read_frame(&*handle, offset)).await {
            Ok(bytes) => bytes,
            Err(_) if self.salt(hit.file).is_none() => return Ok(None),
            Err(error) => {
                tracing::warn!(%error, "failed to read an archived record");
                return Ok(Some(None));
            }
        };
        let block = if bytes.len() <= INLINE_BYTES_MAX {
            block_at(salt, cell, &bytes)
        } else {
            let unpack = move || block_at(salt, cell, &bytes);
            self.core.compute.run(unpack).await
        };
        Ok(Some(block))
    }

    /// Resets the index after it pointed to the wrong record in an intact segment.
    fn report_wrong_index_entry(&self, hit: &IndexHit) {
        let fault = IndexError::Page {
            file: hit.file.packed(),
            what: format!(
                "the index entry for conversation {} points to a different record",
                hit.conversation
            ),
        };
        let generation = self.core.state.lock().generation;
        self.core.reset_index(generation, &fault);
    }

    fn salt(&self, file: SegmentId) -> Option<u32> {
        let state = self.core.state.lock();
        state.files.get(&file).map(|file| file.salt)
    }
}

/// Reads the frame at `offset`. The result may include bytes after the frame.
async fn read_frame(file: &dyn DiskFile, offset: u64) -> io::Result<Bytes> {
    let first = match file.read_at(offset, FIRST_READ_BYTES).await {
        // The unreadable bytes may be after this frame, so retry with only its header.
        Err(_) => file.read_at(offset, FRAME_HEADER_BYTES).await?,
        Ok(first) => first,
    };
    match frame_bytes(&first) {
        Some(bytes) if bytes > first.len() => file.read_at(offset, bytes).await,
        _ => Ok(first),
    }
}

/// Groups adjacent hits that are copies of the same record.
pub fn group_copies(hits: &[IndexHit]) -> impl Iterator<Item = &[IndexHit]> {
    hits.chunk_by(|a, b| a.sort_key() == b.sort_key())
}
