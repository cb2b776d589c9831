//! Node and cluster status: each node reports on itself, and any node can merge all reports into
//! the cluster status.
//!
//! A node that does not respond within a second is reported as unreachable. The `fault_tolerance`
//! module computes how many failures each group can survive, and the CLI formats the output.

mod distance;
mod gather;
mod journal;
mod leaving;
mod residency;
mod sentences;
mod survive;
mod withdraw;

#[cfg(test)]
mod journal_test;
#[cfg(test)]
mod status_test;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::{FloorDetail, Streams};
use domain::control::ControlParts;
use domain::control::distance::Away;
use domain::ids::{CellId, LogIndex, NodeId, SiteId};
use parking_lot::Mutex;
use pb::api::v1::{
    FloorView, GroupView, HaltView, MemberView, NodeView, PassedOver, Refusal, ReplicaProof,
    VoterSet,
};
use pb::raft::v1::{
    CellMarkResponse, NodeStatusResponse, ProveRequest, SkipWordRequest, SkipWordResponse,
    SpooledMessage, WatchDrillResponse,
};
use pb::store::v1::SiteDistance;
use ports::{CallAnswer, Cure, Group, GroupStatus, Halt, Machine};
use raft::GroupHandle;
use runtime::{Env, Usage};
use store::{Health, Wal};
use tokio::sync::watch;
use tokio::time::Instant;
use wire::control::away_to_wire;

use crate::archive::CellArchive;
use crate::calendar::Calendar;
use crate::cells::Cells;
use crate::control::{CONTROL_GROUP, CONTROL_NAME, ControlMachine, StateWatch};
use crate::doors::Doors;
use crate::drill::Drills;
use crate::refuse;
use crate::spool::Spool;
use crate::verify::ask::OwnProofs;

pub use distance::timing_profiles;
pub(crate) use gather::Gatherer;

/// Maximum number of skipped entries listed in a group's status.
const PASSED_OVER_MAX: usize = 16;

/// A member counts as reachable if it acknowledged its leader within this many milliseconds.
pub(crate) const REACHABLE_MS: u64 = 2_000;

/// Requests that peers send to a specific node about its own state and replicas.
#[async_trait::async_trait]
pub(crate) trait OwnAccount: Send + Sync + 'static {
    /// Returns this node's status.
    fn account(&self) -> NodeStatusResponse;
    /// Returns the real-time statistics of a cell's local replica, if there is one.
    fn floor(&self, cell: u32, detail: FloorDetail) -> Option<FloorView>;
    /// Returns the archive of a cell's local replica, if there is one.
    fn archive(&self, cell: u32) -> Option<CellArchive>;
    /// Returns the state hashes of a cell's local replica at a log index, if there is a replica.
    fn cell_mark(&self, cell: u32, index: u64) -> Option<CellMarkResponse>;
    /// Starts verifying a cell's local replica, or reports the progress of that verification.
    /// Returns `None` if there is no replica.
    fn prove(&self, cell: u32, ask: ProveRequest) -> Option<ReplicaProof>;
    /// Appends a skip marker to a cell's log. The local replica must be the leader.
    async fn skip(&self, cell: u32, word: SkipWordRequest) -> Result<SkipWordResponse, Refusal>;
    /// Stores a copy of a spooled customer message for another node at the same isolated site.
    async fn keep_copy(&self, kept: SpooledMessage) -> CallAnswer;
    /// Responds to a poll from a site whose drill has been running for `ran`. Returns `None` if
    /// this node's log is unhealthy, because the node then cannot count toward a quorum.
    fn watch_drill(&self, site: &str, ran: Duration) -> Option<WatchDrillResponse>;
}

/// Builds this node's own status from its components.
pub(crate) struct Account {
    pub(crate) env: Env,
    pub(crate) node: u64,
    pub(crate) started: Instant,
    pub(crate) control: StateWatch,
    pub(crate) group: GroupHandle<ControlMachine>,
    pub(crate) doors: Doors,
    pub(crate) cells: Cells,
    pub(crate) streams: Streams,
    pub(crate) wal: Wal,
    /// The latest clock and latency measurements, and the warnings derived from them.
    pub(crate) notes: Notes,
    /// The calendar clock, which is updated with the measured clock offsets.
    pub(crate) calendar: Calendar,
    /// Customer messages that are waiting for the site to reconnect.
    pub(crate) spool: Spool,
    /// The last drill of this site, and the requests to end drills of other sites.
    pub(crate) drills: Drills,
    /// The verifications of this node's replicas.
    pub(crate) proofs: OwnProofs,
}

