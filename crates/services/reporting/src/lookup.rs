//! Finds the records that a period needs, so that a scan's cost does not grow with older history.
//!
//! Blocks of facts are indexed by day. The days of an agent are adjacent and in order, so each agent
//! costs three lookups besides the days in the period.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use records::{Order, Query, Record, Records, Scan};
use service_kit::{DAY_MS, DataClass, Entity as _};

use crate::facts::{LAST_DAY, day_key};
use crate::stored::{FactBlock, StatusDay};

/// How long after its last fact a block of an earlier release expires.
const UNINDEXED_RETENTION_MS: u64 = 400 * DAY_MS;

/// Returns the keys of the UTC days that overlap a period.
fn day_keys(period: &Range<u64>) -> Range<String> {
    day_key(period.start / DAY_MS)..day_key(period.end.div_ceil(DAY_MS))
}

/// Returns the records of a scan, and holds one page of them at a time.
fn stream(records: &Records, scan: Scan) -> impl Iterator<Item = Arc<Record>> + use<'_> {
    let mut next = Some(scan);
    let pages = std::iter::from_fn(move || {
        let scan = next.take()?;
        let page = records.query(&Query::Scan(scan.clone()));
        if !page.next_cursor.is_empty() {
            next = Some(Scan { cursor: page.next_cursor, ..scan });
        }
        Some(page.records)
    });
    pages.flatten()
}

/// Returns each block that has a fact from one of a period's days, roughly newest first, and then
/// the blocks without an index that may have one.
pub(crate) fn fact_blocks<'a>(
    records: &'a Records,
    period: &Range<u64>,
) -> impl Iterator<Item = Arc<Record>> + use<'a> {
    let Range { start, end } = day_keys(period);
    let kind = FactBlock::KIND.to_owned();
    let scan = Scan { kind, order: Order::IndexKey, start, end, reverse: true, ..Scan::default() };
    // The scan returns a block once for each of its days. Only a few blocks span each midnight.
    let mut seen = BTreeSet::new();
    stream(records, scan)
        .filter(move |block| block.index_keys.len() == 1 || seen.insert(block.key.clone()))
        .chain(unindexed_blocks(records, period.start))
}

/// Returns the blocks that an earlier release wrote and whose last fact is from `start_ms` or later.
/// They have no index keys, but a fixed expiry, which precedes that of every newer block.
fn unindexed_blocks(
    records: &Records,
    start_ms: u64,
) -> impl Iterator<Item = Arc<Record>> + use<'_> {
    let first_expiry = start_ms.saturating_add(UNINDEXED_RETENTION_MS);
    records.expiring(FactBlock::KIND, first_expiry..DataClass::Reports.expiry(0))
}

fn status_scan(start: String, end: String) -> Scan {
    Scan { kind: StatusDay::KIND.to_owned(), start, end, ..Scan::default() }
}

fn first(records: &Records, scan: Scan) -> Option<Arc<Record>> {
    records.query(&Query::Scan(Scan { limit: 1, ..scan })).records.pop()
}

/// Returns the [prefix](crate::facts::status_prefix) of each agent who has any history.
pub(crate) fn status_prefixes(records: &Records) -> BTreeSet<String> {
    let mut prefixes = BTreeSet::new();
    let mut start = String::new();
    while let Some(day) = first(records, status_scan(start, String::new())) {
        let prefix = day.key.id().trim_end_matches(|character: char| character.is_ascii_digit());
        start = format!("{prefix}{LAST_DAY}{}", char::MAX);
        prefixes.insert(prefix.to_owned());
    }
    prefixes
}

/// Returns an agent's last day before a period, whose status continues into it, and then the
/// agent's days in the period.
pub(crate) fn status_days<'a>(
    records: &'a Records,
    prefix: &str,
    period: &Range<u64>,
) -> impl Iterator<Item = Arc<Record>> + use<'a> {
    let days = day_keys(period);
    let start = format!("{prefix}{}", days.start);
    let end = format!("{prefix}{}", days.end);
    let earlier = Scan { reverse: true, ..status_scan(prefix.to_owned(), start.clone()) };
    first(records, earlier).into_iter().chain(stream(records, status_scan(start, end)))
}
