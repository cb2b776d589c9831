//! The archive's read API.
//!
//! Every response is bounded in size, and a damaged record is reported but never served. `lookup`
//! finds and merges the index entries.

use super::Archive;
use super::index::entries::{IndexHit, IndexTable, customer_hash, name_hash};
use super::index::lookup::{Direction, IndexQuery};
use super::reader::{ReadOutcome, RecordReader, group_copies};
use super::types::{
    ArchiveError, ArchiveRecord, ChainError, HASHED_BYTES_MAX, HASHES_MAX, Hash16, PAGE_BYTES_MAX,
    PAGE_RECORDS_MAX, PageRequest, PageToken, RangeDigest, RecordHash, RecordHashPage,
    SealOrderPage, SealPosition, SearchResults, SearchScope, UnreadableRecord, chain_step,
};

impl Archive {
    /// Returns the record of a conversation, or `None` if it is not in this archive.
    pub async fn get(
        &self,
        cell: u32,
        conversation: u64,
    ) -> Result<Option<ArchiveRecord>, ArchiveError> {
        let _locations = self.core.locations.read().await;
        let query = IndexQuery::for_conversation(cell, conversation);
        let hits = self.core.look_up(vec![query]).await?.pop().unwrap_or_default();
        match RecordReader::new(self.core.clone()).read_any_copy(&hits).await? {
            ReadOutcome::Intact(stored) => Ok(Some(stored.record)),
            ReadOutcome::Absent => Ok(None),
            ReadOutcome::Damaged(damage) => {
                Err(ArchiveError::Damaged { cell, conversation, damage })
            }
        }
    }

    /// Returns a page of a customer's conversations, newest first. `customer` is the key stored
    /// with each record.
    pub async fn by_customer(
        &self,
        customer: &[u8],
        scope: SearchScope,
        page: PageRequest,
    ) -> Result<SearchResults, ArchiveError> {
        let hash = Some(customer_hash(customer));
        let query = newest_first_query(IndexTable::Customer, hash, scope, page);
        self.search_page(query, |record| record.customer == customer).await
    }

    /// Returns a page of the conversations, newest first, whose customer key has a SHA-256 that
    /// starts with `hash`. They can belong to more than one customer.
    pub async fn by_customer_hash(
        &self,
        hash: [u8; 8],
        scope: SearchScope,
        page: PageRequest,
    ) -> Result<SearchResults, ArchiveError> {
        let query = newest_first_query(IndexTable::Customer, Some(hash), scope, page);
        self.search_page(query, |_| true).await
    }

    /// Returns a page of conversations by close time, newest first.
    pub async fn by_time(
        &self,
        scope: SearchScope,
        page: PageRequest,
    ) -> Result<SearchResults, ArchiveError> {
        let query = newest_first_query(IndexTable::Time, None, scope, page);
        self.search_page(query, |_| true).await
    }

    /// Returns a page of the conversations that were assigned to `agent`, newest first.
    pub async fn by_agent(
        &self,
        agent: &str,
        scope: SearchScope,
        page: PageRequest,
    ) -> Result<SearchResults, ArchiveError> {
        let hash = Some(name_hash(agent.as_bytes()));
        let query = newest_first_query(IndexTable::Agent, hash, scope, page);
        let involves_agent =
            |record: &ArchiveRecord| record.agents.iter().any(|name| name == agent);
        self.search_page(query, involves_agent).await
    }

