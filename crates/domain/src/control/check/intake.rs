//! Validates channel accounts, customer attributes and intake rules.
//!
//! In a valid configuration, every conversation is routed to an existing queue and every rule can
//! match. The `acd` crate selects the queue for an individual conversation.

use super::reach::{Reach, hides};
use super::{BOOST_MS_MAX, Faults, LABEL_BYTES_MAX, PlanPath, PlanProblem};
use crate::expression::{Expression, Mention};
use crate::ids::{AttributeId, ChannelId, IntentId, LanguageId, NAME_BYTES_MAX, QueueId, SiteId};
use crate::plan::{
    AccountPlan, AttributePlan, AttributeType, ContactAttribute, FLAGS, FloorPlan, IntakeRule,
    OWN_ATTRIBUTES, numbers,
};

/// Maximum number of values that an attribute can list. Declare the attribute as free text if it
/// needs more.
const VALUES_MAX: u64 = 256;
/// Maximum look-back window of a rule, in milliseconds: ten years, the longest common archive
/// retention.
const RECENT_MS_MAX: u64 = 3_650 * 86_400_000;

pub(super) fn check(plan: &FloorPlan, reach: &Reach<'_>, faults: &mut Faults) {
    check_accounts(plan, reach, faults);
    for (id, attribute) in &plan.attributes {
        let path = PlanPath::keys(["attribute", id.as_str()]);
        check_attribute(&path, (id, attribute), faults);
    }
    check_rules(plan, faults);
}

/// Checks that an attribute does not redefine a built-in one and that its listed values are valid
/// and unique.
fn check_attribute(
    path: &PlanPath,
    (id, attribute): (&AttributeId, &AttributePlan),
    faults: &mut Faults,
) {
    if OWN_ATTRIBUTES.contains(&id.as_str()) {
        let said = "this attribute is built in; intake rules can use it without a declaration".to_owned();
        faults.add(path.clone(), PlanProblem::Unreadable { said });
    }
    let AttributePlan::Listed(values) = attribute else {
        return;
    };
    let path = path.key("values");
    faults.require_range(path.clone(), values.len() as u64, (1, VALUES_MAX));
    for (at, value) in values.iter().enumerate() {
        faults.require_text(path.clone(), value, (1, NAME_BYTES_MAX));
        if values[..at].contains(value) {
            let said = format!("\"{value}\" is listed twice");
            faults.add(path.clone(), PlanProblem::Unreadable { said });
        }
    }
}

fn check_accounts(plan: &FloorPlan, reach: &Reach<'_>, faults: &mut Faults) {
    let queues = || plan.queues.keys().map(QueueId::as_str);
    for (id, account) in &plan.accounts {
        let path = PlanPath::keys(["channel_account", id.as_str()]);
        let channel = ("channel", account.channel.as_str());
        faults.require_known(
            path.key("channel"),
            channel,
            plan.channels.keys().map(ChannelId::as_str),
        );
        let site = ("site", account.site.as_str());
        faults.require_known(
            path.key("site"),
            site,
            plan.sites.keys().map(SiteId::as_str),
        );
        if plan.queues.is_empty() {
            faults.add(path.key("queue"), PlanProblem::NoFallback);
        } else {
            faults.require_known(
                path.key("queue"),
                ("queue", account.queue.as_str()),
                queues(),
            );
        }
        check_account_boost((plan, reach), &path.key("boost"), account, faults);
    }
}

fn check_rules(plan: &FloorPlan, faults: &mut Faults) {
    let queues = || plan.queues.keys().map(QueueId::as_str);
    for (at, rule) in plan.intake.iter().enumerate() {
        let path = PlanPath::keys(["intake"]).index(at);
        faults.require_known(path.key("queue"), ("queue", rule.queue.as_str()), queues());
        if let Some(language) = &rule.language {
            let known = plan.languages.keys().map(LanguageId::as_str);
            faults.require_known(path.key("language"), ("language", language.as_str()), known);
        }
        if let Some(channel) = &rule.channel {
            let known = plan.channels.keys().map(ChannelId::as_str);
            faults.require_known(path.key("channel"), ("channel", channel.as_str()), known);
        }
        for intent in rule.words.iter().flat_map(|words| &words.intents) {
            let known = plan.intents.keys().map(IntentId::as_str);
            faults.require_known(path.key("intents"), ("intent", intent.as_str()), known);
        }
        check_known(plan, &path, rule, faults);
        if let Some(topic) = &rule.topic {
            faults.require_text(path.key("topic"), topic, (1, LABEL_BYTES_MAX));
        }
        check_rule_boost(plan, &path.key("boost"), rule, faults);
        if let Some(by) = plan.intake[..at]
            .iter()
            .position(|earlier| hides(earlier, rule))
        {
            faults.add(path, PlanProblem::RuleUnreachable { by: by + 1 });
        }
    }
}

/// Checks that a rule's conditions on the customer can be satisfied.
fn check_known(plan: &FloorPlan, path: &PlanPath, rule: &IntakeRule, faults: &mut Faults) {
    let Some(words) = &rule.words else {
        return;
    };
    for (name, values) in &words.attributes {
        let path = path.key("attributes").key(name);
        check_asked(plan, &path, (name, values), faults);
    }
    if let Some(condition) = &words.condition {
        check_condition(plan, &path.key("when"), condition, faults);
    }
    if let Some(recent) = &words.recent {
        let path = path.key("recent");
        faults.require_ms(path.key("within"), recent.within_ms, (1, RECENT_MS_MAX));
        if let Some(topic) = &recent.topic {
            faults.require_text(path.key("topic"), topic, (1, LABEL_BYTES_MAX));
        }
    }
}

