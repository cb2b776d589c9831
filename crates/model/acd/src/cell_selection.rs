//! Selects the cell to request a remote agent from, based on a load sample of each cell.
//!
//! The selection is deterministic, so the recorded samples always reproduce it, and the record has
//! a bounded size. The `router` crate gathers the samples. See `cross_cell` for the request
//! protocol.

use serde::Serialize;

use super::cross_cell::QUEUED_REQUESTS_MAX;
use types::ids::CellId;
use types::routing_config::Priority;

/// Maximum number of cells listed in one `CellSelection`. The best are listed and the rest are only
/// counted. Each takes 64 bytes in the routing decision of every remotely served conversation.
pub const CELLS_MAX: usize = 8;

/// Milliseconds subtracted from a conversation's wait when it is queued in another cell. This keeps
/// a conversation local if another cell would serve it only slightly sooner.
pub const REMOTE_QUEUE_MARGIN_MS: u64 = 5_000;

/// What the router knew about another cell's load when it made a selection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct CellLoadSample {
    /// The cell that the sample describes.
    pub cell: CellId,
    /// The age of the cell's last load report in milliseconds, or `None` if the report was too old
    /// or none had arrived.
    pub age_ms: Option<u64>,
    /// How many more conversations of this kind the cell can take, excluding pending requests.
    pub idle: u32,
    /// The configured penalty for being served by that cell, expressed in milliseconds of waiting.
    pub cost_ms: u64,
    /// Whether this cell is temporarily not asking that cell for agents, because it repeatedly
    /// refused requests after reporting idle agents.
    pub backing_off: bool,
    /// Whether the cell has no agents at a site that may serve the customer.
    pub outside_residency: bool,
    /// The state of the cell's queue, or `None` if the cell has no ready, eligible agent.
    pub queue: Option<RemoteQueueState>,
}

/// The conversations waiting in another cell's queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct RemoteQueueState {
    /// The number of this cell's conversations already queued there with the same or a higher
    /// priority.
    pub own_queued: u32,
    /// The priority of the conversation at the head of the queue, or `None` if the queue is empty.
    pub priority: Option<Priority>,
    /// The wait of the conversation at the head of the queue, including any head start (boost)
    /// credited to it, in milliseconds.
    pub waited_ms: u64,
}

/// The reason that a cell was not selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SkipReason {
    /// Data residency rules do not allow the cell to serve the customer.
    Residency,
    /// The cell had no recent load report.
    NoRecentReport,
    /// The cell had no idle agent.
    NoIdleAgent,
    /// The cell was temporarily not being asked for agents, because it had refused several
    /// requests.
    BackingOff,
    /// The configured penalty for using the cell's agents, expressed as waiting time, exceeds the
    /// expected local wait.
    TooCostly,
    /// The cell has no ready agent who is eligible for the work.
    NoEligibleAgent,
    /// The maximum number of this cell's requests already wait in that cell's queue.
    QueueFull,
    /// The conversation would not be served sufficiently sooner in that cell's queue.
    NotSooner,
}

/// Describes the waiting conversation for which a cell is being selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct AgentQuery {
    /// The cell that owns the waiting conversation.
    pub own_cell: CellId,
    /// True to wait in another cell's queue because no agent is idle anywhere, false to request an
    /// idle agent.
    pub queued: bool,
    /// The conversation's priority class.
    pub priority: Priority,
    /// How long the conversation has waited or is expected to wait locally, in milliseconds. Cells
    /// whose configured penalty (routing cost) is higher than this are skipped.
    pub max_cost_ms: u64,
    /// The time that the conversation has waited plus any head start (boost) credited to it, in
    /// milliseconds.
    pub waited_ms: u64,
}

/// The inputs from which a cell was chosen to supply an agent, stored with the request to that cell
/// so that the choice can be explained.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CellSelection {
    /// The query that the selection answered.
    pub query: AgentQuery,
    /// The load samples of at most 8 cells: the selected cell first, then the alternatives from
    /// best to worst.
    pub cells: Vec<CellLoadSample>,
    /// The number of additional cells that are not listed.
    pub more: u32,
}

