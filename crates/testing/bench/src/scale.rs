//! Scale benchmark: measures how the cost of a message, memory and restart time depend on the
//! number of open conversations in one cell.
//!
//! The cell grows in steps. Each step runs the measurement of `messages` on the same number of
//! streams, spread evenly over all open conversations. At the end, all nodes are killed and
//! restarted.
//!
//! Memory per conversation counts only the growth while conversations are opened, which excludes
//! the messages of the measurements. It includes log and snapshot buffers. It misses memory that a
//! measurement freed and the next step reused, so each step also reports the total.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use client::{CallError, api};
use futures::{StreamExt as _, TryStreamExt as _};
use platform::Executor;
use serde::Serialize;
use testkit::cluster::{LocalCluster, START_TIMEOUT};
use tokio::time::{Instant, sleep, timeout};

use crate::args::BenchScaleArgs;
use crate::format_latency;
use crate::harness::load::{self, ConversationStub, OpenedConversation};
use crate::harness::setup::{self, BenchLimits};
use crate::harness::usage;
use crate::messages::{MessageStats, MessagesBench};

/// The numbers of open conversations to measure at, before the requested number.
const STEPS: [usize; 3] = [10_000, 100_000, 300_000];
/// Number of writer streams at every step.
const WRITERS: usize = 10_000;
/// Number of concurrent `Open` calls: 128 per connection, of the 256 that the server allows.
const OPEN_CONCURRENCY: usize = 512;
/// Number of connections that the `Open` calls share.
const OPEN_CONNECTIONS: usize = 4;
/// Number of conversations opened between two progress lines.
const PROGRESS_STRIDE: usize = 50_000;
/// Timeout for one `Open` call, including its retries.
const OPEN_TIMEOUT: Duration = Duration::from_secs(120);
/// Delay before a failed call is retried.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Timeout for the first acknowledgment after the restart.
const RESTART_TIMEOUT: Duration = Duration::from_secs(600);
/// How long to wait for one restarting node before trying the next.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// The measurements at one number of open conversations.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ScaleStep {
    /// Number of open conversations.
    pub conversations: usize,
    /// Conversations opened per second since the previous step.
    pub opened_per_s: f64,
    /// Each node's resident set size before the messages of this step, in MiB.
    pub rss_mib: Vec<f64>,
    /// Each node's growth while the conversations of this step were opened, in MiB.
    pub grown_mib: Vec<f64>,
    /// Measurements with the writers on the leader's node.
    #[serde(flatten)]
    pub messages: MessageStats,
}

/// The result of the scale benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ScaleReport {
    /// Number of conversations opened.
    pub conversations: u32,
    /// Number of conversations that the API reports as waiting after the last step.
    pub still_open: u32,
    /// Number of messages in flight at the same time.
    pub in_flight: u32,
    /// Length of each measurement window in seconds.
    pub seconds: u32,
    /// The steps, in ascending order.
    pub steps: Vec<ScaleStep>,
    /// Server CPU per message at the last step, divided by that at the first.
    pub cpu_ratio: f64,
    /// Each node's memory per conversation, in bytes.
    pub bytes_each: Vec<f64>,
    /// The largest value in `bytes_each`.
    pub bytes_each_max: f64,
    /// Seconds from starting the killed nodes until a message is acknowledged.
    pub restart_s: f64,
    /// Each node's resident set size after the restart, in MiB.
    pub restart_rss_mib: Vec<f64>,
}

/// Runs the scale benchmark.
pub async fn run(
    binary: &Path,
    args: &BenchScaleArgs,
    executor: &Executor,
) -> anyhow::Result<ScaleReport> {
    let dir = setup::data_dir(args.data.as_deref())?;
    setup::with_cluster(binary, dir.path(), async |cluster| measure(args, executor, cluster).await)
        .await
}

