//! The gRPC service that other nodes call to forward requests, query this node and join the
//! cluster.
//!
//! The first frame of a connection must identify the sender and the intended receiver. A forwarded
//! call is handled locally, refused, or relayed to the node that it names.
//! A caller that is not a member can only ask to join, or report that it was left behind by a recovery.
//!
//! See the parent module for leader discovery and `session` for streams. The leader handlers in
//! `cell::handlers` and `control_plane` execute the calls.

use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use grpc::raft::v1::forward_service_server::{ForwardService, ForwardServiceServer};
use platform::{PeerIdentity, PublicKey};
use ports::requests::methods::Handlers;
use ports::requests::{StatsDetail, errors};
use ports::{CallResult, LeaderClient, NodeAdmin};
use proto_api::rpc::{decode_response, encode};
use proto_api::v1::{RealtimeStats, Refusal, ReplicaVerification};
use proto_internal::raft::v1::{
    CellReplicasRequest, CellReplicasResponse, DiscoverRequest, DiscoverResponse, FetchKeysRequest,
    FetchKeysResponse, ForwardCall, ForwardHeartbeat, ForwardHello, ForwardRequest,
    ForwardResponse, ForwardWindow, JoinRequest, JoinResponse, NodeStatusRequest,
    NodeStatusResponse, RealtimeStatsRequest, ReplicaHashesRequest, ReplicaHashesResponse,
    ReportSplitRequest, ReportSplitResponse, SkipMarkerRequest, SkipMarkerResponse, SpoolRecord,
    SpoolResponse, StoreKeyRequest, StoreKeyResponse, VerifyReplicaRequest, VotesRequest,
    VotesResponse, WatchDrillRequest, WatchDrillResponse, forward_request, forward_response,
};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use topology::ControlState;
use types::ids::NodeId;

use super::connected_edges::{ConnectedEdges, EdgeLocation};
use super::flow_control::WINDOW;
use super::heartbeat::{PADDING, send_heartbeats};
use super::link::FRAME_BYTES_MAX;
use super::session::ForwardSession;
use super::{Forwarder, millis, timeout_refusal};
use crate::control_state::ControlStateWatch;

/// Capacity of a connection's send queue, in frames. When it is full, each stream waits within its
/// own bound.
const OUT_FRAMES_MAX: usize = 4_096;
/// Timeout for receiving the handshake frame.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a join request waits for the control group.
const JOIN_DEADLINE: Duration = ports::requests::limits::UNARY_DEADLINE;

/// Server implementation of the node-to-node `ForwardService`.
#[derive(Clone)]
pub struct ForwardHandler {
    /// Sends calls to group leaders and to other nodes.
    pub forwarder: Forwarder,
    /// The advertised address of this node's peer listener.
    pub peer_address: crate::forward::discovery::OwnAddress,
    /// The edges that are connected to this node.
    pub connected_edges: ConnectedEdges,
    /// The control state of the local replica.
    pub control: ControlStateWatch,
    /// Handles requests about this node's own state and replicas.
    pub introspection: Arc<dyn NodeStatusSource>,
    /// Handles node administration requests.
    pub admin: Arc<dyn NodeAdmin>,
    /// Admits joining nodes and exchanges cluster keys.
    pub keys: Arc<dyn PeerKeys>,
}

/// The node's keys, as its peers need them.
#[dyn_async::dyn_async]
pub trait PeerKeys: Send + Sync + 'static {
    /// Checks that a node may join, and replaces the request's token with the token's ID.
    async fn authorize(&self, request: &mut JoinRequest) -> Result<(), Refusal>;
    /// Records the outcome of an authorized join in the audit log.
    async fn audit_join(&self, request: &JoinRequest, refused: Option<&Refusal>);
    /// Adds the cluster's keys to the response for the node with the public key `key`.
    fn welcome(&self, response: &mut JoinResponse, key: &PublicKey);
    /// Durably stores a new cluster key.
    async fn store_key(&self, request: &StoreKeyRequest) -> Result<StoreKeyResponse, Refusal>;
    /// Returns the cluster keys for a member that missed a rotation.
    fn fetch_keys(&self) -> FetchKeysResponse;
    /// Records the report of a former member. `caller` is `None` on a network without TLS.
    async fn record_split(
        &self,
        report: &ReportSplitRequest,
        caller: Option<PeerIdentity>,
    ) -> Result<ReportSplitResponse, Refusal>;
}

