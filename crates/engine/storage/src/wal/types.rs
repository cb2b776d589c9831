//! Public types of the write-ahead log: records, entry IDs, chain hashes, options and errors.
//!
//! Errors that need operator action explain what to do next. The on-disk encoding is in `frame`.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::journal::JournalOptions;
use crate::GroupId;

/// Identifies an entry in one group's Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// The term of the leader that proposed the entry.
    pub term: u64,
    /// The node ID of the leader that proposed the entry.
    pub leader_node: u64,
    /// The log index. The first index is 0 or 1, as chosen by the consensus layer.
    pub index: u64,
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of term {}", self.index, self.term)
    }
}

/// An entry in one group's Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRecord {
    /// The term of the leader that proposed the entry.
    pub term: u64,
    /// The node ID of the leader that proposed the entry.
    pub leader_node: u64,
    /// The log index of the entry.
    pub index: u64,
    /// The opaque content of the entry, at most [`PAYLOAD_BYTES_MAX`] bytes.
    pub payload: Bytes,
}

/// Maximum size of an entry's payload: 12 MiB of content, plus 1 MiB for its envelope.
pub const PAYLOAD_BYTES_MAX: usize = 13 * 1024 * 1024;

impl LogRecord {
    /// Returns the ID of this entry.
    pub fn id(&self) -> EntryId {
        EntryId { term: self.term, leader_node: self.leader_node, index: self.index }
    }
}

/// A running hash over all entries of a Raft group's log up to one index: `c = H(previous c, term,
/// index, payload)`, where `H` is BLAKE3 truncated to 16 bytes. Replicas with identical logs have
/// identical chain hashes.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChainHash(pub [u8; 16]);

impl ChainHash {
    /// Returns the chain hash after appending one more entry.
    #[must_use]
    pub fn next(&self, term: u64, index: u64, payload: &[u8]) -> Self {
        let mut head = [0_u8; 32];
        head[..16].copy_from_slice(&self.0);
        head[16..24].copy_from_slice(&term.to_le_bytes());
        head[24..].copy_from_slice(&index.to_le_bytes());
        let hash = *blake3::Hasher::new().update(&head).update(payload).finalize().as_bytes();
        let mut truncated = [0; 16];
        truncated.copy_from_slice(&hash[..16]);
        Self(truncated)
    }
}

impl fmt::Debug for ChainHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Display for ChainHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Size limits of the write-ahead log. The defaults are the production values.
#[derive(Clone, Copy, Debug)]
pub struct WalOptions {
    /// Preallocated size of a segment file, in bytes. Defaults to 64 MiB; tests and in-memory disks
    /// use less.
    pub segment_bytes: u64,
    /// Maximum size of each Raft group's cache of recent payloads, in bytes. Entries that are not
    /// yet durable stay cached even beyond this limit. Defaults to 8 MiB.
    pub cache_bytes: usize,
    /// Maximum total size of the payloads waiting to be written, across all groups, in bytes.
    /// `append` applies backpressure at this limit. Defaults to 32 MiB.
    pub queue_bytes: usize,
    /// Retention limits of the audit journal, which keeps segments that no Raft group needs
    /// anymore. Defaults to `None`, which deletes such segments.
    pub journal: Option<JournalOptions>,
}

impl Default for WalOptions {
    fn default() -> Self {
        Self { segment_bytes: 64 << 20, cache_bytes: 8 << 20, queue_bytes: 32 << 20, journal: None }
    }
}

impl WalOptions {
    /// Returns small limits for an in-memory disk, as used by tests and by `antiphon dev` without a
    /// data directory.
    pub fn small() -> Self {
        Self { segment_bytes: 1 << 20, cache_bytes: 1 << 20, queue_bytes: 8 << 20, journal: None }
    }
}

/// A problem that was repaired while opening the log. The node logs these for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WalNotice {
    /// The last batch was truncated because a crash left it incomplete. It had never been
    /// acknowledged.
    TornTailTruncated {
        /// The path of the segment file.
        file: PathBuf,
        /// The byte offset at which the log was truncated.
        offset: u64,
        /// The sequence number of the truncated batch.
        batch: u64,
    },
    /// A preallocated, unused segment was unreadable and has been recreated.
    EmptySegmentRecreated {
        /// The path of the segment file.
        file: PathBuf,
    },
}

impl fmt::Display for WalNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TornTailTruncated { file, offset, batch } => write!(
                f,
                "the last write before a crash was incomplete: batch {batch} at byte {offset} of \
                 {} was cut off; no acknowledged data was lost",
                file.display()
            ),
            Self::EmptySegmentRecreated { file } => {
                write!(
                    f,
                    "the empty segment {} was unreadable and has been recreated",
                    file.display()
                )
            }
        }
    }
}

