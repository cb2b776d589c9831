//! The retry loop for unary calls. It runs until the call succeeds, fails permanently or uses up
//! its time budget.
//!
//! Every attempt sends the same request, and therefore the same request ID. A failed endpoint is
//! avoided. If an endpoint is unresponsive, the call is hedged to a second endpoint, but never to a
//! third. Retry and leader hints are honored, and an unknown outcome is reported as unknown.
//!
//! See `reconnect` for streams, `pool` for endpoint health and `hedge` for when an endpoint counts
//! as unresponsive.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::bytes::Bytes;
use proto_api::session::{SESSION_HEADER, SessionToken};
use proto_api::v1::ErrorReason;
use tokio::time::{Instant, sleep};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::backoff::Backoff;
use crate::deps::ClientDeps;
use crate::endpoints::health_probe::ProbeStatus;
use crate::endpoints::hedge::{AttemptEvent, CallAttempt, next, recheck_at};
use crate::endpoints::pool::{ConnectionLease, EndpointPool, EndpointPreference};
use crate::error::{CallError, CallErrorKind};
use crate::options::Options;
use crate::spooled::{SpooledMessages, SpooledOpenings};

/// State shared by all handles of one client.
#[derive(Clone)]
pub(crate) struct ClientCore {
    pub(crate) pool: Arc<EndpointPool>,
    pub(crate) options: Options,
    pub(crate) deps: ClientDeps,
    /// Opening messages that a site without a quorum has spooled (stored for later delivery) for
    /// customers who have no conversation yet.
    pub(crate) spooled_openings: Arc<SpooledOpenings>,
    /// Messages in existing conversations that a site without a quorum has spooled (stored for
    /// later delivery).
    pub(crate) spooled_messages: Arc<SpooledMessages>,
    /// The trace context attached to every request, if the caller set one.
    trace: Option<TraceParent>,
    /// The `authorization` header attached to every request, if the caller set a token.
    authorization: Option<MetadataValue<Ascii>>,
    /// The endpoint that each call tries first, if there is a preference.
    preferred_endpoint: Option<String>,
    /// The merged session tokens of all responses, if [`Options::local_reads`] is set.
    session: Arc<Mutex<Option<SessionToken>>>,
}

/// The metadata key under which a `SPOOLED` error names the endpoint that returned it.
pub(crate) const ENDPOINT_METADATA_KEY: &str = "endpoint";

/// Maximum size of a response in bytes. The largest is a report with many rows.
const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The time that a refused write needs for another attempt: four round trips between distant sites.
/// An attempt that the budget cuts short would turn the refusal into an unknown outcome.
const WRITE_RETRY_TIME_MIN: Duration = Duration::from_secs(1);

/// The name of the W3C Trace Context header.
const TRACEPARENT: &str = "traceparent";
/// The value of a `traceparent` header.
type TraceParent = MetadataValue<Ascii>;

/// Whether a call changes state, and whether it is idempotent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallEffect {
    /// The call is read-only, so an unanswered attempt has no effect.
    Reads,
    /// The call changes state and carries a request ID. An unanswered attempt may have taken
    /// effect, and the server detects that on a retry.
    Changes,
    /// The call changes state but has no request ID, so the result of a retry reveals nothing about
    /// earlier attempts.
    ChangesWithoutId,
}

impl CallEffect {
    /// Returns the effect of an RPC according to its schema.
    pub(crate) fn of(read_only: bool, has_request_id: bool) -> Self {
        match (read_only, has_request_id) {
            (true, _) => Self::Reads,
            (false, true) => Self::Changes,
            (false, false) => Self::ChangesWithoutId,
        }
    }
}

/// How long a healthy cluster may take to respond to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedLatency {
    /// A simple read or write. A slow response suggests a problem with the endpoint.
    Normal,
    /// A long operation across all cells or nodes. A slow response is normal.
    Long,
}

/// The timeouts, retry limit and hedging behavior of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallPolicy {
    pub(crate) effect: CallEffect,
    pub(crate) latency: ExpectedLatency,
    pub(crate) budget: Duration,
    pub(crate) attempt_timeout: Duration,
    /// The maximum number of attempts.
    pub(crate) attempts: u32,
}

impl CallPolicy {
    /// Returns true if the call may be sent to a second endpoint while the first attempt is in
    /// flight. A write without a request ID is never hedged, because it could be applied twice.
    fn is_hedged(&self) -> bool {
        self.latency == ExpectedLatency::Normal && self.effect != CallEffect::ChangesWithoutId
    }
}

