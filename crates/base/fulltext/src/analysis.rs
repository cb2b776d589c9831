//! Splits text into the terms that an index stores.
//!
//! The language of a query is rarely known, so each word has both its English and its German stem.
//! Accents are removed before German stemming, so a word in any language matches without them.
//! Chinese has no spaces, and is split into characters and pairs of adjacent characters.

use std::borrow::Cow;
use std::collections::HashMap;

use frostem::{Algorithm, Stemmer};
use types::text::{fold, is_east_asian, simplified, unaccented};

/// Longer words are truncated, because they are identifiers or noise.
const WORD_CHARS_MAX: usize = 40;
/// The words of a query beyond this number are ignored. A set of them fits in a `u64`.
const QUERY_WORDS_MAX: usize = 64;
/// The number of words whose stems an [`Analyzer`] remembers. They take about 2 MiB.
const STEMS_MAX: usize = 14_000;

/// One unit of a text. Two words match if they share a term.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Word {
    /// The English stem, or one or two Chinese characters in their simplified form.
    pub term: String,
    /// The German stem of the word without its accents, if it differs from `term`.
    pub alternative: Option<String>,
}

impl Word {
    /// Returns the one or two terms.
    pub fn terms(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.term.as_str()).chain(self.alternative.as_deref())
    }
}

/// Splits `text` into words, in their order. Case, character width and the difference between
/// Simplified and Traditional Chinese are removed.
pub fn words(text: &str) -> Vec<Word> {
    let mut words = Vec::new();
    Analyzer::default().for_each_word(text, |word| words.push(word.clone()));
    words
}

/// Splits a series of texts. Stemming is most of the work, and texts share most of their words, so
/// it remembers their stems.
#[derive(Clone, Default)]
pub(crate) struct Analyzer {
    stems: HashMap<String, Word>,
}

impl Analyzer {
    /// Calls `visit` with each of the [`words`] of `text`.
    pub(crate) fn for_each_word(&mut self, text: &str, mut visit: impl FnMut(&Word)) {
        let folded = if text.is_ascii() {
            text.to_ascii_lowercase()
        } else {
            fold(text.chars()).map(simplified).collect()
        };

        let unstemmed = |term| Word { term, alternative: None };
        let (mut word, mut word_chars, mut previous) = (String::new(), 0, None);
        for character in folded.chars().chain([' ']) {
            if character.is_alphanumeric() && !is_east_asian(character) {
                if word_chars < WORD_CHARS_MAX {
                    word.push(character);
                    word_chars += 1;
                }
                previous = None;
                continue;
            }
            if !word.is_empty() {
                self.visit_stems(&word, &mut visit);
                word.clear();
                word_chars = 0;
            }

            let current = Some(character)
                .filter(|character| is_east_asian(*character) && character.is_alphanumeric());
            if let Some((first, second)) = previous.zip(current) {
                visit(&unstemmed(String::from_iter([first, second])));
            }
            if let Some(current) = current {
                visit(&unstemmed(current.into()));
            }
            previous = current;
        }
    }

    fn visit_stems(&mut self, word: &str, visit: impl FnOnce(&Word)) {
        if let Some(known) = self.stems.get(word) {
            return visit(known);
        }

        // Forgetting all stems costs little, because the next texts add the common words again.
        if self.stems.len() >= STEMS_MAX {
            self.stems.clear();
        }
        visit(self.stems.entry(word.to_owned()).or_insert_with(|| stemmed(word)));
    }
}

/// Returns the stems of a folded word.
fn stemmed(word: &str) -> Word {
    let term = Stemmer::new(Algorithm::English).stem(word).into_owned();
    let plain: Cow<'_, str> =
        if word.is_ascii() { word.into() } else { word.chars().map(unaccented).collect() };
    let german = Stemmer::new(Algorithm::German).stem(&plain).into_owned();
    Word { alternative: Some(german).filter(|stem| *stem != term), term }
}

/// Returns the distinct words of a query.
pub(crate) fn query_words(text: &str) -> Vec<Word> {
    let mut wanted: Vec<Word> = Vec::new();
    for word in words(text) {
        if wanted.len() < QUERY_WORDS_MAX && !wanted.contains(&word) {
            wanted.push(word);
        }
    }
    wanted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_match(left: &str, right: &str) -> bool {
        let (left, right) = (words(left), words(right));
        let shares =
            |(a, b): (&Word, &Word)| a.terms().any(|term| b.terms().any(|other| other == term));
        left.len() == right.len() && left.iter().zip(&right).all(shares)
    }

    #[test]
    fn inflections_and_scripts_find_each_other() {
        for (left, right) in [
            ("Refunded bookings", "refund booking"),
            ("Flüge", "Flug"),
            ("Rechnungen", "RECHNUNG"),
            ("行李遺失", "行李遗失"),
            ("ＡＢ１２退款", "ab12 退款"),
        ] {
            assert!(is_match(left, right), "{left} and {right}");
        }
        assert!(!is_match("refund", "return"));
    }

    #[test]
    fn accents_of_latin_letters_are_optional() {
        assert!(is_match("Envío RÉSERVÉE ação Łódź Nguyễn", "envio reservee acao lodz nguyen"));
        assert!(is_match("Müller Müller", "Mueller Muller"));
        assert!(!is_match("мой", "мои"));
    }

    #[test]
    fn analyzer_gives_the_same_words_with_remembered_and_forgotten_stems() {
        let mut analyzer = Analyzer::default();
        for number in 0..STEMS_MAX + 10 {
            let text = format!("Flüge x{number}");
            let mut found = Vec::new();
            analyzer.for_each_word(&text, |word| found.push(word.clone()));
            assert_eq!(found, [stemmed("flüge"), stemmed(&format!("x{number}"))]);
            assert!(analyzer.stems.len() <= STEMS_MAX);
        }
    }

    #[test]
    fn chinese_pairs_do_not_span_punctuation() {
        let terms = Vec::from_iter(words("退款，好").into_iter().map(|word| word.term));
        assert_eq!(terms, ["退", "退款", "款", "好"]);
    }
}