/// Shared access to the latest peer measurements and the warnings derived from them. Cheap to
/// clone.
#[derive(Clone, Default)]
pub(crate) struct Notes(Arc<Mutex<Noted>>);

/// The result of one round of peer measurements.
#[derive(Default)]
struct Noted {
    sentences: Vec<String>,
    clock_ahead_ms: Option<i64>,
    /// The round-trip times from this node to other sites.
    away_ms: Away,
    /// The round-trip times from each other site, as measured by one of its nodes.
    away_from: BTreeMap<SiteId, Away>,
    /// The highest control group index that any peer has applied.
    control_applied: u64,
}

impl Notes {
    pub(crate) fn control_applied(&self) -> u64 {
        self.0.lock().control_applied
    }

    fn set(&self, noted: Noted) {
        *self.0.lock() = noted;
    }

    /// Returns the round-trip times between sites. This node's measurements are used for its own
    /// site, `own`.
    pub(crate) fn distances(&self, own: &SiteId) -> BTreeMap<SiteId, Away> {
        let noted = self.0.lock();
        let mut all = noted.away_from.clone();
        all.insert(own.clone(), noted.away_ms.clone());
        all
    }

    /// Returns how far this node's wall clock is ahead of its peers, in milliseconds, or `None` if
    /// no peer responded.
    pub(crate) fn clock_ahead_ms(&self) -> Option<i64> {
        self.0.lock().clock_ahead_ms
    }

    fn away(&self) -> Vec<SiteDistance> {
        away_to_wire(&self.0.lock().away_ms)
    }

    fn all(&self) -> Vec<String> {
        self.0.lock().sentences.clone()
    }
}

#[async_trait::async_trait]
impl OwnAccount for Account {
    fn account(&self) -> NodeStatusResponse {
        let control = self.control.latest();
        let known = control.nodes.get(&NodeId(self.node));
        let base = known
            .map(|node| crate::control::node_view(NodeId(self.node), node))
            .unwrap_or_default();
        let node = NodeView {
            node_id: self.node,
            reachable: true,
            version: crate::VERSION.to_owned(),
            up_ms: crate::doors::millis(self.started.elapsed()),
            streams: u32::try_from(self.streams.count()).unwrap_or(u32::MAX),
            resident_mib: resident_mib(&*self.env.usage),
            problems: self.problems(),
            archive: self.cells.archive_view(),
            journal: self.wal.journal().map(|journal| journal::view(journal, &control)),
            drill: self.drills.last(),
            ..base
        };
        let status = self.group.status();
        let mut own = group_view(CONTROL_NAME, &status, self.node, &control);
        note_halt(&mut own, &node.node, &self.group.halted());
        let mut groups = vec![own];
        groups.extend(self.cells.group_views());
        NodeStatusResponse {
            node: Some(node),
            groups,
            wall_ms: self.env.clock.now_ms(),
            hears: self.doors.connected(),
            away: self.notes.away(),
            stalled: self.stalled(),
            no_room: matches!(*self.wal.health().borrow(), Health::NoSpace { .. }),
        }
    }

    fn floor(&self, cell: u32, detail: FloorDetail) -> Option<FloorView> {
        Some(self.cells.get(CellId(cell))?.floor.counted(detail))
    }

    fn archive(&self, cell: u32) -> Option<CellArchive> {
        let local = self.cells.get(CellId(cell))?;
        Some(local.archive.clone())
    }

    fn cell_mark(&self, cell: u32, index: u64) -> Option<CellMarkResponse> {
        let cell = self.cells.get(CellId(cell))?;
        let log = cell.group.chain(index);
        Some(crate::voters::answer(cell.view.seen(LogIndex(index), log)))
    }

    fn prove(&self, cell: u32, ask: ProveRequest) -> Option<ReplicaProof> {
        let cell = self.cells.get(CellId(cell))?;
        let (proofs, sources) = &*self.proofs;
        Some(proofs.ask(&ask.proof, &cell, ask.index, sources))
    }

    async fn skip(&self, cell: u32, word: SkipWordRequest) -> Result<SkipWordResponse, Refusal> {
        let cell = self.cells.get(CellId(cell));
        let cell = cell.ok_or_else(|| refuse::not_leader(None))?;
        crate::skip::write(&cell, word, self.env.clock.now_ms()).await
    }

    async fn keep_copy(&self, kept: SpooledMessage) -> CallAnswer {
        self.spool.keep_copy(kept).await
    }

