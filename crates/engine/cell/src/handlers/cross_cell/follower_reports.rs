//! Tells a follower about the other cells' agents and customers, which count toward queue positions
//! and wait estimates.
//!
//! A leader's router fetches these reports. A follower computes them from this node's replicas, and
//! only when a read needs them.

use std::sync::Arc;
use std::time::Duration;

use ports::requests::errors::not_leader;
use proto_api::v1::Refusal;
use router::reports::CellReport;
use tokio::time::Instant;
use types::ids::CellId;

use crate::handlers::LeaderHandler;

/// For how long a follower uses its reports. A leader's are just as old.
const REPORTS_USED_FOR: Duration = Duration::from_secs(1);
/// For how long a silent cell still counts. A leader keeps such a cell's last report just as long.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Returns true if this node has heard from a quorum of a cell within some time.
pub type QuorumContact = Arc<dyn Fn(CellId, Duration) -> bool + Send + Sync>;

impl LeaderHandler {
    /// Lets the handler tell which of the other cells work.
    #[must_use]
    pub fn with_quorum_contact(self, contact: QuorumContact) -> Self {
        Self { quorum_contact: Some(contact), ..self }
    }

    /// Returns true if another cell works, so that its replica shows agents who can take work.
    pub(super) fn is_working(&self, cell: CellId) -> bool {
        self.quorum_contact.as_ref().is_some_and(|has_contact| has_contact(cell, SILENCE_MAX))
    }

    /// Renews a follower's reports if they are due. The caller must hold no cell's state.
    ///
    /// # Errors
    /// Returns `NOT_LEADER` if this node has no replica of some cell, so that the leader is asked.
    pub(crate) fn learn_of_other_cells(&self) -> Result<(), Refusal> {
        let Some(peers) = self.peers.as_ref().filter(|_| !self.handle.is_serving()) else {
            return Ok(());
        };
        let mut learned_at = self.positions.learned_at.lock();
        if learned_at.is_some_and(|at| at.elapsed() < REPORTS_USED_FOR) {
            return Ok(());
        }

        let mut is_complete = true;
        for cell in peers.cells_except(self.cell).filter(|cell| self.is_working(*cell)) {
            let Some(view) = self.local_replica(cell).map(|replica| replica.view()) else {
                is_complete = false;
                continue;
            };
            let report =
                view.with(|cell, _| CellReport::read(cell.state(), view.now_with_state(cell)));
            let now = self.handle.view().now();
            self.positions.estimator().record_report(cell, now, report);
        }

        *learned_at = is_complete.then(Instant::now);
        if is_complete { Ok(()) } else { Err(not_leader(None)) }
    }
}
