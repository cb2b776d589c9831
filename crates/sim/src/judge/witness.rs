//! Polls the replicas of one node and reports their state to the checker.
//!
//! Each process reports every entry that it applies once, in order. The checks are in `groups`.

use std::collections::BTreeMap;

use domain::ids::CellId;
use node::{Inside, Look};
use ports::GroupStatus;

use super::groups::CONTROL;
use super::{Judge, Violation};
use crate::invariants::committed_on_quorum::{self, Said};
use crate::invariants::election_safety::Life;
use crate::invariants::leavers_known::{Leavers, Seen};
use crate::invariants::{Found, archives_hold, replica_goes_on};

/// Maximum bytes of log entries read in one batch.
const LOOK_BYTES: usize = 1 << 20;

/// Observes one node process on behalf of the checker.
pub struct Witness {
    judge: Judge,
    node: usize,
    /// Process number, unique across all nodes in the simulation.
    life: u64,
    /// The next index to report for each group.
    next: BTreeMap<u32, u64>,
    /// The latest evicted range of each cell, as (start index, conversation count).
    left: BTreeMap<u32, (u64, u64)>,
    /// The progress of each replica at the previous poll.
    stood: BTreeMap<u32, Stands>,
    /// For each group, the last term in which this node was checked for leader completeness.
    elected: BTreeMap<u32, u64>,
    /// Per group, the wait for an entry that this node purged before the checker saw it.
    put_off: BTreeMap<u32, PutOff>,
    /// Number of polls so far.
    looks: u64,
    /// For each group, the poll number and applied index of the last full-state comparison.
    compared: BTreeMap<u32, (u64, u64)>,
    /// For each cell, the time of the last disconnect check in seconds, and its tracker.
    leavers: BTreeMap<u32, (u64, Leavers)>,
}

/// A summary of a replica's progress. While it is unchanged, there is nothing new to check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stands {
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

impl Stands {
    fn of(look: &Look, node_id: u64) -> Self {
        let (standing, leadership) = (&look.standing, look.standing.leadership);
        Self {
            elected: (leadership.leader == Some(node_id)).then_some(leadership.term),
            leads: leadership.is_self.then_some(leadership.term),
            last_log: standing.last_log,
            committed: standing.committed,
            applied: standing.applied,
            state: look.state,
        }
    }
}

/// Approximate number of polls between full-state comparisons. The first comparison happens right
/// after startup.
const COMPARE_LOOKS: u64 = 500;

/// Number of polls to wait for another node to report an entry that this node applied and purged
/// between two polls. This is one minute at the normal poll interval.
const PUT_OFF_LOOKS: u64 = 3_000;

/// Holds back a node's entries while an earlier entry has not been reported by any node.
#[derive(Debug, Default)]
struct PutOff {
    /// The missing index and the poll at which it was first missed.
    missed: Option<(u64, u64)>,
}

impl PutOff {
    /// Returns true if other nodes still have time to report entry `due`.
    fn lasts(&mut self, due: u64, look: u64) -> bool {
        let known = self.missed.filter(|(missed, _)| *missed == due);
        let (_, since) = *self.missed.insert(known.unwrap_or((due, look)));
        look < since + PUT_OFF_LOOKS
    }
}

impl Witness {
    pub(super) fn new(judge: Judge, node: usize, life: u64) -> Self {
        Self {
            judge,
            node,
            life,
            next: BTreeMap::new(),
            left: BTreeMap::new(),
            stood: BTreeMap::new(),
            elected: BTreeMap::new(),
            put_off: BTreeMap::new(),
            looks: 0,
            compared: BTreeMap::new(),
            leavers: BTreeMap::new(),
        }
    }

    /// Reports the node's current state to the checker. Most polls find nothing new, so expensive
    /// checks run only when a replica's progress has changed.
    pub async fn look(&mut self, inside: &Inside) {
        self.looks += 1;
        let log = self.judge.replicas(|known| known.check_log(self.node));
        self.accuse(log);
        for look in inside.look() {
            let (group, stands) = (look.group, Stands::of(&look, inside.node_id()));
            if self.is_news(group, stands)
                && let Some(status) = inside.status(group)
            {
                self.news(inside, group, (&status, stands)).await;
            }
            let now_ms = self.judge.now_us() / 1_000;
            let clock = self.judge.groups(|groups| groups.clock(group, now_ms));
            self.judge.check(clock);
            if look.standing.is_halted {
                self.goes_on(inside, group);
            }
            self.leavers(inside, group);
            self.whole(inside, group, stands.applied);
        }
    }

