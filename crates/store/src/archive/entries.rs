//! Index entries for the records of one file, in five sort orders.
//!
//! An entry consists of fixed-size big-endian numbers, so byte order equals value order. A file's
//! entries can be derived from its records alone. `pages` stores entries in the index, and `lookup`
//! merges the entries of several files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::block::Kept;
use super::segment::FileId;
use super::sums::{Dimension, Figures, LABELS_OF_FILE_MAX};
use super::types::hash16;

/// The sort orders in which records can be looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    /// Keyed by conversation ID (8 bytes).
    Id = 1,
    /// Keyed by seal index (8 bytes) and conversation ID (8 bytes).
    Order = 2,
    /// Keyed by close time (6 bytes) and conversation ID (8 bytes).
    Time = 3,
    /// Keyed by customer hash (8 bytes), close time (6 bytes) and conversation ID (8 bytes).
    Customer = 4,
    /// Keyed by agent hash (8 bytes), close time (6 bytes) and conversation ID (8 bytes).
    Agent = 5,
}

impl Table {
    pub const ALL: [Self; 5] = [
        Self::Id,
        Self::Order,
        Self::Time,
        Self::Customer,
        Self::Agent,
    ];

    /// Returns the size of this table's keys in bytes.
    pub fn key_bytes(self) -> usize {
        match self {
            Self::Id => 8,
            Self::Order => 16,
            Self::Time => 14,
            Self::Customer | Self::Agent => 22,
        }
    }

    /// Returns the size of this table's entries in bytes: the key plus the record location.
    pub fn entry_bytes(self) -> usize {
        self.key_bytes() + PLACE_BYTES
    }

    fn slot(self) -> usize {
        self as usize - 1
    }
}

/// The location of a record in its segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The file offset of the frame that contains the record's block.
    pub offset: u32,
    /// The record's position within the block, starting at 0.
    pub number: u8,
}

const PLACE_BYTES: usize = 5;
const ENTRY_BYTES_MAX: usize = 22 + PLACE_BYTES;
/// The largest timestamp that fits in 6 bytes of milliseconds, about 8,900 years.
const MS_MAX: u64 = (1 << 48) - 1;

/// A fixed-size buffer that holds one entry, padded with zeros.
pub type Slot = [u8; ENTRY_BYTES_MAX];

/// A decoded index entry that matched a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hit {
    /// The table's primary sort value: the conversation ID, seal index or close time.
    pub major: u64,
    pub conversation: u64,
    pub file: FileId,
    pub place: Place,
}

impl Hit {
    /// Returns a sort key that orders records across all cells.
    pub fn rank(&self) -> (u64, u64, u32) {
        (self.major, self.conversation, self.file.cell)
    }
}

/// Returns the hash under which a customer or agent is indexed.
pub fn name_hash(name: &[u8]) -> [u8; 8] {
    let hash = hash16(&[name]);
    let mut cut = [0; 8];
    cut.copy_from_slice(&hash[..8]);
    cut
}

/// Encodes a key of `table` from its components.
pub fn key(table: Table, hash: Option<[u8; 8]>, major: u64, conversation: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(ENTRY_BYTES_MAX);
    if let (Table::Customer | Table::Agent, Some(hash)) = (table, hash) {
        key.extend_from_slice(&hash);
    }
    match table {
        Table::Id => {}
        Table::Order => key.extend_from_slice(&major.to_be_bytes()),
        Table::Time | Table::Customer | Table::Agent => {
            key.extend_from_slice(&major.min(MS_MAX).to_be_bytes()[2..]);
        }
    }
    key.extend_from_slice(&conversation.to_be_bytes());
    key
}

/// Decodes an entry of `table` in `file`. Returns `None` if the entry is too short.
pub fn hit(table: Table, file: FileId, entry: &[u8]) -> Option<Hit> {
    let entry = entry.get(..table.entry_bytes())?;
    let (key, place) = entry.split_at(table.key_bytes());
    let (rest, conversation) = key.split_at(key.len() - 8);
    let conversation = u64::from_be_bytes(conversation.try_into().ok()?);
    let number = |bytes: &[u8]| {
        bytes
            .iter()
            .fold(0, |sum, byte| sum << 8 | u64::from(*byte))
    };
    let major = match table {
        Table::Id => conversation,
        Table::Order | Table::Time => number(rest),
        Table::Customer | Table::Agent => number(&rest[8..]),
    };
    let place = Place {
        offset: u32::from_be_bytes(place[..4].try_into().ok()?),
        number: place[4],
    };
    Some(Hit {
        major,
        conversation,
        file,
        place,
    })
}

/// Returns the preceding key of the same length, or `None` if `key` is all zeros.
pub fn key_before(key: &[u8]) -> Option<Vec<u8>> {
    let mut previous = key.to_vec();
    for byte in previous.iter_mut().rev() {
        *byte = byte.wrapping_sub(1);
        if *byte != u8::MAX {
            return Some(previous);
        }
    }
    None
}

