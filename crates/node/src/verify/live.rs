//! Verifies a replica on a running node by replaying its snapshot and log on the compute pool.
//!
//! A node runs one verification at a time, in slices that let other work use the pool in between.
//! The only effect on serving is one cheap copy of the state. The `coordinator` module collects the
//! results from all nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use domain::cell::FrozenCell;
use domain::ids::{CellId, LogIndex};
use parking_lot::Mutex;
use pb::api::v1::{ReplicaProof, replica_proof};
use pb::raft::v1::SnapshotMeta;
use prost::Message;
use runtime::{AbortOnDrop, Env, Stop};
use store::{Chain, GroupId, GroupLog, Record, SnapshotStore, Wal};
use tokio::time::{Instant, sleep};
use wire::snapshot::StateHash;

use super::prover::Prover;
use super::survey::skip_word;
use super::{Breach, hex, rules};
use crate::cells::LocalCell;

/// Size of the log entries in one slice, in bytes. This is a few thousand messages, which replay
/// within 50 ms.
const SLICE_BYTES: usize = 1 << 20;
/// How long to wait for a lagging replica to apply the log up to the comparison index.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(10);
/// Interval at which a lagging replica is polled.
const AGAIN: Duration = Duration::from_millis(50);

/// Runs the verification jobs of one node, one at a time. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Proofs {
    job: Arc<Mutex<Option<Job>>>,
}

struct Job {
    id: String,
    told: Arc<Mutex<ReplicaProof>>,
    _running: AbortOnDrop<()>,
}

/// The resources that a verification uses.
#[derive(Clone)]
pub(crate) struct Sources {
    pub(crate) env: Env,
    pub(crate) wal: Wal,
    pub(crate) snapshots: SnapshotStore,
    /// Cancels a running verification when the node stops.
    pub(crate) stop: Stop,
}

impl Proofs {
    /// Starts verification `id` of a cell at log index `index`, or returns its progress if it has
    /// already started. Returns the `Busy` state if another verification is running.
    pub(crate) fn ask(
        &self,
        id: &str,
        cell: &Arc<LocalCell>,
        index: u64,
        sources: &Sources,
    ) -> ReplicaProof {
        let mut job = self.job.lock();
        if let Some(known) = job.as_ref() {
            if known.id == id {
                return known.told.lock().clone();
            }
            if known.told.lock().state() == replica_proof::State::Running {
                return ReplicaProof {
                    state: replica_proof::State::Busy.into(),
                    ..ReplicaProof::default()
                };
            }
        }
        let told = Arc::new(Mutex::new(ReplicaProof {
            state: replica_proof::State::Running.into(),
            of: index,
            ..ReplicaProof::default()
        }));
        let proof = Proving {
            cell: cell.clone(),
            sources: sources.clone(),
            log: sources.wal.group(GroupId(cell.id.0)),
            index,
            told: told.clone(),
        };
        let running = sources.env.edge.spawn("proof", proof.run());
        let first = told.lock().clone();
        *job = Some(Job {
            id: id.to_owned(),
            told,
            _running: running.abort_on_drop(),
        });
        first
    }
}

/// Reason that a verification did not pass.
enum Ended {
    /// A rule was violated.
    Broken(Breach),
    /// The verification could not be completed.
    Failed(String),
}

impl From<Breach> for Ended {
    fn from(breach: Breach) -> Self {
        Self::Broken(breach)
    }
}

fn failed(error: &impl std::fmt::Display) -> Ended {
    Ended::Failed(error.to_string())
}

/// A running verification.
struct Proving {
    cell: Arc<LocalCell>,
    sources: Sources,
    log: GroupLog,
    /// The log index at which all replicas are compared.
    index: u64,
    told: Arc<Mutex<ReplicaProof>>,
}

/// A verifier and its position in the log.
struct Course {
    prover: Box<Prover>,
    chain: Chain,
    next: u64,
}

impl Proving {
    async fn run(self) {
        let start = Instant::now();
        let stop = self.sources.stop.clone();
        let ended = tokio::select! {
            biased;
            () = stop.stopped() => Err(Ended::Failed("the node is shutting down".to_owned())),
            ended = self.prove() => ended,
        };
        let mut told = self.told.lock();
        told.took_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
        match ended {
            Ok(()) => told.set_state(replica_proof::State::Done),
            Err(Ended::Broken(breach)) => {
                told.set_state(replica_proof::State::Broken);
                told.breach_index = breach.index;
                told.problem = breach.to_string();
            }
            Err(Ended::Failed(reason)) => {
                told.set_state(replica_proof::State::Failed);
                told.problem = reason;
            }
        }
    }

