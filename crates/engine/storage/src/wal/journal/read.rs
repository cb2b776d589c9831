//! Read-only verification of the audit journal (old log segments kept for auditing): reports each
//! Raft group's entry range and any integrity problems.
//!
//! Nothing on disk is modified, and only one segment is in memory at a time. Damage is reported
//! with its entries and location, and reading continues after it. `cluster::verify` interprets the
//! entries.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use platform::Disk;

use super::super::frame::{ChainedEntryId, FrameBody, GroupSummary, LogFrame, MARKER_BYTES, parse};
use super::super::recover::{LoadedSegment, open_segment};
use super::super::scan::RecordPosition;
use super::super::segment::{SEGMENT_HEADER_BYTES, parse_segment_number, segment_path};
use super::super::types::{ChainHash, WalOpenError};
use super::files::{self, JournalFileName};
use super::journal_dir;
use super::ranges::summaries;
use crate::GroupId;

/// Maximum number of problems that are listed individually. Further problems are only counted,
/// because an operator acts on the first ones.
const PROBLEMS_MAX: usize = 100;

/// The contents of an audit journal (old log segments kept for auditing) and the problems found in
/// it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JournalContent {
    /// The number of segments in the journal.
    pub segments: u64,
    /// The total size of the segments, in bytes.
    pub bytes: u64,
    /// The UTC day of the oldest segment, in days since 1970-01-01, or `None` if the journal is
    /// empty.
    pub oldest_day: Option<u32>,
    /// The UTC day of the newest segment, in days since 1970-01-01, or `None` if the journal is
    /// empty.
    pub newest_day: Option<u32>,
    /// The Raft groups that have entries in the journal, sorted by ID.
    pub groups: Vec<JournalGroup>,
    /// The integrity problems found, in file order.
    pub problems: Vec<JournalProblem>,
    /// The number of additional problems that are not listed in `problems`.
    pub more_problems: u64,
}

/// The log entries that the audit journal contains for one Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalGroup {
    /// The ID of the Raft group.
    pub group: GroupId,
    /// The indexes of the first and last entry in the journal.
    pub indexes: RangeInclusive<u64>,
    /// The number of readable entries within `indexes`.
    pub entries: u64,
    /// The entries that are missing between the end of the audit journal (the retained old
    /// segments) and the start of the live log, or `None` if there is no gap.
    pub gap: Option<RangeInclusive<u64>>,
}

/// An integrity problem in the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalProblem {
    /// The kind of problem.
    pub fault: JournalFault,
    /// The affected Raft group and entry indexes, or `None` if they cannot be determined.
    pub entries: Option<(GroupId, RangeInclusive<u64>)>,
    /// The file and offset of the problem.
    pub location: RecordPosition,
}

/// The kinds of integrity problems in a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalFault {
    /// A checksum does not match, so the entries are unreadable.
    Checksum,
    /// A record has a valid checksum but does not match the running hash of its Raft group's log,
    /// which means that it was altered.
    Chain,
    /// A segment or a range of entries is missing from the middle of the journal.
    Missing,
    /// A whole segment is unreadable, because its header is damaged or it has a newer format
    /// version.
    Unreadable,
}

/// Reads and verifies the journal of the write-ahead log in `log`. A missing journal is reported as
/// empty.
///
/// # Errors
/// Fails if a disk operation fails. Damaged data is not an error and is listed in the result.
pub async fn read_journal(disk: Arc<dyn Disk>, log: &Path) -> io::Result<JournalContent> {
    let dir = journal_dir(log);
    let files = match files::list(&*disk, &dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
        listed => listed?,
    };
    let mut verifier = JournalVerifier::default();
    verifier.content.bytes = files.values().sum();
    for name in files.keys() {
        verifier.read_file(&*disk, &dir, *name).await?;
    }
    if let Some(newest) = files.keys().next_back() {
        verifier.check_against_log(&*disk, log, newest.number).await?;
    }
    Ok(verifier.finish())
}

/// An item found while scanning a segment.
pub enum SegmentItem {
    Frame(LogFrame),
    /// A run of invalid bytes that extends to the next valid frame.
    Damage,
}

