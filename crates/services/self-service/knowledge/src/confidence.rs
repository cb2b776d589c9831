//! Estimates for each candidate the probability that it answers a question.
//!
//! It is the product of three estimates: that any article answers the question, that this one does
//! and not its rivals, and that the question is not a near miss. So the confidences of one search
//! add up to at most 1, and the sum of the first three says whether they are worth offering.
//!
//! The first estimate is a logistic regression. It was fitted to English and Chinese FAQs and to
//! Banking77 (Casanueva et al., 2020), with 3 to 125 articles, 0 to 160 sample questions for each,
//! unrelated questions, and the embeddings of two MiniLM models. The other constants were chosen on
//! the same data, in favor of right answers over more answers. `.ci/full article-search` measures a
//! change.

use crate::ranking::{Evidence, Reading};

/// The weight of a lift, relative to the score from keywords.
const LIFT_WEIGHT: f32 = 1.5;
/// If the articles have less of a question's words, it may be in another language, and only the
/// embeddings can tell whether it is in scope.
const KNOWN_MIN: f32 = 0.35;
/// The least log odds for a question such as "the lamp is damaged", whose other words no
/// article has. They are enough to offer an article, and too low to answer with it.
const SHARED_SUBJECT_MIN: f32 = -0.4;
/// With less of the question's words, a shared subject is incidental.
const SHARED_COVERAGE_MIN: f32 = 0.25;
/// Outside this range, the number of articles has no further effect.
const ARTICLES: (usize, usize) = (10, 300);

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

/// Returns the confidence in each candidate. They must be sorted, best first.
pub(crate) fn estimate(question: &Reading, ratings: &[Rating]) -> Vec<f32> {
    let Some(best) = ratings.first() else {
        return Vec::new();
    };
    let (in_scope, sharpness) = if ratings.iter().all(|rating| rating.lift <= 0.0) {
        (in_scope(question, best, ratings), sharpness(question, best))
    } else if question.known < KNOWN_MIN {
        (-2.7 + 16.0 * best.lift - 0.9 * size(question), 10.0)
    } else {
        let in_scope = 0.7 * in_scope(question, best, ratings) + 7.4 * best.lift - 1.5;
        (in_scope, 0.8 * sharpness(question, best))
    };
    let odds = |rating: &Rating| (sharpness * (rating.score() - best.score())).exp();
    let total: f32 = ratings.iter().map(odds).sum();
    let answerable = logistic(in_scope) * (1.0 - near_miss(&best.evidence));
    ratings.iter().map(|rating| answerable * odds(rating) / total).collect()
}

/// Returns a measure of the number of articles. With more of them, one matches by chance more often.
fn size(question: &Reading) -> f32 {
    (question.articles.clamp(ARTICLES.0, ARTICLES.1) as f32).ln()
}

/// Estimates from the keywords the log odds that any article answers the question.
fn in_scope(question: &Reading, best: &Rating, ratings: &[Rating]) -> f32 {
    let explained: f32 = ratings.iter().map(|rating| rating.evidence.regression).sum();
    // The right article scores less if it has few phrases.
    let sparseness = (best.evidence.phrases.max(1) as f32).sqrt().recip();
    let wording = 4.8 * best.evidence.score() + 3.8 * explained + 3.1 * question.known;
    let log_odds = -8.2 + wording + 6.1 * sparseness - 0.6 * size(question);
    let is_on_subject =
        best.evidence.shares_subject && best.evidence.coverage >= SHARED_COVERAGE_MIN;
    if is_on_subject { log_odds.max(SHARED_SUBJECT_MIN) } else { log_odds }
}

/// Returns how much a lead in the score counts.
fn sharpness(question: &Reading, best: &Rating) -> f32 {
    // A few phrases without a body leave out much of what an article is about.
    let described = if best.evidence.has_body {
        9.0
    } else {
        5.2 + 0.55 * (best.evidence.phrases.max(1) as f32).ln()
    };
    // Characters also match as parts of other words.
    if question.is_unspaced { 0.7 * described } else { described }
}

/// Estimates the probability that the question resembles a phrase, but replaces a decisive word, as
/// "change my name" does in "change my flight". A paraphrase that only adds or only omits words is
/// not a near miss.
fn near_miss(best: &Evidence) -> f32 {
    (1.4 * best.nearest * (1.0 - best.coverage) * best.omitted).min(1.0)
}

fn logistic(value: f32) -> f32 {
    1.0 / (1.0 + (-value).exp())
}
