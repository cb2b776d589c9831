//! Cross-cell routing: remote agent requests, their responses, and the creation and release of
//! reservations.
//!
//! A conversation's cell sends a remote agent request to another cell, which responds by reserving
//! capacity of one of its agents.
//!
//! Invariants: duplicated, late or reordered messages have no effect, a conversation has at most
//! one owner, and an agent's capacity is never exceeded. Lease changes of remote agents are handled
//! in `remote_lease`, and `evolve::cross_cell` keeps requests consistent with their conversations.
//! The leader sends the messages.

use std::sync::Arc;

use mutants::{Mutant, planted};

use super::offer::miss;
use super::{RETRY_MS, find, heal, wrong_state};
use crate::cell::across::{
    CLAIMS_MAX, ClaimAnswer, Guest, IN_LINE_MAX, InLine, Needs, Slot, SlotEnd, SlotsFor, Stage, Who,
};
use crate::cell::agent::Agent;
use crate::cell::capacity::units_free;
use crate::cell::choice::Choice;
use crate::cell::command::{ClaimAnswered, Reserve, Settle, StartClaim};
use crate::cell::conversation::{Conversation, Held, Phase, Waiting};
use crate::cell::derived::LineKey;
use crate::cell::draft::Draft;
use crate::cell::event::Event;
use crate::cell::matching::{Asked, Match};
use crate::cell::receipts::{Found, Others};
use crate::cell::refusal::Refusal;
use crate::cell::reply::Done;
use crate::cell::state::State;
use crate::cell::transcript::{Author, HoldReason, RequeueReason};
use crate::cell::version::RETURNS_SINCE;
use crate::ids::{AgentId, OfferId};

/// Retry delay in milliseconds for a remote agent request that this cell refuses because it is too
/// busy.
const BUSY_RETRY_MS: u64 = 250;

pub(super) fn start(draft: &mut Draft<'_>, act: &StartClaim) -> Result<Done, Refusal> {
    let conversation = find(draft.state, act.conversation)?;
    if act.agent_cell == draft.state.meta.cell || !draft.state.may_claim(conversation) {
        return Err(wrong_state(conversation));
    }
    if let Some(offer) = draft.state.claim_in_line(conversation) {
        if act.in_line {
            return Err(wrong_state(conversation));
        }
        let end = SlotEnd::Released;
        draft.push(Event::ClaimEnded { offer, end });
    }
    let only = conversation.kept_for().cloned();
    claim(draft, act, only)?;
    Ok(Done::Nothing)
}

/// Starts a remote agent request to another cell. Refuses if `REMOTE_REQUESTS_MAX` requests to that
/// cell are already open.
fn claim(draft: &mut Draft<'_>, act: &StartClaim, only: Option<AgentId>) -> Result<(), Refusal> {
    let agent_cell = act.agent_cell;
    let of_cell = draft.state.across.claims.get(&agent_cell);
    let of_this_step = draft.events.iter().filter(|event| match event {
        Event::ClaimStarted { offer, .. } => offer.agent_cell == agent_cell,
        _ => false,
    });
    let started = of_this_step.count();
    if of_cell.map_or(0, |of_cell| of_cell.live.len()) + started >= CLAIMS_MAX {
        return Err(Refusal::TooManyClaims {
            cell: agent_cell,
            retry_after_ms: RETRY_MS,
        });
    }
    let offer = OfferId {
        cell: draft.state.meta.cell,
        agent_cell,
        n: of_cell.map_or(0, |of_cell| of_cell.last)
            + started as u64
            + u64::from(!planted(Mutant::ClaimNumberTwice)),
    };
    draft.push(Event::ClaimStarted {
        offer,
        conversation: act.conversation,
        only,
        in_line: act.in_line,
        choice: act.choice.clone(),
    });
    Ok(())
}

