//! Rewrites HTML so that a standard parser reads it in linear time.
//!
//! Such a parser searches its open elements for most tags, compares each attribute with the earlier
//! ones, and copies open formatting elements into each new block. The rewritten HTML has only known
//! elements and attributes and closes each element in order, so that this work can be counted.

use html5gum::{StartTag, Token};

use super::policy::{self, ATTRIBUTES, BLOCKS, FORMATTING};
use super::{QUOTED, attribute, push_escaped, tokens};

/// Browsers stop nesting at 512 levels.
const DEPTH_MAX: usize = 400;
/// The cost of creating a node, in the unit of copying a byte or visiting an open element.
const NODE_COST: usize = 64;
/// The cost that any HTML may have, and what each of its bytes adds to that.
const COST_MIN: usize = 1 << 20;
const COST_PER_BYTE: usize = 64;
/// Limits a document to about half a million nodes.
const COST_MAX: usize = 32 << 20;
const VOID: &[&str] = &["br", "col", "hr", "img", "wbr"];

/// Where a document's quoted history is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum History {
    /// Inside the elements that have the class for it.
    AsMarked,
    /// It has none.
    Absent,
    /// It starts with the token that has this index, and lasts to the end.
    From(usize),
}

/// Returns the rewritten HTML, or `None` if it is too deep or too expensive to parse.
pub(super) fn balance(html: &str, history: History) -> Option<String> {
    let mut budget = (COST_MIN + html.len().saturating_mul(COST_PER_BYTE)).min(COST_MAX);
    let mut writer = Writer { keeps_classes: history == History::AsMarked, ..Writer::default() };
    for (index, token) in tokens(html).enumerate() {
        if history == History::From(index) {
            writer.start_history();
        }
        match token {
            Token::StartTag(tag) => writer.start(&tag),
            Token::EndTag(tag) => writer.close(&[&*String::from_utf8_lossy(&tag.name)]),
            Token::String(text) => push_escaped(&mut writer.html, &String::from_utf8_lossy(&text)),
            _ => {}
        }
        budget = budget.checked_sub(NODE_COST + writer.open.len() + writer.formatting_cost)?;
        if writer.open.len() > DEPTH_MAX {
            return None;
        }
    }
    writer.write_end_tags();
    Some(writer.html)
}

struct Element {
    name: &'static str,
    start_tag: String,
    /// The cost of copying the element, or 0 if a parser never does that.
    copy_cost: usize,
}

#[derive(Default)]
struct Writer {
    html: String,
    keeps_classes: bool,
    open: Vec<Element>,
    /// The cost of copying all open elements.
    formatting_cost: usize,
}

impl Writer {
    fn start(&mut self, tag: &StartTag<()>) {
        let known = match tag.name.as_slice() {
            // Light text needs the background that the body sets.
            b"body" if attribute(tag, "style").is_some() => Some("div"),
            given => policy::elements().find(|name| name.as_bytes() == given),
        };
        let Some(name) = known else {
            return;
        };
        if BLOCKS.contains(&name) {
            self.close(&["p"]);
        }
        // The end tags of these elements are optional.
        match name {
            "a" | "li" | "tr" => self.close(&[name]),
            "dd" | "dt" => self.close(&["dd", "dt"]),
            "td" | "th" => self.close(&["td", "th"]),
            "tbody" | "tfoot" | "thead" => self.close(&["tbody", "tfoot", "thead"]),
            _ => {}
        }
        let start_tag = self.start_tag(name, tag);
        self.html.push_str(&start_tag);
        if !VOID.contains(&name) {
            let is_copied = FORMATTING.contains(&name);
            let copy_cost = if is_copied { NODE_COST + start_tag.len() } else { 0 };
            self.formatting_cost += copy_cost;
            self.open.push(Element { name, start_tag, copy_cost });
        }
    }

    fn start_tag(&self, name: &str, tag: &StartTag<()>) -> String {
        // Outlook makes each line a paragraph, and removes the margins in a style sheet.
        let is_line =
            name == "p" && attribute(tag, "class").is_some_and(|class| class.contains("Mso"));
        let mut start_tag = format!("<{name}");
        for &key in ATTRIBUTES {
            let value = match (key, attribute(tag, key)) {
                ("class", _) if !self.keeps_classes => continue,
                ("style", style) if is_line => format!("margin:0;{}", style.unwrap_or_default()),
                (_, Some(value)) => value,
                (_, None) => continue,
            };
            start_tag.extend([" ", key, "=\""]);
            push_escaped(&mut start_tag, &value);
            start_tag.push('"');
        }
        start_tag + ">"
    }

    /// Closes the innermost element that has one of these names, with everything inside it. The
    /// search does not leave a table, and that for a list's item does not leave the list.
    fn close(&mut self, names: &[&str]) {
        let is_item = matches!(names, ["li" | "dd" | "dt", ..]);
        let ends_search = |element: &Element| {
            names.contains(&element.name)
                || element.name == "table"
                || (is_item && matches!(element.name, "ul" | "ol" | "dl"))
        };
        let found = self.open.iter().rposition(ends_search);
        let Some(index) = found.filter(|index| names.contains(&self.open[*index].name)) else {
            return;
        };
        for element in self.open.drain(index..).rev() {
            self.html.extend(["</", element.name, ">"]);
            self.formatting_cost -= element.copy_cost;
        }
    }

    fn write_end_tags(&mut self) {
        for element in self.open.iter().rev() {
            self.html.extend(["</", element.name, ">"]);
        }
    }

    /// Closes all open elements, and opens them again inside the history's element.
    fn start_history(&mut self) {
        self.write_end_tags();
        self.html.push_str(QUOTED);
        self.html.extend(self.open.iter().map(|element| element.start_tag.as_str()));
    }
}
