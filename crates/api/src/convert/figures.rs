//! KPIs of a site or cell, aggregated over all queues.
//!
//! In an aggregated service level, each queue's conversations count against that queue's own
//! threshold. Per-queue statistics are in `stats`.

use domain::cell::crew;
use domain::cell::floor::Totals;
use domain::plan::{ServiceLevel, ServiceLevelDefinition};
use pb::api::v1::{FloorFigures, Occupancy, WaitEstimate};

use super::recent::{joined, recent};

/// Running totals from which the KPIs of a site or cell are computed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sums {
    pub(super) longest_wait_ms: u64,
    pub(super) occupancy: crew::Occupancy,
    pub(super) recent: Totals,
    /// The longest estimated wait time (EWT) of any queue for the next customer to arrive.
    pub(super) next_wait: Option<WaitEstimate>,
}

impl Sums {
    /// Combines two sets of totals.
    pub(super) fn plus(&self, other: &Self) -> Self {
        Self {
            longest_wait_ms: self.longest_wait_ms.max(other.longest_wait_ms),
            occupancy: self.occupancy.plus(other.occupancy),
            recent: self.recent.plus(&other.recent),
            next_wait: longer(self.next_wait, other.next_wait),
        }
    }

    /// Converts the totals into the API's KPIs.
    pub(super) fn figures(&self) -> FloorFigures {
        let over_all = ServiceLevel {
            threshold_ms: 0,
            target_permille: 0,
            definition: ServiceLevelDefinition::LateAbandonedAgainst,
        };
        FloorFigures {
            longest_wait_ms: self.longest_wait_ms,
            occupancy: Some(occupancy(self.occupancy)),
            recent: Some(recent(&self.recent, &over_all)),
            next_wait: self.next_wait,
        }
    }
}

/// Returns the longer of two wait estimates, compared by the 80th percentile.
pub(super) fn longer(
    ours: Option<WaitEstimate>,
    theirs: Option<WaitEstimate>,
) -> Option<WaitEstimate> {
    let p80_ms = |wait: Option<WaitEstimate>| wait.map(|wait| wait.p80_ms);
    if p80_ms(theirs) > p80_ms(ours) {
        theirs
    } else {
        ours
    }
}

pub(super) fn occupancy(busy: crew::Occupancy) -> Occupancy {
    Occupancy {
        used: busy.used,
        units: busy.units,
    }
}

/// Adds the occupancy of two cells.
pub(super) fn joint_occupancy(
    ours: Option<Occupancy>,
    theirs: Option<Occupancy>,
) -> Option<Occupancy> {
    let (ours, theirs) = (ours.unwrap_or_default(), theirs.unwrap_or_default());
    Some(Occupancy {
        used: ours.used.saturating_add(theirs.used),
        units: ours.units.saturating_add(theirs.units),
    })
}

/// Merges a site's KPIs from two cells.
pub(super) fn joint_figures(ours: Option<FloorFigures>, theirs: FloorFigures) -> FloorFigures {
    let Some(ours) = ours else {
        return theirs;
    };
    FloorFigures {
        longest_wait_ms: ours.longest_wait_ms.max(theirs.longest_wait_ms),
        occupancy: joint_occupancy(ours.occupancy, theirs.occupancy),
        recent: match (ours.recent, theirs.recent) {
            (Some(ours), Some(theirs)) => Some(joined(ours, &theirs)),
            (ours, theirs) => ours.or(theirs),
        },
        next_wait: longer(ours.next_wait, theirs.next_wait),
    }
}

#[cfg(test)]
mod tests {
    use pb::api::v1::{CellFloor, FloorView, SiteView};

    use super::*;
    use crate::convert::merged_floors;

    /// Builds one cell's statistics for a single site, with an EWT equal to the longest current
    /// wait.
    fn floor(cell: &str, longest_wait_ms: u64, (answered, answered_in): (u64, u64)) -> FloorView {
        let sums = Sums {
            longest_wait_ms,
            occupancy: crew::Occupancy {
                used: 50,
                units: 100,
            },
            recent: Totals {
                answered,
                answered_in,
                ..Totals::default()
            },
            next_wait: Some(WaitEstimate {
                p50_ms: 0,
                p80_ms: longest_wait_ms,
            }),
        };
        FloorView {
            sites: vec![SiteView {
                site: "fra".into(),
                figures: Some(sums.figures()),
                ..SiteView::default()
            }],
            cells: vec![CellFloor {
                cell: cell.into(),
                ..CellFloor::default()
            }],
            ..FloorView::default()
        }
    }

    #[test]
    fn site_kpis_merge_across_cells_and_cells_are_listed_separately() {
        let whole = merged_floors(vec![
            floor("sha", 9_000, (10, 10)),
            floor("fra", 4_000, (30, 0)),
        ]);
        let cells: Vec<&str> = whole.cells.iter().map(|cell| &*cell.cell).collect();
        assert_eq!(cells, ["fra", "sha"]);
        let figures = whole.sites[0].figures.as_ref().unwrap();
        assert_eq!(figures.longest_wait_ms, 9_000);
        assert_eq!(figures.next_wait.map(|wait| wait.p80_ms), Some(9_000));
        let busy = figures.occupancy.unwrap();
        assert_eq!((busy.used, busy.units), (100, 200));
        let recent = figures.recent.as_ref().unwrap();
        let level = recent.service_level.as_ref().unwrap();
        assert_eq!((level.definition, level.basis_points), (4, Some(2_500)));
    }
}
