//! The leader's side of one forwarding connection: dispatches an edge's frames to the handlers on
//! this node.
//!
//! A stream never has more data in flight than its two windows allow, and sends downstream only
//! what the edge has granted. A slow stream does not block the others, and one that exceeds its
//! window is ended without affecting them.
//!
//! See `serve` for the handshake and `flow_control` for window sizes. The leader handlers in
//! `cell::handlers` implement the streams.

use std::collections::{BTreeMap, VecDeque};
use std::future::{poll_fn, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::Either;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use platform::Executor;
use platform::tasks::mailbox;
use platform::trace::TraceContext;
use ports::requests::errors;
use ports::{ClientStream, OpenedStream, ResponseStream, Scope, StreamRequest, StreamResponse};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{
    ForwardCall, ForwardRequest, ForwardResponse, ForwardStreamRequest, ForwardStreamResponse,
    ForwardWindow, ForwardWindowUpdate, forward_request, forward_response,
};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Semaphore, mpsc};
use tonic::Streaming;
use types::ids::NodeId;

use super::connected_edges::{EdgeConnectionGuard, EdgeLocation};
use super::flow_control::{CreditStatus, GrantTracker, SendCredit, WINDOW};
use super::serve::{ForwardHandler, waits_for_disk};
use super::stream_events::{StreamEventQueue, StreamEvents};

/// Maximum number of unary calls in flight on one connection. Further ones are refused.
const CALLS_MAX: usize = 1_024;
/// Separate limit for calls that wait for the local disk. They end only when the disk responds,
/// regardless of their deadline, so a hung disk must not use up the limit for other calls.
pub(super) const DISK_CALLS_MAX: usize = 1_024;
/// Maximum number of streams on one connection: as many client streams as the largest node serves.
/// Further ones are refused.
const STREAMS_MAX: usize = ports::requests::limits::STREAMS_MAX;
/// Capacity of the handler's mailbox for one stream. It holds a burst of messages, so that the two
/// tasks involved do not switch on every message.
const UPSTREAM_CAPACITY: usize = 64;
/// Maximum number of messages per stream that wait for space in the handler's mailbox: the window
/// granted to the edge, plus the final stop message.
const BACKLOG_MAX: usize = WINDOW.messages as usize + 1;

/// State of one stream on this connection.
struct StreamState {
    /// The handler's mailbox, once the handler has opened the stream.
    up: Option<mailbox::Sender<StreamRequest>>,
    /// Messages that arrived before the stream was open or while the mailbox was full. Later
    /// messages queue behind them.
    backlog: VecDeque<StreamRequest>,
    /// True while a task is moving the backlog into the mailbox.
    draining: bool,
    /// Messages that were delivered to the handler but not yet returned to the edge as flow-control
    /// credit.
    grants: GrantTracker,
    /// Flow-control credit for sending responses to the edge.
    down_credit: Arc<SendCredit>,
}

type Streams = Arc<Mutex<BTreeMap<u64, StreamState>>>;

/// Result of delivering a client's message to the stream's handler on the leader.
enum UpstreamDelivery {
    /// No action is needed: the message was delivered or queued, or the handler is gone.
    Done,
    /// The message was delivered, and the edge should be granted flow-control credit for this many
    /// messages.
    Grant(u32),
    /// The message was queued, and the caller must start a task that drains the backlog into this
    /// mailbox.
    StartDrain(mailbox::Sender<StreamRequest>),
    /// The edge exceeded its flow-control window.
    WindowExceeded,
}

impl StreamState {
    fn new(down_credit: Arc<SendCredit>) -> Self {
        Self {
            up: None,
            backlog: VecDeque::new(),
            draining: false,
            grants: GrantTracker::default(),
            down_credit,
        }
    }

