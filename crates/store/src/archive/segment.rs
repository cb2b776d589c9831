//! Archive segment files: naming, headers, frames and sequential scans.
//!
//! A scan returns every record with a valid checksum and hash, skips damaged data and reports where
//! it is. `writer` chooses the file to write to, and `entries` defines what the index stores for a
//! file.
//!
//! A file is stored at `CELL/YYYY-MM-DD-N.seg`, where the date is the UTC day on which its
//! conversations closed. It starts with two copies of the header, because no frame can be validated
//! without the salt in the header.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use runtime::day;

use super::block::{self, Kept};
use crate::frame::{FILE_HEAD_BYTES, FileHead, Form, FrameHead, HEAD_BYTES, NoFrame, padded};

/// The file format of archive segments.
pub const ARCHIVE: Form = Form {
    version: 1,
    file_magic: *b"antiarch",
    frame_magic: 0xa57e,
};
/// Size of the two header copies that precede the first frame, in bytes.
pub const SEGMENT_HEAD_BYTES: u64 = 2 * FILE_HEAD_BYTES as u64;
/// Size of the frame that holds the largest possible block, in bytes.
pub const FRAME_BYTES_MAX: usize = (HEAD_BYTES + block::BLOCK_BYTES_MAX + 16).next_multiple_of(8);
/// Number of bytes that a scan reads at a time: the largest frame, plus enough extra to make
/// progress.
pub const WINDOW_BYTES: usize = FRAME_BYTES_MAX + (4 << 20);
/// Size of the sync marker that is written after a batch once its sync has returned.
pub const MARKER_BYTES: usize = HEAD_BYTES;

const KIND_BLOCK: u8 = 1;
const KIND_MARKER: u8 = 2;
/// Frame kind of a discarded range. It appears only in a cell's discards file.
pub const KIND_DISCARD: u8 = 3;
/// Frame kind of the eviction watermark. It appears only in a cell's discards file.
pub const KIND_FLOOR: u8 = 4;

/// Identifies a segment file by cell, UTC day and a sequence number within that day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId {
    pub cell: u32,
    pub day: u16,
    pub number: u16,
}

impl FileId {
    /// Packs the ID into one number with the same sort order.
    pub fn packed(self) -> u64 {
        u64::from(self.cell) << 32 | u64::from(self.day) << 16 | u64::from(self.number)
    }

    /// Unpacks an ID that was encoded by `packed`.
    pub fn unpacked(packed: u64) -> Self {
        Self {
            cell: (packed >> 32) as u32,
            day: (packed >> 16) as u16,
            number: packed as u16,
        }
    }

    /// Returns the path of the file under the archive directory `dir`.
    pub fn path(self, dir: &Path) -> PathBuf {
        let name = format!("{}-{}.seg", day::text_of(self.day), self.number);
        dir.join(self.cell.to_string()).join(name)
    }

    /// Parses the name of a segment file of `cell`. Returns `None` if it is not a canonical segment
    /// name.
    pub fn named(cell: u32, name: &str) -> Option<Self> {
        let (date, number) = name.strip_suffix(".seg")?.rsplit_once('-')?;
        let number = number.parse().ok()?;
        let id = Self {
            cell,
            day: day::named(date)?,
            number,
        };
        (id.path(Path::new("")).file_name()?.to_str()? == name).then_some(id)
    }
}

/// Returns the header of a new file, in two copies.
pub fn head(id: FileId, salt: u32) -> Bytes {
    let once = ARCHIVE.file_head(salt, id.packed());
    [once.clone(), once].concat().into()
}

/// Parses the header of file `id`, falling back to the second copy if the first is invalid.
pub fn read_head(content: &[u8], id: FileId) -> FileHead {
    let first = ARCHIVE.read_file_head(content, id.packed());
    let second = content.get(FILE_HEAD_BYTES..).unwrap_or_default();
    match first {
        FileHead::Invalid => ARCHIVE.read_file_head(second, id.packed()),
        valid => valid,
    }
}

/// Appends a frame to `out`, calling `body` to write the frame's body.
fn put(out: &mut Vec<u8>, salt: u32, head: FrameHead, body: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.resize(start + HEAD_BYTES, 0);
    body(out);
    ARCHIVE.seal(salt, out, start, head);
}

/// The values shared by all frames of one batch.
#[derive(Clone, Copy)]
pub struct Stamp {
    pub cell: u32,
    pub salt: u32,
    pub batch: u64,
}

impl Stamp {
    fn frame_head(self, kind: u8) -> FrameHead {
        FrameHead {
            kind,
            group: self.cell,
            batch: self.batch,
        }
    }

    /// Encodes `records` as one block frame and appends it to `out`.
    pub fn put_block(self, out: &mut Vec<u8>, records: &[super::types::Record]) {
        let head = self.frame_head(KIND_BLOCK);
        put(out, self.salt, head, |out| block::put(out, records));
    }

