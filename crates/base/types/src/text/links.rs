//! Finds links in plain text.
//!
//! [`find`] returns the web addresses that a page makes clickable. The other functions keep links out
//! of a message, so they count everything that a reader or a mail program could follow: also a bare
//! domain, a mail address, and one that is disguised with wide or invisible characters.

use std::collections::BTreeSet;
use std::ops::Range;

use linkify::{LinkFinder, LinkKind};
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

use crate::text::is_ignorable;

/// What takes the place of a link that is removed.
pub const MASK: &str = "[…]";
/// A longer word is not given to `linkify`, whose time can be quadratic.
const WORD_BYTES_MAX: usize = 2_048;
/// The schemes with which a text is a link even without `//` and a domain.
const SCHEMES: [&str; 5] = ["http:", "https:", "javascript:", "sms:", "tel:"];
/// The characters that separate a link from the rest of its word.
const DELIMITERS: [char; 10] = [')', ']', '}', '<', '>', '"', '\'', '|', ',', ';'];
/// The special-use names that look like top-level domains (RFC 6761 and RFC 7686).
const RESERVED_DOMAINS: [&str; 5] = ["example", "invalid", "localhost", "onion", "test"];
/// The top-level domains that are common extensions of files too.
const EXTENSIONS: [&str; 5] = ["md", "mov", "py", "sh", "zip"];
/// The most characters in a label of a domain.
const LABEL_CHARS_MAX: usize = 63;

/// Returns the positions of the addresses that start with `https://`, `http://` or `www.`, in order
/// and without the punctuation of their sentences.
pub fn find(text: &str) -> Vec<Range<usize>> {
    let mut with_scheme = LinkFinder::new();
    with_scheme.kinds(&[LinkKind::Url]);
    let mut bare = LinkFinder::new();
    bare.kinds(&[LinkKind::Url]).url_must_have_scheme(false);
    let mut found = Vec::new();
    for word in clickable_words(text).into_iter().filter(|word| word.len() <= WORD_BYTES_MAX) {
        for span in with_scheme.spans(&text[word.clone()]) {
            let start = word.start + span.start();
            let part = span.as_str();
            if span.kind().is_some() {
                // In `see.https://`, the scheme has taken the end of a sentence.
                let scheme = part.split(':').next().unwrap_or_default();
                let own = scheme.rsplit(['.', '-', '+']).next().unwrap_or_default();
                if matches!(own, "http" | "https") {
                    found.push(start + scheme.len() - own.len()..start + part.len());
                }
            } else if part.contains("www.") {
                let links = bare.links(part).filter(|link| link.as_str().starts_with("www."));
                found.extend(links.map(|link| start + link.start()..start + link.end()));
            }
        }
    }
    found
}

/// Splits a text where no clickable address continues.
fn clickable_words(text: &str) -> Vec<Range<usize>> {
    let mut words = Vec::new();
    let mut start = 0;
    let mut previous = ' ';
    for (position, character) in text.char_indices() {
        let is_inside = character.is_alphanumeric()
            || is_combining_mark(character)
            || (character.is_ascii_graphic() && character != '\\');
        let changes_script = (previous.is_ascii_alphanumeric() && is_unspaced(character))
            || (is_unspaced(previous) && character.is_ascii_alphabetic());
        if !is_inside || changes_script {
            words.push(start..position);
            start = if is_inside { position } else { position + character.len_utf8() };
        }
        previous = character;
    }
    words.push(start..text.len());
    words.retain(|word| word.len() >= "www.".len());
    words
}

/// Returns true for the scripts that put no space around a link, such as Thai, Chinese and Korean.
fn is_unspaced(character: char) -> bool {
    matches!(character, '\u{e00}'..='\u{17ff}' | '\u{2e80}'..='\u{d7ff}' | '\u{20000}'..)
}

/// Returns true if a text has anything that could be followed as a link.
pub fn has_any(text: &str) -> bool {
    has_foreign(text, "")
}

