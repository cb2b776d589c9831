//! Hosts this node's cell replicas, and answers queries about local and remote cells.
//!
//! [`CellHost`] watches the control state and starts a replica of each cell that is placed on
//! this node, with its actors, router, archive and request handler. `members` then changes the
//! cell's Raft membership to match the layout, and [`leader_balancer`] moves leaders to their
//! preferred nodes. [`shard_map`] finds a customer's or agent's cell, and [`quorum_probe`] detects
//! that the node is isolated. [`record_store`] gives services access to the records of every group.
//!
//! Each cell's Raft group is started once and initialized once. A node refuses to start a replica
//! of a running cell if its log for that cell is empty (see [`group_markers`]). The `topology` crate
//! decides which cells exist.

mod former;
pub mod group_markers;
pub mod group_view;
pub mod intake_hook;
pub mod leader_balancer;
pub mod members;
pub mod quorum_probe;
pub mod reads;
pub mod record_store;
mod repair;
mod replica_report;
pub mod shard_map;
pub mod voters;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cell::actors::{CellDeps, CellHandle, CellReplica, ReplicaView};
use futures::future::join_all;
use parking_lot::RwLock;
use platform::{Env, Opaque, Task};
use ports::{Group, GroupStatus, IntakeHook, LeaderClient as _};
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1::{ArchiveView, GroupView, MemberView, Refusal};
use proto_internal::raft::v1::ForwardCall;
use raft::{GroupHandle, GroupOptions, GroupSpec, Host};
use storage::{GroupId, SnapshotStore, Wal};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};
use topology::placement::copies::is_copying;
use topology::placement::{bootstrap_member, has_replica, should_host_replica};
use topology::state::{CellRecord, NodeRecord};
use types::ids::{CellId, NodeId, RoutingConfigVersion};

use crate::archive::{ArchiveMaintenance, CellArchive, NodeArchive};
use crate::cells::group_markers::{GroupStartContext, ReplicaStartError};
use crate::cells::group_view::{add_halt, add_skipped_entries, group_view};
use crate::cells::intake_hook::IntakeHookClient;
use crate::cells::members::{MembershipReconciler, member, possible_voters};
use crate::cells::shard_map::{ControlPeerCells, ControlRegistry, ControlShardMap, OutageDetector};
use crate::cells::voters::PeerVoters;
use crate::control_state::{ControlStateWatch, RoutingConfigWatch};
use crate::forward::connected_edges::ConnectedEdges;
use crate::forward::{Forwarder, millis};

/// Timeout for a status request to another node.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a call to a cell's leader.
const LEADER_CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// Interval for polling a cell on other nodes until it has switched to a new version of the routing
/// configuration.
const ADOPTION_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Manages the cell replicas on this node. Cheap to clone.
#[derive(Clone)]
pub struct CellHost {
    shared: Opaque<Arc<Shared>>,
}

struct Shared {
    deps: CellHostDeps,
    cells: RwLock<BTreeMap<CellId, Arc<LocalCell>>>,
    /// Held while replicas are started or deleted.
    starting: tokio::sync::Mutex<()>,
    intents: Arc<cell::handlers::Intents>,
}

