//! The leader's side of one forwarding connection: dispatches an edge's frames to the handlers on
//! this node.
//!
//! A stream never has more data in flight than its two windows allow, and sends downstream only
//! what the edge has granted. A slow stream does not block the others, and one that exceeds its
//! window is ended without affecting them.
//!
//! See `serve` for the handshake and `flow_control` for window sizes. The leader handlers in the
//! `api` crate implement the streams.

use std::collections::{BTreeMap, VecDeque};
use std::future::{poll_fn, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use domain::ids::NodeId;
use futures::future::Either;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use pb::api::v1::Refusal;
use pb::raft::v1::{
    ForwardAnswer, ForwardCall, ForwardDown, ForwardGrant, ForwardRequest, ForwardResponse,
    ForwardUp, ForwardWindow, forward_request, forward_response,
};
use ports::{ClientSide, Downs, Opened, StreamDown, StreamUp};
use runtime::{Lane, mailbox};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Semaphore, mpsc};
use tonic::Streaming;

use super::credit::{Credit, Read, Room, WINDOW};
use super::news::{News, Telling};
use super::presence::{Mark, Place};
use super::serve::{Forwards, waits_for_disk};
use crate::refuse;

/// Maximum number of unary calls in flight on one connection. Further ones are refused.
const CALLS_MAX: usize = 1_024;
/// Separate limit for calls that wait for the local disk. They end only when the disk responds,
/// regardless of their deadline, so a hung disk must not use up the limit for other calls.
pub(super) const DISK_CALLS_MAX: usize = 1_024;
/// Maximum number of streams on one connection: the 20,000 client streams that a node serves,
/// rounded up. Further ones are refused.
const STREAMS_MAX: usize = 32_768;
/// Capacity of the handler's mailbox for one stream. It holds a burst of messages, so that the two
/// tasks involved do not switch on every message.
const STREAM_UP_BOUND: usize = 64;
/// Maximum number of messages per stream that wait for space in the handler's mailbox: the window
/// granted to the edge, plus the final stop message.
const WAITING_MAX: usize = WINDOW.messages as usize + 1;

/// State of one stream on this connection.
struct Stream {
    /// The handler's mailbox, once the handler has opened the stream.
    up: Option<mailbox::Sender<StreamUp>>,
    /// Messages that arrived before the stream was open or while the mailbox was full. Later
    /// messages queue behind them.
    waiting: VecDeque<StreamUp>,
    /// True while a task is moving the backlog into the mailbox.
    catching_up: bool,
    /// Messages that were delivered to the handler but not yet granted back to the edge.
    read: Read,
    /// Flow-control credit for the downstream direction.
    down: Arc<Credit>,
}

type Streams = Arc<Mutex<BTreeMap<u64, Stream>>>;

/// Result of delivering an upstream message.
enum Passed {
    /// No action is needed: the message was delivered or queued, or the handler is gone.
    Done,
    /// The message was delivered, and this many messages should be granted to the edge.
    Grant(u32),
    /// The message was queued, and the caller must start a task that drains the backlog into this
    /// mailbox.
    CatchUp(mailbox::Sender<StreamUp>),
    /// The edge exceeded its flow-control window.
    TooMany,
}

impl Stream {
    fn new(down: Arc<Credit>) -> Self {
        Self {
            up: None,
            waiting: VecDeque::new(),
            catching_up: false,
            read: Read::default(),
            down,
        }
    }

    /// Delivers a message to the handler, or adds it to the backlog.
    fn pass(&mut self, message: StreamUp) -> Passed {
        let message = match &self.up {
            Some(up) if self.waiting.is_empty() => {
                let weight = message.weight();
                match up.try_send(message) {
                    Ok(()) => return self.noted(weight),
                    Err(mailbox::SendError::Closed(_)) => return Passed::Done,
                    Err(mailbox::SendError::Full(message)) => message,
                }
            }
            _ => message,
        };
        if self.waiting.len() >= WAITING_MAX {
            return Passed::TooMany;
        }
        self.waiting.push_back(message);
        self.catch_up()
    }

    fn noted(&mut self, weight: usize) -> Passed {
        self.read.note(weight).map_or(Passed::Done, Passed::Grant)
    }

    /// Requests a drain task if there is a backlog and no such task is running.
    fn catch_up(&mut self) -> Passed {
        match &self.up {
            Some(up) if !self.waiting.is_empty() && !self.catching_up => {
                self.catching_up = true;
                Passed::CatchUp(up.clone())
            }
            _ => Passed::Done,
        }
    }
}

