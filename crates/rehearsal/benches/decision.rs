//! Benchmarks the cost of making one offer, by number of agents and queue length, and the cost of
//! reserving the cheapest idle agent for another cell.
//!
//! Each measured log entry either makes one agent ready, which offers them the head of the queue in
//! the same entry, or reserves an agent's capacity for a remote agent request. The rest of a
//! conversation's lifecycle is not measured here; see the `acd` crate.
//!
//! The target is 20 us for either operation with 1,000 agents and 10,000 waiting customers, growing
//! no faster than logarithmically.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use domain::cell::Cell;
use domain::cell::across::{Needs, SlotEnd, Who};
use domain::cell::archive::ArchivedUpto;
use domain::cell::checkpoint::Digest;
use domain::cell::command::{
    Accept, Actor, Close, Command, Entry, Intent, LogIn, OfferRef, Open, OwnerAct, Reserve,
    SetIntent, Settle,
};
use domain::cell::event::Event;
use domain::cell::reply::Done;
use domain::expression::Expression;
use domain::ids::*;
use domain::plan::{AgentCost, FloorPlan, Residency, VersionedPlan};
use rehearsal::erlang::Line;
use rehearsal::people::{Contact, People};

mod picture;

const AGENTS: [u32; 3] = [10, 100, 1_000];
const WAITING: [u64; 4] = [10, 100, 1_000, 10_000];
/// Maximum number of offers per batch.
const BATCH_MAX: usize = 64;

/// A cell with a given number of waiting customers and no ready agents.
struct Floor {
    cell: Cell,
    people: People,
    at_ms: u64,
    customers: u64,
    /// The index of the next agent to become ready.
    next: usize,
}

impl Floor {
    fn new(agents: u32, waiting: u64) -> Self {
        Self::with(agents, waiting, |_| {})
    }

    fn with(agents: u32, waiting: u64, change: impl FnOnce(&mut FloorPlan)) -> Self {
        let line = Line {
            per_hour: 1.0,
            handle_s: 1.0,
            agents,
        };
        let cast = line.cast(0, None, 1);
        let mut plan = FloorPlan::clone(&cast.plan);
        change(&mut plan);
        let mut floor = Self {
            cell: Cell::new(CellId(1)),
            people: cast.people,
            at_ms: 1_000,
            customers: 0,
            next: 0,
        };
        floor.log(Command::AdoptPlan(VersionedPlan {
            version: PlanVersion(1),
            plan: Arc::new(plan),
        }));
        for at in 0..floor.people.agents.len() {
            let agent = &floor.people.agents[at];
            let log_in = LogIn {
                agent: agent.name.clone(),
                request_id: floor.request(),
                device: DeviceId::new("desk").expect("the name is valid"),
                session: None,
                intent: off_duty(),
                site: agent.site.clone(),
                seat: LogIndex(0),
            };
            floor.log(Command::LogIn(log_in));
        }
        for _ in 0..waiting {
            floor.open();
        }
        floor
    }

    fn request(&self) -> RequestId {
        RequestId::new(&self.cell.applied().0.to_string()).expect("digits")
    }

    fn entry(&self, after: usize, command: Command) -> (LogIndex, Entry) {
        let index = LogIndex(self.cell.applied().0 + 1 + after as u64);
        let at = CellTime(self.at_ms);
        let entry = Entry {
            at,
            wall_ms: self.at_ms,
            command,
        };
        (index, entry)
    }

    fn log(&mut self, command: Command) -> Done {
        let (index, entry) = self.entry(0, command);
        let applied = self.cell.apply(index, &entry);
        applied.reply.unwrap_or_else(|no| panic!("{no}"))
    }

