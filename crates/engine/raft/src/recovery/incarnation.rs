//! The rules that detect a rolled-back disk or a second process with the same node ID.
//!
//! Raft assumes that a node never forgets a vote or an entry that it has acknowledged. A restored
//! snapshot, a copied data directory or a disk that drops synced writes breaks that assumption.
//!
//! Each start of a node begins an *incarnation*, and the node stores the history of its
//! incarnations. Its peers keep a *watermark* for it: its latest incarnation and the highest log
//! position that it has reported. A node's data is intact only if its history contains the
//! watermark of every peer. Active Directory detects USN rollback in the same way.
//!
//! This module is pure. `rollback_guard` stores the state and applies the rules to connections.

use std::time::Duration;

use mutants::mutant;
use proto_internal::raft::v1::{DataConflict, Incarnation, Watermark};
use tokio::time::Instant;

/// Number of incarnations that a node remembers. An older watermark cannot be checked.
const HISTORY_MAX: usize = 64;
/// How long a connected process counts as running after its last frame. It sends one every second.
const LIVENESS_WINDOW: Duration = Duration::from_millis(2_500);
const _: () = assert!(
    2 * crate::recovery::rollback_guard::WATERMARK_INTERVAL.as_millis()
        < LIVENESS_WINDOW.as_millis()
);
/// Refusals that are closer together than this count as one. A refused process retries every second,
/// and its connection backoff can delay an attempt by 300 ms. The attempt after that must still count.
const REFUSAL_SPACING: Duration = Duration::from_millis(700);
/// Number of refusals after which a peer reports a duplicate process. A node that restarts after a
/// power loss is refused at most four times, because its old process soon counts as stopped.
const REFUSALS_TO_REPORT: u32 = 5;
/// Number of refusals after which the duplicate process stops. By then, its peers report it.
pub(crate) const REFUSALS_TO_STOP: u32 = 7;
const _: () = assert!(REFUSALS_TO_REPORT < REFUSALS_TO_STOP);
/// How long a duplicate process is reported after its last refusal, so that monitoring sees it.
const DUPLICATE_REPORT_PERIOD: Duration = Duration::from_secs(60);

/// A way in which a node ID is not backed by the process and the log that its peers last knew.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdentityConflict {
    /// The node's data lacks writes that the node has acknowledged.
    RolledBack,
    /// A second process claims the node ID while the first is running.
    DuplicateProcess,
    /// The node has committed entries that a later leader lacks. This follows a rollback that no
    /// reachable peer could detect, and means that the group has lost acknowledged writes.
    Diverged,
}

impl IdentityConflict {
    /// Returns the conflict that a message or a file records.
    pub(crate) fn from_wire(conflict: DataConflict) -> Option<Self> {
        match conflict {
            DataConflict::Unspecified => None,
            DataConflict::RolledBack => Some(Self::RolledBack),
            DataConflict::Diverged => Some(Self::Diverged),
        }
    }

    /// Encodes a conflict that concerns the node's data. A duplicate process is not recorded.
    pub(crate) fn to_wire(conflict: Option<Self>) -> i32 {
        let wire = match conflict {
            None | Some(Self::DuplicateProcess) => DataConflict::Unspecified,
            Some(Self::RolledBack) => DataConflict::RolledBack,
            Some(Self::Diverged) => DataConflict::Diverged,
        };
        wire.into()
    }
}

/// Appends a new incarnation to `history`, and drops the oldest one if the history is full.
pub(crate) fn begin(history: &mut Vec<Incarnation>, nonce: u64, start_position: u64) {
    history.push(Incarnation {
        number: history.last().map_or(1, |last| last.number.saturating_add(1)),
        nonce,
        start_position,
    });
    history.drain(..history.len().saturating_sub(HISTORY_MAX));
}

/// Returns true if a node with this `history`, whose log is at `position`, still has everything that
/// it had at `watermark`.
pub(crate) fn contains(history: &[Incarnation], position: u64, watermark: &Watermark) -> bool {
    if mutant!(RollbackUnnoticed) {
        return true;
    }
    let Some(at) = history.iter().position(|it| it.number >= watermark.number) else {
        return false;
    };
    // Every later incarnation must have started with a log that reached the watermark. A log that
    // has since grown past it holds different writes.
    let later = history[at..].iter().filter(|it| it.number > watermark.number);
    let lowest = later.map(|it| it.start_position).fold(position, u64::min);
    let is_forked = history[at].number == watermark.number && history[at].nonce != watermark.nonce;
    !is_forked && watermark.position <= lowest
}

