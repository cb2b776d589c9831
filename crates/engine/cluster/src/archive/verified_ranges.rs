//! Tracks which ranges (daily batches of conversations) of a cell's local archive this process has
//! written and verified.
//!
//! This module is pure. A range counts as present if its digest, read back from disk, matched the
//! digest that the cell agreed on, and this process appended everything that was added to the range
//! since. If some records are unreadable on every member, the range counts as present except for
//! those records, which are tracked as lost. Any damage on disk invalidates all of this state.
//!
//! See `writer` for writing, `anti_entropy` for verification, and `read` for how this state decides
//! which node can answer a query.

use std::collections::{BTreeMap, BTreeSet};

use acd::archive::ArchivedRange;
use storage::archive::Hash16;

use super::merge::LostRecords;

/// A span of log indexes, `(after, upto]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct LogSpan {
    /// Exclusive lower bound.
    pub(super) after: u64,
    /// Inclusive upper bound.
    pub(super) upto: u64,
}

/// The leading part of a range of archived conversations that was read back from disk and matched
/// the digest that the cell recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct VerifiedPrefix {
    /// Last log index of the prefix, inclusive.
    pub(super) upto: u64,
    /// Chained hash of the prefix.
    pub(super) digest: Hash16,
    /// Number of conversations in the prefix.
    pub(super) count: u64,
}

impl VerifiedPrefix {
    /// Returns the empty prefix of a range that starts after log index `after`.
    pub(super) fn empty(after: u64) -> Self {
        Self { upto: after, digest: [0; 16], count: 0 }
    }

    fn full(range: &ArchivedRange) -> Self {
        Self { upto: range.upto.0, digest: range.digest.0, count: range.count }
    }
}

/// The records in a range of archived conversations that no member of the cell can read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct RangeLosses {
    losses: LostRecords,
    /// The last log index of the range when the loss was detected.
    upto: u64,
}

/// Verification state of one cell's local archive.
#[derive(Debug, Default)]
pub(super) struct VerifiedRanges {
    /// The verified leading part of each range of archived conversations, keyed by the log index at
    /// which the range starts.
    verified: BTreeMap<u64, VerifiedPrefix>,
    /// The rewrite that each range had at its last verification, with the same keys.
    rewrites: BTreeMap<u64, u64>,
    /// The records that no member can read, keyed by the log index at which their archived range
    /// starts.
    lossy: BTreeMap<u64, RangeLosses>,
    /// Unreachable members that may have the only readable copy of some records, keyed by the log
    /// index at which the affected archived range starts.
    awaited: BTreeMap<u64, BTreeSet<u64>>,
    /// This process has archived every conversation that was sealed (made immutable) in this span
    /// of log indexes.
    written: LogSpan,
    /// Number of times this state was cleared because of damage on disk. It lets checks that
    /// started earlier be ignored.
    generation: u64,
}

impl VerifiedRanges {
    /// Returns the most recent span of log indexes whose conversations were archived without a gap.
    pub(super) fn written(&self) -> LogSpan {
        self.written
    }

    /// Records that every conversation sealed (made immutable) in this span of log indexes has been
    /// archived.
    pub(super) fn mark_written(&mut self, span: LogSpan) {
        let joined = span.after <= self.written.upto && self.written.after <= span.upto;
        self.written = if joined {
            LogSpan {
                after: self.written.after.min(span.after),
                upto: self.written.upto.max(span.upto),
            }
        } else {
            span
        };
    }

    /// Clears all verification state. Call this when data on disk is found damaged or missing,
    /// because the extent of the damage is unknown.
    pub(super) fn invalidate(&mut self) {
        self.verified.clear();
        self.lossy.clear();
        self.awaited.clear();
        self.written.after = self.written.upto;
        self.generation += 1;
    }

    /// Returns the number of invalidations so far. The result of a check that started in an earlier
    /// generation is ignored.
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// Records that a range of archived conversations was read back and matched its digest.
    /// `generation` is the value of `generation()` when the read started, so a result from before
    /// an invalidation is ignored.
    pub(super) fn mark_verified(&mut self, range: &ArchivedRange, generation: u64) {
        if generation == self.generation {
            self.adopt_rewrite(range);
            self.verified.insert(range.after.0, VerifiedPrefix::full(range));
            self.awaited.remove(&range.after.0);
        }
    }

