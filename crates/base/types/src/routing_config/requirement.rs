//! The requirements that a queue has for agents, and the overflow steps that relax them while a
//! conversation waits.
//!
//! Whether an agent meets a requirement depends only on the agent's profile. The `acd` crate tracks
//! availability and capacity.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{AgentProfile, Level, QueueConfig, Strategy};
use crate::expression::{Attribute, Expression, Subject, ValueType};
use crate::ids::{LanguageId, SiteId, SkillId};

/// The highest skill or language level.
pub const LEVEL_MAX: Level = Level(5);

/// The highest tier number. Queues that route by tier try tier 1 first.
pub const TIER_MAX: u8 = 3;

/// The part of the workforce that an agent belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize)]
pub enum Pool {
    /// Agents whose regular job is to serve customers.
    #[default]
    Frontline,
    /// Agents who help out when the frontline is understaffed.
    Reserve,
    /// Employees who have other duties but can serve customers.
    BackOffice,
    /// Agents who work for an outsourcing company.
    Outsourcer,
}

/// The kind of the record that admits a pool to a queue without the usual wait. The record is in
/// every cell, and its ID is `{owner}/{pool}/{queue}`. Only its existence matters.
pub const QUEUE_REINFORCEMENT: &str = "queue_reinforcement";

impl Pool {
    /// Every pool with its name in `routing.toml`.
    pub const NAMES: [(&'static str, Self); 4] = [
        ("frontline", Self::Frontline),
        ("reserve", Self::Reserve),
        ("back-office", Self::BackOffice),
        ("outsourcer", Self::Outsourcer),
    ];

    /// Returns the pool with this name, or `None` if the name is unknown.
    pub fn from_name(name: &str) -> Option<Self> {
        let found = Self::NAMES.iter().find(|(known, _)| *known == name);
        found.map(|(_, pool)| *pool)
    }

    /// Returns the pool's name in `routing.toml`.
    pub fn name(self) -> &'static str {
        let found = Self::NAMES.iter().find(|(_, pool)| *pool == self);
        found.map_or("", |(name, _)| name)
    }
}

/// A requirement for agents. An agent must meet all of a queue's requirements.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Requirement {
    /// The agent has the skill at this level or above.
    Skill(SkillId, Level),
    /// The agent speaks the language at this level or above.
    Language(LanguageId, Level),
    /// The agent works at one of these sites.
    Sites(BTreeSet<SiteId>),
    /// The agent's tier number is at most this.
    Tier(u8),
    /// The agent belongs to one of these pools.
    Pools(BTreeSet<Pool>),
    /// The agent satisfies a Boolean condition on their profile. Unlike a skill level, an overflow
    /// step cannot partially relax it.
    Condition(Expression<AgentAttribute>),
}

impl Requirement {
    /// Returns true if the agent's profile meets this requirement.
    pub fn is_met_by(&self, agent: &AgentProfile) -> bool {
        match self {
            Self::Skill(skill, level) => agent.skills.get(skill).is_some_and(|have| have >= level),
            Self::Language(language, level) => {
                let have = agent.languages.get(language);
                have.is_some_and(|have| have >= level)
            }
            Self::Sites(sites) => sites.contains(&agent.site),
            Self::Tier(tier) => agent.tier <= *tier,
            Self::Pools(pools) => pools.contains(&agent.pool),
            Self::Condition(condition) => condition.evaluate(agent),
        }
    }

