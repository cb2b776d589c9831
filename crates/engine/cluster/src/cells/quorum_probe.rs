//! Detects whether this node is in contact with a quorum of any Raft group.

use std::time::Duration;

use raft::GroupHandle;
use types::ids::CellId;

use crate::cells::CellHost;
use crate::control_state::ControlMachine;

/// Number of election timeouts without contact with a quorum after which a group counts as
/// unavailable: one for the leader lease, one for a follower's longest wait, and one for a split
/// vote.
const QUORUM_TIMEOUT_ELECTIONS: u32 = 3;

/// Lower bound for the quorum contact timeout. Matches the time for which a leader still counts a
/// silent member as reachable.
const MIN_QUORUM_TIMEOUT: Duration = Duration::from_millis(crate::cells::group_view::REACHABLE_MS);

/// Checks whether this node can reach a quorum of the control group or of any cell. A node that can
/// reach none is isolated.
pub struct QuorumProbe {
    control: GroupHandle<ControlMachine>,
    cells: CellHost,
}

impl QuorumProbe {
    /// Creates a probe of the control group and of the cells on this node.
    pub fn new(control: GroupHandle<ControlMachine>, cells: CellHost) -> Self {
        Self { control, cells }
    }

    /// Returns how long a group may be out of contact with its quorum before it counts as
    /// unavailable.
    pub fn quorum_timeout(&self) -> Duration {
        MIN_QUORUM_TIMEOUT.max(self.control.profile().election_max() * QUORUM_TIMEOUT_ELECTIONS)
    }

    /// Returns true unless this node is isolated.
    pub fn reaches_any_quorum(&self) -> bool {
        let voting = || self.cells.serving_replicas().into_iter();
        self.control.has_quorum_contact(self.quorum_timeout())
            || voting().any(|cell| cell.group.has_quorum_contact(self.quorum_timeout()))
            || self.cells.reaches_remote_cell()
    }

    /// Returns true if this node can reach a quorum of the given cell.
    pub fn reaches_cell_quorum(&self, cell: CellId) -> bool {
        self.cells.reaches_quorum(cell, self.quorum_timeout())
    }
}
