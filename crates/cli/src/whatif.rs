//! `antiphon whatif`: simulates past traffic under a different routing configuration.
//!
//! The command gives a result only if the data passes the checks of `verify` and includes every
//! cell. It also simulates the original configuration, which shows how closely the simulation
//! matches the actual history. The `verify` crate reads the data directories, and the `whatif`
//! crate runs the simulation.

use std::ops::Range;
use std::path::PathBuf;

use client::api;
use node::{DataDirectory, VerifyError};
use rehearsal::floor::Links;
use rehearsal::recorded::{Decisions, NotWhole, Recorder, each_once};
use rehearsal::whatif::{Answer, NoAnswer, QueueTold, Told, ask_telling, plan};
use runtime::WallClock;
use runtime::real::{SystemClock, Threads};

use crate::args::{Output, WhatifArgs};
use crate::date;
use crate::failure::{Exit, Failure};
use crate::local;
use crate::progress::Progress;
use crate::queue::measured;
use crate::table::{clock, columns, counted, grouped, indented, percent};
use crate::terminal::Terminal;
use crate::verify;

/// One hour in milliseconds. Progress is reported once per hour of log time.
const HOUR_MS: u64 = 3_600_000;

pub fn run(args: &WhatifArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let text = std::fs::read_to_string(&args.floor).map_err(|error| {
        let file = args.floor.display();
        Failure::usage(format!("cannot read {file}: {error}"))
    })?;
    let changed = plan(&text).map_err(|error| no_answer(args, &[], &error))?;
    let to_ms = args.to.unwrap_or_else(|| SystemClock.now_ms());
    if to_ms <= args.from {
        return Err(Failure::usage("--to must be later than --from"));
    }
    let dirs = directories(args)?;
    let progress = Progress::new(terminal);
    let recorder = read(&dirs, args.from..to_ms, &progress)?;
    let round_trip_ms = args.round_trip_ms.into();
    let links = Links {
        round_trip_ms,
        commit_ms: round_trip_ms,
    };
    let whole = recorder.counted();
    let late = Some(whole.start).filter(|begins| *begins > args.from);
    let tell = |done| progress.tell(done, || format!("simulating both configurations: {done}%"));
    let answer = ask_telling(&recorder, changed, (links, &tell));
    drop(progress);
    let answer = answer.map_err(|error| match late {
        Some(late) if error == NoAnswer::Nobody => too_old(late),
        _ => no_answer(args, &dirs, &error),
    })?;
    match args.output {
        Output::Json => {
            let mut told = serde_json::to_value(&answer).map_err(anyhow::Error::from)?;
            told["decisions"] =
                serde_json::to_value(recorder.decisions()).map_err(anyhow::Error::from)?;
            told["fromMs"] = whole.start.into();
            told["toMs"] = whole.end.into();
            outln!("{told:#}");
        }
        Output::Table => out!("{}", tables(&answer)),
    }
    eprintln!(
        "{}",
        remarks(&recorder, &answer, args.from..to_ms).join("\n")
    );
    Ok(Exit::Ok)
}

