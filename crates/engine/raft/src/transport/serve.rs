//! Handles the Raft RPCs that peers send to one group.
//!
//! A malformed call, or a call to a stopped replica, receives an explicit failure and never a
//! fabricated response. Stream handling is in `transport::inbox`, and openraft makes the consensus
//! decisions.

use std::sync::Arc;
use std::time::Duration;

use dyn_async::dyn_async;
use futures::StreamExt;
use futures::stream::BoxStream;
use mutants::mutant;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult, VoteRequest};
use openraft::{Raft, RaftState};
use platform::AbortOnDrop;
use proto_internal::raft::v1 as pb;
use storage::GroupLog;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use crate::election::priority::end_lease;
use crate::election::profile::{ELECTION_TIMEOUT_MS_MIN, SharedProfile};
use crate::log::{committed, stored_vote, to_log_id};
use crate::recovery::incarnation::IdentityConflict;
use crate::recovery::rollback_guard::RollbackGuard;
use crate::replica::{Replica, ReplicaContext, ReplicaShared};
use crate::snapshots::receiver::{SnapshotCall, SnapshotReceiver};
use crate::transport::wire::{self, BadMessage};
use crate::transport::{
    InboundHandler, PeerResponse, SNAPSHOT_FRAMES_MAX, SnapshotPart, Transport, failure,
};
use crate::types::{Types, Vote};

/// The openraft instance that drives a `Replica`.
pub(crate) type RaftInstance = Raft<Types, Replica>;

/// Handles inbound peer RPCs for one group.
pub(crate) struct GroupRpcHandler {
    raft: RaftInstance,
    context: ReplicaContext,
    shared: Arc<ReplicaShared>,
    guard: RollbackGuard,
    profile: SharedProfile,
    snapshot_calls: mpsc::Sender<SnapshotCall>,
    _snapshot_receiver: AbortOnDrop<()>,
}

impl GroupRpcHandler {
    pub(crate) fn new(
        raft: RaftInstance,
        context: ReplicaContext,
        shared: Arc<ReplicaShared>,
        transport: &Transport,
    ) -> Arc<Self> {
        let (snapshot_calls, calls) = mpsc::channel(1);
        let receiver = SnapshotReceiver::new(raft.clone(), context.clone(), Arc::clone(&shared));
        let receiving = transport.env.raft.spawn("raft-snapshot-receiver", receiver.run(calls));
        Arc::new(Self {
            raft,
            context,
            shared,
            guard: transport.guard.clone(),
            profile: transport.profile.clone(),
            snapshot_calls,
            _snapshot_receiver: receiving.abort_on_drop(),
        })
    }
}

pub(crate) fn protocol_failure(error: &BadMessage) -> PeerResponse {
    failure(pb::FailedReason::Protocol, error.to_string())
}

pub(crate) fn stopped_failure(error: &impl std::fmt::Display) -> PeerResponse {
    failure(pb::FailedReason::Stopped, error.to_string())
}

pub(crate) fn storage_failure(error: &impl std::fmt::Display) -> PeerResponse {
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
        disk_full: log.is_full(),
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

#[dyn_async]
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
            let pause =
                Duration::from_millis(ELECTION_TIMEOUT_MS_MIN).saturating_sub(arrived.elapsed());
            self.shared.tick_pause.begin(pause);
        }
        PeerResponse::Append(pb::AppendResponse {
            disk_stalled: disk_stalled || self.context.log.is_full(),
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
        let (responses, receiver) = mpsc::channel(SNAPSHOT_FRAMES_MAX);
        if self.snapshot_calls.try_send(SnapshotCall { begin, parts, responses }).is_err() {
            let detail = "it is still busy with an earlier snapshot".to_owned();
            return futures::stream::iter([failure(pb::FailedReason::TooManyCalls, detail)])
                .boxed();
        }
        ReceiverStream::new(receiver).boxed()
    }
}
