//! Coalesces per-stream control events, such as credit grants, and sends them to the peer as the
//! connection has capacity.
//!
//! Recording an event never blocks. Each stream has at most one pending entry, and no stream is
//! starved.
//!
//! See `flow_control` for credit accounting, and `conn` and `session` for message frames.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

/// Pending control events of one stream.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct StreamEvents {
    /// Number of messages that were read, to be granted back to the sender as credit.
    pub(super) granted: u32,
    /// True if the stream's reader is gone.
    pub(super) reader_closed: bool,
    /// Set if the client will send nothing more. The value is true if the server caused this.
    pub(super) stop: Option<bool>,
}

/// Stream events that are waiting to be sent on one connection.
#[derive(Default)]
pub(super) struct StreamEventQueue {
    pending: Mutex<BTreeMap<u64, StreamEvents>>,
    changed: Notify,
}

impl StreamEventQueue {
    /// Updates the pending events of the stream with ID `call`.
    pub(super) fn record(&self, call: u64, change: impl FnOnce(&mut StreamEvents)) {
        change(self.pending.lock().entry(call).or_default());
        self.changed.notify_one();
    }

    /// Sends pending events until the connection closes.
    pub(super) async fn send_loop<F>(
        &self,
        out: &mpsc::Sender<F>,
        frames: fn(u64, StreamEvents) -> Vec<F>,
    ) {
        loop {
            self.changed.notified().await;
            // Send the whole current batch before newer events, so that a busy stream cannot starve
            // the others.
            let pending = std::mem::take(&mut *self.pending.lock());
            let frames = pending.into_iter().flat_map(|(call, events)| frames(call, events));
            for frame in frames {
                if out.send(frame).await.is_err() {
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn pending_events_are_coalesced_and_sent_fairly() {
        let queue = StreamEventQueue::default();
        let (out, mut receiver) = mpsc::channel(1);
        for call in [2, 1, 2] {
            queue.record(call, |events| events.granted += 1);
        }
        let reading = async {
            assert_eq!(receiver.recv().await, Some((1, 1)));
            queue.record(1, |events| events.granted += 7);
            assert_eq!(
                receiver.recv().await,
                Some((2, 2)),
                "stream 2 must come before the second event of stream 1"
            );
            assert_eq!(receiver.recv().await, Some((1, 7)));
        };
        tokio::select! { biased;
            () = queue.send_loop(&out, |call, events| vec![(call, events.granted)]) => panic!("the send loop should not end"),
            () = reading => {}
        }
    }
}
