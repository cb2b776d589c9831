//! Builds the errors that clients receive.
//!
//! Each cause has one stable reason. Every value in an error message is also in the metadata, so
//! clients never need to parse messages. A retry hint means that the request may be retried with
//! the same request ID; the `client` crate does this automatically.

mod classify;
mod codes;
mod customer;
#[cfg(test)]
mod errors_test;

use std::time::Duration;

use mutants::mutant;
use proto_api::v1::{ErrorReason, Refusal};
use records::TxnError;
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic_types::{ErrorDetails, StatusExt};
use types::ids::{ConversationId, OfferId};

use crate::requests::limits;

pub use classify::{
    is_conversation_gone, is_conversation_over, is_leader_unavailable, is_permanent,
    is_target_unavailable, is_transient,
};
pub use codes::code;
pub use customer::for_customer;

/// The `domain` field of every `google.rpc.ErrorInfo` that this API returns.
pub const ERROR_DOMAIN: &str = "antiphon";
/// The response header or trailer that repeats a refusal's reason, for clients that cannot decode
/// `google.rpc.ErrorInfo`.
pub const REASON_HEADER: &str = "antiphon-reason";
/// The binary response header or trailer that repeats a refusal's text for the customer, in UTF-8.
pub const CUSTOMER_TEXT_HEADER: &str = "antiphon-customer-text-bin";
/// The metadata key for a refusal's text for the customer.
pub const CUSTOMER_TEXT_KEY: &str = "customerText";
/// The metadata key for the leader in a `NOT_LEADER` refusal. The value is a node ID between nodes,
/// and a node name for clients.
const LEADER_KEY: &str = "leader";
/// The shortest delay that a refusal asks of gRPC's built-in retries. They make at most five
/// attempts, which concurrent calls would otherwise use up while they compete for one token.
const PUSHBACK_MS_MIN: u64 = 500;
/// The longest delay that a refusal asks of gRPC's built-in retries. With a longer one, the call
/// would reach its deadline, and the caller would see a timeout instead of the refusal.
const PUSHBACK_MS_MAX: u64 = 5_000;

/// Creates a refusal with no metadata and no retry hint.
pub fn refusal(reason: ErrorReason, message: impl Into<String>) -> Refusal {
    Refusal { reason: reason.into(), message: message.into(), ..Refusal::default() }
}

/// Returns the name of a reason without the `ERROR_REASON_` prefix, as it appears in `ErrorInfo`.
pub fn reason_text(reason: ErrorReason) -> &'static str {
    let name = reason.as_str_name();
    name.strip_prefix("ERROR_REASON_").unwrap_or(name)
}

/// Converts a refusal into a gRPC status with `ErrorInfo` and, if it has a retry hint, `RetryInfo`.
pub fn status(refusal: Refusal) -> Status {
    let reason = refusal.reason();
    let mut headers = MetadataMap::new();
    headers.insert(REASON_HEADER, MetadataValue::from_static(reason_text(reason)));
    if let Some(text) = refusal.metadata.get(CUSTOMER_TEXT_KEY) {
        headers.insert_bin(CUSTOMER_TEXT_HEADER, MetadataValue::from_bytes(text.as_bytes()));
    }
    if code(reason) == tonic::Code::ResourceExhausted {
        // The retries that are built into gRPC ignore `RetryInfo`. They wait for as long as this
        // trailer says, and stop if it is negative (gRFC A6).
        let pushback_ms = match refusal.retry_after_ms {
            delay_ms @ 1..=PUSHBACK_MS_MAX => MetadataValue::from(delay_ms.max(PUSHBACK_MS_MIN)),
            _ => MetadataValue::from(-1),
        };
        headers.insert("grpc-retry-pushback-ms", pushback_ms);
    }
    let mut details = ErrorDetails::new();
    details.set_error_info(reason_text(reason), ERROR_DOMAIN, refusal.metadata);
    if refusal.retry_after_ms > 0 {
        details.set_retry_info(Some(Duration::from_millis(refusal.retry_after_ms)));
    }
    Status::with_error_details_and_metadata(code(reason), refusal.message, details, headers)
}

/// Builder methods that add metadata and a retry hint to a refusal.
pub trait RefusalExt: Sized {
    /// Adds a metadata value. `key` is in lowerCamelCase.
    #[must_use]
    fn with(self, key: &str, value: impl ToString) -> Self;
    /// Sets the delay in milliseconds after which the client may retry with the same request ID.
    #[must_use]
    fn retry(self, after_ms: u64) -> Self;
}

impl RefusalExt for Refusal {
    fn with(mut self, key: &str, value: impl ToString) -> Self {
        self.metadata.insert(key.to_owned(), value.to_string());
        self
    }

