//! Soak benchmark: measures delivery latency and memory use of a whole contact center over time.
//!
//! The visitors, the desks and the ledger are those of `workload`. Both sides work through gateways, so
//! the agents have no console. `chats` starts and measures them, and `side_load` drives the bots, tickets,
//! webhooks and wallboards. Errors are counted, and do not end the run.
//!
//! Conversations end and are replaced at a steady rate. Memory grows until the transcripts have
//! reached their usual length and archiving has begun, so its trend is taken from the second half
//! of the run.

pub mod chats;
pub mod routing_config;
mod side_load;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use cli_services::support::latency::Percentiles;
use futures::StreamExt as _;
use platform::real::ProcessUsage;
use platform::{Executor, ResourceUsage as _};
use ports::requests::limits::{client_connections, client_streams};
use serde::Serialize;
use testkit::cluster::{ClusterSetup, LocalCluster, SITES};
use tokio::time::Instant;
use workload::desk::Desk;
use workload::office::Habits;

use self::chats::{Measured, Minute, minute_line, round};
use self::side_load::{Services, SideLoad};
use crate::args::BenchSoakArgs;
use crate::format_latency;
use crate::harness::setup;

/// The time between two clients that connect during the setup.
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(1);

/// Counts that show which parts of the load were active.
#[derive(Clone, Debug, Serialize)]
pub struct Activity {
    pub customer_messages: u64,
    pub agent_messages: u64,
    /// Scheduled messages for which their conversation was not ready.
    pub unsent: u64,
    pub opened: u64,
    pub closed: u64,
    pub bot_replies: u64,
    /// Conversations that started with a bot and reached an agent.
    pub bot_handoffs: u64,
    #[serde(flatten)]
    pub services: Services,
}

/// The result of the soak benchmark.
#[derive(Clone, Debug, Serialize)]
pub struct SoakReport {
    pub seconds: u32,
    pub setup_s: f64,
    /// The fewest customers connected at any time. A replacement connects after a customer leaves.
    pub customers_min: usize,
    pub agents_min: usize,
    pub delivered_per_s: f64,
    pub delivery_ms: Percentiles,
    /// Messages that were sent and never arrived. The percentiles exclude them.
    pub undelivered: usize,
    /// Those of them that the cluster had acknowledged.
    pub lost: usize,
    #[serde(flatten)]
    pub activity: Activity,
    /// The number of errors and refusals, by action and reason.
    pub errors: BTreeMap<String, u64>,
    pub setup_errors: BTreeMap<String, u64>,
    pub server_cpus: f64,
    pub generator_cpus: f64,
    /// The trend of each node's resident set size in the second half of the run. Empty if the run
    /// is too short.
    pub rss_mib_per_minute: Vec<f64>,
    pub minutes: Vec<Minute>,
}

/// Runs the soak benchmark.
pub async fn run(
    binary: &Path,
    args: &BenchSoakArgs,
    executor: &Executor,
) -> anyhow::Result<SoakReport> {
    let (customers, agents) = (args.customers as usize, args.agents as usize);
    let streams = (customers + agents).div_ceil(SITES.len()) + side_load::WALLBOARDS;
    let memory_bytes = ProcessUsage::current().memory_max_bytes();
    let streams_max = client_streams(client_connections(0, memory_bytes));
    ensure!(
        streams <= streams_max,
        "each node would have {streams} streams, but accepts {streams_max}; reduce --customers"
    );
    let dir = setup::data_dir(args.data.as_deref())?;
    let routing = dir.path().join("soak-routing.toml");
    std::fs::write(&routing, routing_config::generate(customers, agents))?;
    let cluster_setup = ClusterSetup {
        routing_config: Some(routing),
        overrides: chats::overrides(),
        ..ClusterSetup::default()
    };
    eprintln!("starting three nodes in {}", dir.path().display());
    let cluster = LocalCluster::start(binary, dir.path(), &cluster_setup).await?;
    let report = soak_cluster(&cluster, args, executor).await;
    let report = report.with_context(|| format!("node logs:\n{}", cluster.logs()))?;
    if !report.errors.is_empty() {
        eprintln!("node logs:\n{}", cluster.logs());
    }
    Ok(report)
}

