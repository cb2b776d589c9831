//! `antiphon routing`: shows, validates and applies the routing configuration.
//!
//! An update only succeeds against the expected active version, so concurrent edits cannot
//! overwrite each other. The cluster validates the configuration, and errors are printed with their
//! line and column.

mod diff;
mod history;

use std::io::Read as _;
use std::path::{Path, PathBuf};

use client::api::{self, ErrorReason};
use client::{CallError, REQUEST_ID, reason_name};

use crate::args::{FloorArgs, FloorCommand, Output};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::terminal::{Terminal, staff};

pub async fn run(args: FloorArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        FloorCommand::Show { version, reach } => show(&Reach::of(&reach)?, version).await,
        FloorCommand::Check { file, reach } => check(&Reach::of(&reach)?, &file).await,
        FloorCommand::Diff { file, reach } => {
            diff::diff(&Reach::of(&reach)?, &file, terminal).await
        }
        FloorCommand::History { reach } => history::history(&Reach::of(&reach)?).await,
        FloorCommand::Revert {
            to,
            expect,
            dry_run,
            yes,
            once,
            reach,
        } => {
            let wish = history::Wish {
                to,
                expect,
                dry_run,
                yes,
                request_id: once.request_id,
            };
            history::revert(&Reach::of(&reach)?, wish, terminal).await
        }
        FloorCommand::Apply {
            file,
            expect,
            dry_run,
            yes,
            once,
            reach,
        } => {
            let wish = Wish {
                file,
                expect,
                dry_run,
                yes,
                request_id: once.request_id,
            };
            apply(&Reach::of(&reach)?, wish, terminal).await
        }
    }
}

async fn show(reach: &Reach, version: u64) -> Result<Exit, Failure> {
    let operator = reach.client.operator();
    let plan = match operator
        .get_floor_plan(api::GetFloorPlanRequest { version })
        .await
    {
        Ok(plan) => plan,
        Err(error) if version > 0 && error.reason == ErrorReason::FieldInvalid => {
            let in_force = api::GetFloorPlanRequest { version: 0 };
            let in_force = operator.get_floor_plan(in_force).await?;
            return Err(not_there(version, in_force.version));
        }
        Err(error) => return Err(error.into()),
    };
    match reach.output {
        Output::Json => json::print("GetFloorPlanResponse", &plan)?,
        Output::Table => {
            out!("{}", plan.toml);
            eprintln!("version {}", plan.version);
        }
    }
    Ok(Exit::Ok)
}

/// Returns the error for a version that does not exist yet or is no longer retained.
fn not_there(version: u64, in_force: u64) -> Failure {
    let sentence = match version > in_force {
        true => format!("version {version} does not exist; the active version is {in_force}"),
        false => format!("version {version} is no longer retained; the active version is {in_force}"),
    };
    let failure = Failure::plain(sentence).with_reason(reason_name(ErrorReason::FieldInvalid));
    failure
        .with_exit(Exit::Refused)
        .with_next("antiphon routing show")
}

async fn check(reach: &Reach, file: &Path) -> Result<Exit, Failure> {
    let toml = read(file)?;
    let request = api::CheckFloorPlanRequest { toml };
    let checked = reach.client.operator().check_floor_plan(request).await?;
    if reach.output == Output::Json {
        json::print("CheckFloorPlanResponse", &checked)?;
    }
    if !checked.faults.is_empty() {
        return Err(faulty(file, &checked.faults, checked.current_version));
    }
    if reach.output == Output::Table {
        print_changes(&checked.changes);
        say_remarks(&checked.remarks);
        eprintln!(
            "try: antiphon routing apply {} --expect {}",
            file.display(),
            checked.current_version
        );
    }
    Ok(Exit::Ok)
}

struct Wish {
    file: PathBuf,
    expect: Option<u64>,
    dry_run: bool,
    yes: bool,
    request_id: String,
}

async fn apply(reach: &Reach, wish: Wish, terminal: Terminal) -> Result<Exit, Failure> {
    let operator = reach.client.operator();
    let toml = read(&wish.file)?;
    let checked = operator
        .check_floor_plan(api::CheckFloorPlanRequest { toml: toml.clone() })
        .await?;
    if !checked.faults.is_empty() {
        return Err(faulty(&wish.file, &checked.faults, checked.current_version));
    }
    say_remarks(&checked.remarks);
    let expected_version = wish.expect.unwrap_or(checked.current_version);
    if !wish.dry_run && !wish.yes {
        for change in &checked.changes {
            eprintln!("  {change}");
        }
        let question = format!("Apply these changes to version {expected_version}?");
        terminal.confirm(&question, wish.yes)?;
    }
    let request = api::ApplyFloorPlanRequest {
        toml,
        expected_version,
        dry_run: wish.dry_run,
        staff: staff(),
        request_id: wish.request_id,
    };
    let applied = operator.apply_floor_plan(request).await;
    let applied = applied.map_err(|error| unanswered(error, expected_version))?;
    if reach.output == Output::Json {
        json::print("ApplyFloorPlanResponse", &applied)?;
    }
    if !applied.faults.is_empty() {
        return Err(faulty(&wish.file, &applied.faults, applied.version));
    }
    if reach.output == Output::Table {
        print_changes(&applied.changes);
        say_version(&applied, wish.dry_run);
    }
    if applied.behind.is_empty() {
        return Ok(Exit::Ok);
    }
    Err(behind(applied.version, &applied.behind))
}

