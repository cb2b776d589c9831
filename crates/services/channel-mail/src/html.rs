//! Converts HTML to plain text.
//!
//! Scripts, styles and images are dropped. A link's target follows its text, and the lines of a
//! `blockquote` start with `>`. No tree is built, so nesting costs nothing.

use html5gum::{DefaultEmitter, StartTag, Token, Tokenizer};

use crate::one_line;

const QUOTE_DEPTH_MAX: usize = 4;
const LINK_CHARS_MAX: usize = 2000;

/// Returns the text of an HTML document.
pub(crate) fn to_text(html: &str) -> String {
    let mut emitter = DefaultEmitter::default();
    emitter.naively_switch_states(true);
    let mut writer = Writer::default();
    for token in Tokenizer::new_with_emitter(html, emitter).flatten() {
        match token {
            Token::StartTag(tag) => writer.open(&tag),
            Token::EndTag(tag) => writer.close(&tag.name),
            Token::String(text) if !writer.is_hidden => {
                writer.write(&String::from_utf8_lossy(&text))
            }
            _ => {}
        }
    }
    writer.end_link();
    writer.text
}

#[derive(Default)]
struct Writer {
    text: String,
    /// The line breaks to write before the next character, at most two.
    breaks: usize,
    needs_space: bool,
    quote_depth: usize,
    is_preformatted: bool,
    is_hidden: bool,
    /// The target of the open link, and the offset of its text.
    link: Option<(String, usize)>,
}

impl Writer {
    fn open(&mut self, tag: &StartTag<()>) {
        self.separate(&tag.name);
        match tag.name.as_slice() {
            name if is_hidden(name) => self.is_hidden = true,
            b"br" => self.breaks = (self.breaks + 1).min(2),
            b"blockquote" => self.quote_depth += 1,
            b"pre" => self.is_preformatted = true,
            b"li" => self.write("- "),
            b"a" => {
                self.end_link();
                let target = tag.attributes.get(b"href".as_slice());
                let target =
                    target.map(|bytes| one_line(&String::from_utf8_lossy(bytes), LINK_CHARS_MAX));
                self.link = target.map(|target| (target, self.text.len()));
            }
            _ => {}
        }
    }

    fn close(&mut self, name: &[u8]) {
        self.separate(name);
        match name {
            name if is_hidden(name) => self.is_hidden = false,
            b"blockquote" => self.quote_depth = self.quote_depth.saturating_sub(1),
            b"pre" => self.is_preformatted = false,
            b"a" => self.end_link(),
            _ => {}
        }
    }

    /// Separates an element from the text around it.
    fn separate(&mut self, name: &[u8]) {
        match name {
            b"p" | b"blockquote" | b"hr" | [b'h', b'1'..=b'6'] => self.breaks = 2,
            b"div" | b"tr" | b"li" | b"ul" | b"ol" | b"dt" | b"dd" | b"table" | b"pre"
            | b"section" | b"article" | b"header" | b"footer" => self.breaks = self.breaks.max(1),
            b"td" | b"th" => self.needs_space = true,
            _ => {}
        }
    }

    fn end_link(&mut self) {
        let Some((target, start)) = self.link.take() else {
            return;
        };
        let Some((scheme, rest)) = target.split_once(':') else {
            return;
        };
        let is_safe = matches!(&*scheme.to_ascii_lowercase(), "http" | "https" | "mailto" | "tel");
        let label = self.text[start..].trim_start_matches(['>', ' ', '\n']).trim_end_matches('/');
        if is_safe && label != target.trim_end_matches('/') && label != rest.trim_matches('/') {
            self.write(&format!(" ({target})"));
        }
    }

    fn write(&mut self, text: &str) {
        for character in text.chars() {
            if character == '\n' && self.is_preformatted {
                self.breaks = (self.breaks + 1).min(2);
            } else if character.is_whitespace() {
                self.needs_space = true;
            } else {
                if self.breaks > 0 || self.text.is_empty() {
                    if !self.text.is_empty() {
                        self.text.push_str(&"\n\n"[..self.breaks]);
                    }
                    self.text.push_str(&"> ".repeat(self.quote_depth.min(QUOTE_DEPTH_MAX)));
                } else if self.needs_space {
                    self.text.push(' ');
                }
                (self.breaks, self.needs_space) = (0, false);
                self.text.push(character);
            }
        }
    }
}

/// Returns true for the elements whose content is not shown. The tokenizer reads it as raw text.
fn is_hidden(name: &[u8]) -> bool {
    matches!(
        name,
        b"script" | b"style" | b"title" | b"iframe" | b"noembed" | b"noframes" | b"noscript"
    )
}
