//! Measures the single-core throughput of the ACD state machine.
//!
//! Every iteration applies real commands. The send benchmark builds its log entries before timing
//! starts. Serialization, replication and streams are not measured.
//!
//! The targets, with 100,000 open conversations, are 400,000 sends per second and 200,000 commands
//! per second over the full conversation life cycle. With 200 skilled queues, the life cycle may
//! take at most twice as long as with 17.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use acd::Cell;
use acd::archive::ArchivedUpto;
use acd::command::reply::CommandResult;
use acd::command::{
    Accept, Actor, AgentStatus, Close, Command, Entry, LogIn, Open, OwnerAction, Send,
};
use acd::conversation::Phase;
use acd::state::checkpoint::Digest;
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use testkit::large_routing;
use types::ids::*;
use types::routing_config::*;

const OPEN: u64 = 100_000;
const AGENTS: u64 = 400;
/// Number of complete conversations to run between two removals of ended conversations from the
/// state.
const ARCHIVED_EVERY: u64 = 256;
/// Number of long-lived background conversations that each agent handles.
const CONVERSATIONS_PER_AGENT: u32 = 250;

fn name<T: std::str::FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("`{text}` is not a valid name"))
}

fn request(n: u64) -> RequestId {
    let text = format!(
        "{:08x}-0000-4000-8000-{:012x}",
        n >> 16,
        n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16
    );
    RequestId::new(&text).expect("a well-formed UUID")
}

const LANGUAGES: [&str; 3] = ["zh", "en", "de"];

fn routing_config() -> RoutingConfig {
    let queue = |language: &str| QueueConfig {
        requires: vec![Requirement::Language(name(language), Level(3))],
        waiting_max: 1_000_000,
        ..QueueConfig::default()
    };
    let chat = ChannelConfig { cost: 1, ..ChannelConfig::WEB };
    let agent = |n: u64| AgentProfile {
        display_name: format!("Agent {n}"),
        site: name("fra"),
        capacity: CONVERSATIONS_PER_AGENT + 4,
        skills: BTreeMap::new(),
        languages: LANGUAGES
            .iter()
            .skip((n % 3) as usize)
            .map(|tag| (name(tag), Level(5)))
            .collect(),
        count_max: BTreeMap::new(),
        tier: 1,
        pool: Pool::Frontline,
        tags: BTreeSet::new(),
        shift: None,
        team: String::new(),
    };
    let account = ChannelAccountConfig {
        channel: name("web"),
        site: name("fra"),
        queue: name("q-de"),
        boost_ms: 0,
        residency: types::routing_config::Residency::default(),
    };
    RoutingConfig {
        tenant: name("default"),
        former_sites: BTreeMap::new(),
        sites: BTreeMap::new(),
        skills: BTreeMap::new(),
        languages: LANGUAGES.iter().map(|tag| (name(tag), (*tag).to_owned())).collect(),
        channels: BTreeMap::from([(name("web"), chat)]),
        channel_accounts: BTreeMap::from([(name("web"), account)]),
        intake: Vec::new(),
        hours: BTreeMap::new(),
        attributes: BTreeMap::new(),
        intents: BTreeMap::new(),
        queues: LANGUAGES.iter().map(|tag| (name(&format!("q-{tag}")), queue(tag))).collect(),
        agents: (0..AGENTS).map(|n| (name(&format!("agent-{n:03}")), agent(n))).collect(),
        policy: RoutingPolicy::default(),
    }
}

/// A cell together with its current log index and clock.
struct BenchCell {
    cell: Cell,
    index: u64,
    at: u64,
    sessions: BTreeMap<AgentId, Session>,
    /// The IDs of the long-lived background conversations.
    ids: Vec<ConversationId>,
}

impl BenchCell {
    fn entry(&mut self, command: Command) -> (LogIndex, Entry) {
        self.index += 1;
        (
            LogIndex(self.index),
            Entry { at: CellTime(self.at), wall_ms: self.at, command, txn: None },
        )
    }

    fn apply(&mut self, command: Command) -> CommandResult {
        let (index, entry) = self.entry(command);
        self.cell.apply(index, &entry).reply.unwrap_or_else(|refusal| panic!("{refusal}"))
    }

