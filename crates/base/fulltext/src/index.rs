//! An inverted index in memory or in a directory. It stores each document's ID, and not its text.
//!
//! All methods block. Only a [`Writer`] has threads, so an index that is never written has none.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};
use std::path::Path;
use std::str::Lines;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tantivy::collector::{Count, TopDocs};
use tantivy::indexer::{IndexWriterOptions, NoMergePolicy};
use tantivy::query::{
    BooleanQuery, BoostQuery, ConstScoreQuery, DisjunctionMaxQuery, Occur, RangeQuery, TermQuery,
    TermSetQuery,
};
use tantivy::schema::{
    FAST, Field, IndexRecordOption, STORED, STRING, Schema, TextFieldIndexing, TextOptions,
    Value as _,
};
use tantivy::store::Compressor;
use tantivy::tokenizer::{Token, TokenStream, Tokenizer};
use tantivy::{
    IndexBuilder, IndexReader, IndexSettings, IndexWriter, Order, ReloadPolicy, TantivyDocument,
    Term,
};

use crate::analysis::{Analyzer, Word};
use crate::files::{BoundedMerges, Files, Unverified};
use crate::recent::Recent;
use crate::spelling::{self, Spellings, Start, Wanted};

/// The full size of a writer's buffer.
pub const WRITER_BYTES: usize = 32_000_000;
/// The smallest buffer that tantivy accepts.
const WRITER_BYTES_MIN: usize = 15_000_000;
/// How much text may wait for a writer's thread. Tantivy limits only the number of documents.
const QUEUED_BYTES_MAX: usize = 8 << 20;
/// How much more a match in the title counts than one in the text.
pub(crate) const TITLE_BOOST: f32 = 2.0;
/// The score of a word that matches by its spelling. Any match of a stem is better.
pub(crate) const SPELLING_SCORE: f32 = 0.001;
/// How much [`Index::open`] verifies. A slow disk reads it in a few seconds.
const OPEN_VERIFY_BYTES: usize = 256 << 20;
/// How much each [`Index::maintain`] verifies.
const MAINTAIN_VERIFY_BYTES: usize = 32 << 20;
/// The number of searches after which [`Index::maintain`] unmaps the pages that they have read.
const SEARCHES_PER_MAPPING: u32 = 16;
/// The size of a block of stored IDs. Each hit reads one.
const STORE_BLOCK_BYTES: usize = 512;
const TOKENIZER: &str = "words";
const POSITION: &str = "position";

type BoxedQuery = Box<dyn tantivy::query::Query>;

/// The index is damaged, or its directory cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[error("the search index failed: {0}")]
pub struct Error(#[from] tantivy::TantivyError);

/// What an index is to find.
#[derive(Debug, Clone, Copy, Default)]
pub struct Document<'a> {
    /// The ID that a hit reports.
    pub id: &'a str,
    /// Text that counts twice.
    pub title: &'a str,
    /// The other text.
    pub text: &'a str,
    /// Exact terms for [`Query::filters`], which do not start with `!`.
    pub filters: &'a [String],
    /// The place in the order of [`Index::list`], such as a time.
    pub position: u64,
}

/// A search. The text has no operators.
#[derive(Debug, Clone, Copy, Default)]
pub struct Query<'a> {
    /// The words. Without any, nothing is found.
    pub text: &'a str,
    /// True if one word is enough for a match. Otherwise a document must have all of them, and
    /// the start of a word or a code is enough for each.
    pub any_word: bool,
    /// A document must meet at least one condition of each list. A condition is a term that it must
    /// have, or `!` followed by a term that it must not have.
    pub filters: &'a [Vec<String>],
    /// The maximum number of hits.
    pub limit: usize,
}

impl Query<'_> {
    fn wanted(&self) -> Vec<Wanted> {
        if self.any_word {
            spelling::whole_words(self.text)
        } else {
            spelling::words_and_starts(self.text)
        }
    }
}

/// A document that matches a query.
#[derive(Debug, Clone, PartialEq)]
pub struct Hit {
    /// The document's ID.
    pub id: String,
    /// The BM25 score. It has no meaning in a [`Listing`].
    pub score: f32,
    /// The document's position. It has a meaning only in a [`Listing`].
    pub position: u64,
}

