//! Searches one index.

use fulltext::{Hit, Index, Query};

use crate::stored::{IndexHit, IndexHits, IndexQuery};

/// The most hits of one query.
pub(crate) const HITS_MAX: usize = 1_000;

/// What a search reads. Cheap to clone.
#[derive(Clone)]
pub(crate) struct View {
    index: Index,
    /// True if the index may lack new data, because the disk is nearly full.
    pub(crate) is_outdated: bool,
}

impl View {
    pub(crate) fn of(index: Index) -> Self {
        Self { index, is_outdated: false }
    }

    pub(crate) fn outdated(self) -> Self {
        Self { is_outdated: true, ..self }
    }

    /// Returns the hits, best first.
    pub(crate) fn search(&self, query: &IndexQuery) -> Result<IndexHits, fulltext::Error> {
        let filters = Vec::from_iter(query.filters.iter().map(|filter| filter.terms.clone()));
        let found = self.index.search(&Query {
            text: &query.text,
            any_word: false,
            filters: &filters,
            limit: (query.limit as usize).min(HITS_MAX),
        })?;
        let hits = found.into_iter().map(|Hit { id, score }| IndexHit { id, score });
        Ok(IndexHits { hits: hits.collect(), outdated: self.is_outdated })
    }
}
