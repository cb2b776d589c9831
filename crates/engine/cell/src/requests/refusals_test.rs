//! Tests for the reason and metadata that clients receive for each ACD refusal.

use acd::command::refusal::Refusal as Domain;
use proto_api::v1::ErrorReason;
use types::ids::*;
use types::routing_config::Residency;

use crate::requests::{acd_refusal, action_error};

fn conversation() -> ConversationId {
    ConversationId { cell: CellId(1), index: LogIndex(7) }
}

fn offer_id() -> OfferId {
    OfferId { cell: CellId(1), agent_cell: CellId(1), n: 3 }
}

fn ana() -> AgentId {
    AgentId::new("ana").expect("valid name")
}

fn billing() -> QueueId {
    QueueId::new("billing").expect("valid name")
}

type Case = (Domain, ErrorReason, &'static [&'static str]);

/// Returns one instance of each ACD refusal with its expected reason and metadata keys.
/// `case_index` fails to compile if a variant is missing.
#[allow(clippy::too_many_lines, reason = "a table")]
fn every_refusal() -> Vec<Case> {
    use ErrorReason as R;

    let conversation = conversation();
    let offer = offer_id();
    let retry_after_ms = 500;
    vec![
        (Domain::ConversationNotFound { conversation }, R::ConversationNotFound, &["conversation"]),
        (Domain::ConversationClosed { conversation }, R::ConversationClosed, &["conversation"]),
        (
            Domain::WrongState { conversation, state: "queued" },
            R::WrongState,
            &["conversation", "state"],
        ),
        (Domain::MessageEmpty, R::MessageEmpty, &[]),
        (
            Domain::MessageTooLarge { bytes: 9, limit: 8 },
            R::MessageTooLarge,
            &["bytes", "limitBytes"],
        ),
        (Domain::ScoreOutOfRange { score: 6 }, R::ScoreOutOfRange, &["score"]),
        (Domain::QueueNotFound { queue: billing() }, R::QueueNotFound, &["queue"]),
        (
            Domain::QueuePaused { queue: billing(), text: "later".into(), by_config: true },
            R::QueuePaused,
            &["byRoutingConfig", "customerText", "queue"],
        ),
        (
            Domain::QueueFull { queue: billing(), limit: 5, text: "later".into(), retry_after_ms },
            R::QueueFull,
            &["customerText", "limit", "queue"],
        ),
        (Domain::AccountNotFound { account: "web".into() }, R::AccountNotFound, &["account"]),
        (Domain::AgentNotFound { agent: ana() }, R::AgentNotFound, &["agent"]),
        (Domain::AgentNotLoggedIn { agent: ana() }, R::AgentNotLoggedIn, &["agent"]),
        (Domain::AgentNotReady { agent: ana() }, R::AgentNotReady, &["agent"]),
        (Domain::AgentUnreachable { agent: ana() }, R::AgentUnreachable, &["agent"]),
        (
            Domain::AgentAtCapacity { agent: ana(), free: 0, needed: 25 },
            R::AgentAtCapacity,
            &["agent", "free", "needed"],
        ),
        (
            Domain::AgentNotSkilled { agent: ana(), queue: billing() },
            R::AgentNotEligible,
            &["agent", "queue"],
        ),
        (
            Domain::StaleSession { agent: ana(), session: Session(1), current: Session(2) },
            R::StaleSession,
            &["agent", "currentSession", "session"],
        ),
        (
            Domain::StaleOwnerEpoch {
                given: OwnerEpoch(1),
                current: OwnerEpoch(2),
                owner: Some(ana()),
            },
            R::StaleOwnerEpoch,
            &["currentOwnerEpoch", "owner", "ownerEpoch"],
        ),
        (Domain::OfferNotFound { offer }, R::OfferNotFound, &["offer"]),
        (
            Domain::OfferEnded { offer, outcome: "expired", by: Some(ana()), late_ms: 4 },
            R::OfferEnded,
            &["by", "lateMs", "offer", "outcome"],
        ),
        (Domain::OfferNotYours { offer, agent: ana() }, R::OfferAgentMismatch, &["agent", "offer"]),
        (
            Domain::RequestIdReused { request_id: RequestId::new("r1").expect("an id") },
            R::RequestIdReused,
            &["requestId"],
        ),
        (Domain::TooManyRequests { retry_after_ms }, R::RateLimited, &[]),
        (
            Domain::CursorFromTheFuture { given: Sequence(9), last: Sequence(3) },
            R::CursorOutOfRange,
            &["cursor", "lastSequence"],
        ),
        (
            Domain::MachineDefect {
                conversation: Some(conversation),
                index: LogIndex(8),
                retry_after_ms,
            },
            R::StateMachineFault,
            &["conversation", "logIndex"],
        ),
        (
            Domain::RoutingConfigBehind { version: 4, retry_after_ms },
            R::RoutingConfigBehind,
            &["version"],
        ),
        (Domain::WrongCell { retry_after_ms }, R::MigrationInProgress, &[]),
        (Domain::CellFull { limit: 10, retry_after_ms }, R::CellFull, &["limit"]),
        (
            Domain::WrapUpNotOver { conversation, remaining_ms: 5 },
            R::WrapUpTooEarly,
            &["conversation", "remainingMs"],
        ),
        (Domain::NotOwner { agent: ana(), owner: Some(ana()) }, R::NotOwner, &["agent", "owner"]),
        (
            Domain::NotAllowed { actor: "customer", action: "transfer" },
            R::NotAllowed,
            &["action", "actor"],
        ),
        (Domain::LeaseTooEarly { retry_after_ms }, R::ResourceExhausted, &[]),
        (
            Domain::FieldTooLong { field: "reason", limit: 128 },
            R::FieldInvalid,
            &["field", "limit"],
        ),
        (
            Domain::ArchiveBehind { waiting: 10_000, bytes: 9, retry_after_ms },
            R::ArchiveBacklogFull,
            &["bytes", "waiting"],
        ),
        (
            Domain::JustArchived { conversation, retry_after_ms },
            R::ArchiveUnreachable,
            &["conversation"],
        ),
        (Domain::ArchiveMismatch { upto: LogIndex(9), count: 1, reported: 2 }, R::Internal, &[]),
        (
            Domain::QueueAlreadyPaused {
                queue: billing(),
                by: StaffId::new("mia").expect("valid name"),
                reason: "maintenance".into(),
            },
            R::QueuePaused,
            &["by", "queue", "why"],
        ),
        (
            Domain::QueueNotPaused { queue: billing(), by_config: true },
            R::QueueNotPaused,
            &["byRoutingConfig", "queue"],
        ),
        (
            Domain::TooManyRemoteRequests { cell: CellId(2), retry_after_ms },
            R::ResourceExhausted,
            &["cell"],
        ),
        (
            Domain::QueueClosed {
                queue: billing(),
                opens_wall_ms: 1_795_424_400_000,
                text: "tomorrow".into(),
            },
            R::QueueClosed,
            &["customerText", "opensWallMs", "queue"],
        ),
        (
            Domain::AgentOutsideResidency {
                agent: ana(),
                site: SiteId::new("iad").unwrap(),
                residency: Residency::restricted_to([SiteId::new("fra").unwrap()].into()),
            },
            R::AgentNotEligible,
            &["agent", "residency", "site"],
        ),
        (
            Domain::ContractFull { agent: ana(), site: SiteId::new("fra").unwrap(), limit: 40 },
            R::AgentAtCapacity,
            &["agent", "limit", "site"],
        ),
        (
            Domain::TeamOrSkillNotFound {
                kind: "team",
                name: "nihgt".into(),
                suggestion: Some("night".into()),
            },
            R::FieldInvalid,
            &["field", "name"],
        ),
        (
            Domain::ConversationFull { conversation, limit_entries: 10, limit_bytes: 100 },
            R::ConversationFull,
            &["conversation", "limitBytes", "limitEntries"],
        ),
        (
            Domain::Txn(records::TxnError::QuotaExceeded { limit: 1 }),
            R::RecordQuotaExceeded,
            &["limitBytes"],
        ),
    ]
}