impl ClientCore {
    pub(crate) fn new(
        addresses: Vec<String>,
        options: Options,
        deps: ClientDeps,
    ) -> Result<Self, CallError> {
        let options = options.clamped();
        Ok(Self {
            pool: Arc::new(EndpointPool::new(addresses, options.clone(), deps.clone())?),
            options,
            deps,
            spooled_openings: Arc::default(),
            spooled_messages: Arc::default(),
            trace: None,
            authorization: None,
            preferred_endpoint: None,
            session: Arc::default(),
        })
    }

    /// Returns a copy that shares the connections and attaches `traceparent` to every request.
    pub(crate) fn traced(&self, traceparent: &str) -> Result<Self, CallError> {
        let wrong =
            |_| CallError::local(CallErrorKind::Internal, "the traceparent is not ASCII text");
        Ok(Self { trace: Some(traceparent.parse().map_err(wrong)?), ..self.clone() })
    }

    /// Returns a copy that shares the connections and attaches `token` to every request.
    pub(crate) fn with_token(&self, token: &str) -> Result<Self, CallError> {
        let invalid = |_| CallError::local(CallErrorKind::Internal, "the token is not ASCII text");
        let mut value: MetadataValue<Ascii> = format!("Bearer {token}").parse().map_err(invalid)?;
        value.set_sensitive(true);
        Ok(Self { authorization: Some(value), ..self.clone() })
    }

    /// Returns a copy that shares the connections and tries `address` first, unless that endpoint
    /// has failed.
    pub(crate) fn with_preferred_endpoint(&self, address: String) -> Self {
        Self { preferred_endpoint: Some(address), ..self.clone() }
    }

    /// Wraps a message or message stream in a request, with the token and the trace header.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(trace) = &self.trace {
            request.metadata_mut().insert(TRACEPARENT, trace.clone());
        }
        if let Some(value) = &self.authorization {
            request.metadata_mut().insert("authorization", value.clone());
        }
        request
    }

    pub(crate) fn request_id(&self) -> String {
        self.deps.uuid()
    }

    /// Returns the default policy for a call with the given effect.
    pub(crate) fn policy(&self, effect: CallEffect) -> CallPolicy {
        CallPolicy {
            effect,
            latency: ExpectedLatency::Normal,
            budget: self.options.call_budget,
            attempt_timeout: self.options.attempt_timeout,
            attempts: self.options.attempts,
        }
    }

    /// Sends an encoded request to the RPC at `path`, and retries until it succeeds, fails permanently
    /// or exceeds the policy's limits.
    pub(crate) fn call(
        &self,
        policy: CallPolicy,
        path: &'static str,
        request: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(self.call_with_retries(policy, path, request))
    }

    async fn call_with_retries(
        &self,
        policy: CallPolicy,
        path: &'static str,
        request: Bytes,
    ) -> Result<Bytes, CallError> {
        self.pool.hedges.record_call();
        let mut retry_state = RetryState::new(self, policy);
        let mut start_attempt = move |lease: ConnectionLease, time_limit: Duration| {
            let mut outgoing = self.request(request.clone());
            outgoing.set_timeout(time_limit);
            let token = self.session.lock().as_ref().map(SessionToken::to_string);
            if let Some(token) = token.and_then(|token| token.parse().ok()) {
                outgoing.metadata_mut().insert(SESSION_HEADER, token);
            }
            let answer = send(lease.channel.clone(), path, outgoing).inspect(|answer| {
                self.remember(answer.as_ref().map_or_else(Status::metadata, Response::metadata));
            });
            CallAttempt::new(lease, time_limit, answer)
        };
        loop {
            let (error, address) =
                match self.hedged_attempt(&mut retry_state, &mut start_attempt).await {
                    Ok(answer) => return Ok(answer),
                    Err(failed) => failed,
                };
            if !error.is_retryable() {
                return Err(retry_state.final_error(error));
            }
            let delay = retry_state.record_failure(self, error, address);
            if let Some(outcome) = retry_state.attempt_error.take() {
                return Err(retry_state.final_error(outcome));
            }
            if retry_state.attempts_left == 0 || !retry_state.has_time_after(delay) {
                return Err(retry_state.exhausted_error());
            }
            sleep(delay).await;
        }
    }

    /// Adds a response's session token to those that later calls send.
    fn remember(&self, response: &MetadataMap) {
        let header = response.get(SESSION_HEADER).filter(|_| self.options.local_reads);
        if let Some(token) = header.and_then(|header| header.to_str().ok()?.parse().ok()) {
            self.session.lock().get_or_insert_default().merge(token);
        }
    }

    /// Makes one attempt, hedged to at most one other endpoint while the first is unresponsive.
    ///
    /// Returns when there is a final response or no attempt remains in flight. The error includes
    /// the address of the endpoint that failed last.
    async fn hedged_attempt<A, F>(
        &self,
        retry_state: &mut RetryState,
        mut start_attempt: impl FnMut(ConnectionLease, Duration) -> CallAttempt<F>,
    ) -> Result<A, (CallError, String)>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let mut first =
            start_attempt(self.pool.pick(&retry_state.preference), retry_state.begin_attempt());
        let mut second: Option<CallAttempt<F>> = None;
        let mut check_at = retry_state.is_hedged().then(|| first.first_check_at());
        loop {
            let answer = match next(&mut first, &mut second, check_at).await {
                AttemptEvent::CheckLiveness => {
                    check_at = match first.check_liveness(&self.deps) {
                        ProbeStatus::Alive => None,
                        ProbeStatus::Pending(at) => Some(at),
                        ProbeStatus::Unresponsive => {
                            let other = self.pool.pick_hedge(&first.lease, &retry_state.preference);
                            second = other
                                .map(|lease| start_attempt(lease, retry_state.begin_attempt()));
                            second.is_none().then(recheck_at)
                        }
                    };
                    continue;
                }
                AttemptEvent::First(answer) => {
                    if let Some(second) = &mut second {
                        std::mem::swap(&mut first, second);
                    }
                    answer
                }
                AttemptEvent::Second(answer) => {
                    let error = answer.as_ref().err();
                    let is_over = error.is_none_or(|error| retry_state.is_final(error));
                    if is_over && first.is_unresponsive() {
                        self.pool.mark_failed(&first.lease);
                    }
                    answer
                }
            };
            // Either the hedged attempt or the only attempt has completed. If there were two,
            // `first` is still in flight.
            let hedge_attempt = second.take();
            let lease = hedge_attempt.as_ref().map_or(&first.lease, |outcome| &outcome.lease);
            let error = match answer {
                Ok(answer) => {
                    self.pool.mark_healthy(lease);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            self.update_endpoint_health(lease, &error);
            let address = lease.address.clone();
            if hedge_attempt.is_none() || retry_state.is_final(&error) {
                return Err((error, address));
            }
            let delay = retry_state.record_hedged_failure(self, error, address);
            check_at = delay.map(|delay| Instant::now() + delay);
        }
    }

    /// Updates an endpoint's health after a failed attempt. The endpoint is ejected temporarily if
    /// the error is its fault.
    fn update_endpoint_health(&self, lease: &ConnectionLease, error: &CallError) {
        // Log only the reason: the message may contain user-written text, such as why a queue is
        // paused.
        let (address, reason) = (&lease.address, error.reason_name());
        tracing::debug!(address, reason, "attempt failed");
        if error.is_endpoint_failure() {
            self.pool.mark_failed(lease);
        } else {
            self.pool.mark_healthy(lease);
        }
    }
}

