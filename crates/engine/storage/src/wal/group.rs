//! The handle through which one Raft group reads and writes its log.
//!
//! Invariant: a group's writes reach the log in the order in which they updated its in-memory view.
//! Reads return verified entries or an error. Batching is in `writer`.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use platform::tasks::mailbox::Sender;
use tokio::sync::{Semaphore, oneshot};

use super::core::{SharedGroup, WalCore};
use super::frame::{FrameBody, parse};
use super::segment::LogSegment;
use super::state::{EntryLocation, GroupLogState};
use super::types::{
    ChainHash, EntryId, EntryStorage, LogRecord, PAYLOAD_BYTES_MAX, WalError, WalHealth,
};
use super::writer::{Completion, CompletionCallback, LogChange, PendingOperation, WalRequest};
use crate::GroupId;

/// Maximum size of one segment read. It is large enough to fetch a group's nearby entries in few
/// reads, and it limits how much of other groups' interleaved data is read.
const READ_SPAN_BYTES_MAX: u64 = 1 << 20;
/// The number of bytes that an operation counts against the write queue limit, in addition to its
/// payload.
const OPERATION_OVERHEAD_BYTES: usize = 64;

/// The log and vote of one Raft group. Cheap to clone.
///
/// Writes take effect in the order in which they obtain space in the write queue. A caller that
/// needs a specific order must await each call before making the next.
#[derive(Clone)]
pub struct GroupLog {
    pub(super) group: Arc<SharedGroup>,
    pub(super) core: Arc<WalCore>,
    pub(super) requests: Sender<WalRequest>,
    pub(super) queue_permits: Arc<Semaphore>,
}

/// The next step of a read: finish, return cached entries or read from a segment.
enum ReadStep {
    End,
    Cached(Vec<LogRecord>),
    Disk { segment: Arc<LogSegment>, first: u64, locations: Vec<EntryLocation> },
}

impl GroupLog {
    /// Returns the ID of the group.
    pub fn id(&self) -> GroupId {
        self.group.id
    }

    /// Returns true if the disk is full, and less than a quarter of the last preallocated segment
    /// is left. Entries that are already in flight still fit, so a leader that stops proposing now
    /// leaves no write in doubt.
    pub fn is_full(&self) -> bool {
        self.is_full_within(self.core.options.segment_bytes / 4)
    }

    /// Returns true if the log [is full](Self::is_full), and the writes that may use that quarter
    /// have left only what elections need.
    pub fn is_reserve_used_up(&self) -> bool {
        self.is_full_within(self.core.options.segment_bytes / 32)
    }

    fn is_full_within(&self, reserve_bytes: u64) -> bool {
        let is_low = self.core.active_free_bytes.load(Ordering::Relaxed) < reserve_bytes;
        (is_low || self.core.is_rolling.load(Ordering::Relaxed))
            && matches!(*self.core.health.borrow(), WalHealth::NoSpace { .. })
    }

    /// Returns the ID of the last entry, or of the last purged entry if no entry follows it.
    pub fn last(&self) -> Option<EntryId> {
        self.group.state.lock().view.last
    }

    /// Returns the ID of the last purged entry.
    pub fn purged(&self) -> Option<EntryId> {
        self.group.state.lock().view.purged
    }

    /// Returns the ID of the entry at `index` if it is in the log or is the last purged entry.
    pub fn entry_id(&self, index: u64) -> Option<EntryId> {
        self.group.state.lock().view.entry_id(index)
    }

    /// Returns the ID of the entry at `index` like `entry_id`, but only if the entry is durable.
    pub fn durable_id(&self, index: u64) -> Option<EntryId> {
        let state = self.group.state.lock();
        let retained = state.view.entry_id(index);
        retained.filter(|_| state.cache.is_durable(index))
    }

    /// Returns the most recently saved vote.
    pub fn vote(&self) -> Option<Bytes> {
        self.group.state.lock().view.vote.clone()
    }

    /// Returns the most recently saved commit position.
    pub fn committed(&self) -> Option<Bytes> {
        self.group.state.lock().view.committed.clone()
    }

    /// Returns the log's running hash over all entries up to `index`. Returns `None` if the entry
    /// does not exist, has not been written yet, or was purged and is not the last purged entry.
    pub fn chain(&self, index: u64) -> Option<ChainHash> {
        let state = self.group.state.lock();
        state.view.entry_id(index).and_then(|_| state.written.chain(index))
    }

