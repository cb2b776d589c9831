//! Implements openraft's log storage for one group on top of the node's write-ahead log.
//!
//! An append returns immediately and reports durability later, in order. A vote is durable when its
//! write completes. The commit index is written without waiting for a sync. Records, segments and
//! syncing are in `storage`.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use futures::Stream;
use mutants::mutant;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::{LogState, OptionalSend};
use prost::Message;
use proto_internal::raft::v1 as pb;
use storage::{EntryId, GroupLog, LogRecord, WalError};

use crate::recovery::read_retry::{ReadConsumer, is_disk_error};
use crate::replica::ReplicaShared;
use crate::transport::wire;
use crate::types::{Body, Entry, LogId, Types, Vote};

/// Maximum bytes of entries in one append to a follower, unless it has only one entry. Must be
/// below the receive limit.
pub(crate) const APPEND_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum bytes of entries buffered while reading a long range.
pub(crate) const READ_BYTES_MAX: usize = 1024 * 1024;

/// The log of one group. Clones read and write the same log.
pub(crate) struct Log {
    group: GroupLog,
    shared: Arc<ReplicaShared>,
}

impl Clone for Log {
    fn clone(&self) -> Self {
        Self::new(self.group.clone(), Arc::clone(&self.shared))
    }
}

impl Log {
    pub(crate) fn new(group: GroupLog, shared: Arc<ReplicaShared>) -> Self {
        Self { group, shared }
    }

    /// Returns the first index in the log and the index after the last.
    fn index_range(&self) -> (u64, u64) {
        let first = self.group.purged().map_or(0, |id| id.index + 1);
        let end = self.group.last().map_or(first, |id| id.index + 1);
        (first, end.max(first))
    }

    /// Clamps `range` to the indexes in the log.
    fn clamp_range(&self, range: &impl RangeBounds<u64>) -> (u64, u64) {
        let (first, end) = self.index_range();
        let from = match range.start_bound() {
            Bound::Included(at) => *at,
            Bound::Excluded(at) => at + 1,
            Bound::Unbounded => first,
        };
        let to = match range.end_bound() {
            Bound::Included(at) => at + 1,
            Bound::Excluded(at) => *at,
            Bound::Unbounded => end,
        };
        (from.max(first), to.min(end))
    }

    /// Reads a prefix of `from..to` totaling at most `bytes_max` bytes, but always at least one
    /// entry.
    async fn read_batch(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let read = self.group.read(from..to, bytes_max).await;
        let records = read.map_err(io::Error::other)?;
        let first = records.first().map(|record| record.index);
        // Only a log that was never purged may start after the requested index.
        let begins_later = self.group.purged().is_none() && first > Some(from);
        if first != Some(from) && !begins_later {
            return Err(io::Error::other(format!("log entry {from} is missing")));
        }
        records.into_iter().map(record_to_entry).collect()
    }

    /// Reads a batch of entries for the local state machine, retrying while disk reads fail.
    async fn read_for_apply(&self, from: u64, to: u64) -> io::Result<Vec<Entry>> {
        let mut read = self.read_batch(from, to, READ_BYTES_MAX).await;
        while let Err(error) = read {
            if !is_disk_error(&error) {
                return Err(error);
            }
            self.shared.wait_for_disk(ReadConsumer::StateMachine, error).await?;
            read = self.read_batch(from, to, READ_BYTES_MAX).await;
            if read.is_ok() {
                self.shared.clear_apply_read_failure();
            }
        }
        read
    }
}

/// Returns the ID of the last entry that the log records as committed.
pub(crate) fn committed(group: &GroupLog) -> io::Result<Option<LogId>> {
    let mark = group.committed().map(pb::LogId::decode).transpose();
    let mark = mark.map_err(|error| decode_error("commit index", &error))?;
    Ok(mark.map(wire::log_id_from_proto))
}

/// Returns the most recently saved vote.
pub(crate) fn stored_vote(group: &GroupLog) -> io::Result<Option<Vote>> {
    let vote = group.vote().map(pb::Vote::decode).transpose();
    let vote = vote.map_err(|error| decode_error("vote", &error))?;
    Ok(vote.map(wire::vote_from_proto))
}

