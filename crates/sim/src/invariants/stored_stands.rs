//! Invariant: a message spooled at an isolated site eventually reaches a conversation, whether or
//! not the customer retries.

use super::Found;

/// The name of this invariant in violation reports.
pub const RULE: &str = "spooled messages are delivered";

/// Checks that `is_delivered` is true for every message ID that customers saw reported as spooled.
///
/// # Errors
/// Fails with the first message that was not delivered.
pub fn check<'i>(
    told: impl IntoIterator<Item = &'i String>,
    stands: impl Fn(&str) -> bool,
) -> Found {
    match told.into_iter().find(|id| !stands(id)) {
        None => Ok(()),
        Some(lost) => {
            let seen = format!("message {lost} was spooled at a site but never reached a conversation");
            Err((RULE, seen))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_undelivered_spooled_message() {
        let told = ["a".to_owned(), "b".to_owned()];
        assert_eq!(check(&told, |_| true), Ok(()));
        let (rule, seen) = check(&told, |id| id == "a").unwrap_err();
        assert!(rule == RULE && seen.contains("message b"), "{seen}");
    }
}
