//! Encoding and decoding of the frames in a write-ahead log segment.
//!
//! Every frame round-trips exactly, and a frame whose body cannot be decoded is treated as invalid.
//! Checksums and padding are in `crate::frame`. The order of frames is defined by `writer` and
//! `recover`.

use bytes::{Buf, Bytes};

use super::types::{ChainHash, EntryId};
use crate::GroupId;
use crate::frame::{FileFormat, FrameHeader};

pub use crate::frame::{FRAME_HEADER_BYTES, FrameError, padded};

/// The format version that is written, which is also the newest that can be read.
pub const FORMAT: u8 = 1;
/// The file format of log segments.
pub const LOG_FORMAT: FileFormat =
    FileFormat { version: FORMAT, file_magic: *b"antiplog", frame_magic: MAGIC };
/// Size of a batch header frame, whose body is the length of the batch.
pub const BATCH_HEADER_BYTES: usize = FRAME_HEADER_BYTES + 8;
/// Size of a sync marker frame, which has no body. It is written after a batch as evidence that its
/// fsync completed.
pub const MARKER_BYTES: usize = FRAME_HEADER_BYTES;
/// Size of an entry frame without its payload.
pub const ENTRY_OVERHEAD_BYTES: usize = FRAME_HEADER_BYTES + 40;
const MAGIC: u16 = 0xa47f;

/// An entry ID together with the running hash of the Raft group's log up to that entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainedEntryId {
    pub id: EntryId,
    pub chain: ChainHash,
}

/// The state of a group's log at the start of a segment. It is written at the beginning of every
/// segment so that older segments can be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSummary {
    /// The index of the first entry that is still in the log.
    pub first: u64,
    pub purged: Option<ChainedEntryId>,
    pub last: Option<ChainedEntryId>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
}

/// The decoded body of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FrameBody {
    /// Starts a batch of `bytes` bytes, including this frame.
    BatchHeader {
        bytes: u64,
    },
    /// A sync marker: evidence that the sync of this frame's batch completed.
    Marker,
    Entry {
        at: ChainedEntryId,
        payload: Bytes,
    },
    /// Removes all entries after `keep`, or all entries if it is `None`.
    Truncate {
        keep: Option<ChainedEntryId>,
    },
    /// Removes all entries up to and including `upto`.
    Purge {
        upto: ChainedEntryId,
    },
    Vote(Bytes),
    Committed(Bytes),
    State(GroupSummary),
}

/// A decoded log frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFrame {
    pub group: GroupId,
    pub batch: u64,
    pub body: FrameBody,
    /// The size of the frame including padding, which is the distance to the next frame.
    pub bytes: usize,
}

/// The values shared by all frames of one batch.
#[derive(Clone, Copy)]
pub struct BatchEncoder {
    pub salt: u32,
    pub batch: u64,
}

impl BatchEncoder {
    /// Encodes a frame and appends it to `out`.
    pub fn put(self, out: &mut Vec<u8>, group: GroupId, body: &FrameBody) {
        let start = out.len();
        out.resize(start + FRAME_HEADER_BYTES, 0);
        body.encode(out);
        self.finish_frame(out, start, group, body.kind());
    }

    /// Appends an entry frame to `out`, copying the payload only once.
    pub fn put_entry(self, out: &mut Vec<u8>, group: GroupId, at: &ChainedEntryId, payload: &[u8]) {
        let start = out.len();
        out.resize(start + FRAME_HEADER_BYTES, 0);
        put_chained_id(out, at);
        out.extend_from_slice(payload);
        self.finish_frame(out, start, group, KIND_ENTRY);
    }

    /// Writes the batch header into the space reserved for it at the start of `batch`.
    pub fn put_batch_header(self, batch: &mut [u8]) {
        let mut header = Vec::with_capacity(BATCH_HEADER_BYTES);
        self.put(&mut header, GroupId(0), &FrameBody::BatchHeader { bytes: batch.len() as u64 });
        batch[..BATCH_HEADER_BYTES].copy_from_slice(&header);
    }

    /// Returns the marker frame that is written after this batch's fsync, as evidence that it
    /// completed.
    pub fn marker(self) -> Bytes {
        let mut out = Vec::with_capacity(MARKER_BYTES);
        self.put(&mut out, GroupId(0), &FrameBody::Marker);
        out.into()
    }

