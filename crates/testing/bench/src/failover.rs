//! Stream failover benchmark: measures how quickly streams resume on another node after their node
//! is killed.
//!
//! The streams use the SDK as a gateway would, with 100 streams per connection. There is no other
//! traffic. See `streams` for the other stream benchmarks.

use std::time::Duration;

use anyhow::bail;
use cli_services::support::latency::{LatencyHistogram, Percentiles};
use client::{Client, Conversation, ConversationEvent, Options};
use futures::future::try_join_all;
use serde::Serialize;
use testkit::cluster::{LocalCluster, START_TIMEOUT};
use tokio::time::{Instant, timeout};

use crate::harness::load;
use crate::harness::setup::{self, BenchLimits};

/// Timeout for all streams to connect or reconnect.
const RESUME_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of the stream failover benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FailoverStats {
    /// Number of streams.
    pub streams: u32,
    /// Time from the kill until a stream resumes on another node.
    pub again_ms: Percentiles,
}

/// Attaches `streams` streams to a follower, kills it, and measures how long each takes to resume.
pub async fn measure(cluster: &mut LocalCluster, streams: u32) -> anyhow::Result<FailoverStats> {
    let account = setup::apply_limits(cluster, BenchLimits::Lifted).await?;
    let leader = cluster.leader(START_TIMEOUT).await?;
    let victim = (leader + 1) % cluster.nodes.len();
    let address = cluster.nodes[victim].api.clone();
    let opened =
        load::open(&address, &cluster.token, &account, 0, usize::try_from(streams)?).await?;
    let mut addresses = cluster.addresses();
    addresses.rotate_left(victim);
    let client = Client::connect(addresses, Options::default())?;
    let customers = client.with_token(&cluster.token)?.customer();
    eprintln!("attaching {streams} streams to {address}, then killing that node");
    let attach =
        |one: &load::OpenedConversation| customers.stream_conversation(&one.conversation_id, 0);
    let mut attached: Vec<Conversation> = opened.iter().map(attach).collect();
    let connecting = attached.iter_mut().map(wait_until_resumed);
    timeout(RESUME_TIMEOUT, try_join_all(connecting)).await??;
    cluster.kill(victim).await?;
    let killed = Instant::now();
    let reconnecting = attached.iter_mut().map(async |stream| {
        wait_until_resumed(stream).await?;
        anyhow::Ok(killed.elapsed())
    });
    let mut times = LatencyHistogram::default();
    for time in timeout(RESUME_TIMEOUT, try_join_all(reconnecting)).await?? {
        times.record(time);
    }
    Ok(FailoverStats { streams, again_ms: times.percentiles() })
}

/// Waits until the stream connects or reconnects.
async fn wait_until_resumed(conversation: &mut Conversation) -> anyhow::Result<()> {
    loop {
        match conversation.next().await {
            Some(ConversationEvent::Resumed { .. }) => return Ok(()),
            Some(ConversationEvent::Ended(error)) => bail!("a stream failed permanently: {error}"),
            Some(_) => {}
            None => bail!("a stream closed unexpectedly"),
        }
    }
}
