//! Implements openraft's network traits on top of the peer channels.
//!
//! Heartbeats, votes and leadership transfers use the signal channel. Appends and snapshots each
//! have their own. A call that cannot reach its peer returns an error, never a fabricated response.
//! Append pipelining is in `sessions`, snapshots in `snapshot_sender`, and connections in `link`.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use pb::exchange_request::Body;
use proto_internal::raft::v1 as pb;
use storage::GroupLog;
use tokio::time::Instant;

use super::link::{Call, PeerResponse};
use super::log_hint::LogHints;
use super::sessions::{AppendSession, SessionItem, network_error, rejection_error};
use super::snapshot_sender::SnapshotSender;
use super::{APPENDS_IN_FLIGHT_MAX, PeerChannel, Transport};
use crate::replica::{ReplicaShared, SnapshotBody};
use crate::transport::wire::{self, BadMessage};
use crate::types::{LeaderId, Member, Types, Vote};

/// Creates the peer clients for one group.
pub(crate) struct PeerClientFactory {
    transport: Transport,
    group: u32,
    hints: LogHints,
    /// The local replica's shared state.
    shared: Arc<ReplicaShared>,
}

impl PeerClientFactory {
    pub(crate) fn new(transport: Transport, group: u32) -> Self {
        Self { transport, group, hints: LogHints::default(), shared: ReplicaShared::new() }
    }

    /// Attaches the group's local log, which enables log hints so that entries a peer already has
    /// are not resent. Locally acknowledged appends are counted before openraft sees them.
    pub(crate) fn with_log(self, log: GroupLog, shared: &Arc<ReplicaShared>) -> Self {
        Self {
            hints: LogHints::new(log, &shared.synthesized_acks),
            shared: Arc::clone(shared),
            ..self
        }
    }

    /// Returns a client for heartbeats and votes.
    pub(crate) fn signals(&self, target: u64) -> PeerClient {
        self.peer(target, AppendMode::AsHeartbeats)
    }

    fn peer(&self, target: u64, appends: AppendMode) -> PeerClient {
        PeerClient {
            transport: self.transport.clone(),
            group: self.group,
            target,
            appends,
            hints: self.hints.clone(),
            shared: self.shared.clone(),
            snapshot_sender: None,
            backoff_spent: Arc::default(),
        }
    }
}

/// How a client sends appends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AppendMode {
    /// Pipelined: several appends are in flight at once on the connection for appends.
    Pipelined,
    /// One at a time, on the connection for heartbeats and votes.
    AsHeartbeats,
}

impl RaftNetworkFactory<Types> for PeerClientFactory {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, _node: &Member) -> PeerClient {
        self.peer(target, AppendMode::Pipelined)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &Member) -> PeerClient {
        self.signals(target)
    }
}

/// One group's RPC client for one peer.
pub(crate) struct PeerClient {
    transport: Transport,
    group: u32,
    target: u64,
    appends: AppendMode,
    hints: LogHints,
    shared: Arc<ReplicaShared>,
    /// The snapshot transfer that has begun and has not yet succeeded.
    snapshot_sender: Option<SnapshotSender>,
    /// Whether the backoff for the last error has already been spent trying to connect.
    backoff_spent: Arc<AtomicBool>,
}

type Rpc<T> = Result<T, RPCError<Types>>;

impl PeerClient {
    /// Starts a call on `channel`, connecting first if necessary.
    async fn open(
        &self,
        channel: PeerChannel,
        responses_max: usize,
        deadline: Instant,
    ) -> Rpc<Call> {
        match self.transport.link(self.target, channel).conn(deadline).await {
            Ok(conn) => Ok(conn.call(self.group, responses_max)),
            Err(error) => Err(RPCError::Unreachable(Unreachable::new(&*error))),
        }
    }

    /// Keeps a node that has cleared its log from being elected before it has caught up again.
    fn check_may_campaign(&self, request: &VoteRequest<Types>) -> Rpc<()> {
        if self.shared.is_behind_cleared_log(request.last_log_id) {
            return Err(network_error("this replica lacks entries that it once had"));
        }
        Ok(())
    }

    /// Performs a unary call on the connection for heartbeats and votes.
    async fn unary_call(&self, body: Body, within: Duration) -> Rpc<PeerResponse> {
        let deadline = Instant::now() + within;
        let result = tokio::time::timeout_at(deadline, async {
            let mut call = self.open(PeerChannel::Signal, 1, deadline).await?;
            call.send(body).await.map_err(|_| network_error("the connection closed"))?;
            match call.next_response().await {
                Some(PeerResponse::Failed(reason)) => Err(rejection_error(&reason)),
                Some(answer) => Ok(answer),
                None => Err(network_error("the connection closed")),
            }
        });
        result.await.unwrap_or_else(|_| Err(network_error("the request timed out")))
    }

