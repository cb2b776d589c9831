//! Pure functions that decide which leader tasks are due.
//!
//! At most one proposal of each kind is in flight. `run` makes the proposals.

use mutants::mutant;
use types::ids::{CellTime, MachineVersion, RoutingConfigVersion};
use types::version::{NEWEST_VERSION, NO_VERSION};

/// The inputs from which the leader decides which tasks are due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderInputs {
    /// The current cell time according to the leader's clock.
    pub(crate) now: CellTime,
    /// The earliest deadline in the state.
    pub(crate) deadline: Option<CellTime>,
    /// True if the state machine has more conversations to match to agents than fit in the last
    /// entry.
    pub(crate) more_due: bool,
    /// The routing configuration version that is active in the cell.
    pub(crate) active_config: RoutingConfigVersion,
    /// The latest routing configuration version in the control group.
    pub(crate) latest_config: RoutingConfigVersion,
    /// The active state machine version.
    pub(crate) version: MachineVersion,
    /// The newest state machine version that every voter supports.
    pub(crate) supported_version: MachineVersion,
    /// True if the cell's state does not yet reflect the customer hash buckets (its share of
    /// customers) that the control group assigns to it.
    pub(crate) buckets_due: bool,
    /// True if enough replicas have archived ended conversations that have not been evicted from
    /// memory yet.
    pub(crate) eviction_due: bool,
}

/// A kind of entry that the leader proposes on its own. At most one of each is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LeaderTask {
    /// Continues matching conversations to agents. It takes precedence over other tasks.
    MatchMore,
    /// Activates the newest state machine version that every voter supports.
    RaiseVersion,
    /// Records the customer hash buckets (the partitions that decide which cell serves a customer)
    /// that the control group assigns to the cell.
    HoldBuckets,
    /// Activates the latest routing configuration.
    AdoptConfig,
    /// Fires expired deadlines.
    Tick,
    /// Evicts archived conversations from the state.
    EvictArchived,
}

/// Returns the tasks that are due and not in flight, in the order in which to propose them.
pub(crate) fn due(inputs: LeaderInputs, in_flight: &[LeaderTask]) -> Vec<LeaderTask> {
    let mut tasks = Vec::new();
    if inputs.more_due {
        tasks.push(LeaderTask::MatchMore);
    }
    if inputs.supported_version > inputs.version {
        tasks.push(LeaderTask::RaiseVersion);
    }
    if inputs.buckets_due {
        tasks.push(LeaderTask::HoldBuckets);
    }
    if inputs.latest_config > inputs.active_config {
        tasks.push(LeaderTask::AdoptConfig);
    }
    let due = inputs.deadline.is_some_and(|deadline| deadline <= inputs.now);
    if due && !mutant!(TickNever) {
        tasks.push(LeaderTask::Tick);
    }
    if inputs.eviction_due {
        tasks.push(LeaderTask::EvictArchived);
    }
    tasks.retain(|task| !in_flight.contains(task));
    tasks
}

/// Returns the newest state machine version that all the given nodes and this binary support. A
/// node with an unknown version counts as supporting none.
pub(crate) fn common_version(
    versions: impl IntoIterator<Item = Option<MachineVersion>>,
) -> MachineVersion {
    let known = versions.into_iter().map(|version| version.unwrap_or(NO_VERSION)).min();
    known.unwrap_or(NO_VERSION).min(NEWEST_VERSION)
}

/// Returns the milliseconds until the earliest deadline, or `None` if there is none.
pub(crate) fn sleep_ms(inputs: LeaderInputs) -> Option<u64> {
    inputs.deadline.map(|deadline| deadline.since_ms(inputs.now))
}

/// Whether a quorum has recently confirmed this node as the Raft leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QuorumState {
    /// A quorum recently confirmed the leader.
    Held,
    /// No quorum has confirmed the leader for `since_ms` milliseconds. Streams are notified of the
    /// interruption.
    Interrupted { since_ms: u64 },
    /// No quorum has confirmed the leader for an election timeout. Streams are ended.
    Lost,
}

