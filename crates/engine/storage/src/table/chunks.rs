//! A table as a stream of chunks, for transfers and backups.
//!
//! A chunk is a sequence of `key length u32 | value length u32 | key | value`, in little-endian
//! order. A row ends its chunk depending on a hash of its key, as in content-defined chunking. A
//! change to some rows therefore leaves the other chunks as they were, and a backup can skip them.

use bytes::{Buf as _, BufMut as _};
use records::ReadError;

use super::TableView;

/// The average distance between the rows that end a chunk.
const SPACING_BYTES: u32 = 256 << 10;
/// A chunk ends at the first row beyond this size, whatever its key.
const CHUNK_BYTES_MAX: usize = 768 << 10;

/// An iterator over the chunks of a table. Each has at most 1 MiB and a few bytes. Advancing blocks.
pub struct TableChunks {
    view: TableView,
    /// The lowest key of the next chunk, or `None` at the end.
    start: Option<Vec<u8>>,
}

impl TableChunks {
    pub(super) fn new(view: TableView, start: Vec<u8>) -> Self {
        Self { view, start: Some(start) }
    }

    /// Returns the lowest key of the next chunk, or `None` after the last chunk.
    pub fn position(self) -> Option<Vec<u8>> {
        self.start
    }
}

impl Iterator for TableChunks {
    type Item = Result<Vec<u8>, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let start = self.start.take()?;
        let mut chunk = Vec::new();
        let read = self.view.read(|rows| {
            for row in redb::ReadableTable::range(rows, &start[..]..)? {
                let (key, value) = row?;
                let (key, value) = (key.value(), value.value());
                chunk.put_u32_le(key.len() as u32);
                chunk.put_u32_le(value.len() as u32);
                chunk.put_slice(key);
                chunk.put_slice(value);
                // A checksum is linear, so it would spread consecutive keys too evenly to be random.
                let hash = crc32c::crc32c(key).wrapping_mul(0x9e37_79b1) >> 8;
                let is_end = hash % SPACING_BYTES < (key.len() + value.len()) as u32;
                if is_end || chunk.len() >= CHUNK_BYTES_MAX {
                    return Ok(Some([key, &[0]].concat()));
                }
            }
            Ok(None)
        });
        match read {
            Ok(next) => self.start = next,
            Err(error) => return Some(Err(error)),
        }
        (!chunk.is_empty()).then_some(Ok(chunk))
    }
}

pub(super) fn malformed() -> std::io::Error {
    std::io::Error::other("a chunk of records is malformed")
}

/// Returns the rows of a chunk, or `None` if it is malformed.
pub(super) fn decode(mut chunk: &[u8]) -> Option<Vec<(&[u8], &[u8])>> {
    let mut rows = Vec::new();
    while !chunk.is_empty() {
        let key_len = chunk.try_get_u32_le().ok()?;
        let value_len = chunk.try_get_u32_le().ok()?;
        let key = chunk.split_off(..key_len as usize)?;
        rows.push((key, chunk.split_off(..value_len as usize)?));
    }
    Some(rows)
}
