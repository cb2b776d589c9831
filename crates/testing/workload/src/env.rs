//! The platform services of simulated clients, and how those clients open connections.

use std::io;
use std::sync::Arc;

use client::{BoxIo, ClientDeps, Dial};
use platform::memory::{MemoryDisk, MemoryIndexes};
use platform::real::{ProcessUsage, SystemClock, Tcp};
use platform::{Compute, Env, Executor, Network, Random, TimerClock, Tracer};
use tokio::runtime::Handle;

/// Returns the real clock and network, for clients whose tasks run on the runtime of `handle`.
pub fn client_env(handle: Handle, seed: u64) -> Env {
    let executor = Executor::new("clients", handle);
    Env {
        clock: Arc::new(SystemClock),
        random: Random::from_seed(seed),
        raft: executor.clone(),
        edge: executor,
        compute: Compute::inline(),
        disk_reads: Compute::inline(),
        network: Arc::new(Tcp),
        disk: Arc::new(MemoryDisk::default()),
        indexes: Arc::new(MemoryIndexes),
        usage: Arc::new(ProcessUsage::current()),
        memory: platform::MemoryBudget::default(),
        proxy: Arc::default(),
        tracer: Tracer::default(),
        timer_clock: TimerClock::default(),
    }
}

/// Returns client dependencies that open and drive connections on the runtime of `env`, and so in its
/// network namespace, whichever thread calls the client.
pub fn client_deps(env: &Env) -> ClientDeps {
    let dial = dial_over(env.network.clone());
    let dialer = env.edge.clone();
    let spawner = env.edge.clone();
    let ids = env.random.fork();
    ClientDeps {
        dial: Arc::new(move |address: String| {
            let dialed = dialer.spawn("dial", dial.dial(address));
            async move { dialed.await.map_err(io::Error::other)? }
        }),
        random: Arc::new(move || ids.next_u64()),
        spawn: Arc::new(move |name: &'static str, task| spawner.spawn(name, task).detach()),
    }
}

/// Opens connections over `network`, from the calling task.
pub fn dial_over(network: Arc<dyn Network>) -> Arc<dyn Dial> {
    Arc::new(move |address: String| {
        let network = network.clone();
        async move { io::Result::Ok(Box::new(network.dial(&address).await?) as BoxIo) }
    })
}
