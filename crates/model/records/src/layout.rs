//! How records, their indexes and events are stored as rows of one ordered map.
//!
//! | Key | Value |
//! | --- | --- |
//! | `r` kind NUL ID | The record |
//! | `i` kind NUL index key NUL ID | Empty |
//! | `t` kind NUL due time, ID | Empty |
//! | `x` kind NUL expiry time, ID | Empty |
//! | `e` sequence number | The event |
//!
//! Numbers are big-endian and have 8 bytes. Values are protobuf messages. This is a stored format.

use std::ops::Range;
use std::sync::Arc;

use prost::Message as _;

use crate::era::ERA_KIND;
use crate::feed::{Event, FeedEvent};
use crate::record::{Key, REVISION_INDEX, Record, revision_index_key};

/// The kinds that always stay in memory, because a cell reads them while it routes a message. They
/// are small, and every snapshot contains all of them.
pub const RESIDENT_KINDS: [&str; 5] =
    [ERA_KIND, "conversation_grant", "cursor", "customer_tombstone", "queue_reinforcement"];

/// The first byte of a row's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Section {
    Events = b'e',
    IndexKeys = b'i',
    Records = b'r',
    Timers = b't',
    Expiries = b'x',
}

impl Section {
    /// Returns the key of the row at `position` among those of a kind.
    pub(crate) fn key(self, kind: &str, position: &[u8]) -> Vec<u8> {
        [&[self as u8], kind.as_bytes(), &[0], position].concat()
    }

    /// Returns the keys of a kind's rows from `position` on.
    pub(crate) fn rows_from(self, kind: &str, position: &[u8]) -> Range<Vec<u8>> {
        self.key(kind, position)..[&[self as u8], kind.as_bytes(), &[1]].concat()
    }

    /// Returns the keys of all rows in the section.
    pub(crate) fn all_rows(self) -> Range<Vec<u8>> {
        vec![self as u8]..vec![self as u8 + 1]
    }
}

pub(crate) fn record_key(key: &Key) -> Vec<u8> {
    [&[Section::Records as u8], key.as_str().as_bytes()].concat()
}

pub(crate) fn event_key(sequence: u64) -> Vec<u8> {
    [&[Section::Events as u8][..], &sequence.to_be_bytes()].concat()
}

/// Returns the keys of the rows that point to a record, in ascending order.
pub(crate) fn pointer_keys(record: &Record) -> Vec<Vec<u8>> {
    let (kind, id) = record.key.parts();
    let mut keys = Vec::with_capacity(record.index_keys.len() + 2);
    for index_key in &record.index_keys {
        let position = match &**index_key {
            REVISION_INDEX => format!("{}\0{id}", revision_index_key(record.revision)),
            index_key => format!("{index_key}\0{id}"),
        };
        keys.push(Section::IndexKeys.key(kind, position.as_bytes()));
    }
    let times = [(Section::Timers, record.due_at_ms), (Section::Expiries, record.expires_at_ms)];
    for (section, wall_ms) in times.into_iter().filter(|(_, wall_ms)| *wall_ms > 0) {
        keys.push(section.key(kind, &[&wall_ms.to_be_bytes(), id.as_bytes()].concat()));
    }
    keys.sort();
    keys.dedup();
    keys
}

/// Splits a key into its kind and its position. Returns `None` for an event.
pub(crate) fn split(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let (_, rest) = key.split_first().filter(|(section, _)| **section != Section::Events as u8)?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    Some((&rest[..end], &rest[end + 1..]))
}

/// Returns the key of the record that a row holds or points to.
pub(crate) fn target(key: &[u8]) -> Option<Key> {
    let (kind, position) = split(key)?;
    let id = match key[0] {
        section if section == Section::Records as u8 => position,
        section if section == Section::IndexKeys as u8 => {
            position.rsplit(|byte| *byte == 0).next()?
        }
        _ => position.get(8..)?,
    };
    Some(Key::new(str::from_utf8(kind).ok()?, str::from_utf8(id).ok()?))
}

/// Returns true if the row belongs to one of the [`RESIDENT_KINDS`].
pub(crate) fn is_resident(key: &[u8]) -> bool {
    split(key).is_some_and(|(kind, _)| RESIDENT_KINDS.iter().any(|known| known.as_bytes() == kind))
}

/// The content of a row.
#[derive(Clone)]
pub(crate) enum Value {
    Record(Arc<Record>),
    Event(Arc<FeedEvent>),
    /// The key says everything.
    Pointer,
}

#[derive(prost::Message)]
struct StoredRecord {
    #[prost(uint64, tag = "1")]
    revision: u64,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
    #[prost(string, repeated, tag = "3")]
    index_keys: Vec<String>,
    #[prost(uint64, tag = "4")]
    due_at_ms: u64,
    #[prost(uint64, tag = "5")]
    expires_at_ms: u64,
    #[prost(string, optional, tag = "6")]
    conversation: Option<String>,
}

