//! Invariant: an acknowledged message appears in every later read on every node, even after its
//! conversation is closed or archived.

use std::collections::BTreeSet;

use crate::invariants::CheckResult;
use crate::invariants::facts::{ConversationFacts, ObservedMessage};

/// The name of this invariant in violation reports.
pub const RULE: &str = "acknowledged messages are never lost";

/// Checks the `messages` returned by a read that started at `called_us`.
///
/// # Errors
/// Fails if a message that was acknowledged before the read started is missing.
pub fn check(
    facts: &ConversationFacts,
    called_us: u64,
    messages: &[ObservedMessage],
) -> CheckResult {
    let read: BTreeSet<&str> = messages.iter().map(|(_, id)| id.as_str()).collect();
    let before = facts.acknowledged.iter().filter(|(_, at)| **at <= called_us);
    for (id, at) in before {
        if !read.contains(id.as_str()) {
            let detail = format!(
                "message {id} was acknowledged at {:.3} s but is missing from a read that started at {:.3} s",
                *at as f64 / 1e6,
                called_us as f64 / 1e6
            );
            return Err((RULE, detail));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_lost_acknowledged_message() {
        let mut facts = ConversationFacts::default();
        facts.acknowledged.insert("a".to_owned(), 10);
        assert_eq!(check(&facts, 5, &[]), Ok(()), "the read started before the acknowledgment");
        assert_eq!(check(&facts, 11, &[(2, "a".to_owned())]), Ok(()));
        let (rule, _) = check(&facts, 11, &[]).unwrap_err();
        assert_eq!(rule, RULE);
    }
}
