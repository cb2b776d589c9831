//! Invariant: when a customer's last stream closes, the leader records the disconnect in the state
//! machine. Otherwise the conversation would never be abandoned or become asynchronous.

use std::collections::BTreeMap;

use types::ids::ConversationId;

use crate::invariants::CheckFailure;

/// The name of this invariant in violation reports.
pub const RULE: &str = "customer disconnects are detected";
/// Number of polls, one per second, before a new leader is checked. This is twice the 15 s that a
/// leader gives customers to reconnect.
const GRACE_POLLS: u32 = 30;
/// Number of polls allowed for recording a disconnect. An entry already in flight and the
/// disconnect entry are both applied within four.
const DETECTION_POLLS: u32 = 8;

/// One observation of a leader, listing the customers that it considers connected but that have no
/// open stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PresenceSample {
    /// Generation number that changes whenever all of the leader's streams are closed together.
    pub generation: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Index of the last entry in the log.
    pub last_log: u64,
    /// True if the leader's disk is full. It may then reject every proposal, even though no entries
    /// appear pending.
    pub disk_full: bool,
    /// Conversations whose customer is recorded as connected but has no stream.
    pub unattended: Vec<ConversationId>,
}

/// Checks one leader for missed disconnects. Expects one observation per second.
#[derive(Debug, Default)]
pub struct DisconnectTracker {
    generation: Option<u64>,
    /// Number of polls counted so far. A poll counts only if the leader has applied the whole log
    /// that the previous counted poll saw.
    polls: u32,
    /// Index of the last log entry at the most recent counted poll. The next poll counts only once
    /// that entry is applied.
    last_log: u64,
    /// For each conversation, the number of consecutive counted polls in which its disconnect was
    /// unrecorded.
    unattended: BTreeMap<ConversationId, u32>,
}

impl DisconnectTracker {
    /// Checks an observation of a leader that has a confirmed quorum.
    ///
    /// # Errors
    /// Fails with a conversation whose customer's disconnect has gone unrecorded for too long.
    pub fn check(&mut self, sample: &PresenceSample) -> Result<(), (ConversationId, CheckFailure)> {
        if self.generation != Some(sample.generation) {
            *self = Self { generation: Some(sample.generation), ..Self::default() };
        }
        if sample.disk_full {
            self.unattended.clear();
            return Ok(());
        }
        if sample.applied < self.last_log {
            return Ok(());
        }
        self.last_log = sample.last_log;
        self.polls += 1;
        let before = std::mem::take(&mut self.unattended);
        if self.polls < GRACE_POLLS {
            return Ok(());
        }
        let polls = |id: &ConversationId| (*id, before.get(id).map_or(1, |polls| polls + 1));
        self.unattended = sample.unattended.iter().map(polls).collect();
        let mut counts = self.unattended.iter();
        match counts.find(|(_, polls)| **polls > DETECTION_POLLS) {
            None => Ok(()),
            Some((id, _)) => {
                let sample = "the customer disconnected, but the state machine still records them as connected";
                Err((*id, (RULE, sample.to_owned())))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(generation: u64, index: u64, unattended: &[&str]) -> PresenceSample {
        PresenceSample {
            generation,
            applied: index,
            last_log: index,
            disk_full: false,
            unattended: unattended.iter().map(|id| id.parse().unwrap()).collect(),
        }
    }

    /// Returns a tracker that is past the grace period in which a new leader lets customers
    /// reconnect.
    fn past_grace_period() -> DisconnectTracker {
        let mut tracker = DisconnectTracker::default();
        for index in 0..u64::from(GRACE_POLLS) {
            assert_eq!(tracker.check(&sample(1, index, &["c1-5"])), Ok(()));
        }
        tracker
    }

    #[test]
    fn detects_unrecorded_disconnect() {
        let mut tracker = past_grace_period();
        let mut polls = (100..).map(|index| tracker.check(&sample(1, index, &["c1-5"])));
        let found = polls.find_map(Result::err).unwrap();
        assert_eq!((found.0.to_string(), found.1.0), ("c1-5".to_owned(), RULE));
    }

    #[test]
    fn allows_reconnects_and_stream_resets() {
        let mut tracker = past_grace_period();
        for index in 100_u64..200 {
            let left: &[&str] = if index.is_multiple_of(8) { &[] } else { &["c1-5"] };
            assert_eq!(tracker.check(&sample(1, index, left)), Ok(()));
        }
        for index in 200..220 {
            assert_eq!(tracker.check(&sample(2, index, &["c1-5"])), Ok(()));
        }
    }

    #[test]
    fn full_disk_restarts_the_deadline() {
        let mut tracker = past_grace_period();
        let left = sample(1, 100, &["c1-5"]);
        let full = PresenceSample { disk_full: true, ..left.clone() };
        for _ in 0..100 {
            assert_eq!(tracker.check(&full), Ok(()));
        }
        for _ in 0..DETECTION_POLLS {
            assert_eq!(tracker.check(&left), Ok(()));
        }
        assert!(tracker.check(&left).is_err());
    }

    #[test]
    fn ignores_leader_with_unapplied_entries() {
        let mut tracker = past_grace_period();
        let waiting = PresenceSample { last_log: 101, ..sample(1, 100, &["c1-5"]) };
        for _ in 0..100 {
            assert_eq!(tracker.check(&waiting), Ok(()));
        }
    }
}