    /// Delivers a message to the handler, or adds it to the backlog.
    fn deliver(&mut self, message: StreamRequest) -> UpstreamDelivery {
        let message = match &self.up {
            Some(up) if self.backlog.is_empty() => {
                let weight = message.estimated_bytes();
                match up.try_send(message) {
                    Ok(()) => return self.record_delivered(weight),
                    Err(mailbox::SendError::Closed(_)) => return UpstreamDelivery::Done,
                    Err(mailbox::SendError::Full(message)) => message,
                }
            }
            _ => message,
        };
        if self.backlog.len() >= BACKLOG_MAX {
            return UpstreamDelivery::WindowExceeded;
        }
        self.backlog.push_back(message);
        self.request_drain()
    }

    fn record_delivered(&mut self, weight: usize) -> UpstreamDelivery {
        self.grants.record_read(weight).map_or(UpstreamDelivery::Done, UpstreamDelivery::Grant)
    }

    /// Requests a task that moves waiting messages into the handler's mailbox, if there are any and
    /// no such task is running.
    fn request_drain(&mut self) -> UpstreamDelivery {
        match &self.up {
            Some(up) if !self.backlog.is_empty() && !self.draining => {
                self.draining = true;
                UpstreamDelivery::StartDrain(up.clone())
            }
            _ => UpstreamDelivery::Done,
        }
    }
}

/// Registers a new stream, or refuses it if the connection is at its limit. Returns `None`, and
/// changes nothing, if the call ID is already in use.
fn register_stream(
    streams: &mut BTreeMap<u64, StreamState>,
    call: u64,
    down: &Arc<SendCredit>,
) -> Option<Result<(), Refusal>> {
    if streams.contains_key(&call) {
        return None;
    }
    if streams.len() >= STREAMS_MAX {
        return Some(Err(errors::exhausted("forwarded streams", STREAMS_MAX)));
    }
    streams.insert(call, StreamState::new(down.clone()));
    Some(Ok(()))
}

/// Server-side state of one connection from an edge.
pub(super) struct ForwardSession {
    handler: ForwardHandler,
    out: mpsc::Sender<ForwardResponse>,
    streams: Streams,
    events: Arc<StreamEventQueue>,
    calls: Arc<Semaphore>,
    disk_calls: Arc<Semaphore>,
    edge: NodeId,
    /// The edge's receive window for each stream.
    window: ForwardWindow,
    _edge_guard: EdgeConnectionGuard,
}

impl ForwardSession {
    pub(super) fn new(
        handler: &ForwardHandler,
        edge: &EdgeLocation,
        window: ForwardWindow,
        out: mpsc::Sender<ForwardResponse>,
    ) -> Self {
        Self {
            handler: handler.clone(),
            out,
            streams: Arc::default(),
            events: Arc::default(),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            disk_calls: Arc::new(Semaphore::new(DISK_CALLS_MAX)),
            edge: edge.node,
            window,
            _edge_guard: handler.connected_edges.connected(edge),
        }
    }

    /// Sends credit grants to the edge until the connection closes. This runs separately from the
    /// receive loop, so that grants never block receiving.
    pub(super) async fn send_grants(&self) {
        let frames = |call, pending: StreamEvents| vec![grant_frame(call, pending.granted)];
        self.events.send_loop(&self.out, frames).await;
    }

    pub(super) async fn receive_frames(&self, mut incoming: Streaming<ForwardRequest>) {
        while let Ok(Some(request)) = incoming.message().await {
            let call = request.call;
            if let Some(answer) = request.frame.and_then(|frame| self.handle_frame(call, frame))
                && self.out.send(answer).await.is_err()
            {
                return;
            }
        }
    }

    /// Handles one frame. Returns a response if one must be sent immediately.
    fn handle_frame(&self, call: u64, frame: forward_request::Frame) -> Option<ForwardResponse> {
        use forward_request::Frame;
        match frame {
            Frame::StreamRequest(up) if up.group != 0 => self.open(call, up),
            Frame::StreamRequest(up) => self.deliver(call, StreamRequest::from_forward(up)?),
            Frame::Unary(unary) => self.unary(call, unary),
            Frame::Stop(stop) => {
                let our_fault = stop.server_fault;
                self.deliver(call, StreamRequest::Stop { server_caused: our_fault })
            }
            Frame::WindowUpdate(grant) => {
                self.down_credit(call)?.grant(grant.messages);
                None
            }
            Frame::Discard(_) => {
                self.down_credit(call)?.close();
                None
            }
            Frame::Hello(_) | Frame::Heartbeat(_) => None,
        }
    }

