//! A bidirectional gRPC stream that reconnects, at another endpoint if necessary, whenever it
//! breaks.
//!
//! Only one stream is active at a time. If an endpoint is unresponsive while the stream is opening,
//! a second one is tried in parallel, but never a third. A leader change does not move the stream
//! away from a healthy endpoint. Timeouts bound opening, the first response, silence while a
//! response is pending, and total downtime.
//!
//! Message contents, resumption and resending are handled by `conversation_stream` and
//! `agent_session`.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use proto_api::rpc::HEARTBEAT_INTERVAL;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::backoff::Backoff;
use crate::call::ClientCore;
use crate::endpoints::connection::ConnectionPhase;
use crate::endpoints::health_probe::{HealthProbe, ProbeStatus};
use crate::endpoints::pool::{ConnectionLease, EndpointPreference};
use crate::error::{CallError, CallErrorKind};

/// How long an endpoint has to accept the connection before a second one is tried in parallel. This
/// is the delay between attempts that RFC 8305 recommends. An endpoint that accepts gets the same
/// time again to send data.
const HEDGE_AFTER: Duration = Duration::from_millis(250);
/// How long an endpoint may be silent on an established connection, while a stream is opening,
/// before it is probed. If the probe gets no response, a second endpoint is tried in parallel.
const OPENING_PROBE_AFTER: Duration = Duration::from_millis(500);

/// How long the endpoint of an open stream may be silent, while a response is pending, before it is
/// probed. If the probe gets no response, the client fails over after 1.75 s in total.
///
/// A node that is only waiting for a leader answers the probe. Keepalive takes up to 3.5 s.
const PROBE_AFTER: Duration = Duration::from_millis(1_300);

/// A stream that lasts less than this counts as short-lived. A leader change takes less time, even
/// between the most distant sites.
const STABLE_AFTER: Duration = Duration::from_secs(5);
/// Number of consecutive streams that may end within `STABLE_AFTER` before the endpoint is blamed.
/// One can result from two leader changes back to back, but more suggests a bad link between the
/// endpoint and the leader.
const SHORT_LIVED_STREAMS_MAX: u32 = 1;

/// A future that resolves when a stream has opened.
pub(crate) type Opening<D> = BoxFuture<'static, Result<Response<Streaming<D>>, Status>>;
/// A function that opens a stream on a connection. The receiver supplies the outgoing messages.
pub(crate) type Open<U, D> = fn(Channel, Request<ReceiverStream<U>>) -> Opening<D>;

/// A logical stream that is reopened whenever the underlying gRPC stream breaks.
pub(crate) struct ReconnectingStream<U, D> {
    core: Arc<ClientCore>,
    open: Open<U, D>,
    /// Capacity of the buffer for outgoing messages.
    send_capacity: usize,
    phase: StreamPhase<U, D>,
    backoff: Backoff,
    preference: EndpointPreference,
    health: StreamHealth,
    flap_detector: FlapDetector,
}

/// Whether the stream is up, and since when.
#[derive(Clone, Copy)]
enum StreamHealth {
    /// The stream has been up since this time.
    Up(Instant),
    /// The stream has been down since this time.
    Down(Instant),
}

/// Detects an endpoint whose streams keep ending soon after they open.
#[derive(Default)]
struct FlapDetector {
    /// Number of consecutive short-lived streams.
    short_lived: u32,
}

impl FlapDetector {
    /// Records that a stream ended after `uptime`, and returns true if the endpoint is not to
    /// blame. In that case the next stream uses normal endpoint selection: the same endpoint, or a
    /// preferred one that has recovered.
    fn record_end(&mut self, error: &CallError, uptime: Duration) -> bool {
        self.short_lived = if uptime < STABLE_AFTER { self.short_lived + 1 } else { 0 };
        let is_blameless =
            error.is_upstream_failure() && self.short_lived <= SHORT_LIVED_STREAMS_MAX;
        if !is_blameless {
            self.short_lived = 0;
        }
        is_blameless
    }
}

