//! Measures the ranking on labeled questions, with the code that serves searches.

use std::collections::BTreeMap;

use service_kit::ArticleMatch;

use crate::catalog::{Catalog, Search};
use crate::model::QUESTIONS_MAX;
use crate::v1::ArticleContent;

/// The outcome of [`evaluate`], as counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Evaluation {
    /// The articles that were indexed.
    pub articles: usize,
    /// Their sample questions.
    pub phrases: usize,
    /// The test questions.
    pub questions: usize,
    /// The questions whose article came first.
    pub top1: usize,
    /// The questions whose article was among the first three.
    pub top3: usize,
    /// The questions that the bot answers at its default threshold.
    pub answered: usize,
    /// The questions that it answers with the right article.
    pub answered_correct: usize,
}

/// Makes one article of each category in `train`, and searches for every question in `test`. Both
/// hold pairs of a category and a question. An article has no title or body, and only the first
/// `phrases_max` questions of its category, up to the limit of 250.
///
/// # Errors
/// Fails if the full-text index cannot be built or read.
pub fn evaluate(
    train: &[(String, String)],
    test: &[(String, String)],
    phrases_max: usize,
) -> Result<Evaluation, fulltext::Error> {
    let mut evaluation = Evaluation::default();
    let mut articles: BTreeMap<&String, (String, ArticleContent)> = BTreeMap::new();
    for (category, question) in train {
        let new = (articles.len().to_string(), ArticleContent::default());
        let (_, content) = articles.entry(category).or_insert(new);
        if content.questions.len() < phrases_max.min(QUESTIONS_MAX) {
            content.questions.push(question.clone());
            evaluation.phrases += 1;
        }
    }
    (evaluation.articles, evaluation.questions) = (articles.len(), test.len());
    let catalog = Catalog::new(articles.values().cloned())?;
    for (category, question) in test {
        let found =
            catalog.search(&Search { text: question.clone(), limit: 3, ..Search::default() })?;
        let expected = articles.get(category).map(|(id, _)| id);
        let rank = found.iter().position(|hit| Some(&hit.entry.id) == expected);
        let confidence = found.first().map_or(0, |hit| hit.confidence_percent);
        let is_answered = confidence >= ArticleMatch::DEFAULT_THRESHOLD_PERCENT;
        evaluation.top1 += usize::from(rank == Some(0));
        evaluation.top3 += usize::from(rank.is_some());
        evaluation.answered += usize::from(is_answered);
        evaluation.answered_correct += usize::from(is_answered && rank == Some(0));
    }
    Ok(evaluation)
}
