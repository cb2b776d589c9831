//! Maps ACD refusals and failed actions to API refusals.
//!
//! Every variant of both enums is mapped. The message of an ACD refusal starts with the ACD's own
//! text and may add advice. gRPC status codes are assigned in `codes`.

use conversation::ActError;
use domain::cell::refusal::Refusal as Domain;
use pb::api::v1::{ErrorReason as R, Refusal};

use super::{RefusalWith, disks_full, not_leader, outcome_unknown, quorum_lost, refusal};

/// Retry hint during a rolling upgrade, in milliseconds.
const RETRY_UPGRADE_MS: u64 = 1_000;

/// Converts a failed action into the refusal that the client receives.
pub fn act_error(error: &ActError) -> Refusal {
    match error {
        ActError::Refused(refused) => domain(refused),
        ActError::NotLeader { leader } => {
            let node = leader.map(|node| node.to_string());
            not_leader(node.as_deref())
        }
        ActError::QuorumLost => quorum_lost(),
        ActError::OutcomeUnknown => outcome_unknown(),
        ActError::Exhausted { retry_after_ms } => {
            refusal(R::ResourceExhausted, "the cell has too many requests in progress; retry after a short delay").retry((*retry_after_ms).max(1))
        }
        ActError::NoRoom => disks_full(),
        ActError::TooNew(too_new) => refusal(
            R::ClusterForming,
            format!("this request is unavailable until the rolling upgrade finishes: {too_new}"),
        )
        .retry(RETRY_UPGRADE_MS),
        ActError::Lost { conversation } => {
            refusal(R::ConversationLost, error.to_string()).with("conversation", conversation)
        }
        ActError::Stopped => not_leader(None),
    }
}

/// Converts an ACD refusal into the refusal that the client receives.
pub fn domain(refused: &Domain) -> Refusal {
    let said = |reason| refusal(reason, refused.to_string());
    match refused {
        Domain::ConversationNotFound { conversation } => {
            said(R::ConversationNotFound).with("conversation", conversation)
        }
        Domain::ConversationClosed { conversation } => {
            said(R::ConversationClosed).with("conversation", conversation)
        }
        Domain::WrongState {
            conversation,
            state,
        } => said(R::WrongState)
            .with("conversation", conversation)
            .with("state", state),
        Domain::MessageEmpty
        | Domain::MessageTooLarge { .. }
        | Domain::ScoreOutOfRange { .. }
        | Domain::GroupUnknown { .. }
        | Domain::FieldTooLong { .. } => content(refused),
        Domain::QueueNotFound { .. }
        | Domain::QueuePaused { .. }
        | Domain::QueuePausedAlready { .. }
        | Domain::QueueClosed { .. }
        | Domain::QueueNotPaused { .. }
        | Domain::QueueFull { .. } => queue(refused),
        Domain::AccountNotFound { account } => said(R::AccountNotFound).with("account", account),
        Domain::AgentNotFound { .. }
        | Domain::AgentNotLoggedIn { .. }
        | Domain::AgentNotReady { .. }
        | Domain::AgentUnreachable { .. }
        | Domain::AgentAtCapacity { .. }
        | Domain::AgentNotSkilled { .. }
        | Domain::AgentOutside { .. }
        | Domain::ContractFull { .. } => agent(refused),
        Domain::StaleSession { .. } | Domain::StaleOwnerEpoch { .. } | Domain::NotOwner { .. } => {
            fence(refused)
        }
        Domain::OfferNotFound { .. } | Domain::OfferEnded { .. } | Domain::OfferNotYours { .. } => {
            offer(refused)
        }
        Domain::RequestIdReused { request_id } => {
            said(R::RequestIdReused).with("requestId", request_id)
        }
        Domain::CursorFromTheFuture { given, last } => said(R::CursorFromTheFuture)
            .with("cursor", given)
            .with("lastSequence", last),
        Domain::WrapUpNotOver {
            conversation,
            remaining_ms,
        } => said(R::WrapUpNotOver)
            .with("conversation", conversation)
            .with("remainingMs", remaining_ms),
        Domain::NotAllowed { actor, act } => {
            not_allowed(refused).with("actor", actor).with("act", act)
        }
        Domain::TooManyRequests { .. }
        | Domain::MachineDefect { .. }
        | Domain::PlanBehind { .. }
        | Domain::BucketElsewhere { .. }
        | Domain::CellFull { .. }
        | Domain::ArchiveBehind { .. }
        | Domain::LookAgain { .. }
        | Domain::TooManyClaims { .. }
        | Domain::LeaseTooEarly { .. } => later(refused),
        // Only the leader proposes this command, so no client sees this refusal.
        Domain::ArchiveDiffers { .. } => said(R::Internal),
    }
}

