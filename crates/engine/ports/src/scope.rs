//! The scope of a request or a background job: how it reads, and what it has seen.
//!
//! A scope belongs to a future, so the handlers that it calls need no argument for it. It does not
//! extend to spawned tasks. Without a scope, every read goes to the leader. `reads.rs` in `cells` applies
//! the rules, and `docs/concepts/consistency.md` states what they guarantee.

mod barrier;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto_api::session::Positions;
use tokio::sync::{Notify, OnceCell, watch};
use tokio::time::Instant;

pub use self::barrier::Barrier;
use self::barrier::Currency;

/// How long a read waits for a replica that lags. A follower normally learns of a commit together
/// with the reply to it. Asking the leader instead takes two round trips.
const CATCH_UP_WAIT: Duration = Duration::from_millis(250);

tokio::task_local! {
    static CURRENT: Arc<Scope>;
}

/// Where the reads of a [`Scope`] go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadMode {
    /// Reads use this node's replicas after the scope's [`Barrier`]. Each write is sent to its leader.
    Barrier,
    /// Reads use this node's replicas, and nothing is written. A replica must be fresh and have
    /// reached the session's position. Otherwise, or without a session, it passes the barrier first.
    Replica,
    /// This node leads a cell, and reads it without a barrier. The other groups need one.
    Leader {
        /// The cell.
        cell: u32,
        /// The only term in which a write that follows such a read can commit.
        term: u64,
    },
}

/// What a scope with [`ReadMode::Leader`] knows about its reads of its own cell.
#[derive(Debug, Default)]
pub struct LeaderReads {
    /// The number of reads without a barrier.
    pub count: u64,
    /// How many of them a later commit or barrier in the same term has shown to be current.
    pub confirmed: u64,
    /// True once further reads take a barrier.
    pub has_ended: bool,
    /// True if a write was refused because the term had ended.
    pub is_deposed: bool,
}

/// The scope of a request or a background job.
pub struct Scope {
    cause: &'static str,
    mode: ReadMode,
    /// What the client had seen before. `None` if its reads must be linearizable.
    session: Option<Positions>,
    /// What this scope and those around it have written and read.
    seen: Arc<Mutex<Positions>>,
    /// What spares this scope and those around it a barrier.
    currency: Arc<Mutex<Currency>>,
    /// Whether the local replica of each group serves this scope, if it has [`ReadMode::Replica`].
    sources: Arc<Mutex<BTreeMap<u32, Arc<OnceCell<bool>>>>>,
    leader_reads: Mutex<LeaderReads>,
    wants_to_write: Notify,
}

impl Scope {
    /// Creates the scope of a request. `cause` labels its reads and writes in the metrics. If the
    /// request was admitted in a scope, it keeps that scope's barrier.
    pub fn request(cause: &'static str, session: Option<Positions>) -> Arc<Self> {
        let outer = Self::current().unwrap_or_else(|| Self::background(cause));
        Arc::new(Self { cause, session, ..outer.inner(ReadMode::Barrier) })
    }

    /// Creates the scope of work for which no client waits.
    pub fn background(cause: &'static str) -> Arc<Self> {
        Arc::new(Self {
            cause,
            mode: ReadMode::Barrier,
            session: Some(Positions::default()),
            seen: Arc::default(),
            currency: Arc::default(),
            sources: Arc::default(),
            leader_reads: Mutex::default(),
            wants_to_write: Notify::new(),
        })
    }

    /// Returns a scope within this one.
    fn inner(&self, mode: ReadMode) -> Self {
        Self {
            cause: self.cause,
            mode,
            session: self.session.clone(),
            seen: self.seen.clone(),
            currency: self.currency.clone(),
            sources: Arc::default(),
            leader_reads: Mutex::default(),
            wants_to_write: Notify::new(),
        }
    }

