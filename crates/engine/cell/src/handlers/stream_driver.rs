//! Drives a client stream on the leader. Shared by customer streams and agent streams.
//!
//! The stream does work only when polled, so a client that stops reading cannot send either
//! (backpressure). When the stream ends, it first delivers the result of every action whose outcome
//! is known, and then the reason for ending.
//!
//! `customers::stream` and `agent_session` produce the messages, and `cluster::forward` carries them between
//! nodes.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use platform::trace::{SpanKind, TraceContext};
use ports::requests::errors::outcome_unknown;
use ports::requests::limits;
use ports::{Effect, RequestStream, StreamRequest, StreamResponse};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{forward_stream_request, forward_stream_response};
use tokio::time::{Sleep, sleep};

use super::actions::{ActionResult, CompletedAction, InFlightActions};
use super::staff::direct_transfer::ActionFailure;

/// Maximum number of poll iterations without output, as in a flood of typing indicators, before the
/// stream yields to other tasks. For comparison, the executor's own budget per task is 128.
const POLL_BUDGET: usize = 64;

/// The queue of outgoing messages. It is drained before more are added.
pub(super) type Outbox = VecDeque<StreamResponse>;

/// A request with the stored descriptions of its files, or the response that refuses it.
pub(super) type Described = Result<Box<forward_stream_request::Request>, StreamResponse>;

/// The leader behavior that differs between customer streams and agent streams.
pub(super) trait StreamHandler: Send + Unpin + 'static {
    /// The value that identifies an action to the client.
    type Tag: Send + Unpin + 'static;
    /// The type of event that the stream receives from the cell.
    type Event;

    /// Emits the next part of what existed before the stream opened, such as earlier transcript
    /// items. Returns false when none is left.
    fn backlog(&mut self, out: &mut Outbox) -> bool;
    /// Polls for the next event. Returns `None` when the leader has ended the stream.
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Option<Self::Event>>;
    /// Converts an event into outgoing messages.
    ///
    /// # Errors
    ///
    /// Returns the refusal with which the stream must end.
    fn on_event(&mut self, event: Self::Event, out: &mut Outbox) -> Result<(), Refusal>;
    /// Returns the lookup of a request's files, if it has any. Later requests wait for it.
    fn look_up_files(
        &self,
        message: &forward_stream_request::Request,
    ) -> Option<BoxFuture<'static, Described>>;
    /// Handles a request from the client, after the lookup of its files.
    fn on_request(
        &mut self,
        message: forward_stream_request::Request,
        actions: &mut InFlightActions<Self::Tag>,
        out: &mut Outbox,
    );
    /// Emits the response to a completed action.
    fn on_completed(&mut self, tag: Self::Tag, outcome: ActionResult, out: &mut Outbox);
    /// Records whether the server is at fault for the client's disconnection.
    fn set_server_fault(&mut self, our_fault: bool);
    /// Returns the reason why the leader ended the stream.
    fn end_reason(&self) -> Refusal;
    /// Returns the final message for a stream on which every request got a response.
    fn clean_end() -> StreamResponse;
    /// Returns the offer or the transcript item that a message carries.
    fn effect_in(&self, _message: &forward_stream_response::Response) -> Option<Effect> {
        None
    }
}

pub(super) type Timer = Pin<Box<Sleep>>;

pub(super) fn timer(wait: Duration) -> Timer {
    Box::pin(sleep(wait))
}

/// The lifecycle phase of a stream.
enum DriverPhase {
    /// The stream is open and reading client requests.
    Open(RequestStream),
    /// The client has stopped sending. In-flight actions get responses until the timer fires.
    Stopping(Timer),
    /// The leader has ended the stream. Until the timer fires, the results of actions that are
    /// known to have succeeded or been refused are still delivered.
    Ending(Refusal, Timer),
    /// The final message has been queued.
    Finished,
}

