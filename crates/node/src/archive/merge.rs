//! Reconstructs a range from the readable records of several archives.
//!
//! This module is pure. A set of records is accepted when its hashes chain to the digest that the
//! cell agreed on. If some records are unreadable everywhere, the digest cannot be checked, and the
//! remaining records are accepted only if no archive contradicts them.
//!
//! The `multi_peer_repair` module queries the archives. The `peer_repair` module handles the case
//! where one peer has the whole range.

use std::collections::BTreeMap;

use domain::cell::archive::ArchivedRange;
use store::archive::{Hash16, Sealing, chain_step};

use super::checked::Folded;

/// Maximum number of differing positions that one attempt tracks. At about 120 bytes each, they
/// take 7.5 MiB. The next attempt handles the rest.
const PLACES_MAX: usize = 65_536;
/// Maximum number of lost conversations per range that are tracked by ID (128 KiB). Further ones
/// are only counted.
pub(super) const NAMES_MAX: usize = 8_192;

/// The status of one record position in one archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Word {
    /// The archive has no record at this position.
    Unknown,
    /// The archive has a record at this position but cannot read it.
    Damaged,
    /// The archive has a readable record with this hash.
    Reads(Hash16),
}

impl Word {
    fn hash(self) -> Option<Hash16> {
        match self {
            Self::Reads(hash) => Some(hash),
            Self::Unknown | Self::Damaged => None,
        }
    }
}

/// A record position on which the archives disagree.
#[derive(Debug, Clone)]
struct Place {
    at: Sealing,
    words: Vec<Word>,
}

/// The changes that give the local archive every recoverable record.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Records to fetch, with their hashes, keyed by the index of the archive that can read them.
    pub(super) wanted: BTreeMap<usize, BTreeMap<Sealing, Hash16>>,
    /// Local records to discard.
    pub(super) surplus: Vec<Sealing>,
    /// True if there are more differences than one attempt can hold.
    pub(super) more: bool,
}

/// Records that no archive can read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Losses {
    /// Lost records whose position, including the conversation ID, is still known.
    pub(super) named: Vec<Sealing>,
    /// Number of further lost records, whose IDs are unknown.
    pub(super) nameless: u64,
}

impl Losses {
    /// Returns the total number of lost records.
    pub(super) fn count(&self) -> u64 {
        self.named.len() as u64 + self.nameless
    }

    /// Adds the losses from another part of the archive.
    pub(super) fn join(&mut self, other: Self) {
        self.named.extend(other.named);
        self.nameless = self.nameless.saturating_add(other.nameless);
    }
}

/// Result of merging the archives' copies of a range.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Merged {
    /// The merged records match the agreed digest.
    Whole(Plan),
    /// Some records are lost, so the digest cannot be checked. Each remaining record matched its
    /// own hash, and no archive has a different record at its position.
    WithLosses(Plan, Losses),
    /// The archives conflict with each other or with the agreed digest.
    Contradicts,
}

/// A candidate reconstruction of the range, in which one archive takes precedence over the others.
#[derive(Debug)]
struct Reading {
    /// Index of the archive that takes precedence.
    first: usize,
    /// If true, records that the preferred archive lacks are taken from the others, because it may
    /// have lost them along with its index.
    filled: bool,
    digest: Hash16,
    count: u64,
    /// True if a record is lost.
    has_gap: bool,
}

/// What a candidate reconstruction selects for one position.
enum Choice {
    Nothing,
    Lost,
    Record(Hash16),
}

impl Reading {
    fn choose(&self, words: &[Word]) -> Choice {
        match words.get(self.first) {
            Some(Word::Reads(hash)) => Choice::Record(*hash),
            Some(Word::Unknown) if !self.filled => Choice::Nothing,
            _ => most_read(words).map_or(Choice::Lost, Choice::Record),
        }
    }

    fn step(&mut self, words: &[Word]) {
        match self.choose(words) {
            Choice::Nothing => {}
            Choice::Lost => self.has_gap = true,
            Choice::Record(hash) => {
                self.digest = chain_step(self.digest, hash);
                self.count += 1;
            }
        }
    }

    fn is(&self, range: &ArchivedRange) -> bool {
        !self.has_gap && self.digest == range.digest.0 && self.count == range.count
    }
}

