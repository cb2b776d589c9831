//! Property test helpers for retried requests.
//!
//! A retry must get the original reply and must not write or count anything again. The
//! `idempotency` module stores the replies.

use crate::cell::command::*;
use crate::cell::event::Event;
use crate::cell::refusal::Refusal;
use crate::cell::{Applied, State};
use crate::ids::{CellTime, PlanVersion};

/// A command that has a request ID, with the result of its first execution.
pub(super) struct First {
    pub(super) command: Command,
    applied: Applied,
    now: CellTime,
    plan: PlanVersion,
}

impl First {
    /// Records the entry for a later retry. Returns `None` if the command has no request ID or was
    /// refused.
    pub(super) fn of(entry: &Entry, applied: &Applied, state: &State) -> Option<Self> {
        let has_id = !matches!(
            entry.command,
            Command::LeaderStarted(_)
                | Command::Tick(_)
                | Command::MatchMore
                | Command::AdoptPlan(_)
                | Command::CustomerPresence(_)
                | Command::Lease(_)
                | Command::OfferShown(_)
                | Command::ArchivedUpto(_)
        );
        (has_id && applied.reply.is_ok()).then(|| Self {
            command: entry.command.clone(),
            applied: applied.clone(),
            now: state.now(),
            plan: state.meta().plan,
        })
    }
}

/// Returns the index of one of the 24 most recent retryable requests, if there are any.
pub(super) fn pick_first(back: u8, firsts: &[Option<First>]) -> Option<usize> {
    let known: Vec<usize> = (0..firsts.len())
        .filter(|at| firsts[*at].is_some())
        .collect();
    let back = usize::from(back) % known.len().clamp(1, 24);
    known.len().checked_sub(back + 1).map(|at| known[at])
}

/// Asserts that a retry got the original reply and did not write or count anything.
pub(super) fn check_copy(first: &First, done: &Applied, state: &State) {
    let of_agent = matches!(
        first.command,
        Command::LogIn(_)
            | Command::LogOut(_)
            | Command::SetIntent(_)
            | Command::SetNextStatus(_)
            | Command::SetGroup(_)
            | Command::PauseQueue(_)
            | Command::ResumeQueue(_)
    );
    let young = state.now().since_ms(first.now) < crate::cell::requests::REQUEST_KEPT_MS;
    // A new routing configuration may have removed the agent or queue, along with its idempotency
    // records.
    if !young || (of_agent && state.meta().plan != first.plan) {
        return;
    }
    // Retries for an archived conversation are answered from the archive instead.
    if !matches!(done.reply, Err(Refusal::LookAgain { .. })) {
        assert_eq!(done.reply, first.applied.reply, "{:?}", first.command);
    }
    let changed = done
        .events
        .iter()
        .find(|event| matches!(event, Event::ItemAdded { .. } | Event::Counted { .. }));
    assert_eq!(changed, None, "a retry of {:?} changed the state", first.command);
}