/// Returns notes on what the results cover and what they omit.
fn remarks(recorder: &Recorder, answer: &Answer, asked: Range<u64>) -> Vec<String> {
    let whole = recorder.counted();
    let (from, to) = (date::shown(whole.start), date::shown(whole.end));
    let decisions = recorder.decisions();
    let offers = grouped(decisions.offers);
    let mut remarks = vec![
        format!(
            "{}, {}, {from} to {to} (UTC)",
            counted(answer.customers, "customer", "customers"),
            counted(answer.agents as u64, "agent", "agents"),
        ),
        format!("{offers} logged offers were recomputed, and all matched"),
    ];
    if decisions.choices > 0 {
        remarks.push(choices(&decisions));
    }
    if whole.start > asked.start {
        let reach = "the log and journal of at least one cell start at";
        remarks.push(format!("{reach} {from}; earlier arrivals are excluded"));
    }
    if whole.end < asked.end {
        let reach = "the data of at least one cell ends at";
        remarks.push(format!("{reach} {to}; later arrivals are excluded"));
    }
    if answer.plan_changes > 0 {
        let plans = counted(
            answer.plan_changes as u64,
            "routing configuration change",
            "routing configuration changes",
        );
        remarks.push(format!(
            "{plans} occurred in this period; the baseline uses the last configuration throughout"
        ));
    }
    if answer.by_bots > 0 {
        let alone = counted(answer.by_bots, "conversation", "conversations");
        remarks.push(format!(
            "excluded {alone} that a bot handled without queueing"
        ));
    }
    if let Some((first, more)) = answer.never_there.split_first() {
        let more = match more.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        remarks.push(format!(
            "new agents without a shift, who never sign in during the simulation: {first}{more}"
        ));
    }
    if answer.without_older {
        let rows = "some intake rules depend on customer history older than one week";
        remarks.push(format!("{rows}, which is not available to the simulation"));
    }
    remarks
}

/// Returns the directories given with `--data`, or else the configured data directory.
fn directories(args: &WhatifArgs) -> Result<Vec<PathBuf>, Failure> {
    match args.data.is_empty() {
        true => Ok(vec![local::data_dir(args.config.as_deref())?]),
        false => Ok(args.data.clone()),
    }
}

/// Replays and verifies the data directories, and merges their recorded history. Each cell is read
/// from exactly one directory.
fn read(dirs: &[PathBuf], asked: Range<u64>, progress: &Progress) -> Result<Recorder, Failure> {
    let production = node::production(Threads::default())?;
    let mut opened = Vec::new();
    for (at, dir) in (0..).zip(dirs) {
        progress.tell(at, || format!("reading {}", dir.display()));
        let directory = production.block_on(DataDirectory::open(production.env().disk, dir));
        opened.push(directory.map_err(|error| unreadable(&error))?);
    }
    let held: Vec<_> = opened.iter().map(DataDirectory::cells).collect();
    let wanted = each_once(&held);
    let mut all = Recorder::new(asked.clone());
    for (((dir, directory), held), wanted) in dirs.iter().zip(opened).zip(held).zip(wanted) {
        let mut recorder = Recorder::new(asked.clone());
        let newest_ms = directory.newest_wall_ms();
        let replayed =
            production.block_on(directory.replay(&wanted, &mut |cell, entry, applied| {
                progress.tell(entry.wall_ms / HOUR_MS, || {
                    let at = date::shown(entry.wall_ms);
                    format!("replaying the log of {}: {at}", dir.display())
                });
                recorder.hear(cell, entry, applied);
            }));
        let replayed = replayed.map_err(|error| unreadable(&error))?;
        if let Some(broken) = verify::broken(&replayed.groups) {
            let sentence = format!("{}: {}", dir.display(), broken.sentence);
            return Err(Failure { sentence, ..broken });
        }
        let logs = (held.into_keys(), newest_ms);
        recorder.has_read((replayed.node, replayed.control), logs);
        let joined = all.join(recorder);
        joined.map_err(|error| {
            Failure::usage(format!("{}: {error}", dir.display()))
                .with_next("the same command with directories that all belong to one cluster")
        })?;
    }
    Ok(all)
}

fn unreadable(error: &VerifyError) -> Failure {
    match error {
        VerifyError::InUse { path } => {
            let dir = path.display();
            Failure::plain(format!("the data directory {dir} is in use by a running node"))
                .with_exit(Exit::Refused)
                .with_next(format!(
                    "cp -r {dir} COPY, then the same command with --data COPY"
                ))
        }
        VerifyError::NotThere { .. } => verify::unreadable(error).with_next(
            "the same command with --data DIR, where DIR is a node's data directory or a copy of one",
        ),
        _ => verify::unreadable(error),
    }
}

