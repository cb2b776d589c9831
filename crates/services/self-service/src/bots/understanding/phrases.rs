//! Reads the phrase files, which `phrases/README.md` describes, and splits text into their words.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use types::text::{fold, is_east_asian, simplified};

const FILES: [&str; 12] = [
    include_str!("../../../phrases/ar.txt"),
    include_str!("../../../phrases/de.txt"),
    include_str!("../../../phrases/en.txt"),
    include_str!("../../../phrases/es.txt"),
    include_str!("../../../phrases/fr.txt"),
    include_str!("../../../phrases/hi.txt"),
    include_str!("../../../phrases/it.txt"),
    include_str!("../../../phrases/ja.txt"),
    include_str!("../../../phrases/ko.txt"),
    include_str!("../../../phrases/pt.txt"),
    include_str!("../../../phrases/ru.txt"),
    include_str!("../../../phrases/zh.txt"),
];

static SECTIONS: LazyLock<BTreeMap<&str, Vec<Vec<String>>>> = LazyLock::new(|| {
    let mut sections = BTreeMap::<_, Vec<_>>::new();
    let mut name = "";
    for line in FILES.into_iter().flat_map(str::lines).filter(|line| !line.is_empty()) {
        match line.strip_prefix('[') {
            Some(heading) => name = heading.trim_end_matches(']'),
            None => sections.entry(name).or_default().extend(line.split('|').map(words)),
        }
    }
    sections
});

/// Returns the [`words`] of each phrase of a section, in all languages.
pub(crate) fn section(name: &str) -> &'static [Vec<String>] {
    SECTIONS.get(name).map_or(&[], Vec::as_slice)
}

/// Returns true if `words` contain a phrase of a section.
pub(crate) fn has(words: &[String], name: &str) -> bool {
    section(name).iter().any(|phrase| contains(words, phrase))
}

/// Returns true if `part` is not empty, and occurs in `words` without gaps.
pub(crate) fn contains(words: &[String], part: &[String]) -> bool {
    !part.is_empty() && words.windows(part.len()).any(|window| window == part)
}

/// Returns true if `words` are phrases of the section `name`, and otherwise only of `others`.
pub(crate) fn consist_of(words: &[String], name: &str, others: &[&str]) -> bool {
    // Whether the phrases so far can end before each word.
    let mut is_boundary = vec![false; words.len() + 1];
    is_boundary[0] = true;
    for start in 0..words.len() {
        if !is_boundary[start] {
            continue;
        }
        let phrases = others.iter().flat_map(|other| section(other)).chain(section(name));
        for phrase in phrases.filter(|phrase| words[start..].starts_with(phrase)) {
            is_boundary[start + phrase.len()] = true;
        }
    }
    is_boundary[words.len()] && has(words, name)
}

/// Removes the longest phrase of a section from the end of `words`, if there is one.
pub(crate) fn strip_end<'a>(words: &'a [String], name: &str) -> Option<&'a [String]> {
    let rests = section(name).iter().filter_map(|phrase| words.strip_suffix(phrase.as_slice()));
    rests.min_by_key(|rest| rest.len())
}

/// Removes the longest phrase of a section from the start of `words`, if there is one.
pub(crate) fn strip_start<'a>(words: &'a [String], name: &str) -> Option<&'a [String]> {
    let rests = section(name).iter().filter_map(|phrase| words.strip_prefix(phrase.as_slice()));
    rests.min_by_key(|rest| rest.len())
}

/// Returns true for the characters of words, including the nukta and the virama of Devanagari.
pub(crate) fn is_letter(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '\u{93c}' | '\u{94d}')
}

/// Splits a text into folded words without apostrophes. Each unspaced character is a word.
pub(crate) fn words(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    for character in fold(text.chars()).map(simplified) {
        match character {
            '\'' => {}
            _ if is_east_asian(character) => spaced.extend([' ', character, ' ']),
            _ if is_letter(character) => spaced.push(character),
            _ => spaced.push(' '),
        }
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// Splits a text after each punctuation mark that ends a clause.
pub(crate) fn clauses(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split_inclusive(|mark| ",;!?\n，。；！？、،؟।".contains(mark));
    parts.flat_map(|part| part.split_inclusive(". "))
}
