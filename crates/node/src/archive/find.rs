//! Searches a cell's archive, falling back to peers when the local archive is incomplete.
//!
//! Only an archive that has verified all evicted ranges can serve a page. Each damaged record on
//! the page is looked up in the other archives. If none has it, the record is reported as lost, or
//! counted as damaged while repair is still looking for it.
//!
//! Lookup by conversation ID is in `read`. Authorization is in the `api` crate.

use std::cmp::Reverse;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::iter;
use pb::raft::v1::{ArchiveFindRequest, ArchiveFound, ArchiveLost, forward_answer, forward_call};
use ports::{Archive as _, ArchiveBy, ArchiveError, ArchivePage, ArchivePlace, ArchiveQuery};
use store::archive::{Found, Lost, PAGE_BYTES_MAX, Page, PageToken, Record, Within};
use tokio::time::{Instant, timeout_at};

use super::CellArchive;
use super::ask::ASK_WAIT;
use super::record::of_bytes;

/// Maximum number of damaged records of a page that are fetched concurrently. Each is a few
/// kilobytes.
const FILLS_AT_ONCE: usize = 8;
/// How long to wait for a better page from a peer when a usable one is already available. This is
/// about one round trip around the world.
const BETTER_WAIT: Duration = Duration::from_millis(300);
/// Timeout for fetching the damaged records of a page. Records that arrive later are omitted.
const FILL_WAIT: Duration = Duration::from_secs(1);

/// One page of search results from a single archive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Read {
    /// The readable records.
    records: Vec<Bytes>,
    /// The unreadable records, in page order.
    lost: Vec<Lost>,
    /// Number of unreadable records whose ID is unknown.
    nameless: u32,
    next: Option<ArchivePlace>,
    /// True if the archive has verified every evicted range that it retains.
    complete: bool,
}

impl Read {
    fn damaged(&self) -> u32 {
        let named = u32::try_from(self.lost.len()).unwrap_or(u32::MAX);
        named.saturating_add(self.nameless)
    }

    /// Returns a key for comparing pages of the same query, where higher is better.
    ///
    /// The page with fewer damaged records wins. If records are lost (`lossy`), the page that knows
    /// of more records wins first, because a rebuilt index no longer lists the lost ones.
    fn rank(&self, lossy: bool) -> (usize, Reverse<u32>) {
        let damaged = self.damaged();
        let known = self.records.len() + damaged as usize;
        (if lossy { known } else { 0 }, Reverse(damaged))
    }

    /// Builds the final page: inserts records recovered from other archives at their positions and
    /// lists the IDs of lost records.
    fn filled(self, found: Vec<(Lost, Elsewhere)>) -> ArchivePage {
        let mut damaged = self.damaged();
        let mut lost = Vec::new();
        let mut bytes: usize = self.records.iter().map(Bytes::len).sum();
        let mut found = found.into_iter().peekable();
        let mut records = Vec::new();
        let places = self.records.len();
        let rest = self.records.into_iter().map(Some).chain([None]);
        for (place, record) in (0..=places).zip(rest) {
            while let Some((which, other)) = found.next_if(|(lost, _)| lost.before <= place) {
                match other {
                    Elsewhere::Lost => lost.push(which.conversation),
                    Elsewhere::Another => {}
                    // The record would exceed the size limit of a node-to-node response.
                    Elsewhere::Found(other) if bytes + other.len() > PAGE_BYTES_MAX => continue,
                    Elsewhere::Found(other) => {
                        bytes += other.len();
                        records.push(other);
                    }
                }
                damaged -= 1;
            }
            records.extend(record);
        }
        ArchivePage {
            records,
            damaged,
            lost,
            next: self.next,
        }
    }
}

/// Result of looking up a damaged record in the other archives.
#[derive(Debug, PartialEq, Eq)]
enum Elsewhere {
    Found(Bytes),
    /// The record does not match the query. It was listed only because of a hash collision in the
    /// index.
    Another,
    /// No archive can read the record.
    Lost,
}

impl From<Read> for ArchiveFound {
    fn from(read: Read) -> Self {
        let named = |lost: &Lost| ArchiveLost {
            conversation: lost.conversation,
            before: u32::try_from(lost.before).unwrap_or(u32::MAX),
        };
        Self {
            damaged: read.damaged(),
            lost: read.lost.iter().map(named).collect(),
            records: read.records,
            next: read.next.map_or_else(Bytes::new, written),
            complete: read.complete,
        }
    }
}

