//! Converts an article's HTML to Markdown, and finds the images of a Markdown text.
//!
//! No tree is built, so the time is linear and nesting costs no stack. The knowledge base sanitizes
//! the result like any other article.

use html5gum::{DefaultEmitter, StartTag, Token, Tokenizer};
use interchange::File;
use pulldown_cmark::{Event, Parser, Tag};

/// Deeper lists and quotations are not indented further.
const DEPTH_MAX: usize = 6;

/// Returns a file for each distinct image that a Markdown text shows.
pub(super) fn images(markdown: &str) -> Vec<File> {
    let mut addresses = std::collections::BTreeSet::new();
    for event in Parser::new(markdown) {
        if let Event::Start(Tag::Image { dest_url, .. }) = event {
            addresses.insert(dest_url.into_string());
        }
    }
    let file = |url: String| File {
        name: "image".to_owned(),
        reference: url.clone(),
        url,
        ..File::default()
    };
    addresses.into_iter().map(file).collect()
}

/// Converts headings, emphasis, links, images, lists, quotations, code and tables. An embedded
/// video becomes a link. `rewrite_link` returns the address that replaces a link's own.
pub(super) fn from_html(html: &str, rewrite_link: &dyn Fn(&str) -> String) -> String {
    from_tokens(tokens(html), rewrite_link)
}

pub(super) fn tokens(html: &str) -> impl Iterator<Item = Token> {
    let mut emitter = DefaultEmitter::default();
    emitter.naively_switch_states(true);
    Tokenizer::new_with_emitter(html, emitter).flatten()
}

/// Like [`from_html`], for a part of a page.
pub(super) fn from_tokens(
    tokens: impl Iterator<Item = Token>,
    rewrite_link: &dyn Fn(&str) -> String,
) -> String {
    let mut writer = Writer::default();
    for token in tokens {
        match &token {
            Token::StartTag(tag) => writer.open(tag, rewrite_link),
            Token::EndTag(tag) => writer.close(&tag.name),
            Token::String(text) => writer.write_text(&String::from_utf8_lossy(text)),
            _ => {}
        }
    }
    writer.text
}

pub(super) fn attribute(tag: &StartTag<()>, name: &str) -> String {
    let value = tag.attributes.get(name.as_bytes());
    let value = value.map(|value| String::from_utf8_lossy(value.as_slice())).unwrap_or_default();
    value.trim().to_owned()
}

/// Escapes the characters that would end an address in Markdown.
fn destination(address: &str) -> String {
    address.replace(' ', "%20").replace('(', "%28").replace(')', "%29")
}

/// The row of a table that is being written.
struct Row {
    cells: usize,
    is_first: bool,
}

#[derive(Default)]
struct Writer {
    text: String,
    /// The line breaks that precede the next content, at most two.
    breaks: usize,
    has_space: bool,
    /// The marks that precede the next content, such as `**`. An empty element thus writes nothing.
    marks: String,
    /// The marker of each open list or quotation.
    containers: Vec<&'static str>,
    /// How many containers the latest line is in.
    line_depth: usize,
    starts_item: bool,
    link: Option<String>,
    row: Option<Row>,
    is_hidden: bool,
    is_preformatted: bool,
    is_code: bool,
}

impl Writer {
    fn open(&mut self, tag: &StartTag<()>, rewrite_link: &dyn Fn(&str) -> String) {
        match tag.name.as_slice() {
            b"script" | b"style" => self.is_hidden = true,
            b"br" if self.is_preformatted => self.write_text("\n"),
            _ if self.is_preformatted => {}
            b"br" => self.separate(1),
            b"p" | b"div" => self.separate(2),
            [b'h', level @ b'1'..=b'6'] if self.row.is_none() => {
                self.separate(2);
                self.marks = "#".repeat(usize::from(level - b'0')) + " ";
            }
            b"ul" => self.open_container("- "),
            b"ol" => self.open_container("1. "),
            b"blockquote" => self.open_container("> "),
            b"li" => {
                self.separate(1);
                self.starts_item = true;
            }
            b"strong" | b"b" => self.marks.push_str("**"),
            b"em" | b"i" => self.marks.push('*'),
            b"code" => {
                self.marks.push('`');
                self.is_code = true;
            }
            b"pre" if self.row.is_none() => {
                self.separate(2);
                self.write("```");
                self.breaks = 1;
                self.is_preformatted = true;
            }
            b"a" if !attribute(tag, "href").is_empty() => {
                self.link = Some(destination(&rewrite_link(&attribute(tag, "href"))));
                self.marks.push('[');
            }
            b"img" if !attribute(tag, "src").is_empty() => {
                let description = attribute(tag, "alt").replace(['[', ']', '|', '\\', '\n'], " ");
                self.write(&format!("![{description}]({})", destination(&attribute(tag, "src"))));
            }
            b"iframe" if !attribute(tag, "src").is_empty() => {
                let source = destination(&attribute(tag, "src"));
                let scheme = if source.starts_with("//") { "https:" } else { "" };
                self.write(&format!("<{scheme}{source}>"));
            }
            b"table" => {
                self.separate(2);
                self.row = Some(Row { cells: 0, is_first: true });
            }
            b"tr" => self.end_row(),
            b"td" | b"th" => self.start_cell(),
            _ => {}
        }
    }