/// Requests capacity from a remote agent's cell so that the agent can resume a conversation on
/// hold. Does nothing if the conversation already has a pending request.
///
/// # Errors
/// Returns a refusal if too many requests to that cell are open.
pub(super) fn ask_to_resume(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    guest: &Guest,
) -> Result<(), Refusal> {
    if draft.state.is_claimed(conversation.id.index) {
        return Ok(());
    }
    let only = Some(guest.agent.clone());
    let act = StartClaim {
        conversation: conversation.id,
        agent_cell: guest.cell,
        in_line: false,
        choice: None,
    };
    claim(draft, &act, only)
}

pub(super) fn answered(draft: &mut Draft<'_>, said: &ClaimAnswered) -> Done {
    let (state, offer) = (draft.state, said.offer);
    let Some(claim) = state.across.claim(offer) else {
        return Done::Nothing;
    };
    let Stage::Asked { only, choice, .. } = &claim.stage else {
        // The request was already answered, or it was abandoned and any reservation is being
        // released.
        return Done::Nothing;
    };
    let conversation = state.conversations.get(&claim.conversation);
    match (&said.answer, conversation) {
        (
            ClaimAnswer::Reserved {
                agent,
                session,
                units,
                others,
            },
            Some(conversation),
        ) if still_wants(state, conversation, (only.as_ref(), agent))
            || planted(Mutant::GrantForWhoIsServed) =>
        {
            let asked = Asked {
                agent: agent.clone(),
                session: *session,
                units: *units,
            };
            let why = (&**others, choice.clone());
            take(draft, conversation, (offer, asked), why);
        }
        (ClaimAnswer::InLine, _) => {}
        (ClaimAnswer::Reserved { .. }, _) => draft.push(Event::ClaimEnded {
            offer,
            end: SlotEnd::Released,
        }),
        (ClaimAnswer::NobodyFree | ClaimAnswer::NotThere | ClaimAnswer::Settled, found) => {
            draft.push(Event::ClaimSettled { offer });
            if let (Some(conversation), Some(_)) = (found, only) {
                not_had(draft, conversation, said.answer == ClaimAnswer::NotThere);
            }
        }
    }
    Done::Nothing
}

fn still_wants(
    state: &State,
    conversation: &Conversation,
    (only, agent): (Option<&AgentId>, &AgentId),
) -> bool {
    let mut passed = conversation.passed_over.iter();
    let fits = match only {
        Some(only) => only == agent,
        None => !passed.any(|passed| passed.agent == *agent),
    };
    // The routing configuration may have changed since the request was sent.
    let known = state.agents.get(agent);
    let may = known.is_none_or(|known| state.may_serve_at(&known.profile.site, conversation));
    fits && may && state.is_claimable(conversation, only)
}

/// Uses a reservation granted by another cell: offers the conversation to the remote agent, or
/// resumes it if it is on hold.
fn take(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    (offer, asked): (OfferId, Asked),
    (others, choice): (&Others, Option<Arc<Choice>>),
) {
    draft.push(Event::ClaimHeld {
        offer,
        conversation: conversation.id,
        agent: asked.agent.clone(),
        session: asked.session,
    });
    if let Phase::OnHold(hold) = &conversation.phase {
        super::own::take_up(draft, conversation, hold, asked.units);
        return;
    }
    let found = Match {
        asked,
        beside: Vec::new(),
        found: Found::InCell(offer.agent_cell),
        others: others.clone(),
        ordered: None,
        claim: Some(offer),
        choice,
    };
    draft.offer(conversation, conversation.owner_epoch, found);
}

/// Handles a failed request for the specific agent that a conversation is waiting for.
///
/// A conversation in the agent's personal queue keeps waiting as long as the agent is present.
/// Other queued conversations become available to all agents. A conversation on hold is requeued if
/// the customer wrote last, or if it was held for a lost agent who has returned but has no
/// capacity.
fn not_had(draft: &mut Draft<'_>, conversation: &Conversation, is_away: bool) {
    let hold = match &conversation.phase {
        Phase::Queued(waiting) if is_away || waiting.held != Held::OwnLine => {
            return draft.back_to_line(conversation, waiting.prefer.clone());
        }
        Phase::OnHold(hold) => hold,
        _ => return,
    };
    let goes_on = match hold.reason {
        // If the agent was lost again, the conversation stays on hold until they return or log out.
        HoldReason::AgentLost => !is_away,
        _ => conversation.last_author() == Some(Author::Customer),
    };
    if goes_on {
        let waiting = Waiting {
            prefer: Some(hold.agent.clone()),
            held: Held::No,
        };
        draft.requeue(conversation, RequeueReason::AgentBusy, waiting);
    }
}

