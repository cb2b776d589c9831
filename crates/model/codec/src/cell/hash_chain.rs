//! Applies log entries while maintaining the state machine's hash chain: `h = H(previous h, index,
//! reply, events)`.
//!
//! Replicas and the verifier all advance the chain through this one function. State machines that
//! produced the same replies and events have the same hash, and after a divergence the hashes never
//! match again. `event` encodes the replies and events, and the `actors` crate compares hashes
//! between replicas.

use acd::checkpoint::Digest;
use acd::command::Entry;
use acd::version::CHAIN_SINCE;
use acd::{Applied, Cell};
use types::ids::LogIndex;

use super::event;

/// Maximum buffer capacity retained between entries, in bytes. Most entries need less than 1 KiB,
/// and one that moves 1,000 conversations needs about 16 KiB.
const RETAINED_BUFFER_BYTES: usize = 64 * 1_024;

/// Applies entries to a cell and advances its hash chain. Holds only a reusable buffer.
#[derive(Debug, Default)]
pub struct HashChainApplier {
    bytes: Vec<u8>,
}

impl HashChainApplier {
    /// Applies one committed entry. Entries must be applied in log order. Like `Cell::apply`, this
    /// never fails.
    ///
    /// The chain starts at the entry that raises the state machine version to `CHAIN_SINCE`, so
    /// replicas agree on it even if they were upgraded at different times.
    pub fn apply(&mut self, cell: &mut Cell, index: LogIndex, entry: &Entry) -> Applied {
        let applied = cell.apply(index, entry);
        if cell.version() >= CHAIN_SINCE {
            let chain = self.next(cell.state().meta().chain, index, &applied);
            cell.set_chain(chain);
        }
        applied
    }

    /// Returns the chain hash after the entry at `index`.
    fn next(&mut self, before: Digest, index: LogIndex, applied: &Applied) -> Digest {
        self.bytes.clear();
        self.bytes.extend_from_slice(&before.0);
        self.bytes.extend_from_slice(&index.0.to_le_bytes());
        self.append_length_prefixed(|bytes| event::encode_reply(&applied.reply, bytes));
        for emitted in &applied.events {
            self.append_length_prefixed(|bytes| event::encode_event(emitted, bytes));
        }
        let chain = truncated_hash(&self.bytes);
        if self.bytes.capacity() > RETAINED_BUFFER_BYTES {
            self.bytes = Vec::new();
        }
        chain
    }

    /// Appends the bytes that `encode` writes, with a length prefix so that different event lists
    /// never encode to the same bytes.
    fn append_length_prefixed(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        let at = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 4]);
        encode(&mut self.bytes);
        let length = (self.bytes.len() - at - 4) as u32;
        self.bytes[at..at + 4].copy_from_slice(&length.to_le_bytes());
    }
}

/// Returns the BLAKE3 hash of `bytes` truncated to 16 bytes, the same size as in the log's hash
/// chain.
pub(super) fn truncated_hash(bytes: &[u8]) -> Digest {
    let hash = blake3::hash(bytes);
    let mut truncated_hash = [0; 16];
    truncated_hash.copy_from_slice(&hash.as_bytes()[..16]);
    Digest(truncated_hash)
}