    /// Returns true if erased conversations were removed from the range since its last verification.
    /// The local files may still have them.
    pub(super) fn is_outdated(&self, range: &ArchivedRange) -> bool {
        self.rewrites.get(&range.after.0).copied().unwrap_or_default() != range.rewrite
    }

    fn adopt_rewrite(&mut self, range: &ArchivedRange) {
        if self.is_outdated(range) {
            self.reset(range);
            self.rewrites.insert(range.after.0, range.rewrite);
        }
    }

    /// Returns the number of the range's records that no member can read.
    pub(super) fn lost_count(&self, range: &ArchivedRange) -> u64 {
        self.lossy.get(&range.after.0).map_or(0, |lossy| lossy.losses.count())
    }

    /// Records that `members` are unreachable and may have the only readable copy of some records
    /// in the range.
    pub(super) fn set_awaited(&mut self, range: &ArchivedRange, members: BTreeSet<u64>) {
        self.awaited.insert(range.after.0, members);
    }

    /// Returns true if the last attempt to repair the range had to wait for `member`.
    pub(super) fn was_awaited(&self, range: &ArchivedRange, member: u64) -> bool {
        let awaited = self.awaited.get(&range.after.0);
        awaited.is_some_and(|members| members.contains(&member))
    }

    /// Returns all members that a repair is waiting for.
    pub(super) fn awaited(&self) -> BTreeSet<u64> {
        self.awaited.values().flatten().copied().collect()
    }

    /// Records that some records in a range of archived conversations are unreadable on every
    /// member.
    ///
    /// Every member was queried for the part after the verified prefix `before`, and all readable
    /// records are now stored locally. Later verification continues from the agreed digest as if
    /// the range were intact. `generation` is the value of `generation()` when the queries started.
    pub(super) fn mark_lossy(
        &mut self,
        range: &ArchivedRange,
        before: VerifiedPrefix,
        mut losses: LostRecords,
        generation: u64,
    ) {
        if generation != self.generation {
            return;
        }
        self.adopt_rewrite(range);
        if before.upto > range.after.0
            && let Some(earlier) = self.lossy.remove(&range.after.0)
        {
            losses.merge(earlier.losses);
        }
        self.verified.insert(range.after.0, VerifiedPrefix::full(range));
        self.awaited.remove(&range.after.0);
        let upto = range.upto.0;
        self.lossy.insert(range.after.0, RangeLosses { losses, upto });
    }

    /// Returns true if the range has archived records that no member can read.
    pub(super) fn is_lossy(&self, range: &ArchivedRange) -> bool {
        self.lossy.contains_key(&range.after.0)
    }

    /// Returns true if a conversation is known to be unreadable on every member, or could be one of
    /// the unreadable records with an unknown ID. Only conversations that were opened before the
    /// end of a range with such records qualify, because a conversation is archived under a later
    /// log index than the one that opened it.
    pub(super) fn is_lost(&self, conversation: u64) -> bool {
        self.lossy.values().any(|RangeLosses { losses, upto }| {
            let named = losses.identified.iter();
            let is_named = named.map(|at| at.conversation).any(|id| id == conversation);
            is_named || (losses.unidentified > 0 && conversation < *upto)
        })
    }

    /// Returns the lost records of all ranges combined.
    pub(super) fn losses(&self) -> LostRecords {
        let mut all = LostRecords::default();
        let each = self.lossy.values().map(|gone| gone.losses.clone());
        each.for_each(|losses| all.merge(losses));
        all
    }

    /// Records that the local copy of an archived range does not match its digest. The part that
    /// was added to the range since its last verification no longer counts as written.
    pub(super) fn mark_mismatch(&mut self, range: &ArchivedRange) {
        if self.is_outdated(range) {
            self.reset(range);
        }
        if self.written.after < range.upto.0 {
            self.written.after = self.written.upto.min(range.upto.0);
        }
    }

    /// Returns the leading part of an archived range that has been verified. A stored prefix with
    /// the same end but a different digest belongs to a different range and is ignored.
    pub(super) fn verified_prefix(&self, range: &ArchivedRange) -> VerifiedPrefix {
        let all = VerifiedPrefix::full(range);
        let before = self.verified.get(&range.after.0).filter(|_| !self.is_outdated(range));
        let before = before.filter(|before| before.upto < all.upto || **before == all);
        before.copied().unwrap_or_else(|| VerifiedPrefix::empty(range.after.0))
    }

