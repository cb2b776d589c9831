//! Tests for relaying when an edge's link to the leader is down but a third node can reach both.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pb::api::v1::{AttachRequest, ErrorReason};
use pb::raft::v1::{ForwardCall, forward_up};
use ports::{Door, Leadership, StreamDown, StreamUp};
use raft::Directory;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Doors;
use super::doors_test::{Bench, Client, Fake, MAIN, attach, mark};

const THIRD: u64 = 2;
const LEADER: u64 = 3;

struct Cut {
    bench: Bench,
    edge: Doors,
    leader: Arc<Fake>,
    /// The leader's address, which is hidden from the edge.
    address: String,
}

async fn cut() -> Cut {
    let mut bench = Bench::new();
    let (follower, leader) = (bench.owner(false, Some(LEADER)), bench.owner(true, None));
    bench.node(LEADER, "c", Some(leader.clone())).await;
    let third = bench.node(THIRD, "c", Some(follower)).await;
    third.keep(&[LEADER]);
    let all = std::mem::replace(&mut bench.directory, Directory::new());
    bench.directory.set(THIRD, all.address(THIRD).unwrap());
    let edge = bench.node(1, "c", None).await;
    follow(&bench, &edge, LEADER);
    edge.keep(&[THIRD, LEADER]);
    sleep(Duration::from_millis(100)).await;
    Cut {
        bench,
        edge,
        leader,
        address: all.address(LEADER).unwrap(),
    }
}

/// Gives the edge a local replica that reports `leader` as the leader and receives no further
/// updates.
fn follow(bench: &Bench, edge: &Doors, leader: u64) {
    let (says, leadership) = watch::channel(Leadership {
        term: 1,
        leader: Some(leader),
        is_self: false,
    });
    std::mem::forget(says);
    edge.serve(MAIN, bench.owner(false, Some(leader)), leadership);
}

#[tokio::test(start_paused = true)]
async fn isolated_replica_is_ignored_once_its_leader_hints_at_another() {
    let cut = cut().await;
    follow(&cut.bench, &cut.edge, THIRD);
    cut.edge.call(mark()).await.expect("the call should succeed");
}

#[tokio::test(start_paused = true)]
async fn relayed_stream_ends_when_the_direct_link_recovers() {
    let cut = cut().await;
    let opened = cut.edge.open(attach()).await.expect("the stream should open");
    let mut stream = Client::of(opened, &cut.bench.env.edge);
    assert!(stream.down.recv().await.is_some());
    let mut next = async || timeout(Duration::from_secs(5), stream.down.recv()).await;
    assert!(next().await.is_err(), "the stream should stay open");
    cut.bench.directory.set(LEADER, cut.address);
    assert!(next().await.expect("the stream should end").is_none());
}

#[tokio::test(start_paused = true)]
async fn calls_are_relayed_until_the_direct_link_recovers() {
    let cut = cut().await;
    cut.edge.call(mark()).await.expect("the call should succeed");
    assert!(cut.edge.has_detour(MAIN));

    cut.bench.directory.set(LEADER, cut.address);
    sleep(Duration::from_secs(1)).await;
    assert!(!cut.edge.has_detour(MAIN));
    cut.edge.call(mark()).await.expect("the call should succeed");
    assert_eq!(*cut.leader.edges.lock(), [THIRD, 1]);
}

#[tokio::test(start_paused = true)]
async fn relayed_stream_is_bidirectional_and_ends_with_the_second_hop() {
    let cut = cut().await;
    let opened = cut.edge.open(attach()).await.expect("the stream should open");
    let mut stream = Client::of(opened, &cut.bench.env.edge);
    let said = forward_up::Request::Attach(AttachRequest::default());
    let sent = stream.up.send(StreamUp::Message(Box::new(said))).await;
    assert!(sent.is_ok());
    for _ in ["the first response", "the echo"] {
        let heard = stream.down.recv().await;
        assert!(matches!(heard, Some(StreamDown::Message(_))), "{heard:?}");
    }
    cut.bench.servers[0].cut();
    assert!(stream.down.recv().await.is_none(), "the stream should end when the connection breaks");
}

#[tokio::test(start_paused = true)]
async fn calls_are_refused_as_not_executed_when_the_relay_loses_the_leader() {
    let cut = cut().await;
    cut.edge.call(mark()).await.expect("the call should succeed");
    cut.bench.servers[0].cut();
    sleep(Duration::from_millis(100)).await;
    let refused = cut.edge.call(mark()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert!(!cut.edge.has_detour(MAIN));
    assert_eq!(cut.leader.asked.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn call_is_not_relayed_to_a_disconnected_node() {
    let cut = cut().await;
    let call = ForwardCall {
        onward_to: 99,
        ..mark()
    };
    let refused = cut.edge.pass_call(call).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(cut.edge.shared.links.lock().len(), 2, "no new peer should be dialed");
}
