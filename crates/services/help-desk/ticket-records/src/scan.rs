//! Reads one page of a list from a snapshot of a cell.
//!
//! A page merges the index ranges that can have selected tickets, and reads each only as far as the
//! page needs. Segments that the caller may not see, or that cannot pass the filter, are skipped as a
//! whole. The cost therefore grows with the number of segments, and not with the number of tickets.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost::Message as _;
use proto_api::v1::Refusal;
use records::Query;
use requests::errors::internal;
use service_kit::{Entity as _, Order, Scan, Snapshot, Stored};

use crate::criteria::{AudienceCache, Criteria, KeyedAudience};
use crate::entities::{
    Dimension, SEGMENT_DIGITS, SEGMENT_MARK, follower_prefix, mention_prefix, mentions_key,
};
use crate::stored::{Followers, Notification, TicketPage, TicketRecord};
use crate::v1::{Ticket, TicketStatus};

/// The number of tickets that are examined to fill one page, or to count one view, in one cell.
pub(crate) const READS_MAX: usize = 1_000;
/// The size at which an answer takes no further ticket, so that it fits a peer call.
pub const ANSWER_BYTES: usize = service_kit::PEER_PAYLOAD_BYTES_MAX / 2;
/// The number of tickets that are read from a range in order to sort them differently.
const SORTED_MAX: u32 = 500;
/// The largest step in which a range is read. The first step is one ticket.
const STEP_MAX: u32 = 64;

/// Returns a scan of the tickets under an index prefix, from the highest position.
fn descending(prefix: &str, limit: u32) -> Scan {
    Scan { reverse: true, limit, ..Scan::prefix(TicketRecord::KIND, Order::IndexKey, prefix) }
}

/// The tickets of one dimension and status that have the same audience, apart from who is involved.
pub(crate) struct Segment {
    /// The prefix of their index keys, which the position follows.
    pub(crate) prefix: String,
    /// The ticket with the highest position.
    pub(crate) sample: Ticket,
    pub(crate) audience: KeyedAudience,
}

/// Returns the segments that have tickets, with one lookup for each.
pub(crate) fn segments(records: &Snapshot, status_prefix: &str) -> Result<Vec<Segment>, Refusal> {
    let start = format!("{status_prefix}{SEGMENT_MARK}");
    let mut scan = descending(&start, 1);
    let mut found = Vec::new();
    while let Some(record) = records.0.query(&Query::Scan(scan.clone())).records.pop() {
        let key = record.index_keys.iter().find(|key| key.starts_with(&start));
        let prefix = key.and_then(|key| key.get(..start.len() + SEGMENT_DIGITS));
        let prefix = prefix.ok_or_else(|| internal("a ticket has a malformed index key"))?;
        let sample = Stored::<TicketRecord>::decode(&record)?.value;
        scan.end = prefix.to_owned();
        found.push(Segment {
            prefix: prefix.to_owned(),
            audience: KeyedAudience::new(sample.audience()),
            sample: sample.ticket.unwrap_or_default(),
        });
    }
    Ok(found)
}

/// Reads the tickets under an index prefix on demand, by descending position.
pub(crate) struct TicketRange {
    loaded: VecDeque<TicketRecord>,
    remaining: Option<Scan>,
}

impl TicketRange {
    /// Starts below the position `token`, or at the top if it is empty.
    pub(crate) fn new(prefix: &str, token: &str) -> Self {
        let mut scan = descending(prefix, 1);
        if !token.is_empty() {
            scan.end = format!("{prefix}{token}");
        }
        Self { loaded: VecDeque::new(), remaining: Some(scan) }
    }

    pub(crate) fn read(&mut self, records: &Snapshot) -> Result<Option<TicketRecord>, Refusal> {
        if self.loaded.is_empty()
            && let Some(mut scan) = self.remaining.take()
        {
            let page = records.scan::<TicketRecord>(scan.clone())?;
            self.loaded.extend(page.items.into_iter().map(|stored| stored.value));
            scan.cursor = page.next_cursor;
            scan.limit = (scan.limit * 2).min(STEP_MAX);
            self.remaining = (!scan.cursor.is_empty()).then_some(scan);
        }
        Ok(self.loaded.pop_front())
    }
}

/// Returns the prefixes of the tickets that a user may see in a segment that is hidden from them.
fn involvement_prefixes(user: &str, status: TicketStatus) -> [String; 2] {
    [Dimension::Assignee(user), Dimension::Involved(user)]
        .map(|dimension| dimension.status_prefix(status))
}

/// Returns the most recently updated tickets of a status that a user is involved in.
pub(crate) fn involving(
    records: &Snapshot,
    user: &str,
    status: TicketStatus,
) -> Result<Vec<TicketRecord>, Refusal> {
    let mut found = Vec::new();
    for prefix in involvement_prefixes(user, status) {
        let page = records.scan::<TicketRecord>(descending(&prefix, SORTED_MAX))?;
        found.extend(page.items.into_iter().map(|stored| stored.value));
    }
    Ok(found)
}

/// Returns the tickets of the caller's newest mentions, or those that they follow. Returns `None` if the
/// filter asks for neither.
pub(crate) fn personal(
    records: &Snapshot,
    criteria: &Criteria<'_>,
) -> Result<Option<Vec<TicketRecord>>, Refusal> {
    let newest = |kind: &str, prefix: String| Scan {
        reverse: true,
        limit: SORTED_MAX,
        ..Scan::prefix(kind, Order::IndexKey, &prefix)
    };
    let ids: BTreeSet<String> = if criteria.filter.mentioned {
        let scan = newest(Notification::KIND, mention_prefix(&criteria.user));
        let mentions = records.scan::<Notification>(scan)?.items.into_iter();
        mentions.filter_map(|stored| Some(stored.value.notification?.ticket_id)).collect()
    } else if criteria.filter.followed {
        let scan = newest(Followers::KIND, follower_prefix(&criteria.user));
        let followed = records.scan::<Followers>(scan)?.items.into_iter();
        followed.map(|stored| stored.value.ticket_id).collect()
    } else {
        return Ok(None);
    };
    let mut found = Vec::new();
    for id in ids {
        found.extend(records.get::<TicketRecord>(&id)?.map(|stored| stored.value));
    }
    Ok(Some(found))
}

