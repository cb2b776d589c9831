//! Public types of the archive: records, pages, options, reports and errors.
//!
//! Each error names the record or file that it concerns. The on-disk encoding is in `block` and
//! `entries`.

use std::fmt;
use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use crate::is_disk_full;

/// Maximum size of a record's blob: the 8.5 MiB of text that a conversation may have, plus the IDs,
/// names and timestamps of its 16,000 items. It fits in one message between nodes.
pub const BLOB_BYTES_MAX: usize = 16 << 20;
/// Maximum size of a customer key in bytes. It fits a channel account name and a customer name of
/// 128 bytes each, with a margin.
pub const CUSTOMER_BYTES_MAX: usize = 512;
/// Maximum size of an agent name, in bytes.
pub const NAME_BYTES_MAX: usize = 256;
/// Maximum number of agents in one record.
pub const AGENTS_MAX: usize = 1_024;
/// Maximum number of records in one `append`: four times the usual batch of 256.
pub const APPEND_RECORDS_MAX: usize = 1_024;
/// Maximum total size of the serialized conversations in one `append`, in bytes. A batch with a
/// single record is exempt.
pub const APPEND_BYTES_MAX: usize = 8 << 20;
/// Maximum number of records in one page.
pub const PAGE_RECORDS_MAX: usize = 256;
/// Maximum total size of the serialized conversations in one page, chosen to fit in one response
/// between nodes. The first record of a page is returned regardless of its size.
pub const PAGE_BYTES_MAX: usize = 1 << 20;

/// Maximum number of hashes in one page. At about 40 bytes each, that is 80 KiB.
pub const HASHES_MAX: usize = 2_048;
/// Approximate limit on the bytes of conversations read from disk to produce one page of hashes. A
/// slow disk reads this much in about 100 ms.
pub const HASHED_BYTES_MAX: usize = 16 << 20;

/// A BLAKE3 hash truncated to 16 bytes.
pub type Hash16 = [u8; 16];

/// A closed conversation as stored in the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveRecord {
    /// The cell that owned the conversation.
    pub cell: u32,
    /// The seal index: the index of the Raft log entry that sealed the ended conversation, making
    /// it immutable.
    pub sealed: u64,
    /// The conversation's ID within the cell, which is the log index at which it was opened.
    pub conversation: u64,
    /// An opaque key for the channel account and customer, at most [`CUSTOMER_BYTES_MAX`] bytes.
    pub customer: Bytes,
    /// The agents that the conversation was assigned to.
    pub agents: Vec<String>,
    /// When the conversation was opened, in Unix milliseconds.
    pub opened_wall_ms: u64,
    /// When the conversation was closed, in Unix milliseconds. Its UTC day selects the segment
    /// file.
    pub closed_wall_ms: u64,
    /// The serialized conversation, which the archive treats as opaque. At most [`BLOB_BYTES_MAX`]
    /// bytes.
    pub blob: Bytes,
}

/// The position of a record in seal order: by the log index at which the conversation was sealed
/// (made immutable), then by conversation ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SealPosition {
    /// The index of the Raft log entry that sealed the ended conversation, making it immutable.
    pub sealed: u64,
    /// The ID of the conversation.
    pub conversation: u64,
}

impl ArchiveRecord {
    /// Returns the record's position in the archive's order: the log index that sealed it (made it
    /// immutable), then its conversation ID.
    pub fn seal_position(&self) -> SealPosition {
        SealPosition { sealed: self.sealed, conversation: self.conversation }
    }

    /// Returns the hash of the record's serialized conversation, which is the input to
    /// `chain_step`.
    pub fn blob_hash(&self) -> Hash16 {
        blob_hash(&self.blob)
    }
}

/// Returns the hash of a record's blob (its serialized conversation).
pub fn blob_hash(blob: &[u8]) -> Hash16 {
    hash16(&[blob])
}

/// Extends a running hash by one serialized conversation: `BLAKE3(digest || blob_hash)`, truncated
/// to 16 bytes. Conversations are chained in [`SealPosition`] order.
pub fn chain_step(digest: Hash16, blob_hash: Hash16) -> Hash16 {
    hash16(&[&digest, &blob_hash])
}

