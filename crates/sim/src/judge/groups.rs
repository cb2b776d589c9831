//! What the replicas of each group have, held against each other and against the pure machine.
//! Promise: one leader in a term; what one node has applied at an index, every node applies there, for ever; a
//! leader's log reaches as far as what was applied before its term; every state is what the entries make.
//! Not here: where this is seen (`witness`).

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

/// The number of the control group.
pub(super) const CONTROL: u32 = 0;

/// Answers of several cells that wait until all of them are known so far.
const TOGETHER_MAX: usize = 256;
/// Every edge knows of a cell after this: no fault that keeps it from hearing of it lasts longer.
const KNOWN_AFTER_MS: u64 = 30_000;

/// All groups.
#[derive(Default)]
pub struct Groups {
    groups: BTreeMap<u32, Known>,
    /// What was shown of several cells, until all of them are known so far.
    together: VecDeque<Together>,
    /// Cells that edges ask, as far as the control group's entries say, and since when on the world's clock.
    serving: (BTreeSet<u32>, u64),
    /// What that clock shows.
    now_ms: u64,
    kept: Kept,
    /// The last entry of each cell when it was last looked who is in two of them.
    swept: Applieds,
    uncovered: Uncovered,
    /// The ids of messages that stand in a conversation.
    messages: BTreeSet<String>,
}

/// The floor of several cells as somebody was shown it.
struct Together {
    /// The last entry of each cell when it was asked for.
    from: Applieds,
    /// The sum of the entries that it holds for.
    sum: u64,
    floor: Floor,
}

/// The last entry applied in each cell.
pub type Applieds = BTreeMap<u32, u64>;

/// One group as all its replicas together show it.
struct Known {
    applied: Applied,
    next: u64,
    leaders: Leaders,
    lasts: LastOfTerms,
    chains: Chains,
    /// The chain that the entries up to `next` make.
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

    /// Whether the state has every claim that no entry has settled.
    fn keeps_claims(&self) -> Found {
        let across = self.prover.state().map(|cell| cell.state().across());
        (self.unsettled).check(|offer| across.is_some_and(|all| all.claim(offer).is_some()))
    }

    /// Remembers what the entries make up to here.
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

/// What each queue of a cell holds, by name.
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

/// The units of each agent, by name.
fn agents_of(state: &State) -> impl Iterator<Item = (&str, OfAgent)> {
    state.agents().map(move |agent| {
        let used = u64::from(state.units_used(&agent.name));
        let capacity = u64::from(agent.profile.capacity);
        (agent.name.as_str(), (used, capacity))
    })
}

/// The floor of a cell as clients may be shown it.
fn floor_of(state: &State) -> Floor {
    let queues = queues_of(state).map(|(name, numbers)| (name.to_owned(), numbers));
    let agents = agents_of(state).map(|(name, units)| (name.to_owned(), units));
    Floor {
        queues: queues.collect(),
        agents: agents.collect(),
    }
}

/// Whether it is the floor of this state: the same numbers under the same names, which both have in order.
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

/// The ids of the messages that an entry has stored.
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

/// What does not hold of something.
fn of(subject: impl FnOnce() -> String) -> impl FnOnce(invariants::Breach) -> Violation {
    move |(rule, seen)| Violation::new(rule, subject(), seen)
}

/// A rule of a cell that does not hold.
fn of_cell(subject: String, breach: Breach) -> Violation {
    let subject = match &breach.about {
        Some(about) => format!("{} at {subject}", about.who),
        None => subject,
    };
    let before = breach.before().to_vec();
    let mut violation = Violation::new("the rules of the cell", subject, breach.seen);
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

    /// A process says that it leads a group in a term.
    ///
    /// # Errors
    /// When another one led in that term.
    pub fn leads(&mut self, life: Life, group: u32, term: u64) -> Result<(), Violation> {
        let leads = self.known(group).leaders.leads(life, term);
        leads.map_err(of(|| format!("group {group} in term {term}")))
    }

    /// A node has begun to lead in a term, with a log up to an entry.
    ///
    /// # Errors
    /// When its log is short of what was applied in earlier terms.
    pub fn began(
        &mut self,
        node: usize,
        group: u32,
        (term, had): (u64, u64),
    ) -> Result<(), Violation> {
        let complete = self.known(group).lasts.began(node, term, had);
        complete.map_err(of(|| format!("group {group} in term {term}")))
    }

    /// A leader says how far it is; the entry that must be on a quorum now, if there is another one.
    pub fn said(&mut self, group: u32, said: &Said) -> Option<u64> {
        self.known(group).committed.said(said)
    }

    /// The first entry of a group that no node has shown yet.
    pub fn due(&mut self, group: u32) -> u64 {
        self.known(group).next
    }

    /// A node has applied an entry; whether that is news.
    ///
    /// # Errors
    /// When another node has another entry or another chain there, or the machine finds a rule broken.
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
        // A node that has purged the entry since it was read shows no chain.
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

    /// Whether a message stands in a conversation, or stood in one that has left the state.
    pub fn has_message(&self, id: &str) -> bool {
        self.messages.contains(id)
    }

    /// A node's state of a cell holds for an index and has this machine chain.
    ///
    /// # Errors
    /// When the entries make another.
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

    /// A node's whole state of a cell, at the index up to which it has applied; whether it could be compared.
    ///
    /// # Errors
    /// When the entries make another.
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

    /// A node's state of the control group; whether it could be compared.
    ///
    /// # Errors
    /// When the entries make another.
    pub fn control(&self, node: usize, shown: &ControlParts) -> Result<bool, Violation> {
        let known = self.groups.get(&CONTROL);
        let ours = known.and_then(|known| known.prover.control_state());
        // Entries that ask nothing of the machine leave no trace in it.
        let Some(ours) = ours.filter(|ours| ours.parts().applied == shown.applied) else {
            return Ok(false);
        };
        same_states::check_whole(shown.applied.0, ours.parts(), shown)
            .map_err(of(|| format!("node {node} of the control group")))?;
        Ok(true)
    }

    /// The clock of a cell, looked at when the world's stands at `now_ms`.
    ///
    /// # Errors
    /// When it does not go as the world's does.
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

    /// A node has a log up to `last_log`, and has written and applied what is up to `applied`.
    ///
    /// # Errors
    /// When its log ends before what it had applied in an earlier life.
    pub fn holds(&mut self, node: usize, group: u32, has: (u64, u64)) -> Result<(), Violation> {
        let held = self.kept.holds(node, group, has);
        held.map_err(of(|| format!("node {node} of group {group}")))
    }

    /// The disk of a node has lost what was not synced: what others committed may be among it.
    pub fn lost_power(&mut self, node: usize) {
        self.kept.lost_power(node);
    }

    /// The entries that whoever asks now is sure to see.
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
        // Each node is looked at many times a second, and hardly ever has a cell begun.
        if !running.clone().eq(self.serving.0.iter().copied()) {
            self.serving = (running.collect(), self.now_ms);
        }
    }

