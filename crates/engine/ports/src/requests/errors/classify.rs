//! Classifies refusals by whether repeating the call can help.
//!
//! A refusal is in one of three classes:
//!
//! - *Transient*: the cause passes by itself, as an election does.
//! - *Blocked*: the call fails until something else changes, which may take days. Examples are a
//!   full store, a closed queue and a bug.
//! - *Permanent*: the request is invalid or forbidden, or its subject no longer exists.
//!
//! Work that must not be lost is given up only if [`is_permanent`] holds. Work that is optional or
//! has a fallback is repeated only if [`is_transient`] holds.

use proto_api::v1::{ErrorReason as R, Refusal};

#[derive(PartialEq, Eq)]
enum Class {
    Transient,
    Blocked,
    Permanent,
}

fn classify(refused: &Refusal) -> Class {
    if refused.retry_after_ms > 0 { Class::Transient } else { class_without_hint(refused.reason()) }
}

/// The match is exhaustive, so a new reason does not compile until it has a class.
fn class_without_hint(reason: R) -> Class {
    match reason {
        R::ArchiveBacklogFull
        | R::ArchiveUnreachable
        | R::CellFull
        | R::ClusterForming
        | R::EarlierMailPending
        | R::IdentityProviderUnavailable
        | R::MigrationInProgress
        | R::NodeDraining
        | R::NodeUnreachable
        | R::NotLeader
        | R::OutcomeUnknown
        | R::QueueFull
        | R::QuorumLost
        | R::RequestTimeout
        | R::RoutingConfigBehind
        | R::SlowConsumer
        | R::Spooled => Class::Transient,
        // An agent or a queue takes no work now.
        R::AgentAtCapacity | R::AgentNotEligible | R::AgentNotLoggedIn => Class::Blocked,
        R::AgentNotReady | R::AgentUnreachable | R::QueueClosed | R::QueuePaused => Class::Blocked,
        // A limit is reached.
        R::ConversationFull | R::RateLimited | R::RecordQuotaExceeded | R::ResourceExhausted => {
            Class::Blocked
        }
        // The call may succeed after the caller has read the current state.
        R::AlreadyAnswered
        | R::AlreadyExists
        | R::Conflict
        | R::LayoutVersionStale
        | R::NotOwner
        | R::QueueNotPaused
        | R::RoutingConfigVersionStale
        | R::StaleOwnerEpoch
        | R::StaleSession
        | R::WrapUpTooEarly
        | R::WrongState => Class::Blocked,
        // The caller needs another credential.
        R::PermissionDenied | R::SecondFactorRequired | R::TokenExpired | R::Unauthenticated => {
            Class::Blocked
        }
        // An operator has to act. A reason that only a newer version knows is `Unspecified`.
        R::ClusterDegraded
        | R::Internal
        | R::NoSuccessor
        | R::StateMachineFault
        | R::Unspecified
        | R::WrongCluster => Class::Blocked,
        // The subject does not exist or has ended.
        R::AccountNotFound | R::AgentNotFound | R::NodeNotFound => Class::Permanent,
        R::ConversationClosed | R::ConversationLost | R::ConversationNotFound => Class::Permanent,
        R::NotFound | R::OfferEnded | R::OfferNotFound | R::QueueNotFound => Class::Permanent,
        // The request is invalid or forbidden.
        R::CursorExpired
        | R::CursorOutOfRange
        | R::FieldInvalid
        | R::JoinTokenInvalid
        | R::MessageEmpty
        | R::MessageMalformed
        | R::MessageTooLarge
        | R::ModelAnswerIncomplete
        | R::NodeNameTaken
        | R::NotAllowed
        | R::OfferAgentMismatch
        | R::ProfileMismatch
        | R::RequestIdReused
        | R::ScoreOutOfRange
        | R::StreamProtocol => Class::Permanent,
    }
}

/// Returns true if the cause of a refusal passes by itself. This holds for every refusal with a
/// retry hint.
pub fn is_transient(refused: &Refusal) -> bool {
    classify(refused) == Class::Transient
}

/// Returns true if repeating the refused call cannot help.
pub fn is_permanent(refused: &Refusal) -> bool {
    classify(refused) == Class::Permanent
}

/// Returns true if no working leader has answered the call. It may still have been applied.
pub fn is_leader_unavailable(refused: &Refusal) -> bool {
    matches!(refused.reason(), R::NotLeader | R::QuorumLost | R::OutcomeUnknown | R::ClusterForming)
}

/// Returns true if the agent or the queue that the call names takes no work now.
pub fn is_target_unavailable(refused: &Refusal) -> bool {
    matches!(
        refused.reason(),
        R::AgentAtCapacity
            | R::AgentNotReady
            | R::AgentUnreachable
            | R::QueueClosed
            | R::QueueFull
            | R::QueuePaused
    )
}

/// Returns true if the conversation is erased, has outlived its retention, or is lost.
pub fn is_conversation_gone(refused: &Refusal) -> bool {
    matches!(refused.reason(), R::ConversationNotFound | R::ConversationLost)
}

/// Returns true if a call that needs an open conversation found it ended or gone.
pub fn is_conversation_over(refused: &Refusal) -> bool {
    is_conversation_gone(refused)
        || matches!(refused.reason(), R::ConversationClosed | R::WrongState)
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::requests::errors::{RefusalExt as _, code, refusal};

    /// Returns a refusal without a retry hint for every reason.
    fn every_refusal() -> impl Iterator<Item = Refusal> {
        let reasons = (0..1_000_i32).filter_map(|number| R::try_from(number).ok());
        reasons.map(|reason| refusal(reason, ""))
    }

    #[test]
    fn retry_hint_makes_any_refusal_transient() {
        for refused in every_refusal().map(|refused| refused.retry(1)) {
            assert!(is_transient(&refused) && !is_permanent(&refused), "{refused:?}");
        }
    }

    #[test]
    fn outage_is_transient_without_a_hint() {
        assert!(is_transient(&refusal(R::OutcomeUnknown, "")));
        for refused in every_refusal() {
            if is_leader_unavailable(&refused) || code(refused.reason()) == Code::Unavailable {
                assert!(is_transient(&refused), "{refused:?}");
            }
        }
    }

    #[test]
    fn limits_races_bugs_and_busy_targets_are_never_permanent() {
        let codes = [Code::ResourceExhausted, Code::Aborted, Code::Internal, Code::Unknown];
        for refused in every_refusal() {
            if is_target_unavailable(&refused) || codes.contains(&code(refused.reason())) {
                assert!(!is_permanent(&refused), "{refused:?}");
            }
        }
    }

    #[test]
    fn invalid_requests_and_missing_subjects_are_permanent() {
        let codes = [Code::InvalidArgument, Code::NotFound, Code::DataLoss];
        for refused in every_refusal() {
            if refused.reason() == R::NotAllowed || codes.contains(&code(refused.reason())) {
                assert!(is_permanent(&refused) && !is_transient(&refused), "{refused:?}");
            }
        }
    }

    #[test]
    fn full_store_closed_queue_and_unknown_reason_are_blocked() {
        let reasons = [R::RecordQuotaExceeded, R::ConversationFull, R::QueueClosed, R::Internal];
        let unknown = Refusal { reason: i32::MAX, ..Refusal::default() };
        for refused in reasons.map(|reason| refusal(reason, "")).into_iter().chain([unknown]) {
            assert!(!is_transient(&refused) && !is_permanent(&refused), "{refused:?}");
        }
    }
}
