//! Decides where each read of a request is served, and keeps stale reads from causing writes.
//!
//! Every call from this node's edge and services to a Raft group passes through [`ScopedClient`],
//! which applies the caller's [`Scope`].
//!
//! Invariants:
//!
//! - A replica serves a session only if it has reached the session's position, and if both it and the
//!   replica of the control group are fresh. The latter bounds the delay of a revocation.
//! - Any other read of a replica follows the scope's barrier, or a write of the scope to that group.
//! - Nothing is written in a scope with [`ReadMode::Replica`].
//! - What a leader decides without a barrier commits only in the term in which it read.
//! - A caller's write reaches the control group only after a barrier and their [`Reauthorization`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use mutants::mutant;
use parking_lot::Mutex;
use platform::telemetry::metrics::{IntCounterVec, MetricDesc, MetricKind, Registry, register};
use ports::requests::errors::{RefusalExt as _, control_behind, refusal};
use ports::requests::limits;
use ports::{
    Barrier, CallResult, ControlBarrier, Group as _, LeaderClient, OpenedStream, ReadMode,
    Reauthorization, Scope, catch_up,
};
use proto_api::rpc::{Rpc as _, decode_response};
use proto_api::v1::{
    AgentServiceSendIndicatorRequest, ErrorReason, GetLayoutRequest, GetUpgradeRequest,
    HeartbeatRequest, ListConversationsRequest, Refusal, SendIndicatorRequest,
};
use proto_internal::raft::v1::{ForwardCall, ForwardStreamRequest};
use proto_internal::store::v1::CommitTxnRequest;
use raft::{GroupHandle, RunningGroup};
use records::{Query, Records};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use types::ids::CellId;

use crate::cells::{CellHost, LocalCell};
use crate::control_state::{CONTROL_GROUP, ControlMachine, ControlStateWatch};

/// For how long a replica is fresh, from the start of a barrier that it has applied.
pub const FRESH_FOR: Duration = Duration::from_secs(30);
/// The age at which a barrier is repeated. This leaves time for several elections.
const REFRESH_AFTER: Duration = Duration::from_secs(10);
/// How long a background barrier may take, and the pause before the next ones.
const REFRESH_WAIT: Duration = Duration::from_secs(2);
/// The pause while no cell works, which is short because the node is not ready meanwhile.
const RECOVERY_PAUSE: Duration = Duration::from_millis(100);
/// The engine's calls that change only the leader's memory.
const UNLOGGED_METHODS: [&str; 3] =
    [HeartbeatRequest::PATH, AgentServiceSendIndicatorRequest::PATH, SendIndicatorRequest::PATH];
/// The reads of the control group whose answer can change without a transaction. A barrier at the
/// leader reports only the revision of the records, so a replica could not show them as current.
const TOPOLOGY_METHODS: [&str; 2] = [GetLayoutRequest::PATH, GetUpgradeRequest::PATH];
/// The cause of the calls that have no scope.
const UNSCOPED: &str = "other";

const READS: MetricDesc = MetricDesc {
    name: "antiphon_reads_total",
    kind: MetricKind::Counter,
    help: "Reads of a Raft group by this node's requests and background work. The cause is an RPC, a \
           worker or a timer. The source is replica, or quorum for a barrier or a read at the leader.",
    labels: &["cause", "source"],
};
const WRITES: MetricDesc = MetricDesc {
    name: "antiphon_writes_total",
    kind: MetricKind::Counter,
    help: "Transactions and commands that this node's unary requests and background work sent to a \
           Raft group, each for one log entry. The cause is an RPC, a worker or a timer.",
    labels: &["cause"],
};

/// The metrics of a [`ScopedClient`].
pub const METRICS: &[MetricDesc] = &[READS, WRITES];

/// A local replica whose state can be trusted.
pub(crate) enum Replica {
    Control(ControlStateWatch, GroupHandle<ControlMachine>),
    Cell(Arc<LocalCell>),
}

impl Replica {
    /// Returns the records, and notes their position in the current scope.
    pub(crate) fn read(&self) -> Records {
        let (group, records) = match self {
            Self::Control(state, _) => (CONTROL_GROUP, state.records()),
            Self::Cell(cell) => (cell.id.0, cell.view.records()),
        };
        Scope::observe(group, self.position());
        records
    }

