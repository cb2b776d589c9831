//! What a conversation takes of an agent of another cell is taken in that cell too, which alone answers for the capacity: else
//! the agent is given more than there is room for, and neither cell breaks a rule of its own.

use std::collections::BTreeMap;

use domain::cell::across::Guest;
use domain::cell::conversation::Conversation;
use domain::cell::invariants::About;
use domain::cell::state::State;
use domain::ids::{ConversationId, LogIndex, OfferId};

use super::Breach;

/// The rule's name.
pub const RULE: &str = "units of another cell's agent are taken in that cell";

/// Claims that were held without their slot at the last look. Either state may lack an entry that the other cell has acted on
/// already, so that it counts once both have gone on.
#[derive(Debug, Default)]
pub struct Uncovered {
    /// The last entries of the conversation's cell and of the agent's when it was first seen.
    since: BTreeMap<OfferId, (LogIndex, LogIndex)>,
}

impl Uncovered {
    /// One more look at the states of all cells.
    ///
    /// # Errors
    /// Names the conversation and the agent whose units are not taken.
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
                let seen = format!("claim {offer} is held, and its cell has taken {slot:?}");
                return Err((About::Both(found.id, guest.agent.clone()), (RULE, seen)));
            }
            self.since.insert(offer, since);
        }
        Ok(())
    }
}

/// The conversations of a cell that take units of another one's agents, each with its claim.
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

    /// A conversation of the first cell that is offered to an agent of the second one, with its claim.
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
            panic!("an agent is wanted");
        };
        let offer = asked.offer;
        let Done::Claimed(answer) = apply(&mut theirs, Command::Reserve(asked)) else {
            panic!("it is answered");
        };
        let answered = ClaimAnswered { offer, answer };
        apply(&mut ours, Command::ClaimAnswered(answered));
        assert_eq!(held(ours.state()).count(), 1);
        (ours, theirs, offer)
    }

    #[test]
    fn a_slot_that_is_freed_while_its_claim_is_held_is_found_once_both_cells_have_gone_on() {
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
        assert_eq!(look(&ours, &theirs), None, "the first may be behind");
        apply(&mut ours, Command::tick());
        assert_eq!(look(&ours, &theirs), Some(RULE));
    }
}
