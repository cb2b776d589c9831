//! How the services for forecasts, regions, schedules, quality and coaching use each other.
//!
//! All times are Unix milliseconds, and every range is half-open.

use std::collections::BTreeMap;
use std::ops::Range;

use proto_api::v1::Refusal;

/// What the company knows about the customers of one region.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RegionFacts {
    /// The customer region: the site of a channel account.
    pub region: String,
    /// The IANA time zone of its customers.
    pub time_zone: String,
    /// Its holidays, as pairs of a local date such as `2027-02-06` and a name.
    pub holidays: Vec<(String, String)>,
    /// The estimated mean patience in seconds, if enough customers have abandoned.
    pub patience_s: Option<f64>,
    /// The time within which its customers should be answered, in seconds, if it has a target.
    pub answer_within_s: Option<f64>,
}

/// Describes customer regions from the local replica.
pub trait Regions: Send + Sync {
    /// Returns the regions that have a profile or an estimate.
    fn list(&self) -> Result<Vec<RegionFacts>, Refusal>;

    /// Returns true if the region of this account offers a callback after a wait of `waited_ms`.
    fn offers_callback(&self, account: &str, waited_ms: u64) -> bool;
}

/// The forecast and the staffing requirement of one queue's live work in one half hour.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct IntervalNeed {
    /// The start of the UTC half hour.
    pub start_wall_ms: u64,
    /// The expected number of conversations.
    pub contacts: f64,
    /// The expected average handle time (AHT), in seconds.
    pub handle_s: f64,
    /// The agents who must be scheduled and not on a planned break, including shrinkage.
    pub agents: u32,
}

/// Work that can wait, such as the mail of one half hour.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DeferredWork {
    /// From its arrival, or the queue's next opening, to its deadline. Both are on half hours.
    pub wall_ms: Range<u64>,
    /// The expected number of conversations.
    pub contacts: f64,
    /// The scheduled time that they take, including shrinkage and the limit on occupancy.
    pub agent_seconds: f64,
}

/// One queue's staffing requirements, and the assumptions behind them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct QueueNeed {
    /// The queue.
    pub queue: String,
    /// Every half hour of the requested range, in order.
    pub intervals: Vec<IntervalNeed>,
    /// The work that comes on top of `intervals`, including the backlog, ordered by deadline. A
    /// deadline can be after the range.
    pub deferred: Vec<DeferredWork>,
    /// The periods outside the queue's opening hours, if it has deferred work.
    pub closed: Vec<Range<u64>>,
    /// The assumptions, which also predict the service level of any other number of agents.
    pub model: erlang::StaffingModel,
    /// True if the forecast rests on too little history.
    pub is_rough: bool,
    /// True if the forecast rests on sample history.
    pub has_sample: bool,
}

/// Computes staffing requirements from the forecast.
#[async_trait::async_trait]
pub trait Forecasts: Send + Sync {
    /// Returns the requirements of every queue that has history, for up to 35 days.
    async fn requirements(&self, wall_ms: Range<u64>) -> Result<Vec<QueueNeed>, Refusal>;
}

/// Supplies the adherence on scorecards.
#[async_trait::async_trait]
pub trait Schedules: Send + Sync {
    /// Returns the adherence, from 0 to 1, of each agent who was scheduled in up to 35 days.
    async fn adherence(&self, wall_ms: Range<u64>) -> Result<Vec<(String, f64)>, Refusal>;
}

/// New titles of training, by the agent and the earlier title.
pub type TrainingTitles = BTreeMap<(String, String), String>;

/// Has the training that is placed in shifts.
#[async_trait::async_trait]
pub trait TrainingCopies: Send + Sync {
    /// Replaces the titles of training wherever the schedules have a copy.
    async fn retitle_training(&self, titles: &TrainingTitles) -> Result<(), Refusal>;
}

/// Training that an agent has yet to complete.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrainingTask {
    /// The assignment's ID. For a new assignment, it identifies the cause in at most 64 bytes.
    pub id: String,
    /// The agent.
    pub agent: String,
    /// What the agent is to learn.
    pub title: String,
    /// The conversation to learn from. May be empty.
    pub conversation_id: String,
    /// The time to schedule for it.
    pub minutes: u32,
    /// When it is due, or 0 if it has no deadline.
    pub due_wall_ms: u64,
    /// The user who assigned it.
    pub assigned_by: String,
}

/// Manages agents' development.
#[async_trait::async_trait]
pub trait Coaching: Send + Sync {
    /// Assigns training, and returns the assignment's ID. This is idempotent by `task.id`.
    async fn assign(&self, task: &TrainingTask) -> Result<String, Refusal>;

    /// Returns the open assignments, from the local replica.
    fn open_training(&self) -> Result<Vec<TrainingTask>, Refusal>;

    /// Returns true if the agent is still in their onboarding period, from the local replica.
    fn is_new_agent(&self, agent: &str) -> bool;
}

/// Supplies the quality score on scorecards.
#[async_trait::async_trait]
pub trait Quality: Send + Sync {
    /// Returns each reviewed agent's mean score, from 0 to 1, over the reviews that were submitted
    /// in the range. Calibrations do not count.
    async fn agent_scores(
        &self,
        wall_ms: Range<u64>,
    ) -> Result<super::HistoryRows<(String, f64)>, Refusal>;
}
