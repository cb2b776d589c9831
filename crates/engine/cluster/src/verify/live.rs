//! Verifies a replica on a running node by replaying its snapshot and log on the compute pool.
//!
//! A node runs one verification at a time, in slices that let other work use the pool in between.
//! The only effect on serving is one cheap copy of the state. The `coordinator` module collects the
//! results from all nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use acd::CellSnapshot;
use codec::snapshot::StateHash;
use parking_lot::Mutex;
use platform::{AbortOnDrop, Env};
use prost::Message;
use proto_api::v1::{ReplicaVerification, replica_verification};
use proto_internal::raft::v1::SnapshotMeta;
use storage::{ChainHash, GroupId, GroupLog, LogRecord, SnapshotStore, Wal};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use types::ids::{CellId, LogIndex};

use super::survey::parse_skip_marker;
use super::verifier::Verifier;
use super::{RuleViolation, hex, rules};
use crate::cells::LocalCell;

/// Bytes of log entries that are replayed in one job on the compute pool before other work gets a
/// turn. This is a few thousand messages, which replay within 50 ms.
const SLICE_BYTES: usize = 1 << 20;
/// How long to wait for a lagging replica to apply the log up to the index at which all replicas
/// are compared.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a lagging replica is polled.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs the verification jobs of one node, one at a time. Cheap to clone.
#[derive(Clone, Default)]
pub struct VerifyJobs {
    job: Arc<Mutex<Option<VerifyJob>>>,
}

struct VerifyJob {
    id: String,
    progress: Arc<Mutex<ReplicaVerification>>,
    _running: AbortOnDrop<()>,
}

/// The resources that a verification uses.
#[derive(Clone)]
pub struct VerifySources {
    /// The node's clock, disk, network and executors.
    pub env: Env,
    /// The write-ahead log that all local replicas share.
    pub wal: Wal,
    /// The snapshots of all local replicas.
    pub snapshots: SnapshotStore,
    /// Cancels a running verification when the node stops.
    pub stop: CancellationToken,
}

impl VerifyJobs {
    /// Starts verification `id` of a cell at log index `index`, or returns its progress if it has
    /// already started. Returns the `Busy` state if another verification is running.
    pub fn start_or_poll(
        &self,
        id: &str,
        cell: &Arc<LocalCell>,
        index: u64,
        sources: &VerifySources,
    ) -> ReplicaVerification {
        let mut job = self.job.lock();
        if let Some(known) = job.as_ref() {
            if known.id == id {
                return known.progress.lock().clone();
            }
            if known.progress.lock().state() == replica_verification::State::Running {
                return ReplicaVerification {
                    state: replica_verification::State::Busy.into(),
                    ..ReplicaVerification::default()
                };
            }
        }
        let progress = Arc::new(Mutex::new(ReplicaVerification {
            state: replica_verification::State::Running.into(),
            target_index: index,
            ..ReplicaVerification::default()
        }));
        let task = VerifyTask {
            cell: cell.clone(),
            sources: sources.clone(),
            log: sources.wal.group(GroupId(cell.id.0)),
            index,
            progress: progress.clone(),
        };
        let running = sources.env.edge.spawn("verification", task.run());
        let first = progress.lock().clone();
        *job = Some(VerifyJob { id: id.to_owned(), progress, _running: running.abort_on_drop() });
        first
    }
}

/// Reason that a verification did not pass.
enum VerifyFailure {
    /// A rule was violated.
    Violated(RuleViolation),
    /// The verification could not be completed.
    Failed(String),
}

impl From<RuleViolation> for VerifyFailure {
    fn from(violation: RuleViolation) -> Self {
        Self::Violated(violation)
    }
}

fn failed(error: &impl std::fmt::Display) -> VerifyFailure {
    VerifyFailure::Failed(error.to_string())
}

/// A running verification.
struct VerifyTask {
    cell: Arc<LocalCell>,
    sources: VerifySources,
    log: GroupLog,
    /// The log index at which all replicas are compared.
    index: u64,
    progress: Arc<Mutex<ReplicaVerification>>,
}

/// A verifier and its position in the log.
struct ReplayCursor {
    verifier: Box<Verifier>,
    chain: ChainHash,
    next: u64,
}

impl VerifyTask {
    async fn run(self) {
        let start = Instant::now();
        let stop = self.sources.stop.clone();
        let result = tokio::select! {
            biased;
            () = stop.cancelled() => Err(VerifyFailure::Failed("the node is shutting down".to_owned())),
            result = self.verify() => result,
        };
        let mut progress = self.progress.lock();
        progress.duration_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
        match result {
            Ok(()) => progress.set_state(replica_verification::State::Passed),
            Err(VerifyFailure::Violated(violation)) => {
                progress.set_state(replica_verification::State::Violation);
                progress.violation_index = violation.index;
                progress.problem = violation.to_string();
            }
            Err(VerifyFailure::Failed(reason)) => {
                progress.set_state(replica_verification::State::Failed);
                progress.problem = reason;
            }
        }
    }

