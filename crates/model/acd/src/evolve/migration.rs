//! Applies migration events to the cell's customer hash buckets (the partitions that decide which
//! cell serves a customer) and to customers who arrive from another cell.
//!
//! Invariant: the record of a migrated customer is kept until they start a conversation in this
//! cell. Departing agents are updated in `agents`, and `bucket_ownership` determines what migrates.

use std::sync::Arc;

use types::buckets::{BucketSet, OwnedBuckets};
use types::ids::SiteId;

use crate::command::TakeRegion;
use crate::state::queue_stats::CustomerRecord;
use crate::state::{CustomerRecordKey, State};

impl State {
    pub(super) fn give_region(&mut self, region: &SiteId) {
        // A cell without a bucket assignment serves all customers.
        let held = self.meta.buckets.get_or_insert_with(|| {
            Box::new(OwnedBuckets { owns_unlisted_regions: true, ..OwnedBuckets::default() })
        });
        held.regions.insert(region.clone(), BucketSet::default());
    }

    pub(super) fn take_region(&mut self, taken: &TakeRegion) {
        for named in &taken.customers {
            let at = CustomerRecordKey::named(named);
            if self.customers.get(&at).is_some() {
                self.update_customer(at, |record| record.previous_cell = Some(taken.from));
                continue;
            }
            let record = CustomerRecord {
                account: named.account.clone(),
                customer: named.customer.clone(),
                thread: named.thread.clone(),
                open: None,
                last: None,
                requests: Vec::new(),
                previous_cell: Some(taken.from),
            };
            self.customers.insert(at, Arc::new(record));
        }
        if taken.is_last_batch {
            let held = self.meta.buckets.get_or_insert_default();
            held.regions.insert(taken.region.clone(), BucketSet::ALL);
        }
    }
}
