//! The wall clock used for business hours and agent shifts.
//!
//! The clock reports the median of all nodes' wall clocks at the last comparison, advanced by
//! monotonic time, so a later step of the local clock does not affect it. If only two clocks are
//! available and they disagree, the previous estimate is kept. The `status` crate collects the
//! peers' clock readings. Handlers and routers use this clock to evaluate business hours
//! and shifts.

use std::sync::Arc;

use parking_lot::Mutex;
use platform::WallClock;
use tokio::time::Instant;

/// Maximum difference, in milliseconds, at which two clocks are considered to agree.
const AGREEMENT_TOLERANCE_MS: u64 = 60_000;

/// A wall clock that tracks the cluster's median time. Cheap to clone.
#[derive(Clone)]
pub struct CalendarClock {
    local: Arc<dyn WallClock>,
    /// The median time in Unix milliseconds and the instant at which it was sampled. `None` until
    /// the first successful comparison.
    median_sample: Arc<Mutex<Option<(u64, Instant)>>>,
}

impl CalendarClock {
    /// Creates a clock that follows the local wall clock until the first comparison with peers.
    pub fn new(local: Arc<dyn WallClock>) -> Self {
        Self {
            local,
            median_sample: Arc::default(),
        }
    }

    /// Updates the median. `ahead_ms` holds how far each peer's clock is ahead of the local one, in
    /// milliseconds.
    pub fn update_from_offsets(&self, ahead_ms: &[i64]) {
        if let Some(ahead_ms) = median(ahead_ms) {
            let now_ms = self.local.now_ms().saturating_add_signed(ahead_ms);
            *self.median_sample.lock() = Some((now_ms, Instant::now()));
        }
    }
}

impl WallClock for CalendarClock {
    fn now_ms(&self) -> u64 {
        match *self.median_sample.lock() {
            Some((then_ms, at)) => then_ms.saturating_add(forward::millis(at.elapsed())),
            None => self.local.now_ms(),
        }
    }
}

/// Returns the median clock offset in milliseconds, counting the local clock as 0.
///
/// With an even number of clocks, picks the middle offset that is closer to 0. Returns `None` if
/// there is no peer, or if the only peer disagrees with the local clock.
fn median(ahead_ms: &[i64]) -> Option<i64> {
    match ahead_ms {
        [] => return None,
        [other] => return (other.unsigned_abs() <= AGREEMENT_TOLERANCE_MS).then_some(0),
        _ => {}
    }
    let mut all: Vec<i64> = ahead_ms.iter().copied().chain([0]).collect();
    all.sort_unstable();
    let middle = [all[(all.len() - 1) / 2], all[all.len() / 2]];
    middle.into_iter().min_by_key(|ms| ms.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use platform::memory::ManualClock;

    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    #[test]
    fn median_ignores_an_outlier_clock() {
        assert_eq!(median(&[3, 5 * HOUR_MS]), Some(3));
        assert_eq!(median(&[-5 * HOUR_MS, 3]), Some(0));
        assert_eq!(
            median(&[HOUR_MS, HOUR_MS + 9]),
            Some(HOUR_MS),
            "the local clock is the outlier"
        );
        assert_eq!(median(&[-9, HOUR_MS, HOUR_MS]), Some(0));
    }

    #[tokio::test(start_paused = true)]
    async fn local_clock_step_or_single_disagreeing_peer_does_not_move_the_clock() {
        let local = ManualClock::default();
        let calendar = CalendarClock::new(Arc::new(local.clone()));
        let start_ms = local.now_ms();
        assert_eq!(
            calendar.now_ms(),
            start_ms,
            "follows the local clock before the first comparison"
        );
        calendar.update_from_offsets(&[2 * HOUR_MS, 2 * HOUR_MS]);
        let correct_ms = start_ms + 2 * HOUR_MS as u64;
        assert_eq!(calendar.now_ms(), correct_ms);
        local.advance_ms(9 * HOUR_MS as u64);
        tokio::time::advance(std::time::Duration::from_secs(5)).await;
        calendar.update_from_offsets(&[-7 * HOUR_MS]);
        calendar.update_from_offsets(&[]);
        assert_eq!(calendar.now_ms(), correct_ms + 5_000);
    }
}
