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
use mutants::{Mutant, planted};
use runtime::mailbox::Receiver;
use runtime::{Commit, Lane, Task};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use super::core::{Core, Group};
use super::frame::{
    BATCH_HEAD_BYTES, Base, Body, ENTRY_BYTES, HEAD_BYTES, MARKER_BYTES, Stamp, padded,
};
use super::prepare::Preparer;
use super::segment::{SEGMENT_HEAD_BYTES, Segment};
use super::state::Place;
use super::types::{Chain, EntryId, Record, WalError};
use crate::GroupId;

/// Size in bytes at which a batch stops accepting operations. Hashing and checksumming this much
/// blocks the executor for about 5 ms, a tenth of the shortest heartbeat interval. A single append
/// may exceed it.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// How long a commit position waits to piggyback on a batch before it is written in a batch of its
/// own.
const COMMITTED_IDLE: Duration = Duration::from_millis(200);

/// A callback that is invoked once with the result of an operation.
pub type Done = Box<dyn FnOnce(Result<(), WalError>) + Send>;

/// A pending completion callback. If it is dropped without being completed, for example at runtime
/// shutdown, it reports that the log is closed.
pub struct Answer(Option<Done>);

impl Answer {
    pub fn owed(done: Done) -> Self {
        Self(Some(done))
    }

    fn give(mut self, outcome: Result<(), WalError>) {
        if let Some(done) = self.0.take() {
            done(outcome);
        }
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        if let Some(done) = self.0.take() {
            done(Err(WalError::Closed));
        }
    }
}

/// A change to one group's log.
pub enum Work {
    Append(Vec<Record>),
    Truncate(Option<EntryId>),
    Purge {
        upto: EntryId,
        chain: Option<Chain>,
    },
    Vote(Bytes),
    /// Rewrites all of the group's entries so that older segments can be removed.
    Carry(Vec<Record>),
}

/// A submitted change that is waiting to become durable.
pub struct Operation {
    pub group: Arc<Group>,
    pub ticket: u64,
    pub work: Work,
    pub answer: Answer,
    /// The operation's share of the write queue, released when the operation completes.
    pub room: Option<OwnedSemaphorePermit>,
}

/// A request to the writer task.
pub enum Mail {
    Operation(Operation),
    /// Saves a commit position as part of the next batch.
    Committed(Arc<Group>, Bytes),
    /// Writes all pending operations and stops the task.
    Close(oneshot::Sender<()>),
}

impl Work {
    /// Returns an upper bound on the encoded size in bytes.
    fn bytes_max(&self) -> usize {
        match self {
            Self::Append(records) => entries_bytes(records),
            Self::Carry(records) => padded(ENTRY_BYTES + 1) + entries_bytes(records),
            Self::Truncate(_) | Self::Purge { .. } => padded(ENTRY_BYTES + 1),
            Self::Vote(vote) => padded(HEAD_BYTES + vote.len()),
        }
    }

    fn removes(&self) -> bool {
        matches!(
            self,
            Self::Truncate(_) | Self::Purge { .. } | Self::Carry(_)
        )
    }
}

fn entries_bytes(records: &[Record]) -> usize {
    let entries = records.iter();
    entries
        .map(|record| padded(ENTRY_BYTES + record.payload.len()))
        .sum()
}

pub struct Writer {
    pub core: Arc<Core>,
    pub mail: Receiver<Mail>,
    pub preparer: Preparer,
    pub lane: Lane,
    /// The segment being written. The next batch starts at `offset`.
    pub active: Arc<Segment>,
    pub offset: u64,
    /// The sequence number of the next batch.
    pub batch: u64,
    /// The task that preallocates the segment after the active one.
    pub next: Option<Task<io::Result<Arc<Segment>>>>,
    pub committed: BTreeMap<GroupId, (Arc<Group>, Bytes)>,
    /// The entries rewritten in the current batch: their group, first index and new locations.
    pub carried: Vec<(Arc<Group>, u64, Vec<Place>)>,
    pub collector: Option<Task<()>>,
    pub closing: Option<oneshot::Sender<()>>,
}

impl Writer {
    /// Writes batches until the log is closed or fails, or every handle is dropped.
    pub async fn run(mut self) {
        while let Some(operations) = self.gather().await {
            if let Err(failure) = self.write(operations).await {
                self.fail(failure);
                break;
            }
        }
        self.mail.close();
        while let Some(mail) = self.mail.recv().await {
            self.refuse(mail);
        }
        self.end_tasks().await;
        if let Some(closing) = self.closing.take() {
            // The caller may have stopped waiting.
            let _ = closing.send(());
        }
    }