    fn finish_frame(self, out: &mut Vec<u8>, start: usize, group: GroupId, kind: u8) {
        let header = FrameHeader { kind, group: group.0, batch: self.batch };
        LOG_FORMAT.finish_frame(self.salt, out, start, header);
    }
}

/// Parses and validates the frame at `offset`.
pub fn parse(salt: u32, bytes: &Bytes, offset: usize) -> Result<LogFrame, FrameError> {
    let raw = LOG_FORMAT.parse(salt, bytes, offset)?;
    // Batches are numbered from 1, and no batch could follow `u64::MAX`.
    if !(1..u64::MAX).contains(&raw.header.batch) {
        return Err(FrameError::Invalid);
    }
    let body = FrameBody::decode(raw.header.kind, raw.body).ok_or(FrameError::Invalid)?;
    Ok(LogFrame {
        group: GroupId(raw.header.group),
        batch: raw.header.batch,
        body,
        bytes: raw.bytes,
    })
}

/// Extracts the group and index from damaged bytes at `offset` if they still resemble an entry
/// frame. The result is unverified.
pub fn guess_entry(bytes: &[u8], offset: usize) -> Option<(GroupId, u64)> {
    let mut frame = bytes.get(offset..).filter(|rest| rest.len() >= ENTRY_OVERHEAD_BYTES)?;
    let looks_like_entry =
        frame[8] == FORMAT && frame[9] == KIND_ENTRY && frame[10..12] == MAGIC.to_le_bytes();
    frame.advance(12);
    let group = GroupId(frame.get_u32_le());
    frame.advance(8);
    looks_like_entry.then(|| (group, frame.get_u64_le()))
}

const KIND_BATCH_HEADER: u8 = 1;
const KIND_MARKER: u8 = 2;
const KIND_ENTRY: u8 = 3;
const KIND_TRUNCATE: u8 = 4;
const KIND_PURGE: u8 = 5;
const KIND_VOTE: u8 = 6;
const KIND_COMMITTED: u8 = 7;
const KIND_STATE: u8 = 8;

impl FrameBody {
    fn kind(&self) -> u8 {
        match self {
            Self::BatchHeader { .. } => KIND_BATCH_HEADER,
            Self::Marker => KIND_MARKER,
            Self::Entry { .. } => KIND_ENTRY,
            Self::Truncate { .. } => KIND_TRUNCATE,
            Self::Purge { .. } => KIND_PURGE,
            Self::Vote(_) => KIND_VOTE,
            Self::Committed(_) => KIND_COMMITTED,
            Self::State(_) => KIND_STATE,
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::BatchHeader { bytes } => out.extend_from_slice(&bytes.to_le_bytes()),
            Self::Marker => {}
            Self::Entry { at, payload } => {
                put_chained_id(out, at);
                out.extend_from_slice(payload);
            }
            Self::Truncate { keep } => put_optional(out, keep.as_ref(), put_chained_id),
            Self::Purge { upto } => put_chained_id(out, upto),
            Self::Vote(bytes) | Self::Committed(bytes) => out.extend_from_slice(bytes),
            Self::State(state) => {
                out.extend_from_slice(&state.first.to_le_bytes());
                put_optional(out, state.purged.as_ref(), put_chained_id);
                put_optional(out, state.last.as_ref(), put_chained_id);
                put_optional(out, state.vote.as_ref(), put_bytes);
                put_optional(out, state.committed.as_ref(), put_bytes);
            }
        }
    }

    /// Decodes a frame body. Trailing bytes make it invalid, because they could be altered to
    /// change the checksum without changing the content.
    fn decode(kind: u8, mut body: Bytes) -> Option<Self> {
        let found = Self::decode_prefix(kind, &mut body)?;
        body.is_empty().then_some(found)
    }

