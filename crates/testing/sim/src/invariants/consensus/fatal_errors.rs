//! Invariant: a node fails fatally only if its disk has failed. Without this check, automatic
//! restarts would hide other fatal errors.

use std::fmt;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "only disk failures are fatal to a node";

/// Checks a fatal error: a failed start, a failed log or an unexpected exit.
///
/// # Errors
/// Fails if the node's disk is healthy.
pub fn check(disk_has_failed: bool, error: impl fmt::Display) -> CheckResult {
    if disk_has_failed {
        return Ok(());
    }
    Err((RULE, format!("the disk is healthy, but the node failed with: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_fatal_error_with_healthy_disk() {
        assert_eq!(check(true, "the log has failed"), Ok(()));
        let (rule, detail) = check(false, "the log has failed").unwrap_err();
        assert!(rule == RULE && detail.ends_with("the log has failed"));
    }
}
