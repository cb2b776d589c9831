//! Runs a node as a process: logging, signal handling and shutdown.
//!
//! The first SIGTERM or SIGINT drains the node and exits with status 0. A second one exits
//! immediately. SIGHUP reloads the configuration. Draining is implemented in the `server` crate.

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::Duration;

use node::config::Layered;
use node::log::{Logs, Place, subscriber};
use node::{Config, Node, Process};
use runtime::real::{Production, Threads};
use runtime::{Env, Lane};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::{Exit, Failure};
use crate::local::of_node;
use crate::local::settings::{self, Layers};

/// How long to wait for remaining tasks after a node shuts down.
const LANES_GRACE: Duration = Duration::from_millis(500);
/// The conventional exit status of a process terminated by SIGINT.
const INTERRUPTED: i32 = 130;

/// Runs a node until it receives a termination signal or fails. SIGHUP reloads the configuration
/// from `layers`.
pub fn run(layered: Layered, layers: Layers) -> Result<Exit, Failure> {
    let config = &layered.config;
    let process = Process {
        logs: Some(start_log(config, Place::of(config))?),
        settings: Some(Arc::new(layers)),
    };
    let production = node::production(Threads::default())?;
    let ended = production.block_on(serve(layered, production.env(), process));
    production.shutdown(LANES_GRACE);
    ended
}

/// Installs the node's logger as the global tracing subscriber.
pub fn start_log(config: &Config, place: Place) -> Result<Logs, Failure> {
    let terminal = std::io::stderr().is_terminal();
    let (subscriber, logs) = subscriber(config, place, terminal, std::io::stderr)
        .map_err(|error| settings::invalid(&error.to_string()))?;
    tracing::subscriber::set_global_default(subscriber)
        .map_err(|error| Failure::plain(error.to_string()))?;
    // A panic message may contain customer text, so only its source location is logged.
    runtime::panics::log_places();
    Ok(logs)
}

/// Shuts down the executors, giving their tasks a short grace period.
pub fn end(production: Production) {
    production.shutdown(LANES_GRACE);
}

async fn serve(layered: Layered, env: Env, process: Process) -> Result<Exit, Failure> {
    let mut signals = Signals::listen()?;
    let mut hangup = signal(SignalKind::hangup())?;
    let starting = node::run_in(layered, env.clone(), process);
    let node = tokio::select! {
        biased;
        () = signals.next() => return Ok(Exit::Ok),
        started = starting => started.map_err(of_node)?,
    };
    announce(&node);
    let ended = loop {
        tokio::select! {
            biased;
            () = signals.next() => break Ok(Exit::Ok),
            error = node.failure() => break Err(Failure::plain(error.to_string())),
            // The reload logs its own result, and there is no caller to return it to.
            _ = hangup.recv() => drop(node.reload("SIGHUP")),
        }
    };
    signals.exit_at_the_next(&env.edge);
    node.shutdown().await;
    ended
}

/// Prints the `ready` line, which scripts wait for to know that the API is listening.
fn announce(node: &Node) {
    let addresses = node.addresses();
    let name = &node.identity().node_name;
    let admin = addresses
        .admin
        .map_or_else(|| "off".to_owned(), |address| address.to_string());
    eprintln!(
        "ready api={} peer={} admin={admin} node={name}",
        addresses.api, addresses.peer
    );
}

/// A listener for SIGTERM and SIGINT.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// Installs handlers for both signals.
    pub fn listen() -> Result<Self, Failure> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for either signal.
    pub async fn next(&mut self) {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }

    /// Spawns a task that exits the process immediately on the next signal.
    pub fn exit_at_the_next(mut self, lane: &Lane) {
        let exit = async move {
            self.next().await;
            std::process::exit(INTERRUPTED);
        };
        lane.spawn("second signal", exit).detach();
    }
}
