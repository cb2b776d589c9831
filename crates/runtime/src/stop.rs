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
pub struct StopSource {
    scope: Arc<Scope>,
}

/// Signals a task to stop. Waiting on a token does not allocate, because every loop in a node waits
/// on one in each iteration.
#[derive(Clone, Debug)]
pub struct Stop {
    word: Arc<Word>,
}

/// Shared by all clones of a source. Cancels the tokens when dropped.
#[derive(Debug)]
struct Scope {
    word: Arc<Word>,
}

/// The cancellation state that a source shares with its tokens.
#[derive(Debug, Default)]
struct Word {
    is_said: AtomicBool,
    said: Notify,
    /// The children to cancel with this token. Empty after cancellation.
    children: Mutex<Vec<Weak<Word>>>,
}

impl Word {
    fn is_said(&self) -> bool {
        self.is_said.load(Ordering::Acquire)
    }

    fn say(&self) {
        let children = {
            let mut children = self.children.lock();
            self.is_said.store(true, Ordering::Release);
            std::mem::take(&mut *children)
        };
        self.said.notify_waiters();
        for child in children.iter().filter_map(Weak::upgrade) {
            child.say();
        }
    }

    /// Registers `child` for cancellation, or cancels it immediately if this token is already
    /// canceled.
    fn tell(&self, child: &Arc<Self>) {
        let mut children = self.children.lock();
        if self.is_said() {
            drop(children);
            return child.say();
        }
        children.retain(|child| child.strong_count() > 0);
        children.push(Arc::downgrade(child));
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        self.word.say();
    }
}

impl Default for StopSource {
    fn default() -> Self {
        Self::new()
    }
}

impl StopSource {
    /// Creates a source with no parent.
    pub fn new() -> Self {
        let word = Arc::default();
        Self {
            scope: Arc::new(Scope { word }),
        }
    }

    /// Cancels every token of this source and of its children.
    pub fn stop(&self) {
        self.scope.word.say();
    }

    /// Returns a token that this source cancels.
    pub fn token(&self) -> Stop {
        Stop {
            word: Arc::clone(&self.scope.word),
        }
    }
}

impl Stop {
    /// Returns true if cancellation was requested.
    pub fn is_stopped(&self) -> bool {
        self.word.is_said()
    }

    /// Waits until cancellation is requested. The future is cancel safe.
    pub async fn stopped(&self) {
        // Register for the notification before checking the flag, so a cancellation between the
        // check and the wait is not missed.
        let said = self.word.said.notified();
        if !self.word.is_said() {
            said.await;
        }
    }

    /// Runs `future` to completion. If the token is canceled first, drops the future and returns
    /// `None`.
    pub async fn unless<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.stopped() => None,
            done = future => Some(done),
        }
    }

    /// Creates a child source. It is canceled together with this token, and can also be canceled
    /// independently.
    pub fn child(&self) -> StopSource {
        let child = StopSource::new();
        self.word.tell(&child.scope.word);
        child
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn run_until_cancelled_drops_future_after_cancellation() {
        let source = StopSource::new();
        let stop = source.token();
        assert_eq!(stop.unless(async { 7 }).await, Some(7));
        source.stop();
        assert_eq!(stop.unless(std::future::pending::<()>()).await, None);
        assert_eq!(stop.unless(async { 7 }).await, None, "cancellation takes precedence over a ready future");
    }

    #[tokio::test]
    async fn cancellation_reaches_children_but_not_parents() {
        let parent = StopSource::new();
        let child = parent.token().child();
        let other = parent.token().child();
        child.stop();
        child.token().stopped().await;
        assert!(!parent.token().is_stopped());
        assert!(!other.token().is_stopped());
        parent.stop();
        other.token().stopped().await;
        assert!(other.token().is_stopped());
    }

    #[tokio::test]
    async fn cancellation_reaches_descendants_and_later_children() {
        let source = StopSource::new();
        let child = source.token().child();
        let grandchild = child.token().child();
        let (waits, stop) = (grandchild.token(), grandchild.token());
        tokio::join!(waits.stopped(), async { source.stop() });
        assert!(stop.is_stopped());
        let late = stop.child();
        assert!(late.token().is_stopped());
        late.token().stopped().await;
    }

    #[tokio::test]
    async fn dropping_last_source_clone_cancels_children() {
        let source = StopSource::new();
        let child = source.token().child();
        let last = source.clone();
        drop(source);
        assert!(!child.token().is_stopped(), "a remaining clone keeps the scope alive");
        drop(last);
        assert!(child.token().is_stopped());
    }

    #[tokio::test]
    async fn dropping_source_cancels_its_tokens() {
        let source = StopSource::new();
        let stop = source.token();
        drop(source);
        stop.stopped().await;
        assert!(stop.is_stopped());
    }
}
