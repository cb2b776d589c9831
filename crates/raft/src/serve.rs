//! Handles the Raft RPCs that peers send to one group.
//!
//! A malformed call, or a call to a stopped replica, receives an explicit failure and never a
//! fabricated response. Stream handling is in `transport::inbox`, and openraft makes the consensus
//! decisions.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::BoxStream;
use mutants::{Mutant, planted};
use openraft::raft::{StreamAppendError, StreamAppendResult, VoteRequest};
use openraft::storage::Snapshot;
use openraft::{Raft, RaftState};
use pb::raft::v1 as pb;
use prost::Message;
use store::{GroupLog, SnapshotWriter};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use crate::log::{committed, id_of};
use crate::profile::Profile;
use crate::replica::{Replica, Shared, SnapshotBody, SnapshotPlace};
use crate::transport::{Answer, Inbound, Piece, failure};
use crate::types::{SnapshotMeta, Types, Vote};
use crate::wire::{self, BadMessage};

/// The openraft instance that drives a `Replica`.
pub(crate) type RaftOf = Raft<Types, Replica>;

/// Handles inbound peer RPCs for one group.
pub(crate) struct Served {
    raft: RaftOf,
    place: SnapshotPlace,
    shared: Arc<Shared>,
    /// The heartbeat interval.
    heartbeat: Duration,
    /// How long a heartbeat response waits for the disk before it is sent anyway.
    late: Duration,
}

impl Served {
    pub(crate) fn new(
        raft: RaftOf,
        place: SnapshotPlace,
        shared: Arc<Shared>,
        profile: Profile,
    ) -> Arc<Self> {
        Arc::new(Self {
            raft,
            place,
            shared,
            // The leader waits one heartbeat interval for the response. Leave most of it for
            // network latency.
            late: profile.heartbeat() / 4,
            heartbeat: profile.heartbeat(),
        })
    }
}

fn protocol(error: &BadMessage) -> Answer {
    failure(pb::FailedReason::Protocol, error.to_string())
}

fn stopped(error: &impl std::fmt::Display) -> Answer {
    failure(pb::FailedReason::Stopped, error.to_string())
}

fn storage(error: &impl std::fmt::Display) -> Answer {
    failure(pb::FailedReason::Storage, error.to_string())
}

/// Builds the response to an append. If this replica has durably committed entries beyond the
/// append, the response includes the last one as a hint.
fn append_answer(log: &GroupLog, answer: &StreamAppendResult<Types>) -> pb::AppendAnswer {
    let asked = match answer {
        Ok(matched) => matched.map(|id| id.index),
        // The committed prefix ends before the conflict, or at the end of a shorter log.
        Err(StreamAppendError::Conflict(_)) => None,
        Err(StreamAppendError::HigherVote(_)) => return wire::append_answer_to(answer),
    };
    // An unreadable commit index would already have prevented the group from starting.
    let committed = committed(log).ok().flatten();
    // The commit index may be ahead of what is durable on disk.
    let ahead = committed.filter(|id| {
        Some(id.index) > asked && log.durable_id(id.index).map(id_of).as_ref() == Some(id)
    });
    pb::AppendAnswer {
        committed: ahead.as_ref().map(wire::log_id_to),
        ..wire::append_answer_to(answer)
    }
}

impl Served {
    /// Decodes a candidate's vote request. openraft compares the candidate's log with the local
    /// one.
    fn vote_request(&self, call: pb::VoteCall) -> Result<VoteRequest<Types>, Answer> {
        let mut request = wire::vote_call_from(call).map_err(|error| protocol(&error))?;
        let log = &self.place.log;
        if planted(Mutant::VoteByCommitted) && request.last_log_id >= committed(log).ok().flatten()
        {
            request.last_log_id = request.last_log_id.max(log.last().map(id_of));
        }
        Ok(request)
    }

