//! Invariant: a message that is sent once is stored once. This requires retries to reuse the
//! request ID.

use std::collections::BTreeSet;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "retries do not duplicate messages";

/// Checks the message texts of a transcript. The workload never sends the same text twice.
///
/// # Errors
/// Fails if a text appears twice.
pub fn check<'t>(texts: impl IntoIterator<Item = &'t str>) -> CheckResult {
    let mut known = BTreeSet::new();
    for text in texts {
        if !known.insert(text) {
            let detail = format!("a message was stored twice under different request IDs: {text}");
            return Err((RULE, detail));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_duplicate_text() {
        assert_eq!(check(["ann at 1", "ann at 2"]), Ok(()));
        let (rule, _) = check(["ann at 1", "bob at 1", "ann at 1"]).unwrap_err();
        assert_eq!(rule, RULE);
    }
}
