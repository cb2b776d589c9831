//! Measures the heap memory used by an open conversation, with a counting allocator.
//!
//! Only memory that is still live after the last log entry counts, which excludes entries, events
//! and in-process queues. Node memory outside the cell state is not measured. For throughput, see
//! the `acd` benchmark.
//!
//! The target is at most 4 KiB for an open conversation with ten messages of 100 bytes, including
//! its customer record and index entries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use acd::Cell;
use acd::command::idempotency::IdempotencyRecord;
use acd::command::reply::CommandResult;
use acd::command::{Accept, Actor, AgentStatus, ClientInstance, Command, Entry, LogIn, Open, Send};
use acd::conversation::items::Items;
use acd::conversation::{Conversation, Phase};
use testkit::allocator::{CountingAllocator, live_bytes};
use types::ids::*;
use types::routing_config::*;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Number of conversations measured. It is large enough to make bounded per-cell data, such as the
/// list of ended offers, negligible.
const CONVERSATIONS: u64 = 100_000;
const MESSAGES: u64 = 10;
const MESSAGE_BYTES: usize = 100;
const AGENTS: u64 = 100;
/// Simulates a cell that has run for a month, because larger timestamps take more space when
/// packed.
const CELL_AGE_MS: u64 = 30 * 86_400_000;
const WALL_MS: u64 = 1_790_000_000_000;

fn name<T: std::str::FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("`{text}` is not a valid name"))
}

fn request(n: u64) -> RequestId {
    RequestId::new(&format!("{n:08x}-0000-4000-8000-{n:012x}")).expect("a well-formed UUID")
}

fn agent(n: u64) -> AgentProfile {
    AgentProfile {
        display_name: format!("Agent {n}"),
        site: name("fra"),
        capacity: 2_000,
        skills: BTreeMap::new(),
        languages: BTreeMap::new(),
        count_max: BTreeMap::new(),
        tier: 1,
        pool: Pool::Frontline,
        tags: BTreeSet::new(),
        shift: None,
        team: String::new(),
    }
}

fn routing_config() -> RoutingConfig {
    let queue = QueueConfig {
        waiting_max: 1_000_000,
        texts: QueueTexts {
            greeting: "Welcome. We usually answer within two minutes.".into(),
            ..QueueTexts::default()
        },
        ..QueueConfig::default()
    };
    let chat = ChannelConfig {
        cost: 1,
        count_max: None,
        exclusive: false,
        interruptible: false,
        abandon_timeout_ms: 120_000,
        abandon_timeout_outage_ms: 600_000,
        short_abandon_ms: 10_000,
        anonymous_visitors: true,
    };
    let site = SiteRoutingConfig {
        display_name: "Frankfurt".into(),
        time_zone: "Europe/Berlin".into(),
        outsourced_max: None,
        outsourced_per_hour: None,
    };
    let account = ChannelAccountConfig {
        channel: name("web"),
        site: name("fra"),
        queue: name("help"),
        boost_ms: 0,
        residency: types::routing_config::Residency::default(),
    };
    RoutingConfig {
        tenant: name("default"),
        former_sites: BTreeMap::new(),
        sites: BTreeMap::from([(name("fra"), site)]),
        skills: BTreeMap::new(),
        languages: BTreeMap::from([(name("de"), "German".to_owned())]),
        channels: BTreeMap::from([(name("web"), chat)]),
        channel_accounts: BTreeMap::from([(name("web"), account)]),
        intake: Vec::new(),
        hours: BTreeMap::new(),
        attributes: BTreeMap::new(),
        intents: BTreeMap::new(),
        queues: BTreeMap::from([(name("help"), queue)]),
        agents: (0..AGENTS).map(|n| (name(&format!("agent-{n:03}")), agent(n))).collect(),
        policy: RoutingPolicy::default(),
    }
}

/// A cell together with its current log index.
struct BenchCell {
    cell: Cell,
    index: u64,
    sessions: BTreeMap<AgentId, Session>,
}

impl BenchCell {
    fn apply(&mut self, command: Command) -> CommandResult {
        self.index += 1;
        let entry = Entry {
            at: CellTime(CELL_AGE_MS + self.index),
            wall_ms: WALL_MS + self.index,
            command,
            txn: None,
        };
        let applied = self.cell.apply(LogIndex(self.index), &entry);
        applied.reply.unwrap_or_else(|refusal| panic!("{refusal}"))
    }

