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
use pb::raft::v1 as pb;
use store::{GroupLog, SnapshotError};
use tokio::time::Instant;

use super::held::Held;
use super::link::{Answer, Call};
use super::sessions::{Session, SessionItem, failed, refused};
use super::{APPENDS_IN_FLIGHT_MAX, Lane, Transport};
use crate::replica::{Shared, SnapshotBody, header_of};
use crate::types::{LeaderId, Member, Types, Vote};
use crate::wire::{self, BadMessage};

/// Maximum number of snapshot chunks in flight. Sustains 16 MiB/s at a 250 ms round-trip time.
const CHUNKS_IN_FLIGHT_MAX: usize = 4;
/// How long a snapshot transfer may make no progress. The receiver needs time to write, sync and
/// load the state.
const SNAPSHOT_STILL_MAX: Duration = Duration::from_secs(60);

/// Creates the peer clients for one group.
pub(crate) struct Peers {
    transport: Transport,
    group: u32,
    held: Held,
    /// The local replica's shared state. `None` only in tests.
    shared: Option<Arc<Shared>>,
}

impl Peers {
    pub(crate) fn new(transport: Transport, group: u32) -> Self {
        Self {
            transport,
            group,
            held: Held::default(),
            shared: None,
        }
    }

    /// Attaches the group's local log, which enables log hints so that entries a peer already has
    /// are not resent. Locally acknowledged appends are counted before openraft sees them.
    pub(crate) fn over(self, log: GroupLog, shared: &Arc<Shared>) -> Self {
        Self {
            held: Held::over(log, &shared.answered_here),
            shared: Some(Arc::clone(shared)),
            ..self
        }
    }

    fn peer(&self, target: u64, appends: Appends) -> Peer {
        Peer {
            transport: self.transport.clone(),
            group: self.group,
            target,
            appends,
            held: self.held.clone(),
            shared: self.shared.clone(),
            has_paused: Arc::default(),
        }
    }
}

/// How a client sends appends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Appends {
    /// Pipelined through an append session.
    Pipelined,
    /// One at a time on the signal channel.
    AsHeartbeats,
}

impl RaftNetworkFactory<Types> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _node: &Member) -> Peer {
        self.peer(target, Appends::Pipelined)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &Member) -> Peer {
        self.peer(target, Appends::AsHeartbeats)
    }
}

/// One group's RPC client for one peer.
pub(crate) struct Peer {
    transport: Transport,
    group: u32,
    target: u64,
    appends: Appends,
    held: Held,
    shared: Option<Arc<Shared>>,
    /// Whether the backoff for the last error has already been spent trying to connect.
    has_paused: Arc<AtomicBool>,
}

type Rpc<T> = Result<T, RPCError<Types>>;

impl Peer {
    /// Starts a call on `channel`, connecting first if necessary.
    async fn open(&self, lane: Lane, answers_max: usize, deadline: Instant) -> Rpc<Call> {
        match self.transport.link(self.target, lane).conn(deadline).await {
            Ok(conn) => Ok(conn.call(self.group, answers_max)),
            Err(error) => Err(RPCError::Unreachable(Unreachable::new(&*error))),
        }
    }

    /// Performs a unary call on the signal channel.
    async fn ask(&self, body: Body, within: Duration) -> Rpc<Answer> {
        let deadline = Instant::now() + within;
        let asked = tokio::time::timeout_at(deadline, async {
            let mut call = self.open(Lane::Signal, 1, deadline).await?;
            call.send(body)
                .await
                .map_err(|_| failed("the connection closed"))?;
            match call.answer().await {
                Some(Answer::Failed(reason)) => Err(refused(&reason)),
                Some(answer) => Ok(answer),
                None => Err(failed("the connection closed")),
            }
        });
        asked
            .await
            .unwrap_or_else(|_| Err(failed("the request timed out")))
    }

    async fn session<'s, S>(&self, input: S) -> Rpc<BoxStream<'s, SessionItem>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 's,
    {
        let profile = self.transport.identity.profile;
        let began = Instant::now();
        let deadline = began + profile.dial_deadline();
        let opened = self.open(Lane::Append, APPENDS_IN_FLIGHT_MAX + 1, deadline);
        let call = match opened.await {
            Ok(call) => call,
            Err(error) => {
                // openraft applies its backoff when it produces the next append, which is never
                // requested on this path. Connecting to a removed peer fails immediately, so
                // without this delay the retry would spin.
                tokio::time::sleep_until(began + profile.dial_pause()).await;
                self.has_paused.store(true, Ordering::Relaxed);
                return Err(error);
            }
        };
        let held = self.held.by(self.target);
        Ok(Session::new(call, (input, held), profile.append_deadline())
            .answers()
            .boxed())
    }
}

fn nonsense(what: &str) -> RPCError<Types> {
    failed(&BadMessage::new(what).to_string())
}

