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
use ports::{Archive as _, ArchiveCursor, ArchiveError, ArchiveFilter, ArchivePage, ArchiveQuery};
use proto_internal::raft::v1::{ArchiveDamagedRecord, ArchiveFindRequest, ArchiveFindResponse};
use storage::archive::{
    ArchiveRecord, PAGE_BYTES_MAX, PageRequest, PageToken, SearchResults, SearchScope,
    UnreadableRecord,
};
use tokio::time::{Instant, timeout_at};

use super::CellArchive;
use super::peer_rpc::PEER_CALL_TIMEOUT;
use super::record::decode_record;

/// Maximum number of damaged records of a page that are fetched concurrently. Each is a few
/// kilobytes.
const RECOVERY_CONCURRENCY: usize = 8;
/// How long to wait for a peer's page with fewer damaged records when a usable page is already
/// available. This is about one round trip around the world.
const BETTER_PAGE_WAIT: Duration = Duration::from_millis(300);
/// Timeout for fetching the damaged records of a page. Records that arrive later are omitted.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(1);

/// One page of search results from a single archive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct SearchPage {
    /// The readable records.
    records: Vec<Bytes>,
    /// The unreadable records, in page order.
    lost: Vec<UnreadableRecord>,
    /// Number of unreadable records whose ID is unknown.
    unidentified: u32,
    next: Option<ArchiveCursor>,
    /// True if the archive has verified its copy of all conversations that it should retain, so the
    /// page omits none silently.
    complete: bool,
}

impl SearchPage {
    fn damaged(&self) -> u32 {
        let named = u32::try_from(self.lost.len()).unwrap_or(u32::MAX);
        named.saturating_add(self.unidentified)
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
    fn with_recovered(self, found: Vec<(UnreadableRecord, RecoveryResult)>) -> ArchivePage {
        let mut damaged = self.damaged();
        let mut lost = Vec::new();
        let mut bytes: usize = self.records.iter().map(Bytes::len).sum();
        let mut found = found.into_iter().peekable();
        let mut records = Vec::new();
        let record_count = self.records.len();
        let rest = self.records.into_iter().map(Some).chain([None]);
        for (cursor, record) in (0..=record_count).zip(rest) {
            while let Some((which, other)) =
                found.next_if(|(lost, _)| lost.preceding_records <= cursor)
            {
                match other {
                    RecoveryResult::Lost => lost.push(which.conversation),
                    RecoveryResult::NoMatch => {}
                    // The record would exceed the size limit of a node-to-node response.
                    RecoveryResult::Found(other) if bytes + other.len() > PAGE_BYTES_MAX => {
                        continue;
                    }
                    RecoveryResult::Found(other) => {
                        bytes += other.len();
                        records.push(other);
                    }
                }
                damaged -= 1;
            }
            records.extend(record);
        }
        ArchivePage { records, damaged, lost, next: self.next }
    }
}

/// Result of looking up a damaged record in the other archives.
#[derive(Debug, PartialEq, Eq)]
enum RecoveryResult {
    Found(Bytes),
    /// The record does not match the query. It was listed only because of a hash collision in the
    /// index.
    NoMatch,
    /// No archive can read the record.
    Lost,
}

impl From<SearchPage> for ArchiveFindResponse {
    fn from(read: SearchPage) -> Self {
        let named = |lost: &UnreadableRecord| ArchiveDamagedRecord {
            conversation: lost.conversation,
            before: u32::try_from(lost.preceding_records).unwrap_or(u32::MAX),
        };
        Self {
            damaged: read.damaged(),
            damaged_records: read.lost.iter().map(named).collect(),
            records: read.records,
            next: read.next.map_or_else(Bytes::new, cursor_bytes),
            complete: read.complete,
        }
    }
}

impl From<ArchiveFindResponse> for SearchPage {
    fn from(found: ArchiveFindResponse) -> Self {
        let named = |lost: &ArchiveDamagedRecord| UnreadableRecord {
            conversation: lost.conversation,
            preceding_records: lost.before as usize,
        };
        let lost: Vec<UnreadableRecord> = found.damaged_records.iter().map(named).collect();
        let names = u32::try_from(lost.len()).unwrap_or(u32::MAX);
        Self {
            records: found.records,
            unidentified: found.damaged.saturating_sub(names),
            lost,
            next: cursor(&found.next),
            complete: found.complete,
        }
    }
}

impl CellArchive {
    /// Returns one page of results from the local archive if it is complete, or else from a peer
    /// with a complete archive. An incomplete archive cannot be used, because its page would
    /// silently omit records. If pages contain damaged records, the best page is used.
    pub(super) async fn search(&self, query: ArchiveQuery) -> Result<ArchivePage, ArchiveError> {
        let upto = self.evicted_upto().0;
        let (mut best, reason) = match self.search_local(&query, upto).await {
            Ok(read) if read.complete => (Some(read), String::new()),
            Ok(_) => (None, "this node's archive is incomplete".to_owned()),
            Err(error) => (None, error.to_string()),
        };
        let lossy = self.shared.verified.lock().losses().count() > 0;
        let is_intact = |best: &Option<SearchPage>| {
            let whole = best.as_ref().is_some_and(|best| best.damaged() == 0);
            whole && !lossy
        };
        if !is_intact(&best) {
            let request = peer_query(query.clone(), upto);
            let mut asked = self.call_peers(&request);
            let started = Instant::now();
            let until = |best: &Option<SearchPage>| match best {
                Some(_) => started + BETTER_PAGE_WAIT,
                None => started + PEER_CALL_TIMEOUT,
            };
            while !is_intact(&best)
                && let Ok(Some(answer)) = timeout_at(until(&best), asked.next()).await
            {
                let Some(found) = answer else {
                    continue;
                };
                let peer_page = SearchPage::from(found);
                let better = |best: &SearchPage| peer_page.rank(lossy) > best.rank(lossy);
                if peer_page.complete && best.as_ref().is_none_or(better) {
                    best = Some(peer_page);
                }
            }
        }
        let best = best.ok_or(ArchiveError::Unreachable { reason })?;
        let found = self.recover_damaged(&query, &best.lost).await;
        Ok(best.with_recovered(found))
    }