/// Describes whether recomputing the cross-cell routing decisions from their logged inputs selects
/// the same cells.
fn choices(decisions: &Decisions) -> String {
    let made = counted(decisions.choices, "choice", "choices");
    let made = format!("{made} of remote cell recomputed from the logged inputs");
    match decisions.choices_otherwise {
        0 => format!("{made}, and all matched"),
        some => format!(
            "{made}, and {} differed: this version ranks cells differently from the version that \
             wrote the log",
            grouped(some)
        ),
    }
}

/// Returns the failure for a period that predates the replayable history. Without the start of a
/// cell's log, there is no initial state to apply its journal to.
fn too_old(late_ms: u64) -> Failure {
    let reaches = date::shown(late_ms);
    let sentence = format!(
        "this node's history only goes back to {reaches}, because the first segment of a cell's \
         log has been deleted"
    );
    Failure::plain(sentence).with_next(
        "a later --from, or another node's directory; raise storage.journal_retention_days to \
         keep more history",
    )
}

fn no_answer(args: &WhatifArgs, dirs: &[PathBuf], error: &NoAnswer) -> Failure {
    match error {
        NoAnswer::NotWhole(NotWhole::Missing { nodes, .. }) => {
            Failure::plain(error.to_string()).with_next(more_data(dirs, nodes))
        }
        NoAnswer::NotWhole(NotWhole::OtherCluster) => Failure::usage(error.to_string()),
        NoAnswer::Nobody => Failure::plain(error.to_string())
            .with_next("an earlier --from; antiphon verify --data DIR shows what a directory contains"),
        NoAnswer::Faulty { faults } => {
            let file = args.floor.display();
            let lines = faults.iter().map(|fault| format!("\n  {file}:{fault}"));
            Failure::usage(format!("{error}:{}", lines.collect::<String>()))
        }
    }
}

/// Returns a hint that shows how to add the data directories of `nodes` to the command.
fn more_data(dirs: &[PathBuf], nodes: &[String]) -> String {
    let given = dirs.iter().map(|dir| format!(" --data {}", dir.display()));
    let given: String = given.collect();
    let more = " --data DIR".repeat(nodes.len());
    match nodes {
        [] => "antiphon status, to find the nodes that host these cells".to_owned(),
        [node] => format!(
            "the same command with{given}{more}, where DIR is the data directory of {node} or a copy of it"
        ),
        _ => format!(
            "the same command with{given}{more}, using the data directories of {} or copies of them",
            nodes.join(" and ")
        ),
    }
}

fn tables(answer: &Answer) -> String {
    let floors = [&answer.was, &answer.again, &answer.changed];
    let mut table = columns(&["", "ACTUAL>", "BASELINE>", "NEW CONFIG>"]);
    type Cell = fn(&Told) -> String;
    let rows: [(&str, Cell); 8] = [
        ("served", |told| grouped(told.served)),
        ("abandoned", left),
        ("refused", |told| grouped(told.refused)),
        ("mean wait", |told| clock(told.mean_wait_ms)),
        ("p80 wait", |told| clock(told.p80_wait_ms)),
        ("overtaken", |told| grouped(told.overtaken)),
        ("served by another site", |told| grouped(told.elsewhere)),
        ("load fairness", |told| format!("{:.3}", told.fairness)),
    ];
    for (name, cell) in rows {
        let cells = floors.map(cell).into_iter();
        table.add_row([name.to_owned()].into_iter().chain(cells));
    }
    let mut queues = columns(&[
        "QUEUE",
        "ARRIVED>",
        "ABANDONED>",
        "BASELINE>",
        "NEW>",
        "SERVICE LEVEL>",
        "BASELINE>",
        "NEW>",
        "MEAN WAIT>",
        "BASELINE>",
        "NEW>",
    ]);
    let names = floors.iter().flat_map(|told| told.queues.keys());
    let names: std::collections::BTreeSet<&String> = names.collect();
    for name in names {
        let told = floors.map(|told| told.queues.get(name).cloned().unwrap_or_default());
        let left = told.each_ref().map(|queue| queue.left.to_string());
        let mut levels = told.each_ref().map(|queue| percent(queue.service_level));
        levels[0] = level(&told[0]);
        let waits = told.each_ref().map(wait);
        let came = match told[0].came == told[2].came {
            true => told[0].came.to_string(),
            false => format!("{} -> {}", told[0].came, told[2].came),
        };
        let cells = [name.clone(), came].into_iter().chain(left).chain(levels);
        queues.add_row(cells.chain(waits));
    }
    format!("{}\n{}", indented(&table), indented(&queues))
}

