//! Pure functions that decide which leader tasks are due.
//!
//! At most one proposal of each kind is in flight. `run` makes the proposals.

use domain::cell::version::{BUCKETS_SINCE, FIRST_VERSION, NEWEST_VERSION};
use domain::ids::{CellTime, MachineVersion, PlanVersion};
use mutants::{Mutant, planted};

/// The inputs from which the leader decides which tasks are due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Facts {
    /// The current cell time according to the leader's clock.
    pub(crate) now: CellTime,
    /// The earliest deadline in the state.
    pub(crate) deadline: Option<CellTime>,
    /// True if the state machine has more matching to do.
    pub(crate) more_due: bool,
    /// The routing configuration version that is active in the cell.
    pub(crate) adopted: PlanVersion,
    /// The latest routing configuration version in the control group.
    pub(crate) newest: PlanVersion,
    /// The active state machine version.
    pub(crate) version: MachineVersion,
    /// The newest state machine version that every voter supports.
    pub(crate) known: MachineVersion,
    /// True if the cell's state does not yet reflect its assigned buckets.
    pub(crate) buckets_due: bool,
    /// True if the archives have confirmed conversations that have not been evicted from the state
    /// yet.
    pub(crate) archived_due: bool,
}

/// A kind of entry that the leader proposes on its own. At most one of each is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Duty {
    /// Continues matching conversations to agents. It takes precedence over other tasks.
    MatchMore,
    /// Activates the newest state machine version that every voter supports.
    RaiseVersion,
    /// Records the cell's bucket assignment.
    HoldBuckets,
    /// Activates the latest routing configuration.
    AdoptPlan,
    /// Fires expired deadlines.
    Tick,
    /// Evicts archived conversations from the state.
    Archived,
}

/// Returns the tasks that are due and not in flight, in the order in which to propose them.
pub(crate) fn due(facts: Facts, under_way: &[Duty]) -> Vec<Duty> {
    let mut duties = Vec::new();
    if facts.more_due {
        duties.push(Duty::MatchMore);
    }
    if facts.known > facts.version {
        duties.push(Duty::RaiseVersion);
    }
    if facts.buckets_due && facts.version >= BUCKETS_SINCE {
        duties.push(Duty::HoldBuckets);
    }
    if facts.newest > facts.adopted {
        duties.push(Duty::AdoptPlan);
    }
    let due = facts.deadline.is_some_and(|deadline| deadline <= facts.now);
    if due && !planted(Mutant::TickNever) {
        duties.push(Duty::Tick);
    }
    if facts.archived_due {
        duties.push(Duty::Archived);
    }
    duties.retain(|duty| !under_way.contains(duty));
    duties
}

/// Returns the newest state machine version that all the given nodes and this binary support. A
/// node with an unknown version counts as supporting only the first.
pub(crate) fn known_to_all(
    versions: impl IntoIterator<Item = Option<MachineVersion>>,
) -> MachineVersion {
    let known = versions
        .into_iter()
        .map(|version| version.unwrap_or(FIRST_VERSION))
        .min();
    known.unwrap_or(FIRST_VERSION).min(NEWEST_VERSION)
}

/// Returns the milliseconds until the earliest deadline, or `None` if there is none.
pub(crate) fn sleep_ms(facts: Facts) -> Option<u64> {
    facts.deadline.map(|deadline| deadline.since_ms(facts.now))
}

/// The state of a leader's quorum lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quorum {
    /// A quorum recently confirmed the leader.
    Held,
    /// No quorum has confirmed the leader for `since_ms` milliseconds. Streams are notified of the
    /// interruption.
    Lapsed { since_ms: u64 },
    /// No quorum has confirmed the leader for an election timeout. Streams are ended.
    Lost,
}

/// Returns the state of the quorum lease, given when it was last held.
pub(crate) fn quorum(ok: bool, last_ok_ms: u64, now_ms: u64, limit_ms: u64) -> Quorum {
    let since_ms = now_ms.saturating_sub(last_ok_ms);
    if ok {
        Quorum::Held
    } else if since_ms < limit_ms {
        Quorum::Lapsed { since_ms }
    } else {
        Quorum::Lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: Facts = Facts {
        now: CellTime(1_000),
        deadline: None,
        more_due: false,
        adopted: PlanVersion(3),
        newest: PlanVersion(3),
        version: FIRST_VERSION,
        known: FIRST_VERSION,
        buckets_due: false,
        archived_due: false,
    };

    #[test]
    fn nothing_is_due_in_an_idle_cell() {
        assert_eq!(due(IDLE, &[]), []);
        assert_eq!(sleep_ms(IDLE), None);
    }

    #[test]
    fn matching_precedes_config_adoption_which_precedes_ticks() {
        let facts = Facts {
            more_due: true,
            newest: PlanVersion(4),
            deadline: Some(CellTime(1_000)),
            ..IDLE
        };
        assert_eq!(
            due(facts, &[]),
            [Duty::MatchMore, Duty::AdoptPlan, Duty::Tick]
        );
        assert_eq!(
            due(facts, &[Duty::AdoptPlan]),
            [Duty::MatchMore, Duty::Tick]
        );
    }

    #[test]
    fn future_deadline_and_older_config_are_not_due() {
        let facts = Facts {
            deadline: Some(CellTime(1_001)),
            newest: PlanVersion(2),
            ..IDLE
        };
        assert_eq!(due(facts, &[]), []);
        assert_eq!(sleep_ms(facts), Some(1));
    }

    #[test]
    fn version_is_raised_to_what_all_voters_and_this_binary_support() {
        let two = Some(MachineVersion(2));
        assert_eq!(known_to_all([two, two, two]), MachineVersion(2));
        assert_eq!(known_to_all([two, Some(MachineVersion(1))]), FIRST_VERSION);
        assert_eq!(known_to_all([two, None]), FIRST_VERSION);
        assert_eq!(known_to_all([]), FIRST_VERSION);
        let newer = Some(MachineVersion(NEWEST_VERSION.0 + 1));
        assert_eq!(known_to_all([newer, newer]), NEWEST_VERSION);
        let facts = Facts {
            known: MachineVersion(2),
            ..IDLE
        };
        assert_eq!(due(facts, &[]), [Duty::RaiseVersion]);
    }

    #[test]
    fn eviction_is_proposed_after_latency_sensitive_tasks() {
        let facts = Facts {
            archived_due: true,
            deadline: Some(CellTime(1_000)),
            ..IDLE
        };
        assert_eq!(due(facts, &[]), [Duty::Tick, Duty::Archived]);
    }

    #[test]
    fn buckets_are_proposed_only_when_version_supports_them() {
        let facts = Facts {
            buckets_due: true,
            ..IDLE
        };
        assert_eq!(due(facts, &[]), []);
        let raised = Facts {
            version: BUCKETS_SINCE,
            known: BUCKETS_SINCE,
            ..facts
        };
        assert_eq!(due(raised, &[]), [Duty::HoldBuckets]);
    }

    #[test]
    fn quorum_lease_is_lost_after_one_election_timeout() {
        assert_eq!(quorum(true, 0, 5_000, 300), Quorum::Held);
        assert_eq!(
            quorum(false, 1_000, 1_100, 300),
            Quorum::Lapsed { since_ms: 100 }
        );
        assert_eq!(quorum(false, 1_000, 1_300, 300), Quorum::Lost);
    }
}
