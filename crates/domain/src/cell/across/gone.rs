//! Cleanup after another cell has been abandoned: generates the commands that it can no longer
//! send.
//!
//! The commands are the same ones that the abandoned cell would have caused, so all of its
//! reservations are released and no conversation keeps waiting for its agents. The control group
//! records which cells are abandoned, and the `router` crate proposes the commands.

use std::collections::BTreeSet;

use super::{Claim, ClaimAnswer, SlotEnd, Stage};
use crate::cell::command::{AgentAway, ClaimAnswered, Command, LeaseState, Settle};
use crate::cell::state::State;
use crate::ids::{AgentId, CellId, OfferId, Session};

impl State {
    /// Returns the commands to propose on behalf of an abandoned cell.
    ///
    /// Each command is returned until it has been applied, and applying it may make further
    /// commands necessary.
    pub fn due_in_place_of(&self, gone: CellId) -> Vec<Command> {
        let ours = self.meta.cell;
        let claims = self.across.claims.get(&gone).map(|of_cell| &of_cell.live);
        let ended = claims.into_iter().flatten().filter_map(|(n, claim)| {
            let (cell, agent_cell, n) = (ours, gone, *n);
            let offer = OfferId {
                cell,
                agent_cell,
                n,
            };
            self.end_of(offer, claim)
        });
        let slots = self.across.slots.get(&gone).into_iter();
        let held = slots.flat_map(|of_cell| of_cell.live.keys().chain(of_cell.in_line.keys()));
        let freed = held.map(|n| {
            let (cell, agent_cell, n) = (gone, ours, *n);
            let offer = OfferId {
                cell,
                agent_cell,
                n,
            };
            let end = SlotEnd::Released;
            Command::Settle(Settle { offer, end })
        });
        ended.chain(freed).chain(self.kept_for(gone)).collect()
    }

    /// Returns commands that mark the abandoned cell's agents as gone if they have conversations on
    /// hold here. No other cell can report this.
    fn kept_for(&self, gone: CellId) -> impl Iterator<Item = Command> {
        let guests = self.across.guests.values();
        let on_hold = guests.filter(|guest| guest.claim.is_none() && guest.cell == gone);
        let whose: BTreeSet<_> = on_hold.map(|guest| (&guest.agent, guest.session)).collect();
        let whose = whose.into_iter();
        whose.filter_map(|(agent, session)| self.has_left(agent, session, Vec::new()))
    }

    /// Returns a command that marks a remote agent as gone, or `None` if it would have no effect.
    /// Used when the agent's own cell can no longer report it.
    pub(super) fn has_left(
        &self,
        agent: &AgentId,
        session: Session,
        offers: Vec<OfferId>,
    ) -> Option<Command> {
        let away = AgentAway {
            agent: agent.clone(),
            session,
            offers,
            state: LeaseState::Gone,
            silent_ms: 0,
            our_fault: true,
            off_shift: false,
        };
        let matters = self.away_matters(&away);
        matters.then_some(Command::AgentAway(away))
    }

    fn end_of(&self, offer: OfferId, claim: &Claim) -> Option<Command> {
        match &claim.stage {
            Stage::Asked { .. } => {
                let answer = ClaimAnswer::NotThere;
                Some(Command::ClaimAnswered(ClaimAnswered { offer, answer }))
            }
            Stage::Settling(_) => Some(Command::ClaimSettled(offer)),
            Stage::Held => {
                let guest = self.guest(claim.conversation)?;
                self.has_left(&guest.agent, guest.session, vec![offer])
            }
        }
    }
}
