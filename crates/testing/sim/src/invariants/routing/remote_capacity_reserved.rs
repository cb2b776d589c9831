//! Invariant: capacity that a conversation uses on a remote agent is also reserved in the agent's
//! own cell.
//!
//! Only that cell enforces the agent's capacity. Without the reservation, the agent could be
//! overbooked while both cells satisfy their local invariants.

use std::collections::BTreeMap;

use acd::conversation::Conversation;
use acd::cross_cell::RemoteAgent;
use acd::invariants::ViolationSubject;
use acd::state::State;
use types::ids::{ConversationId, LogIndex, OfferId};

use crate::invariants::CheckFailure;

/// The name of this invariant in violation reports.
pub const RULE: &str = "remote agent capacity is reserved in the agent's cell";

/// Granted requests for another cell's agent for which that cell had no capacity reserved at the
/// last check.
///
/// Either cell's state may lag the other, so a mismatch is a violation only after both cells have
/// applied further entries.
#[derive(Debug, Default)]
pub struct MissingReservations {
    /// The applied indexes of the conversation's cell and the agent's cell when each mismatch was
    /// first seen.
    since: BTreeMap<OfferId, (LogIndex, LogIndex)>,
}

impl MissingReservations {
    /// Checks the current states of all cells.
    ///
    /// # Errors
    /// Fails with the conversation and the agent whose capacity is not reserved.
    pub fn check(&mut self, cells: &[&State]) -> Result<(), (ViolationSubject, CheckFailure)> {
        let before = std::mem::take(&mut self.since);
        for (ours, offer, remote_agent, found) in
            cells.iter().flat_map(|state| granted_requests(state))
        {
            let Some(theirs) = cells.iter().find(|state| state.meta().cell == remote_agent.cell)
            else {
                continue;
            };
            let reservation = theirs.cross_cell().reservation(offer);
            let reservation =
                reservation.map(|reservation| (&reservation.agent, reservation.units));
            if found.phase.capacity_users().eq(reservation) {
                continue;
            }
            let now = (ours.meta().applied, theirs.meta().applied);
            let since = before.get(&offer).copied().unwrap_or(now);
            if since.0 < now.0 && since.1 < now.1 {
                let detail = format!(
                    "remote agent request {offer} is granted, but the reservation in the agent's cell is {reservation:?}"
                );
                return Err((
                    ViolationSubject::ConversationAndAgent(found.id, remote_agent.agent.clone()),
                    (RULE, detail),
                ));
            }
            self.since.insert(offer, since);
        }
        Ok(())
    }
}

/// Returns the conversations in `state` that use a remote agent's capacity, each with its request
/// ID.
fn granted_requests(
    state: &State,
) -> impl Iterator<Item = (&State, OfferId, &RemoteAgent, &Conversation)> {
    let cell = state.meta().cell;
    let remote_agents = state.cross_cell().remote_agents.iter();
    remote_agents.filter_map(move |(index, remote_agent)| {
        let offer =
            OfferId { cell, agent_cell: remote_agent.cell, n: remote_agent.request_number? };
        let index = *index;
        let found = state.conversation(ConversationId { cell, index })?;
        Some((state, offer, remote_agent, &**found))
    })
}

#[cfg(test)]
mod tests {
    use acd::Cell;
    use acd::command::reply::CommandResult;
    use acd::command::{Command, ReleaseReservation, RemoteRequestAnswered, RequestRemoteAgent};
    use acd::cross_cell::{CrossCellMessage, ReservationOutcome};
    use types::ids::CellId;

    use super::*;
    use crate::invariants::fixtures::{apply, cell, log_in, open};

    /// Builds two cells in which a conversation in the first is offered to an agent in the second.
    /// Also returns the offer ID.
    fn offered() -> (Cell, Cell, OfferId) {
        let mut ours = cell(1, vec![open("ann")]);
        let mut theirs = cell(2, vec![log_in("grace-miller")]);
        let claim = RequestRemoteAgent {
            conversation: ours.state().conversations().next().unwrap().id,
            agent_cell: CellId(2),
            queued: false,
            selection: None,
        };
        apply(&mut ours, Command::RequestRemoteAgent(claim));
        let Some(CrossCellMessage::Reserve(request)) =
            ours.state().pending_cross_cell_messages(ours.state().now()).pop()
        else {
            panic!("expected a reservation request");
        };
        let offer = request.offer;
        let CommandResult::Reservation(reply) = apply(&mut theirs, Command::Reserve(request))
        else {
            panic!("expected a response to the reservation request");
        };
        let answered = RemoteRequestAnswered { offer, reply };
        apply(&mut ours, Command::RemoteRequestAnswered(answered));
        assert_eq!(granted_requests(ours.state()).count(), 1);
        (ours, theirs, offer)
    }

    #[test]
    fn detects_missing_reservation_after_both_cells_advance() {
        let (mut ours, mut theirs, offer) = offered();
        let mut missing = MissingReservations::default();
        let mut check = |ours: &Cell, theirs: &Cell| {
            let found = missing.check(&[ours.state(), theirs.state()]);
            found.err().map(|(_, (rule, _))| rule)
        };
        for _ in 0..2 {
            assert_eq!(check(&ours, &theirs), None);
            apply(&mut ours, Command::tick());
            apply(&mut theirs, Command::tick());
        }
        let outcome = ReservationOutcome::Released;
        apply(&mut theirs, Command::ReleaseReservation(ReleaseReservation { offer, outcome }));
        assert_eq!(check(&ours, &theirs), None);
        apply(&mut theirs, Command::tick());
        assert_eq!(check(&ours, &theirs), None, "the first cell may be lagging");
        apply(&mut ours, Command::tick());
        assert_eq!(check(&ours, &theirs), Some(RULE));
    }
}
