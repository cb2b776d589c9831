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
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use pb::api::v1::Refusal;
use pb::raft::v1::{
    ForwardCall, ForwardGrant, ForwardRequest, ForwardResponse, ForwardStop, ForwardUnread,
    ForwardUp, ForwardWindow, forward_answer, forward_request, forward_response,
};
use ports::StreamDown;
use runtime::mailbox;
use tokio::sync::{Notify, mpsc, oneshot};

use super::credit::{Credit, Read, WINDOW};
use super::forwarded::{Client, Forwarded};
use super::news::{News, Telling};
use crate::refuse;

/// Maximum number of calls and streams in flight on one connection: a node's 20,000 streams plus
/// its unary calls, rounded up. Further ones are refused.
const CALLS_MAX: usize = 32_768;
/// Capacity of a stream's downstream queue at the edge: the window granted to the leader, plus one
/// slot for a final error.
const STREAM_DOWN_BOUND: usize = WINDOW.messages as usize + 1;

/// The call or stream that is registered under a call ID.
enum Waiter {
    Call(oneshot::Sender<Result<forward_answer::Response, Refusal>>),
    Stream(Reader),
}

/// The receiving end of a forwarded stream.
struct Reader {
    give: mailbox::Sender<StreamDown>,
    /// Completed by the first response, which shows whether the leader accepted or refused the
    /// stream.
    opened: Option<oneshot::Sender<Result<(), Refusal>>>,
    /// Flow-control credit for the upstream direction.
    up: Arc<Credit>,
}

/// Closes the upstream credit, so that an ended stream sends nothing more.
impl Drop for Reader {
    fn drop(&mut self) {
        self.up.close();
    }
}

/// Reason that a forwarded call ended without a response.
#[derive(Debug)]
pub(super) enum CallEnd {
    /// The request was not sent.
    NotSent(Refusal),
    /// The request was sent, and then the connection broke or the deadline passed.
    Broken,
}

/// An open connection to one peer.
pub(super) struct Conn {
    pub(super) out: mpsc::Sender<ForwardRequest>,
    /// The peer's receive window for each stream.
    window: ForwardWindow,
    table: Mutex<BTreeMap<u64, Waiter>>,
    /// Grants and end-of-stream events that are waiting to be sent to the peer.
    pub(super) telling: Telling,
    last: AtomicU64,
    /// Signals the link's task to close the connection.
    pub(super) cut: Notify,
}

impl Conn {
    pub(super) fn new(out: mpsc::Sender<ForwardRequest>, window: ForwardWindow) -> Arc<Self> {
        Arc::new(Self {
            out,
            window,
            table: Mutex::default(),
            telling: Telling::default(),
            last: AtomicU64::new(0),
            cut: Notify::new(),
        })
    }

    pub(super) fn is_closed(&self) -> bool {
        self.out.is_closed()
    }

    fn enter(&self, waiter: Waiter) -> Result<u64, Refusal> {
        let mut table = self.table.lock();
        if table.len() >= CALLS_MAX {
            return Err(refuse::exhausted("calls to the leader", CALLS_MAX));
        }
        let call = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        table.insert(call, waiter);
        Ok(call)
    }

    /// Sends a unary call and waits for the response. The caller must apply a timeout.
    pub(super) async fn call(
        self: &Arc<Self>,
        request: ForwardCall,
    ) -> Result<Result<forward_answer::Response, Refusal>, CallEnd> {
        let (answer, answered) = oneshot::channel();
        let call = self.enter(Waiter::Call(answer)).map_err(CallEnd::NotSent)?;
        let _leave = Leave {
            conn: self,
            call,
            armed: true,
        };
        let frame = ForwardRequest {
            call,
            frame: Some(forward_request::Frame::Unary(request)),
        };
        if self.out.send(frame).await.is_err() {
            return Err(CallEnd::NotSent(refuse::not_leader(None)));
        }
        answered.await.map_err(|_| CallEnd::Broken)
    }

    /// Opens a stream and waits for its first response. The caller must apply a timeout.
    pub(super) async fn open(self: &Arc<Self>, first: ForwardUp) -> Result<Forwarded, Refusal> {
        let (give, down) = mailbox::bounded("forward.down", STREAM_DOWN_BOUND);
        let (opened, opening) = oneshot::channel();
        let credit = Arc::new(Credit::new(self.window));
        let call = self.enter(Waiter::Stream(Reader {
            give,
            opened: Some(opened),
            up: credit.clone(),
        }))?;
        let leave = Leave {
            conn: self,
            call,
            armed: true,
        };
        let frame = ForwardRequest {
            call,
            frame: Some(forward_request::Frame::Up(first)),
        };
        if self.out.send(frame).await.is_err() {
            return Err(refuse::not_leader(None));
        }
        // If the connection broke before the first response, the client has seen nothing, so the
        // open can be retried.
        opening
            .await
            .unwrap_or_else(|_| Err(refuse::not_leader(None)))?;
        leave.disarm();
        Ok(Forwarded {
            conn: self.clone(),
            call,
            credit,
            down,
            read: Read::default(),
            client: Client::Awaited,
            sending: None,
        })
    }

