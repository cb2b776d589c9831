//! Control time: the logical clock that timestamps control group entries. Every replica tracks it,
//! whether or not it leads.
//!
//! The clock never goes backward within one leader's term. A new leader continues from the previous
//! leader's time plus the time elapsed since, so a ten-minute timeout still takes ten minutes
//! across a failover. It takes longer if the new leader restarted after the last entry. `CellClock`
//! in `cell::actors` implements the carry-over, and the state machine applies `max(now, at)`.

use cell::actors::CellClock;
use parking_lot::Mutex;
use platform::TimerClock;
use tokio::time::Instant;
use types::ids::CellTime;

/// Tracks the logical clock that timestamps control group entries, on one replica.
pub(super) struct ControlClock {
    timer_clock: TimerClock,
    started: Instant,
    state: Mutex<ControlClockState>,
}

#[derive(Default)]
struct ControlClockState {
    clock: CellClock,
    /// The last term in which this replica, as leader, took over the clock from the previous
    /// leader's time.
    anchored_term: Option<u64>,
}

impl ControlClock {
    pub(super) fn new(timer_clock: TimerClock) -> Self {
        Self { started: timer_clock.now(), timer_clock, state: Mutex::default() }
    }

    /// Records the term and timestamp of an entry that was applied locally.
    pub(super) fn observe_entry(&self, term: u64, at: CellTime) {
        let mono_ms = self.timer_clock.since_ms(self.started);
        self.state.lock().clock.observe(term, at, mono_ms);
    }

    /// Returns the timestamp for an entry proposed by the leader of `term`. The result is at least
    /// `now`, the state machine's current time.
    pub(super) fn stamp(&self, term: u64, now: CellTime) -> CellTime {
        let mono_ms = self.timer_clock.since_ms(self.started);
        let mut state = self.state.lock();
        if state.anchored_term != Some(term) {
            state.anchored_term = Some(term);
            state.clock.become_leader(now, mono_ms);
        }
        state.clock.stamp(mono_ms).max(now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn time_advances_across_leader_changes_without_writes() {
        let first = ControlClock::new(TimerClock::default());
        let second = ControlClock::new(TimerClock::default());
        let written = first.stamp(1, CellTime(10_000));
        assert_eq!(written, CellTime(10_000));
        for replica in [&first, &second] {
            replica.observe_entry(1, written);
        }
        advance(Duration::from_secs(540)).await;
        assert_eq!(first.stamp(1, written), CellTime(550_000));
        assert_eq!(second.stamp(2, written), CellTime(550_000));
        advance(Duration::from_secs(60)).await;
        assert_eq!(second.stamp(2, written), CellTime(610_000));
        assert_eq!(first.stamp(3, written), CellTime(610_000), "the first replica is leader again");
    }
}
