//! Runs a node as a process: logging, signal handling and shutdown.
//!
//! The first SIGTERM or SIGINT drains the node and exits with status 0. A second one exits
//! immediately. SIGHUP reloads the configuration. Draining is implemented in the `server` crate.

use std::io::IsTerminal as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use cli_services::support::error::{CliError, Exit};
use platform::config::{Config, LayeredConfig, LogFormat};
use platform::real::{Production, Threads};
use platform::telemetry::log::{LogContext, LogHandles, LogOptions, subscriber};
use platform::{Env, Executor};
use sd_notify::NotifyState;
use server::{Node, NodeError, ProcessHandles};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::local::settings::{self, ConfigLayers};
use crate::local::{pause, run_failure, systemd};
use crate::permissions::restrict_data_dir;

/// How long to wait for remaining tasks after a node shuts down.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);
/// The conventional exit status of a process terminated by SIGINT.
const SIGINT_EXIT_CODE: i32 = 130;
/// The signal that ends a process when a file, such as its redirected log, exceeds `ulimit -f`.
const SIGXFSZ: SignalKind = SignalKind::from_raw(25);

/// Runs a node until it receives a termination signal or fails. SIGHUP reloads the configuration
/// from `layers`. `on_started` runs once the node has started.
pub fn run(
    layered: LayeredConfig,
    layers: ConfigLayers,
    on_started: impl FnOnce(&Node),
) -> Result<Exit, CliError> {
    let config = &layered.config;
    let context = LogContext { site: config.site.name.clone(), node: config.node_name() };
    let file = layers.path();
    let process = ProcessHandles {
        logs: Some(init_logging(config, context)?),
        settings: Some(Arc::new(layers)),
    };
    if cfg!(debug_assertions) {
        tracing::warn!(
            "this is a debug build, which is slow and reads the console from the source tree; for \
             a real installation, use `cargo install --locked --path crates/apps/cli`"
        );
    }
    let mut on_started = Some(on_started);
    let mut run_node = || {
        let production = server::production(Threads::default())?;
        let started = |node: &Node| on_started.take().into_iter().for_each(|call| call(node));
        let serving = serve(&layered, &file, production.env(), process.clone(), started);
        let result = production.block_on(serving);
        production.shutdown(SHUTDOWN_GRACE);
        result
    };
    let mut may_rebuild = config.node.replace_damaged;
    loop {
        let error = match run_node()? {
            Stop::Signal => return Ok(Exit::Ok),
            Stop::Pause => continue,
            Stop::Failure(error) => error,
        };
        match &*error {
            // A node learns of a rollback while it runs, and can rebuild itself only at startup.
            NodeError::RolledBack { .. } if may_rebuild => may_rebuild = false,
            NodeError::SiteRenamed { .. } => return Err(start_again()),
            // This is no failure, so a service manager does not start the node again.
            NodeError::Removed { .. } | NodeError::Superseded { .. } => {
                systemd::notify(&[NotifyState::Ready, NotifyState::Status(&error.to_string())]);
                eprintln!("{error}");
                return Ok(Exit::Ok);
            }
            _ => return Err(run_failure(&error, config, &file)),
        }
    }
}

/// Replaces this process with the same command, because its logs and metrics carry its site's ID.
/// Returns only if that fails.
fn start_again() -> CliError {
    drop(cli_services::support::stdio::FlushOnDrop);
    let mut args = std::env::args_os();
    let error = Command::new(args.next().unwrap_or_default()).args(args).exec();
    CliError::new(format!("cannot restart with the site's new ID: {error}"))
        .with_hint("the same command")
}

/// Why a node has stopped.
enum Stop {
    Signal,
    /// A command needs its data directory for a while.
    Pause,
    Failure(Arc<NodeError>),
}

/// Installs the node's logger as the global tracing subscriber.
pub fn init_logging(config: &Config, context: LogContext) -> Result<LogHandles, CliError> {
    let terminal = std::io::stderr().is_terminal();
    let options = LogOptions {
        filter: config.log.level.clone(),
        json: match config.log.format {
            LogFormat::Auto => !terminal,
            LogFormat::Text => false,
            LogFormat::Json => true,
        },
        color: terminal,
        context,
    };
    let stderr = cli_services::support::stdio::detach()?;
    let (subscriber, mut logs) = subscriber(options, stderr.clone())
        .map_err(|error| settings::invalid(&error.to_string()))?;
    logs.output = Some(stderr);
    tracing::subscriber::set_global_default(subscriber)
        .map_err(|error| CliError::new(error.to_string()))?;
    // A panic message may contain customer text, so only its source location is logged.
    platform::tasks::panics::install_hook();
    Ok(logs)
}

/// Shuts down the executors, giving their tasks a short grace period.
pub fn shutdown_executors(production: Production) {
    production.shutdown(SHUTDOWN_GRACE);
}

/// Starts a node and waits until it stops.
async fn serve(
    layered: &LayeredConfig,
    file: &Path,
    env: Env,
    process: ProcessHandles,
    on_started: impl FnOnce(&Node),
) -> Result<Stop, CliError> {
    let config = &layered.config;
    let mut signals = ShutdownSignals::listen()?;
    let mut hangup = signal(SignalKind::hangup())?;
    let dir = Path::new(&config.node.data_dir);
    let starting = async {
        pause::ended(dir).await;
        server::run_in_process(layered.clone(), env.clone(), process).await
    };
    let started = tokio::select! {
        biased;
        () = signals.next() => return Ok(Stop::Signal),
        started = starting => started,
    };
    let node = match started {
        Ok(node) => node,
        Err(error @ NodeError::Superseded { .. }) => return Ok(Stop::Failure(Arc::new(error))),
        Err(error) => return Err(run_failure(&error, config, file)),
    };
    if let Some(warning) = restrict_data_dir(dir) {
        tracing::warn!("{warning}");
    }
    on_started(&node);
    print_ready(&node);
    let mut supervision = std::pin::pin!(systemd::supervise(&node, &env));
    let stop = loop {
        tokio::select! {
            biased;
            () = &mut supervision => break Stop::Signal,
            () = signals.next() => break Stop::Signal,
            error = node.failure() => break Stop::Failure(error),
            () = pause::requested(dir) => break Stop::Pause,
            // The reload logs its own result, and there is no caller to return it to.
            _ = hangup.recv() => drop(node.reload("SIGHUP")),
        }
    };
    // Otherwise the process may start the node again.
    if let Stop::Signal = stop {
        systemd::notify(&[NotifyState::Stopping]);
    }
    signals.exit_on_next(&env.edge);
    node.shutdown().await;
    Ok(stop)
}

/// Prints the `ready` line, which scripts wait for to know that the API is listening.
fn print_ready(node: &Node) {
    let addresses = node.addresses();
    let name = &node.identity().node_name;
    let admin = addresses.admin.map_or_else(|| "off".to_owned(), |address| address.to_string());
    eprintln!("ready api={} peer={} admin={admin} node={name}", addresses.api, addresses.peer);
}

/// A listener for SIGTERM and SIGINT.
pub struct ShutdownSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl ShutdownSignals {
    /// Installs handlers for both signals, and ignores SIGXFSZ.
    pub fn listen() -> Result<Self, CliError> {
        // The handler stays installed, so such a write fails with an error instead.
        drop(signal(SIGXFSZ)?);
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
    pub fn exit_on_next(mut self, executor: &Executor) {
        let exit = async move {
            self.next().await;
            std::process::exit(SIGINT_EXIT_CODE);
        };
        executor.spawn("second signal", exit).detach();
    }
}