    async fn verify(&self) -> Result<(), VerifyFailure> {
        let frozen = self.freeze().await?;
        let live = frozen.meta().applied.0;
        let live_chain = frozen.meta().chain;
        let mut cursor = self.initial_cursor().await?;
        // Report the hashes at the common index, so that the replicas can be compared.
        self.advance(&mut cursor, self.index).await?;
        self.update_progress(&mut cursor, |progress, cursor| {
            progress.log_chain = hex(&cursor.chain.0);
        });
        let hash = self.hash_of(&mut cursor).await?;
        self.update_progress(&mut cursor, |progress, cursor| {
            let state = cursor.verifier.state().map(|cell| cell.state().meta().chain);
            progress.machine_chain = state.map(|chain| chain.to_string()).unwrap_or_default();
            progress.state_hash = hex(&hash);
        });
        // Then check that the live state of this replica matches the replayed log.
        self.advance(&mut cursor, live).await?;
        let replayed_chain = cursor.verifier.state().map(|cell| cell.state().meta().chain);
        let (ours, theirs) = (self.hash_of(&mut cursor).await?, self.hash(frozen).await?);
        if replayed_chain != Some(live_chain) || ours != theirs {
            let detail = format!(
                "the replayed state has hash {}, but the replica's live state has {}",
                hex(&ours),
                hex(&theirs)
            );
            return Err(RuleViolation::new(live, rules::LIVE_STATE, detail).into());
        }
        let result = self.on_pool(cursor, |cursor| cursor.verifier.finish()).await;
        result.map(drop)
    }

    /// Returns a copy of the replica's live state once it has applied at least the index at which
    /// all replicas are compared.
    async fn freeze(&self) -> Result<CellSnapshot, VerifyFailure> {
        let until = Instant::now() + CATCH_UP_TIMEOUT;
        loop {
            if let Some(halt) = self.cell.group.halted().borrow().as_deref() {
                return Err(VerifyFailure::Failed(format!(
                    "the replica is halted: {}",
                    halt.reason
                )));
            }
            let applied = self.cell.group.progress().applied;
            if applied >= self.index {
                return Ok(self.cell.view.with(|cell, _| cell.freeze()));
            }
            if Instant::now() >= until {
                return Err(VerifyFailure::Failed(format!(
                    "the replica has applied index {applied} and did not reach index {} within 10 s",
                    self.index
                )));
            }
            sleep(CATCH_UP_POLL_INTERVAL).await;
        }
    }

    /// Creates a verifier that starts from the snapshot, or from the empty state if the log is
    /// complete.
    async fn initial_cursor(&self) -> Result<ReplayCursor, VerifyFailure> {
        let group = GroupId(self.cell.id.0);
        let id = CellId(self.cell.id.0);
        let purged = self.log.purged();
        let first = purged.map_or(0, |purged| purged.index + 1);
        let skips = Arc::new(self.skips(first).await?);
        let Some(_) = purged else {
            return Ok(ReplayCursor {
                verifier: Box::new(Verifier::cell(id, None, skips)),
                chain: ChainHash::default(),
                next: 0,
            });
        };
        let current = self.sources.snapshots.current(group).await;
        let current = current.map_err(|error| failed(&error))?;
        let file = current.ok_or_else(|| {
            VerifyFailure::Failed(
                "the log was compacted, but the replica has no snapshot".to_owned(),
            )
        })?;
        let header = SnapshotMeta::decode(file.meta().clone()).map_err(|error| failed(&error))?;
        let rows = file.rows().await.map_err(|error| failed(&error))?;
        let table = rows.map(|view| Arc::new(view) as Arc<dyn records::Table>);
        let mut chunks = Vec::new();
        let mut reader = file.reader();
        while let Some(chunk) = reader.next_chunk().await.map_err(|error| failed(&error))? {
            chunks.push(chunk);
        }
        let compute = &self.sources.env.compute;
        let decoded = compute.run(move || codec::snapshot::decode_cell_with(&chunks, table)).await;
        let cell = decoded.map_err(|error| failed(&error))?;
        let index = header.last_log_id.map_or(0, |id| id.index);
        if index > self.index {
            return Err(VerifyFailure::Failed(
                "the replica took a snapshot after the comparison index; run the verification again"
                    .to_owned(),
            ));
        }
        let chain = <[u8; 16]>::try_from(header.chain.as_ref()).ok().map(ChainHash);
        Ok(ReplayCursor {
            verifier: Box::new(Verifier::cell(id, Some((cell, index, chain)), skips)),
            chain: chain.unwrap_or_default(),
            next: index + 1,
        })
    }

    /// Returns the indexes of the log entries that operators have marked to be skipped with
    /// committed markers.
    async fn skips(&self, first: u64) -> Result<BTreeSet<u64>, VerifyFailure> {
        let end = self.cell.group.committed() + 1;
        let mut skips = BTreeSet::new();
        let mut next = first;
        while next < end {
            let records = self.read(next, end).await?;
            let Some(last) = records.last() else { break };
            next = last.index + 1;
            skips.extend(records.iter().filter_map(|record| parse_skip_marker(&record.payload)));
        }
        Ok(skips)
    }

