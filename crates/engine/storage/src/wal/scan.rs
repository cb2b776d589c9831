//! Read-only scan of a write-ahead log, record by record, for verification.
//!
//! Nothing on disk is modified, and only one segment is in memory at a time. A torn tail after the
//! last intact batch is ignored, and any other damage is an error that includes its location. The
//! caller verifies the hash chain. To open a log for writing, see `recover`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use platform::Disk;

use super::frame::{ChainedEntryId, FrameBody, LogFrame};
use super::journal::{journal_dir, journal_files};
use super::recover::{
    BatchReader, LoadedSegment, SegmentEnd, check_not_truncated, damaged, has_sync_evidence,
    open_segment,
};
use super::segment::{SEGMENT_HEADER_BYTES, parse_segment_number, segment_path};
use super::types::{ChainHash, EntryId, LogRecord, WalOpenError};
use crate::GroupId;

/// The location of a record in a log segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordPosition {
    /// The path of the segment file.
    pub file: PathBuf,
    /// The byte offset at which the record starts.
    pub offset: u64,
}

/// A record found by a log scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScannedRecord {
    /// A log entry and the running hash of the log that was stored with it.
    Entry {
        /// The log entry.
        record: LogRecord,
        /// The stored running hash of the log up to this entry. The scan does not verify it.
        chain: ChainHash,
    },
    /// A truncation, which removed all entries after `keep`.
    Truncated {
        /// The index of the last remaining entry and the log's running hash at it, or `None` if all
        /// entries were removed.
        keep: Option<(u64, ChainHash)>,
    },
    /// A purge, which removed all entries up to `upto` because a snapshot covers them.
    Purged {
        /// The last entry that was removed.
        upto: EntryId,
        /// The log's running hash at `upto`.
        chain: ChainHash,
    },
    /// A saved Raft commit position, in an encoding that the storage layer does not interpret.
    /// Entries up to it were known to be committed.
    Committed(Bytes),
    /// The state of a Raft group's log at the start of a segment. It matters only if no earlier
    /// record of the group was scanned.
    Summary {
        /// The ID of the last entry, or of the last purged entry if none follows it, and the log's
        /// running hash at that entry.
        last: Option<(EntryId, ChainHash)>,
        /// The index of the last purged entry.
        purged: Option<u64>,
        /// The saved Raft commit position, in an encoding that the storage layer does not
        /// interpret.
        committed: Option<Bytes>,
    },
}

/// A read-only, sequential scan of a write-ahead log.
pub struct LogScan {
    disk: Arc<dyn Disk>,
    /// The segment numbers and paths, in log order.
    files: Vec<(u32, PathBuf)>,
    next: usize,
    batch_reader: BatchReader,
}

/// A callback that receives each scanned record in order, with its Raft group and a function that
/// returns its location.
pub type RecordVisitor<'v> =
    &'v mut (dyn FnMut(GroupId, ScannedRecord, &dyn Fn() -> RecordPosition) + Send);

impl LogScan {
    /// Starts a scan of the log segments in `dir`.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed or there is a gap in the segment numbers.
    pub async fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, WalOpenError> {
        let names = disk.list(dir).await?;
        let numbers = names.iter().filter_map(|name| parse_segment_number(name));
        let files = numbers.map(|number| (number, segment_path(dir, number)));
        Self::from_files(disk, files.collect())
    }

