//! The contact center simulator: real ACD state machines and routers, driven by simulated customers
//! and agents.
//!
//! The simulator makes no routing decisions. Every offer, remote agent request and refusal comes
//! from production code, and messages between cells are delayed. Message loss and leader failure
//! are covered by the `sim` crate instead.

mod cells;
mod duties;
mod quotes;
mod serving;
mod watch;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use domain::cell::across::ClaimAnswer;
use domain::cell::command::{Command, Entry, Open, OutOfHours, Says};
use domain::cell::event::Event as Said;
use domain::cell::reply::{Done, Reply};
use domain::cell::{Applied, Cell};
use domain::ids::{AgentId, CellId, CustomerKey, HoursId, RequestId};
use domain::plan::FloorPlan;
use router::all_hours;
use router::step::{Act, At, Came, Facts, LOOK_MS};
use runtime::Random;
use schedule::Hours;

use crate::agenda::Agenda;
use crate::figures::{Outcome, Played};
use crate::people::People;
use cells::{Seat, answered, done};
use quotes::{Lines, Quotes};
use serving::{Asked, Doing, Progress, Stands};
pub use watch::Seen;
use watch::Watching;

/// The simulated latencies between cells.
#[derive(Debug, Clone, Copy)]
pub struct Links {
    /// The round-trip time between two cell leaders, in milliseconds.
    pub round_trip_ms: u64,
    /// The time to commit a log entry for a remote agent request on a quorum of voters, in
    /// milliseconds.
    pub commit_ms: u64,
}

/// The configuration of a simulation run.
pub struct Rules {
    /// The routing configuration, which all cells use.
    pub plan: Arc<FloorPlan>,
    /// The number of cells.
    pub cells: usize,
    /// The latencies between cells. `None` disables cross-cell routing.
    pub links: Option<Links>,
    /// The random seed for the routers' backoff delays.
    pub seed: u64,
    /// The wall-clock time at which the run starts, in Unix milliseconds. Business hours and shifts
    /// depend on it.
    pub begins_wall_ms: u64,
}

/// A scheduled simulation event.
enum Event {
    Pause(usize),
    Duty(usize),
    Groups(usize),
    Comes(usize),
    Leaves(usize),
    /// An agent responds to an offer.
    Answers(Box<Asked>),
    Does(Box<Doing>),
    WrappedUp(usize),
    Ticks(usize),
    Looks(usize),
    /// A router action reaches its target cell.
    Reaches(usize, Box<Act>),
    /// The result of a router action returns to the originating cell and is logged there.
    Returns(usize, Box<(Act, Came)>),
}

/// A callback that observes each applied log entry and its result.
pub type Hear<'h> = &'h mut dyn FnMut(&Cell, &Entry, &Applied);

struct Floor<'p> {
    people: &'p People,
    rules: &'p Rules,
    hear: Hear<'p>,
    hours: BTreeMap<HoursId, Arc<Hours>>,
    names: BTreeMap<AgentId, usize>,
    random: Random,
    now_ms: u64,
    requests: u64,
    agenda: Agenda<Event>,
    cells: Vec<Seat>,
    stands: Vec<Stands>,
    progress: Vec<Progress>,
    /// Indexes of the agents who will log out once their current work ends.
    leaving: BTreeSet<usize>,
    played: Played,
    /// The routing monitor, if monitoring is enabled.
    watching: Option<Watching>,
    lines: Vec<Lines>,
    /// The estimated wait time (EWT) quoted to each customer, in milliseconds.
    told_ms: Vec<Option<u64>>,
    quotes: Quotes,
}

/// Runs a simulation and returns the outcome for every customer.
pub fn play(people: &People, rules: &Rules) -> Played {
    play_heard(people, rules, &mut |_, _, _| {})
}

/// Runs a simulation and calls `observer` with each applied log entry and the resulting cell state.
pub fn play_heard(people: &People, rules: &Rules, hear: Hear<'_>) -> Played {
    let mut floor = Floor::new(people, rules, hear);
    floor.run();
    floor.played
}

/// Runs a simulation with an observer and also returns routing statistics. This is slower, because
/// the state machine's invariants are checked after every entry.
pub fn play_watched(people: &People, rules: &Rules, hear: Hear<'_>) -> (Played, Seen) {
    let mut floor = Floor::new(people, rules, hear);
    floor.watching = Some(Watching::new(rules));
    floor.cells.iter_mut().for_each(Seat::watch);
    floor.run();
    let watched = floor.watching.as_ref().map(Watching::seen);
    let seen = Seen {
        p80_hit_rate: floor.quotes.hit_rate(),
        broken_rules: floor.cells.iter().map(|seat| seat.broken).sum(),
        ..watched.unwrap_or_default()
    };
    (floor.played, seen)
}

