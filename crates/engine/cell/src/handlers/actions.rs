//! Tracks the in-flight actions of one stream.
//!
//! Each action is submitted to the cell before the next one is read, which preserves their order.
//! The caller enforces the limit on in-flight actions through `poll_capacity`. `customers::stream` and
//! `agent_session` turn the results into responses.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use acd::command::Command;
use acd::command::refusal::Refusal;
use acd::command::reply::CommandResult;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use platform::trace::{ActiveSpan, SpanKind, TraceContext};
use ports::requests::limits;
use tokio::time::{Sleep, sleep};

use super::staff::direct_transfer::ActionFailure;
use crate::actors::{CellActionError, CellActionFuture, CellHandle};

/// A finished action: the tag that identifies it to the client, and its result.
pub(crate) type CompletedAction<A> = (A, ActionResult);

/// The result of an action.
pub(crate) type ActionResult = Result<CommandResult, ActionFailure>;

/// The in-flight actions of a stream. Each has a tag of type `A` that identifies it to the client.
pub(crate) struct InFlightActions<A> {
    handle: CellHandle,
    /// The trace that newly started actions belong to.
    set_trace: Option<TraceContext>,
    in_flight: FuturesUnordered<InFlightAction<A>>,
    /// While this timer runs, messages from a rate-limited client are not read.
    read_pause: Option<Pin<Box<Sleep>>>,
    /// An action that starts when all others have completed.
    deferred: Option<Box<(A, Command)>>,
    /// True if only one action may be in flight while the cell is overloaded.
    is_throttled_by_overload: bool,
}

/// One in-flight action.
struct InFlightAction<A> {
    tag: Option<A>,
    future: ActionFuture,
    /// The action's span, which ends when the result arrives.
    span: Option<ActiveSpan>,
}

/// The future that produces an action's result.
enum ActionFuture {
    /// An action that needs only one Raft log entry in this cell.
    Single(CellActionFuture),
    /// An action with several steps, such as one that first calls another cell.
    MultiStep(BoxFuture<'static, Result<CommandResult, ActionFailure>>),
}

impl<A: Unpin> Future for InFlightAction<A> {
    type Output = Option<CompletedAction<A>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = std::task::ready!(match &mut self.future {
            ActionFuture::Single(action) =>
                action.poll_unpin(context).map_err(ActionFailure::Local),
            ActionFuture::MultiStep(answer) => answer.poll_unpin(context),
        });
        self.span = None;
        Poll::Ready(self.tag.take().map(|tag| (tag, outcome)))
    }
}

impl<A: Unpin> InFlightActions<A> {
    pub(crate) fn new(handle: CellHandle) -> Self {
        Self {
            handle,
            set_trace: None,
            in_flight: FuturesUnordered::new(),
            read_pause: None,
            deferred: None,
            is_throttled_by_overload: false,
        }
    }

    /// Allows only one action in flight while the cell is overloaded, so that further messages wait
    /// at the client. Agent streams must not use this, because it would delay their heartbeats.
    pub(crate) fn throttled_by_overload(self) -> Self {
        Self { is_throttled_by_overload: true, ..self }
    }

    /// Starts an action when those in flight have completed. No request is read until then.
    pub(crate) fn start_when_idle(&mut self, tag: A, command: Command) {
        self.deferred = Some(Box::new((tag, command)));
    }

    /// Starts an action. By the time this returns, the command has been handed to the task that
    /// orders its conversation's commands. Returns the result if it is available immediately.
    pub(crate) fn start(&mut self, tag: A, command: Command) -> Option<CompletedAction<A>> {
        let (mut action, span) = self.begin(command);
        // Poll once here because `FuturesUnordered` does not guarantee the order in which it first
        // polls new futures, and a client's messages must stay in order.
        if let Some(outcome) = (&mut action).now_or_never() {
            let outcome = outcome.map_err(ActionFailure::Local);
            self.apply_rate_limit(&outcome);
            return Some((tag, outcome));
        }
        self.in_flight.push(InFlightAction {
            tag: Some(tag),
            future: ActionFuture::Single(action),
            span,
        });
        None
    }

    /// Tracks an action that involves more than one log entry in this cell. Actions started later
    /// may complete before it.
    pub(crate) fn track(
        &mut self,
        tag: A,
        answer: BoxFuture<'static, Result<CommandResult, ActionFailure>>,
    ) {
        self.in_flight.push(InFlightAction {
            tag: Some(tag),
            future: ActionFuture::MultiStep(answer),
            span: None,
        });
    }

    /// Returns the cell that executes the actions.
    pub(crate) fn cell(&self) -> &CellHandle {
        &self.handle
    }

    /// Sets the trace that subsequently started actions belong to.
    pub(crate) fn set_trace(&mut self, trace: Option<TraceContext>) {
        self.set_trace = trace;
    }

    fn begin(&self, command: Command) -> (CellActionFuture, Option<ActiveSpan>) {
        let Some(trace) = self.set_trace else {
            return (self.handle.submit(command), None);
        };
        let span =
            self.handle.tracer().start_child_span(trace, "handle action", SpanKind::Consumer);
        // Propagate the trace even if this node does not record spans.
        let trace = span.as_ref().map_or(trace, ActiveSpan::trace);
        (self.handle.with_trace(trace).submit(command), span)
    }

    /// Polls for the next completed action. Returns `Pending` if none is in flight.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<CompletedAction<A>> {
        if let Some(deferred) = self.deferred.take_if(|_| self.in_flight.is_empty())
            && let Some(completed) = self.start(deferred.0, deferred.1)
        {
            return Poll::Ready(completed);
        }
        match self.in_flight.poll_next_unpin(context) {
            Poll::Ready(Some(Some(completed))) => {
                self.apply_rate_limit(&completed.1);
                Poll::Ready(completed)
            }
            _ => Poll::Pending,
        }
    }

    /// Pauses reading from the client if its action was refused by a rate limit. Reading and
    /// refusing every message of a flood would use server time that other clients need.
    fn apply_rate_limit(&mut self, outcome: &Result<CommandResult, ActionFailure>) {
        if let Err(ActionFailure::Local(CellActionError::Refused(Refusal::TooManyRequests {
            retry_after_ms,
        }))) = outcome
        {
            let wait = Duration::from_millis(*retry_after_ms).min(limits::RATE_LIMIT_PAUSE_MAX);
            self.read_pause.get_or_insert_with(|| Box::pin(sleep(wait)));
        }
    }

    /// Returns `Ready` if the client's next message may be read.
    pub(crate) fn poll_capacity(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(read_pause) = &mut self.read_pause {
            std::task::ready!(read_pause.poll_unpin(context));
            self.read_pause = None;
        }
        // No waker is needed, because the stream polls again whenever an action completes.
        let is_full = match self.in_flight.len() {
            0 => false,
            limits::STREAM_ACTIONS_MAX.. => true,
            _ => self.is_throttled_by_overload && self.handle.is_overloaded(),
        };
        if is_full || self.deferred.is_some() { Poll::Pending } else { Poll::Ready(()) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight.is_empty() && self.deferred.is_none()
    }
}
