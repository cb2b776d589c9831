//! A Raft group running on this node: startup, membership, proposals, reads, status and shutdown.
//!
//! This module implements `ports::Group`. Each proposal is fenced by the term in which the caller
//! believes this node to be the leader. The outcome is unknown only if openraft accepted the entry
//! and never responded.
//!
//! Networking is in `transport`, storage is in `log` and `replica`, and snapshots and stall
//! recovery are in `maintenance`.

pub(crate) mod votes;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dyn_async::dyn_async;
use futures::future::BoxFuture;
use mutants::mutant;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{
    ChangeMembershipError, ClientWriteError, Fatal, InitializeError, LinearizableReadError,
    RaftError,
};
use openraft::{ChangeMembers, Instant as _, RaftMetrics, ReadPolicy};
use platform::{AbortOnDrop, Opaque};
use ports::{
    Committed, FollowerStatus, Group, GroupStatus, Halt, Leadership, ProposeError, ReadError,
    StateMachine, TransferLeadershipError,
};
use proto_internal::raft::v1 as pb;
use storage::{GroupId, GroupLog, SnapshotStore, Wal};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::election::profile::{Profile, openraft_config};
use crate::election::{heartbeats, priority};
use crate::erased::{AnyMachine, AnyReply, ErasedMachine};
use crate::error::{MembershipError, StartError};
use crate::host::Host;
use crate::log::Log;
use crate::maintenance::{self, GroupMaintenance, TransferTarget};
use crate::recovery::repair::{Repairs, check_snapshot};
use crate::recovery::skip;
use crate::replica::{Replica, ReplicaContext, ReplicaShared};
use crate::snapshots::checkpoint::run_upkeep;
use crate::transport::PeerClientFactory;
use crate::transport::serve::{GroupRpcHandler, RaftInstance};
use crate::types::{Command, LeaderId, Member, ProposalResponder, Types};

/// Maximum command size: 12 MiB of payload plus its envelope. The largest command is a routing
/// configuration, with up to 6 MiB each for its text and its encoded form.
pub const COMMAND_BYTES_MAX: usize = 12 * 1024 * 1024 + 64 * 1024;
const _: () = assert!(COMMAND_BYTES_MAX < storage::PAYLOAD_BYTES_MAX);
const _: () = assert!(records::limits::TXN_BYTES_MAX < COMMAND_BYTES_MAX as u64);

/// Resource limits for a group.
#[derive(Debug, Clone)]
pub struct GroupOptions {
    /// Maximum number of proposals in flight; further ones fail with `Busy`. Defaults to 4,096,
    /// which is 4 MiB at 1 KiB each.
    pub proposals_max: usize,
    /// Bytes logged since the last snapshot that trigger a new one, provided they also exceed twice
    /// the size of that snapshot. An entry counts as at least 1 KiB. Defaults to 256 MiB.
    pub snapshot_log_bytes: u64,
    /// Number of entries retained after compaction, so that slightly lagging followers do not need
    /// a snapshot. Defaults to 10,000.
    pub trailing_entries: u64,
    /// Number of segments of the node's shared write-ahead log that this Raft group may keep from
    /// being deleted before it must take a snapshot. Defaults to 16, which is 1 GiB.
    pub segments_max: u64,
    /// The last entry that this node had when it left the group and cleared its log. It still votes
    /// as if it had that entry.
    pub cleared_log_end: Option<storage::EntryId>,
}

impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            proposals_max: 4_096,
            snapshot_log_bytes: 256 * 1024 * 1024,
            trailing_entries: 10_000,
            segments_max: 16,
            cleared_log_end: None,
        }
    }
}

/// The identity, storage and options needed to start a group.
pub struct GroupSpec {
    /// The group's ID, which is the same on every node.
    pub group: GroupId,
    /// A human-readable name for log messages.
    pub name: Arc<str>,
    /// The node's write-ahead log, shared by all groups.
    pub wal: Wal,
    /// The node's snapshot store.
    pub snapshots: SnapshotStore,
    /// The group's resource limits.
    pub options: GroupOptions,
}

/// A group running on this node. The state machine type is erased, so this code is compiled only
/// once.
pub struct RunningGroup {
    host: Host,
    group: GroupId,
    node: u64,
    raft: RaftInstance,
    shared: Arc<ReplicaShared>,
    log: GroupLog,
    proposals: Arc<Semaphore>,
    leadership: watch::Receiver<Leadership>,
    maintenance: GroupMaintenance,
    repairs: Repairs,
    _tasks: [AbortOnDrop<()>; 6],
}

