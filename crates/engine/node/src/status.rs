//! Node and cluster status: each node reports on itself, and any node can merge all reports into
//! the cluster status.
//!
//! A node that does not respond within a second is reported as unreachable. The `topology`
//! crate computes how many failures each group can survive, and the CLI formats the output.
//!
//! [`probes::readiness`] decides whether the node should receive client traffic, [`metrics`] collects its
//! metrics, and [`cluster`] provides the endpoints and real-time statistics that clients see. The
//! operator's [`commands`] that need an answer from every node are here too.

mod aggregator;
pub mod cluster;
pub mod commands;
mod control_lag;
mod copies;
mod copying;
mod decommission;
mod diagnostics;
mod identity_conflicts;
mod journal;
mod links;
pub mod metrics;
pub mod probes;
mod quotas;
mod replica_reports;
mod residency;
mod rtt;
mod stalls;
#[cfg(test)]
mod status_test;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ::cluster::cells::CellHost;
use ::cluster::cells::group_view::{add_halt, group_view};
use ::cluster::control_state::{CONTROL_GROUP, CONTROL_NAME, ControlMachine, ControlStateWatch};
use ::cluster::forward::Forwarder;
use ::cluster::forward::connected_edges::ConnectedEdges;
use ::cluster::forward::serve::NodeStatusSource;
use ::cluster::node_admin::clock::ClusterClock;
use ::cluster::node_admin::drill::DrillRegistry;
use ::cluster::spool::Spool;
use ::cluster::verify::live::LocalVerification;
use control_plane::observations::PeerObservations;
use platform::{Env, ResourceUsage};
use ports::requests::{StatsDetail, errors};
use ports::{CallResult, Group, Halt};
use proto_api::v1::{NodeView, RealtimeStats, Refusal, ReplicaVerification};
use proto_internal::raft::v1::{
    CellReplicasResponse, ForwardCall, NodeStatusResponse, ReplicaHashesResponse,
    SkipMarkerRequest, SkipMarkerResponse, SpoolRecord, SpoolResponse, VerifyReplicaRequest,
    VotesResponse, WatchDrillResponse,
};
use raft::{GroupHandle, PeerPath, RollbackGuard};
use storage::{Wal, WalHealth};
use tokio::sync::watch;
use tokio::time::Instant;
use types::ids::{CellId, LogIndex, NodeId};

pub use aggregator::StatusAggregator;
pub use control_lag::ControlLag;
pub use rtt::timing_profiles;
pub use stalls::Stalls;

/// The topic of the problem that the node could not start again.
pub const RESTART_TOPIC: &str = "restart";

/// Builds this node's own status from its components.
pub struct NodeStatus {
    /// The node's clock, disk, network and executors.
    pub env: Env,
    /// The ID of this node.
    pub node: u64,
    /// The time at which node startup began.
    pub started: Instant,
    /// The control state of the local replica.
    pub control: ControlStateWatch,
    /// The local replica of the control group.
    pub group: GroupHandle<ControlMachine>,
    /// Sends calls to group leaders and to other nodes.
    pub forwarder: Forwarder,
    /// The forwarding connections that other nodes have to this one.
    pub connected_edges: ConnectedEdges,
    /// The cell replicas on this node.
    pub cells: CellHost,
    /// Returns the number of client streams that are open on this node.
    pub open_streams: Box<dyn Fn() -> usize + Send + Sync>,
    /// The write-ahead log that all local replicas share.
    pub wal: Wal,
    /// Reports the peers whose data was rolled back or that run twice.
    pub guard: RollbackGuard,
    /// The latest clock and latency measurements, and the warnings derived from them.
    pub observations: PeerObservations,
    /// Whether the control replica is behind those of the peers.
    pub control_lag: ControlLag,
    /// The node's time, which is corrected whenever the peers' clocks are read.
    pub clock: Arc<ClusterClock>,
    /// The times that this node's consensus threads did not run.
    pub stalls: Stalls,
    /// The problems that the services and background tasks report.
    pub problems: ports::Problems,
    /// Customer messages that are waiting for the site to reconnect.
    pub spool: Spool,
    /// The last drill (simulated outage) of this site, and the requests to end drills of other
    /// sites.
    pub drills: DrillRegistry,
    /// The verifications of this node's replicas.
    pub verifications: LocalVerification,
}

