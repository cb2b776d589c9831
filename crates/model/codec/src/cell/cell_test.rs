//! Tests for the serialization of cell log entries.

use acd::command::{Command, Entry};
use proptest::prelude::*;
use types::ids::{CellTime, MachineVersion};
use types::version::NEWEST_VERSION;

use super::{decode_entry, decode_traced, encode_entry, encode_traced};
use crate::error::CodecError;
use crate::samples::entries;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn entry_round_trips_with_and_without_traceparent(entry in entries()) {
        prop_assert_eq!(decode_entry(&encode_entry(&entry)), Ok(entry.clone()));
        let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let traced = encode_traced(&entry, trace.to_owned());
        prop_assert_eq!(decode_entry(&traced), Ok(entry.clone()));
        prop_assert_eq!(decode_traced(&traced), Ok((entry.clone(), trace.to_owned())));
        // An empty `traceparent` adds no bytes.
        prop_assert_eq!(encode_traced(&entry, String::new()), encode_entry(&entry));
        prop_assert_eq!(traced.len(), encode_entry(&entry).len() + 2 + trace.len());
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..256)) {
        let _ = decode_entry(&bytes);
    }

    #[test]
    fn decoding_corrupt_entry_does_not_panic(entry in entries(), at in any::<prop::sample::Index>(), bit in 0_u8..8) {
        let mut bytes = encode_entry(&entry);
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        let _ = decode_entry(&bytes);
        let _ = decode_entry(&bytes[..at]);
    }
}

#[test]
fn newer_entry_format_is_rejected() {
    let mut bytes =
        encode_entry(&Entry { at: CellTime(5), wall_ms: 6, command: Command::tick(), txn: None });
    // The encoding starts with field 1: its tag, then the format version.
    assert_eq!(bytes[..2], [8, 1]);
    bytes[1] = 9;
    assert_eq!(decode_entry(&bytes), Err(CodecError::NewerFormat { found: 9, supported: 1 }));
}

#[test]
fn newer_machine_version_is_rejected_before_command_is_decoded() {
    let newer = MachineVersion(NEWEST_VERSION.0 + 1);
    let refused = Err(CodecError::NewerMachineVersion { found: newer, supported: NEWEST_VERSION });
    let raise = encode_entry(&Entry {
        at: CellTime(5),
        wall_ms: 6,
        command: Command::RaiseVersion(newer),
        txn: None,
    });
    assert_eq!(decode_entry(&raise), refused);
    // An unknown command decodes as a missing one, so the version check must come first to give a
    // useful error.
    let unknown_command = [8, 1, 32, newer.0 as u8];
    assert_eq!(decode_entry(&unknown_command), refused);
}

#[test]
fn raise_to_unsupported_version_is_rejected_regardless_of_entry_header() {
    let newer = MachineVersion(NEWEST_VERSION.0 + 1);
    let mut bytes = encode_entry(&Entry {
        at: CellTime(5),
        wall_ms: 6,
        command: Command::RaiseVersion(NEWEST_VERSION),
        txn: None,
    });
    // The version is the last byte, because it is the command's only field.
    assert_eq!(bytes.last(), Some(&(NEWEST_VERSION.0 as u8)));
    bytes.pop();
    bytes.push(newer.0 as u8);
    assert_eq!(
        decode_entry(&bytes),
        Err(CodecError::NewerMachineVersion { found: newer, supported: NEWEST_VERSION })
    );
}

#[test]
fn entry_without_format_or_command_is_rejected() {
    assert_eq!(decode_entry(&[]), Err(CodecError::NoFormat));
    assert_eq!(decode_entry(&[8, 1]), Err(CodecError::Missing { field: "command" }));
}

#[test]
fn tick_encoding_is_stable() {
    // Golden value: logs written by earlier releases contain these bytes.
    let bytes =
        encode_entry(&Entry { at: CellTime(5), wall_ms: 6, command: Command::tick(), txn: None });
    assert_eq!(bytes, [8, 1, 16, 5, 24, 6, 90, 0]);
}
