//! Selects the available agent with the lowest routing cost for a conversation of another cell.
//!
//! An agent whose cost exceeds the conversation's budget is never selected. If all agents cost the
//! same, the queue's normal strategy decides. The routing configuration defines the costs, and
//! `cell_selection` chooses the cell.

use super::agent::Agent;
use super::claimable::KindOfWork;
use super::classes::Class;
use super::derived::AgentIndex;
use super::state::State;
use crate::ids::{AgentId, QueueId};
use crate::plan::{AgentPlan, QueuePlan};

/// The highest acceptable routing cost for an agent, in milliseconds of waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Worth {
    /// The expected wait in the conversation's own cell, compared with the agent's full cost
    /// including the site cost. `None` means no limit.
    Wait(Option<u64>),
    /// The time that a queued request had waited at its last refresh. The site cost is already
    /// subtracted, so this is compared with the remaining cost only.
    InLine(u64),
}

impl Worth {
    fn bears(self, rules: &QueuePlan, agent: &AgentPlan) -> bool {
        match self {
            Self::Wait(wait_ms) => wait_ms.is_none_or(|wait_ms| rules.cost_ms(agent) <= wait_ms),
            Self::InLine(waited_ms) => rules.lacks_ms(agent) <= waited_ms,
        }
    }
}

impl State {
    /// Returns the cheapest available agent of a class for a remote conversation, if their cost is
    /// within the budget. Ignores `skipped_agents` and breaks ties by offer order.
    pub(crate) fn cheapest<'s>(
        &'s self,
        class: &'s Class,
        (queue, passed_over): (&QueueId, &[AgentId]),
        worth: Worth,
    ) -> Option<&'s AgentId> {
        let classes = &self.derived.classes;
        let first = || {
            let mut free = classes.free_for(class, queue);
            free.find(|agent| !passed_over.contains(agent))
        };
        let found = self.plan();
        let found = found.and_then(|plan| Some((plan, plan.queues.get(queue)?)));
        let Some((plan, rules)) = found else {
            return first();
        };
        let best = match plan.place_in_price(queue) {
            Some(place) => {
                let cheapest = classes.cheapest_for(class, (queue, place), passed_over);
                cheapest.map(|(_, agent)| agent)
            }
            None => first(),
        };
        best.filter(|name| {
            let agent = self.agents.get(*name);
            agent.is_some_and(|agent| worth.bears(rules, &agent.profile))
        })
    }

    /// Returns the routing cost of the cheapest idle agent for a kind of work, in milliseconds of
    /// waiting. Returns `None` if no agent is idle or all cost the same.
    pub(crate) fn least_cost_ms(&self, kind: KindOfWork<'_>) -> Option<u64> {
        let (queue, ..) = kind;
        let plan = self.plan()?;
        let place = plan.place_in_price(queue)?;
        if let Some((_, class)) = self.known_class(kind) {
            let classes = &self.derived.classes;
            let cheapest = classes.cheapest_for(class, (queue, place), &[]);
            return cheapest.map(|(cost_ms, _)| cost_ms);
        }
        let rules = plan.queues.get(queue)?;
        let idle = self.rooms(kind).filter(|(_, room)| *room > 0);
        idle.map(|(agent, _)| rules.cost_ms(&agent.profile)).min()
    }

    /// Recomputes an agent's routing costs if the routing configuration or agent profiles have
    /// changed.
    pub(crate) fn note_price(&self, agent: &Agent, index: &mut AgentIndex) {
        let state = Some(self.derived.staff.state());
        if agent.session.is_some() && index.priced != state {
            index.price = self.plan().and_then(|plan| plan.price_of(&agent.profile));
            index.priced = state;
        }
    }
}
