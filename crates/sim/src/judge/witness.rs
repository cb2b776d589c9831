//! What one node's replicas have, told to the judge as it comes.
//! Promise: every entry that the node has applied is told once in each life of its process, in order.
//! Not here: judging (`groups`).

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

/// Bytes of entries that are looked at together.
const LOOK_BYTES: usize = 1 << 20;

/// A witness of one process.
pub struct Witness {
    judge: Judge,
    node: usize,
    /// The number of the process among all.
    life: u64,
    /// The next entry of each group.
    next: BTreeMap<u32, u64>,
    /// What has left each cell: the beginning of the last range and how many are in it.
    left: BTreeMap<u32, (u64, u64)>,
    /// How far each replica was at the last look.
    stood: BTreeMap<u32, Stands>,
    /// The last term of each group for which its log was judged as that of a leader.
    elected: BTreeMap<u32, u64>,
    /// Of each group whose entries here have begun behind one that the judge lacked.
    put_off: BTreeMap<u32, PutOff>,
    /// How often it has looked.
    looks: u64,
    /// At which look the whole state of each group was last compared, and how far it had applied then.
    compared: BTreeMap<u32, (u64, u64)>,
    /// What the leader of each cell knows of customers who left, and when that was last looked at, in seconds.
    leavers: BTreeMap<u32, (u64, Leavers)>,
}

/// How far a replica is: while none of this changes, it has nothing new for the judge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stands {
    /// The term for which it was elected.
    elected: Option<u64>,
    /// The term in which it leads, confirmed by a quorum.
    leads: Option<u64>,
    last_log: u64,
    committed: u64,
    applied: u64,
    /// The entry that its state holds for, and the machine chain there.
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

/// The whole state of a replica is compared once in about so many looks, and first when its process has begun.
const COMPARE_LOOKS: u64 = 500;

/// A node may apply an entry and purge it between two looks. For so many looks, a minute by day, others have time to show it.
const PUT_OFF_LOOKS: u64 = 3_000;

/// Entries that are not told yet, since an earlier one is missing.
#[derive(Debug, Default)]
struct PutOff {
    /// That one, and the look at which it was first missed.
    missed: Option<(u64, u64)>,
}

impl PutOff {
    /// Whether others still have time to show the entry `due`.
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

    /// Tells what the node has by now. Most looks find nothing new: what costs more than numbers is asked for when these
    /// have changed.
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

    /// Whether a replica shows what it did not show at the last look, or has entries that could not be read then.
    fn is_news(&mut self, group: u32, stands: Stands) -> bool {
        let next = self.next.get(&group).copied().unwrap_or(0);
        self.stood.insert(group, stands) != Some(stands) || next <= stands.applied
    }

    /// Tells what is new of a replica.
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
        // While members change, the voters are those before and after together: what left is judged once one set votes.
        if !status.is_joint {
            self.left(inside, group, status.voters.len());
        }
    }

    /// Somebody was elected: with everything that was applied before. Once it is confirmed it has written over what it lacked.
    async fn elected(&mut self, inside: &Inside, group: u32, (term, last): (u64, u64)) {
        if self.elected.get(&group) == Some(&term) {
            return;
        }
        // What cannot be read now is looked at with the next news.
        let Some(had) = had_before(inside, group, (term, last)).await else {
            return;
        };
        self.elected.insert(group, term);
        let complete = self
            .judge
            .groups(|groups| groups.began(self.node, group, (term, had)));
        self.judge.check(complete);
    }

    /// Somebody leads: one process in a term.
    fn leads(&self, group: u32, term: u64) {
        let life = Life {
            node: self.node,
            life: self.life,
        };
        let alone = self.judge.groups(|groups| groups.leads(life, group, term));
        self.judge.check(alone);
    }

    /// What a leader calls committed, against the disks of the voters.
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
            // A log that has failed tells nothing more; the node gives up by itself.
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

    /// Compares the whole state of a group where that is due and the judge stands at the same entry. One that has applied
    /// nothing since is the state that was compared.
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

    /// Once a second, whom a leader believes to be there, against the streams that it has.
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
            // A leader that has no quorum for now is looked at as soon as it has one.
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

    /// What has left the state since the last look, against the archives.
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

    /// A replica that has halted is found, however far it is.
    fn goes_on(&self, inside: &Inside, group: u32) {
        let halt = inside.halted(CellId(group));
        let halted = halt.as_ref().map(|halt| (halt.index, &*halt.reason));
        if let Err((rule, seen)) = replica_goes_on::check(halted) {
            let subject = format!("node {} of group {group}", self.node);
            self.judge.accuse(Violation::new(rule, subject, seen));
        }
    }
}

/// The last entry that a leader's log had before the first one of its term; none where it cannot be read any more. What it
/// has added itself by now says nothing of what it had when it was elected.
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
    fn each_entry_that_was_purged_unseen_is_waited_for_from_others_and_none_for_ever() {
        let mut put_off = PutOff::default();
        assert!(put_off.lasts(1_834, 10));
        assert!(put_off.lasts(1_834, 9 + PUT_OFF_LOOKS));
        assert!(!put_off.lasts(1_834, 10 + PUT_OFF_LOOKS));
        assert!(put_off.lasts(2_500, 20 + PUT_OFF_LOOKS));
    }
}
