//! Property test helper that determines which kinds of deadline a tick fired.
//!
//! It uses only the previous state and the emitted events, so it is independent of the deadline
//! index. The `deadlines` module computes when a deadline is due.

use acd::conversation::transcript::{HoldReason, ItemKind, RequeueReason};
use acd::conversation::{Ending, Exclusivity, Phase};
use acd::event::{Event, Warning};
use acd::state::queue_stats::OfferOutcome;
use acd::{Applied, State};
use types::ids::CellTime;

/// The names of all kinds of deadline.
pub(super) const DEADLINE_KINDS: [&str; 13] = [
    "offer expiry",
    "first-reply warning",
    "first-reply timeout",
    "owner lost",
    "customer idle warning",
    "customer idle hold",
    "abandon timeout",
    "end of agent preference",
    "end of agent exclusion",
    "hold timeout",
    "wrap-up timeout",
    "conversation sealing",
    "end of agent backoff",
];

/// Returns the kinds of deadline that fired in this tick.
pub(super) fn fired_kinds(before: &State, applied: &Applied) -> Vec<&'static str> {
    applied.events.iter().filter_map(|event| kind(before, event)).collect()
}

fn kind(before: &State, event: &Event) -> Option<&'static str> {
    Some(match event {
        Event::OfferEnded { outcome: OfferOutcome::Expired, .. } => "offer expiry",
        Event::Warned { warning, .. } => match warning {
            Warning::FirstReply => "first-reply warning",
            Warning::CustomerSilent => "customer idle warning",
            Warning::OwnerLost => "owner lost",
        },
        Event::ItemAdded { item, .. } => return kind_from_item(&item.kind),
        Event::Ended { how: Ending::Abandoned { .. }, .. } => "abandon timeout",
        Event::Ended { how: Ending::HoldTimedOut, .. } => "hold timeout",
        Event::SkipsExpired { .. } => "end of agent exclusion",
        Event::Sealed { .. } => "conversation sealing",
        Event::PhaseChanged { conversation, phase, .. } => {
            let was = &before.conversation(*conversation)?.phase;
            return kind_from_phase_change(was, phase);
        }
        Event::AgentChanged { agent } => {
            let was = before.agent(&agent.name)?;
            let ended = was.backoffs.iter().any(|backoff| {
                let now = agent.backoff(&backoff.channel).map(|now| now.until);
                backoff.until > CellTime(0) && now == Some(CellTime(0))
            });
            return ended.then_some("end of agent backoff");
        }
        _ => return None,
    })
}

fn kind_from_item(kind: &ItemKind) -> Option<&'static str> {
    match kind {
        ItemKind::Requeued { reason: RequeueReason::NoFirstReply } => Some("first-reply timeout"),
        ItemKind::Requeued { reason: RequeueReason::AgentLost }
        | ItemKind::Held { reason: HoldReason::AgentLost } => Some("owner lost"),
        ItemKind::Held { reason: HoldReason::CustomerSilent } => Some("customer idle hold"),
        _ => None,
    }
}

fn kind_from_phase_change(was: &Phase, is: &Phase) -> Option<&'static str> {
    match (was, is) {
        (Phase::WrapUp(_), Phase::Closed(_)) => Some("wrap-up timeout"),
        (Phase::Queued(was), Phase::Queued(is))
            if matches!(was.exclusivity, Exclusivity::For { .. })
                && is.exclusivity == Exclusivity::No =>
        {
            Some("end of agent preference")
        }
        _ => None,
    }
}
