//! Reconstructs a workload from journals: customer arrivals, agent availability and the actual
//! outcomes.
//!
//! Everything is derived from the results of log entries, and the only message text kept is each
//! customer's first. Memory use is bounded by the customers in the requested period. The result
//! does not depend on the order in which cells are read or on which node supplied them.
//!
//! The caller reads the journals. `simulator` replays the workload, and `analysis` compares the
//! results.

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

/// How much time before the requested period is also replayed, in milliseconds, so that the period
/// does not start with empty queues.
pub const WARM_UP_MS: u64 = 3_600_000;
/// How much time after the requested period is also replayed, in milliseconds, so that customers
/// who are still waiting compete with later arrivals.
const COOL_DOWN_MS: u64 = 3_600_000;

/// Counts of the routing decisions that were recomputed while reading the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Decisions {
    /// The number of offers, each reproduced exactly.
    pub offers: u64,
    /// The number of remote cell selections, each recomputed from the inputs logged with its remote
    /// agent request.
    pub choices: u64,
    /// The number of those selections that now choose a different cell.
    pub choices_otherwise: u64,
}

/// Builds a recording from the log entries of all cells.
#[derive(Debug)]
pub struct Recorder {
    /// The period to analyze, by arrival time in Unix milliseconds.
    asked: Range<u64>,
    /// The period to record, which adds the warm-up and cool-down.
    kept: Range<u64>,
    cells: BTreeMap<CellId, Heard>,
    /// The cells whose logs were read, including those without entries.
    read: BTreeSet<CellId>,
    /// The control group's state, as known to one of the nodes that were read.
    control: Option<Control>,
}

impl Recorder {
    /// Creates a recorder for customers who arrive during the given period, in Unix milliseconds.
    pub fn new(asked: Range<u64>) -> Self {
        Self {
            kept: asked.start.saturating_sub(WARM_UP_MS)..asked.end.saturating_add(COOL_DOWN_MS),
            asked,
            cells: BTreeMap::new(),
            read: BTreeSet::new(),
            control: None,
        }
    }

    /// Returns the most recent routing configuration that was active.
    pub fn plan(&self) -> Option<&Arc<FloorPlan>> {
        let plans = self.cells.values().filter_map(|heard| heard.plan.as_ref());
        let newest = plans.max_by_key(|(version, _)| *version);
        newest.map(|(_, plan)| plan)
    }

    /// Returns how many times the routing configuration changed during the covered period.
    pub fn plan_changes(&self) -> usize {
        let all = || self.cells.values().flat_map(|heard| &heard.plans);
        let begins_ms = self.counted().start;
        let before = all().filter(|(at_ms, _)| *at_ms <= begins_ms);
        let before = before.map(|(_, version)| *version).max();
        // A cluster bootstrapped during the period starts with its first version.
        let first = before.or_else(|| all().map(|(_, version)| *version).min());
        let later = all().map(|(_, version)| Some(*version));
        let later: BTreeSet<_> = later.filter(|version| *version > first).collect();
        later.len()
    }

    /// Returns the number of conversations in the covered period that a bot handled without an
    /// agent.
    pub fn by_bots(&self) -> u64 {
        let counted = self.counted();
        let ended = self.cells.values().flat_map(|heard| &heard.by_bot);
        ended.filter(|at_ms| counted.contains(*at_ms)).count() as u64
    }

    /// Returns the counts of recomputed routing decisions, summed over all cells.
    pub fn decisions(&self) -> Decisions {
        let all = self.cells.values().map(|heard| heard.decisions);
        all.fold(Decisions::default(), |sum, one| Decisions {
            offers: sum.offers + one.offers,
            choices: sum.choices + one.choices,
            choices_otherwise: sum.choices_otherwise + one.choices_otherwise,
        })
    }

    /// Returns the part of the requested period that the logs of all cells cover, in Unix
    /// milliseconds. Only customers who arrive in it count toward the results.
    pub fn counted(&self) -> Range<u64> {
        let begins = self.cells.values().map(|heard| heard.begins_ms);
        let begins_ms = begins.fold(self.asked.start, u64::max);
        let cells = self.cells.iter();
        let ends = cells.map(|(id, heard)| self.ends_ms(*id, heard));
        let ends_ms = ends.fold(self.asked.end, u64::min);
        begins_ms..ends_ms.max(begins_ms)
    }

    /// Records one applied entry and the resulting cell state. The entries of each cell must be
    /// passed in log order.
    pub fn hear(&mut self, cell: &Cell, entry: &Entry, applied: &Applied) {
        let state = cell.state();
        let heard = self.cells.entry(state.meta().cell);
        let heard = heard.or_insert_with(|| Heard::new(self.kept.clone(), &self.asked));
        heard.hear(state, entry, applied);
    }

    /// Returns the workload from the start of the warm-up, with the actual outcomes.
    ///
    /// If `reroute_with` is set, its intake rules select the queue for customers who did not
    /// request one. The same seed gives each customer the same patience.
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
        // Skip customers who are still waiting, since they have no outcome yet.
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

    /// Returns the supervisors' queue pauses and resumptions. Those before the warm-up are moved to
    /// its start.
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

    /// Returns the supervisors' agent reassignments. Those before the warm-up are moved to its
    /// start.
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

    /// Returns each agent with their most recent home cell.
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

    /// Returns the agents' duty changes from the start of the warm-up, beginning with each agent's
    /// status at that time.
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

/// Returns a function that finds the intake rules that match a customer's first message and
/// history, as a leader would.
fn reading(plan: &FloorPlan) -> impl Fn(&Visit) -> Vec<u32> {
    let (reader, intents) = (words::compile(plan).ok().flatten(), words::learn(plan));
    move |visit| {
        let first = visit.first_words.as_ref();
        let fitting =
            |reader: &words::Reader| reader.fitting(first, &visit.earlier, intents.as_ref());
        reader.as_ref().map(fitting).unwrap_or_default()
    }
}

/// Builds a contact profile from routing inputs. The matching intake rules are given only if the
/// queue is to be selected again.
fn contact(
    (brings, fitting): (&Brings, Option<Vec<u32>>),
    cells: &BTreeMap<CellId, usize>,
) -> Contact {
    let brings = brings.clone();
    let (queue, decided) = match fitting.is_some() {
        true => (brings.asked, brings.decided),
        // Use the recorded result of the intake rules. Naming the queue prevents them from being
        // evaluated again.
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

/// A recorded workload and its actual outcomes.
pub struct Recording {
    /// The workload. Times are relative to the start of the warm-up.
    pub people: People,
    /// The outcomes that actually occurred.
    pub then: Played,
    /// The number of cells.
    pub cells: usize,
    /// The start of the warm-up, in Unix milliseconds.
    pub begins_wall_ms: u64,
    /// The arrival times that count toward the results, in milliseconds since the start of the
    /// warm-up.
    pub counts: Range<u64>,
}