/// Returns the hash that the most archives report for a position. The earliest archive wins a tie.
fn most_read(words: &[Word]) -> Option<Hash16> {
    let votes = |hash: Hash16| {
        words
            .iter()
            .filter(|word| word.hash() == Some(hash))
            .count()
    };
    let read = words.iter().filter_map(|word| word.hash());
    // `max_by_key` returns the last maximum, so reverse the order to favor the first archive.
    read.rev().max_by_key(|hash| votes(*hash))
}

/// Merges the archives' copies of a range, one position at a time in order. Archive 0 is the local
/// one.
#[derive(Debug)]
pub(super) struct Merge {
    readings: Vec<Reading>,
    places: Vec<Place>,
    lost: Vec<Sealing>,
    /// Number of positions that at least one archive lists.
    known: u64,
    /// Number of positions that at least one archive can read.
    read: u64,
    contradicts: bool,
    more: bool,
}

impl Merge {
    /// Starts a merge of `archives` archives after the verified prefix `before`.
    pub(super) fn new(archives: usize, before: Folded) -> Self {
        let reading = |(first, filled)| Reading {
            first,
            filled,
            digest: before.digest,
            count: before.count,
            has_gap: false,
        };
        let ways = (0..archives).flat_map(|first| [(first, true), (first, false)]);
        Self {
            readings: ways.map(reading).collect(),
            places: Vec::new(),
            lost: Vec::new(),
            known: before.count,
            read: before.count,
            contradicts: false,
            more: false,
        }
    }

    /// Processes the next position that any archive lists, given its status in each archive.
    pub(super) fn step(&mut self, at: Sealing, words: Vec<Word>) {
        self.readings.iter_mut().for_each(|one| one.step(&words));
        self.known += 1;
        let mut read = words.iter().filter_map(|word| word.hash());
        match read.next() {
            Some(first) => {
                self.read += 1;
                self.contradicts |= read.any(|other| other != first);
            }
            None if self.lost.len() < NAMES_MAX => self.lost.push(at),
            None => {}
        }
        if words.windows(2).any(|pair| pair[0] != pair[1]) {
            match self.places.len() < PLACES_MAX {
                true => self.places.push(Place { at, words }),
                false => self.more = true,
            }
        }
    }

    /// Returns true if the archives list so many more positions than the range has records that the
    /// merge cannot succeed.
    pub(super) fn is_too_long(&self, range: &ArchivedRange) -> bool {
        self.known > range.count.saturating_add(PLACES_MAX as u64)
    }

    /// Finishes the merge and returns its result.
    pub(super) fn end(self, range: &ArchivedRange) -> Merged {
        if let Some(reading) = self.readings.iter().find(|one| one.is(range)) {
            return Merged::Whole(self.plan(|words| reading.choose(words)));
        }
        if self.contradicts || self.known > range.count || self.read == range.count {
            return Merged::Contradicts;
        }
        let plan = self.plan(|words| match words.first() {
            // Keep the local record, because nothing indicates that it is wrong.
            Some(Word::Reads(hash)) => Choice::Record(*hash),
            _ => most_read(words).map_or(Choice::Lost, Choice::Record),
        });
        let nameless = range.count - self.read - self.lost.len() as u64;
        let named = self.lost;
        Merged::WithLosses(plan, Losses { named, nameless })
    }

