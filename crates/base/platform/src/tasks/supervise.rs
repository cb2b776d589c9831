//! Spawns tasks whose panics must be handled.
//!
//! The callback runs once, only for a panic, and after the panic is logged. The task is not
//! restarted: its state is unknown after a panic, so the owner decides what to discard.

use std::future::Future;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;

use crate::tasks::executor::{Executor, Task};

/// Spawns `future` on `executor`. If it panics, logs the panic and calls `on_panic`.
pub fn supervise<F, P>(executor: &Executor, name: &'static str, future: F, on_panic: P) -> Task<()>
where
    F: Future<Output = ()> + Send + 'static,
    P: FnOnce() + Send + 'static,
{
    let executor_name = executor.name();
    // Avoid an `async` block, which would store the future twice: once as a capture and once while
    // awaiting it.
    let supervised = AssertUnwindSafe(future).catch_unwind().map(move |ended| {
        // Discard the panic message, because it may contain customer data.
        if ended.is_err() {
            tracing::error!(executor = executor_name, task = name, "a supervised task panicked");
            on_panic();
        }
    });
    executor.spawn(name, supervised)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Handle;

    #[tokio::test]
    async fn a_panic_reaches_the_callback() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let executor = Executor::new("test", Handle::current());
        let task = supervise(&executor, "broken", async { panic!("gone") }, || {
            let _ = sender.send(());
        });
        assert_eq!(receiver.await, Ok(()));
        assert_eq!(task.await, Ok(()));
    }
}
