//! The `antiphon-bench` binary: benchmarks of a whole cluster of local server processes, and a
//! routing benchmark that needs no servers.
//!
//! Each result is measured directly, according to its definition, and the load generator's own CPU
//! usage is reported too. Build the server together with this binary:
//!
//! ```text
//! cargo build --release -p cli -p bench
//! target/release/antiphon-bench messages --in-flight 64
//! ```
//!
//! The benchmarks of individual crates are in the `benches` directory. They need the `micro`
//! feature, which keeps their dependencies out of the test build:
//!
//! ```text
//! cargo bench -p bench --features micro --bench acd
//! ```

mod archive;
mod args;
mod articles;
mod backup;
mod balance;
mod company;
mod failover;
mod harness;
mod history;
mod idle;
mod import;
mod messages;
mod overload;
mod plot;
mod reports;
mod scale;
mod schedule;
mod soak;
mod streams;

use std::io::Write as _;
use std::process::ExitCode;

use clap::Parser as _;
use cli_services::support::latency::Percentiles;
use cli_services::support::{OutputFormat, dialogue};
use platform::Executor;
use serde::Serialize;

use crate::args::{BenchCommand, Cli};
use crate::company::actions::rpcs::{self, RpcsReport};
use crate::company::actions::{self, ActionsReport};
use crate::harness::setup;

/// The allocator that the server uses. It also reduces the load generator's CPU usage.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match run(Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the selected benchmark and prints its report.
fn run(cli: Cli) -> anyhow::Result<()> {
    let server = || setup::server_binary(cli.antiphon);
    match cli.command {
        BenchCommand::Messages(args) => {
            let report =
                on_one_thread(async |executor| messages::run(&server()?, &args, &executor).await)?;
            print(&report, args.output, messages_lines)
        }
        BenchCommand::Scale(args) => {
            let report =
                on_one_thread(async |executor| scale::run(&server()?, &args, &executor).await)?;
            print(&report, args.output, scale::lines)
        }
        BenchCommand::Overload(args) => {
            let report =
                on_one_thread(async |executor| overload::run(&server()?, &args, &executor).await)?;
            print(&report, args.output, overload::lines)
        }
        BenchCommand::Streams(args) => {
            let report =
                on_one_thread(async |executor| streams::run(&server()?, &args, &executor).await)?;
            print(&report, args.output, streams_lines)
        }
        BenchCommand::Soak(args) => {
            let report =
                on_one_thread(async |executor| soak::run(&server()?, &args, &executor).await)?;
            print(&report, args.output, soak::lines)?;
            ensure_nothing_lost(report.lost)
        }
        BenchCommand::Company(args) => {
            let report =
                on_one_thread(async |executor| company::run(&server()?, &args, &executor).await)?;
            print(&report, args.output, company::lines)?;
            ensure_nothing_lost(report.lost)
        }
        BenchCommand::Archive(args) => {
            let dialogues = dialogue::read(&args.texts)?;
            let report =
                on_one_thread(async |_| archive::run(&server()?, &args, &dialogues).await)?;
            print(&report, args.output, archive_lines)
        }
        BenchCommand::Backup(args) => {
            let dialogues = dialogue::read(&args.texts)?;
            let report = on_one_thread(async |_| backup::run(&server()?, &args, &dialogues).await)?;
            print(&report, args.output, backup_lines)
        }
        BenchCommand::Idle(args) => {
            let report = on_one_thread(async |_| idle::run(&server()?, &args).await)?;
            print(&report, args.output, |report| vec![report.summary()])
        }
        BenchCommand::Articles(args) => print(&articles::run(&args)?, args.output, articles::lines),
        BenchCommand::History(args) => run_history(&args, server),
        BenchCommand::Import(args) => {
            let report = on_one_thread(async |_| import::run(&server()?, &args).await)?;
            print(&report, args.output, import::lines)
        }
        BenchCommand::Reports(args) => {
            let report = on_one_thread(async |_| reports::run(&args).await)?;
            print(&report, args.output, reports::lines)
        }
        BenchCommand::Balance(args) => run_balance(&args),
        BenchCommand::Actions(args) => run_actions(&args),
        BenchCommand::Schedule(args) => print(&schedule::run(&args)?, args.output, schedule::lines),
        BenchCommand::Plot(args) => plot::run(&args),
    }
}

