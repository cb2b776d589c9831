//! An agent's talk with a colleague or an outside number, and the transfer that can follow.
//!
//! A colleague is reserved by a conversation of their own, which is offered like any call.

use kit::{has_ended, owner};
use proto_api::v1::ConversationState;

use super::Facts;
use super::routed::REJOIN_MS;
use crate::stored::leg::Role;
use crate::stored::{Call, Consultation, Handover, Stage};
use crate::v1::CallOutcome;
use crate::v1::call_event::Kind;

/// How long a third party has to answer. A colleague must accept the offer and connect.
const ANSWER_MS: u64 = 60_000;
/// How long the colleague keeps the audio without the conversation.
const HANDOVER_MS: u64 = 15_000;
/// How long the colleague stays reserved after a transfer, so that the call reaches their cell before
/// other work does.
const RELEASE_DELAY_MS: u64 = 1_000;

fn party(consultation: &Consultation) -> &str {
    if consultation.agent.is_empty() { &consultation.number } else { &consultation.agent }
}

/// Holds the customer, and calls the third party.
pub(super) fn begin(call: &mut Call, consultation: Consultation, now_ms: u64) {
    call.is_held = true;
    call.log(Kind::Consulted, party(&consultation), now_ms);
    if !consultation.number.is_empty() {
        call.dial(Role::ThirdParty, "", &consultation.number, now_ms);
    }
    call.consultation = Some(Consultation { due_wall_ms: now_ms + ANSWER_MS, ..consultation });
}

pub(super) fn advance(call: &mut Call, facts: &Facts) {
    let now_ms = facts.now_ms;
    let is_connected = call.connected(Role::ThirdParty).is_some();
    let Some(consultation) = &mut call.consultation else {
        return;
    };
    if is_connected && consultation.is_blind {
        return complete(call, now_ms);
    }
    if !is_connected && now_ms >= consultation.due_wall_ms {
        return end(call, CallOutcome::NoAnswer, now_ms);
    }
    if consultation.agent.is_empty() {
        return;
    }
    let offer = &facts.consultation;
    let colleague = consultation.agent.clone();
    if has_ended(offer.state()) {
        let outcome = if is_connected { CallOutcome::HungUp } else { CallOutcome::NoAnswer };
        end(call, outcome, now_ms);
    } else if offer.agent != colleague && (consultation.was_offered || !offer.agent.is_empty()) {
        end(call, CallOutcome::Busy, now_ms);
    } else if offer.state() != ConversationState::Queued {
        consultation.was_offered = true;
        let takes_phone = owner(offer) == colleague && !facts.colleague_phone.is_empty();
        if takes_phone && call.leg(Role::ThirdParty).is_none() {
            call.dial(Role::ThirdParty, &colleague, &facts.colleague_phone, now_ms);
        }
    }
}

/// Gives a colleague whose browser has left the time to join again.
pub(super) fn await_rejoin(call: &mut Call, now_ms: u64) {
    if let Some(consultation) = &mut call.consultation {
        consultation.due_wall_ms = now_ms + REJOIN_MS;
    }
}

/// Removes the consultation, and lets its colleague go.
pub(super) fn release(call: &mut Call) -> Option<Consultation> {
    let consultation = call.consultation.take()?;
    if !consultation.conversation_id.is_empty() {
        call.finished_consultations.push(consultation.conversation_id.clone());
    }
    Some(consultation)
}

/// Ends the consultation, if there is one. The customer stays on hold until the agent is ready.
pub(super) fn end(call: &mut Call, outcome: CallOutcome, now_ms: u64) {
    if let Some(consultation) = release(call) {
        call.drop_legs(Role::ThirdParty);
        call.log_outcome(Kind::ThirdPartyLeft, party(&consultation), outcome, now_ms);
    }
}

/// Connects the customer to the third party, in place of the agent.
pub(super) fn complete(call: &mut Call, now_ms: u64) {
    let Some(consultation) = release(call) else {
        return;
    };
    call.log(Kind::Transferred, party(&consultation), now_ms);
    call.drop_legs(Role::Agent);
    call.is_held = false;
    call.agent_due_wall_ms = 0;
    let from_agent = std::mem::replace(&mut call.agent, consultation.agent.clone());
    if consultation.agent.is_empty() {
        return call.set_stage(Stage::Forwarded);
    }
    for leg in call.legs.iter_mut().filter(|leg| leg.role() == Role::ThirdParty) {
        leg.set_role(Role::Agent);
    }
    call.due_wall_ms = now_ms + RELEASE_DELAY_MS;
    let due_wall_ms = now_ms + HANDOVER_MS;
    call.handover = Some(Handover { from_agent, to_agent: consultation.agent, due_wall_ms });
}