    fn down_credit(&self, call: u64) -> Option<Arc<SendCredit>> {
        let streams = self.streams.lock();
        streams.get(&call).map(|stream| stream.down_credit.clone())
    }

    fn unary(&self, call: u64, unary: ForwardCall) -> Option<ForwardResponse> {
        let (permits, what, max) = if waits_for_disk(&unary) {
            (&self.disk_calls, "forwarded calls waiting for the disk", DISK_CALLS_MAX)
        } else {
            (&self.calls, "forwarded calls", CALLS_MAX)
        };
        let Ok(permit) = permits.clone().try_acquire_owned() else {
            return Some(final_frame(call, errors::exhausted(what, max)));
        };
        let (handler, out, edge) = (self.handler.clone(), self.out.clone(), self.edge);
        let answering = async move {
            let scope = Scope::request("forwarded", unary.session.clone().map(Into::into));
            let trace = TraceContext::parse_sampled(&unary.traceparent);
            let tracer = &handler.forwarder.shared.env.tracer;
            let handling = tracer.in_trace(trace, scope.run(handler.handle_call(edge, unary)));
            let frame = match handling.await {
                Ok(response) => forward_response::Frame::Reply(response),
                Err(refusal) => forward_response::Frame::Failed(refusal),
            };
            let seen = Some(scope.seen().into());
            // If the edge has disconnected, it retries elsewhere.
            let _ = out.send(ForwardResponse { seen, ..response(call, frame) }).await;
            drop(permit);
        };
        self.spawn("forwarded call", answering);
        None
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let executor = &self.handler.forwarder.shared.env.edge;
        executor.spawn(name, task).detach();
    }

    /// Delivers an upstream message to the handler of the stream with ID `call`.
    fn deliver(&self, call: u64, message: StreamRequest) -> Option<ForwardResponse> {
        let mut streams = self.streams.lock();
        let stream = streams.get_mut(&call)?;
        match stream.deliver(message) {
            UpstreamDelivery::Done => None,
            UpstreamDelivery::Grant(messages) => {
                self.events.record(call, |pending| pending.granted += messages);
                None
            }
            UpstreamDelivery::StartDrain(up) => {
                let (streams, events) = (self.streams.clone(), self.events.clone());
                self.spawn("forwarded stream up", drain_backlog(call, up, streams, events));
                None
            }
            UpstreamDelivery::WindowExceeded => {
                let stream = streams.remove(&call)?;
                drop(streams);
                self.finish(stream);
                let refusal =
                    errors::internal("the edge exceeded the stream's flow-control window");
                Some(final_frame(call, refusal))
            }
        }
    }

    fn open(&self, call: u64, first: ForwardStreamRequest) -> Option<ForwardResponse> {
        let credit = Arc::new(SendCredit::new(self.window));
        if let Err(refusal) = register_stream(&mut self.streams.lock(), call, &credit)? {
            return Some(final_frame(call, refusal));
        }
        let (forwarder, edge) = (self.handler.forwarder.clone(), self.edge);
        let responder = StreamResponder {
            call,
            credit,
            out: self.out.clone(),
            streams: self.streams.clone(),
            events: self.events.clone(),
            executor: self.handler.forwarder.shared.env.edge.clone(),
        };
        // Box the future, because the task would otherwise keep its memory for the lifetime of the
        // stream.
        let opening = match first.relay_to {
            0 => async move { forwarder.open_local(edge, first).await }.boxed(),
            _ => async move { forwarder.relay_stream(first).await }.boxed(),
        };
        let serving = async move {
            let last = match opening.await {
                Ok(opened) => responder.serve(opened).await,
                Err(refusal) => refusal,
            };
            responder.streams.lock().remove(&responder.call);
            // If the edge has disconnected, the final frame is not needed.
            responder.send_frame(final_frame(responder.call, last)).await;
        };
        self.spawn("forwarded stream", serving);
        None
    }

