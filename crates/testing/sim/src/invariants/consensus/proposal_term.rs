//! Invariant: a proposal is appended in the term for which it was made, or not at all. A proposal
//! from an earlier term may be based on stale state.

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "proposals are appended only in their own term";

/// Checks a proposal made for `proposed_term` and submitted to a leader in `term`. `appended` is
/// its log index, if it was accepted.
///
/// # Errors
/// Fails if a proposal from an earlier term was appended.
pub fn check(proposed_term: u64, term: u64, appended: Option<u64>) -> CheckResult {
    match appended {
        Some(index) if proposed_term < term => {
            let detail = format!(
                "entry {index} was proposed for term {proposed_term} but appended in term {term}"
            );
            Err((RULE, detail))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_appended_proposal_from_earlier_term() {
        assert_eq!(check(5, 5, Some(9)), Ok(()));
        assert_eq!(check(5, 7, None), Ok(()));
        assert_eq!(check(5, 7, Some(9)).unwrap_err().0, RULE);
    }
}
