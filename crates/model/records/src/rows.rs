//! The ordered map below a store: persistent trees of recent writes above a table on disk.
//!
//! Writes go to the `recent` layer. A checkpoint seals that layer, copies it to the table, and then
//! [rebases](Rows::rebase) the map onto the new table, which drops the sealed layer.
//!
//! Invariant: the layers hold the latest state of every row that has changed since the table's
//! revision. The map is therefore the same whether or not the table contains the sealed layers.

use std::iter::Peekable;
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use mutants::mutant;
use rpds::RedBlackTreeMapSync;

use crate::layout::{self, Value};
use crate::limits::INDEX_OVERHEAD_BYTES;
use crate::table::{Table, abandon_read, fail, malformed};

/// The number of rows that a scan first reads from the table. Most scans need only one.
const FIRST_BATCH_ROWS: usize = 2;
const BATCH_ROWS_MAX: usize = 64;
/// Maximum number of sealed layers. There is more than one only after a checkpoint has failed.
const SEALED_MAX: usize = 2;
/// The most rows that are read on a thread that serves messages. They take a few hundred microseconds.
pub(crate) const ROWS_AT_ONCE_MAX: usize = 128;

/// A row's key, and its value unless it was deleted.
pub(crate) type Change = (Arc<[u8]>, Option<Value>);
type Changes<'a> = Box<dyn Iterator<Item = Change> + Send + 'a>;

#[derive(Clone)]
struct Slot {
    /// `None` hides a row of the older layers or the table.
    value: Option<Value>,
    /// True if nothing older has this row, so that deleting it leaves no trace.
    is_new: bool,
}

impl Slot {
    fn bytes(&self, key: &[u8]) -> u64 {
        INDEX_OVERHEAD_BYTES + key.len() as u64 + self.value.as_ref().map_or(0, Value::bytes)
    }
}

#[derive(Clone, Default)]
struct Layer {
    slots: RedBlackTreeMapSync<Arc<[u8]>, Slot>,
    /// The approximate memory that the slots use.
    bytes: u64,
    /// The store's revision when the layer was sealed.
    revision: u64,
}

impl Layer {
    fn set(&mut self, key: &[u8], value: Option<Value>, existed: bool) {
        let old = self.slots.get(key);
        let slot = Slot { value, is_new: old.map_or(!existed, |old| old.is_new) };
        self.bytes -= old.map_or(0, |old| old.bytes(key));
        if slot.value.is_none() && (slot.is_new || mutant!(DeleteLeavesNoTombstone)) {
            self.slots.remove_mut(key);
        } else {
            self.bytes += slot.bytes(key);
            self.slots.insert_mut(key.into(), slot);
        }
    }

    fn range(&self, keys: &Range<Vec<u8>>, reverse: bool) -> Changes<'_> {
        let bounds = (Included(Arc::from(&keys.start[..])), Excluded(Arc::from(&keys.end[..])));
        let slots = self.slots.range::<Arc<[u8]>, _>(bounds);
        let changes = slots.map(|(key, slot)| (key.clone(), slot.value.clone()));
        if reverse { Box::new(changes.rev()) } else { Box::new(changes) }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Rows {
    /// The rows that never go to the table.
    resident: Layer,
    recent: Layer,
    /// Newest first.
    sealed: Arc<[Layer]>,
    pub(crate) table: Option<Arc<dyn Table>>,
    /// True if the holder must not wait for the disk.
    pub(crate) is_nonblocking: bool,
    /// The number of rows that have been visited, if that is limited.
    visited: Option<Arc<AtomicUsize>>,
}

/// Counts a visited row, and abandons a limited read that has too many.
fn visit(visited: Option<&AtomicUsize>) {
    if visited.is_some_and(|count| count.fetch_add(1, Ordering::Relaxed) >= ROWS_AT_ONCE_MAX) {
        abandon_read();
    }
}

impl Rows {
    /// Makes every read fail that needs the disk, or that goes beyond [`ROWS_AT_ONCE_MAX`]. Returns
    /// `None` if the table has no cache.
    pub(crate) fn limit_to_cache(&mut self) -> Option<()> {
        if let Some(table) = &mut self.table {
            *table = table.cached()?;
            self.visited = Some(Arc::default());
        }
        Some(())
    }

    /// Writes or deletes a row. `existed` says whether the map had it.
    pub(crate) fn set(&mut self, key: &[u8], value: Option<Value>, existed: bool) {
        if layout::is_resident(key) {
            self.resident.set(key, value, false);
        } else {
            self.recent.set(key, value, existed);
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Value> {
        if layout::is_resident(key) {
            return self.resident.slots.get(key)?.value.clone();
        }
        self.check_may_block();
        visit(self.visited.as_deref());
        if let Some(slot) = self.layers().find_map(|layer| layer.slots.get(key)) {
            return slot.value.clone();
        }
        let bytes = self.table.as_ref()?.get(key).unwrap_or_else(|error| fail(error))?;
        Some(Value::decode(key, &bytes).unwrap_or_else(|| malformed()))
    }

    /// Returns the rows in a range that is within one kind, or that starts with a whole section.
    pub(crate) fn range(
        &self,
        keys: Range<Vec<u8>>,
        reverse: bool,
    ) -> impl Iterator<Item = (Arc<[u8]>, Value)> + Send + use<'_> {
        let is_resident = layout::is_resident(&keys.start);
        self.merge(keys, reverse, !is_resident).filter_map(|(key, value)| Some((key, value?)))
    }

    /// Merges the resident rows in a range with all others if `is_complete`.
    pub(crate) fn merge(
        &self,
        keys: Range<Vec<u8>>,
        reverse: bool,
        is_complete: bool,
    ) -> Merge<'_> {
        let mut sources = Vec::new();
        if keys.start < keys.end {
            sources.push(self.resident.range(&keys, reverse));
            if is_complete {
                self.check_may_block();
                sources.extend(self.layers().map(|layer| layer.range(&keys, reverse)));
                sources.extend(self.table.as_deref().map(|table| read_range(table, keys, reverse)));
            }
        }
        Merge { visited: self.visited.as_deref(), ..Merge::new(sources, reverse) }
    }

