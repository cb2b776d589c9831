//! Validates a queue's agent requirements: references, levels, conditions and overflow steps.
//!
//! In a valid queue, an overflow step never excludes an agent who was eligible before it. `queues`
//! checks that some agent meets the requirements.

use std::collections::BTreeSet;

use super::attributes::{require_language, require_skill};
use super::{Faults, PlanPath, PlanProblem, TIMER_MS_MAX, UNITS_MAX};
use crate::expression::{Expression, Mention};
use crate::ids::SiteId;
use crate::plan::{
    AgentAttribute, AgentPlan, COSTS_MAX, FloorPlan, Level, Pool, QueuePlan, Requirement, TIER_MAX,
    Widening, are_implied,
};

/// Maximum number of overflow steps per queue. Each step adds one work class per channel.
const STEPS_MAX: u64 = 8;
/// Minimum delay to suggest for a missing catch-all overflow step: ten minutes.
const LAST_MS: u64 = 600_000;

pub(super) fn check(plan: &FloorPlan, path: &PlanPath, queue: &QueuePlan, faults: &mut Faults) {
    check_all(plan, path, (&queue.requires, &[]), faults);
    let steps = path.key("overflow");
    faults.require_range(steps.clone(), queue.widen.len() as u64, (0, STEPS_MAX));
    let mut before = (0, &queue.requires);
    for (at, step) in queue.widen.iter().enumerate() {
        let path = steps.index(at);
        check_all(plan, &path, (&step.requires, before.1), faults);
        check_step(&path, before, step, faults);
        before = (step.after_ms, &step.requires);
    }
}

/// Checks that the last overflow step admits every frontline agent who speaks the language, so that
/// no conversation waits indefinitely. Language requirements may remain, because an agent cannot
/// help a customer without understanding them.
pub(super) fn check_last(
    plan: &FloorPlan,
    path: &PlanPath,
    queue: &QueuePlan,
    faults: &mut Faults,
) {
    let last = queue.requires_at_last();
    let languages = last
        .iter()
        .filter(|one| matches!(one, Requirement::Language(..)));
    let mut floor = plan.agents.iter().filter(|(_, agent)| {
        agent.pool == Pool::Floor && languages.clone().all(|one| one.is_met_by(agent))
    });
    let Some((id, agent)) = floor.find(|(_, agent)| !queue.is_served_by(agent)) else {
        return;
    };
    let lacks: Vec<&Requirement> = last.iter().filter(|one| !one.is_met_by(agent)).collect();
    let before_ms = queue.widen.last().map_or(0, |step| step.after_ms);
    let after_ms = before_ms.saturating_mul(2).clamp(LAST_MS, TIMER_MS_MAX);
    let problem = PlanProblem::NoCatchAll {
        agent: id.to_string(),
        lacks: shortfalls(agent, &lacks),
        after_min: after_ms / 60_000,
    };
    faults.add(path.key("overflow"), problem);
}

/// Checks that an overflow step starts later than the previous step and makes more agents eligible.
fn check_step(
    path: &PlanPath,
    (before_ms, before): (u64, &Vec<Requirement>),
    step: &Widening,
    faults: &mut Faults,
) {
    let least_ms = before_ms.saturating_add(1);
    faults.require_ms(path.key("after"), step.after_ms, (least_ms, TIMER_MS_MAX));
    if let Some(long) = step.early.long_wait {
        let range = (1, TIMER_MS_MAX);
        faults.require_ms(path.key("expected_wait"), long.from_ms, range);
        let below_ms = long.from_ms.saturating_sub(1);
        faults.require_ms(
            path.key("expected_wait_until"),
            long.until_ms,
            (0, below_ms),
        );
    }
    if let Some(crowd) = step.early.crowd {
        let most = UNITS_MAX.into();
        faults.require_range(path.key("queue_depth"), crowd.waiting.into(), (1, most));
        let below = u64::from(crowd.waiting.saturating_sub(1));
        faults.require_range(path.key("queue_depth_until"), crowd.until.into(), (0, below));
    }
    if !are_implied(&step.requires, before) {
        faults.add(path.clone(), PlanProblem::StepNarrows);
    } else if step.requires == *before {
        faults.add(path.clone(), PlanProblem::StepIdle);
    }
}

/// Validates requirements, skipping those in `before`, which were validated where they first
/// appear.
fn check_all(
    plan: &FloorPlan,
    path: &PlanPath,
    (requires, before): (&[Requirement], &[Requirement]),
    faults: &mut Faults,
) {
    for requirement in requires.iter().filter(|one| !before.contains(one)) {
        check_one(plan, path, requirement, faults);
    }
    let sorted = requires
        .windows(2)
        .all(|pair| pair[0].subject() < pair[1].subject());
    if !sorted {
        faults.add(path.clone(), PlanProblem::RequirementsUnsorted);
    }
}