/// Counts handshakes that were refused because another process had the same node ID.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    count: u32,
    last: Option<Instant>,
}

impl Refusals {
    /// Records a refusal and returns the count.
    pub(crate) fn record(&mut self, now: Instant) -> u32 {
        let elapsed = self.last.map(|last| now - last);
        if elapsed.is_none_or(|elapsed| elapsed > DUPLICATE_REPORT_PERIOD) {
            self.count = 0;
        }
        if elapsed.is_none_or(|elapsed| elapsed >= REFUSAL_SPACING) {
            (self.count, self.last) = (self.count.saturating_add(1), Some(now));
        }
        self.count
    }
}

/// What a node knows about one peer.
#[derive(Debug, Default)]
pub(crate) struct PeerRecord {
    /// The peer's admitted incarnation and the highest log position that it has reported.
    pub(crate) watermark: Option<Watermark>,
    /// Why the data of a process with the peer's ID was refused.
    pub(crate) data_conflict: Option<IdentityConflict>,
    /// The handshakes that the peer refused because it is connected to another process with this
    /// node's ID.
    pub(crate) refusals_received: Refusals,
    refusals_sent: Refusals,
    /// The number of open connections with the admitted incarnation.
    connections: usize,
    last_frame: Option<Instant>,
}

impl PeerRecord {
    /// Restores a record from disk.
    pub(crate) fn stored(watermark: Option<Watermark>, conflict: DataConflict) -> Self {
        Self { watermark, data_conflict: IdentityConflict::from_wire(conflict), ..Self::default() }
    }

    /// Returns true if the admitted incarnation is connected and has sent a frame recently.
    pub(crate) fn is_running(&self, now: Instant) -> bool {
        let is_recent = |last: Instant| now - last < LIVENESS_WINDOW;
        self.connections > 0 && self.last_frame.is_some_and(is_recent)
    }

    /// Admits a connection from a process with the given `history`, and returns the nonce of its
    /// incarnation. Call [`Self::disconnect`] when the connection closes.
    ///
    /// A peer's current log position is not checked here, because another connection may already
    /// have delivered a newer one. The peer compares its position with the watermark itself.
    pub(crate) fn admit(
        &mut self,
        history: &[Incarnation],
        now: Instant,
    ) -> Result<u64, IdentityConflict> {
        let current = history.last().copied().unwrap_or_default();
        if !self.is_admitted(current.nonce) {
            if self.is_running(now) {
                self.refusals_sent.record(now);
                return Err(IdentityConflict::DuplicateProcess);
            }
            if (self.watermark).is_some_and(|known| !contains(history, u64::MAX, &known)) {
                self.data_conflict = Some(IdentityConflict::RolledBack);
                return Err(IdentityConflict::RolledBack);
            }
            self.watermark = Some(Watermark {
                number: current.number,
                nonce: current.nonce,
                position: current.start_position,
            });
            (self.connections, self.refusals_sent) = (0, Refusals::default());
        }
        self.data_conflict = None;
        self.connections += 1;
        self.last_frame = Some(now);
        Ok(current.nonce)
    }

    /// Records a frame from the incarnation with the given `nonce`. Returns false if a newer
    /// incarnation has been admitted, in which case the frame must be ignored.
    pub(crate) fn observe(&mut self, nonce: u64, position: u64, now: Instant) -> bool {
        let Some(known) = self.watermark.as_mut().filter(|it| it.nonce == nonce) else {
            return false;
        };
        known.position = known.position.max(position);
        self.last_frame = Some(now);
        true
    }

    /// Records that a connection with the incarnation that has the given `nonce` has closed.
    pub(crate) fn disconnect(&mut self, nonce: u64) {
        if self.is_admitted(nonce) {
            self.connections = self.connections.saturating_sub(1);
        }
    }

    /// Returns the conflict to report to operators, if there is one.
    pub(crate) fn conflict(&self, now: Instant) -> Option<IdentityConflict> {
        let Refusals { count, last } = self.refusals_sent;
        let is_recent = last.is_some_and(|last| now - last <= DUPLICATE_REPORT_PERIOD);
        if self.data_conflict.is_some() && !self.is_running(now) {
            self.data_conflict
        } else if count >= REFUSALS_TO_REPORT && is_recent {
            Some(IdentityConflict::DuplicateProcess)
        } else {
            None
        }
    }

