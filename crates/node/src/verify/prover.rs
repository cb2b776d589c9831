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

use domain::cell::checkpoint::{Digest, Mark};
use domain::cell::command::{Command, Entry};
use domain::cell::event::Event;
use domain::cell::invariants::{self, Violation, Watch, check_invariants};
use domain::cell::{Applied, Cell};
use domain::control::Control;
use domain::ids::{CellId, LogIndex};
use raft::command_of;
use store::{Chain, Record};
use wire::cell::Applier;

use super::{About, Breach, rules};

/// Number of recent entries whose chain hashes are kept for comparison with later checkpoints. A
/// replica keeps the same number.
const MARKS_MAX: usize = 16_384;
/// Minimum number of entries between invariant checks of the whole state. The interval is at least
/// four times the number of conversations, which bounds the amortized cost per entry.
const SWEEP_ENTRIES: u64 = 10_000;

/// Counters for a replay in progress.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// Number of entries processed, including those without a command.
    pub entries: u64,
    /// Number of commands applied, excluding skipped ones.
    pub commands: u64,
    /// Number of messages stored.
    pub messages: u64,
    /// Number of checkpoints that could be compared.
    pub checkpoints: u64,
    /// The leader's wall-clock time in the first entry that has one, in Unix milliseconds, or 0 if
    /// none does.
    pub first_wall_ms: u64,
    /// The leader's wall-clock time in the last entry that has one, in Unix milliseconds.
    pub last_wall_ms: u64,
    /// Total milliseconds by which new leaders advanced cell time, based on their wall clocks,
    /// after all voters had restarted.
    pub moved_ms: u64,
}

/// Callback that receives the resulting cell state, the entry and its outcome for each replayed
/// cell entry.
pub type Hear<'h> = &'h mut (dyn FnMut(&Cell, &Entry, &Applied) + Send);

/// Replays and checks the entries of one Raft group.
pub struct Prover {
    machine: Machine,
    skips: Arc<BTreeSet<u64>>,
    applied: Option<u64>,
    /// Counters for the entries replayed so far.
    pub tally: Tally,
}

enum Machine {
    Cell(Box<CellProver>),
    Control(Box<Control>),
}

impl Prover {
    /// Creates a verifier for a cell. `from` is a snapshot's state, log index and log chain hash,
    /// or `None` to start from the empty state.
    pub fn cell(
        id: CellId,
        from: Option<(Cell, u64, Option<Chain>)>,
        skips: Arc<BTreeSet<u64>>,
    ) -> Self {
        let applied = from.as_ref().map(|(_, applied, _)| *applied);
        let prover = match from {
            None => CellProver::new(Cell::new(id)),
            Some((cell, applied, chain)) => {
                let mut prover = CellProver::new(cell);
                if let Some(chain) = chain {
                    // A later checkpoint may refer to the snapshot's last entry.
                    prover.mark(applied, chain);
                }
                prover
            }
        };
        Self {
            machine: Machine::Cell(Box::new(prover)),
            skips,
            applied,
            tally: Tally::default(),
        }
    }

    /// Creates a verifier for the control group. `from` is a snapshot's state and log index, or
    /// `None` to start from the empty state.
    pub fn control(from: Option<(Control, u64)>, skips: Arc<BTreeSet<u64>>) -> Self {
        let applied = from.as_ref().map(|(_, applied)| *applied);
        let control = from.map_or_else(Control::new, |(control, _)| control);
        Self {
            machine: Machine::Control(Box::new(control)),
            skips,
            applied,
            tally: Tally::default(),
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
            Machine::Cell(prover) => Some(&prover.cell),
            Machine::Control(_) => None,
        }
    }

    /// Returns the replayed control state, or `None` for a cell.
    pub fn control_state(&self) -> Option<&Control> {
        match &self.machine {
            Machine::Cell(_) => None,
            Machine::Control(control) => Some(control),
        }
    }

