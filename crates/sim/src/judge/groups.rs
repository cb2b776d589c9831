//! Compares the replicas of each Raft group with each other and with an independent replay of the
//! log.
//!
//! The main invariants are election safety, immutability of committed entries, leader completeness
//! and deterministic state. The observations come from `observer`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use domain::cell::derived::Gauges;
use domain::cell::event::Event;
use domain::cell::invariants::About;
use domain::cell::transcript::ItemKind;
use domain::cell::{Cell, State};
use domain::control::ControlParts;
use domain::ids::CellId;
use node::{Breach, Prover};
use store::{Chain, Record};

use super::Violation;
use crate::invariants::cell_time::{CellTime, Shown};
use crate::invariants::claims_told::Unsettled;
use crate::invariants::committed_immutable::{Applied, Entry};
use crate::invariants::committed_on_quorum::{Committed, Said};
use crate::invariants::election_safety::{Leaders, Life};
use crate::invariants::floor_as_stored::{self, Floor, Floors, OfAgent, OfQueue, Part};
use crate::invariants::guests_covered::Uncovered;
use crate::invariants::leader_completeness::LastOfTerms;
use crate::invariants::log_matching::Chains;
use crate::invariants::node_keeps::Kept;
use crate::invariants::same_states::{self, States};
use crate::invariants::{self, Found, no_gap, nothing_breaks, one_home};

/// Raft group ID of the control group.
pub(super) const CONTROL: u32 = 0;

/// Maximum number of multi-cell responses waiting for the replay to catch up.
const TOGETHER_MAX: usize = 256;
/// Time after which every edge is assumed to know about a new cell, in milliseconds. Faults do not
/// delay that any longer.
const KNOWN_AFTER_MS: u64 = 30_000;

/// Checks the invariants of all Raft groups.
#[derive(Default)]
pub struct Groups {
    groups: BTreeMap<u32, Known>,
    /// Multi-cell responses that wait until the replay has caught up in every cell.
    together: VecDeque<Together>,
    /// The running cells according to the control group's log, and the simulated time at which that
    /// set last changed.
    serving: (BTreeSet<u32>, u64),
    /// Current simulated time, in milliseconds.
    now_ms: u64,
    kept: Kept,
    /// The applied index of each cell at the last cross-cell check.
    swept: Applieds,
    uncovered: Uncovered,
    /// IDs of all messages that were stored in a conversation.
    messages: BTreeSet<String>,
}

/// Statistics from several cells, as returned to a client in one response.
struct Together {
    /// The applied index of each cell when the call started.
    from: Applieds,
    /// The sum of the cells' applied indexes, as given in the response.
    sum: u64,
    floor: Floor,
}

/// The last applied index of each cell.
pub type Applieds = BTreeMap<u32, u64>;

/// The checker's state for one group, built from the observations of all its replicas.
struct Known {
    applied: Applied,
    next: u64,
    leaders: Leaders,
    lasts: LastOfTerms,
    chains: Chains,
    /// The log chain hash of all entries before `next`.
    chain: Chain,
    committed: Committed,
    prover: Prover,
    states: States,
    clock: CellTime,
    floors: Floors,
    unsettled: Unsettled,
}

impl Known {
    fn new(group: u32) -> Self {
        let skips: Arc<BTreeSet<u64>> = Arc::default();
        let prover = match group {
            CONTROL => Prover::control(None, skips),
            cell => Prover::cell(CellId(cell), None, skips),
        };
        Self {
            applied: Applied::default(),
            next: 0,
            leaders: Leaders::default(),
            lasts: LastOfTerms::default(),
            chains: Chains::default(),
            chain: Chain::default(),
            committed: Committed::default(),
            prover,
            states: States::default(),
            clock: CellTime::default(),
            floors: Floors::default(),
            unsettled: Unsettled::default(),
        }
    }

