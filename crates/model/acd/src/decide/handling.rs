//! Actions during the handling of a conversation: hold, resume, remarks and finishing wrap-up. Also
//! handles customer presence and release from quarantine.
//!
//! Invariants: a hold frees the agent's capacity units. A resume either reserves them again in the
//! same entry or is refused. For a remote agent, the resume completes once their cell grants a
//! reservation. Transfers are in `transfer`, and closing is in `close`.

use std::sync::Arc;

use mutants::mutant;
use types::ids::{AgentId, ChannelId, Session};

use super::cross_cell::request_resume;
use super::wrap_up::{check_may_finish, finish_detached};
use super::{
    author_of, cached_result, check_body, check_length, check_not_quarantined, check_ownership,
    check_session, check_session_if_known, check_unsealed, clear_missed_offers, find, request,
    supervisor, wrong_state,
};
use crate::agent::capacity::Load;
use crate::command::fingerprint::Fingerprint;
use crate::command::refusal::Refusal;
use crate::command::reply::{CommandResult, Owned};
use crate::command::{Actor, Command, CustomerPresence, Note, OwnerAction, Unquarantine};
use crate::conversation::transcript::{
    Author, HoldReason, Item, ItemKind, RemarkItem, RequeueReason,
};
use crate::conversation::{
    Active, Closed, Conversation, CustomerDisconnect, Ending, OnHold, Phase,
};
use crate::event::batch::EventBatch;
use crate::event::{CounterDelta, Event};
use crate::matching::routing_decisions::RoutingMethod;
use crate::state::State;
use crate::state::deadlines::FirstReplyTimer;

pub(super) fn presence(
    batch: &mut EventBatch<'_>,
    presence: &CustomerPresence,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, presence.conversation)?;
    if conversation.phase.is_over() {
        return Ok(CommandResult::Nothing);
    }
    let gone = match (presence.attached, conversation.disconnect) {
        (true, _) => None,
        // After a server-side outage, the grace period starts at the latest report, when the
        // customer can reconnect.
        (false, _) if presence.our_fault => {
            Some(CustomerDisconnect { at: batch.now(), our_fault: true })
        }
        (false, Some(gone)) => Some(gone),
        (false, None) => Some(CustomerDisconnect { at: batch.now(), our_fault: false }),
    };
    if gone != conversation.disconnect || !conversation.attached_once {
        batch.push(Event::CustomerPresence { conversation: conversation.id, disconnect: gone });
    }
    Ok(CommandResult::Nothing)
}

/// Returns the remark that an earlier attempt of the same request stored, if any.
fn original_note<'c>(conversation: &'c Conversation, note: &Note) -> Option<&'c Arc<RemarkItem>> {
    let author = author_of(&note.author);
    conversation.remarks.iter().find(|remark| {
        remark.request_id.as_ref() == Some(&note.request_id) && remark.author == author
    })
}

impl State {
    /// Returns the author and session of a new note if this cell cannot vouch for the session.
    ///
    /// Any agent may add a note, including one who is signed in to another cell. The leader must
    /// have the agent's own cell confirm the returned session before it proposes the command.
    pub fn unverified_note_session(&self, command: &Command) -> Option<(AgentId, Session)> {
        let Command::Note(note) = command else {
            return None;
        };
        let Actor::Agent { agent, session, .. } = &note.author else {
            return None;
        };
        let conversation = self.conversation(note.conversation);
        let is_retry = conversation.is_some_and(|found| original_note(found, note).is_some());
        let is_known = self.agents.get(agent)?.session.is_some()
            || self.is_remote_agent_session(agent, *session);
        (!is_retry && !is_known).then(|| (agent.clone(), *session))
    }
}