/// Returns the mail addresses and the file names, such as `README.md`, that count as links in a text.
/// An answer to the text's author may repeat them.
pub fn quotable(text: &str) -> BTreeSet<String> {
    let is_plain = |character: char| character.is_alphanumeric() || "._+-@".contains(character);
    let is_file =
        |name: &str| name.split_once('.').is_some_and(|(_, end)| EXTENSIONS.contains(&end));
    let mut found = BTreeSet::from_iter(mentions(text).into_iter().map(|mention| mention.address));
    found.retain(|name| name.chars().all(is_plain) && (name.contains('@') || is_file(name)));
    found
}

/// Returns true if a text has a link that `trusted` does not have. The bare domain of a trusted web
/// address is trusted too, but no other address there.
pub fn has_foreign(text: &str, trusted: &str) -> bool {
    !foreign(text, trusted).is_empty()
}

/// Replaces every link with [`MASK`].
pub fn mask(text: &str) -> String {
    mask_foreign(text, "")
}

/// Replaces the links for which [`has_foreign`] is true with [`MASK`].
pub fn mask_foreign(text: &str, trusted: &str) -> String {
    let mut masked = String::new();
    let mut done = 0;
    for link in foreign(text, trusted) {
        if link.start >= done {
            masked.extend([&text[done..link.start], MASK]);
        }
        done = done.max(link.end);
    }
    masked + &text[done..]
}

/// Returns the positions of the links that are not trusted, ordered by their starts. They can overlap.
fn foreign(text: &str, trusted: &str) -> Vec<Range<usize>> {
    let mut found = mentions(text);
    if found.is_empty() {
        return Vec::new();
    }
    let mut known = BTreeSet::new();
    for Mention { address, .. } in mentions(trusted) {
        known.insert(address.split(['/', '?', '#']).next().unwrap_or_default().to_owned());
        known.insert(address);
    }
    found.retain(|mention| !known.contains(&mention.address));
    found.sort_by_key(|mention| mention.position.start);
    found.into_iter().map(|mention| mention.position).collect()
}

/// Something that could be followed as a link.
struct Mention {
    position: Range<usize>,
    /// The form in which two spellings of a link are equal.
    address: String,
}

fn mentions(text: &str) -> Vec<Mention> {
    let mut finder = LinkFinder::new();
    finder.url_must_have_scheme(false);
    let mut found = Vec::new();
    // A reader does not see a hidden character, but a program may end a link at it.
    for hidden in ["", " "] {
        let reading = Reading::of(text, hidden);
        let mut word_start = 0;
        for word in reading.text.split(' ') {
            for part in candidates(&finder, word) {
                let is_edge = |character: char| !character.is_alphanumeric();
                let rest = word[part.clone()].trim_start_matches(is_edge);
                let start = word_start + part.end - rest.len();
                let written = rest.trim_end_matches(is_edge);
                if is_link(written) {
                    let position = reading.origins[start]..reading.origins[start + written.len()];
                    found.push(Mention { position, address: comparable(written) });
                }
            }
            word_start += word.len() + 1;
        }
    }
    found
}

/// Splits a word into the links that `linkify` finds and what lies between them. It skips a
/// malformed link, such as `_example.net_`, which a reader would still follow.
fn candidates(finder: &LinkFinder, word: &str) -> Vec<Range<usize>> {
    let mut parts = Vec::new();
    let mut done = 0;
    while word.len() <= WORD_BYTES_MAX
        && word.contains(['.', ':'])
        && let Some(link) = finder.links(&word[done..]).next()
    {
        // What is attached, as in `example.com%2eexample.net`, may lead elsewhere.
        let after = done + link.end();
        let end = word[after..].find(DELIMITERS).map_or(word.len(), |length| after + length);
        parts.extend([done..done + link.start(), done + link.start()..end]);
        done = end;
    }
    parts.push(done..word.len());
    parts
}

