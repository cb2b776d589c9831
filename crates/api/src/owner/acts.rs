//! Tracks the in-flight actions of one stream.
//!
//! Each action is submitted to the cell before the next one is read, which preserves their order.
//! The caller enforces the limit on in-flight actions through `poll_capacity`. `customer` and
//! `agent_session` turn the results into responses.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use conversation::{Act, ActError, CellHandle};
use domain::cell::command::Command;
use domain::cell::refusal::Refusal;
use domain::cell::reply::Done;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use runtime::trace::{OpenSpan, SpanKind, Trace};
use tokio::time::{Sleep, sleep};

use super::named::Failed;
use crate::limits;

/// An action's tag and its result.
pub(crate) type Answered<A> = (A, Result<Done, Failed>);

/// The in-flight actions of a stream. Each has a tag of type `A` that identifies it to the client.
pub(crate) struct Acts<A> {
    handle: CellHandle,
    /// The trace that newly started actions belong to.
    trace: Option<Trace>,
    under_way: FuturesUnordered<About<A>>,
    /// While this timer runs, messages from a rate-limited client are not read.
    held: Option<Pin<Box<Sleep>>>,
}

/// One in-flight action.
struct About<A> {
    about: Option<A>,
    way: Way,
    /// The action's span, which ends when the result arrives.
    span: Option<OpenSpan>,
}

/// The future that produces an action's result.
enum Way {
    /// A single log entry in this cell.
    Act(Act),
    /// An action with several steps, such as one that first calls another cell.
    Longer(BoxFuture<'static, Result<Done, Failed>>),
}

impl<A: Unpin> Future for About<A> {
    type Output = Option<Answered<A>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = std::task::ready!(match &mut self.way {
            Way::Act(act) => act.poll_unpin(context).map_err(Failed::Here),
            Way::Longer(answer) => answer.poll_unpin(context),
        });
        self.span = None;
        Poll::Ready(self.about.take().map(|about| (about, outcome)))
    }
}

impl<A: Unpin> Acts<A> {
    pub(crate) fn new(handle: CellHandle) -> Self {
        Self {
            handle,
            trace: None,
            under_way: FuturesUnordered::new(),
            held: None,
        }
    }

    /// Starts an action. It has been submitted to its conversation by the time this returns.
    /// Returns the result if it is available immediately.
    pub(crate) fn start(&mut self, about: A, command: Command) -> Option<Answered<A>> {
        let (mut act, span) = self.begin(command);
        // Poll once here because `FuturesUnordered` does not guarantee the order in which it first
        // polls new futures, and a client's messages must stay in order.
        if let Some(outcome) = (&mut act).now_or_never() {
            let outcome = outcome.map_err(Failed::Here);
            self.note(&outcome);
            return Some((about, outcome));
        }
        self.under_way.push(About {
            about: Some(about),
            way: Way::Act(act),
            span,
        });
        None
    }

    /// Tracks an action that involves more than one log entry in this cell. Actions started later
    /// may complete before it.
    pub(crate) fn follow(&mut self, about: A, answer: BoxFuture<'static, Result<Done, Failed>>) {
        self.under_way.push(About {
            about: Some(about),
            way: Way::Longer(answer),
            span: None,
        });
    }

    /// Sets the trace that subsequently started actions belong to.
    pub(crate) fn trace(&mut self, trace: Option<Trace>) {
        self.trace = trace;
    }

    fn begin(&self, command: Command) -> (Act, Option<OpenSpan>) {
        let Some(trace) = self.trace else {
            return (self.handle.begin(command), None);
        };
        let span = self.handle.tracer().after(trace, "handle action", SpanKind::Consumer);
        // Propagate the trace even if this node does not record spans.
        let trace = span.as_ref().map_or(trace, OpenSpan::trace);
        (self.handle.within(trace).begin(command), span)
    }

    /// Polls for the next completed action. Returns `Pending` if none is in flight.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Answered<A>> {
        match self.under_way.poll_next_unpin(context) {
            Poll::Ready(Some(Some(answered))) => {
                self.note(&answered.1);
                Poll::Ready(answered)
            }
            _ => Poll::Pending,
        }
    }

    /// Pauses reading if the client was rate limited. Refusing every message of a flood would cost
    /// other clients more than the flood itself.
    fn note(&mut self, outcome: &Result<Done, Failed>) {
        if let Err(Failed::Here(ActError::Refused(Refusal::TooManyRequests { retry_after_ms }))) =
            outcome
        {
            let wait = Duration::from_millis(*retry_after_ms).min(limits::FLOOD_HELD_MAX);
            self.held.get_or_insert_with(|| Box::pin(sleep(wait)));
        }
    }

    /// Returns `Ready` if the client's next message may be read.
    pub(crate) fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(held) = &mut self.held {
            std::task::ready!(held.poll_unpin(context));
            self.held = None;
        }
        // No waker is needed, because the stream polls again whenever an action completes.
        match self.under_way.len() < limits::STREAM_ACTS_MAX {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.under_way.is_empty()
    }
}
