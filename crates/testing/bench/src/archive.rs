//! Archive benchmark: opens, writes to and closes conversations, then waits until all of them have
//! been archived and evicted from the cell's state.
//!
//! The benchmark runs three server processes (see `cluster`) and uses only the public API. The
//! kernel reports memory usage and the nodes report disk usage. Lookups are timed on the leader's
//! node and on a follower. The archive store has a separate benchmark of its own.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail};
use cli_services::support::dialogue::Dialogue;
use cli_services::support::latency::{LatencyHistogram, Percentiles};
use client::CallError;
use client::api::{self, customer_transcript_item};
use futures::{StreamExt as _, TryStreamExt as _};
use grpc::api::v1::supervisor_service_client::SupervisorServiceClient;
use serde::Serialize;
use testkit::cluster::{LocalCluster, START_TIMEOUT};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::args::BenchArchiveArgs;
use crate::harness::load::{self, ConversationStub};
use crate::harness::setup::{self, BenchLimits};
use crate::harness::usage;

/// Number of conversations in progress at the same time.
const CONCURRENCY: usize = 192;
/// Number of connections that the conversations share.
const CONNECTIONS: usize = 4;
/// Messages per conversation, including the opening message.
pub const MESSAGES: usize = 5;
/// Timeout for one call, including retries while the archive applies backpressure.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before a refused call is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Number of memory samples taken during the load.
const MEMORY_SAMPLES: u64 = 10;
/// Number of lookups of each kind on each node.
const LOOKUPS: usize = 2_000;
/// Timeout for archiving all conversations. A closed conversation stays in memory for ten minutes
/// before it becomes final, and is archived and evicted a few seconds later.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// A sample of server memory usage, taken partway through the load.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MemorySample {
    /// Number of conversations closed so far.
    pub ended: u64,
    /// Number of closed conversations that are not yet archived, on the node with the largest
    /// backlog. Closed conversations stay in the state for ten minutes.
    pub resting: u64,
    /// The largest resident set size among the servers, in MiB.
    pub rss_mib: f64,
}

/// Archive lookup latencies on one node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LookupLatencies {
    /// Latency of fetching a transcript by conversation ID.
    pub by_id_ms: Percentiles,
    /// Latency of searching for one customer's conversations.
    pub by_customer_ms: Percentiles,
}

/// The result of the archive benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ArchiveReport {
    /// Total number of conversations.
    pub conversations: u64,
    /// Messages per conversation.
    pub messages_each: usize,
    /// Mean bytes of message text per conversation.
    pub text_bytes_each: u64,
    /// Conversations completed (opened, written to and closed) per second.
    pub ended_per_s: f64,
    /// Number of retries after a retryable error. Opens are refused while the archive has a
    /// backlog, and other calls while there is no quorum or leader.
    pub made_again: u64,
    /// Memory samples in chronological order.
    pub memory: Vec<MemorySample>,
    /// Seconds from the last close until every node had archived every conversation.
    pub left_after_s: f64,
    /// Archive size per conversation in bytes, on the node with the largest archive.
    pub disk_bytes_each: f64,
    /// Lookup latencies on the leader's node.
    pub leader_node: LookupLatencies,
    /// Lookup latencies on a follower.
    pub other_node: LookupLatencies,
}

/// Runs the archive benchmark, using the turns of `dialogues` as message texts.
pub async fn run(
    binary: &Path,
    args: &BenchArchiveArgs,
    dialogues: &[Arc<Dialogue>],
) -> anyhow::Result<ArchiveReport> {
    let dir = setup::data_dir(args.data.as_deref())?;
    setup::with_cluster(binary, dir.path(), async |cluster| measure(args, dialogues, cluster).await)
        .await
}

async fn measure(
    args: &BenchArchiveArgs,
    dialogues: &[Arc<Dialogue>],
    cluster: &LocalCluster,
) -> anyhow::Result<ArchiveReport> {
    let account = setup::apply_limits(cluster, BenchLimits::Lifted).await?;
    let leader = cluster.leader(START_TIMEOUT).await?;
    let load = ArchiveLoad::new(account, dialogues);
    let count = u64::from(args.conversations);
    let began = Instant::now();
    let (ids, memory) = run_conversations(&load, cluster, leader, count, args.per_second).await?;
    let took = began.elapsed().as_secs_f64();
    let left_after_s = wait_until_archived(cluster, count).await?;
    let disk_bytes_each = disk_bytes_per_conversation(cluster, count).await?;
    let follower = &cluster.nodes[(leader + 1) % cluster.nodes.len()].api;
    Ok(ArchiveReport {
        conversations: count,
        messages_each: MESSAGES,
        text_bytes_each: load.text_bytes.load(Ordering::Relaxed) / count,
        ended_per_s: (count as f64 / took).round(),
        made_again: load.retries.load(Ordering::Relaxed),
        memory,
        left_after_s,
        disk_bytes_each,
        leader_node: look_up(&cluster.nodes[leader].api, &cluster.token, &load.account, &ids)
            .await?,
        other_node: look_up(follower, &cluster.token, &load.account, &ids).await?,
    })
}

