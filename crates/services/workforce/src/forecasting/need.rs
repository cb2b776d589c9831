//! The staffing that a forecast requires, from which schedules are planned.
//!
//! All times are Unix milliseconds, and every range is half-open.

use std::ops::Range;

/// The forecast and the staffing requirement of one queue's live work in one half hour.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct IntervalNeed {
    /// The start of the UTC half hour.
    pub(crate) start_wall_ms: u64,
    /// The expected number of conversations.
    pub(crate) contacts: f64,
    /// The expected average handle time (AHT), in seconds.
    pub(crate) handle_s: f64,
    /// The agents who must be scheduled and not on a planned break, including shrinkage.
    pub(crate) agents: u32,
}

/// Work that can wait, such as the mail of one half hour.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct DeferredWork {
    /// From its arrival, or the queue's next opening, to its deadline. Both are on half hours.
    pub(crate) wall_ms: Range<u64>,
    /// The expected number of conversations.
    pub(crate) contacts: f64,
    /// The scheduled time that they take, including shrinkage and the limit on occupancy.
    pub(crate) agent_seconds: f64,
}

/// One queue's staffing requirements, and the assumptions behind them.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct QueueNeed {
    /// The queue.
    pub(crate) queue: String,
    /// Every half hour of the requested range, in order.
    pub(crate) intervals: Vec<IntervalNeed>,
    /// The work that comes on top of `intervals`, including the backlog, ordered by deadline. A
    /// deadline can be after the range.
    pub(crate) deferred: Vec<DeferredWork>,
    /// The periods outside the queue's opening hours, if it has deferred work.
    pub(crate) closed: Vec<Range<u64>>,
    /// The assumptions, which also predict the service level of any other number of agents.
    pub(crate) model: erlang::StaffingModel,
    /// True if the forecast rests on too little history.
    pub(crate) is_rough: bool,
    /// True if the forecast rests on sample history.
    pub(crate) has_sample: bool,
}
