//! The unary methods that only nodes call, and the envelope that carries any unary call.
//!
//! These methods have no gRPC service of their own: they travel in a [`ForwardCall`]. "The cell"
//! means the cell in the call's `group`, and "the receiver" means the node that serves the call.

use proto_api::rpc::{Rpc, encode};
use proto_api::session::Positions;
use proto_api::v1 as api;

use crate::raft::v1::*;
use crate::store::v1 as store;

impl ForwardCall {
    /// Creates a call to the method that takes `request`. All other fields have their defaults.
    pub fn new<R: Rpc>(request: &R) -> Self {
        Self {
            method: R::PATH.to_owned(),
            read_only: R::READ_ONLY,
            payload: encode(request),
            ..Self::default()
        }
    }

    /// Returns true if this is a call to the method that takes `R`.
    pub fn is<R: Rpc>(&self) -> bool {
        self.method == R::PATH
    }

    /// Decodes the request. Returns `None` if the call is to another method or is malformed.
    pub fn request<R: Rpc>(&self) -> Option<R> {
        self.is::<R>().then(|| R::decode(self.payload.clone()).ok())?
    }

    /// Creates a call to `group` on behalf of the client's call `self`. It inherits the caller, the
    /// site, the deadline, the trace and the attached transaction.
    pub fn child<R: Rpc>(&self, group: u32, request: &R) -> Self {
        Self {
            group,
            site: self.site.clone(),
            deadline_ms: self.deadline_ms,
            traceparent: self.traceparent.clone(),
            principal: self.principal.clone(),
            client_address: self.client_address.clone(),
            attached_txn: self.attached_txn.clone(),
            ..Self::new(request)
        }
    }

    /// Returns true if the method belongs to a service, and not to the engine.
    pub fn is_for_service(&self) -> bool {
        is_service_method(&self.method)
    }

    /// Returns true if the call is for the receiver's archive of the cell.
    pub fn is_for_archive(&self) -> bool {
        self.method.starts_with("/antiphon.raft.v1.Archive/")
    }
}

/// Returns true if the method with this path belongs to a service, and not to the engine.
pub fn is_service_method(path: &str) -> bool {
    !path.starts_with("/antiphon.api.v1.") && !path.starts_with("/antiphon.raft.v1.")
}

impl From<Positions> for GroupPositions {
    fn from(positions: Positions) -> Self {
        Self { by_group: positions.0 }
    }
}

impl From<GroupPositions> for Positions {
    fn from(positions: GroupPositions) -> Self {
        Self(positions.by_group)
    }
}

/// Implements `Debug` without any fields, for messages that hold secrets.
macro_rules! opaque_debug {
    ($($message:ident),*) => {$(
        impl std::fmt::Debug for $message {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($message)).finish_non_exhaustive()
            }
        }
    )*};
}

opaque_debug!(JoinRequest, JoinResponse, StoreKeyRequest, FetchKeysResponse);