/// A segment that has been loaded into memory.
pub struct SegmentBuffer {
    salt: u32,
    content: Bytes,
}

impl SegmentBuffer {
    /// Loads a segment. Returns `None` if its header is invalid, has a different number or has a
    /// newer format version.
    pub async fn load(disk: &dyn Disk, path: &Path, number: u32) -> io::Result<Option<Self>> {
        let segment = match open_segment(disk, path, number).await {
            Ok(segment) => segment,
            Err(WalOpenError::Io(error)) => return Err(error),
            Err(WalOpenError::Damaged { .. } | WalOpenError::NewerFormat { .. }) => None,
        };
        let Some(segment) = segment else {
            return Ok(None);
        };
        let salt = segment.salt;
        let content = LoadedSegment::load(&Arc::new(segment)).await?.content;
        Ok(Some(Self { salt, content }))
    }

    /// Calls the callback with the offset of every frame and of every run of damaged bytes.
    pub fn for_each_item(&self, each: &mut dyn FnMut(usize, SegmentItem)) {
        let (mut at, mut batch_end) = (SEGMENT_HEADER_BYTES, None);
        while at < self.content.len() {
            match parse(self.salt, &self.content, at) {
                Ok(frame) => {
                    let bytes = frame.bytes;
                    if let FrameBody::BatchHeader { bytes } = frame.body {
                        batch_end = at.checked_add(bytes as usize);
                    }
                    each(at, SegmentItem::Frame(frame));
                    at += bytes;
                }
                // Sync markers are not themselves synced, so a crash can tear one without damaging
                // any data.
                Err(_) if batch_end == Some(at) => at += MARKER_BYTES,
                Err(_) => {
                    let next = self.next_frame(at);
                    // Zeros are the unused, preallocated remainder of the segment.
                    if self.content[at..next].iter().any(|byte| *byte != 0) {
                        each(at, SegmentItem::Damage);
                    }
                    at = next;
                }
            }
        }
    }

    /// Returns the offset of the first valid frame after `at`, or the end of the segment. Checksums
    /// are salted per file, so a payload cannot be mistaken for a frame.
    fn next_frame(&self, at: usize) -> usize {
        (at + 8..self.content.len())
            .step_by(8)
            .find(|at| parse(self.salt, &self.content, *at).is_ok())
            .unwrap_or(self.content.len())
    }
}

/// The verification state of one Raft group while the journal is being read.
#[derive(Default)]
struct GroupTracker {
    /// The index of the last entry that was read, or that a segment's opening summary named, and
    /// the log's running hash at that entry.
    last: Option<(u64, ChainHash)>,
    retained: Option<RangeInclusive<u64>>,
    /// The number of entries within `retained` that are unreadable or were never in this log.
    missing_entries: u64,
    gap: Option<RangeInclusive<u64>>,
}

/// The state of one verification pass over a journal.
#[derive(Default)]
struct JournalVerifier {
    content: JournalContent,
    tracks: BTreeMap<GroupId, GroupTracker>,
    previous: Option<u32>,
    /// The most recently found damage in the files. Entries that turn out to be missing after it
    /// are reported as lost to that damage.
    damage: Option<(JournalFault, RecordPosition)>,
    /// True if missing entries have already been attributed to `damage`.
    is_attributed: bool,
}

impl JournalVerifier {
    async fn read_file(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        name: JournalFileName,
    ) -> io::Result<()> {
        let path = dir.join(name.to_string());
        let location = |offset: usize| RecordPosition { file: path.clone(), offset: offset as u64 };
        if let Some(gap) =
            self.previous.map(|previous| previous + 1).filter(|next| *next < name.number)
        {
            let missing = JournalFileName { number: gap, ..name };
            let file = dir.join(missing.to_string());
            self.record_damage(JournalFault::Missing, RecordPosition { file, offset: 0 });
        }
        self.previous = Some(name.number);
        self.content.segments += 1;
        let day = Some(u32::from(name.day));
        self.content.oldest_day = self.content.oldest_day.or(day);
        self.content.newest_day = day;
        let Some(buffer) = SegmentBuffer::load(disk, &path, name.number).await? else {
            self.record_damage(JournalFault::Unreadable, location(0));
            return Ok(());
        };
        buffer.for_each_item(&mut |at, item| match item {
            SegmentItem::Frame(frame) => {
                self.apply_frame(frame, name.number == 1, &|| location(at))
            }
            SegmentItem::Damage => self.record_damage(JournalFault::Checksum, location(at)),
        });
        Ok(())
    }

