//! The bucket map, which determines in which cell a customer's conversations are created. The
//! customers of one site's channel accounts form a region, and are hashed into buckets within it.
//!
//! Invariant: every edge at every site maps the same customer to the same cell. `home` decides when
//! a region's buckets move, and the ACD's `TakeRegion` command moves them.

use std::collections::BTreeMap;

use types::buckets::{BUCKETS, Bucket, BucketSet, OwnedBuckets};
use types::ids::{CellId, SiteId};

/// Maps each customer hash bucket of each region (the customers of one site's channel accounts) to
/// the cell that serves it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BucketMap {
    /// The default cell, which serves the customers of every site that `regions` does not list.
    /// Initially the first cell that was created.
    pub default_cell: Option<CellId>,
    /// For each region (one site's customers), the owning cell of each of its `BUCKETS` customer
    /// hash buckets, indexed by bucket number.
    pub regions: BTreeMap<SiteId, Vec<CellId>>,
}

impl BucketMap {
    /// Returns the cell that serves the customers in a hash bucket, or `None` if no cell exists
    /// yet.
    pub fn cell_of(&self, region: &SiteId, bucket: Bucket) -> Option<CellId> {
        let named =
            self.regions.get(region).and_then(|cells| cells.get(usize::from(bucket.number())));
        named.copied().or(self.default_cell)
    }

    /// Returns the cell that owns a region (one site's customers and agents): the customers'
    /// conversations start there and the agents belong there. All hash buckets of a region move
    /// together.
    pub fn cell_of_region(&self, region: &SiteId) -> Option<CellId> {
        self.cell_of(region, Bucket::FIRST)
    }

    /// Returns the customer hash buckets that `cell` owns in each region (one site's customers),
    /// and whether it is the default cell for unlisted regions.
    pub fn held_by(&self, cell: CellId) -> OwnedBuckets {
        let mut held = OwnedBuckets {
            regions: BTreeMap::new(),
            owns_unlisted_regions: self.default_cell == Some(cell),
        };
        for (region, cells) in &self.regions {
            let mut set = BucketSet::default();
            let own = (0..BUCKETS).zip(cells).filter(|(_, holder)| **holder == cell);
            own.filter_map(|(number, _)| Bucket::from_number(number))
                .for_each(|bucket| set.add(bucket));
            held.regions.insert(region.clone(), set);
        }
        held
    }

    /// Assigns all hash buckets of a new region (one site's customers) to the default cell. Does
    /// nothing if the region is already listed or no cell exists.
    pub(crate) fn add_region(&mut self, region: &SiteId) {
        if let Some(first) = self.default_cell
            && !self.regions.contains_key(region)
        {
            self.regions.insert(region.clone(), vec![first; usize::from(BUCKETS)]);
        }
    }

    /// Assigns all hash buckets of a region (one site's customers) to `cell`. Call this only after
    /// the cell has taken over the region, or before any customer was served.
    pub(crate) fn assign_region(&mut self, region: &SiteId, cell: CellId) {
        self.regions.insert(region.clone(), vec![cell; usize::from(BUCKETS)]);
    }

    /// Makes `cell` the default cell, which serves customers who have no other, and assigns it all
    /// customer hash buckets of `regions`.
    pub(crate) fn initialize<'a>(
        &mut self,
        cell: CellId,
        regions: impl Iterator<Item = &'a SiteId>,
    ) {
        self.default_cell = Some(cell);
        for region in regions {
            self.add_region(region);
        }
    }
}
