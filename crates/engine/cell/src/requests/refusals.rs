//! Maps ACD refusals and failed actions to API refusals.
//!
//! Every variant of both enums is mapped. The message of an ACD refusal starts with the ACD's own
//! text and may add advice. gRPC status codes are assigned in `requests`.

use acd::command::refusal::Refusal as Domain;
use ports::requests::errors::{
    CUSTOMER_TEXT_KEY, RefusalExt, conversation_not_found, disks_full, not_leader, offer_not_found,
    outcome_unknown, quorum_lost, refusal, txn_refusal,
};
use proto_api::v1::{ErrorReason as R, Refusal};

use crate::actors::CellActionError;

/// Retry hint during a rolling upgrade, in milliseconds.
const RETRY_UPGRADE_MS: u64 = 1_000;

/// Converts a failed action into the refusal that the client receives.
pub fn action_error(error: &CellActionError) -> Refusal {
    match error {
        CellActionError::Refused(refused) => acd_refusal(refused),
        CellActionError::NotLeader { leader } => not_leader(*leader),
        CellActionError::QuorumLost => quorum_lost(),
        CellActionError::OutcomeUnknown => outcome_unknown(),
        CellActionError::Exhausted { retry_after_ms } => refusal(
            R::ResourceExhausted,
            "the cell has too many requests in progress; retry after a short delay",
        )
        .retry((*retry_after_ms).max(1)),
        CellActionError::DiskFull => disks_full(),
        CellActionError::TooNew(too_new) => refusal(
            R::ClusterForming,
            format!("this request is unavailable until the rolling upgrade finishes: {too_new}"),
        )
        .retry(RETRY_UPGRADE_MS),
        CellActionError::Lost { conversation } => {
            refusal(R::ConversationLost, error.to_string()).with("conversation", conversation)
        }
        CellActionError::Overtaken => refusal(R::Conflict, error.to_string()),
        CellActionError::Stopped => not_leader(None),
    }
}

