//! Implements openraft's network traits on top of the peer channels.
//!
//! Heartbeats, votes and leadership transfers use the signal channel. Appends and snapshots each
//! have their own. A call that cannot reach its peer returns an error, never a fabricated response.
//! Append pipelining is in `sessions`, and connection management is in `link`.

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
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};
use openraft::storage::Snapshot;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use pb::exchange_request::Body;
use proto_internal::raft::v1 as pb;
use storage::{GroupLog, SnapshotError};
use tokio::time::Instant;

use super::link::{Call, PeerResponse};
use super::log_hint::LogHints;
use super::sessions::{AppendSession, SessionItem, network_error, rejection_error};
use super::{APPENDS_IN_FLIGHT_MAX, PeerChannel, Transport};
use crate::replica::{ReplicaShared, SnapshotBody, snapshot_header};
use crate::types::{LeaderId, Member, Types, Vote};
use crate::wire::{self, BadMessage};

/// Maximum number of snapshot chunks in flight. They average 256 KiB, so this sustains 16 MiB/s at a
/// 250 ms round-trip time.
const CHUNKS_IN_FLIGHT_MAX: usize = 16;
/// How long a snapshot transfer may make no progress. The receiver needs time to write, sync and
/// load the state.
const SNAPSHOT_STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Creates the peer clients for one group.
pub(crate) struct PeerClientFactory {
    transport: Transport,
    group: u32,
    hints: LogHints,
    /// The local replica's shared state. `None` only in tests.
    shared: Option<Arc<ReplicaShared>>,
}

impl PeerClientFactory {
    pub(crate) fn new(transport: Transport, group: u32) -> Self {
        Self { transport, group, hints: LogHints::default(), shared: None }
    }

    /// Attaches the group's local log, which enables log hints so that entries a peer already has
    /// are not resent. Locally acknowledged appends are counted before openraft sees them.
    pub(crate) fn with_log(self, log: GroupLog, shared: &Arc<ReplicaShared>) -> Self {
        Self {
            hints: LogHints::new(log, &shared.synthesized_acks),
            shared: Some(Arc::clone(shared)),
            ..self
        }
    }

