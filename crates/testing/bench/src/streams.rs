//! Stream benchmark: measures what idle, unread and flooding streams cost the servers, and how they
//! affect other clients.
//!
//! Three server processes run each kind of load separately, alongside the same closed-loop writers.
//! Memory growth is the difference between the resident set size before the load and its peak
//! during the load.
//!
//! See `load` for the streams, `closed_loop` for the writers and `cluster` for the processes.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::bail;
use cli_services::support::latency::Percentiles;
use client::api::{self, stream_conversation_request, stream_conversation_response};
use platform::{AbortOnDrop, Executor};
use serde::Serialize;
use testkit::cluster::{LocalCluster, START_TIMEOUT};
use tokio::time::{Instant, sleep, timeout};

use crate::args::BenchStreamsArgs;
use crate::failover::{self, FailoverStats};
use crate::harness::closed_loop::{ClosedLoop, DRAIN_TIMEOUT, TEXT_BYTES};
use crate::harness::load::{self, AttachedStream, OpenedConversation, ReaderTasks};
use crate::harness::setup::{self, BenchLimits};
use crate::harness::usage;

/// Number of conversations used by the background writers, which run in every scenario.
const WRITERS: usize = 4_000;
/// Number of messages that the background writers keep in flight.
const IN_FLIGHT: usize = 16;
/// Number of messages in flight when the customer rate limit applies. It is low enough that no
/// customer reaches the limit of 16 messages in ten seconds.
const IN_FLIGHT_LIMITED: usize = 2;
/// Number of conversations that are written to at full speed, each with [`UNREAD_EACH`] streams
/// that their clients never read.
const BUSY_CONVERSATIONS: usize = 4;
/// Number of unread streams per busy conversation. A conversation allows up to 64 streams.
const UNREAD_EACH: usize = 60;
/// Number of streams that send without waiting for acknowledgments.
const FLOODERS: usize = 16;
/// How long the writers run before measurement starts.
const WARM_UP: Duration = Duration::from_secs(2);
/// Interval between samples of server memory.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Pause between phases that lets server memory usage stabilize.
const STABILIZE_DELAY: Duration = Duration::from_secs(2);

/// The performance of the background writers and the growth of server memory during one scenario.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct WriterStats {
    /// The writers' acknowledged messages per second.
    pub acked_per_s: f64,
    /// The writers' latency from send to acknowledgment.
    pub ack_ms: Percentiles,
    /// Peak total resident set size of the three servers minus its value before the load, in MiB.
    pub grown_mib: f64,
}

/// The result of the scenario with idle streams.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct IdleStreamStats {
    /// The background writers' performance during the scenario.
    #[serde(flatten)]
    pub writers: WriterStats,
    /// Total server memory per stream in bytes, excluding the conversation and its actor.
    pub bytes_each: f64,
}

/// The result of the scenario in which clients never read their streams of busy conversations.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct UnreadStreamStats {
    /// The background writers' performance during the scenario.
    #[serde(flatten)]
    pub writers: WriterStats,
    /// Number of unread streams.
    pub streams: u64,
    /// Bytes of message text addressed to each stream.
    pub text_bytes_each: u64,
    /// Number of streams that the server ended as slow consumers.
    pub ended_slow: u64,
}

/// The result of the scenario in which streams send without waiting for acknowledgments.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FloodStats {
    /// The background writers' performance during the scenario.
    #[serde(flatten)]
    pub writers: WriterStats,
    /// Number of flooding streams.
    pub streams: u64,
    /// Number of messages acknowledged.
    pub acked: u64,
    /// Number of messages refused.
    pub refused: u64,
}