/// The start of a list of matches.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Listing {
    /// The matches with the highest positions, in descending order.
    pub hits: Vec<Hit>,
    /// The number of all matches, regardless of the limit.
    pub total: u64,
}

#[derive(Clone, Copy)]
pub(crate) struct Fields {
    id: Field,
    pub(crate) title: Field,
    pub(crate) text: Field,
    spelling: Field,
    filter: Field,
    position: Field,
}

fn builder() -> (IndexBuilder, Fields) {
    let indexing = TextFieldIndexing::default().set_tokenizer(TOKENIZER);
    let indexing = indexing.set_index_option(IndexRecordOption::WithFreqs);
    let text = TextOptions::default().set_indexing_options(indexing);
    let mut builder = Schema::builder();
    let fields = Fields {
        id: builder.add_text_field("id", STRING | STORED),
        title: builder.add_text_field("title", text.clone()),
        text: builder.add_text_field("text", text),
        spelling: builder.add_text_field("spelling", STRING),
        filter: builder.add_text_field("filter", STRING),
        position: builder.add_u64_field(POSITION, FAST),
    };
    let settings = IndexSettings {
        docstore_compression: Compressor::None,
        docstore_compress_dedicated_thread: false,
        docstore_blocksize: STORE_BLOCK_BYTES,
        ..IndexSettings::default()
    };
    let index = IndexBuilder::new().schema(builder.build());
    (index.settings(settings), fields)
}

/// A searchable set of documents. Cheap to clone.
#[derive(Clone)]
pub struct Index {
    index: tantivy::Index,
    reader: IndexReader,
    fields: Fields,
    unverified: Unverified,
    /// The number of searches since the reader's files were mapped.
    searches: Arc<AtomicU32>,
}

impl Index {
    /// Creates an empty index in memory.
    pub fn in_memory() -> Result<Self, Error> {
        let (builder, fields) = builder();
        Self::new(builder.create_in_ram()?, fields, Unverified::default())
    }

    /// Opens the index in an existing directory, or creates one there. Verifies the checksums of
    /// about 256 MiB, and leaves the rest to [`Self::maintain`].
    ///
    /// # Errors
    /// Fails if a checksum does not match. The caller can then empty the directory and start again.
    pub fn open(directory: &Path) -> Result<Self, Error> {
        let (builder, fields) = builder();
        let index = builder.open_or_create(Files::open(directory)?)?;
        let unverified = Unverified::all(&index)?;
        unverified.verify(&index, OPEN_VERIFY_BYTES)?;
        Self::new(index, fields, unverified)
    }

    fn new(index: tantivy::Index, fields: Fields, unverified: Unverified) -> Result<Self, Error> {
        index.tokenizers().register(TOKENIZER, WordTokenizer::default());
        let reader = index.reader_builder().reload_policy(ReloadPolicy::Manual);
        let reader = reader.try_into()?;
        Ok(Self { index, reader, fields, unverified, searches: Arc::default() })
    }

    /// Verifies some of the checksums that [`Self::open`] has left, and releases the memory of the
    /// pages that searches have read. The owner of an index in a directory calls this regularly.
    ///
    /// # Errors
    /// Fails if a checksum does not match.
    pub fn maintain(&self) -> Result<(), Error> {
        self.unverified.verify(&self.index, MAINTAIN_VERIFY_BYTES)?;
        if self.searches.load(Ordering::Relaxed) >= SEARCHES_PER_MAPPING {
            self.reload()?;
        }
        Ok(())
    }

    fn reload(&self) -> Result<(), Error> {
        self.searches.store(0, Ordering::Relaxed);
        Ok(self.reader.reload()?)
    }

    /// Returns the only writer.
    ///
    /// # Errors
    /// Fails while another writer exists.
    pub fn writer(&self) -> Result<Writer, Error> {
        self.writer_within(WRITER_BYTES)
    }

    /// Like [`Self::writer`], with a buffer of `bytes`, or of 15 MB if that is more.
    ///
    /// # Errors
    /// Fails while another writer exists.
    pub fn writer_within(&self, bytes: usize) -> Result<Writer, Error> {
        let bytes = bytes.max(WRITER_BYTES_MIN);
        let options = IndexWriterOptions::builder().memory_budget_per_thread(bytes);
        let options = options.num_worker_threads(1).num_merge_threads(1).build();
        let writer: IndexWriter = self.index.writer_with_options(options)?;
        writer.set_merge_policy(Box::new(BoundedMerges(self.unverified.clone())));
        // A commit that a crash interrupted leaves files whose names the next one may need.
        writer.garbage_collect_files().wait()?;
        Ok(Writer { writer, index: self.clone(), queued_bytes: 0 })
    }