    fn plan(&self, choose: impl Fn(&[Word]) -> Choice) -> Plan {
        let mut plan = Plan {
            more: self.more,
            ..Plan::default()
        };
        for Place { at, words } in &self.places {
            let ours = words.first().copied().unwrap_or(Word::Unknown);
            match choose(words) {
                Choice::Nothing if ours != Word::Unknown => plan.surplus.push(*at),
                Choice::Record(hash) if ours != Word::Reads(hash) => {
                    let has = words.iter().position(|word| *word == Word::Reads(hash));
                    let of = plan.wanted.entry(has.unwrap_or_default()).or_default();
                    of.insert(*at, hash);
                }
                Choice::Nothing | Choice::Lost | Choice::Record(_) => {}
            }
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use domain::cell::checkpoint::Digest;
    use domain::ids::LogIndex;

    use super::Word::{Damaged, Reads, Unknown};
    use super::*;

    fn at(sealed: u64) -> Sealing {
        Sealing {
            sealed,
            conversation: sealed,
        }
    }

    fn is(byte: u8) -> Word {
        Reads([byte; 16])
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
        }
    }

    /// Merges three archives, given their statuses for each position in order.
    fn merged(range: &ArchivedRange, places: &[[Word; 3]]) -> Merged {
        let mut merge = Merge::new(3, Folded::none(0));
        for (words, sealed) in places.iter().zip(1..) {
            merge.step(at(sealed), words.to_vec());
        }
        merge.end(range)
    }

    fn wanted(plan: &Plan) -> Vec<(usize, u64)> {
        let of = |(from, records): (&usize, &BTreeMap<Sealing, Hash16>)| {
            let from = *from;
            records
                .keys()
                .map(|at| (from, at.sealed))
                .collect::<Vec<_>>()
        };
        plan.wanted.iter().flat_map(of).collect()
    }

    #[test]
    fn archives_damaged_at_different_positions_merge_into_a_complete_range() {
        let places = [
            [Damaged, is(1), is(1)],
            [is(2), Damaged, is(2)],
            [is(3), is(3), Unknown],
            [Unknown, Damaged, is(4)],
        ];
        let Merged::Whole(plan) = merged(&of(&[1, 2, 3, 4]), &places) else {
            panic!("expected a complete range");
        };
        assert_eq!(wanted(&plan), [(1, 1), (2, 4)]);
        assert_eq!(plan.surplus, []);
    }

    #[test]
    fn range_digest_identifies_the_archive_with_a_wrong_record() {
        let places = [
            [is(9), is(1), Damaged],
            [is(2), Damaged, is(2)],
            [is(8), Unknown, Unknown],
        ];
        let Merged::Whole(plan) = merged(&of(&[1, 2]), &places) else {
            panic!("expected a complete range");
        };
        assert_eq!(wanted(&plan), [(1, 1)]);
        assert_eq!(plan.surplus, [at(3)], "the record was never sealed");
    }

    #[test]
    fn unreadable_records_are_listed_and_the_rest_are_fetched() {
        let places = [
            [Damaged, is(1), Unknown],
            [Damaged, Unknown, Damaged],
            [is(3), is(3), is(3)],
        ];
        let Merged::WithLosses(plan, losses) = merged(&of(&[1, 2, 3]), &places) else {
            panic!("expected one lost record");
        };
        assert_eq!(wanted(&plan), [(1, 1)]);
        assert_eq!((losses.named, losses.nameless), (vec![at(2)], 0));
    }

    #[test]
    fn records_unknown_to_every_archive_are_counted_as_lost() {
        let places = [[is(1), is(1), is(1)], [Damaged, Damaged, Damaged]];
        let Merged::WithLosses(_, losses) = merged(&of(&[1, 2, 3]), &places) else {
            panic!("expected two lost records");
        };
        assert_eq!(losses.count(), 2);
        assert_eq!((losses.named, losses.nameless), (vec![at(2)], 1));
    }

    #[test]
    fn conflicting_archives_are_rejected_when_the_digest_cannot_confirm_one() {
        let lost = [Damaged, Damaged, Damaged];
        let differ = [lost, [is(2), is(9), is(2)]];
        assert_eq!(merged(&of(&[1, 2]), &differ), Merged::Contradicts);
        let too_many = [lost, [is(2), is(2), Unknown], [Unknown, is(3), Unknown]];
        assert_eq!(merged(&of(&[1, 2]), &too_many), Merged::Contradicts);
        let another = [[is(8), is(8), is(8)]];
        assert_eq!(merged(&of(&[1]), &another), Merged::Contradicts);
    }

    #[test]
    fn merge_continues_from_the_verified_prefix() {
        let whole = of(&[1, 2]);
        let before = Folded {
            upto: 1,
            digest: of(&[1]).digest.0,
            count: 1,
        };
        let mut merge = Merge::new(2, before);
        merge.step(at(2), vec![Unknown, is(2)]);
        assert!(matches!(merge.end(&whole), Merged::Whole(_)));
    }
}
