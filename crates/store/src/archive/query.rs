//! The archive's read API.
//!
//! Every response is bounded in size, and a damaged record is reported but never served. `lookup`
//! finds and merges the index entries.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::Archive;
use super::core::Holds;
use super::entries::{Hit, Table, name_hash};
use super::lookup::{Direction, Query};
use super::reader::{Read, Reader, copies};
use super::sums::{Dimension, Figures};
use super::types::{
    ArchiveError, ChainError, Chained, Found, HASHED_BYTES_MAX, HASHES_MAX, Hash16, Hashed, Hashes,
    Lost, PAGE_BYTES_MAX, PAGE_RECORDS_MAX, Page, PageToken, Record, Sealed, Sealing, Within,
    chain_step,
};

impl Archive {
    /// Returns true if the index contains the record. The segment file is not read.
    pub async fn contains(
        &self,
        cell: u32,
        sealed: u64,
        conversation: u64,
    ) -> Result<bool, ArchiveError> {
        let at = Sealing {
            sealed,
            conversation,
        };
        Ok(!self.ordered(cell, at, at, 1).await?.is_empty())
    }

    /// Returns the record of a conversation, or `None` if it is not in this archive.
    pub async fn get(&self, cell: u32, conversation: u64) -> Result<Option<Record>, ArchiveError> {
        let query = Query::of_conversation(cell, conversation);
        let hits = self
            .core
            .look_up(vec![query])
            .await?
            .pop()
            .unwrap_or_default();
        match Reader::new(self.core.clone()).any(&hits).await? {
            Read::Kept(kept) => Ok(Some(kept.record)),
            Read::Gone => Ok(None),
            Read::Damaged(damage) => Err(ArchiveError::Damaged {
                cell,
                conversation,
                damage,
            }),
        }
    }

    /// Returns a page of a customer's conversations, newest first. `customer` is the key stored
    /// with each record.
    pub async fn by_customer(
        &self,
        customer: &[u8],
        within: Within,
        page: Page,
    ) -> Result<Found, ArchiveError> {
        let hash = Some(name_hash(customer));
        let query = newest(Table::Customer, hash, within, page);
        self.found(query, |record| record.customer == customer)
            .await
    }

    /// Returns a page of conversations by close time, newest first.
    pub async fn by_time(&self, within: Within, page: Page) -> Result<Found, ArchiveError> {
        let query = newest(Table::Time, None, within, page);
        self.found(query, |_| true).await
    }

    /// Returns a page of the conversations that were assigned to `agent`, newest first.
    pub async fn by_agent(
        &self,
        agent: &str,
        within: Within,
        page: Page,
    ) -> Result<Found, ArchiveError> {
        let hash = Some(name_hash(agent.as_bytes()));
        let query = newest(Table::Agent, hash, within, page);
        let of_agent = |record: &Record| record.agents.iter().any(|name| name == agent);
        self.found(query, of_agent).await
    }

    /// Returns a page of the records of `cell` after `after` and sealed up to `upto_sealed`, in
    /// seal order, for a peer to copy.
    ///
    /// A page holds at most [`PAGE_RECORDS_MAX`] records and [`PAGE_BYTES_MAX`] bytes, except that
    /// the first record is returned regardless of its size.
    pub async fn in_order(
        &self,
        cell: u32,
        after: Sealing,
        upto_sealed: u64,
    ) -> Result<Sealed, ArchiveError> {
        let mut page = Sealed::default();
        let Some(from) = after.next() else {
            return Ok(page);
        };
        let hits = self.ordered(
            cell,
            from,
            Sealing::last_of(upto_sealed),
            PAGE_RECORDS_MAX + 1,
        );
        let hits = hits.await?;
        let mut reader = Reader::new(self.core.clone());
        let (mut bytes, mut last) = (0, after);
        for (number, copies) in copies(&hits).enumerate() {
            if number == PAGE_RECORDS_MAX {
                page.next = Some(last);
                break;
            }
            match reader.any(copies).await? {
                Read::Kept(kept) => {
                    bytes += kept.record.blob.len();
                    if bytes > PAGE_BYTES_MAX && !page.records.is_empty() {
                        page.next = Some(last);
                        break;
                    }
                    page.records.push(kept.record);
                }
                Read::Damaged(_) => page.damaged += 1,
                Read::Gone => {}
            }
            last = sealing(&copies[0]);
        }
        Ok(page)
    }