fn unreadable(error: &BadMessage) -> RPCError<Types> {
    failed(&error.to_string())
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotBody;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Rpc<AppendEntriesResponse<Types>> {
        let lease = self.transport.identity.profile.election_max();
        let leader = self.shared.as_ref();
        let body = Body::Heartbeat(pb::AppendCall {
            without_quorum: leader.is_some_and(|leader| !leader.was_acked_within(lease)),
            ..wire::append_to(&rpc)
        });
        match self.ask(body, option.hard_ttl()).await? {
            Answer::Append(mut answer) => {
                if let Some(shared) = &self.shared {
                    shared.note_disk(self.target, answer.held_up);
                }
                let leader = rpc.vote.leader_id;
                self.held
                    .heard(self.target, leader, answer.committed.take());
                wire::append_answer_from(answer)
                    .map(wire::unary_append_answer)
                    .map_err(|error| unreadable(&error))
            }
            _ => Err(nonsense("unexpected response to a heartbeat")),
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
            Appends::AsHeartbeats => stream_append_sequential(self, input, option),
            Appends::Pipelined => Box::pin(self.session(input)),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        let body = Body::Vote(wire::vote_call_to(&rpc));
        let answer = vote_answer(self.ask(body, option.hard_ttl()).await?)?;
        self.held.note(self.target, &rpc, &answer);
        Ok(answer)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        let body = Body::PreVote(wire::vote_call_to(&rpc));
        vote_answer(self.ask(body, option.hard_ttl()).await?)
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<Types>> {
        let body = Body::Transfer(wire::transfer_to(&req));
        match self.ask(body, option.hard_ttl()).await? {
            Answer::Transfer(answer) => {
                wire::transfer_answer_from(answer).map_err(|error| unreadable(&error))
            }
            _ => Err(nonsense("unexpected response to a leadership transfer")),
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
        let pause = self.transport.identity.profile.append_deadline();
        let has_paused = Arc::clone(&self.has_paused);
        // If the backoff was already spent connecting, send the next append immediately.
        Some(Backoff::new(std::iter::repeat_with(
            move || match has_paused.swap(false, Ordering::Relaxed) {
                true => Duration::ZERO,
                false => pause,
            },
        )))
    }
}

fn vote_answer(answer: Answer) -> Rpc<VoteResponse<Types>> {
    match answer {
        Answer::Vote(answer) => wire::vote_answer_from(answer).map_err(|error| unreadable(&error)),
        _ => Err(nonsense("unexpected response to a vote request")),
    }
}

impl Peer {
    fn unread(&self, error: &SnapshotError) -> RPCError<Types> {
        if let Some(shared) = &self.shared {
            shared.want_snapshot();
        }
        failed(&error.to_string())
    }

    async fn send_snapshot(&self, vote: Vote, body: SnapshotBody) -> Rpc<SnapshotResponse<Types>> {
        let SnapshotBody::Stored(file) = body else {
            return Err(failed("only a stored snapshot can be sent"));
        };
        let link = self.transport.link(self.target, Lane::Snapshot);
        let turn = link.turn.lock().await;
        let deadline = Instant::now() + self.transport.identity.profile.dial_deadline();
        let call = self
            .open(Lane::Snapshot, CHUNKS_IN_FLIGHT_MAX + 1, deadline)
            .await?;
        let mut sending = SnapshotSending { call, unacked: 0 };
        let meta = header_of(&file).map_err(|error| failed(&error.to_string()))?;
        let begin = pb::SnapshotBegin {
            vote: Some(wire::vote_to(&vote)),
            meta: Some(meta),
        };
        sending.send(Body::SnapshotBegin(begin)).await?;
        let mut reader = file.reader();
        let mut sequence = 0;
        while let Some(data) = reader
            .next_chunk()
            .await
            .map_err(|error| self.unread(&error))?
        {
            sending.until_unacked(CHUNKS_IN_FLIGHT_MAX - 1).await?;
            let crc32c = crc32c::crc32c(&data);
            let chunk = pb::SnapshotChunk {
                sequence,
                crc32c,
                data,
            };
            sending.send(Body::SnapshotChunk(chunk)).await?;
            sending.unacked += 1;
            sequence += 1;
        }
        sending
            .send(Body::SnapshotEnd(pb::SnapshotEnd { chunks: sequence }))
            .await?;
        sending.until_unacked(0).await?;
        // The peer does not need the connection to install the snapshot, so let the next transfer
        // start.
        drop(turn);
        sending.finish().await.map(SnapshotResponse::new)
    }
}

/// A snapshot transfer in progress.
struct SnapshotSending {
    call: Call,
    unacked: usize,
}

impl SnapshotSending {
    async fn send(&mut self, body: Body) -> Rpc<()> {
        match tokio::time::timeout(SNAPSHOT_STILL_MAX, self.call.send(body)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(failed("the connection closed")),
            Err(_) => Err(failed("timed out waiting for space in the send queue")),
        }
    }

    async fn answer(&mut self) -> Rpc<Answer> {
        match tokio::time::timeout(SNAPSHOT_STILL_MAX, self.call.answer()).await {
            Ok(Some(Answer::Failed(reason))) => Err(refused(&reason)),
            Ok(Some(answer)) => Ok(answer),
            Ok(None) => Err(failed("the connection closed")),
            Err(_) => Err(failed("the snapshot transfer stalled")),
        }
    }

    /// Waits until at most `limit` chunks are unacknowledged.
    async fn until_unacked(&mut self, most: usize) -> Rpc<()> {
        while self.unacked > most {
            match self.answer().await? {
                Answer::SnapshotAck(_) => self.unacked -= 1,
                _ => return Err(nonsense("unexpected response to a snapshot chunk")),
            }
        }
        Ok(())
    }

    /// Waits until the receiver has installed the snapshot.
    async fn finish(&mut self) -> Rpc<Vote> {
        match self.answer().await? {
            Answer::Snapshot(answer) => {
                let vote = answer.vote.map(wire::vote_from);
                vote.ok_or_else(|| nonsense("snapshot response has no vote"))
            }
            _ => Err(nonsense("unexpected response to a snapshot")),
        }
    }
}
