//! Index lookups: merges the entries of all files, both in memory and in the index, into one sorted
//! result.
//!
//! A result is complete as of one instant between call and return. If the index turns out to be
//! broken, it is set aside and the lookup retries with its replacement. `reader` reads the records
//! themselves.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use runtime::index::{Index, IndexFault};

use super::core::{Core, Holds};
use super::entries::{Entries, Hit, Table, hit, key, key_before};
use super::pages::{Mark, Sheet, Span};
use super::segment::FileId;
use super::types::ArchiveError;

/// Maximum number of attempts when a file or the index changes during a lookup. After that the
/// lookup reports a rebuild to the caller.
const TRIES_MAX: usize = 4;

/// The sort direction of a lookup's results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Up,
    Down,
}

/// A range query over one index table.
#[derive(Clone, Debug)]
pub struct Query {
    pub table: Table,
    /// The hash of the customer or agent, for the tables that are keyed by one.
    pub hash: Option<[u8; 8]>,
    pub cell: Option<u32>,
    /// The smallest key as `(major, conversation)`. Both `low` and `high` are inclusive.
    pub low: (u64, u64),
    pub high: (u64, u64),
    /// If set, only hits whose sort key is less than this one are returned.
    pub before: Option<(u64, u64, u32)>,
    pub direction: Direction,
    /// The maximum number of distinct records to return.
    pub limit: usize,
}

impl Query {
    /// Returns a query for all stored copies of one conversation.
    pub fn of_conversation(cell: u32, conversation: u64) -> Self {
        Self {
            table: Table::Id,
            hash: None,
            cell: Some(cell),
            low: (conversation, conversation),
            high: (conversation, conversation),
            before: None,
            direction: Direction::Up,
            limit: 1,
        }
    }

    fn takes(&self, file: FileId, mark: &Mark) -> bool {
        let customer = (self.table == Table::Customer)
            .then_some(self.hash)
            .flatten();
        self.cell.is_none_or(|cell| cell == file.cell)
            && mark.span(self.table).meets(&(self.low.0..=self.high.0))
            && customer.is_none_or(|hash| mark.customers.may_hold(&hash))
    }

    /// Returns the key range to read from `file`, or `None` if it is empty.
    fn keys(&self, file: FileId) -> Option<RangeInclusive<Vec<u8>>> {
        let low = key(self.table, self.hash, self.low.0, self.low.1);
        let mut high = key(self.table, self.hash, self.high.0, self.high.1);
        if let Some((major, conversation, cell)) = self.before {
            let bound = key(self.table, self.hash, major, conversation);
            let bound = match file.cell < cell {
                true => bound,
                false => key_before(&bound)?,
            };
            high = high.min(bound);
        }
        (low <= high).then_some(low..=high)
    }

    fn in_memory(&self, file: FileId, entries: &Entries, hits: &mut Vec<Hit>) {
        let Some(keys) = self.keys(file) else { return };
        let within = entries.within(self.table, &keys.start()[..]..=&keys.end()[..]);
        let found = within.filter_map(|entry| hit(self.table, file, entry));
        match self.direction {
            Direction::Up => hits.extend(found.take(self.limit)),
            Direction::Down => hits.extend(found.rev().take(self.limit)),
        }
    }

    fn in_index(
        &self,
        index: &dyn Index,
        file: FileId,
        hits: &mut Vec<Hit>,
    ) -> Result<(), IndexFault> {
        let Some(keys) = self.keys(file) else {
            return Ok(());
        };
        let sheet = Sheet {
            index,
            file,
            table: self.table,
        };
        let enough = hits.len() + self.limit;
        let mut visit = |entry: &[u8]| {
            hits.extend(hit(self.table, file, entry));
            hits.len() < enough
        };
        let keys = &keys.start()[..]..=&keys.end()[..];
        match self.direction {
            Direction::Up => sheet.up(keys, &mut visit),
            Direction::Down => sheet.down(keys, &mut visit),
        }
    }

    fn sort(&self, hits: &mut [Hit]) {
        hits.sort_by(|a, b| match self.direction {
            Direction::Up => a.rank().cmp(&b.rank()),
            Direction::Down => b.rank().cmp(&a.rank()),
        });
    }

