//! Bucket ownership: which customers start conversations in this cell, and which customers and
//! agents can migrate to another.
//!
//! Once a cell knows its buckets, it never opens a conversation for another cell's customer. A
//! stale assignment from the control group never changes a region that was handed over or taken
//! over. The control group assigns buckets to cells, and the `forward` crate routes requests to the
//! right cell.

use std::collections::BTreeMap;
use std::fmt;

use mutants::{Mutant, planted};

use super::floor::CustomerRecord;
use super::state::State;
use crate::control::buckets::{BUCKETS, Bucket};
use crate::ids::{AccountId, AgentId, CellId, CustomerKey, LogIndex, SiteId};
use crate::plan::Pool;

/// The size of a `BucketSet`, in bytes.
pub const SET_BYTES: usize = BUCKETS as usize / 8;

/// A bitmap of the buckets of one region, lowest bucket first.
#[derive(Clone, PartialEq, Eq)]
pub struct BucketSet([u8; SET_BYTES]);

impl BucketSet {
    /// The set of all buckets.
    pub const ALL: Self = Self([u8::MAX; SET_BYTES]);

    /// Creates a set from its bitmap.
    pub fn from_bytes(bytes: [u8; SET_BYTES]) -> Self {
        Self(bytes)
    }

    /// Returns the bitmap.
    pub fn as_bytes(&self) -> &[u8; SET_BYTES] {
        &self.0
    }

    /// Adds a bucket to the set.
    pub fn add(&mut self, bucket: Bucket) {
        let (byte, bit) = place(bucket);
        self.0[byte] |= bit;
    }

    /// Returns true if the set contains `bucket`.
    pub fn holds(&self, bucket: Bucket) -> bool {
        let (byte, bit) = place(bucket);
        self.0[byte] & bit != 0
    }

    /// Returns true if the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|byte| *byte == 0)
    }
}

/// Returns the byte index and bit mask of a bucket. Bucket numbers are always below `BUCKETS`.
fn place(bucket: Bucket) -> (usize, u8) {
    let number = bucket.number();
    (usize::from(number / 8), 1 << (number % 8))
}

impl Default for BucketSet {
    fn default() -> Self {
        Self([0; SET_BYTES])
    }
}

impl fmt::Debug for BucketSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count: u32 = self.0.iter().map(|byte| byte.count_ones()).sum();
        write!(f, "BucketSet({count} buckets)")
    }
}

/// The customer buckets that a cell owns.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HeldBuckets {
    /// The owned buckets of each region.
    pub regions: BTreeMap<SiteId, BucketSet>,
    /// Whether the cell owns all buckets of the regions that are not listed in `regions`.
    pub others: bool,
}

impl HeldBuckets {
    /// Returns true if the cell owns this bucket of `region`, so that its customers start
    /// conversations here.
    pub fn holds(&self, region: &SiteId, bucket: Bucket) -> bool {
        self.regions
            .get(region)
            .map_or(self.others, |set| set.holds(bucket))
    }

    /// Returns true if the cell owns any bucket of `region`.
    pub fn holds_any(&self, region: &SiteId) -> bool {
        let set = self.regions.get(region);
        set.map_or(self.others, |set| !set.is_empty())
    }

    /// Returns true if this already has an assignment for every region that `more` covers.
    pub fn knows(&self, more: &Self) -> bool {
        let mut named = more.regions.keys();
        named.all(|region| self.regions.contains_key(region)) && (self.others || !more.others)
    }

    /// Adds the regions of `more` that have no assignment yet.
    pub(crate) fn add(&mut self, more: &Self) {
        for (region, set) in &more.regions {
            self.regions
                .entry(region.clone())
                .or_insert_with(|| set.clone());
        }
        self.others |= more.others;
    }
}

impl State {
    /// Returns the customer's previous cell if it may have an open conversation for them. Returns
    /// `None` if one is open here.
    pub fn busy_in(&self, account: &AccountId, customer: &CustomerKey) -> Option<CellId> {
        let record = self.customer(account, customer)?;
        record.busy_in.filter(|_| record.open.is_none())
    }

    /// Returns true if a customer's new conversations start in this cell, or if the cell does not
    /// know its buckets yet.
    pub fn begins_here(&self, account: &AccountId, customer: &CustomerKey) -> bool {
        let (Some(held), Some(plan)) = (self.meta.buckets.as_deref(), self.plan()) else {
            return true;
        };
        let bucket = Bucket::of(&plan.tenant, account, customer);
        let known = plan.accounts.get(account);
        known.is_none_or(|known| held.holds(&known.site, bucket))
    }

    /// Filters agents and their placements to those who can move to another cell and have not moved
    /// yet.
    ///
    /// Outsourced agents under one contract move together. Otherwise two cells would each allow the
    /// full contract limit.
    pub fn may_go(&self, agents: &[(AgentId, LogIndex)]) -> Vec<(AgentId, LogIndex)> {
        let at_work = self.contracts_at_work();
        let free = |(name, seat): &&(AgentId, LogIndex)| {
            let sits = self.agent(name).is_some_and(|agent| {
                let has_gone = agent.left_seat >= Some(*seat);
                let is_bound = agent.profile.pool == Pool::Outsourcer;
                let must_stay = is_bound && at_work.contains(&agent.profile.site);
                agent.session.is_none() && !has_gone && !must_stay
            });
            sits && self.load_of(name).count == 0
        };
        agents.iter().filter(free).cloned().collect()
    }

    /// Returns the number of shards of customer records.
    pub fn customer_parts(&self) -> usize {
        self.customers.shard_count()
    }

    /// Returns the customers of a region, in one shard, who have an open conversation or an
    /// idempotency record here or in their previous cell.
    pub fn busy_customers(&self, part: usize, region: &SiteId) -> Vec<(AccountId, CustomerKey)> {
        self.customers_who(part, region, |record| {
            record.open.is_some() || !record.requests.is_empty() || record.busy_in.is_some()
        })
    }

    /// Returns the customers of a region, in one shard, who have an open conversation here. A
    /// customer has an open conversation in at most one cell, even after migrating.
    pub fn open_customers(&self, part: usize, region: &SiteId) -> Vec<(AccountId, CustomerKey)> {
        self.customers_who(part, region, |record| record.open.is_some())
    }

    fn customers_who(
        &self,
        part: usize,
        region: &SiteId,
        are_meant: impl Fn(&CustomerRecord) -> bool,
    ) -> Vec<(AccountId, CustomerKey)> {
        let plan = self.plan();
        let records = self.customers.shard_values(part);
        let meant = records.filter_map(|record| {
            let site = &plan?.accounts.get(&record.account)?.site;
            let is_meant = are_meant(record) && !planted(Mutant::RegionWithoutItsBusy);
            (is_meant && site == region).then(|| (record.account.clone(), record.customer.clone()))
        });
        meant.collect()
    }
}
