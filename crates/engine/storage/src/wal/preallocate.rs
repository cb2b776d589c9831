//! Preallocates log segments, and extends a segment for a batch that is larger than the segment
//! size.
//!
//! On a full disk, the preallocator first deletes journal segments and then waits for space. Any
//! other error is returned to the caller. The segment layout is in `segment`, and `writer` decides
//! when a new segment is needed.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use platform::{Disk, Env, Executor, Random, Task};

use super::core::WalCore;
use super::segment::{LogSegment, preallocate};
use super::types::WalHealth;
use crate::is_disk_full;

/// Delay between attempts to allocate space on a full disk. Attempts continue until one succeeds.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Creates zero-filled segment files before the writer needs them.
#[derive(Clone)]
pub struct Preallocator {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub random: Random,
    pub core: Arc<WalCore>,
}

impl Preallocator {
    pub fn new(env: &Env, dir: PathBuf, core: Arc<WalCore>) -> Self {
        Self { disk: env.disk.clone(), dir, random: env.random.clone(), core }
    }

    /// Spawns a task on `executor` that preallocates segment `number`.
    pub fn start(&self, executor: &Executor, number: u32) -> Task<io::Result<Arc<LogSegment>>> {
        let preallocator = self.clone();
        executor
            .spawn("wal-prepare", async move { preallocator.preallocate_with_retry(number).await })
    }

    /// Preallocates segment `number`, retrying while the disk is full. Any other error fails the
    /// log when it next rolls to a new segment.
    async fn preallocate_with_retry(&self, number: u32) -> io::Result<Arc<LogSegment>> {
        let bytes = self.core.options.segment_bytes;
        loop {
            match self.try_preallocate(number, bytes).await {
                Ok(prepared) => {
                    self.core.set_health(WalHealth::Healthy);
                    return Ok(Arc::new(prepared));
                }
                Err(error) => self.wait_for_space(error, bytes).await?,
            }
        }
    }

    /// Extends an empty segment to `bytes` bytes, retrying while the disk is full.
    pub async fn extend(&self, segment: &LogSegment, bytes: u64) -> io::Result<()> {
        loop {
            match segment.extend(bytes).await {
                Ok(()) => {
                    self.core.set_health(WalHealth::Healthy);
                    return Ok(());
                }
                Err(error) => {
                    let more = bytes.saturating_sub(segment.bytes);
                    self.wait_for_space(error, more).await?;
                }
            }
        }
    }

    /// Handles a failed allocation of `bytes` bytes by deleting old segments from the audit journal
    /// or sleeping, after which the caller retries.
    ///
    /// # Errors
    /// Returns `error` itself unless it is a disk-full error.
    async fn wait_for_space(&self, error: io::Error, bytes: u64) -> io::Result<()> {
        if !is_disk_full(&error) {
            return Err(error);
        }
        if !self.free_journal_space(bytes).await {
            self.core.set_health(WalHealth::NoSpace { reason: error.to_string().into() });
            tokio::time::sleep(DISK_FULL_RETRY_DELAY).await;
        }
        Ok(())
    }

    /// Deletes old segments from the audit journal to free `bytes` bytes, and returns true if any
    /// were deleted. The journal shrinks each time, so a caller that retries without a delay cannot
    /// loop forever.
    async fn free_journal_space(&self, bytes: u64) -> bool {
        match &self.core.journal {
            Some(journal) => journal.free_space(bytes).await.segments > 0,
            None => false,
        }
    }

    /// Makes one attempt to preallocate segment `number` with a size of `bytes` bytes.
    pub async fn try_preallocate(&self, number: u32, bytes: u64) -> io::Result<LogSegment> {
        let salt = self.random.next_u64() as u32;
        preallocate(&*self.disk, &self.dir, number, salt, bytes).await
    }
}