/// Formats the number of abandoned conversations and the abandonment rate.
fn left(told: &Told) -> String {
    let share = (10_000 * told.left).checked_div(told.served + told.left);
    let share = share.and_then(|share| u32::try_from(share).ok());
    format!("{} ({})", grouped(told.left), percent(share))
}

/// Formats a queue's service level with its definition and threshold, which apply to all three
/// scenarios.
fn level(queue: &QueueTold) -> String {
    measured(&api::ServiceLevel {
        threshold_ms: queue.within_ms,
        definition: queue.definition,
        basis_points: queue.service_level,
        ..api::ServiceLevel::default()
    })
}

fn wait(queue: &QueueTold) -> String {
    match queue.came {
        0 => "-".to_owned(),
        _ => clock(queue.mean_wait_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(config: &std::path::Path, data: &[&str]) -> WhatifArgs {
        WhatifArgs {
            floor: PathBuf::from("new.toml"),
            from: 0,
            to: None,
            data: data.iter().map(PathBuf::from).collect(),
            config: Some(config.to_owned()),
            round_trip_ms: 100,
            output: Output::Table,
        }
    }

    #[test]
    fn defaults_to_configured_data_directory() {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("antiphon.toml");
        std::fs::write(&config, "[node]\ndata_dir = \"/data/fra\"\n").unwrap();
        let dirs = |data: &[&str]| directories(&args(&config, data)).unwrap();
        assert_eq!(dirs(&[]), [PathBuf::from("/data/fra")]);
        assert_eq!(
            dirs(&["/a", "/b"]),
            [PathBuf::from("/a"), PathBuf::from("/b")]
        );
    }

    #[test]
    fn tables_show_abandonment_and_service_level_per_queue() {
        let floor = |left, service_level| {
            let queue = QueueTold {
                came: 100,
                served: 100 - left,
                left,
                service_level: Some(service_level),
                within_ms: 20_000,
                definition: 4,
                ..QueueTold::default()
            };
            Told {
                served: queue.served,
                left,
                queues: [("sales".to_owned(), queue)].into(),
                ..Told::default()
            }
        };
        let shown = tables(&Answer {
            customers: 100,
            agents: 2,
            was: floor(12, 8_260),
            again: floor(12, 8_260),
            changed: floor(3, 9_500),
            without_older: false,
            by_bots: 0,
            plan_changes: 0,
            never_there: Vec::new(),
        });
        for part in ["12 (12.0%)", "3 (3.0%)", "82.6% in 20 s", "95.0%"] {
            assert!(shown.contains(part), "{part}:\n{shown}");
        }
    }

    #[test]
    fn hint_appends_missing_data_directories() {
        let dirs = [PathBuf::from("/data/fra")];
        let next = more_data(&dirs, &["syd-n1".to_owned()]);
        assert!(
            next.starts_with("the same command with --data /data/fra --data DIR, "),
            "{next}"
        );
        assert!(next.contains("of syd-n1"), "{next}");
        let next = more_data(&dirs, &["syd-n1".to_owned(), "nrt-n1".to_owned()]);
        assert!(next.contains(" --data DIR --data DIR, "), "{next}");
    }
}
