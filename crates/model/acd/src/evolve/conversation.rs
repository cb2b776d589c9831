//! Applies events to conversation records and the indexes derived from them.
//!
//! Invariant: every change to a queue position, phase or capacity usage goes through
//! `State::update_conversation`. Counters are updated in `queue_stats`, and agent records in
//! `agents`.

use std::sync::Arc;

use mutants::mutant;
use types::ids::{
    CellTime, ConversationId, LogIndex, OfferId, OwnerEpoch, QueueId, RoutingConfigVersion,
};
use types::routing_config::Priority;

use crate::conversation::ticket_routing::{Assignee, TicketRouting};
use crate::conversation::transcript::{Author, Item, RemarkItem};
use crate::conversation::{
    Closed, Conversation, CustomerDisconnect, Ending, Exclusivity, Phase, Rating,
    SKIPPED_AGENTS_MAX, SkippedAgent, Waiting,
};
use crate::defects;
use crate::event::{Event, OfferMade, Warning};
use crate::matching::routing_classes::WorkKind;
use crate::state::indexes::{ConversationEntries, QueueSortKey, by_customer_key};
use crate::state::queue_stats::{CustomerRecord, OfferOutcome};
use crate::state::{CustomerRecordKey, State};

impl State {
    pub(super) fn add_conversation(&mut self, conversation: &Arc<Conversation>) {
        let at = CustomerRecordKey::of(conversation);
        if self.customers.get(&at).is_none() {
            let record = CustomerRecord {
                account: conversation.account.clone(),
                customer: conversation.customer.clone(),
                thread: conversation.thread.clone(),
                open: None,
                last: None,
                requests: Vec::new(),
                previous_cell: None,
            };
            self.customers.insert(at.clone(), Arc::new(record));
        }
        self.cancel_customer_eviction(&at);
        if let Some(record) = self.customers.get_mut(&at) {
            record.open = Some(conversation.id);
            record.last = Some(conversation.id);
            record.previous_cell = None;
        }
        let index = conversation.id.index;
        self.meta.conversations += 1;
        self.meta.open += 1;
        let spot = ConversationEntries::from_conversation(self, conversation);
        self.conversations.insert(index, conversation.clone());
        self.indexes.by_customer.insert(by_customer_key(conversation));
        self.reindex_conversation(None, Some(spot));
        self.refresh_deadline(index);
    }

    /// Copies the customer details, priority and head start in the queue (boost) into the stored
    /// conversation, and updates its queue position.
    pub(super) fn update_customer_details(&mut self, known: &Conversation) {
        self.update_conversation(known.id.index, |record| {
            record.display_name = known.display_name.clone();
            record.language = known.language.clone();
            record.topics = known.topics.clone();
            record.attributes = known.attributes.clone();
            record.verified &= known.verified;
            record.unclassified = known.unclassified;
            record.requested_priority = known.requested_priority;
            record.priority = known.priority;
            record.requested_boost_ms = known.requested_boost_ms;
            record.boost_ms = known.boost_ms;
        });
    }

    /// Modifies a conversation and updates every index that depends on its phase, queue or queue
    /// position.
    pub(crate) fn update_conversation(
        &mut self,
        index: LogIndex,
        change: impl FnOnce(&mut Conversation),
    ) {
        let Some(found) = self.conversations.get(&index) else {
            return;
        };
        let before = ConversationEntries::from_conversation(self, found);
        let was_over = found.phase.is_over();
        let Some(record) = self.conversations.get_mut(&index) else {
            return;
        };
        change(record);
        let Some(found) = self.conversations.get(&index) else {
            return;
        };
        let after = ConversationEntries::from_conversation(self, found);
        if found.phase.is_over() && !was_over {
            self.meta.open = self.meta.open.saturating_sub(1);
            let (id, at) = (found.id, CustomerRecordKey::of(found));
            if let Some(customer) = self.customers.get_mut(&at)
                && customer.open == Some(id)
            {
                customer.open = None;
            }
        }
        self.reindex_conversation(Some(before), Some(after));
        self.sync_remote_requests(index);
        self.refresh_deadline(index);
    }

