//! Detects a commit index that stops advancing although the leader has a quorum.
//!
//! The first remedy is to reconnect the append streams. The leader transfers leadership only if
//! that does not help. The `maintenance` module samples the group and applies the remedies.

use std::time::Duration;

use tokio::time::Instant;

use crate::transport::transfer_time;

/// A sample of the group's commit progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CommitSample {
    pub(crate) leads_with_quorum: bool,
    pub(crate) last_log: Option<u64>,
    pub(crate) committed: Option<u64>,
    /// The size of the unacknowledged appends on the busiest connection to a voter.
    pub(crate) bytes_in_flight: usize,
}

/// The action to take about stalled commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StallRemedy {
    None,
    ReconnectAppends,
    TransferLeadership,
}

/// Detects when a leader with a quorum stops committing entries.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    committed: Option<u64>,
    since: Option<Instant>,
    /// The most bytes that were in flight during the current stall.
    peak_bytes: usize,
    /// Whether the append streams have already been reconnected during the current stall.
    pub(crate) reconnected: bool,
}

impl StallDetector {
    /// Returns the remedy that is due. Each remedy gets `timeout` to work, plus the time that a slow
    /// link needs for the appends in flight. Reconnecting sooner would only send them again.
    pub(crate) fn step(
        &mut self,
        now: Instant,
        sample: CommitSample,
        timeout: Duration,
    ) -> StallRemedy {
        let pending = sample.leads_with_quorum && sample.last_log > sample.committed;
        if !pending || sample.committed != self.committed {
            self.committed = sample.committed;
            self.since = pending.then_some(now);
            self.reconnected = false;
            self.peak_bytes = if pending { sample.bytes_in_flight } else { 0 };
            return StallRemedy::None;
        }
        let since = *self.since.get_or_insert(now);
        self.peak_bytes = self.peak_bytes.max(sample.bytes_in_flight);
        if now - since < timeout + transfer_time(self.peak_bytes) {
            return StallRemedy::None;
        }
        self.since = Some(now);
        if std::mem::replace(&mut self.reconnected, true) {
            StallRemedy::TransferLeadership
        } else {
            StallRemedy::ReconnectAppends
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(600);

    fn stuck() -> CommitSample {
        CommitSample {
            leads_with_quorum: true,
            last_log: Some(9),
            committed: Some(7),
            bytes_in_flight: 0,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn large_append_gets_the_time_that_a_slow_link_needs() {
        let start = Instant::now();
        let mut stall = StallDetector::default();
        let at = |ms| start + Duration::from_millis(ms);
        let sending = CommitSample { bytes_in_flight: 1 << 20, ..stuck() };
        assert_eq!(stall.step(at(0), sending, TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(7_000), sending, TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(8_000), stuck(), TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(8_600), stuck(), TIMEOUT), StallRemedy::ReconnectAppends);
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_leader_reconnects_streams_then_transfers_leadership() {
        let start = Instant::now();
        let mut stall = StallDetector::default();
        let at = |ms| start + Duration::from_millis(ms);
        assert_eq!(stall.step(at(0), stuck(), TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(300), stuck(), TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(600), stuck(), TIMEOUT), StallRemedy::ReconnectAppends);
        assert_eq!(stall.step(at(900), stuck(), TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(1_200), stuck(), TIMEOUT), StallRemedy::TransferLeadership);
    }

    #[tokio::test(start_paused = true)]
    async fn no_action_if_leader_commits_or_has_no_quorum() {
        let start = Instant::now();
        let mut stall = StallDetector::default();
        let at = |ms| start + Duration::from_millis(ms);
        let without_quorum = CommitSample { leads_with_quorum: false, ..stuck() };
        let moved = CommitSample { committed: Some(8), ..stuck() };
        assert_eq!(stall.step(at(0), stuck(), TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(700), without_quorum, TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(800), stuck(), TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(1_300), moved, TIMEOUT), StallRemedy::None);
        assert_eq!(stall.step(at(1_600), moved, TIMEOUT), StallRemedy::None);
    }
}
