//! The event feed: a log of business events that is written in the same Raft entry as the change
//! that it reports (the transactional outbox pattern). Only a transaction drops events.

use crate::limits::OVERHEAD_BYTES;

/// While any record of this kind exists in a cell, the cell appends an event for every message.
pub const MESSAGE_EVENTS_KIND: &str = "message_subscription";
/// The only fact of an event that a customer can have written. An erasure removes it with
/// [`Txn::redacted_events`](crate::Txn::redacted_events), and it never leaves the cluster.
pub const TOPIC_FACT: &str = "topic";

/// A business event. It contains IDs, and never message text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Event {
    /// What happened, such as `conversation.opened`.
    pub kind: String,
    /// The ID of the object that it happened to.
    pub subject: String,
    /// Who caused it, such as `user:ann`, `customer` or `system`.
    pub principal: String,
    /// Further facts, by lowerCamelCase name.
    pub data: Vec<(String, String)>,
}

impl Event {
    /// Returns the approximate memory that the event uses, in bytes.
    pub fn bytes(&self) -> u64 {
        let data: usize = self.data.iter().map(|(name, value)| name.len() + value.len() + 48).sum();
        OVERHEAD_BYTES + (self.kind.len() + self.subject.len() + self.principal.len() + data) as u64
    }
}

/// An event in a group's feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedEvent {
    /// The position in the feed. Sequence numbers start at 1, and have gaps only where an
    /// [`Era`](crate::Era) begins.
    pub sequence: u64,
    /// When the event was appended according to the leader's clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// The event.
    pub event: Event,
}

/// The extent of the feed. The events are rows of the store.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Feed {
    /// The sequence number of the oldest retained event, unless there is none.
    pub(crate) oldest: u64,
    /// The sequence number of the newest event that was ever appended.
    pub(crate) last: u64,
    pub(crate) len: u64,
    pub(crate) bytes: u64,
}

impl Feed {
    /// Returns the sequence number of the oldest event, or of the next one if the feed is empty.
    pub(crate) fn first(&self) -> u64 {
        if self.len == 0 { self.last + 1 } else { self.oldest }
    }
}
