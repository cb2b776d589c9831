//! Invariant: a cell evicts a conversation from its state only after a majority of its voters have
//! archived it.
//!
//! The cell's own invariants check which conversations are evicted, and `acknowledged_present`
//! checks that they remain readable.

use crate::invariants::CheckResult;

/// Checks the removal from memory of conversations that were sealed (made final after ending) up to
/// entry `upto`, which `holders` of the cell's `voters` have archived.
///
/// # Errors
/// Fails if the holders are not a majority.
pub fn check(upto: u64, voters: usize, holders: usize) -> CheckResult {
    if 2 * holders > voters {
        return Ok(());
    }
    let detail = format!(
        "conversations sealed up to entry {upto} were evicted, but only {holders} of {voters} \
         archives had them"
    );
    Err(("evicted conversations are archived on a quorum", detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eviction_requires_majority_of_archives() {
        assert!(check(9, 3, 2).is_ok());
        assert!(check(9, 3, 1).is_err());
        assert!(check(9, 4, 2).is_err());
    }
}
