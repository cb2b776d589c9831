//! Invariant: entries are applied in order, so the checker, which polls all nodes, sees every log
//! index.

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "the log has no gap";

/// Checks an applied entry at `index` when `next` is the first index not yet seen.
///
/// # Errors
/// Fails if `index` is greater than `next`.
pub fn check(next: u64, index: u64) -> CheckResult {
    if index <= next { Ok(()) } else { Err((RULE, format!("no node reported entry {next}"))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_gap() {
        assert_eq!(check(3, 3), Ok(()));
        assert_eq!(check(3, 2), Ok(()), "seen before");
        let (rule, _) = check(3, 4).unwrap_err();
        assert_eq!(rule, RULE);
    }
}
