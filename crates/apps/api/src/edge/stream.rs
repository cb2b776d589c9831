//! Drives a bidirectional client stream at the edge. Polling the response stream moves messages in
//! both directions, so no task is spawned.
//!
//! Messages keep their order. Unless the client ends the stream itself, the stream ends with a
//! reason, alternative endpoints and a resume cursor. Nothing is produced ahead of the reader, so a
//! client that stops reading is not read from either (backpressure).
//!
//! `customer_stream` and `agent::stream` interpret the messages, `inbound` handles the request
//! direction, and `ports::LeaderClient` finds the leader.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use platform::trace::{SpanKind, TraceContext, TraceParent};
use ports::requests::errors::{self, internal, node_draining, not_leader, stream_protocol};
use ports::requests::limits;
use ports::{Caller, OpenedStream, ResponseStream, StreamResponse};
use proto_api::v1::{ErrorReason, Principal, Refusal, StreamEnded};
use proto_internal::raft::v1::{
    ForwardStreamRequest, forward_stream_request, forward_stream_response,
};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tonic::Status;

use super::Edge;
use super::inbound::{ClientRequests, EdgeRefusals, StreamTracing, read_error_refusal};
use super::registry::{ClientStreamPhase, Direction, StreamPermit};
use crate::server::WriteBudget;

/// A boxed response stream in the form that tonic expects.
pub(crate) type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// What the edge does with a message from the client.
pub(crate) enum InboundVerdict<Down> {
    /// Forward the message to the leader.
    Forward(forward_stream_request::Request),
    /// Send this refusal to the client and keep the stream open.
    Refuse(Down),
    /// End the stream because the message violates the protocol.
    Violation(Refusal),
}

/// How the leader's final message ends a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndKind {
    /// The message carries a reason for the client.
    WithReason,
    /// The client has half-closed and every request has a response, so the call ends without an
    /// error. A stream that closes without a final message has lost its connection to the leader.
    Clean,
}

impl EndKind {
    /// Classifies the leader's final message.
    pub(crate) fn classify(ended: &StreamEnded) -> Self {
        match ended.reason() {
            ErrorReason::Unspecified => Self::Clean,
            _ => Self::WithReason,
        }
    }
}

/// The edge behavior that differs between customer streams and agent streams.
pub(crate) trait StreamKind: Send + Unpin + Sized + 'static {
    /// The gRPC path of the stream.
    const PATH: &'static str;
    /// The type of message that the client sends.
    type Up: prost::Message + 'static;
    /// The type of message that the client receives.
    type Down: Send + Unpin + 'static;
    /// The parameters from the first message that are needed to validate later ones.
    type Params: Send + Unpin + 'static;

    /// Validates the first message and builds the request that opens the stream at the leader.
    fn begin(
        edge: &Edge,
        first: Self::Up,
        principal: Option<&Principal>,
    ) -> Result<(Self::Params, ForwardStreamRequest), Refusal>;
    /// Merges responses from other cells into the opened stream. By default, returns the stream
    /// unchanged.
    fn fan_in(_edge: &Edge, _began: &Self::Params, opened: OpenedStream) -> OpenedStream {
        opened
    }
    /// Validates a client message after the first.
    fn on_request(params: &Self::Params, message: Self::Up) -> InboundVerdict<Self::Down>;
    /// Counts a client message against an anonymous visitor's budget. Returns the response that
    /// refuses the message if the budget is used up. By default, messages are free.
    fn charge(_budget: &WriteBudget, _message: &Self::Up) -> Option<Self::Down> {
        None
    }
    /// Processes a message from the leader: advances the position from which the client would
    /// resume, and fills in the fields that only the edge knows. Returns `None` if the message is
    /// for another kind of stream.
    fn on_response(
        &mut self,
        edge: &Edge,
        message: forward_stream_response::Response,
    ) -> Option<Self::Down>;
    /// Processes a message that the edge itself generated, before it is sent to the client.
    fn on_local_response(&mut self, message: Self::Down) -> Self::Down;
    /// Builds the message that reports that service is interrupted and nothing can be acknowledged
    /// for now.
    fn interrupted(since_ms: u64) -> Self::Down;
    /// Builds the message that ends the stream.
    fn ended(ended: StreamEnded) -> Self::Down;
    /// Returns how `message` ends the stream, or `None` if it is not a final message.
    fn end_kind(message: &Self::Down) -> Option<EndKind>;
    /// Returns the sequence number after which the client would resume if it has not received
    /// anything on this stream yet.
    fn first_cursor(params: &Self::Params) -> u64;
    /// Sets the initial cursor: the sequence number after which the client would resume.
    fn set_cursor(&mut self, cursor: u64);
    /// Returns the sequence number after which the client would resume if it reconnected.
    fn cursor(&self) -> u64;
}

