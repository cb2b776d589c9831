//! `antiphon bench`: benchmarks of a whole cluster of local server processes, and a routing
//! benchmark that needs no servers.
//!
//! Each result is measured directly, according to its definition, and the load generator's own CPU
//! usage is reported too. Microbenchmarks are in the `benches` directory of each crate.

mod archive;
mod closed_loop;
#[allow(
    dead_code,
    reason = "shared with the end-to-end tests, which use other parts of it"
)]
pub mod cluster;
mod failover;
mod idle;
mod load;
mod messages;
mod routing;
mod setup;
mod streams;
mod usage;

use platform::Executor;
use serde::Serialize;

use crate::args::{BenchArgs, BenchCommand, OutputFormat};
use crate::error::{CliError, Exit};
use crate::replay::dialogue;
use crate::replay::stats::Percentiles;
use crate::terminal::Terminal;

/// Runs the selected benchmark and prints its report.
pub async fn run(args: BenchArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        BenchCommand::Messages(args) => {
            let report = on_one_thread(async |executor| messages::run(&args, &executor).await)?;
            print(&report, args.output, messages_lines)?;
        }
        BenchCommand::Streams(args) => {
            let report = on_one_thread(async |executor| streams::run(&args, &executor).await)?;
            print(&report, args.output, streams_lines)?;
        }
        BenchCommand::Archive(args) => {
            let dialogues = dialogue::read(&args.texts)?;
            let report = on_one_thread(async |_| archive::run(&args, &dialogues).await)?;
            print(&report, args.output, archive_lines)?;
        }
        BenchCommand::Idle(args) => {
            let report = on_one_thread(async |_| idle::run(&args).await)?;
            print(&report, args.output, |report| vec![report.summary()])?;
        }
        BenchCommand::Routing(args) => {
            let report = routing::run(&args, terminal)?;
            print(&report, args.output, routing::lines)?;
        }
    }
    Ok(Exit::Ok)
}

/// Runs the load generator on a single-threaded runtime. Handing work between generator threads
/// would take more CPU from the servers than it gains.
#[allow(
    clippy::disallowed_methods,
    reason = "the load generator has its own runtime, and this thread has nothing else to do"
)]
fn on_one_thread<T>(run: impl AsyncFnOnce(Executor) -> anyhow::Result<T>) -> anyhow::Result<T> {
    tokio::task::block_in_place(|| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let executor = Executor::new("bench", runtime.handle().clone());
        runtime.block_on(run(executor))
    })
}

fn print<T: Serialize>(
    report: &T,
    output: OutputFormat,
    lines: impl FnOnce(&T) -> Vec<String>,
) -> anyhow::Result<()> {
    match output {
        OutputFormat::Json => outln!("{}", serde_json::to_string(report)?),
        OutputFormat::Table => lines(report).iter().for_each(|text| outln!("{text}")),
    }
    Ok(())
}

fn messages_lines(report: &messages::MessagesReport) -> Vec<String> {
    let sides = [
        ("leader's node", &report.leader_node),
        ("follower node", &report.other_node),
    ];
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
            format!(
                "{name}: server memory grew by {:.1} MiB{more}",
                writers.grown_mib
            ),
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
            format!(
                ", {} messages accepted, {} refused",
                flood.acked, flood.refused
            ),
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
    for (name, lookups) in [
        ("leader's node", &report.leader_node),
        ("follower node", &report.other_node),
    ] {
        lines.push(format!(
            "{name}: by ID        {}",
            format_latency(&lookups.by_id_ms)
        ));
        lines.push(format!(
            "  by customer  {}",
            format_latency(&lookups.by_customer_ms)
        ));
    }
    lines
}

fn format_latency(spread: &Percentiles) -> String {
    let Percentiles { p50, p99, max } = spread;
    format!("p50 {p50:.2} ms   p99 {p99:.2} ms   max {max:.2} ms")
}