    /// Returns true if `hits` already holds `limit` records that sort before anything in `span`, so
    /// the remaining files can be skipped.
    fn is_settled(&self, hits: &[Hit], span: Span) -> bool {
        let ahead = hits.iter().filter(|hit| match self.direction {
            Direction::Up => hit.major < span.min,
            Direction::Down => hit.major > span.max,
        });
        let records: BTreeSet<(u64, u64, u32)> = ahead.map(Hit::rank).collect();
        records.len() >= self.limit
    }

    /// Sorts `hits` and truncates it to the first `limit` records, keeping all copies of each.
    fn cut(&self, hits: &mut Vec<Hit>) {
        self.sort(hits);
        let mut records = 0;
        let mut last = None;
        let kept = hits.iter().take_while(|hit| {
            records += usize::from(last != Some(hit.rank()));
            last = Some(hit.rank());
            records <= self.limit
        });
        let kept = kept.count();
        hits.truncate(kept);
    }
}

/// A query in progress: the hits from memory and the indexed files that remain to be searched.
struct Plan {
    query: Query,
    hits: Vec<Hit>,
    files: Vec<(FileId, Arc<Mark>)>,
}

impl Plan {
    fn run(mut self, index: &dyn Index) -> Result<Vec<Hit>, IndexFault> {
        let table = self.query.table;
        match self.query.direction {
            Direction::Up => self.files.sort_by_key(|(_, mark)| mark.span(table).min),
            Direction::Down => {
                self.files
                    .sort_by_key(|(_, mark)| std::cmp::Reverse(mark.span(table).max));
            }
        }
        for (file, mark) in &self.files {
            if self.query.is_settled(&self.hits, mark.span(table)) {
                break;
            }
            self.query.in_index(index, *file, &mut self.hits)?;
        }
        self.query.cut(&mut self.hits);
        Ok(self.hits)
    }
}

impl Core {
    /// Runs the queries and returns the sorted hits of each.
    pub async fn look_up(
        self: &Arc<Self>,
        queries: Vec<Query>,
    ) -> Result<Vec<Vec<Hit>>, ArchiveError> {
        for _ in 0..TRIES_MAX {
            self.until_whole().await?;
            let Some((index, plans)) = self.plan(&queries) else {
                continue;
            };
            let marks: Vec<(FileId, Arc<Mark>)> =
                plans.iter().flat_map(|plan| plan.files.clone()).collect();
            let answered = index
                .run(|index| plans.into_iter().map(|plan| plan.run(index)).collect())
                .await;
            match answered {
                Ok(hits) => return Ok(hits),
                Err(IndexFault::Page { file, .. }) if self.has_changed(file, &marks) => {}
                Err(fault) => self.fault(index.generation, &fault),
            }
        }
        Err(self.rebuilding())
    }

    fn plan(&self, queries: &[Query]) -> Option<(super::index::Opened, Vec<Plan>)> {
        let state = self.state.lock();
        let index = state.index.clone()?;
        if !state.is_whole() {
            return None;
        }
        let plans = queries.iter().map(|query| {
            let mut plan = Plan {
                query: query.clone(),
                hits: Vec::new(),
                files: Vec::new(),
            };
            for (&id, file) in &state.files {
                match &file.holds {
                    Holds::Active(entries) if query.cell.is_none_or(|cell| cell == id.cell) => {
                        query.in_memory(id, entries, &mut plan.hits);
                    }
                    Holds::Indexed(mark) if query.takes(id, mark) => {
                        plan.files.push((id, mark.clone()));
                    }
                    _ => {}
                }
            }
            plan
        });
        Some((index, plans.collect()))
    }

    /// Returns true if `file` was removed or reindexed since `summaries` was read.
    fn has_changed(&self, file: u64, marks: &[(FileId, Arc<Mark>)]) -> bool {
        let file = FileId::unpacked(file);
        let state = self.state.lock();
        let Some((_, before)) = marks.iter().find(|(id, _)| *id == file) else {
            return false;
        };
        match state.files.get(&file).map(|state| &state.holds) {
            Some(Holds::Indexed(mark)) => !Arc::ptr_eq(mark, before),
            _ => true,
        }
    }
}
