//! Tracks cell time on leaders and followers.
//!
//! Cell time never goes backward, keeps advancing during an election, and is unaffected by wall
//! clock adjustments. Callers pass in the monotonic time, and the state machine applies `max(now,
//! at)` to each entry.

use types::ids::CellTime;

/// The offset between cell time (the cell's own clock, which never goes backward) and this node's
/// monotonic clock.
///
/// A follower keeps the largest value of `entry timestamp - local monotonic arrival time` that it
/// has seen under the current leader. A leader fixes the offset at its first entry and stamps
/// entries with the offset plus its monotonic time.
#[derive(Debug, Clone, Copy, Default)]
pub struct CellClock {
    term: u64,
    offset_ms: Option<i64>,
    anchor_ms: Option<i64>,
}

impl CellClock {
    /// Records that an entry of `term`, stamped `at`, arrived at local monotonic time `mono_ms`.
    pub fn observe(&mut self, term: u64, at: CellTime, mono_ms: u64) {
        let offset = clock_offset_ms(at, mono_ms);
        if term != self.term {
            self.term = term;
            self.offset_ms = Some(offset);
        } else {
            self.offset_ms = Some(self.offset_ms.map_or(offset, |known| known.max(offset)));
        }
    }

    /// Fixes the offset between cell time and the monotonic clock when this node becomes the leader
    /// at monotonic time `mono_ms`. `now` is the cell time of the state.
    pub fn become_leader(&mut self, now: CellTime, mono_ms: u64) {
        let min_offset = clock_offset_ms(now, mono_ms);
        self.anchor_ms = Some(self.offset_ms.map_or(min_offset, |known| known.max(min_offset)));
    }

    /// Returns the cell time at monotonic time `mono_ms`. Before [`Self::become_leader`] is called,
    /// this is the follower's estimate.
    pub fn stamp(&self, mono_ms: u64) -> CellTime {
        let offset = self.anchor_ms.or(self.offset_ms).unwrap_or(0);
        let mono = i64::try_from(mono_ms).unwrap_or(i64::MAX);
        CellTime(u64::try_from(mono.saturating_add(offset)).unwrap_or(0))
    }
}

fn clock_offset_ms(at: CellTime, mono_ms: u64) -> i64 {
    let at = i64::try_from(at.0).unwrap_or(i64::MAX);
    let mono = i64::try_from(mono_ms).unwrap_or(i64::MAX);
    at.saturating_sub(mono)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_leader_continues_from_old_time_plus_elapsed() {
        let mut clock = CellClock::default();
        clock.observe(1, CellTime(10_000), 500);
        clock.observe(1, CellTime(10_100), 700); // Arrived late, so its offset is smaller.
        clock.become_leader(CellTime(10_100), 2_000);
        assert_eq!(clock.stamp(2_000), CellTime(11_500));
        assert_eq!(clock.stamp(2_250), CellTime(11_750));
    }

    #[test]
    fn first_leader_starts_at_state_time() {
        let mut clock = CellClock::default();
        clock.become_leader(CellTime(0), 9_000);
        assert_eq!(clock.stamp(9_000), CellTime(0));
        assert_eq!(clock.stamp(9_010), CellTime(10));
    }

    #[test]
    fn restarted_node_never_stamps_before_its_state() {
        let mut clock = CellClock::default();
        clock.observe(3, CellTime(50_000), 40); // The log is replayed immediately after startup.
        clock.observe(3, CellTime(90_000), 41);
        clock.become_leader(CellTime(90_000), 1_041);
        assert_eq!(clock.stamp(1_041), CellTime(91_000));
    }

    #[test]
    fn offset_from_previous_leader_is_discarded() {
        let mut clock = CellClock::default();
        clock.observe(1, CellTime(99_000), 0);
        clock.observe(2, CellTime(99_010), 500);
        clock.become_leader(CellTime(99_010), 600);
        assert_eq!(clock.stamp(600), CellTime(99_110));
    }
}
