//! Property test helpers for retried requests.
//!
//! A retry must get the original reply and must not write or count anything again. The
//! `idempotency` module stores the replies.

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::event::Event;
use acd::{Applied, State};
use types::ids::{CellTime, RoutingConfigVersion};

/// A command that has a request ID, with the result of its first execution.
pub(super) struct OriginalRequest {
    pub(super) command: Command,
    applied: Applied,
    now: CellTime,
    config_version: RoutingConfigVersion,
}

impl OriginalRequest {
    /// Records the entry for a later retry. Returns `None` if the command has no request ID or was
    /// refused.
    pub(super) fn from_entry(entry: &Entry, applied: &Applied, state: &State) -> Option<Self> {
        // A pick by the owner records no reply, and neither does a route or a mailed reply.
        if matches!(
            entry.command,
            Command::Pick(_) | Command::Route(_) | Command::Answer(Answer { body: None, .. })
        ) {
            return None;
        }
        let has_id = !matches!(
            entry.command,
            Command::LeaderStarted(_)
                | Command::Tick(_)
                | Command::MatchMore
                | Command::ActivateRoutingConfig(_)
                | Command::CustomerPresence(_)
                | Command::Lease(_)
                | Command::AckOffer(_)
                | Command::ArchivedUpto(_)
        );
        (has_id && applied.reply.is_ok()).then(|| Self {
            command: entry.command.clone(),
            applied: applied.clone(),
            now: state.now(),
            config_version: state.meta().config_version,
        })
    }
}

/// Returns the index of one of the 24 most recent retryable requests, if there are any.
pub(super) fn pick_original(back: u8, originals: &[Option<OriginalRequest>]) -> Option<usize> {
    let known: Vec<usize> = (0..originals.len()).filter(|at| originals[*at].is_some()).collect();
    let back = usize::from(back) % known.len().clamp(1, 24);
    known.len().checked_sub(back + 1).map(|at| known[at])
}

/// Asserts that a retry got the original reply and did not write or count anything.
pub(super) fn check_retry(original: &OriginalRequest, done: &Applied, state: &State) {
    let is_agent_or_queue_command = matches!(
        original.command,
        Command::LogIn(_)
            | Command::LogOut(_)
            | Command::SetStatus(_)
            | Command::SetNextStatus(_)
            | Command::ReassignAgent(_)
            | Command::PauseQueue(_)
            | Command::ResumeQueue(_)
    );
    let unexpired =
        state.now().since_ms(original.now) < acd::command::idempotency::IDEMPOTENCY_TTL_MS;
    // A new routing configuration may have removed the agent or queue, along with its idempotency
    // records.
    if !unexpired
        || (is_agent_or_queue_command && state.meta().config_version != original.config_version)
    {
        return;
    }
    // Retries for an archived conversation are answered from the archive instead.
    if !matches!(done.reply, Err(Refusal::JustArchived { .. })) {
        assert_eq!(done.reply, original.applied.reply, "{:?}", original.command);
    }
    let changed = done
        .events
        .iter()
        .find(|event| matches!(event, Event::ItemAdded { .. } | Event::Counted { .. }));
    assert_eq!(changed, None, "a retry of {:?} changed the state", original.command);
}