/// Abandons a remote agent request that timed out. Does nothing if the request has been answered in
/// the meantime.
pub(super) fn abandon(draft: &mut Draft<'_>, offer: OfferId) -> Done {
    let claim = draft.state.across.claim(offer);
    if let Some(Stage::Asked { only, .. }) = claim.map(|claim| &claim.stage) {
        draft.push(Event::ClaimEnded {
            offer,
            end: SlotEnd::Released,
        });
        let conversation =
            claim.and_then(|claim| draft.state.conversations.get(&claim.conversation));
        if let (Some(conversation), Some(_)) = (conversation, only) {
            not_had(draft, conversation, false);
        }
    }
    Done::Nothing
}

/// Removes a remote agent request after the agent's cell has committed the release of its
/// reservation.
pub(super) fn settled(draft: &mut Draft<'_>, offer: OfferId) -> Done {
    let claim = draft.state.across.claim(offer);
    if claim.is_some_and(|claim| matches!(claim.stage, Stage::Settling(_))) {
        draft.push(Event::ClaimSettled { offer });
    }
    Done::Nothing
}

pub(super) fn reserve(draft: &mut Draft<'_>, asked: &Reserve) -> Result<Done, Refusal> {
    let (state, offer) = (draft.state, asked.offer);
    check_is_ours(state, offer)?;
    let of_cell = state.across.slots.get(&offer.cell);
    let is_settled = of_cell.is_some_and(|of_cell| of_cell.is_settled(offer.n));
    if is_settled && !planted(Mutant::SettledSlotTakenAgain) {
        return Ok(Done::Claimed(ClaimAnswer::Settled));
    }
    if let Some(answer) = state.answered_claim(asked, state.meta.now) {
        return Ok(Done::Claimed(answer));
    }
    if state.across.slot(offer).is_some() {
        // The requesting cell lost part of its log and is reusing request numbers, so it no longer
        // knows about this reservation.
        let end = SlotEnd::Released;
        settle(draft, &Settle { offer, end })?;
        return Ok(Done::Claimed(ClaimAnswer::Settled));
    }
    let live = of_cell.map_or(0, |of_cell| of_cell.live.len());
    if live >= CLAIMS_MAX || state.meta.more_due {
        return Err(Refusal::TooManyClaims {
            cell: offer.cell,
            retry_after_ms: BUSY_RETRY_MS,
        });
    }
    let slot = pick(state, asked)?;
    // A cell that lost part of its log may report as released a reservation that is still held
    // here. The periodic comparison between the cells releases it.
    let held = of_cell.and_then(SlotsFor::first_held);
    let settled_below = asked
        .settled_below
        .min(offer.n)
        .min(held.unwrap_or(u64::MAX));
    if let Some(place) = in_line(state, asked).filter(|_| slot.is_none()) {
        if let Some((n, _)) = last_of_full_line(state, asked) {
            // Evict the last queued request. Its cell learns that the request is released and tries
            // other cells.
            draft.push(Event::SlotAnswered {
                offer: OfferId { n, ..offer },
                settled_below,
                slot: None,
            });
        }
        draft.push(Event::ClaimInLine {
            offer,
            settled_below,
            place: Box::new(place),
        });
        return Ok(Done::Claimed(ClaimAnswer::InLine));
    }
    let answer = match &slot {
        Some(slot) => slot.answer(),
        None if is_there(state, &asked.needs.who) => ClaimAnswer::NobodyFree,
        None => ClaimAnswer::NotThere,
    };
    draft.push(Event::SlotAnswered {
        offer,
        settled_below,
        slot: slot.map(Box::new),
    });
    Ok(Done::Claimed(answer))
}

