//! Cluster information that this node's edge serves to clients: alternative endpoints and real-time
//! statistics.
//!
//! Endpoints are ranked so that drained nodes come last, connected nodes come before disconnected
//! ones, and nodes at other sites come before those at this site. Every node can serve the
//! supervisor view, whether or not it has replicas of the cells. The full cluster status is in the
//! `status` module.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use api::FloorDetail;
use domain::control::ControlParts;
use domain::ids::{CellId, NodeId};
use futures::future::join_all;
use pb::api::v1::{Endpoint, FloorView};
use ports::Cluster;
use store::Identity;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::cells::{Cells, LocalCell};
use crate::control::{PlanWatch, StateWatch, sites};
use crate::doors::Doors;
use crate::homes::Known;
use crate::ready::Touch;

/// The edge's view of cluster membership and of this node's drain state.
pub(crate) struct ClusterView {
    identity: Identity,
    control: StateWatch,
    doors: Doors,
    leaving: AtomicBool,
    /// True once all clients have been moved off this node after an operator drained it.
    cleared: AtomicBool,
}

impl ClusterView {
    pub(crate) fn new(identity: Identity, control: StateWatch, doors: Doors) -> Self {
        Self {
            identity,
            control,
            doors,
            leaving: AtomicBool::new(false),
            cleared: AtomicBool::new(false),
        }
    }

    /// Returns the latest control state applied by the local replica.
    pub(crate) fn control(&self) -> Arc<ControlParts> {
        self.control.latest()
    }

    /// Returns a watch on the control state.
    pub(crate) fn follow(&self) -> StateWatch {
        self.control.clone()
    }

    /// Marks the node as shutting down. Returns true if it was already marked.
    pub(crate) fn begin_drain(&self) -> bool {
        self.leaving.swap(true, Ordering::AcqRel)
    }

    /// Records whether all clients have been moved off this node during an operator drain.
    pub(crate) fn set_cleared(&self, cleared: bool) {
        self.cleared.store(cleared, Ordering::Release);
    }

    /// Returns true while an operator drain is still moving clients off this node, one at a time.
    ///
    /// The node keeps its leaderships during this time, because a leader change would disconnect
    /// all of those clients simultaneously.
    pub(crate) fn is_clearing(&self) -> bool {
        let us = NodeId(self.identity.node_id);
        self.control.latest().drained(us).is_some() && !self.cleared.load(Ordering::Acquire)
    }

    /// Returns true if the node is shutting down.
    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire)
    }
}

impl Cluster for ClusterView {
    fn endpoints(&self) -> Vec<Endpoint> {
        let control = self.control.latest();
        let others = control
            .living_nodes()
            .filter(|(id, _)| id.0 != self.identity.node_id);
        let mut endpoints: Vec<_> = others
            .map(|(id, node)| {
                let endpoint = Endpoint {
                    site: node.site.to_string(),
                    node: node.name.to_string(),
                    address: node.addresses.api.clone(),
                };
                let same_site = endpoint.site == self.identity.site;
                let reachable = self.doors.is_connected(id.0);
                ((!control.serves(id), !reachable, same_site, id), endpoint)
            })
            .collect();
        endpoints.sort_by_key(|(rank, _)| *rank);
        endpoints
            .into_iter()
            .map(|(_, endpoint)| endpoint)
            .collect()
    }

    fn site(&self) -> String {
        self.identity.site.clone()
    }

    fn node_name(&self) -> String {
        self.identity.node_name.clone()
    }

    fn draining(&self) -> bool {
        let us = NodeId(self.identity.node_id);
        self.is_leaving() || self.control.latest().drained(us).is_some()
    }
}

/// Collects real-time statistics for supervisor streams. Reads each cell from the local replica if
/// there is one, and otherwise from a remote member.
pub(crate) struct NodeFloor {
    cells: Cells,
    control: StateWatch,
    plan: PlanWatch,
    doors: Doors,
    /// Checks whether this node can reach a quorum.
    touch: Touch,
    known: Known,
    site: String,
    /// The ID of the last member that responded, which is tried first next time.
    answered: AtomicU64,
}