    /// Completes once a heartbeat response is overdue, provided this replica follows `leader`.
    ///
    /// openraft responds only after all earlier appends are durable. With a slow or full disk, the
    /// leader would otherwise lose its quorum and reads would fail.
    async fn follows(&self, leader: Vote) {
        tokio::time::sleep(self.late).await;
        let follows = move |state: &RaftState<Types>| *state.vote_ref() == leader;
        if !matches!(self.raft.with_raft_state(follows).await, Ok(true)) {
            std::future::pending::<()>().await;
        }
    }
}

#[async_trait]
impl Inbound for Served {
    async fn vote(&self, call: pb::VoteCall) -> Answer {
        match self.vote_request(call) {
            Ok(request) => match self.raft.vote(request).await {
                Ok(answer) => Answer::Vote(wire::vote_answer_to(&answer)),
                Err(error) => stopped(&error),
            },
            Err(answer) => answer,
        }
    }

    async fn pre_vote(&self, call: pb::VoteCall) -> Answer {
        let request = match self.vote_request(call) {
            Ok(request) => request,
            Err(answer) => return answer,
        };
        let (candidate, has) = (request.vote.leader_id.node_id, request.last_log_id);
        match self.raft.pre_vote(request).await {
            Ok(answer) => {
                if !answer.vote_granted && has < answer.last_log_id {
                    self.shared.outdone.send_replace(Some(candidate));
                }
                Answer::Vote(wire::vote_answer_to(&answer))
            }
            Err(error) => stopped(&error),
        }
    }

    async fn transfer(&self, call: pb::TransferCall) -> Answer {
        match wire::transfer_from(call) {
            Ok(request) => match self.raft.handle_transfer_leader(request).await {
                Ok(answer) => Answer::Transfer(wire::transfer_answer_to(&answer)),
                Err(error) => stopped(&error),
            },
            Err(error) => protocol(&error),
        }
    }

    async fn heartbeat(&self, call: pb::AppendCall) -> Answer {
        let (arrived, without_quorum) = (Instant::now(), call.without_quorum);
        let request = match wire::append_from(call) {
            Ok(request) => request,
            Err(error) => return protocol(&error),
        };
        let (prev, vote) = (request.prev_log_id, request.vote);
        let last = request.entries.last().map(|entry| entry.log_id).or(prev);
        let is_empty = request.entries.is_empty();
        let (answer, held_up) = tokio::select! {
            biased;
            answer = self.raft.append_entries(request) => match answer {
                Ok(answer) => (answer.into_stream_result(prev, last), false),
                Err(error) => return stopped(&error),
            },
            () = self.follows(vote), if is_empty => (Ok(prev), true),
        };
        // A sender that is rejected with a higher vote is no longer the leader.
        if !matches!(answer, Err(StreamAppendError::HigherVote(_))) {
            let now = Some(Instant::now());
            *self.shared.heard.lock() = now;
            if !without_quorum {
                *self.shared.in_touch.lock() = now;
            }
            // openraft restarted its election timer after the call arrived, so this pause is safe.
            let rests = self.heartbeat.saturating_sub(arrived.elapsed());
            self.shared.rest.begin(rests);
        }
        Answer::Append(pb::AppendAnswer {
            held_up: held_up || self.place.log.is_full(),
            ..append_answer(&self.place.log, &answer)
        })
    }

    fn appends(&self, calls: mpsc::Receiver<pb::AppendCall>) -> BoxStream<'static, Answer> {
        // A malformed append ends the session, because accepting later ones would leave a gap.
        let requests = ReceiverStream::new(calls)
            .map(wire::append_from)
            .take_while(|request| std::future::ready(request.is_ok()))
            .filter_map(|request| std::future::ready(request.ok()));
        let (shared, log) = (Arc::clone(&self.shared), self.place.log.clone());
        self.raft
            .stream_append(requests)
            .map(move |answer| match answer {
                Ok(answer) => {
                    if answer.is_ok() {
                        *shared.heard.lock() = Some(Instant::now());
                    }
                    Answer::Append(append_answer(&log, &answer))
                }
                Err(error) => stopped(&error),
            })
            .boxed()
    }

    fn snapshot(
        self: Arc<Self>,
        begin: pb::SnapshotBegin,
        pieces: mpsc::Receiver<Piece>,
    ) -> BoxStream<'static, Answer> {
        let taking = Taking {
            served: self,
            pieces,
            step: Step::Begin(begin),
        };
        futures::stream::unfold(taking, Taking::next).boxed()
    }
}