/// Returns the BLAKE3 hash of the concatenated `parts`, truncated to 16 bytes.
pub(super) fn hash16(parts: &[&[u8]]) -> Hash16 {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part);
    }
    let mut truncated = [0; 16];
    truncated.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    truncated
}

/// Size limits of the archive. The defaults are the production values.
#[derive(Clone, Copy, Debug)]
pub struct ArchiveOptions {
    /// Size in bytes at which a segment file stops accepting batches. Defaults to 64 MiB.
    pub segment_bytes: u64,
    /// Total size of all segments, in bytes, above which the oldest files are evicted. Defaults to
    /// no limit.
    pub archive_max_bytes: u64,
}

impl Default for ArchiveOptions {
    fn default() -> Self {
        Self { segment_bytes: 64 << 20, archive_max_bytes: u64::MAX }
    }
}

/// Selects one page of search results.
#[derive(Clone, Copy, Debug, Default)]
pub struct PageRequest {
    /// The token from the previous page, or `None` for the first page.
    pub after: Option<PageToken>,
    /// The maximum number of records to return, clamped between 1 and [`PAGE_RECORDS_MAX`].
    pub records_max: usize,
}

/// Restricts a search to a cell and a range of close times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchScope {
    /// The cell to search, or `None` for all cells.
    pub cell: Option<u32>,
    /// The range of close times to search, in Unix milliseconds.
    pub closed_ms: RangeInclusive<u64>,
}

impl Default for SearchScope {
    /// Returns a scope that matches every conversation.
    fn default() -> Self {
        Self { cell: None, closed_ms: 0..=u64::MAX }
    }
}

/// A cursor that marks the end of a page of newest-first results. Callers treat it as opaque.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageToken {
    /// The close time of the last record of the page, in Unix milliseconds.
    pub closed_ms: u64,
    /// The conversation ID of the last record of the page.
    pub conversation: u64,
    /// The cell of the last record of the page, or 0 if the search covers a single cell.
    pub cell: u32,
}

/// Size of a serialized page token, in bytes.
const TOKEN_BYTES: usize = 20;

impl PageToken {
    /// Serializes the token so that it can be sent to a client.
    pub fn to_bytes(self) -> [u8; TOKEN_BYTES] {
        let mut bytes = [0; TOKEN_BYTES];
        bytes[..8].copy_from_slice(&self.closed_ms.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.conversation.to_be_bytes());
        bytes[16..].copy_from_slice(&self.cell.to_be_bytes());
        bytes
    }

    /// Deserializes a token received from a client. Returns `None` if the length is wrong.
    pub fn from_bytes(mut bytes: &[u8]) -> Option<Self> {
        (bytes.len() == TOKEN_BYTES).then(|| Self {
            closed_ms: bytes.get_u64(),
            conversation: bytes.get_u64(),
            cell: bytes.get_u32(),
        })
    }
}

/// One page of search results, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchResults {
    /// The records, in descending order of close time.
    pub records: Vec<ArchiveRecord>,
    /// The records that belong on this page but were omitted because they are damaged.
    pub damaged: Vec<UnreadableRecord>,
    /// The token for the next page, or `None` if this is the last page.
    pub next: Option<PageToken>,
}

/// A search result that this node cannot read because it is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnreadableRecord {
    /// The ID of the conversation.
    pub conversation: u64,
    /// The number of returned records that precede this one on the page.
    pub preceding_records: usize,
}

/// One page of records, in the order in which their conversations were sealed (made immutable).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SealOrderPage {
    /// The records, sorted by the log index at which they were sealed (made immutable) and then by
    /// conversation ID.
    pub records: Vec<ArchiveRecord>,
    /// The number of records that were omitted from this page because they are damaged.
    pub damaged: u32,
    /// The position after which the next page starts, or `None` at the end of the range.
    pub next: Option<SealPosition>,
}

/// The position of one record and the hash of its serialized conversation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHash {
    /// The record's position: the log index that sealed it (made it immutable) and its conversation
    /// ID.
    pub at: SealPosition,
    /// The hash of the record's serialized conversation, or `None` if the record is damaged.
    pub hash: Option<Hash16>,
}

/// One page of record hashes, in the order in which the conversations were sealed (made immutable).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordHashPage {
    /// The hashes, sorted by the log index at which each conversation was sealed (made immutable)
    /// and then by conversation ID.
    pub hashes: Vec<RecordHash>,
    /// The position after which the next page starts, or `None` at the end of the range.
    pub next: Option<SealPosition>,
}

