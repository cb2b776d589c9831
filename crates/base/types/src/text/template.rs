//! Fills in the variables of a message, such as `{{customer.name}}`.
//!
//! A sender can be forged, so an automatic answer can reach a third person. Each [`Value`] therefore
//! says who wrote it.
//!
//! Invariant: a stranger's value adds no link and no line to a message, and is never expanded.

use unicode_normalization::char::is_combining_mark;

use crate::text::{is_ignorable, links};

const NAME_BYTES_MAX: usize = 80;
const NAME_WORDS_MAX: usize = 6;

/// The value of a variable.
#[derive(Debug, Clone, Copy)]
pub enum Value<'a> {
    /// What the cluster or its staff have written. It is inserted as it is.
    Own(&'a str),
    /// A name that a stranger has given. See [`plain_name`].
    Name(&'a str),
    /// Any other text of a stranger. It becomes one line, with its links [masked](links::mask).
    Foreign(&'a str),
}

/// Returns true for an invisible character that no spelling needs. Persian, the scripts of India and
/// emoji need the joiners and the variation selector.
fn is_needless(character: char) -> bool {
    is_ignorable(character) && !matches!(character, '\u{200c}' | '\u{200d}' | '\u{fe0f}')
}

fn visible_line(text: &str) -> String {
    let visible = text.replace(is_needless, "");
    let words =
        visible.split(|character: char| character.is_whitespace() || character.is_control());
    Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
}

fn plain_line(text: &str) -> String {
    links::mask(&visible_line(text))
}

/// Returns a stranger's subject for an automatic mail. Its links are masked, except for the company's
/// `own` mail addresses and their bare domains.
pub fn plain_subject(subject: &str, own: &[String]) -> String {
    let domains = own.iter().filter_map(|address| address.rsplit('@').next());
    let trusted = Vec::from_iter(own.iter().map(String::as_str).chain(domains)).join(" ");
    links::mask_foreign(&visible_line(subject), &trusted)
}

/// Returns a display name without a remark such as `(Sales)`. The result is empty unless that looks
/// like a name: a few words, without a digit, a symbol or a link.
pub fn plain_name(name: &str) -> String {
    let line = visible_line(name.split(['(', '（', '<', '[', '|']).next().unwrap_or_default());
    let name = line.trim_matches(['"', '“', '”']);
    let is_allowed = |character: char| {
        character.is_alphabetic()
            || is_combining_mark(character)
            || " .,，'’\"-‐&·・\u{200c}\u{200d}".contains(character)
    };
    let is_plain = name.len() <= NAME_BYTES_MAX
        && name.split(' ').count() <= NAME_WORDS_MAX
        && name.chars().all(is_allowed)
        && !links::has_any(name);
    if is_plain { name.to_owned() } else { String::new() }
}

/// Replaces each variable for which `value_of` has a value, and keeps the others. An empty value also
/// takes the space and the comma that set it off, so that `Hello, {{name}}!` still reads well.
pub fn fill<'a>(template: &str, value_of: impl Fn(&str) -> Option<Value<'a>>) -> String {
    let mut filled = String::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once("{{")
        && let Some((name, after)) = after.split_once("}}")
    {
        let value = match value_of(name.trim()) {
            Some(Value::Own(own)) => own.to_owned(),
            Some(Value::Name(given)) => plain_name(given),
            Some(Value::Foreign(given)) => plain_line(given),
            None => ["{{", name, "}}"].concat(),
        };
        filled.push_str(before);
        filled.push_str(&value);
        rest = if value.is_empty() { close_gap(&mut filled, after) } else { after };
    }
    filled + rest
}

/// Like [`fill`], with a value for each of `names`.
pub fn fill_named<const N: usize>(
    template: &str,
    names: [&str; N],
    values: [Value<'_>; N],
) -> String {
    fill(template, |name| names.iter().position(|known| *known == name).map(|index| values[index]))
}

/// Removes what surrounds a missing value from the end of `before`, and returns the rest of `after`.
fn close_gap<'a>(before: &mut String, after: &'a str) -> &'a str {
    before.truncate(before.trim_end_matches(' ').len());
    if before.is_empty() || before.ends_with('\n') {
        return after.trim_start_matches([',', '，', '、', ' ']);
    }
    if before.ends_with(',') && after.starts_with([',', '.', '!', '?', ':']) {
        before.pop();
    }
    after
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn honest_name_is_kept() {
        for name in [
            "J.R. O'Neil",
            "Dr.Müller",
            "王小明",
            "St.John",
            "Roe, Bob",
            "Acme & Co.",
            "प्रिया शर्मा",
        ] {
            assert_eq!(plain_name(name), name);
        }
        assert_eq!(plain_name("Bob \u{202e}Roe (example.net)"), "Bob Roe");
    }

    #[test]
    fn message_in_a_name_is_left_out() {
        for name in [
            "pay your fee at https://example.net/pay",
            "Ann example.net",
            "王 example.n\u{200d}et",
            "Call 555 0100",
            "Call ５５５０１００",
            "your account is locked until you pay the fee",
        ] {
            assert_eq!(fill_named("Hello, {{name}}!", ["name"], [Value::Name(name)]), "Hello!");
        }
    }

    #[test]
    fn subject_keeps_order_numbers_files_and_the_own_domain() {
        let own = ["help@shop.com".to_owned()];
        for subject in
            ["Your Shop.com order #12-3.4: scan.pdf", "在www.shop.com的订单", "help@shop.com"]
        {
            assert_eq!(plain_subject(subject, &own), subject);
        }
        let lure = "shop.com/out?to=x shop.com.example.net pay@shop.com";
        assert_eq!(plain_subject(lure, &own), "[…] […] […]");
    }

    #[test]
    fn only_an_own_value_keeps_its_links_and_lines() {
        let text = "Order 12\r\nexample.net/pay {{b}}";
        let values = [Value::Foreign(text), Value::Own(text)];
        let filled = fill_named("{{a}}|{{ b }}|{{c}}", ["a", "b"], values);
        assert_eq!(filled, ["Order 12 […] {{b}}|", text, "|{{c}}"].concat());
    }
}
