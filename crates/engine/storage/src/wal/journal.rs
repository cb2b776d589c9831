//! The audit journal: retains write-ahead log segments for a limited time after no group needs
//! them.
//!
//! A segment is moved, never copied, and each move is durable before the next one starts. The
//! journal is limited by age and size, and it is the first data to be deleted when disk space runs
//! low. Log recovery never depends on the journal, so a node starts and serves normally whatever
//! happens to its directory. `read` reads and verifies the journal.
//!
//! A segment is stored at `journal/YYYY-MM-DD-NUMBER.wal`, where the date is the UTC day on which
//! it left the log. It is the unmodified log file and contains the entries of all groups.

mod files;
mod ranges;
mod read;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use platform::clock::day::day_from_unix_ms;
use platform::{Disk, Env, WallClock};
use tokio::sync::{Semaphore, SemaphorePermit};

use self::files::JournalFileName;
use super::segment::LogSegment;
use crate::GroupId;

pub use read::{JournalContent, JournalFault, JournalGroup, JournalProblem, read_journal};

/// Retention limits of the audit journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalOptions {
    /// Number of days to retain a segment, counted from the day on which it left the log. 0 retains
    /// nothing.
    pub days: u32,
    /// Maximum total size of the journal in bytes. The oldest segments are deleted first.
    pub max_bytes: u64,
    /// Minimum free disk space in bytes. Below it, journal segments are deleted, oldest first,
    /// until enough is free or the journal is empty.
    pub free_bytes_min: u64,
}

/// The range of one group's log entries that the journal contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalRange {
    /// The ID of the Raft group.
    pub group: GroupId,
    /// The index of the first entry in the journal.
    pub first: u64,
    /// The index of the last entry in the journal.
    pub last: u64,
}

/// The size and health of the audit journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JournalStatus {
    /// The number of segments in the journal.
    pub segments: u64,
    /// The total size of the segments, in bytes.
    pub bytes: u64,
    /// The UTC day of the oldest segment, in days since 1970-01-01, or `None` if the journal is
    /// empty.
    pub oldest_day: Option<u32>,
    /// The range of log indexes that the journal holds for each Raft group, as of the last
    /// [`Journal::refresh_ranges`].
    pub ranges: Vec<JournalRange>,
    /// The error that currently prevents the journal from retaining segments. It is cleared on
    /// recovery.
    pub fault: Option<Arc<str>>,
}

/// A summary of the journal segments that were deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JournalPruned {
    /// The number of segments deleted.
    pub segments: u64,
    /// The total size of the deleted segments, in bytes.
    pub bytes: u64,
}

/// A handle to a node's audit journal. Cheap to clone.
#[derive(Clone)]
pub struct Journal {
    shared: Arc<JournalInner>,
}

struct JournalInner {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn WallClock>,
    dir: PathBuf,
    log: PathBuf,
    options: JournalOptions,
    /// Serializes the operations on the journal directory.
    dir_lock: Semaphore,
    state: Mutex<JournalState>,
}

#[derive(Default)]
struct JournalState {
    /// The journal's files and their sizes in bytes.
    files: BTreeMap<JournalFileName, u64>,
    /// True once the directory has been listed successfully, so that `files` is complete.
    is_listed: bool,
    /// The first and last file at the time `ranges` was computed.
    ranges_computed_for: Option<(JournalFileName, JournalFileName)>,
    ranges: Vec<JournalRange>,
    fault: Option<Arc<str>>,
}

/// Returns the journal directory for the write-ahead log in `log`.
#[must_use]
pub fn journal_dir(log: &Path) -> PathBuf {
    log.with_file_name("journal")
}

/// Returns the file names of the journal's segments by number. The map is empty if the directory
/// does not exist.
pub(super) async fn journal_files(
    disk: &dyn Disk,
    dir: &Path,
) -> io::Result<BTreeMap<u32, String>> {
    match files::list(disk, dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
        listed => {
            let names = listed?.into_keys();
            Ok(names.map(|name| (name.number, name.to_string())).collect())
        }
    }
}

impl Journal {
    /// Creates the journal for the write-ahead log in `log`. Its files are not listed until
    /// `initialize` is called.
    pub(super) fn new(env: &Env, log: &Path, options: JournalOptions) -> Self {
        Self {
            shared: Arc::new(JournalInner {
                disk: env.disk.clone(),
                clock: env.clock.clone(),
                dir: journal_dir(log),
                log: log.to_owned(),
                options,
                dir_lock: Semaphore::new(1),
                state: Mutex::default(),
            }),
        }
    }

