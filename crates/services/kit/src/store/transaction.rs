//! Builds a transaction from typed entities.

use ports::requests::disk_room::{HEADROOM_STEPS, headroom_step_bytes};
use proto_api::v1::Refusal;
use records::{Event, Key, Precondition, Record, Txn};

use crate::store::entity::{Entity, Snapshot, Stored};

/// How far above its quota a transaction may fill a store. Each kind of work stops before it has
/// used the space of the next kind. A step is an eighth of the quota, and at most 1 GiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Headroom {
    /// New data may fill only the quota.
    None,
    /// New conversations on channels, replies on tickets and webhook deliveries may add one step.
    Traffic,
    /// Workers, [reserved](Entity::RESERVED) records and changes to existing records may add two
    /// steps.
    Upkeep,
    /// Work that finishes a request or lets an operator act may add three steps.
    Reserve,
}

impl Headroom {
    /// Returns the size to which a store with this quota may grow.
    pub fn limit_bytes(self, quota_bytes: u64) -> u64 {
        let steps = match self {
            Self::None => 0,
            Self::Traffic => 1,
            Self::Upkeep => 2,
            Self::Reserve => HEADROOM_STEPS,
        };
        quota_bytes + headroom_step_bytes(quota_bytes) * steps
    }
}

/// A set of writes to one group that commit together or not at all. Each record may be written once.
#[derive(Debug, Clone, Default)]
pub struct Transaction {
    pub(crate) txn: Txn,
    /// True if the transaction may create an entity that is not reserved.
    adds_data: bool,
    /// The headroom that the caller has chosen.
    pub(crate) headroom: Option<Headroom>,
    /// See [`Self::may_wait`].
    pub(crate) may_wait: bool,
    /// An encoded audit record that has only details. Protobuf merges concatenated messages, so
    /// appending it to the call's audit record adds them.
    pub(crate) audit_details: Vec<u8>,
    /// While a worker handles a traced event, the IDs of the records and the subjects of the events
    /// that it adds.
    pub(crate) effects: Option<Vec<String>>,
}

/// The part of `antiphon.audit.store.v1.StoredEntry` that a rule can extend.
#[derive(Clone, prost::Message)]
struct AuditRecord {
    #[prost(message, optional, tag = "1")]
    entry: Option<AuditEntry>,
}

#[derive(Clone, prost::Message)]
struct AuditEntry {
    #[prost(message, repeated, tag = "8")]
    details: Vec<AuditDetail>,
}

#[derive(Clone, prost::Message)]
struct AuditDetail {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

impl Transaction {
    /// Returns true if the transaction has no effect.
    pub fn is_empty(&self) -> bool {
        let txn = &self.txn;
        txn.puts.is_empty()
            && txn.deletes.is_empty()
            && txn.events.is_empty()
            && txn.redacted_events.is_empty()
            && txn.trim_feed_through == 0
    }

    /// Returns the size that counts against the limit of 1 MiB.
    pub fn bytes(&self) -> u64 {
        self.txn.bytes()
    }

    /// Adds a fact that the request lacks, such as a replaced value, to the audit entry that
    /// [`Store::write`](crate::Store::write) commits. The value must be at most 160 bytes long, and
    /// contain no message text and no secret.
    pub fn audit_detail(&mut self, name: &str, value: String) -> &mut Self {
        let details = vec![AuditDetail { name: name.to_owned(), value }];
        let record = AuditRecord { entry: Some(AuditEntry { details }) };
        self.audit_details.extend(prost::Message::encode_to_vec(&record));
        self
    }

    /// Writes an entity whether or not it exists, provided that its unique keys are free.
    pub fn put<E: Entity>(&mut self, entity: &E) -> &mut Self {
        let record = Record {
            due_at_ms: entity.due_at_ms(),
            expires_at_ms: entity.expires_at_ms(),
            ..Record::new(Key::new(E::KIND, &entity.id()), entity.encode_to_vec())
        };
        self.put_record(record, E::RESERVED, entity.index_keys(), entity.unique_keys())
    }

    fn put_record(
        &mut self,
        mut record: Record,
        is_reserved: bool,
        index_keys: Vec<String>,
        unique_keys: Vec<String>,
    ) -> &mut Self {
        let key = &record.key;
        self.adds_data = self.adds_data || !(is_reserved || self.requires_existing(key));
        let unused =
            |index_key: &String| Precondition::IndexKeyUnused(key.clone(), index_key.clone());
        self.txn.preconditions.extend(unique_keys.iter().map(unused));
        record.index_keys = index_keys.into_iter().chain(unique_keys).map(Box::from).collect();
        self.note_effect(record.key.id());
        self.txn.puts.push(record);
        self
    }

    fn note_effect(&mut self, id: &str) {
        if let Some(effects) = &mut self.effects {
            effects.push(id.to_owned());
        }
    }

    fn requires_existing(&self, key: &Key) -> bool {
        let mut preconditions = self.txn.preconditions.iter().rev();
        preconditions
            .any(|required| matches!(required, Precondition::Revision(read, _) if read == key))
    }

    /// Like [`Self::put`], but replaces an earlier `put` of the same record in this transaction. With
    /// [`Self::latest`], this lets a worker update one record for several events.
    pub fn overwrite<E: Entity>(&mut self, entity: &E) -> &mut Self {
        let key = Key::new(E::KIND, &entity.id());
        self.txn.puts.retain(|record| record.key != key);
        self.put(entity)
    }

