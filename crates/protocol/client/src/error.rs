//! The error type for SDK calls.
//!
//! Each error carries the API's stable reason code, its metadata, and whether the request may have
//! taken effect. Retry logic is in `call`.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::time::Duration;

use proto_api::v1::{ErrorReason, Refusal};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// The `domain` value of Antiphon's `google.rpc.ErrorInfo` details.
const DOMAIN: &str = "antiphon";
const REASON_PREFIX: &str = "ERROR_REASON_";
/// Maximum depth to follow in an error's source chain. Enough for tonic, hyper, h2 and I/O errors.
const SOURCES_MAX: usize = 16;

/// Classifies a failed call by whether it took effect and whether it can be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallErrorKind {
    /// The cluster refused the request, and it will not take effect later. A retry gets the same
    /// result until something else changes.
    Refused,
    /// The request did not take effect because of a transient condition. It can be retried with the
    /// same request ID.
    RetryLater,
    /// No endpoint could be reached.
    Unreachable,
    /// The request may have taken effect, or a copy that is in flight may still do so. Retry with
    /// the same request ID.
    OutcomeUnknown,
    /// A read-only call timed out.
    TimedOut,
    /// A bug in the server or the client.
    Internal,
}

/// The error returned by a failed call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct CallError {
    /// The stable reason code. Unspecified if the error did not come from a cluster node.
    pub reason: ErrorReason,
    /// A one-sentence description of the error.
    pub message: String,
    /// The values mentioned in the message, keyed by lowerCamelCase name.
    pub metadata: BTreeMap<String, String>,
    /// How long to wait before retrying with the same request ID, if the server gave a hint.
    pub retry_after: Option<Duration>,
    /// Whether the call took effect and whether it can be retried.
    pub kind: CallErrorKind,
}

/// The metadata key that holds the request ID when the outcome is unknown. Retrying with that ID is
/// idempotent.
pub const REQUEST_ID: &str = "requestId";

/// The metadata key that holds the ID under which the node has logged the call. It is set if the
/// cluster has failed, as opposed to refusing the request.
pub const CALL_ID: &str = "callId";

/// Returns the name of a reason without the enum prefix, for example `NOT_LEADER`.
pub fn reason_name(reason: ErrorReason) -> &'static str {
    let name = reason.as_str_name();
    name.strip_prefix(REASON_PREFIX).unwrap_or(name)
}

impl CallError {
    /// Creates a client-side error, which has no reason code from the cluster.
    pub(crate) fn local(kind: CallErrorKind, message: impl Into<String>) -> Self {
        Self {
            reason: ErrorReason::Unspecified,
            message: message.into(),
            metadata: BTreeMap::new(),
            retry_after: None,
            kind,
        }
    }