/// Receives a snapshot from the leader.
struct Taking {
    served: Arc<Served>,
    pieces: mpsc::Receiver<Piece>,
    step: Step,
}

/// The progress of a snapshot being received.
enum Step {
    Begin(pb::SnapshotBegin),
    Pieces(Arriving),
    Over,
}

/// A partially received snapshot.
struct Arriving {
    writer: Box<SnapshotWriter>,
    vote: Vote,
    meta: SnapshotMeta,
    next: u32,
}

impl Taking {
    async fn next(mut self) -> Option<(Answer, Self)> {
        let mut arriving = match std::mem::replace(&mut self.step, Step::Over) {
            Step::Over => return None,
            Step::Pieces(arriving) => arriving,
            Step::Begin(begin) => match self.begin(begin).await {
                Ok(arriving) => arriving,
                Err(answer) => return Some((answer, self)),
            },
        };
        match self.pieces.recv().await? {
            Piece::Chunk(chunk) => match take_chunk(&mut arriving, chunk).await {
                Ok(sequence) => {
                    self.step = Step::Pieces(arriving);
                    Some((Answer::SnapshotAck(pb::SnapshotAck { sequence }), self))
                }
                Err(answer) => Some((answer, self)),
            },
            Piece::End(end) => Some((self.install(arriving, &end).await, self)),
        }
    }

    async fn begin(&self, begin: pb::SnapshotBegin) -> Result<Arriving, Answer> {
        let (Some(vote), Some(header)) = (begin.vote, begin.meta) else {
            return Err(protocol(&BadMessage::new(
                "snapshot has no vote or header",
            )));
        };
        let stored = header.encode_to_vec();
        let meta = wire::meta_from(header).map_err(|error| protocol(&error))?;
        let place = &self.served.place;
        let begun = place.store.begin(place.group, stored.into()).await;
        let writer = begun.map_err(|error| storage(&error))?;
        Ok(Arriving {
            writer: Box::new(writer),
            vote: wire::vote_from(vote),
            meta,
            next: 0,
        })
    }

    async fn install(&self, arriving: Arriving, end: &pb::SnapshotEnd) -> Answer {
        if end.chunks != arriving.next {
            return protocol(&BadMessage::new("snapshot is missing chunks"));
        }
        let snapshot = Snapshot {
            meta: arriving.meta,
            snapshot: SnapshotBody::Arriving(arriving.writer),
        };
        match self
            .served
            .raft
            .install_full_snapshot(arriving.vote, snapshot)
            .await
        {
            Ok(answer) => Answer::Snapshot(pb::SnapshotAnswer {
                vote: Some(wire::vote_to(&answer.vote)),
            }),
            Err(error) => stopped(&error),
        }
    }
}

async fn take_chunk(arriving: &mut Arriving, chunk: pb::SnapshotChunk) -> Result<u32, Answer> {
    if chunk.sequence != arriving.next {
        return Err(protocol(&BadMessage::new(
            "snapshot chunks are out of order",
        )));
    }
    if crc32c::crc32c(&chunk.data) != chunk.crc32c {
        let detail = format!("chunk {}", chunk.sequence);
        return Err(failure(pb::FailedReason::Damaged, detail));
    }
    let written: io::Result<()> = arriving
        .writer
        .write(chunk.data)
        .await
        .map_err(io::Error::other);
    written.map_err(|error| storage(&error))?;
    arriving.next += 1;
    Ok(chunk.sequence)
}