    /// Returns true if every agent who meets `other` also meets this requirement, as far as a
    /// syntactic comparison can show.
    pub fn is_implied_by(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Skill(skill, level), Self::Skill(of, has)) => skill == of && level <= has,
            (Self::Language(language, level), Self::Language(of, has)) => {
                language == of && level <= has
            }
            (Self::Sites(sites), Self::Sites(of)) => sites.is_superset(of),
            (Self::Tier(tier), Self::Tier(of)) => tier >= of,
            (Self::Pools(pools), Self::Pools(of)) => pools.is_superset(of),
            (Self::Condition(condition), Self::Condition(of)) => condition == of,
            _ => false,
        }
    }

    /// Returns true if both requirements constrain the same property, such as the same skill.
    pub fn has_same_subject(&self, other: &Self) -> bool {
        self.subject() == other.subject()
    }

    /// Returns the property that is constrained, without its level. A queue constrains each
    /// property at most once.
    pub fn subject(&self) -> (u8, &str) {
        match self {
            Self::Skill(skill, _) => (0, skill.as_str()),
            Self::Language(language, _) => (1, language.as_str()),
            Self::Sites(_) => (2, ""),
            Self::Tier(_) => (3, ""),
            Self::Pools(_) => (4, ""),
            Self::Condition(_) => (5, ""),
        }
    }
}

/// Returns true if every agent who meets `others` also meets all of `requires`, as far as a
/// syntactic comparison can show.
pub fn are_implied(requires: &[Requirement], others: &[Requirement]) -> bool {
    let is_implied = |one: &Requirement| others.iter().any(|other| one.is_implied_by(other));
    requires.iter().all(is_implied)
}

impl QueueConfig {
    /// Returns the fewest overflow steps after which agents of a pool can be eligible, or `None` if
    /// no step admits the pool.
    pub fn step_admitting(&self, pool: Pool) -> Option<usize> {
        let excludes =
            |it: &Requirement| matches!(it, Requirement::Pools(pools) if !pools.contains(&pool));
        (0..=self.overflow.len()).find(|step| !self.requirements_at(*step).iter().any(excludes))
    }

    /// Returns the last overflow step at which every eligible agent still meets `requires`, or 0 if
    /// there is no such step. A step that only offers a callback does not count, because equal
    /// requirements do not show that a conversation has reached it.
    pub fn step_within(&self, requires: &[Requirement]) -> usize {
        let mut steps = self.overflow.iter().enumerate().rev();
        let within = steps.find(|(before, step)| {
            let is_callback_only = step.callback && step.requires == self.requirements_at(*before);
            !is_callback_only && are_implied(requires, &step.requires)
        });
        within.map_or(0, |(before, _)| before + 1)
    }

    /// Returns the skills and languages by which the strategy ranks agents, if it ranks by level.
    /// These are always the queue's initial requirements, because an overflow step that drops a
    /// skill does not make all agents equally good at it.
    pub fn ranking_requirements(&self) -> Vec<Requirement> {
        let by_level = match self.strategy {
            Strategy::BestSkill => true,
            Strategy::Weighted => self.weights.skill_ms > 0,
            _ => false,
        };
        let required = self.requires.iter().filter(|one| {
            by_level && matches!(one, Requirement::Skill(..) | Requirement::Language(..))
        });
        required.cloned().collect()
    }
}

/// An overflow step, which makes more agents eligible for conversations that have waited for some
/// time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverflowStep {
    /// How long a conversation must have waited in the queue for this step to apply, in
    /// milliseconds.
    pub after_ms: u64,
    /// The conditions that apply this step early to all waiting conversations, regardless of how
    /// long each has waited.
    pub trigger: OverflowTrigger,
    /// The requirements from this step on. Every agent who was eligible before must remain
    /// eligible.
    pub requires: Vec<Requirement>,
    /// Whether customers are offered a callback from this step on.
    pub callback: bool,
}

/// Conditions that apply an overflow step to all waiting conversations. Any one of them is
/// sufficient. Conversations that have overflowed stay at that step when the condition clears.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OverflowTrigger {
    /// Triggers on the number of waiting conversations.
    pub queue_depth: Option<QueueDepthTrigger>,
    /// Triggers on the estimated wait time (EWT).
    pub expected_wait: Option<ExpectedWaitTrigger>,
    /// Triggers when the predicted service level for new conversations is below the queue's target.
    /// Clears when the target would be met within half the threshold.
    pub below_target: bool,
    /// Triggers when the cell's home site is unhealthy or is being drained.
    pub site_degraded: bool,
}

