//! A closed-loop load generator: each acknowledgment triggers the next message.
//!
//! The total number of in-flight messages is constant, and each conversation has at most one.
//! Conversations send in round-robin order. Latencies are recorded only during the measurement
//! window. The streams are managed in `load`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::bail;
use client::api::{self, attach_request};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use crate::replay::figures::Times;

/// Size of each message's text in bytes.
pub const TEXT_BYTES: usize = 256;
/// How long to wait for in-flight messages to be acknowledged when the load stops.
pub const DRAIN: Duration = Duration::from_secs(10);
/// Number of recent send times kept per conversation, and so the furthest that an observer can lag
/// and still be measured.
const RECENT: usize = 8;

/// The sending state of one conversation.
struct Line {
    up: mpsc::Sender<api::AttachRequest>,
    /// The numbers and send times of the most recent messages.
    recent: VecDeque<(u64, Instant)>,
    /// The sequence number of the last item seen, from which the next stream resumes.
    cursor: u64,
}

/// The latencies recorded during one measurement window.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    /// Latency from send to acknowledgment.
    pub ack: Times,
    /// Latency from send to delivery to an observer on another node.
    pub delivery: Times,
}

struct State {
    lines: Vec<Line>,
    idle: VecDeque<usize>,
    next: u64,
    on_way: usize,
    stopping: bool,
    measuring: Option<Measured>,
    fault: Option<String>,
}

/// A closed-loop load over a set of conversations. Clones share the same state.
#[derive(Clone)]
pub struct Lines {
    state: Arc<Mutex<State>>,
    text: Arc<str>,
}

impl Lines {
    /// Creates a load from each conversation's request sender and cursor. Messages are numbered
    /// from `first`.
    pub fn new(ups: Vec<(mpsc::Sender<api::AttachRequest>, u64)>, first: u64) -> Self {
        let lines: Vec<Line> = ups
            .into_iter()
            .map(|(up, cursor)| Line {
                up,
                cursor,
                recent: VecDeque::with_capacity(RECENT),
            })
            .collect();
        let state = State {
            idle: (0..lines.len()).collect(),
            lines,
            next: first,
            on_way: 0,
            stopping: false,
            measuring: None,
            fault: None,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            text: "The parcel was due on Monday. ".repeat(9)[..TEXT_BYTES].into(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends `in_flight` messages. Each acknowledgment sends another message until the load is
    /// stopped.
    pub fn begin(&self, in_flight: usize) {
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
        let deadline = Instant::now() + DRAIN;
        while self.on_way() > 0 {
            if Instant::now() >= deadline {
                bail!(
                    "{} messages were not acknowledged within {DRAIN:?}",
                    self.on_way()
                );
            }
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Returns the number of unacknowledged messages.
    pub fn on_way(&self) -> usize {
        self.state().on_way
    }

    /// Returns the number that the next message will have.
    pub fn next_number(&self) -> u64 {
        self.state().next
    }

    /// Ends the current measurement window and returns its latencies. Starts a new window if `on`
    /// is true.
    pub fn measure(&self, on: bool) -> Measured {
        let window = on.then(Measured::default);
        std::mem::replace(&mut self.state().measuring, window).unwrap_or_default()
    }

    /// Returns the cursor of each conversation.
    pub fn cursors(&self) -> Vec<u64> {
        self.state().lines.iter().map(|of| of.cursor).collect()
    }

    /// Returns the first error that the load encountered, if any.
    pub fn fault(&self) -> Option<String> {
        self.state().fault.clone()
    }

    /// Records a fatal error. Errors are ignored once the load is stopping.
    pub fn fail(&self, why: String) {
        let mut state = self.state();
        if !state.stopping {
            state.fault.get_or_insert(why);
        }
    }

    /// Records an acknowledgment on the conversation at `index` and sends the next message.
    pub fn acked(&self, line: usize, sent: &api::SendResponse) {
        let now = Instant::now();
        let mut state = self.state();
        let state = &mut *state;
        let Some(of) = state.lines.get_mut(line) else {
            return;
        };
        of.cursor = of.cursor.max(sent.sequence);
        if let (Some((_, at)), Some(measured)) = (of.recent.back(), &mut state.measuring) {
            measured.ack.add(now - *at);
        }
        state.idle.push_back(line);
        state.on_way = state.on_way.saturating_sub(1);
        self.send_next(state);
    }

    /// Records that an observer received a message of the conversation at `index`.
    pub fn received(&self, line: usize, request_id: &str) {
        let now = Instant::now();
        let number = u64::from_str_radix(request_id, 16);
        let mut state = self.state();
        let state = &mut *state;
        let (Ok(number), Some(measured)) = (number, &mut state.measuring) else {
            return;
        };
        let of = state.lines.get(line);
        let sent = of.and_then(|of| of.recent.iter().find(|(sent, _)| *sent == number));
        if let Some((_, at)) = sent {
            measured.delivery.add(now - *at);
        }
    }

    fn send_next(&self, state: &mut State) {
        if state.stopping {
            return;
        }
        let Some(line) = state.idle.pop_front() else {
            return;
        };
        let number = state.next;
        let of = &mut state.lines[line];
        if of.recent.len() == RECENT {
            of.recent.pop_front();
        }
        of.recent.push_back((number, Instant::now()));
        let send = api::SendRequest {
            request_id: format!("{number:016x}"),
            text: self.text.as_ref().to_owned(),
            ..Default::default()
        };
        let request = Some(attach_request::Request::Send(send));
        if of.up.try_send(api::AttachRequest { request }).is_err() {
            state
                .fault
                .get_or_insert("a request stream is full or closed".to_owned());
            return;
        }
        state.next += 1;
        state.on_way += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(sequence: u64) -> api::SendResponse {
        api::SendResponse {
            sequence,
            ..Default::default()
        }
    }

    #[tokio::test]
    async fn sends_round_robin_with_one_message_in_flight_per_conversation() {
        let (ups, mut downs): (Vec<_>, Vec<_>) = (0..3)
            .map(|_| mpsc::channel(4))
            .map(|(up, down)| ((up, 0), down))
            .unzip();
        let lines = Lines::new(ups, 1);
        lines.begin(2);
        assert_eq!(lines.on_way(), 2);
        assert!(downs[2].try_recv().is_err());
        lines.acked(0, &sent(7));
        assert!(downs[2].try_recv().is_ok());
        assert!(downs[0].try_recv().is_ok());
        assert!(downs[0].try_recv().is_err());
        assert_eq!(lines.cursors(), [7, 0, 0]);
        assert_eq!(lines.next_number(), 4);
    }

    #[tokio::test]
    async fn records_latency_only_during_window() {
        let (up, _down) = mpsc::channel(8);
        let lines = Lines::new(vec![(up, 0)], 1);
        lines.begin(1);
        lines.acked(0, &sent(1));
        lines.measure(true);
        lines.acked(0, &sent(2));
        lines.received(0, "0000000000000002");
        lines.received(0, "00000000000000ff");
        lines.stop();
        let measured = lines.measure(false);
        assert_eq!((measured.ack.count(), measured.delivery.count()), (1, 1));
        lines.acked(0, &sent(3));
        assert_eq!(lines.on_way(), 0);
    }
}
