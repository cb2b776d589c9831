//! Lets a node finish its calls to providers before it shuts down.
//!
//! Only the node that has called a provider knows that a message is sent, until the outbox has
//! recorded it. If the node stopped in between, another one would send the message again.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// How long a node stays up after a send. Its answer must reach the node that has asked, and a new
/// leader can take more than a second to ask.
const LINGER: Duration = Duration::from_secs(2);

/// Counts the sends that a node must finish before it shuts down. Cheap to clone.
#[derive(Clone, Default)]
pub struct SendsInFlight {
    state: watch::Sender<State>,
    closing: CancellationToken,
}

#[derive(Default)]
struct State {
    guards: usize,
    last_end: Option<Instant>,
}

/// Delays the node's shutdown until it is dropped.
pub struct SendGuard(watch::Sender<State>);

impl SendsInFlight {
    /// Counts a send as in flight, or returns `None` if the node is shutting down.
    pub fn begin(&self) -> Option<SendGuard> {
        // The lock orders this check with the wait in `finish`.
        let has_begun = self.state.send_if_modified(|state| {
            let is_open = !self.closing.is_cancelled();
            state.guards += usize::from(is_open);
            is_open
        });
        has_begun.then(|| SendGuard(self.state.clone()))
    }

    /// Returns a token that is canceled when the node begins to shut down. Canceling it does not
    /// affect the node.
    pub fn closing(&self) -> CancellationToken {
        self.closing.child_token()
    }

    /// Stops new sends, and waits for those in flight.
    pub async fn finish(&self) {
        self.closing.cancel();
        // The wait cannot fail, because `self` has the sender.
        drop(self.state.subscribe().wait_for(|state| state.guards == 0).await);
    }

    /// Waits until two seconds have passed since the last send ended, or until `deadline`.
    pub async fn linger(&self, deadline: Instant) {
        let last_end = self.state.borrow().last_end;
        if let Some(last_end) = last_end {
            sleep_until(deadline.min(last_end + LINGER)).await;
        }
    }
}

impl Drop for SendGuard {
    fn drop(&mut self) {
        self.0.send_modify(|state| {
            state.guards -= 1;
            state.last_end = Some(Instant::now());
        });
    }
}