/// Makes one attempt of a call.
async fn send(
    channel: Channel,
    path: &'static str,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, Status> {
    let mut stub = ready_stub(channel).await?;
    stub.unary(request, PathAndQuery::from_static(path), grpc::codec::RawBytes).await
}

/// Waits until `channel` can take a request.
pub(crate) async fn ready_stub(channel: Channel) -> Result<tonic::client::Grpc<Channel>, Status> {
    let mut stub = tonic::client::Grpc::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
    let not_ready = |error| Status::unknown(format!("Service was not ready: {error}"));
    stub.ready().await.map_err(not_ready)?;
    Ok(stub)
}

/// The retry state of one call.
struct RetryState {
    policy: CallPolicy,
    deadline: Instant,
    attempts_left: u32,
    preference: EndpointPreference,
    backoff: Backoff,
    /// Whether an earlier attempt may have taken effect.
    outcome_unknown: bool,
    /// The `SPOOLED` error, if a site without a quorum stored the request for later delivery.
    spooled_error: Option<CallError>,
    /// A non-retryable error that applies only to one attempt, received while another attempt was
    /// in flight.
    attempt_error: Option<CallError>,
    last_error: Option<CallError>,
}

impl RetryState {
    fn new(core: &ClientCore, policy: CallPolicy) -> Self {
        Self {
            policy,
            deadline: Instant::now() + policy.budget,
            attempts_left: policy.attempts,
            preference: EndpointPreference {
                leader: core.preferred_endpoint.clone(),
                ..EndpointPreference::default()
            },
            backoff: Backoff::new(&core.options),
            outcome_unknown: false,
            spooled_error: None,
            attempt_error: None,
            last_error: None,
        }
    }

