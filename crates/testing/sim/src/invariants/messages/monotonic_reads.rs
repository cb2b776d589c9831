//! Invariant: a read that starts after another read has returned sees at least as much of the
//! transcript.

use crate::invariants::CheckResult;
use crate::invariants::facts::ConversationFacts;

/// The name of this invariant in violation reports.
pub const RULE: &str = "reads are monotonic";

/// Checks a read that started at `called_us` and ended at sequence number `last`.
///
/// # Errors
/// Fails if a read that had already returned saw a higher sequence number.
pub fn check(facts: &ConversationFacts, called_us: u64, last: u64) -> CheckResult {
    let earlier = facts.reads.iter().filter(|(_, at)| *at <= called_us);
    let highest = earlier.map(|(last, _)| *last).max().unwrap_or(0);
    if last < highest {
        let detail =
            format!("a read ends at sequence {last}, but an earlier read reached {highest}");
        return Err((RULE, detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_non_monotonic_read() {
        let mut facts = ConversationFacts::default();
        facts.reads.push((5, 2));
        assert_eq!(check(&facts, 1, 4), Ok(()), "the reads are concurrent");
        assert_eq!(check(&facts, 4, 5), Ok(()));
        let (rule, _) = check(&facts, 4, 4).unwrap_err();
        assert_eq!(rule, RULE);
    }
}
