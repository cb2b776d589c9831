//! Read-only scan of a write-ahead log, record by record, for verification.
//!
//! Nothing on disk is modified, and only one segment is in memory at a time. A torn tail after the
//! last intact batch is ignored, and any other damage is an error that includes its location. The
//! caller verifies the hash chain. To open a log for writing, see `recover`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use runtime::Disk;

use super::frame::{Base, Body, Frame};
use super::journal::{journal_dir, journal_files};
use super::recover::{Loaded, Scanned, Walk, damaged, evidence, open_one, whole};
use super::segment::{SEGMENT_HEAD_BYTES, number_of, path_of};
use super::types::{Chain, EntryId, OpenError, Record};
use crate::GroupId;

/// The location of a record in a log segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The path of the segment file.
    pub file: PathBuf,
    /// The byte offset at which the record starts.
    pub offset: u64,
}

/// A record found by a log scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// A log entry and the chain hash that was stored with it.
    Entry {
        /// The log entry.
        record: Record,
        /// The stored chain hash at this entry. The scan does not verify it.
        chain: Chain,
    },
    /// A truncation, which removed all entries after `keep`.
    Truncated {
        /// The index and chain hash of the last remaining entry, or `None` if all entries were
        /// removed.
        keep: Option<(u64, Chain)>,
    },
    /// A purge, which removed all entries up to `upto` because a snapshot covers them.
    Purged {
        /// The last entry that was removed.
        upto: EntryId,
        /// The chain hash at `upto`.
        chain: Chain,
    },
    /// An opaque commit position. Entries up to it were known to be committed.
    Committed(Bytes),
    /// The state of a group's log at the start of a segment. It matters only if no earlier record
    /// of the group was scanned.
    Restated {
        /// The ID and chain hash of the last entry, or of the last purged entry if none follows it.
        last: Option<(EntryId, Chain)>,
        /// The index of the last purged entry.
        purged: Option<u64>,
        /// The opaque commit position.
        committed: Option<Bytes>,
    },
}

/// A read-only, sequential scan of a write-ahead log.
pub struct LogScan {
    disk: Arc<dyn Disk>,
    /// The segment numbers and paths, in log order.
    files: Vec<(u32, PathBuf)>,
    next: usize,
    walk: Walk,
}

/// A callback that receives each scanned record in order, with its group and a function that
/// returns its location.
pub type Visit<'v> = &'v mut (dyn FnMut(GroupId, Found, &dyn Fn() -> Place) + Send);

impl LogScan {
    /// Starts a scan of the log segments in `dir`.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed or there is a gap in the segment numbers.
    pub async fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, OpenError> {
        let names = disk.list(dir).await?;
        let numbers = names.iter().filter_map(|name| number_of(name));
        let files = numbers.map(|number| (number, path_of(dir, number)));
        Self::of(disk, files.collect())
    }

    /// Starts a scan that also covers the audit journal of the log in `dir`, going back as far as
    /// the segment numbers are contiguous.
    ///
    /// # Errors
    /// Fails for the same reasons as `open`.
    pub async fn with_journal(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, OpenError> {
        let mut scan = Self::open(disk, dir).await?;
        let journal = journal_dir(dir);
        let kept = journal_files(&*scan.disk, &journal).await?;
        for (number, name) in kept.into_iter().rev() {
            match scan.files.first() {
                Some((first, _)) if number + 1 == *first => {
                    scan.files.insert(0, (number, journal.join(name)));
                }
                _ => break,
            }
        }
        Ok(scan)
    }

    fn of(disk: Arc<dyn Disk>, mut files: Vec<(u32, PathBuf)>) -> Result<Self, OpenError> {
        files.sort_unstable();
        let gap = files.windows(2).find(|pair| pair[1].0 != pair[0].0 + 1);
        if let Some(pair) = gap {
            return Err(OpenError::Damaged {
                file: pair[1].1.clone(),
                offset: 0,
                group: None,
                index: None,
                what: "the preceding segment is missing".to_owned(),
            });
        }
        Ok(Self {
            disk,
            files,
            next: 0,
            walk: Walk::default(),
        })
    }

    /// Returns the number of segments in the scan.
    pub fn segments(&self) -> usize {
        self.files.len()
    }

    /// Passes every record of the next segment to `visit`. Returns `false` at the end of the log.
    ///
    /// # Errors
    /// Fails if the segment cannot be read or has any damage other than a torn tail.
    pub async fn next_segment(&mut self, visit: Visit<'_>) -> Result<bool, OpenError> {
        let Some((number, file)) = self.files.get(self.next).cloned() else {
            return Ok(false);
        };
        self.next += 1;
        let Some(loaded) = self.load(number, &file).await? else {
            // The last segment may be preallocated and unused, in which case an unreadable header
            // loses no data.
            return match self.next == self.files.len() && number > 1 {
                true => Ok(false),
                false => Err(unreadable(file)),
            };
        };
        let file = loaded.segment.path.clone();
        let scanned = self.walk.segment(&loaded, &mut |at, frame| {
            let place = || Place {
                file: file.clone(),
                offset: at as u64,
            };
            let group = frame.group;
            if let Some(found) = found(frame) {
                visit(group, found, &place);
            }
            Ok(())
        })?;
        match scanned {
            Scanned::Clean { .. } => Ok(true),
            Scanned::Damaged { batch_at, at, what } => {
                self.refuse_loss(&loaded, batch_at, at, what).await?;
                Ok(false)
            }
        }
    }

    async fn load(&self, number: u32, path: &Path) -> Result<Option<Loaded>, OpenError> {
        match open_one(&*self.disk, path, number).await? {
            Some(segment) => Ok(Some(Loaded::from(&Arc::new(whole(segment)?)).await?)),
            None => Ok(None),
        }
    }

    /// Returns `Ok` if the damaged batch is a torn tail, or an error if the batch had been synced.
    async fn refuse_loss(
        &self,
        loaded: &Loaded,
        batch_at: usize,
        at: usize,
        what: String,
    ) -> Result<(), OpenError> {
        let batch = self.walk.expected();
        let mut was_synced = evidence(loaded, batch_at, batch);
        for (number, path) in &self.files[self.next..] {
            if let Some(later) = self.load(*number, path).await? {
                was_synced = was_synced || evidence(&later, SEGMENT_HEAD_BYTES, batch);
            }
        }
        match was_synced {
            true => Err(damaged(&loaded.segment, at, None, what)),
            false => Ok(()),
        }
    }
}

fn unreadable(file: PathBuf) -> OpenError {
    OpenError::Damaged {
        file,
        offset: 0,
        group: None,
        index: None,
        what: "the segment header is unreadable".to_owned(),
    }
}

fn found(frame: Frame) -> Option<Found> {
    let both = |base: Base| (base.id, base.chain);
    Some(match frame.body {
        Body::BatchHead { .. } | Body::Marker | Body::Vote(_) => return None,
        Body::Entry { at, payload } => Found::Entry {
            record: Record {
                term: at.id.term,
                leader_node: at.id.leader_node,
                index: at.id.index,
                payload,
            },
            chain: at.chain,
        },
        Body::Truncate { keep } => Found::Truncated {
            keep: keep.map(|keep| (keep.id.index, keep.chain)),
        },
        Body::Purge { upto } => Found::Purged {
            upto: upto.id,
            chain: upto.chain,
        },
        Body::Committed(mark) => Found::Committed(mark),
        Body::State(state) => Found::Restated {
            last: state.last.map(both),
            purged: state.purged.map(|purged| purged.id.index),
            committed: state.committed,
        },
    })
}