impl Host {
    /// Starts a group from its state on disk.
    ///
    /// The replica participates in elections immediately. Wait for `wait_for_recovery` on the
    /// returned handle before serving requests from it.
    ///
    /// # Errors
    /// Fails if the log or the snapshot cannot be read.
    pub async fn start_group<M: StateMachine>(
        &self,
        spec: GroupSpec,
        machine: M,
    ) -> Result<GroupHandle<M>, StartError> {
        let machine = Box::new(ErasedMachine(machine));
        let running = self.start_untyped(spec, machine).await?;
        Ok(GroupHandle::new(running))
    }

    /// Returns a boxed future, so that openraft is instantiated in this crate instead of in each
    /// caller.
    fn start_untyped(
        &self,
        spec: GroupSpec,
        machine: AnyMachine,
    ) -> BoxFuture<'_, Result<Arc<RunningGroup>, StartError>> {
        let group = spec.group;
        let snapshots = spec.snapshots.clone();
        let starting = start(self.clone(), spec, machine);
        // openraft spawns its tasks on the runtime that starts it, which must be the `raft`
        // executor.
        let spawned = self.transport.env.raft.spawn("raft-start", starting);
        Box::pin(async move {
            let started = spawned.await.unwrap_or_else(|end| Err(end.to_string()));
            let reason = match started {
                Ok(running) => return Ok(running),
                Err(reason) => reason,
            };
            // openraft reports a storage error only as text.
            Err(match snapshots.verify(group).await {
                Err(damage @ storage::SnapshotError::Damaged { .. }) => {
                    StartError::Damaged { group, damage }
                }
                _ => StartError::Storage { group, reason },
            })
        })
    }
}

async fn start(
    host: Host,
    spec: GroupSpec,
    machine: AnyMachine,
) -> Result<Arc<RunningGroup>, String> {
    let identity = Arc::clone(&host.transport.identity);
    let shared = ReplicaShared::new();
    if let Some(end) = spec.options.cleared_log_end {
        shared.cleared_log_end.get_or_init(|| crate::log::to_log_id(end));
    }
    let log = spec.wal.group(spec.group);
    let context = ReplicaContext {
        group: spec.group,
        name: spec.name,
        span: host.transport.env.raft.span().clone(),
        store: spec.snapshots,
        log: log.clone(),
        compute: host.transport.env.compute.clone(),
        prefetch_pool: host.prefetch_pool.clone(),
    };
    check_snapshot(&context.store, spec.group, log.purged()).await.map_err(describe)?;
    let mut config = openraft_config(&identity.cluster_id, spec.options.trailing_entries);
    config.enable_elect = priority::may_campaign(&shared, &log);
    let config = Arc::new(config.validate().map_err(describe)?);
    let peers =
        PeerClientFactory::new(host.transport.clone(), spec.group.0).with_log(log.clone(), &shared);
    *shared.skipped.lock() = skip::committed_skips(&log).await.map_err(describe)?;
    let replica = Replica::new(machine, context.clone(), Arc::clone(&shared));
    let log = Log::new(log, Arc::clone(&shared));
    let starting = openraft::Raft::new(identity.node_id, config, peers, log, replica);
    let starting = host.tick_schedule.scope(Arc::clone(&shared.tick_pause), starting);
    let raft = starting.await.map_err(describe)?;
    // This cannot fail, because a replica is started only once.
    let _ = shared.raft_metrics.set(raft.metrics());
    let handler =
        GroupRpcHandler::new(raft.clone(), context.clone(), Arc::clone(&shared), &host.transport);
    host.transport.register_group(spec.group.0, handler);
    let group_log = context.log.clone();
    let table_task = run_upkeep(raft.clone(), shared.clone(), context.clone(), host.clone());
    let maintenance =
        GroupMaintenance::new(&host, &raft, &shared, context, spec.wal, &spec.options);
    let (leadership_tx, leadership) = watch::channel(Leadership::default());
    let node = identity.node_id;
    let leadership_task =
        maintenance::publish_leadership(raft.clone(), Arc::clone(&shared), node, leadership_tx);
    let election_task =
        priority::run(raft.clone(), shared.clone(), group_log.clone(), host.clone());
    let heartbeat_task = heartbeats::run(raft.clone(), host.clone());
    let voters = PeerClientFactory::new(host.transport.clone(), spec.group.0);
    let deposed_task =
        crate::election::deposed::run(raft.clone(), voters, group_log.clone(), host.clone());
    let executor = host.transport.env.raft.clone();
    let tasks = [
        executor.spawn("raft-leadership", leadership_task),
        executor.spawn("raft-succession", election_task),
        executor.spawn("raft-heartbeats", heartbeat_task),
        executor.spawn("raft-deposed", deposed_task),
        executor.spawn("raft-table", table_task),
        executor.spawn("raft-upkeep", maintenance.clone().run()),
    ];
    Ok(Arc::new(RunningGroup {
        group: spec.group,
        node,
        proposals: Arc::new(Semaphore::new(spec.options.proposals_max)),
        leadership,
        repairs: Repairs::default(),
        _tasks: tasks.map(|task| task.abort_on_drop()),
        maintenance,
        raft,
        shared,
        log: group_log,
        host,
    }))
}

