//! The record of why a conversation went to one cell and not to another.
//!
//! The choice depends on load reports, which are not in the log. `router` makes it, and logs
//! this record with its command. The record has a bounded size.

use serde::Serialize;

use super::routing_decisions::RankedCandidate;
use types::ids::{AgentId, CellId};

/// Maximum number of cells listed in one `CellSelection`. The others are only counted.
pub const CELLS_MAX: usize = 8;

/// What the router knew about one cell, and what it concluded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CellLoadSample {
    /// The cell that the sample describes. It may be the conversation's own.
    pub cell: CellId,
    /// Why the cell was chosen or skipped.
    pub verdict: CellVerdict,
    /// The age of the cell's load report in milliseconds, or `None` if there was no recent one.
    pub age_ms: Option<u64>,
    /// How many more conversations of this kind the cell could take, after those on their way to it.
    pub idle: u32,
    /// The configured penalty for being served by that cell, in milliseconds of waiting.
    pub cost_ms: u64,
    /// The agent who would get the cell's next offer, if any was free.
    pub best: Option<RankedCandidate>,
}

/// What the router concluded about a cell. The variants are in the order in which cells are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum CellVerdict {
    /// The cell had the best free agent.
    Chosen,
    /// No agent was free anywhere, so the conversation waits for the cell's next one.
    Awaited,
    /// The cell had a free agent, but another cell had a better or a cheaper one.
    RankedLower,
    /// All of the cell's eligible agents were busy.
    NoIdleAgent,
    /// The cell's penalty exceeded the expected wait for a local agent.
    TooCostly,
    /// No eligible agent was signed in to the cell.
    NoEligibleAgent,
    /// Data residency rules do not allow the cell to serve the customer.
    Residency,
    /// The conversation's cell had too many open requests to this one.
    TooManyRequests,
    /// The cell had no recent load report.
    NoRecentReport,
}

/// The cells that were compared for one conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CellSelection {
    /// The highest penalty that the conversation accepted, in milliseconds: its expected wait for a
    /// local agent.
    pub max_cost_ms: u64,
    /// At most [`CELLS_MAX`] cells, ordered by verdict.
    pub cells: Vec<CellLoadSample>,
    /// The number of additional cells that are not listed.
    pub more: u32,
}

impl CellSelection {
    /// Builds the record from the samples of all cells.
    pub fn new(max_cost_ms: u64, mut cells: Vec<CellLoadSample>) -> Self {
        cells.sort_by_key(|sample| sample.verdict);
        let more = cells.len().saturating_sub(CELLS_MAX) as u32;
        cells.truncate(CELLS_MAX);
        cells.shrink_to_fit();
        Self { max_cost_ms, cells, more }
    }

    /// Returns the cell that had the best free agent, and that agent.
    pub fn chosen(&self) -> Option<(CellId, &AgentId)> {
        let first = self.cells.first().filter(|sample| sample.verdict == CellVerdict::Chosen)?;
        Some((first.cell, &first.best.as_ref()?.agent))
    }
}
