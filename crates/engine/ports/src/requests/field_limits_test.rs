//! Tests of each kind of field limit. The services' tests cover the generated code.

use proto_api::field_limit::Value;
use proto_api::v1::{ErrorReason, FieldLimit};

use crate::requests::field_limits::check;

/// Returns the problem that `limit` finds in `value`, or an empty string.
fn problem(limit: FieldLimit, value: Value<'_>) -> String {
    let refused = check("a.b", &limit, value).err();
    refused.map(|refused| refused.metadata["problem"].clone()).unwrap_or_default()
}

#[test]
fn long_text_is_refused_with_its_path_size_and_limit() {
    let limit = FieldLimit { max_bytes: Some(4), ..FieldLimit::default() };
    assert_eq!(problem(limit, Value::Text("éé")), "");
    let refused = check("a.b", &limit, Value::Text("ééé")).unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::FieldInvalid);
    assert_eq!(["field", "bytes", "limit"].map(|key| &refused.metadata[key]), ["a.b", "6", "4"]);
}

#[test]
fn required_refuses_every_kind_of_missing_value() {
    let required = FieldLimit { required: true, ..FieldLimit::default() };
    for missing in [
        Value::Text(" \u{200b}"),
        Value::Number(0.0),
        Value::Enum { number: 0, is_defined: true },
        Value::Message { is_set: false },
    ] {
        assert_eq!(problem(required, missing), "is required");
        assert_eq!(problem(FieldLimit::default(), missing), "");
    }
    assert_eq!(problem(required, Value::Message { is_set: true }), "");
}

#[test]
fn name_is_one_short_visible_line() {
    let name = FieldLimit { name: true, ..FieldLimit::default() };
    assert_eq!(problem(name, Value::Text(&"x".repeat(128))), "");
    assert_eq!(problem(name, Value::Text(&"x".repeat(129))), "is longer than 128 bytes");
    assert!(problem(name, Value::Text("a\nb")).contains("control character"));
    assert_eq!(problem(name, Value::Text("")), "is required");
    let optional = FieldLimit { ignore_empty: true, ..name };
    assert_eq!(problem(optional, Value::Text("")), "");
    assert_eq!(problem(optional, Value::Text(" ")), "is required");
}

#[test]
fn range_includes_its_bounds_and_excludes_nan() {
    let range = FieldLimit { gte: Some(1.0), lte: Some(5.0), ..FieldLimit::default() };
    for inside in [1.0, 5.0] {
        assert_eq!(problem(range, Value::Number(inside)), "");
    }
    for outside in [0.0, 5.5, f64::NAN] {
        assert_eq!(problem(range, Value::Number(outside)), "must be from 1 to 5");
    }
    assert_eq!(problem(FieldLimit { ignore_empty: true, ..range }, Value::Number(0.0)), "");
}

#[test]
fn unknown_enum_value_is_refused_only_if_declared() {
    let unknown = Value::Enum { number: 99, is_defined: false };
    let none = FieldLimit::default();
    assert_eq!(problem(none, unknown), "");
    for limit in [FieldLimit { defined_only: true, ..none }, FieldLimit { required: true, ..none }]
    {
        assert_eq!(problem(limit, unknown), "is not a known value");
    }
}

#[test]
fn list_length_is_bounded_and_described() {
    let list =
        FieldLimit { min_items: Some(1), max_items: Some(2), name: true, ..FieldLimit::default() };
    let problems = [0, 1, 2, 3].map(|count| problem(list, Value::Items(count)));
    assert_eq!(problems, ["must have 1 to 2 entries", "", "", "must have 1 to 2 entries"]);
    assert_eq!(
        list.describe(true),
        "Limits: 1 to 2 entries; each value not empty, one line, at most 128 bytes."
    );
}
