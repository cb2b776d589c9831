//! The request direction of a client stream, as pulled by the leader.
//!
//! Messages keep their order. A message that the edge refuses never reaches the leader and does not
//! end the stream. The leader is notified exactly once when the client disconnects or this node
//! drains.
//!
//! `customer_stream` and `agent::stream` interpret the messages, and `stream` handles the response
//! direction.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use futures::{Stream, StreamExt};
use platform::Tracer;
use platform::trace::{SpanKind, TraceParent};
use ports::requests::errors::{request_too_large, stream_protocol};
use ports::requests::limits;
use ports::{ClientStream, StreamRequest, TracedRequest};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::forward_stream_request;
use tonic::{Code, Status};

use super::registry::{ClientStreamPhase, Direction, StreamSignal};
use super::stream::{Inbound, InboundVerdict, StreamKind};
use crate::server::WriteBudget;

/// A bounded queue of refusals that the edge generated and the client has not read yet.
pub(crate) struct EdgeRefusals<Down> {
    signal: Arc<StreamSignal>,
    waiting: Mutex<VecDeque<Down>>,
}

impl<Down> EdgeRefusals<Down> {
    pub(crate) fn new(signal: Arc<StreamSignal>) -> Self {
        Self { signal, waiting: Mutex::default() }
    }

    fn waiting(&self) -> MutexGuard<'_, VecDeque<Down>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes and returns the oldest refusal. If the queue was full, wakes the task that reads the
    /// client's requests.
    pub(crate) fn take(&self) -> Option<Down> {
        let mut waiting = self.waiting();
        let was_full = waiting.len() >= limits::STREAM_REFUSALS_MAX;
        let refused = waiting.pop_front();
        drop(waiting);
        if was_full {
            self.signal.wake(Direction::Up);
        }
        refused
    }

    fn push(&self, refused: Down) {
        self.waiting().push_back(refused);
        self.signal.wake(Direction::Down);
    }

    fn is_full(&self) -> bool {
        self.waiting().len() >= limits::STREAM_REFUSALS_MAX
    }
}

/// Decides which messages of a stream are traced.
pub(crate) struct StreamTracing {
    pub(crate) tracer: Tracer,
    /// The trace context that the client sent when it opened the stream.
    pub(crate) trace_parent: Option<TraceParent>,
}

impl StreamTracing {
    /// Wraps a message for forwarding. Attaches a trace if the message changes state and is either
    /// sampled or traced by the client.
    fn wrap(&self, message: forward_stream_request::Request) -> StreamRequest {
        let name = span_name(&message).filter(|_| self.tracer.is_enabled());
        let span = name.and_then(|name| {
            let trace_parent = self.trace_parent;
            self.tracer.start_span(trace_parent, name, SpanKind::Producer)
        });
        match span {
            None => StreamRequest::Message(Box::new(message)),
            Some(span) => {
                StreamRequest::Traced(Box::new(TracedRequest { trace: span.trace(), message }))
            }
        }
    }
}

/// Returns the span name for a message that produces a Raft log entry, or `None` for heartbeats and
/// typing or read indicators.
fn span_name(message: &forward_stream_request::Request) -> Option<&'static str> {
    use proto_api::v1::{agent_session_request, stream_conversation_request};
    match message {
        forward_stream_request::Request::Conversation(attach) => match &attach.request {
            Some(stream_conversation_request::Request::Send(_)) => Some("stream send"),
            _ => None,
        },
        forward_stream_request::Request::AgentSession(work) => match &work.request {
            Some(
                agent_session_request::Request::Heartbeat(_)
                | agent_session_request::Request::Indicator(_),
            )
            | None => None,
            Some(_) => Some("stream act"),
        },
        forward_stream_request::Request::RemoteAgent(_) => None,
    }
}

/// The stream of validated requests from a client to the leader.
pub(crate) struct ClientRequests<K: StreamKind, I> {
    params: K::Params,
    inbound: I,
    refused: Arc<EdgeRefusals<K::Down>>,
    stopped: bool,
    tracing: StreamTracing,
    budget: Option<WriteBudget>,
}

impl<K: StreamKind, I: Inbound<K::Up>> ClientRequests<K, I> {
    pub(crate) fn new(
        params: K::Params,
        inbound: I,
        refused: Arc<EdgeRefusals<K::Down>>,
        tracing: StreamTracing,
        budget: Option<WriteBudget>,
    ) -> Self {
        Self { params, inbound, refused, stopped: false, tracing, budget }
    }

    fn signal(&self) -> &StreamSignal {
        &self.refused.signal
    }

    /// Handles one read from the client. Returns the message to forward, if any.
    fn on_read(&mut self, message: Option<Result<K::Up, Status>>) -> Option<StreamRequest> {
        if let (Some(Ok(message)), Some(budget)) = (&message, &self.budget)
            && let Some(refused) = K::charge(budget, message)
        {
            self.refused.push(refused);
            return None;
        }
        match message {
            Some(Ok(message)) => match K::on_request(&self.params, message) {
                InboundVerdict::Forward(message) => return Some(self.tracing.wrap(message)),
                InboundVerdict::Refuse(refused) => self.refused.push(refused),
                InboundVerdict::Violation(refusal) => self.signal().violate(refusal),
            },
            Some(Err(status)) => match read_error_refusal(&status) {
                Some(refusal) => self.signal().violate(refusal),
                None => self.signal().advance(ClientStreamPhase::Disconnected),
            },
            None => self.signal().advance(ClientStreamPhase::HalfClosed),
        }
        None
    }
}

impl<K: StreamKind, I: Inbound<K::Up>> Stream for ClientRequests<K, I> {
    type Item = StreamRequest;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamRequest>> {
        let this = self.get_mut();
        if this.stopped {
            return Poll::Ready(None);
        }
        loop {
            let phase = this.signal().watch(Direction::Up, context);
            if phase != ClientStreamPhase::Open {
                this.stopped = true;
                let our_fault = phase == ClientStreamPhase::Draining;
                return Poll::Ready(Some(StreamRequest::Stop { server_caused: our_fault }));
            }
            // Backpressure: stop reading from a client that is not reading its refusals.
            if this.refused.is_full() {
                return Poll::Pending;
            }
            let message = std::task::ready!(this.inbound.poll_next_unpin(context));
            if let Some(up) = this.on_read(message) {
                return Poll::Ready(Some(up));
            }
        }
    }
}

impl<K: StreamKind, I: Inbound<K::Up>> ClientStream for ClientRequests<K, I> {
    fn server_caused(&self) -> bool {
        self.signal().phase() == ClientStreamPhase::Draining
    }
}

/// Classifies a failed read from the client. Returns a refusal if the client sent an invalid
/// message, or `None` if it disconnected.
pub(crate) fn read_error_refusal(status: &Status) -> Option<Refusal> {
    match status.code() {
        Code::OutOfRange => Some(request_too_large(status, limits::RECEIVE_BYTES_MAX)),
        Code::Internal | Code::InvalidArgument | Code::Unimplemented => Some(stream_protocol(
            "a message on the stream could not be decoded as this method's request type",
        )),
        _ => None,
    }
}
