//! Invariant: a queued customer who stays connected gets an agent. Their conversation is never marked
//! as abandoned, and never becomes a message that they have left.

use client::api::ConversationState;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "waiting customers are served";

/// Tracks the conversation states that a connected, waiting customer observes.
#[derive(Debug, Default)]
pub struct CustomerWait {
    waited: bool,
    /// Whether the conversation was last seen waiting as a live chat.
    is_live: bool,
    /// Whether it has become asynchronous after that.
    was_converted: bool,
}

impl CustomerWait {
    /// Records a state that the customer observed. Returns true if the wait is over.
    pub fn is_over(&mut self, state: ConversationState, is_asynchronous: bool) -> bool {
        use ConversationState::{Bot, Offered, Queued, Unspecified};
        let waits = matches!(state, Bot | Queued | Offered);
        self.waited |= waits;
        self.was_converted |= self.is_live && is_asynchronous;
        self.is_live = waits && !is_asynchronous;
        !waits && state != Unspecified
    }

    /// Checks the `state` that ended the wait. `close_requests` is the number of times the customer
    /// requested a close.
    ///
    /// # Errors
    /// Fails if the conversation became asynchronous while the customer was waiting, or if it was
    /// abandoned although they never closed it.
    pub fn check(&self, close_requests: usize, state: ConversationState) -> CheckResult {
        if self.was_converted {
            let detail = "the conversation became asynchronous, but its customer stayed connected";
            return Err((RULE, detail.to_owned()));
        }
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
        assert!(!wait.is_over(ConversationState::Unspecified, false));
        assert!(!wait.is_over(ConversationState::Queued, false));
        assert!(!wait.is_over(ConversationState::Offered, false));
        assert!(wait.is_over(ConversationState::Active, false));
        assert_eq!(wait.check(0, ConversationState::Active), Ok(()));
    }

    #[test]
    fn detects_conversion_of_connected_customer() {
        let mut returned = CustomerWait::default();
        assert!(!returned.is_over(ConversationState::Queued, true));
        assert_eq!(returned.check(0, ConversationState::Active), Ok(()), "they had left before");
        let mut stayed = CustomerWait::default();
        assert!(!stayed.is_over(ConversationState::Queued, false));
        assert!(!stayed.is_over(ConversationState::Queued, true));
        assert_eq!(stayed.check(0, ConversationState::Active).unwrap_err().0, RULE);
    }

    #[test]
    fn detects_abandonment_of_connected_customer() {
        let mut wait = CustomerWait::default();
        assert!(wait.is_over(ConversationState::Abandoned, false));
        let before = wait.check(0, ConversationState::Abandoned);
        assert_eq!(before, Ok(()), "the conversation ended before the customer connected");
        assert!(!wait.is_over(ConversationState::Queued, false));
        assert!(wait.is_over(ConversationState::Abandoned, false));
        let left = wait.check(1, ConversationState::Abandoned);
        assert_eq!(left, Ok(()), "the customer left");
        let found = wait.check(0, ConversationState::Abandoned).unwrap_err();
        assert_eq!(found.0, RULE);
    }
}
