//! Closing, abandoning and rating conversations.
//!
//! Invariant: ending a conversation leaves no open offer, reserved capacity or owner behind,
//! regardless of its phase and of who ends it. Wrap-up is completed in `handling`.

use types::ids::Sequence;

use super::wrap_up::{self, Exit};
use super::{
    author_of, cached_result, check_length, check_not_quarantined, check_ownership, check_unsealed,
    clear_missed_offers, find, request, supervisor, wrong_state,
};
use crate::command::refusal::Refusal;
use crate::command::reply::CommandResult;
use crate::command::{Actor, Close, Rate, fingerprint};
use crate::conversation::ticket_routing::ANSWERED_REASON;
use crate::conversation::transcript::{Author, ItemKind};
use crate::conversation::{Closed, Conversation, Ending, OnHold, Phase, Rating};
use crate::event::batch::EventBatch;
use crate::event::{CounterDelta, Event};
use crate::matching::routing_decisions::RoutingMethod;
use crate::state::queue_stats::OfferOutcome;

/// Maximum length in bytes of a close reason.
const REASON_BYTES_MAX: usize = types::ids::REASON_BYTES_MAX;
/// Maximum length in bytes of a rating comment.
const COMMENT_BYTES_MAX: usize = types::ids::COMMENT_BYTES_MAX;

pub(super) fn close(batch: &mut EventBatch<'_>, close: &Close) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, close.conversation)?;
    let hash = fingerprint::hash_close(close);
    if let Some(done) = cached_result(conversation, &close.by, &close.request_id, hash)? {
        return Ok(done);
    }
    if conversation.phase.is_over() {
        return Err(wrong_state(conversation));
    }
    if !matches!(close.by, Actor::Supervisor { .. }) {
        check_not_quarantined(conversation)?;
    }
    check_ownership(batch.state, conversation, &close.by)?;
    check_length("reason", close.reason.len(), REASON_BYTES_MAX)?;
    if let Actor::Agent { agent, .. } = &close.by {
        clear_missed_offers(batch, agent);
    }
    let by = author_of(&close.by);
    let reason =
        Some(close.reason.as_str()).filter(|reason| !matches!(*reason, "" | ANSWERED_REASON));
    match &conversation.phase {
        Phase::Queued(_) | Phase::Offered(_)
            if by == Author::Customer && !conversation.asynchronous =>
        {
            abandon(batch, conversation, by, reason);
        }
        phase => {
            let by_owner = matches!(close.by, Actor::Agent { .. });
            let requested = close.wrap_up && close.by != Actor::Customer;
            let exit = if by_owner || matches!(phase, Phase::Active(_)) {
                Exit::Close { requested }
            } else {
                Exit::Other
            };
            let closing = Closing { by, reason, read_sequence: close.read_sequence };
            close_into_wrap_up(batch, conversation, closing, exit);
        }
    }
    if let Actor::Supervisor { supervisor } = &close.by {
        let ordered = supervisor::supervisor_order(supervisor, &close.reason, None);
        batch.record_decision(conversation, RoutingMethod::Ended, None, ordered);
    }
    let done = CommandResult::Nothing;
    batch.record_final_reply(request(conversation, &close.by, &close.request_id, hash), &done);
    Ok(done)
}

/// Ends a waiting conversation as abandoned and counts it in the queue's statistics, with short
/// abandons counted separately. One to which staff have replied during the wait is closed instead.
///
/// If the customer has disconnected, their wait ends at the disconnect, not when the timeout
/// expires.
pub(super) fn abandon(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    by: Author,
    reason: Option<&str>,
) {
    let closing = Closing { by, reason, read_sequence: None };
    if conversation.has_current_reply() {
        return end_without_wrap_up(batch, conversation, Ending::Closed, closing);
    }
    let abandoned_at = conversation.abandoned_at(batch.now());
    let channel = batch.state.pinned_channel(conversation);
    let wait_ms = abandoned_at.since_ms(conversation.entered_at);
    let short = abandoned_at.since_ms(conversation.first_queued_at) < channel.short_abandon_ms;
    let threshold_ms =
        batch.state.rules(conversation).map_or(0, |rules| rules.service_level.threshold_ms);
    if !conversation.answered {
        batch.count(
            conversation,
            CounterDelta::Abandoned { wait_ms, within: wait_ms <= threshold_ms, short },
        );
    }
    end_without_wrap_up(batch, conversation, Ending::Abandoned { short }, closing);
}

/// Ends a conversation because a timer expired.
pub(super) fn end(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    how: Ending,
    by: Author,
) {
    wrap_up::start_detached(batch, conversation, Exit::Other);
    let closing = Closing { by, reason: None, read_sequence: None };
    end_without_wrap_up(batch, conversation, how, closing);
}

/// Who closes a conversation, why, and how much of it they have read.
pub(super) struct Closing<'a> {
    pub(super) by: Author,
    pub(super) reason: Option<&'a str>,
    pub(super) read_sequence: Option<Sequence>,
}

