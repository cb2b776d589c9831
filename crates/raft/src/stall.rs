//! Commits that stand still although the leader is heard.
//! Promise: append streams are built anew first; a leader is told to step aside only when that has not helped.
//! Not here: looking and acting (`upkeep`).

use std::time::Duration;

use tokio::time::Instant;

/// What a look at the group shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) leads_with_quorum: bool,
    pub(crate) last_log: Option<u64>,
    pub(crate) committed: Option<u64>,
}

/// What to do about commits that stand still.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Remedy {
    None,
    RebuildAppends,
    StepAside,
}

/// Watches whether a leader that is heard still commits.
#[derive(Debug)]
pub(crate) struct Stall {
    patience: Duration,
    committed: Option<u64>,
    since: Option<Instant>,
    /// They still do, after all append streams were built anew.
    pub(crate) rebuilt: bool,
}

impl Stall {
    pub(crate) fn new(patience: Duration) -> Self {
        Self {
            patience,
            committed: None,
            since: None,
            rebuilt: false,
        }
    }

    pub(crate) fn step(&mut self, now: Instant, seen: Seen) -> Remedy {
        let pending = seen.leads_with_quorum && seen.last_log > seen.committed;
        if !pending || seen.committed != self.committed {
            self.committed = seen.committed;
            self.since = pending.then_some(now);
            self.rebuilt = false;
            return Remedy::None;
        }
        let since = *self.since.get_or_insert(now);
        if now - since < self.patience {
            return Remedy::None;
        }
        self.since = Some(now);
        if std::mem::replace(&mut self.rebuilt, true) {
            Remedy::StepAside
        } else {
            Remedy::RebuildAppends
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stuck() -> Seen {
        Seen {
            leads_with_quorum: true,
            last_log: Some(9),
            committed: Some(7),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_heard_leader_that_commits_nothing_rebuilds_its_streams_and_then_steps_aside() {
        let start = Instant::now();
        let mut stall = Stall::new(Duration::from_millis(600));
        let at = |ms| start + Duration::from_millis(ms);
        assert_eq!(stall.step(at(0), stuck()), Remedy::None);
        assert_eq!(stall.step(at(300), stuck()), Remedy::None);
        assert_eq!(stall.step(at(600), stuck()), Remedy::RebuildAppends);
        assert_eq!(stall.step(at(900), stuck()), Remedy::None);
        assert_eq!(stall.step(at(1_200), stuck()), Remedy::StepAside);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_commits_or_is_not_heard_is_left_alone() {
        let start = Instant::now();
        let mut stall = Stall::new(Duration::from_millis(600));
        let at = |ms| start + Duration::from_millis(ms);
        let unheard = Seen {
            leads_with_quorum: false,
            ..stuck()
        };
        let moved = Seen {
            committed: Some(8),
            ..stuck()
        };
        assert_eq!(stall.step(at(0), stuck()), Remedy::None);
        assert_eq!(stall.step(at(700), unheard), Remedy::None);
        assert_eq!(stall.step(at(800), stuck()), Remedy::None);
        assert_eq!(stall.step(at(1_300), moved), Remedy::None);
        assert_eq!(stall.step(at(1_600), moved), Remedy::None);
    }
}
