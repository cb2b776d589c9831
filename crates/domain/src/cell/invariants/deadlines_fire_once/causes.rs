//! Maps events to the timers that they can cancel, and to the timers that must have fired to
//! produce them.
//!
//! Every kind of timer is covered. `deadlines_fire_once` checks whether a timer was due.

use super::super::timers::Armed;
use crate::cell::conversation::Phase;
use crate::cell::deadlines::Timer;
use crate::cell::event::{Event, Warning};
use crate::cell::transcript::HoldReason;
use crate::ids::ConversationId;

/// The effects of one entry on a conversation that are relevant to its timers.
#[derive(Default)]
pub(super) struct Causes {
    /// The timers that fired.
    pub(super) fired: Vec<Armed>,
    moved: bool,
    offer_ended: bool,
    wrote: bool,
    warned: bool,
    presence: bool,
    passes: bool,
    entered: bool,
    widened: bool,
    sealed: bool,
    remembered: bool,
    owner_changed: bool,
    set_aside: bool,
    plan: bool,
}

impl Causes {
    /// Records an event that affects the conversation, its owner or its routing configuration.
    pub(super) fn add(&mut self, event: &Event) {
        match event {
            Event::PhaseChanged { .. } | Event::Opened { .. } => self.moved = true,
            Event::OfferEnded { .. } => self.offer_ended = true,
            Event::ItemAdded { .. } => self.wrote = true,
            Event::Warned { .. } => self.warned = true,
            Event::CustomerPresence { .. } => self.presence = true,
            Event::PassedOver { .. } | Event::PassesLapsed { .. } => self.passes = true,
            Event::QueueEntered { .. } => (self.passes, self.entered) = (true, true),
            Event::Widened { .. } => self.widened = true,
            Event::Sealed { .. } => self.sealed = true,
            Event::Remembered { .. } => self.remembered = true,
            Event::AgentChanged { .. } => self.owner_changed = true,
            Event::Quarantined { .. } | Event::Released { .. } => self.set_aside = true,
            Event::Repinned { .. } | Event::Reclassed { .. } => self.plan = true,
            _ => {}
        }
    }

    /// Returns true if an earlier event in this entry opened the conversation or changed its phase.
    pub(super) fn has_moved(&self) -> bool {
        self.moved
    }
}

/// Returns true if the recorded effects can cancel a timer of this kind.
pub(super) fn clears(causes: &Causes, timer: Timer) -> bool {
    let by_kind = match timer {
        Timer::OfferLapses => causes.offer_ended,
        Timer::FirstReplyReclaim | Timer::FirstReplyWarn => causes.moved || causes.wrote,
        Timer::SilenceHold | Timer::SilenceWarn => causes.moved || causes.wrote,
        Timer::OwnerLost => causes.moved || causes.warned || causes.owner_changed,
        Timer::CustomerGone => causes.moved || causes.presence || causes.wrote,
        Timer::PreferenceEnds => causes.moved,
        Timer::PassEnds => causes.passes || causes.moved,
        Timer::Widens => causes.moved || causes.entered || causes.widened,
        Timer::HoldOver | Timer::WrapUpOver => causes.moved,
        Timer::Seals => causes.sealed || causes.remembered,
    };
    by_kind || causes.set_aside || causes.plan
}

/// Returns the conversation that an event changes and the timers that can produce this event during
/// a tick.
pub(super) fn moved_by(event: &Event) -> Option<(ConversationId, &'static [Timer])> {
    Some(match event {
        Event::Warned {
            conversation,
            warning,
            ..
        } => {
            let by: &[Timer] = match warning {
                Warning::FirstReply => &[Timer::FirstReplyWarn],
                Warning::CustomerSilent => &[Timer::SilenceWarn],
                Warning::OwnerLost => &[Timer::OwnerLost],
            };
            (*conversation, by)
        }
        Event::PassesLapsed { conversation, .. } => (*conversation, &[Timer::PassEnds]),
        Event::Widened { conversation, .. } => (*conversation, &[Timer::Widens]),
        Event::PhaseChanged {
            conversation,
            phase,
            ..
        } => (*conversation, of_phase(phase)?),
        _ => return None,
    })
}

/// Returns the timers that can move a conversation into this phase.
fn of_phase(phase: &Phase) -> Option<&'static [Timer]> {
    Some(match phase {
        Phase::Queued(_) => &[
            Timer::OfferLapses,
            Timer::FirstReplyReclaim,
            Timer::OwnerLost,
            Timer::PreferenceEnds,
        ],
        Phase::OnHold(hold) => match hold.reason {
            HoldReason::AgentLost => &[Timer::OwnerLost],
            _ => &[Timer::SilenceHold],
        },
        Phase::Closed(_) | Phase::WrapUp(_) => {
            &[Timer::CustomerGone, Timer::HoldOver, Timer::WrapUpOver]
        }
        // Matching can make offers during a tick, as in any other entry.
        Phase::Bot | Phase::Offered(_) | Phase::Active(_) => return None,
    })
}

/// Returns the conversation that an event refers to.
pub(super) fn conversation_of(event: &Event) -> Option<ConversationId> {
    match event {
        Event::Opened { conversation } => Some(conversation.id),
        Event::ItemAdded { conversation, .. }
        | Event::PhaseChanged { conversation, .. }
        | Event::QueueEntered { conversation, .. }
        | Event::OfferEnded { conversation, .. }
        | Event::PassedOver { conversation, .. }
        | Event::PassesLapsed { conversation, .. }
        | Event::Widened { conversation, .. }
        | Event::Sealed { conversation, .. }
        | Event::CustomerPresence { conversation, .. }
        | Event::Warned { conversation, .. }
        | Event::Quarantined { conversation, .. }
        | Event::Released { conversation } => Some(*conversation),
        _ => None,
    }
}
