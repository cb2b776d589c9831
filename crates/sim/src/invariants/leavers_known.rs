//! Invariant: when a customer's last stream closes, the leader records the disconnect in the state
//! machine. Otherwise the conversation would never be marked as abandoned.

use std::collections::BTreeMap;

use domain::ids::ConversationId;

use super::Breach;

/// The name of this invariant in violation reports.
pub const RULE: &str = "customer disconnects are detected";
/// Number of polls, one per second, before a new leader is checked. This is twice the 15 s that a
/// leader gives customers to reconnect.
const COUNTED_AFTER: u32 = 30;
/// Number of polls allowed for recording a disconnect. An entry already in flight and the
/// disconnect entry are both applied within four.
const TOLD_AFTER: u32 = 8;

/// One observation of a leader, listing the customers that it considers connected but that have no
/// open stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seen {
    /// Generation number that changes whenever all of the leader's streams are closed together.
    pub since: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Index of the last entry in the log.
    pub last_log: u64,
    /// True if the leader's disk is full. It may then reject every proposal, even though no entries
    /// appear pending.
    pub lacks_room: bool,
    /// Conversations whose customer is recorded as connected but has no stream.
    pub unattended: Vec<ConversationId>,
}

/// Checks one leader for missed disconnects. Expects one observation per second.
#[derive(Debug, Default)]
pub struct Leavers {
    since: Option<u64>,
    /// Number of polls at which the log seen by the previous counted poll was fully applied.
    looks: u32,
    /// Index of the last log entry at the most recent counted poll.
    last_log: u64,
    /// For each conversation, the number of consecutive counted polls in which its disconnect was
    /// unrecorded.
    unattended: BTreeMap<ConversationId, u32>,
}

impl Leavers {
    /// Checks an observation of a leader that has a confirmed quorum.
    ///
    /// # Errors
    /// Fails with a conversation whose customer's disconnect has gone unrecorded for too long.
    pub fn look(&mut self, seen: &Seen) -> Result<(), (ConversationId, Breach)> {
        if self.since != Some(seen.since) {
            *self = Self {
                since: Some(seen.since),
                ..Self::default()
            };
        }
        if seen.lacks_room {
            self.unattended.clear();
            return Ok(());
        }
        if seen.applied < self.last_log {
            return Ok(());
        }
        self.last_log = seen.last_log;
        self.looks += 1;
        let before = std::mem::take(&mut self.unattended);
        if self.looks < COUNTED_AFTER {
            return Ok(());
        }
        let looks = |id: &ConversationId| (*id, before.get(id).map_or(1, |looks| looks + 1));
        self.unattended = seen.unattended.iter().map(looks).collect();
        let mut told = self.unattended.iter();
        match told.find(|(_, looks)| **looks > TOLD_AFTER) {
            None => Ok(()),
            Some((id, _)) => {
                let seen = "the customer disconnected, but the state machine still records them as connected";
                Err((*id, (RULE, seen.to_owned())))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(since: u64, index: u64, unattended: &[&str]) -> Seen {
        Seen {
            since,
            applied: index,
            last_log: index,
            lacks_room: false,
            unattended: unattended.iter().map(|id| id.parse().unwrap()).collect(),
        }
    }

    /// Returns a tracker whose leader is past the reconnect grace period.
    fn settled() -> Leavers {
        let mut leavers = Leavers::default();
        for index in 0..u64::from(COUNTED_AFTER) {
            assert_eq!(leavers.look(&seen(1, index, &["c1-5"])), Ok(()));
        }
        leavers
    }

    #[test]
    fn detects_unrecorded_disconnect() {
        let mut leavers = settled();
        let mut looks = (100..).map(|index| leavers.look(&seen(1, index, &["c1-5"])));
        let found = looks.find_map(Result::err).unwrap();
        assert_eq!((found.0.to_string(), found.1.0), ("c1-5".to_owned(), RULE));
    }

    #[test]
    fn allows_reconnects_and_stream_resets() {
        let mut leavers = settled();
        for index in 100_u64..200 {
            let left: &[&str] = if index.is_multiple_of(8) {
                &[]
            } else {
                &["c1-5"]
            };
            assert_eq!(leavers.look(&seen(1, index, left)), Ok(()));
        }
        for index in 200..220 {
            assert_eq!(leavers.look(&seen(2, index, &["c1-5"])), Ok(()));
        }
    }

    #[test]
    fn full_disk_restarts_the_deadline() {
        let mut leavers = settled();
        let left = seen(1, 100, &["c1-5"]);
        let full = Seen {
            lacks_room: true,
            ..left.clone()
        };
        for _ in 0..100 {
            assert_eq!(leavers.look(&full), Ok(()));
        }
        for _ in 0..TOLD_AFTER {
            assert_eq!(leavers.look(&left), Ok(()));
        }
        assert!(leavers.look(&left).is_err());
    }

    #[test]
    fn ignores_leader_with_unapplied_entries() {
        let mut leavers = settled();
        let waiting = Seen {
            last_log: 101,
            ..seen(1, 100, &["c1-5"])
        };
        for _ in 0..100 {
            assert_eq!(leavers.look(&waiting), Ok(()));
        }
    }
}
