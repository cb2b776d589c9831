//! `antiphon bench`: benchmarks of a whole cluster of local server processes, and a routing
//! benchmark that needs no servers.
//!
//! Each result is measured directly, according to its definition, and the load generator's own CPU
//! usage is reported too. Microbenchmarks are in the `benches` directory of each crate.

mod archive;
#[allow(
    dead_code,
    reason = "shared with the end-to-end tests, which use other parts of it"
)]
pub mod cluster;
mod ground;
mod idle;
mod lines;
mod load;
mod messages;
mod moved;
mod routing;
mod streams;
mod usage;

use runtime::Lane;
use serde::Serialize;

use crate::args::{BenchArgs, BenchCommand, Output};
use crate::failure::{Exit, Failure};
use crate::replay::dialogue;
use crate::replay::figures::Spread;
use crate::terminal::Terminal;

/// Runs the selected benchmark and prints its report.
pub async fn run(args: BenchArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        BenchCommand::Messages(args) => {
            let report = on_one_thread(async |lane| messages::run(&args, &lane).await)?;
            print(&report, args.output, messages_lines)?;
        }
        BenchCommand::Streams(args) => {
            let report = on_one_thread(async |lane| streams::run(&args, &lane).await)?;
            print(&report, args.output, streams_lines)?;
        }
        BenchCommand::Archive(args) => {
            let said = dialogue::read(&args.texts)?;
            let report = on_one_thread(async |_| archive::run(&args, &said).await)?;
            print(&report, args.output, archive_lines)?;
        }
        BenchCommand::Idle(args) => {
            let report = on_one_thread(async |_| idle::run(&args).await)?;
            print(&report, args.output, |report| vec![report.told()])?;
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
fn on_one_thread<T>(run: impl AsyncFnOnce(Lane) -> anyhow::Result<T>) -> anyhow::Result<T> {
    tokio::task::block_in_place(|| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let lane = Lane::new("bench", runtime.handle().clone());
        runtime.block_on(run(lane))
    })
}

fn print<T: Serialize>(
    report: &T,
    output: Output,
    lines: impl FnOnce(&T) -> Vec<String>,
) -> anyhow::Result<()> {
    match output {
        Output::Json => outln!("{}", serde_json::to_string(report)?),
        Output::Table => lines(report).iter().for_each(|text| outln!("{text}")),
    }
    Ok(())
}

fn messages_lines(report: &messages::Report) -> Vec<String> {
    let sides = [
        ("leader's node", &report.leader_node),
        ("follower node", &report.other_node),
    ];
    let lines = sides.map(|(name, figures)| {
        [
            format!("{name}: {:.0} acknowledged messages/s", figures.acked_per_s),
            format!("  acknowledged  {}", line(&figures.ack_ms)),
            format!("  delivered     {}", line(&figures.delivery_ms)),
            format!(
                "  servers       {:.4} CPU s per 1,000 messages, at most {:.0} MiB; generator {:.2} CPUs",
                figures.server_cpu_s_per_1000, figures.peak_rss_mib, figures.generator_cpus
            ),
        ]
    });
    lines.into_iter().flatten().collect()
}

fn streams_lines(report: &streams::Report) -> Vec<String> {
    let of = |name: &str, beside: &streams::Beside, more: String| {
        [
            format!(
                "{name}: server memory grew by {:.1} MiB{more}",
                beside.grown_mib
            ),
            format!(
                "  writers  {:.0}/s   {}",
                beside.acked_per_s,
                line(&beside.ack_ms)
            ),
        ]
    };
    let idle = |idle: &streams::Idle| format!(", {:.0} bytes per stream", idle.bytes_each);
    let unread = &report.unread;
    let flood = &report.flood;
    let lines = [
        of("writers only", &report.alone, String::new()),
        of(
            &format!("{} idle streams on the leader's node", report.streams),
            &report.idle_at_leader.beside,
            idle(&report.idle_at_leader),
        ),
        of(
            &format!("{} idle streams on a follower node", report.streams),
            &report.idle_elsewhere.beside,
            idle(&report.idle_elsewhere),
        ),
        of(
            &format!(
                "{} unread streams, {} bytes of text each",
                unread.streams, unread.text_bytes_each
            ),
            &unread.beside,
            format!(", {} disconnected as slow consumers", unread.ended_slow),
        ),
        of(
            "writers only, with the default customer rate limit",
            &report.alone_limited,
            String::new(),
        ),
        of(
            &format!("{} flooding streams", flood.streams),
            &flood.beside,
            format!(", {} messages accepted, {} refused", flood.acked, flood.refused),
        ),
    ];
    let moved = &report.moved;
    let again = format!(
        "failover of {} streams after their node is killed  {}",
        moved.streams,
        line(&moved.again_ms)
    );
    lines.into_iter().flatten().chain([again]).collect()
}

fn archive_lines(report: &archive::Report) -> Vec<String> {
    let mut lines = vec![format!(
        "{} conversations, {} messages and {} bytes of text each: {:.0} closed/s, {} retries",
        report.conversations,
        report.messages_each,
        report.text_bytes_each,
        report.ended_per_s,
        report.made_again
    )];
    let looks = report.memory.iter();
    lines.extend(looks.map(|look| format!("  {}", look.told())));
    lines.push(format!(
        "all archived {:.0} s after the last close; {:.0} bytes on disk per conversation",
        report.left_after_s, report.disk_bytes_each
    ));
    for (name, lookups) in [
        ("leader's node", &report.leader_node),
        ("follower node", &report.other_node),
    ] {
        lines.push(format!("{name}: by ID        {}", line(&lookups.by_id_ms)));
        lines.push(format!("  by customer  {}", line(&lookups.by_customer_ms)));
    }
    lines
}

fn line(spread: &Spread) -> String {
    let Spread { p50, p99, max } = spread;
    format!("p50 {p50:.2} ms   p99 {p99:.2} ms   max {max:.2} ms")
}