impl From<ArchiveFound> for Read {
    fn from(found: ArchiveFound) -> Self {
        let named = |lost: &ArchiveLost| Lost {
            conversation: lost.conversation,
            before: lost.before as usize,
        };
        let lost: Vec<Lost> = found.lost.iter().map(named).collect();
        let names = u32::try_from(lost.len()).unwrap_or(u32::MAX);
        Self {
            records: found.records,
            nameless: found.damaged.saturating_sub(names),
            lost,
            next: place(&found.next),
            complete: found.complete,
        }
    }
}

impl CellArchive {
    /// Returns one page of results from the local archive if it is complete, or else from a peer
    /// with a complete archive. An incomplete archive cannot be used, because its page would
    /// silently omit records. If pages contain damaged records, the best page is used.
    pub(super) async fn search(&self, query: ArchiveQuery) -> Result<ArchivePage, ArchiveError> {
        let upto = self.left_upto().0;
        let (mut best, reason) = match self.find_here(&query, upto).await {
            Ok(read) if read.complete => (Some(read), String::new()),
            Ok(_) => (None, "this node's archive is incomplete".to_owned()),
            Err(error) => (None, error.to_string()),
        };
        let lossy = self.shared.checked.lock().losses().count() > 0;
        let is_whole = |best: &Option<Read>| {
            let whole = best.as_ref().is_some_and(|best| best.damaged() == 0);
            whole && !lossy
        };
        if !is_whole(&best) {
            let request = forward_call::Request::ArchiveFind(asked(query.clone(), upto));
            let mut asked = self.ask_peers(&request);
            let begun = Instant::now();
            let until = |best: &Option<Read>| match best {
                Some(_) => begun + BETTER_WAIT,
                None => begun + ASK_WAIT,
            };
            while !is_whole(&best)
                && let Ok(Some(answer)) = timeout_at(until(&best), asked.next()).await
            {
                let Some(forward_answer::Response::ArchiveFound(found)) = answer else {
                    continue;
                };
                let theirs = Read::from(found);
                let better = |best: &Read| theirs.rank(lossy) > best.rank(lossy);
                if theirs.complete && best.as_ref().is_none_or(better) {
                    best = Some(theirs);
                }
            }
        }
        let best = best.ok_or(ArchiveError::Unreachable { reason })?;
        let found = self.find_lost(&query, &best.lost).await;
        Ok(best.filled(found))
    }

    /// Looks up each damaged record of a page in all archives.
    async fn find_lost(&self, query: &ArchiveQuery, lost: &[Lost]) -> Vec<(Lost, Elsewhere)> {
        let deadline = Instant::now() + FILL_WAIT;
        let cell = self.shared.cell.0;
        let one = |lost: Lost| async move {
            let found = self.conversation(cell, lost.conversation);
            let blob = match timeout_at(deadline, found).await.ok()? {
                Err(ArchiveError::Lost) => return Some((lost, Elsewhere::Lost)),
                found => found.ok()??,
            };
            let record = of_bytes(blob)?;
            let found = match is_of(query, &record) {
                true => Elsewhere::Found(record.blob),
                false => Elsewhere::Another,
            };
            Some((lost, found))
        };
        let found = iter(lost.iter().copied()).map(one).buffered(FILLS_AT_ONCE);
        found.filter_map(std::future::ready).collect().await
    }

    /// Reads one page of results from the local archive.
    pub(super) async fn find_here(
        &self,
        query: &ArchiveQuery,
        upto: u64,
    ) -> Result<Read, store::archive::ArchiveError> {
        let page = Page {
            after: query.after.map(token),
            records_max: query.size,
        };
        let within = Within {
            cell: Some(self.shared.cell.0),
            closed_ms: query.from_ms..=query.to_ms.saturating_sub(1),
        };
        let store = &self.shared.of.store;
        let before = self.standing(upto);
        let found = match &query.by {
            ArchiveBy::Customer(key) => store.by_customer(key, within, page).await,
            ArchiveBy::Agent(agent) => store.by_agent(agent, within, page).await,
            ArchiveBy::Time => store.by_time(within, page).await,
        };
        let Found {
            records,
            damaged,
            next,
        } = found?;
        Ok(Read {
            records: records.into_iter().map(|record| record.blob).collect(),
            lost: damaged,
            nameless: 0,
            next: next.map(place_of),
            complete: self.standing(upto).if_before(before).complete,
        })
    }
}

