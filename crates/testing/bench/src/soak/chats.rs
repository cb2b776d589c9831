//! Starts the live chats of the soak and company benchmarks, and measures them.
//!
//! Each visitor writes on a fixed schedule, and their agent answers. A message's latency runs from its
//! sending until the other party's stream has it. A visitor who still waits for an answer misses their
//! turn, which counts as two unsent messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use cli_services::support::latency::{LatencyHistogram, Percentiles};
use console_page::{Connection, Timing};
use platform::real::Tcp;
use platform::{AbortOnDrop, Executor, Random};
use serde::Serialize;
use testkit::cluster::{LocalCluster, SITES};
use tokio::time::{Instant, sleep, sleep_until};
use workload::admin::{PATIENCE, count_down};
use workload::chat::{Seat, Turns};
use workload::env::dial_over;
use workload::ledger::{ChatCounts, Ledger};
use workload::office::{Activity, Habits, Log, Office, Site};

use super::routing_config;
use crate::format_latency;
use crate::harness::load::STREAMS_PER_CONNECTION;
use crate::harness::usage;

/// A page waits long for a call, and repeats only a change. Every failed attempt is counted.
pub const TIMING: Timing = Timing { attempt: Duration::from_secs(30), patience: Duration::ZERO };
/// A turn has a visitor's message and its answer.
const MESSAGES_PER_TURN: u32 = 2;
/// The most clients that are connecting at the same time.
const CONNECTING_MAX: usize = 128;
/// A setup step ends after this long without progress.
const STALL_MAX: Duration = Duration::from_secs(20);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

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

/// The CPU seconds that were used, or the mean number of cores.
#[derive(Clone, Copy)]
pub struct CpuUse {
    /// All servers together.
    pub servers: f64,
    pub generator: f64,
}

/// What happened during a measurement.
pub struct Measured {
    pub visitors_min: usize,
    pub desks_min: usize,
    pub delivery_ms: Percentiles,
    pub messages: ChatCounts,
    pub activity: Activity,
    /// In cores.
    pub cpus: CpuUse,
    pub minutes: Vec<Minute>,
    pub log: Log,
    pub setup_errors: BTreeMap<String, u64>,
}

impl CpuUse {
    fn now(cluster: &LocalCluster) -> Self {
        let pids = (0..cluster.nodes.len()).filter_map(|node| cluster.pid(node));
        Self { servers: pids.map(usage::cpu_s).sum(), generator: usage::cpu_s(std::process::id()) }
    }

    fn cores_since(self, before: Self, elapsed_s: f64) -> Self {
        Self {
            servers: round((self.servers - before.servers) / elapsed_s),
            generator: round((self.generator - before.generator) / elapsed_s),
        }
    }
}

impl Measured {
    /// Returns the number of scheduled messages for which their conversation was not ready.
    pub fn unsent(&self) -> u64 {
        self.activity.turns_missed * u64::from(MESSAGES_PER_TURN)
    }
}

/// Returns the settings of the nodes. All gateways use one admin's token, and stay connected.
pub fn overrides() -> Vec<String> {
    vec!["limits.connection_age_s=86400".to_owned(), "rate_limit.per_user=0".to_owned()]
}

/// Opens an office whose people know only the node of their own site.
pub fn open_office(
    cluster: &LocalCluster,
    habits: Habits,
    executor: &Executor,
) -> anyhow::Result<Arc<Office>> {
    let sites = SITES.into_iter().zip(&cluster.nodes).map(|((name, _), node)| Site {
        name: name.to_owned(),
        executor: executor.clone(),
        dial: dial_over(Arc::new(Tcp)),
        addresses: vec![node.api.clone()],
        own_address: 0,
    });
    let habits = Habits { timing: TIMING, ..habits };
    Office::new(Ledger::new(0), Random::from_seed(1), sites.collect(), habits, None)
}

/// Returns the gateway of each of `count` clients. Client `i` belongs to site `i % 3`.
pub fn gateways(
    cluster: &LocalCluster,
    office: &Office,
    count: usize,
) -> anyhow::Result<Vec<Arc<Connection>>> {
    let mut gateways: Vec<Arc<Connection>> = Vec::with_capacity(count);
    for index in 0..count {
        let needs_new = (index / SITES.len()).is_multiple_of(STREAMS_PER_CONNECTION);
        let gateway = if needs_new {
            office.gateway(index % SITES.len(), &cluster.token)?
        } else {
            gateways[index - SITES.len()].clone()
        };
        gateways.push(gateway);
    }
    Ok(gateways)
}

/// Starts one desk after each `interval`, and waits until they have their sessions.
pub async fn start_desks(
    office: &Office,
    count: usize,
    interval: Duration,
    start: impl Fn(usize) -> AbortOnDrop<()>,
) -> anyhow::Result<Vec<AbortOnDrop<()>>> {
    ramp_up(office, "desks open", count, interval, start, || office.desks.now()).await
}

