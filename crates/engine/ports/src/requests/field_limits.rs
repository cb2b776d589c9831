//! Enforces the `limit` options of the `.proto` files. The method table applies [`check`] to every
//! request that it decodes, so a handler never sees a field outside its limits.

use proto_api::field_limit::Value;
use proto_api::v1::{FieldLimit, Refusal};
use types::ids::IdError;

use crate::requests::errors::{RefusalExt as _, field_invalid};
use crate::requests::validate;

/// Returns `FIELD_INVALID` unless the `value` of the field with this path is within `limit`.
pub fn check(path: &'static str, limit: &FieldLimit, value: Value<'_>) -> Result<(), Refusal> {
    let missing = || Err(field_invalid(path, "is required"));
    match value {
        Value::Text("") | Value::Number(0.0) if limit.ignore_empty => Ok(()),
        Value::Text(text) => {
            if let Some(max) = limit.bytes_max() {
                validate::max_bytes(path, text, max as usize)?;
            }
            if limit.name && text.contains(char::is_control) {
                return Err(field_invalid(path, IdError::BadCharacter));
            }
            if (limit.required || limit.name) && types::text::is_blank(text) {
                missing()
            } else {
                Ok(())
            }
        }
        Value::Number(0.0) | Value::Enum { number: 0, .. } | Value::Message { is_set: false }
            if limit.required =>
        {
            missing()
        }
        Value::Number(number) if !is_within(number, limit.gte, limit.lte) => {
            Err(field_invalid(path, format!("must be {}", limit.range().unwrap_or_default())))
        }
        Value::Enum { is_defined: false, .. } if limit.required || limit.defined_only => {
            Err(field_invalid(path, "is not a known value"))
        }
        Value::Items(count) if !is_within(count as u32, limit.min_items, limit.max_items) => {
            let problem = format!("must have {}", limit.entries().unwrap_or_default());
            let refused = field_invalid(path, problem).with("entries", count);
            Err(match limit.max_items {
                Some(max) => refused.with("limit", max),
                None => refused,
            })
        }
        _ => Ok(()),
    }
}

/// Returns true if `value` is within both bounds. NaN is outside of any bound.
fn is_within<T: PartialOrd>(value: T, min: Option<T>, max: Option<T>) -> bool {
    min.is_none_or(|min| value >= min) && max.is_none_or(|max| value <= max)
}
