//! Measures the ranking on labeled questions, with the code that serves searches and the rule by
//! which a bot answers.
//!
//! A near miss is a question on the FAQ's subject that no article answers. To get some, each fifth of
//! the articles is removed in turn, and the questions about it are asked of the rest.

use std::collections::{BTreeMap, BTreeSet};

use fulltext::Error;

use crate::knowledge::model::{QUESTIONS_MAX, split_id};
use crate::knowledge::search::catalog::{Catalog, Entry, Found, Search};
use crate::knowledge::search::semantic::{self, Embedding, Embeddings};
use crate::knowledge::search::variants::Variant;
use crate::knowledge::v1::ArticleContent;
use crate::{ArticleMatch, ArticleVerdict};

/// The number of parts of the articles that are removed in turn.
const PARTS: usize = 5;

/// Articles, and the questions that are searched for among them.
#[derive(Debug, Clone, Default)]
pub struct Trial {
    /// The articles by their ID, which is `SLUG` or `SLUG.LANGUAGE`.
    pub articles: BTreeMap<String, ArticleContent>,
    /// Pairs of the right article's slug and a question.
    pub questions: Vec<(String, String)>,
    /// Questions that no article answers.
    pub out_of_scope: Vec<String>,
}

/// The outcome of a [`Trial`] for one [`Variant`] of its questions, as counts.
///
/// The bot has its default threshold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Evaluation {
    /// The questions whose article came first.
    pub top1: usize,
    /// The questions whose article was among the first three.
    pub top3: usize,
    /// The questions that the bot answers.
    pub answered: usize,
    /// The questions that it answers with the right article.
    pub answered_correct: usize,
    /// The questions for which it answers with the right article or offers it.
    pub helped: usize,
    /// The questions that it still answers without their article.
    pub near_miss_answered: usize,
    /// The questions out of scope that it answers.
    pub out_of_scope_answered: usize,
    /// The questions out of scope for which it offers articles instead.
    pub out_of_scope_offered: usize,
}

impl Trial {
    /// Makes one article of each category in `train`. Both lists hold pairs of a category and a
    /// question. An article has no title or body, and only the first `phrases_max` questions of its
    /// category, up to the limit of 250.
    pub fn from_categories(
        train: &[(String, String)],
        test: &[(String, String)],
        phrases_max: usize,
    ) -> Self {
        // In an ID, a period would start the language.
        let slug = |category: &str| category.escape_default().to_string().replace('.', "\\u{2e}");
        let mut articles: BTreeMap<String, ArticleContent> = BTreeMap::new();
        for (category, question) in train {
            let content = articles.entry(slug(category)).or_default();
            if content.questions.len() < phrases_max.min(QUESTIONS_MAX) {
                content.questions.push(question.clone());
            }
        }
        let questions = test.iter().map(|(category, question)| (slug(category), question.clone()));
        Self { articles, questions: questions.collect(), out_of_scope: Vec::new() }
    }

    /// Returns the texts that semantic search would send to an embeddings endpoint.
    ///
    /// # Errors
    /// Fails if the full-text index cannot be built.
    pub fn texts(&self) -> Result<BTreeSet<String>, Error> {
        let catalog = Catalog::new(self.articles.clone())?;
        let questions = self.questions.iter().map(|(_, question)| question);
        let questions = questions.chain(&self.out_of_scope);
        let searches = questions.flat_map(|text| Variant::ALL.map(|variant| search(text, variant)));
        let questions = searches.flat_map(|search| search.texts());
        let articles = catalog.entries.iter().flat_map(|entry| self.texts_of(entry));
        Ok(articles.chain(questions).collect())
    }

    fn texts_of(&self, entry: &Entry) -> Vec<String> {
        let content = self.articles.get(&entry.id);
        content.map(|content| semantic::texts(entry, &content.questions)).unwrap_or_default()
    }

