//! The index builder: a background task that indexes segment files at startup and after a broken
//! index is set aside.
//!
//! The task ends only when every finished file is indexed or the archive is closed. If the disk has
//! no space for the index, entries are kept in memory, and the builder still records each file's
//! highest seal index so that the file can be pruned. `core` decides when an index is broken.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use platform::DiskFile;
use platform::disk::index::{Index, IndexChange, IndexError};

use super::IndexHandle;
use super::entries::{FileEntries, IndexTable, RecordLocation};
use super::pages::{FileSummary, SUMMARY_PREFIX, pages, prefix};
use crate::archive::core::{ArchiveCore, EntryLocation, FileState};
use crate::archive::discard::Discard;
use crate::archive::segment::{
    MARKER_BYTES, SEGMENT_HEADER_BYTES, ScanWindow, SegmentId, WINDOW_BYTES, WindowScanResult,
};
use crate::archive::types::ArchiveNotice;

/// Initial retry delay after an index or disk failure. It doubles with each consecutive failure.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Number of failed attempts to read a file after which its unreadable parts are skipped as
/// damaged.
const READ_ATTEMPTS_MAX: u32 = 3;
/// Number of bytes skipped per failed read: one disk sector.
const SECTOR_BYTES: usize = 4 << 10;

impl ArchiveCore {
    /// Starts the builder task, unless it is already running or has nothing to do.
    pub fn start_index_builder(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let whole = state.is_index_ready();
        let waits = state.files.values().any(|file| file.indexing_deferred);
        let start = (!whole || waits) && !state.building && !state.closed;
        state.building |= start;
        self.index_ready.send_replace(whole);
        drop(state);
        if start {
            let builder = IndexBuilder { core: self.clone(), backoff: BACKOFF_MIN, failures: 0 };
            self.executor.spawn("archive-index", builder.run()).detach();
        }
    }

    /// Writes the entries and summary of `file` to the index, replacing any previous entries for
    /// that file.
    pub async fn write_file_entries(
        &self,
        index: &IndexHandle,
        file: SegmentId,
        entries: Arc<FileEntries>,
        bytes: u64,
    ) -> Result<Arc<FileSummary>, IndexError> {
        let sort = move || (FileSummary::build(file, &entries, bytes), pages(file, &entries));
        let (summary, run) = self.compute.run(sort).await;
        let key = FileSummary::key(file);
        let value = summary.encode(&key);
        let write = move |index: &mut dyn Index| {
            index.check()?;
            let mut changes = removal_changes(index, file)?;
            changes.extend(run.into_iter().map(|(key, value)| (key, Some(value))));
            changes.push((key, Some(value)));
            index.write(changes)?;
            index.flush()
        };
        index.run(write).await?;
        Ok(Arc::new(summary))
    }
}

/// Returns the index changes that remove all pages and the summary of `file`.
pub fn removal_changes(index: &dyn Index, file: SegmentId) -> Result<Vec<IndexChange>, IndexError> {
    let mut changes = Vec::new();
    let tables = IndexTable::ALL.map(|table| table as u8);
    for table in tables.into_iter().chain([SUMMARY_PREFIX]) {
        index.scan_prefix(&prefix(table, file), &mut |key, _| {
            changes.push((key.to_vec(), None));
        })?;
    }
    Ok(changes)
}

struct IndexBuilder {
    core: Arc<ArchiveCore>,
    backoff: Duration,
    /// Number of consecutive failures for the current step.
    failures: u32,
}

/// The result of scanning one segment file.
struct ScannedFile {
    entries: FileEntries,
    /// The offset at which the valid content ends.
    end: u64,
    torn: bool,
    /// The file's revision counter when the scan started, used to detect that the scan has become
    /// stale.
    revision: u64,
}

impl IndexBuilder {
    async fn run(mut self) {
        while let Some(step) = self.next_step() {
            let done = match step {
                BuildStep::ReplaceIndex => self.replace_index().await,
                BuildStep::IndexFile(index, file) => self.index_file(index, file).await,
            };
            match done {
                Ok(()) => (self.backoff, self.failures) = (BACKOFF_MIN, 0),
                Err(error) => {
                    self.failures += 1;
                    tracing::warn!(%error, "failed to build the archive index; retrying");
                    tokio::time::sleep(self.backoff).await;
                    self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
                }
            }
        }
    }

