//! Reads: lookups, ordered scans, timers, the event feed and watches.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use crate::feed::FeedEvent;
use crate::index::{Attribute, Secondary};
use crate::limits::{PAGE_BYTES, PAGE_ITEMS_MAX};
use crate::record::{Key, Record, SEPARATOR};
use crate::store::Records;

/// The attribute that a scan is ordered by.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    /// The record's ID.
    #[default]
    Id,
    /// The index key, and then the ID. A record appears once for each matching index key.
    IndexKey,
}

/// An ordered scan of the records of one kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scan {
    /// The kind of the records.
    pub kind: String,
    /// The attribute to order by, to which `start` and `end` apply.
    pub order: Order,
    /// The lowest value to include.
    pub start: String,
    /// The lowest value to exclude. If empty, there is no upper bound.
    pub end: String,
    /// True to scan in descending order.
    pub reverse: bool,
    /// The `next_cursor` of the previous page, or empty for the first page. A cursor stays valid
    /// when records are added or deleted.
    pub cursor: String,
    /// The maximum number of records. 0 and values above 1,000 mean 1,000.
    pub limit: u32,
}

impl Scan {
    /// Creates a scan of the records whose ID or index key starts with `prefix`.
    pub fn prefix(kind: &str, order: Order, prefix: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            order,
            start: prefix.to_owned(),
            end: format!("{prefix}{0}{0}", char::MAX),
            ..Self::default()
        }
    }

    /// Creates a scan of the records that have exactly this index key.
    pub fn index_key(kind: &str, index_key: &str) -> Self {
        Self { end: format!("{index_key}\u{1}"), ..Self::prefix(kind, Order::IndexKey, index_key) }
    }
}

/// A read that can be sent to a group's leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Query {
    /// Returns the record with this key, if it exists.
    Get(Key),
    /// Returns a page of records.
    Scan(Scan),
    /// Returns the response of the transaction with this request ID, if it has committed.
    Receipt(String),
    /// Returns a page of the event feed.
    Events {
        /// The sequence number after which to start.
        after: u64,
        /// The maximum number of events. 0 and values above 1,000 mean 1,000.
        limit: u32,
    },
    /// Returns the keys of one kind that were written or deleted.
    Changes {
        /// The kind of the records.
        kind: String,
        /// The revision after which to start.
        after: u64,
    },
}

/// The result of a [`Query`]. The fields that do not apply to the query are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueryResult {
    /// The store's revision.
    pub revision: u64,
    /// The records.
    pub records: Vec<Arc<Record>>,
    /// The cursor of the scan's next page. Empty on the last page.
    pub next_cursor: String,
    /// The response in the receipt.
    pub response: Option<Vec<u8>>,
    /// The events, in order.
    pub events: Vec<Arc<FeedEvent>>,
    /// The sequence number of the newest event that was ever appended.
    pub last_sequence: u64,
    /// The changed keys, oldest first. A key can appear more than once.
    pub changed: Vec<Key>,
    /// True if some of the requested events or changes are no longer retained.
    pub truncated: bool,
}

impl Records {
    /// Runs a query.
    pub fn query(&self, query: &Query) -> QueryResult {
        let mut result = QueryResult {
            revision: self.revision,
            last_sequence: self.feed.last,
            ..QueryResult::default()
        };
        match query {
            Query::Get(key) => result.records.extend(self.get(key).cloned()),
            Query::Scan(scan) => (result.records, result.next_cursor) = self.scan(scan),
            Query::Receipt(id) => {
                result.response = self.receipt(id).map(|found| found.response.to_vec())
            }
            Query::Events { after, limit } => {
                result.truncated = after.saturating_add(1) < self.feed.first();
                let mut events = self.events_after(*after);
                let page = page(&mut events, *limit, |event| event.event.bytes());
                result.events = page.into_iter().cloned().collect();
            }
            Query::Changes { kind, after } => {
                result.truncated = *after < self.changes_after;
                let first = (after.saturating_add(1), Key::new("", ""));
                let keys = self.changes.range(first..).map(|(_, key)| key);
                result.changed = keys.filter(|key| key.kind() == kind).cloned().collect();
            }
        }
        result
    }

    /// Returns the record with this key.
    pub fn get(&self, key: &Key) -> Option<&Arc<Record>> {
        self.primary.get(key.as_str()).map(|entry| &entry.0)
    }

    /// Returns every record of a kind, ordered by ID.
    pub fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Arc<Record>> {
        let first = crate::index::ByKey(Arc::new(Record::new(Key::new(kind, ""), Vec::new())));
        let records = self.primary.range(first..).map(|entry| &entry.0);
        records.take_while(move |record| record.key.kind() == kind)
    }

