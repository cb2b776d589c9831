//! Invariant: across all cells, a customer has at most one open conversation per channel account
//! and thread, and an agent has at most one session.

use std::collections::BTreeMap;

use acd::invariants::ViolationSubject;
use acd::state::State;

use crate::invariants::CheckFailure;

/// The name of this invariant in violation reports.
pub const RULE: &str = "each customer and agent is in one cell";

/// Checks the states of all cells. The states must be causally consistent: none may lack an entry
/// that another has reacted to.
///
/// # Errors
/// Fails with the customer's second conversation, or with the agent that is in two cells.
pub fn check<'s>(
    cells: impl Iterator<Item = &'s State>,
) -> Result<(), (ViolationSubject, CheckFailure)> {
    let (mut customers, mut agents) = (BTreeMap::new(), BTreeMap::new());
    for state in cells {
        let cell = state.meta().cell;
        let open = state.conversations().filter(|found| !found.phase.is_over());
        for found in open {
            let thread = (&found.account, &found.customer, &found.thread);
            let earlier = customers.insert(thread, found.id);
            if let Some(earlier) = earlier.filter(|earlier| earlier.cell != cell) {
                let detail =
                    format!("one customer has two open conversations: {earlier} and {}", found.id);
                return Err((found.id.into(), (RULE, detail)));
            }
        }
        for agent in state.agents().filter(|agent| agent.session.is_some()) {
            if let Some(earlier) = agents.insert(&agent.name, cell) {
                let detail = format!("{} is logged in at cells {earlier} and {cell}", agent.name);
                return Err(((&agent.name).into(), (RULE, detail)));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use acd::Cell;
    use acd::command::Command;

    use super::*;
    use crate::invariants::fixtures::{cell, log_in, open};

    /// Returns the conversation or agent that is reported as being in both cells, if any.
    fn find_duplicate(one: Vec<Command>, other: Vec<Command>) -> Option<String> {
        let cells = [cell(1, one), cell(2, other)];
        let found = check(cells.iter().map(Cell::state)).err()?;
        assert_eq!(found.1.0, RULE);
        Some(found.0.to_string())
    }

    #[test]
    fn detects_customer_or_agent_in_two_cells() {
        let apart = (vec![open("ann"), log_in("grace-miller")], vec![open("joe")]);
        assert_eq!(find_duplicate(apart.0, apart.1), None);
        let second = find_duplicate(vec![open("ann")], vec![open("ann")]).unwrap();
        assert!(second.starts_with("conversation c2-"), "{second}");
        let twice = || vec![log_in("grace-miller")];
        let agent = find_duplicate(twice(), twice());
        assert_eq!(agent.as_deref(), Some("agent grace-miller"));
    }
}