    /// Returns the next step, or `None` if there is no more work.
    fn next_step(&self) -> Option<BuildStep> {
        let mut state = self.core.state.lock();
        let unindexed = |file: &FileState| matches!(file.entry_location, EntryLocation::Unindexed);
        let first = |wanted: &dyn Fn(&FileState) -> bool| {
            let mut files = state.files.iter();
            files.find(|(_, file)| wanted(file)).map(|(id, _)| *id)
        };
        let unknown = first(&|file| unindexed(file) && file.last_known_max_sealed.is_none());
        let file = unknown.or_else(|| first(&unindexed));
        let file = file.or_else(|| first(&|file| file.indexing_deferred));
        let step = match (&state.index, file) {
            _ if state.closed => None,
            // No index can be opened at the moment, so scan the file without one.
            (None, Some(file)) if self.failures > 0 && unknown.is_some() => {
                Some(BuildStep::IndexFile(None, file))
            }
            (None, _) => Some(BuildStep::ReplaceIndex),
            (Some(index), Some(file)) => Some(BuildStep::IndexFile(Some(index.clone()), file)),
            (Some(_), None) => None,
        };
        state.building = step.is_some();
        // The index can be ready before the builder ends, because entries may still be in memory
        // waiting for disk space.
        self.core.index_ready.send_replace(state.is_index_ready());
        step
    }

    /// Replaces a broken index with an empty one.
    async fn replace_index(&self) -> io::Result<()> {
        let broken = self.core.state.lock().broken_index.take();
        if let Some(broken) = broken
            && let Err(fault) = broken.close().await
        {
            tracing::warn!(%fault, "failed to close the broken archive index; abandoning its thread");
        }
        if !self.core.has_space_for_index().await {
            return Err(no_space_error());
        }
        let generation = self.core.state.lock().generation + 1;
        let index = IndexHandle::replace(&self.core.opener, &self.core.dir, generation).await;
        let index = index.map_err(io::Error::other)?;
        let mut state = self.core.state.lock();
        state.generation = generation;
        state.index = Some(index);
        Ok(())
    }

    async fn index_file(&self, index: Option<IndexHandle>, file: SegmentId) -> io::Result<()> {
        let _locations = self.core.locations.read().await;
        let has_space = self.core.has_space_for_index().await;
        let waits = |file: &FileState| file.indexing_deferred;
        if !has_space && self.core.state.lock().files.get(&file).is_some_and(waits) {
            return Err(no_space_error());
        }
        let Some(built) = self.scan(file).await? else {
            return Ok(());
        };
        let Some(index) = index.filter(|_| has_space) else {
            return self.keep_in_memory(file, built).await;
        };
        let ScannedFile { entries, end, torn, revision } = built;
        if torn {
            self.core.truncate_torn_tail(file, end).await?;
        }
        let run = self.core.write_file_entries(&index, file, Arc::new(entries), end);
        match run.await {
            Ok(summary) => {
                let mut state = self.core.state.lock();
                let current = state.generation == index.generation && state.index.is_some();
                let Some(found) = state.files.get_mut(&file) else {
                    return Ok(());
                };
                found.bytes = end;
                found.length_verified = true;
                if current && found.revision == revision {
                    found.entry_location = EntryLocation::Indexed(summary);
                    found.indexing_deferred = false;
                    state.built_bytes += end;
                }
            }
            Err(fault) => self.core.reset_index(index.generation, &fault),
        }
        Ok(())
    }

    /// Keeps the result of a file scan in memory while it cannot be written to the index.
    ///
    /// Stores all entries if the memory limit allows. Otherwise stores only the highest seal index
    /// (the log index at which a conversation became immutable), which pruning needs. Returns an
    /// error if this made no progress.
    async fn keep_in_memory(&self, file: SegmentId, built: ScannedFile) -> io::Result<()> {
        if built.torn {
            self.core.truncate_torn_tail(file, built.end).await?;
        }
        let newest = built.entries.max_sealed(file);
        let mut state = self.core.state.lock();
        let can_defer = state.can_defer(built.entries.records);
        let Some(found) = state.files.get_mut(&file) else {
            return Ok(());
        };
        (found.bytes, found.length_verified) = (built.end, true);
        if found.revision != built.revision {
            return Ok(());
        }
        if can_defer {
            found.defer_indexing(Arc::new(built.entries));
            return Ok(());
        }
        match std::mem::replace(&mut found.last_known_max_sealed, newest) {
            None => Ok(()),
            Some(_) => Err(no_space_error()),
        }
    }

