//! Checks the guarantees made to clients: durable acknowledgments, idempotent requests and
//! consistent reads.
//!
//! Each acknowledgment, refusal and read is checked as it happens, and every conversation is read
//! again at the end of the run. Replica state is checked in `groups`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::ViolationReport;
use crate::invariants::CheckFailure;
use crate::invariants::facts::ConversationFacts;
pub use crate::invariants::facts::ObservedMessage;
use crate::invariants::messages::customer_attributes::AttributeTracker;
use crate::invariants::messages::{
    acknowledged_present, idempotent_requests, monotonic_reads, refusal_final, same_transcripts,
};

/// Number of recent events kept per conversation for violation reports.
const EVENTS_MAX: usize = 12;
/// Number of recent conversations that simulated readers choose from. This is roughly the number
/// open at once, so reads overlap with writes.
const RECENT_MAX: usize = 12;

/// Tracks and checks client observations for all conversations.
#[derive(Debug, Default)]
pub struct GuaranteeChecker {
    conversations: BTreeMap<String, ConversationRecord>,
    /// The most recently discovered conversations, oldest first.
    recent: VecDeque<String>,
    /// For each cell, the conversation with the most recent acknowledgment.
    latest: BTreeMap<String, String>,
    /// The customer attributes that clients have sent.
    pub attributes: AttributeTracker,
    /// IDs of the messages that an isolated site reported as spooled (stored for later delivery).
    pub spooled: BTreeSet<String>,
}

#[derive(Debug, Default)]
struct ConversationRecord {
    facts: ConversationFacts,
    events: VecDeque<String>,
}

impl ConversationRecord {
    fn record_event(&mut self, now_us: u64, what: impl FnOnce() -> String) {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(format!("{:>10.3} s {}", now_us as f64 / 1e6, what()));
    }

    fn violation(&self, subject: &str, failure: CheckFailure) -> ViolationReport {
        let (rule, seen) = failure;
        ViolationReport {
            context: self.events.iter().cloned().collect(),
            ..ViolationReport::new(rule, format!("conversation {subject}"), seen)
        }
    }

    /// Checks and records an observation of message `id` at `sequence`.
    fn observe(&mut self, subject: &str, sequence: u64, id: &str) -> Result<(), ViolationReport> {
        let facts = &self.facts;
        let result = same_transcripts::check(facts, sequence, id)
            .and_then(|()| idempotent_requests::check(facts, sequence, id))
            .and_then(|()| refusal_final::check_observed(facts, sequence, id));
        result.map_err(|failure| self.violation(subject, failure))?;
        self.facts.record(sequence, id);
        Ok(())
    }
}

impl GuaranteeChecker {
    fn record_mut(&mut self, conversation: &str) -> &mut ConversationRecord {
        if !self.conversations.contains_key(conversation) {
            if self.recent.len() == RECENT_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back(conversation.to_owned());
        }
        self.conversations.entry(conversation.to_owned()).or_default()
    }

    /// Picks one of the most recently discovered conversations, using the random value `draw`.
    pub fn recent(&self, draw: u64) -> Option<String> {
        let at = draw % self.recent.len().max(1) as u64;
        self.recent.get(at as usize).cloned()
    }

    /// Returns the most recently acknowledged conversation of the `nth` cell that has one. `nth`
    /// wraps around.
    pub fn latest(&self, nth: usize) -> Option<String> {
        let cells = self.latest.len().max(1);
        self.latest.values().nth(nth % cells).cloned()
    }

    /// Records that message `id` was acknowledged at `sequence`.
    ///
    /// # Errors
    /// Fails if that contradicts an earlier observation.
    pub fn acknowledged(
        &mut self,
        now_us: u64,
        conversation: &str,
        sequence: u64,
        id: &str,
    ) -> Result<(), ViolationReport> {
        let cell = conversation.split('-').next().unwrap_or_default();
        let latest = (cell.to_owned(), conversation.to_owned());
        self.latest.extend([latest]);
        let record = self.record_mut(conversation);
        record.record_event(now_us, || format!("{id} acknowledged at sequence {sequence}"));
        let entry = record.facts.acknowledged.entry(id.to_owned());
        entry.or_insert(now_us);
        record.observe(conversation, sequence, id)
    }

    /// Records that message `id` was definitively refused and must never appear.
    ///
    /// # Errors
    /// Fails if the message has already been observed.
    pub fn refused(
        &mut self,
        now_us: u64,
        conversation: &str,
        id: &str,
        reason: &str,
    ) -> Result<(), ViolationReport> {
        let record = self.record_mut(conversation);
        record.record_event(now_us, || format!("{id} refused: {reason}"));
        refusal_final::check_refused(&record.facts, id, reason)
            .map_err(|failure| record.violation(conversation, failure))?;
        record.facts.refused.insert(id.to_owned());
        Ok(())
    }

    /// Records that a stream delivered message `id` at `sequence`.
    ///
    /// # Errors
    /// Fails if that contradicts an earlier observation.
    pub fn streamed(
        &mut self,
        conversation: &str,
        sequence: u64,
        id: &str,
    ) -> Result<(), ViolationReport> {
        self.record_mut(conversation).observe(conversation, sequence, id)
    }

