//! State shared by the write-ahead log's handles and its writer task.
//!
//! Invariant: once the log has failed, it stays failed. The request sender is deliberately not
//! stored here, so that the writer task does not keep its own channel open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::journal::Journal;
use super::segment::Segment;
use super::state::State;
use super::types::{Health, Laggard, WalError, WalOptions};
use crate::GroupId;
use crate::metrics::Metrics;

/// The shared state of one group. Lock order: a group's `state` first, then `WalCore::segments`.
pub struct Group {
    pub id: GroupId,
    pub state: Mutex<State>,
}

pub struct Core {
    pub options: WalOptions,
    pub health: watch::Sender<Health>,
    /// True while a batch is waiting for a segment with enough space.
    pub is_rolling: AtomicBool,
    pub metrics: Metrics,
    /// The audit journal that receives segments no group needs, or `None` if they are deleted.
    pub journal: Option<Journal>,
    /// All segments except the preallocated next one. The last is the active segment.
    pub segments: Mutex<BTreeMap<u32, Arc<Segment>>>,
    pub groups: Mutex<BTreeMap<GroupId, Arc<Group>>>,
}

impl Core {
    pub fn group(&self, id: GroupId) -> Arc<Group> {
        let mut groups = self.groups.lock();
        groups
            .entry(id)
            .or_insert_with(|| {
                Arc::new(Group {
                    id,
                    state: Mutex::default(),
                })
            })
            .clone()
    }

    pub fn all_groups(&self) -> Vec<Arc<Group>> {
        self.groups.lock().values().cloned().collect()
    }

    pub fn segment(&self, number: u32) -> Option<Arc<Segment>> {
        self.segments.lock().get(&number).cloned()
    }

    /// Marks the log as permanently failed. Only the first failure reason is kept.
    pub fn fail(&self, reason: &str) {
        self.change_health(Health::Failed {
            reason: reason.into(),
        });
    }

    /// Sets the health, unless the log has already failed.
    pub fn change_health(&self, health: Health) {
        self.health.send_if_modified(|present| {
            let changes = !matches!(present, Health::Failed { .. }) && *present != health;
            if changes {
                *present = health;
            }
            changes
        });
    }

    pub fn check(&self) -> Result<(), WalError> {
        match &*self.health.borrow() {
            Health::Failed { reason } => Err(WalError::Failed {
                reason: reason.clone(),
            }),
            Health::Good | Health::NoSpace { .. } => Ok(()),
        }
    }

    /// Returns the error that explains why the log no longer accepts operations.
    pub fn end(&self) -> WalError {
        self.check().err().unwrap_or(WalError::Closed)
    }

    pub fn laggards(&self, segments_max: u64) -> Vec<Laggard> {
        let active = self
            .segments
            .lock()
            .last_key_value()
            .map_or(0, |(number, _)| *number);
        let mut laggards: Vec<Laggard> = Vec::new();
        for group in self.all_groups() {
            if let Some((oldest, purge_to)) = group.state.lock().written.oldest_segment() {
                let segments = u64::from(active.saturating_sub(oldest)) + 1;
                laggards.push(Laggard {
                    group: group.id,
                    segments,
                    purge_to,
                });
            }
        }
        laggards.retain(|laggard| laggard.segments > segments_max);
        laggards.sort_by_key(|laggard| (std::cmp::Reverse(laggard.segments), laggard.group));
        laggards
    }

    /// Returns the number of the oldest segment that any group still needs.
    pub fn oldest_needed(&self) -> Option<u32> {
        let groups = self.all_groups();
        groups
            .iter()
            .filter_map(|group| Some(group.state.lock().written.oldest_segment()?.0))
            .min()
    }
}
