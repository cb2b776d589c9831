//! Who has left is known to be gone: a leader tells the machine when a customer's last stream has ended, or nobody would ever
//! give up what that customer has left behind.

use std::collections::BTreeMap;

use domain::ids::ConversationId;

use super::Breach;

/// The rule's name.
pub const RULE: &str = "who has left is known to be gone";
/// A leader gives customers 15 s to come back before it counts them, and is judged after twice as many looks, one a second.
const COUNTED_AFTER: u32 = 30;
/// An entry under way when a customer left, and the one that tells of it, are applied after four looks.
const TOLD_AFTER: u32 = 8;

/// What a leader's machine believes of customers of whom no stream is left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seen {
    /// Which of the times it is between two ends of all streams.
    pub since: u64,
    /// The last entry applied.
    pub applied: u64,
    /// The last entry of the log.
    pub last_log: u64,
    /// Its disk is short of room: it may refuse every entry, and then none waits.
    pub lacks_room: bool,
    /// Conversations whose customer is believed to be there, and is not.
    pub unattended: Vec<ConversationId>,
}

/// One leader, looked at once a second.
#[derive(Debug, Default)]
pub struct Leavers {
    since: Option<u64>,
    /// Looks that count: everything that was in the log at the one before is applied.
    looks: u32,
    /// The end of the log at the last of them.
    last_log: u64,
    /// In how many of them in a row each was unattended.
    unattended: BTreeMap<ConversationId, u32>,
}

impl Leavers {
    /// A leader that a quorum confirms was looked at.
    ///
    /// # Errors
    /// Names a conversation whose customer left some time ago.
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
                let seen = "its customer left, and the machine believes that customer to be there";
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

    /// A leader that has counted its customers.
    fn settled() -> Leavers {
        let mut leavers = Leavers::default();
        for index in 0..u64::from(COUNTED_AFTER) {
            assert_eq!(leavers.look(&seen(1, index, &["c1-5"])), Ok(()));
        }
        leavers
    }

    #[test]
    fn a_customer_who_left_and_is_believed_to_be_there_is_found() {
        let mut leavers = settled();
        let mut looks = (100..).map(|index| leavers.look(&seen(1, index, &["c1-5"])));
        let found = looks.find_map(Result::err).unwrap();
        assert_eq!((found.0.to_string(), found.1.0), ("c1-5".to_owned(), RULE));
    }

    #[test]
    fn who_comes_back_or_was_lost_with_all_others_is_not() {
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
    fn a_leader_without_room_has_its_time_again_once_it_has_room() {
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
    fn nothing_is_held_against_a_leader_whose_entries_wait() {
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
