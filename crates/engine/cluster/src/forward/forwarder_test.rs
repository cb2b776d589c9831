//! Tests for request forwarding: leader hints, retries, streams and peer validation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use listener::{ListenerLimits, ListenerRole, Server, ServiceSet};
use parking_lot::Mutex;
use platform::tasks::mailbox;
use platform::{Env, Executor, memory};
use ports::requests::errors;
use ports::requests::methods::FILE_COPIES_METHOD;
use ports::{CallResult, LeaderClient, Leadership, OpenedStream, StreamRequest, StreamResponse};
use proto_api::rpc::{Rpc, encode};
use proto_api::v1::{
    ErrorReason, NodeView, RealtimeStats, Refusal, ReloadConfigRequest, SendIndicatorRequest,
    SendIndicatorResponse, SendRequest, SetLogLevelRequest, StreamConversationRequest,
    StreamConversationResponse,
};
use proto_internal::raft::v1 as pb;
use proto_internal::raft::v1::{
    ForwardCall, ForwardStreamRequest, NodeStatusResponse, SkipMarkerRequest, SkipMarkerResponse,
    SpoolRecord, SpoolResponse, VerifyReplicaRequest, forward_stream_request,
    forward_stream_response,
};
use raft::{Directory, PeerDialer, SpliceHandler};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::service::Routes;
use topology::ControlState;
use topology::command::NodeAddresses;
use topology::state::{CellRecord, NodeRecord};
use types::ids::{CellId, NodeId, NodeName, SiteId};

use super::connected_edges::{ConnectedEdges, EdgeLocation};
use super::failover_test::UnresponsiveHandler;
use super::link::LinkIdentity;
use super::serve::ForwardHandler;
use super::{Forwarder, ForwarderDeps};
use crate::forward::serve::NodeStatusSource;

pub(super) const MAIN: u32 = 1;
const SITES: [&str; 3] = ["sha", "fra", "iad"];

/// A stub node with the given ID that has no replicas and whose disk hangs.
struct StubNode(u64);

#[dyn_async::dyn_async]
impl NodeStatusSource for StubNode {
    async fn votes(&self) -> pb::VotesResponse {
        pb::VotesResponse::default()
    }

    fn verify_replica(
        &self,
        _cell: u32,
        _ask: VerifyReplicaRequest,
    ) -> Option<proto_api::v1::ReplicaVerification> {
        None
    }

    async fn skip(
        &self,
        _cell: u32,
        _word: SkipMarkerRequest,
    ) -> Result<SkipMarkerResponse, Refusal> {
        Err(errors::not_leader(None))
    }

    async fn store_spool_copy(&self, _record: SpoolRecord) -> Result<SpoolResponse, Refusal> {
        std::future::pending().await
    }

    fn watch_drill(
        &self,
        _: &str,
        _: Duration,
    ) -> Option<proto_internal::raft::v1::WatchDrillResponse> {
        None
    }

    fn cell_state_hash(
        &self,
        _cell: u32,
        _index: u64,
    ) -> Option<proto_internal::raft::v1::ReplicaHashesResponse> {
        None
    }

    async fn cell_replicas(&self) -> Option<proto_internal::raft::v1::CellReplicasResponse> {
        std::future::pending().await
    }

    fn local_status(&self) -> NodeStatusResponse {
        NodeStatusResponse {
            node: Some(NodeView { node_id: self.0, ..NodeView::default() }),
            wall_ms: 7,
            ..NodeStatusResponse::default()
        }
    }

    fn realtime_stats(
        &self,
        _cell: u32,
        _detail: ports::requests::StatsDetail,
    ) -> Option<RealtimeStats> {
        None
    }

    async fn archive_request(&self, _call: &ForwardCall) -> CallResult {
        Err(errors::not_leader(None))
    }
}

