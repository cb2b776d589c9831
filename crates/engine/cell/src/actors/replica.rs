//! Connects a cell's state machine to its Raft group: applies committed entries and emits replies
//! and events.
//!
//! Readers never observe a partially applied entry. The rules are in `acd`, and `dispatcher`
//! delivers the events to streams.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use acd::Cell;
use acd::command::reply::Reply;
use acd::command::{Command, Entry};
use acd::event::Event;
use acd::state::checkpoint::{ChainHashes, Checkpoint, Digest};
use bytes::Bytes;
use codec::cell::HashChainApplier;
use mutants::{MutantState, mutant};
use parking_lot::Mutex;
use platform::trace::TraceContext;
use platform::{Opaque, TimerClock, Tracer, YieldingRwLock};
use ports::{
    Causes, DiskRecords, HaltRemedy, HaltRequest, LogChain, LogPosition, Prefetch, RestoreError,
    SnapshotView, StateMachine,
};
use records::{Prefetched, ReadError, Sealed, Table};
use tokio::sync::watch;
use tokio::time::Instant;
use types::ids::{AgentId, CellId, CellTime, ConversationId, LogIndex};
use types::routing_config::VersionedRoutingConfig;

use crate::actors::alarms::Alarms;
use crate::actors::backlog::Backlog;
use crate::actors::clock::CellClock;
use crate::actors::dispatcher::{Dispatcher, ServingState};
use crate::actors::leader::ReplicaHashes;
use crate::actors::state_hashes::StateHashes;
use crate::actors::traced_entry::TracedEntry;

/// Looks up the agent assigned to a conversation, for event fan-out.
pub(crate) trait AssigneeLookup {
    /// Returns the agent who owns the conversation, if any.
    fn owner(&self, conversation: ConversationId) -> Option<AgentId>;
}

impl AssigneeLookup for Cell {
    fn owner(&self, conversation: ConversationId) -> Option<AgentId> {
        crate::actors::event_targets::owner(self, conversation)
    }
}

/// State shared by the replica, its readers and the leader tasks.
pub(crate) struct ReplicaShared {
    pub(crate) cell: YieldingRwLock<Cell>,
    pub(crate) applied: watch::Sender<u64>,
    record_revision: watch::Sender<u64>,
    pub(crate) clock: Mutex<CellClock>,
    pub(crate) dispatcher: Arc<Dispatcher>,
    /// A description of this leader's last failure to get a majority of the voters to agree on
    /// their hashes, if any.
    pub(crate) checkpoint_alarm: Mutex<Option<String>>,
    /// Counters for the alarms that the state machine raised.
    pub(crate) alarms: Alarms,
    /// Cells that do not respond to the local leader, with the duration in milliseconds.
    pub(crate) unreachable_cells: Mutex<BTreeMap<CellId, u64>>,
    /// The actors' commands that are waiting to commit.
    pub(crate) backlog: Backlog,
    /// The number of new conversations that were refused because of overload.
    pub(crate) opens_shed: AtomicU64,
    state_hashes: Mutex<StateHashes>,
    causes: Arc<Causes>,
    /// The most recent commands whose log entries an operator skipped because they halted the
    /// replicas. Their senders retry them, and a retry would halt every replica again unless it is
    /// refused.
    skipped_commands: Mutex<VecDeque<(LogIndex, Command)>>,
    timer_clock: TimerClock,
    /// When the replica started, by `timer_clock`.
    timer_started: Instant,
    started: Instant,
}

/// Maximum number of commands to remember that an operator skipped because they halted the
/// replicas. Each is at most 128 KiB, and each required manual intervention.
const SKIPPED_COMMANDS_MAX: usize = 16;

impl ReplicaShared {
    /// Returns the log index at which an operator skipped an identical command because it halted
    /// the replicas, if any.
    pub(crate) fn skipped_commands(&self, command: &Command) -> Option<LogIndex> {
        let skipped = self.skipped_commands.lock();
        let mut same = skipped.iter().filter(|(_, known)| match (known, command) {
            // Any message in a batch may have caused the halt.
            (Command::SendBatch(sends), Command::Send(send)) => sends.contains(send),
            (Command::Batch(parts), _) => command.parts().iter().any(|part| parts.contains(part)),
            _ => known == command,
        });
        same.next().map(|(index, _)| *index)
    }

