//! Fills the placeholders of a procedure's URL, body and reply.
//!
//! Invariant: a value is inserted once, and is encoded for its place. It can neither become a
//! placeholder nor change the structure around it.

use kit::one_line;
use serde_json::Value;

/// What starts the name of a placeholder for a part of the response.
pub(super) const RESPONSE_PREFIX: &str = "response.";
const RESPONSE_VALUE_BYTES_MAX: usize = 500;

/// Returns a placeholder's value, or `None` if it has none.
pub(super) type Values<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Splits the text after an opening brace into a placeholder's name and the rest, if it starts with one.
fn split_placeholder(part: &str) -> Option<(&str, &str)> {
    let is_name = |character: char| character.is_alphanumeric() || "_.-".contains(character);
    part.split_once('}').filter(|(name, _)| !name.is_empty() && name.chars().all(is_name))
}

/// Returns the names of the placeholders that [`fill`] replaces.
pub(super) fn placeholders(template: &str) -> impl Iterator<Item = &str> {
    template.split('{').skip(1).filter_map(split_placeholder).map(|(name, _)| name)
}

/// Replaces each `{name}`. Other braces are kept.
///
/// # Errors
/// Returns the name of the first placeholder without a value.
pub(super) fn fill(template: &str, values: Values<'_>) -> Result<String, String> {
    let mut parts = template.split('{');
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match split_placeholder(part) {
            Some((name, rest)) => {
                filled += &values(name).ok_or(name)?;
                filled += rest;
            }
            None => {
                filled.push('{');
                filled += part;
            }
        }
    }
    Ok(filled)
}

/// Encodes every byte but the unreserved characters of RFC 3986.
pub(super) fn percent_encode(text: &str) -> String {
    let encode = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    text.bytes().map(encode).collect()
}

/// Returns true if a server could read a value as a step to another path. No encoding hides a dot, and
/// some proxies decode a slash or a semicolon before they resolve the path.
fn can_leave_path(value: &str) -> bool {
    value.bytes().all(|byte| byte == b'.') || value.split(['/', '\\', ';']).any(|part| part == "..")
}

/// Like [`fill`], for a URL. A value that can lead to a parent path counts as missing.
pub(super) fn fill_url(template: &str, values: Values<'_>) -> Result<String, String> {
    fill(template, &|name| {
        let value = values(name).filter(|value| !can_leave_path(value))?;
        Some(percent_encode(&value))
    })
}

/// Like [`fill`], for every string within a JSON value.
pub(super) fn fill_json(json: &mut Value, values: Values<'_>) -> Result<(), String> {
    match json {
        Value::String(text) => *text = fill(text, values)?,
        Value::Array(items) => items.iter_mut().try_for_each(|item| fill_json(item, values))?,
        Value::Object(object) => {
            object.values_mut().try_for_each(|item| fill_json(item, values))?;
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
    Ok(())
}

/// Returns the string, number or Boolean at a path such as `items.0.status`, as one line.
pub(super) fn response_value(response: &Value, path: &str) -> Option<String> {
    match response.pointer(&format!("/{}", path.replace('.', "/")))? {
        Value::String(text) => Some(one_line(text, RESPONSE_VALUE_BYTES_MAX)),
        scalar @ (Value::Number(_) | Value::Bool(_)) => Some(scalar.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
