//! Index entries for the records of one file, in five sort orders.
//!
//! An entry consists of fixed-size big-endian numbers, so byte order equals value order. A file's
//! entries can be derived from its records alone. `pages` stores entries in the index, and `lookup`
//! merges the entries of several files.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::archive::block::HashedRecord;
use crate::archive::segment::SegmentId;
use crate::archive::types::hash16;

/// The sort orders in which records can be looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IndexTable {
    /// Keyed by conversation ID (8 bytes).
    Id = 1,
    /// Keyed by seal index (8 bytes), the log index at which the conversation became immutable, and
    /// conversation ID (8 bytes).
    SealOrder = 2,
    /// Keyed by close time (6 bytes) and conversation ID (8 bytes).
    Time = 3,
    /// Keyed by customer hash (8 bytes), close time (6 bytes) and conversation ID (8 bytes).
    Customer = 4,
    /// Keyed by agent hash (8 bytes), close time (6 bytes) and conversation ID (8 bytes).
    Agent = 5,
}

impl IndexTable {
    pub const ALL: [Self; 5] = [Self::Id, Self::SealOrder, Self::Time, Self::Customer, Self::Agent];

    /// Returns the size of this table's keys in bytes.
    pub fn key_bytes(self) -> usize {
        match self {
            Self::Id => 8,
            Self::SealOrder => 16,
            Self::Time => 14,
            Self::Customer | Self::Agent => 22,
        }
    }

    /// Returns the size of this table's entries in bytes: the key plus the record location.
    pub fn entry_bytes(self) -> usize {
        self.key_bytes() + LOCATION_BYTES
    }

    fn ordinal(self) -> usize {
        self as usize - 1
    }
}

/// The location of a record in its segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordLocation {
    /// The file offset of the frame that contains the record's block.
    pub offset: u32,
    /// The record's position within the block, starting at 0.
    pub number: u8,
}

const LOCATION_BYTES: usize = 5;
const ENTRY_BYTES_MAX: usize = 22 + LOCATION_BYTES;
/// The largest timestamp that fits in 6 bytes of milliseconds, about 8,900 years.
const MS_MAX: u64 = (1 << 48) - 1;

/// A fixed-size buffer that holds one entry, padded with zeros.
pub type EntryBuf = [u8; ENTRY_BYTES_MAX];

/// A decoded index entry that matched a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexHit {
    /// The index table's primary sort value: the conversation ID, the log index at which the
    /// conversation was sealed (made immutable), or its close time.
    pub major: u64,
    pub conversation: u64,
    pub file: SegmentId,
    pub location: RecordLocation,
}

impl IndexHit {
    /// Returns a sort key that orders records across all cells.
    pub fn sort_key(&self) -> (u64, u64, u32) {
        (self.major, self.conversation, self.file.cell)
    }
}

/// Returns the hash under which a customer is indexed: the start of the key's SHA-256. The
/// tombstone of an erased customer has the same hash, and nothing else that identifies them.
pub fn customer_hash(key: &[u8]) -> [u8; 8] {
    let hash = ring::digest::digest(&ring::digest::SHA256, key);
    let mut cut = [0; 8];
    cut.copy_from_slice(&hash.as_ref()[..8]);
    cut
}

/// Returns the hash under which an agent is indexed.
pub fn name_hash(name: &[u8]) -> [u8; 8] {
    let hash = hash16(&[name]);
    let mut cut = [0; 8];
    cut.copy_from_slice(&hash[..8]);
    cut
}

/// Encodes a key of `table` from its components.
pub fn key(table: IndexTable, hash: Option<[u8; 8]>, major: u64, conversation: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(ENTRY_BYTES_MAX);
    if let (IndexTable::Customer | IndexTable::Agent, Some(hash)) = (table, hash) {
        key.extend_from_slice(&hash);
    }
    match table {
        IndexTable::Id => {}
        IndexTable::SealOrder => key.extend_from_slice(&major.to_be_bytes()),
        IndexTable::Time | IndexTable::Customer | IndexTable::Agent => {
            key.extend_from_slice(&major.min(MS_MAX).to_be_bytes()[2..]);
        }
    }
    key.extend_from_slice(&conversation.to_be_bytes());
    key
}

