//! Everything that a transaction reads.
//!
//! A replica reads it before it applies the transaction, on a thread that may wait for the disk.
//! Applying then needs only memory, so a failed read delays the replica and never changes a result.

use std::collections::BTreeMap;
use std::sync::Arc;

use mutants::mutant;

use crate::feed::FeedEvent;
use crate::record::{Key, Record};
use crate::store::Records;
use crate::txn::{Precondition, Txn};

/// What one transaction reads at one revision of a store.
#[derive(Default)]
pub struct Prefetched {
    revision: u64,
    /// The position of the first precondition that does not hold.
    pub(crate) failed_precondition: Option<usize>,
    /// The existing records that the transaction replaces or deletes.
    pub(crate) replaced: BTreeMap<Key, Arc<Record>>,
    pub(crate) trimmed: Trimmed,
    /// The events that the transaction redacts and does not drop, by sequence number.
    pub(crate) redacted: BTreeMap<u64, Arc<FeedEvent>>,
}

/// The events that a transaction drops from the feed.
#[derive(Default)]
pub(crate) struct Trimmed {
    pub(crate) sequences: Vec<u64>,
    pub(crate) bytes: u64,
    /// The sequence number of the event that follows them.
    pub(crate) first_kept: Option<u64>,
}

impl Records {
    /// Reads what applying `txn` to this revision needs. This may block, like any lookup.
    pub fn prefetch(&self, txn: &Txn) -> Prefetched {
        let mut replaced = BTreeMap::new();
        for key in txn.puts.iter().map(|record| &record.key).chain(&txn.deletes) {
            replaced.extend(self.get(key).map(|old| (key.clone(), old)));
        }
        let get = |key: &Key| replaced.get(key).cloned().or_else(|| self.get(key));
        let holds = |precondition: &Precondition| match precondition {
            Precondition::Revision(key, revision) => {
                get(key).is_some_and(|record| record.revision == *revision)
            }
            Precondition::Absent(key) => get(key).is_none(),
            Precondition::IndexKeyUnused(..) if mutant!(UniqueKeyUnchecked) => true,
            Precondition::IndexKeyUnused(key, index_key) => {
                self.find(key.kind(), index_key).all(|record| record.key == *key)
            }
        };
        let failed_precondition = txn.preconditions.iter().position(|one| !holds(one));
        let trimmed = self.trimmed_through(txn.trim_feed_through);
        let mut redacted = BTreeMap::new();
        for &sequence in txn.redacted_events.iter().filter(|at| **at > txn.trim_feed_through) {
            let found = self.event(sequence);
            redacted.extend(found.map(|entry| (sequence, entry)));
        }
        Prefetched { revision: self.revision, failed_precondition, replaced, trimmed, redacted }
    }

    /// Provides the reads of the next transaction. The caller must replace or remove them before it
    /// applies any other.
    pub fn set_prefetched(&mut self, prefetched: Option<Prefetched>) {
        self.prefetched = prefetched.map(Arc::new);
    }

    /// Returns the prefetched reads, or reads now if there are none.
    pub(crate) fn reads(&self, txn: &Txn) -> Arc<Prefetched> {
        match &self.prefetched {
            Some(prefetched) if prefetched.revision == self.revision => prefetched.clone(),
            _ if self.rows.is_nonblocking && !self.has_table() => {
                let mut in_memory = self.clone();
                in_memory.rows.is_nonblocking = false;
                Arc::new(in_memory.prefetch(txn))
            }
            _ => Arc::new(self.prefetch(txn)),
        }
    }

    pub(crate) fn trimmed_through(&self, sequence: u64) -> Trimmed {
        let mut trimmed = Trimmed::default();
        if sequence < self.feed.first() {
            return trimmed;
        }
        for entry in self.events_after(0) {
            if entry.sequence > sequence {
                trimmed.first_kept = Some(entry.sequence);
                break;
            }
            trimmed.sequences.push(entry.sequence);
            trimmed.bytes += entry.event.bytes();
        }
        trimmed
    }
}
