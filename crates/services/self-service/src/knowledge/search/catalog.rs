//! The index of the published articles.
//!
//! Full-text search finds the candidates, with one document for each article, and `ranking` orders
//! them. Translations of one article count as one result. All methods block.
//!
//! Each clause of a message is ranked first, and the results are those for the clauses that matter.
//! So polite lines around a question neither change its results nor lower their confidence.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fulltext::{Document, Error, Index, Query};
use parking_lot::Mutex;

use crate::ArticleMatch;
use crate::knowledge::model::split_id;
use crate::knowledge::search::confidence::{self, Rating};
use crate::knowledge::search::question;
use crate::knowledge::search::ranking::{Candidate, Evidence, Lengths, Profile, Reading, Weights};
use crate::knowledge::search::semantic::{self, Embedding, Embeddings};
use crate::knowledge::search::wording::{keywords, plain};
use crate::knowledge::v1::ArticleContent;
use crate::knowledge::{language, markdown};

/// The number of articles that full-text search passes to the ranking.
const CANDIDATES: usize = 20;
/// The number of articles that the embeddings add to them, at most.
const SEMANTIC_CANDIDATES: usize = 10;
/// A clause matters if its best score is this share of the best clause's.
const CLAUSE_SHARE_MIN: f32 = 0.7;
/// The article that answers a follow-up has this share of the best score for its subject.
const SUBJECT_SHARE_MIN: f32 = 0.6;
/// Each update adds a segment to the full-text index, so it is rebuilt after this many.
const UPDATES_MAX: u32 = 16;
/// Nothing is found unless a leading result has this share of the question's significant words.
const COVERAGE_MIN: f32 = 0.15;
/// The number of results that count as leading.
const LEADING: usize = 5;
/// A result needs this share of the best score.
const SCORE_SHARE_MIN: f32 = 0.3;
/// A translation needs this share of the best one's similarity to be preferred for its language.
const TRANSLATION_SHARE_MIN: f32 = 0.6;
const PUBLIC_FILTER: &str = "public";

/// A published article.
pub(crate) struct Entry {
    pub(crate) id: String,
    /// The revision of the record with its text.
    pub(crate) revision: u64,
    pub(crate) title: String,
    pub(crate) category: String,
    pub(crate) excerpt: String,
    pub(crate) is_internal: bool,
    /// Set in the background, if an embeddings endpoint is configured.
    pub(crate) embedding: Mutex<Option<Embedding>>,
    profile: Profile,
}

/// What an update does with one article.
pub(crate) enum Source {
    Unchanged(Arc<Entry>),
    /// The ID, the revision and the content.
    New(String, u64, ArticleContent),
}

/// A question to a [`Catalog`].
#[derive(Debug, Clone, Default)]
pub struct Search {
    /// The question, of which the first 2,100 characters are used.
    pub text: String,
    /// The questions before it, one on each line, which a follow-up is read with. May be empty.
    pub previous: String,
    /// The reader's language tag. May be empty.
    pub language: String,
    /// True if internal articles may be found.
    pub is_staff: bool,
    /// The maximum number of results.
    pub limit: usize,
}

impl Search {
    /// Returns the texts whose embeddings a semantic search needs.
    pub(crate) fn texts(&self) -> BTreeSet<String> {
        let message = question::beginning(&self.text);
        let context = question::context(&message, &self.previous);
        let mut texts = BTreeSet::new();
        for message in context.iter().chain([&message]) {
            let clauses = question::clauses(message);
            texts.insert(semantic::input(&clauses.join(" ")));
            texts.extend(clauses.iter().map(|clause| semantic::input(clause)));
        }
        texts
    }
}

/// An article that matches a question.
pub struct Found {
    pub(crate) entry: Arc<Entry>,
    /// The estimated probability that it answers the question, from 0 to 100.
    pub confidence_percent: u32,
    /// True if a person who searches would consider it a result: it has most of the words, or is
    /// likely to be the answer.
    pub(crate) is_good: bool,
}

impl Found {
    /// Returns the article's ID.
    pub fn article_id(&self) -> &str {
        &self.entry.id
    }
}

/// A set of translations with their combined evidence.
struct Topic<'a> {
    entry: &'a Arc<Entry>,
    rating: Rating,
}

