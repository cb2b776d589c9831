//! Node and cluster status: each node reports on itself, and any node can merge all reports into
//! the cluster status.
//!
//! A node that does not respond within a second is reported as unreachable. The `fault_tolerance`
//! module computes how many failures each group can survive, and the CLI formats the output.

mod aggregator;
mod decommission;
mod diagnostics;
mod fault_tolerance;
mod journal;
mod residency;
mod rtt;
mod start_drill;

#[cfg(test)]
mod journal_test;
#[cfg(test)]
mod status_test;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::{StatsDetail, StreamRegistry};
use codec::control::away_to_wire;
use parking_lot::Mutex;
use platform::{Env, ResourceUsage};
use ports::{CallResult, Group, GroupStatus, Halt, HaltRemedy, StateMachine};
use proto_api::v1::{
    GroupView, HaltView, MemberView, NodeView, RealtimeStats, Refusal, ReplicaVerification,
    SkippedEntry, VoterSet,
};
use proto_internal::raft::v1::{
    NodeStatusResponse, ReplicaHashesResponse, SkipMarkerRequest, SkipMarkerResponse, SpoolRecord,
    VerifyReplicaRequest, WatchDrillResponse,
};
use proto_internal::store::v1::SiteRtt;
use raft::GroupHandle;
use requests::errors;
use storage::{Wal, WalHealth};
use tokio::sync::watch;
use tokio::time::Instant;
use topology::ControlState;
use topology::rtt::SiteRtts;
use types::ids::{CellId, LogIndex, NodeId, SiteId};

use crate::archive::CellArchive;
use crate::calendar::CalendarClock;
use crate::cells::CellManager;
use crate::control::{CONTROL_GROUP, CONTROL_NAME, ControlMachine, ControlStateWatch};
use crate::drill::DrillRegistry;
use crate::forward::Forwarder;
use crate::spool::Spool;
use crate::verify::coordinator::LocalVerification;

pub(crate) use aggregator::StatusAggregator;
pub use rtt::timing_profiles;

/// Maximum number of skipped entries listed in a group's status.
const MAX_SKIPPED_ENTRIES: usize = 16;

/// A member counts as reachable if it acknowledged its leader within this many milliseconds.
pub(crate) const REACHABLE_MS: u64 = 2_000;

/// Requests that peers send to a specific node about its own state and replicas.
#[async_trait::async_trait]
pub(crate) trait NodeStatusSource: Send + Sync + 'static {
    /// Returns this node's status.
    fn local_status(&self) -> NodeStatusResponse;
    /// Returns the real-time statistics of a cell's local replica, if there is one.
    fn realtime_stats(&self, cell: u32, detail: StatsDetail) -> Option<RealtimeStats>;
    /// Returns the archive of a cell's local replica, if there is one.
    fn archive(&self, cell: u32) -> Option<CellArchive>;
    /// Returns the state hashes of a cell's local replica at a log index, if there is a replica.
    fn cell_state_hash(&self, cell: u32, index: u64) -> Option<ReplicaHashesResponse>;
    /// Starts verifying a cell's local replica, or reports the progress of that verification.
    /// Returns `None` if there is no replica.
    fn verify_replica(
        &self,
        cell: u32,
        request: VerifyReplicaRequest,
    ) -> Option<ReplicaVerification>;
    /// Appends a skip marker to a cell's log. The local replica must be the leader.
    async fn skip(
        &self,
        cell: u32,
        marker: SkipMarkerRequest,
    ) -> Result<SkipMarkerResponse, Refusal>;
    /// Stores a copy of a spooled customer message for another node at the same isolated site.
    async fn store_spool_copy(&self, message: SpoolRecord) -> CallResult;
    /// Responds to a poll from a site whose drill has been running for `ran`. Returns `None` if
    /// this node's log is unhealthy, because the node then cannot count toward a quorum.
    fn watch_drill(&self, site: &str, ran: Duration) -> Option<WatchDrillResponse>;
}

/// Builds this node's own status from its components.
pub(crate) struct NodeStatus {
    pub(crate) env: Env,
    pub(crate) node: u64,
    pub(crate) started: Instant,
    pub(crate) control: ControlStateWatch,
    pub(crate) group: GroupHandle<ControlMachine>,
    pub(crate) forwarder: Forwarder,
    pub(crate) cells: CellManager,
    pub(crate) streams: StreamRegistry,
    pub(crate) wal: Wal,
    /// The latest clock and latency measurements, and the warnings derived from them.
    pub(crate) observations: PeerObservations,
    /// The calendar clock, which is updated with the measured clock offsets.
    pub(crate) calendar: CalendarClock,
    /// Customer messages that are waiting for the site to reconnect.
    pub(crate) spool: Spool,
    /// The last drill of this site, and the requests to end drills of other sites.
    pub(crate) drills: DrillRegistry,
    /// The verifications of this node's replicas.
    pub(crate) verifications: LocalVerification,
}

