//! The in-memory state of one group's log.
//!
//! `LogView` reflects every operation that callers have submitted, and `WrittenLog` reflects the
//! operations that have been written to segments, in the same order. Invariant: an entry that is
//! not yet durable is always in the cache. Encoding is in `frame`, and file I/O is in `writer` and
//! `recover`.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use super::frame::{ChainedEntryId, GroupSummary};
use super::types::{ChainHash, EntryId, LogRecord};

/// The in-memory log state of one Raft group.
#[derive(Default)]
pub struct GroupLogState {
    pub view: LogView,
    pub written: WrittenLog,
    pub cache: EntryCache,
    /// The number of truncations so far, which lets a reader detect one that happens during its
    /// read.
    pub truncations: u64,
    /// The sequence number of the most recently submitted operation.
    pub sequence: u64,
}

/// The log as callers see it, including operations that are not durable yet.
#[derive(Default)]
pub struct LogView {
    pub last: Option<EntryId>,
    pub purged: Option<EntryId>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
    /// The first retained entry of each run of entries with the same term and leader.
    runs: VecDeque<EntryId>,
}

impl LogView {
    /// Returns the index that the next appended entry must have, or `None` if the log has no last
    /// entry and any index is allowed.
    pub fn next_index(&self) -> Option<u64> {
        self.last.map(|last| last.index + 1)
    }

    /// Returns the range of indexes that are currently in the log.
    pub fn retained(&self) -> Range<u64> {
        match (self.runs.front(), self.last) {
            (Some(first), Some(last)) => first.index..last.index + 1,
            _ => 0..0,
        }
    }

    pub fn entry_id(&self, index: u64) -> Option<EntryId> {
        if !self.retained().contains(&index) {
            return self.purged.filter(|purged| purged.index == index);
        }
        let run = self.runs.partition_point(|run| run.index <= index).checked_sub(1)?;
        Some(EntryId { index, ..self.runs[run] })
    }

    pub fn append(&mut self, id: EntryId) {
        let same = |run: &EntryId| (run.term, run.leader_node) == (id.term, id.leader_node);
        if !self.runs.back().is_some_and(same) {
            self.runs.push_back(id);
        }
        self.last = Some(id);
    }

    pub fn truncate(&mut self, keep: Option<EntryId>) {
        while self.runs.back().is_some_and(|run| keep.is_none_or(|keep| run.index > keep.index)) {
            self.runs.pop_back();
        }
        // Truncating a purged log to nothing clears it.
        if keep.is_none() && self.purged.take().is_some() {
            self.committed = None;
        }
        self.last = keep;
    }

    pub fn purge(&mut self, upto: EntryId) {
        while self.runs.get(1).is_some_and(|second| second.index <= upto.index + 1) {
            self.runs.pop_front();
        }
        if self.last.is_some_and(|last| last.index > upto.index) {
            if let Some(first) = self.runs.front_mut() {
                first.index = first.index.max(upto.index + 1);
            }
        } else {
            self.runs.clear();
            self.last = Some(upto);
        }
        self.purged = Some(upto);
    }
}

/// The location of an entry in a segment, and the log's running hash at that entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryLocation {
    pub segment: u32,
    pub offset: u32,
    /// The size of the entry's frame without padding, in bytes.
    pub bytes: u32,
    pub chain: ChainHash,
}

/// The log as written to segments, including the location of every entry.
#[derive(Default)]
pub struct WrittenLog {
    /// The log index of the first element of `locations`.
    first: u64,
    locations: VecDeque<EntryLocation>,
    purged: Option<ChainedEntryId>,
    last: Option<ChainedEntryId>,
    vote: Option<Bytes>,
    committed: Option<Bytes>,
    /// During replay, the indexes of entries whose segments have already been removed. A later
    /// purge or truncation record must cover them, or else they were lost.
    unaccounted: Range<u64>,
}

impl WrittenLog {
    pub fn tail_chain(&self) -> ChainHash {
        self.last.map_or(ChainHash::default(), |last| last.chain)
    }

    pub fn append(&mut self, id: EntryId, location: EntryLocation) {
        if self.locations.is_empty() {
            self.first = id.index;
        }
        self.locations.push_back(location);
        self.last = Some(ChainedEntryId { id, chain: location.chain });
    }

    pub fn truncate(&mut self, keep: Option<ChainedEntryId>) {
        let end = keep.map_or(0, |keep| keep.id.index + 1);
        self.locations.truncate(end.saturating_sub(self.first) as usize);
        self.unaccounted.end = self.unaccounted.end.min(end);
        if keep.is_none() && self.purged.take().is_some() {
            self.first = 0;
            self.committed = None;
        }
        self.last = keep;
    }

    pub fn purge(&mut self, upto: ChainedEntryId) {
        let next = upto.id.index + 1;
        let purged_count = next.saturating_sub(self.first).min(self.locations.len() as u64);
        self.locations.drain(..purged_count as usize);
        self.first = self.first.max(next);
        self.unaccounted.start = self.unaccounted.start.max(next);
        if self.last.is_none_or(|last| last.id.index <= upto.id.index) {
            self.last = Some(upto);
        }
        self.purged = Some(upto);
    }

    /// Returns the total frame size of all retained entries, in bytes.
    pub fn bytes(&self) -> u64 {
        self.locations.iter().map(|location| u64::from(location.bytes)).sum()
    }

