//! What one group answers to its peers.
//! Promise: a call that makes no sense or finds the replica stopped is answered so; nothing is
//! made up.
//! Not here: streams (`transport::inbox`), decisions (openraft).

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

/// openraft over a replica.
pub(crate) type RaftOf = Raft<Types, Replica>;

/// One group's end of the transport.
pub(crate) struct Served {
    raft: RaftOf,
    place: SnapshotPlace,
    shared: Arc<Shared>,
    /// From one heartbeat to the next.
    heartbeat: Duration,
    /// After how long the answer to a heartbeat does not wait for the disk.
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
            // The leader waits for one heartbeat; the rest is for the way.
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

/// The answer to an append; it says too what is committed and durable here, where that is more than what was asked about.
fn append_answer(log: &GroupLog, answer: &StreamAppendResult<Types>) -> pb::AppendAnswer {
    let asked = match answer {
        Ok(matched) => matched.map(|id| id.index),
        // What is committed ends before the place where the logs differ, or at the end of a shorter log.
        Err(StreamAppendError::Conflict(_)) => None,
        Err(StreamAppendError::HigherVote(_)) => return wire::append_answer_to(answer),
    };
    // A mark that cannot be read was refused when the group began.
    let committed = committed(log).ok().flatten();
    // The mark may be ahead of the disk.
    let ahead = committed.filter(|id| {
        Some(id.index) > asked && log.durable_id(id.index).map(id_of).as_ref() == Some(id)
    });
    pb::AppendAnswer {
        committed: ahead.as_ref().map(wire::log_id_to),
        ..wire::append_answer_to(answer)
    }
}

impl Served {
    /// What a candidate asks for. openraft compares its log with the one here.
    fn vote_request(&self, call: pb::VoteCall) -> Result<VoteRequest<Types>, Answer> {
        let mut request = wire::vote_call_from(call).map_err(|error| protocol(&error))?;
        let log = &self.place.log;
        if planted(Mutant::VoteByCommitted) && request.last_log_id >= committed(log).ok().flatten()
        {
            request.last_log_id = request.last_log_id.max(log.last().map(id_of));
        }
        Ok(request)
    }

    /// Ends when a heartbeat's answer is late though the replica follows its sender. openraft answers once everything
    /// appended before is durable; with a slow or full disk the leader would lose its quorum, and nobody could read.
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
        // Whoever is told of a higher vote leads nothing.
        if !matches!(answer, Err(StreamAppendError::HigherVote(_))) {
            let now = Some(Instant::now());
            *self.shared.heard.lock() = now;
            if !without_quorum {
                *self.shared.in_touch.lock() = now;
            }
            // openraft has counted its time-out from later than this.
            let rests = self.heartbeat.saturating_sub(arrived.elapsed());
            self.shared.rest.begin(rests);
        }
        Answer::Append(pb::AppendAnswer {
            held_up: held_up || self.place.log.is_full(),
            ..append_answer(&self.place.log, &answer)
        })
    }

    fn appends(&self, calls: mpsc::Receiver<pb::AppendCall>) -> BoxStream<'static, Answer> {
        // A call that makes no sense ends the session: what follows it would leave a gap.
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

/// A snapshot being taken in.
struct Taking {
    served: Arc<Served>,
    pieces: mpsc::Receiver<Piece>,
    step: Step,
}

/// How far a snapshot is.
enum Step {
    Begin(pb::SnapshotBegin),
    Pieces(Arriving),
    Over,
}

/// A snapshot between its beginning and its end.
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
                "a snapshot without vote or header",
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
            return protocol(&BadMessage::new("a snapshot with pieces missing"));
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
            "a snapshot's pieces out of order",
        )));
    }
    if crc32c::crc32c(&chunk.data) != chunk.crc32c {
        let detail = format!("piece {}", chunk.sequence);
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