    /// Lists the journal's files and enforces its limits, after the log has been opened with
    /// `segments`. If the directory is unusable, the fault is reported and each sweep retries.
    pub(super) async fn initialize(&self, segments: &BTreeMap<u32, Arc<LogSegment>>) {
        let result = async {
            let _dir_guard = self.lock_dir().await?;
            self.list().await?;
            self.remove_duplicates(segments).await?;
            self.prune(0).await
        };
        match result.await {
            Ok(pruned) => self.log_pruned(pruned),
            Err(error) => self.record_fault(&error),
        }
    }

    async fn list(&self) -> io::Result<()> {
        let shared = &*self.shared;
        shared.disk.create_dir_all(&shared.dir).await?;
        let files = files::list(&*shared.disk, &shared.dir).await?;
        let mut state = shared.state.lock();
        state.files = files;
        state.is_listed = true;
        Ok(())
    }

    /// Removes journal files that are also still in the log because a crash interrupted their move.
    /// The log will move them again.
    ///
    /// A file with the same number but a different salt is kept, because it belongs to an earlier
    /// log that was recreated.
    async fn remove_duplicates(&self, segments: &BTreeMap<u32, Arc<LogSegment>>) -> io::Result<()> {
        let shared = &*self.shared;
        let names: Vec<JournalFileName> = shared.state.lock().files.keys().copied().collect();
        for name in names {
            let Some(segment) = segments.get(&name.number) else {
                continue;
            };
            if name.salt(&*shared.disk, &shared.dir).await? == Some(segment.salt) {
                self.delete_file(name, &mut JournalPruned::default()).await?;
            }
        }
        Ok(())
    }

    /// Returns the configured retention limits.
    #[must_use]
    pub fn options(&self) -> JournalOptions {
        self.shared.options
    }

    /// Returns the journal's size, entry ranges and current fault.
    #[must_use]
    pub fn status(&self) -> JournalStatus {
        let state = self.shared.state.lock();
        JournalStatus {
            segments: state.files.len() as u64,
            bytes: state.files.values().sum(),
            oldest_day: state.files.keys().map(|name| name.day.into()).min(),
            ranges: state.ranges.clone(),
            fault: state.fault.clone(),
        }
    }

    /// Deletes the oldest segments until the age, size and free space limits are met.
    ///
    /// # Errors
    /// Fails if a disk operation fails. The next sweep retries the remaining work.
    pub async fn sweep(&self) -> io::Result<JournalPruned> {
        let _dir_guard = self.lock_dir().await?;
        let is_listed = self.shared.state.lock().is_listed;
        if !is_listed {
            self.list().await?;
            self.shared.state.lock().fault = None;
        }
        let pruned = self.prune(0).await?;
        self.log_pruned(pruned);
        Ok(pruned)
    }

    /// Durably deletes every segment.
    pub(super) async fn clear(&self) -> io::Result<()> {
        let _dir_guard = self.lock_dir().await?;
        self.list().await?;
        while let Some(oldest) = self.oldest() {
            self.delete_file(oldest, &mut JournalPruned::default()).await?;
        }
        Ok(())
    }

    /// Moves a segment that no group needs into the journal, or deletes it if the limits do not
    /// allow keeping it. The segment has durably left the log when this returns.
    pub(super) async fn retire_segment(&self, segment: &LogSegment) -> io::Result<()> {
        let _dir_guard = self.lock_dir().await?;
        let shared = &*self.shared;
        match self.try_retain(segment).await {
            // Sync the destination first. If only the removal from the log were durable, a crash
            // would lose the segment.
            Ok(true) => shared.disk.sync_dir(&shared.dir).await?,
            Ok(false) => shared.disk.remove(&segment.path).await?,
            Err(error) => {
                self.record_fault(&error);
                // A journal failure must not keep the segment in the log forever.
                shared.disk.remove(&segment.path).await?;
            }
        }
        shared.disk.sync_dir(&shared.log).await
    }

    /// Moves a segment into the journal if the limits allow it, and returns whether it was moved.
    /// On error, the segment stays in the log directory.
    async fn try_retain(&self, segment: &LogSegment) -> io::Result<bool> {
        let shared = &*self.shared;
        let bytes = segment.reader.len().await?;
        self.log_pruned(self.prune(bytes).await?);
        if !self.has_space_for(bytes).await {
            return Ok(false);
        }
        let name = JournalFileName { number: segment.number, day: self.today() };
        let path = shared.dir.join(name.to_string());
        if shared.disk.rename(&segment.path, &path).await.is_err() {
            // The journal directory may have been deleted.
            shared.disk.create_dir_all(&shared.dir).await?;
            shared.disk.rename(&segment.path, &path).await?;
        }
        let mut state = shared.state.lock();
        state.files.insert(name, bytes);
        state.fault = None;
        Ok(true)
    }

