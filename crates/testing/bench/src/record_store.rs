//! Record store benchmark: the memory per record, and the time that a leader spends on a read.
//!
//! The store runs in this process. A linearizable read also needs one round trip to a quorum, which
//! depends on the network and is not included.

use anyhow::ensure;
use cli_core::latency::{LatencyHistogram, Percentiles};
use platform::Random;
use records::{Key, Order, Query, Record, Records, Scan, Time, Txn};
use serde::Serialize;
use tokio::time::Instant;

use crate::args::BenchRecordsArgs;
use crate::{format_latency, usage};

const KIND: &str = "ticket";
const VALUE_BYTES: usize = 500;
const SCAN_ROWS: u32 = 50;
/// The number of reads of each type.
const READS: usize = 100_000;

/// The result of the record store benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RecordsReport {
    /// Number of records in the store.
    pub records: u32,
    /// Growth of the resident set per record, in bytes.
    pub resident_bytes_each: f64,
    /// Latency of reading a random record.
    pub get_ms: Percentiles,
    /// Latency of scanning 50 rows from a random position of the index.
    pub scan_ms: Percentiles,
}

/// Returns the key of a record. Keys are scattered, so that their order differs from the index's.
fn key(number: u64) -> Key {
    Key::new(KIND, &format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
}

fn index_key(number: u64) -> String {
    format!("updated/{number:013}")
}

/// Runs the record store benchmark.
pub fn run(args: &BenchRecordsArgs) -> anyhow::Result<RecordsReport> {
    let count = u64::from(args.records);
    let before_mib = usage::rss_mib(std::process::id());
    let mut store = Records::default();
    for number in 0..count {
        let record = Record {
            index_keys: Box::new([index_key(number).into()]),
            ..Record::new(key(number), vec![1; VALUE_BYTES])
        };
        let txn = Txn { puts: vec![record], quota_bytes: u64::MAX, ..Txn::default() };
        store.apply(&txn, Time::default())?;
    }
    let grown_mib = usage::rss_mib(std::process::id()) - before_mib;
    let random = Random::from_seed(1);
    let get = || Query::Get(key(random.below(count)));
    let scan = || {
        Query::Scan(Scan {
            kind: KIND.to_owned(),
            order: Order::IndexKey,
            start: index_key(random.below(count - u64::from(SCAN_ROWS))),
            limit: SCAN_ROWS,
            ..Scan::default()
        })
    };
    Ok(RecordsReport {
        records: args.records,
        resident_bytes_each: grown_mib * 1_048_576.0 / f64::from(args.records),
        get_ms: measure(&store, get, 1)?,
        scan_ms: measure(&store, scan, SCAN_ROWS as usize)?,
    })
}

/// Times queries as a leader runs them: on a snapshot, and with a copy of each value for the response.
fn measure(store: &Records, next: impl Fn() -> Query, rows: usize) -> anyhow::Result<Percentiles> {
    let mut latencies = LatencyHistogram::default();
    for _ in 0..READS {
        let (query, started) = (next(), Instant::now());
        let result = Records::clone(store).query(&query);
        let values: Vec<_> = result.records.iter().map(|found| found.value.to_vec()).collect();
        latencies.record(started.elapsed());
        let found = std::hint::black_box(values).len();
        ensure!(found == rows, "a query returned {found} records instead of {rows}");
    }
    Ok(latencies.percentiles())
}

/// Formats the report as lines of text.
pub fn lines(report: &RecordsReport) -> Vec<String> {
    vec![
        format!(
            "{} records of {VALUE_BYTES} bytes: {:.0} resident bytes each",
            report.records, report.resident_bytes_each
        ),
        format!("  get                {}", format_latency(&report.get_ms)),
        format!("  {SCAN_ROWS}-row index scan  {}", format_latency(&report.scan_ms)),
    ]
}
