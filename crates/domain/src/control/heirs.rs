//! Region lineage: the successor of a region whose cell was abandoned, and the cells that owned the
//! region before.
//!
//! Invariants: once a successor is assigned, it does not change until it has taken over the region
//! or is itself abandoned. A previous owner, which may still have open conversations of the
//! region's customers, is remembered as long as it exists. `abandon` chooses the successor, and the
//! `control-plane` crate runs the handover.
//!
//! The best candidate can change with the routing configuration, the layout and new cells. If the
//! successor changed too, the new one could open conversations for customers who already have one
//! in the first.

use std::collections::BTreeSet;

use super::state::ControlParts;
use crate::ids::{CellId, SiteId};

/// The cells related to a region other than its current owner in the bucket map.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Descent {
    /// The cell that will take over the region because its owner was abandoned.
    pub heir: Option<CellId>,
    /// The previous owners, which may still have open conversations of the region's customers.
    pub earlier: BTreeSet<CellId>,
}

impl ControlParts {
    /// Returns the assigned successor of a region whose cell was abandoned.
    pub(super) fn named_heir(&self, region: &SiteId) -> Option<CellId> {
        let heir = self.descents.get(region)?.heir?;
        self.cells.contains_key(&heir).then_some(heir)
    }

    /// Returns the region's previous owners other than `except`. They may still have open
    /// conversations of its customers.
    pub fn earlier_cells(&self, region: &SiteId, but: CellId) -> Vec<CellId> {
        let descent = self.descents.get(region).into_iter();
        let earlier = descent.flat_map(|descent| &descent.earlier).copied();
        earlier.filter(|cell| *cell != but).collect()
    }

    /// Assigns a successor to each region whose cell was abandoned and that has no successor yet.
    pub(super) fn name_heirs(&mut self) {
        let regions = self.buckets.regions.keys();
        let lost = regions.filter(|region| {
            let cell = self.buckets.cell_of_region(region);
            cell.is_some_and(|cell| self.is_given_up(cell)) && self.named_heir(region).is_none()
        });
        let heirs = lost.filter_map(|region| Some((region.clone(), self.heir_of(region)?)));
        let heirs: Vec<(SiteId, CellId)> = heirs.collect();
        for (region, heir) in heirs {
            self.descents.entry(region).or_default().heir = Some(heir);
        }
    }

    /// Makes `cell` the owner of a region.
    pub(super) fn move_region(&mut self, region: &SiteId, cell: CellId) {
        let before = self.clone();
        let from = before.buckets.cell_of_region(region);
        self.buckets.give_region(region, cell);
        self.note_descent(region, (from, cell));
        self.keep_seats(&before);
        self.keep_left_behind(&before);
    }

    /// Records in the lineage that a region moved from one cell to another.
    pub(super) fn note_descent(&mut self, region: &SiteId, (from, to): (Option<CellId>, CellId)) {
        let descent = self.descents.entry(region.clone()).or_default();
        descent.heir = None;
        descent.earlier.extend(from);
        descent.earlier.remove(&to);
        self.forget_lost_cells();
    }

    /// Removes abandoned cells from all lineages, since their open conversations are lost.
    pub(super) fn forget_lost_cells(&mut self) {
        let cells = &self.cells;
        self.descents.retain(|_, descent| {
            descent.earlier.retain(|cell| cells.contains_key(cell));
            *descent != Descent::default()
        });
    }
}