/// Refuses a request unless it comes from another cell and targets this cell's agents.
fn check_is_ours(state: &State, offer: OfferId) -> Result<(), Refusal> {
    let ours = state.meta.cell;
    if offer.agent_cell == ours && offer.cell != ours {
        Ok(())
    } else {
        Err(Refusal::OfferNotFound { offer })
    }
}

/// Returns the last of the requesting cell's queued requests for the same queue and target agent,
/// if that cell already has `QUEUED_REQUESTS_MAX` of them.
fn last_of_full_line<'s>(state: &'s State, asked: &Reserve) -> Option<(u64, &'s InLine)> {
    let (offer, needs) = (asked.offer, &asked.needs);
    let of_cell = state.across.slots.get(&offer.cell)?;
    let others = of_cell.in_line.iter().filter(|(n, other)| {
        **n != offer.n && other.queue == needs.queue && other.only.as_ref() == needs.only()
    });
    let others: Vec<(&u64, &InLine)> = others.collect();
    let is_full = others.len() >= IN_LINE_MAX;
    let last = others.into_iter().max_by_key(|(_, other)| other.key);
    last.filter(|_| is_full).map(|(n, other)| (*n, other))
}

/// Returns the queue position for a remote agent request, or `None` if it cannot wait in this cell.
/// If the requesting cell is at its limit, the request can only replace one of lower priority.
fn in_line(state: &State, asked: &Reserve) -> Option<InLine> {
    let (offer, needs) = (asked.offer, &asked.needs);
    let place = needs
        .place
        .filter(|_| !matches!(needs.who, Who::Owner(_)))?;
    let last = last_of_full_line(state, asked);
    let is_full = last.is_some_and(|(_, last)| last.key.urgency <= place.urgency);
    if is_full || !state.may_come_free(needs) {
        return None;
    }
    // A repeated request keeps its queue position.
    let of_cell = state.across.slots.get(&offer.cell);
    let same = of_cell.and_then(|of_cell| of_cell.in_line.get(&offer.n));
    let same = same.filter(|stands| stands.is_for(needs));
    let since = state.meta.now.0.saturating_sub(place.waited_ms);
    let anew = LineKey {
        urgency: place.urgency,
        rank: i64::try_from(since).unwrap_or(i64::MAX),
        index: state.meta.applied,
    };
    Some(InLine {
        conversation: needs.conversation,
        queue: needs.queue.clone(),
        channel: needs.channel.clone(),
        plan: state.meta.plan,
        widened: needs.widened,
        residency: needs.residency.clone(),
        only: needs.only().cloned(),
        passed_over: needs.passed_over.clone(),
        key: same.map_or(anew, |stands| stands.key),
        heard_at: state.meta.now,
    })
}

/// Selects a local agent for a remote agent request, using this cell's active routing
/// configuration. Returns `None` if no agent is available.
fn pick(state: &State, asked: &Reserve) -> Result<Option<Slot>, Refusal> {
    let needs = &asked.needs;
    let is_known = state
        .plan()
        .is_some_and(|plan| plan.queues.contains_key(&needs.queue));
    if !is_known || state.meta.plan < needs.plan {
        return Err(Refusal::PlanBehind {
            version: state.meta.plan.0,
            retry_after_ms: RETRY_MS,
        });
    }
    let chosen = match &needs.who {
        Who::Anybody => free_agent(state, needs),
        Who::Named(name) => {
            let units = state.free_for(name, &needs.queue, &needs.channel).ok();
            let agent = state.agents.get(name);
            let agent = agent.filter(|agent| needs.residency.allows(&agent.profile.site));
            agent.and_then(|agent| Some((&**agent, units?, Others::alone())))
        }
        Who::Owner(name) => resuming(state, asked, name),
    };
    Ok(chosen.and_then(|(agent, units, others)| {
        Some(Slot {
            agent: agent.name.clone(),
            session: agent.session?,
            conversation: needs.conversation,
            queue: needs.queue.clone(),
            channel: needs.channel.clone(),
            units,
            since: state.meta.now,
            others: Arc::new(others),
        })
    }))
}

/// The selected agent, the capacity units to reserve, and the other agents that were considered.
type Chosen<'s> = (&'s Agent, u32, Others);