    /// Checks that the replayed state still has every unreleased remote agent request.
    fn keeps_claims(&self) -> Found {
        let across = self.prover.state().map(|cell| cell.state().across());
        (self.unsettled).check(|offer| across.is_some_and(|all| all.claim(offer).is_some()))
    }

    /// Records the state hash and statistics of the replayed state at its current index.
    fn remember(&mut self) -> Found {
        let state = self.prover.state();
        let (Some(cell), Some(applied)) = (state, self.prover.applied()) else {
            return Ok(());
        };
        let state = cell.state();
        self.states.made(applied, state.meta().chain.0);
        let last = self.floors.last().filter(|last| is_floor_of(state, last));
        let floor = last.cloned();
        let floor = floor.unwrap_or_else(|| Arc::new(floor_of(state)));
        self.floors.made(cell.applied().0, floor)
    }
}

/// Returns the conversation counts of each queue in a cell, by name.
fn queues_of(state: &State) -> impl Iterator<Item = (&str, OfQueue)> {
    state.queues().map(move |queue| {
        let gauges = state.gauges(&queue.name).map(|(_, gauges)| gauges);
        let all = gauges.fold(Gauges::default(), |sum, site| sum.plus(site));
        let numbers = [
            all.waiting,
            all.offered,
            all.active,
            all.on_hold,
            all.wrap_up,
        ];
        (queue.name.as_str(), numbers)
    })
}

/// Returns the used and total capacity units of each agent, by name.
fn agents_of(state: &State) -> impl Iterator<Item = (&str, OfAgent)> {
    state.agents().map(move |agent| {
        let used = u64::from(state.units_used(&agent.name));
        let capacity = u64::from(agent.profile.capacity);
        (agent.name.as_str(), (used, capacity))
    })
}

/// Returns the statistics that clients should see for `state`.
fn floor_of(state: &State) -> Floor {
    let queues = queues_of(state).map(|(name, numbers)| (name.to_owned(), numbers));
    let agents = agents_of(state).map(|(name, units)| (name.to_owned(), units));
    Floor {
        queues: queues.collect(),
        agents: agents.collect(),
    }
}

/// Returns true if `stats` matches `state`, without allocating. Relies on both being sorted by
/// name.
fn is_floor_of(state: &State, floor: &Floor) -> bool {
    let queues = floor.queues.iter();
    let agents = floor.agents.iter();
    queues
        .map(|(name, numbers)| (name.as_str(), *numbers))
        .eq(queues_of(state))
        && agents
            .map(|(name, units)| (name.as_str(), *units))
            .eq(agents_of(state))
}

/// Returns the IDs of the messages that `events` added.
fn messages(events: &[Event]) -> impl Iterator<Item = String> {
    events.iter().filter_map(|event| match event {
        Event::ItemAdded { item, .. } => match &item.kind {
            ItemKind::Message(message) => Some(message.id.to_string()),
            _ => None,
        },
        _ => None,
    })
}

fn content(record: &Record) -> [u8; 16] {
    let mut content = [0; 16];
    content.copy_from_slice(&blake3::hash(&record.payload).as_bytes()[..16]);
    content
}

/// Returns a function that converts a failed check into a violation report about `subject`.
fn of(subject: impl FnOnce() -> String) -> impl FnOnce(invariants::Breach) -> Violation {
    move |(rule, seen)| Violation::new(rule, subject(), seen)
}

/// Converts a failed state machine invariant into a violation report.
fn of_cell(subject: String, breach: Breach) -> Violation {
    let subject = match &breach.about {
        Some(about) => format!("{} at {subject}", about.who),
        None => subject,
    };
    let before = breach.before().to_vec();
    let mut violation = Violation::new("state machine invariants", subject, breach.seen);
    violation.before.push(format!("rule: {}", breach.rule));
    violation.before.extend(before);
    violation
}

impl Groups {
    fn known(&mut self, group: u32) -> &mut Known {
        self.groups
            .entry(group)
            .or_insert_with(|| Known::new(group))
    }

