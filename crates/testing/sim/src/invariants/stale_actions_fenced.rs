//! Invariant: the owner epoch fences actions from a conversation's previous owner.

use super::CheckResult;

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

/// Checks an action that `agent` sent with `epoch` when the owner epoch was known to be `current`.
///
/// # Errors
/// Fails if the action succeeded with a stale epoch.
pub fn check(agent: &str, (epoch, current): (u64, u64), outcome: ActionOutcome) -> CheckResult {
    match outcome == ActionOutcome::Done && epoch < current {
        false => Ok(()),
        true => Err((
            RULE,
            format!("an action by {agent} succeeded with stale epoch {epoch}"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_successful_stale_action() {
        assert_eq!(check("ana", (3, 3), ActionOutcome::Done), Ok(()));
        assert_eq!(check("ana", (2, 3), ActionOutcome::NotDone), Ok(()));
        let (rule, _) = check("ana", (2, 3), ActionOutcome::Done).unwrap_err();
        assert_eq!(rule, RULE);
    }
}