    fn retry(mut self, after_ms: u64) -> Self {
        self.retry_after_ms = after_ms;
        self
    }
}

/// Returns `FIELD_INVALID` for a missing or malformed field. The message is `field` followed by
/// `problem`, such as "is required".
pub fn field_invalid(field: &str, problem: impl std::fmt::Display) -> Refusal {
    refusal(ErrorReason::FieldInvalid, format!("{field} {problem}"))
        .with("field", field)
        .with("problem", problem)
}

/// Returns `FIELD_INVALID` for a page token that the RPC did not issue for this request.
pub fn invalid_page_token() -> Refusal {
    let problem = "is not from a previous page of this request; only page_size may change";
    field_invalid("page_token", problem)
}

/// Returns `UNAUTHENTICATED` for a missing or invalid credential. `message` must not quote it.
pub fn unauthenticated(message: impl Into<String>) -> Refusal {
    refusal(ErrorReason::Unauthenticated, message)
}

/// Returns `PERMISSION_DENIED` for a valid credential that does not allow the call.
pub fn permission_denied(message: impl Into<String>) -> Refusal {
    refusal(ErrorReason::PermissionDenied, message)
}

/// Returns `NOT_FOUND` for the resource of type `kind`, such as `user`, with this ID.
pub fn not_found(kind: &str, id: &str) -> Refusal {
    refusal(ErrorReason::NotFound, format!("{kind} {id} does not exist"))
        .with("kind", kind)
        .with("id", id)
}

/// Returns `CONVERSATION_NOT_FOUND`.
pub fn conversation_not_found(id: ConversationId) -> Refusal {
    refusal(ErrorReason::ConversationNotFound, format!("conversation {id} does not exist"))
        .with("conversation", id)
}

/// Returns `OFFER_NOT_FOUND`.
pub fn offer_not_found(id: OfferId) -> Refusal {
    refusal(ErrorReason::OfferNotFound, format!("offer {id} does not exist")).with("offer", id)
}

/// Returns `ALREADY_EXISTS` for the resource of type `kind`, such as `user`, with this ID.
pub fn already_exists(kind: &str, id: &str) -> Refusal {
    refusal(ErrorReason::AlreadyExists, format!("{kind} {id} already exists"))
        .with("kind", kind)
        .with("id", id)
}

/// Returns `REQUEST_TIMEOUT` for a request whose body did not arrive in time.
pub fn request_timeout() -> Refusal {
    let seconds = limits::REQUEST_BODY_WAIT.as_secs();
    let message = format!("the request did not arrive within {seconds} s and was not applied");
    refusal(ErrorReason::RequestTimeout, message).retry(limits::RETRY_FORMING_MS)
}

/// Returns `MESSAGE_EMPTY` for a message without visible text.
pub fn message_empty() -> Refusal {
    refusal(ErrorReason::MessageEmpty, "the message text must not be empty or blank")
}

/// Returns `MESSAGE_TOO_LARGE` for a message of `bytes` bytes that exceeds `limit`.
pub fn message_too_large(bytes: usize, limit: usize) -> Refusal {
    refusal(
        ErrorReason::MessageTooLarge,
        format!("the message is too large: {bytes} bytes exceeds the limit of {limit} bytes"),
    )
    .with("bytes", bytes)
    .with("limitBytes", limit)
}

/// Returns `MESSAGE_TOO_LARGE` for a request that tonic did not decode because it exceeds `limit`
/// bytes. `cause` is tonic's error, whose message is the only source of the request's size.
pub fn request_too_large(cause: &Status, limit: usize) -> Refusal {
    let after = cause.message().split_once("found ").unwrap_or_default().1;
    let bytes = after.split(' ').next().and_then(|n| n.parse::<u64>().ok());
    let size = bytes.map_or_else(String::new, |bytes| format!(" ({bytes} bytes)"));
    let text_limit = limits::TEXT_BYTES_MAX;
    let message = format!(
        "the request is too large{size}: a request can have at most {limit} bytes, and a message \
         text at most {text_limit} bytes"
    );
    let refused = refusal(ErrorReason::MessageTooLarge, message)
        .with("limitBytes", limit)
        .with("textLimitBytes", text_limit);
    match bytes {
        Some(bytes) => refused.with("bytes", bytes),
        None => refused,
    }
}

/// Returns `MESSAGE_MALFORMED` for a request that cannot be decoded.
pub fn message_malformed() -> Refusal {
    refusal(
        ErrorReason::MessageMalformed,
        "the request could not be decoded as this method's request type; check that the client \
         uses the antiphon.api.v1 schema",
    )
}

