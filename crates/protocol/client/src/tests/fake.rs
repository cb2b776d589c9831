//! An in-memory cluster for SDK tests. Its nodes can be made to crash, hang, refuse requests or
//! repeat items.
//!
//! All nodes share one transcript, each request ID is stored once, and the test controls the clock.
#![allow(clippy::unwrap_used, reason = "a poisoned lock means that the test already failed")]
#![allow(clippy::disallowed_methods, reason = "the fake stands in for the SDK's environment")]

mod agent_session;
mod cluster;
mod conversation;
mod supervisor;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto_api::rpc::HEARTBEAT_INTERVAL;
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, interval_at};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::transport::Server;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::tests::servers::agent_service_server::AgentServiceServer;
use crate::tests::servers::cluster_service_server::ClusterServiceServer;
use crate::tests::servers::conversation_service_server::ConversationServiceServer;
use crate::tests::servers::supervisor_service_server::SupervisorServiceServer;
use crate::{BoxIo, Client, ClientDeps, Options, api};

/// Buffer size of a connection, in bytes.
const PIPE_BYTES: usize = 256 * 1024;

/// The simulated health of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeMode {
    /// The node works normally.
    Up,
    /// Connections are refused.
    Refusing,
    /// Packets are dropped.
    BlackHole,
    /// The process hangs: the machine accepts connections but sends nothing on them.
    Hung,
    /// The machine has lost power: packets are dropped and existing connections are not reset.
    PoweredOff,
    /// The process is suspended. When it resumes, its connections are intact.
    Frozen,
}

impl NodeMode {
    /// Returns true if existing connections stay open but carry no data.
    fn is_stalled(self) -> bool {
        matches!(self, Self::PoweredOff | Self::Frozen)
    }
}

struct Node {
    mode: NodeMode,
    incoming: mpsc::Sender<DuplexStream>,
    pipes: Vec<AbortHandle>,
    /// Whether the node's connections are stalled.
    stalled: watch::Sender<bool>,
}

/// State shared by all nodes, which tests configure and inspect.
#[derive(Default)]
pub struct ClusterState {
    /// The transcript.
    pub items: Vec<api::TranscriptItem>,
    /// Maps each message's request ID to its sequence number.
    pub stored: BTreeMap<String, u64>,
    /// The node and request ID of every mutating request received.
    pub requests: Vec<(String, String)>,
    /// The session token of every `Send` received, or an empty string.
    pub session_tokens: Vec<String>,
    /// The node and cursor of every stream opened.
    pub opened_streams: Vec<(String, u64)>,
    /// Errors to return from the next unary calls instead of executing them.
    pub statuses: VecDeque<Status>,
    /// A request ID that always fails, and the error to return for it.
    pub always_fails: Option<(String, Status)>,
    /// If set, every node is isolated from the quorum: it refuses streams and returns this error
    /// for messages.
    pub isolation_error: Option<Status>,
    /// Whether the cluster has no leader. If so, unary sends block at their nodes.
    pub is_leaderless: bool,
    /// Number of leader changes so far. Each one ends all streams, and nodes find the new leader
    /// immediately.
    pub leader_changes: u64,
    /// Nodes that have reached their stream limit.
    pub full_nodes: Vec<String>,
    /// Refusals to return for the next stream messages instead of storing them.
    pub refusals: VecDeque<api::Refusal>,
    /// Number of upcoming messages to store without acknowledging them.
    pub swallow_acks: usize,
    /// A sequence number that a stream omits once.
    pub skip_once: Option<u64>,
    /// Number of already delivered items that a resumed stream repeats.
    pub repeat: u64,
    /// The endpoints that the cluster advertises.
    pub endpoints: Vec<api::Endpoint>,
    /// The login requests with which agent session streams were opened.
    pub hellos: Vec<api::LogInRequest>,
    /// Number of heartbeats received from agent sessions.
    pub heartbeats: usize,
    /// The read position of each close that an agent session has sent.
    pub close_positions: Vec<Option<u64>>,
    /// The open offers to include in an agent session's snapshot.
    pub offers: Vec<api::Offer>,
    /// Whether the fake's only conversation is listed as assigned in the snapshot that an agent
    /// session receives on connecting.
    pub has_assignment: bool,
    /// Cells that have not yet reported their part of an agent session's snapshot.
    pub silent_cells: Vec<u32>,
    /// Nodes that send no heartbeats but still answer pings, as a frozen node does behind a proxy.
    pub silent_nodes: Vec<String>,
}

/// An in-memory cluster.
#[derive(Clone)]
pub struct FakeCluster {
    nodes: Arc<Mutex<BTreeMap<String, Node>>>,
    pub shared: Arc<Mutex<ClusterState>>,
    pub changed: watch::Sender<u64>,
}

