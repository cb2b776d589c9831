//! Adapts a group's state machine to openraft's `RaftStateMachine` trait.
//!
//! Each committed command reaches the state machine once and in order, and the reply goes to its
//! proposer. A batch ends with a flush, after which the applied index advances. If the state
//! machine panics, the replica halts and reports the reason, but continues to replicate the log and
//! vote. The `maintenance` module schedules snapshots.
//!
//! If `apply` returns an error, openraft stops its core task and the replica no longer votes. A
//! halted replica therefore accepts entries without applying them and reports no error. openraft
//! counts those entries as applied, so other code must not trust openraft's applied index. While
//! halted, `ReplicaShared::applied` does not advance, replies are dropped and snapshots are
//! refused. The state is rebuilt from the snapshot and log after a restart, or when a skip marker
//! for the entry commits (see `skip`). A replica whose data is damaged halts too (see `repair`).

use std::any::Any;
use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use mutants::mutant;
use openraft::async_runtime::WatchReceiver;
use openraft::async_runtime::watch::Watch;
use openraft::storage::{
    ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot,
};
use openraft::{AsyncRuntime, Instant as _, OptionalSend, RaftMetrics};
use parking_lot::Mutex;
use platform::Compute;
use ports::{Halt, HaltRemedy, HaltRequest, LogChain, LogPosition, SnapshotView, TransferStatus};
use prost::Message;
use proto_internal::raft::v1 as pb;
use storage::{
    ChainHash, GroupId, GroupLog, SnapshotError, SnapshotStore, SnapshotWriter, TableView,
};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::election::ticks::{AlignedTickRuntime, TickPause};
use crate::erased::{AnyMachine, AnyReply};
use crate::metrics::Metrics;
use crate::recovery::read_retry::{ReadConsumer, ReadFailure};
use crate::transport::wire;
use crate::types::{Entry, LeaderId, LogId, SnapshotMeta, StoredMembership, Types};

/// A watch receiver for openraft's metrics of one replica.
pub(crate) type RaftMetricsReceiver =
    <<AlignedTickRuntime as AsyncRuntime>::Watch as Watch>::Receiver<RaftMetrics<Types>>;

/// The minimum weight of an entry, in bytes. See [`entry_weight`].
const ENTRY_WEIGHT_BYTES_MIN: u64 = 1_024;
/// The replica flushes its output and yields to other tasks each time it has applied entries of this
/// total [`entry_weight`]. That is 64 small entries, or about one full batch of messages.
///
/// Heartbeats are handled on the same executor. Applying a long backlog without yielding would delay
/// them beyond the leader lease, especially while a snapshot forces each record to be copied on write.
const APPLY_SLICE_BYTES: u64 = 64 * 1_024;

/// Exposes the running hash of a Raft group's log to its state machine.
struct GroupLogChain(GroupLog);

impl LogChain for GroupLogChain {
    fn chain(&self, index: u64) -> Option<[u8; 16]> {
        self.0.chain(index).map(|chain| chain.0)
    }
}

