//! Invariant: a queued customer who stays connected gets an agent and is never marked as abandoned.

use client::api::ConversationState;

use super::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "waiting customers are served";

/// Tracks the conversation states that a connected, waiting customer observes.
#[derive(Debug, Default)]
pub struct CustomerWait {
    waited: bool,
}

impl CustomerWait {
    /// Records a state that the customer observed. Returns true if the wait is over.
    pub fn is_over(&mut self, state: ConversationState) -> bool {
        use ConversationState::{Bot, Offered, Queued, Unspecified};
        self.waited |= matches!(state, Bot | Queued | Offered);
        !matches!(state, Unspecified | Bot | Queued | Offered)
    }

    /// Checks the `state` that ended the wait. `close_requests` is the number of times the customer
    /// requested a close.
    ///
    /// # Errors
    /// Fails if the conversation was abandoned although the customer was waiting and never closed
    /// it.
    pub fn check(&self, close_requests: usize, state: ConversationState) -> CheckResult {
        let abandoned = state == ConversationState::Abandoned;
        if !abandoned || !self.waited || close_requests > 0 {
            return Ok(());
        }
        let detail = "the conversation was marked as abandoned, but its customer stayed connected"
            .to_owned();
        Err((RULE, detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_wait_that_ends_with_an_agent() {
        let mut wait = CustomerWait::default();
        assert!(!wait.is_over(ConversationState::Unspecified));
        assert!(!wait.is_over(ConversationState::Queued));
        assert!(!wait.is_over(ConversationState::Offered));
        assert!(wait.is_over(ConversationState::Active));
        assert_eq!(wait.check(0, ConversationState::Active), Ok(()));
    }

    #[test]
    fn detects_abandonment_of_connected_customer() {
        let mut wait = CustomerWait::default();
        assert!(wait.is_over(ConversationState::Abandoned));
        let before = wait.check(0, ConversationState::Abandoned);
        assert_eq!(before, Ok(()), "the conversation ended before the customer connected");
        assert!(!wait.is_over(ConversationState::Queued));
        assert!(wait.is_over(ConversationState::Abandoned));
        let left = wait.check(1, ConversationState::Abandoned);
        assert_eq!(left, Ok(()), "the customer left");
        let found = wait.check(0, ConversationState::Abandoned).unwrap_err();
        assert_eq!(found.0, RULE);
    }
}
