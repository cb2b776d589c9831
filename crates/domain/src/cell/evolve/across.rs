//! Applies events to remote agent requests and reservations, and keeps both consistent with their
//! conversations.
//!
//! Invariants: a conversation uses a remote agent's capacity exactly while its request is in the
//! `Held` stage. When a conversation no longer needs or has that agent, for any reason, the
//! reservation is released. Messages from other cells are validated in `decide::cross_cell`.

use mutants::{Mutant, planted};

use crate::cell::across::{Claim, Guest, InLine, Slot, SlotEnd, SlotsFor, Stage};
use crate::cell::conversation::{Ending, Phase};
use crate::cell::event::Event;
use crate::cell::state::State;
use crate::ids::{CellId, ConversationId, LogIndex, OfferId};

impl State {
    pub(super) fn evolve_across(&mut self, event: &Event) {
        match event {
            Event::ClaimStarted {
                offer,
                conversation,
                only,
                in_line,
                choice,
            } => {
                let stage = Stage::Asked {
                    only: only.clone(),
                    in_line: *in_line,
                    choice: choice.clone(),
                };
                self.start_claim(*offer, conversation.index, stage);
            }
            Event::ClaimHeld {
                offer,
                conversation,
                agent,
                session,
            } => {
                let guest = Guest {
                    cell: offer.agent_cell,
                    agent: agent.clone(),
                    session: *session,
                    claim: Some(offer.n),
                };
                self.set_stage(*offer, Stage::Held);
                self.across_mut().guests.insert(conversation.index, guest);
            }
            Event::ClaimEnded { offer, end } => self.end_claim(*offer, *end),
            Event::ClaimSettled { offer } => self.forget_claim(*offer),
            Event::SlotAnswered {
                offer,
                settled_below,
                slot,
            } => self.answer_slot(*offer, *settled_below, slot.as_deref()),
            Event::ClaimInLine {
                offer,
                settled_below,
                place,
            } => self.enter_line(*offer, *settled_below, place),
            Event::SlotFreed { offer, .. } => self.free_slot(*offer),
            _ => {}
        }
    }

    fn start_claim(&mut self, offer: OfferId, conversation: LogIndex, stage: Stage) {
        let claim = Claim {
            conversation,
            since: self.meta.now,
            stage,
        };
        let of_cell = self.across_mut().claims.entry(offer.agent_cell);
        let of_cell = of_cell.or_default();
        of_cell.last = of_cell.last.max(offer.n);
        of_cell.live.insert(offer.n, claim);
        self.derived.asked.insert(conversation, offer);
        self.derived.due.insert(offer);
    }

    fn set_stage(&mut self, offer: OfferId, stage: Stage) {
        let of_cell = self.across_mut().claims.get_mut(&offer.agent_cell);
        let claim = of_cell.and_then(|of_cell| of_cell.live.get_mut(&offer.n));
        if let Some(claim) = claim {
            let conversation = claim.conversation;
            let is_due = stage != Stage::Held;
            claim.stage = stage;
            match is_due {
                true => self.derived.due.insert(offer),
                false => self.derived.due.remove(&offer),
            };
            if self.derived.asked.get(&conversation) == Some(&offer) {
                self.derived.asked.remove(&conversation);
            }
        }
    }

    /// Marks a remote agent request for release. If this is called again, the later `end` replaces
    /// the earlier one.
    fn end_claim(&mut self, offer: OfferId, end: SlotEnd) {
        let Some(claim) = self.across.claim(offer) else {
            return;
        };
        let conversation = claim.conversation;
        self.set_stage(offer, Stage::Settling(end));
        let guests = &mut self.across_mut().guests;
        if let Some(guest) = guests.get_mut(&conversation)
            && (guest.cell, guest.claim) == (offer.agent_cell, Some(offer.n))
            && !planted(Mutant::EndedClaimHeld)
        {
            guest.claim = None;
        }
    }

    fn forget_claim(&mut self, offer: OfferId) {
        self.set_stage(offer, Stage::Held);
        if let Some(of_cell) = self.across_mut().claims.get_mut(&offer.agent_cell) {
            of_cell.live.remove(&offer.n);
        }
    }

    /// Returns the reservations held for `cell`, after recording that all of its requests below
    /// `settled_below` are released.
    fn slots_for(&mut self, cell: CellId, settled_below: u64) -> &mut SlotsFor {
        let of_cell = self.across_mut().slots.entry(cell).or_default();
        of_cell.settled_below = of_cell.settled_below.max(settled_below);
        of_cell.settled.forget_below(of_cell.settled_below);
        of_cell
    }

    fn enter_line(&mut self, offer: OfferId, settled_below: u64, place: &InLine) {
        self.leave_line(offer);
        let of_cell = self.slots_for(offer.cell, settled_below);
        of_cell.in_line.insert(offer.n, place.clone());
        self.stand_in_line(offer, place);
    }

    fn stand_in_line(&mut self, offer: OfferId, place: &InLine) {
        if let Some(agent) = &place.only {
            self.enter_own_line(agent, place.key);
        } else {
            let kind = place.kind();
            let class = self.class_for(&kind);
            self.derived.classes.join(class, &kind, place.key);
        }
        self.derived.in_line.insert(place.key.index, offer);
    }