/// Report totals for the records of one file, by label.
pub type Sums = BTreeMap<(Dimension, String), Figures>;

/// The in-memory index entries and report totals of one file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entries {
    sets: [BTreeSet<Slot>; 5],
    pub sums: Sums,
    pub records: u32,
}

impl Entries {
    /// Adds a record to every table and to the report totals.
    pub fn insert(&mut self, kept: &Kept, place: Place) {
        for (table, slot) in slots(kept, place) {
            self.sets[table.slot()].insert(slot);
        }
        let mut others = BTreeSet::new();
        for label in &kept.record.labels {
            let of = (label.of, label.name.clone());
            if self.sums.contains_key(&of) || self.has_room_for(label.of) {
                let figures = self.sums.entry(of).or_default();
                figures.add(&kept.record.facts, label.handle_ms);
            } else if others.insert(label.of) {
                // Count the conversation once in the overflow bucket, however many of its labels
                // exceed the limit.
                let figures = self.sums.entry((label.of, String::new())).or_default();
                figures.add(&kept.record.facts, label.handle_ms);
            }
        }
        self.records += 1;
    }

    /// Returns true if the file can track totals for one more label of this dimension. Clients
    /// choose topics and attributes, so those have lower limits that leave space for the other
    /// dimensions.
    fn has_room_for(&self, of: Dimension) -> bool {
        let names = || {
            let from_here = self.sums.range((of, String::new())..);
            from_here.take_while(|((found, _), _)| *found == of).count()
        };
        match of {
            Dimension::Topic => names() < LABELS_OF_FILE_MAX / 2,
            Dimension::Attribute => names() < LABELS_OF_FILE_MAX / 8,
            _ => self.sums.len() < LABELS_OF_FILE_MAX,
        }
    }

    /// Returns the lowest seal index of any record in the file.
    pub fn oldest(&self, file: FileId) -> Option<u64> {
        let first = self.of(Table::Order).next()?;
        hit(Table::Order, file, first).map(|entry| entry.major)
    }

    /// Returns the highest seal index of any record in the file.
    pub fn newest(&self, file: FileId) -> Option<u64> {
        let last = self.of(Table::Order).next_back()?;
        hit(Table::Order, file, last).map(|entry| entry.major)
    }

    /// Iterates over the entries of `table` in key order.
    pub fn of(&self, table: Table) -> impl DoubleEndedIterator<Item = &[u8]> + '_ {
        let bytes = table.entry_bytes();
        self.sets[table.slot()]
            .iter()
            .map(move |slot| &slot[..bytes])
    }

    /// Iterates in key order over the entries of `table` whose keys are in `keys`.
    pub fn within(
        &self,
        table: Table,
        keys: RangeInclusive<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = &[u8]> + '_ {
        let bytes = table.entry_bytes();
        let (mut low, mut high) = ([0; ENTRY_BYTES_MAX], [0xff; ENTRY_BYTES_MAX]);
        low[..keys.start().len()].copy_from_slice(keys.start());
        high[..keys.end().len()].copy_from_slice(keys.end());
        // `BTreeSet::range` panics if the start is greater than the end.
        let range = (low <= high).then(|| self.sets[table.slot()].range(low..=high));
        range.into_iter().flatten().map(move |slot| &slot[..bytes])
    }
}

fn slots(kept: &Kept, place: Place) -> Vec<(Table, Slot)> {
    let record = &kept.record;
    let slot = |table, hash, major| {
        let mut slot = [0; ENTRY_BYTES_MAX];
        let key = key(table, hash, major, record.conversation);
        slot[..key.len()].copy_from_slice(&key);
        slot[key.len()..key.len() + 4].copy_from_slice(&place.offset.to_be_bytes());
        slot[key.len() + 4] = place.number;
        (table, slot)
    };
    let closed = record.closed_wall_ms;
    let mut slots = vec![
        slot(Table::Id, None, record.conversation),
        slot(Table::Order, None, record.sealed),
        slot(Table::Time, None, closed),
        slot(Table::Customer, Some(name_hash(&record.customer)), closed),
    ];
    for agent in &record.agents {
        slots.push(slot(
            Table::Agent,
            Some(name_hash(agent.as_bytes())),
            closed,
        ));
    }
    slots
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_before_returns_preceding_key_of_same_length() {
        assert_eq!(key_before(&[2, 0]), Some(vec![1, 0xff]));
        assert_eq!(key_before(&[0, 0]), None);
    }

    #[test]
    fn key_byte_order_matches_numeric_order() {
        for table in Table::ALL {
            let hash = Some([7; 8]);
            assert_eq!(key(table, hash, 1, 1).len(), table.key_bytes());
            assert!(key(table, hash, 1, 1) < key(table, hash, 2, 256));
            assert!(key(table, hash, 2, 255) < key(table, hash, 2, 256));
        }
    }
}