    /// Returns where the entry at `index` is stored, whether or not it is durable yet.
    pub fn entry_storage(&self, index: u64) -> EntryStorage {
        let location = {
            let state = self.group.state.lock();
            if state.view.purged.is_some_and(|purged| index <= purged.index) {
                return EntryStorage::Purged;
            }
            let retained = state.view.entry_id(index);
            retained.and_then(|_| state.written.location(index))
        };
        let segment =
            location.and_then(|location| Some((location, self.core.segment(location.segment)?)));
        match segment {
            None => EntryStorage::Missing,
            Some((location, segment)) => EntryStorage::Stored {
                file: segment.path.clone(),
                offset: u64::from(location.offset),
                bytes: u64::from(location.bytes),
                chain: location.chain,
            },
        }
    }

    /// Appends entries directly after the last one, waiting for space in the write queue if
    /// necessary.
    ///
    /// The entries are readable when this returns. `done` is called exactly once, when they are
    /// durable or have permanently failed. It is not called if this method returns an error.
    pub async fn append(
        &self,
        records: Vec<LogRecord>,
        done: impl FnOnce(Result<(), WalError>) + Send + 'static,
    ) -> Result<(), WalError> {
        let bytes =
            records.iter().map(|record| record.payload.len() + OPERATION_OVERHEAD_BYTES).sum();
        if let Some(record) = records.iter().find(|record| record.payload.len() > PAYLOAD_BYTES_MAX)
        {
            return Err(
                self.invalid_append_error(record.index, "the payload exceeds the size limit")
            );
        }
        self.submit(bytes, Box::new(done), |state, sequence| {
            let mut next = state.view.next_index();
            for record in &records {
                if next.is_some_and(|next| next != record.index) {
                    return Err(self.invalid_append_error(
                        record.index,
                        "the index does not follow the previous entry",
                    ));
                }
                next = Some(record.index + 1);
            }
            for record in &records {
                state.view.append(record.id());
                state.cache.push(record.clone(), sequence);
            }
            Ok(LogChange::Append(records))
        })
        .await
    }

    /// Removes all entries after index `keep`, or all unpurged entries if it is `None`. The change
    /// is durable when this returns.
    pub async fn truncate_after(&self, keep: Option<u64>) -> Result<(), WalError> {
        self.submit_and_wait(OPERATION_OVERHEAD_BYTES, |state| {
            let keep = match keep.and_then(|index| state.view.entry_id(index)) {
                None if keep
                    .is_some_and(|keep| state.view.last.is_some_and(|last| last.index <= keep)) =>
                {
                    state.view.last
                }
                found => found.or(state.view.purged),
            };
            state.truncations += 1;
            state.view.truncate(keep);
            state.cache.truncate(keep);
            LogChange::Truncate(keep)
        })
        .await
    }

    /// Removes all entries up to and including `upto`. The change is durable when this returns.
    ///
    /// If `upto` is beyond the end of the log, as it is after installing a snapshot from the
    /// leader, `chain` must be the log's running hash that the snapshot records.
    pub async fn purge(&self, upto: EntryId, chain: Option<ChainHash>) -> Result<(), WalError> {
        if self.purged().is_some_and(|purged| purged.index >= upto.index) {
            return self.core.check_not_failed();
        }
        self.submit_and_wait(OPERATION_OVERHEAD_BYTES, |state| {
            state.view.purge(upto);
            state.cache.purge(upto);
            LogChange::Purge { upto, chain }
        })
        .await
    }

    /// Atomically and durably empties the log of a group that this node has left. Only the vote
    /// remains, and the next entry may have any index.
    pub async fn clear(&self) -> Result<(), WalError> {
        self.submit_and_wait(OPERATION_OVERHEAD_BYTES, |state| {
            let Some(last) = state.view.last else {
                return LogChange::Collect;
            };
            state.truncations += 1;
            state.view.purge(last);
            state.view.truncate(None);
            state.cache.truncate(None);
            LogChange::Clear { last }
        })
        .await
    }

