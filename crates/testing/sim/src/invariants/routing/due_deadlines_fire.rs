//! Invariant: once faults have ended, every deadline that is due fires.
//!
//! `acd::invariants` checks what a tick (the log entry that fires deadlines) does, but not that
//! the leader proposes one. A fault may delay ticks for as long as it lasts, so this is checked
//! only after all faults are healed.

use std::collections::BTreeMap;

use acd::Cell;
use types::ids::CellTime;

/// The name of this invariant in violation reports.
pub const RULE: &str = "due deadlines fire after faults end";

/// The deadlines that were due in each cell at one moment.
#[derive(Debug)]
pub struct DueDeadlines {
    /// Each cell's time at that moment, by Raft group.
    due_by: BTreeMap<u32, CellTime>,
}

impl DueDeadlines {
    /// Records the current time of each cell.
    pub fn new<'c>(cells: impl Iterator<Item = (u32, &'c Cell)>) -> Self {
        Self { due_by: cells.map(|(group, cell)| (group, cell.now())).collect() }
    }

    /// Returns true if no cell still has a deadline at or before its recorded time.
    pub fn have_fired<'c>(&self, mut cells: impl Iterator<Item = (u32, &'c Cell)>) -> bool {
        cells.all(|(group, cell)| match (cell.next_deadline(), self.due_by.get(&group)) {
            (Some(deadline), Some(due_by)) => deadline > *due_by,
            _ => true,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::iter::once;

    use acd::command::{Command, Entry};
    use types::ids::LogIndex;

    use super::*;
    use crate::invariants::fixtures::{apply, cell, open};

    #[test]
    fn detects_due_deadline_until_a_tick_fires_it() {
        let mut waiting = cell(1, vec![open("ann")]);
        let early = DueDeadlines::new(once((1, &waiting)));
        let at = waiting.next_deadline().unwrap();
        let entry = Entry { at, wall_ms: 0, command: Command::MatchMore, txn: None };
        let index = LogIndex(waiting.applied().0 + 1);
        waiting.apply(index, &entry).reply.unwrap();
        assert!(early.have_fired(once((1, &waiting))), "the deadline was not due yet");

        let due = DueDeadlines::new(once((1, &waiting)));
        assert!(!due.have_fired(once((1, &waiting))));
        apply(&mut waiting, Command::tick());
        assert!(due.have_fired(once((1, &waiting))));
    }
}