/// Returns `ARCHIVE_UNREACHABLE`, with a retry hint, for when no node's archive of ended
/// conversations is currently readable.
pub fn archive_unreachable(why: impl std::fmt::Display) -> Refusal {
    refusal(ErrorReason::ArchiveUnreachable, why.to_string()).retry(limits::RETRY_ARCHIVE_MS)
}

/// Returns `STREAM_PROTOCOL` for a message that violates the stream's protocol.
pub fn stream_protocol(problem: impl Into<String>) -> Refusal {
    refusal(ErrorReason::StreamProtocol, problem)
}

/// Returns `NODE_DRAINING`, with a retry hint, for a node that is draining.
pub fn node_draining(node: &str) -> Refusal {
    refusal(
        ErrorReason::NodeDraining,
        format!("node {node} is draining; connect to another node and retry"),
    )
    .with("node", node)
    .retry(limits::RETRY_OTHER_NODE_MS)
}

/// Returns `NOT_LEADER`, with a retry hint. The request was not applied. `leader` is the current
/// leader's node ID, if known.
pub fn not_leader(leader: Option<u64>) -> Refusal {
    let refused = refusal(
        ErrorReason::NotLeader,
        "the request did not reach the current leader and was not applied; retry after a short delay",
    );
    let refused = match leader {
        Some(leader) => refused.with(LEADER_KEY, leader),
        None => refused,
    };
    refused.retry(limits::RETRY_LEADER_MS)
}

/// Returns `RESOURCE_EXHAUSTED` for a call that the node's audit buffer has no room for.
pub fn audit_buffer_full() -> Refusal {
    let message = "the audit log cannot record this call; retry when `antiphon status` shows that \
                   the cells accept writes";
    refusal(ErrorReason::ResourceExhausted, message).retry(limits::RETRY_QUORUM_MS)
}

/// Returns `QUORUM_LOST`, with a retry hint. The request was not applied.
pub fn quorum_lost() -> Refusal {
    refusal(ErrorReason::QuorumLost, "a quorum of replicas is unreachable, so the request was not applied; retry after a short delay").retry(limits::RETRY_QUORUM_MS)
}

/// Returns `CLUSTER_FORMING`, with a retry hint, for when no routing configuration is active yet.
pub fn no_routing_config() -> Refusal {
    refusal(
        ErrorReason::ClusterForming,
        "no routing configuration is active yet; retry after the cluster has finished starting",
    )
    .retry(limits::RETRY_QUORUM_MS)
}

/// Returns `OUTCOME_UNKNOWN`, with a retry hint. The request may or may not have been applied.
pub fn outcome_unknown() -> Refusal {
    if mutant!(UnknownToldAsRefused) {
        return refusal(ErrorReason::NotAllowed, "the request was not applied");
    }
    refusal(
        ErrorReason::OutcomeUnknown,
        "the request may or may not have been applied; retry with the same request_id, which \
         never applies it twice",
    )
    .retry(limits::RETRY_LEADER_MS)
}

/// Returns `OUTCOME_UNKNOWN` for an action that goes to several cells and that only some have
/// applied. `cells` lists the cells that did not confirm it, and `why` is the cause.
pub fn partially_applied(cells: &str, why: &Refusal) -> Refusal {
    refusal(
        ErrorReason::OutcomeUnknown,
        format!(
            "the request was applied in some cells but not confirmed by {cells} ({}); retry with \
             the same request_id to complete it",
            why.message
        ),
    )
    .with("cells", cells)
    .retry(limits::RETRY_LEADER_MS.max(why.retry_after_ms))
}

/// Returns `RESOURCE_EXHAUSTED`, with a retry hint, for full disks. The request was not applied.
/// Writes fail until space is freed, but reads still work.
pub fn disks_full() -> Refusal {
    let message =
        "the nodes' disks are full; writes are refused until an operator frees disk space";
    refusal(ErrorReason::ResourceExhausted, message).retry(limits::RETRY_QUORUM_MS)
}

/// Returns a refusal, with a retry hint, for records that this node's disk cannot read.
pub fn records_unreadable(error: impl std::fmt::Display) -> Refusal {
    let message = format!("{error}; retry after a short delay");
    refusal(ErrorReason::ResourceExhausted, message).retry(limits::RETRY_QUORUM_MS)
}

/// Returns `RESOURCE_EXHAUSTED`, with a retry hint, for a limit that was reached. `what` is a
/// plural noun for the limited resource.
pub fn exhausted(what: &str, limit: usize) -> Refusal {
    refusal(
        ErrorReason::ResourceExhausted,
        format!("too many {what} (limit {limit}); retry after a short delay"),
    )
    .with("what", what)
    .with("limit", limit)
    .retry(limits::RETRY_BUSY_MS)
}