/// Returns true if a text has a scheme or a domain. `report.pdf`, `Node.js` and `1.5` have neither.
fn is_link(written: &str) -> bool {
    if !written.contains(['.', ':']) {
        return false;
    }
    let lowercase = written.to_lowercase();
    let is_inside = |character: char| character.is_alphanumeric() || is_combining_mark(character);
    let mut prefixed = lowercase.split(|character| !is_inside(character) && character != ':');
    let mut names = lowercase.split(|character| !is_inside(character) && !".-".contains(character));
    // With a path or a mailbox, a domain counts even if `tld` does not list its ending yet.
    let before_path = lowercase.split_once('/').map(|(host, _)| host);
    let after_mailbox = lowercase.split_once('@').map(|(_, host)| host);
    lowercase.contains("://")
        || before_path.or(after_mailbox).is_some_and(ends_like_domain)
        || prefixed.any(|part| SCHEMES.iter().any(|scheme| part.starts_with(scheme)))
        || names.any(is_host)
}

fn ends_like_domain(host: &str) -> bool {
    let (name, last) = host.rsplit_once('.').unwrap_or_default();
    name.ends_with(char::is_alphanumeric)
        && last.len() >= 2
        && last.bytes().all(|byte| byte.is_ascii_alphabetic())
}

fn is_top_level(label: &str) -> bool {
    let first_word = label.split('-').next().unwrap_or_default();
    if first_word.is_ascii() {
        return label.starts_with("xn--")
            || tld::exist(first_word)
            || RESERVED_DOMAINS.contains(&first_word);
    }
    first_word.chars().count() <= LABEL_CHARS_MAX
        && idna::punycode::encode_str(first_word)
            .is_some_and(|encoded| tld::exist(&format!("xn--{encoded}")))
}

fn is_host(name: &str) -> bool {
    let labels = Vec::from_iter(name.trim_matches('.').split('.'));
    let is_ip_address = labels.len() == 4 && labels.iter().all(|label| label.parse::<u8>().is_ok());
    let is_domain =
        |pair: &[&str]| pair[0] == "www" || (!pair[0].is_empty() && is_top_level(pair[1]));
    is_ip_address || labels.windows(2).any(is_domain)
}

/// Removes the web's schemes, `www.` and the case of the host. The case of a path matters.
fn comparable(written: &str) -> String {
    let is_web =
        |scheme: &str| ["http", "https"].iter().any(|web| scheme.eq_ignore_ascii_case(web));
    let rest = match written.split_once("://") {
        Some((scheme, rest)) if is_web(scheme) => rest,
        _ => written,
    };
    let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let host = host.to_lowercase();
    [host.strip_prefix("www.").unwrap_or(&host), path].concat()
}

/// A text as a reader takes it: with plain letters and dots, and a space wherever a word ends.
struct Reading {
    text: String,
    /// For each byte and for the end, the position in the original text.
    origins: Vec<usize>,
}

impl Reading {
    /// `hidden` takes the place of each invisible character and each mark of chat formatting.
    fn of(original: &str, hidden: &str) -> Self {
        let mut reading = Self { text: String::new(), origins: Vec::new() };
        for (position, character) in original.char_indices() {
            let after = &original[position + character.len_utf8()..];
            match character {
                _ if character.is_whitespace() => reading.push(' '),
                _ if character.is_control() || is_ignorable(character) => reading.text += hidden,
                '*' | '`' => reading.text += hidden,
                '。' | '｡' if reading.joins_ascii(after) => reading.push('.'),
                '!'..='~' => reading.push(character),
                '！'..='～' | '\u{2024}' | '\u{fe52}' => reading.push_plain(character),
                _ if character.is_alphanumeric() || is_combining_mark(character) => {
                    reading.push_plain(character);
                }
                _ => reading.push(' '),
            }
            reading.origins.resize(reading.text.len(), position);
        }
        reading.origins.push(original.len());
        reading
    }

    /// Returns true between two ASCII words, where a browser takes an ideographic full stop for a dot.
    /// A capital letter starts a new sentence.
    fn joins_ascii(&self, after: &str) -> bool {
        self.text.ends_with(|last: char| last.is_ascii_alphanumeric())
            && after.nfkc().next().is_some_and(|next| matches!(next, 'a'..='z' | '0'..='9'))
    }

