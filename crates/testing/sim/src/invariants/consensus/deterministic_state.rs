//! Invariant: every replica's state hash and full state match an independent replay of the log.

use std::collections::BTreeMap;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "replica state matches log replay";
/// Maximum number of state hashes retained for comparison.
const STATES_MAX: usize = 20_000;

/// The expected state hash at each log index, computed by replaying the log.
#[derive(Debug, Default)]
pub struct StateHashes {
    chains: BTreeMap<u64, [u8; 16]>,
}

impl StateHashes {
    /// Records the expected state hash after the entry at `index`.
    pub fn record(&mut self, index: u64, chain: [u8; 16]) {
        self.chains.insert(index, chain);
        if self.chains.len() > STATES_MAX {
            self.chains.pop_first();
        }
    }

    /// Checks a replica's state hash at `index`. Indexes that are not retained are skipped.
    ///
    /// # Errors
    /// Fails if the hash differs from the expected one.
    pub fn check(&self, index: u64, chain: [u8; 16]) -> CheckResult {
        match self.chains.get(&index) {
            Some(ours) if *ours != chain => Err((
                RULE,
                format!("the state hash at entry {index} differs from the replayed one"),
            )),
            _ => Ok(()),
        }
    }
}

/// Compares a replica's full state at `index` with the replayed state.
///
/// # Errors
/// Fails if they differ.
pub fn check_full_state<S: PartialEq>(index: u64, expected: &S, actual: &S) -> CheckResult {
    if expected == actual {
        return Ok(());
    }
    let detail = format!(
        "the state at entry {index} differs from the replayed one, although the state hash matches"
    );
    Err((RULE, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_wrong_state_hash() {
        let mut states = StateHashes::default();
        states.record(3, [1; 16]);
        assert_eq!(states.check(3, [1; 16]), Ok(()));
        assert_eq!(states.check(7, [9; 16]), Ok(()), "not comparable");
        let (rule, _) = states.check(3, [9; 16]).unwrap_err();
        assert_eq!(rule, RULE);
    }

    #[test]
    fn detects_wrong_full_state() {
        assert_eq!(check_full_state(3, &"a", &"a"), Ok(()));
        let (rule, _) = check_full_state(3, &"a", &"b").unwrap_err();
        assert_eq!(rule, RULE);
    }
}
