//! Applies `vocabulary.txt`, which has the words that customers use for each other.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use fulltext::words;
use types::text::fold;

use crate::knowledge::search::wording::{is_separator, is_unspaced};

const SOURCE: &str = include_str!("vocabulary.txt");
const GAP: &str = "*";
const GAP_WORDS_MAX: usize = 3;

pub(crate) static VOCABULARY: LazyLock<Vocabulary> = LazyLock::new(Vocabulary::parse);

/// One way to say `meaning`.
struct Expression {
    /// The stems after the first one, and at most one [`GAP`].
    rest: Vec<String>,
    meaning: String,
}

/// A word of a text, with the separator that follows it.
struct Piece<'a> {
    text: &'a str,
    word: &'a str,
    stem: String,
}

impl Expression {
    /// Returns the number of pieces that match [`Self::rest`], and those of them in the gap.
    fn find<'a>(&self, pieces: &'a [Piece<'a>]) -> Option<(usize, &'a [Piece<'a>])> {
        let mut parts = self.rest.split(|stem| stem == GAP);
        let (before, after) = (parts.next()?, parts.next().unwrap_or_default());
        let is_at = |start: usize, stems: &[String]| {
            let found = pieces.get(start..start + stems.len());
            found.is_some_and(|found| found.iter().map(|piece| &piece.stem).eq(stems))
        };
        let start = is_at(0, before).then_some(before.len())?;
        let end = (start..=start + GAP_WORDS_MAX).find(|end| is_at(*end, after))?;
        Some((end + after.len(), &pieces[start..end]))
    }
}

#[derive(Default)]
pub(crate) struct Vocabulary {
    /// By their first stem, the longest first.
    expressions: BTreeMap<String, Vec<Expression>>,
    /// Pairs of a Chinese expression and its meaning.
    unspaced: Vec<(String, String)>,
    related: BTreeMap<String, Vec<String>>,
    /// The words that a typing mistake may be corrected to, with spaces between them.
    pub(crate) spellings: String,
}

fn stem(word: &str) -> String {
    let stemmed = if is_unspaced(word) { None } else { words(word).pop() };
    stemmed.map_or_else(|| word.to_owned(), |word| word.term)
}

impl Vocabulary {
    fn parse() -> Self {
        let mut vocabulary = Self::default();
        for line in SOURCE.lines().filter(|line| !line.starts_with('#')) {
            let line = String::from_iter(fold(line.chars()));
            let Some((head, forms)) = line.split_once(['=', '<']) else { continue };
            let meaning = head.trim();
            for form in forms.split(',').map(str::trim) {
                if line.contains('<') {
                    vocabulary.related.entry(stem(form)).or_default().push(meaning.into());
                    vocabulary.spellings.extend([form, " "]);
                } else {
                    vocabulary.add_synonym(form, meaning);
                }
            }
        }
        for expressions in vocabulary.expressions.values_mut() {
            expressions.sort_by_key(|expression| std::cmp::Reverse(expression.rest.len()));
        }
        vocabulary
    }

    fn add_synonym(&mut self, form: &str, meaning: &str) {
        if is_unspaced(form) {
            self.unspaced.push((form.to_owned(), meaning.to_owned()));
            return;
        }
        self.spellings.extend([form, " ", meaning, " "]);
        let mut stems = form.split(' ').map(stem);
        let expressions = self.expressions.entry(stems.next().unwrap_or_default()).or_default();
        expressions.push(Expression { rest: stems.collect(), meaning: meaning.to_owned() });
    }

    /// Returns pairs of a Chinese expression and its replacement.
    pub(crate) fn unspaced(&self) -> impl Iterator<Item = (&str, &str)> {
        self.unspaced.iter().map(|(form, meaning)| (form.as_str(), meaning.as_str()))
    }

    /// Replaces the synonyms in a folded text. A gap does not span clauses.
    pub(crate) fn unify(&self, text: &str) -> String {
        let pieces = Vec::from_iter(text.split_inclusive(is_separator).map(|text| {
            let word = text.trim_end_matches(is_separator);
            Piece { text, word, stem: stem(word) }
        }));
        let mut unified = String::with_capacity(text.len());
        let mut remaining = pieces.as_slice();
        while let Some((first, rest)) = remaining.split_first() {
            let mut expressions = self.expressions.get(&first.stem).into_iter().flatten();
            let found = expressions.find_map(|expression| {
                let (length, gap) = expression.find(rest)?;
                let is_unbroken = gap.iter().all(|piece| !piece.word.is_empty());
                is_unbroken.then_some((expression.meaning.as_str(), length, gap))
            });
            let (meaning, length, gap) = found.unwrap_or((first.word, 0, &[]));
            unified.push_str(meaning);
            unified.extend(gap.iter().flat_map(|piece| [" ", piece.word]));
            let last = &remaining[length];
            unified.push_str(&last.text[last.word.len()..]);
            remaining = &rest[length..];
        }
        unified
    }

    /// Returns the words that may stand in for a term, best first.
    pub(crate) fn related(&self, term: &str) -> impl Iterator<Item = &str> {
        self.related.get(term).into_iter().flatten().map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use crate::ArticleMatch;

    use crate::knowledge::search::catalog::{Catalog, Search};
    use crate::knowledge::v1::ArticleContent;

    const ARTICLES: [(&str, &str, &str); 8] = [
        ("delivery", "How long does delivery take?", "Parcels arrive in three days."),
        ("refund", "When will I get my refund?", "Refunds are paid within a week."),
        ("returns", "Return policy", "You can return unused items."),
        ("damaged", "Damaged or defective items", "Send us a photo."),
        ("password", "Reset your password", "Use the link on the sign-in page."),
        ("discount", "Using a discount code", "Enter it at checkout."),
        ("payment", "Accepted payment methods", "We accept all major cards."),
        ("animals", "Traveling with pets", "They stay in the cabin."),
    ];

    #[test]
    fn a_small_faq_understands_everyday_words() {
        let catalog = Catalog::new(ARTICLES.map(|(id, title, body)| {
            let (title, body) = (title.to_owned(), body.to_owned());
            (id.to_owned(), ArticleContent { title, body, ..ArticleContent::default() })
        }))
        .unwrap();
        for (question, expected) in [
            ("how long does a refund take", "refund"),
            ("still waiting for my money back", "refund"),
            ("I want to send these shoes back", "returns"),
            ("the vase is broken", "damaged"),
            ("I can't log in", "password"),
            ("cant get into my acount it keeps sayin wrong pw", "password"),
            ("where do I put my coupon", "discount"),
            ("do you take amex", "payment"),
            ("can my dog come", "animals"),
        ] {
            let search = Search { text: question.to_owned(), limit: 3, ..Search::default() };
            let found = catalog.search(&search).unwrap();
            assert_eq!(found[0].article_id(), expected, "{question}");
            let offered: u32 = found.iter().map(|hit| hit.confidence_percent).sum();
            assert!(offered >= ArticleMatch::OFFER_THRESHOLD_PERCENT, "{question}");
        }
    }
}
