//! `antiphon node`: lists, drains, resumes and removes nodes, and confirms a node's clock.
//!
//! The cluster decides whether a node can be removed and replaces it as a voter. The command prints
//! each replacement and reports success only after the node has left the cluster. Interrupting the
//! command does not cancel the removal.

use std::collections::BTreeSet;
use std::time::Duration;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::{format_duration, new_table, or_dash, render_table};
use cli_services::support::terminal::Terminal;
use cli_services::support::{OutputFormat, json};
use client::api;
use tokio::time::Instant;

use crate::args::{NodeCommand, NodeRemoveArgs, NodesArgs};
use crate::cluster::drain::{self, DrainScope};

/// The interval between status polls during a removal.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(args: NodesArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        NodeCommand::List { conn } => list(&CliConnection::from_args(&conn)?, terminal).await,
        NodeCommand::Drain { drain, spread } => {
            drain::drain(DrainScope::Node, drain, spread, terminal).await
        }
        NodeCommand::Resume(again) => drain::resume(DrainScope::Node, again).await,
        NodeCommand::Remove(remove) => remove_node(remove, String::new(), terminal).await,
        NodeCommand::Replace { remove, replacement } => {
            remove_node(remove, replacement, terminal).await
        }
        NodeCommand::ConfirmClock { yes, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let question = "Is the clock right? Data that has expired by it is deleted.";
            terminal.confirm(question, yes)?;
            confirm_clock(&conn).await
        }
    }
}

async fn confirm_clock(conn: &CliConnection) -> Result<Exit, CliError> {
    let request = api::ConfirmClockRequest::default();
    conn.show(request, |done| eprintln!("node {} follows its machine's clock", done.node)).await
}

async fn list(conn: &CliConnection, terminal: Terminal) -> Result<Exit, CliError> {
    conn.show(api::GetStatusRequest {}, |status| out!("{}", node_table(&status, terminal))).await
}

/// Renders one row per node, with unreachable nodes first.
fn node_table(status: &api::GetStatusResponse, terminal: Terminal) -> String {
    let mut nodes: Vec<&api::NodeView> = status.nodes.iter().collect();
    nodes.sort_by_key(|node| node.reachable);
    let mut table =
        new_table(&["NODE", "SITE", "STATE", "LEADER OF", "VOTER IN", "UPTIME>", "VERSION", "ID>"]);
    for node in nodes {
        let state = match (node.decommissioning, node.reachable) {
            (true, _) => terminal.warn("! leaving"),
            (false, false) => terminal.bad("x unreachable"),
            (false, true) if node.drained.is_some() => terminal.warn("! draining"),
            (false, true) => terminal.good("o up"),
        };
        let up = if node.reachable { format_duration(node.uptime_ms) } else { "-".to_owned() };
        table.add_row([
            node.node.clone(),
            node.site.clone(),
            state,
            group_names(status, |group| group.leader == node.node),
            group_names(status, |group| is_voter(group, &node.node)),
            up,
            node.version.clone(),
            node.node_id.to_string(),
        ]);
    }
    render_table(&table)
}

fn is_voter(group: &api::GroupView, node: &str) -> bool {
    let mut members = group.members.iter();
    members.any(|member| member.voter && member.node == node)
}

/// Returns the comma-separated names of the Raft groups that match `predicate`.
fn group_names(
    status: &api::GetStatusResponse,
    predicate: impl Fn(&api::GroupView) -> bool,
) -> String {
    let found = status.groups.iter().filter(|group| predicate(group));
    let names: Vec<&str> = found.map(|group| group.group.as_str()).collect();
    or_dash(&names.join(", "))
}

