//! Offline verification and replay of a data directory, either a copy or that of a stopped node.
//!
//! The directory is never modified, and one that is in use is refused. Memory use is one log
//! segment plus the state machines, regardless of the length of the log. The `live` module verifies
//! a running node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use domain::cell::Cell;
use domain::control::Control;
use domain::ids::{CellId, NodeId};
use pb::raft::v1::SnapshotMeta;
use prost::Message;
use raft::command_of;
use runtime::{Disk, DiskLock};
use store::{Chain, Found, GroupId, LogScan, OpenError, SnapshotError, SnapshotStore, identity_of};
use tokio::time::Instant;
use wire::snapshot::{ControlChunks, StateHash};

use super::journal::{self, JournalProof};
use super::prover::{Hear, Prover};
use super::survey::{Standing, Survey};
use super::{Breach, GroupProof, hex, rules};
use crate::control::CONTROL_GROUP;

/// Names of the entries in a node's data directory.
const LOG: &str = "log";
const SNAPSHOTS: &str = "snapshots";
const LOCK: &str = "lock";

/// Reason that a data directory could not be read.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// Another process has locked the directory.
    #[error(
        "the data directory {} is in use and cannot be read safely. Verify the running node \
         (`antiphon verify --addr HOST:PORT`), stop it first, or verify a copy",
        path.display()
    )]
    InUse {
        /// Path of the data directory.
        path: PathBuf,
    },
    /// The directory contains no log.
    #[error("{} is not a node's data directory: its `log` subdirectory is missing or empty", path.display())]
    NotThere {
        /// Path of the data directory.
        path: PathBuf,
    },
    /// Reading from disk failed.
    #[error("cannot read the data directory: {0}")]
    Io(#[from] io::Error),
    /// The log is corrupt.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// A snapshot is corrupt.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

/// A snapshot loaded from disk.
struct Kept {
    index: u64,
    chain: Option<Chain>,
    hash: [u8; 32],
    state: State,
}

enum State {
    Cell(Box<Cell>),
    Control(Box<Control>),
    Unreadable(String),
}

/// Result of verifying a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryProof {
    /// The verification result for each Raft group, from its snapshot and log.
    pub groups: Vec<GroupProof>,
    /// The node's copy of the control state, or `None` if it has no control group replica.
    pub control: Option<Control>,
    /// The verification result for the audit journal. The groups' results do not depend on it.
    pub journal: JournalProof,
}

/// Result of replaying the log and audit journal of a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replayed {
    /// The node that the directory belongs to, or `None` if it has no identity file.
    pub node: Option<NodeId>,
    /// The verification result for each replayed group.
    pub groups: Vec<GroupProof>,
    /// The node's copy of the control state, or `None` if it has no control group replica.
    pub control: Option<Control>,
}

/// Verifies every Raft group and the audit journal in a data directory.
///
/// # Errors
/// Fails if the log or the snapshots cannot be read at all. Violations are reported in the result
/// instead.
pub async fn verify_directory(
    disk: Arc<dyn Disk>,
    dir: &Path,
) -> Result<DirectoryProof, VerifyError> {
    let mut directory = DataDirectory::read(disk.clone(), dir, Reach::Log).await?;
    let Replayed {
        groups, control, ..
    } = directory.apply(None, &mut |_, _, _| {}).await?;
    Ok(DirectoryProof {
        groups,
        control,
        journal: journal::prove(disk, &dir.join(LOG)).await,
    })
}

/// A data directory whose log and audit journal have been scanned once, so that each cell's range
/// of entries is known before replay. It holds the directory lock, so no node can start on it.
pub struct DataDirectory {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    reach: Reach,
    surveyed: Surveyed,
    _lock: Option<DiskLock>,
}

impl DataDirectory {
    /// Opens a data directory and scans its log and audit journal as far back as they are
    /// contiguous.
    ///
    /// # Errors
    /// See [`verify_directory`].
    pub async fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, VerifyError> {
        Self::read(disk, dir, Reach::Journal).await
    }

    async fn read(disk: Arc<dyn Disk>, dir: &Path, reach: Reach) -> Result<Self, VerifyError> {
        let lock = lock(&*disk, dir).await?;
        let snapshots = SnapshotStore::as_they_stand(disk.clone(), &dir.join(SNAPSHOTS));
        let surveyed = survey(&disk, (&dir.join(LOG), reach), &snapshots).await?;
        Ok(Self {
            disk,
            dir: dir.to_owned(),
            reach,
            surveyed,
            _lock: lock,
        })
    }