    fn close(&mut self, name: &[u8]) {
        match name {
            b"script" | b"style" => self.is_hidden = false,
            b"pre" if self.is_preformatted => {
                self.breaks = 1;
                self.write("```");
                self.is_preformatted = false;
                self.separate(2);
            }
            _ if self.is_preformatted => {}
            b"p" | b"div" | [b'h', b'1'..=b'6'] => {
                if self.marks.starts_with('#') {
                    self.marks.clear();
                }
                self.separate(2);
            }
            b"ul" | b"ol" | b"blockquote" => {
                self.containers.pop();
                self.separate(2);
            }
            b"strong" | b"b" => self.end_mark("**", "**"),
            b"em" | b"i" => self.end_mark("*", "*"),
            b"code" => {
                self.end_mark("`", "`");
                self.is_code = false;
            }
            b"a" => {
                if let Some(target) = self.link.take() {
                    self.end_mark("[", &format!("]({target})"));
                }
            }
            b"table" => {
                self.end_row();
                self.row = None;
                self.separate(2);
            }
            _ => {}
        }
    }

    /// Asks for line breaks. The row of a table cannot have any.
    fn separate(&mut self, breaks: usize) {
        match self.row {
            Some(_) => self.has_space = true,
            None => self.breaks = self.breaks.max(breaks),
        }
    }

    fn open_container(&mut self, marker: &'static str) {
        self.separate(if self.containers.is_empty() { 2 } else { 1 });
        self.containers.push(marker);
    }

    fn end_mark(&mut self, start: &str, end: &str) {
        if self.marks.ends_with(start) {
            self.marks.truncate(self.marks.len() - start.len());
        } else {
            self.text.push_str(end);
        }
    }

    fn start_cell(&mut self) {
        let Some(row) = &mut self.row else { return };
        row.cells += 1;
        self.has_space = true;
        self.write("|");
        self.has_space = true;
    }

    /// Ends the current row, if it has a cell. Markdown requires the first row to be the header.
    fn end_row(&mut self) {
        let Some(row) = self.row.take_if(|row| row.cells > 0) else { return };
        self.text.push_str(" |");
        self.breaks = 1;
        self.row = Some(Row { cells: 0, is_first: false });
        if row.is_first {
            self.write(&("| --- ".repeat(row.cells) + "|"));
            self.breaks = 1;
        }
    }

    fn write_text(&mut self, text: &str) {
        if self.is_hidden {
            return;
        }
        for character in text.chars() {
            if self.is_preformatted && character == '\n' {
                self.breaks = (self.breaks + 1).min(2);
            } else if character.is_whitespace() && !self.is_preformatted {
                self.has_space = true;
            } else {
                let is_literal = self.is_preformatted || self.is_code;
                let is_special = "\\`*_[]<>#|".contains(character);
                self.write(if is_special && !is_literal { "\\" } else { "" });
                self.text.push(character);
            }
        }
    }

    /// Writes Markdown, after the line breaks, the space and the marks that wait for content.
    fn write(&mut self, markdown: &str) {
        let breaks = std::mem::take(&mut self.breaks);
        let has_space = std::mem::take(&mut self.has_space);
        if self.text.is_empty() {
            self.start_line();
        } else if breaks > 0 {
            self.end_line(breaks);
            self.start_line();
        } else if has_space {
            self.text.push(' ');
        }
        self.text.push_str(&std::mem::take(&mut self.marks));
        self.text.push_str(markdown);
    }

    fn end_line(&mut self, breaks: usize) {
        let is_within_text = !self.starts_item && !self.is_preformatted && self.row.is_none();
        if breaks == 1 && is_within_text {
            self.text.push_str("  ");
        }
        self.text.push('\n');
        if breaks > 1 {
            self.indent(self.line_depth.min(self.containers.len()));
            self.text.push('\n');
        }
    }

    fn start_line(&mut self) {
        self.line_depth = self.containers.len();
        let starts_item = std::mem::take(&mut self.starts_item);
        match self.containers.last().copied().filter(|_| starts_item) {
            Some(marker) => {
                self.indent(self.line_depth - 1);
                self.text.push_str(marker);
            }
            None => self.indent(self.line_depth),
        }
    }

    /// Continues the outermost `depth` containers on a new line.
    fn indent(&mut self, depth: usize) {
        for marker in self.containers.iter().take(depth.min(DEPTH_MAX)) {
            match *marker {
                "> " => self.text.push_str(marker),
                _ => self.text.push_str(&" ".repeat(marker.len())),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(html: &str) -> String {
        from_html(html, &|address| address.to_owned())
    }

    #[test]
    fn keeps_the_structure_of_an_article() {
        let html = "<h2>Returns</h2><p>Send it <b>back </b>in 5*2 days.<i></i><br>Thanks</p>\
                    <ol><li>Pack<ul><li><code>a_b</code></li></ul></li><li>Ship</li></ol>\
                    <script>alert(1)</script><pre><code>a *\n b</code></pre>";
        let expected = "## Returns\n\nSend it **back** in 5\\*2 days.  \nThanks\n\n\
                        1. Pack\n   - `a_b`\n   \n1. Ship\n\n```\na *\n b\n```";
        assert_eq!(convert(html), expected);
    }

    #[test]
    fn first_row_of_a_table_becomes_its_header() {
        let html = "<table><tr><td><p>Size</p></td><td>EU</td></tr>\
                    <tr><td>S</td><td>36</td></tr></table>";
        assert_eq!(convert(html), "| Size | EU |\n| --- | --- |\n| S | 36 |");
    }

    #[test]
    fn images_are_found_by_their_address_in_the_text() {
        let markdown = convert(r#"<a href="/x"><img src="/a (1).png" alt="Box"></a>"#);
        assert_eq!(markdown, "[![Box](/a%20%281%29.png)](/x)");
        assert_eq!(images(&markdown)[0].reference, "/a%20%281%29.png");
    }
}
