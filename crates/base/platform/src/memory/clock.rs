//! A manually controlled wall clock.
//!
//! Only the methods of [`ManualClock`] change the time. Use `tokio::time::pause` to control
//! monotonic time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::WallClock;

/// 2026-01-01 00:00 UTC in milliseconds.
const START_MS: u64 = 1_767_225_600_000;

/// A wall clock for tests. Clones share the same time.
#[derive(Clone, Debug)]
pub struct ManualClock {
    now_ms: Arc<AtomicU64>,
}

impl Default for ManualClock {
    fn default() -> Self {
        Self { now_ms: Arc::new(AtomicU64::new(START_MS)) }
    }
}

impl ManualClock {
    /// Advances the clock by `by_ms` milliseconds.
    pub fn advance_ms(&self, by_ms: u64) {
        self.now_ms.fetch_add(by_ms, Ordering::SeqCst);
    }

    /// Sets the clock to a time in Unix milliseconds, which may be earlier.
    pub fn set_ms(&self, now_ms: u64) {
        self.now_ms.store(now_ms, Ordering::SeqCst);
    }
}

impl WallClock for ManualClock {
    fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::SeqCst)
    }

    /// Advancing this clock stands for the passing of time, and is not a jump.
    fn steady_ms(&self, _origin: tokio::time::Instant) -> u64 {
        self.now_ms() - START_MS
    }
}