impl AgentQuery {
    /// Returns why a cell must be skipped, or `None` if it is a candidate.
    pub fn skip_reason(&self, sample: &CellLoadSample) -> Option<SkipReason> {
        let check = if self.queued {
            Self::skip_reason_for_queue
        } else {
            Self::skip_reason_for_idle_agent
        };
        match sample.age_ms {
            _ if sample.outside_residency => Some(SkipReason::Residency),
            None => Some(SkipReason::NoRecentReport),
            Some(_) => check(self, sample),
        }
    }

    fn skip_reason_for_idle_agent(&self, sample: &CellLoadSample) -> Option<SkipReason> {
        let reasons = [
            (sample.idle == 0, SkipReason::NoIdleAgent),
            (sample.backing_off, SkipReason::BackingOff),
            (sample.cost_ms > self.max_cost_ms, SkipReason::TooCostly),
        ];
        reasons.into_iter().find_map(|(applies, why)| applies.then_some(why))
    }

    fn skip_reason_for_queue(&self, sample: &CellLoadSample) -> Option<SkipReason> {
        let Some(ahead) = sample.queue else {
            return Some(SkipReason::NoEligibleAgent);
        };
        let less_ms = REMOTE_QUEUE_MARGIN_MS.saturating_add(sample.cost_ms);
        // Urgent work does not have to accumulate wait time first. It moves as soon as its
        // expected local wait is longer.
        let own_ms = match self.priority {
            Priority::Urgent => self.max_cost_ms,
            Priority::High | Priority::Normal | Priority::Low => self.waited_ms,
        };
        let is_sooner = self.head_wait_ms(ahead).saturating_add(less_ms) < own_ms;
        let reasons = [
            (sample.backing_off, SkipReason::BackingOff),
            (ahead.own_queued as usize >= QUEUED_REQUESTS_MAX, SkipReason::QueueFull),
            (!is_sooner, SkipReason::NotSooner),
        ];
        reasons.into_iter().find_map(|(applies, why)| applies.then_some(why))
    }

    /// Returns the wait in milliseconds of the conversation at the head of a remote queue, or 0 if
    /// that conversation has a lower priority and would be overtaken.
    fn head_wait_ms(&self, ahead: RemoteQueueState) -> u64 {
        match ahead.priority {
            Some(first) if self.priority < first => 0,
            _ => ahead.waited_ms,
        }
    }

    /// Returns a cell's sort key; lower is better.
    ///
    /// For an idle agent, cells are ordered by cost, then by most idle capacity, then by cell ID
    /// starting after this cell's own. The last rule makes cells that choose at the same time pick
    /// different targets.
    fn rank(&self, sample: &CellLoadSample) -> (u64, u64, u32) {
        match sample.queue.filter(|_| self.queued) {
            Some(ahead) => (ahead.own_queued.into(), self.head_wait_ms(ahead), sample.cell.0),
            None => {
                let after = sample.cell.0.wrapping_sub(self.own_cell.0);
                (sample.cost_ms, u64::from(u32::MAX - sample.idle), after)
            }
        }
    }

    /// Returns the best cell to send the request to, if there is a candidate.
    pub fn best(&self, samples: &[CellLoadSample]) -> Option<CellId> {
        let candidates = samples.iter().filter(|one| self.skip_reason(one).is_none());
        candidates.min_by_key(|one| self.rank(one)).map(|one| one.cell)
    }

    /// Builds the stored record of choosing a cell from these load samples.
    pub fn selection(self, mut samples: Vec<CellLoadSample>) -> CellSelection {
        samples.sort_by_key(|one| (self.skip_reason(one).is_some(), self.rank(one)));
        let more = samples.len().saturating_sub(CELLS_MAX);
        samples.truncate(CELLS_MAX);
        samples.shrink_to_fit();
        CellSelection { query: self, cells: samples, more: more as u32 }
    }
}

