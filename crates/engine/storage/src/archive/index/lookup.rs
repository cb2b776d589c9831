//! Index lookups: merges the entries of all files, both in memory and in the index, into one sorted
//! result.
//!
//! A result is complete as of one instant between call and return. If the index turns out to be
//! broken, it is set aside and the lookup retries with its replacement. `reader` reads the records
//! themselves.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use platform::disk::index::{Index, IndexError};

use super::entries::{FileEntries, IndexHit, IndexTable, decode_entry, key, key_before};
use super::pages::{FileSummary, TableReader, ValueRange};
use crate::archive::core::{ArchiveCore, EntryLocation};
use crate::archive::segment::SegmentId;
use crate::archive::types::ArchiveError;

/// Maximum number of attempts when a file or the index changes during a lookup. After that the
/// lookup reports a rebuild to the caller.
const ATTEMPTS_MAX: usize = 4;

/// The sort direction of a lookup's results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Ascending,
    Descending,
}

/// A range query over one index table.
#[derive(Clone, Debug)]
pub struct IndexQuery {
    pub table: IndexTable,
    /// The hash of the customer or agent, for the tables that are keyed by one.
    pub hash: Option<[u8; 8]>,
    pub cell: Option<u32>,
    /// The smallest key to match, as the table's primary sort value and a conversation ID. Both
    /// `low` and `high` are inclusive.
    pub low: (u64, u64),
    pub high: (u64, u64),
    /// If set, only hits whose sort key is less than this one are returned.
    pub before: Option<(u64, u64, u32)>,
    pub direction: Direction,
    /// The maximum number of distinct records to return.
    pub limit: usize,
}

impl IndexQuery {
    /// Returns a query for all stored copies of one conversation.
    pub fn for_conversation(cell: u32, conversation: u64) -> Self {
        Self {
            table: IndexTable::Id,
            hash: None,
            cell: Some(cell),
            low: (conversation, conversation),
            high: (conversation, conversation),
            before: None,
            direction: Direction::Ascending,
            limit: 1,
        }
    }

    fn may_match(&self, file: SegmentId, summary: &FileSummary) -> bool {
        let customer = (self.table == IndexTable::Customer).then_some(self.hash).flatten();
        self.cell.is_none_or(|cell| cell == file.cell)
            && summary.span(self.table).overlaps(&(self.low.0..=self.high.0))
            && customer.is_none_or(|hash| summary.customers.may_contain(&hash))
    }

    /// Returns the key range to read from `file`, or `None` if it is empty.
    fn keys(&self, file: SegmentId) -> Option<RangeInclusive<Vec<u8>>> {
        let low = key(self.table, self.hash, self.low.0, self.low.1);
        let mut high = key(self.table, self.hash, self.high.0, self.high.1);
        if let Some((major, conversation, cell)) = self.before {
            let bound = key(self.table, self.hash, major, conversation);
            let bound = if file.cell < cell { bound } else { key_before(&bound)? };
            high = high.min(bound);
        }
        (low <= high).then_some(low..=high)
    }

    fn search_memory(&self, file: SegmentId, entries: &FileEntries, hits: &mut Vec<IndexHit>) {
        let Some(keys) = self.keys(file) else { return };
        let within = entries.within(self.table, &keys.start()[..]..=&keys.end()[..]);
        let found = within.filter_map(|entry| decode_entry(self.table, file, entry));
        match self.direction {
            Direction::Ascending => hits.extend(found.take(self.limit)),
            Direction::Descending => hits.extend(found.rev().take(self.limit)),
        }
    }

    fn search_index(
        &self,
        index: &dyn Index,
        file: SegmentId,
        hits: &mut Vec<IndexHit>,
    ) -> Result<(), IndexError> {
        let Some(keys) = self.keys(file) else {
            return Ok(());
        };
        let table_reader = TableReader { index, file, table: self.table };
        let enough = hits.len() + self.limit;
        let mut visit = |entry: &[u8]| {
            hits.extend(decode_entry(self.table, file, entry));
            hits.len() < enough
        };
        let keys = &keys.start()[..]..=&keys.end()[..];
        match self.direction {
            Direction::Ascending => table_reader.scan_ascending(keys, &mut visit),
            Direction::Descending => table_reader.scan_descending(keys, &mut visit),
        }
    }

    fn sort(&self, hits: &mut [IndexHit]) {
        hits.sort_by(|a, b| match self.direction {
            Direction::Ascending => a.sort_key().cmp(&b.sort_key()),
            Direction::Descending => b.sort_key().cmp(&a.sort_key()),
        });
    }