/// A load of short conversations, each of which is opened, written to and closed.
pub struct ArchiveLoad {
    account: String,
    texts: Arc<[String]>,
    text_bytes: AtomicU64,
    retries: AtomicU64,
}

/// A closed conversation: its sequence number, from which the customer key is derived, and its ID.
pub type ClosedConversation = (u64, String);

/// Runs `count` conversations, at most `per_second`. Returns a sample of them for the lookups, and
/// the memory samples.
pub async fn run_conversations(
    load: &Arc<ArchiveLoad>,
    cluster: &LocalCluster,
    leader: usize,
    count: u64,
    per_second: Option<u32>,
) -> anyhow::Result<(Vec<ClosedConversation>, Vec<MemorySample>)> {
    let channels = load::connect(&cluster.nodes[leader].api, &cluster.token, CONNECTIONS).await?;
    let began = Instant::now();
    let due = |number: u64| {
        let at_s = number as f64 / per_second.map_or(f64::INFINITY, f64::from);
        began + Duration::from_secs_f64(at_s)
    };
    let conversing = (0..count).map(|number| {
        let stub = ConversationStub::new(channels[number as usize % channels.len()].clone());
        let (load, due) = (load.clone(), due(number));
        async move {
            sleep_until(due).await;
            load.run_conversation(stub, number).await.map(|id| (number, id))
        }
    });
    let mut ending = futures::stream::iter(conversing).buffered(CONCURRENCY);
    let (mut sampled, mut memory) = (Vec::new(), Vec::new());
    let keep_every = (count / LOOKUPS as u64).max(1);
    let sample_every = (count / MEMORY_SAMPLES).max(1);
    while let Some((number, id)) = ending.try_next().await? {
        if number % keep_every == 0 {
            sampled.push((number, id));
        }
        let ended = number + 1;
        if ended % sample_every == 0 {
            let sample = memory_sample(cluster, ended).await?;
            eprintln!("{}", sample.summary());
            memory.push(sample);
        }
    }
    Ok((sampled, memory))
}

async fn memory_sample(cluster: &LocalCluster, ended: u64) -> anyhow::Result<MemorySample> {
    let pids = (0..cluster.nodes.len()).filter_map(|at| cluster.pid(at));
    let rss_mib = pids.map(usage::rss_mib).fold(0.0, f64::max).round();
    let archives = archives(cluster).await?;
    Ok(MemorySample {
        ended,
        resting: archives.iter().map(|archive| archive.backlog).max().unwrap_or(0),
        rss_mib,
    })
}

impl MemorySample {
    /// Formats the sample as one line of text.
    pub fn summary(&self) -> String {
        let Self { ended, resting, rss_mib } = self;
        format!("{ended} closed, {resting} not yet archived: {rss_mib} MiB")
    }
}

impl ArchiveLoad {
    /// Creates a load on `account` whose messages are the turns of `dialogues`.
    pub fn new(account: String, dialogues: &[Arc<Dialogue>]) -> Arc<Self> {
        let turns = dialogues.iter().flat_map(|dialogue| &dialogue.turns);
        Arc::new(Self {
            account,
            texts: turns.map(|turn| turn.text.clone()).collect(),
            text_bytes: AtomicU64::new(0),
            retries: AtomicU64::new(0),
        })
    }

    /// Opens a conversation, sends its messages and closes it. Returns the conversation ID.
    async fn run_conversation(
        &self,
        mut stub: ConversationStub,
        number: u64,
    ) -> anyhow::Result<String> {
        let text = |at: usize| {
            let position = number as usize * MESSAGES + at;
            let text = self.texts[position % self.texts.len()].clone();
            self.text_bytes.fetch_add(text.len() as u64, Ordering::Relaxed);
            text
        };
        let request_id = |at: usize| format!("{number:08x}-0000-4000-8000-{at:012x}");
        let open = api::OpenRequest {
            request_id: request_id(0),
            account: self.account.clone(),
            customer: customer(number),
            text: text(0),
            synthetic: true,
            ..Default::default()
        };
        let opened = self.call(&mut stub, open, async |stub, open| stub.open(open).await);
        let conversation_id = opened.await?.conversation_id;
        for at in 1..MESSAGES {
            let send = api::SendRequest {
                conversation_id: conversation_id.clone(),
                request_id: request_id(at),
                text: text(at),
                ..Default::default()
            };
            self.call(&mut stub, send, async |stub, send| stub.send(send).await).await?;
        }
        let close = api::CloseRequest {
            conversation_id: conversation_id.clone(),
            request_id: request_id(MESSAGES),
            ..Default::default()
        };
        self.call(&mut stub, close, async |stub, close| stub.close(close).await).await?;
        Ok(conversation_id)
    }

