//! Production platform implementations: the system clock, TCP, disk threads and two Tokio runtimes.
//!
//! Each is a thin wrapper with no logic of its own. The node's configuration supplies the settings.

mod coalesced;
mod disk;
mod tcp;
mod usage;

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tokio::runtime::{Builder, Runtime};

pub use disk::RealDisk;
pub use tcp::Tcp;
pub use usage::{ProcessUsage, raise_open_file_limit};

use crate::disk::index::IndexFactory;
use crate::{
    Compute, Env, Executor, MemoryBudget, ProxySettings, Random, TimerClock, Tracer, WallClock,
};

/// The number of reads of records that can wait for the disk at the same time.
const DISK_READ_THREADS: usize = 8;

/// The system's wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl WallClock for SystemClock {
    #[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the production clock")]
    fn now_ms(&self) -> u64 {
        let since = std::time::SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }
}

/// Reads the proxy variables of this process.
#[allow(clippy::disallowed_methods, reason = "by convention, the environment names the proxy")]
pub fn proxy_settings() -> ProxySettings {
    ProxySettings::from_variables(|name| std::env::var(name).ok())
}

/// The thread counts of a production node. Each is at least one.
#[derive(Clone, Copy, Debug)]
pub struct Threads {
    /// Worker threads for the `raft` executor, which runs consensus, log and peer tasks.
    pub raft: usize,
    /// Worker threads for the `edge` executor, which runs client, conversation and all other tasks.
    pub edge: usize,
    /// Threads in the `compute` pool, which runs CPU-bound work.
    pub compute: usize,
}

impl Default for Threads {
    /// Uses half the CPUs for `raft` (at most two), all CPUs but one for `edge`, and one thread for
    /// `compute`.
    ///
    /// On two CPUs, a second thread in either executor would compete with the other executor.
    fn default() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            raft: (processors / 2).clamp(1, 2),
            edge: processors.saturating_sub(1).max(1),
            compute: 1,
        }
    }
}

/// A production environment and the runtimes behind it. Keep it alive as long as the node runs.
pub struct Production {
    env: Env,
    raft: Runtime,
    edge: Runtime,
}

impl Env {
    /// Builds the runtimes, disk threads and compute pool of a production node. `indexes` provides
    /// the index implementation.
    pub fn production(threads: Threads, indexes: Arc<dyn IndexFactory>) -> io::Result<Production> {
        let raft = runtime("raft", threads.raft)?;
        let edge = runtime("edge", threads.edge)?;
        let env = Env {
            clock: Arc::new(SystemClock),
            random: Random::from_os(),
            raft: Executor::new("raft", raft.handle().clone()),
            edge: Executor::new("edge", edge.handle().clone()),
            compute: Compute::threads(threads.compute)?,
            disk_reads: Compute::threads(DISK_READ_THREADS)?,
            network: Arc::new(Tcp),
            proxy: Arc::new(proxy_settings()),
            disk: Arc::new(RealDisk::start()?),
            indexes,
            usage: Arc::new(ProcessUsage::current()),
            memory: MemoryBudget::of(&ProcessUsage::current()),
            tracer: Tracer::default(),
            timer_clock: TimerClock::with_aligned_polls(),
        };
        Ok(Production { env, raft, edge })
    }
}

impl Production {
    /// Returns the environment to pass to the node.
    pub fn env(&self) -> Env {
        self.env.clone()
    }

    /// Runs `future` to completion on the calling thread, in the context of the `edge` runtime.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.edge.block_on(future)
    }

    /// Shuts down both runtimes, waiting up to `grace` for each. Tasks that take longer are
    /// abandoned.
    pub fn shutdown(self, grace: Duration) {
        self.edge.shutdown_timeout(grace);
        self.raft.shutdown_timeout(grace);
    }
}

fn runtime(name: &'static str, threads: usize) -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(threads.max(1))
        .thread_name(name)
        .enable_all()
        .build()
}
