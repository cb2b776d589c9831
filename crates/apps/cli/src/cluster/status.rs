//! `antiphon status`: shows the state of the whole cluster on one screen.
//!
//! The second line reports overall health, and the exit code is 3 if the cluster needs attention.
//! `view` renders the sections, and `wait` implements `--wait`.

mod outside;
mod providers;
mod retention;
mod view;
mod wait;

pub use view::sites;

use std::time::Duration;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::terminal::Terminal;
use cli_services::support::{OutputFormat, json};
use client::CallError;
use client::api::{self, Health, SiteState};

use crate::args::{StatusArgs, WaitState};
use crate::cluster::new_site;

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
    if args.outside {
        return outside::run(conn, &args.conn.nodes, terminal).await;
    }
    let operator = conn.client.operator();
    let fetch = async || {
        let status = operator.get_status(api::GetStatusRequest {}).await;
        status.map(with_transitions).map(with_copies)
    };
    if let Some(WaitState::Healthy) = args.wait {
        let (last, result) = wait::until_healthy(args.timeout, fetch).await;
        if let Some(status) = last {
            print(args, &status, &providers::fetch(conn).await, terminal)?;
            print_new_sites(conn, terminal).await;
        }
        return result.map(|()| Exit::Ok);
    }
    if !args.watch {
        let mut status = fetch().await?;
        let settings = conn.client.call(admin::backup::v1::GetBackupSettingsRequest {});
        let (listed, settings) =
            futures::join!(providers::fetch(conn), with_timeout(providers::TIMEOUT, settings));
        status.notes.extend(settings.iter().filter_map(cli_services::data::backup::note));
        print(args, &status, &listed, terminal)?;
        print_new_sites(conn, terminal).await;
        cli_services::data::backup::warn_if_paused(&settings.unwrap_or_default());
        return Ok(exit_for_health(&status));
    }
    loop {
        let status = with_timeout(WATCH_TIMEOUT, fetch());
        let (result, listed) = futures::join!(status, providers::fetch(conn));
        terminal.clear();
        match result {
            Ok(status) => print(args, &status, &listed, terminal)?,
            Err(failure) => eprint!("{}", failure.render(terminal.for_stderr())),
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

async fn print_new_sites(conn: &CliConnection, terminal: Terminal) {
    if conn.output == OutputFormat::Table {
        out!("{}", new_site::render(&new_site::fetch(conn).await, terminal));
    }
}

/// Marks an otherwise healthy cluster as degraded while a site is returning or voters are changing.
/// The cluster serves normally in the meantime, but it is too early to stop another node.
fn with_transitions(mut status: api::GetStatusResponse) -> api::GetStatusResponse {
    if !status.is_sound() {
        return status;
    }
    let sites = status.stats.iter().flat_map(|stats| &stats.sites);
    let returning = sites
        .filter(|site| matches!(site.state(), SiteState::Down | SiteState::Degraded))
        .map(|site| {
            format!(
                "site {} is recovering: it counts as up after all sites have reached it for 30 s",
                site.site
            )
        });
    let leaving = status.nodes.iter().filter(|node| node.decommissioning);
    let leaving = leaving.map(|node| format!("node {} is being removed", node.node));
    let joint = status.groups.iter().filter(|group| !group.joint_voters.is_empty());
    let joint = joint.map(|group| format!("group {} is changing its voters", group.group));
    let transitions: Vec<String> = returning.chain(leaving).chain(joint).collect();
    if !transitions.is_empty() {
        status.set_health(Health::Degraded);
        status.problems.splice(..0, transitions);
        let next = "antiphon status --wait healthy    wait until the cluster has settled";
        status.next_steps.insert(0, next.to_owned());
    }
    status
}

/// Puts the progress of each node that is copying first, because it explains the other problems. While a
/// node is unreachable or the cluster is down, that is more urgent.
fn with_copies(mut status: api::GetStatusResponse) -> api::GetStatusResponse {
    if status.health() == Health::Down || status.nodes.iter().any(|node| !node.reachable) {
        return status;
    }
    let copying = status.nodes.iter().filter_map(|node| {
        let progress = new_site::describe_copy(node.copying.as_ref()?);
        Some(format!("node {} is copying the data: {progress}", node.node))
    });
    let copying = Vec::from_iter(copying);
    if !copying.is_empty() {
        status.set_health(Health::Degraded);
        status.problems.splice(..0, copying);
    }
    status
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
    args: &StatusArgs,
    status: &api::GetStatusResponse,
    listed: &channels::v1::ListChannelsResponse,
    terminal: Terminal,
) -> Result<(), CliError> {
    match args.conn.output {
        OutputFormat::Json => {
            let mut value = json::to_value("GetStatusResponse", status)?;
            if !listed.channels.is_empty() {
                value["channels"] =
                    json::to_value("ListChannelsResponse", listed)?["channels"].take();
            }
            out!("{value:#}\n");
        }
        OutputFormat::Table => {
            let cluster = view::render(status, args.verbose, terminal);
            out!("{cluster}{}", providers::render(listed, args.verbose, terminal));
        }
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

    #[test]
    fn cluster_is_not_healthy_while_a_site_is_returning() {
        let exit = |state: SiteState| {
            let site = api::SiteView { state: state.into(), ..Default::default() };
            exit_for_health(&with_transitions(api::GetStatusResponse {
                health: Health::Ok.into(),
                stats: Some(api::RealtimeStats { sites: vec![site], ..Default::default() }),
                ..Default::default()
            }))
        };
        assert_eq!(
            [SiteState::Up, SiteState::Degraded, SiteState::Down].map(exit),
            [Exit::Ok, Exit::Degraded, Exit::Degraded]
        );
    }
}
