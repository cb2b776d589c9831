//! Progress reporting for two simulations that run in parallel.
//!
//! The callback runs on either thread, once each time a simulation reaches a new percentage.
//! Display is left to the `cli` crate.

use std::sync::atomic::{AtomicU64, Ordering};

/// A callback that receives overall progress in percent. Both threads call it.
pub type Tell<'t> = &'t (dyn Fn(u64) + Sync);

/// Tracks the combined progress of two simulations.
pub(crate) struct Progress<'t> {
    ends_ms: u64,
    /// The progress of each simulation, in percent.
    done: [AtomicU64; 2],
    tell: Tell<'t>,
}

impl<'t> Progress<'t> {
    /// Creates a tracker for simulations whose last customer arrives at `end_ms`.
    pub(crate) fn new(ends_ms: u64, tell: Tell<'t>) -> Self {
        Self {
            ends_ms,
            done: Default::default(),
            tell,
        }
    }

    /// Records that simulation `run` has reached the simulated time `at_ms`.
    pub(crate) fn reached(&self, floor: usize, at_ms: u64) {
        let done = (100 * at_ms)
            .checked_div(self.ends_ms)
            .unwrap_or(0)
            .min(100);
        if self.done[floor].swap(done, Ordering::SeqCst) != done {
            let all = self.done.iter().map(|done| done.load(Ordering::SeqCst));
            (self.tell)(all.sum::<u64>() / 2);
        }
    }
}
