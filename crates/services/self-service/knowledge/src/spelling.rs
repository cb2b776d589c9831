//! Corrects typing mistakes in a question, toward the words of the titles and sample questions.
//!
//! Only a word that no article contains is changed, and only by one keystroke.

use std::collections::BTreeMap;

use fulltext::{Word, words};

use crate::vocabulary::VOCABULARY;
use crate::wording::{is_frame, is_separator, is_stop_word, replace_words};

/// Shorter words are one keystroke away from too many others.
const LETTERS_MIN: usize = 5;
/// The number of a question's unknown words that are looked up, each in the whole dictionary.
const LOOKUPS_MAX: usize = 16;

/// Returns the words of a text that consist of letters.
pub(crate) fn spellings(text: &str) -> impl Iterator<Item = &str> {
    text.split(is_separator).filter(|part| is_spelled(part))
}

fn is_spelled(part: &str) -> bool {
    let is_letter = |letter: char| letter.is_alphabetic() && letter < '\u{3040}';
    !part.is_empty() && part.chars().all(is_letter)
}

/// A word that a mistake can be corrected to.
struct Target {
    spelling: String,
    stem: String,
    /// The number of articles that use it.
    articles: usize,
}

/// The words that mistakes are corrected to.
pub(crate) struct Dictionary(Vec<Target>);

impl Dictionary {
    /// Takes each article's distinct [`spellings`].
    pub(crate) fn new<'a>(used: impl Iterator<Item = &'a str>) -> Self {
        let mut counts =
            BTreeMap::from_iter(spellings(&VOCABULARY.spellings).map(|synonym| (synonym, 0)));
        for spelling in used {
            *counts.entry(spelling).or_default() += 1;
        }
        counts.retain(|spelling, _| spelling.chars().count() >= LETTERS_MIN);
        let target = |(spelling, articles): (&str, usize)| {
            let stem = words(spelling).pop()?.term;
            Some(Target { spelling: spelling.to_owned(), stem, articles })
        };
        Self(counts.into_iter().filter_map(target).collect())
    }

    /// Corrects the mistakes in a question, which must be in lower case.
    pub(crate) fn correct(&self, question: &str, is_known: impl Fn(&Word) -> bool) -> String {
        let mut lookups = 0..LOOKUPS_MAX;
        replace_words(question, |typed| {
            let word = words(typed).pop().filter(|_| is_spelled(typed))?;
            if is_stop_word(&word.term) || is_frame(&word.term) || is_known(&word) {
                return None;
            }
            lookups.next()?;
            self.nearest(typed, &word.term)
        })
    }

    /// Compares the stems too, because an article may have another form of the word.
    fn nearest(&self, typed: &str, stem: &str) -> Option<&str> {
        let has_long_stem = stem.chars().count() >= LETTERS_MIN;
        let is_near = |target: &&Target| {
            is_typo(typed, &target.spelling) || (has_long_stem && is_typo(stem, &target.stem))
        };
        let best = self.0.iter().filter(is_near).max_by_key(|target| target.articles);
        best.map(|target| target.spelling.as_str())
    }
}

/// Returns true if one letter was added, left out, replaced or swapped with the next one.
///
/// A short word with a replaced letter, or any word with another first letter, is more often a
/// different word than a mistake.
fn is_typo(typed: &str, meant: &str) -> bool {
    let (mut typed, mut meant) = (typed.chars(), meant.chars());
    let mut shared = 0;
    while typed.clone().next().is_some_and(|letter| meant.as_str().starts_with(letter)) {
        typed.next();
        meant.next();
        shared += 1;
    }
    let (typed_rest, meant_rest) = (typed.as_str(), meant.as_str());
    let (typed_first, meant_first) = (typed.next(), meant.next());
    let is_added_or_left_out = typed.as_str() == meant_rest || meant.as_str() == typed_rest;
    let is_replaced =
        typed.as_str() == meant.as_str() && shared + typed_rest.chars().count() > LETTERS_MIN;
    let is_swapped = typed.next() == meant_first
        && meant.next() == typed_first
        && typed.as_str() == meant.as_str();
    is_swapped || (shared > 0 && (is_added_or_left_out || is_replaced))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrects_one_keystroke_in_unknown_words() {
        let dictionary = Dictionary::new(spellings("change the delivery addresses, stock, größe"));
        let correct = |text| dictionary.correct(text, |word| word.term == "chanc");
        assert_eq!(correct("chnage my delivary adress?"), "change my delivery addresses?");
        assert_eq!(correct("hcange stockk, gröe"), "change stock, größe");
        for unchanged in ["chance", "stick", "dlivry", "stock1", "改地址", ""] {
            assert_eq!(correct(unchanged), unchanged);
        }
    }
}
