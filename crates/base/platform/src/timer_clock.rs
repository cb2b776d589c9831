//! The monotonic clock of business timers and infrequent jobs.
//!
//! Invariant: heartbeats, leases and call timeouts use `tokio::time` directly, so advancing this
//! clock causes no election and ends no connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Tokio's monotonic time, plus the time that a test has skipped. Clones share the same time.
///
/// Cell time, control time, failback and archive maintenance follow this clock. Do not sleep until
/// one of its instants: wake regularly, and compare.
#[derive(Clone, Debug, Default)]
pub struct TimerClock {
    skipped_ms: Arc<AtomicU64>,
}

impl TimerClock {
    /// Returns the current time. Compare it only with other instants of this clock.
    pub fn now(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.skipped_ms.load(Ordering::Relaxed))
    }

    /// Returns the milliseconds since `earlier`, which is an instant of this clock.
    pub fn since_ms(&self, earlier: Instant) -> u64 {
        millis(self.now() - earlier)
    }

    /// Skips `duration`, rounded down to milliseconds. A release build does not have this method.
    #[cfg(any(test, debug_assertions))]
    pub fn advance(&self, duration: Duration) {
        self.skipped_ms.fetch_add(millis(duration), Ordering::Relaxed);
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn skipped_time_counts_for_every_clone_but_not_for_tokio() {
        let clock = TimerClock::default();
        let clone = clock.clone();
        let started = clock.now();
        clone.advance(Duration::from_secs(600));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(clock.since_ms(started), 601_000);
        assert_eq!(started.elapsed(), Duration::from_secs(1));
    }
}
