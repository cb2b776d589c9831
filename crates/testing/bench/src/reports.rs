//! Report benchmark: the latency of reports about 90 days.
//!
//! The reporting service runs in this process, and records the conversations from events as it does
//! in a server. All of them are in one cell, so one thread scans them, while a cluster scans its
//! cells in parallel. The figures exclude the round trip to a quorum.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use cli_services::support::latency::{LatencyHistogram, Percentiles};
use kit::testing::{self, FixedStaff};
use kit::{Event, Registry, Runner};
use platform::memory::ManualClock;
use platform::{Random, WallClock as _};
use ports::requests::methods::{Dispatch, MethodTable};
use proto_api::rpc::{Rpc, decode_response};
use reports::reporting::v1::{
    DrillDownReportRequest, ReportGrouping, ReportInterval, ReportQuery, RunReportRequest,
};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::args::BenchReportsArgs;
use crate::format_latency;

const DAYS: u32 = 90;
const RUNS: usize = 5;
/// The log entries between the openings of two conversations.
const ENTRIES_EACH: u64 = 40;
/// The most events that may wait for the worker, which bounds the memory of the feed.
const BACKLOG_MAX: u64 = 20_000;

/// The result of the report benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ReportsReport {
    /// Number of conversations.
    pub conversations: u32,
    /// What one conversation counts against the cell's quota, in bytes.
    pub quota_bytes_per_conversation: u64,
    /// Latency of a report by queue and day, with the previous period.
    pub by_queue_and_day_ms: Percentiles,
    /// Latency of a report by agent.
    pub by_agent_ms: Percentiles,
    /// Latency of a report by hour of the week.
    pub heat_map_ms: Percentiles,
    /// Latency of the first page of all offered conversations.
    pub drill_down_ms: Percentiles,
}

struct OneNode;

impl reports::reporting::Placement for OneNode {
    fn hosts(&self, _cell: u32) -> Vec<String> {
        Vec::new()
    }

    fn home_site(&self, _cell: u32) -> Option<String> {
        None
    }
}

/// Returns the end of a conversation in one of 20 queues, with one of 200 agents and 50 topics.
fn completed(random: &Random, number: u64, wall_ms: u64) -> Event {
    let (agent, ms) = (random.below(200), |max| random.below(max).to_string());
    let data = [
        ("startedWallMs", wall_ms.to_string()),
        ("queue", format!("queue-{}", agent / 10)),
        ("agent", format!("agent-{agent}")),
        ("team", format!("team-{}", agent / 20)),
        ("topic", format!("topic-{}", random.below(50))),
        ("waitMs", ms(40_000)),
        ("replyMs", ms(40_000)),
        ("responseMs", ms(80_000)),
        ("firstResponseMs", ms(80_000)),
        ("handleMs", ms(900_000)),
    ];
    let fixed = "region=fra agentSite=fra channel=web segment=1 origin=opened outcome=closed \
        thresholdMs=20000 definition=4";
    let fixed = fixed.split(' ').filter_map(|fact| fact.split_once('='));
    let data = (data.into_iter()).chain(fixed.map(|(name, value)| (name, value.to_owned())));
    Event {
        kind: "segment.updated".to_owned(),
        subject: format!("c1-{}", number * ENTRIES_EACH),
        data: data.map(|(name, value)| (name.to_owned(), value)).collect(),
        ..Event::default()
    }
}

/// Calls a service in this process as an admin.
pub async fn call<R: Rpc>(methods: &MethodTable, request: &R) -> anyhow::Result<R::Response> {
    let Dispatch::Local(handlers) = &methods.get(R::PATH).context(R::PATH)?.dispatch else {
        bail!("{} has no local handler", R::PATH);
    };
    let result = handlers.call(&testing::admin_call(request)).await;
    decode_response(result).map_err(|refused| anyhow!("{}: {}", R::PATH, refused.message))
}

async fn measure(run: impl AsyncFn() -> anyhow::Result<()>) -> anyhow::Result<Percentiles> {
    let mut latencies = LatencyHistogram::default();
    for _ in 0..RUNS {
        let started = Instant::now();
        run().await?;
        latencies.record(started.elapsed());
    }
    Ok(latencies.percentiles())
}

