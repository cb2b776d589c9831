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
use runtime::DiskFile;
use runtime::index::{Change, Index, IndexFault};

use super::core::{Core, FileState, Holds};
use super::discard::Discard;
use super::entries::{Entries, Place, Table};
use super::index::Opened;
use super::pages::{MARKS, Mark, pages, prefix};
use super::segment::{FileId, MARKER_BYTES, SEGMENT_HEAD_BYTES, Scanned, WINDOW_BYTES, Window};
use super::types::ArchiveNotice;

/// Initial retry delay after an index or disk failure. It doubles with each consecutive failure.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Number of failed attempts to read a file after which its unreadable parts are skipped as
/// damaged.
const READ_TRIES_MAX: u32 = 3;
/// Number of bytes skipped per failed read: one disk sector.
const UNREADABLE_BYTES: usize = 4 << 10;

impl Core {
    /// Starts the builder task, unless it is already running or has nothing to do.
    pub fn build(self: &Arc<Self>) {
        let mut state = self.state.lock();
        let whole = state.is_whole();
        let waits = state.files.values().any(|file| file.waits);
        let start = (!whole || waits) && !state.building && !state.closed;
        state.building |= start;
        self.whole.send_replace(whole);
        drop(state);
        if start {
            let builder = Builder {
                core: self.clone(),
                pause: PAUSE_MIN,
                failures: 0,
            };
            self.lane.spawn("archive-index", builder.run()).detach();
        }
    }

    /// Writes the entries and summary of `file` to the index, replacing any previous entries for
    /// that file.
    pub async fn write_run(
        &self,
        index: &Opened,
        file: FileId,
        entries: Arc<Entries>,
        bytes: u64,
    ) -> Result<Arc<Mark>, IndexFault> {
        let sort = move || (Mark::of(file, &entries, bytes), pages(file, &entries));
        let (mark, run) = self.compute.run(sort).await;
        let key = Mark::key(file);
        let value = mark.encode(&key);
        let write = move |index: &mut dyn Index| {
            index.check()?;
            let mut changes = removal(index, file)?;
            changes.extend(run.into_iter().map(|(key, value)| (key, Some(value))));
            changes.push((key, Some(value)));
            index.write(changes)?;
            index.flush()
        };
        index.run(write).await?;
        Ok(Arc::new(mark))
    }
}

/// Returns the index changes that remove all pages and the summary of `file`.
pub fn removal(index: &dyn Index, file: FileId) -> Result<Vec<Change>, IndexFault> {
    let mut changes = Vec::new();
    let tables = Table::ALL.map(|table| table as u8);
    for table in tables.into_iter().chain([MARKS]) {
        index.each(&prefix(table, file), &mut |key, _| {
            changes.push((key.to_vec(), None));
        })?;
    }
    Ok(changes)
}

struct Builder {
    core: Arc<Core>,
    pause: Duration,
    /// Number of consecutive failures for the current step.
    failures: u32,
}

/// The result of scanning one segment file.
struct Built {
    entries: Entries,
    /// The offset at which the valid content ends.
    end: u64,
    torn: bool,
    /// The file's revision when the scan started.
    revision: u64,
}

impl Builder {
    async fn run(mut self) {
        while let Some(step) = self.next() {
            let done = match step {
                Step::Replace => self.replace().await,
                Step::File(index, file) => self.file(index, file).await,
            };
            match done {
                Ok(()) => (self.pause, self.failures) = (PAUSE_MIN, 0),
                Err(error) => {
                    self.failures += 1;
                    tracing::warn!(%error, "failed to build the archive index; retrying");
                    tokio::time::sleep(self.pause).await;
                    self.pause = (self.pause * 2).min(PAUSE_MAX);
                }
            }
        }
    }

