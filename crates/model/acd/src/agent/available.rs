//! The set of available agents in a routing class (a group of conversations with identical routing
//! requirements).
//!
//! Outsourced agents are grouped by the site whose contract limits them. Reaching or dropping below
//! a limit therefore moves no agents; readers simply skip that site's group. Finding the cheapest
//! agent takes time proportional to the number of distinct costs, not the number of agents.
//!
//! See `contracts` for the contract counts and `indexes` for class membership. The routing
//! configuration defines the costs.

use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::iter::Peekable;
use std::sync::Arc;

use types::ids::SiteId;

use super::capacity::AgentRank;

/// The site whose outsourcing contract caps an agent's work, or `None` if the agent is not
/// outsourced.
pub(crate) type Contract = Option<SiteId>;

/// The configured penalties, in milliseconds of waiting, for giving this agent a conversation of
/// another cell, one per queue that defines such costs. `None` if all agents cost the same.
pub(crate) type AgentCosts = Option<Arc<[u64]>>;

/// An available agent's entry in a routing class (a group of conversations with identical routing
/// requirements).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AvailableAgent {
    /// The agent's rank among the available agents.
    pub(crate) key: AgentRank,
    /// How many more conversations of this routing class the agent could take, ignoring the limits
    /// of outsourcing contracts.
    pub(crate) spare_capacity: u32,
    /// The outsourcing contract that caps the agent's work, if any.
    pub(crate) contract: Contract,
    /// The configured penalties, in milliseconds of waiting, for giving this agent a conversation
    /// of another cell.
    pub(crate) costs: AgentCosts,
}

impl AvailableAgent {
    /// Returns true if both entries have the same position in the set, so that only their spare
    /// capacity may differ.
    pub(crate) fn has_same_position(&self, other: &Self) -> bool {
        self.key.is_identical(&other.key)
            && self.contract == other.contract
            && self.costs == other.costs
    }
}

/// The available agents who share one outsourcing contract, or who have none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ContractGroup {
    /// The agents, in the order in which they get offers.
    pub(crate) keys: BTreeSet<AgentRank>,
    /// How many more conversations these agents could take in total, ignoring the limits of
    /// outsourcing contracts.
    pub(crate) spare_capacity: u64,
}

/// All available agents of a routing class (conversations with identical routing requirements),
/// grouped by outsourcing contract. Empty groups are removed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct AvailableAgents {
    sets: BTreeMap<Contract, ContractGroup>,
    /// The same agents, grouped by their penalty for serving other cells (routing costs) and by
    /// outsourcing contract. Only used if costs differ between agents.
    by_costs: BTreeMap<(Arc<[u64]>, Contract), BTreeSet<AgentRank>>,
}

impl AvailableAgents {
    pub(crate) fn insert(&mut self, free: AvailableAgent) {
        if let Some(costs) = free.costs {
            let same = self.by_costs.entry((costs, free.contract.clone()));
            same.or_default().insert(free.key.clone());
        }
        let set = self.sets.entry(free.contract).or_default();
        set.keys.insert(free.key);
        set.spare_capacity += u64::from(free.spare_capacity);
    }

    pub(crate) fn remove(&mut self, free: &AvailableAgent) {
        if let Some(costs) = &free.costs {
            let group_key = (costs.clone(), free.contract.clone());
            if let Some(same) = self.by_costs.get_mut(&group_key) {
                same.remove(&free.key);
                if same.is_empty() {
                    self.by_costs.remove(&group_key);
                }
            }
        }
        let Some(set) = self.sets.get_mut(&free.contract) else {
            return;
        };
        set.keys.remove(&free.key);
        set.spare_capacity = set.spare_capacity.saturating_sub(free.spare_capacity.into());
        if set.keys.is_empty() {
            self.sets.remove(&free.contract);
        }
    }

    /// Updates the spare capacity of an agent whose position is unchanged.
    pub(crate) fn update_spare_capacity(&mut self, before: &AvailableAgent, now: &AvailableAgent) {
        if let Some(set) = self.sets.get_mut(&now.contract) {
            let spare_capacity = set.spare_capacity + u64::from(now.spare_capacity);
            set.spare_capacity = spare_capacity.saturating_sub(before.spare_capacity.into());
        }
    }

    /// Returns each group of agents with the outsourcing contract that they share.
    pub(crate) fn sets(&self) -> impl Iterator<Item = (&Contract, &ContractGroup)> {
        self.sets.iter()
    }

    /// Returns the groups of agents who may take more work, given the sites in `full` that have
    /// reached their outsourcing contract's limit.
    pub(crate) fn unblocked(
        &self,
        full: &BTreeSet<SiteId>,
    ) -> impl Iterator<Item = &ContractGroup> {
        let unblocked = self.sets.iter();
        let unblocked = unblocked.filter(move |(contract, _)| !is_full(contract, full));
        unblocked.map(|(_, set)| set)
    }