    fn position(&self) -> u64 {
        match self {
            Self::Control(state, _) => state.records().revision(),
            Self::Cell(cell) => cell.view.with(|_, applied| applied.0),
        }
    }

    fn positions(&self) -> watch::Receiver<u64> {
        match self {
            Self::Control(state, _) => state.record_revisions(),
            Self::Cell(cell) => cell.view.applied(),
        }
    }

    fn group(&self) -> &RunningGroup {
        match self {
            Self::Control(_, group) => group,
            Self::Cell(cell) => &cell.group,
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.group().leadership().borrow().is_self
    }

    async fn reaches(&self, position: u64) -> bool {
        self.position() >= position || self.catches_up(self.positions(), position).await
    }

    /// Waits briefly for `progress`, unless the replica is seconds behind.
    async fn catches_up(&self, progress: watch::Receiver<u64>, wanted: u64) -> bool {
        !self.group().is_behind() && catch_up(progress, wanted).await
    }

    /// Applies a barrier's read index. Returns false if there is none, or if the replica lags.
    async fn applies(&self, barrier: &Barrier, group: u32) -> bool {
        // The barrier may be waiting for the answer of a leader that has died.
        let mut leadership = self.group().leadership();
        leadership.mark_unchanged();
        let read_index = tokio::select! {
            biased;
            read_index = barrier.read_index(group) => read_index,
            () = platform::changed(&mut leadership) => None,
        };

        match read_index {
            Some(index) => self.catches_up(self.group().applied(), index).await,
            None => false,
        }
    }

    fn leads_in(&self, term: u64) -> bool {
        matches!(self, Self::Cell(cell) if cell.view.serving_term() == Some(term))
    }
}

/// A background barrier that has passed. If this node had a replica of the group, that has applied it.
#[derive(Clone, Copy)]
struct Refresh {
    started: Instant,
    position: u64,
}

/// Sends calls to Raft groups as the current [`Scope`] allows.
pub struct ScopedClient {
    leaders: Arc<dyn LeaderClient>,
    control: ControlStateWatch,
    control_group: GroupHandle<ControlMachine>,
    cells: CellHost,
    /// The latest background barrier of each group.
    barriers: Mutex<BTreeMap<u32, Refresh>>,
    reads: IntCounterVec,
    writes: IntCounterVec,
}

impl ScopedClient {
    /// Creates a client, and keeps its replicas fresh until the node stops. They start stale.
    pub fn start(
        leaders: Arc<dyn LeaderClient>,
        control_group: &GroupHandle<ControlMachine>,
        cells: &CellHost,
    ) -> Arc<Self> {
        let deps = &cells.shared.deps;
        let client = Arc::new(Self {
            leaders,
            control: deps.control.clone(),
            control_group: control_group.clone(),
            cells: cells.clone(),
            barriers: Mutex::default(),
            reads: READS.counter_vec(),
            writes: WRITES.counter_vec(),
        });
        let refreshing = deps.stop.clone().run_until_cancelled_owned(client.clone().keep_fresh());
        deps.env.edge.spawn("replica freshness", refreshing).detach();
        client
    }

    /// Adds the [`METRICS`] to a registry.
    pub fn register_metrics(&self, registry: &Registry) {
        register(registry, &self.reads);
        register(registry, &self.writes);
    }

    /// Returns true if a barrier of some cell has passed within [`FRESH_FOR`], which proves that
    /// requests through this node reach a leader with a quorum.
    pub fn has_working_cell(&self) -> bool {
        self.usable_cells().into_iter().any(|cell| self.has_passed_within(cell, FRESH_FOR))
    }

    /// Returns the cells that this node serves from a sound replica, or only by forwarding.
    fn usable_cells(&self) -> Vec<u32> {
        let control = self.control.latest();
        let usable = control.cells.iter().filter(|(id, cell)| {
            if self.is_remote(id.0) { cell.running } else { self.replica(id.0).is_some() }
        });
        usable.map(|(id, _)| id.0).collect()
    }

    fn is_remote(&self, group: u32) -> bool {
        group != CONTROL_GROUP && self.cells.serving_replica(CellId(group)).is_none()
    }

