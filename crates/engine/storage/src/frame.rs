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
pub const FRAME_HEADER_BYTES: usize = 24;
/// Size of a file header, in bytes.
pub const FILE_HEADER_BYTES: usize = 32;
/// Offset of the preallocated size in a file header. The size is rounded down to `LENGTH_UNIT`, so
/// three bytes can represent up to 4 GiB.
const LENGTH_OFFSET: usize = 9;
const LENGTH_UNIT: u64 = 256;

/// The magic numbers and format version of one kind of file.
pub struct FileFormat {
    /// The format version that is written, which is also the newest that can be read.
    pub version: u8,
    /// The magic bytes at the start of the file.
    pub file_magic: [u8; 8],
    /// The magic number in every frame header.
    pub frame_magic: u16,
}

/// The header fields that identify a frame's kind, group and batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    pub kind: u8,
    pub group: u32,
    pub batch: u64,
}

/// A frame with a verified checksum whose body has not been decoded yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawFrame {
    pub header: FrameHeader,
    pub body: Bytes,
    /// The size of the frame including padding, which is the distance to the next frame.
    pub bytes: usize,
}

/// The reason why bytes could not be parsed as a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameError {
    /// The magic number, length or checksum is wrong.
    Invalid,
    /// The frame is valid but has this newer format version.
    Newer(u8),
}

/// The result of parsing a file header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileHeader {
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

impl FileFormat {
    /// Fills in the header, checksum and padding of the frame at `start`. The caller must have
    /// reserved [`FRAME_HEADER_BYTES`] bytes there and written the body after them.
    pub fn finish_frame(&self, salt: u32, out: &mut Vec<u8>, start: usize, header: FrameHeader) {
        let length = out.len() - start;
        let frame = &mut out[start..];
        frame[4..8].copy_from_slice(&(length as u32).to_le_bytes());
        frame[8] = self.version;
        frame[9] = header.kind;
        frame[10..12].copy_from_slice(&self.frame_magic.to_le_bytes());
        frame[12..16].copy_from_slice(&header.group.to_le_bytes());
        frame[16..24].copy_from_slice(&header.batch.to_le_bytes());
        let crc = crc32c::crc32c_append(salt, &frame[4..]);
        frame[..4].copy_from_slice(&crc.to_le_bytes());
        out.resize(start + padded(length), 0);
    }

    /// Parses and validates the frame at `offset`.
    pub fn parse(&self, salt: u32, bytes: &Bytes, offset: usize) -> Result<RawFrame, FrameError> {
        let mut header = bytes
            .get(offset..)
            .filter(|rest| rest.len() >= FRAME_HEADER_BYTES)
            .ok_or(FrameError::Invalid)?;
        let frame_bytes = header;
        let (crc, length) = (header.get_u32_le(), header.get_u32_le() as usize);
        let (version, kind, magic) = (header.get_u8(), header.get_u8(), header.get_u16_le());
        let (group, batch) = (header.get_u32_le(), header.get_u64_le());
        if magic != self.frame_magic || length < FRAME_HEADER_BYTES || length > frame_bytes.len() {
            return Err(FrameError::Invalid);
        }
        if crc32c::crc32c_append(salt, &frame_bytes[4..length]) != crc {
            return Err(FrameError::Invalid);
        }
        if version > self.version {
            return Err(FrameError::Newer(version));
        }
        Ok(RawFrame {
            header: FrameHeader { kind, group, batch },
            body: bytes.slice(offset + FRAME_HEADER_BYTES..offset + length),
            bytes: padded(length),
        })
    }

    /// Returns the header for file `number`, which is not preallocated.
    pub fn file_header(&self, salt: u32, number: u64) -> Bytes {
        self.preallocated_file_header(salt, number, 0)
    }

    /// Returns the header for file `number`, which is preallocated to `bytes` bytes before any
    /// frame is written.
    pub fn preallocated_file_header(&self, salt: u32, number: u64, bytes: u64) -> Bytes {
        let [low, middle, high, ..] = (bytes / LENGTH_UNIT).to_le_bytes();
        let mut header = Vec::with_capacity(FILE_HEADER_BYTES);
        header.extend_from_slice(&self.file_magic);
        header.extend_from_slice(&[self.version, low, middle, high]);
        header.extend_from_slice(&salt.to_le_bytes());
        header.extend_from_slice(&number.to_le_bytes());
        let crc = crc32c::crc32c(&header);
        header.extend_from_slice(&crc.to_le_bytes());
        header.resize(FILE_HEADER_BYTES, 0);
        header.into()
    }

    /// Parses and validates the header of file `number`.
    pub fn read_file_header(&self, content: &[u8], number: u64) -> FileHeader {
        let Some(mut header) = content.get(..FILE_HEADER_BYTES) else {
            return FileHeader::Invalid;
        };
        let crc = crc32c::crc32c(&header[..24]);
        let magic_matches = header.starts_with(&self.file_magic);
        header.advance(8);
        let version = header.get_u8();
        header.advance(3);
        let (salt, stored_number) = (header.get_u32_le(), header.get_u64_le());
        if !magic_matches || crc != header.get_u32_le() {
            return FileHeader::Invalid;
        }
        if version > self.version {
            return FileHeader::Newer(version);
        }
        if stored_number == number { FileHeader::Valid { salt } } else { FileHeader::Invalid }
    }
}

/// Returns the preallocated size recorded in a valid file header. A shorter file has been
/// truncated.
pub fn preallocated_bytes(header: &[u8]) -> u64 {
    let length = header.get(LENGTH_OFFSET..).and_then(<[u8]>::first_chunk::<3>);
    length.map_or(0, |[low, middle, high]| {
        u64::from(u32::from_le_bytes([*low, *middle, *high, 0])) * LENGTH_UNIT
    })
}

/// Returns the size on disk of a frame of `length` bytes, including padding.
pub fn padded(length: usize) -> usize {
    length.next_multiple_of(8)
}
