//! Invariant: a replica applies every committed entry and never halts, whatever its log contains.

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "replicas never halt";

/// Checks a replica's halt status, given as the entry index and the reason.
///
/// # Errors
/// Fails if the replica has halted.
pub fn check(halted: Option<(u64, &str)>) -> CheckResult {
    match halted {
        None => Ok(()),
        Some((index, reason)) => Err((RULE, format!("entry {index}: {reason}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_halted_replica_and_reports_entry() {
        assert_eq!(check(None), Ok(()));
        let detail = "entry 7: it cannot be applied".to_owned();
        assert_eq!(check(Some((7, "it cannot be applied"))), Err((RULE, detail)));
    }
}
