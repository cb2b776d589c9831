//! Simulates many hosts on one thread. Each has its own Tokio runtime, monotonic clock, wall clock
//! and network address.
//!
//! Time advances in ticks. In each tick the network delivers due packets and then every host runs
//! until it is idle. A host that has received nothing may run a few ticks late. The same seed
//! always gives the same execution.
//!
//! A frozen host does not run, so its socket buffers fill, and its clock jumps forward when it
//! wakes. Terminating a host drops all of its tasks. After a power cut, its peers are not notified.
//!
//! The processes on the hosts come from `cluster` and `load`, and the faults from `faults`.

mod classify;
mod clock;
mod conn;
mod net;
mod pipe;
#[cfg(test)]
mod world_test;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use platform::memory::{ConstantUsage, MemoryDisk, MemoryIndexes};
use platform::{Compute, Env, Executor, Random, TimerClock, Tracer};
use tokio::runtime::Runtime;

pub use clock::{BEGIN_MS, SimClock};
pub use net::{Link, MILLION, Net, NetworkStats, address};
pub use pipe::HostId;

use crate::trace::Trace;
use conn::HostNet;

/// Microseconds per millisecond.
const MS_US: u64 = 1_000;
/// The denominator for drift in parts per million.
const PPM: i64 = 1_000_000;

/// The way in which a host's process is terminated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Termination {
    /// The process is killed. The kernel closes its connections and keeps its file writes.
    Killed,
    /// The host loses power. Peers are not notified and unsynced writes are lost.
    PowerCut,
}

/// The simulated hosts, their network and the global clock.
pub struct World {
    net: Net,
    hosts: Vec<Host>,
    order: Random,
    random: Random,
    now_us: u64,
    tick_ms: u64,
    trace: Trace,
}

struct Host {
    name: String,
    span: tracing::Span,
    runtime: Option<Runtime>,
    clock: SimClock,
    frozen: bool,
    /// Time spent frozen, in milliseconds. It is added to the monotonic clock when the host wakes.
    frozen_ms: u64,
    /// Simulated time that the host has yet to run, in milliseconds.
    behind_ms: u64,
    /// Time since the host last had a network event, in milliseconds.
    idle_ms: u64,
    /// Drift rate of the monotonic clock in parts per million. `drifted` accumulates it in
    /// millionths of a millisecond.
    drift_ppm: i64,
    drifted: i64,
}

impl World {
    /// Creates a world with no hosts. `window` is the number of bytes that a connection may have in
    /// flight per direction.
    pub fn new(seed: u64, tick_ms: u64, window: usize, trace: Trace) -> Self {
        let random = Random::from_seed(seed);
        Self {
            net: Net::new(random.next_u64(), window, trace.clone()),
            hosts: Vec::new(),
            order: random.fork(),
            random,
            now_us: 0,
            tick_ms: tick_ms.max(1),
            trace,
        }
    }

    /// Returns the simulated network.
    pub fn net(&self) -> &Net {
        &self.net
    }

