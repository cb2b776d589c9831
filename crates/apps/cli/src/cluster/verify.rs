//! `antiphon verify`: verifies a data directory, or the replicas of a running cluster.
//!
//! The exit status is 0 only if all data that was read satisfies every invariant. It is 1 if there
//! is a violation, and the error names the first one. It is 3 if some replicas could not be
//! verified, and the error lists them. The checks are implemented in `cluster::verify`.

mod journal;

use std::path::Path;
use std::time::Duration;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::{
    format_duration, format_number, new_table, or_dash, render_table,
};
use cli_services::support::terminal::Terminal;
use cli_services::support::{OutputFormat, json};
use client::Operator;
use client::api::{self, replica_verification::State};
use platform::real::{SystemClock, Threads};
use platform::{Random, WallClock};
use server::{CONTROL_NAME, VerifyError, VerifyReport, verify_directory};

use crate::args::VerifyArgs;

/// Interval between polls of a running verification.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum number of polls while a replica is still verifying or is busy with another verification.
/// This amounts to ten minutes.
const MAX_POLLS: u32 = 2_000;
/// Number of leading hash characters to display.
const HASH_CHARS: usize = 12;

/// Verifies a data directory on this machine.
pub fn run_on_directory(args: &VerifyArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let dir = args.data.as_deref().unwrap_or_else(|| Path::new("."));
    let production = server::production(Threads::default())?;
    crate::local::check_data_format(&production, dir)?;
    let verification = verify_directory(production.env().disk, dir);
    let report = production.block_on(verification).map_err(|error| read_failure(&error))?;
    let reports = &report.groups;
    match args.conn.output {
        OutputFormat::Json => out!(
            "{:#}\n",
            serde_json::json!({
                "groups": serde_json::Value::from_iter(reports.iter().map(as_json)),
                "journal": journal::as_json(&report.journal),
            })
        ),
        OutputFormat::Table => {
            out!("{}", directory_rows(reports, terminal));
            out!("{}", journal::rows(&report.journal, SystemClock.now_ms(), terminal));
        }
    }
    match first_violation(reports) {
        None if reports.is_empty() => {
            Err(CliError::new("the log is empty, so there is nothing to verify"))
        }
        None => journal::failure(&report.journal).map_or(Ok(Exit::Ok), Err),
        Some(broken) => Err(broken),
    }
}

/// Returns the first violation in a data directory as a CLI failure, if there is one.
pub fn first_violation(reports: &[VerifyReport]) -> Option<CliError> {
    let message = reports.iter().find_map(|report| {
        let violation = report.violation.as_ref()?;
        let before = violation.recent_entries().iter().map(|line| format!("\n    {line}"));
        let before: String = before.collect();
        Some(format!("{}, {violation}{before}", group_name(report.group)))
    })?;
    let failure = CliError::new(message).with_reason("VERIFY_FAILED");
    Some(failure.with_hint(
        "set this directory aside and check the cell's other replicas: antiphon verify --addr HOST:PORT",
    ))
}

pub fn read_failure(error: &VerifyError) -> CliError {
    let failure = CliError::new(error.to_string());
    match error {
        VerifyError::InUse { .. } => {
            failure.with_exit(Exit::Refused).with_hint("antiphon verify --addr HOST:PORT")
        }
        VerifyError::NotFound { .. } => CliError::usage(failure.message),
        VerifyError::Log(_) | VerifyError::Snapshot(_) => failure.with_reason("VERIFY_FAILED"),
        VerifyError::Io(_) | VerifyError::Scratch(_) => failure,
    }
}

fn group_name(group: u32) -> String {
    match group {
        0 => CONTROL_NAME.to_owned(),
        cell => format!("c{cell}"),
    }
}

fn per_second(entries: u64, took_ms: u64) -> u64 {
    entries.saturating_mul(1_000) / took_ms.max(1)
}

