//! Drives a bidirectional client stream at the edge. Polling the response stream moves messages in
//! both directions, so no task is spawned.
//!
//! Messages keep their order. Unless the client ends the stream itself, the stream ends with a
//! reason, alternative endpoints and a resume cursor. Nothing is produced ahead of the reader, so a
//! client that stops reading is not read from either (backpressure).
//!
//! `customer_stream` and `agent_stream` interpret the messages, `inbound` handles the request
//! direction, and `ports::LeaderClient` finds the leader.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use pb::api::v1::{ErrorReason, Refusal, StreamEnded};
use pb::raft::v1::{ForwardUp, forward_down, forward_up};
use ports::{Downs, Opened, StreamDown};
use runtime::trace::TraceParent;
use tokio::time::{Instant, Sleep, sleep, timeout};
use tonic::Status;

use super::Edge;
use super::streams::{Direction, Phase, Ticket};
use super::ups::{ClientUps, RefusedHere, Tracing, broken};
use crate::errors::{self, internal, node_draining, not_leader, stream_protocol};
use crate::limits;

/// A boxed response stream in the form that tonic expects.
pub(crate) type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// What the edge does with a message from the client.
pub(crate) enum Upward<Down> {
    /// Forward the message to the leader.
    Pass(forward_up::Request),
    /// Send this refusal to the client and keep the stream open.
    Refuse(Down),
    /// End the stream because the message violates the protocol.
    Violation(Refusal),
}

/// How the leader's final message ends a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The message carries a reason for the client.
    Said,
    /// The client has half-closed and every request has a response, so the call ends without an
    /// error. A stream that closes without a final message has lost its connection to the leader.
    Quiet,
}

impl End {
    /// Classifies the leader's final message.
    pub(crate) fn of(ended: &StreamEnded) -> Self {
        match ended.reason() {
            ErrorReason::Unspecified => Self::Quiet,
            _ => Self::Said,
        }
    }
}

/// The edge behavior that differs between customer streams and agent streams.
pub(crate) trait Kind: Send + Unpin + Sized + 'static {
    /// The type of message that the client sends.
    type Up: Send + 'static;
    /// The type of message that the client receives.
    type Down: Send + Unpin + 'static;
    /// The parameters from the first message that are needed to validate later ones.
    type Began: Send + Unpin + 'static;

    /// Validates the first message and builds the request that opens the stream at the leader.
    fn begin(edge: &Edge, first: Self::Up) -> Result<(Self::Began, ForwardUp), Refusal>;
    /// Merges responses from other cells into the opened stream. By default, returns the stream
    /// unchanged.
    fn join(_edge: &Edge, _began: &Self::Began, opened: Opened) -> Opened {
        opened
    }
    /// Validates a client message after the first.
    fn up(began: &Self::Began, message: Self::Up) -> Upward<Self::Down>;
    /// Processes a message from the leader: updates the cursor and fills in edge-only fields.
    /// Returns `None` if the message is for another kind of stream.
    fn down(&mut self, edge: &Edge, message: forward_down::Response) -> Option<Self::Down>;
    /// Processes a message that the edge itself generated, before it is sent to the client.
    fn own(&mut self, message: Self::Down) -> Self::Down;
    /// Builds the message that reports that service is interrupted and nothing can be acknowledged
    /// for now.
    fn interrupted(since_ms: u64) -> Self::Down;
    /// Builds the message that ends the stream.
    fn ended(ended: StreamEnded) -> Self::Down;
    /// Returns how `message` ends the stream, or `None` if it is not a final message.
    fn end(message: &Self::Down) -> Option<End>;
    /// Returns the cursor from which the client would resume if it has not received anything yet.
    fn first_cursor(began: &Self::Began) -> u64;
    /// Sets the initial resume cursor.
    fn set_cursor(&mut self, cursor: u64);
    /// Returns the cursor from which the client would resume.
    fn cursor(&self) -> u64;
}

/// A source of client messages.
pub(crate) trait Inbound<Up>:
    Stream<Item = Result<Up, Status>> + Send + Unpin + 'static
{
}

impl<Up, I> Inbound<Up> for I where I: Stream<Item = Result<Up, Status>> + Send + Unpin + 'static {}

/// A stream that the leader has accepted.
struct Begun {
    downs: Downs,
    cursor: u64,
}

type Opening = BoxFuture<'static, Result<Begun, Refusal>>;

