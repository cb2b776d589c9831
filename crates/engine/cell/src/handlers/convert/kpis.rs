//! KPIs of a site or cell, aggregated over all queues.
//!
//! In an aggregated service level, each queue's conversations count against that queue's own
//! threshold. Per-queue statistics are in `stats`.

use acd::agent::staffing;
use acd::state::queue_stats::Totals;
use proto_api::v1::{Kpis, Load, WaitEstimate};
use types::routing_config::{ServiceLevel, ServiceLevelDefinition};

use super::recent::{merge_recent, recent};

/// Running totals from which the KPIs of a site or cell are computed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct KpiTotals {
    pub(super) longest_wait_ms: u64,
    pub(super) occupancy: staffing::Occupancy,
    pub(super) recent: Totals,
    /// The longest estimated wait time (EWT) of any queue for the next customer to arrive.
    pub(super) next_wait: Option<WaitEstimate>,
}

impl KpiTotals {
    /// Combines two sets of totals.
    pub(super) fn plus(&self, other: &Self) -> Self {
        Self {
            longest_wait_ms: self.longest_wait_ms.max(other.longest_wait_ms),
            occupancy: self.occupancy.plus(other.occupancy),
            recent: self.recent.plus(&other.recent),
            next_wait: longer_wait(self.next_wait, other.next_wait),
        }
    }

    /// Converts the totals into the API's KPIs.
    pub(super) fn to_kpis(self) -> Kpis {
        let over_all = ServiceLevel {
            threshold_ms: 0,
            target_permille: 0,
            definition: ServiceLevelDefinition::LateAbandonsNegative,
        };
        Kpis {
            longest_wait_ms: self.longest_wait_ms,
            load: Some(load(self.occupancy)),
            recent: Some(recent(&self.recent, &over_all)),
            estimated_wait: self.next_wait,
        }
    }
}

/// Returns the wait estimate whose 80th-percentile wait is longer.
pub(super) fn longer_wait(
    ours: Option<WaitEstimate>,
    theirs: Option<WaitEstimate>,
) -> Option<WaitEstimate> {
    let p80_ms = |wait: Option<WaitEstimate>| wait.map(|wait| wait.p80_ms);
    if p80_ms(theirs) > p80_ms(ours) { theirs } else { ours }
}

pub(super) fn load(busy: staffing::Occupancy) -> Load {
    Load { used_units: busy.used, total_units: busy.units }
}

/// Combines the agents' load of two cells.
pub(super) fn sum_load(ours: Option<Load>, theirs: Option<Load>) -> Option<Load> {
    let (ours, theirs) = (ours.unwrap_or_default(), theirs.unwrap_or_default());
    Some(Load {
        used_units: ours.used_units.saturating_add(theirs.used_units),
        total_units: ours.total_units.saturating_add(theirs.total_units),
    })
}

/// Merges a site's KPIs from two cells.
pub(super) fn merge_kpis(ours: Option<Kpis>, theirs: Kpis) -> Kpis {
    let Some(ours) = ours else {
        return theirs;
    };
    Kpis {
        longest_wait_ms: ours.longest_wait_ms.max(theirs.longest_wait_ms),
        load: sum_load(ours.load, theirs.load),
        recent: match (ours.recent, theirs.recent) {
            (Some(ours), Some(theirs)) => Some(merge_recent(ours, &theirs)),
            (ours, theirs) => ours.or(theirs),
        },
        estimated_wait: longer_wait(ours.estimated_wait, theirs.estimated_wait),
    }
}

#[cfg(test)]
mod tests {
    use proto_api::v1::{CellStats, RealtimeStats, SiteView};

    use super::*;
    use crate::handlers::convert::merge_stats;

    /// Builds one cell's statistics for a single site, with an EWT equal to the longest current
    /// wait.
    fn cell_stats(
        cell: &str,
        longest_wait_ms: u64,
        answered: u64,
        answered_in: u64,
    ) -> RealtimeStats {
        let sums = KpiTotals {
            longest_wait_ms,
            occupancy: staffing::Occupancy { used: 50, units: 100 },
            recent: Totals { answered, answered_in, ..Totals::default() },
            next_wait: Some(WaitEstimate { p50_ms: 0, p80_ms: longest_wait_ms }),
        };
        RealtimeStats {
            sites: vec![SiteView {
                site: "fra".into(),
                kpis: Some(sums.to_kpis()),
                ..SiteView::default()
            }],
            cells: vec![CellStats { cell: cell.into(), ..CellStats::default() }],
            ..RealtimeStats::default()
        }
    }

    #[test]
    fn site_kpis_merge_across_cells_and_cells_are_listed_separately() {
        let whole =
            merge_stats(vec![cell_stats("sha", 9_000, 10, 10), cell_stats("fra", 4_000, 30, 0)]);
        let cells: Vec<&str> = whole.cells.iter().map(|cell| &*cell.cell).collect();
        assert_eq!(cells, ["fra", "sha"]);
        let figures = whole.sites[0].kpis.as_ref().unwrap();
        assert_eq!(figures.longest_wait_ms, 9_000);
        assert_eq!(figures.estimated_wait.map(|wait| wait.p80_ms), Some(9_000));
        let busy = figures.load.unwrap();
        assert_eq!((busy.used_units, busy.total_units), (100, 200));
        let recent = figures.recent.as_ref().unwrap();
        let level = recent.accepted_in_time.as_ref().unwrap();
        assert_eq!((level.definition, level.basis_points), (4, Some(2_500)));
    }
}