impl OverflowTrigger {
    /// Returns true if any trigger depends on the estimated wait time.
    pub fn depends_on_ewt(&self) -> bool {
        self.expected_wait.is_some() || self.below_target
    }
}

/// An overflow trigger on the estimated wait time (EWT), with hysteresis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpectedWaitTrigger {
    /// Triggers when the 80th percentile EWT for a new conversation reaches this many milliseconds.
    pub from_ms: u64,
    /// Clears when the 80th percentile EWT falls to this many milliseconds.
    pub until_ms: u64,
}

/// An overflow trigger on queue depth, with hysteresis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueDepthTrigger {
    /// Triggers when this many conversations are waiting in the queue, across all sites.
    pub waiting: u32,
    /// Clears when at most this many conversations are waiting.
    pub until: u32,
}

/// An attribute of an agent that a condition can test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentAttribute {
    /// `skill.travel`: the agent's level in the skill, or 0 without the skill.
    Skill(SkillId),
    /// `language.de`: the agent's level in the language, or 0 without the language.
    Language(LanguageId),
    /// `tier`: the agent's tier, from 1 to 3.
    Tier,
    /// `capacity`: the agent's capacity, in units.
    Capacity,
    /// `site`: the site where the agent works.
    Site,
    /// `team`: the agent's team name.
    Team,
    /// `pool`: one of `frontline`, `reserve`, `back-office` or `outsourcer`.
    Pool,
    /// `tags`: the agent's labels in the routing configuration, such as completed trainings.
    Tags,
}

impl Attribute for AgentAttribute {
    const NAMES: &'static [&'static str] =
        &["skill.", "language.", "tier", "capacity", "site", "team", "pool", "tags"];

    fn lookup(name: &str, member: Option<&str>) -> Option<(Self, ValueType)> {
        let found = match (name, member) {
            ("skill", Some(skill)) => (Self::Skill(SkillId::new(skill).ok()?), ValueType::Number),
            ("language", Some(language)) => {
                let language = LanguageId::new(language).ok()?;
                (Self::Language(language), ValueType::Number)
            }
            ("tier", None) => (Self::Tier, ValueType::Number),
            ("capacity", None) => (Self::Capacity, ValueType::Number),
            ("site", None) => (Self::Site, ValueType::Text),
            ("team", None) => (Self::Team, ValueType::Text),
            ("pool", None) => (Self::Pool, ValueType::Text),
            ("tags", None) => (Self::Tags, ValueType::TextSet),
            _ => return None,
        };
        Some(found)
    }

    fn normalize(&self, literal: &str) -> Box<str> {
        match self {
            Self::Tags => crate::text::normalize_tag(literal).into(),
            _ => literal.into(),
        }
    }
}

impl Subject<AgentAttribute> for AgentProfile {
    fn number(&self, attribute: &AgentAttribute) -> u64 {
        let level = |level: Option<&Level>| level.map_or(0, |level| u64::from(level.0));
        match attribute {
            AgentAttribute::Skill(skill) => level(self.skills.get(skill)),
            AgentAttribute::Language(language) => level(self.languages.get(language)),
            AgentAttribute::Tier => self.tier.into(),
            AgentAttribute::Capacity => self.capacity.into(),
            _ => 0,
        }
    }

    fn text(&self, attribute: &AgentAttribute) -> &str {
        match attribute {
            AgentAttribute::Site => self.site.as_str(),
            AgentAttribute::Team => &self.team,
            AgentAttribute::Pool => self.pool.name(),
            _ => "",
        }
    }

    fn has(&self, attribute: &AgentAttribute, text: &str) -> bool {
        *attribute == AgentAttribute::Tags && self.tags.contains(text)
    }
}