#[derive(prost::Message)]
struct StoredEvent {
    #[prost(uint64, tag = "1")]
    wall_ms: u64,
    #[prost(string, tag = "2")]
    kind: String,
    #[prost(string, tag = "3")]
    subject: String,
    #[prost(string, tag = "4")]
    principal: String,
    #[prost(string, repeated, tag = "5")]
    names: Vec<String>,
    #[prost(string, repeated, tag = "6")]
    values: Vec<String>,
}

impl Value {
    /// Returns the approximate memory that the value uses, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::Record(record) => record.bytes(),
            Self::Event(entry) => entry.event.bytes(),
            Self::Pointer => 0,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Record(record) => StoredRecord {
                revision: record.revision,
                value: record.value.to_vec(),
                index_keys: record.index_keys.iter().map(ToString::to_string).collect(),
                due_at_ms: record.due_at_ms,
                expires_at_ms: record.expires_at_ms,
                conversation: record.conversation.as_deref().map(str::to_owned),
            }
            .encode_to_vec(),
            Self::Event(entry) => {
                let Event { kind, subject, principal, data } = entry.event.clone();
                let (names, values) = data.into_iter().unzip();
                let wall_ms = entry.wall_ms;
                StoredEvent { wall_ms, kind, subject, principal, names, values }.encode_to_vec()
            }
            Self::Pointer => Vec::new(),
        }
    }

    /// Decodes the row with this key. Returns `None` if it is malformed.
    pub(crate) fn decode(key: &[u8], bytes: &[u8]) -> Option<Self> {
        let (&section, rest) = key.split_first()?;
        if section == Section::Events as u8 {
            let StoredEvent { wall_ms, kind, subject, principal, names, values } =
                StoredEvent::decode(bytes).ok()?;
            let sequence = u64::from_be_bytes(rest.try_into().ok()?);
            let event =
                Event { kind, subject, principal, data: names.into_iter().zip(values).collect() };
            return Some(Self::Event(Arc::new(FeedEvent { sequence, wall_ms, event })));
        }
        if section != Section::Records as u8 {
            return Some(Self::Pointer);
        }
        let stored = StoredRecord::decode(bytes).ok()?;
        Some(Self::Record(Arc::new(Record {
            key: target(key)?,
            revision: stored.revision,
            value: stored.value.into(),
            index_keys: stored.index_keys.into_iter().map(Box::from).collect(),
            due_at_ms: stored.due_at_ms,
            expires_at_ms: stored.expires_at_ms,
            conversation: stored.conversation.map(Box::from),
        })))
    }

    pub(crate) fn into_record(self) -> Option<Arc<Record>> {
        match self {
            Self::Record(record) => Some(record),
            Self::Event(_) | Self::Pointer => None,
        }
    }

    pub(crate) fn into_event(self) -> Option<Arc<FeedEvent>> {
        match self {
            Self::Event(event) => Some(event),
            Self::Record(_) | Self::Pointer => None,
        }
    }
}

/// Tables on disk have these bytes, so a change needs a new machine version.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_a_record_keep_their_stored_form() {
        let record = Record {
            revision: 7,
            index_keys: Box::new(["open".into(), REVISION_INDEX.into()]),
            due_at_ms: 8,
            expires_at_ms: 9,
            conversation: Some("c".into()),
            ..Record::new(Key::new("kind", "id"), b"v".to_vec())
        };
        assert_eq!(record_key(&record.key), b"rkind\0id");
        let pointers: [&[u8]; 4] = [
            b"ikind\0@revision/0000000000000007\0id",
            b"ikind\0open\0id",
            b"tkind\0\0\0\0\0\0\0\0\x08id",
            b"xkind\0\0\0\0\0\0\0\0\x09id",
        ];
        assert_eq!(pointer_keys(&record), pointers);
        let stored = b"\x08\x07\x12\x01v\x1a\x04open\x1a\x09@revision\x20\x08\x28\x09\x32\x01c";
        assert_eq!(Value::Record(Arc::new(record)).encode(), stored);
    }

    #[test]
    fn row_of_an_event_keeps_its_stored_form() {
        let event = Event {
            kind: "k".to_owned(),
            subject: "s".to_owned(),
            principal: "p".to_owned(),
            data: vec![("n".to_owned(), "v".to_owned())],
        };
        assert_eq!(event_key(3), b"e\0\0\0\0\0\0\0\x03");
        let row = Value::Event(Arc::new(FeedEvent { sequence: 3, wall_ms: 4, event }));
        assert_eq!(row.encode(), b"\x08\x04\x12\x01k\x1a\x01s\x22\x01p\x2a\x01n\x32\x01v");
    }
}