    /// Records a full transcript read, given its start and return times, its last sequence number
    /// and its messages.
    ///
    /// # Errors
    /// Fails if the read misses a message that was acknowledged or read before it started, or if a
    /// message has a different sequence number than before.
    pub fn read(
        &mut self,
        called_us: u64,
        now_us: u64,
        conversation: &str,
        last: u64,
        messages: &[ObservedMessage],
    ) -> Result<(), ViolationReport> {
        let record = self.record_mut(conversation);
        record.record_event(now_us, || {
            format!("read up to sequence {last}, started at {:.3} s", called_us as f64 / 1e6)
        });
        for (sequence, id) in messages {
            record.observe(conversation, *sequence, id)?;
        }
        acknowledged_present::check(&record.facts, called_us, messages)
            .and_then(|()| monotonic_reads::check(&record.facts, called_us, last))
            .map_err(|failure| record.violation(conversation, failure))?;
        record.facts.reads.push((last, now_us));
        Ok(())
    }

    /// Adds an event to the conversation's context for violation reports.
    pub fn record_event(&mut self, now_us: u64, conversation: &str, what: impl FnOnce() -> String) {
        self.record_mut(conversation).record_event(now_us, what);
    }

    /// Returns the recent client events of a conversation, oldest first.
    pub fn events(&self, conversation: &str) -> Vec<String> {
        let record = self.conversations.get(conversation);
        record.map_or_else(Vec::new, |record| record.events.iter().cloned().collect())
    }

    /// Returns the ID of every conversation that a client has observed.
    pub fn conversations(&self) -> Vec<String> {
        self.conversations.keys().cloned().collect()
    }

    /// Returns the number of acknowledged messages.
    pub fn messages(&self) -> usize {
        self.conversations.values().map(|record| record.facts.acknowledged.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(messages: &[(u64, &str)]) -> Vec<ObservedMessage> {
        messages.iter().map(|(sequence, id)| (*sequence, (*id).to_owned())).collect()
    }

    #[test]
    fn latest_conversation_follows_last_acknowledgment_per_cell() {
        let mut guarantees = GuaranteeChecker::default();
        assert_eq!(guarantees.latest(0), None);
        guarantees.acknowledged(1, "c1-1", 2, "a").unwrap();
        guarantees.acknowledged(2, "c1-2", 2, "b").unwrap();
        guarantees.acknowledged(3, "c2-1", 2, "c").unwrap();
        guarantees.read(4, 5, "c1-1", 2, &seen(&[(2, "a")])).unwrap();
        let latest = [0, 1, 2].map(|nth| guarantees.latest(nth).unwrap());
        assert_eq!(latest, ["c1-2", "c2-1", "c1-2"]);
    }

    #[test]
    fn detects_lost_acknowledged_message() {
        let mut guarantees = GuaranteeChecker::default();
        guarantees.acknowledged(10, "c", 2, "a").unwrap();
        assert_eq!(
            guarantees.read(5, 20, "c", 1, &[]),
            Ok(()),
            "the read started before the acknowledgment"
        );
        let found = guarantees.read(11, 20, "c", 1, &[]).unwrap_err();
        assert_eq!(found.rule, "acknowledged messages are never lost");
        assert!(found.context.iter().any(|line| line.contains("a acknowledged at sequence 2")));
    }

    #[test]
    fn detects_conflicting_sequence_numbers() {
        let mut guarantees = GuaranteeChecker::default();
        guarantees.acknowledged(1, "c", 2, "a").unwrap();
        guarantees.acknowledged(2, "c", 2, "a").unwrap();
        let same_sequence = guarantees.acknowledged(3, "c", 2, "b").unwrap_err();
        assert_eq!(same_sequence.rule, "all clients see the same transcript");
        let same_id = guarantees.streamed("c", 5, "a").unwrap_err();
        assert_eq!(same_id.rule, "requests are idempotent");
    }

    #[test]
    fn detects_refused_message_in_either_order() {
        let mut guarantees = GuaranteeChecker::default();
        guarantees.refused(1, "c", "a", "CLOSED").unwrap();
        assert_eq!(guarantees.streamed("c", 2, "a").unwrap_err().rule, "a refusal is final");
        guarantees.streamed("c", 3, "b").unwrap();
        assert_eq!(
            guarantees.refused(4, "c", "b", "CLOSED").unwrap_err().rule,
            "a refusal is final"
        );
    }

    #[test]
    fn detects_non_monotonic_read() {
        let mut guarantees = GuaranteeChecker::default();
        guarantees.read(1, 2, "c", 5, &seen(&[(2, "a")])).unwrap();
        assert_eq!(
            guarantees.read(1, 3, "c", 4, &seen(&[(2, "a")])),
            Ok(()),
            "the reads are concurrent"
        );
        let found = guarantees.read(4, 5, "c", 4, &seen(&[(2, "a")])).unwrap_err();
        assert_eq!(found.rule, "reads are monotonic");
    }
}
