//! Encodes cross-cell routing events for the hash chain.
//!
//! Every field that affects the state is written. All other events are in the parent module.

use ::pb::store::v1::{self as pb, applied_event::Kind};
use domain::cell::across::SlotEnd;
use domain::cell::command::Settle;
use domain::cell::event::Event;
use domain::ids::OfferId;

use crate::cell::across::{in_line_to_wire, settle_to_wire, slot_to_wire};
use crate::cell::receipts::choice_to_wire;
use crate::ids::{conversation_to_wire as id, offer_to_wire};

pub(super) fn of_claim(event: &Event) -> Option<Kind> {
    Some(match event {
        Event::ClaimStarted {
            offer,
            conversation,
            only,
            in_line,
            choice,
        } => Kind::ClaimStarted(pb::ClaimWanted {
            offer: Some(offer_to_wire(*offer)),
            conversation: Some(id(*conversation)),
            only: only.as_ref().map(ToString::to_string),
            in_line: *in_line,
            choice: choice.as_deref().map(choice_to_wire),
        }),
        Event::ClaimHeld {
            offer,
            conversation,
            agent,
            session,
        } => Kind::ClaimHeld(pb::ClaimTaken {
            offer: Some(offer_to_wire(*offer)),
            conversation: Some(id(*conversation)),
            agent: agent.to_string(),
            session: session.0,
        }),
        Event::ClaimEnded { offer, end } => Kind::ClaimEnded(ended(*offer, *end)),
        Event::ClaimSettled { offer } => Kind::ClaimSettled(offer_to_wire(*offer)),
        Event::SlotAnswered {
            offer,
            settled_below,
            slot,
        } => Kind::SlotAnswered(pb::SlotAnswer {
            offer: Some(offer_to_wire(*offer)),
            settled_below: *settled_below,
            slot: slot.as_ref().map(|slot| slot_to_wire(offer.n, slot)),
        }),
        Event::ClaimInLine {
            offer,
            settled_below,
            place,
        } => Kind::ClaimInLine(pb::ClaimPlaced {
            offer: Some(offer_to_wire(*offer)),
            settled_below: *settled_below,
            place: Some(in_line_to_wire((&offer.n, place))),
        }),
        Event::SlotFreed { offer, end } => Kind::SlotFreed(ended(*offer, *end)),
        _ => return None,
    })
}

fn ended(offer: OfferId, end: SlotEnd) -> pb::Settle {
    settle_to_wire(Settle { offer, end })
}