    /// Collects the inputs for a scan of `file`. Returns `None` if the file no longer exists.
    async fn scan_input(&self, file: SegmentId) -> io::Result<Option<ScanInput>> {
        let handle = match self.core.handle(file).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.core.report_damage(file, 0, "the file is missing");
                self.core.state.lock().files.remove(&file);
                return Ok(None);
            }
            handle => handle?,
        };
        let state = self.core.state.lock();
        let of_cell = state.discards.iter().filter(|discard| discard.cell == file.cell);
        let discards = of_cell.cloned().collect();
        Ok(state.files.get(&file).map(|found| ScanInput {
            handle,
            salt: found.salt,
            bytes: found.bytes,
            length_verified: found.length_verified,
            revision: found.revision,
            discards: Arc::new(discards),
        }))
    }

    /// Scans a whole segment file. Returns `None` if the file no longer exists.
    async fn scan(&self, file: SegmentId) -> io::Result<Option<ScannedFile>> {
        let Some(scan) = self.scan_input(file).await? else {
            return Ok(None);
        };
        let ScanInput { handle, salt, bytes, length_verified, revision, discards } = scan;
        let mut entries = FileEntries::default();
        let mut scanned =
            WindowScanResult { next: SEGMENT_HEADER_BYTES, ..WindowScanResult::default() };
        while scanned.next < bytes {
            let wanted = (bytes - scanned.next).min(WINDOW_BYTES as u64);
            let read = self.read_window(&*handle, scanned.next, wanted as usize).await?;
            let read_to = scanned.next + read.len() as u64;
            let is_short = (read.len() as u64) < wanted;
            // The last sync marker is not itself synced, so a file that lacks only that marker is
            // intact.
            if is_short && read_to + (MARKER_BYTES as u64) < bytes {
                self.core.report_damage(
                    file,
                    read_to,
                    "the file is shorter than its recorded length",
                );
            }
            if read.is_empty() {
                break;
            }
            let window = ScanWindow {
                salt,
                cell: file.cell,
                base: scanned.next,
                bytes: read,
                is_last: is_short || read_to >= bytes,
                invalid_since: scanned.invalid_since,
            };
            let discards = discards.clone();
            let job = move || collect_entries(window, file, entries, &discards);
            (scanned, entries) = self.core.compute.run(job).await;
            for (from, _) in &scanned.damages {
                self.core.report_damage(file, *from, "record checksum mismatch");
            }
        }
        if let Some(from) = scanned.invalid_since.filter(|_| length_verified) {
            self.core.report_damage(file, from, "record checksum mismatch");
        }
        if !length_verified {
            // A killed process may have written to the file without syncing it.
            handle.sync().await?;
        }
        let torn = scanned.invalid_since.filter(|_| !length_verified);
        Ok(Some(ScannedFile {
            entries,
            end: torn.unwrap_or(bytes),
            torn: torn.is_some(),
            revision,
        }))
    }

    /// Reads up to `bytes` bytes at offset `at`. After repeated failures, substitutes zeros for the
    /// unreadable sectors.
    async fn read_window(&self, file: &dyn DiskFile, at: u64, bytes: usize) -> io::Result<Bytes> {
        let read = file.read_at(at, bytes).await;
        if read.is_ok() || self.failures < READ_ATTEMPTS_MAX {
            return read;
        }
        let mut window = BytesMut::with_capacity(bytes);
        while window.len() < bytes {
            let part = (bytes - window.len()).min(SECTOR_BYTES);
            let offset = at + window.len() as u64;
            let read = file.read_at(offset, part).await.unwrap_or_default();
            let whole = window.len() + part;
            window.extend_from_slice(&read);
            window.resize(whole, 0);
        }
        Ok(window.freeze())
    }
}

/// The inputs of a file scan, copied from the shared state.
struct ScanInput {
    handle: Arc<dyn DiskFile>,
    salt: u32,
    bytes: u64,
    length_verified: bool,
    revision: u64,
    discards: Arc<Vec<Discard>>,
}

enum BuildStep {
    ReplaceIndex,
    /// Scan a file. If there is no index, the scan only collects the information that is kept in
    /// memory.
    IndexFile(Option<IndexHandle>, SegmentId),
}

fn no_space_error() -> io::Error {
    let kind = io::ErrorKind::StorageFull;
    io::Error::new(
        kind,
        "not enough disk space for the archive index; free up space on the data directory's disk",
    )
}

fn collect_entries(
    window: ScanWindow,
    file: SegmentId,
    mut entries: FileEntries,
    discards: &[Discard],
) -> (WindowScanResult, FileEntries) {
    let scanned = window.scan(|offset, block| {
        for (number, stored) in block.iter().enumerate() {
            let at = stored.record.seal_position();
            if !discards.iter().any(|discard| discard.covers(file, offset, at)) {
                let location = RecordLocation { offset: offset as u32, number: number as u8 };
                entries.insert(stored, location);
            }
        }
    });
    (scanned, entries)
}

impl ArchiveCore {
    /// Durably truncates a torn tail, which was never acknowledged, from a file.
    async fn truncate_torn_tail(&self, file: SegmentId, end: u64) -> io::Result<()> {
        let handle = self.handle(file).await?;
        handle.truncate(end).await?;
        handle.sync().await?;
        let notice = ArchiveNotice::TornTailTruncated { file: self.path(file), offset: end };
        tracing::warn!(%notice, "archive");
        self.state.lock().push_notice(notice);
        Ok(())
    }
}