    /// Returns the text that was given to the last [`Writer::commit`]. Empty for a new index.
    pub fn checkpoint(&self) -> Result<String, Error> {
        Ok(self.index.load_metas()?.payload.unwrap_or_default())
    }

    /// Returns the number of committed documents.
    pub fn documents(&self) -> u64 {
        self.reader.searcher().num_docs()
    }

    /// Returns the first `limit` committed IDs above `after`, in ascending order. They can include
    /// those of deleted documents.
    pub fn ids_after(&self, after: &str, limit: usize) -> Result<Vec<String>, Error> {
        let searcher = self.reader.searcher();
        let mut ids = BTreeSet::<String>::new();
        for segment in searcher.segment_readers() {
            let inverted = segment.inverted_index(self.fields.id)?;
            let terms = inverted.terms().range().gt(after).into_stream();
            let mut terms = terms.map_err(tantivy::TantivyError::from)?;
            while terms.advance() {
                let id = String::from_utf8_lossy(terms.key()).into_owned();
                if ids.len() >= limit && ids.last().is_none_or(|last| *last < id) {
                    break;
                }
                ids.insert(id);
                if ids.len() > limit {
                    ids.pop_last();
                }
            }
        }
        Ok(Vec::from_iter(ids))
    }

    /// Returns the best matches among the committed documents, best first.
    pub fn search(&self, query: &Query<'_>) -> Result<Vec<Hit>, Error> {
        self.search_with(&Recent::default(), query)
    }

    /// Like [`Self::search`], as if the recent changes were committed.
    pub fn search_with(&self, recent: &Recent, query: &Query<'_>) -> Result<Vec<Hit>, Error> {
        let wanted = query.wanted();
        if wanted.is_empty() || query.limit == 0 {
            return Ok(Vec::new());
        }
        let mut required = vec![(Occur::Must, self.text_query(&wanted, query.any_word))];
        required.extend(query.filters.iter().map(|terms| self.filter_clause(terms)));
        let searcher = self.reader.searcher();
        self.searches.fetch_add(1, Ordering::Relaxed);
        let top = TopDocs::with_limit(query.limit + recent.changes()).order_by_score();
        let mut hits = Vec::new();
        let required: BoxedQuery = match <[_; 1]>::try_from(required) {
            Ok([(_, text)]) => text,
            Err(clauses) => Box::new(BooleanQuery::new(clauses)),
        };
        for (score, address) in searcher.search(&*required, &top)? {
            let stored: TantivyDocument = searcher.doc(address)?;
            let id = stored.get_first(self.fields.id).and_then(|id| id.as_str());
            let id = id.filter(|id| !recent.replaces(id));
            hits.extend(id.map(str::to_owned).map(|id| Hit { id, score, position: 0 }));
            if hits.len() == query.limit {
                break;
            }
        }
        hits.extend(recent.search(&searcher, self.fields, &wanted, query)?);
        hits.sort_by(|a, b| b.score.total_cmp(&a.score));
        hits.truncate(query.limit);
        Ok(hits)
    }

