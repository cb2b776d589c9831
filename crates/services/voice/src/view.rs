//! Describes a call to a staff user.

use kit::owner;
use proto_api::v1::{ConversationSummary, Principal};

use crate::stored::leg::Role;
use crate::stored::{Call, Leg, Stage};
use crate::v1;
use crate::v1::participation::Role as Part;
use crate::v1::{CallState, RecordingState};

/// A call with the conversations that decide who takes part in it.
pub(crate) struct View<'a> {
    pub(crate) call: &'a Call,
    pub(crate) conversation: &'a ConversationSummary,
    /// The conversation of the consulted colleague, if it has been read.
    pub(crate) consultation: Option<&'a ConversationSummary>,
}

impl<'a> View<'a> {
    pub(crate) fn state(&self) -> CallState {
        let call = self.call;
        match call.stage() {
            Stage::Goodbye | Stage::Settling | Stage::Ended => CallState::Ended,
            _ if call.is_cut_off => CallState::CutOff,
            Stage::Unspecified | Stage::Menu => CallState::Menu,
            Stage::Entering => CallState::Waiting,
            Stage::Voicemail => CallState::Voicemail,
            Stage::Forwarded => CallState::Forwarded,
            Stage::Routed if call.agent_in(self.conversation).is_empty() => CallState::Waiting,
            Stage::Routed => match call.leg(Role::Customer) {
                Some(customer) if !customer.is_up => CallState::Ringing,
                Some(_) if call.connected(Role::Agent).is_some() => CallState::Talking,
                _ => CallState::Connecting,
            },
        }
    }

    pub(crate) fn recording(&self) -> RecordingState {
        match self.call.leg(Role::CustomerTap) {
            Some(_) => RecordingState::On,
            None if self.call.is_recording_paused && !self.call.is_over() => RecordingState::Paused,
            None => RecordingState::Unspecified,
        }
    }

    /// Returns a user's part in the call, with their leg if they have one.
    pub(crate) fn part_of(&self, user: &Principal) -> Option<(Part, Option<&'a Leg>)> {
        let call = self.call;
        if call.stage() != Stage::Routed {
            return None;
        }
        let is_user = |agent: &str| !agent.is_empty() && agent == user.agent;
        let own = |role| call.leg(role).filter(|leg| leg.party == user.agent);
        if is_user(call.agent_in(self.conversation)) {
            // An agent who cannot join has a callback before them, and not a call.
            let leg = own(Role::Agent);
            return (leg.is_some() || !call.is_cut_off).then_some((Part::Agent, leg));
        }
        if let Some((consultation, offer)) = call.consultation.as_ref().zip(self.consultation)
            && consultation.conversation_id == offer.conversation_id
            && is_user(&consultation.agent)
            && is_user(owner(offer))
        {
            return Some((Part::Consulted, own(Role::ThirdParty)));
        }
        let leg = call.legs.iter().find(|leg| leg.is_supervisor() && leg.party == user.name)?;
        let part = if leg.role() == Role::Whisperer { Part::Whispering } else { Part::Listening };
        Some((part, Some(leg)))
    }

    /// `has_phone` is true if the user takes calls on a phone.
    pub(crate) fn describe(&self, user: &Principal, has_phone: bool) -> v1::Call {
        let call = self.call;
        let participation = self.part_of(user).map(|(part, leg)| v1::Participation {
            role: part.into(),
            leg: leg.map_or(0, |leg| leg.serial),
            on_phone: leg.map_or(has_phone, |leg| !leg.is_browser()),
            connected: leg.is_some_and(|leg| leg.is_up) && !call.is_cut_off,
        });
        let consultation = call.consultation.as_ref().map(|consultation| v1::Consultation {
            agent: consultation.agent.clone(),
            number: consultation.number.clone(),
            connected: call.connected(Role::ThirdParty).is_some(),
            conversation_id: consultation.conversation_id.clone(),
        });
        let state = self.state();
        v1::Call {
            call_id: call.id.clone(),
            conversation_id: call.conversation_id.clone(),
            direction: call.direction,
            state: state.into(),
            account: call.account.clone(),
            number: call.number.clone(),
            started_wall_ms: call.started_wall_ms,
            answered_wall_ms: call.answered_wall_ms,
            ended_wall_ms: call.ended_wall_ms,
            outcome: if state == CallState::Ended { call.outcome } else { 0 },
            held: call.is_held,
            recording: self.recording().into(),
            consultation,
            choices: call.choices.clone(),
            events: call.events.clone(),
            participation,
            source_conversation_id: call.source_conversation_id.clone(),
            source_ticket_id: call.source_ticket_id.clone(),
            callback_owed: call.is_callback_owed,
        }
    }
}
