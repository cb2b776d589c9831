//! Detects when the threads that send and answer heartbeats did not run.
//!
//! A timer on the `raft` executor measures how late it fires. The cause can be a paused process, a
//! starved virtual machine, swapping, or a task that does not yield.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use platform::{Throttle, TimerClock};
use tokio::time::sleep_until;

/// The interval of the timer. A stall is measured as up to this much shorter than it was.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The smallest delay that counts as a stall.
const STALL_MIN: Duration = Duration::from_millis(250);
/// Minimum interval between log messages.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The number and total duration of a node's stalls since it started. Cheap to clone.
#[derive(Clone, Default)]
pub struct Stalls(Arc<Mutex<(u64, Duration)>>);

impl Stalls {
    /// Counts and logs the stalls of the executor that runs this future. Never returns.
    pub async fn watch(self, clock: TimerClock) {
        let log = Throttle::default();
        loop {
            let due = clock.next_poll(CHECK_INTERVAL);
            sleep_until(due).await;
            let delay = due.elapsed();
            if delay < STALL_MIN {
                continue;
            }
            let (count, total) = &mut *self.0.lock();
            *count += 1;
            *total += delay;
            if log.is_due(LOG_INTERVAL) {
                tracing::warn!(
                    at_least_ms = forward::millis(delay),
                    "this node stalled; check for CPU starvation, swapping or a paused machine"
                );
            }
        }
    }

    /// Returns the number of stalls and their total duration.
    pub(crate) fn totals(&self) -> (u64, Duration) {
        *self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_late_timer_counts_as_a_stall() {
        let stalls = Stalls::default();
        let pause_once = async {
            tokio::time::sleep(Duration::from_millis(10_100)).await;
            assert_eq!(stalls.totals().0, 0);
            tokio::time::advance(Duration::from_millis(500)).await;
            tokio::time::sleep(Duration::from_secs(10)).await;
        };
        tokio::select! {
            biased;
            () = stalls.clone().watch(TimerClock::default()) => {}
            () = pause_once => {}
        }
        assert_eq!(stalls.totals(), (1, Duration::from_millis(400)));
    }
}
