//! Handles the Raft RPCs that peers send to one group.
//!
//! A malformed call, or a call to a stopped replica, receives an explicit failure and never a
//! fabricated response. Stream handling is in `transport::inbox`, and openraft makes the consensus
//! decisions.

use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::BoxStream;
use mutants::mutant;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult, VoteRequest};
use openraft::storage::Snapshot;
use openraft::{Raft, RaftState};
use prost::Message;
use proto_internal::raft::v1 as pb;
use storage::{GroupLog, SnapshotWriter};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use crate::election_priority::end_lease;
use crate::incarnation::IdentityConflict;
use crate::log::{committed, stored_vote, to_log_id};
use crate::profile::SharedProfile;
use crate::replica::{Replica, ReplicaContext, ReplicaShared, SnapshotBody};
use crate::rollback_guard::RollbackGuard;
use crate::transport::{InboundHandler, PeerResponse, SnapshotPart, Transport, failure};
use crate::types::{SnapshotMeta, Types, Vote};
use crate::wire::{self, BadMessage};

/// The openraft instance that drives a `Replica`.
/// It differs from openraft's own handle in [`Self::install_full_snapshot`].
#[derive(Clone)]
pub(crate) struct RaftInstance(pub(crate) Raft<Types, Replica>);

impl std::ops::Deref for RaftInstance {
    type Target = Raft<Types, Replica>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// Handles inbound peer RPCs for one group.
pub(crate) struct GroupRpcHandler {
    raft: RaftInstance,
    context: ReplicaContext,
    shared: Arc<ReplicaShared>,
    guard: RollbackGuard,
    profile: SharedProfile,
}

impl GroupRpcHandler {
    pub(crate) fn new(
        raft: RaftInstance,
        context: ReplicaContext,
        shared: Arc<ReplicaShared>,
        transport: &Transport,
    ) -> Arc<Self> {
        Arc::new(Self {
            raft,
            context,
            shared,
            guard: transport.guard.clone(),
            profile: transport.profile.clone(),
        })
    }
}

fn protocol_failure(error: &BadMessage) -> PeerResponse {
    failure(pb::FailedReason::Protocol, error.to_string())
}

fn stopped_failure(error: &impl std::fmt::Display) -> PeerResponse {
    failure(pb::FailedReason::Stopped, error.to_string())
}

fn storage_failure(error: &impl std::fmt::Display) -> PeerResponse {
    failure(pb::FailedReason::Storage, error.to_string())
}

/// Builds the response to an append. If this replica has durably committed entries beyond the
/// append, the response names the last one, so that the leader need not probe for or resend them.
fn append_response(log: &GroupLog, answer: &StreamAppendResult<Types>) -> pb::AppendResponse {
    let matched_index = match answer {
        Ok(matched) => matched.map(|id| id.index),
        // The committed prefix ends before the conflict, or at the end of a shorter log.
        Err(StreamAppendError::Conflict(_)) => None,
        Err(StreamAppendError::HigherVote(_)) => return wire::append_response_to_proto(answer),
    };
    // An unreadable commit index would already have prevented the group from starting.
    let committed = committed(log).ok().flatten();
    // The commit index may be ahead of what is durable on disk.
    let ahead = committed.filter(|id| {
        Some(id.index) > matched_index
            && log.durable_id(id.index).map(to_log_id).as_ref() == Some(id)
    });
    pb::AppendResponse {
        committed: ahead.as_ref().map(wire::log_id_to_proto),
        ..wire::append_response_to_proto(answer)
    }
}

/// Returns true, and stops the node, if a current leader's log contradicts an entry that this replica
/// has committed.
///
/// Raft rules this out unless a voter has lost data. openraft would overwrite the entry and keep the
/// state machine that has applied it.
fn has_diverged(
    log: &GroupLog,
    guard: &RollbackGuard,
    append: &AppendEntriesRequest<Types>,
) -> bool {
    let Ok(Some(committed)) = committed(log) else {
        return false;
    };
    let entries = append.entries.iter().map(|entry| entry.log_id);
    let mut shared = (append.prev_log_id.into_iter().chain(entries))
        .take_while(|id| id.index <= committed.index);
    let contradicted =
        shared.find(|id| log.entry_id(id.index).is_some_and(|own| to_log_id(own) != *id));
    // A deposed leader may still send entries that never committed.
    let is_current =
        || matches!(stored_vote(log), Ok(Some(own)) if append.vote.leader_id >= own.leader_id);
    let Some(id) = contradicted.filter(|_| is_current()) else {
        return false;
    };
    tracing::error!(
        group = log.id().0,
        index = id.index,
        "the leader lacks an entry that this replica has committed"
    );
    guard.set_own_conflict(IdentityConflict::Diverged);
    true
}

impl GroupRpcHandler {
    /// Decodes a candidate's vote request. openraft compares the candidate's log with the local
    /// one.
    fn vote_request(&self, call: pb::VoteRequest) -> Result<VoteRequest<Types>, PeerResponse> {
        let mut request =
            wire::vote_request_from_proto(call).map_err(|error| protocol_failure(&error))?;
        if self.shared.is_behind_cleared_log(request.last_log_id) {
            return Err(stopped_failure(&"the candidate lacks entries that this replica once had"));
        }
        let log = &self.context.log;
        if mutant!(VoteByCommitted) && request.last_log_id >= committed(log).ok().flatten() {
            request.last_log_id = request.last_log_id.max(log.last().map(to_log_id));
        }
        Ok(request)
    }