    /// Ends all streams after the edge has disconnected, and tells their handlers that the server,
    /// not the client, caused the disconnect.
    pub(super) fn end(&self) {
        let streams = std::mem::take(&mut *self.streams.lock());
        for stream in streams.into_values() {
            self.finish(stream);
        }
    }

    /// Ends a stream that was removed from this connection, telling its handler that the server,
    /// not the client, caused it. Messages that were already received still reach the handler,
    /// however slow it is.
    fn finish(&self, stream: StreamState) {
        stream.down_credit.close();
        let Some(up) = stream.up else {
            // The stream is not open yet. The task that opens it will find it unregistered.
            return;
        };
        let mut rest = stream.backlog;
        rest.push_back(StreamRequest::Stop { server_caused: true });
        while let Some(message) = rest.pop_front() {
            let Err(mailbox::SendError::Full(message)) = up.try_send(message) else {
                continue;
            };
            rest.push_front(message);
            let finishing = async move {
                for message in rest {
                    if up.send(message).await.is_err() {
                        return;
                    }
                }
            };
            return self.spawn("forwarded stream close", finishing);
        }
    }
}

/// Moves a stream's backlog into the handler's mailbox as space becomes available, until the
/// backlog is empty.
async fn drain_backlog(
    call: u64,
    up: mailbox::Sender<StreamRequest>,
    streams: Streams,
    events: Arc<StreamEventQueue>,
) {
    while let Ok(slot) = up.reserve().await {
        let delivery = {
            let mut streams = streams.lock();
            let Some(stream) = streams.get_mut(&call) else {
                return;
            };
            let Some(message) = stream.backlog.pop_front() else {
                stream.draining = false;
                return;
            };
            let weight = message.estimated_bytes();
            slot.send(message);
            stream.record_delivered(weight)
        };
        if let UpstreamDelivery::Grant(messages) = delivery {
            events.record(call, |pending| pending.granted += messages);
        }
    }
}

/// The upstream messages that the edge has sent on one stream.
struct EdgeRequests(mailbox::Receiver<StreamRequest>);

impl futures::Stream for EdgeRequests {
    type Item = StreamRequest;

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<StreamRequest>> {
        self.0.poll_next_unpin(context)
    }
}

/// If the stream is dropped before its stop message was read, the connection broke, which is a
/// server fault.
impl ClientStream for EdgeRequests {
    fn server_caused(&self) -> bool {
        true
    }
}

/// Sends the responses of one open stream to the edge.
struct StreamResponder {
    call: u64,
    credit: Arc<SendCredit>,
    out: mpsc::Sender<ForwardResponse>,
    streams: Streams,
    events: Arc<StreamEventQueue>,
    executor: Executor,
}

impl StreamResponder {
    /// Serves the stream until the handler ends it. Returns the refusal for the final frame, which
    /// is empty for a normal end.
    async fn serve(&self, opened: OpenedStream) -> Refusal {
        let (up, requests) = mailbox::bounded("stream.up", UPSTREAM_CAPACITY);
        if !self.attach_mailbox(up) {
            // The edge disconnected or exceeded its window while the stream was opening, so no
            // client was attached.
            return Refusal::default();
        }
        let mut responses = opened.join(Box::pin(EdgeRequests(requests)));
        loop {
            match self.next(&mut responses).await {
                Some(Some(StreamResponse::Message(message))) => {
                    let frame = forward_response::Frame::StreamResponse(ForwardStreamResponse {
                        response: Some(*message),
                    });
                    if !self.send_frame(response(self.call, frame)).await {
                        return self.discard_responses(responses).await;
                    }
                }
                Some(Some(StreamResponse::Failed(refusal))) => return *refusal,
                Some(None) => return Refusal::default(),
                None => return self.discard_responses(responses).await,
            }
        }
    }

    /// Discards responses after the reader has gone, until the handler has seen the stop message
    /// and its cause and ends the stream.
    async fn discard_responses(&self, mut responses: ResponseStream) -> Refusal {
        while responses.next().await.is_some() {}
        Refusal::default()
    }

