//! Validates the values of fields, and finds them in what a customer writes. Handoffs, procedures
//! and tools share these rules.
//!
//! Invariant: every value that this module returns passes [`validate`] unchanged.

use std::ops::Range;

use kit::require;
use kit::wording::locales;
use proto_api::v1::Refusal;
use regex::{Regex, RegexBuilder};

use crate::bots::model::VALUE_BYTES_MAX;
use crate::bots::understanding::codes;
use crate::bots::understanding::intent::{self, Intent};
use crate::bots::understanding::phrases::{
    self, clauses, consist_of, strip_end, strip_start, words,
};
use crate::bots::v1::{BotField, FieldFormat};

const COMPILED_PATTERN_BYTES_MAX: usize = 1 << 20;
const REFERENCE_BYTES_MAX: usize = 40;
/// The length from which a word of letters and digits is a reference, whatever precedes it.
const EVIDENT_REFERENCE_BYTES: usize = 7;
/// With this many digits after its letters, a shorter one is too, unless it follows a word such as
/// "flight".
const EVIDENT_REFERENCE_DIGITS: usize = 4;
/// From this many digits, a number that nothing introduces is a phone number.
const EVIDENT_PHONE_DIGITS: usize = 9;
const CURRENCY_SIGNS: [char; 6] = ['$', '€', '£', '¥', '￥', '₹'];
/// Normalized phrases with which a customer points to an earlier message instead of answering.
const PROTESTS: &str = "already told you|just told you|told you already|i already said|\
    already gave you|see above|schon gesagt|bereits gesagt|déjà dit|已经说过|刚才说了";

/// What a customer replies to the question for a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FieldReply {
    Value(String),
    /// The customer asks something instead.
    Question,
    /// The customer cannot or will not give the value.
    Declined,
    Person,
    Anger,
    Invalid,
}

/// Checks the definitions of fields. `path` names them in the request, such as `bot.fields`.
pub(crate) fn check(path: &str, fields: &[BotField]) -> Result<(), Refusal> {
    for (at, field) in fields.iter().enumerate() {
        let is_unique = fields[..at].iter().all(|other| other.name != field.name);
        require(is_unique, &format!("{path}.name"), "must be unique")?;
        locales::check_languages(&format!("{path}.questions"), field.questions.keys())?;
        if field.format() == FieldFormat::Pattern {
            let is_valid = !field.pattern.is_empty()
                && compile(&field.pattern).is_some()
                && whole_pattern(field).is_some();
            let problem = "must be a regular expression, such as [A-Z]{2}[0-9]{6}";
            require(is_valid, &format!("{path}.pattern"), problem)?;
        }
        let has_choices = field.format() != FieldFormat::Choice || field.choices.len() >= 2;
        require(has_choices, &format!("{path}.choices"), "must have at least two values")?;
    }
    Ok(())
}

/// Returns what customers see beside a field's value.
pub(crate) fn label(field: &BotField) -> &str {
    if field.label.is_empty() { &field.name } else { &field.label }
}

/// Returns a field's question in the closest language, with its choices as numbered lines.
pub(crate) fn question(field: &BotField, language: &str) -> String {
    let mut tags = [locales::closest(language), "en"].into_iter().chain(locales::languages());
    let question = tags.find_map(|tag| field.questions.get(tag));
    let mut lines = vec![question.cloned().unwrap_or_default()];
    if field.format() == FieldFormat::Choice {
        let numbered = (1..).zip(&field.choices);
        lines.extend(numbered.map(|(number, choice)| format!("[{number}] {choice}")));
    }
    lines.join("\n")
}

