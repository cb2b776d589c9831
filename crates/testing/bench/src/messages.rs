//! Message benchmark: measures throughput and latency over conversation streams, on the leader's
//! node and on a follower.
//!
//! Three server processes store their data on disk and fsync before each acknowledgment. All
//! conversations are opened and attached before a 2 s warm-up, and measurement starts after it. The
//! conversations wait in a queue without agents, so the log contains only messages.
//!
//! One conversation in ten has an observer on another node, which measures delivery latency. That
//! is enough for percentiles, and observing all of them would double the servers' outbound traffic.
//!
//! See `load` for the streams, `closed_loop` for the send schedule and `cluster` for the processes.

use std::path::Path;
use std::time::Duration;

use anyhow::bail;
use cli_services::support::latency::Percentiles;
use platform::Executor;
use serde::Serialize;
use testkit::cluster::{LocalCluster, START_TIMEOUT};
use tokio::time::{Instant, sleep};

use crate::args::BenchMessagesArgs;
use crate::harness::closed_loop::{ClosedLoop, WindowLatencies};
use crate::harness::load::{self, OpenedConversation, ReaderTasks};
use crate::harness::setup::{self, BenchLimits};
use crate::harness::usage;

/// How long the load runs before measurement starts.
pub const WARM_UP: Duration = Duration::from_secs(2);
/// One in this many conversations has a read-only stream on another node, which measures delivery
/// latency.
const OBSERVER_STRIDE: usize = 10;

/// The CPU time used by the servers and by the load generator.
struct CpuTime {
    servers_s: f64,
    generator_s: f64,
}

/// The measurements taken with all writers connected to one node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MessageStats {
    /// Acknowledged messages per second.
    pub acked_per_s: f64,
    /// Latency from send to acknowledgment.
    pub ack_ms: Percentiles,
    /// Latency from send to delivery on a read-only stream connected to another node.
    pub delivery_ms: Percentiles,
    /// Total CPU seconds used by the three servers per 1,000 acknowledged messages.
    pub server_cpu_s_per_1000: f64,
    /// The largest peak resident set size among the servers, in MiB.
    pub peak_rss_mib: f64,
    /// Mean number of CPU cores used by the load generator.
    pub generator_cpus: f64,
}

/// The result of the message benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MessagesReport {
    /// Number of messages in flight at the same time.
    pub in_flight: u32,
    /// Number of open conversations.
    pub conversations: u32,
    /// Length of each measurement window in seconds.
    pub seconds: u32,
    /// Measurements with the writers on the leader's node.
    #[serde(flatten)]
    pub leader_node: MessageStats,
    /// Measurements with the writers on a follower.
    pub other_node: MessageStats,
}

/// Runs the message benchmark.
pub async fn run(
    binary: &Path,
    args: &BenchMessagesArgs,
    executor: &Executor,
) -> anyhow::Result<MessagesReport> {
    if args.conversations < args.in_flight {
        bail!(
            "--conversations must be at least --in-flight, because each conversation has at most \
             one message in flight"
        );
    }
    let dir = setup::data_dir(args.data.as_deref())?;
    setup::with_cluster(binary, dir.path(), async |cluster| {
        measure_both(args, executor, cluster).await
    })
    .await
}

async fn measure_both(
    args: &BenchMessagesArgs,
    executor: &Executor,
    cluster: &LocalCluster,
) -> anyhow::Result<MessagesReport> {
    let account = setup::apply_limits(cluster, BenchLimits::Lifted).await?;
    let leader = cluster.leader(START_TIMEOUT).await?;
    let nodes = cluster.nodes.len();
    let (other, third) = ((leader + 1) % nodes, (leader + 2) % nodes);
    let count = usize::try_from(args.conversations)?;
    eprintln!("opening {count} conversations");
    let opened = load::open(&cluster.nodes[leader].api, &cluster.token, &account, 0, count).await?;
    let mut bench = MessagesBench {
        in_flight: args.in_flight,
        seconds: args.seconds,
        executor,
        cluster,
        opened,
        next: 1,
    };
    let leader_node = bench.measure(leader, other).await?;
    let other_node = bench.measure(other, third).await?;
    if cluster.leader(START_TIMEOUT).await? != leader {
        bail!("the leader changed during the measurement");
    }
    Ok(MessagesReport {
        in_flight: args.in_flight,
        conversations: args.conversations,
        seconds: args.seconds,
        leader_node,
        other_node,
    })
}

