//! Soak benchmark: measures delivery latency and memory use of a whole contact center over time.
//!
//! Customers and agents hold streams to the node of their own site. Messages are sent on a fixed
//! schedule, regardless of responses. Latency runs from the scheduled time until the other party's
//! stream receives the message, so it includes any delay in the generator. Errors are counted, and
//! do not end the run.
//!
//! Conversations end and are replaced at a steady rate. Memory grows until the transcripts have
//! reached their usual length and archiving has begun, so its trend is taken from the second half
//! of the run.
//!
//! The streams do not use the SDK, whose retries would hide the errors, and whose health probes
//! would reconnect to a node that is merely saturated.
//!
//! `state` selects the sender of each message, `customer` and `agent` run the streams, and
//! `side_load` drives the bots, tickets, webhooks and wallboards.

pub mod agent;
pub mod customer;
pub mod routing_config;
mod side_load;
pub mod state;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use cli_services::support::latency::Percentiles;
use futures::StreamExt as _;
use platform::real::ProcessUsage;
use platform::{Executor, ResourceUsage as _};
use ports::requests::limits::{client_connections, client_streams};
use serde::Serialize;
use testkit::bearer::AuthChannel;
use testkit::cluster::{ClusterSetup, LocalCluster, SITES};
use tokio::time::{Instant, sleep, sleep_until};

use self::state::{Activity, Soak, SoakState};
use crate::args::BenchSoakArgs;
use crate::load::{self, STREAMS_PER_CONNECTION};
use crate::{format_latency, setup, usage};

/// A setup step ends after this many seconds without progress.
const STALLED_SECONDS_MAX: u32 = 20;

/// The measurements of one minute. The last one may be shorter.
#[derive(Clone, Debug, Serialize)]
pub struct Minute {
    /// Seconds from the start of the run to the end of this minute.
    pub end_s: u32,
    pub delivered: u64,
    pub delivery_ms: Percentiles,
    /// The number of conversations that have an agent at the end of the minute.
    pub assigned: usize,
    pub errors: u64,
    /// Mean number of CPU cores used by all servers together.
    pub server_cpus: f64,
    pub generator_cpus: f64,
    /// The resident set size of each node.
    pub rss_mib: Vec<f64>,
    /// The part of it that no file backs. The system can reclaim the rest.
    pub rss_anon_mib: Vec<f64>,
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
    /// Those of them that the cluster had acknowledged. A real client would send the others again.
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
        overrides: vec!["limits.connection_age_s=86400".to_owned()],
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
    let (customers, agents) = (args.customers as usize, args.agents as usize);
    let soak = Arc::new(Soak::new(customers, args.per_second));
    side_load::enable_bots(cluster).await?;

    let mut tasks = Vec::with_capacity(customers + agents);
    let capacity = routing_config::capacity(customers, agents);
    for (index, channel) in connect(cluster, agents).await?.into_iter().enumerate() {
        let running = agent::run(soak.clone(), channel, index, capacity);
        tasks.push(executor.spawn("agent", running).abort_on_drop());
    }
    wait_for(&soak, "agents signed in", agents, |state| state.agents.now).await?;
    for (slot, channel) in connect(cluster, customers).await?.into_iter().enumerate() {
        let running = customer::run(soak.clone(), channel, slot);
        tasks.push(executor.spawn("customer", running).abort_on_drop());
    }
    wait_for(&soak, "customers assigned", customers, SoakState::assigned).await?;

    let side_load = side_load::prepare(cluster, &soak, executor).await?;
    tokio::select! {
        biased;
        report = measure(cluster, args, &soak, began.elapsed()) => Ok(report),
        _ = side_load.count() => bail!("the side load stopped"),
    }
}

/// Returns a channel for each of `count` clients. Client `i` belongs to site `i % 3`.
pub async fn connect(cluster: &LocalCluster, count: usize) -> anyhow::Result<Vec<AuthChannel>> {
    let group = SITES.len() * STREAMS_PER_CONNECTION;
    let mut sites = Vec::new();
    for node in &cluster.nodes {
        sites.push(load::connect(&node.api, &cluster.token, count.div_ceil(group)).await?);
    }
    let channels = (0..count).map(|index| sites[index % SITES.len()][index / group].clone());
    Ok(channels.collect())
}

/// Waits until `count` reaches `target` or stops growing. Fails if it stops below 90% of `target`.
pub async fn wait_for(
    soak: &Soak,
    what: &str,
    target: usize,
    count: fn(&SoakState) -> usize,
) -> anyhow::Result<()> {
    let (mut highest, mut stalled_s, mut waited_s) = (0_usize, 0, 0);
    while highest < target && stalled_s < STALLED_SECONDS_MAX {
        sleep(Duration::from_secs(1)).await;
        let now = count(&soak.state());
        stalled_s = if now > highest { 0 } else { stalled_s + 1 };
        highest = highest.max(now);
        waited_s += 1;
        if waited_s % 5 == 0 || now >= target {
            eprintln!("{now} of {target} {what} after {waited_s} s");
        }
    }
    let errors = soak.state().errors.clone();
    ensure!(highest * 10 >= target * 9, "only {highest} of {target} {what}; errors: {errors:?}");
    Ok(())
}