/// Checks that an attribute in a rule is declared and can have each of the given values.
fn check_asked(
    plan: &FloorPlan,
    path: &PlanPath,
    (name, values): (&str, &[String]),
    faults: &mut Faults,
) {
    let declared = plan.attributes.iter().find(|(id, _)| id.as_str() == name);
    let is_own = OWN_ATTRIBUTES.contains(&name);
    if declared.is_none() && !is_own {
        let known = plan.attributes.keys().map(AttributeId::as_str);
        let known = known.chain(OWN_ATTRIBUTES);
        faults.require_known(path.clone(), ("attribute", name), known);
        return;
    }
    for value in values {
        match declared {
            _ if is_own => {
                let known = plan.sites.keys().map(SiteId::as_str);
                faults.require_known(path.clone(), ("site", value), known);
            }
            Some((_, AttributePlan::Listed(listed))) => {
                let known = listed.iter().map(String::as_str);
                faults.require_known(path.clone(), ("value", value), known);
            }
            Some((_, AttributePlan::Any(AttributeType::Number))) if numbers(value).is_none() => {
                let said =
                    format!("\"{value}\" is not a number or a range such as \"10..\" or \"1..9\"");
                faults.add(path.clone(), PlanProblem::Unreadable { said });
            }
            Some((_, AttributePlan::Any(AttributeType::Flag))) => {
                faults.require_known(path.clone(), ("value", value), FLAGS.into_iter());
            }
            Some((_, AttributePlan::Any(AttributeType::Text))) => {
                faults.require_text(path.clone(), value, (1, NAME_BYTES_MAX));
            }
            Some((_, AttributePlan::Any(AttributeType::Number))) | None => {}
        }
    }
}

/// Checks that a condition uses only defined names and possible values. Otherwise it would silently
/// evaluate to false.
fn check_condition(
    plan: &FloorPlan,
    path: &PlanPath,
    condition: &Expression<ContactAttribute>,
    faults: &mut Faults,
) {
    for Mention {
        attribute,
        text,
        at,
    } in condition.mentions()
    {
        let path = path.byte(at.start);
        match (&attribute, text.as_deref()) {
            (ContactAttribute::Language, Some(language)) => {
                let known = plan.languages.keys().map(LanguageId::as_str);
                faults.require_known(path, ("language", language), known);
            }
            (ContactAttribute::Channel, Some(channel)) => {
                let known = plan.channels.keys().map(ChannelId::as_str);
                faults.require_known(path, ("channel", channel), known);
            }
            (ContactAttribute::Region | ContactAttribute::Site, Some(site)) => {
                let known = plan.sites.keys().map(SiteId::as_str);
                faults.require_known(path, ("site", site), known);
            }
            (ContactAttribute::Customer(name) | ContactAttribute::Number(name), None) => {
                check_declared(plan, path, (&attribute, name), faults);
            }
            (ContactAttribute::Customer(name), Some(value)) => match plan.attributes.get(name) {
                Some(AttributePlan::Listed(listed)) => {
                    let known = listed.iter().map(String::as_str);
                    faults.require_known(path, ("value", value), known);
                }
                Some(AttributePlan::Any(AttributeType::Flag)) => {
                    faults.require_known(path, ("value", value), FLAGS.into_iter());
                }
                Some(AttributePlan::Any(_)) | None => {}
            },
            _ => {}
        }
    }
}

/// Checks that an attribute in a condition is declared and is used according to its type.
fn check_declared(
    plan: &FloorPlan,
    path: PlanPath,
    (asked, name): (&ContactAttribute, &AttributeId),
    faults: &mut Faults,
) {
    let Some(declared) = plan.attributes.get(name) else {
        let known = plan.attributes.keys().map(AttributeId::as_str);
        faults.require_known(path, ("attribute", name.as_str()), known);
        return;
    };
    let is_number = *declared == AttributePlan::Any(AttributeType::Number);
    let said = match asked {
        ContactAttribute::Customer(_) if is_number => {
            format!("\"{name}\" is a number: use number.{name} >= 1")
        }
        ContactAttribute::Number(_) if !is_number => {
            format!("\"{name}\" is not a number: use customer.{name} has \"a value\"")
        }
        _ => return,
    };
    faults.add(path, PlanProblem::Unreadable { said });
}

/// Checks that a rule's boost has an effect in its queue. An unknown queue is reported separately.
fn check_rule_boost(plan: &FloorPlan, path: &PlanPath, rule: &IntakeRule, faults: &mut Faults) {
    faults.require_ms(path.clone(), rule.boost_ms, (0, BOOST_MS_MAX));
    let refused = plan
        .queues
        .get(&rule.queue)
        .is_some_and(|queue| queue.boost_ms_max == 0);
    if rule.boost_ms > 0 && refused {
        let queue = rule.queue.to_string();
        faults.add(path.clone(), PlanProblem::BoostNotAllowed { queue });
    }
}

/// Checks that a channel account's boost has an effect in at least one queue that the account
/// routes to.
fn check_account_boost(
    (plan, reach): (&FloorPlan, &Reach<'_>),
    path: &PlanPath,
    account: &AccountPlan,
    faults: &mut Faults,
) {
    faults.require_ms(path.clone(), account.boost_ms, (0, BOOST_MS_MAX));
    let reached = reach.queues(account).into_iter();
    let allowed = reached
        .filter_map(|queue| plan.queues.get(queue))
        .map(|queue| queue.boost_ms_max)
        .max();
    if account.boost_ms > 0 && allowed == Some(0) {
        faults.add(path.clone(), PlanProblem::BoostAllowedNowhere);
    }
}
