//! Starts and stops this node's cell replicas, and answers queries about local and remote cells.
//!
//! Each cell's Raft group is started once and initialized once. A node refuses to start a replica
//! of a running cell if its log for that cell is empty. The `topology` crate decides which cells
//! exist, and the `actors` and `api` crates implement their behavior.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conversation::{CellHandle, CellParts, CellReplica, View};
use domain::control::placement::{first_member, takes_part};
use domain::control::state::{Cell, Node};
use domain::ids::{CellId, NodeId, PlanVersion};
use futures::future::join_all;
use parking_lot::RwLock;
use pb::api::v1::{ArchiveView, GroupView, MemberView};
use pb::raft::v1::ForwardCall;
use pb::raft::v1::forward_call::Request;
use ports::{CallAnswer, Door as _, Group, GroupStatus, IntakeHook};
use raft::{GroupHandle, GroupOptions, GroupSpec, Host};
use runtime::{Env, Stop, StopSource, Task};
use store::{GroupId, SnapshotStore, Wal};
use tokio::time::{Instant, timeout_at};

use crate::archive::{CellArchive, NodeArchive, Upkeep};
use crate::calendar::Calendar;
use crate::control::{PlanWatch, StateWatch};
use crate::doors::presence::Presence;
use crate::doors::{Doors, millis};
use crate::error::NodeError;
use crate::homes::{ControlHomes, ControlNeighbours, ControlRegistry, Outages};
use crate::intake_hook::CalledHook;
use crate::marks::{self, Ground};
use crate::members::{Members, member};
use crate::status::{group_view, note_halt, note_passed_over};
use crate::voters::PeerVoters;

/// Timeout for a status request to another node.
const ASK_WAIT: Duration = Duration::from_secs(1);
/// Timeout for a call to a cell's leader.
const LEADER_WAIT: Duration = Duration::from_secs(4);
/// Interval for polling a remote cell until it has adopted a routing configuration.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Manages the cell replicas on this node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Cells {
    shared: Arc<Shared>,
}

struct Shared {
    parts: CellsParts,
    cells: RwLock<BTreeMap<CellId, Arc<LocalCell>>>,
}

/// Dependencies needed to start cell replicas.
pub(crate) struct CellsParts {
    pub(crate) env: Env,
    pub(crate) node: u64,
    pub(crate) dir: PathBuf,
    pub(crate) host: Host,
    pub(crate) wal: Wal,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) doors: Doors,
    pub(crate) presence: Presence,
    pub(crate) control: StateWatch,
    pub(crate) plan: PlanWatch,
    pub(crate) interrupted_after_ms: u64,
    /// The resource limits for each cell's Raft group.
    pub(crate) options: GroupOptions,
    pub(crate) archive: NodeArchive,
    /// The external intake hook, which can override the routing configuration for new
    /// conversations.
    pub(crate) hook: Option<Arc<CalledHook>>,
    /// The clock used for business hours and shifts.
    pub(crate) calendar: Calendar,
    pub(crate) stop: Stop,
}

/// A cell replica that runs on this node.
pub(crate) struct LocalCell {
    pub(crate) id: CellId,
    pub(crate) name: String,
    pub(crate) group: GroupHandle<CellReplica>,
    pub(crate) view: View,
    pub(crate) archive: CellArchive,
    /// The source of this replica's real-time statistics for supervisor streams.
    pub(crate) floor: api::LocalFloor,
    /// Cancels the tasks that belong to this cell.
    stop: StopSource,
    _duties: Task<()>,
    _router: Task<()>,
    _members: Task<()>,
}

impl LocalCell {
    /// Returns the routing configuration version that this replica has adopted.
    pub(crate) fn plan_version(&self) -> u64 {
        self.view.with(|cell, _| cell.state().meta().plan.0)
    }
}

impl Cells {
    pub(crate) fn new(parts: CellsParts) -> Self {
        Self {
            shared: Arc::new(Shared {
                parts,
                cells: RwLock::default(),
            }),
        }
    }

