//! Buckets: the hash partitions of a region, which is the set of customers of one site's channel
//! accounts.
//!
//! Every node maps a customer to the same bucket. The topology assigns buckets to cells, and a cell
//! opens conversations only for the buckets that it owns.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Serialize, Serializer};

use crate::fingerprint::Fingerprint;
use crate::ids::{AccountId, CustomerKey, SiteId, TenantId};

/// The number of hash buckets into which each site's customers are partitioned. It must never
/// change, because that would remap every customer.
pub const BUCKETS: u16 = 1_024;

/// A hash partition of one site's customers, which decides the cell that serves them. Its number is
/// less than `BUCKETS`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bucket(u16);

impl Bucket {
    /// The customer hash bucket with the lowest number.
    pub const FIRST: Self = Self(0);

    /// Returns the hash bucket of a customer on a channel account, which decides the cell that
    /// serves them.
    pub fn for_customer(tenant: &TenantId, account: &AccountId, customer: &CustomerKey) -> Self {
        let hash = Fingerprint::default()
            .text(tenant.as_str())
            .text(account.as_str())
            .text(customer.as_str());
        let bucket = hash.finish() % u64::from(BUCKETS);
        Self(u16::try_from(bucket).unwrap_or(0))
    }

    /// Returns the customer hash bucket with this number, or `None` if the number is out of range.
    pub fn from_number(number: u16) -> Option<Self> {
        (number < BUCKETS).then_some(Self(number))
    }

    /// Returns the bucket's number.
    pub fn number(self) -> u16 {
        self.0
    }
}

/// The size of a `BucketSet`, in bytes.
pub const SET_BYTES: usize = BUCKETS as usize / 8;

/// A bitmap of the customer hash buckets of one region (one site's customers), lowest bucket first.
#[derive(Clone, PartialEq, Eq)]
pub struct BucketSet([u8; SET_BYTES]);

impl Serialize for BucketSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl BucketSet {
    /// The set of all customer hash buckets.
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
        let (byte, bit) = bit_position(bucket);
        self.0[byte] |= bit;
    }

    /// Returns true if the set contains `bucket`.
    pub fn contains(&self, bucket: Bucket) -> bool {
        let (byte, bit) = bit_position(bucket);
        self.0[byte] & bit != 0
    }

    /// Returns true if the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|byte| *byte == 0)
    }
}

/// Returns the byte index and bit mask of a bucket. Bucket numbers are always below `BUCKETS`.
fn bit_position(bucket: Bucket) -> (usize, u8) {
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

/// The customer hash buckets that a cell owns. Customers in those buckets start their conversations
/// in that cell.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct OwnedBuckets {
    /// The customer hash buckets that the cell owns in each region (one site's customers).
    pub regions: BTreeMap<SiteId, BucketSet>,
    /// Whether the cell also serves all customers of the sites that are not listed in `regions`.
    pub owns_unlisted_regions: bool,
}

impl OwnedBuckets {
    /// Returns true if the cell owns this hash bucket of `region` (one site's customers), so that
    /// the customers in it start conversations here.
    pub fn owns(&self, region: &SiteId, bucket: Bucket) -> bool {
        self.regions.get(region).map_or(self.owns_unlisted_regions, |set| set.contains(bucket))
    }

    /// Returns true if the cell owns any hash bucket of `region` (one site's customers).
    pub fn owns_any(&self, region: &SiteId) -> bool {
        let set = self.regions.get(region);
        set.map_or(self.owns_unlisted_regions, |set| !set.is_empty())
    }

    /// Returns true if `self` already records bucket ownership for every region (one site's
    /// customers) that `more` covers.
    pub fn covers(&self, more: &Self) -> bool {
        let mut named = more.regions.keys();
        named.all(|region| self.regions.contains_key(region))
            && (self.owns_unlisted_regions || !more.owns_unlisted_regions)
    }

    /// Copies the bucket ownership from `more` for the regions (sites' customers) that `self` has
    /// no record of yet.
    pub fn add(&mut self, more: &Self) {
        for (region, set) in &more.regions {
            self.regions.entry(region.clone()).or_insert_with(|| set.clone());
        }
        self.owns_unlisted_regions |= more.owns_unlisted_regions;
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
            [bucket("web-cn", "ming"), bucket("web-cn", "li"), bucket("web-us", "ming")],
            [208, 80, 189]
        );
    }
}