    /// If `records` are exactly the entries that the log retains, returns the purged entry that
    /// precedes them and the log's running hash at each.
    pub fn chains_if_complete(
        &self,
        records: &[LogRecord],
    ) -> Option<(Option<ChainedEntryId>, Vec<ChainHash>)> {
        let (first, last) = (records.first()?, records.last()?);
        let is_complete = self.first == first.index
            && self.locations.len() == records.len()
            && self.last.is_some_and(|retained| retained.id == last.id());
        is_complete.then(|| {
            let chains = self.locations.iter().map(|location| location.chain).collect();
            (self.purged, chains)
        })
    }

    /// Updates the locations of the entries from index `first` onward after they were rewritten.
    /// Entries that have since been removed or replaced are skipped.
    pub fn update_locations(&mut self, first: u64, locations: &[EntryLocation]) {
        for (index, location) in (first..u64::MAX).zip(locations) {
            let at = index.checked_sub(self.first).map(|at| at as usize);
            let retained = at.and_then(|at| self.locations.get_mut(at));
            if let Some(retained) = retained.filter(|retained| retained.chain == location.chain) {
                *retained = *location;
            }
        }
    }

    pub fn set_vote(&mut self, vote: Bytes) {
        self.vote = Some(vote);
    }

    pub fn set_committed(&mut self, committed: Bytes) {
        self.committed = Some(committed);
    }

    pub fn location(&self, index: u64) -> Option<EntryLocation> {
        self.locations.get(index.checked_sub(self.first)? as usize).copied()
    }

    pub fn chain(&self, index: u64) -> Option<ChainHash> {
        let purged = self.purged.filter(|purged| purged.id.index == index);
        purged
            .map(|purged| purged.chain)
            .or_else(|| self.location(index).map(|location| location.chain))
    }

    /// Returns the oldest segment that contains a retained entry, and the index of the last such
    /// entry in it.
    pub fn oldest_segment(&self) -> Option<(u32, u64)> {
        let oldest = self.locations.front()?.segment;
        let entries = self.locations.partition_point(|location| location.segment <= oldest) as u64;
        Some((oldest, self.first + (entries - 1)))
    }

    pub fn summary(&self) -> GroupSummary {
        GroupSummary {
            first: self.first,
            purged: self.purged,
            last: self.last,
            vote: self.vote.clone(),
            committed: self.committed.clone(),
        }
    }

    /// Returns true if anything was ever written for this Raft group.
    pub fn is_known(&self) -> bool {
        self.last.is_some() || self.vote.is_some() || self.committed.is_some()
    }

    /// Returns the index of the first entry that was not purged but is in no segment, if there is
    /// one.
    pub fn first_missing_index(&self) -> Option<u64> {
        (!self.unaccounted.is_empty()).then_some(self.unaccounted.start)
    }
}

impl GroupLogState {
    /// Initializes the state from the summary of this Raft group's log at the start of the oldest
    /// segment.
    pub fn restore_from_summary(&mut self, state: GroupSummary) {
        if let Some(last) = state.last {
            self.view.truncate(Some(last.id));
            self.written.unaccounted = state.first..last.id.index + 1;
            self.written.first = last.id.index + 1;
        }
        self.view.purged = state.purged.map(|purged| purged.id);
        self.view.vote = state.vote.clone();
        self.view.committed = state.committed.clone();
        self.written.purged = state.purged;
        self.written.last = state.last;
        self.written.vote = state.vote;
        self.written.committed = state.committed;
    }
}

/// A cache of the most recent entries. It always holds a contiguous suffix of the log.
#[derive(Default)]
pub struct EntryCache {
    entries: VecDeque<(LogRecord, u64)>,
    bytes: usize,
    synced: u64,
}

impl EntryCache {
    /// Returns the index of the first cached entry.
    pub fn first(&self) -> Option<u64> {
        self.entries.front().map(|(record, _)| record.index)
    }

    /// Iterates over the cached entries starting at `index`, which must not precede the first
    /// cached entry.
    pub fn iter_from(&self, index: u64) -> impl Iterator<Item = &LogRecord> {
        let skipped = self.first().map_or(0, |first| index.saturating_sub(first));
        self.entries.iter().skip(skipped as usize).map(|(record, _)| record)
    }

    /// Returns true if the entry at `index`, which must be in the log, is durable. An uncached
    /// entry is durable, because only durable entries are evicted.
    pub fn is_durable(&self, index: u64) -> bool {
        let location = self.first().and_then(|first| index.checked_sub(first));
        let cached = location.and_then(|location| self.entries.get(location as usize));
        cached.is_none_or(|(_, sequence)| *sequence <= self.synced)
    }

    pub fn push(&mut self, record: LogRecord, sequence: u64) {
        self.bytes += record.payload.len();
        self.entries.push_back((record, sequence));
    }

    pub fn truncate(&mut self, keep: Option<EntryId>) {
        while let Some((record, _)) = self
            .entries
            .pop_back_if(|(record, _)| keep.is_none_or(|keep| record.index > keep.index))
        {
            self.bytes -= record.payload.len();
        }
    }

    pub fn purge(&mut self, upto: EntryId) {
        while let Some((record, _)) =
            self.entries.pop_front_if(|(record, _)| record.index <= upto.index)
        {
            self.bytes -= record.payload.len();
        }
    }

    /// Marks all operations up to `sequence` as durable and evicts durable entries until the cache
    /// fits in `bytes_max` bytes.
    pub fn mark_durable(&mut self, sequence: u64, bytes_max: usize) {
        self.synced = self.synced.max(sequence);
        let synced = self.synced;
        while self.bytes > bytes_max {
            match self.entries.pop_front_if(|(_, sequence)| *sequence <= synced) {
                Some((record, _)) => self.bytes -= record.payload.len(),
                None => return,
            }
        }
    }
}