    /// Wakes the watchers of the record store if it has changed.
    fn publish_record_revision(&self) {
        let revision = self.cell.read().state().records().revision();
        self.record_revision
            .send_if_modified(|known| std::mem::replace(known, revision) != revision);
    }

    /// Returns the monotonic time from which [`CellClock`] derives cell time, in milliseconds.
    pub(crate) fn timer_ms(&self) -> u64 {
        self.timer_clock.since_ms(self.timer_started)
    }

    /// Returns this node's monotonic time in milliseconds, for heartbeats and rate limits.
    pub(crate) fn mono_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// The state machine to which a cell's Raft group applies its entries.
pub struct CellReplica {
    shared: Arc<ReplicaShared>,
    applier: HashChainApplier,
    log: Option<Arc<dyn LogChain>>,
    events: Vec<Event>,
    last_applied: u64,
    tracer: Tracer,
    control: MutantState<watch::Receiver<Option<VersionedRoutingConfig>>>,
    /// Set if the last snapshot could not be restored because this binary is too old to read it.
    too_old: Option<HaltRequest>,
    /// The entry that `prefetch` has decoded, with its index and its trace context.
    next: Option<(u64, Entry, String)>,
    /// What the last prefetch job has read.
    prefetched: Arc<Mutex<Option<Prefetched>>>,
}

/// Read access to the local replica, whose state may be stale.
#[derive(Clone)]
pub struct ReplicaView {
    pub(crate) shared: Opaque<Arc<ReplicaShared>>,
}

impl ReplicaView {
    /// Calls `read` with the state and its applied index. The closure must be fast because it
    /// blocks the apply loop.
    pub fn with<T>(&self, read: impl FnOnce(&Cell, LogIndex) -> T) -> T {
        let cell = self.shared.cell.read();
        read(&cell, cell.applied())
    }

    /// Returns a snapshot of the cell's record store in constant time.
    pub fn records(&self) -> records::Records {
        self.with(|cell, _| cell.state().records().clone())
    }

    /// Returns the traces behind what the recent entries have caused.
    pub fn causes(&self) -> &Arc<Causes> {
        &self.shared.causes
    }

    /// Subscribes to changes of the record store's revision.
    pub fn record_revisions(&self) -> watch::Receiver<u64> {
        self.shared.record_revision.subscribe()
    }

    /// Returns true if this node is the cell's leader and has applied the first entry of its term.
    pub fn is_serving(&self) -> bool {
        self.serving_term().is_some()
    }

    /// Returns the term in which this node [serves](Self::is_serving) the cell.
    pub fn serving_term(&self) -> Option<u64> {
        match self.shared.dispatcher.serving() {
            ServingState::Active { term, .. } => Some(term),
            ServingState::Inactive { .. } | ServingState::QuorumLost { .. } => None,
        }
    }

    /// Subscribes to changes of the applied index.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.shared.applied.subscribe()
    }

    /// Returns this replica's running hashes of the log and of the state machine at `index`. The
    /// caller supplies the `log` hash.
    pub fn hashes_at(&self, index: LogIndex, log: Option<[u8; 16]>) -> ReplicaHashes {
        match (self.shared.state_hashes.lock().at(index), log) {
            (Some(machine), Some(log)) => ReplicaHashes::Available { log: Digest(log), machine },
            (Some(_), None) => ReplicaHashes::Behind,
            (None, _) if *self.shared.applied.borrow() < index.0 => ReplicaHashes::Behind,
            (None, _) => ReplicaHashes::Unknown,
        }
    }

    /// Returns the last checkpoint (the hashes that a majority of replicas agreed on) and its age
    /// in milliseconds of cell time.
    pub fn checkpoint(&self) -> Option<(Checkpoint, u64)> {
        let now = self.shared.clock.lock().stamp(self.shared.timer_ms());
        let last = self.with(|cell, _| cell.state().meta().checkpoint)?;
        Some((last, now.since_ms(last.at)))
    }

