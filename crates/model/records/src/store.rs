//! The state of a record store, and the writes that change it.

use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use crate::era::{ERA_ID, ERA_KIND, Era, RESTORED_EVENT};
use crate::feed::{Event, Feed, FeedEvent, MESSAGE_EVENTS_KIND, TOPIC_FACT};
use crate::layout::{self, Value};
use crate::limits::CHANGES_MAX;
use crate::prefetch::{Prefetched, Trimmed};
use crate::record::{Key, Record};
use crate::rows::{Rows, Sealed};
use crate::table::{ReadError, Table, try_read};
use crate::txn::{Txn, TxnCommitted, TxnError, TxnResult};

/// The time of a log entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Time {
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

/// The records and the event feed of one Raft group.
///
/// If the store has a [`Table`], looking up a record or an event may block, unless its kind is
/// [resident](crate::RESIDENT_KINDS). Such lookups must run within [`Self::read`]. Counters, usage
/// and recent changes are always in memory.
#[derive(Clone, Default)]
pub struct Records {
    pub(crate) revision: u64,
    pub(crate) rows: Rows,
    pub(crate) feed: Feed,
    /// The most recent changes. They serve only watches, so snapshots omit them.
    pub(crate) changes: RedBlackTreeSetSync<(u64, Key)>,
    /// Every change after this revision is in `changes`.
    pub(crate) changes_after: u64,
    pub(crate) kinds: RedBlackTreeMapSync<String, Usage>,
    pub(crate) usage: Usage,
    /// Derived from the record of the kind [`ERA_KIND`].
    era: Era,
    /// The wrapping sum of the digests of all records.
    pub(crate) digest: u64,
    /// What the next transaction reads.
    pub(crate) prefetched: Option<Arc<Prefetched>>,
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

    /// Returns the time until which the latest restore or recovery has kept the writes of every group,
    /// in Unix milliseconds, or 0 if there was none.
    pub fn restored_until_ms(&self) -> u64 {
        let found = self.get(&Key::new(ERA_KIND, ERA_ID));
        let bytes = found.and_then(|record| <[u8; 8]>::try_from(&record.value[..]).ok());
        bytes.map_or(0, u64::from_be_bytes)
    }

    /// Makes revisions and the feed continue above `era`, and appends the event `cluster.restored`.
    /// `until_ms` becomes [`Self::restored_until_ms`].
    ///
    /// This is not a transaction. It is applied to a snapshot before the group has any replica.
    pub fn begin_era(&mut self, era: Era, cluster_id: &str, wall_ms: u64, until_ms: u64) {
        let key = Key::new(ERA_KIND, ERA_ID);
        let old = self.get(&key);
        let value = until_ms.to_be_bytes().to_vec();
        let new = Record { revision: era.number(), ..Record::new(key, value) };
        self.replace(old.as_deref(), Some(Arc::new(new)));
        self.revision = self.revision.max(era.number());
        self.feed.last = self.feed.last.max(era.number());
        let restored = Event {
            kind: RESTORED_EVENT.to_owned(),
            subject: cluster_id.to_owned(),
            principal: "system".to_owned(),
            data: Vec::new(),
        };
        self.append_event(restored, wall_ms);
    }

    /// Returns the amount of data in the store.
    pub fn usage(&self) -> Usage {
        self.usage
    }

    /// Returns the amount of data of one kind.
    pub fn usage_of(&self, kind: &str) -> Usage {
        self.kinds.get(kind).copied().unwrap_or_default()
    }