    /// Records that a process claims to lead `group` in `term`.
    ///
    /// # Errors
    /// Fails if another process led in that term.
    pub fn leads(&mut self, life: Life, group: u32, term: u64) -> Result<(), Violation> {
        let leads = self.known(group).leaders.leads(life, term);
        leads.map_err(of(|| format!("group {group} in term {term}")))
    }

    /// Checks a node that was elected in `term` with a log ending at `last_index`.
    ///
    /// # Errors
    /// Fails if its log lacks an entry applied in an earlier term.
    pub fn began(
        &mut self,
        node: usize,
        group: u32,
        (term, had): (u64, u64),
    ) -> Result<(), Violation> {
        let complete = self.known(group).lasts.began(node, term, had);
        complete.map_err(of(|| format!("group {group} in term {term}")))
    }

    /// Records a leader's report. Returns the newly committed index that must now be on a quorum,
    /// if any.
    pub fn said(&mut self, group: u32, said: &Said) -> Option<u64> {
        self.known(group).committed.said(said)
    }

    /// Returns the first index in `group` that no node has reported yet.
    pub fn due(&mut self, group: u32) -> u64 {
        self.known(group).next
    }

    /// Records that `node` applied an entry. If it is the first node to do so, replays the entry
    /// and returns true.
    ///
    /// # Errors
    /// Fails if another node has a different entry or chain hash at that index, or if the replay
    /// violates an invariant.
    pub fn applied(
        &mut self,
        node: usize,
        group: u32,
        record: &Record,
        chain: Option<Chain>,
    ) -> Result<bool, Violation> {
        let known = self.known(group);
        let index = record.index;
        let entry = Entry {
            term: record.term,
            leader: record.leader_node,
            content: content(record),
        };
        let subject = || format!("entry {index} of group {group}");
        let is_forgotten = index < known.next && !known.applied.knows(index);
        if is_forgotten {
            return Ok(false);
        }
        no_gap::check(known.next, index).map_err(of(subject))?;
        let before = known.applied.applied(node, index, entry);
        let before = before.map_err(of(subject))?;
        if let Some(chain) = chain {
            let shown = known.chains.shown(node, index, chain.0);
            shown.map_err(of(subject))?;
        }
        if before {
            return Ok(false);
        }
        known.lasts.applied(index, record.term);
        known.next += 1;
        // Recompute the chain hash, because a node reports none if it purged the entry after
        // reading it.
        let made = known.chain.next(record.term, index, &record.payload);
        known.chain = made;
        let fits = known.chains.shown(node, index, made.0);
        fits.map_err(of(subject))?;
        let (mut sound, mut stored) = (Ok(()), Vec::new());
        let taken = known
            .prover
            .take_hearing(record, made, &mut |_, _, applied| {
                sound = nothing_breaks::check(&applied.events);
                stored.extend(messages(&applied.events));
                known.unsettled.applied(&applied.events);
            });
        let shown = known.remember().and_then(|()| known.keeps_claims());
        self.messages.extend(stored);
        match taken {
            Ok(()) => sound.and(shown).map(|()| true).map_err(of(subject)),
            Err(breach) => Err(of_cell(subject(), breach)),
        }
    }

    /// Returns true if the message was ever stored in a conversation, including one that has since
    /// been evicted.
    pub fn has_message(&self, id: &str) -> bool {
        self.messages.contains(id)
    }

    /// Checks a node's state hash for a cell at `index`.
    ///
    /// # Errors
    /// Fails if it differs from the replayed hash.
    pub fn state(
        &mut self,
        node: usize,
        group: u32,
        index: u64,
        chain: [u8; 16],
    ) -> Result<(), Violation> {
        let shown = self.known(group).states.shown(index, chain);
        shown.map_err(of(|| format!("node {node} of group {group}")))
    }