    /// Stops the background tasks. Afterward nothing accesses the directory, so the log can be
    /// reopened.
    async fn end_tasks(&mut self) {
        if let Some(next) = self.next.take() {
            next.abort();
            // It does not matter whether the task was aborted or finished: an incomplete segment is
            // removed at the next startup.
            drop(next.await);
        }
        if let Some(collector) = self.collector.take() {
            drop(collector.await);
        }
    }

    /// Collects the operations for the next batch. The result is empty if only commit positions are
    /// pending, and `None` at shutdown.
    async fn gather(&mut self) -> Option<Vec<Operation>> {
        let mut operations = Vec::new();
        let mut bytes = 0;
        loop {
            let mail = match operations.is_empty() {
                true => match self.wait().await {
                    Waited::Mail(mail) => Some(mail),
                    Waited::Idle => return Some(operations),
                    Waited::End => return (!self.committed.is_empty()).then_some(operations),
                },
                false => self.mail.try_recv(),
            };
            match mail {
                None => return Some(operations),
                Some(Mail::Committed(group, committed)) => {
                    self.committed.insert(group.id, (group, committed));
                }
                Some(Mail::Close(closing)) => {
                    self.closing = Some(closing);
                    self.mail.close();
                }
                Some(Mail::Operation(operation)) => {
                    bytes += operation.work.bytes_max();
                    operations.push(operation);
                    if bytes >= BATCH_BYTES_MAX {
                        return Some(operations);
                    }
                }
            }
        }
    }

    async fn wait(&mut self) -> Waited {
        let received = match self.committed.is_empty() {
            true => self.mail.recv().await,
            false => match tokio::time::timeout(COMMITTED_IDLE, self.mail.recv()).await {
                Ok(received) => received,
                Err(_) => return Waited::Idle,
            },
        };
        received.map_or(Waited::End, Waited::Mail)
    }

    async fn write(&mut self, mut operations: Vec<Operation>) -> Result<(), Failure> {
        let removes = operations.iter().any(|operation| operation.work.removes());
        let bytes_max = self.bytes_max(&operations);
        self.core.is_rolling.store(true, Ordering::Relaxed);
        let made = self.make_room(bytes_max).await;
        self.core.is_rolling.store(false, Ordering::Relaxed);
        if let Err(error) = made {
            return Err(Failure { error, operations });
        }
        let batch = self.encode(&operations, bytes_max);
        let stamp = self.stamp();
        let bytes = batch.len() as u64;
        let commit = Commit {
            offset: self.offset,
            bytes: batch.into(),
            trailer: stamp.marker(),
        };
        if planted(Mutant::AckBeforeSync) {
            self.settle(std::mem::take(&mut operations));
        }
        let begun = Instant::now();
        if !planted(Mutant::AckWithoutWrite)
            && let Err(error) = self.active.file.commit(commit).await
        {
            return Err(Failure { error, operations });
        }
        self.core.metrics.fsync.count(begun.elapsed());
        self.offset += bytes + MARKER_BYTES as u64;
        self.batch += 1;
        for (group, first, places) in std::mem::take(&mut self.carried) {
            group.state.lock().written.moved(first, &places);
        }
        self.settle(operations);
        if removes {
            self.collect();
        }
        Ok(())
    }

    /// Marks `operations` as durable and acknowledges them.
    fn settle(&self, operations: Vec<Operation>) {
        let cache_bytes = self.core.options.cache_bytes;
        for operation in operations {
            // Release the lock before the callback runs, because the callback may take it
            // immediately.
            operation
                .group
                .state
                .lock()
                .cache
                .settle(operation.ticket, cache_bytes);
            drop(operation.room);
            operation.answer.give(Ok(()));
        }
    }

    fn bytes_max(&self, operations: &[Operation]) -> usize {
        let committed = self
            .committed
            .values()
            .map(|(_, bytes)| padded(HEAD_BYTES + bytes.len()));
        let works = operations
            .iter()
            .map(|operation| operation.work.bytes_max());
        BATCH_HEAD_BYTES + works.chain(committed).sum::<usize>()
    }

