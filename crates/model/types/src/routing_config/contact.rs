//! The attributes of a new conversation that an intake rule's condition can test.
//!
//! Every attribute comes from the opening command or the routing configuration, so all replicas
//! select the same rule. `requirement` defines the attributes of agents, and `customer` defines the
//! criteria for the first message.

use crate::expression::{Attribute, ValueType};
use crate::ids::AttributeId;

/// An attribute of a conversation that a condition can test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContactAttribute {
    /// `language`: the configured language that best matches the customer's, such as `en` for
    /// `en-US`. Empty if none matches.
    Language,
    /// `channel`: the conversation's channel type.
    Channel,
    /// `region`: the site of the channel account.
    Region,
    /// `site`: the site that received the request.
    Site,
    /// `topics`: the topics that the client supplied.
    Topics,
    /// `customer.level`: the values of a customer attribute. It is a set because an attribute, such
    /// as a tag, can have several values.
    Customer(AttributeId),
    /// `number.orders`: the largest value of a numeric customer attribute, or 0 if it is not set.
    Number(AttributeId),
}

impl Attribute for ContactAttribute {
    const NAMES: &'static [&'static str] = &[
        "language",
        "channel",
        "region",
        "site",
        "topics",
        "customer.",
        "number.",
    ];

    fn lookup(name: &str, member: Option<&str>) -> Option<(Self, ValueType)> {
        let found = match (name, member) {
            ("language", None) => (Self::Language, ValueType::Text),
            ("channel", None) => (Self::Channel, ValueType::Text),
            ("region", None) => (Self::Region, ValueType::Text),
            ("site", None) => (Self::Site, ValueType::Text),
            ("topics", None) => (Self::Topics, ValueType::TextSet),
            ("customer", Some(of)) => (
                Self::Customer(AttributeId::new(of).ok()?),
                ValueType::TextSet,
            ),
            ("number", Some(of)) => (Self::Number(AttributeId::new(of).ok()?), ValueType::Number),
            _ => return None,
        };
        Some(found)
    }
}
