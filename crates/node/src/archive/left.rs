//! Garbage-collects the archives of cells that this node is no longer a member of.
//!
//! The local copy of a range is deleted only after all current members have verified their archives
//! and a majority of them store the range. It is kept if the members have dropped the range for
//! lack of space or cannot read it. Ranges that the cell has expired are deleted. This module also
//! computes the report that a member sends to a former member.
//!
//! Retention for cells that this node is a member of is in `maintenance`.

use domain::cell::archive::ArchivedRange;
use domain::control::ControlParts;
use domain::control::placement::takes_part;
use domain::ids::{CellId, NodeId};
use futures::future::join_all;
use pb::raft::v1::{ArchiveHeld, ArchiveHeldRequest, forward_answer, forward_call};
use store::archive::Keep;

use super::ask::ASK_WAIT;
use super::{CellArchive, DAY_MS, NodeArchive};

/// The part of a cell's history that a fully verified archive stores durably.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Held {
    /// Every evicted range after this log index is stored.
    after: u64,
    /// The cell has expired all conversations sealed up to this log index.
    forgotten_upto: u64,
}

impl From<Held> for ArchiveHeld {
    fn from(held: Held) -> Self {
        Self {
            after: held.after,
            forgotten_upto: held.forgotten_upto,
        }
    }
}

impl CellArchive {
    /// Returns what the local archive stores durably, or `None` until it has verified every
    /// retained range up to log index `upto`.
    pub(super) fn held(&self, upto: u64) -> Option<Held> {
        if !self.standing(upto).complete {
            return None;
        }
        let kept = self.kept_ranges();
        let record = self.record();
        let checked = self.shared.checked.lock();
        let is_here = |range: &ArchivedRange| {
            kept.contains(range) && checked.has(range) && !checked.is_lossy(range)
        };
        Some(Held {
            after: held_after(&record.ranges, record.upto.0, is_here),
            forgotten_upto: begin(&record.ranges, record.upto.0),
        })
    }
}

/// Returns the start of the contiguous `ranges` that end at `upto`, or `upto` if there are none.
fn begin(ranges: &[ArchivedRange], upto: u64) -> u64 {
    ranges.first().map_or(upto, |first| first.after.0)
}

/// Returns the log index after which every range is stored locally.
fn held_after(
    ranges: &[ArchivedRange],
    upto: u64,
    is_here: impl Fn(&ArchivedRange) -> bool,
) -> u64 {
    let missing = ranges.iter().rposition(|range| !is_here(range));
    let held = missing.map_or(ranges, |at| &ranges[at + 1..]);
    begin(held, upto)
}

/// Computes what to retain of a cell that this node has left, given the reports of all its members.
fn kept(cell: u32, words: Vec<Option<Held>>) -> Keep {
    let all = Keep {
        cell,
        ..Keep::default()
    };
    let words: Option<Vec<Held>> = words.into_iter().collect();
    let Some(words) = words.filter(|words| !words.is_empty()) else {
        return all;
    };
    let mut held: Vec<u64> = words.iter().map(|held| held.after).collect();
    held.sort_unstable();
    // Take the median, or the upper median for an even count. More than half of the members store
    // everything after it.
    let held_after = held[held.len() / 2];
    let forgotten = words.iter().map(|held| held.forgotten_upto).max();
    let forgotten_upto = forgotten.unwrap_or_default();
    if held_after <= forgotten_upto {
        return Keep {
            after: u64::MAX,
            ..all
        };
    }
    // The members dropped the older ranges for lack of space. Keep them here, subject to the local
    // size cap like any other day.
    Keep {
        after: forgotten_upto,
        before: Some(held_after),
        spared_after: u64::MAX,
        ..all
    }
}

impl NodeArchive {
    /// Returns the retention rules for the cells that this node has left.
    pub(super) async fn kept_of_left(&self) -> Vec<Keep> {
        let control = self.control.latest();
        let mut kept = Vec::new();
        for id in self.store.cells() {
            kept.extend(match control.given_up.get(&CellId(id)) {
                Some(gone) => Some(self.kept_of_given_up(id, control.wall_ms, gone.wall_ms)),
                None => self.kept_by_members(&control, id).await,
            });
        }
        kept
    }

    /// Returns the retention rule for an abandoned cell: keep everything until the retention period
    /// has passed.
    fn kept_of_given_up(&self, cell: u32, now_wall_ms: u64, gone_wall_ms: u64) -> Keep {
        let kept_ms = u64::from(self.options.archive_days) * DAY_MS;
        let is_over = now_wall_ms > gone_wall_ms.saturating_add(kept_ms);
        Keep {
            cell,
            after: if is_over { u64::MAX } else { 0 },
            spared_after: u64::MAX,
            ..Keep::default()
        }
    }

    /// Queries a cell's members and returns the retention rule for the local copy. Returns `None`
    /// if the cell is unknown or this node is a member.
    async fn kept_by_members(&self, control: &ControlParts, id: u32) -> Option<Keep> {
        let cell = control.cells.get(&CellId(id))?;
        if takes_part(control, CellId(id), NodeId(self.node)) {
            return None;
        }
        let newest = self.store.newest(id).filter(|_| cell.running);
        let Some(upto) = newest else {
            return Some(kept(id, Vec::new()));
        };
        let members = cell.voters();
        let asked = members.map(|member| self.held_by(member.0, id, upto));
        Some(kept(id, join_all(asked).await))
    }

    async fn held_by(&self, node: u64, cell: u32, upto: u64) -> Option<Held> {
        let request = forward_call::Request::ArchiveHeld(ArchiveHeldRequest { upto });
        let asked = self.doors.ask_node(node, cell, request, ASK_WAIT);
        match asked.await? {
            forward_answer::Response::ArchiveHeld(held) => Some(Held {
                after: held.after,
                forgotten_upto: held.forgotten_upto,
            }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::ten_behind;
    use super::*;

    fn held(after: u64) -> Option<Held> {
        Some(Held {
            after,
            forgotten_upto: 10,
        })
    }

    #[test]
    fn only_ranges_after_a_gap_count_as_stored() {
        let ranges = [10, 20, 30].map(ten_behind);
        let without = |missing: u64| held_after(&ranges, 40, |range| range.after.0 != missing);
        assert_eq!([0, 10, 20, 30].map(without), [10, 20, 30, 40]);
        assert_eq!(held_after(&[], 40, |_| false), 40);
    }

    #[test]
    fn copy_is_deleted_once_a_majority_stores_all_retained_ranges() {
        let gone = kept(1, vec![held(10), held(10), held(30)]);
        assert_eq!((gone.after, gone.before), (u64::MAX, None));
    }

    #[test]
    fn only_ranges_dropped_by_a_majority_are_kept() {
        let some = kept(1, vec![held(30), held(10), held(20)]);
        assert_eq!((some.after, some.before), (10, Some(20)));
    }

    #[test]
    fn nothing_is_deleted_without_reports_from_all_members() {
        for words in [vec![held(10), None, held(10)], Vec::new()] {
            assert!(!kept(1, words).lets_go());
        }
    }
}
