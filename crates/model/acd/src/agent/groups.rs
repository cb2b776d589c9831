//! Who may serve a customer, and the agents on duty in groups that may serve the same customers.
//!
//! Cells exchange their groups, so [`State::may_serve`] answers for the agents of every cell. Nothing
//! here is stored or decides a match.

use std::collections::BTreeMap;
use std::sync::Arc;

use types::ids::{AgentId, ChannelId};
use types::routing_config::AgentProfile;

use super::Agent;
use super::capacity::{Load, concurrency_max, spare_capacity};
use crate::KindOfWork;
use crate::state::State;

/// The agents on duty at one site who meet the same requirements, are members of the same queues and
/// take the same channels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentGroup {
    /// One of the agents, who stands for all.
    pub agent: AgentId,
    /// That agent's profile, with a supervisor's changes.
    pub profile: Arc<AgentProfile>,
    /// The capacity of the ready agents. A channel that none of them takes is omitted.
    pub capacity: BTreeMap<ChannelId, ChannelCapacity>,
}

/// The capacity of some agents on one channel, in conversations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ChannelCapacity {
    /// How many they handle at once if they do nothing else.
    pub total: u32,
    /// How many more they could take now.
    pub free: u32,
}

impl State {
    /// Returns true if a group's agents may serve a kind of work: its queue admits them, and they take
    /// its channel.
    pub fn may_serve(&self, group: &AgentGroup, kind: KindOfWork<'_>) -> bool {
        self.is_admitted(group, kind)
            && group.profile.takes_channel(kind.channel, self.channel(kind.channel))
    }

    /// Returns true if a group's agents have the skills for a kind of work, are members of its queue,
    /// and work at a site that its residency allows.
    pub fn is_admitted(&self, group: &AgentGroup, kind: KindOfWork<'_>) -> bool {
        let KindOfWork { queue, overflow_steps, residency, .. } = kind;
        let has_skills = self.queue_config(self.meta.config_version, queue).is_some_and(|rules| {
            let mut requires = rules.requirements_at(overflow_steps.into()).iter();
            requires.all(|requirement| requirement.is_met_by(&group.profile))
        });
        has_skills && self.is_member(&group.agent, queue) && residency.allows(&group.profile.site)
    }

    /// Returns this cell's agents on duty, including those who are not ready.
    pub fn agent_groups(&self) -> Vec<AgentGroup> {
        let mut groups = BTreeMap::new();
        for agent in self.agents.values().filter(|agent| agent.is_present()) {
            let Some(index) = self.indexes.agents.get(&agent.name) else {
                continue;
            };
            let group = groups.entry(index.staffing_entry.eligibility()).or_insert_with(|| {
                let (agent, profile) = (agent.name.clone(), agent.profile.clone());
                AgentGroup { agent, profile, capacity: BTreeMap::new() }
            });
            if agent.takes_work() {
                self.add_capacity(group, agent, &index.load);
            }
        }
        groups.into_values().collect()
    }

    fn add_capacity(&self, group: &mut AgentGroup, agent: &Agent, load: &Load) {
        for channel in self.routing_config().into_iter().flat_map(|config| config.channels.keys()) {
            let total = concurrency_max(self, agent, load, channel);
            if total > 0 {
                let sum = group.capacity.entry(channel.clone()).or_default();
                sum.total += total;
                sum.free += spare_capacity(self, agent, load, channel);
            }
        }
    }
}
