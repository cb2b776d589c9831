//! Garbage-collects the archives of cells that this node is no longer a member of.
//!
//! The local copy of a range is deleted only after all current members have verified their archives
//! and a majority of them store the range. It is kept if the members have dropped the range for
//! lack of space or cannot read it, even during a purge. Ranges that the cell has expired are
//! deleted. This module also computes the report that a member sends to a former member.
//!
//! Retention for cells that this node is a member of is in `maintenance`.

use acd::archive::ArchivedRange;
use futures::future::join_all;
use proto_internal::raft::v1::{ArchiveCoverageRequest, ArchiveCoverageResponse};
use storage::archive::CellRetention;
use topology::ControlState;
use topology::placement::should_host_replica;
use types::ids::{CellId, NodeId};

use super::peer_rpc::PEER_CALL_TIMEOUT;
use super::{CellArchive, DAY_MS, NodeArchive};

/// The span of a cell's log whose archived conversations a node has verified and stores durably.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StoredExtent {
    /// The archive stores every conversation that was sealed (made immutable) after this log index
    /// and has been evicted from memory.
    after: u64,
    /// All conversations sealed (made immutable) up to this log index are past the cell's retention
    /// period.
    expired_upto: u64,
}

impl From<StoredExtent> for ArchiveCoverageResponse {
    fn from(held: StoredExtent) -> Self {
        Self { after: held.after, expired_upto: held.expired_upto }
    }
}

impl CellArchive {
    /// Forgets what was verified if the cell's files are gone, in case this node rejoins the cell.
    pub(super) fn forget_if_deleted(&self) {
        if !self.shared.node_archive.store.cells().contains(&self.shared.cell.0) {
            self.shared.verified.lock().invalidate();
        }
    }

    /// Returns the span of the cell's history that the local archive stores durably, or `None`
    /// until it has verified all retained conversations up to log index `upto`.
    pub(super) fn stored_extent(&self, upto: u64) -> Option<StoredExtent> {
        if !self.coverage(upto).complete {
            return None;
        }
        let kept = self.retained_ranges();
        let record = self.archive_record();
        let checked = self.shared.verified.lock();
        let is_stored = |range: &ArchivedRange| {
            kept.contains(range) && checked.is_present(range) && !checked.is_lossy(range)
        };
        Some(StoredExtent {
            after: stored_after(&record.ranges, record.upto.0, is_stored),
            expired_upto: ranges_start(&record.ranges, record.upto.0),
        })
    }
}

/// Returns the start of the contiguous `ranges` that end at `upto`, or `upto` if there are none.
fn ranges_start(ranges: &[ArchivedRange], upto: u64) -> u64 {
    ranges.first().map_or(upto, |first| first.after.0)
}

/// Returns the log index after which every range of archived conversations is stored locally.
fn stored_after(
    ranges: &[ArchivedRange],
    upto: u64,
    is_stored: impl Fn(&ArchivedRange) -> bool,
) -> u64 {
    let missing = ranges.iter().rposition(|range| !is_stored(range));
    let held = missing.map_or(ranges, |at| &ranges[at + 1..]);
    ranges_start(held, upto)
}

/// Computes which archived conversations to keep for a cell that this node has left, given what
/// each current member reports that it stores.
fn cell_retention(cell: u32, reports: Vec<Option<StoredExtent>>) -> CellRetention {
    let all = CellRetention { cell, ..CellRetention::default() };
    let reports: Option<Vec<StoredExtent>> = reports.into_iter().collect();
    let Some(reports) = reports.filter(|reports| !reports.is_empty()) else {
        return all;
    };
    let mut held: Vec<u64> = reports.iter().map(|held| held.after).collect();
    held.sort_unstable();
    // Take the median, or the upper median for an even count. More than half of the members store
    // everything after it.
    let stored_after = held[held.len() / 2];
    let forgotten = reports.iter().map(|held| held.expired_upto).max();
    let expired_upto = forgotten.unwrap_or_default();
    if stored_after <= expired_upto {
        return CellRetention { expired_upto: u64::MAX, ..all };
    }
    // The members dropped the older ranges for lack of space. Keep them here, subject to the local
    // size cap like any other day.
    CellRetention {
        expired_upto,
        replicated_after: Some(stored_after),
        protected_after: u64::MAX,
        ..all
    }
}

