//! The legs that copy audio: for recordings, and for supervisors.
//!
//! Invariant: a call is recorded only while the customer talks to an agent, after the announcement.
//! A pause therefore leaves no audio anywhere.

use kit::MINUTE_MS;

use super::Facts;
use crate::stored::leg::Role;
use crate::stored::{Call, Leg, Recording, Stage};

/// The part of a call's name that names its voicemail on Asterisk.
pub(crate) const VOICEMAIL: &str = "voicemail";
/// The length of one part of a recording. Its stereo WAV takes 19 MB.
const PART_MS: u64 = 10 * MINUTE_MS;
/// The delay before a recording that has failed is tried again.
const RETRY_MS: u64 = 5_000;

pub(super) fn advance(call: &mut Call, facts: &Facts) {
    record(call, facts);
    call.legs.retain(|leg| !leg.is_supervisor() || leg.queue == facts.conversation.queue);
    monitor(call, facts.now_ms);
}

fn record(call: &mut Call, facts: &Facts) {
    let now_ms = facts.now_ms;
    let is_wanted = facts.is_recorded
        && call.is_recording_announced
        && !call.is_recording_paused
        && call.is_talking();
    let is_full =
        call.leg(Role::CustomerTap).is_some_and(|tap| now_ms >= tap.added_wall_ms + PART_MS);
    if !is_wanted || is_full {
        stop_recording(call);
    }
    let is_due =
        is_wanted && call.leg(Role::CustomerTap).is_none() && now_ms >= call.recording_wall_ms;
    if let Some(source) = call.connected(Role::Customer).filter(|_| is_due) {
        for role in [Role::CustomerTap, Role::AgentTap] {
            call.add_leg(role, Leg { source, ..Leg::default() }, now_ms);
        }
    }
}

fn stop_recording(call: &mut Call) {
    call.drop_legs(Role::CustomerTap);
    call.drop_legs(Role::AgentTap);
}

/// Ends a part that has lost one of its taps.
pub(super) fn fail_recording(call: &mut Call, now_ms: u64) {
    stop_recording(call);
    call.recording_wall_ms = now_ms + RETRY_MS;
}

/// Gives each supervisor a tap on the agent's leg, which follows transfers and reconnections.
fn monitor(call: &mut Call, now_ms: u64) {
    if call.stage() != Stage::Routed {
        call.legs.retain(|leg| !leg.is_supervisor());
    }
    let agent = call.connected(Role::Agent);
    let supervisors = call.legs.iter().filter(|leg| leg.is_supervisor() && leg.is_up);
    let supervisors = Vec::from_iter(supervisors.map(|leg| leg.serial));
    call.legs.retain(|leg| {
        leg.role() != Role::MonitorTap
            || (Some(leg.source) == agent && supervisors.contains(&leg.partner))
    });
    let Some(source) = agent else {
        return;
    };
    for partner in supervisors {
        if !call.legs.iter().any(|leg| leg.partner == partner) {
            call.add_leg(Role::MonitorTap, Leg { source, partner, ..Leg::default() }, now_ms);
        }
    }
}

/// Returns the voicemail or the part of a recording that a change of a call has ended.
pub(crate) fn finished_recording(before: &Call, after: &Call, now_ms: u64) -> Option<Recording> {
    let recording = |serial: u32, started_wall_ms: u64| Recording {
        id: before.extension(serial),
        call_id: before.id.clone(),
        started_wall_ms,
        due_wall_ms: now_ms,
        ended_wall_ms: now_ms,
        ..Recording::default()
    };
    if before.stage() == Stage::Voicemail && before.recording_wall_ms != 0 {
        let voicemail = recording(0, before.recording_wall_ms);
        let voicemail = Recording { customer_name: before.name(VOICEMAIL), ..voicemail };
        return (after.stage() != Stage::Voicemail).then_some(voicemail);
    }
    let (customer, agent) = (before.leg(Role::CustomerTap)?, before.leg(Role::AgentTap)?);
    let continues = after.legs.iter().any(|leg| leg.serial == customer.serial);
    (!continues).then(|| Recording {
        customer_name: before.name(customer.serial),
        agent_name: before.name(agent.serial),
        ..recording(customer.serial, customer.added_wall_ms)
    })
}
