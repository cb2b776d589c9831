//! Applies overflow steps to all conversations waiting in a queue, or only to those with a given
//! residency restriction.
//!
//! Invariant: an agent who became eligible for a conversation stays eligible. One entry updates at
//! most `RECLASS_MAX` conversations, and the leader repeats the command for the rest. The `router`
//! crate decides when to overflow.

use std::collections::BTreeMap;

use crate::cell::apply::RECLASS_MAX;
use crate::cell::command::WidenQueue;
use crate::cell::conversation::Conversation;
use crate::cell::draft::Draft;
use crate::cell::event::Event;
use crate::cell::reply::Done;
use crate::cell::state::State;
use crate::ids::QueueId;
use crate::plan::Residency;

pub(super) fn widen(draft: &mut Draft<'_>, act: &WidenQueue) -> Done {
    let state = draft.state;
    let rules = state.plan().and_then(|plan| plan.queues.get(&act.queue));
    let record = state.queues.get(&act.queue);
    let (Some(rules), Some(record)) = (rules, record) else {
        return Done::Nothing;
    };
    if act.plan != state.meta.plan {
        return Done::Nothing;
    }
    let steps = act
        .steps
        .min(u8::try_from(rules.widen.len()).unwrap_or(u8::MAX));
    // Residency-restricted overflow is not stored on the queue. The leader repeats it when it sees
    // later conversations with the same restriction.
    if act.within.is_anywhere() && record.widened != steps {
        draft.push(Event::QueueWidened {
            queue: act.queue.clone(),
            steps,
        });
    }
    let kept_back = state.kept_back(&act.queue, steps, &act.within);
    for conversation in kept_back.take(RECLASS_MAX) {
        draft.push(Event::Widened {
            conversation: conversation.id,
            steps,
        });
    }
    Done::Nothing
}

impl State {
    /// Returns the conversations that wait in `queue` for any agent and have fewer than `steps`
    /// overflow steps. If `within` restricts sites, only conversations with that restriction are
    /// returned.
    fn kept_back(
        &self,
        queue: &QueueId,
        steps: u8,
        within: &Residency,
    ) -> impl Iterator<Item = &Conversation> {
        let index = self.derived.queues.get(queue);
        let line = index.into_iter().flat_map(|index| &index.line);
        let waiting = line.filter_map(|key| Some(&**self.conversations.get(&key.index)?));
        // A conversation classified under an earlier configuration counts that configuration's
        // steps. It overflows after it has been reclassified.
        let in_force = self.meta.plan;
        waiting.filter(move |found| {
            let is_behind = found.classed_by == in_force && found.widened < steps;
            let is_meant = within.is_anywhere() || self.residency_of(&found.account) == within;
            is_behind && is_meant && found.kept_for().is_none()
        })
    }

    /// Returns the residency restrictions of the conversations that wait in `queue` for any agent,
    /// each with the lowest overflow step among those conversations.
    ///
    /// The result is empty while deferred work is pending, such as moving queues to a new routing
    /// configuration.
    pub fn bounds_in_line(&self, queue: &QueueId) -> BTreeMap<&Residency, u8> {
        let mut found = BTreeMap::new();
        let classes = self.derived.classes.iter();
        let classes = classes.filter(|(_, class)| !class.key.residency.is_anywhere());
        for (_, class) in classes.filter(|_| !self.meta.more_due) {
            let lines = class.kinds.iter().filter(|((of, _), _)| of == queue);
            for ((_, steps), line) in lines {
                // Skip queued remote agent requests. Their own cell applies overflow to them.
                let mut line = line.iter();
                if line.any(|key| self.conversations.get(&key.index).is_some()) {
                    let fewest = found.entry(&class.key.residency).or_insert(*steps);
                    *fewest = (*fewest).min(*steps);
                }
            }
        }
        found
    }

    /// Returns true if a conversation waiting in `queue` has not yet reached the queue's current
    /// overflow step.
    pub fn is_behind_widening(&self, queue: &QueueId) -> bool {
        let steps = self.queues.get(queue).map_or(0, |record| record.widened);
        let mut kept_back = self.kept_back(queue, steps, Residency::ANYWHERE);
        steps > 0 && kept_back.next().is_some()
    }
}