    async fn prove(&self) -> Result<(), Ended> {
        let frozen = self.freeze().await?;
        let live = frozen.meta().applied.0;
        let live_chain = frozen.meta().chain;
        let mut course = self.begin().await?;
        // Report the hashes at the common index, so that the replicas can be compared.
        self.advance(&mut course, self.index).await?;
        self.tell(&mut course, |told, course| {
            told.log_chain = hex(&course.chain.0);
        });
        let hash = self.hash_of(&mut course).await?;
        self.tell(&mut course, |told, course| {
            let state = course.prover.state().map(|cell| cell.state().meta().chain);
            told.machine_chain = state.map(|chain| chain.to_string()).unwrap_or_default();
            told.state_hash = hex(&hash);
        });
        // Then check that the live state of this replica matches the replayed log.
        self.advance(&mut course, live).await?;
        let made = course.prover.state().map(|cell| cell.state().meta().chain);
        let (ours, theirs) = (self.hash_of(&mut course).await?, self.hash(frozen).await);
        if made != Some(live_chain) || ours != theirs {
            let seen = format!(
                "the replayed state has hash {}, but the replica's live state has {}",
                hex(&ours),
                hex(&theirs)
            );
            return Err(Breach::new(live, rules::SERVED, seen).into());
        }
        let ended = self.on_pool(course, |course| course.prover.finish()).await;
        ended.map(drop)
    }

    /// Returns a copy of the replica's live state once it has applied at least the comparison
    /// index.
    async fn freeze(&self) -> Result<FrozenCell, Ended> {
        let until = Instant::now() + CATCH_UP_WITHIN;
        loop {
            if let Some(halt) = self.cell.group.halted().borrow().as_deref() {
                return Err(Ended::Failed(format!(
                    "the replica is halted: {}",
                    halt.reason
                )));
            }
            let frozen = self.cell.view.with(|cell, _| cell.freeze());
            if frozen.meta().applied.0 >= self.index {
                return Ok(frozen);
            }
            if Instant::now() >= until {
                let applied = frozen.meta().applied;
                return Err(Ended::Failed(format!(
                    "the replica has applied index {applied} and did not reach index {} within 10 s",
                    self.index
                )));
            }
            sleep(AGAIN).await;
        }
    }

    /// Creates a verifier that starts from the snapshot, or from the empty state if the log is
    /// complete.
    async fn begin(&self) -> Result<Course, Ended> {
        let group = GroupId(self.cell.id.0);
        let id = CellId(self.cell.id.0);
        let purged = self.log.purged();
        let first = purged.map_or(0, |purged| purged.index + 1);
        let skips = Arc::new(self.skips(first).await?);
        let Some(_) = purged else {
            return Ok(Course {
                prover: Box::new(Prover::cell(id, None, skips)),
                chain: Chain::default(),
                next: 0,
            });
        };
        let current = self.sources.snapshots.current(group).await;
        let current = current.map_err(|error| failed(&error))?;
        let file = current.ok_or_else(|| Ended::Failed("the log was compacted, but the replica has no snapshot".to_owned()))?;
        let header = SnapshotMeta::decode(file.meta().clone()).map_err(|error| failed(&error))?;
        let mut chunks = Vec::new();
        let mut reader = file.reader();
        while let Some(chunk) = reader.next_chunk().await.map_err(|error| failed(&error))? {
            chunks.push(chunk);
        }
        let compute = &self.sources.env.compute;
        let decoded = compute
            .run(move || wire::snapshot::decode_cell(&chunks))
            .await;
        let cell = decoded.map_err(|error| failed(&error))?;
        let index = header.last_log_id.map_or(0, |id| id.index);
        if index > self.index {
            return Err(Ended::Failed(
                "the replica took a snapshot after the comparison index; run the verification again"
                    .to_owned(),
            ));
        }
        let chain = <[u8; 16]>::try_from(header.chain.as_ref()).ok().map(Chain);
        Ok(Course {
            prover: Box::new(Prover::cell(id, Some((cell, index, chain)), skips)),
            chain: chain.unwrap_or_default(),
            next: index + 1,
        })
    }

