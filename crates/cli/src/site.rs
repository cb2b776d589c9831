//! `antiphon site`: lists, drains, resumes and replaces sites.
//!
//! Unhealthy sites are listed first. The cluster chooses the replacements for a lost site, and the
//! command reports success only after the old nodes have been removed. Draining is implemented in
//! `drain`.

use std::time::Duration;

use client::api;
use tokio::time::Instant;

use crate::args::{Output, SiteCommand, SiteReplaceArgs, SitesArgs};
use crate::empty::{self, Kind};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::node::until_out;
use crate::reach::Reach;
use crate::status;
use crate::terminal::{Terminal, staff};

pub async fn run(args: SitesArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        SiteCommand::List { reach } => list(&Reach::of(&reach)?, terminal).await,
        SiteCommand::Drain { empty, spread, now } => {
            let spread = if now { Duration::ZERO } else { spread };
            empty::drain(Kind::Site, empty, spread, terminal).await
        }
        SiteCommand::Open(again) => empty::resume(Kind::Site, again).await,
        SiteCommand::Replace(lost) => replace(lost, terminal).await,
    }
}

async fn list(reach: &Reach, terminal: Terminal) -> Result<Exit, Failure> {
    let operator = reach.client.operator();
    let status = operator.get_status(api::GetStatusRequest {}).await?;
    match reach.output {
        Output::Json => json::print("GetStatusResponse", &status)?,
        Output::Table => out!("{}", status::sites(&status, terminal)),
    }
    Ok(Exit::Ok)
}

async fn replace(args: SiteReplaceArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.act.reach)?;
    let (site, successor) = (&args.site, &args.successor);
    let operator = reach.client.operator();
    if !args.act.yes {
        let status = operator.get_status(api::GetStatusRequest {}).await?;
        terminal.confirm(&question(&status, (site, successor)), false)?;
    }
    let request = api::ReplaceSiteRequest {
        request_id: args.act.once.request_id,
        site: site.clone(),
        successor: successor.clone(),
        staff: staff(),
    };
    let began = Instant::now();
    let replaced = operator.replace_site(request).await?;
    eprint!("{}", told(&replaced, successor));
    until_out(&reach, &replaced.nodes, (began, args.act.wait)).await?;
    match reach.output {
        Output::Json => json::print("ReplaceSiteResponse", &replaced)?,
        Output::Table => {
            eprintln!("replaced {site}; leadership will move to the replacement within a few minutes")
        }
    }
    Ok(Exit::Ok)
}

/// Builds the confirmation prompt. It names every node that will be removed, because a node that is
/// only restarting is also unreachable.
fn question(status: &api::GetStatusResponse, (site, successor): (&str, &str)) -> String {
    let goes = |node: &&api::NodeView| {
        let stays = successor.is_empty() && node.reachable;
        node.site == site && !stays
    };
    let nodes = status.nodes.iter().filter(goes);
    let nodes: Vec<&str> = nodes.map(|node| node.node.as_str()).collect();
    let nodes = match &nodes[..] {
        [] => "no nodes".to_owned(),
        nodes => nodes.join(", "),
    };
    let by = match successor {
        "" => "its other nodes",
        by => by,
    };
    format!("Permanently remove {nodes} from the cluster and replace {site} with {by}?")
}

/// Lists each new voter and each cell's new home site, one per line.
fn told(replaced: &api::ReplaceSiteResponse, successor: &str) -> String {
    let votes = replaced.votes.iter();
    let votes = votes.map(|vote| format!("{} becomes a voter in {}\n", vote.node, vote.group));
    let cells = replaced.cells.iter();
    let cells = cells.map(|cell| format!("the home site of {cell} is now {successor}\n"));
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
            nodes: vec![
                node("fra-n1", false),
                node("fra-n2", true),
                node("sha-n1", false),
            ],
            ..Default::default()
        };
        let asked = |successor| question(&status, ("fra", successor));
        assert_eq!(
            asked(""),
            "Permanently remove fra-n1 from the cluster and replace fra with its other nodes?"
        );
        assert!(
            asked("lon")
                .starts_with("Permanently remove fra-n1, fra-n2 from the cluster and replace fra with lon?")
        );
    }

    #[test]
    fn lists_new_voters_and_home_sites() {
        let replaced = api::ReplaceSiteResponse {
            nodes: vec!["fra-n1".into()],
            votes: vec![api::VotePassedOn {
                group: "sha-c1".into(),
                node: "lon-n1".into(),
            }],
            cells: vec!["fra-c1".into()],
        };
        assert_eq!(
            told(&replaced, "lon"),
            "lon-n1 becomes a voter in sha-c1\nthe home site of fra-c1 is now lon\n"
        );
    }
}
