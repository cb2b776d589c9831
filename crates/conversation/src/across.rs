//! Messages that a cell's leader must send to other cells.
//!
//! Pending messages are derived from the replicated state. The only local input is whether this
//! node can reach a silent agent's edge, which determines whether the silence is attributed to an
//! outage. Reconciliation requests are answered by a linearizable read.
//!
//! The `router` crate sends the messages, and `acd::cross_cell` determines which are due.

use std::collections::BTreeMap;

use domain::cell::across::{Due, InCommon, Unknown};
use domain::cell::{Cell, State};
use domain::ids::CellId;
use mutants::{Mutant, planted};

use crate::error::ActError;
use crate::handle::CellHandle;
use crate::leader::Edge;
use crate::replica::View;

impl CellHandle {
    /// Returns the messages that are due to other cells. For each absent agent, records whether an
    /// outage on our side caused the absence.
    pub fn due_across(&self) -> Vec<Due> {
        let view = &self.core.view;
        let mut due = view.with(|cell, _| cell.state().due_across(view.now_beside(cell)));
        if planted(Mutant::EffectLostOnLeaderChange) {
            view.with(|cell, _| due.retain(|told| !began_before_leader(cell.state(), told)));
        }
        for told in &mut due {
            if let Due::Away(_, away) = told {
                let edge = self.core.leases.lock().edge(&away.agent);
                let site = || {
                    let site = |cell: &Cell, _| {
                        let agent = cell.state().agent(&away.agent);
                        agent.map(|agent| agent.site.clone())
                    };
                    self.core.view.with(site).map(Edge::AnyOf)
                };
                let edge = edge.map(Edge::Node).or_else(site);
                away.our_fault = edge.is_some_and(|edge| self.core.faults.our_fault(&edge));
            }
        }
        due
    }

    /// Returns the shared work listed by another cell that this cell has no record of. Only the
    /// leader can serve this request.
    ///
    /// # Errors
    /// See [`ActError`]; never `OutcomeUnknown`.
    pub async fn unknown_of(&self, asking: CellId, asked: &InCommon) -> Result<Unknown, ActError> {
        let seen = self.core.view.with(|_, applied| applied);
        let unknown = |cell: &Cell| {
            // A replica that is rebuilding its state would wrongly report the work as unknown.
            let is_whole = cell.applied() >= seen;
            is_whole.then(|| cell.state().unknown_of(asking, asked))
        };
        let unknown = self.read(unknown).await?;
        unknown.ok_or(ActError::NotLeader { leader: None })
    }

    /// Records how long each unresponsive cell has been unreachable, in milliseconds, for status
    /// reports and metrics.
    pub fn note_silent(&self, silent: BTreeMap<CellId, u64>) {
        *self.core.view.shared.silent.lock() = silent;
    }
}

impl View {
    /// Returns the cells that share work with this one and do not respond to the local leader, with
    /// the duration in milliseconds.
    pub fn silent_cells(&self) -> BTreeMap<CellId, u64> {
        self.shared.silent.lock().clone()
    }
}

/// Returns true if the message concerns a remote agent request created under an earlier leader. The
/// `EffectLostOnLeaderChange` mutant drops such messages.
fn began_before_leader(state: &State, told: &Due) -> bool {
    let offer = match told {
        Due::Reserve(asked) => asked.offer,
        Due::Settle(said) => said.offer,
        Due::Away(..) | Due::Ask(..) => return false,
    };
    let claim = state.across().claim(offer);
    claim.is_some_and(|claim| claim.since < state.meta().leader.started_at)
}
