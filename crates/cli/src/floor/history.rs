//! `antiphon routing history` and `antiphon routing revert`: lists and restores earlier versions.
//!
//! A revert shows its changes before prompting, requires the expected version to be active, and
//! creates a new version. The cluster decides how many versions to retain.

use std::path::Path;

use client::api;

use super::{behind, diff, fault_line, not_there, print_changes, unanswered};
use crate::args::Output;
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{columns, indented, span};
use crate::terminal::{Terminal, staff};

/// Lists the retained versions, newest first.
pub async fn history(reach: &Reach) -> Result<Exit, Failure> {
    let listed = list(reach).await?;
    match reach.output {
        Output::Json => json::print("ListFloorPlansResponse", &listed)?,
        Output::Table => {
            out!("{}", table(&listed));
            if let Some(before) = listed.versions.get(1) {
                eprintln!("try: antiphon routing revert --to {}", before.version);
            }
        }
    }
    Ok(Exit::Ok)
}

async fn list(reach: &Reach) -> Result<api::ListFloorPlansResponse, Failure> {
    let request = api::ListFloorPlansRequest {};
    Ok(reach.client.operator().list_floor_plans(request).await?)
}

fn table(listed: &api::ListFloorPlansResponse) -> String {
    let mut table = columns(&["VERSION>", "APPLIED", "BY", "QUEUES>", "AGENTS>", "CHANGES"]);
    for version in &listed.versions {
        let age = listed.wall_ms.saturating_sub(version.applied_wall_ms);
        table.add_row([
            version.version.to_string(),
            format!("{} ago", span(age)),
            version.staff.clone(),
            version.queues.to_string(),
            version.agents.to_string(),
            changed(version),
        ]);
    }
    indented(&table)
}

/// Returns the first change in a version and the number of further changes.
fn changed(version: &api::FloorPlanVersion) -> String {
    let more = version.changes.len().saturating_sub(1) + version.changes_left_out as usize;
    match (version.changes.first(), more) {
        (None, _) => "-".to_owned(),
        (Some(first), 0) => first.clone(),
        (Some(first), more) => format!("{first}, and {more} more"),
    }
}

/// The options of `antiphon routing revert`.
pub struct Wish {
    pub to: Option<u64>,
    pub expect: Option<u64>,
    pub dry_run: bool,
    pub yes: bool,
    pub request_id: String,
}

/// Applies the content of an earlier version as a new version.
pub async fn revert(reach: &Reach, wish: Wish, terminal: Terminal) -> Result<Exit, Failure> {
    let (to, in_force) = target(&list(reach).await?, wish.to)?;
    let expected = wish.expect.unwrap_or(in_force);
    let operator = reach.client.operator();
    let toml = operator
        .get_floor_plan(api::GetFloorPlanRequest { version: to })
        .await?
        .toml;
    let request = api::CheckFloorPlanRequest { toml };
    let checked = operator.check_floor_plan(request).await?;
    if wish.dry_run {
        match reach.output {
            Output::Json => json::print("CheckFloorPlanResponse", &checked)?,
            Output::Table => {
                out!("{}", diff::text(&checked, terminal));
                eprintln!("dry run: nothing was changed; version {in_force} is still active");
                eprintln!("try: antiphon routing revert --to {to} --expect {in_force}");
            }
        }
        return Ok(Exit::Ok);
    }
    if !wish.yes {
        eprint!("{}", diff::text(&checked, terminal.talk()));
    }
    let question = format!("Replace version {expected} with the content of version {to}?");
    terminal.confirm(&question, wish.yes)?;
    let request = api::RevertFloorPlanRequest {
        to_version: to,
        expected_version: expected,
        staff: staff(),
        request_id: wish.request_id,
    };
    let reverted = operator.revert_floor_plan(request).await;
    let reverted = reverted.map_err(|error| unanswered(error, expected))?;
    told(reach, to, &reverted)
}

