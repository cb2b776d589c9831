//! The log's writer task: collects pending operations into a batch, writes and syncs it, and
//! acknowledges them.
//!
//! Invariants: a batch is written only after the previous batch's sync has returned, no operation
//! is acknowledged before its sync, and nothing is acknowledged after a failure. `group` orders the
//! calls within a group, and `recover` reads the log back.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use mutants::mutant;
use platform::tasks::mailbox::Receiver;
use platform::{Commit, Executor, Task};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use super::core::{SharedGroup, WalCore};
use super::frame::{
    BATCH_HEADER_BYTES, BatchEncoder, ChainedEntryId, ENTRY_OVERHEAD_BYTES, FRAME_HEADER_BYTES,
    FrameBody, MARKER_BYTES, padded,
};
use super::preallocate::Preallocator;
use super::segment::{LogSegment, SEGMENT_HEADER_BYTES};
use super::state::EntryLocation;
use super::types::{ChainHash, EntryId, LogRecord, WalError};
use crate::GroupId;

/// Size in bytes at which a batch stops accepting operations. Hashing and checksumming this much
/// blocks the executor for about 5 ms, a tenth of the shortest heartbeat interval. A single append
/// may exceed it.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// How long an updated Raft commit position waits to be written along with other log writes before
/// it gets a batch of its own.
const COMMITTED_IDLE: Duration = Duration::from_millis(200);

/// A callback that is invoked once with the result of an operation.
pub type CompletionCallback = Box<dyn FnOnce(Result<(), WalError>) + Send>;

/// A pending completion callback. If it is dropped without being completed, for example at runtime
/// shutdown, it reports that the log is closed.
pub struct Completion(Option<CompletionCallback>);

impl Completion {
    pub fn new(done: CompletionCallback) -> Self {
        Self(Some(done))
    }

    fn complete(mut self, outcome: Result<(), WalError>) {
        if let Some(done) = self.0.take() {
            done(outcome);
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if let Some(done) = self.0.take() {
            done(Err(WalError::Closed));
        }
    }
}

/// A change to one Raft group's log.
pub enum LogChange {
    Append(Vec<LogRecord>),
    Truncate(Option<EntryId>),
    Purge {
        upto: EntryId,
        chain: Option<ChainHash>,
    },
    Vote(Bytes),
    /// Rewrites all of the Raft group's entries at the end of the log, so that older segments can
    /// be removed.
    Relocate(Vec<LogRecord>),
    /// Removes every entry up to `last`, which is the end of the log, and the purge position too.
    Clear {
        last: EntryId,
    },
    /// Changes no log, but makes its batch the first of a new segment if that is preallocated.
    Roll,
    /// Changes no log, but starts the removal of unneeded segments.
    Collect,
}

/// A submitted change that is waiting to become durable.
pub struct PendingOperation {
    pub group: Arc<SharedGroup>,
    pub sequence: u64,
    pub change: LogChange,
    pub completion: Completion,
    /// The operation's share of the write queue, released when the operation completes.
    pub queue_permit: Option<OwnedSemaphorePermit>,
}

/// A request to the writer task.
pub enum WalRequest {
    Operation(PendingOperation),
    /// Saves a group's Raft commit position as part of the next batch.
    Committed(Arc<SharedGroup>, Bytes),
    /// Writes all pending operations and stops the task.
    Close(oneshot::Sender<()>),
}

impl LogChange {
    /// Returns an upper bound on the encoded size in bytes.
    fn bytes_max(&self) -> usize {
        match self {
            Self::Append(records) => entries_bytes(records),
            Self::Relocate(records) => padded(ENTRY_OVERHEAD_BYTES + 1) + entries_bytes(records),
            Self::Truncate(_) | Self::Purge { .. } => padded(ENTRY_OVERHEAD_BYTES + 1),
            Self::Vote(vote) => padded(FRAME_HEADER_BYTES + vote.len()),
            Self::Clear { .. } => 2 * padded(ENTRY_OVERHEAD_BYTES + 1),
            Self::Roll | Self::Collect => 0,
        }
    }

