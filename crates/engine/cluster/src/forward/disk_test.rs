//! Tests for calls that block on the receiving node's disk.

use std::time::Duration;

use ports::LeaderClient;
use proto_internal::raft::v1::SpoolRecord;
use tokio::time::Instant;

use super::forwarder_test::{ForwardFixture, indicator_call};
use super::session::DISK_CALLS_MAX;

#[tokio::test(start_paused = true)]
async fn calls_blocked_on_a_hung_disk_are_bounded_and_do_not_block_other_calls() {
    let mut bench = ForwardFixture::new();
    let forwarder = bench.node(1, "c", None).await;
    let leader = bench.handler(true, None);
    bench.node(2, "c", Some(leader)).await;
    let within = Duration::from_secs(1);
    let copy = || {
        let request = SpoolRecord::default();
        forwarder.call_node(2, 0, request, within)
    };
    for _ in 0..DISK_CALLS_MAX {
        assert_eq!(copy().await, None);
    }
    let start = Instant::now();
    assert_eq!(copy().await, None);
    assert!(start.elapsed() < within, "a call over the limit should be refused immediately");
    forwarder.call(indicator_call()).await.unwrap();
}
