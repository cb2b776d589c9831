//! Benchmarks reports with all measures over two years, on the record store on the local disk.
//!
//! The whole history is in one cell, while a cluster scans its cells in parallel. The file is in the
//! operating system's cache if that has room. The round trip to a quorum is not measured.
//!
//! The argument is `[CONVERSATIONS]`. The default is 10,000,000, which needs about 2 GB of disk, or
//! 10,000 in a build without optimization.
//!
//! Target: each report takes less than 2 s. The benchmark fails if the median of its runs does not.

use std::path::Path;
use std::sync::Arc;

use kit::DAY_MS;
use platform::real::Threads;
use platform::{Env, Random};
use records::{Record, Records, Time, Txn};
use reports::reporting::benchmark::{self, Center};
use reports::reporting::v1::{ReportGrouping, ReportInterval, ReportQuery};
use storage::archive::SledIndexes;
use storage::{GroupId, SnapshotStore, Table};
use tokio::time::{Duration, Instant};

const CONVERSATIONS: u64 = if cfg!(debug_assertions) { 10_000 } else { 10_000_000 };
const DAYS: u32 = 730;
/// 2025-01-01, in days since the Unix epoch.
const FIRST_DAY: u32 = 20_089;
const START_MS: u64 = FIRST_DAY as u64 * DAY_MS;
const END_MS: u64 = START_MS + DAYS as u64 * DAY_MS;
/// The conversations that are written together.
const BATCH: u64 = 100_000;
const RUNS: usize = 3;
const TARGET: Duration = Duration::from_secs(2);

/// The allocator of a node.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Writes records, and moves them to the disk as a checkpoint does.
async fn store(records: &mut Records, table: &Table, puts: Vec<Record>) {
    records.write(&Txn { puts, ..Txn::default() }, Time::default(), None);
    table.merge(records.seal()).await.expect("failed to write the table");
    let view = table.view().await.expect("failed to read the table");
    records.set_table(Arc::new(view)).expect("the table should be current");
}

async fn fill(snapshots: &SnapshotStore, conversations: u64) -> Records {
    let table = snapshots.create_table(GroupId(1)).await.expect("failed to create the table");
    table.initialize().await.expect("failed to initialize the table");
    let mut records = Records::default();
    let view = table.view().await.expect("failed to read the table");
    records.set_table(Arc::new(view)).expect("the table should be empty");
    let center = Center::new(Random::from_seed(1));
    let gap_ms = (END_MS - START_MS) / conversations;
    for first in (0..conversations).step_by(BATCH as usize) {
        let numbers = first..conversations.min(first + BATCH);
        store(&mut records, &table, center.conversations(numbers, START_MS, gap_ms)).await;
    }
    let days = FIRST_DAY..FIRST_DAY + DAYS;
    store(&mut records, &table, days.flat_map(|day| center.statuses(day)).collect()).await;
    records
}

/// Returns true if every report meets the target.
async fn measure(env: &Env, dir: &Path, conversations: u64) -> bool {
    let snapshots = SnapshotStore::open(env, dir).await.expect("failed to open the directory");
    let records = fill(&snapshots, conversations).await;
    let bytes = records.usage().bytes / conversations;
    println!("{conversations} conversations in {DAYS} days, {bytes} bytes each with their tickets");
    let compute = env.compute.sibling(benchmark::THREADS).expect("failed to start threads");
    let mut is_fast = true;
    for (name, group_by, interval) in [
        ("by day", ReportGrouping::Unspecified, ReportInterval::Day),
        ("by queue and month", ReportGrouping::Queue, ReportInterval::Month),
        ("by agent", ReportGrouping::Agent, ReportInterval::Unspecified),
        ("heat map", ReportGrouping::Unspecified, ReportInterval::HourOfWeek),
    ] {
        let query = ReportQuery {
            from_wall_ms: START_MS,
            to_wall_ms: END_MS,
            group_by: group_by.into(),
            interval: interval.into(),
            ..ReportQuery::default()
        };
        let mut times = Vec::new();
        for _ in 0..RUNS {
            let started = Instant::now();
            let report = benchmark::report(&records, &compute, query.clone(), END_MS).await;
            times.push(started.elapsed());
            let total = report.expect("the report should succeed").total.unwrap_or_default();
            for measure in ["conversations", "tickets"] {
                assert_eq!(total.values[measure], conversations as f64, "{measure} {name}");
            }
        }
        println!("{name:<18} {times:.2?}");
        times.sort();
        is_fast &= times[RUNS / 2] < TARGET;
    }
    is_fast
}

fn main() {
    let argument = std::env::args().skip(1).find(|argument| !argument.starts_with("--"));
    let conversations = argument.map_or(CONVERSATIONS, |count| {
        count.parse().expect("the argument should be the number of conversations")
    });
    let dir = tempfile::tempdir().expect("failed to create a temporary directory");
    let production = Env::production(Threads::default(), Arc::new(SledIndexes))
        .expect("failed to start threads");
    let env = production.env();
    let is_fast = production.block_on(measure(&env, dir.path(), conversations));
    assert!(is_fast || cfg!(debug_assertions), "a report took longer than {TARGET:?}");
}
