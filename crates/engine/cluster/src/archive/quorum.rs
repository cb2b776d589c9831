//! Quorum rules for the archive: whether enough voters store a range of ended conversations, and
//! what the current date is according to a majority of their clocks.
//!
//! These functions are pure. A range is safely archived when a majority of the voters report the
//! same digest as the leader's state, and those voters span at least two sites if the cell does. No
//! single wall clock can advance the day. The `eviction` module collects the reports.

use std::collections::BTreeSet;

use mutants::mutant;
use storage::archive::{Hash16, chain_step};

/// Number of polling rounds for which evicting conversations from memory is delayed, after a quorum
/// has archived them, so that slower reachable voters can archive them too. This is 3 seconds, or
/// 30 times the duration of a write batch.
const LAGGARD_ROUNDS: u32 = 6;

/// Digest and size of a range of conversations, computed from the cell state or read back from an
/// archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RangeDigest {
    /// Chained hash of the conversations in the range, starting from all zeros.
    pub(super) digest: Hash16,
    /// Number of conversations in the range.
    pub(super) count: u64,
}

impl RangeDigest {
    /// Computes the digest and count from conversation hashes, given in archive order (the order in
    /// which the ended conversations were sealed).
    pub(super) fn from_hashes(hashes: &[Hash16]) -> Self {
        Self { digest: chain_hashes([0; 16], hashes), count: hashes.len() as u64 }
    }
}

/// Extends the chained hash `start` with `hashes`.
pub(super) fn chain_hashes(start: Hash16, hashes: &[Hash16]) -> Hash16 {
    hashes.iter().fold(start, |digest, hash| chain_step(digest, *hash))
}

/// One voter's report on whether it has archived a range of ended conversations.
#[derive(Debug, Clone, Default)]
pub(super) struct VoterReport {
    /// The site that the voter runs in.
    pub(super) site: String,
    /// The digest of the voter's copy, or `None` if it has not written the whole range or did not
    /// respond.
    pub(super) range_digest: Option<RangeDigest>,
    /// The UTC day according to the voter's wall clock, or `None` if it did not respond.
    pub(super) day: Option<u32>,
}

/// The reports of one polling round, by voter set.
///
/// During joint consensus, the old and the new voters must each satisfy the rules. A majority of
/// their union may contain only one of the voters that remain.
#[derive(Debug)]
pub(super) struct VoterPoll {
    /// One report for each voter of each set.
    pub(super) sets: Vec<Vec<VoterReport>>,
}

impl VoterPoll {
    /// Returns true if every voter set allows the eviction of a range after `rounds` rounds.
    pub(super) fn allows_eviction(&self, expected: RangeDigest, rounds: u32) -> bool {
        !self.sets.is_empty() && self.sets.iter().all(|set| can_evict(expected, set, rounds))
    }

    /// Returns the latest day that a majority of every voter set has reached, or `None` if no
    /// majority of some set responded.
    pub(super) fn day(&self) -> Option<u32> {
        let days: Option<Vec<u32>> = self.sets.iter().map(|set| quorum_day(set)).collect();
        days?.into_iter().min()
    }
}

/// Returns true if a majority of all voters report the `expected` digest. If the cell spans several
/// sites, those voters must be in at least two.
fn is_safe(expected: RangeDigest, reports: &[VoterReport]) -> bool {
    let majority = reports.len() / 2 + 1;
    let all_sites: BTreeSet<&str> = reports.iter().map(|report| report.site.as_str()).collect();
    let behind = mutant!(CountArchiveBehind);
    let same = reports.iter().filter(|report| report.range_digest == Some(expected) || behind);
    let sites: BTreeSet<&str> = same.clone().map(|report| report.site.as_str()).collect();
    same.count() >= majority && sites.len() >= all_sites.len().min(2)
}

/// Returns true if a range can be evicted from the cell state after `rounds` polling rounds.
///
/// The range must be safely archived, and reachable voters that have not written it yet get
/// `LAGGARD_ROUNDS` rounds to catch up. A voter that misses an eviction has to repair the range
/// from a peer, which costs both nodes more than the wait.
fn can_evict(expected: RangeDigest, reports: &[VoterReport], rounds: u32) -> bool {
    let answers = |report: &&VoterReport| report.day.is_some();
    let all = reports.iter().filter(answers).all(|report| report.range_digest == Some(expected));
    is_safe(expected, reports) && (all || rounds >= LAGGARD_ROUNDS)
}

