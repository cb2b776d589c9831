//! A floor as its journal tells of it: who came when and with what, who took work, and what became of everybody.
//! Promise: read from what entries did, and of texts the first message alone; bounded by the customers of the time that is asked for; in
//! whatever order the cells are heard, and whichever node tells of them.
//! Not here: reading the journal (`node`), playing it again (`floor`), comparing (`whatif`).

mod drawn;
mod heard;
mod past;
mod way;
mod whole;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use domain::cell::command::{Decided, Entry};
use domain::cell::{Applied, Cell};
use domain::control::Control;
use domain::ids::{AgentId, CellId};
use domain::plan::FloorPlan;
use router::words;
use serde::Serialize;

use crate::figures::{Outcome, Played};
use crate::people::{Agent, Contact, Duty, Grouped, Pause, People};
use drawn::Drawn;
pub(crate) use heard::KNOWN_MS;
use heard::{Brings, Heard, Seat, Visit};
pub use whole::{NotWhole, each_once};

/// The time before the one that is asked for is played too, so that nobody comes to an empty floor, in milliseconds.
pub const WARM_UP_MS: u64 = 3_600_000;
/// And the time after it, so that who still waits then does not have all agents alone, in milliseconds.
const COOL_DOWN_MS: u64 = 3_600_000;

/// Decisions of the journal that were made again as it was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Decisions {
    /// Offers made, each as it was.
    pub offers: u64,
    /// Choices of another cell for waiting work, each made again from what its claim carries.
    pub choices: u64,
    /// Of these, those that give another cell now.
    pub choices_otherwise: u64,
}

/// Hears the entries of all cells.
#[derive(Debug)]
pub struct Recorder {
    /// Customers who come then are asked for, Unix milliseconds.
    asked: Range<u64>,
    /// And those who come then are kept.
    kept: Range<u64>,
    cells: BTreeMap<CellId, Heard>,
    /// Cells whose logs were read, also those that say nothing.
    read: BTreeSet<CellId>,
    /// What a node that was read knows of the cluster.
    control: Option<Control>,
}

impl Recorder {
    /// For customers who come in a span of time, Unix milliseconds.
    pub fn new(asked: Range<u64>) -> Self {
        Self {
            kept: asked.start.saturating_sub(WARM_UP_MS)..asked.end.saturating_add(COOL_DOWN_MS),
            asked,
            cells: BTreeMap::new(),
            read: BTreeSet::new(),
            control: None,
        }
    }

    /// The floor plan that was in force last.
    pub fn plan(&self) -> Option<&Arc<FloorPlan>> {
        let plans = self.cells.values().filter_map(|heard| heard.plan.as_ref());
        let newest = plans.max_by_key(|(version, _)| *version);
        newest.map(|(_, plan)| plan)
    }

    /// How many other floor plans came into force while customers count.
    pub fn plan_changes(&self) -> usize {
        let all = || self.cells.values().flat_map(|heard| &heard.plans);
        let begins_ms = self.counted().start;
        let before = all().filter(|(at_ms, _)| *at_ms <= begins_ms);
        let before = before.map(|(_, version)| *version).max();
        // A cluster that was founded later began with its first one.
        let first = before.or_else(|| all().map(|(_, version)| *version).min());
        let later = all().map(|(_, version)| Some(*version));
        let later: BTreeSet<_> = later.filter(|version| *version > first).collect();
        later.len()
    }

    /// Conversations of the time that counts that a bot had alone.
    pub fn by_bots(&self) -> u64 {
        let counted = self.counted();
        let ended = self.cells.values().flat_map(|heard| &heard.by_bot);
        ended.filter(|at_ms| counted.contains(*at_ms)).count() as u64
    }

    /// How often what was heard was decided again.
    pub fn decisions(&self) -> Decisions {
        let all = self.cells.values().map(|heard| heard.decisions);
        all.fold(Decisions::default(), |sum, one| Decisions {
            offers: sum.offers + one.offers,
            choices: sum.choices + one.choices,
            choices_otherwise: sum.choices_otherwise + one.choices_otherwise,
        })
    }

