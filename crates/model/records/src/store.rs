//! The state of a record store, and the writes that change it.

use std::sync::Arc;

use mutants::mutant;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use crate::era::{ERA_KIND, Era};
use crate::feed::{Event, Feed, MESSAGE_EVENTS_KIND};
use crate::index::{ByKey, Secondary};
use crate::limits::CHANGES_MAX;
use crate::receipts::{Receipt, Receipts};
use crate::record::{Key, Record};
use crate::txn::{Precondition, Txn, TxnCommitted, TxnError, TxnResult};

/// The time of a log entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Time {
    /// The group's logical clock in milliseconds, which never goes backward.
    pub at_ms: u64,
    /// The leader's wall clock in Unix milliseconds.
    pub wall_ms: u64,
}

/// The amount of data in a store, or in one kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The number of records.
    pub records: u64,
    /// The bytes that they count against the quota.
    pub bytes: u64,
}

/// The records, the event feed and the recent request IDs of one Raft group.
#[derive(Clone, Default)]
pub struct Records {
    pub(crate) revision: u64,
    pub(crate) primary: RedBlackTreeSetSync<ByKey>,
    pub(crate) secondary: RedBlackTreeSetSync<Secondary>,
    pub(crate) feed: Feed,
    pub(crate) receipts: Receipts,
    /// The most recent changes. They serve only watches, so snapshots omit them.
    pub(crate) changes: RedBlackTreeSetSync<(u64, Key)>,
    /// Every change after this revision is in `changes`.
    pub(crate) changes_after: u64,
    kinds: RedBlackTreeMapSync<String, Usage>,
    bytes: u64,
    /// Derived from the record of the kind [`ERA_KIND`].
    era: Era,
    /// The wrapping sum of the digests of all records.
    digest: u64,
}

impl Records {
    /// Returns the revision, which increases with every transaction and every appended event.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the era that began with the latest restore or recovery.
    pub fn era(&self) -> Era {
        self.era
    }

    /// Makes revisions and the feed continue above `era`, and appends the event `cluster.restored`.
    ///
    /// This is not a transaction. It is applied to a snapshot before the group has any replica.
    pub fn begin_era(&mut self, era: Era, cluster_id: &str, wall_ms: u64) {
        let key = Key::new(ERA_KIND, "current");
        self.remove(&key);
        self.insert(Arc::new(Record { revision: era.number(), ..Record::new(key, Vec::new()) }));
        self.revision = self.revision.max(era.number());
        self.feed.last = self.feed.last.max(era.number());
        let restored = Event {
            kind: "cluster.restored".to_owned(),
            subject: cluster_id.to_owned(),
            principal: "system".to_owned(),
            data: Vec::new(),
        };
        self.append_event(restored, wall_ms);
    }

    /// Returns the amount of data in the store.
    pub fn usage(&self) -> Usage {
        Usage { records: self.primary.size() as u64, bytes: self.bytes }
    }

    /// Returns the amount of data of one kind.
    pub fn usage_of(&self, kind: &str) -> Usage {
        self.kinds.get(kind).copied().unwrap_or_default()
    }

    /// Returns the size of the event feed in bytes.
    pub fn feed_bytes(&self) -> u64 {
        self.feed.bytes
    }

    /// Returns a summary of the whole state in constant time, for comparing replicas.
    pub fn digest(&self) -> [u64; 4] {
        [self.revision, self.digest, self.feed.last, self.feed.bytes]
    }

    /// Returns true if a consumer has asked for an event per message.
    pub fn wants_message_events(&self) -> bool {
        self.kinds.contains_key(MESSAGE_EVENTS_KIND)
    }

    /// Applies a transaction, unless its request ID was already applied.
    ///
    /// # Errors
    /// See [`Self::check`]. The store is then unchanged.
    pub fn apply(&mut self, txn: &Txn, time: Time) -> TxnResult {
        if let Some(receipt) = self.receipt(&txn.request_id) {
            let earlier_response = Some(receipt.response.to_vec());
            return Ok(TxnCommitted { revision: receipt.revision, earlier_response });
        }
        self.check(txn)?;
        let revision = self.write(txn, time, None);
        Ok(TxnCommitted { revision, earlier_response: None })
    }

    /// Returns the receipt of a transaction that committed within the last ten minutes.
    pub fn receipt(&self, request_id: &str) -> Option<&Arc<Receipt>> {
        self.receipts.get(request_id)
    }

