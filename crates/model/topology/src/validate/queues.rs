//! Validates queues: their settings, their eligible agents and the number of work classes
//! (combinations of requirements, strategy and channel).
//!
//! A valid queue has at least one eligible agent for every channel that routes to it. Only profiles
//! are considered; the `acd` crate tracks which agents are signed in. A queue with a member who is no
//! agent needs no agent.

use std::collections::BTreeSet;

use super::reachability::ReachableQueues;
use super::requirements;
use super::timers::{check_queue as check_timers, check_sticky};
use super::{
    BOOST_MS_MAX, CLASSES_MAX, ErrorCollector, LABEL_BYTES_MAX, RoutingKeyPath, TEXT_BYTES_MAX,
    TIMER_MS_MAX, UNITS_MAX, ValidationProblem,
};
use types::ids::{ChannelId, HoursId, QueueId, SiteId};
use types::routing_config::{
    QueueConfig, RoutingConfig, SIMULTANEOUS_OFFERS_MAX, Strategy, StrategyWeights, TIER_KEYS,
};

/// Maximum number of names in one of a queue's lists. Larger groups are teams.
const PEOPLE_MAX: u64 = 1_000;

pub(super) fn check(
    config: &RoutingConfig,
    reach: &ReachableQueues<'_>,
    errors: &mut ErrorCollector,
) {
    for (id, queue) in &config.queues {
        let path = RoutingKeyPath::keys(["queue", id.as_str()]);
        requirements::check(config, &path, queue, errors);
        requirements::check_costs(config, &path, queue, errors);
        check_numbers(&path, queue, errors);
        check_people(&path, queue, errors);
        if let Some(hours) = &queue.hours {
            let known = config.hours.keys().map(HoursId::as_str);
            errors.require_known(path.key("hours"), "hours", hours.as_str(), known);
        }
        if queue.weights != StrategyWeights::default() && queue.strategy != Strategy::Weighted {
            errors.add(path.key("weights"), ValidationProblem::UnusedWeights);
        }
        for (site, ms) in &queue.local_wait_by_site_ms {
            let path = path.key("local_wait_by_site").key(site.as_str());
            errors.require_ms(path.clone(), *ms, 0, TIMER_MS_MAX);
            let known = config.sites.keys().map(SiteId::as_str);
            errors.require_known(path, "site", site.as_str(), known);
        }
        check_timers(&path.key("timers"), &queue.timers, errors);
        if let Some(sticky) = &queue.sticky {
            check_sticky(&path.key("sticky"), sticky, errors);
        }
        check_texts(&path.key("texts"), queue, errors);
        check_staffing(config, reach, &path, id, queue, errors);
    }
    check_classes(config, errors);
}

/// Checks the lists of people and teams. A name need not be an agent's: it can be a user's, or that
/// of a removed person who may be restored.
fn check_people(path: &RoutingKeyPath, queue: &QueueConfig, errors: &mut ErrorCollector) {
    let staff = &queue.staff;
    let lists = [("members", &staff.members), ("teams", &staff.teams)];
    for (key, names) in lists.into_iter().chain(TIER_KEYS.into_iter().zip(&staff.tiers)) {
        errors.require_range(path.key(key), names.len() as u64, 0, PEOPLE_MAX);
        for name in names {
            errors.require_text(path.key(key), name, 1, LABEL_BYTES_MAX);
        }
    }
}

fn check_numbers(path: &RoutingKeyPath, queue: &QueueConfig, errors: &mut ErrorCollector) {
    errors.require_range(path.key("waiting_max"), queue.waiting_max.into(), 1, UNITS_MAX.into());
    errors.require_range(
        path.key("simultaneous_offers"),
        queue.simultaneous_offers.into(),
        1,
        SIMULTANEOUS_OFFERS_MAX.into(),
    );
    errors.require_ms(path.key("boost_max"), queue.boost_max_ms, 0, BOOST_MS_MAX);
    errors.require_ms(path.key("local_wait"), queue.local_wait_ms, 0, TIMER_MS_MAX);
    let level = path.key("service_level");
    errors.require_range(level.key("target"), queue.service_level.target_permille.into(), 1, 1_000);
    errors.require_range(level.key("within"), queue.service_level.threshold_ms, 1, TIMER_MS_MAX);
}

fn check_texts(path: &RoutingKeyPath, queue: &QueueConfig, errors: &mut ErrorCollector) {
    let texts = &queue.texts;
    for (key, text) in [
        ("greeting", &texts.greeting),
        ("full", &texts.full),
        ("paused", &texts.paused),
        ("no_agents", &texts.no_agents),
        ("closed", &texts.closed),
    ] {
        errors.require_text(path.key(key), text, 0, TEXT_BYTES_MAX);
    }
}

fn check_staffing(
    config: &RoutingConfig,
    reach: &ReachableQueues<'_>,
    path: &RoutingKeyPath,
    id: &QueueId,
    queue: &QueueConfig,
    errors: &mut ErrorCollector,
) {
    let eligible = || config.eligible_agents(queue);
    if eligible().next().is_none() {
        if !config.has_member_without_agent(queue) {
            let nearest = requirements::nearest_agent(config, queue);
            errors.add(path.clone(), ValidationProblem::NoEligibleAgent { nearest });
        }
        return;
    }
    requirements::check_catch_all(config, path, queue, errors);
    for channel in channels_reaching(config, reach, id) {
        let Some(kind) = config.channels.get(channel) else {
            continue;
        };
        if !eligible().any(|agent| agent.takes_channel(channel, kind)) {
            let problem = ValidationProblem::ChannelBeyondCapacity {
                channel: channel.to_string(),
                cost: kind.cost,
            };
            errors.add(path.clone(), problem);
        }
    }
}

/// Returns the channels whose conversations can be routed to `queue`.
fn channels_reaching<'a>(
    config: &'a RoutingConfig,
    reach: &ReachableQueues<'_>,
    queue: &QueueId,
) -> BTreeSet<&'a ChannelId> {
    let accounts = config.channel_accounts.values();
    let reaching = accounts.filter(|account| reach.queues(account).contains(queue));
    reaching.map(|account| &account.channel).collect()
}

fn check_classes(config: &RoutingConfig, errors: &mut ErrorCollector) {
    let sets = config.queues.values().flat_map(|queue| {
        let steps = queue.overflow.iter().map(|step| &step.requires);
        let sets = [&queue.requires].into_iter().chain(steps);
        sets.map(|requires| (requires, queue.strategy, queue.weights, queue.ranking_requirements()))
    });
    let sets = sets.collect::<BTreeSet<_>>().len();
    let accounts = config.channel_accounts.values();
    let bound = accounts.filter(|account| !account.residency.is_anywhere());
    let bound: BTreeSet<_> = bound.map(|account| (&account.channel, &account.residency)).collect();
    let channels = config.channels.len() + bound.len();
    let classes = sets.saturating_mul(channels);
    if classes > CLASSES_MAX {
        let problem =
            ValidationProblem::TooManyClasses { sets, channels, classes, limit: CLASSES_MAX };
        errors.add(RoutingKeyPath::keys(["queue"]), problem);
    }
}