    /// Attaches the handler's mailbox to the stream. Returns false if the stream has already ended.
    fn attach_mailbox(&self, up: mailbox::Sender<StreamRequest>) -> bool {
        let mut streams = self.streams.lock();
        let Some(stream) = streams.get_mut(&self.call) else {
            return false;
        };
        stream.up = Some(up);
        let delivery = stream.request_drain();
        drop(streams);
        if let UpstreamDelivery::StartDrain(up) = delivery {
            let drain_task =
                drain_backlog(self.call, up, self.streams.clone(), self.events.clone());
            self.executor.spawn("forwarded stream up", drain_task).detach();
        }
        true
    }

    /// Queues a frame on the connection, waiting for space if needed. Resolves to false if the
    /// connection is closed. The waiting future is boxed, so that an idle stream reserves no memory
    /// for a frame.
    fn send_frame(&self, frame: ForwardResponse) -> impl Future<Output = bool> {
        match self.out.try_send(frame) {
            Ok(()) => Either::Left(ready(true)),
            Err(TrySendError::Closed(_)) => Either::Left(ready(false)),
            Err(TrySendError::Full(frame)) => {
                let sending = async move { self.out.send(frame).await.is_ok() };
                Either::Right(sending.boxed())
            }
        }
    }

    /// Returns the handler's next message once the edge has granted credit for it, or `None` if the
    /// reader is gone.
    async fn next(&self, responses: &mut ResponseStream) -> Option<Option<StreamResponse>> {
        let pulled = poll_fn(|context| match self.credit.poll_status(context) {
            CreditStatus::Closed => Poll::Ready(None),
            CreditStatus::Exhausted => Poll::Pending,
            CreditStatus::Available => responses.poll_next_unpin(context).map(Some),
        });
        let message = pulled.await?;
        if let Some(message @ StreamResponse::Message(_)) = &message {
            self.credit.spend(message.estimated_bytes());
        }
        Some(message)
    }
}

fn response(call: u64, frame: forward_response::Frame) -> ForwardResponse {
    ForwardResponse { call, frame: Some(frame), seen: None }
}

/// Builds a frame that grants credit for `messages` messages.
fn grant_frame(call: u64, messages: u32) -> ForwardResponse {
    response(call, forward_response::Frame::WindowUpdate(ForwardWindowUpdate { messages }))
}

/// Builds the final frame of a call or stream. An empty refusal ends a stream normally.
fn final_frame(call: u64, refusal: Refusal) -> ForwardResponse {
    response(call, forward_response::Frame::Failed(refusal))
}

#[cfg(test)]
mod tests {
    use proto_api::v1::ErrorReason;

    use super::*;

    #[test]
    fn stream_over_the_connection_limit_is_refused() {
        let mut streams = BTreeMap::new();
        let down = Arc::new(SendCredit::new(WINDOW));
        for call in 0..STREAMS_MAX as u64 {
            assert_eq!(register_stream(&mut streams, call, &down), Some(Ok(())));
        }
        assert_eq!(register_stream(&mut streams, 0, &down), None, "the call ID is already in use");
        let refused = register_stream(&mut streams, u64::MAX, &down).unwrap().unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::ResourceExhausted);
        assert!(refused.retry_after_ms > 0);
        streams.pop_first();
        assert_eq!(register_stream(&mut streams, u64::MAX, &down), Some(Ok(())));
    }

    #[test]
    fn edge_that_exceeds_its_window_is_detected() {
        let mut stream = StreamState::new(Arc::new(SendCredit::new(WINDOW)));
        let (up, _ups) = mailbox::bounded("test.up", 1);
        stream.up = Some(up);
        let mut delivery = || stream.deliver(StreamRequest::Stop { server_caused: false });
        assert!(matches!(delivery(), UpstreamDelivery::Done));
        assert!(matches!(delivery(), UpstreamDelivery::StartDrain(_)));
        for _ in 1..BACKLOG_MAX {
            assert!(matches!(delivery(), UpstreamDelivery::Done));
        }
        assert!(matches!(delivery(), UpstreamDelivery::WindowExceeded));
    }
}
