//! Estimates for each candidate how sure it is to answer a question.
//!
//! Two logistic regressions serve two decisions, whose mistakes differ in cost:
//!
//! - A wrong answer misleads, so the best article is [`certain`] only if the question and one of its
//!   phrases have the same decisive words. This is calibrated on near misses: at most 8% of the
//!   questions about a removed article may get another one as their answer.
//! - A needless choice costs one click, so the leading articles are offered whenever the question is
//!   [`related`] to them. This is calibrated so that the bot withholds the right article from at most
//!   4% of the questions.
//!
//! They were fitted to 13 FAQs in English and Chinese, most of them made from Banking77 (Casanueva et
//! al., 2020), with 20 to 77 articles and 0 to 100 sample questions for each, and with the embeddings
//! of all-MiniLM-L6-v2. `.ci/full article-search embeddings` measures a change.

use crate::ArticleMatch;
use crate::knowledge::search::ranking::{Evidence, Reading};

/// The weight of a lift, relative to the score from keywords.
const LIFT_WEIGHT: f32 = 1.5;
/// Outside this range, the number of articles has no further effect.
const ARTICLES: (usize, usize) = (15, 100);
/// The second article is a rival unless the best one leads by this share of its score.
const CLEAR_LEAD: f32 = 0.3;
/// From this cosine, a question repeats a title or a sample question.
const REPETITION_COSINE: f32 = 0.98;
const REPETITION_CONFIDENCE: f32 = 0.95;
/// What the leading articles share if the question is surely related, but none of them is certain.
/// At even odds, their sum is the threshold for an offer, after each is rounded down.
const UNCERTAIN_CONFIDENCE: f32 = 0.47;
/// How much a lead in the score counts when they share it.
const SHARPNESS: f32 = 4.0;

/// What is known about one candidate.
#[derive(Clone, Copy)]
pub(crate) struct Rating {
    pub(crate) evidence: Evidence,
    /// How much closer its embedding is than the average one, from 0 to 1.
    pub(crate) lift: f32,
}

impl Rating {
    pub(crate) fn score(&self) -> f32 {
        self.evidence.score() + LIFT_WEIGHT * self.lift
    }
}

/// What the two estimates are made from.
struct Signals {
    best: Evidence,
    score: f32,
    /// The best article's lift, or `None` in a search by keywords alone.
    lift: Option<f32>,
    /// From 0 for a clear lead to [`CLEAR_LEAD`] for a tie.
    rivalry: f32,
    /// 1 for an article with one phrase, and less with more. A good match scores less with few.
    sparseness: f32,
    /// 1 if most of the article's phrases are the start of its body, and less with sample questions.
    prose: f32,
    /// How well the nearest phrases of all articles together predict the question.
    explained: f32,
    /// The weighted share of the question's words that any article has.
    known: f32,
    /// The logarithm of the number of articles. With more, one matches by chance more often.
    size: f32,
    /// 1 for a script without spaces, whose characters and pairs score less than words, or else 0.
    unspaced: f32,
}

/// Returns the confidence in each candidate. They must be sorted, best first.
pub(crate) fn estimate(question: &Reading, ratings: &[Rating]) -> Vec<f32> {
    let Some((best, rivals)) = ratings.split_first() else {
        return Vec::new();
    };
    let phrases = best.evidence.phrases.max(1) as f32;
    let lead = 1.0 - rivals.first().map_or(0.0, Rating::score) / best.score().max(f32::EPSILON);
    let signals = Signals {
        best: best.evidence,
        score: best.score(),
        lift: ratings.iter().any(|rating| rating.lift > 0.0).then_some(best.lift),
        rivalry: (CLEAR_LEAD - lead).max(0.0),
        sparseness: phrases.sqrt().recip(),
        prose: if best.evidence.has_body { (2.0 / phrases).min(1.0) } else { 0.0 },
        explained: ratings.iter().map(|rating| rating.evidence.regression).sum(),
        known: question.known,
        size: (question.articles.clamp(ARTICLES.0, ARTICLES.1) as f32).ln(),
        unspaced: f32::from(question.is_unspaced),
    };
    let is_repeated = |rating: &Rating| rating.evidence.nearest >= REPETITION_COSINE;
    let mut certainty = logistic(certain(&signals));
    if is_repeated(best) && !rivals.iter().any(is_repeated) {
        certainty = certainty.max(REPETITION_CONFIDENCE);
    }
    let shared = UNCERTAIN_CONFIDENCE * logistic(related(&signals));
    let odds = |rating: &Rating| (SHARPNESS * (rating.score() - best.score())).exp();
    let total: f32 = ratings.iter().take(ArticleMatch::OFFERED_MAX).map(odds).sum();
    let others = rivals.iter().map(|rival| shared.min(1.0 - certainty) * odds(rival) / total);
    std::iter::once(certainty.max(shared / total)).chain(others).collect()
}

/// Returns the log odds that the best article is the answer, and not a near miss.
fn certain(signals: &Signals) -> f32 {
    let Signals { best, score, rivalry, sparseness, prose, unspaced, .. } = *signals;
    let Some(lift) = signals.lift else {
        let wording = 1.2 * best.coverage - 1.4 * best.omitted;
        let scale = 2.2 * sparseness + 0.65 * prose + 0.4 * unspaced;
        return -5.15 + 3.7 * score - 4.2 * rivalry + wording + scale;
    };
    let wording = 1.8 * best.coverage - 0.55 * best.omitted;
    let scale = 2.0 * sparseness + 0.55 * prose;
    -5.15 + 1.15 * score + 2.8 * lift - 5.5 * rivalry + wording + scale
}

/// Returns the log odds that the question is on the subject of the leading articles.
fn related(signals: &Signals) -> f32 {
    let Signals { best, score, sparseness, prose, explained, known, size, .. } = *signals;
    if let Some(lift) = signals.lift {
        return 4.3 * score + 6.3 * lift + 1.7 * sparseness + 0.8 * prose - 1.4 * size;
    }
    // The question and the phrase each have a word that the other lacks.
    let replaced = (1.0 - best.coverage) * best.omitted;
    let wording = 6.3 * best.similarity + 3.1 * explained + 2.9 * known - 4.5 * replaced;
    5.65 + wording + 3.1 * sparseness + 1.4 * prose - 2.75 * size
}

fn logistic(value: f32) -> f32 {
    1.0 / (1.0 + (-value).exp())
}
