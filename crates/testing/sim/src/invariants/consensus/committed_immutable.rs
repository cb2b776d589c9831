//! Invariant: once any node applies an entry at an index, no node ever applies a different entry
//! there.

use std::collections::BTreeMap;

use crate::invariants::CheckFailure;

/// The name of this invariant in violation reports.
pub const RULE: &str = "committed entries are immutable";
/// Maximum number of entries retained for comparison. Older entries are not checked.
const RETAINED_MAX: usize = 500_000;

/// The parts of a log entry that must be identical on every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryFingerprint {
    /// The term in which the entry was created.
    pub term: u64,
    /// Node ID of the leader that created the entry.
    pub leader: u64,
    /// Hash of the entry's payload.
    pub content: [u8; 16],
}

/// The first entry that was applied at each index.
#[derive(Debug, Default)]
pub struct AppliedEntries {
    entries: BTreeMap<u64, EntryFingerprint>,
}

impl AppliedEntries {
    /// Records that `node` applied `entry` at `index`. Returns true if the entry was already
    /// recorded.
    ///
    /// # Errors
    /// Fails if a different entry was applied at that index.
    pub fn record(
        &mut self,
        node: usize,
        index: u64,
        entry: EntryFingerprint,
    ) -> Result<bool, CheckFailure> {
        match self.entries.get(&index) {
            Some(first) if *first == entry => Ok(true),
            Some(first) => {
                let detail = format!(
                    "node {node} applied an entry from term {} (leader {}), but an entry from \
                     term {} (leader {}) was already applied at this index",
                    entry.term, entry.leader, first.term, first.leader
                );
                Err((RULE, detail))
            }
            None => {
                self.entries.insert(index, entry);
                if self.entries.len() > RETAINED_MAX {
                    self.entries.pop_first();
                }
                Ok(false)
            }
        }
    }

    /// Returns true if an entry at `index` was recorded and is still retained.
    #[must_use]
    pub fn contains(&self, index: u64) -> bool {
        self.entries.contains_key(&index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: EntryFingerprint = EntryFingerprint { term: 1, leader: 1, content: [1; 16] };

    #[test]
    fn accepts_same_entry_on_every_node() {
        let mut applied = AppliedEntries::default();
        assert_eq!(applied.record(0, 3, FIRST), Ok(false));
        assert_eq!(applied.record(1, 3, FIRST), Ok(true));
        assert!(applied.contains(3));
    }

    #[test]
    fn detects_different_entry_at_applied_index() {
        let mut applied = AppliedEntries::default();
        assert_eq!(applied.record(0, 3, FIRST), Ok(false));
        let others = [
            EntryFingerprint { term: 2, ..FIRST },
            EntryFingerprint { leader: 2, ..FIRST },
            EntryFingerprint { content: [2; 16], ..FIRST },
        ];
        for other in others {
            let (rule, _) = applied.record(1, 3, other).unwrap_err();
            assert_eq!(rule, RULE);
        }
    }
}
