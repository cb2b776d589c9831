//! A table that arrives in chunks, possibly over several attempts and from several senders.
//!
//! The chunks of a table divide all keys into ranges. A chunk's digest covers its range and its
//! rows, so a sender can skip each chunk whose digest the receiver has, even if the sender's table
//! has changed elsewhere. Every other chunk replaces the rows in its range.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use platform::Compute;
use records::ReadError;

use super::{REVISION_KEY, Table, TableView, chunks};
use crate::SnapshotError;

/// The first bytes of the BLAKE3 hash of a chunk's lowest key and its rows.
pub type ChunkDigest = [u8; 16];

/// Identifies one chunk of a table.
#[derive(Debug, Clone)]
pub struct ChunkInfo {
    /// The lowest key of the chunk's range, which ends with its last row.
    pub start: Vec<u8>,
    /// The digest, which two chunks share only if they have the same range and rows.
    pub digest: ChunkDigest,
    /// The size of the chunk in bytes.
    pub bytes: u64,
}

impl ChunkInfo {
    fn new(start: Vec<u8>, chunk: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&(start.len() as u64).to_le_bytes()).update(&start).update(chunk);
        let mut digest = ChunkDigest::default();
        hasher.finalize_xof().fill(&mut digest);
        Self { start, digest, bytes: chunk.len() as u64 }
    }
}

/// Returns the digest of a table, given all of its chunks in key order.
pub fn table_digest<'a>(chunks: impl IntoIterator<Item = &'a ChunkInfo>) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    for chunk in chunks {
        hasher.update(&chunk.digest);
    }
    hasher.finalize().into()
}

impl TableView {
    /// Reads the whole table on `pool`, one chunk in each job, and lists its chunks in key order.
    pub async fn list_chunks(&self, pool: &Compute) -> Result<Vec<ChunkInfo>, ReadError> {
        let mut listed = Vec::new();
        let mut next = Some(Vec::new());
        while let Some(start) = next {
            let mut chunks = self.chunks(start.clone());
            let read = move || {
                let chunk = chunks.next().transpose()?;
                let info = chunk.map(|chunk| ChunkInfo::new(start, &chunk));
                Ok::<_, ReadError>((info, chunks.position()))
            };
            let (info, position) = pool.run(read).await?;
            listed.extend(info);
            next = position;
        }
        Ok(listed)
    }
}

/// A new table, and the chunks that it holds so far.
pub struct IncomingTable {
    table: Table,
    /// The chunks by their last key. Their ranges do not overlap.
    chunks: BTreeMap<Vec<u8>, ChunkInfo>,
    bytes: u64,
}

impl IncomingTable {
    /// Starts to fill a table that has just been created.
    pub fn new(table: Table) -> Self {
        Self { table, chunks: BTreeMap::new(), bytes: 0 }
    }

    /// Returns the total size of the chunks in the table, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the digests of the chunks that a sender may skip. The table's last chunk is never
    /// among them, because writing it makes all earlier writes durable.
    pub fn digests(&self) -> impl Iterator<Item = &ChunkDigest> {
        self.chunks.range(..REVISION_KEY.to_vec()).map(|(_, chunk)| &chunk.digest)
    }

    /// Replaces the rows from the key `start` to the last row of `chunk` with those of `chunk`.
    ///
    /// # Errors
    /// Fails if the chunk is malformed or the disk fails. The table is then dropped, because it may
    /// have lost earlier chunks.
    pub async fn write(mut self, start: Vec<u8>, chunk: Bytes) -> Result<Self, SnapshotError> {
        let write = self.table.run(move |table| {
            let rows = chunks::decode(&chunk).ok_or_else(chunks::malformed)?;
            let last = rows.last().map(|(key, _)| *key).filter(|last| **last >= *start);
            let last = last.ok_or_else(chunks::malformed)?;
            table.write(table.import_durability(&rows), |stored| {
                stored.retain_in(&start[..]..=last, |_, _| false)?;
                rows.iter().try_for_each(|(key, value)| stored.insert(key, value).map(drop))
            })?;
            Ok((last.to_vec(), ChunkInfo::new(start, &chunk)))
        });
        let (last, written) = write.await?;
        while let Some((key, overlapped)) = self.chunks.range(written.start.clone()..).next()
            && overlapped.start <= last
        {
            self.bytes -= overlapped.bytes;
            let key = key.clone();
            self.chunks.remove(&key);
        }
        self.bytes += written.bytes;
        self.chunks.insert(last, written);
        Ok(self)
    }

    /// Returns the complete table.
    ///
    /// # Errors
    /// Fails if its [`table_digest`] is not `expected`, or if it cannot be read.
    pub async fn finish(self, expected: &[u8]) -> Result<Table, SnapshotError> {
        if table_digest(self.chunks.values()) != expected {
            return Err(io::Error::other("the received records differ from the sender's").into());
        }
        self.table.view().await?;
        Ok(self.table)
    }
}
