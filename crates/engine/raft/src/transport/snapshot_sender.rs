//! Sends a snapshot and its table to a follower. The other side is in `snapshots::receiver`.
//!
//! openraft repeats a failed attempt with the snapshot that is current by then. Each attempt first
//! asks which chunks the follower has kept, and skips those. Between attempts, the leader therefore
//! holds neither its log nor an old snapshot for a follower that may never return.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::{RPCError, Unreachable};
use parking_lot::Mutex;
use pb::exchange_request::Body;
use ports::TransferStatus;
use proto_internal::raft::v1 as pb;
use records::Table as _;
use storage::{ChunkDigest, ChunkInfo, GroupId, Snapshot, TableView};
use tokio::time::{Instant, sleep, timeout};

use super::connect::ConnectError;
use super::link::{Call, Conn, Link, PeerResponse};
use super::{CHUNKS_IN_FLIGHT_MAX, CONTROL_GROUP, PeerChannel, SNAPSHOT_FRAMES_MAX, Transport};
use crate::replica::{ReplicaShared, snapshot_header};
use crate::transport::wire;
use crate::types::{Types, Vote};

/// How long an attempt may make no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the receiver may take to sync and load a complete snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);
/// The shortest pause after a refusal, and between two questions about an installation.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The pause doubles with each refusal, up to this.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The interval between log lines about a transfer's progress, and about a failure that repeats.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Why an attempt failed. Operators read these messages in the cluster's status.
#[derive(Debug, thiserror::Error)]
enum TransferError {
    #[error("{0}")]
    Unreachable(Arc<ConnectError>),
    #[error("the connection closed")]
    Closed,
    #[error("the receiver stopped responding")]
    Stalled,
    #[error("the receiver refused it ({}): {}", .0.reason().as_str_name(), .0.detail)]
    Refused(pb::Failed),
    #[error("the receiver sent an unexpected response")]
    Protocol,
    #[error("the leader cannot read its data: {0}")]
    Read(String),
    #[error("the snapshot was replaced while it waited for its turn")]
    Replaced,
}

impl TransferError {
    fn read(error: impl std::fmt::Display) -> Self {
        Self::Read(error.to_string())
    }
}

/// The chunks of a table, which are listed once for all attempts with the same snapshot.
struct TableListing {
    snapshot_digest: [u8; 32],
    revision: u64,
    chunks: Arc<[ChunkInfo]>,
    /// How long the listing took.
    duration: Duration,
}

/// Brings one follower up to date. The group's status shows the transfer while this value exists.
pub(super) struct SnapshotSender {
    transport: Transport,
    group: u32,
    peer: u64,
    shared: Arc<ReplicaShared>,
    status: Arc<Mutex<TransferStatus>>,
    listing: Option<TableListing>,
    /// The pause after the next refusal.
    pause: Duration,
    logged_at: Instant,
}

impl SnapshotSender {
    pub(super) fn new(
        transport: Transport,
        group: u32,
        peer: u64,
        shared: Arc<ReplicaShared>,
    ) -> Self {
        let status = Arc::default();
        let mut transfers = shared.transfers.lock();
        transfers.retain(|_, status| status.strong_count() > 0);
        transfers.insert(peer, Arc::downgrade(&status));
        drop(transfers);
        Self {
            transport,
            group,
            peer,
            shared,
            status,
            listing: None,
            pause: PAUSE_MIN,
            logged_at: Instant::now(),
        }
    }

    /// Makes one attempt to install `file` on the follower, and returns the follower's vote.
    pub(super) async fn send(
        &mut self,
        vote: Vote,
        file: &Snapshot,
    ) -> Result<Vote, RPCError<Types>> {
        let link = self.transport.link(self.peer, PeerChannel::Snapshot);
        let error = match self.attempt(&link, vote, file).await {
            Ok(vote) => return Ok(vote),
            Err(error) => error,
        };
        let reason = error.to_string();
        match error {
            TransferError::Replaced => {}
            // The link logs why a peer cannot be reached.
            TransferError::Unreachable(_) => self.status.lock().last_error = Some(reason.clone()),
            TransferError::Refused(_) => {
                self.count_failure(&reason);
                self.pause_after_refusal().await;
            }
            _ => self.count_failure(&reason),
        }
        Err(RPCError::Unreachable(Unreachable::from_string(reason)))
    }

    /// Waits long enough that a follower that keeps refusing rarely holds the log or costs a listing.
    async fn pause_after_refusal(&mut self) {
        let listing_time = self.listing.as_ref().map_or(Duration::ZERO, |listing| listing.duration);
        sleep(self.pause + 5 * listing_time).await;
        self.pause = PAUSE_MAX.min(2 * self.pause);
    }

