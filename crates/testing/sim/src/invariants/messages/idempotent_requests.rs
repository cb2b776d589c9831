//! Invariant: requests are idempotent. A message has one sequence number, and a retried action gets
//! the same response as the original.

use crate::invariants::CheckResult;
use crate::invariants::facts::ConversationFacts;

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

/// The parts of an action's response that a retry must repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Response {
    /// The sequence number.
    pub sequence: u64,
    /// The owner epoch.
    pub epoch: u64,
}

/// Compares the responses to an action and to its retry.
///
/// # Errors
/// Fails if the responses differ.
pub fn check_retry(id: &str, first: Response, retry: Response) -> CheckResult {
    if first == retry {
        return Ok(());
    }
    let Response { sequence, epoch } = first;
    let Response { sequence: other, epoch: later } = retry;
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
        let response = |sequence, epoch| Response { sequence, epoch };
        assert_eq!(check_retry("a", response(0, 3), response(0, 3)), Ok(()));
        assert_eq!(check_retry("a", response(0, 3), response(0, 4)).unwrap_err().0, RULE);
        assert_eq!(check_retry("a", response(7, 0), response(8, 0)).unwrap_err().0, RULE);
    }
}