#[allow(
    clippy::large_enum_variant,
    reason = "there is one per stream, and it is usually in the largest variant"
)]
enum StreamPhase<U, D> {
    Waiting {
        until: Instant,
    },
    Opening {
        first: OpenAttempt<U, D>,
        /// The hedged attempt, started because the first endpoint is unresponsive.
        second: Option<OpenAttempt<U, D>>,
        /// The next liveness check of the first endpoint, or `None` if no more checks are needed.
        check: Option<OpeningCheck>,
        deadline: Instant,
    },
    Open {
        lease: ConnectionLease,
        sender: mpsc::Sender<U>,
        responses: Streaming<D>,
        /// The deadline for the server's welcome, the first message that confirms the stream, or
        /// `None` once it has arrived.
        welcome_deadline: Option<Instant>,
        /// When the last response or heartbeat arrived.
        heard_at: Instant,
        probe: HealthProbe,
    },
}

/// A scheduled liveness check of an endpoint while a stream is opening.
#[derive(Clone, Copy)]
struct OpeningCheck {
    at: Instant,
    is_last: bool,
}

/// The result of a liveness check while a stream is opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OpeningLiveness {
    /// The endpoint has sent data. Keep waiting as long as it responds to probes.
    Responsive,
    /// The endpoint only accepted the connection. Check it once more.
    Accepted,
    /// The endpoint is unresponsive. Try another one in parallel.
    Unresponsive,
}

impl OpeningCheck {
    fn first(now: Instant) -> Self {
        Self { at: now + HEDGE_AFTER, is_last: false }
    }

    fn again(self) -> Self {
        Self { at: self.at + HEDGE_AFTER, is_last: true }
    }

    fn evaluate(self, contact: ConnectionPhase) -> OpeningLiveness {
        match contact {
            ConnectionPhase::Responsive => OpeningLiveness::Responsive,
            ConnectionPhase::Accepted if !self.is_last => OpeningLiveness::Accepted,
            ConnectionPhase::Accepted | ConnectionPhase::Connecting => {
                OpeningLiveness::Unresponsive
            }
        }
    }
}

/// An attempt to open a stream at one endpoint.
struct OpenAttempt<U, D> {
    lease: ConnectionLease,
    sender: mpsc::Sender<U>,
    opening: Opening<D>,
    started_at: Instant,
    probe: HealthProbe,
}

/// An event that occurs while a stream is opening.
enum OpeningEvent<D> {
    /// The first attempt completed.
    First(Result<Response<Streaming<D>>, Status>),
    /// The hedged attempt completed.
    Second(Result<Response<Streaming<D>>, Status>),
    /// It is time to check the liveness of the first endpoint.
    CheckLiveness(OpeningCheck),
    /// Neither attempt completed in time.
    TimedOut,
}