    fn removes(&self) -> bool {
        !matches!(self, Self::Append(_) | Self::Vote(_) | Self::Roll)
    }
}

fn entries_bytes(records: &[LogRecord]) -> usize {
    let entries = records.iter();
    entries.map(|record| padded(ENTRY_OVERHEAD_BYTES + record.payload.len())).sum()
}

pub struct WalWriter {
    pub core: Arc<WalCore>,
    pub requests: Receiver<WalRequest>,
    pub preallocator: Preallocator,
    pub executor: Executor,
    /// The segment being written. The next batch starts at `offset`.
    pub active: Arc<LogSegment>,
    pub offset: u64,
    /// The sequence number of the next batch.
    pub batch: u64,
    /// The task that preallocates the segment after the active one.
    pub next: Option<Task<io::Result<Arc<LogSegment>>>>,
    pub committed: BTreeMap<GroupId, (Arc<SharedGroup>, Bytes)>,
    /// The entries that the current batch copies out of older segments: their Raft group, first
    /// index and new locations.
    pub relocated: Vec<(Arc<SharedGroup>, u64, Vec<EntryLocation>)>,
    pub collector: Option<Task<()>>,
    pub closing: Option<oneshot::Sender<()>>,
}

impl WalWriter {
    /// Writes batches until the log is closed or fails, or every handle is dropped.
    pub async fn run(mut self) {
        self.publish_end();
        while let Some(operations) = self.collect_batch().await {
            if let Err(failure) = self.write(operations).await {
                self.fail(failure);
                break;
            }
        }
        self.requests.close();
        while let Some(mail) = self.requests.recv().await {
            self.reject(mail);
        }
        self.stop_background_tasks().await;
        if let Some(closing) = self.closing.take() {
            // The caller may have stopped waiting.
            let _ = closing.send(());
        }
    }

    /// Stops the background tasks. Afterward nothing accesses the directory, so the log can be
    /// reopened.
    async fn stop_background_tasks(&mut self) {
        if let Some(next) = self.next.take() {
            next.abort();
            // tidy: allow(dropped-error) the next startup removes an incomplete segment
            drop(next.await);
        }
        if let Some(collector) = self.collector.take() {
            // tidy: allow(dropped-error) the executor logs a panic
            drop(collector.await);
        }
    }

    /// Collects the operations for the next batch. The result is empty if only commit positions are
    /// pending, and `None` at shutdown.
    async fn collect_batch(&mut self) -> Option<Vec<PendingOperation>> {
        let mut operations = Vec::new();
        let mut bytes = 0;
        loop {
            let mail = if operations.is_empty() {
                match self.wait().await {
                    WaitOutcome::Request(mail) => Some(mail),
                    WaitOutcome::Idle => return Some(operations),
                    WaitOutcome::Closed => {
                        return (!self.committed.is_empty()).then_some(operations);
                    }
                }
            } else {
                self.requests.try_recv()
            };
            match mail {
                None => return Some(operations),
                Some(WalRequest::Committed(group, committed)) => {
                    self.committed.insert(group.id, (group, committed));
                }
                Some(WalRequest::Close(closing)) => {
                    self.closing = Some(closing);
                    self.requests.close();
                }
                Some(WalRequest::Operation(operation)) => {
                    bytes += operation.change.bytes_max();
                    operations.push(operation);
                    if bytes >= BATCH_BYTES_MAX {
                        return Some(operations);
                    }
                }
            }
        }
    }

    async fn wait(&mut self) -> WaitOutcome {
        let received = if self.committed.is_empty() {
            self.requests.recv().await
        } else {
            match tokio::time::timeout(COMMITTED_IDLE, self.requests.recv()).await {
                Ok(received) => received,
                Err(_) => return WaitOutcome::Idle,
            }
        };
        received.map_or(WaitOutcome::Closed, WaitOutcome::Request)
    }

