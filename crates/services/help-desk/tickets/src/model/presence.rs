//! Which agents are at work, as a node has last read it from the engine.

use std::collections::{BTreeMap, BTreeSet};

use kit::agent_profile;
use proto_api::v1::{AgentSummary, LeaseState};
use types::routing_config::{AgentProfile, RoutingConfig};

use crate::model::policy::Policy;
use crate::v1::Ticket;

/// One reading of all agents. The default knows of no one who is gone, and so releases nothing.
#[derive(Debug, Default)]
pub struct Presence {
    /// The agents who are signed out, disconnected or off shift. Each has the first reading that
    /// found them so, in Unix milliseconds.
    gone_since_ms: BTreeMap<String, u64>,
    /// The agents who are at work, and take offers.
    ready: BTreeSet<String>,
}

impl Presence {
    /// Returns the reading that follows this one. An agent whom no cell has listed counts as gone,
    /// because they cannot work while their cell is down.
    pub fn next(&self, config: &RoutingConfig, listed: &[AgentSummary], now_ms: u64) -> Self {
        let mut at_work = BTreeSet::new();
        let mut ready = BTreeSet::new();
        for agent in listed {
            if matches!(agent.lease(), LeaseState::Alive | LeaseState::Suspect) && !agent.off_shift
            {
                at_work.insert(agent.agent.as_str());
                if agent.status.as_ref().is_some_and(|status| status.ready) {
                    ready.insert(agent.agent.clone());
                }
            }
        }

        let mut gone_since_ms = BTreeMap::new();
        for agent in config.agents.keys().filter(|agent| !at_work.contains(agent.as_str())) {
            // The clock can have stepped back.
            let since_ms = self.gone_since_ms(agent.as_str()).map_or(now_ms, |ms| ms.min(now_ms));
            gone_since_ms.insert(agent.to_string(), since_ms);
        }
        Self { gone_since_ms, ready }
    }

    /// Returns what is known after a reading has failed. It releases nothing.
    pub fn without_ready_agents(&self) -> Self {
        Self { gone_since_ms: self.gone_since_ms.clone(), ready: BTreeSet::new() }
    }

    /// Returns since when an agent is known to be gone, in Unix milliseconds.
    pub fn gone_since_ms(&self, agent: &str) -> Option<u64> {
        self.gone_since_ms.get(agent).copied()
    }

    /// Returns true if any agent takes offers.
    pub fn has_ready_agent(&self) -> bool {
        !self.ready.is_empty()
    }
}

impl Policy {
    /// Returns true if an agent is ready to whom a ticket's queue would offer it.
    pub fn has_ready_agent_for(&self, ticket: &Ticket) -> bool {
        let Some((config, queue)) = self.routing.as_deref().zip(self.queue(&ticket.queue)) else {
            return false;
        };
        let account = self.account(&ticket.account);
        let channel = account.and_then(|account| config.channels.get_key_value(&account.channel));
        let can_serve = |profile: &AgentProfile| {
            queue.is_eligible(profile)
                && channel.is_none_or(|(name, channel)| profile.takes_channel(name, channel))
        };

        self.presence.ready.iter().any(|agent| {
            let profile = agent_profile(config, agent);
            let is_qualified = profile.is_some_and(can_serve) && queue.staff.admits(agent, profile);
            is_qualified && {
                let (user, _) = self.names_of_agent(agent);
                !self.is_absent(&user) && self.may_own(&user, ticket)
            }
        })
    }
}