    /// Takes barriers of every group, forever.
    async fn keep_fresh(self: Arc<Self>) {
        loop {
            let groups = self.usable_cells().into_iter().chain([CONTROL_GROUP]);
            let due = groups.filter(|group| self.needs_refresh(*group));
            join_all(due.map(|group| timeout(REFRESH_WAIT, self.refresh(group)))).await;
            sleep(if self.has_working_cell() { REFRESH_WAIT } else { RECOVERY_PAUSE }).await;
        }
    }

    fn needs_refresh(&self, group: u32) -> bool {
        if self.is_remote(group) {
            !self.has_passed_within(group, REFRESH_AFTER)
        } else {
            !self.has_barrier_within(group, REFRESH_AFTER)
        }
    }

    /// A failure needs no report here. The status shows a group without a quorum, and a replica that
    /// lags.
    async fn refresh(&self, group: u32) -> Option<()> {
        let started = Instant::now();
        let scope = Scope::background("freshness");
        scope.run(self.barrier_at_leader(group, 0)).await.ok()?;

        let position = scope.seen_of(group);
        if !self.is_remote(group) {
            let mut positions = self.replica(group)?.positions();
            positions.wait_for(|reached| *reached >= position).await.ok()?;
        }
        self.barriers.lock().insert(group, Refresh { started, position });
        Some(())
    }

    fn has_passed_within(&self, group: u32, age: Duration) -> bool {
        self.barriers.lock().get(&group).is_some_and(|barrier| barrier.started.elapsed() < age)
    }

    /// Returns true if the local replica has applied a barrier that is younger than `age`.
    fn has_barrier_within(&self, group: u32, age: Duration) -> bool {
        let Some(barrier) = self.barriers.lock().get(&group).copied() else {
            return false;
        };
        // A replica that is being repaired or replaced starts again from an earlier state.
        (barrier.started.elapsed() < age || (age == FRESH_FOR && mutant!(ReplicaStaysFresh)))
            && self.replica(group).is_some_and(|replica| replica.position() >= barrier.position)
    }

    fn replica(&self, group: u32) -> Option<Replica> {
        if group == CONTROL_GROUP {
            return Some(Replica::Control(self.control.clone(), self.control_group.clone()));
        }
        let cell = self.cells.serving_replica(CellId(group))?;
        let is_sound = !cell.group.needs_repair() && cell.group.halted().borrow().is_none();
        is_sound.then_some(Replica::Cell(cell))
    }

    /// Has a quorum confirm the group's leader, in `term` unless that is 0. The current scope has then
    /// seen every acknowledged write.
    async fn barrier_at_leader(&self, group: u32, term: u64) -> Result<(), Refusal> {
        let request = codec::records::query_to_wire(Query::Revision, None);
        self.ask_leader(ForwardCall { group, term, ..ForwardCall::new(&request) }).await.map(drop)
    }

    /// Sends a read to the group's leader, whatever the scope allows.
    pub(crate) async fn ask_leader(&self, call: ForwardCall) -> CallResult {
        self.count_read("quorum");
        self.leaders.call(call).await
    }

    fn count_read(&self, source: &str) {
        let cause = Scope::current().map_or(UNSCOPED, |scope| scope.cause());
        self.reads.with_label_values(&[cause, source]).inc();
    }

    /// Returns the local replica of a group if the current scope may read it now.
    ///
    /// # Errors
    /// Fails if the scope needs a barrier, and the group's leader does not confirm one.
    pub(crate) async fn readable(&self, group: u32) -> Result<Option<Replica>, Refusal> {
        let Some((scope, replica)) = Scope::current().zip(self.replica(group)) else {
            return Ok(None);
        };
        let is_current = match scope.mode() {
            ReadMode::Leader { cell, term }
                if cell == group && replica.leads_in(term) && begin_leader_read(&scope) =>
            {
                true
            }
            ReadMode::Replica => {
                let source = scope.source(group);
                *source.get_or_try_init(|| self.serves_session(&scope, group, &replica)).await?
            }
            ReadMode::Barrier | ReadMode::Leader { .. } => {
                self.pass_barrier(&scope, group, &replica).await?
            }
        };

        // The scope's writes keep raising the position, which a follower reaches just after them.
        if !is_current || !replica.reaches(scope.seen_of(group)).await {
            return Ok(None);
        }
        self.count_read("replica");
        Ok(Some(replica))
    }