/// Sends the scheduled messages, and samples the nodes each minute.
pub async fn measure(
    cluster: &LocalCluster,
    args: &BenchSoakArgs,
    soak: &Soak,
    setup_time: Duration,
) -> SoakReport {
    let (began, cpu_before) = (Instant::now(), cpu_s(cluster));
    let setup_errors = soak.state().start(began, args.message_bytes as usize);
    let sending = async {
        for number in 0..u64::from(args.per_second) * u64::from(args.seconds) {
            let due = soak.state().due(number);
            if due > Instant::now() {
                sleep_until(due).await;
            }
            soak.state().send(number);
        }
    };
    let ((), minutes) = tokio::join!(sending, sample(cluster, soak, began, args.seconds));
    let (took_s, cpu) = (began.elapsed().as_secs_f64(), cpu_s(cluster));
    let deadline = Instant::now() + 2 * state::CALL_TIMEOUT;
    while soak.state().undelivered() > 0 && Instant::now() < deadline {
        sleep(Duration::from_millis(10)).await;
    }
    let second_half = &minutes[minutes.len() / 2..];
    let trends = (0..cluster.nodes.len()).filter_map(|node| {
        let points = second_half.iter();
        let points = points.map(|it| (f64::from(it.end_s) / 60.0, it.rss_mib[node]));
        slope(&Vec::from_iter(points)).map(round)
    });
    let rss_mib_per_minute = trends.collect();
    let state = soak.state();
    SoakReport {
        seconds: args.seconds,
        setup_s: round(setup_time.as_secs_f64()),
        customers_min: state.customers.min,
        agents_min: state.agents.min,
        delivered_per_s: round((state.overall.count() as f64) / took_s),
        delivery_ms: state.overall.percentiles(),
        undelivered: state.undelivered(),
        lost: state.lost(),
        activity: state.activity.clone(),
        errors: state.errors.clone(),
        setup_errors,
        server_cpus: round((cpu.0 - cpu_before.0) / took_s),
        generator_cpus: round((cpu.1 - cpu_before.1) / took_s),
        rss_mib_per_minute,
        minutes,
    }
}

/// Records and prints the measurements of each minute.
async fn sample(cluster: &LocalCluster, soak: &Soak, began: Instant, seconds: u32) -> Vec<Minute> {
    let mut minutes = Vec::new();
    let (mut cpu_before, mut errors_before) = (cpu_s(cluster), 0);
    for start_s in (0..seconds).step_by(60) {
        let end_s = seconds.min(start_s + 60);
        sleep_until(began + Duration::from_secs(end_s.into())).await;
        let (cpu, length_s) = (cpu_s(cluster), f64::from(end_s - start_s));
        let mut state = soak.state();
        let latencies = std::mem::take(&mut state.this_minute);
        let errors: u64 = state.errors.values().sum();
        let minute = Minute {
            end_s,
            delivered: latencies.count(),
            delivery_ms: latencies.percentiles(),
            assigned: state.assigned(),
            errors: errors - errors_before,
            server_cpus: round((cpu.0 - cpu_before.0) / length_s),
            generator_cpus: round((cpu.1 - cpu_before.1) / length_s),
            rss_mib: usage::rss_mib_by_node(cluster),
            rss_anon_mib: (0..cluster.nodes.len())
                .map(|node| cluster.pid(node).map_or(0.0, usage::anonymous_rss_mib))
                .collect(),
        };
        eprintln!("{}", minute_line(&minute));
        minutes.push(minute);
        (cpu_before, errors_before) = (cpu, errors);
    }
    minutes
}

/// Returns the CPU seconds used so far by the servers and by this process.
fn cpu_s(cluster: &LocalCluster) -> (f64, f64) {
    let pids = (0..cluster.nodes.len()).filter_map(|at| cluster.pid(at));
    let servers = pids.map(usage::cpu_s).sum();
    (servers, usage::cpu_s(std::process::id()))
}

/// Returns the slope of the least-squares line, or `None` if there are fewer than two points.
fn slope(points: &[(f64, f64)]) -> Option<f64> {
    let mean_x = points.iter().map(|(x, _)| x).sum::<f64>() / (points.len() as f64);
    let covariance: f64 = points.iter().map(|(x, y)| (x - mean_x) * y).sum();
    let variance: f64 = points.iter().map(|(x, _)| (x - mean_x).powi(2)).sum();
    (points.len() > 1).then_some(covariance / variance)
}

/// Rounds to two decimal places.
pub fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

/// Formats the measurements of one minute.
pub fn minute_line(minute: &Minute) -> String {
    format!(
        "{:>5} s  {} delivered   {}   {} assigned   {} errors   CPUs {:.2} + {:.2}   RSS {:.0?} MiB, anonymous {:.0?}",
        minute.end_s,
        minute.delivered,
        format_latency(&minute.delivery_ms),
        minute.assigned,
        minute.errors,
        minute.server_cpus,
        minute.generator_cpus,
        minute.rss_mib,
        minute.rss_anon_mib
    )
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
            activity.tickets_created, activity.tickets_updated
        ),
        format!("webhooks       {} deliveries", activity.webhook_deliveries),
        format!(
            "wallboards     {} polls, {} streamed updates",
            activity.wallboard_polls, activity.statistics_updates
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