    /// Seals (makes immutable) the ended conversations that are old enough or exceed the cell's
    /// limit, and removes them from the state, as a leader does once they are archived.
    fn archive(&mut self) {
        // Advance time so slowly that no background conversation's timer fires during a
        // measurement.
        self.at += 1;
        let by = CellTime(self.at);
        while self.cell.next_deadline().is_some_and(|due| due <= by) {
            self.apply(Command::tick());
        }
        let (state, upto) = (self.cell.state(), self.cell.state().meta().applied);
        let sealed = state.sealed_between(state.meta().archive.upto, upto, usize::MAX);
        let count = sealed.len() as u64;
        self.apply(Command::ArchivedUpto(ArchivedUpto {
            upto,
            count,
            day: 0,
            digest: Digest([self.index as u8; 16]),
            keep_from_day: 0,
            rewrites: 0,
        }));
    }

    fn open(&mut self, customer: u64) -> Open {
        let queue = ["q-zh", "q-en", "q-de"][(customer % 3) as usize];
        Open {
            display_name: "Jo".into(),
            queue: Some(name(queue)),
            body: Some(Body::plaintext("I have a question about my order of yesterday evening.")),
            sent_ms: 1,
            ..Open::new(
                request(self.index + 1),
                name("web"),
                name(&format!("customer-{customer:08}")),
                name("fra"),
            )
        }
    }

    fn accept(&mut self, id: ConversationId) -> OwnerEpoch {
        let conversation = self.cell.conversation(id).expect("the conversation should exist");
        let Phase::Offered(offered) = &conversation.phase else {
            panic!("not offered: {:?}", conversation.phase)
        };
        let offer = &offered.to[0];
        let offer_ref = acd::command::OfferRef {
            offer: offer.id,
            agent: offer.agent.clone(),
            session: offer.session,
        };
        let owner_epoch = conversation.owner_epoch;
        let accept = Accept { request_id: request(self.index + 1), offer: offer_ref, owner_epoch };
        match self.apply(Command::Accept(accept)) {
            CommandResult::Owned(owned) => owned.owner_epoch,
            other => panic!("{other:?}"),
        }
    }
}

/// Builds a cell in which all agents of `config` are signed in and ready.
fn staffed_cell(config: RoutingConfig) -> BenchCell {
    let agents: Vec<AgentId> = config.agents.keys().cloned().collect();
    let mut log = BenchCell {
        cell: Cell::new(CellId(1)),
        index: 0,
        at: 1_000,
        sessions: BTreeMap::new(),
        ids: Vec::new(),
    };
    let config =
        VersionedRoutingConfig { version: RoutingConfigVersion(1), config: Arc::new(config) };
    log.apply(Command::ActivateRoutingConfig(config));
    for (n, agent) in (0..).zip(agents) {
        let done = log.apply(Command::LogIn(LogIn {
            agent: agent.clone(),
            request_id: request(n),
            device: name("desk"),
            session: None,
            status: AgentStatus::Ready,
            site: name("fra"),
            placement: LogIndex(0),
        }));
        let CommandResult::LoggedIn(logged_in) = done else { panic!("{done:?}") };
        log.sessions.insert(agent, logged_in.session);
    }
    log
}

/// Builds a cell with 100,000 active conversations spread over 400 agents.
fn populated_cell() -> BenchCell {
    let mut log = staffed_cell(routing_config());
    for customer in 0..OPEN {
        let open = log.open(customer);
        let CommandResult::Opened(opened) = log.apply(Command::Open(open)) else {
            panic!("the conversation was not opened")
        };
        if matches!(
            log.cell.conversation(opened.conversation).map(|found| &found.phase),
            Some(Phase::Offered(_))
        ) {
            log.accept(opened.conversation);
        }
        log.ids.push(opened.conversation);
    }
    log
}

/// Builds `count` message entries across all conversations, alternating between customer and agent.
fn sends(log: &mut BenchCell, count: u64, round: u64) -> Vec<(LogIndex, Entry)> {
    let body = Body::plaintext(
        "Thank you, that is all that I wanted to know about the delivery of my parcel, I will wait for it.",
    );
    (0..count)
        .map(|n| {
            // Stride through the conversations so that consecutive sends do not touch adjacent
            // memory.
            let at = ((n + round) * 7_919) % log.ids.len() as u64;
            let id = log.ids[at as usize];
            let conversation = log.cell.conversation(id).expect("the conversation should exist");
            let author = match conversation.phase.owner() {
                Some(agent) if n % 2 == 1 => Actor::Agent {
                    agent: agent.clone(),
                    session: log.sessions[agent],
                    owner_epoch: conversation.owner_epoch,
                },
                _ => Actor::Customer,
            };
            let body =
                Body { key_id: 0, bytes: Arc::from(&body.bytes[..]), attachments: Box::default() };
            log.at += u64::from(n % 64 == 0);
            let request_id = request(log.index + 1);
            log.entry(Command::Send(Send {
                conversation: id,
                request_id,
                author,
                body,
                sent_ms: 1,
                instance: None,
            }))
        })
        .collect()
}

