//! Erasure: removes the bytes of records from the segment files and from the index, or replaces them.
//!
//! A file is replaced by a rename, so after a crash it is either the old one or the new one. The
//! new file has a new salt, and only the intact records that were neither erased nor discarded.
//! `cluster::archive` decides what is erased.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::disk::index::{Index, IndexError};
use platform::{CreateMode, OpenFileOptions};

use super::Archive;
use super::block::HashedRecord;
use super::core::{ArchiveCore, BULK, read_with_retries};
use super::discard::Discard;
use super::index::IndexHandle;
use super::index::builder::removal_changes;
use super::index::entries::{FileEntries, RecordLocation};
use super::index::lookup::IndexQuery;
use super::index::pages::{FileSummary, SUMMARY_PREFIX};
use super::prune::PruneProgress;
use super::segment::{
    BatchEncoder, MARKER_BYTES, SEGMENT_HEADER_BYTES, ScanWindow, SegmentId, WINDOW_BYTES,
    WindowScanResult, head, read_header,
};
use super::types::{ArchiveError, ArchiveRecord};
use super::writer::ArchiveRequest;
use crate::frame::FileHeader;

/// The margin for a copy of a small index, as a multiple of its size.
const COPY_MARGIN_FACTOR: u64 = 7;

/// The name of a file in its cell's directory until it replaces a segment.
pub const REPLACEMENT_NAME: &str = "segment.new";
/// Size of one write to a replacement, in bytes. Other requests to the disk run in between.
const WRITE_BYTES: usize = 1 << 20;

/// By conversation, the record that takes its place, or `None` to remove it.
pub type RecordChanges = BTreeMap<u64, Option<ArchiveRecord>>;

impl Archive {
    /// Removes the bytes of `conversations` from the files of `cell`, together with those of all
    /// discarded records and of known damage, which may be earlier copies of them.
    ///
    /// Reads every file of the days on which the conversations closed, one at a time. The call is
    /// idempotent, so it can be repeated after an error or a crash. Until [`Self::compact_index`],
    /// the index's files can still hold the hashes of their customers.
    pub async fn erase(&self, cell: u32, conversations: BTreeSet<u64>) -> Result<(), ArchiveError> {
        self.change(cell, conversations.into_iter().map(|id| (id, None)).collect()).await
    }

    /// Like [`Self::erase`], but puts `records` in the place of the stored ones. After a crash, each
    /// conversation has either its old or its new record.
    pub async fn replace(
        &self,
        cell: u32,
        records: Vec<ArchiveRecord>,
    ) -> Result<(), ArchiveError> {
        let changes = records.into_iter().map(|record| (record.conversation, Some(record)));
        self.change(cell, changes.collect()).await
    }

    async fn change(&self, cell: u32, changes: RecordChanges) -> Result<(), ArchiveError> {
        let queries = changes.keys().map(|id| IndexQuery::for_conversation(cell, *id));
        let hits = self.core.look_up(queries.collect()).await?;
        let holding: BTreeSet<SegmentId> = hits.iter().flatten().map(|hit| hit.file).collect();
        let mut files = self.core.suspect_files(cell, &holding);
        // These come last, because a repeated call finds the days through them.
        files.extend(holding);
        let changes = Arc::new(changes);
        for file in files {
            let changes = changes.clone();
            self.request(|reply| ArchiveRequest::Erase { file, changes, reply }).await?;
        }
        Ok(())
    }

    /// Returns the free space that [`Self::compact_index`] needs.
    pub async fn compaction_bytes(&self) -> u64 {
        // The copy rewrites its pages while it is filled. A small index needs little room for that.
        let index_bytes = self.status().await.index_bytes;
        let margin_bytes = index_bytes.saturating_mul(COPY_MARGIN_FACTOR);
        index_bytes.saturating_add(margin_bytes.min(self.core.opener.min_free_bytes()))
    }

    /// Copies the index into new files, and deletes the old ones with everything that was ever
    /// removed from them. Lookups and appends continue meanwhile. Calls must not overlap.
    pub async fn compact_index(&self) -> Result<(), ArchiveError> {
        let index = self.core.ready_index().await?;
        let free_bytes = self.core.disk.free_space(&self.core.dir).await?;
        if free_bytes < self.compaction_bytes().await {
            return Err(ArchiveError::NoSpace { reason: "the index cannot be copied".into() });
        }
        // A file that was deleted while the disk was full has left its entries behind.
        let core = self.core.clone();
        let mut step = index.run(move |index| remove_orphans(index, &core).map(|()| false)).await;
        let mut is_first = true;
        while step == Ok(false) {
            step = index.run(move |index| index.compact_step(is_first)).await;
            is_first = false;
        }
        step.map(drop).map_err(|fault| {
            self.core.reset_index(index.generation, &fault);
            self.core.rebuilding_error()
        })
    }
}