/// The hash chain over a range of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeDigest {
    /// The running hash after the last record of the range.
    pub digest: Hash16,
    /// The number of records included in the digest.
    pub count: u64,
}

/// A region of an archive file that failed validation. Its records are not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRegion {
    /// The path of the damaged file.
    pub file: PathBuf,
    /// The byte offset at which the damage starts.
    pub offset: u64,
    /// A description of the damage.
    pub what: &'static str,
}

impl fmt::Display for DamagedRegion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, offset, what } = self;
        write!(f, "{} at byte {offset} of {}", what, file.display())
    }
}

/// A problem that the archive detected at startup or at runtime. The node logs these for the
/// operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveNotice {
    /// A write that a crash left incomplete was truncated from the end of a file. It had never been
    /// acknowledged.
    TornTailTruncated {
        /// The path of the segment file.
        file: PathBuf,
        /// The byte offset at which the file was truncated.
        offset: u64,
    },
    /// Records are damaged on this node and must be fetched from a peer.
    Damaged(DamagedRegion),
    /// The index was unusable and is being rebuilt from the segment files.
    IndexSetAside {
        /// The reason why the index was unusable.
        why: String,
    },
}

impl fmt::Display for ArchiveNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TornTailTruncated { file, offset } => write!(
                f,
                "the last write before a crash was incomplete: {} was cut off at byte {offset}; \
                 no acknowledged data was lost",
                file.display()
            ),
            Self::Damaged(damage) => write!(
                f,
                "archived conversations are damaged and will not be served: {damage}; they will \
                 be fetched from a peer"
            ),
            Self::IndexSetAside { why } => write!(
                f,
                "the archive index was set aside and is being rebuilt from the segment files: {why}"
            ),
        }
    }
}

/// A summary of what was found when the archive was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveOpenReport {
    /// The number of segment files.
    pub files: u64,
    /// The total size of the segment files, in bytes.
    pub bytes: u64,
    /// The problems detected so far.
    pub notices: Vec<ArchiveNotice>,
    /// True if the index is still being rebuilt.
    pub rebuilding: bool,
}

/// Whether the archive index is ready or being rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexState {
    /// The index covers every record.
    Ready,
    /// The index is being rebuilt.
    Rebuilding {
        /// The number of segment bytes indexed so far.
        done: u64,
        /// The total number of segment bytes to index.
        total: u64,
    },
}

/// The size and health of an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveStatus {
    /// The total size of the segment files, in bytes.
    pub segment_bytes: u64,
    /// The size of the index on disk in bytes, or 0 for an in-memory index.
    pub index_bytes: u64,
    /// The number of segment files.
    pub files: u64,
    /// The number of indexed records.
    pub records: u64,
    /// The oldest UTC day that has a file, in days since 1970-01-01.
    pub oldest_day: Option<u32>,
    /// Whether the index is ready or being rebuilt.
    pub index: IndexState,
    /// The number of times the index was found broken and replaced since the archive was opened.
    pub index_resets: u64,
    /// The number of distinct damaged regions found since the archive was opened.
    pub damages: u64,
    /// The most recently encountered damaged region.
    pub last_damage: Option<DamagedRegion>,
}

/// The retention policy for one cell's records, expressed in the log indexes at which conversations
/// were sealed (made immutable).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CellRetention {
    /// The cell that the policy applies to.
    pub cell: u32,
    /// Conversations sealed (made immutable) up to and including this log index are past their
    /// retention period.
    pub expired_upto: u64,
    /// Conversations sealed (made immutable) after this log index are never deleted for lack of
    /// space.
    pub protected_after: u64,
    /// The log indexes that end the ranges of records for which the cell has a digest, in ascending
    /// order. Deletion for lack of space extends to the next range end, because a partial range has
    /// no digest to verify it against.
    pub range_ends: Vec<u64>,
    /// If set, conversations sealed (made immutable) after this log index may also be deleted,
    /// because other nodes store them.
    pub replicated_after: Option<u64>,
}

impl CellRetention {
    /// Returns true if the policy allows any record to be deleted regardless of disk space.
    pub fn allows_deletion(&self) -> bool {
        self.expired_upto > 0 || self.replicated_after.is_some()
    }

