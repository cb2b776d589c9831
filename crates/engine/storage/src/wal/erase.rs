//! Removes everything that was written before some moment, without editing a segment.
//!
//! [`Wal::roll`] starts a new segment. Each group then takes a snapshot and purges its log, and
//! [`Wal::erase_before`] deletes the older segments and the journal.

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use platform::Env;
use tokio::time::sleep;

use super::Wal;
use super::journal::{Journal, JournalOptions, journal_dir, journal_files};
use super::segment::parse_segment_number;
use super::writer::LogChange;
use crate::GroupId;

/// The pause while the writer preallocates or removes segments.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of such pauses before an operation fails, which take 30 seconds.
const POLLS_MAX: usize = 600;

impl Wal {
    /// Returns the disk space that [`Self::roll`] takes until the older segments are deleted.
    pub fn segment_bytes(&self) -> u64 {
        self.core.options.segment_bytes
    }

    /// Starts a new segment, and returns its number. Every earlier operation is in an older one.
    ///
    /// # Errors
    /// Fails if the disk has no room for a segment, or if the log no longer accepts writes.
    pub async fn roll(&self) -> io::Result<u32> {
        // The operations that are still queued would otherwise share a batch with the roll.
        self.submit(LogChange::Collect).await?;
        let before = self.active_segment();
        for _ in 0..POLLS_MAX {
            self.submit(LogChange::Roll).await?;
            let active = self.active_segment();
            if active > before {
                return Ok(active);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(io::Error::other("the disk has no room for a new log segment"))
    }

    /// Durably deletes the segments before number `first`, and the whole journal.
    ///
    /// # Errors
    /// Fails if a group still needs such a segment, or if entries have been copied out of one. The
    /// caller then starts again with [`Self::roll`].
    pub async fn erase_before(&self, env: &Env, first: u32) -> io::Result<()> {
        self.submit(LogChange::Collect).await?;
        let is_needed = self.core.oldest_needed_segment().is_some_and(|oldest| oldest < first);
        if is_needed || self.core.relocated_into.load(Ordering::Relaxed) >= first {
            return Err(io::Error::other("a replica still needs old log entries"));
        }
        let active = self.core.segment(self.active_segment());
        let dir = active.as_ref().and_then(|segment| segment.path.parent());
        let dir = dir.ok_or_else(|| io::Error::other("the log has no segment"))?;
        self.wait_for_removal(env, dir, first).await?;
        env.disk.sync_dir(dir).await?;
        match &self.core.journal {
            Some(journal) => journal.clear().await,
            None if journal_files(&*env.disk, &journal_dir(dir)).await?.is_empty() => Ok(()),
            // The journal was enabled in an earlier run.
            None => {
                let options = JournalOptions { days: 0, max_bytes: 0, free_bytes_min: 0 };
                Journal::new(env, dir, options).clear().await
            }
        }
    }

    async fn wait_for_removal(&self, env: &Env, dir: &Path, first: u32) -> io::Result<()> {
        for _ in 0..POLLS_MAX {
            let names = env.disk.list(dir).await?;
            let oldest = names.iter().filter_map(|name| parse_segment_number(name)).min();
            if oldest.is_none_or(|oldest| oldest >= first) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
            // A request is ignored while an earlier removal runs.
            self.submit(LogChange::Collect).await?;
        }
        Err(io::Error::other("old log segments could not be deleted; restart the node"))
    }

    fn active_segment(&self) -> u32 {
        self.core.segments.lock().last_key_value().map_or(0, |(number, _)| *number)
    }

    /// Sends a change that concerns no group through the writer, and waits for its batch.
    async fn submit(&self, change: LogChange) -> io::Result<()> {
        let log = self.group(GroupId(0));
        log.submit_and_wait(0, |_| change).await.map_err(io::Error::other)
    }
}