    /// Returns the external intake hook, if one is configured.
    pub(crate) fn hook(&self) -> Option<&CalledHook> {
        self.shared.parts.hook.as_deref()
    }

    /// Returns the local replicas of cells that this node is a member of or is joining, ordered by
    /// cell ID.
    pub(crate) fn all(&self) -> Vec<Arc<LocalCell>> {
        let parts = self.shared.parts.control.latest();
        let us = NodeId(self.shared.parts.node);
        let mut cells = self.with_left();
        cells.retain(|cell| takes_part(&parts, cell.id, us));
        cells
    }

    /// Returns all local replicas, including those of cells that this node has left. Those run only
    /// to purge their logs.
    pub(crate) fn with_left(&self) -> Vec<Arc<LocalCell>> {
        self.shared.cells.read().values().cloned().collect()
    }

    /// Returns the local replicas in which this node is a voter. A replica that is joining or
    /// leaving is not authoritative.
    pub(crate) fn seated(&self) -> Vec<Arc<LocalCell>> {
        let parts = self.shared.parts.control.latest();
        let ours = |cell: &Arc<LocalCell>| {
            let known = parts.cells.get(&cell.id);
            known.is_some_and(|known| self.sits_in(known))
        };
        self.with_left().into_iter().filter(ours).collect()
    }

    /// Returns true if this node is connected to a quorum of some cell in which it does not vote,
    /// and so can forward client requests to it.
    pub(crate) fn reaches_others(&self) -> bool {
        let control = self.shared.parts.control.latest();
        let mut others = control.cells.iter().filter(|(_, cell)| !self.sits_in(cell));
        others.any(|(id, cell)| self.is_connected_to(*id, cell))
    }

    fn is_connected_to(&self, id: CellId, cell: &Cell) -> bool {
        cell.running && self.shared.parts.doors.reaches_majority(id, cell)
    }

    /// Returns true if this node can reach a quorum of the cell.
    ///
    /// Also returns true for an unknown cell, so that the forwarder reports the specific error.
    pub(crate) fn reaches(&self, id: CellId, silent: Duration) -> bool {
        let control = self.shared.parts.control.latest();
        match (self.seat(id), control.cells.get(&id)) {
            (Some(local), _) => local.group.in_touch(silent),
            (None, cell) => cell.is_none_or(|cell| self.is_connected_to(id, cell)),
        }
    }

    fn sits_in(&self, cell: &Cell) -> bool {
        cell.has_vote(NodeId(self.shared.parts.node))
    }

    pub(crate) fn get(&self, cell: CellId) -> Option<Arc<LocalCell>> {
        self.shared.cells.read().get(&cell).cloned()
    }

    /// Returns the local replica of a cell if this node is a voter in it. The replica of a former
    /// member is stale.
    pub(crate) fn seat(&self, cell: CellId) -> Option<Arc<LocalCell>> {
        self.seated().into_iter().find(|local| local.id == cell)
    }

    /// Returns true if the local log has entries for the cell. The replica of a cell that this node
    /// has left is still started so that it can purge its log.
    fn was_here(&self, cell: CellId) -> bool {
        let log = self.shared.parts.wal.group(GroupId(cell.0));
        log.last().is_some()
    }