    /// Dispatches a received frame to its call or stream.
    pub(super) fn deliver(&self, response: ForwardResponse) {
        use forward_response::Frame;
        match response.frame {
            Some(Frame::Down(down)) => {
                if let Some(message) = down.response {
                    self.give(response.call, StreamDown::Message(Box::new(message)));
                }
            }
            Some(Frame::Answer(answer)) => {
                let answer = answer
                    .response
                    .ok_or_else(|| refuse::internal("the peer sent an empty response"));
                self.answer(response.call, answer);
            }
            Some(Frame::Failed(refusal)) => self.fail(response.call, refusal),
            Some(Frame::Grant(grant)) => {
                if let Some(Waiter::Stream(reader)) = self.table.lock().get(&response.call) {
                    reader.up.grant(grant.messages);
                }
            }
            Some(Frame::Hello(_)) | None => {}
        }
    }

    fn answer(&self, call: u64, answer: Result<forward_answer::Response, Refusal>) {
        if let Some(Waiter::Call(waiting)) = self.table.lock().remove(&call) {
            // The caller may have stopped waiting.
            let _ = waiting.send(answer);
        }
    }

    fn give(&self, call: u64, message: StreamDown) {
        let mut table = self.table.lock();
        let Some(Waiter::Stream(reader)) = table.get_mut(&call) else {
            return;
        };
        if let Some(opened) = reader.opened.take() {
            // A caller that stopped waiting also removes the stream from the table.
            let _ = opened.send(Ok(()));
        }
        if reader.give.len() < STREAM_DOWN_BOUND - 1 && reader.give.try_send(message).is_ok() {
            return;
        }
        // The reader is gone or the leader exceeded its window. End only this stream.
        let ended = table.remove(&call);
        drop(table);
        if let Some(Waiter::Stream(reader)) = ended {
            let refusal = refuse::internal("the leader exceeded the stream's flow-control window");
            // If the reader is gone, it does not need the error.
            let _ = reader.give.try_send(StreamDown::Failed(Box::new(refusal)));
        }
        self.note_end(call, Some(true));
    }

    /// Ends a stream whose reader was dropped. Does nothing if the leader already ended it.
    ///
    /// `stop` is `Some(true)` if the server caused the end, `Some(false)` if the client did, and
    /// `None` if the leader was already notified that the client sends nothing more.
    pub(super) fn unread(&self, call: u64, stop: Option<bool>) {
        let ended = self.table.lock().remove(&call);
        if ended.is_some() {
            self.note_end(call, stop);
        }
    }

    fn note_end(&self, call: u64, stop: Option<bool>) {
        self.telling.note(call, |news| {
            news.unread = true;
            news.stop = news.stop.or(stop);
        });
    }

    /// Sends pending stream events to the peer until the connection closes.
    pub(super) async fn tell(&self) {
        self.telling.tell(&self.out, frames).await;
    }

    fn fail(&self, call: u64, refusal: Refusal) {
        match self.table.lock().remove(&call) {
            Some(Waiter::Call(waiting)) => drop(waiting.send(Err(refusal))),
            Some(Waiter::Stream(mut reader)) => match reader.opened.take() {
                Some(opened) => drop(opened.send(Err(refusal))),
                // An empty refusal is a normal end of stream. For an error, the queue has a
                // reserved slot.
                None if refusal != Refusal::default() => {
                    let _ = reader.give.try_send(StreamDown::Failed(Box::new(refusal)));
                }
                None => {}
            },
            None => {}
        }
    }

    /// Fails all pending calls and streams after the connection has closed.
    pub(super) fn end(&self) {
        self.table.lock().clear();
    }
}

/// Guard that unregisters a call if its caller stops waiting.
struct Leave<'a> {
    conn: &'a Conn,
    call: u64,
    armed: bool,
}

impl Leave<'_> {
    /// Keeps the call registered, because its stream is now open.
    fn disarm(mut self) {
        self.armed = false;
    }
}

impl Drop for Leave<'_> {
    fn drop(&mut self) {
        if !self.armed {
            return;
        }
        let waiter = self.conn.table.lock().remove(&self.call);
        if matches!(waiter, Some(Waiter::Stream(_))) {
            // The caller gave up while waiting for the server, so this counts as a server fault.
            self.conn.note_end(self.call, Some(true));
        }
    }
}

/// Converts the pending events of a stream into request frames.
fn frames(call: u64, news: News) -> Vec<ForwardRequest> {
    use forward_request::Frame;
    let read = match news {
        News { unread: true, .. } => Some(Frame::Unread(ForwardUnread {})),
        News { read: 0, .. } => None,
        News { read, .. } => Some(Frame::Grant(ForwardGrant { messages: read })),
    };
    let stop = news
        .stop
        .map(|our_fault| Frame::Stop(ForwardStop { our_fault }));
    let frames = read.into_iter().chain(stop).map(Some);
    frames.map(|frame| ForwardRequest { call, frame }).collect()
}
