//! Changes that are searchable before they are committed.
//!
//! A commit writes a segment, which costs far more than a few documents and must later be merged.
//! Recent documents are instead kept in memory, and a search examines each of them. Their scores use
//! the statistics of the committed documents, so that both rank alike.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use parking_lot::Mutex;
use tantivy::fieldnorm::FieldNormReader;
use tantivy::query::{Bm25StatisticsProvider as _, Bm25Weight};
use tantivy::schema::Field;
use tantivy::{Searcher, Term};

use crate::analysis::{Analyzer, Word};
use crate::index::{Document, Error, Fields, Hit, Query, SPELLING_SCORE, TITLE_BOOST};
use crate::spelling::{Spellings, Wanted};

/// The terms of a title or a text.
struct Terms {
    frequencies: HashMap<String, u32>,
    /// The number of all occurrences, in the index's encoding.
    length_code: u8,
}

impl Terms {
    fn of(text: &str, analyzer: &mut Analyzer) -> Self {
        let mut frequencies = HashMap::new();
        let mut length = 0;
        analyzer.for_each_word(text, |word| {
            for term in word.terms() {
                *frequencies.entry(term.to_owned()).or_default() += 1;
                length += 1;
            }
        });
        Self { frequencies, length_code: FieldNormReader::fieldnorm_to_id(length) }
    }

    /// Returns the score of the best of a word's terms, if any of them occurs.
    fn score(&self, word: &[(&str, Bm25Weight)]) -> Option<f32> {
        let score = |(term, weight): &(&str, Bm25Weight)| {
            Some(weight.score(self.length_code, *self.frequencies.get(*term)?))
        };
        word.iter().filter_map(score).reduce(f32::max)
    }
}

/// The words of a document.
struct Content {
    /// The hash of the title and the text.
    fingerprint: u64,
    title: Terms,
    text: Terms,
    spellings: Spellings,
}

struct Analyzed {
    content: Arc<Content>,
    filters: Vec<String>,
    position: u64,
}

impl Analyzed {
    fn meets(&self, condition: &str) -> bool {
        let has = |term: &str| self.filters.iter().any(|own| own == term);
        condition.strip_prefix('!').map_or_else(|| has(condition), |term| !has(term))
    }
}

/// Returns the terms of a word, each with its weight in a field.
fn weigh<'a>(
    searcher: &Searcher,
    field: Field,
    word: &'a Word,
) -> Result<Vec<(&'a str, Bm25Weight)>, Error> {
    let documents = searcher.total_num_docs()?.max(1);
    let mean_length = searcher.total_num_tokens(field)?.max(1) as f32 / documents as f32;
    let mut weights = Vec::new();
    for term in word.terms() {
        let frequency = searcher.doc_freq(&Term::from_field_text(field, term))?.max(1);
        let weight = Bm25Weight::for_one_term_without_explain(frequency, documents, mean_length);
        weights.push((term, weight));
    }
    Ok(weights)
}

/// The documents that were written or deleted since an index's last commit. Clones share their
/// contents. The owner bounds their number, because every search examines all of them.
#[derive(Clone, Default)]
pub struct Recent {
    /// By ID. `None` stands for a deleted document.
    documents: BTreeMap<String, Option<Arc<Analyzed>>>,
    analyzer: Arc<Mutex<Analyzer>>,
}

impl Recent {
    /// Adds a document, or replaces the one with its ID.
    pub fn put(&mut self, document: &Document<'_>) {
        let analyzed = Analyzed {
            content: self.content_of(document),
            filters: document.filters.to_vec(),
            position: document.position,
        };
        self.documents.insert(document.id.to_owned(), Some(Arc::new(analyzed)));
    }

    /// Analyzes a document, unless only its filters or its position have changed.
    fn content_of(&self, document: &Document<'_>) -> Arc<Content> {
        let texts = [document.title, document.text];
        let mut hasher = DefaultHasher::new();
        texts.hash(&mut hasher);
        let fingerprint = hasher.finish();

        if let Some(Some(previous)) = self.documents.get(document.id)
            && previous.content.fingerprint == fingerprint
        {
            return previous.content.clone();
        }

        let mut analyzer = self.analyzer.lock();
        let [title, text] = texts.map(|text| Terms::of(text, &mut analyzer));
        Arc::new(Content { fingerprint, title, text, spellings: Spellings::of(texts) })
    }

    /// Hides the document with this ID.
    pub fn delete(&mut self, id: &str) {
        self.documents.insert(id.to_owned(), None);
    }

    pub(crate) fn changes(&self) -> usize {
        self.documents.len()
    }

    /// Returns the IDs whose committed documents are outdated.
    pub(crate) fn ids(&self) -> impl Iterator<Item = &str> {
        self.documents.keys().map(String::as_str)
    }

    /// Returns true if the committed document with this ID is outdated.
    pub(crate) fn replaces(&self, id: &str) -> bool {
        self.documents.contains_key(id)
    }

    /// Returns all documents that have the wanted words and pass the query's filters.
    pub(crate) fn search(
        &self,
        searcher: &Searcher,
        fields: Fields,
        wanted: &[Wanted],
        query: &Query<'_>,
    ) -> Result<Vec<Hit>, Error> {
        if self.documents.is_empty() {
            return Ok(Vec::new());
        }
        let mut weights = Vec::new();
        for Wanted { word, .. } in wanted {
            weights
                .push((weigh(searcher, fields.title, word)?, weigh(searcher, fields.text, word)?));
        }
        let words_min = if query.any_word { 1 } else { wanted.len() };
        let mut hits = Vec::new();
        for (id, document) in &self.documents {
            let Some(document) = document else { continue };
            let content = &document.content;
            let mut score = 0.0;
            let mut words_found = 0;
            for (Wanted { starts, .. }, (in_title, in_text)) in wanted.iter().zip(&weights) {
                let title = content.title.score(in_title);
                let text = content.text.score(in_text);
                score += TITLE_BOOST * title.unwrap_or(0.0) + text.unwrap_or(0.0);
                let spelled = starts.iter().filter(|start| content.spellings.has(start)).count();
                score += SPELLING_SCORE * spelled as f32;
                words_found += usize::from(title.or(text).is_some() || spelled > 0);
            }
            let passes =
                |list: &Vec<String>| list.iter().any(|condition| document.meets(condition));
            if words_found >= words_min && query.filters.iter().all(passes) {
                hits.push(Hit { id: id.clone(), score, position: document.position });
            }
        }
        Ok(hits)
    }
}