/// Messages per iteration. The batch is large enough to make the cost of reading the clock
/// negligible.
const BATCH: u64 = 1_000;

fn bench_sends(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("cell");
    group
        .throughput(Throughput::Elements(BATCH))
        .sample_size(20)
        .measurement_time(Duration::from_secs(8));
    let log = RefCell::new(populated_cell());
    let mut round = 0;
    group.bench_function("sends on 100,000 open conversations", |bencher| {
        bencher.iter_batched(
            || {
                round += BATCH;
                sends(&mut log.borrow_mut(), BATCH, round)
            },
            |entries| {
                let mut log = log.borrow_mut();
                for (index, entry) in &entries {
                    let applied = log.cell.apply(*index, entry);
                    assert!(applied.reply.is_ok());
                    std::hint::black_box(applied.events.len());
                }
                entries
            },
            BatchSize::PerIteration,
        );
    });
    group.finish();
}

/// Runs one conversation through open, accept, four messages, close and end of wrap-up. Returns the
/// number of commands, which is eight.
fn life_cycle(log: &mut BenchCell, open: Open) -> u32 {
    let CommandResult::Opened(opened) = log.apply(Command::Open(open)) else {
        panic!("the conversation was not opened")
    };
    let id = opened.conversation;
    let owner_epoch = log.accept(id);
    let agent = log
        .cell
        .conversation(id)
        .and_then(|found| found.phase.owner().cloned())
        .expect("an accepted conversation should have an owner");
    let session = log.sessions[&agent];
    let agent_actor = Actor::Agent { agent, session, owner_epoch };
    for n in 0..4_u64 {
        let author = if n % 2 == 0 { agent_actor.clone() } else { Actor::Customer };
        let body = Body::plaintext(
            "Thank you, that is all that I wanted to know about the delivery of my parcel, I will wait for it.",
        );
        let request_id = request(log.index + 1);
        log.apply(Command::Send(Send {
            conversation: id,
            request_id,
            author,
            body,
            sent_ms: 1,
            instance: None,
        }));
    }
    let request_id = request(log.index + 1);
    log.apply(Command::Close(Close {
        conversation: id,
        request_id,
        by: agent_actor.clone(),
        reason: String::new(),
        // Email has no wrap-up unless the agent asks for it.
        wrap_up: true,
        read_sequence: None,
    }));
    let request_id = request(log.index + 1);
    log.apply(Command::FinishWrapUp(OwnerAction { conversation: id, request_id, by: agent_actor }));
    8
}

fn bench_life_cycle(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("cell");
    group
        .throughput(Throughput::Elements(8))
        .sample_size(20)
        .measurement_time(Duration::from_secs(8));
    let mut log = populated_cell();
    let mut customer = OPEN;
    group.bench_function("life cycle with 100,000 open conversations", |bencher| {
        bencher.iter(|| {
            customer += 1;
            if customer.is_multiple_of(ARCHIVED_EVERY) {
                log.archive();
            }
            let open = log.open(customer);
            life_cycle(&mut log, open)
        });
    });
    group.finish();
}

/// Compares the life cycle with few and with many queues. The load and the skills per agent are the
/// same, and the conversations rotate through every queue and channel.
fn bench_queues(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("cell");
    group
        .throughput(Throughput::Elements(8))
        .sample_size(20)
        .measurement_time(Duration::from_secs(8));
    for queues in [17, 200] {
        let text = large_routing::generate(queues, 2_000);
        let config = codec::routing_toml::parse(&text).expect("a valid configuration");
        let mut log = staffed_cell(config);
        let mut customer = 0_usize;
        group.bench_function(format!("life cycle with {queues} skilled queues"), |bencher| {
            bencher.iter(|| {
                customer += 1;
                if (customer as u64).is_multiple_of(ARCHIVED_EVERY) {
                    log.archive();
                }
                let channels = large_routing::CHANNELS;
                let open = Open {
                    account: name(channels[customer / queues % channels.len()]),
                    queue: Some(name(&large_routing::queue_id(customer % queues))),
                    ..log.open(customer as u64)
                };
                life_cycle(&mut log, open)
            });
        });
    }
    group.finish();
}

criterion_group!(benches, bench_sends, bench_life_cycle, bench_queues);
criterion_main!(benches);
