//! Searches one index.

use std::sync::Arc;

use fulltext::{Hit, Index, Listing, Query, Recent};

use crate::search::stored::{IndexHit, IndexHits, IndexQuery};

/// The most hits of one query.
pub(crate) const HITS_MAX: usize = 1_000;

/// What a search reads. Cheap to clone.
#[derive(Clone)]
pub(crate) struct View {
    index: Index,
    recent: Arc<Recent>,
    /// True if it lacks known changes, because no search has needed them yet.
    pub(crate) is_lagging: bool,
    /// True if the index may lack new data, because the disk is nearly full.
    pub(crate) is_outdated: bool,
}

impl View {
    pub(crate) fn of(index: Index) -> Self {
        Self { index, recent: Arc::default(), is_lagging: false, is_outdated: false }
    }

    pub(crate) fn with_recent(self, recent: Arc<Recent>, is_lagging: bool) -> Self {
        Self { recent, is_lagging, ..self }
    }

    pub(crate) fn outdated(self) -> Self {
        Self { is_outdated: true, ..self }
    }

    /// Returns the hits in the query's order.
    pub(crate) fn search(&self, query: &IndexQuery) -> Result<IndexHits, fulltext::Error> {
        let filters = Vec::from_iter(query.filters.iter().map(|filter| filter.terms.clone()));
        let wanted = Query {
            text: &query.text,
            any_word: false,
            filters: &filters,
            limit: (query.limit as usize).min(HITS_MAX),
        };
        let Listing { hits, total } = match query.positions {
            Some(range) => self.index.list(&self.recent, &wanted, range.start..range.end)?,
            None => Listing { hits: self.index.search_with(&self.recent, &wanted)?, total: 0 },
        };
        let hit = |Hit { id, score, position }| IndexHit { id, score, position };
        let hits = hits.into_iter().map(hit).collect();
        Ok(IndexHits { hits, total, outdated: self.is_outdated })
    }
}
