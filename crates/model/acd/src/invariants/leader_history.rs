//! Tracks how leader changes extend deadlines.
//!
//! The extensions are computed from events. The state machine's own leader record is read only
//! once, when checking starts. Due times are computed in `timers`.

use types::ids::CellTime;

use crate::event::Event;
use crate::state::State;
use crate::state::meta::EXTENSIONS_MAX;

/// The history of leader changes that affect deadlines.
#[derive(Debug, Default, Clone)]
pub(super) struct LeaderHistory {
    /// When the latest leader started.
    pub(super) started_at: Option<CellTime>,
    /// When the last leader change that fully restarted all timeouts occurred.
    pub(super) full_since: CellTime,
    /// Later leader changes, each with the preceding time without a leader in milliseconds.
    extensions: Vec<(CellTime, u64)>,
}

impl LeaderHistory {
    /// Initializes the history from the state's leader record.
    pub(super) fn from_state(state: &State) -> Self {
        let leader = &state.meta.leader;
        let extensions = leader.extensions.iter().map(|extension| (extension.at, extension.ms));
        Self {
            started_at: (leader.starts > 0).then_some(leader.started_at),
            full_since: leader.full_since,
            extensions: extensions.collect(),
        }
    }

    /// Applies an event. `now` is the cell time after its entry.
    pub(super) fn apply_event(&mut self, event: &Event, now: CellTime) {
        let Event::LeaderStarted { full, without_leader_ms, moved_ms, .. } = event else {
            return;
        };
        self.started_at = Some(now);
        if *full {
            self.full_since = now;
            self.extensions.clear();
            return;
        }
        self.extensions.push((now, without_leader_ms.saturating_add(*moved_ms)));
        if self.extensions.len() > EXTENSIONS_MAX {
            // Over the limit, the state machine merges the oldest extension into the next. Timers
            // that started between the two get extra time.
            let (_, first) = self.extensions.remove(0);
            self.extensions[0].1 = self.extensions[0].1.saturating_add(first);
        }
    }

    /// Returns the due time of a timeout that started at `since` and lasts `period_ms`, including
    /// extensions for leader changes.
    pub(super) fn due_at(&self, since: CellTime, period_ms: u64) -> CellTime {
        let base = since.max(self.full_since);
        let extensions = self.extensions.iter().filter(|(at, _)| *at > base);
        extensions.fold(base.plus_ms(period_ms), |due, (_, ms)| due.plus_ms(*ms))
    }

    /// Returns true if a leader has started at or after `then`.
    pub(super) fn started_since(&self, then: CellTime) -> bool {
        self.started_at.is_some_and(|at| at >= then)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(full: bool, without_leader_ms: u64) -> Event {
        Event::LeaderStarted { series: 1, full, without_leader_ms, moved_ms: 0 }
    }

    #[test]
    fn leader_change_restarts_or_extends_timeouts() {
        let mut leaders = LeaderHistory::default();
        assert_eq!(leaders.due_at(CellTime(10), 100), CellTime(110));
        leaders.apply_event(&start(true, 7), CellTime(50));
        assert_eq!(leaders.due_at(CellTime(10), 100), CellTime(150));
        leaders.apply_event(&start(false, 7), CellTime(60));
        assert_eq!(leaders.due_at(CellTime(10), 100), CellTime(157));
        assert_eq!(
            leaders.due_at(CellTime(60), 100),
            CellTime(160),
            "the timeout started after the leader change"
        );
        assert!(leaders.started_since(CellTime(60)) && !leaders.started_since(CellTime(61)));
    }
}
