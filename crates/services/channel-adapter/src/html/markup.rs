//! Converts plain text to HTML.

use super::{QUOTED, push_escaped};
use crate::formatting::{self, Style, Token};

/// Returns a message's text as safe HTML, with its line breaks, its chat formatting, and a link for
/// each web address.
pub fn from_text(text: &str) -> String {
    let element = |style: Style| match style {
        Style::Bold => "b",
        Style::Italic => "i",
        Style::Strike => "s",
        Style::Code => "code",
    };
    let mut html = String::new();
    for token in formatting::parse(text) {
        match token {
            Token::Text(part) => push_text(&mut html, part),
            Token::Start(style) => html.extend(["<", element(style), ">"]),
            Token::End(style) => html.extend(["</", element(style), ">"]),
        }
    }
    html
}

/// Converts a mail's text like [`from_text`], but leaves the marks of chat formatting as they are.
/// What follows the first `new_bytes` is its history, and goes inside `<div class="quoted">`.
pub fn from_mail_text(text: &str, new_bytes: usize) -> String {
    let (new, history) = text.split_at(text.floor_char_boundary(new_bytes));
    let mut html = String::new();
    push_text(&mut html, new);
    if !history.trim().is_empty() {
        html.push_str(QUOTED);
        push_text(&mut html, history.trim());
        html.push_str("</div>");
    }
    html
}

fn push_text(html: &mut String, text: &str) {
    let mut rest = text;
    let mut previous = '\0';
    let mut links = types::text::links::find(text).into_iter().peekable();
    while let Some(character) = rest.chars().next() {
        let link =
            links.next_if(|link| link.start == text.len() - rest.len()).map(|link| link.len());
        let (piece, after) = rest.split_at(link.unwrap_or(character.len_utf8()));
        match character {
            _ if link.is_some() => push_link(html, piece),
            '\n' => html.push_str("<br>"),
            ' ' if matches!(previous, ' ' | '\n') => html.push_str("&nbsp;"),
            '\t' => html.push_str("&emsp;"),
            _ if character.is_control() => {}
            _ => push_escaped(html, piece),
        }
        previous = character;
        rest = after;
    }
}

fn push_link(html: &mut String, address: &str) {
    html.push_str("<a href=\"");
    if address.starts_with("www.") {
        html.push_str("https://");
    }
    push_escaped(html, address);
    html.push_str("\" rel=\"noopener noreferrer\">");
    push_escaped(html, address);
    html.push_str("</a>");
}
