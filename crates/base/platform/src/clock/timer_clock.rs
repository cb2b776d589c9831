//! The monotonic clock of business timers and infrequent jobs.
//!
//! Invariant: heartbeats, leases and call timeouts use `tokio::time` directly, so advancing this
//! clock causes no election and ends no connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// Tokio's monotonic time, plus the time that a test has skipped. Clones share the same time.
///
/// Cell time, control time, failback and archive maintenance follow this clock. Do not sleep until
/// one of its instants: wake with [`Self::wait_for_poll`], and compare.
#[derive(Clone, Debug, Default)]
pub struct TimerClock {
    skipped_ms: Arc<AtomicU64>,
    /// The instant from which polls are counted. Absent in tests, whose polls wait a whole interval.
    poll_origin: Option<Instant>,
}

impl TimerClock {
    /// Creates a clock whose polls coincide, so that one wakeup of a thread serves all of them.
    pub(crate) fn with_aligned_polls() -> Self {
        Self { poll_origin: Some(Instant::now()), ..Self::default() }
    }

    /// Returns when a periodic check is next due, at most `interval` from now. The result is an
    /// instant of `tokio::time`, which skipped time does not affect.
    pub fn next_poll(&self, interval: Duration) -> Instant {
        let now = Instant::now();
        let since_origin = self.poll_origin.map_or(Duration::ZERO, |origin| now - origin);
        let elapsed_ns = since_origin.as_nanos().checked_rem(interval.as_nanos()).unwrap_or(0);
        now + interval - Duration::from_nanos(u64::try_from(elapsed_ns).unwrap_or(0))
    }

    /// Waits until [`Self::next_poll`]. Use a plain sleep for a pause that must not be shorter.
    pub async fn wait_for_poll(&self, interval: Duration) {
        sleep_until(self.next_poll(interval)).await;
    }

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
    use std::collections::BTreeSet;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn polls_that_start_at_different_times_share_their_wakeups() {
        let clock = TimerClock::with_aligned_polls();
        let interval = Duration::from_millis(250);
        let mut wakeups = BTreeSet::new();
        for _ in 0..100 {
            wakeups.insert(clock.next_poll(interval));
            tokio::time::advance(Duration::from_millis(10)).await;
        }
        assert_eq!(wakeups.len(), 4);
    }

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
