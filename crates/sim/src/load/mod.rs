//! The client workload: customers, agents and a supervisor at each site, all using the SDK. The
//! `chaos` crate reuses the individual calls.
//!
//! Every call is recorded in the history, and each acknowledgment, refusal and read is checked
//! immediately. The checks are in `checker` and fault injection is in `faults`.

pub mod agents;
mod calling;
pub mod customers;
mod floor;
mod once;
mod operators;
mod planners;
pub mod readers;
mod staff;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use client::api::ErrorReason;
use client::{BoxIo, CallError, Client, Kind, Options, Seams};
use futures::future::BoxFuture;
use runtime::memory::MemoryDisk;
use runtime::{Env, Random};
use serde_json::Value;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::invariants::Found;
use crate::judge::history::{Call, Outcome};
use crate::judge::{Judge, Violation};
use crate::params::Params;
use crate::world::{HostId, World};
use floor::{AGENTS, QUEUES, size_of};

pub use calling::Calling;
pub use floor::{Size, agent_name, floor_sized};
pub use operators::{Operator, drain, keep_open, take_out};
pub use readers::read_everything;

/// Site names, by site index.
pub const SITES: [&str; 5] = ["sha", "fra", "iad", "gru", "syd"];
/// Upper bound on the mean pause between client actions during wind-down, in milliseconds.
const CLOSING_PACE_MS_MAX: u64 = 20_000;

/// Returns the routing configuration that the run starts with, as TOML.
pub fn floor(params: &Params) -> String {
    floor_sized(&size_of(params))
}

/// State shared by all clients of a run.
#[derive(Clone)]
pub struct Shared {
    /// The checker to which clients report their observations.
    pub judge: Judge,
    /// Set during wind-down, when clients finish open conversations and start no new ones.
    closing: Arc<AtomicBool>,
    /// Mean pause between two actions of a client, in milliseconds.
    pace_ms: Arc<AtomicU64>,
    /// Number of in-flight calls that store a message.
    storing: Arc<AtomicUsize>,
    /// Number of customers that are waiting until an agent accepts.
    waiting: Arc<AtomicUsize>,
}

/// Increments a counter of pending work and decrements it when dropped.
pub struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn among(all: &Arc<AtomicUsize>) -> Self {
        all.fetch_add(1, Ordering::Relaxed);
        Self(all.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Shared {
    /// Creates the shared state for clients that pause `pace_ms` milliseconds on average.
    pub fn new(judge: &Judge, pace_ms: u64) -> Self {
        Self {
            judge: judge.clone(),
            closing: Arc::default(),
            pace_ms: Arc::new(AtomicU64::new(pace_ms)),
            storing: Arc::default(),
            waiting: Arc::default(),
        }
    }

    /// Starts the wind-down: clients open no new conversations, and slow workloads speed up to
    /// finish the open ones.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Relaxed);
        self.pace_ms
            .fetch_min(CLOSING_PACE_MS_MAX, Ordering::Relaxed);
    }

    /// Returns true if no customer is still waiting for an agent.
    pub fn is_served(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) == 0
    }

    /// Returns true if every call that stores a message has completed and is in the history.
    pub fn is_told(&self) -> bool {
        self.storing.load(Ordering::Relaxed) == 0
    }
}

/// The context of one simulated client: its connections, name and random source.
#[derive(Clone)]
pub struct Ctx {
    /// The client's own random source.
    pub random: Random,
    /// The client's SDK connection.
    pub client: Client,
    /// A second SDK connection with retries disabled.
    once: Client,
    /// State shared with all other clients.
    pub shared: Shared,
    /// The client's name in the history.
    pub name: String,
    /// Maximum number of application-level attempts per call. Each includes the SDK's own retries.
    attempts_max: usize,
    /// Factor by which this client's pauses are shorter than the shared pace.
    haste: u64,
}

/// A client's timeout, retry and endpoint discovery behavior.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Temper {
    /// SDK defaults, without application-level retries.
    Single,
    /// SDK defaults, with application-level retries.
    Plain,
    /// Short timeouts and no application-level retries, which leaves many outcomes unknown.
    Hasty,
    /// Long timeouts, so that even very late responses are received.
    Patient,
    /// Stays on its initial node, as if behind a load balancer with sticky sessions.
    Sticky,
    /// Uses only the nodes of its own site, like a web page served there, without application-level
    /// retries.
    Near,
}

impl Temper {
    fn draw(random: &Random) -> Self {
        match random.below(4) {
            0 => Self::Hasty,
            1 => Self::Patient,
            _ => Self::Plain,
        }
    }

