//! `antiphon verify`: verifies a data directory, or the replicas of a running cluster.
//!
//! The exit status is 0 only if all data that was read satisfies every invariant. It is 1 if there
//! is a violation, and the error names the first one. It is 3 if some replicas could not be
//! verified, and the error lists them. The checks are implemented in the `verify` crate.

mod journal;

use std::path::Path;
use std::time::Duration;

use client::Operator;
use client::api::{self, replica_proof::State};
use node::{CONTROL_NAME, GroupProof, VerifyError, verify_directory};
use runtime::real::{SystemClock, Threads};
use runtime::{Random, WallClock};

use crate::args::{Output, VerifyArgs};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{columns, grouped, indented, or_dash, span};
use crate::terminal::Terminal;

/// Interval between polls of a running verification.
const ASK_EVERY: Duration = Duration::from_millis(300);
/// Maximum number of polls while a replica is still verifying or is busy with another verification.
/// This amounts to ten minutes.
const BUSY_ASKS_MAX: u32 = 2_000;
/// Number of leading hash characters to display.
const HASH_CHARS: usize = 12;

/// Verifies a data directory on this machine.
pub fn directory(args: &VerifyArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let dir = args.data.as_deref().unwrap_or_else(|| Path::new("."));
    let production = node::production(Threads::default())?;
    let proving = verify_directory(production.env().disk, dir);
    let proof = production
        .block_on(proving)
        .map_err(|error| unreadable(&error))?;
    let proofs = &proof.groups;
    match args.reach.output {
        Output::Json => outln!(
            "{:#}",
            serde_json::json!({
                "groups": serde_json::Value::from_iter(proofs.iter().map(as_json)),
                "journal": journal::as_json(&proof.journal),
            })
        ),
        Output::Table => {
            out!("{}", directory_rows(proofs, terminal));
            out!(
                "{}",
                journal::rows(&proof.journal, SystemClock.now_ms(), terminal)
            );
        }
    }
    match broken(proofs) {
        None if proofs.is_empty() => Err(Failure::plain(
            "the log is empty, so there is nothing to verify",
        )),
        None => journal::failure(&proof.journal).map_or(Ok(Exit::Ok), Err),
        Some(broken) => Err(broken),
    }
}

/// Returns the first violation in a data directory as a CLI failure, if there is one.
pub fn broken(proofs: &[GroupProof]) -> Option<Failure> {
    let sentence = proofs.iter().find_map(|proof| {
        let breach = proof.breach.as_ref()?;
        let before = breach.before().iter().map(|line| format!("\n    {line}"));
        let before: String = before.collect();
        Some(format!("{}, {breach}{before}", name_of(proof.group)))
    })?;
    let failure = Failure::plain(sentence).with_reason("VERIFY_FAILED");
    Some(failure.with_next(
        "set this directory aside and check the cell's other replicas: antiphon verify --addr HOST:PORT",
    ))
}

pub fn unreadable(error: &VerifyError) -> Failure {
    let failure = Failure::plain(error.to_string());
    match error {
        VerifyError::InUse { .. } => failure
            .with_exit(Exit::Refused)
            .with_next("antiphon verify --addr HOST:PORT"),
        VerifyError::NotThere { .. } => Failure::usage(failure.sentence),
        VerifyError::Log(_) | VerifyError::Snapshot(_) => failure.with_reason("VERIFY_FAILED"),
        VerifyError::Io(_) => failure,
    }
}

fn name_of(group: u32) -> String {
    match group {
        0 => "control group".to_owned(),
        cell => format!("cell c{cell}"),
    }
}

fn per_second(entries: u64, took_ms: u64) -> u64 {
    entries.saturating_mul(1_000) / took_ms.max(1)
}

fn as_json(proof: &GroupProof) -> serde_json::Value {
    let breach = proof.breach.as_ref().map(|breach| {
        serde_json::json!({
            "index": breach.index,
            "rule": breach.rule,
            "seen": breach.seen,
            "place": breach.place,
            "about": breach.about.as_ref().map(|about| &about.who),
            "before": breach.before(),
        })
    });
    serde_json::json!({
        "group": proof.group,
        "name": name_of(proof.group),
        "fromSnapshot": proof.from_snapshot,
        "first": proof.first,
        "last": proof.last,
        "entries": proof.entries,
        "uncommitted": proof.uncommitted,
        "skipped": proof.skipped,
        "checkpoints": proof.checkpoints,
        "conversations": proof.conversations,
        "messages": proof.messages,
        "firstWallMs": proof.first_wall_ms,
        "lastWallMs": proof.last_wall_ms,
        "logChain": proof.log_chain,
        "machineChain": proof.machine_chain,
        "stateHash": proof.state_hash,
        "tookMs": proof.took_ms,
        "entriesPerSecond": per_second(proof.entries, proof.took_ms),
        "breach": breach,
    })
}