    /// Completes once a heartbeat response is overdue, provided this replica follows `leader`.
    ///
    /// openraft responds only after all earlier appends are durable. With a slow or full disk, the
    /// leader would otherwise lose its quorum and reads would fail.
    async fn heartbeat_overdue(&self, leader: Vote) {
        // Leave most of the time that the leader waits for network latency.
        tokio::time::sleep(self.profile.get().election_max() / 12).await;
        let follows = move |state: &RaftState<Types>| *state.vote_ref() == leader;
        if !matches!(self.raft.with_raft_state(follows).await, Ok(true)) {
            std::future::pending::<()>().await;
        }
    }
}

#[async_trait]
impl InboundHandler for GroupRpcHandler {
    async fn vote(&self, call: pb::VoteRequest) -> PeerResponse {
        match self.vote_request(call) {
            Ok(request) => match self.raft.vote(request).await {
                Ok(answer) => PeerResponse::Vote(wire::vote_response_to_proto(&answer)),
                Err(error) => stopped_failure(&error),
            },
            Err(answer) => answer,
        }
    }

    async fn pre_vote(&self, call: pb::VoteRequest) -> PeerResponse {
        let request = match self.vote_request(call) {
            Ok(request) => request,
            Err(answer) => return answer,
        };
        let (candidate, candidate_last_log) = (request.vote.leader_id.node_id, request.last_log_id);
        let profile = self.profile.get();
        let last_contact = *self.shared.last_leader_contact.lock();
        let supports_leader = last_contact.is_some_and(|at| at.elapsed() <= profile.election_max());
        if !supports_leader && last_contact.is_some() {
            end_lease(&self.raft, profile).await;
        }
        match self.raft.pre_vote(request).await {
            Ok(mut answer) => {
                answer.vote_granted &= !supports_leader;
                if !answer.vote_granted && candidate_last_log < answer.last_log_id {
                    self.shared.rejected_candidate.send_replace(Some(candidate));
                }
                PeerResponse::Vote(wire::vote_response_to_proto(&answer))
            }
            Err(error) => stopped_failure(&error),
        }
    }

    async fn transfer(&self, call: pb::TransferLeaderRequest) -> PeerResponse {
        match wire::transfer_from_proto(call) {
            Ok(request) => match self.raft.handle_transfer_leader(request).await {
                Ok(answer) => PeerResponse::Transfer(wire::transfer_response_to_proto(&answer)),
                Err(error) => stopped_failure(&error),
            },
            Err(error) => protocol_failure(&error),
        }
    }

