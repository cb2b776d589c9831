//! Benchmarks the cost of making one offer, by number of agents and queue length, and the cost of
//! reserving the cheapest idle agent for another cell.
//!
//! Each measured log entry either makes one agent ready, which offers them the head of the queue in
//! the same entry, or reserves an agent's capacity for a remote agent request. The rest of a
//! conversation's lifecycle is not measured here; see the `acd` benchmark.
//!
//! The target is 20 us for either operation with 1,000 agents and 10,000 waiting customers, growing
//! no faster than logarithmically.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use acd::Cell;
use acd::archive::ArchivedUpto;
use acd::command::reply::CommandResult;
use acd::command::{
    Accept, Actor, AgentStatus, Close, Command, Entry, LogIn, OfferRef, Open, OwnerAction,
    ReleaseReservation, Reserve, SetStatus,
};
use acd::cross_cell::{AgentSelector, RemoteAgentCriteria, ReservationOutcome};
use acd::event::Event;
use acd::state::checkpoint::Digest;
use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use erlang::QueueModel;
use types::expression::Expression;
use types::ids::*;
use types::routing_config::{AgentCost, Residency, RoutingConfig, VersionedRoutingConfig};
use whatif::SteadyState as _;
use whatif::workload::{ContactProfile, Workload};

const AGENTS: [u32; 3] = [10, 100, 1_000];
const WAITING: [u64; 4] = [10, 100, 1_000, 10_000];
/// Maximum number of offers per batch.
const BATCH_MAX: usize = 64;

/// A cell with a given number of waiting customers and no ready agents.
struct BenchCell {
    cell: Cell,
    workload: Workload,
    at_ms: u64,
    customers: u64,
    /// The index of the next agent to become ready.
    next: usize,
}

impl BenchCell {
    fn new(agents: u32, waiting: u64) -> Self {
        Self::with_config(agents, waiting, |_| {})
    }

    fn with_config(agents: u32, waiting: u64, change: impl FnOnce(&mut RoutingConfig)) -> Self {
        let model = QueueModel { arrivals_per_hour: 1.0, handle_s: 1.0, agents };
        let setup = model.generate(0, None, 1);
        let mut config = RoutingConfig::clone(&setup.routing_config);
        change(&mut config);
        let mut bench = Self {
            cell: Cell::new(CellId(1)),
            workload: setup.workload,
            at_ms: 1_000,
            customers: 0,
            next: 0,
        };
        bench.apply_command(Command::ActivateRoutingConfig(VersionedRoutingConfig {
            version: RoutingConfigVersion(1),
            config: Arc::new(config),
        }));
        for at in 0..bench.workload.agents.len() {
            let agent = &bench.workload.agents[at];
            let log_in = LogIn {
                agent: agent.name.clone(),
                request_id: bench.next_request_id(),
                device: DeviceId::new("desk").expect("the name is valid"),
                session: None,
                status: off_duty(),
                site: agent.site.clone(),
                placement: LogIndex(0),
            };
            bench.apply_command(Command::LogIn(log_in));
        }
        for _ in 0..waiting {
            bench.open();
        }
        bench
    }

    fn next_request_id(&self) -> RequestId {
        RequestId::new(&self.cell.applied().0.to_string()).expect("digits")
    }

    fn entry(&self, after: usize, command: Command) -> (LogIndex, Entry) {
        let index = LogIndex(self.cell.applied().0 + 1 + after as u64);
        let at = CellTime(self.at_ms);
        let entry = Entry { at, wall_ms: self.at_ms, command, txn: None };
        (index, entry)
    }

    fn apply_command(&mut self, command: Command) -> CommandResult {
        let (index, entry) = self.entry(0, command);
        let applied = self.cell.apply(index, &entry);
        applied.reply.unwrap_or_else(|no| panic!("{no}"))
    }