/// Registers a new stream, or refuses it if the connection is at its limit. Returns `None`, and
/// changes nothing, if the call ID is already in use.
fn begin(
    streams: &mut BTreeMap<u64, Stream>,
    call: u64,
    down: &Arc<Credit>,
) -> Option<Result<(), Refusal>> {
    if streams.contains_key(&call) {
        return None;
    }
    if streams.len() >= STREAMS_MAX {
        return Some(Err(refuse::exhausted("forwarded streams", STREAMS_MAX)));
    }
    streams.insert(call, Stream::new(down.clone()));
    Some(Ok(()))
}

/// Server-side state of one connection from an edge.
pub(super) struct Session {
    forwards: Forwards,
    out: mpsc::Sender<ForwardResponse>,
    streams: Streams,
    telling: Arc<Telling>,
    calls: Arc<Semaphore>,
    disk_calls: Arc<Semaphore>,
    edge: NodeId,
    /// The edge's receive window for each stream.
    window: ForwardWindow,
    _mark: Mark,
}

impl Session {
    pub(super) fn new(
        forwards: &Forwards,
        edge: &Place,
        window: ForwardWindow,
        out: mpsc::Sender<ForwardResponse>,
    ) -> Self {
        Self {
            forwards: forwards.clone(),
            out,
            streams: Arc::default(),
            telling: Arc::default(),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            disk_calls: Arc::new(Semaphore::new(DISK_CALLS_MAX)),
            edge: edge.node,
            window,
            _mark: forwards.presence.connected(edge),
        }
    }

    /// Sends credit grants to the edge until the connection closes. This runs separately from the
    /// receive loop, so that grants never block receiving.
    pub(super) async fn tell(&self) {
        let frames = |call, news: News| vec![granted(call, news.read)];
        self.telling.tell(&self.out, frames).await;
    }

    pub(super) async fn take(&self, mut incoming: Streaming<ForwardRequest>) {
        while let Ok(Some(request)) = incoming.message().await {
            let call = request.call;
            if let Some(answer) = request.frame.and_then(|frame| self.frame(call, frame))
                && self.out.send(answer).await.is_err()
            {
                return;
            }
        }
    }

    /// Handles one frame. Returns a response if one must be sent immediately.
    fn frame(&self, call: u64, frame: forward_request::Frame) -> Option<ForwardResponse> {
        use forward_request::Frame;
        match frame {
            Frame::Up(up) if up.group != 0 => self.open(call, up),
            Frame::Up(up) => self.pass(call, StreamUp::of(up)?),
            Frame::Unary(unary) => self.unary(call, unary),
            Frame::Stop(stop) => {
                let our_fault = stop.our_fault;
                self.pass(call, StreamUp::Stop { our_fault })
            }
            Frame::Grant(grant) => {
                self.down_of(call)?.grant(grant.messages);
                None
            }
            Frame::Unread(_) => {
                self.down_of(call)?.close();
                None
            }
            Frame::Hello(_) => None,
        }
    }

    fn down_of(&self, call: u64) -> Option<Arc<Credit>> {
        let streams = self.streams.lock();
        streams.get(&call).map(|stream| stream.down.clone())
    }

    fn unary(&self, call: u64, unary: ForwardCall) -> Option<ForwardResponse> {
        let (room, what, max) = match waits_for_disk(&unary) {
            true => (&self.disk_calls, "forwarded calls waiting for the disk", DISK_CALLS_MAX),
            false => (&self.calls, "forwarded calls", CALLS_MAX),
        };
        let Ok(permit) = room.clone().try_acquire_owned() else {
            return Some(failed(call, refuse::exhausted(what, max)));
        };
        let (forwards, out, edge) = (self.forwards.clone(), self.out.clone(), self.edge);
        let answering = async move {
            let frame = match forwards.answer(edge, unary).await {
                Ok(response) => forward_response::Frame::Answer(ForwardAnswer {
                    response: Some(response),
                }),
                Err(refusal) => forward_response::Frame::Failed(refusal),
            };
            // If the edge has disconnected, it retries elsewhere.
            let _ = out.send(response(call, frame)).await;
            drop(permit);
        };
        self.spawn("forwarded call", answering);
        None
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let lane = &self.forwards.doors.shared.env.edge;
        lane.spawn(name, task).detach();
    }