    fn apply_frame(
        &mut self,
        frame: LogFrame,
        is_first: bool,
        location: &dyn Fn() -> RecordPosition,
    ) {
        let group = frame.group;
        match frame.body {
            FrameBody::Entry { at, payload } => {
                self.apply_entry(group, at, &payload, is_first, location)
            }
            FrameBody::Truncate { keep } => self.apply_truncate(group, keep, location),
            FrameBody::Purge { upto } => self.track(group).purge(upto),
            FrameBody::State(state) => self.check_summary(group, &state, location),
            FrameBody::BatchHeader { .. }
            | FrameBody::Marker
            | FrameBody::Vote(_)
            | FrameBody::Committed(_) => {}
        }
    }

    /// Replays a log truncation record. If it keeps an entry that was never seen, the entries up to
    /// that one are reported as missing.
    fn apply_truncate(
        &mut self,
        group: GroupId,
        keep: Option<ChainedEntryId>,
        location: &dyn Fn() -> RecordPosition,
    ) {
        let last = self.track(group).last.map(|(last, _)| last);
        if let Some((last, keep)) = last.zip(keep.map(|keep| keep.id.index))
            && last < keep
        {
            self.report_missing(group, last + 1..=keep, location);
        }
        self.track(group).apply_truncate(keep);
    }

    fn track(&mut self, group: GroupId) -> &mut GroupTracker {
        self.tracks.entry(group).or_default()
    }

    fn apply_entry(
        &mut self,
        group: GroupId,
        at: ChainedEntryId,
        payload: &[u8],
        is_first: bool,
        location: &dyn Fn() -> RecordPosition,
    ) {
        let index = at.id.index;
        let track = self.track(group);
        // A log starts with an all-zero chain hash.
        let begins = track.last.is_none() && is_first && index <= 1;
        let before = match track.last {
            Some((last, chain)) if last + 1 == index => Some(chain),
            None if begins => Some(ChainHash::default()),
            _ => None,
        };
        let expected = track.last.map_or(index, |(last, _)| last + 1);
        if expected < index {
            self.report_missing(group, expected..=index - 1, location);
        }
        let matches_chain = |chain: ChainHash| chain.next(at.id.term, index, payload) == at.chain;
        if before.is_some_and(|chain| !matches_chain(chain)) {
            self.add_problem(JournalProblem {
                fault: JournalFault::Chain,
                entries: Some((group, index..=index)),
                location: location(),
            });
        }
        // Continue from the stored chain hash, so that an altered record is reported only once.
        // Later records were chained to its original content.
        self.track(group).add_entry(at);
    }

    /// Checks that the summary of a Raft group's log at the start of a segment matches the state
    /// derived from the preceding segments.
    fn check_summary(
        &mut self,
        group: GroupId,
        state: &GroupSummary,
        location: &dyn Fn() -> RecordPosition,
    ) {
        let Some(last) = state.last else { return };
        let index = last.id.index;
        match self.track(group).last {
            Some((ours, chain)) if ours == index && chain != last.chain => {
                self.add_problem(JournalProblem {
                    fault: JournalFault::Chain,
                    entries: Some((group, index..=index)),
                    location: location(),
                });
            }
            Some((ours, _)) if ours < index => {
                self.report_missing(group, ours + 1..=index, location)
            }
            _ => {}
        }
        self.track(group).last = Some((index, last.chain));
    }