/// Maps refusals caused by invalid request content.
fn content(refused: &Domain) -> Refusal {
    let said = |reason| refusal(reason, refused.to_string());
    match refused {
        Domain::MessageEmpty => said(R::MessageEmpty),
        Domain::MessageTooLarge { bytes, limit } => said(R::MessageTooLarge)
            .with("bytes", bytes)
            .with("limitBytes", limit),
        Domain::ScoreOutOfRange { score } => said(R::ScoreOutOfRange).with("score", score),
        Domain::GroupUnknown { kind, name, .. } => {
            said(R::FieldInvalid).with("field", kind).with("name", name)
        }
        Domain::FieldTooLong { field, limit } => said(R::FieldInvalid)
            .with("field", field)
            .with("limit", limit),
        _ => said(R::Internal),
    }
}

/// Maps the refusal of an action that this actor is never allowed to perform.
fn not_allowed(refused: &Domain) -> Refusal {
    let hint = "the request had no effect and should not be retried";
    refusal(R::NotAllowed, format!("{refused}; {hint}"))
}

/// Maps refusals related to a queue. The `text` metadata is the message to show to the customer.
fn queue(refused: &Domain) -> Refusal {
    let said = |reason| refusal(reason, refused.to_string());
    match refused {
        Domain::QueuePaused {
            queue,
            text,
            by_plan,
        } => said(R::QueuePaused)
            .with("queue", queue)
            .with("text", text)
            .with("byPlan", by_plan),
        Domain::QueueClosed {
            queue,
            opens_wall_ms,
            text,
        } => said(R::QueueClosed)
            .with("queue", queue)
            .with("opensWallMs", opens_wall_ms)
            .with("text", text),
        Domain::QueuePausedAlready { queue, by, why } => {
            let said = match why.as_str() {
                "" => refused.to_string(),
                why => format!("{refused}: {why}"),
            };
            refusal(R::QueuePaused, said)
                .with("queue", queue)
                .with("by", by)
                .with("why", why)
        }
        Domain::QueueNotPaused { queue, by_plan } => {
            let said = match by_plan {
                true => format!("{refused}; it is paused in the routing configuration, so change it there and \
                 run `antiphon routing apply`"),
                false => refused.to_string(),
            };
            refusal(R::QueueNotPaused, said)
                .with("queue", queue)
                .with("byPlan", by_plan)
        }
        Domain::QueueFull {
            queue,
            limit,
            text,
            retry_after_ms,
        } => said(R::QueueFull)
            .with("queue", queue)
            .with("limit", limit)
            .with("text", text)
            .retry((*retry_after_ms).max(1)),
        Domain::QueueNotFound { queue } => said(R::QueueNotFound).with("queue", queue),
        _ => said(R::Internal),
    }
}

/// Maps refusals related to an agent.
fn agent(refused: &Domain) -> Refusal {
    let said = |reason| refusal(reason, refused.to_string());
    match refused {
        Domain::AgentNotFound { agent } => said(R::AgentNotFound).with("agent", agent),
        Domain::AgentNotLoggedIn { agent } => said(R::AgentNotLoggedIn).with("agent", agent),
        Domain::AgentNotReady { agent } => said(R::AgentNotReady).with("agent", agent),
        Domain::AgentUnreachable { agent } => said(R::AgentUnreachable).with("agent", agent),
        Domain::AgentAtCapacity {
            agent,
            free,
            needed,
        } => said(R::AgentAtCapacity)
            .with("agent", agent)
            .with("free", free)
            .with("needed", needed),
        Domain::AgentNotSkilled { agent, queue } => said(R::AgentNotSkilled)
            .with("agent", agent)
            .with("queue", queue),
        Domain::AgentOutside {
            agent,
            site,
            residency,
        } => said(R::AgentNotSkilled)
            .with("agent", agent)
            .with("site", site)
            .with("residency", residency),
        Domain::ContractFull { agent, site, limit } => said(R::AgentAtCapacity)
            .with("agent", agent)
            .with("site", site)
            .with("limit", limit),
        _ => said(R::Internal),
    }
}

