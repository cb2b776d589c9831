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

use pb::api::v1::ErrorReason;
use tokio::time::{Instant, sleep};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::backoff::Backoff;
use crate::error::{CallError, Kind};
use crate::hedge::{Attempt, Next, look_again_at, next};
use crate::options::Options;
use crate::pool::{Lease, Pool, Wish};
use crate::seams::Seams;
use crate::sign::Sign;
use crate::stored::{StoredMessages, StoredOpenings};

/// State shared by all handles of one client.
#[derive(Clone)]
pub(crate) struct Core {
    pub(crate) pool: Arc<Pool>,
    pub(crate) options: Options,
    pub(crate) seams: Seams,
    /// Opening messages that an isolated site has spooled for customers who have no conversation
    /// yet.
    pub(crate) stored: Arc<StoredOpenings>,
    /// Messages in existing conversations that an isolated site has spooled.
    pub(crate) messages: Arc<StoredMessages>,
    /// The trace context attached to every request, if the caller set one.
    trace: Option<TraceParent>,
    /// The endpoint that each call tries first, if there is a preference.
    first: Option<String>,
}

/// The metadata key under which a `SPOOLED` error names the endpoint that returned it.
pub(crate) const ENDPOINT: &str = "endpoint";

/// The name of the W3C Trace Context header.
const TRACEPARENT: &str = "traceparent";
/// The value of a `traceparent` header.
type TraceParent = MetadataValue<Ascii>;

/// Whether a call changes state, and whether it is idempotent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The call is read-only, so an unanswered attempt has no effect.
    Reads,
    /// The call changes state and carries a request ID. An unanswered attempt may have taken
    /// effect, and the server detects that on a retry.
    Changes,
    /// The call changes state but has no request ID, so the result of a retry reveals nothing about
    /// earlier attempts.
    ChangesWithoutId,
}

/// How long a healthy cluster may take to respond to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// A simple read or write. A slow response suggests a problem with the endpoint.
    Usual,
    /// A long operation across all cells or nodes. A slow response is normal.
    Long,
}

/// The timeouts, retry limit and hedging behavior of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) effect: Effect,
    pub(crate) pace: Pace,
    pub(crate) budget: Duration,
    pub(crate) attempt: Duration,
    /// The maximum number of attempts.
    pub(crate) attempts: u32,
}

impl Shape {
    /// Returns true if the call may be sent to a second endpoint while the first attempt is in
    /// flight. A write without a request ID is never hedged, because it could be applied twice.
    fn is_hedged(&self) -> bool {
        self.pace == Pace::Usual && self.effect != Effect::ChangesWithoutId
    }
}

impl Core {
    pub(crate) fn new(
        addresses: Vec<String>,
        options: Options,
        seams: Seams,
    ) -> Result<Self, CallError> {
        let options = options.bounded();
        Ok(Self {
            pool: Arc::new(Pool::new(addresses, options.clone(), seams.clone())?),
            options,
            seams,
            stored: Arc::default(),
            messages: Arc::default(),
            trace: None,
            first: None,
        })
    }

    /// Returns a copy that shares the connections and attaches `traceparent` to every request.
    pub(crate) fn traced(&self, traceparent: &str) -> Result<Self, CallError> {
        let wrong = |_| CallError::local(Kind::Defect, "the traceparent is not ASCII text");
        Ok(Self {
            trace: Some(traceparent.parse().map_err(wrong)?),
            ..self.clone()
        })
    }

    /// Returns a copy that shares the connections and tries `address` first, unless that endpoint
    /// has failed.
    pub(crate) fn first_at(&self, address: String) -> Self {
        Self {
            first: Some(address),
            ..self.clone()
        }
    }

