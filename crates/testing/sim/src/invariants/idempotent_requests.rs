//! Invariant: requests are idempotent. A message has one sequence number, and a retried action gets
//! the same response as the original.

use super::CheckResult;
use super::facts::ConversationFacts;

/// The name of this invariant in violation reports.
pub const RULE: &str = "requests are idempotent";

/// Checks an observation of message `id` at `sequence`.
///
/// # Errors
/// Fails if the message was seen earlier with a different sequence number.
pub fn check(facts: &ConversationFacts, sequence: u64, id: &str) -> CheckResult {
    match facts.by_id.get(id) {
        Some(other) if *other != sequence => {
            Err((RULE, format!("message {id} has two sequence numbers: {sequence} and {other}")))
        }
        _ => Ok(()),
    }
}

/// Compares the responses to an action and to its retry, each given as (sequence number, owner
/// epoch).
///
/// # Errors
/// Fails if the responses differ.
pub fn check_retry(id: &str, first: (u64, u64), retry: (u64, u64)) -> CheckResult {
    if first == retry {
        return Ok(());
    }
    let ((sequence, epoch), (other, later)) = (first, retry);
    let detail = format!(
        "action {id} returned sequence {sequence} in epoch {epoch}, but its retry returned sequence \
         {other} in epoch {later}"
    );
    Err((RULE, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_message_with_two_sequence_numbers() {
        let mut facts = ConversationFacts::default();
        facts.record(2, "a");
        assert_eq!(check(&facts, 2, "a"), Ok(()));
        let (rule, _) = check(&facts, 5, "a").unwrap_err();
        assert_eq!(rule, RULE);
    }

    #[test]
    fn detects_retry_with_different_response() {
        assert_eq!(check_retry("a", (0, 3), (0, 3)), Ok(()));
        assert_eq!(check_retry("a", (0, 3), (0, 4)).unwrap_err().0, RULE);
        assert_eq!(check_retry("a", (7, 0), (8, 0)).unwrap_err().0, RULE);
    }
}