    /// Returns the positions and blob hashes of the records of `cell` after `after` and sealed up
    /// to `upto_sealed`, in seal order. The records are read from disk. A page holds at most
    /// [`HASHES_MAX`] hashes.
    pub async fn hashes(
        &self,
        cell: u32,
        after: Sealing,
        upto_sealed: u64,
    ) -> Result<Hashes, ArchiveError> {
        let mut page = Hashes::default();
        let Some(from) = after.next() else {
            return Ok(page);
        };
        let hits = self.ordered(cell, from, Sealing::last_of(upto_sealed), HASHES_MAX + 1);
        let hits = hits.await?;
        let mut reader = Reader::new(self.core.clone());
        let (mut bytes, mut last) = (0, after);
        for (number, copies) in copies(&hits).enumerate() {
            if number == HASHES_MAX || bytes > HASHED_BYTES_MAX {
                page.next = Some(last);
                break;
            }
            last = sealing(&copies[0]);
            let hash = match reader.any(copies).await? {
                Read::Kept(kept) => {
                    bytes += kept.record.blob.len();
                    Some(kept.blob_hash)
                }
                Read::Damaged(_) => None,
                Read::Gone => continue,
            };
            page.hashes.push(Hashed { at: last, hash });
        }
        Ok(page)
    }

    /// Computes the hash chain over the records of `cell` sealed after `after` and up to `upto`.
    ///
    /// Reads the blobs from disk in seal order and folds their hashes into `start` with
    /// [`chain_step`]. Fails with [`ChainError::Missing`] if an indexed record is unreadable. A
    /// record that this archive never had, or that was lost together with its index entry, shows up
    /// as a different digest and count.
    pub async fn chain(
        &self,
        cell: u32,
        after: u64,
        upto: u64,
        start: Hash16,
    ) -> Result<Chained, ChainError> {
        let mut chained = Chained {
            digest: start,
            count: 0,
        };
        let mut reader = Reader::new(self.core.clone());
        let mut from = Sealing::last_of(after).next();
        while let Some(first) = from {
            let hits = self.ordered(cell, first, Sealing::last_of(upto), PAGE_RECORDS_MAX);
            let hits = hits.await?;
            for copies in copies(&hits) {
                let at = sealing(&copies[0]);
                match reader.any(copies).await? {
                    Read::Kept(kept) => {
                        chained.digest = chain_step(chained.digest, kept.blob_hash);
                        chained.count += 1;
                    }
                    Read::Damaged(damage) => return Err(ChainError::Missing { cell, at, damage }),
                    Read::Gone => {}
                }
            }
            from = hits.last().and_then(|last| sealing(last).next());
        }
        Ok(chained)
    }

    /// Returns the earliest UTC day (days since 1970-01-01) for which `cell` has a file.
    pub fn first_day(&self, cell: u32) -> Option<u32> {
        let state = self.core.state.lock();
        let of_cell = state.files.keys().filter(|id| id.cell == cell);
        of_cell.map(|id| u32::from(id.day)).min()
    }

