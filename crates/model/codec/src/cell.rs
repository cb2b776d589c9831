//! Serialization of the entries in a cell's Raft log.
//!
//! Invariants: `decode_entry(encode_entry(e)) == e`, and equal entries encode to equal bytes. The
//! log itself is in the `storage` crate, and snapshots are in `snapshot`.

pub(crate) mod assignment;
pub mod balancing;
#[cfg(test)]
mod cell_test;
pub mod cross_cell;
pub(crate) mod from_wire;
mod hash_chain;
#[cfg(test)]
mod hash_chain_test;
pub(crate) mod limits;
pub mod migration;
pub mod purge;
pub(crate) mod routing_decision;
pub(crate) mod ticket;
pub(crate) mod to_wire;

use acd::command::Entry;
use prost::Message as _;
use proto_internal::store::v1 as pb;

use crate::error::{CodecError, check_format, check_machine_version};

pub use hash_chain::HashChainApplier;

/// The current format version of a cell log entry, which this release writes.
pub const ENTRY_FORMAT: u32 = 1;

/// Encodes a cell log entry.
pub fn encode_entry(entry: &Entry) -> Vec<u8> {
    to_wire::entry(entry).encode_to_vec()
}

/// Encodes a cell log entry together with the W3C `traceparent` of the request that produced it.
pub fn encode_traced(entry: &Entry, traceparent: String) -> Vec<u8> {
    let mut stored = to_wire::entry(entry);
    stored.traceparent = traceparent;
    stored.encode_to_vec()
}

/// Decodes a cell log entry.
///
/// # Errors
/// Fails if the bytes are not a valid entry, or use a newer format or state machine version.
pub fn decode_entry(bytes: &[u8]) -> Result<Entry, CodecError> {
    decode_traced(bytes).map(|(entry, _)| entry)
}

/// Decodes a cell log entry and its `traceparent`, which is empty if the request was not traced.
/// The `traceparent` never affects the state machine.
///
/// # Errors
/// Returns the same errors as [`decode_entry`].
pub fn decode_traced(bytes: &[u8]) -> Result<(Entry, String), CodecError> {
    let mut stored = pb::Entry::decode(bytes)?;
    check_format(stored.format, ENTRY_FORMAT)?;
    check_machine_version(stored.machine_version)?;
    let traceparent = std::mem::take(&mut stored.traceparent);
    Ok((from_wire::entry(&stored)?, traceparent))
}