    /// Delivers an upstream message to the handler of the stream with ID `call`.
    fn pass(&self, call: u64, message: StreamUp) -> Option<ForwardResponse> {
        let mut streams = self.streams.lock();
        let stream = streams.get_mut(&call)?;
        match stream.pass(message) {
            Passed::Done => None,
            Passed::Grant(messages) => {
                self.telling.note(call, |news| news.read += messages);
                None
            }
            Passed::CatchUp(up) => {
                let (streams, telling) = (self.streams.clone(), self.telling.clone());
                self.spawn("forwarded stream up", bring(call, up, streams, telling));
                None
            }
            Passed::TooMany => {
                let stream = streams.remove(&call)?;
                drop(streams);
                self.finish(stream);
                let refusal = refuse::internal("the edge exceeded the stream's flow-control window");
                Some(failed(call, refusal))
            }
        }
    }

    fn open(&self, call: u64, first: ForwardUp) -> Option<ForwardResponse> {
        let credit = Arc::new(Credit::new(self.window));
        if let Err(refusal) = begin(&mut self.streams.lock(), call, &credit)? {
            return Some(failed(call, refusal));
        }
        let (doors, edge) = (self.forwards.doors.clone(), self.edge);
        let served = Served {
            call,
            credit,
            out: self.out.clone(),
            streams: self.streams.clone(),
            telling: self.telling.clone(),
            lane: self.forwards.doors.shared.env.edge.clone(),
        };
        // Box the future, because the task would otherwise keep its memory for the lifetime of the
        // stream.
        let opening = match first.onward_to {
            0 => async move { doors.open_here(edge, first).await }.boxed(),
            _ => async move { doors.pass_stream(first).await }.boxed(),
        };
        let serving = async move {
            let last = match opening.await {
                Ok(opened) => served.serve(opened).await,
                Err(refusal) => refusal,
            };
            served.streams.lock().remove(&served.call);
            // If the edge has disconnected, the final frame is not needed.
            served.say(failed(served.call, last)).await;
        };
        self.spawn("forwarded stream", serving);
        None
    }

    /// Ends all streams after the edge has disconnected, and reports this to their handlers as a
    /// server fault.
    pub(super) fn end(&self) {
        let streams = std::mem::take(&mut *self.streams.lock());
        for stream in streams.into_values() {
            self.finish(stream);
        }
    }

