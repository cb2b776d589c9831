//! Writes a cell's sealed (ended and immutable) conversations to the local archive.
//!
//! The writer is level-triggered: it writes whatever is sealed in the cell state and not yet
//! archived, and it alone marks spans of log indexes as written. It discards records only if the
//! cell state still has the entire range, and then rewrites them immediately.
//!
//! See `anti_entropy` for ranges that were already evicted from memory, `eviction` for deciding
//! what to evict, and `maintenance` for scrubbing and retention.

use std::sync::Arc;
use std::time::Duration;

use acd::conversation::Conversation;
use bytes::Bytes;
use storage::archive::{
    APPEND_BYTES_MAX, APPEND_RECORDS_MAX, ArchiveError, ArchiveRecord, SealPosition,
};
use tokio::time::{Instant, sleep_until};
use types::ids::{CellId, LogIndex};

use super::CellArchive;
use super::quorum::RangeDigest;
use super::record::{record, redacted};
use super::verified_ranges::LogSpan;

/// Delay between applying a log entry and checking for conversations that are ready to archive, so
/// that writes are batched.
const WRITE_DELAY: Duration = Duration::from_millis(100);
/// Delay before retrying a failed write, and the minimum interval between full rewrites. A rewrite
/// reads back up to 10,000 conversations.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Background task that appends sealed (ended and immutable) conversations to the archive.
pub(crate) struct ArchiveWriter {
    archive: CellArchive,
    /// Writing resumes after this log index, or after the index up to which conversations were
    /// evicted from memory if that is higher.
    after: u64,
    write_at: Option<Instant>,
    /// When to next write again all archivable conversations that are still in the cell state,
    /// which repairs damaged copies.
    rewrite_at: Option<Instant>,
    last_rewrite: Option<Instant>,
}

/// Reason that a batch could not be written.
#[derive(Debug, thiserror::Error)]
enum ArchiveWriteError {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error("sealed conversation {0} cannot be converted to an archive record")]
    Unsealed(u64),
}

impl ArchiveWriter {
    pub(crate) fn new(archive: CellArchive) -> Self {
        Self {
            archive,
            after: 0,
            write_at: Some(Instant::now()),
            rewrite_at: None,
            last_rewrite: None,
        }
    }