    /// Deletes the oldest segments to free `bytes` bytes for the log or for a purge, and returns
    /// what was deleted.
    pub async fn free_space(&self, bytes: u64) -> JournalPruned {
        let mut pruned = JournalPruned::default();
        let Ok(_dir_guard) = self.lock_dir().await else {
            return pruned;
        };
        while pruned.bytes < bytes
            && let Some(oldest) = self.oldest()
        {
            match self.delete_file(oldest, &mut pruned).await {
                Ok(()) => {}
                Err(error) => {
                    self.record_fault(&error);
                    break;
                }
            }
        }
        self.log_pruned(pruned);
        pruned
    }

    /// Recomputes the entry range of each group if the journal's files have changed since the last
    /// call.
    ///
    /// # Errors
    /// Fails if a file cannot be read. The previous ranges are kept.
    pub async fn refresh_ranges(&self) -> io::Result<()> {
        let _dir_guard = self.lock_dir().await?;
        let shared = &*self.shared;
        let (names, ends) = {
            let state = shared.state.lock();
            let names: Vec<JournalFileName> = state.files.keys().copied().collect();
            let ends = names.first().copied().zip(names.last().copied());
            if ends == state.ranges_computed_for {
                return Ok(());
            }
            (names, ends)
        };
        let ranges = ranges::ranges(&*shared.disk, &shared.dir, &shared.log, &names).await?;
        let mut state = shared.state.lock();
        state.ranges = ranges;
        state.ranges_computed_for = ends;
        Ok(())
    }

    async fn lock_dir(&self) -> io::Result<SemaphorePermit<'_>> {
        self.shared.dir_lock.acquire().await.map_err(io::Error::other)
    }

    fn today(&self) -> u16 {
        day_from_unix_ms(self.shared.clock.now_ms()).unwrap_or(u16::MAX)
    }

    fn oldest(&self) -> Option<JournalFileName> {
        let state = self.shared.state.lock();
        state.files.first_key_value().map(|(name, _)| *name)
    }

    /// Deletes the oldest segments until `incoming` more bytes fit within the limits.
    ///
    /// The freed space is calculated instead of queried, because some file systems report it
    /// seconds later, by which time the whole journal would have been deleted.
    async fn prune(&self, incoming: u64) -> io::Result<JournalPruned> {
        let mut pruned = JournalPruned::default();
        let free = self.free_bytes().await;
        while let Some(oldest) = self.oldest()
            && self.should_delete(oldest, incoming, free.saturating_add(pruned.bytes))
        {
            self.delete_file(oldest, &mut pruned).await?;
        }
        Ok(pruned)
    }

    /// Returns the free disk space in bytes. If it cannot be determined, returns `u64::MAX`, so
    /// that only disk-full errors trigger deletion.
    async fn free_bytes(&self) -> u64 {
        let free = self.shared.disk.free_space(&self.shared.dir).await;
        free.unwrap_or(u64::MAX)
    }

    fn should_delete(&self, oldest: JournalFileName, incoming: u64, free: u64) -> bool {
        let JournalOptions { days, max_bytes, free_bytes_min } = self.shared.options;
        let kept_from = u32::from(self.today()).saturating_sub(days);
        let bytes: u64 = self.shared.state.lock().files.values().sum();
        days == 0
            || (u32::from(oldest.day) < kept_from && self.shared.clock.may_delete())
            || bytes.saturating_add(incoming) > max_bytes
            || free < free_bytes_min
    }

    /// Returns true if the limits allow adding a segment of `bytes` bytes. Call this after pruning.
    async fn has_space_for(&self, bytes: u64) -> bool {
        let JournalOptions { days, max_bytes, free_bytes_min } = self.shared.options;
        days > 0 && bytes <= max_bytes && self.free_bytes().await >= free_bytes_min
    }

    async fn delete_file(
        &self,
        name: JournalFileName,
        pruned: &mut JournalPruned,
    ) -> io::Result<()> {
        let shared = &*self.shared;
        match shared.disk.remove(&shared.dir.join(name.to_string())).await {
            // The file may have been deleted externally.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let bytes = shared.state.lock().files.remove(&name);
        pruned.segments += 1;
        pruned.bytes += bytes.unwrap_or(0);
        // If a crash undoes the removal, it is repeated at the next startup.
        shared.disk.sync_dir(&shared.dir).await
    }

    fn log_pruned(&self, pruned: JournalPruned) {
        if pruned.segments > 0 {
            let JournalPruned { segments, bytes } = pruned;
            tracing::info!(
                segments,
                bytes,
                "deleted audit journal segments to stay within the retention limits"
            );
        }
    }

    fn record_fault(&self, error: &io::Error) {
        tracing::warn!(%error, "the audit journal failed to retain segments; the write-ahead log continues without it");
        self.shared.state.lock().fault = Some(error.to_string().into());
    }
}
