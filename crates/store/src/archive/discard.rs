//! Discards: tombstones for ranges of records that must be replaced, stored together with each
//! cell's eviction watermark.
//!
//! Invariant: a discarded record is never served again, but a record archived after the discard is.
//! To tell them apart, a discard stores the length that each file had at the time. The caller of
//! `Archive::discard` decides when to discard a range.
//!
//! A cell's discards are stored in `CELL/discards`. The file is rewritten for each new discard,
//! which is cheap because discards only happen during repairs.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use runtime::{Create, Disk, DiskLane, Open};

use super::block::{get_number, put_number};
use super::core::{Core, read_patiently};
use super::segment::{
    ARCHIVE, FileId, KIND_DISCARD, KIND_FLOOR, SEGMENT_HEAD_BYTES, Stamp, head, read_head,
};
use super::types::Sealing;
use crate::frame::FileHead;

/// A tombstone for a range of one cell's records. It applies only to data that was written before
/// the discard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discard {
    pub cell: u32,
    /// The first record of the range. Both `from` and `to` are inclusive.
    pub from: Sealing,
    pub to: Sealing,
    /// The length in bytes of each of the cell's files at the time of the discard.
    pub cuts: BTreeMap<FileId, u64>,
}

impl Discard {
    /// Returns true if this discard applies to the record at position `at` in the block at `offset`
    /// of `file`.
    pub fn covers(&self, file: FileId, offset: u64, at: Sealing) -> bool {
        (self.from..=self.to).contains(&at) && self.cuts.get(&file).is_some_and(|cut| offset < *cut)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for number in [
            self.from.sealed,
            self.from.conversation,
            self.to.sealed,
            self.to.conversation,
            self.cuts.len() as u64,
        ] {
            put_number(&mut out, number);
        }
        for (file, cut) in &self.cuts {
            put_number(&mut out, file.packed());
            put_number(&mut out, *cut);
        }
        out
    }

    fn decode(cell: u32, mut from: Bytes) -> Option<Self> {
        let mut sealing = || {
            Some(Sealing {
                sealed: get_number(&mut from)?,
                conversation: get_number(&mut from)?,
            })
        };
        let (first, last) = (sealing()?, sealing()?);
        let cuts = (0..get_number(&mut from)?)
            .map(|_| {
                Some((
                    FileId::unpacked(get_number(&mut from)?),
                    get_number(&mut from)?,
                ))
            })
            .collect::<Option<_>>()?;
        Some(Self {
            cell,
            from: first,
            to: last,
            cuts,
        })
    }
}

/// The result of reading a cell's discards file.
pub enum Loaded {
    Discards {
        discards: Vec<Discard>,
        /// The eviction watermark: records sealed up to this log index were evicted for lack of
        /// space.
        floor: u64,
    },
    /// The file is unreadable. Discarded records may be served until they are discarded again.
    Damaged(PathBuf),
    Newer(PathBuf, u8),
}

/// Returns the file ID for the header of a cell's discards file. Its day is out of range, so it
/// never matches a segment.
fn id(cell: u32) -> FileId {
    FileId {
        cell,
        day: u16::MAX,
        number: u16::MAX,
    }
}

fn path(dir: &Path, cell: u32) -> PathBuf {
    dir.join(cell.to_string()).join("discards")
}

