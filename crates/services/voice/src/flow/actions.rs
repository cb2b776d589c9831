//! What staff can do to a call. An action changes only the record, and the controller follows.

use kit::not_allowed;
use ports::requests::errors::{exhausted, refusal};
use proto_api::v1::{ErrorReason, Refusal};

use super::{consultation, leave};
use crate::stored::leg::Role;
use crate::stored::{Call, Consultation, Leg, Stage};
use crate::v1::CallOutcome;
use crate::v1::call_event::Kind;

/// Maximum number of supervisors on one call.
const SUPERVISORS_MAX: usize = 4;

fn wrong_state(message: &str) -> Refusal {
    refusal(ErrorReason::WrongState, message)
}

/// Checks that staff can take part in the call now.
pub(crate) fn check_reachable(call: &Call) -> Result<(), Refusal> {
    match call.stage() {
        Stage::Routed if call.is_cut_off => {
            Err(wrong_state("the call was cut off; call the customer back"))
        }
        Stage::Routed => Ok(()),
        _ => Err(wrong_state("the customer is no longer waiting or talking")),
    }
}

/// Checks that the agent can put the customer on hold.
fn check_answered(call: &Call) -> Result<(), Refusal> {
    check_reachable(call)?;
    match call.connected(Role::Customer) {
        Some(_) => Ok(()),
        None => Err(wrong_state("the customer has not answered yet")),
    }
}

/// Adds a browser's leg, in place of that party's earlier one.
pub(crate) fn join(call: &mut Call, leg: Leg) -> Result<(), Refusal> {
    check_reachable(call)?;
    if leg.is_supervisor() {
        call.legs.retain(|other| !other.is_supervisor() || other.party != leg.party);
        if call.legs.iter().filter(|other| other.is_supervisor()).count() >= SUPERVISORS_MAX {
            return Err(exhausted("supervisors on one call", SUPERVISORS_MAX));
        }
    } else {
        call.drop_legs(leg.role());
    }
    call.legs.push(leg);
    Ok(())
}

/// Ends a participant's own leg. On a phone, that is the same as hanging up.
pub(crate) fn disconnect(call: &mut Call, leg: &Leg, now_ms: u64) {
    if leg.role() == Role::Agent && !leg.is_browser() {
        return hang_up(call, now_ms);
    }
    leave(call, leg, CallOutcome::HungUp, now_ms);
}

/// Makes the controller end the call. As on a PBX, hanging up while a third party is connected
/// completes the transfer instead.
pub(crate) fn hang_up(call: &mut Call, now_ms: u64) {
    if call.consultation.is_some() && call.connected(Role::ThirdParty).is_some() {
        consultation::complete(call, now_ms);
    } else if call.stage() == Stage::Routed {
        call.set_outcome(CallOutcome::EndedByStaff);
    }
}

pub(crate) fn set_held(call: &mut Call, is_held: bool, now_ms: u64) -> Result<(), Refusal> {
    check_answered(call)?;
    if !is_held {
        consultation::end(call, CallOutcome::EndedByStaff, now_ms);
    }
    if call.is_held != is_held {
        call.is_held = is_held;
        call.log(if is_held { Kind::Held } else { Kind::Resumed }, "", now_ms);
    }
    Ok(())
}

pub(crate) fn set_paused(call: &mut Call, is_paused: bool, now_ms: u64) -> Result<(), Refusal> {
    check_reachable(call)?;
    if !call.is_recording_announced {
        return Err(not_allowed("the call is not recorded"));
    }
    if call.is_recording_paused != is_paused {
        call.is_recording_paused = is_paused;
        call.log(
            if is_paused { Kind::RecordingPaused } else { Kind::RecordingResumed },
            "",
            now_ms,
        );
    }
    Ok(())
}

/// Checks that a consultation can begin.
pub(crate) fn check_consultable(call: &Call) -> Result<(), Refusal> {
    check_answered(call)?;
    let is_busy = call.consultation.is_some() || call.handover.is_some();
    if is_busy || !call.finished_consultations.is_empty() {
        return Err(wrong_state("another consultation or transfer is in progress"));
    }
    Ok(())
}

pub(crate) fn consult(call: &mut Call, party: Consultation, now_ms: u64) -> Result<(), Refusal> {
    check_consultable(call)?;
    consultation::begin(call, party, now_ms);
    Ok(())
}

pub(crate) fn complete_transfer(call: &mut Call, now_ms: u64) -> Result<(), Refusal> {
    check_answered(call)?;
    if call.consultation.is_none() || call.connected(Role::ThirdParty).is_none() {
        return Err(wrong_state("the consulted party has not answered, or has left"));
    }
    consultation::complete(call, now_ms);
    Ok(())
}
