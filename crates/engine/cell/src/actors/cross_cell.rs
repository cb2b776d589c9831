//! Messages that a cell's leader must send to other cells.
//!
//! Pending messages are derived from the replicated state. The only local input is whether this
//! node can reach a silent agent's edge, which determines whether the silence is attributed to an
//! outage. Reconciliation requests are answered by a linearizable read.
//!
//! `router` sends the messages, and `acd::cross_cell` determines which are due.

use std::collections::BTreeMap;

use acd::cross_cell::{CrossCellMessage, SharedWork, UnknownWork};
use acd::{Cell, State};
use mutants::mutant;
use types::ids::CellId;

use crate::actors::error::CellActionError;
use crate::actors::handle::CellHandle;
use crate::actors::leader::ClientEdge;
use crate::actors::replica::ReplicaView;

impl CellHandle {
    /// Returns the messages that are due to other cells. For each absent agent, records whether an
    /// outage on our side caused the absence.
    pub fn pending_cross_cell_messages(&self) -> Vec<CrossCellMessage> {
        let view = &self.core.view;
        let mut due = view
            .with(|cell, _| cell.state().pending_cross_cell_messages(view.now_with_state(cell)));
        if mutant!(EffectLostOnLeaderChange) {
            view.with(|cell, _| {
                due.retain(|message| !predates_current_leader(cell.state(), message))
            });
        }
        for message in &mut due {
            if let CrossCellMessage::PresenceReport(_, away) = message {
                let edge = self.core.leases.lock().edge(&away.agent);
                let site = || {
                    let site = |cell: &Cell, _| {
                        let agent = cell.state().agent(&away.agent);
                        agent.map(|agent| agent.site.clone())
                    };
                    self.core.view.with(site).map(ClientEdge::AnyOf)
                };
                let edge = edge.map(ClientEdge::Node).or_else(site);
                away.our_fault =
                    edge.is_some_and(|edge| self.core.faults.is_edge_unreachable(&edge));
            }
        }
        due
    }

    /// Takes another cell's list of the remote agent requests and reservations that it shares with
    /// this cell, and returns those that this cell has no record of. Only the leader can serve this
    /// request.
    ///
    /// # Errors
    /// See [`CellActionError`]; never `OutcomeUnknown`.
    pub async fn find_unknown_work(
        &self,
        peer: CellId,
        request: &SharedWork,
    ) -> Result<UnknownWork, CellActionError> {
        let applied_before = self.core.view.with(|_, applied| applied);
        let unknown = |cell: &Cell| {
            // A replica that is rebuilding its state would wrongly report the work as unknown.
            let is_caught_up = cell.applied() >= applied_before;
            is_caught_up.then(|| cell.state().unknown_work(peer, request))
        };
        let unknown = self.read(unknown).await?;
        unknown.ok_or(CellActionError::NotLeader { leader: None })
    }

    /// Records how long each unresponsive cell has been unreachable, in milliseconds, for status
    /// reports and metrics.
    pub fn set_unreachable_cells(&self, unreachable_ms: BTreeMap<CellId, u64>) {
        *self.core.view.shared.unreachable_cells.lock() = unreachable_ms;
    }
}

impl ReplicaView {
    /// Returns the cells that share remote agent requests or reservations with this one and do not
    /// respond to the local leader, with the duration in milliseconds.
    pub fn unreachable_cells(&self) -> BTreeMap<CellId, u64> {
        self.shared.unreachable_cells.lock().clone()
    }
}

/// Returns true if the message concerns a request for another cell's agent that was created under
/// an earlier leader. `EffectLostOnLeaderChange`, a deliberate bug that tests the simulation, drops
/// such messages.
fn predates_current_leader(state: &State, message: &CrossCellMessage) -> bool {
    let offer = match message {
        CrossCellMessage::Reserve(request) => request.offer,
        CrossCellMessage::Release(release) => release.offer,
        CrossCellMessage::PresenceReport(..) | CrossCellMessage::PresenceQuery(..) => return false,
    };
    let claim = state.cross_cell().remote_request(offer);
    claim.is_some_and(|claim| claim.since < state.meta().leader.started_at)
}
