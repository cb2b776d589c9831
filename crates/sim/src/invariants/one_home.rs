//! Nobody is in two cells: a customer has one open conversation on an account, and an agent one login.

use std::collections::BTreeMap;

use domain::cell::invariants::About;
use domain::cell::state::State;

use super::Breach;

/// The rule's name.
pub const RULE: &str = "nobody is in two cells";

/// The states of all cells, none older than what another one has answered to since.
///
/// # Errors
/// Names the later conversation of a customer, or the agent, who is in two of them.
pub fn check<'s>(cells: impl Iterator<Item = &'s State>) -> Result<(), (About, Breach)> {
    let (mut customers, mut agents) = (BTreeMap::new(), BTreeMap::new());
    for state in cells {
        let cell = state.meta().cell;
        let open = state.conversations().filter(|found| !found.phase.is_over());
        for found in open {
            let earlier = customers.insert((&found.account, &found.customer), found.id);
            if let Some(earlier) = earlier.filter(|earlier| earlier.cell != cell) {
                let seen = format!("one customer has {earlier} and {} open", found.id);
                return Err((found.id.into(), (RULE, seen)));
            }
        }
        for agent in state.agents().filter(|agent| agent.session.is_some()) {
            if let Some(earlier) = agents.insert(&agent.name, cell) {
                let seen = format!("{} is logged in at cells {earlier} and {cell}", agent.name);
                return Err(((&agent.name).into(), (RULE, seen)));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use domain::cell::Cell;
    use domain::cell::command::Command;

    use super::super::made::{cell, log_in, open};
    use super::*;

    /// Who is found to be in two cells.
    fn judged(one: Vec<Command>, other: Vec<Command>) -> Option<String> {
        let cells = [cell(1, one), cell(2, other)];
        let found = check(cells.iter().map(Cell::state)).err()?;
        assert_eq!(found.1.0, RULE);
        Some(found.0.to_string())
    }

    #[test]
    fn a_customer_or_an_agent_in_two_cells_is_found() {
        let apart = (vec![open("ann"), log_in("grace-miller")], vec![open("joe")]);
        assert_eq!(judged(apart.0, apart.1), None);
        let second = judged(vec![open("ann")], vec![open("ann")]).unwrap();
        assert!(second.starts_with("conversation c2-"), "{second}");
        let twice = || vec![log_in("grace-miller")];
        let agent = judged(twice(), twice());
        assert_eq!(agent.as_deref(), Some("agent grace-miller"));
    }
}
