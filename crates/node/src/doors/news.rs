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
pub(super) struct News {
    /// Number of messages that were read, to be granted back to the sender as credit.
    pub(super) read: u32,
    /// True if the stream's reader is gone.
    pub(super) unread: bool,
    /// Set if the client will send nothing more. The value is true if the server caused this.
    pub(super) stop: Option<bool>,
}

/// Stream events that are waiting to be sent on one connection.
#[derive(Default)]
pub(super) struct Telling {
    waiting: Mutex<BTreeMap<u64, News>>,
    noted: Notify,
}

impl Telling {
    /// Updates the pending events of the stream with ID `call`.
    pub(super) fn note(&self, call: u64, change: impl FnOnce(&mut News)) {
        change(self.waiting.lock().entry(call).or_default());
        self.noted.notify_one();
    }

    /// Sends pending events until the connection closes.
    pub(super) async fn tell<F>(&self, out: &mpsc::Sender<F>, frames: fn(u64, News) -> Vec<F>) {
        loop {
            self.noted.notified().await;
            // Send the whole current batch before newer events, so that a busy stream cannot starve
            // the others.
            let waiting = std::mem::take(&mut *self.waiting.lock());
            let frames = waiting
                .into_iter()
                .flat_map(|(call, news)| frames(call, news));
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
        let telling = Telling::default();
        let (out, mut told) = mpsc::channel(1);
        for call in [2, 1, 2] {
            telling.note(call, |news| news.read += 1);
        }
        let reading = async {
            assert_eq!(told.recv().await, Some((1, 1)));
            telling.note(1, |news| news.read += 7);
            assert_eq!(told.recv().await, Some((2, 2)), "stream 2 must come before the second event of stream 1");
            assert_eq!(told.recv().await, Some((1, 7)));
        };
        tokio::select! { biased;
            () = telling.tell(&out, |call, news| vec![(call, news.read)]) => panic!("the send loop should not end"),
            () = reading => {}
        }
    }
}