/// Persists the term 0 vote that openraft assumes when no vote is stored.
pub(crate) async fn write_initial_vote(group: &GroupLog, node: u64) -> Result<(), WalError> {
    let vote = pb::Vote { term: 0, node, committed: false };
    group.save_vote(Bytes::from(vote.encode_to_vec())).await
}

/// Returns the index after the last of `entries`, which must not be empty.
fn next_index(entries: &[Entry]) -> u64 {
    entries.last().map_or(0, |entry| entry.log_id.index + 1)
}

fn entry_to_record(entry: Entry) -> LogRecord {
    LogRecord {
        term: entry.log_id.leader_id.term,
        leader_node: entry.log_id.leader_id.node_id,
        index: entry.log_id.index,
        payload: entry.payload.encoded().clone(),
    }
}

fn record_to_entry(record: LogRecord) -> io::Result<Entry> {
    let body = Body::from_encoded(record.payload).map_err(|error| {
        io::Error::new(io::ErrorKind::InvalidData, format!("entry {}: {error}", record.index))
    })?;
    Ok(Entry::new(wire::log_id(record.term, record.leader_node, record.index), body))
}

pub(crate) fn to_log_id(id: EntryId) -> LogId {
    wire::log_id(id.term, id.leader_node, id.index)
}

fn decode_error(what: &str, error: &prost::DecodeError) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("failed to decode the stored {what}: {error}"),
    )
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<B>(&mut self, range: B) -> io::Result<Vec<Entry>>
    where
        B: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (mut from, to) = self.clamp_range(&range);
        let mut entries = Vec::new();
        while from < to {
            let batch = self.read_for_apply(from, to).await?;
            from = next_index(&batch);
            entries.extend(batch);
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        stored_vote(&self.group)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let (from, to) = self.clamp_range(&(start..end));
        if from >= to {
            return Ok(Vec::new());
        }
        match self.read_batch(from, to, APPEND_BYTES_MAX).await {
            Err(error) if is_disk_error(&error) => {
                self.shared.wait_for_disk(ReadConsumer::Follower, error).await?;
                // When no entries are returned, openraft sends nothing and retries the read.
                Ok(Vec::new())
            }
            read => read,
        }
    }

    async fn entries_stream<B>(
        &mut self,
        range: B,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        B: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = self.clamp_range(&range);
        let reading =
            EntryReader { log: self.clone(), next: from, to, read: Vec::new().into_iter() };
        futures::stream::try_unfold(reading, EntryReader::advance)
    }
}

/// Streams a long range of entries to the state machine, reading one batch at a time.
struct EntryReader {
    log: Log,
    next: u64,
    to: u64,
    read: std::vec::IntoIter<Entry>,
}

impl EntryReader {
    async fn advance(mut self) -> io::Result<Option<(Entry, Self)>> {
        if let Some(entry) = self.read.next() {
            return Ok(Some((entry, self)));
        }
        if self.next >= self.to {
            return Ok(None);
        }
        let batch = self.log.read_for_apply(self.next, self.to).await?;
        self.next = next_index(&batch);
        self.read = batch.into_iter();
        Ok(self.read.next().map(|entry| (entry, self)))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let purged = self.group.purged().map(to_log_id);
        let last = self.group.last().map(to_log_id).or(purged);
        Ok(LogState { last_purged_log_id: purged, last_log_id: last })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        if mutant!(VoteNotKept) {
            return Ok(());
        }
        let bytes = Bytes::from(wire::vote_to_proto(vote).encode_to_vec());
        self.group.save_vote(bytes).await.map_err(io::Error::other)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(id) = committed {
            self.group.save_committed(Bytes::from(wire::log_id_to_proto(&id).encode_to_vec()));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        committed(&self.group)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records: Vec<LogRecord> = entries.into_iter().map(entry_to_record).collect();
        let appended = self.group.append(records, move |result| {
            callback.io_completed(result.map_err(io::Error::other));
        });
        appended.await.map_err(io::Error::other)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.group.truncate_after(last.map(|id| id.index)).await.map_err(io::Error::other)
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let leader = upto.leader_id;
        let id = EntryId {
            term: leader.term,
            leader_node: leader.node_id,
            index: upto.index + u64::from(mutant!(PurgeOneTooMany)),
        };
        let installed = *self.shared.installed.lock();
        let chain = installed.filter(|(index, _)| *index == upto.index).map(|(_, chain)| chain);
        self.group.purge(id, chain).await.map_err(io::Error::other)
    }
}