/// A text with its candidates.
struct Ranking<'a> {
    text: String,
    embedding: Option<Embedding>,
    reading: Reading,
    /// Sorted, best first.
    topics: Vec<Topic<'a>>,
}

impl Ranking<'_> {
    fn best_score(&self) -> f32 {
        self.topics.first().map_or(0.0, |topic| topic.rating.score())
    }

    /// Returns false if the articles share only incidental words with the text.
    fn is_related(&self) -> bool {
        self.topics.iter().take(LEADING).any(|Topic { rating, .. }| {
            rating.evidence.coverage >= COVERAGE_MIN || rating.lift >= semantic::LIFT_MIN
        })
    }

    /// Returns true if a clause is related, whatever the others say. A short one without spaces often
    /// is by chance, because characters also match as parts of other words.
    fn stands_out(&self) -> bool {
        self.is_related() && !self.reading.is_unspaced
    }

    /// Returns true if an article, in any language, is among the closest ones.
    fn is_close(&self, entry: &Entry) -> bool {
        let least = SUBJECT_SHARE_MIN * self.best_score();
        let mut close = self.topics.iter().take_while(|topic| topic.rating.score() >= least);
        close.any(|topic| split_id(&topic.entry.id).0 == split_id(&entry.id).0)
    }
}

/// The searchable form of a set of articles.
pub struct Catalog {
    /// Sorted by ID.
    pub(crate) entries: Vec<Arc<Entry>>,
    lengths: Vec<Lengths>,
    weights: Weights,
    /// Shared with the catalogs before and after an update, so a hit may have no entry.
    index: Index,
    updates: u32,
}

impl Catalog {
    /// Indexes articles that have distinct IDs.
    ///
    /// # Errors
    /// Fails if the full-text index cannot be built.
    pub fn new(
        articles: impl IntoIterator<Item = (String, ArticleContent)>,
    ) -> Result<Self, Error> {
        let new = |(id, content)| Source::New(id, 0, content);
        Self::build(None, articles.into_iter().map(new))
    }

    /// Returns true if [`Self::build`] may start from this catalog.
    pub(crate) fn is_updatable(&self) -> bool {
        self.updates < UPDATES_MAX
    }

    /// Indexes `sources`, whose unchanged entries must be those of `previous`.
    pub(crate) fn build(
        previous: Option<&Self>,
        sources: impl Iterator<Item = Source>,
    ) -> Result<Self, Error> {
        let index = previous.map_or_else(Index::in_memory, |catalog| Ok(catalog.index.clone()))?;
        let mut sources = sources.peekable();
        let mut entries = Vec::new();
        // A writer has threads, which a cluster without articles does not need.
        if sources.peek().is_some() {
            let mut writer = index.writer()?;
            for source in sources {
                entries.push(match source {
                    Source::Unchanged(entry) => entry,
                    Source::New(id, revision, content) => {
                        if previous.is_some() {
                            writer.delete(&id);
                        }
                        Arc::new(add(&mut writer, id, revision, content)?)
                    }
                });
            }
            entries.sort_by(|a, b| a.id.cmp(&b.id));
            let earlier = previous.iter().flat_map(|catalog| &catalog.entries);
            for gone in earlier.filter(|entry| position(&entries, &entry.id).is_none()) {
                writer.delete(&gone.id);
            }
            writer.commit("")?;
        }
        let profiles = Vec::from_iter(entries.iter().map(|entry| &entry.profile));
        let (weights, lengths) = Weights::fit(&profiles);
        Ok(Self {
            index: if entries.is_empty() { Index::in_memory()? } else { index },
            entries,
            lengths,
            weights,
            updates: previous.map_or(0, |catalog| catalog.updates + 1),
        })
    }

    pub(crate) fn get(&self, id: &str) -> Option<&Arc<Entry>> {
        position(&self.entries, id).map(|at| &self.entries[at])
    }

    /// Returns the best matches by keywords, best first.
    ///
    /// # Errors
    /// Fails if the full-text index cannot be read.
    pub fn search(&self, search: &Search) -> Result<Vec<Found>, Error> {
        self.search_with(search, &Embeddings::new())
    }

