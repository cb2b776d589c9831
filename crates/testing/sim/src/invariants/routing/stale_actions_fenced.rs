//! Invariant: actions from a conversation's previous agent are rejected. They carry a stale owner
//! epoch, the fencing token that increases whenever the conversation changes hands.

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "actions of a previous owner are fenced";

/// The outcome of an agent's action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ActionOutcome {
    /// The action succeeded.
    Done,
    /// The action is not known to have succeeded.
    NotDone,
}

/// Checks an action that `agent` sent with the fencing token `epoch` when the conversation's token
/// was known to be `current`.
///
/// # Errors
/// Fails if the action succeeded with a stale token.
pub fn check(agent: &str, epoch: u64, current: u64, outcome: ActionOutcome) -> CheckResult {
    if outcome == ActionOutcome::Done && epoch < current {
        return Err((RULE, format!("an action by {agent} succeeded with stale epoch {epoch}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_successful_stale_action() {
        assert_eq!(check("ana", 3, 3, ActionOutcome::Done), Ok(()));
        assert_eq!(check("ana", 2, 3, ActionOutcome::NotDone), Ok(()));
        let (rule, _) = check("ana", 2, 3, ActionOutcome::Done).unwrap_err();
        assert_eq!(rule, RULE);
    }
}
