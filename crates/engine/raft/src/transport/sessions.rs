//! An append session: pipelined appends from one group to one peer.
//!
//! Up to [`APPENDS_IN_FLIGHT_MAX`] appends are in flight, and responses arrive in the order of the
//! appends. The session fails if the oldest append misses its deadline, which grows with the bytes
//! that all groups have in flight on the connection. openraft decides which entries to send.
//!
//! After each commit, openraft sends an append without entries to announce the commit index. A
//! busy session holds it for up to [`COMMIT_NOTICE_DELAY`], and drops it if another append follows,
//! because that one carries the commit index too. Any other session sends it immediately.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{Stream, StreamExt};
use mutants::mutant;
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use proto_internal::raft::v1 as pb;
use tokio::time::{Instant, Sleep};

use super::link::{Call, PeerResponse};
use super::log_hint::{AppendAction, PeerLogHint};
use super::{APPEND_BYTES_IN_FLIGHT_MAX, APPENDS_IN_FLIGHT_MAX};
use crate::transport::wire;
use crate::types::{LogId, Types};

/// The result of one append in a session.
pub(crate) type SessionItem = Result<StreamAppendResult<Types>, RPCError<Types>>;

/// The minimum assumed bandwidth between nodes, in bytes per second, used to extend append
/// deadlines. A new WAN connection is in TCP slow start, and closing it for being slow would only
/// restart that phase.
const MIN_LINK_BYTES_PER_S: u64 = 128 * 1024;

/// How long an append that only announces a commit waits for an append with entries. It delays only
/// when followers apply an entry, not when the leader acknowledges it.
pub(super) const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(5);
/// Number of consecutive appends with entries after which a session is busy.
pub(super) const BUSY_APPENDS_MIN: usize = 64;
/// A session that sends no entries for this long is no longer busy.
pub(super) const BUSY_PAUSE_MAX: Duration = Duration::from_millis(50);

/// An append that has been sent but not acknowledged.
struct InFlightAppend {
    at: Instant,
    /// The deadline for the response.
    due: Instant,
    bytes: usize,
}

/// A running stream of pipelined appends from one Raft group's leader to one peer.
pub(crate) struct AppendSession<S> {
    call: Call,
    input: S,
    hint: PeerLogHint,
    /// Called when the peer reports that its disk is full.
    on_full_disk: Box<dyn Fn() + Send>,
    input_ended: bool,
    finished: bool,
    in_flight: VecDeque<InFlightAppend>,
    /// The last entry sent. Used only by the `CommitWithoutQuorum` mutant (a deliberate bug for
    /// testing the simulation), which treats it as acknowledged.
    sent_to: Option<LogId>,
    bytes: usize,
    response_timeout: Duration,
    timer: Pin<Box<Sleep>>,
    /// The last log entry and the commit index of the most recent append that was sent.
    announced: Option<(Option<LogId>, Option<LogId>)>,
    /// An append that only announces a commit, and is sent when `notice_timer` fires.
    commit_notice: Option<AppendEntriesRequest<Types>>,
    notice_timer: Pin<Box<Sleep>>,
    /// When entries were last sent.
    entries_sent_at: Instant,
    /// Number of appends with entries since the last pause of [`BUSY_PAUSE_MAX`].
    appends_since_pause: usize,
}

/// The next event to handle in a session.
enum Event {
    Answer(Option<PeerResponse>),
    Input(Option<AppendEntriesRequest<Types>>),
    Timer,
    NoticeDue,
}

impl<S> AppendSession<S> {
    pub(super) fn new(
        call: Call,
        input: S,
        hint: PeerLogHint,
        on_full_disk: Box<dyn Fn() + Send>,
        response_timeout: Duration,
    ) -> Self {
        Self {
            call,
            input,
            hint,
            on_full_disk,
            input_ended: false,
            finished: false,
            in_flight: VecDeque::with_capacity(APPENDS_IN_FLIGHT_MAX),
            sent_to: None,
            bytes: 0,
            response_timeout,
            timer: Box::pin(tokio::time::sleep(response_timeout)),
            announced: None,
            commit_notice: None,
            notice_timer: Box::pin(tokio::time::sleep(COMMIT_NOTICE_DELAY)),
            entries_sent_at: Instant::now(),
            appends_since_pause: 0,
        }
    }