    /// Returns a page of the records of `cell` for a peer to copy, ordered by the log index at
    /// which they were sealed (made immutable). The page starts after position `after` and ends at
    /// log index `upto_sealed`.
    ///
    /// A page holds at most [`PAGE_RECORDS_MAX`] records and [`PAGE_BYTES_MAX`] bytes, except that
    /// the first record is returned regardless of its size.
    pub async fn in_seal_order(
        &self,
        cell: u32,
        after: SealPosition,
        upto_sealed: u64,
    ) -> Result<SealOrderPage, ArchiveError> {
        let mut page = SealOrderPage::default();
        let Some(from) = after.next() else {
            return Ok(page);
        };
        let _locations = self.core.locations.read().await;
        let hits = self.seal_order_hits(
            cell,
            from,
            SealPosition::last_of(upto_sealed),
            PAGE_RECORDS_MAX + 1,
        );
        let hits = hits.await?;
        let mut reader = RecordReader::new(self.core.clone());
        let (mut bytes, mut last) = (0, after);
        for (number, copies) in group_copies(&hits).enumerate() {
            if number == PAGE_RECORDS_MAX {
                page.next = Some(last);
                break;
            }
            match reader.read_any_copy(copies).await? {
                ReadOutcome::Intact(stored) => {
                    bytes += stored.record.blob.len();
                    if bytes > PAGE_BYTES_MAX && !page.records.is_empty() {
                        page.next = Some(last);
                        break;
                    }
                    page.records.push(stored.record);
                }
                ReadOutcome::Damaged(_) => page.damaged += 1,
                ReadOutcome::Absent => {}
            }
            last = seal_position(&copies[0]);
        }
        Ok(page)
    }

    /// Returns the positions and content hashes of the records of `cell`, ordered by the log index
    /// at which they were sealed (made immutable), from after position `after` up to log index
    /// `upto_sealed`. The records are read from disk. A page holds at most [`HASHES_MAX`] hashes.
    pub async fn hashes(
        &self,
        cell: u32,
        after: SealPosition,
        upto_sealed: u64,
    ) -> Result<RecordHashPage, ArchiveError> {
        let mut page = RecordHashPage::default();
        let Some(from) = after.next() else {
            return Ok(page);
        };
        let _locations = self.core.locations.read().await;
        let hits =
            self.seal_order_hits(cell, from, SealPosition::last_of(upto_sealed), HASHES_MAX + 1);
        let hits = hits.await?;
        let mut reader = RecordReader::new(self.core.clone());
        let (mut bytes, mut last) = (0, after);
        for (number, copies) in group_copies(&hits).enumerate() {
            if number == HASHES_MAX || bytes > HASHED_BYTES_MAX {
                page.next = Some(last);
                break;
            }
            last = seal_position(&copies[0]);
            let hash = match reader.read_any_copy(copies).await? {
                ReadOutcome::Intact(stored) => {
                    bytes += stored.record.blob.len();
                    Some(stored.blob_hash)
                }
                ReadOutcome::Damaged(_) => None,
                ReadOutcome::Absent => continue,
            };
            page.hashes.push(RecordHash { at: last, hash });
        }
        Ok(page)
    }

    /// Computes the running hash over the records of `cell` that were sealed (made immutable) after
    /// log index `after` and up to `upto`.
    ///
    /// Reads the serialized conversations from disk in that order and folds their hashes into
    /// `start` with [`chain_step`]. Fails with [`ChainError::Missing`] if an indexed record is
    /// unreadable. A record that this archive never had, or that was lost together with its index
    /// entry, shows up as a different digest and count.
    pub async fn chain(
        &self,
        cell: u32,
        after: u64,
        upto: u64,
        start: Hash16,
    ) -> Result<RangeDigest, ChainError> {
        let mut chained = RangeDigest { digest: start, count: 0 };
        let mut from = SealPosition::last_of(after).next();
        while let Some(first) = from {
            let _locations = self.core.locations.read().await;
            let mut reader = RecordReader::new(self.core.clone());
            let hits =
                self.seal_order_hits(cell, first, SealPosition::last_of(upto), PAGE_RECORDS_MAX);
            let hits = hits.await?;
            for copies in group_copies(&hits) {
                let at = seal_position(&copies[0]);
                match reader.read_any_copy(copies).await? {
                    ReadOutcome::Intact(stored) => {
                        chained.digest = chain_step(chained.digest, stored.blob_hash);
                        chained.count += 1;
                    }
                    ReadOutcome::Damaged(damage) => {
                        return Err(ChainError::Missing { cell, at, damage });
                    }
                    ReadOutcome::Absent => {}
                }
            }
            from = hits.last().and_then(|last| seal_position(last).next());
        }
        Ok(chained)
    }