    /// Ensures that a batch fits in the active segment, rolling to the next segment if necessary.
    ///
    /// For a batch larger than a segment, the segment is extended before anything is written.
    /// Extending can wait out a full disk, whereas a failed write would permanently fail the log.
    async fn make_room(&mut self, bytes_max: usize) -> io::Result<()> {
        let bytes = (bytes_max + MARKER_BYTES) as u64;
        if self.offset > SEGMENT_HEAD_BYTES as u64 {
            if self.offset + bytes <= self.active.bytes {
                return Ok(());
            }
            self.roll().await?;
        }
        let end = self.offset + bytes + self.restated_bytes();
        if end <= self.active.bytes {
            return Ok(());
        }
        // Let the preallocation finish first. Only one allocation may run at a time, or the
        // reported `NoSpace` health could be wrong.
        let next = self.prepared().await?;
        self.next = Some(self.lane.spawn("wal-ready", async { Ok(next) }));
        self.preparer.lengthen(&self.active, end).await
    }

    fn encode(&mut self, operations: &[Operation], bytes_max: usize) -> Vec<u8> {
        let mut batch = Vec::with_capacity(bytes_max);
        batch.resize(BATCH_HEAD_BYTES, 0);
        let stamp = self.stamp();
        if self.offset == SEGMENT_HEAD_BYTES as u64 {
            self.restate(stamp, &mut batch);
        }
        for (group, committed) in std::mem::take(&mut self.committed).into_values() {
            stamp.put(&mut batch, group.id, &Body::Committed(committed.clone()));
            group.state.lock().written.set_committed(committed);
        }
        for operation in operations {
            self.put(stamp, &mut batch, operation);
        }
        stamp.put_batch_head(&mut batch);
        batch
    }

    fn stamp(&self) -> Stamp {
        Stamp {
            salt: self.active.salt,
            batch: self.batch,
        }
    }

    /// Writes a summary of every group at the start of a segment, so that older segments can be
    /// removed.
    fn restate(&self, stamp: Stamp, batch: &mut Vec<u8>) {
        for group in self.core.all_groups() {
            let state = group.state.lock();
            if state.written.is_known() {
                stamp.put(batch, group.id, &Body::State(state.written.restated()));
            }
        }
    }

    /// Returns the encoded size of the group summaries in a segment's first batch.
    fn restated_bytes(&self) -> u64 {
        let mut restated = Vec::new();
        self.restate(self.stamp(), &mut restated);
        restated.len() as u64
    }

    fn put(&mut self, stamp: Stamp, batch: &mut Vec<u8>, operation: &Operation) {
        let group = operation.group.id;
        match &operation.work {
            Work::Append(records) => self.put_entries(stamp, batch, &operation.group, records),
            Work::Truncate(keep) => {
                let mut state = operation.group.state.lock();
                let keep = keep.map(|id| Base {
                    id,
                    chain: state.written.chain(id.index).unwrap_or_default(),
                });
                state.written.truncate(keep);
                stamp.put(batch, group, &Body::Truncate { keep });
            }
            Work::Purge { upto, chain } => {
                let mut state = operation.group.state.lock();
                let chain = state
                    .written
                    .chain(upto.index)
                    .or(*chain)
                    .unwrap_or_default();
                let upto = Base { id: *upto, chain };
                state.written.purge(upto);
                stamp.put(batch, group, &Body::Purge { upto });
            }
            Work::Carry(records) => self.put_again(stamp, batch, &operation.group, records),
            Work::Vote(vote) => {
                operation.group.state.lock().written.set_vote(vote.clone());
                stamp.put(batch, group, &Body::Vote(vote.clone()));
            }
        }
    }

    /// Encodes entries into the batch and records their locations. Until the batch is durable,
    /// readers get these entries from the cache.
    fn put_entries(&self, stamp: Stamp, batch: &mut Vec<u8>, group: &Group, records: &[Record]) {
        let mut chain = group.state.lock().written.tail_chain();
        let mut places = Vec::with_capacity(records.len());
        for record in records {
            let term = match planted(Mutant::ChainWithoutTerm) {
                true => 0,
                false => record.term,
            };
            chain = chain.next(term, record.index, &record.payload);
            let place = self.put_entry((stamp, group.id), batch, record, chain);
            places.push((record.id(), place));
        }
        let mut state = group.state.lock();
        places
            .into_iter()
            .for_each(|(id, place)| state.written.append(id, place));
    }