    /// Returns the sync marker frame for this batch.
    pub fn marker(self) -> Bytes {
        let mut out = Vec::with_capacity(MARKER_BYTES);
        put(&mut out, self.salt, self.frame_head(KIND_MARKER), |_| {});
        out.into()
    }

    /// Returns a frame that contains an encoded discard.
    pub fn discard(self, body: &[u8]) -> Bytes {
        self.whole(KIND_DISCARD, body)
    }

    /// Returns a frame that contains an encoded eviction watermark.
    pub fn floor(self, body: &[u8]) -> Bytes {
        self.whole(KIND_FLOOR, body)
    }

    fn whole(self, kind: u8, body: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(padded(HEAD_BYTES + body.len()));
        let head = self.frame_head(kind);
        put(&mut out, self.salt, head, |out| out.extend_from_slice(body));
        out.into()
    }
}

/// Decodes the block frame at the start of `bytes`. Returns `None` if it is damaged.
pub fn block_at(salt: u32, cell: u32, bytes: &Bytes) -> Option<Vec<Kept>> {
    let frame = ARCHIVE.parse(salt, bytes, 0).ok()?;
    if (frame.head.kind, frame.head.group) != (KIND_BLOCK, cell) {
        return None;
    }
    block::get(cell, frame.body)
}

/// Returns the padded frame size from the unverified length field in `head`, or `None` if the
/// length is out of range for a block.
pub fn frame_bytes(head: &[u8]) -> Option<usize> {
    let length = u32::from_le_bytes(head.get(4..8)?.try_into().ok()?) as usize;
    (HEAD_BYTES..=FRAME_BYTES_MAX)
        .contains(&length)
        .then(|| padded(length))
}

/// A contiguous part of a segment file to scan.
pub struct Window {
    pub salt: u32,
    pub cell: u32,
    /// The file offset of the start of `bytes`.
    pub base: u64,
    pub bytes: Bytes,
    /// True if the window reaches the end of the file.
    pub last: bool,
    /// The start offset of a run of invalid bytes that continues from the previous window.
    pub suspect: Option<u64>,
}

/// The damage found in one window, and where the scan continues.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Scanned {
    /// Damaged regions, as start and end offsets, that are known not to be a torn tail.
    pub damages: Vec<(u64, u64)>,
    /// The start offset of a run of invalid bytes that no valid frame has followed yet.
    pub suspect: Option<u64>,
    /// The file offset at which the next window starts.
    pub next: u64,
}

impl Window {
    /// Calls `visit` with the offset and records of each valid block. A large window takes
    /// milliseconds, so run this on `Compute`.
    pub fn scan(self, mut visit: impl FnMut(u64, Vec<Kept>)) -> Scanned {
        let mut scanned = Scanned {
            suspect: self.suspect,
            ..Scanned::default()
        };
        let mut at = 0;
        while at < self.bytes.len() {
            let offset = self.base + at as u64;
            match ARCHIVE.parse(self.salt, &self.bytes, at) {
                Ok(frame) => {
                    // A gap no longer than a sync marker loses no records, and markers are not
                    // themselves synced.
                    let lost = scanned.suspect.take().map(|from| (from, offset));
                    let lost = lost.filter(|(from, to)| to - from > MARKER_BYTES as u64);
                    scanned.damages.extend(lost);
                    if frame.head.kind == KIND_BLOCK {
                        match block::get(self.cell, frame.body) {
                            Some(records) if frame.head.group == self.cell => {
                                visit(offset, records);
                            }
                            _ => scanned.damages.push((offset, offset + frame.bytes as u64)),
                        }
                    }
                    at += frame.bytes;
                }
                // Files with a newer format version were already rejected by the header check.
                Err(NoFrame::Invalid | NoFrame::Newer(_)) => {
                    // The frame may be valid but extend past this window.
                    if !self.last && at + FRAME_BYTES_MAX > self.bytes.len() {
                        break;
                    }
                    scanned.suspect.get_or_insert(offset);
                    at += 8;
                }
            }
        }
        scanned.next = self.base + at as u64;
        scanned
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_id_round_trips_through_its_name() {
        for (day, date) in [
            (0, "1970-01-01"),
            (11_016, "2000-02-29"),
            (20_784, "2026-11-27"),
        ] {
            let id = FileId {
                cell: 3,
                day,
                number: 2,
            };
            let path = id.path(Path::new("/a"));
            assert_eq!(path, Path::new("/a/3").join(format!("{date}-2.seg")));
            assert_eq!(FileId::named(3, &format!("{date}-2.seg")), Some(id));
            assert_eq!(FileId::unpacked(id.packed()), id);
        }
    }

    #[test]
    fn non_canonical_file_names_are_rejected() {
        for name in [
            "",
            "lock",
            "2026-02-30-1.seg",
            "2026-1-01-1.seg",
            "2026-01-01-01.seg",
            "1969-12-31-0.seg",
        ] {
            assert_eq!(FileId::named(1, name), None, "{name}");
        }
    }
}