/// Returns the latest day that a majority of all voters have reached on their own clocks, or `None`
/// if no majority responded. With three voters, one wrong clock does not affect the result.
fn quorum_day(reports: &[VoterReport]) -> Option<u32> {
    let mut days: Vec<u32> = reports.iter().filter_map(|report| report.day).collect();
    days.sort_unstable_by(|a, b| b.cmp(a));
    days.get(reports.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPECTED: RangeDigest = RangeDigest { digest: [1; 16], count: 5 };

    fn report(site: &str, held: Option<(u8, u64)>) -> VoterReport {
        VoterReport {
            site: site.to_owned(),
            range_digest: held.map(|(byte, count)| RangeDigest { digest: [byte; 16], count }),
            day: None,
        }
    }

    fn days(days: &[Option<u32>]) -> Vec<VoterReport> {
        let report = |day: &Option<u32>| VoterReport { day: *day, ..VoterReport::default() };
        days.iter().map(report).collect()
    }

    #[test]
    fn majority_across_two_sites_is_safe() {
        let reports =
            [report("fra", Some((1, 5))), report("iad", Some((1, 5))), report("sha", None)];
        assert!(is_safe(EXPECTED, &reports));
    }

    #[test]
    fn range_is_safe_without_the_leaders_own_archive() {
        for leader_copy in [None, Some((9, 5)), Some((1, 6))] {
            let reports = [
                report("fra", leader_copy),
                report("iad", Some((1, 5))),
                report("sha", Some((1, 5))),
            ];
            assert!(is_safe(EXPECTED, &reports));
        }
    }

    #[test]
    fn majority_in_one_of_two_sites_is_not_safe() {
        let reports =
            [report("fra", Some((1, 5))), report("fra", Some((1, 5))), report("iad", None)];
        assert!(!is_safe(EXPECTED, &reports));
        let one_site =
            [report("fra", Some((1, 5))), report("fra", Some((1, 5))), report("fra", None)];
        assert!(is_safe(EXPECTED, &one_site));
    }

    #[test]
    fn majority_with_a_different_digest_is_not_safe() {
        for follower_copy in [(2, 5), (1, 4)] {
            let reports = [
                report("fra", Some((1, 5))),
                report("iad", Some(follower_copy)),
                report("sha", Some(follower_copy)),
            ];
            assert!(!is_safe(EXPECTED, &reports));
        }
    }

    #[test]
    fn single_copy_is_not_safe() {
        let reports = [report("fra", Some((1, 5))), report("iad", None), report("sha", None)];
        assert!(!is_safe(EXPECTED, &reports));
        assert!(!is_safe(EXPECTED, &[]));
    }

    #[test]
    fn eviction_waits_a_bounded_time_for_lagging_voters() {
        let mut reports =
            [report("fra", Some((1, 5))), report("iad", Some((1, 5))), report("sha", None)];
        assert!(can_evict(EXPECTED, &reports, 1), "a voter that is down must not delay eviction");
        reports[2].day = Some(20_000);
        assert!(!can_evict(EXPECTED, &reports, LAGGARD_ROUNDS - 1));
        assert!(can_evict(EXPECTED, &reports, LAGGARD_ROUNDS));
        reports[1].range_digest = None;
        assert!(!can_evict(EXPECTED, &reports, LAGGARD_ROUNDS), "the range is not safely archived");
        reports[1].range_digest = Some(EXPECTED);
        reports[2].range_digest = Some(EXPECTED);
        assert!(can_evict(EXPECTED, &reports, 1));
    }

    #[test]
    fn eviction_during_joint_consensus_needs_a_majority_of_the_new_voters() {
        let held = Some((1, 5));
        let old = vec![report("fra", held), report("iad", held), report("sha", held)];
        let new = vec![report("fra", held), report("sin", None), report("gru", None)];
        let mut poll = VoterPoll { sets: vec![old, new] };
        assert!(!poll.allows_eviction(EXPECTED, LAGGARD_ROUNDS));
        poll.sets[1][1].range_digest = Some(EXPECTED);
        assert!(poll.allows_eviction(EXPECTED, LAGGARD_ROUNDS));
    }

    #[test]
    fn day_during_joint_consensus_needs_a_majority_of_both_voter_sets() {
        let old = days(&[Some(20_001); 3]);
        let new = days(&[Some(20_001), None, None]);
        let mut poll = VoterPoll { sets: vec![old, new] };
        assert_eq!(poll.day(), None);
        poll.sets[1][1].day = Some(20_000);
        assert_eq!(poll.day(), Some(20_000));
    }

    #[test]
    fn one_wrong_clock_of_three_does_not_change_the_day() {
        let ahead = [Some(20_365), Some(20_000), Some(20_000)];
        assert_eq!(quorum_day(&days(&ahead)), Some(20_000));
        let behind = [Some(0), Some(20_000), Some(20_001)];
        assert_eq!(quorum_day(&days(&behind)), Some(20_000));
    }

    #[test]
    fn earlier_of_two_clocks_is_used_when_a_voter_is_down() {
        let ahead = [Some(20_365), Some(20_000), None];
        assert_eq!(quorum_day(&days(&ahead)), Some(20_000));
        let alone = [Some(20_000), None, None];
        assert_eq!(quorum_day(&days(&alone)), None);
        assert_eq!(quorum_day(&days(&[])), None);
    }
}
