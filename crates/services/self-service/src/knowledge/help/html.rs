//! Escapes text, and renders a sanitized tree as HTML.

use crate::knowledge::v1::{Markup, MarkupKind as Kind};

/// Escapes text for use in an element or a quoted attribute.
pub(super) fn escape(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('"', "&quot;");
    text.replace('<', "&lt;").replace('>', "&gt;")
}

pub(super) fn render(nodes: &[Markup]) -> String {
    nodes.iter().map(element).collect()
}

fn element(node: &Markup) -> String {
    let content = render(&node.children);
    let url = escape(&node.url);
    let number = node.number;
    let name = match node.kind() {
        Kind::Unspecified | Kind::Text => return escape(&node.text),
        Kind::Heading => return format!("<h{number}>{content}</h{number}>"),
        Kind::StepList => return format!(r#"<ol start="{number}">{content}</ol>"#),
        Kind::Link => return format!(r#"<a href="{url}">{content}</a>"#),
        Kind::Image => return format!(r#"<img src="{url}" alt="{}">"#, escape(&node.text)),
        // A wide table scrolls, which must also work by keyboard.
        Kind::Table => return format!(r#"<table tabindex="0">{content}</table>"#),
        Kind::LineBreak => return "<br>".to_owned(),
        Kind::Rule => return "<hr>".to_owned(),
        Kind::Paragraph => "p",
        Kind::BulletList => "ul",
        Kind::ListItem => "li",
        Kind::Quote => "blockquote",
        Kind::CodeBlock => "pre",
        Kind::Code => "code",
        Kind::Emphasis => "em",
        Kind::Strong => "strong",
        Kind::TableRow => "tr",
        Kind::TableHeader => "th",
        Kind::TableCell => "td",
    };
    format!("<{name}>{content}</{name}>")
}
