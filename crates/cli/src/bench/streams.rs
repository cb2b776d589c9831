//! Stream benchmark: measures what idle, unread and flooding streams cost the servers, and how they
//! affect other clients.
//!
//! Three server processes run each kind of load separately, alongside the same closed-loop writers.
//! Memory growth is the difference between the resident set size before the load and its peak
//! during the load.
//!
//! See `load` for the streams, `closed_loop` for the writers and `cluster` for the processes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::bail;
use client::api::{self, attach_request, attach_response};
use runtime::{AbortOnDrop, Lane};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{LocalCluster, START_PATIENCE};
use super::ground::{self, Limits};
use super::lines::{DRAIN, Lines, TEXT_BYTES};
use super::load::{self, Attached, Opened, Readers};
use super::moved::{self, Moved};
use super::usage;
use crate::args::StreamsArgs;
use crate::replay::figures::Spread;

/// Number of conversations used by the background writers, which run in every scenario.
const WRITERS: usize = 4_000;
/// Number of messages that the background writers keep in flight.
const IN_FLIGHT: usize = 16;
/// Number of messages in flight when the customer rate limit applies. It is low enough that no
/// customer reaches the limit of 16 messages in ten seconds.
const IN_FLIGHT_LIMITED: usize = 2;
/// Number of conversations that are written to at full speed, each with [`UNREAD_EACH`] observers.
const TALKERS: usize = 4;
/// Number of unread streams per busy conversation. A conversation allows up to 64 streams.
const UNREAD_EACH: usize = 60;
/// Number of streams that send without waiting for acknowledgments.
const FLOODERS: usize = 16;
/// How long the writers run before measurement starts.
const WARM_UP: Duration = Duration::from_secs(2);
/// Interval between samples of server memory.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Pause between phases that lets server memory usage stabilize.
const SETTLE: Duration = Duration::from_secs(2);

/// The performance of the background writers and the growth of server memory during one scenario.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Beside {
    /// The writers' acknowledged messages per second.
    pub acked_per_s: f64,
    /// The writers' latency from send to acknowledgment.
    pub ack_ms: Spread,
    /// Peak total resident set size of the three servers minus its value before the load, in MiB.
    pub grown_mib: f64,
}

/// The result of the scenario with idle streams.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Idle {
    /// The background writers' performance during the scenario.
    #[serde(flatten)]
    pub beside: Beside,
    /// Total server memory per stream in bytes, excluding the conversation and its actor.
    pub bytes_each: f64,
}

/// The result of the scenario in which clients never read their streams of busy conversations.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Unread {
    /// The background writers' performance during the scenario.
    #[serde(flatten)]
    pub beside: Beside,
    /// Number of unread streams.
    pub streams: u64,
    /// Bytes of message text addressed to each stream.
    pub text_bytes_each: u64,
    /// Number of streams that the server ended as slow consumers.
    pub ended_slow: u64,
}

/// The result of the scenario in which streams send without waiting for acknowledgments.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Flood {
    /// The background writers' performance during the scenario.
    #[serde(flatten)]
    pub beside: Beside,
    /// Number of flooding streams.
    pub streams: u64,
    /// Number of messages acknowledged.
    pub acked: u64,
    /// Number of messages refused.
    pub refused: u64,
}

/// The result of the stream benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    /// Number of streams in the idle and failover scenarios.
    pub streams: u32,
    /// Length of each measurement window in seconds.
    pub seconds: u32,
    /// The baseline, with only the background writers.
    pub alone: Beside,
    /// Idle streams on the leader's node, which the writers also use.
    pub idle_at_leader: Idle,
    /// Idle streams on a follower.
    pub idle_elsewhere: Idle,
    /// Failover of streams whose node is killed.
    pub moved: Moved,
    /// Unread streams on the leader's node.
    pub unread: Unread,
    /// The baseline, with only the background writers and the default customer rate limit.
    pub alone_limited: Beside,
    /// Flooding streams on the leader's node, with the default customer rate limit.
    pub flood: Flood,
}

/// Runs the stream benchmark.
pub async fn run(args: &StreamsArgs, lane: &Lane) -> anyhow::Result<Report> {
    let dir = ground::data_dir(args.data.as_deref())?;
    // Each phase gets a new cluster, because a process that has served streams reuses their memory.
    let idle = ground::on_cluster(&dir.path().join("1"), async |cluster| {
        elsewhere(args, lane, cluster).await
    })
    .await?;
    let moved = ground::on_cluster(&dir.path().join("2"), async |cluster| {
        moved::measure(cluster, args.streams).await
    })
    .await?;
    ground::on_cluster(&dir.path().join("3"), async |cluster| {
        at_leader(args, lane, cluster, (idle, moved)).await
    })
    .await
}