    async fn attempt(
        &mut self,
        link: &Link,
        vote: Vote,
        file: &Snapshot,
    ) -> Result<Vote, TransferError> {
        // A follower that is down must cost neither a read of the table nor a hold on the log.
        self.connect(link).await?;
        // A node needs the small control state first, so that does not wait behind a cell's records.
        let mut turn = link.snapshot_lock.try_lock().ok();
        if turn.is_none() && self.group != CONTROL_GROUP {
            self.status.lock().last_error = None;
            turn = Some(link.snapshot_lock.lock().await);
            file.check_current().await.map_err(|_| TransferError::Replaced)?;
        }
        // Without the entries after the snapshot, the follower would at once need another one.
        let _log_hold = Arc::clone(&self.shared.log_holds);
        let view = file.rows().await.map_err(TransferError::read)?;
        let chunks = match &view {
            Some(view) => self.list_chunks(file, view).await?,
            None => Arc::default(),
        };
        let table_bytes = chunks.iter().map(|chunk| chunk.bytes).sum();
        self.status.lock().total_bytes = file.content_bytes() + table_bytes;
        let begin = pb::SnapshotBegin {
            vote: Some(wire::vote_to_proto(&vote)),
            meta: Some(snapshot_header(file).map_err(TransferError::read)?),
            digest: Bytes::copy_from_slice(&file.digest()),
            table_bytes,
        };
        let mut attempt = self.begin(link, &begin).await?;
        let kept = match attempt.next_response(STALL_TIMEOUT).await? {
            PeerResponse::SnapshotResume(kept) => kept,
            response => return final_vote(response),
        };
        attempt.sender.status.lock().received_bytes = kept.stored_bytes;
        attempt.sender.log("sending a snapshot");
        // The rows go first, because most of them are still valid after the next snapshot.
        if let Some(view) = view {
            attempt.send_rows(&view, &chunks, &kept.row_digests).await?;
        }
        attempt.send_state(file, kept.state_chunks).await?;
        let table_digest = Bytes::copy_from_slice(&storage::table_digest(chunks.iter()));
        let end = pb::SnapshotEnd { chunks: attempt.sent, table_digest };
        attempt.wait_for_acks(0).await?;
        attempt.send(Body::SnapshotEnd(end)).await?;
        // The peer does not need the connection to install the snapshot.
        drop(turn);
        let response = attempt.next_response(INSTALL_TIMEOUT).await;
        drop(attempt);
        let vote = match response {
            Err(TransferError::Closed) => self.confirm_installation(link, &begin).await?,
            response => final_vote(response?)?,
        };
        self.log("sent a snapshot");
        Ok(vote)
    }

    /// Asks whether a snapshot was installed although the response was lost. The next attempt could
    /// have a later snapshot, and would then send the whole table again.
    async fn confirm_installation(
        &mut self,
        link: &Link,
        begin: &pb::SnapshotBegin,
    ) -> Result<Vote, TransferError> {
        let deadline = Instant::now() + STALL_TIMEOUT;
        while Instant::now() < deadline {
            sleep(PAUSE_MIN).await;
            if let Ok(mut attempt) = self.begin(link, begin).await
                && let Ok(response) = attempt.next_response(INSTALL_TIMEOUT).await
            {
                return final_vote(response).map_err(|_| TransferError::Closed);
            }
        }
        Err(TransferError::Closed)
    }

    async fn begin(
        &mut self,
        link: &Link,
        begin: &pb::SnapshotBegin,
    ) -> Result<Attempt<'_>, TransferError> {
        let call = self.connect(link).await?.call(self.group, SNAPSHOT_FRAMES_MAX);
        let mut attempt = Attempt { sender: self, call, sent: 0, unacked: 0 };
        attempt.send(Body::SnapshotBegin(begin.clone())).await?;
        Ok(attempt)
    }

    async fn connect(&self, link: &Link) -> Result<Arc<Conn>, TransferError> {
        let deadline = Instant::now() + self.transport.profile().dial_deadline();
        link.conn(deadline).await.map_err(TransferError::Unreachable)
    }

    async fn list_chunks(
        &mut self,
        file: &Snapshot,
        view: &TableView,
    ) -> Result<Arc<[ChunkInfo]>, TransferError> {
        let snapshot_digest = file.digest();
        let revision = view.revision();
        if let Some(listing) = &self.listing
            && listing.snapshot_digest == snapshot_digest
            && listing.revision == revision
        {
            return Ok(Arc::clone(&listing.chunks));
        }
        let began = Instant::now();
        let listed = view.list_chunks(&self.transport.env.disk_reads).await;
        let chunks: Arc<[ChunkInfo]> = listed.map_err(TransferError::read)?.into();
        self.listing = Some(TableListing {
            snapshot_digest,
            revision,
            chunks: chunks.clone(),
            duration: began.elapsed(),
        });
        Ok(chunks)
    }

    fn record_progress(&mut self, stored_bytes: u64) {
        let mut status = self.status.lock();
        // Chunks of a larger, earlier table count until they are replaced.
        status.received_bytes = stored_bytes.min(status.total_bytes);
        status.last_error = None;
        drop(status);
        if self.logged_at.elapsed() >= LOG_INTERVAL {
            self.log("still sending a snapshot");
        }
    }

    fn log(&mut self, event: &'static str) {
        self.logged_at = Instant::now();
        let status = self.status.lock().clone();
        tracing::info!(
            parent: self.transport.env.raft.span(),
            peer = self.peer,
            received_bytes = status.received_bytes,
            total_bytes = status.total_bytes,
            "{event} of {}",
            GroupId(self.group)
        );
    }

    /// Counts and logs a failed attempt.
    fn count_failure(&mut self, reason: &str) {
        self.shared.metrics.transfer_failures.inc();
        let mut status = self.status.lock();
        status.failures += 1;
        let is_first = status.last_error.replace(reason.to_owned()).is_none();
        if is_first || self.logged_at.elapsed() >= LOG_INTERVAL {
            self.logged_at = Instant::now();
            tracing::warn!(
                parent: self.transport.env.raft.span(),
                peer = self.peer,
                failures = status.failures,
                reason,
                "failed to send a snapshot of {}; will retry",
                GroupId(self.group)
            );
        }
    }
}