impl<U, D> ReconnectingStream<U, D>
where
    U: Send + 'static,
    D: Default + PartialEq + Send + 'static,
{
    pub(crate) fn new(core: Arc<ClientCore>, send_capacity: usize, open: Open<U, D>) -> Self {
        let backoff = Backoff::new(&core.options);
        let now = Instant::now();
        Self {
            core,
            open,
            send_capacity,
            phase: StreamPhase::Waiting { until: now },
            backoff,
            preference: EndpointPreference::default(),
            health: StreamHealth::Down(now),
            flap_detector: FlapDetector::default(),
        }
    }

    /// Returns the next message other than a heartbeat, or the error that broke the stream. After
    /// an error, the next call opens a new stream and sends `begin()` as its first message.
    ///
    /// `due_since` is when the client started waiting for a response, if one is pending. This
    /// method is cancel safe.
    pub(crate) async fn next(
        &mut self,
        due_since: Option<Instant>,
        begin: impl Fn() -> U,
    ) -> Result<D, CallError> {
        loop {
            match &mut self.phase {
                StreamPhase::Waiting { until } => {
                    sleep_until(*until).await;
                    self.begin(begin());
                }
                StreamPhase::Opening { first, second, check, deadline } => {
                    let opened = opened(first, second, *check, *deadline).await;
                    if let Some(error) = self.on_opening_event(opened, &begin) {
                        return Err(self.disconnect(error));
                    }
                }
                StreamPhase::Open {
                    lease, responses, welcome_deadline, heard_at, probe, ..
                } => {
                    let due_since = due_since.filter(|_| welcome_deadline.is_none());
                    let probe_status =
                        due_since.map(|since| probe.check(lease, since, &self.core.deps));
                    let check_at = match probe_status {
                        None => None,
                        Some(ProbeStatus::Alive) => continue,
                        Some(ProbeStatus::Pending(at)) => Some(at),
                        Some(ProbeStatus::Unresponsive) => {
                            let error = stopped_responding(lease);
                            return Err(self.disconnect(error));
                        }
                    };
                    // A proxy answers the keepalive pings for a frozen node, but sends no heartbeats.
                    let silent_at =
                        *heard_at + HEARTBEAT_INTERVAL + self.core.options.attempt_timeout;
                    let deadline = welcome_deadline.or(check_at).unwrap_or(silent_at);
                    let error = match timeout_at(deadline, responses.message()).await {
                        Ok(Ok(Some(message))) => {
                            *heard_at = Instant::now();
                            if message == D::default() {
                                continue;
                            }
                            return Ok(message);
                        }
                        Ok(Ok(None)) => CallError::local(
                            CallErrorKind::OutcomeUnknown,
                            "the server ended the stream",
                        ),
                        Ok(Err(status)) => CallError::from_status(&status),
                        Err(_) if welcome_deadline.is_some() => self.timeout_error(),
                        // It is time to check the endpoint's liveness.
                        Err(_) if check_at.is_some() => continue,
                        Err(_) => stopped_responding(lease),
                    };
                    return Err(self.disconnect(error));
                }
            }
        }
    }

    fn begin(&mut self, message: U) {
        let first = self.attempt(self.core.pool.pick(&self.preference));
        send_opening_message(&first.sender, message);
        let now = Instant::now();
        self.phase = StreamPhase::Opening {
            first,
            second: None,
            check: Some(OpeningCheck::first(now)),
            deadline: now + self.core.options.attempt_timeout,
        };
    }

    fn attempt(&self, lease: ConnectionLease) -> OpenAttempt<U, D> {
        let (sender, waiting) = mpsc::channel(self.send_capacity.max(1));
        let request = self.core.request(ReceiverStream::new(waiting));
        let opening = (self.open)(lease.channel.clone(), request);
        OpenAttempt {
            lease,
            sender,
            opening,
            started_at: Instant::now(),
            probe: HealthProbe::new(OPENING_PROBE_AFTER),
        }
    }

    /// Handles an event while the stream is opening. Returns an error if no attempt remains.
    fn on_opening_event(
        &mut self,
        opened: OpeningEvent<D>,
        begin: impl Fn() -> U,
    ) -> Option<CallError> {
        let StreamPhase::Opening { first, second, check, .. } = &mut self.phase else {
            return None;
        };
        match opened {
            OpeningEvent::First(Ok(answer)) => self.opened(answer.into_inner()),
            OpeningEvent::Second(Ok(answer)) => {
                if let Some(faster) = second.take() {
                    // The hedged stream gets its opening message only now, so that two endpoints
                    // never act for one client at the same time.
                    send_opening_message(&faster.sender, begin());
                    let slower = std::mem::replace(first, faster);
                    self.core.pool.mark_failed(&slower.lease);
                }
                self.opened(answer.into_inner());
            }
            OpeningEvent::First(Err(status)) => {
                let error = CallError::from_status(&status);
                let Some(left) = second.take() else {
                    return Some(error);
                };
                send_opening_message(&left.sender, begin());
                let failed = std::mem::replace(first, left);
                // The remaining endpoint may be unresponsive too.
                *check = Some(OpeningCheck::first(Instant::now()));
                if error.is_endpoint_failure() {
                    self.core.pool.mark_failed(&failed.lease);
                }
            }
            OpeningEvent::Second(Err(status)) => {
                let blamed = CallError::from_status(&status).is_endpoint_failure();
                if let Some(failed) = second.take().filter(|_| blamed) {
                    self.core.pool.mark_failed(&failed.lease);
                }
                *check = Some(OpeningCheck::first(Instant::now()));
            }
            OpeningEvent::CheckLiveness(due) => match due.evaluate(first.lease.phase()) {
                OpeningLiveness::Responsive => {
                    let deps = &self.core.deps;
                    match first.probe.check(&first.lease, first.started_at, deps) {
                        ProbeStatus::Alive => *check = None,
                        ProbeStatus::Pending(at) => *check = Some(OpeningCheck { at, ..due }),
                        ProbeStatus::Unresponsive => {
                            *check = None;
                            self.hedge();
                        }
                    }
                }
                OpeningLiveness::Accepted => *check = Some(due.again()),
                OpeningLiveness::Unresponsive => {
                    *check = None;
                    self.hedge();
                }
            },
            OpeningEvent::TimedOut => return Some(self.timeout_error()),
        }
        None
    }

    /// Starts a parallel attempt at a second endpoint, if one is known.
    fn hedge(&mut self) {
        let Some(first) = self.lease() else {
            return;
        };
        // This also avoids the endpoint that the stream just left.
        let other = self.core.pool.pick(&self.preference.for_hedge(&first.address));
        if other.address == first.address {
            return;
        }
        let hedged = self.attempt(other);
        if let StreamPhase::Opening { second, .. } = &mut self.phase {
            *second = Some(hedged);
        }
    }

    /// Moves to the open phase after the first attempt succeeds.
    fn opened(&mut self, responses: Streaming<D>) {
        let until = Instant::now();
        match std::mem::replace(&mut self.phase, StreamPhase::Waiting { until }) {
            StreamPhase::Opening { first, deadline, .. } => {
                self.phase = StreamPhase::Open {
                    lease: first.lease,
                    sender: first.sender,
                    responses,
                    welcome_deadline: Some(deadline),
                    heard_at: until,
                    probe: HealthProbe::new(PROBE_AFTER),
                };
            }
            other => self.phase = other,
        }
    }

    fn timeout_error(&self) -> CallError {
        let address = self.address().unwrap_or("the endpoint");
        let time_limit = self.core.options.attempt_timeout;
        let message = format!("{address} did not respond within {time_limit:?}");
        CallError::local(CallErrorKind::OutcomeUnknown, message)
    }

    /// Records that the server accepted the stream. From now on, it only has to send heartbeats.
    pub(crate) fn welcomed(&mut self) {
        if let StreamPhase::Open { lease, welcome_deadline, .. } = &mut self.phase {
            *welcome_deadline = None;
            self.core.pool.mark_healthy(lease);
            self.backoff.reset();
            self.preference = EndpointPreference::default();
            self.health = StreamHealth::Up(Instant::now());
        }
    }

    /// Closes the current stream because of `error` and schedules a reconnect after a backoff
    /// delay.
    pub(crate) fn disconnect(&mut self, error: CallError) -> CallError {
        let now = Instant::now();
        let is_blameless = match self.health {
            StreamHealth::Up(since) => {
                self.health = StreamHealth::Down(now);
                self.flap_detector.record_end(&error, now.duration_since(since))
            }
            StreamHealth::Down(_) => false,
        };
        if let Some(lease) = self.lease() {
            if error.is_endpoint_failure() {
                self.core.pool.mark_failed(lease);
            }
            if !is_blameless {
                let address = lease.address.clone();
                self.preference.record_failure(&error, address);
                // Allow another node at the same site, since it is closer. If it is unresponsive
                // too, the hedge tries another site.
                self.preference.avoid_site_of = None;
            }
        }
        let delay = self.backoff.next(&self.core.deps, error.retry_after);
        self.phase = StreamPhase::Waiting { until: now + delay };
        error
    }

    /// Returns true if the stream has been down for so long that the caller should stop retrying.
    pub(crate) fn retry_window_expired(&self) -> bool {
        match self.health {
            StreamHealth::Up(_) => false,
            StreamHealth::Down(since) => since.elapsed() >= self.core.options.retry_for,
        }
    }

    /// Queues a message for the server. Returns false if no stream is open or its buffer is full.
    pub(crate) fn send(&self, message: U) -> bool {
        match &self.phase {
            StreamPhase::Open { sender, .. } => sender.try_send(message).is_ok(),
            StreamPhase::Opening { .. } | StreamPhase::Waiting { .. } => false,
        }
    }

    /// Returns the address of the endpoint in use, if any.
    pub(crate) fn address(&self) -> Option<&str> {
        self.lease().map(|lease| &*lease.address)
    }

    fn lease(&self) -> Option<&ConnectionLease> {
        match &self.phase {
            StreamPhase::Waiting { .. } => None,
            StreamPhase::Opening { first, .. } => Some(&first.lease),
            StreamPhase::Open { lease, .. } => Some(lease),
        }
    }
}