/// An error from opening the write-ahead log.
#[derive(Debug, thiserror::Error)]
pub enum WalOpenError {
    /// A disk operation failed.
    #[error("failed to open the write-ahead log: {0}")]
    Io(#[from] io::Error),
    /// Acknowledged data has been lost. The node must not vote or acknowledge appends.
    #[error(
        "acknowledged data in the write-ahead log is damaged: {what}, file {}, byte {offset}{}",
        file.display(),
        describe_entry(*.group, *.index)
    )]
    Damaged {
        /// The path of the segment file.
        file: PathBuf,
        /// The byte offset of the damage.
        offset: u64,
        /// The affected Raft group, if it can be determined.
        group: Option<GroupId>,
        /// The index of the affected entry, if it can be determined.
        index: Option<u64>,
        /// A description of the damage.
        what: String,
    },
    /// A segment was written in a newer format version.
    #[error(
        "{} uses log format version {found}, but this binary supports only up to version \
         {known}: run the version of antiphon that wrote it, or a later one",
        file.display()
    )]
    NewerFormat {
        /// The path of the segment file.
        file: PathBuf,
        /// The format version of the file.
        found: u8,
        /// The newest format version that this binary supports.
        known: u8,
    },
}

fn describe_entry(group: Option<GroupId>, index: Option<u64>) -> String {
    let group = group.map(|group| format!(", {group}")).unwrap_or_default();
    let index = index.map(|index| format!(", index {index}")).unwrap_or_default();
    group + &index
}

/// An error from a write-ahead log operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WalError {
    /// A write or sync failed. The failure is permanent, and the log acknowledges no further
    /// writes.
    #[error("the write-ahead log has failed and no longer accepts writes: {reason}")]
    Failed {
        /// The first error that occurred.
        reason: Arc<str>,
    },
    /// The log was closed.
    #[error("the write-ahead log is closed")]
    Closed,
    /// A record failed verification when it was read, so it is not served.
    #[error("a record in the write-ahead log is damaged: {group}, index {index}, file {}, byte {offset}", file.display())]
    Damaged {
        /// The ID of the Raft group.
        group: GroupId,
        /// The index of the damaged entry.
        index: u64,
        /// The path of the segment file.
        file: PathBuf,
        /// The byte offset at which the record starts.
        offset: u64,
    },
    /// A disk read failed. The log remains usable.
    #[error("failed to read a log entry: {reason}")]
    Read {
        /// The I/O error message.
        reason: Arc<str>,
    },
    /// An appended entry does not follow the last entry or exceeds the size limit. This is a bug in
    /// the caller.
    #[error("{group} cannot append index {index}: {what}")]
    InvalidAppend {
        /// The ID of the Raft group.
        group: GroupId,
        /// The index of the first invalid entry.
        index: u64,
        /// The reason why the entry is invalid.
        what: &'static str,
    },
}

/// The health of the write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WalHealth {
    /// The log accepts appends.
    Healthy,
    /// The disk is too full to preallocate the next segment.
    ///
    /// Appends continue until the active segment is full and then block, at which point callers
    /// should reject new requests. The log recovers automatically once space is available.
    NoSpace {
        /// The I/O error message.
        reason: Arc<str>,
    },
    /// The log has failed permanently and acknowledges no further writes.
    Failed {
        /// The first error that occurred.
        reason: Arc<str>,
    },
}

/// A Raft group whose unpurged entries prevent old segments, which all groups share, from being
/// removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LaggingGroup {
    /// The ID of the Raft group.
    pub group: GroupId,
    /// The number of segments from the oldest one that the Raft group still needs to the one being
    /// written, inclusive.
    pub segments: u64,
    /// The index of the Raft group's last entry in the oldest segment that it needs. Purging up to
    /// this index releases that segment.
    pub purge_to: u64,
}

/// Describes whether and where the log stores an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryStorage {
    /// The entry does not exist or has not been written yet.
    Missing,
    /// The entry was purged, so a snapshot covers it.
    Purged,
    /// The entry has a location in a segment. It may not be durable yet.
    Stored {
        /// The path of the segment file.
        file: std::path::PathBuf,
        /// The byte offset at which the record starts.
        offset: u64,
        /// The size of the record, in bytes.
        bytes: u64,
        /// The log's running hash up to this entry, which is stored in the record.
        chain: ChainHash,
    },
}
