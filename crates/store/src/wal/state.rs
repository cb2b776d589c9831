//! The in-memory state of one group's log.
//!
//! `LogView` reflects every operation that callers have submitted, and `WrittenLog` reflects the
//! operations that have been written to segments, in the same order. Invariant: an entry that is
//! not yet durable is always in the cache. Encoding is in `frame`, and file I/O is in `writer` and
//! `recover`.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use super::frame::{Base, Restated};
use super::types::{Chain, EntryId, Record};

/// The in-memory log state of one group.
#[derive(Default)]
pub struct State {
    pub view: View,
    pub written: Written,
    pub cache: Cache,
    /// The number of truncations so far, which lets a reader detect one that happens during its
    /// read.
    pub truncations: u64,
    /// The sequence number of the most recently submitted operation.
    pub ticket: u64,
}

/// The log as callers see it, including operations that are not durable yet.
#[derive(Default)]
pub struct View {
    pub last: Option<EntryId>,
    pub purged: Option<EntryId>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
    /// The first retained entry of each run of entries with the same term and leader.
    runs: VecDeque<EntryId>,
}

impl View {
    /// Returns the index that the next appended entry must have, or `None` if the log has no last
    /// entry and any index is allowed.
    pub fn next_index(&self) -> Option<u64> {
        self.last.map(|last| last.index + 1)
    }

    /// Returns the range of indexes that are currently in the log.
    pub fn held(&self) -> Range<u64> {
        match (self.runs.front(), self.last) {
            (Some(first), Some(last)) => first.index..last.index + 1,
            _ => 0..0,
        }
    }

    pub fn entry_id(&self, index: u64) -> Option<EntryId> {
        if !self.held().contains(&index) {
            return self.purged.filter(|purged| purged.index == index);
        }
        let run = self
            .runs
            .partition_point(|run| run.index <= index)
            .checked_sub(1)?;
        Some(EntryId {
            index,
            ..self.runs[run]
        })
    }

    pub fn append(&mut self, id: EntryId) {
        let same = |run: &EntryId| (run.term, run.leader_node) == (id.term, id.leader_node);
        if !self.runs.back().is_some_and(same) {
            self.runs.push_back(id);
        }
        self.last = Some(id);
    }

    pub fn truncate(&mut self, keep: Option<EntryId>) {
        while self
            .runs
            .back()
            .is_some_and(|run| keep.is_none_or(|keep| run.index > keep.index))
        {
            self.runs.pop_back();
        }
        self.last = keep;
    }

