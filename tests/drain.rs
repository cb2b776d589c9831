//! Tests graceful shutdown of a node under load.
//!
//! The node must exit with status 0 within 10 s, and each stream must receive its cursor and the
//! endpoints to resume at. `replay` covers killed nodes.

use std::time::Duration;

use client::api::ErrorReason;

use crate::support::raw::{self, RawConversationStream};
use crate::support::{TIMEOUT, TestCluster, people};

///
/// The traffic counts as real, because `wait_until_busy` reads the queue counters.
const SLOW_REPLAY_ARGS: [&str; 5] = ["--speed", "16", "--concurrency", "20", "--count-as-real"];
/// The guaranteed maximum time from SIGTERM to exit.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_under_load_exits_cleanly_and_streams_resume_elsewhere() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start().await?;
    let leader = cluster.leader(TIMEOUT).await?;
    let client = cluster.client_at((leader + 1) % 3)?;
    let id = people::open(&client, "stays", "Guten Tag").await?;
    let channel = raw::connect(&cluster.nodes[leader].api).await?;
    let mut observer = RawConversationStream::observe(channel, &id).await?;
    let replay = cluster.replay(&SLOW_REPLAY_ARGS)?;
    cluster.wait_until_busy().await?;

    let (status, ended) = tokio::join!(cluster.terminate(leader, DRAIN_TIMEOUT), observer.ended());
    assert_eq!(status?.code(), Some(0));
    let ended = ended?;
    assert_eq!(ended.reason(), ErrorReason::NodeDraining, "{ended:?}");
    assert!(ended.cursor > 0, "the stream received no resume cursor");
    assert!(!ended.endpoints.is_empty(), "the stream received no alternative endpoint");

    let channel = raw::connect(&ended.endpoints[0].address).await?;
    let begin = raw::begin(&id, ended.cursor, true);
    RawConversationStream::open(channel, begin).await?;
    replay.expect_exact_match().await?;
    Ok(())
}