    /// Returns the current checkpoint alarm, if this node is the leader and the voters did not
    /// agree on their hashes.
    pub fn checkpoint_alarm(&self) -> Option<String> {
        self.shared.checkpoint_alarm.lock().clone()
    }

    /// Returns the number of alarms of each kind that were raised while this node was the leader.
    pub fn alarm_counts(&self) -> Vec<(&'static str, u64)> {
        self.shared.alarms.counts().collect()
    }

    /// Corrupts this replica's state machine hash from the next entry on, to simulate a replica
    /// that has diverged.
    #[cfg(debug_assertions)]
    pub fn corrupt_state_hash(&self, with: u8) {
        let mut cell = self.shared.cell.write();
        let mut chain = cell.state().meta().chain;
        chain.0[0] ^= with;
        cell.set_chain(chain);
    }

    /// Injects a state that would take a long time to reach normally. Tests must apply it to every
    /// replica.
    #[cfg(debug_assertions)]
    pub fn inject_state(&self, injected: acd::InjectedState) {
        self.shared.cell.write().inject_state(injected);
    }

    /// Returns the conversations whose customer is recorded as connected but has no stream on this
    /// node, with a generation counter that changes whenever all streams are ended. Returns `None`
    /// if this node is not serving the cell or has no confirmed quorum.
    pub fn customers_without_streams(&self) -> Option<(u64, Vec<ConversationId>)> {
        let dispatcher = &self.shared.dispatcher;
        let served = dispatcher.serving().is_confirmed();
        let connected = |cell: &Cell, _| {
            let shards = 0..cell.state().conversation_shard_count();
            let connected = shards
                .flat_map(|part| crate::actors::event_targets::recorded_as_connected(cell, part));
            connected.collect::<Vec<ConversationId>>()
        };
        served.then(|| {
            let mut unattended = self.with(connected);
            unattended.retain(|id| !dispatcher.has_customer(*id));
            (dispatcher.generation(), unattended)
        })
    }

    /// Returns the number of running conversation actors on this node.
    pub fn actor_count(&self) -> usize {
        self.shared.dispatcher.actors()
    }

    /// Returns the current cell time, which advances even when no entries are applied.
    pub fn now(&self) -> CellTime {
        self.with(|cell, _| self.now_with_state(cell))
    }

    /// Like `now`, but for a caller that already holds the state.
    pub fn now_with_state(&self, cell: &Cell) -> CellTime {
        let clock = *self.shared.clock.lock();
        cell.now().max(clock.stamp(self.shared.timer_ms()))
    }

    /// Returns the mailbox depth statistics of this cell's actors.
    pub fn mailbox_stats(&self) -> crate::actors::metrics::MailboxStats {
        self.shared.dispatcher.mailbox_stats()
    }

    /// Returns the number of conversation commands that are waiting to commit.
    pub fn backlog(&self) -> usize {
        self.shared.backlog.commands()
    }

    /// Returns the number of new conversations refused because of overload since startup.
    pub fn opens_shed(&self) -> u64 {
        self.shared.opens_shed.load(Ordering::Relaxed)
    }

    /// Returns the number of actor panics since startup.
    pub fn actor_failures(&self) -> u64 {
        self.shared.dispatcher.panics.load(Ordering::Relaxed)
    }
}

/// Prepares a cell for the threads that serve messages and Raft.
fn nonblocking(mut cell: Cell) -> Cell {
    cell.records_mut().set_nonblocking();
    cell
}

