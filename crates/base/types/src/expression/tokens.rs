//! The tokenizer for conditions.
//!
//! Every byte of the source is part of a token, whitespace or an error. The grammar is in `parse`.

use std::ops::Range;

use super::{ExpressionError, Relation};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    Word(Box<str>),
    Number(u64),
    Text(Box<str>),
    Relation(Relation),
    Dot,
    Comma,
    Open,
    Close,
    OpenList,
    CloseList,
}

/// A token with its byte range in the source.
pub(super) type SpannedToken = (Token, Range<usize>);

pub(super) fn error_at(at: Range<usize>, problem: impl Into<String>) -> ExpressionError {
    ExpressionError { at, problem: problem.into(), suggestion: None }
}

pub(super) fn tokens(source: &str) -> Result<Vec<SpannedToken>, ExpressionError> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(first) = source[at..].chars().next() {
        let rest = &source[at..];
        if first.is_whitespace() {
            at += first.len_utf8();
            continue;
        }
        let (token, bytes) = match first {
            '"' | '\'' => quoted(rest, at)?,
            '0'..='9' => number(rest, at)?,
            letter if is_word_char(letter) => {
                let word = take_prefix(rest, is_word_char);
                (Token::Word(word.into()), word.len())
            }
            _ => symbol(rest).ok_or_else(|| {
                error_at(at..at + first.len_utf8(), format!("unexpected character \"{first}\""))
            })?,
        };
        found.push((token, at..at + bytes));
        at += bytes;
    }
    Ok(found)
}

fn is_word_char(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_' || letter == '-'
}

fn take_prefix(rest: &str, belongs: impl Fn(char) -> bool) -> &str {
    let end = rest.find(|letter| !belongs(letter)).unwrap_or(rest.len());
    &rest[..end]
}

/// Reads a string literal, which ends at the same kind of quote that opened it. There are no
/// escapes, because either kind of quote can enclose the other.
fn quoted(rest: &str, at: usize) -> Result<(Token, usize), ExpressionError> {
    let quote = &rest[..1];
    let end = rest[1..].find(quote).ok_or_else(|| {
        error_at(at..at + rest.len(), format!("the string has no closing {quote}"))
    })?;
    Ok((Token::Text(rest[1..=end].into()), end + 2))
}

fn number(rest: &str, at: usize) -> Result<(Token, usize), ExpressionError> {
    let digits = take_prefix(rest, is_word_char);
    let value = digits.parse().map_err(|_| {
        let problem = format!(
            "\"{digits}\" is not an integer; put a name that starts with a digit in quotes"
        );
        error_at(at..at + digits.len(), problem)
    })?;
    Ok((Token::Number(value), digits.len()))
}

fn symbol(rest: &str) -> Option<(Token, usize)> {
    const SYMBOLS: [(&str, Token); 13] = [
        ("==", Token::Relation(Relation::Equal)),
        ("!=", Token::Relation(Relation::Unequal)),
        ("<=", Token::Relation(Relation::LessOrEqual)),
        (">=", Token::Relation(Relation::GreaterOrEqual)),
        ("<", Token::Relation(Relation::Less)),
        (">", Token::Relation(Relation::Greater)),
        // Accept a single `=`, which users often type and which is unambiguous.
        ("=", Token::Relation(Relation::Equal)),
        (".", Token::Dot),
        (",", Token::Comma),
        ("(", Token::Open),
        (")", Token::Close),
        ("[", Token::OpenList),
        ("]", Token::CloseList),
    ];
    let found = SYMBOLS.into_iter().find(|(text, _)| rest.starts_with(text));
    found.map(|(text, token)| (token, text.len()))
}