fn run_history(
    args: &args::BenchHistoryArgs,
    server: impl FnOnce() -> anyhow::Result<std::path::PathBuf>,
) -> anyhow::Result<()> {
    if let Some(config) = &args.loader_config {
        return history::loader::run(config, args.tickets);
    }
    let report = on_one_thread(async |_| history::run(&server()?, args).await)?;
    print(&report, args.output, history::lines)
}

/// Runs the balance benchmark. It uses simulated time, so a missed limit fails it on any machine.
fn run_balance(args: &args::BenchBalanceArgs) -> anyhow::Result<()> {
    let report = balance::run(args);
    print(&report, args.output, balance::lines)?;
    anyhow::ensure!(report.worst.is_within_limits(), "a figure is beyond its limit");
    let mut met = report.estimates.iter().map(|measured| measured.model.met);
    let is_honest = met.all(|met| whatif::estimates::MET_LIMITS.contains(&met));
    anyhow::ensure!(is_honest, "the wait estimates hold too rarely or too often");
    Ok(())
}

fn run_actions(args: &args::BenchActionsArgs) -> anyhow::Result<()> {
    #[derive(Serialize)]
    struct Report {
        #[serde(flatten)]
        actions: ActionsReport,
        rpcs: RpcsReport,
    }

    if !args.scripts.is_empty() {
        let report = rpcs::trace(&args.scripts)?;
        print(&report, args.output, RpcsReport::lines)?;
        return report.check();
    }

    let report = Report { actions: actions::run()?, rpcs: rpcs::count_all()? };
    print(&report, args.output, |Report { actions, rpcs }| {
        [actions::lines(actions), vec![String::new()], rpcs.lines()].concat()
    })?;

    let checks = [actions::check_limits(&report.actions), report.rpcs.check()];
    let failures = checks.into_iter().filter_map(Result::err).map(|error| error.to_string());
    let failures = Vec::from_iter(failures);
    anyhow::ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Fails a run that lost messages. A slow run still succeeds, because speed depends on the machine.
fn ensure_nothing_lost(lost: usize) -> anyhow::Result<()> {
    anyhow::ensure!(lost == 0, "{lost} accepted messages never arrived");
    Ok(())
}

/// Runs the load generator on a single-threaded runtime. Handing work between generator threads
/// would take more CPU from the servers than it gains.
#[allow(
    clippy::disallowed_methods,
    reason = "the load generator has its own runtime, and this thread has nothing else to do"
)]
fn on_one_thread<T>(run: impl AsyncFnOnce(Executor) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let executor = Executor::new("bench", runtime.handle().clone());
    runtime.block_on(run(executor))
}

fn print<T: Serialize>(
    report: &T,
    output: OutputFormat,
    lines: impl FnOnce(&T) -> Vec<String>,
) -> anyhow::Result<()> {
    let text = match output {
        OutputFormat::Json => serde_json::to_string(report)?,
        OutputFormat::Table => lines(report).join("\n"),
    };
    Ok(writeln!(std::io::stdout(), "{text}")?)
}

fn messages_lines(report: &messages::MessagesReport) -> Vec<String> {
    let sides = [("leader's node", &report.leader_node), ("follower node", &report.other_node)];
    let lines = sides.map(|(name, stats)| {
        [
            format!("{name}: {:.0} acknowledged messages/s", stats.acked_per_s),
            format!("  acknowledged  {}", format_latency(&stats.ack_ms)),
            format!("  delivered     {}", format_latency(&stats.delivery_ms)),
            format!(
                "  servers       {:.4} CPU s per 1,000 messages, at most {:.0} MiB; generator {:.2} CPUs",
                stats.server_cpu_s_per_1000, stats.peak_rss_mib, stats.generator_cpus
            ),
        ]
    });
    lines.into_iter().flatten().collect()
}