    /// Returns the groups of agents who can take no more work because their outsourcing contract's
    /// limit is reached.
    pub(crate) fn blocked(&self, full: &BTreeSet<SiteId>) -> impl Iterator<Item = &ContractGroup> {
        let blocked = self.sets.iter();
        let blocked = blocked.filter(move |(contract, _)| is_full(contract, full));
        blocked.map(|(_, set)| set)
    }

    /// Returns the agents who may take more work, grouped by their configured penalty for serving
    /// other cells (routing costs).
    pub(crate) fn grouped_by_costs(
        &self,
        full: &BTreeSet<SiteId>,
    ) -> impl Iterator<Item = (&[u64], &BTreeSet<AgentRank>)> {
        let priced = self.by_costs.iter();
        let unblocked = priced.filter(move |((_, contract), _)| !is_full(contract, full));
        unblocked.map(|((costs, _), keys)| (&**costs, keys))
    }

    /// Returns true if any outsourced agent of `site` is in the set.
    pub(crate) fn has_outsourcers(&self, site: &SiteId) -> bool {
        let mut contracts = self.sets.keys();
        contracts.any(|contract| contract.as_ref() == Some(site))
    }

    /// Returns the agents who may take more work, in offer order.
    pub(crate) fn in_order<'f>(&'f self, full: &BTreeSet<SiteId>) -> MergedRanks<'f> {
        let mut sets = self.unblocked(full).map(|set| set.keys.iter().peekable());
        MergedRanks { first: sets.next(), others: sets.collect() }
    }
}

/// Returns true if an outsourcing contract's site is in `full`, the set of sites that have reached
/// their contract's conversation limit.
pub(crate) fn is_full(contract: &Contract, full: &BTreeSet<SiteId>) -> bool {
    contract.as_ref().is_some_and(|site| full.contains(site))
}

type Keys<'f> = Peekable<btree_set::Iter<'f, AgentRank>>;

/// Merges several groups of agents in offer order. There is one group per site with outsourced
/// agents and one for all other agents, which is usually the only one.
#[derive(Clone)]
pub(crate) struct MergedRanks<'f> {
    first: Option<Keys<'f>>,
    others: Vec<Keys<'f>>,
}

impl<'f> Iterator for MergedRanks<'f> {
    type Item = &'f AgentRank;

    fn next(&mut self) -> Option<&'f AgentRank> {
        if self.others.is_empty() {
            return self.first.as_mut()?.next();
        }
        let mut next: Option<(&'f AgentRank, &mut Keys<'f>)> = None;
        for keys in self.first.iter_mut().chain(self.others.iter_mut()) {
            let Some(head) = keys.peek().copied() else {
                continue;
            };
            if next.as_ref().is_none_or(|(best, _)| head < *best) {
                next = Some((head, keys));
            }
        }
        next?.1.next()
    }
}

#[cfg(test)]
mod tests {
    use super::AvailableAgent;
    use crate::Cell;
    use crate::agent::capacity::AgentRank;
    use crate::command::reply::CommandResult;
    use crate::command::{Command, Entry};
    use crate::matching::routing_classes::ClassKey;
    use crate::testing::*;
    use types::ids::{CellTime, LogIndex};

    #[test]
    fn corrupt_available_agent_index_quarantines_candidate_without_taking_capacity() {
        let mut acd = TestAcd::new();
        acd.log_in("ana");
        acd.not_ready("ana");
        let id = acd.open("a");
        let mut state = acd.state().clone();
        let view = state.agent_view(&agent("ana")).unwrap();
        let key = AgentRank::new(
            &ClassKey::without_rules(&queue("sales"), &channel("web")),
            view.agent,
            &view.load,
        );
        let free = AvailableAgent { key, spare_capacity: 1, contract: None, costs: None };
        let classes: Vec<_> = state.indexes.classes.iter().map(|(class, _)| class).collect();
        for class in classes {
            let classes = &mut state.indexes.classes;
            classes.add_agent(class, &agent("ana"), Some(free.clone()));
        }
        acd.cell = Cell::from_state(state);
        let entry =
            Entry { at: CellTime(acd.now_ms), wall_ms: 0, command: Command::MatchMore, txn: None };
        let applied = acd.cell.apply(LogIndex(acd.index + 1), &entry);
        assert_eq!(applied.reply, Ok(CommandResult::Nothing));
        assert!(acd.conversation(id).quarantined.is_some());
        assert_eq!((acd.offered_to(id), acd.used_units("ana")), (None, 0));
    }
}
