//! The index format: for each file, pages of sorted entries and a summary of what they cover.
//!
//! Invariant: a page that is missing, damaged or stored under the wrong key causes a fault, never
//! an empty result. `index` wraps the ordered map that stores the pages.
//!
//! A page is one value in the map. Its key is `table 1 | file 8 | first entry`, and its value is
//! `crc32c u32 | bound length u8 | bound | entries`. The bound is the first entry of the next page,
//! which makes a lost page detectable.
//!
//! Entries are batched into pages for efficiency. With one key per entry, sled 0.34 uses 17 KB of
//! memory and 1,377 bytes of disk per conversation and indexes 11,000 conversations per second.
//! With 4,000-byte pages it uses 186 bytes of disk and indexes 700,000 per second.

use std::ops::RangeInclusive;

use bytes::{Buf, Bytes};
use platform::disk::index::{Index, IndexError};

use super::entries::{FileEntries, IndexTable, decode_entry};
use crate::archive::block::{get_bytes, get_varint, put_bytes, put_varint};
use crate::archive::segment::SegmentId;

/// Maximum total size of the entries in one page, in bytes.
const PAGE_BYTES: usize = 4_000;
/// The format version of summaries and pages. An index with any other version is rebuilt.
const FORMAT: u8 = 6;
/// The first byte of every summary key. It sorts before all table prefixes.
pub const SUMMARY_PREFIX: u8 = 0;
/// Bloom filter bits per customer, for a false positive rate of about 1%.
const FILTER_BITS: usize = 10;
const FILTER_PROBES: u64 = 5;

/// The summary of one indexed file: covered length, key ranges and customer filter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileSummary {
    /// The number of bytes of the file that the index entries cover.
    pub bytes: u64,
    pub records: u32,
    /// The smallest and largest conversation ID in the file.
    pub conversations: ValueRange,
    pub sealed: ValueRange,
    pub closed: ValueRange,
    pub customers: CustomerFilter,
}

/// The minimum and maximum of a set of values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueRange {
    pub min: u64,
    pub max: u64,
}

impl Default for ValueRange {
    /// Returns the empty range, which overlaps nothing.
    fn default() -> Self {
        Self { min: u64::MAX, max: 0 }
    }
}

impl ValueRange {
    pub fn overlaps(&self, range: &RangeInclusive<u64>) -> bool {
        self.min <= *range.end() && *range.start() <= self.max
    }

    fn from_entries(entries: &FileEntries, table: IndexTable, file: SegmentId) -> Self {
        let major = |entry| decode_entry(table, file, entry).map(|hit| hit.major);
        let mut all = entries.iter_table(table);
        let first = all.next().and_then(major);
        let last = all.next_back().and_then(major).or(first);
        match (first, last) {
            (Some(min), Some(max)) => Self { min, max },
            _ => Self::default(),
        }
    }
}

/// A Bloom filter over the customer hashes of one file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CustomerFilter {
    bits: Bytes,
}

impl CustomerFilter {
    fn from_entries(entries: &FileEntries) -> Self {
        let hashes = || entries.iter_table(IndexTable::Customer).map(|entry| &entry[..8]);
        let mut bits = vec![0_u8; hashes().count() * FILTER_BITS / 8 + 8];
        for hash in hashes() {
            for bit in Self::probes(hash, bits.len()) {
                bits[bit / 8] |= 1 << (bit % 8);
            }
        }
        Self { bits: bits.into() }
    }

    pub fn may_contain(&self, hash: &[u8]) -> bool {
        !self.bits.is_empty()
            && Self::probes(hash, self.bits.len())
                .all(|bit| self.bits[bit / 8] & 1 << (bit % 8) != 0)
    }

    fn probes(mut hash: &[u8], bytes: usize) -> impl Iterator<Item = usize> {
        let (first, step) = (u64::from(hash.get_u32()), u64::from(hash.get_u32()) | 1);
        let bits = bytes as u64 * 8;
        (0..FILTER_PROBES).map(move |probe| ((first + probe * step) % bits) as usize)
    }
}

