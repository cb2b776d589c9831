//! Applies events to queue counters, the sliding window of expired offers, and the record of ended
//! offers.
//!
//! Counters only accumulate events, and memory use is bounded. Values derived from conversations
//! are in `indexes`.

use std::sync::Arc;

use types::ids::{AgentId, CellTime, ConversationId, OfferId, QueueId, SiteId};

use crate::event::{CounterDelta, Event};
use crate::matching::routing_decisions::record_offer_outcome;
use crate::state::queue_stats::{
    ENDED_OFFERS_MAX, EndedOffer, OfferOutcome, SPIKE_WINDOW_S, SpikeSecond, Totals,
};
use crate::state::{OFFER_SHARDS, State, offer_key};

impl State {
    /// Returns true if the conversation is test traffic, which no counter includes.
    pub(super) fn is_synthetic(&self, id: ConversationId) -> bool {
        self.conversation(id).is_some_and(|found| found.synthetic)
    }

    pub(super) fn update_queue_totals(
        &mut self,
        queue: &QueueId,
        site: &SiteId,
        change: impl Fn(&mut Totals),
    ) {
        let now = self.meta.now;
        let Some(record) = self.queue_mut(queue) else {
            return;
        };
        change(record.current_slice_mut(now, site));
        if !record.totals.contains_key(site) {
            record.totals.insert(site.clone(), Totals::default());
        }
        if let Some(totals) = record.totals.get_mut(site) {
            change(totals);
        }
    }

    pub(super) fn count(&mut self, event: &Event) {
        let Event::Counted { queue, site, delta, synthetic: false } = event else {
            return;
        };
        self.update_queue_totals(queue, site, |totals| match *delta {
            CounterDelta::Entered => totals.entered += 1,
            CounterDelta::Answered { wait_ms, within } => {
                totals.answered += 1;
                totals.answered_in += u64::from(within);
                add_saturating(&mut totals.answer_wait_ms, wait_ms);
                totals.answer_wait_ms_max = totals.answer_wait_ms_max.max(wait_ms);
            }
            CounterDelta::Abandoned { wait_ms, within, short } => {
                totals.abandoned += 1;
                totals.abandoned_in += u64::from(within);
                totals.abandoned_short += u64::from(short);
                add_saturating(&mut totals.abandon_wait_ms, wait_ms);
            }
            CounterDelta::LeftMessage { wait_ms } => {
                totals.left_message += 1;
                add_saturating(&mut totals.abandon_wait_ms, wait_ms);
            }
            CounterDelta::AsynchronousEntered => totals.asynchronous_entered += 1,
            CounterDelta::AsynchronousHandled => totals.asynchronous_handled += 1,
            CounterDelta::Requeued => totals.requeued += 1,
            CounterDelta::Transferred => totals.transferred += 1,
            CounterDelta::Worked { ms, wrap_up } => {
                add_saturating(&mut totals.handle_ms, ms);
                add_saturating(&mut totals.wrap_up_ms, if wrap_up { ms } else { 0 });
            }
            CounterDelta::Handled => totals.handled += 1,
            CounterDelta::FirstResponse { ms } => {
                totals.first_responses += 1;
                add_saturating(&mut totals.first_response_ms, ms);
            }
            CounterDelta::Rated { score } => {
                totals.ratings += 1;
                totals.rating_sum += u64::from(score);
            }
        });
    }

    pub(super) fn end_offer(&mut self, event: &Event) {
        let Event::OfferEnded { offer, conversation, queue, site, agent, outcome, at } = event
        else {
            return;
        };
        if !self.is_synthetic(*conversation) {
            self.update_queue_totals(queue, site, |totals| match outcome {
                OfferOutcome::Accepted => {}
                OfferOutcome::Declined => totals.offers_declined += 1,
                OfferOutcome::Expired => totals.offers_expired += 1,
                OfferOutcome::Rescinded => totals.offers_rescinded += 1,
                OfferOutcome::Cancelled => totals.offers_cancelled += 1,
            });
        }
        let found = self.conversation(*conversation);
        if found.is_none_or(|found| !self.channel(&found.channel).interruptible) {
            self.add_to_window(queue, *outcome, *at);
        }
        if let Some(record) = self.conversations.get_mut(&conversation.index) {
            record.answered |= *outcome == OfferOutcome::Accepted;
            record_offer_outcome(&mut record.routing_decisions, agent, *outcome);
        }
        self.record_ended_offer(*conversation, *offer, agent, *outcome, *at);
    }

    fn add_to_window(&mut self, queue: &QueueId, outcome: OfferOutcome, at: CellTime) {
        let Some(record) = self.queue_mut(queue) else {
            return;
        };
        let second = at.0 / 1_000;
        record.window.retain(|old| old.second + SPIKE_WINDOW_S > second);
        let expired = u32::from(outcome == OfferOutcome::Expired);
        match record.window.back_mut() {
            Some(last) if last.second == second => {
                last.ended += 1;
                last.expired += expired;
            }
            _ => record.window.push_back(SpikeSecond { second, ended: 1, expired }),
        }
    }

    pub(super) fn record_ended_offer(
        &mut self,
        conversation: ConversationId,
        offer: OfferId,
        agent: &AgentId,
        outcome: OfferOutcome,
        at: CellTime,
    ) {
        let shard = Arc::make_mut(&mut self.ended_offers[offer.n as usize % OFFER_SHARDS]);
        shard.insert(
            offer_key(offer),
            EndedOffer { id: offer, conversation, agent: agent.clone(), outcome, at },
        );
        while shard.len() > ENDED_OFFERS_MAX {
            shard.pop_first();
        }
    }

    pub(super) fn set_spike(&mut self, queue: &QueueId, since: Option<CellTime>) {
        if let Some(record) = self.queue_mut(queue) {
            record.spike_since = since;
        }
    }
}

/// Adds to a total duration, saturating at the maximum. A single entry with an extreme timestamp
/// could otherwise overflow it.
fn add_saturating(sum_ms: &mut u64, ms: u64) {
    *sum_ms = sum_ms.saturating_add(ms);
}
