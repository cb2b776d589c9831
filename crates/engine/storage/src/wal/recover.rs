//! Log recovery: replays every segment, rebuilds the state of each Raft group, and distinguishes a
//! torn tail (a last write that a crash interrupted) from data loss.
//!
//! A damaged batch is truncated only if there is no evidence that its sync completed: no sync
//! marker (a record written after a successful sync) for it or a later batch, and no valid frame of
//! a later batch. Otherwise recovery fails and reports the location. There is no repair: a node
//! that has lost acknowledged data must be replaced.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use mutants::mutant;
use platform::{CreateMode, Disk, DiskQueue, OpenFileOptions, written_len};

use super::core::{SharedGroup, WalCore};
use super::frame::{
    BATCH_HEADER_BYTES, BatchEncoder, ChainedEntryId, FrameBody, FrameError, LogFrame,
    MARKER_BYTES, guess_entry, parse,
};
use super::preallocate::Preallocator;
use super::segment::{self, LogSegment, SEGMENT_HEADER_BYTES};
use super::state::EntryLocation;
use super::types::{WalNotice, WalOpenError};
use crate::GroupId;
use crate::frame::{FileHeader, preallocated_bytes};

/// Size of the first segment of a new log. It is small because it is the only one that startup has
/// to wait to zero-fill.
const FIRST_SEGMENT_BYTES: u64 = 4 << 20;

/// The result of recovery: the position at which writing resumes.
pub struct Recovered {
    pub active: Arc<LogSegment>,
    pub offset: u64,
    /// The sequence number of the next batch.
    pub batch: u64,
    /// The preallocated segment after the active one, if it exists.
    pub next: Option<Arc<LogSegment>>,
    pub notices: Vec<WalNotice>,
}

/// A segment with its content loaded into memory.
pub(super) struct LoadedSegment {
    pub(super) segment: Arc<LogSegment>,
    pub(super) content: Bytes,
}

impl LoadedSegment {
    pub(super) async fn load(segment: &Arc<LogSegment>) -> io::Result<Self> {
        let content = segment.reader.read_at(0, segment.bytes as usize).await?;
        Ok(Self { segment: segment.clone(), content })
    }
}

/// Describes how a scanned segment ends.
pub(super) enum SegmentEnd {
    /// All batches are valid, and only zeros follow offset `end`.
    Clean { end: usize },
    /// The batch that starts at offset `batch_at` is damaged at offset `at`.
    Damaged { batch_at: usize, at: usize, what: String },
}

/// A log that has been replayed, and whose files are still as they were found.
pub struct Replayed {
    replay: Replay,
    segments: Vec<Arc<LogSegment>>,
    end: LogEnd,
    /// The files of segments that were never used.
    unused: Vec<PathBuf>,
}

/// Replays the log in `dir` into the shared state, and writes nothing. Only one segment is in memory
/// at a time.
pub async fn replay(preallocator: &Preallocator, dir: &Path) -> Result<Replayed, WalOpenError> {
    let mut replay = Replay {
        core: preallocator.core.clone(),
        batch_reader: BatchReader::default(),
        notices: Vec::new(),
    };
    let mut unused = Vec::new();
    let segments =
        open_segments(&*preallocator.disk, dir, &mut unused, &mut replay.notices).await?;
    let mut end = LogEnd { number: 0, offset: SEGMENT_HEADER_BYTES };
    for number in 0..segments.len() {
        let loaded = LoadedSegment::load(&segments[number]).await?;
        match replay.scan(&loaded)? {
            SegmentEnd::Clean { end: SEGMENT_HEADER_BYTES } => {}
            SegmentEnd::Clean { end: offset } => end = LogEnd { number, offset },
            SegmentEnd::Damaged { batch_at, at, what } => {
                replay
                    .handle_damaged_batch(&loaded, &segments[number + 1..], batch_at, at, what)
                    .await?;
                end = LogEnd { number, offset: batch_at };
                break;
            }
        }
    }
    if let Some(oldest) = segments.first() {
        replay.check_complete(oldest)?;
    }
    Ok(Replayed { replay, segments, end, unused })
}