    /// Starts a scan that also covers the audit journal of the log in `dir`, going back as far as
    /// the segment numbers are contiguous.
    ///
    /// # Errors
    /// Fails for the same reasons as `open`.
    pub async fn with_journal(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, WalOpenError> {
        let mut scan = Self::open(disk, dir).await?;
        let journal = journal_dir(dir);
        let retained = journal_files(&*scan.disk, &journal).await?;
        for (number, name) in retained.into_iter().rev() {
            match scan.files.first() {
                Some((first, _)) if number + 1 == *first => {
                    scan.files.insert(0, (number, journal.join(name)));
                }
                _ => break,
            }
        }
        Ok(scan)
    }

    fn from_files(
        disk: Arc<dyn Disk>,
        mut files: Vec<(u32, PathBuf)>,
    ) -> Result<Self, WalOpenError> {
        files.sort_unstable();
        let gap = files.windows(2).find(|pair| pair[1].0 != pair[0].0 + 1);
        if let Some(pair) = gap {
            return Err(WalOpenError::Damaged {
                file: pair[1].1.clone(),
                offset: 0,
                group: None,
                index: None,
                what: "the preceding segment is missing".to_owned(),
            });
        }
        Ok(Self { disk, files, next: 0, batch_reader: BatchReader::default() })
    }

    /// Passes every record of the next segment to `visit`. Returns `false` at the end of the log.
    ///
    /// # Errors
    /// Fails if the segment cannot be read or has any damage other than a torn tail.
    pub async fn next_segment(&mut self, visit: RecordVisitor<'_>) -> Result<bool, WalOpenError> {
        let Some((number, file)) = self.files.get(self.next).cloned() else {
            return Ok(false);
        };
        self.next += 1;
        let Some(loaded) = self.load(number, &file).await? else {
            // The last segment may be preallocated and unused, in which case an unreadable header
            // loses no data.
            return if self.next == self.files.len() && number > 1 {
                Ok(false)
            } else {
                Err(unreadable_header_error(file))
            };
        };
        let file = loaded.segment.path.clone();
        let scanned = self.batch_reader.read_segment(&loaded, &mut |at, frame| {
            let position = || RecordPosition { file: file.clone(), offset: at as u64 };
            let group = frame.group;
            if let Some(found) = scanned_record(frame) {
                visit(group, found, &position);
            }
            Ok(())
        })?;
        match scanned {
            SegmentEnd::Clean { .. } => Ok(true),
            SegmentEnd::Damaged { batch_at, at, what } => {
                self.check_torn_tail(&loaded, batch_at, at, what).await?;
                Ok(false)
            }
        }
    }

    async fn load(&self, number: u32, path: &Path) -> Result<Option<LoadedSegment>, WalOpenError> {
        match open_segment(&*self.disk, path, number).await? {
            Some(segment) => {
                Ok(Some(LoadedSegment::load(&Arc::new(check_not_truncated(segment)?)).await?))
            }
            None => Ok(None),
        }
    }

    /// Returns `Ok` if the damaged batch is a torn tail (a last write that a crash interrupted), or
    /// an error if the batch had been synced.
    async fn check_torn_tail(
        &self,
        loaded: &LoadedSegment,
        batch_at: usize,
        at: usize,
        what: String,
    ) -> Result<(), WalOpenError> {
        let batch = self.batch_reader.expected_batch();
        let mut was_synced = has_sync_evidence(loaded, batch_at, batch);
        for (number, path) in &self.files[self.next..] {
            if let Some(later) = self.load(*number, path).await? {
                was_synced = was_synced || has_sync_evidence(&later, SEGMENT_HEADER_BYTES, batch);
            }
        }
        if was_synced { Err(damaged(&loaded.segment, at, None, what)) } else { Ok(()) }
    }
}

fn unreadable_header_error(file: PathBuf) -> WalOpenError {
    WalOpenError::Damaged {
        file,
        offset: 0,
        group: None,
        index: None,
        what: "the segment header is unreadable".to_owned(),
    }
}

fn scanned_record(frame: LogFrame) -> Option<ScannedRecord> {
    let both = |base: ChainedEntryId| (base.id, base.chain);
    Some(match frame.body {
        FrameBody::BatchHeader { .. } | FrameBody::Marker | FrameBody::Vote(_) => return None,
        FrameBody::Entry { at, payload } => ScannedRecord::Entry {
            record: LogRecord {
                term: at.id.term,
                leader_node: at.id.leader_node,
                index: at.id.index,
                payload,
            },
            chain: at.chain,
        },
        FrameBody::Truncate { keep } => {
            ScannedRecord::Truncated { keep: keep.map(|keep| (keep.id.index, keep.chain)) }
        }
        FrameBody::Purge { upto } => ScannedRecord::Purged { upto: upto.id, chain: upto.chain },
        FrameBody::Committed(commit_position) => ScannedRecord::Committed(commit_position),
        FrameBody::State(state) => ScannedRecord::Summary {
            last: state.last.map(both),
            purged: state.purged.map(|purged| purged.id.index),
            committed: state.committed,
        },
    })
}
