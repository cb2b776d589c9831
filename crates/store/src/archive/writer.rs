//! The archive's writer task, which runs appends, discards and pruning one at a time.
//!
//! A record becomes visible only after it has been synced, read back and compared. A file is never
//! written again after a failed write or sync. Lookups (`lookup`) and the indexing of rescanned
//! files (`index_builder`) run concurrently with this task.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use runtime::day::day_of;
use runtime::mailbox::Receiver;
use runtime::{Commit, Create, DiskFile, DiskLane, Open};
use tokio::sync::oneshot;

use super::block::{self, Kept};
use super::core::{Core, FileState, Holds};
use super::discard::Discard;
use super::entries::Place;
use super::lookup::Query;
use super::prune::{Doomed, Dropped};
use super::reader::{Read, Reader};
use super::segment::{FileId, MARKER_BYTES, SEGMENT_HEAD_BYTES, Stamp, Window, head};
use super::sums::LABELS_MAX;
use super::types::{
    AGENTS_MAX, APPEND_BYTES_MAX, APPEND_RECORDS_MAX, ArchiveError, BLOB_BYTES_MAX,
    CUSTOMER_BYTES_MAX, Keep, NAME_BYTES_MAX, Pruned, Record, Sealing,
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
const NAME_TRIES_MAX: usize = 16;

pub type Answer<T> = oneshot::Sender<Result<T, ArchiveError>>;

/// A request to the writer task.
pub enum Mail {
    Append(Vec<Record>, Answer<()>),
    Discard {
        cell: u32,
        from: Sealing,
        to: Sealing,
        answer: Answer<()>,
    },
    Forgo {
        cell: u32,
        upto: u64,
        answer: Answer<()>,
    },
    Prune {
        keeps: Vec<Keep>,
        answer: Answer<Pruned>,
    },
    Close(oneshot::Sender<()>),
}

/// A segment file that is open for writing.
struct Active {
    file: Arc<dyn DiskFile>,
    salt: u32,
    /// The file offset of the next batch.
    offset: u64,
    /// The sequence number of the next batch.
    batch: u64,
    records: u32,
    /// The value of the append counter when the file was last written.
    used: u64,
}

pub struct Writer {
    pub core: Arc<Core>,
    mail: Receiver<Mail>,
    active: BTreeMap<FileId, Active>,
    appends: u64,
}

impl Writer {
    pub fn new(core: Arc<Core>, mail: Receiver<Mail>) -> Self {
        Self {
            core,
            mail,
            active: BTreeMap::new(),
            appends: 0,
        }
    }

    /// Processes requests until the archive is closed or every handle is dropped.
    pub async fn run(mut self) {
        let mut closing = None;
        while let Some(mail) = self.mail.recv().await {
            // The caller may have stopped waiting. The request is carried out regardless.
            match mail {
                Mail::Append(records, answer) => drop(answer.send(self.append(records).await)),
                Mail::Discard {
                    cell,
                    from,
                    to,
                    answer,
                } => drop(answer.send(self.discard(cell, &[(from, to)]).await)),
                Mail::Forgo { cell, upto, answer } => {
                    let noted = self.core.store_floor(cell, upto).await;
                    drop(answer.send(noted.map_err(ArchiveError::from)));
                }
                Mail::Prune { keeps, answer } => {
                    drop(answer.send(self.prune(&keeps).await));
                }
                Mail::Close(answer) => {
                    closing = Some(answer);
                    break;
                }
            }
        }
        self.mail.close();
        if closing.is_some() {
            self.complete_all().await;
        }
        self.end().await;
        if let Some(closing) = closing {
            let _ = closing.send(());
        }
    }

    async fn end(&mut self) {
        let index = {
            let mut state = self.core.state.lock();
            state.closed = true;
            state.index.take()
        };
        self.core.whole.send_replace(false);
        if let Some(index) = index
            && let Err(fault) = index.close().await
        {
            tracing::warn!(%fault, "failed to close the archive index");
        }
    }

    async fn complete_all(&mut self) {
        while let Some((&file, _)) = self.active.first_key_value() {
            self.complete(file).await;
        }
    }

    async fn append(&mut self, mut records: Vec<Record>) -> Result<(), ArchiveError> {
        self.appends += 1;
        check(&records)?;
        records.sort_by_key(|record| (record.cell, record.sealing()));
        let fresh = self.fresh(records).await?;
        let mut groups: BTreeMap<(u32, u16), Vec<Record>> = BTreeMap::new();
        for record in fresh {
            let day = day_of(record.closed_wall_ms).unwrap_or(u16::MAX);
            groups.entry((record.cell, day)).or_default().push(record);
        }
        for ((cell, day), records) in groups {
            let file = self.file_for(cell, day).await?;
            if let Err(error) = self.put(file, records).await {
                self.abandon(file).await;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Returns the records that are not stored yet. Damaged stored copies are discarded so that the
    /// new records replace them.
    async fn fresh(&mut self, records: Vec<Record>) -> Result<Vec<Record>, ArchiveError> {
        let queries = records
            .iter()
            .map(|record| Query::of_conversation(record.cell, record.conversation));
        let found = self.core.look_up(queries.collect()).await?;
        let mut reader = Reader::new(self.core.clone());
        let mut fresh: Vec<Record> = Vec::with_capacity(records.len());
        let mut giving_way: BTreeMap<u32, Vec<(Sealing, Sealing)>> = BTreeMap::new();
        for (record, hits) in records.into_iter().zip(found) {
            let conflict = ArchiveError::Conflict {
                cell: record.cell,
                conversation: record.conversation,
            };
            let same = |other: &Record| {
                (other.cell, other.conversation) == (record.cell, record.conversation)
            };
            if let Some(twin) = fresh.iter().rfind(|other| same(other)) {
                if twin.blob != record.blob {
                    return Err(conflict);
                }
                continue;
            }
            match reader.any(&hits).await? {
                Read::Kept(kept) if kept.blob_hash == record.blob_hash() => continue,
                Read::Kept(_) => return Err(conflict),
                Read::Damaged(_) => {
                    let at = (record.sealing(), record.sealing());
                    giving_way.entry(record.cell).or_default().push(at);
                }
                Read::Gone => {}
            }
            fresh.push(record);
        }
        for (cell, ranges) in giving_way {
            self.discard(cell, &ranges).await?;
        }
        Ok(fresh)
    }

    /// Returns the file for the next batch of `cell` and `day`, finishing and creating files as
    /// needed.
    async fn file_for(&mut self, cell: u32, day: u16) -> Result<FileId, ArchiveError> {
        let records: u32 = self.active.values().map(|active| active.records).sum();
        let fullest = self.active.iter().max_by_key(|(_, active)| active.records);
        if let Some((&file, _)) = fullest.filter(|_| records >= ACTIVE_RECORDS_MAX) {
            self.complete(file).await;
        }
        let open = self
            .active
            .iter()
            .find(|(file, _)| (file.cell, file.day) == (cell, day));
        if let Some((&file, active)) = open {
            let segment_bytes = self.core.options.segment_bytes.min(SEGMENT_BYTES_MAX);
            if active.offset < segment_bytes && active.records < FILE_RECORDS_MAX {
                return Ok(file);
            }
            self.complete(file).await;
        }
        if self.active.len() >= ACTIVE_FILES_MAX {
            let idle = self.active.iter().min_by_key(|(_, active)| active.used);
            if let Some((&file, _)) = idle {
                self.complete(file).await;
            }
        }
        let first = {
            let state = self.core.state.lock();
            let of_day = state
                .files
                .keys()
                .rfind(|file| (file.cell, file.day) == (cell, day));
            of_day.map_or(Some(0), |file| file.number.checked_add(1))
        };
        let numbers = first.into_iter().flat_map(|first| first..=u16::MAX);
        for number in numbers.take(NAME_TRIES_MAX) {
            match self.create(FileId { cell, day, number }).await {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => return Ok(created?),
            }
        }
        Err(io::Error::other("no segment file name is available for this day").into())
    }

    async fn create(&mut self, id: FileId) -> io::Result<FileId> {
        let disk = self.core.disk.clone();
        let path = self.core.path(id);
        let dir = self.core.dir.join(id.cell.to_string());
        disk.create_dir_all(&dir).await?;
        let open = Open {
            create: Create::New,
            lane: DiskLane::Bulk,
        };
        let file = disk.open(&path, open).await?;
        let salt = self.core.random.next_u64() as u32;
        let begun = async {
            file.write_at(0, head(id, salt)).await?;
            file.sync().await?;
            disk.sync_dir(&dir).await
        };
        if let Err(error) = begun.await {
            // Free the space. If this fails, the file is removed at the next startup.
            drop(disk.remove(&path).await);
            return Err(error);
        }
        let active = Active {
            file,
            salt,
            offset: SEGMENT_HEAD_BYTES,
            batch: 1,
            records: 0,
            used: self.appends,
        };
        self.active.insert(id, active);
        let state = FileState {
            salt,
            bytes: SEGMENT_HEAD_BYTES,
            settled: true,
            revision: 0,
            holds: Holds::Active(Arc::default()),
            waits: false,
            newest_before: None,
        };
        self.core.state.lock().files.insert(id, state);
        Ok(id)
    }

    /// Writes a batch, syncs it, reads it back and compares it, and only then makes its records
    /// visible.
    async fn put(&mut self, id: FileId, records: Vec<Record>) -> Result<(), ArchiveError> {
        let Some(active) = self.active.get_mut(&id) else {
            return Err(ArchiveError::Closed);
        };
        let stamp = Stamp {
            cell: id.cell,
            salt: active.salt,
            batch: active.batch,
        };
        let offset = active.offset;
        let encode = move || (encode(stamp, &records), records);
        let (bytes, records) = self.core.compute.run(encode).await;
        let commit = Commit {
            offset,
            bytes: bytes.clone(),
            trailer: stamp.marker(),
        };
        active.file.commit(commit).await?;
        let read = active.file.read_at(offset, bytes.len()).await?;
        let compare = move || compare(stamp, offset, read, &records);
        let Some(kept) = self.core.compute.run(compare).await else {
            let what = "the data read back differs from the data written";
            let damage = self.core.damaged(id, offset, what);
            return Err(io::Error::other(damage.to_string()).into());
        };
        active.offset += (bytes.len() + MARKER_BYTES) as u64;
        active.batch += 1;
        active.records += kept.len() as u32;
        active.used = self.appends;
        let mut state = self.core.state.lock();
        if let Some(file) = state.files.get_mut(&id) {
            file.bytes = active.offset;
            if let Holds::Active(entries) = &mut file.holds {
                let entries = Arc::make_mut(entries);
                kept.iter()
                    .for_each(|(kept, place)| entries.insert(kept, *place));
            }
        }
        Ok(())
    }

    /// Finishes a file after a failed write. Its acknowledged records remain, and the failed batch
    /// is truncated.
    async fn abandon(&mut self, id: FileId) {
        let Some(active) = self.active.get(&id) else {
            return;
        };
        // If truncation fails, the next startup scans the leftover bytes and accepts only intact
        // blocks.
        drop(active.file.truncate(active.offset).await);
        self.complete(id).await;
    }

    /// Stops writing to a file and moves its entries to the index. If the disk has no space for
    /// that, the entries stay in memory.
    async fn complete(&mut self, id: FileId) {
        let Some(active) = self.active.remove(&id) else {
            return;
        };
        if active.records == 0 {
            self.core.state.lock().files.remove(&id);
            self.core.forget_handle(id);
            drop(self.core.disk.remove(&self.core.path(id)).await);
            return;
        }
        // This sync only persists the last sync marker. The records are already durable.
        drop(active.file.sync().await);
        let has_room = self.core.has_room().await;
        let (index, entries, bytes) = {
            let mut state = self.core.state.lock();
            let index = state.index.clone().filter(|_| state.is_whole());
            let lets_wait = state.lets_wait(active.records);
            let Some(file) = state.files.get_mut(&id) else {
                return;
            };
            let Holds::Active(entries) = &file.holds else {
                return;
            };
            let entries = entries.clone();
            if !has_room && lets_wait {
                file.wait(entries);
                drop(state);
                self.core.build();
                return;
            }
            (index.filter(|_| has_room), entries, file.bytes)
        };
        let mut mark = None;
        if let Some(index) = index {
            match self.core.write_run(&index, id, entries, bytes).await {
                Ok(written) => mark = Some((index.generation, written)),
                Err(fault) => self.core.fault(index.generation, &fault),
            }
        }
        let mut state = self.core.state.lock();
        let current = state.index.as_ref().map(|index| index.generation);
        if let Some(file) = state.files.get_mut(&id) {
            match mark {
                Some((generation, mark)) if Some(generation) == current => {
                    file.holds = Holds::Indexed(mark);
                }
                _ => file.unindex(id),
            }
        }
        drop(state);
        self.core.build();
    }

    /// Discards the records of `cell` in the inclusive `ranges` and marks the affected files for
    /// reindexing.
    async fn discard(
        &mut self,
        cell: u32,
        ranges: &[(Sealing, Sealing)],
    ) -> Result<(), ArchiveError> {
        let actives: Vec<FileId> = self
            .active
            .keys()
            .copied()
            .filter(|file| file.cell == cell)
            .collect();
        for file in actives {
            self.complete(file).await;
        }
        let discards: Vec<Discard> = {
            let state = self.core.state.lock();
            let files = state.files.iter().filter(|(file, _)| file.cell == cell);
            let cuts: BTreeMap<FileId, u64> = files.map(|(id, file)| (*id, file.bytes)).collect();
            let added = ranges.iter().map(|&(from, to)| Discard {
                cell,
                from,
                to,
                cuts: cuts.clone(),
            });
            let all = state.discards.iter().filter(|discard| discard.cell == cell);
            all.cloned().chain(added).collect()
        };
        self.core.store_discards(cell, discards).await?;
        let mut state = self.core.state.lock();
        for (id, file) in &mut state.files {
            let meets = |mark: &super::pages::Mark| {
                ranges
                    .iter()
                    .any(|(from, to)| mark.sealed.meets(&(from.sealed..=to.sealed)))
            };
            let concerned = match &file.holds {
                Holds::Indexed(mark) => meets(mark),
                Holds::Active(_) | Holds::Unindexed => true,
            };
            if id.cell == cell && concerned {
                file.unindex(*id);
            }
        }
        drop(state);
        self.core.build();
        Ok(())
    }

    async fn prune(&mut self, keeps: &[Keep]) -> Result<Pruned, ArchiveError> {
        let Doomed {
            files: doomed,
            floors,
        } = self.core.doomed(keeps);
        let mut noted_late = Vec::new();
        for (cell, floor) in floors {
            let noted = self.core.store_floor(cell, floor).await;
            match noted.map_err(ArchiveError::from) {
                // Store the watermark after the deletions have freed space. After a crash in
                // between, the evicted records are fetched again and then evicted again.
                Err(ArchiveError::NoSpace { .. }) => noted_late.push((cell, floor)),
                noted => noted?,
            }
        }
        let mut dropped = Dropped::default();
        for &file in &doomed {
            self.active.remove(&file);
            self.core.drop_file(file, &mut dropped).await?;
        }
        for (cell, floor) in noted_late {
            self.core.store_floor(cell, floor).await?;
        }
        // Remove deleted files from the discards, because a new file may reuse the name of a
        // deleted one.
        let cells: BTreeSet<u32> = {
            let state = self.core.state.lock();
            let named =
                |discard: &&Discard| doomed.iter().any(|file| discard.cuts.contains_key(file));
            state
                .discards
                .iter()
                .filter(named)
                .map(|discard| discard.cell)
                .collect()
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
fn check(records: &[Record]) -> Result<(), ArchiveError> {
    let bytes: usize = records.iter().map(|record| record.blob.len()).sum();
    let Some(first) = records.first() else {
        return Ok(());
    };
    let refused = |record: &Record, what| {
        Err(ArchiveError::Refused {
            cell: record.cell,
            conversation: record.conversation,
            what,
        })
    };
    if records.len() > APPEND_RECORDS_MAX || (records.len() > 1 && bytes > APPEND_BYTES_MAX) {
        return refused(first, "the batch exceeds the record or byte limit for one append");
    }
    for record in records {
        let labels = record.labels.iter().map(|label| &label.name);
        let names = record.agents.iter().chain(labels);
        if record.blob.len() > BLOB_BYTES_MAX {
            return refused(record, "the content exceeds the size limit for one record");
        }
        let too_many = record.agents.len() > AGENTS_MAX || record.labels.len() > LABELS_MAX;
        if record.customer.len() > CUSTOMER_BYTES_MAX || too_many {
            return refused(
                record,
                "the customer key is too long, or there are too many agents or labels",
            );
        }
        if names.into_iter().any(|name| name.len() > NAME_BYTES_MAX) {
            return refused(record, "an agent or label name is too long");
        }
        if day_of(record.closed_wall_ms).is_none_or(|day| day == u16::MAX) {
            return refused(record, "the close time is out of range");
        }
    }
    Ok(())
}

fn encode(stamp: Stamp, records: &[Record]) -> Bytes {
    let mut out = Vec::new();
    let mut rest = records;
    while !rest.is_empty() {
        let (block, more) = rest.split_at(block::fill(rest));
        stamp.put_block(&mut out, block);
        rest = more;
    }
    out.into()
}

/// Decodes the bytes that were read back and returns the records with their locations. Returns
/// `None` if they differ from `records`.
fn compare(
    stamp: Stamp,
    offset: u64,
    read: Bytes,
    records: &[Record],
) -> Option<Vec<(Kept, Place)>> {
    let window = Window {
        salt: stamp.salt,
        cell: stamp.cell,
        base: offset,
        bytes: read,
        last: true,
        suspect: None,
    };
    let mut found = Vec::with_capacity(records.len());
    let scanned = window.scan(|offset, block| {
        for (number, kept) in block.into_iter().enumerate() {
            let place = Place {
                offset: offset as u32,
                number: number as u8,
            };
            found.push((kept, place));
        }
    });
    let whole = scanned.suspect.is_none() && scanned.damages.is_empty();
    let same = found.iter().map(|(kept, _)| &kept.record).eq(records);
    (whole && same).then_some(found)
}