    fn peer(&self, target: u64, appends: AppendMode) -> PeerClient {
        PeerClient {
            transport: self.transport.clone(),
            group: self.group,
            target,
            appends,
            hints: self.hints.clone(),
            shared: self.shared.clone(),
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
        self.peer(target, AppendMode::AsHeartbeats)
    }
}

/// One group's RPC client for one peer.
pub(crate) struct PeerClient {
    transport: Transport,
    group: u32,
    target: u64,
    appends: AppendMode,
    hints: LogHints,
    shared: Option<Arc<ReplicaShared>>,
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
        let shared = self.shared.as_ref();
        match shared.is_some_and(|shared| shared.is_behind_cleared_log(request.last_log_id)) {
            true => Err(network_error("this replica lacks entries that it once had")),
            false => Ok(()),
        }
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
        Ok(AppendSession::new(call, (input, hints), profile.append_deadline())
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
        let leader = self.shared.as_ref();
        let body = Body::Heartbeat(pb::AppendRequest {
            without_quorum: leader.is_some_and(|leader| !leader.was_acked_within(lease)),
            ..wire::append_to_proto(&rpc)
        });
        match self.unary_call(body, option.hard_ttl()).await? {
            PeerResponse::Append(mut answer) => {
                if let Some(shared) = &self.shared {
                    shared.record_disk_stall(self.target, answer.disk_stalled);
                    shared.record_full_disk(self.target, answer.disk_full);
                }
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
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot.snapshot) => Ok(sent?),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let pause = self.transport.profile().append_deadline();
        let backoff_spent = Arc::clone(&self.backoff_spent);
        // If the backoff was already spent connecting, send the next append immediately.
        Some(Backoff::new(std::iter::repeat_with(move || {
            match backoff_spent.swap(false, Ordering::Relaxed) {
                true => Duration::ZERO,
                false => pause,
            }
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

impl PeerClient {
    fn on_snapshot_read_error(&self, error: &SnapshotError) -> RPCError<Types> {
        if let Some(shared) = &self.shared {
            shared.request_snapshot();
        }
        network_error(&error.to_string())
    }

    async fn send_snapshot(&self, vote: Vote, body: SnapshotBody) -> Rpc<SnapshotResponse<Types>> {
        let SnapshotBody::Stored(file) = body else {
            return Err(network_error("only a stored snapshot can be sent"));
        };
        let link = self.transport.link(self.target, PeerChannel::Snapshot);
        let snapshot_guard = link.snapshot_lock.lock().await;
        let rows = file.rows().await.map_err(|error| network_error(&error.to_string()))?;
        let deadline = Instant::now() + self.transport.profile().dial_deadline();
        let call = self.open(PeerChannel::Snapshot, CHUNKS_IN_FLIGHT_MAX + 1, deadline).await?;
        let mut transfer = SnapshotTransfer { call, sent: 0, unacked: 0 };
        let meta = snapshot_header(&file).map_err(|error| network_error(&error.to_string()))?;
        let begin = pb::SnapshotBegin { vote: Some(wire::vote_to_proto(&vote)), meta: Some(meta) };
        transfer.send(Body::SnapshotBegin(begin)).await?;
        let mut reader = file.reader();
        while let Some(data) =
            reader.next_chunk().await.map_err(|error| self.on_snapshot_read_error(&error))?
        {
            transfer.send_chunk(data, false).await?;
        }
        let mut _log_hold = None;
        let mut rows = rows.map(|view| view.chunks(Vec::new()));
        while let Some(mut chunks) = rows.take() {
            let read = move || chunks.next().map(|chunk| (chunks, chunk));
            if let Some((rest, chunk)) = self.transport.env.disk_reads.run(read).await {
                let chunk = chunk.map_err(|error| network_error(&error.to_string()))?;
                transfer.send_chunk(chunk.into(), true).await?;
                rows = Some(rest);
            }
            if transfer.sent >= LONG_TRANSFER_CHUNKS {
                _log_hold = self.shared.as_ref().map(|shared| shared.log_holds.clone());
            }
        }
        transfer.send(Body::SnapshotEnd(pb::SnapshotEnd { chunks: transfer.sent })).await?;
        transfer.wait_for_acks(0).await?;
        // The peer does not need the connection to install the snapshot, so let the next transfer
        // start.
        drop(snapshot_guard);
        transfer.finish().await.map(SnapshotResponse::new)
    }
}

/// After this many chunks, a transfer keeps the leader from purging its log. Otherwise a transfer
/// that takes longer than the time between two snapshots would be repeated forever.
const LONG_TRANSFER_CHUNKS: u32 = 64;

/// A snapshot transfer in progress.
struct SnapshotTransfer {
    call: Call,
    sent: u32,
    unacked: usize,
}

impl SnapshotTransfer {
    async fn send_chunk(&mut self, data: bytes::Bytes, has_rows: bool) -> Rpc<()> {
        self.wait_for_acks(CHUNKS_IN_FLIGHT_MAX - 1).await?;
        let crc32c = crc32c::crc32c(&data);
        let chunk = pb::SnapshotChunk { sequence: self.sent, crc32c, data, has_rows };
        self.send(Body::SnapshotChunk(chunk)).await?;
        self.unacked += 1;
        self.sent += 1;
        Ok(())
    }

    async fn send(&mut self, body: Body) -> Rpc<()> {
        match tokio::time::timeout(SNAPSHOT_STALL_TIMEOUT, self.call.send(body)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(network_error("the connection closed")),
            Err(_) => Err(network_error("timed out waiting for space in the send queue")),
        }
    }

    async fn next_response(&mut self) -> Rpc<PeerResponse> {
        match tokio::time::timeout(SNAPSHOT_STALL_TIMEOUT, self.call.next_response()).await {
            Ok(Some(PeerResponse::Failed(reason))) => Err(rejection_error(&reason)),
            Ok(Some(answer)) => Ok(answer),
            Ok(None) => Err(network_error("the connection closed")),
            Err(_) => Err(network_error("the snapshot transfer stalled")),
        }
    }

    /// Waits until at most `limit` chunks are unacknowledged.
    async fn wait_for_acks(&mut self, limit: usize) -> Rpc<()> {
        while self.unacked > limit {
            match self.next_response().await? {
                PeerResponse::SnapshotAck(_) => self.unacked -= 1,
                _ => return Err(protocol_error("unexpected response to a snapshot chunk")),
            }
        }
        Ok(())
    }

    /// Waits until the receiver has installed the snapshot.
    async fn finish(&mut self) -> Rpc<Vote> {
        match self.next_response().await? {
            PeerResponse::Snapshot(answer) => {
                let vote = answer.vote.map(wire::vote_from_proto);
                vote.ok_or_else(|| protocol_error("snapshot response has no vote"))
            }
            _ => Err(protocol_error("unexpected response to a snapshot")),
        }
    }
}
