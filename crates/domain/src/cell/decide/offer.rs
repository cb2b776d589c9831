//! The life cycle of an offer: shown, accepted, declined, expired or rescinded.
//!
//! Invariant: the first response to be applied wins, and a late response is refused with the
//! offer's outcome. Offers are created by `matching` through `EventBatch`.

use mutants::{Mutant, planted};

use super::{check_length, check_session, check_sound, copy_of, find, heal, request};
use crate::cell::across::SlotEnd;
use crate::cell::agent::{Agent, ChannelPause};
use crate::cell::command::{Accept, Actor, Decline, OfferRef, Tick};
use crate::cell::conversation::{Active, Conversation, Offer, Offered, PassedOver, Phase};
use crate::cell::draft::{Draft, next_epoch};
use crate::cell::event::{Alarm, Event, Tally};
use crate::cell::fingerprint::Fingerprint;
use crate::cell::floor::OfferOutcome;
use crate::cell::refusal::Refusal;
use crate::cell::reply::{Done, Owned};
use crate::cell::state::State;
use crate::cell::transcript::ItemKind;
use crate::ids::{AgentId, CellTime, ChannelId, OwnerEpoch, RequestId};
use crate::plan::Timers;

/// Maximum length in bytes of a decline reason.
const REASON_BYTES_MAX: usize = 128;
/// An expired offer does not count as missed if the client showed it after more than a quarter of
/// the offer period.
const SHOWN_LATE_DIVISOR: u64 = 4;

pub(super) fn shown(draft: &mut Draft<'_>, shown: &OfferRef) -> Result<Done, Refusal> {
    check_session(draft.state, &shown.agent, shown.session)?;
    if let Some(conversation) = draft.state.offered(shown.offer)
        && let Phase::Offered(offered) = &conversation.phase
        && let Some(offer) = offered.to_agent(&shown.agent)
        && (offer.id, offer.shown_at) == (shown.offer, None)
    {
        let (conversation, at) = (conversation.id, draft.now());
        draft.push(Event::OfferShown {
            conversation,
            offer: shown.offer,
            at,
        });
    }
    Ok(Done::Nothing)
}

/// Returns the open offer that an agent is responding to, or a refusal that explains how it ended.
fn open_offer<'s>(
    state: &'s State,
    named: &OfferRef,
) -> Result<(&'s Conversation, &'s Offered, &'s Offer), Refusal> {
    let conversation = state
        .offered(named.offer)
        .ok_or_else(|| too_late(state, named))?;
    let Phase::Offered(offered) = &conversation.phase else {
        return Err(too_late(state, named));
    };
    let offer = offered.to_agent(&named.agent);
    let offer = offer.filter(|offer| offer.id == named.offer);
    let offer = offer.ok_or_else(|| Refusal::OfferNotYours {
        offer: named.offer,
        agent: named.agent.clone(),
    })?;
    Ok((conversation, offered, offer))
}

/// Builds the refusal for a response to an offer that is no longer open.
fn too_late(state: &State, named: &OfferRef) -> Refusal {
    let Some(ended) = state.ended_offer(named.offer) else {
        return Refusal::OfferNotFound { offer: named.offer };
    };
    if ended.agent != named.agent {
        return Refusal::OfferNotYours {
            offer: named.offer,
            agent: named.agent.clone(),
        };
    }
    let conversation = state.conversation(ended.conversation);
    let owner = conversation.and_then(|found| found.phase.holder().cloned());
    let accepted = ended.outcome == OfferOutcome::Accepted;
    Refusal::OfferEnded {
        offer: named.offer,
        outcome: ended.outcome.word(),
        by: if accepted {
            Some(ended.agent.clone())
        } else {
            owner
        },
        late_ms: state.meta.now.since_ms(ended.at),
    }
}

/// Returns the original result if this response to an offer is a retry.
fn answered(
    state: &State,
    named: &OfferRef,
    id: &RequestId,
    hash: u64,
) -> Result<Option<Done>, Refusal> {
    let ended = state
        .ended_offer(named.offer)
        .map(|ended| ended.conversation);
    let Some(conversation) = ended.and_then(|id| find(state, id).ok()) else {
        return Ok(None);
    };
    copy_of(conversation, &actor(named), id, hash)
}

fn actor(named: &OfferRef) -> Actor {
    Actor::Agent {
        agent: named.agent.clone(),
        session: named.session,
        owner_epoch: OwnerEpoch(0),
    }
}

