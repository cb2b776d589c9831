//! Tests for relaying when an edge's link to the leader is down but a third node can reach both.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ports::{LeaderClient, Leadership, StreamRequest, StreamResponse};
use proto_api::v1::{ErrorReason, StreamConversationRequest};
use proto_internal::raft::v1::{ForwardCall, forward_stream_request};
use raft::Directory;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Forwarder;
use super::forwarder_test::{
    FakeHandler, ForwardFixture, MAIN, TestClient, attach_request, indicator_call,
};

const THIRD: u64 = 2;
const LEADER: u64 = 3;

struct BrokenLink {
    bench: ForwardFixture,
    edge: Forwarder,
    leader: Arc<FakeHandler>,
    /// The leader's address, which is hidden from the edge.
    address: String,
}

async fn broken_link() -> BrokenLink {
    let mut bench = ForwardFixture::new();
    let (follower, leader) = (bench.handler(false, Some(LEADER)), bench.handler(true, None));
    bench.node(LEADER, "c", Some(leader.clone())).await;
    let third = bench.node(THIRD, "c", Some(follower)).await;
    third.set_peers(&[LEADER]);
    let all = std::mem::replace(&mut bench.directory, Directory::new());
    bench.directory.set(THIRD, all.address(THIRD).unwrap());
    let edge = bench.node(1, "c", None).await;
    add_stale_replica(&bench, &edge, LEADER);
    edge.set_peers(&[THIRD, LEADER]);
    sleep(Duration::from_millis(100)).await;
    BrokenLink { bench, edge, leader, address: all.address(LEADER).unwrap() }
}

/// Gives the edge a local replica that reports `leader` as the leader and receives no further
/// updates.
fn add_stale_replica(bench: &ForwardFixture, edge: &Forwarder, leader: u64) {
    let (sender, leadership) =
        watch::channel(Leadership { term: 1, leader: Some(leader), is_self: false });
    std::mem::forget(sender);
    edge.register_group(MAIN, bench.handler(false, Some(leader)), leadership);
}

#[tokio::test(start_paused = true)]
async fn isolated_replica_is_ignored_once_its_leader_hints_at_another() {
    let cut = broken_link().await;
    add_stale_replica(&cut.bench, &cut.edge, THIRD);
    cut.edge.call(indicator_call()).await.expect("the call should succeed");
}

#[tokio::test(start_paused = true)]
async fn relayed_stream_ends_when_the_direct_link_recovers() {
    let cut = broken_link().await;
    let opened = cut.edge.open(attach_request()).await.expect("the stream should open");
    let mut stream = TestClient::new(opened, &cut.bench.env.edge);
    assert!(stream.down.recv().await.is_some());
    let mut next = async || timeout(Duration::from_secs(5), stream.down.recv()).await;
    assert!(next().await.is_err(), "the stream should stay open");
    cut.bench.directory.set(LEADER, cut.address);
    assert!(next().await.expect("the stream should end").is_none());
}

#[tokio::test(start_paused = true)]
async fn calls_are_relayed_until_the_direct_link_recovers() {
    let cut = broken_link().await;
    cut.edge.call(indicator_call()).await.expect("the call should succeed");
    assert!(cut.edge.is_relayed(MAIN));

    cut.bench.directory.set(LEADER, cut.address);
    sleep(Duration::from_secs(1)).await;
    assert!(!cut.edge.is_relayed(MAIN));
    cut.edge.call(indicator_call()).await.expect("the call should succeed");
    assert_eq!(*cut.leader.edges.lock(), [THIRD, 1]);
}

#[tokio::test(start_paused = true)]
async fn relayed_stream_is_bidirectional_and_ends_with_the_second_hop() {
    let cut = broken_link().await;
    let opened = cut.edge.open(attach_request()).await.expect("the stream should open");
    let mut stream = TestClient::new(opened, &cut.bench.env.edge);
    let request =
        forward_stream_request::Request::Conversation(StreamConversationRequest::default());
    let sent = stream.up.send(StreamRequest::Message(Box::new(request))).await;
    assert!(sent.is_ok());
    for _ in ["the first response", "the echo"] {
        let received = stream.down.recv().await;
        assert!(matches!(received, Some(StreamResponse::Message(_))), "{received:?}");
    }
    cut.bench.servers[0].abort();
    assert!(stream.down.recv().await.is_none(), "the stream should end when the connection breaks");
}

#[tokio::test(start_paused = true)]
async fn calls_are_refused_as_not_executed_when_the_relay_loses_the_leader() {
    let cut = broken_link().await;
    cut.edge.call(indicator_call()).await.expect("the call should succeed");
    cut.bench.servers[0].abort();
    sleep(Duration::from_millis(100)).await;
    let refused = cut.edge.call(indicator_call()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert!(!cut.edge.is_relayed(MAIN));
    assert_eq!(cut.leader.call_count.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn call_is_not_relayed_to_a_disconnected_node() {
    let cut = broken_link().await;
    let call = ForwardCall { relay_to: 99, ..indicator_call() };
    let refused = cut.edge.relay_call(call).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(cut.edge.shared.links.lock().len(), 2, "no new peer should be dialed");
}
