//! Idealized FIFO queues that serve the same workload, as a baseline for the real router.
//!
//! They have global knowledge and no latency, so no router can beat the pooled queue. They share no
//! code with the state machines or the router. Requeues, declines and channels with different costs
//! are not modeled.

use std::collections::BTreeSet;

use crate::agenda::Agenda;
use crate::figures::{Outcome, Played};
use crate::people::{People, Turn};

/// How the reference model shares agents between cells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lines {
    /// Each cell has its own queue, and its agents serve only that queue.
    Apart,
    /// One queue for all cells, oldest customer first. An available agent in the customer's cell is
    /// preferred.
    Pooled,
    /// One queue for all cells, served by the least-loaded agent regardless of location.
    Blind,
}

/// Defines which agents can serve which customers.
#[derive(Debug, Clone, Default)]
pub struct Serves {
    /// The work type of each contact profile.
    pub kinds: Vec<usize>,
    /// The work types that each agent can serve.
    pub agents: Vec<Vec<usize>>,
    /// The maximum number of concurrent conversations per agent.
    pub slots: usize,
}

enum Event {
    Duty(usize),
    Comes(usize),
    Leaves(usize),
    Accepts(usize),
    Ends(usize),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stands {
    Waits,
    Asked(usize),
    Over,
}

struct Floor<'p> {
    people: &'p People,
    serves: &'p Serves,
    lines: Lines,
    now_ms: u64,
    agenda: Agenda<Event>,
    /// Waiting customers in arrival order, by cell and work type. Pooled modes use only cell 0.
    waiting: Vec<Vec<BTreeSet<usize>>>,
    /// Agents with spare capacity, ordered by load and then by longest idle.
    free: BTreeSet<(usize, u64, usize)>,
    /// The number of concurrent conversations of each agent.
    used: Vec<usize>,
    idle_since: Vec<u64>,
    on_duty: Vec<bool>,
    stands: Vec<Stands>,
    played: Played,
}

/// Runs a workload through the reference model.
pub fn play(people: &People, serves: &Serves, lines: Lines) -> Played {
    let cells = people.agents.iter().map(|agent| agent.cell + 1).max();
    let homes = people.contacts.iter().map(|contact| contact.cell + 1).max();
    let cells = cells.max(homes).unwrap_or(0);
    let kinds = serves.kinds.iter().map(|kind| kind + 1).max().unwrap_or(0);
    let agents = people.agents.len();
    let mut floor = Floor {
        people,
        serves,
        lines,
        now_ms: 0,
        agenda: Agenda::default(),
        waiting: vec![vec![BTreeSet::new(); kinds]; cells],
        free: BTreeSet::new(),
        idle_since: vec![0; agents],
        on_duty: vec![false; agents],
        used: vec![0; agents],
        stands: vec![Stands::Waits; people.customers.len()],
        played: Played {
            outcomes: vec![Outcome::default(); people.customers.len()],
            busy_ms: vec![0; agents],
            queues: Vec::new(),
        },
    };
    let duties = (0..).zip(&people.duties);
    let duties = duties.map(|(at, duty)| (duty.at_ms, Event::Duty(at)));
    let customers = (0..).zip(&people.customers);
    let customers = customers.map(|(at, customer)| (customer.at_ms, Event::Comes(at)));
    floor.agenda.know(duties.chain(customers));
    while let Some((now_ms, event)) = floor.agenda.take() {
        floor.now_ms = now_ms;
        floor.step(event);
    }
    floor.played
}

