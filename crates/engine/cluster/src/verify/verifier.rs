//! Replays one Raft group's entries on its deterministic state machine and checks every rule.
//!
//! The first violation is reported with its log index, its rule and what was observed. Memory use
//! depends on the size of the state, not on the length of the log.
//!
//! The `directory` and `live` modules supply the entries and check them against the log's hash
//! chain.

use std::collections::{BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use acd::command::{Command, Entry};
use acd::event::Event;
use acd::invariants::{self, InvariantChecker, InvariantViolation, check_invariants};
use acd::state::checkpoint::{ChainHashes, Digest};
use acd::{Applied, Cell};
use codec::cell::HashChainApplier;
use raft::decode_command;
use storage::{ChainHash, LogRecord};
use topology::ControlStateMachine;
use types::ids::{CellId, LogIndex};

use super::{AffectedEntity, RuleViolation, rules};

/// Number of recent entries whose running hashes are kept for comparison with later checkpoints
/// (log entries that record the hashes a majority reported). A replica keeps the same number.
const RECENT_HASHES_MAX: usize = 16_384;
/// Minimum number of entries between invariant checks of the whole state. The interval is at least
/// four times the number of conversations, which bounds the amortized cost per entry.
const FULL_CHECK_INTERVAL: u64 = 10_000;

/// Counters for a replay in progress.
#[derive(Debug, Clone, Default)]
pub struct ReplayStats {
    /// Number of entries processed, including those without a command.
    pub entries: u64,
    /// Number of messages stored.
    pub messages: u64,
    /// Number of checkpoints (log entries that record the replicas' hashes) that could be compared
    /// with this replay.
    pub checkpoints: u64,
    /// The leader's wall-clock time in the first entry that has one, in Unix milliseconds, or 0 if
    /// none does.
    pub first_wall_ms: u64,
    /// The leader's wall-clock time in the last entry that has one, in Unix milliseconds.
    pub last_wall_ms: u64,
    /// Total milliseconds by which new leaders advanced the cell's logical clock, based on their
    /// wall clocks, after all voters had restarted.
    pub moved_ms: u64,
}

/// Callback that receives the resulting cell state, the entry and its outcome for each replayed
/// cell entry.
pub type ReplayObserver<'h> = &'h mut (dyn FnMut(&Cell, &Entry, &Applied) + Send);

/// Replays and checks the entries of one Raft group.
pub struct Verifier {
    machine: ReplayMachine,
    skips: Arc<BTreeSet<u64>>,
    applied: Option<u64>,
    /// Counters for the entries replayed so far.
    pub stats: ReplayStats,
}

enum ReplayMachine {
    Cell(Box<CellVerifier>),
    Control(Box<ControlStateMachine>),
}

impl Verifier {
    /// Creates a verifier for a cell. `from` is a snapshot's state, its log index and the log's
    /// running hash at that index, or `None` to start from the empty state.
    pub fn cell(
        id: CellId,
        from: Option<(Cell, u64, Option<ChainHash>)>,
        skips: Arc<BTreeSet<u64>>,
    ) -> Self {
        let applied = from.as_ref().map(|(_, applied, _)| *applied);
        let verifier = match from {
            None => CellVerifier::new(Cell::new(id)),
            Some((cell, applied, chain)) => {
                let mut verifier = CellVerifier::new(cell);
                if let Some(chain) = chain {
                    // A later checkpoint may refer to the snapshot's last entry.
                    verifier.record_hashes(applied, chain);
                }
                verifier
            }
        };
        Self {
            machine: ReplayMachine::Cell(Box::new(verifier)),
            skips,
            applied,
            stats: ReplayStats::default(),
        }
    }

    /// Creates a verifier for the control group. `from` is a snapshot's state and log index, or
    /// `None` to start from the empty state.
    pub fn control(from: Option<(ControlStateMachine, u64)>, skips: Arc<BTreeSet<u64>>) -> Self {
        let applied = from.as_ref().map(|(_, applied)| *applied);
        let control = from.map_or_else(ControlStateMachine::new, |(control, _)| control);
        Self {
            machine: ReplayMachine::Control(Box::new(control)),
            skips,
            applied,
            stats: ReplayStats::default(),
        }
    }

    /// Returns the index of the last processed entry, or the snapshot's index if none has been
    /// processed.
    pub fn applied(&self) -> Option<u64> {
        self.applied
    }

    /// Returns the replayed cell, or `None` for the control group.
    pub fn state(&self) -> Option<&Cell> {
        match &self.machine {
            ReplayMachine::Cell(verifier) => Some(&verifier.cell),
            ReplayMachine::Control(_) => None,
        }
    }

    /// Returns the replayed cell's records, to move them to a table.
    pub(crate) fn records_mut(&mut self) -> Option<&mut records::Records> {
        match &mut self.machine {
            ReplayMachine::Cell(verifier) => Some(verifier.cell.records_mut()),
            ReplayMachine::Control(_) => None,
        }
    }

    /// Returns the replayed control state, or `None` for a cell.
    pub fn control_state(&self) -> Option<&ControlStateMachine> {
        match &self.machine {
            ReplayMachine::Cell(_) => None,
            ReplayMachine::Control(control) => Some(control),
        }
    }

    /// Returns the most recent cell entries that affected an entity, oldest first.
    pub fn recent(&self, about: &invariants::ViolationSubject) -> Vec<String> {
        match &self.machine {
            ReplayMachine::Cell(verifier) => verifier.watch.recent(about),
            ReplayMachine::Control(_) => Vec::new(),
        }
    }

    /// Replays the next committed entry. Entries that the snapshot already covers are ignored.
    ///
    /// # Errors
    /// Returns the first violation and its location.
    pub fn replay(&mut self, record: &LogRecord, chain: ChainHash) -> Result<(), RuleViolation> {
        self.replay_with_observer(record, chain, &mut |_, _, _| {})
    }

    /// Like `replay`, but also calls `observer` with the result of each cell entry.
    ///
    /// # Errors
    /// See `replay`.
    pub fn replay_with_observer(
        &mut self,
        record: &LogRecord,
        chain: ChainHash,
        observer: ReplayObserver<'_>,
    ) -> Result<(), RuleViolation> {
        let index = record.index;
        match self.applied {
            Some(applied) if index <= applied => return Ok(()),
            Some(applied) if index > applied + 1 => {
                let detail = format!("entry {index} follows entry {applied}");
                return Err(RuleViolation::new(index, rules::NO_GAP, detail));
            }
            _ => {}
        }
        self.applied = Some(index);
        self.stats.entries += 1;
        let Some(command) = decode_command(&record.payload) else {
            return Ok(());
        };
        if self.skips.contains(&index) {
            return Ok(());
        }
        match &mut self.machine {
            ReplayMachine::Cell(verifier) => {
                verifier.replay(index, record.term, command, chain, &mut self.stats, observer)
            }
            ReplayMachine::Control(control) => replay_control(control, index, command),
        }
    }

    /// Checks the invariants on the whole state, unless it has not changed since the last such
    /// check.
    ///
    /// # Errors
    /// Returns the first violation in the state.
    pub fn finish(&mut self) -> Result<(), RuleViolation> {
        let applied = self.applied.unwrap_or(0);
        match &mut self.machine {
            ReplayMachine::Cell(verifier) if verifier.is_fully_checked => Ok(()),
            ReplayMachine::Cell(verifier) => verifier.check_full_state(applied),
            ReplayMachine::Control(_) => Ok(()),
        }
    }
}

fn replay_control(
    control: &mut ControlStateMachine,
    index: u64,
    command: &[u8],
) -> Result<(), RuleViolation> {
    let entry = codec::control::decode_entry(command)
        .map_err(|error| RuleViolation::new(index, rules::READABLE, error.to_string()))?;
    let applied = catch_unwind(AssertUnwindSafe(|| control.apply(LogIndex(index), &entry)));
    match applied {
        Ok(_) => Ok(()),
        Err(_) => Err(RuleViolation::new(index, rules::NO_PANIC, "the state machine panicked")),
    }
}

struct CellVerifier {
    cell: Cell,
    applier: HashChainApplier,
    watch: InvariantChecker,
    recent_hashes: VecDeque<ChainHashes>,
    since_full_check: u64,
    /// True if the whole state was checked and no entry has been applied since.
    is_fully_checked: bool,
    /// The term of the most recent command, if there was one.
    term: Option<u64>,
}

impl CellVerifier {
    fn new(cell: Cell) -> Self {
        Self {
            watch: InvariantChecker::new(cell.state()),
            cell,
            applier: HashChainApplier::default(),
            recent_hashes: VecDeque::new(),
            since_full_check: 0,
            is_fully_checked: false,
            term: None,
        }
    }

    fn replay(
        &mut self,
        index: u64,
        term: u64,
        command: &[u8],
        chain: ChainHash,
        stats: &mut ReplayStats,
        observer: ReplayObserver<'_>,
    ) -> Result<(), RuleViolation> {
        let entry = codec::cell::decode_entry(command)
            .map_err(|error| RuleViolation::new(index, rules::READABLE, error.to_string()))?;
        self.cell
            .check_version(&entry.command)
            .map_err(|error| RuleViolation::new(index, rules::VERSION, error.to_string()))?;
        let is_new_term = self.term.replace(term).is_some_and(|last| last < term);
        if is_new_term && !matches!(entry.command, Command::LeaderStarted(_)) {
            let detail = format!("the first command of term {term} is not a leader start");
            return Err(RuleViolation::new(index, rules::BARRIER, detail));
        }
        if let Command::Checkpoint(mark) = &entry.command {
            stats.checkpoints += u64::from(self.compare(index, mark)?);
        }
        self.apply(index, &entry, stats, observer)?;
        self.record_hashes(index, chain);
        self.since_full_check += 1;
        let conversations = self.cell.state().meta().conversations;
        if self.since_full_check >= FULL_CHECK_INTERVAL.max(4 * conversations) {
            self.check_full_state(index)?;
        }
        Ok(())
    }

    /// Records the running hashes of the log and the state machine at a log index, for comparison
    /// with the hashes that replicas reported in later checkpoint entries.
    fn record_hashes(&mut self, index: u64, chain: ChainHash) {
        if self.recent_hashes.len() == RECENT_HASHES_MAX {
            self.recent_hashes.pop_front();
        }
        self.recent_hashes.push_back(ChainHashes {
            index: LogIndex(index),
            log: Digest(chain.0),
            machine: self.cell.state().meta().chain,
        });
    }

    fn apply(
        &mut self,
        index: u64,
        entry: &Entry,
        stats: &mut ReplayStats,
        observer: ReplayObserver<'_>,
    ) -> Result<(), RuleViolation> {
        self.is_fully_checked = false;
        let (applier, cell) = (&mut self.applier, &mut self.cell);
        let apply = || records::try_read(|| applier.apply(cell, LogIndex(index), entry));
        let applied = catch_unwind(AssertUnwindSafe(apply));
        let applied = applied.map_err(|_| {
            RuleViolation::new(
                index,
                rules::NO_PANIC,
                "the state machine panicked while applying the entry",
            )
        })?;
        let applied = applied
            .map_err(|error| RuleViolation::new(index, rules::READABLE, error.to_string()))?;
        observer(&self.cell, entry, &applied);
        let items = applied.events.iter().filter_map(|event| match event {
            Event::ItemAdded { item, .. } => item.message(),
            _ => None,
        });
        stats.messages += items.count() as u64;
        let moves = applied.events.iter().map(|event| match event {
            Event::LeaderStarted { moved_ms, .. } => *moved_ms,
            _ => 0,
        });
        stats.moved_ms += moves.sum::<u64>();
        if entry.wall_ms > 0 {
            stats.last_wall_ms = entry.wall_ms;
            if stats.first_wall_ms == 0 {
                stats.first_wall_ms = entry.wall_ms;
            }
        }
        let checked = self.watch.check(self.cell.state(), entry, &applied);
        checked.map_err(|violation| self.to_violation(index, &violation))
    }

    /// Compares a checkpoint, which holds the hashes that a majority reported, with this replay.
    /// Returns false if the replay has no hashes for that index.
    fn compare(&self, at: u64, remote: &ChainHashes) -> Result<bool, RuleViolation> {
        let found = self.recent_hashes.binary_search_by_key(&remote.index, |mark| mark.index);
        let Some(ours) = found.ok().and_then(|position| self.recent_hashes.get(position)) else {
            return Ok(false);
        };
        if ours.log != remote.log {
            let detail = mismatch_message("log chain", remote.index, ours.log, remote.log);
            return Err(RuleViolation::new(at, rules::LOG_CHAIN, detail));
        }
        if ours.machine != remote.machine {
            let detail =
                mismatch_message("state machine chain", remote.index, ours.machine, remote.machine);
            return Err(RuleViolation::new(at, rules::MACHINE_CHAIN, detail));
        }
        Ok(true)
    }

    fn check_full_state(&mut self, index: u64) -> Result<(), RuleViolation> {
        self.since_full_check = 0;
        self.watch.prune(self.cell.state());
        let checked = check_invariants(self.cell.state());
        checked.map_err(|violation| self.to_violation(index, &violation))?;
        self.is_fully_checked = true;
        Ok(())
    }

    fn to_violation(&self, index: u64, violation: &InvariantViolation) -> RuleViolation {
        let about = AffectedEntity {
            name: violation.subject.to_string(),
            recent_entries: self.watch.recent(&violation.subject),
        };
        RuleViolation {
            subject: Some(Box::new(about)),
            ..RuleViolation::new(index, violation.rule.to_string(), violation.to_string())
        }
    }
}

fn mismatch_message(what: &str, at: LogIndex, ours: Digest, remote: Digest) -> String {
    format!("the {what} at entry {at} is {ours} in this replay, but the checkpoint has {remote}")
}
