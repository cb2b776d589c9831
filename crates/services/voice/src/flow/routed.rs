//! Makes the legs of a call follow its conversation.
//!
//! Invariant: only the conversation's agent is connected to the customer.

use kit::owner;

use super::sounds::{custom, custom_or, say, stock};
use super::waiting::FIRST_ANNOUNCEMENT_MS;
use super::{Facts, actions, consultation, finish, waiting};
use crate::stored::leg::Role;
use crate::stored::{Call, Leg, Playback};
use crate::v1::call_event::Kind;
use crate::v1::{CallDirection, CallOutcome};

/// How long an agent has to connect after they have accepted.
pub(super) const JOIN_MS: u64 = 30_000;
/// How long an agent has to connect again.
pub(super) const REJOIN_MS: u64 = 20_000;
/// The stock sound that says that a call is recorded.
const STOCK_ANNOUNCEMENT: &str = "conf-now-recording";

pub(super) fn advance(call: &mut Call, facts: &Facts) {
    follow_owner(call, facts);
    let is_unanswered_outbound =
        call.direction() == CallDirection::Outbound && call.answered_wall_ms == 0;
    if is_unanswered_outbound && (call.agent.is_empty() || is_agent_overdue(call, facts.now_ms)) {
        return finish(call, CallOutcome::AgentNotConnected, facts.now_ms);
    }
    announce_recording(call, facts);
    if call.agent.is_empty() {
        return waiting::advance(call, facts);
    }
    connect_agent(call, facts);
    consultation::advance(call, facts);
}

/// Returns true if the agent has had their time to connect, and is not connected.
pub(super) fn is_agent_overdue(call: &Call, now_ms: u64) -> bool {
    (1..=now_ms).contains(&call.agent_due_wall_ms) && call.connected(Role::Agent).is_none()
}

fn follow_owner(call: &mut Call, facts: &Facts) {
    let now_ms = facts.now_ms;
    call.handover.take_if(|handover| {
        handover.to_agent == owner(&facts.conversation) || now_ms >= handover.due_wall_ms
    });
    let agent = call.agent_in(&facts.conversation).to_owned();
    if agent != call.agent {
        change_agent(call, &agent, now_ms);
    }
    call.legs.retain(|leg| leg.role() != Role::Agent || leg.party == agent);
}

/// Starts over with another agent, or with none.
pub(super) fn change_agent(call: &mut Call, agent: &str, now_ms: u64) {
    consultation::end(call, CallOutcome::EndedByStaff, now_ms);
    call.legs.retain(|leg| leg.role() != Role::Agent || leg.party == agent);
    agent.clone_into(&mut call.agent);
    call.is_held = false;
    call.agent_due_wall_ms = if agent.is_empty() { 0 } else { now_ms + JOIN_MS };
    call.waiting_wall_ms = now_ms;
    call.due_wall_ms = now_ms + FIRST_ANNOUNCEMENT_MS;
}

/// Tells the customer that the call is recorded. They hear all of it before they talk to anyone.
fn announce_recording(call: &mut Call, facts: &Facts) {
    let is_free = call.playback.as_ref().is_none_or(|playback| playback.is_interruptible);
    let is_listening = call.connected(Role::Customer).is_some();
    if facts.is_recorded && !call.is_recording_announced && is_listening && is_free {
        call.playback = None;
        call.is_recording_announced = true;
        say(call, [custom_or(facts.line.recording_prompt.as_ref(), STOCK_ANNOUNCEMENT)]);
        call.log(Kind::RecordingAnnounced, "", facts.now_ms);
    }
}

/// Plays the stock announcement of the recording if the line's own could not be played.
pub(super) fn replace_failed_announcement(call: &mut Call, failed: &Playback, facts: &Facts) {
    let announcement = custom(facts.line.recording_prompt.as_ref());
    if announcement.is_some() && failed.media.last() == announcement.as_ref() {
        say(call, [stock(STOCK_ANNOUNCEMENT)]);
    }
}

fn connect_agent(call: &mut Call, facts: &Facts) {
    let now_ms = facts.now_ms;
    let agent = call.agent.clone();
    let Some(leg) = call.leg(Role::Agent) else {
        if !facts.agent_phone.is_empty() && !is_agent_overdue(call, now_ms) {
            call.dial(Role::Agent, &agent, &facts.agent_phone, now_ms);
        }
        return;
    };
    if !leg.is_up {
        return;
    }
    call.agent_due_wall_ms = 0;
    call.playback.take_if(|playback| playback.is_interruptible);
    if call.leg(Role::Customer).is_none() {
        let number = call.number.clone();
        call.dial(Role::Customer, "", &number, now_ms);
    }
    if call.connected(Role::Customer).is_some() && !is_answer_logged(call) {
        call.log(Kind::Answered, &agent, now_ms);
        if call.answered_wall_ms == 0 {
            call.answered_wall_ms = now_ms;
        }
    }
}

/// Returns true if the events already say that the current agent is connected.
fn is_answer_logged(call: &Call) -> bool {
    let mut events = call.events.iter().rev();
    let latest = events.find(|event| {
        matches!(event.kind(), Kind::Answered | Kind::AgentDisconnected | Kind::Requeued)
    });
    latest.is_some_and(|event| event.kind() == Kind::Answered && event.detail == call.agent)
}

/// Reacts to the end of the agent's leg, which has been removed.
pub(super) fn lose_agent(call: &mut Call, leg: &Leg, outcome: CallOutcome, now_ms: u64) {
    if leg.is_browser() || (leg.is_up && outcome == CallOutcome::Lost) {
        if leg.is_up {
            call.log(Kind::AgentDisconnected, &leg.party, now_ms);
        }
        if call.agent_due_wall_ms == 0 {
            call.agent_due_wall_ms = now_ms + REJOIN_MS;
        }
    } else if !leg.is_up {
        call.agent_due_wall_ms = now_ms;
    } else {
        actions::hang_up(call, now_ms);
    }
}
