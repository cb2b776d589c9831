//! Tracks which ranges of a cell's local archive this process has written and verified.
//!
//! This module is pure. A range counts as present if its digest, read back from disk, matched the
//! digest that the cell agreed on, and this process appended everything that was added to the range
//! since. If some records are unreadable on every member, the range counts as present except for
//! those records, which are tracked as lost. Any damage on disk invalidates all of this state.
//!
//! See `writer` for writing, `anti_entropy` for verification, and `read` for how this state decides
//! which node can answer a query.

use std::collections::{BTreeMap, BTreeSet};

use domain::cell::archive::ArchivedRange;
use store::archive::Hash16;

use super::merge::Losses;

/// A span of log indexes, `(after, upto]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Stretch {
    /// Exclusive lower bound.
    pub(super) after: u64,
    /// Inclusive upper bound.
    pub(super) upto: u64,
}

/// The prefix of a range that was read back from disk and matched the agreed digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Folded {
    /// Last log index of the prefix, inclusive.
    pub(super) upto: u64,
    /// Chained hash of the prefix.
    pub(super) digest: Hash16,
    /// Number of conversations in the prefix.
    pub(super) count: u64,
}

impl Folded {
    /// Returns the empty prefix of a range that starts after log index `after`.
    pub(super) fn none(after: u64) -> Self {
        Self {
            upto: after,
            digest: [0; 16],
            count: 0,
        }
    }

    fn all(range: &ArchivedRange) -> Self {
        Self {
            upto: range.upto.0,
            digest: range.digest.0,
            count: range.count,
        }
    }
}

/// The records of a range that no member can read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Gone {
    losses: Losses,
    /// The last log index of the range when the loss was detected.
    upto: u64,
}

/// Verification state of one cell's local archive.
#[derive(Debug, Default)]
pub(super) struct Checked {
    /// The verified prefix of each range, keyed by the start of the range.
    folded: BTreeMap<u64, Folded>,
    /// The lost records of each range that has any, keyed by the start of the range.
    gone: BTreeMap<u64, Gone>,
    /// Unreachable members that may have the only readable copy of some records, keyed by the start
    /// of the range.
    awaited: BTreeMap<u64, BTreeSet<u64>>,
    /// This process has appended every conversation that was sealed in this span.
    written: Stretch,
    /// Number of times this state was invalidated.
    doubts: u64,
}

impl Checked {
    /// Returns the most recent span that was appended without a gap.
    pub(super) fn written(&self) -> Stretch {
        self.written
    }

    /// Records that every conversation sealed in the span has been appended.
    pub(super) fn wrote(&mut self, stretch: Stretch) {
        let joined = stretch.after <= self.written.upto && self.written.after <= stretch.upto;
        self.written = match joined {
            true => Stretch {
                after: self.written.after.min(stretch.after),
                upto: self.written.upto.max(stretch.upto),
            },
            false => stretch,
        };
    }

    /// Clears all verification state. Call this when data on disk is found damaged or missing,
    /// because the extent of the damage is unknown.
    pub(super) fn doubt(&mut self) {
        self.folded.clear();
        self.gone.clear();
        self.awaited.clear();
        self.written.after = self.written.upto;
        self.doubts += 1;
    }

    /// Returns the number of invalidations so far. The result of a check that started in an earlier
    /// generation is ignored.
    pub(super) fn doubts(&self) -> u64 {
        self.doubts
    }

    /// Records that a range was read back and matched its digest. `generation` is the generation in
    /// which the read started.
    pub(super) fn found_whole(&mut self, range: &ArchivedRange, doubts: u64) {
        if doubts == self.doubts {
            self.folded.insert(range.after.0, Folded::all(range));
            self.awaited.remove(&range.after.0);
        }
    }

