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

use super::state::ControlState;
use types::ids::{CellId, SiteId};

/// The cells related to a region other than its current owner in the bucket map.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RegionLineage {
    /// The cell that will take over the region because its owner was abandoned.
    pub successor: Option<CellId>,
    /// The previous owners, which may still have open conversations of the region's customers.
    pub previous_cells: BTreeSet<CellId>,
}

impl ControlState {
    /// Returns the assigned successor of a region whose cell was abandoned.
    pub(super) fn assigned_successor(&self, region: &SiteId) -> Option<CellId> {
        let successor = self.lineages.get(region)?.successor?;
        self.cells.contains_key(&successor).then_some(successor)
    }

    /// Returns the region's previous owners other than `except`. They may still have open
    /// conversations of its customers.
    pub fn previous_owners(&self, region: &SiteId, except: CellId) -> Vec<CellId> {
        let lineage = self.lineages.get(region).into_iter();
        let previous_cells = lineage.flat_map(|lineage| &lineage.previous_cells).copied();
        previous_cells.filter(|cell| *cell != except).collect()
    }

    /// Assigns a successor to each region whose cell was abandoned and that has no successor yet.
    pub(super) fn assign_successors(&mut self) {
        let regions = self.buckets.regions.keys();
        let lost = regions.filter(|region| {
            let cell = self.buckets.cell_of_region(region);
            cell.is_some_and(|cell| self.is_abandoned(cell))
                && self.assigned_successor(region).is_none()
        });
        let successors =
            lost.filter_map(|region| Some((region.clone(), self.choose_successor_cell(region)?)));
        let successors: Vec<(SiteId, CellId)> = successors.collect();
        for (region, successor) in successors {
            self.lineages.entry(region).or_default().successor = Some(successor);
        }
    }

    /// Makes `cell` the owner of a region.
    pub(super) fn move_region(&mut self, region: &SiteId, cell: CellId) {
        let before = self.clone();
        let from = before.buckets.cell_of_region(region);
        self.buckets.assign_region(region, cell);
        self.record_lineage(region, (from, cell));
        self.update_agent_placements(&before);
        self.update_residual_accounts(&before);
    }

    /// Records in the lineage that a region moved from one cell to another.
    pub(super) fn record_lineage(&mut self, region: &SiteId, (from, to): (Option<CellId>, CellId)) {
        let lineage = self.lineages.entry(region.clone()).or_default();
        lineage.successor = None;
        lineage.previous_cells.extend(from);
        lineage.previous_cells.remove(&to);
        self.prune_lineages();
    }

    /// Removes abandoned cells from all lineages, since their open conversations are lost.
    pub(super) fn prune_lineages(&mut self) {
        let cells = &self.cells;
        self.lineages.retain(|_, lineage| {
            lineage
                .previous_cells
                .retain(|cell| cells.contains_key(cell));
            *lineage != RegionLineage::default()
        });
    }
}