    fn options(self) -> Options {
        let (call_budget, attempt_timeout) = match self {
            Self::Plain | Self::Single => return Options::default(),
            Self::Sticky | Self::Near => {
                return Options {
                    learn_endpoints: false,
                    ..Options::default()
                };
            }
            Self::Hasty => (Duration::from_millis(1_500), Duration::from_millis(700)),
            Self::Patient => (Duration::from_secs(60), Duration::from_secs(30)),
        };
        Options {
            call_budget,
            attempt_timeout,
            ..Options::default()
        }
    }

    fn attempts_max(self) -> usize {
        match self {
            Self::Plain => 6,
            Self::Single | Self::Hasty | Self::Sticky | Self::Near => 1,
            Self::Patient => 3,
        }
    }
}

/// A client's main loop, given its context, its site name and the routing parameters.
type Life = fn(Ctx, String, Size<'static>) -> BoxFuture<'static, ()>;

/// Starts the clients of every site, on one host per site, and returns those hosts.
pub fn start(
    world: &mut World,
    cluster: &Cluster,
    params: &Params,
    shared: &Shared,
) -> Vec<HostId> {
    let mut hosts = Vec::new();
    for (site, site_name) in SITES.iter().enumerate().take(params.sites.len()) {
        let host = world.add_host(&format!("clients-{}", site_name));
        let addresses = cluster.api_addresses(site);
        let own = cluster.nodes().iter().filter(|node| node.site == site);
        let own: Vec<String> = own.map(|node| cluster.api_address(node.host)).collect();
        let (shared, customers) = (shared.clone(), params.customers);
        let size = size_of(params);
        let agents = if params.unstaffed == Some(site) {
            0
        } else {
            AGENTS
        };
        let agent: Life = match params.is_crowded {
            true => |ctx, _, _| Box::pin(agents::run_in_shifts(ctx)),
            false => |ctx, _, _| Box::pin(agents::run(ctx)),
        };
        world.start(host, MemoryDisk::default(), move |env| async move {
            let spawn = |name: String, life: Life| {
                let temper = Temper::draw(&env.random);
                let ctx = Ctx::new(&env, &addresses, &shared, (&name, temper));
                let task = life(ctx, (*site_name).to_owned(), size);
                env.edge.spawn("client", task).detach();
            };
            for number in 0..customers {
                spawn(format!("c{site}-{number}"), |ctx, site, _| {
                    Box::pin(customers::run(ctx, site))
                });
            }
            for number in 0..agents {
                spawn(agent_name(site_name, number), agent);
            }
            spawn(format!("reader-{site}"), |ctx, _, _| {
                Box::pin(readers::run(ctx))
            });
            spawn(format!("staff-{site}"), |ctx, site, size| {
                Box::pin(staff::run(ctx, site, size))
            });
            let near = Ctx::new(&env, &own, &shared, (&format!("near-{site}"), Temper::Near));
            let passing = customers::pass_by(near, (*site_name).to_owned());
            env.edge.spawn("client", passing).detach();
            for (number, address) in own.into_iter().enumerate() {
                let name = format!("sticky-{site}-{number}");
                let ctx = Ctx::new(&env, &[address], &shared, (&name, Temper::Sticky));
                env.edge
                    .spawn("client", readers::run_sticky(ctx, site))
                    .detach();
            }
            std::future::pending::<()>().await;
        });
        hosts.push(host);
    }
    hosts
}

impl Ctx {
    /// Creates a named client for the nodes at `addresses`, which are in order of preference.
    pub fn new(
        env: &Env,
        addresses: &[String],
        shared: &Shared,
        (name, temper): (&str, Temper),
    ) -> Self {
        let random = env.random.fork();
        let ids = random.fork();
        let (network, lane) = (env.network.clone(), env.edge.clone());
        let seams = Seams {
            dial: Arc::new(move |address: String| {
                let network = network.clone();
                async move { Ok(Box::new(network.dial(&address).await?) as BoxIo) }
            }),
            source: Arc::new(move || ids.next_u64()),
            spawn: Arc::new(move |name: &'static str, task| lane.spawn(name, task).detach()),
        };
        let connect = |options: Options| {
            Client::connect_with(addresses.to_vec(), options, seams.clone())
                .expect("simulated host addresses should be valid")
        };
        let single = Options {
            attempts: 1,
            ..temper.options()
        };
        Self {
            random,
            client: connect(temper.options()),
            once: connect(single),
            shared: shared.clone(),
            name: name.to_owned(),
            attempts_max: temper.attempts_max(),
            haste: 1,
        }
    }

    /// Returns this client with its pauses shortened by a factor of `speedup`.
    fn in_haste(self, haste: u64) -> Self {
        Self { haste, ..self }
    }

    /// Returns the run's checker.
    pub fn judge(&self) -> &Judge {
        &self.shared.judge
    }

    /// Returns true if the run is winding down and no new conversations should be opened.
    pub fn closing(&self) -> bool {
        self.shared.closing.load(Ordering::Relaxed)
    }

    /// Marks a message as in flight until the guard is dropped. Other clients may read the message
    /// before its send is in the history.
    pub fn storing(&self) -> Counted {
        Counted::among(&self.shared.storing)
    }

    /// Marks a customer as waiting for an agent until the guard is dropped.
    fn waiting(&self) -> Counted {
        Counted::among(&self.shared.waiting)
    }

    /// Returns the mean pause between two actions, in milliseconds.
    fn pace_ms(&self) -> u64 {
        self.shared.pace_ms.load(Ordering::Relaxed)
    }

    /// Sleeps for a random time that averages the client's pace.
    pub async fn pause(&self) {
        let most = (2 * self.pace_ms() / self.haste).max(1);
        sleep(Duration::from_millis(self.random.below(most) + 1)).await;
    }

    /// Returns true with probability `1 / times`.
    fn once_in(&self, times: u64) -> bool {
        self.random.below(times) == 0
    }

    /// Returns the time on the clock that all clients share, in microseconds.
    pub fn now_us(&self) -> u64 {
        self.judge().now_us()
    }

    /// Reports that a message was acknowledged at `sequence`.
    fn acknowledged(&self, conversation: &str, sequence: u64, request_id: &str) {
        let now_us = self.now_us();
        let judged = self.judge().promises(|promises| {
            promises.acknowledged(now_us, conversation, (sequence, request_id))
        });
        self.judge().check(judged);
    }

    /// Reports a failed send to the checker if the error is a definitive refusal.
    fn not_stored(&self, conversation: &str, request_id: &str, error: &CallError) {
        if outcome_of(error) == Outcome::Refused {
            self.never_stored(conversation, request_id, error);
        }
    }

    /// Reports that a message must never appear, because the cluster rejected it and the client
    /// will not retry.
    fn never_stored(&self, conversation: &str, request_id: &str, error: &CallError) {
        let (now_us, reason) = (self.now_us(), error.reason_name());
        let judged = self
            .judge()
            .promises(|promises| promises.refused(now_us, conversation, request_id, reason));
        self.judge().check(judged);
    }

    /// Reports a violation for `conversation` if the check failed.
    fn judged(&self, conversation: &str, found: Found) {
        if let Err((rule, seen)) = found {
            let subject = format!("conversation {conversation}");
            self.judge().accuse(Violation::new(rule, subject, seen));
        }
    }

    /// If `error` reports that the message was spooled, records that it must eventually be
    /// delivered.
    fn may_be_stored(&self, request_id: &str, error: &CallError) {
        if error.reason == ErrorReason::StoredHere {
            let id = request_id.to_owned();
            self.judge().promises(|promises| promises.stored.insert(id));
        }
    }

    /// Notes that this client closed the conversation, as context for violation reports.
    fn closed(&self, conversation: &str) {
        let now_us = self.now_us();
        self.judge().promises(|promises| {
            promises.tell(now_us, conversation, || format!("ended by {}", self.name));
        });
    }

    /// Starts recording a call. It is added to the history when it completes or is dropped.
    pub fn calling(&self, op: &'static str, conversation: &str, args: Value) -> Calling {
        self.called(self.now_us(), op, conversation, args)
    }

    fn called(&self, called_us: u64, op: &'static str, conversation: &str, args: Value) -> Calling {
        let call = Call {
            id: 0,
            client: self.name.clone(),
            op: op.into(),
            conversation: conversation.to_owned(),
            args,
            call_ns: called_us * 1_000,
            return_ns: None,
            outcome: Outcome::Unknown,
            value: Value::Null,
        };
        Calling::new(self.judge(), call)
    }

    /// Adds an already completed call to the history.
    fn ended(
        &self,
        op: &'static str,
        conversation: &str,
        args: Value,
        called_us: u64,
        end: (Outcome, Value),
    ) {
        self.called(called_us, op, conversation, args).ended(end);
    }
}

/// Maps an error to the call's outcome in the history.
fn outcome_of(error: &CallError) -> Outcome {
    match error.kind {
        Kind::Refused => Outcome::Refused,
        // Even if this attempt definitely failed, an earlier one with the same request ID may have
        // succeeded.
        Kind::Later | Kind::Unreachable | Kind::OutcomeUnknown | Kind::TimedOut | Kind::Defect => {
            Outcome::Unknown
        }
    }
}