impl NodeArchive {
    /// Returns the retention rules for the cells that this node has left.
    pub(super) async fn orphan_retention(&self) -> Vec<CellRetention> {
        let control = self.control.latest();
        let mut kept = Vec::new();
        for id in self.store.cells() {
            kept.extend(match control.abandoned_cells.get(&CellId(id)) {
                Some(gone) => {
                    Some(self.abandoned_cell_retention(id, control.wall_ms, gone.wall_ms).await)
                }
                None => self.retention_from_members(&control, id).await,
            });
        }
        kept
    }

    /// Deletes the files of a cell that this node does not host, if the retention rule lets all of
    /// them go. Otherwise fails, because the node cannot tell which of them hold erased customers.
    pub(super) async fn purge_former_cell(&self, cell: u32) -> Result<(), String> {
        let name = CellId(cell).name();
        let rule = self.orphan_retention().await.into_iter().find(|rule| rule.cell == cell);
        let is_running = self.control.latest().cells.contains_key(&CellId(cell));
        match rule {
            Some(rule) if rule.expired_upto == u64::MAX => {
                let pruned = self.store.prune(vec![rule]).await;
                pruned.map_err(|error| format!("cannot delete the archive of {name}: {error}"))?;
            }
            Some(rule) if is_running && !rule.allows_deletion() => {
                return Err(format!("the members of {name} are still verifying their archives"));
            }
            _ => {}
        }
        if self.store.cells().contains(&cell) {
            return Err(format!(
                "archive/{cell} in the data directory may be the only copy of conversations of \
                 {name}; stop the node, and delete that directory or move it elsewhere"
            ));
        }
        Ok(())
    }

    /// Returns the archive retention rule for a cell that was given up after losing its quorum:
    /// keep everything until the retention period has passed.
    async fn abandoned_cell_retention(
        &self,
        cell: u32,
        now_wall_ms: u64,
        gone_wall_ms: u64,
    ) -> CellRetention {
        let days = self.confirmed_retention_days().await.map(u64::from);
        let gone_ms = now_wall_ms.saturating_sub(gone_wall_ms);
        let is_expired = days.is_some_and(|days| gone_ms > days * DAY_MS);
        CellRetention {
            cell,
            expired_upto: if is_expired { u64::MAX } else { 0 },
            protected_after: u64::MAX,
            ..CellRetention::default()
        }
    }

    /// Queries a cell's members and returns the retention rule for the local copy. Returns `None`
    /// if the cell is unknown or this node is a member.
    async fn retention_from_members(
        &self,
        control: &ControlState,
        id: u32,
    ) -> Option<CellRetention> {
        let cell = control.cells.get(&CellId(id))?;
        if should_host_replica(control, CellId(id), NodeId(self.node)) {
            return None;
        }
        let newest = self.store.max_sealed(id).filter(|_| cell.running);
        let Some(upto) = newest else {
            return Some(cell_retention(id, Vec::new()));
        };
        let members = cell.voters();
        let pending = members.map(|member| self.fetch_stored_extent(member.0, id, upto));
        Some(cell_retention(id, join_all(pending).await))
    }

    async fn fetch_stored_extent(&self, node: u64, cell: u32, upto: u64) -> Option<StoredExtent> {
        let request = ArchiveCoverageRequest { upto, rewrites: 0 };
        let pending = self.forwarder.call_node(node, cell, request, PEER_CALL_TIMEOUT);
        let held = pending.await?;
        Some(StoredExtent { after: held.after, expired_upto: held.expired_upto })
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_range;
    use super::*;

    fn held(after: u64) -> Option<StoredExtent> {
        Some(StoredExtent { after, expired_upto: 10 })
    }

    #[test]
    fn only_ranges_after_a_gap_count_as_stored() {
        let ranges = [10, 20, 30].map(test_range);
        let without = |missing: u64| stored_after(&ranges, 40, |range| range.after.0 != missing);
        assert_eq!([0, 10, 20, 30].map(without), [10, 20, 30, 40]);
        assert_eq!(stored_after(&[], 40, |_| false), 40);
    }

    #[test]
    fn copy_is_deleted_once_a_majority_stores_all_retained_ranges() {
        let gone = cell_retention(1, vec![held(10), held(10), held(30)]);
        assert_eq!((gone.expired_upto, gone.replicated_after), (u64::MAX, None));
    }

    #[test]
    fn only_ranges_dropped_by_a_majority_are_kept() {
        let some = cell_retention(1, vec![held(30), held(10), held(20)]);
        assert_eq!((some.expired_upto, some.replicated_after), (10, Some(20)));
    }

    #[test]
    fn nothing_is_deleted_without_reports_from_all_members() {
        for reports in [vec![held(10), None, held(10)], Vec::new()] {
            assert!(!cell_retention(1, reports).allows_deletion());
        }
    }
}