/// Requests that peers send to a specific node about its own state and replicas.
#[dyn_async::dyn_async]
pub trait NodeStatusSource: Send + Sync + 'static {
    /// Returns this node's status.
    fn local_status(&self) -> NodeStatusResponse;
    /// Returns this node's vote in each group.
    async fn votes(&self) -> VotesResponse;
    /// Returns what this node holds of each cell, or `None` if its disk does not answer.
    async fn cell_replicas(&self) -> Option<CellReplicasResponse>;
    /// Returns the real-time statistics of a cell's local replica, if there is one.
    fn realtime_stats(&self, cell: u32, detail: StatsDetail) -> Option<RealtimeStats>;
    /// Handles a request for the archive of a cell's local replica.
    async fn archive_request(&self, call: &ForwardCall) -> CallResult;
    /// Returns the state hashes of a cell's local replica at a log index, if there is a replica.
    fn cell_state_hash(&self, cell: u32, index: u64) -> Option<ReplicaHashesResponse>;
    /// Starts verifying a cell's local replica, or reports the progress of that verification.
    /// Returns `None` if there is no replica.
    fn verify_replica(
        &self,
        cell: u32,
        request: VerifyReplicaRequest,
    ) -> Option<ReplicaVerification>;
    /// Appends a skip marker, which tells all replicas to skip an earlier entry, to a cell's log.
    /// The local replica must be the leader.
    async fn skip(
        &self,
        cell: u32,
        marker: SkipMarkerRequest,
    ) -> Result<SkipMarkerResponse, Refusal>;
    /// Stores a second copy of a customer message that another node at the same isolated site is
    /// keeping for later delivery.
    async fn store_spool_copy(&self, message: SpoolRecord) -> Result<SpoolResponse, Refusal>;
    /// Responds to a poll from a site whose drill (simulated outage) has been running for `ran`.
    /// That site polls to learn whether it must end the drill. Returns `None` if this node's log is
    /// unhealthy, because the node then cannot count toward a quorum.
    fn watch_drill(&self, site: &str, ran: Duration) -> Option<WatchDrillResponse>;
}

/// The methods that peers call on a specific node, whether or not it leads the call's group.
static NODE_HANDLERS: LazyLock<Handlers<Arc<dyn NodeStatusSource>>> =
    LazyLock::new(|| Handlers::new(&[declare]));

fn declare(handlers: &mut Handlers<Arc<dyn NodeStatusSource>>) {
    handlers
        .add::<NodeStatusRequest>(|node, _, _| Box::pin(async move { Ok(node.local_status()) }));
    handlers.add::<VotesRequest>(|node, _, _| Box::pin(async move { Ok(node.votes().await) }));
    handlers.add::<CellReplicasRequest>(|node, _, _| {
        Box::pin(async move {
            let replicas = node.cell_replicas().await;
            replicas.ok_or_else(|| errors::internal("cannot measure the free disk space"))
        })
    });
    handlers.add::<RealtimeStatsRequest>(|node, request, call| {
        Box::pin(async move {
            let detail = StatsDetail::from_agents_flag(request.include_agents);
            let stats = node.realtime_stats(call.group, detail);
            stats.ok_or_else(|| errors::not_leader(None))
        })
    });
    handlers.add::<ReplicaHashesRequest>(|node, request, call| {
        Box::pin(async move {
            let hashes = node.cell_state_hash(call.group, request.index);
            hashes.ok_or_else(|| errors::not_leader(None))
        })
    });
    handlers.add::<VerifyReplicaRequest>(|node, request, call| {
        Box::pin(async move {
            let verification = node.verify_replica(call.group, request.clone());
            verification.ok_or_else(|| errors::not_leader(None))
        })
    });
    handlers.add::<SkipMarkerRequest>(|node, request, call| node.skip(call.group, request.clone()));
    handlers.add::<SpoolRecord>(|node, request, _| node.store_spool_copy(request.clone()));
}

impl ForwardHandler {
    /// Returns the gRPC service to mount on the peer listener.
    pub fn service(self) -> ForwardServiceServer<Self> {
        ForwardServiceServer::new(self)
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(FRAME_BYTES_MAX)
    }