    /// Converts the session into a stream of responses, in the order of the appends.
    pub(crate) fn into_responses<'s>(self) -> impl Stream<Item = SessionItem> + Send + 's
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
        while !self.finished && (!self.input_ended || !self.in_flight.is_empty()) {
            let outcome = match self.event().await {
                Event::Answer(answer) => Some(self.on_response(answer)),
                Event::Input(None) => {
                    self.input_ended = true;
                    self.send_commit_notice().await
                }
                Event::NoticeDue => self.send_commit_notice().await,
                Event::Input(Some(append)) if self.should_hold(&append) => {
                    if self.commit_notice.replace(append).is_none() {
                        let due = Instant::now() + COMMIT_NOTICE_DELAY;
                        self.notice_timer.as_mut().reset(due);
                    }
                    None
                }
                // Acknowledge locally only if nothing is in flight, so that responses stay in
                // order.
                Event::Input(Some(append)) => {
                    self.commit_notice = None;
                    match self.hint.filter_append(append, self.in_flight.is_empty()) {
                        AppendAction::AckLocally(end) => Some(Ok(Ok(Some(end)))),
                        AppendAction::Transmit(append) => self.send(&append).await.err().map(Err),
                    }
                }
                Event::Timer => match self.on_timer() {
                    Some(_) if mutant!(CommitWithoutQuorum) && self.sent_to.is_some() => {
                        self.in_flight.clear();
                        Some(Ok(Ok(self.sent_to)))
                    }
                    late => late.map(Err),
                },
            };
            if let Some(item) = outcome {
                self.finished = !matches!(item, Ok(Ok(_)));
                if item.is_err() {
                    self.hint.forget();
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
        let has_capacity =
            self.in_flight.len() < APPENDS_IN_FLIGHT_MAX && self.bytes < APPEND_BYTES_IN_FLIGHT_MAX;
        tokio::select! {
            biased;
            answer = self.call.next_response() => Event::Answer(answer),
            append = self.input.next(), if has_capacity && !self.input_ended => Event::Input(append),
            () = &mut self.notice_timer, if has_capacity && self.commit_notice.is_some() => Event::NoticeDue,
            () = &mut self.timer, if !self.in_flight.is_empty() => Event::Timer,
        }
    }

    /// Returns true if the session is busy, and the append differs from the previous one only by a
    /// higher commit index.
    fn should_hold(&self, append: &AppendEntriesRequest<Types>) -> bool {
        let only_announces_commit = self.announced.is_some_and(|(last, committed)| {
            append.entries.is_empty()
                && append.prev_log_id == last
                && append.leader_commit > committed
        });
        only_announces_commit && self.appends_since_pause >= BUSY_APPENDS_MIN
    }

    /// Sends the held commit notice, if any. Returns an error if that fails.
    async fn send_commit_notice(&mut self) -> Option<SessionItem> {
        let notice = self.commit_notice.take()?;
        self.send(&notice).await.err().map(Err)
    }

    async fn send(&mut self, append: &AppendEntriesRequest<Types>) -> Result<(), RPCError<Types>> {
        let at = Instant::now();
        let bytes = append.entries.iter().map(|entry| entry.payload.encoded().len()).sum();
        let frame = pb::exchange_request::Body::Append(wire::append_to_proto(append));
        let bytes_ahead = self.call.append_bytes().load(Ordering::Relaxed);
        let due = at + self.response_timeout + transfer_time(bytes_ahead + bytes);
        let sending = tokio::time::timeout_at(due, self.call.send(frame));
        match sending.await {
            Ok(Ok(())) => {
                let last = append.entries.last().map(|entry| entry.log_id);
                if mutant!(CommitWithoutQuorum) {
                    self.sent_to = last.or(self.sent_to);
                }
                if last.is_some() {
                    if at - self.entries_sent_at >= BUSY_PAUSE_MAX {
                        self.appends_since_pause = 0;
                    }
                    self.appends_since_pause = self.appends_since_pause.saturating_add(1);
                    self.entries_sent_at = at;
                }
                self.announced = Some((last.or(append.prev_log_id), append.leader_commit));
                self.in_flight.push_back(InFlightAppend { at, due, bytes });
                self.bytes += bytes;
                self.call.append_bytes().fetch_add(bytes, Ordering::Relaxed);
                Ok(())
            }
            Ok(Err(_)) => Err(network_error("the connection closed")),
            Err(_) => {
                self.call.disconnect_if_silent_since(at);
                Err(network_error("timed out waiting for space in the send queue"))
            }
        }
    }

    fn on_response(&mut self, answer: Option<PeerResponse>) -> SessionItem {
        match answer {
            Some(PeerResponse::Append(mut answer)) => {
                let Some(sent) = self.in_flight.pop_front() else {
                    return Err(network_error("received a response with no append in flight"));
                };
                self.bytes -= sent.bytes;
                self.call.append_bytes().fetch_sub(sent.bytes, Ordering::Relaxed);
                if let Some(pb::append_response::Outcome::Conflict(_)) = answer.outcome {
                    self.hint.forget();
                }
                self.hint.record_committed(answer.committed.take());
                // Until the next heartbeat, a burst could take the space that elections need.
                if answer.disk_full {
                    (self.on_full_disk)();
                }
                wire::append_response_from_proto(answer)
                    .map_err(|error| RPCError::Network(NetworkError::new(&error)))
            }
            Some(PeerResponse::Failed(reason)) => Err(rejection_error(&reason)),
            Some(_) => Err(network_error("unexpected response to an append")),
            None => Err(network_error("the connection closed")),
        }
    }

    /// Returns an error if the oldest append has missed its deadline. The timer can fire early, in
    /// which case it is reset to that deadline.
    fn on_timer(&mut self) -> Option<RPCError<Types>> {
        let oldest = self.in_flight.front()?;
        if Instant::now() < oldest.due {
            self.timer.as_mut().reset(oldest.due);
            return None;
        }
        self.call.disconnect_if_silent_since(oldest.at);
        Some(network_error("the oldest append timed out"))
    }
}

impl<S> Drop for AppendSession<S> {
    fn drop(&mut self) {
        self.call.append_bytes().fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Returns the time needed to transfer `bytes` at the minimum assumed bandwidth.
#[must_use]
pub const fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1_000 / MIN_LINK_BYTES_PER_S)
}

/// Builds a network error, which openraft retries promptly.
pub(crate) fn network_error(reason: &str) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(reason))
}

/// Builds the error for a call that the peer rejected, which openraft retries after a backoff.
pub(crate) fn rejection_error(reason: &pb::Failed) -> RPCError<Types> {
    let text = format!("{}: {}", reason.reason().as_str_name(), reason.detail);
    RPCError::Unreachable(Unreachable::from_string(text))
}
