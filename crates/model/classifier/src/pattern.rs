//! Compiles user-written regular expressions so that they match normalized text.
//!
//! Matching takes time linear in the text, and the compiled size is bounded. Errors report a column
//! in the original pattern. `rules` associates patterns with rules.

use std::ops::Range;

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::{
    AssertionKind, Ast, ClassSetItem, Literal, Span, Visitor, parse::Parser, visit,
};
use regex_syntax::hir::translate::Translator;

use crate::normalize::normalize_chars;

/// Maximum size of a compiled pattern, in bytes. A few Unicode letter classes use about half of it.
const COMPILED_BYTES_MAX: usize = 256 * 1024;
/// Maximum size of the lazy DFA cache that a pattern keeps between searches, in bytes.
const CACHE_BYTES_MAX: usize = 256 * 1024;
/// Maximum length of a pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 1_000;

/// An error in a pattern, with its 1-based column in characters.
pub(crate) struct PatternError {
    pub column: usize,
    pub message: String,
}

/// Compiles a pattern for matching against normalized text.
pub(crate) fn compile(pattern: &str) -> Result<Regex, PatternError> {
    let message = |column, message: String| PatternError { column, message };
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(message(1, format!("longer than {PATTERN_BYTES_MAX} bytes")));
    }
    let column = |span: &Span| pattern[..span.start.offset].chars().count() + 1;
    let ast = Parser::new()
        .parse(pattern)
        .map_err(|error| message(column(error.span()), error.kind().to_string()))?;
    Translator::new()
        .translate(pattern, &ast)
        .map_err(|error| message(column(error.span()), error.kind().to_string()))?;
    RegexBuilder::new(&normalized(pattern, &ast))
        .case_insensitive(true)
        .size_limit(COMPILED_BYTES_MAX)
        .dfa_size_limit(CACHE_BYTES_MAX)
        .build()
        .map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => message(
                1,
                "the compiled pattern is too large; use smaller repetition counts or a narrower \
                 class than \\w"
                    .to_owned(),
            ),
            error => message(1, error.to_string()),
        })
}

/// Normalizes the literals of a pattern in the same way as message text. Literals stay literals: a
/// full-width parenthesis is escaped and does not become a group.
fn normalized(pattern: &str, ast: &Ast) -> String {
    // Chinese characters count as word characters, so Unicode `\b` finds no boundary between them
    // and an English word. ASCII `\b` does, but it is wrong next to letters such as ü.
    let boundary = match pattern.chars().any(is_spaced) {
        true => r"\b",
        false => r"(?-u:\b)",
    };
    let normalizer = LiteralNormalizer {
        boundary,
        changes: Vec::new(),
    };
    let changes = match visit(ast, normalizer) {
        Ok(changes) => changes,
        Err(never) => match never {},
    };
    let mut normalized = String::with_capacity(pattern.len());
    let mut done = 0;
    for (range, text) in changes {
        normalized.push_str(&pattern[done..range.start]);
        normalized.push_str(&text);
        done = range.end;
    }
    normalized.push_str(&pattern[done..]);
    normalized
}

/// An AST visitor that collects the replacements to make in a pattern, in source order.
struct LiteralNormalizer {
    /// The replacement for a `\b` word boundary.
    boundary: &'static str,
    changes: Vec<(Range<usize>, String)>,
}

impl LiteralNormalizer {
    fn literal(&mut self, literal: &Literal, in_class: bool) {
        let letters: String = normalize_chars(literal.c.encode_utf8(&mut [0; 4])).collect();
        let single = letters.chars().count() == 1;
        if letters.starts_with(literal.c) && single || (in_class && !single) {
            return;
        }
        let escaped = regex_syntax::escape(&letters);
        let text = if single {
            escaped
        } else {
            format!("(?:{escaped})")
        };
        self.replace(&literal.span, text);
    }

    fn replace(&mut self, span: &Span, text: String) {
        self.changes
            .push((span.start.offset..span.end.offset, text));
    }
}

impl Visitor for LiteralNormalizer {
    type Output = Vec<(Range<usize>, String)>;
    type Err = std::convert::Infallible;

    fn finish(self) -> Result<Self::Output, Self::Err> {
        Ok(self.changes)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Self::Err> {
        match ast {
            Ast::Literal(literal) => self.literal(literal, false),
            Ast::Assertion(assertion) if assertion.kind == AssertionKind::WordBoundary => {
                self.replace(&assertion.span, self.boundary.to_owned());
            }
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Self::Err> {
        match item {
            ClassSetItem::Literal(literal) => self.literal(literal, true),
            // A range of Han characters already includes the simplified forms, but a range of
            // full-width characters must be mapped to ASCII.
            ClassSetItem::Range(range)
                if is_full_width(range.start.c) && is_full_width(range.end.c) =>
            {
                self.literal(&range.start, true);
                self.literal(&range.end, true);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns true for non-ASCII letters of scripts that separate words with spaces: accented Latin,
/// Greek, Cyrillic and the other blocks below U+0E00.
fn is_spaced(letter: char) -> bool {
    ('\u{a0}'..'\u{e00}').contains(&letter) && letter.is_alphabetic()
}

/// Returns true for the full-width forms of ASCII characters, which have the same order as ASCII.
fn is_full_width(letter: char) -> bool {
    ('\u{ff01}'..='\u{ff5e}').contains(&letter)
}
