//! Client runtimes: threads that run simulated clients inside a network namespace.
//!
//! Every connection that a client opens originates in its runtime's namespace. The thread stops
//! when the `ClientRuntime` is dropped. Namespaces are created by `wan`, and client behavior is in
//! `load`.

use std::io;
use std::path::PathBuf;
use std::thread::JoinHandle;

use anyhow::Context as _;
use client::ClientDeps;
use platform::{Env, Executor};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use workload::env::{client_deps, client_env};

use crate::testbed::wan;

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
        Ok(Self { env: client_env(handle, seed), stop: Some(stop), thread: Some(thread) })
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

impl Drop for ClientRuntime {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ended = thread.join();
        }
    }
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
