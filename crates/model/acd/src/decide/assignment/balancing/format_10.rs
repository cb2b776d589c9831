//! The rules of format 10 for work that cells share, which deferred only new, ordinary conversations.
//!
//! Frozen: they replay stored logs, and run until format 11 is active. Do not change them.

use types::ids::ConversationId;
use types::routing_config::Priority;
use types::version::VERSION_11;

use crate::conversation::{Conversation, Phase, Waiting};
use crate::event::Event;
use crate::matching::routing_decisions::RoutingMethod;
use crate::state::State;

impl State {
    /// Returns true until format 11 is active. Until then, a deferred match holds no agent,
    /// `waiting_max` counts one cell, and no wait with a time limit is for a busy remote agent. The
    /// greeting and last-agent routing also count agents who never take the customer's channel.
    pub fn has_format_10_rules(&self) -> bool {
        self.meta.version < VERSION_11
    }
}

/// Returns the conversations that these events have queued.
pub(crate) fn queued_by(events: &[Event]) -> Vec<ConversationId> {
    let queued = events.iter().filter_map(|event| match event {
        Event::Opened { conversation } => Some(conversation.id),
        Event::PhaseChanged { conversation, phase: Phase::Queued(_), .. }
        | Event::QueueEntered { conversation, .. } => Some(*conversation),
        _ => None,
    });
    queued.collect()
}

/// Returns the event that defers the match of a conversation that has just been queued, if any.
pub(crate) fn defer_match(state: &State, id: ConversationId) -> Option<Event> {
    let conversation = state.conversation(id)?;
    let latest = conversation.routing_decisions.last().map(|decision| decision.method);
    let is_new_in_queue = matches!(
        latest,
        None | Some(
            RoutingMethod::ToQueue
                | RoutingMethod::ByFirstMessage
                | RoutingMethod::UnknownDetailsDropped
        )
    );
    let should_defer = is_new_in_queue
        && conversation.phase == Phase::Queued(Waiting::FOR_ANY_AGENT)
        && conversation.priority != Priority::Urgent
        && !conversation.is_call()
        && state.rules(conversation).is_some_and(|rules| rules.simultaneous_offers <= 1)
        && !state.has_pending_request(id.index)
        && state.can_defer_match(conversation);
    should_defer.then_some(Event::MatchDeferred { conversation: id })
}

pub(super) fn must_end_deferral(conversation: &Conversation) -> bool {
    conversation.phase != Phase::Queued(Waiting::FOR_ANY_AGENT)
        || conversation.quarantined.is_some()
}