    async fn heartbeat(&self, call: pb::AppendRequest) -> PeerResponse {
        let (arrived, without_quorum) = (Instant::now(), call.without_quorum);
        let request = match wire::append_from_proto(call) {
            Ok(request) => request,
            Err(error) => return protocol_failure(&error),
        };
        if has_diverged(&self.context.log, &self.guard, &request) {
            return stopped_failure(&"the replica's log has diverged");
        }
        let (prev, vote) = (request.prev_log_id, request.vote);
        let last = request.entries.last().map(|entry| entry.log_id).or(prev);
        let is_empty = request.entries.is_empty();
        let (answer, disk_stalled) = tokio::select! {
            biased;
            answer = self.raft.append_entries(request) => match answer {
                Ok(answer) => (answer.into_stream_result(prev, last), false),
                Err(error) => return stopped_failure(&error),
            },
            () = self.heartbeat_overdue(vote), if is_empty => (Ok(prev), true),
        };
        // A sender that is rejected with a higher vote is no longer the leader.
        if !matches!(answer, Err(StreamAppendError::HigherVote(_))) {
            let now = Some(Instant::now());
            *self.shared.last_leader_contact.lock() = now;
            if !without_quorum {
                *self.shared.last_quorum_contact.lock() = now;
            }
            // openraft restarted its election timer after the call arrived, so this pause is safe.
            let pause = self.profile.get().heartbeat().saturating_sub(arrived.elapsed());
            self.shared.tick_pause.begin(pause);
        }
        PeerResponse::Append(pb::AppendResponse {
            disk_stalled: disk_stalled || self.context.log.is_full(),
            disk_full: self.context.log.is_full(),
            ..append_response(&self.context.log, &answer)
        })
    }

    fn appends(
        &self,
        calls: mpsc::Receiver<pb::AppendRequest>,
    ) -> BoxStream<'static, PeerResponse> {
        let (own_log, guard) = (self.context.log.clone(), self.guard.clone());
        let is_acceptable =
            move |request: &AppendEntriesRequest<Types>| !has_diverged(&own_log, &guard, request);
        // A malformed append ends the session, because accepting later ones would leave a gap.
        let requests = ReceiverStream::new(calls)
            .map(wire::append_from_proto)
            .take_while(move |request| {
                std::future::ready(request.as_ref().is_ok_and(&is_acceptable))
            })
            .filter_map(|request| std::future::ready(request.ok()));
        let (shared, log) = (Arc::clone(&self.shared), self.context.log.clone());
        self.raft
            .stream_append(requests)
            .map(move |answer| match answer {
                Ok(answer) => {
                    if answer.is_ok() {
                        *shared.last_leader_contact.lock() = Some(Instant::now());
                    }
                    PeerResponse::Append(append_response(&log, &answer))
                }
                Err(error) => stopped_failure(&error),
            })
            .boxed()
    }

    fn snapshot(
        self: Arc<Self>,
        begin: pb::SnapshotBegin,
        parts: mpsc::Receiver<SnapshotPart>,
    ) -> BoxStream<'static, PeerResponse> {
        let receiver = SnapshotReceiver { handler: self, parts, state: ReceiveState::Begin(begin) };
        futures::stream::unfold(receiver, SnapshotReceiver::next).boxed()
    }
}

/// Receives a snapshot from the leader.
struct SnapshotReceiver {
    handler: Arc<GroupRpcHandler>,
    parts: mpsc::Receiver<SnapshotPart>,
    state: ReceiveState,
}

/// The progress of a snapshot being received.
enum ReceiveState {
    Begin(pb::SnapshotBegin),
    Receiving(IncomingSnapshot),
    Done,
}

/// A partially received snapshot.
struct IncomingSnapshot {
    writer: Box<SnapshotWriter>,
    /// A new table, once rows have arrived.
    table: Option<storage::Table>,
    vote: Vote,
    meta: SnapshotMeta,
    next: u32,
}

