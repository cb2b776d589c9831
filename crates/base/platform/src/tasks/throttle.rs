//! Limits how often an action runs, such as logging a warning that every call could trigger.
//!
//! The first occurrence is always allowed.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Allows an action at most once per interval by remembering when it last ran.
#[derive(Debug, Default)]
pub struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    /// Returns true if the action has not run within `interval`, and if so records that it runs
    /// now.
    pub fn is_due(&self, interval: Duration) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= interval);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn suppressed_calls_do_not_extend_the_interval() {
        let throttle = Throttle::default();
        let mut due = Vec::new();
        for _ in 0..7 {
            due.push(throttle.is_due(Duration::from_secs(3)));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(due, [true, false, false, true, false, false, true]);
    }
}