    /// Has the agent who received the offer accept it, close the conversation and become not ready.
    fn handle_offer(&mut self, events: &[Event]) {
        let made = events.iter().find_map(|event| match event {
            Event::OfferMade(made) => Some(made),
            _ => None,
        });
        let made = made.expect("each entry makes an offer");
        let found = self.cell.state().agent(&made.agent);
        let session = found.and_then(|agent| agent.session).expect("the agent is logged in");
        let accept = Accept {
            request_id: self.next_request_id(),
            offer: OfferRef { offer: made.offer, agent: made.agent.clone(), session },
            owner_epoch: made.owner_epoch,
        };
        let CommandResult::Owned(owned) = self.apply_command(Command::Accept(accept)) else {
            panic!("the accept did not assign the conversation")
        };
        let leaves = self.status_change(&made.agent, off_duty());
        self.apply_command(Command::SetNextStatus(leaves));
        let by =
            Actor::Agent { agent: made.agent.clone(), session, owner_epoch: owned.owner_epoch };
        self.apply_command(Command::Close(Close {
            conversation: owned.conversation,
            request_id: self.next_request_id(),
            by: by.clone(),
            reason: String::new(),
            wrap_up: true,
            read_sequence: None,
        }));
        self.apply_command(Command::FinishWrapUp(OwnerAction {
            conversation: owned.conversation,
            request_id: self.next_request_id(),
            by,
        }));
    }

    fn status_change(&self, agent: &AgentId, status: AgentStatus) -> SetStatus {
        let record = self.cell.state().agent(agent);
        SetStatus {
            agent: agent.clone(),
            request_id: self.next_request_id(),
            session: record.and_then(|record| record.session),
            supervisor: None,
            status,
            reason: String::new(),
        }
    }

    fn open(&mut self) {
        self.customers += 1;
        let contact: &ContactProfile = &self.workload.contacts[0];
        let open = Open {
            queue: contact.queue.clone(),
            ..Open::new(
                self.next_request_id(),
                contact.account.clone(),
                CustomerKey::new(&self.customers.to_string()).expect("digits"),
                contact.site.clone(),
            )
        };
        self.apply_command(Command::Open(open));
    }

    fn batch_size(&self) -> usize {
        self.workload.agents.len().min(BATCH_MAX)
    }

    /// Returns a batch of entries that each make one agent ready. First opens the same number of
    /// conversations, so that the queue length stays constant.
    fn ready_entries(&mut self) -> Vec<(LogIndex, Entry)> {
        self.at_ms += 60_000;
        while self.cell.next_deadline().is_some_and(|due| due.0 <= self.at_ms) {
            self.apply_command(Command::tick());
        }
        self.archive();
        (0..self.batch_size()).for_each(|_| self.open());
        let ready_entries = (0..self.batch_size()).map(|after| {
            let agent = (self.next + after) % self.workload.agents.len();
            let ready = SetStatus {
                request_id: RequestId::new(&format!("{}-{after}", self.at_ms)).expect("digits"),
                ..self.status_change(&self.workload.agents[agent].name, AgentStatus::Ready)
            };
            self.entry(after, Command::SetStatus(ready))
        });
        let ready_entries = ready_entries.collect();
        self.next += self.batch_size();
        ready_entries
    }

    fn archive(&mut self) {
        let state = self.cell.state();
        let upto = state.meta().applied;
        let sealed = state.sealed_between(state.meta().archive.upto, upto, usize::MAX);
        let count = sealed.len() as u64;
        self.apply_command(Command::ArchivedUpto(ArchivedUpto {
            upto,
            count,
            day: 0,
            digest: Digest([0; 16]),
            keep_from_day: 0,
            rewrites: 0,
        }));
    }
}

fn off_duty() -> AgentStatus {
    AgentStatus::NotReady { reason: "off duty".into() }
}