    /// Wraps a message or message stream in a request, adding the trace header if there is one.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(trace) = &self.trace {
            request.metadata_mut().insert(TRACEPARENT, trace.clone());
        }
        request
    }

    pub(crate) fn request_id(&self) -> String {
        self.seams.uuid()
    }

    /// Returns the default policy for a call with the given effect.
    pub(crate) fn shape(&self, effect: Effect) -> Shape {
        Shape {
            effect,
            pace: Pace::Usual,
            budget: self.options.call_budget,
            attempt: self.options.attempt_timeout,
            attempts: self.options.attempts,
        }
    }

    /// Sends `request` using `invoke`, and retries until it succeeds, fails permanently or exceeds
    /// the policy's limits.
    pub(crate) async fn call<Q, A, F, Fut>(
        &self,
        shape: Shape,
        request: Q,
        mut go: F,
    ) -> Result<A, CallError>
    where
        Q: Clone,
        F: FnMut(Channel, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<A>, Status>>,
    {
        self.pool.hedges.called();
        let mut course = Course::new(self, shape);
        let mut ask = move |lease: Lease, patience: Duration| {
            let mut asked = self.request(request.clone());
            asked.set_timeout(patience);
            let answer = go(lease.channel.clone(), asked);
            Attempt::new(lease, patience, answer)
        };
        loop {
            let (error, address) = match self.round(&mut course, &mut ask).await {
                Ok(answer) => return Ok(answer),
                Err(failed) => failed,
            };
            if !error.is_retryable() {
                return Err(course.end(error));
            }
            let pause = course.after(self, error, address);
            if let Some(told) = course.of_one.take() {
                return Err(course.end(told));
            }
            if course.attempts_left == 0 || Instant::now() + pause >= course.deadline {
                return Err(course.give_up());
            }
            sleep(pause).await;
        }
    }

    /// Makes one attempt, hedged to at most one other endpoint while the first is unresponsive.
    ///
    /// Returns when there is a final response or no attempt remains in flight. The error includes
    /// the address of the endpoint that failed last.
    async fn round<A, F>(
        &self,
        course: &mut Course,
        mut ask: impl FnMut(Lease, Duration) -> Attempt<F>,
    ) -> Result<A, (CallError, String)>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let mut first = ask(self.pool.pick(&course.wish), course.begins());
        let mut second: Option<Attempt<F>> = None;
        let mut look = course.is_hedged().then(|| first.first_look_at());
        loop {
            let answer = match next(&mut first, &mut second, look).await {
                Next::Look => {
                    look = match first.look(&self.seams) {
                        Sign::Given => None,
                        Sign::Awaited(at) => Some(at),
                        Sign::Missing => {
                            let other = self.pool.beside(&first.lease, &course.wish);
                            second = other.map(|lease| ask(lease, course.begins()));
                            second.is_none().then(look_again_at)
                        }
                    };
                    continue;
                }
                Next::First(answer) => {
                    if let Some(second) = &mut second {
                        std::mem::swap(&mut first, second);
                    }
                    answer
                }
                Next::Second(answer) => {
                    let error = answer.as_ref().err();
                    let is_over = error.is_none_or(|error| course.ends_with(error));
                    if is_over && first.is_silent() {
                        self.pool.failed(&first.lease);
                    }
                    answer
                }
            };
            // Either the hedged attempt or the only attempt has completed. If there were two,
            // `first` is still in flight.
            let beside = second.take();
            let lease = beside.as_ref().map_or(&first.lease, |told| &told.lease);
            let error = match answer {
                Ok(answer) => {
                    self.pool.worked(lease);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            self.judge(lease, &error);
            let address = lease.address.clone();
            if beside.is_none() || course.ends_with(&error) {
                return Err((error, address));
            }
            let pause = course.after_one_of_two(self, error, address);
            look = pause.map(|pause| Instant::now() + pause);
        }
    }

    /// Updates an endpoint's health after a failed attempt. The endpoint is ejected temporarily if
    /// the error is its fault.
    fn judge(&self, lease: &Lease, error: &CallError) {
        // Log only the reason: the message may contain user-written text, such as why a queue is
        // paused.
        let (address, reason) = (&lease.address, error.reason_name());
        tracing::debug!(address, reason, "attempt failed");
        match error.blames_endpoint() {
            true => self.pool.failed(lease),
            false => self.pool.worked(lease),
        }
    }
}

/// The retry state of one call.
struct Course {
    shape: Shape,
    deadline: Instant,
    attempts_left: u32,
    wish: Wish,
    backoff: Backoff,
    /// Whether an earlier attempt may have taken effect.
    unknown: bool,
    /// The `SPOOLED` error, if an isolated site spooled the request.
    stored: Option<CallError>,
    /// A non-retryable error that applies only to one attempt, received while another attempt was
    /// in flight.
    of_one: Option<CallError>,
    last: Option<CallError>,
}

impl Course {
    fn new(core: &Core, shape: Shape) -> Self {
        Self {
            shape,
            deadline: Instant::now() + shape.budget,
            attempts_left: shape.attempts,
            wish: Wish {
                leader: core.first.clone(),
                ..Wish::default()
            },
            backoff: Backoff::new(&core.options),
            unknown: false,
            stored: None,
            of_one: None,
            last: None,
        }
    }

    /// Counts a new attempt and returns its timeout.
    fn begins(&mut self) -> Duration {
        self.attempts_left = self.attempts_left.saturating_sub(1);
        let left = self.deadline.saturating_duration_since(Instant::now());
        left.min(self.shape.attempt)
    }

    /// Returns true if the call may still be hedged to a second endpoint.
    fn is_hedged(&self) -> bool {
        self.attempts_left > 0 && self.shape.is_hedged()
    }

    /// Returns true if `error` ends the call regardless of what other attempts have done or may
    /// still do.
    ///
    /// A refusal by the cluster applies to the request ID, so a copy that is still in flight is
    /// refused too. Other errors apply only to one attempt: node-local errors, internal errors, and
    /// any error for a write without a request ID. The same is true of a paused or closed queue,
    /// which may reopen and accept a later copy.
    fn ends_with(&self, error: &CallError) -> bool {
        let is_of_attempt = error.is_of_one_node() || error.is_of_shut_queue();
        let is_of_request = error.kind == Kind::Refused && !is_of_attempt;
        is_of_request && self.shape.effect != Effect::ChangesWithoutId
    }

    /// Records a failed attempt and returns the delay before the next one.
    fn after(&mut self, core: &Core, mut error: CallError, address: String) -> Duration {
        self.unknown |= error.kind == Kind::OutcomeUnknown;
        if error.reason == ErrorReason::StoredHere {
            let endpoint = address.clone();
            error.metadata.insert(ENDPOINT.to_owned(), endpoint);
        }
        self.wish.note(&error, address);
        if error.reason == ErrorReason::StoredHere {
            // Another site may accept the message immediately. If none is reachable, do not make
            // the caller wait for the whole budget.
            self.deadline = self.deadline.min(Instant::now() + self.shape.attempt);
            // Ignore the retry hint, which applies only to the same site.
            self.stored = Some(error);
            return self.backoff.next(&core.seams, None);
        }
        let pause = self.backoff.next(&core.seams, error.retry_after);
        self.last = Some(error);
        pause
    }

    /// Records a failed attempt while another one is in flight. Returns the delay before hedging
    /// again, or `None` if the call must not be hedged again.
    fn after_one_of_two(
        &mut self,
        core: &Core,
        error: CallError,
        address: String,
    ) -> Option<Duration> {
        if error.is_retryable() {
            let pause = self.after(core, error, address);
            return self.is_hedged().then_some(pause);
        }
        self.of_one = Some(error);
        None
    }

    /// Converts a non-retryable error into the call's result, taking earlier attempts into account.
    fn end(mut self, error: CallError) -> CallError {
        let begins_later = error.is_of_ended_conversation() || error.is_of_shut_queue();
        if let Some(stored) = self.stored.take_if(|_| begins_later) {
            // The site that spooled the message will open a new conversation with it.
            return stored;
        }
        if self.ends_with(&error) {
            return error;
        }
        self.last = Some(error);
        self.give_up()
    }

    fn give_up(self) -> CallError {
        if let Some(stored) = self.stored {
            return stored;
        }
        let last = self
            .last
            .unwrap_or_else(|| CallError::local(Kind::TimedOut, "the call timed out"));
        match (self.unknown, self.shape.effect) {
            (true, Effect::Changes | Effect::ChangesWithoutId) => CallError {
                reason: ErrorReason::OutcomeUnknown,
                kind: Kind::OutcomeUnknown,
                message: format!(
                    "no definite response was received; the request may have taken effect: {}",
                    last.message
                ),
                ..last
            },
            (true, Effect::Reads) if last.kind == Kind::OutcomeUnknown => CallError {
                kind: Kind::TimedOut,
                ..last
            },
            _ => last,
        }
    }
}
