//! Bucket ownership: which customers start conversations in this cell, and which customers and
//! agents can migrate to another.
//!
//! Once a cell knows its buckets, it never opens a conversation for another cell's customer. A
//! stale assignment from the control group never changes a region that was migrated or taken over.
//! The control group assigns buckets to cells, and `cluster::forward` routes requests to the right
//! cell.

use mutants::mutant;
use types::buckets::Bucket;
use types::ids::{AccountId, AgentId, CellId, CustomerKey, LogIndex, SiteId};
use types::routing_config::Pool;

use super::queue_stats::CustomerRecord;
use super::{CustomerRecordKey, State};
use crate::command::CustomerThread;

impl State {
    /// Returns the cell that served the customer before a migration, if it may still have an open
    /// conversation in this thread. Returns `None` if one is open here.
    pub fn previous_cell_of(&self, thread: &CustomerThread) -> Option<CellId> {
        let record = self.customers.get(&CustomerRecordKey::named(thread))?;
        record.previous_cell.filter(|_| record.open.is_none())
    }

    /// Returns true if a customer's new conversations start in this cell, or if the cell has not
    /// yet been told which customer hash buckets it owns.
    pub fn is_home_cell_of(&self, account: &AccountId, customer: &CustomerKey) -> bool {
        let (Some(held), Some(config)) = (self.meta.buckets.as_deref(), self.routing_config())
        else {
            return true;
        };
        let bucket = Bucket::for_customer(&config.tenant, account, customer);
        let known = config.channel_accounts.get(account);
        known.is_none_or(|known| held.owns(&known.site, bucket))
    }

    /// Filters agents, each given with the control group log index that assigned them here, to
    /// those who can move to another cell and have not moved yet.
    ///
    /// Outsourced agents under one contract move together. Otherwise two cells would each allow the
    /// full contract limit.
    pub fn movable_agents(&self, agents: &[(AgentId, LogIndex)]) -> Vec<(AgentId, LogIndex)> {
        let active_calls = self.contracts_in_use();
        let free = |(name, placement): &&(AgentId, LogIndex)| {
            let is_movable = self.agent(name).is_some_and(|agent| {
                let has_gone = agent.departed_placement >= Some(*placement);
                let needs_shift_check = agent.profile.pool == Pool::Outsourcer;
                let must_stay = needs_shift_check && active_calls.contains(&agent.profile.site);
                agent.session.is_none() && !has_gone && !must_stay
            });
            is_movable && self.load_of(name).count == 0
        };
        agents.iter().filter(free).cloned().collect()
    }

    /// Returns the number of shards of customer records.
    pub fn customer_shard_count(&self) -> usize {
        self.customers.shard_count()
    }

    /// Returns the threads of one site's channel accounts (`region`), in one shard of the
    /// customer map, that have an open conversation or an idempotency record here or in their
    /// previous cell.
    pub fn active_customers(&self, shard: usize, region: &SiteId) -> Vec<CustomerThread> {
        self.filter_customers(shard, region, |record| {
            record.open.is_some() || !record.requests.is_empty() || record.previous_cell.is_some()
        })
    }

    /// Returns the threads of one site's channel accounts (`region`), in one shard of the
    /// customer map, that have an open conversation here. A thread has an open conversation in at
    /// most one cell, even after migrating.
    pub fn open_customers(&self, shard: usize, region: &SiteId) -> Vec<CustomerThread> {
        self.filter_customers(shard, region, |record| record.open.is_some())
    }

    fn filter_customers(
        &self,
        shard: usize,
        region: &SiteId,
        predicate: impl Fn(&CustomerRecord) -> bool,
    ) -> Vec<CustomerThread> {
        let config = self.routing_config();
        let records = self.customers.shard_values(shard);
        let matching = records.filter_map(|record| {
            let site = &config?.channel_accounts.get(&record.account)?.site;
            let selected = predicate(record) && !mutant!(RegionWithoutItsBusy);
            (selected && site == region).then(|| CustomerThread {
                account: record.account.clone(),
                customer: record.customer.clone(),
                thread: record.thread.clone(),
            })
        });
        matching.collect()
    }
}
