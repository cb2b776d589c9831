//! `antiphon retention purge`, and the wait that it shares with `antiphon customer erase --wait`.

use std::time::Duration;

use admin::retention::v1 as api;
use clap::Args;
use tokio::time::{Instant, sleep};

use crate::support::args::parse_duration;
use crate::support::connection::CliConnection;
use crate::support::date::format_timestamp;
use crate::support::error::{CliError, Exit};
use crate::support::{OutputFormat, json};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a node may be unreachable or lack space before the wait fails. A lost connection returns
/// sooner, and so does the report of a node that has more space now.
const PATIENCE: Duration = Duration::from_secs(10);
const STATUS_HINT: &str = "antiphon retention purge";

/// The flags of a command that can wait for a purge.
#[derive(Args)]
pub(crate) struct WaitArgs {
    /// Purge erased customers from every node's disk now, and return when that is done.
    ///
    /// This also deletes the audit journals. It fails if a node is unreachable or lacks disk space.
    #[arg(long)]
    wait: bool,
    /// How long `--wait` waits, such as 90s, 15m or 2h.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    wait_timeout: Duration,
}

impl WaitArgs {
    /// Starts a purge and waits for it, if the flags ask for that.
    pub(crate) async fn purge(&self, conn: &CliConnection) -> Result<(), CliError> {
        if !self.wait {
            return Ok(());
        }
        let request = api::StartPurgeRequest { request_id: conn.client.request_id() };
        let purge = conn.start_operation(request, self.wait_timeout).await?.purge;
        let started = Instant::now();
        let mut unhindered = started;
        loop {
            let status = conn.poll_operation(api::GetPurgeStatusRequest {}).await?;
            if status.completed >= purge {
                eprintln!("purged the erased data from all nodes");
                return Ok(());
            }
            match obstacle(&status, purge) {
                None => unhindered = Instant::now(),
                Some(message) if unhindered.elapsed() >= PATIENCE => {
                    let error = CliError::new(message).with_exit(Exit::Degraded);
                    return Err(error.with_hint(STATUS_HINT));
                }
                Some(_) => {}
            }
            if started.elapsed() >= self.wait_timeout {
                let what = format!("{} not purged", names_behind(&status, purge, |_| true));
                let error = CliError::still_in_progress(&what, self.wait_timeout);
                return Err(error.with_hint(STATUS_HINT));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Describes why waiting for `purge` is useless until an operator acts.
fn obstacle(status: &api::GetPurgeStatusResponse, purge: u64) -> Option<String> {
    let unreachable = names_behind(status, purge, |node| !node.is_reachable);
    if !unreachable.is_empty() {
        return Some(format!(
            "cannot reach {unreachable}; the erased data stays there until each node returns"
        ));
    }

    let full = status.nodes.iter().find(|node| node.completed < purge && node.lacks_space)?;
    Some(format!("{} lacks space for the purge: {}", full.node, full.waiting_for))
}

/// Returns the names of the selected nodes that have not completed `purge`, separated by commas.
fn names_behind(
    status: &api::GetPurgeStatusResponse,
    purge: u64,
    is_selected: fn(&api::NodePurgeStatus) -> bool,
) -> String {
    let behind = status.nodes.iter().filter(|node| node.completed < purge && is_selected(node));
    Vec::from_iter(behind.map(|node| node.node.as_str())).join(", ")
}

/// Show whether erased customers' bytes are still on any disk, or purge them now.
#[derive(Args)]
pub(super) struct PurgeArgs {
    #[command(flatten)]
    wait: WaitArgs,
}

pub(super) async fn run(conn: &CliConnection, args: PurgeArgs) -> Result<Exit, CliError> {
    args.wait.purge(conn).await?;
    let status = conn.client.call(api::GetPurgeStatusRequest {}).await?;
    match conn.output {
        OutputFormat::Json => json::print("GetPurgeStatusResponse", &status)?,
        OutputFormat::Table => print(&status),
    }
    Ok(if status.is_overdue { Exit::Degraded } else { Exit::Ok })
}

fn print(status: &api::GetPurgeStatusResponse) {
    let due = format_timestamp(status.due_wall_ms);
    match status.due_wall_ms {
        0 => outln!("every erasure has been purged"),
        _ if status.is_overdue => outln!("erased data is still on disk; its purge was due {due}"),
        _ => outln!("erased data is still on disk; its purge is due {due}"),
    }
    for node in status.nodes.iter().filter(|node| node.completed < status.started) {
        let state = match node.waiting_for.as_str() {
            _ if !node.is_reachable => "unreachable",
            "" => "purging",
            reason => reason,
        };
        outln!("{}: {state}", node.node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreachable_node_matters_only_until_it_has_purged() {
        let node = |name: &str, completed, is_reachable| api::NodePurgeStatus {
            node: name.to_owned(),
            completed,
            is_reachable,
            ..Default::default()
        };
        let nodes = vec![node("fra", 1, true), node("iad", 1, false), node("sin", 2, false)];
        let status = api::GetPurgeStatusResponse { nodes, ..Default::default() };
        assert_eq!(names_behind(&status, 2, |node| !node.is_reachable), "iad");
    }
}