/// The result of the stream benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct StreamsReport {
    /// Number of streams in the idle and failover scenarios.
    pub streams: u32,
    /// Length of each measurement window in seconds.
    pub seconds: u32,
    /// The baseline, with only the background writers.
    pub alone: WriterStats,
    /// Idle streams on the leader's node, which the writers also use.
    pub idle_at_leader: IdleStreamStats,
    /// Idle streams on a follower.
    pub idle_elsewhere: IdleStreamStats,
    /// Failover of streams whose node is killed.
    pub moved: FailoverStats,
    /// Unread streams on the leader's node.
    pub unread: UnreadStreamStats,
    /// The baseline, with only the background writers and the default customer rate limit.
    pub alone_limited: WriterStats,
    /// Flooding streams on the leader's node, with the default customer rate limit.
    pub flood: FloodStats,
}

/// Runs the stream benchmark.
pub async fn run(
    binary: &Path,
    args: &BenchStreamsArgs,
    executor: &Executor,
) -> anyhow::Result<StreamsReport> {
    let dir = setup::data_dir(args.data.as_deref())?;
    // Each phase gets a new cluster, because a process that has served streams reuses their memory.
    let idle = setup::with_cluster(binary, &dir.path().join("1"), async |cluster| {
        idle_on_follower(args, executor, cluster).await
    })
    .await?;
    let moved = setup::with_cluster(binary, &dir.path().join("2"), async |cluster| {
        failover::measure(cluster, args.streams).await
    })
    .await?;
    setup::with_cluster(binary, &dir.path().join("3"), async |cluster| {
        run_on_leader(args, executor, cluster, idle, moved).await
    })
    .await
}

/// Measures idle streams on a follower.
async fn idle_on_follower(
    args: &BenchStreamsArgs,
    executor: &Executor,
    cluster: &LocalCluster,
) -> anyhow::Result<IdleStreamStats> {
    let bench = StreamsBench::start(args, executor, cluster).await?;
    let address = &cluster.nodes[(bench.leader + 1) % cluster.nodes.len()].api;
    let idle = bench.idle(address, args.streams).await?;
    bench.ensure_same_leader().await?;
    Ok(idle)
}

/// Runs the scenarios on the leader's node and combines them with the earlier results into a
/// report.
async fn run_on_leader(
    args: &BenchStreamsArgs,
    executor: &Executor,
    cluster: &LocalCluster,
    idle_elsewhere: IdleStreamStats,
    moved: FailoverStats,
) -> anyhow::Result<StreamsReport> {
    let bench = StreamsBench::start(args, executor, cluster).await?;
    let address = &cluster.nodes[bench.leader].api;
    let now = ServerMemory::now(cluster);
    let alone = bench.measure_writers(&now, IN_FLIGHT).await?;
    let idle_at_leader = bench.idle(address, args.streams).await?;
    let unread = bench.unread(address).await?;
    setup::apply_limits(cluster, BenchLimits::CustomerRateLimit).await?;
    let now = ServerMemory::now(cluster);
    let alone_limited = bench.measure_writers(&now, IN_FLIGHT_LIMITED).await?;
    let flood = bench.flood(address).await?;
    bench.ensure_same_leader().await?;
    Ok(StreamsReport {
        streams: args.streams,
        seconds: args.seconds,
        alone,
        idle_at_leader,
        idle_elsewhere,
        moved,
        unread,
        alone_limited,
        flood,
    })
}

/// The total resident set size of the servers, in MiB.
struct ServerMemory(f64);

impl ServerMemory {
    fn now(cluster: &LocalCluster) -> Self {
        let pids = (0..cluster.nodes.len()).filter_map(|address| cluster.pid(address));
        Self(pids.map(usage::rss_mib).sum())
    }
}

struct StreamsBench<'a> {
    leader: usize,
    seconds: u32,
    executor: &'a Executor,
    cluster: &'a LocalCluster,
    account: String,
    closed_loop: ClosedLoop,
    _readers: ReaderTasks,
}

