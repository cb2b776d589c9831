//! The life cycle of an offer: shown, accepted, declined, expired or rescinded.
//!
//! Invariant: the first response to be applied wins, and a late response is refused with the
//! offer's outcome. Offers are created by `matching` through `EventBatch`.

use mutants::mutant;
use types::ids::{AgentId, CellTime, ChannelId, OwnerEpoch, RequestId};
use types::routing_config::QueueTimers;

use crate::agent::ChannelBackoff;
use crate::command::fingerprint::Fingerprint;
use crate::command::refusal::Refusal;
use crate::command::reply::{CommandResult, Owned};
use crate::command::{Accept, Actor, Decline, OfferRef, Tick};
use crate::conversation::ticket_routing::Assignee;
use crate::conversation::transcript::ItemKind;
use crate::conversation::{Active, Conversation, Offer, Offered, Phase, SkippedAgent};
use crate::cross_cell::ReservationOutcome;
use crate::decide::{
    cached_result, check_length, check_not_quarantined, check_session_if_known,
    clear_missed_offers, find, request,
};
use crate::event::batch::EventBatch;
use crate::event::{Alarm, Event};
use crate::state::State;
use crate::state::queue_stats::OfferOutcome;

/// Maximum length in bytes of a decline reason.
const REASON_BYTES_MAX: usize = types::ids::NAME_BYTES_MAX;
/// An expired offer does not count as missed if the client showed it after more than a quarter of
/// the offer period.
const SHOWN_LATE_DIVISOR: u64 = 4;

pub(crate) fn shown(
    batch: &mut EventBatch<'_>,
    shown: &OfferRef,
) -> Result<CommandResult, Refusal> {
    check_session_if_known(batch.state, &shown.agent, shown.session)?;
    if let Some(conversation) = batch.state.offered(shown.offer)
        && let Phase::Offered(offered) = &conversation.phase
        && let Some(offer) = offered.to_agent(&shown.agent)
        && (offer.id, offer.shown_at) == (shown.offer, None)
    {
        let (conversation, at) = (conversation.id, batch.now());
        batch.push(Event::OfferAcked { conversation, offer: shown.offer, at });
    }
    Ok(CommandResult::Nothing)
}

/// Returns the open offer that an agent is responding to, or a refusal that explains how it ended.
fn open_offer<'s>(
    state: &'s State,
    offer_ref: &OfferRef,
) -> Result<(&'s Conversation, &'s Offered, &'s Offer), Refusal> {
    let conversation =
        state.offered(offer_ref.offer).ok_or_else(|| late_response_refusal(state, offer_ref))?;
    let Phase::Offered(offered) = &conversation.phase else {
        return Err(late_response_refusal(state, offer_ref));
    };
    let offer = offered.to_agent(&offer_ref.agent);
    let offer = offer.filter(|offer| offer.id == offer_ref.offer);
    let offer = offer.ok_or_else(|| Refusal::OfferNotYours {
        offer: offer_ref.offer,
        agent: offer_ref.agent.clone(),
    })?;
    Ok((conversation, offered, offer))
}

/// Builds the refusal for a response to an offer that is no longer open.
fn late_response_refusal(state: &State, offer_ref: &OfferRef) -> Refusal {
    let Some(ended) = state.ended_offer(offer_ref.offer) else {
        return Refusal::OfferNotFound { offer: offer_ref.offer };
    };
    if ended.agent != offer_ref.agent {
        return Refusal::OfferNotYours { offer: offer_ref.offer, agent: offer_ref.agent.clone() };
    }
    let conversation = state.conversation(ended.conversation);
    let owner = conversation.and_then(|found| found.phase.holder().cloned());
    let accepted = ended.outcome == OfferOutcome::Accepted;
    Refusal::OfferEnded {
        offer: offer_ref.offer,
        outcome: ended.outcome.as_str(),
        by: if accepted { Some(ended.agent.clone()) } else { owner },
        late_ms: state.meta.now.since_ms(ended.at),
    }
}

