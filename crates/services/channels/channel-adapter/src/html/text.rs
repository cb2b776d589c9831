//! Converts HTML to plain text. No tree is built, so nesting costs nothing.

use html5gum::{StartTag, Token};

use super::{attribute, policy, tokens};

const QUOTE_DEPTH_MAX: usize = 4;
const LINK_BYTES_MAX: usize = 2000;

/// Returns the text of any HTML, without scripts, styles and images.
///
/// A link's target follows its text, and the lines of a `blockquote` start with `>`. Each row of a
/// table starts a line, and `|` separates its cells.
pub fn to_text(html: &str) -> String {
    let mut writer = Writer::default();
    for token in tokens(html) {
        writer.push(&token);
    }
    writer.end_link();
    writer.text
}

/// Finds the text that follows the first `bytes` of [`to_text`], and returns the index of its first
/// token. The start tags directly in front of it belong to it, unless they are images.
pub(super) fn first_token_after(html: &str, bytes: usize) -> Option<usize> {
    let mut writer = Writer::default();
    let mut first = 0;
    for (index, token) in tokens(html).enumerate() {
        let length = writer.text.len();
        writer.push(&token);
        let has_written = writer.text.len() > length;
        if has_written && length >= bytes {
            return Some(first);
        }
        let is_image = matches!(&token, Token::StartTag(tag) if tag.name.as_slice() == b"img");
        if has_written || is_image || matches!(token, Token::EndTag(_)) {
            first = index + 1;
        }
    }
    None
}

/// What to write before the next visible character.
#[derive(Default)]
struct Gap {
    /// The line breaks, at most two.
    breaks: usize,
    has_space: bool,
    /// The cells that have started since the last text of the row. They replace the line breaks.
    cells: usize,
    starts_cell: bool,
    starts_item: bool,
}

#[derive(Default)]
struct Writer {
    text: String,
    gap: Gap,
    row_has_text: bool,
    /// The depth of quotation inside each open `blockquote`.
    quote_depths: Vec<usize>,
    is_preformatted: bool,
    /// The target of the open link, and the offset of its text.
    link: Option<(String, usize)>,
}

impl Writer {
    fn push(&mut self, token: &Token) {
        match token {
            Token::StartTag(tag) => self.open(tag),
            Token::EndTag(tag) => self.close(&tag.name),
            Token::String(text) => self.write(&String::from_utf8_lossy(text)),
            _ => {}
        }
    }

    fn open(&mut self, tag: &StartTag<()>) {
        self.separate(&tag.name);
        match tag.name.as_slice() {
            b"br" => self.gap.breaks = (self.gap.breaks + 1).min(2),
            b"blockquote" => {
                // Gmail indents text with a `blockquote` that has this margin.
                let is_indent = attribute(tag, "style").is_some_and(|css| css.contains(" 40px"));
                let depth = self.quote_depth() + usize::from(!is_indent);
                self.quote_depths.push(depth.min(QUOTE_DEPTH_MAX));
            }
            b"pre" => self.is_preformatted = true,
            b"li" => self.gap.starts_item = true,
            b"td" | b"th" => {
                self.gap.cells += usize::from(self.row_has_text);
                self.gap.starts_cell = true;
            }
            b"a" => {
                self.end_link();
                let target = attribute(tag, "href")
                    .filter(|target| target.len() <= LINK_BYTES_MAX && policy::is_link(target));
                self.link = target.map(|target| (target, self.text.len()));
            }
            _ => {}
        }
    }

    fn close(&mut self, name: &[u8]) {
        self.separate(name);
        match name {
            b"blockquote" => self.quote_depths.truncate(self.quote_depths.len().saturating_sub(1)),
            b"pre" => self.is_preformatted = false,
            b"li" => self.gap.starts_item = false,
            b"a" => self.end_link(),
            _ => {}
        }
    }

    fn quote_depth(&self) -> usize {
        self.quote_depths.last().copied().unwrap_or(0)
    }

    /// Separates an element from the text around it.
    fn separate(&mut self, name: &[u8]) {
        match name {
            b"p" | b"blockquote" | b"hr" | [b'h', b'1'..=b'6'] => self.gap.breaks = 2,
            b"div" | b"li" | b"ul" | b"ol" | b"dt" | b"dd" | b"pre" | b"section" | b"article"
            | b"header" | b"footer" | b"address" | b"center" => {
                self.gap.breaks = self.gap.breaks.max(1);
            }
            b"table" | b"tr" => {
                self.gap = Gap { breaks: 1, ..Gap::default() };
                self.row_has_text = false;
            }
            _ => {}
        }
    }

    fn end_link(&mut self) {
        let Some((target, start)) = self.link.take() else {
            return;
        };
        let label = self.text[start..].trim_start_matches(['>', '|', '-', ' ', '\n']);
        let label = label.trim_end_matches('/');
        let without_scheme = target.split_once(':').map_or("", |(_, rest)| rest.trim_matches('/'));
        if !["", target.trim_end_matches('/'), without_scheme].contains(&label) {
            self.write(&format!(" ({target})"));
        }
    }

    fn write(&mut self, text: &str) {
        for character in text.chars() {
            let is_blank = character.is_whitespace() || character.is_control();
            if self.is_preformatted && character == '\n' {
                self.gap.breaks = (self.gap.breaks + 1).min(2);
            } else if is_blank && !(self.is_preformatted && character == ' ') {
                self.gap.has_space = true;
            } else {
                self.write_gap();
                self.text.push(character);
                self.row_has_text = true;
            }
        }
    }

    fn write_gap(&mut self) {
        let gap = std::mem::take(&mut self.gap);
        if gap.cells > 0 {
            self.text.push_str(&" |".repeat(gap.cells));
            self.text.push(' ');
        } else if gap.breaks > 0 || self.text.is_empty() {
            if !self.text.is_empty() {
                self.text.push_str(if gap.breaks == 1 || gap.starts_cell { "\n" } else { "\n\n" });
            }
            let marks = "> ".repeat(self.quote_depth());
            self.text.push_str(&marks);
        } else if gap.has_space {
            self.text.push(' ');
        }
        if gap.starts_item {
            self.text.push_str("- ");
        }
    }
}
