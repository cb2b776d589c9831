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
use platform::clock::day;

use super::block::{self, HashedRecord};
use crate::frame::{
    FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FileFormat, FileHeader, FrameError, FrameHeader, padded,
};

/// The file format of archive segments.
pub const ARCHIVE_FORMAT: FileFormat =
    FileFormat { version: 1, file_magic: *b"antiarch", frame_magic: 0xa57e };
/// Size of the two header copies that precede the first frame, in bytes.
pub const SEGMENT_HEADER_BYTES: u64 = 2 * FILE_HEADER_BYTES as u64;
/// Size of the frame that holds the largest possible block, in bytes.
pub const FRAME_BYTES_MAX: usize =
    (FRAME_HEADER_BYTES + block::BLOCK_BYTES_MAX + 16).next_multiple_of(8);
/// Number of bytes that a scan reads at a time: the largest frame, plus enough extra to make
/// progress.
pub const WINDOW_BYTES: usize = FRAME_BYTES_MAX + (4 << 20);
/// Size of the marker frame that is written after a batch once its fsync has returned, as evidence
/// that the batch was durable.
pub const MARKER_BYTES: usize = FRAME_HEADER_BYTES;

const KIND_BLOCK: u8 = 1;
const KIND_MARKER: u8 = 2;
/// Frame kind of a discard: a tombstone for a range of archived records. It appears only in a
/// cell's discards file.
pub const KIND_DISCARD: u8 = 3;
/// Frame kind of the eviction watermark: the log index up to which records were deleted for lack of
/// space. It appears only in a cell's discards file.
pub const KIND_WATERMARK: u8 = 4;

/// Identifies a segment file by cell, UTC day and a sequence number within that day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentId {
    pub cell: u32,
    pub day: u16,
    pub number: u16,
}

impl SegmentId {
    /// Packs the ID into one number with the same sort order.
    pub fn packed(self) -> u64 {
        u64::from(self.cell) << 32 | u64::from(self.day) << 16 | u64::from(self.number)
    }

    /// Unpacks an ID that was encoded by `packed`.
    pub fn from_packed(packed: u64) -> Self {
        Self { cell: (packed >> 32) as u32, day: (packed >> 16) as u16, number: packed as u16 }
    }

    /// Returns the path of the file under the archive directory `dir`.
    pub fn path(self, dir: &Path) -> PathBuf {
        let name = format!("{}-{}.seg", day::format_day(self.day), self.number);
        dir.join(self.cell.to_string()).join(name)
    }

    /// Parses the name of a segment file of `cell`. Returns `None` if it is not a canonical segment
    /// name.
    pub fn from_file_name(cell: u32, name: &str) -> Option<Self> {
        let (date, number) = name.strip_suffix(".seg")?.rsplit_once('-')?;
        let number = number.parse().ok()?;
        let id = Self { cell, day: day::parse_day(date)?, number };
        (id.path(Path::new("")).file_name()?.to_str()? == name).then_some(id)
    }
}

/// Returns the header of a new file, in two copies.
pub fn head(id: SegmentId, salt: u32) -> Bytes {
    let once = ARCHIVE_FORMAT.file_header(salt, id.packed());
    [once.clone(), once].concat().into()
}

/// Parses the header of file `id`, falling back to the second copy if the first is invalid.
pub fn read_header(content: &[u8], id: SegmentId) -> FileHeader {
    let first = ARCHIVE_FORMAT.read_file_header(content, id.packed());
    let second = content.get(FILE_HEADER_BYTES..).unwrap_or_default();
    match first {
        FileHeader::Invalid => ARCHIVE_FORMAT.read_file_header(second, id.packed()),
        valid => valid,
    }
}

/// Appends a frame to `out`, calling `body` to write the frame's body.
fn put_frame(out: &mut Vec<u8>, salt: u32, head: FrameHeader, body: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.resize(start + FRAME_HEADER_BYTES, 0);
    body(out);
    ARCHIVE_FORMAT.finish_frame(salt, out, start, head);
}

/// The values shared by all frames of one batch.
#[derive(Clone, Copy)]
pub struct BatchEncoder {
    pub cell: u32,
    pub salt: u32,
    pub batch: u64,
}

impl BatchEncoder {
    fn frame_header(self, kind: u8) -> FrameHeader {
        FrameHeader { kind, group: self.cell, batch: self.batch }
    }

    /// Encodes `records` as one block frame and appends it to `out`.
    pub fn put_block(self, out: &mut Vec<u8>, records: &[super::types::ArchiveRecord]) {
        let head = self.frame_header(KIND_BLOCK);
        put_frame(out, self.salt, head, |out| block::encode(out, records));
    }