fn describe(error: impl fmt::Display) -> String {
    error.to_string()
}

impl RunningGroup {
    /// Returns the current timing profile.
    #[must_use]
    pub fn profile(&self) -> Profile {
        self.host.profile()
    }

    /// Sets the initial members of a new group. Call this once, on one of the members.
    ///
    /// The caller must ensure that the group is really new, and not an existing group whose log
    /// this node has lost.
    ///
    /// # Errors
    /// Returns [`MembershipError::AlreadyInitialized`] if this node already has a log for the
    /// group.
    pub async fn initialize(&self, members: BTreeMap<u64, Member>) -> Result<(), MembershipError> {
        match self.raft.initialize(members).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
                Err(MembershipError::AlreadyInitialized)
            }
            Err(RaftError::APIError(InitializeError::NotInMembers(error))) => {
                Err(MembershipError::Refused { reason: error.to_string() })
            }
            Err(RaftError::Fatal(error)) => {
                Err(MembershipError::Stopped { reason: error.to_string() })
            }
        }
    }

    /// Returns true if this node's log contains a membership for the group.
    pub async fn is_initialized(&self) -> bool {
        self.raft.is_initialized().await.unwrap_or(false)
    }

    /// Adds a learner and waits until it has nearly caught up.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn add_learner(&self, node: u64, member: Member) -> Result<(), MembershipError> {
        let added = self.raft.add_learner(node, member, true).await;
        added.map(drop).map_err(|error| membership_error(&error))
    }

    /// Replaces the voter set with `voters`, which must already be members. Former voters become
    /// learners.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn set_voters(&self, voters: BTreeSet<u64>) -> Result<(), MembershipError> {
        let changed = self.raft.change_membership(voters, true).await;
        changed.map(drop).map_err(|error| membership_error(&error))
    }

    /// Removes learners from the group.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn remove_learners(&self, nodes: BTreeSet<u64>) -> Result<(), MembershipError> {
        let removal = ChangeMembers::RemoveNodes(nodes);
        let changed = self.raft.change_membership(removal, false).await;
        changed.map(drop).map_err(|error| membership_error(&error))
    }

    /// Returns all voters and learners, keyed by node ID.
    #[must_use]
    pub fn members(&self) -> BTreeMap<u64, Member> {
        let metrics = self.raft_metrics();
        metrics.membership_config.nodes().map(|(node, member)| (*node, member.clone())).collect()
    }

    /// Waits until this replica has applied everything that was committed when it started, so that
    /// reads do not go back in time after a restart.
    ///
    /// # Errors
    /// Fails if recovery takes longer than `within`, for example because the group has no leader.
    pub async fn wait_for_recovery(&self, within: Duration) -> Result<(), ReadError> {
        match self.raft.wait_for_recovery(Some(within)).await {
            Ok(_) => Ok(()),
            Err(openraft::metrics::WaitError::Timeout(..)) => Err(ReadError::QuorumLost),
            Err(openraft::metrics::WaitError::ShuttingDown) => {
                Err(ReadError::Stopped { reason: "shutting down".to_owned() })
            }
        }
    }

    /// Returns the highest index known to be committed.
    #[must_use]
    pub fn committed(&self) -> u64 {
        self.progress().committed
    }

    /// Subscribes to the replica's halt status. A replica halts when its state machine panics. It
    /// then serves no requests, but still replicates the log and votes.
    #[must_use]
    pub fn halted(&self) -> watch::Receiver<Option<Arc<Halt>>> {
        self.shared.halted.subscribe()
    }

    /// Returns the disk's error message while the replica's reads are failing, otherwise `None`.
    #[must_use]
    pub fn disk_read_error(&self) -> Option<Arc<str>> {
        self.shared.disk_read_error()
    }

    /// Returns the replica's metrics.
    #[must_use]
    pub fn replica_metrics(&self) -> &crate::metrics::Metrics {
        &self.shared.metrics
    }

    /// Returns true if the replica was in contact with a working quorum during the last `within`.
    ///
    /// A leader needs a response from a quorum, and a follower needs a heartbeat from a leader that
    /// has one. A leader that loses its quorum does not step down, so this distinguishes it from a
    /// leader that can serve requests.
    #[must_use]
    pub fn has_quorum_contact(&self, within: Duration) -> bool {
        let last_contact = *self.shared.last_quorum_contact.lock();
        // A newly elected leader was just a follower, so its last contact with the old leader still
        // counts.
        self.with_metrics(is_sole_voter)
            || self.shared.was_acked_within(within)
            || last_contact.is_some_and(|at| at.elapsed() <= within)
    }

    /// Returns true if the replica learned the commit index during the last `within` and has
    /// applied all entries up to it. It then reflects every write acknowledged before that period.
    #[must_use]
    pub fn is_up_to_date(&self, within: Duration) -> bool {
        let committed = self
            .with_metrics(|metrics| metrics.cluster_committed.as_ref().map_or(0, |id| id.index));
        self.has_quorum_contact(within) && *self.shared.applied.borrow() >= committed
    }

    /// Returns true if the replica has not received entries that were committed several seconds ago.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.shared.committed_earlier.load(Ordering::Relaxed) > self.progress().committed
    }

    /// Starts a leadership transfer to the voter `to`.
    ///
    /// # Errors
    /// Returns `NoTarget` if the voter has not responded within an election timeout, because a
    /// transfer to an unresponsive voter would force an election.
    pub async fn transfer_leadership_to(&self, to: u64) -> Result<(), TransferLeadershipError> {
        let metrics = self.raft_metrics();
        if metrics.current_leader != Some(self.node) {
            return Err(TransferLeadershipError::NotLeader { leader: metrics.current_leader });
        }
        let lease = self.profile().election_max();
        if !maintenance::can_lead(&metrics, &self.shared, to, lease) {
            return Err(TransferLeadershipError::NoTarget);
        }
        let result = self.raft.trigger().transfer_leader(to).await;
        result.map_err(|error| TransferLeadershipError::Stopped { reason: error.to_string() })
    }

    /// Takes a snapshot immediately and compacts the log.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be written to disk.
    pub async fn snapshot(&self) -> std::io::Result<()> {
        self.maintenance.snapshot().await
    }

    /// Copies the records into a new file and deletes the old one, so that nothing remains of the
    /// rows that were deleted up to `revision`. The replica keeps serving. One call may run at a time.
    ///
    /// # Errors
    /// Fails if the disk does, or if the leader sends a snapshot. No data is lost.
    pub async fn rewrite_table(&self, revision: u64) -> std::io::Result<()> {
        self.maintenance.rewrite_table(revision).await
    }

    /// Takes a snapshot, and purges every entry that the log has now.
    ///
    /// # Errors
    /// Fails if the entries are not applied in time, or if a follower is still reading them.
    pub async fn purge_log(&self) -> std::io::Result<()> {
        self.maintenance.purge_log().await
    }

    /// Captures the applied state for a backup. Nothing is written, and the replica is not paused.
    ///
    /// Returns `None` if the replica is halted or stopped, or if its log has not yet written the
    /// applied entries, which is temporary.
    pub async fn export(&self) -> Option<crate::ExportedState> {
        let exporting = self.raft.with_state_machine(|replica| {
            let exported = replica.export();
            Box::pin(async move { exported })
        });
        exporting.await.ok().flatten()
    }

    /// Stops the replica. It no longer responds to peers or appends entries.
    pub async fn shutdown(&self) {
        self.host.transport.unregister_group(self.group.0);
        self.shared.begin_shutdown();
        self.repairs.cancel();
        // tidy: allow(dropped-error) openraft's core task has already exited
        let _ = self.raft.shutdown().await;
    }

    /// Returns true if the replica's data is damaged. Its state must not be read until it is repaired.
    #[must_use]
    pub fn needs_repair(&self) -> bool {
        self.shared.needs_repair()
    }

    /// Returns the last committed index that the replica has applied, or has skipped while halted.
    #[must_use]
    pub fn reached(&self) -> u64 {
        self.with_metrics(|metrics| metrics.last_applied.map_or(0, |id| id.index))
    }

    /// Handles the request of a member that [needs a repair](Self::needs_repair), which it repeats
    /// with the index that it has [reached](Self::reached). Returns false unless this node leads it.
    pub fn repair_member(&self, node: u64, reached: u64) -> bool {
        let is_leader = self.leadership.borrow().is_self;
        let Some(member) = self.members().remove(&node).filter(|_| is_leader) else {
            return false;
        };
        self.repairs.request(self.maintenance.repair_source(), node, member, reached);
        true
    }

    /// Returns the error that permanently stopped the replica, such as a failure to store a
    /// snapshot. Returns `None` while it runs and after [`Self::shutdown`].
    #[must_use]
    pub fn fatal_error(&self) -> Option<String> {
        // A panic in openraft's core task publishes no error. It only closes the watch channels.
        let has_exited = self.leadership.has_changed().is_err();
        self.with_metrics(|metrics| match &metrics.running_state {
            _ if self.shared.is_shutting_down.load(Ordering::Relaxed) => None,
            Ok(()) if has_exited => Some("the Raft task panicked".to_owned()),
            Ok(()) | Err(Fatal::Stopped) => None,
            Err(error) => Some(error.to_string()),
        })
    }

    fn raft_metrics(&self) -> RaftMetrics<Types> {
        self.with_metrics(RaftMetrics::clone)
    }

    fn halt_reason(&self) -> Option<String> {
        self.shared.halted().map(|halt| halt.reason.to_string())
    }
}

