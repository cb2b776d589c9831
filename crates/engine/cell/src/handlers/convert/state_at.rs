//! Pairs the ACD state with the time at which it is read.
//!
//! This lets durations, such as wait times, keep growing while no log entries arrive. The read time
//! is never earlier than the state's own time. Times are on the cell's monotonic clock, which
//! `actors` maintains.

use std::ops::Deref;

use acd::State;
use types::ids::CellTime;

/// The ACD state as of a read. Dereferences to `State`, except that `now` returns the time of the
/// read instead of the time of the last log entry.
#[derive(Clone, Copy)]
pub(crate) struct StateAt<'s> {
    state: &'s State,
    now: CellTime,
}

impl<'s> StateAt<'s> {
    /// Wraps `state` for a read at `now`, or at the state's own time if that is later.
    pub(crate) fn new(state: &'s State, now: CellTime) -> Self {
        let now = now.max(state.now());
        Self { state, now }
    }

    /// Wraps `state` for a read at the time of its last applied entry.
    pub(crate) fn at_last_entry(state: &'s State) -> Self {
        Self::new(state, state.now())
    }

    /// Returns the time of the read, on the cell's own monotonic clock.
    pub(crate) fn now(&self) -> CellTime {
        self.now
    }
}

impl Deref for StateAt<'_> {
    type Target = State;

    fn deref(&self) -> &State {
        self.state
    }
}