/// Returns the receiver's vote from the response that ends a transfer.
fn final_vote(response: PeerResponse) -> Result<Vote, TransferError> {
    match response {
        PeerResponse::Snapshot(pb::SnapshotResponse { vote: Some(vote) }) => {
            Ok(wire::vote_from_proto(vote))
        }
        _ => Err(TransferError::Protocol),
    }
}

/// The part of a transfer that one call carries.
struct Attempt<'a> {
    sender: &'a mut SnapshotSender,
    call: Call,
    sent: u32,
    unacked: usize,
}

impl Attempt<'_> {
    /// Sends the chunks of the table, except those in `kept_digests`.
    async fn send_rows(
        &mut self,
        view: &TableView,
        chunks: &[ChunkInfo],
        kept_digests: &[u8],
    ) -> Result<(), TransferError> {
        let kept: BTreeSet<&ChunkDigest> = kept_digests.as_chunks().0.iter().collect();
        for chunk in chunks {
            if kept.contains(&chunk.digest) {
                continue;
            }
            let mut rest = view.chunks(chunk.start.clone());
            let read = self.sender.transport.env.disk_reads.run(move || rest.next()).await;
            let read = read.ok_or_else(|| TransferError::read("a listed chunk is missing"))?;
            let rows = read.map_err(TransferError::read)?;
            self.send_chunk(rows.into(), Some(chunk.start.clone().into())).await?;
        }
        Ok(())
    }

    /// Sends the chunks of the snapshot file, except the first `kept_chunks`.
    async fn send_state(&mut self, file: &Snapshot, kept_chunks: u64) -> Result<(), TransferError> {
        let mut reader = file.reader();
        let mut read_chunks = 0;
        loop {
            let read = reader.next_chunk().await;
            let read = read.inspect_err(|_| self.sender.shared.request_snapshot());
            let Some(data) = read.map_err(TransferError::read)? else {
                return Ok(());
            };
            read_chunks += 1;
            if read_chunks > kept_chunks {
                self.send_chunk(data, None).await?;
            }
        }
    }

    /// Sends a chunk once the window has room. Only a chunk of rows has a `start_key`.
    async fn send_chunk(
        &mut self,
        data: Bytes,
        start_key: Option<Bytes>,
    ) -> Result<(), TransferError> {
        self.wait_for_acks(CHUNKS_IN_FLIGHT_MAX - 1).await?;
        self.sender.shared.metrics.transfer_sent_bytes.inc_by(data.len() as u64);
        let chunk = pb::SnapshotChunk {
            sequence: self.sent,
            crc32c: crc32c::crc32c(&data),
            data,
            has_rows: start_key.is_some(),
            start_key: start_key.unwrap_or_default(),
        };
        self.send(Body::SnapshotChunk(chunk)).await?;
        self.unacked += 1;
        self.sent += 1;
        Ok(())
    }

    async fn send(&mut self, body: Body) -> Result<(), TransferError> {
        let sent = timeout(STALL_TIMEOUT, self.call.send(body)).await;
        sent.map_err(|_| TransferError::Stalled)?.map_err(|_| TransferError::Closed)
    }

    async fn next_response(&mut self, within: Duration) -> Result<PeerResponse, TransferError> {
        let waiting_since = Instant::now();
        match timeout(within, self.call.next_response()).await {
            Ok(Some(PeerResponse::Failed(reason))) => Err(TransferError::Refused(reason)),
            Ok(Some(response)) => Ok(response),
            Ok(None) => Err(TransferError::Closed),
            Err(_) => {
                self.call.disconnect_if_silent_since(waiting_since);
                Err(TransferError::Stalled)
            }
        }
    }

    /// Waits until at most `limit` chunks are unacknowledged.
    async fn wait_for_acks(&mut self, limit: usize) -> Result<(), TransferError> {
        while self.unacked > limit {
            let PeerResponse::SnapshotAck(ack) = self.next_response(STALL_TIMEOUT).await? else {
                return Err(TransferError::Protocol);
            };
            self.unacked -= 1;
            self.sender.record_progress(ack.stored_bytes);
        }
        Ok(())
    }
}