    /// Records that `members` are unreachable and may have the only readable copy of some records
    /// in the range.
    pub(super) fn waits_for(&mut self, range: &ArchivedRange, members: BTreeSet<u64>) {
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

    /// Records that some records of a range are lost.
    ///
    /// Every member was queried for the part after `before`, and all readable records are now
    /// stored locally. Later verification continues from the agreed digest as if the range were
    /// intact. `generation` is the generation in which the queries started.
    pub(super) fn found_lossy(
        &mut self,
        range: &ArchivedRange,
        before: Folded,
        mut losses: Losses,
        doubts: u64,
    ) {
        if doubts != self.doubts {
            return;
        }
        if before.upto > range.after.0
            && let Some(earlier) = self.gone.remove(&range.after.0)
        {
            losses.join(earlier.losses);
        }
        self.folded.insert(range.after.0, Folded::all(range));
        self.awaited.remove(&range.after.0);
        let upto = range.upto.0;
        self.gone.insert(range.after.0, Gone { losses, upto });
    }

    /// Returns true if the range has lost records.
    pub(super) fn is_lossy(&self, range: &ArchivedRange) -> bool {
        self.gone.contains_key(&range.after.0)
    }

    /// Returns true if a conversation is known to be lost, or could be one of the lost records with
    /// an unknown ID. A conversation is sealed after it is opened, so only those opened before the
    /// end of such a range qualify.
    pub(super) fn is_lost(&self, conversation: u64) -> bool {
        self.gone.values().any(|Gone { losses, upto }| {
            let named = losses.named.iter();
            let is_named = named.map(|at| at.conversation).any(|id| id == conversation);
            is_named || (losses.nameless > 0 && conversation < *upto)
        })
    }

    /// Returns the lost records of all ranges combined.
    pub(super) fn losses(&self) -> Losses {
        let mut all = Losses::default();
        let each = self.gone.values().map(|gone| gone.losses.clone());
        each.for_each(|losses| all.join(losses));
        all
    }

    /// Records a digest mismatch. The part that was added to the range since its last verification
    /// no longer counts as written.
    pub(super) fn found_differing(&mut self, range: &ArchivedRange) {
        if self.written.after < range.upto.0 {
            self.written.after = self.written.upto.min(range.upto.0);
        }
    }

    /// Returns the verified prefix of a range. A stored prefix with the same end but a different
    /// digest belongs to a different range and is ignored.
    pub(super) fn folded_upto(&self, range: &ArchivedRange) -> Folded {
        let all = Folded::all(range);
        let before = self.folded.get(&range.after.0);
        let before = before.filter(|before| before.upto < all.upto || **before == all);
        before
            .copied()
            .unwrap_or_else(|| Folded::none(range.after.0))
    }

    /// Returns true if the entire range was read back and matched its digest.
    pub(super) fn is_folded(&self, range: &ArchivedRange) -> bool {
        self.folded.get(&range.after.0) == Some(&Folded::all(range))
    }

    /// Returns true if the range is known to be present: it was verified, apart from records that
    /// this process has appended since.
    pub(super) fn has(&self, range: &ArchivedRange) -> bool {
        let upto = self.folded_upto(range).upto;
        let grown = self.written.after <= upto && range.upto.0 <= self.written.upto;
        self.is_folded(range) || grown
    }

    /// Clears the state of a range so that it is verified from its start. Used when the range
    /// mismatches although its newest part is intact, or when lost records were recovered.
    pub(super) fn forget(&mut self, range: &ArchivedRange) {
        self.folded.remove(&range.after.0);
        self.gone.remove(&range.after.0);
    }

    /// Removes the state of ranges that are no longer retained.
    pub(super) fn retain(&mut self, ranges: &[ArchivedRange]) {
        let kept = |after: &u64| ranges.iter().any(|range| range.after.0 == *after);
        self.folded.retain(|after, _| kept(after));
        self.gone.retain(|after, _| kept(after));
        self.awaited.retain(|after, _| kept(after));
    }
}

#[cfg(test)]
mod tests {
    use domain::cell::checkpoint::Digest;
    use domain::ids::LogIndex;
    use store::archive::Sealing;

    use super::*;

    fn range(after: u64, upto: u64, byte: u8) -> ArchivedRange {
        ArchivedRange {
            after: LogIndex(after),
            upto: LogIndex(upto),
            day: 1,
            count: 1,
            digest: Digest([byte; 16]),
        }
    }

    fn stretch(after: u64, upto: u64) -> Stretch {
        Stretch { after, upto }
    }

    #[test]
    fn verified_range_stays_present_when_extended_by_local_writes() {
        let mut checked = Checked::default();
        checked.found_whole(&range(0, 10, 1), 0);
        checked.wrote(stretch(10, 30));
        assert!(checked.has(&range(0, 20, 2)));
        assert!(!checked.is_folded(&range(0, 20, 2)));
        assert!(!checked.has(&range(0, 31, 3)), "the range extends past what was written");
    }