    async fn write(&mut self, mut operations: Vec<PendingOperation>) -> Result<(), WriteFailure> {
        let removes = operations.iter().any(|operation| operation.change.removes());
        let bytes_max = self.bytes_max(&operations);
        // An early roll never waits for the next segment, because every group would wait with it.
        let rolls = operations.iter().any(|operation| matches!(operation.change, LogChange::Roll))
            && self.next.as_ref().is_some_and(|next| next.is_finished());
        self.core.is_rolling.store(true, Ordering::Relaxed);
        let made = self.ensure_space(bytes_max, rolls).await;
        self.core.is_rolling.store(false, Ordering::Relaxed);
        if let Err(error) = made {
            return Err(WriteFailure { error, operations });
        }
        let batch = self.encode(&operations, bytes_max);
        let encoder = self.encoder();
        let bytes = batch.len() as u64;
        let commit = Commit { offset: self.offset, bytes: batch.into(), trailer: encoder.marker() };
        if mutant!(AckBeforeSync) {
            self.acknowledge(std::mem::take(&mut operations));
        }
        let started = Instant::now();
        if !mutant!(AckWithoutWrite)
            && let Err(error) = self.active.file.commit(commit).await
        {
            return Err(WriteFailure { error, operations });
        }
        self.core.metrics.fsync.observe(started.elapsed().as_secs_f64());
        self.offset += bytes + MARKER_BYTES as u64;
        self.publish_end();
        self.core.position.set(self.batch);
        self.batch += 1;
        for (group, first, locations) in std::mem::take(&mut self.relocated) {
            group.state.lock().written.update_locations(first, &locations);
        }
        self.acknowledge(operations);
        if removes {
            self.collect_garbage();
        }
        Ok(())
    }

    fn publish_end(&self) {
        let free_bytes = self.active.bytes.saturating_sub(self.offset);
        (self.core.active_free_bytes).store(free_bytes, Ordering::Relaxed);
        *self.core.synced_end.lock() = (self.active.number, self.offset);
    }

    /// Marks `operations` as durable and acknowledges them.
    fn acknowledge(&self, operations: Vec<PendingOperation>) {
        let cache_bytes = self.core.options.cache_bytes;
        for operation in operations {
            // Release the lock before the callback runs, because the callback may take it
            // immediately.
            operation.group.state.lock().cache.mark_durable(operation.sequence, cache_bytes);
            drop(operation.queue_permit);
            operation.completion.complete(Ok(()));
        }
    }

    fn bytes_max(&self, operations: &[PendingOperation]) -> usize {
        let committed =
            self.committed.values().map(|(_, bytes)| padded(FRAME_HEADER_BYTES + bytes.len()));
        let changes = operations.iter().map(|operation| operation.change.bytes_max());
        BATCH_HEADER_BYTES + changes.chain(committed).sum::<usize>()
    }

    /// Ensures that a batch fits in the active segment, rolling to the next segment if necessary
    /// or if `rolls`.
    ///
    /// For a batch larger than a segment, the segment is extended before anything is written.
    /// Extending can wait out a full disk, whereas a failed write would permanently fail the log.
    async fn ensure_space(&mut self, bytes_max: usize, rolls: bool) -> io::Result<()> {
        let bytes = (bytes_max + MARKER_BYTES) as u64;
        if self.offset > SEGMENT_HEADER_BYTES as u64 {
            if !rolls && self.offset + bytes <= self.active.bytes {
                return Ok(());
            }
            self.roll().await?;
        }
        let end = self.offset + bytes + self.summaries_bytes();
        if end <= self.active.bytes {
            return Ok(());
        }
        // Let the preallocation finish first. Only one allocation may run at a time, or the
        // reported `NoSpace` health could be wrong.
        let next = self.next_segment().await?;
        self.next = Some(self.executor.spawn("wal-ready", async { Ok(next) }));
        self.preallocator.extend(&self.active, end).await
    }

    fn encode(&mut self, operations: &[PendingOperation], bytes_max: usize) -> Vec<u8> {
        let mut batch = Vec::with_capacity(bytes_max);
        batch.resize(BATCH_HEADER_BYTES, 0);
        let encoder = self.encoder();
        if self.offset == SEGMENT_HEADER_BYTES as u64 {
            self.put_summaries(encoder, &mut batch);
        }
        for (group, committed) in std::mem::take(&mut self.committed).into_values() {
            encoder.put(&mut batch, group.id, &FrameBody::Committed(committed.clone()));
            group.state.lock().written.set_committed(committed);
        }
        for operation in operations {
            self.put(encoder, &mut batch, operation);
        }
        encoder.put_batch_header(&mut batch);
        batch
    }

