//! Invariant: cell time (the clock that drives a cell's timers) advances at the rate of simulated
//! time, regardless of the leader's wall clock.
//!
//! Cell time may pause while there is no leader. After all voters restart, the new leader may
//! advance it using its wall clock. That adjustment is recorded in the log and excluded from the
//! check.

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "cell time is independent of wall clocks";
/// How far cell time may run ahead of simulated time, in milliseconds.
///
/// Monotonic clocks gain at most two seconds per hour, and the first leader's start may be observed
/// as late as the end of cluster bootstrap.
const AHEAD_MS: u64 = 10_000;
/// How far cell time may lag under a single leader, in milliseconds.
///
/// An entry is observed late if all nodes that have it are frozen or down, which can last 40 s with
/// two consecutive faults.
const BEHIND_MS: u64 = 60_000;
/// How long entries that lag by more than `BEHIND_MS` may keep arriving, in milliseconds.
///
/// A leader without a quorum keeps its pending proposals. They commit in a burst, with old
/// timestamps, when the quorum returns.
const BACKLOG_MS: u64 = 10_000;

/// One observation of a cell's clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClockSample {
    /// Index of the last applied entry.
    pub index: u64,
    /// Number of times that a new leader has started, as recorded in the cell's state.
    pub starts: u64,
    /// Cell time, in milliseconds.
    pub cell_ms: u64,
    /// Total time by which new leaders advanced the cell's clock after all voters had restarted, in
    /// milliseconds.
    pub moved_ms: u64,
}

/// Compares the clock of one cell with simulated time.
#[derive(Debug, Default)]
pub struct CellTimeChecker {
    /// Cell time and simulated time when the first leader's start was observed.
    first: Option<(u64, u64)>,
    /// Cell time and simulated time when the current leader's start was observed, and the number of
    /// leader starts.
    current: (u64, u64, u64),
    /// Index of the last checked entry and the simulated time at which it was observed.
    last_checked: (u64, u64),
    /// Simulated time since which every new entry's timestamp has lagged by more than `BEHIND_MS`.
    late_since_ms: Option<u64>,
}

impl CellTimeChecker {
    /// Checks a clock sample taken at simulated time `now_ms`.
    ///
    /// # Errors
    /// Fails if cell time runs ahead of simulated time, or lags it under a single leader.
    pub fn check(&mut self, sample: ClockSample, now_ms: u64) -> CheckResult {
        // Cell time advances only when an entry is applied.
        if sample.starts == 0 || sample.index <= self.last_checked.0 {
            return Ok(());
        }
        let (_, seen_ms) = std::mem::replace(&mut self.last_checked, (sample.index, now_ms));
        if now_ms.saturating_sub(seen_ms) > BACKLOG_MS {
            // The cell may have lost its quorum again, so restart the grace period.
            self.late_since_ms = None;
        }
        if sample.starts != self.current.2 {
            self.current = (sample.cell_ms, now_ms, sample.starts);
        }
        self.check_ahead(sample, now_ms)?;
        self.check_behind(sample, now_ms)
    }

    fn check_ahead(&mut self, sample: ClockSample, now_ms: u64) -> CheckResult {
        let unmoved_ms = sample.cell_ms.saturating_sub(sample.moved_ms);
        let (first_ms, first_now_ms) = *self.first.get_or_insert((unmoved_ms, now_ms));
        let ran_ms = unmoved_ms.saturating_sub(first_ms);
        let world_ms = now_ms.saturating_sub(first_now_ms);
        if ran_ms <= world_ms + AHEAD_MS {
            return Ok(());
        }
        let detail = format!(
            "at entry {}, cell time had advanced {ran_ms} ms since the first leader, but \
             simulated time only {world_ms} ms",
            sample.index
        );
        Err((RULE, detail))
    }

