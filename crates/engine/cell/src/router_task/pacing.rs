//! Limits the CPU time that the router spends on polls.
//!
//! A poll reads every pending message, and every completed action triggers one. With thousands of
//! messages, unpaced polls would occupy the thread that also receives the agents' heartbeats. More
//! agents would then appear absent, and each absence is one more message.

use std::time::Duration;

use router::step::ROUND_MS;

/// The time that the router pauses, as a multiple of the time spent polling. Polls therefore take
/// a fifth of the thread, until the pause reaches [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 4;
/// Shorter pauses are accumulated, because timers have a resolution of one millisecond.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// The longest pause. A poll also appears slow if the process was suspended.
const PAUSE_MAX: Duration = Duration::from_millis(ROUND_MS);

/// Computes the pauses between polls.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    accumulated: Duration,
}

impl Pacer {
    /// Records the duration of a poll. Returns how long to wait before the next one, if at all.
    pub(crate) fn pause_after(&mut self, poll: Duration) -> Option<Duration> {
        self.accumulated += poll.min(PAUSE_MAX) * PAUSE_FACTOR;
        let is_due = self.accumulated >= PAUSE_MIN;
        is_due.then(|| std::mem::take(&mut self.accumulated).min(PAUSE_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuous_polls_take_a_fifth_of_the_time() {
        for poll in [10, 500, 20_000].map(Duration::from_micros) {
            let mut pacer = Pacer::default();
            let paused: Duration = (0..1_000).filter_map(|_| pacer.pause_after(poll)).sum();
            assert_eq!(paused, poll * 4_000, "polls of {poll:?}");
        }
    }

    #[test]
    fn suspended_process_resumes_routing_within_a_round() {
        let mut pacer = Pacer::default();
        assert_eq!(pacer.pause_after(Duration::from_secs(60)), Some(PAUSE_MAX));
        assert_eq!(pacer.pause_after(Duration::from_micros(50)), None);
    }
}
