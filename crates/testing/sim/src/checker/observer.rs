//! Polls the replicas of one node and reports their state to the checker.
//!
//! Each process reports every entry that it applies once, in order. The checks are in `groups`.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use futures::stream::{self, SelectAll};
use ports::GroupStatus;
use server::{NodeInspector, ReplicaObservation};
use types::ids::CellId;

use super::groups::CONTROL;
use super::{Checker, ViolationReport};
use crate::invariants::CheckResult;
use crate::invariants::consensus::committed_on_quorum::{self, LeaderReport};
use crate::invariants::consensus::election_safety::Incarnation;
use crate::invariants::consensus::{archive_quorum, no_halts};
use crate::invariants::routing::disconnects_detected::{DisconnectTracker, PresenceSample};

/// Maximum bytes of log entries read in one batch.
const READ_BYTES: usize = 1 << 20;

/// Observes one node process on behalf of the checker.
pub struct NodeObserver {
    checker: Checker,
    node: usize,
    /// Process number, unique across all nodes in the simulation.
    incarnation: u64,
    /// The next log index to report to the checker for each Raft group.
    next: BTreeMap<u32, u64>,
    /// The range of archived conversations that each cell last removed from memory, as (start
    /// index, conversation count).
    evicted: BTreeMap<u32, (u64, u64)>,
    /// The progress of each replica at the previous poll.
    last_progress: BTreeMap<u32, ReplicaProgress>,
    /// For each Raft group, the last term in which this node was checked for leader completeness.
    elected: BTreeMap<u32, u64>,
    /// Per Raft group, the wait for another node to report an entry that this node compacted away
    /// before the checker saw it.
    gap_wait: BTreeMap<u32, GapWait>,
    /// Number of polls so far.
    polls: u64,
    /// For each Raft group, the poll number and applied index at which the replica's full state was
    /// last compared with the checker's replay of the log.
    compared: BTreeMap<u32, (u64, u64)>,
    /// For each cell, when its leader was last checked for unrecorded customer disconnects, in
    /// seconds, and the state of that check.
    disconnects: BTreeMap<u32, (u64, DisconnectTracker)>,
}

/// A summary of a replica's progress. While it is unchanged, there is nothing new to check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ReplicaProgress {
    /// The term in which this replica was elected, if it considers itself the leader.
    elected: Option<u64>,
    /// The term in which this replica leads, once a quorum has confirmed it.
    leads: Option<u64>,
    last_log: u64,
    committed: u64,
    applied: u64,
    /// The state machine's index and its state hash at that index.
    state: Option<(u64, [u8; 16])>,
}

impl ReplicaProgress {
    fn new(observed: &ReplicaObservation, node_id: u64) -> Self {
        let (status, leadership) = (&observed.status, observed.status.leadership);
        Self {
            elected: (leadership.leader == Some(node_id)).then_some(leadership.term),
            leads: leadership.is_self.then_some(leadership.term),
            last_log: status.last_log,
            committed: status.committed,
            applied: status.applied,
            state: observed.state,
        }
    }
}

/// Approximate number of polls between comparisons of a replica's full state with the checker's
/// replay of the log. The first comparison happens right after startup.
const COMPARE_POLLS: u64 = 500;

/// Number of polls to wait for another node to report an entry that this node applied and purged
/// between two polls. This is one minute at the normal poll interval.
const GAP_WAIT_POLLS: u64 = 3_000;

/// Holds back a node's entries while an earlier entry has not been reported by any node.
#[derive(Debug, Default)]
struct GapWait {
    /// The missing index and the poll at which it was first missed.
    missed: Option<(u64, u64)>,
}

impl GapWait {
    /// Returns true if other nodes still have time to report the missing log entry `due`. `poll` is
    /// the current poll number.
    fn is_waiting(&mut self, due: u64, poll: u64) -> bool {
        let registry = self.missed.filter(|(missed, _)| *missed == due);
        let (_, since) = *self.missed.insert(registry.unwrap_or((due, poll)));
        poll < since + GAP_WAIT_POLLS
    }
}

