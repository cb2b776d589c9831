//! The cost of using an agent at another site, expressed as waiting time.
//!
//! Each site and agent has one total cost, and every cell computes the same value. A conversation
//! that is likely to wait less than that for a local agent is not routed to the remote agent.
//! Agents whose shift is about to end are not considered at any cost. Legal restrictions are in
//! `residency`, and eligibility is in `requirement`.

use std::sync::Arc;

use super::{AgentAttribute, AgentProfile, QueueConfig, RoutingConfig};
use crate::expression::Expression;
use crate::ids::QueueId;

/// Maximum number of agent costs per queue. Each is evaluated for every agent when a new routing
/// configuration is adopted.
pub const COSTS_MAX: usize = 16;

/// A cost for certain remote agents in addition to their site's cost, for example because they are
/// less fluent in the language or unfamiliar with the region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentCost {
    /// The condition that selects the agents.
    pub agents: Expression<AgentAttribute>,
    /// The additional cost, in milliseconds of waiting.
    pub ms: u64,
}

impl QueueConfig {
    /// Returns the sum of the agent costs that match a remote agent, in milliseconds of waiting. It
    /// excludes the site's cost.
    pub fn agent_penalty_ms(&self, agent: &AgentProfile) -> u64 {
        let costs = self.costs.iter().filter(|cost| cost.agents.evaluate(agent));
        costs.fold(0, |sum, cost| sum.saturating_add(cost.ms))
    }

    /// Returns the total cost of a remote agent, including the site's cost, in milliseconds of
    /// waiting.
    pub fn cost_ms(&self, agent: &AgentProfile) -> u64 {
        let site_ms = self.site_cost_ms(Some(&agent.site));
        site_ms.saturating_add(self.agent_penalty_ms(agent))
    }

    /// Returns true if the cost can differ between agents.
    pub fn has_per_agent_costs(&self) -> bool {
        !self.costs.is_empty() || !self.local_wait_by_site_ms.is_empty()
    }

    /// Returns true if using a remote agent can have any cost.
    pub fn has_costs(&self) -> bool {
        self.local_wait_ms > 0
            || self.local_wait_by_site_ms.values().any(|ms| *ms > 0)
            || !self.costs.is_empty()
    }
}

impl RoutingConfig {
    /// Returns the queues in which the cost can differ between agents, in name order.
    fn queues_with_agent_costs(&self) -> impl Iterator<Item = (&QueueId, &QueueConfig)> {
        let queues = self.queues.iter();
        queues.filter(|(_, rules)| rules.has_per_agent_costs())
    }

    /// Precomputes an agent's cost for each queue with per-agent costs, so that it is not evaluated
    /// for every offer. Returns `None` if there is no such queue.
    pub fn agent_costs(&self, agent: &AgentProfile) -> Option<Arc<[u64]>> {
        let costs = self
            .queues_with_agent_costs()
            .map(|(_, rules)| rules.cost_ms(agent));
        let per_queue: Arc<[u64]> = costs.collect();
        (!per_queue.is_empty()).then_some(per_queue)
    }

    /// Returns a queue's index in the result of `agent_costs`, or `None` if all agents cost the
    /// same in that queue.
    pub fn cost_index(&self, queue: &QueueId) -> Option<usize> {
        self.queues_with_agent_costs()
            .position(|(priced, _)| priced == queue)
    }
}