/// Returns the canonical form of a value, if all of it is valid.
pub(crate) fn validate(field: &BotField, value: &str) -> Option<String> {
    let visible = value.replace(types::text::is_ignorable, "");
    let line = Vec::from_iter(visible.split_whitespace()).join(" ");
    if line.is_empty() || line.len() > VALUE_BYTES_MAX || line.contains(char::is_control) {
        return None;
    }
    let value = narrow(&line);
    match field.format() {
        FieldFormat::Unspecified | FieldFormat::Text => Some(line),
        FieldFormat::Email => is_email(&value).then_some(value),
        FieldFormat::Phone => is_phone(&value).then_some(value),
        FieldFormat::Reference => is_reference(&value).then_some(value),
        FieldFormat::Pattern => {
            let pattern = whole_pattern(field)?;
            let capitals = value.to_ascii_uppercase();
            let exact = [line, value.clone(), capitals].into_iter().find(|it| pattern.is_match(it));
            exact.or_else(|| codes::respell(&pattern, &field.pattern, &value))
        }
        FieldFormat::Choice => {
            let given = words(&line);
            let is_alike = |choice: &&String| !given.is_empty() && words(choice) == given;
            let exact = field.choices.iter().find(|choice| **choice == line);
            exact.or_else(|| only(field.choices.iter().filter(is_alike))).cloned()
        }
    }
}

/// Returns the value of a field in what a customer said before being asked for it. Returns `None`
/// if there are several, and for free text.
pub(crate) fn find(field: &BotField, said: &str) -> Option<String> {
    let said = narrow(said);
    let is_evident = |place: &Range<usize>| {
        let value = &said[place.clone()];
        let is_introduced =
            || introduces_reference(&said[..place.start]) && !is_amount(&said, place);
        match expected_format(field) {
            FieldFormat::Phone => {
                (value.starts_with('+') || count_digits(value) >= EVIDENT_PHONE_DIGITS)
                    && !is_introduced()
            }
            FieldFormat::Reference => {
                let has_letter = value.contains(|letter: char| letter.is_ascii_alphabetic());
                let is_code = value.len() >= EVIDENT_REFERENCE_BYTES
                    || (count_digits(value) >= EVIDENT_REFERENCE_DIGITS
                        && value.starts_with(char::is_alphabetic)
                        && strip_end(&words(&said[..place.start]), "unrelated").is_none());
                (has_letter && is_code) || is_introduced()
            }
            FieldFormat::Pattern => value.len() >= 4,
            _ => true,
        }
    };
    if field.format() == FieldFormat::Choice {
        // A number or a "no" in an earlier message was about something else.
        let is_distinctive =
            |choice: &String| choice.contains(char::is_alphabetic) && intent::of(choice).is_none();
        return named_choice(field, &said).filter(|choice| choice.len() > 2).filter(is_distinctive);
    }
    let places = places(field, &said).into_iter().filter(is_evident);
    only(places.filter_map(|place| validate(field, &said[place])))
}

/// Returns every valid value in a text, however little else marks it as one.
pub(crate) fn mentioned(field: &BotField, said: &str) -> Vec<String> {
    let said = narrow(said);
    places(field, &said).into_iter().filter_map(|place| validate(field, &said[place])).collect()
}

/// Returns true if any text is a value of the field.
pub(crate) fn is_free(field: &BotField) -> bool {
    matches!(expected_format(field), FieldFormat::Unspecified | FieldFormat::Text)
}

/// Returns the names and values that [`find`] finds, except for a value that fits several fields.
pub(crate) fn find_all(fields: &[BotField], said: &str) -> Vec<(String, String)> {
    let found = fields.iter().filter_map(|field| Some((field.name.clone(), find(field, said)?)));
    let found = Vec::from_iter(found);
    let is_unique = |value: &str| found.iter().filter(|(_, other)| other == value).count() == 1;
    found.iter().filter(|(_, value)| is_unique(value)).cloned().collect()
}

/// Returns the values in a customer's messages. The latest message with a field's value decides.
pub(crate) fn recall(fields: &[BotField], messages: &[String]) -> Vec<(String, String)> {
    let is_number = |message: &str| {
        count_digits(message) == message.len() && (4..EVIDENT_PHONE_DIGITS).contains(&message.len())
    };
    let values_in = |message: &String| {
        let mark = if is_number(message) { "#" } else { "" };
        find_all(fields, &format!("{mark}{message}"))
    };
    let given = Vec::from_iter(messages.iter().map(values_in));
    let has_rival = |(name, value): &(String, String)| {
        given.iter().flatten().any(|other| other.0 == *name && other.1 != *value)
    };
    let mut open = fields.to_vec();
    let mut recalled = Vec::new();
    for (message, found) in messages.iter().zip(&given).rev() {
        let mut found = found.clone();
        found.retain(|(name, _)| open.iter().any(|field| field.name == *name));
        open.retain(|field| {
            let mut values = mentioned(field, message);
            values.retain(|value| value.contains(char::is_alphabetic));
            values.dedup();
            values.len() < 2 && found.iter().all(|(name, _)| *name != field.name)
        });
        // A number alone may have answered another question, such as that for a postcode.
        found.retain(|value| !(is_number(message) && has_rival(value)));
        recalled.extend(found);
    }
    recalled
}

