//! Rewrites refusals for callers with a visitor token.
//!
//! Only the reasons listed here keep their message and metadata, so a new reason reveals nothing
//! until it is added.

use proto_api::v1::{ErrorReason as R, Refusal};

use super::CUSTOMER_TEXT_KEY;

/// The metadata that remains in a rewritten refusal.
const CUSTOMER_KEYS: [&str; 2] = [CUSTOMER_TEXT_KEY, "opensWallMs"];

/// Returns the refusal without any mention of queues, staff or the cell's state. The reason and the
/// retry hint are unchanged.
pub fn for_customer(mut refusal: Refusal) -> Refusal {
    let message = match refusal.reason() {
        // These describe the caller's own request, credential or conversation.
        R::ConversationNotFound
        | R::ConversationClosed
        | R::ConversationFull
        | R::WrongState
        | R::NotAllowed
        | R::AccountNotFound
        | R::MessageEmpty
        | R::MessageTooLarge
        | R::MessageMalformed
        | R::FieldInvalid
        | R::ScoreOutOfRange
        | R::RequestIdReused
        | R::CursorOutOfRange
        | R::StreamProtocol
        | R::SlowConsumer
        | R::RateLimited
        | R::RequestTimeout
        | R::Unauthenticated
        | R::TokenExpired
        | R::PermissionDenied
        // Clients and edges need these to choose where to retry.
        | R::NotLeader
        | R::OutcomeUnknown
        | R::NodeDraining
        | R::ResourceExhausted
        | R::Spooled => return refusal,
        R::QueueClosed => "the service is closed at this hour",
        R::QueuePaused => "the service is not accepting new conversations",
        R::QueueFull => "too many customers are waiting; retry later",
        R::ConversationLost => "the conversation is no longer available; open a new one",
        _ if refusal.retry_after_ms > 0 => "the service is unavailable; retry after a short delay",
        _ => "the request could not be completed",
    };
    message.clone_into(&mut refusal.message);
    refusal.metadata.retain(|key, _| CUSTOMER_KEYS.contains(&key.as_str()));
    refusal
}

#[cfg(test)]
mod tests {
    use super::super::{RefusalExt, refusal};
    use super::*;

    #[test]
    fn customer_gets_the_text_and_retry_hint_but_no_names() {
        for reason in [R::QueueClosed, R::QueuePaused, R::QueueFull, R::NotOwner] {
            let full = refusal(reason, "queue secret-vip, paused by secret-mia")
                .with("queue", "secret-vip")
                .with("by", "secret-mia")
                .with(CUSTOMER_TEXT_KEY, "Back soon")
                .retry(5);
            let shown = for_customer(full);
            assert!(!format!("{shown:?}").contains("secret"), "{shown:?}");
            assert_eq!((shown.reason(), shown.retry_after_ms), (reason, 5));
            assert_eq!(shown.metadata["customerText"], "Back soon");
        }
    }
}
