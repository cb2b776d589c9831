//! A node's write-ahead log, shared by all of its Raft groups.
//!
//! An acknowledged append, vote, truncation or purge survives a crash. Pending operations of all
//! groups are committed together with one sync (group commit). Damage to acknowledged data is
//! reported when the log is opened and is never served. The `raft` crate decides when to snapshot
//! and purge.

mod check;
mod core;
#[cfg(test)]
mod damage_test;
mod erase;
mod frame;
mod group;
mod journal;
#[cfg(test)]
mod journal_test;
#[cfg(test)]
mod model_test;
mod preallocate;
mod recover;
mod scan;
#[cfg(test)]
mod scan_test;
mod segment;
mod state;
mod types;
#[cfg(test)]
mod wal_test;
mod writer;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use platform::tasks::mailbox::{Sender, bounded};
use platform::{Env, supervise};
use tokio::sync::{Semaphore, oneshot, watch};

use self::core::WalCore;
use self::preallocate::Preallocator;
use self::recover::{Recovered, Replayed, recover, replay};
use self::writer::{WalRequest, WalWriter};
use crate::GroupId;
use crate::metrics::WalMetrics;

pub use group::GroupLog;
pub use journal::{
    Journal, JournalContent, JournalFault, JournalGroup, JournalOptions, JournalProblem,
    JournalPruned, JournalRange, JournalStatus, journal_dir, read_journal,
};
pub use scan::{LogScan, RecordPosition as FoundAt, ScannedRecord};
pub use types::{
    ChainHash, EntryId, EntryStorage, LaggingGroup, LogRecord, PAYLOAD_BYTES_MAX, WalError,
    WalHealth, WalNotice, WalOpenError, WalOptions,
};

/// Capacity of the writer task's queue: enough for tens of groups with tens of appends each.
/// Callers wait when it is full.
const REQUEST_QUEUE_CAPACITY: usize = 4_096;

/// The number of batches that a log has synced since it was created. Clones share the value.
///
/// The position advances before a batch is acknowledged. It decreases, across restarts, only if
/// synced data was lost.
#[derive(Debug, Clone, Default)]
pub struct SyncPosition(Arc<AtomicU64>);

impl SyncPosition {
    /// Returns the current position.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }

    fn set(&self, position: u64) {
        self.0.store(position, Ordering::Release);
    }
}

/// A handle to a node's write-ahead log. Cheap to clone. The writer task ends when every clone and
/// every `GroupLog` is dropped.
#[derive(Clone)]
pub struct Wal {
    core: Arc<WalCore>,
    requests: Sender<WalRequest>,
    queue_permits: Arc<Semaphore>,
}

/// A log that has been read and verified without a change to any file.
pub struct StoredLog {
    dir: PathBuf,
    preallocator: Preallocator,
    replayed: Replayed,
}

impl StoredLog {
    /// Reads the log in `dir`, which need not exist. The caller must hold the data directory lock.
    pub async fn read(env: &Env, dir: &Path, options: WalOptions) -> Result<Self, WalOpenError> {
        let core = Arc::new(WalCore {
            options,
            health: watch::Sender::new(WalHealth::Healthy),
            is_rolling: false.into(),
            active_free_bytes: 0.into(),
            synced_end: Default::default(),
            relocated_into: 0.into(),
            position: SyncPosition::default(),
            metrics: WalMetrics::default(),
            journal: options.journal.map(|limits| Journal::new(env, dir, limits)),
            segments: Default::default(),
            groups: Default::default(),
        });
        let preallocator = Preallocator::new(env, dir.to_owned(), core);
        let replayed = replay(&preallocator, dir).await?;
        Ok(Self { dir: dir.to_owned(), preallocator, replayed })
    }

    /// Returns true if a group has neither a vote nor an entry.
    pub fn is_empty(&self, group: GroupId) -> bool {
        let group = self.preallocator.core.group(group);
        let state = group.state.lock();
        state.view.last.is_none() && state.view.vote.is_none()
    }

    /// Returns the last entry that a group has dropped because a snapshot covers it.
    pub fn purged(&self, group: GroupId) -> Option<EntryId> {
        self.preallocator.core.group(group).state.lock().view.purged
    }

