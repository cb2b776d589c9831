//! The people of a queue: its members, its privacy and its escalation tiers.
//!
//! Invariant: routing and visibility ask the same question, [`QueueStaff::admits`], about the active
//! configuration. An agent's configured team counts, so a supervisor's temporary reassignment changes
//! no membership.

use std::collections::BTreeSet;

use super::{AgentProfile, QueueConfig, RoutingConfig};
use crate::ids::AgentId;

/// The keys of the escalation tiers in `routing.toml`.
pub const TIER_KEYS: [&str; 3] = ["tier1", "tier2", "tier3"];

/// The people of a queue. A person is named by their agent ID, or by their user name if they are no
/// agent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QueueStaff {
    /// The people who are members.
    pub members: BTreeSet<String>,
    /// The teams whose agents are members.
    pub teams: BTreeSet<String>,
    /// Whether the queue's requests are hidden from all agents who are not members.
    pub private: bool,
    /// The people who receive escalated tickets, from tier 1 to tier 3. They are members too.
    pub tiers: [BTreeSet<String>; 3],
}

impl QueueStaff {
    /// Returns true unless everyone is a member.
    pub fn is_restricted(&self) -> bool {
        self.private || !self.members.is_empty() || !self.teams.is_empty()
    }

    /// Returns true if a person is a member. `agent` is their configured profile, if they have one.
    pub fn admits(&self, person: &str, agent: Option<&AgentProfile>) -> bool {
        !self.is_restricted()
            || self.members.contains(person)
            || self.tiers.iter().any(|tier| tier.contains(person))
            || agent.is_some_and(|agent| self.teams.contains(&agent.team))
    }

    /// Returns the people who are listed as members or in a tier.
    pub fn people(&self) -> impl Iterator<Item = &String> {
        self.members.iter().chain(self.tiers.iter().flatten())
    }

    /// Returns the people of a tier from 1 to 3. Any other tier has none.
    pub fn tier(&self, tier: u32) -> impl Iterator<Item = &String> {
        let index = (tier as usize).checked_sub(1);
        index.and_then(|index| self.tiers.get(index)).into_iter().flatten()
    }
}

impl RoutingConfig {
    /// Returns true if an agent is a member of a queue.
    pub fn is_member(&self, agent: &AgentId, queue: &QueueConfig) -> bool {
        // Most queues are open to everyone, and need no lookup of the agent.
        !queue.staff.is_restricted() || queue.staff.admits(agent.as_str(), self.agents.get(agent))
    }

    /// Returns the agents who are members of a queue.
    pub fn members_of<'a>(
        &'a self,
        queue: &'a QueueConfig,
    ) -> impl Iterator<Item = (&'a AgentId, &'a AgentProfile)> + Clone {
        self.agents.iter().filter(|(id, agent)| queue.staff.admits(id.as_str(), Some(agent)))
    }

    /// Returns the members of a queue who meet its requirements after the last overflow step.
    pub fn eligible_agents<'a>(
        &'a self,
        queue: &'a QueueConfig,
    ) -> impl Iterator<Item = &'a AgentProfile> + Clone {
        self.members_of(queue).map(|(_, agent)| agent).filter(|agent| queue.is_eligible(agent))
    }

    /// Returns true if a queue has a member who is no agent, and so works on tickets without offers.
    pub fn has_member_without_agent(&self, queue: &QueueConfig) -> bool {
        let is_agent =
            |person: &String| AgentId::new(person).is_ok_and(|id| self.agents.contains_key(&id));
        queue.staff.is_restricted() && !queue.staff.people().all(is_agent)
    }
}