fn membership_error(error: &RaftError<Types, ClientWriteError<Types>>) -> MembershipError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            MembershipError::NotLeader { leader: forward.leader_id }
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => {
            MembershipError::OutcomeUnknown
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        )) => MembershipError::InProgress,
        RaftError::APIError(error) => MembershipError::Refused { reason: error.to_string() },
        RaftError::Fatal(error) => MembershipError::Stopped { reason: error.to_string() },
    }
}

fn read_stopped(error: &Fatal<Types>) -> ReadError {
    ReadError::Stopped { reason: error.to_string() }
}

impl RunningGroup {
    /// Proposes an entry, unless `lacks_space`.
    async fn propose_unless(
        &self,
        lacks_space: bool,
        term: u64,
        payload: Bytes,
    ) -> Result<Committed<AnyReply>, ProposeError> {
        if let Some(reason) = self.halt_reason() {
            return Err(ProposeError::Stopped { reason });
        }
        if payload.len() > COMMAND_BYTES_MAX {
            return Err(ProposeError::TooLarge {
                bytes: payload.len() as u64,
                limit: COMMAND_BYTES_MAX as u64,
            });
        }
        if lacks_space {
            return Err(ProposeError::DiskFull);
        }
        let permit = Arc::clone(&self.proposals).try_acquire_owned();
        let permit = permit.map_err(|_| ProposeError::Busy)?;
        let (responder, receiver) = ProposalResponder::new(permit);
        let leader = LeaderId { term, node_id: self.node };
        let started_at = Instant::now();
        let write = self.raft.write(Command::Machine(payload));
        let write = if mutant!(ProposeWithoutLeader) {
            write.responder(responder)
        } else {
            write.responder(responder).with_leader(leader)
        };
        if let Err(error) = write.await {
            return Err(ProposeError::Stopped { reason: error.to_string() });
        }
        match receiver.await {
            Ok(Ok(written)) => match written.data {
                Some(reply) => {
                    self.shared.metrics.append.observe(started_at.elapsed().as_secs_f64());
                    Ok(Committed { index: written.log_id.index, reply })
                }
                None => Err(ProposeError::OutcomeUnknown),
            },
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => {
                Err(ProposeError::NotLeader { leader: forward.leader_id })
            }
            Ok(Err(_)) | Err(_) if mutant!(RefuseAppended) => {
                let (bytes, limit) = (0, 0);
                Err(ProposeError::TooLarge { bytes, limit })
            }
            Ok(Err(_)) | Err(_) => Err(ProposeError::OutcomeUnknown),
        }
    }
}

