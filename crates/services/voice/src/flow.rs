//! The pure rules of a call: what follows from the state of its channels and its conversation.
//!
//! Invariant: the rules look at state, and not at changes. Running them again on the same facts
//! changes nothing, so a new leader needs no handover. Only the caller's keys are events.

pub(crate) mod actions;
mod consultation;
mod menu;
pub(crate) mod requests;
mod routed;
mod sounds;
mod taps;
mod waiting;

use std::collections::BTreeMap;

use kit::{HOUR_MS, has_ended};
use proto_api::v1::ConversationSummary;

use crate::stored::leg::Role;
use crate::stored::{Call, Leg, Stage};
use crate::v1::call_event::Kind;
use crate::v1::{CallDirection, CallOutcome, Line};

pub(crate) use sounds::STORED_AUDIO;
pub(crate) use taps::{VOICEMAIL, finished_recording};

/// The longest call. It bounds what a forgotten or fraudulent call can cost.
const DURATION_MS_MAX: u64 = 4 * HOUR_MS;
/// How long a call that cannot become a callback survives while its Asterisk does not answer.
const OUTAGE_MS_MAX: u64 = 30_000;
/// How long a leg's channel may take to appear.
const APPEARANCE_MS: u64 = 15_000;

/// What Asterisk says about a leg.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChannelState {
    /// The channel has not appeared yet.
    Absent,
    /// It has not been answered, or no audio has arrived from its browser yet.
    Ringing,
    Up,
    Gone(CallOutcome),
}

/// Everything that the rules need besides the call.
#[derive(Debug, Clone, Default)]
pub(crate) struct Facts {
    pub(crate) now_ms: u64,
    pub(crate) line: Line,
    /// Whether the line is within its opening hours.
    pub(crate) is_open: bool,
    /// The audio that announces an incident.
    pub(crate) incident_audio: Option<String>,
    /// The call's conversation. It has default values while there is none.
    pub(crate) conversation: ConversationSummary,
    /// The conversation of a consulted colleague.
    pub(crate) consultation: ConversationSummary,
    /// The caller's conversation that waits for a callback, if they call again.
    pub(crate) earlier_conversation_id: Option<String>,
    /// True if a later call has taken over the conversation of one that was cut off.
    pub(crate) is_superseded: bool,
    /// Whether the calls of the conversation's queue are recorded.
    pub(crate) is_recorded: bool,
    /// The number on which the agent takes calls. Empty for the browser.
    pub(crate) agent_phone: String,
    /// The same for a consulted colleague.
    pub(crate) colleague_phone: String,
    /// The channels, by the number of their leg.
    pub(crate) channels: BTreeMap<u32, ChannelState>,
    /// The keys that the customer has pressed since the last run.
    pub(crate) keys: String,
    pub(crate) is_playback_over: bool,
    /// True if the playback ended with stored audio that Asterisk could not play.
    pub(crate) has_playback_failed: bool,
    pub(crate) is_voicemail_over: bool,
}

/// Advances a call whose Asterisk answers.
pub(crate) fn advance(call: &mut Call, facts: &Facts) {
    if call.is_cut_off {
        reconnect(call, facts);
    }
    follow_channels(call, facts);
    end_if_due(call, facts);
    if let Some(over) = call.playback.take_if(|_| facts.is_playback_over)
        && facts.has_playback_failed
    {
        routed::replace_failed_announcement(call, &over, facts);
    }
    match call.stage() {
        Stage::Unspecified => menu::begin(call, facts),
        Stage::Menu => menu::advance(call, facts),
        Stage::Routed => routed::advance(call, facts),
        _ => {}
    }
    if call.playback.is_none() {
        act_after_playback(call, facts);
    }
    taps::advance(call, facts);
}

/// Advances a call whose Asterisk does not answer. The call may still exist, so it is kept if there
/// is anything to come back to.
pub(crate) fn cut_off(call: &mut Call, facts: &Facts) {
    end_if_due(call, facts);
    if facts.is_superseded {
        finish(call, CallOutcome::Lost, facts.now_ms);
    }
    if call.is_over() {
        return;
    }
    if !call.is_cut_off {
        call.is_cut_off = true;
        call.log(Kind::CutOff, "", facts.now_ms);
        consultation::end(call, CallOutcome::Lost, facts.now_ms);
    }
    call.is_callback_owed |= expects_callback(call);
    // These would keep an agent, a place in a queue or a voicemail waiting.
    let is_in_the_way = match call.stage() {
        Stage::Routed => !expects_callback(call),
        stage => matches!(stage, Stage::Voicemail | Stage::Goodbye),
    };
    let since = call.events.iter().rfind(|event| event.kind() == Kind::CutOff);
    if is_in_the_way && since.is_none_or(|event| facts.now_ms >= event.wall_ms + OUTAGE_MS_MAX) {
        finish(call, CallOutcome::Lost, facts.now_ms);
    }
}

/// Returns true if the customer must be called back when their call is lost.
fn expects_callback(call: &Call) -> bool {
    let was_in_touch = call.direction() == CallDirection::Inbound || call.answered_wall_ms != 0;
    let is_waiting_or_talking = match call.stage() {
        Stage::Entering => call.waiting_wall_ms != 0,
        stage => stage == Stage::Routed,
    };
    is_waiting_or_talking && was_in_touch && !call.number.is_empty()
}

