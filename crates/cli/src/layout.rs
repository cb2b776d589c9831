//! `antiphon layout`: manages which sites hold the voters of each cell.
//!
//! Changes are staged first and have no effect until they are applied. `apply` takes the staged
//! version number, so it applies exactly what the operator reviewed. The cluster then moves the
//! voters.

use client::api::stage_layout_request::Change;
use client::api::{self, CellLayout, GetLayoutResponse};
use tokio::time::{Duration, Instant, sleep};

use crate::args::{LayoutApplyArgs, LayoutArgs, LayoutCommand, Output};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{columns, indented, span};
use crate::terminal::{Terminal, staff};

/// The interval between polls while voters are moving.
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub async fn run(args: LayoutArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        LayoutCommand::Show { reach } => show(&Reach::of(&reach)?).await,
        LayoutCommand::History { reach } => history(&Reach::of(&reach)?).await,
        LayoutCommand::Assign {
            cell,
            sites,
            any: _,
            once,
            reach,
        } => {
            let change = Change::Assign(api::CellVotes { cell, sites });
            stage(&Reach::of(&reach)?, change, once.request_id).await
        }
        LayoutCommand::Revert { to, once, reach } => {
            let change = match to {
                Some(version) => Change::Restore(version),
                None => Change::Discard(api::DiscardLayout {}),
            };
            stage(&Reach::of(&reach)?, change, once.request_id).await
        }
        LayoutCommand::Apply(args) => apply(args, terminal).await,
    }
}

async fn look(reach: &Reach) -> Result<GetLayoutResponse, Failure> {
    let operator = reach.client.operator();
    Ok(operator.get_layout(api::GetLayoutRequest {}).await?)
}

async fn show(reach: &Reach) -> Result<Exit, Failure> {
    let layout = look(reach).await?;
    match reach.output {
        Output::Json => json::print("GetLayoutResponse", &layout)?,
        Output::Table => {
            out!("{}", table(&layout));
            say_staged(&layout);
        }
    }
    Ok(Exit::Ok)
}

fn say_staged(layout: &GetLayoutResponse) {
    match layout.staged_version {
        0 => eprintln!(
            "no changes are staged; try: antiphon layout assign CELL --site A --site B --site C"
        ),
        staged => eprintln!(
            "changes are staged but not applied; try: antiphon layout apply --version {staged}, \
             or antiphon layout revert"
        ),
    }
}

fn table(layout: &GetLayoutResponse) -> String {
    let is_staged = layout.staged_version > 0;
    let mut names = vec!["CELL", "HOME", "CURRENT VOTERS", "TARGET VOTERS"];
    names.extend(is_staged.then_some("STAGED VOTERS"));
    let mut table = columns(&names);
    for cell in &layout.cells {
        let otherwise = |sites: &[String], than: &[String]| match sites == than {
            true => "unchanged".to_owned(),
            false => sites.join(", "),
        };
        let mut row = vec![
            cell.cell.clone(),
            cell.home.clone(),
            cell.sites.join(", "),
            otherwise(&cell.wanted, &cell.sites),
        ];
        row.extend(is_staged.then(|| otherwise(&cell.after, &cell.wanted)));
        table.add_row(row);
    }
    indented(&table)
}

async fn history(reach: &Reach) -> Result<Exit, Failure> {
    let layout = look(reach).await?;
    match reach.output {
        Output::Json => json::print("GetLayoutResponse", &layout)?,
        Output::Table if layout.history.is_empty() => {
            eprintln!("no layout has been applied; the cluster has placed all voters automatically; try: \
             antiphon layout show");
        }
        Output::Table => {
            let mut table = columns(&["VERSION>", "APPLIED", "BY", "VOTERS"]);
            for version in &layout.history {
                let age = span(layout.wall_ms.saturating_sub(version.applied_wall_ms));
                let (when, by) = match version.version {
                    0 => ("initial".to_owned(), "-".to_owned()),
                    _ => (format!("{age} ago"), version.staff.clone()),
                };
                let votes = version.votes.iter();
                let votes = votes.map(|one| format!("{}: {}", one.cell, one.sites.join(", ")));
                let votes: Vec<String> = votes.collect();
                table.add_row([version.version.to_string(), when, by, votes.join("; ")]);
            }
            out!("{}", indented(&table));
        }
    }
    Ok(Exit::Ok)
}

async fn stage(reach: &Reach, change: Change, request_id: String) -> Result<Exit, Failure> {
    let request = api::StageLayoutRequest {
        request_id,
        change: Some(change),
        staff: staff(),
    };
    reach.client.operator().stage_layout(request).await?;
    show(reach).await
}

async fn apply(args: LayoutApplyArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.act.reach)?;
    if !args.act.yes {
        eprint!("{}", table(&look(&reach).await?));
    }
    let question = format!("Apply layout version {}?", args.version);
    terminal.confirm(&question, args.act.yes)?;
    let request = api::ApplyLayoutRequest {
        request_id: args.act.once.request_id,
        version: args.version,
        staff: staff(),
    };
    reach.client.operator().apply_layout(request).await?;
    eprintln!(
        "layout version {} is active; moving voters one at a time",
        args.version
    );
    let began = Instant::now();
    let mut said = Vec::new();
    loop {
        // A failed poll may just mean that a leader election is in progress.
        if let Ok(layout) = look(&reach).await {
            let moving: Vec<String> = layout.cells.iter().filter_map(moving).collect();
            if moving.is_empty() {
                eprintln!("all cells match the layout");
                return Ok(Exit::Ok);
            }
            for line in moving.iter().filter(|line| !said.contains(*line)) {
                eprintln!("{line}");
            }
            said = moving;
        }
        if began.elapsed() >= args.act.wait {
            let failure = Failure::still_under_way("voters are still moving", args.act.wait);
            return Err(failure
                .with_reason("STILL_MOVING")
                .with_next("antiphon layout show"));
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Describes the voter changes in progress in a cell, or returns `None` if there are none.
fn moving(cell: &CellLayout) -> Option<String> {
    let new = cell.wanted.iter().filter(|site| !cell.sites.contains(site));
    let old = cell.sites.iter().filter(|site| !cell.wanted.contains(site));
    let (new, old): (Vec<_>, Vec<_>) = (new.cloned().collect(), old.cloned().collect());
    let joined = |sites: &[String]| sites.join(", ");
    match (&new[..], &old[..]) {
        ([], []) => None,
        (new, []) => Some(format!("{}: adding a voter at {}", cell.cell, joined(new))),
        ([], old) => Some(format!("{}: removing the voter at {}", cell.cell, joined(old))),
        (new, old) => Some(format!(
            "{}: {} is replacing {}",
            cell.cell,
            joined(new),
            joined(old)
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn shows_staged_layout_and_describes_voter_moves() {
        let mut cell = CellLayout {
            cell: "fra-c1".into(),
            home: "fra".into(),
            sites: words("fra iad sha"),
            wanted: words("fra iad sha"),
            after: words("fra lon sha"),
        };
        let layout = GetLayoutResponse {
            staged_version: 4,
            cells: vec![cell.clone()],
            ..GetLayoutResponse::default()
        };
        let text = table(&layout);
        assert!(
            text.contains("fra, iad, sha") && text.contains("unchanged"),
            "{text}"
        );
        assert!(text.trim_end().ends_with("fra, lon, sha"), "{text}");
        assert_eq!(moving(&cell), None);
        cell.wanted = cell.after.clone();
        assert_eq!(moving(&cell).unwrap(), "fra-c1: lon is replacing iad");
    }
}
