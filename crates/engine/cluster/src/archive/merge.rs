//! Reconstructs a range (one day's batch) of archived conversations from the readable records in
//! the archives of several nodes.
//!
//! This module is pure. A set of records is accepted when its hashes chain to the digest that the
//! cell agreed on. If some records are unreadable everywhere, the digest cannot be checked, and the
//! remaining records are accepted only if no archive contradicts them.
//!
//! The `multi_peer_repair` module queries the archives. The `peer_repair` module handles the case
//! where one peer has the whole range.

use std::collections::BTreeMap;

use acd::archive::ArchivedRange;
use storage::archive::{Hash16, SealPosition, chain_step};

use super::verified_ranges::VerifiedPrefix;

/// Maximum number of records on which the nodes' archives disagree that one repair attempt tracks.
/// At about 120 bytes each, they take 7.5 MiB. The next attempt handles the rest.
const DISPUTED_POSITIONS_MAX: usize = 65_536;
/// Maximum number of lost conversations (unreadable in every archive) per archived day that are
/// tracked by ID, which takes 128 KiB. Further ones are only counted.
pub(super) const LOST_IDS_MAX: usize = 8_192;

/// Whether one node's archive has a given conversation record and can read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordStatus {
    /// The archive has no record at this position.
    Absent,
    /// The archive has a record at this position but cannot read it.
    Damaged,
    /// The archive has a readable record with this hash.
    Readable(Hash16),
}

impl RecordStatus {
    fn hash(self) -> Option<Hash16> {
        match self {
            Self::Readable(hash) => Some(hash),
            Self::Absent | Self::Damaged => None,
        }
    }
}

/// A conversation record, identified by its position in archive order, on which the nodes' archives
/// disagree.
#[derive(Debug, Clone)]
struct DisputedPosition {
    at: SealPosition,
    statuses: Vec<RecordStatus>,
}

/// The changes that give the local archive every recoverable record.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RepairPlan {
    /// Records to fetch, with their hashes, keyed by the index of the archive that can read them.
    pub(super) wanted: BTreeMap<usize, BTreeMap<SealPosition, Hash16>>,
    /// Local records to discard because they are not part of the reconstructed history.
    pub(super) surplus: Vec<SealPosition>,
    /// True if there are more differences than one repair attempt can track, so another attempt is
    /// needed.
    pub(super) more: bool,
}

/// Records that no archive can read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LostRecords {
    /// Lost records whose position in archive order, which includes the conversation ID, is still
    /// known.
    pub(super) identified: Vec<SealPosition>,
    /// Number of further lost records, whose IDs are unknown.
    pub(super) unidentified: u64,
}

impl LostRecords {
    /// Returns the total number of lost records.
    pub(super) fn count(&self) -> u64 {
        self.identified.len() as u64 + self.unidentified
    }

    /// Adds the losses from another part of the archive.
    pub(super) fn merge(&mut self, other: Self) {
        self.identified.extend(other.identified);
        self.unidentified = self.unidentified.saturating_add(other.unidentified);
    }
}

/// Result of merging several nodes' copies of a range of archived conversations.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum MergeOutcome {
    /// The merged records match the digest that the cell recorded when it archived them.
    Complete(RepairPlan),
    /// Some records are unreadable in every archive, so the digest of the whole range cannot be
    /// checked. Each remaining record matched its own hash, and no archive has a different record
    /// at its position.
    WithLosses(RepairPlan, LostRecords),
    /// The nodes' archives conflict with each other or with the digest that the cell recorded.
    Conflict,
}

/// A candidate reconstruction of a range of archived conversations, in which one node's archive
/// takes precedence where the copies disagree.
#[derive(Debug)]
struct Reconstruction {
    /// Index of the archive that takes precedence.
    preferred: usize,
    /// If true, records that the preferred archive lacks are taken from the other archives, because
    /// the preferred one may have lost both the records and their index entries.
    fill_gaps: bool,
    digest: Hash16,
    count: u64,
    /// True if some record in this reconstruction is unreadable in every archive.
    has_gap: bool,
}

/// Which copy of a record, if any, a candidate reconstruction of the archive selects.
enum RecordChoice {
    Nothing,
    Lost,
    Record(Hash16),
}

impl Reconstruction {
    fn choose(&self, statuses: &[RecordStatus]) -> RecordChoice {
        match statuses.get(self.preferred) {
            Some(RecordStatus::Readable(hash)) => RecordChoice::Record(*hash),
            Some(RecordStatus::Absent) if !self.fill_gaps => RecordChoice::Nothing,
            _ => most_common_hash(statuses).map_or(RecordChoice::Lost, RecordChoice::Record),
        }
    }

    fn step(&mut self, statuses: &[RecordStatus]) {
        match self.choose(statuses) {
            RecordChoice::Nothing => {}
            RecordChoice::Lost => self.has_gap = true,
            RecordChoice::Record(hash) => {
                self.digest = chain_step(self.digest, hash);
                self.count += 1;
            }
        }
    }