/// Classifies the leader's contact with a quorum as held, interrupted or lost, given when a quorum
/// last confirmed it.
pub(crate) fn quorum_state(ok: bool, last_ok_ms: u64, now_ms: u64, limit_ms: u64) -> QuorumState {
    let since_ms = now_ms.saturating_sub(last_ok_ms);
    if ok {
        QuorumState::Held
    } else if since_ms < limit_ms {
        QuorumState::Interrupted { since_ms }
    } else {
        QuorumState::Lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: LeaderInputs = LeaderInputs {
        now: CellTime(1_000),
        deadline: None,
        more_due: false,
        active_config: RoutingConfigVersion(3),
        latest_config: RoutingConfigVersion(3),
        version: NEWEST_VERSION,
        supported_version: NEWEST_VERSION,
        buckets_due: false,
        eviction_due: false,
    };

    #[test]
    fn nothing_is_due_in_an_idle_cell() {
        assert_eq!(due(IDLE, &[]), []);
        assert_eq!(sleep_ms(IDLE), None);
    }

    #[test]
    fn matching_precedes_config_adoption_which_precedes_ticks() {
        let inputs = LeaderInputs {
            more_due: true,
            latest_config: RoutingConfigVersion(4),
            deadline: Some(CellTime(1_000)),
            ..IDLE
        };
        assert_eq!(
            due(inputs, &[]),
            [LeaderTask::MatchMore, LeaderTask::AdoptConfig, LeaderTask::Tick]
        );
        assert_eq!(
            due(inputs, &[LeaderTask::AdoptConfig]),
            [LeaderTask::MatchMore, LeaderTask::Tick]
        );
    }

    #[test]
    fn future_deadline_and_older_config_are_not_due() {
        let inputs = LeaderInputs {
            deadline: Some(CellTime(1_001)),
            latest_config: RoutingConfigVersion(2),
            ..IDLE
        };
        assert_eq!(due(inputs, &[]), []);
        assert_eq!(sleep_ms(inputs), Some(1));
    }

    #[test]
    fn version_is_raised_to_what_all_voters_and_this_binary_support() {
        let newest = Some(NEWEST_VERSION);
        assert_eq!(common_version([newest, newest, newest]), NEWEST_VERSION);
        assert_eq!(common_version([newest, Some(NO_VERSION)]), NO_VERSION);
        assert_eq!(common_version([newest, None]), NO_VERSION);
        assert_eq!(common_version([]), NO_VERSION);
        let newer = Some(MachineVersion(NEWEST_VERSION.0 + 1));
        assert_eq!(common_version([newer, newer]), NEWEST_VERSION);
        let inputs = LeaderInputs { version: NO_VERSION, ..IDLE };
        assert_eq!(due(inputs, &[]), [LeaderTask::RaiseVersion]);
    }

    #[test]
    fn eviction_is_proposed_after_latency_sensitive_tasks() {
        let inputs = LeaderInputs { eviction_due: true, deadline: Some(CellTime(1_000)), ..IDLE };
        assert_eq!(due(inputs, &[]), [LeaderTask::Tick, LeaderTask::EvictArchived]);
    }

    #[test]
    fn buckets_are_proposed_when_due() {
        let inputs = LeaderInputs { buckets_due: true, ..IDLE };
        assert_eq!(due(inputs, &[]), [LeaderTask::HoldBuckets]);
    }

    #[test]
    fn quorum_lease_is_lost_after_one_election_timeout() {
        assert_eq!(quorum_state(true, 0, 5_000, 300), QuorumState::Held);
        assert_eq!(
            quorum_state(false, 1_000, 1_100, 300),
            QuorumState::Interrupted { since_ms: 100 }
        );
        assert_eq!(quorum_state(false, 1_000, 1_300, 300), QuorumState::Lost);
    }
}