/// Starts a client stream. The response stream is returned immediately, before the first message
/// arrives.
///
/// `trace_parent` is the client's trace context. Each traced message gets its own span.
///
/// # Errors
///
/// Fails if the node is draining or has reached its stream limit.
pub(crate) fn start<K: Kind + Default>(
    edge: &Edge,
    inbound: impl Inbound<K::Up>,
    asked: Option<TraceParent>,
) -> Result<Responses<K::Down>, Status> {
    let node = edge.cluster().node_name();
    if edge.cluster().draining() {
        return Err(errors::status(node_draining(&node)));
    }
    let ticket = edge.streams().enter(&node).map_err(errors::status)?;
    let refused = Arc::new(RefusedHere::new(ticket.signal.clone()));
    let opening = open::<K, _>(edge.clone(), inbound, refused.clone(), asked);
    Ok(Box::pin(Downwards {
        kind: K::default(),
        edge: edge.clone(),
        ticket,
        refused,
        source: Source::Opening(opening.boxed()),
        begun: false,
        heard: Instant::now(),
        last_words: VecDeque::new(),
    }))
}

/// Reads the first message and opens the stream at the leader.
async fn open<K: Kind, I: Inbound<K::Up>>(
    edge: Edge,
    mut inbound: I,
    refused: Arc<RefusedHere<K::Down>>,
    asked: Option<TraceParent>,
) -> Result<Begun, Refusal> {
    let first = timeout(limits::FIRST_MESSAGE_WAIT, inbound.next())
        .await
        .map_err(|_| stream_protocol("timed out waiting for the first message; send it immediately after opening the stream"))?
        .ok_or_else(|| stream_protocol("the client closed the stream before sending the first message"))?
        .map_err(|status| {
            broken(&status).unwrap_or_else(|| stream_protocol("the client disconnected before sending the first message"))
        })?;
    let (began, first) = K::begin(&edge, first)?;
    let opened = timeout(limits::OPEN_STREAM_WAIT, edge.door().open(first))
        .await
        .map_err(|_| not_leader(None))??;
    let cursor = K::first_cursor(&began);
    let opened = K::join(&edge, &began, opened);
    let tracing = Tracing {
        tracer: edge.tracer().clone(),
        asked,
    };
    let ups = ClientUps::<K, I>::new(began, inbound, refused, tracing);
    let downs = opened.join(Box::pin(ups));
    Ok(Begun { downs, cursor })
}

enum Source {
    /// Waiting for the leader to accept the stream.
    Opening(Opening),
    /// The stream is open.
    Open(Downs),
    /// The node is draining. The leader has been asked to stop, and its responses are forwarded
    /// until the timer fires.
    Draining(Downs, Pin<Box<Sleep>>),
    /// Only the queued final messages remain.
    Over,
}

/// The response stream to a client, polled by the client's connection.
struct Downwards<K: Kind> {
    kind: K,
    edge: Edge,
    ticket: Ticket,
    refused: Arc<RefusedHere<K::Down>>,
    source: Source,
    begun: bool,
    heard: Instant,
    last_words: VecDeque<Result<K::Down, Status>>,
}

/// An event that the response stream reacts to.
enum Heard<Down> {
    Opened(Result<Begun, Refusal>),
    Owner(Option<StreamDown>),
    Refused(Down),
    /// The client violated the protocol.
    Violated,
    /// The node started draining.
    Draining,
    /// The grace period for the leader's last responses expired.
    Late,
}

impl<K: Kind> Stream for Downwards<K> {
    type Item = Result<K::Down, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            if let Some(word) = this.last_words.pop_front() {
                return Poll::Ready(Some(word));
            }
            if matches!(this.source, Source::Over) {
                return Poll::Ready(None);
            }
            let heard = std::task::ready!(this.poll_hear(context));
            if let Some(message) = this.on(heard) {
                return Poll::Ready(Some(Ok(message)));
            }
        }
    }
}

impl<K: Kind> Downwards<K> {
    fn poll_hear(&mut self, context: &mut Context<'_>) -> Poll<Heard<K::Down>> {
        // Check for termination first, so that neither a slow client nor a busy leader can delay
        // the end of the stream.
        if let Some(heard) = self.hear_the_end(context) {
            return Poll::Ready(heard);
        }
        let polled = match &mut self.source {
            Source::Opening(opening) => opening.poll_unpin(context).map(Heard::Opened),
            Source::Open(downs) | Source::Draining(downs, _) => {
                downs.poll_next_unpin(context).map(Heard::Owner)
            }
            Source::Over => Poll::Pending,
        };
        match polled {
            // A violation also closes the leader's side. Report the violation rather than a lost
            // connection.
            Poll::Ready(Heard::Owner(None)) if self.ticket.signal.violation().is_some() => {
                return Poll::Ready(Heard::Violated);
            }
            Poll::Ready(heard) => return Poll::Ready(heard),
            Poll::Pending => {}
        }
        self.ticket.signal.watch(Direction::Down, context);
        // Polling the leader's stream also reads client messages, which may have produced a refusal
        // or changed the phase.
        if let Some(refused) = self.refused.take() {
            return Poll::Ready(Heard::Refused(refused));
        }
        match self.hear_the_end(context) {
            Some(heard) => Poll::Ready(heard),
            None => Poll::Pending,
        }
    }

