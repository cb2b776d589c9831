//! Tests for request forwarding: leader hints, retries, streams and peer validation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use domain::control::ControlParts;
use domain::control::command::Addresses;
use domain::control::state::{Cell, Node};
use domain::ids::{CellId, MachineVersion, NodeId, NodeName, SiteId};
use futures::StreamExt;
use parking_lot::Mutex;
use pb::api::v1::{
    AttachRequest, AttachResponse, ErrorReason, FloorView, MarkRequest, MarkResponse, NodeView,
    Refusal, SendRequest,
};
use pb::raft::v1::{
    ForwardCall, ForwardUp, NodeStatusResponse, ProveRequest, SkipWordRequest, SkipWordResponse,
    SpooledMessage, forward_answer, forward_call, forward_down, forward_up,
};
use ports::{CallAnswer, Door, Leadership, Opened, StreamDown, StreamUp};
use raft::Directory;
use runtime::{Env, Lane, StopSource, mailbox, memory};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::service::Routes;

use super::link::Speaker;
use super::presence::{Place, Presence};
use super::serve::Forwards;
use super::succession_test::Silent;
use super::{Doors, DoorsParts};
use crate::listener::{Bounds, Callers, Served, Server};
use crate::refuse;
use crate::status::OwnAccount;

pub(super) const MAIN: u32 = 1;
const SITES: [&str; 3] = ["sha", "fra", "iad"];

/// A stub node with the given ID that has no replicas and whose disk hangs.
struct Nothing(u64);

#[async_trait::async_trait]
impl OwnAccount for Nothing {
    fn prove(&self, _cell: u32, _ask: ProveRequest) -> Option<pb::api::v1::ReplicaProof> {
        None
    }

    async fn skip(&self, _cell: u32, _word: SkipWordRequest) -> Result<SkipWordResponse, Refusal> {
        Err(refuse::not_leader(None))
    }

    async fn keep_copy(&self, _kept: SpooledMessage) -> CallAnswer {
        std::future::pending().await
    }

    fn watch_drill(&self, _: &str, _: Duration) -> Option<pb::raft::v1::WatchDrillResponse> {
        None
    }

    fn cell_mark(&self, _cell: u32, _index: u64) -> Option<pb::raft::v1::CellMarkResponse> {
        None
    }

    fn account(&self) -> NodeStatusResponse {
        NodeStatusResponse {
            node: Some(NodeView {
                node_id: self.0,
                ..NodeView::default()
            }),
            wall_ms: 7,
            ..NodeStatusResponse::default()
        }
    }

    fn floor(&self, _cell: u32, _detail: api::FloorDetail) -> Option<FloorView> {
        None
    }

    fn archive(&self, _cell: u32) -> Option<crate::archive::CellArchive> {
        None
    }
}

#[async_trait::async_trait]
impl ports::Hands for Nothing {
    async fn act(&self, node: &str, request: forward_call::Request) -> CallAnswer {
        assert_eq!(node, "", "the target node should already be resolved");
        match request {
            forward_call::Request::SetLogLevel(_) => {
                Err(refuse::field_invalid("filter", "is invalid"))
            }
            _ => Ok(forward_answer::Response::ReloadConfig(
                pb::api::v1::ReloadConfigResponse::default(),
            )),
        }
    }
}

/// Builds a stream whose leader side sends requests into `up` and takes responses from `down`.
pub(super) fn owned(
    up: mailbox::Sender<StreamUp>,
    down: mailbox::Receiver<StreamDown>,
    lane: &Lane,
) -> Opened {
    let lane = lane.clone();
    Opened::new(move |mut ups| {
        let pulling = async move {
            while let Some(message) = ups.next().await
                && up.send(message).await.is_ok()
            {}
        };
        lane.spawn("test leader", pulling).detach();
        Box::pin(down)
    })
}

