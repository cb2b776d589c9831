//! Sends messages in a single attempt, outside the conversation stream.
//!
//! A `Kind::Later` error, such as a leader change or a lost quorum, guarantees that the attempt
//! stored nothing. Because this client never retries, the error counts as a definitive refusal.
//! Customers that do retry are in `customers`.

use client::api::SendRequest;
use client::{CallError, Kind};
use serde_json::json;

use super::Ctx;
use super::customers::{acknowledged, why};
use crate::judge::history::Outcome;

/// Sends one message to conversation `id` without any retry.
pub(super) async fn say(ctx: &Ctx, id: &str) {
    let _storing = ctx.storing();
    let called_us = ctx.now_us();
    let request = SendRequest {
        conversation_id: id.to_owned(),
        request_id: ctx.client.request_id(),
        text: format!("{} once at {called_us}", ctx.name),
        ..SendRequest::default()
    };
    let request_id = request.request_id.clone();
    match ctx.once.customer().send(request).await {
        Ok(sent) => acknowledged(ctx, id, called_us, &sent),
        Err(error) => {
            ctx.may_be_stored(&request_id, &error);
            let outcome = outcome_of(&error);
            if outcome == Outcome::Refused {
                ctx.never_stored(id, &request_id, &error);
            }
            let args = json!({ "id": request_id });
            ctx.ended("send", id, args, called_us, (outcome, why(&error)));
        }
    }
}

/// Maps an error to the outcome of a call that is never retried.
fn outcome_of(error: &CallError) -> Outcome {
    match error.kind {
        Kind::Refused | Kind::Later => Outcome::Refused,
        Kind::Unreachable | Kind::OutcomeUnknown | Kind::TimedOut | Kind::Defect => {
            Outcome::Unknown
        }
    }
}

#[cfg(test)]
mod tests {
    use client::api::ErrorReason;

    use super::*;

    #[test]
    fn retryable_error_counts_as_refusal_without_retry() {
        let told = |kind| {
            outcome_of(&CallError {
                reason: ErrorReason::NotLeader,
                message: String::new(),
                metadata: std::collections::BTreeMap::new(),
                retry_after: None,
                kind,
            })
        };
        assert_eq!(told(Kind::Later), Outcome::Refused);
        assert_eq!(told(Kind::OutcomeUnknown), Outcome::Unknown);
    }
}