/// An event that the driver reacts to.
enum DriverEvent<S: StreamHandler> {
    Event(Option<S::Event>),
    Completed(CompletedAction<S::Tag>),
    Request(Option<StreamRequest>),
    Described(Described, Option<TraceContext>),
    Finish(StreamResponse),
}

/// The request whose files are being looked up.
struct FileLookup {
    result: BoxFuture<'static, Described>,
    trace: Option<TraceContext>,
}

/// A response stream that does its work as it is polled.
pub(super) struct StreamDriver<S: StreamHandler> {
    handler: S,
    actions: InFlightActions<S::Tag>,
    out: Outbox,
    phase: DriverPhase,
    lookup: Option<FileLookup>,
}

impl<S: StreamHandler> StreamDriver<S> {
    /// Creates a stream that starts by sending the messages in `first`.
    pub(super) fn new(
        handler: S,
        actions: InFlightActions<S::Tag>,
        first: impl IntoIterator<Item = StreamResponse>,
        requests: RequestStream,
    ) -> Self {
        Self {
            handler,
            actions,
            out: first.into_iter().collect(),
            phase: DriverPhase::Open(requests),
            lookup: None,
        }
    }

    fn poll_wake(&mut self, context: &mut Context<'_>) -> Poll<DriverEvent<S>> {
        if let DriverPhase::Ending(why, deadline) = &mut self.phase {
            while let Poll::Ready(answered) = self.actions.poll_next(context) {
                if is_definite(&answered.1) {
                    return Poll::Ready(DriverEvent::Completed(answered));
                }
            }
            if self.actions.is_empty() || deadline.poll_unpin(context).is_ready() {
                return Poll::Ready(DriverEvent::Finish(failed(why.clone())));
            }
            return Poll::Pending;
        }
        if matches!(self.phase, DriverPhase::Stopping(_)) && self.actions.is_empty() {
            return Poll::Ready(DriverEvent::Finish(S::clean_end()));
        }
        if let Poll::Ready(event) = self.handler.poll_event(context) {
            return Poll::Ready(DriverEvent::Event(event));
        }
        if let Poll::Ready(answered) = self.actions.poll_next(context) {
            return Poll::Ready(DriverEvent::Completed(answered));
        }
        match &mut self.phase {
            DriverPhase::Stopping(deadline) => deadline
                .poll_unpin(context)
                .map(|()| DriverEvent::Finish(failed(outcome_unknown()))),
            _ => self.poll_request(context),
        }
    }

    /// Polls for the client's next message, if there is capacity for another action.
    fn poll_request(&mut self, context: &mut Context<'_>) -> Poll<DriverEvent<S>> {
        let DriverPhase::Open(requests) = &mut self.phase else {
            return Poll::Pending;
        };
        std::task::ready!(self.actions.poll_capacity(context));
        let Some(FileLookup { result, trace }) = &mut self.lookup else {
            return requests.poll_next_unpin(context).map(DriverEvent::Request);
        };
        let described = std::task::ready!(result.poll_unpin(context));
        let event = DriverEvent::Described(described, *trace);
        self.lookup = None;
        Poll::Ready(event)
    }

    fn receive(&mut self, message: forward_stream_request::Request, trace: Option<TraceContext>) {
        match self.handler.look_up_files(&message) {
            Some(result) => self.lookup = Some(FileLookup { result, trace }),
            None => self.start(message, trace),
        }
    }

    fn start(&mut self, message: forward_stream_request::Request, trace: Option<TraceContext>) {
        self.actions.set_trace(trace);
        self.handler.on_request(message, &mut self.actions, &mut self.out);
        self.actions.set_trace(None);
    }

