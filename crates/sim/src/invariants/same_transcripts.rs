//! Invariant: all clients see the same message at each sequence number.

use super::Found;
use super::facts::Facts;

/// The name of this invariant in violation reports.
pub const RULE: &str = "all clients see the same transcript";

/// Checks an observation of message `id` at `sequence`.
///
/// # Errors
/// Fails if a different message was observed at that sequence number.
pub fn check(facts: &Facts, place: u64, id: &str) -> Found {
    match facts.by_place.get(&place) {
        Some(other) if other != id => Err((
            RULE,
            format!("message {id} appears at sequence {place}, where message {other} was seen earlier"),
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_two_messages_with_same_sequence_number() {
        let mut facts = Facts::default();
        facts.place(2, "a");
        assert_eq!(check(&facts, 2, "a"), Ok(()));
        assert_eq!(check(&facts, 3, "b"), Ok(()));
        let (rule, _) = check(&facts, 2, "b").unwrap_err();
        assert_eq!(rule, RULE);
    }
}