fn stopped_responding(lease: &ConnectionLease) -> CallError {
    CallError::local(CallErrorKind::OutcomeUnknown, format!("{} stopped responding", lease.address))
}

/// Puts the opening message into a new stream's empty buffer.
fn send_opening_message<U>(sender: &mpsc::Sender<U>, message: U) {
    if sender.try_send(message).is_err() {
        tracing::error!("failed to queue the opening message in an empty buffer");
    }
}

/// Waits for the next event while a stream is opening.
async fn opened<U, D>(
    first: &mut OpenAttempt<U, D>,
    second: &mut Option<OpenAttempt<U, D>>,
    check: Option<OpeningCheck>,
    deadline: Instant,
) -> OpeningEvent<D> {
    let second = async {
        match second {
            Some(second) => (&mut second.opening).await,
            None => pending().await,
        }
    };
    let check_timer = async {
        match check {
            Some(check) => {
                sleep_until(check.at).await;
                check
            }
            None => pending().await,
        }
    };
    tokio::select! {
        biased;
        answer = &mut first.opening => OpeningEvent::First(answer),
        answer = second => OpeningEvent::Second(answer),
        check = check_timer => OpeningEvent::CheckLiveness(check),
        () = sleep_until(deadline) => OpeningEvent::TimedOut,
    }
}