    /// Returns report totals for the conversations of `cell` that closed on the UTC days `days`
    /// (days since 1970-01-01), keyed by day and label name.
    pub async fn figures(
        &self,
        cell: u32,
        by: Dimension,
        days: RangeInclusive<u32>,
    ) -> Result<BTreeMap<(u32, String), Figures>, ArchiveError> {
        self.core.until_whole().await?;
        let mut sums: BTreeMap<(u32, String), Figures> = BTreeMap::new();
        let state = self.core.state.lock();
        for (id, file) in &state.files {
            let day = u32::from(id.day);
            let labels = match &file.holds {
                _ if id.cell != cell || !days.contains(&day) => continue,
                Holds::Active(entries) => &entries.sums,
                Holds::Indexed(mark) => &mark.sums,
                // Reindexing of this file started after the wait above.
                Holds::Unindexed => {
                    drop(state);
                    return Err(self.core.rebuilding());
                }
            };
            for ((_, name), figures) in labels.iter().filter(|((of, _), _)| *of == by) {
                sums.entry((day, name.clone())).or_default().merge(figures);
            }
        }
        Ok(sums)
    }

    async fn ordered(
        &self,
        cell: u32,
        from: Sealing,
        to: Sealing,
        limit: usize,
    ) -> Result<Vec<Hit>, ArchiveError> {
        if from > to {
            return Ok(Vec::new());
        }
        let query = Query {
            table: Table::Order,
            hash: None,
            cell: Some(cell),
            low: (from.sealed, from.conversation),
            high: (to.sealed, to.conversation),
            before: None,
            direction: Direction::Up,
            limit,
        };
        Ok(self
            .core
            .look_up(vec![query])
            .await?
            .pop()
            .unwrap_or_default())
    }

    async fn found(
        &self,
        query: Query,
        wanted: impl Fn(&Record) -> bool,
    ) -> Result<Found, ArchiveError> {
        let records_max = query.limit - 1;
        let hits = self
            .core
            .look_up(vec![query])
            .await?
            .pop()
            .unwrap_or_default();
        let mut reader = Reader::new(self.core.clone());
        let mut page = Found::default();
        let (mut bytes, mut last) = (0, None);
        for (number, copies) in copies(&hits).enumerate() {
            if number == records_max {
                page.next = last;
                break;
            }
            match reader.any(copies).await? {
                // Check the record itself, because another customer or agent may have the same
                // hash.
                Read::Kept(kept) if wanted(&kept.record) => {
                    bytes += kept.record.blob.len();
                    if bytes > PAGE_BYTES_MAX && !page.records.is_empty() {
                        page.next = last;
                        break;
                    }
                    page.records.push(kept.record);
                }
                Read::Damaged(_) => page.damaged.push(Lost {
                    conversation: copies[0].conversation,
                    before: page.records.len(),
                }),
                Read::Kept(_) | Read::Gone => {}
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

fn newest(table: Table, hash: Option<[u8; 8]>, within: Within, page: Page) -> Query {
    let before = page
        .after
        .map(|token| (token.closed_ms, token.conversation, token.cell));
    Query {
        table,
        hash,
        cell: within.cell,
        low: (*within.closed_ms.start(), 0),
        high: (*within.closed_ms.end(), u64::MAX),
        before,
        direction: Direction::Down,
        // Fetch one extra record to detect whether there is a next page.
        limit: page.records_max.clamp(1, PAGE_RECORDS_MAX) + 1,
    }
}

fn sealing(hit: &Hit) -> Sealing {
    Sealing {
        sealed: hit.major,
        conversation: hit.conversation,
    }
}

impl Sealing {
    /// Returns the preceding position in seal order, or `None` if this is the first.
    pub fn before(self) -> Option<Self> {
        match self.conversation.checked_sub(1) {
            Some(conversation) => Some(Self {
                conversation,
                ..self
            }),
            None => self.sealed.checked_sub(1).map(Self::last_of),
        }
    }

    /// Returns the position after every record sealed at log index `sealed`.
    pub fn last_of(sealed: u64) -> Self {
        Self {
            sealed,
            conversation: u64::MAX,
        }
    }

    fn next(self) -> Option<Self> {
        match self.conversation.checked_add(1) {
            Some(conversation) => Some(Self {
                conversation,
                ..self
            }),
            None => self.sealed.checked_add(1).map(|sealed| Self {
                sealed,
                conversation: 0,
            }),
        }
    }
}
