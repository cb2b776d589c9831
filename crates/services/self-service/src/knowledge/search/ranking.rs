//! Scores a few candidate articles against a question.
//!
//! A phrase is a title or a sample question. It is a TF-IDF vector of words, word pairs and character
//! n-grams. For each question, kernel ridge regression is fitted to its nearest phrases (local
//! learning: Bottou and Vapnik, 1992). This tells similar articles apart as well as a trained
//! classifier does, but needs no training, so it has no limit on the number of articles.

use fulltext::{Word, words};
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

use crate::knowledge::search::spelling::{Dictionary, spellings};
use crate::knowledge::search::vocabulary::VOCABULARY;
use crate::knowledge::search::wording::{
    is_frame, is_stop_word, is_unspaced, plain, replace_words, significance,
};

/// The number of hash buckets of each kind of feature.
const BUCKETS: u32 = 1 << 16;
const NGRAM_CHARS: usize = 4;
/// The number of nearest phrases that the regression is fitted to.
const NEIGHBORS: usize = 64;
const RIDGE: f32 = 0.3;
const CENTROID_WEIGHT: f32 = 0.5;
const BM25_WEIGHT: f32 = 0.3;
const KEYWORDS_WEIGHT: f32 = 0.2;
/// A Chinese word usually has three terms: two characters and their pair.
const UNSPACED_SIZE: f32 = 1.0 / 3.0;

#[derive(Clone, Copy)]
enum Kind {
    Word,
    StopWord,
    Pair,
    StopPair,
    Ngram,
    Frame,
}

/// The weight of each [`Kind`].
const KIND_WEIGHTS: [f32; 6] = [1.0, 0.5, 0.6, 0.3, 0.5, 0.5];
/// From this number of phrases, their frequencies reveal the frame, so its words have full weight.
const FRAME_PHRASES: f32 = 700.0;
const FEATURES: usize = KIND_WEIGHTS.len() * BUCKETS as usize;

fn feature(kind: Kind, text: &str) -> u32 {
    kind as u32 * BUCKETS + xxh3_64(text.as_bytes()) as u32 % BUCKETS
}

/// Returns the distinct features of a phrase.
fn features(words: &[Word]) -> Box<[u32]> {
    let mut features = Vec::new();
    let mut previous = None;
    for Word { term, .. } in words {
        let kind = if is_stop_word(term) {
            Kind::StopWord
        } else if is_frame(term) {
            Kind::Frame
        } else {
            Kind::Word
        };
        let is_stop = !matches!(kind, Kind::Word);
        features.push(feature(kind, term));
        if is_unspaced(term) {
            continue;
        }
        if let Some((first, was_stop)) = previous.replace((term, is_stop)) {
            let kind = if was_stop && is_stop { Kind::StopPair } else { Kind::Pair };
            features.push(feature(kind, &format!("{first} {term}")));
        }
        if !is_stop {
            let padded = format!("<{term}>");
            let starts = Vec::from_iter(
                padded.char_indices().map(|indexed| indexed.0).chain([padded.len()]),
            );
            let ngrams = starts.windows(NGRAM_CHARS + 1);
            features.extend(ngrams.map(|at| feature(Kind::Ngram, &padded[at[0]..at[NGRAM_CHARS]])));
        }
    }
    distinct(features)
}

fn distinct<T: Ord>(mut values: Vec<T>) -> Box<[T]> {
    values.sort_unstable();
    values.dedup();
    values.into()
}

fn hashes(word: &Word) -> impl Iterator<Item = u32> {
    word.terms().map(|term| xxh3_64(term.as_bytes()) as u32)
}

/// Returns the sum of a table's values at `features`.
fn sum_at(table: &[f32], features: &[u32]) -> f32 {
    let mut sum = 0.0;
    for feature in features {
        sum += table[*feature as usize];
    }
    sum
}

/// The features of an article, which do not depend on the other articles.
pub(crate) struct Profile {
    phrases: Vec<Box<[u32]>>,
    /// The sorted hashes of all terms, including those of the body.
    terms: Box<[u32]>,
    has_body: bool,
    /// The distinct words of the phrases, with spaces between them.
    spellings: String,
}

impl Profile {
    /// `body` must be [`plain`] already.
    pub(crate) fn new<'a>(phrases: impl Iterator<Item = &'a str>, body: &str) -> Self {
        let texts = Vec::from_iter(phrases.map(plain));
        let phrases = texts.iter().map(|text| words(text));
        let phrases = Vec::from_iter(phrases.filter(|words| !words.is_empty()));
        let body = words(body);
        let all = phrases.iter().flatten().chain(&body);
        Self {
            terms: distinct(all.flat_map(hashes).collect()),
            has_body: !body.is_empty(),
            spellings: distinct(texts.iter().flat_map(|text| spellings(text)).collect()).join(" "),
            phrases: phrases.iter().map(|words| features(words)).collect(),
        }
    }
}