/// A stream client whose connection reads one message ahead.
pub(super) struct Client {
    pub(super) up: mailbox::Sender<StreamUp>,
    pub(super) down: mailbox::Receiver<StreamDown>,
}

impl Client {
    pub(super) fn of(opened: Opened, lane: &Lane) -> Self {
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
        lane.spawn("test connection", reading).detach();
        Self { up, down }
    }
}

/// A fake group handler that acts as the leader or returns a leader hint.
pub(super) struct Fake {
    env: Env,
    leads: bool,
    hint: Option<u64>,
    pub(super) asked: AtomicUsize,
    /// The edge node ID of each call and stream received.
    pub(super) edges: Mutex<Vec<u64>>,
    /// Capacity of each stream's request queue, in messages.
    room: usize,
}

#[async_trait::async_trait]
impl Door for Fake {
    async fn call(&self, call: ForwardCall) -> CallAnswer {
        self.edges.lock().push(call.edge);
        self.asked.fetch_add(1, Ordering::Relaxed);
        match self.leads {
            true => Ok(forward_answer::Response::Mark(MarkResponse {})),
            false => Err(refuse::not_leader(self.hint)),
        }
    }

    async fn open(&self, first: ForwardUp) -> Result<Opened, pb::api::v1::Refusal> {
        self.edges.lock().push(first.edge);
        if !self.leads {
            return Err(refuse::not_leader(self.hint));
        }
        let (up, mut ups) = mailbox::bounded::<StreamUp>("test.up", self.room);
        let (downs, down) = mailbox::bounded("test.down", 16);
        let echo = move || {
            StreamDown::Message(Box::new(forward_down::Response::Attach(
                AttachResponse::default(),
            )))
        };
        downs.try_send(echo()).unwrap();
        let answering = async move {
            while let Some(StreamUp::Message(_)) = ups.recv().await {
                if downs.send(echo()).await.is_err() {
                    return;
                }
            }
        };
        self.env.edge.spawn("echo", answering).detach();
        Ok(owned(up, down, &self.env.edge))
    }
}

pub(super) struct Bench {
    pub(super) env: Env,
    control: watch::Sender<Arc<ControlParts>>,
    pub(super) directory: Directory,
    stop: StopSource,
    pub(super) servers: Vec<Server>,
    presences: Vec<Presence>,
}

impl Bench {
    pub(super) fn new() -> Self {
        let mut parts = ControlParts::default();
        let site = |at: usize| SiteId::new(SITES[at]).unwrap();
        for (at, name) in SITES.iter().enumerate() {
            let node = Node {
                name: NodeName::new(&format!("{name}-n1")).unwrap(),
                site: site(at),
                addresses: Addresses {
                    peer: String::new(),
                    api: String::new(),
                },
                program: "1".to_owned(),
                machine: MachineVersion(1),
                request_id: None,
                fingerprint: 0,
                joined_wall_ms: 0,
                leaving: None,
                drained: None,
                absent: false,
                removed_wall_ms: None,
            };
            parts.nodes.insert(NodeId(at as u64 + 1), node);
        }
        let members = (0..SITES.len())
            .map(|at| (site(at), NodeId(at as u64 + 1)))
            .collect();
        let cell = Cell {
            name: "main".to_owned(),
            home: site(0),
            members,
            deputies: BTreeMap::new(),
            running: true,
        };
        parts.cells.insert(CellId(MAIN), cell);
        Self {
            env: memory::env(3),
            control: watch::Sender::new(Arc::new(parts)),
            directory: Directory::new(),
            stop: StopSource::new(),
            servers: Vec::new(),
            presences: Vec::new(),
        }
    }

    pub(super) fn owner(&self, leads: bool, hint: Option<u64>) -> Arc<Fake> {
        Arc::new(Fake {
            env: self.env.clone(),
            leads,
            hint,
            asked: AtomicUsize::new(0),
            edges: Mutex::default(),
            room: 256,
        })
    }