#[dyn_async::dyn_async]
impl NodeStatusSource for NodeStatus {
    fn local_status(&self) -> NodeStatusResponse {
        let control = self.control.latest();
        let known = control.nodes.get(&NodeId(self.node));
        let base =
            known.map(|node| control_plane::node_view(NodeId(self.node), node)).unwrap_or_default();
        let node = NodeView {
            node_id: self.node,
            reachable: true,
            version: ::cluster::control_state::VERSION.to_owned(),
            uptime_ms: ::cluster::forward::millis(self.started.elapsed()),
            streams: u32::try_from((self.open_streams)()).unwrap_or(u32::MAX),
            resident_mib: resident_mib(&*self.env.usage),
            // A node of 0.3.0 reports every entry of `problems` as a fault of the cluster.
            problems: self.problems(),
            service_problems: self.problems.of_services(),
            archive: self.cells.archive_view(),
            journal: self.wal.journal().map(|journal| journal::view(journal, &control)),
            drill: self.drills.last(),
            unconfirmed_wall_ms: self.clock.unconfirmed_ms().unwrap_or(0),
            cannot_restart: self.problems.topics().iter().any(|topic| topic == RESTART_TOPIC),
            ..base
        };
        let mut own = group_view(CONTROL_NAME, &self.group, self.node, &control);
        add_halt(&mut own, &node.node, &self.group.halted());
        let mut groups = vec![own];
        groups.extend(self.cells.group_views());
        NodeStatusResponse {
            node: Some(node),
            groups,
            wall_ms: self.clock.machine_ms(),
            connected_nodes: self.forwarder.direct_peers(),
            spliced_nodes: self.spliced_nodes(),
            calling_nodes: self.connected_edges.nodes().iter().map(|node| node.0).collect(),
            site_rtts: self.observations.site_rtts_to_wire(),
            stalled: self.stalled(),
            disk_full: matches!(*self.wal.health().borrow(), WalHealth::NoSpace { .. }),
            identity_conflicts: identity_conflicts::to_wire(&self.guard),
            log_failed: matches!(*self.wal.health().borrow(), WalHealth::Failed { .. }),
        }
    }

    async fn votes(&self) -> VotesResponse {
        self.cells.report_votes(&self.group).await
    }

    async fn cell_replicas(&self) -> Option<CellReplicasResponse> {
        self.cells.replica_report().await
    }

    fn realtime_stats(&self, cell: u32, detail: StatsDetail) -> Option<RealtimeStats> {
        Some(self.cells.get(CellId(cell))?.realtime_stats.cell_stats(detail))
    }

    async fn archive_request(&self, call: &ForwardCall) -> CallResult {
        let cell = self.cells.get(CellId(call.group));
        let archive = cell.map(|cell| cell.archive.clone());
        let archive = archive.ok_or_else(|| errors::not_leader(None))?;
        ::cluster::archive::HANDLERS.call(&archive, call).await
    }

    fn cell_state_hash(&self, cell: u32, index: u64) -> Option<ReplicaHashesResponse> {
        let cell = self.cells.get(CellId(cell))?;
        let log = cell.group.chain(index);
        Some(::cluster::cells::voters::to_response(cell.view.hashes_at(LogIndex(index), log)))
    }

    fn verify_replica(
        &self,
        cell: u32,
        request: VerifyReplicaRequest,
    ) -> Option<ReplicaVerification> {
        let cell = self.cells.get(CellId(cell))?;
        let (verifications, sources) = &*self.verifications;
        Some(verifications.start_or_poll(&request.verification_id, &cell, request.index, sources))
    }

    async fn skip(
        &self,
        cell: u32,
        marker: SkipMarkerRequest,
    ) -> Result<SkipMarkerResponse, Refusal> {
        let cell = self.cells.get(CellId(cell));
        let cell = cell.ok_or_else(|| errors::not_leader(None))?;
        commands::skip::write_marker(&cell, marker, self.env.clock.now_ms()).await
    }

    async fn store_spool_copy(&self, message: SpoolRecord) -> Result<SpoolResponse, Refusal> {
        self.spool.handle_peer_request(message).await
    }

