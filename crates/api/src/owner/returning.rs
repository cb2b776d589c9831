//! Looks up a returning customer's last agent and recent conversations.
//!
//! The last agent is looked up only for queues with last-agent routing. The results are best-effort
//! hints and never delay a customer for long. The ACD decides whether and how long the customer
//! waits for that agent.

use domain::cell::command::Open;
use domain::ids::{AgentId, CellId};
use router::words::Earlier;

use super::CellOwner;

impl CellOwner {
    /// Returns the agent who last served the customer, if the queue uses last-agent routing. The
    /// agent must be logged in to this cell or belong to another cell, which is checked later.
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

    /// Returns the customer's conversations that ended in the last `within_ms` milliseconds, with
    /// their topics and ages. The result is best-effort.
    pub(super) async fn earlier(&self, open: &Open, within_ms: u64) -> Vec<Earlier> {
        let now_ms = self.handle.env().clock.now_ms();
        let customer = (&open.account, &open.customer);
        let from_ms = now_ms.saturating_sub(within_ms);
        let found = self.handle.lately(customer, from_ms).await.into_iter();
        // Exclude the customer's current conversation.
        let found = found.filter(|past| past.phase.is_over());
        found
            .map(|past| Earlier {
                topics: past.topics.iter().map(ToString::to_string).collect(),
                ended_ago_ms: now_ms.saturating_sub(past.last_wall_ms()),
            })
            .collect()
    }

    /// Returns an agent's home cell.
    pub(super) fn cell_of(&self, agent: &AgentId) -> CellId {
        let others = self.others.as_ref();
        others.map_or(self.cell, |others| others.homes.of_agent(agent.as_str()))
    }
}
