//! The elements, attributes, addresses and styles that sanitized HTML may have.

use std::borrow::Cow;
use std::sync::LazyLock;

use ammonia::{Builder, UrlRelative};

/// The inline elements that a parser opens again after it has had to close them early.
pub(super) const FORMATTING: &[&str] =
    &["a", "b", "big", "code", "em", "font", "i", "s", "small", "strike", "strong", "tt", "u"];
/// The other inline elements.
pub(super) const INLINE: &[&str] =
    &["abbr", "br", "cite", "del", "img", "ins", "kbd", "mark", "q", "span", "sub", "sup", "wbr"];
/// The elements that end a paragraph.
#[rustfmt::skip]
pub(super) const BLOCKS: &[&str] = &[
    "address", "article", "aside", "blockquote", "caption", "center", "col", "colgroup", "dd",
    "div", "dl", "dt", "figcaption", "figure", "footer", "h1", "h2", "h3", "h4", "h5", "h6",
    "header", "hr", "li", "ol", "p", "pre", "section", "table", "tbody", "td", "tfoot", "th",
    "thead", "tr", "ul",
];
#[rustfmt::skip]
pub(super) const ATTRIBUTES: &[&str] = &[
    "align", "alt", "bgcolor", "border", "cellpadding", "cellspacing", "class", "color", "colspan",
    "dir", "face", "height", "href", "lang", "rowspan", "size", "span", "src", "start", "style",
    "title", "type", "valign", "value", "width",
];
#[rustfmt::skip]
const PROPERTIES: &[&str] = &[
    "background", "background-color", "border", "border-bottom", "border-collapse", "border-color",
    "border-left", "border-radius", "border-right", "border-spacing", "border-style", "border-top",
    "border-width", "clear", "color", "direction", "display", "float", "font", "font-family",
    "font-size", "font-style", "font-weight", "height", "letter-spacing", "line-height",
    "list-style-type", "margin", "margin-bottom", "margin-left", "margin-right", "margin-top",
    "max-width", "min-width", "padding", "padding-bottom", "padding-left", "padding-right",
    "padding-top", "text-align", "text-decoration", "text-transform", "vertical-align",
    "white-space", "width", "word-break",
];
const LINK_PREFIXES: &[&str] = &["http://", "https://", "mailto:", "tel:"];
#[rustfmt::skip]
const IMAGE_PREFIXES: &[&str] = &[
    "http://", "https://", "cid:", "data:image/png;", "data:image/jpeg;", "data:image/gif;",
    "data:image/webp;",
];

static SANITIZER: LazyLock<Builder<'static>> = LazyLock::new(|| {
    let mut builder = Builder::empty();
    builder
        .tags(elements().collect())
        .generic_attributes(ATTRIBUTES.iter().copied().collect())
        .url_schemes(["http", "https", "mailto", "tel", "cid", "data"].into())
        .url_relative(UrlRelative::Deny)
        .filter_style_properties(PROPERTIES.iter().copied().collect())
        .attribute_filter(filter_attribute);
    builder
});

/// Returns the names of all permitted elements.
pub(super) fn elements() -> impl Iterator<Item = &'static str> {
    FORMATTING.iter().chain(INLINE).chain(BLOCKS).copied()
}

/// Sanitizes HTML from [`super::balance::balance`]. Other HTML can take quadratic time.
pub(super) fn apply(balanced: &str) -> String {
    SANITIZER.clean(balanced).to_string()
}

/// Returns true if a link may lead to `address`.
pub(super) fn is_link(address: &str) -> bool {
    has_prefix(address, LINK_PREFIXES)
}

fn has_prefix(address: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| {
        address.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    })
}

fn filter_attribute<'v>(element: &str, attribute: &str, value: &'v str) -> Option<Cow<'v, str>> {
    if attribute == "style" {
        let style = value.to_ascii_lowercase();
        let declarations = Vec::from_iter(style.split(';').filter(|part| is_plain(part)));
        return Some(Cow::Owned(declarations.join(";")));
    }
    let is_kept = match attribute {
        "class" => element == "div" && value == "quoted",
        "href" => element == "a" && is_link(value),
        "src" => element == "img" && has_prefix(value, IMAGE_PREFIXES),
        _ => true,
    };
    is_kept.then_some(Cow::Borrowed(value))
}

/// Returns true if a CSS declaration has no escape, comment or negative length, and no function but
/// a color. ammonia itself keeps `url()`, and recurses into nested functions.
fn is_plain(declaration: &str) -> bool {
    let is_ordinary = |c: char| c.is_alphanumeric() || " \t\r\n#%.,:!'\"/()-".contains(c);
    let is_negative = |rest: &str| rest.starts_with(|c: char| c.is_ascii_digit() || c == '.');
    let is_color = |(at, _): (usize, &str)| {
        let before = &declaration[..at];
        let is_argument = |c: char| c.is_ascii_alphanumeric() || " .,%/".contains(c);
        ["rgb", "rgba", "hsl", "hsla"].iter().any(|name| before.ends_with(name))
            && declaration[at + 1..].trim_start_matches(is_argument).starts_with(')')
    };
    declaration.chars().all(is_ordinary)
        && !declaration.split('-').skip(1).any(is_negative)
        && declaration.match_indices('(').all(is_color)
}
