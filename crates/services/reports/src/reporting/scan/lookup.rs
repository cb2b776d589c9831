//! Finds the records that a period needs, so that a scan's cost does not grow with older history.
//!
//! A block of facts is indexed by the length of the time that it covers, and then by its first hour.
//! For each class of lengths, one range of keys therefore has every block that overlaps a period. The
//! days of an agent are adjacent and in order, so each agent costs three lookups besides the days in
//! the period.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use kit::{DAY_MS, Entity as _, HOUR_MS, Stored};
use proto_api::v1::Refusal;
use records::{Order, Query, Record, Records, Scan};

use crate::reporting::facts::{LAST_DAY, Series, day_key};
use crate::reporting::stored::{FactBlock, StatusDay};

/// For each class of blocks, the most hours from the first hour to the last.
const SPAN_HOURS: [u64; 6] = [1, 8, 64, 512, 4_096, u64::MAX];
/// The last hour that has an index key of its own.
const LAST_HOUR: u64 = 9_999_999;
/// The blocks that are read together. They are still in the processor's cache when they are scanned.
const BLOCKS_PER_PAGE: u32 = 32;
/// The start of the second index key of a block with an unresolved ticket.
const BACKLOG_CLASS: &str = "b";
/// The start of the second index key of a block in which a real customer is waiting.
const WAITING_CLASS: &str = "w";

/// The blocks that a scan needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BlockFilter {
    pub(crate) segments: bool,
    pub(crate) tickets: bool,
    pub(crate) waits: bool,
    /// True to include the tickets from before the period that are still unresolved.
    pub(crate) backlog: bool,
    /// True for the blocks in which a customer is waiting. `segments` and `waits` would repeat some.
    pub(crate) waiting: bool,
}

fn span_class(series: Series, level: usize) -> String {
    let letter = match series {
        Series::Conversations | Series::SampleConversations => 'c',
        Series::Tickets | Series::SampleTickets => 't',
        Series::Waits | Series::SampleWaits => 'r',
    };
    format!("{letter}{level}")
}

fn hour_key(class: &str, hour: u64) -> String {
    format!("{class}/{:07}", hour.min(LAST_HOUR))
}

/// Returns the keys under which [`fact_blocks`] finds a block.
pub(crate) fn index_keys(block: &FactBlock) -> Vec<String> {
    let first_hour = block.first_wall_ms / HOUR_MS;
    let hours = (block.last_wall_ms / HOUR_MS).saturating_sub(first_hour);
    let level = SPAN_HOURS.partition_point(|most| *most < hours);
    let series = Series::of_block(&block.id);
    let class = span_class(series, level);
    let mut keys = vec![hour_key(&class, first_hour)];
    keys.extend(block.has_backlog.then(|| hour_key(BACKLOG_CLASS, first_hour)));
    let has_waiting = block.has_waiting && !series.is_sample();
    keys.extend(has_waiting.then(|| hour_key(WAITING_CLASS, first_hour)));
    keys
}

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

/// Returns each block that may have a fact which counts in a period. Within a class, the newest come
/// first.
pub(crate) fn fact_blocks<'a>(
    records: &'a Records,
    period: &Range<u64>,
    wanted: BlockFilter,
) -> impl Iterator<Item = Result<FactBlock, Refusal>> + use<'a> {
    let Range { start, end } = *period;
    let scan = |class: &str, hours: Range<u64>| Scan {
        kind: FactBlock::KIND.to_owned(),
        order: Order::IndexKey,
        start: hour_key(class, hours.start),
        end: hour_key(class, hours.end),
        reverse: true,
        limit: BLOCKS_PER_PAGE,
        ..Scan::default()
    };
    // Each scan says whether it is for the blocks that end before the period, unless it is for all.
    let mut scans = Vec::new();
    for (series, is_wanted) in [
        (Series::Conversations, wanted.segments),
        (Series::Tickets, wanted.tickets),
        (Series::Waits, wanted.waits),
    ] {
        for (level, most) in SPAN_HOURS.into_iter().enumerate().filter(|_| is_wanted) {
            let hours = (start / HOUR_MS).saturating_sub(most)..end.div_ceil(HOUR_MS);
            scans.push((scan(&span_class(series, level), hours), Some(false)));
        }
    }
    if wanted.backlog {
        scans.push((scan(BACKLOG_CLASS, 0..start.div_ceil(HOUR_MS)), Some(true)));
    }
    if wanted.waiting {
        scans.push((scan(WAITING_CLASS, 0..end.div_ceil(HOUR_MS)), None));
    }
    scans.into_iter().flat_map(move |(scan, is_earlier)| {
        let blocks = stream(records, scan)
            .map(|record| Stored::<FactBlock>::decode(&record).map(|stored| stored.value));
        blocks.filter(move |decoded| match decoded {
            Ok(block) => {
                let has_ended = block.last_wall_ms < start;
                block.first_wall_ms < end && is_earlier.is_none_or(|wanted| wanted == has_ended)
            }
            Err(_) => true,
        })
    })
}

fn status_scan(start: String, end: String) -> Scan {
    Scan { kind: StatusDay::KIND.to_owned(), start, end, ..Scan::default() }
}

fn first(records: &Records, scan: Scan) -> Option<Arc<Record>> {
    records.query(&Query::Scan(Scan { limit: 1, ..scan })).records.pop()
}

/// Returns the [prefix](crate::reporting::facts::status_prefix) of each agent who has any history.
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
