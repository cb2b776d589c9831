//! Stream failover benchmark: measures how quickly streams resume on another node after their node
//! is killed.
//!
//! The streams use the SDK as a gateway would, with 100 streams per connection. There is no other
//! traffic. See `streams` for the other stream benchmarks.

use std::time::Duration;

use anyhow::bail;
use client::{Client, Conversation, Event, Options};
use futures::future::try_join_all;
use serde::Serialize;
use tokio::time::{Instant, timeout};

use super::cluster::{LocalCluster, START_PATIENCE};
use super::ground::{self, Limits};
use super::load;
use crate::replay::figures::{Spread, Times};

/// Timeout for all streams to connect or reconnect.
const PATIENCE: Duration = Duration::from_secs(60);

/// The result of the stream failover benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Moved {
    /// Number of streams.
    pub streams: u32,
    /// Time from the kill until a stream resumes on another node.
    pub again_ms: Spread,
}

/// Attaches `streams` streams to a follower, kills it, and measures how long each takes to resume.
pub async fn measure(cluster: &mut LocalCluster, streams: u32) -> anyhow::Result<Moved> {
    let account = ground::limit(cluster, Limits::Lifted).await?;
    let leader = cluster.leader(START_PATIENCE).await?;
    let lost = (leader + 1) % cluster.nodes.len();
    let at = cluster.nodes[lost].api.clone();
    let opened = load::open(&at, &account, 0, usize::try_from(streams)?).await?;
    let mut addresses = cluster.addresses();
    addresses.rotate_left(lost);
    let customers = Client::connect(addresses, Options::default())?.customer();
    eprintln!("attaching {streams} streams to {at}, then killing that node");
    let attach = |one: &load::Opened| customers.attach(&one.conversation_id, 0);
    let mut attached: Vec<Conversation> = opened.iter().map(attach).collect();
    let on = attached.iter_mut().map(works);
    timeout(PATIENCE, try_join_all(on)).await??;
    cluster.kill(lost).await?;
    let killed = Instant::now();
    let again = attached.iter_mut().map(async |stream| {
        works(stream).await?;
        anyhow::Ok(killed.elapsed())
    });
    let mut times = Times::default();
    for time in timeout(PATIENCE, try_join_all(again)).await?? {
        times.add(time);
    }
    Ok(Moved {
        streams,
        again_ms: times.spread(),
    })
}

/// Waits until the stream connects or reconnects.
async fn works(conversation: &mut Conversation) -> anyhow::Result<()> {
    loop {
        match conversation.next().await {
            Some(Event::Resumed { .. }) => return Ok(()),
            Some(Event::Ended(error)) => bail!("a stream failed permanently: {error}"),
            Some(_) => {}
            None => bail!("a stream closed unexpectedly"),
        }
    }
}