/// A series of closed-loop measurements on one cluster.
pub struct MessagesBench<'a> {
    /// Number of messages in flight at the same time.
    pub in_flight: u32,
    /// Length of each measurement window in seconds.
    pub seconds: u32,
    /// Runs the tasks that read the streams.
    pub executor: &'a Executor,
    /// The cluster under test.
    pub cluster: &'a LocalCluster,
    /// The conversations to write to. Each measurement advances their cursors.
    pub opened: Vec<OpenedConversation>,
    /// The number of the next message. It carries over between the measurements on the leader's
    /// node and on a follower, so that request IDs stay unique.
    pub next: u64,
}

impl MessagesBench<'_> {
    /// Runs one measurement with the sending streams on one node and the read-only streams on
    /// another.
    pub async fn measure(
        &mut self,
        writers_at: usize,
        observers_at: usize,
    ) -> anyhow::Result<MessageStats> {
        let nodes = &self.cluster.nodes;
        eprintln!(
            "attaching writers to {} and observers to {}",
            nodes[writers_at].name, nodes[observers_at].name
        );
        let writers =
            load::attach(&nodes[writers_at].api, &self.cluster.token, self.opened.clone(), false)
                .await?;
        let observed: Vec<OpenedConversation> =
            self.opened.iter().step_by(OBSERVER_STRIDE).cloned().collect();
        let observers =
            load::attach(&nodes[observers_at].api, &self.cluster.token, observed, true).await?;
        let cursors: Vec<u64> = self.opened.iter().map(|opened| opened.cursor).collect();
        let (closed_loop, readers) =
            load::spawn_writers(self.executor, writers, &cursors, self.next);
        let watching =
            load::observe(self.executor, observers, &closed_loop, |at| at * OBSERVER_STRIDE);
        let stats = self.measure_window(&closed_loop).await?;
        self.finish(&closed_loop, readers, watching).await?;
        Ok(stats)
    }

    async fn measure_window(&self, closed_loop: &ClosedLoop) -> anyhow::Result<MessageStats> {
        closed_loop.start(usize::try_from(self.in_flight)?);
        sleep(WARM_UP).await;
        let before = self.cpu();
        let began = Instant::now();
        closed_loop.measure(true);
        for _ in 0..self.seconds {
            sleep(Duration::from_secs(1)).await;
            if let Some(error) = closed_loop.error() {
                bail!("the load failed: {error}");
            }
        }
        let measured = closed_loop.measure(false);
        Ok(self.stats(&measured, began.elapsed(), before))
    }

    fn stats(&self, measured: &WindowLatencies, took: Duration, before: CpuTime) -> MessageStats {
        let after = self.cpu();
        let acked = (measured.ack.count() as f64).max(1.0);
        let round = |value: f64, digits: f64| (value * digits).round() / digits;
        let pids = self.pids();
        let rss = pids.map(usage::peak_rss_mib).fold(0.0, f64::max);
        MessageStats {
            acked_per_s: round((measured.ack.count() as f64) / took.as_secs_f64(), 10.0),
            ack_ms: measured.ack.percentiles(),
            delivery_ms: measured.delivery.percentiles(),
            server_cpu_s_per_1000: round(
                (after.servers_s - before.servers_s) / acked * 1_000.0,
                100_000.0,
            ),
            peak_rss_mib: round(rss, 10.0),
            generator_cpus: round(
                (after.generator_s - before.generator_s) / took.as_secs_f64(),
                100.0,
            ),
        }
    }

    fn pids(&self) -> impl Iterator<Item = u32> {
        (0..self.cluster.nodes.len()).filter_map(|at| self.cluster.pid(at))
    }

    /// Returns the CPU seconds used so far by the servers and by this process.
    fn cpu(&self) -> CpuTime {
        CpuTime {
            servers_s: self.pids().map(usage::cpu_s).sum(),
            generator_s: usage::cpu_s(std::process::id()),
        }
    }

    /// Waits for in-flight messages, saves the conversations' cursors and closes the streams.
    async fn finish(
        &mut self,
        closed_loop: &ClosedLoop,
        writers: ReaderTasks,
        observers: ReaderTasks,
    ) -> anyhow::Result<()> {
        closed_loop.drain().await?;
        for (opened, cursor) in self.opened.iter_mut().zip(closed_loop.cursors()) {
            opened.cursor = cursor;
        }
        self.next = closed_loop.next_number();
        drop((writers, observers));
        Ok(())
    }
}
