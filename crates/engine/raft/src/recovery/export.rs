//! Exports a replica's state for a backup, and imports a state into a stopped group.

use std::io;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ports::SnapshotView;
use prost::Message as _;
use storage::{EntryId, GroupLog, SnapshotStore, Table, TableChunks};

use crate::log::to_log_id;
use crate::recovery::force_new_cluster::{force_new_cluster, sole_voter};
use crate::replica::Replica;
use crate::transport::wire;
use crate::types::{Member, SnapshotMeta, StoredMembership};

/// A replica's state at one log index, in the format of a snapshot.
pub struct ExportedState {
    /// The index of the last entry that the state contains.
    pub index: u64,
    /// The snapshot's chunks, which are serialized as they are read.
    pub chunks: Box<dyn SnapshotView>,
    /// The table that completes the snapshot, if it has one.
    pub rows: Option<TableChunks>,
}

impl Replica {
    /// Captures the state without affecting when the next snapshot is due. Returns `None` if the
    /// replica is halted, or if its log has not yet written the applied entries.
    pub(crate) fn export(&mut self) -> Option<ExportedState> {
        let shared = self.shared.clone();
        let due = shared.bytes_since_snapshot.load(Ordering::Relaxed);
        let frozen = self.freeze();
        shared.bytes_since_snapshot.fetch_max(due, Ordering::Relaxed);
        let frozen = frozen.filter(|frozen| frozen.chain.is_some())?;
        let rows = frozen.rows.map(|view| view.chunks(Vec::new()));
        Some(ExportedState { index: frozen.meta.last_log_id?.index, chunks: frozen.state, rows })
    }
}

/// Makes `chunks` and `table` the state of a stopped group whose only voter is `node`. The log drops its entries
/// and continues after `index`, which must be beyond its end.
///
/// # Errors
/// Fails if a file cannot be written.
pub async fn import_state(
    snapshots: &SnapshotStore,
    log: &GroupLog,
    node: u64,
    member: Member,
    index: u64,
    chunks: impl Iterator<Item = Vec<u8>>,
    table: Option<Table>,
) -> io::Result<()> {
    let end = log.last();
    let chain = end.and_then(|end| log.chain(end.index)).unwrap_or_default();
    let last = EntryId { term: end.map_or(1, |end| end.term), leader_node: node, index };
    let last_log_id = Some(to_log_id(last));
    let membership = sole_voter(node, member.clone())?;
    let mut header = wire::meta_to_proto(&SnapshotMeta {
        last_log_id,
        last_membership: StoredMembership::new(last_log_id, membership),
    });
    header.chain = Bytes::copy_from_slice(&chain.0);
    let begun = snapshots.begin(log.id(), header.encode_to_vec().into()).await;
    let mut writer = begun.map_err(io::Error::other)?.with_table(table);
    for chunk in chunks {
        writer.write(chunk.into()).await.map_err(io::Error::other)?;
    }
    writer.finish().await.map_err(io::Error::other)?;
    log.purge(last, Some(chain)).await.map_err(io::Error::other)?;
    force_new_cluster(log, node, member, Vec::new()).await
}