    /// Ends an unregistered stream as a server fault. Messages that were already received still
    /// reach the handler, however slow it is.
    fn finish(&self, stream: Stream) {
        stream.down.close();
        let Some(up) = stream.up else {
            // The stream is not open yet. The task that opens it will find it unregistered.
            return;
        };
        let mut rest = stream.waiting;
        rest.push_back(StreamUp::Stop { our_fault: true });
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
async fn bring(call: u64, up: mailbox::Sender<StreamUp>, streams: Streams, telling: Arc<Telling>) {
    while let Ok(place) = up.reserve().await {
        let passed = {
            let mut streams = streams.lock();
            let Some(stream) = streams.get_mut(&call) else {
                return;
            };
            let Some(message) = stream.waiting.pop_front() else {
                stream.catching_up = false;
                return;
            };
            let weight = message.weight();
            place.send(message);
            stream.noted(weight)
        };
        if let Passed::Grant(messages) = passed {
            telling.note(call, |news| news.read += messages);
        }
    }
}

/// The upstream messages that the edge has sent on one stream.
struct Sent(mailbox::Receiver<StreamUp>);

impl futures::Stream for Sent {
    type Item = StreamUp;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamUp>> {
        self.0.poll_next_unpin(context)
    }
}

/// If the stream is dropped before its stop message was read, the connection broke, which is a
/// server fault.
impl ClientSide for Sent {
    fn our_fault(&self) -> bool {
        true
    }
}

/// Sends the responses of one open stream to the edge.
struct Served {
    call: u64,
    credit: Arc<Credit>,
    out: mpsc::Sender<ForwardResponse>,
    streams: Streams,
    telling: Arc<Telling>,
    lane: Lane,
}

impl Served {
    /// Serves the stream until the handler ends it. Returns the refusal for the final frame, which
    /// is empty for a normal end.
    async fn serve(&self, opened: Opened) -> Refusal {
        let (up, ups) = mailbox::bounded("stream.up", STREAM_UP_BOUND);
        if !self.enter(up) {
            // The edge disconnected or exceeded its window while the stream was opening, so no
            // client was attached.
            return Refusal::default();
        }
        let mut downs = opened.join(Box::pin(Sent(ups)));
        loop {
            match self.next(&mut downs).await {
                Some(Some(StreamDown::Message(message))) => {
                    let frame = forward_response::Frame::Down(ForwardDown {
                        response: Some(*message),
                    });
                    if !self.say(response(self.call, frame)).await {
                        return self.end(downs).await;
                    }
                }
                Some(Some(StreamDown::Failed(refusal))) => return *refusal,
                Some(None) => return Refusal::default(),
                None => return self.end(downs).await,
            }
        }
    }

    /// Discards responses after the reader has gone, until the handler has seen the stop message
    /// and its cause and ends the stream.
    async fn end(&self, mut downs: Downs) -> Refusal {
        while downs.next().await.is_some() {}
        Refusal::default()
    }

    /// Attaches the handler's mailbox to the stream. Returns false if the stream has already ended.
    fn enter(&self, up: mailbox::Sender<StreamUp>) -> bool {
        let mut streams = self.streams.lock();
        let Some(stream) = streams.get_mut(&self.call) else {
            return false;
        };
        stream.up = Some(up);
        let passed = stream.catch_up();
        drop(streams);
        if let Passed::CatchUp(up) = passed {
            let bringing = bring(self.call, up, self.streams.clone(), self.telling.clone());
            self.lane.spawn("forwarded stream up", bringing).detach();
        }
        true
    }

    /// Queues a frame on the connection, waiting for space if needed. Resolves to false if the
    /// connection is closed. The waiting future is boxed, so that an idle stream reserves no memory
    /// for a frame.
    fn say(&self, frame: ForwardResponse) -> impl Future<Output = bool> {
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
    async fn next(&self, downs: &mut Downs) -> Option<Option<StreamDown>> {
        let pulled = poll_fn(|context| match self.credit.watch(context) {
            Room::Closed => Poll::Ready(None),
            Room::None => Poll::Pending,
            Room::Some => downs.poll_next_unpin(context).map(Some),
        });
        let message = pulled.await?;
        if let Some(message @ StreamDown::Message(_)) = &message {
            self.credit.spend(message.weight());
        }
        Some(message)
    }
}

fn response(call: u64, frame: forward_response::Frame) -> ForwardResponse {
    ForwardResponse {
        call,
        frame: Some(frame),
    }
}

/// Builds a frame that grants credit for `messages` messages.
fn granted(call: u64, messages: u32) -> ForwardResponse {
    response(
        call,
        forward_response::Frame::Grant(ForwardGrant { messages }),
    )
}

/// Builds the final frame of a call or stream. An empty refusal ends a stream normally.
fn failed(call: u64, refusal: Refusal) -> ForwardResponse {
    response(call, forward_response::Frame::Failed(refusal))
}

#[cfg(test)]
mod tests {
    use pb::api::v1::ErrorReason;

    use super::*;

    #[test]
    fn stream_over_the_connection_limit_is_refused() {
        let mut streams = BTreeMap::new();
        let down = Arc::new(Credit::new(WINDOW));
        for call in 0..STREAMS_MAX as u64 {
            assert_eq!(begin(&mut streams, call, &down), Some(Ok(())));
        }
        assert_eq!(begin(&mut streams, 0, &down), None, "the call ID is already in use");
        let refused = begin(&mut streams, u64::MAX, &down).unwrap().unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::ResourceExhausted);
        assert!(refused.retry_after_ms > 0);
        streams.pop_first();
        assert_eq!(begin(&mut streams, u64::MAX, &down), Some(Ok(())));
    }

    #[test]
    fn edge_that_exceeds_its_window_is_detected() {
        let mut stream = Stream::new(Arc::new(Credit::new(WINDOW)));
        let (up, _ups) = mailbox::bounded("test.up", 1);
        stream.up = Some(up);
        let mut passed = || stream.pass(StreamUp::Stop { our_fault: false });
        assert!(matches!(passed(), Passed::Done));
        assert!(matches!(passed(), Passed::CatchUp(_)));
        for _ in 1..WAITING_MAX {
            assert!(matches!(passed(), Passed::Done));
        }
        assert!(matches!(passed(), Passed::TooMany));
    }
}