impl FileSummary {
    /// Builds the summary of a file whose first `bytes` bytes are covered by `entries`.
    pub fn build(file: SegmentId, entries: &FileEntries, bytes: u64) -> Self {
        Self {
            bytes,
            records: entries.records,
            conversations: ValueRange::from_entries(entries, IndexTable::Id, file),
            sealed: ValueRange::from_entries(entries, IndexTable::SealOrder, file),
            closed: ValueRange::from_entries(entries, IndexTable::Time, file),
            customers: CustomerFilter::from_entries(entries),
        }
    }

    /// Returns the range of the primary sort value of `table` in this file.
    pub fn span(&self, table: IndexTable) -> ValueRange {
        match table {
            IndexTable::Id => self.conversations,
            IndexTable::SealOrder => self.sealed,
            IndexTable::Time | IndexTable::Customer | IndexTable::Agent => self.closed,
        }
    }

    /// Returns the index key under which the summary of `file` is stored.
    pub fn key(file: SegmentId) -> Vec<u8> {
        prefix(SUMMARY_PREFIX, file)
    }

    /// Serializes the summary as an index value, with a checksum that also covers `key`.
    pub fn encode(&self, key: &[u8]) -> Vec<u8> {
        let mut out = vec![0; 4];
        out.push(FORMAT);
        put_varint(&mut out, self.bytes);
        put_varint(&mut out, u64::from(self.records));
        for span in [self.conversations, self.sealed, self.closed] {
            put_varint(&mut out, span.min);
            put_varint(&mut out, span.max);
        }
        put_bytes(&mut out, &self.customers.bits);
        write_checksum(key, &mut out);
        out
    }

    /// Deserializes a summary and its file ID. Returns `None` if it is damaged or has a different
    /// format version.
    pub fn decode(key: &[u8], value: &[u8]) -> Option<(SegmentId, Self)> {
        let file = SegmentId::from_packed(u64::from_be_bytes(key.get(1..)?.try_into().ok()?));
        let mut from = Bytes::copy_from_slice(verify_checksum(key, value)?);
        if from.try_get_u8().ok()? != FORMAT {
            return None;
        }
        let mut summary = Self {
            bytes: get_varint(&mut from)?,
            records: u32::try_from(get_varint(&mut from)?).ok()?,
            ..Self::default()
        };
        for span in [&mut summary.conversations, &mut summary.sealed, &mut summary.closed] {
            span.min = get_varint(&mut from)?;
            span.max = get_varint(&mut from)?;
        }
        // Copy the filter, so that the long-lived summary does not keep the whole value in memory.
        summary.customers.bits = Bytes::copy_from_slice(&get_bytes(&mut from)?);
        Some((file, summary))
    }
}

/// Returns the key prefix shared by all pages of one table and file.
pub fn prefix(table: u8, file: SegmentId) -> Vec<u8> {
    let mut prefix = vec![table];
    prefix.extend_from_slice(&file.packed().to_be_bytes());
    prefix
}

/// Splits the entries of a file into pages and returns them as key-value pairs.
pub fn pages(file: SegmentId, entries: &FileEntries) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut all = Vec::new();
    for table in IndexTable::ALL {
        let sorted: Vec<&[u8]> = entries.iter_table(table).collect();
        let first = vec![0; table.entry_bytes()];
        let mut starts: Vec<(&[u8], &[&[u8]])> = sorted
            .chunks(PAGE_BYTES / table.entry_bytes())
            .map(|chunk| (chunk[0], chunk))
            .collect();
        // The first page starts at the all-zero key, so that every possible key maps to a page.
        match starts.first_mut() {
            Some(start) => start.0 = &first,
            None => starts.push((&first, &[])),
        }
        for (number, (start, chunk)) in starts.iter().enumerate() {
            let bound = starts.get(number + 1).map_or(&[][..], |(start, _)| start);
            let key = [&prefix(table as u8, file), *start].concat();
            let mut value = vec![0; 4];
            value.push(bound.len() as u8);
            value.extend_from_slice(bound);
            chunk.iter().for_each(|entry| value.extend_from_slice(entry));
            write_checksum(&key, &mut value);
            all.push((key, value));
        }
    }
    all
}