/// Dependencies needed to start cell replicas.
pub struct CellHostDeps {
    /// The node's clock, disk, network and executors.
    pub env: Env,
    /// The ID of this node.
    pub node: u64,
    /// The node's data directory.
    pub dir: PathBuf,
    /// Runs this node's Raft groups.
    pub host: Host,
    /// The write-ahead log that all local replicas share.
    pub wal: Wal,
    /// The snapshots of all local replicas.
    pub snapshots: SnapshotStore,
    /// Sends calls to group leaders and to other nodes.
    pub forwarder: Forwarder,
    /// The edges that are connected to this node.
    pub connected_edges: ConnectedEdges,
    /// The control state of the local replica.
    pub control: ControlStateWatch,
    /// Whether that replica has caught up since the node started.
    pub control_sync: shard_map::ControlSync,
    /// The active routing configuration.
    pub routing_config: RoutingConfigWatch,
    /// The resource limits for each cell's Raft group.
    pub options: GroupOptions,
    /// The node-wide archive, in which each cell stores its closed conversations.
    pub archive: NodeArchive,
    /// The external intake hook, which can override the routing configuration for new
    /// conversations.
    pub hook: Option<Arc<IntakeHookClient>>,
    /// The audit log, in which leaders record staff reads.
    pub audit: cell::handlers::AuditLogSlot,
    /// The service that leaders ask about private tickets.
    pub privacy: cell::handlers::PrivacySlot,
    /// The service that leaders ask about the files of a message.
    pub files: cell::handlers::FilesSlot,
    /// Runs the calls to services that name a cell.
    pub services: cell::handlers::ServicesSlot,
    /// The budgets of anonymous visitors.
    pub anonymous: platform::config::AnonymousConfig,
    /// Canceled when the node shuts down.
    pub stop: CancellationToken,
}

/// A cell replica that runs on this node.
pub struct LocalCell {
    /// The cell's ID, which is also its Raft group ID.
    pub id: CellId,
    /// The cell's display name, such as `fra-c1`.
    pub name: String,
    /// The local replica of the cell's Raft group.
    pub group: GroupHandle<CellReplica>,
    /// Read access to the state that the replica has applied.
    pub view: ReplicaView,
    /// The local archive of the cell's closed conversations.
    pub archive: CellArchive,
    /// The source of this replica's real-time statistics for supervisor streams.
    pub realtime_stats: cell::handlers::LocalStats,
    /// Lets the leaders of other cells on this node read the replica and its archive.
    handle: CellHandle,
    /// Cancels the tasks that belong to this cell.
    stop: DropGuard,
    _leader_tasks: Task<()>,
    _router: Task<()>,
    _members: Task<()>,
}

impl LocalCell {
    /// Returns the version of the routing configuration that this replica currently uses.
    pub fn routing_config_version(&self) -> u64 {
        self.view.with(|cell, _| cell.state().meta().config_version.0)
    }
}

impl CellHost {
    /// Provides the service that knows private tickets. Until then, the reads that need it wait.
    pub fn set_privacy(&self, privacy: &Arc<dyn ports::ConversationPrivacy>) {
        drop(self.shared.deps.privacy.set(Arc::downgrade(privacy)));
    }

    /// Provides the service that knows the stored files. Until then, the messages with files wait.
    pub fn set_files(&self, files: &Arc<dyn ports::FileDescriptions>) {
        drop(self.shared.deps.files.set(Arc::downgrade(files)));
    }

    /// Provides the services. Until then, the calls to them are refused with a retry hint.
    pub fn set_services(&self, services: &Arc<dyn ports::Dispatcher>) {
        drop(self.shared.deps.services.set(Arc::downgrade(services)));
    }

    /// Provides the audit log. Until then, the staff reads that must be recorded wait.
    pub fn set_audit_log(&self, log: &Arc<dyn ports::AuditLog>) {
        drop(self.shared.deps.audit.set(Arc::downgrade(log)));
    }

    /// Creates a manager without replicas. [`Self::watch_control_state`] starts them.
    pub fn new(deps: CellHostDeps) -> Self {
        let shared = Shared {
            deps,
            cells: RwLock::default(),
            starting: Default::default(),
            intents: Arc::default(),
        };
        Self { shared: Opaque::new(Arc::new(shared)) }
    }

    /// Returns true once the control replica has caught up since the node started.
    pub fn is_control_synced(&self) -> bool {
        self.shared.deps.control_sync.pending_group().is_none()
    }

    /// Returns the external intake hook, if one is configured.
    pub fn hook(&self) -> Option<&IntakeHookClient> {
        self.shared.deps.hook.as_deref()
    }

