//! Wrap-up (after-contact work): decides whether an agent owes it when a conversation leaves them,
//! and runs detached wrap-ups.
//!
//! Invariant: every close, transfer and supervisor requeue consults `owed`. A closed conversation
//! normally stays with its agent in the wrap-up phase (see `close` and `handling`). If it cannot,
//! because it moves on or has no reservation of its remote agent, the wrap-up is detached: it is
//! stored in the agent's record in the conversation's cell, and uses capacity in the same way.
//!
//! Wrap-up after a hold takes its units even if the agent is at capacity. It is not new work, and it
//! must delay the next offer.

use mutants::mutant;
use types::ids::{AgentId, CellTime, ConversationId, OfferId};
use types::routing_config::WrapUpMode;

use super::cross_cell::next_request_id;
use super::{check_session, clear_missed_offers};
use crate::agent::{DETACHED_WRAP_UPS_MAX, DetachedWrapUp, RemoteWrapUp};
use crate::command::fingerprint::Fingerprint;
use crate::command::idempotency::{Principal, find_reply};
use crate::command::refusal::Refusal;
use crate::command::reply::CommandResult;
use crate::command::{Actor, Command, OwnerAction};
use crate::conversation::{Conversation, Phase, WrapUp};
use crate::cross_cell::{ReservationOutcome, ReservationReply};
use crate::event::batch::{EventBatch, IdempotentRequest};
use crate::event::{CounterDelta, Event, IdempotencyScope};
use crate::state::State;

/// How a conversation leaves its agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    /// It is closed while active, or the agent closes it from hold.
    Close {
        /// Whether the agent or supervisor asked for wrap-up.
        requested: bool,
    },
    /// It is transferred or requeued, or another party or a timer ends it on hold. Only the modes
    /// that an agent cannot skip apply.
    Other,
}

/// Returns the wrap-up that the owner of an active or held conversation owes for `exit`, if any.
pub(super) fn owed(
    batch: &EventBatch<'_>,
    conversation: &Conversation,
    exit: Exit,
) -> Option<WrapUp> {
    let state = batch.state;
    let (agent, units) = match &conversation.phase {
        Phase::Active(active) => (&active.agent, active.units),
        Phase::OnHold(hold) => (&hold.agent, state.channel(&conversation.channel).cost),
        _ => return None,
    };
    let rules = state.rules(conversation).filter(|_| !conversation.is_consultation())?;
    let limit_ms = rules.timers.wrap_up_ms;
    let applies = match rules.wrap_up {
        WrapUpMode::Mandatory => true,
        WrapUpMode::TimeBoxedWithoutExit => limit_ms > 0,
        WrapUpMode::Optional | WrapUpMode::TimeBoxed => limit_ms > 0 && exit != Exit::Other,
        WrapUpMode::OnRequest => exit == Exit::Close { requested: true },
    };
    // Interruptible work is done at the agent's own pace, so it has wrap-up only on request.
    let is_waived = state.channel(&conversation.channel).interruptible
        && exit != (Exit::Close { requested: true });
    // An agent who has left skips wrap-up. A remote agent's own cell reports that.
    let local = batch.pending_agent(agent);
    let is_here = state.remote_agent_of(conversation).is_some()
        || local.is_some_and(|agent| agent.session.is_some() && !agent.is_off_shift());
    (applies && !is_waived && is_here).then(|| WrapUp {
        agent: agent.clone(),
        since: batch.now(),
        units: if mutant!(WrapUpWithoutUnits) { 0 } else { units },
        mode: rules.wrap_up,
        limit_ms,
    })
}

/// Starts a detached wrap-up if the conversation's owner owes one. Call this before changing the
/// phase. The agent is then freed, and the conversation counts as handled by them, when the wrap-up
/// ends.
pub(super) fn start_detached(batch: &mut EventBatch<'_>, conversation: &Conversation, exit: Exit) {
    let Some(owed) = owed(batch, conversation, exit) else {
        return;
    };
    let (state, name) = (batch.state, &owed.agent);
    let agent = batch.pending_agent(name);
    if agent.is_none_or(|agent| agent.wrap_ups.len() >= DETACHED_WRAP_UPS_MAX) {
        return;
    }
    let mut remote = None;
    if let Some(guest) = state.remote_agent_of(conversation) {
        let reserved = state.reserved_request(conversation);
        let Some(request) = reserved.or_else(|| next_request_id(batch, guest.cell).ok()) else {
            return;
        };
        batch.push(Event::RemoteWrapUpChanged {
            offer: request,
            conversation: conversation.id,
            agent: name.clone(),
            reserved: reserved.is_some(),
        });
        let session = guest.session;
        remote = Some(RemoteWrapUp { request, session });
    }
    let wrap_up = DetachedWrapUp {
        conversation: conversation.id,
        last_sequence: conversation.last_sequence(),
        queue: conversation.queue.clone(),
        site: conversation.site.clone(),
        channel: conversation.channel.clone(),
        since: owed.since,
        units: owed.units,
        mode: owed.mode,
        limit_ms: owed.limit_ms,
        synthetic: conversation.synthetic,
        remote,
    };
    if let Some(agent) = batch.agent_mut(name) {
        agent.wrap_ups.push(wrap_up);
    }
}