/// Maps fencing refusals: a stale session, a stale owner epoch, or an agent who is not the
/// assignee.
fn fence(refused: &Domain) -> Refusal {
    let said = |reason| refusal(reason, refused.to_string());
    match refused {
        Domain::StaleSession {
            agent,
            session,
            current,
        } => said(R::StaleSession)
            .with("agent", agent)
            .with("session", session)
            .with("currentSession", current),
        Domain::StaleOwnerEpoch {
            given,
            current,
            owner,
        } => named(
            said(R::StaleOwnerEpoch)
                .with("ownerEpoch", given)
                .with("currentOwnerEpoch", current),
            "owner",
            owner.as_ref(),
        ),
        Domain::NotOwner { agent, owner } => {
            let hint = match owner {
                Some(owner) => format!("it is assigned to {owner}, so request a transfer first"),
                None => "wait for an offer and accept it first".to_owned(),
            };
            named(
                refusal(R::NotOwner, format!("{refused}; {hint}")).with("agent", agent),
                "owner",
                owner.as_ref(),
            )
        }
        _ => said(R::Internal),
    }
}

/// Maps refusals related to an offer.
fn offer(refused: &Domain) -> Refusal {
    let said = |reason| refusal(reason, refused.to_string());
    match refused {
        Domain::OfferNotFound { offer } => said(R::OfferNotFound).with("offer", offer),
        Domain::OfferEnded {
            offer,
            outcome,
            by,
            late_ms,
        } => named(
            said(R::OfferEnded)
                .with("offer", offer)
                .with("outcome", outcome)
                .with("lateMs", late_ms),
            "by",
            by.as_ref(),
        ),
        Domain::OfferNotYours { offer, agent } => said(R::OfferNotYours)
            .with("offer", offer)
            .with("agent", agent),
        _ => said(R::Internal),
    }
}

/// Maps transient refusals. Each carries a retry hint, so the client retries with the same request
/// ID.
fn later(refused: &Domain) -> Refusal {
    let said = |reason, after_ms: u64| refusal(reason, refused.to_string()).retry(after_ms.max(1));
    match refused {
        Domain::TooManyRequests { retry_after_ms } => said(R::RateLimited, *retry_after_ms),
        Domain::MachineDefect {
            conversation,
            index,
            retry_after_ms,
        } => named(
            said(R::MachineDefect, *retry_after_ms).with("logIndex", index),
            "conversation",
            conversation.as_ref(),
        ),
        Domain::PlanBehind {
            version,
            retry_after_ms,
        } => said(R::PlanBehind, *retry_after_ms).with("version", version),
        Domain::BucketElsewhere { retry_after_ms } => said(R::BucketElsewhere, *retry_after_ms),
        Domain::CellFull {
            limit,
            retry_after_ms,
        } => said(R::CellFull, *retry_after_ms).with("limit", limit),
        Domain::ArchiveBehind {
            waiting,
            bytes,
            retry_after_ms,
        } => said(R::ArchiveBehind, *retry_after_ms)
            .with("waiting", waiting)
            .with("bytes", bytes),
        // The conversation was archived while the action was in flight. A retry finds it in the
        // archive.
        Domain::LookAgain {
            conversation,
            retry_after_ms,
        } => said(R::ArchiveUnreachable, *retry_after_ms).with("conversation", conversation),
        Domain::LeaseTooEarly { retry_after_ms } => said(R::ResourceExhausted, *retry_after_ms),
        Domain::TooManyClaims {
            cell,
            retry_after_ms,
        } => said(R::ResourceExhausted, *retry_after_ms).with("cell", cell),
        _ => said(R::Internal, 0),
    }
}

fn named(refused: Refusal, key: &str, value: Option<&impl ToString>) -> Refusal {
    match value {
        Some(value) => refused.with(key, value.to_string()),
        None => refused,
    }
}
