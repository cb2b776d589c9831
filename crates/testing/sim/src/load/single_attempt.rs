//! Sends messages in a single attempt, outside the conversation stream.
//!
//! A `CallErrorKind::RetryLater` error, such as a leader change or a lost quorum, guarantees that the attempt
//! stored nothing. Because this client never retries, the error counts as a definitive refusal.
//! Customers that do retry are in `customers`.

use client::api::SendRequest;
use client::{CallError, CallErrorKind};
use serde_json::json;

use super::ClientCtx;
use super::customers::{error_value, record_acknowledged};
use crate::checker::history::Outcome;

/// Sends one message to conversation `id` without any retry.
pub(super) async fn send(ctx: &ClientCtx, id: &str) {
    let _storing = ctx.storing();
    let called_us = ctx.now_us();
    let request = SendRequest {
        conversation_id: id.to_owned(),
        request_id: ctx.client.request_id(),
        text: format!("{} once at {called_us}", ctx.name),
        ..SendRequest::default()
    };
    let request_id = request.request_id.clone();
    match ctx.no_retry.customer().send(request).await {
        Ok(sent) => record_acknowledged(ctx, id, called_us, &sent),
        Err(error) => {
            ctx.record_if_spooled(&request_id, &error);
            let outcome = outcome_of(&error);
            if outcome == Outcome::Refused {
                ctx.record_refused(id, &request_id, &error);
            }
            let args = json!({ "id": request_id });
            ctx.record_call("send", id, args, called_us, outcome, error_value(&error));
        }
    }
}

/// Maps an error to the outcome of a call that is never retried.
fn outcome_of(error: &CallError) -> Outcome {
    match error.kind {
        CallErrorKind::Refused | CallErrorKind::RetryLater => Outcome::Refused,
        CallErrorKind::Unreachable
        | CallErrorKind::OutcomeUnknown
        | CallErrorKind::TimedOut
        | CallErrorKind::Internal => Outcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use client::api::ErrorReason;

    use super::*;

    #[test]
    fn retryable_error_counts_as_refusal_without_retry() {
        let outcome_for = |kind| {
            outcome_of(&CallError {
                reason: ErrorReason::NotLeader,
                message: String::new(),
                metadata: std::collections::BTreeMap::new(),
                retry_after: None,
                kind,
            })
        };
        assert_eq!(outcome_for(CallErrorKind::RetryLater), Outcome::Refused);
        assert_eq!(outcome_for(CallErrorKind::OutcomeUnknown), Outcome::Unknown);
    }
}
