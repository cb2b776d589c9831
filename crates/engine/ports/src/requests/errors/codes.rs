//! Maps each `ErrorReason` to a gRPC status code. The match is exhaustive, so a new reason does not
//! compile until it is mapped.

use proto_api::v1::ErrorReason as R;
use tonic::Code;

/// Returns the gRPC status code for a reason.
///
/// `UNAVAILABLE` is used only if the request was definitely not applied, so generic clients and
/// proxies can safely retry it. `OUTCOME_UNKNOWN` maps to `UNKNOWN`: the request may have been
/// applied, and is safe to retry only with the same request ID. `SPOOLED` also maps to `UNKNOWN`,
/// because the request will be applied later.
pub fn code(reason: R) -> Code {
    match reason {
        R::Unspecified | R::OutcomeUnknown | R::Spooled => Code::Unknown,
        R::ConversationNotFound
        | R::QueueNotFound
        | R::AccountNotFound
        | R::AgentNotFound
        | R::OfferNotFound
        | R::NodeNotFound
        | R::NotFound => Code::NotFound,
        R::ConversationClosed
        | R::ConversationFull
        | R::WrongState
        | R::AlreadyAnswered
        | R::ModelAnswerIncomplete
        | R::NotAllowed
        | R::QueuePaused
        | R::QueueClosed
        | R::QueueNotPaused
        | R::AgentNotLoggedIn
        | R::AgentNotReady
        | R::AgentUnreachable
        | R::AgentAtCapacity
        | R::AgentNotEligible
        | R::OfferEnded
        | R::WrapUpTooEarly
        | R::WrongCluster
        | R::NoSuccessor
        | R::ClusterDegraded
        | R::ProfileMismatch => Code::FailedPrecondition,
        R::MessageEmpty
        | R::MessageTooLarge
        | R::MessageMalformed
        | R::ScoreOutOfRange
        | R::FieldInvalid
        | R::StreamProtocol => Code::InvalidArgument,
        R::CursorExpired | R::CursorOutOfRange => Code::OutOfRange,
        R::StaleSession
        | R::StaleOwnerEpoch
        | R::RoutingConfigVersionStale
        | R::LayoutVersionStale
        | R::EarlierMailPending
        | R::Conflict => Code::Aborted,
        R::OfferAgentMismatch | R::NotOwner | R::PermissionDenied => Code::PermissionDenied,
        R::Unauthenticated | R::TokenExpired | R::SecondFactorRequired | R::JoinTokenInvalid => {
            Code::Unauthenticated
        }
        R::RequestTimeout => Code::DeadlineExceeded,
        R::RequestIdReused | R::NodeNameTaken | R::AlreadyExists => Code::AlreadyExists,
        R::QueueFull
        | R::RateLimited
        | R::CellFull
        | R::ArchiveBacklogFull
        | R::ResourceExhausted
        | R::RecordQuotaExceeded
        | R::SlowConsumer => Code::ResourceExhausted,
        R::RoutingConfigBehind
        | R::MigrationInProgress
        | R::NotLeader
        | R::QuorumLost
        | R::NodeDraining
        | R::ArchiveUnreachable
        | R::NodeUnreachable
        | R::IdentityProviderUnavailable
        | R::ClusterForming => Code::Unavailable,
        R::ConversationLost => Code::DataLoss,
        R::StateMachineFault | R::Internal => Code::Internal,
    }
}
