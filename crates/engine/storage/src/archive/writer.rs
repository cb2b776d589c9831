//! The archive's writer task, which runs appends, discards, erasure and pruning one at a time.
//!
//! A record becomes visible only after it has been synced, read back and compared. A file is never
//! written again after a failed write or sync. Lookups (`lookup`) and the indexing of rescanned
//! files (`index::builder`) run concurrently with this task.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use platform::clock::day::day_from_unix_ms;
use platform::tasks::mailbox::Receiver;
use platform::{Commit, CreateMode, DiskFile, DiskQueue, OpenFileOptions};
use tokio::sync::oneshot;

use super::block::{self, HashedRecord};
use super::core::{ArchiveCore, EntryLocation, FileState};
use super::discard::Discard;
use super::erase::RecordChanges;
use super::index::entries::RecordLocation;
use super::index::lookup::IndexQuery;
use super::prune::{PruneProgress, PruneSelection};
use super::reader::{ReadOutcome, RecordReader};
use super::segment::{
    BatchEncoder, MARKER_BYTES, SEGMENT_HEADER_BYTES, ScanWindow, SegmentId, head,
};
use super::types::{
    AGENTS_MAX, APPEND_BYTES_MAX, APPEND_RECORDS_MAX, ArchiveError, ArchiveRecord, BLOB_BYTES_MAX,
    CUSTOMER_BYTES_MAX, CellRetention, NAME_BYTES_MAX, PruneReport, SealPosition,
};

/// Maximum number of records in one file. Their entries take about 20 MB of memory while the file
/// is being written.
const FILE_RECORDS_MAX: u32 = 65_536;
/// Maximum number of files open for writing: two days (around midnight) for 32 cells. Beyond this
/// limit, the least recently used file is finished.
const ACTIVE_FILES_MAX: usize = 64;
/// Maximum number of records in all files open for writing, about 80 MB of entries. Beyond this
/// limit, the file with the most records is finished.
const ACTIVE_RECORDS_MAX: u32 = 4 * FILE_RECORDS_MAX;
/// Hard limit on the segment size, regardless of the options, because record offsets are 32 bits.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// Number of file names to try for a new segment, in case unknown files already use some of them.
const NAME_ATTEMPTS_MAX: usize = 16;

pub type ReplySender<T> = oneshot::Sender<Result<T, ArchiveError>>;

/// A request to the writer task.
pub enum ArchiveRequest {
    Append(Vec<ArchiveRecord>, ReplySender<()>),
    Discard { cell: u32, from: SealPosition, to: SealPosition, reply: ReplySender<()> },
    MarkEvicted { cell: u32, upto: u64, reply: ReplySender<()> },
    Erase { file: SegmentId, changes: Arc<RecordChanges>, reply: ReplySender<()> },
    Prune { policies: Vec<CellRetention>, reply: ReplySender<PruneReport> },
    Close(oneshot::Sender<()>),
}

/// A segment file that is open for writing.
struct ActiveSegment {
    file: Arc<dyn DiskFile>,
    salt: u32,
    /// The file offset of the next batch.
    offset: u64,
    /// The sequence number of the next batch.
    batch: u64,
    records: u32,
    /// The writer's count of appends when this file was last written, used to find the least
    /// recently used file.
    last_used: u64,
}

pub struct SegmentWriter {
    pub core: Arc<ArchiveCore>,
    requests: Receiver<ArchiveRequest>,
    active: BTreeMap<SegmentId, ActiveSegment>,
    appends: u64,
}

impl SegmentWriter {
    pub fn new(core: Arc<ArchiveCore>, requests: Receiver<ArchiveRequest>) -> Self {
        Self { core, requests, active: BTreeMap::new(), appends: 0 }
    }

