//! The wall clock of one host: simulated time plus a per-host offset and drift.
//!
//! The clock advances only with the simulation, but changing the offset makes it jump in either
//! direction. Monotonic time comes from each host's Tokio runtime.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use platform::WallClock;

/// The initial wall clock time, 2026-01-01 00:00 UTC, in Unix milliseconds.
pub const BEGIN_MS: u64 = 1_767_225_600_000;

/// A host's simulated wall clock. Clones share the same state.
#[derive(Clone, Default)]
pub struct SimClock {
    /// True simulated time since the start of the run, in microseconds.
    now_us: Arc<AtomicU64>,
    offset_ms: Arc<AtomicI64>,
    drift_ppm: Arc<AtomicI64>,
    /// Accumulated drift, in millionths of a microsecond.
    drifted: Arc<AtomicI64>,
}

impl SimClock {
    /// Advances the clock to simulated time `now_us`, accumulating drift.
    pub(super) fn set_us(&self, now_us: u64) {
        let before_us = self.now_us.swap(now_us, Ordering::Relaxed);
        let passed_us = i64::try_from(now_us.saturating_sub(before_us)).unwrap_or(i64::MAX);
        let drifted = passed_us.saturating_mul(self.drift_ppm.load(Ordering::Relaxed));
        self.drifted.fetch_add(drifted, Ordering::Relaxed);
    }

    /// Sets the clock's offset from true time, in milliseconds.
    pub fn set_offset_ms(&self, offset_ms: i64) {
        self.offset_ms.store(offset_ms, Ordering::Relaxed);
    }

    /// Sets the drift rate from now on, in parts per million. Positive values make the clock run
    /// fast.
    pub(super) fn set_drift_ppm(&self, drift_ppm: i64) {
        self.drift_ppm.store(drift_ppm, Ordering::Relaxed);
    }
}

impl WallClock for SimClock {
    fn now_ms(&self) -> u64 {
        let now_us = self.now_us.load(Ordering::Relaxed);
        let drift_ms = self.drifted.load(Ordering::Relaxed) / 1_000_000_000;
        let off_ms = i128::from(self.offset_ms.load(Ordering::Relaxed)) + i128::from(drift_ms);
        let now_ms = i128::from(BEGIN_MS) + i128::from(now_us / 1_000) + off_ms;
        u64::try_from(now_ms).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_and_drift_shift_the_clock() {
        let clock = SimClock::default();
        clock.set_us(10_000_000);
        assert_eq!(clock.now_ms(), BEGIN_MS + 10_000);
        clock.set_offset_ms(-600_000);
        assert_eq!(clock.now_ms(), BEGIN_MS - 590_000);
        clock.set_offset_ms(0);
        clock.set_drift_ppm(200);
        assert_eq!(
            clock.now_ms(),
            BEGIN_MS + 10_000,
            "changing the drift must not make the clock jump"
        );
        clock.set_us(30_000_000);
        assert_eq!(clock.now_ms(), BEGIN_MS + 30_004);
        clock.set_drift_ppm(0);
        clock.set_us(40_000_000);
        assert_eq!(clock.now_ms(), BEGIN_MS + 40_004, "accumulated drift is kept");
    }
}
