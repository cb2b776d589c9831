//! An append session: pipelined appends from one group to one peer.
//!
//! Up to [`APPENDS_IN_FLIGHT_MAX`] appends are in flight, and responses arrive in the order of the
//! appends. The session fails if the oldest append misses its deadline, which grows with the bytes
//! in flight. openraft decides which entries to send.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;

use futures::{Stream, StreamExt};
use mutants::{Mutant, planted};
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use pb::raft::v1 as pb;
use tokio::time::{Instant, Sleep};

use super::held::{HeldBy, Turn};
use super::link::{Answer, Call};
use super::{APPEND_BYTES_IN_FLIGHT_MAX, APPENDS_IN_FLIGHT_MAX};
use crate::types::{LogId, Types};
use crate::wire;

/// The result of one append in a session.
pub(crate) type SessionItem = Result<StreamAppendResult<Types>, RPCError<Types>>;

/// The minimum assumed bandwidth between nodes, in bytes per second, used to extend append
/// deadlines. A new WAN connection is in TCP slow start, and closing it for being slow would only
/// restart that phase.
const LINK_BYTES_PER_S: u64 = 128 * 1024;

/// An append that has been sent but not acknowledged.
struct Sent {
    at: Instant,
    /// The deadline for the response.
    due: Instant,
    bytes: usize,
}

/// An append session in progress.
pub(crate) struct Session<S> {
    call: Call,
    input: S,
    held: HeldBy,
    input_ended: bool,
    over: bool,
    sent: VecDeque<Sent>,
    /// The last entry sent. Used only by the `CommitWithoutQuorum` mutant, which treats it as
    /// acknowledged.
    sent_to: Option<LogId>,
    bytes: usize,
    answer_within: Duration,
    timer: Pin<Box<Sleep>>,
}

/// The next event to handle in a session.
enum Event {
    Answer(Option<Answer>),
    Input(Option<AppendEntriesRequest<Types>>),
    Timer,
}

impl<S> Session<S> {
    pub(super) fn new(call: Call, (input, held): (S, HeldBy), answer_within: Duration) -> Self {
        Self {
            call,
            input,
            held,
            input_ended: false,
            over: false,
            sent: VecDeque::with_capacity(APPENDS_IN_FLIGHT_MAX),
            sent_to: None,
            bytes: 0,
            answer_within,
            timer: Box::pin(tokio::time::sleep(answer_within)),
        }
    }

    /// Converts the session into a stream of responses, in the order of the appends.
    pub(crate) fn answers<'s>(self) -> impl Stream<Item = SessionItem> + Send + 's
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 's,
    {
        futures::stream::unfold(self, |mut session| async move {
            let item = session.next().await?;
            Some((item, session))
        })
    }

    async fn next(&mut self) -> Option<SessionItem>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    {
        while !self.over && (!self.input_ended || !self.sent.is_empty()) {
            let outcome = match self.event().await {
                Event::Answer(answer) => Some(self.on_answer(answer)),
                Event::Input(None) => {
                    self.input_ended = true;
                    None
                }
                // Acknowledge locally only if nothing is in flight, so that responses stay in
                // order.
                Event::Input(Some(append)) => match self.held.turn(append, self.sent.is_empty()) {
                    Turn::Answered(end) => Some(Ok(Ok(Some(end)))),
                    Turn::Sent(append) => self.send(&append).await.err().map(Err),
                },
                Event::Timer => match self.on_timer() {
                    Some(_) if planted(Mutant::CommitWithoutQuorum) && self.sent_to.is_some() => {
                        self.sent.clear();
                        Some(Ok(Ok(self.sent_to)))
                    }
                    late => late.map(Err),
                },
            };
            if let Some(item) = outcome {
                self.over = !matches!(item, Ok(Ok(_)));
                if item.is_err() {
                    self.held.forget();
                }
                return Some(item);
            }
        }
        None
    }

    async fn event(&mut self) -> Event
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    {
        let room =
            self.sent.len() < APPENDS_IN_FLIGHT_MAX && self.bytes < APPEND_BYTES_IN_FLIGHT_MAX;
        tokio::select! {
            biased;
            answer = self.call.answer() => Event::Answer(answer),
            append = self.input.next(), if room && !self.input_ended => Event::Input(append),
            () = &mut self.timer, if !self.sent.is_empty() => Event::Timer,
        }
    }

    async fn send(&mut self, append: &AppendEntriesRequest<Types>) -> Result<(), RPCError<Types>> {
        let at = Instant::now();
        let bytes = append
            .entries
            .iter()
            .map(|entry| entry.payload.encoded().len())
            .sum();
        let frame = pb::exchange_request::Body::Append(wire::append_to(append));
        let due = at + self.answer_within + on_the_way(self.bytes + bytes);
        let sending = tokio::time::timeout_at(due, self.call.send(frame));
        match sending.await {
            Ok(Ok(())) => {
                if planted(Mutant::CommitWithoutQuorum) {
                    let last = append.entries.last().map(|entry| entry.log_id);
                    self.sent_to = last.or(self.sent_to);
                }
                self.sent.push_back(Sent { at, due, bytes });
                self.bytes += bytes;
                Ok(())
            }
            Ok(Err(_)) => Err(failed("the connection closed")),
            Err(_) => {
                self.call.cut_if_silent_since(at);
                Err(failed("timed out waiting for space in the send queue"))
            }
        }
    }

    fn on_answer(&mut self, answer: Option<Answer>) -> SessionItem {
        match answer {
            Some(Answer::Append(mut answer)) => {
                let Some(sent) = self.sent.pop_front() else {
                    return Err(failed("received a response with no append in flight"));
                };
                self.bytes -= sent.bytes;
                if let Some(pb::append_answer::Outcome::Conflict(_)) = answer.outcome {
                    self.held.forget();
                }
                self.held.heard(answer.committed.take());
                wire::append_answer_from(answer)
                    .map_err(|error| RPCError::Network(NetworkError::new(&error)))
            }
            Some(Answer::Failed(reason)) => Err(refused(&reason)),
            Some(_) => Err(failed("unexpected response to an append")),
            None => Err(failed("the connection closed")),
        }
    }

    /// Returns an error if the oldest append has missed its deadline. The timer can fire early, in
    /// which case it is reset to that deadline.
    fn on_timer(&mut self) -> Option<RPCError<Types>> {
        let oldest = self.sent.front()?;
        if Instant::now() < oldest.due {
            self.timer.as_mut().reset(oldest.due);
            return None;
        }
        self.call.cut_if_silent_since(oldest.at);
        Some(failed("the oldest append timed out"))
    }
}

/// Returns the time needed to transfer `bytes` at the minimum assumed bandwidth.
fn on_the_way(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1_000 / LINK_BYTES_PER_S)
}

/// Builds a network error, which openraft retries promptly.
pub(crate) fn failed(reason: &str) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(reason))
}

/// Builds the error for a call that the peer rejected, which openraft retries after a backoff.
pub(crate) fn refused(reason: &pb::Failed) -> RPCError<Types> {
    let text = format!("{}: {}", reason.reason().as_str_name(), reason.detail);
    RPCError::Unreachable(Unreachable::from_string(text))
}
