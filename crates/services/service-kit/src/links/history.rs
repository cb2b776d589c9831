//! How other services read the history of conversations and of agents' statuses.
//!
//! All times are Unix milliseconds, and every range is half-open. A conversation belongs to the time
//! at which it was opened. Synthetic conversations are never included.

use std::ops::Range;

use proto_api::v1::Refusal;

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

/// The conversations that needed a place among the chats of one queue's agents in one UTC half hour.
/// Mail needs none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueDemand {
    /// The queue.
    pub queue: String,
    /// The start of the half hour.
    pub start_wall_ms: u64,
    /// The number of live chats that entered the queue, and of messenger conversations in which an
    /// agent replied.
    pub offered: u32,
    /// The number of those that an agent handled.
    pub answered: u32,
    /// The total handle time of the answered ones, including wrap-up.
    pub handle_ms: u64,
}

/// How long the customers of one region waited in one queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegionWaits {
    /// The customer region: the site of the channel account.
    pub region: String,
    /// The queue.
    pub queue: String,
    /// The number of live chats that entered the queue.
    pub offered: u64,
    /// The number of those whose customer stopped waiting, whether or not they left a message.
    pub abandoned: u64,
    /// The total wait of all of them, until the answer or until the customer left.
    pub wait_ms: u64,
}

/// One agent's totals, with the definitions that the reports use.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AgentTotals {
    /// The agent.
    pub agent: String,
    /// The number of conversations that the agent handled.
    pub handled: u64,
    /// The average handle time (AHT) in seconds.
    pub handle_s: Option<f64>,
    /// The average time from accepting a conversation to the first reply, in seconds.
    pub first_reply_s: Option<f64>,
    /// First-contact resolution (FCR), from 0 to 1.
    pub resolution: Option<f64>,
    /// The share of the scores that are 4 or 5, from 0 to 1.
    pub csat: Option<f64>,
}

/// A period in which an agent was signed in with one status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatusPeriod {
    /// The agent.
    pub agent: String,
    /// The period, clipped to the requested range and to the present.
    pub wall_ms: Range<u64>,
    /// True if the agent was ready, and false if they were signed in but not ready.
    pub is_ready: bool,
}

/// Reads history with an admin's rights. The caller decides what its own caller may see.
#[async_trait::async_trait]
pub trait History: Send + Sync {
    /// Returns one queue's demand, oldest first. Half hours without conversations are omitted. The
    /// range may be up to 400 days long.
    async fn demand(
        &self,
        queue: &str,
        wall_ms: Range<u64>,
    ) -> Result<HistoryRows<QueueDemand>, Refusal>;

    /// Returns the waits by customer region and queue.
    async fn waits(&self, wall_ms: Range<u64>) -> Result<HistoryRows<RegionWaits>, Refusal>;

    /// Returns the totals of each agent who handled a conversation.
    async fn agent_totals(&self, wall_ms: Range<u64>) -> Result<HistoryRows<AgentTotals>, Refusal>;

    /// Returns the status periods of one agent or of all, sorted by agent and time. An agent is
    /// signed out between their periods. The range may be up to 35 days long.
    async fn statuses(
        &self,
        agent: Option<&str>,
        wall_ms: Range<u64>,
    ) -> Result<HistoryRows<StatusPeriod>, Refusal>;
}