    /// Returns the name of the reason. Client-side errors get a name based on their kind, such as
    /// `UNREACHABLE`.
    pub fn reason_name(&self) -> &'static str {
        match (self.reason, self.kind) {
            (ErrorReason::Unspecified, CallErrorKind::Unreachable) => "UNREACHABLE",
            (ErrorReason::Unspecified, CallErrorKind::TimedOut) => "TIMED_OUT",
            (ErrorReason::Unspecified, CallErrorKind::OutcomeUnknown) => "OUTCOME_UNKNOWN",
            (ErrorReason::Unspecified, _) => "INTERNAL",
            (reason, _) => reason_name(reason),
        }
    }

    /// Adds the request ID to the metadata if the outcome is unknown, so that the caller can retry
    /// with it.
    pub(crate) fn with_request_id(mut self, id: Option<String>) -> Self {
        if let Some(id) = id.filter(|_| self.kind == CallErrorKind::OutcomeUnknown) {
            self.metadata.insert(REQUEST_ID.to_owned(), id);
        }
        self
    }

    /// Returns true if the call can be retried with the same request ID.
    pub fn is_retryable(&self) -> bool {
        match self.kind {
            CallErrorKind::RetryLater
            | CallErrorKind::Unreachable
            | CallErrorKind::OutcomeUnknown
            | CallErrorKind::TimedOut => true,
            CallErrorKind::Refused | CallErrorKind::Internal => false,
        }
    }

    /// Converts a gRPC status. A status that has no Antiphon `ErrorInfo` and originates below tonic
    /// is treated as a connection failure.
    pub fn from_status(status: &Status) -> Self {
        let details = status.get_error_details();
        let retry_after = details.retry_info().and_then(|info| info.retry_delay);
        if let Some(info) = details.error_info().filter(|info| info.domain == DOMAIN) {
            let reason = reason_from_name(&info.reason);
            let mut metadata = BTreeMap::from_iter(info.metadata.clone());
            metadata.extend(call_id_of_failure(status).map(|id| (CALL_ID.to_owned(), id)));
            return Self {
                reason,
                message: status.message().to_owned(),
                metadata,
                retry_after,
                kind: kind_of(reason, retry_after),
            };
        }
        Self {
            retry_after,
            ..Self::local(kind_without_reason(status, retry_after), describe_status(status))
        }
    }

    /// Converts a refusal received on a stream.
    pub fn from_refusal(refusal: &Refusal) -> Self {
        let retry_after =
            Some(refusal.retry_after_ms).filter(|ms| *ms > 0).map(Duration::from_millis);
        Self {
            reason: refusal.reason(),
            message: refusal.message.clone(),
            metadata: refusal.metadata.clone().into_iter().collect(),
            retry_after,
            kind: kind_of(refusal.reason(), retry_after),
        }
    }

    /// Creates an error from a bare reason code, as sent when the server ends a stream.
    pub(crate) fn from_reason(reason: ErrorReason, retry_after_ms: u64, context: &str) -> Self {
        Self::from_refusal(&Refusal {
            reason: reason.into(),
            message: format!("{context}: {}", reason_name(reason)),
            metadata: Default::default(),
            retry_after_ms,
        })
    }

    /// Returns the name of the leader node, if a `NOT_LEADER` error included one.
    pub(crate) fn leader_hint(&self) -> Option<&str> {
        let named = self.metadata.get("leader").map(String::as_str);
        named.filter(|name| self.reason == ErrorReason::NotLeader && !name.is_empty())
    }

    /// Returns true if only this node is at capacity, so that another node may accept the request.
    pub(crate) fn is_node_at_capacity(&self) -> bool {
        self.reason == ErrorReason::ResourceExhausted && self.metadata.contains_key("node")
    }

    /// Returns true if the refusal is specific to the node that was called, so that another node
    /// may succeed.
    pub(crate) fn is_node_specific(&self) -> bool {
        matches!(self.reason, ErrorReason::NodeUnreachable | ErrorReason::WrongCluster)
    }

    /// Returns true if the conversation is closed, lost or not found.
    pub(crate) fn is_conversation_ended(&self) -> bool {
        matches!(
            self.reason,
            ErrorReason::ConversationClosed
                | ErrorReason::ConversationNotFound
                | ErrorReason::ConversationLost
        )
    }

    /// Returns true if the queue is paused or closed.
    pub(crate) fn is_queue_unavailable(&self) -> bool {
        matches!(self.reason, ErrorReason::QueuePaused | ErrorReason::QueueClosed)
    }

    /// Returns true if no node responded, because the endpoint is unresponsive or the connection
    /// failed.
    pub(crate) fn is_no_response(&self) -> bool {
        let has_no_reason = self.reason == ErrorReason::Unspecified;
        has_no_reason && self.is_retryable() && self.retry_after.is_none()
    }

    /// Returns true if any other endpoint would return the same error. A leader's rate and capacity
    /// limits apply through every edge, whereas an edge's own capacity limit does not.
    pub(crate) fn is_endpoint_independent(&self) -> bool {
        let is_leader_refusal = matches!(
            self.reason,
            ErrorReason::RateLimited
                | ErrorReason::ResourceExhausted
                | ErrorReason::RoutingConfigBehind
                | ErrorReason::MigrationInProgress
                | ErrorReason::StateMachineFault
        );
        is_leader_refusal && !self.is_node_at_capacity()
    }

    /// Returns true if a stream ended for a reason other than its endpoint, such as a leader
    /// change. That endpoint can reach the new leader as well as any other.
    pub(crate) fn is_upstream_failure(&self) -> bool {
        matches!(
            self.reason,
            ErrorReason::NotLeader | ErrorReason::OutcomeUnknown | ErrorReason::SlowConsumer
        )
    }

    /// Returns true if the endpoint itself is at fault and should be avoided for a while.
    pub(crate) fn is_endpoint_failure(&self) -> bool {
        match self.reason {
            ErrorReason::NodeDraining | ErrorReason::ClusterForming | ErrorReason::WrongCluster => {
                true
            }
            ErrorReason::ResourceExhausted => self.is_node_at_capacity(),
            _ => self.is_no_response(),
        }
    }
}

fn call_id_of_failure(status: &Status) -> Option<String> {
    use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unknown};
    let id = status.metadata().get(proto_api::CALL_ID_HEADER)?.to_str().ok()?;
    matches!(status.code(), Unknown | DeadlineExceeded | Internal | Unavailable | DataLoss)
        .then(|| id.to_owned())
}

fn reason_from_name(name: &str) -> ErrorReason {
    ErrorReason::from_str_name(&format!("{REASON_PREFIX}{name}"))
        .unwrap_or(ErrorReason::Unspecified)
}

