//! `antiphon status`: shows the state of the whole cluster on one screen.
//!
//! The second line reports overall health, and the exit code is 3 if the cluster needs attention.
//! `view` renders the sections.

mod kept;
mod view;

pub use view::sites;

use std::time::Duration;

use client::CallError;
use client::api::{self, Health};

use crate::args::{Output, StatusArgs};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::terminal::Terminal;

/// The interval between refreshes with `--watch`.
const WATCH_EVERY: Duration = Duration::from_secs(1);
/// How long `--watch` waits for a response before it replaces the stale screen with an error. This
/// is shorter than the client's own retry budget.
const WATCH_PATIENCE: Duration = Duration::from_secs(3);

pub async fn run(reach: &Reach, args: &StatusArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let operator = reach.client.operator();
    let ask = || operator.get_status(api::GetStatusRequest {});
    if !args.watch {
        let status = ask().await?;
        print(reach.output, &status, terminal)?;
        return Ok(exit_of(&status));
    }
    loop {
        let seen = in_time(WATCH_PATIENCE, ask()).await;
        terminal.clear();
        match seen {
            Ok(status) => print(reach.output, &status, terminal)?,
            Err(failure) => eprint!("{}", failure.render(terminal)),
        }
        tokio::time::sleep(WATCH_EVERY).await;
    }
}

/// Awaits `call` and returns an `UNREACHABLE` error if it does not complete within `timeout`.
pub async fn in_time<T>(
    patience: Duration,
    asked: impl Future<Output = Result<T, CallError>>,
) -> Result<T, Failure> {
    match tokio::time::timeout(patience, asked).await {
        Ok(answer) => answer.map_err(Failure::from),
        Err(_) => {
            let seconds = patience.as_secs();
            let failure = Failure::plain(format!("no response from any node for {seconds} s"));
            Err(failure
                .with_reason("UNREACHABLE")
                .with_exit(Exit::Unreachable)
                .with_next("waiting for the automatic retry, or --addr A,B,C to use other nodes"))
        }
    }
}

fn print(
    output: Output,
    status: &api::GetStatusResponse,
    terminal: Terminal,
) -> Result<(), Failure> {
    match output {
        Output::Json => json::print("GetStatusResponse", status)?,
        Output::Table => out!("{}", view::screen(status, terminal)),
    }
    Ok(())
}

fn exit_of(status: &api::GetStatusResponse) -> Exit {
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
        let failure = in_time(WATCH_PATIENCE, never).await.unwrap_err();
        assert_eq!(failure.exit, Exit::Unreachable);
        assert_eq!(failure.sentence, "no response from any node for 3 s");
    }
}
