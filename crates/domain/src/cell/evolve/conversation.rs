//! Applies events to conversation records and the indexes derived from them.
//!
//! Invariant: every change to a queue position, phase or capacity usage goes through
//! `State::update_conversation`. Counters are updated in `queue_stats`, and agent records in
//! `agents`.

use std::sync::Arc;

use mutants::{Mutant, planted};

use crate::cell::classes::WorkKind;
use crate::cell::conversation::{
    Closed, Conversation, Ending, Gone, Held, PASSED_OVER_MAX, PassedOver, Phase, Rating, Waiting,
};
use crate::cell::defects;
use crate::cell::derived::{LineKey, Spot};
use crate::cell::event::{Event, OfferMade, Warning};
use crate::cell::floor::{CustomerRecord, OfferOutcome};
use crate::cell::state::{CustomerAt, State};
use crate::cell::transcript::{Author, Item, RemarkItem};
use crate::ids::{CellTime, ConversationId, LogIndex, OfferId, OwnerEpoch, PlanVersion};

impl State {
    pub(super) fn add_conversation(&mut self, conversation: &Arc<Conversation>) {
        let at = CustomerAt::new(&conversation.account, &conversation.customer);
        if self.customers.get(&at).is_none() {
            let record = CustomerRecord {
                account: conversation.account.clone(),
                customer: conversation.customer.clone(),
                open: None,
                last: None,
                requests: Vec::new(),
                busy_in: None,
            };
            self.customers.insert(at.clone(), Arc::new(record));
        }
        self.keep_customer(&at);
        if let Some(record) = self.customers.get_mut(&at) {
            record.open = Some(conversation.id);
            record.last = Some(conversation.id);
            record.busy_in = None;
        }
        let index = conversation.id.index;
        self.meta.conversations += 1;
        self.meta.open += 1;
        let spot = Spot::of(self, conversation);
        self.conversations.insert(index, conversation.clone());
        self.shift(None, Some(spot));
        self.refresh_deadline(index);
    }

    /// Copies the customer details, priority and boost into the stored conversation, and updates
    /// its queue position.
    pub(super) fn describe(&mut self, known: &Conversation) {
        self.change(known.id.index, |record| {
            record.display_name = known.display_name.clone();
            record.language = known.language.clone();
            record.topics = known.topics.clone();
            record.attributes = known.attributes.clone();
            record.unsorted = known.unsorted;
            record.urgency_asked = known.urgency_asked;
            record.urgency = known.urgency;
            record.boost_asked_ms = known.boost_asked_ms;
            record.boost_ms = known.boost_ms;
        });
    }

    /// Modifies a conversation and updates every index that depends on its phase, queue or queue
    /// position.
    pub(crate) fn change(&mut self, index: LogIndex, change: impl FnOnce(&mut Conversation)) {
        let Some(found) = self.conversations.get(&index) else {
            return;
        };
        let before = Spot::of(self, found);
        let was_over = found.phase.is_over();
        let Some(record) = self.conversations.get_mut(&index) else {
            return;
        };
        change(record);
        let Some(found) = self.conversations.get(&index) else {
            return;
        };
        let after = Spot::of(self, found);
        if found.phase.is_over() && !was_over {
            self.meta.open = self.meta.open.saturating_sub(1);
            let (id, at) = (found.id, CustomerAt::new(&found.account, &found.customer));
            if let Some(customer) = self.customers.get_mut(&at)
                && customer.open == Some(id)
            {
                customer.open = None;
            }
        }
        self.shift(Some(before), Some(after));
        self.follow_claims(index);
        self.refresh_deadline(index);
    }

