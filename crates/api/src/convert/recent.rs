//! Queue statistics for the last 30 minutes, for one cell or merged across cells.
//!
//! The service level uses the queue's configured definition, as the all-time statistics in `stats`
//! do. The underlying counters are maintained by the ACD.

use domain::cell::floor::{RECENT_SLICE_MS, RECENT_SLICES, Totals};
use domain::plan::ServiceLevel;
use pb::api::v1::FloorRecent;

use super::floor::{joint_mean, mean, measure_again, service_level};

/// Converts one cell's totals for the last 30 minutes.
pub(super) fn recent(totals: &Totals, objective: &ServiceLevel) -> FloorRecent {
    FloorRecent {
        within_ms: RECENT_SLICES * RECENT_SLICE_MS,
        opened: totals.entered,
        answered: totals.answered,
        answered_in: totals.answered_in,
        abandoned: totals.abandoned,
        abandoned_in: totals.abandoned_in,
        abandoned_short: totals.abandoned_short,
        service_level: Some(service_level(totals, objective)),
        wait_ms_mean: mean(totals.answer_wait_ms, totals.answered),
        handle_ms_mean: mean(totals.handle_ms, totals.worked_on()),
        worked_on: totals.worked_on(),
    }
}

/// Merges a queue's statistics for the last 30 minutes from two cells.
pub(super) fn joined(ours: FloorRecent, theirs: &FloorRecent) -> FloorRecent {
    let mut sum = FloorRecent {
        within_ms: ours.within_ms.max(theirs.within_ms),
        opened: ours.opened.saturating_add(theirs.opened),
        answered: ours.answered.saturating_add(theirs.answered),
        answered_in: ours.answered_in.saturating_add(theirs.answered_in),
        abandoned: ours.abandoned.saturating_add(theirs.abandoned),
        abandoned_in: ours.abandoned_in.saturating_add(theirs.abandoned_in),
        abandoned_short: ours.abandoned_short.saturating_add(theirs.abandoned_short),
        wait_ms_mean: joint_mean(
            (ours.wait_ms_mean, ours.answered),
            (theirs.wait_ms_mean, theirs.answered),
        ),
        handle_ms_mean: joint_mean(
            (ours.handle_ms_mean, ours.worked_on),
            (theirs.handle_ms_mean, theirs.worked_on),
        ),
        worked_on: ours.worked_on.saturating_add(theirs.worked_on),
        service_level: ours.service_level,
    };
    let totals = Totals {
        answered: sum.answered,
        answered_in: sum.answered_in,
        abandoned: sum.abandoned,
        abandoned_in: sum.abandoned_in,
        abandoned_short: sum.abandoned_short,
        ..Totals::default()
    };
    measure_again(&mut sum.service_level, &totals);
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_stats_merge_across_cells() {
        let cell = |answered, answered_in, handle_ms, handled| {
            let totals = Totals {
                answered,
                answered_in,
                handle_ms,
                handled,
                ..Totals::default()
            };
            recent(&totals, &ServiceLevel::default())
        };
        let both = joined(cell(10, 10, 1_000, 1), &cell(30, 0, 9_000, 3));
        let level = both.service_level.unwrap();
        assert_eq!((both.answered, level.basis_points), (40, Some(2_500)));
        assert_eq!((both.worked_on, both.handle_ms_mean), (4, 2_500));
    }
}