pub(super) fn accept(draft: &mut Draft<'_>, accept: &Accept) -> Result<Done, Refusal> {
    let named = &accept.offer;
    let hash = Fingerprint::of("accept").number(named.offer.n).hash();
    if let Some(done) = answered(draft.state, named, &accept.request_id, hash)? {
        return Ok(done);
    }
    check_session(draft.state, &named.agent, named.session)?;
    let (conversation, offered, offer) = open_offer(draft.state, named)?;
    check_sound(conversation)?;
    if accept.owner_epoch != conversation.owner_epoch {
        return Err(Refusal::StaleOwnerEpoch {
            given: accept.owner_epoch,
            current: conversation.owner_epoch,
            owner: None,
        });
    }
    heal(draft, &named.agent);
    let epoch = match planted(Mutant::AcceptKeepsEpoch) {
        true => conversation.owner_epoch,
        false => next_epoch(conversation.owner_epoch),
    };
    draft.end_offer(conversation, offer, OfferOutcome::Accepted);
    if let Some(others) = offered.without(&[offer]) {
        draft.end_offers(conversation, &others, OfferOutcome::Rescinded);
    }
    watch_spike(draft, conversation, (offered.to.len(), false));
    let active = Active {
        agent: offer.agent.clone(),
        since: draft.now(),
        units: offer.units,
        replied: false,
        awaiting_customer: None,
        first_reply_spent_ms: 0,
        first_reply_warned: false,
        silence_warned: false,
        lost_handled: false,
    };
    draft.phase(conversation, Phase::Active(active), epoch);
    draft.owner(conversation, Some(offer.agent.clone()), epoch);
    let display_name = draft
        .agent_now(&offer.agent)
        .map_or("", |agent| &agent.profile.display_name);
    let display_name = std::sync::Arc::from(display_name);
    draft.item(
        conversation,
        ItemKind::Joined {
            agent: offer.agent.clone(),
            display_name,
        },
    );
    if !conversation.answered {
        let wait_ms = draft.now().since_ms(conversation.entered_at);
        let within = wait_ms <= draft.rules(conversation)?.service_level.threshold_ms;
        draft.count(conversation, Tally::Answered { wait_ms, within });
    }
    let done = Done::Owned(Owned {
        conversation: conversation.id,
        owner_epoch: epoch,
    });
    draft.remember(
        request(conversation, &actor(named), &accept.request_id, hash),
        &done,
    )?;
    Ok(done)
}

pub(super) fn decline(draft: &mut Draft<'_>, decline: &Decline) -> Result<Done, Refusal> {
    let named = &decline.offer;
    let hash = Fingerprint::of("decline")
        .number(named.offer.n)
        .text(&decline.reason)
        .hash();
    if let Some(done) = answered(draft.state, named, &decline.request_id, hash)? {
        return Ok(done);
    }
    check_session(draft.state, &named.agent, named.session)?;
    check_length("reason", decline.reason.len(), REASON_BYTES_MAX)?;
    let (conversation, offered, offer) = open_offer(draft.state, named)?;
    heal(draft, &named.agent);
    draft.end_offer(conversation, offer, OfferOutcome::Declined);
    watch_spike(draft, conversation, (1, false));
    let until = draft
        .now()
        .plus_ms(draft.rules(conversation)?.timers.back_off_ms_max);
    let passed = PassedOver {
        agent: offer.agent.clone(),
        until,
    };
    draft.push(Event::PassedOver {
        conversation: conversation.id,
        passed,
        reason: decline.reason.as_str().into(),
    });
    go_on_without(draft, conversation, offered, &[offer]);
    if let Some(offer) = draft.state.held_claim(conversation) {
        let end = SlotEnd::Answered { handled: false };
        draft.push(Event::ClaimEnded { offer, end });
    }
    let done = Done::Nothing;
    draft.remember(
        request(conversation, &actor(named), &decline.request_id, hash),
        &done,
    )?;
    Ok(done)
}

/// Rescinds the offers to the given agents without counting them as missed. Call this once per
/// step, with all affected agents.
pub(super) fn rescind(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    offered: &Offered,
    agents: &[&AgentId],
) {
    let to = offered.to.iter();
    let ended: Vec<&Offer> = to.filter(|offer| agents.contains(&&offer.agent)).collect();
    for offer in &ended {
        draft.end_offer(conversation, offer, OfferOutcome::Rescinded);
    }
    if !ended.is_empty() {
        go_on_without(draft, conversation, offered, &ended);
    }
}

/// Removes offers that ended without being accepted. Other offers stay open. If none remain, the
/// conversation returns to its queue position.
fn go_on_without(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    offered: &Offered,
    ended: &[&Offer],
) {
    match offered.without(ended) {
        Some(left) => draft.phase(conversation, Phase::Offered(left), conversation.owner_epoch),
        None => draft.back_to_line(conversation, offered.prefer.clone()),
    }
    for offer in ended {
        draft.agent_done(conversation, &offer.agent, false);
    }
}