    /// Like [`Self::search`], and also compares the embeddings of [`Search::texts`], if it gets them.
    pub(crate) fn search_with(
        &self,
        search: &Search,
        embeddings: &Embeddings,
    ) -> Result<Vec<Found>, Error> {
        let message = question::beginning(&search.text);
        let alone = self.rank_message(&message, search, embeddings)?;
        let found = results(&alone, search.limit);
        let Some(context) = question::context(&message, &search.previous) else {
            return Ok(found);
        };
        // A short message such as "and lost bags?" can also change the subject.
        let names_subject = !found.is_empty() && question::subject_size(&message) > 0;
        let is_answer =
            |best: &Found| best.confidence_percent >= ArticleMatch::DEFAULT_THRESHOLD_PERCENT;
        if names_subject && found.first().is_some_and(is_answer) {
            return Ok(found);
        }
        let context = self.rank_message(&context, search, embeddings)?;
        let mut together = self.rank_together(&[&context, &alone], search)?;
        let subject = if names_subject { &alone } else { &context };
        together.topics.retain(|topic| subject.is_close(topic.entry));
        let with_context = results(&together, search.limit);
        Ok(if with_context.is_empty() { found } else { with_context })
    }

    /// Ranks the articles for the clauses of a message that match well, or that ask something.
    fn rank_message(
        &self,
        message: &str,
        search: &Search,
        embeddings: &Embeddings,
    ) -> Result<Ranking<'_>, Error> {
        let rank = |text: String| {
            let embedding = embeddings.get(&semantic::input(&text)).cloned();
            self.rank(text, embedding, search)
        };
        let clauses = question::clauses(message);
        let whole = clauses.join(" ");
        let count = clauses.len();
        let mut kept = clauses.into_iter().map(rank).collect::<Result<Vec<_>, _>>()?;
        if kept.iter().any(Ranking::stands_out) {
            kept.retain(|clause| clause.is_related() || question::is_asking(&clause.text));
        }
        let least = CLAUSE_SHARE_MIN * kept.iter().map(Ranking::best_score).fold(0.0, f32::max);
        kept.retain(|clause| clause.best_score() >= least || question::is_asking(&clause.text));
        let together = match kept.len() {
            1 => return Ok(kept.remove(0)),
            all if all == count => rank(whole)?,
            _ => self.rank_together(&Vec::from_iter(&kept), search)?,
        };
        if together.is_related() {
            return Ok(together);
        }
        // No article has enough of the words of all clauses, but one may have those of one clause.
        let related = kept.into_iter().filter(Ranking::stands_out);
        Ok(related.max_by(|a, b| a.best_score().total_cmp(&b.best_score())).unwrap_or(together))
    }

    fn rank_together(&self, parts: &[&Ranking<'_>], search: &Search) -> Result<Ranking<'_>, Error> {
        let text = Vec::from_iter(parts.iter().map(|part| part.text.as_str())).join(" ");
        let embeddings = Vec::from_iter(parts.iter().filter_map(|part| part.embedding.as_ref()));
        self.rank(text, Embedding::between(&embeddings), search)
    }

    fn rank(
        &self,
        text: String,
        embedding: Option<Embedding>,
        search: &Search,
    ) -> Result<Ranking<'_>, Error> {
        let reading = self.weights.read(&text);
        let topics = self.topics(&reading, search, embedding.as_ref())?;
        Ok(Ranking { text, embedding, reading, topics })
    }

    /// Returns the candidates, best first.
    fn topics(
        &self,
        question: &Reading,
        search: &Search,
        embedding: Option<&Embedding>,
    ) -> Result<Vec<Topic<'_>>, Error> {
        let is_visible = |entry: &Entry| search.is_staff || !entry.is_internal;
        let filters = Vec::from_iter((!search.is_staff).then(|| vec![PUBLIC_FILTER.to_owned()]));
        let hits = self.index.search(&Query {
            text: &keywords(&question.text),
            any_word: true,
            filters: &filters,
            limit: CANDIDATES.max(search.limit),
        })?;
        let best = hits.first().map_or(1.0, |hit| hit.score.max(f32::EPSILON));
        let located =
            |hit: &fulltext::Hit| Some((position(&self.entries, &hit.id)?, hit.score / best));
        let mut bm25 = BTreeMap::from_iter(hits.iter().filter_map(located));
        bm25.retain(|at, _| is_visible(&self.entries[*at]));
        let lifts =
            embedding.map(|embedding| semantic::lifts(embedding, &self.entries, is_visible));
        let lifts = lifts.unwrap_or_default();
        for (at, _) in lifts.iter().take(SEMANTIC_CANDIDATES) {
            bm25.entry(*at).or_insert(0.0);
        }
        let candidates = Vec::from_iter(bm25.iter().map(|(at, bm25)| Candidate {
            profile: &self.entries[*at].profile,
            lengths: &self.lengths[*at],
            bm25: *bm25,
        }));
        let mut by_slug: BTreeMap<&str, Vec<Topic<'_>>> = BTreeMap::new();
        for (at, evidence) in bm25.keys().zip(self.weights.compare(question, &candidates)) {
            let entry = &self.entries[*at];
            let lift = lifts.iter().find(|lifted| lifted.0 == *at).map_or(0.0, |lifted| lifted.1);
            let translations = by_slug.entry(split_id(&entry.id).0).or_default();
            translations.push(Topic { entry, rating: Rating { evidence, lift } });
        }
        let tag = language::normalize(&search.language).unwrap_or_default();
        let mut topics =
            Vec::from_iter(by_slug.values().filter_map(|translations| merge(translations, &tag)));
        topics.sort_by(|a, b| b.rating.score().total_cmp(&a.rating.score()));
        Ok(topics)
    }
}

