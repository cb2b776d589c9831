//! Applies supervisor actions: records routing decisions that involve no offer, and pauses or
//! resumes queues.
//!
//! The waiting conversations of a paused queue are suspended, which removes them from matching.
//! They are suspended and restored in queue order, in batches of bounded size. The actions are
//! validated in `decide::supervisor`.

use std::sync::Arc;

use types::ids::{ConversationId, LogIndex, QueueId};

use crate::matching::routing_decisions::{ROUTING_DECISIONS_MAX, RoutingDecision};
use crate::state::State;
use crate::state::indexes::{ConversationEntries, QueueIndex, QueueSortKey};
use crate::state::queue_stats::QueueOverride;

impl State {
    /// Stores a routing decision, dropping the oldest one if the conversation has reached the
    /// limit.
    pub(super) fn add_routing_decision(
        &mut self,
        id: ConversationId,
        receipt: &Arc<RoutingDecision>,
    ) {
        if let Some(record) = self.conversations.get_mut(&id.index) {
            if record.routing_decisions.len() >= ROUTING_DECISIONS_MAX {
                record.routing_decisions.remove(0);
            }
            record.routing_decisions.reserve_exact(1);
            record.routing_decisions.push(receipt.clone());
        }
    }

    /// Records who paused or resumed a queue. Its waiting conversations are suspended or restored
    /// afterward, in batches.
    pub(super) fn set_queue_override(&mut self, queue: &QueueId, queue_override: &QueueOverride) {
        let Some(record) = self.queue_mut(queue) else {
            return;
        };
        record.supervisor_override = Some(Box::new(queue_override.clone()));
        self.track_pending_suspension(queue);
        if !queue_override.paused {
            let waiting = self.indexes.agents.iter();
            let waiting = waiting.filter(|(_, index)| !index.personal_queue.is_empty());
            let names: Vec<_> = waiting.map(|(name, _)| name.clone()).collect();
            self.indexes.dirty_personal_queues.extend(names);
        }
    }

    /// Suspends matching for the conversations at or after position `from`, and restores it for
    /// those before. `None` restores all of them.
    pub(super) fn suspend_from(&mut self, queue: &QueueId, from: Option<QueueSortKey>) {
        let record = self.queues.get(queue);
        let moved = self.waiting_between(queue, record.and_then(|record| record.parked_from), from);
        let before: Vec<_> = moved.iter().map(|index| self.spot(*index)).collect();
        if let Some(record) = self.queue_mut(queue) {
            record.parked_from = from;
        }
        for (index, before) in moved.iter().zip(before) {
            let after = self.spot(*index);
            self.reindex_conversation(before, after);
        }
        self.track_pending_suspension(queue);
    }

    fn spot(&self, index: LogIndex) -> Option<ConversationEntries> {
        let found = self.conversations.get(&index)?;
        Some(ConversationEntries::from_conversation(self, found))
    }

    /// Returns the conversations waiting in a queue between two positions. `None` means the end of
    /// the queue.
    fn waiting_between(
        &self,
        queue: &QueueId,
        one: Option<QueueSortKey>,
        other: Option<QueueSortKey>,
    ) -> Vec<LogIndex> {
        let Some(index) = self.indexes.queues.get(queue) else {
            return Vec::new();
        };
        let (from, to) = match (one, other) {
            (None, None) => return Vec::new(),
            (Some(from), None) | (None, Some(from)) => (from, None),
            (Some(one), Some(other)) => (one.min(other), Some(one.max(other))),
        };
        let line = index.waiting.range(from..);
        line.take_while(|key| to.is_none_or(|to| **key < to)).map(|key| key.index).collect()
    }

    fn track_pending_suspension(&mut self, queue: &QueueId) {
        let is_complete = self
            .queues
            .get(queue)
            .is_none_or(|record| record.parked_from == record.target_parked_from());
        if is_complete {
            self.indexes.queues_to_park.remove(queue);
        } else {
            self.indexes.queues_to_park.insert(queue.clone());
        }
    }

    /// Returns the next queue with conversations to suspend or restore, and the new boundary after
    /// moving at most `limit` of them.
    ///
    /// The newest conversations are suspended first and the oldest are restored first, so offers
    /// follow queue order at every log index.
    pub(crate) fn next_suspension_batch(
        &self,
        limit: usize,
    ) -> Option<(QueueId, Option<QueueSortKey>)> {
        let queue = self.indexes.queues_to_park.first()?;
        let (record, index) = (self.queues.get(queue), self.indexes.queues.get(queue));
        let wanted = record.and_then(|record| record.target_parked_from());
        let (Some(record), Some(QueueIndex { waiting, .. })) = (record, index) else {
            return Some((queue.clone(), wanted));
        };
        let reached = match (record.parked_from, wanted) {
            (None, Some(_)) => waiting.iter().rev().nth(limit - 1).copied(),
            (Some(from), Some(_)) => waiting.range(..from).rev().nth(limit - 1).copied(),
            (Some(from), None) => waiting.range(from..).nth(limit).copied(),
            (None, None) => None,
        };
        Some((queue.clone(), reached.or(wanted)))
    }
}