#[dyn_async::dyn_async]
impl crate::forward::serve::PeerKeys for StubNode {
    async fn record_split(
        &self,
        _: &proto_internal::raft::v1::ReportSplitRequest,
        _: Option<platform::PeerIdentity>,
    ) -> Result<proto_internal::raft::v1::ReportSplitResponse, Refusal> {
        Err(ports::requests::errors::unauthenticated("this node was never recovered"))
    }

    async fn authorize(&self, _: &mut pb::JoinRequest) -> Result<(), Refusal> {
        Ok(())
    }

    async fn audit_join(&self, _: &pb::JoinRequest, _: Option<&Refusal>) {}

    fn welcome(&self, _: &mut pb::JoinResponse, _: &platform::PublicKey) {}

    async fn store_key(&self, _: &pb::StoreKeyRequest) -> Result<pb::StoreKeyResponse, Refusal> {
        Ok(pb::StoreKeyResponse {})
    }

    fn fetch_keys(&self) -> pb::FetchKeysResponse {
        pb::FetchKeysResponse::default()
    }
}

#[dyn_async::dyn_async]
impl ports::NodeAdmin for StubNode {
    fn handles(&self, method: &str) -> bool {
        [SetLogLevelRequest::PATH, ReloadConfigRequest::PATH, FILE_COPIES_METHOD].contains(&method)
    }

    async fn execute(&self, node: &str, call: ForwardCall) -> CallResult {
        assert_eq!(node, "", "the target node should already be resolved");
        if call.method == FILE_COPIES_METHOD {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        if call.is::<SetLogLevelRequest>() {
            Err(errors::field_invalid("filter", "is invalid"))
        } else {
            Ok(encode(&proto_api::v1::ReloadConfigResponse::default()))
        }
    }
}

/// Builds a stream whose leader side sends requests into `up` and takes responses from `down`.
pub(super) fn stream_from_queues(
    up: mailbox::Sender<StreamRequest>,
    down: mailbox::Receiver<StreamResponse>,
    executor: &Executor,
) -> OpenedStream {
    let executor = executor.clone();
    OpenedStream::new(move |mut ups| {
        let pulling = async move {
            while let Some(message) = ups.next().await
                && up.send(message).await.is_ok()
            {}
        };
        executor.spawn("test leader", pulling).detach();
        Box::pin(down)
    })
}

/// A stream client whose connection reads one message ahead.
pub(super) struct TestClient {
    pub(super) up: mailbox::Sender<StreamRequest>,
    pub(super) down: mailbox::Receiver<StreamResponse>,
}

impl TestClient {
    pub(super) fn new(opened: OpenedStream, executor: &Executor) -> Self {
        let (up, ups) = mailbox::bounded("test.up", 1);
        let (give, down) = mailbox::bounded("test.down", 1);
        let mut downs = opened.join(Box::pin(ups));
        let reading = async move {
            let gone = give.clone();
            let passing = async {
                while let Some(message) = downs.next().await
                    && give.send(message).await.is_ok()
                {}
            };
            tokio::select! { biased;
                () = gone.closed() => {}
                () = passing => {}
            }
        };
        executor.spawn("test connection", reading).detach();
        Self { up, down }
    }
}

/// A fake group handler that acts as the leader or returns a leader hint.
pub(super) struct FakeHandler {
    env: Env,
    is_leader: bool,
    hint: Option<u64>,
    pub(super) call_count: AtomicUsize,
    /// The edge node ID of each call and stream received.
    pub(super) edges: Mutex<Vec<u64>>,
    /// Capacity of each stream's request queue, in messages.
    capacity: usize,
}

#[dyn_async::dyn_async]
impl LeaderClient for FakeHandler {
    async fn call(&self, call: ForwardCall) -> CallResult {
        self.edges.lock().push(call.edge);
        self.call_count.fetch_add(1, Ordering::Relaxed);
        if self.is_leader {
            Ok(encode(&SendIndicatorResponse {}))
        } else {
            Err(errors::not_leader(self.hint))
        }
    }