    /// Compares the end of the audit journal with the first segment of the live log, to detect
    /// missing entries or a mismatch in the log's running hash.
    async fn check_against_log(
        &mut self,
        disk: &dyn Disk,
        log: &Path,
        newest: u32,
    ) -> io::Result<()> {
        let names = match disk.list(log).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            listed => listed?,
        };
        let Some(oldest) = names.iter().filter_map(|name| parse_segment_number(name)).min() else {
            return Ok(());
        };
        let path = segment_path(log, oldest);
        let Some(heads) = summaries(disk, &path, oldest).await? else {
            return Ok(());
        };
        for (group, state) in heads {
            let last = self.track(group).last.map(|(last, _)| last);
            let Some((last, next)) = last.zip(state.last.map(|last| last.id.index)) else {
                continue;
            };
            if newest.checked_add(1) == Some(oldest) {
                let location =
                    || RecordPosition { file: path.clone(), offset: SEGMENT_HEADER_BYTES as u64 };
                self.check_summary(group, &state, &location);
            } else if last < next {
                self.track(group).gap = Some(last + 1..=next);
            }
        }
        Ok(())
    }

    /// Reports entries that should have appeared before `location` but did not.
    fn report_missing(
        &mut self,
        group: GroupId,
        entries: RangeInclusive<u64>,
        location: &dyn Fn() -> RecordPosition,
    ) {
        let track = self.track(group);
        if track.retained.is_some() {
            let count = entries.end() - entries.start() + 1;
            track.missing_entries = track.missing_entries.saturating_add(count);
        }
        let (fault, location) = match &self.damage {
            Some((fault, location)) => (*fault, location.clone()),
            None => (JournalFault::Missing, location()),
        };
        self.is_attributed = true;
        self.add_problem(JournalProblem { fault, entries: Some((group, entries)), location });
    }

    fn record_damage(&mut self, fault: JournalFault, location: RecordPosition) {
        self.flush_damage();
        self.damage = Some((fault, location));
        self.is_attributed = false;
    }

    /// Reports the most recently found damage without an entry range, unless it was already
    /// reported as the cause of missing entries.
    fn flush_damage(&mut self) {
        let unnamed = self.damage.take().filter(|_| !self.is_attributed);
        if let Some((fault, location)) = unnamed {
            self.add_problem(JournalProblem { fault, entries: None, location });
        }
    }

    fn add_problem(&mut self, problem: JournalProblem) {
        if self.content.problems.len() < PROBLEMS_MAX {
            self.content.problems.push(problem);
        } else {
            self.content.more_problems += 1;
        }
    }

    fn finish(mut self) -> JournalContent {
        self.flush_damage();
        let groups = self.tracks.into_iter().filter_map(|(group, track)| {
            let indexes = track.retained?;
            let span = indexes.end() - indexes.start() + 1;
            Some(JournalGroup {
                group,
                entries: span.saturating_sub(track.missing_entries),
                indexes,
                gap: track.gap,
            })
        });
        self.content.groups = groups.collect();
        self.content
    }
}

impl GroupTracker {
    fn add_entry(&mut self, at: ChainedEntryId) {
        let index = at.id.index;
        self.last = Some((index, at.chain));
        let first = self.retained.as_ref().map_or(index, |retained| *retained.start());
        self.retained = Some(first.min(index)..=index);
    }

    fn apply_truncate(&mut self, keep: Option<ChainedEntryId>) {
        self.last = keep.map(|keep| (keep.id.index, keep.chain));
        let retained = self.retained.take();
        self.retained = retained.zip(keep).and_then(|(retained, keep)| {
            let end = keep.id.index.min(*retained.end());
            (*retained.start() <= end).then(|| *retained.start()..=end)
        });
    }

    /// Replays a purge record, which removes the entries that a snapshot covers. A purge beyond the
    /// end of the log means that a snapshot was installed, so the skipped entries were never in
    /// this log.
    fn purge(&mut self, upto: ChainedEntryId) {
        let index = upto.id.index;
        if let Some((last, _)) = self.last
            && last < index
            && self.retained.is_some()
        {
            self.missing_entries = self.missing_entries.saturating_add(index - last);
        }
        if self.last.is_none_or(|(last, _)| last < index) {
            self.last = Some((index, upto.chain));
        }
    }
}