/// Returns the original result if this response to an offer is a retry.
fn cached_response(
    state: &State,
    offer_ref: &OfferRef,
    id: &RequestId,
    hash: u64,
) -> Result<Option<CommandResult>, Refusal> {
    let ended = state.ended_offer(offer_ref.offer).map(|ended| ended.conversation);
    let Some(conversation) = ended.and_then(|id| find(state, id).ok()) else {
        return Ok(None);
    };
    cached_result(conversation, &actor(offer_ref), id, hash)
}

fn actor(offer_ref: &OfferRef) -> Actor {
    Actor::Agent {
        agent: offer_ref.agent.clone(),
        session: offer_ref.session,
        owner_epoch: OwnerEpoch(0),
    }
}

pub(crate) fn accept(
    batch: &mut EventBatch<'_>,
    accept: &Accept,
) -> Result<CommandResult, Refusal> {
    let offer_ref = &accept.offer;
    let hash = Fingerprint::new("accept").number(offer_ref.offer.n).hash();
    if let Some(done) = cached_response(batch.state, offer_ref, &accept.request_id, hash)? {
        return Ok(done);
    }
    check_session_if_known(batch.state, &offer_ref.agent, offer_ref.session)?;
    let (conversation, offered, offer) = open_offer(batch.state, offer_ref)?;
    check_not_quarantined(conversation)?;
    if accept.owner_epoch != conversation.owner_epoch {
        return Err(Refusal::StaleOwnerEpoch {
            given: accept.owner_epoch,
            current: conversation.owner_epoch,
            owner: None,
        });
    }
    let done = CommandResult::Owned(accept_offer(batch, conversation, offered, offer));
    batch
        .record_reply(request(conversation, &actor(offer_ref), &accept.request_id, hash), &done)?;
    Ok(done)
}

/// Gives a conversation to the agent of one of its open offers, and rescinds the others.
pub(crate) fn accept_offer(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    offered: &Offered,
    offer: &Offer,
) -> Owned {
    clear_missed_offers(batch, &offer.agent);
    end_earlier_wrap_up(batch, conversation, &offer.agent);
    batch.end_offer(conversation, offer, OfferOutcome::Accepted);
    if let Some(others) = offered.without(&[offer]) {
        batch.end_offers(conversation, &others, OfferOutcome::Rescinded);
    }
    detect_expiry_spike(batch, conversation, offered.to.len(), false);
    start_handling(batch, conversation, &offer.agent, offer.units)
}

/// Ends the wrap-up of an agent who takes a conversation back. They do it once, when the
/// conversation next leaves them.
pub(crate) fn end_earlier_wrap_up(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    agent: &AgentId,
) {
    if let Some(earlier) = batch.state.detached_wrap_up(agent, conversation.id) {
        crate::decide::wrap_up::end_detached(batch, agent, |one| one == earlier);
    }
}

/// Makes an agent the owner of a waiting conversation. The caller must have ended its offers.
pub(crate) fn start_handling(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    agent: &AgentId,
    units: u32,
) -> Owned {
    let epoch = if mutant!(AcceptKeepsEpoch) {
        conversation.owner_epoch
    } else {
        batch.state.next_epoch(conversation)
    };
    let active = Active {
        agent: agent.clone(),
        since: batch.now(),
        units,
        replied: false,
        awaiting_customer: None,
        first_reply_spent_ms: 0,
        first_reply_warned: false,
        silence_warned: false,
        lost_handled: false,
    };
    batch.set_phase(conversation, Phase::Active(active), epoch);
    batch.set_owner(conversation, Some(agent.clone()), epoch);
    let profile = batch.pending_agent(agent).map(|record| &record.profile);
    let joined = ItemKind::Joined {
        agent: agent.clone(),
        display_name: profile.map_or("", |profile| &profile.display_name).into(),
    };
    batch.push_item(conversation, joined);
    crate::decide::answer::count_answered(batch, conversation);
    if conversation.keeps_assignee() {
        let assignee = Assignee::Agent(agent.clone());
        batch.update_routing(conversation, |routing| routing.assignee = assignee);
    }
    Owned { conversation: conversation.id, owner_epoch: epoch }
}

