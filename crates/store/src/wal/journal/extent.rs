//! Determines which range of entries the journal holds for each group, using the group summaries at
//! the start of its segments.
//!
//! This normally reads only a few segment beginnings, and reads a whole segment only if a group
//! first appears in it. It does not verify the entries in between; `read` does that.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use runtime::{Create, Disk, DiskLane, Open};

use super::super::frame::{BATCH_HEAD_BYTES, Body, Restated, parse};
use super::super::segment::{SEGMENT_HEAD_BYTES, path_of, read_head};
use super::JournalRange;
use super::files::FileName;
use super::read::{Piece, Pieces};
use crate::GroupId;
use crate::frame::FileHead;

/// Number of bytes read to get a segment's group summaries. They take 200 bytes each for tens of
/// groups, so this leaves a wide margin.
const HEADS_BYTES_MAX: usize = 64 << 10;

/// The state of each group's log at the start of a segment.
pub type Heads = BTreeMap<GroupId, Restated>;

/// Returns the first and last entry index of each group in the journal segments `names` in `dir`.
/// `log` is the directory of the live log, which continues after the journal.
pub async fn ranges(
    disk: &dyn Disk,
    (dir, log): (&Path, &Path),
    names: &[FileName],
) -> io::Result<Vec<JournalRange>> {
    let Some(newest) = names.last() else {
        return Ok(Vec::new());
    };
    let path = |name: &FileName| dir.join(name.to_string());
    let behind = newest.number.saturating_add(1);
    let lasts = match heads(disk, &path_of(log, behind), behind).await? {
        Some(heads) => lasts_of(&heads),
        None => ends(disk, &path(newest), newest.number).await?.1,
    };
    let mut firsts: BTreeMap<GroupId, u64> = BTreeMap::new();
    for (at, name) in names.iter().enumerate() {
        let known = heads(disk, &path(name), name.number).await?;
        for (group, last) in lasts_of(&known.unwrap_or_default()) {
            firsts.entry(group).or_insert(last + 1);
        }
        if lasts.keys().all(|group| firsts.contains_key(group)) {
            break;
        }
        let next = match names.get(at + 1) {
            Some(next) => lasts_of(
                &heads(disk, &path(next), next.number)
                    .await?
                    .unwrap_or_default(),
            ),
            None => lasts.clone(),
        };
        // A group that is in the next segment's summaries but not in this one's first appears in
        // this segment.
        if next.keys().any(|group| !firsts.contains_key(group)) {
            for (group, first) in ends(disk, &path(name), name.number).await?.0 {
                firsts.entry(group).or_insert(first);
            }
        }
    }
    let both = lasts
        .into_iter()
        .filter_map(|(group, last)| Some((group, *firsts.get(&group)?, last)));
    let held = both.filter(|(_, first, last)| first <= last);
    let range = |(group, first, last)| JournalRange { group, first, last };
    Ok(held.map(range).collect())
}

fn lasts_of(heads: &Heads) -> BTreeMap<GroupId, u64> {
    heads
        .iter()
        .filter_map(|(group, state)| Some((*group, state.last?.id.index)))
        .collect()
}

/// Reads the group summaries at the start of a segment. Returns `None` if the file is missing or
/// its header is unreadable.
pub async fn heads(disk: &dyn Disk, path: &Path, number: u32) -> io::Result<Option<Heads>> {
    let open = Open {
        create: Create::Never,
        lane: DiskLane::Bulk,
    };
    let file = match disk.open(path, open).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let content = file.read_at(0, HEADS_BYTES_MAX).await?;
    let FileHead::Valid { salt } = read_head(&content, number) else {
        return Ok(None);
    };
    let mut heads = Heads::new();
    let mut at = SEGMENT_HEAD_BYTES + BATCH_HEAD_BYTES;
    while let Ok(frame) = parse(salt, &content, at)
        && let Body::State(state) = frame.body
    {
        heads.insert(frame.group, state);
        at += frame.bytes;
    }
    Ok(Some(heads))
}

type Ends = (BTreeMap<GroupId, u64>, BTreeMap<GroupId, u64>);

/// Scans a whole segment and returns the first and last entry index of each group that has entries
/// in it.
async fn ends(disk: &dyn Disk, path: &Path, number: u32) -> io::Result<Ends> {
    let (mut firsts, mut lasts) = Ends::default();
    let Some(pieces) = Pieces::of(disk, path, number).await? else {
        return Ok((firsts, lasts));
    };
    pieces.each(&mut |_, piece| {
        if let Piece::Frame(frame) = piece
            && let Body::Entry { at, .. } = frame.body
        {
            firsts.entry(frame.group).or_insert(at.id.index);
            lasts.insert(frame.group, at.id.index);
        }
    });
    Ok((firsts, lasts))
}
