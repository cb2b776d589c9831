//! Splits a stream of length-prefixed records into chunks, and reads the records back.
//!
//! A chunk is at most `CHUNK_BYTES_MAX` bytes, and a record may span chunks. A record ends its
//! chunk depending on a hash of its bytes, as in content-defined chunking. A change to some records
//! therefore leaves the other chunks as they were, and a backup can skip them.

use std::borrow::Cow;

use prost::Message;

use super::CHUNK_BYTES_MAX;
use crate::error::CodecError;

/// A chunk has at least this size, unless it is the last one.
const CHUNK_BYTES_MIN: usize = 64 << 10;
/// The average distance between the records that end a chunk.
const SPACING_BYTES: usize = 192 << 10;

/// Returns true if a chunk ends with this encoded record. The chance is proportional to its size.
fn ends_chunk(record: &[u8]) -> bool {
    let [first, second, third, fourth, ..] = *blake3::hash(record).as_bytes();
    u32::from_le_bytes([first, second, third, fourth]) as usize % SPACING_BYTES < record.len()
}

/// Writes length-prefixed records and splits the output into chunks.
#[derive(Default)]
pub(super) struct ChunkWriter {
    pending: Vec<u8>,
    records: u64,
    ended: bool,
}

impl ChunkWriter {
    /// Returns the next chunk, taking records from `next` until it ends. Appends the `tail`
    /// record after the last one. Returns `None` when everything has been emitted.
    pub(super) fn next_chunk<R: Message>(
        &mut self,
        mut next: impl FnMut() -> Option<R>,
        tail: impl Fn(u64) -> R,
    ) -> Option<Vec<u8>> {
        while !self.ended && self.pending.len() < CHUNK_BYTES_MAX {
            match next() {
                Some(record) => {
                    self.records += 1;
                    let start = self.pending.len();
                    self.append(&record);
                    if self.pending.len() >= CHUNK_BYTES_MIN && ends_chunk(&self.pending[start..]) {
                        break;
                    }
                }
                None => {
                    self.ended = true;
                    self.append(&tail(self.records));
                }
            }
        }
        if self.pending.is_empty() {
            return None;
        }
        let rest = self.pending.split_off(self.pending.len().min(CHUNK_BYTES_MAX));
        Some(std::mem::replace(&mut self.pending, rest))
    }

    fn append(&mut self, record: &impl Message) {
        self.pending
            .reserve(record.encoded_len() + prost::length_delimiter_len(record.encoded_len()));
        record.encode_length_delimited(&mut self.pending).expect("a Vec grows as needed");
    }
}

/// Reads records sequentially from a list of chunks.
pub(super) struct ChunkReader<'c, C> {
    chunks: &'c [C],
    /// The read offset in the first chunk, in bytes.
    at: usize,
    /// The number of unread bytes across all chunks.
    remaining: usize,
}

impl<'c, C: AsRef<[u8]>> ChunkReader<'c, C> {
    pub(super) fn new(chunks: &'c [C]) -> Self {
        let remaining = chunks.iter().map(|chunk| chunk.as_ref().len()).sum();
        Self { chunks, at: 0, remaining }
    }

    /// Returns the next record, or `None` at the end of the last chunk.
    pub(super) fn next<R: Message + Default>(&mut self) -> Result<Option<R>, CodecError> {
        if self.remaining == 0 {
            return Ok(None);
        }
        let len = self.length()?;
        let bytes = self.take(len)?;
        Ok(Some(R::decode(bytes.as_ref())?))
    }

