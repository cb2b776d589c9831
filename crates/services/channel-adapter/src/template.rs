//! Message templates that a provider has approved, and their placeholders.
//!
//! A placeholder is named, like `{{first_name}}`, or numbered, like `{{1}}`. A name has one value in
//! the whole template. The numbers start again in the header and in each button, as WhatsApp's do.

use std::collections::BTreeMap;
use std::fmt::Write as _;

/// A template, and the values with which it is sent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Template {
    /// The name at the provider.
    pub name: String,
    /// The language code at the provider.
    pub language: String,
    /// The header's text, or the address of its file. May be empty.
    pub header: String,
    /// The body.
    pub text: String,
    /// Each button's address, or its label if it has none.
    pub buttons: Vec<String>,
    /// The values, by [`Placeholder::key`].
    pub values: BTreeMap<String, String>,
}

/// The part of a template that a placeholder is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TemplatePart {
    /// The header.
    Header,
    /// The body.
    Body,
    /// The button with this index, which starts at 0.
    Button(usize),
}

/// A place in a template that takes a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placeholder<'a> {
    /// Where it is.
    pub part: TemplatePart,
    /// The name or the number between the braces.
    pub name: &'a str,
}

impl Placeholder<'_> {
    /// Returns the number, or `None` if the placeholder is named.
    pub fn number(&self) -> Option<u32> {
        self.name.parse().ok()
    }

    /// Returns the key of its value, such as `first_name`, `1`, `header.1` or `button2.1`.
    pub fn key(&self) -> String {
        match (self.part, self.number()) {
            (TemplatePart::Header, Some(number)) => format!("header.{number}"),
            (TemplatePart::Button(index), Some(number)) => format!("button{}.{number}", index + 1),
            _ => self.name.to_owned(),
        }
    }
}

impl Template {
    /// Returns the header, the body and the buttons, in this order.
    pub fn parts(&self) -> impl Iterator<Item = TemplatePart> + use<> {
        let buttons = (0..self.buttons.len()).map(TemplatePart::Button);
        [TemplatePart::Header, TemplatePart::Body].into_iter().chain(buttons)
    }

    fn source(&self, part: TemplatePart) -> &str {
        match part {
            TemplatePart::Header => &self.header,
            TemplatePart::Body => &self.text,
            TemplatePart::Button(index) => self.buttons.get(index).map_or("", String::as_str),
        }
    }

    /// Returns true for a button that opens an address, and for a header that shows a file.
    pub fn is_link(&self, part: TemplatePart) -> bool {
        let source = self.source(part);
        part != TemplatePart::Body
            && (source.starts_with("https://") || source.starts_with("http://"))
    }

    /// Returns each placeholder of a part once: names in the order of their first use, and numbers
    /// in ascending order.
    pub fn placeholders(&self, part: TemplatePart) -> Vec<Placeholder<'_>> {
        let mut found = Vec::new();
        let mut rest = self.source(part);
        while let Some((_, name, after)) = split_at_placeholder(rest) {
            let placeholder = Placeholder { part, name };
            if !found.contains(&placeholder) {
                found.push(placeholder);
            }
            rest = after;
        }
        found.sort_by_key(Placeholder::number);
        found
    }

    /// Returns the keys of the values that the template needs, in the order of its parts.
    pub fn keys(&self) -> Vec<String> {
        let mut keys = Vec::new();
        for placeholder in self.parts().flat_map(|part| self.placeholders(part)) {
            let key = placeholder.key();
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        keys
    }

    /// Sets a value. Its whitespace becomes single spaces, because WhatsApp refuses a value with a
    /// line break, a tab or five spaces in a row.
    pub fn set_value(&mut self, key: String, value: &str) {
        self.values.insert(key, Vec::from_iter(value.split_whitespace()).join(" "));
    }

    /// Returns a placeholder's value. Within an address, it is percent-encoded where necessary.
    pub fn value(&self, placeholder: &Placeholder<'_>) -> String {
        let value = self.values.get(&placeholder.key()).map_or("", String::as_str);
        if self.is_link(placeholder.part) { escape_for_link(value) } else { value.to_owned() }
    }

    /// Returns a part with its values. A value is never searched for placeholders.
    pub fn fill(&self, part: TemplatePart) -> String {
        let mut filled = String::new();
        let mut rest = self.source(part);
        while let Some((before, name, after)) = split_at_placeholder(rest) {
            filled.push_str(before);
            filled.push_str(&self.value(&Placeholder { part, name }));
            rest = after;
        }
        filled + rest
    }

    /// Returns what the customer reads, with each part on a line of its own.
    pub fn filled_text(&self) -> String {
        let lines = self.parts().map(|part| self.fill(part).trim().to_owned());
        Vec::from_iter(lines.filter(|line| !line.is_empty())).join("\n")
    }
}

/// Returns the text before the first placeholder, its name, and the text after it.
fn split_at_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices("}}").find_map(|(end, _)| {
        let (before, name) = text[..end].rsplit_once("{{")?;
        let name = name.trim_matches(' ');
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        (is_plain && !name.is_empty()).then(|| (before, name, &text[end + 2..]))
    })
}

/// Encodes what no address can contain. A value can be a path with a query, so those marks stay.
fn escape_for_link(value: &str) -> String {
    let mut escaped = String::new();
    for byte in value.bytes() {
        if byte.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            // Writing to a string cannot fail.
            let _ = write!(escaped, "%{byte:02X}");
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn template(header: &str, text: &str, buttons: &[&str]) -> Template {
        Template {
            header: header.to_owned(),
            text: text.to_owned(),
            buttons: buttons.iter().map(|button| (*button).to_owned()).collect(),
            ..Template::default()
        }
    }

    #[test]
    fn name_has_one_value_and_numbers_start_again_in_each_part() {
        let named = template("For {{name}}", "{{order}}, {{ name }}, {{order}}", &[]);
        assert_eq!(named.keys(), ["name", "order"]);
        let numbered = template("{{1}}", "{{10}} {{2}} {{1}} {{2}}", &["Call", "https://a/{{1}}"]);
        assert_eq!(numbered.keys(), ["header.1", "1", "2", "10", "button2.1"]);
        assert!(template("", "{{}} {{a b}} }} {{", &[]).keys().is_empty());
    }

    #[test]
    fn value_is_one_line_and_is_encoded_only_in_an_address() {
        let mut order = template("", "{{{name}}} {{note}}", &["https://a.example/?for={{name}}"]);
        order.set_value("name".to_owned(), " Zoë\n\tLi ");
        order.set_value("note".to_owned(), "see     {{name}}");
        let expected = "{Zoë Li} see {{name}}\nhttps://a.example/?for=Zo%C3%AB%20Li";
        assert_eq!(order.filled_text(), expected);
    }
}
