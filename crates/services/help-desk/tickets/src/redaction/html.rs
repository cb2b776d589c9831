//! Removes secrets from HTML that a sanitizer or a browser has serialized.
//!
//! Such HTML quotes every attribute with `"`, and has no comments or scripts. A secret can span several
//! elements. Their tags stay, so the result is as balanced and as safe as the input.

use std::ops::Range;

use kit::redaction::{MARK, Secrets};

/// The elements that do not separate the words around them.
const INLINE: [&str; 15] = [
    "a", "b", "big", "code", "del", "em", "font", "i", "s", "small", "span", "strong", "sub",
    "sup", "u",
];
/// The attributes that can hold what a person has typed.
const TEXT_ATTRIBUTES: [&str; 3] = [" alt=", " href=", " title="];
const ESCAPES: [(&str, char); 9] = [
    ("&amp;", '&'),
    ("&lt;", '<'),
    ("&gt;", '>'),
    ("&quot;", '"'),
    ("&#39;", '\''),
    ("&#x27;", '\''),
    ("&nbsp;", ' '),
    ("&emsp;", ' '),
    ("%20", ' '),
];

/// Splits HTML into tags and the texts between them, each with its offset.
fn pieces(html: &str) -> impl Iterator<Item = (usize, &str)> + Clone {
    let mut offset = 0;
    std::iter::from_fn(move || {
        let rest = &html[offset..];
        let length = if rest.starts_with('<') { tag_length(rest) } else { rest.find('<') };
        let piece = &rest[..length.unwrap_or(rest.len())];
        offset += piece.len();
        (!piece.is_empty()).then_some((offset - piece.len(), piece))
    })
}

fn tag_length(html: &str) -> Option<usize> {
    let mut is_quoted = false;
    let end = html.bytes().position(|byte| {
        is_quoted ^= byte == b'"';
        byte == b'>' && !is_quoted
    });
    end.map(|end| end + 1)
}

fn is_inline(tag: &str) -> bool {
    let name = tag.trim_start_matches(['<', '/']).split([' ', '>']).next();
    name.is_some_and(|name| INLINE.contains(&name))
}

/// Returns the characters of a text that starts at `offset`, with their escapes resolved. Only an
/// address has escapes with `%`.
fn unescaped(
    text: &str,
    offset: usize,
    is_address: bool,
) -> impl Iterator<Item = (Range<usize>, char)> + Clone {
    let mut at = 0;
    std::iter::from_fn(move || {
        let rest = &text[at..];
        let first = rest.chars().next()?;
        let escapes = if first == '&' || (is_address && first == '%') { &ESCAPES[..] } else { &[] };
        let escape = escapes.iter().find(|(escape, _)| rest.starts_with(escape));
        let (length, character) =
            escape.map_or((first.len_utf8(), first), |(escape, meant)| (escape.len(), *meant));
        at += length;
        Some((offset + at - length..offset + at, character))
    })
}

/// Returns what a reader sees. A tag that separates words counts as a space.
fn visible(html: &str) -> impl Iterator<Item = (Range<usize>, char)> + Clone {
    pieces(html).flat_map(|(offset, piece)| {
        let is_tag = piece.starts_with('<');
        let space = (is_tag && !is_inline(piece)).then_some((offset..offset + piece.len(), ' '));
        unescaped(if is_tag { "" } else { piece }, offset, false).chain(space)
    })
}

/// Replaces the text in each range with the mark, and keeps the tags in it.
fn replace(html: &str, ranges: Vec<Range<usize>>) -> String {
    let mut masked = String::new();
    let mut copied = 0;
    for range in ranges {
        masked.extend([&html[copied..range.start], MARK]);
        copied = range.end;
        let inside = pieces(&html[range]).map(|(_, piece)| piece);
        masked.extend(inside.filter(|piece| piece.starts_with('<')));
    }
    masked + &html[copied..]
}

/// Splits a tag at its quotes. A part comes with true if it is the value of a text attribute.
fn tag_parts(tag: &str) -> impl Iterator<Item = (&str, bool)> {
    let mut before = "";
    tag.split('"').enumerate().map(move |(position, part)| {
        let is_text =
            position % 2 == 1 && TEXT_ATTRIBUTES.iter().any(|name| before.ends_with(name));
        before = part;
        (part, is_text)
    })
}

/// Returns all that [`mask`] searches: the visible text, and then each link and caption after a mark.
pub(crate) fn text(html: &str) -> String {
    let mut text = String::from_iter(visible(html).map(|(_, character)| character));
    let tags = pieces(html).filter(|(_, piece)| piece.starts_with('<'));
    for (value, _) in tags.flat_map(|(_, tag)| tag_parts(tag)).filter(|(_, is_text)| *is_text) {
        text.push_str(MARK);
        text.extend(unescaped(value, 0, true).map(|(_, character)| character));
    }
    text
}

fn mask_attributes(tag: &str, secrets: &Secrets, masked: &mut String) {
    for (position, (part, is_text)) in tag_parts(tag).enumerate() {
        if position > 0 {
            masked.push('"');
        }
        if is_text {
            masked.push_str(&replace(part, secrets.find(unescaped(part, 0, true))));
        } else {
            masked.push_str(part);
        }
    }
}

/// Returns `html` with the mark in place of each secret in its text, its links and its captions.
pub(crate) fn mask(html: &str, secrets: &Secrets) -> String {
    let html = replace(html, secrets.find(visible(html)));
    let mut masked = String::new();
    for (_, piece) in pieces(&html) {
        if piece.starts_with('<') {
            mask_attributes(piece, secrets, &mut masked);
        } else {
            masked.push_str(piece);
        }
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(secret: &str, html: &str) -> String {
        mask(html, &Secrets::new(&[secret.to_owned()]))
    }

    #[test]
    fn secret_is_removed_across_tags_and_escapes_and_from_links() {
        let html = r#"<a href="tel:4111%201111" title="a>b">41<b>11</b>&nbsp;<br>&gt; 1111</a>, ä"#;
        let expected = r#"<a href="tel:███" title="a>b">███<b></b><br></a>, ä"#;
        assert_eq!(masked("4111 1111", html), expected);
        assert_eq!(masked("p&ss<w0rd", "<p>p&amp;ss&lt;w0rd</p>"), "<p>███</p>");
    }

    #[test]
    fn short_secret_is_found_in_a_cell_and_never_in_markup() {
        let html = r#"<td style="width:123px">123</td><td>456</td>"#;
        assert_eq!(masked("123", html), r#"<td style="width:123px">███</td><td>456</td>"#);
    }

    #[test]
    fn broken_markup_without_a_secret_is_unchanged() {
        for html in ["", "<", "a<b \"", "&am", "<a href=\"x", "><\">"] {
            assert_eq!(masked("secret", html), html);
        }
    }
}
