//! Invariant: two logs with an applied record at the same index have the same chain hash there, and
//! therefore identical records up to it.

use std::collections::BTreeMap;

use super::Found;

/// The name of this invariant in violation reports.
pub const RULE: &str = "log matching";
/// Maximum number of chain hashes retained for comparison. Older records are not checked.
const KNOWN_MAX: usize = 100_000;

/// The chain hash of each applied record, with the first node that reported it.
#[derive(Debug, Default)]
pub struct Chains {
    by_index: BTreeMap<u64, ([u8; 16], usize)>,
}

impl Chains {
    /// Checks the chain hash that `node` has for the applied entry at `index`.
    ///
    /// # Errors
    /// Fails if another node reported a different hash.
    pub fn shown(&mut self, node: usize, index: u64, chain: [u8; 16]) -> Found {
        let (first, by) = *self.by_index.entry(index).or_insert((chain, node));
        if first != chain {
            let seen = format!("the chain hash on node {node} differs from the one on node {by}");
            return Err((RULE, seen));
        }
        if self.by_index.len() > KNOWN_MAX {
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
        let mut chains = Chains::default();
        assert_eq!(chains.shown(0, 4, [1; 16]), Ok(()));
        assert_eq!(chains.shown(1, 4, [1; 16]), Ok(()));
        assert_eq!(chains.shown(1, 5, [2; 16]), Ok(()), "another index");
    }

    #[test]
    fn detects_different_chain_at_same_index() {
        let mut chains = Chains::default();
        assert_eq!(chains.shown(0, 4, [1; 16]), Ok(()));
        let (rule, seen) = chains.shown(2, 4, [2; 16]).unwrap_err();
        assert_eq!(rule, RULE);
        assert!(seen.contains("node 2") && seen.contains("node 0"), "{seen}");
    }
}