    /// Encodes one entry into the batch and returns the location that it will have in the segment.
    fn put_entry(
        &self,
        (stamp, group): (Stamp, GroupId),
        batch: &mut Vec<u8>,
        record: &Record,
        chain: Chain,
    ) -> Place {
        let offset = self.offset + batch.len() as u64;
        let at = Base {
            id: record.id(),
            chain,
        };
        stamp.put_entry(batch, group, &at, &record.payload);
        Place {
            segment: self.active.number,
            offset: offset as u32,
            bytes: (ENTRY_BYTES + record.payload.len()) as u32,
            chain,
        }
    }

    /// Relocates a group's entries by writing a truncation to before its first entry, followed by
    /// the same entries.
    ///
    /// Both are in one batch, so replay produces an unchanged log. Nothing is written if the log
    /// has changed since the entries were read.
    fn put_again(
        &mut self,
        stamp: Stamp,
        batch: &mut Vec<u8>,
        group: &Arc<Group>,
        records: &[Record],
    ) {
        let Some((before, chains)) = group.state.lock().written.whole(records) else {
            return;
        };
        stamp.put(batch, group.id, &Body::Truncate { keep: before });
        let entries = records.iter().zip(chains);
        let places = entries
            .map(|(record, chain)| self.put_entry((stamp, group.id), batch, record, chain))
            .collect();
        if let Some(first) = records.first() {
            self.carried.push((group.clone(), first.index, places));
        }
    }

    /// Waits for the next segment to be preallocated and returns it.
    async fn prepared(&mut self) -> io::Result<Arc<Segment>> {
        let next = self
            .next
            .take()
            .unwrap_or_else(|| self.preparer.start(&self.lane, self.active.number + 1));
        next.await.map_err(io::Error::other)?
    }

    async fn roll(&mut self) -> io::Result<()> {
        let segment = self.prepared().await?;
        self.core
            .segments
            .lock()
            .insert(segment.number, segment.clone());
        self.offset = SEGMENT_HEAD_BYTES as u64;
        self.next = Some(self.preparer.start(&self.lane, segment.number + 1));
        self.active = segment;
        Ok(())
    }

    /// Starts a background task that removes the segments no group needs, oldest first. They are
    /// moved to the journal if there is one.
    fn collect(&mut self) {
        if self
            .collector
            .as_ref()
            .is_some_and(|running| !running.is_finished())
        {
            return; // The next purge, truncation or relocation triggers another collection.
        }
        let needed = self
            .core
            .oldest_needed()
            .unwrap_or(self.active.number)
            .min(self.active.number);
        let mut segments = self.core.segments.lock();
        let kept = segments.split_off(&needed);
        let gone = std::mem::replace(&mut *segments, kept);
        drop(segments);
        if gone.is_empty() {
            return;
        }
        let (disk, dir) = (self.preparer.disk.clone(), self.preparer.dir.clone());
        let core = self.core.clone();
        self.collector = Some(self.lane.spawn("wal-collect", async move {
            for segment in gone.into_values() {
                // Sync each removal separately, because a gap between segments would look like data
                // loss.
                let left = match &core.journal {
                    Some(journal) => journal.take(&segment).await,
                    None => {
                        let removed = disk.remove(&segment.path).await;
                        removed.and(disk.sync_dir(&dir).await)
                    }
                };
                if let Err(error) = left {
                    tracing::warn!(%error, "failed to remove an unneeded log segment; it will be retried after the next restart");
                    return;
                }
            }
        }));
    }

    fn fail(&mut self, failure: Failure) {
        let Failure { error, operations } = failure;
        self.core.fail(&error.to_string());
        tracing::error!(%error, waiting = operations.len(), "the write-ahead log has failed and no longer accepts writes");
        for operation in operations {
            operation.answer.give(Err(self.core.end()));
        }
    }

    fn refuse(&mut self, mail: Mail) {
        match mail {
            Mail::Operation(operation) => operation.answer.give(Err(self.core.end())),
            Mail::Committed(..) => {}
            Mail::Close(closing) => self.closing = Some(closing),
        }
    }
}

/// A fatal I/O error and the operations that were waiting on the failed write.
struct Failure {
    error: io::Error,
    operations: Vec<Operation>,
}

enum Waited {
    Mail(Mail),
    /// No request arrived before the timeout, and commit positions are waiting to be written.
    Idle,
    End,
}