/// Returns the users that a ticket's notes have mentioned in the last 30 days.
pub fn mentioned_in(records: &Snapshot, ticket_id: &str) -> Result<Vec<String>, Refusal> {
    let mentions = records.scan::<Notification>(mentions_scan(ticket_id))?.items;
    let users = mentions.into_iter().flat_map(|stored| stored.value.users);
    Ok(Vec::from_iter(BTreeSet::from_iter(users)))
}

/// Returns a scan of the notifications for a ticket's newest mentions.
pub fn mentions_scan(ticket_id: &str) -> Scan {
    let scan = Scan::index_key(Notification::KIND, &mentions_key(ticket_id));
    Scan { reverse: true, limit: SORTED_MAX, ..scan }
}

/// Merges index ranges and single tickets by position.
struct Merge<'a> {
    records: &'a Snapshot,
    criteria: &'a Criteria<'a>,
    token: &'a str,
    audiences: AudienceCache,
    ranges: Vec<TicketRange>,
    /// The next ticket of each range and the single tickets, by position and the range's number.
    heads: BTreeMap<(String, Option<usize>), TicketRecord>,
}

impl Merge<'_> {
    /// Adds a range that is in the order of the list.
    fn add_range(&mut self, prefix: &str) -> Result<(), Refusal> {
        self.ranges.push(TicketRange::new(prefix, self.token));
        self.advance(self.ranges.len() - 1)
    }

    fn advance(&mut self, range: usize) -> Result<(), Refusal> {
        if let Some(record) = self.ranges[range].read(self.records)? {
            let position = self.criteria.order().position(record.ticket());
            self.heads.insert((position, Some(range)), record);
        }
        Ok(())
    }

    fn add_tickets(&mut self, tickets: Vec<TicketRecord>) {
        for record in tickets {
            let position = self.criteria.order().position(record.ticket());
            let is_on_earlier_page = !self.token.is_empty() && position.as_str() >= self.token;
            if !is_on_earlier_page && self.criteria.passes(record.ticket()) {
                self.heads.insert((position, None), record);
            }
        }
    }

    fn add_status(&mut self, status: TicketStatus) -> Result<(), Refusal> {
        let criteria = self.criteria;
        let order = criteria.order();
        let Some(narrow) = criteria.dimension(status) else {
            return self.add_dimension(order, status);
        };
        if order == Dimension::All {
            return self.add_dimension(narrow, status);
        }
        // The narrow dimension is in another order, so it helps only if it is small.
        let scan = descending(&narrow.status_prefix(status), SORTED_MAX);
        let page = self.records.scan::<TicketRecord>(scan)?;
        if !page.next_cursor.is_empty() {
            return self.add_dimension(order, status);
        }
        self.add_tickets(page.items.into_iter().map(|stored| stored.value).collect());
        Ok(())
    }

    /// Adds the ranges of a dimension that is in the order of the list.
    fn add_dimension(
        &mut self,
        dimension: Dimension<'_>,
        status: TicketStatus,
    ) -> Result<(), Refusal> {
        let criteria = self.criteria;
        let prefix = dimension.status_prefix(status);
        if !dimension.has_segments() {
            return self.add_range(&prefix);
        }
        let mut has_hidden = false;
        for segment in segments(self.records, &prefix)? {
            if !criteria.may_pass_in_segment(&segment.sample) {
                continue;
            }
            let audience = &segment.audience;
            if self.audiences.admits_uninvolved(criteria.policy, criteria.caller, audience) {
                self.add_range(&segment.prefix)?;
            } else {
                has_hidden = true;
            }
        }
        if has_hidden && criteria.order() == Dimension::All {
            for prefix in involvement_prefixes(&criteria.user, status) {
                self.add_range(&prefix)?;
            }
        } else if has_hidden {
            let tickets = involving(self.records, &criteria.user, status)?;
            self.add_tickets(tickets);
        }
        Ok(())
    }
}

/// Returns up to `size` selected tickets from below the position `token`.
pub fn page(
    records: &Snapshot,
    criteria: &Criteria<'_>,
    token: &str,
    size: usize,
) -> Result<TicketPage, Refusal> {
    let mut merge = Merge {
        records,
        criteria,
        token,
        audiences: AudienceCache::default(),
        ranges: Vec::new(),
        heads: BTreeMap::new(),
    };
    if let Some(tickets) = personal(records, criteria)? {
        merge.add_tickets(tickets);
    } else {
        for status in criteria.statuses() {
            merge.add_status(status)?;
        }
    }
    let mut page = TicketPage::default();
    let mut bytes = 0;
    for _ in 0..READS_MAX {
        let Some(((position, range), record)) = merge.heads.pop_last() else { break };
        if let Some(range) = range {
            merge.advance(range)?;
        }
        // A ticket can be both in a segment and among those that the caller is involved in.
        if position != page.frontier && criteria.contains(&record) {
            bytes += record.encoded_len();
            page.tickets.push(record);
        }
        page.frontier = position;
        if page.tickets.len() >= size || bytes >= ANSWER_BYTES {
            break;
        }
    }
    if merge.heads.is_empty() {
        page.frontier.clear();
    }
    Ok(page)
}
