//! Customer attributes sent by clients: validation against the routing configuration, and matching
//! against intake rules.
//!
//! Invariant: an attribute name or value that the active routing configuration does not declare
//! never blocks a customer. The conversation starts without it, and a routing decision records
//! that. Attributes are declared in the routing configuration, and routing by the first message is
//! in `intake`.

use types::expression::Subject;
use types::ids::{AttributeId, LanguageId, NAME_BYTES_MAX};
use types::routing_config::{
    ATTRIBUTES_MAX, AttributeConfig, ChannelAccountConfig, ContactAttribute, CustomerAttribute,
    IntakeCriteria, RoutingConfig,
};

use super::check_length;
use super::intake::matches_language;
use crate::command::Open;
use crate::command::refusal::Refusal;
use crate::conversation::Conversation;
use crate::conversation::transcript::Author;
use crate::event::batch::EventBatch;
use crate::matching::routing_decisions::{RoutingDirective, RoutingMethod};

/// Maximum number of unknown attributes listed in one routing decision. Together with their values
/// they fit in its 1 KiB reason.
const NAMED_MAX: usize = 3;

/// Refuses an `Open` command with too many attributes or an attribute value that is too long.
pub(super) fn validate(open: &Open) -> Result<(), Refusal> {
    check_length("attributes", open.attributes.len(), ATTRIBUTES_MAX)?;
    for provided in &open.attributes {
        check_length("attributes", provided.value.len(), NAME_BYTES_MAX)?;
    }
    Ok(())
}

/// Records a routing decision that lists the attributes the active routing configuration does not
/// declare, which suggests that the client targets another version.
///
/// This happens at most once per conversation, because a client sends the same attributes with
/// every `Open`.
pub(super) fn record_unknown(batch: &mut EventBatch<'_>, conversation: &Conversation, open: &Open) {
    let state = batch.state;
    let Some(config) = state.routing_config() else {
        return;
    };
    let unknown = open.attributes.iter();
    let unknown = unknown.filter(|provided| config.check_attribute(provided).is_err());
    let unknown: Vec<String> =
        unknown.map(|provided| format!("{} = {}", provided.name, provided.value)).collect();
    let mut decisions = conversation.routing_decisions.iter();
    if unknown.is_empty()
        || decisions.any(|decision| decision.method == RoutingMethod::UnknownDetailsDropped)
    {
        return;
    }
    let more = match unknown.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let named: Vec<String> = unknown.into_iter().take(NAMED_MAX).collect();
    let noted = RoutingDirective {
        by: Author::System,
        reason: format!("{}{more}", named.join(", ")).into(),
        to: None,
        take_over: false,
    };
    batch.record_decision(
        conversation,
        RoutingMethod::UnknownDetailsDropped,
        None,
        Box::new(noted),
    );
}

/// Returns the attributes to store on a conversation: those that the routing configuration
/// declares. Names share the configuration's allocation.
pub(super) fn declared_only(config: &RoutingConfig, open: &Open) -> Box<[CustomerAttribute]> {
    let provided = open.attributes.iter();
    let provided = provided.filter(|provided| config.check_attribute(provided).is_ok());
    provided
        .map(|provided| {
            let known = config.attributes.get_key_value(&provided.name);
            CustomerAttribute {
                name: known.map_or(&provided.name, |(name, _)| name).clone(),
                value: provided.value.clone(),
            }
        })
        .collect()
}

/// Merges stored attributes with those of a later `Open` command. For each name, the newer values
/// replace the older ones.
pub(super) fn merge(
    config: &RoutingConfig,
    known: &[CustomerAttribute],
    open: &Open,
) -> Box<[CustomerAttribute]> {
    let provided = declared_only(config, open);
    let still = known.iter();
    let still = still.filter(|known| provided.iter().all(|provided| provided.name != known.name));
    let room = ATTRIBUTES_MAX.saturating_sub(provided.len());
    still.take(room).chain(provided.iter()).cloned().collect()
}

/// Returns true if every attribute that the intake rule requires has one of the accepted values,
/// and the rule's condition is true.
pub(super) fn match_rule(
    config: &RoutingConfig,
    account: &ChannelAccountConfig,
    open: &Open,
    rule: &IntakeCriteria,
) -> bool {
    let is_known = |(name, values): (&String, &Vec<String>)| {
        let one_of = |known: &str| values.iter().any(|value| value == known);
        match name.as_str() {
            "region" => one_of(account.site.as_str()),
            "site" => one_of(open.site.as_str()),
            name => open.attributes.iter().any(|provided| {
                let declared = config.attributes.get(&provided.name);
                let fits = |declared: &AttributeConfig| {
                    let mut values = values.iter();
                    values.any(|value| declared.matches(&provided.value, value))
                };
                provided.name.as_str() == name && declared.is_some_and(fits)
            }),
        }
    };
    let contact = IntakeContact { config, account, open };
    let condition = rule.condition.as_ref();
    rule.attributes.iter().all(is_known) && condition.is_none_or(|rule| rule.evaluate(&contact))
}

/// A new conversation, as input for evaluating intake conditions.
struct IntakeContact<'a> {
    config: &'a RoutingConfig,
    account: &'a ChannelAccountConfig,
    open: &'a Open,
}

impl IntakeContact<'_> {
    /// Returns the values that the client sent for an attribute, skipping those that the routing
    /// configuration does not allow.
    fn declared_values(&self, name: &AttributeId) -> impl Iterator<Item = &str> {
        let provided = self.open.attributes.iter();
        let provided = provided.filter(move |provided| provided.name == *name);
        let known = provided.filter(move |provided| self.config.check_attribute(provided).is_ok());
        known.map(|provided| &*provided.value)
    }
}

impl Subject<ContactAttribute> for IntakeContact<'_> {
    fn number(&self, attribute: &ContactAttribute) -> u64 {
        let ContactAttribute::Number(name) = attribute else {
            return 0;
        };
        let numbers = self.declared_values(name).filter_map(|value| value.parse::<u64>().ok());
        numbers.max().unwrap_or(0)
    }

    fn text(&self, attribute: &ContactAttribute) -> &str {
        match attribute {
            ContactAttribute::Language => {
                let tag = self.open.language.as_ref().map_or("", LanguageId::as_str);
                let known = self.config.languages.keys().map(LanguageId::as_str);
                let known = known.filter(|known| matches_language(tag, known));
                known.max_by_key(|known| known.len()).unwrap_or("")
            }
            ContactAttribute::Channel => self.account.channel.as_str(),
            ContactAttribute::Region => self.account.site.as_str(),
            ContactAttribute::Site => self.open.site.as_str(),
            _ => "",
        }
    }

    fn has(&self, attribute: &ContactAttribute, text: &str) -> bool {
        match attribute {
            ContactAttribute::Topics => self.open.topics.iter().any(|topic| topic == text),
            ContactAttribute::Customer(name) => {
                self.declared_values(name).any(|value| value == text)
            }
            _ => false,
        }
    }
}