pub(super) fn note(batch: &mut EventBatch<'_>, note: &Note) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, note.conversation)?;
    let author = author_of(&note.author);
    match original_note(conversation, note).filter(|_| !mutant!(ForgetRequests)) {
        Some(remark) if remark.body == note.body || conversation.redactions > 0 => {
            return Ok(CommandResult::Nothing);
        }
        Some(_) => {
            return Err(Refusal::RequestIdReused { request_id: note.request_id.clone() });
        }
        None => {}
    }
    match &note.author {
        Actor::Customer => {
            return Err(Refusal::NotAllowed { actor: "customer", action: "add a remark" });
        }
        Actor::Agent { agent, session, .. } => {
            // The leader has checked any other session: see `State::unverified_note_session`.
            let record = batch.state.agents.get(agent);
            if record.is_none_or(|record| record.session.is_some()) {
                check_session(batch.state, agent, *session)?;
            }
            clear_missed_offers(batch, agent);
        }
        Actor::Bot { .. } => check_ownership(batch.state, conversation, &note.author)?,
        Actor::Supervisor { .. } => {}
    }
    check_unsealed(conversation)?;
    check_not_quarantined(conversation)?;
    check_body(&note.body)?;
    let request_id = Some(note.request_id.clone());
    batch.try_push_remark(conversation, author, note.body.clone(), request_id)?;
    Ok(CommandResult::Nothing)
}

pub(super) fn hold(
    batch: &mut EventBatch<'_>,
    action: &OwnerAction,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, action.conversation)?;
    let hash = Fingerprint::new("hold").hash();
    if let Some(done) = cached_result(conversation, &action.by, &action.request_id, hash)? {
        return Ok(done);
    }
    check_not_quarantined(conversation)?;
    check_owner(batch, conversation, action)?;
    conversation.check_room_for_change()?;
    let Phase::Active(active) = &conversation.phase else {
        return Err(wrong_state(conversation));
    };
    // A hold frees the agent's capacity, but they are still on the phone.
    if conversation.is_call() {
        return Err(Refusal::NotAllowed {
            actor: "staff member",
            action: "put a call's conversation on hold; hold the call in the softphone",
        });
    }
    put_on_hold(batch, conversation, active, HoldReason::ByAgent);
    let done = CommandResult::Nothing;
    batch.record_reply(request(conversation, &action.by, &action.request_id, hash), &done)?;
    Ok(done)
}

/// Checks that the caller is the conversation's owner or a supervisor.
fn check_owner(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    action: &OwnerAction,
) -> Result<(), Refusal> {
    match &action.by {
        Actor::Agent { agent, .. } => {
            check_ownership(batch.state, conversation, &action.by)?;
            clear_missed_offers(batch, agent);
            Ok(())
        }
        Actor::Supervisor { .. } => Ok(()),
        Actor::Customer => {
            Err(Refusal::NotAllowed { actor: "customer", action: "act as the owner" })
        }
        Actor::Bot { .. } => Err(Refusal::NotAllowed { actor: "bot", action: "act as the owner" }),
    }
}

/// Puts a conversation on hold and frees its capacity units. The owner and the owner epoch do not
/// change.
pub(super) fn put_on_hold(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    active: &Active,
    reason: HoldReason,
) {
    batch.end_work(conversation);
    batch.push_item(conversation, ItemKind::Held { reason });
    let hold = OnHold {
        agent: active.agent.clone(),
        since: batch.now(),
        reason,
        replied: active.replied,
        first_reply_spent_ms: FirstReplyTimer::of_active(active)
            .spent_ms(&batch.state.meta.leader, batch.now()),
        first_reply_warned: active.first_reply_warned,
        during_call: false,
    };
    batch.set_phase(conversation, Phase::OnHold(hold), conversation.owner_epoch);
    batch.agent_done(conversation, &active.agent, false);
}

pub(super) fn resume(
    batch: &mut EventBatch<'_>,
    action: &OwnerAction,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, action.conversation)?;
    let hash = Fingerprint::new("resume").hash();
    if let Some(done) = cached_result(conversation, &action.by, &action.request_id, hash)? {
        return Ok(done);
    }
    check_not_quarantined(conversation)?;
    check_owner(batch, conversation, action)?;
    conversation.check_room_for_change()?;
    let Phase::OnHold(hold) = &conversation.phase else {
        return Err(wrong_state(conversation));
    };
    resume_on_request(batch, conversation, hold, &action.by)?;
    let done = CommandResult::Owned(Owned {
        conversation: conversation.id,
        owner_epoch: conversation.owner_epoch,
    });
    batch.record_reply(request(conversation, &action.by, &action.request_id, hash), &done)?;
    Ok(done)
}

