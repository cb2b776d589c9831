//! Anti-entropy for the archive: verifies each range (one day's batch of conversations evicted from
//! memory) and repairs it from peers.
//!
//! A range counts as present only if its digest, read back from disk, matches the one that the cell
//! agreed on, or if it has every record that any member can read. A range that could not be read is
//! treated as unknown, not as corrupt. A failed repair is retried with exponential backoff and does
//! not delay other ranges. Repairs never block eviction.
//!
//! The repair algorithms are in `peer_repair` and `multi_peer_repair`. The `writer` module handles
//! conversations that have not been evicted yet.

use std::collections::BTreeMap;
use std::time::Duration;

use acd::archive::ArchivedRange;
use storage::archive::ChainError;
use tokio::time::Instant;
use types::ids::CellId;

use super::CellArchive;
use super::multi_peer_repair::MultiPeerOutcome;
use super::peer_repair::RepairOutcome;
use super::verified_ranges::VerifiedPrefix;

/// Interval between checks for newly archived conversations that need to be verified.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Initial backoff after a repair failed with every peer. It doubles after each failure, because an
/// attempt may read a whole day of conversations on every member. `RETRY_BACKOFF_MAX` bounds the
/// delay after a member comes back.
const RETRY_BACKOFF_MIN: Duration = Duration::from_secs(5);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(40);
/// Interval between checks for whether records that no member could read have reappeared, for
/// example on a node that was restored from an older copy.
const LOST_RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Background task that verifies and repairs a cell's archive.
pub(crate) struct AntiEntropy {
    archive: CellArchive,
    /// Retry backoff for each range of archived conversations whose repair failed, keyed by the log
    /// index at which the range starts.
    backoffs: BTreeMap<u64, RepairBackoff>,
    /// When to ask peers again for records that no member could read, keyed by the log index at
    /// which their range starts.
    lost_recheck_at: BTreeMap<u64, Instant>,
}

/// Backoff between two attempts to repair a range of archived conversations.
#[derive(Debug, Clone, Copy)]
struct RepairBackoff {
    until: Instant,
    delay: Duration,
}

impl RepairBackoff {
    /// Returns the backoff to use after an attempt that failed at `now`, given the previous one.
    fn next(before: Option<&Self>, now: Instant) -> Self {
        let doubled = before.map_or(RETRY_BACKOFF_MIN, |before| before.delay * 2);
        let delay = doubled.min(RETRY_BACKOFF_MAX);
        Self { until: now + delay, delay }
    }
}

/// Result of verifying the local copy of a range (one day's batch) of archived conversations.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RangeCheck {
    /// The local copy matches the digest that the cell's replicated state records for the range.
    Intact,
    /// The local copy has a different digest than the cell recorded, or contains a damaged record.
    Mismatch,
    /// The local copy cannot be read right now, so it is not known whether it is intact.
    Unknown,
}

impl AntiEntropy {
    pub(crate) fn new(archive: CellArchive) -> Self {
        Self { archive, backoffs: BTreeMap::new(), lost_recheck_at: BTreeMap::new() }
    }

    fn now(&self) -> Instant {
        self.archive.shared.node_archive.env.timer_clock.now()
    }

    /// Verifies the archived conversations and repairs them from peers until the node stops.
    pub(crate) async fn run(mut self) {
        let stop = self.archive.shared.node_archive.stop.clone();
        let clock = self.archive.shared.node_archive.env.timer_clock.clone();
        while stop.run_until_cancelled(clock.wait_for_poll(CHECK_INTERVAL)).await.is_some()
            && stop.run_until_cancelled(self.round()).await.is_some()
        {}
    }

    /// Makes one pass over the retained ranges of archived conversations, oldest first. Verifies
    /// those that are not fully verified, and asks peers for lost records when that is due.
    pub(crate) async fn round(&mut self) {
        if !self.archive.is_member() {
            self.archive.forget_if_deleted();
            return;
        }
        let ranges = self.archive.retained_ranges();
        self.archive.shared.verified.lock().retain(&ranges);
        let kept = |after: &u64| ranges.iter().any(|range| range.after.0 == *after);
        self.backoffs.retain(|after, _| kept(after));
        self.lost_recheck_at.retain(|after, _| kept(after));
        for range in &ranges {
            let (is_verified, lossy) = {
                let verified = self.archive.shared.verified.lock();
                (verified.is_verified(range), verified.is_lossy(range))
            };
            if !is_verified {
                self.repair_if_due(range).await;
            } else if lossy {
                self.recheck_lost(range).await;
            }
        }
    }