impl<'a> StreamsBench<'a> {
    /// Disables the customer rate limit and queue size limits, and attaches the background writers
    /// to the leader's node.
    async fn start(
        args: &BenchStreamsArgs,
        executor: &'a Executor,
        cluster: &'a LocalCluster,
    ) -> anyhow::Result<Self> {
        let account = setup::apply_limits(cluster, BenchLimits::Lifted).await?;
        let leader = cluster.leader(START_TIMEOUT).await?;
        let address = &cluster.nodes[leader].api;
        let writing = load::open(address, &cluster.token, &account, 0, WRITERS).await?;
        let writers = load::attach(address, &cluster.token, writing, false).await?;
        let (closed_loop, readers) = load::spawn_writers(executor, writers, &[0; WRITERS], 1);
        Ok(Self {
            leader,
            seconds: args.seconds,
            executor,
            cluster,
            account,
            closed_loop,
            _readers: readers,
        })
    }

    async fn ensure_same_leader(&self) -> anyhow::Result<()> {
        if self.cluster.leader(START_TIMEOUT).await? != self.leader {
            bail!("the leader changed during the measurement");
        }
        Ok(())
    }

    /// Runs the background writers for one measurement window, alongside any load that is active.
    async fn measure_writers(
        &self,
        before: &ServerMemory,
        in_flight: usize,
    ) -> anyhow::Result<WriterStats> {
        self.closed_loop.start(in_flight);
        sleep(WARM_UP).await;
        let began = Instant::now();
        self.closed_loop.measure(true);
        let end = began + Duration::from_secs(self.seconds.into());
        let mut highest = ServerMemory::now(self.cluster).0;
        while Instant::now() < end {
            sleep(SAMPLE_INTERVAL).await;
            highest = highest.max(ServerMemory::now(self.cluster).0);
            if let Some(error) = self.closed_loop.error() {
                bail!("the background writers failed: {error}");
            }
        }
        let measured = self.closed_loop.measure(false);
        let took = began.elapsed().as_secs_f64();
        self.closed_loop.drain().await?;
        let per_s = measured.ack.count() as f64 / took;
        Ok(WriterStats {
            acked_per_s: per_s.round(),
            ack_ms: measured.ack.percentiles(),
            grown_mib: ((highest - before.0) * 10.0).round() / 10.0,
        })
    }

    async fn open(
        &self,
        address: &str,
        group: usize,
        count: usize,
    ) -> anyhow::Result<Vec<OpenedConversation>> {
        let first = group * 1_000_000;
        load::open(address, &self.cluster.token, &self.account, first, count).await
    }

    async fn idle(&self, address: &str, streams: u32) -> anyhow::Result<IdleStreamStats> {
        let streams = usize::try_from(streams)?;
        let opened = self.open(address, 1, streams).await?;
        sleep(STABILIZE_DELAY).await;
        let before = ServerMemory::now(self.cluster);
        eprintln!("attaching {streams} idle streams to {address}");
        let attached = load::attach(address, &self.cluster.token, opened, false).await?;
        sleep(STABILIZE_DELAY).await;
        let grown = ServerMemory::now(self.cluster).0 - before.0;
        let writers = self.measure_writers(&before, IN_FLIGHT).await?;
        drop(attached);
        sleep(STABILIZE_DELAY).await;
        let bytes_each = (grown * 1_048_576.0 / streams as f64).round();
        eprintln!("  {bytes_each} bytes per stream, writers: {writers:?}");
        Ok(IdleStreamStats { writers, bytes_each })
    }

