//! Invariant: a message that was definitively refused never appears in the transcript.

use crate::invariants::CheckResult;
use crate::invariants::facts::ConversationFacts;

/// The name of this invariant in violation reports.
pub const RULE: &str = "a refusal is final";

/// Checks an observation of message `id` at `sequence`.
///
/// # Errors
/// Fails if the message was refused earlier.
pub fn check_observed(facts: &ConversationFacts, sequence: u64, id: &str) -> CheckResult {
    if facts.refused.contains(id) {
        let detail = format!("message {id} appears at sequence {sequence}, but it was refused");
        return Err((RULE, detail));
    }
    Ok(())
}

/// Checks a definitive refusal of message `id`.
///
/// # Errors
/// Fails if the message was already observed in the transcript.
pub fn check_refused(facts: &ConversationFacts, id: &str, reason: &str) -> CheckResult {
    match facts.by_id.get(id) {
        None => Ok(()),
        Some(sequence) => {
            let detail = format!(
                "message {id} was refused ({reason}), but it appears at sequence {sequence}"
            );
            Err((RULE, detail))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_refused_message_in_either_order() {
        let mut facts = ConversationFacts::default();
        facts.refused.insert("a".to_owned());
        assert_eq!(check_observed(&facts, 2, "b"), Ok(()));
        assert_eq!(check_observed(&facts, 2, "a").unwrap_err().0, RULE);
        facts.record(3, "b");
        assert_eq!(check_refused(&facts, "c", "CLOSED"), Ok(()));
        assert_eq!(check_refused(&facts, "b", "CLOSED").unwrap_err().0, RULE);
    }
}