/// Resumes a conversation because its owner or a supervisor asks for it. For a remote agent, this
/// only requests the capacity.
pub(super) fn resume_on_request(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    hold: &OnHold,
    by: &Actor,
) -> Result<(), Refusal> {
    let state = batch.state;
    if let Some(guest) = state.remote_agent_of(conversation) {
        return request_resume(batch, conversation, guest);
    }
    let name = &hold.agent;
    let agent = batch.pending_agent(name).ok_or(Refusal::AgentNotFound { agent: name.clone() })?;
    let work = state.work_of(conversation);
    let units = match by {
        Actor::Agent { .. } => state.check_can_resume(agent, work)?,
        _ => state.check_can_take_back(agent, &batch.load(name), work)?,
    };
    resume_handling(batch, conversation, hold, units);
    Ok(())
}

/// Gives a conversation on hold back to its local owner, who did not ask for it. If they may not be
/// given work now, requeues it with its age. `load` includes the conversations already resumed in
/// this step.
pub(super) fn resume_or_requeue(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    hold: &OnHold,
    load: &mut Load,
) {
    let (state, agent) = (batch.state, batch.pending_agent(&hold.agent));
    let work = state.work_of(conversation);
    if let Some(units) = agent.and_then(|agent| state.check_can_take_back(agent, load, work).ok()) {
        resume_handling(batch, conversation, hold, units);
        load.take(&conversation.channel, units, conversation.is_behind_live_chats());
    } else {
        let waiting = batch.preference_for(conversation, &hold.agent);
        batch.requeue(conversation, RequeueReason::AgentBusy, waiting);
    }
}

/// Builds the refusal for an agent who cannot take more work, either because of the outsourcer
/// contract limit or because they are at capacity.
pub(super) fn capacity_refusal(state: &State, agent: &AgentId, channel: &ChannelId) -> Refusal {
    let by_contract = state.contract_refusal(agent);
    by_contract.unwrap_or_else(|| no_free_units_refusal(state, agent, channel))
}

/// Builds the refusal for an agent who has too few free capacity units.
pub(super) fn no_free_units_refusal(
    state: &State,
    agent: &AgentId,
    channel: &ChannelId,
) -> Refusal {
    let capacity = state.agents.get(agent);
    let capacity = capacity.map_or(0, |found| found.profile.capacity);
    Refusal::AgentAtCapacity {
        agent: agent.clone(),
        free: capacity.saturating_sub(state.load_of(agent).used),
        needed: state.channel(channel).cost,
    }
}

/// Makes a conversation on hold active again and reserves its owner's capacity units in the same
/// step.
pub(super) fn resume_handling(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    hold: &OnHold,
    units: u32,
) {
    batch.push_item(conversation, ItemKind::Resumed);
    let awaiting_customer = awaits_customer(batch, conversation).then(|| batch.now());
    let active = Active {
        agent: hold.agent.clone(),
        since: batch.now(),
        units,
        replied: hold.replied,
        awaiting_customer,
        first_reply_spent_ms: FirstReplyTimer::of_hold(hold)
            .map_or(hold.first_reply_spent_ms, |timer| {
                timer.spent_ms(&batch.state.meta.leader, batch.now())
            }),
        first_reply_warned: hold.first_reply_warned,
        silence_warned: false,
        lost_handled: false,
    };
    batch.set_phase(conversation, Phase::Active(active), conversation.owner_epoch);
}

/// Returns true if the last message, including any added in this step, is not from the customer.
/// The customer idle timers run only in that case.
pub(super) fn awaits_customer(batch: &EventBatch<'_>, conversation: &Conversation) -> bool {
    let by_us = |item: &Item| Some(item.message()?.author != Author::Customer);
    let mut of_this_step = batch.events.iter().rev();
    let last = of_this_step.find_map(|event| match event {
        Event::ItemAdded { conversation: id, item } if *id == conversation.id => by_us(item),
        _ => None,
    });
    let before = || Some(conversation.last_author()? != Author::Customer);
    last.or_else(before).unwrap_or(false)
}