    fn accuse(&self, found: Found) {
        let subject = || format!("node {}", self.node);
        let found = found.map_err(|(rule, seen)| Violation::new(rule, subject(), seen));
        self.judge.check(found);
    }

    /// Returns true if the replica has progressed since the last poll or still has unreported
    /// entries.
    fn is_news(&mut self, group: u32, stands: Stands) -> bool {
        let next = self.next.get(&group).copied().unwrap_or(0);
        self.stood.insert(group, stands) != Some(stands) || next <= stands.applied
    }

    /// Reports a replica's new leadership, entries and state hash.
    async fn news(
        &mut self,
        inside: &Inside,
        group: u32,
        (status, stands): (&GroupStatus, Stands),
    ) {
        let node = self.node;
        if let Some(term) = stands.elected {
            self.elected(inside, group, (term, status.last_log)).await;
        }
        if let Some(term) = stands.leads {
            self.leads(group, term);
            self.quorum(group, term, status);
        }
        let is_written = inside.is_written(group, status.applied);
        let written = if is_written { status.applied } else { 0 };
        let holds = (written, status.last_log);
        let held = self.judge.groups(|groups| groups.holds(node, group, holds));
        self.judge.check(held);
        self.entries(inside, group, status.applied).await;
        if let Some((index, chain)) = stands.state {
            let same = self
                .judge
                .groups(|groups| groups.state(node, group, index, chain));
            self.judge.check(same);
        }
        // During joint consensus, the voter list combines the old and new sets. Check evictions
        // only once there is a single set.
        if !status.is_joint {
            self.left(inside, group, status.voters.len());
        }
    }

    /// Checks leader completeness once per term. This runs at election time, because a confirmed
    /// leader has already overwritten any entries that it lacked.
    async fn elected(&mut self, inside: &Inside, group: u32, (term, last): (u64, u64)) {
        if self.elected.get(&group) == Some(&term) {
            return;
        }
        // If the log cannot be read now, retry at the next change.
        let Some(had) = had_before(inside, group, (term, last)).await else {
            return;
        };
        self.elected.insert(group, term);
        let complete = self
            .judge
            .groups(|groups| groups.began(self.node, group, (term, had)));
        self.judge.check(complete);
    }

    /// Checks that this process is the only leader in `term`.
    fn leads(&self, group: u32, term: u64) {
        let life = Life {
            node: self.node,
            life: self.life,
        };
        let alone = self.judge.groups(|groups| groups.leads(life, group, term));
        self.judge.check(alone);
    }

    /// Checks the leader's commit index against the voters' disks.
    fn quorum(&self, group: u32, term: u64, status: &GroupStatus) {
        let said = Said {
            term,
            voters: status.voters.clone(),
            last_log: status.last_log,
            committed: status.committed,
        };
        let (judge, node) = (&self.judge, self.node);
        let Some(index) = judge.groups(|groups| groups.said(group, &said)) else {
            return;
        };
        let held = judge.replicas(|known| known.holders(node, group, index, &said.voters));
        if let Err((rule, seen)) = committed_on_quorum::check(index, &said.voters, &held) {
            let subject = format!("group {group} in term {term}");
            judge.accuse(Violation::new(rule, subject, seen));
        }
    }

    async fn entries(&mut self, inside: &Inside, group: u32, applied: u64) {
        let next = self.next.entry(group).or_default();
        while *next <= applied {
            // A failed log cannot be read. The node handles that failure itself.
            let Ok(found) = inside.entries(group, *next, applied + 1, LOOK_BYTES).await else {
                return;
            };
            let Some((first, _)) = found.first() else {
                return;
            };
            let due = self.judge.groups(|groups| groups.due(group));
            let is_behind_gap = first.index > due.max(*next);
            let put_off = self.put_off.entry(group).or_default();
            if is_behind_gap && put_off.lasts(due, self.looks) {
                return;
            }
            for (record, chain) in &found {
                *next = record.index + 1;
                let taken = self
                    .judge
                    .groups(|groups| groups.applied(self.node, group, record, *chain));
                match taken {
                    Ok(true) => self.judge.note(|| {
                        format!(
                            "entry {group} {} {} {}",
                            record.index, record.term, record.leader_node
                        )
                    }),
                    Ok(false) => {}
                    Err(violation) => self.judge.accuse(violation),
                }
            }
        }
    }