    #[test]
    fn range_evicted_without_a_local_write_is_not_present() {
        let mut checked = Checked::default();
        checked.found_whole(&range(0, 10, 1), 0);
        checked.wrote(stretch(0, 10));
        checked.wrote(stretch(20, 30));
        assert_eq!(checked.written(), stretch(20, 30));
        assert!(!checked.has(&range(0, 30, 2)));
        assert!(checked.has(&range(20, 25, 3)));
    }

    #[test]
    fn invalidation_clears_state_and_ignores_earlier_reads() {
        let mut checked = Checked::default();
        checked.wrote(stretch(0, 10));
        let before = checked.doubts();
        checked.doubt();
        checked.found_whole(&range(0, 10, 1), before);
        assert!(!checked.has(&range(0, 10, 1)));
        let now = checked.doubts();
        checked.found_whole(&range(0, 10, 1), now);
        assert!(checked.has(&range(0, 10, 1)));
    }

    #[test]
    fn mismatched_range_is_not_present_even_if_written_locally() {
        let mut checked = Checked::default();
        checked.wrote(stretch(0, 30));
        checked.found_differing(&range(0, 10, 1));
        assert!(!checked.has(&range(0, 10, 1)));
        assert!(checked.has(&range(10, 30, 2)), "other ranges are unaffected");
        assert_eq!(checked.written().upto, 30, "a mismatch must not cause duplicate writes");
    }

    #[test]
    fn mismatched_suffix_is_reverified_from_the_verified_prefix() {
        let mut checked = Checked::default();
        checked.found_whole(&range(0, 10, 1), 0);
        checked.wrote(stretch(0, 30));
        let grown = range(0, 20, 2);
        checked.found_differing(&grown);
        assert!(!checked.has(&grown));
        assert_eq!(checked.folded_upto(&grown), Folded::all(&range(0, 10, 1)));
        checked.forget(&grown);
        assert_eq!(checked.folded_upto(&grown), Folded::none(0));
    }

    fn losses(conversations: &[u64], nameless: u64) -> Losses {
        let named = conversations.iter().map(|conversation| Sealing {
            sealed: conversation + 1,
            conversation: *conversation,
        });
        Losses {
            named: named.collect(),
            nameless,
        }
    }

    #[test]
    fn range_with_lost_records_is_present_and_can_grow() {
        let mut checked = Checked::default();
        let first = range(0, 10, 1);
        checked.found_lossy(&first, Folded::none(0), losses(&[4], 0), 0);
        assert!(checked.has(&first) && checked.is_lossy(&first));
        assert!(checked.is_lost(4) && !checked.is_lost(3));
        let grown = range(0, 20, 2);
        let before = checked.folded_upto(&grown);
        assert_eq!(before, Folded::all(&first), "verification resumes after the prefix");
        checked.found_lossy(&grown, before, losses(&[12], 0), 0);
        assert!(checked.is_lost(4) && checked.is_lost(12));
        assert_eq!(checked.losses().count(), 2);
        checked.found_lossy(&grown, Folded::none(0), losses(&[12], 0), 0);
        assert!(!checked.is_lost(4), "the whole range was queried again");
        checked.forget(&grown);
        assert!(!checked.has(&grown) && !checked.is_lossy(&grown));
    }

    #[test]
    fn unidentified_loss_covers_every_conversation_opened_earlier() {
        let mut checked = Checked::default();
        checked.found_lossy(&range(0, 10, 1), Folded::none(0), losses(&[], 1), 0);
        assert!(checked.is_lost(9) && !checked.is_lost(10));
        checked.doubt();
        assert!(!checked.is_lost(9), "invalidation clears the losses");
        checked.found_lossy(&range(0, 10, 1), Folded::none(0), losses(&[], 1), 0);
        assert!(!checked.is_lost(9), "the query started before the invalidation");
    }

    #[test]
    fn different_digest_at_the_same_end_is_a_different_range() {
        let mut checked = Checked::default();
        checked.found_whole(&range(0, 10, 1), 0);
        assert!(!checked.has(&range(0, 10, 2)));
        assert_eq!(checked.folded_upto(&range(0, 10, 2)), Folded::none(0));
    }
}