    /// Returns the log indexes that committed skip markers refer to.
    async fn skips(&self, first: u64) -> Result<BTreeSet<u64>, Ended> {
        let end = self.cell.group.committed() + 1;
        let mut skips = BTreeSet::new();
        let mut next = first;
        while next < end {
            let records = self.read(next, end).await?;
            let Some(last) = records.last() else { break };
            next = last.index + 1;
            skips.extend(
                records
                    .iter()
                    .filter_map(|record| skip_word(&record.payload)),
            );
        }
        Ok(skips)
    }

    async fn read(&self, from: u64, to: u64) -> Result<Vec<Record>, Ended> {
        let read = self.log.read(from..to, SLICE_BYTES).await;
        read.map_err(|error| failed(&error))
    }

    /// Replays the log up to and including `index`, one slice at a time.
    async fn advance(&self, course: &mut Course, index: u64) -> Result<(), Ended> {
        while course.next <= index {
            let records = self.read(course.next, index + 1).await?;
            let Some(first) = records.first() else {
                return Err(Ended::Failed(format!(
                    "the log was compacted during verification and no longer has entry {}; run \
                     the verification again",
                    course.next
                )));
            };
            if first.index > course.next && course.next > 0 {
                return Err(Ended::Failed(
                    "the log was compacted during verification; run the verification again".to_owned(),
                ));
            }
            let written: Vec<Option<Chain>> = records
                .iter()
                .map(|record| self.log.chain(record.index))
                .collect();
            let taken = std::mem::replace(course, Course::idle());
            *course = self
                .on_pool(taken, move |course| take_all(course, &records, &written))
                .await?;
            self.tell(course, |told, course| {
                let tally = &course.prover.tally;
                told.applied = course.prover.applied().unwrap_or(0);
                told.entries = tally.entries;
                told.messages = tally.messages;
                told.checkpoints = tally.checkpoints;
                let cell = course.prover.state();
                told.conversations = cell.map_or(0, |cell| cell.state().meta().conversations);
            });
        }
        Ok(())
    }

    fn tell(&self, course: &mut Course, say: impl FnOnce(&mut ReplicaProof, &mut Course)) {
        say(&mut self.told.lock(), course);
    }

    async fn on_pool(
        &self,
        mut course: Course,
        work: impl FnOnce(&mut Course) -> Result<(), Breach> + Send + 'static,
    ) -> Result<Course, Ended> {
        let working = self.sources.env.compute.run(move || {
            let outcome = work(&mut course);
            (course, outcome)
        });
        let (course, outcome) = working.await;
        outcome?;
        Ok(course)
    }

    async fn hash_of(&self, course: &mut Course) -> Result<[u8; 32], Ended> {
        let frozen = course.prover.state().map(domain::cell::Cell::freeze);
        let frozen = frozen.ok_or_else(|| Ended::Failed("the verifier has no cell state".to_owned()))?;
        Ok(self.hash(frozen).await)
    }

    /// Hashes a state one chunk at a time, so that other work can run in between.
    async fn hash(&self, frozen: FrozenCell) -> [u8; 32] {
        let mut hash = StateHash::new(frozen);
        loop {
            let hashing = self.sources.env.compute.run(move || {
                let done = hash.step();
                (hash, done)
            });
            let (rest, done) = hashing.await;
            if let Some(done) = done {
                return done;
            }
            hash = rest;
        }
    }
}

impl Course {
    /// Returns a placeholder to use while the real cursor is on the compute pool.
    fn idle() -> Self {
        Self {
            prover: Box::new(Prover::cell(CellId(0), None, Arc::default())),
            chain: Chain::default(),
            next: 0,
        }
    }
}

fn take_all(
    course: &mut Course,
    records: &[Record],
    written: &[Option<Chain>],
) -> Result<(), Breach> {
    for (record, written) in records.iter().zip(written) {
        let chain = course
            .chain
            .next(record.term, record.index, &record.payload);
        if written.is_some_and(|written| written != chain) {
            let seen =
                format!("the chain hash computed from the entry is {chain}, which differs from the stored one");
            return Err(Breach::new(record.index, rules::LOG_CHAIN, seen));
        }
        course.prover.take(record, chain)?;
        course.chain = chain;
        course.next = record.index + 1;
    }
    Ok(())
}

/// Returns the log index at which to compare the replicas, which is the highest one that any of
/// them has applied.
pub(crate) fn common(applied: impl IntoIterator<Item = u64>) -> LogIndex {
    LogIndex(applied.into_iter().max().unwrap_or(0))
}