    /// Verifies and repairs a range of archived conversations, unless the backoff after its last
    /// failed repair is still running.
    async fn repair_if_due(&mut self, range: &ArchivedRange) {
        let after = range.after.0;
        let before = self.backoffs.get(&after);
        if before.is_some_and(|backoff| self.now() < backoff.until) {
            return;
        }
        if self.verify_and_repair(range).await {
            self.backoffs.remove(&after);
        } else {
            let backoff = RepairBackoff::next(self.backoffs.get(&after), self.now());
            self.backoffs.insert(after, backoff);
        }
    }

    /// Queries all members again for archived records in `range` that none of them could read
    /// before, if the recheck is due.
    async fn recheck_lost(&mut self, range: &ArchivedRange) {
        let now = self.now();
        let due = self.lost_recheck_at.entry(range.after.0);
        let due = due.or_insert(now + LOST_RECHECK_INTERVAL);
        if now < *due {
            return;
        }
        *due = now + LOST_RECHECK_INTERVAL;
        self.repair_from_all(range, VerifiedPrefix::empty(range.after.0)).await;
    }

    /// Verifies a range of archived conversations and repairs it if needed. Returns true if the
    /// range is intact, the repair made progress, or the range is no longer retained.
    async fn verify_and_repair(&self, range: &ArchivedRange) -> bool {
        if !self.archive.retains(range) {
            return true;
        }
        self.archive.apply_rewrite(range).await;
        match self.archive.verify_range(range).await {
            RangeCheck::Intact => return true,
            RangeCheck::Unknown => return false,
            RangeCheck::Mismatch => {}
        }
        let cell = self.archive.shared.cell.0;
        tracing::warn!(
            cell = CellId(cell).name(),
            after = range.after.0,
            upto = range.upto.0,
            conversations = range.count,
            "archive range is missing or damaged on this node; repairing it from a peer"
        );
        for peer in self.archive.peers() {
            match self.archive.repair_from_peer(range, peer).await {
                Ok(RepairOutcome::Partial | RepairOutcome::Dropped) => return true,
                Ok(RepairOutcome::Complete)
                    if self.archive.verify_range(range).await == RangeCheck::Intact =>
                {
                    tracing::info!(cell = CellId(cell).name(), peer, "archive range repaired");
                    return true;
                }
                Ok(RepairOutcome::Complete) => {
                    self.archive.shared.verified.lock().reset(range);
                    tracing::warn!(
                        cell = CellId(cell).name(),
                        peer,
                        "archive range still fails verification after repair"
                    );
                }
                Err(reason) => tracing::warn!(
                    cell = CellId(cell).name(),
                    peer,
                    reason,
                    "failed to repair an archive range from a peer"
                ),
            }
        }
        let before = self.archive.shared.verified.lock().verified_prefix(range);
        self.repair_from_all(range, before).await
    }

    /// Repairs a range of archived conversations by combining the copies of all members, starting
    /// after the already verified prefix `before`. Returns true if it made progress.
    async fn repair_from_all(&self, range: &ArchivedRange, before: VerifiedPrefix) -> bool {
        let (archive, cell) = (&self.archive, self.archive.shared.cell.0);
        let generation = archive.shared.verified.lock().generation();
        match archive.repair_from_all_peers(range, before).await {
            Ok(MultiPeerOutcome::Repaired(RepairOutcome::Partial | RepairOutcome::Dropped)) => true,
            Ok(MultiPeerOutcome::Repaired(RepairOutcome::Complete)) => {
                if before == VerifiedPrefix::empty(range.after.0) {
                    archive.shared.verified.lock().reset(range);
                }
                let is_intact = archive.verify_range(range).await == RangeCheck::Intact;
                if is_intact {
                    tracing::info!(
                        cell = CellId(cell).name(),
                        "archive range repaired from all members combined"
                    );
                }
                is_intact
            }
            Ok(MultiPeerOutcome::WithLosses(losses)) => {
                let count = losses.count();
                let mut verified = archive.shared.verified.lock();
                verified.mark_lossy(range, before, losses, generation);
                let (after, upto) = (range.after.0, range.upto.0);
                tracing::error!(
                    cell = CellId(cell).name(),
                    after,
                    upto,
                    count,
                    "archived conversations are lost: no member can read them"
                );
                true
            }
            Err(reason) => {
                tracing::warn!(
                    cell = CellId(cell).name(),
                    reason,
                    "failed to repair an archive range from all members combined"
                );
                false
            }
        }
    }
}

