//! Typed records: protobuf messages that declare their own keys.

use std::sync::Arc;

use ports::requests::errors::internal;
use proto_api::v1::Refusal;
use records::{Key, Query, QueryResult, Record, Records, Scan};

use crate::store::kinds::Listed;

/// A protobuf message that is stored as a record. [`entity!`](crate::store::entity!) implements it.
pub trait Entity: prost::Message + Default + Clone + Listed + 'static {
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

    /// Returns when the kind's [`Job`](crate::Job) runs, in Unix milliseconds, or 0 for never.
    fn due_at_ms(&self) -> u64 {
        0
    }

    /// Returns when the record is deleted, in Unix milliseconds, or 0 for never. Reads still return
    /// the record until the group's leader has deleted it.
    ///
    /// For data whose retention the operator chooses, this is a
    /// [`DataClass::expiry`](crate::DataClass::expiry) instead.
    fn expires_at_ms(&self) -> u64 {
        0
    }
}

/// Implements [`Entity`] for a message.
///
/// Each field gives the value of the trait's item with that name, in the trait's order. Only `kind`
/// and `id` are required.
///
/// ```text
/// kit::store::entity!(|reminder| Reminder {
///     kind: "reminder",
///     id: reminder.conversation_id.clone(),
///     due_at_ms: reminder.due_wall_ms,
/// });
/// ```
#[macro_export]
macro_rules! entity {
    (|$entity:ident| $type:ident {
        kind: $kind:expr
        $(, reserved: $reserved:expr)?
        , id: $id:expr
        $(, index_keys: $index_keys:expr)?
        $(, unique_keys: $unique_keys:expr)?
        $(, due_at_ms: $due_at_ms:expr)?
        $(, expires_at_ms: $expires_at_ms:expr)?
        $(,)?
    }) => {
        $crate::record_kind!($type);

        impl $crate::Entity for $type {
            const KIND: &'static str = $kind;
            $(const RESERVED: bool = $reserved;)?

            $crate::entity!(@method $entity, id, String, $id);
            $($crate::entity!(@method $entity, index_keys, Vec<String>, $index_keys);)?
            $($crate::entity!(@method $entity, unique_keys, Vec<String>, $unique_keys);)?
            $($crate::entity!(@method $entity, due_at_ms, u64, $due_at_ms);)?
            $($crate::entity!(@method $entity, expires_at_ms, u64, $expires_at_ms);)?
        }
    };
    (@method $entity:ident, $name:ident, $output:ty, $value:expr) => {
        fn $name(&self) -> $output {
            let $entity = self;
            // A constant value does not use the entity.
            let _ = $entity;
            $value
        }
    };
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
        match E::decode(&*record.value) {
            Ok(value) => Ok(Self { value, revision: record.revision }),
            Err(_) => Err(corrupt(E::KIND)),
        }
    }

    pub(crate) fn decode_found(found: Option<Arc<Record>>) -> Result<Option<Self>, Refusal> {
        let Some(record) = found else { return Ok(None) };
        Ok(Some(Self::decode(&record)?))
    }
}

fn corrupt(kind: &str) -> Refusal {
    internal(format!("a stored {kind} is corrupt"))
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
        // A loop compiles to much less code for each entity than `collect`.
        let mut items = Vec::with_capacity(result.records.len());
        for record in &result.records {
            items.push(Stored::decode(record)?);
        }
        Ok(Self { items, next_cursor: result.next_cursor })
    }
}

/// A point-in-time view of a local replica. It may be stale, but needs no quorum.
///
/// Lookups in a cell may wait for the disk, so they run within [`Store::read`](crate::Store::read).
/// They return `INTERNAL` if a stored value is corrupt.
#[derive(Debug, Clone, Default)]
pub struct Snapshot(pub Records);

impl Snapshot {
    /// Returns the entity with this ID.
    pub fn get<E: Entity>(&self, id: &str) -> Result<Option<Stored<E>>, Refusal> {
        Stored::decode_found(self.0.get(&Key::new(E::KIND, id)))
    }

    /// Returns the first entity that has this index key.
    pub fn find<E: Entity>(&self, index_key: &str) -> Result<Option<Stored<E>>, Refusal> {
        Stored::decode_found(self.0.find(E::KIND, index_key).next())
    }

    /// Returns every entity of a kind, ordered by ID. The caller must bound the kind's size.
    pub fn all<E: Entity>(&self) -> Result<Vec<Stored<E>>, Refusal> {
        self.0.of_kind(E::KIND).map(|record| Stored::decode(&record)).collect()
    }

    /// Returns one page of a scan.
    pub fn scan<E: Entity>(&self, scan: Scan) -> Result<Page<E>, Refusal> {
        Page::decode(self.0.query(&Query::Scan(scan)))
    }

    /// Returns the entities of every page of a scan. The caller must bound their number.
    pub fn scan_values<E: Entity>(&self, mut scan: Scan) -> Result<Vec<E>, Refusal> {
        let mut all = Vec::new();
        loop {
            let page = self.scan::<E>(scan.clone())?;
            all.extend(page.items.into_iter().map(|stored| stored.value));
            if page.next_cursor.is_empty() {
                return Ok(all);
            }
            scan.cursor = page.next_cursor;
        }
    }
}