/// Reads the discards file of `cell`. A missing file means that there are no discards.
pub async fn load(disk: &dyn Disk, dir: &Path, cell: u32) -> io::Result<Loaded> {
    let path = path(dir, cell);
    let open = Open {
        create: Create::Never,
        lane: DiskLane::Bulk,
    };
    let file = match disk.open(&path, open).await {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(Loaded::Discards {
                discards: Vec::new(),
                floor: 0,
            });
        }
        Err(error) => return Err(error),
    };
    let bytes = file.len().await? as usize;
    let Ok(content) = read_patiently(|| file.read_at(0, bytes)).await else {
        return Ok(Loaded::Damaged(path));
    };
    let salt = match read_head(&content, id(cell)) {
        FileHead::Valid { salt } => salt,
        FileHead::Newer(found) => return Ok(Loaded::Newer(path, found)),
        FileHead::Invalid => return Ok(Loaded::Damaged(path)),
    };
    let (mut discards, mut floor) = (Vec::new(), 0);
    let mut at = SEGMENT_HEAD_BYTES as usize;
    // Frames are contiguous, so any unparsable byte means that the file is damaged.
    while at < content.len() {
        let Ok(frame) = ARCHIVE.parse(salt, &content, at) else {
            return Ok(Loaded::Damaged(path));
        };
        let mut body = frame.body;
        let read = match frame.head.kind {
            KIND_DISCARD => Discard::decode(cell, body).map(|discard| discards.push(discard)),
            KIND_FLOOR => get_number(&mut body).map(|read| floor = read),
            _ => None,
        };
        if read.is_none() {
            return Ok(Loaded::Damaged(path));
        }
        at += frame.bytes;
    }
    Ok(Loaded::Discards { discards, floor })
}

/// Atomically and durably replaces the discards file of `cell`.
async fn store(
    disk: &dyn Disk,
    dir: &Path,
    cell: u32,
    salt: u32,
    (discards, floor): (&[Discard], u64),
) -> io::Result<()> {
    let path = path(dir, cell);
    let unfinished = path.with_extension("new");
    let open = Open {
        create: Create::IfMissing,
        lane: DiskLane::Bulk,
    };
    let mut content = head(id(cell), salt).to_vec();
    let batch = 0;
    let mut dropped = Vec::new();
    put_number(&mut dropped, floor);
    content.extend_from_slice(&Stamp { cell, salt, batch }.floor(&dropped));
    for (batch, discard) in (1..).zip(discards) {
        let stamp = Stamp { cell, salt, batch };
        content.extend_from_slice(&stamp.discard(&discard.encode()));
    }
    let file = disk.open(&unfinished, open).await?;
    file.truncate(0).await?;
    file.write_at(0, content.into()).await?;
    file.sync().await?;
    disk.rename(&unfinished, &path).await?;
    disk.sync_dir(&dir.join(cell.to_string())).await
}

impl Core {
    /// Replaces the discards of `cell`, dropping references to files that no longer exist.
    pub async fn store_discards(&self, cell: u32, discards: Vec<Discard>) -> io::Result<()> {
        let floor = self.state.lock().floors.get(&cell).copied();
        self.store_both(cell, (discards, floor.unwrap_or_default()))
            .await
    }

    /// Durably raises the eviction watermark of `cell`: records sealed up to that log index are
    /// evicted for lack of space.
    pub async fn store_floor(&self, cell: u32, floor: u64) -> io::Result<()> {
        let (discards, before) = {
            let state = self.state.lock();
            let all = state.discards.iter().filter(|discard| discard.cell == cell);
            let discards: Vec<Discard> = all.cloned().collect();
            (discards, state.floors.get(&cell).copied())
        };
        let floor = before.map_or(floor, |before| before.max(floor));
        self.store_both(cell, (discards, floor)).await
    }

    async fn store_both(
        &self,
        cell: u32,
        (mut discards, floor): (Vec<Discard>, u64),
    ) -> io::Result<()> {
        {
            let state = self.state.lock();
            for discard in &mut discards {
                discard
                    .cuts
                    .retain(|file, _| state.files.contains_key(file));
            }
        }
        discards.retain(|discard| !discard.cuts.is_empty());
        let dir = self.dir.join(cell.to_string());
        self.disk.create_dir_all(&dir).await?;
        let salt = self.random.next_u64() as u32;
        store(&*self.disk, &self.dir, cell, salt, (&discards, floor)).await?;
        let mut state = self.state.lock();
        state.floors.insert(cell, floor);
        state.discards.retain(|discard| discard.cell != cell);
        state.discards.append(&mut discards);
        Ok(())
    }
}
