//! Text normalization for matching.
//!
//! Normalization applies [`types::text::fold`], and also removes differences in whitespace and
//! between traditional and simplified Chinese characters. `rules` and `intents` operate on the
//! result.

use types::text::{fold, is_ignorable, simplified};
use unicode_normalization::char::is_combining_mark;

/// Maximum number of characters considered. The topic of a longer first message is clear by this
/// point.
const CHARS_MAX: usize = 2_000;

/// A normalized message, ready for matching and truncated to 2,000 characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NormalizedText(String);

impl NormalizedText {
    /// Normalizes a customer's message. Accepts any string.
    pub fn new(message: &str) -> Self {
        // Truncate both before and after normalizing, because NFKC can expand one character into
        // 18. Padding does not count toward the limit.
        let words = message.split_whitespace();
        let spaced = words.flat_map(|word| {
            let mut letters = word.chars().filter(|one| !is_dropped(*one)).peekable();
            let space = letters.peek().map(|_| ' ');
            letters.chain(space)
        });
        let start: String = spaced.take(CHARS_MAX).collect();
        let mut normalized = String::with_capacity(start.len());
        for letter in normalize_chars(&start).take(CHARS_MAX) {
            if letter != ' ' || !(normalized.is_empty() || normalized.ends_with(' ')) {
                normalized.push(letter);
            }
        }
        normalized.truncate(normalized.trim_end().len());
        Self(normalized)
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

/// Returns the normalized characters of `text`. Every whitespace character becomes an ASCII space.
pub(crate) fn normalize_chars(text: &str) -> impl Iterator<Item = char> {
    let folded = text.split_inclusive(is_abbreviation_sign).flat_map(|part| {
        let before = part.trim_end_matches(is_abbreviation_sign);
        let kept = before.chars().filter(|letter| !is_dropped(*letter));
        fold(kept).chain(part[before.len()..].chars())
    });
    folded.map(|letter| match letter {
        letter if letter.is_whitespace() => ' ',
        letter => simplified(letter),
    })
}

/// Returns true for signs such as `™` and `№`. They are not folded, because that would turn them
/// into letters of the adjacent word.
fn is_abbreviation_sign(letter: char) -> bool {
    matches!(
        letter,
        '₨' | '℀' | '℁' | '℅' | '℆' | '№' | '℠' | '℡' | '™' | '℻' | '\u{1f16a}'..='\u{1f16c}'
    )
}

/// Returns true for zero-width, formatting and control characters, which would otherwise prevent a
/// word from matching.
fn is_dropped(letter: char) -> bool {
    is_ignorable(letter) || (letter.is_control() && !letter.is_whitespace())
}

/// Returns true for word characters of scripts that separate words with spaces.
pub(crate) fn is_spaced(letter: char) -> bool {
    (letter.is_alphanumeric() || is_combining_mark(letter)) && !is_unspaced(letter)
}

/// The inclusive ranges of Thai, Lao, Burmese, Khmer, kana, Han and Hangul. These scripts either do
/// not mark word boundaries or attach particles directly to words.
pub(crate) const UNSPACED: [(char, char); 9] = [
    ('\u{0e00}', '\u{0eff}'),
    ('\u{1000}', '\u{109f}'),
    ('\u{1780}', '\u{17ff}'),
    ('\u{3005}', '\u{3007}'),
    ('\u{3040}', '\u{30ff}'),
    ('\u{3400}', '\u{9fff}'),
    ('\u{ac00}', '\u{d7af}'),
    ('\u{f900}', '\u{faff}'),
    ('\u{20000}', '\u{3ffff}'),
];

/// Returns true for the characters in [`UNSPACED`].
pub(crate) fn is_unspaced(letter: char) -> bool {
    let mut reached = UNSPACED.iter().take_while(|(start, _)| *start <= letter);
    reached.any(|(_, end)| letter <= *end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spelling_variants_normalize_to_same_text() {
        for (written, read) in [
            ("  Ｒｅｆｕｎｄ！\n\tPLEASE ", "refund! please"),
            ("請問怎麼申請退貨？", "请问怎么申请退货?"),
            ("I can\u{2019}t re\u{200b}fund", "i can't refund"),
            ("ﾊﾟｽﾜｰﾄﾞ", "パスワード"),
        ] {
            assert_eq!(NormalizedText::new(written).as_str(), read);
        }
    }

    #[test]
    fn long_message_is_truncated() {
        // NFKC expands this character into 18 characters.
        let long = NormalizedText::new(&"\u{fdfa}".repeat(100_000));
        assert!(long.as_str().chars().count() <= CHARS_MAX);
    }
}
