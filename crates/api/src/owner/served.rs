//! Drives a client stream on the leader. Shared by customer streams and agent streams.
//!
//! The stream does work only when polled, so a client that stops reading cannot send either
//! (backpressure). When the stream ends, it first delivers all definite results and then the
//! reason.
//!
//! `customer` and `agent_session` produce the messages, and the `forward` crate carries them
//! between nodes.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt};
use pb::api::v1::Refusal;
use pb::raft::v1::forward_up;
use ports::{StreamDown, StreamUp, Ups};
use tokio::time::{Sleep, sleep};

use super::acts::{Acts, Answered};
use super::named::Failed;
use crate::errors::outcome_unknown;
use crate::limits;

/// Maximum number of poll iterations without output, as in a flood of indicators, before the stream
/// yields. The executor's own budget per task is 128.
const TURNS_MAX: usize = 64;

/// The queue of outgoing messages. It is drained before more are added.
pub(super) type Out = VecDeque<StreamDown>;

/// The leader behavior that differs between customer streams and agent streams.
pub(super) trait Side: Send + Unpin + 'static {
    /// The value that identifies an action to the client.
    type About: Send + Unpin + 'static;
    /// The type of event that the stream receives from the cell.
    type Event;

    /// Emits the next part of the backlog from before the stream opened. Returns false when none is
    /// left.
    fn backlog(&mut self, out: &mut Out) -> bool;
    /// Polls for the next event. Returns `None` when the leader has ended the stream.
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Option<Self::Event>>;
    /// Converts an event into outgoing messages.
    ///
    /// # Errors
    ///
    /// Returns the refusal with which the stream must end.
    fn event(&mut self, event: Self::Event, out: &mut Out) -> Result<(), Refusal>;
    /// Handles a request from the client.
    fn asked(&mut self, message: forward_up::Request, acts: &mut Acts<Self::About>, out: &mut Out);
    /// Emits the response to a completed action.
    fn answered(&mut self, answered: Answered<Self::About>, out: &mut Out);
    /// Records whether the server is at fault for the client's disconnection.
    fn blame(&mut self, our_fault: bool);
    /// Returns the reason why the leader ended the stream.
    fn why(&self) -> Refusal;
    /// Returns the final message for a stream on which every request got a response.
    fn quiet() -> StreamDown;
}

pub(super) type Timer = Pin<Box<Sleep>>;

pub(super) fn timer(wait: Duration) -> Timer {
    Box::pin(sleep(wait))
}

/// The lifecycle phase of a stream.
enum Phase {
    /// The stream is open and reading client requests.
    On(Ups),
    /// The client has stopped sending. In-flight actions get responses until the timer fires.
    Stopping(Timer),
    /// The leader has ended the stream. Definite results are delivered until the timer fires.
    Ending(Refusal, Timer),
    /// The final message has been queued.
    Over,
}

/// An event that the driver reacts to.
enum Wake<S: Side> {
    Event(Option<S::Event>),
    Answered(Answered<S::About>),
    Up(Option<StreamUp>),
    Over(StreamDown),
}

/// A response stream that does its work as it is polled.
pub(super) struct Served<S: Side> {
    side: S,
    acts: Acts<S::About>,
    out: Out,
    phase: Phase,
}

impl<S: Side> Served<S> {
    /// Creates a stream that starts by sending the messages in `first`.
    pub(super) fn new(
        side: S,
        acts: Acts<S::About>,
        first: impl IntoIterator<Item = StreamDown>,
        ups: Ups,
    ) -> Self {
        Self {
            side,
            acts,
            out: first.into_iter().collect(),
            phase: Phase::On(ups),
        }
    }

