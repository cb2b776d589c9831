//! Finds what stems cannot: the start of a word, and a code however it is punctuated.
//!
//! A *code* is a run of words with a digit, such as `MT-4821377` or `+49 30 1234 5678`. A document has
//! the *spelling* of each word, and of each code from each of its words on, without case, accents or
//! punctuation. A query's word or code matches the spellings that start with it.

use std::borrow::Cow;
use std::ops::{Range, RangeInclusive};

use types::text::{fold, is_east_asian, is_ignorable, unaccented};

use crate::analysis::{Word, query_words, words};

/// A shorter start is that of too many words, as `car` is of `card`.
const START_CHARS_MIN: usize = 4;
/// The length at which a spelling ends. A longer query matches only by its words.
const SPELLING_CHARS_MAX: usize = 32;
/// The most characters between two words of a code, as in `+49 (30)` or `0176 / 765`.
const GAP_CHARS_MAX: usize = 3;
/// The longest word that may be the first part of the code after it, as in `MT 4821377`.
const LABEL_CHARS_MAX: usize = 4;
/// The digits of a phone number with its country code or its trunk prefix.
const PHONE_DIGITS: RangeInclusive<usize> = 10..=17;
/// The longest country code.
const COUNTRY_DIGITS_MAX: usize = 3;

/// Returns true for a character that folding removes or joins to the letter before it.
fn is_modifier(character: char) -> bool {
    !character.is_ascii()
        && (is_ignorable(character)
            || matches!(character, '\u{300}'..='\u{36f}' | '\u{3099}'..='\u{309a}'))
}

/// Returns the ranges of the words, and with true those of single characters of an unspaced script.
pub(crate) fn tokens(text: &str) -> Vec<(Range<usize>, bool)> {
    let mut tokens: Vec<(Range<usize>, bool)> = Vec::new();
    for (start, character) in text.char_indices() {
        let end = start + character.len_utf8();
        let is_letter = character.is_alphanumeric();
        let stands_alone =
            is_letter && !character.is_ascii() && fold([character].into_iter()).any(is_east_asian);
        let adjacent = tokens.last_mut().filter(|(last, _)| last.end == start);
        match adjacent {
            Some((last, _)) if is_modifier(character) => last.end = end,
            Some((last, false)) if is_letter && !stands_alone => last.end = end,
            _ if is_letter => tokens.push((start..end, stands_alone)),
            _ => {}
        }
    }
    tokens
}

/// A word of a spaced script.
struct Piece<'a> {
    range: Range<usize>,
    spelled: Cow<'a, str>,
}

impl Piece<'_> {
    fn has_digit(&self) -> bool {
        self.spelled.bytes().any(|byte| byte.is_ascii_digit())
    }
}

fn pieces(text: &str) -> Vec<Piece<'_>> {
    let spaced = tokens(text).into_iter().filter(|(_, stands_alone)| !stands_alone);
    let piece = |(range, _): (Range<usize>, bool)| {
        let word = &text[range.clone()];
        let spelled = if word.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9')) {
            word.into()
        } else if word.is_ascii() {
            word.to_ascii_lowercase().into()
        } else {
            fold(word.chars()).filter(|letter| letter.is_alphanumeric()).map(unaccented).collect()
        };
        Piece { range, spelled }
    };
    spaced.map(piece).collect()
}

/// Returns true if two neighboring words can be parts of one code. Across a space, both need a digit.
fn belong_together(text: &str, first: &Piece<'_>, second: &Piece<'_>) -> bool {
    let gap = &text[first.range.end..second.range.start];
    let is_space = |sign: char| matches!(sign, ' ' | '\u{a0}' | '\u{202f}');
    let is_punctuation = |sign: char| "-./_()\u{2010}\u{2011}\u{2013}".contains(sign);
    gap.chars().count() <= GAP_CHARS_MAX
        && gap.chars().all(|sign| is_space(sign) || is_punctuation(sign))
        && (!gap.contains(is_space) || (first.has_digit() && second.has_digit()))
}

