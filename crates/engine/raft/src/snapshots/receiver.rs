//! Receives a snapshot and its table from a leader. The other side is in
//! `transport::snapshot_sender`.
//!
//! Each replica has one task for this, which outlives connections and leaders. It keeps what an
//! interrupted attempt has delivered, until the replica has caught up or stops.
//!
//! Invariant: a chunk is acknowledged only after it is written, so the sender's window bounds the
//! memory, and a slow disk slows the sender.

use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::Snapshot;
use prost::Message as _;
use proto_internal::raft::v1 as pb;
use storage::{ChunkDigest, IncomingTable, SnapshotWriter};
use tokio::sync::mpsc;

use crate::log::stored_vote;
use crate::replica::{ReplicaContext, ReplicaShared, SnapshotBody};
use crate::transport::serve::{RaftInstance, protocol_failure, stopped_failure, storage_failure};
use crate::transport::wire::{self, BadMessage};
use crate::transport::{PeerResponse, RECEIVE_BYTES_MAX, SnapshotPart, failure};
use crate::types::{SnapshotMeta, Vote};

/// Maximum number of kept chunks that one message can report, about 128 GiB of rows. The sender
/// repeats any others.
const REPORTED_CHUNKS_MAX: usize = RECEIVE_BYTES_MAX / 2 / size_of::<ChunkDigest>();
/// The free space that must remain after a table has arrived, in percent of its size.
const SPARE_SPACE_PERCENT: u64 = 10;

/// One attempt of a leader to send a snapshot.
pub(crate) struct SnapshotCall {
    pub(crate) begin: pb::SnapshotBegin,
    pub(crate) parts: mpsc::Receiver<SnapshotPart>,
    pub(crate) responses: mpsc::Sender<PeerResponse>,
}

impl SnapshotCall {
    /// Sends a response. The channel has room for a whole window, so this fails only if the leader
    /// has given up the attempt, which the leader reports.
    fn respond(&self, response: PeerResponse) {
        drop(self.responses.try_send(response));
    }
}

/// The attempt whose chunks are being received.
struct Attempt {
    call: SnapshotCall,
    vote: Vote,
    meta: SnapshotMeta,
    next_sequence: u32,
}

/// The part of a snapshot file that has arrived.
struct IncomingState {
    /// The digest of the complete file.
    digest: Bytes,
    writer: SnapshotWriter,
    chunks: u64,
    bytes: u64,
}

/// The next event for the receiver.
enum Event {
    Call(SnapshotCall),
    Part(Option<SnapshotPart>),
    CaughtUp,
}

/// Receives the snapshots of one replica.
pub(crate) struct SnapshotReceiver {
    raft: RaftInstance,
    context: ReplicaContext,
    shared: Arc<ReplicaShared>,
    attempt: Option<Attempt>,
    /// The last index of the snapshot for which `state` and `table` are kept.
    kept_for: Option<u64>,
    state: Option<IncomingState>,
    table: Option<IncomingTable>,
    /// The last index of the latest snapshot that openraft has accepted.
    installed: Option<u64>,
}

fn bad_message(what: &str) -> PeerResponse {
    protocol_failure(&BadMessage::new(what))
}

fn final_response(vote: &Vote) -> PeerResponse {
    PeerResponse::Snapshot(pb::SnapshotResponse { vote: Some(wire::vote_to_proto(vote)) })
}

impl SnapshotReceiver {
    pub(crate) fn new(
        raft: RaftInstance,
        context: ReplicaContext,
        shared: Arc<ReplicaShared>,
    ) -> Self {
        Self {
            raft,
            context,
            shared,
            attempt: None,
            kept_for: None,
            state: None,
            table: None,
            installed: None,
        }
    }

    /// Serves `calls` until the channel closes. A new call replaces the current one, whose
    /// connection may have broken unnoticed.
    pub(crate) async fn run(mut self, mut calls: mpsc::Receiver<SnapshotCall>) {
        while let Some(event) = self.next_event(&mut calls).await {
            match event {
                Event::Call(call) => self.on_call(call).await,
                Event::Part(Some(part)) => self.on_part(part).await,
                Event::Part(None) => self.attempt = None,
                Event::CaughtUp => {
                    self.kept_for = None;
                    self.state = None;
                    self.table = None;
                    self.remove_dropped_files().await;
                }
            }
        }
    }