    /// Returns the event that ends the stream, if one is due.
    fn hear_the_end(&mut self, context: &mut Context<'_>) -> Option<Heard<K::Down>> {
        match (self.ticket.signal.phase(), &mut self.source) {
            (Phase::Violated, _) => Some(Heard::Violated),
            (_, Source::Draining(_, by)) => {
                by.poll_unpin(context).is_ready().then_some(Heard::Late)
            }
            (Phase::Draining, _) => Some(Heard::Draining),
            _ => None,
        }
    }

    fn on(&mut self, heard: Heard<K::Down>) -> Option<K::Down> {
        match heard {
            Heard::Opened(Ok(Begun { downs, cursor })) => {
                self.kind.set_cursor(cursor);
                self.source = Source::Open(downs);
            }
            Heard::Opened(Err(refusal)) => self.fail(refusal),
            Heard::Owner(Some(StreamDown::Message(message))) => return self.taken(*message),
            Heard::Owner(Some(StreamDown::Failed(refusal))) => self.end(*refusal),
            Heard::Owner(None) => self.end(not_leader(None)),
            Heard::Refused(refused) => return Some(self.kind.own(refused)),
            Heard::Violated | Heard::Late => self.signalled(),
            Heard::Draining => match std::mem::replace(&mut self.source, Source::Over) {
                Source::Open(downs) => {
                    let by = Box::pin(sleep(limits::LAST_ANSWERS_WAIT));
                    self.source = Source::Draining(downs, by);
                }
                _ => self.signalled(),
            },
        }
        None
    }

    fn taken(&mut self, message: forward_down::Response) -> Option<K::Down> {
        self.heard = Instant::now();
        self.begun = true;
        let Some(message) = self.kind.down(&self.edge, message) else {
            self.fail(internal(
                "the leader's response does not match the stream type",
            ));
            return None;
        };
        match K::end(&message) {
            None => Some(message),
            Some(End::Said) => {
                self.source = Source::Over;
                Some(message)
            }
            // The leader stopped because this edge is ending the stream, so report the edge's
            // reason.
            Some(End::Quiet) if self.ticket.signal.phase() >= Phase::Draining => {
                self.signalled();
                None
            }
            // The client half-closed and every request has a response.
            Some(End::Quiet) => {
                self.source = Source::Over;
                self.say_refused();
                None
            }
        }
    }

    fn signalled(&mut self) {
        match self.ticket.signal.violation().cloned() {
            Some(refusal) => self.fail(refusal),
            None => self.end(node_draining(&self.edge.cluster().node_name())),
        }
    }

    /// Queues the edge's pending refusals so that they are delivered before the stream ends.
    fn say_refused(&mut self) {
        while let Some(refused) = self.refused.take() {
            let refused = self.kind.own(refused);
            self.last_words.push_back(Ok(refused));
        }
    }

    /// Ends the call with a gRPC error status.
    fn fail(&mut self, refusal: Refusal) {
        self.source = Source::Over;
        self.say_refused();
        self.last_words.push_back(Err(errors::status(refusal)));
    }

    /// Ends the stream with the reason, endpoints and cursor that the client needs to resume on
    /// another node.
    fn end(&mut self, mut refusal: Refusal) {
        // A draining node transfers its leaderships first. Report the drain, which is the real
        // cause, rather than `NOT_LEADER`.
        if refusal.reason() == ErrorReason::NotLeader && self.edge.cluster().draining() {
            refusal = node_draining(&self.edge.cluster().node_name());
        }
        let reason = refusal.reason();
        // End with an error status if the stream never opened, because there is nothing to resume,
        // or if the refusal is final.
        if !self.begun || !resumable(reason) {
            return self.fail(refusal);
        }
        self.source = Source::Over;
        self.say_refused();
        if matches!(
            reason,
            ErrorReason::NotLeader | ErrorReason::QuorumLost | ErrorReason::OutcomeUnknown
        ) {
            let since_ms = u64::try_from(self.heard.elapsed().as_millis()).unwrap_or(u64::MAX);
            let interrupted = self.kind.own(K::interrupted(since_ms));
            self.last_words.push_back(Ok(interrupted));
        }
        let ended = StreamEnded {
            reason: refusal.reason,
            endpoints: self.edge.cluster().endpoints(),
            cursor: self.kind.cursor(),
            retry_after_ms: refusal.retry_after_ms,
        };
        let ended = self.kind.own(K::ended(ended));
        self.last_words.push_back(Ok(ended));
    }
}

/// Returns true if a stream that ended for this reason can be resumed from its cursor on another
/// node.
fn resumable(reason: ErrorReason) -> bool {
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
#[path = "stream_test.rs"]
mod stream_test;
