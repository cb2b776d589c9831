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
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::backoff::Backoff;
use crate::call::Core;
use crate::error::{CallError, Kind};
use crate::line::Contact;
use crate::pool::{Lease, Wish};
use crate::sign::{Sign, Signs};

/// How long an endpoint has to accept the connection before a second one is tried in parallel. This
/// is the delay between attempts that RFC 8305 recommends. An endpoint that accepts gets the same
/// time again to send data.
const HEDGE_AFTER: Duration = Duration::from_millis(250);
/// How long an endpoint may be silent on an established connection, while a stream is opening,
/// before it is probed. If the probe gets no response, a second endpoint is tried in parallel.
const OPENING_QUIET_AFTER: Duration = Duration::from_millis(500);

/// How long the endpoint of an open stream may be silent, while a response is pending, before it is
/// probed. If the probe gets no response, the client fails over after 1.75 s in total.
///
/// Most nodes respond or report an interruption before the probe, because a node detects the loss
/// of the leader's machine within 1.2 s. Keepalive takes up to 3.5 s.
const QUIET_AFTER: Duration = Duration::from_millis(1_300);

/// A stream that lasts less than this counts as short-lived. A leader change takes less time, even
/// between the most distant sites.
const SETTLED_AFTER: Duration = Duration::from_secs(5);
/// Number of consecutive short-lived streams to tolerate, as when two leader changes occur back to
/// back. More suggests a bad link between the endpoint and the leader.
const HASTY_MAX: u32 = 1;

/// A future that resolves when a stream has opened.
pub(crate) type Opening<D> = BoxFuture<'static, Result<Response<Streaming<D>>, Status>>;
/// A function that opens a stream on a connection. The receiver supplies the outgoing messages.
pub(crate) type Open<U, D> = fn(Channel, Request<ReceiverStream<U>>) -> Opening<D>;

/// A logical stream that is reopened whenever the underlying gRPC stream breaks.
pub(crate) struct Link<U, D> {
    core: Arc<Core>,
    open: Open<U, D>,
    /// Capacity of the buffer for outgoing messages.
    queue: usize,
    phase: Phase<U, D>,
    backoff: Backoff,
    wish: Wish,
    health: Health,
    ends: Ends,
}

/// Whether the stream is up, and since when.
#[derive(Clone, Copy)]
enum Health {
    /// The stream has been up since this time.
    Works(Instant),
    /// The stream has been down since this time.
    Down(Instant),
}

/// Detects an endpoint whose streams keep ending soon after they open.
#[derive(Default)]
struct Ends {
    /// Number of consecutive short-lived streams.
    hasty: u32,
}

impl Ends {
    /// Records that a stream ended after `uptime`, and returns true if the endpoint is not to
    /// blame. In that case the next stream uses normal endpoint selection: the same endpoint, or a
    /// preferred one that has recovered.
    fn clear(&mut self, error: &CallError, worked_for: Duration) -> bool {
        self.hasty = match worked_for < SETTLED_AFTER {
            true => self.hasty + 1,
            false => 0,
        };
        let is_clear = error.is_behind_endpoint() && self.hasty <= HASTY_MAX;
        if !is_clear {
            self.hasty = 0;
        }
        is_clear
    }
}

#[allow(
    clippy::large_enum_variant,
    reason = "there is one per stream, and it is usually in the largest variant"
)]
enum Phase<U, D> {
    Waiting {
        until: Instant,
    },
    Opening {
        first: Attempt<U, D>,
        /// The hedged attempt, started because the first endpoint is unresponsive.
        second: Option<Attempt<U, D>>,
        /// The next liveness check of the first endpoint, or `None` if no more checks are needed.
        look: Option<Look>,
        by: Instant,
    },
    Open {
        lease: Lease,
        up: mpsc::Sender<U>,
        down: Streaming<D>,
        /// The deadline for the server's welcome message, or `None` once it has arrived.
        welcome_by: Option<Instant>,
        signs: Signs,
    },
}

/// A scheduled liveness check of an endpoint while a stream is opening.
#[derive(Clone, Copy)]
struct Look {
    at: Instant,
    is_last: bool,
}