    /// Whether an agent has ever belonged to another cell: an edge that is behind may ask that one.
    pub fn has_moved(&self, agent: &str) -> bool {
        let known = self.groups.get(&CONTROL);
        let control = known.and_then(|known| known.prover.control_state());
        control.is_some_and(|control| {
            let mut seats = control.parts().seats.keys();
            seats.any(|moved| moved.as_str() == agent)
        })
    }

    /// Somebody was shown the floor at an index, of several cells at the sum of theirs, after asking when `from` was
    /// applied.
    ///
    /// # Errors
    /// When the entries make another.
    pub fn shown(&mut self, from: Applieds, sum: u64, floor: Floor) -> Result<(), Violation> {
        let mut cells = self.groups.iter_mut().filter(|(group, _)| **group > 0);
        match (cells.next(), cells.next()) {
            (Some((group, known)), None) => {
                let shown = known.floors.shown(sum, floor);
                shown.map_err(of(|| format!("group {group}")))
            }
            // The edge that was asked may not know a young cell yet.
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

    /// Judges what was shown of several cells, as far as they are known.
    fn check_together(&mut self) -> Result<(), Violation> {
        for shown in std::mem::take(&mut self.together) {
            // One that began meanwhile may be in it or not.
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

    /// Looks at the whole state of every cell that has applied anything since the last time.
    ///
    /// # Errors
    /// The first rule that does not hold.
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

    /// The last entries that touched somebody, oldest first: those of one cell, or of each.
    pub fn recent(&self, about: &About, cell: Option<u32>) -> Vec<String> {
        let asked = |group: u32| cell.is_none_or(|cell| cell == group);
        let cells = self.groups.iter().filter(|(group, _)| asked(**group));
        let recent = cells.flat_map(|(group, known)| {
            let entries = known.prover.recent(about).into_iter();
            entries.map(move |entry| format!("cell {group}, {entry}"))
        });
        recent.collect()
    }

    /// The cells that were seen, with the state that their entries make.
    pub fn cells(&self) -> impl Iterator<Item = (u32, &Cell)> {
        self.groups
            .iter()
            .filter_map(|(group, known)| Some((*group, known.prover.state()?)))
    }

    /// Entries that were applied, in all groups.
    pub fn entries(&self) -> u64 {
        self.groups.values().map(|known| known.next).sum()
    }

    /// Terms in which somebody led, in all groups.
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