impl Floor<'_> {
    fn step(&mut self, event: Event) {
        match event {
            Event::Duty(at) => {
                let duty = self.people.duties[at];
                let begins = duty.turn == Turn::Begins;
                self.on_duty[duty.agent] = begins;
                match begins {
                    true => self.free(duty.agent),
                    false => drop(self.free.remove(&self.rank(duty.agent))),
                }
            }
            Event::Comes(customer) => {
                let patience_ms = self.people.customers[customer].patience_ms;
                self.agenda
                    .note(self.now_ms + patience_ms, Event::Leaves(customer));
                match self.agent_for(customer) {
                    Some(agent) => self.ask(agent, customer),
                    None => drop(self.line_of(customer).insert(customer)),
                }
            }
            Event::Leaves(customer) => self.leaves(customer),
            Event::Accepts(customer) => self.accepts(customer),
            Event::Ends(customer) => {
                let found = self.people.customers[customer];
                if let Some(agent) = self.played.outcomes[customer].agent {
                    self.played.busy_ms[agent] +=
                        found.accept_ms + found.handle_ms + found.wrap_up_ms;
                    self.gives_back(agent, true);
                }
            }
        }
    }

    fn rank(&self, agent: usize) -> (usize, u64, usize) {
        (self.used[agent], self.idle_since[agent], agent)
    }

    fn line_of(&mut self, customer: usize) -> &mut BTreeSet<usize> {
        let contact = self.people.customers[customer].contact;
        let cell = match self.lines {
            Lines::Apart => self.people.contacts[contact].cell,
            Lines::Pooled | Lines::Blind => 0,
        };
        &mut self.waiting[cell][self.serves.kinds[contact]]
    }

    /// Returns the best available agent for a customer, preferring the customer's cell unless the
    /// mode is location-blind.
    fn agent_for(&self, customer: usize) -> Option<usize> {
        let contact = self.people.customers[customer].contact;
        let (kind, home) = (
            self.serves.kinds[contact],
            self.people.contacts[contact].cell,
        );
        let mut other = None;
        for (_, _, agent) in &self.free {
            if !self.serves.agents[*agent].contains(&kind) {
                continue;
            }
            if self.people.agents[*agent].cell == home || self.lines == Lines::Blind {
                return Some(*agent);
            }
            other = other.or(Some(*agent));
        }
        other.filter(|_| self.lines == Lines::Pooled)
    }

    fn ask(&mut self, agent: usize, customer: usize) {
        self.free.remove(&self.rank(agent));
        self.used[agent] += 1;
        if self.on_duty[agent] && self.used[agent] < self.serves.slots {
            self.free.insert(self.rank(agent));
        }
        self.stands[customer] = Stands::Asked(agent);
        let accept_ms = self.people.customers[customer].accept_ms;
        self.agenda
            .note(self.now_ms + accept_ms, Event::Accepts(customer));
    }

    /// Makes an agent available and offers them the oldest waiting customers, up to their capacity.
    fn free(&mut self, agent: usize) {
        if self.used[agent] < self.serves.slots {
            self.free.insert(self.rank(agent));
        }
        while self.free.contains(&self.rank(agent))
            && let Some(customer) = self.head_for(agent)
        {
            self.line_of(customer).remove(&customer);
            self.ask(agent, customer);
        }
    }

    fn head_for(&self, agent: usize) -> Option<usize> {
        let cell = match self.lines {
            Lines::Apart => self.people.agents[agent].cell,
            Lines::Pooled | Lines::Blind => 0,
        };
        let kinds = self.serves.agents[agent].iter();
        let heads = kinds.filter_map(|kind| self.waiting[cell].get(*kind)?.first().copied());
        heads.min()
    }

    /// Releases one unit of an agent's capacity. `worked` is false if the customer abandoned during
    /// the offer.
    fn gives_back(&mut self, agent: usize, worked: bool) {
        self.free.remove(&self.rank(agent));
        self.used[agent] -= 1;
        if worked {
            self.idle_since[agent] = self.now_ms;
        }
        if self.on_duty[agent] {
            self.free(agent);
        }
    }

    fn leaves(&mut self, customer: usize) {
        match self.stands[customer] {
            Stands::Over => return,
            Stands::Waits => drop(self.line_of(customer).remove(&customer)),
            Stands::Asked(agent) => self.gives_back(agent, false),
        }
        self.over(customer, None);
    }

    fn accepts(&mut self, customer: usize) {
        if let Stands::Asked(agent) = self.stands[customer] {
            self.over(customer, Some(agent));
            let found = self.people.customers[customer];
            let ends_ms = self.now_ms + found.handle_ms + found.wrap_up_ms;
            self.agenda.note(ends_ms, Event::Ends(customer));
        }
    }

    fn over(&mut self, customer: usize, agent: Option<usize>) {
        self.stands[customer] = Stands::Over;
        self.played.outcomes[customer] = Outcome {
            waited_ms: self.now_ms - self.people.customers[customer].at_ms,
            agent,
        };
    }
}
