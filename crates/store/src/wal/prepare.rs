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

use runtime::{Disk, Env, Lane, Random, Task};

use super::core::Core;
use super::segment::{Segment, prepare};
use super::types::Health;
use crate::is_full;

/// Delay between attempts to allocate space on a full disk. Attempts continue until one succeeds.
const SPACE_PAUSE: Duration = Duration::from_secs(1);

/// Creates zero-filled segment files before the writer needs them.
#[derive(Clone)]
pub struct Preparer {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub random: Random,
    pub core: Arc<Core>,
}

impl Preparer {
    pub fn new(env: &Env, dir: PathBuf, core: Arc<Core>) -> Self {
        Self {
            disk: env.disk.clone(),
            dir,
            random: env.random.clone(),
            core,
        }
    }

    /// Spawns a task on `executor` that preallocates segment `number`.
    pub fn start(&self, lane: &Lane, number: u32) -> Task<io::Result<Arc<Segment>>> {
        let preparer = self.clone();
        lane.spawn("wal-prepare", async move {
            preparer.when_there_is_room(number).await
        })
    }

    /// Preallocates segment `number`, retrying while the disk is full. Any other error fails the
    /// log when it next rolls to a new segment.
    async fn when_there_is_room(&self, number: u32) -> io::Result<Arc<Segment>> {
        let bytes = self.core.options.segment_bytes;
        loop {
            match self.once(number, bytes).await {
                Ok(prepared) => {
                    self.core.change_health(Health::Good);
                    return Ok(Arc::new(prepared));
                }
                Err(error) => self.wait_for_room(error, bytes).await?,
            }
        }
    }

    /// Extends an empty segment to `bytes` bytes, retrying while the disk is full.
    pub async fn lengthen(&self, segment: &Segment, bytes: u64) -> io::Result<()> {
        loop {
            match segment.lengthen(bytes).await {
                Ok(()) => {
                    self.core.change_health(Health::Good);
                    return Ok(());
                }
                Err(error) => {
                    let more = bytes.saturating_sub(segment.bytes);
                    self.wait_for_room(error, more).await?;
                }
            }
        }
    }

    /// Handles a failed allocation of `bytes` bytes by freeing journal space or sleeping, after
    /// which the caller retries.
    ///
    /// # Errors
    /// Returns `error` itself unless it is a disk-full error.
    async fn wait_for_room(&self, error: io::Error, bytes: u64) -> io::Result<()> {
        if !is_full(&error) {
            return Err(error);
        }
        if !self.journal_gave_way(bytes).await {
            self.core.change_health(Health::NoSpace {
                reason: error.to_string().into(),
            });
            tokio::time::sleep(SPACE_PAUSE).await;
        }
        Ok(())
    }

    /// Deletes journal segments to free `bytes` bytes and returns true if any were deleted. The
    /// journal shrinks each time, so retries without a delay terminate.
    async fn journal_gave_way(&self, bytes: u64) -> bool {
        match &self.core.journal {
            Some(journal) => journal.give_way(bytes).await.segments > 0,
            None => false,
        }
    }

    /// Makes one attempt to preallocate segment `number` with a size of `bytes` bytes.
    pub async fn once(&self, number: u32, bytes: u64) -> io::Result<Segment> {
        let salt = self.random.next_u64() as u32;
        prepare(&*self.disk, &self.dir, number, salt, bytes).await
    }
}
