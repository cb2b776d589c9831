//! Customers who come back: who served them last, and may do so again, and what they came for before.
//! Promise: asked only where the queue lets returning customers wait for that agent; a hint that holds up nobody for long.
//! Not here: whether and how long the customer waits (`domain`).

use domain::cell::command::Open;
use domain::ids::{AgentId, CellId};
use router::words::Earlier;

use super::CellOwner;

impl CellOwner {
    /// The agent whom a new conversation may wait for: logged in here, or of another cell, which is asked.
    pub(super) async fn served_before(&self, open: &Open) -> Option<AgentId> {
        let within_ms = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let queue = state.queue_for(open)?;
            let rules = state.plan()?.queues.get(&queue)?;
            Some(rules.sticky.as_ref()?.within_ms)
        })?;
        let from_ms = self.handle.env().clock.now_ms().saturating_sub(within_ms);
        let customer = (&open.account, &open.customer);
        let agent = self.handle.served_last(customer, from_ms).await?;
        let is_here = self.handle.view().with(|cell, _| {
            let found = cell.state().agent(&agent);
            found.is_some_and(|agent| agent.session.is_some())
        });
        (is_here || self.cell_of(&agent) != self.cell).then_some(agent)
    }

    /// The customer's last conversations that ended within this time, with how long ago that is. Only a hint, as above.
    pub(super) async fn earlier(&self, open: &Open, within_ms: u64) -> Vec<Earlier> {
        let now_ms = self.handle.env().clock.now_ms();
        let customer = (&open.account, &open.customer);
        let from_ms = now_ms.saturating_sub(within_ms);
        let found = self.handle.lately(customer, from_ms).await.into_iter();
        // The one that the customer has open is no earlier one.
        let found = found.filter(|past| past.phase.is_over());
        found
            .map(|past| Earlier {
                topics: past.topics.iter().map(ToString::to_string).collect(),
                ended_ago_ms: now_ms.saturating_sub(past.last_wall_ms()),
            })
            .collect()
    }

    /// The cell that answers for an agent.
    pub(super) fn cell_of(&self, agent: &AgentId) -> CellId {
        let others = self.others.as_ref();
        others.map_or(self.cell, |others| others.homes.of_agent(agent.as_str()))
    }
}