/// Selects the named agent to resume their conversation on hold, if they are reachable and have
/// capacity.
///
/// This cell's routing configuration decides whether the agent's site satisfies the residency
/// restriction, because the conversation's cell may not have adopted that version yet.
fn resuming<'s>(state: &'s State, asked: &Reserve, name: &AgentId) -> Option<Chosen<'s>> {
    let agent = state.agents.get(name).filter(|agent| {
        let may_serve = asked.needs.residency.allows(&agent.profile.site);
        agent.is_reachable() && (may_serve || !state.is_since(RETURNS_SINCE))
    })?;
    let units = units_free(state, agent, &state.load_of(name), &asked.needs.channel).ok()?;
    Some((agent, units, Others::alone()))
}

/// Returns true if the requested agent is present, so that it makes sense to wait until they have
/// capacity. Always true for a request for any agent.
fn is_there(state: &State, who: &Who) -> bool {
    let is = |name, there: fn(&Agent) -> bool| {
        let agent = state.agents.get(name);
        agent.is_some_and(|agent| there(agent))
    };
    match who {
        Who::Anybody => true,
        Who::Named(name) => is(name, Agent::is_present),
        Who::Owner(name) => is(name, Agent::is_reachable),
    }
}

/// Selects an available agent: the preferred (previous) agent if possible, otherwise the one with
/// the lowest routing cost. The queue's strategy breaks ties.
fn free_agent<'s>(state: &'s State, needs: &Needs) -> Option<Chosen<'s>> {
    let (id, class) = state.known_class(needs.kind())?;
    let had_it = needs.prefer.as_ref().filter(|agent| {
        !needs.passed_over.contains(agent) && state.is_free_in(id, agent, &needs.queue)
    });
    let wanted = (&needs.queue, &needs.passed_over[..]);
    let cheapest = || state.cheapest(class, wanted, needs.worth());
    let chosen = had_it.or_else(cheapest)?;
    let passed: Vec<&AgentId> = needs.passed_over.iter().collect();
    let others = state.others_in((id, class), &needs.queue, &passed);
    let agent: &Agent = state.agents.get(chosen)?;
    Some((agent, state.channel(&needs.channel).cost, others))
}

pub(super) fn settle(draft: &mut Draft<'_>, said: &Settle) -> Result<Done, Refusal> {
    let (state, offer) = (draft.state, said.offer);
    check_is_ours(state, offer)?;
    let of_cell = state.across.slots.get(&offer.cell);
    if of_cell.is_some_and(|of_cell| of_cell.is_settled(offer.n)) {
        return Ok(Done::Nothing);
    }
    draft.push(Event::SlotFreed {
        offer,
        end: said.end,
    });
    if let Some(slot) = state.across.slot(offer) {
        note_end(draft, slot, said.end);
    }
    Ok(Done::Nothing)
}

/// Updates an agent's record when one of their reservations ends.
fn note_end(draft: &mut Draft<'_>, slot: &Slot, end: SlotEnd) {
    let now = draft.now();
    // Always emit an agent change, so that the agent's stream shows the freed capacity.
    draft.agent(&slot.agent);
    let in_force = draft.agent_now(&slot.agent).and_then(|agent| agent.session);
    let same_login = in_force == Some(slot.session);
    match end {
        SlotEnd::Released => draft.freed_of(&slot.agent, false),
        SlotEnd::Missed => {
            draft.freed_of(&slot.agent, false);
            // Do not count a miss after a leader change. Without a leader, this cell could not tell
            // the other cell why the agent was silent.
            let same_login = same_login && !draft.state.meta.leader.started_since(slot.since);
            let rules = draft.state.queue_plan(draft.state.meta.plan, &slot.queue);
            let timers = rules.map(|rules| rules.timers.clone()).unwrap_or_default();
            if let Some(agent) = draft.agent(&slot.agent).filter(|_| same_login) {
                miss(agent, (&slot.channel, slot.since), &timers, now);
            }
        }
        SlotEnd::Answered { handled } => {
            if same_login {
                heal(draft, &slot.agent);
            }
            draft.freed_of(&slot.agent, handled);
        }
    }
}
