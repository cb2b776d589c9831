//! The machine of one group behind openraft's state machine trait.
//! Promise: each committed command reaches the machine once and in order; its proposer gets the
//! reply; the batch ends with a flush and then the applied index moves. A machine that panics is
//! never asked again: the replica is halted and says so, its log and vote go on.
//! Not here: what entries mean (the machine), when a snapshot is due (`upkeep`).
//!
//! openraft stops its core, and with it the vote, when `apply` fails. A halted replica therefore
//! takes entries without applying them and reports no error; openraft counts them as applied, so
//! nothing outside may believe openraft's applied index: `Shared::applied` stands still, replies
//! are dropped, snapshots are refused. A restart rebuilds the state from snapshot and log; so does an
//! operator's committed word that the entry is passed over (`skip`).

use std::any::Any;
use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use mutants::{Mutant, planted};
use openraft::async_runtime::WatchReceiver;
use openraft::async_runtime::watch::Watch;
use openraft::storage::{
    ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot,
};
use openraft::{AsyncRuntime, Instant as _, OptionalSend, RaftMetrics};
use parking_lot::Mutex;
use pb::raft::v1 as pb;
use ports::{Cure, Frozen, Halt, LogChain, MustStop, Position};
use prost::Message;
use runtime::Compute;
use store::{Chain, GroupId, GroupLog, SnapshotStore, SnapshotWriter};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::metrics::Metrics;
use crate::ticks::{Rest, Ticking};
use crate::types::{Entry, LeaderId, LogId, SnapshotMeta, StoredMembership, Types};
use crate::unread::{For, Unread};
use crate::untyped::{AnyMachine, AnyReply};
use crate::wire;

/// What openraft says of a replica, as it changes.
pub(crate) type MetricsOf =
    <<Ticking as AsyncRuntime>::Watch as Watch>::Receiver<RaftMetrics<Types>>;

/// Entries between two flushes of a long batch, so that what they published is seen in time.
const FLUSH_ENTRIES_MAX: usize = 1_024;

/// The chain of a group's log, as its machine reads it.
struct Chained(GroupLog);

impl LogChain for Chained {
    fn chain(&self, index: u64) -> Option<[u8; 16]> {
        self.0.chain(index).map(|chain| chain.0)
    }
}

/// What a replica tells the rest of its group's machinery.
pub(crate) struct Shared {
    /// The highest index applied by the machine.
    pub(crate) applied: watch::Sender<u64>,
    /// The leader of the last applied entry: proof that this leader committed in its term.
    pub(crate) applied_leader: watch::Sender<Option<LeaderId>>,
    /// Why the replica is halted, if it is.
    pub(crate) halted: watch::Sender<Option<Arc<Halt>>>,
    /// Bytes of entries applied since the last snapshot.
    pub(crate) unsnapped_bytes: AtomicU64,
    /// Bytes of the last snapshot.
    pub(crate) snapshot_bytes: AtomicU64,
    /// The end of the last installed snapshot and the chain there, for the purge that follows.
    pub(crate) installed: Mutex<Option<(u64, Chain)>>,
    /// A snapshot that was written and that openraft has not heard of.
    pub(crate) written: Mutex<Option<Written>>,
    /// When a leader was last heard and followed.
    pub(crate) heard: Mutex<Option<Instant>>,
    /// When a leader was last heard that had a quorum.
    pub(crate) in_touch: Mutex<Option<Instant>>,
    /// Whether the replica has anything to do at its ticks.
    pub(crate) rest: Arc<Rest>,
    /// The last candidate that was refused here with a shorter log.
    pub(crate) outdone: watch::Sender<Option<u64>>,
    /// The followers whose disks hold up what this leader appended, and since when.
    pub(crate) held_up: Mutex<BTreeMap<u64, Instant>>,
    /// What openraft says of the replica, once it runs.
    pub(crate) raft: OnceLock<MetricsOf>,
    /// How often an append was answered here for a voter that has it all: openraft takes that for a word of the voter.
    pub(crate) answered_here: Arc<AtomicU64>,
    /// Commits stood still behind a full disk, or would have, when that was looked at last.
    pub(crate) waits_for_room: AtomicBool,
    /// What the disk did not give last, by whom it was for.
    pub(crate) unread: Mutex<BTreeMap<For, Unread>>,
    /// The replica is to end.
    pub(crate) is_over: AtomicBool,
    /// Entries that are passed over, each with the index of the word that says so.
    pub(crate) passed: Mutex<BTreeMap<u64, u64>>,
    /// What the replica counts of itself.
    pub(crate) metrics: Metrics,
}

