//! Temporary reassignment of an agent's team, pool or skills by a supervisor.
//!
//! This module defines which parts of the agent's profile a reassignment changes. `decide::agent`
//! validates the command, and `evolve` ends the reassignment when it expires.

use std::collections::BTreeMap;

use serde::Serialize;
use types::ids::{AgentId, RequestId, SkillId, StaffId};
use types::routing_config::{AgentProfile, Level, Pool};

/// Maximum number of skill levels that one reassignment may change.
pub const ASSIGNMENT_SKILLS_MAX: usize = 16;

/// An agent's team, pool and skills, where they differ from the routing configuration. Languages,
/// site, capacity and outsourcer status cannot be overridden.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct AgentAssignment {
    /// The team. An empty string keeps the configured team.
    pub team: String,
    /// The pool. `None` keeps the configured pool.
    pub pool: Option<Pool>,
    /// The skill levels to override, where 0 removes the skill. Other skills keep their configured
    /// level.
    pub skills: BTreeMap<SkillId, Level>,
}

impl AgentAssignment {
    /// Merges this assignment over an earlier one. Fields that it leaves unset keep their earlier
    /// values.
    #[must_use]
    pub(crate) fn merged_over(self, earlier: &Self) -> Self {
        let mut skills = earlier.skills.clone();
        skills.extend(self.skills);
        Self {
            team: match self.team.is_empty() {
                true => earlier.team.clone(),
                false => self.team,
            },
            pool: self.pool.or(earlier.pool),
            skills,
        }
    }

    /// Returns an agent's profile with this assignment applied.
    pub(crate) fn apply_to(&self, configured: &AgentProfile) -> AgentProfile {
        let mut profile = configured.clone();
        if !self.team.is_empty() {
            profile.team.clone_from(&self.team);
        }
        profile.pool = self.pool.unwrap_or(profile.pool);
        for (skill, level) in &self.skills {
            profile.skills.insert(skill.clone(), *level);
        }
        profile.skills.retain(|_, level| level.0 > 0);
        profile
    }
}

/// The command that reassigns an agent until their session ends or the next routing configuration
/// is activated. An assignment that changes nothing restores the configured profile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReassignAgent {
    /// The agent to reassign, who must be signed in.
    pub agent: AgentId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who reassigns the agent.
    pub supervisor: StaffId,
    /// The new assignment. Fields that it leaves unset keep their values from any earlier
    /// reassignment.
    pub assignment: AgentAssignment,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
}