    /// Makes a replica recent enough for a scope's session. Returns false if it lags too much.
    async fn serves_session(
        &self,
        scope: &Scope,
        group: u32,
        replica: &Replica,
    ) -> Result<bool, Refusal> {
        if let Some(session) = scope.session()
            && self.has_barrier_within(CONTROL_GROUP, FRESH_FOR)
            && self.has_barrier_within(group, FRESH_FOR)
            && (mutant!(ReadIgnoresToken) || replica.reaches(session.of(group)).await)
        {
            return Ok(true);
        }
        self.pass_barrier(scope, group, replica).await
    }

    /// Makes the scope see every write to a group that was acknowledged before the scope's barrier.
    /// Returns false if the replica lags too much to reach that.
    async fn pass_barrier(
        &self,
        scope: &Scope,
        group: u32,
        replica: &Replica,
    ) -> Result<bool, Refusal> {
        let begin = || {
            self.count_read("quorum");
            self.cells.begin_barrier(&self.control_group)
        };
        let Some(barrier) = scope.barrier_for(group, begin) else {
            return Ok(true);
        };

        let passing = async {
            if replica.applies(&barrier, group).await {
                Scope::observe(group, replica.position());
                return Ok(true);
            }
            // Forwarding waits for a new leader, and knows why there is none.
            self.barrier_at_leader(group, 0).await?;
            Ok::<_, Refusal>(replica.reaches(scope.seen_of(group)).await)
        };
        let passed = barrier.passed(group);
        passed.get_or_try_init(|| passing).await.copied()
    }

    /// See [`ports::RecordStore::confirm_reads`].
    pub(crate) async fn confirm_reads(&self) -> Result<(), Refusal> {
        if let Some(scope) = Scope::current()
            && let ReadMode::Leader { cell, term } = scope.mode()
        {
            let (count, confirmed) = scope.leader_reads(|reads| (reads.count, reads.confirmed));
            if confirmed < count {
                self.barrier_at_leader(cell, term).await?;
                scope.leader_reads(|reads| reads.confirmed = count.max(reads.confirmed));
            }
        }
        Ok(())
    }

    async fn read(&self, call: ForwardCall) -> CallResult {
        let needs_no_leader = if call.is_for_service() {
            // A service's read may turn out to write, which takes fewer round trips at the leader.
            Scope::current().is_some_and(|scope| scope.mode() != ReadMode::Barrier)
        } else if TOPOLOGY_METHODS.contains(&&*call.method) {
            Scope::current().is_some_and(|scope| scope.session().is_some())
        } else {
            !UNLOGGED_METHODS.contains(&&*call.method)
        };
        if needs_no_leader
            && (mutant_reads_stale(&call) || self.readable(call.group).await?.is_some())
        {
            match self.leaders.call(ForwardCall { is_replica_read: true, ..call.clone() }).await {
                Err(refused) if refused.reason() == ErrorReason::NotLeader => {}
                result => return result,
            }
        }
        if call.is_for_service() {
            self.leaders.call(call).await
        } else {
            self.ask_leader(call).await
        }
    }

    async fn write(&self, call: ForwardCall) -> CallResult {
        let Some(scope) = Scope::current() else {
            return self.send_write(UNSCOPED, call).await;
        };
        let (group, is_for_service) = (call.group, call.is_for_service());
        let is_unlogged = UNLOGGED_METHODS.contains(&&*call.method);

        let result = match scope.mode() {
            ReadMode::Replica => return scope.refuse_write().await,
            ReadMode::Barrier => self.send_write(scope.cause(), call).await,
            ReadMode::Leader { cell, term } if cell == group => {
                self.write_as_leader(&scope, term, call).await
            }
            // No term guards another group, so everything that was read must be confirmed first.
            ReadMode::Leader { .. } => {
                scope.leader_reads(|reads| reads.has_ended = true);
                self.confirm_reads().await?;
                self.send_write(scope.cause(), call).await
            }
        };

        if is_for_service || result.is_err() {
            scope.forget_barrier();
        } else if !is_unlogged {
            scope.note_entry(group);
        }
        result
    }

