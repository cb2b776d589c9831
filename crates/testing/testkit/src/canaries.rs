//! Canary strings that stand in for user data, and a search for them in logs and other output.
//!
//! The search finds a canary verbatim, escaped, as decimal bytes, in hex and in base64.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use aho_corasick::AhoCorasick;

/// One canary for each kind of sensitive value, such as names, message texts and tokens. Most
/// contain a non-ASCII character so that escaped forms differ.
pub const CANARIES: [&str; 11] = [
    "Kanari\u{e9}-customer-key",
    "Kanari\u{e9}-display-name",
    "Kanari\u{e9}-first-text",
    "Kanari\u{e9}-customer-text",
    "Kanari\u{e9}-agent-text",
    "Kanari\u{e9}-note-text",
    "Kanari\u{e9}-close-reason",
    "Kanari\u{e9}-rating-comment",
    "Kanari\u{e9}-refused-text",
    "Kanari-bearer-token",
    "Kanari\u{e9}-password",
];

/// Returns the encodings in which a canary could reach a log: verbatim, with Rust and JSON escapes,
/// as decimal bytes, in hex, and in base64 at each of the three alignments.
pub fn encodings(canary: &str) -> Vec<String> {
    let bytes = canary.as_bytes();
    let mut encodings = vec![
        canary.to_owned(),
        bytes.escape_ascii().to_string(),
        canary.escape_unicode().to_string(),
        canary.escape_default().to_string(),
        canary.replace('\u{e9}', "\\u00e9"),
    ];
    let numbers: Vec<String> = bytes.iter().map(ToString::to_string).collect();
    encodings.push(numbers.join(", "));
    encodings.push(numbers.join(","));
    let mut hex = String::new();
    for byte in bytes {
        let _ = write!(hex, "{byte:02x}");
    }
    encodings.push(hex.to_uppercase());
    encodings.push(hex);
    encodings.extend((0..3).map(|skip| base64_core(bytes, skip)));
    encodings
}

/// Encodes the complete three-byte groups after the first `skip` bytes as base64. This part of the
/// encoding does not depend on the surrounding bytes.
fn base64_core(bytes: &[u8], skip: usize) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for three in bytes[skip..].chunks_exact(3) {
        let word = u32::from(three[0]) << 16 | u32::from(three[1]) << 8 | u32::from(three[2]);
        for shift in [18, 12, 6, 0] {
            text.push(char::from(ALPHABET[(word >> shift & 63) as usize]));
        }
    }
    text
}

/// Returns a description of each canary encoding found in `text`, with the line that contains it.
pub fn find_canaries(text: &str) -> Vec<String> {
    find_secrets(text, &CANARIES)
}

/// Like [`find_canaries`], for any `secrets`. It reads `text` once, because a trace log is large.
///
/// # Panics
/// Panics if the secrets are too long to search for.
pub fn find_secrets(text: &str, secrets: &[&str]) -> Vec<String> {
    let mut forms = Vec::new();
    for secret in secrets {
        forms.extend(encodings(secret).into_iter().map(|form| (secret, form)));
    }
    let searcher =
        AhoCorasick::new(forms.iter().map(|(_, form)| form)).expect("the secrets are short");
    let mut reported = BTreeSet::new();
    let mut found = Vec::new();
    for hit in searcher.find_overlapping_iter(text).filter(|hit| reported.insert(hit.pattern())) {
        let (secret, form) = &forms[hit.pattern().as_usize()];
        let line = text[..hit.start()].rfind('\n').map_or(0, |end| end + 1);
        let line: String = text[line..].chars().take(400).collect();
        found.push(format!("{secret} as {form}: {line}"));
    }
    found
}
