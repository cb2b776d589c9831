//! What other services ask and learn about the history of conversations and of agents' statuses.
//!
//! All times are Unix milliseconds, and every range is half-open. The history consists of segments:
//! each is one visit to a queue, with the part of the agent who answered it. A segment belongs to the
//! time at which it started. Synthetic conversations are never included.

use std::collections::HashMap;
use std::ops::Range;

/// The lowest score of a satisfied customer. CSAT is the share of the scores that reach it.
pub const SATISFIED_SCORE_MIN: u32 = 4;

/// Rows that were read from all cells.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HistoryRows<T> {
    /// The rows.
    pub rows: Vec<T>,
    /// The home sites of the cells that did not respond or whose history is incomplete.
    pub missing_sites: Vec<String>,
    /// True if some of the data is sample history.
    pub has_sample: bool,
}

/// The visits to one queue in one UTC half hour. A conversation that is transferred is demand in each
/// of its queues, with the handle time that it took there.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueDemand {
    /// The queue.
    pub queue: String,
    /// The start of the half hour.
    pub start_wall_ms: u64,
    /// The number of visits that needed a place among an agent's chats: those of live chats, and
    /// those of messenger conversations in which an agent replied.
    pub offered: u32,
    /// The number of those that an agent has finished.
    pub answered: u32,
    /// The total handle time of the finished ones, including wrap-up.
    pub handle_ms: u64,
    /// The number of visits of deferred work, such as mail, that got a reply or still need one.
    pub deferred: u32,
    /// The number of those whose handle time is known.
    pub deferred_timed: u32,
    /// Their total handle time.
    pub deferred_handle_ms: u64,
    /// The number of the deferred visits that still need a reply. Their sum is the backlog.
    pub deferred_open: u32,
}

/// How long the customers of one region waited in one queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegionWaits {
    /// The customer region: the site of the channel account.
    pub region: String,
    /// The queue.
    pub queue: String,
    /// The number of visits of live chats to the queue.
    pub offered: u64,
    /// The number of those whose customer stopped waiting, whether or not they left a message.
    pub abandoned: u64,
    /// The total wait of all of them, until the answer or until the customer left.
    pub wait_ms: u64,
}

/// A property of segments by which figures are grouped or filtered, as in the reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dimension {
    /// The segment's queue.
    Queue,
    /// The agent's site, or the customer region if no agent answered.
    Site,
    /// The segment's agent.
    Agent,
    /// That agent's team.
    Team,
    /// The channel, such as `web` or `email`.
    Channel,
    /// The customer region: the site of the channel account.
    Region,
}

/// Asks for the measures of the reports, in business time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MeasureQuery {
    /// The period, which may be up to 400 days long.
    pub wall_ms: Range<u64>,
    /// The length of the intervals, which are counted from the start of the period. With 0, the
    /// period is one interval.
    pub interval_ms: u64,
    /// The dimensions that divide each interval into rows.
    pub group_by: Vec<Dimension>,
    /// For each of these dimensions, the names of which a segment must have one.
    pub filters: Vec<(Dimension, Vec<String>)>,
    /// If not empty, the customer region or the agent's site must be one of these.
    pub sites: Vec<String>,
}

/// The measures of one group in one interval.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MeasureRow {
    /// The start of the interval.
    pub start_wall_ms: u64,
    /// The group's name for each dimension of the query. A name is empty if its segments have none.
    pub names: Vec<String>,
    /// The measures that have a value, by their IDs in `docs/reference/measures.md`. Times are in
    /// seconds, and shares are from 0 to 1.
    pub values: HashMap<String, f64>,
}

impl MeasureRow {
    /// Returns a measure's value, or `None` if nothing counts toward it.
    pub fn value(&self, measure: &str) -> Option<f64> {
        self.values.get(measure).copied()
    }
}

/// A period in which an agent was signed in with one status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatusPeriod {
    /// The agent.
    pub agent: String,
    /// The period, clipped to the requested range and to the present.
    pub wall_ms: Range<u64>,
    /// The agent's site on that day. May be empty.
    pub site: String,
    /// True if the agent was ready, and false if they were signed in but not ready.
    pub is_ready: bool,
}