/// Returns the spelling of some words in a row, cut off at the longest.
fn joined<'a>(pieces: &'a [Piece<'_>]) -> Cow<'a, str> {
    match pieces {
        [only] if only.spelled.len() <= SPELLING_CHARS_MAX => Cow::Borrowed(&only.spelled),
        _ => {
            pieces.iter().flat_map(|piece| piece.spelled.chars()).take(SPELLING_CHARS_MAX).collect()
        }
    }
}

fn is_phone_number(spelling: &str) -> bool {
    PHONE_DIGITS.contains(&spelling.len()) && spelling.bytes().all(|byte| byte.is_ascii_digit())
}

/// One way to find a place in a text.
struct Spelling<'a> {
    term: &'a str,
    /// The position of the word in which it starts.
    piece: usize,
    /// The bytes of that word's spelling that precede it.
    skipped: usize,
}

fn for_each_spelling(text: &str, pieces: &[Piece<'_>], mut visit: impl FnMut(Spelling<'_>)) {
    let mut first = 0;
    for run in pieces.chunk_by(|first, second| belong_together(text, first, second)) {
        let is_code = run.iter().any(Piece::has_digit);
        for (offset, piece) in run.iter().enumerate() {
            let mut add = |term: &str, skipped: usize| {
                visit(Spelling { term, piece: first + offset, skipped });
            };
            if !is_code {
                // The stem finds a word that is too short to be the start of another.
                if piece.spelled.len() >= START_CHARS_MIN {
                    add(&joined(&run[offset..=offset]), 0);
                }
                continue;
            }

            let rest = joined(&run[offset..]);
            add(&rest, 0);

            // `MT4821377` is also `MT` and `4821377`.
            let letters = piece.spelled.bytes().take_while(u8::is_ascii_alphabetic).count();
            if piece.has_digit() && (1..=LABEL_CHARS_MAX).contains(&letters) {
                add(&rest[..letters], 0);
                add(&rest[letters..], letters);
            }

            // A phone number is also found without its zeros and its country code.
            if offset == 0 && is_phone_number(&rest) {
                let zeros = rest.bytes().take_while(|digit| *digit == b'0').take(2).count();
                (1..=zeros + COUNTRY_DIGITS_MAX).for_each(|skipped| add(&rest[skipped..], skipped));
            }
        }

        if is_code && let Some(before) = first.checked_sub(1) {
            let label = &pieces[before];
            let gap = &text[label.range.end..run[0].range.start];
            if gap == " " && label.spelled.len() <= LABEL_CHARS_MAX {
                let term = joined(&pieces[before..first + run.len()]);
                visit(Spelling { term: &term, piece: before, skipped: 0 });
            }
        }
        first += run.len();
    }
}

/// The distinct spellings of a document.
#[derive(Default)]
pub(crate) struct Spellings {
    /// The spellings, concatenated to save an allocation for each.
    letters: String,
    /// The range of each spelling in `letters`, sorted by spelling.
    ranges: Vec<Range<usize>>,
}

impl Spellings {
    pub(crate) fn of(texts: [&str; 2]) -> Self {
        let mut found = Self::default();
        for text in texts {
            for_each_spelling(text, &pieces(text), |spelling| found.push(spelling.term));
        }

        let mut terms = Vec::from_iter(found.iter());
        terms.sort_unstable();
        terms.dedup();

        // Copy the distinct spellings, because the duplicates in a table of numbers can take megabytes.
        let letters = String::with_capacity(terms.iter().map(|term| term.len()).sum());
        let mut distinct = Self { letters, ranges: Vec::with_capacity(terms.len()) };
        terms.into_iter().for_each(|term| distinct.push(term));
        distinct
    }

    fn push(&mut self, term: &str) {
        self.ranges.push(self.letters.len()..self.letters.len() + term.len());
        self.letters.push_str(term);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.ranges.iter().map(|range| &self.letters[range.clone()])
    }

    /// Returns true if `start` matches one of them.
    pub(crate) fn has(&self, start: &Start) -> bool {
        let term = |range: &Range<usize>| &self.letters[range.clone()];
        let first = self.ranges.partition_point(|range| term(range) < start.0.as_str());
        self.ranges.get(first).is_some_and(|range| start.is_match(term(range)))
    }
}

/// A spelling that a query asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Start(String);