    /// Starts a listening node in `cluster`. If a handler is given, the node has a replica that
    /// knows of no leader other than itself.
    pub(super) async fn node(&mut self, id: u64, cluster: &str, owner: Option<Arc<Fake>>) -> Doors {
        let owner = owner.map(|owner| (owner.leads, owner as Arc<dyn Door>));
        self.node_with(id, cluster, owner).await
    }

    /// Like `node`, but takes any handler together with a flag that says whether it is the leader.
    pub(super) async fn node_with(
        &mut self,
        id: u64,
        cluster: &str,
        owner: Option<(bool, Arc<dyn Door>)>,
    ) -> Doors {
        let doors = Doors::new(DoorsParts {
            env: self.env.clone(),
            speaker: Speaker {
                cluster_id: cluster.to_owned(),
                node_id: id,
            },
            directory: self.directory.clone(),
            control: self.control.subscribe().into(),
            is_current: Box::new(|| true),
            stop: self.stop.token(),
        });
        if let Some((leads, owner)) = owner {
            let known = Leadership {
                term: 1,
                leader: leads.then_some(id),
                is_self: leads,
            };
            let (says, leadership) = watch::channel(known);
            std::mem::forget(says);
            doors.serve(MAIN, owner, leadership);
        }
        let presence = Presence::new(Place {
            node: NodeId(id),
            site: SiteId::new("sha").unwrap(),
        });
        self.presences.push(presence.clone());
        let forwards = Forwards {
            doors: doors.clone(),
            presence,
            control: self.control.subscribe().into(),
            account: Arc::new(Nothing(id)),
            hands: Arc::new(Nothing(id)),
        };
        let listening = self.env.network.listen("127.0.0.1:0".parse().unwrap());
        let listener = listening.await.unwrap();
        self.directory
            .set(id, listener.local_addr().unwrap().to_string());
        let callers = Callers::Nodes {
            consensus: Served {
                calls: None,
                routes: Routes::default(),
                lane: self.env.raft.clone(),
            },
            forwarding: Served {
                calls: None,
                routes: Routes::new(forwards.service()),
                lane: self.env.edge.clone(),
            },
        };
        let server = Server::start(listener, callers, Bounds::peers(), &self.env.random);
        self.servers.push(server);
        doors
    }
}

pub(super) fn mark() -> ForwardCall {
    call(forward_call::Request::Mark(MarkRequest::default()))
}

pub(super) fn call(request: forward_call::Request) -> ForwardCall {
    ForwardCall {
        group: MAIN,
        deadline_ms: 2_000,
        request: Some(request),
        ..ForwardCall::default()
    }
}

pub(super) fn attach() -> ForwardUp {
    let request = Some(forward_up::Request::Attach(AttachRequest::default()));
    ForwardUp {
        group: MAIN,
        site: "sha".to_owned(),
        request,
        ..ForwardUp::default()
    }
}

#[tokio::test(start_paused = true)]
async fn call_follows_the_leader_hint() {
    let mut bench = Bench::new();
    let (follower, leader) = (bench.owner(false, Some(3)), bench.owner(true, None));
    let doors = bench.node(1, "c", None).await;
    bench.node(2, "c", Some(follower.clone())).await;
    bench.node(3, "c", Some(leader.clone())).await;
    assert!(matches!(
        doors.call(mark()).await,
        Ok(forward_answer::Response::Mark(_))
    ));
    assert_eq!(leader.asked.load(Ordering::Relaxed), 1);
    assert!(doors.call(mark()).await.is_ok());
    assert!(
        follower.asked.load(Ordering::Relaxed) <= 1,
        "the hint should be cached"
    );
}