    /// Compares a node's full cell state with the replayed state. Returns false if they are at
    /// different indexes.
    ///
    /// # Errors
    /// Fails if the states differ.
    pub fn whole(
        &self,
        node: usize,
        group: u32,
        (cell, index): (&Cell, u64),
    ) -> Result<bool, Violation> {
        let known = self
            .groups
            .get(&group)
            .filter(|known| known.next == index + 1);
        let Some(ours) = known.and_then(|known| known.prover.state()) else {
            return Ok(false);
        };
        same_states::check_whole(index, ours, cell)
            .map_err(of(|| format!("node {node} of group {group}")))?;
        Ok(true)
    }

    /// Compares a node's control group state with the replayed state. Returns false if they are at
    /// different indexes.
    ///
    /// # Errors
    /// Fails if the states differ.
    pub fn control(&self, node: usize, shown: &ControlParts) -> Result<bool, Violation> {
        let known = self.groups.get(&CONTROL);
        let ours = known.and_then(|known| known.prover.control_state());
        // Compare the state machines' own indexes, because entries without a command do not advance
        // them.
        let Some(ours) = ours.filter(|ours| ours.parts().applied == shown.applied) else {
            return Ok(false);
        };
        same_states::check_whole(shown.applied.0, ours.parts(), shown)
            .map_err(of(|| format!("node {node} of the control group")))?;
        Ok(true)
    }

    /// Checks a cell's clock at simulated time `now_ms`.
    ///
    /// # Errors
    /// Fails if cell time diverges from simulated time.
    pub fn clock(&mut self, group: u32, now_ms: u64) -> Result<(), Violation> {
        self.now_ms = now_ms;
        if group == CONTROL {
            self.look_who_serves();
        }
        let Some(known) = self.groups.get_mut(&group) else {
            return Ok(());
        };
        let Some(cell) = known.prover.state() else {
            return Ok(());
        };
        let shown = Shown {
            index: cell.applied().0,
            starts: cell.state().meta().leader.starts,
            cell_ms: cell.state().now().0,
            moved_ms: known.prover.tally.moved_ms,
        };
        let goes = known.clock.at(shown, now_ms);
        goes.map_err(of(|| format!("group {group}")))
    }

    /// Checks a node's `progress` in a group: the last index that it has written and applied, and
    /// the end of its log.
    ///
    /// # Errors
    /// Fails if the log ends before an entry that the node applied earlier.
    pub fn holds(&mut self, node: usize, group: u32, has: (u64, u64)) -> Result<(), Violation> {
        let held = self.kept.holds(node, group, has);
        held.map_err(of(|| format!("node {node} of group {group}")))
    }

    /// Records that `node` lost its unsynced writes, which may include entries that other nodes
    /// committed.
    pub fn lost_power(&mut self, node: usize) {
        self.kept.lost_power(node);
    }

    /// Returns the index in each running cell that any read starting now must reflect.
    pub fn applieds(&self) -> Applieds {
        let cells = self.cells();
        let cells = cells.filter(|(group, _)| self.serving.0.contains(group));
        cells
            .map(|(group, cell)| (group, cell.applied().0))
            .collect()
    }

    fn look_who_serves(&mut self) {
        let known = self.groups.get(&CONTROL);
        let Some(control) = known.and_then(|known| known.prover.control_state()) else {
            return;
        };
        let cells = control.parts().cells.iter();
        let running = cells.filter(|(_, cell)| cell.running).map(|(id, _)| id.0);
        // This runs many times per second and the set rarely changes, so compare before allocating.
        if !running.clone().eq(self.serving.0.iter().copied()) {
            self.serving = (running.collect(), self.now_ms);
        }
    }

    /// Returns true if the agent was ever moved between cells. A lagging edge may still query the
    /// old cell.
    pub fn has_moved(&self, agent: &str) -> bool {
        let known = self.groups.get(&CONTROL);
        let control = known.and_then(|known| known.prover.control_state());
        control.is_some_and(|control| {
            let mut seats = control.parts().seats.keys();
            seats.any(|moved| moved.as_str() == agent)
        })
    }