/// Implements [`Rpc`] for each `Method(Request) -> Response;` entry.
macro_rules! methods {
    ($service:literal; $(
        $(#[$doc:meta])* $name:ident($request:ty) -> $response:ty $(, read_only: $read:literal)?;
    )*) => {$(
        $(#[$doc])*
        impl Rpc for $request {
            type Response = $response;
            const PATH: &'static str =
                concat!("/antiphon.raft.v1.", $service, "/", stringify!($name));
            $(const READ_ONLY: bool = $read;)?
        }
    )*};
}

methods! { "Cell";
    /// Performs an agent action. `hello` logs the agent in.
    AgentAction(AgentActionRequest) -> AgentActionResponse;
    /// Performs an action of the bot in a conversation.
    BotAction(BotActionRequest) -> BotActionResponse;
    /// Makes a conversation follow its ticket.
    RouteConversation(RouteConversationRequest) -> RouteConversationResponse;
    /// Chooses the queue and the priority of a ticket that starts without a conversation.
    PreviewIntake(PreviewIntakeRequest) -> PreviewIntakeResponse, read_only: true;
    /// Records a staff author's reply.
    AnswerConversation(AnswerConversationRequest) -> AnswerConversationResponse;
    /// Removes secrets from a conversation.
    RedactConversation(RedactConversationRequest) -> RedactConversationResponse;
    /// Delivers another cell's requests for agents, its releases and its grants.
    ReservationExchange(ReservationExchangeRequest) -> ReservationExchangeResponse;
    /// Reports the presence of a remote agent who handles conversations in the cell.
    RemoteAgentPresence(store::RemoteAgentPresence) -> RemoteAgentPresenceResponse;
    /// Reads the cell's idle capacity and queue lengths.
    CellLoad(CellLoadRequest) -> CellLoadResponse;
    /// Reads the staffing and the waiting chats of the cell's queues.
    QueueReports(QueueReportsRequest) -> QueueReportsResponse;
    /// Checks whether one of the cell's agents can receive a direct transfer.
    CheckTransferTarget(CheckTransferTargetRequest) -> CheckTransferTargetResponse;
    /// Finds one of the cell's agents who can receive a transfer to a site.
    FindAvailableAgent(FindAvailableAgentRequest) -> FindAvailableAgentResponse;
    /// Makes the cell hand a region's customers over to another cell.
    HandOverRegion(HandOverRegionRequest) -> HandOverRegionResponse;
    /// Makes the cell take over a region's customers.
    TakeOverRegion(store::TakeOverRegion) -> TakeOverRegionResponse;
    /// Hands the cell's agents over to another cell as soon as they are logged out and have no work.
    HandOverAgents(store::HandOverAgents) -> HandOverAgentsResponse;
    /// Reads the presence of the cell's agents who have conversations on hold in another cell.
    AgentPresence(AgentPresenceRequest) -> AgentPresenceResponse;
    /// Compares the cell's remote agent requests and reservations with those of another cell.
    ReconcileReservations(ReconcileReservationsRequest) -> ReconcileReservationsResponse;
    /// Removes erased customers from the cell's state and from the digests of its archive.
    Purge(store::Purge) -> PurgeResponse;
}

methods! { "Control";
    /// Adds a node to the cluster.
    Join(JoinRequest) -> JoinResponse;
    /// Updates a node's addresses and version.
    Announce(AnnounceRequest) -> AnnounceResponse;
}

methods! { "Records";
    /// Reads the group's record store. Served by the leader of a cell or of the control group.
    QueryRecords(store::QueryRecordsRequest) -> store::QueryRecordsResponse, read_only: true;
    /// Commits a transaction to the group's record store.
    CommitTxn(store::CommitTxnRequest) -> store::CommitTxnResponse;
}

methods! { "Node";
    /// Reads the receiver's own status.
    NodeStatus(NodeStatusRequest) -> NodeStatusResponse, read_only: true;
    /// Reads the receiver's vote in each group.
    Votes(VotesRequest) -> VotesResponse, read_only: true;
    /// Reads what the receiver holds of each cell, and the room on its disk.
    CellReplicas(CellReplicasRequest) -> CellReplicasResponse, read_only: true;
    /// Reads the cell's real-time statistics from the receiver's replica.
    RealtimeStats(RealtimeStatsRequest) -> api::RealtimeStats;
    /// Reads the hash chain values of the receiver's replica of the cell at a log index.
    ReplicaHashes(ReplicaHashesRequest) -> ReplicaHashesResponse;
    /// Temporarily isolates the receiver for a drill.
    IsolateNode(IsolateNodeRequest) -> IsolateNodeResponse;
    /// Appends a skip marker to the cell's log. Served by the cell's Raft leader.
    SkipMarker(SkipMarkerRequest) -> SkipMarkerResponse;
    /// Verifies the receiver's replica of the cell.
    VerifyReplica(VerifyReplicaRequest) -> api::ReplicaVerification;
    /// Stores a second copy of a customer message in the receiver's spool.
    Spool(SpoolRecord) -> SpoolResponse;
    /// Stores a new cluster key on the receiver.
    StoreKey(StoreKeyRequest) -> StoreKeyResponse;
    /// Reads the receiver's cluster keys.
    FetchKeys(FetchKeysRequest) -> FetchKeysResponse, read_only: true;
}

methods! { "Archive";
    /// Reads the digest of a range of the cell's records in the receiver's archive.
    ArchiveDigest(ArchiveDigestRequest) -> ArchiveDigestResponse;
    /// Reads one of the cell's conversations from the receiver's archive.
    ArchiveGet(ArchiveGetRequest) -> ArchiveGetResponse;
    /// Copies the cell's records from the receiver's archive, in sealing order.
    ArchiveCopy(ArchiveCopyRequest) -> ArchiveCopyResponse;
    /// Reads the hashes of the cell's records from the receiver's archive, in sealing order.
    ArchiveHashes(ArchiveHashesRequest) -> ArchiveHashesResponse;
    /// Reads a page of the cell's conversations from the receiver's archive, newest first.
    ArchiveFind(ArchiveFindRequest) -> ArchiveFindResponse;
    /// Reads the range of the cell's records that the receiver's archive has stored and verified.
    ArchiveCoverage(ArchiveCoverageRequest) -> ArchiveCoverageResponse;
}
