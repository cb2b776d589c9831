//! Computes the queues that a channel account's conversations can reach when neither the client nor
//! a routing hook selects one.
//!
//! The analysis follows the order of the intake rules, so a rule that earlier rules shadow does not
//! make its queue reachable. The `acd` crate routes individual conversations. `queues` and
//! `residency` check that the reachable queues have agents.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{ChannelId, QueueId, SiteId};
use crate::plan::{AccountPlan, FloorPlan, IntakeRule, WordRule};

/// The built-in attribute that holds the home region of a channel account's customers.
const REGION: &str = "region";

/// The reachable queues for each combination of channel and site, the only properties of a channel
/// account that intake rules can test.
pub(super) struct Reach<'p>(BTreeMap<(&'p ChannelId, &'p SiteId), Ways<'p>>);

struct Ways<'p> {
    /// The queues of the rules that are the first match for some conversation.
    queues: BTreeSet<&'p QueueId>,
    /// Whether some rule matches every conversation, so that the account's fallback queue is never
    /// used.
    take_all: bool,
}

impl<'p> Reach<'p> {
    pub(super) fn of(plan: &'p FloorPlan) -> Self {
        let mut ways = BTreeMap::new();
        for account in plan.accounts.values() {
            let from = (&account.channel, &account.site);
            ways.entry(from).or_insert_with(|| Ways::of(plan, from));
        }
        Self(ways)
    }

    /// Returns the queues that the account's conversations can reach.
    pub(super) fn queues<'a>(&'a self, account: &'a AccountPlan) -> BTreeSet<&'a QueueId> {
        let ways = self.0.get(&(&account.channel, &account.site));
        let by_rows = ways.into_iter().flat_map(|ways| &ways.queues).copied();
        let mut queues: BTreeSet<&'a QueueId> = by_rows.collect();
        if ways.is_none_or(|ways| !ways.take_all) {
            queues.insert(&account.queue);
        }
        queues
    }
}

impl<'p> Ways<'p> {
    fn of(plan: &'p FloorPlan, from: (&ChannelId, &SiteId)) -> Self {
        let mut queues = BTreeSet::new();
        let mut before: Vec<IntakeRule> = Vec::new();
        for rule in &plan.intake {
            let Some(rest) = left_to_ask(rule, from) else {
                continue;
            };
            if !before.iter().any(|earlier| hides(earlier, &rest)) {
                queues.insert(&rule.queue);
                before.push(rest);
            }
        }
        let asks_nothing = |rule: &IntakeRule| {
            rule.language.is_none() && rule.topic.is_none() && rule.words.is_none()
        };
        Self {
            queues,
            take_all: before.iter().any(asks_nothing),
        }
    }
}

/// Returns the criteria of `rule` that remain once the channel and region are known, or `None` if
/// the rule cannot match them.
fn left_to_ask(rule: &IntakeRule, (channel, region): (&ChannelId, &SiteId)) -> Option<IntakeRule> {
    let of_another = rule.channel.as_ref().is_some_and(|asked| asked != channel);
    let mut words = rule.words.as_deref().cloned().unwrap_or_default();
    let regions = words.attributes.remove(REGION);
    let from_elsewhere =
        regions.is_some_and(|regions| regions.iter().all(|asked| asked != region.as_str()));
    if of_another || from_elsewhere {
        return None;
    }
    // A confidence threshold without intents does not restrict the rule.
    let nothing = WordRule {
        sure_permille: words.sure_permille,
        ..WordRule::default()
    };
    Some(IntakeRule {
        channel: None,
        words: (words != nothing).then(|| Box::new(words)),
        ..rule.clone()
    })
}

/// Returns true if `earlier` matches everything that `rule` matches.
pub(super) fn hides(earlier: &IntakeRule, rule: &IntakeRule) -> bool {
    let language = earlier.language.is_none() || earlier.language == rule.language;
    let topic = earlier.topic.is_none() || earlier.topic == rule.topic;
    let channel = earlier.channel.is_none() || earlier.channel == rule.channel;
    let words = match (earlier.words.as_deref(), rule.words.as_deref()) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(earlier), Some(rule)) => asks_no_more(earlier, rule),
    };
    language && topic && channel && words
}

/// Returns true if the criteria of `rule` imply those of `earlier`, as far as a syntactic
/// comparison can show.
fn asks_no_more(earlier: &WordRule, rule: &WordRule) -> bool {
    let mut attributes = earlier.attributes.iter();
    let is_known = attributes.all(|(name, values)| {
        let asked = rule.attributes.get(name);
        asked.is_some_and(|asked| asked.iter().all(|value| values.contains(value)))
    });
    let holds_too = earlier.condition.is_none() || earlier.condition == rule.condition;
    let reads_the_same = earlier.keywords == rule.keywords
        && earlier.pattern == rule.pattern
        && earlier.intents == rule.intents
        && earlier.sure_permille == rule.sure_permille
        && earlier.recent == rule.recent;
    is_known && holds_too && (reads_the_same || !earlier.needs_reader())
}