    fn decode_prefix(kind: u8, body: &mut Bytes) -> Option<Self> {
        Some(match kind {
            KIND_BATCH_HEADER => Self::BatchHeader { bytes: body.try_get_u64_le().ok()? },
            KIND_MARKER => Self::Marker,
            KIND_ENTRY => Self::Entry { at: get_chained_id(body)?, payload: std::mem::take(body) },
            KIND_TRUNCATE => Self::Truncate { keep: get_optional(body, get_chained_id)? },
            KIND_PURGE => Self::Purge { upto: get_chained_id(body)? },
            // Copy these long-lived values, so that they do not keep the whole segment buffer in
            // memory.
            KIND_VOTE => Self::Vote(Bytes::copy_from_slice(&std::mem::take(body))),
            KIND_COMMITTED => Self::Committed(Bytes::copy_from_slice(&std::mem::take(body))),
            KIND_STATE => Self::State(GroupSummary {
                first: body.try_get_u64_le().ok()?,
                purged: get_optional(body, get_chained_id)?,
                last: get_optional(body, get_chained_id)?,
                vote: get_optional(body, get_bytes)?,
                committed: get_optional(body, get_bytes)?,
            }),
            _ => return None,
        })
    }
}

fn put_chained_id(out: &mut Vec<u8>, base: &ChainedEntryId) {
    out.extend_from_slice(&base.id.index.to_le_bytes());
    out.extend_from_slice(&base.id.term.to_le_bytes());
    out.extend_from_slice(&base.id.leader_node.to_le_bytes());
    out.extend_from_slice(&base.chain.0);
}

/// Decodes an entry ID and the log's running hash at that entry. Rejects the index `u64::MAX`,
/// because no entry could follow it.
fn get_chained_id(body: &mut Bytes) -> Option<ChainedEntryId> {
    let index = body.try_get_u64_le().ok().filter(|index| *index < u64::MAX)?;
    let term = body.try_get_u64_le().ok()?;
    let leader_node = body.try_get_u64_le().ok()?;
    let mut chain = ChainHash::default();
    body.try_copy_to_slice(&mut chain.0).ok()?;
    Some(ChainedEntryId { id: EntryId { term, leader_node, index }, chain })
}

fn put_bytes(out: &mut Vec<u8>, bytes: &Bytes) {
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

fn get_bytes(body: &mut Bytes) -> Option<Bytes> {
    let len = body.try_get_u32_le().ok()? as usize;
    (len <= body.len()).then(|| Bytes::copy_from_slice(&body.split_to(len)))
}

fn put_optional<T>(out: &mut Vec<u8>, value: Option<&T>, put: impl FnOnce(&mut Vec<u8>, &T)) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        put(out, value);
    }
}

/// Decodes an optional value. The outer `Option` is `None` if the bytes are malformed.
fn get_optional<T>(
    body: &mut Bytes,
    get: impl FnOnce(&mut Bytes) -> Option<T>,
) -> Option<Option<T>> {
    match body.try_get_u8().ok()? {
        0 => Some(None),
        _ => get(body).map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, batch: u64) -> Bytes {
        let id = EntryId { term: 1, leader_node: 1, index };
        let chain = ChainHash::default();
        let mut out = Vec::new();
        BatchEncoder { salt: 7, batch }.put_entry(
            &mut out,
            GroupId(1),
            &ChainedEntryId { id, chain },
            b"payload",
        );
        out.into()
    }

    #[test]
    fn frame_with_maximum_index_or_batch_number_is_invalid() {
        assert!(parse(7, &entry(u64::MAX - 1, u64::MAX - 1), 0).is_ok());
        assert_eq!(parse(7, &entry(u64::MAX, 1), 0), Err(FrameError::Invalid));
        assert_eq!(parse(7, &entry(1, u64::MAX), 0), Err(FrameError::Invalid));
    }

    #[test]
    fn frame_with_batch_number_zero_is_invalid() {
        assert!(parse(7, &entry(1, 1), 0).is_ok());
        assert_eq!(parse(7, &entry(1, 0), 0), Err(FrameError::Invalid));
    }

    #[test]
    fn frame_with_trailing_bytes_is_invalid() {
        let framed = |trailing: &[u8]| {
            let mut out = vec![0; FRAME_HEADER_BYTES];
            FrameBody::BatchHeader { bytes: 64 }.encode(&mut out);
            out.extend_from_slice(trailing);
            let encoder = BatchEncoder { salt: 7, batch: 1 };
            encoder.finish_frame(&mut out, 0, GroupId(0), KIND_BATCH_HEADER);
            Bytes::from(out)
        };
        assert!(parse(7, &framed(&[]), 0).is_ok());
        assert_eq!(parse(7, &framed(&[0]), 0), Err(FrameError::Invalid));
    }
}