    /// Has the agent who received the offer accept it, close the conversation and become not ready.
    fn work(&mut self, events: &[Event]) {
        let made = events.iter().find_map(|event| match event {
            Event::OfferMade(made) => Some(made),
            _ => None,
        });
        let made = made.expect("each entry makes an offer");
        let found = self.cell.state().agent(&made.agent);
        let session = found.and_then(|agent| agent.session).expect("the agent is logged in");
        let accept = Accept {
            request_id: self.request(),
            offer: OfferRef {
                offer: made.offer,
                agent: made.agent.clone(),
                session,
            },
            owner_epoch: made.owner_epoch,
        };
        let Done::Owned(owned) = self.log(Command::Accept(accept)) else {
            panic!("the accept did not assign the conversation")
        };
        let leaves = self.intent(&made.agent, off_duty());
        self.log(Command::SetNextStatus(leaves));
        let by = Actor::Agent {
            agent: made.agent.clone(),
            session,
            owner_epoch: owned.owner_epoch,
        };
        self.log(Command::Close(Close {
            conversation: owned.conversation,
            request_id: self.request(),
            by: by.clone(),
            reason: String::new(),
            wrap_up: true,
        }));
        self.log(Command::FinishWrapUp(OwnerAct {
            conversation: owned.conversation,
            request_id: self.request(),
            by,
        }));
    }

    fn intent(&self, agent: &AgentId, intent: Intent) -> SetIntent {
        let record = self.cell.state().agent(agent);
        SetIntent {
            agent: agent.clone(),
            request_id: self.request(),
            session: record.and_then(|record| record.session),
            staff: None,
            intent,
            why: String::new(),
        }
    }

    fn open(&mut self) {
        self.customers += 1;
        let contact: &Contact = &self.people.contacts[0];
        let open = Open {
            queue: contact.queue.clone(),
            ..Open::new(
                self.request(),
                contact.account.clone(),
                CustomerKey::new(&self.customers.to_string()).expect("digits"),
                contact.site.clone(),
            )
        };
        self.log(Command::Open(open));
    }

    fn batch(&self) -> usize {
        self.people.agents.len().min(BATCH_MAX)
    }

    /// Returns a batch of entries that each make one agent ready. First opens the same number of
    /// conversations, so that the queue length stays constant.
    fn begins(&mut self) -> Vec<(LogIndex, Entry)> {
        self.at_ms += 60_000;
        while self
            .cell
            .next_deadline()
            .is_some_and(|due| due.0 <= self.at_ms)
        {
            self.log(Command::tick());
        }
        self.archive();
        (0..self.batch()).for_each(|_| self.open());
        let begins = (0..self.batch()).map(|after| {
            let agent = (self.next + after) % self.people.agents.len();
            let ready = SetIntent {
                request_id: RequestId::new(&format!("{}-{after}", self.at_ms)).expect("digits"),
                ..self.intent(&self.people.agents[agent].name, Intent::Ready)
            };
            self.entry(after, Command::SetIntent(ready))
        });
        let begins = begins.collect();
        self.next += self.batch();
        begins
    }

    fn archive(&mut self) {
        let state = self.cell.state();
        let upto = state.meta().applied;
        let sealed = state.sealed_between(state.meta().archive.upto, upto, usize::MAX);
        let count = sealed.len() as u64;
        self.log(Command::ArchivedUpto(ArchivedUpto {
            upto,
            count,
            day: 0,
            digest: Digest([0; 16]),
            keep_from_day: 0,
        }));
    }
}

fn off_duty() -> Intent {
    Intent::NotReady {
        reason: "off duty".into(),
    }
}

