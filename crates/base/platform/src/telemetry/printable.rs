//! Makes untrusted text safe to show in a terminal. The log and the command line both use it.
//!
//! A character that could move the cursor, start an escape sequence or reorder the text around it
//! is written as `\uXXXX`. JSON and TOML read that notation inside a quoted string, so escaping a
//! serialized document does not change its value.

use std::fmt::Write as _;

/// Escapes `text` for use within one line. Line breaks and tabs become spaces.
#[must_use]
pub fn line(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' | '\r' | '\t' => escaped.push(' '),
            character => push(&mut escaped, character),
        }
    }
    escaped
}

/// Escapes `text` but keeps its tabs and line endings (LF or CRLF).
#[must_use]
pub fn lines(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\n' | '\t' => escaped.push(character),
            '\r' if characters.peek() == Some(&'\n') => escaped.push(character),
            character => push(&mut escaped, character),
        }
    }
    escaped
}

fn push(escaped: &mut String, character: char) {
    let is_bidi_control = matches!(
        character,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    let is_line_separator = matches!(character, '\u{2028}' | '\u{2029}');
    if character.is_control() || is_bidi_control || is_line_separator {
        // Writing to a string cannot fail.
        let _ = write!(escaped, "\\u{:04x}", u32::from(character));
    } else {
        escaped.push(character);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "\x1b[2J\x1b]0;x\x07\0\x08\x7f\u{9b}\u{202e}\u{2066}\u{2028}";

    #[test]
    fn control_and_bidi_characters_are_escaped() {
        let escaped = r"\u001b[2J\u001b]0;x\u0007\u0000\u0008\u007f\u009b\u202e\u2066\u2028";
        assert_eq!([line(HOSTILE), lines(HOSTILE)], [escaped; 2]);
    }

    #[test]
    fn only_multi_line_text_keeps_line_endings() {
        assert_eq!(line("a\r\nb\tc\rd"), "a  b c d");
        assert_eq!(lines("a\r\nb\tc\rd\n"), "a\r\nb\tc\\u000dd\n");
    }

    #[test]
    fn ordinary_text_in_any_script_is_unchanged() {
        let text = "酒店 مرحبا می\u{200c}خواهم 👩\u{200d}💻 C:\\dir";
        assert_eq!(line(text), text);
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!({ "text": format!("\\{HOSTILE}\\\u{9b}\r\n") });
        let escaped = lines(&format!("{value:#}"));
        assert!(escaped.is_ascii(), "{escaped}");
        let parsed: serde_json::Value = serde_json::from_str(&escaped).unwrap();
        assert_eq!(parsed, value);
    }
}