    /// Watches the control state and starts a replica of every cell that this node is a member of
    /// or is joining.
    ///
    /// # Errors
    /// Returns only when a replica cannot or must not be started, which is fatal for the node.
    pub(crate) async fn follow(self) -> NodeError {
        self.keep_archive();
        let mut control = self.shared.parts.control.clone();
        let (mut given_up, mut buried) = (BTreeSet::new(), BTreeSet::new());
        loop {
            let parts = control.seen();
            for gone in parts.given_up.keys() {
                if !buried.contains(gone) && self.bury(*gone).await {
                    buried.insert(*gone);
                }
            }
            for (id, cell) in &parts.cells {
                if let Some(local) = self.get(*id) {
                    // The node that was supposed to initialize the group may be down. Errors are
                    // ignored because a failed replica reports its own failure.
                    drop(self.initialize(cell, &local.group).await);
                    continue;
                }
                let is_ours = takes_part(&parts, *id, NodeId(self.shared.parts.node));
                let is_left = !is_ours && self.was_here(*id) && !given_up.contains(id);
                if !(is_ours || is_left) {
                    continue;
                }
                match self.start(*id, cell).await {
                    Ok(()) => {}
                    Err(error) if is_ours => return error,
                    Err(error) => {
                        tracing::warn!(cell = cell.name, %error, "failed to clean up the replica of a cell that this node has left");
                        given_up.insert(*id);
                    }
                }
            }
            if control.changed().await.is_err() {
                // The control replica has stopped, so the node is shutting down.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Stops the local replica of an abandoned cell and deletes its log and snapshots. Returns true
    /// if nothing remains.
    ///
    /// The data is never read again, and its log entries would prevent the shared log segments from
    /// being reclaimed.
    async fn bury(&self, gone: CellId) -> bool {
        let local = self.shared.cells.write().remove(&gone);
        if let Some(local) = local {
            self.shared.parts.doors.leave(gone.0);
            local.stop.stop();
            local.group.shutdown().await;
            tracing::warn!(
                cell = local.name,
                "stopped the local replica of an abandoned cell"
            );
        }
        let log = self.shared.parts.wal.group(GroupId(gone.0));
        let Some(last) = log.last() else { return true };
        // Purge the log first, which also makes the control group's commit position durable.
        // Otherwise a node that crashes here could restart without knowing that the cell was
        // abandoned, try to start the replica, and fail on the missing snapshot.
        if let Err(error) = log.purge(last, None).await {
            tracing::warn!(cell = gone.0, %error, "failed to purge the log of an abandoned cell");
            return false;
        }
        let forgotten = self.shared.parts.snapshots.forget(GroupId(gone.0)).await;
        if let Err(error) = &forgotten {
            tracing::warn!(cell = gone.0, %error, "failed to delete the snapshots of an abandoned cell");
        }
        forgotten.is_ok()
    }

    /// Starts the node-wide archive maintenance task.
    fn keep_archive(&self) {
        let parts = &self.shared.parts;
        let cells = Arc::downgrade(&self.shared);
        let archives = move || {
            let cells = cells.upgrade().map(|shared| Self { shared }.with_left());
            let cells = cells.unwrap_or_default();
            cells.iter().map(|cell| cell.archive.clone()).collect()
        };
        Upkeep::start(parts.archive.clone(), archives);
    }

    async fn start(&self, id: CellId, cell: &Cell) -> Result<(), NodeError> {
        let parts = &self.shared.parts;
        let group = GroupId(id.0);
        let ground = Ground {
            env: &parts.env,
            dir: &parts.dir,
            wal: &parts.wal,
            host: &parts.host,
        };
        let name = format!("cell {}", cell.name);
        // A node that was not yet a voter had no log to lose.
        let ran_here = cell.running && self.sits_in(cell);
        marks::begin(ground, group, (&name, ran_here)).await?;
        let (replica, view) = self.replica(id);
        let spec = GroupSpec {
            group,
            name: cell.name.as_str().into(),
            wal: parts.wal.clone(),
            snapshots: parts.snapshots.clone(),
            options: parts.options.clone(),
        };
        let handle = parts.host.start_group(spec, replica).await?;
        let stop = parts.stop.child();
        let archive = parts.archive.until(stop.token());
        let archive = CellArchive::start(archive, id, view.clone(), &handle);
        let (cell_handle, duties) = self.serve((id, stop.token()), &handle, (&view, &archive));
        let homes = Arc::new(ControlHomes::new(parts.control.clone()));
        let door = Arc::new(parts.doors.clone());
        let hook = parts.hook.clone().map(|hook| hook as Arc<dyn IntakeHook>);
        let owner = api::CellOwner::new(id, cell_handle.clone())
            .among(homes, door)
            .by_calendar(Arc::new(parts.calendar.clone()))
            .asking(hook);
        let floor = owner.floor(&cell.name);
        let router = self.route((id, stop.token()), cell_handle, owner.waits());
        parts
            .doors
            .serve(id.0, Arc::new(owner), handle.leadership());
        self.initialize(cell, &handle).await?;
        let members = Members {
            cell: id,
            name: cell.name.clone(),
            node: parts.node,
            group: handle.clone(),
            archive: archive.clone(),
            control: parts.control.clone(),
            doors: parts.doors.clone(),
        };
        let members = parts.env.raft.spawn("members", members.run(stop.token()));
        let local = LocalCell {
            id,
            name: cell.name.clone(),
            group: handle,
            view,
            archive,
            floor,
            stop,
            _duties: duties,
            _router: router,
            _members: members,
        };
        self.shared.cells.write().insert(id, Arc::new(local));
        tracing::info!(
            cell = cell.name,
            at_node = parts.node,
            "started a cell replica"
        );
        Ok(())
    }

    fn replica(&self, id: CellId) -> (CellReplica, View) {
        let parts = &self.shared.parts;
        let (replica, view) = conversation::replica(id);
        let replica = replica.traced(parts.env.tracer.clone());
        (replica.beside(&parts.plan), view)
    }

    fn serve(
        &self,
        (id, stop): (CellId, Stop),
        group: &GroupHandle<CellReplica>,
        (view, archive): (&View, &CellArchive),
    ) -> (CellHandle, Task<()>) {
        let parts = &self.shared.parts;
        let parts_of_cell = CellParts {
            cell: id,
            env: parts.env.clone(),
            group: Arc::new(group.clone()),
            view: view.clone(),
            plan: parts.plan.clone(),
            faults: Arc::new(Outages::new(&parts.presence, &parts.control)),
            interrupted_after_ms: parts.interrupted_after_ms,
            archives: archive.for_cell(),
            stop,
        };
        let registry = ControlRegistry::new(parts.control.clone());
        let voters = PeerVoters::new(parts.doors.clone(), id);
        conversation::start_known(parts_of_cell, Arc::new(registry), Arc::new(voters))
    }

    /// Starts the router task, which shares work between this cell and the others.
    fn route(
        &self,
        (id, stop): (CellId, Stop),
        handle: CellHandle,
        waits: Arc<dyn router::Waits>,
    ) -> Task<()> {
        let parts = &self.shared.parts;
        router::start(router::RouterParts {
            cell: id,
            env: parts.env.clone(),
            handle,
            door: Arc::new(parts.doors.clone()),
            calendar: Arc::new(parts.calendar.clone()),
            neighbours: Arc::new(ControlNeighbours::new(parts.control.clone(), id)),
            waits,
            stop,
        })
    }

    /// Initializes the cell's Raft membership, once, if this node is the cell's first member. That
    /// member is at the home site and becomes the first leader.
    async fn initialize(
        &self,
        cell: &Cell,
        group: &GroupHandle<CellReplica>,
    ) -> Result<(), NodeError> {
        let control = self.shared.parts.control.latest();
        let is_first = || first_member(&control, cell) == Some(NodeId(self.shared.parts.node));
        if cell.running || !is_first() || group.is_initialized().await {
            return Ok(());
        }
        let known = |node: &NodeId| Some((node.0, member(&control, *node)?));
        let members = cell.members.values().filter_map(known);
        match group.initialize(members.collect()).await {
            Ok(()) | Err(raft::MemberError::AlreadyInitialized) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns true if the cell's leader has replicated to every member, ignoring nodes that are
    /// being decommissioned. Works without a local replica of the cell.
    pub(crate) async fn is_complete(&self, id: CellId) -> bool {
        let control = self.shared.parts.control.latest();
        let Some(cell) = control.cells.get(&id) else {
            return false;
        };
        let us = self.shared.parts.node;
        let leaves = |node: &Node| !node.stays();
        let local = self.get(id).map(|cell| cell.group.status());
        let leader = local.as_ref().and_then(|status| status.leader);
        if let Some(status) = local.filter(|_| leader == Some(us)) {
            let leaves = |voter| control.nodes.get(&NodeId(voter)).is_some_and(leaves);
            return all_heard(&status, us, leaves);
        }
        let leaves = |name: &str| {
            let mut nodes = control.living_nodes();
            nodes.any(|(_, node)| node.name.as_str() == name && leaves(node))
        };
        // Only the leader knows the replication progress of the followers.
        let heard = |member: &MemberView| member.trails.is_some() || leaves(&member.node);
        let complete =
            |group: &GroupView| !group.members.is_empty() && group.members.iter().all(heard);
        let said = match leader {
            Some(leader) => self.group_at(leader, cell).await.filter(complete),
            // A member learns of the first leader through Raft. Polling the other nodes in the
            // meantime would delay the creation of the remaining cells until clients are already
            // being served.
            None if self.sits_in(cell) => None,
            None => self.said(cell, complete).await,
        };
        said.is_some()
    }

    /// Waits until every cell has adopted a routing configuration version, or until the deadline.
    ///
    /// Returns the names of the cells that have adopted it and the names of those that have not.
    pub(crate) async fn adopted(
        &self,
        version: PlanVersion,
        until: Instant,
    ) -> (Vec<String>, Vec<String>) {
        let cells = self.shared.parts.control.latest().cells.clone();
        let (mut adopted, mut behind) = (Vec::new(), Vec::new());
        for (id, cell) in cells {
            let there = match self.seat(id) {
                Some(local) => timeout_at(until, wait_here(&local, version)).await.is_ok(),
                None => timeout_at(until, self.wait_there(&cell, version))
                    .await
                    .is_ok(),
            };
            if there {
                adopted.push(cell.name)
            } else {
                behind.push(cell.name)
            }
        }
        (adopted, behind)
    }

    /// Polls the members of a cell without a local replica until one of them has adopted `version`.
    async fn wait_there(&self, cell: &Cell, version: PlanVersion) {
        let adopted = |group: &GroupView| group.plan_version >= version.0;
        while self.said(cell, adopted).await.is_none() {
            tokio::time::sleep(ASK_EVERY).await;
        }
    }

    /// Queries the cell's other voters in turn and returns the first group status that satisfies
    /// `wanted`.
    async fn said(&self, cell: &Cell, wanted: impl Fn(&GroupView) -> bool) -> Option<GroupView> {
        for member in cell.voters() {
            // A node has no connection to itself, so the request would time out.
            if member.0 == self.shared.parts.node {
                continue;
            }
            let group = self.group_at(member.0, cell).await;
            if let Some(group) = group.filter(&wanted) {
                return Some(group);
            }
        }
        None
    }

    /// Fetches the status of a cell's Raft group from another node.
    async fn group_at(&self, node: u64, cell: &Cell) -> Option<GroupView> {
        let account = self.shared.parts.doors.node_status(node, ASK_WAIT).await?;
        let mut groups = account.groups.into_iter();
        groups.find(|group| group.group == cell.name)
    }

    /// Sends a request to the cell's leader, which may be local or remote.
    pub(crate) async fn ask_leader(&self, cell: CellId, request: Request) -> CallAnswer {
        let call = ForwardCall {
            group: cell.0,
            deadline_ms: millis(LEADER_WAIT),
            request: Some(request),
            ..ForwardCall::default()
        };
        self.shared.parts.doors.call(call).await
    }

    /// Returns the cell's voters that any responding node can reach. They may be serving the cell
    /// even if this node cannot reach them.
    pub(crate) async fn answering(&self, cell: &Cell) -> Vec<NodeId> {
        let heard = self.heard().await;
        cell.voters().filter(|id| heard.contains(id)).collect()
    }

    /// Returns the nodes that are reachable from this node or from any peer that responds to it.
    pub(crate) async fn heard(&self) -> BTreeSet<NodeId> {
        let parts = &self.shared.parts;
        let control = parts.control.latest();
        let others = control.living_nodes().map(|(id, _)| id.0);
        let asked = others.filter(|id| *id != parts.node).map(|id| async move {
            let account = parts.doors.node_status(id, ASK_WAIT).await?;
            Some(account.hears.into_iter().chain([id]))
        });
        let heard = join_all(asked).await.into_iter().flatten().flatten();
        heard.chain([parts.node]).map(NodeId).collect()
    }

    /// Returns the cell's current voters, as reported by a replica that knows the leader.
    pub(crate) async fn voters(&self, id: CellId) -> Option<BTreeSet<u64>> {
        if let Some(local) = self.seat(id) {
            let status = local.group.status();
            if status.leader.is_some() {
                return Some(status.voters.into_iter().collect());
            }
        }
        let parts = self.shared.parts.control.latest();
        let led = |group: &GroupView| !group.leader.is_empty();
        let group = self.said(parts.cells.get(&id)?, led).await?;
        let voters = group.members.iter().filter(|member| member.voter);
        let named = |name: &str| {
            let mut nodes = parts.living_nodes();
            nodes.find(|(_, node)| node.name.as_str() == name)
        };
        // If a voter's name is not in the control state yet, return `None` and retry on the next
        // pass.
        voters
            .map(|voter| named(&voter.node).map(|(id, _)| id.0))
            .collect()
    }

    /// Returns the status of each local cell replica's Raft group.
    pub(crate) fn group_views(&self) -> Vec<GroupView> {
        let control = self.shared.parts.control.latest();
        let us = control.nodes.get(&NodeId(self.shared.parts.node));
        let us = us.map(|node| node.name.to_string()).unwrap_or_default();
        let view = |cell: Arc<LocalCell>| {
            let status = cell.group.status();
            let mut view = group_view(&cell.name, &status, self.shared.parts.node, &control);
            view.cell = cell.id.0;
            view.plan_version = cell.plan_version();
            view.commanded = cell.view.with(|_, applied| applied.0);
            note_halt(&mut view, &us, &cell.group.halted());
            note_passed_over(&mut view, &cell.group);
            let waiting = cell.archive.waiting();
            view.ended_waiting = waiting.count;
            view.ended_waiting_bytes = waiting.bytes;
            if let Some((last, age_ms)) = cell.view.checkpoint() {
                view.checkpoint = last.mark.index.0;
                view.checkpoint_age_ms = age_ms;
            }
            view
        };
        self.all().into_iter().map(view).collect()
    }

    /// Returns the status of this node's archive.
    pub(crate) fn archive_view(&self) -> Option<ArchiveView> {
        let all: Vec<CellArchive> = self.all().iter().map(|cell| cell.archive.clone()).collect();
        Some(self.shared.parts.archive.view(&all))
    }

    /// Shuts down every local cell replica.
    pub(crate) async fn shutdown(&self) {
        for cell in self.with_left() {
            cell.group.shutdown().await;
        }
    }
}

async fn wait_here(cell: &LocalCell, version: PlanVersion) {
    let mut applied = cell.view.applied();
    while cell.plan_version() < version.0 {
        runtime::changed(&mut applied).await;
    }
}

/// Returns true if every voter that is not being decommissioned has stored at least one entry.
/// Meaningful only on the leader.
fn all_heard(status: &GroupStatus, us: u64, leaves: impl Fn(u64) -> bool) -> bool {
    let heard = |voter: &u64| {
        *voter == us
            || leaves(*voter)
            || status
                .followers
                .iter()
                .any(|one| one.node == *voter && one.matched > 0)
    };
    status.voters.iter().all(heard)
}