/// Runs the report benchmark.
pub async fn run(args: &BenchReportsArgs) -> anyhow::Result<ReportsReport> {
    let (mut env, clock) = (platform::memory::env(1), ManualClock::default());
    env.clock = Arc::new(clock.clone());
    let (random, count) = (env.random.fork(), u64::from(args.conversations));
    let (context, memory) = testing::context(env, platform::config::Config::default());
    let (mut registry, staff) = (Registry::default(), Arc::new(FixedStaff(&[])));
    let channels = testing::as_neighbor(&context, &mut registry, |context, registry| {
        let files = files::register(context, registry);
        let customers = customers::register(context, registry);
        channels::register(context, registry, files, customers, Vec::new())
    });
    let deps = reports::Deps { staff, placement: Arc::new(OneNode), channels };
    reports::reporting::register(&context, &mut registry, deps);
    Runner::start(&context, registry.workers, registry.jobs);
    let cell = context.store.replica(1).context("the cell is missing")?;
    // The last day is not over, so the conversations span one day less.
    let gap_ms = u64::from(DAYS - 1) * 86_400_000 / count;
    for number in 1..=count {
        clock.advance_ms(gap_ms);
        let now_ms = clock.now_ms();
        memory.groups[1].append_event(completed(&random, number, now_ms), now_ms);
        // The feed is trimmed behind the worker.
        while cell.records().feed_range().start() + BACKLOG_MAX < number {
            sleep(Duration::from_millis(10)).await;
        }
    }
    // The service reuses the result of a slow scan, so consecutive queries have different periods.
    let queries = AtomicU32::new(0);
    let query = |group_by: ReportGrouping, interval: ReportInterval| ReportQuery {
        days: DAYS + queries.fetch_add(1, Ordering::Relaxed) % RUNS as u32,
        group_by: group_by.into(),
        interval: interval.into(),
        ..ReportQuery::default()
    };
    let offered = async |group_by, interval, compare| {
        let query = Some(query(group_by, interval));
        let found = call(&registry.methods, &RunReportRequest { query, compare }).await?;
        anyhow::Ok(found.total.and_then(|it| it.values.get("offered").copied()))
    };
    let (none, whole) = (ReportGrouping::Unspecified, ReportInterval::Unspecified);
    let mut revision = 0;
    while std::mem::replace(&mut revision, cell.records().revision()) != revision {
        sleep(Duration::from_millis(1_500)).await;
    }
    let report = async |group_by, interval, compare| {
        let found = offered(group_by, interval, compare).await?;
        ensure!(found == Some(count as f64), "the report has {found:?} conversations");
        Ok(())
    };
    let first_page = || DrillDownReportRequest {
        query: Some(query(none, whole)),
        measure: "offered".to_owned(),
        ..DrillDownReportRequest::default()
    };
    let by_day = async || report(ReportGrouping::Queue, ReportInterval::Day, true).await;
    Ok(ReportsReport {
        conversations: args.conversations,
        quota_bytes_per_conversation: cell.records().usage().bytes / count,
        by_queue_and_day_ms: measure(by_day).await?,
        by_agent_ms: measure(async || report(ReportGrouping::Agent, whole, false).await).await?,
        heat_map_ms: measure(async || report(none, ReportInterval::HourOfWeek, false).await)
            .await?,
        drill_down_ms: measure(async || call(&registry.methods, &first_page()).await.map(drop))
            .await?,
    })
}

/// Formats the result.
pub fn lines(report: &ReportsReport) -> Vec<String> {
    let (count, bytes) = (report.conversations, report.quota_bytes_per_conversation);
    let latencies = [
        ("by queue and day", &report.by_queue_and_day_ms),
        ("by agent", &report.by_agent_ms),
        ("heat map", &report.heat_map_ms),
        ("drill-down", &report.drill_down_ms),
    ];
    let latencies = latencies.map(|(name, it)| format!("{name:<17} {}", format_latency(it)));
    let summary = format!("{count} conversations in {DAYS} days, {bytes} bytes each (target: 1 s)");
    [summary].into_iter().chain(latencies).collect()
}