    async fn open(
        &self,
        first: ForwardStreamRequest,
    ) -> Result<OpenedStream, proto_api::v1::Refusal> {
        self.edges.lock().push(first.edge);
        if !self.is_leader {
            return Err(errors::not_leader(self.hint));
        }
        let (up, mut ups) = mailbox::bounded::<StreamRequest>("test.up", self.capacity);
        let (downs, down) = mailbox::bounded("test.down", 16);
        let echo = move || {
            StreamResponse::Message(Box::new(forward_stream_response::Response::Conversation(
                StreamConversationResponse::default(),
            )))
        };
        downs.try_send(echo()).unwrap();
        let answering = async move {
            while let Some(StreamRequest::Message(_)) = ups.recv().await {
                if downs.send(echo()).await.is_err() {
                    return;
                }
            }
        };
        self.env.edge.spawn("echo", answering).detach();
        Ok(stream_from_queues(up, down, &self.env.edge))
    }
}

pub(super) struct ForwardFixture {
    pub(super) env: Env,
    control: watch::Sender<Arc<ControlState>>,
    pub(super) directory: Directory,
    stop: DropGuard,
    pub(super) servers: Vec<Server>,
    connected_edges: Vec<ConnectedEdges>,
}

impl ForwardFixture {
    pub(super) fn new() -> Self {
        let mut state = ControlState::default();
        let site = |at: usize| SiteId::new(SITES[at]).unwrap();
        for (at, name) in SITES.iter().enumerate() {
            let node = NodeRecord {
                credential: topology::command::NodeCredential::default(),
                name: NodeName::new(&format!("{name}-n1")).unwrap(),
                site: site(at),
                addresses: NodeAddresses { peer: String::new(), api: String::new() },
                software_version: "1".to_owned(),
                machine_version: types::version::FIRST_VERSION,
                request_id: None,
                fingerprint: 0,
                decommissioning: None,
                drained: None,
                absent: false,
                removed_wall_ms: None,
            };
            state.nodes.insert(NodeId(at as u64 + 1), node);
        }
        let members = (0..SITES.len()).map(|at| (site(at), NodeId(at as u64 + 1))).collect();
        let cell = CellRecord {
            name: "main".to_owned(),
            home: site(0),
            voters: members,
            copies: BTreeMap::new(),
            running: true,
        };
        state.cells.insert(CellId(MAIN), cell);
        Self {
            env: memory::env(3),
            control: watch::Sender::new(Arc::new(state)),
            directory: Directory::new(),
            stop: CancellationToken::new().drop_guard(),
            servers: Vec::new(),
            connected_edges: Vec::new(),
        }
    }

    pub(super) fn handler(&self, is_leader: bool, hint: Option<u64>) -> Arc<FakeHandler> {
        Arc::new(FakeHandler {
            env: self.env.clone(),
            is_leader,
            hint,
            call_count: AtomicUsize::new(0),
            edges: Mutex::default(),
            capacity: 256,
        })
    }

    /// Starts a listening node in `cluster`. If a handler is given, the node has a replica that
    /// knows of no leader other than itself.
    pub(super) async fn node(
        &mut self,
        id: u64,
        cluster: &str,
        handler: Option<Arc<FakeHandler>>,
    ) -> Forwarder {
        let handler = handler.map(|handler| (handler.is_leader, handler as Arc<dyn LeaderClient>));
        self.node_with(id, cluster, handler).await
    }