    fn check_behind(&mut self, sample: ClockSample, now_ms: u64) -> CheckResult {
        let (began_ms, began_now_ms, _) = self.current;
        let ran_ms = sample.cell_ms.saturating_sub(began_ms);
        let world_ms = now_ms.saturating_sub(began_now_ms);
        if world_ms <= ran_ms + BEHIND_MS {
            self.late_since_ms = None;
            return Ok(());
        }
        let since_ms = *self.late_since_ms.get_or_insert(now_ms);
        if now_ms <= since_ms + BACKLOG_MS {
            return Ok(());
        }
        let detail = format!(
            "at entry {}, cell time had advanced only {ran_ms} ms under one leader, but \
             simulated time {world_ms} ms",
            sample.index
        );
        Err((RULE, detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(index: u64, starts: u64, cell_ms: u64) -> ClockSample {
        ClockSample { index, starts, cell_ms, moved_ms: 0 }
    }

    #[test]
    fn allows_time_lost_between_leaders() {
        let mut clock = CellTimeChecker::default();
        assert_eq!(clock.check(sample(0, 0, 0), 0), Ok(()));
        assert_eq!(clock.check(sample(1, 1, 1_000), 5_000), Ok(()));
        assert_eq!(clock.check(sample(2, 1, 11_000), 15_000), Ok(()));
        assert_eq!(clock.check(sample(3, 2, 11_000), 500_000), Ok(()), "an outage");
        assert_eq!(clock.check(sample(4, 2, 21_000), 510_000), Ok(()));
    }

    #[test]
    fn detects_clock_running_ahead_under_any_leader() {
        for starts in [1, 2] {
            let mut clock = CellTimeChecker::default();
            assert_eq!(clock.check(sample(1, 1, 1_000), 0), Ok(()));
            let most = 11_000 + AHEAD_MS;
            assert_eq!(clock.check(sample(2, starts, most), 10_000), Ok(()));
            let (rule, detail) = clock.check(sample(3, starts, most + 1), 10_000).unwrap_err();
            assert_eq!(rule, RULE);
            assert!(detail.contains("entry 3"), "{detail}");
        }
    }

    #[test]
    fn ignores_adjustment_after_full_restart() {
        let mut clock = CellTimeChecker::default();
        assert_eq!(clock.check(sample(1, 1, 1_000), 0), Ok(()));
        let moved = ClockSample { moved_ms: 400_000, ..sample(2, 2, 402_000) };
        assert_eq!(clock.check(moved, 1_000), Ok(()));
        let further = ClockSample { index: 3, cell_ms: moved.cell_ms + AHEAD_MS + 1, ..moved };
        assert_eq!(clock.check(further, 1_000).unwrap_err().0, RULE);
    }

    #[test]
    fn allows_late_backlog_after_each_quorum_loss() {
        let mut clock = CellTimeChecker::default();
        assert_eq!(clock.check(sample(1, 1, 1_000), 0), Ok(()));
        for (index, outage_ms) in [(2, 100_000), (4, 200_000)] {
            let proposed_ms = outage_ms - 99_000;
            let backlog = clock.check(sample(index, 1, proposed_ms), outage_ms);
            assert_eq!(backlog, Ok(()));
            let rest = clock.check(sample(index + 1, 1, proposed_ms), outage_ms + BACKLOG_MS);
            assert_eq!(rest, Ok(()));
        }
    }

    #[test]
    fn detects_stalled_clock_under_one_leader() {
        let mut clock = CellTimeChecker::default();
        assert_eq!(clock.check(sample(1, 1, 1_000), 0), Ok(()));
        assert_eq!(clock.check(sample(1, 1, 1_000), 400_000), Ok(()), "no new entry");
        let late_ms = 400_001 + BEHIND_MS;
        assert_eq!(clock.check(sample(2, 1, 401_000), late_ms), Ok(()), "backlog");
        let half = clock.check(sample(3, 1, 401_000), late_ms + BACKLOG_MS / 2);
        assert_eq!(half, Ok(()));
        let (rule, _) = clock.check(sample(4, 1, 401_000), late_ms + BACKLOG_MS + 1).unwrap_err();
        assert_eq!(rule, RULE);
    }
}
