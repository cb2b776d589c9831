//! `antiphon site`: lists, drains, resumes and replaces sites.
//!
//! Unhealthy sites are listed first. The cluster chooses the replacements for a lost site, and the
//! command reports success only after the old nodes have been removed. Draining is implemented in
//! `drain`.

use std::time::Duration;

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::terminal::Terminal;
use client::api;
use tokio::time::Instant;

use crate::args::{SiteCommand, SiteReplaceArgs, SitesArgs};
use crate::drain::{self, DrainScope};
use crate::node::wait_until_removed;
use crate::status;

pub async fn run(args: SitesArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        SiteCommand::List { conn } => list(&CliConnection::from_args(&conn)?, terminal).await,
        SiteCommand::Drain { drain, spread, now } => {
            let spread = if now { Duration::ZERO } else { spread };
            drain::drain(DrainScope::Site, drain, spread, terminal).await
        }
        SiteCommand::Resume(again) => drain::resume(DrainScope::Site, again).await,
        SiteCommand::Replace(lost) => replace(lost, terminal).await,
    }
}

async fn list(conn: &CliConnection, terminal: Terminal) -> Result<Exit, CliError> {
    conn.show(api::GetStatusRequest {}, |status| out!("{}", status::sites(&status, terminal))).await
}

async fn replace(args: SiteReplaceArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.operation.conn)?;
    let (site, replacement) = (&args.site, &args.replacement);
    let operator = conn.client.operator();
    if !args.operation.yes {
        let status = operator.get_status(api::GetStatusRequest {}).await?;
        terminal.confirm(&replace_prompt(&status, site, replacement), false)?;
    }
    let request = api::ReplaceSiteRequest {
        request_id: args.operation.idempotency.request_id,
        site: site.clone(),
        successor: replacement.clone(),
        requested_by: String::new(),
    };
    let started = Instant::now();
    let replaced = conn.start_operation(request, args.operation.wait).await?;
    eprint!("{}", describe_replacements(&replaced, replacement));
    wait_until_removed(&conn, &replaced.nodes, started, args.operation.wait).await?;
    match conn.output {
        OutputFormat::Json => json::print("ReplaceSiteResponse", &replaced)?,
        OutputFormat::Table => {
            eprintln!(
                "replaced {site}; leadership will move to the replacement within a few minutes"
            )
        }
    }
    Ok(Exit::Ok)
}

/// Builds the confirmation prompt for replacing a site. It names every node that will be removed,
/// so that the operator can spot one that is unreachable only because it is restarting.
fn replace_prompt(status: &api::GetStatusResponse, site: &str, replacement: &str) -> String {
    let is_removed = |node: &&api::NodeView| {
        let stays = replacement.is_empty() && node.reachable;
        node.site == site && !stays
    };
    let nodes = status.nodes.iter().filter(is_removed);
    let nodes: Vec<&str> = nodes.map(|node| node.node.as_str()).collect();
    let nodes = match &nodes[..] {
        [] => "no nodes".to_owned(),
        nodes => nodes.join(", "),
    };
    let by = match replacement {
        "" => "its other nodes",
        by => by,
    };
    format!("Permanently remove {nodes} from the cluster and replace {site} with {by}?")
}

/// Lists, one per line, each new Raft voter and the site that will now normally lead each cell.
fn describe_replacements(replaced: &api::ReplaceSiteResponse, replacement: &str) -> String {
    let votes = replaced.replacements.iter();
    let votes = votes.map(|vote| format!("{} becomes a voter in {}\n", vote.node, vote.group));
    let cells = replaced.cells.iter();
    let cells = cells.map(|cell| format!("the home site of {cell} is now {replacement}\n"));
    votes.chain(cells).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prompt_lists_nodes_to_remove() {
        let node = |name: &str, reachable| api::NodeView {
            node: name.into(),
            site: name[..3].into(),
            reachable,
            ..Default::default()
        };
        let status = api::GetStatusResponse {
            nodes: vec![node("fra-n1", false), node("fra-n2", true), node("sha-n1", false)],
            ..Default::default()
        };
        let prompt = |replacement| replace_prompt(&status, "fra", replacement);
        assert_eq!(
            prompt(""),
            "Permanently remove fra-n1 from the cluster and replace fra with its other nodes?"
        );
        assert!(prompt("lon").starts_with(
            "Permanently remove fra-n1, fra-n2 from the cluster and replace fra with lon?"
        ));
    }

    #[test]
    fn lists_new_voters_and_home_sites() {
        let replaced = api::ReplaceSiteResponse {
            nodes: vec!["fra-n1".into()],
            replacements: vec![api::VoterReplacement {
                group: "sha-c1".into(),
                node: "lon-n1".into(),
            }],
            cells: vec!["fra-c1".into()],
        };
        assert_eq!(
            describe_replacements(&replaced, "lon"),
            "lon-n1 becomes a voter in sha-c1\nthe home site of fra-c1 is now lon\n"
        );
    }
}