#[dyn_async]
impl Group<AnyReply> for RunningGroup {
    async fn propose(
        &self,
        term: u64,
        payload: Bytes,
    ) -> Result<Committed<AnyReply>, ProposeError> {
        self.propose_unless(self.maintenance.is_blocked_by_full_disk(), term, payload).await
    }

    async fn propose_in_reserve(
        &self,
        term: u64,
        payload: Bytes,
    ) -> Result<Committed<AnyReply>, ProposeError> {
        self.propose_unless(self.maintenance.is_reserve_used_up(), term, payload).await
    }

    async fn linearize(&self) -> Result<u64, ReadError> {
        if mutant!(ReadWithoutQuorum) {
            return Ok(*self.shared.applied.borrow());
        }
        self.shared.metrics.quorum_reads.inc();
        let raft = &self.raft;
        let confirm = || raft.get_read_linearizer(ReadPolicy::ReadIndex);
        let confirmed = confirm_leadership(&self.shared.synthesized_acks, confirm).await;
        let linearizer = confirmed.map_err(|error| match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
                ReadError::NotLeader { leader: forward.leader_id }
            }
            RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => ReadError::QuorumLost,
            RaftError::Fatal(error) => read_stopped(&error),
        })?;
        linearizer.await_ready(raft).await.map_err(|error| read_stopped(&error))?;
        match self.halt_reason() {
            Some(reason) => Err(ReadError::Stopped { reason }),
            None => Ok(*self.shared.applied.borrow()),
        }
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    fn applied(&self) -> watch::Receiver<u64> {
        self.shared.applied.subscribe()
    }

    fn chain(&self, index: u64) -> Option<[u8; 16]> {
        self.log.chain(index).map(|chain| chain.0)
    }

    fn status(&self) -> GroupStatus {
        let metrics = self.raft_metrics();
        let membership = metrics.membership_config.membership();
        let sets = membership.get_joint_config().iter();
        let lease = self.profile().election_max();
        let quorum_ok = is_quorum_confirmed(&metrics, lease);
        GroupStatus {
            term: metrics.current_term,
            leader: metrics.current_leader,
            committed: metrics.local_committed.map_or(0, |id| id.index),
            committed_earlier: self.shared.committed_earlier.load(Ordering::Relaxed),
            applied: *self.shared.applied.borrow(),
            last_log: metrics.last_log_index.unwrap_or(0),
            snapshot: metrics.snapshot.map_or(0, |id| id.index),
            voters: membership.voter_ids().collect(),
            is_joint: membership.get_joint_config().len() > 1,
            voter_sets: sets.map(|set| set.iter().copied().collect()).collect(),
            learners: membership.learner_ids().collect(),
            followers: followers(&metrics, &self.shared, self.node),
            quorum_ok,
        }
    }

    fn leader_lease(&self) -> Duration {
        self.profile().election_max()
    }

    fn has_quorum(&self) -> bool {
        let lease = self.profile().election_max();
        self.with_metrics(|metrics| is_quorum_confirmed(metrics, lease))
    }

    async fn transfer_leadership(&self) -> Result<(), TransferLeadershipError> {
        let metrics = self.raft_metrics();
        let lease = self.profile().election_max();
        match maintenance::best_transfer_target(&metrics, &self.shared, lease) {
            Some(next) => self.transfer_leadership_to(next).await,
            None if metrics.current_leader == Some(self.node) => {
                Err(TransferLeadershipError::NoTarget)
            }
            None => Err(TransferLeadershipError::NotLeader { leader: metrics.current_leader }),
        }
    }
}