    /// Returns the range of log indexes that can be replayed for each cell.
    pub fn cells(&self) -> BTreeMap<CellId, RangeInclusive<u64>> {
        let Surveyed { groups, kept, .. } = &self.surveyed;
        let cells = groups.iter().filter(|(group, _)| group.0 != CONTROL_GROUP);
        let held = cells.map(|(group, survey)| {
            let from = kept.get(group).filter(|_| survey.is_cut_short);
            let first = from.map_or(0, |kept| kept.index + 1);
            let last = survey.committed.min(survey.last).unwrap_or(0);
            (CellId(group.0), first..=last)
        });
        held.collect()
    }

    /// Returns the latest wall-clock time in any cell's entries, in Unix milliseconds, or 0 if
    /// there is none.
    pub fn newest_wall_ms(&self) -> u64 {
        self.surveyed.newest_wall_ms
    }

    /// Replays all entries of the given cells and of the control group. Calls `observer` with the
    /// result of each cell entry, in log order within each cell.
    ///
    /// # Errors
    /// See [`verify_directory`].
    pub async fn replay(
        mut self,
        cells: &BTreeSet<CellId>,
        hear: Hear<'_>,
    ) -> Result<Replayed, VerifyError> {
        self.apply(Some(cells), hear).await
    }

    /// Replays the given cells, or all cells if `cells` is `None`.
    async fn apply(
        &mut self,
        cells: Option<&BTreeSet<CellId>>,
        hear: Hear<'_>,
    ) -> Result<Replayed, VerifyError> {
        let Surveyed {
            mut groups, kept, ..
        } = std::mem::take(&mut self.surveyed);
        groups.retain(|group, _| {
            let is_asked_for = cells.is_none_or(|cells| cells.contains(&CellId(group.0)));
            is_asked_for || group.0 == CONTROL_GROUP
        });
        let mut replays = BTreeMap::new();
        for (group, survey) in &mut groups {
            replays.insert(*group, Replay::new(*group, survey, kept.get(group)));
        }
        // Each replay has copied what it needs from its snapshot, so free the memory.
        drop(kept);
        let mut scan = self.reach.scan(&self.disk, &self.dir.join(LOG)).await?;
        while scan
            .next_segment(&mut |group, found, _| {
                if let Some(replay) = replays.get_mut(&group) {
                    replay.take(found, hear);
                }
            })
            .await?
        {}
        let (proofs, control) = finish(replays, groups);
        let identity = identity_of(&*self.disk, &self.dir).await?;
        Ok(Replayed {
            node: identity.map(|identity| NodeId(identity.node_id)),
            groups: proofs,
            control,
        })
    }
}

/// Which files a scan reads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Only the Raft log, which is all that a node needs to run.
    Log,
    /// The Raft log and the older segments in the audit journal.
    Journal,
}

impl Reach {
    async fn scan(self, disk: &Arc<dyn Disk>, log: &Path) -> Result<LogScan, OpenError> {
        match self {
            Self::Log => LogScan::open(disk.clone(), log).await,
            Self::Journal => LogScan::with_journal(disk.clone(), log).await,
        }
    }
}

/// Finishes all replays. Returns the result for each group and the control state.
fn finish(
    replays: BTreeMap<GroupId, Replay>,
    mut surveys: BTreeMap<GroupId, Survey>,
) -> (Vec<GroupProof>, Option<Control>) {
    let mut control = None;
    let finished = replays.into_iter().map(|(group, replay)| {
        let survey = surveys.remove(&group).unwrap_or_default();
        if let Some(state) = replay.prover.control_state() {
            control = Some(state.clone());
        }
        replay.finish(group, survey)
    });
    let mut groups: Vec<GroupProof> = finished.collect();
    // Ignore the remains of abandoned cells, because their logs are not retained.
    if let Some(control) = &control {
        groups.retain(|proof| !control.parts().is_given_up(CellId(proof.group)));
    }
    (groups, control)
}

