//! Invariant: capacity that a conversation uses on a remote agent is also reserved in the agent's
//! own cell.
//!
//! Only that cell enforces the agent's capacity. Without the reservation, the agent could be
//! overbooked while both cells satisfy their local invariants.

use std::collections::BTreeMap;

use domain::cell::across::Guest;
use domain::cell::conversation::Conversation;
use domain::cell::invariants::About;
use domain::cell::state::State;
use domain::ids::{ConversationId, LogIndex, OfferId};

use super::Breach;

/// The name of this invariant in violation reports.
pub const RULE: &str = "remote agent capacity is reserved in the agent's cell";

/// Granted remote agent requests that had no matching reservation at the last check.
///
/// Either cell's state may lag the other, so a mismatch is a violation only after both cells have
/// applied further entries.
#[derive(Debug, Default)]
pub struct Uncovered {
    /// The applied indexes of the conversation's cell and the agent's cell when each mismatch was
    /// first seen.
    since: BTreeMap<OfferId, (LogIndex, LogIndex)>,
}

impl Uncovered {
    /// Checks the current states of all cells.
    ///
    /// # Errors
    /// Fails with the conversation and the agent whose capacity is not reserved.
    pub fn check(&mut self, cells: &[&State]) -> Result<(), (About, Breach)> {
        let before = std::mem::take(&mut self.since);
        for (ours, offer, guest, found) in cells.iter().flat_map(|state| held(state)) {
            let Some(theirs) = cells.iter().find(|state| state.meta().cell == guest.cell) else {
                continue;
            };
            let slot = theirs.across().slot(offer);
            let slot = slot.map(|slot| (&slot.agent, slot.units));
            if found.phase.taken().eq(slot) {
                continue;
            }
            let now = (ours.meta().applied, theirs.meta().applied);
            let since = before.get(&offer).copied().unwrap_or(now);
            if since.0 < now.0 && since.1 < now.1 {
                let seen = format!("remote agent request {offer} is granted, but the reservation in the agent's cell is {slot:?}");
                return Err((About::Both(found.id, guest.agent.clone()), (RULE, seen)));
            }
            self.since.insert(offer, since);
        }
        Ok(())
    }
}

/// Returns the conversations in `state` that use a remote agent's capacity, each with its request
/// ID.
fn held(state: &State) -> impl Iterator<Item = (&State, OfferId, &Guest, &Conversation)> {
    let cell = state.meta().cell;
    let guests = state.across().guests.iter();
    guests.filter_map(move |(index, guest)| {
        let offer = OfferId {
            cell,
            agent_cell: guest.cell,
            n: guest.claim?,
        };
        let index = *index;
        let found = state.conversation(ConversationId { cell, index })?;
        Some((state, offer, guest, &**found))
    })
}

#[cfg(test)]
mod tests {
    use domain::cell::Cell;
    use domain::cell::across::{Due, SlotEnd};
    use domain::cell::command::{ClaimAnswered, Command, Settle, StartClaim};
    use domain::cell::reply::Done;
    use domain::ids::CellId;

    use super::super::made::{apply, cell, log_in, open};
    use super::*;

    /// Builds two cells in which a conversation in the first is offered to an agent in the second.
    /// Also returns the offer ID.
    fn offered() -> (Cell, Cell, OfferId) {
        let mut ours = cell(1, vec![open("ann")]);
        let mut theirs = cell(2, vec![log_in("grace-miller")]);
        let claim = StartClaim {
            conversation: ours.state().conversations().next().unwrap().id,
            agent_cell: CellId(2),
            in_line: false,
            choice: None,
        };
        apply(&mut ours, Command::StartClaim(claim));
        let Some(Due::Reserve(asked)) = ours.state().due_across(ours.state().now()).pop() else {
            panic!("expected a reservation request");
        };
        let offer = asked.offer;
        let Done::Claimed(answer) = apply(&mut theirs, Command::Reserve(asked)) else {
            panic!("expected a response to the reservation request");
        };
        let answered = ClaimAnswered { offer, answer };
        apply(&mut ours, Command::ClaimAnswered(answered));
        assert_eq!(held(ours.state()).count(), 1);
        (ours, theirs, offer)
    }

    #[test]
    fn detects_missing_reservation_after_both_cells_advance() {
        let (mut ours, mut theirs, offer) = offered();
        let mut uncovered = Uncovered::default();
        let mut look = |ours: &Cell, theirs: &Cell| {
            let found = uncovered.check(&[ours.state(), theirs.state()]);
            found.err().map(|(_, (rule, _))| rule)
        };
        for _ in 0..2 {
            assert_eq!(look(&ours, &theirs), None);
            apply(&mut ours, Command::tick());
            apply(&mut theirs, Command::tick());
        }
        let end = SlotEnd::Released;
        apply(&mut theirs, Command::Settle(Settle { offer, end }));
        assert_eq!(look(&ours, &theirs), None);
        apply(&mut theirs, Command::tick());
        assert_eq!(look(&ours, &theirs), None, "the first cell may be lagging");
        apply(&mut ours, Command::tick());
        assert_eq!(look(&ours, &theirs), Some(RULE));
    }
}
