//! How services make their records searchable, and search them.

use std::ops::Range;

use proto_api::v1::Refusal;
use records::Record;

use crate::Snapshot;

/// The searchable content of one record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SearchDocument {
    /// Text that weighs more than `text`. May be empty.
    pub title: String,
    /// The other text.
    pub text: String,
    /// Exact terms for [`SearchQuery::filters`], such as `status:open`.
    pub filters: Vec<String>,
    /// The place in the order of [`SearchQuery::positions`]. It should be unique and never change.
    pub position: u64,
}

/// Declares a record kind whose records in each cell form one index.
pub trait SearchSource: Send + Sync {
    /// Returns the index's name, such as `tickets`.
    fn index(&self) -> &'static str;

    /// Returns the record kind. Each record must have the index key
    /// [`REVISION_INDEX`](crate::REVISION_INDEX), by which the index finds what it has missed.
    fn kind(&self) -> &'static str;

    /// Returns a record's content, or `None` to leave it out. The content may include other
    /// `records` of the cell, but it is read again only when `record` changes. Indexes are
    /// kept on disk, so a change to the content requires a new `FORMAT` in the `search` service.
    fn document(&self, records: &Snapshot, record: &Record) -> Option<SearchDocument>;
}

/// A search of one index in one cell.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SearchQuery {
    /// The name of the index.
    pub index: String,
    /// The words, all of which one document must contain.
    pub text: String,
    /// A document must meet at least one condition of each list. A condition is a term that it must
    /// have, or `!` followed by a term that it must not have.
    pub filters: Vec<Vec<String>>,
    /// The maximum number of hits, at most 1,000.
    pub limit: usize,
    /// Lists the documents in this range by descending position, instead of ranking them. An empty
    /// `text` then matches every document.
    pub positions: Option<Range<u64>>,
}

/// One result of a search.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SearchHit {
    /// The record's ID.
    pub id: String,
    /// The BM25 score.
    pub score: f32,
    /// The document's position, if the query has a range of them.
    pub position: u64,
}

/// The results of a search.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SearchHits {
    /// Hits with distinct IDs, in the query's order.
    pub hits: Vec<SearchHit>,
    /// The number of all matches, if the query has a range of positions.
    pub total: u64,
}

/// Searches the full-text indexes.
#[async_trait::async_trait]
pub trait Search: Send + Sync {
    /// Searches one index. It lags its records by a moment, so the caller must read each hit's
    /// record and check who may see it.
    ///
    /// # Errors
    /// Returns a refusal with a retry hint if no node has the index ready.
    async fn query(&self, cell: u32, query: &SearchQuery) -> Result<SearchHits, Refusal>;
}
