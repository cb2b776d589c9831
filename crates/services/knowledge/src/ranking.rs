//! Scores a few candidate articles against a question, and estimates the confidence in each.
//!
//! A phrase is a title or a sample question. It is a TF-IDF vector of words, word pairs and character
//! n-grams. For each question, kernel ridge regression is fitted to its nearest phrases (local
//! learning: Bottou and Vapnik, 1992). This tells similar articles apart as well as a trained
//! classifier does, but needs no training, so it has no limit on the number of articles.
//!
//! The constants were fitted on Banking77 (Casanueva et al., 2020), with 2 to 77 articles, 2 to 130
//! questions for each, and unrelated questions. `antiphon knowledge evaluate` measures a change.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use fulltext::{Word, words};
use xxhash_rust::xxh3::xxh3_64;

/// The number of hash buckets of each kind of feature.
const BUCKETS: u32 = 1 << 16;
const NGRAM_CHARS: usize = 4;
/// The number of nearest phrases that the regression is fitted to.
const NEIGHBORS: usize = 64;
const RIDGE: f32 = 0.3;
const CENTROID_WEIGHT: f32 = 0.5;
const BM25_WEIGHT: f32 = 0.3;

/// Words that say little about a question's subject. A small knowledge base has too few phrases to
/// reveal them by their frequency.
static STOP_WORDS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let list = "a an the i me my we our you your it is am are was be do does can could would will \
        to of for in on at with and or that this have has how what please hi hello want need like \
        d s m there get ich mein meine meinen sie der die das ein eine einen ist wie kann möchte \
        bitte und zu 我 的 了 吗 呢 是 你 您 请 问 想 要 怎 么 如 何 可 以 能";
    words(list).into_iter().map(|word| word.term).collect()
});

#[derive(Clone, Copy)]
enum Kind {
    Word,
    StopWord,
    Pair,
    StopPair,
    Ngram,
}

/// The weight of each [`Kind`].
const KIND_WEIGHTS: [f32; 5] = [1.0, 0.5, 0.6, 0.3, 0.5];
const FEATURES: usize = KIND_WEIGHTS.len() * BUCKETS as usize;

fn feature(kind: Kind, text: &str) -> u32 {
    kind as u32 * BUCKETS + xxh3_64(text.as_bytes()) as u32 % BUCKETS
}

/// Returns true for a term of a script without spaces, which is already a character or a pair.
fn is_unspaced(term: &str) -> bool {
    term >= "\u{3040}"
}

fn is_stop_word(term: &str) -> bool {
    let is_listed = |character: char| STOP_WORDS.contains(&*character.encode_utf8(&mut [0; 4]));
    STOP_WORDS.contains(term) || (is_unspaced(term) && term.chars().all(is_listed))
}

/// Returns a question without the stop words that stand alone. They occur in most articles, so they
/// would dominate the time of a full-text search and add nothing to it.
pub(crate) fn keywords(question: &str) -> String {
    let is_keyword = |part: &&str| words(part).iter().any(|word| !is_stop_word(&word.term));
    Vec::from_iter(question.split_whitespace().filter(is_keyword)).join(" ")
}