    fn handle(&mut self, wake: DriverEvent<S>) {
        match wake {
            DriverEvent::Event(Some(event)) => {
                // Deliver the results of earlier actions before the stream ends.
                if let Err(refusal) = self.handler.on_event(event, &mut self.out) {
                    self.phase = DriverPhase::Ending(refusal, timer(limits::FINAL_RESPONSES_WAIT));
                }
            }
            DriverEvent::Event(None) => {
                self.handler.set_server_fault(true);
                self.phase = DriverPhase::Ending(
                    self.handler.end_reason(),
                    timer(limits::FINAL_RESPONSES_WAIT),
                );
            }
            DriverEvent::Completed((tag, outcome)) => {
                self.handler.on_completed(tag, outcome, &mut self.out)
            }
            DriverEvent::Request(Some(StreamRequest::Message(message))) => {
                self.receive(*message, None)
            }
            DriverEvent::Request(Some(StreamRequest::Traced(traced))) => {
                self.receive(traced.message, Some(traced.trace));
            }
            DriverEvent::Described(Ok(message), trace) => self.start(*message, trace),
            DriverEvent::Described(Err(refused), _) => self.out.push_back(refused),
            DriverEvent::Request(Some(StreamRequest::Stop { server_caused })) => {
                self.stop(server_caused)
            }
            DriverEvent::Request(None) => self.stop(false),
            DriverEvent::Finish(last) => self.finish(last),
        }
    }

    /// If a traced entry has caused an outgoing message, adds a span to that trace, and sends its
    /// context to the edge next.
    fn continue_trace(&mut self, down: &StreamResponse) -> Option<()> {
        let cell = self.actions.cell();
        let causes = cell.causes();
        let effect = match down {
            StreamResponse::Message(message) if !causes.is_empty() => {
                self.handler.effect_in(message)?
            }
            _ => return None,
        };
        let name = if matches!(effect, Effect::Wait { .. }) { "push offer" } else { "push item" };
        let span =
            cell.tracer().start_child_span(causes.get(&effect)?, name, SpanKind::Producer)?;
        let context = forward_stream_response::Response::Traceparent(span.trace().to_string());
        self.out.push_front(StreamResponse::Message(Box::new(context)));
        Some(())
    }

    fn stop(&mut self, our_fault: bool) {
        self.handler.set_server_fault(our_fault);
        self.phase = DriverPhase::Stopping(timer(limits::UNARY_DEADLINE));
    }

    fn finish(&mut self, last: StreamResponse) {
        if matches!(last, StreamResponse::Failed(_)) {
            self.handler.set_server_fault(true);
        }
        self.out.push_back(last);
        self.phase = DriverPhase::Finished;
    }
}

impl<S: StreamHandler> Stream for StreamDriver<S> {
    type Item = StreamResponse;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamResponse>> {
        let this = self.get_mut();
        for _ in 0..POLL_BUDGET {
            if let Some(down) = this.out.pop_front() {
                this.continue_trace(&down);
                return Poll::Ready(Some(down));
            }
            if matches!(this.phase, DriverPhase::Finished) {
                return Poll::Ready(None);
            }
            if this.handler.backlog(&mut this.out) {
                // Read client messages between backlog parts, so that heartbeats get through and a
                // long backlog does not expire the agent's lease.
                if let Poll::Ready(request) = this.poll_request(context) {
                    this.handle(request);
                }
                continue;
            }
            match this.poll_wake(context) {
                Poll::Ready(wake) => this.handle(wake),
                Poll::Pending => return Poll::Pending,
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

/// If the stream is dropped while open, records whether the server caused the disconnect.
impl<S: StreamHandler> Drop for StreamDriver<S> {
    fn drop(&mut self) {
        if let DriverPhase::Open(requests) = &self.phase {
            self.handler.set_server_fault(requests.server_caused());
        }
    }
}

/// Returns true if an action definitely succeeded or was definitely refused. The client retries
/// other actions on a new stream with the same request ID.
fn is_definite(outcome: &ActionResult) -> bool {
    outcome.as_ref().map_or_else(ActionFailure::is_definite, |_| true)
}

fn failed(refusal: Refusal) -> StreamResponse {
    StreamResponse::Failed(Box::new(refusal))
}

#[cfg(test)]
mod stream_driver_test;
