//! Unary calls at the edge: computes the deadline, forwards the call to the leader and unwraps the
//! response.
//!
//! If a call times out and may have changed state, the result is `OUTCOME_UNKNOWN`. Leader
//! discovery and retries are handled by `ports::LeaderClient`.

use std::time::Duration;

use platform::trace::{TRACEPARENT, TraceContext};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::forward_call::Request as ForwardedRequest;
use proto_internal::raft::v1::{ForwardCall, forward_reply};
use requests::errors::{self, RefusalExt, refusal};
use requests::limits;
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tracing::{Instrument, Span};

use super::Edge;

impl Edge {
    /// Forwards a request to the leader of `group` and waits up to the timeout in the call options.
    ///
    /// On timeout, a read fails with `QUORUM_LOST` and a write with `OUTCOME_UNKNOWN`.
    pub(crate) async fn forward(
        &self,
        group: u32,
        request: ForwardedRequest,
        CallOptions { time, trace }: CallOptions,
    ) -> Result<forward_reply::Response, Refusal> {
        let is_read_only = requests::is_read(&request);
        let deadline_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let call = ForwardCall {
            group,
            site: self.cluster().site(),
            deadline_ms,
            request: Some(request),
            traceparent: trace.map(|trace| trace.to_string()).unwrap_or_default(),
            ..ForwardCall::default()
        };
        let logged = trace.map_or_else(Span::none, |trace| trace.log_span());
        let pending = self.leader_client().call(call).instrument(logged);
        match timeout(time, pending).await {
            Ok(answer) => answer,
            Err(_) if !is_read_only => Err(errors::outcome_unknown()),
            Err(_) => Err(refusal(
                ErrorReason::QuorumLost,
                format!("the leader did not respond within {deadline_ms} ms; retry the request"),
            )
            .with("waitedMs", deadline_ms)
            .retry(limits::RETRY_QUORUM_MS)),
        }
    }
}

/// The timeout and trace context for a call forwarded on behalf of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CallOptions {
    /// How long to wait for the response.
    pub(crate) time: Duration,
    /// The trace that the call belongs to, if it is traced.
    pub(crate) trace: Option<TraceContext>,
}

impl CallOptions {
    /// Returns these options with the timeout capped at `time`.
    pub(crate) fn at_most(self, time: Duration) -> Self {
        Self {
            time: self.time.min(time),
            ..self
        }
    }
}

/// Reads the timeout and trace context from a request's metadata.
pub(crate) fn call_options(metadata: &MetadataMap) -> CallOptions {
    let trace = metadata.get(TRACEPARENT);
    CallOptions {
        time: time(metadata),
        trace: trace.and_then(|text| TraceContext::parse_sampled(text.to_str().ok()?)),
    }
}

/// Returns the client's `grpc-timeout` minus a margin for delivering the response, capped at 10 s.
fn time(metadata: &MetadataMap) -> Duration {
    let requested = metadata
        .get("grpc-timeout")
        .and_then(|value| value.to_str().ok())
        .and_then(grpc_timeout);
    let Some(requested) = requested else {
        return limits::UNARY_DEADLINE;
    };
    let margin = limits::DEADLINE_MARGIN.min(requested / 4);
    (requested - margin).min(limits::UNARY_DEADLINE)
}

/// Parses a `grpc-timeout` value: up to eight digits followed by a unit.
fn grpc_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(count * 3_600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

/// Forwards a request and unwraps the response of the same kind. Evaluates to a `Result` with a
/// gRPC `Status` as its error.
macro_rules! ask {
    ($edge:expr, $group:expr, $patience:expr, $kind:ident ( $request:expr )) => {{
        let request = ::proto_internal::raft::v1::forward_call::Request::$kind($request);
        match $edge.forward($group, request, $patience).await {
            Ok(::proto_internal::raft::v1::forward_reply::Response::$kind(answer)) => Ok(answer),
            Ok(_) => Err(::requests::errors::status(::requests::errors::internal(
                "the leader's response does not match the request type",
            ))),
            Err(refusal) => Err(::requests::errors::status(refusal)),
        }
    }};
}
pub(crate) use ask;

#[cfg(test)]
mod tests {
    use super::*;

    fn with_timeout(text: &str) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", text.parse().expect("ascii"));
        metadata
    }

    #[test]
    fn timeout_is_capped_at_ten_seconds() {
        assert_eq!(time(&MetadataMap::new()), Duration::from_secs(10));
        assert_eq!(time(&with_timeout("1H")), Duration::from_secs(10));
        assert_eq!(time(&with_timeout("soon")), Duration::from_secs(10));
    }

    #[test]
    fn edge_times_out_one_round_trip_before_the_client() {
        let furthest = Duration::from_millis(220);
        for seconds in 1..=10 {
            let answered = time(&with_timeout(&format!("{seconds}S"))) + furthest;
            assert!(answered < Duration::from_secs(seconds), "{seconds} s");
        }
        assert_eq!(time(&with_timeout("100m")), Duration::from_millis(75));
    }
}
