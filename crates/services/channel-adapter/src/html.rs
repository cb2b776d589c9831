//! Sanitizes the HTML of mail, and converts between HTML and plain text.
//!
//! `balance` rewrites HTML so that it is cheap to parse, and ammonia then applies `policy` to it.
//! `text` converts HTML to text with the help of `notation`, and `markup` converts text to HTML.
//!
//! Invariant: every function takes linear time and constant stack for any input. Call them on the
//! compute pool if the input can be large.

mod balance;
#[cfg(test)]
mod html_test;
mod markup;
mod notation;
mod policy;
mod text;

use html5gum::{DefaultEmitter, Token, Tokenizer};

use balance::History;
pub use markup::{from_mail_text, from_text};
pub use text::{to_text, to_text_part};

/// The start tag of the element around a mail's quoted history.
const QUOTED: &str = r#"<div class="quoted">"#;

/// Returns a fragment of HTML that runs nothing, and loads nothing but the images of `img` elements.
///
/// It keeps text, tables, lists, links, `<div class="quoted">`, inline styles that neither load nor
/// position anything, and images that are remote, embedded or have a `cid:` address. HTML that is
/// nested more than 400 levels deep, or is otherwise too expensive to parse, keeps only its text.
pub fn sanitize(html: &str) -> String {
    match balance::balance(html, History::AsMarked) {
        Some(balanced) => policy::apply(&balanced),
        None => from_mail_text(&to_text(html), usize::MAX),
    }
}

/// Sanitizes what staff have written like [`sanitize`], and gives lines to each table that has at
/// most a direction. An editor draws them with a style sheet, which the recipient does not have.
pub fn sanitize_written(html: &str) -> String {
    const LINES: &str = concat!(
        r#"border="1" cellpadding="6" cellspacing="0" "#,
        r#"style="border-collapse:collapse;border:1px solid #999""#
    );
    let mut ruled = html.to_owned();
    for start in ["<table", r#"<table dir="rtl""#] {
        ruled = ruled.replace(&format!("{start}>"), &format!("{start} {LINES}>"));
    }
    sanitize(&ruled)
}

/// Sanitizes a mail like [`sanitize`], and puts its history inside `<div class="quoted">`.
///
/// The history is what follows the first `new_bytes` of the mail's [`to_text`]. Any such element
/// that the mail came with loses its class, because the sender may have answered inside it.
pub fn sanitize_mail(html: &str, new_bytes: usize) -> String {
    let history = text::first_token_after(html, new_bytes).map_or(History::Absent, History::From);
    match balance::balance(html, history) {
        Some(balanced) => policy::apply(&balanced),
        None => from_mail_text(&to_text(html), new_bytes),
    }
}

/// Joins documents, each on a new line. The result is not sanitized.
///
/// A comment, a tag or an element that one document leaves open does not reach into the next.
pub fn join(documents: &[String]) -> String {
    let Some((last, earlier)) = documents.split_last() else {
        return String::new();
    };
    let mut joined = String::new();
    for html in earlier {
        let closed = balance::balance(html, History::AsMarked)
            .unwrap_or_else(|| from_mail_text(&to_text(html), usize::MAX));
        // An empty block ends the line, and adds no space if the document has ended it already.
        joined.extend([closed.as_str(), "<div></div>"]);
    }
    joined.push_str(last);
    joined
}

/// Returns the tags and the text of `html`, without the elements whose content is never shown.
fn tokens(html: &str) -> impl Iterator<Item = Token> {
    let (head, rest) = html.split_at(end_of_open_title(html).unwrap_or(html.len()));
    shown_tokens(head).chain(shown_tokens(rest))
}

/// Returns the offset of the tag after a `title` that has no end tag, and would hide all the rest.
fn end_of_open_title(html: &str) -> Option<usize> {
    let lowercase = html.to_ascii_lowercase();
    let closed = lowercase.rfind("</title").unwrap_or(0);
    let inside = closed + lowercase[closed..].find("<title")? + 1;
    Some(inside + lowercase[inside..].find('<')?)
}

fn shown_tokens(html: &str) -> impl Iterator<Item = Token> {
    let mut emitter = DefaultEmitter::default();
    emitter.naively_switch_states(true);
    let mut is_hidden = false;
    Tokenizer::new_with_emitter(html, emitter).flatten().filter(move |token| match token {
        Token::StartTag(tag) => {
            // The tokenizer reads their content as text, so the next tag is their end tag.
            is_hidden = matches!(
                tag.name.as_slice(),
                b"script" | b"style" | b"title" | b"iframe" | b"noembed" | b"noscript"
            );
            !is_hidden
        }
        Token::EndTag(_) => !std::mem::take(&mut is_hidden),
        Token::String(_) => !is_hidden,
        _ => false,
    })
}

/// Returns the value of a tag's attribute without the spaces around it.
fn attribute(tag: &html5gum::StartTag<()>, name: &str) -> Option<String> {
    let value = tag.attributes.get(name.as_bytes())?;
    Some(String::from_utf8_lossy(value.as_slice()).trim().to_owned())
}

/// Appends `text` in a form that is safe in an element, and in an attribute with double quotes.
fn push_escaped(html: &mut String, text: &str) {
    for character in text.chars() {
        match character {
            '&' => html.push_str("&amp;"),
            '<' => html.push_str("&lt;"),
            '>' => html.push_str("&gt;"),
            '"' => html.push_str("&quot;"),
            _ => html.push(character),
        }
    }
}