    /// Returns everything that is in memory from the key `start` on, including deletions.
    pub(crate) fn in_memory_from(&self, start: Vec<u8>) -> Merge<'_> {
        let keys = start..vec![u8::MAX];
        let layers = self.layers().chain([&self.resident]);
        Merge::new(layers.map(|layer| layer.range(&keys, false)).collect(), false)
    }

    fn layers(&self) -> impl Iterator<Item = &Layer> {
        std::iter::once(&self.recent).chain(&*self.sealed)
    }

    /// Fails in tests even if the row is in memory, so that a misplaced read is found at once.
    fn check_may_block(&self) {
        debug_assert!(!self.is_nonblocking, "this read may block, so it must use `Records::read`");
    }

    /// Returns the approximate memory of the rows that await a checkpoint, in bytes.
    pub(crate) fn unmerged_bytes(&self) -> u64 {
        self.layers().map(|layer| layer.bytes).sum()
    }

    pub(crate) fn seal(&mut self, revision: u64) -> Sealed {
        if !self.recent.slots.is_empty() && self.sealed.len() < SEALED_MAX {
            let layer = Layer { revision, ..std::mem::take(&mut self.recent) };
            self.sealed = std::iter::once(layer).chain(self.sealed.iter().cloned()).collect();
        }
        Sealed(self.sealed.clone())
    }

    pub(crate) fn rebase(&mut self, table: Arc<dyn Table>) {
        let unmerged = self.sealed.iter().filter(|layer| layer.revision > table.revision());
        self.sealed = unmerged.cloned().collect();
        self.table = Some(table);
    }
}

/// The writes that a checkpoint copies to the table. Cheap to clone, and slow to drop.
#[derive(Clone)]
pub struct Sealed(Arc<[Layer]>);

impl Sealed {
    /// Returns the revision that the table has once it contains the writes, or `None` if there are
    /// no writes.
    pub fn revision(&self) -> Option<u64> {
        self.0.first().map(|layer| layer.revision)
    }

    /// Returns the approximate memory of the writes, in bytes.
    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|layer| layer.bytes).sum()
    }

    /// Returns the key of each changed row in ascending order, and its value unless it was deleted.
    pub fn changes(&self) -> impl Iterator<Item = (Arc<[u8]>, Option<Vec<u8>>)> {
        let keys = Vec::new()..vec![u8::MAX];
        let layers = self.0.iter().map(|layer| layer.range(&keys, false)).collect();
        Merge::new(layers, false).map(|(key, value)| (key, value.as_ref().map(Value::encode)))
    }
}

/// Reads a range of the table in batches that grow.
fn read_range(table: &dyn Table, mut keys: Range<Vec<u8>>, reverse: bool) -> Changes<'_> {
    let mut limit = FIRST_BATCH_ROWS;
    let batches = std::iter::from_fn(move || {
        if limit == 0 || keys.start >= keys.end {
            return None;
        }
        let rows = table.range(&keys.start[..]..&keys.end[..], reverse, limit);
        let rows = rows.unwrap_or_else(|error| fail(error));
        limit = if rows.len() < limit { 0 } else { BATCH_ROWS_MAX.min(limit * 4) };
        let (last, _) = rows.last()?;
        if reverse {
            keys.end.clone_from(last);
        } else {
            keys.start = successor(last);
        }
        Some(rows)
    });
    Box::new(batches.flatten().map(|(key, bytes)| {
        let value = Value::decode(&key, &bytes).unwrap_or_else(|| malformed());
        (key.into(), Some(value))
    }))
}

/// Returns the lowest key that is greater than `key`.
pub(crate) fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Merges ordered sources. Of the changes to one key, that of the first source wins.
pub(crate) struct Merge<'a> {
    sources: Vec<Peekable<Changes<'a>>>,
    reverse: bool,
    visited: Option<&'a AtomicUsize>,
}

impl<'a> Merge<'a> {
    fn new(sources: Vec<Changes<'a>>, reverse: bool) -> Self {
        let sources = sources.into_iter().map(Iterator::peekable).collect();
        Self { sources, reverse, visited: None }
    }
}

impl Iterator for Merge<'_> {
    type Item = Change;

    fn next(&mut self) -> Option<Change> {
        visit(self.visited);
        let heads = self.sources.iter_mut().filter_map(|source| Some(&source.peek()?.0));
        let next = if self.reverse { heads.max() } else { heads.min() }?.clone();
        let mut newest = None;
        for source in &mut self.sources {
            let change = source.next_if(|(key, _)| *key == next);
            newest = newest.or(change);
        }
        newest
    }
}
