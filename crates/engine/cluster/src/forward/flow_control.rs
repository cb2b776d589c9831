//! Credit-based flow control for forwarded streams.
//!
//! A sender that checks its credit before each message exceeds the receiver's window by at most one
//! message. The receiver returns credit in batches of half a window, never per message. The `conn`
//! and `serve` modules transmit the grants.

use std::collections::VecDeque;
use std::task::Context;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use proto_internal::raft::v1::ForwardWindow;

/// This node's receive window for each stream, both as a leader and as an edge.
///
/// The 256 messages match the leader's mailbox and allow 1,000 messages per second at a round-trip
/// time of 250 ms. The 256 KiB fit four 64 KiB texts, or 256 messages of 1 KiB including envelopes,
/// and allow 1 MiB per second at that round-trip time. If all 20,000 streams stall together, they
/// buffer 5 GB.
pub(super) const WINDOW: ForwardWindow = ForwardWindow { messages: 256, bytes: 256 * 1024 };

/// Whether a stream has credit to send another message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CreditStatus {
    /// A message can be sent.
    Available,
    /// The window is full until the receiver reads more.
    Exhausted,
    /// The stream has ended or its reader is gone, so nothing more can be sent.
    Closed,
}

/// The sender's flow-control state for one direction of a stream.
pub(super) struct SendCredit {
    messages_max: usize,
    bytes_max: usize,
    state: Mutex<CreditState>,
    changed: AtomicWaker,
}

#[derive(Default)]
struct CreditState {
    /// Sizes in bytes of the messages that were sent but not yet read, oldest first.
    unread: VecDeque<usize>,
    /// Sum of the sizes in `unread`.
    bytes: usize,
    closed: bool,
}

impl SendCredit {
    /// Creates the credit for a receiver with the given `window`.
    pub(super) fn new(window: ForwardWindow) -> Self {
        Self {
            messages_max: usize::try_from(window.messages.max(1)).unwrap_or(usize::MAX),
            bytes_max: usize::try_from(window.bytes).unwrap_or(usize::MAX),
            state: Mutex::default(),
            changed: AtomicWaker::new(),
        }
    }

    /// Returns whether another message can be sent now.
    pub(super) fn status(&self) -> CreditStatus {
        self.status_of(&self.state.lock())
    }

    fn status_of(&self, state: &CreditState) -> CreditStatus {
        if state.closed {
            return CreditStatus::Closed;
        }
        let fits = state.unread.len() < self.messages_max
            && (state.unread.is_empty() || state.bytes < self.bytes_max);
        if fits { CreditStatus::Available } else { CreditStatus::Exhausted }
    }

    /// Records that a message of `weight` bytes was sent.
    pub(super) fn spend(&self, weight: usize) {
        let mut state = self.state.lock();
        state.unread.push_back(weight);
        state.bytes += weight;
    }

    /// Returns credit for `messages` messages that the receiver has read. Credit beyond the number
    /// in flight is ignored.
    pub(super) fn grant(&self, messages: u32) {
        let mut state = self.state.lock();
        let had_credit = self.status_of(&state) == CreditStatus::Available;
        for _ in 0..messages {
            let Some(weight) = state.unread.pop_front() else {
                break;
            };
            state.bytes -= weight;
        }
        if state.unread.is_empty() {
            // Release the memory from a burst once the stream is idle.
            state.unread.shrink_to(IDLE_CAPACITY);
        }
        drop(state);
        if !had_credit {
            self.changed.wake();
        }
    }

    /// Closes the credit so that no more messages can be sent.
    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.changed.wake();
    }

    /// Returns whether another message can be sent now, and registers the task to be woken when
    /// credit arrives or the stream closes. Supports only one waiting task.
    pub(super) fn poll_status(&self, context: &mut Context<'_>) -> CreditStatus {
        // Register before checking, so that a concurrent change is not missed.
        self.changed.register(context.waker());
        self.status()
    }
}

/// Capacity that the queue of in-flight message sizes keeps while a stream is idle.
const IDLE_CAPACITY: usize = 8;

/// The receiver's count of messages and bytes that it has read but not yet returned to the sender
/// as flow-control credit.
#[derive(Default)]
pub(super) struct GrantTracker {
    messages: u32,
    bytes: usize,
}

impl GrantTracker {
    /// Records that a message of `weight` bytes was read. Returns the number of messages to grant
    /// once half a window has accumulated.
    pub(super) fn record_read(&mut self, weight: usize) -> Option<u32> {
        self.messages += 1;
        self.bytes += weight;
        let half = usize::try_from(WINDOW.bytes / 2).unwrap_or(usize::MAX);
        let due = self.messages >= WINDOW.messages / 2 || self.bytes >= half;
        due.then(|| std::mem::take(self).messages)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::pin;
    use std::task::Poll;

    use super::*;

    fn credit(messages: u32, bytes: u32) -> SendCredit {
        SendCredit::new(ForwardWindow { messages, bytes })
    }

    #[test]
    fn window_bounds_messages_and_bytes_but_always_admits_one_message() {
        let credit = credit(3, 100);
        for weight in [10, 20] {
            assert_eq!(credit.status(), CreditStatus::Available);
            credit.spend(weight);
        }
        credit.spend(10);
        assert_eq!(
            credit.status(),
            CreditStatus::Exhausted,
            "the limit of three messages is reached"
        );
        credit.grant(2);
        assert_eq!(credit.status(), CreditStatus::Available);
        credit.spend(90);
        assert_eq!(credit.status(), CreditStatus::Exhausted, "100 bytes");
        credit.grant(9);
        assert_eq!(credit.status(), CreditStatus::Available, "excess credit is ignored");
        credit.spend(1_000);
        assert_eq!(credit.status(), CreditStatus::Exhausted);
        credit.grant(1);
        assert_eq!(credit.status(), CreditStatus::Available);
        credit.close();
        assert_eq!(credit.status(), CreditStatus::Closed);
    }

    #[test]
    fn receiver_grants_half_windows_and_a_full_window_always_triggers_a_grant() {
        let mut read = GrantTracker::default();
        let granted: Vec<u32> = (0..256).filter_map(|_| read.record_read(300)).collect();
        assert_eq!(granted, [128, 128]);
        // Reading any sequence of messages that fills the sender's window must trigger a grant.
        for weight in [1, 300, 2_048, 70_000, 1 << 20] {
            let credit = SendCredit::new(WINDOW);
            let mut read = GrantTracker::default();
            let mut sent = 0;
            while credit.status() == CreditStatus::Available {
                credit.spend(weight);
                sent += 1;
            }
            let granted: Vec<u32> = (0..sent).filter_map(|_| read.record_read(weight)).collect();
            assert!(!granted.is_empty(), "{weight}");
        }
    }

    #[tokio::test]
    async fn blocked_sender_wakes_on_grant_and_on_close() {
        let credit = credit(1, 100);
        let status = poll_fn(|context| match credit.poll_status(context) {
            CreditStatus::Exhausted => Poll::Pending,
            status => Poll::Ready(status),
        });
        let mut status = pin!(status);
        credit.spend(1);
        let (waited, ()) = tokio::join!(status.as_mut(), async { credit.grant(1) });
        assert_eq!(waited, CreditStatus::Available);
        credit.spend(1);
        let (waited, ()) = tokio::join!(status.as_mut(), async { credit.close() });
        assert_eq!(waited, CreditStatus::Closed);
    }
}