    /// Returns true if the entire range was read back and matched its digest.
    pub(super) fn is_verified(&self, range: &ArchivedRange) -> bool {
        !self.is_outdated(range)
            && self.verified.get(&range.after.0) == Some(&VerifiedPrefix::full(range))
    }

    /// Returns true if the range of archived conversations is known to be on disk: it was verified,
    /// apart from records that this process has appended since. A rewrite only removes records, so
    /// the range stays present.
    pub(super) fn is_present(&self, range: &ArchivedRange) -> bool {
        let upto = match self.verified.get(&range.after.0) {
            Some(before) if self.is_outdated(range) => before.upto,
            _ => self.verified_prefix(range).upto,
        };
        let grown = self.written.after <= upto && range.upto.0 <= self.written.upto;
        upto == range.upto.0 || grown
    }

    /// Clears the state of an archived range so that it is verified from its start. Used when the
    /// range's digest does not match although its newest part is intact, or when lost records were
    /// recovered.
    pub(super) fn reset(&mut self, range: &ArchivedRange) {
        self.verified.remove(&range.after.0);
        self.lossy.remove(&range.after.0);
    }

    /// Removes the state of ranges that are no longer retained.
    pub(super) fn retain(&mut self, ranges: &[ArchivedRange]) {
        let kept = |after: &u64| ranges.iter().any(|range| range.after.0 == *after);
        self.verified.retain(|after, _| kept(after));
        self.rewrites.retain(|after, _| kept(after));
        self.lossy.retain(|after, _| kept(after));
        self.awaited.retain(|after, _| kept(after));
    }
}

#[cfg(test)]
mod tests {
    use acd::state::checkpoint::Digest;
    use storage::archive::SealPosition;
    use types::ids::LogIndex;

    use super::*;

    fn range(after: u64, upto: u64, byte: u8) -> ArchivedRange {
        ArchivedRange {
            after: LogIndex(after),
            upto: LogIndex(upto),
            day: 1,
            count: 1,
            digest: Digest([byte; 16]),
            rewrite: 0,
        }
    }

    fn span(after: u64, upto: u64) -> LogSpan {
        LogSpan { after, upto }
    }

    #[test]
    fn verified_range_stays_present_when_extended_by_local_writes() {
        let mut verified_ranges = VerifiedRanges::default();
        verified_ranges.mark_verified(&range(0, 10, 1), 0);
        verified_ranges.mark_written(span(10, 30));
        assert!(verified_ranges.is_present(&range(0, 20, 2)));
        assert!(!verified_ranges.is_verified(&range(0, 20, 2)));
        assert!(
            !verified_ranges.is_present(&range(0, 31, 3)),
            "the range extends past what was written"
        );
    }

    #[test]
    fn range_evicted_without_a_local_write_is_not_present() {
        let mut verified_ranges = VerifiedRanges::default();
        verified_ranges.mark_verified(&range(0, 10, 1), 0);
        verified_ranges.mark_written(span(0, 10));
        verified_ranges.mark_written(span(20, 30));
        assert_eq!(verified_ranges.written(), span(20, 30));
        assert!(!verified_ranges.is_present(&range(0, 30, 2)));
        assert!(verified_ranges.is_present(&range(20, 25, 3)));
    }

    #[test]
    fn invalidation_clears_state_and_ignores_earlier_reads() {
        let mut verified_ranges = VerifiedRanges::default();
        verified_ranges.mark_written(span(0, 10));
        let before = verified_ranges.generation();
        verified_ranges.invalidate();
        verified_ranges.mark_verified(&range(0, 10, 1), before);
        assert!(!verified_ranges.is_present(&range(0, 10, 1)));
        let now = verified_ranges.generation();
        verified_ranges.mark_verified(&range(0, 10, 1), now);
        assert!(verified_ranges.is_present(&range(0, 10, 1)));
    }

    #[test]
    fn mismatched_range_is_not_present_even_if_written_locally() {
        let mut verified_ranges = VerifiedRanges::default();
        verified_ranges.mark_written(span(0, 30));
        verified_ranges.mark_mismatch(&range(0, 10, 1));
        assert!(!verified_ranges.is_present(&range(0, 10, 1)));
        assert!(verified_ranges.is_present(&range(10, 30, 2)), "other ranges are unaffected");
        assert_eq!(
            verified_ranges.written().upto,
            30,
            "a mismatch must not cause duplicate writes"
        );
    }