fn told(reach: &Reach, to: u64, reverted: &api::RevertFloorPlanResponse) -> Result<Exit, Failure> {
    if reach.output == Output::Json {
        json::print("RevertFloorPlanResponse", reverted)?;
    }
    if !reverted.faults.is_empty() {
        return Err(faulty(to, reverted));
    }
    let version = reverted.version;
    if reach.output == Output::Table {
        print_changes(&reverted.changes);
        eprintln!("version {version} is active, with the content of version {to}");
    }
    match reverted.behind.is_empty() {
        true => Ok(Exit::Ok),
        false => Err(behind(version, &reverted.behind)),
    }
}

/// Returns the version to restore and the active version.
fn target(
    listed: &api::ListFloorPlansResponse,
    wanted: Option<u64>,
) -> Result<(u64, u64), Failure> {
    let mut versions = listed.versions.iter().map(|version| version.version);
    let in_force = versions.next().unwrap_or_default();
    match wanted {
        Some(to) if to == in_force || versions.any(|kept| kept == to) => Ok((to, in_force)),
        Some(to) => Err(not_there(to, in_force).with_next("antiphon routing history")),
        None => match versions.next() {
            Some(before) => Ok((before, in_force)),
            None => Err(
                Failure::plain(format!("cannot revert: version {in_force} is the only retained version"))
                    .with_reason("NO_EARLIER_VERSION")
                    .with_exit(Exit::Refused)
                    .with_next("antiphon routing apply FILE"),
            ),
        },
    }
}

/// Prints the errors of an earlier version that fails current validation and returns the overall
/// error.
fn faulty(to: u64, reverted: &api::RevertFloorPlanResponse) -> Failure {
    let name = format!("version {to}");
    for fault in &reverted.faults {
        eprintln!("{}", fault_line(Path::new(&name), fault));
    }
    let sentence = format!(
        "{name} is no longer valid; version {} is still active",
        reverted.version
    );
    Failure::plain(sentence)
        .with_reason("PLAN_INVALID")
        .with_exit(Exit::Refused)
        .with_next(format!(
            "antiphon routing show --version {to} > FILE, fix the errors, then antiphon routing apply FILE"
        ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(versions: &[u64]) -> api::ListFloorPlansResponse {
        let version = |version: &u64| api::FloorPlanVersion {
            version: *version,
            applied_wall_ms: version * 60_000,
            staff: "lin".to_owned(),
            queues: 6,
            agents: 40,
            changes: vec!["agent bo: removed".to_owned(), "agent cy: added".to_owned()],
            changes_left_out: 3,
        };
        api::ListFloorPlansResponse {
            versions: versions.iter().map(version).collect(),
            wall_ms: 600_000,
        }
    }

    #[test]
    fn history_shows_age_author_and_first_change() {
        let text = table(&listed(&[5]));
        let row = text.lines().nth(1).unwrap();
        let words: Vec<&str> = row.split_whitespace().collect();
        assert_eq!(words[..6], ["5", "5", "min", "ago", "lin", "6"]);
        assert!(row.ends_with("agent bo: removed, and 4 more"), "{row}");
    }

    #[test]
    fn revert_defaults_to_previous_version() {
        assert_eq!(target(&listed(&[9, 8, 7]), None).unwrap(), (8, 9));
        assert_eq!(target(&listed(&[9, 8, 7]), Some(7)).unwrap(), (7, 9));
        let gone = target(&listed(&[9, 8, 7]), Some(2)).unwrap_err();
        assert_eq!(
            (gone.exit, gone.next.as_deref()),
            (Exit::Refused, Some("antiphon routing history"))
        );
        assert!(gone.sentence.contains("no longer retained"));
        let first = target(&listed(&[1]), None).unwrap_err();
        assert_eq!(first.reason.as_deref(), Some("NO_EARLIER_VERSION"));
    }
}
