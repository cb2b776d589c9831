//! Decides what a call needs from the ACD, and takes in the results.
//!
//! Invariant: a call ends only after its conversation is closed, or is waiting for a callback.

use kit::{has_ended, owner};
use proto_api::v1::{ErrorReason, Refusal};

use super::routed::{change_agent, is_agent_overdue};
use super::waiting::FIRST_ANNOUNCEMENT_MS;
use super::{Facts, menu};
use crate::stored::{Call, Stage};
use crate::v1::call_event::Kind;
use crate::v1::{CallDirection, CallOutcome};

/// A request to the ACD. Each may be made twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Request {
    /// Opens the call's conversation.
    Open,
    /// Keeps the conversation in its place for a callback.
    KeepWaiting,
    /// Takes the conversation from an agent who is not connected.
    Requeue,
    /// Moves the conversation to this colleague's personal queue.
    Transfer(String),
    /// Closes this conversation of a consultation.
    EndConsultation(String),
    /// Accepts the conversation for this colleague.
    Pick(String),
    /// Closes the conversation in the name of its agent.
    CloseAsAgent,
    /// Closes the conversation in the name of its customer.
    CloseAsCustomer,
}

/// Returns what the call needs next.
pub(crate) fn next(call: &Call, facts: &Facts) -> Option<Request> {
    let conversation = &facts.conversation;
    if call.conversation_id.is_empty() {
        // An earlier attempt may have succeeded, so a caller who has left needs this too.
        return (call.waiting_wall_ms != 0).then_some(Request::Open);
    }
    // The call has just taken over an earlier conversation, which has not been read yet.
    if conversation.conversation_id != call.conversation_id {
        return None;
    }
    let is_open = !has_ended(conversation.state());
    let agent = owner(conversation);
    let handover = call.handover.as_ref().filter(|_| is_open);
    if let Some(handover) = handover.filter(|handover| handover.from_agent == agent) {
        return Some(Request::Transfer(handover.to_agent.clone()));
    }
    if let Some(finished) = call.finished_consultations.first() {
        let is_due = handover.is_none() || facts.now_ms >= call.due_wall_ms;
        return is_due.then(|| Request::EndConsultation(finished.clone()));
    }
    if let Some(handover) = handover {
        // A colleague who is no longer ready gets no offer, but can still pick.
        return agent.is_empty().then(|| Request::Pick(handover.to_agent.clone()));
    }
    if !is_open {
        return None;
    }
    if call.is_callback_owed {
        return (!conversation.asynchronous).then_some(Request::KeepWaiting);
    }
    match call.stage() {
        Stage::Routed => {
            let is_overdue =
                !call.is_cut_off && agent == call.agent && is_agent_overdue(call, facts.now_ms);
            is_overdue.then_some(Request::Requeue)
        }
        Stage::Settling if call.is_continuation && call.answered_wall_ms == 0 => None,
        Stage::Settling | Stage::Forwarded => {
            let is_by_agent = call.outcome() != CallOutcome::HungUp
                || (call.direction() == CallDirection::Outbound && call.answered_wall_ms == 0);
            if is_by_agent && !agent.is_empty() {
                Some(Request::CloseAsAgent)
            } else {
                Some(Request::CloseAsCustomer)
            }
        }
        _ => None,
    }
}

/// Takes in that the call's conversation has opened in `queue`.
pub(crate) fn opened(call: &mut Call, conversation_id: &str, queue: &str, now_ms: u64) {
    conversation_id.clone_into(&mut call.conversation_id);
    call.log(Kind::Queued, queue, now_ms);
    if call.stage() == Stage::Entering {
        call.set_stage(Stage::Routed);
        call.due_wall_ms = now_ms + FIRST_ANNOUNCEMENT_MS;
    }
}

/// Returns true if a refusal of `Open` says that the queue takes no calls now.
pub(crate) fn is_turned_away(refused: &Refusal) -> bool {
    use ErrorReason::{CellFull, QueueClosed, QueueFull, QueuePaused};
    matches!(refused.reason(), QueueClosed | QueuePaused | QueueFull | CellFull)
}

/// Takes in that the ACD has decided against opening the call's conversation.
pub(crate) fn not_opened(call: &mut Call, refused: &Refusal, facts: &Facts) {
    call.waiting_wall_ms = 0;
    if call.stage() != Stage::Entering {
        return;
    }
    if is_turned_away(refused) || call.target.is_empty() {
        menu::turn_away(call, &facts.line, facts.now_ms);
    } else {
        // The queue was removed, or the chat's agent cannot serve it any more.
        call.preferred_agent.clear();
        menu::fall_back(call);
    }
}

/// Takes in that a request other than `Open` has succeeded.
pub(crate) fn done(call: &mut Call, request: &Request, now_ms: u64) {
    match request {
        Request::Requeue => {
            let agent = call.agent.clone();
            call.log(Kind::Requeued, &agent, now_ms);
            change_agent(call, "", now_ms);
        }
        Request::EndConsultation(id) => call.finished_consultations.retain(|other| other != id),
        _ => {}
    }
}