/// Ends the detached wrap-ups of an agent for which `wanted` returns true, which frees their
/// capacity units.
pub(super) fn end_detached(
    batch: &mut EventBatch<'_>,
    name: &AgentId,
    wanted: impl Fn(&DetachedWrapUp) -> bool,
) {
    let agent = batch.pending_agent(name);
    let all = agent.into_iter().flat_map(|agent| &agent.wrap_ups);
    let ended: Vec<DetachedWrapUp> = all.filter(|one| wanted(one)).cloned().collect();
    for wrap_up in ended {
        if let Some(agent) = batch.agent_mut(name) {
            agent.wrap_ups.retain(|other| *other != wrap_up);
        }
        let ms = batch.now().since_ms(wrap_up.since);
        let conversation = batch.state.conversation(wrap_up.conversation);
        if conversation.is_none_or(|found| !found.asynchronous) {
            batch.push(Event::Counted {
                queue: wrap_up.queue,
                site: wrap_up.site,
                delta: CounterDelta::Worked { ms, wrap_up: true },
                synthetic: wrap_up.synthetic,
            });
        }
        let handled = !wrap_up.synthetic;
        match wrap_up.remote {
            Some(remote) => batch.push(Event::RemoteRequestEnded {
                offer: remote.request,
                outcome: ReservationOutcome::Answered { handled },
            }),
            None => batch.free_local_agent(name, handled),
        }
    }
}

/// Handles the reply of a remote agent's cell to the request for the capacity of a wrap-up. If the
/// agent has left, the wrap-up ends.
pub(super) fn on_reservation_reply(
    batch: &mut EventBatch<'_>,
    name: &AgentId,
    offer: OfferId,
    reply: &ReservationReply,
) {
    let ReservationReply::Reserved { session, .. } = reply else {
        return end_detached(batch, name, |one| one.request() == Some(offer));
    };
    let all = batch.agent_mut(name).into_iter();
    let mut all = all.flat_map(|agent| &mut agent.wrap_ups);
    let Some(wrap_up) = all.find(|one| one.request() == Some(offer)) else {
        return;
    };
    // The agent may have signed in again while the conversation was on hold.
    wrap_up.remote = Some(RemoteWrapUp { request: offer, session: *session });
    let conversation = wrap_up.conversation;
    batch.push(Event::RemoteWrapUpChanged {
        offer,
        conversation,
        agent: name.clone(),
        reserved: true,
    });
}

/// Refuses an agent's request to finish a wrap-up that must run until `ends_at`.
pub(super) fn check_may_finish(
    conversation: ConversationId,
    mode: WrapUpMode,
    ends_at: CellTime,
    now: CellTime,
) -> Result<(), Refusal> {
    let remaining_ms = ends_at.since_ms(now);
    if mode == WrapUpMode::TimeBoxedWithoutExit && remaining_ms > 0 {
        return Err(Refusal::WrapUpNotOver { conversation, remaining_ms });
    }
    Ok(())
}

fn finish_fingerprint(action: &OwnerAction) -> u64 {
    Fingerprint::new("finish").number(action.conversation.index.0).hash()
}

/// Finishes the calling agent's detached wrap-up. Returns `None` if they have none for the
/// conversation.
pub(super) fn finish_detached(
    batch: &mut EventBatch<'_>,
    action: &OwnerAction,
) -> Result<Option<CommandResult>, Refusal> {
    let state = batch.state;
    if state.has_finished_detached(action) {
        return Ok(Some(CommandResult::Nothing));
    }
    let Actor::Agent { agent, session, .. } = &action.by else {
        return Ok(None);
    };
    let found = state.detached_wrap_up(agent, action.conversation);
    let Some((wrap_up, record)) = found.zip(state.agents.get(agent)) else {
        return Ok(None);
    };
    let (principal, payload_hash) = (Principal::Agent(agent.clone()), finish_fingerprint(action));
    // Refuses a request ID that the agent used for something else.
    find_reply(&record.requests, &principal, &action.request_id, payload_hash)?;
    if wrap_up.remote.is_none_or(|remote| *session < remote.session) {
        check_session(state, agent, *session)?;
    }
    let ends_at = wrap_up.since.plus_ms(wrap_up.limit_ms);
    check_may_finish(action.conversation, wrap_up.mode, ends_at, batch.now())?;
    clear_missed_offers(batch, agent);
    end_detached(batch, agent, |other| other == wrap_up);
    let request = IdempotentRequest {
        object: IdempotencyScope::Agent(agent.clone()),
        rows: &record.requests,
        principal,
        id: &action.request_id,
        payload_hash,
    };
    batch.record_reply(request, &CommandResult::Nothing)?;
    Ok(Some(CommandResult::Nothing))
}

impl State {
    /// Returns an agent's detached wrap-up for a conversation, if any.
    pub fn detached_wrap_up(&self, name: &AgentId, id: ConversationId) -> Option<&DetachedWrapUp> {
        let mut all = self.agents.get(name)?.wrap_ups.iter();
        all.find(|one| one.conversation == id)
    }

    /// Returns true if the command finishes a detached wrap-up, or is a retry of one that did. Such
    /// a command does not need its conversation, which may already be archived.
    pub fn finishes_detached_wrap_up(&self, command: &Command) -> bool {
        let Command::FinishWrapUp(action) = command else {
            return false;
        };
        let Actor::Agent { agent, .. } = &action.by else {
            return false;
        };
        self.detached_wrap_up(agent, action.conversation).is_some()
            || self.has_finished_detached(action)
    }

    fn has_finished_detached(&self, action: &OwnerAction) -> bool {
        let Actor::Agent { agent, .. } = &action.by else {
            return false;
        };
        let rows = self.agents.get(agent).map_or(&[][..], |found| &found.requests);
        let principal = Principal::Agent(agent.clone());
        let found = find_reply(rows, &principal, &action.request_id, finish_fingerprint(action));
        matches!(found, Ok(Some(_)))
    }
}