    fn is_admitted(&self, nonce: u64) -> bool {
        self.watermark.is_some_and(|known| known.nonce == nonce)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a history from pairs of nonce and start position.
    fn history(starts: &[(u64, u64)]) -> Vec<Incarnation> {
        let mut history = Vec::new();
        for (nonce, position) in starts {
            begin(&mut history, *nonce, *position);
        }
        history
    }

    fn watermark(number: u64, nonce: u64, position: u64) -> Watermark {
        Watermark { number, nonce, position }
    }

    #[test]
    fn restarts_keep_every_earlier_watermark() {
        let history = history(&[(11, 0), (12, 50), (13, 50)]);
        for known in [(1, 11, 50), (1, 11, 3), (2, 12, 50), (3, 13, 70)] {
            assert!(contains(&history, 70, &watermark(known.0, known.1, known.2)));
        }
    }

    #[test]
    fn each_kind_of_rollback_misses_the_watermark() {
        let known = watermark(2, 12, 80);
        let cases = [
            ("copy of a stopped node", vec![(11, 0), (99, 50)], 500),
            ("copy restarted twice", vec![(11, 0), (98, 50), (99, 90)], 500),
            ("snapshot of a running node", vec![(11, 0), (12, 50), (99, 79)], 500),
            ("snapshot with memory", vec![(11, 0), (12, 50)], 79),
            ("only the log restored", vec![(11, 0), (12, 50), (13, 90), (99, 10)], 500),
            ("empty directory", vec![(99, 0)], 500),
        ];
        for (case, starts, position) in cases {
            assert!(!contains(&history(&starts), position, &known), "{case}");
        }
    }

    #[test]
    fn history_is_bounded_and_accepts_a_forgotten_incarnation() {
        let starts: Vec<(u64, u64)> = (1..=100).map(|at| (at, at * 10)).collect();
        let history = history(&starts);
        assert_eq!(history.len(), HISTORY_MAX);
        assert!(contains(&history, 1_000, &watermark(2, 2, 25)));
    }

    #[test]
    fn restart_is_admitted_once_the_old_connections_close_or_fall_silent() {
        let (old, new) = (history(&[(11, 0)]), history(&[(11, 0), (12, 9)]));
        let now = Instant::now();
        let connected = || {
            let mut record = PeerRecord::default();
            assert_eq!(record.admit(&old, now), Ok(11));
            assert!(record.observe(11, 9, now));
            record
        };
        let mut killed = connected();
        killed.disconnect(11);
        assert_eq!(killed.admit(&new, now), Ok(12));

        let mut powered_off = connected();
        for tenths in 0..25 {
            let at = now + Duration::from_millis(100 * tenths);
            assert!(powered_off.admit(&new, at).is_err());
            assert_eq!(powered_off.conflict(at), None);
        }
        let later = now + LIVENESS_WINDOW;
        assert_eq!(powered_off.admit(&new, later), Ok(12));
        assert!(!powered_off.observe(11, 10, later), "a delayed frame");
    }

    #[test]
    fn exact_copy_is_refused_and_reported_while_the_original_runs() {
        let (original, copy) = (history(&[(11, 0)]), history(&[(11, 0), (12, 0)]));
        let mut now = Instant::now();
        let mut record = PeerRecord::default();
        record.admit(&original, now).unwrap();
        for _ in 0..REFUSALS_TO_REPORT {
            now += REFUSAL_SPACING;
            assert!(record.observe(11, 0, now));
            let refused = record.admit(&copy, now);
            assert_eq!(refused, Err(IdentityConflict::DuplicateProcess));
        }
        let reported = Some(IdentityConflict::DuplicateProcess);
        assert_eq!(record.conflict(now), reported);
        assert_eq!(record.conflict(now + 2 * DUPLICATE_REPORT_PERIOD), None);
    }

    #[test]
    fn every_retry_counts_even_if_backoff_has_delayed_the_previous_one() {
        let start = Instant::now();
        let mut refusals = Refusals::default();
        let counts = [0, 1_300, 2_000, 2_100, 3_150, 4_000]
            .map(|at_ms| refusals.record(start + Duration::from_millis(at_ms)));
        assert_eq!(counts, [1, 2, 3, 3, 4, 5]);
    }

    #[test]
    fn rollback_is_reported_until_the_current_data_returns() {
        let now = Instant::now();
        let mut record = PeerRecord::stored(Some(watermark(1, 11, 9)), DataConflict::Unspecified);
        let refused = record.admit(&history(&[(11, 0), (12, 8)]), now);
        assert_eq!(refused, Err(IdentityConflict::RolledBack));
        assert_eq!(record.conflict(now), Some(IdentityConflict::RolledBack));
        assert_eq!(record.admit(&history(&[(11, 0), (13, 9)]), now), Ok(13));
        record.disconnect(13);
        assert_eq!(record.conflict(now), None);
    }
}
