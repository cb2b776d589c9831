//! Validates a queue's agent requirements: references, levels, conditions and overflow steps.
//!
//! In a valid queue, an overflow step never excludes an agent who was eligible before it. `queues`
//! checks that some agent meets the requirements.

use std::collections::BTreeSet;

use super::agents::{require_language, require_skill};
use super::{ErrorCollector, RoutingKeyPath, TIMER_MS_MAX, UNITS_MAX, ValidationProblem};
use types::expression::{AttributeRef, Expression};
use types::ids::SiteId;
use types::routing_config::{
    AgentAttribute, AgentProfile, COSTS_MAX, Level, OverflowStep, Pool, QueueConfig, Requirement,
    RoutingConfig, TIER_MAX, are_implied,
};

/// Maximum number of overflow steps per queue. Each step adds a separate waiting list (work class)
/// per channel.
const STEPS_MAX: u64 = 8;
/// Minimum delay to suggest for a missing last overflow step that admits every frontline agent: ten
/// minutes.
const SUGGESTED_CATCH_ALL_MS: u64 = 600_000;

pub(super) fn check(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    queue: &QueueConfig,
    errors: &mut ErrorCollector,
) {
    check_all(config, path, &queue.requires, &[], errors);
    let steps = path.key("overflow");
    errors.require_range(steps.clone(), queue.overflow.len() as u64, 0, STEPS_MAX);
    let (mut before_ms, mut before) = (0, &queue.requires);
    for (at, step) in queue.overflow.iter().enumerate() {
        let path = steps.index(at);
        check_all(config, &path, &step.requires, before, errors);
        check_step(&path, before_ms, before, step, errors);
        (before_ms, before) = (step.after_ms, &step.requires);
    }
}

/// Checks that the last overflow step admits every frontline member who speaks the language, so that
/// no conversation waits indefinitely. Language requirements may remain, because an agent cannot
/// help a customer without understanding them.
pub(super) fn check_catch_all(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    queue: &QueueConfig,
    errors: &mut ErrorCollector,
) {
    let last = queue.final_requirements();
    let languages = last.iter().filter(|one| matches!(one, Requirement::Language(..)));
    let mut frontline = config.members_of(queue).filter(|(_, agent)| {
        agent.pool == Pool::Frontline && languages.clone().all(|one| one.is_met_by(agent))
    });
    let Some((id, agent)) = frontline.find(|(_, agent)| !queue.is_eligible(agent)) else {
        return;
    };
    let unmet: Vec<&Requirement> = last.iter().filter(|one| !one.is_met_by(agent)).collect();
    let before_ms = queue.overflow.last().map_or(0, |step| step.after_ms);
    let after_ms = before_ms.saturating_mul(2).clamp(SUGGESTED_CATCH_ALL_MS, TIMER_MS_MAX);
    let problem = ValidationProblem::NoCatchAll {
        agent: id.to_string(),
        lacks: shortfalls(agent, &unmet),
        after_min: after_ms / 60_000,
    };
    errors.add(path.key("overflow"), problem);
}

/// Checks that an overflow step starts later than the previous step, and makes more agents eligible
/// or offers a callback.
fn check_step(
    path: &RoutingKeyPath,
    before_ms: u64,
    before: &[Requirement],
    step: &OverflowStep,
    errors: &mut ErrorCollector,
) {
    let least_ms = before_ms.saturating_add(1);
    errors.require_ms(path.key("after"), step.after_ms, least_ms, TIMER_MS_MAX);
    if let Some(long) = step.trigger.expected_wait {
        errors.require_ms(path.key("expected_wait"), long.from_ms, 1, TIMER_MS_MAX);
        let below_ms = long.from_ms.saturating_sub(1);
        errors.require_ms(path.key("expected_wait_until"), long.until_ms, 0, below_ms);
    }
    if let Some(crowd) = step.trigger.queue_depth {
        let most = UNITS_MAX.into();
        errors.require_range(path.key("queue_depth"), crowd.waiting.into(), 1, most);
        let below = u64::from(crowd.waiting.saturating_sub(1));
        errors.require_range(path.key("queue_depth_until"), crowd.until.into(), 0, below);
    }
    if !are_implied(&step.requires, before) {
        errors.add(path.clone(), ValidationProblem::OverflowStepNarrows);
    } else if step.requires == *before && !step.callback {
        errors.add(path.clone(), ValidationProblem::OverflowStepRedundant);
    }
}

/// Validates requirements, skipping those in `before`, which were validated where they first
/// appear.
fn check_all(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    requires: &[Requirement],
    before: &[Requirement],
    errors: &mut ErrorCollector,
) {
    for requirement in requires.iter().filter(|one| !before.contains(one)) {
        check_one(config, path, requirement, errors);
    }
    let sorted = requires.windows(2).all(|pair| pair[0].subject() < pair[1].subject());
    if !sorted {
        errors.add(path.clone(), ValidationProblem::RequirementsUnsorted);
    }
}