impl NodeObserver {
    pub(super) fn new(checker: Checker, node: usize, incarnation: u64) -> Self {
        Self {
            checker,
            node,
            incarnation,
            next: BTreeMap::new(),
            evicted: BTreeMap::new(),
            last_progress: BTreeMap::new(),
            elected: BTreeMap::new(),
            gap_wait: BTreeMap::new(),
            polls: 0,
            compared: BTreeMap::new(),
            disconnects: BTreeMap::new(),
        }
    }

    /// Reports the node's current state to the checker. Most polls find nothing new, so expensive
    /// checks run only when a replica's progress has changed.
    pub async fn poll(&mut self, inspector: &NodeInspector) {
        self.polls += 1;
        let log = self.checker.replicas(|registry| registry.check_log_health(self.node));
        self.check(log);
        let replicas = inspector.observe();
        self.forget_former_replicas(&replicas);
        for observed in replicas {
            let (group, progress) =
                (observed.group, ReplicaProgress::new(&observed, inspector.node_id()));
            if self.has_changed(group, progress)
                && let Some(status) = inspector.status(group)
            {
                self.report_changes(inspector, group, &status, progress).await;
            }
            let now_ms = self.checker.now_us() / 1_000;
            let clock = self.checker.groups(|groups| groups.check_clock(group, now_ms));
            self.checker.check(clock);
            if observed.status.is_halted {
                self.check_halt(inspector, group);
            }
            self.disconnects(inspector, group);
            self.check_full_state(inspector, group, progress.applied);
        }
    }

    /// Reports the entries of the cells that this node leads as they are applied, until the future is
    /// dropped. A purge can delete an entry on every node between two polls.
    pub async fn follow_entries(&mut self, inspector: &NodeInspector) {
        let mut applied = SelectAll::new();
        for &group in self.last_progress.keys() {
            if let Some(indexes) = inspector.applied(CellId(group)) {
                applied.push(Box::pin(stream::unfold(indexes, move |mut indexes| async move {
                    indexes.changed().await.ok()?;
                    let index = *indexes.borrow_and_update();
                    Some(((group, index), indexes))
                })));
            }
        }
        while let Some((group, index)) = applied.next().await {
            // A follower's entries are reported at the next poll.
            if inspector.leadership(group).is_some_and(|leadership| leadership.is_self) {
                self.report_entries(inspector, group, index).await;
            }
        }
        std::future::pending().await
    }

    /// A node that has left a cell deletes its replica, and starts with an empty log if it returns.
    fn forget_former_replicas(&mut self, replicas: &[ReplicaObservation]) {
        self.last_progress.retain(|&group, _| {
            let is_hosted = replicas.iter().any(|replica| replica.group == group);
            if !is_hosted {
                self.checker.groups(|groups| groups.record_departure(self.node, group));
            }
            is_hosted
        });
    }

    fn check(&self, found: CheckResult) {
        let subject = || format!("node {}", self.node);
        let found = found.map_err(|(rule, detail)| ViolationReport::new(rule, subject(), detail));
        self.checker.check(found);
    }

    /// Returns true if the replica has progressed since the last poll or still has unreported
    /// entries.
    fn has_changed(&mut self, group: u32, progress: ReplicaProgress) -> bool {
        let next = self.next.get(&group).copied().unwrap_or(0);
        self.last_progress.insert(group, progress) != Some(progress) || next <= progress.applied
    }

    /// Reports a replica's new leadership, entries and state hash.
    async fn report_changes(
        &mut self,
        inspector: &NodeInspector,
        group: u32,
        status: &GroupStatus,
        progress: ReplicaProgress,
    ) {
        let node = self.node;
        if let Some(term) = progress.elected {
            self.elected(inspector, group, term, status.last_log).await;
        }
        if let Some(term) = progress.leads {
            self.check_single_leader(group, term);
            self.check_quorum(group, term, status);
        }
        let is_written = inspector.is_written(group, status.applied);
        let written = if is_written { status.applied } else { 0 };
        let held = self
            .checker
            .groups(|groups| groups.check_durability(node, group, written, status.last_log));
        self.checker.check(held);
        self.report_entries(inspector, group, status.applied).await;
        if let Some((index, chain)) = progress.state {
            let same =
                self.checker.groups(|groups| groups.check_state_hash(node, group, index, chain));
            self.checker.check(same);
        }
        // During joint consensus, the voter list combines the old and new sets. Check evictions
        // only once there is a single set.
        if !status.is_joint {
            self.evicted(inspector, group, status.voters.len());
        }
    }

