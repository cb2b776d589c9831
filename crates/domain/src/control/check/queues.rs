//! Validates queues: their settings, their eligible agents and the number of work classes.
//!
//! A valid queue has at least one eligible agent for every channel that routes to it. Only profiles
//! are considered; the `acd` crate tracks which agents are signed in.

use std::collections::BTreeSet;

use super::reach::Reach;
use super::requirements;
use super::timers::{check_queue as check_timers, check_sticky};
use super::{
    BOOST_MS_MAX, CLASSES_MAX, Faults, PlanPath, PlanProblem, TEXT_BYTES_MAX, TIMER_MS_MAX,
    UNITS_MAX,
};
use crate::ids::{ChannelId, HoursId, QueueId, SiteId};
use crate::plan::{AgentPlan, FloorPlan, OFFER_TO_MAX, QueuePlan, Strategy, Weights};

pub(super) fn check(plan: &FloorPlan, reach: &Reach<'_>, faults: &mut Faults) {
    for (id, queue) in &plan.queues {
        let path = PlanPath::keys(["queue", id.as_str()]);
        requirements::check(plan, &path, queue, faults);
        requirements::check_costs(plan, &path, queue, faults);
        check_numbers(&path, queue, faults);
        if let Some(hours) = &queue.hours {
            let known = plan.hours.keys().map(HoursId::as_str);
            faults.require_known(path.key("hours"), ("hours", hours.as_str()), known);
        }
        if queue.weights != Weights::default() && queue.strategy != Strategy::Weighted {
            faults.add(path.key("weights"), PlanProblem::WeightsInVain);
        }
        for (site, ms) in &queue.elsewhere_at_ms {
            let path = path.key("local_wait_by_site").key(site.as_str());
            faults.require_ms(path.clone(), *ms, (0, TIMER_MS_MAX));
            let known = plan.sites.keys().map(SiteId::as_str);
            faults.require_known(path, ("site", site.as_str()), known);
        }
        check_timers(&path.key("timers"), &queue.timers, faults);
        if let Some(sticky) = &queue.sticky {
            check_sticky(&path.key("sticky"), sticky, faults);
        }
        check_texts(&path.key("texts"), queue, faults);
        check_served((plan, reach), (&path, id, queue), faults);
    }
    check_classes(plan, faults);
}

fn check_numbers(path: &PlanPath, queue: &QueuePlan, faults: &mut Faults) {
    faults.require_range(
        path.key("waiting_max"),
        queue.waiting_max.into(),
        (1, UNITS_MAX.into()),
    );
    faults.require_range(
        path.key("simultaneous_offers"),
        queue.offer_to.into(),
        (1, OFFER_TO_MAX.into()),
    );
    faults.require_ms(path.key("boost_max"), queue.boost_ms_max, (0, BOOST_MS_MAX));
    faults.require_ms(path.key("local_wait"), queue.elsewhere_ms, (0, TIMER_MS_MAX));
    let level = path.key("service_level");
    faults.require_range(
        level.key("target"),
        queue.service_level.target_permille.into(),
        (1, 1_000),
    );
    faults.require_range(
        level.key("within"),
        queue.service_level.threshold_ms,
        (1, TIMER_MS_MAX),
    );
}

fn check_texts(path: &PlanPath, queue: &QueuePlan, faults: &mut Faults) {
    let texts = &queue.texts;
    for (key, text) in [
        ("greeting", &texts.greeting),
        ("full", &texts.full),
        ("paused", &texts.paused),
        ("no_agents", &texts.nobody_staffed),
        ("closed", &texts.closed),
    ] {
        faults.require_text(path.key(key), text, (0, TEXT_BYTES_MAX));
    }
}

fn check_served(
    (plan, reach): (&FloorPlan, &Reach<'_>),
    (path, id, queue): (&PlanPath, &QueueId, &QueuePlan),
    faults: &mut Faults,
) {
    let eligible: Vec<&AgentPlan> = plan
        .agents
        .values()
        .filter(|agent| queue.is_served_by(agent))
        .collect();
    if eligible.is_empty() {
        let nearest = requirements::nearest_agent(plan, queue);
        faults.add(path.clone(), PlanProblem::NobodyEligible { nearest });
        return;
    }
    requirements::check_last(plan, path, queue, faults);
    for channel in channels_reaching((plan, reach), id) {
        let Some(kind) = plan.channels.get(channel) else {
            continue;
        };
        let can_hold = |agent: &&AgentPlan| {
            agent.capacity >= kind.cost
                && agent.count_max.get(channel).is_none_or(|count| *count > 0)
        };
        if !eligible.iter().any(can_hold) {
            let problem = PlanProblem::ChannelBeyondCapacity {
                channel: channel.to_string(),
                cost: kind.cost,
            };
            faults.add(path.clone(), problem);
        }
    }
}

/// Returns the channels whose conversations can be routed to `queue`.
fn channels_reaching<'a>(
    (plan, reach): (&'a FloorPlan, &Reach<'_>),
    queue: &QueueId,
) -> BTreeSet<&'a ChannelId> {
    let accounts = plan.accounts.values();
    let reaching = accounts.filter(|account| reach.queues(account).contains(queue));
    reaching.map(|account| &account.channel).collect()
}

fn check_classes(plan: &FloorPlan, faults: &mut Faults) {
    let sets = plan.queues.values().flat_map(|queue| {
        let steps = queue.widen.iter().map(|step| &step.requires);
        let sets = [&queue.requires].into_iter().chain(steps);
        sets.map(|requires| (requires, queue.strategy, queue.weights, queue.compares()))
    });
    let sets = sets.collect::<BTreeSet<_>>().len();
    let accounts = plan.accounts.values();
    let bound = accounts.filter(|account| !account.residency.is_anywhere());
    let bound: BTreeSet<_> = bound
        .map(|account| (&account.channel, &account.residency))
        .collect();
    let channels = plan.channels.len() + bound.len();
    let classes = sets.saturating_mul(channels);
    if classes > CLASSES_MAX {
        let problem = PlanProblem::TooManyClasses {
            sets,
            channels,
            classes,
            limit: CLASSES_MAX,
        };
        faults.add(PlanPath::keys(["queue"]), problem);
    }
}