/// Creates an empty replica of a cell and a view for reading it. Cell time follows `timer_clock`.
pub fn replica(cell: CellId, timer_clock: TimerClock) -> (CellReplica, ReplicaView) {
    let shared = Arc::new(ReplicaShared {
        cell: YieldingRwLock::new(nonblocking(Cell::new(cell))),
        applied: watch::Sender::new(0),
        record_revision: watch::Sender::new(0),
        clock: Mutex::new(CellClock::default()),
        dispatcher: Arc::new(Dispatcher::new()),
        checkpoint_alarm: Mutex::new(None),
        alarms: Alarms::default(),
        unreachable_cells: Mutex::default(),
        backlog: Backlog::default(),
        opens_shed: AtomicU64::new(0),
        state_hashes: Mutex::default(),
        causes: Arc::default(),
        skipped_commands: Mutex::default(),
        timer_started: timer_clock.now(),
        timer_clock,
        started: Instant::now(),
    });
    (
        CellReplica {
            shared: shared.clone(),
            applier: HashChainApplier::default(),
            log: None,
            events: Vec::new(),
            last_applied: 0,
            tracer: Tracer::default(),
            control: MutantState::default(),
            too_old: None,
            next: None,
            prefetched: Arc::default(),
        },
        ReplicaView { shared: Opaque::new(shared) },
    )
}

impl CellReplica {
    /// Sets the tracer that records spans for the entries of traced requests.
    #[must_use]
    pub fn with_tracer(mut self, tracer: Tracer) -> Self {
        self.tracer = tracer;
        self
    }

    /// Gives the replica access to the control group's latest routing configuration. Only
    /// `ReadControlInApply`, a deliberate bug that tests the simulation, reads it.
    #[must_use]
    pub fn with_routing_config(
        mut self,
        control: &watch::Receiver<Option<VersionedRoutingConfig>>,
    ) -> Self {
        self.control.put(|| control.clone());
        self
    }

    /// Records a span for an applied entry. The span links to the proposing trace instead of
    /// joining it, because otherwise every replica would extend that trace's duration.
    fn record_apply_span(
        &self,
        cause: TraceContext,
        started: Instant,
        at: LogPosition,
        wall_ms: u64,
    ) {
        if let Some(mut span) = self.tracer.start_apply_span(cause, started, wall_ms) {
            span.set_number("antiphon.index", at.index);
            span.set_number("antiphon.term", at.term);
        }
    }
}

impl StateMachine for CellReplica {
    type Reply = Reply;

    fn set_log_chain(&mut self, log: Arc<dyn LogChain>) {
        self.log = Some(log);
    }

    fn prefetch(&mut self, at: LogPosition, payload: &[u8]) -> Option<Prefetch> {
        let (entry, traceparent) = decode(at, payload);
        let txn = match &entry.command {
            Command::Txn(txn) => Some(txn.clone()),
            _ => entry.txn.clone(),
        };
        self.next = Some((at.index, entry, traceparent));
        let txn = txn?;
        let records = self.shared.cell.read().state().records().clone();

        // Most transactions touch a few cached rows, which is not worth another thread.
        if let Some(found) = records.read_at_once(|records| records.prefetch(&txn)) {
            *self.prefetched.lock() = Some(found);
            return None;
        }

        let prefetched = self.prefetched.clone();
        Some(Box::new(move || {
            *prefetched.lock() = Some(records.read(|records| records.prefetch(&txn))?);
            Ok(())
        }))
    }