fn as_json(report: &VerifyReport) -> serde_json::Value {
    let violation = report.violation.as_ref().map(|violation| {
        serde_json::json!({
            "index": violation.index,
            "rule": violation.rule,
            "detail": violation.detail,
            "location": violation.location,
            "subject": violation.subject.as_ref().map(|subject| &subject.name),
            "recentEntries": violation.recent_entries(),
        })
    });
    serde_json::json!({
        "group": report.group,
        "name": group_name(report.group),
        "fromSnapshot": report.from_snapshot,
        "first": report.first,
        "last": report.last,
        "entries": report.entries,
        "uncommitted": report.uncommitted,
        "skipped": report.skipped,
        "checkpoints": report.checkpoints,
        "conversations": report.conversations,
        "messages": report.messages,
        "firstWallMs": report.first_wall_ms,
        "lastWallMs": report.last_wall_ms,
        "logChain": report.log_chain,
        "machineChain": report.machine_chain,
        "stateHash": report.state_hash,
        "durationMs": report.duration_ms,
        "entriesPerSecond": per_second(report.entries, report.duration_ms),
        "violation": violation,
    })
}

fn directory_rows(reports: &[VerifyReport], terminal: Terminal) -> String {
    let mut table = new_table(&[
        "GROUP",
        "ENTRIES>",
        "FROM>",
        "TO>",
        "CONVERSATIONS>",
        "MESSAGES>",
        "SPAN>",
        "CHECKPOINTS>",
        "ENTRIES/S>",
        "LOG HASH",
        "MACHINE HASH",
        "RESULT",
    ]);
    let mut notes = String::new();
    for report in reports {
        let result = match &report.violation {
            None => terminal.good("o ok"),
            Some(violation) => terminal.bad(&format!("x at {}", format_number(violation.index))),
        };
        table.add_row([
            group_name(report.group),
            format_number(report.entries),
            format_number(report.first),
            format_number(report.last),
            format_number(report.conversations),
            format_number(report.messages),
            format_duration(report.last_wall_ms.saturating_sub(report.first_wall_ms)),
            format_number(report.checkpoints),
            format_number(per_second(report.entries, report.duration_ms)),
            short_hash(&report.log_chain),
            short_hash(&report.machine_chain),
            result,
        ]);
        if !report.skipped.is_empty() {
            let skipped: Vec<String> = report.skipped.iter().copied().map(format_number).collect();
            let name = group_name(report.group);
            notes.push_str(&format!(
                "{name}: entries skipped by an operator: {}\n",
                skipped.join(", ")
            ));
        }
        if report.uncommitted > 0 {
            let name = group_name(report.group);
            let last = match report.uncommitted {
                1 => "entry is".to_owned(),
                count => format!("{} entries are", format_number(count)),
            };
            notes.push_str(&format!("{name}: the last {last} not known to be committed\n"));
        }
    }
    format!("{}{notes}", render_table(&table))
}

fn short_hash(hash: &str) -> String {
    or_dash(hash.get(..HASH_CHARS).unwrap_or(hash))
}

/// Verifies every replica of the selected cells. Each node verifies its own replica.
pub async fn run(args: &VerifyArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let connection = CliConnection::from_args(&args.conn)?;
    let operator = connection.client.operator();
    let cells = match &args.cell {
        Some(cell) => vec![cell.clone()],
        None => {
            let status = operator.get_status(api::GetStatusRequest {}).await?;
            for abandoned in &status.abandoned_cells {
                eprintln!("{}: skipped because the cell was abandoned", abandoned.cell);
            }
            cell_names(&status)
        }
    };
    let mut reports = Vec::new();
    for cell in cells {
        let response = verify_cell(&operator, &cell).await?;
        if connection.output == OutputFormat::Table {
            out!("{}", cell_rows(&cell, &response, terminal));
            eprintln!("{cell}: compared at log index {}", response.index);
        }
        reports.push((cell, response));
    }
    if connection.output == OutputFormat::Json {
        match (&args.cell, reports.first()) {
            (Some(_), Some((_, response))) => json::print("VerifyCellResponse", response)?,
            _ => out!("{:#}\n", cells_json(&reports)?),
        }
    }
    evaluate_cells(&reports)
}