impl Closing<'_> {
    /// Builds the last item of the transcript.
    fn item(&self) -> ItemKind {
        let reason = self.reason.map(Box::from);
        ItemKind::Closed { by: self.by.clone(), reason, read_sequence: self.read_sequence }
    }
}

/// Ends a conversation without wrap-up.
pub(super) fn end_without_wrap_up(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    how: Ending,
    closing: Closing<'_>,
) {
    let item = closing.item();
    let Closing { by, reason, .. } = closing;
    let epoch = batch.state.next_epoch(conversation);
    if let Phase::Offered(offered) = &conversation.phase {
        let customer_left = by == Author::Customer || matches!(how, Ending::Abandoned { .. });
        let outcome = if customer_left { OfferOutcome::Cancelled } else { OfferOutcome::Rescinded };
        batch.end_offers(conversation, offered, outcome);
    }
    batch.end_work(conversation);
    batch.push_item(conversation, item);
    let agent = conversation.phase.owner().cloned();
    let by_owner = matches!((&by, &agent), (Author::Agent(by), Some(owner)) if by == owner);
    let is_answered = reason == Some(ANSWERED_REASON);
    let closed = Closed { at: batch.now(), how, by, agent: agent.clone(), sealed: None };
    batch.set_phase(conversation, Phase::Closed(closed), epoch);
    if agent.is_some() {
        batch.set_owner(conversation, None, epoch);
    }
    if agent.is_some() || is_answered || conversation.has_current_reply() {
        batch.count(conversation, CounterDelta::Handled);
    }
    match &conversation.phase {
        Phase::Active(active) => batch.agent_done(conversation, &active.agent, true),
        Phase::OnHold(hold) => count_handled_on_hold(batch, conversation, hold, by_owner),
        _ => {}
    }
    batch.push(Event::Ended { conversation: conversation.id, how });
}

/// Counts a conversation that leaves its agent on hold as handled, and updates their idle time. No
/// capacity is freed, because the hold already freed it.
///
/// If the agent ends it, their idle time starts now. If another party or the hold timeout ends it
/// and the agent had replied, their idle time starts at the beginning of the hold, unless they have
/// handled other work since.
pub(super) fn count_handled_on_hold(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    hold: &OnHold,
    by_owner: bool,
) {
    // Wrap-up counts the conversation when it ends. A remote agent has no reservation on hold, so
    // there is nothing to report to their cell.
    if conversation.synthetic
        || batch.has_detached_wrap_up(conversation)
        || batch.state.remote_agent_of(conversation).is_some()
    {
        return;
    }
    let now = batch.now();
    let by_hour = batch.state.has_hourly_limit(&hold.agent);
    if let Some(agent) = batch.agent_mut(&hold.agent) {
        if by_owner {
            agent.idle_since = now;
        } else if hold.replied {
            agent.idle_since = agent.idle_since.max(hold.since);
        }
        agent.handled += 1;
        if by_hour {
            agent.record_hourly_usage(now);
        }
    }
}

/// Closes a conversation for the customer. Its agent, if any, enters wrap-up if the queue's wrap-up
/// mode calls for it.
fn close_into_wrap_up(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    closing: Closing<'_>,
    exit: Exit,
) {
    // The wrap-up phase needs a remote agent's reservation, which a hold has released.
    let guest = batch.state.remote_agent_of(conversation);
    let can_stay = guest.is_none_or(|guest| guest.request_number.is_some());
    let Some(wrap_up) = wrap_up::owed(batch, conversation, exit).filter(|_| can_stay) else {
        wrap_up::start_detached(batch, conversation, exit);
        return end_without_wrap_up(batch, conversation, Ending::Closed, closing);
    };
    let (epoch, agent) = (batch.state.next_epoch(conversation), wrap_up.agent.clone());
    batch.end_work(conversation);
    batch.push_item(conversation, closing.item());
    batch.set_phase(conversation, Phase::WrapUp(wrap_up), epoch);
    batch.set_owner(conversation, Some(agent), epoch);
}

pub(super) fn rate(batch: &mut EventBatch<'_>, rate: &Rate) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, rate.conversation)?;
    let hash = fingerprint::hash_rate(rate);
    if let Some(done) = cached_result(conversation, &Actor::Customer, &rate.request_id, hash)? {
        return Ok(done);
    }
    if !(1..=5).contains(&rate.score) {
        return Err(Refusal::ScoreOutOfRange { score: rate.score });
    }
    check_length("comment", rate.comment.len(), COMMENT_BYTES_MAX)?;
    if !conversation.phase.is_over() {
        return Err(wrong_state(conversation));
    }
    check_unsealed(conversation)?;
    if conversation.rating.is_some() {
        return Err(Refusal::NotAllowed { actor: "customer", action: "rate twice" });
    }
    let rating =
        Rating { score: rate.score, comment: rate.comment.as_str().into(), at: batch.now() };
    batch.push(Event::Rated { conversation: conversation.id, rating: Box::new(rating) });
    batch.count(conversation, CounterDelta::Rated { score: rate.score });
    let done = CommandResult::Nothing;
    batch
        .record_final_reply(request(conversation, &Actor::Customer, &rate.request_id, hash), &done);
    Ok(done)
}