    /// Returns the local replicas of cells that this node is a member of or is joining, ordered by
    /// cell ID.
    pub fn all(&self) -> Vec<Arc<LocalCell>> {
        let state = self.shared.deps.control.latest();
        let local_node = NodeId(self.shared.deps.node);
        let mut cells = self.all_including_former();
        cells.retain(|cell| should_host_replica(&state, cell.id, local_node));
        cells
    }

    /// Returns all local replicas, including those of cells that this node has left. Those run only
    /// to purge their logs.
    fn all_including_former(&self) -> Vec<Arc<LocalCell>> {
        self.shared.cells.read().values().cloned().collect()
    }

    /// Returns the local replicas that may be read: those of a voter, and the complete copies. A
    /// replica that is joining or leaving is not authoritative.
    pub fn serving_replicas(&self) -> Vec<Arc<LocalCell>> {
        let mut cells = self.all_including_former();
        cells.retain(|cell| self.is_serving(cell));
        cells
    }

    fn is_serving(&self, local: &LocalCell) -> bool {
        let state = self.shared.deps.control.latest();
        let node = NodeId(self.shared.deps.node);
        state.cells.get(&local.id).is_some_and(|cell| cell.is_voter(node))
            || (has_replica(&state, local.id, node) && *local.view.applied().borrow() > 0)
    }

    /// Returns true if this node is connected to a quorum of some cell in which it does not vote,
    /// and so can forward client requests to it.
    pub(crate) fn reaches_remote_cell(&self) -> bool {
        let control = self.shared.deps.control.latest();
        let mut others = control.cells.iter().filter(|(_, cell)| !self.is_voter_in(cell));
        others.any(|(id, cell)| self.is_connected_to(*id, cell))
    }

    fn is_connected_to(&self, id: CellId, cell: &CellRecord) -> bool {
        cell.running && self.shared.deps.forwarder.reaches_majority(id, cell)
    }

    /// Returns true if this node can reach a quorum of the cell.
    ///
    /// Also returns true for an unknown cell, so that the forwarder reports the specific error.
    pub(crate) fn reaches_quorum(&self, id: CellId, silent: Duration) -> bool {
        let control = self.shared.deps.control.latest();
        match (self.serving_replica(id), control.cells.get(&id)) {
            (Some(local), _) => local.group.has_quorum_contact(silent),
            (None, cell) => cell.is_none_or(|cell| self.is_connected_to(id, cell)),
        }
    }

    fn is_voter_in(&self, cell: &CellRecord) -> bool {
        cell.is_voter(NodeId(self.shared.deps.node))
    }

    /// Returns the local replica of `cell`, if there is one.
    pub fn get(&self, cell: CellId) -> Option<Arc<LocalCell>> {
        self.shared.cells.read().get(&cell).cloned()
    }

    /// Returns the local replica of a cell if it may be read. See [`Self::serving_replicas`].
    pub fn serving_replica(&self, cell: CellId) -> Option<Arc<LocalCell>> {
        self.get(cell).filter(|local| self.is_serving(local))
    }

    /// Returns true if the local log has entries for the cell. The replica of a cell that this node
    /// has left is still started so that it can purge its log.
    fn has_local_log(&self, cell: CellId) -> bool {
        let log = self.shared.deps.wal.group(GroupId(cell.0));
        log.last().is_some()
    }

