//! Spawns tasks whose panics must be handled.
//!
//! The callback runs once, only for a panic, and after the panic is logged. The task is not
//! restarted: its state is unknown after a panic, so the owner decides what to discard.

use std::future::Future;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;

use crate::lane::{Lane, Task};

/// Spawns `future` on `executor`. If it panics, logs the panic and calls `on_panic`.
pub fn supervise<F, P>(lane: &Lane, name: &'static str, future: F, on_panic: P) -> Task<()>
where
    F: Future<Output = ()> + Send + 'static,
    P: FnOnce() + Send + 'static,
{
    let lane_name = lane.name();
    // Avoid an `async` block, which would store the future twice: once as a capture and once while
    // awaiting it.
    let supervised = AssertUnwindSafe(future).catch_unwind().map(move |ended| {
        // Discard the panic message, because it may contain customer data.
        if ended.is_err() {
            tracing::error!(lane = lane_name, task = name, "a supervised task panicked");
            on_panic();
        }
    });
    lane.spawn(name, supervised)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Handle;

    #[tokio::test]
    async fn a_panic_reaches_the_callback() {
        let (told, heard) = tokio::sync::oneshot::channel();
        let lane = Lane::new("test", Handle::current());
        let task = supervise(&lane, "broken", async { panic!("gone") }, || {
            let _ = told.send(());
        });
        assert_eq!(heard.await, Ok(()));
        assert_eq!(task.await, Ok(()));
    }
}
