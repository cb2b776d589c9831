//! Computes the queues that a channel account's conversations can reach when neither the client nor
//! a routing hook selects one.
//!
//! The analysis follows the order of the intake rules, so a rule that earlier rules shadow does not
//! make its queue reachable. The `acd` crate routes individual conversations. `queues` and
//! `residency` check that the reachable queues have agents.

use std::collections::{BTreeMap, BTreeSet};

use types::ids::{ChannelId, QueueId, SiteId};
use types::routing_config::{ChannelAccountConfig, IntakeCriteria, IntakeRule, RoutingConfig};

/// The built-in attribute that holds the home region of a channel account's customers.
const REGION: &str = "region";

/// The reachable queues for each combination of channel and site, the only properties of a channel
/// account that intake rules can test.
pub(super) struct ReachableQueues<'p>(BTreeMap<(&'p ChannelId, &'p SiteId), IntakeRoutes<'p>>);

struct IntakeRoutes<'p> {
    /// The queues of the rules that are the first match for some conversation.
    queues: BTreeSet<&'p QueueId>,
    /// Whether some rule matches every conversation, so that the account's fallback queue is never
    /// used.
    has_catch_all: bool,
}

impl<'p> ReachableQueues<'p> {
    pub(super) fn new(config: &'p RoutingConfig) -> Self {
        let mut routes = BTreeMap::new();
        for account in config.channel_accounts.values() {
            let (channel, site) = (&account.channel, &account.site);
            routes
                .entry((channel, site))
                .or_insert_with(|| IntakeRoutes::new(config, channel, site));
        }
        Self(routes)
    }

    /// Returns the queues that the account's conversations can reach.
    pub(super) fn queues<'a>(&'a self, account: &'a ChannelAccountConfig) -> BTreeSet<&'a QueueId> {
        let routes = self.0.get(&(&account.channel, &account.site));
        let by_rules = routes.into_iter().flat_map(|routes| &routes.queues).copied();
        let mut queues: BTreeSet<&'a QueueId> = by_rules.collect();
        if routes.is_none_or(|routes| !routes.has_catch_all) {
            queues.insert(&account.queue);
        }
        queues
    }
}

impl<'p> IntakeRoutes<'p> {
    fn new(config: &'p RoutingConfig, channel: &ChannelId, site: &SiteId) -> Self {
        let mut queues = BTreeSet::new();
        let mut before: Vec<IntakeRule> = Vec::new();
        for rule in &config.intake {
            let Some(rest) = remaining_criteria(rule, channel, site) else {
                continue;
            };
            if !before.iter().any(|earlier| shadows(earlier, &rest)) {
                queues.insert(&rule.queue);
                before.push(rest);
            }
        }
        let is_unconditional = |rule: &IntakeRule| {
            rule.language.is_none() && rule.topic.is_none() && rule.criteria.is_none()
        };
        Self { queues, has_catch_all: before.iter().any(is_unconditional) }
    }
}

/// Returns the criteria of `rule` that remain once the channel and region are known, or `None` if
/// the rule cannot match them.
fn remaining_criteria(
    rule: &IntakeRule,
    channel: &ChannelId,
    region: &SiteId,
) -> Option<IntakeRule> {
    let other_channel = rule.channel.as_ref().is_some_and(|required| required != channel);
    let mut criteria = rule.criteria.as_deref().cloned().unwrap_or_default();
    let regions = criteria.attributes.remove(REGION);
    let other_region =
        regions.is_some_and(|regions| regions.iter().all(|required| required != region.as_str()));
    if other_channel || other_region {
        return None;
    }
    // A confidence threshold without intents does not restrict the rule.
    let nothing = IntakeCriteria {
        min_confidence_permille: criteria.min_confidence_permille,
        ..IntakeCriteria::default()
    };
    Some(IntakeRule {
        channel: None,
        criteria: (criteria != nothing).then(|| Box::new(criteria)),
        ..rule.clone()
    })
}

/// Returns true if `earlier` matches everything that `rule` matches.
pub(super) fn shadows(earlier: &IntakeRule, rule: &IntakeRule) -> bool {
    let language = earlier.language.is_none() || earlier.language == rule.language;
    let topic = earlier.topic.is_none() || earlier.topic == rule.topic;
    let channel = earlier.channel.is_none() || earlier.channel == rule.channel;
    let criteria = match (earlier.criteria.as_deref(), rule.criteria.as_deref()) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(earlier), Some(rule)) => subsumes(earlier, rule),
    };
    language && topic && channel && criteria
}

/// Returns true if the criteria of `rule` imply those of `earlier`, as far as a syntactic
/// comparison can show.
fn subsumes(earlier: &IntakeCriteria, rule: &IntakeCriteria) -> bool {
    let mut attributes = earlier.attributes.iter();
    let attributes_implied = attributes.all(|(name, values)| {
        let required = rule.attributes.get(name);
        required.is_some_and(|required| required.iter().all(|value| values.contains(value)))
    });
    let condition_implied = earlier.condition.is_none() || earlier.condition == rule.condition;
    let same_classification = earlier.keywords == rule.keywords
        && earlier.pattern == rule.pattern
        && earlier.intents == rule.intents
        && earlier.min_confidence_permille == rule.min_confidence_permille
        && earlier.recent == rule.recent;
    attributes_implied
        && condition_implied
        && (same_classification || !earlier.needs_classification())
}