    /// Returns the next step, or `None` if there is no more work.
    fn next(&self) -> Option<Step> {
        let mut state = self.core.state.lock();
        let unindexed = |file: &FileState| matches!(file.holds, Holds::Unindexed);
        let first = |wanted: &dyn Fn(&FileState) -> bool| {
            let mut files = state.files.iter();
            files.find(|(_, file)| wanted(file)).map(|(id, _)| *id)
        };
        let unknown = first(&|file| unindexed(file) && file.newest_before.is_none());
        let file = unknown.or_else(|| first(&unindexed));
        let file = file.or_else(|| first(&|file| file.waits));
        let step = match (&state.index, file) {
            _ if state.closed => None,
            // No index can be opened at the moment, so scan the file without one.
            (None, Some(file)) if self.failures > 0 && unknown.is_some() => {
                Some(Step::File(None, file))
            }
            (None, _) => Some(Step::Replace),
            (Some(index), Some(file)) => Some(Step::File(Some(index.clone()), file)),
            (Some(_), None) => None,
        };
        state.building = step.is_some();
        // The index can be ready before the builder ends, because entries may still be in memory
        // waiting for disk space.
        self.core.whole.send_replace(state.is_whole());
        step
    }

    /// Replaces a broken index with an empty one.
    async fn replace(&self) -> io::Result<()> {
        let broken = self.core.state.lock().broken.take();
        if let Some(broken) = broken
            && let Err(fault) = broken.close().await
        {
            tracing::warn!(%fault, "failed to close the broken archive index; abandoning its thread");
        }
        if !self.core.has_room().await {
            return Err(no_room());
        }
        let generation = self.core.state.lock().generation + 1;
        let index = Opened::replace(&self.core.opener, &self.core.dir, generation).await;
        let index = index.map_err(io::Error::other)?;
        let mut state = self.core.state.lock();
        state.generation = generation;
        state.index = Some(index);
        Ok(())
    }

    async fn file(&self, index: Option<Opened>, file: FileId) -> io::Result<()> {
        let has_room = self.core.has_room().await;
        let waits = |file: &FileState| file.waits;
        if !has_room && self.core.state.lock().files.get(&file).is_some_and(waits) {
            return Err(no_room());
        }
        let Some(built) = self.scan(file).await? else {
            return Ok(());
        };
        let Some(index) = index.filter(|_| has_room) else {
            return self.remember(file, built).await;
        };
        let Built {
            entries,
            end,
            torn,
            revision,
        } = built;
        if torn {
            self.core.cut(file, end).await?;
        }
        let run = self.core.write_run(&index, file, Arc::new(entries), end);
        match run.await {
            Ok(mark) => {
                let mut state = self.core.state.lock();
                let current = state.generation == index.generation && state.index.is_some();
                let Some(found) = state.files.get_mut(&file) else {
                    return Ok(());
                };
                found.bytes = end;
                found.settled = true;
                if current && found.revision == revision {
                    found.holds = Holds::Indexed(mark);
                    found.waits = false;
                    state.built_bytes += end;
                }
            }
            Err(fault) => self.core.fault(index.generation, &fault),
        }
        Ok(())
    }

    /// Keeps the result of a scan in memory while it cannot be written to the index.
    ///
    /// Stores all entries if the memory limit allows, and otherwise only the highest seal index,
    /// which pruning needs. Returns an error if this made no progress.
    async fn remember(&self, file: FileId, built: Built) -> io::Result<()> {
        if built.torn {
            self.core.cut(file, built.end).await?;
        }
        let newest = built.entries.newest(file);
        let mut state = self.core.state.lock();
        let lets_wait = state.lets_wait(built.entries.records);
        let Some(found) = state.files.get_mut(&file) else {
            return Ok(());
        };
        (found.bytes, found.settled) = (built.end, true);
        if found.revision != built.revision {
            return Ok(());
        }
        if lets_wait {
            found.wait(Arc::new(built.entries));
            return Ok(());
        }
        match std::mem::replace(&mut found.newest_before, newest) {
            None => Ok(()),
            Some(_) => Err(no_room()),
        }
    }