/// State shared between a replica and the other tasks of its group.
pub(crate) struct ReplicaShared {
    /// The highest index that the state machine has applied.
    pub(crate) applied: watch::Sender<u64>,
    /// The leader that wrote the last applied entry, which shows that it has committed in its term.
    pub(crate) applied_leader: watch::Sender<Option<LeaderId>>,
    /// Why the replica has stopped applying entries, if it has.
    pub(crate) halted: watch::Sender<Option<Arc<Halt>>>,
    /// The total [`entry_weight`] of the entries applied since the last snapshot, in bytes.
    pub(crate) bytes_since_snapshot: AtomicU64,
    /// See [`ports::GroupStatus::committed_earlier`].
    pub(crate) committed_earlier: AtomicU64,
    /// The size of the last snapshot in bytes, without the writes that its checkpoint merged.
    pub(crate) snapshot_bytes: AtomicU64,
    /// The approximate memory of the writes that the table lacks, in bytes.
    pub(crate) unmerged_bytes: AtomicU64,
    /// The state machine's view of its table, if it has one.
    pub(crate) rows: Mutex<Option<TableView>>,
    /// The new file into which the table is being copied.
    pub(crate) table_copy: crate::snapshots::table_copy::TableCopy,
    /// See [`crate::GroupOptions::cleared_log_end`].
    pub(crate) cleared_log_end: OnceLock<LogId>,
    /// Each snapshot transfer holds a clone, to keep the log that its follower needs next.
    pub(crate) log_holds: Arc<()>,
    /// The progress of the snapshots that this leader is sending, by follower.
    pub(crate) transfers: Mutex<BTreeMap<u64, Weak<Mutex<TransferStatus>>>>,
    /// The last index of the most recently installed snapshot and the log's running hash at that
    /// index. The log purge that follows needs them to continue the hash.
    pub(crate) installed: Mutex<Option<(u64, ChainHash)>>,
    /// A snapshot that has been written but not yet handed to openraft.
    pub(crate) pending_snapshot: Mutex<Option<WrittenSnapshot>>,
    /// When this replica last accepted a heartbeat or append from a leader.
    pub(crate) last_leader_contact: Mutex<Option<Instant>>,
    /// When this replica last received a heartbeat from a leader that had a quorum.
    pub(crate) last_quorum_contact: Mutex<Option<Instant>>,
    /// Suppresses openraft's periodic timer ticks while the replica is an idle follower, to save
    /// CPU.
    pub(crate) tick_pause: Arc<TickPause>,
    /// The last candidate whose pre-vote this replica rejected because its log was behind.
    pub(crate) rejected_candidate: watch::Sender<Option<u64>>,
    /// The followers that have reported a full disk.
    full_followers: Mutex<Vec<u64>>,
    /// The followers whose disks are delaying this leader's appends, and when each stall began.
    pub(crate) stalled_followers: Mutex<BTreeMap<u64, Instant>>,
    /// openraft's metrics for this replica, set once it has started.
    pub(crate) raft_metrics: OnceLock<RaftMetricsReceiver>,
    /// The number of appends that this leader acknowledged on a voter's behalf, without sending
    /// them, because the voter already had the entries. openraft treats these as real responses
    /// from the voter.
    pub(crate) synthesized_acks: Arc<AtomicU64>,
    /// Whether, at the last check, full disks were blocking commits or would have blocked them.
    pub(crate) blocked_by_full_disk: AtomicBool,
    /// The most recent failed disk read for each kind of reader.
    pub(crate) read_failures: Mutex<BTreeMap<ReadConsumer, ReadFailure>>,
    /// Whether the replica is shutting down.
    pub(crate) is_shutting_down: AtomicBool,
    /// Maps the index of each entry that an operator skipped to the marker that ordered the skip,
    /// with the marker's own log index.
    pub(crate) skipped: Mutex<crate::recovery::skip::Skips>,
    /// The replica's metrics.
    pub(crate) metrics: Metrics,
}