    #[test]
    fn mismatched_suffix_is_reverified_from_the_verified_prefix() {
        let mut verified_ranges = VerifiedRanges::default();
        verified_ranges.mark_verified(&range(0, 10, 1), 0);
        verified_ranges.mark_written(span(0, 30));
        let grown = range(0, 20, 2);
        verified_ranges.mark_mismatch(&grown);
        assert!(!verified_ranges.is_present(&grown));
        assert_eq!(verified_ranges.verified_prefix(&grown), VerifiedPrefix::full(&range(0, 10, 1)));
        verified_ranges.reset(&grown);
        assert_eq!(verified_ranges.verified_prefix(&grown), VerifiedPrefix::empty(0));
    }

    fn losses(conversations: &[u64], unidentified: u64) -> LostRecords {
        let named = conversations.iter().map(|conversation| SealPosition {
            sealed: conversation + 1,
            conversation: *conversation,
        });
        LostRecords { identified: named.collect(), unidentified }
    }

    #[test]
    fn range_with_lost_records_is_present_and_can_grow() {
        let mut verified_ranges = VerifiedRanges::default();
        let first = range(0, 10, 1);
        verified_ranges.mark_lossy(&first, VerifiedPrefix::empty(0), losses(&[4], 0), 0);
        assert!(verified_ranges.is_present(&first) && verified_ranges.is_lossy(&first));
        assert!(verified_ranges.is_lost(4) && !verified_ranges.is_lost(3));
        let grown = range(0, 20, 2);
        let before = verified_ranges.verified_prefix(&grown);
        assert_eq!(before, VerifiedPrefix::full(&first), "verification resumes after the prefix");
        verified_ranges.mark_lossy(&grown, before, losses(&[12], 0), 0);
        assert!(verified_ranges.is_lost(4) && verified_ranges.is_lost(12));
        assert_eq!(verified_ranges.losses().count(), 2);
        verified_ranges.mark_lossy(&grown, VerifiedPrefix::empty(0), losses(&[12], 0), 0);
        assert!(!verified_ranges.is_lost(4), "the whole range was queried again");
        verified_ranges.reset(&grown);
        assert!(!verified_ranges.is_present(&grown) && !verified_ranges.is_lossy(&grown));
    }

    #[test]
    fn unidentified_loss_covers_every_conversation_opened_earlier() {
        let mut verified_ranges = VerifiedRanges::default();
        verified_ranges.mark_lossy(&range(0, 10, 1), VerifiedPrefix::empty(0), losses(&[], 1), 0);
        assert!(verified_ranges.is_lost(9) && !verified_ranges.is_lost(10));
        verified_ranges.invalidate();
        assert!(!verified_ranges.is_lost(9), "invalidation clears the losses");
        verified_ranges.mark_lossy(&range(0, 10, 1), VerifiedPrefix::empty(0), losses(&[], 1), 0);
        assert!(!verified_ranges.is_lost(9), "the query started before the invalidation");
    }

    #[test]
    fn rewritten_range_stays_present_but_is_verified_from_its_start() {
        let mut verified_ranges = VerifiedRanges::default();
        verified_ranges.mark_verified(&range(0, 10, 1), 0);
        verified_ranges.mark_written(span(10, 30));
        let rewritten = ArchivedRange { rewrite: 1, ..range(0, 20, 2) };
        assert!(verified_ranges.is_present(&rewritten) && verified_ranges.is_outdated(&rewritten));
        assert_eq!(verified_ranges.verified_prefix(&rewritten), VerifiedPrefix::empty(0));
        verified_ranges.mark_mismatch(&rewritten);
        assert!(!verified_ranges.is_present(&rewritten));
        verified_ranges.mark_verified(&rewritten, 0);
        assert!(verified_ranges.is_verified(&rewritten));
    }

    #[test]
    fn different_digest_at_the_same_end_is_a_different_range() {
        let mut verified_ranges = VerifiedRanges::default();
        verified_ranges.mark_verified(&range(0, 10, 1), 0);
        assert!(!verified_ranges.is_present(&range(0, 10, 2)));
        assert_eq!(verified_ranges.verified_prefix(&range(0, 10, 2)), VerifiedPrefix::empty(0));
    }
}