impl FakeCluster {
    /// Creates a cluster with a healthy node at each address.
    pub fn new(addresses: &[&str]) -> Self {
        let fake =
            Self { nodes: Arc::default(), shared: Arc::default(), changed: watch::Sender::new(0) };
        for address in addresses {
            fake.start(address);
        }
        fake
    }

    fn start(&self, address: &str) {
        let (incoming, accepted) = mpsc::channel::<DuplexStream>(64);
        let service = Service { node: address.to_owned(), fake: self.clone() };
        let router = Server::builder()
            .add_service(ConversationServiceServer::new(service.clone()))
            .add_service(AgentServiceServer::new(service.clone()))
            .add_service(SupervisorServiceServer::new(service.clone()))
            .add_service(ClusterServiceServer::new(service));
        let connections = ReceiverStream::new(accepted).map(Ok::<_, io::Error>);
        tokio::spawn(router.serve_with_incoming(connections));
        let node = Node {
            mode: NodeMode::Up,
            incoming,
            pipes: Vec::new(),
            stalled: watch::Sender::new(false),
        };
        self.nodes.lock().unwrap().insert(address.to_owned(), node);
    }

    /// Changes a node's mode. This breaks its connections, unless the node loses power, is
    /// suspended or resumes from suspension.
    pub fn set_mode(&self, address: &str, mode: NodeMode) {
        let mut nodes = self.nodes.lock().unwrap();
        let node = nodes.get_mut(address).expect("the node exists");
        let was = std::mem::replace(&mut node.mode, mode);
        node.stalled.send_replace(mode.is_stalled());
        if mode.is_stalled() || (was, mode) == (NodeMode::Frozen, NodeMode::Up) {
            return;
        }
        for pipe in node.pipes.drain(..) {
            pipe.abort();
        }
    }

    /// Returns a client connected to this cluster.
    pub fn client(&self, addresses: &[&str]) -> Client {
        self.client_with(addresses, Options::default())
    }

    pub fn client_with(&self, addresses: &[&str], options: Options) -> Client {
        let fake = self.clone();
        let deps = ClientDeps {
            dial: Arc::new(move |address: String| fake.clone().dial(address)),
            ..ClientDeps::default()
        };
        Client::connect_with(addresses.iter().copied(), options, deps)
            .expect("the addresses are valid")
    }

    async fn dial(self, address: String) -> io::Result<BoxIo> {
        let (mode, mut stalled) = {
            let nodes = self.nodes.lock().unwrap();
            let Some(node) = nodes.get(&address) else {
                return Err(io::ErrorKind::ConnectionRefused.into());
            };
            (node.mode, node.stalled.subscribe())
        };
        match mode {
            NodeMode::Refusing => return Err(io::ErrorKind::ConnectionRefused.into()),
            NodeMode::BlackHole | NodeMode::PoweredOff | NodeMode::Frozen => {
                std::future::pending::<()>().await
            }
            NodeMode::Up | NodeMode::Hung => {}
        }
        let (mine, mut near) = duplex(PIPE_BYTES);
        if mode == NodeMode::Hung {
            let held = tokio::spawn(async move {
                let _near = near;
                std::future::pending::<()>().await;
            });
            self.register_connection(&address, held.abort_handle());
            return Ok(Box::new(mine));
        }
        let (mut far, server) = duplex(PIPE_BYTES);
        let pipe = tokio::spawn(async move {
            let mut copying = std::pin::pin!(copy_bidirectional(&mut near, &mut far));
            loop {
                tokio::select! {
                    biased;
                    Ok(()) = stalled.changed() => {}
                    _ = &mut copying => return,
                }
                while *stalled.borrow_and_update() {
                    if stalled.changed().await.is_err() {
                        return;
                    }
                }
            }
        });
        let incoming = self.register_connection(&address, pipe.abort_handle());
        incoming.send(server).await.map_err(io::Error::other)?;
        Ok(Box::new(mine))
    }

    /// Simulates a leader change.
    pub fn change_leader(&self) {
        self.shared.lock().unwrap().leader_changes += 1;
        self.changed.send_modify(|version| *version += 1);
    }

    /// Ends the leaderless period, which unblocks waiting requests.
    pub fn elect_leader(&self) {
        self.shared.lock().unwrap().is_leaderless = false;
        self.changed.send_modify(|version| *version += 1);
    }

    /// Registers a connection to a node and returns the node's accept channel.
    fn register_connection(&self, address: &str, pipe: AbortHandle) -> mpsc::Sender<DuplexStream> {
        let mut nodes = self.nodes.lock().unwrap();
        let node = nodes.get_mut(address).expect("the node exists");
        node.pipes.push(pipe);
        node.incoming.clone()
    }