impl ReplicaShared {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            applied: watch::Sender::new(0),
            applied_leader: watch::Sender::new(None),
            halted: watch::Sender::new(None),
            bytes_since_snapshot: AtomicU64::new(0),
            committed_earlier: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            unmerged_bytes: AtomicU64::new(0),
            rows: Mutex::new(None),
            table_copy: Default::default(),
            cleared_log_end: OnceLock::new(),
            log_holds: Arc::new(()),
            transfers: Mutex::default(),
            installed: Mutex::new(None),
            pending_snapshot: Mutex::new(None),
            last_leader_contact: Mutex::new(None),
            last_quorum_contact: Mutex::new(None),
            tick_pause: Arc::default(),
            rejected_candidate: watch::Sender::new(None),
            full_followers: Mutex::default(),
            stalled_followers: Mutex::default(),
            raft_metrics: OnceLock::new(),
            synthesized_acks: Arc::default(),
            blocked_by_full_disk: AtomicBool::new(false),
            read_failures: Mutex::default(),
            is_shutting_down: AtomicBool::new(false),
            skipped: Mutex::new(BTreeMap::new()),
            metrics: Metrics::default(),
        })
    }

    /// Returns the progress of the snapshot that this leader is sending to `node`, if any.
    pub(crate) fn transfer_to(&self, node: u64) -> Option<TransferStatus> {
        let status = self.transfers.lock().get(&node)?.upgrade()?;
        Some(status.lock().clone())
    }

    /// Records whether a follower's disk is delaying appends.
    pub(crate) fn record_disk_stall(&self, node: u64, is_stalled: bool) {
        let mut stalled_followers = self.stalled_followers.lock();
        if is_stalled {
            stalled_followers.entry(node).or_insert_with(Instant::now);
        } else {
            stalled_followers.remove(&node);
        }
    }

    /// Records whether a follower's disk is full.
    pub(crate) fn record_full_disk(&self, node: u64, is_full: bool) {
        let mut full_followers = self.full_followers.lock();
        full_followers.retain(|known| *known != node);
        full_followers.extend(is_full.then_some(node));
    }

    /// Returns true if this replica leads, and the voters whose disks have space are no quorum.
    pub(crate) fn lacks_quorum_with_space(&self, is_own_disk_full: bool) -> bool {
        let mut full = self.full_followers.lock().clone();
        let raft = self.raft_metrics.get();
        let Some(raft) = raft.filter(|_| is_own_disk_full || !full.is_empty()) else {
            return false;
        };
        let metrics = raft.borrow_watched();
        full.extend(is_own_disk_full.then_some(metrics.id));
        let configs = metrics.membership_config.membership().get_joint_config();
        metrics.state.is_leader()
            && configs.iter().any(|voters| {
                let with_space = voters.iter().filter(|node| !full.contains(node));
                with_space.count() <= voters.len() / 2
            })
    }

    /// Returns how long a follower has been unable to contribute to a quorum, because it is
    /// unresponsive or its disk is stalled. A follower with a stalled disk cannot persist a vote
    /// either.
    pub(crate) fn unavailable_for(&self, node: u64, since_last_ack: Duration) -> Duration {
        let stalled_followers = self.stalled_followers.lock();
        stalled_followers
            .get(&node)
            .map_or(since_last_ack, |since| since.elapsed().max(since_last_ack))
    }

    /// Returns true if a quorum acknowledged this leader during the last `within`. Always false on
    /// a follower.
    pub(crate) fn was_acked_within(&self, within: Duration) -> bool {
        let raft = self.raft_metrics.get();
        let acked = raft.and_then(|raft| raft.borrow_watched().last_quorum_acked);
        acked.is_some_and(|at| at.elapsed() <= within)
    }

    /// Returns true if a candidate whose log ends at `last` lacks entries that this node had before
    /// it cleared its log. Such a candidate must not get this node's vote, even if it is this node.
    pub(crate) fn is_behind_cleared_log(&self, last: Option<LogId>) -> bool {
        last.as_ref() < self.cleared_log_end.get()
    }

    /// Returns why the replica has stopped applying entries, or `None` if it has not.
    pub(crate) fn halted(&self) -> Option<Arc<Halt>> {
        self.halted.borrow().clone()
    }
}

/// A reply to send after the next flush: the responder, whether the entry was a command, and the
/// state machine's reply.
type PendingReply = (Option<ApplyResponder<Types>>, bool, Option<AnyReply>);

/// The storage, compute pool and logging context that a replica uses.
#[derive(Clone)]
pub(crate) struct ReplicaContext {
    pub(crate) group: GroupId,
    /// The group's human-readable name.
    pub(crate) name: Arc<str>,
    /// The node's tracing span. Needed because openraft spawns its tasks without using the
    /// executor.
    pub(crate) span: tracing::Span,
    pub(crate) store: SnapshotStore,
    pub(crate) log: GroupLog,
    pub(crate) compute: Compute,
    /// Reads the disk for `apply`, which must not wait behind queries.
    pub(crate) prefetch_pool: Compute,
}

/// A point-in-time view of the state machine, with its snapshot metadata.
pub(crate) struct CapturedState {
    pub(crate) state: Box<dyn SnapshotView>,
    /// The table that completes the state.
    pub(crate) rows: Option<TableView>,
    pub(crate) meta: SnapshotMeta,
    /// The log's running hash at the view's last index, or `None` if the local log has not yet
    /// written that committed entry.
    pub(crate) chain: Option<ChainHash>,
}

impl CapturedState {
    /// Encodes the metadata that is stored with the snapshot.
    pub(crate) fn header(&self) -> Bytes {
        let mut header = wire::meta_to_proto(&self.meta);
        let chain = self.chain.map(|chain| Bytes::copy_from_slice(&chain.0));
        header.chain = chain.unwrap_or_default();
        header.encode_to_vec().into()
    }
}

/// A snapshot that has been written to the store, with its metadata.
pub(crate) struct WrittenSnapshot {
    pub(crate) file: storage::Snapshot,
    pub(crate) meta: SnapshotMeta,
}

