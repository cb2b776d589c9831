//! The deadlines that tickets gave to asynchronous conversations, and whether the replies met them.
//!
//! Invariant: a replay moves a reply by as much as it changes the wait. It never moves a deadline.

use acd::conversation::Conversation;
use acd::conversation::transcript::ItemKind;
use types::ids::QueueId;

use crate::workload::TicketRoute;

/// What is known of a conversation's ticket, up to the first reply.
#[derive(Debug, Clone)]
pub(super) struct RecordedTicket {
    /// What the ticket has decided, or `None` while the conversation is unrouted.
    pub(super) route: Option<TicketRoute>,
    queue: QueueId,
    /// When the conversation had its first reply, or ended without one, in Unix milliseconds.
    ended_wall_ms: Option<u64>,
    is_answered: bool,
}

impl RecordedTicket {
    /// Returns `None` for a live chat or a call, whose target is its queue's.
    pub(super) fn of(conversation: &Conversation) -> Option<Self> {
        conversation.is_correspondence().then(|| {
            let queue = conversation.queue.clone();
            let mut ticket = Self { route: None, queue, ended_wall_ms: None, is_answered: false };
            ticket.update(conversation);
            ticket
        })
    }

    pub(super) fn update(&mut self, conversation: &Conversation) {
        if self.ended_wall_ms.is_some() {
            return;
        }
        self.queue = conversation.queue.clone();
        let routing = &conversation.routing;
        if routing.revision != 0 {
            let route = self.route.get_or_insert_default();
            route.priority = conversation.requested_priority;
            // A ticket can withdraw its deadline just before it reports the reply.
            route.due_wall_ms = routing.due_wall_ms.or(route.due_wall_ms);
            // An accept also sets the assignee, and a replay decides that again.
            if !conversation.answered {
                route.assignee = routing.assignee.agent().cloned();
            }
        }
        let end = conversation
            .items
            .iter()
            .find(|item| item.replier().is_some() || matches!(item.kind, ItemKind::Closed { .. }));
        if let Some(item) = end {
            self.ended_wall_ms = Some(item.wall_ms);
            self.is_answered = item.replier().is_some();
        }
    }

    /// Returns the result at `now_ms`. Without a reply, there is one only if the deadline has passed.
    pub(super) fn result(&self, at_ms: u64, now_ms: u64) -> Option<DeadlineResult> {
        let due_wall_ms = self.route.as_ref()?.due_wall_ms?;
        let ended_wall_ms = self.ended_wall_ms.unwrap_or(now_ms);
        (self.is_answered || ended_wall_ms > due_wall_ms).then(|| DeadlineResult {
            at_ms,
            queue: self.queue.clone(),
            due_wall_ms,
            replied_wall_ms: self.is_answered.then_some(ended_wall_ms),
            customer: None,
        })
    }
}

/// A deadline that counts toward its queue's service level.
#[derive(Debug, Clone)]
pub(crate) struct DeadlineResult {
    /// The arrival, in milliseconds since the start of the warm-up.
    pub(crate) at_ms: u64,
    pub(crate) queue: QueueId,
    pub(crate) due_wall_ms: u64,
    pub(crate) replied_wall_ms: Option<u64>,
    /// The customer in the workload. Work that no agent accepted is not replayed, and keeps its result.
    pub(crate) customer: Option<usize>,
}