/// The result of a liveness check while a stream is opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seen {
    /// The endpoint has sent data. Keep waiting as long as it responds to probes.
    Speaks,
    /// The endpoint only accepted the connection. Check it once more.
    Taken,
    /// The endpoint is unresponsive. Try another one in parallel.
    Silent,
}

impl Look {
    fn first(now: Instant) -> Self {
        Self {
            at: now + HEDGE_AFTER,
            is_last: false,
        }
    }

    fn again(self) -> Self {
        Self {
            at: self.at + HEDGE_AFTER,
            is_last: true,
        }
    }

    fn sees(self, contact: Contact) -> Seen {
        match contact {
            Contact::Speaks => Seen::Speaks,
            Contact::Taken if !self.is_last => Seen::Taken,
            Contact::Taken | Contact::Nothing => Seen::Silent,
        }
    }
}

/// An attempt to open a stream at one endpoint.
struct Attempt<U, D> {
    lease: Lease,
    up: mpsc::Sender<U>,
    opening: Opening<D>,
    begun: Instant,
    signs: Signs,
}

/// An event that occurs while a stream is opening.
enum Opened<D> {
    /// The first attempt completed.
    First(Result<Response<Streaming<D>>, Status>),
    /// The hedged attempt completed.
    Second(Result<Response<Streaming<D>>, Status>),
    /// It is time to check the liveness of the first endpoint.
    Look(Look),
    /// Neither attempt completed in time.
    Late,
}

