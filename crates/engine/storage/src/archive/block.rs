//! Blocks: groups of records that are compressed together and stored as the body of one segment
//! frame.
//!
//! Decoding returns a record only if its blob matches the hash stored with it, and a block never
//! decompresses to more than [`BLOCK_BYTES_MAX`]. Frames and files are handled in `segment`.
//!
//! The block layout is `uncompressed length u32 | compression u8 | record count u8 | 2 zeros |
//! bytes`. The uncompressed bytes hold the records back to back, with numbers in LEB128 and strings
//! and bytes prefixed by their length.
//!
//! A record has reserved fields: its first byte, two numbers after its close time, and a list after
//! its customer. They are written as zeros and skipped when read, because the golden files have
//! values in them.

use bytes::{Buf, BufMut, Bytes};

use super::types::{
    AGENTS_MAX, ArchiveRecord, BLOB_BYTES_MAX, CUSTOMER_BYTES_MAX, Hash16, NAME_BYTES_MAX, hash16,
};

/// Maximum number of records in a block. Larger blocks compress better, but a lookup must
/// decompress more. With ten 100-byte messages, a record takes 1,482 bytes alone, 1,156 in a block
/// of 8, 1,102 in a block of 16 and 1,070 in a block of 32.
pub const BLOCK_RECORDS_MAX: usize = 16;
/// Uncompressed size in bytes at which a block stops accepting records.
const BLOCK_TARGET_BYTES: usize = 64 << 10;
/// Maximum number of entries in the reserved list of a record.
const RESERVED_ENTRIES_MAX: usize = AGENTS_MAX + 32;
/// Maximum size of a record without its blob (the serialized conversation): all names at their
/// limits, plus 128 bytes of numbers and lengths.
const RECORD_OVERHEAD_BYTES_MAX: usize =
    CUSTOMER_BYTES_MAX + (AGENTS_MAX + RESERVED_ENTRIES_MAX) * (NAME_BYTES_MAX + 13) + 128;
/// Maximum uncompressed size of a block: a nearly full block plus the largest possible record.
pub const BLOCK_BYTES_MAX: usize = BLOCK_TARGET_BYTES + BLOB_BYTES_MAX + RECORD_OVERHEAD_BYTES_MAX;
const HEADER_BYTES: usize = 8;
const COMPRESSION_NONE: u8 = 0;
const COMPRESSION_LZ4: u8 = 1;

/// A record decoded from a block, with the verified hash of its serialized conversation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashedRecord {
    pub record: ArchiveRecord,
    pub blob_hash: Hash16,
}

/// Returns how many records from the start of `records` fit into the next block.
pub fn records_for_next_block(records: &[ArchiveRecord]) -> usize {
    let mut bytes = 0;
    let fitting = records.iter().take(BLOCK_RECORDS_MAX).take_while(|record| {
        let fits = bytes < BLOCK_TARGET_BYTES;
        bytes += record.blob.len();
        fits
    });
    fitting.count()
}

/// Encodes `records` as one block and appends it to `out`. Use [`records_for_next_block`] to choose
/// how many records to pass.
pub fn encode(out: &mut Vec<u8>, records: &[ArchiveRecord]) {
    let mut uncompressed = Vec::new();
    records.iter().for_each(|record| put_record(&mut uncompressed, record));
    let compressed = lz4_flex::block::compress(&uncompressed);
    let (compression, bytes) = if compressed.len() < uncompressed.len() {
        (COMPRESSION_LZ4, &compressed)
    } else {
        (COMPRESSION_NONE, &uncompressed)
    };
    out.put_u32_le(uncompressed.len() as u32);
    out.put_slice(&[compression, records.len() as u8, 0, 0]);
    out.put_slice(bytes);
}

/// Decodes a block of records of `cell`. Returns `None` if the block is malformed or a blob does
/// not match its hash.
pub fn decode(cell: u32, mut block: Bytes) -> Option<Vec<HashedRecord>> {
    if block.len() < HEADER_BYTES {
        return None;
    }
    let (uncompressed_len, compression) = (block.get_u32_le() as usize, block.get_u8());
    let count = usize::from(block.get_u8());
    block.advance(2);
    if uncompressed_len > BLOCK_BYTES_MAX || count > BLOCK_RECORDS_MAX {
        return None;
    }
    let mut uncompressed: Bytes = match compression {
        COMPRESSION_NONE => block,
        COMPRESSION_LZ4 => lz4_flex::block::decompress(&block, uncompressed_len).ok()?.into(),
        _ => return None,
    };
    let length_matches = uncompressed.len() == uncompressed_len;
    let records: Option<Vec<HashedRecord>> =
        (0..count).map(|_| get_record(cell, &mut uncompressed)).collect();
    records.filter(|_| length_matches && uncompressed.is_empty())
}

fn put_record(out: &mut Vec<u8>, record: &ArchiveRecord) {
    out.push(0);
    put_varint(out, record.sealed);
    put_varint(out, record.conversation);
    put_varint(out, record.opened_wall_ms);
    put_varint(out, record.closed_wall_ms);
    out.put_slice(&[0, 0]);
    put_bytes(out, &record.customer);
    out.push(0);
    put_varint(out, record.agents.len() as u64);
    for agent in &record.agents {
        put_bytes(out, agent.as_bytes());
    }
    out.put_slice(&record.blob_hash());
    put_bytes(out, &record.blob);
}