    /// Validates the handshake. Returns the calling edge and its receive window for each stream.
    fn validate_hello(
        &self,
        first: Option<ForwardRequest>,
    ) -> Result<(EdgeLocation, ForwardWindow), Status> {
        let Some(forward_request::Frame::Hello(hello)) = first.and_then(|request| request.frame)
        else {
            return Err(Status::failed_precondition("the first frame must be a hello frame"));
        };
        let identity = &self.forwarder.shared.identity;
        if hello.cluster_id != identity.cluster_id {
            let message = format!(
                "node {} belongs to cluster {}, not to cluster {}",
                identity.node_id, identity.cluster_id, hello.cluster_id
            );
            return Err(Status::failed_precondition(message));
        }
        if hello.to_node != identity.node_id {
            let message = format!("this is node {}, not node {}", identity.node_id, hello.to_node);
            return Err(Status::failed_precondition(message));
        }
        let state = self.control.latest();
        let node_id = NodeId(hello.from_node);
        match state.nodes.get(&node_id) {
            Some(node) if node.removed_wall_ms.is_none() => {
                let location = EdgeLocation { node: node_id, site: node.site.clone() };
                let window = hello.window.ok_or_else(|| {
                    Status::failed_precondition("the hello frame has no flow-control window")
                })?;
                Ok((location, window))
            }
            Some(_) => Err(Status::failed_precondition(format!(
                "node {node_id} was removed from the cluster: stop it and rejoin with an empty data directory"
            ))),
            None => Err(Status::failed_precondition(format!(
                "node {node_id} is not a known cluster member: if it has just joined, retry in a \
                 moment; otherwise join with an empty data directory"
            ))),
        }
    }

    fn hello(&self) -> ForwardResponse {
        let identity = &self.forwarder.shared.identity;
        let hello = ForwardHello {
            cluster_id: identity.cluster_id.clone(),
            from_node: identity.node_id,
            to_node: 0,
            window: Some(WINDOW),
            oldest_accepted_key: identity.keyring.oldest_accepted(),
            padding: PADDING,
        };
        ForwardResponse { call: 0, frame: Some(forward_response::Frame::Hello(hello)), seen: None }
    }
}

#[tonic::async_trait]
impl ForwardService for ForwardHandler {
    type ForwardStream =
        Pin<Box<dyn futures::Stream<Item = Result<ForwardResponse, Status>> + Send>>;

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let caller = request.extensions().get::<PeerIdentity>().copied();
        let mut incoming = request.into_inner();
        let first = timeout(HELLO_TIMEOUT, incoming.message()).await;
        let first = first
            .map_err(|_| Status::deadline_exceeded("timed out waiting for the hello frame"))??;
        let (edge, window) = self.validate_hello(first)?;
        if caller.is_some_and(|caller| caller.member != Some(edge.node.0)) {
            return Err(not_a_member());
        }
        let (out, frames) = mpsc::channel(OUT_FRAMES_MAX);
        // The queue is empty, so this cannot fail.
        let _ = out.try_send(self.hello());
        let session = ForwardSession::new(self, &edge, window, out.clone());
        let (control, edge) = (self.control.clone(), edge.node);
        let executor = self.forwarder.shared.env.edge.clone();
        let stop = self.forwarder.shared.stop.clone();
        let clock = self.forwarder.shared.env.timer_clock.clone();
        let forwarder = self.forwarder.clone();
        let frame = move |heartbeat| heartbeat_frame(&forwarder, heartbeat);
        executor
            .spawn("forward session", async move {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => {}
                    () = removed(control, edge) => {}
                    () = session.receive_frames(incoming) => {}
                    () = session.send_grants() => {}
                    () = send_heartbeats(&out, &clock, frame) => {}
                }
                session.end();
            })
            .detach();
        let frames = futures::StreamExt::map(ReceiverStream::new(frames), Ok);
        Ok(Response::new(Box::pin(frames)))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let local = &self.forwarder.shared.identity.cluster_id;
        let remote = &request.get_ref().cluster_id;
        if !remote.is_empty() && remote != local {
            // Any node checks this, not only the leader, so that a data directory from another
            // cluster is reported immediately.
            let refusal = errors::wrong_cluster(local, remote);
            return Err(errors::status(refusal));
        }
        let caller = request.extensions().get::<PeerIdentity>().copied();
        let mut request = request.into_inner();
        let key = PublicKey::try_from(&request.public_key[..]).ok();
        let Some(key) = key.filter(|_| caller.is_none_or(|caller| caller.public_key == key)) else {
            let refusal =
                errors::unauthenticated("the caller has not proven that it holds its key");
            return Err(errors::status(refusal));
        };
        self.keys.authorize(&mut request).await.map_err(errors::status)?;
        let call = ForwardCall {
            group: 0,
            deadline_ms: millis(JOIN_DEADLINE),
            ..ForwardCall::new(&request)
        };
        let joined = decode_response(self.forwarder.call(call).await);
        self.keys.audit_join(&request, joined.as_ref().err()).await;
        let mut joined: JoinResponse = joined.map_err(errors::status)?;
        self.keys.welcome(&mut joined, &key);
        Ok(Response::new(joined))
    }

    async fn report_split(
        &self,
        request: Request<ReportSplitRequest>,
    ) -> Result<Response<ReportSplitResponse>, Status> {
        let caller = request.extensions().get::<PeerIdentity>().copied();
        let kept = self.keys.record_split(request.get_ref(), caller).await;
        kept.map(Response::new).map_err(errors::status)
    }

    async fn discover(
        &self,
        request: Request<DiscoverRequest>,
    ) -> Result<Response<DiscoverResponse>, Status> {
        require_member(&request)?;
        let caller = request.into_inner();
        let local = &self.forwarder.shared.identity.cluster_id;
        if caller.cluster_id != *local {
            let refusal = errors::wrong_cluster(local, &caller.cluster_id);
            return Err(errors::status(refusal));
        }
        let own_address = (self.peer_address)();
        let response = self.forwarder.respond_to_discovery(&own_address, caller.peer_address);
        Ok(Response::new(response))
    }

    async fn watch_drill(
        &self,
        request: Request<WatchDrillRequest>,
    ) -> Result<Response<WatchDrillResponse>, Status> {
        require_member(&request)?;
        let drill = request.into_inner();
        let local = &self.forwarder.shared.identity.cluster_id;
        if drill.cluster_id != *local {
            let refusal = errors::wrong_cluster(local, &drill.cluster_id);
            return Err(errors::status(refusal));
        }
        let elapsed = Duration::from_millis(drill.elapsed_ms);
        let response = self.introspection.watch_drill(&drill.site, elapsed);
        let response = response
            .ok_or_else(|| Status::unavailable("this node's log is not accepting writes"))?;
        Ok(Response::new(response))
    }
}

