//! The `limit` option of a request's fields: what it means, and how it reads in documentation.
//!
//! `proto-build` generates [`Rpc::check_limits`](crate::rpc::Rpc::check_limits) from the options, and
//! the method table calls it before every handler.

use crate::v1::{FieldLimit, Refusal};

/// Maximum length of a `name` that has no `max_bytes`, in bytes.
const NAME_BYTES_MAX: u32 = 128;

/// Checks one value against its limit. The first argument is the field's path, such as `reply.text`.
pub type Check = fn(&'static str, &FieldLimit, Value<'_>) -> Result<(), Refusal>;

/// What a limit applies to.
#[derive(Debug, Clone, Copy)]
pub enum Value<'a> {
    /// A string.
    Text(&'a str),
    /// A number of any type. Limits are below 2^53, so rounding cannot move a number across one.
    Number(f64),
    /// An enum's number, and whether the enum defines it.
    Enum { number: i32, is_defined: bool },
    /// A nested message.
    Message { is_set: bool },
    /// The length of a list or a map.
    Items(usize),
}

/// The part of `google.protobuf.FieldOptions` that holds the limit.
#[derive(Clone, Copy, prost::Message)]
pub struct FieldOptions {
    #[prost(message, optional, tag = "50002")]
    pub limit: Option<FieldLimit>,
}

impl FieldLimit {
    /// Returns true if the value, or each value of a list or a map, must not be empty, blank or 0.
    pub fn needs_value(&self) -> bool {
        !self.ignore_empty && (self.required || self.name)
    }

    /// Returns the maximum length of a string, in bytes.
    pub fn bytes_max(&self) -> Option<u32> {
        self.max_bytes.or(self.name.then_some(NAME_BYTES_MAX))
    }

    /// Describes the range of a number, such as "from 1 to 5".
    pub fn range(&self) -> Option<String> {
        let zero = if self.ignore_empty { "0 or " } else { "" };
        match (self.gte, self.lte) {
            (Some(min), Some(max)) => Some(format!("{zero}from {min} to {max}")),
            (Some(min), None) => Some(format!("{zero}at least {min}")),
            (None, max) => max.map(|max| format!("at most {max}")),
        }
    }

    /// Describes the length of a list or a map, such as "1 to 10 entries".
    pub fn entries(&self) -> Option<String> {
        match (self.min_items, self.max_items) {
            (Some(min), Some(max)) => Some(format!("{min} to {max} entries")),
            (Some(min), None) => Some(format!("{min} or more entries")),
            (None, max) => max.map(|max| format!("at most {max} entries")),
        }
    }

    /// Describes the whole limit in a sentence. `is_collection` is true for a list or a map.
    pub fn describe(&self, is_collection: bool) -> String {
        let required = if is_collection { "not empty" } else { "required" };
        let rules = [
            self.needs_value().then(|| required.to_owned()),
            self.name.then(|| "one line".to_owned()),
            self.defined_only.then(|| "a known value".to_owned()),
            self.bytes_max().map(|max| format!("at most {max} bytes")),
            self.range(),
        ];
        let rules = Vec::from_iter(rules.into_iter().flatten()).join(", ");
        let each = if is_collection { "each value " } else { "" };
        let mut parts = Vec::from_iter(self.entries());
        parts.extend((!rules.is_empty()).then(|| format!("{each}{rules}")));
        format!("Limits: {}.", parts.join("; "))
    }
}
