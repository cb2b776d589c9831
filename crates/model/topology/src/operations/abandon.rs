//! Abandoning a cell that has permanently lost its quorum.
//!
//! An abandoned cell is removed from the topology, and its ID and name are never reused. Its
//! regions and agents move to a running cell. Only an operator can decide that a cell is lost. The
//! ACD's `cross_cell` module cleans up the work that other cells shared with it.

use std::collections::BTreeSet;

use types::fingerprint::Fingerprint;
use types::ids::{CellId, SiteId, StaffId};

use crate::command::AbandonCell;
use crate::decide::{ControlDecision, IdempotentRequest};
use crate::reply::{ControlEvent, ControlOutcome, ControlRefusal, RequestScope};
use crate::state::ControlState;

/// The record that remains of a cell that was given up permanently after losing its quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbandonedCell {
    /// The name of the cell.
    pub name: String,
    /// The cell's home site.
    pub home: SiteId,
    /// When the cell was abandoned, in Unix milliseconds, for display.
    pub wall_ms: u64,
    /// The operator who abandoned the cell, or `None` if it was abandoned by `ForceNewCluster`
    /// because the surviving node had no replica.
    pub by: Option<StaffId>,
}

pub(crate) fn decide(topology: &ControlState, command: &AbandonCell) -> ControlDecision {
    let fingerprint = Fingerprint::default().text("give up");
    let request = IdempotentRequest {
        scope: RequestScope::Cells,
        by: &command.by,
        id: &command.request_id,
        fingerprint: fingerprint.number(command.cell.0.into()).finish(),
    };
    if let Some(outcome) = request.previous_outcome(topology)? {
        return Ok((outcome, Vec::new()));
    }
    if topology.is_abandoned(command.cell) {
        return Ok(request.record_outcome(topology, ControlOutcome::Nothing, None));
    }
    let cell = command.cell;
    if !topology.cells.contains_key(&cell) {
        return Err(ControlRefusal::CellNotFound { cell });
    }
    let mut others = topology.cells.iter().filter(|(id, _)| **id != cell);
    if !others.any(|(_, other)| other.running) {
        let cell = topology.cell_name(cell);
        return Err(ControlRefusal::NoOtherCell { cell });
    }
    let by = command.by.clone();
    let event = ControlEvent::CellAbandoned { cell, by };
    Ok(request.record_outcome(topology, ControlOutcome::Nothing, Some(event)))
}

impl ControlState {
    /// Returns the cell that takes over customers by default: the default cell, which owns every
    /// region (one site's customers) that has no cell of its own, or the oldest running cell if the
    /// default cell is not running.
    pub fn fallback_cell(&self) -> Option<CellId> {
        let runs = |id: &CellId| self.cells.get(id).is_some_and(|cell| cell.running);
        let first = self.buckets.default_cell.filter(runs);
        first.or_else(|| self.cells.keys().copied().find(runs))
    }

    /// Chooses the cell that should take over a region (one site's customers) from an abandoned
    /// cell: the fallback cell if it satisfies the region's data residency, or else another running
    /// cell that does. If none does, the fallback cell serves the accounts whose residency allows
    /// it.
    ///
    /// This is evaluated once, when the successor is assigned (see `lineage`).
    pub(crate) fn choose_successor_cell(&self, region: &SiteId) -> Option<CellId> {
        let (fallback, residency) = (self.fallback_cell(), self.residency_at(region));
        let others = self.cells.keys().copied();
        let mut eligible = fallback.into_iter().chain(others).filter(|id| {
            let cell = self.cells.get(id);
            cell.is_some_and(|cell| cell.running && cell.is_within(&residency))
        });
        eligible.next().or(fallback)
    }

    /// Returns true if the cell was given up permanently after losing its quorum.
    pub fn is_abandoned(&self, cell: CellId) -> bool {
        self.abandoned_cells.contains_key(&cell)
    }

    /// Permanently removes `cells`. Each region (one site's customers) that they served moves
    /// later, when the cell chosen as its successor has taken it over.
    pub(crate) fn abandon_cells(&mut self, cells: &BTreeSet<CellId>, by: Option<&StaffId>) {
        let before = self.clone();
        for id in cells {
            let Some(cell) = self.cells.remove(id) else {
                continue;
            };
            let record = AbandonedCell {
                name: cell.name,
                home: cell.home,
                wall_ms: self.wall_ms,
                by: by.cloned(),
            };
            self.abandoned_cells.insert(*id, record);
        }
        // If a region was moving to an abandoned cell, its previous owner may have released it
        // already. Treat the move as complete, so that the successor takes the region over even if
        // the successor is that previous owner.
        let pending_moves = before.regions_to_move();
        for (region, from, to) in pending_moves.filter(|(.., to)| cells.contains(to)) {
            self.buckets.assign_region(&region, to);
            self.record_lineage(&region, Some(from), to);
        }
        self.prune_lineages();
        if self.buckets.default_cell.is_some_and(|first| self.is_abandoned(first)) {
            self.buckets.default_cell = self.fallback_cell();
        }
        self.assign_successors();
        self.update_agent_placements(&before);
    }
}