fn get_record(cell: u32, from: &mut Bytes) -> Option<HashedRecord> {
    from.try_get_u8().ok()?;
    let sealed = get_varint(from)?;
    let conversation = get_varint(from)?;
    let opened_wall_ms = get_varint(from)?;
    let closed_wall_ms = get_varint(from)?;
    get_varint(from)?;
    get_varint(from)?;
    let customer = get_bytes(from)?;
    skip_reserved_list(from)?;
    let agents = get_varint(from)?;
    if agents > AGENTS_MAX as u64 {
        return None;
    }
    let agents = (0..agents).map(|_| get_text(from)).collect::<Option<_>>()?;
    let mut blob_hash = Hash16::default();
    from.try_copy_to_slice(&mut blob_hash).ok()?;
    let blob = get_bytes(from)?;
    let record = ArchiveRecord {
        cell,
        sealed,
        conversation,
        customer,
        agents,
        opened_wall_ms,
        closed_wall_ms,
        blob,
    };
    (hash16(&[&record.blob]) == blob_hash).then_some(HashedRecord { record, blob_hash })
}

/// Skips the reserved list, each of whose entries is a byte, a string and a number.
fn skip_reserved_list(from: &mut Bytes) -> Option<()> {
    let entries = get_varint(from)?;
    if entries > RESERVED_ENTRIES_MAX as u64 {
        return None;
    }
    for _ in 0..entries {
        from.try_get_u8().ok()?;
        get_bytes(from)?;
        get_varint(from)?;
    }
    Some(())
}

pub(super) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(super) fn get_varint(from: &mut Bytes) -> Option<u64> {
    let mut number = 0_u64;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = from.try_get_u8().ok()?;
        let part = u64::from(byte & 0x7f);
        number |= part.checked_shl(shift).filter(|shifted| shifted >> shift == part)?;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.put_slice(bytes);
}

pub(super) fn get_bytes(from: &mut Bytes) -> Option<Bytes> {
    let len = usize::try_from(get_varint(from)?).ok()?;
    (len <= from.len()).then(|| from.split_to(len))
}

fn get_text(from: &mut Bytes) -> Option<String> {
    String::from_utf8(get_bytes(from)?.into()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(conversation: u64, blob: Vec<u8>) -> ArchiveRecord {
        ArchiveRecord {
            cell: 7,
            sealed: u64::MAX,
            conversation,
            customer: Bytes::from_static(b"web/ana"),
            agents: vec!["jo".into(), "li".into()],
            opened_wall_ms: 1,
            closed_wall_ms: 1 << 40,
            blob: blob.into(),
        }
    }

    #[test]
    fn block_round_trips_with_and_without_compression() {
        let noise: Vec<u8> = (0..500_u32).flat_map(|n| hash16(&[&n.to_le_bytes()])).collect();
        for blob in [Vec::new(), vec![b'x'; 5_000], noise] {
            let records = [record(1, blob.clone()), record(2, blob)];
            let mut block = Vec::new();
            encode(&mut block, &records);
            let read = decode(7, block.into()).unwrap();
            let read: Vec<ArchiveRecord> = read.into_iter().map(|stored| stored.record).collect();
            assert_eq!(read, records);
        }
    }

    #[test]
    fn values_in_reserved_fields_are_skipped() {
        let mut bytes =
            vec![0x21_u8, 9, 3, 1, 2, 0xac, 0x02, 5, 1, b'c', 1, 1, 2, b'h', b'i', 12, 0];
        bytes.put_slice(&hash16(&[b"x"]));
        put_bytes(&mut bytes, b"x");
        let read = get_record(7, &mut bytes.into()).unwrap().record;
        assert_eq!((read.sealed, read.conversation, read.closed_wall_ms), (9, 3, 2));
        assert_eq!(read.customer, "c");
        assert_eq!(read.blob, "x");
    }

    #[test]
    fn block_ends_at_record_or_byte_limit() {
        let small: Vec<ArchiveRecord> = (0..40).map(|n| record(n, vec![1; 10])).collect();
        assert_eq!(records_for_next_block(&small), BLOCK_RECORDS_MAX);
        let large: Vec<ArchiveRecord> = (0..40).map(|n| record(n, vec![1; 40 << 10])).collect();
        assert_eq!(records_for_next_block(&large), 2);
        assert_eq!(records_for_next_block(&[record(1, vec![0; BLOB_BYTES_MAX])]), 1);
    }

    #[test]
    fn block_with_too_many_records_is_malformed() {
        let decodes = |count| {
            let mut block = Vec::new();
            encode(&mut block, &vec![record(1, Vec::new()); count]);
            decode(7, block.into()).is_some()
        };
        assert!(decodes(BLOCK_RECORDS_MAX));
        assert!(!decodes(BLOCK_RECORDS_MAX + 1));
    }

    #[test]
    fn malformed_block_decodes_to_none() {
        let mut block = Vec::new();
        encode(&mut block, &[record(1, vec![b'x'; 300])]);
        for len in 0..block.len() {
            assert_eq!(decode(7, Bytes::copy_from_slice(&block[..len])), None, "{len} bytes");
        }
        // Claim an uncompressed length that exceeds the block size limit.
        block[..4].copy_from_slice(&u32::MAX.to_le_bytes());
        assert_eq!(decode(7, block.into()), None);
    }
}
