//! The set of available agents in a routing class.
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

use super::capacity::FreeKey;
use crate::ids::SiteId;

/// The site whose contract limits an agent, or `None` if the agent is not outsourced.
pub(crate) type Contract = Option<SiteId>;

/// An agent's routing costs for conversations of other cells, one per queue that defines costs.
/// `None` if all agents cost the same.
pub(crate) type Price = Option<Arc<[u64]>>;

/// An available agent's entry in a routing class.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Free {
    /// The agent's rank among the available agents.
    pub(crate) key: FreeKey,
    /// How many more conversations of this class the agent could take, ignoring contract limits.
    pub(crate) room: u32,
    /// The contract that limits the agent.
    pub(crate) contract: Contract,
    /// The agent's routing costs for conversations of other cells.
    pub(crate) price: Price,
}

impl Free {
    /// Returns true if both entries have the same position in the set, so that only their spare
    /// capacity may differ.
    pub(crate) fn stands_as(&self, other: &Self) -> bool {
        self.key.is_same(&other.key) && self.contract == other.contract && self.price == other.price
    }
}

/// The available agents who share one contract, or who have none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct FreeSet {
    /// The agents, in offer order.
    pub(crate) keys: BTreeSet<FreeKey>,
    /// The sum of the agents' spare capacities, ignoring contract limits.
    pub(crate) room: u64,
}

/// All available agents of a routing class, grouped by contract. Empty groups are removed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct FreeAgents {
    sets: BTreeMap<Contract, FreeSet>,
    /// The same agents grouped by routing costs and contract. Only used if costs differ between
    /// agents.
    priced: BTreeMap<(Arc<[u64]>, Contract), BTreeSet<FreeKey>>,
}

impl FreeAgents {
    pub(crate) fn put_in(&mut self, free: Free) {
        if let Some(price) = free.price {
            let same = self.priced.entry((price, free.contract.clone()));
            same.or_default().insert(free.key.clone());
        }
        let set = self.sets.entry(free.contract).or_default();
        set.keys.insert(free.key);
        set.room += u64::from(free.room);
    }

    pub(crate) fn take_out(&mut self, free: &Free) {
        if let Some(price) = &free.price {
            let of = (price.clone(), free.contract.clone());
            if let Some(same) = self.priced.get_mut(&of) {
                same.remove(&free.key);
                if same.is_empty() {
                    self.priced.remove(&of);
                }
            }
        }
        let Some(set) = self.sets.get_mut(&free.contract) else {
            return;
        };
        set.keys.remove(&free.key);
        set.room = set.room.saturating_sub(free.room.into());
        if set.keys.is_empty() {
            self.sets.remove(&free.contract);
        }
    }

    /// Updates the spare capacity of an agent whose position is unchanged.
    pub(crate) fn resize(&mut self, before: &Free, now: &Free) {
        if let Some(set) = self.sets.get_mut(&now.contract) {
            let room = set.room + u64::from(now.room);
            set.room = room.saturating_sub(before.room.into());
        }
    }

    /// Returns each group with its contract.
    pub(crate) fn sets(&self) -> impl Iterator<Item = (&Contract, &FreeSet)> {
        self.sets.iter()
    }

    /// Returns the groups that may take more work, given the sites in `full` that have reached
    /// their contract limit.
    pub(crate) fn open(&self, full: &BTreeSet<SiteId>) -> impl Iterator<Item = &FreeSet> {
        let open = self.sets.iter();
        let open = open.filter(move |(contract, _)| !is_full(contract, full));
        open.map(|(_, set)| set)
    }

    /// Returns the groups that are blocked by a contract limit.
    pub(crate) fn kept(&self, full: &BTreeSet<SiteId>) -> impl Iterator<Item = &FreeSet> {
        let kept = self.sets.iter();
        let kept = kept.filter(move |(contract, _)| is_full(contract, full));
        kept.map(|(_, set)| set)
    }

    /// Returns the agents who may take more work, grouped by routing costs.
    pub(crate) fn by_price(
        &self,
        full: &BTreeSet<SiteId>,
    ) -> impl Iterator<Item = (&[u64], &BTreeSet<FreeKey>)> {
        let priced = self.priced.iter();
        let open = priced.filter(move |((_, contract), _)| !is_full(contract, full));
        open.map(|((price, _), keys)| (&**price, keys))
    }

    /// Returns true if any outsourced agent of `site` is in the set.
    pub(crate) fn has_outsourcers(&self, site: &SiteId) -> bool {
        let mut contracts = self.sets.keys();
        contracts.any(|contract| contract.as_ref() == Some(site))
    }

    /// Returns the agents who may take more work, in offer order.
    pub(crate) fn in_order<'f>(&'f self, full: &BTreeSet<SiteId>) -> InOrder<'f> {
        let mut sets = self.open(full).map(|set| set.keys.iter().peekable());
        InOrder {
            first: sets.next(),
            others: sets.collect(),
        }
    }
}

/// Returns true if a contract's site is in `full`, the set of sites that have reached their limit.
pub(crate) fn is_full(contract: &Contract, full: &BTreeSet<SiteId>) -> bool {
    contract.as_ref().is_some_and(|site| full.contains(site))
}

type Keys<'f> = Peekable<btree_set::Iter<'f, FreeKey>>;

/// Merges several groups of agents in offer order. There is one group per site with outsourced
/// agents and one for all other agents, which is usually the only one.
#[derive(Clone)]
pub(crate) struct InOrder<'f> {
    first: Option<Keys<'f>>,
    others: Vec<Keys<'f>>,
}

impl<'f> Iterator for InOrder<'f> {
    type Item = &'f FreeKey;

    fn next(&mut self) -> Option<&'f FreeKey> {
        if self.others.is_empty() {
            return self.first.as_mut()?.next();
        }
        let mut next: Option<(&'f FreeKey, &mut Keys<'f>)> = None;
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