    /// Rewrites all of the group's entries into the active segment so that older segments can be
    /// removed.
    ///
    /// This is for groups whose log is no longer being purged, and readers see no change. Does
    /// nothing if the entries exceed `bytes_max` bytes or the log changes during the call.
    pub async fn relocate(&self, bytes_max: usize) -> Result<(), WalError> {
        let (retained, bytes) = {
            let state = self.group.state.lock();
            (state.view.retained(), state.written.bytes())
        };
        if retained.is_empty() || bytes > bytes_max as u64 {
            return Ok(());
        }
        let records = self.read(retained.clone(), usize::MAX).await?;
        let is_complete = records.len() as u64 == retained.end - retained.start;
        let bytes = bytes as usize + records.len() * OPERATION_OVERHEAD_BYTES;
        self.submit_and_wait(bytes, |state| {
            let is_same = is_complete && state.view.retained() == retained;
            LogChange::Relocate(if is_same { records } else { Vec::new() })
        })
        .await
    }

    /// Saves the group's vote, which is opaque to the log. The vote is durable when this returns.
    pub async fn save_vote(&self, vote: Bytes) -> Result<(), WalError> {
        self.submit_and_wait(OPERATION_OVERHEAD_BYTES, |state| {
            state.view.vote = Some(vote.clone());
            LogChange::Vote(vote)
        })
        .await
    }

    /// Saves the group's opaque commit position with the next batch, without waiting. If the queue
    /// is full, the write is dropped and the next call supersedes it.
    pub fn save_committed(&self, committed: Bytes) {
        self.group.state.lock().view.committed = Some(committed.clone());
        drop(self.requests.try_send(WalRequest::Committed(self.group.clone(), committed)));
    }

    /// Reads the entries in `range` in order, starting at the first one that is still in the log.
    ///
    /// Returns at most `max_bytes` of payload, but always at least one entry if any exists. Returns
    /// an empty vector if none does.
    pub async fn read(
        &self,
        range: Range<u64>,
        max_bytes: usize,
    ) -> Result<Vec<LogRecord>, WalError> {
        self.core.check_not_failed()?;
        let truncations = self.group.state.lock().truncations;
        let (mut records, mut bytes, mut at) = (Vec::<LogRecord>::new(), 0, range.start);
        loop {
            let step = {
                let state = self.group.state.lock();
                if state.truncations != truncations && !records.is_empty() {
                    return Ok(records);
                }
                if !records.is_empty() && bytes >= max_bytes {
                    return Ok(records);
                }
                self.next_step(&state, at..range.end, max_bytes.saturating_sub(bytes))
            };
            let more = match step {
                ReadStep::End => return Ok(records),
                ReadStep::Cached(found) => found,
                ReadStep::Disk { segment, first, locations } => {
                    self.read_segment(&segment, first, &locations).await?
                }
            };
            for record in more {
                // A concurrent purge may have moved the start of the log. Stop instead of returning
                // a gap.
                if !records.is_empty()
                    && (record.index != at
                        || record.payload.len() > max_bytes.saturating_sub(bytes))
                {
                    return Ok(records);
                }
                bytes += record.payload.len();
                at = record.index + 1;
                records.push(record);
            }
        }
    }

    fn next_step(&self, state: &GroupLogState, range: Range<u64>, max_bytes: usize) -> ReadStep {
        let retained = state.view.retained();
        let (start, end) = (range.start.max(retained.start), range.end.min(retained.end));
        if start >= end {
            return ReadStep::End;
        }
        let cached = state.cache.first().unwrap_or(retained.end);
        if start >= cached {
            return ReadStep::Cached(take_cached(state, start..end, max_bytes));
        }
        let locations = read_span(state, start..end.min(cached), max_bytes);
        match locations.first().and_then(|location| self.core.segment(location.segment)) {
            Some(segment) => ReadStep::Disk { segment, first: start, locations },
            None => ReadStep::End,
        }
    }