    /// Processes requests until the archive is closed or every handle is dropped.
    pub async fn run(mut self) {
        let mut closing = None;
        while let Some(mail) = self.requests.recv().await {
            // The caller may have stopped waiting. The request is carried out regardless.
            match mail {
                ArchiveRequest::Append(records, reply) => {
                    drop(reply.send(self.append(records).await))
                }
                ArchiveRequest::Discard { cell, from, to, reply } => {
                    drop(reply.send(self.discard(cell, &[(from, to)]).await))
                }
                ArchiveRequest::MarkEvicted { cell, upto, reply } => {
                    let stored = self.core.store_eviction_watermark(cell, upto).await;
                    drop(reply.send(stored.map_err(ArchiveError::from)));
                }
                ArchiveRequest::Erase { file, changes, reply } => {
                    self.finish_file(file).await;
                    drop(reply.send(self.core.erase_in_file(file, changes).await));
                }
                ArchiveRequest::Prune { policies, reply } => {
                    drop(reply.send(self.prune(&policies).await));
                }
                ArchiveRequest::Close(reply) => {
                    closing = Some(reply);
                    break;
                }
            }
        }
        self.requests.close();
        if closing.is_some() {
            self.finish_all_files().await;
        }
        self.shut_down().await;
        if let Some(closing) = closing {
            let _ = closing.send(());
        }
    }

    async fn shut_down(&mut self) {
        let index = {
            let mut state = self.core.state.lock();
            state.closed = true;
            state.index.take()
        };
        self.core.index_ready.send_replace(false);
        if let Some(index) = index
            && let Err(fault) = index.close().await
        {
            tracing::warn!(%fault, "failed to close the archive index");
        }
    }

    async fn finish_all_files(&mut self) {
        while let Some((&file, _)) = self.active.first_key_value() {
            self.finish_file(file).await;
        }
    }

