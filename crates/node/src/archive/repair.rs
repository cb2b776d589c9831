//! Anti-entropy for the archive: verifies evicted ranges and repairs them from peers.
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

use domain::cell::archive::ArchivedRange;
use store::archive::ChainError;
use tokio::time::{Instant, sleep};

use super::CellArchive;
use super::checked::Folded;
use super::gather::Gathered;
use super::mend::Mended;

/// Interval between checks for new or extended ranges.
const ROUND: Duration = Duration::from_millis(500);
/// Initial backoff after a repair failed with every peer. It doubles after each failure, because an
/// attempt may read a whole day of conversations on every member. `RETRY_BACKOFF_MAX` bounds the
/// delay after a member comes back.
const AGAIN: Duration = Duration::from_secs(5);
const AGAIN_MAX: Duration = Duration::from_secs(40);
/// Interval between checks for whether lost records have reappeared, for example on a node that was
/// restored from an older copy.
const LOST_AGAIN: Duration = Duration::from_secs(600);

/// Background task that verifies and repairs a cell's archive.
pub(crate) struct Repair {
    archive: CellArchive,
    /// Retry backoff for each failed range, keyed by the start of the range.
    pauses: BTreeMap<u64, Pause>,
    /// When to look for lost records again, keyed by the start of the range.
    lost_at: BTreeMap<u64, Instant>,
}

/// Backoff between two attempts to repair a range.
#[derive(Debug, Clone, Copy)]
struct Pause {
    until: Instant,
    lasts: Duration,
}

impl Pause {
    /// Returns the backoff to use after a failed attempt, given the previous one.
    fn after(before: Option<&Self>) -> Self {
        let doubled = before.map_or(AGAIN, |before| before.lasts * 2);
        let lasts = doubled.min(AGAIN_MAX);
        Self {
            until: Instant::now() + lasts,
            lasts,
        }
    }
}

/// Result of verifying the local copy of a range.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Look {
    /// The range matches the agreed digest.
    Whole,
    /// The range has a different digest or contains a damaged record.
    Differs,
    /// The range cannot be read right now.
    Unknown,
}

impl Repair {
    pub(crate) fn new(archive: CellArchive) -> Self {
        Self {
            archive,
            pauses: BTreeMap::new(),
            lost_at: BTreeMap::new(),
        }
    }

    /// Verifies and repairs ranges until the node stops.
    pub(crate) async fn run(mut self) {
        let stop = self.archive.shared.of.stop.clone();
        while stop.unless(sleep(ROUND)).await.is_some() && stop.unless(self.round()).await.is_some()
        {
        }
    }

    /// Makes one pass over the retained ranges, oldest first. Verifies those that are not fully
    /// verified, and looks for lost records when that is due.
    pub(crate) async fn round(&mut self) {
        if !self.archive.takes_part() {
            return;
        }
        let ranges = self.archive.kept_ranges();
        self.archive.shared.checked.lock().retain(&ranges);
        let kept = |after: &u64| ranges.iter().any(|range| range.after.0 == *after);
        self.pauses.retain(|after, _| kept(after));
        self.lost_at.retain(|after, _| kept(after));
        for range in &ranges {
            let (folded, lossy) = {
                let checked = self.archive.shared.checked.lock();
                (checked.is_folded(range), checked.is_lossy(range))
            };
            if !folded {
                self.try_again(range).await;
            } else if lossy {
                self.look_for_lost(range).await;
            }
        }
    }

    /// Verifies and repairs a range unless it is still in backoff.
    async fn try_again(&mut self, range: &ArchivedRange) {
        let after = range.after.0;
        let before = self.pauses.get(&after);
        if before.is_some_and(|pause| Instant::now() < pause.until) {
            return;
        }
        match self.put_right(range).await {
            true => drop(self.pauses.remove(&after)),
            false => {
                let pause = Pause::after(self.pauses.get(&after));
                self.pauses.insert(after, pause);
            }
        }
    }

    /// Queries all members again for a range with lost records, if the recheck is due.
    async fn look_for_lost(&mut self, range: &ArchivedRange) {
        let now = Instant::now();
        let due = self.lost_at.entry(range.after.0);
        let due = due.or_insert(now + LOST_AGAIN);
        if now < *due {
            return;
        }
        *due = now + LOST_AGAIN;
        self.gather_all(range, Folded::none(range.after.0)).await;
    }

    /// Verifies a range and repairs it if needed. Returns true if the range is intact, the repair
    /// made progress, or the range is no longer retained.
    async fn put_right(&self, range: &ArchivedRange) -> bool {
        if !self.archive.keeps(range) {
            return true;
        }
        match self.archive.look(range).await {
            Look::Whole => return true,
            Look::Unknown => return false,
            Look::Differs => {}
        }
        let cell = self.archive.shared.cell.0;
        tracing::warn!(
            cell,
            after = range.after.0,
            upto = range.upto.0,
            conversations = range.count,
            "archive range is missing or damaged on this node; repairing it from a peer"
        );
        for peer in self.archive.peers() {
            match self.archive.mend(range, peer).await {
                Ok(Mended::Partly | Mended::NotKept) => return true,
                Ok(Mended::Wholly) if self.archive.look(range).await == Look::Whole => {
                    tracing::info!(cell, peer, "archive range repaired");
                    return true;
                }
                Ok(Mended::Wholly) => {
                    self.archive.shared.checked.lock().forget(range);
                    tracing::warn!(cell, peer, "archive range still fails verification after repair");
                }
                Err(reason) => tracing::warn!(cell, peer, reason, "failed to repair an archive range from a peer"),
            }
        }
        let before = self.archive.shared.checked.lock().folded_upto(range);
        self.gather_all(range, before).await
    }