/// The Euclidean lengths of an article's phrases, and of the sum of their unit vectors.
pub(crate) struct Lengths {
    phrases: Vec<f32>,
    centroid: f32,
}

/// An article that full-text search or the embeddings have found.
pub(crate) struct Candidate<'a> {
    pub(crate) profile: &'a Profile,
    pub(crate) lengths: &'a Lengths,
    /// Its BM25 score, divided by the best one.
    pub(crate) bm25: f32,
}

/// How well a candidate matches.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Evidence {
    /// The regression's output. Translations with equal phrases share it, so theirs add up.
    pub(crate) regression: f32,
    /// The part of the score that does not depend on the other candidates' phrases.
    pub(crate) similarity: f32,
    /// The cosine of the question and the nearest phrase.
    pub(crate) nearest: f32,
    /// The weighted share of the question's significant words that the article contains.
    pub(crate) coverage: f32,
    /// The weighted share of the nearest phrase's significant words that the question lacks.
    pub(crate) omitted: f32,
    /// The weight of the question's significant words that the article contains.
    pub(crate) matched: f32,
    /// The number of the article's phrases.
    pub(crate) phrases: usize,
    pub(crate) has_body: bool,
}

impl Evidence {
    pub(crate) fn score(&self) -> f32 {
        self.regression + self.similarity + KEYWORDS_WEIGHT * self.matched.ln_1p()
    }
}

/// A question, as one set of articles understands it.
pub(crate) struct Reading {
    /// Its [`plain`] form, without typing mistakes.
    pub(crate) text: String,
    words: Vec<Word>,
    subject: Vec<Keyword>,
    /// The weighted share of its significant words that any article contains.
    pub(crate) known: f32,
    /// True if most of its terms are in a script without spaces.
    pub(crate) is_unspaced: bool,
    /// The number of articles in the set.
    pub(crate) articles: usize,
}

/// A phrase near the question.
struct Neighbor<'a> {
    candidate: usize,
    features: &'a [u32],
    length: f32,
    cosine: f32,
}

/// What one set of articles reveals about its words.
pub(crate) struct Weights {
    /// The squared weight of every feature.
    squared: Vec<f32>,
    /// The sorted hashes of all terms, each with the number of articles that have it.
    frequencies: Vec<(u32, u32)>,
    articles: usize,
    dictionary: Dictionary,
    /// Zeroed tables of 1.5 MiB for [`Self::compare`], one for each search that has run at once.
    spare_tables: Mutex<Vec<Vec<f32>>>,
}

impl Weights {
    /// Weighs the features by their rarity, and measures each article with these weights.
    pub(crate) fn fit(profiles: &[&Profile]) -> (Self, Vec<Lengths>) {
        let mut table = vec![0.0_f32; FEATURES];
        let mut total = 1.0_f32;
        for phrase in profiles.iter().flat_map(|profile| &profile.phrases) {
            total += 1.0;
            phrase.iter().for_each(|feature| table[*feature as usize] += 1.0);
        }
        let mut kind_weights = KIND_WEIGHTS;
        let frame = &mut kind_weights[Kind::Frame as usize];
        *frame += (1.0 - *frame) * (total / FRAME_PHRASES).min(1.0);
        // The weight is the square root of the usual IDF, which is too steep for short phrases.
        for (counts, weight) in table.chunks_mut(BUCKETS as usize).zip(kind_weights) {
            for count in counts {
                *count = weight * weight * (1.0 + (total / (1.0 + *count)).ln());
            }
        }
        let mut terms = Vec::from_iter(profiles.iter().flat_map(|it| it.terms.iter().copied()));
        terms.sort_unstable();
        let runs = terms.chunk_by(|a, b| a == b);
        let weights = Self {
            squared: table,
            frequencies: runs.map(|run| (run[0], run.len() as u32)).collect(),
            articles: profiles.len(),
            dictionary: Dictionary::new(profiles.iter().flat_map(|it| it.spellings.split(' '))),
            spare_tables: Mutex::default(),
        };
        let mut sums = vec![0.0; FEATURES];
        let lengths = (profiles.iter()).map(|profile| weights.measure(profile, &mut sums));
        let lengths = lengths.collect();
        (weights, lengths)
    }

    /// Returns the number of articles that have a word.
    fn frequency(&self, word: &Word) -> u32 {
        let find = |hash| self.frequencies.binary_search_by_key(&hash, |term| term.0).ok();
        hashes(word).filter_map(find).map(|at| self.frequencies[at].1).max().unwrap_or(0)
    }

