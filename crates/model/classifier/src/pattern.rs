//! Compiles user-written regular expressions so that they match normalized text.
//!
//! Matching takes time linear in the text, and the compiled size is bounded. Errors report a column
//! in the original pattern. `rules` associates patterns with rules.

use std::ops::Range;

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::{
    Ast, ClassSetItem, Flag, Flags, Literal, Span, Visitor, parse::Parser, visit,
};
use regex_syntax::hir::Hir;
use regex_syntax::hir::translate::TranslatorBuilder;
use unicode_normalization::UnicodeNormalization as _;

use crate::normalize::normalize_chars;
use crate::word_boundary::encode_pattern;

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

/// Compiles a pattern for matching against normalized text that has passed through
/// `word_boundary::encode_text`.
pub(crate) fn compile(pattern: &str) -> Result<Regex, PatternError> {
    let message = |column, message: String| PatternError { column, message };
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(message(1, format!("longer than {PATTERN_BYTES_MAX} bytes")));
    }
    // Report errors against the pattern as it was written.
    parse(pattern)?;
    let composed: String = pattern.nfc().collect();
    let (_, hir) = parse(&normalized(&composed)?)?;
    RegexBuilder::new(&encode_pattern(&hir).to_string())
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

/// Parses a pattern as case-insensitive.
fn parse(pattern: &str) -> Result<(Ast, Hir), PatternError> {
    let ast = Parser::new()
        .parse(pattern)
        .map_err(|error| error_at(pattern, error.span(), error.kind()))?;
    let mut translator = TranslatorBuilder::new().case_insensitive(true).build();
    let hir = translator
        .translate(pattern, &ast)
        .map_err(|error| error_at(pattern, error.span(), error.kind()))?;
    Ok((ast, hir))
}

fn error_at(pattern: &str, span: &Span, message: impl ToString) -> PatternError {
    PatternError {
        column: pattern[..span.start.offset].chars().count() + 1,
        message: message.to_string(),
    }
}

/// Normalizes the literals of a pattern in the same way as message text. Literals stay literals: a
/// full-width parenthesis is escaped and does not become a group.
fn normalized(pattern: &str) -> Result<String, PatternError> {
    let (ast, _) = parse(pattern)?;
    let mut changes = visit(&ast, LiteralNormalizer::default())
        .map_err(|span| error_at(pattern, &span, "patterns always ignore case; remove `-i`"))?;
    changes.sort_by_key(|(range, _)| (range.start, range.end));
    let mut normalized = String::with_capacity(pattern.len());
    let mut done = 0;
    for (range, text) in changes {
        normalized.push_str(&pattern[done..range.start]);
        normalized.push_str(&text);
        done = range.end;
    }
    normalized.push_str(&pattern[done..]);
    Ok(normalized)
}

/// An AST visitor that collects the replacements to make in a pattern.
#[derive(Default)]
struct LiteralNormalizer {
    changes: Vec<(Range<usize>, String)>,
    /// The members of the current class that normalize to several characters, as `ß` does to `ss`.
    expansions: Vec<String>,
}

impl LiteralNormalizer {
    fn literal(&mut self, literal: &Literal, in_class: bool) {
        let letters: String = normalize_chars(literal.c.encode_utf8(&mut [0; 4])).collect();
        let single = letters.chars().count() == 1;
        if letters.starts_with(literal.c) && single {
            return;
        }
        // The `x` flag would ignore an unescaped space.
        let escaped = regex_syntax::escape(&letters).replace(' ', r"\x20");
        match (single, in_class) {
            (true, _) => self.replace(&literal.span, escaped),
            (false, false) => self.replace(&literal.span, format!("(?:{escaped})")),
            (false, true) if letters.is_empty() => {}
            (false, true) => self.expansions.push(escaped),
        }
    }

    fn replace(&mut self, span: &Span, text: String) {
        self.changes.push((span.start.offset..span.end.offset, text));
    }
}

impl Visitor for LiteralNormalizer {
    type Output = Vec<(Range<usize>, String)>;
    /// The position of a flag that makes the pattern case-sensitive.
    type Err = Span;

    fn finish(self) -> Result<Self::Output, Self::Err> {
        Ok(self.changes)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Self::Err> {
        match ast {
            Ast::Literal(literal) => self.literal(literal, false),
            Ast::Flags(set) => check_flags(&set.flags)?,
            Ast::Group(group) => group.flags().map_or(Ok(()), check_flags)?,
            _ => {}
        }
        Ok(())
    }

    /// Adds a class's expansions as alternatives, so that `[äß]` becomes `(?:[äß]|ss)`.
    fn visit_post(&mut self, ast: &Ast) -> Result<(), Self::Err> {
        let Ast::ClassBracketed(class) = ast else {
            return Ok(());
        };
        let expansions = std::mem::take(&mut self.expansions);
        if !class.negated && !expansions.is_empty() {
            self.replace(&Span::splat(class.span.start), "(?:".to_owned());
            let alternatives = format!("|{})", expansions.join("|"));
            self.replace(&Span::splat(class.span.end), alternatives);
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

/// Refuses `(?-i)`, which cannot work because the text has lost its case.
fn check_flags(flags: &Flags) -> Result<(), Span> {
    match flags.flag_state(Flag::CaseInsensitive) {
        Some(false) => Err(flags.span),
        Some(true) | None => Ok(()),
    }
}

/// Returns true for the full-width forms of ASCII characters, which have the same order as ASCII.
fn is_full_width(letter: char) -> bool {
    ('\u{ff01}'..='\u{ff5e}').contains(&letter)
}
