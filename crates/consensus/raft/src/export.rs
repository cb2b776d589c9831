//! Exports a replica's state for a backup, and imports it into an empty node.

use std::io;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ports::SnapshotView;
use prost::Message as _;
use proto_internal::raft::v1 as pb;
use storage::{ChainHash, EntryId, GroupLog, SnapshotStore};

use crate::replica::Replica;

/// A replica's state at one log index, in the format of a snapshot.
pub struct ExportedState {
    /// The index of the last entry that the state contains.
    pub index: u64,
    /// The snapshot's metadata, which [`import_state`] needs.
    pub meta: Bytes,
    /// The snapshot's chunks, which are serialized as they are read.
    pub chunks: Box<dyn SnapshotView>,
}

impl Replica {
    /// Captures the state without affecting when the next snapshot is due. Returns `None` if the
    /// replica is halted, or if its log has not yet written the applied entries.
    pub(crate) fn export(&mut self) -> Option<ExportedState> {
        let shared = self.shared.clone();
        let due = shared.bytes_since_snapshot.load(Ordering::Relaxed);
        let frozen = self.freeze();
        shared
            .bytes_since_snapshot
            .fetch_max(due, Ordering::Relaxed);
        let frozen = frozen.filter(|frozen| frozen.chain.is_some())?;
        Some(ExportedState {
            index: frozen.meta.last_log_id?.index,
            meta: frozen.header(),
            chunks: frozen.state,
        })
    }
}

/// Stores an exported state as the snapshot of a stopped group with an empty log, and makes the log
/// continue after it. The group still has its old members until `force_new_cluster` replaces them.
///
/// # Errors
/// Fails if `meta` is not from an [`ExportedState`], or if a file cannot be written.
pub async fn import_state(
    (snapshots, log): (&SnapshotStore, &GroupLog),
    meta: Bytes,
    chunks: Vec<Bytes>,
) -> io::Result<()> {
    let header = pb::SnapshotMeta::decode(meta.clone()).map_err(io::Error::other)?;
    let chain = ChainHash(header.chain[..].try_into().map_err(io::Error::other)?);
    let last = header.last_log_id.ok_or(io::ErrorKind::InvalidData)?;
    let begun = snapshots.begin(log.id(), meta).await;
    let mut writer = begun.map_err(io::Error::other)?;
    for chunk in chunks {
        writer.write(chunk).await.map_err(io::Error::other)?;
    }
    writer.finish().await.map_err(io::Error::other)?;
    log.save_committed(last.encode_to_vec().into());
    let last = EntryId {
        term: last.term,
        leader_node: last.leader_node,
        index: last.index,
    };
    log.purge(last, Some(chain)).await.map_err(io::Error::other)
}