    /// Returns the entity that this transaction puts under `id`, or else the one in `records`.
    ///
    /// # Errors
    /// Returns `INTERNAL` if the stored value is corrupt.
    pub fn latest<E: Entity>(&self, records: &Snapshot, id: &str) -> Result<Option<E>, Refusal> {
        let key = Key::new(E::KIND, id);
        let found = match self.txn.puts.iter().find(|record| record.key == key) {
            Some(record) => Some(Stored::decode(record)?),
            None => records.get(id)?,
        };
        Ok(found.map(|stored| stored.value))
    }

    /// Writes an entity that must not exist yet.
    pub fn create<E: Entity>(&mut self, entity: &E) -> &mut Self {
        self.require_absent::<E>(&entity.id()).put(entity)
    }

    /// Replaces an entity that must not have changed since it was read.
    pub fn update<E: Entity>(&mut self, read: &Stored<E>, entity: &E) -> &mut Self {
        self.require_unchanged(read).put(entity)
    }

    /// Updates an entity if `read` found it, and otherwise creates it.
    pub fn create_or_update<E: Entity>(
        &mut self,
        read: Option<&Stored<E>>,
        entity: &E,
    ) -> &mut Self {
        match read {
            Some(read) => self.update(read, entity),
            None => self.create(entity),
        }
    }

    /// Deletes an entity if it exists.
    pub fn delete<E: Entity>(&mut self, id: &str) -> &mut Self {
        self.txn.deletes.push(Key::new(E::KIND, id));
        self
    }

    /// Requires that an entity has not changed since it was read.
    pub fn require_unchanged<E: Entity>(&mut self, read: &Stored<E>) -> &mut Self {
        let key = Key::new(E::KIND, &read.value.id());
        self.txn.preconditions.push(Precondition::Revision(key, read.revision));
        self
    }

    /// Requires that no entity has this ID.
    pub fn require_absent<E: Entity>(&mut self, id: &str) -> &mut Self {
        self.txn.preconditions.push(Precondition::Absent(Key::new(E::KIND, id)));
        self
    }

    /// Appends an event to the group's feed.
    pub fn event(&mut self, event: Event) -> &mut Self {
        self.note_effect(&event.subject);
        self.txn.events.push(event);
        self
    }

    /// Names who has caused the events that the transaction has so far.
    pub fn attribute_events(&mut self, principal: &str) -> &mut Self {
        for event in &mut self.txn.events {
            principal.clone_into(&mut event.principal);
        }
        self
    }

    /// Adds the preconditions, the puts, the deletes and the events of a transaction that writes other
    /// records. Its headroom is ignored.
    pub fn append(&mut self, other: Self) {
        self.txn.events.extend(other.txn.events);
        self.txn.preconditions.extend(other.txn.preconditions);
        self.txn.puts.extend(other.txn.puts);
        self.txn.deletes.extend(other.txn.deletes);
        self.adds_data |= other.adds_data;
        self.may_wait |= other.may_wait;
    }

    /// Returns the entities of one kind that the transaction puts, in that order.
    ///
    /// # Errors
    /// Returns `INTERNAL` if one cannot be decoded.
    pub fn written<E: Entity>(&self) -> Result<Vec<Stored<E>>, Refusal> {
        let of_kind = self.txn.puts.iter().filter(|record| record.key.kind() == E::KIND);
        of_kind.map(Stored::decode).collect()
    }

    /// Like [`Self::append`], for a transaction that was decided on what this one has
    /// [written](Self::written). The result has the effect of committing one after the other.
    pub fn continue_with(&mut self, mut later: Self) {
        later.txn.preconditions.retain(|required| match required {
            Precondition::Revision(key, _) | Precondition::Absent(key) => !self.writes_to(key),
            Precondition::IndexKeyUnused(..) => true,
        });
        self.txn.puts.retain(|record| !later.writes_to(&record.key));
        self.txn.deletes.retain(|key| !later.writes_to(key));
        self.append(later);
    }

    fn writes_to(&self, key: &Key) -> bool {
        self.txn.puts.iter().any(|record| record.key == *key) || self.txn.deletes.contains(key)
    }

    /// Removes the [topic](records::TOPIC_FACT) from an event of the group's feed.
    pub fn redact_event(&mut self, sequence: u64) -> &mut Self {
        self.txn.redacted_events.push(sequence);
        self
    }

    /// Lets the transaction use all of the headroom. This is for changes that must work when the
    /// store is full, such as resolving a ticket or disabling a user. The control group accepts them even
    /// while the disks are full.
    pub fn use_reserve(&mut self) -> &mut Self {
        self.use_headroom(Headroom::Reserve)
    }

    /// Lets the commit wait for up to a second, so that it can share another transaction's log entry.
    /// This is for bookkeeping that no person waits for.
    pub fn may_wait(&mut self) -> &mut Self {
        self.may_wait = true;
        self
    }

    /// Chooses the headroom, whatever the transaction writes.
    pub fn use_headroom(&mut self, headroom: Headroom) -> &mut Self {
        self.headroom = Some(headroom);
        self
    }

    pub(crate) fn headroom(&self) -> Headroom {
        self.headroom.unwrap_or(if self.adds_data { Headroom::None } else { Headroom::Upkeep })
    }
}
