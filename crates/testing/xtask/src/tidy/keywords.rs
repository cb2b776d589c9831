//! Searches a line for many keywords in one pass.
//!
//! Few lines contain a keyword of any rule, so a rule runs its exact checks only on those.

use aho_corasick::{AhoCorasick, AhoCorasickKind};

/// Builds a searcher that finds `keywords` in any case, also inside other words.
pub fn searcher(keywords: &[&str]) -> AhoCorasick {
    AhoCorasick::builder()
        .ascii_case_insensitive(true)
        .kind(Some(AhoCorasickKind::DFA))
        // The prefilters use SIMD, which is slow in an unoptimized build.
        .prefilter(false)
        .build(keywords)
        .expect("a few keywords should fit in an automaton")
}