/// A source of client messages.
pub(crate) trait Inbound<Up>:
    Stream<Item = Result<Up, Status>> + Send + Unpin + 'static
{
}

impl<Up, I> Inbound<Up> for I where I: Stream<Item = Result<Up, Status>> + Send + Unpin + 'static {}

/// A stream that the leader has accepted.
struct AcceptedStream {
    responses: ResponseStream,
    cursor: u64,
}

type Opening = BoxFuture<'static, Result<AcceptedStream, Refusal>>;

/// Starts a client stream. The response stream is returned immediately, before the first message
/// arrives.
///
/// `trace_parent` is the client's trace context. Each traced message gets its own span. The leader
/// checks the rights of `caller`.
///
/// # Errors
///
/// Fails if the node is draining or has reached its stream limit.
pub(crate) fn start<K: StreamKind + Default>(
    edge: &Edge,
    inbound: impl Inbound<K::Up>,
    trace_parent: Option<TraceParent>,
    caller: Caller,
) -> Result<Responses<K::Down>, Status> {
    start_with_budget::<K>(edge, inbound, trace_parent, caller, None)
}

/// Like [`start`], for a client whose messages may count against a `budget`.
pub(crate) fn start_with_budget<K: StreamKind + Default>(
    edge: &Edge,
    inbound: impl Inbound<K::Up>,
    trace_parent: Option<TraceParent>,
    caller: Caller,
    budget: Option<WriteBudget>,
) -> Result<Responses<K::Down>, Status> {
    let node = edge.cluster().node_name();
    if edge.cluster().draining() {
        return Err(errors::status(node_draining(&node)));
    }
    let permit = edge.streams().admit(&node).map_err(errors::status)?;
    let refused = Arc::new(EdgeRefusals::new(permit.signal.clone()));
    let opening =
        open::<K, _>(edge.clone(), inbound, refused.clone(), trace_parent, caller, budget);
    Ok(Box::pin(ClientResponseStream {
        kind: K::default(),
        edge: edge.clone(),
        permit,
        refused,
        source: UpstreamState::Opening(opening.boxed()),
        has_responded: false,
        last_response_at: Instant::now(),
        final_messages: VecDeque::new(),
    }))
}

/// Returns the caller that the API server authenticated for a request.
pub(crate) fn caller_of<T>(request: &tonic::Request<T>) -> Caller {
    request.extensions().get::<Caller>().cloned().unwrap_or_default()
}

/// Reads the first message and opens the stream at the leader.
async fn open<K: StreamKind, I: Inbound<K::Up>>(
    edge: Edge,
    mut inbound: I,
    refused: Arc<EdgeRefusals<K::Down>>,
    trace_parent: Option<TraceParent>,
    caller: Caller,
    budget: Option<WriteBudget>,
) -> Result<AcceptedStream, Refusal> {
    let first = timeout(limits::FIRST_MESSAGE_WAIT, inbound.next())
        .await
        .map_err(|_| stream_protocol("timed out waiting for the first message; send it immediately after opening the stream"))?
        .ok_or_else(|| stream_protocol("the client closed the stream before sending the first message"))?
        .map_err(|status| {
            read_error_refusal(&status).unwrap_or_else(|| stream_protocol("the client disconnected before sending the first message"))
        })?;
    let payload = proto_api::rpc::encode(&first);
    let audited = edge.audit().begin_stream(K::PATH, payload, &caller, edge.request_types())?;
    let (params, mut first) = K::begin(&edge, first, caller.principal.as_ref())?;
    first.principal = caller.principal.map(Box::new);
    let opened = timeout(limits::OPEN_STREAM_WAIT, edge.leader_client().open(first))
        .await
        .map_err(|_| not_leader(None))?;
    if let Some(audited) = audited {
        audited.finish_stream(opened.as_ref().err());
    }
    let opened = opened?;
    let cursor = K::first_cursor(&params);
    let opened = K::fan_in(&edge, &params, opened);
    let tracing = StreamTracing { tracer: edge.tracer().clone(), trace_parent };
    let requests = ClientRequests::<K, I>::new(params, inbound, refused, tracing, budget);
    let responses = opened.join(Box::pin(requests));
    Ok(AcceptedStream { responses, cursor })
}

enum UpstreamState {
    /// Waiting for the leader to accept the stream.
    Opening(Opening),
    /// The stream is open.
    Open(ResponseStream),
    /// The node is draining. The leader has been asked to end this stream, and its last responses
    /// are forwarded until the timer fires.
    Draining(ResponseStream, Pin<Box<Sleep>>),
    /// Only the queued final messages remain.
    Finished,
}

