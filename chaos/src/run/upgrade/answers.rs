//! Compares an answer of the old release with that of the new one.
//!
//! A release may add fields. Every old field must keep its value, and every list its length and order.

use serde_json::Value;

/// Describes each part of `old` that is missing from `new` or differs there. Skips the fields that
/// `varies` names.
pub(super) fn differences(old: &Value, new: &Value, varies: &[String]) -> Vec<String> {
    let mut found = Vec::new();
    collect("answer", old, new, varies, &mut found);
    found
}

fn collect(path: &str, old: &Value, new: &Value, varies: &[String], found: &mut Vec<String>) {
    match (old, new) {
        (Value::Object(fields), Value::Object(_)) => {
            for (name, field) in fields.iter().filter(|(name, _)| !varies.contains(name)) {
                collect(&format!("{path}.{name}"), field, &new[name], varies, found);
            }
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            for (at, (old, new)) in old.iter().zip(new).enumerate() {
                collect(&format!("{path}.{at}"), old, new, varies, found);
            }
        }
        _ if old == new => {}
        _ => found.push(format!("{path} was {old} and is {new}")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changed_missing_and_reordered_parts_are_differences() {
        let old = json!({"ticket": {"subject": "Teapot", "tags": ["a", "b"]}});
        for new in [
            json!({"ticket": {"subject": "Kettle", "tags": ["a", "b"]}}),
            json!({"ticket": {"tags": ["a", "b"]}}),
            json!({"ticket": {"subject": "Teapot", "tags": ["a"]}}),
            json!({"ticket": {"subject": "Teapot", "tags": ["a", "b", "b"]}}),
            json!({"ticket": {"subject": "Teapot", "tags": ["b", "a"]}}),
            json!({"refusedWith": 404}),
        ] {
            assert!(!differences(&old, &new, &[]).is_empty(), "{new}");
        }
    }

    #[test]
    fn added_and_varying_fields_are_no_differences() {
        let old = json!({"users": [{"name": "sam", "seenMs": 1}]});
        let new = json!({"users": [{"name": "sam", "seenMs": 2, "team": "a"}], "total": 1});
        assert_eq!(differences(&old, &new, &[]), ["answer.users.0.seenMs was 1 and is 2"]);
        assert!(differences(&old, &new, &["seenMs".to_owned()]).is_empty());
    }
}
