//! Rewrites a labeled question as customers type it, for an evaluation.
//!
//! Invariant: the result depends only on the question, so two evaluations can be compared.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::knowledge::search::spelling::neighboring_keys;
use crate::knowledge::search::wording::is_unspaced;

/// The lines before and after a question. Most have words that the vocabulary does not list.
const ENGLISH: [(&str, &str); 6] = [
    ("Hi there! I hope you are having a lovely week. ", ""),
    ("Good morning. Sorry to bother you, I am not very good with computers. ", "\nThanks a lot!"),
    ("hey guys, love what you do. been with you for years. ", " thx"),
    ("Dear Sir or Madam,\nMy name is Priya and I am writing from Leeds.\n", "\nKind regards"),
    ("hi sorry quick one ", ""),
    ("Hello, I was hoping that someone could assist me. ", "\nLooking forward to your answer."),
];
const CHINESE: [(&str, &str); 3] = [
    ("你好，在吗？不好意思打扰了。", ""),
    ("您好！我是你们家的老顾客了，一直很喜欢。", "，谢谢啦"),
    ("亲，早上好，想咨询个事情，", "。辛苦了，祝生意兴隆！"),
];
/// Only a word of this length gets a typing error.
const MISTYPED_LETTERS_MIN: usize = 4;

/// A way to ask a question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Variant {
    /// As it is given.
    Original,
    /// Between polite lines.
    Greetings,
    /// With a letter of one word swapped, left out, doubled or replaced.
    Typos,
}

impl Variant {
    /// Every variant, in the order of an evaluation's results.
    pub const ALL: [Self; 3] = [Self::Original, Self::Greetings, Self::Typos];

    pub(crate) fn apply(self, question: &str) -> String {
        match self {
            Self::Original => question.to_owned(),
            Self::Greetings => greeted(question),
            Self::Typos => mistyped(question),
        }
    }
}

/// Returns a number below `count`, which must be positive. Each choice has its own `seed`.
fn pick(question: &str, seed: u64, count: usize) -> usize {
    (xxh3_64_with_seed(question.as_bytes(), seed) % count as u64) as usize
}

fn greeted(question: &str) -> String {
    let is_chinese = question.split(|sign: char| !sign.is_alphabetic()).any(is_unspaced);
    let lines: &[_] = if is_chinese { &CHINESE } else { &ENGLISH };
    let (before, after) = lines[pick(question, 0, lines.len())];
    format!("{before}{question}{after}")
}

fn mistyped(question: &str) -> String {
    let mut letters = Vec::from_iter(question.chars());
    // The slip is at the second letter of such a run, so it is never at the start of a word.
    let runs = letters.windows(MISTYPED_LETTERS_MIN).enumerate();
    let runs = runs.filter(|(_, run)| run.iter().all(|letter| letter.is_alphabetic()));
    let places = Vec::from_iter(runs.map(|(start, _)| start + 1));
    if places.is_empty() {
        return question.to_owned();
    }
    let at = places[pick(question, 1, places.len())];
    let letter = letters[at];
    match (pick(question, 2, 4), neighboring_keys(letter).next()) {
        (0, Some(neighbor)) => letters[at] = neighbor,
        (1, _) => letters.insert(at, letter),
        (2, _) if letter != letters[at + 1] => letters.swap(at, at + 1),
        _ => _ = letters.remove(at),
    }
    String::from_iter(letters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_question_changes_and_keeps_its_language() {
        for question in ["Where is my parcel?", "reset password", "fees", "怎么开发票"] {
            let greeted = Variant::Greetings.apply(question);
            assert!(greeted.contains(question) && greeted.len() > question.len() + 10);
            assert_eq!(greeted.is_ascii(), question.is_ascii());
            let mistyped = Variant::Typos.apply(question);
            assert_ne!(mistyped, question);
            assert!(mistyped.chars().count().abs_diff(question.chars().count()) <= 1);
        }
        assert_eq!(Variant::Typos.apply("PIN?"), "PIN?");
    }
}