    /// Watches the control group's state and starts a replica of every cell that this node is a
    /// member of or is joining.
    ///
    /// # Errors
    /// Returns only when a replica cannot or must not be started, which is fatal for the node.
    pub async fn watch_control_state(self) -> ReplicaStartError {
        self.start_archive_maintenance();
        self.start_intent_training();
        let mut control = self.shared.deps.control.clone();
        let (mut failed_cleanups, mut removed) = (BTreeSet::new(), BTreeSet::new());
        loop {
            let starting = self.shared.starting.lock().await;
            let state = control.latest_and_mark_seen();
            for abandoned in state.abandoned_cells.keys() {
                if !removed.contains(abandoned) && self.remove_abandoned(*abandoned).await {
                    removed.insert(*abandoned);
                }
            }
            for (id, cell) in &state.cells {
                if let Some(local) = self.get(*id) {
                    // The node that was supposed to initialize the group may be down.
                    // tidy: allow(dropped-error) a failed replica reports its own failure
                    drop(self.initialize(cell, &local.group).await);
                    continue;
                }
                let should_host = should_host_replica(&state, *id, NodeId(self.shared.deps.node));
                let is_former_member =
                    !should_host && self.has_local_log(*id) && !failed_cleanups.contains(id);
                if !(should_host || is_former_member) {
                    continue;
                }
                match self.start(*id, cell).await {
                    Ok(()) => {}
                    Err(error) if should_host => return error,
                    Err(error) => {
                        tracing::warn!(cell = cell.name, %error, "failed to clean up the replica of a cell that this node has left");
                        failed_cleanups.insert(*id);
                    }
                }
            }
            drop(starting);
            if control.changed().await.is_err() {
                // The control replica has stopped, so the node is shutting down.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Stops a cell's local replica and its tasks. Returns false if none was running.
    async fn stop_replica(&self, id: CellId) -> bool {
        let local = self.shared.cells.write().remove(&id);
        let Some(local) = local else {
            return false;
        };
        self.shared.deps.forwarder.unregister_group(id.0);
        local.stop.token().cancel();
        local.group.shutdown().await;
        true
    }

    /// Stops the local replica of an abandoned cell (one given up after permanently losing its
    /// quorum) and deletes its log and snapshots. Returns true if nothing remains.
    ///
    /// The data is never read again, and its log entries would prevent the shared log segments from
    /// being reclaimed.
    async fn remove_abandoned(&self, abandoned: CellId) -> bool {
        if self.stop_replica(abandoned).await {
            let cell = abandoned.name();
            tracing::warn!(cell, "stopped the local replica of an abandoned cell");
        }
        let deleted = self.delete_abandoned(GroupId(abandoned.0)).await;
        if let Err(error) = &deleted {
            tracing::warn!(cell = abandoned.name(), %error, "failed to delete the replica of an abandoned cell");
        }
        deleted.is_ok()
    }

    async fn delete_abandoned(&self, group: GroupId) -> std::io::Result<()> {
        let deps = &self.shared.deps;
        // A node does not start if a group with a marker lacks its snapshot.
        group_markers::remove_marker(&deps.env, &deps.dir, group).await?;
        // Purge the log first, which also makes the control group's commit position durable.
        // Otherwise a node that crashes here could restart without knowing that the cell was
        // abandoned, try to start the replica, and fail on the missing snapshot.
        let log = deps.wal.group(group);
        if let Some(last) = log.last() {
            log.purge(last, None).await.map_err(std::io::Error::other)?;
        }
        deps.snapshots.remove_group(group).await
    }

    /// Starts the node-wide archive maintenance task.
    fn start_archive_maintenance(&self) {
        let deps = &self.shared.deps;
        let cells = Arc::downgrade(&self.shared);
        let archives = move || {
            let host = cells.upgrade().map(|shared| Self { shared: Opaque::new(shared) });
            let cells = host.map(|host| host.all_including_former()).unwrap_or_default();
            cells.iter().map(|cell| cell.archive.clone()).collect()
        };
        ArchiveMaintenance::start(deps.archive.clone(), archives);
    }

    /// Keeps the node's intent model trained until the node stops.
    fn start_intent_training(&self) {
        let Shared { deps, intents, .. } = &**self.shared;
        let training = intents.clone().keep_trained(deps.env.clone(), deps.routing_config.clone());
        let training = deps.stop.clone().run_until_cancelled_owned(training);
        deps.env.edge.spawn("intents", training).detach();
    }

    async fn start(&self, id: CellId, cell: &CellRecord) -> Result<(), ReplicaStartError> {
        let deps = &self.shared.deps;
        let group = GroupId(id.0);
        let start_context =
            GroupStartContext { env: &deps.env, dir: &deps.dir, wal: &deps.wal, host: &deps.host };
        let name = format!("cell {}", cell.name);
        // A node that was not yet a voter had no log to lose.
        let ran_here = cell.running && self.is_voter_in(cell);
        group_markers::prepare_group(start_context, group, &name, ran_here).await?;
        let cleared_log_end = group_markers::cleared_log_end(&deps.env, &deps.dir, group).await?;
        let (replica, view) = self.replica(id);
        let spec = GroupSpec {
            group,
            name: cell.name.as_str().into(),
            wal: deps.wal.clone(),
            snapshots: deps.snapshots.clone(),
            options: GroupOptions { cleared_log_end, ..deps.options.clone() },
        };
        let handle = deps.host.start_group(spec, replica).await?;
        let stop = deps.stop.child_token().drop_guard();
        let archive = deps.archive.with_cancellation(stop.token().clone());
        let archive = CellArchive::start(archive, id, view.clone(), &handle);
        let (cell_handle, duties) = self.serve(id, stop.token().clone(), &handle, &view, &archive);
        let handler = self.leader_handler(id, cell_handle.clone());
        let realtime_stats = handler.local_stats(&cell.name);
        let router = self.start_router(
            id,
            stop.token().clone(),
            cell_handle.clone(),
            handler.wait_estimator(),
        );
        deps.forwarder.register_group(id.0, Arc::new(handler), handle.leadership());
        self.initialize(cell, &handle).await?;
        let members = MembershipReconciler {
            cell: id,
            name: cell.name.clone(),
            node: deps.node,
            group: handle.clone(),
            archive: archive.clone(),
            control: deps.control.clone(),
            forwarder: deps.forwarder.clone(),
            timer_clock: deps.env.timer_clock.clone(),
        };
        let members = deps.env.raft.spawn("members", members.run(stop.token().clone()));
        let local = LocalCell {
            id,
            name: cell.name.clone(),
            group: handle,
            view,
            archive,
            realtime_stats,
            handle: cell_handle,
            stop,
            _leader_tasks: duties,
            _router: router,
            _members: members,
        };
        self.shared.cells.write().insert(id, Arc::new(local));
        tracing::info!(cell = cell.name, "started a cell replica");
        Ok(())
    }

    /// Builds the RPC handlers that serve the cell while this node leads it.
    fn leader_handler(&self, id: CellId, cell: CellHandle) -> cell::handlers::LeaderHandler {
        let deps = &self.shared.deps;
        let shard_map = Arc::new(ControlShardMap::new(deps.control.clone()));
        let hook = deps.hook.clone().map(|hook| hook as Arc<dyn IntakeHook>);
        let control = deps.control.clone();
        let limits = cell::handlers::AnonymousLimits {
            conversations_per_day: deps.anonymous.conversations_per_day,
            open_conversations: deps.anonymous.open_conversations,
            total_factor: deps.anonymous.total_factor,
        };
        // The reference is weak because the host's forwarder owns the handler.
        let host = Arc::downgrade(&*self.shared);
        let local_replica = move |id: CellId| {
            let host = Self { shared: Opaque::new(host.upgrade()?) };
            host.serving_replica(id).map(|cell| cell.handle.clone())
        };
        let host = Arc::downgrade(&*self.shared);
        let reaches_quorum = move |id: CellId, within| {
            let host = host.upgrade().map(|shared| Self { shared: Opaque::new(shared) });
            host.is_some_and(|host| host.reaches_quorum(id, within))
        };
        cell::handlers::LeaderHandler::new(id, cell)
            .with_local_replicas(Arc::new(local_replica))
            .with_quorum_contact(Arc::new(reaches_quorum))
            .with_anonymous_limits(limits)
            .with_control_records(Arc::new(move || control.records()))
            .with_peers(shard_map, Arc::new(deps.forwarder.clone()))
            .with_routing_hook(hook)
            .with_intents(self.shared.intents.clone())
            .with_audit_log(deps.audit.clone())
            .with_privacy(deps.privacy.clone())
            .with_files(deps.files.clone())
            .with_services(deps.services.clone())
    }

    fn replica(&self, id: CellId) -> (CellReplica, ReplicaView) {
        let deps = &self.shared.deps;
        let (replica, view) = cell::actors::replica(id, deps.env.timer_clock.clone());
        let replica = replica.with_tracer(deps.env.tracer.clone());
        (replica.with_routing_config(&deps.routing_config), view)
    }

    fn serve(
        &self,
        id: CellId,
        stop: CancellationToken,
        group: &GroupHandle<CellReplica>,
        view: &ReplicaView,
        archive: &CellArchive,
    ) -> (CellHandle, Task<()>) {
        let deps = &self.shared.deps;
        let parts_of_cell = CellDeps {
            cell: id,
            env: deps.env.clone(),
            group: Arc::new(group.clone()),
            view: view.clone(),
            routing_config: deps.routing_config.clone(),
            faults: Arc::new(OutageDetector::new(&deps.connected_edges, &deps.control)),
            archives: archive.for_cell(),
            stop,
        };
        let registry = ControlRegistry::new(deps.control.clone());
        let voters = PeerVoters::new(deps.forwarder.clone(), id);
        cell::actors::start_cell(parts_of_cell, Arc::new(registry), Arc::new(voters))
    }

    /// Starts the router task, which lets waiting conversations be served by agents of other cells.
    fn start_router(
        &self,
        id: CellId,
        stop: CancellationToken,
        handle: CellHandle,
        ewt: Arc<dyn cell::router_task::EwtSource>,
    ) -> Task<()> {
        let deps = &self.shared.deps;
        cell::router_task::start(cell::router_task::RouterDeps {
            cell: id,
            env: deps.env.clone(),
            handle,
            leader_client: Arc::new(deps.forwarder.clone()),
            directory: Arc::new(ControlPeerCells::new(
                deps.control.clone(),
                deps.control_sync.clone(),
                id,
            )),
            ewt,
            stop,
        })
    }

    /// Initializes the cell's Raft membership, once, if this node is the cell's first member. That
    /// member is at the home site and becomes the first leader.
    async fn initialize(
        &self,
        cell: &CellRecord,
        group: &GroupHandle<CellReplica>,
    ) -> Result<(), ReplicaStartError> {
        let control = self.shared.deps.control.latest();
        let is_first = || bootstrap_member(&control, cell) == Some(NodeId(self.shared.deps.node));
        if cell.running || !is_first() || group.is_initialized().await {
            return Ok(());
        }
        let known = |node: NodeId| Some((node.0, member(&control, node)?));
        let members = cell.voters().filter_map(known);
        match group.initialize(members.collect()).await {
            Ok(()) | Err(raft::MembershipError::AlreadyInitialized) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns true if the cell's leader has replicated to every member, ignoring nodes that are
    /// being decommissioned. Works without a local replica of the cell.
    pub async fn all_members_replicated(&self, id: CellId) -> bool {
        let control = self.shared.deps.control.latest();
        let Some(cell) = control.cells.get(&id) else {
            return false;
        };
        let local_node = self.shared.deps.node;
        let is_leaving = |node: &NodeRecord| !node.is_active();
        let local = self.get(id).map(|cell| cell.group.status());
        let leader = local.as_ref().and_then(|status| status.leader);
        if let Some(status) = local.filter(|_| leader == Some(local_node)) {
            let is_leaving = |voter| control.nodes.get(&NodeId(voter)).is_some_and(is_leaving);
            return all_voters_replicated(&status, local_node, is_leaving);
        }
        let is_leaving = |name: &str| {
            let mut nodes = control.member_nodes();
            nodes.any(|(_, node)| node.name.as_str() == name && is_leaving(node))
        };
        // Only the leader knows the replication progress of the followers.
        let is_reachable = |member: &MemberView| member.lag.is_some() || is_leaving(&member.node);
        let complete =
            |group: &GroupView| !group.members.is_empty() && group.members.iter().all(is_reachable);
        let group_status = match leader {
            Some(leader) => self.fetch_group_status(leader, cell).await.filter(complete),
            // A member learns of the first leader through Raft. Polling the other nodes in the
            // meantime would delay the creation of the remaining cells until clients are already
            // being served.
            None if self.is_voter_in(cell) => None,
            None => self.find_group_status(cell, complete).await,
        };
        group_status.is_some()
    }

    /// Waits until every cell has switched to a routing configuration version, or until the
    /// deadline.
    ///
    /// Returns the names of the cells that have switched and the names of those that have not.
    pub async fn wait_for_adoption(
        &self,
        version: RoutingConfigVersion,
        until: Instant,
    ) -> (Vec<String>, Vec<String>) {
        let cells = self.shared.deps.control.latest().cells.clone();
        let (mut adopted, mut behind) = (Vec::new(), Vec::new());
        for (id, cell) in cells {
            let has_adopted = match self.serving_replica(id) {
                Some(local) => {
                    timeout_at(until, wait_for_local_adoption(&local, version)).await.is_ok()
                }
                None => {
                    timeout_at(until, self.wait_for_remote_adoption(&cell, version)).await.is_ok()
                }
            };
            if has_adopted { adopted.push(cell.name) } else { behind.push(cell.name) }
        }
        (adopted, behind)
    }

    /// Polls the members of a cell without a local replica until one of them uses routing
    /// configuration `version`.
    async fn wait_for_remote_adoption(&self, cell: &CellRecord, version: RoutingConfigVersion) {
        let adopted = |group: &GroupView| group.routing_config_version >= version.0;
        while self.find_group_status(cell, adopted).await.is_none() {
            tokio::time::sleep(ADOPTION_POLL_INTERVAL).await;
        }
    }

    /// Queries the cell's other replicas in turn and returns the first group status that satisfies
    /// `wanted`.
    async fn find_group_status(
        &self,
        cell: &CellRecord,
        wanted: impl Fn(&GroupView) -> bool,
    ) -> Option<GroupView> {
        for member in possible_voters(cell) {
            // A node has no connection to itself.
            if member.0 == self.shared.deps.node {
                continue;
            }
            let group = self.fetch_group_status(member.0, cell).await;
            if let Some(group) = group.filter(&wanted) {
                return Some(group);
            }
        }
        None
    }

    /// Fetches the status of a cell's Raft group from another node.
    async fn fetch_group_status(&self, node: u64, cell: &CellRecord) -> Option<GroupView> {
        let node_status = self.shared.deps.forwarder.node_status(node, STATUS_TIMEOUT).await?;
        let mut groups = node_status.groups.into_iter();
        groups.find(|group| group.group == cell.name)
    }

    /// Sends a request to the cell's leader, which may be local or remote.
    pub async fn call_leader<R: Rpc>(
        &self,
        cell: CellId,
        request: R,
    ) -> Result<R::Response, Refusal> {
        let call = ForwardCall {
            group: cell.0,
            deadline_ms: millis(LEADER_CALL_TIMEOUT),
            ..ForwardCall::new(&request)
        };
        decode_response(self.shared.deps.forwarder.call(call).await)
    }

    /// Returns the cell's voters that any responding node can reach. They may be serving the cell
    /// even if this node cannot reach them.
    pub async fn reachable_voters(&self, cell: &CellRecord) -> Vec<NodeId> {
        let reachable = self.reachable_nodes().await;
        cell.voters().filter(|id| reachable.contains(id)).collect()
    }

    /// Returns the nodes that are reachable from this node or from any peer that responds to it.
    pub async fn reachable_nodes(&self) -> BTreeSet<NodeId> {
        let deps = &self.shared.deps;
        let control = deps.control.latest();
        let others = control.member_nodes().map(|(id, _)| id.0);
        let requests = others.filter(|id| *id != deps.node).map(|id| async move {
            let node_status = deps.forwarder.node_status(id, STATUS_TIMEOUT).await?;
            Some(node_status.connected_nodes.into_iter().chain([id]))
        });
        let reachable = join_all(requests).await.into_iter().flatten().flatten();
        reachable.chain([deps.node]).map(NodeId).collect()
    }

    /// Returns the cell's current voters, as reported by a replica that knows the leader.
    pub async fn voters(&self, id: CellId) -> Option<BTreeSet<u64>> {
        if let Some(local) = self.serving_replica(id) {
            let status = local.group.status();
            if status.leader.is_some() {
                return Some(status.voters.into_iter().collect());
            }
        }
        let state = self.shared.deps.control.latest();
        let led = |group: &GroupView| !group.leader.is_empty();
        let group = self.find_group_status(state.cells.get(&id)?, led).await?;
        let voters = group.members.iter().filter(|member| member.voter);
        let named = |name: &str| {
            let mut nodes = state.member_nodes();
            nodes.find(|(_, node)| node.name.as_str() == name)
        };
        // If a voter's name is not in the control state yet, return `None` and retry on the next
        // pass.
        voters.map(|voter| named(&voter.node).map(|(id, _)| id.0)).collect()
    }

    /// Returns the status of each local cell replica's Raft group.
    pub fn group_views(&self) -> Vec<GroupView> {
        let control = self.shared.deps.control.latest();
        let local_node = control.nodes.get(&NodeId(self.shared.deps.node));
        let local_node = local_node.map(|node| node.name.to_string()).unwrap_or_default();
        let view = |cell: Arc<LocalCell>| {
            let mut view = group_view(&cell.name, &cell.group, self.shared.deps.node, &control);
            view.cell = cell.id.0;
            view.routing_config_version = cell.routing_config_version();
            add_halt(&mut view, &local_node, &cell.group.halted());
            add_skipped_entries(&mut view, &cell.group);
            let waiting = cell.archive.backlog();
            view.archive_backlog = waiting.count;
            view.archive_backlog_bytes = waiting.bytes;
            if let Some((last, age_ms)) = cell.view.checkpoint() {
                view.checkpoint = last.hashes.index.0;
                view.checkpoint_age_ms = age_ms;
            }
            view
        };
        self.all().into_iter().map(view).collect()
    }

    /// Returns the archive that all of this node's cells share.
    pub fn node_archive(&self) -> &NodeArchive {
        &self.shared.deps.archive
    }

    /// Returns the status of this node's archive. A cell that the node is still copying does not make
    /// it incomplete, because nothing relies on that copy yet.
    pub fn archive_view(&self) -> Option<ArchiveView> {
        let deps = &self.shared.deps;
        let (control, cells) = (deps.control.latest(), self.all());
        let mut relied_on =
            cells.iter().filter(|cell| !is_copying(&control, cell.id, NodeId(deps.node)));
        let complete = relied_on.all(|cell| cell.archive.is_complete());
        let archives = Vec::from_iter(cells.iter().map(|cell| cell.archive.clone()));
        Some(ArchiveView { complete, ..deps.archive.view(&archives) })
    }

    /// Shuts down every local cell replica.
    pub async fn shutdown(&self) {
        for cell in self.all_including_former() {
            cell.group.shutdown().await;
        }
    }
}

async fn wait_for_local_adoption(cell: &LocalCell, version: RoutingConfigVersion) {
    let mut applied = cell.view.applied();
    while cell.routing_config_version() < version.0 {
        platform::changed(&mut applied).await;
    }
}

/// Returns true if every voter that is not being decommissioned has stored at least one entry.
/// Meaningful only on the leader.
fn all_voters_replicated(
    status: &GroupStatus,
    local_node: u64,
    is_leaving: impl Fn(u64) -> bool,
) -> bool {
    let is_reachable = |voter: &u64| {
        *voter == local_node
            || is_leaving(*voter)
            || status.followers.iter().any(|one| one.node == *voter && one.matched > 0)
    };
    status.voters.iter().all(is_reachable)
}
