//! Reads: lookups, ordered scans, timers, the event feed and watches.

use std::ops::Range;
use std::sync::Arc;

use crate::feed::FeedEvent;
use crate::layout::{self, Section, Value};
use crate::limits::{PAGE_BYTES, PAGE_ITEMS_MAX};
use crate::record::{Key, REVISION_INDEX, Record, SEPARATOR, revision_index_key};
use crate::store::Records;
use crate::table::malformed;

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

    /// Creates a scan of the records that have [`REVISION_INDEX`], ordered by revision and then by ID.
    /// It starts at this revision and ID.
    pub fn written_from(kind: &str, revision: u64, id: &str) -> Self {
        let start = format!("{}{SEPARATOR}{id}", revision_index_key(revision));
        Self { start, ..Self::prefix(kind, Order::IndexKey, &format!("{REVISION_INDEX}/")) }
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
    /// Returns only the revision, which needs no disk. This serves as a barrier.
    Revision,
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
            Query::Get(key) => result.records.extend(self.get(key)),
            Query::Scan(scan) => (result.records, result.next_cursor) = self.scan(scan),
            Query::Revision => {}
            Query::Events { after, limit } => {
                result.truncated = after.saturating_add(1) < self.feed.first();
                let mut events = self.events_after(*after);
                result.events = page(&mut events, *limit, |event| event.event.bytes());
            }
            Query::Changes { kind, after } => {
                result.truncated = *after < self.changes_after;
                let keys = self.retained_changes(*after);
                result.changed = keys.filter(|key| key.kind() == kind).cloned().collect();
            }
        }
        result
    }

    /// Returns the keys that were written or deleted after a revision, or `None` if some of them are no
    /// longer known. This needs no disk.
    pub fn changed_after(&self, revision: u64) -> Option<impl Iterator<Item = &Key>> {
        (revision >= self.changes_after).then(|| self.retained_changes(revision))
    }

    fn retained_changes(&self, after: u64) -> impl Iterator<Item = &Key> {
        let first = (after.saturating_add(1), Key::new("", ""));
        self.changes.range(first..).map(|(_, key)| key)
    }

    /// Returns the record with this key.
    pub fn get(&self, key: &Key) -> Option<Arc<Record>> {
        self.rows.get(&layout::record_key(key))?.into_record()
    }

    /// Returns every record of a kind, ordered by ID.
    pub fn of_kind(&self, kind: &str) -> impl Iterator<Item = Arc<Record>> + use<'_> {
        self.records_in(Section::Records.rows_from(kind, &[]))
    }

    /// Returns the records of a kind that have exactly this index key, ordered by ID.
    pub fn find(&self, kind: &str, index_key: &str) -> impl Iterator<Item = Arc<Record>> + use<'_> {
        self.records_in(index_range(kind, index_key))
    }

    /// Returns the number of records that [`Self::find`] returns, without reading them.
    pub fn count(&self, kind: &str, index_key: &str) -> usize {
        self.rows.range(index_range(kind, index_key), false).count()
    }

    /// Returns the number of rows in all pages of a scan, without reading their records.
    pub fn count_scan(&self, scan: &Scan) -> usize {
        scan_range(scan).map_or(0, |keys| self.rows.range(keys, false).count())
    }

    /// Returns the records of a kind that have [`REVISION_INDEX`] and were last written after
    /// `revision`, oldest first.
    pub fn written_after(
        &self,
        kind: &str,
        revision: u64,
    ) -> impl Iterator<Item = Arc<Record>> + use<'_> {
        let key = |index_key: String| Section::IndexKeys.key(kind, index_key.as_bytes());
        let start = key(revision_index_key(revision.saturating_add(1)));
        self.records_in(start..key(format!("{REVISION_INDEX}/{}", char::MAX)))
    }

    /// Returns the records of a kind that have a timer, earliest first.
    pub fn timers(&self, kind: &str) -> impl Iterator<Item = Arc<Record>> + use<'_> {
        self.timers_from(kind, 0)
    }

    /// Returns the records of a kind whose timer is due at `wall_ms` or later, earliest first.
    pub fn timers_from(
        &self,
        kind: &str,
        wall_ms: u64,
    ) -> impl Iterator<Item = Arc<Record>> + use<'_> {
        self.records_in(Section::Timers.rows_from(kind, &wall_ms.to_be_bytes()))
    }

    /// Returns the records of a kind whose `expires_at_ms` is at most `wall_ms`, earliest first.
    pub fn expired(&self, kind: &str, wall_ms: u64) -> impl Iterator<Item = Arc<Record>> + use<'_> {
        let end = Section::Expiries.key(kind, &wall_ms.saturating_add(1).to_be_bytes());
        self.records_in(Section::Expiries.key(kind, &[])..end)
    }

    /// Returns the records of a kind whose `expires_at_ms` is in `range`, earliest first.
    pub fn expiring(
        &self,
        kind: &str,
        range: Range<u64>,
    ) -> impl Iterator<Item = Arc<Record>> + use<'_> {
        let key = |expiry: u64| Section::Expiries.key(kind, &expiry.to_be_bytes());
        self.records_in(key(range.start)..key(range.end))
    }

    /// Returns the number of the records of [`Self::expiring`], without reading them.
    pub fn count_expiring(&self, kind: &str, range: Range<u64>) -> usize {
        let key = |expiry: u64| Section::Expiries.key(kind, &expiry.to_be_bytes());
        self.rows.range(key(range.start)..key(range.end), false).count()
    }

    /// Returns the retained events after the sequence number `after`, in order.
    pub fn events_after(&self, after: u64) -> impl Iterator<Item = Arc<FeedEvent>> + use<'_> {
        let start = layout::event_key(after.saturating_add(1).max(self.feed.first()));
        let rows = self.rows.range(start..layout::event_key(self.feed.last + 1), false);
        rows.filter_map(|(_, value)| value.into_event())
    }

    /// Returns the retained event with this sequence number.
    pub(crate) fn event(&self, sequence: u64) -> Option<Arc<FeedEvent>> {
        self.rows.get(&layout::event_key(sequence))?.into_event()
    }

    /// Returns the number of retained events.
    pub fn feed_len(&self) -> u64 {
        self.feed.len
    }

    /// Returns the sequence numbers of the retained events. The range is empty if there are none.
    pub fn feed_range(&self) -> std::ops::RangeInclusive<u64> {
        self.feed.first()..=self.feed.last
    }

    fn records_in(&self, keys: Range<Vec<u8>>) -> impl Iterator<Item = Arc<Record>> + use<'_> {
        self.rows.range(keys, false).map(|(key, value)| self.resolve(&key, value))
    }

    /// Returns the record that a row holds or points to.
    fn resolve(&self, key: &[u8], value: Value) -> Arc<Record> {
        let record = value.into_record().or_else(|| self.get(&layout::target(key)?));
        record.unwrap_or_else(|| malformed())
    }

    /// Returns one page of a scan, and the cursor of the next page.
    fn scan(&self, scan: &Scan) -> (Vec<Arc<Record>>, String) {
        let Some(keys) = scan_range(scan) else {
            return Default::default();
        };
        let mut rows = self.rows.range(keys, scan.reverse);
        let mut records = rows.by_ref().map(|(key, value)| (self.resolve(&key, value), key));
        let found = page(&mut records, scan.limit, |(record, _)| record.bytes());
        let last = rows.next().and(found.last()).and_then(|(_, key)| layout::split(key));
        let cursor = last.map(|(_, position)| String::from_utf8_lossy(position).into_owned());
        (found.into_iter().map(|(record, _)| record).collect(), cursor.unwrap_or_default())
    }
}

/// Returns the keys of the rows for exactly one index key.
fn index_range(kind: &str, index_key: &str) -> Range<Vec<u8>> {
    let key = |last| Section::IndexKeys.key(kind, &[index_key.as_bytes(), &[last]].concat());
    key(0)..key(1)
}

/// Returns the keys of the rows that remain of a scan, or `None` if nothing does.
fn scan_range(scan: &Scan) -> Option<Range<Vec<u8>>> {
    let (low, high) = positions(scan)?;
    let section = match scan.order {
        Order::Id => Section::Records,
        Order::IndexKey => Section::IndexKeys,
    };
    let mut keys = section.rows_from(&scan.kind, low.as_bytes());
    if let Some(high) = high {
        keys.end = section.key(&scan.kind, high.as_bytes());
    }
    Some(keys)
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