    fn poll_wake(&mut self, context: &mut Context<'_>) -> Poll<Wake<S>> {
        if let Phase::Ending(why, by) = &mut self.phase {
            while let Poll::Ready(answered) = self.acts.poll_next(context) {
                if is_certain(&answered) {
                    return Poll::Ready(Wake::Answered(answered));
                }
            }
            if self.acts.is_empty() || by.poll_unpin(context).is_ready() {
                return Poll::Ready(Wake::Over(failed(why.clone())));
            }
            return Poll::Pending;
        }
        if matches!(self.phase, Phase::Stopping(_)) && self.acts.is_empty() {
            return Poll::Ready(Wake::Over(S::quiet()));
        }
        if let Poll::Ready(event) = self.side.poll_event(context) {
            return Poll::Ready(Wake::Event(event));
        }
        if let Poll::Ready(answered) = self.acts.poll_next(context) {
            return Poll::Ready(Wake::Answered(answered));
        }
        match &mut self.phase {
            Phase::Stopping(by) => by
                .poll_unpin(context)
                .map(|()| Wake::Over(failed(outcome_unknown()))),
            _ => self.poll_up(context).map(Wake::Up),
        }
    }

    /// Polls for the client's next message, if there is capacity for another action.
    fn poll_up(&mut self, context: &mut Context<'_>) -> Poll<Option<StreamUp>> {
        let Phase::On(ups) = &mut self.phase else {
            return Poll::Pending;
        };
        std::task::ready!(self.acts.poll_room(context));
        ups.poll_next_unpin(context)
    }

    fn on(&mut self, wake: Wake<S>) {
        match wake {
            Wake::Event(Some(event)) => {
                // Deliver the results of earlier actions before the stream ends.
                if let Err(refusal) = self.side.event(event, &mut self.out) {
                    self.phase = Phase::Ending(refusal, timer(limits::LAST_ANSWERS_WAIT));
                }
            }
            Wake::Event(None) => {
                self.side.blame(true);
                self.phase = Phase::Ending(self.side.why(), timer(limits::LAST_ANSWERS_WAIT));
            }
            Wake::Answered(answered) => self.side.answered(answered, &mut self.out),
            Wake::Up(Some(StreamUp::Message(message))) => {
                self.side.asked(*message, &mut self.acts, &mut self.out);
            }
            Wake::Up(Some(StreamUp::Traced(traced))) => {
                self.acts.trace(Some(traced.trace));
                let message = traced.message;
                self.side.asked(message, &mut self.acts, &mut self.out);
                self.acts.trace(None);
            }
            Wake::Up(Some(StreamUp::Stop { our_fault })) => self.stop(our_fault),
            Wake::Up(None) => self.stop(false),
            Wake::Over(last) => self.over(last),
        }
    }

    fn stop(&mut self, our_fault: bool) {
        self.side.blame(our_fault);
        self.phase = Phase::Stopping(timer(limits::UNARY_DEADLINE));
    }

    fn over(&mut self, last: StreamDown) {
        if matches!(last, StreamDown::Failed(_)) {
            self.side.blame(true);
        }
        self.out.push_back(last);
        self.phase = Phase::Over;
    }
}

impl<S: Side> Stream for Served<S> {
    type Item = StreamDown;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamDown>> {
        let this = self.get_mut();
        for _ in 0..TURNS_MAX {
            if let Some(down) = this.out.pop_front() {
                return Poll::Ready(Some(down));
            }
            if matches!(this.phase, Phase::Over) {
                return Poll::Ready(None);
            }
            if this.side.backlog(&mut this.out) {
                // Read client messages between backlog parts, so that heartbeats get through and a
                // long backlog does not expire the agent's lease.
                if let Poll::Ready(up) = this.poll_up(context) {
                    this.on(Wake::Up(up));
                }
                continue;
            }
            match this.poll_wake(context) {
                Poll::Ready(wake) => this.on(wake),
                Poll::Pending => return Poll::Pending,
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

/// If the stream is dropped while open, records whether the server caused the disconnect.
impl<S: Side> Drop for Served<S> {
    fn drop(&mut self) {
        if let Phase::On(ups) = &self.phase {
            self.side.blame(ups.our_fault());
        }
    }
}

/// Returns true if an action definitely succeeded or was definitely refused. The client retries
/// other actions on a new stream with the same request ID.
fn is_certain<A>((_, outcome): &Answered<A>) -> bool {
    outcome.as_ref().map_or_else(Failed::is_certain, |_| true)
}

fn failed(refusal: Refusal) -> StreamDown {
    StreamDown::Failed(Box::new(refusal))
}

#[cfg(test)]
#[path = "served_test.rs"]
mod served_test;