    /// Returns the marker frame that is written after this batch's fsync, as evidence that it
    /// completed.
    pub fn marker(self) -> Bytes {
        let mut out = Vec::with_capacity(MARKER_BYTES);
        put_frame(&mut out, self.salt, self.frame_header(KIND_MARKER), |_| {});
        out.into()
    }

    /// Returns a frame that contains an encoded discard (a tombstone for a range of archived
    /// records).
    pub fn discard_frame(self, body: &[u8]) -> Bytes {
        self.encode_frame(KIND_DISCARD, body)
    }

    /// Returns a frame that contains the encoded eviction watermark (the log index up to which
    /// records were deleted for lack of space).
    pub fn watermark_frame(self, body: &[u8]) -> Bytes {
        self.encode_frame(KIND_WATERMARK, body)
    }

    fn encode_frame(self, kind: u8, body: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(padded(FRAME_HEADER_BYTES + body.len()));
        let head = self.frame_header(kind);
        put_frame(&mut out, self.salt, head, |out| out.extend_from_slice(body));
        out.into()
    }
}

/// Decodes the block frame at the start of `bytes`. Returns `None` if it is damaged.
pub fn block_at(salt: u32, cell: u32, bytes: &Bytes) -> Option<Vec<HashedRecord>> {
    let frame = ARCHIVE_FORMAT.parse(salt, bytes, 0).ok()?;
    if (frame.header.kind, frame.header.group) != (KIND_BLOCK, cell) {
        return None;
    }
    block::decode(cell, frame.body)
}

/// Returns the padded frame size from the unverified length field in `head`, or `None` if the
/// length is out of range for a block.
pub fn frame_bytes(head: &[u8]) -> Option<usize> {
    let length = u32::from_le_bytes(head.get(4..8)?.try_into().ok()?) as usize;
    (FRAME_HEADER_BYTES..=FRAME_BYTES_MAX).contains(&length).then(|| padded(length))
}

/// A contiguous part of a segment file to scan.
pub struct ScanWindow {
    pub salt: u32,
    pub cell: u32,
    /// The file offset of the start of `bytes`.
    pub base: u64,
    pub bytes: Bytes,
    /// True if the window reaches the end of the file.
    pub is_last: bool,
    /// The start offset of a run of invalid bytes that continues from the previous window.
    pub invalid_since: Option<u64>,
}

/// The damage found in one window, and where the scan continues.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct WindowScanResult {
    /// Damaged regions, as start and end offsets, that are known not to be an incomplete write at
    /// the end of the file.
    pub damages: Vec<(u64, u64)>,
    /// The start offset of a run of invalid bytes that no valid frame has followed yet.
    pub invalid_since: Option<u64>,
    /// The file offset at which the next window starts.
    pub next: u64,
}

impl ScanWindow {
    /// Calls `visit` with the offset and records of each valid block. A large window takes
    /// milliseconds, so run this on `Compute`.
    pub fn scan(self, mut visit: impl FnMut(u64, Vec<HashedRecord>)) -> WindowScanResult {
        let mut scanned =
            WindowScanResult { invalid_since: self.invalid_since, ..WindowScanResult::default() };
        let mut at = 0;
        while at < self.bytes.len() {
            let offset = self.base + at as u64;
            match ARCHIVE_FORMAT.parse(self.salt, &self.bytes, at) {
                Ok(frame) => {
                    // A gap no longer than a sync marker loses no records, and markers are not
                    // themselves synced.
                    let lost = scanned.invalid_since.take().map(|from| (from, offset));
                    let lost = lost.filter(|(from, to)| to - from > MARKER_BYTES as u64);
                    scanned.damages.extend(lost);
                    if frame.header.kind == KIND_BLOCK {
                        match block::decode(self.cell, frame.body) {
                            Some(records) if frame.header.group == self.cell => {
                                visit(offset, records);
                            }
                            _ => scanned.damages.push((offset, offset + frame.bytes as u64)),
                        }
                    }
                    at += frame.bytes;
                }
                // Files with a newer format version were already rejected by the header check.
                Err(FrameError::Invalid | FrameError::Newer(_)) => {
                    // The frame may be valid but extend past this window.
                    if !self.is_last && at + FRAME_BYTES_MAX > self.bytes.len() {
                        break;
                    }
                    scanned.invalid_since.get_or_insert(offset);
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
        for (day, date) in [(0, "1970-01-01"), (11_016, "2000-02-29"), (20_784, "2026-11-27")] {
            let id = SegmentId { cell: 3, day, number: 2 };
            let path = id.path(Path::new("/a"));
            assert_eq!(path, Path::new("/a/3").join(format!("{date}-2.seg")));
            assert_eq!(SegmentId::from_file_name(3, &format!("{date}-2.seg")), Some(id));
            assert_eq!(SegmentId::from_packed(id.packed()), id);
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
            assert_eq!(SegmentId::from_file_name(1, name), None, "{name}");
        }
    }
}
