//! The edge's end of a stream that is forwarded to another node. It is driven by the task that
//! polls it.
//!
//! The stream applies backpressure: it reads nothing from the client while it has no credit or the
//! connection's send queue is full. However the client's side ends, the leader is notified, along
//! with whether the server or the client caused it.
//!
//! See `conn` for the connection and `session` for the leader's end.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use pb::raft::v1::{ForwardRequest, forward_request};
use ports::{Opened, StreamDown, StreamUp, Ups};
use runtime::mailbox;
use tokio::sync::mpsc::error::TrySendError;

use super::conn::Conn;
use super::credit::{Credit, Read, Room};

/// A client stream that is forwarded to the leader on another node.
pub(super) struct Forwarded {
    pub(super) conn: Arc<Conn>,
    pub(super) call: u64,
    /// Upstream credit granted by the leader.
    pub(super) credit: Arc<Credit>,
    pub(super) down: mailbox::Receiver<StreamDown>,
    /// Downstream messages that were read but not yet granted back to the leader.
    pub(super) read: Read,
    pub(super) client: Client,
    /// A pending send that is waiting for space in the connection's queue.
    pub(super) sending: Option<BoxFuture<'static, ()>>,
}

/// State of the client's side of a forwarded stream.
pub(super) enum Client {
    /// No client is attached yet.
    Awaited,
    /// The client is attached and can send requests.
    On(Ups),
    /// The client's side has ended, and the leader has been notified.
    Over,
}

impl Forwarded {
    /// Converts this into a stream that starts once the client's requests are attached.
    pub(super) fn opened(mut self) -> Opened {
        Opened::new(move |ups| {
            self.client = Client::On(ups);
            Box::pin(self)
        })
    }

    fn note_read(&mut self, message: Option<&StreamDown>) {
        if let Some(message @ StreamDown::Message(_)) = message
            && let Some(granted) = self.read.note(message.weight())
        {
            let telling = &self.conn.telling;
            telling.note(self.call, |news| news.read += granted);
        }
    }

    /// Polls the client's next message. The client is not read while there is no credit or the
    /// previous message is still waiting for queue space.
    fn poll_up(&mut self, context: &mut Context<'_>) -> Poll<Option<StreamUp>> {
        if let Some(sending) = &mut self.sending {
            ready!(sending.poll_unpin(context));
            self.sending = None;
        }
        let Client::On(ups) = &mut self.client else {
            return Poll::Pending;
        };
        match self.credit.watch(context) {
            Room::Some => ups.poll_next_unpin(context),
            Room::None | Room::Closed => Poll::Pending,
        }
    }

    /// Sends a message upstream, or holds it until the connection's queue has space.
    fn send(&mut self, message: StreamUp) {
        self.credit.spend(message.weight());
        let Some(up) = message.into_forward() else {
            return;
        };
        let frame = ForwardRequest {
            call: self.call,
            frame: Some(forward_request::Frame::Up(up)),
        };
        // A closed connection needs no handling here, because it also ends the downstream
        // direction.
        if let Err(TrySendError::Full(frame)) = self.conn.out.try_send(frame) {
            let out = self.conn.out.clone();
            let sending = async move {
                let _ = out.send(frame).await;
            };
            self.sending = Some(sending.boxed());
        }
    }

    fn stop(&mut self, our_fault: bool) {
        self.client = Client::Over;
        self.conn
            .telling
            .note(self.call, |news| news.stop = Some(our_fault));
    }
}

/// Downstream messages take priority. One poll sends no more upstream than the leader has granted.
impl Stream for Forwarded {
    type Item = StreamDown;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamDown>> {
        let this = self.get_mut();
        loop {
            if let Poll::Ready(message) = this.down.poll_next_unpin(context) {
                this.note_read(message.as_ref());
                return Poll::Ready(message);
            }
            match ready!(this.poll_up(context)) {
                Some(StreamUp::Stop { our_fault }) => this.stop(our_fault),
                Some(message) => this.send(message),
                None => this.stop(false),
            }
        }
    }
}

impl Drop for Forwarded {
    fn drop(&mut self) {
        let stop = match &self.client {
            // The stream was dropped before a client attached, which may have been the server's
            // fault.
            Client::Awaited => Some(true),
            Client::On(ups) => Some(ups.our_fault()),
            Client::Over => None,
        };
        self.conn.unread(self.call, stop);
    }
}
