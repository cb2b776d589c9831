//! Applies overflow steps to all live chats waiting in a queue, or only to those with a given
//! residency restriction. Asynchronous work overflows only by its own wait.
//!
//! Invariant: an agent who became eligible for a conversation stays eligible. One entry updates at
//! most `RECLASS_MAX` conversations, and the leader repeats the command for the rest.
//! `router` decides when to overflow.

use std::collections::BTreeMap;

use types::ids::QueueId;
use types::routing_config::Residency;

use crate::apply::RECLASS_MAX;
use crate::command::OverflowQueue;
use crate::command::reply::CommandResult;
use crate::conversation::Conversation;
use crate::event::Event;
use crate::event::batch::EventBatch;
use crate::state::State;
use crate::state::indexes::QueueIndex;

pub(crate) fn apply_overflow(batch: &mut EventBatch<'_>, action: &OverflowQueue) -> CommandResult {
    let state = batch.state;
    let rules = state.routing_config().and_then(|config| config.queues.get(&action.queue));
    let record = state.queues.get(&action.queue);
    let (Some(rules), Some(record)) = (rules, record) else {
        return CommandResult::Nothing;
    };
    if action.config_version != state.meta.config_version {
        return CommandResult::Nothing;
    }
    let steps = action.steps.min(u8::try_from(rules.overflow.len()).unwrap_or(u8::MAX));
    // Residency-restricted overflow is not stored on the queue. The leader repeats it when it sees
    // later conversations with the same restriction.
    if action.within.is_anywhere() && record.overflow_steps != steps {
        batch.push(Event::QueueOverflowed { queue: action.queue.clone(), steps });
    }
    let below_overflow_step = state.below_overflow_step(&action.queue, steps, &action.within);
    for conversation in below_overflow_step.take(RECLASS_MAX) {
        batch.push(Event::Overflowed { conversation: conversation.id, steps });
    }
    CommandResult::Nothing
}

impl State {
    /// Returns the live chats that wait in `queue` for any agent and have fewer than `steps`
    /// overflow steps. If `within` restricts sites, only conversations with that restriction are
    /// returned.
    fn below_overflow_step(
        &self,
        queue: &QueueId,
        steps: u8,
        within: &Residency,
    ) -> impl Iterator<Item = &Conversation> {
        let index = self.indexes.queues.get(queue);
        let line = index.into_iter().flat_map(QueueIndex::live);
        let waiting = line.filter_map(|key| Some(&**self.conversations.get(&key.index)?));
        // A conversation classified under an earlier configuration counts that configuration's
        // steps. It overflows after it has been reclassified.
        let active_version = self.meta.config_version;
        waiting.filter(move |found| {
            let is_behind =
                found.class_config_version == active_version && found.overflow_steps < steps;
            let is_selected = within.is_anywhere() || self.residency_of(&found.account) == within;
            is_behind && is_selected && found.exclusive_agent().is_none()
        })
    }

    /// Returns the residency restrictions of the live chats that wait in `queue` for any agent,
    /// each with the lowest overflow step among those conversations.
    ///
    /// The result is empty while deferred work is pending, such as moving queues to a new routing
    /// configuration.
    pub fn waiting_residencies(&self, queue: &QueueId) -> BTreeMap<&Residency, u8> {
        let mut found = BTreeMap::new();
        let classes = self.indexes.classes.with_waiting();
        let classes = classes.filter(|(_, class)| !class.key.residency.is_anywhere());
        for (_, class) in classes.filter(|_| !self.meta.more_due) {
            let lines = class.kinds.iter().filter(|((of, _), _)| of == queue);
            for ((_, steps), line) in lines {
                // Skip queued remote agent requests. Their own cell applies overflow to them.
                let mut line = line.iter().take_while(|key| !key.asynchronous);
                if line.any(|key| self.conversations.get(&key.index).is_some()) {
                    let fewest = found.entry(&class.key.residency).or_insert(*steps);
                    *fewest = (*fewest).min(*steps);
                }
            }
        }
        found
    }

    /// Returns true if a conversation waiting in `queue` has not yet had its eligible agents
    /// widened to the overflow step that applies to the whole queue.
    pub fn has_pending_overflow(&self, queue: &QueueId) -> bool {
        let steps = self.queues.get(queue).map_or(0, |record| record.overflow_steps);
        let mut below_overflow_step = self.below_overflow_step(queue, steps, Residency::ANYWHERE);
        steps > 0 && below_overflow_step.next().is_some()
    }
}