    /// Makes a call and retries it on retryable errors, which is how the archive applies
    /// backpressure. Fails after `CALL_TIMEOUT`.
    async fn call<R: Clone, T>(
        &self,
        stub: &mut ConversationStub,
        request: R,
        call: impl AsyncFn(&mut ConversationStub, R) -> Result<tonic::Response<T>, tonic::Status>,
    ) -> anyhow::Result<T> {
        let retrying = async {
            loop {
                match call(stub, request.clone()).await {
                    Ok(done) => return Ok(done.into_inner()),
                    Err(status) if CallError::from_status(&status).is_retryable() => {
                        self.retries.fetch_add(1, Ordering::Relaxed);
                        sleep(RETRY_DELAY).await;
                    }
                    Err(status) => return Err(status.into()),
                }
            }
        };
        timeout(CALL_TIMEOUT, retrying)
            .await
            .context("a call was still being refused after 60 s of retries")?
    }
}

fn customer(number: u64) -> String {
    format!("customer-{number}")
}

/// Waits until every node has archived `count` conversations. Returns the wait in seconds.
pub async fn wait_until_archived(cluster: &LocalCluster, count: u64) -> anyhow::Result<f64> {
    let began = Instant::now();
    eprintln!("waiting for all conversations to be archived");
    loop {
        let archives = archives(cluster).await?;
        if archives.len() == cluster.nodes.len()
            && archives.iter().all(|archive| archive.conversations >= count)
        {
            return Ok(began.elapsed().as_secs_f64().round());
        }
        if began.elapsed() >= ARCHIVE_TIMEOUT {
            bail!("archiving did not finish within {ARCHIVE_TIMEOUT:?}: {archives:?}");
        }
        sleep(Duration::from_secs(1)).await;
    }
}

async fn archives(cluster: &LocalCluster) -> anyhow::Result<Vec<api::ArchiveView>> {
    let status = cluster.status(0).await?;
    Ok(status.nodes.into_iter().filter_map(|node| node.archive).collect())
}

async fn disk_bytes_per_conversation(cluster: &LocalCluster, count: u64) -> anyhow::Result<f64> {
    let archives = archives(cluster).await?;
    let largest = archives.iter().map(|archive| archive.bytes).max();
    Ok((largest.unwrap_or(0) as f64 / count as f64).round())
}

/// Returns true if the item is a message rather than a change of state.
pub fn is_message(item: &api::CustomerTranscriptItem) -> bool {
    matches!(item.content, Some(customer_transcript_item::Content::Message(_)))
}

/// Times sequential lookups of the sampled conversations, in a scattered order.
async fn look_up(
    address: &str,
    token: &str,
    account: &str,
    ids: &[ClosedConversation],
) -> anyhow::Result<LookupLatencies> {
    let channels = load::connect(address, token, 1).await?;
    let channel = channels.into_iter().next().context("no connection")?;
    let (mut stub, mut supervisor) =
        (ConversationStub::new(channel.clone()), SupervisorServiceClient::new(channel));
    let (mut by_id, mut by_customer) = (LatencyHistogram::default(), LatencyHistogram::default());
    for position in 0..ids.len() {
        // A large prime stride makes consecutive lookups hit distant parts of the archive.
        let (number, id) = &ids[position * 7_919 % ids.len()];
        let began = Instant::now();
        let request =
            api::GetTranscriptRequest { conversation_id: id.clone(), ..Default::default() };
        let read = stub.get_transcript(request).await?.into_inner();
        by_id.record(began.elapsed());
        let messages = read.items.iter().filter(|item| is_message(item)).count();
        if messages != MESSAGES {
            bail!("archived conversation {id} has an unexpected number of messages: {messages}");
        }
        let began = Instant::now();
        let request = api::SearchArchiveRequest {
            include_synthetic: true,
            customer: customer(*number),
            account: account.to_owned(),
            ..Default::default()
        };
        let found = supervisor.search_archive(request).await?.into_inner();
        by_customer.record(began.elapsed());
        let found = found.conversations.len();
        if found != 1 {
            bail!("found {found} conversations for {}, expected 1", customer(*number));
        }
    }
    Ok(LookupLatencies { by_id_ms: by_id.percentiles(), by_customer_ms: by_customer.percentiles() })
}