    fn watch_drill(&self, site: &str, ran: Duration) -> Option<WatchDrillResponse> {
        let is_healthy =
            *self.wal.health().borrow() == WalHealth::Healthy && self.env.disk.stall().is_none();
        is_healthy.then(|| WatchDrillResponse {
            connected_nodes: self.forwarder.direct_peers(),
            ended_by: self.drills.ended_by(site, ran).unwrap_or_default(),
        })
    }
}

impl NodeStatus {
    /// Returns the peers that this node reaches only through a third node, each with that node.
    fn spliced_nodes(&self) -> BTreeMap<u64, u64> {
        let third_node = |(peer, path)| match path {
            PeerPath::Through(third) => Some((peer, third)),
            PeerPath::Direct => None,
        };
        self.forwarder.paths().into_iter().filter_map(third_node).collect()
    }

    /// Returns the names of the groups whose local replica cannot use its files.
    fn stalled(&self) -> Vec<String> {
        let is_disk_stalled = self.env.disk.stall().is_some();
        let is_stalled = |group: &raft::RunningGroup| {
            is_disk_stalled || group.is_blocked_on_disk() || group.fatal_error().is_some()
        };
        let control = is_stalled(&self.group).then(|| CONTROL_NAME.to_owned());
        let mut cells = self.cells.all();
        cells.retain(|cell| is_stalled(&cell.group));
        let cells = cells.iter().map(|cell| cell.name.clone());
        control.into_iter().chain(cells).collect()
    }

    fn problems(&self) -> Vec<String> {
        let mut problems = self.observations.warnings();
        problems.extend(self.problems.of_node());
        problems.extend(self.forwarder.undialable_peers().into_iter().map(|peer| {
            let peer = self.control.latest().node_name(NodeId(peer));
            format!(
                "cannot connect to {peer}, although its open connections work; check the \
                 firewalls, and restart neither node until then"
            )
        }));
        problems.extend(self.env.memory.shortage(self.cells.all().len()));
        match &*self.wal.health().borrow() {
            WalHealth::Healthy => {}
            WalHealth::NoSpace { reason } => problems
                .push(format!("the disk is full ({reason}); free up space or enlarge the disk")),
            WalHealth::Failed { reason } => problems.push(format!(
                "the write-ahead log has failed, so this node cannot acknowledge writes: {reason}"
            )),
        }
        problems.extend(self.wal.journal().and_then(journal::problem));
        problems.extend(match self.spool.pending_count() {
            0 => None,
            1 => Some("1 customer message is spooled on this node, awaiting delivery".to_owned()),
            count => Some(format!(
                "{count} customer messages are spooled on this node, awaiting delivery"
            )),
        });
        problems.extend(match self.spool.refused_count() {
            0 => None,
            count => Some(format!(
                "{count} of the spooled messages may be undeliverable; run `antiphon cluster spool list` for details"
            )),
        });
        let halted = |name: &str, halted: watch::Receiver<Option<Arc<Halt>>>| {
            let halt = halted.borrow().clone()?;
            Some(format!("the replica of {name} is halted: {}", halt.reason))
        };
        problems.extend(halted(CONTROL_NAME, self.group.halted()));
        problems.extend(
            self.cells.all().iter().filter_map(|cell| halted(&cell.name, cell.group.halted())),
        );
        let read_error = |name: &str, reason: Option<Arc<str>>| {
            let reason = reason?;
            Some(format!(
                "the replica of {name} cannot read from disk ({reason}); replace this node if \
                 the error persists"
            ))
        };
        problems.extend(read_error(CONTROL_NAME, self.group.disk_read_error()));
        problems.extend(
            self.cells
                .all()
                .iter()
                .filter_map(|cell| read_error(&cell.name, cell.group.disk_read_error())),
        );
        problems.extend(self.cells.all().iter().filter_map(|cell| {
            let alarm = cell.view.checkpoint_alarm()?;
            Some(format!("the checkpoint of {} is missing: {alarm}", cell.name))
        }));
        problems
    }
}

/// Returns the process's resident memory in MiB, or 0 if the operating system does not report it.
fn resident_mib(usage: &dyn ResourceUsage) -> u32 {
    let bytes = usage.resident_bytes().unwrap_or(0);
    u32::try_from(bytes / (1024 * 1024)).unwrap_or(u32::MAX)
}

/// Cell IDs start at 1, so the control group's ID cannot collide with one.
const _: () = assert!(CONTROL_GROUP == 0);