    /// Checks that a transaction can be applied. One that does not grow the store ignores the quota.
    ///
    /// # Errors
    /// Fails if the transaction is invalid, a precondition does not hold, or the quota is exceeded.
    pub fn check(&self, txn: &Txn) -> Result<(), TxnError> {
        txn.validate()?;
        let failed = txn.preconditions.iter().position(|precondition| !self.holds(precondition));
        if let Some(index) = failed {
            return Err(TxnError::PreconditionFailed { index: index as u32 });
        }
        let added: u64 = txn.puts.iter().map(Record::bytes).sum();
        let replaced = txn.puts.iter().map(|record| &record.key).chain(&txn.deletes);
        let freed: u64 = replaced.filter_map(|key| self.get(key)).map(|old| old.bytes()).sum();
        if added > freed && self.bytes + added - freed > txn.quota_bytes {
            return Err(TxnError::QuotaExceeded { limit: txn.quota_bytes });
        }
        Ok(())
    }

    fn holds(&self, precondition: &Precondition) -> bool {
        match precondition {
            Precondition::Revision(key, revision) => {
                self.get(key).is_some_and(|record| record.revision == *revision)
            }
            Precondition::Absent(key) => self.get(key).is_none(),
            Precondition::IndexKeyUnused(..) if mutant!(UniqueKeyUnchecked) => true,
            Precondition::IndexKeyUnused(key, index_key) => {
                self.find(key.kind(), index_key).all(|record| record.key == *key)
            }
        }
    }

    /// Writes a transaction that has passed [`Self::check`] and has no receipt, and returns the new
    /// revision. `conversation` is the ID of the conversation whose command carries it.
    pub fn write(&mut self, txn: &Txn, time: Time, conversation: Option<&str>) -> u64 {
        self.revision += 1;
        for key in &txn.deletes {
            if self.remove(key) {
                self.note_change(key);
            }
        }
        for record in &txn.puts {
            let mut record = Record { revision: self.revision, ..record.clone() };
            if record.conversation.as_deref() == Some("") {
                record.conversation = conversation.map(Box::from);
            }
            self.remove(&record.key);
            self.note_change(&record.key);
            self.insert(Arc::new(record));
        }
        self.feed.trim(txn.trim_feed_through);
        for event in &txn.events {
            self.feed.append(event.clone(), time.wall_ms);
        }
        if !txn.request_id.is_empty() {
            self.receipts.insert(Arc::new(Receipt {
                request_id: txn.request_id.as_str().into(),
                revision: self.revision,
                at_ms: time.at_ms,
                response: txn.response.as_slice().into(),
            }));
        }
        self.receipts.expire(time.at_ms);
        self.revision
    }

    /// Appends an event that the enclosing state machine produced.
    pub fn append_event(&mut self, event: Event, wall_ms: u64) {
        self.revision += 1;
        self.feed.append(event, wall_ms);
    }

    /// Adds a record whose key is absent.
    pub(crate) fn insert(&mut self, record: Arc<Record>) {
        let (kind, bytes) = (record.key.kind(), record.bytes());
        let usage = self.usage_of(kind);
        let usage = Usage { records: usage.records + 1, bytes: usage.bytes + bytes };
        self.kinds.insert_mut(kind.to_owned(), usage);
        if kind == ERA_KIND {
            self.era = Era::from_revision(record.revision);
        }
        self.bytes += bytes;
        self.digest = self.digest.wrapping_add(record.digest());
        for entry in Secondary::all(&record) {
            self.secondary.insert_mut(entry);
        }
        self.primary.insert_mut(ByKey(record));
    }

    /// Removes a record, and returns true if it existed.
    fn remove(&mut self, key: &Key) -> bool {
        let Some(record) = self.get(key).cloned() else {
            return false;
        };
        let (usage, bytes) = (self.usage_of(key.kind()), record.bytes());
        match usage.records - 1 {
            0 => drop(self.kinds.remove_mut(key.kind())),
            records => {
                let usage = Usage { records, bytes: usage.bytes - bytes };
                self.kinds.insert_mut(key.kind().to_owned(), usage);
            }
        }
        self.bytes -= bytes;
        self.digest = self.digest.wrapping_sub(record.digest());
        for entry in Secondary::all(&record) {
            self.secondary.remove_mut(&entry);
        }
        self.primary.remove_mut(key.as_str())
    }

    fn note_change(&mut self, key: &Key) {
        self.changes.insert_mut((self.revision, key.clone()));
        if self.changes.size() > CHANGES_MAX
            && let Some(oldest) = self.changes.first().cloned()
        {
            self.changes_after = oldest.0;
            self.changes.remove_mut(&oldest);
        }
    }
}

/// Compares everything that a snapshot contains.
impl PartialEq for Records {
    fn eq(&self, other: &Self) -> bool {
        self.digest() == other.digest() && self.parts().eq(other.parts())
    }
}

impl Eq for Records {}

impl std::fmt::Debug for Records {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Records({:?}, digest {:?})", self.usage(), self.digest())
    }
}