    /// Returns the kinds that have records, in ascending order.
    pub fn kinds(&self) -> impl Iterator<Item = &str> {
        self.kinds.keys().map(String::as_str)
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

    /// Applies a transaction.
    ///
    /// # Errors
    /// See [`Self::check`]. The store is then unchanged.
    pub fn apply(&mut self, txn: &Txn, time: Time) -> TxnResult {
        txn.validate()?;
        let reads = self.reads(txn);
        self.check_with(txn, &reads)?;
        let revision = self.write_with(txn, &reads, time, None);
        Ok(TxnCommitted { revision })
    }

    /// Checks that a transaction can be applied. One that does not grow the store ignores the quota.
    ///
    /// # Errors
    /// Fails if the transaction is invalid, a precondition does not hold, or the quota is exceeded.
    pub fn check(&self, txn: &Txn) -> Result<(), TxnError> {
        txn.validate()?;
        self.check_with(txn, &self.reads(txn))
    }

    fn check_with(&self, txn: &Txn, reads: &Prefetched) -> Result<(), TxnError> {
        if let Some(index) = reads.failed_precondition {
            return Err(TxnError::PreconditionFailed { index: index as u32 });
        }
        let added: u64 = txn.puts.iter().map(Record::bytes).sum();
        let freed: u64 = reads.replaced.values().map(|old| old.bytes()).sum();
        if added > freed && self.usage.bytes + added - freed > txn.quota_bytes {
            return Err(TxnError::QuotaExceeded { limit: txn.quota_bytes });
        }
        Ok(())
    }

    /// Writes a transaction that has passed [`Self::check`], and returns the new revision.
    /// `conversation` is the ID of the conversation whose command carries it.
    pub fn write(&mut self, txn: &Txn, time: Time, conversation: Option<&str>) -> u64 {
        self.write_with(txn, &self.reads(txn), time, conversation)
    }

    fn write_with(
        &mut self,
        txn: &Txn,
        reads: &Prefetched,
        time: Time,
        conversation: Option<&str>,
    ) -> u64 {
        self.revision += 1;
        for old in txn.deletes.iter().filter_map(|key| reads.replaced.get(key)) {
            self.note_change(&old.key);
            self.replace(Some(old), None);
        }
        for record in &txn.puts {
            let mut record = Record { revision: self.revision, ..record.clone() };
            if record.conversation.as_deref() == Some("") {
                record.conversation = conversation.map(Box::from);
            }
            self.note_change(&record.key);
            let old = reads.replaced.get(&record.key).map(Arc::as_ref);
            self.replace(old, Some(Arc::new(record)));
        }
        self.trim_feed(&reads.trimmed);
        for entry in reads.redacted.values() {
            self.redact_event(entry);
        }
        for event in &txn.events {
            self.push_event(event.clone(), time.wall_ms);
        }
        self.revision
    }

    /// Appends an event that the enclosing state machine produced.
    pub fn append_event(&mut self, event: Event, wall_ms: u64) {
        self.revision += 1;
        self.push_event(event, wall_ms);
    }

    /// Drops all events. This is not a transaction, so it is only for a store without replicas.
    pub fn clear_feed(&mut self) {
        self.trim_feed(&self.trimmed_through(u64::MAX));
    }

    fn push_event(&mut self, event: Event, wall_ms: u64) {
        self.feed.last += 1;
        self.insert_event(Arc::new(FeedEvent { sequence: self.feed.last, wall_ms, event }));
    }

    pub(crate) fn insert_event(&mut self, entry: Arc<FeedEvent>) {
        if self.feed.len == 0 {
            self.feed.oldest = entry.sequence;
        }
        self.feed.len += 1;
        self.feed.bytes += entry.event.bytes();
        self.rows.set(&layout::event_key(entry.sequence), Some(Value::Event(entry)), false);
    }

    fn redact_event(&mut self, old: &FeedEvent) {
        let mut new = old.clone();
        new.event.data.retain(|(name, _)| name != TOPIC_FACT);
        self.feed.bytes -= old.event.bytes() - new.event.bytes();
        self.rows.set(&layout::event_key(old.sequence), Some(Value::Event(Arc::new(new))), true);
    }

    fn trim_feed(&mut self, trimmed: &Trimmed) {
        for sequence in &trimmed.sequences {
            self.rows.set(&layout::event_key(*sequence), None, true);
        }
        self.feed.len -= trimmed.sequences.len() as u64;
        self.feed.bytes -= trimmed.bytes;
        self.feed.oldest = trimmed.first_kept.unwrap_or(self.feed.oldest);
    }

    /// Creates, updates or deletes a record. `old` is what the store has under its key.
    pub(crate) fn replace(&mut self, old: Option<&Record>, new: Option<Arc<Record>>) {
        let Some(key) = old.or(new.as_deref()).map(|record| &record.key) else {
            return;
        };
        let mut usage = self.usage_of(key.kind());
        if let Some(old) = old {
            for usage in [&mut usage, &mut self.usage] {
                usage.records -= 1;
                usage.bytes -= old.bytes();
            }
            self.digest = self.digest.wrapping_sub(old.digest());
        }
        if let Some(new) = &new {
            for usage in [&mut usage, &mut self.usage] {
                usage.records += 1;
                usage.bytes += new.bytes();
            }
            self.digest = self.digest.wrapping_add(new.digest());
            self.note_era(new);
        }
        match usage.records {
            0 => drop(self.kinds.remove_mut(key.kind())),
            _ => self.kinds.insert_mut(key.kind().to_owned(), usage),
        }
        let before = old.map(layout::pointer_keys).unwrap_or_default();
        let after = new.as_deref().map(layout::pointer_keys).unwrap_or_default();
        for pointer in before.iter().filter(|pointer| !after.contains(pointer)) {
            self.rows.set(pointer, None, true);
        }
        for pointer in after.iter().filter(|pointer| !before.contains(pointer)) {
            self.rows.set(pointer, Some(Value::Pointer), false);
        }
        let key = layout::record_key(key);
        self.rows.set(&key, new.map(Value::Record), old.is_some());
    }

    pub(crate) fn note_era(&mut self, record: &Record) {
        if record.key.kind() == ERA_KIND {
            self.era = Era::from_revision(record.revision);
        }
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

/// The table on disk.
impl Records {
    /// Returns true if some of the store may be on disk.
    pub fn has_table(&self) -> bool {
        self.rows.table.is_some()
    }

    /// Declares that this store and its clones are held by threads that must not block. In a debug
    /// build, a lookup that may block then panics outside of [`Self::read`].
    pub fn set_nonblocking(&mut self) {
        self.rows.is_nonblocking = true;
    }

    /// Runs lookups that may block on the disk.
    ///
    /// # Errors
    /// Returns the first failure to read the table, at which `read` was abandoned.
    pub fn read<T>(mut self, read: impl FnOnce(Self) -> T) -> Result<T, ReadError> {
        self.rows.is_nonblocking = false;
        try_read(|| read(self))
    }

    /// Runs lookups on a thread that must not block. Returns `None`, and abandons `read`, as soon as it
    /// needs the disk or more than a few rows. The caller then repeats it within [`Self::read`].
    pub fn read_at_once<T>(&self, read: impl FnOnce(Self) -> T) -> Option<T> {
        let mut records = self.clone();
        records.rows.limit_to_cache()?;
        records.read(read).ok()
    }

    /// Returns the approximate memory of the writes that the table lacks, in bytes.
    pub fn unmerged_bytes(&self) -> u64 {
        self.rows.unmerged_bytes()
    }

    /// Begins a checkpoint, and returns the writes to copy to the table. They may be copied only
    /// after a snapshot of this or a later state is durable.
    pub fn seal(&mut self) -> Sealed {
        self.rows.seal(self.revision)
    }

    /// Gives the store its first, empty table, or a later view of its table. The sealed writes that
    /// the view contains leave memory.
    ///
    /// # Errors
    /// Fails if the table is older than the store needs, or newer than the store.
    pub fn set_table(&mut self, table: Arc<dyn Table>) -> Result<(), ReadError> {
        let usable = match &self.rows.table {
            Some(current) => current.revision()..=self.revision,
            None => 0..=0,
        };
        if !usable.contains(&table.revision()) {
            let found = table.revision();
            let (low, high) = usable.into_inner();
            return Err(ReadError(format!(
                "its table has revision {found}, but must have one from {low} to {high}"
            )));
        }
        self.rows.rebase(table);
        Ok(())
    }
}

/// Compares the content, wherever it is stored.
impl PartialEq for Records {
    fn eq(&self, other: &Self) -> bool {
        self.digest() == other.digest() && self.all_parts().eq(other.all_parts())
    }
}

impl Eq for Records {}

impl std::fmt::Debug for Records {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Records({:?}, digest {:?})", self.usage(), self.digest())
    }
}
