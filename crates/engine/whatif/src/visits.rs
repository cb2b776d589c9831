//! Divides a conversation into its visits to queues, which are the segments of the reports.
//!
//! The actual history and both replays use this one rule, so their figures are comparable.

use acd::conversation::transcript::{Author, ItemKind};
use acd::conversation::{Conversation, Ending, Phase};
use types::ids::{AgentId, CellTime, QueueId, Sequence};

/// How the wait of a visit ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum WaitEnd {
    Answered(AgentId),
    Abandoned,
    /// Staff moved or closed the conversation.
    Withdrawn,
}

/// One visit to a queue, with the part of the agent who answered it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Visit {
    /// The queue, or `None` for the customer's first queue, which no transcript names.
    pub(crate) queue: Option<QueueId>,
    /// The start, in milliseconds after the customer's arrival.
    pub(crate) after_ms: u64,
    pub(crate) waited_ms: u64,
    pub(crate) end: WaitEnd,
    /// The agent's time so far, without holds and wrap-up.
    pub(crate) handle_ms: u64,
    /// True if the agent is still working. `handle_ms` then lacks the time since they started or resumed.
    pub(crate) is_ongoing: bool,
}

impl Visit {
    pub(crate) fn agent(&self) -> Option<&AgentId> {
        match &self.end {
            WaitEnd::Answered(agent) => Some(agent),
            WaitEnd::Abandoned | WaitEnd::Withdrawn => None,
        }
    }
}

/// The position in a transcript.
struct Reader {
    visits: Vec<Visit>,
    arrived_at: CellTime,
    queue: Option<QueueId>,
    waiting_since: Option<CellTime>,
    working_since: Option<CellTime>,
}

impl Reader {
    /// Adds a visit if the customer is waiting.
    fn end_wait(&mut self, at: CellTime, end: WaitEnd) {
        if let Some(since) = self.waiting_since.take() {
            self.visits.push(Visit {
                queue: self.queue.clone(),
                after_ms: since.since_ms(self.arrived_at),
                waited_ms: at.since_ms(since),
                end,
                handle_ms: 0,
                is_ongoing: false,
            });
        }
    }

    fn end_work(&mut self, at: CellTime) {
        if let Some((since, visit)) = self.working_since.take().zip(self.visits.last_mut()) {
            visit.handle_ms += at.since_ms(since);
        }
    }

    /// Starts the next wait, unless the customer is already waiting.
    fn release(&mut self, at: CellTime) {
        self.end_work(at);
        self.waiting_since.get_or_insert(at);
    }

    fn close(&mut self, conversation: &Conversation, by: &Author, at: CellTime) {
        self.end_work(at);
        let is_timed_out = matches!(
            &conversation.phase,
            Phase::Closed(closed) if matches!(closed.how, Ending::Abandoned { .. })
        );
        let is_first = self.visits.is_empty();
        if !is_first && !is_timed_out && *by != Author::Customer {
            return self.end_wait(at, WaitEnd::Withdrawn);
        }
        // A replay cannot reproduce a disconnection from before a later visit.
        let left_at = conversation.abandoned_at(at);
        let is_known = is_first || self.waiting_since.is_some_and(|since| since <= left_at);
        self.end_wait(if is_known { left_at } else { at }, WaitEnd::Abandoned);
    }
}

/// Returns the visits whose wait has ended. The items up to `classified` only chose the first queue.
pub(crate) fn visits(conversation: &Conversation, classified: Sequence) -> Vec<Visit> {
    let arrived_at = conversation.first_queued_at;
    let mut reader = Reader {
        visits: Vec::new(),
        arrived_at,
        queue: None,
        waiting_since: Some(arrived_at),
        working_since: None,
    };
    for item in conversation.items.iter().filter(|item| item.sequence > classified) {
        let at = item.at;
        match &item.kind {
            ItemKind::Joined { agent, .. } => {
                reader.release(at);
                reader.end_wait(at, WaitEnd::Answered(agent.clone()));
                reader.working_since = Some(at);
            }
            ItemKind::TransferredToQueue { queue } => {
                // A bot's handoff is the arrival itself.
                if at > arrived_at {
                    reader.end_wait(at, WaitEnd::Withdrawn);
                }
                reader.release(at);
                reader.queue = Some(queue.clone());
            }
            ItemKind::TransferredToAgent { .. } | ItemKind::Requeued { .. } => reader.release(at),
            ItemKind::Held { .. } => reader.end_work(at),
            ItemKind::Resumed => reader.working_since = Some(at),
            ItemKind::Closed { by, .. } => reader.close(conversation, by, at),
            ItemKind::Message(_) | ItemKind::Notice { .. } => {}
        }
    }
    if let Some(last) = reader.visits.last_mut() {
        last.is_ongoing = reader.working_since.is_some();
    }
    reader.visits
}