pub(crate) fn decline(
    batch: &mut EventBatch<'_>,
    decline: &Decline,
) -> Result<CommandResult, Refusal> {
    let offer_ref = &decline.offer;
    let hash = Fingerprint::new("decline").number(offer_ref.offer.n).text(&decline.reason).hash();
    if let Some(done) = cached_response(batch.state, offer_ref, &decline.request_id, hash)? {
        return Ok(done);
    }
    check_session_if_known(batch.state, &offer_ref.agent, offer_ref.session)?;
    check_length("reason", decline.reason.len(), REASON_BYTES_MAX)?;
    let (conversation, offered, offer) = open_offer(batch.state, offer_ref)?;
    clear_missed_offers(batch, &offer_ref.agent);
    batch.end_offer(conversation, offer, OfferOutcome::Declined);
    detect_expiry_spike(batch, conversation, 1, false);
    let until = batch.now().plus_ms(batch.rules(conversation)?.timers.missed_offer_backoff_max_ms);
    let passed = SkippedAgent { agent: offer.agent.clone(), until };
    batch.push(Event::AgentSkipped {
        conversation: conversation.id,
        skipped: passed,
        reason: decline.reason.as_str().into(),
    });
    remove_offers(batch, conversation, offered, &[offer]);
    if let Some(offer) = batch.state.reserved_request(conversation) {
        let end = ReservationOutcome::Answered { handled: false };
        batch.push(Event::RemoteRequestEnded { offer, outcome: end });
    }
    let done = CommandResult::Nothing;
    batch
        .record_reply(request(conversation, &actor(offer_ref), &decline.request_id, hash), &done)?;
    Ok(done)
}

/// Rescinds the offers to the given agents without counting them as missed. Call this once per
/// step, with all affected agents.
pub(crate) fn rescind(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    offered: &Offered,
    agents: &[&AgentId],
) {
    let to = offered.to.iter();
    let ended: Vec<&Offer> = to.filter(|offer| agents.contains(&&offer.agent)).collect();
    for offer in &ended {
        batch.end_offer(conversation, offer, OfferOutcome::Rescinded);
    }
    if !ended.is_empty() {
        remove_offers(batch, conversation, offered, &ended);
    }
}

/// Removes offers that ended without being accepted. Other offers stay open. If none remain, the
/// conversation returns to its queue position.
fn remove_offers(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    offered: &Offered,
    ended: &[&Offer],
) {
    match offered.without(ended) {
        Some(left) => batch.set_phase(conversation, Phase::Offered(left), conversation.owner_epoch),
        None => batch.return_to_queue(conversation, offered.prefer.clone()),
    }
    for offer in ended {
        batch.agent_done(conversation, &offer.agent, false);
    }
}

/// Expires a conversation's offers and returns it to its queue position. Each agent is charged with
/// a missed offer unless a server-side problem caused it.
pub(crate) fn expire(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    offered: &Offered,
    tick: &Tick,
) {
    batch.end_offers(conversation, offered, OfferOutcome::Expired);
    let spike = detect_expiry_spike(batch, conversation, offered.to.len(), true);
    batch.return_to_queue(conversation, offered.prefer.clone());
    let missed = offered.to.iter();
    let missed =
        missed.filter(|offer| !spike && !is_server_fault(batch.state, offered, offer, tick));
    let missed: Vec<&Offer> = missed.collect();
    let timers = batch.rules(conversation).map(|rules| rules.timers.clone()).unwrap_or_default();
    for offer in missed {
        if let Some(offer) = batch.state.reserved_request(conversation) {
            let end = ReservationOutcome::Missed;
            batch.push(Event::RemoteRequestEnded { offer, outcome: end });
        } else {
            record_miss(batch, &offer.agent, &conversation.channel, offered.made_at, &timers);
        }
    }
}

/// Expires all open offers immediately. Only used by a mutant, a deliberate bug that tests whether
/// the simulation detects failures.
pub(crate) fn expire_all(batch: &mut EventBatch<'_>) {
    let state = batch.state;
    for conversation in state.conversations() {
        if let Phase::Offered(offered) = &conversation.phase {
            expire(batch, conversation, offered, &Tick::default());
        }
    }
}

