//! Cleanup after another cell has been abandoned (given up permanently after losing its quorum):
//! generates the commands that it can no longer send.
//!
//! The commands are the same ones that the abandoned cell would have caused, so all of its
//! reservations are released and no conversation keeps waiting for its agents. The control group
//! records which cells are abandoned, and `router` proposes the commands.

use std::collections::BTreeSet;

use super::{RemoteAgentRequest, RemoteRequestStage, ReservationOutcome, ReservationReply};
use crate::command::{
    Command, LeaseState, ReleaseReservation, RemoteAgentPresence, RemoteRequestAnswered,
};
use crate::state::State;
use types::ids::{AgentId, CellId, OfferId, Session};

impl State {
    /// Returns the cleanup commands to propose on behalf of a cell that was given up permanently
    /// after losing its quorum.
    ///
    /// Each command is returned until it has been applied, and applying it may make further
    /// commands necessary.
    pub fn commands_for_abandoned_cell(&self, abandoned: CellId) -> Vec<Command> {
        let local_cell = self.meta.cell;
        let requests = self.cross_cell.remote_requests.get(&abandoned).map(|peer| &peer.live);
        let ended = requests.into_iter().flatten().filter_map(|(n, request)| {
            let (cell, agent_cell, n) = (local_cell, abandoned, *n);
            let offer = OfferId { cell, agent_cell, n };
            self.end_request_command(offer, request)
        });
        let slots = self.cross_cell.reservations.get(&abandoned).into_iter();
        let held = slots.flat_map(|peer| peer.live.keys().chain(peer.queued.keys()));
        let freed = held.map(|n| {
            let (cell, agent_cell, n) = (abandoned, local_cell, *n);
            let offer = OfferId { cell, agent_cell, n };
            let outcome = ReservationOutcome::Released;
            Command::ReleaseReservation(ReleaseReservation { offer, outcome })
        });
        ended.chain(freed).chain(self.commands_for_held_conversations(abandoned)).collect()
    }

    /// Returns commands that mark the agents of a permanently lost cell as gone if they have
    /// conversations on hold here. No other cell can report this.
    fn commands_for_held_conversations(&self, abandoned: CellId) -> impl Iterator<Item = Command> {
        let guests = self.cross_cell.remote_agents.values();
        let on_hold =
            guests.filter(|guest| guest.request_number.is_none() && guest.cell == abandoned);
        let sessions: BTreeSet<_> = on_hold.map(|guest| (&guest.agent, guest.session)).collect();
        let sessions = sessions.into_iter();
        sessions.filter_map(|(agent, session)| self.agent_gone_command(agent, session, Vec::new()))
    }

    /// Returns a command that marks a remote agent as gone, or `None` if it would have no effect.
    /// Used when the agent's own cell can no longer report it.
    pub(super) fn agent_gone_command(
        &self,
        agent: &AgentId,
        session: Session,
        offers: Vec<OfferId>,
    ) -> Option<Command> {
        let away = RemoteAgentPresence {
            agent: agent.clone(),
            session,
            offers,
            state: LeaseState::Gone,
            silent_ms: 0,
            our_fault: true,
            off_shift: false,
        };
        let matters = self.remote_lease_report_has_effect(&away);
        matters.then_some(Command::RemoteAgentPresence(away))
    }

    fn end_request_command(&self, offer: OfferId, request: &RemoteAgentRequest) -> Option<Command> {
        match &request.stage {
            RemoteRequestStage::Pending { .. }
            | RemoteRequestStage::WrapUp { reserved: false, .. } => {
                let reply = ReservationReply::AgentAbsent;
                Some(Command::RemoteRequestAnswered(RemoteRequestAnswered { offer, reply }))
            }
            RemoteRequestStage::Releasing(_) => Some(Command::RemoteRequestReleased(offer)),
            RemoteRequestStage::Reserved | RemoteRequestStage::WrapUp { .. } => {
                let guest = self.reserved_agent(offer, request)?;
                self.agent_gone_command(&guest.agent, guest.session, vec![offer])
            }
        }
    }
}
