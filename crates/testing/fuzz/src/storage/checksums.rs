//! Recomputes the checksums of mutated inputs, so that the decoder gets past its checksum
//! validation.
//!
//! Only checksums are modified, and valid input is left unchanged. The formats are defined by
//! `storage` (in `frame`, `snapshot` and `archive::pages`) and by `spool`. A test checks this
//! module against their output.

/// Size of a file header. Its last eight bytes are the checksum and padding.
const FILE_HEAD_BYTES: usize = 32;
/// Size of a frame header.
const FRAME_HEAD_BYTES: usize = 24;
/// Size of a snapshot's file header. The following constants describe its part headers and footer.
const SNAPSHOT_HEAD_BYTES: usize = 16;
const PART_HEAD_BYTES: usize = 8;
const FOOTER_BYTES: usize = 56;
const FOOTER_CHECKED_BYTES: usize = 48;

fn number(bytes: &[u8], at: usize) -> Option<u32> {
    let four = bytes.get(at..)?.first_chunk()?;
    Some(u32::from_le_bytes(*four))
}

fn set(bytes: &mut [u8], at: usize, number: u32) {
    if let Some(four) = bytes.get_mut(at..).and_then(<[u8]>::first_chunk_mut) {
        *four = number.to_le_bytes();
    }
}

/// Recomputes the checksums of a framed file that starts with `heads` copies of its header.
pub fn frames(file: &mut [u8], heads: usize) {
    let body_at = heads * FILE_HEAD_BYTES;
    for head in file.chunks_exact_mut(FILE_HEAD_BYTES).take(heads) {
        let crc = crc32c::crc32c(&head[..24]);
        set(head, 24, crc);
    }
    let Some(salt) = number(file, 12) else { return };
    let mut at = body_at;
    while let Some(length) = number(file, at + 4) {
        let length = length as usize;
        let Some(frame) = file.get_mut(at..).and_then(|rest| rest.get_mut(..length)) else {
            return;
        };
        if length < FRAME_HEAD_BYTES {
            return;
        }
        let crc = crc32c::crc32c_append(salt, &frame[4..]);
        set(frame, 0, crc);
        at += length.next_multiple_of(8);
    }
}

/// Recomputes the part checksums, the digest and the footer checksum of a snapshot file.
pub fn snapshot(file: &mut [u8]) {
    let Some(footer_offset) = file.len().checked_sub(FOOTER_BYTES) else {
        return;
    };
    // The digest does not cover the copy of the metadata, whose size ends the footer.
    let copy_bytes = number(file, file.len() - 4).unwrap_or(0) as usize;
    let mut hasher = blake3::Hasher::new();
    let (mut at, mut part) = (SNAPSHOT_HEAD_BYTES, 0);
    while let Some(length) = number(file, at).filter(|_| at < footer_offset) {
        let (from, to) = (at + PART_HEAD_BYTES, at + PART_HEAD_BYTES + length as usize);
        let Some(body) = file[..footer_offset].get(from..to) else {
            break;
        };
        if part == 0 {
            hasher.update(&u64::from(length).to_le_bytes());
        }
        if at + copy_bytes < footer_offset {
            hasher.update(body);
        }
        let crc = crc32c::crc32c_append(part, body);
        set(file, at + 4, crc);
        (at, part) = (to, part + 1);
    }
    file[footer_offset + 16..footer_offset + FOOTER_CHECKED_BYTES]
        .copy_from_slice(hasher.finalize().as_bytes());
    let crc = crc32c::crc32c(&file[footer_offset..footer_offset + FOOTER_CHECKED_BYTES]);
    set(file, footer_offset + FOOTER_CHECKED_BYTES, crc);
}

/// Recomputes the checksum of a value in the archive index.
pub fn value(key: &[u8], value: &mut [u8]) {
    if let Some(body) = value.get(4..) {
        let crc = crc32c::crc32c_append(crc32c::crc32c(key), body);
        set(value, 0, crc);
    }
}

/// Recomputes the checksum at the start of a spool file, which stores a customer message while a
/// site is isolated.
pub fn message(file: &mut [u8]) {
    if let Some(body) = file.get(4..) {
        let crc = crc32c::crc32c(body);
        set(file, 0, crc);
    }
}

/// Recomputes the last line of a data directory's identity file, which is the checksum of the
/// preceding lines.
pub fn identity(text: &mut Vec<u8>) {
    const KEY: &[u8] = b"crc32c=";
    if let Some(at) = text.windows(KEY.len()).rposition(|window| window == KEY) {
        text.truncate(at);
        let line = format!("crc32c={:08x}\n", crc32c::crc32c(text));
        text.extend_from_slice(line.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asserts that `seal` leaves each seed unchanged and updates the checksums of mutated copies.
    /// The first byte of a seed is a mode flag and is skipped.
    fn assert_repairs_checksums(seeds: &[Vec<u8>], seal: impl Fn(&mut Vec<u8>)) {
        assert!(!seeds.is_empty());
        for seed in seeds {
            let mut sealed = seed[1..].to_vec();
            seal(&mut sealed);
            assert_eq!(sealed, seed[1..], "valid input must be left unchanged");
            // A mutation that hits a length field invalidates the frame, so not every mutation gets
            // a new checksum.
            let repaired = (1..8).filter(|eighth| {
                let mut damaged = seed[1..].to_vec();
                let at = damaged.len() * eighth / 8;
                damaged[at] ^= 1;
                let mut sealed = damaged.clone();
                seal(&mut sealed);
                sealed != damaged
            });
            assert!(repaired.count() >= 4, "most mutations must get a new checksum");
        }
    }

    #[test]
    fn valid_files_are_unchanged_and_mutations_get_new_checksums() {
        assert_repairs_checksums(&crate::storage::wals::seeds(), |file| frames(file, 1));
        assert_repairs_checksums(&crate::storage::snapshots::seeds(), |file| snapshot(file));
        assert_repairs_checksums(&crate::storage::archived::file_seeds(), |file| frames(file, 2));
        assert_repairs_checksums(&crate::storage::spooled::seeds(), |file| message(file));
        assert_repairs_checksums(&crate::texts::identity_seeds(), identity);
    }
}
