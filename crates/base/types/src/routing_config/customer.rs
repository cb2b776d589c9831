//! Customer attributes, and an intake rule's criteria for the customer and the first message.
//!
//! Values are interpreted the same way when a configuration is validated, when a conversation opens
//! and when a rule is matched. The `acd` crate selects the matching rule, and the `classifier`
//! crate analyzes messages.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::Serialize;

use super::{ContactAttribute, RoutingConfig};
use crate::expression::Expression;
use crate::ids::{AttributeId, IntentId};
use crate::text::normalize_tag;

/// Maximum number of attribute values per conversation. A customer record has only a few
/// attributes, but each can have several values, as tags do.
pub const ATTRIBUTES_MAX: usize = 16;
/// The built-in attributes: the channel account's site (`region`) and the site that received the
/// request (`site`).
pub const BUILT_IN_ATTRIBUTES: [&str; 2] = ["region", "site"];
/// The values of [`AttributeType::Flag`].
pub const FLAGS: [&str; 2] = ["true", "false"];

/// The allowed values of a customer attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttributeConfig {
    /// One of these values, listed in the order of the configuration file.
    Listed(Vec<String>),
    /// Any value of a type.
    Any(AttributeType),
}

/// The type of a customer attribute whose values are not listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttributeType {
    /// An integer. Intake rules can match it against a range.
    Number,
    /// `true` or `false`.
    Flag,
    /// Any string, such as a contract number.
    Text,
}

/// The value of a customer attribute that the routing configuration declares.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct CustomerAttribute {
    /// The name of the attribute.
    pub name: AttributeId,
    /// The value of the attribute.
    pub value: Box<str>,
}

/// The reason why a customer attribute was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AttributeError {
    /// The routing configuration does not declare the attribute.
    #[error("is not declared in the routing configuration")]
    Undeclared,
    /// The value is not one of those that the routing configuration lists.
    #[error("has a value that the routing configuration does not list")]
    Unlisted,
    /// The value is not an integer.
    #[error("must be an integer")]
    NotANumber,
    /// The value is not `true` or `false`.
    #[error("must be true or false")]
    NotAFlag,
}

impl RoutingConfig {
    /// Rewrites an attribute from a client in the spelling that this configuration declares, so
    /// that `Level = GOLD` becomes `level = gold` and the number `07` becomes `7`.
    ///
    /// Free text keeps its case, because it may be an opaque ID. An unknown name or value is left
    /// for [`Self::check_attribute`] to report.
    pub fn normalize_attribute(&self, attribute: &mut CustomerAttribute) {
        let name = normalize_tag(attribute.name.as_str());
        let mut declared = self.attributes.iter();
        let Some((id, config)) = declared.find(|(id, _)| normalize_tag(id.as_str()) == name) else {
            return;
        };
        attribute.name = id.clone();
        let value = normalize_tag(&attribute.value);
        let normal = match config {
            AttributeConfig::Listed(values) => {
                let mut values = values.iter();
                values.find(|known| normalize_tag(known) == value).cloned()
            }
            AttributeConfig::Any(AttributeType::Number) => {
                parse_number(&value).map(|number| number.to_string())
            }
            AttributeConfig::Any(AttributeType::Flag) => {
                FLAGS.contains(&value.as_str()).then_some(value)
            }
            AttributeConfig::Any(AttributeType::Text) => None,
        };
        if let Some(normal) = normal {
            attribute.value = normal.into();
        }
    }

    /// Validates a customer attribute that a client supplied.
    ///
    /// # Errors
    /// Returns an error if the attribute is not declared or its value is not allowed.
    pub fn check_attribute(&self, attribute: &CustomerAttribute) -> Result<(), AttributeError> {
        let value = &*attribute.value;
        let fault = match self.attributes.get(&attribute.name) {
            None => Some(AttributeError::Undeclared),
            Some(AttributeConfig::Listed(values)) => {
                let is_listed = values.iter().any(|known| known == value);
                (!is_listed).then_some(AttributeError::Unlisted)
            }
            Some(AttributeConfig::Any(AttributeType::Number)) => {
                parse_number(value).is_none().then_some(AttributeError::NotANumber)
            }
            Some(AttributeConfig::Any(AttributeType::Flag)) => {
                (!FLAGS.contains(&value)).then_some(AttributeError::NotAFlag)
            }
            Some(AttributeConfig::Any(AttributeType::Text)) => None,
        };
        fault.map_or(Ok(()), Err)
    }
}

