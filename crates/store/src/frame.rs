//! The binary format of frames and file headers, shared by the write-ahead log and the archive.
//!
//! Every frame has a checksum that is seeded with the file's random salt, so payload bytes cannot
//! be mistaken for a frame. Every frame and file header carries a format version. `wal` and
//! `archive` define the frame bodies.
//!
//! All numbers are little-endian. A frame is `crc32c u32 | length u32 | version u8 | kind u8 |
//! magic u16 | group u32 | batch u64 | body`, padded with zeros to a multiple of 8 bytes. The
//! checksum covers everything after it, up to `length`.
//!
//! A file header is `magic 8 | version u8 | length u24 | salt u32 | number u64 | crc32c u32 | 4
//! zeros`. Its length field is the preallocated size of the file in units of 256 bytes, or 0 for a
//! file that grows.

use bytes::{Buf, Bytes};

/// Size of a frame header, in bytes.
pub const HEAD_BYTES: usize = 24;
/// Size of a file header, in bytes.
pub const FILE_HEAD_BYTES: usize = 32;
/// Offset of the preallocated size in a file header. The size is rounded down to `LENGTH_UNIT`, so
/// three bytes can represent up to 4 GiB.
const LENGTH_AT: usize = 9;
const LENGTH_UNIT: u64 = 256;

/// The magic numbers and format version of one kind of file.
pub struct Form {
    /// The format version that is written, which is also the newest that can be read.
    pub version: u8,
    /// The magic bytes at the start of the file.
    pub file_magic: [u8; 8],
    /// The magic number in every frame header.
    pub frame_magic: u16,
}

/// The header fields that identify a frame's kind, group and batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHead {
    pub kind: u8,
    pub group: u32,
    pub batch: u64,
}

/// A frame with a verified checksum whose body has not been decoded yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawFrame {
    pub head: FrameHead,
    pub body: Bytes,
    /// The size of the frame including padding, which is the distance to the next frame.
    pub bytes: usize,
}

/// The reason why bytes could not be parsed as a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoFrame {
    /// The magic number, length or checksum is wrong.
    Invalid,
    /// The frame is valid but has this newer format version.
    Newer(u8),
}

/// The result of parsing a file header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileHead {
    /// The header is valid and has the expected file number.
    Valid {
        /// The seed for the checksums of the file's frames.
        salt: u32,
    },
    /// The file has this newer format version.
    Newer(u8),
    /// The header is damaged or belongs to a different file.
    Invalid,
}

impl Form {
    /// Fills in the header, checksum and padding of the frame at `start`. The caller must have
    /// reserved [`FRAME_HEADER_BYTES`] bytes there and written the body after them.
    pub fn seal(&self, salt: u32, out: &mut Vec<u8>, start: usize, head: FrameHead) {
        let length = out.len() - start;
        let frame = &mut out[start..];
        frame[4..8].copy_from_slice(&(length as u32).to_le_bytes());
        frame[8] = self.version;
        frame[9] = head.kind;
        frame[10..12].copy_from_slice(&self.frame_magic.to_le_bytes());
        frame[12..16].copy_from_slice(&head.group.to_le_bytes());
        frame[16..24].copy_from_slice(&head.batch.to_le_bytes());
        let crc = crc32c::crc32c_append(salt, &frame[4..]);
        frame[..4].copy_from_slice(&crc.to_le_bytes());
        out.resize(start + padded(length), 0);
    }

    /// Parses and validates the frame at `offset`.
    pub fn parse(&self, salt: u32, bytes: &Bytes, offset: usize) -> Result<RawFrame, NoFrame> {
        let mut head = bytes
            .get(offset..)
            .filter(|rest| rest.len() >= HEAD_BYTES)
            .ok_or(NoFrame::Invalid)?;
        let whole = head;
        let (crc, length) = (head.get_u32_le(), head.get_u32_le() as usize);
        let (version, kind, magic) = (head.get_u8(), head.get_u8(), head.get_u16_le());
        let (group, batch) = (head.get_u32_le(), head.get_u64_le());
        if magic != self.frame_magic || length < HEAD_BYTES || length > whole.len() {
            return Err(NoFrame::Invalid);
        }
        if crc32c::crc32c_append(salt, &whole[4..length]) != crc {
            return Err(NoFrame::Invalid);
        }
        if version > self.version {
            return Err(NoFrame::Newer(version));
        }
        Ok(RawFrame {
            head: FrameHead { kind, group, batch },
            body: bytes.slice(offset + HEAD_BYTES..offset + length),
            bytes: padded(length),
        })
    }

    /// Returns the header for file `number`, which is not preallocated.
    pub fn file_head(&self, salt: u32, number: u64) -> Bytes {
        self.head_of_made(salt, number, 0)
    }

    /// Returns the header for file `number`, which is preallocated to `bytes` bytes before any
    /// frame is written.
    pub fn head_of_made(&self, salt: u32, number: u64, bytes: u64) -> Bytes {
        let [low, middle, high, ..] = (bytes / LENGTH_UNIT).to_le_bytes();
        let mut head = Vec::with_capacity(FILE_HEAD_BYTES);
        head.extend_from_slice(&self.file_magic);
        head.extend_from_slice(&[self.version, low, middle, high]);
        head.extend_from_slice(&salt.to_le_bytes());
        head.extend_from_slice(&number.to_le_bytes());
        let crc = crc32c::crc32c(&head);
        head.extend_from_slice(&crc.to_le_bytes());
        head.resize(FILE_HEAD_BYTES, 0);
        head.into()
    }

    /// Parses and validates the header of file `number`.
    pub fn read_file_head(&self, content: &[u8], number: u64) -> FileHead {
        let Some(mut head) = content.get(..FILE_HEAD_BYTES) else {
            return FileHead::Invalid;
        };
        let crc = crc32c::crc32c(&head[..24]);
        let magic_fits = head.starts_with(&self.file_magic);
        head.advance(8);
        let version = head.get_u8();
        head.advance(3);
        let (salt, named) = (head.get_u32_le(), head.get_u64_le());
        match magic_fits && crc == head.get_u32_le() {
            true if version > self.version => FileHead::Newer(version),
            true if named == number => FileHead::Valid { salt },
            _ => FileHead::Invalid,
        }
    }
}

/// Returns the preallocated size recorded in a valid file header. A shorter file has been
/// truncated.
pub fn made_bytes(head: &[u8]) -> u64 {
    let length = head.get(LENGTH_AT..).and_then(<[u8]>::first_chunk::<3>);
    length.map_or(0, |[low, middle, high]| {
        u64::from(u32::from_le_bytes([*low, *middle, *high, 0])) * LENGTH_UNIT
    })
}

/// Returns the size on disk of a frame of `length` bytes, including padding.
pub fn padded(length: usize) -> usize {
    length.next_multiple_of(8)
}