    /// Asks every question in each of [`Variant::ALL`]. `vectors` has the embeddings of
    /// [`Self::texts`], or is empty for a search by keywords alone.
    ///
    /// # Errors
    /// Fails if the full-text index cannot be built or read.
    pub fn run(&self, vectors: &BTreeMap<String, Vec<f32>>) -> Result<[Evaluation; 3], Error> {
        let embed = |vector: &Vec<f32>| Embedding::mean("", [vector.clone()].into_iter());
        let embeddings = vectors.iter().map(|(text, vector)| (text.clone(), embed(vector)));
        let embeddings = Embeddings::from_iter(embeddings);
        let mut evaluations = [Evaluation::default(); 3];
        let complete = self.catalog_without(&BTreeSet::new(), &embeddings)?;
        for (counts, variant) in evaluations.iter_mut().zip(Variant::ALL) {
            *counts =
                self.count(|text| complete.search_with(&search(text, variant), &embeddings))?;
        }
        let slugs = BTreeSet::from_iter(self.articles.keys().map(|id| split_id(id).0));
        for part in 0..PARTS {
            let removed = BTreeSet::from_iter(slugs.iter().copied().skip(part).step_by(PARTS));
            let rest = self.catalog_without(&removed, &embeddings)?;
            for (_, text) in self.questions.iter().filter(|(slug, _)| removed.contains(&**slug)) {
                for (counts, variant) in evaluations.iter_mut().zip(Variant::ALL) {
                    let found = rest.search_with(&search(text, variant), &embeddings)?;
                    counts.near_miss_answered +=
                        usize::from(verdict(&found) == ArticleVerdict::Answer);
                }
            }
        }
        Ok(evaluations)
    }

    fn catalog_without(
        &self,
        slugs: &BTreeSet<&str>,
        embeddings: &Embeddings,
    ) -> Result<Catalog, Error> {
        let mut articles = self.articles.clone();
        articles.retain(|id, _| !slugs.contains(split_id(id).0));
        let catalog = Catalog::new(articles)?;
        for entry in &catalog.entries {
            let texts = self.texts_of(entry);
            let own = Vec::from_iter(texts.iter().filter_map(|text| embeddings.get(text)));
            *entry.embedding.lock() = Embedding::between(&own);
        }
        Ok(catalog)
    }

    /// Returns everything but the near misses.
    fn count(&self, ask: impl Fn(&str) -> Result<Vec<Found>, Error>) -> Result<Evaluation, Error> {
        let mut counts = Evaluation::default();
        for (slug, question) in &self.questions {
            let found = ask(question)?;
            let rank = found.iter().position(|hit| split_id(&hit.entry.id).0 == slug);
            counts.top1 += usize::from(rank == Some(0));
            counts.top3 += usize::from(rank.is_some());
            match verdict(&found) {
                ArticleVerdict::Answer => {
                    counts.answered += 1;
                    counts.answered_correct += usize::from(rank == Some(0));
                    counts.helped += usize::from(rank == Some(0));
                }
                ArticleVerdict::Offer(_) => counts.helped += usize::from(rank.is_some()),
                ArticleVerdict::Nothing => {}
            }
        }
        for question in &self.out_of_scope {
            match verdict(&ask(question)?) {
                ArticleVerdict::Answer => counts.out_of_scope_answered += 1,
                ArticleVerdict::Offer(_) => counts.out_of_scope_offered += 1,
                ArticleVerdict::Nothing => {}
            }
        }
        Ok(counts)
    }
}

fn search(question: &str, variant: Variant) -> Search {
    Search { text: variant.apply(question), limit: ArticleMatch::OFFERED_MAX, ..Search::default() }
}

