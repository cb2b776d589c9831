//! Cluster information that this node's edge serves to clients: alternative endpoints and real-time
//! statistics.
//!
//! Endpoints are ranked so that drained nodes come last, connected nodes come before disconnected
//! ones, and nodes at other sites come before those at this site. Every node can serve the
//! supervisor view, whether or not it has replicas of the cells. The full cluster status is in the
//! crate root.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use cluster::cells::quorum_probe::QuorumProbe;
use cluster::cells::shard_map::ControlSync;
use cluster::cells::{CellHost, LocalCell};
use cluster::control_state::{ControlStateWatch, RoutingConfigWatch};
use cluster::forward::Forwarder;
use control_plane::sites;
use futures::future::join_all;
use ports::ClusterInfo;
use ports::requests::StatsDetail;
use proto_api::v1::{Endpoint, RealtimeStats};
use storage::NodeIdentity;
use tokio::sync::watch;
use tokio::time::timeout;
use topology::ControlState;
use types::ids::{CellId, NodeId};

/// The edge's view of cluster membership and of this node's drain state.
pub struct ClusterView {
    identity: NodeIdentity,
    control: ControlStateWatch,
    forwarder: Forwarder,
    shutting_down: AtomicBool,
    /// True once all clients have been moved off this node after an operator drained it.
    clients_moved: AtomicBool,
}

impl ClusterView {
    /// Creates the view of a node that is neither shutting down nor drained.
    pub fn new(identity: NodeIdentity, control: ControlStateWatch, forwarder: Forwarder) -> Self {
        Self {
            identity,
            control,
            forwarder,
            shutting_down: AtomicBool::new(false),
            clients_moved: AtomicBool::new(false),
        }
    }

    /// Returns the control group's latest state, as applied by the local replica.
    pub fn control(&self) -> Arc<ControlState> {
        self.control.latest()
    }

    /// Returns a watch on the control group's state.
    pub fn watch_control(&self) -> ControlStateWatch {
        self.control.clone()
    }

    /// Marks the node as shutting down. Returns true if it was already marked.
    pub fn begin_shutdown(&self) -> bool {
        self.shutting_down.swap(true, Ordering::AcqRel)
    }

    /// Records whether all clients have been moved off this node during an operator drain.
    pub fn set_clients_moved(&self, clients_moved: bool) {
        self.clients_moved.store(clients_moved, Ordering::Release);
    }

    /// Returns true while an operator drain is still moving clients off this node, one at a time.
    ///
    /// The node keeps its leaderships during this time, because a leader change would disconnect
    /// all of those clients simultaneously.
    pub fn is_moving_clients(&self) -> bool {
        let local_id = NodeId(self.identity.node_id);
        self.control.latest().drained(local_id).is_some()
            && !self.clients_moved.load(Ordering::Acquire)
    }

    /// Returns true if the node is shutting down.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.shutting_down.load(Ordering::Acquire)
    }
}

impl ClusterInfo for ClusterView {
    fn endpoints(&self) -> Vec<Endpoint> {
        let control = self.control.latest();
        let others = control.member_nodes().filter(|(id, _)| id.0 != self.identity.node_id);
        let mut endpoints: Vec<_> = others
            .map(|(id, node)| {
                let endpoint = Endpoint {
                    site: node.site.to_string(),
                    node: node.name.to_string(),
                    address: node.addresses.api.clone(),
                };
                let same_site = endpoint.site == self.identity.site;
                let reachable = self.forwarder.is_connected(id.0);
                ((!control.is_in_service(id), !reachable, same_site, id), endpoint)
            })
            .collect();
        endpoints.sort_by_key(|(rank, _)| *rank);
        endpoints.into_iter().map(|(_, endpoint)| endpoint).collect()
    }

    fn site(&self) -> String {
        self.identity.site.clone()
    }

    fn node_name(&self) -> String {
        self.identity.node_name.clone()
    }

    fn draining(&self) -> bool {
        let local_id = NodeId(self.identity.node_id);
        self.is_shutting_down() || self.control.latest().drained(local_id).is_some()
    }
}

/// Collects real-time statistics for supervisor streams. Reads each cell from the local replica if
/// there is one, and otherwise from a remote member.
pub struct NodeRealtimeStats {
    cells: CellHost,
    control: ControlStateWatch,
    routing_config: RoutingConfigWatch,
    forwarder: Forwarder,
    /// Checks whether this node can reach a quorum.
    quorum_probe: QuorumProbe,
    control_sync: ControlSync,
    site: String,
    /// The ID of the last member that responded, which is tried first next time.
    last_responder: AtomicU64,
}

/// Timeout for one member: a 250 ms round trip plus the time to compute the statistics.
const MEMBER_TIMEOUT: Duration = Duration::from_millis(400);
/// Total timeout across all members of one cell.
const ALL_MEMBERS_TIMEOUT: Duration = ports::requests::limits::STATS_FETCH_TIMEOUT;

