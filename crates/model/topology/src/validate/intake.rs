//! Validates channel accounts, customer attributes and intake rules.
//!
//! In a valid configuration, every conversation is routed to an existing queue and every rule can
//! match. The `acd` crate selects the queue for an individual conversation.

use std::collections::BTreeSet;

use types::expression::{AttributeRef, Expression};
use types::ids::{AttributeId, ChannelId, IntentId, LanguageId, NAME_BYTES_MAX, QueueId, SiteId};
use types::routing_config::{
    AttributeConfig, AttributeType, BUILT_IN_ATTRIBUTES, ChannelAccountConfig, ContactAttribute,
    FLAGS, IntakeRule, RoutingConfig, parse_range,
};
use types::text::normalize_tag;
use types::time_units::DAY_MS;

use super::reachability::{ReachableQueues, shadows};
use super::{BOOST_MS_MAX, ErrorCollector, LABEL_BYTES_MAX, RoutingKeyPath, ValidationProblem};

/// Maximum number of values that an attribute can list. Declare the attribute as free text if it
/// needs more.
const VALUES_MAX: u64 = 256;
/// Maximum period over which an intake rule can count a customer's past conversations, in
/// milliseconds: ten years, the longest common archive retention.
const RECENT_MS_MAX: u64 = 3_650 * DAY_MS;

pub(super) fn check(
    config: &RoutingConfig,
    reach: &ReachableQueues<'_>,
    errors: &mut ErrorCollector,
) {
    check_accounts(config, reach, errors);
    let mut names = BTreeSet::new();
    for (id, attribute) in &config.attributes {
        let path = RoutingKeyPath::keys(["attribute", id.as_str()]);
        if !names.insert(normalize_tag(id.as_str())) {
            let message = "this attribute is already declared in another spelling".to_owned();
            errors.add(path.clone(), ValidationProblem::InvalidValue { message });
        }
        check_attribute(&path, id, attribute, errors);
    }
    check_rules(config, errors);
}

/// Checks that an attribute does not redefine a built-in one and that its listed values are valid
/// and unique.
fn check_attribute(
    path: &RoutingKeyPath,
    id: &AttributeId,
    attribute: &AttributeConfig,
    errors: &mut ErrorCollector,
) {
    if BUILT_IN_ATTRIBUTES.contains(&normalize_tag(id.as_str()).as_str()) {
        let message =
            "this attribute is built in; intake rules can use it without a declaration".to_owned();
        errors.add(path.clone(), ValidationProblem::InvalidValue { message });
    }
    let AttributeConfig::Listed(values) = attribute else {
        return;
    };
    let path = path.key("values");
    errors.require_range(path.clone(), values.len() as u64, 1, VALUES_MAX);
    let mut distinct = BTreeSet::new();
    for value in values {
        errors.require_text(path.clone(), value, 1, NAME_BYTES_MAX);
        if !distinct.insert(normalize_tag(value)) {
            let message = format!("\"{value}\" is listed twice");
            errors.add(path.clone(), ValidationProblem::InvalidValue { message });
        }
    }
}

fn check_accounts(
    config: &RoutingConfig,
    reach: &ReachableQueues<'_>,
    errors: &mut ErrorCollector,
) {
    let queues = || config.queues.keys().map(QueueId::as_str);
    for (id, account) in &config.channel_accounts {
        let path = RoutingKeyPath::keys(["channel_account", id.as_str()]);
        errors.require_known(
            path.key("channel"),
            "channel",
            account.channel.as_str(),
            config.channels.keys().map(ChannelId::as_str),
        );
        errors.require_known(
            path.key("site"),
            "site",
            account.site.as_str(),
            config.sites.keys().map(SiteId::as_str),
        );
        if config.queues.is_empty() {
            errors.add(path.key("queue"), ValidationProblem::NoFallback);
        } else {
            errors.require_known(path.key("queue"), "queue", account.queue.as_str(), queues());
        }
        check_account_boost(config, reach, &path.key("boost"), account, errors);
    }
}

