//! Progress reporting for two simulations that run in parallel.
//!
//! The callback runs on either thread, once each time a simulation reaches a new percentage.
//! Display is left to the `cli` crate.

use std::sync::atomic::{AtomicU64, Ordering};

/// A callback that receives overall progress in percent. Both threads call it.
pub type ProgressCallback<'t> = &'t (dyn Fn(u64) + Sync);

/// Tracks the combined progress of two simulations.
pub(crate) struct ProgressTracker<'t> {
    end_ms: u64,
    /// The progress of each simulation, in percent.
    done: [AtomicU64; 2],
    on_progress: ProgressCallback<'t>,
}

impl<'t> ProgressTracker<'t> {
    /// Creates a tracker for simulations whose last customer arrives at `end_ms`.
    pub(crate) fn new(end_ms: u64, on_progress: ProgressCallback<'t>) -> Self {
        Self { end_ms, done: Default::default(), on_progress }
    }

    /// Records that simulation `run` has reached the simulated time `at_ms`.
    pub(crate) fn reached(&self, run: usize, at_ms: u64) {
        let done = (100 * at_ms).checked_div(self.end_ms).unwrap_or(0).min(100);
        if self.done[run].swap(done, Ordering::SeqCst) != done {
            let all = self.done.iter().map(|done| done.load(Ordering::SeqCst));
            (self.on_progress)(all.sum::<u64>() / 2);
        }
    }
}