    /// Compares the group's full state with the replayed state, if a comparison is due and both are
    /// at the same index. Skips a replica that has applied nothing since the last comparison.
    fn whole(&mut self, inside: &Inside, group: u32, applied: u64) {
        let last = self.compared.get(&group);
        if last.is_some_and(|(look, upto)| self.looks < look + COMPARE_LOOKS || *upto == applied) {
            return;
        }
        let (judge, node) = (&self.judge, self.node);
        let compared = match group {
            CONTROL => {
                let control = inside.control();
                Some(judge.groups(|groups| groups.control(node, &control)))
            }
            cell => inside.with_cell(CellId(cell), |cell, index| {
                judge.groups(|groups| groups.whole(node, group, (cell, index.0)))
            }),
        };
        match compared {
            Some(Ok(true)) => drop(self.compared.insert(group, (self.looks, applied))),
            Some(Ok(false)) | None => {}
            Some(Err(violation)) => judge.accuse(violation),
        }
    }

    /// Once per second, compares the customers that a leader considers connected with its open
    /// streams.
    fn leavers(&mut self, inside: &Inside, group: u32) {
        let now_s = self.judge.now_us() / 1_000_000;
        let (looked_s, leavers) = self.leavers.entry(group).or_default();
        if now_s == *looked_s {
            return;
        }
        let before_s = std::mem::replace(looked_s, now_s);
        let Some((since, unattended)) = inside.unattended(CellId(group)) else {
            return;
        };
        let status = inside.status(group).filter(|status| status.quorum_ok);
        let Some(status) = status else {
            // The leader has no quorum, so check again at the next poll instead of waiting a
            // second.
            *looked_s = before_s;
            return;
        };
        let seen = Seen {
            since,
            applied: status.applied,
            last_log: status.last_log,
            lacks_room: self.judge.replicas(|known| known.lacks_room(self.node)),
            unattended,
        };
        if let Err((id, (rule, seen))) = leavers.look(&seen) {
            let subject = format!("conversation {id}");
            self.judge.accuse(Violation::new(rule, subject, seen));
        }
    }

    /// Checks that conversations evicted since the last poll are archived on a quorum.
    fn left(&mut self, inside: &Inside, group: u32, voters: usize) {
        let last = inside.with_cell(CellId(group), |cell, _| {
            cell.state().meta().archive.ranges.last().cloned()
        });
        let Some(range) = last.flatten() else {
            return;
        };
        let left = (range.after.0, range.count);
        if self.left.insert(group, left) == Some(left) {
            return;
        }
        let upto = range.upto.0;
        let holders = self.judge.replicas(|known| known.archived(group, upto));
        if let Err((rule, seen)) = archives_hold::check(upto, voters, holders) {
            let subject = format!("group {group}");
            self.judge.accuse(Violation::new(rule, subject, seen));
        }
    }

    /// Reports a halted replica, regardless of its progress.
    fn goes_on(&self, inside: &Inside, group: u32) {
        let halt = inside.halted(CellId(group));
        let halted = halt.as_ref().map(|halt| (halt.index, &*halt.reason));
        if let Err((rule, seen)) = replica_goes_on::check(halted) {
            let subject = format!("node {} of group {group}", self.node);
            self.judge.accuse(Violation::new(rule, subject, seen));
        }
    }
}

/// Returns the last index in a leader's log from before `term`, or `None` if the log cannot be
/// read. Entries that the leader appended itself are excluded, because it did not have them when
/// elected.
async fn had_before(inside: &Inside, group: u32, (term, last): (u64, u64)) -> Option<u64> {
    let mut index = last;
    while index > inside.purged(group) {
        let found = inside.entries(group, index, index + 1, LOOK_BYTES).await;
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
        let mut put_off = PutOff::default();
        assert!(put_off.lasts(1_834, 10));
        assert!(put_off.lasts(1_834, 9 + PUT_OFF_LOOKS));
        assert!(!put_off.lasts(1_834, 10 + PUT_OFF_LOOKS));
        assert!(put_off.lasts(2_500, 20 + PUT_OFF_LOOKS));
    }
}