impl ReplicaContext {
    /// Makes `file` the store's current snapshot, copying it unless it already is.
    async fn make_current(&self, file: storage::Snapshot) -> io::Result<storage::Snapshot> {
        let current = self.store.current(self.group).await.map_err(io::Error::other)?;
        if current.is_some_and(|current| current.digest() == file.digest()) {
            return Ok(file);
        }
        let table = file.table().await.map_err(io::Error::other)?;
        let begun = self.store.begin(self.group, file.meta().clone()).await;
        let mut writer = begun.map_err(io::Error::other)?.with_table(table);
        let mut reader = file.reader();
        while let Some(chunk) = reader.next_chunk().await.map_err(io::Error::other)? {
            writer.write(chunk).await.map_err(io::Error::other)?;
        }
        writer.finish().await.map_err(io::Error::other)
    }

    /// Serializes `frozen` on the compute pool and makes it the group's current snapshot.
    pub(crate) async fn write_snapshot(
        &self,
        frozen: CapturedState,
    ) -> io::Result<WrittenSnapshot> {
        let begun = self.store.begin(self.group, frozen.header()).await;
        let table = frozen.rows.map(|view| view.table());
        let mut writer = begun.map_err(io::Error::other)?.with_table(table);
        let mut state = frozen.state;
        loop {
            // After the last chunk, the view is also freed on the compute pool.
            let encode = move || state.next_chunk().map(|chunk| (state, chunk));
            let Some((rest, chunk)) = self.compute.run(encode).await else {
                break;
            };
            writer.write(chunk.into()).await.map_err(io::Error::other)?;
            state = rest;
        }
        // The leader may have sent a newer snapshot during serialization. The log is then purged up
        // to that snapshot, so it must not be replaced.
        let index = frozen.meta.last_log_id.map(|id| id.index);
        let finished = writer.finish_unless(|stored| snapshot_index(stored) > index).await;
        let file = finished.map_err(io::Error::other)?;
        let meta = snapshot_meta(&file)?;
        Ok(WrittenSnapshot { file, meta })
    }
}

/// The snapshot data type passed through openraft.
pub(crate) enum SnapshotBody {
    /// This node's current snapshot.
    Stored(storage::Snapshot),
    /// A snapshot received from the leader that is not yet current.
    Received(Box<SnapshotWriter>),
}

/// One replica of one group.
pub(crate) struct Replica {
    /// The state machine, which is `None` only during a restore. The lock is never contended and
    /// exists only because openraft requires `Sync`.
    machine: Mutex<Option<AnyMachine>>,
    pub(crate) applied: Option<LogId>,
    membership: StoredMembership,
    /// The last known current snapshot.
    pub(crate) current: Option<storage::Snapshot>,
    /// The weight of the entries applied since the last yield. It spans calls to `apply`, which
    /// openraft makes back to back when commits are queued.
    slice_bytes: u64,
    /// Held from when a checkpoint seals its writes until they are merged.
    pub(crate) merging: Arc<tokio::sync::Mutex<()>>,
    pub(crate) context: ReplicaContext,
    pub(crate) shared: Arc<ReplicaShared>,
}

impl Replica {
    /// Creates a replica with the state machine in its initial state. On startup, openraft installs
    /// the current snapshot and replays the committed log.
    pub(crate) fn new(
        mut machine: AnyMachine,
        context: ReplicaContext,
        shared: Arc<ReplicaShared>,
    ) -> Self {
        machine.set_log_chain(Arc::new(GroupLogChain(context.log.clone())));
        Self {
            machine: Mutex::new(Some(machine)),
            applied: None,
            membership: StoredMembership::default(),
            current: None,
            slice_bytes: 0,
            merging: Arc::default(),
            context,
            shared,
        }
    }

    async fn apply_one(&mut self, entry: &Entry) -> io::Result<Option<AnyReply>> {
        if let Some(skip) = entry.payload.skip() {
            self.apply_skip_marker(&skip, entry.log_id.index).await;
        }
        self.applied = Some(entry.log_id);
        if let Some(membership) = openraft::entry::RaftEntry::get_membership(entry) {
            self.membership = StoredMembership::new(Some(entry.log_id), membership);
        }
        self.shared.bytes_since_snapshot.fetch_add(entry_weight(entry), Ordering::Relaxed);
        let Some(command) = entry.payload.command() else {
            return Ok(None);
        };
        let again = mutant!(ApplyTwice) && self.shared.installed.lock().take().is_some();
        let at = LogPosition { index: entry.log_id.index, term: entry.log_id.leader_id.term };
        if self.is_skipped(at.index) {
            self.call_unless_halted("on_skipped", at.index, |machine| {
                machine.on_skipped(at, command)
            });
            return Ok(None);
        }
        if self.shared.halted.borrow().is_none() {
            self.prefetch(at, command).await?;
        }
        if again {
            self.call_unless_halted("apply", at.index, |machine| machine.apply(at, command));
        }
        Ok(self.call_unless_halted("apply", at.index, |machine| machine.apply(at, command)))
    }

