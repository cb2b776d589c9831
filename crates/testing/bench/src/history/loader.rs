//! The loader: a process that runs the node itself, and writes tickets to it in batches.
//!
//! The node is the same code as in `antiphon serve`, and the batches go through its log. The process
//! prints [`Loaded`] as one line of JSON, and then serves until it is killed.

use std::io::Write as _;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use futures::stream::{self, StreamExt as _};
use kit::{ServiceContext, Store, Transaction};
use platform::Env;
use platform::config::{Config, ConfigSources, LayeredConfig};
use platform::real::Threads;
use ports::requests::errors::is_transient;
use proto_api::v1::Refusal;
use records::{Query, Usage};
use serde::{Deserialize, Serialize};
use tickets::testing::{ENTRY_KIND, TICKET_KIND};
use tokio::time::{Instant, sleep, timeout};

use super::START_TIMEOUT;
use super::data::{ACCOUNT, Generator};

/// The tickets in one transaction, which then has almost 512 KiB.
pub const BATCH_TICKETS: u64 = 64;
/// The number of transactions that wait for their commit. They can commit in any order.
pub const BATCHES_IN_FLIGHT: u64 = 4;
/// How long a refused call is repeated.
const RETRY_FOR: Duration = Duration::from_secs(600);
/// The delay before a retry, unless the refusal asks for more.
const RETRY_DELAY_MS: u64 = 20;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// What the node holds after the load.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Loaded {
    /// The cell that has the tickets.
    pub cell: u32,
    /// The number of tickets.
    pub tickets: u64,
    /// The number of those that this run wrote.
    pub written: u64,
    /// What the tickets and their timelines count against the quota, in bytes.
    pub quota_bytes: u64,
}

/// Runs the node of a configuration file, and fills it up to `tickets`. Returns only on a failure.
pub fn run(config_file: &Path, tickets: u32) -> anyhow::Result<()> {
    let file = (config_file.display().to_string(), std::fs::read_to_string(config_file)?);
    let sources = ConfigSources { file: Some(file), ..ConfigSources::default() };
    let layered = LayeredConfig::load(&sources).map_err(|errors| anyhow!("{errors:?}"))?;
    let production = server::production(Threads::default())?;
    let result = production.block_on(serve(layered.config, production.env(), tickets.into()));
    production.shutdown(Duration::ZERO);
    result
}

async fn serve(config: Config, env: Env, tickets: u64) -> anyhow::Result<()> {
    let node = Box::pin(server::run(config, env)).await.map_err(|error| anyhow!("{error}"))?;
    let mut ready = node.ready();
    timeout(START_TIMEOUT, ready.wait_for(|is_ready| *is_ready)).await??;
    let loaded = load(node.service_context(), tickets).await?;
    writeln!(std::io::stdout(), "{}", serde_json::to_string(&loaded)?)?;
    bail!("the node has failed: {}", node.failure().await)
}

/// Writes the tickets that are missing.
async fn load(context: &ServiceContext, tickets: u64) -> anyhow::Result<Loaded> {
    let store = &context.store;
    let cell = retry(async || context.cluster.cell_for_customer(ACCOUNT, "any")).await?;
    let found = usage_of(store, cell, TICKET_KIND).await?.records;
    ensure!(found <= tickets, "the directory has {found} tickets; ask for at least as many");
    // An interrupted load can have left gaps among its last batches.
    let first = if found == tickets {
        tickets
    } else {
        found.saturating_sub(BATCH_TICKETS * BATCHES_IN_FLIGHT)
    };
    write(context, cell, first..tickets).await?;
    let stored = usage_of(store, cell, TICKET_KIND).await?;
    ensure!(stored.records == tickets, "{} of {tickets} tickets are stored", stored.records);
    let timelines = usage_of(store, cell, ENTRY_KIND).await?;
    Ok(Loaded {
        cell,
        tickets,
        written: tickets - found,
        quota_bytes: stored.bytes + timelines.bytes,
    })
}

/// Returns the usage of a kind, once the local replica has applied every committed write.
async fn usage_of(store: &Store, cell: u32, kind: &str) -> anyhow::Result<Usage> {
    let committed = retry(async || store.query(cell, Query::Revision, None).await).await?.revision;
    let replica = store.replica(cell).context("the node has no replica of the cell")?;
    replica.revisions().wait_for(|revision| *revision >= committed).await?;
    Ok(replica.records().usage_of(kind))
}

async fn write(context: &ServiceContext, cell: u32, numbers: Range<u64>) -> anyhow::Result<()> {
    let mut generator = Generator::new(context, cell, numbers.clone(), context.now_ms())?;
    let starts = numbers.clone().step_by(BATCH_TICKETS as usize);
    let commits = starts.map(|start| {
        let end = numbers.end.min(start + BATCH_TICKETS);
        let batch = generator.batch(start..end);
        async move {
            commit(&context.store, cell, batch?).await?;
            anyhow::Ok(end)
        }
    });
    let mut commits = stream::iter(commits).buffered(BATCHES_IN_FLIGHT as usize);
    let mut reported_at = Instant::now();
    let mut reported = numbers.start;
    while let Some(committed) = commits.next().await {
        let stored = committed?;
        if reported_at.elapsed() >= PROGRESS_INTERVAL || stored == numbers.end {
            let rate = (stored - reported) as f64 / reported_at.elapsed().as_secs_f64();
            eprintln!("loaded {stored} of {} tickets, {rate:.0} per second", numbers.end);
            reported_at = Instant::now();
            reported = stored;
        }
    }
    Ok(())
}

/// Commits a batch. It only overwrites records, so a repeat is harmless.
async fn commit(store: &Store, cell: u32, batch: Transaction) -> anyhow::Result<()> {
    let revision = retry(async || store.commit(cell, batch.clone()).await).await?;
    ensure!(revision.is_some(), "a precondition of a batch does not hold");
    Ok(())
}

async fn retry<T>(call: impl AsyncFn() -> Result<T, Refusal>) -> anyhow::Result<T> {
    let started = Instant::now();
    loop {
        let refused = match call().await {
            Ok(result) => return Ok(result),
            Err(refused) => refused,
        };
        if !is_transient(&refused) || started.elapsed() >= RETRY_FOR {
            bail!("the node refused the loader: {}", refused.message);
        }
        sleep(Duration::from_millis(RETRY_DELAY_MS.max(refused.retry_after_ms))).await;
    }
}