/// Timeout for one member: a 250 ms round trip plus the time to compute the statistics.
const MEMBER_WAIT: Duration = Duration::from_millis(400);
/// Total timeout across all members of one cell.
const MEMBERS_WAIT: Duration = api::limits::FLOOR_ASK_MAX;

impl NodeFloor {
    pub(crate) fn new(
        cells: Cells,
        (control, plan): (StateWatch, PlanWatch),
        doors: Doors,
        (site, touch, known): (String, Touch, Known),
    ) -> Self {
        Self {
            cells,
            control,
            plan,
            doors,
            touch,
            known,
            site,
            answered: AtomicU64::new(0),
        }
    }

    /// Returns the local replicas in which this node is a voter.
    fn local(&self) -> Vec<Arc<LocalCell>> {
        self.cells.seated()
    }

    /// Returns the ID and name of every cell, with its voters in the order in which to query them.
    fn all(&self) -> Vec<(CellId, String, Vec<u64>)> {
        let control = self.control.latest();
        let answered = self.answered.load(Ordering::Relaxed);
        let cells = control.cells.iter().map(|(id, cell)| {
            let mut members: Vec<u64> = cell.voters().map(|node| node.0).collect();
            members.sort_by_key(|node| (!self.doors.is_connected(*node), *node != answered));
            (*id, cell.name.clone(), members)
        });
        cells.collect()
    }

    async fn elsewhere(
        &self,
        (cell, detail): (u32, FloorDetail),
        members: Vec<u64>,
    ) -> Option<FloorView> {
        for member in members {
            let asking = self.doors.floor_view(member, (cell, detail), MEMBER_WAIT);
            if let Some(floor) = asking.await {
                self.answered.store(member, Ordering::Relaxed);
                return Some(floor);
            }
            // A hung member still appears connected for a while, so prefer another member next
            // time.
            let _ = self
                .answered
                .compare_exchange(member, 0, Ordering::Relaxed, Ordering::Relaxed);
        }
        None
    }
}

#[async_trait::async_trait]
impl api::Floor for NodeFloor {
    async fn floor(&self, detail: FloorDetail) -> Option<FloorView> {
        let local = self.local();
        let counting = self.all().into_iter().map(|(id, name, members)| {
            let here = local.iter().find(|cell| cell.id == id);
            let here = here.map(|cell| cell.floor.counted(detail));
            async move {
                let view = match here {
                    Some(view) => Some(view),
                    None => {
                        let asking = self.elsewhere((id.0, detail), members);
                        timeout(MEMBERS_WAIT, asking).await.ok().flatten()
                    }
                };
                view.ok_or(name)
            }
        });
        let (mut counted, mut missing) = (Vec::new(), Vec::new());
        for view in join_all(counting).await {
            match view {
                Ok(view) => counted.push(view),
                Err(name) => missing.push(name),
            }
        }
        // No cell has statistics while the cluster is forming.
        if counted.is_empty() && !missing.is_empty() {
            return None;
        }
        missing.extend(self.known.untold());
        let mut floor = FloorView {
            missing_cells: missing,
            ..api::convert::merged_floors(counted)
        };
        let isolated = (!self.touch.is_there()).then_some(&*self.site);
        sites::show(&self.control.latest(), isolated, &mut floor.sites);
        Some(floor)
    }

    fn plan(&self) -> Option<domain::plan::VersionedPlan> {
        let adopted = self.local().first().and_then(|cell| cell.floor.plan());
        // Fall back to the control group's routing configuration. Every node replicates it, and the
        // cells adopt it shortly.
        adopted.or_else(|| self.plan.borrow().clone())
    }

    /// Returns a watch on the applied index if the cluster has exactly one cell. Multiple cells are
    /// polled instead.
    fn applied(&self) -> Option<watch::Receiver<u64>> {
        match &self.local()[..] {
            [only] if self.control.latest().cells.len() == 1 => only.floor.applied(),
            _ => None,
        }
    }
}