fn bench_offers(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("offer");
    group
        .sample_size(20)
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(3));
    for agents in AGENTS {
        for waiting in WAITING {
            let bench = RefCell::new(BenchCell::new(agents, waiting));
            let id = BenchmarkId::new(format!("{agents} agents"), waiting);
            let batch_size = bench.borrow().batch_size();
            group.throughput(Throughput::Elements(batch_size as u64));
            let made = RefCell::new(Vec::<Vec<Event>>::new());
            group.bench_function(id, |bencher| {
                bencher.iter_batched(
                    || {
                        let mut bench = bench.borrow_mut();
                        for events in made.take() {
                            bench.handle_offer(&events);
                        }
                        bench.ready_entries()
                    },
                    |entries| {
                        let cell = &mut bench.borrow_mut().cell;
                        let mut made = made.borrow_mut();
                        for (index, entry) in &entries {
                            made.push(cell.apply(*index, entry).events);
                        }
                        entries
                    },
                    BatchSize::PerIteration,
                );
            });
        }
    }
    group.finish();
}

/// Spreads the agents over three tiers, where a higher tier costs more for another cell to use.
fn assign_cost_tiers(config: &mut RoutingConfig) {
    for (tier, agent) in [1, 2, 3].into_iter().cycle().zip(config.agents.values_mut()) {
        agent.tier = tier;
    }
    let cost = |tier: u8| AgentCost {
        agents: Expression::compile(&format!("tier == {tier}")).expect("the expression is valid"),
        ms: 5_000 * u64::from(tier),
    };
    for queue in config.queues.values_mut() {
        queue.costs = vec![cost(2), cost(3)];
    }
}

impl BenchCell {
    /// Builds another cell's request to reserve one of this cell's agents.
    fn remote_request(&self, n: u64) -> Reserve {
        let contact = &self.workload.contacts[0];
        let requesting_cell = CellId(2);
        Reserve {
            offer: OfferId { cell: requesting_cell, agent_cell: CellId(1), n },
            released_below: 1,
            criteria: RemoteAgentCriteria {
                conversation: ConversationId { cell: requesting_cell, index: LogIndex(n) },
                queue: contact.queue.clone().expect("the contact specifies a queue"),
                channel: ChannelId::new("web").expect("the name is valid"),
                config_version: RoutingConfigVersion(1),
                overflow_steps: 0,
                residency: Residency::default(),
                selector: AgentSelector::Any,
                prefer: None,
                skipped_agents: Vec::new(),
                queue_priority: None,
                max_cost_ms: None,
                deferred: false,
            },
        }
    }

    /// Returns one batch of another cell's requests to reserve an agent, numbered from `from`.
    fn remote_requests(&self, from: u64) -> Vec<(LogIndex, Entry)> {
        let remote_requests = (0..self.batch_size()).zip(from..);
        let remote_requests = remote_requests
            .map(|(after, n)| self.entry(after, Command::Reserve(self.remote_request(n))));
        remote_requests.collect()
    }
}

fn bench_remote_requests(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("claim");
    group
        .sample_size(20)
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(3));
    for agents in AGENTS {
        let mut bench = BenchCell::with_config(agents, 0, assign_cost_tiers);
        for at in 0..bench.workload.agents.len() {
            let ready = bench.status_change(&bench.workload.agents[at].name, AgentStatus::Ready);
            bench.apply_command(Command::SetStatus(ready));
        }
        let batch_size = bench.batch_size() as u64;
        let bench = RefCell::new(bench);
        let next = std::cell::Cell::new(1_u64);
        group.throughput(Throughput::Elements(batch_size));
        group.bench_function(BenchmarkId::from_parameter(agents), |bencher| {
            bencher.iter_batched(
                || {
                    let mut bench = bench.borrow_mut();
                    let from = next.get();
                    for n in from.saturating_sub(batch_size).max(1)..from {
                        let offer = bench.remote_request(n).offer;
                        let outcome = ReservationOutcome::Released;
                        bench.apply_command(Command::ReleaseReservation(ReleaseReservation {
                            offer,
                            outcome,
                        }));
                    }
                    next.set(from + batch_size);
                    bench.remote_requests(from)
                },
                |entries| {
                    let cell = &mut bench.borrow_mut().cell;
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

criterion_group!(benches, bench_offers, bench_remote_requests);
criterion_main!(benches);