fn directory_rows(proofs: &[GroupProof], terminal: Terminal) -> String {
    let mut table = columns(&[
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
    for proof in proofs {
        let result = match &proof.breach {
            None => terminal.good("o ok"),
            Some(breach) => terminal.bad(&format!("x at {}", grouped(breach.index))),
        };
        table.add_row([
            name_of(proof.group),
            grouped(proof.entries),
            grouped(proof.first),
            grouped(proof.last),
            grouped(proof.conversations),
            grouped(proof.messages),
            span(proof.last_wall_ms.saturating_sub(proof.first_wall_ms)),
            grouped(proof.checkpoints),
            grouped(per_second(proof.entries, proof.took_ms)),
            short(&proof.log_chain),
            short(&proof.machine_chain),
            result,
        ]);
        if !proof.skipped.is_empty() {
            let skipped: Vec<String> = proof.skipped.iter().copied().map(grouped).collect();
            let name = name_of(proof.group);
            notes.push_str(&format!(
                "{name}: entries skipped by an operator: {}\n",
                skipped.join(", ")
            ));
        }
        if proof.uncommitted > 0 {
            let name = name_of(proof.group);
            let count = grouped(proof.uncommitted);
            notes.push_str(&format!(
                "{name}: the last {count} entries are not known to be committed\n"
            ));
        }
    }
    format!("{}{notes}", indented(&table))
}

fn short(hash: &str) -> String {
    or_dash(hash.get(..HASH_CHARS).unwrap_or(hash))
}

/// Verifies every replica of the selected cells. Each node verifies its own replica.
pub async fn run(args: &VerifyArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    let operator = reach.client.operator();
    let cells = match &args.cell {
        Some(cell) => vec![cell.clone()],
        None => {
            let status = operator.get_status(api::GetStatusRequest {}).await?;
            for gone in &status.given_up {
                eprintln!("{}: skipped because the cell was abandoned", gone.cell);
            }
            cells_of(&status)
        }
    };
    let mut proofs = Vec::new();
    for cell in cells {
        let proven = prove(&operator, &cell).await?;
        if reach.output == Output::Table {
            out!("{}", cell_rows(&cell, &proven, terminal));
            eprintln!("{cell}: compared at log index {}", proven.index);
        }
        proofs.push((cell, proven));
    }
    if reach.output == Output::Json {
        match (&args.cell, proofs.first()) {
            (Some(_), Some((_, proven))) => json::print("VerifyCellResponse", proven)?,
            _ => outln!("{:#}", cells_json(&proofs)?),
        }
    }
    all_judged(&proofs)
}

/// Returns the names of all cells in `status`. The control group is excluded because the API does
/// not verify it.
fn cells_of(status: &api::GetStatusResponse) -> Vec<String> {
    let cells = status.groups.iter().map(|group| &group.group);
    cells
        .filter(|name| *name != CONTROL_NAME)
        .cloned()
        .collect()
}

/// Starts a verification of `cell` and polls until every replica has finished, or `MAX_POLLS` is
/// reached.
async fn prove(operator: &Operator, cell: &str) -> Result<api::VerifyCellResponse, Failure> {
    let mut request = api::VerifyCellRequest {
        cell: cell.to_owned(),
        proof: Random::from_os().uuid(),
        index: 0,
    };
    let mut asks = 0;
    loop {
        let answer = operator.verify_cell(request.clone()).await?;
        request.index = answer.index;
        let waits = answer
            .replicas
            .iter()
            .any(|replica| matches!(replica.state(), State::Running | State::Busy));
        asks += 1;
        if !waits || asks == BUSY_ASKS_MAX {
            return Ok(answer);
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Returns the results as JSON, keyed by cell name.
fn cells_json(proofs: &[(String, api::VerifyCellResponse)]) -> Result<serde_json::Value, Failure> {
    let mut cells = serde_json::Map::new();
    for (cell, proven) in proofs {
        cells.insert(cell.clone(), json::of("VerifyCellResponse", proven)?);
    }
    Ok(serde_json::json!({ "cells": cells }))
}

/// Combines the results of all cells into an exit status. A violation takes precedence over an
/// incomplete verification.
fn all_judged(proofs: &[(String, api::VerifyCellResponse)]) -> Result<Exit, Failure> {
    if proofs.is_empty() {
        let failure = Failure::plain("the cluster reported no cells, so nothing was verified");
        return Err(failure
            .with_exit(Exit::Degraded)
            .with_next("antiphon status"));
    }
    let failures = proofs.iter().filter_map(|(cell, proven)| {
        let mut failure = judged(proven).err()?;
        failure.sentence = format!("{cell}: {}", failure.sentence);
        Some(failure)
    });
    let worst = failures.min_by_key(|failure| failure.exit != Exit::Error);
    worst.map_or(Ok(Exit::Ok), Err)
}

fn cell_rows(cell: &str, proven: &api::VerifyCellResponse, terminal: Terminal) -> String {
    let heading = terminal.heading("CELL");
    format!("{heading}  {cell}\n{}", replica_rows(proven, terminal))
}

fn replica_rows(proven: &api::VerifyCellResponse, terminal: Terminal) -> String {
    let mut table = columns(&[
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
    for replica in &proven.replicas {
        let result = match replica.state() {
            State::Done => terminal.good("o ok"),
            State::Broken => terminal.bad(&format!("x at {}", grouped(replica.breach_index))),
            State::Failed => terminal.warn("! not verified"),
            State::Unreachable | State::Unspecified => terminal.warn("? unreachable"),
            State::Busy | State::Running => terminal.warn("? unfinished"),
        };
        table.add_row([
            replica.node.clone(),
            grouped(replica.entries),
            grouped(replica.conversations),
            grouped(replica.messages),
            grouped(replica.checkpoints),
            grouped(per_second(replica.entries, replica.took_ms)),
            short(&replica.log_chain),
            short(&replica.machine_chain),
            short(&replica.state_hash),
            result,
        ]);
        if !replica.problem.is_empty() {
            problems.push_str(&format!("{}: {}\n", replica.node, replica.problem));
        }
    }
    format!("{}{problems}", indented(&table))
}

/// Evaluates one cell's results. Fails if a replica has a violation, two replicas have different
/// hashes, or a replica was not verified.
fn judged(proven: &api::VerifyCellResponse) -> Result<Exit, Failure> {
    let failed = |sentence: String| Failure::plain(sentence).with_reason("VERIFY_FAILED");
    let broken = proven
        .replicas
        .iter()
        .find(|one| one.state() == State::Broken);
    if let Some(broken) = broken {
        let sentence = format!("the replica on {}: {}", broken.node, broken.problem);
        return Err(failed(sentence).with_next("antiphon cell show"));
    }
    let mut said = proven
        .replicas
        .iter()
        .filter(|one| one.state() == State::Done);
    let first = said.next();
    let key = |one: &api::ReplicaProof| {
        (
            one.log_chain.clone(),
            one.machine_chain.clone(),
            one.state_hash.clone(),
        )
    };
    if let Some(first) = first
        && let Some(other) = said.find(|other| key(other) != key(first))
    {
        let sentence = format!(
            "{} and {} differ at log index {}",
            first.node, other.node, proven.index
        );
        return Err(failed(sentence).with_next("antiphon cell show"));
    }
    let silent: Vec<&str> = proven
        .replicas
        .iter()
        .filter(|one| one.state() != State::Done)
        .map(|one| one.node.as_str())
        .collect();
    if silent.is_empty() && first.is_some() {
        return Ok(Exit::Ok);
    }
    let sentence = format!("not verified: {}", silent.join(", "));
    Err(Failure::plain(sentence)
        .with_exit(Exit::Degraded)
        .with_next("antiphon status"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: &str, state: State, hash: &str) -> api::ReplicaProof {
        api::ReplicaProof {
            node: node.into(),
            state: state.into(),
            state_hash: hash.into(),
            ..Default::default()
        }
    }

    fn exit(replicas: Vec<api::ReplicaProof>) -> Exit {
        let proven = api::VerifyCellResponse { index: 9, replicas };
        judged(&proven).unwrap_or_else(|failure| failure.exit)
    }

    #[test]
    fn passes_only_if_all_replicas_respond_and_agree() {
        let done = |node: &str| replica(node, State::Done, "aa");
        assert_eq!(exit(vec![done("a"), done("b"), done("c")]), Exit::Ok);
        let other = replica("c", State::Done, "bb");
        assert_eq!(exit(vec![done("a"), done("b"), other]), Exit::Error);
        let broken = replica("c", State::Broken, "");
        assert_eq!(exit(vec![done("a"), broken]), Exit::Error);
        for state in [State::Unreachable, State::Busy, State::Failed] {
            assert_eq!(
                exit(vec![done("a"), replica("c", state, "")]),
                Exit::Degraded
            );
        }
        assert_eq!(exit(Vec::new()), Exit::Degraded);
    }
    #[test]
    fn verifies_all_cells_and_reports_violations_first() {
        let group = |name: &str| api::GroupView {
            group: name.into(),
            ..Default::default()
        };
        let status = api::GetStatusResponse {
            groups: vec![group("control"), group("main"), group("west")],
            ..Default::default()
        };
        assert_eq!(cells_of(&status), ["main", "west"]);
        let of = |cell: &str, state| {
            let replicas = vec![replica("a", State::Done, "aa"), replica("b", state, "aa")];
            (
                cell.to_owned(),
                api::VerifyCellResponse { index: 9, replicas },
            )
        };
        let judged = |proofs: &[_]| match all_judged(proofs) {
            Ok(exit) => (exit, String::new()),
            Err(failure) => (failure.exit, failure.sentence),
        };
        let (main, west) = (of("main", State::Done), of("west", State::Done));
        assert_eq!(judged(&[main.clone(), west.clone()]).0, Exit::Ok);
        let silent = of("main", State::Unreachable);
        let (exit, sentence) = judged(&[silent.clone(), west]);
        assert_eq!(
            (exit, &sentence[..]),
            (Exit::Degraded, "main: not verified: b")
        );
        let (exit, sentence) = judged(&[silent, of("west", State::Broken)]);
        assert_eq!(exit, Exit::Error);
        assert!(sentence.starts_with("west: the replica on b"), "{sentence}");
        assert_eq!(judged(&[]).0, Exit::Degraded);
        let json = cells_json(&[main]).unwrap();
        assert_eq!(json["cells"]["main"]["index"], "9");
    }
}