fn position(entries: &[Arc<Entry>], id: &str) -> Option<usize> {
    entries.binary_search_by(|entry| entry.id.as_str().cmp(id)).ok()
}

/// Adds an article to the full-text index, and returns its entry.
fn add(
    writer: &mut fulltext::Writer,
    id: String,
    revision: u64,
    content: ArticleContent,
) -> Result<Entry, Error> {
    let body = markdown::plain_text(&markdown::parse(&content.body, ""), None);
    let excerpt = markdown::excerpt(&body);
    let body = plain(&body);
    writer.add(&Document {
        id: &id,
        title: &plain(&content.title),
        text: &format!("{}\n{body}", plain(&content.questions.join("\n"))),
        filters: (!content.internal).then(|| PUBLIC_FILTER.to_owned()).as_slice(),
        ..Document::default()
    })?;
    let substitute = content.questions.is_empty().then_some(&excerpt);
    let phrases = (content.questions.iter().chain([&content.title])).chain(substitute);
    Ok(Entry {
        profile: Profile::new(phrases.map(String::as_str), &body),
        id,
        revision,
        title: content.title,
        category: content.category,
        excerpt,
        is_internal: content.internal,
        embedding: Mutex::default(),
    })
}

/// Combines translations, and picks the reader's language unless the question is in another one.
fn merge<'a>(translations: &[Topic<'a>], tag: &str) -> Option<Topic<'a>> {
    let similarity = |topic: &Topic<'_>| topic.rating.evidence.similarity;
    let best = (translations.iter()).max_by(|a, b| similarity(a).total_cmp(&similarity(b)))?;
    // If only the embeddings match, the question does not reveal a language.
    let shares_words = best.rating.evidence.coverage >= COVERAGE_MIN;
    let least = TRANSLATION_SHARE_MIN * similarity(best);
    let is_close = |topic: &&Topic<'_>| !shares_words || similarity(topic) >= least;
    let preference = |topic: &&Topic<'_>| {
        let fit = |tag| kit::wording::locales::fit(split_id(&topic.entry.id).1, tag);
        (fit(tag), shares_words && topic.entry.id == best.entry.id, fit("en"))
    };
    let chosen = translations.iter().filter(is_close).max_by_key(preference);
    let ratings = || translations.iter().map(|topic| &topic.rating);
    let regression = ratings().map(|rating| rating.evidence.regression).sum();
    Some(Topic {
        entry: chosen.unwrap_or(best).entry,
        rating: Rating {
            evidence: Evidence { regression, ..best.rating.evidence },
            lift: ratings().map(|rating| rating.lift).fold(0.0, f32::max),
        },
    })
}

