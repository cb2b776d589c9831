//! Reads another product's JSON. A value that is missing, null or of another type is empty.

use std::collections::BTreeMap;

use interchange::Priority;
use serde_json::Value;

/// Returns a string, or the digits of a number such as an ID.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

/// Returns the first of the values whose [`text`] is not empty.
pub(super) fn first_text(values: &[&Value]) -> String {
    values.iter().map(|value| text(value)).find(|text| !text.is_empty()).unwrap_or_default()
}

/// Returns the elements of an array.
pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns the [`text`] of each element of an array.
pub(super) fn texts(value: &Value) -> Vec<String> {
    list(value).iter().map(text).collect()
}

/// Converts an RFC 3339 time or a number of Unix seconds to Unix milliseconds. Returns 0 otherwise.
pub(super) fn time_ms(value: &Value) -> u64 {
    if let Some(seconds) = value.as_f64() {
        return (seconds * 1000.0) as u64;
    }
    let time = text(value).parse::<jiff::Timestamp>();
    time.map_or(0, |time| u64::try_from(time.as_millisecond()).unwrap_or(0))
}

/// Adds a custom field, unless it is empty or an unchecked box. A list is joined with commas.
pub(super) fn add_field(fields: &mut BTreeMap<String, String>, name: &str, value: &Value) {
    let value = match value {
        Value::Bool(true) => "true".to_owned(),
        Value::Array(_) => texts(value).join(", "),
        _ => text(value),
    };
    if !name.is_empty() && !value.is_empty() {
        fields.insert(name.to_owned(), value);
    }
}

/// Returns the custom fields in an object.
pub(super) fn fields(object: &Value) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    for (name, value) in object.as_object().into_iter().flatten() {
        add_field(&mut fields, name, value);
    }
    fields
}

/// Returns a Message-ID without its angle brackets.
pub(super) fn message_id(value: &Value) -> String {
    text(value).trim().trim_matches(['<', '>']).to_owned()
}

/// Returns a value as it may appear in the list of skipped items: only if it is a short keyword.
pub(super) fn keyword(value: &Value) -> String {
    let word = text(value);
    let is_plain = word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_plain && (1..=32).contains(&word.len()) { word } else { "?".to_owned() }
}

/// Returns a priority. Both products have the same four, and differ only in the default's name.
pub(super) fn priority(value: &Value) -> Priority {
    match value.as_str() {
        Some("low") => Priority::Low,
        Some("high") => Priority::High,
        Some("urgent") => Priority::Urgent,
        _ => Priority::Normal,
    }
}