impl Shared {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            applied: watch::Sender::new(0),
            applied_leader: watch::Sender::new(None),
            halted: watch::Sender::new(None),
            unsnapped_bytes: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            installed: Mutex::new(None),
            written: Mutex::new(None),
            heard: Mutex::new(None),
            in_touch: Mutex::new(None),
            rest: Arc::default(),
            outdone: watch::Sender::new(None),
            held_up: Mutex::default(),
            raft: OnceLock::new(),
            answered_here: Arc::default(),
            waits_for_room: AtomicBool::new(false),
            unread: Mutex::default(),
            is_over: AtomicBool::new(false),
            passed: Mutex::new(BTreeMap::new()),
            metrics: Metrics::default(),
        })
    }

    /// Takes note of whether the disk of a follower holds up what was appended.
    pub(crate) fn note_disk(&self, node: u64, is_held_up: bool) {
        let mut held_up = self.held_up.lock();
        if is_held_up {
            held_up.entry(node).or_insert_with(Instant::now);
        } else {
            held_up.remove(&node);
        }
    }

    /// How long a follower is of no use to a quorum: silent, or waiting for its disk, without which it stores no vote either.
    pub(crate) fn silent_for(&self, node: u64, unheard: Duration) -> Duration {
        let held_up = self.held_up.lock();
        held_up
            .get(&node)
            .map_or(unheard, |since| since.elapsed().max(unheard))
    }

    /// Whether a quorum has answered this leader of late; false on a follower.
    pub(crate) fn was_acked_within(&self, within: Duration) -> bool {
        let raft = self.raft.get();
        let acked = raft.and_then(|raft| raft.borrow_watched().last_quorum_acked);
        acked.is_some_and(|at| at.elapsed() <= within)
    }

    /// Why the replica is halted, if it is.
    pub(crate) fn halted(&self) -> Option<Arc<Halt>> {
        self.halted.borrow().clone()
    }
}

/// Who waits for an entry, whether it held a command, and what the machine said to it.
type Answer = (Option<ApplyResponder<Types>>, bool, Option<AnyReply>);

/// Where a group's snapshots are.
#[derive(Clone)]
pub(crate) struct SnapshotPlace {
    pub(crate) group: GroupId,
    /// What people call the group.
    pub(crate) name: Arc<str>,
    /// Where the replica logs: openraft runs it beside the lane.
    pub(crate) at: tracing::Span,
    pub(crate) store: SnapshotStore,
    pub(crate) log: GroupLog,
    pub(crate) compute: Compute,
}

/// A state that stands still while it is encoded, and what it holds.
pub(crate) struct FrozenState {
    pub(crate) state: Box<dyn Frozen>,
    pub(crate) meta: SnapshotMeta,
    /// The chain of the log where the state stands; unknown while the log here has not written
    /// what the others committed.
    pub(crate) chain: Option<Chain>,
}

/// A snapshot in the store, and what it holds.
pub(crate) struct Written {
    pub(crate) file: store::Snapshot,
    pub(crate) meta: SnapshotMeta,
}

impl SnapshotPlace {
    /// `file`, or its copy if it is not this store's current snapshot.
    async fn keep(&self, file: store::Snapshot) -> io::Result<store::Snapshot> {
        let current = self
            .store
            .current(self.group)
            .await
            .map_err(io::Error::other)?;
        if current.is_some_and(|current| current.digest() == file.digest()) {
            return Ok(file);
        }
        let begun = self.store.begin(self.group, file.meta().clone()).await;
        let mut writer = begun.map_err(io::Error::other)?;
        let mut reader = file.reader();
        while let Some(chunk) = reader.next_chunk().await.map_err(io::Error::other)? {
            writer.write(chunk).await.map_err(io::Error::other)?;
        }
        writer.finish().await.map_err(io::Error::other)
    }

