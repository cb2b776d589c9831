//! Records and their keys.

use std::fmt;

use serde::Serialize;
use xxhash_rust::xxh3::Xxh3;

use crate::limits::{INDEX_OVERHEAD_BYTES, KEY_BYTES_MAX, OVERHEAD_BYTES};

/// Separates the parts of a key or a cursor. It sorts before every other character.
pub(crate) const SEPARATOR: char = '\0';

/// A record that has this index key is also ordered by its revision. See
/// [`Records::written_after`](crate::Records::written_after).
pub const REVISION_INDEX: &str = "@revision";

/// Returns the index key under which a record with [`REVISION_INDEX`] is found.
pub(crate) fn revision_index_key(revision: u64) -> String {
    format!("{REVISION_INDEX}/{revision:016x}")
}

/// The kind and the ID of a record. Keys are ordered by kind and then by ID.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Key(Box<str>);

impl Key {
    /// Creates a key. A transaction that stores it fails unless both parts have 1 to 512 bytes and
    /// contain no NUL.
    pub fn new(kind: &str, id: &str) -> Self {
        Self(format!("{kind}{SEPARATOR}{id}").into())
    }

    /// Returns the type of the record, such as `user`.
    pub fn kind(&self) -> &str {
        self.parts().0
    }

    /// Returns the ID, which is unique within the kind.
    pub fn id(&self) -> &str {
        self.parts().1
    }

    pub(crate) fn parts(&self) -> (&str, &str) {
        self.0.split_once(SEPARATOR).unwrap_or_default()
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn is_valid(&self) -> bool {
        is_valid_part(self.kind()) && is_valid_part(self.id())
    }
}

/// Shows only the kind, because an ID can be personal data.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.kind())
    }
}

pub(crate) fn is_valid_part(part: &str) -> bool {
    (1..=KEY_BYTES_MAX).contains(&part.len()) && !part.contains(SEPARATOR)
}

/// A value with its key and the attributes that the store indexes.
#[derive(Clone, PartialEq, Eq)]
pub struct Record {
    /// The primary key.
    pub key: Key,
    /// The store's revision when the record was last written. The store sets it.
    pub revision: u64,
    /// The value, normally a protobuf message.
    pub value: Box<[u8]>,
    /// The keys under which an index scan finds the record, such as `status/open`.
    pub index_keys: Box<[Box<str>]>,
    /// When the record's timer is due, in Unix milliseconds, or 0 if it has no timer.
    pub due_at_ms: u64,
    /// When the record may be deleted, in Unix milliseconds, or 0 to keep it.
    pub expires_at_ms: u64,
    /// The ID of the conversation that the record belongs to. In a transaction that an ACD command
    /// carries, an empty ID is replaced by that of the command's conversation.
    pub conversation: Option<Box<str>>,
}

impl Record {
    /// Creates a record without index keys, timer or expiry.
    pub fn new(key: Key, value: Vec<u8>) -> Self {
        Self {
            key,
            revision: 0,
            value: value.into(),
            index_keys: Box::default(),
            due_at_ms: 0,
            expires_at_ms: 0,
            conversation: None,
        }
    }

    /// Returns the bytes that the record counts against the quota, which approximate its size
    /// in memory or on disk.
    pub fn bytes(&self) -> u64 {
        let index = |key: &str| key.len() as u64 + INDEX_OVERHEAD_BYTES;
        let conversation = self.conversation.as_deref().map_or(0, str::len);
        OVERHEAD_BYTES
            + (self.key.0.len() + self.value.len() + conversation) as u64
            + self.index_keys.iter().map(|key| index(key)).sum::<u64>()
    }

    pub(crate) fn digest(&self) -> u64 {
        let mut hasher = Xxh3::new();
        for number in [self.revision, self.due_at_ms, self.expires_at_ms] {
            hasher.update(&number.to_le_bytes());
        }
        let texts = [&self.key.0].into_iter().chain(&self.index_keys).chain(&self.conversation);
        for text in texts {
            hasher.update(text.as_bytes());
            hasher.update(&[0]);
        }
        hasher.update(&self.value);
        hasher.digest()
    }
}

/// Omits the content, which can be personal data or a secret.
impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Record({}, revision {})", self.key.kind(), self.revision)
    }
}