/// Measures idle streams on a follower.
async fn elsewhere(
    args: &StreamsArgs,
    lane: &Lane,
    cluster: &LocalCluster,
) -> anyhow::Result<Idle> {
    let stage = Stage::set(args, lane, cluster).await?;
    let at = &cluster.nodes[(stage.leader + 1) % cluster.nodes.len()].api;
    let idle = stage.idle(at, args.streams).await?;
    stage.same_leader().await?;
    Ok(idle)
}

/// Runs the scenarios on the leader's node and combines them with the earlier results into a
/// report.
async fn at_leader(
    args: &StreamsArgs,
    lane: &Lane,
    cluster: &LocalCluster,
    (idle_elsewhere, moved): (Idle, Moved),
) -> anyhow::Result<Report> {
    let stage = Stage::set(args, lane, cluster).await?;
    let at = &cluster.nodes[stage.leader].api;
    let now = Memory::now(cluster);
    let alone = stage.measure_writers(&now, IN_FLIGHT).await?;
    let idle_at_leader = stage.idle(at, args.streams).await?;
    let unread = stage.unread(at).await?;
    ground::limit(cluster, Limits::Customers).await?;
    let now = Memory::now(cluster);
    let alone_limited = stage.measure_writers(&now, IN_FLIGHT_LIMITED).await?;
    let flood = stage.flood(at).await?;
    stage.same_leader().await?;
    Ok(Report {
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
struct Memory(f64);

impl Memory {
    fn now(cluster: &LocalCluster) -> Self {
        let pids = (0..cluster.nodes.len()).filter_map(|at| cluster.pid(at));
        Self(pids.map(usage::rss_mib).sum())
    }
}

struct Stage<'a> {
    leader: usize,
    seconds: u32,
    lane: &'a Lane,
    cluster: &'a LocalCluster,
    account: String,
    lines: Lines,
    _readers: Readers,
}

impl<'a> Stage<'a> {
    /// Lifts the limits and attaches the background writers to the leader's node.
    async fn set(
        args: &StreamsArgs,
        lane: &'a Lane,
        cluster: &'a LocalCluster,
    ) -> anyhow::Result<Self> {
        let account = ground::limit(cluster, Limits::Lifted).await?;
        let leader = cluster.leader(START_PATIENCE).await?;
        let at = &cluster.nodes[leader].api;
        let writing = load::open(at, &account, 0, WRITERS).await?;
        let writers = load::attach(at, writing, false).await?;
        let (lines, readers) = load::write(lane, writers, &[0; WRITERS], 1);
        Ok(Self {
            leader,
            seconds: args.seconds,
            lane,
            cluster,
            account,
            lines,
            _readers: readers,
        })
    }

    async fn same_leader(&self) -> anyhow::Result<()> {
        match self.cluster.leader(START_PATIENCE).await? == self.leader {
            true => Ok(()),
            false => bail!("the leader changed during the measurement"),
        }
    }

    /// Runs the background writers for one measurement window, alongside any load that is active.
    async fn measure_writers(&self, before: &Memory, in_flight: usize) -> anyhow::Result<Beside> {
        self.lines.begin(in_flight);
        sleep(WARM_UP).await;
        let began = Instant::now();
        self.lines.measure(true);
        let end = began + Duration::from_secs(self.seconds.into());
        let mut highest = Memory::now(self.cluster).0;
        while Instant::now() < end {
            sleep(LOOK_EVERY).await;
            highest = highest.max(Memory::now(self.cluster).0);
            if let Some(fault) = self.lines.fault() {
                bail!("the background writers failed: {fault}");
            }
        }
        let measured = self.lines.measure(false);
        let took = began.elapsed().as_secs_f64();
        self.lines.drain().await?;
        let per_s = measured.ack.count() as f64 / took;
        Ok(Beside {
            acked_per_s: per_s.round(),
            ack_ms: measured.ack.spread(),
            grown_mib: ((highest - before.0) * 10.0).round() / 10.0,
        })
    }

    async fn open(&self, at: &str, group: usize, count: usize) -> anyhow::Result<Vec<Opened>> {
        let first = group * 1_000_000;
        load::open(at, &self.account, first, count).await
    }

    async fn idle(&self, at: &str, streams: u32) -> anyhow::Result<Idle> {
        let streams = usize::try_from(streams)?;
        let opened = self.open(at, 1, streams).await?;
        sleep(SETTLE).await;
        let before = Memory::now(self.cluster);
        eprintln!("attaching {streams} idle streams to {at}");
        let attached = load::attach(at, opened, false).await?;
        sleep(SETTLE).await;
        let grown = Memory::now(self.cluster).0 - before.0;
        let beside = self.measure_writers(&before, IN_FLIGHT).await?;
        drop(attached);
        sleep(SETTLE).await;
        let bytes_each = (grown * 1_048_576.0 / streams as f64).round();
        eprintln!("  {bytes_each} bytes per stream, writers: {beside:?}");
        Ok(Idle { beside, bytes_each })
    }

    async fn unread(&self, at: &str) -> anyhow::Result<Unread> {
        eprintln!(
            "attaching {} streams that are never read",
            TALKERS * UNREAD_EACH
        );
        let opened = self.open(at, 2, TALKERS).await?;
        let before = Memory::now(self.cluster);
        let mut unread = Vec::new();
        for _ in 0..UNREAD_EACH {
            unread.extend(load::attach(at, opened.clone(), true).await?);
        }
        let talkers = load::attach(at, opened, false).await?;
        let (talk, readers) = load::write(self.lane, talkers, &[0; TALKERS], 1 << 32);
        talk.begin(TALKERS);
        let beside = self.measure_writers(&before, IN_FLIGHT).await?;
        let said = talk.cursors().iter().sum::<u64>() / TALKERS as u64;
        talk.drain().await?;
        drop(readers);
        let streams = unread.len() as u64;
        let looked = futures::future::join_all(unread.into_iter().map(was_slow)).await;
        let ended_slow = looked.into_iter().map(u64::from).sum();
        sleep(SETTLE).await;
        Ok(Unread {
            beside,
            streams,
            text_bytes_each: said * TEXT_BYTES as u64,
            ended_slow,
        })
    }

    async fn flood(&self, at: &str) -> anyhow::Result<Flood> {
        eprintln!("flooding from {FLOODERS} streams");
        let opened = self.open(at, 3, FLOODERS).await?;
        let before = Memory::now(self.cluster);
        let attached = load::attach(at, opened, false).await?;
        let counts = Arc::new(Counts::default());
        let flooding: Vec<_> = attached
            .into_iter()
            .flat_map(|attached| flood_one(self.lane, attached, &counts))
            .collect();
        let beside = self.measure_writers(&before, IN_FLIGHT_LIMITED).await?;
        drop(flooding);
        Ok(Flood {
            beside,
            streams: FLOODERS as u64,
            acked: counts.acked.load(Ordering::Relaxed),
            refused: counts.refused.load(Ordering::Relaxed),
        })
    }
}

/// Drains a previously unread stream. Returns true if the server ended it as a slow consumer.
async fn was_slow(mut attached: Attached) -> bool {
    let reading = async {
        while let Ok(Some(message)) = attached.down.message().await {
            if let Some(attach_response::Response::Ended(ended)) = message.response {
                return ended.reason() == api::ErrorReason::SlowConsumer;
            }
        }
        false
    };
    timeout(DRAIN, reading).await.unwrap_or(false)
}

#[derive(Default)]
struct Counts {
    next: AtomicU64,
    acked: AtomicU64,
    refused: AtomicU64,
}

/// Spawns two tasks: one sends as fast as the transport allows, and the other counts the responses.
fn flood_one(lane: &Lane, attached: Attached, counts: &Arc<Counts>) -> [AbortOnDrop<()>; 2] {
    let Attached { up, mut down } = attached;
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
            let request = Some(attach_request::Request::Send(send));
            if up.send(api::AttachRequest { request }).await.is_err() {
                return;
            }
        }
    };
    let counts = counts.clone();
    let counting = async move {
        while let Ok(Some(message)) = down.message().await {
            match message.response {
                Some(attach_response::Response::Sent(_)) => &counts.acked,
                Some(attach_response::Response::Refused(_)) => &counts.refused,
                _ => continue,
            }
            .fetch_add(1, Ordering::Relaxed);
        }
    };
    [
        lane.spawn("flood", writing).abort_on_drop(),
        lane.spawn("flood.answers", counting).abort_on_drop(),
    ]
}
