//! Invariant: a node whose disk was restored from an old copy never serves again under its old ID,
//! provided that its peers saw it write after the copy was taken.

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "a rolled-back node never serves";

/// Checks a process that was started on a rolled-back disk.
///
/// # Errors
/// Fails if the process reports that it is ready to serve clients.
pub fn check(is_ready: bool) -> CheckResult {
    if is_ready { Err((RULE, "the node became ready on its old data".to_owned())) } else { Ok(()) }
}
