//! Decodes the text in headers: encoded words (RFC 2047) and extended parameters (RFC 2231).
//!
//! mail-parser converts each piece on its own, which garbles a character that spans two pieces. Here,
//! the bytes are joined first, and then decoded like a body.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mail_parser::decoders::base64::base64_decode;
use mail_parser::decoders::quoted_printable::quoted_printable_decode_char;
use regex::{Captures, Regex};

use crate::inbound::charset;
use crate::pattern;

/// An encoded word. Its groups are the character encoding, the transfer encoding and the data.
const WORD_SOURCE: &str = r#"=\?([A-Za-z0-9_.:-]+)(?:\*[A-Za-z0-9-]*)?\?([BbQq])\?([^?"\r\n]*)\?="#;
/// The headers with text for people. Others, such as the results of the sender checks, stay as they are.
const TEXT_HEADERS: &str =
    "subject|from|sender|to|cc|bcc|reply-to|x-original-from|content-type|content-disposition";

static TEXT_HEADER: LazyLock<Regex> =
    LazyLock::new(|| pattern(&format!(r"(?im)^(?:{TEXT_HEADERS}):.*(?:\n[ \t].*)*")));
static WORD: LazyLock<Regex> = LazyLock::new(|| pattern(WORD_SOURCE));
static ADJACENT_WORDS: LazyLock<Regex> =
    LazyLock::new(|| pattern(&format!(r"{WORD_SOURCE}(?:[ \t\r\n]*{WORD_SOURCE})*")));
/// A parameter. Its groups are the name, the section, the mark of an escaped value, and the value with
/// or without quotes.
static PARAMETER: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r#"[;\n]\s*([A-Za-z-]+)(?:\*([0-9]+))?(\*)?\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^;"\n]*))"#)
});

/// Appends `text` to `decoded`, with a byte for each `escape` that two hexadecimal digits follow.
pub(crate) fn unescape(mut text: &[u8], escape: u8, decoded: &mut Vec<u8>) {
    while let [byte, tail @ ..] = text {
        let escaped = match tail {
            [high, low, ..] if *byte == escape => quoted_printable_decode_char(*high, *low),
            _ => None,
        };
        decoded.push(escaped.unwrap_or(*byte));
        text = if escaped.is_some() { &tail[2..] } else { tail };
    }
}

/// Replaces each run of encoded words in a header section with one word in UTF-8. The text stays
/// encoded, so it cannot add an address or a header.
pub(crate) fn with_utf8_words(head: &str) -> String {
    let recode = |words: &Captures<'_>| match decode_words(&words[0]) {
        Some(text) => format!("=?utf-8?B?{}?=", STANDARD.encode(text)),
        None => words[0].to_owned(),
    };
    let recode_header =
        |header: &Captures<'_>| ADJACENT_WORDS.replace_all(&header[0], recode).into_owned();
    TEXT_HEADER.replace_all(head, recode_header).into_owned()
}

/// Decodes adjacent encoded words, or returns `None` if one is malformed.
fn decode_words(words: &str) -> Option<String> {
    let words = Vec::from_iter(WORD.captures_iter(words));
    let mut text = String::new();
    for run in words.chunk_by(|one, next| one[1].eq_ignore_ascii_case(&next[1])) {
        let mut bytes = Vec::new();
        for word in run {
            if word[2].eq_ignore_ascii_case("q") {
                unescape(word[3].replace('_', " ").as_bytes(), b'=', &mut bytes);
            } else {
                // Some programs leave out the padding.
                let data = word[3].trim_end_matches('=');
                let padding = "=".repeat(data.len().next_multiple_of(4) - data.len());
                bytes.extend(base64_decode(format!("{data}{padding}").as_bytes())?);
            }
        }
        text.push_str(&charset::decode(&bytes, Some(&run.first()?[1])));
    }
    Some(text)
}

/// Returns a header's parameter, if it has sections or declares its encoding.
pub(crate) fn extended_parameter(header: &str, name: &str) -> Option<String> {
    let mut sections = BTreeMap::<u32, Captures<'_>>::new();
    for found in PARAMETER.captures_iter(header) {
        let is_extended = found.get(2).is_some() || found.get(3).is_some();
        if is_extended && found[1].eq_ignore_ascii_case(name) {
            let number = found.get(2).map_or("0", |number| number.as_str());
            sections.insert(number.parse().ok()?, found);
        }
    }
    let mut declared = None;
    let mut bytes = Vec::new();
    for (position, section) in sections.values().enumerate() {
        let mut value = match section.get(4) {
            Some(quoted) => quoted.as_str(),
            None => section[5].trim_end(),
        };
        if section.get(3).is_none() {
            bytes.extend(value.replace("\\\"", "\"").bytes());
            continue;
        }
        // Some programs repeat the encoding in every section.
        if let Some((encoding, rest)) = value.split_once('\'')
            && let Some((_language, data)) = rest.split_once('\'')
            && (position == 0 || declared == Some(encoding))
        {
            declared = Some(encoding);
            value = data;
        }
        unescape(value.as_bytes(), b'%', &mut bytes);
    }
    // Others spread encoded words over the sections.
    let decode =
        |words: &Captures<'_>| decode_words(&words[0]).unwrap_or_else(|| words[0].to_owned());
    let text = ADJACENT_WORDS.replace_all(&charset::decode(&bytes, declared), decode).into_owned();
    (!text.is_empty()).then_some(text)
}
