//! The load generator: chatting customers, waiting customers and agents, each on the client runtime
//! of their site.
//!
//! Messages come from real dialogues, with the sender and a timestamp appended to make each one
//! unique. When a fault is injected, every customer calls immediately instead of finishing their
//! pause, so that the whole outage is observed. Calls are made and recorded by `sim::load` and
//! measured by `metrics`.

mod agents;
mod customers;
mod script;

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use runtime::Task;
use sim::judge::Judge;
use sim::judge::history::Outcome;
use sim::load::{Ctx, Shared, Size, Temper, agent_name, floor_sized};
use tokio::sync::watch;
use tokio::time::{Instant, interval, timeout_at};

use crate::outlet::Outlet;
use crate::scenario::Scenario;
use script::Scripts;
pub use script::{Dialogues, read};

/// Time allowed for opening hundreds of conversations over slow links on a busy machine.
const OPEN_PATIENCE: Duration = Duration::from_secs(120);
/// Time allowed for in-flight calls to finish at the end: the 15 s call budget plus a margin.
const CLOSE_PATIENCE: Duration = Duration::from_secs(25);
/// Interval between progress checks.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The offer timeout in seconds. It is long, like the other timeouts here, so that first offers do
/// not expire.
const OFFER_S: u64 = 60;

/// The dialogue scripts and control signals that all clients of a run share.
#[derive(Clone)]
struct Hall {
    scripts: Arc<Scripts>,
    /// Incremented on each fault.
    pulse: watch::Receiver<u64>,
    /// Set when the load stops.
    stop: watch::Receiver<bool>,
}

/// All simulated customers and agents of a run.
pub struct Crowd {
    shared: Shared,
    hall: Hall,
    pulse: watch::Sender<u64>,
    stop: watch::Sender<bool>,
    customers: Vec<Task<()>>,
    agents: Vec<Task<()>>,
}

/// Returns the routing configuration for a scenario, as TOML.
pub fn floor(scenario: &Scenario) -> String {
    let sites: Vec<&str> = scenario.sites.iter().map(String::as_str).collect();
    let capacity = scenario.load.per_agent * 25;
    let in_line = scenario.load.waiting + scenario.load.leaving;
    floor_sized(&Size {
        sites: &sites,
        offer_s: OFFER_S,
        agents: scenario.agents(),
        capacity: [capacity, capacity],
        waiting_max: in_line.max(100),
        gone: &format!("{}s", scenario.load.gone_s),
    })
}

impl Crowd {
    /// Creates a load generator without any clients.
    pub fn new(scenario: &Scenario, judge: &Judge, dialogues: &Dialogues) -> Self {
        let (pulse, pulses) = watch::channel(0);
        let (stop, stops) = watch::channel(false);
        Self {
            shared: Shared::new(judge, scenario.load.pause_ms),
            hall: Hall {
                scripts: Arc::new(Scripts::new(dialogues)),
                pulse: pulses,
                stop: stops,
            },
            pulse,
            stop,
            customers: Vec::new(),
            agents: Vec::new(),
        }
    }

    /// Returns the state that all clients share, for use by the final readers.
    pub fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Ramps up the load: agents sign in, active customers open conversations and are accepted, and
    /// then the remaining customers queue.
    ///
    /// `addresses` lists the nodes for each site, nearest first. `leader` is the only address that
    /// the `loyal` customers know.
    ///
    /// # Errors
    /// Fails if the clients are not all connected in time.
    pub async fn fill(
        &mut self,
        scenario: &Scenario,
        outlets: &[Outlet],
        addresses: &[Vec<String>],
        leader: &str,
    ) -> anyhow::Result<()> {
        let sites = &scenario.sites;
        for (at, site) in sites.iter().enumerate() {
            for number in 0..scenario.agents() {
                let ctx = self.ctx(
                    &outlets[at],
                    &addresses[at],
                    (&agent_name(site, number), Temper::Single),
                );
                let task = agents::run(ctx, self.hall.clone());
                self.agents.push(outlets[at].lane().spawn("agent", task));
            }
        }
        let load = &scenario.load;
        let everywhere = (sites.as_slice(), outlets, addresses);
        let only_leader = vec![vec![leader.to_owned()]; sites.len()];
        self.add(("talk", load.active, Temper::Single), everywhere);
        self.add(
            ("loyal", load.loyal, Temper::Sticky),
            (sites, outlets, &only_leader),
        );
        self.add(("pass", load.passing, Temper::Single), everywhere);
        let talking = load.active + load.loyal + load.passing;
        self.until("accept", talking).await?;
        self.add(("wait", load.waiting, Temper::Single), everywhere);
        self.until("open", talking + load.waiting).await?;
        // These queue behind the waiting customers, so no queue position changes when they
        // disconnect.
        self.add(("leave", load.leaving, Temper::Single), everywhere);
        self.until("open", talking + load.waiting + load.leaving)
            .await
    }

