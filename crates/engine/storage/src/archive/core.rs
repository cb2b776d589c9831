//! State shared by the archive handles, the writer task and the index builder.
//!
//! Invariant: a file's entries are looked up in exactly one location: in memory while the file is
//! being written, and in the index afterward. While any file is in neither, lookups never report a
//! record as absent. Write ordering is in `writer` and indexing is in `index::builder`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use platform::disk::index::{IndexError, IndexFactory};
use platform::{Compute, CreateMode, Disk, DiskFile, DiskQueue, Executor, OpenFileOptions, Random};
use tokio::sync::{RwLock, watch};

use super::discard::Discard;
use super::index::IndexHandle;
use super::index::entries::FileEntries;
use super::index::pages::FileSummary;
use super::segment::SegmentId;
use super::types::{
    ArchiveError, ArchiveNotice, ArchiveOptions, ArchiveStatus, DamagedRegion, IndexState,
};

/// How long a lookup waits for an index rebuild. This matches how long an edge waits before it
/// tries another node, leaving time for the response.
const LOOKUP_WAIT: Duration = Duration::from_secs(2);
/// Maximum number of cached read handles, enough for several days of a few cells.
const OPEN_FILES_MAX: usize = 32;
/// Number of read attempts, with a short delay between them, before data counts as unreadable. It
/// is small because a failed sector rarely recovers and the caller can read from a peer instead.
const READ_ATTEMPTS_MAX: u32 = 3;
const READ_RETRY_DELAY: Duration = Duration::from_millis(50);
/// Maximum number of recovery and damage notices kept until a caller takes them. Older notices are
/// dropped; they have already been logged.
const NOTICES_MAX: usize = 64;
/// Maximum number of records whose entries are kept in memory (about 80 MB) while the disk has no
/// space for the index. This equals the limit for files being written. Files beyond the limit are
/// rescanned once there is space.
const DEFERRED_RECORDS_MAX: u32 = 262_144;
/// Maximum number of damaged regions that are reported individually. A disk with more should be
/// replaced.
const DAMAGES_MAX: usize = 4_096;

pub struct ArchiveCore {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub options: ArchiveOptions,
    pub random: Random,
    pub executor: Executor,
    /// The thread pool for compression and hashing.
    pub compute: Compute,
    pub opener: Arc<dyn IndexFactory>,
    pub state: Mutex<ArchiveState>,
    /// True when the index entries of every segment file are either in memory or in the on-disk
    /// index, so lookups are complete.
    pub index_ready: watch::Sender<bool>,
    /// Held for reading from a lookup until its records have been read, and for writing while a file
    /// is replaced, which moves its records. The writer task alone replaces files.
    pub locations: RwLock<()>,
    handles: Mutex<VecDeque<(SegmentId, Arc<dyn DiskFile>)>>,
}

#[derive(Default)]
pub struct ArchiveState {
    pub files: BTreeMap<SegmentId, FileState>,
    /// The open index, or `None` while a broken one is being replaced.
    pub index: Option<IndexHandle>,
    pub generation: u64,
    /// A broken index that must be closed before the next one is opened.
    pub broken_index: Option<IndexHandle>,
    /// True while the index builder task is running.
    pub building: bool,
    /// Number of segment bytes indexed in the current rebuild.
    pub built_bytes: u64,
    pub discards: Vec<Discard>,
    /// For each cell, the log index up to which its archived records were deleted for lack of
    /// space.
    pub eviction_watermarks: BTreeMap<u32, u64>,
    pub notices: VecDeque<ArchiveNotice>,
    pub index_resets: u64,
    /// Damaged regions that were already reported, so that each is reported only once.
    pub damages: BTreeSet<(SegmentId, u64)>,
    pub last_damage: Option<DamagedRegion>,
    /// The file and offset at which the scrub (the background check for corruption) resumes.
    pub scrub_cursor: Option<(SegmentId, u64)>,
    /// True once the archive is closed, which stops the index builder.
    pub closed: bool,
}