async fn measure(
    args: &BenchScaleArgs,
    executor: &Executor,
    cluster: &mut LocalCluster,
) -> anyhow::Result<ScaleReport> {
    let account = setup::apply_limits(cluster, BenchLimits::LiftedWithoutTimers).await?;
    let mut bench = MessagesBench {
        in_flight: args.in_flight,
        seconds: args.seconds,
        executor,
        cluster,
        opened: Vec::new(),
        next: 1,
    };
    let (mut all, mut steps) = (Vec::new(), Vec::new());
    for count in step_sizes(usize::try_from(args.conversations)?) {
        let step = measure_step(&mut bench, &account, &mut all, count).await?;
        eprintln!("{}", step_lines(&step).join("\n"));
        steps.push(step);
    }
    let bytes_each = (0..cluster.nodes.len()).map(|at| {
        let grown_mib: f64 = steps.iter().map(|step| step.grown_mib[at]).sum();
        (grown_mib * 1_048_576.0 / f64::from(args.conversations)).round()
    });
    let bytes_each: Vec<f64> = bytes_each.collect();
    let cpu = |step: &ScaleStep| step.messages.server_cpu_s_per_1000;
    let cpu_ratio = cpu(&steps[steps.len() - 1]) / cpu(&steps[0]);
    eprintln!("bytes per conversation {bytes_each:.0?}, CPU ratio {cpu_ratio:.2}");
    let still_open = count_waiting(cluster).await?;
    eprintln!("{still_open} of {} conversations are open", all.len());
    let restart_s = restart(cluster, &all[all.len() - 1].conversation_id).await?;
    eprintln!("a message was acknowledged {restart_s:.1} s after the restart");
    // Two nodes are enough for an acknowledgment, so the third may still be loading its state.
    if cluster.wait_until_healthy(START_TIMEOUT).await.is_err() {
        eprintln!("warning: the cluster is not healthy yet, so its memory may still grow");
    }
    Ok(ScaleReport {
        conversations: args.conversations,
        still_open,
        in_flight: args.in_flight,
        seconds: args.seconds,
        steps,
        cpu_ratio,
        bytes_each_max: bytes_each.iter().copied().fold(0.0, f64::max),
        bytes_each,
        restart_s,
        restart_rss_mib: usage::rss_mib_by_node(cluster),
    })
}

fn step_sizes(last: usize) -> Vec<usize> {
    let earlier = STEPS.into_iter().filter(|size| *size < last);
    earlier.chain([last]).collect()
}

/// Returns the indexes of the writers' conversations, spread evenly over `0..count`.
fn writer_indexes(count: usize) -> impl Iterator<Item = usize> {
    (0..WRITERS).map(move |writer| writer * count / WRITERS)
}

/// Opens conversations until `all` has `count` of them, and then measures messages.
async fn measure_step(
    bench: &mut MessagesBench<'_>,
    account: &str,
    all: &mut Vec<OpenedConversation>,
    count: usize,
) -> anyhow::Result<ScaleStep> {
    let cluster = bench.cluster;
    let (first, before, began) = (all.len(), usage::rss_mib_by_node(cluster), Instant::now());
    while all.len() < count {
        let numbers = all.len()..count.min(all.len() + PROGRESS_STRIDE);
        all.extend(open(cluster, account, numbers).await?);
        let (took, rss_mib) = (began.elapsed(), usage::rss_mib_by_node(cluster));
        eprintln!("{} open after {took:.1?}, RSS {rss_mib:.0?} MiB", all.len());
    }
    let opened_per_s = ((count - first) as f64 / began.elapsed().as_secs_f64()).round();
    let rss_mib = usage::rss_mib_by_node(cluster);
    let leader = cluster.leader(START_TIMEOUT).await?;
    bench.opened = writer_indexes(count).map(|at| all[at].clone()).collect();
    let follower = (leader + 1) % cluster.nodes.len();
    let messages = bench.measure(leader, follower).await?;
    for (at, written) in writer_indexes(count).zip(&bench.opened) {
        all[at].cursor = written.cursor;
    }
    let grown_mib = rss_mib.iter().zip(before).map(|(now, then)| now - then);
    Ok(ScaleStep {
        conversations: count,
        opened_per_s,
        grown_mib: grown_mib.collect(),
        rss_mib,
        messages,
    })
}

/// Opens a conversation for each customer number. Unlike `load::open`, it saturates the leader and
/// retries refusals.
async fn open(
    cluster: &LocalCluster,
    account: &str,
    numbers: Range<usize>,
) -> anyhow::Result<Vec<OpenedConversation>> {
    let leader = &cluster.nodes[cluster.leader(START_TIMEOUT).await?];
    let channels = load::connect(&leader.api, &cluster.token, OPEN_CONNECTIONS).await?;
    let opening = numbers.map(|number| {
        let stub = ConversationStub::new(channels[number % channels.len()].clone());
        open_one(stub, load::open_request(account, number))
    });
    let opening = futures::stream::iter(opening).buffer_unordered(OPEN_CONCURRENCY);
    opening.try_collect().await.context("opening conversations")
}