    /// Returns the records of a kind that have exactly this index key, ordered by ID.
    pub fn find(
        &self,
        kind: &str,
        index_key: &str,
    ) -> impl Iterator<Item = &Arc<Record>> + use<'_> {
        let start = Secondary::index_bound(kind, index_key, "");
        let end = Secondary::index_bound(kind, &format!("{index_key}{SEPARATOR}"), "");
        self.secondary.range(start..end).map(|entry| &entry.record)
    }

    /// Returns the records of a kind that have a timer, earliest first.
    pub fn timers<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Arc<Record>> {
        self.timers_from(kind, 0)
    }

    /// Returns the records of a kind whose timer is due at `wall_ms` or later, earliest first.
    pub fn timers_from<'a>(
        &'a self,
        kind: &'a str,
        wall_ms: u64,
    ) -> impl Iterator<Item = &'a Arc<Record>> {
        let entries =
            self.secondary.range(Secondary::time_bound(kind, Attribute::DueAt, wall_ms)..);
        entries.take_while(move |entry| entry.is_timer_of(kind)).map(|entry| &entry.record)
    }

    /// Returns the records that have expired at `wall_ms`, earliest first.
    pub fn expired(&self, wall_ms: u64) -> impl Iterator<Item = &Arc<Record>> {
        let entries = self.secondary.range(Secondary::time_bound("", Attribute::ExpiresAt, 0)..);
        entries.map(|entry| &entry.record).take_while(move |record| record.expires_at_ms <= wall_ms)
    }

    /// Returns the retained events after the sequence number `after`, in order.
    pub fn events_after(&self, after: u64) -> impl Iterator<Item = &Arc<FeedEvent>> {
        self.feed.events.range((Excluded(after), Unbounded)).map(|(_, event)| event)
    }

    /// Returns the number of retained events.
    pub fn feed_len(&self) -> u64 {
        self.feed.events.size() as u64
    }

    /// Returns the sequence numbers of the retained events. The range is empty if there are none.
    pub fn feed_range(&self) -> std::ops::RangeInclusive<u64> {
        self.feed.first()..=self.feed.last
    }

    /// Returns one page of a scan, and the cursor of the next page.
    fn scan(&self, scan: &Scan) -> (Vec<Arc<Record>>, String) {
        let Some((low, high)) = positions(scan) else {
            return Default::default();
        };
        // An unbounded scan ends where the next possible kind starts.
        let next_kind = format!("{}\u{1}", scan.kind);
        match scan.order {
            Order::Id => {
                let low = Key::new(&scan.kind, &low);
                let high =
                    high.map_or_else(|| Key::new(&next_kind, ""), |id| Key::new(&scan.kind, &id));
                let range = (Included(low.as_str()), Excluded(high.as_str()));
                let entries = self.primary.range::<str, _>(range);
                scan_page(scan, entries.map(|entry| (None, &entry.0)))
            }
            Order::IndexKey => {
                let bound = |kind: &str, position: &str| {
                    let (index_key, id) = position.split_once(SEPARATOR).unwrap_or((position, ""));
                    Secondary::index_bound(kind, index_key, id)
                };
                let low = bound(&scan.kind, &low);
                let high =
                    high.map_or_else(|| bound(&next_kind, ""), |high| bound(&scan.kind, &high));
                if low >= high {
                    return Default::default();
                }
                let entries = self.secondary.range(low..high);
                scan_page(scan, entries.map(|entry| (Some(entry.index_key()), &entry.record)))
            }
        }
    }
}

/// Returns the inclusive lower and the exclusive upper position that remain of a scan, or `None` if
/// nothing does. A position is an ID, or an index key and an ID with a separator between them.
fn positions(scan: &Scan) -> Option<(String, Option<String>)> {
    let mut low = scan.start.clone();
    let mut high = Some(scan.end.clone()).filter(|end| !end.is_empty());
    match (scan.cursor.is_empty(), scan.reverse) {
        (true, _) => {}
        (false, false) => low = low.max(format!("{}{SEPARATOR}", scan.cursor)),
        (false, true) => high = high.into_iter().chain([scan.cursor.clone()]).min(),
    }
    let is_open = !scan.kind.contains(SEPARATOR) && high.as_ref().is_none_or(|high| low < *high);
    is_open.then_some((low, high))
}

fn scan_page<'a>(
    scan: &Scan,
    mut entries: impl DoubleEndedIterator<Item = (Option<&'a str>, &'a Arc<Record>)>,
) -> (Vec<Arc<Record>>, String) {
    let mut ordered = std::iter::from_fn(|| match scan.reverse {
        true => entries.next_back(),
        false => entries.next(),
    });
    let found = page(&mut ordered, scan.limit, |(_, record)| record.bytes());
    let cursor = match ordered.next().and(found.last()) {
        Some((Some(index_key), record)) => format!("{index_key}{SEPARATOR}{}", record.key.id()),
        Some((None, record)) => record.key.id().to_owned(),
        None => String::new(),
    };
    (found.into_iter().map(|(_, record)| record.clone()).collect(), cursor)
}

/// Takes items until the page has `limit` of them or is full.
fn page<T>(items: &mut impl Iterator<Item = T>, limit: u32, size: impl Fn(&T) -> u64) -> Vec<T> {
    let limit = match limit as usize {
        0 => PAGE_ITEMS_MAX,
        limit => limit.min(PAGE_ITEMS_MAX),
    };
    let (mut page, mut bytes) = (Vec::new(), 0);
    while page.len() < limit
        && bytes < PAGE_BYTES
        && let Some(item) = items.next()
    {
        bytes += size(&item);
        page.push(item);
    }
    page
}
