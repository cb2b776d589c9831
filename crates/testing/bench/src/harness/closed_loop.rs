//! A closed-loop load generator: each acknowledgment triggers the next message.
//!
//! The total number of in-flight messages is constant, and each conversation has at most one.
//! Conversations send in round-robin order. Latencies are recorded only during the measurement
//! window. The streams are managed in `load`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::bail;
use cli_services::support::latency::LatencyHistogram;
use client::api::{self, stream_conversation_request};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// Size of each message's text in bytes.
pub const TEXT_BYTES: usize = 256;
/// How long to wait for in-flight messages to be acknowledged when the load stops.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of recent send times kept per conversation. Delivery latency cannot be measured for a
/// read-only stream that lags by more messages than this.
const RECENT_SENDS: usize = 8;

/// The sending state of one conversation.
struct LoadConversation {
    requests: mpsc::Sender<api::StreamConversationRequest>,
    /// The numbers and send times of the most recent messages.
    recent: VecDeque<(u64, Instant)>,
    /// The sequence number of the last item seen, from which the next stream resumes.
    cursor: u64,
}

/// The latencies recorded during one measurement window.
#[derive(Clone, Debug, Default)]
pub struct WindowLatencies {
    /// Latency from send to acknowledgment.
    pub ack: LatencyHistogram,
    /// Latency from send to delivery on a read-only stream connected to another node.
    pub delivery: LatencyHistogram,
}

struct ClosedLoopState {
    conversations: Vec<LoadConversation>,
    idle: VecDeque<usize>,
    next: u64,
    unacked: usize,
    stopping: bool,
    measuring: Option<WindowLatencies>,
    error: Option<String>,
}

/// A closed-loop load over a set of conversations. Clones share the same state.
#[derive(Clone)]
pub struct ClosedLoop {
    state: Arc<Mutex<ClosedLoopState>>,
    text: Arc<str>,
}

impl ClosedLoop {
    /// Creates a load from each conversation's request sender and cursor. Messages are numbered
    /// from `first`.
    pub fn new(
        senders: Vec<(mpsc::Sender<api::StreamConversationRequest>, u64)>,
        first: u64,
    ) -> Self {
        let conversations: Vec<LoadConversation> = senders
            .into_iter()
            .map(|(requests, cursor)| LoadConversation {
                requests,
                cursor,
                recent: VecDeque::with_capacity(RECENT_SENDS),
            })
            .collect();
        let state = ClosedLoopState {
            idle: (0..conversations.len()).collect(),
            conversations,
            next: first,
            unacked: 0,
            stopping: false,
            measuring: None,
            error: None,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            text: "The parcel was due on Monday. ".repeat(9)[..TEXT_BYTES].into(),
        }
    }

    fn state(&self) -> MutexGuard<'_, ClosedLoopState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends `in_flight` messages. Each acknowledgment sends another message until the load is
    /// stopped.
    pub fn start(&self, in_flight: usize) {
        let mut state = self.state();
        state.stopping = false;
        for _ in 0..in_flight {
            self.send_next(&mut state);
        }
    }

    /// Stops sending messages.
    pub fn stop(&self) {
        self.state().stopping = true;
    }

