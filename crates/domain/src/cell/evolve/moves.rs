//! Applies migration events to the cell's buckets and to customers who arrive from another cell.
//!
//! Invariant: the record of a migrated customer is kept until they start a conversation in this
//! cell. Departing agents are updated in `agents`, and `bucket_ownership` determines what migrates.

use std::sync::Arc;

use crate::cell::command::TakeRegion;
use crate::cell::floor::CustomerRecord;
use crate::cell::homes::{BucketSet, HeldBuckets};
use crate::cell::state::{CustomerAt, State};
use crate::ids::SiteId;

impl State {
    pub(super) fn give_region(&mut self, region: &SiteId) {
        // A cell without a bucket assignment serves all customers.
        let held = self.meta.buckets.get_or_insert_with(|| {
            Box::new(HeldBuckets {
                others: true,
                ..HeldBuckets::default()
            })
        });
        held.regions.insert(region.clone(), BucketSet::default());
    }

    pub(super) fn take_region(&mut self, taken: &TakeRegion) {
        for (account, customer) in &taken.customers {
            let at = CustomerAt::new(account, customer);
            if self.customers.get(&at).is_some() {
                self.change_customer(at, |record| record.busy_in = Some(taken.from));
                continue;
            }
            let record = CustomerRecord {
                account: account.clone(),
                customer: customer.clone(),
                open: None,
                last: None,
                requests: Vec::new(),
                busy_in: Some(taken.from),
            };
            self.customers.insert(at, Arc::new(record));
        }
        if taken.whole {
            let held = self.meta.buckets.get_or_insert_default();
            held.regions.insert(taken.region.clone(), BucketSet::ALL);
        }
    }
}
