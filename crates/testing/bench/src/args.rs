//! Command-line argument definitions. The doc comments are the `--help` text.
//!
//! Numeric limits are validated during parsing, so the benchmarks can rely on them.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use cli_services::support::OutputFormat;

use crate::harness::closed_loop::TEXT_BYTES;

/// Run Antiphon's benchmarks on this machine.
#[derive(Debug, Parser)]
#[command(name = "antiphon-bench", version)]
pub struct Cli {
    /// The server binary to measure. Defaults to the `antiphon` in this program's directory.
    #[arg(long, global = true, value_name = "FILE")]
    pub antiphon: Option<PathBuf>,
    #[command(subcommand)]
    pub command: BenchCommand,
}

#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Measure throughput and latency of acknowledged messages, at the leader and at another node.
    Messages(BenchMessagesArgs),
    /// Measure message cost, memory and restart time as the number of open conversations grows.
    Scale(BenchScaleArgs),
    /// Measure throughput, refusals and memory when clients send twice the peak message rate.
    Overload(BenchOverloadArgs),
    /// Measure how idle, stalled and flooding streams affect the servers and other clients.
    Streams(BenchStreamsArgs),
    /// Measure delivery latency and memory over time, with customers, agents and services active.
    Soak(BenchSoakArgs),
    /// Measure a company's load: desks, chats, mail, searches and reports on a long history.
    Company(BenchCompanyArgs),
    /// Measure the memory use, disk use and lookup latency of the conversation archive.
    Archive(BenchArchiveArgs),
    /// Measure how a backup affects message latency, and the time from a restore to serving.
    Backup(BenchBackupArgs),
    /// Measure the resource use of an idle three-site cluster (`dev --headless --no-demo`).
    Idle(BenchIdleArgs),
    /// Measure the latency of a search in the knowledge base, without servers.
    Articles(BenchArticlesArgs),
    /// Measure the memory, disk use, restart time and latency of one node with many tickets.
    History(BenchHistoryArgs),
    /// Measure the time and the memory that one node needs to import many threads.
    Import(BenchImportArgs),
    /// Measure the latency of reports about 90 days, without servers.
    Reports(BenchReportsArgs),
    /// Compare one cell per site with a single cell, on the same traffic.
    ///
    /// Reports the worst difference in occupancy, waits, order, offer delay and log entries, using
    /// simulated time.
    Balance(BenchBalanceArgs),
    /// Count what each action of an agent costs on three distant sites.
    ///
    /// Reports round trips, log entries, quorum reads, RPCs and bytes, using simulated time. Also
    /// counts the round trips of every public RPC. Fails if a count is missing or above its limit.
    Actions(BenchActionsArgs),
    /// Plan a week of shifts for three sites, and play it through the router.
    ///
    /// Reports the solver's time, broken rules, paid hours against a lower bound, the night hours
    /// saved by planning across sites, and each day's service level in simulated time.
    Schedule(BenchScheduleArgs),
    /// Draw the plots of the manual's performance page from the JSON output of other benchmarks.
    Plot(BenchPlotArgs),
}

#[derive(Debug, Args)]
pub struct BenchPlotArgs {
    /// The directory that has the reports, one in each line of `NAME.jsonl`. The names are `balance`,
    /// `peers` and `memory`. A missing file is skipped.
    pub reports: PathBuf,
    /// The directory that receives `NAME.svg`.
    #[arg(long, default_value = "docs/images", value_name = "DIR")]
    pub out: PathBuf,
}

