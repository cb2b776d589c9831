//! Corrects typing mistakes in a question, toward the words of the titles and sample questions.
//!
//! Only a word that no article contains is changed, and only by one keystroke.

use std::collections::BTreeMap;

use fulltext::{Word, words};

use crate::knowledge::search::vocabulary::VOCABULARY;
use crate::knowledge::search::wording::{
    common_words, is_frame, is_separator, is_stop_word, replace_words,
};

/// Shorter words are one keystroke away from too many others.
const LETTERS_MIN: usize = 3;
/// In a shorter word, only those slips are corrected that seldom give another word.
const LONG_LETTERS: usize = 5;
const KEYBOARD_ROWS: [&str; 3] = ["qwertyuiop", "asdfghjkl", "zxcvbnm"];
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
        let built_in = spellings(&VOCABULARY.spellings).chain(common_words());
        let mut counts = BTreeMap::from_iter(built_in.map(|spelling| (spelling, 0)));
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
        let has_long_stem = stem.chars().count() >= LONG_LETTERS;
        let is_near = |target: &&Target| {
            is_typo(typed, &target.spelling) || (has_long_stem && is_typo(stem, &target.stem))
        };
        let best = self.0.iter().filter(is_near).max_by_key(|target| target.articles);
        best.map(|target| target.spelling.as_str())
    }
}

/// Returns the keys to the left and to the right of a letter on an English keyboard.
pub(crate) fn neighboring_keys(letter: char) -> impl Iterator<Item = char> {
    let pairs = KEYBOARD_ROWS.into_iter().flat_map(|row| row.chars().zip(row.chars().skip(1)));
    let both_ways = pairs.flat_map(|(left, right)| [(left, right), (right, left)]);
    both_ways.filter(move |(key, _)| *key == letter).map(|(_, neighbor)| neighbor)
}

/// Returns true if one letter was added, left out, replaced or swapped with the next one.
///
/// A short word with another vowel or a distant key, or any word with another first letter, is more
/// often a different word than a mistake.
fn is_typo(typed: &str, meant: &str) -> bool {
    let (mut typed, mut meant) = (typed.chars(), meant.chars());
    let mut shared = 0;
    let mut last_shared = None;
    while typed.clone().next().is_some_and(|letter| meant.as_str().starts_with(letter)) {
        typed.next();
        last_shared = meant.next();
        shared += 1;
    }
    let (typed_rest, meant_rest) = (typed.as_str(), meant.as_str());
    let (typed_first, meant_first) = (typed.next(), meant.next());
    let is_added = typed.as_str() == meant_rest;
    let is_left_out = meant.as_str() == typed_rest;
    let is_replaced = typed.as_str() == meant.as_str() && !is_added && !is_left_out;
    let is_swapped = typed.next() == meant_first
        && meant.next() == typed_first
        && typed.as_str() == meant.as_str();
    if is_swapped || shared == 0 {
        return is_swapped;
    }
    let letters = || shared + meant_rest.chars().count();
    if is_replaced {
        let is_slip = |(typed, meant): (char, char)| {
            let are_vowels = [typed, meant].iter().all(|letter| "aeiou".contains(*letter));
            !are_vowels && neighboring_keys(meant).any(|key| key == typed)
        };
        let is_slip = letters() > LETTERS_MIN && typed_first.zip(meant_first).is_some_and(is_slip);
        return letters() > LONG_LETTERS || is_slip;
    }
    let is_doubled = is_added && typed_first == last_shared;
    (is_added || is_left_out)
        && letters() > LETTERS_MIN
        && (is_doubled || letters() >= LONG_LETTERS)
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
        assert_eq!(correct("waht stovk, teh biggeer one"), "what stock, the bigger one");
        for unchanged in ["chance", "stick", "whale", "dlivry", "stock1", "改地址", ""] {
            assert_eq!(correct(unchanged), unchanged);
        }
    }
}
