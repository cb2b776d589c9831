//! Checks a cell's invariants incrementally after each log entry.
//!
//! The cost of checking an entry depends on what it affected, not on the size of the state. The
//! first violation is reported. Each invariant has its own file, and `check_invariants` checks a
//! full state.

use super::frame::{About, At, Found, Invariant, Touched};
use super::known::Known;
use super::recent::Recent;
use super::{Violation, all};
use crate::cell::Applied;
use crate::cell::command::Entry;
use crate::cell::state::State;

/// Checks the invariants of one cell after each entry. Entries must be passed in log order.
pub struct Watch {
    known: Known,
    rules: Vec<Box<dyn Invariant>>,
    recent: Recent,
}

impl Watch {
    /// Creates a checker that starts from the given state.
    pub fn begin(state: &State) -> Self {
        Self {
            known: Known::of(state),
            rules: all(Some(state)),
            recent: Recent::default(),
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
    ) -> Result<(), Violation> {
        self.recent.add(state, entry, &applied.events);
        let at = At {
            state,
            entry,
            applied,
        };
        self.each(|rule, known| rule.begins(known, &at))?;
        self.known.now = state.now();
        for event in &applied.events {
            self.each(|rule, known| rule.event(known, &at, event))?;
            self.known.follow(state, event);
        }
        let touched = Touched::by(&applied.events);
        for index in &touched.conversations {
            if let Some(found) = state.conversations.get(index) {
                self.each(|rule, known| rule.touched(known, &at, found))?;
                self.known.put(found);
            }
        }
        self.each(|rule, known| rule.ends(known, &at, &touched))
    }

    /// Describes the most recent entries that affected a subject, oldest first, with one string per
    /// entry.
    pub fn recent(&self, about: &About) -> Vec<String> {
        self.recent.of(about)
    }

    fn each(&mut self, mut ask: impl FnMut(&mut dyn Invariant, &Known) -> Found) -> Found {
        let known = &self.known;
        self.rules
            .iter_mut()
            .try_for_each(|rule| ask(rule.as_mut(), known))
    }

    /// Drops tracking data for conversations that are no longer in the state.
    pub fn prune(&mut self, state: &State) {
        self.known.prune(state);
        self.rules.iter_mut().for_each(|rule| rule.prune(state));
    }
}