    fn matches_range(&self, range: &ArchivedRange) -> bool {
        !self.has_gap && self.digest == range.digest.0 && self.count == range.count
    }
}

/// Returns the hash that the most archives report for a position. The earliest archive wins a tie.
fn most_common_hash(statuses: &[RecordStatus]) -> Option<Hash16> {
    let votes = |hash: Hash16| statuses.iter().filter(|status| status.hash() == Some(hash)).count();
    let read = statuses.iter().filter_map(|status| status.hash());
    // `max_by_key` returns the last maximum, so reverse the order to favor the first archive.
    read.rev().max_by_key(|hash| votes(*hash))
}

/// Merges several nodes' copies of a range of archived conversations, one record at a time in
/// order. Archive 0 is the local one.
#[derive(Debug)]
pub(super) struct RangeMerger {
    candidates: Vec<Reconstruction>,
    positions: Vec<DisputedPosition>,
    lost: Vec<SealPosition>,
    /// Number of distinct records that at least one archive lists.
    known: u64,
    /// Number of distinct records that at least one archive can read.
    read: u64,
    has_conflict: bool,
    more: bool,
}

impl RangeMerger {
    /// Starts a merge of `archives` archives. It skips `before`, the leading part of the range that
    /// is already verified.
    pub(super) fn new(archives: usize, before: VerifiedPrefix) -> Self {
        let candidate = |(preferred, fill_gaps)| Reconstruction {
            preferred,
            fill_gaps,
            digest: before.digest,
            count: before.count,
            has_gap: false,
        };
        let variants = (0..archives).flat_map(|preferred| [(preferred, true), (preferred, false)]);
        Self {
            candidates: variants.map(candidate).collect(),
            positions: Vec::new(),
            lost: Vec::new(),
            known: before.count,
            read: before.count,
            has_conflict: false,
            more: false,
        }
    }

    /// Processes the next record that any archive lists, given its position `at` and its status in
    /// each archive.
    pub(super) fn step(&mut self, at: SealPosition, statuses: Vec<RecordStatus>) {
        self.candidates.iter_mut().for_each(|one| one.step(&statuses));
        self.known += 1;
        let mut read = statuses.iter().filter_map(|status| status.hash());
        match read.next() {
            Some(first) => {
                self.read += 1;
                self.has_conflict |= read.any(|other| other != first);
            }
            None if self.lost.len() < LOST_IDS_MAX => self.lost.push(at),
            None => {}
        }
        if statuses.windows(2).any(|pair| pair[0] != pair[1]) {
            if self.positions.len() < DISPUTED_POSITIONS_MAX {
                self.positions.push(DisputedPosition { at, statuses });
            } else {
                self.more = true;
            }
        }
    }

    /// Returns true if the archives list so many more records than the cell recorded for `range`
    /// that the merge cannot succeed.
    pub(super) fn is_too_long(&self, range: &ArchivedRange) -> bool {
        self.known > range.count.saturating_add(DISPUTED_POSITIONS_MAX as u64)
    }

    /// Finishes the merge and returns its result.
    pub(super) fn finish(self, range: &ArchivedRange) -> MergeOutcome {
        if let Some(candidate) = self.candidates.iter().find(|one| one.matches_range(range)) {
            return MergeOutcome::Complete(self.plan(|statuses| candidate.choose(statuses)));
        }
        if self.has_conflict || self.known > range.count || self.read == range.count {
            return MergeOutcome::Conflict;
        }
        let plan = self.plan(|statuses| match statuses.first() {
            // Keep the local record, because nothing indicates that it is wrong.
            Some(RecordStatus::Readable(hash)) => RecordChoice::Record(*hash),
            _ => most_common_hash(statuses).map_or(RecordChoice::Lost, RecordChoice::Record),
        });
        let unidentified = range.count - self.read - self.lost.len() as u64;
        let identified = self.lost;
        MergeOutcome::WithLosses(plan, LostRecords { identified, unidentified })
    }