fn check_rules(config: &RoutingConfig, errors: &mut ErrorCollector) {
    let queues = || config.queues.keys().map(QueueId::as_str);
    for (at, rule) in config.intake.iter().enumerate() {
        let path = RoutingKeyPath::keys(["intake"]).index(at);
        errors.require_known(path.key("queue"), "queue", rule.queue.as_str(), queues());
        if let Some(language) = &rule.language {
            let known = config.languages.keys().map(LanguageId::as_str);
            errors.require_known(path.key("language"), "language", language.as_str(), known);
        }
        if let Some(channel) = &rule.channel {
            let known = config.channels.keys().map(ChannelId::as_str);
            errors.require_known(path.key("channel"), "channel", channel.as_str(), known);
        }
        for intent in rule.criteria.iter().flat_map(|criteria| &criteria.intents) {
            let known = config.intents.keys().map(IntentId::as_str);
            errors.require_known(path.key("intents"), "intent", intent.as_str(), known);
        }
        check_customer_criteria(config, &path, rule, errors);
        if let Some(topic) = &rule.topic {
            errors.require_text(path.key("topic"), topic, 1, LABEL_BYTES_MAX);
        }
        check_rule_boost(config, &path.key("boost"), rule, errors);
        if let Some(by) = config.intake[..at].iter().position(|earlier| shadows(earlier, rule)) {
            errors.add(path, ValidationProblem::RuleUnreachable { by: by + 1 });
        }
    }
}

/// Checks that a rule's conditions on the customer can be satisfied.
fn check_customer_criteria(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    rule: &IntakeRule,
    errors: &mut ErrorCollector,
) {
    let Some(criteria) = &rule.criteria else {
        return;
    };
    for (name, values) in &criteria.attributes {
        let path = path.key("attributes").key(name);
        check_attribute_values(config, &path, name, values, errors);
    }
    if let Some(condition) = &criteria.condition {
        check_condition(config, &path.key("when"), condition, errors);
    }
    if let Some(recent) = &criteria.recent {
        let path = path.key("recent");
        errors.require_ms(path.key("within"), recent.within_ms, 1, RECENT_MS_MAX);
        if let Some(topic) = &recent.topic {
            errors.require_text(path.key("topic"), topic, 1, LABEL_BYTES_MAX);
        }
    }
}

/// Checks that an attribute in a rule is declared and can have each of the given values.
fn check_attribute_values(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    name: &str,
    values: &[String],
    errors: &mut ErrorCollector,
) {
    let declared = config.attributes.iter().find(|(id, _)| id.as_str() == name);
    let is_built_in = BUILT_IN_ATTRIBUTES.contains(&name);
    if declared.is_none() && !is_built_in {
        let known = config.attributes.keys().map(AttributeId::as_str);
        let known = known.chain(BUILT_IN_ATTRIBUTES);
        errors.require_known(path.clone(), "attribute", name, known);
        return;
    }
    for value in values {
        match declared {
            _ if is_built_in => {
                let known = config.sites.keys().map(SiteId::as_str);
                errors.require_known(path.clone(), "site", value, known);
            }
            Some((_, AttributeConfig::Listed(listed))) => {
                let known = listed.iter().map(String::as_str);
                errors.require_known(path.clone(), "value", value, known);
            }
            Some((_, AttributeConfig::Any(AttributeType::Number)))
                if parse_range(value).is_none() =>
            {
                let message =
                    format!("\"{value}\" is not a number or a range such as \"10..\" or \"1..9\"");
                errors.add(path.clone(), ValidationProblem::InvalidValue { message });
            }
            Some((_, AttributeConfig::Any(AttributeType::Flag))) => {
                errors.require_known(path.clone(), "value", value, FLAGS.into_iter());
            }
            Some((_, AttributeConfig::Any(AttributeType::Text))) => {
                errors.require_text(path.clone(), value, 1, NAME_BYTES_MAX);
            }
            Some((_, AttributeConfig::Any(AttributeType::Number))) | None => {}
        }
    }
}