/// Returns the distinct features of a phrase.
fn features(words: &[Word]) -> Box<[u32]> {
    let mut features = Vec::new();
    let mut previous = None;
    for Word { term, .. } in words {
        let is_stop = is_stop_word(term);
        let kind = if is_stop { Kind::StopWord } else { Kind::Word };
        features.push(feature(kind, term));
        if is_unspaced(term) {
            continue;
        }
        if let Some((first, was_stop)) = previous.replace((term, is_stop)) {
            let kind = match was_stop && is_stop {
                true => Kind::StopPair,
                false => Kind::Pair,
            };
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
}

impl Profile {
    pub(crate) fn new<'a>(phrases: impl Iterator<Item = &'a str>, body: &str) -> Self {
        let phrases = Vec::from_iter(phrases.map(words).filter(|words| !words.is_empty()));
        let body = words(body);
        let all = phrases.iter().flatten().chain(&body);
        Self {
            terms: distinct(all.flat_map(hashes).collect()),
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
}

impl Evidence {
    pub(crate) fn score(&self) -> f32 {
        self.regression + self.similarity
    }

    /// Estimates the probability of being the answer, given the best score of any other article.
    ///
    /// A near miss replaces words of a sample question with words that the article lacks, as "change
    /// my name" does in "change my flight". A paraphrase that only adds or only omits words does not.
    pub(crate) fn confidence(&self, rival_score: f32) -> f32 {
        let score = self.score();
        let margin = self.score() - rival_score;
        let replaced = (1.0 - self.coverage) * self.omitted;
        let wording = 1.4 * self.coverage - 3.2 * self.nearest - 5.0 * replaced;
        logistic(-4.9 + 5.0 * margin + 5.6 * score + wording)
    }
}

pub(crate) fn logistic(value: f32) -> f32 {
    1.0 / (1.0 + (-value).exp())
}

/// A phrase near the question.
struct Neighbor<'a> {
    candidate: usize,
    features: &'a [u32],
    length: f32,
    cosine: f32,
}

/// The squared weight of every feature in one set of articles.
pub(crate) struct Weights(Vec<f32>);

impl Weights {
    /// Weighs the features by their rarity, and measures each article with these weights.
    pub(crate) fn fit(profiles: &[&Profile]) -> (Self, Vec<Lengths>) {
        let mut table = vec![0.0_f32; FEATURES];
        let mut total = 1.0_f32;
        for phrase in profiles.iter().flat_map(|profile| &profile.phrases) {
            total += 1.0;
            phrase.iter().for_each(|feature| table[*feature as usize] += 1.0);
        }
        // The weight is the square root of the usual IDF, which is too steep for short phrases.
        for (counts, weight) in table.chunks_mut(BUCKETS as usize).zip(KIND_WEIGHTS) {
            for count in counts {
                *count = weight * weight * (1.0 + (total / (1.0 + *count)).ln());
            }
        }
        let weights = Self(table);
        let mut sums = vec![0.0; FEATURES];
        let lengths = (profiles.iter()).map(|profile| weights.measure(profile, &mut sums));
        let lengths = lengths.collect();
        (weights, lengths)
    }

    fn length(&self, features: &[u32]) -> f32 {
        sum_at(&self.0, features).sqrt()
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
            squared += sum * sum * self.0[*feature as usize];
        }
        let centroid = squared.sqrt();
        Lengths { phrases, centroid }
    }

    /// Runs `read` while [`sum_at`] on the zeroed `table` gives dot products with a phrase's unit
    /// vector.
    fn with_phrase(&self, table: &mut [f32], features: &[u32], read: impl FnOnce(&[f32])) {
        let length = self.length(features);
        (features.iter())
            .for_each(|feature| table[*feature as usize] = self.0[*feature as usize] / length);
        read(table);
        features.iter().for_each(|feature| table[*feature as usize] = 0.0);
    }

    /// Returns the evidence for each candidate.
    pub(crate) fn compare(&self, question: &str, candidates: &[Candidate<'_>]) -> Vec<Evidence> {
        let words = words(question);
        let mut table = vec![0.0; FEATURES];
        let significant = words.iter().filter(|word| !is_stop_word(&word.term));
        let weigh = |word: &Word| self.0[feature(Kind::Word, &word.term) as usize];
        let significant = significant.map(|word| (Vec::from_iter(hashes(word)), weigh(word)));
        let significant = Vec::from_iter(significant);
        let mut evidence = vec![Evidence::default(); candidates.len()];
        let mut neighbors = Vec::new();
        self.with_phrase(&mut table, &features(&words), |table| {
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
                found.coverage = coverage(&significant, &article.profile.terms);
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
        evidence
    }

    /// Returns the weighted share of a phrase's significant words that are zero in `question`, which
    /// is a table of [`Self::with_phrase`].
    fn omitted(&self, phrase: &[u32], question: &[f32]) -> f32 {
        let mut omitted = 0.0;
        let mut total = f32::EPSILON;
        for &word in phrase.iter().filter(|feature| **feature / BUCKETS == Kind::Word as u32) {
            let weight = self.0[word as usize];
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

fn coverage(words: &[(Vec<u32>, f32)], terms: &[u32]) -> f32 {
    let mut covered = 0.0;
    let mut total = f32::EPSILON;
    for (hashes, weight) in words {
        total += weight;
        if hashes.iter().any(|hash| terms.binary_search(hash).is_ok()) {
            covered += weight;
        }
    }
    covered / total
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
