//! Invariant: two Raft logs with an applied record at the same index have the same running hash
//! there, and therefore identical records up to it.

use std::collections::BTreeMap;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "log matching";
/// Maximum number of running log hashes, one per record, retained for comparison. Older records are
/// not checked.
const RETAINED_MAX: usize = 100_000;

/// The log's running hash at each applied record, with the first node that reported it.
#[derive(Debug, Default)]
pub struct LogChains {
    by_index: BTreeMap<u64, ([u8; 16], usize)>,
}

impl LogChains {
    /// Checks the running log hash that `node` has at the applied entry `index`.
    ///
    /// # Errors
    /// Fails if another node reported a different hash.
    pub fn check(&mut self, node: usize, index: u64, chain: [u8; 16]) -> CheckResult {
        let (first, by) = *self.by_index.entry(index).or_insert((chain, node));
        if first != chain {
            let detail = format!("the chain hash on node {node} differs from the one on node {by}");
            return Err((RULE, detail));
        }
        if self.by_index.len() > RETAINED_MAX {
            self.by_index.pop_first();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_same_chain_on_every_node() {
        let mut chains = LogChains::default();
        assert_eq!(chains.check(0, 4, [1; 16]), Ok(()));
        assert_eq!(chains.check(1, 4, [1; 16]), Ok(()));
        assert_eq!(chains.check(1, 5, [2; 16]), Ok(()), "another index");
    }

    #[test]
    fn detects_different_chain_at_same_index() {
        let mut chains = LogChains::default();
        assert_eq!(chains.check(0, 4, [1; 16]), Ok(()));
        let (rule, detail) = chains.check(2, 4, [2; 16]).unwrap_err();
        assert_eq!(rule, RULE);
        assert!(detail.contains("node 2") && detail.contains("node 0"), "{detail}");
    }
}