    async fn next_event(&mut self, calls: &mut mpsc::Receiver<SnapshotCall>) -> Option<Event> {
        let own_event = async {
            if let Some(attempt) = &mut self.attempt {
                return Event::Part(attempt.call.parts.recv().await);
            }
            let Some(index) = self.kept_for else {
                return std::future::pending().await;
            };
            // Another leader may still have the entries in its log.
            let mut applied = self.shared.applied.subscribe();
            drop(applied.wait_for(|applied| *applied >= index).await);
            Event::CaughtUp
        };
        tokio::select! {
            biased;
            event = own_event => Some(event),
            call = calls.recv() => call.map(Event::Call),
        }
    }

    async fn on_call(&mut self, call: SnapshotCall) {
        let (vote, meta) = match self.begin(&call.begin).await {
            Ok(accepted) => accepted,
            Err(response) => return call.respond(response),
        };
        let digests = self.table.iter().flat_map(IncomingTable::digests);
        call.respond(PeerResponse::SnapshotResume(pb::SnapshotResume {
            row_digests: digests.take(REPORTED_CHUNKS_MAX).flatten().copied().collect(),
            state_chunks: self.state.as_ref().map_or(0, |state| state.chunks),
            stored_bytes: self.stored_bytes(),
        }));
        self.attempt = Some(Attempt { call, vote, meta, next_sequence: 0 });
    }

    /// Prepares to receive a snapshot, or returns the response that ends the call at once.
    async fn begin(
        &mut self,
        begin: &pb::SnapshotBegin,
    ) -> Result<(Vote, SnapshotMeta), PeerResponse> {
        let (Some(vote), Some(header)) = (begin.vote, &begin.meta) else {
            return Err(bad_message("snapshot has no vote or header"));
        };
        let vote = wire::vote_from_proto(vote);
        let meta = wire::meta_from_proto(header.clone());
        let meta = meta.map_err(|error| protocol_failure(&error))?;
        let index = meta.last_log_id.map_or(0, |id| id.index);
        let own_vote = stored_vote(&self.context.log).map_err(|error| storage_failure(&error))?;
        if let Some(own_vote) = own_vote {
            let is_deposed = own_vote > vote;
            let was_response_lost = own_vote == vote && self.installed >= Some(index);
            if is_deposed || was_response_lost {
                return Err(final_response(&own_vote));
            }
        }
        if let Some(replaced) = self.attempt.take() {
            replaced.call.respond(stopped_failure(&"another transfer has begun"));
        }
        self.kept_for = Some(index);
        if begin.table_bytes == 0 {
            self.table = None;
        }
        if self.state.as_ref().is_none_or(|state| state.digest != begin.digest) {
            self.state = None;
            let begun = self.context.store.begin(self.context.group, header.encode_to_vec().into());
            let writer = begun.await.map_err(|error| storage_failure(&error))?;
            let digest = begin.digest.clone();
            self.state = Some(IncomingState { digest, writer, chunks: 0, bytes: 0 });
        }
        self.check_space(begin.table_bytes).await?;
        Ok((vote, meta))
    }

    async fn on_part(&mut self, part: SnapshotPart) {
        let Some(mut attempt) = self.attempt.take() else {
            return;
        };
        let response = match part {
            SnapshotPart::Chunk(chunk) => self.write(&attempt, chunk).await,
            SnapshotPart::End(end) => self.install(&attempt, &end).await,
        };
        match response {
            Ok(ack @ PeerResponse::SnapshotAck(_)) => {
                attempt.call.respond(ack);
                attempt.next_sequence += 1;
                self.attempt = Some(attempt);
            }
            Ok(last) => attempt.call.respond(last),
            Err(failure) => {
                attempt.call.respond(failure);
                self.remove_dropped_files().await;
            }
        }
    }