    async fn write_as_leader(&self, scope: &Scope, term: u64, mut call: ForwardCall) -> CallResult {
        let (count, confirmed) = scope.leader_reads(|reads| (reads.count, reads.confirmed));
        let is_fenced = confirmed < count && !mutant!(CommitInAnyTerm);
        if is_fenced {
            call.term = term;
        }
        let is_entry = !call.is_for_service();
        let result = self.send_write(scope.cause(), call).await;
        scope.leader_reads(|reads| match result.as_ref().map_err(Refusal::reason) {
            // A spooled message waits for the next leader, which decides about it afresh.
            Err(ErrorReason::Spooled) => {
                reads.confirmed = count.max(reads.confirmed);
                reads.is_deposed = false;
            }
            Err(ErrorReason::NotLeader) => reads.is_deposed |= is_fenced,
            Ok(_) if is_entry => reads.confirmed = count.max(reads.confirmed),
            _ => {}
        });
        result
    }

    async fn send_write(&self, cause: &str, call: ForwardCall) -> CallResult {
        let caller = Reauthorization::pending().filter(|_| call.group == CONTROL_GROUP);
        if let Some(caller) = &caller {
            if !self.apply_control_barrier(limits::UNARY_DEADLINE).await? {
                return Err(control_behind());
            }
            caller.check()?;
        }

        if !call.is_for_service() && !UNLOGGED_METHODS.contains(&&*call.method) {
            self.writes.with_label_values(&[cause]).inc();
        }
        let is_transaction = call.method == CommitTxnRequest::PATH;
        let result = self.leaders.call(call).await;

        // A transaction may have conflicted with the caller's own removal, so its next attempt is
        // checked again.
        if let Some(caller) = caller
            && may_be_applied(&result, is_transaction)
        {
            caller.settle();
        }
        result
    }
}

/// Returns true if a mutant makes the local replica answer a read without a barrier.
fn mutant_reads_stale(call: &ForwardCall) -> bool {
    mutant!(ReadAtFollower) || (mutant!(ListAtFollower) && call.is::<ListConversationsRequest>())
}

/// Returns false if the result of a write shows that it has changed nothing.
fn may_be_applied(result: &CallResult, is_transaction: bool) -> bool {
    match result {
        Err(refused) => refused.reason() == ErrorReason::OutcomeUnknown,
        Ok(_) if is_transaction => {
            let outcome = decode_response(result.clone()).map(codec::records::txn_result);
            !matches!(outcome, Ok(Ok(Err(_))))
        }
        Ok(_) => true,
    }
}

#[dyn_async::dyn_async]
impl ControlBarrier for ScopedClient {
    async fn apply_control_barrier(&self, leader_wait: Duration) -> Result<bool, Refusal> {
        let scope = Scope::current().unwrap_or_else(|| Scope::background("authorization"));
        let replica = Replica::Control(self.control.clone(), self.control_group.clone());
        let passing = scope.run(self.pass_barrier(&scope, CONTROL_GROUP, &replica));
        timeout(leader_wait, passing).await.map_err(|_| {
            let message = "the control group's leader did not respond; retry the request";
            refusal(ErrorReason::QuorumLost, message).retry(limits::RETRY_QUORUM_MS)
        })??;

        let position = scope.seen_of(CONTROL_GROUP);
        let mut revisions = self.control.record_revisions();
        let reached = async { revisions.wait_for(|reached| *reached >= position).await.is_ok() };
        Ok(timeout(REFRESH_WAIT, reached).await.unwrap_or(false))
    }
}

/// Returns true, and notes the read, if a leader's scope may still read without a barrier.
fn begin_leader_read(scope: &Scope) -> bool {
    scope.leader_reads(|reads| {
        reads.count += u64::from(!reads.has_ended);
        !reads.has_ended
    })
}

#[dyn_async::dyn_async]
impl LeaderClient for ScopedClient {
    async fn call(&self, mut call: ForwardCall) -> CallResult {
        if call.is_for_service() {
            let session = Scope::current().and_then(|scope| scope.session().cloned());
            call.session = session.map(Into::into);
        }
        if call.read_only { self.read(call).await } else { self.write(call).await }
    }

    async fn open(&self, first: ForwardStreamRequest) -> Result<OpenedStream, Refusal> {
        self.leaders.open(first).await
    }
}