    /// Reads a record's varint length prefix, which may itself span chunks.
    fn length(&mut self) -> Result<usize, CodecError> {
        let mut length = 0_u64;
        for shift in (0..63).step_by(7) {
            let byte = self.take(1)?[0];
            length |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return usize::try_from(length)
                    .map_err(|_| corrupt_snapshot("a record's length is too large"));
            }
        }
        Err(corrupt_snapshot("a record's length prefix is not a valid varint"))
    }

    /// Returns the next `len` bytes. Copies them only if they span chunks.
    fn take(&mut self, len: usize) -> Result<Cow<'c, [u8]>, CodecError> {
        if len > self.remaining {
            return Err(corrupt_snapshot("the last record is truncated"));
        }
        self.remaining -= len;
        let mut spanning = Vec::new();
        loop {
            let Some((first, later)) = self.chunks.split_first() else {
                return Ok(Cow::Owned(spanning));
            };
            let chunk: &'c [u8] = first.as_ref();
            let wanted = len - spanning.len();
            let available = chunk.len() - self.at;
            if spanning.is_empty() && wanted <= available && available > 0 {
                let bytes = &chunk[self.at..self.at + wanted];
                self.at += wanted;
                return Ok(Cow::Borrowed(bytes));
            }
            let taken = wanted.min(available);
            spanning.extend_from_slice(&chunk[self.at..self.at + taken]);
            self.at += taken;
            if spanning.len() == len {
                return Ok(Cow::Owned(spanning));
            }
            self.chunks = later;
            self.at = 0;
        }
    }
}

pub(super) fn corrupt_snapshot(reason: &str) -> CodecError {
    CodecError::CorruptSnapshot { reason: reason.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto_internal::store::v1::Label;

    fn label(bytes: usize) -> Label {
        Label { id: String::new(), text: "x".repeat(bytes) }
    }

    #[test]
    fn record_larger_than_chunk_round_trips() {
        let mut sizes = [10, 3 * CHUNK_BYTES_MAX, 20, CHUNK_BYTES_MAX - 7].into_iter();
        let mut writer = ChunkWriter::default();
        let chunks: Vec<_> =
            std::iter::from_fn(|| writer.next_chunk(|| sizes.next().map(label), |_| label(0)))
                .collect();
        assert!(chunks.iter().all(|chunk| chunk.len() <= CHUNK_BYTES_MAX));
        let mut reader = ChunkReader::new(&chunks);
        let mut found = Vec::new();
        while let Some(read) = reader.next::<Label>().expect("the record is intact") {
            found.push(read.text.len());
        }
        assert_eq!(found, [10, 3 * CHUNK_BYTES_MAX, 20, CHUNK_BYTES_MAX - 7, 0]);
    }

    #[test]
    fn removing_the_first_record_changes_only_the_first_chunks() {
        let chunks_from = |first: u32| {
            let mut labels =
                (first..2_000).map(|number| Label { id: number.to_string(), ..label(4_000) });
            let mut writer = ChunkWriter::default();
            Vec::from_iter(std::iter::from_fn(|| writer.next_chunk(|| labels.next(), |_| label(0))))
        };
        let before = chunks_from(0);
        let after = chunks_from(1);
        let changed = after.iter().filter(|chunk| !before.contains(chunk)).count();
        assert!(changed * 4 < after.len(), "{changed} of {} chunks changed", after.len());
    }

    #[test]
    fn reads_any_chunk_boundaries_and_rejects_truncation() {
        let mut sizes = [5, 300].into_iter();
        let whole = ChunkWriter::default()
            .next_chunk(|| sizes.next().map(label), |_| label(0))
            .expect("there is one chunk");
        let bytes: Vec<_> = whole.iter().map(|byte| [*byte]).collect();
        let mut reader = ChunkReader::new(&bytes);
        assert_eq!(reader.next::<Label>().expect("the record is intact"), Some(label(5)));
        assert_eq!(reader.next::<Label>().expect("the record is intact"), Some(label(300)));
        let truncated = [&whole[..100]];
        let mut reader = ChunkReader::new(&truncated);
        assert_eq!(reader.next::<Label>().expect("the record is intact"), Some(label(5)));
        assert!(matches!(reader.next::<Label>(), Err(CodecError::CorruptSnapshot { .. })));
    }
}
