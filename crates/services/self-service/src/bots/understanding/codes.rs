//! Recognizes a code such as `MT-1001` in the ways that customers type it: "mt1001", "MT 1001" or
//! "order 1001".
//!
//! Invariant: only case, separators and a prefix that every code has are ever changed.

use std::ops::Range;

use regex::Regex;

use crate::bots::understanding::fields::only;

const SEPARATORS: [char; 5] = ['-', ' ', '_', '/', '.'];
/// Word processors and phones replace a hyphen with these.
const DASHES: [char; 4] = ['\u{2010}', '\u{2011}', '\u{2013}', '\u{2014}'];
/// These bound the spellings that are tried: about 300 for each separator and candidate.
const CODE_BYTES_MAX: usize = 24;
const CANDIDATES_MAX: usize = 16;

/// Returns a code without its separators, in capitals.
pub(crate) fn compact(code: &str) -> String {
    let is_separator = |sign: char| SEPARATORS.contains(&sign) || DASHES.contains(&sign);
    code.replace(is_separator, "").to_ascii_uppercase()
}

/// Returns the letters with which every match of a pattern begins. May be empty.
fn prefix(source: &str) -> &str {
    let source = source.trim_start_matches('^');
    let rest = source.trim_start_matches(|letter: char| letter.is_ascii_alphabetic());
    let is_fixed = !source.contains('|') && !rest.starts_with(['?', '*', '+', '{']);
    if is_fixed { &source[..source.len() - rest.len()] } else { "" }
}

/// Returns the one spelling of a typed code that `pattern` matches. `source` is its definition.
pub(crate) fn respell(pattern: &Regex, source: &str, typed: &str) -> Option<String> {
    let code = compact(typed.trim_start_matches('#'));
    let is_code = code.len() <= CODE_BYTES_MAX
        && code.bytes().all(|sign| sign.is_ascii_alphanumeric())
        && code.bytes().any(|sign| sign.is_ascii_digit());
    if !is_code {
        return None;
    }
    let completed = format!("{}{code}", prefix(source));
    let mut forms = [code.clone(), code.to_ascii_lowercase(), completed].into_iter();
    forms.find_map(|form| {
        if pattern.is_match(&form) {
            return Some(form);
        }
        let separators = SEPARATORS.into_iter().filter(|separator| source.contains(*separator));
        let spellings = separators.flat_map(|separator| separated(&form, separator));
        only(spellings.filter(|spelling| pattern.is_match(spelling)))
    })
}

/// Returns every way to put one or two separators into an ASCII code.
fn separated(code: &str, separator: char) -> Vec<String> {
    let mut spellings = Vec::new();
    for first in 1..code.len() {
        let (start, rest) = code.split_at(first);
        spellings.push(format!("{start}{separator}{rest}"));
        for second in 1..rest.len() {
            let (middle, end) = rest.split_at(second);
            spellings.push(format!("{start}{separator}{middle}{separator}{end}"));
        }
    }
    spellings
}

/// Returns the words of a text that have a digit. Each includes the word before it if that is in
/// capitals or in the pattern `source`, so that "mt 1001" is a code and "in 2024" is not.
pub(crate) fn candidates(source: &str, text: &str) -> Vec<Range<usize>> {
    let is_inside = |sign: char| {
        sign.is_ascii_alphanumeric() || "-_/@".contains(sign) || DASHES.contains(&sign)
    };
    let literals = Vec::from_iter(source.split(|sign: char| !sign.is_ascii_alphabetic()));
    let is_prefix = |word: &str| {
        let is_literal = literals.iter().any(|literal| literal.eq_ignore_ascii_case(word));
        word.len() > 1 && (is_literal || word.bytes().all(|letter| letter.is_ascii_uppercase()))
    };
    let mut candidates = Vec::new();
    let mut prefix_start = None;
    let mut start = 0;
    for piece in text.split_inclusive(|sign| !is_inside(sign)) {
        let word = piece.trim_end_matches(|sign| !is_inside(sign));
        if word.contains(|sign: char| sign.is_ascii_digit()) {
            let end = start + word.len();
            candidates.extend(prefix_start.map(|prefix_start| prefix_start..end));
            candidates.push(start..end);
        }
        if is_prefix(word) && piece.ends_with([' ', '.']) {
            prefix_start = Some(start);
        } else if !matches!(piece, "- " | " ") {
            prefix_start = None;
        }
        start += piece.len();
    }
    candidates.truncate(CANDIDATES_MAX);
    candidates
}