    /// Like `node`, but takes any handler together with a flag that says whether it is the leader.
    pub(super) async fn node_with(
        &mut self,
        id: u64,
        cluster: &str,
        handler: Option<(bool, Arc<dyn LeaderClient>)>,
    ) -> Forwarder {
        let forwarder = Forwarder::new(ForwarderDeps {
            env: self.env.clone(),
            identity: LinkIdentity {
                cluster_id: cluster.to_owned(),
                node_id: id,
                keyring: platform::keyring::Keyring::from_key([7; 32]),
            },
            directory: self.directory.clone(),
            control: self.control.subscribe().into(),
            is_current: Box::new(|| true),
            stop: self.stop.token().clone(),
        });
        if let Some((is_leader, handler)) = handler {
            let known = Leadership { term: 1, leader: is_leader.then_some(id), is_self: is_leader };
            let (sender, leadership) = watch::channel(known);
            std::mem::forget(sender);
            forwarder.register_group(MAIN, handler, leadership);
        }
        let connected_edges = ConnectedEdges::new(EdgeLocation {
            node: NodeId(id),
            site: SiteId::new("sha").unwrap(),
        });
        self.connected_edges.push(connected_edges.clone());
        let forwards = ForwardHandler {
            peer_address: Arc::new(String::new),
            forwarder: forwarder.clone(),
            connected_edges,
            control: self.control.subscribe().into(),
            introspection: Arc::new(StubNode(id)),
            admin: Arc::new(StubNode(id)),
            keys: Arc::new(StubNode(id)),
        };
        let dialer = PeerDialer {
            env: self.env.clone(),
            directory: self.directory.clone(),
            purpose: platform::ConnPurpose::Forwarding,
        };
        let splices = SpliceHandler { dialer, stop: self.stop.token().clone() };
        let listening = self.env.network.listen("127.0.0.1:0".parse().unwrap());
        let listener = listening.await.unwrap();
        self.directory.set(id, listener.local_addr().unwrap().to_string());
        let callers = ListenerRole::Nodes {
            consensus: ServiceSet {
                metrics: None,
                routes: Routes::default(),
                executor: self.env.raft.clone(),
            },
            forwarding: ServiceSet {
                metrics: None,
                routes: Routes::new(forwards.service()).add_service(splices.service()),
                executor: self.env.edge.clone(),
            },
        };
        let server = Server::start(listener, callers, ListenerLimits::peers(), &self.env.random);
        self.servers.push(server);
        forwarder
    }
}

pub(super) fn indicator_call() -> ForwardCall {
    call(SendIndicatorRequest::default())
}

pub(super) fn call(request: impl Rpc) -> ForwardCall {
    ForwardCall { group: MAIN, deadline_ms: 2_000, ..ForwardCall::new(&request) }
}

pub(super) fn attach_request() -> ForwardStreamRequest {
    let request =
        Some(forward_stream_request::Request::Conversation(StreamConversationRequest::default()));
    ForwardStreamRequest {
        group: MAIN,
        site: "sha".to_owned(),
        request,
        ..ForwardStreamRequest::default()
    }
}

#[tokio::test(start_paused = true)]
async fn call_follows_the_leader_hint() {
    let mut fixture = ForwardFixture::new();
    let (follower, leader) = (fixture.handler(false, Some(3)), fixture.handler(true, None));
    let forwarder = fixture.node(1, "c", None).await;
    fixture.node(2, "c", Some(follower.clone())).await;
    fixture.node(3, "c", Some(leader.clone())).await;
    assert_eq!(forwarder.call(indicator_call()).await, Ok(encode(&SendIndicatorResponse {})));
    assert_eq!(leader.call_count.load(Ordering::Relaxed), 1);
    assert!(forwarder.call(indicator_call()).await.is_ok());
    assert!(follower.call_count.load(Ordering::Relaxed) <= 1, "the hint should be cached");
}

#[tokio::test(start_paused = true)]
async fn call_waits_for_a_leader_until_its_deadline() {
    let mut fixture = ForwardFixture::new();
    let handler = fixture.handler(false, None);
    let forwarder = fixture.node(1, "c", Some(handler.clone())).await;
    fixture.node(2, "c", Some(handler)).await;
    let start = Instant::now();
    let refused = forwarder.call(indicator_call()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert!(
        start.elapsed() > Duration::from_millis(1_900)
            && start.elapsed() <= Duration::from_millis(2_000)
    );
}

#[tokio::test(start_paused = true)]
async fn forwarded_call_is_not_forwarded_again() {
    let mut fixture = ForwardFixture::new();
    let leader = fixture.handler(true, None);
    fixture.node(3, "c", Some(leader.clone())).await;
    let second = fixture.node(2, "c", None).await;
    let refused = second.call_local(NodeId(1), indicator_call()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(leader.call_count.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn forwarded_stream_is_bidirectional_and_ends_with_the_leader_side() {
    let mut fixture = ForwardFixture::new();
    let forwarder = fixture.node(1, "c", None).await;
    let leader = fixture.handler(true, None);
    fixture.node(2, "c", Some(leader)).await;
    let opened = forwarder.open(attach_request()).await.unwrap();
    let mut stream = TestClient::new(opened, &fixture.env.edge);
    assert!(matches!(stream.down.recv().await, Some(StreamResponse::Message(_))));
    for _ in 0..3 {
        let message =
            forward_stream_request::Request::Conversation(StreamConversationRequest::default());
        stream.up.send(StreamRequest::Message(Box::new(message))).await.unwrap();
        assert!(matches!(stream.down.recv().await, Some(StreamResponse::Message(_))));
    }
    stream.up.send(StreamRequest::Stop { server_caused: false }).await.unwrap();
    assert!(
        stream.down.recv().await.is_none(),
        "the leader should end the stream without an error"
    );
}

#[tokio::test(start_paused = true)]
async fn stream_ends_when_its_connection_breaks() {
    let mut fixture = ForwardFixture::new();
    let forwarder = fixture.node(1, "c", None).await;
    let leader = fixture.handler(true, None);
    fixture.node(2, "c", Some(leader)).await;
    let opened = forwarder.open(attach_request()).await.unwrap();
    let mut stream = TestClient::new(opened, &fixture.env.edge);
    assert!(matches!(stream.down.recv().await, Some(StreamResponse::Message(_))));
    fixture.servers[1].abort();
    assert!(stream.down.recv().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn unanswered_mutating_call_has_an_unknown_outcome() {
    let mut fixture = ForwardFixture::new();
    let forwarder = fixture.node(1, "c", None).await;
    let second = fixture.node(2, "c", None).await;
    let leadership = watch::Sender::new(Leadership { term: 1, leader: Some(2), is_self: true });
    second.register_group(MAIN, Arc::new(UnresponsiveHandler), leadership.subscribe());
    let refused = forwarder.call(call(SendRequest::default())).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::OutcomeUnknown);
}

#[tokio::test(start_paused = true)]
async fn node_from_another_cluster_is_refused() {
    let mut fixture = ForwardFixture::new();
    let foreign_node = fixture.node(1, "other", None).await;
    let leader = fixture.handler(true, None);
    fixture.node(2, "c", Some(leader.clone())).await;
    let refused = foreign_node.call(indicator_call()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(leader.call_count.load(Ordering::Relaxed), 0);
    assert!(!foreign_node.is_connected(2));
}

#[tokio::test(start_paused = true)]
async fn node_learns_of_retired_keys_before_it_forwards_a_call() {
    let mut fixture = ForwardFixture::new();
    let leader = fixture.handler(true, None);
    let current = fixture.node(2, "c", Some(leader)).await;
    current.shared.identity.keyring.retire_before(2);
    let returned = fixture.node(1, "c", None).await;
    returned.call(indicator_call()).await.unwrap();
    assert_eq!(returned.shared.identity.keyring.oldest_accepted(), 2);
}

#[tokio::test(start_paused = true)]
async fn connection_answered_by_the_wrong_node_is_refused() {
    let mut fixture = ForwardFixture::new();
    let forwarder = fixture.node(1, "c", None).await;
    fixture.node(2, "c", None).await;
    let second = fixture.directory.address(2).unwrap();
    fixture.directory.set(3, second);
    assert!(forwarder.node_status(3, Duration::from_millis(500)).await.is_none());
    let status = forwarder.node_status(2, Duration::from_millis(500)).await.unwrap();
    assert_eq!(status.wall_ms, 7);
}

#[tokio::test(start_paused = true)]
async fn edge_id_comes_from_the_connection_and_cannot_be_forged() {
    let mut fixture = ForwardFixture::new();
    let far = fixture.node(1, "c", None).await;
    let leader = fixture.handler(true, None);
    let near = fixture.node(2, "c", Some(leader.clone())).await;
    let forged = ForwardCall { edge: 9, ..indicator_call() };
    assert!(far.call(forged.clone()).await.is_ok());
    assert!(far.open(ForwardStreamRequest { edge: 9, ..attach_request() }).await.is_ok());
    assert!(near.call(forged).await.is_ok());
    assert_eq!(*leader.edges.lock(), [1, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn unknown_cell_is_refused_quickly_and_leaves_no_routing_state() {
    let mut fixture = ForwardFixture::new();
    let forwarder = fixture.node(1, "c", None).await;
    let start = Instant::now();
    for unknown_cell in 100..110 {
        let call = ForwardCall { group: unknown_cell, ..indicator_call() };
        let refused = forwarder.call(call).await.unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::ConversationNotFound);
        assert_eq!(refused.retry_after_ms, 0);
    }
    assert!(start.elapsed() < Duration::from_secs(11));
    let opened = forwarder.open(ForwardStreamRequest { group: 99, ..attach_request() }).await;
    let refused = opened.expect_err("the cell does not exist");
    assert_eq!(refused.reason(), ErrorReason::ConversationNotFound);
    assert_eq!(forwarder.shared.routes.hint_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn circular_leader_hints_are_retried_with_delays_until_the_deadline() {
    let mut fixture = ForwardFixture::new();
    let (second, third) = (fixture.handler(false, Some(3)), fixture.handler(false, Some(2)));
    let forwarder = fixture.node(1, "c", None).await;
    fixture.node(2, "c", Some(second.clone())).await;
    fixture.node(3, "c", Some(third.clone())).await;
    let start = Instant::now();
    let refused = forwarder.call(indicator_call()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert!(start.elapsed() <= Duration::from_millis(2_000));
    let asked =
        second.call_count.load(Ordering::Relaxed) + third.call_count.load(Ordering::Relaxed);
    // The 25 ms delay is at least 12.5 ms after jitter, so two seconds allow at most 160 retries.
    assert!((20..=170).contains(&asked), "{asked} attempts");
}

#[tokio::test(start_paused = true)]
async fn link_task_ends_when_its_peer_is_dropped() {
    let mut fixture = ForwardFixture::new();
    let forwarder = fixture.node(1, "c", None).await;
    fixture.node(2, "c", None).await;
    let edge = cell::actors::ClientEdge::Node(NodeId(1));
    let within = Duration::from_secs(1);
    forwarder.set_peers(&[2]);
    assert!(forwarder.node_status(2, within).await.is_some());
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(!fixture.connected_edges[1].is_server_fault(&edge), "the link should stay connected");
    forwarder.set_peers(&[]);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(!forwarder.is_connected(2));
    assert!(
        fixture.connected_edges[1].is_server_fault(&edge),
        "the link should be closed and not redialed"
    );
}

#[tokio::test(start_paused = true)]
async fn removed_node_is_disconnected_and_refused() {
    let mut fixture = ForwardFixture::new();
    let forwarder = fixture.node(1, "c", None).await;
    let leader = fixture.handler(true, None);
    fixture.node(2, "c", Some(leader.clone())).await;
    assert!(forwarder.call(indicator_call()).await.is_ok());
    let opened = forwarder.open(attach_request()).await.unwrap();
    let mut stream = TestClient::new(opened, &fixture.env.edge);
    assert!(stream.down.recv().await.is_some());
    fixture.control.send_modify(|state| {
        let nodes = &mut Arc::make_mut(state).nodes;
        nodes.get_mut(&NodeId(1)).unwrap().removed_wall_ms = Some(1);
    });
    assert!(stream.down.recv().await.is_none(), "the removed node's streams should end");
    let refused = forwarder.call(indicator_call()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(leader.call_count.load(Ordering::Relaxed), 1);
}