    /// Appends a message unless its request ID is a duplicate, and returns its sequence number.
    pub fn store(&self, author: api::author::Kind, id: &str, text: &str) -> u64 {
        let mut shared = self.shared.lock().unwrap();
        if let Some(sequence) = shared.stored.get(id) {
            return *sequence;
        }
        let sequence = shared.items.len() as u64 + 1;
        shared.items.push(message(sequence, author, id, text));
        shared.stored.insert(id.to_owned(), sequence);
        drop(shared);
        self.changed.send_modify(|version| *version += 1);
        sequence
    }

    /// Returns the text of each transcript item.
    pub fn texts(&self) -> Vec<String> {
        let shared = self.shared.lock().unwrap();
        shared.items.iter().map(|item| text_of(&customer_item(item))).collect()
    }

    /// Returns the request IDs of mutating calls, in order.
    pub fn request_ids(&self) -> Vec<String> {
        let shared = self.shared.lock().unwrap();
        shared.requests.iter().map(|(_, id)| id.clone()).collect()
    }

    /// Returns the node that received each recorded request, in order.
    pub fn called_nodes(&self) -> Vec<String> {
        let shared = self.shared.lock().unwrap();
        shared.requests.iter().map(|(node, _)| node.clone()).collect()
    }
}

/// The gRPC services of one node.
#[derive(Clone)]
pub struct Service {
    pub node: String,
    pub fake: FakeCluster,
}

impl Service {
    /// Adds heartbeats to a stream of responses, as a real node does.
    fn with_heartbeats<T: Default + Send + 'static>(
        &self,
        responses: mpsc::Receiver<Result<T, Status>>,
    ) -> BoxStream<T> {
        let responses = ReceiverStream::new(responses);
        if self.fake.shared.lock().unwrap().silent_nodes.contains(&self.node) {
            return Box::pin(responses);
        }
        let intervals = interval_at(Instant::now() + HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
        let responses = responses.timeout_repeating(intervals);
        Box::pin(responses.map(|response| response.unwrap_or_else(|_| Ok(T::default()))))
    }

    /// Records a mutating call, and returns the error that the test injected for it, if any.
    fn record_call(&self, id: &str) -> Result<(), Status> {
        let mut shared = self.fake.shared.lock().unwrap();
        shared.requests.push((self.node.clone(), id.to_owned()));
        let never = shared.always_fails.as_ref().filter(|(never, _)| never == id);
        if let Some((_, status)) = never {
            return Err(status.clone());
        }
        match shared.statuses.pop_front() {
            Some(status) => Err(status),
            None => Ok(()),
        }
    }
}

/// Builds a transcript item that contains a message.
pub fn message(
    sequence: u64,
    author: api::author::Kind,
    id: &str,
    text: &str,
) -> api::TranscriptItem {
    api::TranscriptItem {
        sequence,
        content: Some(api::transcript_item::Content::Message(api::Message {
            request_id: id.to_owned(),
            author: Some(api::Author { kind: author.into(), ..Default::default() }),
            text: text.to_owned(),
            sent_ms: 0,
            attachments: Vec::new(),
        })),
        ..Default::default()
    }
}

/// Returns the customer's view of an item that was built by [`message`].
fn customer_item(item: &api::TranscriptItem) -> api::CustomerTranscriptItem {
    let Some(api::transcript_item::Content::Message(message)) = item.content.clone() else {
        panic!("the fake stores only messages");
    };
    let message = api::CustomerMessage {
        request_id: message.request_id,
        author: message.author.map(|author| api::CustomerAuthor {
            kind: author.kind,
            display_name: author.display_name,
        }),
        text: message.text,
        sent_ms: message.sent_ms,
        attachments: Vec::new(),
    };
    api::CustomerTranscriptItem {
        sequence: item.sequence,
        content: Some(api::customer_transcript_item::Content::Message(message)),
        ..Default::default()
    }
}

/// Returns the text of an item, or an empty string if it is not a message.
pub fn text_of(item: &api::CustomerTranscriptItem) -> String {
    match &item.content {
        Some(api::customer_transcript_item::Content::Message(message)) => message.text.clone(),
        _ => String::new(),
    }
}

/// Builds a gRPC error status in the API's format.
pub fn status(reason: &str, retry: Option<Duration>, metadata: &[(&str, &str)]) -> Status {
    let metadata: std::collections::HashMap<String, String> =
        metadata.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let mut details = ErrorDetails::with_error_info(reason, "antiphon", metadata);
    if let Some(delay) = retry {
        details.set_retry_info(Some(delay));
    }
    Status::with_error_details(Code::Unavailable, reason, details)
}

/// Builds a refusal for use on a stream.
pub fn refusal(reason: api::ErrorReason, retry_after_ms: u64) -> api::Refusal {
    api::Refusal {
        reason: reason.into(),
        message: reason.as_str_name().to_owned(),
        metadata: Default::default(),
        retry_after_ms,
    }
}