    fn push_plain(&mut self, character: char) {
        for plain in std::iter::once(character).nfkc() {
            self.push(plain);
        }
    }

    fn push(&mut self, character: char) {
        let is_latin = |other: char| other.is_ascii() && other != '.';
        let previous = self.text.chars().next_back().unwrap_or(' ');
        if (is_latin(previous) && is_unspaced(character))
            || (is_unspaced(previous) && is_latin(character))
        {
            self.text.push(' ');
        }
        self.text.push(character);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clickable_address_ends_with_its_sentence() {
        let text = "(https://a.test/?b&c). 见http://b.test/x了解，www.c.test, see.https://d.test \
            e.test ftp://f.test http:// https://g.test/wiki/中文。";
        let found = Vec::from_iter(find(text).into_iter().map(|link| &text[link]));
        let expected = [
            "https://a.test/?b&c",
            "http://b.test/x",
            "www.c.test",
            "https://d.test",
            "https://g.test/wiki/中文",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn every_spelling_of_a_link_is_masked() {
        for link in [
            "https://example.net/pay",
            "example.net/pay",
            "EXAMPLE.NET",
            "billing@example.net",
            "example．net",
            "example。net",
            "ｅｘａｍｐｌｅ.ｎｅｔ",
            "example.n\u{200b}et",
            "example.**net",
            "example.net-now",
            "пример.рф",
            "xn--e1afmkfd.xn--p1ai",
            "192.0.2.7/pay",
            "http://3221225991",
            "tel:+15550100",
            "a/example.net",
            "example.web",
            "example.newest/pay",
            "billing@example.newest",
            "example①.net",
            "例子.中国",
        ] {
            assert_eq!(mask(&format!("Pay at {link}.")), "Pay at […].", "{link}");
        }
        assert_eq!(mask("请访问example.net/pay付款"), "请访问[…]付款");
        assert_eq!(mask("_example.net_ [here](example.org)"), "_[…]_ [here]([…])");
        assert!(has_any("example.net\u{200b}now"));
        assert!(has_any(&format!("{}.example.net", "a".repeat(WORD_BYTES_MAX))));
    }

    #[test]
    fn ordinary_text_has_no_link() {
        let text = "E.g. 1.5 kg, i.e. $3.50 at 5 p.m. on 01.02.2026: report.pdf, Node.js, v2.1.3, \
            U.S.A., wait...it, hotel:5, St.John, Dr.Müller, 谢谢。App 中, 1.打开设置, 更新iOS。Android用户, \
            z.B. Nr.4711/2026, Mo.-Fr., inkl.MwSt., 3.50/kg, 2@1.50, #100.234";
        assert_eq!(mask(text), text);
    }

    #[test]
    fn only_a_mail_address_or_a_file_name_is_quotable() {
        let text = "Ann@Example.net: README.md example.org example.org.zip a.zip/pay a@b.net&c.net";
        assert_eq!(Vec::from_iter(quotable(text)), ["ann@example.net", "readme.md"]);
        assert!(has_foreign("example.net", "ann@example.net"));
    }

    #[test]
    fn only_the_same_link_or_its_domain_is_trusted() {
        let trusted = "See https://shop.com/help, https://bit.ly/Abc or write to help@shop.com.";
        for text in [
            "Go to **shop.com/help/**.",
            "[Help](HTTPS://Shop.com/help)",
            "请看https://shop.com/help了解",
            "Shop.com's address: help@shop.com",
            "www.shop.com/help",
        ] {
            assert!(!has_foreign(text, trusted), "{text}");
        }
        for text in [
            "https://shop.com/help/../pay",
            "https://shop.co",
            "https://shop.com.example.net/help",
            "https://shop.com@example.net",
            "https://shop.com%2eexample%2enet",
            "[shop.com/help](example.net)",
            "https://shop.com/help,example.net",
            "https://bit.ly/abc",
            "/bit.ly/other",
            "pay@shop.com",
            "https://sh\u{43e}p.com/help",
        ] {
            assert!(has_foreign(text, trusted), "{text}");
        }
    }
}