    async fn session<'s, S>(&self, input: S) -> Rpc<BoxStream<'s, SessionItem>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 's,
    {
        let profile = self.transport.profile();
        let began = Instant::now();
        let deadline = began + profile.dial_deadline();
        let opened = self.open(PeerChannel::Append, APPENDS_IN_FLIGHT_MAX + 1, deadline);
        let call = match opened.await {
            Ok(call) => call,
            Err(error) => {
                // openraft applies its backoff when it produces the next append, which is never
                // requested on this path. Connecting to a removed peer fails immediately, so
                // without this delay the retry would spin.
                tokio::time::sleep_until(began + profile.dial_backoff()).await;
                self.backoff_spent.store(true, Ordering::Relaxed);
                return Err(error);
            }
        };
        let hints = self.hints.for_peer(self.target);
        let (shared, target) = (Arc::clone(&self.shared), self.target);
        let on_full_disk = Box::new(move || shared.record_full_disk(target, true));
        Ok(AppendSession::new(call, input, hints, on_full_disk, profile.append_deadline())
            .into_responses()
            .boxed())
    }
}

fn protocol_error(what: &str) -> RPCError<Types> {
    network_error(&BadMessage::new(what).to_string())
}

fn decode_error(error: &BadMessage) -> RPCError<Types> {
    network_error(&error.to_string())
}

impl RaftNetworkV2<Types> for PeerClient {
    type SnapshotData = SnapshotBody;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Rpc<AppendEntriesResponse<Types>> {
        let lease = self.transport.profile().election_max();
        let body = Body::Heartbeat(pb::AppendRequest {
            without_quorum: !self.shared.was_acked_within(lease),
            ..wire::append_to_proto(&rpc)
        });
        match self.unary_call(body, option.hard_ttl()).await? {
            PeerResponse::Append(mut answer) => {
                self.shared.record_disk_stall(self.target, answer.disk_stalled);
                self.shared.record_full_disk(self.target, answer.disk_full);
                let leader = rpc.vote.leader_id;
                self.hints.record_committed(self.target, leader, answer.committed.take());
                wire::append_response_from_proto(answer)
                    .map(wire::unary_append_response)
                    .map_err(|error| decode_error(&error))
            }
            _ => Err(protocol_error("unexpected response to a heartbeat")),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        match self.appends {
            AppendMode::AsHeartbeats => stream_append_sequential(self, input, option),
            AppendMode::Pipelined => Box::pin(self.session(input)),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        self.check_may_campaign(&rpc)?;
        let body = Body::Vote(wire::vote_request_to_proto(&rpc));
        let answer = decode_vote_response(self.unary_call(body, option.hard_ttl()).await?)?;
        self.hints.record_vote(self.target, &rpc, &answer);
        Ok(answer)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        self.check_may_campaign(&rpc)?;
        let body = Body::PreVote(wire::vote_request_to_proto(&rpc));
        decode_vote_response(self.unary_call(body, option.hard_ttl()).await?)
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<Types>> {
        let body = Body::Transfer(wire::transfer_to_proto(&req));
        match self.unary_call(body, option.hard_ttl()).await? {
            PeerResponse::Transfer(answer) => {
                wire::transfer_response_from_proto(answer).map_err(|error| decode_error(&error))
            }
            _ => Err(protocol_error("unexpected response to a leadership transfer")),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<LeaderId, u64, Member, SnapshotBody>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let SnapshotBody::Stored(file) = snapshot.snapshot else {
            return Err(network_error("only a stored snapshot can be sent").into());
        };
        let sender = self.snapshot_sender.get_or_insert_with(|| {
            SnapshotSender::new(
                self.transport.clone(),
                self.group,
                self.target,
                self.shared.clone(),
            )
        });
        let vote = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = sender.send(vote, &file) => sent?,
        };
        self.snapshot_sender = None;
        Ok(SnapshotResponse::new(vote))
    }

    fn backoff(&self) -> Option<Backoff> {
        let pause = self.transport.profile().append_deadline();
        let backoff_spent = Arc::clone(&self.backoff_spent);
        // If the backoff was already spent connecting, send the next append immediately.
        Some(Backoff::new(std::iter::repeat_with(move || {
            if backoff_spent.swap(false, Ordering::Relaxed) { Duration::ZERO } else { pause }
        })))
    }
}

fn decode_vote_response(answer: PeerResponse) -> Rpc<VoteResponse<Types>> {
    match answer {
        PeerResponse::Vote(answer) => {
            wire::vote_response_from_proto(answer).map_err(|error| decode_error(&error))
        }
        _ => Err(protocol_error("unexpected response to a vote request")),
    }
}
