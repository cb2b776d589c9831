//! Chooses the next membership change for a cell.
//!
//! The choice is a pure function, and each change is idempotent. A node is promoted only when it
//! has all the cell's data, and a voter is demoted only when its successor can vote. Several voters
//! change in one joint-consensus step, because an intermediate set of four voters, two of them at
//! one site, would tolerate fewer failures than three or five. The parent module runs the changes,
//! and the `topology` crate decides placement.

use std::collections::BTreeSet;

/// The cell's current and desired membership, as observed by its leader.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Seen {
    /// The leader's own node ID.
    pub(super) us: u64,
    /// The desired voters.
    pub(super) wanted: BTreeSet<u64>,
    /// The current voters.
    pub(super) voters: BTreeSet<u64>,
    /// True if a membership change is in progress (joint consensus).
    pub(super) is_joint: bool,
    /// The current learners, which replicate the log but do not vote.
    pub(super) learners: BTreeSet<u64>,
    /// The nodes that are caught up on both the log and the archive.
    pub(super) whole: BTreeSet<u64>,
}

/// A change to a cell's membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    /// Add a node as a learner.
    Admit(u64),
    /// Transfer leadership to another member, because a leader cannot remove itself as a voter.
    HandOver,
    /// Set the voters to exactly these nodes. Former voters become learners.
    Vote(BTreeSet<u64>),
    /// Remove a learner that is not needed.
    Dismiss(u64),
}

/// Returns the next change, or `None` if the membership is correct or a node is still catching up.
pub(super) fn next(seen: &Seen) -> Option<Action> {
    let Seen { wanted, voters, .. } = seen;
    let stranger = |node: &&u64| !voters.contains(node) && !seen.learners.contains(node);
    if let Some(node) = wanted.iter().find(stranger) {
        return Some(Action::Admit(*node));
    }
    if wanted == voters && seen.is_joint && wanted.contains(&seen.us) {
        return Some(Action::Vote(wanted.clone()));
    }
    if wanted == voters {
        let idle = seen.learners.iter().find(|node| !wanted.contains(node));
        return idle.map(|node| Action::Dismiss(*node));
    }
    let ready = wanted
        .difference(voters)
        .all(|node| seen.whole.contains(node));
    // Archived conversations must stay readable on a majority of the new voters.
    let whole = wanted.intersection(&seen.whole).count();
    if !ready || whole <= wanted.len() / 2 {
        return None;
    }
    let stays = wanted.intersection(voters);
    let mut stays = stays.filter(|node| seen.whole.contains(node));
    Some(match (wanted.contains(&seen.us), stays.next()) {
        (true, _) => Action::Vote(wanted.clone()),
        (false, Some(_)) => Action::HandOver,
        // All current voters are leaving. Promote the new ones alongside the leader first, so that
        // one of them can take over leadership.
        (false, None) => Action::Vote(wanted.iter().copied().chain([seen.us]).collect()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(wanted: &[u64], voters: &[u64], learners: &[u64], whole: &[u64]) -> Seen {
        let set = |nodes: &[u64]| nodes.iter().copied().collect();
        Seen {
            us: 1,
            wanted: set(wanted),
            voters: set(voters),
            is_joint: false,
            learners: set(learners),
            whole: set(whole),
        }
    }

    #[test]
    fn interrupted_joint_change_is_completed() {
        let left = Seen {
            is_joint: true,
            ..seen(&[1, 2, 3], &[1, 2, 3], &[], &[1, 2, 3])
        };
        assert_eq!(next(&left), Some(Action::Vote([1, 2, 3].into())));
    }

    #[test]
    fn successor_joins_as_learner_and_is_promoted_before_the_old_voter_is_removed() {
        let wanted = [1, 2, 4];
        let admit = seen(&wanted, &[1, 2, 3], &[], &[1, 2]);
        assert_eq!(next(&admit), Some(Action::Admit(4)));
        let behind = seen(&wanted, &[1, 2, 3], &[4], &[1, 2]);
        assert_eq!(next(&behind), None);
        let ready = seen(&wanted, &[1, 2, 3], &[4], &[1, 2, 4]);
        assert_eq!(next(&ready), Some(Action::Vote(wanted.into())));
        let old = seen(&wanted, &wanted, &[3], &[1, 2, 4]);
        assert_eq!(next(&old), Some(Action::Dismiss(3)));
        assert_eq!(next(&seen(&wanted, &wanted, &[], &[])), None);
    }

    #[test]
    fn voters_change_between_five_and_three_in_one_step() {
        let lost = seen(&[1, 2, 3], &[1, 2, 3, 4, 5], &[], &[1, 2, 3, 5]);
        assert_eq!(next(&lost), Some(Action::Vote([1, 2, 3].into())));
        let back = seen(&[1, 2, 3, 4, 5], &[1, 2, 3], &[4], &[1, 2, 3, 4]);
        assert_eq!(next(&back), Some(Action::Admit(5)));
        let waits = seen(&[1, 2, 3, 4, 5], &[1, 2, 3], &[4, 5], &[1, 2, 3, 4]);
        assert_eq!(next(&waits), None, "both learners must be promoted together");
    }

    #[test]
    fn departing_leader_transfers_leadership_before_losing_its_vote() {
        let ready = seen(&[2, 3, 4], &[1, 2, 3], &[4], &[1, 2, 3, 4]);
        assert_eq!(next(&ready), Some(Action::HandOver));
    }

    #[test]
    fn full_replacement_promotes_new_voters_before_the_leader_transfers() {
        let (new, all) = ([4, 5, 6], [1, 2, 3, 4, 5, 6]);
        let ready = seen(&new, &[1, 2, 3], &new, &all);
        assert_eq!(next(&ready), Some(Action::Vote([1, 4, 5, 6].into())));
        let beside = seen(&new, &[1, 4, 5, 6], &[2, 3], &all);
        assert_eq!(next(&beside), Some(Action::HandOver));
    }

    #[test]
    fn voters_do_not_change_until_a_majority_of_archives_is_complete() {
        let one_archive = seen(&[1, 2, 4], &[1, 2, 3], &[4], &[4]);
        assert_eq!(next(&one_archive), None);
    }
}