fn streams_lines(report: &streams::StreamsReport) -> Vec<String> {
    let scenario_lines = |name: &str, writers: &streams::WriterStats, more: String| {
        [
            format!("{name}: server memory grew by {:.1} MiB{more}", writers.grown_mib),
            format!(
                "  writers  {:.0}/s   {}",
                writers.acked_per_s,
                format_latency(&writers.ack_ms)
            ),
        ]
    };
    let idle =
        |idle: &streams::IdleStreamStats| format!(", {:.0} bytes per stream", idle.bytes_each);
    let unread = &report.unread;
    let flood = &report.flood;
    let lines = [
        scenario_lines("writers only", &report.alone, String::new()),
        scenario_lines(
            &format!("{} idle streams on the leader's node", report.streams),
            &report.idle_at_leader.writers,
            idle(&report.idle_at_leader),
        ),
        scenario_lines(
            &format!("{} idle streams on a follower node", report.streams),
            &report.idle_elsewhere.writers,
            idle(&report.idle_elsewhere),
        ),
        scenario_lines(
            &format!(
                "{} unread streams, {} bytes of text each",
                unread.streams, unread.text_bytes_each
            ),
            &unread.writers,
            format!(", {} disconnected as slow consumers", unread.ended_slow),
        ),
        scenario_lines(
            "writers only, with the default customer rate limit",
            &report.alone_limited,
            String::new(),
        ),
        scenario_lines(
            &format!("{} flooding streams", flood.streams),
            &flood.writers,
            format!(", {} messages accepted, {} refused", flood.acked, flood.refused),
        ),
    ];
    let moved = &report.moved;
    let failover = format!(
        "failover of {} streams after their node is killed  {}",
        moved.streams,
        format_latency(&moved.again_ms)
    );
    lines.into_iter().flatten().chain([failover]).collect()
}

fn archive_lines(report: &archive::ArchiveReport) -> Vec<String> {
    let mut lines = vec![format!(
        "{} conversations, {} messages and {} bytes of text each: {:.0} closed/s, {} retries",
        report.conversations,
        report.messages_each,
        report.text_bytes_each,
        report.ended_per_s,
        report.made_again
    )];
    let samples = report.memory.iter();
    lines.extend(samples.map(|sample| format!("  {}", sample.summary())));
    lines.push(format!(
        "all archived {:.0} s after the last close; {:.0} bytes on disk per conversation",
        report.left_after_s, report.disk_bytes_each
    ));
    for (name, lookups) in
        [("leader's node", &report.leader_node), ("follower node", &report.other_node)]
    {
        lines.push(format!("{name}: by ID        {}", format_latency(&lookups.by_id_ms)));
        lines.push(format!("  by customer  {}", format_latency(&lookups.by_customer_ms)));
    }
    lines
}

fn backup_lines(report: &backup::BackupReport) -> Vec<String> {
    let latency = |name: &str, stats: &backup::LatencyStats| {
        let (spread, messages) = (format_latency(&stats.ack_ms), stats.messages);
        format!("{name}  {spread}   ({messages} messages)")
    };
    vec![
        format!(
            "{} conversations: a full backup takes {:.1} s and stores {:.1} MiB",
            report.conversations, report.backup_s, report.backup_mib
        ),
        latency("without a backup", &report.usual),
        latency("during a backup ", &report.during_backup),
        format!("p99 ratio: {:.2} (target: below 1.5)", report.p99_ratio),
        format!(
            "restore to first acknowledged message: {:.1} s (target: below 60 s)",
            report.restore_s
        ),
    ]
}

fn format_latency(spread: &Percentiles) -> String {
    let Percentiles { p50, p99, max } = spread;
    format!("p50 {p50:.2} ms   p99 {p99:.2} ms   max {max:.2} ms")
}
