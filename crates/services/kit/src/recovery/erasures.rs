//! The records that carry erasures to the backup destinations, and back into a restored cluster.
//!
//! The `customers` service writes [`Unlisted`] with each [`Tombstone`]. The `backup` service then
//! copies the cell's tombstones to its destination. A restore stores the later ones as
//! [`RestoredErasures`], which `customers` applies.
//!
//! Invariant: these records name an identity only by its hash. An [`IdentitySearch`] finds the
//! identity again, which works only in a backup that still has its data.

use std::collections::{BTreeMap, BTreeSet};

use ports::requests::shared_records::customer_records::{TOMBSTONE, identity_id};
use proto_api::v1::Refusal;
use records::{Order, Scan, Txn};

use crate::{Address, Entity, Store, Transaction};

/// The kind of the record that `customers` keeps while it erases someone.
pub const ERASURE_JOB: &str = "customer_erasure";
/// The erasures in one [`RestoredErasures`]. Each takes about 45 bytes.
const RESTORED_PER_RECORD: usize = 4_000;
const _: () = assert!(45 * RESTORED_PER_RECORD < records::limits::RECORD_BYTES_MAX as usize);

/// Hides an identity's conversations. It never expires, because a backup or a longer retention can
/// outlast any fixed time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Tombstone {
    /// Conversations that were opened until this time are erased, in Unix milliseconds.
    #[prost(uint64, tag = "1")]
    pub erased_wall_ms: u64,
    /// The hash of the identity.
    #[prost(string, tag = "2")]
    pub id: String,
}

crate::entity!(|tombstone| Tombstone { kind: TOMBSTONE, reserved: true, id: tombstone.id.clone() });

/// Exists in a group while its backup destination lacks some of its tombstones or
/// [endings](crate::recovery::endings).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Unlisted {
    /// When to copy them, in Unix milliseconds.
    #[prost(uint64, tag = "1")]
    pub due_wall_ms: u64,
}

crate::entity!(|unlisted| Unlisted {
    kind: "unlisted_erasures",
    reserved: true,
    id: Self::KIND.to_owned(),
    due_at_ms: unlisted.due_wall_ms,
});

/// Erasures that a restored backup may lack, in the control group until they are applied.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RestoredErasures {
    /// The backup's ID and a number.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The erasures. If there are none, the record stands for those that the cells have only in part.
    #[prost(message, repeated, tag = "2")]
    pub tombstones: Vec<Tombstone>,
}

crate::entity!(|restored| RestoredErasures {
    kind: "restored_erasures",
    reserved: true,
    id: restored.id.clone(),
    due_at_ms: 1,
});

impl RestoredErasures {
    /// Returns the transactions that store `tombstones` in the control group, whatever the quota.
    pub fn to_txns(backup_id: &str, tombstones: &[Tombstone]) -> Vec<Txn> {
        let mut txns = Vec::new();
        for (number, batch) in tombstones.chunks(RESTORED_PER_RECORD).enumerate() {
            let mut writes = Transaction::default();
            writes.put(&Self { id: format!("{backup_id}/{number}"), tombstones: batch.to_vec() });
            txns.push(Txn { quota_bytes: u64::MAX, ..writes.txn });
        }
        txns
    }
}

/// Returns the spellings of an identity's address, under any of which it can have been erased.
type Spellings = Box<dyn Fn(&Address) -> Vec<String> + Send + Sync>;

/// Finds the identities that have certain hashes.
pub struct IdentitySearch {
    /// The hashes whose identities are still unknown.
    pub missing: BTreeSet<String>,
    /// The identities that were found, by hash.
    pub found: BTreeMap<String, Address>,
    spellings: Spellings,
}

impl IdentitySearch {
    /// Starts a search that tries each of the `spellings` of an identity's address.
    pub fn new(
        missing: BTreeSet<String>,
        spellings: impl Fn(&Address) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        Self { missing, found: BTreeMap::new(), spellings: Box::new(spellings) }
    }

    /// Keeps each spelling of an identity that has one of the missing hashes.
    pub fn consider(&mut self, identity: Address) {
        let spellings = (self.spellings)(&identity);
        let account = identity.account;
        for customer in spellings {
            let hash = identity_id(&account, &customer);
            if self.missing.remove(&hash) {
                self.found.insert(hash, Address { account: account.clone(), customer });
            }
        }
    }

    /// Considers the identities in all cells' records of one kind, until no hash is missing.
    ///
    /// # Errors
    /// Returns a failure to reach a cell.
    pub async fn scan<E: Entity>(
        &mut self,
        store: &Store,
        identities: fn(&E) -> Vec<Address>,
    ) -> Result<(), Refusal> {
        for cell in store.cells() {
            let mut pages = store.pages(cell, Scan::prefix(E::KIND, Order::Id, ""));
            while !self.missing.is_empty()
                && let Some(page) = pages.next_page::<E>().await?
            {
                for identity in page.iter().flat_map(|stored| identities(&stored.value)) {
                    self.consider(identity);
                }
            }
        }
        Ok(())
    }
}
