//! Encodes the state of a cell or of the control group as a sequence of snapshot chunks.
//!
//! Invariants: equal states without a table encode to equal bytes, a state round-trips unchanged, and each chunk is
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
#[cfg(test)]
mod history;
#[cfg(test)]
mod snapshot_test;

use std::sync::Arc;

use acd::{Cell, CellSnapshot, SnapshotRecord};
use records::{Parts, ReadError, Table};
use topology::ControlStateMachine;

use crate::error::CodecError;
use chunks::ChunkWriter;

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
        Self::with_store(frozen.store().parts(), frozen)
    }

    fn with_store(store: Parts, frozen: CellSnapshot) -> Self {
        Self {
            store,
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

/// Incrementally hashes the chunks that a cell's snapshot would have without a table. Equal states
/// have equal hashes.
pub struct StateHash {
    chunks: CellChunks,
    hasher: blake3::Hasher,
}

impl StateHash {
    /// Starts hashing a point-in-time view of a cell's state.
    pub fn new(frozen: CellSnapshot) -> Self {
        let chunks = CellChunks::with_store(frozen.store().all_parts(), frozen);
        Self { chunks, hasher: blake3::Hasher::new() }
    }

    /// Hashes the next chunk of at most 1 MiB. Returns the final hash once no chunks remain.
    ///
    /// # Errors
    /// Fails if the table cannot be read. The hash cannot be continued then.
    pub fn step(&mut self) -> Result<Option<[u8; 32]>, ReadError> {
        let Some(chunk) = records::try_read(|| self.chunks.next())? else {
            return Ok(Some(*self.hasher.finalize().as_bytes()));
        };
        self.hasher.update(&chunk);
        Ok(None)
    }

    /// Returns the hash of a snapshot that is already encoded, and has no table.
    pub fn hash_chunks<C: AsRef<[u8]>>(chunks: &[C]) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        for chunk in chunks {
            hasher.update(chunk.as_ref());
        }
        *hasher.finalize().as_bytes()
    }
}

/// Decodes a cell from the chunks of its snapshot. If the snapshot has a table, reads of the records
/// in it fail.
///
/// # Errors
/// Fails if the snapshot is incomplete or corrupt, or uses a newer format.
pub fn decode_cell<C: AsRef<[u8]>>(chunks: &[C]) -> Result<Cell, CodecError> {
    let records = cell_from_wire::records(chunks)?;
    Cell::from_records(records)
        .map_err(|error| CodecError::CorruptSnapshot { reason: error.to_string() })
}

/// Decodes a cell from the chunks of its snapshot and the table that the snapshot names.
///
/// # Errors
/// Fails like [`decode_cell`], and if the table is missing or does not fit.
pub fn decode_cell_with<C: AsRef<[u8]>>(
    chunks: &[C],
    table: Option<Arc<dyn Table>>,
) -> Result<Cell, CodecError> {
    let mut cell = decode_cell(chunks)?;
    let records = cell.records_mut();
    if records.has_table() != table.is_some() {
        return Err(chunks::corrupt_snapshot("its table is missing or unexpected"));
    }
    if let Some(table) = table {
        // The snapshot's rows leave memory at once if the table already has them.
        records.seal();
        records.set_table(table).map_err(|error| chunks::corrupt_snapshot(&error.0))?;
    }
    Ok(cell)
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