    fn plan(&self, choose: impl Fn(&[RecordStatus]) -> RecordChoice) -> RepairPlan {
        let mut plan = RepairPlan { more: self.more, ..RepairPlan::default() };
        for DisputedPosition { at, statuses } in &self.positions {
            let local = statuses.first().copied().unwrap_or(RecordStatus::Absent);
            match choose(statuses) {
                RecordChoice::Nothing if local != RecordStatus::Absent => plan.surplus.push(*at),
                RecordChoice::Record(hash) if local != RecordStatus::Readable(hash) => {
                    let has =
                        statuses.iter().position(|status| *status == RecordStatus::Readable(hash));
                    let of = plan.wanted.entry(has.unwrap_or_default()).or_default();
                    of.insert(*at, hash);
                }
                RecordChoice::Nothing | RecordChoice::Lost | RecordChoice::Record(_) => {}
            }
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use acd::state::checkpoint::Digest;
    use types::ids::LogIndex;

    use super::RecordStatus::{Absent, Damaged, Readable};
    use super::*;

    fn at(sealed: u64) -> SealPosition {
        SealPosition { sealed, conversation: sealed }
    }

    fn is(byte: u8) -> RecordStatus {
        Readable([byte; 16])
    }

    /// Builds a range whose records have these hashes.
    fn of(bytes: &[u8]) -> ArchivedRange {
        let fold = |digest, byte: &u8| chain_step(digest, [*byte; 16]);
        ArchivedRange {
            after: LogIndex(0),
            upto: LogIndex(9),
            day: 1,
            count: bytes.len() as u64,
            digest: Digest(bytes.iter().fold([0; 16], fold)),
            rewrite: 0,
        }
    }

    /// Merges three archives, given their statuses for each position in order.
    fn merged(range: &ArchivedRange, positions: &[[RecordStatus; 3]]) -> MergeOutcome {
        let mut merge = RangeMerger::new(3, VerifiedPrefix::empty(0));
        for (statuses, sealed) in positions.iter().zip(1..) {
            merge.step(at(sealed), statuses.to_vec());
        }
        merge.finish(range)
    }

    fn wanted(plan: &RepairPlan) -> Vec<(usize, u64)> {
        let of = |(from, records): (&usize, &BTreeMap<SealPosition, Hash16>)| {
            let from = *from;
            records.keys().map(|at| (from, at.sealed)).collect::<Vec<_>>()
        };
        plan.wanted.iter().flat_map(of).collect()
    }

    #[test]
    fn archives_damaged_at_different_positions_merge_into_a_complete_range() {
        let positions = [
            [Damaged, is(1), is(1)],
            [is(2), Damaged, is(2)],
            [is(3), is(3), Absent],
            [Absent, Damaged, is(4)],
        ];
        let MergeOutcome::Complete(plan) = merged(&of(&[1, 2, 3, 4]), &positions) else {
            panic!("expected a complete range");
        };
        assert_eq!(wanted(&plan), [(1, 1), (2, 4)]);
        assert_eq!(plan.surplus, []);
    }

    #[test]
    fn range_digest_identifies_the_archive_with_a_wrong_record() {
        let positions = [[is(9), is(1), Damaged], [is(2), Damaged, is(2)], [is(8), Absent, Absent]];
        let MergeOutcome::Complete(plan) = merged(&of(&[1, 2]), &positions) else {
            panic!("expected a complete range");
        };
        assert_eq!(wanted(&plan), [(1, 1)]);
        assert_eq!(plan.surplus, [at(3)], "the record was never sealed");
    }

    #[test]
    fn unreadable_records_are_listed_and_the_rest_are_fetched() {
        let positions =
            [[Damaged, is(1), Absent], [Damaged, Absent, Damaged], [is(3), is(3), is(3)]];
        let MergeOutcome::WithLosses(plan, losses) = merged(&of(&[1, 2, 3]), &positions) else {
            panic!("expected one lost record");
        };
        assert_eq!(wanted(&plan), [(1, 1)]);
        assert_eq!((losses.identified, losses.unidentified), (vec![at(2)], 0));
    }

    #[test]
    fn records_unknown_to_every_archive_are_counted_as_lost() {
        let positions = [[is(1), is(1), is(1)], [Damaged, Damaged, Damaged]];
        let MergeOutcome::WithLosses(_, losses) = merged(&of(&[1, 2, 3]), &positions) else {
            panic!("expected two lost records");
        };
        assert_eq!(losses.count(), 2);
        assert_eq!((losses.identified, losses.unidentified), (vec![at(2)], 1));
    }

    #[test]
    fn conflicting_archives_are_rejected_when_the_digest_cannot_confirm_one() {
        let lost = [Damaged, Damaged, Damaged];
        let differ = [lost, [is(2), is(9), is(2)]];
        assert_eq!(merged(&of(&[1, 2]), &differ), MergeOutcome::Conflict);
        let disjoint = [lost, [is(2), is(2), Absent], [Absent, is(3), Absent]];
        assert_eq!(merged(&of(&[1, 2]), &disjoint), MergeOutcome::Conflict);
        let another = [[is(8), is(8), is(8)]];
        assert_eq!(merged(&of(&[1]), &another), MergeOutcome::Conflict);
    }

    #[test]
    fn merge_continues_from_the_verified_prefix() {
        let whole = of(&[1, 2]);
        let before = VerifiedPrefix { upto: 1, digest: of(&[1]).digest.0, count: 1 };
        let mut merge = RangeMerger::new(2, before);
        merge.step(at(2), vec![Absent, is(2)]);
        assert!(matches!(merge.finish(&whole), MergeOutcome::Complete(_)));
    }
}
