//! Invariant: a message that was definitively refused never appears in the transcript.

use super::Found;
use super::facts::Facts;

/// The name of this invariant in violation reports.
pub const RULE: &str = "a refusal is final";

/// Checks an observation of message `id` at `sequence`.
///
/// # Errors
/// Fails if the message was refused earlier.
pub fn check_placed(facts: &Facts, place: u64, id: &str) -> Found {
    match facts.refused.contains(id) {
        false => Ok(()),
        true => {
            let seen = format!("message {id} appears at sequence {place}, but it was refused");
            Err((RULE, seen))
        }
    }
}

/// Checks a definitive refusal of message `id`.
///
/// # Errors
/// Fails if the message was already observed in the transcript.
pub fn check_refused(facts: &Facts, id: &str, why: &str) -> Found {
    match facts.by_id.get(id) {
        None => Ok(()),
        Some(place) => {
            let seen = format!("message {id} was refused ({why}), but it appears at sequence {place}");
            Err((RULE, seen))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_refused_message_in_either_order() {
        let mut facts = Facts::default();
        facts.refused.insert("a".to_owned());
        assert_eq!(check_placed(&facts, 2, "b"), Ok(()));
        assert_eq!(check_placed(&facts, 2, "a").unwrap_err().0, RULE);
        facts.place(3, "b");
        assert_eq!(check_refused(&facts, "c", "CLOSED"), Ok(()));
        assert_eq!(check_refused(&facts, "b", "CLOSED").unwrap_err().0, RULE);
    }
}
