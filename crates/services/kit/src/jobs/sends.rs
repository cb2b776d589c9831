//! Lets a node finish its sends before it shuts down or leaves the cluster.
//!
//! Until the outbox has recorded a provider's answer, only two nodes can know that a message is sent:
//! the one that has called the provider, and the one whose outbox has asked it to. If they stopped
//! in between, another node would send the message again.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

/// How long a node stays after a send. Its answer must reach the node that has asked, and a new
/// leader can take more than a second to ask.
const LINGER: Duration = Duration::from_secs(2);

/// Counts the sends that a node must finish before it stops. Cheap to clone.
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

/// Delays the node's shutdown or removal until it is dropped.
pub struct SendGuard(watch::Sender<State>);

impl SendsInFlight {
    /// Counts a send as in flight, or returns `None` after [`Self::close`].
    pub fn begin(&self) -> Option<SendGuard> {
        // The lock orders this check with the wait in `finish`.
        let has_begun = self.state.send_if_modified(|state| {
            let is_open = !self.closing.is_cancelled();
            state.guards += usize::from(is_open);
            is_open
        });
        has_begun.then(|| SendGuard(self.state.clone()))
    }

    /// Refuses all further sends.
    pub fn close(&self) {
        self.closing.cancel();
    }

    /// Runs `work`, or returns `None` as soon as [`Self::close`] has been called.
    pub async fn unless_closed<F: Future>(&self, work: F) -> Option<F::Output> {
        self.closing.run_until_cancelled(work).await
    }

    /// Waits until no send is in flight. Logs a warning if `deadline` comes first.
    pub async fn finish(&self, deadline: Instant) {
        let mut state = self.state.subscribe();
        if timeout_at(deadline, state.wait_for(|state| state.guards == 0)).await.is_err() {
            tracing::warn!("timed out finishing the sends in flight; a message may be sent twice");
        }
    }

    /// Waits until two seconds have passed since the last send ended, or until `deadline`.
    pub async fn linger(&self, deadline: Instant) {
        let last_end = self.state.borrow().last_end;
        if let Some(last_end) = last_end {
            sleep_until(deadline.min(last_end + LINGER)).await;
        }
    }

    /// Returns true if no send has been in flight for two seconds.
    pub fn is_idle(&self) -> bool {
        let state = self.state.borrow();
        state.guards == 0 && state.last_end.is_none_or(|end| end.elapsed() >= LINGER)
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