    async fn seal_order_hits(
        &self,
        cell: u32,
        from: SealPosition,
        to: SealPosition,
        limit: usize,
    ) -> Result<Vec<IndexHit>, ArchiveError> {
        if from > to {
            return Ok(Vec::new());
        }
        let query = IndexQuery {
            table: IndexTable::SealOrder,
            hash: None,
            cell: Some(cell),
            low: (from.sealed, from.conversation),
            high: (to.sealed, to.conversation),
            before: None,
            direction: Direction::Ascending,
            limit,
        };
        Ok(self.core.look_up(vec![query]).await?.pop().unwrap_or_default())
    }

    async fn search_page(
        &self,
        query: IndexQuery,
        wanted: impl Fn(&ArchiveRecord) -> bool,
    ) -> Result<SearchResults, ArchiveError> {
        let records_max = query.limit - 1;
        let _locations = self.core.locations.read().await;
        let hits = self.core.look_up(vec![query]).await?.pop().unwrap_or_default();
        let mut reader = RecordReader::new(self.core.clone());
        let mut page = SearchResults::default();
        let (mut bytes, mut last) = (0, None);
        for (number, copies) in group_copies(&hits).enumerate() {
            if number == records_max {
                page.next = last;
                break;
            }
            match reader.read_any_copy(copies).await? {
                // Check the record itself, because another customer or agent may have the same
                // hash.
                ReadOutcome::Intact(stored) if wanted(&stored.record) => {
                    bytes += stored.record.blob.len();
                    if bytes > PAGE_BYTES_MAX && !page.records.is_empty() {
                        page.next = last;
                        break;
                    }
                    page.records.push(stored.record);
                }
                ReadOutcome::Damaged(_) => page.damaged.push(UnreadableRecord {
                    conversation: copies[0].conversation,
                    preceding_records: page.records.len(),
                }),
                ReadOutcome::Intact(_) | ReadOutcome::Absent => {}
            }
            last = Some(PageToken {
                closed_ms: copies[0].major,
                conversation: copies[0].conversation,
                cell: copies[0].file.cell,
            });
        }
        Ok(page)
    }
}

fn newest_first_query(
    table: IndexTable,
    hash: Option<[u8; 8]>,
    scope: SearchScope,
    page: PageRequest,
) -> IndexQuery {
    let before = page.after.map(|token| (token.closed_ms, token.conversation, token.cell));
    IndexQuery {
        table,
        hash,
        cell: scope.cell,
        low: (*scope.closed_ms.start(), 0),
        high: (*scope.closed_ms.end(), u64::MAX),
        before,
        direction: Direction::Descending,
        // Fetch one extra record to detect whether there is a next page.
        limit: page.records_max.clamp(1, PAGE_RECORDS_MAX) + 1,
    }
}

fn seal_position(hit: &IndexHit) -> SealPosition {
    SealPosition { sealed: hit.major, conversation: hit.conversation }
}

impl SealPosition {
    /// Returns the preceding position, ordered by sealing log index and then conversation ID, or
    /// `None` if this is the first.
    pub fn previous(self) -> Option<Self> {
        match self.conversation.checked_sub(1) {
            Some(conversation) => Some(Self { conversation, ..self }),
            None => self.sealed.checked_sub(1).map(Self::last_of),
        }
    }

    /// Returns the position that sorts after every conversation sealed (made immutable) by the log
    /// entry at index `sealed`.
    pub fn last_of(sealed: u64) -> Self {
        Self { sealed, conversation: u64::MAX }
    }

    fn next(self) -> Option<Self> {
        match self.conversation.checked_add(1) {
            Some(conversation) => Some(Self { conversation, ..self }),
            None => self.sealed.checked_add(1).map(|sealed| Self { sealed, conversation: 0 }),
        }
    }
}
