//! Serialization of the entries in the control group's Raft log.
//!
//! Invariants: `decode_entry(encode_entry(e)) == e`, and equal entries encode to equal bytes.
//! Snapshots of the control state are in `snapshot`.

#[cfg(test)]
mod control_test;
pub(crate) mod from_wire;
pub(crate) mod to_wire;

use prost::Message as _;
use proto_internal::store::v1 as pb;
use topology::ControlEntry;

use crate::error::{CodecError, check_format, check_machine_version};

pub use from_wire::site_rtts;
pub use to_wire::site_rtts as site_rtts_to_wire;

/// The current format version of a control log entry, which this release writes.
pub const CONTROL_ENTRY_FORMAT: u32 = 1;

/// Encodes a control log entry.
pub fn encode_entry(entry: &ControlEntry) -> Vec<u8> {
    to_wire::entry(entry).encode_to_vec()
}

/// Decodes a control log entry.
///
/// # Errors
/// Fails if the bytes are not a valid control entry, or use a newer format or state machine
/// version.
pub fn decode_entry(bytes: &[u8]) -> Result<ControlEntry, CodecError> {
    let stored = pb::ControlEntry::decode(bytes)?;
    check_format(stored.format, CONTROL_ENTRY_FORMAT)?;
    check_machine_version(stored.machine_version)?;
    from_wire::entry(&stored)
}