#[tokio::test(start_paused = true)]
async fn call_waits_for_a_leader_until_its_deadline() {
    let mut bench = Bench::new();
    let owner = bench.owner(false, None);
    let doors = bench.node(1, "c", Some(owner.clone())).await;
    bench.node(2, "c", Some(owner)).await;
    let start = Instant::now();
    let refused = doors.call(mark()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert!(
        start.elapsed() > Duration::from_millis(1_900)
            && start.elapsed() <= Duration::from_millis(2_000)
    );
}

#[tokio::test(start_paused = true)]
async fn forwarded_call_is_not_forwarded_again() {
    let mut bench = Bench::new();
    let leader = bench.owner(true, None);
    bench.node(3, "c", Some(leader.clone())).await;
    let second = bench.node(2, "c", None).await;
    let refused = second.call_here(NodeId(1), mark()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(leader.asked.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn forwarded_stream_is_bidirectional_and_ends_with_the_leader_side() {
    let mut bench = Bench::new();
    let doors = bench.node(1, "c", None).await;
    let leader = bench.owner(true, None);
    bench.node(2, "c", Some(leader)).await;
    let opened = doors.open(attach()).await.unwrap();
    let mut stream = Client::of(opened, &bench.env.edge);
    assert!(matches!(
        stream.down.recv().await,
        Some(StreamDown::Message(_))
    ));
    for _ in 0..3 {
        let message = forward_up::Request::Attach(AttachRequest::default());
        stream
            .up
            .send(StreamUp::Message(Box::new(message)))
            .await
            .unwrap();
        assert!(matches!(
            stream.down.recv().await,
            Some(StreamDown::Message(_))
        ));
    }
    stream
        .up
        .send(StreamUp::Stop { our_fault: false })
        .await
        .unwrap();
    assert!(
        stream.down.recv().await.is_none(),
        "the leader should end the stream without an error"
    );
}

#[tokio::test(start_paused = true)]
async fn stream_ends_when_its_connection_breaks() {
    let mut bench = Bench::new();
    let doors = bench.node(1, "c", None).await;
    let leader = bench.owner(true, None);
    bench.node(2, "c", Some(leader)).await;
    let opened = doors.open(attach()).await.unwrap();
    let mut stream = Client::of(opened, &bench.env.edge);
    assert!(matches!(
        stream.down.recv().await,
        Some(StreamDown::Message(_))
    ));
    bench.servers[1].cut();
    assert!(stream.down.recv().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn unanswered_mutating_call_has_an_unknown_outcome() {
    let mut bench = Bench::new();
    let doors = bench.node(1, "c", None).await;
    let second = bench.node(2, "c", None).await;
    let leadership = watch::Sender::new(Leadership {
        term: 1,
        leader: Some(2),
        is_self: true,
    });
    second.serve(MAIN, Arc::new(Silent), leadership.subscribe());
    let refused = doors
        .call(call(forward_call::Request::Send(SendRequest::default())))
        .await
        .unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::OutcomeUnknown);
}

#[tokio::test(start_paused = true)]
async fn node_from_another_cluster_is_refused() {
    let mut bench = Bench::new();
    let stranger = bench.node(1, "other", None).await;
    let leader = bench.owner(true, None);
    bench.node(2, "c", Some(leader.clone())).await;
    let refused = stranger.call(mark()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(leader.asked.load(Ordering::Relaxed), 0);
    assert!(!stranger.is_connected(2));
}

#[tokio::test(start_paused = true)]
async fn connection_answered_by_the_wrong_node_is_refused() {
    let mut bench = Bench::new();
    let doors = bench.node(1, "c", None).await;
    bench.node(2, "c", None).await;
    let second = bench.directory.address(2).unwrap();
    bench.directory.set(3, second);
    assert!(
        doors
            .node_status(3, Duration::from_millis(500))
            .await
            .is_none()
    );
    let account = doors
        .node_status(2, Duration::from_millis(500))
        .await
        .unwrap();
    assert_eq!(account.wall_ms, 7);
}

#[tokio::test(start_paused = true)]
async fn edge_id_comes_from_the_connection_and_cannot_be_forged() {
    let mut bench = Bench::new();
    let far = bench.node(1, "c", None).await;
    let leader = bench.owner(true, None);
    let near = bench.node(2, "c", Some(leader.clone())).await;
    let forged = ForwardCall { edge: 9, ..mark() };
    assert!(far.call(forged.clone()).await.is_ok());
    assert!(
        far.open(ForwardUp {
            edge: 9,
            ..attach()
        })
        .await
        .is_ok()
    );
    assert!(near.call(forged).await.is_ok());
    assert_eq!(*leader.edges.lock(), [1, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn unknown_cell_is_refused_quickly_and_leaves_no_routing_state() {
    let mut bench = Bench::new();
    let doors = bench.node(1, "c", None).await;
    let start = Instant::now();
    for made_up in 100..110 {
        let call = ForwardCall {
            group: made_up,
            ..mark()
        };
        let refused = doors.call(call).await.unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::ConversationNotFound);
        assert_eq!(refused.retry_after_ms, 0);
    }
    assert!(start.elapsed() < Duration::from_secs(11));
    let opened = doors
        .open(ForwardUp {
            group: 99,
            ..attach()
        })
        .await;
    let refused = opened.expect_err("the cell does not exist");
    assert_eq!(refused.reason(), ErrorReason::ConversationNotFound);
    assert_eq!(doors.shared.routes.remembered(), 0);
}

#[tokio::test(start_paused = true)]
async fn circular_leader_hints_are_retried_with_delays_until_the_deadline() {
    let mut bench = Bench::new();
    let (second, third) = (bench.owner(false, Some(3)), bench.owner(false, Some(2)));
    let doors = bench.node(1, "c", None).await;
    bench.node(2, "c", Some(second.clone())).await;
    bench.node(3, "c", Some(third.clone())).await;
    let start = Instant::now();
    let refused = doors.call(mark()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert!(start.elapsed() <= Duration::from_millis(2_000));
    let asked = second.asked.load(Ordering::Relaxed) + third.asked.load(Ordering::Relaxed);
    // The 25 ms delay is at least 12.5 ms after jitter, so two seconds allow at most 160 retries.
    assert!((20..=170).contains(&asked), "{asked} attempts");
}

#[tokio::test(start_paused = true)]
async fn link_task_ends_when_its_peer_is_dropped() {
    let mut bench = Bench::new();
    let doors = bench.node(1, "c", None).await;
    bench.node(2, "c", None).await;
    let edge = conversation::Edge::Node(NodeId(1));
    let within = Duration::from_secs(1);
    doors.keep(&[2]);
    assert!(doors.node_status(2, within).await.is_some());
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(!bench.presences[1].our_fault(&edge), "the link should stay connected");
    doors.keep(&[]);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(!doors.is_connected(2));
    assert!(
        bench.presences[1].our_fault(&edge),
        "the link should be closed and not redialed"
    );
}

#[tokio::test(start_paused = true)]
async fn removed_node_is_disconnected_and_refused() {
    let mut bench = Bench::new();
    let doors = bench.node(1, "c", None).await;
    let leader = bench.owner(true, None);
    bench.node(2, "c", Some(leader.clone())).await;
    assert!(doors.call(mark()).await.is_ok());
    let opened = doors.open(attach()).await.unwrap();
    let mut stream = Client::of(opened, &bench.env.edge);
    assert!(stream.down.recv().await.is_some());
    bench.control.send_modify(|parts| {
        let nodes = &mut Arc::make_mut(parts).nodes;
        nodes.get_mut(&NodeId(1)).unwrap().removed_wall_ms = Some(1);
    });
    assert!(stream.down.recv().await.is_none(), "the removed node's streams should end");
    let refused = doors.call(mark()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotLeader);
    assert_eq!(leader.asked.load(Ordering::Relaxed), 1);
}