    /// The part of the time that is asked for in which every cell was heard, Unix milliseconds. Customers who come then count.
    pub fn counted(&self) -> Range<u64> {
        let begins = self.cells.values().map(|heard| heard.begins_ms);
        let begins_ms = begins.fold(self.asked.start, u64::max);
        let cells = self.cells.iter();
        let ends = cells.map(|(id, heard)| self.ends_ms(*id, heard));
        let ends_ms = ends.fold(self.asked.end, u64::min);
        begins_ms..ends_ms.max(begins_ms)
    }

    /// What one entry did, and the state to which it led. Those of one cell come in their order.
    pub fn hear(&mut self, cell: &Cell, entry: &Entry, applied: &Applied) {
        let state = cell.state();
        let heard = self.cells.entry(state.meta().cell);
        let heard = heard.or_insert_with(|| Heard::new(self.kept.clone(), &self.asked));
        heard.hear(state, entry, applied);
    }

    /// Everybody, to be played from the warm-up on, with what became of them. `anew` leaves it to the intake table of that
    /// plan to find the queue of whom none was named for. One seed gives the same patience to the same people.
    pub fn recording(&self, anew: Option<&FloorPlan>, seed: u64) -> Recording {
        let cells: BTreeMap<CellId, usize> = self.cells.keys().copied().zip(0..).collect();
        let mut people = People::default();
        let mut agents = BTreeMap::new();
        for (at, (name, (cell, seat))) in self.seats().into_iter().enumerate() {
            agents.insert(name, at);
            people.agents.push(Agent {
                name: name.clone(),
                cell: cells[&cell],
                site: seat.site.clone(),
            });
        }
        people.duties = self.duties(&agents);
        people.pauses = self.pauses(&cells);
        people.groups = self.groups(&agents);
        let mut then = Played {
            busy_ms: vec![0; people.agents.len()],
            ..Played::default()
        };
        let mut contacts = BTreeMap::new();
        let heard = self.cells.values();
        let mut visits: Vec<&Visit> = heard.flat_map(|heard| heard.visits.values()).collect();
        // Whose wait is not over yet is neither served nor gone.
        visits.retain(|visit| visit.came_ms.is_some() && visit.waited_ms.is_some());
        let drawn = Drawn::of(&visits, seed);
        let heard = self.cells.values();
        visits.extend(heard.flat_map(|heard| heard.refused.values()));
        visits.sort_by_key(|visit| visit.came_ms);
        let read = anew.map(reading);
        for visit in visits {
            let alike = (&visit.brings, read.as_ref().map(|read| read(visit)));
            let contact = *contacts.entry(alike).or_insert_with_key(|alike| {
                people.contacts.push(contact(alike.clone(), &cells));
                people.contacts.len() - 1
            });
            let came_ms = visit.came_ms.unwrap_or(0);
            let came = (came_ms - self.kept.start, contact);
            let (customer, course) = drawn.customer(visit, came);
            let agent = visit
                .agent
                .as_ref()
                .and_then(|name| agents.get(name))
                .copied();
            for (name, busy_ms) in visit.way.busy_ms() {
                if let Some(agent) = agents.get(name) {
                    then.busy_ms[*agent] += busy_ms;
                }
            }
            then.outcomes.push(Outcome {
                waited_ms: visit.waited_ms.unwrap_or(0),
                agent,
            });
            let is_let_in = visit.waited_ms.is_some();
            let queue = is_let_in.then(|| visit.brings.queue.clone());
            then.queues.push(queue);
            people.customers.push(customer);
            people.courses.push(course);
        }
        let counted = self.counted();
        Recording {
            people,
            then,
            cells: cells.len(),
            begins_wall_ms: self.kept.start,
            counts: counted.start - self.kept.start..counted.end - self.kept.start,
        }
    }

    /// What supervisors did to queues; what they did before the warm-up they do at its first moment.
    fn pauses(&self, cells: &BTreeMap<CellId, usize>) -> Vec<Pause> {
        let all = self.cells.iter().flat_map(|(cell, heard)| {
            let pauses = heard.pauses.iter();
            pauses.map(|(at_ms, queue, begins)| Pause {
                at_ms: at_ms.saturating_sub(self.kept.start),
                cell: cells[cell],
                queue: queue.clone(),
                begins: *begins,
            })
        });
        all.collect()
    }