/// The response stream to a client, polled by the client's connection.
struct ClientResponseStream<K: StreamKind> {
    kind: K,
    edge: Edge,
    permit: StreamPermit,
    refused: Arc<EdgeRefusals<K::Down>>,
    source: UpstreamState,
    has_responded: bool,
    last_response_at: Instant,
    final_messages: VecDeque<Result<K::Down, Status>>,
}

/// An event that the response stream reacts to.
enum EdgeStreamEvent<Down> {
    Opened(Result<AcceptedStream, Refusal>),
    Leader(Option<StreamResponse>),
    Refused(Down),
    /// The client violated the protocol.
    Violated,
    /// The node started draining.
    Draining,
    /// The time that a draining node waits for the leader's last responses has run out.
    DrainTimeout,
}

impl<K: StreamKind> Stream for ClientResponseStream<K> {
    type Item = Result<K::Down, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            if let Some(queued) = this.final_messages.pop_front() {
                return Poll::Ready(Some(queued));
            }
            if matches!(this.source, UpstreamState::Finished) {
                return Poll::Ready(None);
            }
            let event = std::task::ready!(this.poll_event(context));
            if let Some(message) = this.handle(event) {
                return Poll::Ready(Some(Ok(message)));
            }
        }
    }
}

impl<K: StreamKind> ClientResponseStream<K> {
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<EdgeStreamEvent<K::Down>> {
        // Check for termination first, so that neither a slow client nor a busy leader can delay
        // the end of the stream.
        if let Some(event) = self.poll_termination(context) {
            return Poll::Ready(event);
        }
        let polled = match &mut self.source {
            UpstreamState::Opening(opening) => {
                opening.poll_unpin(context).map(EdgeStreamEvent::Opened)
            }
            UpstreamState::Open(responses) | UpstreamState::Draining(responses, _) => {
                responses.poll_next_unpin(context).map(EdgeStreamEvent::Leader)
            }
            UpstreamState::Finished => Poll::Pending,
        };
        match polled {
            // A violation also closes the leader's side. Report the violation rather than a lost
            // connection.
            Poll::Ready(EdgeStreamEvent::Leader(None))
                if self.permit.signal.violation().is_some() =>
            {
                return Poll::Ready(EdgeStreamEvent::Violated);
            }
            Poll::Ready(event) => return Poll::Ready(event),
            Poll::Pending => {}
        }
        self.permit.signal.watch(Direction::Down, context);
        // Polling the leader's stream also reads client messages, which may have produced a refusal
        // or changed the phase.
        if let Some(refused) = self.refused.take() {
            return Poll::Ready(EdgeStreamEvent::Refused(refused));
        }
        match self.poll_termination(context) {
            Some(event) => Poll::Ready(event),
            None => Poll::Pending,
        }
    }

    /// Returns the event that ends the stream, if one is due.
    fn poll_termination(&mut self, context: &mut Context<'_>) -> Option<EdgeStreamEvent<K::Down>> {
        match (self.permit.signal.phase(), &mut self.source) {
            (ClientStreamPhase::Violated, _) => Some(EdgeStreamEvent::Violated),
            (_, UpstreamState::Draining(_, deadline)) => {
                deadline.poll_unpin(context).is_ready().then_some(EdgeStreamEvent::DrainTimeout)
            }
            (ClientStreamPhase::Draining, _) => Some(EdgeStreamEvent::Draining),
            _ => None,
        }
    }

    fn handle(&mut self, event: EdgeStreamEvent<K::Down>) -> Option<K::Down> {
        match event {
            EdgeStreamEvent::Opened(Ok(AcceptedStream { responses, cursor })) => {
                self.kind.set_cursor(cursor);
                self.source = UpstreamState::Open(responses);
            }
            EdgeStreamEvent::Opened(Err(refusal)) => self.fail(refusal),
            EdgeStreamEvent::Leader(Some(StreamResponse::Message(message))) => {
                return self.on_leader_message(*message);
            }
            EdgeStreamEvent::Leader(Some(StreamResponse::Failed(refusal))) => {
                self.end(Some(*refusal));
            }
            EdgeStreamEvent::Leader(None) => self.end(None),
            EdgeStreamEvent::Refused(refused) => return Some(self.kind.on_local_response(refused)),
            EdgeStreamEvent::Violated | EdgeStreamEvent::DrainTimeout => self.end_on_signal(),
            EdgeStreamEvent::Draining => {
                match std::mem::replace(&mut self.source, UpstreamState::Finished) {
                    UpstreamState::Open(responses) => {
                        let deadline = Box::pin(sleep(limits::FINAL_RESPONSES_WAIT));
                        self.source = UpstreamState::Draining(responses, deadline);
                    }
                    _ => self.end_on_signal(),
                }
            }
        }
        None
    }

