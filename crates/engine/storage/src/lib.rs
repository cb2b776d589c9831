//! A node's persistent storage: the logs and votes of all its Raft groups, their snapshots, closed
//! conversations and the node's identity.
//!
//! Data that was reported as durable survives a crash. If it is damaged later, the damage is
//! reported with its location and the data is never served.
//!
//! A node first opens its `DataDir`, which locks the directory and verifies the node's identity. It
//! then opens the stores inside it:
//!
//! - `Wal` is one write-ahead log shared by all Raft groups, so that a single sync commits writes
//!   from all of them. Each group uses it through a `GroupLog`.
//! - `Journal` keeps log segments that no group needs anymore, for auditing.
//! - `SnapshotStore` holds the current snapshot of each group, which allows its log to be
//!   compacted, and the `Table` of each cell's records, which completes its snapshot.
//! - `archive` stores closed conversations and indexes them for search and reports.
//!
//! All payloads are opaque here. Consensus is in the `raft` crate, and payloads are defined in
//! `codec` and `acd`.

pub mod archive;
mod data_dir;
pub mod files;
mod frame;
pub mod metrics;
mod snapshot;
mod table;
mod wal;

use std::{fmt, io};

pub use data_dir::{DataDir, DataDirError, NodeIdentity, read_identity_from};
pub use snapshot::{
    CHUNK_BYTES_MAX, Snapshot, SnapshotError, SnapshotReader, SnapshotStore, SnapshotWriter,
};
pub use table::{
    ChunkDigest, ChunkInfo, IncomingTable, Table, TableChunks, TableView, table_digest,
};
pub use wal::{
    ChainHash, EntryId, EntryStorage, FoundAt, GroupLog, Journal, JournalContent, JournalFault,
    JournalGroup, JournalOptions, JournalProblem, JournalPruned, JournalRange, JournalStatus,
    LaggingGroup, LogRecord, LogScan, PAYLOAD_BYTES_MAX, ScannedRecord, StoredLog, SyncPosition,
    Wal, WalError, WalHealth, WalNotice, WalOpenError, WalOptions, journal_dir, read_journal,
};

/// The ID of a Raft group in the cluster. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u32);

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("group control"),
            cell => write!(f, "group c{cell}"),
        }
    }
}

/// Returns true if `error` means that the disk is full or a quota is exceeded.
fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