impl<U, D> Link<U, D>
where
    U: Send + 'static,
    D: Send + 'static,
{
    pub(crate) fn new(core: Arc<Core>, queue: usize, open: Open<U, D>) -> Self {
        let backoff = Backoff::new(&core.options);
        let now = Instant::now();
        Self {
            core,
            open,
            queue,
            phase: Phase::Waiting { until: now },
            backoff,
            wish: Wish::default(),
            health: Health::Down(now),
            ends: Ends::default(),
        }
    }

    /// Returns the next message, or the error that broke the stream. After an error, the next call
    /// opens a new stream and sends `begin()` as its first message.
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
                Phase::Waiting { until } => {
                    sleep_until(*until).await;
                    self.begin(begin());
                }
                Phase::Opening {
                    first,
                    second,
                    look,
                    by,
                } => {
                    let opened = opened(first, second, *look, *by).await;
                    if let Some(error) = self.on_opened(opened, &begin) {
                        return Err(self.broke(error));
                    }
                }
                Phase::Open {
                    lease,
                    down,
                    welcome_by,
                    signs,
                    ..
                } => {
                    let due_since = due_since.filter(|_| welcome_by.is_none());
                    let sign = due_since.map(|since| signs.look(lease, since, &self.core.seams));
                    let look_at = match sign {
                        None => None,
                        Some(Sign::Given) => continue,
                        Some(Sign::Awaited(at)) => Some(at),
                        Some(Sign::Missing) => {
                            let message = format!("{} stopped responding", lease.address);
                            let error = CallError::local(Kind::OutcomeUnknown, message);
                            return Err(self.broke(error));
                        }
                    };
                    let heard = match welcome_by.or(look_at) {
                        Some(by) => timeout_at(by, down.message()).await,
                        None => Ok(down.message().await),
                    };
                    let error = match heard {
                        Ok(Ok(Some(message))) => return Ok(message),
                        Ok(Ok(None)) => {
                            CallError::local(Kind::OutcomeUnknown, "the server ended the stream")
                        }
                        Ok(Err(status)) => CallError::from_status(&status),
                        Err(_) if welcome_by.is_some() => self.silent(),
                        // It is time to check the endpoint's liveness.
                        Err(_) => continue,
                    };
                    return Err(self.broke(error));
                }
            }
        }
    }

    fn begin(&mut self, message: U) {
        let first = self.attempt(self.core.pool.pick(&self.wish));
        say_first(&first.up, message);
        let now = Instant::now();
        self.phase = Phase::Opening {
            first,
            second: None,
            look: Some(Look::first(now)),
            by: now + self.core.options.attempt_timeout,
        };
    }

    fn attempt(&self, lease: Lease) -> Attempt<U, D> {
        let (up, waiting) = mpsc::channel(self.queue.max(1));
        let asked = self.core.request(ReceiverStream::new(waiting));
        let opening = (self.open)(lease.channel.clone(), asked);
        Attempt {
            lease,
            up,
            opening,
            begun: Instant::now(),
            signs: Signs::after(OPENING_QUIET_AFTER),
        }
    }

    /// Handles an event while the stream is opening. Returns an error if no attempt remains.
    fn on_opened(&mut self, opened: Opened<D>, begin: impl Fn() -> U) -> Option<CallError> {
        let Phase::Opening {
            first,
            second,
            look,
            ..
        } = &mut self.phase
        else {
            return None;
        };
        match opened {
            Opened::First(Ok(answer)) => self.opened(answer.into_inner()),
            Opened::Second(Ok(answer)) => {
                if let Some(faster) = second.take() {
                    // The hedged stream gets its opening message only now, so that two endpoints
                    // never act for one client at the same time.
                    say_first(&faster.up, begin());
                    let slower = std::mem::replace(first, faster);
                    self.core.pool.failed(&slower.lease);
                }
                self.opened(answer.into_inner());
            }
            Opened::First(Err(status)) => {
                let error = CallError::from_status(&status);
                let Some(left) = second.take() else {
                    return Some(error);
                };
                say_first(&left.up, begin());
                let failed = std::mem::replace(first, left);
                // The remaining endpoint may be unresponsive too.
                *look = Some(Look::first(Instant::now()));
                if error.blames_endpoint() {
                    self.core.pool.failed(&failed.lease);
                }
            }
            Opened::Second(Err(status)) => {
                let blamed = CallError::from_status(&status).blames_endpoint();
                if let Some(failed) = second.take().filter(|_| blamed) {
                    self.core.pool.failed(&failed.lease);
                }
                *look = Some(Look::first(Instant::now()));
            }
            Opened::Look(due) => match due.sees(first.lease.contact()) {
                Seen::Speaks => {
                    let seams = &self.core.seams;
                    match first.signs.look(&first.lease, first.begun, seams) {
                        Sign::Given => *look = None,
                        Sign::Awaited(at) => *look = Some(Look { at, ..due }),
                        Sign::Missing => {
                            *look = None;
                            self.hedge();
                        }
                    }
                }
                Seen::Taken => *look = Some(due.again()),
                Seen::Silent => {
                    *look = None;
                    self.hedge();
                }
            },
            Opened::Late => return Some(self.silent()),
        }
        None
    }

    /// Starts a parallel attempt at a second endpoint, if one is known.
    fn hedge(&mut self) {
        let Some(first) = self.lease() else {
            return;
        };
        // This also avoids the endpoint that the stream just left.
        let other = self.core.pool.pick(&self.wish.beside(&first.address));
        if other.address == first.address {
            return;
        }
        let beside = self.attempt(other);
        if let Phase::Opening { second, .. } = &mut self.phase {
            *second = Some(beside);
        }
    }

    /// Moves to the open phase after the first attempt succeeds.
    fn opened(&mut self, down: Streaming<D>) {
        let until = Instant::now();
        match std::mem::replace(&mut self.phase, Phase::Waiting { until }) {
            Phase::Opening { first, by, .. } => {
                self.phase = Phase::Open {
                    lease: first.lease,
                    up: first.up,
                    down,
                    welcome_by: Some(by),
                    signs: Signs::after(QUIET_AFTER),
                };
            }
            other => self.phase = other,
        }
    }

    fn silent(&self) -> CallError {
        let address = self.address().unwrap_or("the endpoint");
        let patience = self.core.options.attempt_timeout;
        let message = format!("{address} did not respond within {patience:?}");
        CallError::local(Kind::OutcomeUnknown, message)
    }

    /// Records that the server accepted the stream. From now on, an idle stream does not time out.
    pub(crate) fn welcomed(&mut self) {
        if let Phase::Open {
            lease, welcome_by, ..
        } = &mut self.phase
        {
            *welcome_by = None;
            self.core.pool.worked(lease);
            self.backoff.reset();
            self.wish = Wish::default();
            self.health = Health::Works(Instant::now());
        }
    }

    /// Closes the current stream because of `error` and schedules a reconnect after a backoff
    /// delay.
    pub(crate) fn broke(&mut self, error: CallError) -> CallError {
        let now = Instant::now();
        let is_clear = match self.health {
            Health::Works(since) => {
                self.health = Health::Down(now);
                self.ends.clear(&error, now.duration_since(since))
            }
            Health::Down(_) => false,
        };
        if let Some(lease) = self.lease() {
            if error.blames_endpoint() {
                self.core.pool.failed(lease);
            }
            if !is_clear {
                let address = lease.address.clone();
                self.wish.note(&error, address);
                // Allow another node at the same site, since it is closer. If it is unresponsive
                // too, the hedge tries another site.
                self.wish.apart_from = None;
            }
        }
        let pause = self.backoff.next(&self.core.seams, error.retry_after);
        self.phase = Phase::Waiting { until: now + pause };
        error
    }

    /// Returns true if the stream has been down for so long that the caller should stop retrying.
    pub(crate) fn is_hopeless(&self) -> bool {
        match self.health {
            Health::Works(_) => false,
            Health::Down(since) => since.elapsed() >= self.core.options.retry_for,
        }
    }

    /// Queues a message for the server. Returns false if no stream is open or its buffer is full.
    pub(crate) fn send(&self, message: U) -> bool {
        match &self.phase {
            Phase::Open { up, .. } => up.try_send(message).is_ok(),
            Phase::Opening { .. } | Phase::Waiting { .. } => false,
        }
    }

    /// Returns the address of the endpoint in use, if any.
    pub(crate) fn address(&self) -> Option<&str> {
        self.lease().map(|lease| &*lease.address)
    }

    fn lease(&self) -> Option<&Lease> {
        match &self.phase {
            Phase::Waiting { .. } => None,
            Phase::Opening { first, .. } => Some(&first.lease),
            Phase::Open { lease, .. } => Some(lease),
        }
    }
}