    /// Checks leader completeness once per term. This runs at election time, because a confirmed
    /// leader has already overwritten any entries that it lacked.
    async fn elected(&mut self, inspector: &NodeInspector, group: u32, term: u64, last: u64) {
        if self.elected.get(&group) == Some(&term) {
            return;
        }
        // If the log cannot be read now, retry at the next change.
        let Some(last_index) = last_index_before_term(inspector, group, term, last).await else {
            return;
        };
        self.elected.insert(group, term);
        let complete =
            self.checker.groups(|groups| groups.check_elected(self.node, group, term, last_index));
        self.checker.check(complete);
    }

    /// Checks that this process is the only leader in `term`.
    fn check_single_leader(&self, group: u32, term: u64) {
        let incarnation = Incarnation { node: self.node, number: self.incarnation };
        let alone = self.checker.groups(|groups| groups.record_leader(incarnation, group, term));
        self.checker.check(alone);
    }

    /// Checks the leader's commit index against the voters' disks.
    fn check_quorum(&self, group: u32, term: u64, status: &GroupStatus) {
        let report = LeaderReport {
            term,
            voters: status.voters.clone(),
            is_joint: status.is_joint,
            last_log: status.last_log,
            committed: status.committed,
        };
        let (checker, node) = (&self.checker, self.node);
        let Some(index) = checker.groups(|groups| groups.observe_leader(group, &report)) else {
            return;
        };
        let held =
            checker.replicas(|registry| registry.holders(node, group, index, &report.voters));
        if let Err((rule, detail)) = committed_on_quorum::check(index, &report.voters, &held) {
            let subject = format!("group {group} in term {term}");
            checker.report(ViolationReport::new(rule, subject, detail));
        }
    }

    async fn report_entries(&mut self, inspector: &NodeInspector, group: u32, applied: u64) {
        // The replica has installed a snapshot, and has not yet purged the entries that it replaces.
        if inspector.last_log(group) < applied {
            return;
        }
        let next = self.next.entry(group).or_default();
        while *next <= applied {
            // A failed log cannot be read. The node handles that failure itself.
            let Ok(found) = inspector.entries(group, *next, applied + 1, READ_BYTES).await else {
                return;
            };
            let Some((first, _)) = found.first() else {
                return;
            };
            let due = self.checker.groups(|groups| groups.next_index(group));
            let is_behind_gap = first.index > due.max(*next);
            let gap_wait = self.gap_wait.entry(group).or_default();
            if is_behind_gap && gap_wait.is_waiting(due, self.polls) {
                return;
            }
            for (record, chain) in &found {
                *next = record.index + 1;
                let taken = self
                    .checker
                    .groups(|groups| groups.record_applied(self.node, group, record, *chain));
                match taken {
                    Ok(true) => self.checker.trace(|| {
                        format!(
                            "entry {group} {} {} {}",
                            record.index, record.term, record.leader_node
                        )
                    }),
                    Ok(false) => {}
                    Err(violation) => self.checker.report(violation),
                }
            }
        }
    }

    /// Compares the replica's full state with the checker's replay of the Raft group's log, if a
    /// comparison is due and both are at the same index. Skips a replica that has applied nothing
    /// since the last comparison.
    fn check_full_state(&mut self, inspector: &NodeInspector, group: u32, applied: u64) {
        let last = self.compared.get(&group);
        if last.is_some_and(|(poll, upto)| self.polls < poll + COMPARE_POLLS || *upto == applied) {
            return;
        }
        let (checker, node) = (&self.checker, self.node);
        let compared = match group {
            CONTROL => {
                let control = inspector.control();
                Some(checker.groups(|groups| groups.check_control_state(node, &control)))
            }
            cell => inspector.with_cell(CellId(cell), |cell, index| {
                checker.groups(|groups| groups.check_full_state(node, group, cell, index.0))
            }),
        };
        match compared {
            Some(Ok(true)) => drop(self.compared.insert(group, (self.polls, applied))),
            Some(Ok(false)) | None => {}
            Some(Err(violation)) => checker.report(violation),
        }
    }