    /// Repairs the part of a range after `before` from all members combined. Returns true if it
    /// made progress.
    async fn gather_all(&self, range: &ArchivedRange, before: Folded) -> bool {
        let (archive, cell) = (&self.archive, self.archive.shared.cell.0);
        let doubts = archive.shared.checked.lock().doubts();
        match archive.gather(range, before).await {
            Ok(Gathered::Mended(Mended::Partly | Mended::NotKept)) => true,
            Ok(Gathered::Mended(Mended::Wholly)) => {
                if before == Folded::none(range.after.0) {
                    archive.shared.checked.lock().forget(range);
                }
                let whole = archive.look(range).await == Look::Whole;
                if whole {
                    tracing::info!(
                        cell,
                        "archive range repaired from all members combined"
                    );
                }
                whole
            }
            Ok(Gathered::AllButLost(losses)) => {
                let count = losses.count();
                let mut checked = archive.shared.checked.lock();
                checked.found_lossy(range, before, losses, doubts);
                let (after, upto) = (range.after.0, range.upto.0);
                tracing::error!(
                    cell,
                    after,
                    upto,
                    count,
                    "archived conversations are lost: no member can read them"
                );
                true
            }
            Err(reason) => {
                tracing::warn!(cell, reason, "failed to repair an archive range from all members combined");
                false
            }
        }
    }
}

impl CellArchive {
    /// Returns the ranges that this node must store in full: those that the cell retains and that
    /// this node has not partly or fully dropped for lack of space.
    pub(super) fn kept_ranges(&self) -> Vec<ArchivedRange> {
        let dropped_upto = self.shared.of.store.dropped_upto(self.shared.cell.0);
        kept(self.record().ranges, dropped_upto)
    }

    /// Returns true if the range is still retained. During a repair, the archive may drop it for
    /// lack of space or the cell may expire it.
    pub(super) fn keeps(&self, range: &ArchivedRange) -> bool {
        let mut kept = self.kept_ranges().into_iter();
        kept.any(|kept| kept.after == range.after)
    }

    /// Reads a range back from disk and checks its digest.
    ///
    /// The verified prefix is neither read again nor compared with a peer. A day can have hundreds
    /// of thousands of conversations, and missing ones are usually at its end.
    pub(super) async fn look(&self, range: &ArchivedRange) -> Look {
        let (doubts, before) = {
            let checked = self.shared.checked.lock();
            (checked.doubts(), checked.folded_upto(range))
        };
        let found = self.fold(range, before).await;
        let mut checked = self.shared.checked.lock();
        match found {
            Look::Whole => checked.found_whole(range, doubts),
            Look::Differs => checked.found_differing(range),
            Look::Unknown => {}
        }
        found
    }

    async fn fold(&self, range: &ArchivedRange, before: Folded) -> Look {
        let (cell, store) = (self.shared.cell.0, &self.shared.of.store);
        let chained = store.chain(cell, before.upto, range.upto.0, before.digest);
        match chained.await {
            Ok(chained) if chained.digest == range.digest.0 => Look::Whole,
            Ok(_) | Err(ChainError::Missing { .. }) => Look::Differs,
            Err(ChainError::Archive(error)) => {
                tracing::debug!(cell, %error, "archive range is temporarily unreadable");
                Look::Unknown
            }
        }
    }
}

/// Filters out the ranges that were partly or fully dropped for lack of space.
fn kept(mut ranges: Vec<ArchivedRange>, dropped_upto: u64) -> Vec<ArchivedRange> {
    ranges.retain(|range| is_kept(range, dropped_upto));
    ranges
}

/// Returns true if no part of the range was dropped for lack of space.
pub(super) fn is_kept(range: &ArchivedRange, dropped_upto: u64) -> bool {
    range.after.0 >= dropped_upto
}

#[cfg(test)]
mod tests {
    use super::super::ten_behind;
    use super::*;

    #[test]
    fn partly_dropped_range_is_not_fetched_again() {
        let begins = |dropped_upto| {
            let ranges = kept([0, 10, 20].map(ten_behind).to_vec(), dropped_upto);
            let begins: Vec<u64> = ranges.iter().map(|range| range.after.0).collect();
            begins
        };
        assert_eq!(begins(0), [0, 10, 20]);
        assert_eq!(begins(10), [10, 20]);
        assert_eq!(begins(11), [20], "the second range was partly dropped");
    }
}