/// Locks the directory so that no node can start on it. Returns `None` for a copy without a lock
/// file.
async fn lock(disk: &dyn Disk, dir: &Path) -> Result<Option<DiskLock>, VerifyError> {
    let path = dir.to_owned();
    let names = disk.list(dir).await;
    let names = names.map_err(|_| VerifyError::NotThere { path: path.clone() })?;
    let segments = disk.list(&dir.join(LOG)).await.unwrap_or_default();
    if segments.is_empty() {
        return Err(VerifyError::NotThere { path });
    }
    if !names.iter().any(|name| name == LOCK) {
        return Ok(None);
    }
    match disk.lock(&dir.join(LOCK)).await {
        Ok(held) => Ok(Some(held)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(VerifyError::InUse { path }),
        Err(error) => Err(error.into()),
    }
}

/// Results of the first pass over the log.
#[derive(Default)]
struct Surveyed {
    groups: BTreeMap<GroupId, Survey>,
    /// The current snapshot of each group.
    kept: BTreeMap<GroupId, Kept>,
    newest_wall_ms: u64,
}

/// Loads each group's snapshot and makes the first pass over the log.
async fn survey(
    disk: &Arc<dyn Disk>,
    (log, reach): (&Path, Reach),
    snapshots: &SnapshotStore,
) -> Result<Surveyed, VerifyError> {
    let mut surveyed = Surveyed::default();
    for group in snapshots.groups().await? {
        if let Some(found) = read_snapshot(snapshots, group).await? {
            surveyed.kept.insert(group, found);
        }
    }
    let Surveyed {
        groups,
        kept,
        newest_wall_ms,
    } = &mut surveyed;
    let mut scan = reach.scan(disk, log).await?;
    loop {
        // Decode only each cell's last command in a segment, because wall-clock times rarely go
        // backward.
        let mut last = BTreeMap::new();
        let is_more = scan
            .next_segment(&mut |group, found, place| {
                if let Found::Entry { record, .. } = &found
                    && group.0 != CONTROL_GROUP
                    && command_of(&record.payload).is_some()
                {
                    last.insert(group, record.payload.clone());
                }
                let survey = groups.entry(group).or_default();
                let snapshot = kept.get(&group).map(|kept| kept.index);
                survey.take(found, snapshot, place);
            })
            .await?;
        let clocks = last.values().map(wall_ms_of);
        *newest_wall_ms = clocks.fold(*newest_wall_ms, u64::max);
        if !is_more {
            return Ok(surveyed);
        }
    }
}

/// Returns the wall-clock time of a cell entry in Unix milliseconds, or 0 if it has none.
fn wall_ms_of(payload: &Bytes) -> u64 {
    let entry = command_of(payload).and_then(|command| wire::cell::decode_entry(command).ok());
    entry.map_or(0, |entry| entry.wall_ms)
}

async fn read_snapshot(
    snapshots: &SnapshotStore,
    group: GroupId,
) -> Result<Option<Kept>, VerifyError> {
    let Some(file) = snapshots.current(group).await? else {
        return Ok(None);
    };
    let header = SnapshotMeta::decode(file.meta().clone()).map_err(io::Error::other)?;
    let mut chunks = Vec::new();
    let mut reader = file.reader();
    while let Some(chunk) = reader.next_chunk().await? {
        chunks.push(chunk);
    }
    let state = if group.0 == CONTROL_GROUP {
        match wire::snapshot::decode_control(&chunks) {
            Ok(control) => State::Control(Box::new(control)),
            Err(error) => State::Unreadable(error.to_string()),
        }
    } else {
        match wire::snapshot::decode_cell(&chunks) {
            Ok(cell) => State::Cell(Box::new(cell)),
            Err(error) => State::Unreadable(error.to_string()),
        }
    };
    let chain = <[u8; 16]>::try_from(header.chain.as_ref()).ok().map(Chain);
    Ok(Some(Kept {
        index: header.last_log_id.map_or(0, |id| id.index),
        chain,
        hash: StateHash::of_chunks(&chunks),
        state,
    }))
}

/// State of the replay of one Raft group.
struct Replay {
    prover: Prover,
    standing: Standing,
    from_snapshot: Option<u64>,
    /// Index and hash of a snapshot to compare the replayed state with. Set if the log reaches back
    /// past the snapshot.
    compare_at: Option<(u64, [u8; 32])>,
    first: Option<u64>,
    breach: Option<Breach>,
    took_ms: u64,
}

impl Replay {
    fn new(group: GroupId, survey: &mut Survey, kept: Option<&Kept>) -> Self {
        let standing = survey.finish();
        let skips = Arc::new(standing.skips.clone());
        let is_control = group.0 == CONTROL_GROUP;
        // If the log is complete, replay all of it and compare the snapshot along the way.
        let from = kept.filter(|_| survey.is_cut_short);
        let breach = kept.and_then(|kept| check_snapshot(kept, survey));
        let prover = match (
            is_control,
            from.map(|kept| (&kept.state, kept.index, kept.chain)),
        ) {
            (true, Some((State::Control(control), index, _))) => {
                Prover::control(Some(((**control).clone(), index)), skips)
            }
            (true, _) => Prover::control(None, skips),
            (false, Some((State::Cell(cell), index, chain))) => Prover::cell(
                CellId(group.0),
                Some(((**cell).clone(), index, chain)),
                skips,
            ),
            (false, _) => Prover::cell(CellId(group.0), None, skips),
        };
        let compared = kept.filter(|_| !survey.is_cut_short);
        Self {
            prover,
            standing,
            from_snapshot: from.map(|kept| kept.index),
            compare_at: compared.map(|kept| (kept.index, kept.hash)),
            first: None,
            breach,
            took_ms: 0,
        }
    }

    fn take(&mut self, found: Found, hear: Hear<'_>) {
        let Found::Entry { record, chain } = found else {
            self.standing.stands(None);
            return;
        };
        let stands = self.standing.stands(Some(record.index));
        if !stands || self.breach.is_some() {
            return;
        }
        if self.prover.applied() < Some(record.index) {
            self.first.get_or_insert(record.index);
        }
        let start = Instant::now();
        if let Err(breach) = self.prover.take_hearing(&record, chain, hear) {
            self.breach = Some(breach);
        }
        self.compare(record.index);
        self.took_ms += u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
    }

    /// Compares the replayed state with the snapshot if the snapshot was taken at `index`.
    fn compare(&mut self, index: u64) {
        let Some((_, theirs)) = self.compare_at.filter(|(at, _)| *at == index) else {
            return;
        };
        let cell = self.prover.state().map(hash_of);
        let Some(ours) = cell.or_else(|| self.prover.control_state().map(hash_of_control)) else {
            return;
        };
        if ours != theirs && self.breach.is_none() {
            let seen = format!(
                "the replayed state has hash {}, but the snapshot has {}",
                hex(&ours),
                hex(&theirs)
            );
            self.breach = Some(Breach::new(index, rules::SNAPSHOT, seen));
        }
    }

    fn finish(mut self, group: GroupId, survey: Survey) -> GroupProof {
        let breach = earliest(survey.breach, self.breach.take());
        let breach = breach.or_else(|| self.prover.finish().err());
        let (committed, last) = (self.standing.committed, self.standing.last);
        let tally = &self.prover.tally;
        let cell = self.prover.state();
        GroupProof {
            group: group.0,
            first: self.first.unwrap_or(0),
            last: self.prover.applied().unwrap_or(0),
            entries: tally.entries,
            uncommitted: last.unwrap_or(0).saturating_sub(committed.unwrap_or(0)),
            from_snapshot: self.from_snapshot,
            skipped: self.standing.skips.iter().copied().collect(),
            checkpoints: tally.checkpoints,
            conversations: cell.map_or(0, |cell| cell.state().meta().conversations),
            messages: tally.messages,
            first_wall_ms: tally.first_wall_ms,
            last_wall_ms: tally.last_wall_ms,
            log_chain: survey.at_committed.map(|c| hex(&c.0)).unwrap_or_default(),
            machine_chain: cell.map_or(String::new(), |cell| cell.state().meta().chain.to_string()),
            state_hash: cell.map_or(String::new(), |cell| hex(&hash_of(cell))),
            took_ms: self.took_ms / 1_000,
            breach,
        }
    }
}

/// Checks that a snapshot can be decoded and that its log chain hash matches the log.
fn check_snapshot(kept: &Kept, survey: &Survey) -> Option<Breach> {
    if let State::Unreadable(reason) = &kept.state {
        let seen = format!("cannot decode the snapshot: {reason}");
        return Some(Breach::new(kept.index, rules::READABLE, seen));
    }
    let (ours, theirs) = survey.at_snapshot.zip(kept.chain)?;
    (ours != theirs).then(|| {
        let seen = format!("the log chain at this index is {ours}, but the snapshot has {theirs}");
        Breach::new(kept.index, rules::SNAPSHOT, seen)
    })
}

fn earliest(one: Option<Breach>, other: Option<Breach>) -> Option<Breach> {
    match (one, other) {
        (Some(one), Some(other)) if other.index < one.index => Some(other),
        (Some(one), _) => Some(one),
        (None, other) => other,
    }
}

fn hash_of(cell: &Cell) -> [u8; 32] {
    let mut hash = StateHash::new(cell.freeze());
    loop {
        if let Some(done) = hash.step() {
            return done;
        }
    }
}

fn hash_of_control(control: &Control) -> [u8; 32] {
    let chunks: Vec<Vec<u8>> = ControlChunks::new(control.parts()).collect();
    StateHash::of_chunks(&chunks)
}