/// Puts the opening message into a new stream's empty buffer.
fn say_first<U>(up: &mpsc::Sender<U>, message: U) {
    if up.try_send(message).is_err() {
        tracing::error!("failed to queue the opening message in an empty buffer");
    }
}

/// Waits for the next event while a stream is opening.
async fn opened<U, D>(
    first: &mut Attempt<U, D>,
    second: &mut Option<Attempt<U, D>>,
    look: Option<Look>,
    by: Instant,
) -> Opened<D> {
    let second = async {
        match second {
            Some(second) => (&mut second.opening).await,
            None => pending().await,
        }
    };
    let looking = async {
        match look {
            Some(look) => {
                sleep_until(look.at).await;
                look
            }
            None => pending().await,
        }
    };
    tokio::select! {
        biased;
        answer = &mut first.opening => Opened::First(answer),
        answer = second => Opened::Second(answer),
        look = looking => Opened::Look(look),
        () = sleep_until(by) => Opened::Late,
    }
}

#[cfg(test)]
mod tests {
    use pb::api::v1::ErrorReason;

    use super::*;

    #[test]
    fn only_repeated_leader_changes_count_against_endpoint() {
        let told = |reason| CallError::from_reason(reason, 150, "the stream ended");
        let (moved, soon) = (told(ErrorReason::NotLeader), SETTLED_AFTER / 2);
        let mut ends = Ends::default();
        let clear = [SETTLED_AFTER, soon, soon, soon].map(|lasted| ends.clear(&moved, lasted));
        assert_eq!(
            clear,
            [true, true, false, true],
            "the count restarts at the next endpoint"
        );
        let silence = CallError::local(Kind::OutcomeUnknown, "silence");
        let against = [ErrorReason::NodeDraining, ErrorReason::QuorumLost].map(told);
        for error in against.iter().chain([&silence]) {
            assert!(!ends.clear(error, SETTLED_AFTER), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn accepted_but_silent_endpoint_fails_second_check() {
        let first = Look::first(Instant::now());
        assert_eq!(first.sees(Contact::Nothing), Seen::Silent);
        assert_eq!(first.sees(Contact::Taken), Seen::Taken);
        assert_eq!(first.again().sees(Contact::Taken), Seen::Silent);
        assert_eq!(first.again().sees(Contact::Speaks), Seen::Speaks);
        assert_eq!(first.again().at, first.at + HEDGE_AFTER);
    }
}