    /// Runs the writer until the node stops.
    pub(crate) async fn run(mut self) {
        let shared = self.archive.shared.clone();
        let mut applied = shared.view.applied();
        let stop = shared.node_archive.stop.clone();
        loop {
            let (write_at, rewrite_at) = (self.write_at, self.rewrite_at);
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = shared.rewrite_requested.notified(), if rewrite_at.is_none() => {
                    let now = Instant::now();
                    self.rewrite_at = Some(self.last_rewrite.map_or(now, |last| now.max(last + WRITE_RETRY_DELAY)));
                }
                () = sleep_until_opt(rewrite_at), if rewrite_at.is_some() => {
                    self.rewrite_at = None;
                    self.rewrite().await;
                    self.last_rewrite = Some(Instant::now());
                }
                () = sleep_until_opt(write_at), if write_at.is_some() => self.write().await,
                () = platform::changed(&mut applied), if write_at.is_none() => {
                    self.write_at = Some(Instant::now() + WRITE_DELAY);
                }
            }
        }
    }

    /// Writes the next batch of sealed (ended and immutable) conversations and schedules another
    /// write if needed.
    async fn write(&mut self) {
        if !self.archive.is_member() {
            // Check again after the next log entry. A node that has left the cell receives none.
            self.write_at = None;
            return;
        }
        self.write_at = match self.write_batch().await {
            Ok(true) => None,
            Ok(false) => Some(Instant::now()),
            Err(error) => {
                tracing::warn!(%error, "failed to archive ended conversations; will retry");
                Some(Instant::now() + WRITE_RETRY_DELAY)
            }
        };
    }

    /// Writes one batch. Returns true if nothing remains to be written.
    async fn write_batch(&mut self) -> Result<bool, ArchiveWriteError> {
        let shared = self.archive.shared.clone();
        let (sealed, applied, from) = shared.view.with(|cell, applied| {
            let from = LogIndex(self.after.max(cell.state().meta().archive.upto.0));
            let sealed = cell.state().sealed_between(from, applied, APPEND_RECORDS_MAX);
            (sealed, applied, from)
        });
        let is_last_batch = sealed.len() < APPEND_RECORDS_MAX;
        // The conversations sealed by one log entry may span two batches, so the last entry of a
        // full batch is counted with the next batch. One entry seals at most half a batch.
        let upto = match sealed.last() {
            Some((last, _)) if !is_last_batch => last.0.saturating_sub(1),
            _ => applied.0,
        };
        let sealed = sealed.into_iter().map(|(_, conversation)| conversation);
        self.put(sealed.collect()).await?;
        self.after = upto.max(from.0);
        shared.verified.lock().mark_written(LogSpan { after: from.0, upto: self.after });
        Ok(is_last_batch)
    }

    async fn put(&self, sealed: Vec<Arc<Conversation>>) -> Result<(), ArchiveWriteError> {
        let mut batch: Vec<ArchiveRecord> = Vec::new();
        let mut bytes = 0;
        for conversation in sealed {
            let id = conversation.id.index.0;
            let record = self.encode(conversation).await;
            let record = record.ok_or(ArchiveWriteError::Unsealed(id))?;
            let full = bytes + record.blob.len() > APPEND_BYTES_MAX;
            if (full && !batch.is_empty()) || batch.len() == APPEND_RECORDS_MAX {
                self.archive.append(std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
            bytes += record.blob.len();
            batch.push(record);
        }
        if !batch.is_empty() {
            self.archive.append(batch).await?;
        }
        Ok(())
    }

    async fn encode(&self, conversation: Arc<Conversation>) -> Option<ArchiveRecord> {
        let compute = &self.archive.shared.node_archive.env.compute;
        compute
            .run(move || {
                let blob = Bytes::from(codec::archive::encode(&conversation));
                record(&conversation, blob)
            })
            .await
    }

    /// Writes again all sealed (ended and immutable) conversations that are still in the cell
    /// state, to repair damage. Records that are already stored intact are skipped.
    async fn rewrite(&mut self) {
        if !self.archive.is_member() {
            return;
        }
        let cell = self.archive.shared.cell.0;
        tracing::warn!(
            cell = CellId(cell).name(),
            "comparing sealed conversations with the archive and rewriting those that differ"
        );
        self.after = 0;
        let written = async {
            while !self.write_batch().await? {}
            self.remove_surplus().await
        };
        if let Err(error) = written.await {
            tracing::warn!(cell = CellId(cell).name(), %error, "failed to archive ended conversations; will retry");
            self.write_at = Some(Instant::now() + WRITE_RETRY_DELAY);
            self.archive.request_rewrite();
        }
    }

    /// Removes archived records that the cell state does not have, by discarding and rewriting
    /// everything that has not been evicted from memory yet. Does nothing if there are no such
    /// records.
    async fn remove_surplus(&self) -> Result<(), ArchiveWriteError> {
        let shared = &self.archive.shared;
        // A state that is being rebuilt is authoritative only up to its applied index.
        let (after, upto, sealed) = shared.view.with(|cell, applied| {
            let after = cell.state().meta().archive.upto;
            let upto = applied.min(LogIndex(self.after));
            let sealed = cell.state().sealed_between(after, upto, usize::MAX);
            (after.0, upto.0, sealed)
        });
        let sealed: Vec<_> = sealed.into_iter().map(|(_, found)| found).collect();
        let hashes = self.archive.compute_hashes(sealed.clone()).await;
        let (store, cell) = (&shared.node_archive.store, shared.cell.0);
        let Ok(chained) = store.chain(cell, after, upto, [0; 16]).await else {
            // The contents are unknown, which is no reason to discard anything.
            return Ok(());
        };
        let found = RangeDigest { digest: chained.digest, count: chained.count };
        if found == RangeDigest::from_hashes(&hashes) {
            return Ok(());
        }
        tracing::warn!(
            cell = CellId(cell).name(),
            after,
            upto,
            "the archive contains records that were never sealed; rewriting the range"
        );
        // Invalidate first, so that the range does not count as present if the rewrite is
        // interrupted.
        shared.verified.lock().invalidate();
        let from = SealPosition { sealed: after.saturating_add(1), conversation: 0 };
        self.archive.discard(from, SealPosition::last_of(upto)).await?;
        self.put(sealed).await?;
        shared.verified.lock().mark_written(LogSpan { after, upto });
        Ok(())
    }
}

impl CellArchive {
    /// Appends records to the local archive. A stored record with the same ID but different content
    /// is discarded, because the new one is what the replicas agreed on. Records in ranges that
    /// were dropped for lack of space are skipped, and so are those that the last rewrite removed.
    /// Those that it redacted are stored with their redactions.
    pub async fn append(&self, mut batch: Vec<ArchiveRecord>) -> Result<(), ArchiveError> {
        let store = &self.shared.node_archive.store;
        let dropped_upto = store.evicted_upto(self.shared.cell.0);
        let agreed = self.archive_record();
        let is_erased = |id| agreed.erased.binary_search(&LogIndex(id)).is_ok();
        batch.retain(|record| record.sealed > dropped_upto && !is_erased(record.conversation));
        for record in &mut batch {
            if let Some(changed) = redacted(record, &agreed.redacted) {
                *record = changed;
            }
        }
        if batch.is_empty() {
            return Ok(());
        }
        for _ in 0..=batch.len() {
            match store.append(batch.clone()).await {
                Err(ArchiveError::Conflict { cell, conversation }) => {
                    let Some(existing) = store.get(cell, conversation).await? else {
                        continue;
                    };
                    tracing::warn!(
                        cell = CellId(cell).name(),
                        conversation,
                        "replacing a conflicting archive record"
                    );
                    store.discard(cell, existing.seal_position(), existing.seal_position()).await?;
                }
                done => return done,
            }
        }
        store.append(batch).await
    }

    /// Signals the writer to archive again all sealed (ended and immutable) conversations that are
    /// still in the cell state.
    pub(super) fn request_rewrite(&self) {
        self.shared.rewrite_requested.notify_one();
    }
}

/// Sleeps until `moment`, or forever if it is `None`.
async fn sleep_until_opt(moment: Option<Instant>) {
    match moment {
        Some(moment) => sleep_until(moment).await,
        None => std::future::pending().await,
    }
}
