//! Invariant: all clients see the same message at each sequence number.

use crate::invariants::CheckResult;
use crate::invariants::facts::ConversationFacts;

/// The name of this invariant in violation reports.
pub const RULE: &str = "all clients see the same transcript";

/// Checks an observation of message `id` at `sequence`.
///
/// # Errors
/// Fails if a different message was observed at that sequence number.
pub fn check(facts: &ConversationFacts, sequence: u64, id: &str) -> CheckResult {
    match facts.by_sequence.get(&sequence) {
        Some(other) if other != id => Err((
            RULE,
            format!(
                "message {id} appears at sequence {sequence}, where message {other} was seen earlier"
            ),
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_two_messages_with_same_sequence_number() {
        let mut facts = ConversationFacts::default();
        facts.record(2, "a");
        assert_eq!(check(&facts, 2, "a"), Ok(()));
        assert_eq!(check(&facts, 3, "b"), Ok(()));
        let (rule, _) = check(&facts, 2, "b").unwrap_err();
        assert_eq!(rule, RULE);
    }
}