/// Returns `RESOURCE_EXHAUSTED` for a node at its stream limit. The retry hint is short because
/// another node may have capacity.
pub fn node_full(node: &str, limit: usize) -> Refusal {
    refusal(
        ErrorReason::ResourceExhausted,
        format!(
            "node {node} has reached its limit of {limit} open streams; connect to another node"
        ),
    )
    .with("node", node)
    .with("limit", limit)
    .retry(limits::RETRY_OTHER_NODE_MS)
}

/// Returns `SLOW_CONSUMER`, with a retry hint, for a client that does not read its stream fast
/// enough.
pub fn slow_consumer() -> Refusal {
    refusal(
        ErrorReason::SlowConsumer,
        "the client did not read the stream fast enough; reconnect and resume from the last cursor",
    )
    .retry(limits::RETRY_BUSY_MS)
}

/// Converts the failure of an attached transaction into the refusal of the action that carried it.
pub fn txn_refusal(error: &TxnError) -> Refusal {
    match error {
        TxnError::PreconditionFailed { .. } => {
            let message = "another request changed the same records; retry after a short delay";
            refusal(ErrorReason::Conflict, message).retry(limits::RETRY_BUSY_MS)
        }
        TxnError::QuotaExceeded { limit } => {
            let message = format!(
                "{error}; add disk space, shorten the retention or raise the quota in [records]"
            );
            refusal(ErrorReason::RecordQuotaExceeded, message).with("limitBytes", limit)
        }
        TxnError::TooLarge { bytes, limit } => {
            refusal(ErrorReason::MessageTooLarge, error.to_string())
                .with("bytes", bytes)
                .with("limitBytes", limit)
        }
        TxnError::InvalidKey => internal(error.to_string()),
    }
}

/// Logs a server bug and returns `INTERNAL`. The message is sent to the client, so it must not
/// contain personal data.
pub fn internal(what: impl Into<String>) -> Refusal {
    let what = what.into();
    tracing::error!(what, "internal error while handling a call");
    refusal(ErrorReason::Internal, what)
}

/// Returns the leader's node ID from a `NOT_LEADER` refusal.
pub fn leader_of(refused: &Refusal) -> Option<u64> {
    refused.metadata.get(LEADER_KEY)?.parse().ok()
}

/// Replaces the leader's ID in a refusal with its name, or removes it if the name is unknown.
pub fn with_leader_name(mut refused: Refusal, name: Option<String>) -> Refusal {
    match name {
        Some(name) => refused.metadata.insert(LEADER_KEY.to_owned(), name),
        None => refused.metadata.remove(LEADER_KEY),
    };
    refused
}

/// Builds the refusal for a read that timed out.
pub fn read_timed_out() -> Refusal {
    let message = "no response before the deadline";
    refusal(ErrorReason::QuorumLost, message).retry(limits::RETRY_FORMING_MS)
}

/// Builds the refusal for a conversation ID that refers to a nonexistent cell, for example because
/// of a typo.
pub fn no_such_cell(group: u32) -> Refusal {
    let message = format!("invalid conversation ID: this cluster has no cell c{group}");
    refusal(ErrorReason::ConversationNotFound, message)
}

/// Builds the refusal for a conversation whose cell was abandoned: given up permanently after it
/// lost a majority of its voters.
pub fn cell_abandoned(name: &str) -> Refusal {
    let message =
        format!("this conversation is permanently lost because its cell, {name}, was abandoned");
    refusal(ErrorReason::ConversationLost, message)
}

/// Builds the refusal of a node that cannot judge a credential, because its replica of the control
/// group is out of date. Clients repeat the request at another node.
pub fn control_behind() -> Refusal {
    let message = "this node has missed changes to users and keys; use another node";
    refusal(ErrorReason::ClusterForming, message).retry(limits::RETRY_FORMING_MS)
}

/// Builds the refusal for a Raft group that does not exist yet. The request was definitely not
/// executed.
pub fn forming(group: &str) -> Refusal {
    refusal(ErrorReason::ClusterForming, format!("{group} is still forming; retry shortly"))
        .retry(limits::RETRY_FORMING_MS)
}

/// Builds the refusal for a node that belongs to a different cluster.
#[must_use]
pub fn wrong_cluster(local: &str, remote: &str) -> Refusal {
    let message = format!(
        "cluster ID mismatch: this is cluster {local}, but the request is for cluster {remote}"
    );
    refusal(ErrorReason::WrongCluster, message)
}
