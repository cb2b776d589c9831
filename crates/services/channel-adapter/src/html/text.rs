//! Converts HTML to plain text. No tree is built, so nesting costs nothing.

use html5gum::{StartTag, Token};

use super::{attribute, notation, policy, tokens};

const QUOTE_DEPTH_MAX: usize = 4;
const LINK_BYTES_MAX: usize = 2000;
const LIST_DEPTH_MAX: usize = 6;
const COLUMN_SPAN_MAX: usize = 12;
/// The number of a table's columns in which a cell can span rows.
const SPANNING_COLUMNS_MAX: usize = 32;
/// What stands on both sides of struck text, as in chat formatting.
const STRIKE_MARK: &str = "~~";

/// Returns the text of any HTML, without scripts, styles and images.
///
/// A link's target follows its text, and the lines of a `blockquote` start with `>`. Each row of a
/// table starts a line, and `|` separates its cells. Lists keep their numbers and their levels, and
/// struck text is between `~~` marks.
pub fn to_text(html: &str) -> String {
    Writer::default().convert(html)
}

/// Like [`to_text`], for a recipient who sees nothing else of a mail.
///
/// An image is its description in square brackets. In a table with lines, each row is one line, and
/// each cell stays in its column. Other tables only arrange a page.
pub fn to_text_part(html: &str) -> String {
    Writer { is_text_part: true, ..Writer::default() }.convert(html)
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
    /// The columns since the row's last text, which replace the line breaks, or since its start.
    cells: usize,
    starts_cell: bool,
    /// The indentation and the marker of the list item that starts.
    item: Option<String>,
}

/// An open list.
struct List {
    /// The number of the next item, unless the list has bullets.
    next: Option<i32>,
    /// Its `type` attribute.
    style: String,
}

/// The place of the latest cell in a table with lines.
#[derive(Default)]
struct Grid {
    /// For each column, how many rows are taken, starting with the current one.
    taken_rows: [usize; SPANNING_COLUMNS_MAX],
    column: usize,
    /// The first column after that cell.
    next_column: usize,
}

impl Grid {
    fn start_row(&mut self) {
        let taken_rows = self.taken_rows.map(|rows| rows.saturating_sub(1));
        *self = Self { taken_rows, ..Self::default() };
    }

    /// Places a cell, and returns its distance in columns from the previous one or the row's start.
    fn place(&mut self, columns: usize, rows: usize) -> usize {
        let following = self.taken_rows.iter().skip(self.next_column);
        let column = self.next_column + following.take_while(|taken| **taken > 0).count();
        for taken in self.taken_rows.iter_mut().skip(column).take(columns) {
            *taken = rows;
        }
        self.next_column = column + columns;
        column - std::mem::replace(&mut self.column, column)
    }
}

/// The outermost element that strikes its text through.
struct Strike {
    name: Vec<u8>,
    /// The number of open elements with this name, starting with that one.
    depth: usize,
    /// True if the current line has an opening mark.
    is_marked: bool,
}

fn is_struck(tag: &StartTag<()>) -> bool {
    let is_void = matches!(tag.name.as_slice(), b"br" | b"hr" | b"img" | b"col" | b"wbr");
    let style = attribute(tag, "style").unwrap_or_default().to_ascii_lowercase();
    matches!(tag.name.as_slice(), b"s" | b"strike" | b"del")
        || (style.contains("line-through") && !is_void)
}

fn number<T: std::str::FromStr>(tag: &StartTag<()>, name: &str) -> Option<T> {
    attribute(tag, name)?.parse().ok()
}

#[derive(Default)]
struct Writer {
    text: String,
    gap: Gap,
    row_has_text: bool,
    /// The depth of quotation inside each open `blockquote`.
    quote_depths: Vec<usize>,
    is_preformatted: bool,
    is_text_part: bool,
    /// The target of the open link.
    link: Option<String>,
    /// The offset of that link's text, once it has any.
    link_start: Option<usize>,
    /// True inside a superscript, and false inside a subscript.
    script: Option<bool>,
    /// The offset of that text, once there is any.
    script_start: Option<usize>,
    strike: Option<Strike>,
    lists: Vec<List>,
    /// The number of further columns that the latest cell spans.
    spanned_columns: usize,
    grid: Option<Grid>,
}