    /// Captures a view of the state for a snapshot. Returns `None` if the replica has stopped
    /// applying entries after a panic.
    pub(crate) fn freeze(&mut self) -> Option<CapturedState> {
        let claimed = if mutant!(SnapshotMissesLastEntry) {
            self.context.log.last().map(crate::log::to_log_id)
        } else {
            self.applied
        };
        let index = claimed.map(|id| id.index);
        let chain = index.and_then(|index| self.context.log.chain(index));
        let state =
            self.call_unless_halted("freeze", index.unwrap_or(0), |machine| machine.freeze())?;
        let last_membership = self.membership.clone();
        let meta = SnapshotMeta { last_log_id: claimed, last_membership };
        self.shared.bytes_since_snapshot.store(0, Ordering::Relaxed);
        Some(CapturedState { state, rows: self.shared.rows.lock().clone(), meta, chain })
    }

    /// Calls the state machine unless the replica is halted. A panic halts the replica.
    pub(crate) fn call_unless_halted<T>(
        &mut self,
        what: &'static str,
        index: u64,
        call: impl FnOnce(&mut AnyMachine) -> T,
    ) -> Option<T> {
        if self.shared.halted.borrow().is_some() {
            return None;
        }
        self.call(what, index, call)
    }

    /// Calls the state machine even if the replica is halted. A panic halts the replica, replacing
    /// any earlier halt.
    pub(crate) fn call<T>(
        &mut self,
        what: &'static str,
        index: u64,
        call: impl FnOnce(&mut AnyMachine) -> T,
    ) -> Option<T> {
        let machine = self.machine.get_mut().as_mut()?;
        // Enter the node's span so that a panic is logged under this node. openraft's tasks do not
        // inherit the executor's span.
        let caught =
            self.context.span.in_scope(|| catch_unwind(AssertUnwindSafe(|| call(machine))));
        match caught {
            Ok(value) => Some(value),
            Err(panic) => {
                self.halt(what, index, panic);
                None
            }
        }
    }

    fn halt(&self, what: &'static str, index: u64, panic: Box<dyn Any + Send>) {
        let (reason, remedy) = match panic.downcast::<HaltRequest>() {
            Ok(stop) => (stop.reason, stop.remedy),
            // Discard the panic message: it may contain customer data, and the halt reason is
            // displayed and logged.
            Err(_payload) => {
                let reason = format!(
                    "the state machine panicked in {what} at index {index}; see the log for the \
                     source location"
                );
                (reason, HaltRemedy::Skip)
            }
        };
        let group = &*self.context.name;
        tracing::error!(parent: &self.context.span, group, reason, "the replica is halted");
        let reason = reason.into();
        let halt = Halt { index, reason, remedy };
        self.shared.halted.send_replace(Some(Arc::new(halt)));
    }

    /// Ends a batch: flushes the state machine, advances the applied index, and then replies to
    /// proposers.
    fn end_batch(&mut self, replies: &mut Vec<PendingReply>) {
        self.publish();
        for (responder, is_command, reply) in replies.drain(..) {
            Self::send_reply(responder, is_command, reply);
        }
    }

    pub(crate) fn publish(&mut self) {
        let Some(applied) = self.applied else { return };
        self.call_unless_halted("flush", applied.index, |machine| machine.flush());
        if self.shared.halted.borrow().is_some() {
            return;
        }
        self.publish_unmerged_bytes();
        self.shared.applied.send_replace(applied.index);
        self.shared.applied_leader.send_if_modified(|leader| {
            let changed = *leader != Some(applied.leader_id);
            *leader = Some(applied.leader_id);
            changed
        });
    }