fn check_one(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    requirement: &Requirement,
    errors: &mut ErrorCollector,
) {
    match requirement {
        Requirement::Skill(skill, level) => {
            let entry_path = path.key("skills").key(skill.as_str());
            require_skill(config, &entry_path, skill, *level, errors);
        }
        Requirement::Language(language, level) => {
            let entry_path = path.key("languages").key(language.as_str());
            require_language(config, &entry_path, language, *level, errors);
        }
        Requirement::Sites(sites) => {
            let known = config.sites.keys().map(SiteId::as_str);
            for site in sites {
                errors.require_known(path.key("sites"), "site", site.as_str(), known.clone());
            }
        }
        Requirement::Tier(tier) => {
            errors.require_range(path.key("tier"), (*tier).into(), 1, TIER_MAX.into());
        }
        Requirement::Pools(_) => {}
        Requirement::Condition(condition) => {
            check_condition(config, &path.key("agents"), condition, errors);
        }
    }
}

/// Validates the conditions and durations of a queue's agent costs: the penalties, expressed as
/// waiting time, for using certain agents of other cells.
pub(super) fn check_costs(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    queue: &QueueConfig,
    errors: &mut ErrorCollector,
) {
    let path = path.key("costs");
    let count = queue.costs.len() as u64;
    errors.require_range(path.clone(), count, 0, COSTS_MAX as u64);
    for (at, cost) in queue.costs.iter().enumerate() {
        let path = path.index(at);
        check_condition(config, &path.key("agents"), &cost.agents, errors);
        errors.require_ms(path.key("wait"), cost.ms, 0, TIMER_MS_MAX);
    }
}

/// Checks that a condition uses only defined names. Otherwise it would silently evaluate to false.
fn check_condition(
    config: &RoutingConfig,
    path: &RoutingKeyPath,
    condition: &Expression<AgentAttribute>,
    errors: &mut ErrorCollector,
) {
    for AttributeRef { attribute, text, at } in condition.references() {
        let (path, text) = (&path.byte(at.start), text.as_deref());
        match (&attribute, text) {
            (AgentAttribute::Skill(skill), None) => {
                require_skill(config, path, skill, Level(1), errors);
            }
            (AgentAttribute::Language(language), None) => {
                require_language(config, path, language, Level(1), errors);
            }
            (AgentAttribute::Site, Some(site)) => {
                let known = config.sites.keys().map(SiteId::as_str);
                errors.require_known(path.clone(), "site", site, known);
            }
            (AgentAttribute::Pool, Some(pool)) => {
                let known = Pool::NAMES.iter().map(|(word, _)| *word);
                errors.require_known(path.clone(), "pool", pool, known);
            }
            (AgentAttribute::Team, Some(team)) => {
                let known = config.agents.values().map(|agent| agent.team.as_str());
                errors.require_known(path.clone(), "team", team, known);
            }
            (AgentAttribute::Tags, Some(tag)) => {
                let known = config.agents.values().flat_map(|agent| &agent.tags);
                let known: BTreeSet<&str> = known.map(String::as_str).collect();
                errors.require_known(path.clone(), "tag", tag, known.iter().copied());
            }
            _ => {}
        }
    }
}

/// Describes the agent who comes closest to meeting the queue's requirements, as a hint for the
/// smallest fix.
pub(super) fn nearest_agent(config: &RoutingConfig, queue: &QueueConfig) -> String {
    let unmet = |agent: &AgentProfile| -> Vec<&Requirement> {
        let requires = queue.final_requirements().iter();
        requires.filter(|one| !one.is_met_by(agent)).collect()
    };
    let gap = |agent: &AgentProfile, unmet: &[&Requirement]| -> u32 {
        unmet.iter().map(|one| u32::from(levels_short(agent, one))).sum()
    };
    let scope = if queue.staff.is_restricted() { "queue" } else { "routing configuration" };
    let candidates = config.members_of(queue).map(|(id, agent)| (id, agent, unmet(agent)));
    let nearest = candidates.min_by_key(|(_, agent, unmet)| (unmet.len(), gap(agent, unmet)));
    nearest.map_or_else(
        || format!("the {scope} has no agents"),
        |(id, agent, unmet)| format!("the closest match, {id}, {}", shortfalls(agent, &unmet)),
    )
}

/// Returns how many levels the agent is below a requirement, or 1 for a requirement without levels.
fn levels_short(agent: &AgentProfile, requirement: &Requirement) -> u8 {
    let (have, need) = match requirement {
        Requirement::Skill(skill, need) => (agent.skills.get(skill), need.0),
        Requirement::Language(language, need) => (agent.languages.get(language), need.0),
        _ => (None, 1),
    };
    need.saturating_sub(have.map_or(0, |have| have.0))
}

/// Describes how an agent fails the given requirements.
fn shortfalls(agent: &AgentProfile, unmet: &[&Requirement]) -> String {
    let level = |kind: &str, name: &str, have: Option<&Level>, need: Level| match have {
        None => format!("lacks {kind} {name}"),
        Some(have) => format!("has {kind} {name} at level {}, but {} is required", have.0, need.0),
    };
    let parts = unmet.iter().map(|one| match one {
        Requirement::Skill(skill, need) => {
            level("skill", skill.as_str(), agent.skills.get(skill), *need)
        }
        Requirement::Language(language, need) => {
            let have = agent.languages.get(language);
            level("language", language.as_str(), have, *need)
        }
        Requirement::Sites(_) => format!("is at site {}", agent.site),
        Requirement::Tier(_) => format!("is in tier {}", agent.tier),
        Requirement::Pools(_) => format!("belongs to pool {}", agent.pool.name()),
        Requirement::Condition(condition) => format!("does not meet {}", condition.source()),
    });
    let parts: Vec<String> = parts.collect();
    parts.join(" and ")
}
