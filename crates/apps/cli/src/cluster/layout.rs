//! `antiphon cluster layout`: manages which sites hold the voters of each cell.
//!
//! Changes are staged first and have no effect until they are applied. `apply` takes the staged
//! version number, so it applies exactly what the operator reviewed. The cluster then moves the
//! voters.

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::{format_duration, new_table, render_table};
use cli_services::support::terminal::Terminal;
use client::api::stage_layout_request::Change;
use client::api::{self, CellLayout, GetLayoutResponse};
use tokio::time::{Duration, Instant, sleep};

use crate::args::{LayoutApplyArgs, LayoutArgs, LayoutCommand};

/// The interval between polls while voters are moving.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(args: LayoutArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        LayoutCommand::Show { conn } => show(&CliConnection::from_args(&conn)?).await,
        LayoutCommand::History { conn } => {
            CliConnection::from_args(&conn)?.show(api::GetLayoutRequest {}, print_history).await
        }
        LayoutCommand::Assign { cell, sites, auto: _, idempotency, conn } => {
            let change = Change::Assign(api::CellVoterSites { cell, sites });
            stage(&CliConnection::from_args(&conn)?, change, idempotency.request_id).await
        }
        LayoutCommand::Revert { to, idempotency, conn } => {
            let change = match to {
                Some(version) => Change::Restore(version),
                None => Change::Discard(api::DiscardLayout {}),
            };
            stage(&CliConnection::from_args(&conn)?, change, idempotency.request_id).await
        }
        LayoutCommand::Apply(args) => apply(args, terminal).await,
    }
}

async fn fetch_layout(conn: &CliConnection) -> Result<GetLayoutResponse, CliError> {
    let operator = conn.client.operator();
    Ok(operator.get_layout(api::GetLayoutRequest {}).await?)
}

async fn show(conn: &CliConnection) -> Result<Exit, CliError> {
    conn.show(api::GetLayoutRequest {}, |layout| {
        out!("{}", table(&layout));
        print_staged_hint(&layout);
    })
    .await
}

fn print_staged_hint(layout: &GetLayoutResponse) {
    match layout.staged_version {
        0 => eprintln!(
            "no changes are staged; try: antiphon cluster layout assign CELL --site A --site B --site C"
        ),
        staged => eprintln!(
            "changes are staged but not applied; try: antiphon cluster layout apply --version {staged}, \
             or antiphon cluster layout revert"
        ),
    }
}

fn table(layout: &GetLayoutResponse) -> String {
    let is_staged = layout.staged_version > 0;
    let mut names = vec!["CELL", "HOME", "CURRENT VOTERS", "TARGET VOTERS"];
    names.extend(is_staged.then_some("STAGED VOTERS"));
    let mut table = new_table(&names);
    for cell in &layout.cells {
        let format_if_changed = |sites: &[String], baseline: &[String]| {
            if sites == baseline { "unchanged".to_owned() } else { sites.join(", ") }
        };
        let mut row = vec![
            cell.cell.clone(),
            cell.home.clone(),
            cell.sites.join(", "),
            format_if_changed(&cell.target_sites, &cell.sites),
        ];
        row.extend(is_staged.then(|| format_if_changed(&cell.staged_sites, &cell.target_sites)));
        table.add_row(row);
    }
    render_table(&table)
}

fn print_history(layout: GetLayoutResponse) {
    if layout.history.is_empty() {
        return eprintln!(
            "no layout has been applied; the cluster has placed all voters automatically; try: \
             antiphon cluster layout show"
        );
    }
    let mut table = new_table(&["VERSION>", "APPLIED", "BY", "VOTERS"]);
    for version in &layout.history {
        let age = format_duration(layout.wall_ms.saturating_sub(version.applied_wall_ms));
        let (when, by) = match version.version {
            0 => ("initial".to_owned(), "-".to_owned()),
            _ => (format!("{age} ago"), version.applied_by.clone()),
        };
        let votes = version.voter_sites.iter();
        let votes = votes.map(|entry| format!("{}: {}", entry.cell, entry.sites.join(", ")));
        let votes: Vec<String> = votes.collect();
        table.add_row([version.version.to_string(), when, by, votes.join("; ")]);
    }
    out!("{}", render_table(&table));
}

async fn stage(conn: &CliConnection, change: Change, request_id: String) -> Result<Exit, CliError> {
    let request =
        api::StageLayoutRequest { request_id, change: Some(change), requested_by: String::new() };
    conn.client.operator().stage_layout(request).await?;
    show(conn).await
}

async fn apply(args: LayoutApplyArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.operation.conn)?;
    if !args.operation.yes {
        eprint!("{}", table(&fetch_layout(&conn).await?));
    }
    let question = format!("Apply layout version {}?", args.version);
    terminal.confirm(&question, args.operation.yes)?;
    let request = api::ApplyLayoutRequest {
        request_id: args.operation.idempotency.request_id,
        version: args.version,
        requested_by: String::new(),
    };
    conn.start_operation(request, args.operation.wait).await?;
    eprintln!("layout version {} is active; moving voters one at a time", args.version);
    let started = Instant::now();
    let mut printed = Vec::new();
    loop {
        // A failed poll may just mean that a leader election is in progress.
        if let Ok(layout) = fetch_layout(&conn).await {
            let moving: Vec<String> = layout.cells.iter().filter_map(pending_moves).collect();
            if moving.is_empty() {
                eprintln!("all cells match the layout");
                return Ok(Exit::Ok);
            }
            for line in moving.iter().filter(|line| !printed.contains(*line)) {
                eprintln!("{line}");
            }
            printed = moving;
        }
        if started.elapsed() >= args.operation.wait {
            let failure =
                CliError::still_in_progress("voters are still moving", args.operation.wait);
            return Err(failure
                .with_reason("STILL_MOVING")
                .with_hint("antiphon cluster layout show"));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Describes the voter changes in progress in a cell, or returns `None` if there are none.
fn pending_moves(cell: &CellLayout) -> Option<String> {
    let new = cell.target_sites.iter().filter(|site| !cell.sites.contains(site));
    let old = cell.sites.iter().filter(|site| !cell.target_sites.contains(site));
    let (new, old): (Vec<_>, Vec<_>) = (new.cloned().collect(), old.cloned().collect());
    let joined = |sites: &[String]| sites.join(", ");
    match (&new[..], &old[..]) {
        ([], []) => None,
        (new, []) => Some(format!("{}: adding a voter at {}", cell.cell, joined(new))),
        ([], old) => Some(format!("{}: removing the voter at {}", cell.cell, joined(old))),
        (new, old) => Some(format!("{}: {} is replacing {}", cell.cell, joined(new), joined(old))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site_list(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn shows_staged_layout_and_describes_voter_moves() {
        let mut cell = CellLayout {
            cell: "fra-c1".into(),
            home: "fra".into(),
            sites: site_list("fra iad sha"),
            target_sites: site_list("fra iad sha"),
            staged_sites: site_list("fra lon sha"),
        };
        let layout = GetLayoutResponse {
            staged_version: 4,
            cells: vec![cell.clone()],
            ..GetLayoutResponse::default()
        };
        let text = table(&layout);
        assert!(text.contains("fra, iad, sha") && text.contains("unchanged"), "{text}");
        assert!(text.trim_end().ends_with("fra, lon, sha"), "{text}");
        assert_eq!(pending_moves(&cell), None);
        cell.target_sites = cell.staged_sites.clone();
        assert_eq!(pending_moves(&cell).unwrap(), "fra-c1: lon is replacing iad");
    }
}