/// The in-memory state of one segment file.
pub struct FileState {
    pub salt: u32,
    /// The length of the valid content in bytes. Anything after it is ignored.
    pub bytes: u64,
    /// True if `bytes` is known to be the end of the valid content. Otherwise `bytes` is the file
    /// length and the tail may be torn.
    pub length_verified: bool,
    /// Incremented whenever the file must be reindexed, so that a scan in progress can detect that
    /// it is stale.
    pub revision: u64,
    pub entry_location: EntryLocation,
    /// True if the file is no longer being written, but its index entries stay in memory until the
    /// disk has space for them.
    pub indexing_deferred: bool,
    /// The highest seal index (the log index at which a conversation became immutable) in the file,
    /// remembered from before its index entries were lost. It lets pruning work without an index.
    pub last_known_max_sealed: Option<u64>,
}

/// Where the index entries of a file are stored.
pub enum EntryLocation {
    /// In memory, because the file is still being written or its indexing is deferred.
    InMemory(Arc<FileEntries>),
    /// The file has not been indexed yet.
    Unindexed,
    /// In the index.
    Indexed(Arc<FileSummary>),
}

impl FileState {
    /// Drops the file's entries and marks it to be reindexed from its content.
    pub fn unindex(&mut self, id: SegmentId) {
        self.last_known_max_sealed = self.max_sealed(id);
        self.entry_location = EntryLocation::Unindexed;
        self.indexing_deferred = false;
        self.revision += 1;
    }

    /// Keeps the entries of a finished file in memory until they can be written to the index.
    pub fn defer_indexing(&mut self, entries: Arc<FileEntries>) {
        self.entry_location = EntryLocation::InMemory(entries);
        self.indexing_deferred = true;
    }
}

impl ArchiveState {
    /// Returns the total size of the segment files that still have to be scanned, because their
    /// index entries are neither in memory nor in the on-disk index.
    pub fn unindexed_bytes(&self) -> u64 {
        let files = self.files.values();
        files
            .filter(|file| matches!(file.entry_location, EntryLocation::Unindexed))
            .map(|file| file.bytes)
            .sum()
    }

    pub fn is_index_ready(&self) -> bool {
        let unindexed = |file: &FileState| matches!(file.entry_location, EntryLocation::Unindexed);
        self.index.is_some() && !self.files.values().any(unindexed)
    }

    /// Returns true if the index entries of `records` more records fit within the limit on entries
    /// kept in memory while the disk has no space for them.
    pub fn can_defer(&self, records: u32) -> bool {
        let waiting = self.files.values().filter(|file| file.indexing_deferred);
        let waiting = waiting.map(|file| match &file.entry_location {
            EntryLocation::InMemory(entries) => entries.records,
            EntryLocation::Unindexed | EntryLocation::Indexed(_) => 0,
        });
        waiting.sum::<u32>().saturating_add(records) <= DEFERRED_RECORDS_MAX
    }

    pub fn progress(&self) -> IndexState {
        if self.is_index_ready() {
            IndexState::Ready
        } else {
            IndexState::Rebuilding {
                done: self.built_bytes,
                total: self.built_bytes + self.unindexed_bytes(),
            }
        }
    }

    pub fn push_notice(&mut self, notice: ArchiveNotice) {
        if self.notices.len() == NOTICES_MAX {
            self.notices.pop_front();
        }
        self.notices.push_back(notice);
    }
}

impl ArchiveCore {
    pub fn new(
        env: &platform::Env,
        dir: PathBuf,
        opener: Arc<dyn IndexFactory>,
        options: ArchiveOptions,
    ) -> Self {
        Self {
            disk: env.disk.clone(),
            dir,
            options,
            random: env.random.clone(),
            executor: env.edge.clone(),
            compute: env.compute.clone(),
            opener,
            state: Mutex::default(),
            index_ready: watch::Sender::new(false),
            locations: RwLock::default(),
            handles: Mutex::default(),
        }
    }

    pub fn path(&self, file: SegmentId) -> PathBuf {
        file.path(&self.dir)
    }

    /// Returns a cached read handle for `file`, which uses the disk's bulk I/O queue.
    pub async fn handle(&self, file: SegmentId) -> io::Result<Arc<dyn DiskFile>> {
        let open = self.handles.lock().iter().find(|(open, _)| *open == file).cloned();
        if let Some((_, handle)) = open {
            return Ok(handle);
        }
        let handle = self.disk.open(&self.path(file), BULK).await?;
        let mut handles = self.handles.lock();
        if handles.len() == OPEN_FILES_MAX {
            handles.pop_front();
        }
        handles.push_back((file, handle.clone()));
        Ok(handle)
    }