    async fn read(&self, from: u64, to: u64) -> Result<Vec<LogRecord>, VerifyFailure> {
        let read = self.log.read(from..to, SLICE_BYTES).await;
        read.map_err(|error| failed(&error))
    }

    /// Replays the log up to and including `index`, one slice at a time.
    async fn advance(&self, cursor: &mut ReplayCursor, index: u64) -> Result<(), VerifyFailure> {
        while cursor.next <= index {
            let records = self.read(cursor.next, index + 1).await?;
            let Some(first) = records.first() else {
                return Err(VerifyFailure::Failed(format!(
                    "the log was compacted during verification and no longer has entry {}; run \
                     the verification again",
                    cursor.next
                )));
            };
            if first.index > cursor.next && cursor.next > 0 {
                return Err(VerifyFailure::Failed(
                    "the log was compacted during verification; run the verification again"
                        .to_owned(),
                ));
            }
            let stored_chain: Vec<Option<ChainHash>> =
                records.iter().map(|record| self.log.chain(record.index)).collect();
            let taken = std::mem::replace(cursor, ReplayCursor::placeholder());
            *cursor = self
                .on_pool(taken, move |cursor| replay_slice(cursor, &records, &stored_chain))
                .await?;
            self.update_progress(cursor, |progress, cursor| {
                let stats = &cursor.verifier.stats;
                progress.applied = cursor.verifier.applied().unwrap_or(0);
                progress.entries = stats.entries;
                progress.messages = stats.messages;
                progress.checkpoints = stats.checkpoints;
                let cell = cursor.verifier.state();
                progress.conversations = cell.map_or(0, |cell| cell.state().meta().conversations);
            });
        }
        Ok(())
    }

    fn update_progress(
        &self,
        cursor: &mut ReplayCursor,
        update: impl FnOnce(&mut ReplicaVerification, &mut ReplayCursor),
    ) {
        update(&mut self.progress.lock(), cursor);
    }

    async fn on_pool(
        &self,
        mut cursor: ReplayCursor,
        work: impl FnOnce(&mut ReplayCursor) -> Result<(), RuleViolation> + Send + 'static,
    ) -> Result<ReplayCursor, VerifyFailure> {
        let working = self.sources.env.compute.run(move || {
            let outcome = work(&mut cursor);
            (cursor, outcome)
        });
        let (cursor, outcome) = working.await;
        outcome?;
        Ok(cursor)
    }

    async fn hash_of(&self, cursor: &mut ReplayCursor) -> Result<[u8; 32], VerifyFailure> {
        let frozen = cursor.verifier.state().map(acd::Cell::freeze);
        let frozen = frozen
            .ok_or_else(|| VerifyFailure::Failed("the verifier has no cell state".to_owned()))?;
        self.hash(frozen).await
    }

    /// Hashes a state one chunk at a time, so that other work can run in between.
    async fn hash(&self, frozen: CellSnapshot) -> Result<[u8; 32], VerifyFailure> {
        let mut hash = StateHash::new(frozen);
        loop {
            let hashing = self.sources.env.compute.run(move || {
                let done = hash.step();
                (hash, done)
            });
            let (rest, done) = hashing.await;
            if let Some(done) = done.map_err(|error| failed(&error))? {
                return Ok(done);
            }
            hash = rest;
        }
    }
}

impl ReplayCursor {
    /// Returns a placeholder to use while the real cursor is on the compute pool.
    fn placeholder() -> Self {
        Self {
            verifier: Box::new(Verifier::cell(CellId(0), None, Arc::default())),
            chain: ChainHash::default(),
            next: 0,
        }
    }
}

fn replay_slice(
    cursor: &mut ReplayCursor,
    records: &[LogRecord],
    stored_chain: &[Option<ChainHash>],
) -> Result<(), RuleViolation> {
    for (record, stored_chain) in records.iter().zip(stored_chain) {
        let chain = cursor.chain.next(record.term, record.index, &record.payload);
        if stored_chain.is_some_and(|stored_chain| stored_chain != chain) {
            let detail = format!(
                "the chain hash computed from the entry is {chain}, which differs from the stored one"
            );
            return Err(RuleViolation::new(record.index, rules::LOG_CHAIN, detail));
        }
        cursor.verifier.replay(record, chain)?;
        cursor.chain = chain;
        cursor.next = record.index + 1;
    }
    Ok(())
}

/// Returns the log index at which to compare the replicas, which is the highest one that any of
/// them has applied. Entries without a command count too, because a new replica's snapshot can end
/// with a membership change.
pub fn comparison_index(applied: impl IntoIterator<Item = u64>) -> LogIndex {
    LogIndex(applied.into_iter().max().unwrap_or(0))
}

/// The verification job and data sources for this node's own replicas.
pub type LocalVerification = Arc<(VerifyJobs, VerifySources)>;
