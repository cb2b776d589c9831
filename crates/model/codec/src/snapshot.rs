//! Encodes the state of a cell or of the control group as a sequence of snapshot chunks.
//!
//! Invariants: equal states encode to equal bytes, a state round-trips unchanged, and each chunk is
//! at most 1 MiB. Corrupt input returns an error and never panics. The `storage` crate handles
//! files and checksums, the `raft` crate transfers snapshots, and the server decides when to take
//! one.

pub(crate) mod cell_from_wire;
pub(crate) mod cell_to_wire;
mod chunks;
mod control_from_wire;
mod control_to_wire;
pub(crate) mod conversation_from_wire;
pub(crate) mod conversation_to_wire;

use acd::{Cell, CellSnapshot, SnapshotRecord};
use records::Parts;
use topology::ControlStateMachine;

use crate::error::CodecError;
use chunks::ChunkWriter;

#[cfg(test)]
mod history;
#[cfg(test)]
mod snapshot_test;

/// Maximum size of a snapshot chunk, in bytes.
pub const CHUNK_BYTES_MAX: usize = 1 << 20;
/// The current format version of a cell snapshot, which this release writes.
pub const CELL_FORMAT: u32 = 1;
/// The current format version of a control snapshot, which this release writes.
pub const CONTROL_FORMAT: u32 = 1;

/// An iterator over the chunks of a cell snapshot. It is cheap to create: the first call to `next`
/// collects the records, and each call encodes only as many as fill one chunk.
pub struct CellChunks {
    frozen: Option<CellSnapshot>,
    records: std::vec::IntoIter<SnapshotRecord>,
    store: Parts,
    writer: ChunkWriter,
}

impl CellChunks {
    /// Creates an iterator over a point-in-time view of a cell's state.
    pub fn new(frozen: CellSnapshot) -> Self {
        Self {
            store: frozen.store_parts(),
            frozen: Some(frozen),
            records: Vec::new().into_iter(),
            writer: ChunkWriter::default(),
        }
    }
}

impl Iterator for CellChunks {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(frozen) = self.frozen.take() {
            // This copies only pointers: a million conversations take 24 MiB until encoding
            // finishes.
            self.records = frozen.acd_records().collect::<Vec<_>>().into_iter();
        }
        let Self { records, store, writer, .. } = self;
        let mut records = records.chain(store.map(SnapshotRecord::Store));
        writer.next_chunk(
            || records.next().map(|part| cell_to_wire::record(&part)),
            cell_to_wire::tail,
        )
    }
}

/// Incrementally hashes the chunks of a cell snapshot. Equal states have equal hashes.
pub struct StateHash {
    chunks: CellChunks,
    hasher: blake3::Hasher,
}

impl StateHash {
    /// Starts hashing a point-in-time view of a cell's state.
    pub fn new(frozen: CellSnapshot) -> Self {
        Self { chunks: CellChunks::new(frozen), hasher: blake3::Hasher::new() }
    }

    /// Hashes the next chunk of at most 1 MiB. Returns the final hash once no chunks remain.
    pub fn step(&mut self) -> Option<[u8; 32]> {
        match self.chunks.next() {
            Some(chunk) => {
                self.hasher.update(&chunk);
                None
            }
            None => Some(*self.hasher.finalize().as_bytes()),
        }
    }

    /// Returns the hash of a snapshot that is already encoded.
    pub fn hash_chunks<C: AsRef<[u8]>>(chunks: &[C]) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        for chunk in chunks {
            hasher.update(chunk.as_ref());
        }
        *hasher.finalize().as_bytes()
    }
}

/// Decodes a cell from the chunks of its snapshot.
///
/// # Errors
/// Fails if the snapshot is incomplete or corrupt, or uses a newer format.
pub fn decode_cell<C: AsRef<[u8]>>(chunks: &[C]) -> Result<Cell, CodecError> {
    let records = cell_from_wire::records(chunks)?;
    Cell::from_records(records)
        .map_err(|error| CodecError::CorruptSnapshot { reason: error.to_string() })
}

/// An iterator over the chunks of a control snapshot.
pub struct ControlChunks {
    records: std::vec::IntoIter<control_to_wire::Record>,
    store: Parts,
    writer: ChunkWriter,
}

impl ControlChunks {
    /// Creates an iterator over the chunks of the control state and its records.
    pub fn new(control: &ControlStateMachine) -> Self {
        Self {
            records: control_to_wire::records(control.state()).into_iter(),
            store: control.records().parts(),
            writer: ChunkWriter::default(),
        }
    }
}

impl Iterator for ControlChunks {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let Self { records, store, writer } = self;
        let mut records = records.chain(store.map(|part| control_to_wire::store_part(&part)));
        writer.next_chunk(|| records.next(), control_to_wire::tail)
    }
}

/// Decodes the control state machine from the chunks of its snapshot.
///
/// # Errors
/// Fails if the snapshot is incomplete or corrupt, or uses a newer format.
pub fn decode_control<C: AsRef<[u8]>>(chunks: &[C]) -> Result<ControlStateMachine, CodecError> {
    control_from_wire::machine(chunks)
}
