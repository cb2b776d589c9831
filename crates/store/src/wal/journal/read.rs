//! Read-only verification of the audit journal: reports each group's entry range and any integrity
//! problems.
//!
//! Nothing on disk is modified, and only one segment is in memory at a time. Damage is reported
//! with its entries and location, and reading continues after it. The `verify` crate interprets the
//! entries.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use runtime::Disk;

use super::super::frame::{Base, Body, Frame, MARKER_BYTES, Restated, parse};
use super::super::recover::{Loaded, open_one};
use super::super::scan::Place;
use super::super::segment::{SEGMENT_HEAD_BYTES, number_of, path_of};
use super::super::types::{Chain, OpenError};
use super::extent::heads;
use super::files::{self, FileName};
use super::journal_dir;
use crate::GroupId;

/// Maximum number of problems that are listed individually. Further problems are only counted,
/// because an operator acts on the first ones.
const PROBLEMS_MAX: usize = 100;

/// The contents of an audit journal and the problems found in it.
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
    /// The groups that have entries in the journal, sorted by ID.
    pub groups: Vec<JournalGroup>,
    /// The integrity problems found, in file order.
    pub problems: Vec<JournalProblem>,
    /// The number of additional problems that are not listed in `problems`.
    pub more_problems: u64,
}

/// The entries that the journal contains for one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalGroup {
    /// The ID of the Raft group.
    pub group: GroupId,
    /// The indexes of the first and last entry in the journal.
    pub indexes: RangeInclusive<u64>,
    /// The number of readable entries within `indexes`.
    pub entries: u64,
    /// The entries between the end of the journal and the start of the live log that are in
    /// neither, or `None` if there is no gap.
    pub gap: Option<RangeInclusive<u64>>,
}

/// An integrity problem in the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalProblem {
    /// The kind of problem.
    pub fault: JournalFault,
    /// The affected group and entry indexes, or `None` if they cannot be determined.
    pub entries: Option<(GroupId, RangeInclusive<u64>)>,
    /// The file and offset of the problem.
    pub place: Place,
}

/// The kinds of integrity problems in a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalFault {
    /// A checksum does not match, so the entries are unreadable.
    Checksum,
    /// A record has a valid checksum but does not match its group's hash chain, which means that it
    /// was altered.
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
    let mut reading = Reading::default();
    reading.content.bytes = files.values().sum();
    for name in files.keys() {
        reading.file(&*disk, &dir, *name).await?;
    }
    if let Some(newest) = files.keys().next_back() {
        reading.join(&*disk, log, newest.number).await?;
    }
    Ok(reading.finish())
}

/// An item found while scanning a segment.
pub enum Piece {
    Frame(Frame),
    /// A run of invalid bytes that extends to the next valid frame.
    Damage,
}

/// A segment that has been loaded into memory.
pub struct Pieces {
    salt: u32,
    content: Bytes,
}

impl Pieces {
    /// Loads a segment. Returns `None` if its header is invalid, has a different number or has a
    /// newer format version.
    pub async fn of(disk: &dyn Disk, path: &Path, number: u32) -> io::Result<Option<Self>> {
        let segment = match open_one(disk, path, number).await {
            Ok(segment) => segment,
            Err(OpenError::Io(error)) => return Err(error),
            Err(OpenError::Damaged { .. } | OpenError::NewerFormat { .. }) => None,
        };
        let Some(segment) = segment else {
            return Ok(None);
        };
        let salt = segment.salt;
        let content = Loaded::from(&Arc::new(segment)).await?.content;
        Ok(Some(Self { salt, content }))
    }