    /// Encodes `frozen` off the lane and makes it the group's current snapshot.
    pub(crate) async fn write(&self, frozen: FrozenState) -> io::Result<Written> {
        let mut header = wire::meta_to(&frozen.meta);
        let chain = frozen.chain.map(|chain| Bytes::copy_from_slice(&chain.0));
        header.chain = chain.unwrap_or_default();
        let begun = self
            .store
            .begin(self.group, header.encode_to_vec().into())
            .await;
        let mut writer = begun.map_err(io::Error::other)?;
        let mut state = frozen.state;
        loop {
            let encoding = self.compute.run(move || {
                let chunk = state.next_chunk();
                (state, chunk)
            });
            let (rest, chunk) = encoding.await;
            let Some(chunk) = chunk else { break };
            writer.write(chunk.into()).await.map_err(io::Error::other)?;
            state = rest;
        }
        // A leader may have sent a later state while this one was encoded, and the log is purged up to that.
        let index = frozen.meta.last_log_id.map(|id| id.index);
        let holds_more = |stored: &Bytes| {
            let stored = pb::SnapshotMeta::decode(stored.clone());
            stored.is_ok_and(|stored| stored.last_log_id.map(|id| id.index) > index)
        };
        let finished = writer.finish_unless(holds_more).await;
        let file = finished.map_err(io::Error::other)?;
        let meta = meta_of(&file)?;
        Ok(Written { file, meta })
    }
}

/// A snapshot's content on its way through openraft.
pub(crate) enum SnapshotBody {
    /// The current snapshot of this node.
    Stored(store::Snapshot),
    /// Received from a leader and not yet the current one.
    Arriving(Box<SnapshotWriter>),
}

/// One replica of one group.
pub(crate) struct Replica {
    /// Taken out only while it restores; the lock is there because openraft wants `Sync`, it is
    /// never contended.
    machine: Mutex<Option<AnyMachine>>,
    pub(crate) applied: Option<LogId>,
    membership: StoredMembership,
    /// The snapshot that was current when that was known last.
    current: Option<store::Snapshot>,
    pub(crate) place: SnapshotPlace,
    pub(crate) shared: Arc<Shared>,
}

impl Replica {
    /// A replica with the machine's initial state. openraft installs the current snapshot and
    /// applies the committed log before it starts.
    pub(crate) fn new(mut machine: AnyMachine, place: SnapshotPlace, shared: Arc<Shared>) -> Self {
        machine.follow(Arc::new(Chained(place.log.clone())));
        Self {
            machine: Mutex::new(Some(machine)),
            applied: None,
            membership: StoredMembership::default(),
            current: None,
            place,
            shared,
        }
    }

    async fn apply_one(&mut self, entry: &Entry) -> Option<AnyReply> {
        if let Some(skip) = entry.payload.skip() {
            self.pass_over(&skip, entry.log_id.index).await;
        }
        self.applied = Some(entry.log_id);
        if let Some(membership) = openraft::entry::RaftEntry::get_membership(entry) {
            self.membership = StoredMembership::new(Some(entry.log_id), membership);
        }
        self.shared.unsnapped_bytes.fetch_add(
            entry.payload.encoded().len() as u64 + store_overhead(),
            Ordering::Relaxed,
        );
        let command = entry.payload.command()?;
        let again = planted(Mutant::ApplyTwice) && self.shared.installed.lock().take().is_some();
        let at = Position {
            index: entry.log_id.index,
            term: entry.log_id.leader_id.term,
        };
        if self.is_passed_over(at.index) {
            self.guarded("passed_over", at.index, |machine| {
                machine.passed_over(at, command)
            });
            return None;
        }
        if again {
            self.guarded("apply", at.index, |machine| machine.apply(at, command));
        }
        self.guarded("apply", at.index, |machine| machine.apply(at, command))
    }