    fn watch_drill(&self, site: &str, ran: Duration) -> Option<WatchDrillResponse> {
        let is_sound = *self.wal.health().borrow() == Health::Good;
        is_sound.then(|| WatchDrillResponse {
            hears: self.doors.connected(),
            ended_by: self.drills.ended_by(site, ran).unwrap_or_default(),
        })
    }
}

impl Account {
    /// Returns the names of the groups whose local replica is stalled on disk I/O.
    fn stalled(&self) -> Vec<String> {
        let control = self.group.waits_for_disk().then(|| CONTROL_NAME.to_owned());
        let mut cells = self.cells.all();
        cells.retain(|cell| cell.group.waits_for_disk());
        let cells = cells.iter().map(|cell| cell.name.clone());
        control.into_iter().chain(cells).collect()
    }

    fn problems(&self) -> Vec<String> {
        let mut problems = self.notes.all();
        match &*self.wal.health().borrow() {
            Health::Good => {}
            Health::NoSpace { reason } => problems.push(format!("the disk is full ({reason}); free up space or enlarge the disk")),
            Health::Failed { reason } => {
                problems.push(format!("the write-ahead log has failed, so this node cannot acknowledge writes: {reason}"))
            }
        }
        problems.extend(self.wal.journal().and_then(journal::problem));
        problems.extend(match self.spool.waiting() {
            0 => None,
            1 => Some("1 customer message is spooled on this node, awaiting delivery".to_owned()),
            count => Some(format!(
                "{count} customer messages are spooled on this node, awaiting delivery"
            )),
        });
        problems.extend(match self.spool.refused() {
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
        let unread = |name: &str, reason: Option<Arc<str>>| {
            let reason = reason?;
            Some(format!(
                "the replica of {name} cannot read from disk ({reason}); replace this node if \
                 the error persists"
            ))
        };
        problems.extend(unread(CONTROL_NAME, self.group.unread()));
        problems.extend(
            self.cells
                .all()
                .iter()
                .filter_map(|cell| unread(&cell.name, cell.group.unread())),
        );
        problems.extend(self.cells.all().iter().filter_map(|cell| {
            let alarm = cell.view.alarm()?;
            Some(format!(
                "the checkpoint of {} is missing: {alarm}",
                cell.name
            ))
        }));
        problems
    }
}

/// Marks the member named `local_node` as halted in a group view, if its replica has halted.
pub(crate) fn note_halt(
    view: &mut GroupView,
    us: &str,
    halted: &watch::Receiver<Option<Arc<Halt>>>,
) {
    let member = view.members.iter_mut().find(|member| member.node == us);
    if let (Some(halt), Some(member)) = (halted.borrow().as_deref(), member) {
        member.halted = Some(HaltView {
            index: halt.index,
            reason: halt.reason.to_string(),
            skippable: halt.cure == Cure::Skip,
        });
    }
}

/// Adds the entries that the replica knows were skipped to a group view.
pub(crate) fn note_passed_over<M: Machine>(view: &mut GroupView, group: &GroupHandle<M>) {
    let passed = group.passed(PASSED_OVER_MAX).into_iter();
    view.passed_over = passed
        .map(|(index, logged)| PassedOver { index, logged })
        .collect();
}

/// Builds the view of a Raft group from one replica's status. Only the leader knows each member's
/// lag (`trails`).
pub(crate) fn group_view(
    name: &str,
    status: &GroupStatus,
    us: u64,
    control: &ControlParts,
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
    let leads = status.leader == Some(us);
    let member = |(id, voter): (u64, bool)| {
        let follower = status.followers.iter().find(|one| one.node == id);
        let trails = match follower {
            Some(one) if one.matched > 0 => Some(status.last_log.saturating_sub(one.matched)),
            _ if leads && id == us => Some(0),
            _ => None,
        };
        let acked = follower
            .and_then(|one| one.last_ack_ms)
            .is_some_and(|ms| ms <= REACHABLE_MS);
        MemberView {
            node: node_name(id),
            voter,
            trails,
            reachable: id == us || acked,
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
        changing: match status.is_joint {
            true => status.voter_sets.iter().map(named).collect(),
            false => Vec::new(),
        },
        ..GroupView::default()
    }
}

/// Returns the process's resident memory in MiB, or 0 if the operating system does not report it.
fn resident_mib(usage: &dyn Usage) -> u32 {
    let bytes = usage.resident_bytes().unwrap_or(0);
    u32::try_from(bytes / (1024 * 1024)).unwrap_or(u32::MAX)
}

/// Cell IDs start at 1, so the control group's ID cannot collide with one.
const _: () = assert!(CONTROL_GROUP == 0);