/// Removes the entries of files that no longer exist.
fn remove_orphans(index: &mut dyn Index, core: &ArchiveCore) -> Result<(), IndexError> {
    let mut indexed = Vec::new();
    index.scan_prefix(&[SUMMARY_PREFIX], &mut |key, value| {
        indexed.extend(FileSummary::decode(key, value).map(|(file, _)| file));
    })?;
    indexed.retain(|file| !core.state.lock().files.contains_key(file));
    for file in indexed {
        let changes = removal_changes(index, file)?;
        index.write(changes)?;
    }
    Ok(())
}

/// The content of a file without its erased, discarded and damaged records.
struct Replacement {
    file: SegmentId,
    encoder: BatchEncoder,
    changes: Arc<RecordChanges>,
    discards: Vec<Discard>,
    bytes: Vec<u8>,
    entries: FileEntries,
    /// True if the old file has something that this one lacks.
    differs: bool,
}

impl Replacement {
    /// Adds the records to keep from the old file's block at `offset`.
    fn add_block(&mut self, offset: u64, mut block: Vec<HashedRecord>) {
        let count = block.len();
        block.retain_mut(|stored| {
            let at = stored.record.seal_position();
            let covers = |discard: &Discard| discard.covers(self.file, offset, at);
            let is_kept = match self.changes.get(&at.conversation) {
                None => true,
                Some(Some(new)) if new.seal_position() == at => {
                    self.differs |= stored.record != *new;
                    *stored = HashedRecord { blob_hash: new.blob_hash(), record: new.clone() };
                    true
                }
                Some(_) => false,
            };
            is_kept && !self.discards.iter().any(covers)
        });
        self.differs |= block.len() < count;
        if block.is_empty() {
            return;
        }
        let offset = self.bytes.len() as u32;
        for (number, stored) in block.iter().enumerate() {
            self.entries.insert(stored, RecordLocation { offset, number: number as u8 });
        }
        let records: Vec<ArchiveRecord> = block.into_iter().map(|stored| stored.record).collect();
        self.encoder.put_block(&mut self.bytes, &records);
    }
}

impl ArchiveCore {
    /// Returns the other files of `cell` that can hold a copy of a record in `holding`, or a
    /// discarded or damaged record.
    fn suspect_files(&self, cell: u32, holding: &BTreeSet<SegmentId>) -> Vec<SegmentId> {
        let days: BTreeSet<u16> = holding.iter().map(|file| file.day).collect();
        let state = self.state.lock();
        let mut marked: BTreeSet<SegmentId> = state.damages.iter().map(|(file, _)| *file).collect();
        for discard in &state.discards {
            marked.extend(discard.file_lengths.keys().copied());
        }
        let others = state.files.keys().filter(|file| file.cell == cell && !holding.contains(file));
        others.filter(|file| days.contains(&file.day) || marked.contains(file)).copied().collect()
    }

    async fn ready_index(&self) -> Result<IndexHandle, ArchiveError> {
        self.wait_for_index().await?;
        let index = self.state.lock().index.clone();
        index.ok_or_else(|| self.rebuilding_error())
    }

    /// Replaces or deletes a finished file, unless all of its content stays. Only the writer task
    /// may call this.
    pub async fn erase_in_file(
        self: &Arc<Self>,
        file: SegmentId,
        changes: Arc<RecordChanges>,
    ) -> Result<(), ArchiveError> {
        // Indexing establishes where a file's valid content ends.
        let index = self.ready_index().await?;
        let Some(replacement) = self.read_replacement(file, changes).await? else {
            return Ok(());
        };
        if replacement.entries.records == 0 {
            self.delete_file(file, &mut PruneProgress::default()).await?;
        } else if replacement.differs {
            self.replace_file(&index, replacement).await?;
        }
        let mut discards = {
            let mut state = self.state.lock();
            state.damages.retain(|(damaged, _)| *damaged != file);
            state.discards.clone()
        };
        discards.retain(|discard| discard.cell == file.cell);
        let mut was_named = false;
        for discard in &mut discards {
            was_named |= discard.file_lengths.remove(&file).is_some();
        }
        if was_named {
            self.store_discards(file.cell, discards).await?;
        }
        Ok(())
    }

