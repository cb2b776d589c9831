//! Selects the available agent with the lowest routing cost (a configured penalty, expressed as
//! waiting time) for a conversation of another cell.
//!
//! An agent whose cost exceeds the conversation's budget is never selected. If all agents cost the
//! same, the queue's normal strategy decides. The routing configuration defines the costs, and
//! `router` chooses the cell.

use types::ids::{AgentId, QueueId};

use super::remote_routing::KindOfWork;
use super::routing_classes::RoutingClass;
use crate::agent::Agent;
use crate::state::State;
use crate::state::indexes::AgentIndex;

impl State {
    /// Returns the available agent of a routing class with the lowest penalty (routing cost) for a
    /// conversation of another cell, if that is at most `max_cost_ms`. Never returns one of
    /// `skipped_agents`, and breaks ties by offer order.
    pub(crate) fn cheapest_agent<'s>(
        &'s self,
        class: &'s RoutingClass,
        queue: &QueueId,
        skipped_agents: &[AgentId],
        max_cost_ms: Option<u64>,
    ) -> Option<&'s AgentId> {
        let classes = &self.indexes.classes;
        let first = || {
            let mut free = classes.available_for(class, queue);
            free.find(|agent| !skipped_agents.contains(agent))
        };
        let found = self.routing_config();
        let found = found.and_then(|config| Some((config, config.queues.get(queue)?)));
        let Some((config, rules)) = found else {
            return first();
        };
        let best = match config.cost_index(queue) {
            Some(cost_index) => {
                let cheapest = classes.cheapest_for(class, queue, cost_index, skipped_agents);
                cheapest.map(|(_, agent)| agent)
            }
            None => first(),
        };
        best.filter(|name| {
            let agent = self.agents.get(*name);
            agent.is_some_and(|agent| {
                max_cost_ms.is_none_or(|ms| rules.cost_ms(&agent.profile) <= ms)
            })
        })
    }

    /// Returns the lowest penalty (routing cost) for giving another cell's work of this kind to an
    /// idle agent, in milliseconds of waiting. Returns `None` if no agent is idle or all cost the
    /// same.
    pub(crate) fn least_cost_ms(&self, kind: KindOfWork<'_>) -> Option<u64> {
        let queue = kind.queue;
        let config = self.routing_config()?;
        let cost_index = config.cost_index(queue)?;
        if let Some((_, class)) = self.existing_class(kind) {
            let classes = &self.indexes.classes;
            let cheapest = classes.cheapest_for(class, queue, cost_index, &[]);
            return cheapest.map(|(cost_ms, _)| cost_ms);
        }
        let rules = config.queues.get(queue)?;
        let idle = self.spare_capacities(kind).filter(|(_, room)| *room > 0);
        idle.map(|(agent, _)| rules.cost_ms(&agent.profile)).min()
    }

    /// Recomputes an agent's penalties for serving other cells (routing costs) if the routing
    /// configuration or the agent's profile has changed.
    pub(crate) fn refresh_agent_costs(&self, agent: &Agent, index: &mut AgentIndex) {
        let state = Some(self.indexes.staffing.generation());
        if agent.session.is_some() && index.costs_generation != state {
            index.costs =
                self.routing_config().and_then(|config| config.agent_costs(&agent.profile));
            index.costs_generation = state;
        }
    }
}
