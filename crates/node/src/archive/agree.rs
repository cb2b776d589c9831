//! Quorum rules for the archive: whether enough voters store a range, and which day they agree it
//! is.
//!
//! These functions are pure. A range is safely archived when a majority of the voters report the
//! same digest as the leader's state, and those voters span at least two sites if the cell does. No
//! single wall clock can advance the day. The `eviction` module collects the reports.

use std::collections::BTreeSet;

use mutants::{Mutant, planted};
use store::archive::{Hash16, chain_step};

/// Number of polling rounds for which a safely archived range waits for reachable voters that have
/// not written it yet. This is 3 seconds, or 30 times the duration of a write batch.
const LAGGARD_ROUNDS: u32 = 6;

/// Digest and size of a range of conversations, computed from the cell state or read back from an
/// archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Held {
    /// Chained hash of the conversations in the range, starting from all zeros.
    pub(super) digest: Hash16,
    /// Number of conversations in the range.
    pub(super) count: u64,
}

impl Held {
    /// Computes the digest and count from conversation hashes, given in the order they were sealed.
    pub(super) fn of(hashes: &[Hash16]) -> Self {
        Self {
            digest: fold([0; 16], hashes),
            count: hashes.len() as u64,
        }
    }
}

/// Extends the chained hash `start` with `hashes`.
pub(super) fn fold(start: Hash16, hashes: &[Hash16]) -> Hash16 {
    hashes
        .iter()
        .fold(start, |digest, hash| chain_step(digest, *hash))
}

/// One voter's report on a range of the archive.
#[derive(Debug, Clone, Default)]
pub(super) struct Word {
    /// The site that the voter runs in.
    pub(super) site: String,
    /// The digest of the voter's copy, or `None` if it has not written the whole range or did not
    /// respond.
    pub(super) held: Option<Held>,
    /// The UTC day according to the voter's wall clock, or `None` if it did not respond.
    pub(super) day: Option<u32>,
}

/// Returns true if a majority of all voters report the `expected` digest. If the cell spans several
/// sites, those voters must be in at least two.
pub(super) fn is_safe(expected: Held, words: &[Word]) -> bool {
    let majority = words.len() / 2 + 1;
    let all_sites: BTreeSet<&str> = words.iter().map(|word| word.site.as_str()).collect();
    let behind = planted(Mutant::CountArchiveBehind);
    let same = words
        .iter()
        .filter(|word| word.held == Some(expected) || behind);
    let sites: BTreeSet<&str> = same.clone().map(|word| word.site.as_str()).collect();
    same.count() >= majority && sites.len() >= all_sites.len().min(2)
}

/// Returns true if a range can be evicted from the cell state after `rounds` polling rounds.
///
/// The range must be safely archived, and reachable voters that have not written it yet get
/// `LAGGARD_ROUNDS` rounds to catch up. A voter that misses an eviction has to repair the range
/// from a peer, which costs both nodes more than the wait.
pub(super) fn may_leave(expected: Held, words: &[Word], rounds: u32) -> bool {
    let answers = |word: &&Word| word.day.is_some();
    let all = words
        .iter()
        .filter(answers)
        .all(|word| word.held == Some(expected));
    is_safe(expected, words) && (all || rounds >= LAGGARD_ROUNDS)
}

/// Returns the latest day that a majority of all voters have reached on their own clocks, or `None`
/// if no majority responded. With three voters, one wrong clock does not affect the result.
pub(super) fn day_reached(words: &[Word]) -> Option<u32> {
    let mut days: Vec<u32> = words.iter().filter_map(|word| word.day).collect();
    days.sort_unstable_by(|a, b| b.cmp(a));
    days.get(words.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPECTED: Held = Held {
        digest: [1; 16],
        count: 5,
    };

    fn word(site: &str, held: Option<(u8, u64)>) -> Word {
        Word {
            site: site.to_owned(),
            held: held.map(|(byte, count)| Held {
                digest: [byte; 16],
                count,
            }),
            day: None,
        }
    }

    fn days(days: &[Option<u32>]) -> Vec<Word> {
        let word = |day: &Option<u32>| Word {
            day: *day,
            ..Word::default()
        };
        days.iter().map(word).collect()
    }

    #[test]
    fn majority_across_two_sites_is_safe() {
        let words = [
            word("fra", Some((1, 5))),
            word("iad", Some((1, 5))),
            word("sha", None),
        ];
        assert!(is_safe(EXPECTED, &words));
    }

    #[test]
    fn range_is_safe_without_the_leaders_own_archive() {
        for ours in [None, Some((9, 5)), Some((1, 6))] {
            let words = [
                word("fra", ours),
                word("iad", Some((1, 5))),
                word("sha", Some((1, 5))),
            ];
            assert!(is_safe(EXPECTED, &words));
        }
    }

    #[test]
    fn majority_in_one_of_two_sites_is_not_safe() {
        let words = [
            word("fra", Some((1, 5))),
            word("fra", Some((1, 5))),
            word("iad", None),
        ];
        assert!(!is_safe(EXPECTED, &words));
        let one_site = [
            word("fra", Some((1, 5))),
            word("fra", Some((1, 5))),
            word("fra", None),
        ];
        assert!(is_safe(EXPECTED, &one_site));
    }

    #[test]
    fn majority_with_a_different_digest_is_not_safe() {
        for theirs in [(2, 5), (1, 4)] {
            let words = [
                word("fra", Some((1, 5))),
                word("iad", Some(theirs)),
                word("sha", Some(theirs)),
            ];
            assert!(!is_safe(EXPECTED, &words));
        }
    }

    #[test]
    fn single_copy_is_not_safe() {
        let words = [
            word("fra", Some((1, 5))),
            word("iad", None),
            word("sha", None),
        ];
        assert!(!is_safe(EXPECTED, &words));
        assert!(!is_safe(EXPECTED, &[]));
    }

    #[test]
    fn eviction_waits_a_bounded_time_for_lagging_voters() {
        let mut words = [
            word("fra", Some((1, 5))),
            word("iad", Some((1, 5))),
            word("sha", None),
        ];
        assert!(may_leave(EXPECTED, &words, 1), "a voter that is down must not delay eviction");
        words[2].day = Some(20_000);
        assert!(!may_leave(EXPECTED, &words, LAGGARD_ROUNDS - 1));
        assert!(may_leave(EXPECTED, &words, LAGGARD_ROUNDS));
        words[1].held = None;
        assert!(!may_leave(EXPECTED, &words, LAGGARD_ROUNDS), "the range is not safely archived");
        words[1].held = Some(EXPECTED);
        words[2].held = Some(EXPECTED);
        assert!(may_leave(EXPECTED, &words, 1));
    }

    #[test]
    fn one_wrong_clock_of_three_does_not_change_the_day() {
        let ahead = [Some(20_365), Some(20_000), Some(20_000)];
        assert_eq!(day_reached(&days(&ahead)), Some(20_000));
        let behind = [Some(0), Some(20_000), Some(20_001)];
        assert_eq!(day_reached(&days(&behind)), Some(20_000));
    }

    #[test]
    fn earlier_of_two_clocks_is_used_when_a_voter_is_down() {
        let ahead = [Some(20_365), Some(20_000), None];
        assert_eq!(day_reached(&days(&ahead)), Some(20_000));
        let alone = [Some(20_000), None, None];
        assert_eq!(day_reached(&days(&alone)), None);
        assert_eq!(day_reached(&days(&[])), None);
    }
}
