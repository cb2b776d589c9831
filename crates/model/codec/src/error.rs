//! Errors from decoding log entries, snapshots and archived conversations.
//!
//! Each error names the offending field where there is one, so that it can be located in the
//! record. Errors in `routing.toml` are reported by `routing_toml`.

use types::expression::ExpressionError;
use types::ids::{IdError, MachineVersion};
use types::version::{FIRST_VERSION, NEWEST_VERSION};

/// The reason that stored bytes could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The bytes are not a valid protobuf message of the expected type.
    #[error("invalid protobuf message: {reason}")]
    Malformed {
        /// The protobuf decoder's error message.
        reason: String,
    },
    /// The message was written in a newer format. The process must stop rather than misread it.
    #[error("format {found} is newer than {supported}, the newest that this release supports")]
    NewerFormat {
        /// The format version of the message.
        found: u32,
        /// The newest format version that this release supports.
        supported: u32,
    },
    /// The message requires a newer state machine version. The process must stop rather than
    /// misapply it.
    #[error(
        "state machine version {found} is newer than {supported}, the newest that this release supports"
    )]
    NewerMachineVersion {
        /// The state machine version that the message requires.
        found: MachineVersion,
        /// The newest state machine version that this release supports.
        supported: MachineVersion,
    },
    /// The format version is missing. No release writes format 0.
    #[error("the message has no format version")]
    NoFormat,
    /// A required field is missing.
    #[error("{field} is missing")]
    Missing {
        /// The name of the field.
        field: &'static str,
    },
    /// A field contains a malformed ID.
    #[error("{field} {problem}")]
    BadId {
        /// The name of the field.
        field: &'static str,
        /// The reason that the ID is malformed.
        problem: IdError,
    },
    /// A numeric or enum field is out of range.
    #[error("{field} has the invalid value {value}")]
    BadValue {
        /// The name of the field.
        field: &'static str,
        /// The invalid value.
        value: u64,
    },
    /// A condition expression in a routing configuration does not compile.
    #[error("{field}: {problem}")]
    BadCondition {
        /// The name of the field.
        field: &'static str,
        /// The compile error.
        problem: ExpressionError,
    },
    /// A map contains the same key twice.
    #[error("{field} contains the duplicate key {key}")]
    DuplicateKey {
        /// The name of the field.
        field: &'static str,
        /// The duplicate key.
        key: String,
    },
    /// A snapshot is truncated, has trailing data, or has records out of order.
    #[error("the snapshot is incomplete or corrupt: {reason}")]
    CorruptSnapshot {
        /// A description of the inconsistency.
        reason: String,
    },
}

impl CodecError {
    /// Returns true if the data was written by a newer release, so that an upgrade would resolve
    /// the error.
    pub fn requires_upgrade(&self) -> bool {
        matches!(self, Self::NewerFormat { .. } | Self::NewerMachineVersion { .. })
    }
}

impl From<prost::DecodeError> for CodecError {
    fn from(error: prost::DecodeError) -> Self {
        Self::Malformed { reason: error.to_string() }
    }
}

/// Checks a message's format version against the newest supported one.
///
/// # Errors
/// Fails if the version is missing or too new.
pub(crate) fn check_format(found: u32, supported: u32) -> Result<(), CodecError> {
    match found {
        0 => Err(CodecError::NoFormat),
        found if found > supported => Err(CodecError::NewerFormat { found, supported }),
        _ => Ok(()),
    }
}

/// Decodes a state machine version and checks that this release supports it.
///
/// # Errors
/// Fails if the version is too new.
pub(crate) fn check_machine_version(stored: u32) -> Result<MachineVersion, CodecError> {
    let found = MachineVersion(stored);
    if found <= NEWEST_VERSION {
        Ok(found)
    } else {
        Err(CodecError::NewerMachineVersion { found, supported: NEWEST_VERSION })
    }
}

/// Encodes the version that is needed to read an entry. Every release reads the first version, so
/// it is encoded as 0 and protobuf omits the field.
pub(crate) fn required_version_to_wire(version: MachineVersion) -> u32 {
    if version <= FIRST_VERSION { 0 } else { version.0 }
}