    /// Reads a whole file. Returns `None` if it no longer exists, and fails if a sector is
    /// unreadable, because its records may still be intact.
    async fn read_replacement(
        &self,
        file: SegmentId,
        changes: Arc<RecordChanges>,
    ) -> io::Result<Option<Replacement>> {
        let (known_salt, valid_bytes, discards) = {
            let state = self.state.lock();
            let Some(found) = state.files.get(&file) else {
                return Ok(None);
            };
            (found.salt, found.bytes, state.discards.clone())
        };
        let handle = self.handle(file).await?;
        // If the header could not be read at startup, every record would look damaged.
        let header = read_with_retries(|| handle.read_at(0, SEGMENT_HEADER_BYTES as usize)).await?;
        let salt = match read_header(&header, file) {
            FileHeader::Valid { salt } => salt,
            FileHeader::Newer(_) | FileHeader::Invalid => known_salt,
        };
        let file_bytes = handle.len().await?;
        let end = file_bytes.min(valid_bytes);
        let new_salt = self.random.next_u64() as u32;
        let mut new = Replacement {
            file,
            encoder: BatchEncoder { cell: file.cell, salt: new_salt, batch: 1 },
            changes,
            discards,
            bytes: head(file, new_salt).to_vec(),
            entries: FileEntries::default(),
            differs: file_bytes > valid_bytes || salt != known_salt,
        };
        let mut scanned =
            WindowScanResult { next: SEGMENT_HEADER_BYTES, ..WindowScanResult::default() };
        while scanned.next < end {
            let base = scanned.next;
            let wanted = (end - base).min(WINDOW_BYTES as u64) as usize;
            let bytes = read_with_retries(|| handle.read_at(base, wanted)).await?;
            if bytes.len() < wanted {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let is_last = base + wanted as u64 >= end;
            let invalid_since = scanned.invalid_since;
            let window = ScanWindow { salt, cell: file.cell, base, bytes, is_last, invalid_since };
            let copy = move || (window.scan(|offset, block| new.add_block(offset, block)), new);
            (scanned, new) = self.compute.run(copy).await;
            for (from, _) in &scanned.damages {
                self.report_damage(file, *from, "record checksum mismatch");
                new.differs = true;
            }
        }
        if let Some(from) = scanned.invalid_since {
            new.differs = true;
            // The last sync marker is not itself synced.
            if end - from > MARKER_BYTES as u64 {
                self.report_damage(file, from, "record checksum mismatch");
            }
        }
        Ok(Some(new))
    }

    async fn replace_file(
        self: &Arc<Self>,
        index: &IndexHandle,
        replacement: Replacement,
    ) -> io::Result<()> {
        let Replacement { file, encoder, mut bytes, entries, .. } = replacement;
        bytes.extend_from_slice(&encoder.marker());
        let length = bytes.len() as u64;
        let dir = self.dir.join(file.cell.to_string());
        let temp_path = dir.join(REPLACEMENT_NAME);
        if let Err(error) = self.write_verified(&temp_path, bytes.into()).await {
            // tidy: allow(dropped-error) the next startup removes the file
            drop(self.disk.remove(&temp_path).await);
            return Err(error);
        }
        let _locations = self.locations.write().await;
        // After a crash, the old summary must not be taken for that of the new file.
        let forget = move |index: &mut dyn Index| {
            let changes = removal_changes(index, file)?;
            index.write(changes)?;
            index.flush()
        };
        if let Err(fault) = index.run(forget).await {
            self.reset_index(index.generation, &fault);
            // tidy: allow(dropped-error) the next startup removes the file
            drop(self.disk.remove(&temp_path).await);
            return Err(fault.into());
        }
        let renamed = self.disk.rename(&temp_path, &self.path(file)).await;
        self.close_handle(file);
        {
            let mut state = self.state.lock();
            state.scrub_cursor.take_if(|(scrubbed, _)| *scrubbed == file);
            if let Some(found) = state.files.get_mut(&file) {
                found.unindex(file);
                if renamed.is_ok() {
                    found.salt = encoder.salt;
                    found.bytes = length;
                    found.defer_indexing(Arc::new(entries));
                }
            }
        }
        self.start_index_builder();
        renamed?;
        self.disk.sync_dir(&dir).await
    }

    /// Writes a file, syncs it, and reads it back.
    async fn write_verified(&self, path: &Path, bytes: Bytes) -> io::Result<()> {
        let options = OpenFileOptions { create: CreateMode::IfMissing, ..BULK };
        let file = self.disk.open(path, options).await?;
        file.truncate(0).await?;
        let parts = (0_u64..).step_by(WRITE_BYTES).zip(bytes.chunks(WRITE_BYTES));
        for (offset, part) in parts.clone() {
            file.write_at(offset, bytes.slice_ref(part)).await?;
        }
        file.sync().await?;
        for (offset, part) in parts {
            if file.read_at(offset, part.len()).await? != part {
                return Err(io::Error::other("the data read back differs from the data written"));
            }
        }
        Ok(())
    }
}
