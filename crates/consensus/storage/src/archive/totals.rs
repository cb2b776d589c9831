//! Report totals for closed conversations, and the labels by which they are grouped.
//!
//! Totals cover whole UTC days and can be merged. The number of distinct labels is bounded.
//! `entries` and `pages` store the totals, and `query` reads them.

use super::types::{AGENTS_MAX, ReportFacts};

/// Maximum number of report labels (the queue, agents, topics and so on that it counts toward) on
/// one conversation: one per agent, plus 32.
pub const LABELS_MAX: usize = AGENTS_MAX + 32;
/// Maximum number of report labels (individual queues, agents, topics and so on) with separate
/// totals in one file. Topics may use half of them and attributes an eighth. A conversation with
/// labels beyond the limit is counted once under the empty name.
pub const LABELS_PER_FILE_MAX: usize = 4_096;
/// Wait time thresholds, in seconds, for which the service level can be reported.
pub const WAIT_THRESHOLDS_S: [u32; 6] = [10, 20, 30, 60, 120, 300];
/// A property by which closed conversations are grouped in reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Dimension {
    /// The last queue that the conversation was in.
    Queue = 1,
    /// The customer's site.
    Site = 2,
    /// An agent who handled the conversation.
    Agent = 3,
    /// The conversation's channel.
    Channel = 4,
    /// One of the conversation's topics.
    Topic = 5,
    /// A customer attribute, together with its value.
    Attribute = 6,
}

impl Dimension {
    pub(super) const ALL: [Self; 6] =
        [Self::Queue, Self::Site, Self::Agent, Self::Channel, Self::Topic, Self::Attribute];
}

/// A report group that a conversation counts toward, such as one queue or one agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportLabel {
    /// The dimension that `name` belongs to.
    pub dimension: Dimension,
    /// The name within the dimension, at most `NAME_BYTES_MAX` bytes.
    pub name: String,
    /// The handle time attributed to this label, in milliseconds.
    pub handle_ms: u64,
}

impl ReportLabel {
    /// Creates a label with `handle_ms` milliseconds of handle time attributed to it.
    pub fn new(dimension: Dimension, name: impl Into<String>, handle_ms: u64) -> Self {
        Self { dimension, name: name.into(), handle_ms }
    }
}

/// Totals for the closed conversations of one UTC day and one report label, such as one queue or
/// one agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReportTotals {
    /// The number of closed conversations.
    pub closed: u64,
    /// The number of closed conversations that the customer abandoned.
    pub abandoned: u64,
    /// The number of abandoned conversations that were below the channel's short-abandon threshold.
    pub abandoned_short: u64,
    /// The number of live chats whose customer wrote and left before an agent accepted.
    pub left_message: u64,
    /// The number of closed conversations that an agent accepted.
    pub answered: u64,
    /// The total wait time of answered conversations, in milliseconds.
    pub answered_wait_ms: u64,
    /// The total wait time of abandoned conversations, in milliseconds.
    pub abandoned_wait_ms: u64,
    /// The total handle time, in milliseconds.
    pub handle_ms: u64,
    /// The number of conversations that the customer rated.
    pub ratings: u64,
    /// The sum of all customer ratings.
    pub rating_sum: u64,
    /// The number of conversations answered within each threshold of [`WAIT_THRESHOLDS_S`].
    pub answered_within: [u64; WAIT_THRESHOLDS_S.len()],
    /// The number of conversations abandoned within each threshold of [`WAIT_THRESHOLDS_S`].
    pub abandoned_within: [u64; WAIT_THRESHOLDS_S.len()],
}

impl ReportTotals {
    pub(super) fn add(&mut self, facts: &ReportFacts, handle_ms: u64) {
        let within = |counts: bool| {
            WAIT_THRESHOLDS_S.map(|s| u64::from(counts && facts.wait_ms <= u64::from(s) * 1_000))
        };
        self.merge(&Self {
            closed: 1,
            abandoned: u64::from(facts.abandoned),
            abandoned_short: u64::from(facts.abandoned_short),
            left_message: u64::from(facts.left_message),
            answered: u64::from(facts.answered),
            answered_wait_ms: if facts.answered { facts.wait_ms } else { 0 },
            abandoned_wait_ms: if facts.abandoned { facts.wait_ms } else { 0 },
            handle_ms,
            ratings: u64::from(facts.rating.is_some()),
            rating_sum: u64::from(facts.rating.unwrap_or(0)),
            answered_within: within(facts.answered),
            abandoned_within: within(facts.abandoned),
        });
    }

    /// Adds `other` to these totals. The addition saturates, because the values come from external
    /// input.
    pub fn merge(&mut self, other: &Self) {
        let mut other = *other;
        for (mine, more) in self.counters_mut().zip(other.counters_mut()) {
            *mine = mine.saturating_add(*more);
        }
    }

    /// Iterates over all counters in a fixed order, which is also their serialization order.
    pub(super) fn counters_mut(&mut self) -> impl Iterator<Item = &mut u64> {
        let sums = [
            &mut self.closed,
            &mut self.abandoned,
            &mut self.abandoned_short,
            &mut self.left_message,
            &mut self.answered,
            &mut self.answered_wait_ms,
            &mut self.abandoned_wait_ms,
            &mut self.handle_ms,
            &mut self.ratings,
            &mut self.rating_sum,
        ];
        let within = [&mut self.answered_within, &mut self.abandoned_within];
        sums.into_iter().chain(within.into_iter().flatten())
    }
}
