//! Buckets: the hash partitioning that determines in which cell a customer's conversations are
//! created.
//!
//! Invariant: every edge at every site maps the same customer to the same cell. `home` decides when
//! a region's buckets move, and the ACD's `TakeRegion` command moves them.

use std::collections::BTreeMap;

use super::idempotency::Fingerprint;
use crate::cell::bucket_ownership::{BucketSet, OwnedBuckets};
use crate::ids::{AccountId, CellId, CustomerKey, SiteId, TenantId};

/// The number of buckets per region. It must never change, because that would remap every customer.
pub const BUCKETS: u16 = 1_024;

/// A bucket within a region. Its number is less than `BUCKETS`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bucket(u16);

impl Bucket {
    /// Returns the bucket of a customer on a channel account.
    pub fn for_customer(tenant: &TenantId, account: &AccountId, customer: &CustomerKey) -> Self {
        let hash = Fingerprint::default()
            .text(tenant.as_str())
            .text(account.as_str())
            .text(customer.as_str());
        let bucket = hash.finish() % u64::from(BUCKETS);
        Self(u16::try_from(bucket).unwrap_or(0))
    }

    /// Returns the bucket with this number, or `None` if the number is out of range.
    pub fn from_number(number: u16) -> Option<Self> {
        (number < BUCKETS).then_some(Self(number))
    }

    /// Returns the bucket's number.
    pub fn number(self) -> u16 {
        self.0
    }
}

/// Maps each bucket of each region to the cell that owns it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BucketMap {
    /// The default cell, which owns every region that `regions` does not list. Initially the first
    /// cell that was created.
    pub default_cell: Option<CellId>,
    /// For each region, the owning cell of each of its `BUCKETS` buckets, indexed by bucket number.
    pub regions: BTreeMap<SiteId, Vec<CellId>>,
}

impl BucketMap {
    /// Returns the cell that owns a bucket, or `None` if no cell exists yet.
    pub fn cell_of(&self, region: &SiteId, bucket: Bucket) -> Option<CellId> {
        let named = self
            .regions
            .get(region)
            .and_then(|cells| cells.get(usize::from(bucket.0)));
        named.copied().or(self.default_cell)
    }

    /// Returns the cell that owns a region: its customers' conversations start there and its agents
    /// belong there. All buckets of a region move together.
    pub fn cell_of_region(&self, region: &SiteId) -> Option<CellId> {
        self.cell_of(region, Bucket(0))
    }

    /// Returns the buckets that `cell` owns in each region, and whether it is the default cell for
    /// unlisted regions.
    pub fn held_by(&self, cell: CellId) -> OwnedBuckets {
        let mut held = OwnedBuckets {
            regions: BTreeMap::new(),
            owns_unlisted_regions: self.default_cell == Some(cell),
        };
        for (region, cells) in &self.regions {
            let mut set = BucketSet::default();
            let own = (0..BUCKETS)
                .zip(cells)
                .filter(|(_, holder)| **holder == cell);
            own.for_each(|(number, _)| set.add(Bucket(number)));
            held.regions.insert(region.clone(), set);
        }
        held
    }

    /// Assigns all buckets of a new region to the default cell. Does nothing if the region is
    /// already listed or no cell exists.
    pub(super) fn add_region(&mut self, region: &SiteId) {
        if let Some(first) = self.default_cell
            && !self.regions.contains_key(region)
        {
            self.regions
                .insert(region.clone(), vec![first; usize::from(BUCKETS)]);
        }
    }

    /// Assigns all buckets of a region to `cell`. Call this only after the cell has taken over the
    /// region, or before any customer was served.
    pub(super) fn assign_region(&mut self, region: &SiteId, cell: CellId) {
        self.regions
            .insert(region.clone(), vec![cell; usize::from(BUCKETS)]);
    }

    /// Makes `cell` the default cell and assigns it all buckets of `regions`.
    pub(super) fn initialize<'a>(&mut self, cell: CellId, regions: impl Iterator<Item = &'a SiteId>) {
        self.default_cell = Some(cell);
        for region in regions {
            self.add_region(region);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn customer_bucket_is_stable() {
        let bucket = |account, customer| {
            let tenant = TenantId::new("default").expect("well formed");
            let account = AccountId::new(account).expect("well formed");
            Bucket::for_customer(
                &tenant,
                &account,
                &CustomerKey::new(customer).expect("well formed"),
            )
            .number()
        };
        // Golden values: if they change, customers are routed to cells that do not have their
        // conversations.
        assert_eq!(
            [
                bucket("web-cn", "ming"),
                bucket("web-cn", "li"),
                bucket("web-us", "ming")
            ],
            [208, 80, 189]
        );
    }
}
