//! Encodes cross-cell routing events for the hash chain.
//!
//! Every field that affects the state is written. All other events are in the parent module.

use acd::command::ReleaseReservation;
use acd::cross_cell::ReservationOutcome;
use acd::event::Event;
use proto_internal::store::v1::{self as pb, applied_event::Kind};
use types::ids::OfferId;

use crate::cell::cross_cell::{
    queued_request_to_wire, release_reservation_to_wire, reservation_to_wire,
};
use crate::cell::routing_decision::cell_selection_to_wire;
use crate::ids::{conversation_to_wire as id, offer_to_wire};

pub(super) fn cross_cell_event(event: &Event) -> Option<Kind> {
    Some(match event {
        Event::RemoteRequestStarted {
            offer,
            conversation,
            only_agent,
            queued,
            selection,
        } => Kind::ClaimStarted(pb::ClaimWanted {
            offer: Some(offer_to_wire(*offer)),
            conversation: Some(id(*conversation)),
            only: only_agent.as_ref().map(ToString::to_string),
            in_line: *queued,
            choice: selection.as_deref().map(cell_selection_to_wire),
        }),
        Event::RemoteAgentReserved {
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
        Event::RemoteRequestEnded { offer, outcome } => Kind::ClaimEnded(ended(*offer, *outcome)),
        Event::RemoteRequestReleased { offer } => Kind::ClaimSettled(offer_to_wire(*offer)),
        Event::ReservationAnswered {
            offer,
            released_below,
            reservation,
        } => Kind::SlotAnswered(pb::SlotAnswer {
            offer: Some(offer_to_wire(*offer)),
            settled_below: *released_below,
            slot: reservation
                .as_ref()
                .map(|reservation| reservation_to_wire(offer.n, reservation)),
        }),
        Event::RemoteRequestQueued {
            offer,
            released_below,
            request,
        } => Kind::ClaimInLine(pb::ClaimPlaced {
            offer: Some(offer_to_wire(*offer)),
            settled_below: *released_below,
            place: Some(queued_request_to_wire((&offer.n, request))),
        }),
        Event::ReservationReleased { offer, outcome } => Kind::SlotFreed(ended(*offer, *outcome)),
        _ => return None,
    })
}

fn ended(offer: OfferId, outcome: ReservationOutcome) -> pb::ReleaseReservation {
    release_reservation_to_wire(ReleaseReservation { offer, outcome })
}