impl SnapshotReceiver {
    async fn next(mut self) -> Option<(PeerResponse, Self)> {
        let mut incoming = match std::mem::replace(&mut self.state, ReceiveState::Done) {
            ReceiveState::Done => return None,
            ReceiveState::Receiving(incoming) => incoming,
            ReceiveState::Begin(begin) => match self.begin(begin).await {
                Ok(incoming) => incoming,
                Err(answer) => return Some((answer, self)),
            },
        };
        match self.parts.recv().await? {
            SnapshotPart::Chunk(chunk) => {
                match write_chunk(&self.handler.context, &mut incoming, chunk).await {
                    Ok(sequence) => {
                        self.state = ReceiveState::Receiving(incoming);
                        Some((PeerResponse::SnapshotAck(pb::SnapshotAck { sequence }), self))
                    }
                    Err(answer) => Some((answer, self)),
                }
            }
            SnapshotPart::End(end) => Some((self.install(incoming, &end).await, self)),
        }
    }

    async fn begin(&self, begin: pb::SnapshotBegin) -> Result<IncomingSnapshot, PeerResponse> {
        let (Some(vote), Some(header)) = (begin.vote, begin.meta) else {
            return Err(protocol_failure(&BadMessage::new("snapshot has no vote or header")));
        };
        let stored = header.encode_to_vec();
        let meta = wire::meta_from_proto(header).map_err(|error| protocol_failure(&error))?;
        let context = &self.handler.context;
        let begun = context.store.begin(context.group, stored.into()).await;
        let writer = begun.map_err(|error| storage_failure(&error))?;
        Ok(IncomingSnapshot {
            writer: Box::new(writer),
            table: None,
            vote: wire::vote_from_proto(vote),
            meta,
            next: 0,
        })
    }

    async fn install(&self, incoming: IncomingSnapshot, end: &pb::SnapshotEnd) -> PeerResponse {
        if end.chunks != incoming.next {
            return protocol_failure(&BadMessage::new("snapshot is missing chunks"));
        }
        // Only a complete table has a view.
        if let Some(table) = &incoming.table
            && let Err(error) = table.view().await
        {
            return storage_failure(&error);
        }
        let writer = Box::new(incoming.writer.with_table(incoming.table));
        let snapshot = Snapshot { meta: incoming.meta, snapshot: SnapshotBody::Received(writer) };
        match self.handler.raft.install_full_snapshot(incoming.vote, snapshot).await {
            Ok(answer) => PeerResponse::Snapshot(pb::SnapshotResponse {
                vote: Some(wire::vote_to_proto(&answer.vote)),
            }),
            Err(error) => stopped_failure(&error),
        }
    }
}

async fn import_rows(
    context: &ReplicaContext,
    table: &mut Option<storage::Table>,
    rows: bytes::Bytes,
) -> Result<(), storage::SnapshotError> {
    let table = match table {
        Some(table) => table,
        None => table.insert(context.store.create_table(context.group).await?),
    };
    table.import(rows).await
}

async fn write_chunk(
    context: &ReplicaContext,
    incoming: &mut IncomingSnapshot,
    chunk: pb::SnapshotChunk,
) -> Result<u32, PeerResponse> {
    if chunk.sequence != incoming.next {
        return Err(protocol_failure(&BadMessage::new("snapshot chunks are out of order")));
    }
    if crc32c::crc32c(&chunk.data) != chunk.crc32c {
        let detail = format!("chunk {}", chunk.sequence);
        return Err(failure(pb::FailedReason::ChecksumMismatch, detail));
    }
    let written = match chunk.has_rows {
        true => import_rows(context, &mut incoming.table, chunk.data).await,
        false => incoming.writer.write(chunk.data).await,
    };
    written.map_err(|error| storage_failure(&error))?;
    incoming.next += 1;
    Ok(chunk.sequence)
}