    /// Stops sending and waits for in-flight messages to be acknowledged. Fails after
    /// `DRAIN_TIMEOUT`.
    pub async fn drain(&self) -> anyhow::Result<()> {
        self.stop();
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while self.unacked() > 0 {
            if Instant::now() >= deadline {
                bail!("{} messages were not acknowledged within {DRAIN_TIMEOUT:?}", self.unacked());
            }
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Returns the number of unacknowledged messages.
    pub fn unacked(&self) -> usize {
        self.state().unacked
    }

    /// Returns the number that the next message will have.
    pub fn next_number(&self) -> u64 {
        self.state().next
    }

    /// Ends the current measurement window and returns its latencies. Starts a new window if `on`
    /// is true.
    pub fn measure(&self, on: bool) -> WindowLatencies {
        let window = on.then(WindowLatencies::default);
        std::mem::replace(&mut self.state().measuring, window).unwrap_or_default()
    }

    /// Returns the sequence number of the last item seen in each conversation, from which a new
    /// stream can resume.
    pub fn cursors(&self) -> Vec<u64> {
        self.state().conversations.iter().map(|conversation| conversation.cursor).collect()
    }

    /// Returns the first error that the load encountered, if any.
    pub fn error(&self) -> Option<String> {
        self.state().error.clone()
    }

    /// Records a fatal error. Errors are ignored once the load is stopping.
    pub fn fail(&self, reason: String) {
        let mut state = self.state();
        if !state.stopping {
            state.error.get_or_insert(reason);
        }
    }

    /// Records an acknowledgment on the conversation at `index` and sends the next message.
    pub fn on_ack(&self, index: usize, sent: &api::SendResponse) {
        let now = Instant::now();
        let mut state = self.state();
        let state = &mut *state;
        let Some(conversation) = state.conversations.get_mut(index) else {
            return;
        };
        conversation.cursor = conversation.cursor.max(sent.sequence);
        if let (Some((_, at)), Some(measured)) = (conversation.recent.back(), &mut state.measuring)
        {
            measured.ack.record(now - *at);
        }
        state.idle.push_back(index);
        state.unacked = state.unacked.saturating_sub(1);
        self.send_next(state);
    }

    /// Records that a read-only stream received a message of the conversation at `index`, to
    /// measure delivery latency.
    pub fn on_delivery(&self, index: usize, request_id: &str) {
        let now = Instant::now();
        let number = u64::from_str_radix(request_id, 16);
        let mut state = self.state();
        let state = &mut *state;
        let (Ok(number), Some(measured)) = (number, &mut state.measuring) else {
            return;
        };
        let conversation = state.conversations.get(index);
        let sent = conversation
            .and_then(|conversation| conversation.recent.iter().find(|(sent, _)| *sent == number));
        if let Some((_, at)) = sent {
            measured.delivery.record(now - *at);
        }
    }

    fn send_next(&self, state: &mut ClosedLoopState) {
        if state.stopping {
            return;
        }
        let Some(index) = state.idle.pop_front() else {
            return;
        };
        let number = state.next;
        let conversation = &mut state.conversations[index];
        if conversation.recent.len() == RECENT_SENDS {
            conversation.recent.pop_front();
        }
        conversation.recent.push_back((number, Instant::now()));
        let send = api::SendRequest {
            request_id: format!("{number:016x}"),
            text: self.text.as_ref().to_owned(),
            ..Default::default()
        };
        let request = Some(stream_conversation_request::Request::Send(send));
        if conversation.requests.try_send(api::StreamConversationRequest { request }).is_err() {
            state.error.get_or_insert("a request stream is full or closed".to_owned());
            return;
        }
        state.next += 1;
        state.unacked += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(sequence: u64) -> api::SendResponse {
        api::SendResponse { sequence, ..Default::default() }
    }

    #[tokio::test]
    async fn sends_round_robin_with_one_message_in_flight_per_conversation() {
        let (senders, mut receivers): (Vec<_>, Vec<_>) =
            (0..3).map(|_| mpsc::channel(4)).map(|(requests, down)| ((requests, 0), down)).unzip();
        let conversations = ClosedLoop::new(senders, 1);
        conversations.start(2);
        assert_eq!(conversations.unacked(), 2);
        assert!(receivers[2].try_recv().is_err());
        conversations.on_ack(0, &sent(7));
        assert!(receivers[2].try_recv().is_ok());
        assert!(receivers[0].try_recv().is_ok());
        assert!(receivers[0].try_recv().is_err());
        assert_eq!(conversations.cursors(), [7, 0, 0]);
        assert_eq!(conversations.next_number(), 4);
    }

    #[tokio::test]
    async fn records_latency_only_during_window() {
        let (requests, _down) = mpsc::channel(8);
        let conversations = ClosedLoop::new(vec![(requests, 0)], 1);
        conversations.start(1);
        conversations.on_ack(0, &sent(1));
        conversations.measure(true);
        conversations.on_ack(0, &sent(2));
        conversations.on_delivery(0, "0000000000000002");
        conversations.on_delivery(0, "00000000000000ff");
        conversations.stop();
        let measured = conversations.measure(false);
        assert_eq!((measured.ack.count(), measured.delivery.count()), (1, 1));
        conversations.on_ack(0, &sent(3));
        assert_eq!(conversations.unacked(), 0);
    }
}