    pub(super) fn add_item(&mut self, id: ConversationId, item: &Arc<Item>) {
        let Some(record) = self.conversations.get_mut(&id.index) else {
            return;
        };
        record.items.push(item);
        let Some(message) = item.message() else {
            return;
        };
        defects::trip(defects::Spot::Evolve, &message.body.bytes);
        record.messages += 1;
        record.message_bytes += message.body.bytes.len() as u64;
        if matches!(message.author, Author::Agent(_)) && record.first_response_at.is_none() {
            record.first_response_at = Some(item.at);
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
        if let Some(record) = self.conversations.get_mut(&id.index) {
            record.message_bytes += remark.body.bytes.len() as u64;
            record.remarks.push(remark.clone());
        }
    }

    pub(super) fn set_phase(&mut self, id: ConversationId, phase: &Phase, epoch: OwnerEpoch) {
        let in_force = self.meta.plan;
        let now = self.meta.now;
        let found = self.conversations.get(&id.index);
        let back_in_line = found.filter(|_| matches!(phase, Phase::Queued(_)));
        let reach = back_in_line.map(|found| self.reach_by(in_force, found));
        let waits = matches!(phase, Phase::Queued(_) | Phase::Offered(_));
        self.change(id.index, |record| {
            if waits && record.phase.owner().is_some() {
                record.returned_at = now;
                if planted(Mutant::RequeueNewAge) {
                    record.aged_from = now;
                }
            }
            record.phase = phase.clone();
            record.owner_epoch = epoch;
            if let Some(reach) = reach {
                record.stand_by(in_force, reach);
            }
            if let Phase::Closed(_) = phase {
                record.passed_over = Vec::new();
                record.let_in = None;
                record.items.shrink();
            }
        });
        if planted(Mutant::DropAtClose) && matches!(phase, Phase::Closed(_)) {
            self.drop_conversation(id.index);
        }
    }

    pub(super) fn enter_queue(&mut self, event: &Event) {
        let Event::QueueEntered {
            conversation,
            queue,
            pinned,
            urgency,
            boost_ms,
            first,
            at,
        } = event
        else {
            return;
        };
        let widened = self.queues.get(queue).map_or(0, |record| record.widened);
        self.drop_question(conversation.index);
        self.change(conversation.index, |record| {
            record.queue = queue.clone();
            record.pinned = *pinned;
            record.classed_by = *pinned;
            record.widened = widened;
            record.let_in = None;
            record.urgency = *urgency;
            record.boost_ms = *boost_ms;
            record.entered_at = *at;
            record.answered = false;
            record.passed_over = Vec::new();
            if *first {
                record.aged_from = *at;
            } else {
                record.unsorted = false;
            }
        });
        // If it re-entered the same queue, its position may be unchanged. Its agent exclusions were
        // cleared, so matching must run again.
        self.reopen_line(conversation.index);
    }

    pub(super) fn record_offer(&mut self, made: &OfferMade) {
        if made.offer.agent_cell == self.meta.cell {
            self.meta.offers = self.meta.offers.max(made.offer.n);
            let channel = self.conversations.get(&made.conversation.index);
            let channel = channel.map(|found| found.channel.clone());
            self.note_asked(&made.agent, (&made.queue, channel.as_ref()));
        }
        self.queue_totals(&made.queue, &made.site, |totals| totals.offers += 1);
        self.add_receipt(made.conversation, &made.receipt);
    }

    pub(super) fn show_offer(&mut self, id: ConversationId, offer: OfferId, at: CellTime) {
        if let Some(record) = self.conversations.get_mut(&id.index)
            && let Phase::Offered(offered) = &mut record.phase
            && let Some(open) = offered.to.iter_mut().find(|open| open.id == offer)
        {
            open.shown_at = Some(at);
        }
    }

    pub(super) fn pass_over(&mut self, id: ConversationId, passed: &PassedOver, reason: &str) {
        if let Some(record) = self.conversations.get_mut(&id.index) {
            let mut receipts = record.receipts.iter_mut().rev();
            let offered = receipts.find(|receipt| receipt.chosen.as_ref() == Some(&passed.agent));
            if let Some(receipt) = offered.filter(|_| !reason.is_empty()) {
                Arc::make_mut(receipt).declined = Some(reason.into());
            }
            record.passed_over.retain(|old| old.agent != passed.agent);
            if record.passed_over.len() >= PASSED_OVER_MAX {
                record.passed_over.remove(0);
            }
            if !planted(Mutant::DeclineForgotten) {
                record.passed_over.push(passed.clone());
            }
        }
        self.reopen_line(id.index);
        self.refresh_deadline(id.index);
    }

    pub(super) fn forget_passes(&mut self, id: ConversationId, upto: CellTime) {
        if let Some(record) = self.conversations.get_mut(&id.index) {
            record.passed_over.retain(|passed| passed.until > upto);
        }
        self.reopen_line(id.index);
        self.put_back(&crate::cell::event::Subject::Conversation(id.index));
    }

    /// Marks the queue in which this conversation waits for another matching pass.
    fn reopen_line(&mut self, index: LogIndex) {
        let Some(record) = self.conversations.get(&index).cloned() else {
            return;
        };
        let Phase::Queued(waiting) = &record.phase else {
            return;
        };
        if let Some(agent) = waiting.kept_for() {
            self.derived.own_lines_open.insert(agent.clone());
            return;
        }
        let class = self.class_for(&WorkKind::of(self, &record));
        self.derived.classes.reopen(class);
    }

    pub(super) fn set_gone(&mut self, id: ConversationId, gone: Option<Gone>) {
        if let Some(record) = self.conversations.get_mut(&id.index) {
            record.gone = gone;
            record.attached_once = true;
        }
        self.refresh_deadline(id.index);
    }

    pub(super) fn warned(&mut self, id: ConversationId, warning: Warning) {
        if let Some(record) = self.conversations.get_mut(&id.index)
            && let Phase::Active(active) = &mut record.phase
        {
            match warning {
                Warning::FirstReply => active.first_reply_warned = true,
                Warning::CustomerSilent => active.silence_warned = true,
                Warning::OwnerLost => active.lost_handled = true,
            }
        }
        self.put_back(&crate::cell::event::Subject::Conversation(id.index));
    }

    /// Adds handle time to a conversation and to its owner's record.
    pub(super) fn add_work(&mut self, id: ConversationId, ms: u64) {
        let Some(record) = self.conversations.get_mut(&id.index) else {
            return;
        };
        record.handled_ms = record.handled_ms.saturating_add(ms);
        let owner = record.phase.owner().cloned();
        if let Some(agent) = owner.and_then(|owner| self.agent_mut(&owner)) {
            agent.worked_ms = agent.worked_ms.saturating_add(ms);
        }
    }

    pub(super) fn continue_in(&mut self, from: ConversationId, to: ConversationId) {
        if let Some(record) = self.conversations.get_mut(&from.index) {
            record.continued_to = Some(to);
        }
        self.move_guest(from, to);
    }

    pub(super) fn rate(&mut self, id: ConversationId, rating: &Rating) {
        if let Some(record) = self.conversations.get_mut(&id.index) {
            record.rating = Some(Box::new(rating.clone()));
        }
    }

    /// Quarantines a conversation: rescinds its offers, raises the owner epoch, frees its capacity
    /// units, and removes it from queues and deadlines. It keeps its transcript, age and queue
    /// position.
    pub(super) fn quarantine(&mut self, id: ConversationId, index: LogIndex) {
        let now = self.meta.now;
        let Some(found) = self.conversations.get(&id.index) else {
            return;
        };
        if found.is_sealed() {
            return;
        }
        if let Phase::Offered(offered) = &found.phase {
            for offer in offered.to.clone() {
                self.remember_ended(id, offer.id, &offer.agent, OfferOutcome::Rescinded, now);
            }
        }
        self.change(id.index, |record| {
            record.quarantined = Some(index);
            record.owner_epoch = OwnerEpoch(record.owner_epoch.0.saturating_add(1));
            record.phase = match std::mem::replace(&mut record.phase, Phase::Bot) {
                Phase::WrapUp(wrap_up) => Phase::Closed(Closed {
                    at: wrap_up.since,
                    how: Ending::Closed,
                    by: Author::Machine,
                    agent: Some(wrap_up.agent),
                    sealed: None,
                }),
                Phase::Closed(closed) => Phase::Closed(closed),
                _ => Phase::Queued(Waiting {
                    prefer: None,
                    held: Held::No,
                }),
            };
        });
    }

    pub(super) fn release(&mut self, id: ConversationId) {
        let (in_force, now) = (self.meta.plan, self.meta.now);
        let Some(found) = self.conversations.get(&id.index) else {
            return;
        };
        let reach = self.reach_by(in_force, found);
        self.change(id.index, |record| {
            record.returned_at = now;
            record.quarantined = None;
            record.stand_by(in_force, reach);
        });
    }

    pub(super) fn reclass(&mut self, conversations: &[ConversationId], plan: PlanVersion) {
        for id in conversations {
            let Some(found) = self.conversations.get(&id.index) else {
                continue;
            };
            let reach = self.reach_by(plan, found);
            self.change(id.index, |record| record.stand_by(plan, reach));
        }
    }

    pub(super) fn widen(&mut self, id: ConversationId, steps: u8) {
        if let Some(found) = self.conversations.get(&id.index) {
            let reach = self.reach_after(steps, found);
            self.change(id.index, |record| record.widen(reach));
        }
    }
}

impl LineKey {
    /// Returns the ID of the conversation at this queue position.
    pub fn conversation(&self, state: &State) -> ConversationId {
        ConversationId {
            cell: state.meta.cell,
            index: self.index,
        }
    }
}
