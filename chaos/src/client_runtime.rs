//! Client runtimes: threads that run simulated clients inside a network namespace.
//!
//! Every connection that a client opens originates in its runtime's namespace. The thread stops
//! when the `ClientRuntime` is dropped. Namespaces are created by `wan`, and client behavior is in
//! `load`.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;

use anyhow::Context as _;
use client::{BoxIo, ClientDeps};
use platform::memory::{MemoryDisk, MemoryIndexes};
use platform::real::{ProcessUsage, SystemClock, Tcp};
use platform::{Compute, Env, Executor, Random, TimerClock, Tracer};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::wan;

/// A dedicated thread with its own Tokio runtime.
pub struct ClientRuntime {
    env: Env,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl ClientRuntime {
    /// Starts a runtime in the network namespace at the given path, or in the current namespace if
    /// there is none.
    ///
    /// # Errors
    /// Fails if the thread cannot be started or cannot enter the namespace.
    pub fn start(namespace: Option<PathBuf>, seed: u64) -> anyhow::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let (ready_tx, handle) = std::sync::mpsc::sync_channel(1);
        let thread = spawn(move || {
            let built = build_runtime(namespace);
            let runtime = match built {
                Ok(runtime) => runtime,
                Err(error) => {
                    let _sent = ready_tx.send(Err(error));
                    return;
                }
            };
            let _sent = ready_tx.send(Ok(runtime.handle().clone()));
            // Stop when the sender either signals or is dropped.
            let _ended = runtime.block_on(stopped);
            runtime.shutdown_background();
        })?;
        let handle = handle.recv().context("the client thread exited during startup")??;
        Ok(Self { env: env(handle, seed), stop: Some(stop), thread: Some(thread) })
    }

    /// Returns the platform services, such as the clock and network, for clients on this runtime.
    pub fn env(&self) -> &Env {
        &self.env
    }

    /// Returns the executor that runs this runtime's tasks.
    pub fn executor(&self) -> &Executor {
        &self.env.edge
    }

    /// Returns client dependencies that open and drive connections on this runtime, for a client
    /// that is called from another thread.
    pub fn client_deps(&self) -> ClientDeps {
        client_deps(&self.env)
    }
}

/// Like [`ClientRuntime::client_deps`], for the runtime that has this environment.
pub(crate) fn client_deps(env: &Env) -> ClientDeps {
    let (dial_executor, spawn_executor) = (env.edge.clone(), env.edge.clone());
    let ids = env.random.fork();
    ClientDeps {
        dial: Arc::new(move |address: String| {
            let dialed = dial_executor.spawn("dial", dial(address));
            async move { dialed.await.map_err(io::Error::other)? }
        }),
        random: Arc::new(move || ids.next_u64()),
        spawn: Arc::new(move |name: &'static str, task| spawn_executor.spawn(name, task).detach()),
    }
}

impl Drop for ClientRuntime {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ended = thread.join();
        }
    }
}

async fn dial(address: String) -> io::Result<BoxIo> {
    let network: Arc<dyn platform::Network> = Arc::new(Tcp);
    Ok(Box::new(network.dial(&address).await?) as BoxIo)
}

fn build_runtime(namespace: Option<PathBuf>) -> io::Result<tokio::runtime::Runtime> {
    if let Some(path) = namespace {
        wan::enter(&path)?;
    }
    Builder::new_current_thread().enable_all().build()
}

#[allow(
    clippy::disallowed_methods,
    reason = "the thread needs its own network namespace and is not part of a node"
)]
fn spawn(run: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name("clients".to_owned());
    thread.spawn(run)
}

fn env(handle: Handle, seed: u64) -> Env {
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
