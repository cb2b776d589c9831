//! Detects whether this process has received entries from a leader since it started.
//!
//! A log or vote left on disk by an earlier process does not count as contact with a leader. See
//! `clock` for how the time without a leader is measured.

use ports::GroupStatus;

/// Remembers where the log ended when this process started.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    /// The last log index at startup, or `None` until the Raft group has loaded its log.
    log_end: Option<u64>,
}

impl LeaderContact {
    /// Records the end of the log the first time that the group reports a status loaded from disk.
    pub(crate) fn observe(&mut self, status: &GroupStatus) {
        if self.log_end.is_none() && status.term > 0 {
            self.log_end = Some(status.last_log);
        }
    }

    /// Returns true if an entry was applied that was not in the log at startup. Only a leader
    /// creates entries, and every leader begins by appending one. The vote is no evidence: it may
    /// name the leader from before the restart, or this node before a quorum has elected it.
    pub(crate) fn has_seen_leader(&self, applied: u64) -> bool {
        self.log_end.is_some_and(|end| applied > end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(term: u64, last_log: u64) -> GroupStatus {
        GroupStatus { term, last_log, leader: Some(7), ..GroupStatus::default() }
    }

    #[test]
    fn entry_beyond_startup_log_counts_as_leader_contact() {
        let mut contact = LeaderContact::default();
        contact.observe(&status(0, 0)); // The log is not loaded yet.
        contact.observe(&status(3, 40));
        contact.observe(&status(4, 60));
        assert!(!contact.has_seen_leader(40), "replayed");
        assert!(contact.has_seen_leader(41));
    }

    #[test]
    fn no_leader_contact_before_log_is_loaded() {
        assert!(!LeaderContact::default().has_seen_leader(9));
    }
}