/// Converts a failed update into an error. If the outcome is unknown, the suggested retry pins
/// `--expect`, because the first attempt may already have changed the active version.
fn unanswered(error: CallError, expected: u64) -> Failure {
    let again = error.metadata.get(REQUEST_ID).cloned();
    let failure = Failure::from(error);
    match again {
        Some(id) => failure.with_next(format!(
            "antiphon status, then the same command again with --expect {expected} --request-id {id}"
        )),
        None => failure,
    }
}

/// Returns the error for a version that is active but that some cells have not adopted yet.
fn behind(version: u64, cells: &[String]) -> Failure {
    let cells = cells.join(", ");
    let sentence = format!("version {version} is active, but these cells have not adopted it yet: {cells}");
    let failure = Failure::plain(sentence).with_reason("PLAN_BEHIND");
    failure
        .with_exit(Exit::TimedOut)
        .with_next("antiphon status")
}

fn say_version(applied: &api::ApplyFloorPlanResponse, dry_run: bool) {
    match dry_run {
        true => eprintln!(
            "dry run: nothing was changed; version {} is still active",
            applied.version
        ),
        false => eprintln!(
            "version {} is active; adopted by {}",
            applied.version,
            applied.adopted.join(", ")
        ),
    }
}

/// Prints validation warnings, which do not prevent the configuration from being applied.
fn say_remarks(remarks: &[String]) {
    for remark in remarks {
        eprintln!("warning: {remark}");
    }
}

fn print_changes(changes: &[String]) {
    match changes {
        [] => outln!("no changes"),
        changes => changes.iter().for_each(|change| outln!("{change}")),
    }
}

/// Prints each validation error as `file:line:column: message` and returns the overall error.
fn faulty(file: &Path, faults: &[api::PlanFault], version: u64) -> Failure {
    for fault in faults {
        eprintln!("{}", fault_line(file, fault));
    }
    let count = match faults.len() {
        1 => "1 error".to_owned(),
        many => format!("{many} errors"),
    };
    let sentence = format!("the routing configuration has {count}; version {version} is still active");
    let next = format!(
        "fix the errors above, then antiphon routing apply {}",
        file.display()
    );
    let failure = Failure::plain(sentence).with_reason("PLAN_INVALID");
    failure.with_exit(Exit::Refused).with_next(next)
}

fn fault_line(file: &Path, fault: &api::PlanFault) -> String {
    let place = match fault.line {
        0 => file.display().to_string(),
        line => format!("{}:{line}:{}", file.display(), fault.column),
    };
    let meant = match fault.suggestion.as_str() {
        "" => String::new(),
        suggestion => format!("; did you mean {suggestion}?"),
    };
    format!("{place}: {}{meant}", fault.message)
}

/// Reads a routing configuration from `file`, or from standard input if `file` is `-`.
pub fn read(file: &Path) -> Result<String, Failure> {
    let mut text = String::new();
    let read = match file == Path::new("-") {
        true => std::io::stdin().read_to_string(&mut text).map(|_| ()),
        false => std::fs::read_to_string(file).map(|content| text = content),
    };
    match read {
        Ok(()) if text.trim().is_empty() => {
            // An empty file would retire every queue and agent. It is usually left by a failed
            // `routing show > FILE`.
            let failure = Failure::usage(format!("{} is empty; expected a routing configuration", file.display()));
            Err(failure.with_next("antiphon routing show > FILE, to start from the active configuration"))
        }
        Ok(()) => Ok(text),
        Err(error) => Err(Failure::unreadable(file, &error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validation_error_shows_location_and_suggestion() {
        let fault = api::PlanFault {
            line: 12,
            column: 5,
            message: "unknown key `capacty`".into(),
            suggestion: "capacity".into(),
        };
        assert_eq!(
            fault_line(Path::new("routing.toml"), &fault),
            "routing.toml:12:5: unknown key `capacty`; did you mean capacity?"
        );
    }

    #[test]
    fn rejects_empty_file() {
        assert_eq!(read(Path::new("/dev/null")).unwrap_err().exit, Exit::Usage);
    }

    #[test]
    fn distinguishes_future_version_from_expired_version() {
        let never = not_there(99, 3);
        assert_eq!(
            never.sentence,
            "version 99 does not exist; the active version is 3"
        );
        assert_eq!(never.exit, Exit::Refused);
        assert!(not_there(1, 30).sentence.contains("no longer retained"));
    }

    #[test]
    fn invalid_config_suggests_fix_then_apply() {
        let failure = faulty(Path::new("f.toml"), &[api::PlanFault::default()], 18);
        assert_eq!(failure.exit, Exit::Refused);
        assert_eq!(failure.reason.as_deref(), Some("PLAN_INVALID"));
        let next = failure.next.unwrap();
        assert!(next.starts_with("fix the errors"), "{next}");
        assert!(next.ends_with("antiphon routing apply f.toml"), "{next}");
    }
}
