//! Splits Rust source into tokens and an outline in one pass.
//!
//! Parsing every expression with an unoptimized `syn` is slow, and the lints need only the
//! declarations. Syntax errors elsewhere are left to the compiler.

use super::{Token, TokenKind};

/// The result of scanning a file.
pub struct Scan {
    /// All tokens, in order.
    pub tokens: Vec<Token>,
    /// The source without comments, and without the contents of braces that declare no function
    /// or module. Line numbers are preserved.
    pub outline: String,
}

/// Scans the text of a source file.
pub fn scan(source: &str) -> Scan {
    let (mut tokens, mut outline) = (Vec::new(), String::new());
    // The outline length and the line at each open brace that has no declaration so far.
    let mut braces = Vec::new();
    let (mut rest, mut line) = (source, 1);
    while !rest.is_empty() {
        let (kind, length) = next_lexeme(rest);
        let text;
        (text, rest) = rest.split_at(length.min(rest.len()));
        let Some(kind) = kind else {
            let newlines = count_newlines(text);
            line += newlines;
            push_gap(&mut outline, newlines);
            continue;
        };
        match text.as_bytes() {
            b"fn" | b"mod" => braces.clear(),
            b"{" => braces.push((outline.len() + 1, line)),
            b"}" => {
                if let Some((length, first_line)) = braces.pop() {
                    outline.truncate(length);
                    push_gap(&mut outline, line - first_line);
                }
            }
            _ => {}
        }
        outline.push_str(text);
        tokens.push(Token { kind, text: text.to_owned(), line });
        if kind == TokenKind::Literal {
            line += count_newlines(text);
        }
    }
    Scan { tokens, outline }
}

fn count_newlines(text: &str) -> usize {
    let (mut bytes, mut count) = (text.as_bytes(), 0);
    while let [byte, rest @ ..] = bytes {
        count += usize::from(*byte == b'\n');
        bytes = rest;
    }
    count
}

fn push_gap(outline: &mut String, newlines: usize) {
    match newlines {
        0 => outline.push(' '),
        _ => outline.push_str(&"\n".repeat(newlines)),
    }
}

/// Returns the kind and length of what `text` starts with. Whitespace and comments have no kind.
fn next_lexeme(text: &str) -> (Option<TokenKind>, usize) {
    let bytes = text.as_bytes();
    let literal = |length| (Some(TokenKind::Literal), length);
    match bytes {
        [b' ' | b'\n' | b'\r' | b'\t', ..] => (None, bytes.len() - bytes.trim_ascii_start().len()),
        [b'/', b'/', ..] => (None, text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => (None, block_comment_end(bytes)),
        [b'(' | b'[' | b'{', ..] => (Some(TokenKind::Open), 1),
        [b')' | b']' | b'}', ..] => (Some(TokenKind::Close), 1),
        [b'"', ..] | [b'\'', b'\\', ..] => literal(quoted_end(bytes, 0)),
        [b'\'', ..] if text.chars().nth(2) == Some('\'') => literal(quoted_end(bytes, 0)),
        [b'b' | b'c', b'"' | b'\'', ..] => literal(quoted_end(bytes, 1)),
        [b'r', b'"', ..] | [b'r', b'#', b'"' | b'#', ..] | [b'b' | b'c', b'r', b'"' | b'#', ..] => {
            literal(raw_string_end(text).unwrap_or(text.len()))
        }
        [b'r', b'#', ..] => (Some(TokenKind::Ident), word_end(bytes, 2)),
        [b'0'..=b'9', ..] => literal(number_end(bytes)),
        _ => match word_end(bytes, 0) {
            0 => (Some(TokenKind::Punct), 1),
            length => (Some(TokenKind::Ident), length),
        },
    }
}

fn word_end(bytes: &[u8], mut at: usize) -> usize {
    while at < bytes.len()
        && matches!(bytes[at], b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | 0x80..)
    {
        at += 1;
    }
    at
}

fn number_end(bytes: &[u8]) -> usize {
    let mut end = word_end(bytes, 0);
    match bytes[end..] {
        // A range, a field or a method follows.
        [b'.', b'.' | b'_' | b'a'..=b'z' | b'A'..=b'Z', ..] => return end,
        [b'.', ..] => end = word_end(bytes, end + 1),
        _ => {}
    }
    match (&bytes[..end], &bytes[end..]) {
        ([b'0', b'x', ..], _) => end,
        ([.., b'0'..=b'9', b'e' | b'E'], [b'+' | b'-', ..]) => word_end(bytes, end + 1),
        _ => end,
    }
}

fn quoted_end(bytes: &[u8], open: usize) -> usize {
    let mut at = open + 1;
    while at < bytes.len() && bytes[at] != bytes[open] {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    at + 1
}

fn raw_string_end(text: &str) -> Option<usize> {
    let (prefix, content) = text.split_once('"')?;
    let close = format!("\"{}", prefix.trim_start_matches(['b', 'c', 'r']));
    let (_, rest) = content.split_once(&close)?;
    Some(text.len() - rest.len())
}

fn block_comment_end(bytes: &[u8]) -> usize {
    let (mut at, mut depth) = (2, 1);
    while depth > 0 && at < bytes.len() {
        (at, depth) = match bytes[at..] {
            [b'/', b'*', ..] => (at + 2, depth + 1),
            [b'*', b'/', ..] => (at + 2, depth - 1),
            _ => (at + 1, depth),
        };
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_literal_is_one_token() {
        for text in [r#""\"{""#, r##"br#""}"#"##, r"'\''", "'é'", "b'{'", "1.5e-3"] {
            assert_eq!(scan(&format!("/* /* */ */ {text}; a")).tokens[0].text, text);
        }
    }

    #[test]
    fn outline_keeps_nested_declarations_and_line_numbers() {
        let outline = scan("fn a<'a>() { fn b() { c(\"\n\"); } }").outline;
        assert_eq!(outline, "fn a<'a>() { fn b() {\n} }");
    }
}