pub(super) fn finish_wrap_up(
    batch: &mut EventBatch<'_>,
    action: &OwnerAction,
) -> Result<CommandResult, Refusal> {
    if let Some(done) = finish_detached(batch, action)? {
        return Ok(done);
    }
    let conversation = find(batch.state, action.conversation)?;
    let hash = Fingerprint::new("finish").hash();
    if let Some(done) = cached_result(conversation, &action.by, &action.request_id, hash)? {
        return Ok(done);
    }
    let Phase::WrapUp(wrap_up) = &conversation.phase else {
        return Err(wrong_state(conversation));
    };
    match &action.by {
        // Closing already raised the epoch and the owner can no longer change, so checking the
        // session is enough.
        Actor::Agent { agent, session, .. } => {
            check_session_if_known(batch.state, agent, *session)?;
            if *agent != wrap_up.agent {
                return Err(Refusal::NotOwner {
                    agent: agent.clone(),
                    owner: Some(wrap_up.agent.clone()),
                });
            }
            clear_missed_offers(batch, agent);
            let ends_at = wrap_up.since.plus_ms(wrap_up.limit_ms);
            check_may_finish(conversation.id, wrap_up.mode, ends_at, batch.now())?;
        }
        Actor::Supervisor { .. } => {}
        Actor::Customer | Actor::Bot { .. } => {
            return Err(Refusal::NotAllowed { actor: "customer", action: "finish wrap-up" });
        }
    }
    end_wrap_up(batch, conversation);
    let done = CommandResult::Nothing;
    batch.record_final_reply(request(conversation, &action.by, &action.request_id, hash), &done);
    Ok(done)
}

/// Ends wrap-up, which frees the agent's capacity units and starts their idle time.
pub(super) fn end_wrap_up(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    let Phase::WrapUp(wrap_up) = &conversation.phase else {
        return;
    };
    batch.end_work(conversation);
    let closed = Closed {
        at: wrap_up.since,
        how: Ending::Closed,
        by: closed_by(conversation),
        agent: Some(wrap_up.agent.clone()),
        sealed: None,
    };
    batch.set_phase(conversation, Phase::Closed(closed), conversation.owner_epoch);
    batch.count(conversation, CounterDelta::Handled);
    batch.agent_done(conversation, &wrap_up.agent, true);
    batch.push(Event::Ended { conversation: conversation.id, how: Ending::Closed });
}

/// Returns who closed the conversation, according to the transcript.
fn closed_by(conversation: &Conversation) -> Author {
    let mut newest_first = conversation.items.iter().rev();
    let ends = newest_first.find_map(|item| match item.kind {
        ItemKind::Closed { by, .. } => Some(by),
        _ => None,
    });
    ends.unwrap_or(Author::System)
}

pub(super) fn unquarantine(
    batch: &mut EventBatch<'_>,
    unquarantine: &Unquarantine,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, unquarantine.conversation)?;
    let hash = Fingerprint::new("release").text(&unquarantine.reason).hash();
    let actor = Actor::Supervisor { supervisor: unquarantine.supervisor.clone() };
    if let Some(done) = cached_result(conversation, &actor, &unquarantine.request_id, hash)? {
        return Ok(done);
    }
    check_length("reason", unquarantine.reason.len(), supervisor::SUPERVISOR_REASON_BYTES_MAX)?;
    if conversation.quarantined.is_none() || conversation.is_sealed() {
        return Err(wrong_state(conversation));
    }
    supervisor::add_reason_remark(
        batch,
        conversation,
        &unquarantine.supervisor,
        &unquarantine.reason,
    );
    batch.push(Event::Unquarantined { conversation: conversation.id });
    let ordered =
        supervisor::supervisor_order(&unquarantine.supervisor, &unquarantine.reason, None);
    batch.record_decision(conversation, RoutingMethod::Unquarantined, None, ordered);
    let done = CommandResult::Nothing;
    batch.record_reply(request(conversation, &actor, &unquarantine.request_id, hash), &done)?;
    Ok(done)
}