/// Returns true if this replica is the leader and the only voter, so it needs no acknowledgments.
pub(crate) fn is_sole_voter(metrics: &RaftMetrics<Types>) -> bool {
    let voters = || metrics.membership_config.membership().voter_ids();
    metrics.state.is_leader() && voters().all(|voter| voter == metrics.id)
}

fn followers(
    metrics: &RaftMetrics<Types>,
    shared: &ReplicaShared,
    local_id: u64,
) -> Vec<FollowerStatus> {
    let Some(replication) = &metrics.replication else {
        return Vec::new();
    };
    let acks = metrics.heartbeat.as_ref();
    let ack_ms = |node: &u64| {
        let at = acks.and_then(|acks| acks.get(node)).and_then(Option::as_ref)?;
        u64::try_from(shared.unavailable_for(*node, at.elapsed()).as_millis()).ok()
    };
    replication
        .iter()
        .filter(|(node, _)| **node != local_id)
        .map(|(node, matched)| FollowerStatus {
            node: *node,
            matched: matched.as_ref().map_or(0, |id| id.index),
            last_ack_ms: ack_ms(node),
            transfer: shared.transfer_to(*node),
        })
        .collect()
}

/// A handle to a group on this node whose state machine is `M`. Cheap to clone.
pub struct GroupHandle<M> {
    running: Opaque<Arc<RunningGroup>>,
    machine: PhantomData<fn() -> M>,
}

impl<M> GroupHandle<M> {
    fn new(running: Arc<RunningGroup>) -> Self {
        Self { running: Opaque::new(running), machine: PhantomData }
    }
}

impl<M> Clone for GroupHandle<M> {
    fn clone(&self) -> Self {
        Self { running: self.running.clone(), machine: PhantomData }
    }
}

impl<M> Deref for GroupHandle<M> {
    type Target = RunningGroup;

    fn deref(&self) -> &RunningGroup {
        &self.running
    }
}

impl<M> fmt::Debug for GroupHandle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on node {}", self.running.group, self.running.node)
    }
}

fn downcast<R: 'static>(committed: Committed<AnyReply>) -> Committed<R> {
    let reply = committed.reply.downcast();
    Committed {
        index: committed.index,
        reply: *reply.expect("the group was started with this state machine type"),
    }
}