/// Shared access to the latest peer measurements and the warnings derived from them. Cheap to
/// clone.
#[derive(Clone, Default)]
pub(crate) struct PeerObservations(Arc<Mutex<PeerProbeResult>>);

/// The result of one round of peer measurements.
#[derive(Default)]
struct PeerProbeResult {
    warnings: Vec<String>,
    clock_ahead_ms: Option<i64>,
    /// The round-trip times from this node to other sites.
    site_rtts_ms: SiteRtts,
    /// The round-trip times from each other site, as measured by one of its nodes.
    remote_site_rtts: BTreeMap<SiteId, SiteRtts>,
    /// The highest control group index that any peer has applied.
    control_applied: u64,
}

impl PeerObservations {
    pub(crate) fn control_applied(&self) -> u64 {
        self.0.lock().control_applied
    }

    fn set(&self, probe: PeerProbeResult) {
        *self.0.lock() = probe;
    }

    /// Returns the round-trip times between sites. This node's measurements are used for its own
    /// site, `own`.
    pub(crate) fn rtts_by_site(&self, own: &SiteId) -> BTreeMap<SiteId, SiteRtts> {
        let probe = self.0.lock();
        let mut all = probe.remote_site_rtts.clone();
        all.insert(own.clone(), probe.site_rtts_ms.clone());
        all
    }

    /// Returns how far this node's wall clock is ahead of its peers, in milliseconds, or `None` if
    /// no peer responded.
    pub(crate) fn clock_ahead_ms(&self) -> Option<i64> {
        self.0.lock().clock_ahead_ms
    }

    fn site_rtts_to_wire(&self) -> Vec<SiteRtt> {
        away_to_wire(&self.0.lock().site_rtts_ms)
    }

    fn warnings(&self) -> Vec<String> {
        self.0.lock().warnings.clone()
    }
}

#[async_trait::async_trait]
impl NodeStatusSource for NodeStatus {
    fn local_status(&self) -> NodeStatusResponse {
        let control = self.control.latest();
        let known = control.nodes.get(&NodeId(self.node));
        let base = known
            .map(|node| crate::control::node_view(NodeId(self.node), node))
            .unwrap_or_default();
        let node = NodeView {
            node_id: self.node,
            reachable: true,
            version: crate::VERSION.to_owned(),
            uptime_ms: crate::forward::millis(self.started.elapsed()),
            streams: u32::try_from(self.streams.count()).unwrap_or(u32::MAX),
            resident_mib: resident_mib(&*self.env.usage),
            problems: self.problems(),
            archive: self.cells.archive_view(),
            journal: self
                .wal
                .journal()
                .map(|journal| journal::view(journal, &control)),
            drill: self.drills.last(),
            ..base
        };
        let status = self.group.status();
        let mut own = group_view(CONTROL_NAME, &status, self.node, &control);
        add_halt(&mut own, &node.node, &self.group.halted());
        let mut groups = vec![own];
        groups.extend(self.cells.group_views());
        NodeStatusResponse {
            node: Some(node),
            groups,
            wall_ms: self.env.clock.now_ms(),
            connected_nodes: self.forwarder.connected(),
            site_rtts: self.observations.site_rtts_to_wire(),
            stalled: self.stalled(),
            disk_full: matches!(*self.wal.health().borrow(), WalHealth::NoSpace { .. }),
        }
    }

    fn realtime_stats(&self, cell: u32, detail: StatsDetail) -> Option<RealtimeStats> {
        Some(
            self.cells
                .get(CellId(cell))?
                .realtime_stats
                .cell_stats(detail),
        )
    }

    fn archive(&self, cell: u32) -> Option<CellArchive> {
        let local = self.cells.get(CellId(cell))?;
        Some(local.archive.clone())
    }

    fn cell_state_hash(&self, cell: u32, index: u64) -> Option<ReplicaHashesResponse> {
        let cell = self.cells.get(CellId(cell))?;
        let log = cell.group.chain(index);
        Some(crate::voters::to_response(
            cell.view.hashes_at(LogIndex(index), log),
        ))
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
        crate::skip::write_marker(&cell, marker, self.env.clock.now_ms()).await
    }

    async fn store_spool_copy(&self, message: SpoolRecord) -> CallResult {
        self.spool.handle_peer_request(message).await
    }

    fn watch_drill(&self, site: &str, ran: Duration) -> Option<WatchDrillResponse> {
        let is_healthy = *self.wal.health().borrow() == WalHealth::Healthy;
        is_healthy.then(|| WatchDrillResponse {
            connected_nodes: self.forwarder.connected(),
            ended_by: self.drills.ended_by(site, ran).unwrap_or_default(),
        })
    }
}