    async fn append(&mut self, mut records: Vec<ArchiveRecord>) -> Result<(), ArchiveError> {
        self.appends += 1;
        validate(&records)?;
        records.sort_by_key(|record| (record.cell, record.seal_position()));
        let fresh = self.filter_new_records(records).await?;
        let mut groups: BTreeMap<(u32, u16), Vec<ArchiveRecord>> = BTreeMap::new();
        for record in fresh {
            let day = day_from_unix_ms(record.closed_wall_ms).unwrap_or(u16::MAX);
            groups.entry((record.cell, day)).or_default().push(record);
        }
        for ((cell, day), records) in groups {
            let file = self.file_for(cell, day).await?;
            if let Err(error) = self.write_batch(file, records).await {
                self.abandon(file).await;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Returns the records that are not stored yet. Damaged stored copies are discarded so that the
    /// new records replace them.
    async fn filter_new_records(
        &mut self,
        records: Vec<ArchiveRecord>,
    ) -> Result<Vec<ArchiveRecord>, ArchiveError> {
        let queries = records
            .iter()
            .map(|record| IndexQuery::for_conversation(record.cell, record.conversation));
        let found = self.core.look_up(queries.collect()).await?;
        let mut reader = RecordReader::new(self.core.clone());
        let mut fresh: Vec<ArchiveRecord> = Vec::with_capacity(records.len());
        let mut to_discard: BTreeMap<u32, Vec<(SealPosition, SealPosition)>> = BTreeMap::new();
        for (record, hits) in records.into_iter().zip(found) {
            let conflict =
                ArchiveError::Conflict { cell: record.cell, conversation: record.conversation };
            let same = |other: &ArchiveRecord| {
                (other.cell, other.conversation) == (record.cell, record.conversation)
            };
            if let Some(duplicate) = fresh.iter().rfind(|other| same(other)) {
                if duplicate.blob != record.blob {
                    return Err(conflict);
                }
                continue;
            }
            match reader.read_any_copy(&hits).await? {
                ReadOutcome::Intact(stored) if stored.blob_hash == record.blob_hash() => continue,
                ReadOutcome::Intact(_) => return Err(conflict),
                ReadOutcome::Damaged(_) => {
                    let at = (record.seal_position(), record.seal_position());
                    to_discard.entry(record.cell).or_default().push(at);
                }
                ReadOutcome::Absent => {}
            }
            fresh.push(record);
        }
        for (cell, ranges) in to_discard {
            self.discard(cell, &ranges).await?;
        }
        Ok(fresh)
    }

    /// Returns the file for the next batch of `cell` and `day`, finishing and creating files as
    /// needed.
    async fn file_for(&mut self, cell: u32, day: u16) -> Result<SegmentId, ArchiveError> {
        let records: u32 = self.active.values().map(|active| active.records).sum();
        let fullest = self.active.iter().max_by_key(|(_, active)| active.records);
        if let Some((&file, _)) = fullest.filter(|_| records >= ACTIVE_RECORDS_MAX) {
            self.finish_file(file).await;
        }
        let open = self.active.iter().find(|(file, _)| (file.cell, file.day) == (cell, day));
        if let Some((&file, active)) = open {
            let segment_bytes = self.core.options.segment_bytes.min(SEGMENT_BYTES_MAX);
            if active.offset < segment_bytes && active.records < FILE_RECORDS_MAX {
                return Ok(file);
            }
            self.finish_file(file).await;
        }
        if self.active.len() >= ACTIVE_FILES_MAX {
            let idle = self.active.iter().min_by_key(|(_, active)| active.last_used);
            if let Some((&file, _)) = idle {
                self.finish_file(file).await;
            }
        }
        let first = {
            let state = self.core.state.lock();
            let of_day = state.files.keys().rfind(|file| (file.cell, file.day) == (cell, day));
            of_day.map_or(Some(0), |file| file.number.checked_add(1))
        };
        let numbers = first.into_iter().flat_map(|first| first..=u16::MAX);
        for number in numbers.take(NAME_ATTEMPTS_MAX) {
            match self.create(SegmentId { cell, day, number }).await {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => return Ok(created?),
            }
        }
        Err(io::Error::other("no segment file name is available for this day").into())
    }

    async fn create(&mut self, id: SegmentId) -> io::Result<SegmentId> {
        let disk = self.core.disk.clone();
        let path = self.core.path(id);
        let dir = self.core.dir.join(id.cell.to_string());
        disk.create_dir_all(&dir).await?;
        let open = OpenFileOptions { create: CreateMode::New, queue: DiskQueue::Bulk };
        let file = disk.open(&path, open).await?;
        let salt = self.core.random.next_u64() as u32;
        let begun = async {
            file.write_at(0, head(id, salt)).await?;
            file.sync().await?;
            disk.sync_dir(&dir).await
        };
        if let Err(error) = begun.await {
            // tidy: allow(dropped-error) the next startup removes the file
            drop(disk.remove(&path).await);
            return Err(error);
        }
        let active = ActiveSegment {
            file,
            salt,
            offset: SEGMENT_HEADER_BYTES,
            batch: 1,
            records: 0,
            last_used: self.appends,
        };
        self.active.insert(id, active);
        let state = FileState {
            salt,
            bytes: SEGMENT_HEADER_BYTES,
            length_verified: true,
            revision: 0,
            entry_location: EntryLocation::InMemory(Arc::default()),
            indexing_deferred: false,
            last_known_max_sealed: None,
        };
        self.core.state.lock().files.insert(id, state);
        Ok(id)
    }

    /// Writes a batch, syncs it, reads it back and compares it, and only then makes its records
    /// visible.
    async fn write_batch(
        &mut self,
        id: SegmentId,
        records: Vec<ArchiveRecord>,
    ) -> Result<(), ArchiveError> {
        let Some(active) = self.active.get_mut(&id) else {
            return Err(ArchiveError::Closed);
        };
        let encoder = BatchEncoder { cell: id.cell, salt: active.salt, batch: active.batch };
        let offset = active.offset;
        let encode = move || (encode(encoder, &records), records);
        let (bytes, records) = self.core.compute.run(encode).await;
        let commit = Commit { offset, bytes: bytes.clone(), trailer: encoder.marker() };
        active.file.commit(commit).await?;
        let read = active.file.read_at(offset, bytes.len()).await?;
        let compare = move || compare(encoder, offset, read, &records);
        let Some(stored) = self.core.compute.run(compare).await else {
            let what = "the data read back differs from the data written";
            let damage = self.core.report_damage(id, offset, what);
            return Err(io::Error::other(damage.to_string()).into());
        };
        active.offset += (bytes.len() + MARKER_BYTES) as u64;
        active.batch += 1;
        active.records += stored.len() as u32;
        active.last_used = self.appends;
        let mut state = self.core.state.lock();
        if let Some(file) = state.files.get_mut(&id) {
            file.bytes = active.offset;
            if let EntryLocation::InMemory(entries) = &mut file.entry_location {
                let entries = Arc::make_mut(entries);
                stored.iter().for_each(|(stored, location)| entries.insert(stored, *location));
            }
        }
        Ok(())
    }

    /// Stops writing to a file after a failed write. Its acknowledged records remain, and the
    /// failed batch is truncated.
    async fn abandon(&mut self, id: SegmentId) {
        let Some(active) = self.active.get(&id) else {
            return;
        };
        // tidy: allow(dropped-error) the next startup accepts only intact blocks
        drop(active.file.truncate(active.offset).await);
        self.finish_file(id).await;
    }

    /// Stops writing to a file and moves its entries to the index. If the disk has no space for
    /// that, the entries stay in memory.
    async fn finish_file(&mut self, id: SegmentId) {
        let Some(active) = self.active.remove(&id) else {
            return;
        };
        if active.records == 0 {
            self.core.state.lock().files.remove(&id);
            self.core.close_handle(id);
            // tidy: allow(dropped-error) the file has no records
            drop(self.core.disk.remove(&self.core.path(id)).await);
            return;
        }
        // tidy: allow(dropped-error) only the last sync marker is not durable yet
        drop(active.file.sync().await);
        let has_space = self.core.has_space_for_index().await;
        let (index, entries, bytes) = {
            let mut state = self.core.state.lock();
            let index = state.index.clone().filter(|_| state.is_index_ready());
            let can_defer = state.can_defer(active.records);
            let Some(file) = state.files.get_mut(&id) else {
                return;
            };
            let EntryLocation::InMemory(entries) = &file.entry_location else {
                return;
            };
            let entries = entries.clone();
            if !has_space && can_defer {
                file.defer_indexing(entries);
                drop(state);
                self.core.start_index_builder();
                return;
            }
            (index.filter(|_| has_space), entries, file.bytes)
        };
        let mut summary = None;
        if let Some(index) = index {
            match self.core.write_file_entries(&index, id, entries, bytes).await {
                Ok(written) => summary = Some((index.generation, written)),
                Err(fault) => self.core.reset_index(index.generation, &fault),
            }
        }
        let mut state = self.core.state.lock();
        let current = state.index.as_ref().map(|index| index.generation);
        if let Some(file) = state.files.get_mut(&id) {
            match summary {
                Some((generation, summary)) if Some(generation) == current => {
                    file.entry_location = EntryLocation::Indexed(summary);
                }
                _ => file.unindex(id),
            }
        }
        drop(state);
        self.core.start_index_builder();
    }

    /// Discards the records of `cell` in the inclusive `ranges` and marks the affected files for
    /// reindexing.
    async fn discard(
        &mut self,
        cell: u32,
        ranges: &[(SealPosition, SealPosition)],
    ) -> Result<(), ArchiveError> {
        let actives: Vec<SegmentId> =
            self.active.keys().copied().filter(|file| file.cell == cell).collect();
        for file in actives {
            self.finish_file(file).await;
        }
        let discards: Vec<Discard> = {
            let state = self.core.state.lock();
            let files = state.files.iter().filter(|(file, _)| file.cell == cell);
            let cuts: BTreeMap<SegmentId, u64> =
                files.map(|(id, file)| (*id, file.bytes)).collect();
            let added = ranges.iter().map(|&(from, to)| Discard {
                cell,
                from,
                to,
                file_lengths: cuts.clone(),
            });
            let all = state.discards.iter().filter(|discard| discard.cell == cell);
            all.cloned().chain(added).collect()
        };
        self.core.store_discards(cell, discards).await?;
        let mut state = self.core.state.lock();
        for (id, file) in &mut state.files {
            let overlaps = |summary: &super::index::pages::FileSummary| {
                ranges.iter().any(|(from, to)| summary.sealed.overlaps(&(from.sealed..=to.sealed)))
            };
            let affected = match &file.entry_location {
                EntryLocation::Indexed(summary) => overlaps(summary),
                EntryLocation::InMemory(_) | EntryLocation::Unindexed => true,
            };
            if id.cell == cell && affected {
                file.unindex(*id);
            }
        }
        drop(state);
        self.core.start_index_builder();
        Ok(())
    }

    async fn prune(&mut self, policies: &[CellRetention]) -> Result<PruneReport, ArchiveError> {
        let PruneSelection { files: doomed, eviction_watermarks } =
            self.core.select_for_pruning(policies);
        let mut deferred_watermarks = Vec::new();
        for (cell, watermark) in eviction_watermarks {
            let stored = self.core.store_eviction_watermark(cell, watermark).await;
            match stored.map_err(ArchiveError::from) {
                // Store the watermark after the deletions have freed space. After a crash in
                // between, the evicted records are fetched again and then evicted again.
                Err(ArchiveError::NoSpace { .. }) => deferred_watermarks.push((cell, watermark)),
                stored => stored?,
            }
        }
        let mut dropped = PruneProgress::default();
        for &file in &doomed {
            self.active.remove(&file);
            self.core.delete_file(file, &mut dropped).await?;
        }
        for (cell, watermark) in deferred_watermarks {
            self.core.store_eviction_watermark(cell, watermark).await?;
        }
        // Remove deleted files from the discards, because a new file may reuse the name of a
        // deleted one.
        let cells: BTreeSet<u32> = {
            let state = self.core.state.lock();
            let named = |discard: &&Discard| {
                doomed.iter().any(|file| discard.file_lengths.contains_key(file))
            };
            state.discards.iter().filter(named).map(|discard| discard.cell).collect()
        };
        for cell in cells {
            let discards = self.core.state.lock().discards.clone();
            let of_cell = discards.into_iter().filter(|discard| discard.cell == cell);
            self.core.store_discards(cell, of_cell.collect()).await?;
        }
        Ok(dropped.pruned)
    }
}

/// Validates a batch against the size limits before anything is written.
fn validate(records: &[ArchiveRecord]) -> Result<(), ArchiveError> {
    let bytes: usize = records.iter().map(|record| record.blob.len()).sum();
    let Some(first) = records.first() else {
        return Ok(());
    };
    let refused = |record: &ArchiveRecord, what| {
        Err(ArchiveError::LimitExceeded {
            cell: record.cell,
            conversation: record.conversation,
            what,
        })
    };
    for record in records {
        if record.blob.len() > BLOB_BYTES_MAX {
            return refused(record, "the content exceeds the size limit for one record");
        }
        if record.customer.len() > CUSTOMER_BYTES_MAX || record.agents.len() > AGENTS_MAX {
            return refused(record, "the customer key is too long, or there are too many agents");
        }
        if record.agents.iter().any(|name| name.len() > NAME_BYTES_MAX) {
            return refused(record, "an agent name is too long");
        }
        if day_from_unix_ms(record.closed_wall_ms).is_none_or(|day| day == u16::MAX) {
            return refused(record, "the close time is out of range");
        }
    }
    if records.len() > APPEND_RECORDS_MAX || (records.len() > 1 && bytes > APPEND_BYTES_MAX) {
        return refused(first, "the batch exceeds the record or byte limit for one append");
    }
    Ok(())
}

fn encode(encoder: BatchEncoder, records: &[ArchiveRecord]) -> Bytes {
    let mut out = Vec::new();
    let mut rest = records;
    while !rest.is_empty() {
        let (block, more) = rest.split_at(block::records_for_next_block(rest));
        encoder.put_block(&mut out, block);
        rest = more;
    }
    out.into()
}

/// Decodes the bytes that were read back and returns the records with their locations. Returns
/// `None` if they differ from `records`.
fn compare(
    encoder: BatchEncoder,
    offset: u64,
    read: Bytes,
    records: &[ArchiveRecord],
) -> Option<Vec<(HashedRecord, RecordLocation)>> {
    let window = ScanWindow {
        salt: encoder.salt,
        cell: encoder.cell,
        base: offset,
        bytes: read,
        is_last: true,
        invalid_since: None,
    };
    let mut found = Vec::with_capacity(records.len());
    let scanned = window.scan(|offset, block| {
        for (number, stored) in block.into_iter().enumerate() {
            let location = RecordLocation { offset: offset as u32, number: number as u8 };
            found.push((stored, location));
        }
    });
    let intact = scanned.invalid_since.is_none() && scanned.damages.is_empty();
    let same = found.iter().map(|(stored, _)| &stored.record).eq(records);
    (intact && same).then_some(found)
}