    /// Returns the log index up to which records must be deleted for lack of space if the record at
    /// log index `sealed` is, so that no range with a digest is left incomplete.
    pub(super) fn eviction_boundary(&self, sealed: u64) -> u64 {
        let at = self.range_ends.partition_point(|end| *end < sealed);
        let end = self.range_ends.get(at).copied().unwrap_or(sealed);
        end.min(self.protected_after).max(sealed)
    }
}

/// A summary of what `prune` deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PruneReport {
    /// The UTC days from which files were deleted, in days since 1970-01-01, oldest first.
    pub days: Vec<u32>,
    /// The number of files deleted.
    pub files: u64,
    /// The total size of the deleted files, in bytes.
    pub bytes: u64,
    /// The number of records deleted, not counting those in unindexed files.
    pub records: u64,
}

/// The result of one step of the scrub, which rereads the archive's files to detect corruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// The number of bytes read and verified.
    pub bytes: u64,
    /// The number of records that matched their hashes.
    pub records: u64,
    /// The number of newly found damaged regions.
    pub damages: u64,
    /// True if the step finished a full pass. The next step starts again with the oldest file.
    pub pass_finished: bool,
}

/// An error from opening the archive.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveOpenError {
    /// A disk operation failed.
    #[error("failed to open the archive: {0}")]
    Io(#[from] io::Error),
    /// A file was written in a newer format version.
    #[error(
        "{} uses archive format version {found}, but this binary supports only up to version \
         {known}: run the version of antiphon that wrote it, or a later one",
        file.display()
    )]
    NewerFormat {
        /// The path of the file.
        file: PathBuf,
        /// The format version of the file.
        found: u8,
        /// The newest format version that this binary supports.
        known: u8,
    },
}

/// An error from an archive operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// The index is being rebuilt. The caller should retry.
    #[error("the archive index is being rebuilt ({done} of {total} bytes indexed); retry later")]
    Rebuilding {
        /// The number of segment bytes indexed so far.
        done: u64,
        /// The total number of segment bytes to index.
        total: u64,
    },
    /// The record exists but fails its checksum or hash, so it is not served.
    #[error("conversation c{cell}-{conversation} is damaged in this node's archive: {damage}")]
    Damaged {
        /// The ID of the cell.
        cell: u32,
        /// The ID of the conversation.
        conversation: u64,
        /// The location and description of the damage.
        damage: DamagedRegion,
    },
    /// The conversation is already archived with a different blob.
    #[error("conversation c{cell}-{conversation} is already archived with different content")]
    Conflict {
        /// The ID of the cell.
        cell: u32,
        /// The ID of the conversation.
        conversation: u64,
    },
    /// A record or batch exceeds a limit. This is a bug in the caller.
    #[error("conversation c{cell}-{conversation} cannot be archived: {what}")]
    LimitExceeded {
        /// The ID of the cell.
        cell: u32,
        /// The ID of the conversation.
        conversation: u64,
        /// A description of the limit that was exceeded.
        what: &'static str,
    },
    /// The disk is full. No record of the batch is acknowledged.
    #[error("the archive disk is full: {reason}")]
    NoSpace {
        /// The I/O error message.
        reason: Arc<str>,
    },
    /// A disk operation failed. No record of the batch is acknowledged.
    #[error("archive I/O failed: {reason}")]
    Io {
        /// The I/O error message.
        reason: Arc<str>,
    },
    /// The archive was closed, or its writer task has ended.
    #[error("the archive is closed")]
    Closed,
}

impl From<io::Error> for ArchiveError {
    fn from(error: io::Error) -> Self {
        let reason = error.to_string().into();
        if is_disk_full(&error) { Self::NoSpace { reason } } else { Self::Io { reason } }
    }
}

/// An error from computing the hash chain over a range of records.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// A record in the range is indexed but unreadable. It must be fetched from a peer.
    #[error("conversation c{cell}-{} is unreadable in this node's archive: {damage}", at.conversation)]
    Missing {
        /// The ID of the cell.
        cell: u32,
        /// The record's position: the log index that sealed it (made it immutable) and its
        /// conversation ID.
        at: SealPosition,
        /// The location and description of the damage.
        damage: DamagedRegion,
    },
    /// The underlying archive operation failed.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
}
