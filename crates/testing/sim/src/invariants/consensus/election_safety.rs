//! Invariant: a Raft group has at most one leader per term.

use std::collections::BTreeMap;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "election safety";

/// One run of a node's process. A restart loses all leader state, so each run counts as a separate
/// leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Incarnation {
    /// Index of the node.
    pub node: usize,
    /// Process number, unique across all nodes in the simulation.
    pub number: u64,
}

/// The leader of one Raft group in each term.
#[derive(Debug, Default)]
pub struct LeadersByTerm {
    by_term: BTreeMap<u64, Incarnation>,
}

impl LeadersByTerm {
    /// Records that a process claims leadership in `term`.
    ///
    /// # Errors
    /// Fails if another process led in that term, including an earlier process of the same node.
    pub fn record(&mut self, incarnation: Incarnation, term: u64) -> CheckResult {
        let node = incarnation.node;
        match self.by_term.insert(term, incarnation) {
            Some(other) if other.node != node => {
                let detail = format!(
                    "node {node} is the leader, but node {} already led in this term",
                    other.node
                );
                Err((RULE, detail))
            }
            Some(other) if other != incarnation => {
                let detail = format!(
                    "node {node} is the leader, but it already led in this term before it restarted"
                );
                Err((RULE, detail))
            }
            _ => Ok(()),
        }
    }

    /// Returns the number of terms that had a leader.
    #[must_use]
    pub fn terms(&self) -> u64 {
        self.by_term.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Incarnation = Incarnation { node: 0, number: 3 };

    #[test]
    fn same_process_may_report_leadership_repeatedly() {
        let mut leaders = LeadersByTerm::default();
        assert_eq!(leaders.record(FIRST, 5), Ok(()));
        assert_eq!(leaders.record(FIRST, 5), Ok(()));
        assert_eq!(leaders.record(Incarnation { node: 1, number: 4 }, 6), Ok(()));
        assert_eq!(leaders.terms(), 2);
    }

    #[test]
    fn detects_two_leaders_in_one_term_even_on_same_node() {
        for (node, incarnation) in [(1, 4), (0, 4)] {
            let mut leaders = LeadersByTerm::default();
            assert_eq!(leaders.record(FIRST, 5), Ok(()));
            let (rule, _) =
                leaders.record(Incarnation { node, number: incarnation }, 5).unwrap_err();
            assert_eq!(rule, RULE);
        }
    }
}
