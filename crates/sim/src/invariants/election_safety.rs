//! Invariant: a Raft group has at most one leader per term.

use std::collections::BTreeMap;

use super::Found;

/// The name of this invariant in violation reports.
pub const RULE: &str = "election safety";

/// One run of a node's process. A restart loses all leader state, so each run counts as a separate
/// leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Life {
    /// Index of the node.
    pub node: usize,
    /// Process number, unique across all nodes in the simulation.
    pub life: u64,
}

/// The leader of one group in each term.
#[derive(Debug, Default)]
pub struct Leaders {
    by_term: BTreeMap<u64, Life>,
}

impl Leaders {
    /// Records that a process claims leadership in `term`.
    ///
    /// # Errors
    /// Fails if another process led in that term, including an earlier process of the same node.
    pub fn leads(&mut self, life: Life, term: u64) -> Found {
        let node = life.node;
        match self.by_term.insert(term, life) {
            Some(other) if other.node != node => {
                let seen = format!("node {node} is the leader, but node {} already led in this term", other.node);
                Err((RULE, seen))
            }
            Some(other) if other != life => {
                let seen = format!("node {node} is the leader, but it already led in this term before it restarted");
                Err((RULE, seen))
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

    const FIRST: Life = Life { node: 0, life: 3 };

    #[test]
    fn same_process_may_report_leadership_repeatedly() {
        let mut leaders = Leaders::default();
        assert_eq!(leaders.leads(FIRST, 5), Ok(()));
        assert_eq!(leaders.leads(FIRST, 5), Ok(()));
        assert_eq!(leaders.leads(Life { node: 1, life: 4 }, 6), Ok(()));
        assert_eq!(leaders.terms(), 2);
    }

    #[test]
    fn detects_two_leaders_in_one_term_even_on_same_node() {
        for (node, life) in [(1, 4), (0, 4)] {
            let mut leaders = Leaders::default();
            assert_eq!(leaders.leads(FIRST, 5), Ok(()));
            let (rule, _) = leaders.leads(Life { node, life }, 5).unwrap_err();
            assert_eq!(rule, RULE);
        }
    }
}