    /// Lists and counts the matches within a range of positions, as if the recent changes were
    /// committed. An empty text matches every document.
    ///
    /// Unlike scores, positions do not change with the index. The next page is therefore the range
    /// that ends at the last hit, also on another replica.
    pub fn list(
        &self,
        recent: &Recent,
        query: &Query<'_>,
        positions: Range<u64>,
    ) -> Result<Listing, Error> {
        let wanted = query.wanted();
        if positions.is_empty() || (wanted.is_empty() && !query.text.is_empty()) {
            return Ok(Listing::default());
        }
        let position = |value| Term::from_field_u64(self.fields.position, value);
        let within = RangeQuery::new(
            Bound::Included(position(positions.start)),
            Bound::Excluded(position(positions.end)),
        );
        let replaced = recent.ids().map(|id| Term::from_field_text(self.fields.id, id));
        let mut required: Vec<(Occur, BoxedQuery)> = vec![
            (Occur::Must, Box::new(within)),
            (Occur::MustNot, Box::new(TermSetQuery::new(replaced))),
        ];
        if !wanted.is_empty() {
            required.push((Occur::Must, self.text_query(&wanted, query.any_word)));
        }
        required.extend(query.filters.iter().map(|terms| self.filter_clause(terms)));
        let searcher = self.reader.searcher();
        self.searches.fetch_add(1, Ordering::Relaxed);
        let top = TopDocs::with_limit(query.limit.max(1)).order_by_u64_field(POSITION, Order::Desc);
        let (top, committed) = searcher.search(&BooleanQuery::new(required), &(top, Count))?;

        let mut hits = recent.search(&searcher, self.fields, &wanted, query)?;
        hits.retain(|hit| positions.contains(&hit.position));
        let total = (committed + hits.len()) as u64;
        for (position, address) in top {
            let stored: TantivyDocument = searcher.doc(address)?;
            if let Some(id) = stored.get_first(self.fields.id).and_then(|id| id.as_str()) {
                hits.push(Hit { id: id.to_owned(), score: 0.0, position: position.unwrap_or(0) });
            }
        }
        hits.sort_by_key(|hit| std::cmp::Reverse(hit.position));
        hits.truncate(query.limit);
        Ok(Listing { hits, total })
    }

    fn text_query(&self, wanted: &[Wanted], any_word: bool) -> BoxedQuery {
        let in_field = |field, word: &Word| {
            let terms = word.terms().map(|term| term_query(field, term));
            combine(terms.collect(), DisjunctionMaxQuery::new)
        };
        let clauses = wanted.iter().map(|Wanted { word, starts }| -> BoxedQuery {
            let title = BoostQuery::new(in_field(self.fields.title, word), TITLE_BOOST);
            let text = in_field(self.fields.text, word);
            let mut ways: Vec<BoxedQuery> = vec![Box::new(title), text];
            ways.extend(starts.iter().map(|start| self.start_query(start)));
            Box::new(BooleanQuery::union(ways))
        });
        if any_word {
            combine(clauses.collect(), BooleanQuery::union)
        } else {
            combine(clauses.collect(), BooleanQuery::intersection)
        }
    }

    fn start_query(&self, start: &Start) -> BoxedQuery {
        let bound = |text: &str| Bound::Included(Term::from_field_text(self.fields.spelling, text));
        let matches = start.matches();
        let range = RangeQuery::new(bound(matches.start()), bound(matches.end()));
        Box::new(ConstScoreQuery::new(Box::new(range), SPELLING_SCORE))
    }

    fn filter_clause(&self, conditions: &[String]) -> (Occur, BoxedQuery) {
        let has = |term: &str| term_query(self.fields.filter, term);
        if !conditions.iter().any(|condition| condition.starts_with('!')) {
            let any =
                BooleanQuery::union(conditions.iter().map(|condition| has(condition)).collect());
            return (Occur::Must, Box::new(ConstScoreQuery::new(Box::new(any), 0.0)));
        }
        // Excluding the documents that fail every condition avoids a walk over all the others.
        let fails = conditions.iter().map(|condition| match condition.strip_prefix('!') {
            Some(term) => (Occur::Must, has(term)),
            None => (Occur::MustNot, has(condition)),
        });
        (Occur::MustNot, Box::new(BooleanQuery::new(fails.collect())))
    }
}

/// Joins queries, or returns the only one. Tantivy skips blocks of weak matches only for a union of
/// plain terms.
fn combine<Q: tantivy::query::Query>(
    queries: Vec<BoxedQuery>,
    join: fn(Vec<BoxedQuery>) -> Q,
) -> BoxedQuery {
    match <[BoxedQuery; 1]>::try_from(queries) {
        Ok([only]) => only,
        Err(queries) => Box::new(join(queries)),
    }
}

fn term_query(field: Field, text: &str) -> BoxedQuery {
    let term = Term::from_field_text(field, text);
    Box::new(TermQuery::new(term, IndexRecordOption::WithFreqs))
}

/// Changes an index. Changes that are not committed are lost when it is dropped.
pub struct Writer {
    writer: IndexWriter,
    index: Index,
    /// The size of the text that was added since the queue was last empty.
    queued_bytes: usize,
}