    async fn write(
        &mut self,
        attempt: &Attempt,
        chunk: pb::SnapshotChunk,
    ) -> Result<PeerResponse, PeerResponse> {
        let sequence = chunk.sequence;
        if sequence != attempt.next_sequence {
            return Err(bad_message("snapshot chunks are out of order"));
        }
        if crc32c::crc32c(&chunk.data) != chunk.crc32c {
            return Err(failure(pb::FailedReason::ChecksumMismatch, format!("chunk {sequence}")));
        }
        let bytes = chunk.data.len() as u64;
        if chunk.has_rows {
            self.check_space(attempt.call.begin.table_bytes).await?;
            self.write_rows(chunk).await.map_err(|error| storage_failure(&error))?;
        } else {
            let mut state = self.take_state()?;
            state.writer.write(chunk.data).await.map_err(|error| storage_failure(&error))?;
            state.chunks += 1;
            state.bytes += bytes;
            self.state = Some(state);
        }
        self.shared.metrics.transfer_received_bytes.inc_by(bytes);
        let stored_bytes = self.stored_bytes();
        Ok(PeerResponse::SnapshotAck(pb::SnapshotAck { sequence, stored_bytes }))
    }

    async fn write_rows(&mut self, chunk: pb::SnapshotChunk) -> Result<(), storage::SnapshotError> {
        let table = match self.table.take() {
            Some(table) => table,
            None => IncomingTable::new(self.context.store.create_table(self.context.group).await?),
        };
        self.table = Some(table.write(chunk.start_key.into(), chunk.data).await?);
        Ok(())
    }

    async fn install(
        &mut self,
        attempt: &Attempt,
        end: &pb::SnapshotEnd,
    ) -> Result<PeerResponse, PeerResponse> {
        let lacks_table = attempt.call.begin.table_bytes > 0 && self.table.is_none();
        if end.chunks != attempt.next_sequence || lacks_table {
            return Err(bad_message("snapshot is missing chunks"));
        }
        let mut writer = self.take_state()?.writer;
        if let Some(table) = self.table.take() {
            let finished = table.finish(&end.table_digest).await;
            writer = writer.with_table(Some(finished.map_err(|error| storage_failure(&error))?));
        }
        let body = SnapshotBody::Received(Box::new(writer));
        let snapshot = Snapshot { meta: attempt.meta.clone(), snapshot: body };
        let installed =
            crate::recovery::repair::install_snapshot(&self.raft, attempt.vote, snapshot).await;
        let own_vote = installed.map_err(|error| stopped_failure(&error))?.vote;
        if own_vote == attempt.vote {
            self.installed = self.kept_for;
            let group = &*self.context.name;
            tracing::info!(group, index = self.installed, "received a snapshot");
        }
        Ok(final_response(&own_vote))
    }

    fn take_state(&mut self) -> Result<IncomingState, PeerResponse> {
        self.state.take().ok_or_else(|| bad_message("the snapshot has not begun"))
    }

    fn stored_bytes(&self) -> u64 {
        let state_bytes = self.state.as_ref().map_or(0, |state| state.bytes);
        state_bytes + self.table.as_ref().map_or(0, IncomingTable::bytes)
    }

    /// Refuses a table that would fill the disk, on which the node's other groups depend.
    async fn check_space(&self, table_bytes: u64) -> Result<(), PeerResponse> {
        let stored_bytes = self.table.as_ref().map_or(0, IncomingTable::bytes);
        let spare_bytes = table_bytes / 100 * SPARE_SPACE_PERCENT;
        let missing_bytes = table_bytes.saturating_sub(stored_bytes);
        let needed_bytes =
            missing_bytes.saturating_mul(ports::TABLE_SPACE_PERCENT) / 100 + spare_bytes;
        let free_bytes = self.context.store.free_space().await;
        let free_bytes = free_bytes.map_err(|error| storage_failure(&error))?;
        if free_bytes >= needed_bytes {
            return Ok(());
        }
        Err(storage_failure(&format_args!(
            "its disk has {} MiB free, and the records need at least {} MiB; enlarge the disk",
            free_bytes >> 20,
            needed_bytes.div_ceil(1 << 20)
        )))
    }

    async fn remove_dropped_files(&self) {
        if let Err(error) = self.context.store.remove_unfinished().await {
            let group = &*self.context.name;
            tracing::warn!(group, %error, "failed to remove the files of an abandoned transfer");
        }
    }
}