impl AttributeConfig {
    /// Returns true if a customer's `value` equals an intake rule's `expected` value or, for
    /// numbers, is within that range.
    pub fn matches(&self, value: &str, expected: &str) -> bool {
        match self {
            Self::Any(AttributeType::Number) => {
                let expected = parse_range(expected).zip(parse_number(value));
                expected.is_some_and(|(expected, value)| expected.contains(&value))
            }
            Self::Listed(_) | Self::Any(AttributeType::Flag | AttributeType::Text) => {
                value == expected
            }
        }
    }
}

/// An intake rule's criteria for the first message and the customer. All of them must match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntakeCriteria {
    /// The message must contain one of these keywords. `refund*` matches a word prefix. An empty
    /// list matches every message.
    pub keywords: Vec<String>,
    /// A regular expression that must match somewhere in the message.
    pub pattern: Option<String>,
    /// The message must be classified as one of these intents. An empty list matches every message.
    pub intents: Vec<IntentId>,
    /// The minimum confidence of the intent classification, in thousandths.
    pub min_confidence_permille: u16,
    /// The customer must have each of these attributes, with one of the listed values.
    pub attributes: BTreeMap<String, Vec<String>>,
    /// A condition that the conversation must satisfy.
    pub condition: Option<Expression<ContactAttribute>>,
    /// Requires the customer to have had recent conversations.
    pub recent: Option<RecentContacts>,
}

/// An intake rule's criteria for the customer's previous conversations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecentContacts {
    /// The minimum number of previous conversations. At most 8.
    pub count_min: u32,
    /// Only conversations that ended within this many milliseconds count.
    pub within_ms: u64,
    /// If set, only conversations with this topic count.
    pub topic: Option<String>,
}

impl IntakeCriteria {
    /// Returns true if only the cell's leader can evaluate these criteria, because they require
    /// classifying the message or looking up previous conversations. Attributes are part of the log
    /// entry, so every replica can evaluate them.
    pub fn needs_classification(&self) -> bool {
        !self.keywords.is_empty()
            || self.pattern.is_some()
            || !self.intents.is_empty()
            || self.recent.is_some()
    }
}

impl Default for IntakeCriteria {
    fn default() -> Self {
        Self {
            keywords: Vec::new(),
            pattern: None,
            intents: Vec::new(),
            min_confidence_permille: 800,
            attributes: BTreeMap::new(),
            condition: None,
            recent: None,
        }
    }
}

fn parse_number(text: &str) -> Option<i64> {
    text.parse().ok()
}

/// Parses a number or an inclusive range, such as `7`, `1..9`, `10..` or `..9`. Returns `None` if
/// it is invalid or empty.
pub fn parse_range(expected: &str) -> Option<RangeInclusive<i64>> {
    let Some((from, to)) = expected.split_once("..") else {
        return parse_number(expected).map(|one| one..=one);
    };
    let end = |text: &str, open: i64| match text {
        "" => Some(open),
        text => parse_number(text),
    };
    let span = end(from, i64::MIN)?..=end(to, i64::MAX)?;
    let has_bound = !(from.is_empty() && to.is_empty());
    (has_bound && !span.is_empty()).then_some(span)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_attribute_matches_value_or_inclusive_range() {
        let orders = AttributeConfig::Any(AttributeType::Number);
        for (expected, fitting) in [
            ("7", vec!["7", "07"]),
            ("7..", vec!["7", "8", "07"]),
            ("..7", vec!["-3", "6", "7", "07"]),
            ("-3..6", vec!["-3", "6"]),
        ] {
            let all = ["-3", "6", "7", "8", "07", "many"];
            let found = all.into_iter().filter(|value| orders.matches(value, expected));
            let found: Vec<&str> = found.collect();
            assert_eq!(found, fitting, "{expected}");
        }
        for nothing in ["", "..", "9..1", "many", "1..many", "1...2"] {
            assert_eq!(parse_range(nothing), None, "{nothing}");
        }
    }
}