    /// Returns true if `hits` already holds `limit` records that sort before anything in `span`, so
    /// the remaining files can be skipped.
    fn has_enough_hits(&self, hits: &[IndexHit], span: ValueRange) -> bool {
        let ahead = hits.iter().filter(|hit| match self.direction {
            Direction::Ascending => hit.major < span.min,
            Direction::Descending => hit.major > span.max,
        });
        let records: BTreeSet<(u64, u64, u32)> = ahead.map(IndexHit::sort_key).collect();
        records.len() >= self.limit
    }

    /// Sorts `hits` and truncates it to the first `limit` records, keeping all copies of each.
    fn truncate_to_limit(&self, hits: &mut Vec<IndexHit>) {
        self.sort(hits);
        let mut records = 0;
        let mut last = None;
        let kept = hits.iter().take_while(|hit| {
            records += usize::from(last != Some(hit.sort_key()));
            last = Some(hit.sort_key());
            records <= self.limit
        });
        let kept = kept.count();
        hits.truncate(kept);
    }
}

/// A query in progress: the hits from memory and the indexed files that remain to be searched.
struct QueryPlan {
    query: IndexQuery,
    hits: Vec<IndexHit>,
    files: Vec<(SegmentId, Arc<FileSummary>)>,
}

impl QueryPlan {
    fn run(mut self, index: &dyn Index) -> Result<Vec<IndexHit>, IndexError> {
        let table = self.query.table;
        match self.query.direction {
            Direction::Ascending => self.files.sort_by_key(|(_, summary)| summary.span(table).min),
            Direction::Descending => {
                self.files.sort_by_key(|(_, summary)| std::cmp::Reverse(summary.span(table).max));
            }
        }
        for (file, summary) in &self.files {
            if self.query.has_enough_hits(&self.hits, summary.span(table)) {
                break;
            }
            self.query.search_index(index, *file, &mut self.hits)?;
        }
        self.query.truncate_to_limit(&mut self.hits);
        Ok(self.hits)
    }
}

impl ArchiveCore {
    /// Runs the queries and returns the sorted hits of each.
    pub async fn look_up(
        self: &Arc<Self>,
        queries: Vec<IndexQuery>,
    ) -> Result<Vec<Vec<IndexHit>>, ArchiveError> {
        for _ in 0..ATTEMPTS_MAX {
            self.wait_for_index().await?;
            let Some((index, plans)) = self.plan(&queries) else {
                continue;
            };
            let summaries: Vec<(SegmentId, Arc<FileSummary>)> =
                plans.iter().flat_map(|plan| plan.files.clone()).collect();
            let result =
                index.run(|index| plans.into_iter().map(|plan| plan.run(index)).collect()).await;
            match result {
                Ok(hits) => return Ok(hits),
                Err(IndexError::Page { file, .. }) if self.has_changed(file, &summaries) => {}
                Err(fault) => self.reset_index(index.generation, &fault),
            }
        }
        Err(self.rebuilding_error())
    }

    fn plan(&self, queries: &[IndexQuery]) -> Option<(super::IndexHandle, Vec<QueryPlan>)> {
        let state = self.state.lock();
        let index = state.index.clone()?;
        if !state.is_index_ready() {
            return None;
        }
        let plans = queries.iter().map(|query| {
            let mut plan = QueryPlan { query: query.clone(), hits: Vec::new(), files: Vec::new() };
            for (&id, file) in &state.files {
                match &file.entry_location {
                    EntryLocation::InMemory(entries)
                        if query.cell.is_none_or(|cell| cell == id.cell) =>
                    {
                        query.search_memory(id, entries, &mut plan.hits);
                    }
                    EntryLocation::Indexed(summary) if query.may_match(id, summary) => {
                        plan.files.push((id, summary.clone()));
                    }
                    _ => {}
                }
            }
            plan
        });
        Some((index, plans.collect()))
    }

    /// Returns true if `file` was removed or reindexed since `summaries` was read.
    fn has_changed(&self, file: u64, summaries: &[(SegmentId, Arc<FileSummary>)]) -> bool {
        let file = SegmentId::from_packed(file);
        let state = self.state.lock();
        let Some((_, before)) = summaries.iter().find(|(id, _)| *id == file) else {
            return false;
        };
        match state.files.get(&file).map(|state| &state.entry_location) {
            Some(EntryLocation::Indexed(summary)) => !Arc::ptr_eq(summary, before),
            _ => true,
        }
    }
}
