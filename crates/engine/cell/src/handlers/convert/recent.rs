//! Queue statistics for the last 30 minutes, for one cell or merged across cells.
//!
//! The share accepted in time uses the queue's configured definition, as the all-time statistics in
//! `stats` do. The underlying counters are maintained by the ACD.

use acd::state::queue_stats::{RECENT_SLICE_MS, RECENT_SLICES, Totals};
use proto_api::v1::RecentStats;
use types::routing_config::ServiceLevel;

use super::stats::{recompute_service_level, service_level};

/// Converts one cell's totals for the last 30 minutes.
pub(super) fn recent(totals: &Totals, objective: &ServiceLevel) -> RecentStats {
    RecentStats {
        window_ms: RECENT_SLICES * RECENT_SLICE_MS,
        opened: totals.entered,
        accepted: totals.answered,
        accepted_in_threshold: totals.answered_in,
        abandoned: totals.abandoned,
        abandoned_in_threshold: totals.abandoned_in,
        abandoned_short: totals.abandoned_short,
        left_message: totals.left_message,
        accepted_in_time: Some(service_level(totals, objective)),
    }
}

/// Merges a queue's statistics for the last 30 minutes from two cells.
pub(super) fn merge_recent(ours: RecentStats, theirs: &RecentStats) -> RecentStats {
    let mut sum = RecentStats {
        window_ms: ours.window_ms.max(theirs.window_ms),
        opened: ours.opened.saturating_add(theirs.opened),
        accepted: ours.accepted.saturating_add(theirs.accepted),
        accepted_in_threshold: ours
            .accepted_in_threshold
            .saturating_add(theirs.accepted_in_threshold),
        abandoned: ours.abandoned.saturating_add(theirs.abandoned),
        abandoned_in_threshold: ours
            .abandoned_in_threshold
            .saturating_add(theirs.abandoned_in_threshold),
        abandoned_short: ours.abandoned_short.saturating_add(theirs.abandoned_short),
        left_message: ours.left_message.saturating_add(theirs.left_message),
        accepted_in_time: ours.accepted_in_time,
    };
    let totals = Totals {
        answered: sum.accepted,
        answered_in: sum.accepted_in_threshold,
        abandoned: sum.abandoned,
        abandoned_in: sum.abandoned_in_threshold,
        abandoned_short: sum.abandoned_short,
        left_message: sum.left_message,
        ..Totals::default()
    };
    recompute_service_level(&mut sum.accepted_in_time, &totals);
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_stats_merge_across_cells() {
        let cell = |answered, answered_in| {
            let totals = Totals { answered, answered_in, ..Totals::default() };
            recent(&totals, &ServiceLevel::default())
        };
        let both = merge_recent(cell(10, 10), &cell(30, 0));
        let level = both.accepted_in_time.unwrap();
        assert_eq!((both.accepted, level.basis_points), (40, Some(2_500)));
    }
}