#[cfg(test)]
mod tests {
    use proto_api::v1::ErrorReason;

    use super::*;

    #[test]
    fn only_repeated_leader_changes_count_against_endpoint() {
        let error_for = |reason| CallError::from_reason(reason, 150, "the stream ended");
        let (moved, soon) = (error_for(ErrorReason::NotLeader), STABLE_AFTER / 2);
        let mut flap_detector = FlapDetector::default();
        let clear =
            [STABLE_AFTER, soon, soon, soon].map(|lasted| flap_detector.record_end(&moved, lasted));
        assert_eq!(clear, [true, true, false, true], "the count restarts at the next endpoint");
        let silence = CallError::local(CallErrorKind::OutcomeUnknown, "silence");
        let against = [ErrorReason::NodeDraining, ErrorReason::QuorumLost].map(error_for);
        for error in against.iter().chain([&silence]) {
            assert!(!flap_detector.record_end(error, STABLE_AFTER), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn accepted_but_silent_endpoint_fails_second_check() {
        let first = OpeningCheck::first(Instant::now());
        assert_eq!(first.evaluate(ConnectionPhase::Connecting), OpeningLiveness::Unresponsive);
        assert_eq!(first.evaluate(ConnectionPhase::Accepted), OpeningLiveness::Accepted);
        assert_eq!(
            first.again().evaluate(ConnectionPhase::Accepted),
            OpeningLiveness::Unresponsive
        );
        assert_eq!(
            first.again().evaluate(ConnectionPhase::Responsive),
            OpeningLiveness::Responsive
        );
        assert_eq!(first.again().at, first.at + HEDGE_AFTER);
    }
}
