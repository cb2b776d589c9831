//! `antiphon node`: lists, drains, resumes and removes nodes.
//!
//! The cluster decides whether a node can be removed and replaces it as a voter. The command prints
//! each replacement and reports success only after the node has left the cluster. Interrupting the
//! command does not cancel the removal.

use std::time::Duration;

use client::api;
use tokio::time::Instant;

use crate::args::{NodeCommand, NodeRemoveArgs, NodesArgs, Output};
use crate::empty::{self, Kind};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{columns, indented, or_dash, span};
use crate::terminal::{Terminal, staff};

/// The interval between status polls during a removal.
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub async fn run(args: NodesArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        NodeCommand::List { reach } => list(&Reach::of(&reach)?, terminal).await,
        NodeCommand::Drain { empty, spread } => {
            empty::drain(Kind::Node, empty, spread, terminal).await
        }
        NodeCommand::Resume(again) => empty::resume(Kind::Node, again).await,
        NodeCommand::Remove(remove) => take_out(remove, String::new(), terminal).await,
        NodeCommand::Replace { remove, successor } => take_out(remove, successor, terminal).await,
    }
}

async fn list(reach: &Reach, terminal: Terminal) -> Result<Exit, Failure> {
    let operator = reach.client.operator();
    let status = operator.get_status(api::GetStatusRequest {}).await?;
    match reach.output {
        Output::Json => json::print("GetStatusResponse", &status)?,
        Output::Table => out!("{}", rows(&status, terminal)),
    }
    Ok(Exit::Ok)
}

/// Renders one row per node, with unreachable nodes first.
fn rows(status: &api::GetStatusResponse, terminal: Terminal) -> String {
    let mut nodes: Vec<&api::NodeView> = status.nodes.iter().collect();
    nodes.sort_by_key(|node| node.reachable);
    let mut table = columns(&[
        "NODE", "SITE", "STATE", "LEADER OF", "VOTER IN", "UPTIME>", "VERSION",
    ]);
    for node in nodes {
        let state = match (node.leaving, node.reachable) {
            (true, _) => terminal.warn("! leaving"),
            (false, false) => terminal.bad("x unreachable"),
            (false, true) if node.drained.is_some() => terminal.warn("! draining"),
            (false, true) => terminal.good("o up"),
        };
        let up = match node.reachable {
            true => span(node.up_ms),
            false => "-".to_owned(),
        };
        table.add_row([
            node.node.clone(),
            node.site.clone(),
            state,
            groups(status, |group| group.leader == node.node),
            groups(status, |group| votes(group, &node.node)),
            up,
            node.version.clone(),
        ]);
    }
    indented(&table)
}

fn votes(group: &api::GroupView, node: &str) -> bool {
    let mut members = group.members.iter();
    members.any(|member| member.voter && member.node == node)
}

/// Returns the comma-separated names of the groups that match `predicate`.
fn groups(status: &api::GetStatusResponse, holds: impl Fn(&api::GroupView) -> bool) -> String {
    let found = status.groups.iter().filter(|group| holds(group));
    let names: Vec<&str> = found.map(|group| group.group.as_str()).collect();
    or_dash(&names.join(", "))
}

async fn take_out(
    args: NodeRemoveArgs,
    successor: String,
    terminal: Terminal,
) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.act.reach)?;
    let node = &args.node;
    let question =
        format!("Permanently remove node {node} from the cluster? Its ID can never be reused.");
    terminal.confirm(&question, args.act.yes)?;
    let request = api::RemoveNodeRequest {
        request_id: args.act.once.request_id,
        node: node.clone(),
        successor,
        staff: staff(),
    };
    let began = Instant::now();
    let leaving = reach.client.operator().remove_node(request).await?;
    for vote in &leaving.votes {
        eprintln!(
            "{} replaces {node} as a voter in {}",
            vote.node, vote.group
        );
    }
    until_out(&reach, std::slice::from_ref(node), (began, args.act.wait)).await?;
    match reach.output {
        Output::Json => json::print("RemoveNodeResponse", &leaving)?,
        Output::Table => eprintln!("removed {node} from the cluster; its machine is safe to shut down"),
    }
    Ok(Exit::Ok)
}

/// Waits until none of `nodes` is a cluster member.
///
/// # Errors
/// Returns a timeout error if any of them is still a member `within` after `started`.
pub async fn until_out(
    reach: &Reach,
    nodes: &[String],
    (began, within): (Instant, Duration),
) -> Result<(), Failure> {
    loop {
        let left = still_there(reach, nodes).await;
        if left.is_empty() {
            return Ok(());
        }
        if began.elapsed() >= within {
            let what = format!("removal of {} is still in progress", left.join(", "));
            return Err(Failure::still_under_way(&what, within)
                .with_reason("STILL_LEAVING")
                .with_next("antiphon status, to see which nodes the removal is waiting for"));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Returns those of `nodes` that are still cluster members. If the status request fails, for
/// example during a leader election, returns all of them.
async fn still_there(reach: &Reach, nodes: &[String]) -> Vec<String> {
    let operator = reach.client.operator();
    let status = operator.get_status(api::GetStatusRequest {}).await;
    let is_there = |node: &&String| match &status {
        Ok(status) => status.nodes.iter().any(|known| known.node == **node),
        Err(_) => true,
    };
    nodes.iter().filter(is_there).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_row_shows_voter_groups_and_leaving_state() {
        let node = |name: &str, leaving, reachable| api::NodeView {
            node: name.into(),
            site: name[..3].into(),
            leaving,
            reachable,
            ..Default::default()
        };
        let member = |node: &str, voter| api::MemberView {
            node: node.into(),
            voter,
            ..Default::default()
        };
        let group = |name: &str, members| api::GroupView {
            group: name.into(),
            leader: "fra-n1".into(),
            members,
            ..Default::default()
        };
        let status = api::GetStatusResponse {
            nodes: vec![node("fra-n1", false, true), node("sha-n1", true, false)],
            groups: vec![
                group(
                    "control",
                    vec![member("fra-n1", true), member("sha-n1", false)],
                ),
                group("main", vec![member("fra-n1", true), member("sha-n1", true)]),
            ],
            ..Default::default()
        };
        let text = rows(&status, Terminal::plain());
        let lines: Vec<Vec<&str>> = text
            .lines()
            .map(|line| line.split_whitespace().collect())
            .collect();
        assert_eq!(
            lines[1][..6],
            ["sha-n1", "sha", "!", "leaving", "-", "main"]
        );
        assert_eq!(
            lines[2][..8],
            [
                "fra-n1", "fra", "o", "up", "control,", "main", "control,", "main"
            ]
        );
    }
}