#[derive(Debug, Args)]
pub struct BenchScheduleArgs {
    /// Number of agents at all sites together. The volume grows with it.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(60..=2_000))]
    pub agents: u32,
    /// Seed for the simulated customers.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchMessagesArgs {
    /// Number of concurrent in-flight messages, each in a different conversation.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=4_096))]
    pub in_flight: u32,
    /// Measurement time in seconds, after a 2 s warm-up.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    pub seconds: u32,
    /// Number of open conversations.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub conversations: u32,
    /// Keep node data in this directory instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchScaleArgs {
    /// Number of open conversations at the last step.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(10_000..=1_000_000))]
    pub conversations: u32,
    /// Number of concurrent in-flight messages, each in a different conversation.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4_096))]
    pub in_flight: u32,
    /// Measurement time in seconds at each step, after a 2 s warm-up.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    pub seconds: u32,
    /// Keep node data in this directory instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchOverloadArgs {
    /// Time in seconds for measuring the peak, and again for the overload.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    pub seconds: u32,
    /// Number of conversations, each with one stream.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1_024..=20_000))]
    pub conversations: u32,
    /// Keep node data in this directory instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchArticlesArgs {
    /// Number of articles, each with 200 words and 10 sample questions.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub articles: u32,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchHistoryArgs {
    /// Number of worked tickets, each of about 7.6 KB.
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(10_000..=50_000_000))]
    pub tickets: u32,
    /// Keep node data in this directory instead of a temporary one. A later run with the same
    /// directory loads only the tickets that are missing.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Run as the benchmark's loader process, for the node with this configuration.
    #[arg(long, value_name = "FILE", hide = true)]
    pub loader_config: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchImportArgs {
    /// Number of threads, each with four messages.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1_000..=1_000_000))]
    pub threads: u32,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchReportsArgs {
    /// Number of conversations.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1_000..=4_000_000))]
    pub conversations: u32,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchStreamsArgs {
    /// Number of idle streams, at 100 per connection.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(100..=20_000))]
    pub streams: u32,
    /// Measurement time in seconds for each type of load, after a 2 s warm-up.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    pub seconds: u32,
    /// Keep node data in this directory instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchSoakArgs {
    /// Number of connected customers at the three sites together.
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(100..=59_000))]
    pub customers: u32,
    /// Number of connected agents at the three sites together.
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(3..=15_000))]
    pub agents: u32,
    /// Messages per second, half from customers and half from agents.
    #[arg(long, default_value_t = 2_000, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub per_second: u32,
    /// Size of each message. Large messages fill the nodes' caches with less CPU time.
    #[arg(long, default_value_t = TEXT_BYTES as u32, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub message_bytes: u32,
    /// Measurement time in seconds, after all clients have connected.
    #[arg(long, default_value_t = 1_800, value_parser = clap::value_parser!(u32).range(1..=43_200))]
    pub seconds: u32,
    /// Keep node data in this directory instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchCompanyArgs {
    /// Number of worked tickets that are loaded first.
    #[arg(long, default_value_t = 300_000, value_parser = clap::value_parser!(u32).range(10_000..=50_000_000))]
    pub tickets: u32,
    /// Number of agents who work in the console, at the three sites together.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(3..=10_000))]
    pub desks: u32,
    /// Number of live chats. Each has a message every 20 seconds.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(20..=40_000))]
    pub chats: u32,
    /// Incoming mails per second. A desk answers each of them.
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=200))]
    pub mails_per_second: u32,
    /// Searches per minute, by all desks together.
    #[arg(long, default_value_t = 120, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=12_000))]
    pub searches_per_minute: u32,
    /// Number of open wallboards.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    pub wallboards: u32,
    /// Put this round-trip time between the sites. The targets for distant sites are for 200.
    #[arg(long, default_value_t = 0, value_name = "MS", value_parser = clap::value_parser!(u64).range(0..=600))]
    pub round_trip_ms: u64,
    /// Measurement time in seconds, after all clients have connected.
    #[arg(long, default_value_t = 1_800, value_parser = clap::value_parser!(u32).range(1..=43_200))]
    pub seconds: u32,
    /// Keep the loaded tickets in this directory. A later run with the same directory and the same
    /// number of tickets starts from a copy of them.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchArchiveArgs {
    /// Recorded conversations to take message texts from, in the same format as for
    /// `antiphon replay`.
    #[arg(required = true, value_name = "FILE")]
    pub texts: Vec<PathBuf>,
    /// Number of conversations to open, fill with messages and close.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(2_000..=10_000_000))]
    pub conversations: u32,
    /// Maximum number of conversations to open per second. Unlimited by default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub per_second: Option<u32>,
    /// Keep node data in this directory instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchBackupArgs {
    /// Recorded conversations to take message texts from, in the same format as for
    /// `antiphon replay`.
    #[arg(required = true, value_name = "FILE")]
    pub texts: Vec<PathBuf>,
    /// Number of closed conversations in the cluster.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(100..=10_000_000))]
    pub conversations: u32,
    /// Wait until the conversations are archived, which takes ten minutes. Otherwise, the backup
    /// reads them from memory.
    #[arg(long)]
    pub archived: bool,
    /// Messages per second while latency is measured.
    #[arg(long, default_value_t = 500, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub per_second: u32,
    /// Number of full backups. Each follows a period without one.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=20))]
    pub backups: u32,
    /// Keep node data and backups in this directory instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchIdleArgs {
    /// Measurement time in seconds, after a 10 s settling period.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    pub seconds: u32,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchActionsArgs {
    /// Run only this script of `crates/testing/bench/rpcs`, and show each call's commits and barriers.
    /// JSON output also has the responses. Repeat it for several scripts.
    #[arg(long = "script", value_name = "NAME")]
    pub scripts: Vec<String>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct BenchBalanceArgs {
    /// Random seed. The same seed produces the same report.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub output: OutputFormat,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn command_tree_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn rejects_invalid_command_lines() {
        assert!(parse("antiphon-bench messages").is_err());
        assert!(parse("antiphon-bench messages --in-flight 0").is_err());
    }

    #[test]
    fn defaults_match_documentation() {
        let cli = parse("antiphon-bench messages --in-flight 64").unwrap();
        let BenchCommand::Messages(messages) = cli.command else {
            panic!("expected the messages subcommand")
        };
        assert_eq!((messages.seconds, messages.conversations), (10, 10_000));
    }
}