/// Interprets the message that follows a field's question.
pub(crate) fn read(field: &BotField, text: &str) -> FieldReply {
    if let Some(choice) = selected_choice(field, text) {
        return FieldReply::Value(choice);
    }
    let normalized = intent::normalize(text);
    let is_skipped =
        normalized.is_empty() || intent::is_translation(&normalized, "server.bots.skip");
    let is_free = is_free(field);
    let is_protest = !text.contains(char::is_numeric)
        && PROTESTS.split('|').any(|phrase| normalized.contains(phrase));
    let value = match intent::of(text) {
        Some(Intent::Person) => return FieldReply::Person,
        Some(Intent::Anger) => return FieldReply::Anger,
        Some(Intent::Leaving) => return FieldReply::Declined,
        _ if is_skipped || intent::is_declining(text) => return FieldReply::Declined,
        Some(Intent::Greeting | Intent::Thanks | Intent::Wait) => return FieldReply::Invalid,
        _ if is_protest => return FieldReply::Invalid,
        _ if is_free && intent::is_question(text) => None,
        _ if is_free && (intent::is_deferring(text) || intent::is_evading(text)) => None,
        _ if is_free => validate(field, text),
        Some(Intent::No) => return FieldReply::Declined,
        Some(Intent::Yes) => None,
        None | Some(Intent::Orders) => stated_value(field, text),
    };
    match value {
        Some(value) => FieldReply::Value(value),
        None if intent::is_question(text) => FieldReply::Question,
        None => FieldReply::Invalid,
    }
}

/// Returns the value in a reply. A number within a question is what the question is about.
fn stated_value(field: &BotField, text: &str) -> Option<String> {
    let bare = text.trim().trim_end_matches(['.', '!', '?', '。', '！', '？']);
    let is_short = words(bare).len() <= 2;
    let is_whole = match field.format() {
        FieldFormat::Unspecified | FieldFormat::Text => is_short && !intent::is_question(text),
        FieldFormat::Pattern => {
            !intent::is_question(text) || (is_short && bare.contains(char::is_numeric))
        }
        _ => true,
    };
    let whole = || validate(field, bare).filter(|_| is_whole);
    let statements = clauses(text).filter(|clause| !intent::is_question(clause));
    let stated = narrow(&String::from_iter(statements));
    let within = || {
        let places = places(field, &stated).into_iter();
        only(places.filter_map(|place| validate(field, &stated[place])))
    };
    let value = match expected_format(field) {
        FieldFormat::Choice => named_choice(field, &stated),
        FieldFormat::Reference => within().or_else(whole),
        _ => whole().or_else(within),
    };
    let is_unmistakable = |_: &String| field.format() == FieldFormat::Email;
    value.or_else(|| find(field, text).filter(is_unmistakable))
}

/// Returns the format to look for. A text field with a name such as "Order number" is a reference.
fn expected_format(field: &BotField) -> FieldFormat {
    let name = words(&field.name);
    let is_text = matches!(field.format(), FieldFormat::Unspecified | FieldFormat::Text);
    if is_text && strip_reference_name(&name).is_some_and(<[String]>::is_empty) {
        FieldFormat::Reference
    } else {
        field.format()
    }
}

/// Removes a name such as "booking number is" from the end of `words`, if there is one.
fn strip_reference_name(mut words: &[String]) -> Option<&[String]> {
    let mut has_noun = false;
    loop {
        if let Some(rest) = strip_end(words, "reference") {
            has_noun = true;
            words = rest;
        } else if let Some(rest) = strip_end(words, "numbering") {
            words = rest;
        } else {
            return has_noun.then_some(words);
        }
    }
}