/// Returns the names of all cells in `status`. The control group is excluded because the API does
/// not verify it.
fn cell_names(status: &api::GetStatusResponse) -> Vec<String> {
    let cells = status.groups.iter().map(|group| &group.group);
    cells.filter(|name| *name != CONTROL_NAME).cloned().collect()
}

/// Starts a verification of `cell` and polls until every replica has finished, or `MAX_POLLS` is
/// reached.
async fn verify_cell(operator: &Operator, cell: &str) -> Result<api::VerifyCellResponse, CliError> {
    let mut request = api::VerifyCellRequest {
        cell: cell.to_owned(),
        verification_id: Random::from_os().uuid(),
        index: 0,
    };
    let mut polls = 0;
    loop {
        let answer = operator.verify_cell(request.clone()).await?;
        request.index = answer.index;
        let is_pending = answer
            .replicas
            .iter()
            .any(|replica| matches!(replica.state(), State::Running | State::Busy));
        polls += 1;
        if !is_pending || polls == MAX_POLLS {
            return Ok(answer);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the results as JSON, keyed by cell name.
fn cells_json(
    reports: &[(String, api::VerifyCellResponse)],
) -> Result<serde_json::Value, CliError> {
    let mut cells = serde_json::Map::new();
    for (cell, response) in reports {
        cells.insert(cell.clone(), json::to_value("VerifyCellResponse", response)?);
    }
    Ok(serde_json::json!({ "cells": cells }))
}

/// Combines the results of all cells into an exit status. A violation takes precedence over an
/// incomplete verification.
fn evaluate_cells(reports: &[(String, api::VerifyCellResponse)]) -> Result<Exit, CliError> {
    if reports.is_empty() {
        let failure = CliError::new("the cluster reported no cells, so nothing was verified");
        return Err(failure.with_exit(Exit::Degraded).with_hint("antiphon status"));
    }
    let failures = reports.iter().filter_map(|(cell, response)| {
        let mut failure = evaluate_cell(response).err()?;
        failure.message = format!("{cell}: {}", failure.message);
        Some(failure)
    });
    let worst = failures.min_by_key(|failure| failure.exit != Exit::Error);
    worst.map_or(Ok(Exit::Ok), Err)
}

fn cell_rows(cell: &str, response: &api::VerifyCellResponse, terminal: Terminal) -> String {
    let heading = terminal.heading("CELL");
    format!("{heading}  {cell}\n{}", replica_rows(response, terminal))
}

fn replica_rows(response: &api::VerifyCellResponse, terminal: Terminal) -> String {
    let mut table = new_table(&[
        "NODE",
        "ENTRIES>",
        "CONVERSATIONS>",
        "MESSAGES>",
        "CHECKPOINTS>",
        "ENTRIES/S>",
        "LOG HASH",
        "MACHINE HASH",
        "STATE HASH",
        "RESULT",
    ]);
    let mut problems = String::new();
    for replica in &response.replicas {
        let result = match replica.state() {
            State::Passed => terminal.good("o ok"),
            State::Violation => {
                terminal.bad(&format!("x at {}", format_number(replica.violation_index)))
            }
            State::Failed => terminal.warn("! not verified"),
            State::Unreachable | State::Unspecified => terminal.warn("? unreachable"),
            State::Busy | State::Running => terminal.warn("? unfinished"),
        };
        table.add_row([
            replica.node.clone(),
            format_number(replica.entries),
            format_number(replica.conversations),
            format_number(replica.messages),
            format_number(replica.checkpoints),
            format_number(per_second(replica.entries, replica.duration_ms)),
            short_hash(&replica.log_chain),
            short_hash(&replica.machine_chain),
            short_hash(&replica.state_hash),
            result,
        ]);
        if !replica.problem.is_empty() {
            problems.push_str(&format!("{}: {}\n", replica.node, replica.problem));
        }
    }
    format!("{}{problems}", render_table(&table))
}

/// Evaluates one cell's results. Fails if a replica violates an invariant, two replicas report
/// different hashes of their data, or a replica was not verified.
fn evaluate_cell(response: &api::VerifyCellResponse) -> Result<Exit, CliError> {
    let failed = |message: String| CliError::new(message).with_reason("VERIFY_FAILED");
    let first_violation = response.replicas.iter().find(|one| one.state() == State::Violation);
    if let Some(first_violation) = first_violation {
        let message =
            format!("the replica on {}: {}", first_violation.node, first_violation.problem);
        return Err(failed(message).with_hint("antiphon cluster cell show"));
    }
    let mut verified = response.replicas.iter().filter(|one| one.state() == State::Passed);
    let first = verified.next();
    let key = |one: &api::ReplicaVerification| {
        (one.log_chain.clone(), one.machine_chain.clone(), one.state_hash.clone())
    };
    if let Some(first) = first
        && let Some(other) = verified.find(|other| key(other) != key(first))
    {
        let message =
            format!("{} and {} differ at log index {}", first.node, other.node, response.index);
        return Err(failed(message).with_hint("antiphon cluster cell show"));
    }
    let unverified: Vec<&str> = response
        .replicas
        .iter()
        .filter(|one| one.state() != State::Passed)
        .map(|one| one.node.as_str())
        .collect();
    if unverified.is_empty() && first.is_some() {
        return Ok(Exit::Ok);
    }
    let message = format!("not verified: {}", unverified.join(", "));
    Err(CliError::new(message).with_exit(Exit::Degraded).with_hint("antiphon status"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: &str, state: State, hash: &str) -> api::ReplicaVerification {
        api::ReplicaVerification {
            node: node.into(),
            state: state.into(),
            state_hash: hash.into(),
            ..Default::default()
        }
    }

    fn exit(replicas: Vec<api::ReplicaVerification>) -> Exit {
        let response = api::VerifyCellResponse { index: 9, replicas };
        evaluate_cell(&response).unwrap_or_else(|failure| failure.exit)
    }

    #[test]
    fn passes_only_if_all_replicas_respond_and_agree() {
        let done = |node: &str| replica(node, State::Passed, "aa");
        assert_eq!(exit(vec![done("a"), done("b"), done("c")]), Exit::Ok);
        let other = replica("c", State::Passed, "bb");
        assert_eq!(exit(vec![done("a"), done("b"), other]), Exit::Error);
        let first_violation = replica("c", State::Violation, "");
        assert_eq!(exit(vec![done("a"), first_violation]), Exit::Error);
        for state in [State::Unreachable, State::Busy, State::Failed] {
            assert_eq!(exit(vec![done("a"), replica("c", state, "")]), Exit::Degraded);
        }
        assert_eq!(exit(Vec::new()), Exit::Degraded);
    }
    #[test]
    fn verifies_all_cells_and_reports_violations_first() {
        let group = |name: &str| api::GroupView { group: name.into(), ..Default::default() };
        let status = api::GetStatusResponse {
            groups: vec![group("control"), group("main"), group("west")],
            ..Default::default()
        };
        assert_eq!(cell_names(&status), ["main", "west"]);
        let of = |cell: &str, state| {
            let replicas = vec![replica("a", State::Passed, "aa"), replica("b", state, "aa")];
            (cell.to_owned(), api::VerifyCellResponse { index: 9, replicas })
        };
        let evaluate_cell = |reports: &[_]| match evaluate_cells(reports) {
            Ok(exit) => (exit, String::new()),
            Err(failure) => (failure.exit, failure.message),
        };
        let (main, west) = (of("main", State::Passed), of("west", State::Passed));
        assert_eq!(evaluate_cell(&[main.clone(), west.clone()]).0, Exit::Ok);
        let unverified = of("main", State::Unreachable);
        let (exit, message) = evaluate_cell(&[unverified.clone(), west]);
        assert_eq!((exit, &message[..]), (Exit::Degraded, "main: not verified: b"));
        let (exit, message) = evaluate_cell(&[unverified, of("west", State::Violation)]);
        assert_eq!(exit, Exit::Error);
        assert!(message.starts_with("west: the replica on b"), "{message}");
        assert_eq!(evaluate_cell(&[]).0, Exit::Degraded);
        let json = cells_json(&[main]).unwrap();
        assert_eq!(json["cells"]["main"]["index"], "9");
    }
}