impl Writer {
    /// Adds a document, and keeps any other with its ID. To replace one, [`Self::delete`] it first.
    /// After every 8 MiB of text, it waits until that is indexed.
    pub fn add(&mut self, document: &Document<'_>) -> Result<(), Error> {
        let (fields, mut stored) = (self.index.fields, TantivyDocument::new());
        stored.add_text(fields.id, document.id);
        stored.add_text(fields.title, document.title);
        stored.add_text(fields.text, document.text);
        stored.add_u64(fields.position, document.position);
        for term in Spellings::of([document.title, document.text]).iter() {
            stored.add_text(fields.spelling, term);
        }
        for term in document.filters {
            stored.add_text(fields.filter, term);
        }
        self.writer.add_document(stored)?;
        self.queued_bytes += document.title.len() + document.text.len();
        if self.queued_bytes >= QUEUED_BYTES_MAX {
            // This empties the queue, and publishes nothing.
            self.writer.prepare_commit()?;
            self.queued_bytes = 0;
        }
        Ok(())
    }

    /// Removes the document with this ID.
    pub fn delete(&mut self, id: &str) {
        self.writer.delete_term(Term::from_field_text(self.index.fields.id, id));
    }

    /// Makes the changes searchable, and stores `checkpoint` with them atomically.
    pub fn commit(&mut self, checkpoint: &str) -> Result<(), Error> {
        let mut commit = self.writer.prepare_commit()?;
        commit.set_payload(checkpoint);
        commit.commit()?;
        self.queued_bytes = 0;
        self.index.reload()
    }

    /// Rewrites every segment that has deleted documents, deletes the old files and closes the
    /// writer. Afterward, no file has a term that only a deleted document had.
    pub fn expunge(self) -> Result<(), Error> {
        let Self { writer, index, .. } = self;
        writer.wait_merging_threads()?;
        index.unverified.verify(&index.index, usize::MAX)?;
        let mut writer = index.writer()?.writer;
        writer.set_merge_policy(Box::new(NoMergePolicy));
        for segment in index.index.searchable_segment_metas()? {
            if segment.has_deletes() {
                writer.merge(&[segment.id()]).wait()?;
            }
        }
        writer.wait_merging_threads()?;
        index.reload()?;
        // A new writer deletes the files that no segment uses.
        index.writer().map(drop)
    }
}

/// Tantivy clones the tokenizer for each segment, so its remembered stems last for one segment.
#[derive(Clone, Default)]
struct WordTokenizer {
    analyzer: Analyzer,
    /// The terms of the current text, one on each line.
    terms: String,
}

struct TermStream<'a> {
    terms: Lines<'a>,
    token: Token,
}

impl Tokenizer for WordTokenizer {
    type TokenStream<'a> = TermStream<'a>;

    fn token_stream(&mut self, text: &str) -> TermStream<'_> {
        self.terms.clear();
        self.analyzer.for_each_word(text, |word| {
            word.terms().for_each(|term| self.terms.extend([term, "\n"]));
        });
        TermStream { terms: self.terms.lines(), token: Token::default() }
    }
}