    /// Returns the most recent cell entries that affected an entity, oldest first.
    pub fn recent(&self, about: &invariants::About) -> Vec<String> {
        match &self.machine {
            Machine::Cell(prover) => prover.watch.recent(about),
            Machine::Control(_) => Vec::new(),
        }
    }

    /// Replays the next committed entry. Entries that the snapshot already covers are ignored.
    ///
    /// # Errors
    /// Returns the first violation and its location.
    pub fn take(&mut self, record: &Record, chain: Chain) -> Result<(), Breach> {
        self.take_hearing(record, chain, &mut |_, _, _| {})
    }

    /// Like `replay`, but also calls `observer` with the result of each cell entry.
    ///
    /// # Errors
    /// See `replay`.
    pub fn take_hearing(
        &mut self,
        record: &Record,
        chain: Chain,
        hear: Hear<'_>,
    ) -> Result<(), Breach> {
        let index = record.index;
        match self.applied {
            Some(applied) if index <= applied => return Ok(()),
            Some(applied) if index > applied + 1 => {
                let seen = format!("entry {index} follows entry {applied}");
                return Err(Breach::new(index, rules::NO_GAP, seen));
            }
            _ => {}
        }
        self.applied = Some(index);
        self.tally.entries += 1;
        let Some(command) = command_of(&record.payload) else {
            return Ok(());
        };
        if self.skips.contains(&index) {
            return Ok(());
        }
        self.tally.commands += 1;
        match &mut self.machine {
            Machine::Cell(prover) => {
                let at = (index, record.term);
                prover.take(at, command, chain, (&mut self.tally, hear))
            }
            Machine::Control(control) => take_control(control, index, command),
        }
    }

    /// Checks the invariants on the whole state, unless it has not changed since the last such
    /// check.
    ///
    /// # Errors
    /// Returns the first violation in the state.
    pub fn finish(&mut self) -> Result<(), Breach> {
        let applied = self.applied.unwrap_or(0);
        match &mut self.machine {
            Machine::Cell(prover) if prover.is_swept => Ok(()),
            Machine::Cell(prover) => prover.sweep(applied),
            Machine::Control(_) => Ok(()),
        }
    }
}

fn take_control(control: &mut Control, index: u64, command: &[u8]) -> Result<(), Breach> {
    let entry = wire::control::decode_entry(command)
        .map_err(|error| Breach::new(index, rules::READABLE, error.to_string()))?;
    let applied = catch_unwind(AssertUnwindSafe(|| control.apply(LogIndex(index), &entry)));
    match applied {
        Ok(_) => Ok(()),
        Err(_) => Err(Breach::new(index, rules::GOES_ON, "the state machine panicked")),
    }
}

struct CellProver {
    cell: Cell,
    applier: Applier,
    watch: Watch,
    marks: VecDeque<Mark>,
    since_sweep: u64,
    /// True if the whole state was checked and no entry has been applied since.
    is_swept: bool,
    /// The term of the most recent command, if there was one.
    term: Option<u64>,
}

impl CellProver {
    fn new(cell: Cell) -> Self {
        Self {
            watch: Watch::begin(cell.state()),
            cell,
            applier: Applier::default(),
            marks: VecDeque::new(),
            since_sweep: 0,
            is_swept: false,
            term: None,
        }
    }

    fn take(
        &mut self,
        (index, term): (u64, u64),
        command: &[u8],
        chain: Chain,
        (tally, hear): (&mut Tally, Hear<'_>),
    ) -> Result<(), Breach> {
        let entry = wire::cell::decode_entry(command)
            .map_err(|error| Breach::new(index, rules::READABLE, error.to_string()))?;
        self.cell
            .check_version(&entry.command)
            .map_err(|error| Breach::new(index, rules::VERSION, error.to_string()))?;
        let begins = self.term.replace(term).is_some_and(|last| last < term);
        if begins && !matches!(entry.command, Command::LeaderStarted(_)) {
            let seen = format!("the first command of term {term} is not a leader start");
            return Err(Breach::new(index, rules::BARRIER, seen));
        }
        if let Command::Checkpoint(mark) = &entry.command {
            tally.checkpoints += u64::from(self.compare(index, mark)?);
        }
        self.apply(index, &entry, (tally, hear))?;
        self.mark(index, chain);
        self.since_sweep += 1;
        let conversations = self.cell.state().meta().conversations;
        if self.since_sweep >= SWEEP_ENTRIES.max(4 * conversations) {
            self.sweep(index)?;
        }
        Ok(())
    }

    /// Records the chain hashes at a log index for comparison with later checkpoints.
    fn mark(&mut self, index: u64, chain: Chain) {
        if self.marks.len() == MARKS_MAX {
            self.marks.pop_front();
        }
        self.marks.push_back(Mark {
            index: LogIndex(index),
            log: Digest(chain.0),
            machine: self.cell.state().meta().chain,
        });
    }

    fn apply(
        &mut self,
        index: u64,
        entry: &Entry,
        (tally, hear): (&mut Tally, Hear<'_>),
    ) -> Result<(), Breach> {
        self.is_swept = false;
        let (applier, cell) = (&mut self.applier, &mut self.cell);
        let applied = catch_unwind(AssertUnwindSafe(|| {
            applier.apply(cell, LogIndex(index), entry)
        }));
        let applied = applied
            .map_err(|_| Breach::new(index, rules::GOES_ON, "the state machine panicked while applying the entry"))?;
        hear(&self.cell, entry, &applied);
        let items = applied.events.iter().filter_map(|event| match event {
            Event::ItemAdded { item, .. } => item.message(),
            _ => None,
        });
        tally.messages += items.count() as u64;
        let moves = applied.events.iter().map(|event| match event {
            Event::LeaderStarted { moved_ms, .. } => *moved_ms,
            _ => 0,
        });
        tally.moved_ms += moves.sum::<u64>();
        if entry.wall_ms > 0 {
            tally.last_wall_ms = entry.wall_ms;
            if tally.first_wall_ms == 0 {
                tally.first_wall_ms = entry.wall_ms;
            }
        }
        let checked = self.watch.check(self.cell.state(), entry, &applied);
        checked.map_err(|violation| self.broken(index, &violation))
    }

    /// Compares a checkpoint, which holds the hashes that a majority reported, with this replay.
    /// Returns false if the replay has no hashes for that index.
    fn compare(&self, at: u64, theirs: &Mark) -> Result<bool, Breach> {
        let found = self
            .marks
            .binary_search_by_key(&theirs.index, |mark| mark.index);
        let Some(ours) = found.ok().and_then(|place| self.marks.get(place)) else {
            return Ok(false);
        };
        if ours.log != theirs.log {
            let seen = differs("log chain", theirs.index, (ours.log, theirs.log));
            return Err(Breach::new(at, rules::LOG_CHAIN, seen));
        }
        if ours.machine != theirs.machine {
            let both = (ours.machine, theirs.machine);
            let seen = differs("state machine chain", theirs.index, both);
            return Err(Breach::new(at, rules::MACHINE_CHAIN, seen));
        }
        Ok(true)
    }

    fn sweep(&mut self, index: u64) -> Result<(), Breach> {
        self.since_sweep = 0;
        self.watch.prune(self.cell.state());
        let held = check_invariants(self.cell.state());
        held.map_err(|violation| self.broken(index, &violation))?;
        self.is_swept = true;
        Ok(())
    }

    fn broken(&self, index: u64, violation: &Violation) -> Breach {
        let about = About {
            who: violation.about.to_string(),
            before: self.watch.recent(&violation.about),
        };
        Breach {
            about: Some(Box::new(about)),
            ..Breach::new(index, violation.rule.to_string(), violation.to_string())
        }
    }
}

fn differs(what: &str, at: LogIndex, (ours, theirs): (Digest, Digest)) -> String {
    format!("the {what} at entry {at} is {ours} in this replay, but the checkpoint has {theirs}")
}