/// Converts an ACD refusal into the refusal that the client receives.
#[allow(clippy::too_many_lines, reason = "one match, so that a new variant cannot be forgotten")]
pub fn acd_refusal(refused: &Domain) -> Refusal {
    let build = |reason| refusal(reason, refused.to_string());
    let retry = |reason, after_ms: &u64| build(reason).retry((*after_ms).max(1));

    match refused {
        // The conversation.
        Domain::ConversationNotFound { conversation } => conversation_not_found(*conversation),
        Domain::ConversationClosed { conversation } => {
            build(R::ConversationClosed).with("conversation", conversation)
        }
        Domain::WrongState { conversation, state } => {
            build(R::WrongState).with("conversation", conversation).with("state", state)
        }
        Domain::WrapUpNotOver { conversation, remaining_ms } => build(R::WrapUpTooEarly)
            .with("conversation", conversation)
            .with("remainingMs", remaining_ms),

        // The request and its content.
        Domain::MessageEmpty => build(R::MessageEmpty),
        Domain::MessageTooLarge { bytes, limit } => {
            build(R::MessageTooLarge).with("bytes", bytes).with("limitBytes", limit)
        }
        Domain::ScoreOutOfRange { score } => build(R::ScoreOutOfRange).with("score", score),
        Domain::TeamOrSkillNotFound { kind, name, .. } => {
            build(R::FieldInvalid).with("field", kind).with("name", name)
        }
        Domain::ConversationFull { conversation, limit_entries, limit_bytes } => {
            refusal(R::ConversationFull, format!("{refused}; close it and open a new one"))
                .with("conversation", conversation)
                .with("limitEntries", limit_entries)
                .with("limitBytes", limit_bytes)
        }
        Domain::FieldTooLong { field, limit } => {
            build(R::FieldInvalid).with("field", field).with("limit", limit)
        }
        Domain::AccountNotFound { account } => build(R::AccountNotFound).with("account", account),
        Domain::RequestIdReused { request_id } => {
            build(R::RequestIdReused).with("requestId", request_id)
        }
        Domain::CursorFromTheFuture { given, last } => {
            build(R::CursorOutOfRange).with("cursor", given).with("lastSequence", last)
        }
        Domain::NotAllowed { actor, action } => {
            let message = format!("{refused}; the request had no effect and should not be retried");
            refusal(R::NotAllowed, message).with("actor", actor).with("action", action)
        }
        Domain::Txn(error) => txn_refusal(error),

        // The queue. `customerText` is the message to show to the customer.
        Domain::QueuePaused { queue, text, by_config } => build(R::QueuePaused)
            .with("queue", queue)
            .with(CUSTOMER_TEXT_KEY, text)
            .with("byRoutingConfig", by_config),
        Domain::QueueClosed { queue, opens_wall_ms, text } => build(R::QueueClosed)
            .with("queue", queue)
            .with("opensWallMs", opens_wall_ms)
            .with(CUSTOMER_TEXT_KEY, text),
        Domain::QueueAlreadyPaused { queue, by, reason: why } => {
            let message = match why.as_str() {
                "" => refused.to_string(),
                why => format!("{refused}: {why}"),
            };
            refusal(R::QueuePaused, message).with("queue", queue).with("by", by).with("why", why)
        }
        Domain::QueueNotPaused { queue, by_config } => {
            let message = if *by_config {
                format!(
                    "{refused}; it is paused in the routing configuration, so change it there and \
                 run `antiphon routing apply`"
                )
            } else {
                refused.to_string()
            };
            refusal(R::QueueNotPaused, message)
                .with("queue", queue)
                .with("byRoutingConfig", by_config)
        }
        Domain::QueueFull { queue, limit, text, retry_after_ms } => build(R::QueueFull)
            .with("queue", queue)
            .with("limit", limit)
            .with(CUSTOMER_TEXT_KEY, text)
            .retry((*retry_after_ms).max(1)),
        Domain::QueueNotFound { queue } => build(R::QueueNotFound).with("queue", queue),

        // The agent.
        Domain::AgentNotFound { agent } => build(R::AgentNotFound).with("agent", agent),
        Domain::AgentNotLoggedIn { agent } => build(R::AgentNotLoggedIn).with("agent", agent),
        Domain::AgentNotReady { agent } => build(R::AgentNotReady).with("agent", agent),
        Domain::AgentUnreachable { agent } => build(R::AgentUnreachable).with("agent", agent),
        Domain::AgentAtCapacity { agent, free, needed } => {
            build(R::AgentAtCapacity).with("agent", agent).with("free", free).with("needed", needed)
        }
        Domain::AgentNotSkilled { agent, queue } => {
            build(R::AgentNotEligible).with("agent", agent).with("queue", queue)
        }
        Domain::AgentOutsideResidency { agent, site, residency } => build(R::AgentNotEligible)
            .with("agent", agent)
            .with("site", site)
            .with("residency", residency),
        Domain::ContractFull { agent, site, limit } => {
            build(R::AgentAtCapacity).with("agent", agent).with("site", site).with("limit", limit)
        }

        // Outdated ownership: an old session, an old owner epoch, or another agent's conversation.
        Domain::StaleSession { agent, session, current } => build(R::StaleSession)
            .with("agent", agent)
            .with("session", session)
            .with("currentSession", current),
        Domain::StaleOwnerEpoch { given, current, owner } => with_optional(
            build(R::StaleOwnerEpoch).with("ownerEpoch", given).with("currentOwnerEpoch", current),
            "owner",
            owner.as_ref(),
        ),
        Domain::NotOwner { agent, owner } => {
            let hint = match owner {
                Some(owner) => format!("it is assigned to {owner}, so request a transfer first"),
                None => "wait for an offer and accept it first".to_owned(),
            };
            with_optional(
                refusal(R::NotOwner, format!("{refused}; {hint}")).with("agent", agent),
                "owner",
                owner.as_ref(),
            )
        }

        // The offer.
        Domain::OfferNotFound { offer } => offer_not_found(*offer),
        Domain::OfferEnded { offer, outcome, by, late_ms } => with_optional(
            build(R::OfferEnded)
                .with("offer", offer)
                .with("outcome", outcome)
                .with("lateMs", late_ms),
            "by",
            by.as_ref(),
        ),
        Domain::OfferNotYours { offer, agent } => {
            build(R::OfferAgentMismatch).with("offer", offer).with("agent", agent)
        }

        // Transient refusals. Their hint makes the client retry with the same request ID.
        Domain::TooManyRequests { retry_after_ms } => retry(R::RateLimited, retry_after_ms),
        Domain::MachineDefect { conversation, index, retry_after_ms } => with_optional(
            retry(R::StateMachineFault, retry_after_ms).with("logIndex", index),
            "conversation",
            conversation.as_ref(),
        ),
        Domain::RoutingConfigBehind { version, retry_after_ms } => {
            retry(R::RoutingConfigBehind, retry_after_ms).with("version", version)
        }
        Domain::WrongCell { retry_after_ms } => retry(R::MigrationInProgress, retry_after_ms),
        Domain::CellFull { limit, retry_after_ms } => {
            retry(R::CellFull, retry_after_ms).with("limit", limit)
        }
        Domain::ArchiveBehind { waiting, bytes, retry_after_ms } => {
            retry(R::ArchiveBacklogFull, retry_after_ms)
                .with("waiting", waiting)
                .with("bytes", bytes)
        }
        // The conversation was archived while the action was in flight. A retry finds it in the
        // archive.
        Domain::JustArchived { conversation, retry_after_ms } => {
            retry(R::ArchiveUnreachable, retry_after_ms).with("conversation", conversation)
        }
        Domain::LeaseTooEarly { retry_after_ms } => retry(R::ResourceExhausted, retry_after_ms),
        Domain::TooManyRemoteRequests { cell, retry_after_ms } => {
            retry(R::ResourceExhausted, retry_after_ms).with("cell", cell)
        }

        // Only the leader proposes this command, so no client sees this refusal.
        Domain::ArchiveMismatch { .. } => build(R::Internal),
    }
}

fn with_optional(refused: Refusal, key: &str, value: Option<&impl ToString>) -> Refusal {
    match value {
        Some(value) => refused.with(key, value.to_string()),
        None => refused,
    }
}