fn check_one(plan: &FloorPlan, path: &PlanPath, requirement: &Requirement, faults: &mut Faults) {
    match requirement {
        Requirement::Skill(skill, level) => {
            let place = path.key("skills").key(skill.as_str());
            require_skill(plan, (&place, skill, *level), faults);
        }
        Requirement::Language(language, level) => {
            let place = path.key("languages").key(language.as_str());
            require_language(plan, (&place, language, *level), faults);
        }
        Requirement::Sites(sites) => {
            let known = plan.sites.keys().map(SiteId::as_str);
            for site in sites {
                let site = ("site", site.as_str());
                faults.require_known(path.key("sites"), site, known.clone());
            }
        }
        Requirement::Tier(tier) => {
            faults.require_range(path.key("tier"), (*tier).into(), (1, TIER_MAX.into()));
        }
        Requirement::Pools(_) => {}
        Requirement::Condition(condition) => {
            check_condition(plan, &path.key("agents"), condition, faults);
        }
    }
}

/// Validates the conditions and durations of a queue's agent costs.
pub(super) fn check_costs(
    plan: &FloorPlan,
    path: &PlanPath,
    queue: &QueuePlan,
    faults: &mut Faults,
) {
    let path = path.key("costs");
    let count = queue.costs.len() as u64;
    faults.require_range(path.clone(), count, (0, COSTS_MAX as u64));
    for (at, cost) in queue.costs.iter().enumerate() {
        let path = path.index(at);
        check_condition(plan, &path.key("agents"), &cost.agents, faults);
        faults.require_ms(path.key("wait"), cost.ms, (0, TIMER_MS_MAX));
    }
}

/// Checks that a condition uses only defined names. Otherwise it would silently evaluate to false.
fn check_condition(
    plan: &FloorPlan,
    path: &PlanPath,
    condition: &Expression<AgentAttribute>,
    faults: &mut Faults,
) {
    for Mention {
        attribute,
        text,
        at,
    } in condition.mentions()
    {
        let (path, text) = (&path.byte(at.start), text.as_deref());
        match (&attribute, text) {
            (AgentAttribute::Skill(skill), None) => {
                require_skill(plan, (path, skill, Level(1)), faults);
            }
            (AgentAttribute::Language(language), None) => {
                require_language(plan, (path, language, Level(1)), faults);
            }
            (AgentAttribute::Site, Some(site)) => {
                let known = plan.sites.keys().map(SiteId::as_str);
                faults.require_known(path.clone(), ("site", site), known);
            }
            (AgentAttribute::Pool, Some(pool)) => {
                let known = Pool::WORDS.iter().map(|(word, _)| *word);
                faults.require_known(path.clone(), ("pool", pool), known);
            }
            (AgentAttribute::Team, Some(team)) => {
                let known = plan.agents.values().map(|agent| agent.team.as_str());
                faults.require_known(path.clone(), ("team", team), known);
            }
            (AgentAttribute::Tags, Some(tag)) => {
                let known = plan.agents.values().flat_map(|agent| &agent.tags);
                let known: BTreeSet<&str> = known.map(String::as_str).collect();
                faults.require_known(path.clone(), ("tag", tag), known.iter().copied());
            }
            _ => {}
        }
    }
}

/// Describes the agent who comes closest to meeting the queue's requirements, as a hint for the
/// smallest fix.
pub(super) fn nearest_agent(plan: &FloorPlan, queue: &QueuePlan) -> String {
    let lacks = |agent: &AgentPlan| -> Vec<&Requirement> {
        let requires = queue.requires_at_last().iter();
        requires.filter(|one| !one.is_met_by(agent)).collect()
    };
    let gap = |agent: &AgentPlan, lacks: &[&Requirement]| -> u32 {
        lacks
            .iter()
            .map(|one| u32::from(levels_short(agent, one)))
            .sum()
    };
    let candidates = plan
        .agents
        .iter()
        .map(|(id, agent)| (id, agent, lacks(agent)));
    let nearest = candidates.min_by_key(|(_, agent, lacks)| (lacks.len(), gap(agent, lacks)));
    nearest.map_or_else(
        || "the routing configuration has no agents".to_owned(),
        |(id, agent, lacks)| format!("the closest match, {id}, {}", shortfalls(agent, &lacks)),
    )
}

/// Returns how many levels the agent is below a requirement, or 1 for a requirement without levels.
fn levels_short(agent: &AgentPlan, requirement: &Requirement) -> u8 {
    let (have, need) = match requirement {
        Requirement::Skill(skill, need) => (agent.skills.get(skill), need.0),
        Requirement::Language(language, need) => (agent.languages.get(language), need.0),
        _ => (None, 1),
    };
    need.saturating_sub(have.map_or(0, |have| have.0))
}

/// Describes how an agent fails the given requirements.
fn shortfalls(agent: &AgentPlan, lacks: &[&Requirement]) -> String {
    let level = |kind: &str, name: &str, have: Option<&Level>, need: Level| match have {
        None => format!("lacks {kind} {name}"),
        Some(have) => format!("has {kind} {name} at level {}, but {} is required", have.0, need.0),
    };
    let parts = lacks.iter().map(|one| match one {
        Requirement::Skill(skill, need) => {
            level("skill", skill.as_str(), agent.skills.get(skill), *need)
        }
        Requirement::Language(language, need) => {
            let have = agent.languages.get(language);
            level("language", language.as_str(), have, *need)
        }
        Requirement::Sites(_) => format!("is at site {}", agent.site),
        Requirement::Tier(_) => format!("is in tier {}", agent.tier),
        Requirement::Pools(_) => format!("belongs to pool {}", agent.pool.word()),
        Requirement::Condition(condition) => format!("does not meet {}", condition.source()),
    });
    let parts: Vec<String> = parts.collect();
    parts.join(" and ")
}