    /// Whom supervisors put into other groups; who was in one before the warm-up is so from its first moment.
    fn groups(&self, agents: &BTreeMap<&AgentId, usize>) -> Vec<Grouped> {
        let heard = self.cells.values();
        let mut all: Vec<_> = heard.flat_map(|heard| &heard.groups).collect();
        all.sort_by_key(|(at_ms, ..)| *at_ms);
        let groups = all.into_iter().filter_map(|(at_ms, name, group)| {
            Some(Grouped {
                at_ms: at_ms.saturating_sub(self.kept.start),
                agent: *agents.get(name)?,
                group: group.clone(),
            })
        });
        groups.collect()
    }

    /// Agents with the cell that answered for each of them last.
    fn seats(&self) -> BTreeMap<&AgentId, (CellId, &Seat)> {
        let mut seats: BTreeMap<&AgentId, (CellId, &Seat)> = BTreeMap::new();
        for (cell, heard) in &self.cells {
            for (name, seat) in &heard.agents {
                let known = seats.get(name);
                if known.is_none_or(|(_, other)| other.since_ms < seat.since_ms) {
                    seats.insert(name, (*cell, seat));
                }
            }
        }
        seats
    }

    /// Who comes, pauses and goes from the warm-up on; how agents stood before that they stand from its first moment.
    fn duties(&self, agents: &BTreeMap<&AgentId, usize>) -> Vec<Duty> {
        let mut duties: Vec<Duty> = Vec::new();
        let mut before = BTreeMap::new();
        let heard = self.cells.values();
        let mut all: Vec<_> = heard.flat_map(|heard| &heard.duties).collect();
        all.sort_by_key(|(at_ms, ..)| *at_ms);
        for (at_ms, name, turn) in all {
            let (agent, turn) = (agents[name], *turn);
            match at_ms.checked_sub(self.kept.start) {
                None => drop(before.insert(agent, turn)),
                Some(at_ms) => duties.push(Duty { at_ms, agent, turn }),
            }
        }
        let there = before.into_iter().map(|(agent, turn)| Duty {
            at_ms: 0,
            agent,
            turn,
        });
        duties.splice(0..0, there);
        duties.sort_by_key(|duty| duty.at_ms);
        duties
    }
}

/// Says which rows of a plan's intake table a customer's first words and past fit, as a leader would.
fn reading(plan: &FloorPlan) -> impl Fn(&Visit) -> Vec<u32> {
    let (reader, intents) = (words::compile(plan).ok().flatten(), words::learn(plan));
    move |visit| {
        let first = visit.first_words.as_ref();
        let fitting =
            |reader: &words::Reader| reader.fitting(first, &visit.earlier, intents.as_ref());
        reader.as_ref().map(fitting).unwrap_or_default()
    }
}

/// Customers who bring the same; with the rows that they fit where their queue is found anew.
fn contact(
    (brings, fitting): (&Brings, Option<Vec<u32>>),
    cells: &BTreeMap<CellId, usize>,
) -> Contact {
    let brings = brings.clone();
    let (queue, decided) = match fitting.is_some() {
        true => (brings.asked, brings.decided),
        // What all rules together gave stands for them: with a queue that is named none is asked again.
        false => {
            let given = Decided {
                queue: None,
                urgency: brings.urgency,
                boost_ms: brings.boost_ms,
            };
            (Some(brings.queue), Some(given))
        }
    };
    Contact {
        cell: cells[&brings.cell],
        account: brings.account,
        site: brings.site,
        queue,
        language: brings.language,
        topics: brings.topics,
        attributes: brings.attributes,
        decided,
        fitting: fitting.unwrap_or_default(),
    }
}

/// A floor to be played, and how it was.
pub struct Recording {
    /// Who took part; times count from the beginning of the warm-up.
    pub people: People,
    /// What became of them.
    pub then: Played,
    /// Cells.
    pub cells: usize,
    /// When the warm-up begins, Unix milliseconds.
    pub begins_wall_ms: u64,
    /// Customers who come then count, in milliseconds from its beginning.
    pub counts: Range<u64>,
}