/// Returns the index of a variant in `every_refusal`. The match is exhaustive, so a new variant
/// needs a new case.
fn case_index(refused: &Domain) -> usize {
    match refused {
        Domain::ConversationNotFound { .. } => 0,
        Domain::ConversationClosed { .. } => 1,
        Domain::WrongState { .. } => 2,
        Domain::MessageEmpty => 3,
        Domain::MessageTooLarge { .. } => 4,
        Domain::ScoreOutOfRange { .. } => 5,
        Domain::QueueNotFound { .. } => 6,
        Domain::QueuePaused { .. } => 7,
        Domain::QueueFull { .. } => 8,
        Domain::AccountNotFound { .. } => 9,
        Domain::AgentNotFound { .. } => 10,
        Domain::AgentNotLoggedIn { .. } => 11,
        Domain::AgentNotReady { .. } => 12,
        Domain::AgentUnreachable { .. } => 13,
        Domain::AgentAtCapacity { .. } => 14,
        Domain::AgentNotSkilled { .. } => 15,
        Domain::StaleSession { .. } => 16,
        Domain::StaleOwnerEpoch { .. } => 17,
        Domain::OfferNotFound { .. } => 18,
        Domain::OfferEnded { .. } => 19,
        Domain::OfferNotYours { .. } => 20,
        Domain::RequestIdReused { .. } => 21,
        Domain::TooManyRequests { .. } => 22,
        Domain::CursorFromTheFuture { .. } => 23,
        Domain::MachineDefect { .. } => 24,
        Domain::RoutingConfigBehind { .. } => 25,
        Domain::WrongCell { .. } => 26,
        Domain::CellFull { .. } => 27,
        Domain::WrapUpNotOver { .. } => 28,
        Domain::NotOwner { .. } => 29,
        Domain::NotAllowed { .. } => 30,
        Domain::LeaseTooEarly { .. } => 31,
        Domain::FieldTooLong { .. } => 32,
        Domain::ArchiveBehind { .. } => 33,
        Domain::JustArchived { .. } => 34,
        Domain::ArchiveMismatch { .. } => 35,
        Domain::QueueAlreadyPaused { .. } => 36,
        Domain::QueueNotPaused { .. } => 37,
        Domain::TooManyRemoteRequests { .. } => 38,
        Domain::QueueClosed { .. } => 39,
        Domain::AgentOutsideResidency { .. } => 40,
        Domain::ContractFull { .. } => 41,
        Domain::TeamOrSkillNotFound { .. } => 42,
        Domain::ConversationFull { .. } => 43,
        Domain::Txn(_) => 44,
    }
}