/// Returns true if the record matches the query's customer or agent.
fn is_of(query: &ArchiveQuery, record: &Record) -> bool {
    match &query.by {
        ArchiveBy::Customer(key) => record.customer == *key,
        ArchiveBy::Agent(agent) => record.agents.iter().any(|name| name == agent),
        ArchiveBy::Time => true,
    }
}

/// Converts a query into a request for a peer.
fn asked(query: ArchiveQuery, upto: u64) -> ArchiveFindRequest {
    let (customer, agent) = match query.by {
        ArchiveBy::Customer(key) => (key, String::new()),
        ArchiveBy::Agent(agent) => (Bytes::new(), agent),
        ArchiveBy::Time => (Bytes::new(), String::new()),
    };
    ArchiveFindRequest {
        customer,
        agent,
        from_ms: query.from_ms,
        to_ms: query.to_ms,
        after: query.after.map_or_else(Bytes::new, written),
        size: u32::try_from(query.size).unwrap_or(u32::MAX),
        upto,
    }
}

/// Converts a page cursor into the store's page token for a single cell.
fn token(place: ArchivePlace) -> PageToken {
    PageToken {
        closed_ms: place.closed_ms,
        conversation: place.conversation,
        cell: 0,
    }
}

fn place_of(token: PageToken) -> ArchivePlace {
    ArchivePlace {
        closed_ms: token.closed_ms,
        conversation: token.conversation,
    }
}

/// Serializes a page cursor for node-to-node messages, where empty bytes mean no cursor.
fn written(place: ArchivePlace) -> Bytes {
    Bytes::copy_from_slice(&token(place).to_bytes())
}

fn place(written: &[u8]) -> Option<ArchivePlace> {
    PageToken::from_bytes(written).map(place_of)
}

/// Converts a peer's request into a query.
pub(super) fn query(asked: &ArchiveFindRequest) -> ArchiveQuery {
    let by = match (asked.customer.is_empty(), asked.agent.is_empty()) {
        (false, _) => ArchiveBy::Customer(asked.customer.clone()),
        (true, false) => ArchiveBy::Agent(asked.agent.clone()),
        (true, true) => ArchiveBy::Time,
    };
    ArchiveQuery {
        by,
        from_ms: asked.from_ms,
        to_ms: asked.to_ms,
        after: place(&asked.after),
        size: asked.size as usize,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_round_trips_through_a_peer_request() {
        let by = [
            ArchiveBy::Customer(Bytes::from_static(b"web\0zoe")),
            ArchiveBy::Agent("ana".to_owned()),
            ArchiveBy::Time,
        ];
        let after = ArchivePlace {
            closed_ms: 8,
            conversation: 3,
        };
        for (by, after) in by.into_iter().zip([None, Some(after), None]) {
            let whole = ArchiveQuery {
                by,
                from_ms: 5,
                to_ms: 9,
                after,
                size: 7,
            };
            assert_eq!(query(&asked(whole.clone(), 3)), whole);
        }
    }

    fn lost(conversation: u64, before: usize) -> Lost {
        Lost {
            conversation,
            before,
        }
    }

    #[test]
    fn recovered_records_keep_their_position_and_the_rest_are_counted() {
        let blob = |text: &'static str| Bytes::from_static(text.as_bytes());
        let page = Read {
            records: vec![blob("b"), blob("d")],
            lost: vec![lost(5, 0), lost(4, 1), lost(3, 1), lost(1, 2), lost(0, 2)],
            nameless: 1,
            ..Read::default()
        };
        let same = Read::from(ArchiveFound::from(page.clone()));
        assert_eq!(same, page, "the page should round-trip through a peer response");
        let found = vec![
            (lost(5, 0), Elsewhere::Found(blob("a"))),
            (lost(4, 1), Elsewhere::Lost),
            (lost(3, 1), Elsewhere::Another),
            (lost(1, 2), Elsewhere::Found(blob("e"))),
        ];
        let filled = page.filled(found);
        assert_eq!(filled.records, [blob("a"), blob("b"), blob("d"), blob("e")]);
        assert_eq!(filled.lost, [4]);
        assert_eq!(filled.damaged, 2, "one record is not recovered yet and one has no ID");
    }

    #[test]
    fn page_stays_within_the_response_size_limit() {
        let page = Read {
            records: vec![Bytes::from(vec![0; PAGE_BYTES_MAX])],
            lost: vec![lost(5, 0)],
            ..Read::default()
        };
        let found = Elsewhere::Found(Bytes::from_static(b"a"));
        let filled = page.filled(vec![(lost(5, 0), found)]);
        assert_eq!((filled.records.len(), filled.damaged), (1, 1));
    }
}
