//! Invariant: a leader's log contains every entry that was applied in earlier terms.

use std::collections::BTreeMap;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "leader completeness";

/// The highest index applied on any node, for each term.
#[derive(Debug, Default)]
pub struct LastAppliedByTerm {
    by_term: BTreeMap<u64, u64>,
}

impl LastAppliedByTerm {
    /// Records that the entry at `index`, created in `term`, was applied.
    pub fn record(&mut self, index: u64, term: u64) {
        let last = self.by_term.entry(term).or_default();
        *last = (*last).max(index);
    }

    /// Checks a node that was elected in `term` with a log ending at `last_index`.
    ///
    /// # Errors
    /// Fails if an entry of an earlier term was applied beyond the end of that log.
    pub fn check_elected(&self, node: usize, term: u64, last_index: u64) -> CheckResult {
        // A later leader may commit entries of earlier terms that this leader legitimately lacked
        // (Raft paper, figure 8).
        if self.by_term.keys().next_back() > Some(&term) {
            return Ok(());
        }
        let earlier = self.by_term.range(..term).map(|(_, index)| *index).max();
        match earlier {
            Some(index) if index > last_index => {
                let detail = format!(
                    "node {node} was elected with a log ending at {last_index}, but entry {index} was \
                     already applied"
                );
                Err((RULE, detail))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_leader_with_incomplete_log() {
        let mut applied = LastAppliedByTerm::default();
        (0..3).for_each(|index| applied.record(index, 1));
        assert_eq!(applied.check_elected(1, 2, 2), Ok(()));
        assert_eq!(
            applied.check_elected(1, 1, 0),
            Ok(()),
            "entries of the leader's own term do not count"
        );
        let (rule, _) = applied.check_elected(2, 3, 1).unwrap_err();
        assert_eq!(rule, RULE);
        applied.record(3, 4);
        assert_eq!(applied.check_elected(2, 3, 1), Ok(()), "term 4 may have committed it");
    }
}