impl CellSelection {
    /// Returns the selected cell, recomputed from the recorded samples.
    pub fn chosen(&self) -> Option<CellId> {
        self.query.best(&self.cells)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(cell: u32, idle: u32) -> CellLoadSample {
        CellLoadSample {
            cell: CellId(cell),
            age_ms: Some(100),
            idle,
            cost_ms: 0,
            backing_off: false,
            outside_residency: false,
            queue: None,
        }
    }

    #[test]
    fn selection_is_bounded_and_reproducible() {
        let query = AgentQuery {
            own_cell: CellId(1),
            queued: false,
            priority: Priority::Normal,
            max_cost_ms: 10_000,
            waited_ms: 0,
        };
        let mut samples: Vec<CellLoadSample> = (2..32).map(|cell| sample(cell, cell % 7)).collect();
        samples[28].cost_ms = 10_001;
        let best = query.best(&samples);
        assert_eq!(best, Some(CellId(6)), "the first cell with six idle slots wins");
        let selection = query.selection(samples);
        assert_eq!(selection.chosen(), best);
        assert_eq!(selection.cells[0].cell, CellId(6));
        assert_eq!((selection.cells.len(), selection.more), (CELLS_MAX, 22));
    }

    #[test]
    fn skipped_cell_has_a_reason() {
        let query = AgentQuery {
            own_cell: CellId(1),
            queued: false,
            priority: Priority::Normal,
            max_cost_ms: 10_000,
            waited_ms: 30_000,
        };
        let silent = CellLoadSample { age_ms: None, ..sample(2, 3) };
        let costly = CellLoadSample { cost_ms: 10_001, ..sample(2, 3) };
        let outside_residency = CellLoadSample { outside_residency: true, ..silent };
        let samples = [outside_residency, silent, sample(2, 0), costly, sample(2, 3)];
        let skip_reason = samples.map(|one| query.skip_reason(&one));
        let reasons = [
            SkipReason::Residency,
            SkipReason::NoRecentReport,
            SkipReason::NoIdleAgent,
            SkipReason::TooCostly,
        ];
        assert_eq!(skip_reason[..4], reasons.map(Some));
        assert_eq!(skip_reason[4], None);
        let queued = AgentQuery { queued: true, ..query };
        let behind = |waited_ms| CellLoadSample {
            queue: Some(RemoteQueueState {
                own_queued: 0,
                priority: Some(Priority::Normal),
                waited_ms,
            }),
            ..sample(2, 0)
        };
        let skip_reason = [behind(25_000), behind(24_999)].map(|one| queued.skip_reason(&one));
        assert_eq!(skip_reason, [Some(SkipReason::NotSooner), None]);
    }

    #[test]
    fn lower_priority_wait_does_not_block_higher_priority() {
        let head = |priority| CellLoadSample {
            queue: Some(RemoteQueueState {
                own_queued: 0,
                priority: Some(priority),
                waited_ms: 180_000,
            }),
            ..sample(2, 0)
        };
        let skip_reason = |priority, first, (max_cost_ms, waited_ms)| {
            let query =
                AgentQuery { own_cell: CellId(1), queued: true, priority, max_cost_ms, waited_ms };
            query.skip_reason(&head(first))
        };
        let (urgent, normal, later) = (Priority::Urgent, Priority::Normal, Priority::Low);
        let not_sooner = Some(SkipReason::NotSooner);
        let no_local_agent = |waited_ms| (u64::MAX, waited_ms);
        assert_eq!(skip_reason(urgent, normal, no_local_agent(0)), None);
        assert_eq!(skip_reason(normal, normal, no_local_agent(60_000)), not_sooner);
        assert_eq!(
            skip_reason(urgent, normal, (5_000, 0)),
            not_sooner,
            "the local wait is short enough"
        );
        let normal_first = [5_000, 5_001].map(|ms| skip_reason(normal, later, no_local_agent(ms)));
        assert_eq!(normal_first, [not_sooner, None]);
    }
}