    fn encoder(&self) -> BatchEncoder {
        BatchEncoder { salt: self.active.salt, batch: self.batch }
    }

    /// Writes a summary of every Raft group's log at the start of a segment, so that recovery does
    /// not need older segments and they can be removed.
    fn put_summaries(&self, encoder: BatchEncoder, batch: &mut Vec<u8>) {
        for group in self.core.all_groups() {
            let state = group.state.lock();
            if state.written.is_known() {
                encoder.put(batch, group.id, &FrameBody::State(state.written.summary()));
            }
        }
    }

    /// Returns the encoded size of the summaries of all Raft groups' logs, which go in a segment's
    /// first batch.
    fn summaries_bytes(&self) -> u64 {
        let mut summaries = Vec::new();
        self.put_summaries(self.encoder(), &mut summaries);
        summaries.len() as u64
    }

    fn put(&mut self, encoder: BatchEncoder, batch: &mut Vec<u8>, operation: &PendingOperation) {
        let group = operation.group.id;
        match &operation.change {
            LogChange::Append(records) => {
                self.put_entries(encoder, batch, &operation.group, records)
            }
            LogChange::Truncate(keep) => {
                let mut state = operation.group.state.lock();
                let keep = keep.map(|id| ChainedEntryId {
                    id,
                    chain: state.written.chain(id.index).unwrap_or_default(),
                });
                state.written.truncate(keep);
                encoder.put(batch, group, &FrameBody::Truncate { keep });
            }
            LogChange::Purge { upto, chain } => {
                let mut state = operation.group.state.lock();
                let chain = state.written.chain(upto.index).or(*chain).unwrap_or_default();
                let upto = ChainedEntryId { id: *upto, chain };
                state.written.purge(upto);
                encoder.put(batch, group, &FrameBody::Purge { upto });
            }
            LogChange::Relocate(records) => {
                self.put_relocated(encoder, batch, &operation.group, records)
            }
            LogChange::Clear { last } => {
                let mut state = operation.group.state.lock();
                let upto = ChainedEntryId { id: *last, chain: state.written.tail_chain() };
                state.written.purge(upto);
                encoder.put(batch, group, &FrameBody::Purge { upto });
                state.written.truncate(None);
                encoder.put(batch, group, &FrameBody::Truncate { keep: None });
            }
            LogChange::Roll | LogChange::Collect => {}
            LogChange::Vote(vote) => {
                operation.group.state.lock().written.set_vote(vote.clone());
                encoder.put(batch, group, &FrameBody::Vote(vote.clone()));
            }
        }
    }

    /// Encodes entries into the batch and records their locations. Until the batch is durable,
    /// readers get these entries from the cache.
    fn put_entries(
        &self,
        encoder: BatchEncoder,
        batch: &mut Vec<u8>,
        group: &SharedGroup,
        records: &[LogRecord],
    ) {
        let mut chain = group.state.lock().written.tail_chain();
        let mut locations = Vec::with_capacity(records.len());
        for record in records {
            let term = if mutant!(ChainWithoutTerm) { 0 } else { record.term };
            chain = chain.next(term, record.index, &record.payload);
            let location = self.put_entry(encoder, group.id, batch, record, chain);
            locations.push((record.id(), location));
        }
        let mut state = group.state.lock();
        locations.into_iter().for_each(|(id, location)| state.written.append(id, location));
    }

    /// Encodes one entry into the batch and returns the location that it will have in the segment.
    fn put_entry(
        &self,
        encoder: BatchEncoder,
        group: GroupId,
        batch: &mut Vec<u8>,
        record: &LogRecord,
        chain: ChainHash,
    ) -> EntryLocation {
        let offset = self.offset + batch.len() as u64;
        let at = ChainedEntryId { id: record.id(), chain };
        encoder.put_entry(batch, group, &at, &record.payload);
        EntryLocation {
            segment: self.active.number,
            offset: offset as u32,
            bytes: (ENTRY_OVERHEAD_BYTES + record.payload.len()) as u32,
            chain,
        }
    }