impl Writer {
    fn convert(mut self, html: &str) -> String {
        for token in tokens(html) {
            self.push(&token);
        }
        self.end_link();
        self.end_strike_mark();
        self.text
    }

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
        if let Some(strike) = &mut self.strike {
            strike.depth += usize::from(strike.name == tag.name.as_slice());
        } else if is_struck(tag) {
            self.strike = Some(Strike { name: tag.name.to_vec(), depth: 1, is_marked: false });
        }
        match tag.name.as_slice() {
            b"br" => self.gap.breaks = (self.gap.breaks + 1).min(2),
            b"blockquote" => {
                // Gmail indents text with a `blockquote` that has this margin.
                let is_indent = attribute(tag, "style").is_some_and(|css| css.contains(" 40px"));
                let depth = self.quote_depth() + usize::from(!is_indent);
                self.quote_depths.push(depth.min(QUOTE_DEPTH_MAX));
            }
            b"pre" => self.is_preformatted = true,
            b"ul" => self.lists.push(List { next: None, style: String::new() }),
            b"ol" => {
                let style = attribute(tag, "type").unwrap_or_default();
                self.lists.push(List { next: number(tag, "start").or(Some(1)), style });
            }
            b"li" => self.start_item(tag),
            b"sup" | b"sub" => {
                self.end_script();
                self.script = Some(tag.name.as_slice() == b"sup");
            }
            b"img" if self.is_text_part => {
                if let Some(name) = attribute(tag, "alt").filter(|name| !name.is_empty()) {
                    self.write(&format!("[{name}]"));
                }
            }
            b"table" => {
                let has_lines = number::<u32>(tag, "border").is_some_and(|width| width > 0);
                self.grid = (self.is_text_part && has_lines).then(Grid::default);
            }
            b"tr" => {
                if let Some(grid) = &mut self.grid {
                    grid.start_row();
                }
            }
            b"td" | b"th" => self.start_cell(tag),
            b"a" => {
                self.end_link();
                self.link = attribute(tag, "href")
                    .filter(|target| target.len() <= LINK_BYTES_MAX && policy::is_link(target));
            }
            _ => {}
        }
    }

    fn close(&mut self, name: &[u8]) {
        self.separate(name);
        match name {
            b"blockquote" => self.quote_depths.truncate(self.quote_depths.len().saturating_sub(1)),
            b"pre" => self.is_preformatted = false,
            b"table" => self.grid = None,
            b"li" => self.gap.item = None,
            b"ul" | b"ol" => self.lists.truncate(self.lists.len().saturating_sub(1)),
            b"sup" | b"sub" => self.end_script(),
            b"a" => self.end_link(),
            _ => {}
        }
        if let Some(strike) = self.strike.as_mut().filter(|strike| strike.name == name) {
            strike.depth -= 1;
            if strike.depth == 0 {
                self.end_strike_mark();
                self.strike = None;
            }
        }
    }

    fn start_cell(&mut self, tag: &StartTag<()>) {
        let columns = number::<usize>(tag, "colspan").unwrap_or(1).clamp(1, COLUMN_SPAN_MAX);
        self.gap.cells += match &mut self.grid {
            Some(grid) => grid.place(columns, number(tag, "rowspan").unwrap_or(1)),
            None => usize::from(self.row_has_text) * (1 + self.spanned_columns),
        };
        self.spanned_columns = columns - 1;
        self.gap.starts_cell = true;
    }

    fn start_item(&mut self, tag: &StartTag<()>) {
        let indent = "   ".repeat(self.lists.len().clamp(1, LIST_DEPTH_MAX) - 1);
        let marker = match self.lists.last_mut() {
            Some(List { next: Some(next), style }) => {
                let current: i32 = number(tag, "value").unwrap_or(*next);
                *next = current.saturating_add(1);
                notation::item_number(current, style) + "."
            }
            _ => "-".to_owned(),
        };
        self.gap.item = Some(format!("{indent}{marker} "));
    }

    fn end_strike_mark(&mut self) {
        if self.strike.as_mut().is_some_and(|strike| std::mem::take(&mut strike.is_marked)) {
            self.text.push_str(STRIKE_MARK);
        }
    }

    fn end_script(&mut self) {
        if let (Some(is_raised), Some(start)) = (self.script.take(), self.script_start.take()) {
            let written = self.text.split_off(start);
            self.text.push_str(&notation::script(&written, is_raised));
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
        let (Some(target), Some(start)) = (self.link.take(), self.link_start.take()) else {
            return;
        };
        // A superscript that has ended since then may have moved the offset.
        let label = self.text.get(start..).unwrap_or(" ").trim_end_matches('/');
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
                self.start_spans();
                self.text.push(character);
                self.row_has_text = true;
            }
        }
    }

    /// Notes that the open elements have text from here on.
    fn start_spans(&mut self) {
        if let Some(strike) = self.strike.as_mut().filter(|strike| !strike.is_marked) {
            strike.is_marked = true;
            self.text.push_str(STRIKE_MARK);
        }
        if self.link.is_some() {
            self.link_start.get_or_insert(self.text.len());
        }
        if self.script.is_some() {
            self.script_start.get_or_insert(self.text.len());
        }
    }

    fn write_gap(&mut self) {
        let gap = std::mem::take(&mut self.gap);
        // A pair of marks counts only within one line.
        if gap.cells > 0 || gap.breaks > 0 {
            self.end_strike_mark();
        }
        let continues_row = self.row_has_text && self.grid.is_some();
        if gap.cells > 0 && self.row_has_text {
            self.text.push_str(&" |".repeat(gap.cells));
            self.text.push(' ');
        } else if gap.breaks > 0 && continues_row {
            self.text.push(' ');
        } else if gap.breaks > 0 || self.text.is_empty() {
            if !self.text.is_empty() {
                self.text.push_str(if gap.breaks == 1 || gap.starts_cell { "\n" } else { "\n\n" });
            }
            let marks = "> ".repeat(self.quote_depth());
            self.text.push_str(&marks);
            self.text.push_str(&"| ".repeat(gap.cells));
        } else if gap.has_space {
            self.text.push(' ');
        }
        self.text.extend(gap.item);
    }
}
