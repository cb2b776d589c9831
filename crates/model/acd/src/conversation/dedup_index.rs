//! An index of a conversation's messages by ID, used to detect duplicates.
//!
//! Lookup time does not grow with the transcript. The index stores only a short tag per ID, so the
//! caller compares the full IDs.

/// Up to this many transcript items, their tags (32-bit hashes of message IDs) are scanned
/// linearly. They fit in two cache lines.
const SCANNED_MAX: usize = 32;

/// Up to this length, the list of tags (32-bit hashes of message IDs) grows by four at a time
/// instead of doubling.
const LINEAR_GROWTH_MAX: usize = 16;

/// Maps message tags (`RequestId::tag`) to transcript positions. Items that are not messages have
/// tag 0. Derived from the items and never stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MessageDedupIndex {
    tags: Vec<u32>,
    /// An open-addressing hash table over `tags`. Each slot holds a position plus 1, or 0 if it is
    /// empty.
    ///
    /// The table is at most half full, and its length is a power of two, or zero while there are
    /// few tags. `u16` is enough because a conversation has far fewer than 65,535 items.
    slots: Box<[u16]>,
}

impl MessageDedupIndex {
    /// Returns the number of indexed items.
    pub fn len(&self) -> usize {
        self.tags.len()
    }

    /// Returns true if no items are indexed.
    pub fn is_empty(&self) -> bool {
        self.tags.is_empty()
    }

    /// Returns each item's tag (a 32-bit hash of its message ID) in transcript order.
    pub fn tags(&self) -> &[u32] {
        &self.tags
    }

    /// Appends the tag (a 32-bit hash of the message ID) of the next transcript item.
    pub(crate) fn push(&mut self, tag: u32) {
        let position = self.tags.len();
        if position == self.tags.capacity() && position < LINEAR_GROWTH_MAX {
            // Most transcripts are short, so doubling would waste half of each allocation.
            self.tags.reserve_exact(4);
        }
        self.tags.push(tag);
        if self.tags.len() <= SCANNED_MAX {
            return;
        }
        if self.tags.len() * 2 > self.slots.len() {
            self.rebuild_table();
        } else {
            self.insert_tag(tag, position);
        }
    }

    /// Returns the transcript positions of the items with this tag (a 32-bit hash of a message ID),
    /// in no particular order.
    pub(crate) fn positions(&self, tag: u32) -> impl Iterator<Item = usize> + '_ {
        let scanned = if self.slots.is_empty() { &self.tags[..] } else { &[] };
        let scanned = scanned.iter().enumerate();
        let scanned =
            scanned.filter_map(move |(position, have)| (*have == tag).then_some(position));
        scanned.chain(self.probed(tag))
    }

    /// Releases unused capacity.
    pub(crate) fn shrink(&mut self) {
        self.tags.shrink_to_fit();
    }

    fn probed(&self, tag: u32) -> impl Iterator<Item = usize> + '_ {
        let mask = self.slots.len().wrapping_sub(1);
        let first = first_slot(tag);
        let slots = (0..self.slots.len()).map(move |step| self.slots[(first + step) & mask]);
        let taken = slots.take_while(|slot| *slot != 0);
        let positions = taken.map(|slot| usize::from(slot) - 1);
        positions.filter(move |position| self.tags[*position] == tag)
    }

    fn rebuild_table(&mut self) {
        let length = (self.tags.len() * 2).next_power_of_two();
        self.slots = vec![0; length].into();
        for position in 0..self.tags.len() {
            self.insert_tag(self.tags[position], position);
        }
    }

    /// Inserts a tag into the table, which must have a free slot. Tag 0 is skipped, because only
    /// messages are looked up.
    fn insert_tag(&mut self, tag: u32, position: usize) {
        let Ok(slot) = u16::try_from(position + 1) else {
            return;
        };
        if tag == 0 || self.slots.is_empty() {
            return;
        }
        let mask = self.slots.len() - 1;
        let mut at = first_slot(tag) & mask;
        while self.slots[at] != 0 {
            at = (at + 1) & mask;
        }
        self.slots[at] = slot;
    }
}

/// Returns the first slot to probe for a tag. The tag is hashed, because IDs are not guaranteed to
/// end in random bits.
fn first_slot(tag: u32) -> usize {
    // Knuth's multiplicative hash spreads adjacent values. Its high bits are the well-mixed ones.
    (tag.wrapping_mul(2_654_435_769) >> 16) as usize
}

impl FromIterator<u32> for MessageDedupIndex {
    fn from_iter<I: IntoIterator<Item = u32>>(tags: I) -> Self {
        let tags: Vec<u32> = tags.into_iter().collect();
        let mut index = Self { tags, slots: Box::default() };
        if index.tags.len() > SCANNED_MAX {
            index.rebuild_table();
        }
        index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(index: &MessageDedupIndex, tag: u32) -> Vec<usize> {
        let mut positions: Vec<_> = index.positions(tag).collect();
        positions.sort_unstable();
        positions
    }

    #[test]
    fn lookup_returns_every_position_of_a_tag() {
        let mut index = MessageDedupIndex::default();
        // Includes many duplicate tags, adjacent tags and items that are not messages.
        let tags: Vec<u32> = (0..2_100).map(|n: u32| (n % 700) & !1).collect();
        for (count, tag) in tags.iter().enumerate() {
            index.push(*tag);
            let last = found(&index, *tag);
            assert!(*tag == 0 || last.last() == Some(&count));
        }
        for tag in (2..700).step_by(2) {
            let wanted: Vec<_> = (0..tags.len()).filter(|at| tags[*at] == tag).collect();
            assert_eq!(found(&index, tag), wanted);
        }
        for missing in [701, 999, u32::MAX] {
            assert_eq!(found(&index, missing), [0; 0]);
        }
    }

    #[test]
    fn index_built_from_iterator_finds_every_tag() {
        for count in [0, 1, 31, 32, 33, 64, 500] {
            let tags: Vec<u32> = (1..=count).map(|n| n * 7).collect();
            let collected: MessageDedupIndex = tags.iter().copied().collect();
            assert_eq!(collected.tags(), tags);
            for (position, tag) in tags.iter().enumerate() {
                assert_eq!(found(&collected, *tag), [position]);
            }
            assert_eq!(found(&collected, 3), [0; 0]);
        }
    }
}