impl CellArchive {
    /// Returns the ranges of archived conversations that this node must store in full: those that
    /// the cell retains and that this node has not partly or fully dropped for lack of space.
    pub(super) fn retained_ranges(&self) -> Vec<ArchivedRange> {
        let dropped_upto = self.shared.node_archive.store.evicted_upto(self.shared.cell.0);
        retained(self.archive_record().ranges, dropped_upto)
    }

    /// Returns true if this node must still store this range of archived conversations. During a
    /// repair, the archive may drop it for lack of space or the cell may expire or rewrite it.
    pub fn retains(&self, range: &ArchivedRange) -> bool {
        let mut kept = self.retained_ranges().into_iter();
        kept.any(|kept| kept.after == range.after && kept.rewrite == range.rewrite)
    }

    /// Reads a range (one day's batch) of archived conversations back from disk and checks its
    /// digest.
    ///
    /// The prefix that was verified earlier is neither read again nor compared with a peer. A day
    /// can have hundreds of thousands of conversations, and missing ones are usually at its end.
    pub(super) async fn verify_range(&self, range: &ArchivedRange) -> RangeCheck {
        let (generation, before) = {
            let verified = self.shared.verified.lock();
            (verified.generation(), verified.verified_prefix(range))
        };
        let found = self.check_digest(range, before).await;
        let mut verified = self.shared.verified.lock();
        match found {
            RangeCheck::Intact => verified.mark_verified(range, generation),
            RangeCheck::Mismatch => verified.mark_mismatch(range),
            RangeCheck::Unknown => {}
        }
        found
    }

    async fn check_digest(&self, range: &ArchivedRange, before: VerifiedPrefix) -> RangeCheck {
        let (cell, store) = (self.shared.cell.0, &self.shared.node_archive.store);
        let chained = store.chain(cell, before.upto, range.upto.0, before.digest);
        match chained.await {
            Ok(chained) if chained.digest == range.digest.0 => RangeCheck::Intact,
            Ok(_) | Err(ChainError::Missing { .. }) => RangeCheck::Mismatch,
            Err(ChainError::Archive(error)) => {
                tracing::debug!(cell = CellId(cell).name(), %error, "archive range is temporarily unreadable");
                RangeCheck::Unknown
            }
        }
    }
}

/// Filters out the ranges that were partly or fully dropped for lack of space.
fn retained(mut ranges: Vec<ArchivedRange>, dropped_upto: u64) -> Vec<ArchivedRange> {
    ranges.retain(|range| is_retained(range, dropped_upto));
    ranges
}

/// Returns true if no part of the range was dropped for lack of space.
pub(super) fn is_retained(range: &ArchivedRange, dropped_upto: u64) -> bool {
    range.after.0 >= dropped_upto
}

#[cfg(test)]
mod tests {
    use super::super::test_range;
    use super::*;

    #[test]
    fn partly_dropped_range_is_not_fetched_again() {
        let begins = |dropped_upto| {
            let ranges = retained([0, 10, 20].map(test_range).to_vec(), dropped_upto);
            let begins: Vec<u64> = ranges.iter().map(|range| range.after.0).collect();
            begins
        };
        assert_eq!(begins(0), [0, 10, 20]);
        assert_eq!(begins(10), [10, 20]);
        assert_eq!(begins(11), [20], "the second range was partly dropped");
    }
}