impl<'p> Floor<'p> {
    /// Creates a simulator in its initial state, before any arrivals.
    fn new(people: &'p People, rules: &'p Rules, hear: Hear<'p>) -> Self {
        Self {
            people,
            rules,
            hear,
            hours: all_hours(&rules.plan),
            names: (0..)
                .zip(&people.agents)
                .map(|(at, agent)| (agent.name.clone(), at))
                .collect(),
            random: Random::from_seed(rules.seed),
            now_ms: 0,
            requests: 0,
            agenda: Agenda::default(),
            cells: (0..rules.cells)
                .map(|at| Seat::new(at, rules.cells))
                .collect(),
            stands: vec![Stands::Away; people.customers.len()],
            progress: vec![Progress::default(); people.customers.len()],
            leaving: BTreeSet::new(),
            played: Played {
                outcomes: vec![Outcome::default(); people.customers.len()],
                busy_ms: vec![0; people.agents.len()],
                queues: vec![None; people.customers.len()],
            },
            watching: None,
            lines: (0..rules.cells).map(|_| Lines::default()).collect(),
            told_ms: vec![None; people.customers.len()],
            quotes: Quotes::default(),
        }
    }
}

impl Floor<'_> {
    /// Processes events until none remain.
    fn run(&mut self) {
        self.begin();
        while let Some((now_ms, event)) = self.agenda.take() {
            self.now_ms = now_ms;
            self.step(event);
        }
    }

    /// Applies the routing configuration to every cell and schedules the workload.
    fn begin(&mut self) {
        for cell in 0..self.cells.len() {
            let plan = cells::first(self.rules.plan.clone());
            let _ = self.log(cell, plan);
        }
        let People {
            pauses,
            duties,
            groups,
            customers,
            ..
        } = self.people;
        let pauses = (0..).zip(pauses);
        let pauses = pauses.map(|(at, pause)| (pause.at_ms, Event::Pause(at)));
        let duties = (0..).zip(duties);
        let duties = duties.map(|(at, duty)| (duty.at_ms, Event::Duty(at)));
        let groups = (0..).zip(groups);
        let groups = groups.map(|(at, grouped)| (grouped.at_ms, Event::Groups(at)));
        let customers = (0..).zip(customers);
        let customers = customers.map(|(at, customer)| (customer.at_ms, Event::Comes(at)));
        let known = pauses.chain(duties).chain(groups).chain(customers);
        self.agenda.know(known);
    }

    fn step(&mut self, event: Event) {
        match event {
            Event::Pause(at) => self.pause(at),
            Event::Duty(at) => self.duty(at),
            Event::Groups(at) => self.group(at),
            Event::Comes(customer) => self.comes(customer),
            Event::Leaves(customer) => self.leaves(customer),
            Event::Answers(asked) => self.answers(*asked),
            Event::Does(doing) => self.does(*doing),
            Event::WrappedUp(customer) => self.wrapped_up(customer),
            Event::Ticks(cell) => self.tick(cell),
            Event::Looks(cell) => {
                if self.cells[cell].looks(self.now_ms) {
                    self.look(cell);
                }
            }
            Event::Reaches(from, act) => self.reaches(from, *act),
            Event::Returns(cell, said) => self.returns(cell, *said),
        }
    }

    fn request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId::new(&self.requests.to_string()).expect("digits")
    }

    fn comes(&mut self, at: usize) {
        let customer = self.people.customers[at];
        let contact = &self.people.contacts[customer.contact];
        let plan = &self.rules.plan;
        // Clients follow the active routing configuration and send only the attributes that it
        // declares.
        let said = contact.attributes.iter();
        let said = said.filter(|said| plan.check_attribute(said).is_ok());
        let mut open = Open {
            queue: contact.queue.clone(),
            language: contact.language.clone(),
            topics: contact.topics.clone(),
            attributes: said.cloned().collect(),
            decided: contact.decided.clone().map(Box::new),
            says: Some(Box::new(Says {
                plan: cells::PLAN,
                rows: contact.fitting.clone(),
            })),
            ..Open::new(
                self.request(),
                contact.account.clone(),
                CustomerKey::new(&at.to_string()).expect("digits"),
                contact.site.clone(),
            )
        };
        open.closed = self.out_of_hours(contact.cell, &open);
        if open.closed.is_none() {
            open.served_by = self.served_before(at, (contact.cell, &open));
        }
        // Schedule the abandonment before any offer, so that it wins a tie with an agent's accept.
        let leaves_ms = self.now_ms + customer.patience_ms;
        self.agenda.note(leaves_ms, Event::Leaves(at));
        if let Ok(Done::Opened(opened)) = self.log(contact.cell, Command::Open(open)) {
            self.stands[at] = Stands::Waits(opened.conversation);
            self.begin_stretch(at);
            self.played.queues[at] = Some(opened.queue.clone());
            let state = self.cells[contact.cell].cell.state();
            let found = state.conversation(opened.conversation);
            if found.is_some_and(|found| found.is_waiting()) {
                let pace = self.lines[contact.cell].pace(state, &opened.queue);
                // This customer is last in the queue.
                let ahead = (state.waiting(&opened.queue) as usize).saturating_sub(1);
                let wait = pace.and_then(|pace| pace.line().nth(ahead));
                self.told_ms[at] = wait.map(|wait| wait.p80_ms());
            }
        }
    }

    /// Returns the previous agent that a returning customer may wait for, using the same logic as a
    /// cell leader. The agent must be logged in to this cell or belong to another cell.
    fn served_before(&self, at: usize, (cell, open): (usize, &Open)) -> Option<AgentId> {
        let before = self.people.courses.get(at)?.served_before.as_ref()?;
        let state = self.cells[cell].cell.state();
        let queue = state.queue_for(open)?;
        let sticky = self.rules.plan.queues.get(&queue)?.sticky.as_ref()?;
        let agent = &self.people.agents[*self.names.get(&before.agent)?];
        let record = state.agent(&agent.name);
        let is_here = record.is_some_and(|record| record.session.is_some());
        let may_be_there = is_here || agent.cell != cell;
        (may_be_there && before.ago_ms <= sticky.within_ms).then(|| agent.name.clone())
    }

    /// Returns the queue of a new conversation if it is outside business hours.
    fn out_of_hours(&self, cell: usize, open: &Open) -> Option<Box<OutOfHours>> {
        let queue = self.cells[cell].cell.state().queue_for(open)?;
        let hours = self.rules.plan.queues.get(&queue)?.hours.as_ref()?;
        let wall_ms = self.rules.begins_wall_ms + self.now_ms;
        let is_open = self.hours.get(hours)?.at(wall_ms).is_open();
        (!is_open).then(|| {
            Box::new(OutOfHours {
                queue,
                opens_wall_ms: 0,
            })
        })
    }

    /// Applies a command as the cell's leader would, runs any remaining matching, and schedules the
    /// next tick and router poll.
    fn log(&mut self, cell: usize, command: Command) -> Reply {
        let reply = self.apply(cell, command);
        while self.cells[cell].cell.more_due() {
            let _ = self.apply(cell, Command::MatchMore);
        }
        if let Some(watching) = &mut self.watching {
            watching.changed(&self.cells, cell, self.now_ms);
        }
        if let Some(at_ms) = self.cells[cell].next_tick(self.now_ms) {
            self.agenda.note(at_ms, Event::Ticks(cell));
        }
        let look_ms = self.cells[cell].looked_ms + LOOK_MS;
        self.wake(cell, look_ms.max(self.now_ms));
        self.see_off(cell);
        reply
    }

    fn apply(&mut self, cell: usize, command: Command) -> Reply {
        let (entry, applied) = self.cells[cell].apply(self.now_ms, command);
        (self.hear)(&self.cells[cell].cell, &entry, &applied);
        for event in &applied.events {
            match event {
                Said::OfferMade(made) => self.offered(made),
                Said::PhaseChanged {
                    conversation,
                    phase,
                    ..
                } => self.moved(*conversation, phase),
                _ => {}
            }
        }
        applied.reply
    }

    fn tick(&mut self, cell: usize) {
        if self.cells[cell].ticks(self.now_ms) {
            let _ = self.log(cell, Command::tick());
            if let Some(archived) = self.cells[cell].archived() {
                let _ = self.log(cell, archived);
            }
        }
    }

    fn wake(&mut self, cell: usize, at_ms: u64) {
        if self.rules.links.is_some() && self.cells[cell].wakes(at_ms) {
            self.agenda.note(at_ms, Event::Looks(cell));
        }
    }

    fn look(&mut self, at: usize) {
        let Some(links) = self.rules.links else {
            return;
        };
        let Seat {
            cell,
            router,
            errands,
            others,
            ..
        } = &mut self.cells[at];
        let (people, names) = (self.people, &self.names);
        let now = domain::ids::CellTime(self.now_ms);
        let due = errands.after(cell.applied(), || cell.state().due_across(now));
        let is_due = !due.is_empty();
        let lines = RefCell::new(&mut self.lines[at]);
        let acts = router.look(Facts {
            now_ms: self.now_ms,
            cell_now: cell.now().max(now),
            wall_ms: self.rules.begins_wall_ms + self.now_ms,
            state: cell.state(),
            due,
            cells: others,
            cell_of: &|agent| {
                let home = people.agents[*names.get(agent)?].cell;
                (home != at).then(|| cells::id(home))
            },
            site_of: &|id| {
                let mut agents = people.agents.iter();
                let there = agents.find(|agent| agent.cell == cells::place(id));
                there.map(|agent| agent.site.clone())
            },
            pace: &|queue| lines.borrow_mut().pace(cell.state(), queue),
            site_ails: false,
        });
        if is_due || self.cells[at].has_claimable() {
            let next_ms = self.cells[at].router.next_look_ms(self.now_ms);
            self.wake(at, next_ms.max(self.now_ms + LOOK_MS));
        }
        for act in acts {
            let half_ms = links.round_trip_ms / 2;
            let here_ms = match &act {
                Act::AskIdle(..) | Act::AskAgents(..) => half_ms,
                Act::Reserve(_) | Act::Settle(_) | Act::Away(..) => half_ms + links.commit_ms,
                Act::Start(_) | Act::GiveUp(_) | Act::Widen(_) | Act::Shift(_) => links.commit_ms,
            };
            let event = Event::Reaches(at, Box::new(act));
            self.agenda.note(self.now_ms + here_ms, event);
        }
    }

    /// Executes a router action at its target cell and schedules the response.
    fn reaches(&mut self, from: usize, act: Act) {
        let there = |id: CellId| cells::place(id);
        let now = domain::ids::CellTime(self.now_ms);
        let came = match &act {
            Act::AskIdle(to, kinds) => {
                let cell = &self.cells[there(*to)].cell;
                let rooms = kinds.iter().map(|kind| {
                    let kind = (&kind.queue, &kind.channel, kind.widened, &kind.residency);
                    cell.state().room_for(kind, now)
                });
                Came::Idle(rooms.collect())
            }
            Act::Reserve(asked) => {
                let to = there(asked.offer.agent_cell);
                let cell = &self.cells[to].cell;
                let before = cell.state().answered_claim(asked, now);
                let answer = match before {
                    Some(answer) => Ok(Done::Claimed(answer)),
                    None => self.log(to, Command::Reserve(asked.clone())),
                };
                match answer {
                    Ok(Done::Claimed(answer)) => Came::Claimed(answer),
                    _ => Came::Failed,
                }
            }
            Act::Settle(said) => {
                let to = there(said.offer.agent_cell);
                done(&self.log(to, Command::Settle(*said)))
            }
            Act::Away(to, away) => done(&self.log(there(*to), Command::AgentAway(away.clone()))),
            Act::AskAgents(to, asked) => {
                for asked in asked {
                    let there = self.cells[there(*to)].cell.state();
                    let told = there.whereabouts(asked.clone(), now);
                    if self.cells[from].cell.state().away_matters(&told) {
                        drop(self.log(from, Command::AgentAway(told)));
                    }
                }
                Came::Done
            }
            Act::Start(start) => done(&self.log(from, Command::StartClaim(start.clone()))),
            Act::Shift(set) => done(&self.log(from, Command::SetShift(set.clone()))),
            Act::Widen(widened) => done(&self.log(from, Command::WidenQueue(widened.clone()))),
            Act::GiveUp(offer) => done(&self.log(from, Command::AbandonClaim(*offer))),
        };
        let back_ms = self.rules.links.map_or(0, |links| match &act {
            Act::Start(_) | Act::GiveUp(_) | Act::Widen(_) | Act::Shift(_) => 0,
            Act::AskIdle(..) | Act::Away(..) | Act::AskAgents(..) => links.round_trip_ms / 2,
            Act::Reserve(_) | Act::Settle(_) => links.round_trip_ms / 2 + links.commit_ms,
        });
        let event = Event::Returns(from, Box::new((act, came)));
        self.agenda.note(self.now_ms + back_ms, event);
    }

    /// Logs the result of a router action in the originating cell and reports it to the router.
    fn returns(&mut self, cell: usize, (act, mut came): (Act, Came)) {
        let heard = match (&act, &came) {
            (Act::Reserve(_), Came::Claimed(ClaimAnswer::InLine)) => None,
            (Act::Reserve(asked), Came::Claimed(answer)) => Some(answered(asked.offer, answer)),
            (Act::Settle(said), Came::Done) => Some(Command::ClaimSettled(said.offer)),
            _ => None,
        };
        if let Some(heard) = heard
            && self.log(cell, heard).is_err()
        {
            came = Came::Failed;
        }
        let at = At {
            now_ms: self.now_ms,
            draw: self.random.next_u64(),
        };
        self.cells[cell].router.came(act, came, at);
        self.wake(cell, self.now_ms);
    }
}
