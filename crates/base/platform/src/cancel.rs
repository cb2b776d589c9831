//! Cooperative task cancellation.
//!
//! Cancellation is permanent and reaches every clone and child of a token. Waiting tasks wake
//! immediately, and other tasks see it at their next check. To stop a task forcibly, use
//! `Task::abort`. The `server` crate decides the shutdown order.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Cancels the tasks that hold its tokens. Dropping the last clone also cancels them, because the
/// scope that owned them has ended.
#[derive(Clone, Debug)]
pub struct CancellationSource {
    scope: Arc<Scope>,
}

/// Signals a task to stop. Waiting on a token does not allocate, because every loop in a node waits
/// on one in each iteration.
#[derive(Clone, Debug)]
pub struct CancellationToken {
    state: Arc<CancelState>,
}

/// Shared by all clones of a source. Cancels the tokens when dropped.
#[derive(Debug)]
struct Scope {
    state: Arc<CancelState>,
}

/// The cancellation state that a source shares with its tokens.
#[derive(Debug, Default)]
struct CancelState {
    is_cancelled: AtomicBool,
    notify: Notify,
    /// The children to cancel with this token. Empty after cancellation.
    children: Mutex<Vec<Weak<CancelState>>>,
}

impl CancelState {
    fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Acquire)
    }

    fn cancel(&self) {
        let children = {
            let mut children = self.children.lock();
            self.is_cancelled.store(true, Ordering::Release);
            std::mem::take(&mut *children)
        };
        self.notify.notify_waiters();
        for child in children.iter().filter_map(Weak::upgrade) {
            child.cancel();
        }
    }

    /// Registers `child` for cancellation, or cancels it immediately if this token is already
    /// canceled.
    fn add_child(&self, child: &Arc<Self>) {
        let mut children = self.children.lock();
        if self.is_cancelled() {
            drop(children);
            return child.cancel();
        }
        children.retain(|child| child.strong_count() > 0);
        children.push(Arc::downgrade(child));
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        self.state.cancel();
    }
}

impl Default for CancellationSource {
    fn default() -> Self {
        Self::new()
    }
}

impl CancellationSource {
    /// Creates a source with no parent.
    pub fn new() -> Self {
        let state = Arc::default();
        Self {
            scope: Arc::new(Scope { state }),
        }
    }

    /// Cancels every token of this source and of its children.
    pub fn cancel(&self) {
        self.scope.state.cancel();
    }

    /// Returns a token that this source cancels.
    pub fn token(&self) -> CancellationToken {
        CancellationToken {
            state: Arc::clone(&self.scope.state),
        }
    }
}

impl CancellationToken {
    /// Returns true if cancellation was requested.
    pub fn is_cancelled(&self) -> bool {
        self.state.is_cancelled()
    }

    /// Waits until cancellation is requested. The future is cancel safe.
    pub async fn cancelled(&self) {
        // Register for the notification before checking the flag, so a cancellation between the
        // check and the wait is not missed.
        let notify = self.state.notify.notified();
        if !self.state.is_cancelled() {
            notify.await;
        }
    }

    /// Runs `future` to completion. If the token is canceled first, drops the future and returns
    /// `None`.
    pub async fn run_until_cancelled<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.cancelled() => None,
            done = future => Some(done),
        }
    }

    /// Creates a child source. It is canceled together with this token, and can also be canceled
    /// independently.
    pub fn child(&self) -> CancellationSource {
        let child = CancellationSource::new();
        self.state.add_child(&child.scope.state);
        child
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn run_until_cancelled_drops_future_after_cancellation() {
        let source = CancellationSource::new();
        let stop = source.token();
        assert_eq!(stop.run_until_cancelled(async { 7 }).await, Some(7));
        source.cancel();
        assert_eq!(
            stop.run_until_cancelled(std::future::pending::<()>()).await,
            None
        );
        assert_eq!(
            stop.run_until_cancelled(async { 7 }).await,
            None,
            "cancellation takes precedence over a ready future"
        );
    }

    #[tokio::test]
    async fn cancellation_reaches_children_but_not_parents() {
        let parent = CancellationSource::new();
        let child = parent.token().child();
        let other = parent.token().child();
        child.cancel();
        child.token().cancelled().await;
        assert!(!parent.token().is_cancelled());
        assert!(!other.token().is_cancelled());
        parent.cancel();
        other.token().cancelled().await;
        assert!(other.token().is_cancelled());
    }

    #[tokio::test]
    async fn cancellation_reaches_descendants_and_later_children() {
        let source = CancellationSource::new();
        let child = source.token().child();
        let grandchild = child.token().child();
        let (waiter, stop) = (grandchild.token(), grandchild.token());
        tokio::join!(waiter.cancelled(), async { source.cancel() });
        assert!(stop.is_cancelled());
        let late = stop.child();
        assert!(late.token().is_cancelled());
        late.token().cancelled().await;
    }

    #[tokio::test]
    async fn dropping_last_source_clone_cancels_children() {
        let source = CancellationSource::new();
        let child = source.token().child();
        let last = source.clone();
        drop(source);
        assert!(
            !child.token().is_cancelled(),
            "a remaining clone keeps the scope alive"
        );
        drop(last);
        assert!(child.token().is_cancelled());
    }

    #[tokio::test]
    async fn dropping_source_cancels_its_tokens() {
        let source = CancellationSource::new();
        let stop = source.token();
        drop(source);
        stop.cancelled().await;
        assert!(stop.is_cancelled());
    }
}