    /// Starts `count` customers of one kind, distributed round-robin over the sites.
    fn add(
        &mut self,
        (kind, count, temper): (&str, usize, Temper),
        (sites, outlets, addresses): (&[String], &[Outlet], &[Vec<String>]),
    ) {
        for number in 0..count {
            let at = number % sites.len();
            let (site, hall) = (&sites[at], self.hall.clone());
            let name = format!("{kind}-{site}-{number}");
            // Except for `pass` customers, all use the channel account of the site that the faults
            // target, wherever they are located.
            let home = if kind == "pass" { site } else { &sites[0] };
            let site = home.clone();
            let ctx = self.ctx(&outlets[at], &addresses[at], (&name, temper));
            self.hall.scripts.give(&name, number);
            let lane = outlets[at].lane();
            self.customers.push(match kind {
                "wait" => lane.spawn("customer", customers::wait(ctx, site, hall)),
                "leave" => lane.spawn("customer", customers::leave(ctx, site, hall)),
                "pass" => lane.spawn("customer", customers::pass(ctx, site, hall)),
                _ => lane.spawn("customer", customers::talk(ctx, site, hall)),
            });
        }
    }

    fn ctx(&self, outlet: &Outlet, addresses: &[String], who: (&str, Temper)) -> Ctx {
        Ctx::new(outlet.env(), addresses, &self.shared, who)
    }

    /// Waits until `wanted` calls of the given operation have succeeded.
    async fn until(&self, op: &str, wanted: usize) -> anyhow::Result<()> {
        let deadline = Instant::now() + OPEN_PATIENCE;
        let mut look = interval(LOOK_EVERY);
        loop {
            look.tick().await;
            let done = self.shared.judge.history(|history| {
                let such = history.calls().iter();
                such.filter(|call| call.op == op && call.outcome == Outcome::Ok)
                    .count()
            });
            if done >= wanted {
                return Ok(());
            }
            if Instant::now() >= deadline {
                bail!("only {done} of {wanted} `{op}` calls succeeded within {OPEN_PATIENCE:?}");
            }
        }
    }

    /// Signals a fault, so that every customer calls immediately.
    pub fn pulse(&self) {
        self.pulse.send_modify(|count| *count += 1);
    }

    /// Stops all clients after their in-flight calls. Returns the number of clients that did not
    /// stop in time.
    pub async fn end(&mut self) -> usize {
        self.shared.close();
        self.stop.send_replace(true);
        let deadline = Instant::now() + CLOSE_PATIENCE;
        let mut left = 0;
        // Stop customers first. It does not matter if their last messages get no reply.
        for mut task in self.customers.drain(..).chain(self.agents.drain(..)) {
            if timeout_at(deadline, &mut task).await.is_err() {
                task.abort();
                left += 1;
            }
        }
        left
    }
}

impl Hall {
    fn is_over(&self) -> bool {
        *self.stop.borrow()
    }

    /// Waits until a new fault is signaled or the load stops.
    async fn called(&mut self) {
        tokio::select! {
            biased;
            _ = self.stop.wait_for(|stop| *stop) => {}
            _ = self.pulse.changed() => {}
        }
    }
}