async fn open_one(
    mut stub: ConversationStub,
    request: api::OpenRequest,
) -> anyhow::Result<OpenedConversation> {
    let deadline = Instant::now() + OPEN_TIMEOUT;
    loop {
        let status = match stub.open(request.clone()).await {
            Ok(opened) => {
                return Ok(OpenedConversation {
                    conversation_id: opened.into_inner().conversation_id,
                    cursor: 0,
                });
            }
            Err(status) => status,
        };
        if !CallError::from_status(&status).is_retryable() || Instant::now() >= deadline {
            return Err(status.into());
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Returns the number of conversations that wait in any queue.
async fn count_waiting(cluster: &LocalCluster) -> anyhow::Result<u32> {
    let client = client::Client::connect(cluster.addresses(), client::Options::default())?;
    let supervisor = client.with_token(&cluster.token)?.supervisor();
    let listed = supervisor.list_queues(api::ListQueuesRequest {}).await?;
    if !listed.missing_cells.is_empty() {
        eprintln!("warning: the count omits {:?}", listed.missing_cells);
    }
    Ok(listed.queues.iter().map(|queue| queue.waiting).sum())
}

/// Kills and restarts every node. Returns the seconds until a message is acknowledged.
async fn restart(cluster: &mut LocalCluster, conversation_id: &str) -> anyhow::Result<f64> {
    let nodes = cluster.nodes.len();
    for at in 0..nodes {
        cluster.kill(at).await?;
    }
    let began = Instant::now();
    for at in 0..nodes {
        cluster.serve(at)?;
    }
    let request = api::SendRequest {
        conversation_id: conversation_id.to_owned(),
        request_id: "after-restart".to_owned(),
        text: "Is anyone there?".to_owned(),
        ..Default::default()
    };
    let mut at = 0;
    loop {
        let sending = async {
            let channels = load::connect(&cluster.nodes[at].api, &cluster.token, 1).await?;
            let mut stub = ConversationStub::new(channels[0].clone());
            anyhow::Ok(stub.send(request.clone()).await?)
        };
        let sent = timeout(ATTEMPT_TIMEOUT, sending).await;
        match sent.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(_) => return Ok(began.elapsed().as_secs_f64()),
            Err(error) if began.elapsed() >= RESTART_TIMEOUT => {
                bail!("no acknowledgment within {RESTART_TIMEOUT:?} of the restart: {error:#}");
            }
            Err(_) => sleep(RETRY_DELAY).await,
        }
        at = (at + 1) % nodes;
    }
}

fn step_lines(step: &ScaleStep) -> [String; 3] {
    let stats = &step.messages;
    [
        format!(
            "{} conversations: {:.0} acknowledged messages/s, {:.4} CPU s per 1,000",
            step.conversations, stats.acked_per_s, stats.server_cpu_s_per_1000
        ),
        format!("  acknowledged  {}", format_latency(&stats.ack_ms)),
        format!(
            "  opening       {:.0}/s, RSS grew by {:.0?} to {:.0?} MiB",
            step.opened_per_s, step.grown_mib, step.rss_mib
        ),
    ]
}

/// Formats the report as lines of text.
pub fn lines(report: &ScaleReport) -> Vec<String> {
    let totals = [
        format!("still open: {} of {}", report.still_open, report.conversations),
        format!("CPU per message, last step / first: {:.2}", report.cpu_ratio),
        format!(
            "bytes per conversation and replica: {:.0?}, at most {:.0}",
            report.bytes_each, report.bytes_each_max
        ),
        format!(
            "restart to first acknowledged message: {:.1} s, RSS {:.0?} MiB",
            report.restart_s, report.restart_rss_mib
        ),
    ];
    let steps = report.steps.iter().flat_map(step_lines);
    steps.chain(totals).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_end_at_the_requested_size_without_repeating_it() {
        assert_eq!(step_sizes(10_000), [10_000]);
        assert_eq!(step_sizes(200_000), [10_000, 100_000, 200_000]);
        assert_eq!(step_sizes(300_000), [10_000, 100_000, 300_000]);
    }

    #[test]
    fn writers_are_distinct_and_span_all_conversations() {
        let indexes: Vec<usize> = writer_indexes(15_000).collect();
        assert!(indexes.is_sorted_by(|earlier, later| earlier < later));
        assert_eq!((indexes[0], indexes[WRITERS - 1]), (0, 14_998));
    }
}