    fn on_leader_message(&mut self, message: forward_stream_response::Response) -> Option<K::Down> {
        if let forward_stream_response::Response::Traceparent(context) = &message {
            // The client's connection has taken the traced message, or it would not ask for more.
            let trace = TraceContext::parse_sampled(context)?;
            drop(self.edge.tracer().start_child_span(trace, "deliver", SpanKind::Consumer));
            return None;
        }
        self.last_response_at = Instant::now();
        self.has_responded = true;
        let Some(message) = self.kind.on_response(&self.edge, message) else {
            self.fail(internal("the leader's response does not match the stream type"));
            return None;
        };
        match K::end_kind(&message) {
            None => Some(message),
            Some(EndKind::WithReason) => {
                self.source = UpstreamState::Finished;
                Some(message)
            }
            // The leader stopped because this edge is ending the stream, so report the edge's
            // reason.
            Some(EndKind::Clean) if self.permit.signal.phase() >= ClientStreamPhase::Draining => {
                self.end_on_signal();
                None
            }
            // The client half-closed and every request has a response.
            Some(EndKind::Clean) => {
                self.source = UpstreamState::Finished;
                self.flush_refusals();
                None
            }
        }
    }

    fn end_on_signal(&mut self) {
        match self.permit.signal.violation().cloned() {
            Some(refusal) => self.fail(refusal),
            None => self.end(Some(node_draining(&self.edge.cluster().node_name()))),
        }
    }

    /// Queues the edge's pending refusals so that they are delivered before the stream ends.
    fn flush_refusals(&mut self) {
        while let Some(refused) = self.refused.take() {
            let refused = self.kind.on_local_response(refused);
            self.final_messages.push_back(Ok(refused));
        }
    }

    /// Ends the call with a gRPC error status.
    fn fail(&mut self, refusal: Refusal) {
        self.source = UpstreamState::Finished;
        self.flush_refusals();
        self.final_messages.push_back(Err(errors::status(refusal)));
    }

    /// Ends the stream with the reason, endpoints and cursor that the client needs to resume on
    /// another node. `reported` is `None` if the connection to the leader was lost.
    fn end(&mut self, reported: Option<Refusal>) {
        let is_leader_lost = reported.is_none();
        let mut refusal = reported.unwrap_or_else(|| not_leader(None));
        // A draining node transfers its leaderships first. Report the drain, which is the real
        // cause, rather than `NOT_LEADER`.
        if refusal.reason() == ErrorReason::NotLeader && self.edge.cluster().draining() {
            refusal = node_draining(&self.edge.cluster().node_name());
        }
        let reason = refusal.reason();
        // End with an error status if the stream never opened, because there is nothing to resume,
        // or if the refusal is final.
        if !self.has_responded || !is_resumable(reason) {
            return self.fail(refusal);
        }
        self.source = UpstreamState::Finished;
        self.flush_refusals();
        let is_interrupted = match reason {
            // Pages leave a node that reports an interruption. If the former leader itself reported
            // the change, this node is not cut off, so it reports none.
            ErrorReason::NotLeader => is_leader_lost,
            ErrorReason::QuorumLost | ErrorReason::OutcomeUnknown => true,
            _ => false,
        };
        if is_interrupted {
            let since_ms =
                u64::try_from(self.last_response_at.elapsed().as_millis()).unwrap_or(u64::MAX);
            let interrupted = self.kind.on_local_response(K::interrupted(since_ms));
            self.final_messages.push_back(Ok(interrupted));
        }
        let ended = StreamEnded {
            reason: refusal.reason,
            endpoints: self.edge.cluster().endpoints(),
            cursor: self.kind.cursor(),
            retry_after_ms: refusal.retry_after_ms,
        };
        let ended = self.kind.on_local_response(K::ended(ended));
        self.final_messages.push_back(Ok(ended));
    }
}

/// Returns true if a client whose stream ended for this reason can continue where it left off on
/// another node.
fn is_resumable(reason: ErrorReason) -> bool {
    matches!(
        reason,
        ErrorReason::NotLeader
            | ErrorReason::QuorumLost
            | ErrorReason::OutcomeUnknown
            | ErrorReason::SlowConsumer
            | ErrorReason::NodeDraining
            | ErrorReason::ClusterForming
            | ErrorReason::ResourceExhausted
    )
}

#[cfg(test)]
mod stream_test;
