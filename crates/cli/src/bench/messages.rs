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

use std::time::Duration;

use anyhow::bail;
use runtime::Lane;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::cluster::{LocalCluster, START_PATIENCE};
use super::ground::{self, Limits};
use super::lines::{Lines, Measured};
use super::load::{self, Opened, Readers};
use super::usage;
use crate::args::MessagesArgs;
use crate::replay::figures::Spread;

/// How long the load runs before measurement starts.
const WARM_UP: Duration = Duration::from_secs(2);
/// One in this many conversations has an observer.
const OBSERVED_OF: usize = 10;

/// The measurements taken with all writers connected to one node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Figures {
    /// Acknowledged messages per second.
    pub acked_per_s: f64,
    /// Latency from send to acknowledgment.
    pub ack_ms: Spread,
    /// Latency from send to delivery to an observer on another node.
    pub delivery_ms: Spread,
    /// Total CPU seconds used by the three servers per 1,000 acknowledged messages.
    pub server_cpu_s_per_1000: f64,
    /// The largest peak resident set size among the servers, in MiB.
    pub peak_rss_mib: f64,
    /// Mean number of CPU cores used by the load generator.
    pub generator_cpus: f64,
}

/// The result of the message benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    /// Number of messages in flight at the same time.
    pub in_flight: u32,
    /// Number of open conversations.
    pub conversations: u32,
    /// Length of each measurement window in seconds.
    pub seconds: u32,
    /// Measurements with the writers on the leader's node.
    #[serde(flatten)]
    pub leader_node: Figures,
    /// Measurements with the writers on a follower.
    pub other_node: Figures,
}

/// Runs the message benchmark.
pub async fn run(args: &MessagesArgs, lane: &Lane) -> anyhow::Result<Report> {
    if args.conversations < args.in_flight {
        bail!(
            "--conversations must be at least --in-flight, because each conversation has at most \
             one message in flight"
        );
    }
    let dir = ground::data_dir(args.data.as_deref())?;
    ground::on_cluster(dir.path(), async |cluster| {
        measure_both(args, lane, cluster).await
    })
    .await
}

async fn measure_both(
    args: &MessagesArgs,
    lane: &Lane,
    cluster: &LocalCluster,
) -> anyhow::Result<Report> {
    let account = ground::limit(cluster, Limits::Lifted).await?;
    let leader = cluster.leader(START_PATIENCE).await?;
    let nodes = cluster.nodes.len();
    let (other, third) = ((leader + 1) % nodes, (leader + 2) % nodes);
    let count = usize::try_from(args.conversations)?;
    eprintln!("opening {count} conversations");
    let opened = load::open(&cluster.nodes[leader].api, &account, 0, count).await?;
    let mut stage = Stage {
        args,
        lane,
        cluster,
        opened,
        next: 1,
    };
    let leader_node = stage.measure(leader, other).await?;
    let other_node = stage.measure(other, third).await?;
    if cluster.leader(START_PATIENCE).await? != leader {
        bail!("the leader changed during the measurement");
    }
    Ok(Report {
        in_flight: args.in_flight,
        conversations: args.conversations,
        seconds: args.seconds,
        leader_node,
        other_node,
    })
}

struct Stage<'a> {
    args: &'a MessagesArgs,
    lane: &'a Lane,
    cluster: &'a LocalCluster,
    opened: Vec<Opened>,
    /// The number of the next message. It carries over between the two rounds so that request IDs
    /// stay unique.
    next: u64,
}

impl Stage<'_> {
    /// Runs one round with the writers on one node and the observers on another.
    async fn measure(&mut self, writers_at: usize, observers_at: usize) -> anyhow::Result<Figures> {
        let nodes = &self.cluster.nodes;
        eprintln!(
            "attaching writers to {} and observers to {}",
            nodes[writers_at].name, nodes[observers_at].name
        );
        let writers = load::attach(&nodes[writers_at].api, self.opened.clone(), false).await?;
        let observed: Vec<Opened> = self.opened.iter().step_by(OBSERVED_OF).cloned().collect();
        let observers = load::attach(&nodes[observers_at].api, observed, true).await?;
        let cursors: Vec<u64> = self.opened.iter().map(|opened| opened.cursor).collect();
        let (lines, readers) = load::write(self.lane, writers, &cursors, self.next);
        let watching = load::observe(self.lane, observers, &lines, |at| at * OBSERVED_OF);
        let figures = self.window(&lines).await?;
        self.finish(&lines, readers, watching).await?;
        Ok(figures)
    }

    async fn window(&self, lines: &Lines) -> anyhow::Result<Figures> {
        lines.begin(usize::try_from(self.args.in_flight)?);
        sleep(WARM_UP).await;
        let before = self.cpu();
        let began = Instant::now();
        lines.measure(true);
        for _ in 0..self.args.seconds {
            sleep(Duration::from_secs(1)).await;
            if let Some(fault) = lines.fault() {
                bail!("the load failed: {fault}");
            }
        }
        let measured = lines.measure(false);
        Ok(self.figures(&measured, began.elapsed(), before))
    }

    fn figures(&self, measured: &Measured, took: Duration, before: (f64, f64)) -> Figures {
        let (servers, generator) = self.cpu();
        let acked = (measured.ack.count() as f64).max(1.0);
        let round = |value: f64, digits: f64| (value * digits).round() / digits;
        let pids = self.pids();
        let rss = pids.map(usage::peak_rss_mib).fold(0.0, f64::max);
        Figures {
            acked_per_s: round((measured.ack.count() as f64) / took.as_secs_f64(), 10.0),
            ack_ms: measured.ack.spread(),
            delivery_ms: measured.delivery.spread(),
            server_cpu_s_per_1000: round((servers - before.0) / acked * 1_000.0, 100_000.0),
            peak_rss_mib: round(rss, 10.0),
            generator_cpus: round((generator - before.1) / took.as_secs_f64(), 100.0),
        }
    }

    fn pids(&self) -> impl Iterator<Item = u32> {
        (0..self.cluster.nodes.len()).filter_map(|at| self.cluster.pid(at))
    }

    /// Returns the CPU seconds used so far by the servers and by this process.
    fn cpu(&self) -> (f64, f64) {
        (
            self.pids().map(usage::cpu_s).sum(),
            usage::cpu_s(std::process::id()),
        )
    }

    /// Waits for in-flight messages, saves the conversations' cursors and closes the streams.
    async fn finish(
        &mut self,
        lines: &Lines,
        writers: Readers,
        observers: Readers,
    ) -> anyhow::Result<()> {
        lines.drain().await?;
        for (opened, cursor) in self.opened.iter_mut().zip(lines.cursors()) {
            opened.cursor = cursor;
        }
        self.next = lines.next_number();
        drop((writers, observers));
        Ok(())
    }
}