    /// Reads and verifies nearby entries from one segment with a single disk read. `first` is the
    /// index of the first entry.
    async fn read_segment(
        &self,
        segment: &LogSegment,
        first: u64,
        locations: &[EntryLocation],
    ) -> Result<Vec<LogRecord>, WalError> {
        let (Some(start), Some(end)) = (locations.first(), locations.last()) else {
            return Ok(Vec::new());
        };
        let start = u64::from(start.offset);
        let len = u64::from(end.offset) + u64::from(end.bytes) - start;
        let bytes = segment.reader.read_at(start, len as usize).await;
        let bytes = bytes.map_err(|error| WalError::Read { reason: error.to_string().into() })?;
        let mut records = Vec::with_capacity(locations.len());
        for (index, location) in (first..u64::MAX).zip(locations) {
            let offset = u64::from(location.offset) - start;
            let frame = parse(segment.salt, &bytes, offset as usize).ok();
            let entry = frame.filter(|frame| frame.group == self.id()).map(|frame| frame.body);
            match entry {
                Some(FrameBody::Entry { at, payload })
                    if at.id.index == index && at.chain == location.chain =>
                {
                    let EntryId { term, leader_node, index } = at.id;
                    records.push(LogRecord {
                        term,
                        leader_node,
                        index,
                        // Copy the payload, because a slice would keep the whole read buffer in
                        // memory.
                        payload: Bytes::copy_from_slice(&payload),
                    });
                }
                _ => {
                    return Err(WalError::Damaged {
                        group: self.id(),
                        index,
                        file: segment.path.clone(),
                        offset: u64::from(location.offset),
                    });
                }
            }
        }
        Ok(records)
    }

    /// Submits an operation and waits until it is durable.
    pub(super) async fn submit_and_wait(
        &self,
        bytes: usize,
        make: impl FnOnce(&mut GroupLogState) -> LogChange,
    ) -> Result<(), WalError> {
        let (reply, answer) = oneshot::channel();
        // The caller may stop waiting. The operation is carried out regardless.
        let done = Box::new(move |outcome| drop(reply.send(outcome)));
        self.submit(bytes, done, |state, _| Ok(make(state))).await?;
        answer.await.unwrap_or_else(|_| Err(self.core.shutdown_error()))
    }

    /// Waits for space in the write queue, then updates the group's in-memory view of its log and
    /// enqueues the operation under one lock, so that both see the same order.
    async fn submit(
        &self,
        bytes: usize,
        done: CompletionCallback,
        make: impl FnOnce(&mut GroupLogState, u64) -> Result<LogChange, WalError>,
    ) -> Result<(), WalError> {
        self.core.check_not_failed()?;
        let bytes = bytes.min(self.core.options.queue_bytes) as u32;
        let queue_permits = self
            .queue_permits
            .clone()
            .acquire_many_owned(bytes)
            .await
            .map_err(|_| self.core.shutdown_error())?;
        let permit = self.requests.reserve().await.map_err(|_| self.core.shutdown_error())?;
        self.core.check_not_failed()?;
        let mut state = self.group.state.lock();
        let sequence = state.sequence + 1;
        let change = make(&mut state, sequence)?;
        state.sequence = sequence;
        let group = self.group.clone();
        let completion = Completion::new(done);
        let queue_permits = Some(queue_permits);
        permit.send(WalRequest::Operation(PendingOperation {
            group,
            sequence,
            change,
            completion,
            queue_permit: queue_permits,
        }));
        Ok(())
    }

    fn invalid_append_error(&self, index: u64, what: &'static str) -> WalError {
        WalError::InvalidAppend { group: self.id(), index, what }
    }
}

fn take_cached(state: &GroupLogState, range: Range<u64>, max_bytes: usize) -> Vec<LogRecord> {
    let mut bytes = 0;
    let wanted = state.cache.iter_from(range.start).take((range.end - range.start) as usize);
    // Take one entry beyond the limit. The caller keeps it only if it is the first entry of the
    // result.
    let fitting = wanted.take_while(|record| {
        let fits = bytes <= max_bytes;
        bytes += record.payload.len();
        fits
    });
    fitting.cloned().collect()
}

/// Returns the locations of the leading entries of `range` that one read of one segment can cover,
/// at least one if any is stored.
fn read_span(state: &GroupLogState, range: Range<u64>, max_bytes: usize) -> Vec<EntryLocation> {
    let mut locations: Vec<EntryLocation> = Vec::new();
    let limit =
        READ_SPAN_BYTES_MAX.min((max_bytes as u64).saturating_add(READ_SPAN_BYTES_MAX / 16));
    for index in range {
        let Some(location) = state.written.location(index) else {
            break;
        };
        if let Some(first) = locations.first() {
            let end = u64::from(location.offset) + u64::from(location.bytes);
            if location.segment != first.segment || end - u64::from(first.offset) > limit {
                break;
            }
        }
        locations.push(location);
    }
    locations
}