    pub(super) fn add_item(&mut self, id: ConversationId, item: &Arc<Item>) {
        let Some(record) = self.conversations.get_mut(&id.index) else {
            return;
        };
        record.items.push(item);
        record.message_bytes += item.size_bytes() as u64;
        let Some(message) = item.message() else {
            return;
        };
        defects::trip(defects::InjectionPoint::Evolve, &message.body.bytes);
        record.messages += 1;
        record.has_customer_written |= message.author == Author::Customer;
        if message.author.is_staff() && record.phase != Phase::Bot {
            record.first_response_at.get_or_insert(item.at);
            record.answered |= !record.is_call();
        }
        if let Phase::OnHold(hold) = &mut record.phase {
            hold.replied |= hold.during_call && message.author != Author::Customer;
        }
        if let Phase::Active(active) = &mut record.phase {
            match message.author {
                Author::Customer => {
                    active.awaiting_customer = None;
                    active.silence_warned = false;
                }
                _ => {
                    active.replied = true;
                    active.awaiting_customer = Some(item.at);
                    active.silence_warned = false;
                }
            }
            self.refresh_deadline(id.index);
        }
    }

    pub(super) fn add_remark(&mut self, id: ConversationId, remark: &Arc<RemarkItem>) {
        let add = |record: &mut Conversation| {
            record.message_bytes += remark.body.bytes.len() as u64;
            record.remarks.push(remark.clone());
        };
        match self.conversations.get_mut(&id.index) {
            // The archive backlog tracks the size of an ended conversation.
            Some(record) if matches!(record.phase, Phase::Closed(_)) => {
                self.update_conversation(id.index, add);
            }
            Some(record) => add(record),
            None => {}
        }
    }

    pub(super) fn set_phase(&mut self, id: ConversationId, phase: &Phase, epoch: OwnerEpoch) {
        let active_version = self.meta.config_version;
        let now = self.meta.now;
        let found = self.conversations.get(&id.index);
        let requeued = found.filter(|_| matches!(phase, Phase::Queued(_)));
        let reach = requeued.map(|found| self.overflow_level_under(active_version, found));
        let waits = matches!(phase, Phase::Queued(_) | Phase::Offered(_));
        self.update_conversation(id.index, |record| {
            if waits && record.phase.owner().is_some() {
                record.returned_at = now;
                if mutant!(RequeueNewAge) {
                    record.first_queued_at = now;
                }
            }
            record.phase = phase.clone();
            record.owner_epoch = epoch;
            record.answered |= matches!(phase, Phase::Active(_));
            if let Some(reach) = reach {
                record.set_class_config(active_version, reach);
            }
            if let Phase::Closed(_) = phase {
                record.skipped_agents = Vec::new();
                record.carried_requirements = None;
                record.items.shrink();
            }
        });
        if mutant!(DropAtClose) && matches!(phase, Phase::Closed(_)) {
            self.drop_conversation(id.index);
        }
    }

    pub(super) fn enter_queue(&mut self, event: &Event) {
        let Event::QueueEntered { conversation, queue, pinned, priority, boost_ms, first, at } =
            event
        else {
            return;
        };
        let widened = self.queues.get(queue).map_or(0, |record| record.overflow_steps);
        self.cancel_pending_requests(conversation.index);
        self.update_conversation(conversation.index, |record| {
            record.queue = queue.clone();
            record.pinned = *pinned;
            record.class_config_version = *pinned;
            record.overflow_steps = widened;
            record.carried_requirements = None;
            record.priority = *priority;
            record.boost_ms = *boost_ms;
            record.entered_at = *at;
            record.answered = false;
            record.skipped_agents = Vec::new();
            if *first {
                record.first_queued_at = *at;
            } else {
                record.unclassified = false;
            }
        });
        // If it re-entered the same queue, its position may be unchanged. Its agent exclusions were
        // cleared, so matching must run again.
        self.schedule_matching(conversation.index);
    }

    pub(super) fn set_routing(&mut self, id: ConversationId, routing: &TicketRouting) {
        self.update_conversation(id.index, |record| record.routing = routing.clone());
    }

