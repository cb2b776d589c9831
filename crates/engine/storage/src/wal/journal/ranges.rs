//! Determines which range of entries the audit journal (old log segments kept for auditing) holds
//! for each Raft group, using the summary of each group's log at the start of every segment.
//!
//! This normally reads only a few segment beginnings, and reads a whole segment only if a group
//! first appears in it. It does not verify the entries in between; `read` does that.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use platform::{CreateMode, Disk, DiskQueue, OpenFileOptions};

use super::super::frame::{BATCH_HEADER_BYTES, FrameBody, GroupSummary, parse};
use super::super::segment::{SEGMENT_HEADER_BYTES, read_header, segment_path};
use super::JournalRange;
use super::files::JournalFileName;
use super::read::{SegmentBuffer, SegmentItem};
use crate::GroupId;
use crate::frame::FileHeader;

/// Number of bytes read from the start of a segment to get its summary of each Raft group's log. A
/// summary takes 200 bytes and there are tens of groups, so this leaves a wide margin.
const SUMMARIES_BYTES_MAX: usize = 64 << 10;

/// The state of each Raft group's log at the start of a segment.
pub type GroupSummaries = BTreeMap<GroupId, GroupSummary>;

/// Returns the first and last entry index of each Raft group in the audit journal segments `names`
/// in `dir`. `log` is the directory of the live log, which continues after the journal.
pub async fn ranges(
    disk: &dyn Disk,
    dir: &Path,
    log: &Path,
    names: &[JournalFileName],
) -> io::Result<Vec<JournalRange>> {
    let Some(newest) = names.last() else {
        return Ok(Vec::new());
    };
    let path = |name: &JournalFileName| dir.join(name.to_string());
    let next_number = newest.number.saturating_add(1);
    let lasts = match summaries(disk, &segment_path(log, next_number), next_number).await? {
        Some(heads) => last_indexes(&heads),
        None => scan_index_bounds(disk, &path(newest), newest.number).await?.1,
    };
    let mut firsts: BTreeMap<GroupId, u64> = BTreeMap::new();
    for (at, name) in names.iter().enumerate() {
        let known = summaries(disk, &path(name), name.number).await?;
        for (group, last) in last_indexes(&known.unwrap_or_default()) {
            firsts.entry(group).or_insert(last + 1);
        }
        if lasts.keys().all(|group| firsts.contains_key(group)) {
            break;
        }
        let next = match names.get(at + 1) {
            Some(next) => {
                last_indexes(&summaries(disk, &path(next), next.number).await?.unwrap_or_default())
            }
            None => lasts.clone(),
        };
        // A group that is in the next segment's summaries but not in this one's first appears in
        // this segment.
        if next.keys().any(|group| !firsts.contains_key(group)) {
            for (group, first) in scan_index_bounds(disk, &path(name), name.number).await?.0 {
                firsts.entry(group).or_insert(first);
            }
        }
    }
    let both =
        lasts.into_iter().filter_map(|(group, last)| Some((group, *firsts.get(&group)?, last)));
    let held = both.filter(|(_, first, last)| first <= last);
    let range = |(group, first, last)| JournalRange { group, first, last };
    Ok(held.map(range).collect())
}

fn last_indexes(summaries: &GroupSummaries) -> BTreeMap<GroupId, u64> {
    summaries.iter().filter_map(|(group, state)| Some((*group, state.last?.id.index))).collect()
}

/// Reads the summary of each Raft group's log from the start of a segment. Returns `None` if the
/// file is missing or its header is unreadable.
pub async fn summaries(
    disk: &dyn Disk,
    path: &Path,
    number: u32,
) -> io::Result<Option<GroupSummaries>> {
    let open = OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };
    let file = match disk.open(path, open).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let content = file.read_at(0, SUMMARIES_BYTES_MAX).await?;
    let FileHeader::Valid { salt } = read_header(&content, number) else {
        return Ok(None);
    };
    let mut summaries = GroupSummaries::new();
    let mut at = SEGMENT_HEADER_BYTES + BATCH_HEADER_BYTES;
    while let Ok(frame) = parse(salt, &content, at)
        && let FrameBody::State(state) = frame.body
    {
        summaries.insert(frame.group, state);
        at += frame.bytes;
    }
    Ok(Some(summaries))
}

type IndexBounds = (BTreeMap<GroupId, u64>, BTreeMap<GroupId, u64>);

/// Scans a whole segment and returns the first and last entry index of each Raft group that has
/// entries in it.
async fn scan_index_bounds(disk: &dyn Disk, path: &Path, number: u32) -> io::Result<IndexBounds> {
    let (mut firsts, mut lasts) = IndexBounds::default();
    let Some(segment) = SegmentBuffer::load(disk, path, number).await? else {
        return Ok((firsts, lasts));
    };
    segment.for_each_item(&mut |_, item| {
        if let SegmentItem::Frame(frame) = item
            && let FrameBody::Entry { at, .. } = frame.body
        {
            firsts.entry(frame.group).or_insert(at.id.index);
            lasts.insert(frame.group, at.id.index);
        }
    });
    Ok((firsts, lasts))
}
