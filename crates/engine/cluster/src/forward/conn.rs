//! The edge's side of one forwarding connection, which multiplexes calls and streams by call ID.
//!
//! Every call gets exactly one response or learns that the connection broke. Stream messages go
//! upstream as the leader grants credit and downstream as the client reads them. All tables and
//! queues are bounded.
//!
//! See `link` for dialing, `flow_control` for window sizes, and the parent module for leader
//! discovery.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use platform::tasks::mailbox;
use ports::requests::errors;
use ports::{CallResult, Scope, StreamResponse};
use proto_api::session::Positions;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{
    ForwardCall, ForwardDiscard, ForwardRequest, ForwardResponse, ForwardStop,
    ForwardStreamRequest, ForwardWindow, ForwardWindowUpdate, forward_request, forward_response,
};
use raft::PeerPath;
use tokio::sync::{Notify, mpsc, oneshot};
use tonic::codegen::Bytes;

use super::flow_control::{GrantTracker, SendCredit, WINDOW};
use super::forwarded::{ClientSide, ForwardedStream};
use super::stream_events::{StreamEventQueue, StreamEvents};

/// Maximum number of calls and streams in flight on one connection: the streams of the largest
/// node, and room for its unary calls. Further ones are refused.
const CALLS_MAX: usize = ports::requests::limits::STREAMS_MAX + 16_384;
/// Capacity of the edge's queue for one stream's messages from the leader to the client: the
/// flow-control window granted to the leader, plus one slot for a final error.
const DOWNSTREAM_CAPACITY: usize = WINDOW.messages as usize + 1;

/// The call or stream that is registered under a call ID.
enum PendingCall {
    Call(oneshot::Sender<(CallResult, Positions)>),
    Stream(StreamReader),
}

/// The receiving end of a forwarded stream.
struct StreamReader {
    sender: mailbox::Sender<StreamResponse>,
    /// Completed by the first response, which shows whether the leader accepted or refused the
    /// stream.
    opened: Option<oneshot::Sender<Result<(), Refusal>>>,
    /// Flow-control credit for sending the client's messages to the leader.
    up_credit: Arc<SendCredit>,
}

/// Closes the upstream credit, so that an ended stream sends nothing more.
impl Drop for StreamReader {
    fn drop(&mut self) {
        self.up_credit.close();
    }
}

/// Reason that a forwarded call ended without a response.
#[derive(Debug)]
pub(super) enum CallFailure {
    /// The request was not sent.
    NotSent(Refusal),
    /// The request was sent, and then the connection broke or the deadline passed.
    Broken,
}

/// An open connection to one peer.
pub(super) struct ForwardConn {
    pub(super) out: mpsc::Sender<ForwardRequest>,
    /// The peer's receive window for each stream.
    window: ForwardWindow,
    table: Mutex<BTreeMap<u64, PendingCall>>,
    /// Flow-control credit grants and end-of-stream events that are waiting to be sent to the peer.
    pub(super) events: StreamEventQueue,
    last_call_id: AtomicU64,
    /// Signals the link's task to close the connection.
    pub(super) close_requested: Notify,
    pub(super) path: PeerPath,
    /// Set while this connection works, but the peer can be dialed on no path.
    pub(super) is_undialable: AtomicBool,
    /// How long the exchange of hellos took.
    pub(super) round_trip: Duration,
    /// The nodes to which the peer was directly connected at its last heartbeat.
    direct_peers: Mutex<Vec<u64>>,
}

impl ForwardConn {
    pub(super) fn new(
        out: mpsc::Sender<ForwardRequest>,
        window: ForwardWindow,
        path: PeerPath,
        round_trip: Duration,
    ) -> Arc<Self> {
        Arc::new(Self {
            out,
            window,
            table: Mutex::default(),
            events: StreamEventQueue::default(),
            last_call_id: AtomicU64::new(0),
            close_requested: Notify::new(),
            path,
            is_undialable: AtomicBool::new(false),
            round_trip,
            direct_peers: Mutex::default(),
        })
    }

    /// Returns true if the peer could splice a connection from this node to `node`.
    pub(super) fn can_splice_to(&self, node: u64) -> bool {
        self.path == PeerPath::Direct && self.direct_peers.lock().contains(&node)
    }