    /// Sets the priority of a route, and the queue of a conversation that stays with its agent or bot.
    pub(super) fn finish_route(
        &mut self,
        id: ConversationId,
        queue: Option<&QueueId>,
        priority: Option<Priority>,
    ) {
        let version = self.meta.config_version;
        self.update_conversation(id.index, |record| {
            record.requested_priority = priority.or(record.requested_priority);
            record.priority = priority.unwrap_or(record.priority);
            let Some(queue) = queue else {
                return;
            };
            record.routing.routed_sequence = record.last_sequence();
            // Intake rules must not overrule the ticket later.
            record.unclassified &=
                record.queue == *queue && record.routing.assignee == Assignee::Anyone;
            if record.queue != *queue {
                record.queue = queue.clone();
                record.pinned = version;
                record.class_config_version = version;
                record.overflow_steps = 0;
                record.carried_requirements = None;
            }
        });
    }

    pub(super) fn record_offer(&mut self, made: &OfferMade) {
        if made.offer.agent_cell == self.meta.cell {
            self.meta.offers = self.meta.offers.max(made.offer.n);
            let channel = self.conversations.get(&made.conversation.index);
            let channel = channel.map(|found| found.channel.clone());
            self.record_agent_offered(&made.agent, &made.queue, channel.as_ref());
        }
        if !self.is_synthetic(made.conversation) {
            self.update_queue_totals(&made.queue, &made.site, |totals| totals.offers += 1);
        }
        self.add_routing_decision(made.conversation, &made.decision);
    }

    pub(super) fn show_offer(&mut self, id: ConversationId, offer: OfferId, at: CellTime) {
        if let Some(record) = self.conversations.get_mut(&id.index)
            && let Phase::Offered(offered) = &mut record.phase
            && let Some(open) = offered.to.iter_mut().find(|open| open.id == offer)
        {
            open.shown_at = Some(at);
        }
    }

    pub(super) fn exclude_agent(
        &mut self,
        id: ConversationId,
        passed: &SkippedAgent,
        reason: &str,
    ) {
        if let Some(record) = self.conversations.get_mut(&id.index) {
            let mut decisions = record.routing_decisions.iter_mut().rev();
            let offered =
                decisions.find(|decision| decision.chosen.as_ref() == Some(&passed.agent));
            if let Some(decision) = offered.filter(|_| !reason.is_empty()) {
                Arc::make_mut(decision).declined = Some(reason.into());
            }
            record.skipped_agents.retain(|old| old.agent != passed.agent);
            if record.skipped_agents.len() >= SKIPPED_AGENTS_MAX {
                record.skipped_agents.remove(0);
            }
            if !mutant!(DeclineForgotten) {
                record.skipped_agents.push(passed.clone());
            }
        }
        self.schedule_matching(id.index);
        self.refresh_deadline(id.index);
    }

    pub(super) fn expire_exclusions(&mut self, id: ConversationId, upto: CellTime) {
        if let Some(record) = self.conversations.get_mut(&id.index) {
            record.skipped_agents.retain(|passed| passed.until > upto);
        }
        self.schedule_matching(id.index);
        self.reschedule_deadline(&crate::event::DeadlineSubject::Conversation(id.index));
    }

    /// Marks the queue in which this conversation waits for another matching pass.
    pub(super) fn schedule_matching(&mut self, index: LogIndex) {
        let Some(record) = self.conversations.get(&index).cloned() else {
            return;
        };
        let Phase::Queued(waiting) = &record.phase else {
            return;
        };
        if let Some(agent) = waiting.exclusive_agent() {
            self.indexes.dirty_personal_queues.insert(agent.clone());
            return;
        }
        let class = self.class_for(&WorkKind::from_conversation(self, &record));
        self.indexes.classes.mark_dirty(class);
    }

    pub(super) fn set_customer_presence(
        &mut self,
        id: ConversationId,
        gone: Option<CustomerDisconnect>,
    ) {
        let change = |record: &mut Conversation| {
            record.disconnect = gone;
            record.attached_once = true;
        };
        match self.conversations.get_mut(&id.index) {
            // Presence determines whether such a visitor waits among the live chats.
            Some(record) if record.left_message => self.update_conversation(id.index, change),
            Some(record) => change(record),
            None => {}
        }
        self.refresh_deadline(id.index);
    }

    pub(super) fn make_asynchronous(&mut self, id: ConversationId, left_message: bool) {
        self.update_conversation(id.index, |record| {
            record.asynchronous = true;
            record.left_message = left_message || record.is_call();
        });
        self.reschedule_deadline(&crate::event::DeadlineSubject::Conversation(id.index));
    }