#[dyn_async]
impl<M: StateMachine> Group<M::Reply> for GroupHandle<M> {
    async fn propose(
        &self,
        term: u64,
        payload: Bytes,
    ) -> Result<Committed<M::Reply>, ProposeError> {
        self.running.propose(term, payload).await.map(downcast)
    }

    async fn propose_in_reserve(
        &self,
        term: u64,
        payload: Bytes,
    ) -> Result<Committed<M::Reply>, ProposeError> {
        self.running.propose_in_reserve(term, payload).await.map(downcast)
    }

    async fn linearize(&self) -> Result<u64, ReadError> {
        self.running.linearize().await
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.running.leadership()
    }

    fn applied(&self) -> watch::Receiver<u64> {
        self.running.applied()
    }

    fn chain(&self, index: u64) -> Option<[u8; 16]> {
        self.running.chain(index)
    }

    fn status(&self) -> GroupStatus {
        self.running.status()
    }

    fn leader_lease(&self) -> Duration {
        self.running.leader_lease()
    }

    fn has_quorum(&self) -> bool {
        self.running.has_quorum()
    }

    async fn transfer_leadership(&self) -> Result<(), TransferLeadershipError> {
        self.running.transfer_leadership().await
    }
}

/// A replica's log progress and leadership at one point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// This node's view of the group's leadership.
    pub leadership: Leadership,
    /// The highest index in this replica's log.
    pub last_log: u64,
    /// The highest index known to be committed.
    pub committed: u64,
    /// The highest index that this replica has applied.
    pub applied: u64,
    /// Whether the state machine has panicked, so that the replica serves no requests.
    pub is_halted: bool,
}

/// Returns true if this replica is the leader and either a quorum responded during the last
/// `within` or it is the only voter.
fn is_quorum_confirmed(metrics: &RaftMetrics<Types>, within: Duration) -> bool {
    let acked = metrics.last_quorum_acked;
    metrics.state.is_leader()
        && (acked.is_some_and(|at| at.elapsed() <= within) || is_sole_voter(metrics))
}

impl RunningGroup {
    /// Calls `read` on openraft's metrics without cloning them. `read` blocks openraft's core task,
    /// so it must be fast and must not access the metrics again.
    fn with_metrics<T>(&self, read: impl FnOnce(&RaftMetrics<Types>) -> T) -> T {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        read(&metrics)
    }

    /// Returns true if applying entries is blocked by failing disk reads. Such a replica still
    /// votes, but could not serve requests as leader.
    #[must_use]
    pub fn is_blocked_on_disk(&self) -> bool {
        self.shared.is_blocked_on_disk()
    }

    /// Returns the replica's current log progress and leadership.
    #[must_use]
    pub fn progress(&self) -> ReplicaProgress {
        let (last_log, committed) = self.with_metrics(|metrics| {
            let committed = metrics.local_committed.as_ref().map_or(0, |id| id.index);
            (metrics.last_log_index.unwrap_or(0), committed)
        });
        ReplicaProgress {
            leadership: *self.leadership.borrow(),
            last_log,
            committed,
            applied: *self.shared.applied.borrow(),
            is_halted: self.shared.halted.borrow().is_some(),
        }
    }
}

/// Repeats the quorum check until one completes without a synthesized acknowledgment: one that the
/// leader generates locally for entries that a voter is known to have.
///
/// openraft treats a synthesized acknowledgment as evidence that the voter is alive, so a leader
/// that was frozen for a long time could otherwise confirm itself.
async fn confirm_leadership<T, E, F: Future<Output = Result<T, E>>>(
    synthesized_acks: &AtomicU64,
    mut check_quorum: impl FnMut() -> F,
) -> Result<T, E> {
    loop {
        let before = synthesized_acks.load(Ordering::Acquire);
        let result = check_quorum().await?;
        if synthesized_acks.load(Ordering::Acquire) == before {
            return Ok(result);
        }
    }
}

/// An operator's instruction to skip a log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipMarker {
    /// The index of the entry to skip.
    pub index: u64,
    /// The operator who requested the skip.
    pub by: String,
    /// The operator's reason, kept for auditing.
    pub reason: String,
    /// When the skip was requested, in Unix milliseconds.
    pub wall_ms: u64,
}

impl RunningGroup {
    /// Returns the log index of the marker that skips the entry at `index`, if this replica knows
    /// of one. Markers are retained only as long as that part of the log.
    #[must_use]
    pub fn skip_marker_index(&self, index: u64) -> Option<u64> {
        self.shared.skipped.lock().get(&index).map(|(marker_index, _)| *marker_index)
    }