impl Start {
    /// Returns the first and the last spelling that it matches.
    pub(crate) fn matches(&self) -> RangeInclusive<String> {
        let mut last = self.0.clone();
        if self.is_prefix() {
            last.push(char::MAX);
        }
        self.0.clone()..=last
    }

    /// Returns true for a spelling within [`Self::matches`].
    fn is_match(&self, spelling: &str) -> bool {
        spelling.strip_prefix(&self.0).is_some_and(|rest| rest.is_empty() || self.is_prefix())
    }

    /// Returns true if it is long enough to match longer spellings too.
    fn is_prefix(&self) -> bool {
        self.0.chars().count() >= START_CHARS_MIN
    }
}

/// A word of a query. A document has it if it has one of its stems or one of its starts.
pub(crate) struct Wanted {
    pub(crate) word: Word,
    /// Its own spelling, and that of the code that it is a part of.
    pub(crate) starts: Vec<Start>,
}

/// Returns the ways in which a document may spell a query's code.
fn code_starts(text: &str, run: &[Piece<'_>]) -> Vec<String> {
    let code = String::from_iter(run.iter().map(|piece| &*piece.spelled));
    if !is_phone_number(&code) {
        return vec![code];
    }

    let significant = code.strip_prefix("00").or(code.strip_prefix('0')).unwrap_or(&code);
    let is_international = code.starts_with("00") || text[..run[0].range.start].ends_with('+');
    let skipped_max = if is_international { COUNTRY_DIGITS_MAX } else { 0 };
    (0..=skipped_max).map(|skipped| significant[skipped..].to_owned()).collect()
}

/// Returns the distinct words of a query, without starts.
pub(crate) fn whole_words(text: &str) -> Vec<Wanted> {
    query_words(text).into_iter().map(|word| Wanted { word, starts: Vec::new() }).collect()
}

/// Returns the distinct words of a query, with their starts.
pub(crate) fn words_and_starts(text: &str) -> Vec<Wanted> {
    let mut wanted = whole_words(text);
    let pieces = pieces(text);
    for run in pieces.chunk_by(|first, second| belong_together(text, first, second)) {
        let is_code = run.iter().any(Piece::has_digit);
        let of_code = if is_code { code_starts(text, run) } else { Vec::new() };

        for piece in run {
            let own = words(&text[piece.range.clone()]);
            let Some(wanted) = wanted.iter_mut().find(|wanted| own.contains(&wanted.word)) else {
                continue;
            };
            let spellings = of_code.iter().map(String::as_str).chain([&*piece.spelled]);
            for spelling in spellings.filter(|known| known.chars().count() <= SPELLING_CHARS_MAX) {
                let start = Start(spelling.to_owned());
                if !wanted.starts.contains(&start) {
                    wanted.starts.push(start);
                }
            }
        }
    }
    wanted
}

/// Returns the words of `text` that a start matches, each with the position of its query word.
pub(crate) fn find(text: &str, wanted: &[Wanted]) -> Vec<(Range<usize>, usize)> {
    let pieces = pieces(text);
    let mut found = Vec::new();
    for_each_spelling(text, &pieces, |spelling| {
        for (position, word) in wanted.iter().enumerate() {
            for start in word.starts.iter().filter(|start| start.is_match(spelling.term)) {
                let rest = &pieces[spelling.piece..];
                found.push((covered(rest, spelling.skipped + start.0.len()), position));
            }
        }
    });
    found
}

/// Returns the range of the first words whose spellings together have `bytes`.
fn covered(pieces: &[Piece<'_>], mut bytes: usize) -> Range<usize> {
    let mut range = pieces[0].range.clone();
    for piece in pieces {
        range.end = piece.range.end;
        if piece.spelled.len() >= bytes {
            break;
        }
        bytes -= piece.spelled.len();
    }
    range
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_spellings_are_stored_once() {
        let table = "1 ".repeat(10_000);
        let spellings = Spellings::of(["", &table]);
        assert_eq!(spellings.iter().count(), SPELLING_CHARS_MAX);
        assert!(spellings.letters.capacity() < SPELLING_CHARS_MAX * SPELLING_CHARS_MAX);
    }
}
