//! Region lineage: for a region (one site's customers), the cell that takes it over after its own
//! was given up permanently, and the cells that owned it before.
//!
//! Invariants: once a successor is assigned, it does not change until it has taken over the region
//! or is itself abandoned. A previous owner, which may still have open conversations of the
//! region's customers, is remembered as long as it exists. `abandon` chooses the successor, and
//! `control_plane` runs the handover.
//!
//! The best candidate can change with the routing configuration, the layout and new cells. If the
//! successor changed too, the new one could open conversations for customers who already have one
//! in the first.

use std::collections::BTreeSet;

use types::ids::{CellId, SiteId};

use crate::state::ControlState;

/// The cells that served a region (one site's customers) before its current cell, and the cell
/// chosen to serve it next.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RegionLineage {
    /// The cell that will take over the region's customers because the cell that served them was
    /// given up permanently.
    pub successor: Option<CellId>,
    /// The cells that served the region before, which may still have open conversations of its
    /// customers.
    pub previous_cells: BTreeSet<CellId>,
}

impl ControlState {
    /// Returns the cell chosen to take over a region (one site's customers) whose cell was given up
    /// permanently.
    pub(crate) fn assigned_successor(&self, region: &SiteId) -> Option<CellId> {
        let successor = self.lineages.get(region)?.successor?;
        self.cells.contains_key(&successor).then_some(successor)
    }

    /// Returns the cells other than `except` that served a region (one site's customers) before.
    /// They may still have open conversations of its customers.
    pub fn previous_owners(&self, region: &SiteId, except: CellId) -> Vec<CellId> {
        let lineage = self.lineages.get(region).into_iter();
        let previous_cells = lineage.flat_map(|lineage| &lineage.previous_cells).copied();
        previous_cells.filter(|cell| *cell != except).collect()
    }

    /// For each region (one site's customers) whose cell was given up permanently, chooses the cell
    /// that takes over, unless one is already chosen.
    pub(crate) fn assign_successors(&mut self) {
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

    /// Makes `cell` the one that serves a region (one site's customers).
    pub(crate) fn move_region(&mut self, region: &SiteId, cell: CellId) {
        let before = self.clone();
        let from = before.buckets.cell_of_region(region);
        self.buckets.assign_region(region, cell);
        self.record_lineage(region, from, cell);
        self.update_agent_placements(&before);
    }

    /// Records in the history of a region (one site's customers) that it moved from one cell to
    /// another.
    pub(crate) fn record_lineage(&mut self, region: &SiteId, from: Option<CellId>, to: CellId) {
        let lineage = self.lineages.entry(region.clone()).or_default();
        lineage.successor = None;
        lineage.previous_cells.extend(from);
        lineage.previous_cells.remove(&to);
        self.prune_lineages();
    }

    /// Removes cells that were given up permanently from every region's history of cells, since
    /// their open conversations are lost.
    pub(crate) fn prune_lineages(&mut self) {
        let cells = &self.cells;
        self.lineages.retain(|_, lineage| {
            lineage.previous_cells.retain(|cell| cells.contains_key(cell));
            *lineage != RegionLineage::default()
        });
    }
}