    /// Opens the log for writing, and starts its writer task on the `raft` executor.
    pub async fn open(self, env: &Env) -> Result<(Wal, Vec<WalNotice>), WalOpenError> {
        let Self { dir, preallocator, replayed } = self;
        let core = preallocator.core.clone();
        let Recovered { active, offset, batch, next, notices } =
            recover(&preallocator, &dir, replayed).await?;
        core.position.set(batch - 1);
        if let Some(journal) = &core.journal {
            let segments = core.segments.lock().clone();
            journal.initialize(&segments).await;
        }
        let next = match next {
            Some(ready) => env.raft.spawn("wal-ready", async { Ok(ready) }),
            None => preallocator.start(&env.raft, active.number + 1),
        };
        let (requests, receiver) = bounded("wal", REQUEST_QUEUE_CAPACITY);
        let writer = WalWriter {
            core: core.clone(),
            requests: receiver,
            preallocator,
            executor: env.raft.clone(),
            active,
            offset,
            batch,
            next: Some(next),
            committed: BTreeMap::new(),
            relocated: Vec::new(),
            collector: None,
            closing: None,
        };
        let panicked = core.clone();
        supervise(&env.raft, "wal", writer.run(), move || {
            panicked.fail("the writer task panicked")
        })
        .detach();
        let queue_permits = Arc::new(Semaphore::new(core.options.queue_bytes));
        Ok((Wal { core, requests, queue_permits }, notices))
    }
}

impl Wal {
    /// [Reads](StoredLog::read) the log in `dir` and [opens](StoredLog::open) it, creating the
    /// directory if needed.
    pub async fn open(
        env: &Env,
        dir: &Path,
        options: WalOptions,
    ) -> Result<(Self, Vec<WalNotice>), WalOpenError> {
        StoredLog::read(env, dir, options).await?.open(env).await
    }

    /// Returns the log of one group, which is empty if the group has never written to it.
    pub fn group(&self, group: GroupId) -> GroupLog {
        let group = self.core.group(group);
        GroupLog {
            group,
            core: self.core.clone(),
            requests: self.requests.clone(),
            queue_permits: self.queue_permits.clone(),
        }
    }

    /// Returns the groups that have a vote or log entries, sorted by ID.
    pub fn groups(&self) -> Vec<GroupId> {
        let groups = self.core.all_groups().into_iter();
        let known = groups.filter(|group| {
            let state = group.state.lock();
            state.view.last.is_some() || state.view.vote.is_some()
        });
        known.map(|group| group.id).collect()
    }

    /// Returns a receiver for the log's current health and every later change.
    pub fn health(&self) -> watch::Receiver<WalHealth> {
        self.core.health.subscribe()
    }

    /// Returns a handle to the log's current position.
    pub fn position(&self) -> SyncPosition {
        self.core.position.clone()
    }

    /// Returns the log's metrics.
    pub fn metrics(&self) -> &WalMetrics {
        &self.core.metrics
    }

    /// Returns the number of segments on disk, excluding the preallocated next one.
    pub fn segments(&self) -> u64 {
        self.core.segments.lock().len() as u64
    }

    /// Returns the audit journal, which keeps segments that no Raft group needs anymore, or `None`
    /// if such segments are deleted instead.
    pub fn journal(&self) -> Option<&Journal> {
        self.core.journal.as_ref()
    }

    /// Returns the Raft groups that keep more than `segments_max` segments of the shared log from
    /// being deleted, starting with the one that keeps the most. The log keeps growing until these
    /// groups are snapshotted and purged.
    pub fn lagging_groups(&self, segments_max: u64) -> Vec<LaggingGroup> {
        self.core.lagging_groups(segments_max)
    }

    /// Rewrites the entries of every group that needs more than `segments_max` segments, so that
    /// old segments can be removed.
    ///
    /// This is for logs that are no longer purged, such as that of a group this node has left.
    /// Groups with more than `bytes_max` bytes of entries are skipped.
    ///
    /// # Errors
    /// Fails if the entries cannot be read or the log no longer accepts writes.
    pub async fn relocate_lagging_groups(
        &self,
        segments_max: u64,
        bytes_max: usize,
    ) -> Result<(), WalError> {
        for lagging in self.lagging_groups(segments_max) {
            self.group(lagging.group).relocate(bytes_max).await?;
        }
        Ok(())
    }

    /// Writes all pending operations and stops the writer task. Later operations fail with
    /// [`WalError::Closed`].
    pub async fn close(&self) {
        let (reply, closed) = oneshot::channel();
        if self.requests.send(WalRequest::Close(reply)).await.is_ok() {
            // tidy: allow(dropped-error) the task has already ended
            let _ = closed.await;
        }
    }
}
