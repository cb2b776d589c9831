//! `antiphon status`: shows the state of the whole cluster on one screen.
//!
//! The second line reports overall health, and the exit code is 3 if the cluster needs attention.
//! `view` renders the sections.

mod retention;
mod view;

pub use view::sites;

use std::time::Duration;

use client::CallError;
use client::api::{self, Health};

use crate::args::{OutputFormat, StatusArgs};
use crate::connection::CliConnection;
use crate::error::{CliError, Exit};
use crate::json;
use crate::terminal::Terminal;

/// The interval between refreshes with `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// How long `--watch` waits for a response before it replaces the stale screen with an error. This
/// is shorter than the client's own retry budget.
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn run(
    conn: &CliConnection,
    args: &StatusArgs,
    terminal: Terminal,
) -> Result<Exit, CliError> {
    let operator = conn.client.operator();
    let fetch = || operator.get_status(api::GetStatusRequest {});
    if !args.watch {
        let status = fetch().await?;
        print(conn.output, &status, terminal)?;
        return Ok(exit_for_health(&status));
    }
    loop {
        let result = with_timeout(WATCH_TIMEOUT, fetch()).await;
        terminal.clear();
        match result {
            Ok(status) => print(conn.output, &status, terminal)?,
            Err(failure) => eprint!("{}", failure.render(terminal)),
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Awaits `call` and returns an `UNREACHABLE` error if it does not complete within `timeout`.
pub async fn with_timeout<T>(
    timeout: Duration,
    call: impl Future<Output = Result<T, CallError>>,
) -> Result<T, CliError> {
    match tokio::time::timeout(timeout, call).await {
        Ok(response) => response.map_err(CliError::from),
        Err(_) => {
            let seconds = timeout.as_secs();
            let failure = CliError::new(format!("no response from any node for {seconds} s"));
            Err(failure
                .with_reason("UNREACHABLE")
                .with_exit(Exit::Unreachable)
                .with_hint("waiting for the automatic retry, or --addr A,B,C to use other nodes"))
        }
    }
}

fn print(
    output: OutputFormat,
    status: &api::GetStatusResponse,
    terminal: Terminal,
) -> Result<(), CliError> {
    match output {
        OutputFormat::Json => json::print("GetStatusResponse", status)?,
        OutputFormat::Table => out!("{}", view::render(status, terminal)),
    }
    Ok(())
}

fn exit_for_health(status: &api::GetStatusResponse) -> Exit {
    match status.health() {
        Health::Ok => Exit::Ok,
        Health::Degraded | Health::Down | Health::Unspecified => Exit::Degraded,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn watch_reports_timeout_instead_of_stale_status() {
        let never = std::future::pending::<Result<(), CallError>>();
        let failure = with_timeout(WATCH_TIMEOUT, never).await.unwrap_err();
        assert_eq!(failure.exit, Exit::Unreachable);
        assert_eq!(failure.message, "no response from any node for 3 s");
    }
}
