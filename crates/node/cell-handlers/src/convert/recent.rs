//! Queue statistics for the last 30 minutes, for one cell or merged across cells.
//!
//! The service level uses the queue's configured definition, as the all-time statistics in `stats`
//! do. The underlying counters are maintained by the ACD.

use acd::queue_stats::{RECENT_SLICE_MS, RECENT_SLICES, Totals};
use proto_api::v1::RecentStats;
use types::routing_config::ServiceLevel;

use super::stats::{mean, recompute_service_level, service_level, weighted_mean};

/// Converts one cell's totals for the last 30 minutes.
pub(super) fn recent(totals: &Totals, objective: &ServiceLevel) -> RecentStats {
    RecentStats {
        window_ms: RECENT_SLICES * RECENT_SLICE_MS,
        opened: totals.entered,
        answered: totals.answered,
        answered_in_threshold: totals.answered_in,
        abandoned: totals.abandoned,
        abandoned_in_threshold: totals.abandoned_in,
        abandoned_short: totals.abandoned_short,
        left_message: totals.left_message,
        service_level: Some(service_level(totals, objective)),
        wait_ms_mean: mean(totals.answer_wait_ms, totals.answered),
        handle_ms_mean: mean(totals.handle_ms, totals.worked_on()),
        handle_count: totals.worked_on(),
    }
}

/// Merges a queue's statistics for the last 30 minutes from two cells.
pub(super) fn merge_recent(ours: RecentStats, theirs: &RecentStats) -> RecentStats {
    let mut sum = RecentStats {
        window_ms: ours.window_ms.max(theirs.window_ms),
        opened: ours.opened.saturating_add(theirs.opened),
        answered: ours.answered.saturating_add(theirs.answered),
        answered_in_threshold: ours
            .answered_in_threshold
            .saturating_add(theirs.answered_in_threshold),
        abandoned: ours.abandoned.saturating_add(theirs.abandoned),
        abandoned_in_threshold: ours
            .abandoned_in_threshold
            .saturating_add(theirs.abandoned_in_threshold),
        abandoned_short: ours.abandoned_short.saturating_add(theirs.abandoned_short),
        left_message: ours.left_message.saturating_add(theirs.left_message),
        wait_ms_mean: weighted_mean(
            (ours.wait_ms_mean, ours.answered),
            (theirs.wait_ms_mean, theirs.answered),
        ),
        handle_ms_mean: weighted_mean(
            (ours.handle_ms_mean, ours.handle_count),
            (theirs.handle_ms_mean, theirs.handle_count),
        ),
        handle_count: ours.handle_count.saturating_add(theirs.handle_count),
        service_level: ours.service_level,
    };
    let totals = Totals {
        answered: sum.answered,
        answered_in: sum.answered_in_threshold,
        abandoned: sum.abandoned,
        abandoned_in: sum.abandoned_in_threshold,
        abandoned_short: sum.abandoned_short,
        left_message: sum.left_message,
        ..Totals::default()
    };
    recompute_service_level(&mut sum.service_level, &totals);
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_stats_merge_across_cells() {
        let cell = |answered, answered_in, handle_ms, handled| {
            let totals = Totals { answered, answered_in, handle_ms, handled, ..Totals::default() };
            recent(&totals, &ServiceLevel::default())
        };
        let both = merge_recent(cell(10, 10, 1_000, 1), &cell(30, 0, 9_000, 3));
        let level = both.service_level.unwrap();
        assert_eq!((both.answered, level.basis_points), (40, Some(2_500)));
        assert_eq!((both.handle_count, both.handle_ms_mean), (4, 2_500));
    }
}