/// Adds the nodes to which this one can splice the edge's connections.
fn heartbeat_frame(forwarder: &Forwarder, heartbeat: ForwardHeartbeat) -> ForwardResponse {
    let heartbeat = ForwardHeartbeat { direct_peers: forwarder.direct_peers(), ..heartbeat };
    let frame = Some(forward_response::Frame::Heartbeat(heartbeat));
    ForwardResponse { call: 0, frame, seen: None }
}

/// Refuses a request whose TLS connection is not from a member.
fn require_member<T>(request: &Request<T>) -> Result<(), Status> {
    match request.extensions().get::<PeerIdentity>() {
        Some(PeerIdentity { member: None, .. }) => Err(not_a_member()),
        _ => Ok(()),
    }
}

fn not_a_member() -> Status {
    Status::permission_denied("the caller's certificate is not that of this member of the cluster")
}

/// Returns true if handling the call waits for the local disk, which can take arbitrarily long.
pub(super) fn waits_for_disk(call: &ForwardCall) -> bool {
    call.relay_to == 0
        && (call.is_for_archive() || call.is::<SpoolRecord>() || call.is::<StoreKeyRequest>())
}

/// Resolves when `node` is removed from the cluster.
async fn removed(mut control: ControlStateWatch, node: NodeId) {
    let removed = |state: &ControlState| {
        let known = state.nodes.get(&node);
        known.is_some_and(|node| node.removed_wall_ms.is_some())
    };
    if control.wait_for(removed).await.is_err() {
        std::future::pending::<()>().await;
    }
}

impl ForwardHandler {
    /// Handles a unary call received from `edge`.
    pub(super) async fn handle_call(&self, edge: NodeId, call: ForwardCall) -> CallResult {
        if call.relay_to != 0 {
            return self.forwarder.relay_call(call).await;
        }
        if NODE_HANDLERS.contains(&call.method) {
            return NODE_HANDLERS.call(&self.introspection, &call).await;
        }
        if let Some(request) = call.request::<StoreKeyRequest>() {
            return Ok(encode(&self.keys.store_key(&request).await?));
        }
        if call.is::<FetchKeysRequest>() {
            return Ok(encode(&self.keys.fetch_keys()));
        }
        if call.is_for_archive() {
            return self.introspection.archive_request(&call).await;
        }
        if self.admin.handles(&call.method) {
            return self.admin.execute("", call).await;
        }
        let wait = Duration::from_millis(call.deadline_ms);
        let on_timeout = timeout_refusal(&call);
        let answering = timeout(wait, self.forwarder.call_local(edge, call));
        answering.await.unwrap_or(Err(on_timeout))
    }
}
