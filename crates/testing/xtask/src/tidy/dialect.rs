//! Rejects words that stand in for standard technical terms.
//!
//! Checks comments, strings, identifiers and documents alike. Data files and sample dialogue are
//! exempt.

use std::sync::LazyLock;

use aho_corasick::AhoCorasick;

use crate::finding::Finding;
use crate::tidy::{is_test_file, keywords};
use crate::tree::{TextFile, extension_of};

/// Rejected phrases, each group with what to write instead.
const MARKERS: &[(&[&str], &str)] = &[
    (&["mend", "mends", "mended", "mending"], "fix or repair"),
    (&["anew"], "again"),
    (&["for good"], "permanently"),
    (&["lately"], "recently"),
    (&["in force"], "active"),
    (&["away and back"], "round-trip time"),
    (&["is told", "are told", "told of"], "is notified, or receives"),
    (&["passed over", "passes over"], "skipped"),
    (&["floor plan", "floor plans"], "routing configuration"),
    (&["heir", "heirs"], "transfer target"),
    (&["door", "doors"], "forwarder or client"),
    (&["cast doubt", "casts doubt"], "marks as unverified"),
    (&["add news", "has news", "is news"], "update or change"),
    (&["outwait"], "wait for"),
    (&["whoever", "whom"], "the role, such as the caller"),
    (PRONOUNS, "the role, such as no agent"),
];
/// Markers that are allowed in sample dialogue, which is quoted text in tests and TOML files.
const PRONOUNS: &[&str] = &["nobody", "somebody", "anybody", "everybody"];
/// Labels of a rejected template for module headers. They match only with this capitalization.
const LABELS: &[&str] = &["Promise:", "Not here:"];
/// Extensions of files that contain data or sample dialogue instead of prose.
const DATA_EXTENSIONS: &[&str] = &["jsonl", "key", "lock", "pack", "pem", "txt"];
/// The path of this file, which has to spell out the markers.
pub const THIS_FILE: &str = "crates/testing/xtask/src/tidy/dialect.rs";

/// Finds the lines that may contain a marker. Identifiers join words in several ways, so it looks
/// only for the longest word of each phrase.
static KEYWORDS: LazyLock<AhoCorasick> = LazyLock::new(|| {
    let mut words = LABELS.to_vec();
    for phrase in MARKERS.iter().flat_map(|(phrases, _)| *phrases) {
        words.extend(phrase.split(' ').max_by_key(|word| word.len()));
    }
    keywords::searcher(&words)
});

/// Reports each line of `file` that contains a marker.
pub fn check(file: &TextFile, findings: &mut Vec<Finding>) {
    let path = file.path.as_str();
    if DATA_EXTENSIONS.contains(&extension_of(path)) || [THIS_FILE, "LICENSE"].contains(&path) {
        return;
    }
    let has_dialogue = is_test_file(path) || extension_of(path) == "toml";
    for (at, line) in file.text.lines().enumerate() {
        let found = match find_marker(line) {
            Some((marker, _)) if has_dialogue && PRONOUNS.contains(&marker) => {
                find_marker(&line.split('"').step_by(2).collect::<Vec<_>>().join("\""))
            }
            found => found,
        };
        if let Some((marker, instead)) = found {
            let text = format!("`{marker}`: rewrite the sentence in standard terms ({instead})");
            findings.push(Finding::at(&file.path, at + 1, "dialect", text));
        }
    }
}

fn find_marker(line: &str) -> Option<(&'static str, &'static str)> {
    if !KEYWORDS.is_match(line) {
        return None;
    }
    if let Some(label) = LABELS.iter().find(|label| line.contains(**label)) {
        return Some((label, "ordinary sentences"));
    }
    let words = split_words(line);
    let is_whole = |(at, phrase): (usize, &str)| {
        words[..at].ends_with(' ') && words[at + phrase.len()..].starts_with(' ')
    };
    MARKERS.iter().find_map(|(phrases, instead)| {
        let occurs = |phrase: &&&str| {
            words.contains(**phrase) && words.match_indices(**phrase).any(is_whole)
        };
        Some((*phrases.iter().find(occurs)?, *instead))
    })
}

/// Lowercases `line` and puts spaces around its words, including those within identifiers.
/// Punctuation leaves two spaces, so that a phrase does not match across it.
fn split_words(line: &str) -> String {
    let mut words = String::from(" ");
    let mut after_lowercase = false;
    for c in line.chars() {
        match c {
            ' ' | '_' | '-' => words.push(' '),
            _ if !c.is_alphanumeric() => words.push_str("  "),
            _ if after_lowercase && c.is_uppercase() => words.extend([' ', c.to_ascii_lowercase()]),
            _ => words.push(c.to_ascii_lowercase()),
        }
        after_lowercase = c.is_lowercase();
    }
    words + " "
}

#[cfg(test)]
mod tests {
    use crate::tidy::fixture::{found, found_in_code};

    #[test]
    fn markers_are_reported_in_comments_strings_identifiers_and_documents() {
        for code in [
            "// The leader is told of it.\n",
            "//! Promise: nothing is lost.\n",
            "const A: &str = \"Nobody answered\";\n",
            "fn config_in_force() {}\n",
            "struct ActiveFloorPlan;\n",
        ] {
            assert_eq!(found_in_code("a.rs", code), [(2, "dialect")], "{code}");
        }
        assert_eq!(found("a.md", "It is gone for good.\n"), [(1, "dialect")]);
    }

    #[test]
    fn markers_match_only_whole_words_within_a_clause() {
        let text = "We recommend their backdoor. Sign in, force a retry.\n";
        assert_eq!(found("a.md", text), []);
    }

    #[test]
    fn data_files_and_sample_dialogue_are_exempt() {
        assert_eq!(found("a.jsonl", "\"Is anybody there?\"\n"), []);
        let dialogue = "const A: &str = \"Is anybody there?\";\n";
        assert_eq!(found_in_code("a_test.rs", dialogue), []);
        assert_eq!(found("a.toml", "a = \"Nobody is here\"\n"), []);
        assert_eq!(found("a.toml", "# Nobody is here.\n"), [(1, "dialect")]);
    }
}