    /// Freezes the state for a snapshot; `None` while the replica is halted.
    pub(crate) fn freeze(&mut self) -> Option<FrozenState> {
        let claimed = match planted(Mutant::SnapshotMissesLastEntry) {
            true => self.place.log.last().map(crate::log::id_of),
            false => self.applied,
        };
        let index = claimed.map(|id| id.index);
        let chain = index.and_then(|index| self.place.log.chain(index));
        let state = self.guarded("freeze", index.unwrap_or(0), |machine| machine.freeze())?;
        let last_membership = self.membership.clone();
        let meta = SnapshotMeta {
            last_log_id: claimed,
            last_membership,
        };
        self.shared.unsnapped_bytes.store(0, Ordering::Relaxed);
        Some(FrozenState { state, meta, chain })
    }

    /// Calls the machine; a panic halts the replica.
    pub(crate) fn guarded<T>(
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

    /// Calls the machine though the replica may be halted; a panic halts it, or halts it anew.
    pub(crate) fn call<T>(
        &mut self,
        what: &'static str,
        index: u64,
        call: impl FnOnce(&mut AnyMachine) -> T,
    ) -> Option<T> {
        let machine = self.machine.get_mut().as_mut()?;
        // The line that names a panic is of this node, though openraft runs the replica beside the lane.
        let caught = self
            .place
            .at
            .in_scope(|| catch_unwind(AssertUnwindSafe(|| call(machine))));
        match caught {
            Ok(value) => Some(value),
            Err(panic) => {
                self.halt(what, index, panic);
                None
            }
        }
    }

    fn halt(&self, what: &'static str, index: u64, panic: Box<dyn Any + Send>) {
        let (reason, cure) = match panic.downcast::<MustStop>() {
            Ok(stop) => (stop.reason, stop.cure),
            // What it said may be what somebody wrote, and a halt is shown and logged.
            Err(_said) => {
                let reason =
                    format!("the machine panicked in {what} at {index}; the log names the line");
                (reason, Cure::Skip)
            }
        };
        let group = &*self.place.name;
        tracing::error!(parent: &self.place.at, group, reason, "the replica is halted");
        let reason = reason.into();
        let halt = Halt {
            index,
            reason,
            cure,
        };
        self.shared.halted.send_replace(Some(Arc::new(halt)));
    }

    /// Ends a batch: the machine publishes, the applied index moves, then proposers are answered.
    fn end_batch(&mut self, answers: &mut Vec<Answer>) {
        self.publish();
        for (responder, is_command, reply) in answers.drain(..) {
            Self::answer(responder, is_command, reply);
        }
    }

    fn publish(&mut self) {
        let Some(applied) = self.applied else { return };
        self.guarded("flush", applied.index, |machine| machine.flush());
        if self.shared.halted.borrow().is_some() {
            return;
        }
        self.shared.applied.send_replace(applied.index);
        self.shared.applied_leader.send_if_modified(|leader| {
            let changed = *leader != Some(applied.leader_id);
            *leader = Some(applied.leader_id);
            changed
        });
    }

    fn answer(responder: Option<ApplyResponder<Types>>, is_command: bool, reply: Option<AnyReply>) {
        // A command without a reply was not applied: dropping the responder tells its proposer
        // that the outcome is unknown.
        if let Some(responder) = responder
            && (reply.is_some() || !is_command)
        {
            responder.send(reply);
        }
    }

    /// Replaces the machine's state by that of `file`.
    pub(crate) async fn restore(&mut self, file: &store::Snapshot) -> io::Result<()> {
        let chunks = loop {
            match read_chunks(file).await {
                Ok(chunks) => break chunks,
                Err(error) => self.shared.wait_for_disk(For::Machine, error).await?,
            }
        };
        self.shared.goes_on();
        let Some(mut machine) = self.machine.get_mut().take() else {
            return Err(io::Error::other("a restore was cut short before"));
        };
        let restoring = self.place.compute.run(move || {
            let result = catch_unwind(AssertUnwindSafe(|| machine.restore(chunks)));
            (machine, result)
        });
        let (machine, result) = restoring.await;
        *self.machine.get_mut() = Some(machine);
        match result {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(io::Error::other(error)),
            Err(_said) => Err(io::Error::other("restore panicked; the log names the line")),
        }
    }
}

/// Bytes that the log spends on an entry beside its body, about.
const fn store_overhead() -> u64 {
    64
}

/// All chunks of a stored snapshot.
async fn read_chunks(file: &store::Snapshot) -> io::Result<Vec<Bytes>> {
    let mut reader = file.reader();
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.next_chunk().await.map_err(io::Error::other)? {
        chunks.push(chunk);
    }
    Ok(chunks)
}

/// The stored header of a snapshot.
pub(crate) fn header_of(file: &store::Snapshot) -> io::Result<pb::SnapshotMeta> {
    pb::SnapshotMeta::decode(file.meta().clone()).map_err(io::Error::other)
}

fn meta_of(file: &store::Snapshot) -> io::Result<SnapshotMeta> {
    wire::meta_from(header_of(file)?).map_err(io::Error::other)
}

/// The chain of the log at the end of a snapshot, and the index where that is.
fn chain_of(file: &store::Snapshot) -> io::Result<Option<(u64, Chain)>> {
    let header = header_of(file)?;
    let chain = <[u8; 16]>::try_from(header.chain.as_ref()).ok().map(Chain);
    Ok(header.last_log_id.map(|id| id.index).zip(chain))
}

type Stored = Snapshot<
    LeaderId,
    u64,
    crate::types::Member,
    <Replica as RaftStateMachine<Types>>::SnapshotData,
>;

impl RaftStateMachine<Types> for Replica {
    type SnapshotData = SnapshotBody;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        // Answered after the flush: who is told of an entry and waits for its answer as well is woken
        // once, and finds both.
        let mut answers = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            let reply = self.apply_one(&entry).await;
            answers.push((responder, entry.payload.command().is_some(), reply));
            if answers.len() == FLUSH_ENTRIES_MAX {
                self.end_batch(&mut answers);
            }
        }
        self.end_batch(&mut answers);
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let written = self.shared.written.lock().take();
        let work = match written {
            Some(written) => {
                self.current = Some(written.file.clone());
                Work::Written(written)
            }
            // openraft itself never forces; without a written snapshot it has asked too early.
            None if force => Work::Frozen(self.freeze()?, self.place.clone()),
            None => return None,
        };
        Some(Builder {
            work: Mutex::new(Some(work)),
        })
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        unreachable!("openraft builds through try_create_snapshot_builder")
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotBody,
    ) -> io::Result<()> {
        let file = match snapshot {
            SnapshotBody::Stored(file) => self.place.keep(file).await?,
            SnapshotBody::Arriving(writer) => writer.finish().await.map_err(io::Error::other)?,
        };
        if !planted(Mutant::SnapshotWithoutState) {
            self.restore(&file).await?;
        }
        self.current = Some(file.clone());
        *self.shared.installed.lock() = chain_of(&file)?;
        self.shared
            .snapshot_bytes
            .store(file.content_bytes(), Ordering::Relaxed);
        self.shared.unsnapped_bytes.store(0, Ordering::Relaxed);
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        // A fresh state from elsewhere ends a halt: nothing of the broken one is left.
        self.shared.halted.send_replace(None);
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Stored>> {
        match self.place.store.current(self.place.group).await {
            Ok(current) => self.current = current,
            // Whoever reads its chunks hears of what cannot be read.
            Err(error) if self.current.is_some() => {
                tracing::warn!(parent: &self.place.at, %error, "the snapshot on disk cannot be read");
            }
            Err(error) => return Err(io::Error::other(error)),
        }
        let Some(file) = self.current.clone() else {
            return Ok(None);
        };
        let meta = meta_of(&file)?;
        Ok(Some(Snapshot {
            meta,
            snapshot: SnapshotBody::Stored(file),
        }))
    }
}

/// Hands a snapshot to openraft, as a rule one that is already written.
pub(crate) struct Builder {
    work: Mutex<Option<Work>>,
}

/// What is left to do for a snapshot.
enum Work {
    Written(Written),
    Frozen(FrozenState, SnapshotPlace),
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotBody;

    async fn build_snapshot(&mut self) -> io::Result<Stored> {
        let work = self.work.get_mut().take();
        let written = match work {
            Some(Work::Written(written)) => written,
            Some(Work::Frozen(frozen, place)) => place.write(frozen).await?,
            None => return Err(io::Error::other("a builder builds once")),
        };
        Ok(Snapshot {
            meta: written.meta,
            snapshot: SnapshotBody::Stored(written.file),
        })
    }
}
