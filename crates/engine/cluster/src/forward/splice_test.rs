//! Tests of an edge whose link to the leader is broken, while a third node reaches both.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ports::{LeaderClient, Leadership, StreamRequest, StreamResponse};
use proto_api::v1::{ErrorReason, StreamConversationRequest};
use proto_internal::raft::v1::{CellReplicasRequest, ForwardCall, forward_stream_request};
use raft::PeerPath;
use testkit::links::{LinkFault, Links};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Forwarder;
use super::forwarder_test::{
    FakeHandler, ForwardFixture, MAIN, TestClient, attach_request, indicator_call,
};
use super::link::{DIAL_CHECK_INTERVAL, PROBATION};

const EDGE: u64 = 1;
const THIRD: u64 = 2;
const LEADER: u64 = 3;
const SPLICED: Option<PeerPath> = Some(PeerPath::Through(THIRD));
const DIRECT: Option<PeerPath> = Some(PeerPath::Direct);
/// The time in which a silent connection is closed and replaced.
const SILENCE: Duration = Duration::from_millis(2_500);

struct Triangle {
    fixture: ForwardFixture,
    links: Links,
    edge: Forwarder,
    third: Forwarder,
    leader: Arc<FakeHandler>,
}

impl Triangle {
    async fn connected() -> Self {
        let (mut fixture, links) = (ForwardFixture::new(), Links::default());
        let env = fixture.env.clone();
        let (follower, leader) =
            (fixture.handler(false, Some(LEADER)), fixture.handler(true, None));

        fixture.env = links.env_of("leader", &env);
        fixture.node(LEADER, "c", Some(leader.clone())).await;
        fixture.env = links.env_of("third", &env);
        let third = fixture.node(THIRD, "c", Some(follower)).await;
        fixture.env = links.env_of("edge", &env);
        let edge = fixture.node(EDGE, "c", None).await;

        third.set_peers(&[LEADER]);
        edge.set_peers(&[THIRD, LEADER]);
        let triangle = Self { fixture, links, edge, third, leader };
        triangle.follow(LEADER);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(triangle.path(), DIRECT);
        triangle
    }

    async fn spliced() -> Self {
        let triangle = Self::connected().await;
        triangle.links.break_link("edge", "leader", LinkFault::DropsAll);
        sleep(SILENCE).await;
        assert_eq!(triangle.path(), SPLICED);
        triangle
    }

    /// Gives the edge a replica that reports `leader` as the leader and receives no updates.
    fn follow(&self, leader: u64) {
        let (sender, leadership) =
            watch::channel(Leadership { term: 1, leader: Some(leader), is_self: false });
        std::mem::forget(sender);
        self.edge.register_group(MAIN, self.fixture.handler(false, Some(leader)), leadership);
    }

    fn path(&self) -> Option<PeerPath> {
        self.edge.paths().get(&LEADER).copied()
    }

    async fn open_stream(&self) -> TestClient {
        let opened = self.edge.open(attach_request()).await.expect("the stream should open");
        let mut stream = TestClient::new(opened, &self.fixture.env.edge);
        assert!(stream.down.recv().await.is_some());
        stream
    }
}

#[tokio::test(start_paused = true)]
async fn leader_sees_the_edge_itself_behind_a_splice() {
    let triangle = Triangle::spliced().await;
    triangle.edge.call(indicator_call()).await.expect("the call should succeed");
    assert_eq!(*triangle.leader.edges.lock(), [EDGE]);
    assert_eq!(triangle.edge.direct_peers(), [THIRD]);
}

#[tokio::test(start_paused = true)]
async fn call_to_a_node_gets_its_timeout_once_for_each_link() {
    let triangle = Triangle::spliced().await;
    let within = Duration::from_secs(1);
    for (node, links) in [(THIRD, 1), (LEADER, 2)] {
        // The stub never answers this request.
        let began = Instant::now();
        assert!(triangle.edge.call_node(node, 0, CellReplicasRequest {}, within).await.is_none());
        assert_eq!(began.elapsed(), links * within);
    }
}