    fn send_reply(
        responder: Option<ApplyResponder<Types>>,
        is_command: bool,
        reply: Option<AnyReply>,
    ) {
        // A command without a reply was not applied. Dropping the responder reports an unknown
        // outcome to its proposer.
        if let Some(responder) = responder
            && (reply.is_some() || !is_command)
        {
            responder.send(reply);
        }
    }

    /// Replaces the state machine's state with the snapshot in `file`. Returns false if the replica
    /// has halted instead, because the snapshot or its table is damaged.
    pub(crate) async fn restore(&mut self, file: &storage::Snapshot) -> io::Result<bool> {
        // A node cannot run without the control state, which has no table.
        let is_repairable =
            self.machine.get_mut().as_mut().is_some_and(|machine| machine.on_disk().is_some());
        let (chunks, rows) = loop {
            let error = match read_state(file).await {
                Ok(state) => break state,
                Err(damage @ SnapshotError::Damaged { .. }) if is_repairable => {
                    self.halt_for_repair(&damage);
                    return Ok(false);
                }
                Err(error) => io::Error::other(error),
            };
            self.shared.wait_for_disk(ReadConsumer::StateMachine, error).await?;
        };
        self.shared.clear_apply_read_failure();
        let Some(mut machine) = self.machine.get_mut().take() else {
            return Err(io::Error::other(
                "the state machine is unavailable because an earlier restore was interrupted",
            ));
        };
        let table = rows.clone().map(|view| Arc::new(view) as Arc<dyn records::Table>);
        let restoring = self.context.compute.run(move || {
            let result = catch_unwind(AssertUnwindSafe(|| machine.restore(chunks, table)));
            (machine, result)
        });
        let (machine, result) = restoring.await;
        *self.machine.get_mut() = Some(machine);
        if let Some(table) = rows.as_ref().map(TableView::table) {
            if self.halt_if_damaged(&table).await {
                return Ok(false);
            }
            if let Ok(Err(error)) = &result
                && !table.has_failed()
            {
                tracing::error!(parent: &self.context.span, %error, "failed to restore a snapshot");
                let file = table.path().to_owned();
                let what = "it does not fit its snapshot";
                self.halt_for_repair(&SnapshotError::Damaged { file, offset: 0, what });
                return Ok(false);
            }
        }
        match result {
            Ok(Ok(())) => {
                *self.shared.rows.lock() = rows;
                Ok(true)
            }
            Ok(Err(error)) => Err(io::Error::other(error)),
            Err(_payload) => Err(io::Error::other(
                "the state machine panicked in restore; see the log for the source location",
            )),
        }
    }
}

/// Estimates the work of applying an entry, in bytes. A small entry counts as more than its size,
/// because each entry has a fixed cost.
fn entry_weight(entry: &Entry) -> u64 {
    (entry.payload.encoded().len() as u64).max(ENTRY_WEIGHT_BYTES_MIN)
}

/// Reads all chunks of the current snapshot, and opens its table.
async fn read_state(
    file: &storage::Snapshot,
) -> Result<(Vec<Bytes>, Option<TableView>), SnapshotError> {
    let mut reader = file.reader();
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.next_chunk().await? {
        chunks.push(chunk);
    }
    let Some(table) = file.table().await? else {
        return Ok((chunks, None));
    };
    Ok((chunks, Some(table.view().await?)))
}

/// Returns the last log index in a stored snapshot, given its header.
pub(crate) fn snapshot_index(header: &Bytes) -> Option<u64> {
    Some(pb::SnapshotMeta::decode(header.clone()).ok()?.last_log_id?.index)
}

/// Decodes the header of a stored snapshot.
pub(crate) fn snapshot_header(file: &storage::Snapshot) -> io::Result<pb::SnapshotMeta> {
    pb::SnapshotMeta::decode(file.meta().clone()).map_err(io::Error::other)
}

fn snapshot_meta(file: &storage::Snapshot) -> io::Result<SnapshotMeta> {
    wire::meta_from_proto(snapshot_header(file)?).map_err(io::Error::other)
}

/// Returns a snapshot's last index and the log's running hash at that index.
fn snapshot_chain(file: &storage::Snapshot) -> io::Result<Option<(u64, ChainHash)>> {
    let header = snapshot_header(file)?;
    let chain = <[u8; 16]>::try_from(header.chain.as_ref()).ok().map(ChainHash);
    Ok(header.last_log_id.map(|id| id.index).zip(chain))
}