    /// Returns true if a unary call is waiting for its response.
    pub(super) fn has_calls(&self) -> bool {
        self.table.lock().values().any(|pending| matches!(pending, PendingCall::Call(_)))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.out.is_closed()
    }

    fn register(&self, waiter: PendingCall) -> Result<u64, Refusal> {
        let mut table = self.table.lock();
        if table.len() >= CALLS_MAX {
            return Err(errors::exhausted("calls to the leader", CALLS_MAX));
        }
        let call = self.last_call_id.fetch_add(1, Ordering::Relaxed) + 1;
        table.insert(call, waiter);
        Ok(call)
    }

    /// Sends a unary call and waits for the response. The caller must apply a timeout.
    pub(super) async fn call(
        self: &Arc<Self>,
        request: ForwardCall,
    ) -> Result<CallResult, CallFailure> {
        let (answer, answered) = oneshot::channel();
        let call = self.register(PendingCall::Call(answer)).map_err(CallFailure::NotSent)?;
        let _guard = CallGuard { conn: self, call, armed: true };
        let frame = ForwardRequest { call, frame: Some(forward_request::Frame::Unary(request)) };
        if self.out.send(frame).await.is_err() {
            return Err(CallFailure::NotSent(errors::not_leader(None)));
        }
        let (result, seen) = answered.await.map_err(|_| CallFailure::Broken)?;
        Scope::observe_all(&seen);
        Ok(result)
    }

    /// Opens a stream and waits for its first response. The caller must apply a timeout.
    pub(super) async fn open(
        self: &Arc<Self>,
        first: ForwardStreamRequest,
    ) -> Result<ForwardedStream, Refusal> {
        let (sender, down) = mailbox::bounded("forward.down", DOWNSTREAM_CAPACITY);
        let (opened, opening) = oneshot::channel();
        let credit = Arc::new(SendCredit::new(self.window));
        let call = self.register(PendingCall::Stream(StreamReader {
            sender,
            opened: Some(opened),
            up_credit: credit.clone(),
        }))?;
        let guard = CallGuard { conn: self, call, armed: true };
        let frame =
            ForwardRequest { call, frame: Some(forward_request::Frame::StreamRequest(first)) };
        if self.out.send(frame).await.is_err() {
            return Err(errors::not_leader(None));
        }
        // If the connection broke before the first response, the client has seen nothing, so the
        // open can be retried.
        opening.await.unwrap_or_else(|_| Err(errors::not_leader(None)))?;
        guard.disarm();
        Ok(ForwardedStream {
            conn: self.clone(),
            call,
            credit,
            down,
            grants: GrantTracker::default(),
            client: ClientSide::Unattached,
            sending: None,
        })
    }

    /// Dispatches a received frame to its call or stream.
    pub(super) fn deliver(&self, response: ForwardResponse) {
        use forward_response::Frame;
        let seen = response.seen.map(Positions::from).unwrap_or_default();
        match response.frame {
            Some(Frame::StreamResponse(down)) => {
                if let Some(message) = down.response {
                    self.deliver_message(response.call, StreamResponse::Message(Box::new(message)));
                }
            }
            Some(Frame::Reply(payload)) => self.complete_call(response.call, payload, seen),
            Some(Frame::Failed(refusal)) => self.fail(response.call, refusal, seen),
            Some(Frame::WindowUpdate(grant)) => {
                if let Some(PendingCall::Stream(reader)) = self.table.lock().get(&response.call) {
                    reader.up_credit.grant(grant.messages);
                }
            }
            Some(Frame::Heartbeat(heartbeat)) => *self.direct_peers.lock() = heartbeat.direct_peers,
            Some(Frame::Hello(_)) | None => {}
        }
    }

    fn complete_call(&self, call: u64, payload: Bytes, seen: Positions) {
        if let Some(PendingCall::Call(waiting)) = self.table.lock().remove(&call) {
            // The caller may have stopped waiting.
            let _ = waiting.send((Ok(payload), seen));
        }
    }

