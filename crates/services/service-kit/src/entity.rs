//! Typed records: protobuf messages that declare their own keys.

use proto_api::v1::Refusal;
use records::{Key, Query, QueryResult, Record, Records, Scan};
use requests::errors::internal;

/// A protobuf message that is stored as a record.
pub trait Entity: prost::Message + Default + Clone + 'static {
    /// The record kind, unique among all services, such as `api_key`. Errors show it to clients.
    const KIND: &'static str;
    /// True if the records may use [`Headroom::Upkeep`](crate::Headroom), so that creating them
    /// still works when the store is full. This is for cursors, outboxes and revocations.
    const RESERVED: bool = false;

    /// Returns the ID, which is unique within the kind and the group.
    fn id(&self) -> String;

    /// Returns the keys under which an index scan finds the record.
    fn index_keys(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the index keys that no other record of this kind in the group may have.
    fn unique_keys(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns when the kind's [`Timer`](crate::Timer) fires, in Unix milliseconds, or 0 for never.
    fn due_at_ms(&self) -> u64 {
        0
    }

    /// Returns when the record is deleted, in Unix milliseconds, or 0 for never. Reads still return
    /// the record until the group's leader has deleted it.
    fn expires_at_ms(&self) -> u64 {
        0
    }
}

/// An entity as it was read, with the revision that a later update must match.
#[derive(Debug, Clone, PartialEq)]
pub struct Stored<E> {
    /// The entity.
    pub value: E,
    /// The store's revision when the record was last written.
    pub revision: u64,
}

impl<E: Entity> Stored<E> {
    /// Decodes a record.
    ///
    /// # Errors
    /// Returns `INTERNAL` if the value is not an `E`.
    pub fn decode(record: &Record) -> Result<Self, Refusal> {
        let value = E::decode(&*record.value)
            .map_err(|_| internal(format!("a stored {} is corrupt", E::KIND)))?;
        Ok(Self { value, revision: record.revision })
    }
}

/// One page of a scan.
#[derive(Debug, Clone, PartialEq)]
pub struct Page<E> {
    /// The entities, in the order of the scan.
    pub items: Vec<Stored<E>>,
    /// The cursor of the next page. Empty on the last page.
    pub next_cursor: String,
}

impl<E: Entity> Page<E> {
    pub(crate) fn decode(result: QueryResult) -> Result<Self, Refusal> {
        let items = result.records.iter().map(|record| Stored::decode(record));
        Ok(Self { items: items.collect::<Result<_, _>>()?, next_cursor: result.next_cursor })
    }
}

/// A point-in-time view of a local replica. It may be stale, but needs no quorum.
///
/// Reads return `INTERNAL` if a stored value is corrupt.
#[derive(Debug, Clone, Default)]
pub struct Snapshot(pub Records);

impl Snapshot {
    /// Returns the entity with this ID.
    pub fn get<E: Entity>(&self, id: &str) -> Result<Option<Stored<E>>, Refusal> {
        self.0.get(&Key::new(E::KIND, id)).map(|record| Stored::decode(record)).transpose()
    }

    /// Returns the first entity that has this index key.
    pub fn find<E: Entity>(&self, index_key: &str) -> Result<Option<Stored<E>>, Refusal> {
        self.0.find(E::KIND, index_key).next().map(|record| Stored::decode(record)).transpose()
    }

    /// Returns every entity of a kind, ordered by ID. The caller must bound the kind's size.
    pub fn all<E: Entity>(&self) -> Result<Vec<Stored<E>>, Refusal> {
        self.0.of_kind(E::KIND).map(|record| Stored::decode(record)).collect()
    }

    /// Returns one page of a scan.
    pub fn scan<E: Entity>(&self, scan: Scan) -> Result<Page<E>, Refusal> {
        Page::decode(self.0.query(&Query::Scan(scan)))
    }
}