impl NodeStatus {
    /// Returns the names of the groups whose local replica is stalled on disk I/O.
    fn stalled(&self) -> Vec<String> {
        let control = self
            .group
            .is_blocked_on_disk()
            .then(|| CONTROL_NAME.to_owned());
        let mut cells = self.cells.all();
        cells.retain(|cell| cell.group.is_blocked_on_disk());
        let cells = cells.iter().map(|cell| cell.name.clone());
        control.into_iter().chain(cells).collect()
    }

    fn problems(&self) -> Vec<String> {
        let mut problems = self.observations.warnings();
        match &*self.wal.health().borrow() {
            WalHealth::Healthy => {}
            WalHealth::NoSpace { reason } => problems.push(format!(
                "the disk is full ({reason}); free up space or enlarge the disk"
            )),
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
                "{count} of the spooled messages may be undeliverable; run `antiphon spool list` for details"
            )),
        });
        let halted = |name: &str, halted: watch::Receiver<Option<Arc<Halt>>>| {
            let halt = halted.borrow().clone()?;
            Some(format!("the replica of {name} is halted: {}", halt.reason))
        };
        problems.extend(halted(CONTROL_NAME, self.group.halted()));
        problems.extend(
            self.cells
                .all()
                .iter()
                .filter_map(|cell| halted(&cell.name, cell.group.halted())),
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
            Some(format!(
                "the checkpoint of {} is missing: {alarm}",
                cell.name
            ))
        }));
        problems
    }
}

/// Marks the member named `local_node` as halted in a group view, if its replica has halted.
pub(crate) fn add_halt(
    view: &mut GroupView,
    local_node: &str,
    halted: &watch::Receiver<Option<Arc<Halt>>>,
) {
    let member = view
        .members
        .iter_mut()
        .find(|member| member.node == local_node);
    if let (Some(halt), Some(member)) = (halted.borrow().as_deref(), member) {
        member.halted = Some(HaltView {
            index: halt.index,
            reason: halt.reason.to_string(),
            skippable: halt.remedy == HaltRemedy::Skip,
        });
    }
}

/// Adds the entries that the replica knows were skipped to a group view.
pub(crate) fn add_skipped_entries<M: StateMachine>(view: &mut GroupView, group: &GroupHandle<M>) {
    let skipped = group.skipped_entries(MAX_SKIPPED_ENTRIES).into_iter();
    view.skipped_entries = skipped
        .map(|(index, marker_index)| SkippedEntry {
            index,
            marker_index,
        })
        .collect();
}

/// Builds the view of a Raft group from one replica's status. Only the leader knows each member's
/// lag (`trails`).
pub(crate) fn group_view(
    name: &str,
    status: &GroupStatus,
    local_node: u64,
    control: &ControlState,
) -> GroupView {
    let node_name = |id: u64| {
        control
            .nodes
            .get(&NodeId(id))
            .map_or_else(|| format!("node {id}"), |n| n.name.to_string())
    };
    let named = |voters: &Vec<u64>| VoterSet {
        nodes: voters.iter().copied().map(node_name).collect(),
    };
    let leads = status.leader == Some(local_node);
    let member = |(id, voter): (u64, bool)| {
        let follower = status.followers.iter().find(|one| one.node == id);
        let lag = match follower {
            Some(one) if one.matched > 0 => Some(status.last_log.saturating_sub(one.matched)),
            _ if leads && id == local_node => Some(0),
            _ => None,
        };
        let acked = follower
            .and_then(|one| one.last_ack_ms)
            .is_some_and(|ms| ms <= REACHABLE_MS);
        MemberView {
            node: node_name(id),
            voter,
            lag,
            reachable: id == local_node || acked,
            halted: None,
        }
    };
    let voters = status.voters.iter().map(|id| (*id, true));
    let learners = status.learners.iter().map(|id| (*id, false));
    GroupView {
        group: name.to_owned(),
        term: status.term,
        leader: status.leader.map(node_name).unwrap_or_default(),
        committed: status.committed,
        applied: status.applied,
        snapshot: status.snapshot,
        members: voters.chain(learners).map(member).collect(),
        joint_voters: match status.is_joint {
            true => status.voter_sets.iter().map(named).collect(),
            false => Vec::new(),
        },
        ..GroupView::default()
    }
}

/// Returns the process's resident memory in MiB, or 0 if the operating system does not report it.
fn resident_mib(usage: &dyn ResourceUsage) -> u32 {
    let bytes = usage.resident_bytes().unwrap_or(0);
    u32::try_from(bytes / (1024 * 1024)).unwrap_or(u32::MAX)
}

/// Cell IDs start at 1, so the control group's ID cannot collide with one.
const _: () = assert!(CONTROL_GROUP == 0);