    pub(super) fn record_warning(&mut self, id: ConversationId, warning: Warning) {
        if let Some(record) = self.conversations.get_mut(&id.index) {
            match (&mut record.phase, warning) {
                (Phase::Active(active), Warning::FirstReply) => active.first_reply_warned = true,
                (Phase::Active(active), Warning::CustomerSilent) => active.silence_warned = true,
                (Phase::Active(active), Warning::OwnerLost) => active.lost_handled = true,
                (Phase::OnHold(hold), Warning::FirstReply) => hold.first_reply_warned = true,
                _ => {}
            }
        }
        self.reschedule_deadline(&crate::event::DeadlineSubject::Conversation(id.index));
    }

    /// Adds handle time to a conversation and to its owner's record.
    pub(super) fn add_handle_time(&mut self, id: ConversationId, ms: u64) {
        let Some(record) = self.conversations.get_mut(&id.index) else {
            return;
        };
        record.handled_ms = record.handled_ms.saturating_add(ms);
        let owner = record.phase.owner().filter(|_| !record.synthetic).cloned();
        if let Some(agent) = owner.and_then(|owner| self.agent_mut(&owner)) {
            agent.worked_ms = agent.worked_ms.saturating_add(ms);
        }
    }

    pub(super) fn rate(&mut self, id: ConversationId, rating: &Rating) {
        if let Some(record) = self.conversations.get_mut(&id.index) {
            record.rating = Some(Box::new(rating.clone()));
        }
    }

    /// Freezes a conversation that caused a panic: rescinds its offers, raises the owner epoch,
    /// frees its capacity units, and removes it from queues and deadlines. It keeps its transcript,
    /// age and queue position.
    pub(super) fn quarantine(&mut self, id: ConversationId, index: LogIndex) {
        let now = self.meta.now;
        let Some(found) = self.conversations.get(&id.index) else {
            return;
        };
        if found.is_sealed() {
            return;
        }
        let owner_epoch = self.next_epoch(found);
        if let Phase::Offered(offered) = &found.phase {
            for offer in offered.to.clone() {
                self.record_ended_offer(id, offer.id, &offer.agent, OfferOutcome::Rescinded, now);
            }
        }
        self.update_conversation(id.index, |record| {
            record.quarantined = Some(index);
            record.owner_epoch = owner_epoch;
            record.phase = match std::mem::replace(&mut record.phase, Phase::Bot) {
                Phase::WrapUp(wrap_up) => Phase::Closed(Closed {
                    at: wrap_up.since,
                    how: Ending::Closed,
                    by: Author::System,
                    agent: Some(wrap_up.agent),
                    sealed: None,
                }),
                Phase::Closed(closed) => Phase::Closed(closed),
                _ => Phase::Queued(Waiting { prefer: None, exclusivity: Exclusivity::No }),
            };
        });
    }

    pub(super) fn unquarantine(&mut self, id: ConversationId) {
        let (active_version, now) = (self.meta.config_version, self.meta.now);
        let Some(found) = self.conversations.get(&id.index) else {
            return;
        };
        let reach = self.overflow_level_under(active_version, found);
        self.update_conversation(id.index, |record| {
            record.returned_at = now;
            record.quarantined = None;
            if let Phase::Queued(waiting) = &record.phase {
                record.phase = Phase::Queued(record.routing.restrict(record, waiting.clone()));
            }
            record.set_class_config(active_version, reach);
        });
    }

    pub(super) fn reclassify(
        &mut self,
        conversations: &[ConversationId],
        version: RoutingConfigVersion,
    ) {
        for id in conversations {
            let Some(found) = self.conversations.get(&id.index) else {
                continue;
            };
            let reach = self.overflow_level_under(version, found);
            self.update_conversation(id.index, |record| record.set_class_config(version, reach));
        }
    }

    pub(super) fn apply_overflow(&mut self, id: ConversationId, steps: u8) {
        if let Some(found) = self.conversations.get(&id.index) {
            let reach = self.overflow_level_after(steps, found);
            self.update_conversation(id.index, |record| record.set_overflow_level(reach));
        }
    }
}

impl QueueSortKey {
    /// Returns the ID of the conversation at this queue position.
    pub fn conversation(&self, state: &State) -> ConversationId {
        ConversationId { cell: state.meta.cell, index: self.index }
    }
}