    /// Once per second, compares the customers that a leader considers connected with its open
    /// streams.
    fn disconnects(&mut self, inspector: &NodeInspector, group: u32) {
        let now_s = self.checker.now_us() / 1_000_000;
        let (polled_s, disconnects) = self.disconnects.entry(group).or_default();
        if now_s == *polled_s {
            return;
        }
        let before_s = std::mem::replace(polled_s, now_s);
        let Some((generation, unattended)) = inspector.unattended(CellId(group)) else {
            return;
        };
        let status = inspector.status(group).filter(|status| status.quorum_ok);
        let Some(status) = status else {
            // The leader has no quorum, so check again at the next poll instead of waiting a
            // second.
            *polled_s = before_s;
            return;
        };
        let detail = PresenceSample {
            generation,
            applied: status.applied,
            last_log: status.last_log,
            disk_full: self.checker.replicas(|registry| registry.is_disk_full(self.node)),
            unattended,
        };
        if let Err((id, (rule, detail))) = disconnects.check(&detail) {
            let subject = format!("conversation {id}");
            self.checker.report(ViolationReport::new(rule, subject, detail));
        }
    }

    /// Checks that conversations removed from the cell's memory since the last poll are archived on
    /// a quorum.
    fn evicted(&mut self, inspector: &NodeInspector, group: u32, voters: usize) {
        let last = inspector
            .with_cell(CellId(group), |cell, _| cell.state().meta().archive.ranges.last().cloned());
        let Some(range) = last.flatten() else {
            return;
        };
        let evicted = (range.after.0, range.count);
        if self.evicted.insert(group, evicted) == Some(evicted) {
            return;
        }
        let upto = range.upto.0;
        let holders = self.checker.replicas(|registry| registry.archived(group, upto));
        if let Err((rule, detail)) = archive_quorum::check(upto, voters, holders) {
            let subject = format!("group {group}");
            self.checker.report(ViolationReport::new(rule, subject, detail));
        }
    }

    /// Reports a violation if the replica has halted (stopped applying entries), whether or not it
    /// has progressed since the last poll.
    fn check_halt(&self, inspector: &NodeInspector, group: u32) {
        let is_damaged =
            self.checker.replicas(|registry| registry.with_damaged_state.contains(&self.node));
        let halt = inspector.halted(CellId(group));
        let halt = halt.filter(|halt| !(is_damaged && halt.remedy == ports::HaltRemedy::Repair));
        let halted = halt.as_ref().map(|halt| (halt.index, &*halt.reason));
        if let Err((rule, detail)) = no_halts::check(halted) {
            let subject = format!("node {} of group {group}", self.node);
            self.checker.report(ViolationReport::new(rule, subject, detail));
        }
    }
}

/// Returns the last index in a leader's log from before `term`, or `None` if the log cannot be
/// read. Entries that the leader appended itself are excluded, because it did not have them when
/// elected.
async fn last_index_before_term(
    inspector: &NodeInspector,
    group: u32,
    term: u64,
    last: u64,
) -> Option<u64> {
    let mut index = last;
    while index > inspector.purged(group) {
        let found = inspector.entries(group, index, index + 1, READ_BYTES).await;
        let (record, _) = found.ok()?.into_iter().next()?;
        if record.term < term {
            break;
        }
        index -= 1;
    }
    Some(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_a_bounded_time_for_each_purged_entry() {
        let mut gap_wait = GapWait::default();
        assert!(gap_wait.is_waiting(1_834, 10));
        assert!(gap_wait.is_waiting(1_834, 9 + GAP_WAIT_POLLS));
        assert!(!gap_wait.is_waiting(1_834, 10 + GAP_WAIT_POLLS));
        assert!(gap_wait.is_waiting(2_500, 20 + GAP_WAIT_POLLS));
    }
}