/// Starts one visitor after each `interval`, and waits until agents have answered them. Together, the
/// visitors and their agents write `per_second` messages.
pub async fn seat_visitors(
    cluster: &LocalCluster,
    office: &Arc<Office>,
    count: usize,
    per_second: u32,
    interval: Duration,
) -> anyhow::Result<Vec<AbortOnDrop<()>>> {
    let gateways = gateways(cluster, office, count)?;
    let began = Instant::now();
    let turn_of = |seat: usize| Duration::from_secs(seat as u64) * MESSAGES_PER_TURN / per_second;
    let start = |number: usize| {
        let site = number % SITES.len();
        let seat = Seat {
            number,
            site,
            gateway: gateways[number].clone(),
            account: routing_config::account(number, false),
            bot_account: routing_config::account(number, true),
            turns: Turns { next: began + turn_of(number), period: turn_of(count) },
        };
        let chatting = seat.keep_occupied(office.clone());
        office.sites[site].executor.spawn("visitor", chatting).abort_on_drop()
    };
    let answered = || office.activity.lock().chats_answered as usize;
    ramp_up(office, "chats assigned", count, interval, start, answered).await
}

/// Starts `count` clients, and waits until `ready` counts all of them or stops growing. Fails if it stops
/// below 90%.
async fn ramp_up(
    office: &Office,
    what: &str,
    count: usize,
    interval: Duration,
    start: impl Fn(usize) -> AbortOnDrop<()>,
    ready: impl Fn() -> usize,
) -> anyhow::Result<Vec<AbortOnDrop<()>>> {
    let began = Instant::now();
    let mut tasks = Vec::with_capacity(count);
    let mut highest = 0;
    let mut advanced_at = began;
    let mut reported_at = began;
    while (tasks.len() < count || highest < count) && advanced_at.elapsed() < STALL_MAX {
        if tasks.len() < count.min(highest + CONNECTING_MAX) {
            tasks.push(start(tasks.len()));
        }
        sleep(interval).await;

        let now = ready();
        if now > highest {
            highest = now;
            advanced_at = Instant::now();
        }
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            eprintln!("{} of {count} {what} after {:.0?}", now.min(count), began.elapsed());
            reported_at = Instant::now();
        }
    }

    ensure!(
        tasks.len() == count && highest * 10 >= count * 9,
        "only {highest} of {count} {what}; errors: {:?}",
        office.take_log().errors()
    );
    Ok(tasks)
}

/// Samples the nodes each minute, closes the office, and waits for the last answers.
pub async fn measure(cluster: &LocalCluster, office: &Office, seconds: u32) -> Measured {
    let ledger = &office.ledger;
    let setup_errors = office.take_log().errors();
    *office.activity.lock() = Activity::default();
    office.desks.restart();
    office.visitors.restart();
    ledger.take_delivery_times();

    let began_us = ledger.now_us();
    let cpu_before = CpuUse::now(cluster);
    let mut deliveries = LatencyHistogram::default();
    let minutes = sample(cluster, office, seconds, &mut deliveries).await;
    let period_us = began_us..ledger.now_us();
    let cpus =
        CpuUse::now(cluster).cores_since(cpu_before, (period_us.end - began_us) as f64 / 1e6);
    let visitors_min = office.visitors.lowest();
    let desks_min = office.desks.lowest();
    let activity = office.activity.lock().clone();
    let mut log = office.take_log();

    // The messages that are still on their way are the slowest, so they count too. The calls of this
    // quiet time do not, unless they fail.
    office.close();
    count_down(|| ledger.outstanding().total(), PATIENCE).await;
    ledger.take_delivery_times().into_iter().for_each(|time| deliveries.record(time));
    log.add_errors_of(office.take_log());
    Measured {
        visitors_min,
        desks_min,
        delivery_ms: deliveries.percentiles(),
        messages: ledger.chat_counts(&period_us),
        activity,
        cpus,
        minutes,
        log,
        setup_errors,
    }
}

/// Records and prints the measurements of each minute, and adds its deliveries to `overall`.
async fn sample(
    cluster: &LocalCluster,
    office: &Office,
    seconds: u32,
    overall: &mut LatencyHistogram,
) -> Vec<Minute> {
    let began = Instant::now();
    let mut minutes = Vec::new();
    let mut cpu_before = CpuUse::now(cluster);
    let mut errors_before = 0;
    for start_s in (0..seconds).step_by(60) {
        let end_s = seconds.min(start_s + 60);
        sleep_until(began + Duration::from_secs(end_s.into())).await;

        let mut latencies = LatencyHistogram::default();
        for time in office.ledger.take_delivery_times() {
            latencies.record(time);
            overall.record(time);
        }
        let cpu = CpuUse::now(cluster);
        let cpus = cpu.cores_since(cpu_before, f64::from(end_s - start_s));
        let errors = office.error_count();
        let minute = Minute {
            end_s,
            delivered: latencies.count(),
            delivery_ms: latencies.percentiles(),
            assigned: office.served.now(),
            errors: errors - errors_before,
            server_cpus: cpus.servers,
            generator_cpus: cpus.generator,
            rss_mib: usage::rss_mib_by_node(cluster),
            rss_anon_mib: (0..cluster.nodes.len())
                .map(|node| cluster.pid(node).map_or(0.0, usage::anonymous_rss_mib))
                .collect(),
        };

        eprintln!("{}", minute_line(&minute));
        minutes.push(minute);
        cpu_before = cpu;
        errors_before = errors;
    }
    minutes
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