/// Checks that a condition uses only defined names and possible values. Otherwise it would silently
/// evaluate to false.
fn check_condition(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    condition: &Expression<ContactAttribute>,
    errors: &mut ErrorCollector,
) {
    for AttributeRef { attribute, text, at } in condition.references() {
        let path = path.byte(at.start);
        match (&attribute, text.as_deref()) {
            (ContactAttribute::Language, Some(language)) => {
                let known = config.languages.keys().map(LanguageId::as_str);
                errors.require_known(path, "language", language, known);
            }
            (ContactAttribute::Channel, Some(channel)) => {
                let known = config.channels.keys().map(ChannelId::as_str);
                errors.require_known(path, "channel", channel, known);
            }
            (ContactAttribute::Region | ContactAttribute::Site, Some(site)) => {
                let known = config.sites.keys().map(SiteId::as_str);
                errors.require_known(path, "site", site, known);
            }
            (ContactAttribute::Customer(name) | ContactAttribute::Number(name), None) => {
                check_declared(config, path, &attribute, name, errors);
            }
            (ContactAttribute::Customer(name), Some(value)) => match config.attributes.get(name) {
                Some(AttributeConfig::Listed(listed)) => {
                    let known = listed.iter().map(String::as_str);
                    errors.require_known(path, "value", value, known);
                }
                Some(AttributeConfig::Any(AttributeType::Flag)) => {
                    errors.require_known(path, "value", value, FLAGS.into_iter());
                }
                Some(AttributeConfig::Any(_)) | None => {}
            },
            _ => {}
        }
    }
}

/// Checks that an attribute in a condition is declared and is used according to its type.
fn check_declared(
    config: &RoutingConfig,
    path: RoutingKeyPath,
    usage: &ContactAttribute,
    name: &AttributeId,
    errors: &mut ErrorCollector,
) {
    let Some(declared) = config.attributes.get(name) else {
        let known = config.attributes.keys().map(AttributeId::as_str);
        errors.require_known(path, "attribute", name.as_str(), known);
        return;
    };
    let is_number = *declared == AttributeConfig::Any(AttributeType::Number);
    let message = match usage {
        ContactAttribute::Customer(_) if is_number => {
            format!("\"{name}\" is a number: use number.{name} >= 1")
        }
        ContactAttribute::Number(_) if !is_number => {
            format!("\"{name}\" is not a number: use customer.{name} has \"a value\"")
        }
        _ => return,
    };
    errors.add(path, ValidationProblem::InvalidValue { message });
}

/// Checks that an intake rule's boost (head start in the queue) has an effect in its queue. An
/// unknown queue is reported separately.
fn check_rule_boost(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    rule: &IntakeRule,
    errors: &mut ErrorCollector,
) {
    errors.require_ms(path.clone(), rule.boost_ms, 0, BOOST_MS_MAX);
    let refused = config.queues.get(&rule.queue).is_some_and(|queue| queue.boost_max_ms == 0);
    if rule.boost_ms > 0 && refused {
        let queue = rule.queue.to_string();
        errors.add(path.clone(), ValidationProblem::BoostNotAllowed { queue });
    }
}

/// Checks that a channel account's boost (head start in the queue) has an effect in at least one
/// queue that the account routes to.
fn check_account_boost(
    config: &RoutingConfig,
    reach: &ReachableQueues<'_>,
    path: &RoutingKeyPath,
    account: &ChannelAccountConfig,
    errors: &mut ErrorCollector,
) {
    errors.require_ms(path.clone(), account.boost_ms, 0, BOOST_MS_MAX);
    let reached = reach.queues(account).into_iter();
    let allowed =
        reached.filter_map(|queue| config.queues.get(queue)).map(|queue| queue.boost_max_ms).max();
    if account.boost_ms > 0 && allowed == Some(0) {
        errors.add(path.clone(), ValidationProblem::BoostAllowedNowhere);
    }
}