/// Turns a ranking into results, without those that share only incidental words.
fn results(ranking: &Ranking<'_>, limit: usize) -> Vec<Found> {
    let topics = &ranking.topics;
    let ratings = Vec::from_iter(topics.iter().map(|topic| topic.rating));
    if !ranking.is_related() {
        return Vec::new();
    }
    let least = SCORE_SHARE_MIN * ratings.first().map_or(0.0, Rating::score);
    let found = |(topic, confidence): (&Topic<'_>, f32)| Found {
        entry: topic.entry.clone(),
        confidence_percent: (confidence * 100.0) as u32,
        is_good: confidence >= 0.5 || topic.rating.evidence.coverage > 0.6,
    };
    let kept = topics.iter().take_while(|topic| topic.rating.score() >= least);
    kept.zip(confidence::estimate(&ranking.reading, &ratings)).take(limit).map(found).collect()
}

#[cfg(test)]
mod tests {
    use crate::ArticleVerdict;

    use super::*;

    const ARTICLES: [(&str, &str, &str); 9] = [
        ("delivery", "How long does delivery take?", "Parcels arrive in three days."),
        ("postage", "How much does delivery cost?", "It is free for large orders."),
        ("refund", "When will I get my refund?", "Refunds are paid within a week."),
        ("wrapping", "Gift wrapping", "Choose it at checkout, for 3 euros."),
        ("cancel-order", "Cancel an order", "Open the order before it is packed."),
        ("cancel-plan", "Cancel a subscription", "Open the subscription in your account."),
        ("password", "Reset your password", "Use the link on the sign-in page."),
        ("invoice", "如何开发票？", "在订单页面申请，三天内寄出。"),
        ("dispatch", "下单后多久发货？", "两天内发出。"),
    ];

    /// Returns the ID and the confidence of each result.
    fn ask(previous: &str, text: &str) -> Vec<(String, u32)> {
        let articles = ARTICLES.map(|(id, title, body)| {
            let (title, body) = (title.to_owned(), body.to_owned());
            (id.to_owned(), ArticleContent { title, body, ..ArticleContent::default() })
        });
        let (text, previous) = (text.to_owned(), previous.to_owned());
        let search = Search { text, previous, limit: 3, ..Search::default() };
        let found = Catalog::new(articles).unwrap().search(&search).unwrap();
        found.iter().map(|hit| (hit.entry.id.clone(), hit.confidence_percent)).collect()
    }

    #[test]
    fn unrelated_clauses_do_not_lower_the_confidence() {
        let question = "How do I reset my password?";
        let story = "My nephew lent me his laptop yesterday. ".repeat(50);
        for before in ["Greetings from sunny Lisbon! I adore this brand. ", &story] {
            let found = ask("", &format!("{before}\n{question}\nWarmly, Ines"));
            assert_eq!(found[0].0, "password");
            assert!(found[0].1 >= ArticleMatch::DEFAULT_THRESHOLD_PERCENT, "{before}: {found:?}");
        }
    }

    #[test]
    fn follow_up_is_read_with_the_question_before_it() {
        for (previous, text, expected) in [
            ("I am waiting for a refund", "how long does it take?", "refund"),
            ("Do you do gift wrapping?", "how much does it cost?", "wrapping"),
            ("I have a subscription", "can I cancel it?", "cancel-plan"),
            ("I have placed an order", "can I cancel it?", "cancel-order"),
            ("怎么开发票", "要多久？", "invoice"),
        ] {
            let found = ask(previous, text);
            assert_eq!(found[0].0, expected, "{previous} {text}");
            let verdict = ArticleMatch::verdict(found.iter().map(|hit| hit.1), 75);
            assert_ne!(verdict, ArticleVerdict::Nothing, "{previous} {text}");
        }
    }

    #[test]
    fn change_of_subject_is_read_alone() {
        let previous = "When will I get my refund?";
        for text in ["How do I reset my password?", "who won the match in Lisbon"] {
            assert_eq!(ask(previous, text), ask("", text));
        }
        assert_eq!(ask(previous, "and what about gift wrapping?")[0].0, "wrapping");
    }
}