/// Decodes an entry of `table` in `file`. Returns `None` if the entry is too short.
pub fn decode_entry(table: IndexTable, file: SegmentId, entry: &[u8]) -> Option<IndexHit> {
    let entry = entry.get(..table.entry_bytes())?;
    let (key, location) = entry.split_at(table.key_bytes());
    let (rest, conversation) = key.split_at(key.len() - 8);
    let conversation = u64::from_be_bytes(conversation.try_into().ok()?);
    let number = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
    let major = match table {
        IndexTable::Id => conversation,
        IndexTable::SealOrder | IndexTable::Time => number(rest),
        IndexTable::Customer | IndexTable::Agent => number(&rest[8..]),
    };
    let location = RecordLocation {
        offset: u32::from_be_bytes(location[..4].try_into().ok()?),
        number: location[4],
    };
    Some(IndexHit { major, conversation, file, location })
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

/// The in-memory index entries of one file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileEntries {
    sets: [BTreeSet<EntryBuf>; 5],
    pub records: u32,
}

impl FileEntries {
    /// Adds a record to every table.
    pub fn insert(&mut self, stored: &HashedRecord, location: RecordLocation) {
        for (table, slot) in encode_entries(stored, location) {
            self.sets[table.ordinal()].insert(slot);
        }
        self.records += 1;
    }

    /// Returns the lowest seal index (the log index at which a conversation became immutable) of
    /// any record in the file.
    pub fn min_sealed(&self, file: SegmentId) -> Option<u64> {
        let first = self.iter_table(IndexTable::SealOrder).next()?;
        decode_entry(IndexTable::SealOrder, file, first).map(|entry| entry.major)
    }

    /// Returns the highest seal index (the log index at which a conversation became immutable) of
    /// any record in the file.
    pub fn max_sealed(&self, file: SegmentId) -> Option<u64> {
        let last = self.iter_table(IndexTable::SealOrder).next_back()?;
        decode_entry(IndexTable::SealOrder, file, last).map(|entry| entry.major)
    }

    /// Iterates over the entries of `table` in key order.
    pub fn iter_table(&self, table: IndexTable) -> impl DoubleEndedIterator<Item = &[u8]> + '_ {
        let bytes = table.entry_bytes();
        self.sets[table.ordinal()].iter().map(move |slot| &slot[..bytes])
    }

    /// Iterates in key order over the entries of `table` whose keys are in `keys`.
    pub fn within(
        &self,
        table: IndexTable,
        keys: RangeInclusive<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = &[u8]> + '_ {
        let bytes = table.entry_bytes();
        let (mut low, mut high) = ([0; ENTRY_BYTES_MAX], [0xff; ENTRY_BYTES_MAX]);
        low[..keys.start().len()].copy_from_slice(keys.start());
        high[..keys.end().len()].copy_from_slice(keys.end());
        // `BTreeSet::range` panics if the start is greater than the end.
        let range = (low <= high).then(|| self.sets[table.ordinal()].range(low..=high));
        range.into_iter().flatten().map(move |slot| &slot[..bytes])
    }
}

fn encode_entries(stored: &HashedRecord, location: RecordLocation) -> Vec<(IndexTable, EntryBuf)> {
    let record = &stored.record;
    let slot = |table, hash, major| {
        let mut slot = [0; ENTRY_BYTES_MAX];
        let key = key(table, hash, major, record.conversation);
        slot[..key.len()].copy_from_slice(&key);
        slot[key.len()..key.len() + 4].copy_from_slice(&location.offset.to_be_bytes());
        slot[key.len() + 4] = location.number;
        (table, slot)
    };
    let closed = record.closed_wall_ms;
    let mut entries = vec![
        slot(IndexTable::Id, None, record.conversation),
        slot(IndexTable::SealOrder, None, record.sealed),
        slot(IndexTable::Time, None, closed),
        slot(IndexTable::Customer, Some(customer_hash(&record.customer)), closed),
    ];
    for agent in &record.agents {
        entries.push(slot(IndexTable::Agent, Some(name_hash(agent.as_bytes())), closed));
    }
    entries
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
        for table in IndexTable::ALL {
            let hash = Some([7; 8]);
            assert_eq!(key(table, hash, 1, 1).len(), table.key_bytes());
            assert!(key(table, hash, 1, 1) < key(table, hash, 2, 256));
            assert!(key(table, hash, 2, 255) < key(table, hash, 2, 256));
        }
    }
}
