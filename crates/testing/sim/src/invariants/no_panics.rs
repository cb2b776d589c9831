//! Invariant: no code panics, and no command fails inside the state machine.
//!
//! The server survives both: it restarts a task that panics, and stops offering a conversation
//! whose command fails until a supervisor releases it. Clients may not notice, but either event is
//! a bug.

use acd::event::{Alarm, Event};

use super::{CheckFailure, CheckResult};

/// The name of this invariant in violation reports.
pub const RULE: &str = "no panics or failed commands";

/// Builds the failure for a panic with the given message.
#[must_use]
pub fn panicked(message: &str) -> CheckFailure {
    (RULE, format!("panic: {message}"))
}

/// Checks the events emitted by one entry.
///
/// # Errors
/// Fails if they show that the command failed inside the state machine.
pub fn check(events: &[Event]) -> CheckResult {
    let failure = events.iter().find_map(|event| match event {
        Event::Quarantined { conversation, .. } => Some(format!(
            "the command failed in the state machine and conversation {conversation} was quarantined"
        )),
        Event::Alarm(Alarm::Defect { .. }) => Some("the command failed in the state machine".to_owned()),
        _ => None,
    });
    failure.map_or(Ok(()), |detail| Err((RULE, detail)))
}

#[cfg(test)]
mod tests {
    use types::ids::{CellId, ConversationId, LogIndex};

    use super::*;

    #[test]
    fn detects_failed_command_with_or_without_conversation() {
        let index = LogIndex(7);
        let conversation = ConversationId { cell: CellId(1), index };
        let unstable = Event::Alarm(Alarm::LeaderUnstable { starts: 9 });
        assert_eq!(check(&[unstable]), Ok(()));
        for event in
            [Event::Quarantined { conversation, index }, Event::Alarm(Alarm::Defect { index })]
        {
            assert_eq!(check(&[event]).unwrap_err().0, RULE);
        }
    }
}