    fn apply(&mut self, at: LogPosition, payload: &[u8]) -> Reply {
        let prefetched = self.prefetched.lock().take();
        let (mut entry, traceparent) = match self.next.take() {
            Some((index, entry, traceparent)) if index == at.index => (entry, traceparent),
            _ => decode(at, payload),
        };
        if let Err(too_new) = self.shared.cell.read().check_version(&entry.command) {
            let reason = format!("log entry {} is invalid: {too_new}", at.index);
            halt(HaltRequest { reason, remedy: HaltRemedy::Skip });
        }
        if let Command::Checkpoint(mark) = &entry.command {
            self.verify_checkpoint(mark);
        }
        self.shared.clock.lock().observe(at.term, entry.at, self.shared.timer_ms());
        if mutant!(LocalClockInApply) {
            entry.at = self.shared.clock.lock().stamp(self.shared.timer_ms());
        }
        if mutant!(ReadNodeInApply)
            && let Command::CustomerPresence(presence) = &mut entry.command
        {
            presence.attached = self.shared.dispatcher.has_customer(presence.conversation);
        }
        if mutant!(ReadControlInApply)
            && let Command::ActivateRoutingConfig(config) = &mut entry.command
            && let Some(newest) = self.control.get().and_then(|newest| newest.borrow().clone())
        {
            *config = newest;
        }
        let is_tracing = self.tracer.traces_entry(entry.wall_ms);
        let trace = is_tracing.then(|| TraceContext::parse_sampled(&traceparent)).flatten();
        let started = trace.map(|_| Instant::now());
        let index = LogIndex(at.index);
        let (applied, chain, id) = {
            let mut cell = self.shared.cell.write();
            cell.records_mut().set_prefetched(prefetched);
            let traced = TracedEntry::new(&entry, trace, cell.state().records());
            let applied = self.applier.apply(&mut cell, index, &entry);
            if let Some(traced) = traced.filter(|_| is_tracing) {
                traced.note_effects(&self.shared.causes, cell.state().records(), &applied.events);
            }
            let meta = cell.state().meta();
            (applied, meta.chain, meta.cell)
        };
        self.shared.alarms.report(id, at.term, &applied.events);
        self.shared.state_hashes.lock().push(index, chain);
        if let Some((trace, started)) = trace.zip(started) {
            self.record_apply_span(trace, started, at, entry.wall_ms);
        }
        self.events.extend(applied.events);
        self.last_applied = at.index;
        applied.reply
    }

    fn on_skipped(&mut self, at: LogPosition, payload: &[u8]) {
        let Ok(entry) = codec::cell::decode_entry(payload) else {
            return;
        };
        let mut skipped = self.shared.skipped_commands.lock();
        let index = LogIndex(at.index);
        if skipped.iter().all(|(known, _)| *known != index) {
            if skipped.len() == SKIPPED_COMMANDS_MAX {
                skipped.pop_front();
            }
            skipped.push_back((index, entry.command));
        }
    }

    fn flush(&mut self) {
        if let Some(stop) = self.too_old.take() {
            halt(stop);
        }
        let events = std::mem::take(&mut self.events);
        if !events.is_empty() {
            let cell = self.shared.cell.read();
            self.shared.dispatcher.publish(events, &*cell);
        }
        self.shared.publish_record_revision();
        self.shared.applied.send_replace(self.last_applied);
    }

    fn freeze(&mut self) -> Box<dyn SnapshotView> {
        let frozen = self.shared.cell.read().freeze();
        Box::new(SnapshotChunks(codec::snapshot::CellChunks::new(frozen)))
    }

    fn reset(&mut self) {
        let id = self.shared.cell.read().state().meta().cell;
        self.install_state(Cell::new(id));
    }

    fn restore(
        &mut self,
        chunks: Vec<Bytes>,
        table: Option<Arc<dyn Table>>,
    ) -> Result<(), RestoreError> {
        let cell = match codec::snapshot::decode_cell_with(&chunks, table) {
            Ok(cell) => cell,
            // Rejecting the snapshot would stop log replication and voting, which must continue.
            // The replica halts at the next flush instead.
            Err(error) if error.requires_upgrade() => {
                self.too_old = Some(decode_failure("the snapshot", &error));
                return Ok(());
            }
            Err(error) => {
                let reason = error.to_string();
                return Err(RestoreError { reason });
            }
        };
        self.install_state(cell);
        Ok(())
    }

    fn on_disk(&mut self) -> Option<&mut dyn DiskRecords> {
        Some(self)
    }
}

impl DiskRecords for CellReplica {
    fn unmerged_bytes(&self) -> u64 {
        self.shared.cell.read().state().records().unmerged_bytes()
    }

    fn seal(&mut self) -> Sealed {
        self.shared.cell.write().records_mut().seal()
    }

    fn set_table(&mut self, table: Arc<dyn Table>) -> Result<(), ReadError> {
        self.shared.cell.write().records_mut().set_table(table)
    }
}