    async fn unread(&self, address: &str) -> anyhow::Result<UnreadStreamStats> {
        eprintln!("attaching {} streams that are never read", BUSY_CONVERSATIONS * UNREAD_EACH);
        let opened = self.open(address, 2, BUSY_CONVERSATIONS).await?;
        let before = ServerMemory::now(self.cluster);
        let mut unread = Vec::new();
        for _ in 0..UNREAD_EACH {
            unread.extend(load::attach(address, &self.cluster.token, opened.clone(), true).await?);
        }
        let busy_streams = load::attach(address, &self.cluster.token, opened, false).await?;
        let (busy_load, readers) =
            load::spawn_writers(self.executor, busy_streams, &[0; BUSY_CONVERSATIONS], 1 << 32);
        busy_load.start(BUSY_CONVERSATIONS);
        let writers = self.measure_writers(&before, IN_FLIGHT).await?;
        let messages_each = busy_load.cursors().iter().sum::<u64>() / BUSY_CONVERSATIONS as u64;
        busy_load.drain().await?;
        drop(readers);
        let streams = unread.len() as u64;
        let slow_flags = futures::future::join_all(unread.into_iter().map(was_slow)).await;
        let ended_slow = slow_flags.into_iter().map(u64::from).sum();
        sleep(STABILIZE_DELAY).await;
        Ok(UnreadStreamStats {
            writers,
            streams,
            text_bytes_each: messages_each * TEXT_BYTES as u64,
            ended_slow,
        })
    }

    async fn flood(&self, address: &str) -> anyhow::Result<FloodStats> {
        eprintln!("flooding from {FLOODERS} streams");
        let opened = self.open(address, 3, FLOODERS).await?;
        let before = ServerMemory::now(self.cluster);
        let attached = load::attach(address, &self.cluster.token, opened, false).await?;
        let counts = Arc::new(FloodCounts::default());
        let flooding: Vec<_> = attached
            .into_iter()
            .flat_map(|attached| flood_one(self.executor, attached, &counts))
            .collect();
        let writers = self.measure_writers(&before, IN_FLIGHT_LIMITED).await?;
        drop(flooding);
        Ok(FloodStats {
            writers,
            streams: FLOODERS as u64,
            acked: counts.acked.load(Ordering::Relaxed),
            refused: counts.refused.load(Ordering::Relaxed),
        })
    }
}

/// Drains a previously unread stream. Returns true if the server ended it as a slow consumer.
async fn was_slow(mut attached: AttachedStream) -> bool {
    let reading = async {
        while let Ok(Some(message)) = attached.responses.message().await {
            if let Some(stream_conversation_response::Response::Ended(ended)) = message.response {
                return ended.reason() == api::ErrorReason::SlowConsumer;
            }
        }
        false
    };
    timeout(DRAIN_TIMEOUT, reading).await.unwrap_or(false)
}

#[derive(Default)]
struct FloodCounts {
    next: AtomicU64,
    acked: AtomicU64,
    refused: AtomicU64,
}

/// Spawns two tasks: one sends as fast as the transport allows, and the other counts the responses.
fn flood_one(
    executor: &Executor,
    attached: AttachedStream,
    counts: &Arc<FloodCounts>,
) -> [AbortOnDrop<()>; 2] {
    let AttachedStream { requests, mut responses } = attached;
    let numbers = counts.clone();
    let writing = async move {
        let text = "again ".repeat(TEXT_BYTES / 6);
        loop {
            let number = numbers.next.fetch_add(1, Ordering::Relaxed);
            let send = api::SendRequest {
                request_id: format!("flood-{number:016x}"),
                text: text.clone(),
                ..Default::default()
            };
            let request = Some(stream_conversation_request::Request::Send(send));
            if requests.send(api::StreamConversationRequest { request }).await.is_err() {
                return;
            }
        }
    };
    let counts = counts.clone();
    let counting = async move {
        while let Ok(Some(message)) = responses.message().await {
            match message.response {
                Some(stream_conversation_response::Response::Sent(_)) => &counts.acked,
                Some(stream_conversation_response::Response::Refused(_)) => &counts.refused,
                _ => continue,
            }
            .fetch_add(1, Ordering::Relaxed);
        }
    };
    [
        executor.spawn("flood", writing).abort_on_drop(),
        executor.spawn("flood.answers", counting).abort_on_drop(),
    ]
}