    fn log_in(&mut self, n: u64) {
        let agent: AgentId = name(&format!("agent-{n:03}"));
        let done = self.apply(Command::LogIn(LogIn {
            agent: agent.clone(),
            request_id: request(n),
            device: name("desk"),
            session: None,
            status: AgentStatus::Ready,
            site: name("fra"),
            placement: LogIndex(0),
        }));
        let CommandResult::LoggedIn(logged_in) = done else { panic!("{done:?}") };
        self.sessions.insert(agent, logged_in.session);
    }

    /// Opens a conversation with a customer message and has an agent accept it. Returns the
    /// conversation ID and the `Actor` value that identifies the agent in later commands.
    fn open_and_accept(&mut self, customer: u64) -> (ConversationId, Actor) {
        let opened = self.apply(Command::Open(Open {
            display_name: "Jo Miller".into(),
            language: Some(name("de")),
            body: Some(body()),
            sent_ms: WALL_MS + self.index,
            instance: Some(instance(customer, 1)),
            ..Open::new(
                request(self.index + 1),
                name("web"),
                name(&format!("customer-{customer:08}")),
                name("fra"),
            )
        }));
        let CommandResult::Opened(opened) = opened else { panic!("{opened:?}") };
        let id = opened.conversation;
        (id, self.accept(id))
    }

    /// Sends the remaining messages, alternating between agent and customer.
    fn exchange_messages(&mut self, customer: u64, id: ConversationId, agent_actor: Actor) {
        for n in 1..MESSAGES {
            let author = [Actor::Customer, agent_actor.clone()][(n % 2) as usize].clone();
            self.apply(Command::Send(Send {
                conversation: id,
                request_id: request(self.index + 1),
                author,
                body: body(),
                sent_ms: WALL_MS + self.index,
                instance: (n % 2 == 0).then(|| instance(customer, n + 1)),
            }));
        }
    }

    fn accept(&mut self, id: ConversationId) -> Actor {
        let found = self.cell.conversation(id).expect("the conversation should exist");
        let Phase::Offered(offered) = &found.phase else {
            panic!("not offered: {:?}", found.phase)
        };
        let offer = &offered.to[0];
        let (agent, session) = (offer.agent.clone(), offer.session);
        let offer = acd::command::OfferRef { offer: offer.id, agent: agent.clone(), session };
        let owner_epoch = found.owner_epoch;
        let accepted = self.apply(Command::Accept(Accept {
            request_id: request(self.index + 1),
            offer,
            owner_epoch,
        }));
        let CommandResult::Owned(owned) = accepted else { panic!("{accepted:?}") };
        Actor::Agent { agent, session, owner_epoch: owned.owner_epoch }
    }
}

fn instance(customer: u64, counter: u64) -> ClientInstance {
    ClientInstance { device: name(&format!("device-{customer:08}")), counter }
}

fn body() -> Body {
    Body::plaintext(&"x".repeat(MESSAGE_BYTES))
}

fn main() {
    let mut log = BenchCell { cell: Cell::new(CellId(1)), index: 0, sessions: BTreeMap::new() };
    log.apply(Command::ActivateRoutingConfig(VersionedRoutingConfig {
        version: RoutingConfigVersion(1),
        config: Arc::new(routing_config()),
    }));
    (0..AGENTS).for_each(|n| log.log_in(n));
    let mut opened = Vec::with_capacity(CONVERSATIONS as usize);
    let before = live_bytes();
    opened.extend((0..CONVERSATIONS).map(|customer| log.open_and_accept(customer)));
    let after_open = live_bytes();
    for (customer, (id, agent_actor)) in (0..).zip(opened.drain(..)) {
        log.exchange_messages(customer, id, agent_actor);
    }
    let now = live_bytes();
    let each = |bytes: usize, of: u64| bytes / (CONVERSATIONS * of) as usize;
    println!(
        "an open conversation with {MESSAGES} messages of {MESSAGE_BYTES} bytes: {} bytes, {} \
         including allocator overhead",
        each(now.0 - before.0, 1),
        each(now.1 - before.1, 1)
    );
    println!(
        "breakdown: {} bytes for the conversation with its first message, agent and routing \
         decision; {} for each further message",
        each(after_open.0 - before.0, 1),
        each(now.0 - after_open.0, MESSAGES - 1)
    );
    println!(
        "struct sizes: conversation {} (transcript {}), idempotency record {}",
        size_of::<Conversation>(),
        size_of::<Items>(),
        size_of::<IdempotencyRecord>()
    );
    std::hint::black_box(&log);
}