/// Continues a call that was cut off, if its customer is still there.
fn reconnect(call: &mut Call, facts: &Facts) {
    let customer = call.leg(Role::Customer).and_then(|leg| facts.channels.get(&leg.serial));
    if facts.is_superseded || !matches!(customer, Some(ChannelState::Up | ChannelState::Ringing)) {
        return finish(call, CallOutcome::Lost, facts.now_ms);
    }
    call.is_cut_off = false;
    call.is_callback_owed &= call.stage() != Stage::Routed;
    if !call.agent.is_empty() {
        call.agent_due_wall_ms = facts.now_ms + routed::JOIN_MS;
    }
    call.log(Kind::Reconnected, "", facts.now_ms);
}

/// Ends a call that a person has ended, or that has lasted too long.
fn end_if_due(call: &mut Call, facts: &Facts) {
    let now_ms = facts.now_ms;
    if matches!(call.outcome(), CallOutcome::EndedByStaff | CallOutcome::HungUp) {
        finish(call, call.outcome(), now_ms);
    } else if call.stage() == Stage::Routed && has_ended(facts.conversation.state()) {
        finish(call, CallOutcome::EndedByStaff, now_ms);
    } else if now_ms >= call.started_wall_ms + DURATION_MS_MAX {
        let outcome = if call.is_cut_off { CallOutcome::Lost } else { CallOutcome::EndedBySystem };
        finish(call, outcome, now_ms);
    }
}

/// Ends the audio of a call. An outcome that the call already has, such as a callback, stays.
pub(crate) fn finish(call: &mut Call, outcome: CallOutcome, now_ms: u64) {
    if call.is_over() {
        return;
    }
    if call.outcome() == CallOutcome::Unspecified {
        call.set_outcome(outcome);
    }
    call.is_callback_owed |= call.outcome() == CallOutcome::Lost && expects_callback(call);
    consultation::release(call);
    call.set_stage(Stage::Settling);
    call.ended_wall_ms = now_ms;
    call.legs.clear();
    call.playback = None;
    call.handover = None;
    call.is_held = false;
    call.input.clear();
}

/// Takes over the state of the channels, and reacts to those that are gone.
fn follow_channels(call: &mut Call, facts: &Facts) {
    let mut gone = Vec::new();
    for leg in &mut call.legs {
        match facts.channels.get(&leg.serial).copied().unwrap_or(ChannelState::Absent) {
            ChannelState::Absent if facts.now_ms < leg.added_wall_ms + APPEARANCE_MS => {}
            ChannelState::Absent => gone.push((leg.clone(), CallOutcome::Failed)),
            ChannelState::Gone(outcome) => gone.push((leg.clone(), outcome)),
            state => {
                leg.exists = true;
                leg.is_up |= state == ChannelState::Up;
            }
        }
    }
    // If the customer has left, it does not matter who else has.
    gone.sort_by_key(|(leg, _)| leg.role() != Role::Customer);
    for (leg, outcome) in gone {
        if call.legs.contains(&leg) {
            leave(call, &leg, outcome, facts.now_ms);
        }
    }
}

/// Removes a leg whose party has left or was not reached.
fn leave(call: &mut Call, leg: &Leg, outcome: CallOutcome, now_ms: u64) {
    call.legs.retain(|other| other.serial != leg.serial);
    match leg.role() {
        Role::Customer => finish(call, outcome, now_ms),
        Role::Agent => routed::lose_agent(call, leg, outcome, now_ms),
        Role::ThirdParty if leg.is_browser() => consultation::await_rejoin(call, now_ms),
        Role::ThirdParty if call.stage() != Stage::Forwarded => {
            consultation::end(call, outcome, now_ms);
        }
        Role::ThirdParty if leg.is_up => finish(call, CallOutcome::HungUp, now_ms),
        Role::ThirdParty => {
            call.log_outcome(Kind::ThirdPartyLeft, &leg.number, outcome, now_ms);
            menu::fall_back(call);
        }
        Role::CustomerTap | Role::AgentTap => taps::fail_recording(call, now_ms),
        // Without its tap, a supervisor would hear nothing and not know why.
        Role::MonitorTap if call.legs.iter().any(|other| other.serial == leg.source) => {
            call.legs.retain(|other| other.serial != leg.partner);
        }
        Role::MonitorTap | Role::Listener | Role::Whisperer | Role::Unspecified => {}
    }
}

/// Does what a stage has been announcing.
fn act_after_playback(call: &mut Call, facts: &Facts) {
    let now_ms = facts.now_ms;
    match call.stage() {
        Stage::Entering
            if call.waiting_wall_ms == 0 && call.connected(Role::Customer).is_some() =>
        {
            call.waiting_wall_ms = now_ms;
            if let Some(earlier) = &facts.earlier_conversation_id {
                menu::take_earlier_place(call, earlier, now_ms);
            }
        }
        Stage::Voicemail if call.recording_wall_ms == 0 => menu::invite_voicemail(call, facts),
        Stage::Voicemail if facts.is_voicemail_over => {
            sounds::say(call, [sounds::stock("auth-thankyou")]);
            menu::say_goodbye(call, CallOutcome::Voicemail);
        }
        Stage::Forwarded if call.leg(Role::ThirdParty).is_none() => {
            let number = call.target.clone();
            call.dial(Role::ThirdParty, "", &number, now_ms);
        }
        Stage::Goodbye => finish(call, CallOutcome::EndedBySystem, now_ms),
        _ => {}
    }
}

/// Returns the earliest of the call's deadlines that is after `now_ms`.
pub(crate) fn next_due_ms(call: &Call, now_ms: u64) -> Option<u64> {
    let consultation = call.consultation.as_ref().map(|consultation| consultation.due_wall_ms);
    let deadlines = [call.due_wall_ms, call.agent_due_wall_ms].into_iter().chain(consultation);
    deadlines.filter(|due_ms| *due_ms > now_ms).min()
}