    /// Prepares a question for [`Self::compare`].
    pub(crate) fn read(&self, question: &str) -> Reading {
        let is_word =
            |word: &Word| self.frequency(word) > 0 || VOCABULARY.related(&word.term).count() > 0;
        let corrected = self.dictionary.correct(&plain(question), is_word);
        // A corrected word may have a synonym.
        let text = replace_words(&plain(&corrected), |word| self.substitute(word));
        let words = words(&text);
        let subject = self.subject(&words);
        let unspaced = words.iter().filter(|word| is_unspaced(&word.term)).count();
        Reading {
            known: weight_of(&subject, |word| word.is_known) / total_weight(&subject),
            is_unspaced: 2 * unspaced > words.len(),
            articles: self.articles,
            text,
            words,
            subject,
        }
    }

    /// Returns a related word that an article has, for a word that none has.
    fn substitute(&self, word: &str) -> Option<&'static str> {
        let is_known = |word: &Word| self.frequency(word) > 0;
        let unknown = words(word).pop().filter(|word| !is_known(word))?;
        VOCABULARY.related(&unknown.term).find(|related| words(related).iter().all(is_known))
    }

    /// Returns the significant words of a question.
    fn subject(&self, words: &[Word]) -> Vec<Keyword> {
        let mut keywords: Vec<Keyword> = Vec::new();
        for word in words.iter().filter(|word| !is_stop_word(&word.term)) {
            let frequency = self.frequency(word);
            let is_unspaced = is_unspaced(&word.term);
            // Most pairs of characters span two words, and then no article has them.
            let is_accidental = is_unspaced && frequency == 0 && word.term.chars().count() > 1;
            let hashes = Vec::from_iter(hashes(word));
            if is_accidental || keywords.iter().any(|keyword| keyword.hashes == hashes) {
                continue;
            }
            let size = if is_unspaced { UNSPACED_SIZE } else { significance(&word.term) };
            let total = self.articles as f32 + 2.0;
            let rarity = (total / frequency.max(1) as f32).ln() / total.ln();
            keywords.push(Keyword { hashes, weight: size * rarity, is_known: frequency > 0 });
        }
        keywords
    }

    fn length(&self, features: &[u32]) -> f32 {
        sum_at(&self.squared, features).sqrt()
    }

    /// `sums` has only zeros before and after the call.
    fn measure(&self, profile: &Profile, sums: &mut [f32]) -> Lengths {
        let phrases = Vec::from_iter(profile.phrases.iter().map(|phrase| self.length(phrase)));
        for (phrase, length) in profile.phrases.iter().zip(&phrases) {
            (phrase.iter()).for_each(|feature| sums[*feature as usize] += 1.0 / length);
        }
        let mut squared = f32::EPSILON;
        for feature in profile.phrases.iter().flatten() {
            let sum = std::mem::take(&mut sums[*feature as usize]);
            squared += sum * sum * self.squared[*feature as usize];
        }
        let centroid = squared.sqrt();
        Lengths { phrases, centroid }
    }

    /// Runs `read` while [`sum_at`] on the zeroed `table` gives dot products with a phrase's unit
    /// vector.
    fn with_phrase(&self, table: &mut [f32], features: &[u32], read: impl FnOnce(&[f32])) {
        let length = self.length(features);
        (features.iter()).for_each(|feature| {
            table[*feature as usize] = self.squared[*feature as usize] / length
        });
        read(table);
        features.iter().for_each(|feature| table[*feature as usize] = 0.0);
    }

    /// Returns the evidence for each candidate.
    pub(crate) fn compare(
        &self,
        question: &Reading,
        candidates: &[Candidate<'_>],
    ) -> Vec<Evidence> {
        if candidates.is_empty() {
            return Vec::new();
        }
        let spare = self.spare_tables.lock().pop();
        let mut table = spare.unwrap_or_else(|| vec![0.0; FEATURES]);
        let mut evidence = vec![Evidence::default(); candidates.len()];
        let mut neighbors = Vec::new();
        self.with_phrase(&mut table, &features(&question.words), |table| {
            for (candidate, (article, found)) in candidates.iter().zip(&mut evidence).enumerate() {
                let mut cosines: f32 = 0.0;
                let mut nearest: &[u32] = &[];
                for (features, &length) in
                    article.profile.phrases.iter().zip(&article.lengths.phrases)
                {
                    let cosine = sum_at(table, features) / length;
                    cosines += cosine;
                    if cosine > found.nearest {
                        (found.nearest, nearest) = (cosine, &**features);
                    }
                    neighbors.extend((cosine > 0.0).then_some(Neighbor {
                        candidate,
                        features,
                        length,
                        cosine,
                    }));
                }
                found.similarity = CENTROID_WEIGHT * cosines / article.lengths.centroid
                    + BM25_WEIGHT * article.bm25;
                let Profile { terms, phrases, has_body, .. } = article.profile;
                found.matched = weight_of(&question.subject, |word| word.is_in(terms));
                found.coverage = found.matched / total_weight(&question.subject);
                (found.phrases, found.has_body) = (phrases.len(), *has_body);
                found.omitted = self.omitted(nearest, table);
            }
        });
        if neighbors.len() > NEIGHBORS {
            neighbors.select_nth_unstable_by(NEIGHBORS, |a, b| b.cosine.total_cmp(&a.cosine));
            neighbors.truncate(NEIGHBORS);
        }
        for (neighbor, share) in neighbors.iter().zip(self.regress(&neighbors, &mut table)) {
            evidence[neighbor.candidate].regression += share;
        }
        self.spare_tables.lock().push(table);
        evidence
    }

    /// Returns the weighted share of a phrase's significant words that are zero in `question`, which
    /// is a table of [`Self::with_phrase`].
    fn omitted(&self, phrase: &[u32], question: &[f32]) -> f32 {
        let mut omitted = 0.0;
        let mut total = f32::EPSILON;
        let significant = [Kind::Word as u32, Kind::Frame as u32];
        for &word in phrase.iter().filter(|feature| significant.contains(&(**feature / BUCKETS))) {
            let weight = self.squared[word as usize];
            total += weight;
            if question[word as usize] <= 0.0 {
                omitted += weight;
            }
        }
        omitted / total
    }

    /// Returns each neighbor's share in the prediction for the question.
    fn regress(&self, neighbors: &[Neighbor<'_>], table: &mut [f32]) -> Vec<f32> {
        let kernel = |cosine: f32| (cosine + cosine * cosine) / 2.0;
        let mut matrix = Vec::new();
        for (at, neighbor) in neighbors.iter().enumerate() {
            self.with_phrase(table, neighbor.features, |table| {
                let earlier = neighbors[..at].iter();
                let row = earlier.map(|other| kernel(sum_at(table, other.features) / other.length));
                matrix.push(row.chain([1.0 + RIDGE]).collect());
            });
        }
        solve(matrix, neighbors.iter().map(|neighbor| kernel(neighbor.cosine)).collect())
    }
}

/// A significant word of a question.
struct Keyword {
    hashes: Vec<u32>,
    /// 1 for a word that at most one article has, and less for a common one.
    weight: f32,
    /// True if any article has it.
    is_known: bool,
}

impl Keyword {
    fn is_in(&self, terms: &[u32]) -> bool {
        self.hashes.iter().any(|hash| terms.binary_search(hash).is_ok())
    }
}

fn weight_of(keywords: &[Keyword], is_counted: impl Fn(&Keyword) -> bool) -> f32 {
    keywords.iter().filter(|word| is_counted(word)).map(|word| word.weight).sum()
}

/// Returns a positive number.
fn total_weight(keywords: &[Keyword]) -> f32 {
    weight_of(keywords, |_| true) + f32::EPSILON
}

pub(crate) fn dot(one: &[f32], other: &[f32]) -> f32 {
    one.iter().zip(other).map(|(a, b)| a * b).sum()
}

/// Solves a positive definite system, given its lower triangle, by Cholesky decomposition.
fn solve(lower: Vec<Vec<f32>>, mut values: Vec<f32>) -> Vec<f32> {
    let mut factor: Vec<Vec<f32>> = Vec::new();
    for (at, mut row) in lower.into_iter().enumerate() {
        for (column, earlier) in factor.iter().enumerate() {
            row[column] = (row[column] - dot(&row[..column], earlier)) / earlier[column];
        }
        row[at] = (row[at] - dot(&row[..at], &row)).sqrt();
        values[at] = (values[at] - dot(&row[..at], &values)) / row[at];
        factor.push(row);
    }
    for (at, row) in factor.iter().enumerate().rev() {
        let solved = values[at] / row[at];
        values[at] = solved;
        (values[..at].iter_mut().zip(row))
            .for_each(|(value, coefficient)| *value -= coefficient * solved);
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_share_one_table_and_need_none_without_candidates() {
        let profile = Profile::new(["Lost bags"].into_iter(), "");
        let (weights, lengths) = Weights::fit(&[&profile]);
        let question = weights.read("lost bag");
        weights.compare(&question, &[]);
        assert!(weights.spare_tables.lock().is_empty());

        let candidates = [Candidate { profile: &profile, lengths: &lengths[0], bm25: 1.0 }];
        for _ in 0..3 {
            weights.compare(&question, &candidates);
        }
        let tables = weights.spare_tables.lock();
        assert_eq!(tables.len(), 1);
        assert!(tables[0].iter().all(|value| *value == 0.0));
    }
}
