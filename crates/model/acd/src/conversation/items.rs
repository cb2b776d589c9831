//! Compact in-memory storage for transcript items, which use most of an open conversation's memory.
//!
//! An unpacked 100-byte message takes 290 bytes in two or three allocations. Packed, it takes 180
//! bytes in one, and repeated strings are stored once per transcript. The cost is one copy of each
//! message when it is stored and each time it is read.
//!
//! Items unpack to exactly what was stored, with constant-time access by index. Clones of a record
//! share the items, and equal transcripts compare equal however they were built. See `transcript`
//! for the item types and `pack` for the encoding.

use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};

use super::dedup_index::MessageDedupIndex;
use super::transcript::Item;
use types::ids::{RequestId, Sequence};

#[cfg(test)]
mod items_test;
mod pack;

use pack::PackContext;

/// The item list grows by four at a time up to this length. Most transcripts are short, so doubling
/// would waste half of each allocation.
const LINEAR_GROWTH_MAX: usize = 16;

/// The items of one transcript, in order. An item is unpacked on every access.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Items {
    packed: Vec<Arc<[u8]>>,
    context: PackContext,
    /// An index of the messages by ID.
    dedup_index: MessageDedupIndex,
}

impl Items {
    /// Returns the number of items.
    pub fn len(&self) -> usize {
        self.packed.len()
    }

    /// Returns true if there are no items.
    pub fn is_empty(&self) -> bool {
        self.packed.is_empty()
    }

    /// Returns the items in order.
    pub fn iter(&self) -> Iter<'_> {
        self.after(0)
    }

    /// Returns the items after the first `count`, in order.
    pub fn after(&self, count: usize) -> Iter<'_> {
        Iter { packed: self.packed.get(count..).unwrap_or_default().iter(), common: &self.context }
    }

    /// Returns the first item.
    pub fn first(&self) -> Option<Item> {
        self.get(0)
    }

    /// Returns the last item.
    pub fn last(&self) -> Option<Item> {
        self.iter().next_back()
    }

    /// Returns the sequence number of the last item, or 0 if there is none.
    pub fn last_sequence(&self) -> Sequence {
        let last = self.packed.last();
        last.and_then(|packed| pack::sequence(packed)).unwrap_or_default()
    }

    /// Returns the number of items whose sequence number is at most `sequence`.
    pub fn count_upto(&self, sequence: Sequence) -> usize {
        self.packed.partition_point(|packed| pack::sequence(packed) <= Some(sequence))
    }

    /// Returns the item at a zero-based index.
    pub fn get(&self, index: usize) -> Option<Item> {
        pack::unpack(self.packed.get(index)?, &self.context)
    }

    /// Returns the messages with this ID, from any author.
    pub(crate) fn messages_with(&self, id: &RequestId) -> impl Iterator<Item = Item> {
        let items = self.dedup_index.positions(id.tag()).filter_map(|at| self.get(at));
        items.filter(|item| item.message().is_some_and(|message| message.id == *id))
    }

    /// Returns the [`RequestId::tag`] of each item in order, with 0 for items that are not
    /// messages.
    pub(crate) fn tags(&self) -> &[u32] {
        self.dedup_index.tags()
    }

    /// Returns true if `prefix` is a prefix of these items.
    pub(crate) fn starts_with(&self, prefix: &Self) -> bool {
        prefix.is_empty()
            || self.packed.starts_with(&prefix.packed) && self.context.starts_with(&prefix.context)
    }

    /// Appends an item.
    pub fn push(&mut self, item: &Item) {
        if self.is_empty() {
            self.context = PackContext::from_first_item(item);
        }
        if self.packed.len() == self.packed.capacity() && self.packed.len() < LINEAR_GROWTH_MAX {
            self.packed.reserve_exact(4);
        }
        self.packed.push(pack::pack(item, &mut self.context));
        let tag = item.message().map_or(0, |message| message.id.tag());
        self.dedup_index.push(tag);
    }

    /// Releases unused capacity.
    pub(crate) fn shrink(&mut self) {
        self.packed.shrink_to_fit();
        self.context.shrink();
        self.dedup_index.shrink();
    }

    /// Deduplicates strings: replaces each with the equal shared string that `known` returns, if
    /// any.
    pub(crate) fn intern_strings(&mut self, known: impl FnMut(&Arc<str>) -> Option<Arc<str>>) {
        self.context.intern_strings(known);
    }
}

impl FromIterator<Item> for Items {
    fn from_iter<I: IntoIterator<Item = Item>>(all: I) -> Self {
        let mut items = Self::default();
        all.into_iter().for_each(|item| items.push(&item));
        items.shrink();
        items
    }
}

/// Formats the unpacked items, whose `Debug` output omits all user-written text.
impl Serialize for Items {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self)
    }
}

impl fmt::Debug for Items {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'i> IntoIterator for &'i Items {
    type Item = Item;
    type IntoIter = Iter<'i>;

    fn into_iter(self) -> Iter<'i> {
        self.iter()
    }
}

/// An iterator that unpacks items one at a time, without unpacking skipped items. Invalid bytes
/// would end the iteration, but cannot occur because only `pack` writes them.
#[derive(Clone)]
pub struct Iter<'i> {
    packed: std::slice::Iter<'i, Arc<[u8]>>,
    common: &'i PackContext,
}

impl Iterator for Iter<'_> {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        pack::unpack(self.packed.next()?, self.common)
    }

    fn nth(&mut self, n: usize) -> Option<Item> {
        pack::unpack(self.packed.nth(n)?, self.common)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.packed.size_hint()
    }
}

impl DoubleEndedIterator for Iter<'_> {
    fn next_back(&mut self) -> Option<Item> {
        pack::unpack(self.packed.next_back()?, self.common)
    }
}

impl ExactSizeIterator for Iter<'_> {}