fn kind_of(reason: ErrorReason, retry_after: Option<Duration>) -> CallErrorKind {
    match reason {
        // The site that spooled the message will forward it later.
        ErrorReason::OutcomeUnknown | ErrorReason::Spooled => CallErrorKind::OutcomeUnknown,
        ErrorReason::NotLeader
        | ErrorReason::QuorumLost
        | ErrorReason::RateLimited
        | ErrorReason::ResourceExhausted
        | ErrorReason::RoutingConfigBehind
        | ErrorReason::MigrationInProgress
        | ErrorReason::SlowConsumer
        | ErrorReason::NodeDraining
        | ErrorReason::ClusterForming => CallErrorKind::RetryLater,
        _ if retry_after.is_some() => CallErrorKind::RetryLater,
        ErrorReason::Internal
        | ErrorReason::StreamProtocol
        | ErrorReason::MessageMalformed
        | ErrorReason::Unspecified => CallErrorKind::Internal,
        _ => CallErrorKind::Refused,
    }
}

fn kind_without_reason(status: &Status, retry_after: Option<Duration>) -> CallErrorKind {
    if status.source().is_some() {
        let was_connected = !is_connect_error(status);
        return if was_connected {
            CallErrorKind::OutcomeUnknown
        } else {
            CallErrorKind::Unreachable
        };
    }
    match status.code() {
        _ if retry_after.is_some() => CallErrorKind::RetryLater,
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded => {
            CallErrorKind::OutcomeUnknown
        }
        Code::ResourceExhausted => CallErrorKind::RetryLater,
        _ => CallErrorKind::Internal,
    }
}

fn is_connect_error(status: &Status) -> bool {
    let mut source = status.source();
    for _ in 0..SOURCES_MAX {
        match source {
            Some(error) if error.is::<tonic::ConnectError>() => return true,
            Some(error) => source = error.source(),
            None => return false,
        }
    }
    false
}

fn describe_status(status: &Status) -> String {
    let mut deepest = None;
    let mut source = status.source();
    for _ in 0..SOURCES_MAX {
        let Some(error) = source else { break };
        deepest = Some(error.to_string());
        source = error.source();
    }
    match deepest {
        Some(cause) => format!("the connection failed: {cause}"),
        None if status.message().is_empty() => status.code().description().to_owned(),
        None => status.message().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic_types::ErrorDetails;

    use super::*;

    fn status(reason: &str, retry: Option<Duration>) -> Status {
        let mut details = ErrorDetails::with_error_info(
            reason,
            DOMAIN,
            HashMap::from([("leader".to_owned(), "fra-n1".to_owned())]),
        );
        if let Some(delay) = retry {
            details.set_retry_info(Some(delay));
        }
        Status::with_error_details(Code::FailedPrecondition, "a sentence", details)
    }

    #[test]
    fn reason_and_metadata_come_from_error_info() {
        let error = CallError::from_status(&status("NOT_LEADER", None));
        assert_eq!(error.reason, ErrorReason::NotLeader);
        assert_eq!(error.leader_hint(), Some("fra-n1"));
        assert_eq!(error.kind, CallErrorKind::RetryLater);
        assert_eq!(error.message, "a sentence");
        assert_eq!(error.reason_name(), "NOT_LEADER");
    }

    #[test]
    fn domain_refusal_is_not_retryable() {
        let error = CallError::from_status(&status("OFFER_ENDED", None));
        assert_eq!(error.kind, CallErrorKind::Refused);
        assert!(!error.is_retryable());
        assert_eq!(error.leader_hint(), None);
    }

    #[test]
    fn authentication_refusals_are_permanent() {
        for reason in ["UNAUTHENTICATED", "TOKEN_EXPIRED", "PERMISSION_DENIED"] {
            let error = CallError::from_status(&status(reason, None));
            assert_eq!(error.kind, CallErrorKind::Refused, "{reason}");
            assert!(!error.is_endpoint_failure(), "{reason}");
        }
    }

    #[test]
    fn error_with_retry_hint_is_retryable() {
        let error =
            CallError::from_status(&status("STATE_MACHINE_FAULT", Some(Duration::from_secs(2))));
        assert_eq!(error.kind, CallErrorKind::RetryLater);
        assert_eq!(error.retry_after, Some(Duration::from_secs(2)));
    }

    #[test]
    fn unknown_outcome_is_distinct_from_refusal() {
        let unknown = CallError::from_status(&status("OUTCOME_UNKNOWN", None));
        assert_eq!(unknown.kind, CallErrorKind::OutcomeUnknown);
        let bare = CallError::from_status(&Status::unavailable("gone"));
        assert_eq!(bare.kind, CallErrorKind::OutcomeUnknown);
        assert!(bare.is_endpoint_failure());
    }

    #[test]
    fn error_info_from_other_domain_is_ignored() {
        let details = ErrorDetails::with_error_info("NOT_LEADER", "elsewhere", HashMap::new());
        let status = Status::with_error_details(Code::Internal, "x", details);
        let error = CallError::from_status(&status);
        assert_eq!(error.reason, ErrorReason::Unspecified);
        assert_eq!(error.kind, CallErrorKind::Internal);
    }
}