fn introduces_reference(before: &str) -> bool {
    let clause = before.rsplit('\n').next().unwrap_or_default();
    before.ends_with('#') || strip_reference_name(&words(clause)).is_some()
}

/// Returns true if a number has a currency, a unit or decimals, as in "my order was 1200 euros".
fn is_amount(text: &str, place: &Range<usize>) -> bool {
    let (before, after) = (&text[..place.start], &text[place.end..]);
    let decimals = after.strip_prefix(['.', ',']);
    let has_unit = before.trim_end().ends_with(CURRENCY_SIGNS)
        || after.trim_start().starts_with(CURRENCY_SIGNS)
        || decimals.is_some_and(|rest| rest.starts_with(char::is_numeric))
        || strip_start(&words(clauses(after).next().unwrap_or_default()), "units").is_some();
    has_unit && count_digits(&text[place.clone()]) == place.len()
}

/// Returns the places in a text that may hold a value.
fn places(field: &BotField, text: &str) -> Vec<Range<usize>> {
    let (expression, is_value): (&str, fn(&str) -> bool) = match expected_format(field) {
        FieldFormat::Unspecified | FieldFormat::Text | FieldFormat::Choice => return Vec::new(),
        FieldFormat::Email => ("[0-9A-Za-z][0-9A-Za-z._%+'-]*@[0-9A-Za-z.-]*[A-Za-z]", is_email),
        FieldFormat::Phone => ("[+(]?[0-9][0-9 ()./-]*[0-9]", is_phone),
        FieldFormat::Reference => ("[0-9A-Za-z][0-9A-Za-z-]*", is_reference),
        FieldFormat::Pattern => (unanchored(&field.pattern), is_code),
    };
    let boundary = "[^0-9A-Za-z@-]";
    let bounded = format!("(?:^|{boundary})((?i:{expression}))(?:$|{boundary})");
    let Some(pattern) = compile(&bounded) else {
        return Vec::new();
    };
    // Without a digit, only an introduction tells a reference from a word in capitals.
    let is_word = |place: &Range<usize>| {
        expected_format(field) == FieldFormat::Reference
            && count_digits(&text[place.clone()]) == 0
            && !(text.contains(char::is_lowercase) && introduces_reference(&text[..place.start]))
    };
    let mut places = Vec::new();
    let mut start = 0;
    while let Some(found) = pattern.captures_at(text, start).and_then(|groups| groups.get(1)) {
        if found.is_empty() {
            break;
        }
        start = found.end();
        if is_value(found.as_str()) && !is_word(&found.range()) {
            places.push(found.range());
        }
    }
    places.extend(respelled_places(field, text));
    places
}

/// Returns the places that match a field's pattern only in another spelling.
fn respelled_places(field: &BotField, text: &str) -> Vec<Range<usize>> {
    let has_pattern = field.format() == FieldFormat::Pattern;
    let Some(pattern) = has_pattern.then(|| whole_pattern(field)).flatten() else {
        return Vec::new();
    };
    let mut places = codes::candidates(&field.pattern, text);
    let mut last_end: Option<usize> = None;
    places.retain(|place| {
        let typed = &text[place.clone()];
        let between = last_end.and_then(|end| text.get(end..place.start));
        let is_listed = between.is_some_and(|between| consist_of(&words(between), "listing", &[]));
        let is_marked = typed.contains(char::is_alphabetic)
            || is_listed
            || introduces_reference(&text[..place.start]);
        let is_value = is_marked
            && !is_amount(text, place)
            && codes::respell(&pattern, &field.pattern, typed).is_some();
        if is_value {
            last_end = Some(place.end);
        }
        is_value && !pattern.is_match(&typed.to_ascii_uppercase())
    });
    places
}

/// Returns the choice that a whole message names by its label or its number.
fn selected_choice(field: &BotField, text: &str) -> Option<String> {
    if field.format() != FieldFormat::Choice {
        return None;
    }
    let number = intent::normalize(text).parse::<usize>().ok();
    validate(field, text).or_else(|| field.choices.get(number?.checked_sub(1)?).cloned())
}

