//! Looks up a returning customer's last agent, earlier rank and recent conversations.
//!
//! The last agent is looked up only for queues with last-agent routing. The results are best-effort
//! hints and never delay a customer for long. The ACD decides whether and how long the customer
//! waits for that agent.

use std::sync::Arc;

use acd::command::{Open, RoutingHookResult};
use acd::conversation::Conversation;
use types::ids::{AgentId, CellId};

use crate::handlers::LeaderHandler;
use crate::handlers::customers::records::{erased_wall_ms_in, is_erased};
use router::intake_rules::EarlierConversation;

impl LeaderHandler {
    /// Returns the agent who last served the customer, if the queue uses last-agent routing. The
    /// agent must be logged in to this cell or belong to another cell, which is checked later.
    pub(crate) async fn last_agent(&self, open: &Open) -> Option<AgentId> {
        let within_ms = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let queue = state.queue_for(open)?;
            let rules = state.routing_config()?.queues.get(&queue)?;
            Some(rules.sticky.as_ref()?.within_ms)
        })?;
        let from_ms = self.handle.env().clock.now_ms().saturating_sub(within_ms);
        let mut agent = None;
        for replica in self.replicas_of(&open.account) {
            let erased_ms = erased_wall_ms_in(&replica, (&open.account, &open.customer));
            agent = replica.last_agent(open, from_ms.max(erased_ms.unwrap_or(0))).await;
            let joins = replica.view().with(|cell, _| cell.state().joined_by(open).is_some());
            if agent.is_some() || joins {
                break;
            }
        }
        let agent = agent?;
        let is_logged_in = self.handle.view().with(|cell, _| {
            let found = cell.state().agent(&agent);
            found.is_some_and(|agent| agent.session.is_some())
        });
        (is_logged_in || self.home_cell(&agent) != self.cell).then_some(agent)
    }

    /// Lets a ticket's next conversation keep the priority and the boost of the previous one, unless
    /// it names another queue. An intake rule may have granted them for a first message or a topic that the next
    /// one lacks. They are added like those of the routing hook.
    pub(crate) async fn inherit_rank(&self, open: &mut Open) {
        if !open.asynchronous || open.thread.is_none() {
            return;
        }
        let rank = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let mut rules = state.routing_config()?.intake.iter();
            let has_ranks = rules.any(|rule| rule.boost_ms > 0 || rule.priority.is_some());
            state.rank_for(open).filter(|_| has_ranks && state.joined_by(open).is_none())
        });
        let Some((priority, boost_ms)) = rank else {
            return;
        };
        let recent = self.earlier_conversations(open, 0).await;
        // The first conversation of a chat's or a messenger's ticket has no thread.
        let earlier = recent.iter().find(|past| past.thread == open.thread);
        let earlier = earlier.or_else(|| recent.iter().find(|past| past.thread.is_none()));
        let Some(earlier) =
            earlier.filter(|past| open.queue.as_ref().is_none_or(|queue| *queue == past.queue))
        else {
            return;
        };
        let missing_priority = earlier.requested_priority.filter(|_| priority.is_none());
        let missing_ms = earlier.requested_boost_ms.saturating_sub(boost_ms);
        if missing_priority.is_some() || missing_ms > 0 {
            let neutral = RoutingHookResult { queue: None, priority: None, boost_ms: 0 };
            let added = open.hook_result.get_or_insert_with(|| Box::new(neutral));
            added.priority = added.priority.or(missing_priority);
            added.boost_ms = added.boost_ms.saturating_add(missing_ms);
        }
    }

    /// Returns the customer's conversations that ended in the last `within_ms` milliseconds, with
    /// their topics and ages. The result is best-effort.
    pub(crate) async fn recent_conversations(
        &self,
        open: &Open,
        within_ms: u64,
    ) -> Vec<EarlierConversation> {
        let now_ms = self.handle.env().clock.now_ms();
        let found = self.earlier_conversations(open, now_ms.saturating_sub(within_ms)).await;
        // Exclude the customer's current conversation.
        let found = found.iter().filter(|past| past.phase.is_over());
        found
            .map(|past| EarlierConversation {
                topics: past.topics.iter().map(ToString::to_string).collect(),
                ended_ago_ms: now_ms.saturating_sub(past.last_wall_ms()),
            })
            .collect()
    }

    /// Returns the customer's latest conversations since `from_ms`, in Unix milliseconds, apart from
    /// erased ones. Those of this cell come first.
    async fn earlier_conversations(&self, open: &Open, from_ms: u64) -> Vec<Arc<Conversation>> {
        let mut all = Vec::new();
        for replica in self.replicas_of(&open.account) {
            let found = replica.recent_conversations(&open.account, &open.customer, from_ms).await;
            replica.view().with(|cell, _| {
                let records = cell.state().records();
                all.extend(found.into_iter().filter(|past| !is_erased(records, past)));
            });
        }
        all
    }

    /// Returns the cell that an agent logs in to.
    pub(crate) fn home_cell(&self, agent: &AgentId) -> CellId {
        let peers = self.peers.as_ref();
        peers.map_or(self.cell, |peers| peers.locator.cell_for_agent(agent.as_str()))
    }
}