#[tokio::test(start_paused = true)]
async fn idle_path_that_drops_large_packets_is_spliced_and_stays_so() {
    let triangle = Triangle::connected().await;
    triangle.links.break_link("edge", "leader", LinkFault::DropsLargePackets);
    sleep(Duration::from_secs(5) + SILENCE).await;
    for _ in 0..2 * PROBATION.as_secs() {
        assert_eq!(triangle.path(), SPLICED);
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn firewall_that_blocks_only_new_connections_is_spliced_or_reported() {
    let checked = DIAL_CHECK_INTERVAL + 3 * SILENCE;
    let triangle = Triangle::connected().await;
    triangle.links.break_link("edge", "leader", LinkFault::BlocksNew);
    triangle.links.break_link("third", "leader", LinkFault::BlocksNew);
    sleep(checked).await;
    assert_eq!(triangle.path(), DIRECT, "the only connection that works should stay");
    assert_eq!(triangle.edge.undialable_peers(), [LEADER]);

    triangle.links.repair();
    triangle.links.break_link("edge", "leader", LinkFault::BlocksNew);
    sleep(checked).await;
    assert_eq!(triangle.path(), SPLICED);
    assert!(triangle.edge.undialable_peers().is_empty());
}

#[tokio::test(start_paused = true)]
async fn connections_return_once_the_direct_link_has_worked_for_a_minute() {
    let triangle = Triangle::spliced().await;
    let mut stream = triangle.open_stream().await;

    // A link that fails again starts over.
    triangle.links.repair();
    sleep(PROBATION / 2).await;
    triangle.links.break_link("edge", "leader", LinkFault::DropsAll);
    sleep(SILENCE).await;
    triangle.links.repair();
    let undisturbed = timeout(PROBATION - Duration::from_secs(1), stream.down.recv()).await;
    assert!(undisturbed.is_err(), "the stream should stay open");
    assert_eq!(triangle.path(), SPLICED);

    let ended = timeout(Duration::from_secs(3), stream.down.recv()).await;
    assert!(ended.expect("the stream should end, so that its client reopens it").is_none());
    assert_eq!(triangle.path(), DIRECT);
}

#[tokio::test(start_paused = true)]
async fn loss_of_the_third_node_ends_the_wait_for_a_repaired_link() {
    let triangle = Triangle::spliced().await;
    triangle.links.repair();
    sleep(Duration::from_secs(1)).await;
    triangle.links.break_link("edge", "third", LinkFault::DropsAll);
    sleep(SILENCE).await;
    assert_eq!(triangle.path(), DIRECT);
}

#[tokio::test(start_paused = true)]
async fn peer_that_was_away_is_used_directly_as_soon_as_it_answers() {
    let triangle = Triangle::connected().await;
    triangle.links.break_link("third", "leader", LinkFault::DropsAll);
    triangle.links.break_link("edge", "leader", LinkFault::DropsAll);
    sleep(2 * SILENCE).await;
    assert_eq!(triangle.path(), None);

    triangle.links.repair();
    triangle.links.break_link("edge", "leader", LinkFault::DropsAll);
    sleep(2 * SILENCE).await;
    assert_eq!(triangle.path(), SPLICED);

    triangle.links.repair();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(triangle.path(), DIRECT);
}

#[tokio::test(start_paused = true)]
async fn spliced_stream_is_bidirectional_and_ends_with_the_second_hop() {
    let triangle = Triangle::spliced().await;
    let mut stream = triangle.open_stream().await;
    let request =
        forward_stream_request::Request::Conversation(StreamConversationRequest::default());
    assert!(stream.up.send(StreamRequest::Message(Box::new(request))).await.is_ok());
    let echo = stream.down.recv().await;
    assert!(matches!(echo, Some(StreamResponse::Message(_))), "{echo:?}");

    triangle.fixture.servers[0].abort();
    assert!(stream.down.recv().await.is_none());
    let refused = triangle.edge.call(indicator_call()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(triangle.leader.call_count.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn isolated_replica_is_ignored_once_its_leader_hints_at_another() {
    let triangle = Triangle::connected().await;
    triangle.follow(THIRD);
    triangle.edge.call(indicator_call()).await.expect("the call should succeed");
}

#[tokio::test(start_paused = true)]
async fn call_of_an_older_node_is_relayed_only_to_a_connected_node() {
    let triangle = Triangle::connected().await;
    let conn = triangle.edge.open_conn(THIRD).unwrap();
    let relay_to = async |relay_to| conn.call(ForwardCall { relay_to, ..indicator_call() }).await;
    assert!(relay_to(LEADER).await.unwrap().is_ok());
    assert_eq!(relay_to(99).await.unwrap().unwrap_err().reason(), ErrorReason::NotLeader);
    assert_eq!(triangle.third.shared.links.lock().len(), 1, "no new peer should be dialed");
}
