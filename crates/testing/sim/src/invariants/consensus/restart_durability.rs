//! Invariant: a restarted node still has the entries that it applied, unless a power cut discarded
//! unsynced writes.

use std::collections::BTreeMap;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "applied entries survive a restart";

/// The highest log index that each node has both written and applied, per Raft group.
#[derive(Debug, Default)]
pub struct AppliedWatermarks {
    highest: BTreeMap<(usize, u32), u64>,
}

impl AppliedWatermarks {
    /// Checks a node whose log ends at `last_log` and that has written and applied entries up to
    /// `applied`.
    ///
    /// # Errors
    /// Fails if the log ends before an entry that the node applied earlier.
    pub fn check(&mut self, node: usize, group: u32, applied: u64, last_log: u64) -> CheckResult {
        let highest = self.highest.entry((node, group)).or_default();
        if last_log < *highest {
            let detail = format!(
                "the log ends at {last_log}, but the node had already applied entry {highest}"
            );
            return Err((RULE, detail));
        }
        *highest = (*highest).max(applied);
        Ok(())
    }

    /// Resets the expectations for `node` after it lost unsynced writes, which may include entries
    /// that other nodes committed.
    pub fn record_power_loss(&mut self, node: usize) {
        self.highest.retain(|(of, _), _| *of != node);
    }

    /// Resets the expectation for a replica that `node` has given up.
    pub fn record_departure(&mut self, node: usize, group: u32) {
        self.highest.remove(&(node, group));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_lost_entries_except_after_power_cut() {
        let mut watermarks = AppliedWatermarks::default();
        assert_eq!(watermarks.check(0, 1, 7, 9), Ok(()));
        assert_eq!(watermarks.check(0, 2, 0, 3), Ok(()), "another group");
        assert_eq!(watermarks.check(0, 1, 2, 7), Ok(()));
        let (rule, _) = watermarks.check(0, 1, 2, 6).unwrap_err();
        assert_eq!(rule, RULE);
        watermarks.record_power_loss(0);
        assert_eq!(watermarks.check(0, 1, 2, 6), Ok(()));
    }
}