async fn remove_node(
    args: NodeRemoveArgs,
    replacement: String,
    terminal: Terminal,
) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.operation.conn)?;
    let node = &args.node;
    let loss = if args.accept_data_loss { ", and give up the files that only it has" } else { "" };
    let question = format!(
        "Permanently remove node {node} from the cluster{loss}? Its ID can never be reused."
    );
    terminal.confirm(&question, args.operation.yes)?;
    let request = api::RemoveNodeRequest {
        request_id: args.operation.idempotency.request_id,
        node: node.clone(),
        successor: replacement,
        requested_by: String::new(),
        accept_data_loss: args.accept_data_loss,
    };
    let started = Instant::now();
    let leaving = conn.start_operation(request, args.operation.wait).await?;
    for vote in &leaving.replacements {
        eprintln!("{} replaces {node} as a voter in {}", vote.node, vote.group);
    }
    wait_until_removed(&conn, std::slice::from_ref(node), started, args.operation.wait).await?;
    match conn.output {
        OutputFormat::Json => json::print("RemoveNodeResponse", &leaving)?,
        OutputFormat::Table => {
            eprintln!("removed {node} from the cluster; its machine is safe to shut down")
        }
    }
    Ok(Exit::Ok)
}

/// Waits until none of `nodes` is a cluster member, and prints what would keep one for ever.
///
/// # Errors
/// Returns a timeout error if any of them is still a member `within` after `started`.
pub async fn wait_until_removed(
    conn: &CliConnection,
    nodes: &[String],
    started: Instant,
    within: Duration,
) -> Result<(), CliError> {
    let operator = conn.client.operator();
    let mut printed = BTreeSet::new();
    loop {
        let status = operator.get_status(api::GetStatusRequest {}).await.unwrap_or_default();
        let remaining = remaining_members(&status, nodes);
        if remaining.is_empty() {
            return Ok(());
        }

        for problem in only_copy_problems(&status, &remaining) {
            if printed.insert(problem.clone()) {
                eprintln!("waiting: {problem}");
            }
        }

        if started.elapsed() >= within {
            let what = format!("removal of {} is still in progress", remaining.join(", "));
            return Err(CliError::still_in_progress(&what, within)
                .with_reason("STILL_LEAVING")
                .with_hint("antiphon status, to see which nodes the removal is waiting for"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the problems that ask an operator to accept the loss of the files on one of `nodes`.
fn only_copy_problems<'a>(status: &'a api::GetStatusResponse, nodes: &[String]) -> Vec<&'a String> {
    let advises = |problem: &str, node| problem.contains(&format!(" {node} --accept-data-loss"));
    let problems = status.problems.iter();
    problems.filter(|problem| nodes.iter().any(|node| advises(problem, node))).collect()
}

/// Returns those of `nodes` that are still cluster members. Returns all of them if the status is
/// empty, as after a failed request or from a node that has just joined.
fn remaining_members(status: &api::GetStatusResponse, nodes: &[String]) -> Vec<String> {
    let members = &status.nodes;
    let is_member =
        |node: &&String| members.is_empty() || members.iter().any(|known| known.node == **node);
    nodes.iter().filter(is_member).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_row_ends_with_the_numeric_id() {
        let status = api::GetStatusResponse {
            nodes: vec![api::NodeView { node_id: 42, ..Default::default() }],
            ..Default::default()
        };
        let text = node_table(&status, Terminal::plain());
        let last = text.lines().filter_map(|line| line.split_whitespace().last());
        assert_eq!(last.collect::<Vec<_>>(), ["ID", "42"]);
    }

    #[test]
    fn node_row_shows_voter_groups_and_leaving_state() {
        let node = |name: &str, decommissioning, reachable| api::NodeView {
            node: name.into(),
            site: name[..3].into(),
            decommissioning,
            reachable,
            ..Default::default()
        };
        let member =
            |node: &str, voter| api::MemberView { node: node.into(), voter, ..Default::default() };
        let group = |name: &str, members| api::GroupView {
            group: name.into(),
            leader: "fra-n1".into(),
            members,
            ..Default::default()
        };
        let status = api::GetStatusResponse {
            nodes: vec![node("fra-n1", false, true), node("sha-n1", true, false)],
            groups: vec![
                group("control", vec![member("fra-n1", true), member("sha-n1", false)]),
                group("main", vec![member("fra-n1", true), member("sha-n1", true)]),
            ],
            ..Default::default()
        };
        let text = node_table(&status, Terminal::plain());
        let lines: Vec<Vec<&str>> =
            text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(lines[1][..6], ["sha-n1", "sha", "!", "leaving", "-", "main"]);
        assert_eq!(
            lines[2][..8],
            ["fra-n1", "fra", "o", "up", "control,", "main", "control,", "main"]
        );
    }
}
