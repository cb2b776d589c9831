//! Invariant: a message that an isolated site spooled (stored for later delivery) eventually
//! reaches a conversation, whether or not the customer retries.

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "spooled messages are delivered";

/// Checks that `is_delivered` is true for every message ID that an isolated site told a customer it
/// had stored for later delivery.
///
/// # Errors
/// Fails with the first message that was not delivered.
pub fn check<'i>(
    spooled: impl IntoIterator<Item = &'i String>,
    is_delivered: impl Fn(&str) -> bool,
) -> CheckResult {
    match spooled.into_iter().find(|id| !is_delivered(id)) {
        None => Ok(()),
        Some(lost) => {
            let detail =
                format!("message {lost} was spooled at a site but never reached a conversation");
            Err((RULE, detail))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_undelivered_spooled_message() {
        let spooled = ["a".to_owned(), "b".to_owned()];
        assert_eq!(check(&spooled, |_| true), Ok(()));
        let (rule, detail) = check(&spooled, |id| id == "a").unwrap_err();
        assert!(rule == RULE && detail.contains("message b"), "{detail}");
    }
}