    /// Counts a new attempt and returns its timeout.
    fn begin_attempt(&mut self) -> Duration {
        self.attempts_left = self.attempts_left.saturating_sub(1);
        let left = self.deadline.saturating_duration_since(Instant::now());
        left.min(self.policy.attempt_timeout)
    }

    /// Returns true if the budget leaves time for another attempt after `delay`.
    fn has_time_after(&self, delay: Duration) -> bool {
        let last_kind = self.last_error.as_ref().map(|error| error.kind);
        let is_refused_write = self.policy.effect != CallEffect::Reads
            && !self.outcome_unknown
            && last_kind == Some(CallErrorKind::RetryLater);
        let needed = if is_refused_write {
            WRITE_RETRY_TIME_MIN.min(self.policy.budget / 4)
        } else {
            Duration::ZERO
        };
        Instant::now() + delay + needed < self.deadline
    }

    /// Returns true if the call may still be hedged to a second endpoint.
    fn is_hedged(&self) -> bool {
        self.attempts_left > 0 && self.policy.is_hedged()
    }

    /// Returns true if `error` ends the call regardless of what other attempts have done or may
    /// still do.
    ///
    /// A refusal by the cluster applies to the request ID, so a copy that is still in flight is
    /// refused too. Other errors apply only to one attempt: node-local errors, internal errors, and
    /// any error for a write without a request ID. The same is true of a paused or closed queue,
    /// which may reopen and accept a later copy.
    fn is_final(&self, error: &CallError) -> bool {
        let applies_to_attempt = error.is_node_specific() || error.is_queue_unavailable();
        let applies_to_request = error.kind == CallErrorKind::Refused && !applies_to_attempt;
        applies_to_request && self.policy.effect != CallEffect::ChangesWithoutId
    }

    /// Records a failed attempt and returns the delay before the next one.
    fn record_failure(
        &mut self,
        core: &ClientCore,
        mut error: CallError,
        address: String,
    ) -> Duration {
        self.outcome_unknown |= error.kind == CallErrorKind::OutcomeUnknown;
        if error.reason == ErrorReason::Spooled {
            let endpoint = address.clone();
            error.metadata.insert(ENDPOINT_METADATA_KEY.to_owned(), endpoint);
        }
        self.preference.record_failure(&error, address);
        if error.reason == ErrorReason::Spooled {
            // Another site may accept the message immediately. If none is reachable, do not make
            // the caller wait for the whole budget.
            self.deadline = self.deadline.min(Instant::now() + self.policy.attempt_timeout);
            // Ignore the retry hint, which applies only to the same site.
            self.spooled_error = Some(error);
            return self.backoff.next(&core.deps, None);
        }
        let delay = self.backoff.next(&core.deps, error.retry_after);
        self.last_error = Some(error);
        delay
    }

    /// Records a failed attempt while another one is in flight. Returns the delay before hedging
    /// again, or `None` if the call must not be hedged again.
    fn record_hedged_failure(
        &mut self,
        core: &ClientCore,
        error: CallError,
        address: String,
    ) -> Option<Duration> {
        if error.is_retryable() {
            let delay = self.record_failure(core, error, address);
            return self.is_hedged().then_some(delay);
        }
        self.attempt_error = Some(error);
        None
    }

    /// Converts a non-retryable error into the call's result, taking earlier attempts into account.
    fn final_error(mut self, error: CallError) -> CallError {
        let may_open_later = error.is_conversation_ended() || error.is_queue_unavailable();
        if let Some(stored) = self.spooled_error.take_if(|_| may_open_later) {
            // The site that spooled the message will open a new conversation with it.
            return stored;
        }
        if self.is_final(&error) {
            return error;
        }
        self.last_error = Some(error);
        self.exhausted_error()
    }

    fn exhausted_error(self) -> CallError {
        if let Some(stored) = self.spooled_error {
            return stored;
        }
        let last = self
            .last_error
            .unwrap_or_else(|| CallError::local(CallErrorKind::TimedOut, "the call timed out"));
        match (self.outcome_unknown, self.policy.effect) {
            (true, CallEffect::Changes | CallEffect::ChangesWithoutId) => CallError {
                reason: ErrorReason::OutcomeUnknown,
                kind: CallErrorKind::OutcomeUnknown,
                message: format!(
                    "no definite response was received; the request may have taken effect: {}",
                    last.message
                ),
                ..last
            },
            (true, CallEffect::Reads) if last.kind == CallErrorKind::OutcomeUnknown => {
                CallError { kind: CallErrorKind::TimedOut, ..last }
            }
            _ => last,
        }
    }
}