    /// Checks statistics returned to a client. `from` holds the applied indexes when the call
    /// started, and `sum` is the response's index, summed over all cells.
    ///
    /// # Errors
    /// Fails if the statistics differ from the replayed state.
    pub fn shown(&mut self, from: Applieds, sum: u64, floor: Floor) -> Result<(), Violation> {
        let mut cells = self.groups.iter_mut().filter(|(group, _)| **group > 0);
        match (cells.next(), cells.next()) {
            (Some((group, known)), None) => {
                let shown = known.floors.shown(sum, floor);
                shown.map_err(of(|| format!("group {group}")))
            }
            // The edge that served the call may not know about a new cell yet.
            _ if self.serving.1 + KNOWN_AFTER_MS > self.now_ms => Ok(()),
            _ => {
                if self.together.len() == TOGETHER_MAX {
                    self.together.pop_front();
                }
                self.together.push_back(Together { from, sum, floor });
                Ok(())
            }
        }
    }

    /// Checks the pending multi-cell responses for which the replay has caught up.
    fn check_together(&mut self) -> Result<(), Violation> {
        for shown in std::mem::take(&mut self.together) {
            // Skip the response if a cell has started since, because it may or may not be included.
            if !shown.from.keys().eq(self.serving.0.iter()) {
                continue;
            }
            let part = |(group, from): (&u32, &u64)| Some((&self.groups.get(group)?.floors, *from));
            let all: Vec<Part<'_>> = shown.from.iter().filter_map(part).collect();
            if !floor_as_stored::is_known(&all, shown.sum) {
                self.together.push_back(shown);
                continue;
            }
            let judged = floor_as_stored::check_sum(&all, shown.sum, &shown.floor);
            judged.map_err(of(|| "all cells".to_owned()))?;
        }
        Ok(())
    }

    /// Runs the full-state checks on every cell that has applied entries since the last sweep.
    ///
    /// # Errors
    /// Returns the first violation found.
    pub fn sweep(&mut self) -> Result<(), Violation> {
        for (group, known) in &mut self.groups {
            known.prover.finish().map_err(|breach| {
                let subject = format!("group {group} at entry {}", breach.index);
                of_cell(subject, breach)
            })?;
        }
        self.check_together()?;
        let cells = self.cells();
        let stand: Applieds = cells
            .map(|(group, cell)| (group, cell.applied().0))
            .collect();
        if stand == self.swept {
            return Ok(());
        }
        let cells = self
            .groups
            .values()
            .filter_map(|known| known.prover.state());
        let states: Vec<&State> = cells.map(Cell::state).collect();
        one_home::check(states.iter().copied())
            .and_then(|()| self.uncovered.check(&states))
            .map_err(|(who, (rule, seen))| Violation::new(rule, who.to_string(), seen))?;
        self.swept = stand;
        Ok(())
    }

    /// Returns the recent entries that affected `about`, oldest first, from the given cell or from
    /// all cells.
    pub fn recent(&self, about: &About, cell: Option<u32>) -> Vec<String> {
        let asked = |group: u32| cell.is_none_or(|cell| cell == group);
        let cells = self.groups.iter().filter(|(group, _)| asked(**group));
        let recent = cells.flat_map(|(group, known)| {
            let entries = known.prover.recent(about).into_iter();
            entries.map(move |entry| format!("cell {group}, {entry}"))
        });
        recent.collect()
    }

    /// Returns every observed cell with its replayed state.
    pub fn cells(&self) -> impl Iterator<Item = (u32, &Cell)> {
        self.groups
            .iter()
            .filter_map(|(group, known)| Some((*group, known.prover.state()?)))
    }

    /// Returns the total number of entries applied across all groups.
    pub fn entries(&self) -> u64 {
        self.groups.values().map(|known| known.next).sum()
    }

    /// Returns the total number of terms that had a leader, across all groups.
    pub fn elections(&self) -> u64 {
        self.groups
            .values()
            .map(|known| known.leaders.terms())
            .sum()
    }
}

#[cfg(test)]
#[path = "groups_test.rs"]
mod tests;