    /// Calls the callback with the offset of every frame and of every run of damaged bytes.
    pub fn each(&self, each: &mut dyn FnMut(usize, Piece)) {
        let (mut at, mut batch_end) = (SEGMENT_HEAD_BYTES, None);
        while at < self.content.len() {
            match parse(self.salt, &self.content, at) {
                Ok(frame) => {
                    let bytes = frame.bytes;
                    if let Body::BatchHead { bytes } = frame.body {
                        batch_end = at.checked_add(bytes as usize);
                    }
                    each(at, Piece::Frame(frame));
                    at += bytes;
                }
                // Sync markers are not themselves synced, so a crash can tear one without damaging
                // any data.
                Err(_) if batch_end == Some(at) => at += MARKER_BYTES,
                Err(_) => {
                    let next = self.next_frame(at);
                    // Zeros are the unused, preallocated remainder of the segment.
                    if self.content[at..next].iter().any(|byte| *byte != 0) {
                        each(at, Piece::Damage);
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

/// The verification state of one group while the journal is being read.
#[derive(Default)]
struct Track {
    /// The index and chain hash of the last entry that was read or that a summary referred to.
    last: Option<(u64, Chain)>,
    held: Option<RangeInclusive<u64>>,
    /// The number of entries within `retained` that are unreadable or were never in this log.
    lacking: u64,
    gap: Option<RangeInclusive<u64>>,
}

/// The state of one verification pass over a journal.
#[derive(Default)]
struct Reading {
    content: JournalContent,
    tracks: BTreeMap<GroupId, Track>,
    previous: Option<u32>,
    /// The most recent damage. Entries that turn out to be missing after it are attributed to it.
    damage: Option<(JournalFault, Place)>,
    /// True if missing entries have already been attributed to `damage`.
    is_named: bool,
}

impl Reading {
    async fn file(&mut self, disk: &dyn Disk, dir: &Path, name: FileName) -> io::Result<()> {
        let path = dir.join(name.to_string());
        let place = |offset: usize| Place {
            file: path.clone(),
            offset: offset as u64,
        };
        if let Some(gap) = self
            .previous
            .map(|previous| previous + 1)
            .filter(|next| *next < name.number)
        {
            let missing = FileName {
                number: gap,
                ..name
            };
            let file = dir.join(missing.to_string());
            self.damaged(JournalFault::Missing, Place { file, offset: 0 });
        }
        self.previous = Some(name.number);
        self.content.segments += 1;
        let day = Some(u32::from(name.day));
        self.content.oldest_day = self.content.oldest_day.or(day);
        self.content.newest_day = day;
        let Some(pieces) = Pieces::of(disk, &path, name.number).await? else {
            self.damaged(JournalFault::Unreadable, place(0));
            return Ok(());
        };
        pieces.each(&mut |at, piece| match piece {
            Piece::Frame(frame) => self.frame(frame, name.number == 1, &|| place(at)),
            Piece::Damage => self.damaged(JournalFault::Checksum, place(at)),
        });
        Ok(())
    }

    fn frame(&mut self, frame: Frame, is_first: bool, place: &dyn Fn() -> Place) {
        let group = frame.group;
        match frame.body {
            Body::Entry { at, payload } => self.entry((group, at), &payload, is_first, place),
            Body::Truncate { keep } => self.cut((group, keep), place),
            Body::Purge { upto } => self.track(group).purge(upto),
            Body::State(state) => self.restated(group, &state, place),
            Body::BatchHead { .. } | Body::Marker | Body::Vote(_) | Body::Committed(_) => {}
        }
    }

    /// Applies a truncation. If it keeps an entry that was never seen, the entries up to that one
    /// are reported as missing.
    fn cut(&mut self, (group, keep): (GroupId, Option<Base>), place: &dyn Fn() -> Place) {
        let last = self.track(group).last.map(|(last, _)| last);
        if let Some((last, keep)) = last.zip(keep.map(|keep| keep.id.index))
            && last < keep
        {
            self.lost((group, last + 1..=keep), place);
        }
        self.track(group).cut(keep);
    }

    fn track(&mut self, group: GroupId) -> &mut Track {
        self.tracks.entry(group).or_default()
    }

    fn entry(
        &mut self,
        (group, at): (GroupId, Base),
        payload: &[u8],
        is_first: bool,
        place: &dyn Fn() -> Place,
    ) {
        let index = at.id.index;
        let track = self.track(group);
        // A log starts with an all-zero chain hash.
        let begins = track.last.is_none() && is_first && index <= 1;
        let before = match track.last {
            Some((last, chain)) if last + 1 == index => Some(chain),
            None if begins => Some(Chain::default()),
            _ => None,
        };
        let expected = track.last.map_or(index, |(last, _)| last + 1);
        if expected < index {
            self.lost((group, expected..=index - 1), place);
        }
        let fits = |chain: Chain| chain.next(at.id.term, index, payload) == at.chain;
        if before.is_some_and(|chain| !fits(chain)) {
            self.problem(JournalProblem {
                fault: JournalFault::Chain,
                entries: Some((group, index..=index)),
                place: place(),
            });
        }
        // Continue from the stored chain hash, so that an altered record is reported only once.
        // Later records were chained to its original content.
        self.track(group).hold(at);
    }

    /// Checks that a group summary at the start of a segment matches the state derived from the
    /// preceding segments.
    fn restated(&mut self, group: GroupId, state: &Restated, place: &dyn Fn() -> Place) {
        let Some(last) = state.last else { return };
        let index = last.id.index;
        match self.track(group).last {
            Some((ours, chain)) if ours == index && chain != last.chain => {
                self.problem(JournalProblem {
                    fault: JournalFault::Chain,
                    entries: Some((group, index..=index)),
                    place: place(),
                });
            }
            Some((ours, _)) if ours < index => self.lost((group, ours + 1..=index), place),
            _ => {}
        }
        self.track(group).last = Some((index, last.chain));
    }

    /// Compares the end of the journal with the first segment of the live log, to detect a gap or a
    /// chain mismatch.
    async fn join(&mut self, disk: &dyn Disk, log: &Path, newest: u32) -> io::Result<()> {
        let names = match disk.list(log).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            listed => listed?,
        };
        let Some(oldest) = names.iter().filter_map(|name| number_of(name)).min() else {
            return Ok(());
        };
        let path = path_of(log, oldest);
        let Some(heads) = heads(disk, &path, oldest).await? else {
            return Ok(());
        };
        for (group, state) in heads {
            let last = self.track(group).last.map(|(last, _)| last);
            let Some((last, next)) = last.zip(state.last.map(|last| last.id.index)) else {
                continue;
            };
            if newest.checked_add(1) == Some(oldest) {
                let place = || Place {
                    file: path.clone(),
                    offset: SEGMENT_HEAD_BYTES as u64,
                };
                self.restated(group, &state, &place);
            } else if last < next {
                self.track(group).gap = Some(last + 1..=next);
            }
        }
        Ok(())
    }

    /// Reports entries that should have appeared before `location` but did not.
    fn lost(&mut self, entries: (GroupId, RangeInclusive<u64>), place: &dyn Fn() -> Place) {
        let track = self.track(entries.0);
        if track.held.is_some() {
            let count = entries.1.end() - entries.1.start() + 1;
            track.lacking = track.lacking.saturating_add(count);
        }
        let (fault, place) = match &self.damage {
            Some((fault, place)) => (*fault, place.clone()),
            None => (JournalFault::Missing, place()),
        };
        self.is_named = true;
        self.problem(JournalProblem {
            fault,
            entries: Some(entries),
            place,
        });
    }

    fn damaged(&mut self, fault: JournalFault, place: Place) {
        self.name_damage();
        self.damage = Some((fault, place));
        self.is_named = false;
    }

    /// Reports the pending damage without an entry range if no missing entries were attributed to
    /// it.
    fn name_damage(&mut self) {
        let unnamed = self.damage.take().filter(|_| !self.is_named);
        if let Some((fault, place)) = unnamed {
            self.problem(JournalProblem {
                fault,
                entries: None,
                place,
            });
        }
    }

    fn problem(&mut self, problem: JournalProblem) {
        if self.content.problems.len() < PROBLEMS_MAX {
            self.content.problems.push(problem);
        } else {
            self.content.more_problems += 1;
        }
    }

    fn finish(mut self) -> JournalContent {
        self.name_damage();
        let groups = self.tracks.into_iter().filter_map(|(group, track)| {
            let indexes = track.held?;
            let span = indexes.end() - indexes.start() + 1;
            Some(JournalGroup {
                group,
                entries: span.saturating_sub(track.lacking),
                indexes,
                gap: track.gap,
            })
        });
        self.content.groups = groups.collect();
        self.content
    }
}

impl Track {
    fn hold(&mut self, at: Base) {
        let index = at.id.index;
        self.last = Some((index, at.chain));
        let first = self.held.as_ref().map_or(index, |held| *held.start());
        self.held = Some(first.min(index)..=index);
    }

    fn cut(&mut self, keep: Option<Base>) {
        self.last = keep.map(|keep| (keep.id.index, keep.chain));
        let held = self.held.take();
        self.held = held.zip(keep).and_then(|(held, keep)| {
            let end = keep.id.index.min(*held.end());
            (*held.start() <= end).then(|| *held.start()..=end)
        });
    }

    /// Applies a purge. A purge beyond the end of the log means that a snapshot was installed, so
    /// the skipped entries were never in this log.
    fn purge(&mut self, upto: Base) {
        let index = upto.id.index;
        if let Some((last, _)) = self.last
            && last < index
            && self.held.is_some()
        {
            self.lacking = self.lacking.saturating_add(index - last);
        }
        if self.last.is_none_or(|(last, _)| last < index) {
            self.last = Some((index, upto.chain));
        }
    }
}
