//! Invariant: the list that a cell would send in a handover of a site's customers names every
//! thread of that site that has an open conversation in the cell.
//!
//! Otherwise the next cell could open a second conversation for the thread. `single_cell` would
//! reveal that only if a site joined late and such a customer returned after the handover. This
//! check needs no handover, and so it does not cover the delivery of the list.

use std::collections::BTreeMap;

use acd::command::CustomerThread;
use acd::invariants::ViolationSubject;
use acd::state::State;
use types::ids::SiteId;

use crate::invariants::CheckFailure;

/// The name of this invariant in violation reports.
pub const RULE: &str = "a handover lists every customer with an open conversation";

/// Checks the state of one cell.
///
/// # Errors
/// Fails with an open conversation whose thread is not listed.
pub fn check(state: &State) -> Result<(), (ViolationSubject, CheckFailure)> {
    check_lists(state, |site| {
        let shards = 0..state.customer_shard_count();
        shards.flat_map(|shard| state.active_customers(shard, site)).collect()
    })
}

/// Compares the open conversations in `state` with the list that `list_of` returns for their site.
fn check_lists(
    state: &State,
    list_of: impl Fn(&SiteId) -> Vec<CustomerThread>,
) -> Result<(), (ViolationSubject, CheckFailure)> {
    let Some(config) = state.routing_config() else {
        return Ok(());
    };
    let mut lists: BTreeMap<&SiteId, Vec<CustomerThread>> = BTreeMap::new();
    for found in state.conversations().filter(|found| !found.phase.is_over()) {
        // A channel account that was removed from the configuration belongs to no site.
        let Some(account) = config.channel_accounts.get(&found.account) else {
            continue;
        };
        let site = &account.site;
        let thread = CustomerThread {
            account: found.account.clone(),
            customer: found.customer.clone(),
            thread: found.thread.clone(),
        };
        let list = lists.entry(site).or_insert_with(|| list_of(site));
        if !list.contains(&thread) {
            let detail = format!("it is open, but a handover of {site} would omit its customer");
            return Err((found.id.into(), (RULE, detail)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{cell, open};

    #[test]
    fn detects_open_conversation_missing_from_the_list() {
        let serving = cell(1, vec![open("ann")]);
        assert_eq!(check(serving.state()), Ok(()));
        let (subject, (rule, _)) = check_lists(serving.state(), |_| Vec::new()).unwrap_err();
        assert_eq!(rule, RULE);
        assert!(subject.to_string().starts_with("conversation c1-"), "{subject}");
    }
}
