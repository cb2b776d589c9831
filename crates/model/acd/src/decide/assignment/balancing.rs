//! Deferred matches: a new conversation briefly skips a free local agent, so that the router can
//! compare that agent with those of other cells.
//!
//! Invariant: a match is deferred only when a conversation enters a queue, and for at most
//! [`MATCH_DEFERRAL_MS`](crate::state::deadlines::MATCH_DEFERRAL_MS). Requeued conversations, urgent ones,
//! calls, simultaneous offers and preferred agents never wait for the router.

use std::collections::BTreeSet;
use std::sync::Arc;

use types::ids::{ConversationId, QueueId};
use types::routing_config::{Priority, QueueConfig};

use crate::command::reply::CommandResult;
use crate::conversation::{Conversation, Phase, Waiting};
use crate::event::Event;
use crate::event::batch::EventBatch;
use crate::matching::cell_selection::CellSelection;
use crate::matching::routing_decisions::RoutingMethod;
use crate::state::State;

/// Maximum number of deferred matches in a cell. Further conversations take a local agent at once.
const DEFERRED_MATCHES_MAX: usize = 1_024;

pub(crate) fn share_queues(
    batch: &mut EventBatch<'_>,
    queues: &BTreeSet<QueueId>,
) -> CommandResult {
    if batch.state.meta.shared_queues != *queues {
        batch.push(Event::QueuesShared { queues: queues.clone() });
    }
    CommandResult::Nothing
}

/// Lets a conversation take a local agent. Does nothing unless its match is deferred.
pub(crate) fn match_locally(
    batch: &mut EventBatch<'_>,
    conversation: ConversationId,
    selection: Option<Arc<CellSelection>>,
) -> CommandResult {
    if conversation.cell == batch.state.meta.cell && batch.state.is_match_deferred(conversation) {
        batch.push(Event::MatchResumed { conversation, selection });
    }
    CommandResult::Nothing
}

/// Returns true if the agents of some other site may have no cost.
fn is_balanced(rules: &QueueConfig) -> bool {
    rules.local_wait_ms == 0 || rules.local_wait_by_site_ms.values().any(|wait_ms| *wait_ms == 0)
}

impl State {
    /// Returns true if a conversation skips local agents until the router has compared cells.
    pub fn is_match_deferred(&self, conversation: ConversationId) -> bool {
        self.meta.deferred_matches.contains_key(&conversation.index)
    }

    /// Returns true if a conversation that has just started to wait should defer its match.
    pub(crate) fn should_defer_match(&self, conversation: &Conversation) -> bool {
        let latest = conversation.routing_decisions.last().map(|decision| decision.method);
        let is_new_in_queue = matches!(
            latest,
            None | Some(
                RoutingMethod::ToQueue
                    | RoutingMethod::ByFirstMessage
                    | RoutingMethod::UnknownDetailsDropped
            )
        );
        self.meta.shared_queues.contains(&conversation.queue)
            && is_new_in_queue
            && conversation.phase == Phase::Queued(Waiting::FOR_ANY_AGENT)
            && conversation.priority != Priority::Urgent
            && !conversation.is_call()
            && self
                .rules(conversation)
                .is_some_and(|rules| rules.simultaneous_offers <= 1 && is_balanced(rules))
            && self.meta.deferred_matches.len() < DEFERRED_MATCHES_MAX
            && !self.is_match_deferred(conversation.id)
            && !self.has_pending_request(conversation.id.index)
            && self.has_available_agent(conversation)
    }
}