/// Returns true if a server-side problem may have caused the miss: the leader changed after the
/// offer was made, the client showed the offer late, or the client's edge is unreachable.
fn is_server_fault(state: &State, offered: &Offered, offer: &Offer, tick: &Tick) -> bool {
    let made_at = offered.made_at;
    let late = |shown: CellTime| shown.since_ms(made_at) > offered.period_ms / SHOWN_LATE_DIVISOR;
    let interrupted = state.meta.leader.started_since(made_at);
    (interrupted && !mutant!(MissedThroughOutage))
        || offer.shown_at.is_some_and(late)
        || tick.unreachable.contains(&offer.agent)
}

/// Counts a missed offer (RONA). The agent's backoff doubles with each miss, and after `max_missed_offers`
/// consecutive misses they are marked as not responding, unless the work is interruptible.
pub(crate) fn record_miss(
    batch: &mut EventBatch<'_>,
    name: &AgentId,
    channel: &ChannelId,
    made_at: CellTime,
    timers: &QueueTimers,
) {
    let now = batch.now();
    let is_interruptible = batch.state.channel(channel).interruptible;
    let Some(agent) = batch.agent_mut(name) else {
        return;
    };
    let at = match agent.backoffs.iter().position(|pause| pause.channel == *channel) {
        Some(at) => at,
        None => {
            agent.backoffs.push(ChannelBackoff {
                channel: channel.clone(),
                misses: 0,
                backoff_ms: 0,
                missed_at: CellTime(0),
                until: CellTime(0),
                not_responding: false,
            });
            agent.backoffs.len() - 1
        }
    };
    let pause = &mut agent.backoffs[at];
    // Offers that were already open at the previous miss belong to the same absence and count only
    // once.
    if made_at < pause.missed_at {
        return;
    }
    pause.missed_at = now;
    pause.misses += 1;
    pause.backoff_ms = if pause.backoff_ms == 0 {
        timers.missed_offer_backoff_ms
    } else {
        pause.backoff_ms.saturating_mul(2)
    };
    pause.backoff_ms = pause.backoff_ms.min(timers.missed_offer_backoff_max_ms);
    pause.until = if pause.backoff_ms == 0 { CellTime(0) } else { now.plus_ms(pause.backoff_ms) };
    pause.not_responding = !is_interruptible && pause.misses >= timers.max_missed_offers;
}

/// Checks the queue for a spike of expired offers in the last minute, including the `ends` offers
/// that end now, and raises an alarm when one starts.
///
/// Returns true during a spike, when misses are not counted against agents.
fn detect_expiry_spike(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    ends: usize,
    have_expired: bool,
) -> bool {
    let state = batch.state;
    let Some(record) = state.queues.get(&conversation.queue) else {
        return false;
    };
    // An agent who is busy with chats may well ignore interruptible work, so that proves nothing.
    if state.channel(&conversation.channel).interruptible {
        return record.spike_since.is_some();
    }
    let was_spiking = record.spike_since.is_some() && state.is_spiking(record);
    let (mut ended, mut lapsed) = record.last_minute(batch.now());
    let ends = u32::try_from(ends).unwrap_or(u32::MAX);
    ended += ends;
    lapsed += ends * u32::from(have_expired);
    let spike = state.is_spike(ended, lapsed);
    let queue = conversation.queue.clone();
    if spike && !was_spiking {
        batch.push(Event::SpikeChanged { queue: queue.clone(), since: Some(batch.now()) });
        batch.push(Event::Alarm(Alarm::OfferExpirySpike { queue, expired: lapsed, ended }));
    } else if !spike && record.spike_since.is_some() {
        batch.push(Event::SpikeChanged { queue, since: None });
    }
    spike
}

/// Clears the flag that marks an unusually high rate of expired offers (a spike) on every queue
/// whose expired offers have aged out of the one-minute window.
pub(crate) fn clear_ended_spikes(batch: &mut EventBatch<'_>) {
    let state = batch.state;
    for record in state.queues.values() {
        if record.spike_since.is_some() && !state.is_spiking(record) {
            batch.push(Event::SpikeChanged { queue: record.name.clone(), since: None });
        }
    }
}
