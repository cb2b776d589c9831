//! The archive of closed conversations: append-only segment files per cell and day, plus an index.
//!
//! When `append` succeeds, its records are durable and have been read back and compared. A record
//! is served only if it matches the hash that it was archived with. The index is derived data, so
//! no index failure can lose a record. This module treats record content as opaque;
//! `cluster::archive` decides when to archive, fetch and prune, and makes replicas agree.
//!
//! A segment receives batches until it is full or a different one is needed. Until then its index
//! entries are kept in memory. They are then written to the index in one batch, with a summary that
//! records how many bytes of the file they cover. Each file is therefore looked up in one location,
//! and after a crash any file without a matching summary is rescanned. Only `erase` changes a
//! finished file, by replacing it as a whole.
//!
//! A record's *seal index* is the Raft log index of the entry that sealed the conversation. *Seal
//! order* sorts by seal index and then by conversation ID.

#[cfg(test)]
mod archive_test;
mod block;
mod core;
mod discard;
mod erase;
#[cfg(test)]
mod erase_test;
#[cfg(test)]
mod faults_test;
mod index;
#[cfg(test)]
mod model_test;
mod prune;
#[cfg(test)]
mod prune_test;
mod query;
mod reader;
mod recover;
mod scrub;
mod segment;
mod types;
mod writer;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use platform::disk::index::IndexFactory;
use platform::tasks::mailbox::{Sender, bounded};
use platform::{Env, supervise};
use tokio::sync::oneshot;

use self::core::ArchiveCore;
use self::recover::recover;
use self::writer::{ArchiveRequest, SegmentWriter};

pub use index::sled_index::SledIndexes;
pub use types::{
    AGENTS_MAX, APPEND_BYTES_MAX, APPEND_RECORDS_MAX, ArchiveError, ArchiveNotice,
    ArchiveOpenError, ArchiveOpenReport, ArchiveOptions, ArchiveRecord, ArchiveStatus,
    BLOB_BYTES_MAX, CUSTOMER_BYTES_MAX, CellRetention, ChainError, DamagedRegion, HASHES_MAX,
    Hash16, IndexState, NAME_BYTES_MAX, PAGE_BYTES_MAX, PAGE_RECORDS_MAX, PageRequest, PageToken,
    PruneReport, RangeDigest, RecordHash, RecordHashPage, ScrubReport, SealOrderPage, SealPosition,
    SearchResults, SearchScope, UnreadableRecord, blob_hash, chain_step,
};

/// Capacity of the writer task's queue: enough for one append and one repair per cell, plus a
/// prune. Callers wait when it is full.
const REQUEST_QUEUE_CAPACITY: usize = 64;
/// Maximum number of unindexed segment bytes for which `open` waits. It covers the files that were
/// being written when the process ended. A larger backlog is indexed in the background.
const OPEN_BUILD_BYTES_MAX: u64 = 256 << 20;
/// Maximum time that `open` waits for the index to be built.
const OPEN_BUILD_WAIT: Duration = Duration::from_secs(30);

/// A handle to a node's archive. Cheap to clone. The writer task ends when the last clone is
/// dropped.
#[derive(Clone)]
pub struct Archive {
    core: Arc<ArchiveCore>,
    requests: Sender<ArchiveRequest>,
}

impl Archive {
    /// Opens the archive in `dir`, creating the directory if needed, and starts its writer task on
    /// the `edge` executor.
    ///
    /// The caller must hold the data directory lock. A missing, damaged or outdated index is
    /// rebuilt from the segment files. This call waits for a rebuild that takes a second or two; a
    /// longer one continues in the background.
    pub async fn open(
        env: &Env,
        dir: &Path,
        opener: Arc<dyn IndexFactory>,
        options: ArchiveOptions,
    ) -> Result<(Self, ArchiveOpenReport), ArchiveOpenError> {
        let core = Arc::new(ArchiveCore::new(env, dir.to_owned(), opener, options));
        recover(&core).await?;
        let unindexed = core.state.lock().unindexed_bytes();
        if unindexed <= OPEN_BUILD_BYTES_MAX {
            let mut index_ready = core.index_ready.subscribe();
            // A timeout is not an error: the archive opens and the rebuild continues in the
            // background.
            drop(
                tokio::time::timeout(
                    OPEN_BUILD_WAIT,
                    index_ready.wait_for(|index_ready| *index_ready),
                )
                .await,
            );
        }
        let (requests, receiver) = bounded("archive", REQUEST_QUEUE_CAPACITY);
        let writer = SegmentWriter::new(core.clone(), receiver);
        // A panic closes the request queue, so callers get `ArchiveError::Closed`. Appended records
        // are unaffected.
        supervise(&env.edge, "archive", writer.run(), || {}).detach();
        let report = {
            let state = core.state.lock();
            ArchiveOpenReport {
                files: state.files.len() as u64,
                bytes: state.files.values().map(|file| file.bytes).sum(),
                notices: state.notices.iter().cloned().collect(),
                rebuilding: !state.is_index_ready(),
            }
        };
        Ok((Self { core, requests }, report))
    }