/// Prepares a replayed log for writing: removes what a crash has left, or creates the first segment.
pub async fn recover(
    preallocator: &Preallocator,
    dir: &Path,
    replayed: Replayed,
) -> Result<Recovered, WalOpenError> {
    let Replayed { replay, mut segments, end, unused } = replayed;
    let disk = &preallocator.disk;
    disk.create_dir_all(dir).await?;
    for path in unused {
        disk.remove(&path).await?;
    }
    // A killed process may have renamed a segment without syncing the directory. The rename must be
    // durable before the segment is used.
    disk.sync_dir(dir).await?;
    if segments.is_empty() {
        let bytes = preallocator.core.options.segment_bytes.min(FIRST_SEGMENT_BYTES);
        segments.push(Arc::new(preallocator.try_preallocate(1, bytes).await?));
    }
    repair_tail(
        &LoadedSegment::load(&segments[end.number]).await?,
        end.offset,
        replay.expected_batch(),
    )
    .await?;
    let next = segments.get(end.number + 1).cloned();
    segments.truncate(end.number + 1);
    let active = segments[end.number].clone();
    *preallocator.core.segments.lock() =
        segments.into_iter().map(|segment| (segment.number, segment)).collect();
    let batch = replay.expected_batch();
    Ok(Recovered { active, offset: end.offset as u64, batch, next, notices: replay.notices })
}

/// The position at which the valid part of the log ends.
struct LogEnd {
    number: usize,
    offset: usize,
}

struct Replay {
    core: Arc<WalCore>,
    batch_reader: BatchReader,
    notices: Vec<WalNotice>,
}

/// Reads the batches of consecutive segments and checks that their sequence numbers are contiguous.
#[derive(Default)]
pub(super) struct BatchReader {
    /// The sequence number expected for the next batch, or `None` before the first batch.
    batch: Option<u64>,
}

/// A callback that receives each frame of an intact batch, with its offset in the segment.
pub(super) type FrameVisitor<'e> =
    &'e mut (dyn FnMut(usize, LogFrame) -> Result<(), WalOpenError> + Send);

impl BatchReader {
    pub(super) fn expected_batch(&self) -> u64 {
        self.batch.unwrap_or(1)
    }

    /// Passes the frames of every intact batch to `each` and returns how the segment ends.
    pub(super) fn read_segment(
        &mut self,
        loaded: &LoadedSegment,
        each: FrameVisitor<'_>,
    ) -> Result<SegmentEnd, WalOpenError> {
        let content = &loaded.content;
        let mut at = SEGMENT_HEADER_BYTES;
        loop {
            let header = self.parse_frame(loaded, at)?;
            let extent = header.as_ref().and_then(|header| match header.body {
                FrameBody::BatchHeader { bytes }
                    if self.batch.is_none_or(|batch| batch == header.batch) =>
                {
                    Some((header.batch, at.checked_add(bytes as usize)?))
                }
                _ => None,
            });
            let Some((batch, end)) = extent.filter(|(_, end)| *end <= content.len()) else {
                let zeros = written_len(content) <= at;
                return Ok(if zeros {
                    SegmentEnd::Clean { end: at }
                } else {
                    SegmentEnd::Damaged {
                        batch_at: at,
                        at,
                        what: "a batch header is unreadable".into(),
                    }
                });
            };
            self.batch = Some(batch);
            match self.read_batch(loaded, at, end)? {
                Ok(frames) => frames.into_iter().try_for_each(|(at, frame)| each(at, frame))?,
                Err(damaged) => {
                    let what = "record checksum mismatch".into();
                    return Ok(SegmentEnd::Damaged { batch_at: at, at: damaged, what });
                }
            }
            self.batch = Some(batch + 1);
            at = end + MARKER_BYTES;
        }
    }

    fn parse_frame(
        &self,
        loaded: &LoadedSegment,
        at: usize,
    ) -> Result<Option<LogFrame>, WalOpenError> {
        match parse(loaded.segment.salt, &loaded.content, at) {
            Ok(frame) => Ok(Some(frame)),
            Err(FrameError::Invalid) => Ok(None),
            Err(FrameError::Newer(found)) => Err(newer_format_error(&loaded.segment.path, found)),
        }
    }

    /// Returns the frames of a batch with their offsets, or the offset of the damage as the inner
    /// error.
    fn read_batch(
        &self,
        loaded: &LoadedSegment,
        start: usize,
        end: usize,
    ) -> Result<Result<Vec<(usize, LogFrame)>, usize>, WalOpenError> {
        let (mut frames, mut at) = (Vec::new(), start + BATCH_HEADER_BYTES);
        while at < end {
            match self.parse_frame(loaded, at)?.filter(|frame| Some(frame.batch) == self.batch) {
                Some(frame) => {
                    let bytes = frame.bytes;
                    frames.push((at, frame));
                    at += bytes;
                }
                None => return Ok(Err(at)),
            }
        }
        Ok(if at == end { Ok(frames) } else { Err(start) })
    }
}

impl Replay {
    fn expected_batch(&self) -> u64 {
        self.batch_reader.expected_batch()
    }

    fn scan(&mut self, loaded: &LoadedSegment) -> Result<SegmentEnd, WalOpenError> {
        let core = &self.core;
        self.batch_reader.read_segment(loaded, &mut |at, frame| {
            let group = core.group(frame.group);
            Self::apply(loaded, &group, at, frame)
        })
    }