    /// Returns the scope of the current future.
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Runs `work` in this scope.
    pub fn run<F: Future>(self: &Arc<Self>, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), work)
    }

    /// Returns a scope within this one, for a node that leads `cell` in `term`.
    pub fn as_leader(&self, cause: &'static str, cell: u32, term: u64) -> Arc<Self> {
        Arc::new(Self { cause, ..self.inner(ReadMode::Leader { cell, term }) })
    }

    /// Runs one of several concurrent parts of this scope's work, with [`ReadMode::Barrier`]. The
    /// writes of the other parts do not end its barrier.
    pub async fn run_independently<F: Future>(&self, part: F) -> F::Output {
        let currency = Arc::new(Mutex::new(self.currency.lock().clone()));
        let scope = Arc::new(Self { session: None, currency, ..self.inner(ReadMode::Barrier) });
        let output = scope.run(part).await;
        self.forget_barrier();
        output
    }

    /// Runs `work` within this scope, with [`ReadMode::Replica`]. If it tries to write, it is
    /// dropped before anything is sent, and the result is `None`.
    pub async fn read_replicas<F: Future>(&self, work: F) -> Option<F::Output> {
        let mut scope = self.inner(ReadMode::Replica);
        // A part of a request needs no barriers beyond those of the request.
        if self.mode == ReadMode::Replica {
            scope.sources = self.sources.clone();
        }
        scope.run_until_write(work).await
    }

    /// Like [`Self::read_replicas`], but ignores the session, so that the reads are linearizable.
    pub async fn read_after_barriers<F: Future>(&self, work: F) -> Option<F::Output> {
        let scope = Self { session: None, ..self.inner(ReadMode::Replica) };
        scope.run_until_write(work).await
    }

    /// Like [`Self::read_replicas`], for reading what this scope has written. The replicas must have
    /// reached all that it has seen, so even a client without a session needs no barrier.
    pub async fn read_own_writes<F: Future>(&self, work: F) -> Option<F::Output> {
        let mut session = self.seen();
        if let Some(earlier) = &self.session {
            session.merge(earlier);
        }
        let scope = Self { session: Some(session), ..self.inner(ReadMode::Replica) };
        scope.run_until_write(work).await
    }

    async fn run_until_write<F: Future>(self, work: F) -> Option<F::Output> {
        let scope = Arc::new(self);
        tokio::select! {
            biased;
            output = scope.run(work) => Some(output),
            () = scope.wants_to_write.notified() => None,
        }
    }

    /// Ends [`Self::read_replicas`] or [`Self::read_after_barriers`]. This never returns.
    pub async fn refuse_write<T>(&self) -> T {
        self.wants_to_write.notify_one();
        std::future::pending().await
    }

    /// Returns the label of the scope in the metrics.
    pub fn cause(&self) -> &'static str {
        self.cause
    }

    /// Returns where its reads go.
    pub fn mode(&self) -> ReadMode {
        self.mode
    }

    /// Returns what the client had seen before, or `None` if its reads must be linearizable.
    pub fn session(&self) -> Option<&Positions> {
        self.session.as_ref()
    }

    /// Returns what the scope has written and read so far.
    pub fn seen(&self) -> Positions {
        self.seen.lock().clone()
    }

    /// Returns [`Self::seen`] for one group.
    pub fn seen_of(&self, group: u32) -> u64 {
        self.seen.lock().of(group)
    }

    /// Notes that the current scope, if there is one, has seen a group up to `position`.
    pub fn observe(group: u32, position: u64) {
        CURRENT.try_with(|scope| scope.seen.lock().advance(group, position)).ok();
    }

    /// Like [`Self::observe`], for what another node has seen on the scope's behalf.
    pub fn observe_all(positions: &Positions) {
        CURRENT.try_with(|scope| scope.seen.lock().merge(positions)).ok();
    }

    /// Returns the cached decision whether this scope reads a group from the local replica.
    pub fn source(&self, group: u32) -> Arc<OnceCell<bool>> {
        self.sources.lock().entry(group).or_default().clone()
    }

    /// Returns the barrier that a read of `group` must pass, and calls `begin` if it needs a new one.
    /// Returns `None` if the replica only has to reach what the scope has seen.
    pub fn barrier_for(&self, group: u32, begin: impl FnOnce() -> Barrier) -> Option<Arc<Barrier>> {
        self.currency.lock().barrier_for(group, begin)
    }

    /// Notes that the scope has read a record with this revision.
    pub fn note_record(&self, group: u32, revision: u64) {
        self.currency.lock().note_record(group, revision);
    }

    /// Notes that a write has reached a group's log, which is as good as a barrier of that group. A
    /// read of any other group must include what was acknowledged meanwhile, and so takes a new one.
    pub fn note_entry(&self, group: u32) {
        *self.currency.lock() = Currency::Group { group, since: Instant::now() };
    }

    /// Makes the next read take a new barrier.
    pub fn forget_barrier(&self) {
        *self.currency.lock() = Currency::Unknown;
    }

    /// Inspects or changes what the scope knows about its reads as a leader.
    pub fn leader_reads<T>(&self, access: impl FnOnce(&mut LeaderReads) -> T) -> T {
        access(&mut self.leader_reads.lock())
    }
}

/// Waits briefly until a replica whose position `positions` watches has reached `wanted`. Returns
/// false if it has not.
pub async fn catch_up(mut positions: watch::Receiver<u64>, wanted: u64) -> bool {
    let reached = async { positions.wait_for(|position| *position >= wanted).await.is_ok() };
    tokio::time::timeout(CATCH_UP_WAIT, reached).await.unwrap_or(false)
}