impl TokenStream for TermStream<'_> {
    fn advance(&mut self) -> bool {
        let Some(term) = self.terms.next() else {
            return false;
        };
        term.clone_into(&mut self.token.text);
        self.token.position = self.token.position.wrapping_add(1);
        true
    }

    fn token(&self) -> &Token {
        &self.token
    }

    fn token_mut(&mut self) -> &mut Token {
        &mut self.token
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(index: &Index) {
        let mut writer = index.writer().unwrap();
        for (id, title, text, filter) in [
            ("a", "Lost bags", "Report a delayed suitcase", "open"),
            ("b", "Refunds", "We refund the fee for a lost bag", "closed"),
            ("c", "", "replaced", "open"),
            ("c", "", "Verspätete Flüge", "open"),
        ] {
            let filters = &[filter.to_owned()];
            writer.delete(id);
            writer.add(&Document { id, title, text, filters, position: 0 }).unwrap();
        }
        writer.commit("4").unwrap();
        // A merge would create and delete files in the background.
        writer.writer.wait_merging_threads().unwrap();
    }

    fn found(index: &Index, text: &str, any_word: bool, filters: &[Vec<String>]) -> String {
        let hits = index.search(&Query { text, any_word, filters, limit: 10 });
        hits.unwrap().into_iter().map(|hit| hit.id).collect()
    }

    #[test]
    fn expunging_removes_a_deleted_document_from_the_files() {
        let directory = tempfile::tempdir().unwrap();
        let is_on_disk = || {
            let mut files = std::fs::read_dir(directory.path()).unwrap();
            files.any(|file| {
                let content = std::fs::read(file.unwrap().path()).unwrap();
                content.windows(6).any(|bytes| bytes == b"canary")
            })
        };
        let index = Index::open(directory.path()).unwrap();
        let mut writer = index.writer().unwrap();
        for id in ["canary", "a", "b", "c", "d", "e", "f", "g"] {
            writer.add(&Document { id, text: "bag", ..Document::default() }).unwrap();
        }
        writer.commit("1").unwrap();
        writer.delete("canary");
        writer.commit("2").unwrap();
        assert!(is_on_disk());

        writer.expunge().unwrap();
        assert!(!is_on_disk());
        assert_eq!(index.documents(), 7);
        assert_eq!(index.checkpoint().unwrap(), "2");
    }

    #[test]
    fn long_documents_are_flushed_but_not_published_before_the_commit() {
        let index = Index::in_memory().unwrap();
        let mut writer = index.writer().unwrap();
        let text = format!("bag{}", " ".repeat(QUEUED_BYTES_MAX / 2));
        for id in ["a", "b"] {
            writer.add(&Document { id, text: &text, ..Document::default() }).unwrap();
        }
        index.reload().unwrap();
        assert_eq!(index.documents(), 0);

        writer.delete("a");
        writer.add(&Document { id: "c", text: "bag", ..Document::default() }).unwrap();
        writer.commit("1").unwrap();
        assert_eq!(index.documents(), 2);
        assert_eq!(index.index.searchable_segment_ids().unwrap().len(), 2);
    }

    #[test]
    fn words_and_filters_select_and_titles_rank_first() {
        let index = Index::in_memory().unwrap();
        fill(&index);
        assert_eq!(found(&index, "lost bag", false, &[]), "ab");
        assert_eq!(found(&index, "lost bag", false, &[vec!["closed".into()]]), "b");
        for (conditions, ids) in
            [("!closed", "a"), ("!open open", "ab"), ("!open x", "b"), ("", "")]
        {
            let list = conditions.split_whitespace().map(str::to_owned).collect();
            assert_eq!(found(&index, "lost bag", false, &[list]), ids);
        }
        assert_eq!(found(&index, "Flug suitcase", false, &[]), "");
        assert_eq!(found(&index, "Flug unknown", true, &[]), "c");
        assert_eq!(found(&index, "replaced", true, &[]), "");
    }

    #[test]
    fn recent_changes_are_found_as_if_they_were_committed() {
        let index = Index::in_memory().unwrap();
        fill(&index);
        let mut recent = Recent::default();
        let mut writer = index.writer().unwrap();
        recent.delete("a");
        writer.delete("a");
        for (id, title, text, filter) in [
            ("c", "", "My bag and my coat were lost on the way to the second airport", "closed"),
            ("d", "Lost bag", "Flüge", "open"),
        ] {
            let document = Document { id, title, text, filters: &[filter.to_owned()], position: 0 };
            recent.put(&document);
            writer.delete(id);
            writer.add(&document).unwrap();
        }
        let cases = [
            ("lost bag", false, "x open closed", "dbc"),
            ("lost bag", false, "!open", "bc"),
            ("Flug", false, "open", "d"),
            ("coat Flug", false, "!x", ""),
            ("coat unknown", true, "!x", "c"),
            ("suitcase", true, "!x", ""),
        ];
        for recent in [recent, Recent::default()] {
            for (text, any_word, conditions, ids) in cases {
                let filters = &[conditions.split(' ').map(str::to_owned).collect()];
                let hits = index.search_with(&recent, &Query { text, any_word, filters, limit: 3 });
                let found: String = hits.unwrap().into_iter().map(|hit| hit.id).collect();
                assert_eq!(found, ids, "{text} with {conditions}");
            }
            writer.commit("5").unwrap();
        }
    }

    #[test]
    fn recent_document_is_found_by_the_words_and_filters_of_its_last_version() {
        let index = Index::in_memory().unwrap();
        let mut recent = Recent::default();
        let versions = [("bag", "", "open"), ("bag", "", "closed"), ("bag", "coat", "closed")];
        for (title, text, filter) in versions {
            let filters = &[filter.to_owned()];
            recent.put(&Document { id: "a", title, text, filters, position: 0 });

            let is_found = |text, condition: &str| {
                let filters = &[vec![condition.to_owned()]];
                let query = Query { text, filters, limit: 1, ..Query::default() };
                !index.search_with(&recent, &query).unwrap().is_empty()
            };
            assert!(is_found("bag", filter));
            assert_eq!(is_found("bag", "open"), filter == "open");
            assert_eq!(is_found("coat", filter), text == "coat");
        }
    }

    #[test]
    fn a_listing_counts_each_document_once_and_follows_the_positions() {
        let index = Index::in_memory().unwrap();
        let mut writer = index.writer().unwrap();
        let document = |id, text, position| Document { id, text, position, ..Document::default() };
        for (id, position) in [("a", 1), ("b", 2), ("c", 3), ("d", 4), ("f", 6)] {
            writer.add(&document(id, "bag", position)).unwrap();
        }
        writer.commit("1").unwrap();
        let mut recent = Recent::default();
        recent.delete("f");
        for changed in [document("b", "coat", 2), document("c", "bags", 3), document("e", "bag", 5)]
        {
            recent.put(&changed);
        }
        for (text, positions, ids, total) in [
            ("bag", 0..9, "ed", 4),
            ("bag", 0..4, "ca", 2),
            ("", 2..5, "dc", 3),
            ("?", 0..9, "", 0),
        ] {
            let query = Query { text, limit: 2, ..Query::default() };
            let listing = index.list(&recent, &query, positions).unwrap();
            let found: String = listing.hits.into_iter().map(|hit| hit.id).collect();
            assert_eq!((found.as_str(), listing.total), (ids, total), "{text}");
        }
    }

    #[test]
    fn codes_and_starts_of_words_are_found_however_they_are_written() {
        let index = Index::in_memory().unwrap();
        let mut writer = index.writer().unwrap();
        let mut recent = Recent::default();
        for (id, title, text) in [
            ("a", "Booking MT-4821377", "Call Zoë Jennings at +49 (30) 1234 5678"),
            ("b", "", "Parcel 1Z999AA10123456784, order KX77120, card\n4915112345678"),
            ("c", "", "Ref QR 5501, phone 0176/765 43 21"),
        ] {
            let document = Document { id, title, text, ..Document::default() };
            recent.put(&document);
            writer.add(&document).unwrap();
        }

        for recent in [recent, Recent::default()] {
            for (ids, queries) in [
                ("a", "mt4821377|MT 4821377|4821377|mt-4821|jenni|zoe JENN"),
                ("a", "+493012345678|004930 12345678|030 12345678|12345678|call 3012345678"),
                ("b", "1z999aa1|1Z 999 AA1 01 2345 6784|KX-77120|kx 77120|77120"),
                ("b", "+49 151 12345678 parcel|0151 12345678"),
                ("c", "qr5501|01767654321|+49 176 7654321"),
                ("", "mt4821378|kx4821377|car|ennings|+493012345679|jenni parcel"),
            ] {
                for text in queries.split('|') {
                    let query = Query { text, limit: 10, ..Query::default() };
                    let hits = index.search_with(&recent, &query).unwrap();
                    let found: String = hits.into_iter().map(|hit| hit.id).collect();
                    assert_eq!(found, ids, "{text}");
                }
            }
            writer.commit("1").unwrap();
        }
    }

    #[test]
    fn ids_are_listed_in_pages() {
        let index = Index::in_memory().unwrap();
        fill(&index);
        assert_eq!(index.ids_after("", 2).unwrap(), ["a", "b"]);
        assert_eq!(index.ids_after("b", 2).unwrap(), ["c"]);
    }

    #[test]
    fn a_directory_keeps_its_checkpoint_and_damage_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        fill(&Index::open(directory.path()).unwrap());
        assert_eq!(Index::open(directory.path()).unwrap().checkpoint().unwrap(), "4");
        #[allow(clippy::disallowed_methods, reason = "tantivy uses the real disk")]
        for file in std::fs::read_dir(directory.path()).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "idx") {
                let mut bytes = std::fs::read(&path).unwrap();
                bytes[0] ^= 1;
                std::fs::write(&path, bytes).unwrap();
            }
        }
        assert!(Index::open(directory.path()).is_err());
    }
}
