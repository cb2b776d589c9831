//! Invariant: a conversation stream delivers every item exactly once, in order.

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "streams have no gaps or duplicates";

/// Checks the `sequence` of an item delivered to a reader that has seen everything up to `cursor`.
///
/// # Errors
/// Fails if it is not the next item.
pub fn check(reader: &str, cursor: u64, sequence: u64) -> CheckResult {
    if sequence == cursor + 1 {
        return Ok(());
    }
    Err((RULE, format!("{reader} got item {sequence} after {cursor}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_gap_and_duplicate() {
        assert_eq!(check("c", 3, 4), Ok(()));
        assert_eq!(check("c", 3, 5).unwrap_err().0, RULE);
        assert_eq!(check("c", 3, 3).unwrap_err().0, RULE);
    }
}