    fn deliver_message(&self, call: u64, message: StreamResponse) {
        let mut table = self.table.lock();
        let Some(PendingCall::Stream(reader)) = table.get_mut(&call) else {
            return;
        };
        if let Some(opened) = reader.opened.take() {
            // A caller that stopped waiting also removes the stream from the table.
            let _ = opened.send(Ok(()));
        }
        if reader.sender.len() < DOWNSTREAM_CAPACITY - 1 && reader.sender.try_send(message).is_ok()
        {
            return;
        }
        // The reader is gone or the leader exceeded its window. End only this stream.
        let ended = table.remove(&call);
        drop(table);
        if let Some(PendingCall::Stream(reader)) = ended {
            let refusal = errors::internal("the leader exceeded the stream's flow-control window");
            // If the reader is gone, it does not need the error.
            let _ = reader.sender.try_send(StreamResponse::Failed(Box::new(refusal)));
        }
        self.queue_end_event(call, Some(true));
    }

    /// Ends a stream whose reader was dropped. Does nothing if the leader already ended it.
    ///
    /// `stop` is `Some(true)` if the server caused the end, `Some(false)` if the client did, and
    /// `None` if the leader was already notified that the client sends nothing more.
    pub(super) fn close_reader(&self, call: u64, stop: Option<bool>) {
        let ended = self.table.lock().remove(&call);
        if ended.is_some() {
            self.queue_end_event(call, stop);
        }
    }

    fn queue_end_event(&self, call: u64, stop: Option<bool>) {
        self.events.record(call, |pending| {
            pending.reader_closed = true;
            pending.stop = pending.stop.or(stop);
        });
    }

    /// Sends pending stream events to the peer until the connection closes.
    pub(super) async fn send_events(&self) {
        self.events.send_loop(&self.out, frames).await;
    }

    fn fail(&self, call: u64, refusal: Refusal, seen: Positions) {
        match self.table.lock().remove(&call) {
            Some(PendingCall::Call(waiting)) => drop(waiting.send((Err(refusal), seen))),
            Some(PendingCall::Stream(mut reader)) => match reader.opened.take() {
                Some(opened) => drop(opened.send(Err(refusal))),
                // An empty refusal is a normal end of stream. For an error, the queue has a
                // reserved slot.
                None if refusal != Refusal::default() => {
                    let _ = reader.sender.try_send(StreamResponse::Failed(Box::new(refusal)));
                }
                None => {}
            },
            None => {}
        }
    }

    /// Fails all pending calls and streams after the connection has closed.
    pub(super) fn fail_all(&self) {
        self.table.lock().clear();
    }
}

/// Guard that unregisters a call if its caller stops waiting.
struct CallGuard<'a> {
    conn: &'a ForwardConn,
    call: u64,
    armed: bool,
}

impl CallGuard<'_> {
    /// Keeps the call registered, because its stream is now open.
    fn disarm(mut self) {
        self.armed = false;
    }
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        if !self.armed {
            return;
        }
        let waiter = self.conn.table.lock().remove(&self.call);
        if matches!(waiter, Some(PendingCall::Stream(_))) {
            // The caller gave up while waiting for the server, so this counts as a server fault.
            self.conn.queue_end_event(self.call, Some(true));
        }
    }
}

/// Converts the pending events of a stream into request frames.
fn frames(call: u64, pending: StreamEvents) -> Vec<ForwardRequest> {
    use forward_request::Frame;
    let granted = match pending {
        StreamEvents { reader_closed: true, .. } => Some(Frame::Discard(ForwardDiscard {})),
        StreamEvents { granted: 0, .. } => None,
        StreamEvents { granted, .. } => {
            Some(Frame::WindowUpdate(ForwardWindowUpdate { messages: granted }))
        }
    };
    let stop = pending.stop.map(|server_fault| Frame::Stop(ForwardStop { server_fault }));
    let frames = granted.into_iter().chain(stop).map(Some);
    frames.map(|frame| ForwardRequest { call, frame }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_has_room_for_every_stream_of_the_largest_node_and_a_call() {
        let conn = ForwardConn::new(mpsc::channel(1).0, WINDOW, PeerPath::Direct, Duration::ZERO);
        for _ in 0..=ports::requests::limits::STREAMS_MAX {
            conn.register(PendingCall::Call(oneshot::channel().0)).unwrap();
        }
    }
}
