//! Gives `\b` in patterns the same meaning as the word boundaries of keywords.
//!
//! A position is inside a word only if the characters on both sides belong to scripts that separate
//! words with spaces. So `\bbest\b` does not match `bestätigen`, but it matches `我要best了`.
//!
//! The regex engine counts Chinese characters as word characters too, and has no lookaround with
//! which to exclude them. Both the text and the pattern therefore replace the characters of
//! unspaced scripts with unassigned code points, which are not word characters.

use regex_syntax::hir::{
    Capture, Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Look, Repetition,
};
use unicode_normalization::UnicodeNormalization as _;

use crate::normalize::{UNSPACED, is_unspaced};

/// Moves planes 0 to 3, which contain all of [`UNSPACED`], to the unassigned planes 4 to 7.
const OFFSET: u32 = 0x4_0000;

fn substitute(letter: char) -> char {
    if is_unspaced(letter) {
        char::from_u32(u32::from(letter) + OFFSET).unwrap_or(letter)
    } else {
        letter
    }
}

/// Prepares normalized text for matching against a pattern from [`encode_pattern`].
pub(crate) fn encode_text(text: &str) -> String {
    text.chars().map(substitute).collect()
}

/// Rewrites a pattern so that it matches text from [`encode_text`]. The parser's nesting limit
/// bounds the recursion.
pub(crate) fn encode_pattern(pattern: &Hir) -> Hir {
    match pattern.kind() {
        HirKind::Literal(literal) => {
            // Literals were normalized one character at a time, so some may still have to compose.
            let composed: String = String::from_utf8_lossy(&literal.0).nfc().collect();
            Hir::literal(encode_text(&composed).into_bytes())
        }
        HirKind::Class(Class::Unicode(class)) => Hir::class(Class::Unicode(encode_class(class))),
        HirKind::Look(Look::WordUnicode) => Hir::alternation(vec![
            Hir::look(Look::WordStartHalfUnicode),
            Hir::look(Look::WordEndHalfUnicode),
        ]),
        // Without the group, `(?:a+)?` would be printed as `a+?`, which means something else.
        HirKind::Repetition(repetition) => Hir::repetition(Repetition {
            sub: Box::new(match encode_pattern(&repetition.sub) {
                sub if matches!(sub.kind(), HirKind::Repetition(_)) => {
                    Hir::capture(Capture { index: 1, name: None, sub: Box::new(sub) })
                }
                sub => sub,
            }),
            ..*repetition
        }),
        HirKind::Capture(capture) => encode_pattern(&capture.sub),
        HirKind::Concat(parts) => Hir::concat(parts.iter().map(encode_pattern).collect()),
        HirKind::Alternation(parts) => Hir::alternation(parts.iter().map(encode_pattern).collect()),
        HirKind::Empty | HirKind::Class(Class::Bytes(_)) | HirKind::Look(_) => pattern.clone(),
    }
}

/// Returns a class that contains a substitute exactly if `class` contains its original.
fn encode_class(class: &ClassUnicode) -> ClassUnicode {
    let substitutes = |class: &ClassUnicode| {
        let ranges = class.iter().map(|range| (range.start(), range.end()));
        ClassUnicode::new(
            ranges.map(|(start, end)| ClassUnicodeRange::new(substitute(start), substitute(end))),
        )
    };
    let mut unspaced = ClassUnicode::new(UNSPACED.map(|(a, b)| ClassUnicodeRange::new(a, b)));
    let mut encoded = class.clone();
    encoded.difference(&unspaced);
    encoded.difference(&substitutes(&unspaced));
    unspaced.intersect(class);
    encoded.union(&substitutes(&unspaced));
    encoded
}
