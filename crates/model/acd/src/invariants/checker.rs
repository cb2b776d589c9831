//! Checks a cell's invariants incrementally after each log entry.
//!
//! The cost of checking an entry depends on what it affected, not on the size of the state. The
//! first violation is reported. Each invariant has its own file, and `check_invariants` checks a
//! full state.

use super::framework::{AppliedEntry, CheckResult, Invariant, TouchedRecords, ViolationSubject};
use super::history::EntryHistory;
use super::shadow::ShadowState;
use super::{InvariantViolation, all_invariants};
use crate::Applied;
use crate::command::Entry;
use crate::state::State;

/// Checks the invariants of one cell after each entry. Entries must be passed in log order.
pub struct InvariantChecker {
    shadow: ShadowState,
    rules: Vec<Box<dyn Invariant>>,
    recent: EntryHistory,
}

impl InvariantChecker {
    /// Creates a checker that starts from the given state.
    pub fn new(state: &State) -> Self {
        Self {
            shadow: ShadowState::from_state(state),
            rules: all_invariants(Some(state)),
            recent: EntryHistory::default(),
        }
    }

    /// Checks one applied entry.
    ///
    /// # Errors
    /// Returns the first violation, with a description of what was observed.
    pub fn check(
        &mut self,
        state: &State,
        entry: &Entry,
        applied: &Applied,
    ) -> Result<(), InvariantViolation> {
        self.recent.add(state, entry, &applied.events);
        let at = AppliedEntry { state, entry, applied };
        self.for_each_invariant(|rule, known| rule.on_entry_start(known, &at))?;
        self.shadow.now = state.now();
        for event in &applied.events {
            self.for_each_invariant(|rule, known| rule.on_event(known, &at, event))?;
            self.shadow.apply_event(state, event);
        }
        let touched = TouchedRecords::from_events(&applied.events);
        for index in &touched.conversations {
            if let Some(found) = state.conversations.get(index) {
                self.for_each_invariant(|rule, known| {
                    rule.on_conversation_touched(known, &at, found)
                })?;
                self.shadow.track(found);
            }
        }
        self.for_each_invariant(|rule, known| rule.on_entry_end(known, &at, &touched))
    }

    /// Describes the most recent log entries that affected the conversation, agent or other object
    /// that a violation concerns, oldest first, with one string per entry.
    pub fn recent(&self, about: &ViolationSubject) -> Vec<String> {
        self.recent.describe(about)
    }

    fn for_each_invariant(
        &mut self,
        mut check: impl FnMut(&mut dyn Invariant, &ShadowState) -> CheckResult,
    ) -> CheckResult {
        let known = &self.shadow;
        self.rules.iter_mut().try_for_each(|rule| check(rule.as_mut(), known))
    }

    /// Drops tracking data for conversations that are no longer in the state.
    pub fn prune(&mut self, state: &State) {
        self.shadow.prune(state);
        self.rules.iter_mut().for_each(|rule| rule.prune(state));
    }
}
