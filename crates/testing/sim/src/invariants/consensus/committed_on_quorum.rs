//! Invariant: every entry that a leader reports as committed is synced to disk on a majority of
//! voters.
//!
//! The voter set comes from the leader's own report. Only entries appended after that set was first
//! observed in the term are checked, because earlier ones may have been committed by different
//! voters. Nothing is checked during joint consensus: the report then combines the old and the new
//! set, and a majority of each need not be a majority of their union.

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "committed entries are durable on a quorum";

/// A leader's view of its Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderReport {
    /// The leader's current term.
    pub term: u64,
    /// Node IDs of the voters.
    pub voters: Vec<u64>,
    /// Whether the group is in joint consensus, so that `voters` is the union of two sets.
    pub is_joint: bool,
    /// Index of the last entry in the leader's log.
    pub last_log: u64,
    /// The leader's commit index.
    pub committed: u64,
}

/// Tracks the leader reports of one Raft group to decide which committed entries to check for
/// durability.
#[derive(Debug, Default)]
pub struct CommitTracker {
    term: u64,
    voters: Vec<u64>,
    /// Entries up to this index are already checked, or are exempt because different voters may
    /// have committed them.
    upto: u64,
}

impl CommitTracker {
    /// Records a leader's report. Returns the newly committed index that must now be on a quorum,
    /// if any.
    pub fn observe(&mut self, report: &LeaderReport) -> Option<u64> {
        if report.term < self.term {
            return None;
        }
        if report.term != self.term || report.voters != self.voters || report.is_joint {
            self.term = report.term;
            self.voters.clone_from(&report.voters);
            self.upto = report.last_log;
            return None;
        }
        if report.committed <= self.upto {
            return None;
        }
        self.upto = report.committed;
        Some(report.committed)
    }
}

/// Checks committed entry `index`, given the `holders`: the nodes that have synced it with the same
/// running log hash as the leader.
///
/// # Errors
/// Fails if the holders are not a majority of `voters`.
pub fn check(index: u64, voters: &[u64], holders: &[u64]) -> CheckResult {
    let held = voters.iter().filter(|voter| holders.contains(voter)).count();
    if 2 * held > voters.len() {
        return Ok(());
    }
    let detail = format!(
        "entry {index} is reported as committed, but of voters {voters:?} only {holders:?} have it on disk"
    );
    Err((RULE, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(term: u64, voters: &[u64], last_log: u64, committed: u64) -> LeaderReport {
        LeaderReport { term, voters: voters.to_vec(), is_joint: false, last_log, committed }
    }

    #[test]
    fn checks_each_entry_once_and_only_after_first_leader_report() {
        let mut group = CommitTracker::default();
        assert_eq!(group.observe(&report(1, &[1, 2, 3], 5, 3)), None);
        assert_eq!(
            group.observe(&report(1, &[1, 2, 3], 5, 5)),
            None,
            "appended before the first report"
        );
        assert_eq!(group.observe(&report(1, &[1, 2, 3], 7, 6)), Some(6));
        assert_eq!(group.observe(&report(1, &[1, 2, 3], 7, 6)), None, "again");
        assert_eq!(group.observe(&report(1, &[1, 2], 8, 8)), None, "the voter set changed");
        assert_eq!(group.observe(&report(1, &[1, 2], 9, 9)), Some(9));
        assert_eq!(group.observe(&report(2, &[1, 2], 9, 9)), None, "the leader changed");
    }

    #[test]
    fn skips_entries_of_joint_consensus() {
        let joint = |last_log, committed| LeaderReport {
            is_joint: true,
            ..report(1, &[1, 2, 3, 4], last_log, committed)
        };
        let mut group = CommitTracker::default();
        assert_eq!(group.observe(&joint(5, 4)), None);
        assert_eq!(group.observe(&joint(7, 7)), None, "nodes 1 and 2 can be both majorities");
        assert_eq!(group.observe(&report(1, &[1, 2, 4], 8, 7)), None);
        assert_eq!(group.observe(&report(1, &[1, 2, 4], 9, 9)), Some(9));
    }

    #[test]
    fn accepts_entry_on_majority() {
        assert_eq!(check(7, &[1, 2, 3], &[3, 1]), Ok(()));
        assert_eq!(check(7, &[1], &[1]), Ok(()));
    }

    #[test]
    fn detects_entry_on_minority() {
        let (rule, _) = check(7, &[1, 2, 3], &[2]).unwrap_err();
        assert_eq!(rule, RULE);
        let half = check(7, &[1, 2, 3, 4], &[1, 2]);
        assert_eq!(half.unwrap_err().0, RULE, "half is not a majority");
        let others = check(7, &[1, 2, 3], &[1, 8, 9]);
        assert_eq!(others.unwrap_err().0, RULE, "non-voters do not count");
    }
}