/// Returns the one choice that a text mentions, unless it may be negated.
fn named_choice(field: &BotField, text: &str) -> Option<String> {
    let said = words(text);
    let named = field.choices.iter().filter(|choice| phrases::contains(&said, &words(choice)));
    only(named).filter(|_| !phrases::has(&said, "contrast")).cloned()
}

/// Returns the first item if all items are equal.
pub(crate) fn only<T: PartialEq>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let first = items.next()?;
    items.all(|item| item == first).then_some(first)
}

fn compile(pattern: &str) -> Option<Regex> {
    RegexBuilder::new(pattern).size_limit(COMPILED_PATTERN_BYTES_MAX).build().ok()
}

fn whole_pattern(field: &BotField) -> Option<Regex> {
    compile(&format!("^(?:{})$", field.pattern))
}

fn unanchored(pattern: &str) -> &str {
    let pattern = pattern.strip_prefix('^').unwrap_or(pattern);
    pattern.strip_suffix('$').filter(|rest| !rest.ends_with('\\')).unwrap_or(pattern)
}

/// Converts full-width characters, and Arabic and Devanagari digits, to ASCII.
fn narrow(text: &str) -> String {
    let convert = |character: char| {
        let (first, ascii) = match character {
            '！'..='～' => ('！', b'!'),
            '\u{660}'..='\u{669}' => ('\u{660}', b'0'),
            '\u{966}'..='\u{96f}' => ('\u{966}', b'0'),
            _ => return character,
        };
        char::from(ascii + (u32::from(character) - u32::from(first)) as u8)
    };
    text.chars().map(convert).collect()
}

fn count_digits(text: &str) -> usize {
    text.bytes().filter(u8::is_ascii_digit).count()
}

fn is_email(value: &str) -> bool {
    let consists_of = |part: &str, marks: &str| {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || marks.contains(letter);
        part.split('.').all(|label| !label.is_empty() && label.chars().all(is_allowed))
    };
    value.split_once('@').is_some_and(|(name, host)| {
        consists_of(name, "_%+-'") && consists_of(host, "-") && host.contains('.')
    })
}

fn is_phone(value: &str) -> bool {
    let number = value.strip_prefix('+').unwrap_or(value);
    let is_allowed = |character: char| character.is_ascii_digit() || " ()./-".contains(character);
    number.chars().all(is_allowed) && (6..=15).contains(&count_digits(number)) && !is_date(value)
}

fn is_date(value: &str) -> bool {
    let lengths = Vec::from_iter(value.split(['-', '.', '/']).map(str::len));
    let is_numeric = !value.contains(char::is_alphabetic);
    is_numeric && matches!(lengths[..], [4, 1 | 2, 1 | 2] | [1 | 2, 1 | 2, 4])
}

fn is_reference(value: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    let is_word = (4..=REFERENCE_BYTES_MAX).contains(&value.len()) && value.chars().all(is_allowed);
    let is_capitals =
        (5..=8).contains(&value.len()) && value.bytes().all(|letter| letter.is_ascii_uppercase());
    is_capitals || (is_word && count_digits(value) > 0 && !is_date(value) && !is_quantity(value))
}

/// Returns true for words such as "20kg", "12th" and "2-year-old".
fn is_quantity(value: &str) -> bool {
    let unit = value.trim_start_matches(|digit: char| digit.is_ascii_digit());
    let is_lowercase = unit.bytes().all(|letter| letter.is_ascii_lowercase() || letter == b'-');
    !unit.is_empty() && value.len() - unit.len() <= 3 && is_lowercase
}

/// Returns true if a match of a pattern stands out from the words around it.
fn is_code(value: &str) -> bool {
    let is_marked = count_digits(value) > 0
        || (value.len() > 1 && value.bytes().all(|letter| letter.is_ascii_uppercase()));
    let is_phrase = value.contains(' ') && value.contains(char::is_lowercase);
    is_marked && !is_phrase && value.is_ascii() && value.len() <= REFERENCE_BYTES_MAX
}
