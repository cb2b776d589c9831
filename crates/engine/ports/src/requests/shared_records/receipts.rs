//! Receipts: the records by which a retry is recognized for a day.
//!
//! A receipt commits in the same log entry as the write that it belongs to. It is an ordinary record,
//! so it is on disk in a cell, counts against the quota, and is deleted only when it expires.
//!
//! Invariant: a receipt names no one. Its ID is a hash, and its value refers to what was written
//! instead of quoting it, so an erasure or a redaction need not find it.

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use proto_api::v1::{ErrorReason, Refusal};
use records::{Key, Record};
use ring::digest;
use types::time_units::{DAY_MS, HOUR_MS};

use crate::requests::errors::refusal;

/// The kind of the records.
pub const KIND: &str = "receipt";
/// The shortest time for which a request ID is remembered, in milliseconds.
pub const REMEMBERED_MS: u64 = DAY_MS;
/// The depth of nested messages below which [`canonical`] leaves the order as it is.
const DEPTH_MAX: usize = 8;

/// Returns the key of a receipt. `scope` has the request ID, and all that makes it unique.
pub fn key(scope: &[&str]) -> Key {
    let hash = digest::digest(&digest::SHA256, scope.join("\0").as_bytes());
    let bytes = hash.as_ref().iter().take(16);
    let number = bytes.fold(0, |number: u128, byte| number << 8 | u128::from(*byte));
    Key::new(KIND, &format!("{number:032x}"))
}

/// Returns the receipt of a request that commits at `now_ms`. It expires on the hour, so that a few
/// log entries delete all receipts of that hour.
pub fn record(key: Key, value: Vec<u8>, now_ms: u64) -> Record {
    let expires_at_ms = (now_ms + REMEMBERED_MS + 1).next_multiple_of(HOUR_MS);
    Record { expires_at_ms, ..Record::new(key, value) }
}

/// Returns `REQUEST_ID_REUSED`.
pub fn reused() -> Refusal {
    let message = "this request ID was already used for a different request; use a new one";
    refusal(ErrorReason::RequestIdReused, message)
}

/// Orders the fields and the map entries of an encoded message, because a client may encode the
/// same request differently each time.
///
/// Without the schema, a list of messages that have only the fields 1 and 2 also counts as a map.
pub fn canonical(message: &[u8]) -> Vec<u8> {
    reorder(message, DEPTH_MAX).map_or_else(|| message.to_vec(), |ordered| ordered.bytes)
}

/// A message in its canonical order.
struct Ordered {
    bytes: Vec<u8>,
    /// True if it has no fields besides a key and a value.
    is_map_entry: bool,
}

/// Returns `None` if the bytes are not a message, as most texts are not.
fn reorder(mut message: &[u8], depth: usize) -> Option<Ordered> {
    let depth = depth.checked_sub(1)?;
    let mut fields = Vec::new();
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message).ok()?;
        let length = match wire_type {
            WireType::Varint => message.iter().position(|byte| *byte < 0x80)? + 1,
            WireType::SixtyFourBit => 8,
            WireType::ThirtyTwoBit => 4,
            WireType::LengthDelimited => usize::try_from(decode_varint(&mut message).ok()?).ok()?,
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let value = message.split_off(..length)?;
        let nested = (wire_type == WireType::LengthDelimited).then(|| reorder(value, depth));
        let unparsed = || Ordered { bytes: value.to_vec(), is_map_entry: false };
        fields.push((number, wire_type, nested.flatten().unwrap_or_else(unparsed)));
    }
    // The sort is stable, so other lists keep their order.
    fields.sort_by_cached_key(|(number, _, value)| {
        (*number, value.is_map_entry.then(|| value.bytes.clone()))
    });
    let mut bytes = Vec::new();
    for (number, wire_type, value) in &fields {
        encode_key(*number, *wire_type, &mut bytes);
        encode_varint(value.bytes.len() as u64, &mut bytes);
        bytes.extend(&value.bytes);
    }
    let numbers = Vec::from_iter(fields.iter().map(|(number, _, _)| *number));
    Some(Ordered { bytes, is_map_entry: matches!(numbers[..], [1] | [1, 2]) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(number: u8, value: &[u8]) -> Vec<u8> {
        [&[number << 3 | 2, value.len() as u8], value].concat()
    }

    #[test]
    fn order_of_map_entries_is_ignored_but_not_that_of_a_list() {
        let entry = |key: &[u8]| field(4, &[field(1, key), field(2, b"value")].concat());
        let nested = |fields: [Vec<u8>; 2]| canonical(&field(3, &fields.concat()));
        assert_eq!(nested([entry(b"a"), entry(b"b")]), nested([entry(b"b"), entry(b"a")]));
        assert_ne!(nested([entry(b"a"), entry(b"b")]), nested([entry(b"a"), entry(b"c")]));
        let (first, second) = (field(5, b"first"), field(5, b"second"));
        assert_ne!(nested([first.clone(), second.clone()]), nested([second, first]));
    }

    #[test]
    fn receipts_of_one_hour_expire_together_after_at_least_a_day() {
        let expiry = |now_ms| record(key(&["r"]), Vec::new(), now_ms).expires_at_ms;
        assert_eq!([0, HOUR_MS - 1].map(expiry), [25 * HOUR_MS; 2]);
    }
}