    pub fn purge(&mut self, upto: EntryId) {
        while self
            .runs
            .get(1)
            .is_some_and(|second| second.index <= upto.index + 1)
        {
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

/// The location of an entry in a segment, and its chain hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub segment: u32,
    pub offset: u32,
    /// The size of the entry's frame without padding, in bytes.
    pub bytes: u32,
    pub chain: Chain,
}

/// The log as written to segments, including the location of every entry.
#[derive(Default)]
pub struct Written {
    /// The log index of the first element of `locations`.
    first: u64,
    places: VecDeque<Place>,
    purged: Option<Base>,
    last: Option<Base>,
    vote: Option<Bytes>,
    committed: Option<Bytes>,
    /// During replay, the entries that were in removed segments. A later purge or truncation must
    /// account for them.
    hole: Range<u64>,
}

impl Written {
    pub fn tail_chain(&self) -> Chain {
        self.last.map_or(Chain::default(), |last| last.chain)
    }

    pub fn append(&mut self, id: EntryId, place: Place) {
        if self.places.is_empty() {
            self.first = id.index;
        }
        self.places.push_back(place);
        self.last = Some(Base {
            id,
            chain: place.chain,
        });
    }

    pub fn truncate(&mut self, keep: Option<Base>) {
        let end = keep.map_or(0, |keep| keep.id.index + 1);
        self.places
            .truncate(end.saturating_sub(self.first) as usize);
        self.hole.end = self.hole.end.min(end);
        self.last = keep;
    }

    pub fn purge(&mut self, upto: Base) {
        let next = upto.id.index + 1;
        let gone = next
            .saturating_sub(self.first)
            .min(self.places.len() as u64);
        self.places.drain(..gone as usize);
        self.first = self.first.max(next);
        self.hole.start = self.hole.start.max(next);
        if self.last.is_none_or(|last| last.id.index <= upto.id.index) {
            self.last = Some(upto);
        }
        self.purged = Some(upto);
    }

    /// Returns the total frame size of all retained entries, in bytes.
    pub fn bytes(&self) -> u64 {
        self.places.iter().map(|place| u64::from(place.bytes)).sum()
    }

    /// If `records` are exactly the retained entries, returns the purged entry that precedes them
    /// and the chain hash of each.
    pub fn whole(&self, records: &[Record]) -> Option<(Option<Base>, Vec<Chain>)> {
        let (first, last) = (records.first()?, records.last()?);
        let is_whole = self.first == first.index
            && self.places.len() == records.len()
            && self.last.is_some_and(|held| held.id == last.id());
        is_whole.then(|| {
            let chains = self.places.iter().map(|place| place.chain).collect();
            (self.purged, chains)
        })
    }

    /// Updates the locations of the entries from index `first` onward after they were rewritten.
    /// Entries that have since been removed or replaced are skipped.
    pub fn moved(&mut self, first: u64, places: &[Place]) {
        for (index, place) in (first..).zip(places) {
            let at = index.checked_sub(self.first).map(|at| at as usize);
            let held = at.and_then(|at| self.places.get_mut(at));
            if let Some(held) = held.filter(|held| held.chain == place.chain) {
                *held = *place;
            }
        }
    }

    pub fn set_vote(&mut self, vote: Bytes) {
        self.vote = Some(vote);
    }

    pub fn set_committed(&mut self, committed: Bytes) {
        self.committed = Some(committed);
    }

    pub fn place(&self, index: u64) -> Option<Place> {
        self.places
            .get(index.checked_sub(self.first)? as usize)
            .copied()
    }

    pub fn chain(&self, index: u64) -> Option<Chain> {
        let purged = self.purged.filter(|purged| purged.id.index == index);
        purged
            .map(|purged| purged.chain)
            .or_else(|| self.place(index).map(|place| place.chain))
    }

    /// Returns the oldest segment that contains a retained entry, and the index of the last such
    /// entry in it.
    pub fn oldest_segment(&self) -> Option<(u32, u64)> {
        let oldest = self.places.front()?.segment;
        let entries = self.places.partition_point(|place| place.segment <= oldest) as u64;
        Some((oldest, self.first + (entries - 1)))
    }

    pub fn restated(&self) -> Restated {
        Restated {
            first: self.first,
            purged: self.purged,
            last: self.last,
            vote: self.vote.clone(),
            committed: self.committed.clone(),
        }
    }

    /// Returns true if anything was ever written for the group.
    pub fn is_known(&self) -> bool {
        self.last.is_some() || self.vote.is_some() || self.committed.is_some()
    }

    /// Returns the index of the first entry that was not purged but is in no segment, if there is
    /// one.
    pub fn missing(&self) -> Option<u64> {
        (!self.hole.is_empty()).then_some(self.hole.start)
    }
}

impl State {
    /// Initializes the state from the group summary at the start of the oldest segment.
    pub fn restate(&mut self, state: Restated) {
        if let Some(last) = state.last {
            self.view.truncate(Some(last.id));
            self.written.hole = state.first..last.id.index + 1;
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
pub struct Cache {
    entries: VecDeque<(Record, u64)>,
    bytes: usize,
    synced: u64,
}

impl Cache {
    /// Returns the index of the first cached entry.
    pub fn first(&self) -> Option<u64> {
        self.entries.front().map(|(record, _)| record.index)
    }

    /// Iterates over the cached entries starting at `index`, which must not precede the first
    /// cached entry.
    pub fn from(&self, index: u64) -> impl Iterator<Item = &Record> {
        let skipped = self.first().map_or(0, |first| index.saturating_sub(first));
        self.entries
            .iter()
            .skip(skipped as usize)
            .map(|(record, _)| record)
    }

    /// Returns true if the entry at `index`, which must be in the log, is durable. An uncached
    /// entry is durable, because only durable entries are evicted.
    pub fn is_durable(&self, index: u64) -> bool {
        let place = self.first().and_then(|first| index.checked_sub(first));
        let cached = place.and_then(|place| self.entries.get(place as usize));
        cached.is_none_or(|(_, ticket)| *ticket <= self.synced)
    }

    pub fn push(&mut self, record: Record, ticket: u64) {
        self.bytes += record.payload.len();
        self.entries.push_back((record, ticket));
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
        while let Some((record, _)) = self
            .entries
            .pop_front_if(|(record, _)| record.index <= upto.index)
        {
            self.bytes -= record.payload.len();
        }
    }

    /// Marks all operations up to `sequence` as durable and evicts durable entries until the cache
    /// fits in `bytes_max` bytes.
    pub fn settle(&mut self, ticket: u64, bytes_max: usize) {
        self.synced = self.synced.max(ticket);
        let synced = self.synced;
        while self.bytes > bytes_max {
            match self.entries.pop_front_if(|(_, ticket)| *ticket <= synced) {
                Some((record, _)) => self.bytes -= record.payload.len(),
                None => return,
            }
        }
    }
}
