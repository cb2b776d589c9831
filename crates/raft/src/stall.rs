//! Detects a commit index that stops advancing although the leader has a quorum.
//!
//! The first remedy is to reconnect the append streams. The leader transfers leadership only if
//! that does not help. The `maintenance` module samples the group and applies the remedies.

use std::time::Duration;

use tokio::time::Instant;

/// A sample of the group's commit progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) leads_with_quorum: bool,
    pub(crate) last_log: Option<u64>,
    pub(crate) committed: Option<u64>,
}

/// The action to take about stalled commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Remedy {
    None,
    RebuildAppends,
    StepAside,
}

/// Detects when a leader with a quorum stops committing entries.
#[derive(Debug)]
pub(crate) struct Stall {
    patience: Duration,
    committed: Option<u64>,
    since: Option<Instant>,
    /// Whether the append streams have already been reconnected during the current stall.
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
    async fn stalled_leader_reconnects_streams_then_transfers_leadership() {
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
    async fn no_action_if_leader_commits_or_has_no_quorum() {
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