/// Reads the index entries of one table for one file.
#[derive(Clone, Copy)]
pub struct TableReader<'a> {
    pub index: &'a dyn Index,
    pub file: SegmentId,
    pub table: IndexTable,
}

struct IndexPage {
    start: Vec<u8>,
    bound: Vec<u8>,
    entries: Vec<u8>,
}

impl TableReader<'_> {
    /// Calls `visit` in ascending order for each entry whose key is in `keys`, until it returns
    /// false.
    pub fn scan_ascending(
        self,
        keys: RangeInclusive<&[u8]>,
        visit: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<(), IndexError> {
        let (low, high) = self.range(keys);
        let mut at = low.clone();
        loop {
            let page = self.page(&at)?;
            for entry in page.entries.chunks_exact(low.len()) {
                if entry > &high[..] || (entry >= &low[..] && !visit(entry)) {
                    return Ok(());
                }
            }
            if page.bound.is_empty() || page.bound > high {
                return Ok(());
            }
            at = page.bound;
        }
    }

    /// Calls `visit` in descending order for each entry whose key is in `keys`, until it returns
    /// false.
    pub fn scan_descending(
        self,
        keys: RangeInclusive<&[u8]>,
        visit: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<(), IndexError> {
        let (low, high) = self.range(keys);
        let mut at = high.clone();
        loop {
            let page = self.page(&at)?;
            for entry in page.entries.rchunks_exact(low.len()) {
                if entry < &low[..] || (entry <= &high[..] && !visit(entry)) {
                    return Ok(());
                }
            }
            match super::entries::key_before(&page.start) {
                Some(before) if page.start > low => at = before,
                _ => return Ok(()),
            }
        }
    }

    fn range(self, keys: RangeInclusive<&[u8]>) -> (Vec<u8>, Vec<u8>) {
        let bytes = self.table.entry_bytes();
        let (mut low, mut high) = (keys.start().to_vec(), keys.end().to_vec());
        low.resize(bytes, 0);
        high.resize(bytes, u8::MAX);
        (low, high)
    }

    /// Reads and validates the page whose key range contains `entry`.
    fn page(self, entry: &[u8]) -> Result<IndexPage, IndexError> {
        let prefix = prefix(self.table as u8, self.file);
        let high = [&prefix, entry].concat();
        let found = self.index.last_within(&prefix, &high)?;
        let (key, value) = found.ok_or_else(|| self.fault("a page is missing"))?;
        let body = verify_checksum(&key, &value).ok_or_else(|| self.fault("a page is damaged"))?;
        let (bound, entries) = body
            .split_first()
            .and_then(|(len, rest)| rest.split_at_checked(usize::from(*len)))
            .ok_or_else(|| self.fault("a page is damaged"))?;
        if !bound.is_empty() && entry >= bound {
            return Err(self.fault("a page is missing"));
        }
        Ok(IndexPage {
            start: key[prefix.len()..].to_vec(),
            bound: bound.to_vec(),
            entries: entries.to_vec(),
        })
    }

    fn fault(self, what: &str) -> IndexError {
        IndexError::Page {
            file: self.file.packed(),
            what: format!("{what} in table {:?}", self.table),
        }
    }
}

/// Writes the checksum of the key and value into the first four bytes of `value`, which are
/// reserved for it.
fn write_checksum(key: &[u8], value: &mut [u8]) {
    let crc = crc32c::crc32c_append(crc32c::crc32c(key), &value[4..]);
    value[..4].copy_from_slice(&crc.to_le_bytes());
}

fn verify_checksum<'v>(key: &[u8], value: &'v [u8]) -> Option<&'v [u8]> {
    let (mut crc, body) = value.split_at_checked(4)?;
    (crc.get_u32_le() == crc32c::crc32c_append(crc32c::crc32c(key), body)).then_some(body)
}