#[allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the chart needs raw timings, which criterion does not expose"
)]
fn bench_offers(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("offer");
    group
        .sample_size(20)
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(3));
    let mut costs = Vec::new();
    for agents in AGENTS {
        for waiting in WAITING {
            let floor = RefCell::new(Floor::new(agents, waiting));
            let id = BenchmarkId::new(format!("{agents} agents"), waiting);
            let batch = floor.borrow().batch();
            group.throughput(Throughput::Elements(batch as u64));
            let made = RefCell::new(Vec::<Vec<Event>>::new());
            let took = RefCell::new(Vec::new());
            group.bench_function(id, |bencher| {
                bencher.iter_batched(
                    || {
                        let mut floor = floor.borrow_mut();
                        for events in made.take() {
                            floor.work(&events);
                        }
                        floor.begins()
                    },
                    |entries| {
                        let cell = &mut floor.borrow_mut().cell;
                        let mut made = made.borrow_mut();
                        let began = std::time::Instant::now();
                        for (index, entry) in &entries {
                            made.push(cell.apply(*index, entry).events);
                        }
                        took.borrow_mut().push(began.elapsed());
                        entries
                    },
                    BatchSize::PerIteration,
                );
            });
            let floor = (agents.into(), waiting);
            costs.extend(picture::Cost::of(floor, took.into_inner(), batch));
        }
    }
    group.finish();
    picture::draw(&costs);
}

/// Spreads the agents over three tiers, where higher tiers cost more.
fn cost_apart(plan: &mut FloorPlan) {
    for (tier, agent) in [1, 2, 3].into_iter().cycle().zip(plan.agents.values_mut()) {
        agent.tier = tier;
    }
    let cost = |tier: u8| AgentCost {
        agents: Expression::compile(&format!("tier == {tier}")).expect("the expression is valid"),
        ms: 5_000 * u64::from(tier),
    };
    for queue in plan.queues.values_mut() {
        queue.costs = vec![cost(2), cost(3)];
    }
}

impl Floor {
    /// Builds a remote agent request from another cell.
    fn claim(&self, n: u64) -> Reserve {
        let contact = &self.people.contacts[0];
        let asking = CellId(2);
        Reserve {
            offer: OfferId {
                cell: asking,
                agent_cell: CellId(1),
                n,
            },
            settled_below: 1,
            needs: Needs {
                conversation: ConversationId {
                    cell: asking,
                    index: LogIndex(n),
                },
                queue: contact.queue.clone().expect("the contact specifies a queue"),
                channel: ChannelId::new("web").expect("the name is valid"),
                plan: PlanVersion(1),
                widened: 0,
                residency: Residency::default(),
                who: Who::Anybody,
                prefer: None,
                passed_over: Vec::new(),
                place: None,
                worth_ms: None,
            },
        }
    }

    /// Returns one batch of remote agent requests, numbered from `from`.
    fn claims(&self, from: u64) -> Vec<(LogIndex, Entry)> {
        let claims = (0..self.batch()).zip(from..);
        let claims = claims.map(|(after, n)| self.entry(after, Command::Reserve(self.claim(n))));
        claims.collect()
    }
}

fn bench_claims(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("claim");
    group
        .sample_size(20)
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(3));
    for agents in AGENTS {
        let mut floor = Floor::with(agents, 0, cost_apart);
        for at in 0..floor.people.agents.len() {
            let ready = floor.intent(&floor.people.agents[at].name, Intent::Ready);
            floor.log(Command::SetIntent(ready));
        }
        let batch = floor.batch() as u64;
        let floor = RefCell::new(floor);
        let next = std::cell::Cell::new(1_u64);
        group.throughput(Throughput::Elements(batch));
        group.bench_function(BenchmarkId::from_parameter(agents), |bencher| {
            bencher.iter_batched(
                || {
                    let mut floor = floor.borrow_mut();
                    let from = next.get();
                    for n in from.saturating_sub(batch).max(1)..from {
                        let offer = floor.claim(n).offer;
                        let end = SlotEnd::Released;
                        floor.log(Command::Settle(Settle { offer, end }));
                    }
                    next.set(from + batch);
                    floor.claims(from)
                },
                |entries| {
                    let cell = &mut floor.borrow_mut().cell;
                    for (index, entry) in &entries {
                        let applied = cell.apply(*index, entry);
                        assert!(applied.reply.is_ok(), "{:?}", applied.reply);
                    }
                    entries
                },
                BatchSize::PerIteration,
            );
        });
    }
    group.finish();
}

criterion_group!(benches, bench_offers, bench_claims);
criterion_main!(benches);
