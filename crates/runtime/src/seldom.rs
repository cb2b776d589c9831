//! What is to be done at most once in a while, however often there is a reason: a warning of what may go wrong for every call.
//! Promise: the first time is always due.
//! Not here: doing it.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// When something was last done.
#[derive(Debug, Default)]
pub struct Seldom(Mutex<Option<Instant>>);

impl Seldom {
    /// Whether it was not done within `every`; if so, it counts as done now.
    pub fn is_due(&self, every: Duration) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= every);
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
    async fn reasons_in_between_do_not_put_off_the_next_time() {
        let seldom = Seldom::default();
        let mut due = Vec::new();
        for _ in 0..7 {
            due.push(seldom.is_due(Duration::from_secs(3)));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(due, [true, false, false, true, false, false, true]);
    }
}