    fn apply(
        loaded: &LoadedSegment,
        group: &SharedGroup,
        offset: usize,
        frame: LogFrame,
    ) -> Result<(), WalOpenError> {
        let state = &mut *group.state.lock();
        match frame.body {
            FrameBody::BatchHeader { .. } | FrameBody::Marker => {}
            FrameBody::Entry { at, payload } => {
                let follows = state.view.next_index().is_none_or(|next| next == at.id.index);
                let chain = state.written.tail_chain().next(at.id.term, at.id.index, &payload);
                if !follows || chain != at.chain {
                    let what = "an entry does not match its group's hash chain".to_owned();
                    return Err(damaged(
                        &loaded.segment,
                        offset,
                        Some((group.id, at.id.index)),
                        what,
                    ));
                }
                state.view.append(at.id);
                state.written.append(at.id, entry_location(loaded, offset, payload.len(), at));
            }
            FrameBody::Truncate { keep } => {
                state.view.truncate(keep.map(|keep| keep.id));
                state.written.truncate(keep);
            }
            FrameBody::Purge { upto } => {
                state.view.purge(upto.id);
                state.written.purge(upto);
            }
            FrameBody::Vote(vote) => {
                state.view.vote = Some(vote.clone());
                state.written.set_vote(vote);
            }
            FrameBody::Committed(committed) => {
                state.view.committed = Some(committed.clone());
                state.written.set_committed(committed);
            }
            // The first summary of a group initializes its state. Summaries in later segments only
            // repeat known state.
            FrameBody::State(summary) if !state.written.is_known() => {
                state.restore_from_summary(summary)
            }
            FrameBody::State(_) => {}
        }
        Ok(())
    }

    /// Records a notice for the operator if the damaged batch is a torn tail (a last write that a
    /// crash interrupted), or returns an error if the batch had been synced.
    async fn handle_damaged_batch(
        &mut self,
        loaded: &LoadedSegment,
        later: &[Arc<LogSegment>],
        batch_at: usize,
        at: usize,
        what: String,
    ) -> Result<(), WalOpenError> {
        let batch = self.expected_batch();
        let mut was_synced = has_sync_evidence(loaded, batch_at, batch);
        for segment in later {
            was_synced = was_synced
                || has_sync_evidence(
                    &LoadedSegment::load(segment).await?,
                    SEGMENT_HEADER_BYTES,
                    batch,
                );
        }
        if was_synced && !mutant!(CutCoveredTail) {
            return Err(self.damaged(loaded, at, what));
        }
        let file = loaded.segment.path.clone();
        self.notices.push(WalNotice::TornTailTruncated { file, offset: batch_at as u64, batch });
        Ok(())
    }

    fn check_complete(&self, oldest: &LogSegment) -> Result<(), WalOpenError> {
        if self.batch_reader.batch.is_none() && oldest.number > 1 {
            return Err(damaged(oldest, 0, None, "the oldest segment is empty".to_owned()));
        }
        for group in self.core.all_groups() {
            if let Some(index) = group.state.lock().written.first_missing_index() {
                let what = "unpurged entries before this segment are missing".to_owned();
                return Err(damaged(oldest, 0, Some((group.id, index)), what));
            }
        }
        Ok(())
    }

    /// Builds the error for damaged log data, including the Raft group and entry index if plausible
    /// values can be read from the damaged bytes.
    fn damaged(&self, loaded: &LoadedSegment, at: usize, what: String) -> WalOpenError {
        let guess = guess_entry(&loaded.content, at).filter(|(group, index)| {
            let groups = self.core.groups.lock();
            let next = groups.get(group).and_then(|group| group.state.lock().view.next_index());
            next.is_some_and(|next| next.abs_diff(*index) <= u64::from(u16::MAX))
        });
        damaged(&loaded.segment, at, guess, what)
    }
}

/// Durably restores a clean log tail: the last batch is followed by its sync marker and then only
/// zeros.
///
/// Data that a killed process left unsynced is synced before the marker is written. That way a
/// power loss in between leaves a torn tail instead of apparent data loss.
async fn repair_tail(loaded: &LoadedSegment, end: usize, next_batch: u64) -> io::Result<()> {
    let file = &loaded.segment.file;
    let trailing = loaded.content.get(end..).unwrap_or_default();
    let torn_bytes = written_len(trailing);
    if torn_bytes > 0 {
        file.write_at(end as u64, Bytes::from(vec![0; torn_bytes])).await?;
    }
    file.sync().await?;
    if end > SEGMENT_HEADER_BYTES {
        let encoder = BatchEncoder { salt: loaded.segment.salt, batch: next_batch - 1 };
        file.write_at((end - MARKER_BYTES) as u64, encoder.marker()).await?;
    }
    file.sync().await
}