    /// Returns up to `max` skip markers with their own log indexes, newest skipped entry first.
    #[must_use]
    pub fn skipped_entries(&self, max: usize) -> Vec<(u64, SkipMarker)> {
        let skipped_entries = self.shared.skipped.lock();
        let newest = skipped_entries.iter().rev().take(max);
        newest
            .map(|(_, (marker_index, marker))| {
                let marker = SkipMarker {
                    index: marker.index,
                    by: marker.by.clone(),
                    reason: marker.reason.clone(),
                    wall_ms: marker.wall_ms,
                };
                (*marker_index, marker)
            })
            .collect()
    }

    /// Commits a marker that tells all replicas to skip an earlier entry, waits until this replica
    /// has processed it, and returns its log index.
    ///
    /// This works even if the replica has stopped applying entries, and it is idempotent.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub async fn skip(&self, marker: SkipMarker) -> Result<u64, ProposeError> {
        let permit = Arc::clone(&self.proposals).try_acquire_owned();
        let (responder, receiver) = ProposalResponder::new(permit.map_err(|_| ProposeError::Busy)?);
        let skip = pb::SkipMarker {
            index: marker.index,
            by: marker.by,
            reason: marker.reason,
            wall_ms: marker.wall_ms,
        };
        let write = self.raft.write(Command::Skip(skip));
        if let Err(error) = write.responder(responder).await {
            return Err(ProposeError::Stopped { reason: error.to_string() });
        }
        match receiver.await {
            Ok(Ok(written)) => Ok(written.log_id.index),
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => {
                Err(ProposeError::NotLeader { leader: forward.leader_id })
            }
            Ok(Err(_)) | Err(_) => Err(ProposeError::OutcomeUnknown),
        }
    }
}

impl RunningGroup {
    /// Returns the other voters that could take over leadership now, most up-to-date first.
    ///
    /// A voter qualifies if it responded within an election timeout and replicates every entry that
    /// was in the leader's log at the time of the call. During a real transfer, writes pause while
    /// the target waits for the end of the log, for at most the minimum election timeout, so this
    /// method allows the same time. It takes one round trip if all voters are healthy, and returns
    /// immediately if no entries are in flight.
    pub async fn transfer_targets(&self) -> Vec<u64> {
        let profile = self.profile();
        let responsive = |metrics: &RaftMetrics<Types>| {
            let mut transfer_targets = maintenance::transfer_targets(metrics, &self.shared);
            transfer_targets.retain(|target| target.unavailable_for <= profile.election_max());
            transfer_targets
        };
        let last_index = self.raft_metrics().last_log_index.unwrap_or(0);
        let all_caught_up = |metrics: &RaftMetrics<Types>| {
            let transfer_targets = responsive(metrics);
            transfer_targets.iter().all(|target| target.matched >= last_index)
        };
        // A timeout is not an error: voters that are still behind are filtered out below.
        let wait = self.raft.wait(Some(profile.election_max() * 3 / 4));
        // tidy: allow(dropped-error) voters that are still behind are filtered out below
        let _ = wait.metrics(all_caught_up, "voters have caught up").await;
        caught_up_nodes(responsive(&self.raft_metrics()), last_index)
    }
}

fn caught_up_nodes(mut transfer_targets: Vec<TransferTarget>, last_index: u64) -> Vec<u64> {
    transfer_targets.retain(|target| target.matched >= last_index);
    transfer_targets.sort_by_key(|target| Reverse(target.matched));
    transfer_targets.into_iter().map(|target| target.node).collect()
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn panic_in_the_raft_task_is_a_fatal_error() {
        let cluster = crate::testing::Cluster::three_voters().await;
        let group = &cluster.nodes[&2].group;
        assert_eq!(group.fatal_error(), None);
        let panic = |_: &openraft::RaftState<Types>| -> u8 { panic!("injected") };
        assert!(group.raft.with_raft_state(panic).await.is_err());
        let mut leadership = group.leadership();
        let closed = async { while leadership.changed().await.is_ok() {} };
        tokio::time::timeout(crate::testing::TEST_TIMEOUT, closed).await.unwrap();
        assert!(group.fatal_error().is_some());
    }

    #[tokio::test]
    async fn synthesized_ack_does_not_confirm_a_read() {
        let synthesized_acks = AtomicU64::new(3);
        let mut attempts = 0;
        let result = confirm_leadership(&synthesized_acks, || {
            attempts += 1;
            if attempts < 3 {
                // Simulate an acknowledgment being synthesized during the quorum check.
                synthesized_acks.fetch_add(1, Ordering::AcqRel);
            }
            ready(Ok::<_, ()>(attempts))
        });
        assert_eq!(result.await, Ok(3));
        let refused = confirm_leadership(&synthesized_acks, || ready(Err::<(), _>("no quorum")));
        assert_eq!(refused.await, Err("no quorum"));
    }
}
