//! State shared by the write-ahead log's handles and its writer task.
//!
//! Invariant: once the log has failed, it stays failed. The request sender is deliberately not
//! stored here, so that the writer task does not keep its own channel open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::journal::Journal;
use super::segment::LogSegment;
use super::state::GroupLogState;
use super::types::{LaggingGroup, WalError, WalHealth, WalOptions};
use crate::GroupId;
use crate::metrics::WalMetrics;
use crate::wal::SyncPosition;

/// The shared state of one group. Lock order: a group's `state` first, then `WalCore::segments`.
pub struct SharedGroup {
    pub id: GroupId,
    pub state: Mutex<GroupLogState>,
}

pub struct WalCore {
    pub options: WalOptions,
    pub health: watch::Sender<WalHealth>,
    /// True while a batch is waiting for a segment with enough space.
    pub is_rolling: AtomicBool,
    /// The bytes that are left in the segment being written.
    pub active_free_bytes: AtomicU64,
    /// The number of the segment being written, and the offset up to which it is synced.
    pub synced_end: Mutex<(u32, u64)>,
    /// The newest segment that has received copies of older entries since the log was opened, or 0.
    pub relocated_into: AtomicU32,
    pub position: SyncPosition,
    pub metrics: WalMetrics,
    /// The audit journal that receives segments no group needs, or `None` if they are deleted.
    pub journal: Option<Journal>,
    /// All segments except the preallocated next one. The last is the active segment.
    pub segments: Mutex<BTreeMap<u32, Arc<LogSegment>>>,
    pub groups: Mutex<BTreeMap<GroupId, Arc<SharedGroup>>>,
}

impl WalCore {
    pub fn group(&self, id: GroupId) -> Arc<SharedGroup> {
        let mut groups = self.groups.lock();
        groups
            .entry(id)
            .or_insert_with(|| Arc::new(SharedGroup { id, state: Mutex::default() }))
            .clone()
    }

    pub fn all_groups(&self) -> Vec<Arc<SharedGroup>> {
        self.groups.lock().values().cloned().collect()
    }

    pub fn segment(&self, number: u32) -> Option<Arc<LogSegment>> {
        self.segments.lock().get(&number).cloned()
    }

    /// Marks the log as permanently failed. Only the first failure reason is kept.
    pub fn fail(&self, reason: &str) {
        self.set_health(WalHealth::Failed { reason: reason.into() });
    }

    /// Sets the health, unless the log has already failed.
    pub fn set_health(&self, health: WalHealth) {
        self.health.send_if_modified(|present| {
            let changes = !matches!(present, WalHealth::Failed { .. }) && *present != health;
            if changes {
                *present = health;
            }
            changes
        });
    }

    pub fn check_not_failed(&self) -> Result<(), WalError> {
        match &*self.health.borrow() {
            WalHealth::Failed { reason } => Err(WalError::Failed { reason: reason.clone() }),
            WalHealth::Healthy | WalHealth::NoSpace { .. } => Ok(()),
        }
    }

    /// Returns the error that explains why the log no longer accepts operations.
    pub fn shutdown_error(&self) -> WalError {
        self.check_not_failed().err().unwrap_or(WalError::Closed)
    }

    pub fn lagging_groups(&self, segments_max: u64) -> Vec<LaggingGroup> {
        let active = self.segments.lock().last_key_value().map_or(0, |(number, _)| *number);
        let mut laggards: Vec<LaggingGroup> = Vec::new();
        for group in self.all_groups() {
            if let Some((oldest, purge_to)) = group.state.lock().written.oldest_segment() {
                let segments = u64::from(active.saturating_sub(oldest)) + 1;
                laggards.push(LaggingGroup { group: group.id, segments, purge_to });
            }
        }
        laggards.retain(|lagging| lagging.segments > segments_max);
        laggards.sort_by_key(|lagging| (std::cmp::Reverse(lagging.segments), lagging.group));
        laggards
    }

    /// Returns the number of the oldest segment that any group still needs.
    pub fn oldest_needed_segment(&self) -> Option<u32> {
        let groups = self.all_groups();
        groups.iter().filter_map(|group| Some(group.state.lock().written.oldest_segment()?.0)).min()
    }
}