#[test]
fn every_acd_refusal_has_its_reason_and_metadata() {
    for (at, (refused, reason, keys)) in every_refusal().into_iter().enumerate() {
        assert_eq!(case_index(&refused), at, "{refused:?}");
        let refusal = acd_refusal(&refused);
        assert_eq!(refusal.reason(), reason, "{refused:?}");
        let machine = refused.to_string();
        assert!(refusal.message.starts_with(&machine), "{}", refusal.message);
        let mut have: Vec<_> = refusal.metadata.keys().map(String::as_str).collect();
        have.sort_unstable();
        assert_eq!(have, keys, "{refused:?}");
    }
}

#[test]
fn transient_refusals_have_a_retry_hint() {
    for (refused, ..) in every_refusal() {
        let waits = format!("{refused:?}").contains("retry_after_ms");
        assert_eq!(acd_refusal(&refused).retry_after_ms > 0, waits, "{refused:?}");
    }
}

#[test]
fn action_errors_map_to_expected_reasons() {
    use crate::actors::CellActionError;
    use ErrorReason as R;
    let conversation = "c1-7".parse().unwrap();
    let failures = [
        (CellActionError::NotLeader { leader: Some(2) }, R::NotLeader),
        (CellActionError::QuorumLost, R::QuorumLost),
        (CellActionError::OutcomeUnknown, R::OutcomeUnknown),
        (CellActionError::Exhausted { retry_after_ms: 5 }, R::ResourceExhausted),
        (CellActionError::DiskFull, R::ResourceExhausted),
        (CellActionError::Stopped, R::NotLeader),
        (CellActionError::Lost { conversation }, R::ConversationLost),
        (CellActionError::Refused(Domain::MessageEmpty), R::MessageEmpty),
    ];
    for (failure, reason) in failures {
        let refusal = action_error(&failure);
        assert_eq!(refusal.reason(), reason);
        let permanent = [R::MessageEmpty, R::ConversationLost];
        let is_retryable = !permanent.contains(&reason);
        assert_eq!(refusal.retry_after_ms > 0, is_retryable, "{failure:?}");
    }
    assert_eq!(
        action_error(&CellActionError::NotLeader { leader: Some(2) }).metadata["leader"],
        "2"
    );
}

#[test]
fn business_rule_refusal_is_not_a_permission_error() {
    let refused = acd_refusal(&Domain::NotAllowed { actor: "customer", action: "rate twice" });
    assert_eq!(ports::requests::errors::status(refused).code(), tonic::Code::FailedPrecondition);
}
