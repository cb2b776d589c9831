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
use platform::tasks::mailbox;
use ports::{OpenedStream, RequestStream, StreamRequest, StreamResponse};
use proto_internal::raft::v1::{ForwardRequest, forward_request};
use tokio::sync::mpsc::error::TrySendError;

use super::conn::ForwardConn;
use super::flow_control::{CreditStatus, GrantTracker, SendCredit};

/// A client stream that is forwarded to the leader on another node.
pub(super) struct ForwardedStream {
    pub(super) conn: Arc<ForwardConn>,
    pub(super) call: u64,
    /// Flow-control credit that the leader has granted for sending it the client's messages.
    pub(super) credit: Arc<SendCredit>,
    pub(super) down: mailbox::Receiver<StreamResponse>,
    /// Messages from the leader that were read but not yet returned to it as flow-control credit.
    pub(super) grants: GrantTracker,
    pub(super) client: ClientSide,
    /// A pending send that is waiting for space in the connection's queue.
    pub(super) sending: Option<BoxFuture<'static, ()>>,
}

/// State of the client's side of a forwarded stream.
pub(super) enum ClientSide {
    /// No client is attached yet.
    Unattached,
    /// The client is attached and can send requests.
    Attached(RequestStream),
    /// The client's side has ended, and the leader has been notified.
    Ended,
}

impl ForwardedStream {
    /// Converts this into a stream that starts once the client's requests are attached.
    pub(super) fn into_opened(mut self) -> OpenedStream {
        OpenedStream::new(move |requests| {
            self.client = ClientSide::Attached(requests);
            Box::pin(self)
        })
    }

    fn record_read(&mut self, message: Option<&StreamResponse>) {
        if let Some(message @ StreamResponse::Message(_)) = message
            && let Some(granted) = self.grants.record_read(message.estimated_bytes())
        {
            let events = &self.conn.events;
            events.record(self.call, |pending| pending.granted += granted);
        }
    }

    /// Polls the client's next message. The client is not read while there is no credit or the
    /// previous message is still waiting for queue space.
    fn poll_up(&mut self, context: &mut Context<'_>) -> Poll<Option<StreamRequest>> {
        if let Some(sending) = &mut self.sending {
            ready!(sending.poll_unpin(context));
            self.sending = None;
        }
        let ClientSide::Attached(requests) = &mut self.client else {
            return Poll::Pending;
        };
        match self.credit.poll_status(context) {
            CreditStatus::Available => requests.poll_next_unpin(context),
            CreditStatus::Exhausted | CreditStatus::Closed => Poll::Pending,
        }
    }

    /// Sends a client's message to the leader, or holds it until the connection's queue has space.
    fn send(&mut self, message: StreamRequest) {
        self.credit.spend(message.estimated_bytes());
        let Some(up) = message.into_forward() else {
            return;
        };
        let frame = ForwardRequest {
            call: self.call,
            frame: Some(forward_request::Frame::StreamRequest(up)),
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

    fn stop(&mut self, server_fault: bool) {
        self.client = ClientSide::Ended;
        self.conn.events.record(self.call, |pending| pending.stop = Some(server_fault));
    }
}

/// Messages from the leader take priority. One poll sends no more client messages than the leader
/// has granted credit for.
impl Stream for ForwardedStream {
    type Item = StreamResponse;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<StreamResponse>> {
        let this = self.get_mut();
        loop {
            if let Poll::Ready(message) = this.down.poll_next_unpin(context) {
                this.record_read(message.as_ref());
                return Poll::Ready(message);
            }
            match ready!(this.poll_up(context)) {
                Some(StreamRequest::Stop { server_caused: server_fault }) => {
                    this.stop(server_fault)
                }
                Some(message) => this.send(message),
                None => this.stop(false),
            }
        }
    }
}

impl Drop for ForwardedStream {
    fn drop(&mut self) {
        let stop = match &self.client {
            // The stream was dropped before a client attached, which may have been the server's
            // fault.
            ClientSide::Unattached => Some(true),
            ClientSide::Attached(requests) => Some(requests.server_caused()),
            ClientSide::Ended => None,
        };
        self.conn.close_reader(self.call, stop);
    }
}
