//! Checks that the log of a running node could be opened again.
//!
//! The writer holds its files open and rarely reads them, so it notices neither a removed file nor
//! a damaged one. The check opens each file by its name, and changes nothing.

use std::sync::Arc;

use platform::{CreateMode, DiskQueue, Env, OpenFileOptions};

use super::recover::{BatchReader, LoadedSegment, SegmentEnd, damaged};
use super::segment::{LogSegment, read_header};
use super::{Wal, WalOpenError};
use crate::files::{CheckDepth, pace_check};
use crate::frame::FileHeader;

impl Wal {
    /// Checks the segments that a start would replay.
    ///
    /// # Errors
    /// Fails at the first segment that is missing, unreadable or damaged.
    pub async fn check_files(&self, env: &Env, depth: CheckDepth) -> Result<(), WalOpenError> {
        let (active, synced_bytes) = *self.core.synced_end.lock();
        let numbers =
            Vec::from_iter(self.core.segments.lock().range(..=active).map(|(number, _)| *number));
        for number in numbers {
            let Some(segment) = self.core.segment(number) else { continue };
            let end = (number == active).then_some(synced_bytes);
            match check_segment(env, segment, end, depth).await {
                Ok(read_bytes) => pace_check(read_bytes).await,
                Err(error) if self.core.segment(number).is_some() => return Err(error),
                // The log has been compacted in the meantime.
                Err(_) => {}
            }
        }
        Ok(())
    }
}

/// Checks a segment, up to `synced_end` if it is still being written. Returns the bytes read.
async fn check_segment(
    env: &Env,
    segment: Arc<LogSegment>,
    synced_end: Option<u64>,
    depth: CheckDepth,
) -> Result<usize, WalOpenError> {
    let options = OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };
    let file = env.disk.open(&segment.path, options).await?;
    let file_bytes = file.len().await?;
    if file_bytes < segment.preallocated_bytes {
        return Err(damaged(&segment, file_bytes as usize, None, "the file is truncated".into()));
    }
    if depth == CheckDepth::Presence {
        return Ok(0);
    }
    let content = file.read_at(0, synced_end.unwrap_or(file_bytes) as usize).await?;
    let read_bytes = content.len();
    let loaded = LoadedSegment { segment, content };
    env.compute.run(move || check_batches(&loaded, synced_end.unwrap_or(0))).await?;
    Ok(read_bytes)
}

fn check_batches(loaded: &LoadedSegment, end_min: u64) -> Result<(), WalOpenError> {
    let segment = &loaded.segment;
    if !matches!(read_header(&loaded.content, segment.number), FileHeader::Valid { .. }) {
        return Err(damaged(segment, 0, None, "the segment header is unreadable".into()));
    }
    match BatchReader::default().read_segment(loaded, &mut |_, _| Ok(()))? {
        SegmentEnd::Clean { end } if end as u64 >= end_min => Ok(()),
        SegmentEnd::Clean { end } => Err(damaged(segment, end, None, "a batch is missing".into())),
        SegmentEnd::Damaged { at, what, .. } => Err(damaged(segment, at, None, what)),
    }
}