async fn soak_cluster(
    cluster: &LocalCluster,
    args: &BenchSoakArgs,
    executor: &Executor,
) -> anyhow::Result<SoakReport> {
    let began = Instant::now();
    let habits = Habits { message_bytes: Some(args.message_bytes as usize), ..Habits::PROMPT };
    let office = chats::open_office(cluster, habits, executor)?;
    side_load::enable_bots(cluster).await?;

    let gateways = chats::gateways(cluster, &office, args.agents as usize)?;
    let start_desk = |index: usize| {
        let agent = routing_config::agent_id(index);
        let desk = Desk::behind(gateways[index].clone(), &office, index % SITES.len(), agent, None);
        executor.spawn("agent", desk.run()).abort_on_drop()
    };
    let _desks = chats::start_desks(&office, gateways.len(), ARRIVAL_INTERVAL, start_desk).await?;
    let customers = args.customers as usize;
    let _visitors =
        chats::seat_visitors(cluster, &office, customers, args.per_second, ARRIVAL_INTERVAL)
            .await?;

    let side_load = SideLoad::new(&office);
    let loops = side_load::prepare(cluster, &side_load, executor).await?;
    let setup_time = began.elapsed();
    let measured = tokio::select! {
        biased;
        measured = chats::measure(cluster, &office, args.seconds) => measured,
        _ = loops.count() => bail!("the side load stopped"),
    };
    Ok(report(measured, side_load.counts(), args.seconds, setup_time))
}

fn report(
    measured: Measured,
    services: Services,
    seconds: u32,
    setup_time: Duration,
) -> SoakReport {
    let second_half = &measured.minutes[measured.minutes.len() / 2..];
    let trends = (0..SITES.len()).filter_map(|node| {
        let points = second_half.iter().map(|it| (f64::from(it.end_s) / 60.0, it.rss_mib[node]));
        slope(&Vec::from_iter(points)).map(round)
    });
    let rss_mib_per_minute = trends.collect();
    let delivered: u64 = measured.minutes.iter().map(|minute| minute.delivered).sum();

    SoakReport {
        seconds,
        setup_s: round(setup_time.as_secs_f64()),
        customers_min: measured.visitors_min,
        agents_min: measured.desks_min,
        delivered_per_s: round(delivered as f64 / f64::from(seconds)),
        delivery_ms: measured.delivery_ms,
        undelivered: measured.messages.undelivered,
        lost: measured.messages.lost,
        activity: Activity {
            customer_messages: measured.messages.requests,
            agent_messages: measured.messages.replies,
            unsent: measured.unsent(),
            opened: measured.activity.chats_opened,
            closed: measured.activity.chats_closed,
            bot_replies: measured.activity.bot_replies,
            bot_handoffs: measured.activity.bot_handoffs,
            services,
        },
        errors: measured.log.errors(),
        setup_errors: measured.setup_errors,
        server_cpus: measured.cpus.servers,
        generator_cpus: measured.cpus.generator,
        rss_mib_per_minute,
        minutes: measured.minutes,
    }
}

/// Returns the slope of the least-squares line, or `None` if there are fewer than two points.
fn slope(points: &[(f64, f64)]) -> Option<f64> {
    let mean_x = points.iter().map(|(x, _)| x).sum::<f64>() / (points.len() as f64);
    let covariance: f64 = points.iter().map(|(x, y)| (x - mean_x) * y).sum();
    let variance: f64 = points.iter().map(|(x, _)| (x - mean_x).powi(2)).sum();
    (points.len() > 1).then_some(covariance / variance)
}

/// Formats the report as a table.
pub fn lines(report: &SoakReport) -> Vec<String> {
    let activity = &report.activity;
    let mut lines = vec![
        format!(
            "at least {} customers and {} agents connected for {} s, after {:.0} s of setup",
            report.customers_min, report.agents_min, report.seconds, report.setup_s
        ),
        format!(
            "messages       {:.0} delivered/s; {} by customers, {} by agents, {} not sent, {} not delivered",
            report.delivered_per_s,
            activity.customer_messages,
            activity.agent_messages,
            activity.unsent,
            report.undelivered
        ),
        format!(
            "delivery       {} (target: p99 below 100 ms)",
            format_latency(&report.delivery_ms)
        ),
        format!("conversations  {} opened, {} closed", activity.opened, activity.closed),
        format!(
            "bots           {} replies, {} handoffs",
            activity.bot_replies, activity.bot_handoffs
        ),
        format!(
            "tickets        {} created, {} updated",
            activity.services.tickets_created, activity.services.tickets_updated
        ),
        format!("webhooks       {} deliveries", activity.services.webhook_deliveries),
        format!(
            "wallboards     {} polls, {} streamed updates",
            activity.services.wallboard_polls, activity.services.statistics_updates
        ),
        format!(
            "CPUs           servers {:.2}, generator {:.2}",
            report.server_cpus, report.generator_cpus
        ),
        format!(
            "memory trend   {:+.1?} MiB per minute in the second half",
            report.rss_mib_per_minute
        ),
        format!("errors         {:?}", report.errors),
        format!("setup errors   {:?}", report.setup_errors),
    ];
    lines.extend(report.minutes.iter().map(minute_line));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slope_needs_two_points() {
        assert_eq!(slope(&[(1.0, 10.0), (2.0, 12.0), (3.0, 14.0)]), Some(2.0));
        assert_eq!(slope(&[(1.0, 10.0)]), None);
    }
}