/// A snapshot as openraft passes it.
pub(crate) type Stored = Snapshot<
    LeaderId,
    u64,
    crate::types::Member,
    <Replica as RaftStateMachine<Types>>::SnapshotData,
>;

impl RaftStateMachine<Types> for Replica {
    type SnapshotData = SnapshotBody;
    type SnapshotBuilder = ReplicaSnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        // Reply only after the flush, so that a task waiting for both an entry's events and its
        // reply wakes once and finds both.
        let mut replies = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            let reply = self.apply_one(&entry).await?;
            replies.push((responder, entry.payload.command().is_some(), reply));
            self.slice_bytes += entry_weight(&entry);
            if self.slice_bytes >= APPLY_SLICE_BYTES {
                self.slice_bytes = 0;
                self.end_batch(&mut replies);
                tokio::task::yield_now().await;
            }
        }
        self.end_batch(&mut replies);
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<ReplicaSnapshotBuilder> {
        let written = self.shared.pending_snapshot.lock().take();
        let source = match written {
            Some(written) => {
                self.current = Some(written.file.clone());
                SnapshotSource::Written(written)
            }
            // openraft itself never forces a build. If no snapshot has been written yet, the
            // request came too early.
            None if force => SnapshotSource::Frozen(self.freeze()?, self.context.clone()),
            None => return None,
        };
        Some(ReplicaSnapshotBuilder { source: Mutex::new(Some(source)) })
    }

    async fn get_snapshot_builder(&mut self) -> ReplicaSnapshotBuilder {
        unreachable!("openraft builds snapshots through try_create_snapshot_builder")
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotBody,
    ) -> io::Result<()> {
        let file = match snapshot {
            SnapshotBody::Stored(file) => self.context.make_current(file).await?,
            SnapshotBody::Received(writer) => writer.finish().await.map_err(io::Error::other)?,
        };
        self.applied = meta.last_log_id;
        let is_restored = mutant!(SnapshotWithoutState) || self.restore(&file).await?;
        self.current = Some(file.clone());
        *self.shared.installed.lock() = snapshot_chain(&file)?;
        // How much of a snapshot with a table is routing state is unknown until the next one.
        let has_table = self.shared.rows.lock().is_some();
        let bytes = if has_table { 0 } else { file.content_bytes() };
        self.shared.snapshot_bytes.store(bytes, Ordering::Relaxed);
        self.shared.bytes_since_snapshot.store(0, Ordering::Relaxed);
        self.membership = meta.last_membership.clone();
        if is_restored {
            // Installing a snapshot clears a halt, because it replaces all of the broken state.
            self.shared.halted.send_replace(None);
            self.publish();
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Stored>> {
        match self.context.store.current(self.context.group).await {
            // openraft shuts down if a snapshot vanishes. The state is intact, so write another.
            Ok(None) if self.current.is_some() => self.shared.request_snapshot(),
            Ok(current) => self.current = current,
            // Fall back to the last known snapshot. Any read error will surface when its chunks are
            // read.
            Err(error) if self.current.is_some() => {
                tracing::warn!(parent: &self.context.span, %error, "failed to read the snapshot on disk");
            }
            Err(error) => return Err(io::Error::other(error)),
        }
        let Some(file) = self.current.clone() else {
            return Ok(None);
        };
        let meta = snapshot_meta(&file)?;
        Ok(Some(Snapshot { meta, snapshot: SnapshotBody::Stored(file) }))
    }
}

/// Provides a snapshot to openraft. Usually the snapshot has already been written.
pub(crate) struct ReplicaSnapshotBuilder {
    source: Mutex<Option<SnapshotSource>>,
}

/// The source of a snapshot: already written, or a view that still needs to be serialized.
enum SnapshotSource {
    Written(WrittenSnapshot),
    Frozen(CapturedState, ReplicaContext),
}

impl RaftSnapshotBuilder<Types> for ReplicaSnapshotBuilder {
    type SnapshotData = SnapshotBody;

    async fn build_snapshot(&mut self) -> io::Result<Stored> {
        let source = self.source.get_mut().take();
        let written = match source {
            Some(SnapshotSource::Written(written)) => written,
            Some(SnapshotSource::Frozen(frozen, context)) => context.write_snapshot(frozen).await?,
            None => return Err(io::Error::other("the snapshot builder was already used")),
        };
        Ok(Snapshot { meta: written.meta, snapshot: SnapshotBody::Stored(written.file) })
    }
}