fn verdict(found: &[Found]) -> ArticleVerdict {
    let confidences = found.iter().map(|hit| hit.confidence_percent);
    ArticleMatch::verdict(confidences, ArticleMatch::DEFAULT_THRESHOLD_PERCENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new company's articles, which have no sample questions.
    const ARTICLES: [(&str, &str, &str); 9] = [
        ("pause.en", "How do I pause my membership?", "You can freeze it for three months."),
        ("cancel.en", "How do I cancel my membership?", "Write to us a month ahead."),
        ("lockers.en", "Are there lockers?", "Yes. Bring a padlock, or buy one at the desk."),
        ("parking.en", "Where can I park?", "The garage is free for two hours."),
        ("photo.en", "How do I delete my profile photo?", "Open your profile and select Clear."),
        ("guests.en", "Can I bring a guest?", "A friend can join you on weekends."),
        ("phone.zh-Hans", "如何更换绑定的手机号或邮箱？", "在设置页面更换。"),
        ("points.zh-Hans", "积分多久过期？", "积分在一年后过期。"),
        ("coach.zh-Hans", "可以预约私人教练吗？", "请在前台预约。"),
    ];

    fn pairs(rows: &[(&str, &str)]) -> Vec<(String, String)> {
        rows.iter().map(|row| (row.0.into(), row.1.into())).collect()
    }

    fn trial(questions: &[(&str, &str)]) -> Trial {
        let article = |(id, title, body): (&str, &str, &str)| {
            let (title, body) = (title.to_owned(), body.to_owned());
            (id.to_owned(), ArticleContent { title, body, ..ArticleContent::default() })
        };
        let articles = ARTICLES.into_iter().map(article).collect();
        Trial { articles, questions: pairs(questions), out_of_scope: Vec::new() }
    }

    fn run(trial: &Trial) -> Evaluation {
        trial.run(&BTreeMap::new()).unwrap()[0]
    }

    #[test]
    fn titles_and_bodies_answer_despite_mistakes_synonyms_and_courtesies() {
        for question in [
            ("pause", "Is it possible to pause a membership?"),
            ("cancel", "cancle my membrship"),
            ("photo", "I want to remove my picture"),
            ("parking", "is the garage free"),
            ("phone", "麻烦帮我更换绑定手机号谢谢"),
            ("points", "你好，請問積分啥時候過期呀"),
        ] {
            assert_eq!(run(&trial(&[question])).answered_correct, 1, "{question:?}");
        }
    }

    #[test]
    fn an_unclear_question_gets_choices_and_another_subject_gets_nothing() {
        let mut trial = trial(&[("pause", "my membership"), ("cancel", "my membership")]);
        trial.out_of_scope = ["who won the match in Lisbon two days ago", "你好，请问明天会下雨吗"]
            .map(Into::into)
            .into();
        let counts = run(&trial);
        assert_eq!((counts.top1, counts.answered, counts.helped), (1, 0, 2));
        assert_eq!((counts.out_of_scope_answered, counts.out_of_scope_offered), (0, 0));
    }

    #[test]
    fn polite_lines_and_typing_errors_change_nothing() {
        let trial = trial(&[
            ("pause", "Can I pause my membership?"),
            ("lockers", "Do you have lockers?"),
            ("photo", "delete my profile picture"),
            ("guests", "Can I bring guests?"),
            ("points", "积分多久过期"),
        ]);
        let [original, greeted, mistyped] = trial.run(&BTreeMap::new()).unwrap();
        assert_eq!(
            (original.answered_correct, greeted.answered_correct, mistyped.helped),
            (5, 5, 5)
        );
    }

    #[test]
    fn a_near_miss_counts_if_another_article_answers_it() {
        let mut trial = trial(&[("cancel", "How do I cancel my membership?")]);
        assert_eq!(run(&trial).near_miss_answered, 0);
        trial.articles.insert("twin.en".to_owned(), trial.articles["cancel.en"].clone());
        assert_eq!(run(&trial).near_miss_answered, 1);
    }

    #[test]
    fn embeddings_help_without_a_shared_word() {
        let trial = trial(&[("parking", "停车场")]);
        let embed = |text: String| {
            let is_parking = ["park", "garage", "停车"].iter().any(|word| text.contains(word));
            (text, if is_parking { vec![2.0, 0.0] } else { vec![0.0, 2.0] })
        };
        let vectors = trial.texts().unwrap().into_iter().map(embed).collect();
        assert_eq!((run(&trial).helped, trial.run(&vectors).unwrap()[0].answered_correct), (0, 1));
    }

    #[test]
    fn categories_become_articles_and_a_wrong_answer_does_not_help() {
        let train = pairs(&[
            ("card.lost", "my card is lost"),
            ("card.lost", "I lost my card yesterday"),
            ("card.lost", "pizza"),
            ("card.fee", "what is the fee for a transfer"),
            ("card.fee", "why was I charged a fee"),
        ]);
        let test = pairs(&[
            ("card.lost", "I have lost my card"),
            ("card.lost", "is there a transfer fee"),
            ("card.lost", "pizza"),
        ]);
        let counts = run(&Trial::from_categories(&train, &test, 2));
        assert_eq!((counts.top1, counts.answered, counts.answered_correct), (1, 2, 1));
        assert_eq!(counts.helped, 1);
    }
}