/// Returns true if any frame at or after offset `from` shows that `batch` was synced.
pub(super) fn has_sync_evidence(loaded: &LoadedSegment, from: usize, batch: u64) -> bool {
    (from..written_len(&loaded.content)).step_by(8).any(|at| {
        parse(loaded.segment.salt, &loaded.content, at).is_ok_and(|frame| match frame.body {
            FrameBody::Marker => frame.batch >= batch,
            _ => frame.batch > batch,
        })
    })
}

async fn open_segments(
    disk: &dyn Disk,
    dir: &Path,
    unused: &mut Vec<PathBuf>,
    notices: &mut Vec<WalNotice>,
) -> Result<Vec<Arc<LogSegment>>, WalOpenError> {
    let names = match disk.list(dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed?,
    };
    let unfinished = names.iter().filter(|name| segment::is_unfinished(name));
    unused.extend(unfinished.map(|name| dir.join(name)));
    let mut numbers: Vec<u32> =
        names.iter().filter_map(|name| segment::parse_segment_number(name)).collect();
    numbers.sort_unstable();
    let mut segments: Vec<Arc<LogSegment>> = Vec::new();
    for &number in &numbers {
        if let Some(gap) =
            segments.last().map(|last| last.number + 1).filter(|next| *next != number)
        {
            let file = segment::segment_path(dir, gap);
            let what = "a segment is missing".to_owned();
            return Err(WalOpenError::Damaged { file, offset: 0, group: None, index: None, what });
        }
        let path = segment::segment_path(dir, number);
        match open_segment(disk, &path, number).await? {
            Some(segment) => segments.push(Arc::new(check_not_truncated(segment)?)),
            None if numbers.last() == Some(&number)
                && number > 1
                && is_empty(disk, &path).await? =>
            {
                unused.push(path.clone());
                notices.push(WalNotice::EmptySegmentRecreated { file: path });
            }
            None => {
                let what = "the segment header is unreadable".to_owned();
                return Err(WalOpenError::Damaged {
                    file: path,
                    offset: 0,
                    group: None,
                    index: None,
                    what,
                });
            }
        }
    }
    Ok(segments)
}

/// Rejects a segment that is shorter than its preallocated size. Its end would look like a torn
/// tail, but the missing part may have held acknowledged data.
pub(super) fn check_not_truncated(segment: LogSegment) -> Result<LogSegment, WalOpenError> {
    if segment.bytes >= segment.preallocated_bytes {
        return Ok(segment);
    }
    let what = format!(
        "the segment is shorter than its preallocated size of {} bytes",
        segment.preallocated_bytes
    );
    Err(damaged(&segment, segment.bytes as usize, None, what))
}

/// Opens segment `number`. Returns `None` if its header is unreadable.
pub(super) async fn open_segment(
    disk: &dyn Disk,
    path: &Path,
    number: u32,
) -> Result<Option<LogSegment>, WalOpenError> {
    let file = disk
        .open(path, OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk })
        .await?;
    let header = file.read_at(0, SEGMENT_HEADER_BYTES).await?;
    match segment::read_header(&header, number) {
        FileHeader::Valid { salt } => {
            let preallocated = preallocated_bytes(&header);
            let opened = segment::open(disk, path.to_owned(), number, salt, preallocated).await?;
            Ok(Some(opened))
        }
        FileHeader::Newer(found) => Err(newer_format_error(path, found)),
        FileHeader::Invalid => Ok(None),
    }
}

/// Returns true if a segment was preallocated but never used. Returns false if nothing follows the
/// header, because its former content is unknown.
async fn is_empty(disk: &dyn Disk, path: &Path) -> io::Result<bool> {
    let file = disk
        .open(path, OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk })
        .await?;
    let content = file.read_at(0, file.len().await? as usize).await?;
    let trailing = content.get(SEGMENT_HEADER_BYTES..).unwrap_or_default();
    Ok(!trailing.is_empty() && written_len(trailing) == 0)
}

fn entry_location(
    loaded: &LoadedSegment,
    offset: usize,
    payload: usize,
    at: ChainedEntryId,
) -> EntryLocation {
    let bytes = (super::frame::ENTRY_OVERHEAD_BYTES + payload) as u32;
    EntryLocation { segment: loaded.segment.number, offset: offset as u32, bytes, chain: at.chain }
}

fn newer_format_error(path: &Path, found: u8) -> WalOpenError {
    WalOpenError::NewerFormat { file: path.to_owned(), found, known: super::frame::FORMAT }
}

pub(super) fn damaged(
    segment: &LogSegment,
    at: usize,
    entry: Option<(GroupId, u64)>,
    what: String,
) -> WalOpenError {
    let file = segment.path.clone();
    let (group, index) = entry.unzip();
    WalOpenError::Damaged { file, offset: at as u64, group, index, what }
}