    /// Removes another cell's request from the queue in which it waits, if any.
    fn leave_line(&mut self, offer: OfferId) {
        let of_cell = self.across.slots.get(&offer.cell);
        let Some(place) = of_cell.and_then(|of_cell| of_cell.in_line.get(&offer.n)) else {
            return;
        };
        let (kind, key, only) = (place.kind(), place.key, place.only.clone());
        if let Some(agent) = only {
            self.leave_own_line(&agent, &key);
        } else {
            let class = self.class_for(&kind);
            self.derived.classes.leave(class, &kind, &key);
        }
        self.derived.in_line.remove(&key.index);
        if let Some(of_cell) = self.across_mut().slots.get_mut(&offer.cell) {
            of_cell.in_line.remove(&offer.n);
        }
    }

    /// Removes all requests of other cells from the queues because the routing rules changed. Those
    /// cells send them again.
    pub(super) fn clear_lines(&mut self) {
        let all: Vec<OfferId> = self.derived.in_line.values().copied().collect();
        all.into_iter().for_each(|offer| self.leave_line(offer));
    }

    fn answer_slot(&mut self, offer: OfferId, settled_below: u64, slot: Option<&Slot>) {
        self.leave_line(offer);
        let of_cell = self.slots_for(offer.cell, settled_below);
        let Some(slot) = slot else {
            of_cell.settled.add(offer.n);
            return;
        };
        of_cell.live.insert(offer.n, slot.clone());
        if planted(Mutant::SlotTakesNoUnits) {
            return;
        }
        self.note_asked(&slot.agent, (&slot.queue, Some(&slot.channel)));
        self.take_slot(offer, slot);
        self.reindex_agent(&slot.agent);
    }

    /// Adds a reservation to the agent's index and load.
    fn take_slot(&mut self, offer: OfferId, slot: &Slot) {
        let index = self.derived.agents.entry(slot.agent.clone()).or_default();
        index.slots.insert(offer);
        index.load.take(&slot.channel, slot.units);
    }

    fn free_slot(&mut self, offer: OfferId) {
        self.leave_line(offer);
        let of_cell = self.across_mut().slots.entry(offer.cell).or_default();
        let slot = match planted(Mutant::SettledSlotStays) {
            true => None,
            false => of_cell.live.remove(&offer.n),
        };
        if !of_cell.is_settled(offer.n) {
            of_cell.settled.add(offer.n);
        }
        let Some(slot) = slot else {
            return;
        };
        if let Some(index) = self.derived.agents.get_mut(&slot.agent) {
            index.slots.remove(&offer);
            index.load.free(&slot.channel, slot.units);
        }
        self.reindex_agent(&slot.agent);
    }

    /// Abandons a conversation's unanswered remote agent request, which was made for its previous
    /// queue.
    pub(super) fn drop_question(&mut self, index: LogIndex) {
        if let Some(offer) = self.derived.asked.get(&index).copied() {
            self.end_claim(offer, SlotEnd::Released);
        }
    }

    /// Releases the pending request or the reservation of a conversation that has changed and no
    /// longer needs it.
    pub(super) fn follow_claims(&mut self, index: LogIndex) {
        let Some(found) = self.conversations.get(&index).cloned() else {
            return;
        };
        if let Some(offer) = self.derived.asked.get(&index).copied()
            && let Some(Stage::Asked { only, .. }) =
                self.across.claim(offer).map(|claim| &claim.stage)
            && !self.is_claimable(&found, only.as_ref())
            && !planted(Mutant::GrantForWhoIsServed)
        {
            match planted(Mutant::GrantForgotten) {
                true => self.forget_claim(offer),
                false => self.end_claim(offer, SlotEnd::Released),
            }
        }
        let Some(guest) = self.guest(index) else {
            return;
        };
        // Another event in the same step moves the remote agent to the continuation.
        if matches!(&found.phase, Phase::Closed(closed) if closed.how == Ending::Continued) {
            return;
        }
        let takes = found.phase.taken().any(|(agent, _)| *agent == guest.agent);
        let owns = found.phase.owner() == Some(&guest.agent);
        let held = self.held_claim(&found);
        let ends = !takes && !planted(Mutant::ClaimOutlivesWork);
        if let Some(offer) = held.filter(|_| ends) {
            self.end_claim(offer, SlotEnd::Released);
        }
        if !takes && !owns {
            self.across_mut().guests.remove(&index);
        }
    }

    /// Moves the remote agent of a conversation to its continuation.
    pub(super) fn move_guest(&mut self, from: ConversationId, to: ConversationId) {
        let Some(guest) = self.across_mut().guests.remove(&from.index) else {
            return;
        };
        if let Some(n) = guest.claim
            && let Some(of_cell) = self.across_mut().claims.get_mut(&guest.cell)
            && let Some(claim) = of_cell.live.get_mut(&n)
        {
            claim.conversation = to.index;
        }
        self.across_mut().guests.insert(to.index, guest);
        self.follow_claims(to.index);
    }

    /// Rebuilds the indexes of remote agent requests and reservations after loading a snapshot.
    pub(crate) fn rebuild_across(&mut self) {
        let across = self.across.clone();
        for (offer, claim) in across.all_claims(self.meta.cell) {
            if matches!(claim.stage, Stage::Asked { .. }) {
                self.derived.asked.insert(claim.conversation, offer);
            }
            if claim.stage != Stage::Held {
                self.derived.due.insert(offer);
            }
        }
        let slots = across.all_slots(self.meta.cell);
        for (offer, slot) in slots.filter(|_| !planted(Mutant::SlotsForgottenInSnapshot)) {
            self.take_slot(offer, slot);
        }
        for (offer, place) in across.all_in_line(self.meta.cell) {
            self.stand_in_line(offer, place);
        }
    }
}
