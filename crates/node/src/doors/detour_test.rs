//! Claims about an edge whose link to the leader is down, while a third node reaches both.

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
    /// Where the leader listens, which the edge does not know.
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

/// The edge has a replica, which names this leader and hears no more.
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
async fn a_replica_that_hears_nobody_is_not_believed_once_its_leader_has_named_another_one() {
    let cut = cut().await;
    follow(&cut.bench, &cut.edge, THIRD);
    cut.edge.call(mark()).await.expect("it gets through");
}

#[tokio::test(start_paused = true)]
async fn a_stream_through_a_third_node_ends_when_the_link_is_back() {
    let cut = cut().await;
    let opened = cut.edge.open(attach()).await.expect("it is opened");
    let mut stream = Client::of(opened, &cut.bench.env.edge);
    assert!(stream.down.recv().await.is_some());
    let mut next = async || timeout(Duration::from_secs(5), stream.down.recv()).await;
    assert!(next().await.is_err(), "it goes on");
    cut.bench.directory.set(LEADER, cut.address);
    assert!(next().await.expect("it ends").is_none());
}

#[tokio::test(start_paused = true)]
async fn calls_go_through_a_third_node_until_the_link_is_back() {
    let cut = cut().await;
    cut.edge.call(mark()).await.expect("it gets through");
    assert!(cut.edge.has_detour(MAIN));

    cut.bench.directory.set(LEADER, cut.address);
    sleep(Duration::from_secs(1)).await;
    assert!(!cut.edge.has_detour(MAIN));
    cut.edge.call(mark()).await.expect("it gets through");
    assert_eq!(*cut.leader.edges.lock(), [THIRD, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_goes_both_ways_through_a_third_node_and_ends_with_the_second_hop() {
    let cut = cut().await;
    let opened = cut.edge.open(attach()).await.expect("it is opened");
    let mut stream = Client::of(opened, &cut.bench.env.edge);
    let said = forward_up::Request::Attach(AttachRequest::default());
    let sent = stream.up.send(StreamUp::Message(Box::new(said))).await;
    assert!(sent.is_ok());
    for _ in ["the first answer", "the echo"] {
        let heard = stream.down.recv().await;
        assert!(matches!(heard, Some(StreamDown::Message(_))), "{heard:?}");
    }
    cut.bench.servers[0].cut();
    assert!(stream.down.recv().await.is_none(), "the path broke");
}

#[tokio::test(start_paused = true)]
async fn once_the_leader_is_gone_for_the_third_node_too_calls_are_certainly_not_done() {
    let cut = cut().await;
    cut.edge.call(mark()).await.expect("it gets through");
    cut.bench.servers[0].cut();
    sleep(Duration::from_millis(100)).await;
    let refused = cut.edge.call(mark()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert!(!cut.edge.has_detour(MAIN));
    assert_eq!(cut.leader.asked.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_passed_on_to_a_node_that_is_not_connected() {
    let cut = cut().await;
    let call = ForwardCall {
        onward_to: 99,
        ..mark()
    };
    let refused = cut.edge.pass_call(call).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(cut.edge.shared.links.lock().len(), 2, "nobody is dialled");
}