/// Decodes an entry and its trace context. If the entry is corrupt or from a newer version, the
/// replica halts.
fn decode(at: LogPosition, payload: &[u8]) -> (Entry, String) {
    codec::cell::decode_traced(payload)
        .unwrap_or_else(|error| halt(decode_failure(&format!("log entry {}", at.index), &error)))
}

/// Builds the reason for halting this replica, with a remedy for the operator, when this binary
/// cannot decode some data. `what` names the data in the message.
pub fn decode_failure(what: &str, error: &codec::CodecError) -> HaltRequest {
    if !error.requires_upgrade() {
        return HaltRequest {
            reason: format!("{what} cannot be read: {error}"),
            remedy: HaltRemedy::Skip,
        };
    }
    HaltRequest {
        remedy: HaltRemedy::Upgrade,
        reason: format!(
            "{what} was written by a newer version: {error}; install the program version that \
             the other nodes run and restart this node (its data is intact)"
        ),
    }
}

/// Halts this replica by unwinding. The Raft group catches the payload and continues to replicate
/// the log and vote.
fn halt(stop: HaltRequest) -> ! {
    std::panic::resume_unwind(Box::new(stop))
}

impl CellReplica {
    /// Replaces the state with a restored or empty one.
    fn install_state(&mut self, cell: Cell) {
        self.too_old = None;
        self.last_applied = cell.applied().0;
        let chain = cell.state().meta().chain;
        self.shared.state_hashes.lock().reset(cell.applied(), chain);
        *self.shared.cell.write() = nonblocking(cell);
        self.events.clear();
        self.shared.publish_record_revision();
        self.shared.applied.send_replace(self.last_applied);
    }

    /// Compares the majority's hashes in a checkpoint entry with the local hashes that are still
    /// available, and halts the replica if they differ. A diverged replica must not serve,
    /// especially as the leader.
    fn verify_checkpoint(&self, remote: &ChainHashes) {
        let log = self.log.as_ref();
        let log = log.and_then(|log| log.chain(remote.index.0)).map(Digest);
        let machine = self.shared.state_hashes.lock().at(remote.index);
        if let Some(local) = log.filter(|local| *local != remote.log) {
            halt(divergence("the log hash", remote.index, local, remote.log));
        }
        if let Some(local) = machine.filter(|local| *local != remote.machine) {
            let what = "the state machine hash";
            halt(divergence(what, remote.index, local, remote.machine));
        }
    }
}

/// Builds the halt reason for a replica whose hash differs from the majority's.
fn divergence(what: &str, index: LogIndex, local: Digest, remote: Digest) -> HaltRequest {
    HaltRequest {
        remedy: HaltRemedy::Replace,
        reason: format!(
            "at log index {index}, {what} of this replica is {local}, but the majority has \
             {remote}: the replica has diverged and no longer serves requests. {}",
            HaltRemedy::HOW_TO_REPLACE
        ),
    }
}

struct SnapshotChunks(codec::snapshot::CellChunks);

impl SnapshotView for SnapshotChunks {
    fn next_chunk(&mut self) -> Option<Vec<u8>> {
        self.0.next()
    }
}

#[cfg(test)]
mod tests {
    use acd::command::{Actor, Entry, Send};
    use types::ids::{Body, RequestId};

    use super::*;

    #[test]
    fn every_message_of_a_skipped_batch_is_remembered() {
        let send = |id| Send {
            conversation: "c1-7".parse().expect("well formed"),
            request_id: RequestId::new(id).expect("well formed"),
            author: Actor::Customer,
            body: Body::plaintext("hello"),
            sent_ms: 0,
            instance: None,
        };
        let entry = Entry {
            at: CellTime(1),
            wall_ms: 1,
            command: Command::SendBatch(vec![send("a"), send("b")]),
            txn: None,
        };
        let (mut replica, view) = replica(CellId(1), TimerClock::default());
        let at = LogPosition { index: 9, term: 1 };
        replica.on_skipped(at, &codec::cell::encode_entry(&entry));
        let skipped = |id| view.shared.skipped_commands(&Command::Send(send(id)));
        assert_eq!((skipped("b"), skipped("c")), (Some(LogIndex(9)), None));
    }
}
