//! Splits a store into parts for a snapshot, and rebuilds it from them.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use crate::era::Era;
use crate::feed::FeedEvent;
use crate::limits::INDEX_KEYS_MAX;
use crate::receipts::Receipt;
use crate::record::Record;
use crate::store::Records;

/// The counters of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Counters {
    /// The store's revision.
    pub revision: u64,
    /// The sequence number of the newest event that was ever appended.
    pub last_sequence: u64,
}

/// One part of a snapshot. A snapshot has the counters, followed by the records, the events and the
/// receipts, each in ascending order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// The counters.
    Counters(Counters),
    /// A record.
    Record(Arc<Record>),
    /// An event of the feed.
    Event(Arc<FeedEvent>),
    /// The receipt of a recent transaction.
    Receipt(Arc<Receipt>),
}

/// An iterator that owns a snapshot of a store and yields its parts.
#[derive(Debug)]
pub struct Parts {
    records: Records,
    previous: Option<Part>,
}

impl Iterator for Parts {
    type Item = Part;

    fn next(&mut self) -> Option<Part> {
        let records = &self.records;
        let record = |after: &str| {
            let mut later = records.primary.range::<str, _>((Excluded(after), Unbounded));
            later.next().map(|entry| Part::Record(entry.0.clone()))
        };
        let event = |after| records.events_after(after).next().cloned().map(Part::Event);
        let receipt = |after: u64| {
            let mut later = records.receipts.by_revision.range((Excluded(after), Unbounded));
            later.next().map(|(_, receipt)| Part::Receipt(receipt.clone()))
        };
        let from_record = |after| record(after).or_else(|| event(0)).or_else(|| receipt(0));
        let next = match &self.previous {
            None if records.revision == 0 => return None,
            None => Part::Counters(Counters {
                revision: records.revision,
                last_sequence: records.feed.last,
            }),
            Some(Part::Counters(_)) => from_record("")?,
            Some(Part::Record(previous)) => from_record(previous.key.as_str())?,
            Some(Part::Event(previous)) => event(previous.sequence).or_else(|| receipt(0))?,
            Some(Part::Receipt(previous)) => receipt(previous.revision)?,
        };
        self.previous = Some(next.clone());
        Some(next)
    }
}

impl Records {
    /// Takes a snapshot in constant time, and returns its parts. A store that was never written to
    /// has none.
    pub fn parts(&self) -> Parts {
        Parts { records: self.clone(), previous: None }
    }

    /// Adds the next part of a snapshot to a store that started empty.
    ///
    /// # Errors
    /// Returns a description of the problem if the part is invalid, repeated or out of order.
    pub fn restore(&mut self, part: Part) -> Result<(), &'static str> {
        let is_known = |revision| (1..=self.revision).contains(&revision);
        match part {
            Part::Counters(counters)
                if self.revision == 0
                    && counters.revision > 0
                    && counters.revision.max(counters.last_sequence) < 1 << 63 =>
            {
                (self.revision, self.changes_after) = (counters.revision, counters.revision);
                self.feed.last = counters.last_sequence;
            }
            Part::Counters(_) => return Err("the record store's counters are invalid or repeated"),
            Part::Record(record) => {
                let is_valid = record.key.is_valid() && record.index_keys.len() <= INDEX_KEYS_MAX;
                if !is_valid || !is_known(record.revision) || self.get(&record.key).is_some() {
                    return Err("a record is invalid or repeated");
                }
                self.insert(record);
            }
            Part::Event(event) => {
                let follows = |(last, _): (&u64, _)| Era::follows(*last, event.sequence);
                let is_next = self.feed.events.last().is_none_or(follows);
                if !is_next || !(1..=self.feed.last).contains(&event.sequence) {
                    return Err("an event is out of sequence");
                }
                self.feed.insert(event);
            }
            Part::Receipt(receipt) => {
                let is_repeated = self.receipt(&receipt.request_id).is_some()
                    || self.receipts.by_revision.contains_key(&receipt.revision);
                if is_repeated || !is_known(receipt.revision) || receipt.request_id.is_empty() {
                    return Err("a receipt is invalid or repeated");
                }
                self.receipts.insert(receipt);
            }
        }
        Ok(())
    }
}