    /// Archives `records`. On success they are durable and have been read back and compared.
    ///
    /// The call is idempotent: a record that is already stored with the same blob is skipped, and a
    /// damaged copy is replaced. A different blob for the same conversation is an
    /// [`ArchiveError::Conflict`]. A batch is limited to [`APPEND_RECORDS_MAX`] records and
    /// [`APPEND_BYTES_MAX`] bytes. After an error some records may have been stored; retry the
    /// whole batch.
    pub async fn append(&self, records: Vec<ArchiveRecord>) -> Result<(), ArchiveError> {
        self.request(|reply| ArchiveRequest::Append(records, reply)).await
    }

    /// Discards the currently stored records of `cell` from position `from` to position `to`,
    /// inclusive.
    ///
    /// Use this for records that are damaged or differ from the history that the replicas agreed
    /// on. Discarded records are never served again, and the same conversations can be archived
    /// again. Their disk space is reclaimed when their files are pruned, or by [`Self::erase`].
    pub async fn discard(
        &self,
        cell: u32,
        from: SealPosition,
        to: SealPosition,
    ) -> Result<(), ArchiveError> {
        let mail = |reply| ArchiveRequest::Discard { cell, from, to, reply };
        self.request(mail).await
    }

    /// Durably marks the records of `cell` that were sealed (made immutable) up to log index `upto`
    /// as deleted for lack of space, as if this node had pruned them. Any that are stored here
    /// remain until they are pruned.
    pub async fn mark_evicted(&self, cell: u32, upto: u64) -> Result<(), ArchiveError> {
        self.request(|reply| ArchiveRequest::MarkEvicted { cell, upto, reply }).await
    }

    /// Deletes files that contain only expired records, then evicts the oldest files while the
    /// total size exceeds `archive_max_bytes`.
    ///
    /// Cells without a retention policy keep all their files, and while any such cell has files,
    /// nothing is evicted for lack of space.
    pub async fn prune(&self, policies: Vec<CellRetention>) -> Result<PruneReport, ArchiveError> {
        self.request(|reply| ArchiveRequest::Prune { policies, reply }).await
    }

    /// Flushes all pending entries to the index and stops the writer task. Later operations fail.
    pub async fn close(&self) {
        let (reply, closed) = oneshot::channel();
        if self.requests.send(ArchiveRequest::Close(reply)).await.is_ok() {
            // tidy: allow(dropped-error) the task has already ended
            let _ = closed.await;
        }
    }

    /// Returns the archive's size, index state and damage counters.
    pub async fn status(&self) -> ArchiveStatus {
        let index = self.core.state.lock().index.clone();
        let mut bytes = 0;
        if let Some(index) = index {
            let result = index.run(|index| {
                index.check()?;
                Ok(index.bytes())
            });
            match result.await {
                Ok(found) => bytes = found,
                Err(fault) => self.core.reset_index(index.generation, &fault),
            }
        }
        self.core.status(bytes)
    }

    /// Returns and clears the recovery and damage notices since the last call, including those from
    /// opening. Only the last 64 are kept.
    pub fn take_notices(&self) -> Vec<ArchiveNotice> {
        self.core.state.lock().notices.drain(..).collect()
    }

    async fn request<T>(
        &self,
        mail: impl FnOnce(writer::ReplySender<T>) -> ArchiveRequest,
    ) -> Result<T, ArchiveError> {
        let (reply, response) = oneshot::channel();
        let sent = self.requests.send(mail(reply)).await;
        sent.map_err(|_| ArchiveError::Closed)?;
        response.await.map_err(|_| ArchiveError::Closed)?
    }
}