    /// Returns the simulated time since the start, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.now_us / MS_US
    }

    /// Adds a host with no running process.
    pub fn add_host(&mut self, name: &str) -> HostId {
        self.hosts.push(Host {
            name: name.to_owned(),
            span: tracing::error_span!("host", name),
            runtime: None,
            clock: SimClock::default(),
            frozen: false,
            frozen_ms: 0,
            behind_ms: 0,
            idle_ms: 0,
            drift_ppm: 0,
            drifted: 0,
        });
        self.net.add_host()
    }

    /// Returns the number of hosts.
    pub fn hosts(&self) -> usize {
        self.hosts.len()
    }

    /// Returns true if the host has a process, even a frozen one.
    pub fn is_up(&self, host: HostId) -> bool {
        self.hosts[host].runtime.is_some()
    }

    /// Returns true if the host is frozen.
    pub fn is_frozen(&self, host: HostId) -> bool {
        self.hosts[host].frozen
    }

    /// Returns the host's wall clock.
    pub fn clock(&self, host: HostId) -> &SimClock {
        &self.hosts[host].clock
    }

    /// Sets the drift rate of the host's monotonic and wall clocks from now on, in parts per
    /// million.
    pub fn set_drift_ppm(&mut self, host: HostId, drift_ppm: i64) {
        self.hosts[host].drift_ppm = drift_ppm;
        self.hosts[host].clock.set_drift_ppm(drift_ppm);
    }

    /// Starts a process on a host with exclusive use of `disk`. Any previous process must have been
    /// terminated.
    ///
    /// # Panics
    /// Panics if the Tokio runtime cannot be created.
    pub fn start<F>(&mut self, host: HostId, disk: MemoryDisk, process: impl FnOnce(Env) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.net.power_on(host);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a current-thread runtime should build without OS resources");
        let handle = runtime.handle().clone();
        let at = &mut self.hosts[host];
        let env = Env {
            clock: Arc::new(at.clock.clone()),
            random: Random::from_seed(self.random.next_u64()),
            raft: Executor::new("raft", handle.clone()),
            edge: Executor::new("edge", handle),
            compute: Compute::inline(),
            disk_reads: Compute::inline(),
            network: Arc::new(HostNet::new(&self.net, host)),
            disk: Arc::new(disk),
            indexes: Arc::new(MemoryIndexes),
            usage: Arc::new(ConstantUsage),
            memory: platform::MemoryBudget::default(),
            proxy: Arc::default(),
            tracer: Tracer::default(),
            timer_clock: TimerClock::default(),
        };
        let env = env.with_span(&at.span);
        env.edge.clone().spawn("process", process(env)).detach();
        at.runtime = Some(runtime);
        (at.frozen, at.frozen_ms, at.drifted) = (false, 0, 0);
        (at.behind_ms, at.idle_ms) = (0, 0);
        self.trace.record(self.now_us, || format!("start {}", self.hosts[host].name));
    }

    /// Terminates the process on a host.
    pub fn terminate(&mut self, host: HostId, end: Termination) {
        if end == Termination::PowerCut {
            self.net.power_off(host);
        }
        self.trace.record(self.now_us, || format!("end {} {end:?}", self.hosts[host].name));
        let at = &mut self.hosts[host];
        at.frozen = false;
        // Dropping the runtime drops every task, along with its connections and files.
        drop(at.runtime.take());
    }

    /// Suspends a host until `wake` is called.
    pub fn freeze(&mut self, host: HostId) {
        self.hosts[host].frozen = true;
        self.trace.record(self.now_us, || format!("freeze {}", self.hosts[host].name));
    }

    /// Resumes a frozen host. Its clock jumps forward and all pending input becomes available
    /// immediately.
    pub fn wake(&mut self, host: HostId) {
        let at = &mut self.hosts[host];
        at.frozen = false;
        let owed = Duration::from_millis(std::mem::take(&mut at.frozen_ms));
        if let Some(runtime) = &at.runtime {
            runtime.block_on(async { tokio::time::advance(owed).await });
        }
        self.trace.record(self.now_us, || format!("wake {}", self.hosts[host].name));
    }

    /// Advances time by one tick.
    pub fn step(&mut self) {
        self.run_ticks(1, 0);
    }

    /// Advances time by at least one tick, skipping ahead by up to `max_ms` while no packet is due.
    ///
    /// Hosts cannot interact until a packet arrives, and running an idle host costs as much as
    /// running a busy one. For the same reason, a host that has received nothing for `max_ms` runs
    /// only once per `max_ms`, even while others are busy.
    pub fn advance(&mut self, max_ms: u64) {
        let tick_us = self.tick_ms * MS_US;
        let max_ticks = (max_ms / self.tick_ms).max(1);
        let next_event_in_us = self.net.next_event_in_us();
        // Stop before the tick in which the next packet arrives, so that it runs separately.
        let ticks = (next_event_in_us.saturating_sub(1) / tick_us).clamp(1, max_ticks);
        self.run_ticks(ticks, max_ms);
    }

    /// Advances time by `ticks`. Afterward, every host lags by less than `behind_ms`, and hosts
    /// with recent network events do not lag at all.
    fn run_ticks(&mut self, ticks: u64, behind_ms: u64) {
        let ms = ticks * self.tick_ms;
        self.now_us += ms * MS_US;
        for host in self.net.run_until(self.now_us) {
            if let Some(host) = self.hosts.get_mut(host) {
                host.idle_ms = 0;
            }
        }
        let first = self.order.below(self.hosts.len() as u64) as usize;
        for offset in 0..self.hosts.len() {
            let at = (first + offset) % self.hosts.len();
            let host = &mut self.hosts[at];
            host.clock.set_us(self.now_us);
            host.behind_ms += ms;
            if host.idle_ms < behind_ms || host.behind_ms >= behind_ms {
                let behind_ms = std::mem::take(&mut host.behind_ms);
                host.run(behind_ms);
            }
            host.idle_ms += ms;
        }
    }
}

impl Host {
    fn run(&mut self, tick_ms: u64) {
        let Some(runtime) = &self.runtime else {
            return;
        };
        if self.frozen {
            self.frozen_ms += tick_ms;
            return;
        }
        self.drifted += self.drift_ppm * tick_ms as i64;
        let whole = self.drifted / PPM;
        let ms = (tick_ms as i64 + whole).max(0);
        self.drifted -= (ms - tick_ms as i64) * PPM;
        if ms > 0 {
            runtime.block_on(async { tokio::time::sleep(Duration::from_millis(ms as u64)).await });
        }
    }
}
