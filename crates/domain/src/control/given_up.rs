//! Abandoning a cell that has permanently lost its quorum.
//!
//! An abandoned cell is removed from the topology, and its ID and name are never reused. Its
//! regions and agents move to a running cell. Only an operator can decide that a cell is lost. The
//! ACD's `cross_cell` module cleans up the work that other cells shared with it.

use std::collections::BTreeSet;

use super::command::GiveUpCell;
use super::decide::{Decided, Request};
use super::reply::{ControlDone, ControlEvent, ControlRefusal, RequestPlace};
use super::requests::Fingerprint;
use super::state::ControlParts;
use crate::ids::{CellId, SiteId, StaffId};

/// The record that remains of an abandoned cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GivenUp {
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

pub(super) fn decide(parts: &ControlParts, asked: &GiveUpCell) -> Decided {
    let fingerprint = Fingerprint::default().text("give up");
    let request = Request {
        place: RequestPlace::Cells,
        by: &asked.by,
        id: &asked.request_id,
        fingerprint: fingerprint.number(asked.cell.0.into()).finish(),
    };
    if let Some(done) = request.earlier(parts)? {
        return Ok((done, Vec::new()));
    }
    if parts.is_given_up(asked.cell) {
        return Ok(request.answered(parts, ControlDone::Nothing, None));
    }
    let cell = asked.cell;
    if !parts.cells.contains_key(&cell) {
        return Err(ControlRefusal::CellNotFound { cell });
    }
    let mut others = parts.cells.iter().filter(|(id, _)| **id != cell);
    if !others.any(|(_, other)| other.running) {
        let cell = parts.cell_name(cell);
        return Err(ControlRefusal::NoOtherCell { cell });
    }
    let by = asked.by.clone();
    let event = ControlEvent::CellGivenUp { cell, by };
    Ok(request.answered(parts, ControlDone::Nothing, Some(event)))
}

impl ControlParts {
    /// Returns the fallback cell: the default cell, which owns every region that has no cell of its
    /// own, or the oldest running cell if the default cell is not running.
    pub fn heir(&self) -> Option<CellId> {
        let runs = |id: &CellId| self.cells.get(id).is_some_and(|cell| cell.running);
        let first = self.buckets.first.filter(runs);
        first.or_else(|| self.cells.keys().copied().find(runs))
    }

    /// Chooses the cell that should take over a region: the fallback cell if it satisfies the
    /// region's residency, or else another running cell that does. If none does, the fallback cell
    /// serves the accounts whose residency allows it.
    ///
    /// This is evaluated once, when the successor is assigned (see `lineage`).
    pub(super) fn heir_of(&self, region: &SiteId) -> Option<CellId> {
        let (heir, residency) = (self.heir(), self.residency_at(region));
        let others = self.cells.keys().copied();
        let mut fit = heir.into_iter().chain(others).filter(|id| {
            let cell = self.cells.get(id);
            cell.is_some_and(|cell| cell.running && cell.is_within(&residency))
        });
        fit.next().or(heir)
    }

    /// Returns true if the cell was abandoned.
    pub fn is_given_up(&self, cell: CellId) -> bool {
        self.given_up.contains_key(&cell)
    }

    /// Returns an unused name for the next cell of a site. Abandoned cells keep their names, as do
    /// cells that moved to another home site.
    pub fn next_cell_name(&self, home: &SiteId) -> String {
        let before = self.given_up.values().filter(|gone| gone.home == *home);
        let mut names = (before.count() + 1..).map(|number| format!("{home}-c{number}"));
        let given_up = self.given_up.values().map(|gone| &gone.name);
        let cells = self.cells.values().map(|cell| &cell.name);
        let had: BTreeSet<&String> = given_up.chain(cells).collect();
        names.find(|name| !had.contains(name)).unwrap_or_default()
    }

    /// Permanently removes `cells`. Each of their regions moves later, when its successor has taken
    /// it over.
    pub(super) fn give_up(&mut self, cells: &BTreeSet<CellId>, by: Option<&StaffId>) {
        let before = self.clone();
        for id in cells {
            let Some(cell) = self.cells.remove(id) else {
                continue;
            };
            let gone = GivenUp {
                name: cell.name,
                home: cell.home,
                wall_ms: self.wall_ms,
                by: by.cloned(),
            };
            self.given_up.insert(*id, gone);
        }
        // If a region was moving to an abandoned cell, its previous owner may have released it
        // already. Treat the move as complete, so that the successor takes the region over even if
        // the successor is that previous owner.
        let under_way = before.regions_to_move();
        for (region, from, to) in under_way.filter(|(.., to)| cells.contains(to)) {
            self.buckets.give_region(&region, to);
            self.note_descent(&region, (Some(from), to));
        }
        self.forget_lost_cells();
        if self
            .buckets
            .first
            .is_some_and(|first| self.is_given_up(first))
        {
            self.buckets.first = self.heir();
        }
        self.name_heirs();
        self.keep_seats(&before);
        self.keep_left_behind(&before);
    }
}