/// Expires a conversation's offers and returns it to its queue position. Each agent is charged with
/// a missed offer unless a server-side problem caused it.
pub(super) fn lapse(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    offered: &Offered,
    tick: &Tick,
) {
    draft.end_offers(conversation, offered, OfferOutcome::Expired);
    let spike = watch_spike(draft, conversation, (offered.to.len(), true));
    draft.back_to_line(conversation, offered.prefer.clone());
    let missed = offered.to.iter();
    let missed = missed.filter(|offer| !spike && !is_our_fault(draft.state, offered, offer, tick));
    let missed: Vec<&Offer> = missed.collect();
    let now = draft.now();
    let timers = draft
        .rules(conversation)
        .map(|rules| rules.timers.clone())
        .unwrap_or_default();
    for offer in missed {
        if let Some(offer) = draft.state.held_claim(conversation) {
            let end = SlotEnd::Missed;
            draft.push(Event::ClaimEnded { offer, end });
        } else if let Some(agent) = draft.agent(&offer.agent) {
            let which = (&conversation.channel, offered.made_at);
            miss(agent, which, &timers, now);
        }
    }
}

/// Expires all open offers immediately. Only used by a mutant.
pub(super) fn lapse_all(draft: &mut Draft<'_>) {
    let state = draft.state;
    for conversation in state.conversations() {
        if let Phase::Offered(offered) = &conversation.phase {
            lapse(draft, conversation, offered, &Tick::default());
        }
    }
}

/// Returns true if a server-side problem may have caused the miss: the leader changed after the
/// offer was made, the client showed the offer late, or the client's edge is unreachable.
fn is_our_fault(state: &State, offered: &Offered, offer: &Offer, tick: &Tick) -> bool {
    let made_at = offered.made_at;
    let late = |shown: CellTime| shown.since_ms(made_at) > offered.period_ms / SHOWN_LATE_DIVISOR;
    let interrupted = state.meta.leader.started_since(made_at);
    (interrupted && !planted(Mutant::MissedThroughOutage))
        || offer.shown_at.is_some_and(late)
        || tick.unreachable.contains(&offer.agent)
}

/// Counts a missed offer (RONA). The agent's backoff doubles with each miss, and after `max_missed_offers`
/// consecutive misses they are marked as not responding.
pub(super) fn miss(
    agent: &mut Agent,
    (channel, made_at): (&ChannelId, CellTime),
    timers: &Timers,
    now: CellTime,
) {
    let at = match agent
        .channels
        .iter()
        .position(|pause| pause.channel == *channel)
    {
        Some(at) => at,
        None => {
            agent.channels.push(ChannelPause {
                channel: channel.clone(),
                misses: 0,
                pause_ms: 0,
                missed_at: CellTime(0),
                until: CellTime(0),
                not_responding: false,
            });
            agent.channels.len() - 1
        }
    };
    let pause = &mut agent.channels[at];
    // Offers that were already open at the previous miss belong to the same absence and count only
    // once.
    if made_at < pause.missed_at {
        return;
    }
    pause.missed_at = now;
    pause.misses += 1;
    pause.pause_ms = if pause.pause_ms == 0 {
        timers.back_off_ms
    } else {
        pause.pause_ms.saturating_mul(2)
    };
    pause.pause_ms = pause.pause_ms.min(timers.back_off_ms_max);
    pause.until = if pause.pause_ms == 0 {
        CellTime(0)
    } else {
        now.plus_ms(pause.pause_ms)
    };
    pause.not_responding = pause.misses >= timers.misses_max;
}

/// Checks the queue for a spike of expired offers in the last minute, including the `ends` offers
/// that end now, and raises an alarm when one starts.
///
/// Returns true during a spike, when misses are not counted against agents.
fn watch_spike(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    (ends, have_lapsed): (usize, bool),
) -> bool {
    let state = draft.state;
    let Some(record) = state.queues.get(&conversation.queue) else {
        return false;
    };
    let stood_still = record.spike_since.is_some() && state.is_spiking(record);
    let (mut ended, mut lapsed) = record.last_minute(draft.now());
    let ends = u32::try_from(ends).unwrap_or(u32::MAX);
    ended += ends;
    lapsed += ends * u32::from(have_lapsed);
    let spike = state.is_spike(ended, lapsed);
    let queue = conversation.queue.clone();
    if spike && !stood_still {
        draft.push(Event::SpikeChanged {
            queue: queue.clone(),
            since: Some(draft.now()),
        });
        draft.push(Event::Alarm(Alarm::OffersLapse {
            queue,
            lapsed,
            ended,
        }));
    } else if !spike && record.spike_since.is_some() {
        draft.push(Event::SpikeChanged { queue, since: None });
    }
    spike
}

/// Clears the spike flag of every queue whose expired offers have aged out of the window.
pub(crate) fn spikes_over(draft: &mut Draft<'_>) {
    let state = draft.state;
    for record in state.queues.values() {
        if record.spike_since.is_some() && !state.is_spiking(record) {
            draft.push(Event::SpikeChanged {
                queue: record.name.clone(),
                since: None,
            });
        }
    }
}