    /// Moves a Raft group's entries out of older segments by writing a truncation to before its
    /// first entry, followed by the same entries.
    ///
    /// Both are in one batch, so replay produces an unchanged log. Nothing is written if the log
    /// has changed since the entries were read.
    fn put_relocated(
        &mut self,
        encoder: BatchEncoder,
        batch: &mut Vec<u8>,
        group: &Arc<SharedGroup>,
        records: &[LogRecord],
    ) {
        let Some((before, chains)) = group.state.lock().written.chains_if_complete(records) else {
            return;
        };
        self.core.relocated_into.store(self.active.number, Ordering::Relaxed);
        encoder.put(batch, group.id, &FrameBody::Truncate { keep: before });
        let entries = records.iter().zip(chains);
        let locations = entries
            .map(|(record, chain)| self.put_entry(encoder, group.id, batch, record, chain))
            .collect();
        if let Some(first) = records.first() {
            self.relocated.push((group.clone(), first.index, locations));
        }
    }

    /// Waits for the next segment to be preallocated and returns it.
    async fn next_segment(&mut self) -> io::Result<Arc<LogSegment>> {
        let next = self
            .next
            .take()
            .unwrap_or_else(|| self.preallocator.start(&self.executor, self.active.number + 1));
        next.await.map_err(io::Error::other)?
    }

    async fn roll(&mut self) -> io::Result<()> {
        let segment = self.next_segment().await?;
        self.core.segments.lock().insert(segment.number, segment.clone());
        self.offset = SEGMENT_HEADER_BYTES as u64;
        self.next = Some(self.preallocator.start(&self.executor, segment.number + 1));
        self.active = segment;
        Ok(())
    }

    /// Starts a background task that removes the segments no Raft group needs, oldest first. They
    /// are moved to the audit journal if it is enabled.
    fn collect_garbage(&mut self) {
        if self.collector.as_ref().is_some_and(|running| !running.is_finished()) {
            return; // The next purge, truncation or relocation triggers another collection.
        }
        let needed =
            self.core.oldest_needed_segment().unwrap_or(self.active.number).min(self.active.number);
        let mut segments = self.core.segments.lock();
        let kept = segments.split_off(&needed);
        let unneeded = std::mem::replace(&mut *segments, kept);
        drop(segments);
        if unneeded.is_empty() {
            return;
        }
        let (disk, dir) = (self.preallocator.disk.clone(), self.preallocator.dir.clone());
        let core = self.core.clone();
        self.collector = Some(self.executor.spawn("wal-collect", async move {
            for segment in unneeded.into_values() {
                // Sync each removal separately, because a gap between segments would look like data
                // loss.
                let result = match &core.journal {
                    Some(journal) => journal.retire_segment(&segment).await,
                    None => {
                        let removed = disk.remove(&segment.path).await;
                        removed.and(disk.sync_dir(&dir).await)
                    }
                };
                if let Err(error) = result {
                    tracing::warn!(%error, "failed to remove an unneeded log segment; it will be retried after the next restart");
                    return;
                }
            }
        }));
    }

    fn fail(&mut self, failure: WriteFailure) {
        let WriteFailure { error, operations } = failure;
        self.core.fail(&error.to_string());
        tracing::error!(%error, waiting = operations.len(), "the write-ahead log has failed and no longer accepts writes");
        for operation in operations {
            operation.completion.complete(Err(self.core.shutdown_error()));
        }
    }

    fn reject(&mut self, mail: WalRequest) {
        match mail {
            WalRequest::Operation(operation) => {
                operation.completion.complete(Err(self.core.shutdown_error()))
            }
            WalRequest::Committed(..) => {}
            WalRequest::Close(closing) => self.closing = Some(closing),
        }
    }
}

/// A fatal I/O error and the operations that were waiting on the failed write.
struct WriteFailure {
    error: io::Error,
    operations: Vec<PendingOperation>,
}

enum WaitOutcome {
    Request(WalRequest),
    /// No request arrived before the timeout, and updated Raft commit positions are waiting to be
    /// written.
    Idle,
    Closed,
}