impl NodeRealtimeStats {
    /// Creates a source that reads local replicas directly and queries other nodes for the rest.
    pub fn new(
        cells: CellHost,
        control: ControlStateWatch,
        routing_config: RoutingConfigWatch,
        forwarder: Forwarder,
        site: String,
        quorum_probe: QuorumProbe,
        control_sync: ControlSync,
    ) -> Self {
        Self {
            cells,
            control,
            routing_config,
            forwarder,
            quorum_probe,
            control_sync,
            site,
            last_responder: AtomicU64::new(0),
        }
    }

    /// Returns the local replicas that may be read.
    fn local(&self) -> Vec<Arc<LocalCell>> {
        self.cells.serving_replicas()
    }

    /// Returns the ID and name of every cell, with its voters in the order in which to query them.
    fn cells_with_voters(&self) -> Vec<(CellId, String, Vec<u64>)> {
        let control = self.control.latest();
        let last_responder = self.last_responder.load(Ordering::Relaxed);
        let cells = control.cells.iter().map(|(id, cell)| {
            let mut members: Vec<u64> = cell.voters().map(|node| node.0).collect();
            members
                .sort_by_key(|node| (!self.forwarder.is_connected(*node), *node != last_responder));
            (*id, cell.name.clone(), members)
        });
        cells.collect()
    }

    async fn fetch_remote(
        &self,
        cell: u32,
        detail: StatsDetail,
        members: Vec<u64>,
    ) -> Option<RealtimeStats> {
        for member in members {
            let request = self.forwarder.realtime_stats(member, cell, detail, MEMBER_TIMEOUT);
            if let Some(stats) = request.await {
                self.last_responder.store(member, Ordering::Relaxed);
                return Some(stats);
            }
            // A hung member still appears connected for a while, so prefer another member next
            // time.
            let _ = self.last_responder.compare_exchange(
                member,
                0,
                Ordering::Relaxed,
                Ordering::Relaxed,
            );
        }
        None
    }
}

/// Returns true if neither the cluster nor its routing configuration has a site that some work names.
pub(crate) fn is_retired(control: &ControlState, name: &str) -> bool {
    let active = control.routing_configs.last().into_iter();
    let configured = active.flat_map(|stored| stored.config.sites.keys());
    !control.sites.keys().chain(configured).any(|site| site.as_str() == name)
}

/// Counts the work that began at a retired site under the home of its cell, which has taken over.
fn without_retired_sites(
    control: &ControlState,
    cell: CellId,
    mut stats: RealtimeStats,
) -> RealtimeStats {
    let Some(cell) = control.cells.get(&cell) else {
        return stats;
    };
    for view in stats.sites.iter_mut().filter(|view| is_retired(control, &view.site)) {
        view.site = cell.home.to_string();
    }
    RealtimeStats { sites: cell::handlers::convert::merge_sites(stats.sites), ..stats }
}

#[dyn_async::dyn_async]
impl cell::handlers::StatsSource for NodeRealtimeStats {
    async fn realtime_stats(&self, detail: StatsDetail) -> Option<RealtimeStats> {
        let local = self.local();
        let counting = self.cells_with_voters().into_iter().map(|(id, name, members)| {
            let here = local.iter().find(|cell| cell.id == id);
            let here = here.map(|cell| cell.realtime_stats.cell_stats(detail));
            async move {
                let view = match here {
                    Some(view) => Some(view),
                    None => {
                        let request = self.fetch_remote(id.0, detail, members);
                        timeout(ALL_MEMBERS_TIMEOUT, request).await.ok().flatten()
                    }
                };
                view.map(|view| without_retired_sites(&self.control.latest(), id, view)).ok_or(name)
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
        missing.extend(self.control_sync.pending_group());
        let mut stats = RealtimeStats {
            missing_cells: missing,
            ..cell::handlers::convert::merge_stats(counted)
        };
        let isolated = (!self.quorum_probe.reaches_any_quorum()).then_some(&*self.site);
        sites::add_site_health(&self.control.latest(), isolated, &mut stats.sites);
        Some(stats)
    }

    fn routing_config(&self) -> Option<types::routing_config::VersionedRoutingConfig> {
        let adopted = self.local().first().and_then(|cell| cell.realtime_stats.routing_config());
        // Fall back to the control group's routing configuration. Every node replicates it, and the
        // cells adopt it shortly.
        adopted.or_else(|| self.routing_config.borrow().clone())
    }

    fn control_records(&self) -> records::Records {
        self.control.records()
    }

    /// Returns a watch on the applied index if the cluster has exactly one cell. Multiple cells are
    /// polled instead.
    fn applied(&self) -> Option<watch::Receiver<u64>> {
        match &self.local()[..] {
            [only] if self.control.latest().cells.len() == 1 => {
                Some(only.realtime_stats.view.applied())
            }
            _ => None,
        }
    }
}
