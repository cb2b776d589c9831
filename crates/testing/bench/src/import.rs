//! Import benchmark: the time and the memory that one node needs to import many threads.
//!
//! It sends a generated export file through the public API, as `antiphon import` does. Each thread
//! has three mails and a note, and each customer has two threads.

use std::path::Path;

use anyhow::{Context as _, ensure};
use client::Client;
use migration::v1::{
    Import, ImportSource, ImportState, ItemKind, SendImportFileRequest, SourceKind,
    StartImportRequest,
};
use serde::Serialize;
use serde_json::json;
use testkit::cluster::{LocalCluster, START_TIMEOUT};
use tokio::time::Instant;

use crate::args::BenchImportArgs;
use crate::harness::{setup, usage};

const ROUTING_CONFIG: &str = include_str!("../../../../deploy/routing-minimal.toml");
const ACCOUNT: &str = "website";
const PART_BYTES: usize = 512 * 1024;
/// The longest time for 100,000 threads, in seconds.
const TARGET_S: f64 = 600.0;
/// The start of 2020, in Unix milliseconds.
const FIRST_WALL_MS: u64 = 1_577_836_800_000;

/// The result of the import benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ImportReport {
    /// Number of threads.
    pub threads: u32,
    /// Size of the file, in MiB.
    pub file_mib: f64,
    /// Time of the import, in seconds.
    pub import_s: f64,
    /// Peak resident memory of the node, including mapped files, in MiB.
    pub rss_mib: f64,
    /// The highest sample of the part of it that no file backs, in each quarter of the file, in MiB.
    pub rss_anon_mib: [f64; 4],
}

fn generate(threads: u32) -> Vec<u8> {
    let mut file = b"{\"antiphon_export\":1}\n".to_vec();
    for number in 0..u64::from(threads) {
        let address = format!("customer-{}@example.com", number / 2);
        let identity = json!({ "account": ACCOUNT, "address": address });
        let message = |position: u64| {
            let is_note = position == 1;
            json!({
                "id": position.to_string(),
                "author": if position.is_multiple_of(2) { "customer" } else { "staff" },
                "internal": is_note,
                "created_ms": FIRST_WALL_MS + (number * 4 + position) * 60_000,
                "text": format!("The parcel of order {number} has not arrived yet. ").repeat(6),
                "mail": (!is_note).then(|| json!({ "message_id": format!("{number}.{position}@x") })),
            })
        };
        if number.is_multiple_of(2) {
            let customer = json!({ "customer": { "identities": [identity], "name": "Ann Berg" } });
            file.extend(format!("{customer}\n").bytes());
        }
        let thread = json!({ "thread": {
            "id": number.to_string(),
            "customer": identity,
            "subject": format!("Order {number}"),
            "status": if number.is_multiple_of(50) { "open" } else { "resolved" },
            "tags": ["delivery"],
            "messages": Vec::from_iter((0..4).map(message)),
        }});
        file.extend(format!("{thread}\n").bytes());
    }
    file.extend(b"{\"end\":true}\n");
    file
}

/// Runs the import benchmark with the server `binary`.
pub async fn run(binary: &Path, args: &BenchImportArgs) -> anyhow::Result<ImportReport> {
    let dir = setup::data_dir(None)?;
    let routing_config = dir.path().join("routing.toml");
    std::fs::write(&routing_config, ROUTING_CONFIG)?;
    let mut cluster = LocalCluster::single_node(binary, dir.path(), &routing_config).await?;
    cluster.serve(0)?;
    cluster.wait_until_responding(0, START_TIMEOUT).await?;
    let pid = cluster.pid(0).context("the node has exited")?;
    let measured = measure(&setup::admin_client(&cluster, 0)?, pid, args.threads).await;
    cluster.kill(0).await?;
    measured.with_context(|| format!("node logs:\n{}", cluster.logs()))
}

async fn measure(client: &Client, pid: u32, threads: u32) -> anyhow::Result<ImportReport> {
    let file = generate(threads);
    let source = ImportSource {
        kind: SourceKind::Export.into(),
        file_bytes: file.len() as u64,
        ..ImportSource::default()
    };
    let start = StartImportRequest { source: Some(source), ..StartImportRequest::default() };
    let mut import: Import = client.call(start).await?.import.unwrap_or_default();
    let started = Instant::now();
    let mut rss_anon_mib = [0.0_f64; 4];
    let mut offset = 0;
    while import.state() == ImportState::Importing {
        let request = SendImportFileRequest {
            import_id: import.import_id,
            offset: offset as u64,
            data: file[offset..file.len().min(offset + PART_BYTES)].to_vec().into(),
        };
        let response = client.call(request).await?;
        let quarter = &mut rss_anon_mib[(offset * 4 / file.len()).min(3)];
        *quarter = quarter.max(usage::anonymous_rss_mib(pid));
        offset = response.next_offset as usize;
        import = response.import.unwrap_or_default();
    }
    let import_s = started.elapsed().as_secs_f64();
    let count = import.counts.iter().find(|count| count.kind() == ItemKind::Thread);
    let stored = count.map_or(0, |count| count.added + count.existing);
    ensure!(stored == u64::from(threads), "threads are missing: {import:?}");
    let target_s = TARGET_S * f64::from(threads.max(100_000)) / 100_000.0;
    ensure!(import_s < target_s, "the import took {import_s:.0} s; the target is {target_s:.0} s");
    Ok(ImportReport {
        threads,
        file_mib: file.len() as f64 / 1_048_576.0,
        import_s,
        rss_mib: usage::peak_rss_mib(pid),
        rss_anon_mib,
    })
}

/// Formats the report as lines of text.
pub fn lines(report: &ImportReport) -> Vec<String> {
    let quarters = report.rss_anon_mib.map(|mib| format!("{mib:.0}")).join(", ");
    vec![
        format!(
            "{} threads in a file of {:.0} MiB: {:.0} s",
            report.threads, report.file_mib, report.import_s
        ),
        format!(
            "  memory  at most {:.0} MiB resident; without mapped files, by quarter: {quarters} MiB",
            report.rss_mib
        ),
    ]
}
