//! Client observations of one conversation.
//!
//! This module only stores observations, and the first of two conflicting observations is the one
//! that is kept. The sibling modules define the invariants over them.

use std::collections::{BTreeMap, BTreeSet};

/// A message as a client observed it: (sequence number, message ID).
pub type ObservedMessage = (u64, String);

/// Everything that clients have observed about one conversation.
#[derive(Debug, Default)]
pub struct ConversationFacts {
    /// The message ID first observed at each sequence number.
    pub by_sequence: BTreeMap<u64, String>,
    /// The sequence number of each message ID.
    pub by_id: BTreeMap<String, u64>,
    /// The time at which each message was acknowledged, in microseconds.
    pub acknowledged: BTreeMap<String, u64>,
    /// IDs of messages that were definitively refused.
    pub refused: BTreeSet<String>,
    /// For each read, the highest sequence number that it saw and its return time in microseconds.
    pub reads: Vec<(u64, u64)>,
}

impl ConversationFacts {
    /// Records that a client observed message `id` at `sequence`.
    pub fn record(&mut self, sequence: u64, id: &str) {
        self.by_sequence.insert(sequence, id.to_owned());
        self.by_id.insert(id.to_owned(), sequence);
    }
}