    /// Returns true if the disk has enough free space for index writes. An index that hits a full
    /// disk is permanently broken.
    pub async fn has_space_for_index(&self) -> bool {
        let wanted = self.opener.min_free_bytes();
        wanted == 0 || {
            let free = self.disk.free_space(&self.dir).await;
            free.unwrap_or(u64::MAX) >= wanted
        }
    }

    /// Closes the cached handle of a file that is being removed.
    pub fn close_handle(&self, file: SegmentId) {
        self.handles.lock().retain(|(open, _)| *open != file);
    }

    /// Waits until every file can be looked up, for at most [`LOOKUP_WAIT`].
    pub async fn wait_for_index(&self) -> Result<(), ArchiveError> {
        let mut index_ready = self.index_ready.subscribe();
        if self.state.lock().closed {
            return Err(ArchiveError::Closed);
        }
        match tokio::time::timeout(LOOKUP_WAIT, index_ready.wait_for(|index_ready| *index_ready))
            .await
        {
            Ok(Ok(_)) => Ok(()),
            _ => Err(self.rebuilding_error()),
        }
    }

    pub fn rebuilding_error(&self) -> ArchiveError {
        match self.state.lock().progress() {
            IndexState::Rebuilding { done, total } => ArchiveError::Rebuilding { done, total },
            // The rebuild has just finished, so the caller's retry will succeed.
            IndexState::Ready => ArchiveError::Rebuilding { done: 0, total: 0 },
        }
    }

    /// Takes the index out of use because of `fault` and starts a rebuild. Does nothing if the
    /// index identified by `generation` was already taken out of use.
    pub fn reset_index(self: &Arc<Self>, generation: u64, fault: &IndexError) {
        let mut state = self.state.lock();
        let present = state.index.take_if(|index| index.generation == generation);
        let Some(broken) = present else { return };
        tracing::error!(%fault, "the archive index is broken; setting it aside and rebuilding");
        state.broken_index = Some(broken);
        state.index_resets += 1;
        state.built_bytes = 0;
        state.push_notice(ArchiveNotice::IndexSetAside { why: fault.to_string() });
        for (id, file) in &mut state.files {
            if matches!(file.entry_location, EntryLocation::Indexed(_)) {
                file.unindex(*id);
            }
        }
        drop(state);
        self.start_index_builder();
    }

    /// Records a damaged region of a segment and logs it the first time it is seen.
    pub fn report_damage(&self, file: SegmentId, offset: u64, what: &'static str) -> DamagedRegion {
        let damage = DamagedRegion { file: self.path(file), offset, what };
        let mut state = self.state.lock();
        if state.damages.len() < DAMAGES_MAX && state.damages.insert((file, offset)) {
            tracing::error!(%damage, "archived conversations are damaged and will not be served");
            state.push_notice(ArchiveNotice::Damaged(damage.clone()));
        }
        state.last_damage = Some(damage.clone());
        damage
    }

    pub fn status(&self, index_bytes: u64) -> ArchiveStatus {
        let state = self.state.lock();
        let records = state.files.values().map(|file| match &file.entry_location {
            EntryLocation::InMemory(entries) => u64::from(entries.records),
            EntryLocation::Indexed(summary) => u64::from(summary.records),
            EntryLocation::Unindexed => 0,
        });
        ArchiveStatus {
            segment_bytes: state.files.values().map(|file| file.bytes).sum(),
            index_bytes,
            files: state.files.len() as u64,
            records: records.sum(),
            oldest_day: state.files.keys().map(|file| u32::from(file.day)).min(),
            index: state.progress(),
            index_resets: state.index_resets,
            damages: state.damages.len() as u64,
            last_damage: state.last_damage.clone(),
        }
    }
}

/// Calls `read` up to `READ_ATTEMPTS_MAX` times. An error means that the failure is persistent.
pub async fn read_with_retries<F>(read: impl Fn() -> F) -> io::Result<Bytes>
where
    F: Future<Output = io::Result<Bytes>>,
{
    for _ in 1..READ_ATTEMPTS_MAX {
        let done = read().await;
        if done.is_ok() {
            return done;
        }
        tokio::time::sleep(READ_RETRY_DELAY).await;
    }
    read().await
}

/// Options for opening segment files on the bulk I/O queue, away from the write-ahead log's commit
/// path.
pub const BULK: OpenFileOptions =
    OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };
