//! One cell with its leader's duties: the place in its log, the next tick, the router's next look.
//! Promise: a duty is noted once, as a leader has one entry of each kind under way.
//! Not here: who moves it (`floor`).

use std::sync::Arc;

use domain::cell::across::ClaimAnswer;
use domain::cell::archive::ArchivedUpto;
use domain::cell::checkpoint::Digest;
use domain::cell::command::{ClaimAnswered, Command, Entry};
use domain::cell::invariants::Watch;
use domain::cell::reply::Reply;
use domain::cell::{Applied, Cell};
use domain::ids::{CellId, CellTime, LogIndex, OfferId, PlanVersion};
use domain::plan::{FloorPlan, VersionedPlan};
use router::Errands;
use router::step::{Came, Router};

/// The version of the only floor plan.
pub(super) const PLAN: PlanVersion = PlanVersion(1);
/// What has ended leaves after so many ticks.
const ARCHIVED_EVERY: u32 = 256;

/// A cell.
pub(super) struct Seat {
    pub(super) cell: Cell,
    pub(super) router: Router,
    /// What the cell has to say to others.
    pub(super) errands: Errands,
    /// All other cells.
    pub(super) others: Vec<CellId>,
    /// When the router looked last.
    pub(super) looked_ms: u64,
    /// Entries after which a rule of the machine did not hold.
    pub(super) broken: u64,
    /// Judges each entry, where somebody wants to know.
    watch: Option<Watch>,
    look_ms: Option<u64>,
    tick_ms: Option<u64>,
    ticks: u32,
}

/// The id of the cell at a place.
pub(super) fn id(place: usize) -> CellId {
    CellId(place as u32 + 1)
}

/// The place of a cell.
pub(super) fn place(id: CellId) -> usize {
    id.0 as usize - 1
}

/// The first entry: the floor plan.
pub(super) fn first(plan: Arc<FloorPlan>) -> Command {
    Command::AdoptPlan(VersionedPlan {
        version: PLAN,
        plan,
    })
}

impl Seat {
    pub(super) fn new(at: usize, cells: usize) -> Self {
        Self {
            cell: Cell::new(id(at)),
            watch: None,
            broken: 0,
            router: Router::default(),
            errands: Errands::default(),
            others: (0..cells).filter(|other| *other != at).map(id).collect(),
            looked_ms: 0,
            look_ms: None,
            tick_ms: None,
            ticks: 0,
        }
    }

    /// From here on the machine's rules are judged after each entry.
    pub(super) fn watch(&mut self) {
        self.watch = Some(Watch::begin(self.cell.state()));
    }

    pub(super) fn apply(&mut self, now_ms: u64, command: Command) -> (Entry, Applied) {
        let index = LogIndex(self.cell.applied().0 + 1);
        let entry = Entry {
            at: CellTime(now_ms),
            wall_ms: now_ms,
            command,
        };
        let applied = self.cell.apply(index, &entry);
        if let Some(watch) = &mut self.watch {
            let checked = watch.check(self.cell.state(), &entry, &applied);
            self.broken += u64::from(checked.is_err());
        }
        (entry, applied)
    }

    /// When the leader is to tick, where that is not noted yet.
    pub(super) fn next_tick(&mut self, now_ms: u64) -> Option<u64> {
        let at_ms = self.cell.next_deadline()?.0.max(now_ms);
        let is_earlier = self.tick_ms.is_none_or(|noted| at_ms < noted);
        is_earlier.then(|| {
            self.tick_ms = Some(at_ms);
            at_ms
        })
    }

    /// Whether it is the noted tick that is due.
    pub(super) fn ticks(&mut self, now_ms: u64) -> bool {
        let due = self.tick_ms == Some(now_ms);
        if due {
            self.tick_ms = None;
            self.ticks += 1;
        }
        due
    }

    /// Lets go what was sealed, now and then.
    pub(super) fn archived(&mut self) -> Option<Command> {
        if self.ticks < ARCHIVED_EVERY {
            return None;
        }
        self.ticks = 0;
        let state = self.cell.state();
        if let Some(watch) = &mut self.watch {
            watch.prune(state);
        }
        let upto = state.meta().applied;
        let sealed = state.sealed_between(state.meta().archive.upto, upto, usize::MAX);
        Some(Command::ArchivedUpto(ArchivedUpto {
            upto,
            count: sealed.len() as u64,
            day: 0,
            digest: Digest([0; 16]),
            keep_from_day: 0,
        }))
    }

    /// Whether the router's look at this time is to be noted.
    pub(super) fn wakes(&mut self, at_ms: u64) -> bool {
        let is_earlier = self.look_ms.is_none_or(|noted| at_ms < noted);
        if is_earlier {
            self.look_ms = Some(at_ms);
        }
        is_earlier
    }

    /// Whether it is the noted look that is due.
    pub(super) fn looks(&mut self, now_ms: u64) -> bool {
        let due = self.look_ms == Some(now_ms);
        if due {
            (self.look_ms, self.looked_ms) = (None, now_ms);
        }
        due
    }

    /// Whether work waits for which another cell could be asked.
    pub(super) fn has_claimable(&self) -> bool {
        let mut lines = self.cell.state().claimable();
        lines.any(|(_, mut line)| line.next().is_some())
    }
}

/// What an answer to a claim is logged as.
pub(super) fn answered(offer: OfferId, answer: &ClaimAnswer) -> Command {
    Command::ClaimAnswered(ClaimAnswered {
        offer,
        answer: answer.clone(),
    })
}

/// What became of an act that is over with its entry.
pub(super) fn done(reply: &Reply) -> Came {
    match reply {
        Ok(_) => Came::Done,
        Err(_) => Came::Failed,
    }
}