    /// Looks up each damaged record of a page in all archives.
    async fn recover_damaged(
        &self,
        query: &ArchiveQuery,
        lost: &[UnreadableRecord],
    ) -> Vec<(UnreadableRecord, RecoveryResult)> {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        let cell = self.shared.cell.0;
        let one = |lost: UnreadableRecord| async move {
            let found = self.conversation(cell, lost.conversation);
            let blob = match timeout_at(deadline, found).await.ok()? {
                Err(ArchiveError::Lost) => return Some((lost, RecoveryResult::Lost)),
                found => found.ok()??,
            };
            let record = decode_record(blob)?;
            let found = if matches_query(query, &record) {
                RecoveryResult::Found(record.blob)
            } else {
                RecoveryResult::NoMatch
            };
            Some((lost, found))
        };
        let found = iter(lost.iter().copied()).map(one).buffered(RECOVERY_CONCURRENCY);
        found.filter_map(std::future::ready).collect().await
    }

    /// Reads one page of results from the local archive.
    pub(super) async fn search_local(
        &self,
        query: &ArchiveQuery,
        upto: u64,
    ) -> Result<SearchPage, storage::archive::ArchiveError> {
        let page = PageRequest { after: query.after.map(token), records_max: query.size };
        let within = SearchScope {
            cell: Some(self.shared.cell.0),
            closed_ms: query.from_ms..=query.to_ms.saturating_sub(1),
        };
        let store = &self.shared.node_archive.store;
        let before = self.coverage(upto);
        let found = match &query.by {
            ArchiveFilter::Customer(key) => store.by_customer(key, within, page).await,
            ArchiveFilter::Agent(agent) => store.by_agent(agent, within, page).await,
            ArchiveFilter::Time => store.by_time(within, page).await,
        };
        let SearchResults { records, damaged, next } = found?;
        Ok(SearchPage {
            records: records.into_iter().map(|record| record.blob).collect(),
            lost: damaged,
            unidentified: 0,
            next: next.map(cursor_from_token),
            complete: self.coverage(upto).and_earlier(before).complete,
        })
    }
}

/// Returns true if the record matches the query's customer or agent.
fn matches_query(query: &ArchiveQuery, record: &ArchiveRecord) -> bool {
    match &query.by {
        ArchiveFilter::Customer(key) => record.customer == *key,
        ArchiveFilter::Agent(agent) => record.agents.iter().any(|name| name == agent),
        ArchiveFilter::Time => true,
    }
}

/// Converts a query into a request for a peer.
fn peer_query(query: ArchiveQuery, upto: u64) -> ArchiveFindRequest {
    let (customer, agent) = match query.by {
        ArchiveFilter::Customer(key) => (key, String::new()),
        ArchiveFilter::Agent(agent) => (Bytes::new(), agent),
        ArchiveFilter::Time => (Bytes::new(), String::new()),
    };
    ArchiveFindRequest {
        customer,
        agent,
        from_ms: query.from_ms,
        to_ms: query.to_ms,
        after: query.after.map_or_else(Bytes::new, cursor_bytes),
        size: u32::try_from(query.size).unwrap_or(u32::MAX),
        upto,
    }
}

/// Converts a page cursor into the store's page token for a single cell.
fn token(cursor: ArchiveCursor) -> PageToken {
    PageToken { closed_ms: cursor.closed_ms, conversation: cursor.conversation, cell: 0 }
}

fn cursor_from_token(token: PageToken) -> ArchiveCursor {
    ArchiveCursor { closed_ms: token.closed_ms, conversation: token.conversation }
}

/// Serializes a page cursor for node-to-node messages, where empty bytes mean no cursor.
fn cursor_bytes(cursor: ArchiveCursor) -> Bytes {
    Bytes::copy_from_slice(&token(cursor).to_bytes())
}

fn cursor(cursor_bytes: &[u8]) -> Option<ArchiveCursor> {
    PageToken::from_bytes(cursor_bytes).map(cursor_from_token)
}

/// Converts a peer's request into a query.
pub(super) fn query(peer_query: &ArchiveFindRequest) -> ArchiveQuery {
    let by = match (peer_query.customer.is_empty(), peer_query.agent.is_empty()) {
        (false, _) => ArchiveFilter::Customer(peer_query.customer.clone()),
        (true, false) => ArchiveFilter::Agent(peer_query.agent.clone()),
        (true, true) => ArchiveFilter::Time,
    };
    ArchiveQuery {
        by,
        from_ms: peer_query.from_ms,
        to_ms: peer_query.to_ms,
        after: cursor(&peer_query.after),
        size: peer_query.size as usize,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_round_trips_through_a_peer_request() {
        let by = [
            ArchiveFilter::Customer(Bytes::from_static(b"web\0zoe")),
            ArchiveFilter::Agent("ana".to_owned()),
            ArchiveFilter::Time,
        ];
        let after = ArchiveCursor { closed_ms: 8, conversation: 3 };
        for (by, after) in by.into_iter().zip([None, Some(after), None]) {
            let whole = ArchiveQuery { by, from_ms: 5, to_ms: 9, after, size: 7 };
            assert_eq!(query(&peer_query(whole.clone(), 3)), whole);
        }
    }

    fn lost(conversation: u64, preceding_records: usize) -> UnreadableRecord {
        UnreadableRecord { conversation, preceding_records }
    }

    #[test]
    fn recovered_records_keep_their_position_and_the_rest_are_counted() {
        let blob = |text: &'static str| Bytes::from_static(text.as_bytes());
        let page = SearchPage {
            records: vec![blob("b"), blob("d")],
            lost: vec![lost(5, 0), lost(4, 1), lost(3, 1), lost(1, 2), lost(0, 2)],
            unidentified: 1,
            ..SearchPage::default()
        };
        let same = SearchPage::from(ArchiveFindResponse::from(page.clone()));
        assert_eq!(same, page, "the page should round-trip through a peer response");
        let found = vec![
            (lost(5, 0), RecoveryResult::Found(blob("a"))),
            (lost(4, 1), RecoveryResult::Lost),
            (lost(3, 1), RecoveryResult::NoMatch),
            (lost(1, 2), RecoveryResult::Found(blob("e"))),
        ];
        let filled = page.with_recovered(found);
        assert_eq!(filled.records, [blob("a"), blob("b"), blob("d"), blob("e")]);
        assert_eq!(filled.lost, [4]);
        assert_eq!(filled.damaged, 2, "one record is not recovered yet and one has no ID");
    }

    #[test]
    fn page_stays_within_the_response_size_limit() {
        let page = SearchPage {
            records: vec![Bytes::from(vec![0; PAGE_BYTES_MAX])],
            lost: vec![lost(5, 0)],
            ..SearchPage::default()
        };
        let found = RecoveryResult::Found(Bytes::from_static(b"a"));
        let filled = page.with_recovered(vec![(lost(5, 0), found)]);
        assert_eq!((filled.records.len(), filled.damaged), (1, 1));
    }
}