    /// Collects the inputs for a scan of `file`. Returns `None` if the file no longer exists.
    async fn begin(&self, file: FileId) -> io::Result<Option<Scan>> {
        let handle = match self.core.handle(file).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.core.damaged(file, 0, "the file is missing");
                self.core.state.lock().files.remove(&file);
                return Ok(None);
            }
            handle => handle?,
        };
        let state = self.core.state.lock();
        let of_cell = state
            .discards
            .iter()
            .filter(|discard| discard.cell == file.cell);
        let discards = of_cell.cloned().collect();
        Ok(state.files.get(&file).map(|found| Scan {
            handle,
            salt: found.salt,
            bytes: found.bytes,
            settled: found.settled,
            revision: found.revision,
            discards: Arc::new(discards),
        }))
    }

    /// Scans a whole segment file. Returns `None` if the file no longer exists.
    async fn scan(&self, file: FileId) -> io::Result<Option<Built>> {
        let Some(scan) = self.begin(file).await? else {
            return Ok(None);
        };
        let Scan {
            handle,
            salt,
            bytes,
            settled,
            revision,
            discards,
        } = scan;
        let mut entries = Entries::default();
        let mut scanned = Scanned {
            next: SEGMENT_HEAD_BYTES,
            ..Scanned::default()
        };
        while scanned.next < bytes {
            let wanted = (bytes - scanned.next).min(WINDOW_BYTES as u64);
            let read = self.window(&*handle, scanned.next, wanted as usize).await?;
            let read_to = scanned.next + read.len() as u64;
            let is_short = (read.len() as u64) < wanted;
            // The last sync marker is not itself synced, so a file that lacks only that marker is
            // intact.
            if is_short && read_to + (MARKER_BYTES as u64) < bytes {
                self.core
                    .damaged(file, read_to, "the file is shorter than its recorded length");
            }
            if read.is_empty() {
                break;
            }
            let window = Window {
                salt,
                cell: file.cell,
                base: scanned.next,
                bytes: read,
                last: is_short || read_to >= bytes,
                suspect: scanned.suspect,
            };
            let discards = discards.clone();
            let job = move || take_in(window, file, entries, &discards);
            (scanned, entries) = self.core.compute.run(job).await;
            for (from, _) in &scanned.damages {
                self.core
                    .damaged(file, *from, "record checksum mismatch");
            }
        }
        if let Some(from) = scanned.suspect.filter(|_| settled) {
            self.core
                .damaged(file, from, "record checksum mismatch");
        }
        if !settled {
            // A killed process may have written to the file without syncing it.
            handle.sync().await?;
        }
        let torn = scanned.suspect.filter(|_| !settled);
        Ok(Some(Built {
            entries,
            end: torn.unwrap_or(bytes),
            torn: torn.is_some(),
            revision,
        }))
    }

    /// Reads up to `bytes` bytes at offset `at`. After repeated failures, substitutes zeros for the
    /// unreadable sectors.
    async fn window(&self, file: &dyn DiskFile, at: u64, bytes: usize) -> io::Result<Bytes> {
        let read = file.read_at(at, bytes).await;
        if read.is_ok() || self.failures < READ_TRIES_MAX {
            return read;
        }
        let mut window = BytesMut::with_capacity(bytes);
        while window.len() < bytes {
            let part = (bytes - window.len()).min(UNREADABLE_BYTES);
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
struct Scan {
    handle: Arc<dyn DiskFile>,
    salt: u32,
    bytes: u64,
    settled: bool,
    revision: u64,
    discards: Arc<Vec<Discard>>,
}

enum Step {
    Replace,
    /// Scan a file. If there is no index, the scan only collects the information that is kept in
    /// memory.
    File(Option<Opened>, FileId),
}

fn no_room() -> io::Error {
    let kind = io::ErrorKind::StorageFull;
    io::Error::new(
        kind,
        "not enough disk space for the archive index; free up space on the data directory's disk",
    )
}

fn take_in(
    window: Window,
    file: FileId,
    mut entries: Entries,
    discards: &[Discard],
) -> (Scanned, Entries) {
    let scanned = window.scan(|offset, block| {
        for (number, kept) in block.iter().enumerate() {
            let at = kept.record.sealing();
            if !discards
                .iter()
                .any(|discard| discard.covers(file, offset, at))
            {
                let place = Place {
                    offset: offset as u32,
                    number: number as u8,
                };
                entries.insert(kept, place);
            }
        }
    });
    (scanned, entries)
}

impl Core {
    /// Durably truncates a torn tail, which was never acknowledged, from a file.
    async fn cut(&self, file: FileId, end: u64) -> io::Result<()> {
        let handle = self.handle(file).await?;
        handle.truncate(end).await?;
        handle.sync().await?;
        let notice = ArchiveNotice::TornTailCut {
            file: self.path(file),
            offset: end,
        };
        tracing::warn!(%notice, "archive");
        self.state.lock().note(notice);
        Ok(())
    }
}
