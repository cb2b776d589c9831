//! Invariant: a restarted node still has the entries that it applied, unless a power cut discarded
//! unsynced writes.

use std::collections::BTreeMap;

use super::Found;

/// The name of this invariant in violation reports.
pub const RULE: &str = "applied entries survive a restart";

/// The highest index that each node has both written and applied, per group.
#[derive(Debug, Default)]
pub struct Kept {
    had: BTreeMap<(usize, u32), u64>,
}

impl Kept {
    /// Checks a node whose log ends at `last_log` and that has written and applied entries up to
    /// `applied`.
    ///
    /// # Errors
    /// Fails if the log ends before an entry that the node applied earlier.
    pub fn holds(&mut self, node: usize, group: u32, (applied, last_log): (u64, u64)) -> Found {
        let had = self.had.entry((node, group)).or_default();
        if last_log < *had {
            let seen = format!("the log ends at {last_log}, but the node had already applied entry {had}");
            return Err((RULE, seen));
        }
        *had = (*had).max(applied);
        Ok(())
    }

    /// Resets the expectations for `node` after it lost unsynced writes, which may include entries
    /// that other nodes committed.
    pub fn lost_power(&mut self, node: usize) {
        self.had.retain(|(of, _), _| *of != node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_lost_entries_except_after_power_cut() {
        let mut kept = Kept::default();
        assert_eq!(kept.holds(0, 1, (7, 9)), Ok(()));
        assert_eq!(kept.holds(0, 2, (0, 3)), Ok(()), "another group");
        assert_eq!(kept.holds(0, 1, (2, 7)), Ok(()));
        let (rule, _) = kept.holds(0, 1, (2, 6)).unwrap_err();
        assert_eq!(rule, RULE);
        kept.lost_power(0);
        assert_eq!(kept.holds(0, 1, (2, 6)), Ok(()));
    }
}
